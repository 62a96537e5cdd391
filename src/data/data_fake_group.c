/* SPDX-License-Identifier: MIT */
#include "data/data_fake.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "group/job.h"
#include "map/bucket.h"
#include "map/placement.h"
#include "map/rights.h"
#include "map/site.h"

static void maybe_yield(struct group_host *host)
{
    while (random_chance(&host->random, FAKE_YIELD_PERCENT, 100))
        fiber_yield();
}

/* ---- group ----------------------------------------------------------------------------------- */

struct record {
    struct list link;
    uint64_t seq;
    uint32_t payload_bytes;
    uint32_t extent_count;
    uint8_t payload[8192];
    struct store_extent extents[DATA_WRITE_BLOCKS_MAX];
};

struct store *group_host_store(struct group_host *host)
{
    return host->store;
}
struct store *group_store(const struct group *group)
{
    return group->host->store;
}
uint32_t group_id(const struct group *group)
{
    return FAKE_GROUP;
}
enum map_group_kind group_kind(const struct group *group)
{
    return MAP_GROUP_DATA;
}
uint64_t group_wall_ns(const struct group *group)
{
    return env_wall_ns();
}
uint32_t group_epoch(const struct group *group)
{
    return group->host->epoch;
}
int group_find_serving(struct group_host *host, enum map_group_kind kind, uint32_t group,
                       uint32_t epoch, bool for_write, struct group **ret_group)
{
    if (for_write && host->before_write) {
        const int result = host->before_write(host);
        host->before_write = NULL;
        if (result < 0)
            return result;
    }
    if (!host->primary || group != FAKE_GROUP)
        return -ERR_NOT_PRIMARY;
    if (epoch != 0 && epoch != host->epoch)
        return -ERR_WRONG_EPOCH;
    *ret_group = &host->group;
    return 0;
}
int group_admit(const struct group_host *host, const struct map_sender *sender)
{
    return host->fenced && !sender->is_server ? -ERR_STALE_MAP : 0;
}
int group_check_object(const struct group_host *host, uint32_t group, struct file_id file,
                       uint32_t index)
{
    return group == FAKE_GROUP ? 0 : -EINVAL;
}
struct group *group_find(struct group_host *host, uint32_t group)
{
    return group == FAKE_GROUP ? &host->group : NULL;
}
struct log_position group_end(const struct group *group)
{
    return (struct log_position){.seq = group->last_seq, .epoch = group->host->epoch};
}
uint32_t group_peers(const struct group *group, struct net_addr *peers, uint32_t max)
{
    memset(peers, 0, sizeof *peers);
    return 1;
}

static void record_add(struct group_host *host, const struct group_append *append, uint64_t seq)
{
    struct record *record = mem_zalloc(sizeof *record);
    assert(append->payload.bytes <= sizeof record->payload);
    record->seq = host->group.last_seq = seq;
    record->payload_bytes = append->payload.bytes;
    memcpy(record->payload, append->payload.data, append->payload.bytes);
    if (host->primary && append->extent_count > 0) {
        record->extent_count = append->extent_count;
        memcpy(record->extents, append->extents, append->extent_count * sizeof append->extents[0]);
    }
    struct buf_slice data = append->data;
    while (!host->primary && data.bytes > 0) { /* a member places the data as it likes */
        struct buf_slice part = data;
        part.bytes = MIN(data.bytes, host->extent_blocks_max * DATA_BLOCK_BYTES);
        int result = store_extent_write(host->store, part, part.bytes / DATA_BLOCK_BYTES,
                                        &record->extents[record->extent_count++]);
        assert(result == 0);
        data.offset += part.bytes;
        data.bytes -= part.bytes;
    }
    list_push_back(&host->records, &record->link);
    waitq_wake_all(&host->appended);
}

int group_append(struct group *group, const struct group_append *append, uint64_t *ret_seq)
{
    static uint64_t seq;
    struct group_host *host = group->host;
    if (host->fails_in > 0 && --host->fails_in == 0)
        return -ERR_NOT_PRIMARY;
    if (append->sender && group_admit(host, append->sender) < 0)
        return -ERR_STALE_MAP;
    if (host->forget && random_chance(&host->random, 1, 20)) {
        host->forget(host->store, append->extents, append->extent_count);
        return -ERR_BUSY;
    }
    *ret_seq = ++seq;
    record_add(host, append, seq);
    record_add(host->other, append, seq);
    return 0;
}
uint64_t group_host_free_bytes(const struct group_host *host, const struct map_node *node)
{
    (void)host;
    return node->size_bytes;
}
uint64_t group_free_bytes(const struct store *store)
{
    struct store_space space;
    store_space(store, &space);
    return space.free_bytes;
}
bool group_host_makes_room(struct group_host *host)
{
    (void)host;
    return false;
}

int group_wait_space(struct group *group, bool data)
{
    maybe_yield(group->host);
    if (group_free_bytes(group->host->other->store) < 4 * DATA_IO_MAX)
        return -ERR_NO_SPACE;
    return group->host->primary ? 0 : -ERR_NOT_PRIMARY;
}

int group_wait_room(struct group *group)
{
    maybe_yield(group->host);
    if (group->host->room_ns > 0)
        fiber_sleep(random_below(&group->host->random, group->host->room_ns));
    /* A member that has no segment for the record is sent it again. */
    int result;
    do
        result = store_reserve(group->host->other->store, 2 * DATA_IO_MAX, STORE_REPLACES);
    while (result == -ERR_BUSY);
    return result;
}
int group_wait(struct group *group, uint64_t seq)
{
    while (group->applied_seq < seq)
        (void)waitq_wait(&group->applied, 0);
    return 0;
}
int group_flush(struct group *group)
{
    return 0;
}

static void apply_fiber(void *arg)
{
    struct group_host *host = arg;
    for (;;) {
        while (list_empty(&host->records))
            (void)waitq_wait(&host->appended, 0);
        maybe_yield(host);
        struct record *record = list_entry(list_pop_front(&host->records), struct record, link);
        const struct store_log_record log = {
            .group = FAKE_GROUP,
            .epoch = FAKE_EPOCH,
            .seq = record->seq,
            .payload = slice_of(record->payload, record->payload_bytes),
            .extents = record->extents,
            .extent_count = record->extent_count,
        };
        struct store_batch batch;
        store_batch_init(&batch);
        int result = data_content_ops.apply(host->service, &host->group, &log, &batch);
        assert(result == 0);
        (void)store_commit(host->store, &batch);
        store_batch_fini(&batch);
        host->group.applied_seq = record->seq;
        waitq_wake_all(&host->group.applied);
        mem_free(record);
    }
}

/* ---- rpc ------------------------------------------------------------------------------------- */

void rpc_register(struct rpc *rpc, enum rpc_type type, rpc_handler_fn handler, void *service)
{
    rpc->handlers[type] = handler;
    rpc->contexts[type] = service;
}
const struct rpc_identity *rpc_identity(const struct rpc *rpc)
{
    return &rpc->identity;
}
void rpc_reply(struct rpc_request *request, int status, const void *body, struct slice tail,
               struct buf_slice payload)
{
    struct fake_reply *reply = (struct fake_reply *)(void *)request->msg;
    reply->status = status;
    reply->bytes = payload.bytes;
    if (payload.bytes && reply->data)
        memcpy(reply->data, buf_slice_data(&payload), payload.bytes);
    assert(tail.bytes <= sizeof reply->crcs);
    if (tail.bytes)
        memcpy(reply->crcs, tail.data, tail.bytes);
    reply->crc_count = tail.bytes / 4;
    reply->tail_bytes = tail.bytes;
    assert(status >= 0 || !body);
}
void rpc_reply_status(struct rpc_request *request, int status)
{
    rpc_reply(request, status, NULL, (struct slice){0}, (struct buf_slice){0});
}

void rpc_refuse(struct rpc_request *request, int error)
{
    rpc_reply_status(request, error);
}

int fake_ask(struct group_host *host, const struct rpc_call *call, struct fake_reply *reply)
{
    const struct wire_header header = {
        .type = (uint16_t)call->type, .group = FAKE_GROUP, .epoch = host->epoch};
    struct rpc_request request = {
        .rpc = host->rpc,
        .header = &header,
        .body = call->body,
        .tail = call->tail[0],
        .payload = call->payload,
        .msg = (struct msg *)(void *)reply,
        .peer_node = 1,
    };
    reply->status = 1;
    host->rpc->handlers[call->type](host->rpc->contexts[call->type], &request);
    assert(reply->status <= 0); /* answered before the handler returns */
    return reply->status;
}

int fake_serve(struct group_host *host, enum rpc_type type, const struct wire_obj_req *body,
               struct slice bytes, struct fake_reply *reply)
{
    struct rpc_call call = {.type = type, .body = body};
    uint32_t crcs[DATA_WRITE_BLOCKS_MAX];
    uint32_t count = 0;
    if (bytes.bytes) {
        call.payload = (struct buf_slice){buf_new(bytes.bytes), 0, bytes.bytes};
        memcpy(call.payload.buf->data, bytes.data, bytes.bytes);
    }
    for (uint32_t at = 0; at < bytes.bytes;) {
        uint32_t part =
            MIN(DATA_BLOCK_BYTES - (body->offset + at) % DATA_BLOCK_BYTES, bytes.bytes - at);
        crcs[count++] = crc32c(0, (const uint8_t *)bytes.data + at, part);
        at += part;
    }
    call.tail[0] = slice_of(crcs, count * 4);
    int result = fake_ask(host, &call, reply);
    buf_put(call.payload.buf);
    return result;
}

/* The reply is the message's body. */
static int answer(struct group_host *host, struct rpc_call *call)
{
    struct fake_reply *reply = mem_zalloc(sizeof *reply);
    struct msg *msg = mem_zalloc(sizeof *msg);
    msg->payload = buf_new(DATA_IO_MAX);
    reply->data = msg->payload->data;
    call->status = fake_ask(host, call, reply);
    msg->payload_bytes = call->status < 0 ? 0 : reply->bytes;
    msg->body = (uint8_t *)reply;
    call->reply = msg;
    return call->status;
}

int rpc_call(struct rpc *rpc, const struct net_addr *to, struct rpc_call *call)
{
    return answer(rpc->peer, call);
}
void rpc_call_fini(struct rpc_call *call)
{
    if (!call->reply)
        return;
    mem_free(call->reply->body);
    buf_put(call->reply->payload);
    mem_free(call->reply);
}

/* ---- map: copies ask the primary ------------------------------------------------------------- */

struct map_view *map_client_view(struct map_client *client)
{
    static const struct map_header header; /* servers ask, and have no limits */
    static struct map_view view = {.header = &header};
    return client && client->lacks_map ? NULL : &view;
}
uint64_t map_client_acting_version(const struct map_client *client)
{
    return 0;
}
const struct map_node *map_view_node(const struct map_view *view, uint32_t node)
{
    static const struct map_node nodes[2] = {{.id = 1, .state = MAP_NODE_UP},
                                             {.id = 2, .state = MAP_NODE_UP}};
    return node == 1 || node == 2 ? &nodes[node - 1] : NULL;
}
void map_node_addr(const struct map_node *node, struct net_addr *ret_addr)
{
    memset(ret_addr, 0, sizeof *ret_addr);
}
const struct map_rights *map_view_rights(const struct map_view *view,
                                         const struct rpc_caller *caller)
{
    WRONG("asked for a client only");
}
uint64_t map_rights_holder(const struct map_rights *rights, uint64_t session)
{
    WRONG("asked for a client only");
}
const struct map_volume *map_view_volume(const struct map_view *view, uint32_t id)
{
    WRONG("there is no map");
}
const struct map_class *map_view_class(const struct map_view *view, uint32_t copies)
{
    WRONG("there is no map");
}
bool map_view_retains(const struct map_view *view, uint32_t volume)
{
    WRONG("asked for a client only");
}
bool map_view_receives(const struct map_view *view, uint32_t volume)
{
    WRONG("asked for a client only");
}
bool map_view_volume_inside(const struct map_view *view, uint32_t volume, uint32_t other)
{
    WRONG("asked for a client only");
}

/* There are no groups of metadata, so nobody looks for lost files. */
bool map_view_volume_packs(const struct map_view *view, uint32_t volume,
                           struct map_pack_policy *ret_policy)
{
    return false;
}
/* There are no buckets. */
struct map_tier_policy map_view_volume_tier(const struct map_view *view, uint32_t volume)
{
    return (struct map_tier_policy){0};
}
bool map_bucket_open(const struct map_bucket *bucket, const char *authority,
                     struct map_bucket_secrets *ret_secrets)
{
    WRONG("there are no buckets");
}
struct map_job group_job_wanted(const struct group_host *host, enum map_job_kind kind)
{
    return (struct map_job){.cancels = host->cancels};
}
uint64_t group_job_wait_ns(const struct group_host *host, enum map_job_kind kind)
{
    return 0;
}
void group_job_charge(struct group_host *host, enum map_job_kind kind, uint64_t bytes)
{
}
bool group_job_skips(struct group_host *host, uint32_t id)
{
    return id == FAKE_GROUP && host->invalid;
}
bool group_host_refuses(const struct group_host *host)
{
    WRONG("there are no buckets");
}
/* All groups have two members. */
const struct map_group *map_view_group(const struct map_view *view, uint32_t group)
{
    static const struct map_group row = {.kind = MAP_GROUP_DATA, .copies = 2};
    return &row;
}
uint64_t placement_score(uint64_t key, uint32_t node, uint64_t weight)
{
    WRONG("nothing is packed");
}
/* There is no other one. */
int map_client_wait_newer(struct map_client *client, uint64_t version, uint64_t deadline_ns)
{
    struct waitq never;
    waitq_init(&never);
    return waitq_wait(&never, deadline_ns);
}
void placement_node_init(struct placement_node *ret_node, const struct map_node *node,
                         uint64_t weight)
{
    WRONG("nothing is packed");
}
int32_t placement_choose(const struct placement_node *nodes, uint32_t count, uint64_t key,
                         const uint32_t *taken, uint32_t taken_count)
{
    WRONG("nothing is packed");
}

struct map_view *map_view_get(struct map_view *view)
{
    return view;
}

void map_view_put(struct map_view *view)
{
    (void)view;
}

const struct map_group *map_view_of_ino(const struct map_view *view, uint64_t ino)
{
    (void)view;
    (void)ino;
    WRONG("there are no groups of metadata");
}

void map_asker_start(struct map_asker *asker, struct rpc *rpc, struct map_client *map)
{
    asker->rpc = rpc;
}

int map_ask(struct map_asker *asker, struct map_ask *ask)
{
    struct group_host *peer = asker->rpc->peer;
    const bool copies = ask->type == RPC_OBJ_READ && ask->route == MAP_ROUTE_OBJECT;
    assert(copies || (ask->type == RPC_CELLS && ask->route == MAP_ROUTE_GROUP));
    assert(ask->deadline_ns > 0);
    ask->rpc.type = ask->type;
    ask->rpc.body = ask->body;
    ask->rpc.tail[0] = ask->tail[0];
    return answer(peer->primary ? peer : peer->other, &ask->rpc);
}

void map_ask_fini(struct map_ask *ask)
{
    rpc_call_fini(&ask->rpc);
}

bool rpc_reply_body(const struct rpc_call *call, void *out, uint32_t bytes, struct slice *ret_tail)
{
    const struct fake_reply *reply = (const struct fake_reply *)(void *)call->reply->body;
    memset(out, 0, bytes);
    *ret_tail = slice_of(reply->crcs, reply->tail_bytes);
    return true;
}

/* ---- the pair -------------------------------------------------------------------------------- */

void fake_pair_init(struct group_host hosts[2], struct rpc rpcs[2], struct store *stores[2],
                    uint64_t seed)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct group_host *host = &hosts[i];
        memset(host, 0, sizeof *host);
        memset(&rpcs[i], 0, sizeof rpcs[i]);
        random_init(&host->random, seed + 10 + i);
        host->store = stores[i];
        host->extent_blocks_max = i == 0 ? STORE_EXTENT_BLOCKS_MAX : 11;
        host->group.host = host;
        waitq_init(&host->group.applied);
        host->other = &hosts[1 - i];
        host->primary = i == 0;
        host->epoch = FAKE_EPOCH;
        list_init(&host->records);
        waitq_init(&host->appended);
        host->rpc = &rpcs[i];
        rpcs[i].peer = &hosts[1 - i];
        rpcs[i].identity.node = i + 1;
        host->service = data_service_new();
        data_service_start(host->service, host->rpc, host, NULL);
        fiber_spawn("fake-apply", apply_fiber, host);
    }
}
