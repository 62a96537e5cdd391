/* SPDX-License-Identifier: MIT */
/* Goal: verbs keep their word through retries, failovers, damaged replies and the end of a mount;
 * mutations happen once, and what was lost is told.
 * Method: a client over the simulator against fake servers that fail on demand. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"
#include "client/kept.h"

/* ---- failures ---------------------------------------------------------------------------- */

static void exactly_once_body(void)
{
    struct client *client = fake_client(&options);
    struct wire_attr attr;
    struct client_place place = {CFS_ROOT_INO, text("dir")};
    /* The reply is lost twice: the third answer is that of the first execution. */
    fake.faults[RPC_MKDIR] = (struct fake_fault){0, 2, -ERR_RECOVERING, true};
    CHECK(client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr) == 0);
    CHECK(fake.calls[RPC_MKDIR] == 3 && fake.applied[RPC_MKDIR] == 1);
    CHECK(client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr) == -EEXIST);
    fake.faults[RPC_RENAME] = (struct fake_fault){0, 1, -ERR_TXN_ABORTED, false};
    struct client_place to = {CFS_ROOT_INO, text("dir2")};
    CHECK(client_rename(client, &fake_cred, &place, &to, 0) == 0);
    CHECK(fake.calls[RPC_RENAME] == 2 && fake.applied[RPC_RENAME] == 1);
    fake.faults[RPC_RMDIR] = (struct fake_fault){0, 1, -ERR_BUSY, true};
    CHECK(client_rmdir(client, &fake_cred, CFS_ROOT_INO, text("dir2")) == 0);
    CHECK(client_rmdir(client, &fake_cred, CFS_ROOT_INO, text("dir2")) == -ENOENT);
}

static void exactly_once(void **state)
{
    fake_play(5, exactly_once_body);
}

static bool same_request(const struct wire_obj_req *a, const struct wire_obj_req *b)
{
    return a->session == b->session && a->slot == b->slot && a->slot_seq == b->slot_seq;
}

static void object_once_body(void)
{
    struct client_options short_options = {.io_timeout_ns = 3 * NS_PER_S};
    struct client *client = fake_client(&short_options);
    struct client_file *file = create(client, "f");
    const struct wire_obj_req *last = fake.changes; /* the newest first */
    static uint8_t bytes[20000];
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(last[0].session != 0 && last[0].slot_seq > 0 && !(last[0].flags & OBJ_RETRY));
    /* a lost reply: the same request, and it says so */
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1, -ERR_RECOVERING, true};
    CHECK(write_at(file, 0, bytes, 100) == 0);
    CHECK(same_request(&last[0], &last[1]) && !same_request(&last[1], &last[2]));
    CHECK((last[0].flags & OBJ_RETRY) && !(last[1].flags & OBJ_RETRY));
    fake.faults[RPC_OBJ_PUNCH] = (struct fake_fault){0, 1, -ERR_RECOVERING, true};
    CHECK(client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 100) == 0);
    CHECK(same_request(&last[0], &last[1]) && (last[0].flags & OBJ_RETRY));
    /* damaged on the way, though an earlier copy may have been whole */
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1, -ERR_CORRUPT_DATA, false};
    CHECK(write_at(file, 0, bytes, 100) == 0);
    CHECK(same_request(&last[0], &last[1]) && (last[0].flags & OBJ_RETRY));
    /* refused: the slot goes on; given up: it does not */
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1, -ENOSPC, false};
    CHECK(write_at(file, 0, bytes, 100) == -ENOSPC);
    CHECK(write_at(file, 0, bytes, 100) == 0);
    CHECK(last[0].slot == last[1].slot && last[0].slot_seq == last[1].slot_seq + 1);
    uint64_t slot = last[0].slot;
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    CHECK(write_at(file, 0, bytes, 100) == -EIO);
    fake.faults[RPC_OBJ_WRITE].count = 0;
    CHECK(last[0].slot == slot);
    CHECK(write_at(file, 0, bytes, 100) == 0);
    CHECK(last[0].slot != slot && !(last[0].flags & OBJ_RETRY));
    CHECK(client_release(file) == 0);
}

static void object_once(void **state)
{
    fake_play(5, object_once_body);
}

static void deadline_body(void)
{
    struct client_options short_options = {.io_timeout_ns = 3 * NS_PER_S};
    struct client *client = fake_client(&short_options);
    struct wire_attr attr;
    fake.faults[RPC_GETATTR] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    uint64_t start_ns = env_now_ns();
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == -EIO);
    uint64_t took_ns = env_now_ns() - start_ns;
    CHECK(took_ns >= 3 * NS_PER_S && took_ns < 4 * NS_PER_S);
    CHECK(fake.calls[RPC_GETATTR] < 200); /* with pauses */
    struct wire_statfs statfs;
    CHECK(client_statfs(client, &statfs) == 0);
    fake.faults[RPC_STATFS] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    start_ns = env_now_ns();
    CHECK(client_statfs(client, &statfs) == 0 && statfs.size_bytes == GIB);
    CHECK(env_now_ns() - start_ns < 3 * NS_PER_S);
}

static void deadline(void **state)
{
    fake_play(6, deadline_body);
}

/* ---- patience ---------------------------------------------------------------------------- */

struct waiting_write {
    struct client *client;
    struct client_file *file;
    struct client_patience patience;
    int result;
    uint64_t ended_ns;
};

/* In two objects: one part is written by another fiber. */
static void waiting_write_fiber(void *arg)
{
    static const uint8_t bytes[8192];
    struct waiting_write *write = arg;
    struct client_work work;
    client_work_begin(&work, write->client, NULL);
    client_patience_use(&write->patience);
    write->result = write_at(write->file, OBJECT_BYTES - 4096, bytes, sizeof bytes);
    write->ended_ns = env_now_ns();
    client_work_end(&work);
}

static void patience_body(void)
{
    struct client *client = fake_client(&options);
    struct waiting_write write = {.client = client, .file = create(client, "f")};
    CHECK(write_at(write.file, OBJECT_BYTES, "x", 1) == 0); /* it is in objects */
    /* whoever waits for it is killed: it does not happen any more */
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    client_patience_init(&write.patience);
    fiber_spawn("write", waiting_write_fiber, &write);
    fiber_sleep(100 * NS_PER_MS);
    CHECK(write.ended_ns == 0);
    client_patience_drop(client, &write.patience);
    fiber_sleep(100 * NS_PER_MS);
    uint32_t applied = fake.applied[RPC_OBJ_WRITE];
    fake.faults[RPC_OBJ_WRITE].count = 0;
    fiber_sleep(5 * NS_PER_S);
    CHECK(fake.applied[RPC_OBJ_WRITE] == applied && write.result == -ERR_CANCELED);
    /* less patience than io_timeout */
    fake.faults[RPC_OBJ_WRITE].count = 1u << 30;
    write.ended_ns = 0;
    client_patience_init(&write.patience);
    write.patience.until_ns = env_now_ns() + 300 * NS_PER_MS;
    fiber_spawn("write", waiting_write_fiber, &write);
    fiber_sleep(250 * NS_PER_MS);
    CHECK(write.ended_ns == 0);
    fiber_sleep(100 * NS_PER_MS);
    CHECK(write.ended_ns > 0 && write.result == -EIO && write.patience.in_vain);
    fake.faults[RPC_OBJ_WRITE].count = 0;
    CHECK(client_release(write.file) == 0);
}

static void patience(void **state)
{
    fake_play(6, patience_body);
}

/* The server does it at once, but its answers are lost for a while. */
static void killed_fiber(void *arg)
{
    struct waiting_write *call = arg;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = 1};
    const uint64_t ino = client_file_ino(call->file);
    struct client_work work;
    struct client_file *file;
    struct wire_attr attr;
    client_work_begin(&work, call->client, NULL);
    client_patience_use(&call->patience);
    if (fake.faults[RPC_TRUNCATE].count > 0)
        call->result = client_setattr(call->client, &fake_cred, ino, &set, &attr);
    else if (client_open(call->client, &fake_cred, ino, &file) == 0)
        call->result = client_release(file);
    client_work_end(&work);
}

static void kill_in(struct waiting_write *call, enum rpc_type type)
{
    fake.faults[type] = (struct fake_fault){0, 20, -ERR_BUSY, true};
    call->result = -EINPROGRESS;
    client_patience_init(&call->patience);
    fiber_spawn("killed", killed_fiber, call);
    fiber_sleep(100 * NS_PER_MS);
    CHECK(fake.faults[type].count > 0);
    client_patience_drop(call->client, &call->patience);
}

static void killed_body(void)
{
    static const uint8_t bytes[8192];
    struct client *client = fake_client(&options);
    struct waiting_write call = {.client = client, .file = create(client, "f")};
    CHECK(write_at(call.file, 0, bytes, sizeof bytes) == 0);
    kill_in(&call, RPC_TRUNCATE);
    CHECK(write_at(call.file, 0, bytes, 100) == 0);
    CHECK(call.result == 0); /* the write has waited until that was known */
    CHECK(fake.inodes[client_file_ino(call.file)].size == 100);
    kill_in(&call, RPC_OPEN);
    fiber_sleep(5 * NS_PER_S);
    CHECK(fake.opens == 1);
    CHECK(client_release(call.file) == 0);
}

static void killed(void **state)
{
    fake_play(6, killed_body);
}

/* df has an answer though the root's server is silent, and at once if no server answers. */
static void silent_root_body(void)
{
    struct client *client = fake_client(&options);
    struct wire_attr attr, old;
    struct wire_statfs statfs;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &old) == 0);
    CHECK(client_statfs(client, &statfs) == 0);
    fiber_sleep(2 * NS_PER_S);
    fake.faults[RPC_GETATTR] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    fake.faults[RPC_STATFS] = fake.faults[RPC_GETATTR];
    uint64_t start_ns = env_now_ns();
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.mode == old.mode && attr.mtime.ns == old.mtime.ns && !(attr.flags & ATTR_LEASED));
    CHECK(client_statfs(client, &statfs) == 0 && statfs.size_bytes == GIB);
    CHECK(env_now_ns() - start_ns < 1500 * NS_PER_MS);
    fake.inodes[CFS_ROOT_INO].mode ^= 0111;
    fake.faults[RPC_GETATTR].count = 0;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0 && attr.mode != old.mode);

    /* The last answer may be that of a chmod. */
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    CHECK(client_setattr(client, &fake_cred, CFS_ROOT_INO, &set, &attr) == 0);
    fiber_sleep(2 * NS_PER_S);
    fake.faults[RPC_GETATTR].count = 1u << 30;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(attr.mode == (S_IFDIR | 0700) && !(attr.flags & ATTR_LEASED));
    fake.faults[RPC_GETATTR].count = 0; /* or of a new list, which the answer does not show */
    fake.inodes[CFS_ROOT_INO].flags |= ATTR_ACL;
    CHECK(client_setxattr(client, &fake_cred, attr.ino, text(META_ACL_ACCESS), text("x"), 0) == 0);
    fake.faults[RPC_GETATTR].count = 1u << 30;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0 && (attr.flags & ATTR_ACL));
}

static void silent_root(void **state)
{
    fake_play(6, silent_root_body);
}

/* More changes than there are slots, and a group that is silent: all end in time, not one after the
 * other. */
struct crowd {
    struct client *client;
    uint32_t ended;
    uint32_t failed;
    uint64_t last_ns;
};

static void crowd_fiber(void *arg)
{
    struct crowd *crowd = arg;
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    struct wire_attr attr;
    crowd->failed += client_setattr(crowd->client, &fake_cred, CFS_ROOT_INO, &set, &attr) == -EIO;
    crowd->ended++;
    crowd->last_ns = env_now_ns();
}

static void crowd_body(void)
{
    enum { CROWD = 3 * META_SLOTS_PER_SESSION };
    struct client_options short_options = {.io_timeout_ns = 3 * NS_PER_S};
    struct crowd crowd = {.client = fake_client(&short_options)};
    fake.faults[RPC_SETATTR] = (struct fake_fault){0, 1u << 30, -ERR_NO_QUORUM, false};
    uint64_t start_ns = env_now_ns();
    for (uint32_t i = 0; i < CROWD; i++)
        fiber_spawn("crowd", crowd_fiber, &crowd);
    while (crowd.ended < CROWD)
        fiber_sleep(100 * NS_PER_MS);
    CHECK(crowd.failed == CROWD);
    CHECK(crowd.last_ns - start_ns < 4 * NS_PER_S);
}

static void crowd_ends_in_time(void **state)
{
    fake_play(7, crowd_body);
}

/* Threads without an adapter's patience change one file, and wait for each other. */
enum queue_verb { QUEUE_WRITES, QUEUE_APPENDS, QUEUE_SETS, QUEUE_VERBS };

struct queue {
    struct client *client;
    struct client_file *file;
    enum queue_verb verb;
    uint32_t ended;
};

static void queue_fiber(void *arg)
{
    struct queue *queue = arg;
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    const struct buf_slice data = {buf_new(1), 0, 1};
    const uint64_t ino = client_file_ino(queue->file);
    struct wire_attr attr;
    data.buf->data[0] = 'x';
    if (queue->verb == QUEUE_WRITES)
        CHECK(client_write(queue->file, MIB, data) == -EIO);
    else if (queue->verb == QUEUE_APPENDS)
        CHECK(client_append(queue->file, data, false) == -EIO);
    else
        CHECK(client_setattr(queue->client, &fake_cred, ino, &set, &attr) == -EIO);
    buf_put(data.buf);
    queue->ended++;
}

static enum queue_verb queued_verb;

static void queue_body(void)
{
    enum { THREADS = 10 };
    const struct client_options short_options = {.io_timeout_ns = 3 * NS_PER_S};
    struct queue queue = {.client = fake_client(&short_options), .verb = queued_verb};
    queue.file = create(queue.client, "f");
    fiber_sleep(2 * NS_PER_S);
    sim_pause(fake.server[0], true);
    const uint64_t start_ns = env_now_ns();
    for (uint32_t i = 0; i < THREADS; i++) {
        fiber_spawn("queue", queue_fiber, &queue);
        fiber_sleep(10 * NS_PER_MS);
    }
    while (queue.ended < THREADS)
        fiber_sleep(100 * NS_PER_MS);
    CHECK(env_now_ns() - start_ns < 4 * NS_PER_S);
}

/* Each verb has its own world. What a failed write leaves behind would end a setattr early. */
static void timeouts_do_not_add_up(void **state)
{
    for (queued_verb = 0; queued_verb < QUEUE_VERBS; queued_verb++)
        fake_play(7, queue_body);
}

static void damaged_reply_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    static uint8_t bytes[20000];
    memset(bytes, 9, sizeof bytes);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    struct client_data data;
    fake.flip_reads = 1;
    CHECK(read_is(file, 0, sizeof bytes, bytes, sizeof bytes));
    fake.flip_reads = 100;
    CHECK(client_read(file, 0, sizeof bytes, &data) == -ERR_CORRUPT_DATA);
    struct client_stats stats;
    client_stats(client, &stats);
    CHECK(stats.checksum_errors == 3);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1, -ENOSPC, false};
    CHECK(write_at(file, 0, bytes, 100) == -ENOSPC);
    fake.faults[RPC_OBJ_WRITE].count = 1;
    CHECK(write_at(file, 30000, bytes, 100) == -ENOSPC);
    CHECK(fake.inodes[client_file_ino(file)].size == sizeof bytes);
    CHECK(write_at(file, 30000, bytes, 100) == 0);
    CHECK(fake.inodes[client_file_ino(file)].size == 30100);
    CHECK(client_release(file) == 0);
}

static void damaged_reply(void **state)
{
    fake_play(7, damaged_reply_body);
}

static void take_over_fiber(void *arg)
{
    fiber_sleep(300 * NS_PER_MS);
    fake_set_primary(FAKE_META_GROUP, 2);
    fake_set_primary(FAKE_DATA_GROUP_A, 2);
}

static void failover_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    static uint8_t bytes[3 << 20];
    memset(bytes, 5, sizeof bytes);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(fake.opens == 1);
    sim_node_crash(fake.server[0]);
    fiber_spawn("controller", take_over_fiber, NULL);
    uint64_t start_ns = env_now_ns();
    memset(bytes, 6, sizeof bytes);
    CHECK(write_at(file, 2 << 20, bytes, sizeof bytes) == 0);
    CHECK(env_now_ns() - start_ns < 500 * NS_PER_MS);
    CHECK(fake.suspects > 0);
    CHECK(read_is(file, 2 << 20, sizeof bytes, bytes, sizeof bytes));
    fiber_sleep(100 * NS_PER_MS);
    CHECK(fake.calls[RPC_OPEN] == 1); /* registered again with the new primary, as the same one */
    CHECK(fake.opens == 1);
    CHECK(client_release(file) == 0);
}

static void failover(void **state)
{
    fake_play(8, failover_body);
}

/* The primary ceases to serve, and is named again before the client sees that nobody leads. */
static void named_again_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    CHECK(fake.opens == 1);
    memset(fake.open_ids, 0, sizeof fake.open_ids);
    fake.opens = 0;
    fake_set_primary(FAKE_META_GROUP, 1);
    fiber_sleep(100 * NS_PER_MS);
    CHECK(fake.opens == 1);
    CHECK(client_release(file) == 0);
}

static void named_again(void **state)
{
    fake_play(14, named_again_body);
}

static void silent_fiber(void *arg)
{
    fiber_sleep(3 * NS_PER_S);
    fake_set_primary(FAKE_META_GROUP, 2);
}

/* The primary hangs: the call in the air is given up when the map changes, not at its deadline. */
static void silence_body(void)
{
    struct client *client = fake_client(&options);
    struct wire_attr attr;
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    sim_pause(fake.server[0], true);
    fiber_spawn("controller", silent_fiber, NULL);
    uint64_t start_ns = env_now_ns();
    CHECK(client_getattr(client, &fake_cred, CFS_ROOT_INO, &attr) == 0);
    CHECK(env_now_ns() - start_ns < 3200 * NS_PER_MS);
    sim_pause(fake.server[0], false);
    fiber_sleep(20 * NS_PER_S); /* the abandoned call ends, too */
}

static void silence(void **state)
{
    fake_play(9, silence_body);
}

/* On the server, which is ready some time after the client has woken. */
static void stop_client_fiber(void *arg)
{
    fiber_sleep(500 * NS_PER_MS);
    sim_pause(fake.client_node, true);
    fiber_sleep(100 * NS_PER_S);
    sim_pause(fake.client_node, false);
    fiber_sleep(500 * NS_PER_MS);
    memset(fake.faults, 0, sizeof fake.faults);
}

/* The time for which a client is stopped says nothing about servers. */
static void stopped_body(void)
{
    struct client *client = fake_client(&(struct client_options){.io_timeout_ns = 3 * NS_PER_S});
    struct client_file *file = create(client, "f");
    struct buf_slice data = {buf_new(1 << 16), 0, 1 << 16};
    memset(data.buf->data, 7, data.bytes);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){0, 1u << 30, -ERR_RECOVERING, false};
    reactor_spawn(sim_node_reactor(fake.server[0]), "stop", stop_client_fiber, NULL);
    CHECK(client_write(file, 0, data) == 0 && client_fsync(file) == 0);
    CHECK(env_now_ns() > 100 * NS_PER_S && fake.applied[RPC_OBJ_WRITE] > 0);
    buf_put(data.buf);
}

static void stopped(void **state)
{
    fake_play(9, stopped_body);
}

static void rejoin_fiber(void *arg)
{
    fiber_sleep(300 * NS_PER_S);
    sim_isolate(fake.server[0], false);
}

/* The primary is cut off, and no other is named. Each new connection fails, too, so the client
 * registers the file again and again. Its close ends in time all the same. */
static void close_in_silence_body(void)
{
    struct client_options short_options = {.io_timeout_ns = 3 * NS_PER_S};
    struct client *client = fake_client(&short_options);
    struct client_file *file = create(client, "f");
    struct wire_attr attr;
    sim_isolate(fake.server[0], true);
    fiber_spawn("controller", rejoin_fiber, NULL);
    for (uint32_t i = 0; i < 20; i++)
        CHECK(client_lookup(client, &fake_cred, CFS_ROOT_INO, text("g"), &attr) == -EIO);
    const uint64_t start_ns = env_now_ns();
    (void)client_release(file);
    CHECK(env_now_ns() - start_ns < 4 * NS_PER_S);
    fiber_sleep(300 * NS_PER_S);
    CHECK(fake.opens == 0);
}

static void close_in_silence(void **state)
{
    fake_play(9, close_in_silence_body);
}

/* More files are closed than the client collects (R2 in release.c), and their group is silent. */
static void many_closes_body(void)
{
    enum { FILES = 700 };
    static struct client_file *files[FILES];
    struct client *client = fake_client(&options);
    files[0] = create(client, "f");
    for (uint32_t i = 1; i < FILES; i++)
        CHECK(client_open(client, &(struct client_cred){.checked = true, .access = META_READS},
                          client_file_ino(files[0]), &files[i]) == 0);
    fake.faults[RPC_RELEASE] = (struct fake_fault){0, UINT32_MAX, -ERR_RECOVERING, false};
    const uint64_t start_ns = env_now_ns();
    for (uint32_t i = 0; i < FILES; i++)
        CHECK(client_release(files[i]) == 0);
    CHECK(env_now_ns() - start_ns < NS_PER_S);
    fiber_sleep(5 * NS_PER_S);
    CHECK(fake.opens == FILES);
    fake.faults[RPC_RELEASE].count = 0;
    fiber_sleep(NS_PER_S);
    CHECK(fake.opens == 0);
}

static void many_closes(void **state)
{
    fake_play(9, many_closes_body);
}

/* ---- everything at once --------------------------------------------------------------------- */

enum { STORM_WORKERS = 4, STORM_OPS = 150 };

struct worker {
    struct client *client;
    struct client_file *file;
    struct random random;
    uint8_t *model;
    uint64_t size;
    uint32_t index;
};

static struct random storm_random;
static uint32_t storm_ended;
static uint64_t storm_repeats; /* of all seeds */

static void storm_step(void)
{
    static const uint8_t types[] = {RPC_OBJ_WRITE, RPC_OBJ_READ, RPC_GROW,   RPC_INLINE_WRITE,
                                    RPC_TRUNCATE,  RPC_MKDIR,    RPC_RENAME, RPC_RMDIR};
    static const int errors[] = {-ERR_BUSY, -ERR_NO_LEASE, -ERR_STALE_MAP, -ERR_CONN_LOST};
    switch (random_below(&storm_random, 4)) {
    case 0:
        fake_set_primary(1 + (uint32_t)random_below(&storm_random, 3),
                         1 + (uint32_t)random_below(&storm_random, 2));
        break;
    case 1:
        sim_reset_conns(fake.client_node, fake.server[random_below(&storm_random, 2)]);
        break;
    case 2: {
        uint32_t index = (uint32_t)random_below(&storm_random, 2);
        sim_node_crash(fake.server[index]);
        for (uint32_t group = 1; group <= 3; group++)
            fake_set_primary(group, 2 - index);
        sim_node_restart(fake.server[index]);
        fake_server_spawn(index);
        break;
    }
    default:
        fake.faults[types[random_below(&storm_random, ARRAY_COUNT(types))]] = (struct fake_fault){
            .count = 1 + (uint32_t)random_below(&storm_random, 3),
            .error = errors[random_below(&storm_random, ARRAY_COUNT(errors))],
            .after = random_chance(&storm_random, 1, 2),
        };
    }
}

static void storm_write(struct worker *worker)
{
    uint64_t offset = random_below(
        &worker->random, random_chance(&worker->random, 1, 2) ? 5000 : FAKE_DATA_BYTES - MIB);
    uint32_t bytes = 1 + (uint32_t)random_below(&worker->random, 20000);
    for (uint32_t i = 0; i < bytes; i++)
        worker->model[offset + i] = (uint8_t)random_u64(&worker->random);
    CHECK(write_at(worker->file, offset, worker->model + offset, bytes) == 0);
    worker->size = MAX(worker->size, offset + bytes);
}

static void storm_truncate(struct worker *worker)
{
    struct client_setattr set = {.valid = META_SET_SIZE,
                                 .size = random_below(&worker->random, MIB)};
    struct wire_attr attr;
    CHECK(client_setattr(worker->client, &fake_cred, client_file_ino(worker->file), &set, &attr) ==
          0);
    CHECK(attr.size == set.size);
    if (set.size < worker->size)
        memset(worker->model + set.size, 0, worker->size - set.size);
    worker->size = set.size;
}

static void storm_names(struct worker *worker)
{
    char name[4] = {'x', (char)('a' + worker->index)}, other[4] = {'y', name[1]};
    struct client_place from = {CFS_ROOT_INO, text(name)}, to = {CFS_ROOT_INO, text(other)};
    struct wire_attr attr;
    CHECK(client_mknod(worker->client, &fake_cred, &from, S_IFDIR | 0700, 0, &attr) == 0);
    CHECK(client_rename(worker->client, &fake_cred, &from, &to, 0) == 0);
    CHECK(client_rmdir(worker->client, &fake_cred, to.dir, to.name) == 0);
}

static void storm_worker(void *arg)
{
    struct worker *worker = arg;
    for (uint32_t i = 0; i < STORM_OPS; i++) {
        fiber_sleep(random_below(&worker->random, 2 * NS_PER_MS));
        switch (random_below(&worker->random, 5)) {
        case 0:
        case 1:
            storm_write(worker);
            break;
        case 2:
            storm_truncate(worker);
            break;
        case 3:
            storm_names(worker);
            break;
        default: {
            uint64_t offset = random_below(&worker->random, MIB);
            uint64_t left = MAX(worker->size, offset) - offset;
            CHECK(read_is(worker->file, offset, 30000, worker->model + offset,
                          (uint32_t)MIN(left, (uint64_t)30000)));
        }
        }
    }
    CHECK(client_fsync(worker->file) == 0);
    CHECK(fake.inodes[client_file_ino(worker->file)].size == worker->size);
    CHECK(client_release(worker->file) == 0);
    storm_ended++;
}

static void storm_body(void)
{
    static struct worker workers[STORM_WORKERS];
    struct client *client = fake_client(&options);
    storm_ended = 0;
    for (uint32_t i = 0; i < STORM_WORKERS; i++) {
        char name[4] = {'f', (char)('a' + i)};
        workers[i] = (struct worker){
            .client = client,
            .file = create(client, name),
            .model = mem_zalloc(FAKE_DATA_BYTES),
            .index = i,
        };
        random_init(&workers[i].random, random_u64(&storm_random));
        fiber_spawn("worker", storm_worker, &workers[i]);
    }
    while (storm_ended < STORM_WORKERS)
        fiber_sleep(10 * NS_PER_MS);
    fiber_sleep(3 * NS_PER_S);
    struct client_stats stats;
    client_stats(client, &stats);
    storm_repeats += stats.repeats;
    CHECK(stats.timeouts == 0 && stats.open_files == 0);
    CHECK(fake.wrong_crcs == 0 && fake.opens == 0);
    for (uint32_t i = 0; i < STORM_WORKERS; i++)
        mem_free(workers[i].model);
}

static void storm(void **state)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        random_init(&storm_random, seed);
        fake_start(seed);
        fake_run_with(storm_body, storm_step);
        fake_free();
    }
    assert_true(storm_repeats > 200);
}

/* ---- the end of a mount ---------------------------------------------------------------------- */

static void end_body(void)
{
    struct client *client = fake_client(&options);
    CHECK(client_release(create(client, "closed")) == 0);
    fake.faults[RPC_RELEASE] = (struct fake_fault){.count = 2, .error = -ERR_BUSY};
    client_flush_all(client);
    CHECK(fake.opens == 0);
}

static void end_waits_for_closed_files(void **state)
{
    fake_play(13, end_body);
}

/* ---- directory syncs ------------------------------------------------------------------------- */

static int dir_sync_result;
static bool dir_sync_ended;

static void dir_sync_fiber(void *arg)
{
    dir_sync_result = client_sync_inode(arg, CFS_ROOT_INO);
    dir_sync_ended = true;
}

static void make_dir(struct client *client, const char *name)
{
    struct client_place place = {CFS_ROOT_INO, text(name)};
    struct wire_attr attr;
    CHECK(client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr) == 0);
}

/* All members of the group of names have lost their memory. */
static void lose_memory(void)
{
    fake.groups[FAKE_META_GROUP - 1].cold_starts++;
    fake_set_primary(FAKE_META_GROUP, 1);
}

static void dir_sync_body(void)
{
    struct client *client = fake_client(&options);
    make_dir(client, "before");
    lose_memory();
    CHECK(client_sync_inode(client, CFS_ROOT_INO) == -EIO); /* once */
    CHECK(client_sync_inode(client, CFS_ROOT_INO) == 0);
    /* A name that is made while a sync is under way may not be part of it. */
    make_dir(client, "first");
    dir_sync_ended = false;
    fake.faults[RPC_SYNC] = (struct fake_fault){.count = 4, .error = -ERR_BUSY};
    fiber_spawn("sync", dir_sync_fiber, client);
    fiber_sleep(NS_PER_MS);
    make_dir(client, "meanwhile");
    CHECK(!dir_sync_ended);
    while (!dir_sync_ended)
        fiber_sleep(NS_PER_MS);
    CHECK(dir_sync_result == 0);
    lose_memory();
    CHECK(client_sync_inode(client, CFS_ROOT_INO) == -EIO);
    lose_memory();
    CHECK(client_sync_inode(client, CFS_ROOT_INO) == 0); /* nothing was changed since */
}

static void directory_sync_tells_of_loss(void **state)
{
    fake_play(12, dir_sync_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exactly_once),
        cmocka_unit_test(object_once),
        cmocka_unit_test(deadline),
        cmocka_unit_test(patience),
        cmocka_unit_test(killed),
        cmocka_unit_test(silent_root),
        cmocka_unit_test(crowd_ends_in_time),
        cmocka_unit_test(timeouts_do_not_add_up),
        cmocka_unit_test(damaged_reply),
        cmocka_unit_test(failover),
        cmocka_unit_test(named_again),
        cmocka_unit_test(silence),
        cmocka_unit_test(stopped),
        cmocka_unit_test(close_in_silence),
        cmocka_unit_test(many_closes),
        cmocka_unit_test(end_waits_for_closed_files),
        cmocka_unit_test(directory_sync_tells_of_loss),
        cmocka_unit_test(storm),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
