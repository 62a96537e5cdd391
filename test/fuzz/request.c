/* SPDX-License-Identifier: MIT */
/* Target request: messages to a server from somebody who has a key, but not our program.
 *
 * The input is a list of messages (struct shot, body, payload). The table of RPCs says which
 * key may send them; the map says to which groups they can go. */
#include <stdio.h>
#include <sys/stat.h>

#include "base/log.h"
#include "format/shard.h"
#include "format/wire_delegation.h"
#include "format/wire_feed.h"
#include "format/wire_net.h"
#include "format/wire_quota.h"
#include "format/wire_site.h"
#include "format/wire_snapshot.h"
#include "map/admin.h"
#include "request.h"

enum { SHOTS_MAX = 64, PART_MAX = 16 << 10 };
#define LISTEN_NS  (20 * NS_PER_MS)
#define WAIT_NS    (300 * NS_PER_MS)
#define CONNECT_NS (5 * NS_PER_S)
#define PAUSE_NS   (2 * META_LEASE_NS) /* a new group delegates nothing before that */

enum { LINE_SITE = KEY_NODE + 1, LINES };
static struct conn *lines[LINES]; /* by role, and that of the other site */
static struct {
    bool paused;
    bool relayed;                /* the last message was RELAY */
    bool decoded[UINT8_MAX + 1]; /* by type: an answer has not said that it is malformed, */
    bool served[UINT8_MAX + 1];  /* or has had no error at all */
    uint32_t unserved;           /* messages without an answer, or with an error */
    uint32_t audited;            /* as in the stage */
    char site_key[KEY_TEXT_MAX]; /* that SITE_JOIN has given */
} talk;

/* ---- shots  ------------------------------------------------------------------------ */

static void answered(struct conn *conn, void *context, struct msg *msg)
{
    const uint8_t type = (uint8_t)msg->header->type;
    const int status = msg->header->status;
    log_debug("fuzz-answer", "type=%s status=%s", rpc_row(type)->name ?: "none",
              status < 0 ? error_name(status) : "ok");
    talk.decoded[type] |= status != -ERR_CORRUPT_WIRE;
    talk.served[type] |= status >= 0;
    talk.unserved -= status >= 0 && type != RPC_HELLO && msg->header->flags & WIRE_REPLY;
    stage->trusted |= type == RPC_NODE_ADD && status == 0; /* he has the authority now */
    if (type == RPC_SITE_JOIN && status == 0) {
        const size_t fixed = sizeof(struct wire_site_join_rep);
        (void)snprintf(talk.site_key, sizeof talk.site_key, "%.*s",
                       (int)(msg->header->body_bytes - fixed),
                       (const char *)(msg->header + 1) + fixed);
    }
    msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct conn **line = context;
    *line = NULL;
}

static void hang_up(uint32_t role)
{
    if (lines[role])
        conn_close(lines[role]);
    lines[role] = NULL;
}

/* A connection by a key of that role. */
static may_yield struct conn *connect_as(uint32_t role)
{
    static const struct conn_ops ops = {.message = answered, .closed = closed};
    char text[KEY_TEXT_MAX];
    const uint8_t print[KEY_PRINT_BYTES] = {0};
    struct net_addr addr;
    int result = 0;
    if (role == KEY_STRANGER)
        key_stranger(&stage->cluster.header.cluster, print, text);
    else if (role == KEY_MOUNT)
        memcpy(text, stage->mount_key, sizeof text);
    else if (role == LINE_SITE)
        memcpy(text, talk.site_key, sizeof text);
    else
        result = key_new(SIM_AUTHORITY, (enum key_role)role, text);
    assert(result == 0);
    stage_use_key(text);
    map_node_addr(&stage->cluster.map_nodes[0], &addr);
    result = net_connect(&addr, env_now_ns() + CONNECT_NS, &ops, &lines[role], &lines[role]);
    return result < 0 ? NULL : lines[role];
}

/* The connection for a message. Some types begin one, and are the first thing that is said. */
static may_yield struct conn *line_for(uint32_t type)
{
    const struct wire_hello_req hello = {.body.fixed_bytes = sizeof hello,
                                         .level = map_client_view(stage->map)->header->level,
                                         .session = rpc_session_of(STAGE_SESSION),
                                         .secret = STAGE_SESSION};
    struct wire_header header = {.type = RPC_HELLO, .body_bytes = sizeof hello};
    bool begins = type == RPC_HELLO || type == RPC_RELAY;
    uint32_t role = begins ? KEY_MOUNT : rpc_row(type)->role;
    if (type >= RPC_SITE_TURN && type <= RPC_SITE_LAG && talk.site_key[0])
        role = LINE_SITE;
    if (begins && !talk.relayed)
        hang_up(role);
    talk.relayed = type == RPC_RELAY;
    if (lines[role])
        return lines[role];
    struct conn *line = connect_as(role);
    if (line && !begins)
        stage_send(line, &header, &hello, (struct buf_slice){0});
    return line;
}

/* As site_invite, with a secret that a seed can know. */
static may_yield void invite_fiber(void *arg)
{
    const uint64_t secret[2] = {INVITED_SECRET};
    struct map_site_settings settings = map_client_view(stage->map)->site->settings;
    key_hash(secret, sizeof secret, settings.invitation);
    settings.invited_ns = env_wall_ns() + 60 * NS_PER_S;
    (void)!map_client_set_site(stage->map, &settings, NULL, env_now_ns() + CONNECT_NS);
}

static may_yield void shoot(struct slice part)
{
    struct reader at;
    struct shot shot;
    reader_init(&at, part.data, part.bytes);
    reader_copy(&at, &shot, sizeof shot);
    if (shot.type == SHOT_PAUSE && !talk.paused)
        fiber_sleep(PAUSE_NS);
    talk.paused |= shot.type == SHOT_PAUSE;
    if (shot.type == SHOT_INVITE)
        reactor_spawn(sim_node_reactor(stage->observer), "invite", invite_fiber, NULL);
    if (shot.type == SHOT_INVITE || shot.type == SHOT_WAIT)
        fiber_sleep(WAIT_NS);
    struct conn *line = reader_ok(&at) && shot.type < SHOT_INVITE ? line_for(shot.type) : NULL;
    if (!line)
        return;
    const struct map_view *view = map_client_view(stage->map); /* lent until the next wait */
    uint32_t payload_bytes = MIN((uint32_t)shot.payload_bytes, (uint32_t)reader_left(&at));
    const struct map_group *group = &view->groups[shot.group % view->header->group_count];
    struct wire_header header = {.type = shot.type,
                                 .request_id = 1,
                                 .map_version = view->header->version,
                                 .group = group->id,
                                 .epoch = group->epoch,
                                 .body_bytes = (uint32_t)reader_left(&at) - payload_bytes,
                                 .payload_bytes = payload_bytes};
    struct buf_slice payload = {.bytes = payload_bytes};
    if (payload_bytes) {
        payload.buf = buf_new(payload_bytes);
        memcpy(payload.buf->data, at.cursor + header.body_bytes, payload_bytes);
    }
    stage_send(line, &header, at.cursor, payload);
    buf_put(payload.buf);
    talk.unserved++;
    stage->trusted |= rpc_row(shot.type)->role > KEY_MOUNT;
}

static void speak(void)
{
    struct reader reader;
    struct slice part;
    reader_init(&reader, stage->input.data, stage->input.bytes);
    for (uint32_t i = 0; i < SHOTS_MAX && fuzz_next(&reader, &part); i++) {
        shoot(part);
        fiber_sleep(NS_PER_MS);
    }
    fiber_sleep(LISTEN_NS);
    for (uint32_t role = 0; role < LINES; role++)
        hang_up(role);
}

void fuzz_request(struct slice input)
{
    struct stage new = {.input = input, .speak = speak};
    const uint8_t *bytes = input.data;
    new.plain_key = input.bytes > sizeof(uint16_t) && bytes[sizeof(uint16_t)] == SHOT_PLAIN_KEY;
    memset(&talk, 0, sizeof talk);
    stage_play(&new);
    talk.audited = new.audited;
}

/* ---- true messages -------------------------------------------------------------------------- */

static struct writer messages;

static const struct verb {
    uint8_t type;
    uint32_t flags;
} verbs[] = {
#define META_VERB(NAME, name, number, does, flags) {number, flags},
#include "format/verb_table.h"
#undef META_VERB
};

static struct places places;

static void find_places(void)
{
    struct wire_attr attr;
    const int result = client_lookup(stage_client(STAGE_SESSION, CONNECT_NS), &stage_root,
                                     CFS_ROOT_INO, slice_of("before", 6), &attr);
    assert(result == 0);
    const struct map_view *view = map_client_view(stage->map);
    places.file = attr.ino;
    places.file_group = (uint8_t)(map_view_of_ino(view, attr.ino) - view->groups);
    places.root_group = (uint8_t)(map_view_of_ino(view, CFS_ROOT_INO) - view->groups);
    places.data_group =
        (uint8_t)(map_view_of_object(view, attr_object(&attr, 0), 0) - view->groups);
    places.shard_group =
        (uint8_t)(map_view_of_ino(view, shard_ino(CFS_ROOT_INO, 1)) - view->groups);
    places.node = view->nodes[0].id;
    places.root_group_id = view->groups[places.root_group].id;
    places.data_group_id = view->groups[places.data_group].id;
    places.wall_ns = env_wall_ns();
    struct key_owner owner;
    const int read = key_read(stage->mount_key, &owner);
    assert(read == 0);
    places.mount_key = owner.number;
}

static void put_shot(uint8_t type, uint8_t group, const void *body, size_t bytes)
{
    const struct shot shot = {.type = type, .group = group};
    writer_u16(&messages, (uint16_t)(sizeof shot + bytes));
    writer_put(&messages, &shot, sizeof shot);
    writer_put(&messages, body, bytes);
}

/* Keep the messages, and play them: `talk` says how far they have got. */
static void finish(const char *name)
{
    assert(writer_ok(&messages));
    fuzz_keep(name, messages.start, writer_bytes(&messages));
    fuzz_request(slice_of(messages.start, writer_bytes(&messages)));
    writer_init(&messages, messages.start, STAGE_INPUT);
}

void request_put(struct shot shot, const void *fixed, struct slice rest)
{
    const struct wire_body head = {.fixed_bytes = fixed ? rpc_row(shot.type)->request_bytes : 0};
    writer_u16(&messages, (uint16_t)(sizeof shot + head.fixed_bytes + rest.bytes));
    writer_put(&messages, &shot, sizeof shot);
    if (!fixed)
        return;
    writer_put(&messages, &head, sizeof head);
    writer_put(&messages, (const uint8_t *)fixed + sizeof head, head.fixed_bytes - sizeof head);
    writer_put(&messages, rest.data, rest.bytes);
}

void request_finish_served(const char *name)
{
    finish(name);
    assert(talk.unserved == 0);
}

static void finish_work(const char *name)
{
    static const uint8_t types[] = {RPC_MKDIR,    RPC_OBJ_READ, RPC_OBJ_WRITE,
                                    RPC_OBJ_COPY, RPC_OBJ_MAP,  RPC_OBJ_ALLOCATE};
    finish(name);
    for (size_t i = 0; i < ARRAY_COUNT(types); i++)
        assert(talk.served[types[i]]);
}

static void work_delegated(void)
{
    const struct client_place from = stage_place(CFS_ROOT_INO, "g"),
                              to = stage_place(CFS_ROOT_INO, "h");
    put_shot(SHOT_PLAIN_KEY, 0, "", 0);
    put_shot(SHOT_PAUSE, 0, "", 0);
    fiber_sleep(PAUSE_NS);
    stage->delegates = true;
    struct client *client = stage_client(rpc_session_of(STAGE_SESSION), CONNECT_NS);
    for (char name[] = "a"; name[0] <= 'h'; name[0]++) {
        const struct client_place place = stage_place(CFS_ROOT_INO, name);
        struct wire_attr attr;
        (void)!client_mknod(client, &stage_root, &place, S_IFREG | 0644, 0, &attr);
    }
    (void)!client_rename(client, &stage_root, &from, &to, 0);
    (void)!client_unlink(client, &stage_root, CFS_ROOT_INO, to.name);
    stage_work(client);
}

/* Capabilities are good only under the key that they were given to. */
static void work(void)
{
    stage_use_key(stage->mount_key);
    stage_work(stage_client(rpc_session_of(STAGE_SESSION), CONNECT_NS));
}

static bool record(struct conn *conn, const struct wire_header *header, struct buf_slice payload)
{
    uint8_t part[PART_MAX];
    struct shot shot = {.type = (uint8_t)header->type, .payload_bytes = (uint16_t)payload.bytes};
    size_t bytes = sizeof shot + header->body_bytes + payload.bytes;
    if (reactor_self() != sim_node_reactor(stage->speaker) || header->type == RPC_HELLO ||
        bytes > sizeof part)
        return false;
    const struct map_view *view = map_client_view(stage->map);
    while (header->group && shot.group + 1u < view->header->group_count &&
           view->groups[shot.group].id != header->group)
        shot.group++;
    memcpy(part, &shot, sizeof shot);
    memcpy(part + sizeof shot, header + 1, header->body_bytes);
    if (payload.bytes)
        memcpy(part + sizeof shot + header->body_bytes, buf_slice_data(&payload), payload.bytes);
    fuzz_put(&messages, part, bytes);
    return false;
}

/* What a verb needs beyond what its flags say. It is about the file, unless it names the root. */
struct wish {
    struct wire_meta_req req;
    const char *name;
    struct slice value;
};

static struct wish wish_of(uint8_t type)
{
    static const uint8_t zeroes[1024];
    static const struct wire_chase chase = {.steps = 4};
    static const struct wire_step step = {.type = RPC_SETATTR,
                                          .req = {.body.fixed_bytes = sizeof step.req,
                                                  .ino = CFS_ROOT_INO,
                                                  .valid = META_SET_MODE,
                                                  .mode = 0777}};
    static struct wire_release release = {.open_id = 1};
    release.ino = places.file;
    const struct wire_meta_req root = {.ino = CFS_ROOT_INO},
                               lock = {.open_id = 3, .size = 9, .mode = RANGE_EXCLUSIVE};
    const struct wish wishes[RPC_TYPE_MAX + 1] = {
        [RPC_WALK] = {{.ino2 = CFS_ROOT_INO}, .value = slice_of("before/", 7)},
        [RPC_WALK_STEP] = {root, .name = "before"},
        [RPC_ANCESTOR] = {.value = slice_of(zeroes, sizeof(struct map_rights))},
        [RPC_GETATTRS] = {.value = slice_of(&places.file, sizeof places.file)},
        [RPC_SETATTR] = {.req = {.valid = META_SET_MODE, .mode = 0600}},
        [RPC_VOLUME] = {.req = root},
        [RPC_SNAPSHOT] = {.req = {.mode = 1, .change = 7}},
        [RPC_SCHEDULE] = {root, .value = slice_of(zeroes, sizeof(struct wire_schedule))},
        [RPC_RESTORE] = {{.ino2 = places.file}, .name = "back"},
        [RPC_LIMITS] = {.req = root},
        [RPC_LIMIT] = {root, .value = slice_of(zeroes, sizeof(struct wire_limit))},
        [RPC_SHARD_JOIN] = {.req = {.ino = CFS_ROOT_INO, .shard = 1}},
        [RPC_CREATE] = {{.mode = S_IFREG | 0644}, .name = "file"},
        [RPC_TMPFILE] = {.req = {.ino = CFS_ROOT_INO, .mode = S_IFREG | 0644, .flags = META_OPEN}},
        [RPC_MKNOD] = {{.mode = S_IFIFO | 0644}, .name = "fifo"},
        [RPC_MKDIR] = {{.mode = S_IFDIR | 0755}, .name = "dir"},
        [RPC_SYMLINK] = {.name = "symlink", .value = slice_of("before", 6)},
        [RPC_LINK] = {{.ino2 = places.file}, .name = "link"},
        [RPC_UNLINK] = {.name = "file"},
        [RPC_RMDIR] = {.name = "dir"},
        [RPC_RENAME] = {{.ino2 = CFS_ROOT_INO}, .name = "fifo"},
        [RPC_OPEN] = {.req = {.flags = META_OPEN | META_READS | META_WANT_DATA}},
        [RPC_RELEASE] = {.value = slice_of(&release, sizeof release)},
        [RPC_READDIR] = {.req = {.ino = CFS_ROOT_INO, .size = 4096}},
        [RPC_SETXATTR] = {.value = slice_of("value", 5)},
        [RPC_INLINE_WRITE] = {.value = slice_of("bytes", 5)},
        [RPC_GROW] = {.req = {.size = STAGE_LARGE, .flags = META_MOVE_OUT}},
        [RPC_LOCK] = {.req = lock},
        [RPC_GETLOCK] = {.req = lock},
        [RPC_LOCK_CHASE] = {lock, .value = slice_of(&chase, sizeof chase)},
        [RPC_FEED_CLAIM] = {.req = {.size = 1, .mode = places.node}},
        [RPC_FEED_STEP] = {{.flags = META_APPLIES},
                           .value = slice_of(zeroes, sizeof(struct wire_feed_step))},
        [RPC_DELEGATE] = {.req = {.ino = CFS_ROOT_INO, .size = 100, .change = 1}},
        [RPC_BATCH] = {root, .value = slice_of(&step, sizeof step)},
    };
    return wishes[type];
}

static void put_verb(const struct verb *verb)
{
    const struct wish wish = wish_of(verb->type);
    const bool in_root = wish.req.ino || verb->flags & META_VERB_NAME;
    const char *usual = verb->flags & META_VERB_NAME    ? "before"
                        : verb->flags & META_VERB_XATTR ? "user.name"
                                                        : "";
    const char *name = wish.name ?: usual, *name2 = verb->flags & META_VERB_NAME2 ? "other" : "";
    struct wire_meta_req req = wish.req;
    uint8_t body[PART_MAX];
    struct writer writer;
    req.body.fixed_bytes = sizeof req;
    req.session = rpc_session_of(STAGE_SESSION);
    req.slot = verb->type;
    req.slot_seq = 1;
    req.ino = in_root ? CFS_ROOT_INO : places.file;
    req.name_bytes = (uint16_t)strlen(name);
    req.name2_bytes = (uint16_t)strlen(name2);
    req.value_bytes = wish.value.bytes;
    writer_init(&writer, body, sizeof body);
    writer_put(&writer, &req, sizeof req);
    writer_put(&writer, name, req.name_bytes);
    writer_put(&writer, name2, req.name2_bytes);
    writer_put(&writer, wish.value.data, req.value_bytes);
    const uint8_t group = in_root ? places.root_group : places.file_group;
    put_shot(verb->type, req.shard ? places.shard_group : group, body, writer_bytes(&writer));
}

/* Every verb of metadata that needs a key of this role. A new verb that needs a wish fails here. */
static void make_verbs(enum key_role role, const char *name)
{
    put_shot(SHOT_PLAIN_KEY, 0, "", 0);
    put_shot(SHOT_PAUSE, 0, "", 0);
    for (size_t i = 0; i < ARRAY_COUNT(verbs); i++) {
        if (rpc_row(verbs[i].type)->role == role)
            put_verb(&verbs[i]);
    }
    finish(name);
    for (size_t i = 0; i < ARRAY_COUNT(verbs); i++)
        assert(rpc_row(verbs[i].type)->role != role || talk.decoded[verbs[i].type]);
}

static bool is_verb(uint32_t type)
{
    for (size_t i = 0; i < ARRAY_COUNT(verbs); i++) {
        if (verbs[i].type == type)
            return true;
    }
    return false;
}

/* The shortest message of every other type that needs a key of this role. */
static void make_types(enum key_role role, const char *name)
{
    const uint64_t session = rpc_session_of(STAGE_SESSION);
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        const struct rpc_row *row = rpc_row(type);
        const struct wire_body head = {.fixed_bytes = row->request_bytes};
        uint8_t body[WIRE_FIXED_MAX] = {0};
        if (row->mode == RPC_MODE_NONE || row->role != role || is_verb(type))
            continue;
        memcpy(body, &head, sizeof head);
        if (row->in_session)
            memcpy(body + RPC_SESSION_AT, &session, sizeof session);
        put_shot((uint8_t)type, row->in_session ? places.data_group : 0, body, row->request_bytes);
    }
    finish(name);
}

/* The only server passes messages on to itself. */
static void make_relay(void)
{
    const struct wire_relay_req relay = {.body.fixed_bytes = sizeof relay, .node = places.node};
    const struct wire_hello_req hello = {.body.fixed_bytes = sizeof hello,
                                         .level = FORMAT_LEVEL_NEWEST,
                                         .session = rpc_session_of(STAGE_SESSION),
                                         .secret = STAGE_SESSION};
    put_shot(RPC_RELAY, 0, &relay, sizeof relay);
    put_shot(RPC_HELLO, 0, &hello, sizeof hello);
    stage_play(&(struct stage){.speak = work, .sends = record});
    finish_work("relay");
}

void fuzz_request_make(void)
{
    static uint8_t input[STAGE_INPUT];
    writer_init(&messages, input, sizeof input);
    stage_play(&(struct stage){.speak = find_places});
    stage_play(&(struct stage){.speak = work, .sends = record});
    finish_work("work");
    stage_play(&(struct stage){.speak = work_delegated, .sends = record});
    finish("delegated");
    assert(talk.served[RPC_DELEGATE] && talk.served[RPC_BATCH]);
    make_relay();
    make_verbs(KEY_MOUNT, "mount-verbs");
    make_verbs(KEY_ADMIN, "admin-verbs");
    make_verbs(KEY_NODE, "node-verbs");
    make_types(KEY_STRANGER, "stranger");
    make_types(KEY_MOUNT, "mount");
    make_types(KEY_ADMIN, "admin");
    assert(talk.audited > 10);
    make_types(KEY_NODE, "node");
    request_make_scenes(&places);
}
