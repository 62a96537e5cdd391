/* SPDX-License-Identifier: MIT */
/* Layouts: pNFS with flexible files (RFC 8435).
 *
 * Problem. All bytes of a client would pass one gateway, and cross the network twice.
 *
 * Way. A gateway on a server of the cluster is that server's *data server*. A layout has a segment
 * for each object, which names the data server of the object's primary. It has one mirror: the
 * group replicates. The client speaks NFS 3 there, with the file's ordinary handle and its own
 * user.
 *
 * Invariants.
 * P1. A data server is a gateway like any other. It takes any offset, and judges the user. So a
 *     layout is advice: no right follows from it, and an old one is only slower.
 * P2. Writes by data servers keep the size true. No LAYOUTCOMMIT is needed.
 * P3. When a group gets a primary on another server, the layouts that may name it are recalled.
 * P4. A segment whose server has no gateway that answers names this one. A layout with only such
 *     segments is not given.
 *
 * Limits. Exports that need Kerberos or TLS have no layouts. The client of Linux uses only the
 * first segment of a reply. */
#include <sys/stat.h>

#include "base/mem.h"
#include "client/past.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"

enum { SEGMENTS_MAX = 64, BODY_BYTES = 256, HEAD_BYTES = 24, FLAG_NO_LAYOUTCOMMIT = 1 };
enum { RETURN_FILE = 1, RETURN_FSID = 2, GROUP_BITS = 64 * LAYOUT_GROUP_WORDS };
#define BELIEVE_NS (5 * NS_PER_S) /* that a data server answers, or that there is none */
#define WATCH_NS   (10 * NS_PER_S)

struct data_server {
    uint64_t checked_ns;
    uint32_t gateway; /* 0: there is none */
    struct net_addr addr;
};

struct v4_layouts {
    bool watches;
    struct data_server servers[MAP_NODES_MAX + 1]; /* by host */
};

struct v4_layouts *layouts_new(void)
{
    return mem_zalloc(sizeof(struct v4_layouts));
}

/* ---- data servers ---------------------------------------------------------------------------- */

static may_yield const struct data_server *server_of(struct nfs_gateway *gateway, uint32_t host)
{
    struct data_server *server = &gateway->layouts->servers[host];
    struct roster_entry entry;
    if (host == 0 || (server->checked_ns != 0 && env_now_ns() < server->checked_ns + BELIEVE_NS))
        return server;
    if (server->checked_ns != 0)
        server->checked_ns = env_now_ns(); /* others go on with what is known */
    const bool answers =
        roster_read(gateway, (struct roster_key){ROSTER_HOST, host}, &entry) == 0 &&
        (entry.gateway == gateway->number || trunk_reach(gateway, entry.gateway, &entry.way.local));
    *server = (struct data_server){.checked_ns = env_now_ns()};
    if (answers)
        *server = (struct data_server){env_now_ns(), entry.gateway, entry.way.local};
    return server;
}

/* 0: there is none now. */
static uint32_t host_of(const struct map_view *view, const struct map_group *group)
{
    const struct map_node *node = group ? map_view_node(view, group->primary) : NULL;
    return node ? node->host : 0;
}

int v4_op_getdeviceinfo(struct nfs_call *call, const void *in)
{
    const struct getdevice4 *args = in;
    struct data_server server = {.gateway = call->gateway->number, .addr = call->caller.way.local};
    uint32_t room[BODY_BYTES / 4];
    char text[UNIVERSAL_TEXT_MAX];
    if (args->type != LAYOUT4_FLEXIBLE)
        return V4_UNKNOWN_LAYOUTTYPE;
    if (args->device.host > MAP_NODES_MAX || args->device.zero != 0)
        return -ENOENT;
    if (args->device.host != 0)
        server = *server_of(call->gateway, args->device.host);
    if (server.gateway == 0 || server.gateway != args->device.gateway)
        return -ENOENT;
    struct flexible_device4 device = {
        1,          {universal_netid(&server.addr), universal_print(&server.addr, text)},
        1,          3,
        0,          NFS_IO_MAX,
        NFS_IO_MAX, false};
    struct getdevice4_res res = {
        .type = LAYOUT4_FLEXIBLE,
        .body = xdr_write(room, sizeof room, XDR_ITEM(flexible_device4, &device))};
    if (args->reply_bytes != 0 && args->reply_bytes < 8 + res.body.bytes) {
        call_put_u32(call, 8 + res.body.bytes);
        return V4_TOOSMALL;
    }
    call_put(call, getdevice4_res, &res);
    return 0;
}

/* ---- recalls --------------------------------------------------------------------------------- */

static void add_group(uint64_t groups[LAYOUT_GROUP_WORDS], uint32_t group)
{
    groups[group % GROUP_BITS / 64] |= 1ull << (group % 64);
}

static may_yield void recall_fiber(void *arg)
{
    struct v4_state *state = arg;
    const uint64_t deadline_ns = env_now_ns() + state->client->gateway->options.lease_ns;
    struct nfs_handle room;
    state_advance(state);
    struct cb_layoutrecall4 callback = {CB4_LAYOUTRECALL,
                                        LAYOUT4_FLEXIBLE,
                                        IOMODE4_ANY,
                                        true,
                                        RETURN_FILE,
                                        handle_make(&state->node, &room),
                                        0,
                                        UINT64_MAX,
                                        state->id};
    int status = V4_DELAY;
    while (!state->ended && env_now_ns() < deadline_ns && (status == V4_DELAY || status == V4_OK)) {
        if (status == V4_DELAY)
            status =
                v4_client_call(state->client, XDR_ITEM(cb_layoutrecall4, &callback), deadline_ns);
        if (!state->ended && (status == V4_DELAY || status == V4_OK))
            (void)waitq_wait(&state->changed, env_now_ns() + NS_PER_S); /* either ends the wait */
    }
    state_end(state); /* P1 */
    state_put(state);
}

/* P3 */
static void recall_moved(struct nfs_gateway *gateway, const struct map_view *old,
                         const struct map_view *new)
{
    uint64_t moved[LAYOUT_GROUP_WORDS] = {0};
    uint32_t count;
    bool any = false;
    for (const struct map_group *group = old->groups;
         group < old->groups + old->header->group_count; group++) {
        if (host_of(old, group) != host_of(new, map_view_group(new, group->id))) {
            add_group(moved, group->id);
            any = true;
        }
    }
    if (!any)
        return;
    struct v4_state **states = states_take(gateway, V4_LAYOUT, &count);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t common = 0;
        for (uint32_t word = 0; word < LAYOUT_GROUP_WORDS; word++)
            common |= moved[word] & states[i]->groups[word];
        if (common && !states[i]->recalled)
            fiber_spawn("nfs-layout-recall", recall_fiber, state_get(states[i]));
        states[i]->recalled |= common != 0;
        state_put(states[i]);
    }
    mem_free(states);
}

static may_yield void watch_fiber(void *arg)
{
    struct nfs_gateway *gateway = arg;
    struct map_client *map = client_map(gateway->options.roster);
    struct map_view *old = map_view_get(map_client_view(map));
    while (states_count(gateway->states, V4_LAYOUT) > 0) {
        if (map_client_wait_newer(map, old->header->version, env_now_ns() + WATCH_NS) < 0)
            continue;
        struct map_view *new = map_view_get(map_client_view(map));
        recall_moved(gateway, old, new);
        map_view_put(old);
        old = new;
    }
    map_view_put(old);
    gateway->layouts->watches = false;
}

/* ---- granting -------------------------------------------------------------------------------- */

struct granting {
    const struct layoutget4 *args;
    struct wire_attr attr;
    uint64_t groups[LAYOUT_GROUP_WORDS];
    uint32_t count;
    uint64_t end;  /* of the last segment */
    bool is_aside; /* a segment names another gateway */
};

/* The data server hears of one group only. */
static uint32_t group_for(const struct client_cred *cred, const struct wire_attr *attr)
{
    for (uint32_t i = 0; i < cred->group_count; i++) {
        if (cred->groups[i] == attr->gid)
            return attr->gid;
    }
    return cred->gid;
}

static may_yield struct deviceid4 device_of(struct nfs_call *call, struct granting *granting,
                                            uint32_t index)
{
    struct nfs_gateway *gateway = call->gateway;
    const struct map_view *view = map_client_view(client_map(gateway->options.roster));
    const struct map_group *group =
        map_view_of_object(view, attr_object(&granting->attr, index), index);
    const uint32_t host = host_of(view, group);
    if (group)
        add_group(granting->groups, group->id);
    const uint32_t number = server_of(gateway, host)->gateway;
    granting->is_aside |= number != 0 && number != gateway->number;
    return number ? (struct deviceid4){host, number, 0}
                  : (struct deviceid4){0, gateway->number, 0}; /* P4 */
}

static may_yield void put_segments(struct nfs_call *call, struct granting *granting)
{
    const struct layoutget4 *args = granting->args;
    const uint32_t at = call_tell(call);
    char user[V4_ID_TEXT], group[V4_ID_TEXT];
    uint32_t room[BODY_BYTES / 4];
    struct nfs_handle handle;
    struct flexible4 body = {.mirror_count = 1,
                             .server_count = 1,
                             .handle_count = 1,
                             .handle = handle_make(&call->compound->current.node, &handle),
                             .user = v4_id_out(call->cred.uid, user),
                             .group = v4_id_out(group_for(&call->cred, &granting->attr), group),
                             .flags = FLAG_NO_LAYOUTCOMMIT};
    const uint64_t wanted = args->offset + MIN(args->bytes, META_FILE_SIZE_MAX - args->offset);
    const uint64_t filled = MAX(granting->attr.size, args->offset + args->bytes_min);
    const uint64_t end = args->iomode == IOMODE4_READ ? MIN(wanted, filled) : wanted;
    granting->end = round_down(args->offset, OBJECT_BYTES);
    do {
        const uint32_t before = call_tell(call);
        body.device = device_of(call, granting, (uint32_t)(granting->end / OBJECT_BYTES));
        call_put(call, segment4,
                 &(struct segment4){granting->end, OBJECT_BYTES, args->iomode, LAYOUT4_FLEXIBLE,
                                    xdr_write(room, sizeof room, XDR_ITEM(flexible4, &body))});
        if (call_tell(call) - at + HEAD_BYTES > args->reply_bytes ||
            call_tell(call) + BODY_BYTES > call->compound->reply_bytes_max ||
            (call->compound->caches &&
             call_tell(call) + BODY_BYTES > call->compound->cached_bytes_max)) {
            call_rewind(call, before);
            return;
        }
        granting->end += OBJECT_BYTES;
    } while (++granting->count < SEGMENTS_MAX && granting->end < end);
}

static int check_arguments(const struct layoutget4 *args)
{
    if (args->type != LAYOUT4_FLEXIBLE)
        return V4_UNKNOWN_LAYOUTTYPE;
    if (args->iomode != IOMODE4_READ && args->iomode != IOMODE4_WRITE)
        return V4_BADIOMODE;
    if (args->bytes == 0 || args->bytes < args->bytes_min ||
        (args->bytes != UINT64_MAX && args->bytes > UINT64_MAX - args->offset))
        return -EINVAL;
    return args->offset >= META_FILE_SIZE_MAX || args->bytes_min > META_FILE_SIZE_MAX
               ? V4_LAYOUTUNAVAILABLE
               : 0;
}

/* P4. A small request looks ahead, so that its answer does not depend on one object. */
static may_yield bool is_worth(struct nfs_call *call, struct granting *granting)
{
    const uint32_t first = (uint32_t)(granting->args->offset / OBJECT_BYTES);
    struct granting ahead = *granting;
    for (uint32_t i = granting->count; i < SEGMENTS_MAX && !ahead.is_aside; i++)
        (void)device_of(call, &ahead, (first + i) % (uint32_t)(META_FILE_SIZE_MAX / OBJECT_BYTES));
    return ahead.is_aside;
}

/* Are its bytes in the metadata, and likely to stay there? After one refusal, the client of Linux
 * asks for no more layouts of that file for a while. So a file that grows must not count. It keeps
 * ATTR_INLINE as long as its first writes are kept back here. */
static bool stays_small(const struct wire_attr *attr, const struct layoutget4 *args)
{
    if (!(attr->flags & ATTR_INLINE) || attr->size > META_INLINE_MAX)
        return false;
    return args->iomode == IOMODE4_READ ||
           (attr->size > 0 && args->offset + args->bytes_min <= META_INLINE_MAX);
}

static bool has_layouts(const struct nfs_node *node, const struct granting *granting)
{
    return export_has(node->export, MAP_EXPORT_SYS) && !export_has(node->export, MAP_EXPORT_TLS) &&
           !client_is_past(node->ino) && !stays_small(&granting->attr, granting->args);
}

static bool may_write(const struct v4_client *client, const struct nfs_node *node)
{
    struct v4_state *open = NULL;
    while ((open = state_next(client->gateway, node->ino, V4_OPEN, open))) {
        if (open->client == client && open->node.export == node->export && open->writer)
            return true;
    }
    return false;
}

int v4_op_layoutget(struct nfs_call *call, const void *in)
{
    const struct layoutget4 *args = in;
    const struct v4_place *place = &call->compound->current;
    struct nfs_gateway *gateway = call->gateway;
    struct granting granting = {.args = args};
    struct v4_state *shown;
    int result = check_arguments(args);
    if (result == 0)
        result = v4_state_at(call, place, &args->stateid,
                             V4_OPEN | V4_LOCK | V4_DELEGATION | V4_LAYOUT, &shown);
    if (result == 0 && args->iomode == IOMODE4_WRITE && !may_write(shown->client, &place->node))
        result = V4_OPENMODE;
    if (result == 0)
        result = nfs_node_getattr(call, &place->node, &granting.attr);
    if (result != 0 || !has_layouts(&place->node, &granting) || call->caller.principal)
        return result != 0 ? result : V4_LAYOUTUNAVAILABLE;
    const uint32_t at = call_tell(call);
    call_put(call, layoutget4_res, &(struct layoutget4_res){.count = 0});
    put_segments(call, &granting);
    if (granting.count == 0 || granting.end < args->offset + args->bytes_min) {
        call_rewind(call, at);
        return V4_TOOSMALL;
    }
    if (!is_worth(call, &granting))
        return V4_LAYOUTUNAVAILABLE;
    struct v4_state *state = state_of(shown->client, &place->node, V4_LAYOUT, NULL);
    if (state && state->recalled)
        return V4_RECALLCONFLICT;
    if (state)
        state_advance(state);
    state = state ? state_get(state) : state_new(shown->client, V4_LAYOUT, &place->node, NULL);
    if (!state)
        return V4_LAYOUTUNAVAILABLE;
    v4_hold(call, state);
    for (uint32_t i = 0; i < LAYOUT_GROUP_WORDS; i++)
        state->groups[i] |= granting.groups[i];
    if (!gateway->layouts->watches)
        fiber_spawn("nfs-layouts", watch_fiber, gateway);
    gateway->layouts->watches = true;
    const uint32_t end = call_tell(call);
    call_rewind(call, at);
    call_put(call, layoutget4_res, &(struct layoutget4_res){true, state->id, granting.count});
    call_rewind(call, end);
    return 0;
}

/* ---- giving back ----------------------------------------------------------------------------- */

int v4_op_layoutcommit(struct nfs_call *call, const void *in)
{
    const struct layoutcommit4 *args = in;
    struct v4_state *state;
    call_put_u32(call, false); /* P2: there is no new size */
    return args->reclaims
               ? 0
               : v4_state_at(call, &call->compound->current, &args->stateid, V4_LAYOUT, &state);
}

/* export NULL: of all. */
static may_yield void return_all(struct nfs_call *call, const struct nfs_export *export)
{
    uint32_t count;
    struct v4_state **states = states_take(call->gateway, V4_LAYOUT, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (states[i]->client == call->compound->client &&
            (!export || states[i]->node.export == export))
            state_end(states[i]);
        state_put(states[i]);
    }
    mem_free(states);
}

/* Ranges are not kept, so the state stays until all of it is given back at once. */
int v4_op_layoutreturn(struct nfs_call *call, const void *in)
{
    const struct layoutreturn4 *args = in;
    const struct returned_file4 *file = &args->what.returned4_u.file;
    const struct v4_place *place = &call->compound->current;
    struct layoutreturn4_res res = {0};
    struct v4_state *state;
    if (args->type != LAYOUT4_FLEXIBLE)
        return V4_UNKNOWN_LAYOUTTYPE;
    if (args->iomode < IOMODE4_READ || args->iomode > IOMODE4_ANY)
        return V4_BADIOMODE;
    if (args->what.kind <= RETURN_FSID && !place->is_set)
        return V4_NOFILEHANDLE;
    if (args->what.kind != RETURN_FILE) {
        return_all(call, args->what.kind == RETURN_FSID ? place->node.export : NULL);
    } else if (!args->reclaims) {
        const int result = v4_state_at(call, place, &file->stateid, V4_LAYOUT, &state);
        if (result != 0)
            return result;
        state_advance(state);
        if (args->iomode == IOMODE4_ANY && file->offset == 0 && file->bytes == UINT64_MAX)
            state_end(state);
        else
            res.stateid = &state->id;
    }
    call_put(call, layoutreturn4_res, &res);
    return 0;
}

/* The next layout looks whether these data servers answer. */
int v4_op_layouterror(struct nfs_call *call, const void *in)
{
    const struct layouterror4 *args = in;
    for (uint32_t i = 0; i < args->errors.errors_len; i++) {
        const uint32_t host = args->errors.errors_val[i].device.host;
        if (host <= MAP_NODES_MAX)
            call->gateway->layouts->servers[host].checked_ns = 0;
    }
    return 0;
}
