/* SPDX-License-Identifier: MIT */
/* What an fsync has to cover (dirty.c), over servers that lose what they have not flushed: the map
 * counts a cold start of a group. The simulator judges the same with real servers (test/sim). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"
#include "client/client_volume.h"

enum { CROWD = 65536 };           /* as many as may linger */
#define SETTLED_NS (5 * NS_PER_S) /* what was closed is flushed and forgotten by then */
#define DARK_NS    (8 * NS_PER_S) /* no group answers; less than a request waits */

static const struct fake_fault dark = {.count = UINT32_MAX, .error = -ERR_BUSY};

static void lose_memory(uint32_t group)
{
    fake.groups[group - 1].cold_starts++;
    fake_set_primary(group, 1);
}

static struct client_file *open_ino(struct client *client, uint64_t ino)
{
    struct client_file *file = NULL;
    CHECK(client_open(client, &fake_cred, ino, &file) == 0);
    return file;
}

/* A file with one object, written and closed; and the group of that object. */
static uint64_t make(struct client *client, const char *name, uint32_t *ret_group)
{
    static const uint8_t bytes[5000];
    struct client_file *file = create(client, name);
    uint64_t ino = client_file_ino(file);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(client_release(file) == 0);
    *ret_group = map_view_of_object(&fake.view, (struct file_id){.ino = ino}, 0)->id;
    return ino;
}

/* fsync through a file that is opened for it. */
static int sync_ino(struct client *client, uint64_t ino)
{
    struct client_file *file = open_ino(client, ino);
    int result = client_fsync(file);
    CHECK(client_release(file) == 0);
    return result;
}

/* ---- closed files ---------------------------------------------------------------------------- */

static void closed_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t ino = make(client, "data", &group);
    fake.faults[RPC_OBJ_SYNC] = dark;
    fiber_sleep(DARK_NS);
    lose_memory(group);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    fiber_sleep(DARK_NS);
    CHECK(sync_ino(client, ino) == -EIO);
    CHECK(sync_ino(client, ino) == 0); /* D3: once */

    ino = make(client, "inode", &group);
    lose_memory(FAKE_META_GROUP);
    struct client_file *reader = open_ino(client, ino); /* takes it out of the list */
    CHECK(client_release(reader) == 0);
    fiber_sleep(SETTLED_NS);
    CHECK(sync_ino(client, ino) == -EIO);
    CHECK(sync_ino(client, ino) == 0);
}

static void closed_file_remembers_what_was_lost(void **state)
{
    fake_play(21, closed_body);
}

static void flushed_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t first = make(client, "first", &group);
    uint64_t second = make(client, "second", &group);
    fiber_sleep(SETTLED_NS);
    CHECK(fake.calls[RPC_OBJ_SYNC] <= 3); /* one a group, however many files */
    fiber_sleep(SETTLED_NS);
    CHECK(fake.calls[RPC_OBJ_SYNC] <= 3); /* and none for what is flushed */
    for (uint32_t i = FAKE_META_GROUP; i <= FAKE_DATA_GROUP_B; i++)
        lose_memory(i);
    CHECK(sync_ino(client, first) == 0 && sync_ino(client, second) == 0);
}

static void closed_file_that_was_flushed_is_forgotten(void **state)
{
    fake_play(21, flushed_body);
}

/* Servers that are cut off start anew with all that they had flushed. */
static void came_back_body(void)
{
    static const uint8_t bytes[5000];
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "database");
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    uint32_t group =
        map_view_of_object(&fake.view, (struct file_id){.ino = client_file_ino(file)}, 0)->id;
    fake.groups[group - 1].cold_end = (struct log_position){.seq = fake.log_seq, .epoch = 1};
    lose_memory(group);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(client_fsync(file) == 0);
    /* the last write lies behind what came back */
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    fake.groups[group - 1].cold_end.seq = fake.log_seq - 1;
    lose_memory(group);
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    CHECK(client_fsync(file) == -EIO);
    CHECK(client_fsync(file) == 0);
    CHECK(client_release(file) == 0);
}

static void what_came_back_is_not_lost(void **state)
{
    fake_play(21, came_back_body);
}

static void open_flushed_body(void)
{
    static const uint8_t bytes[5000];
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "open");
    CHECK(write_at(file, 0, bytes, sizeof bytes) == 0);
    fiber_sleep(SETTLED_NS);
    uint32_t flushes = fake.calls[RPC_OBJ_SYNC];
    CHECK(flushes > 0 && flushes <= 3);
    fiber_sleep(SETTLED_NS);
    CHECK(fake.calls[RPC_OBJ_SYNC] == flushes); /* nothing is dirty */
    for (uint32_t i = FAKE_META_GROUP; i <= FAKE_DATA_GROUP_B; i++)
        lose_memory(i);
    CHECK(client_fsync(file) == 0);
    CHECK(client_release(file) == 0);
}

static void open_file_is_flushed_regularly(void **state)
{
    fake_play(21, open_flushed_body);
}

/* Closed files wait for a silent group, as many as may: the next change goes on nevertheless, and
 * what they wait for is still found out. */
static void crowded_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t first = make(client, "first", &group);
    const struct map_ask call = {.answered_by_group = group};
    const struct log_position end = {.seq = 1, .epoch = 1};
    fake.faults[RPC_OBJ_SYNC] = dark;
    for (uint64_t i = 0; i < CROWD; i++) {
        struct client_inode *inode = client_inode_take(client, CFS_ROOT_INO + 1000 + i);
        client_dirty_note(inode, &call, &end);
        client_inode_put(inode);
    }
    uint64_t start_ns = env_now_ns();
    struct client_file *file = create(client, "next");
    CHECK(env_now_ns() - start_ns < 5 * NS_PER_S);
    CHECK(client->lost_count > 0 && client->lingering_count < CROWD);
    CHECK(client_release(file) == 0);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    CHECK(sync_ino(client, first) == 0);
}

static void closed_files_of_a_silent_group_block_nobody(void **state)
{
    fake_play(21, crowded_body);
}

static void late_flush_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t ino = make(client, "late", &group);
    /* The flush is asked for before the group loses its memory, and answered after. */
    fake.faults[RPC_OBJ_SYNC] = dark;
    while (fake.calls[RPC_OBJ_SYNC] == 0)
        fiber_sleep(NS_PER_MS);
    lose_memory(group);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    fiber_sleep(SETTLED_NS);
    CHECK(sync_ino(client, ino) == -EIO);
}

static void flush_in_a_later_life_proves_nothing(void **state)
{
    fake_play(21, late_flush_body);
}

static void cut_by_path_body(void)
{
    struct client *client = fake_client(&options);
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = 1};
    struct wire_attr attr;
    uint32_t group;
    uint64_t ino = make(client, "cut", &group);
    fiber_sleep(SETTLED_NS);
    CHECK(client_setattr(client, &fake_cred, ino, &cut, &attr) == 0);
    lose_memory(FAKE_META_GROUP);
    CHECK(sync_ino(client, ino) == -EIO);
}

static void truncation_without_an_open_file_counts(void **state)
{
    fake_play(21, cut_by_path_body);
}

static void gone_back_body(void)
{
    static const uint8_t bytes[5000] = {1};
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "back");
    uint64_t ino = client_file_ino(file);
    CHECK(write_at(file, 0, bytes, 100) == 0);
    struct wire_attr before = fake.inodes[ino];
    for (uint32_t i = 0; i < 4; i++) /* moves it out of the inode, */
        CHECK(write_at(file, i * sizeof bytes, bytes, sizeof bytes) == 0);
    fake.inodes[ino] = before; /* which is lost */
    lose_memory(FAKE_META_GROUP);
    fiber_sleep(2 * options.believe_ns);
    CHECK(write_at(file, 0, bytes, 50) == 0); /* I5 in client.c */
    CHECK(read_is(file, 0, sizeof bytes, bytes, 100));
    CHECK(client_release(file) == 0);
}

static void open_file_goes_back_with_its_servers(void **state)
{
    fake_play(21, gone_back_body);
}

/* ---- directories ----------------------------------------------------------------------------- */

static uint64_t make_dir(struct client *client, const char *name)
{
    struct client_place place = {CFS_ROOT_INO, text(name)};
    struct wire_attr attr = {0};
    CHECK(client_mknod(client, &fake_cred, &place, S_IFDIR | 0755, 0, &attr) == 0);
    return attr.ino;
}

static void directories_body(void)
{
    struct client *client = fake_client(&options);
    uint64_t from = make_dir(client, "from"), to = make_dir(client, "to");
    const struct client_place source = {from, text("name")}, target = {to, text("name")};
    struct wire_attr attr;
    CHECK(client_mknod(client, &fake_cred, &source, S_IFREG | 0644, 0, &attr) == 0);
    fiber_sleep(SETTLED_NS);
    CHECK(client_rename(client, &fake_cred, &source, &target, 0) == 0);
    uint64_t made = make_dir(client, "made");
    lose_memory(FAKE_META_GROUP);
    fiber_sleep(SETTLED_NS);
    const uint64_t changed[] = {from, to, made, CFS_ROOT_INO};
    for (uint32_t i = 0; i < ARRAY_COUNT(changed); i++) {
        CHECK(client_sync_inode(client, changed[i]) == -EIO);
        CHECK(client_sync_inode(client, changed[i]) == 0);
    }
    CHECK(client_sync_inode(client, attr.ino) == 0); /* nothing was changed there */
}

static void each_directory_is_told_of_its_loss(void **state)
{
    fake_play(21, directories_body);
}

/* ---- several fsyncs -------------------------------------------------------------------------- */

struct syncer {
    struct client_file *file;
    int result;
    bool ended;
};

static void sync_fiber(void *arg)
{
    struct syncer *syncer = arg;
    syncer->result = client_fsync(syncer->file);
    syncer->ended = true;
}

static void beside_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t ino = make(client, "beside", &group);
    struct client_file *file = open_ino(client, ino);
    struct syncer syncers[2] = {{.file = file}, {.file = file}};
    fake.faults[RPC_OBJ_SYNC] = dark;
    fiber_spawn("sync", sync_fiber, &syncers[0]);
    fiber_sleep(10 * NS_PER_MS);
    fiber_spawn("sync", sync_fiber, &syncers[1]); /* D2: nothing is durable yet */
    fiber_sleep(NS_PER_S);
    CHECK(!syncers[0].ended && !syncers[1].ended);
    lose_memory(group);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    while (!syncers[0].ended || !syncers[1].ended)
        fiber_sleep(NS_PER_MS);
    CHECK(MIN(syncers[0].result, syncers[1].result) == -EIO);
    CHECK(MAX(syncers[0].result, syncers[1].result) == 0); /* D3: once */
    CHECK(client_release(file) == 0);
}

static void fsyncs_beside_each_other_all_wait(void **state)
{
    fake_play(21, beside_body);
}

static void failed_body(void)
{
    static const uint8_t byte[1];
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t ino = make(client, "failed", &group);
    struct client_file *file = open_ino(client, ino);
    fake.faults[RPC_OBJ_SYNC] = dark;
    CHECK(client_fsync(file) == -EIO); /* after io_timeout */
    lose_memory(group);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    uint32_t asked = fake.calls[RPC_OBJ_SYNC];
    CHECK(client_fsync(file) == 0); /* D3: what was lost was told */
    CHECK(fake.calls[RPC_OBJ_SYNC] > asked);
    CHECK(write_at(file, 0, byte, sizeof byte) == 0);
    lose_memory(group);
    CHECK(client_fsync(file) == -EIO); /* but this is another loss */
    CHECK(client_release(file) == 0);
}

static void failed_fsync_has_told(void **state)
{
    fake_play(21, failed_body);
}

static void all_body(void)
{
    struct client *client = fake_client(&options);
    uint32_t group;
    uint64_t ino = make(client, "first", &group);
    CHECK(client_sync_all(client) == 0 && fake.calls[RPC_OBJ_SYNC] == 2);
    CHECK(client_sync_all(client) == 0 && fake.calls[RPC_OBJ_SYNC] == 2); /* nothing is dirty */
    lose_memory(group);
    lose_memory(FAKE_META_GROUP);
    CHECK(sync_ino(client, ino) == 0);

    (void)make(client, "second", &group);
    lose_memory(group);
    CHECK(client_sync_all(client) == -EIO);
    CHECK(client_sync_all(client) == 0); /* D5 */

    ino = make(client, "third", &group);
    lose_memory(group);
    fiber_sleep(SETTLED_NS);
    CHECK(client_sync_all(client) == -EIO); /* also when the client has noticed it before */
    CHECK(sync_ino(client, ino) == -EIO);   /* and an fsync still tells */
    CHECK(client_sync_all(client) == 0);

    ino = make(client, "fourth", &group);
    lose_memory(group);
    CHECK(sync_ino(client, ino) == -EIO && client_sync_all(client) == -EIO);
}

static void sync_of_all_covers_each_inode(void **state)
{
    fake_play(21, all_body);
}

/* ---- bytes that were kept back --------------------------------------------------------------- */

static const uint8_t record[8192];

/* A file in objects, of which nothing is dirty. The client keeps one more record back. */
static struct client_file *keep_record(void)
{
    fake.free_bytes = 1ull << 40;
    struct client_file *file = create(fake_client(&options), "log");
    for (uint32_t i = 0; i < 2; i++)
        CHECK(write_at(file, 0, record, sizeof record) == 0 && client_fsync(file) == 0);
    memset(fake.calls, 0, sizeof fake.calls);
    fake.syncs_announced = 0;
    CHECK(write_at(file, sizeof record, record, sizeof record) == 0);
    CHECK(fake.calls[RPC_OBJ_WRITE] == 0);
    return file;
}

static void overlap_body(void)
{
    struct client_file *file = keep_record();
    struct syncer syncer = {.file = file};
    fake.faults[RPC_GROW] = dark;
    fiber_spawn("sync", sync_fiber, &syncer);
    fiber_sleep(100 * NS_PER_MS); /* before the client asks for flushes by itself */
    CHECK(fake.calls[RPC_OBJ_SYNC] == 1 && fake.calls[RPC_SYNC] == 0 && !syncer.ended);
    fake.faults[RPC_GROW].count = 0;
    while (!syncer.ended)
        fiber_sleep(NS_PER_MS);
    CHECK(syncer.result == 0 && fake.calls[RPC_SYNC] == 1 && fake.syncs_announced == 1);
    CHECK(file->inode->dirty_count == 0);

    CHECK(write_at(file, 2 * sizeof record, record, sizeof record) == 0);
    CHECK(client_release(file) == 0);
    fiber_sleep(SETTLED_NS);
    CHECK(fake.syncs_announced == 1); /* nobody has waited for that size */
}

static void data_are_flushed_beside_the_size(void **state)
{
    fake_play(21, overlap_body);
}

static void again_body(void)
{
    struct client_file *file = keep_record();
    fake.faults[RPC_GROW] = (struct fake_fault){.count = 1, .error = -ERR_TRUNCATED};
    CHECK(client_fsync(file) == 0);
    CHECK(fake.calls[RPC_OBJ_WRITE] == 2 && fake.calls[RPC_OBJ_SYNC] == 2);
    CHECK(file->inode->dirty_count == 0);
    CHECK(client_release(file) == 0);
}

static void bytes_that_are_sent_again_are_flushed_again(void **state)
{
    fake_play(21, again_body);
}

static void syncfs_body(void)
{
    struct client_file *file = keep_record();
    struct client *client = file->client;
    CHECK(client_sync_all(client) == 0);
    CHECK(fake.inodes[client_file_ino(file)].size == 2 * sizeof record);
    CHECK(file->inode->dirty_count == 0);

    CHECK(write_at(file, 2 * sizeof record, record, sizeof record) == 0);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = -ERR_NO_SPACE};
    CHECK(client_sync_all(client) == -EIO && client_sync_all(client) == 0);
    CHECK(client_fsync(file) == -ERR_NO_SPACE);
    CHECK(client_release(file) == 0);
}

static void sync_of_all_sends_what_was_kept_back(void **state)
{
    fake_play(21, syncfs_body);
}

static void after_losses_body(void)
{
    struct client_file *file = keep_record();
    struct client *client = file->client;
    const uint64_t ino = client_file_ino(file);
    const uint32_t group = map_view_of_object(&fake.view, (struct file_id){.ino = ino}, 0)->id;
    fake.faults[RPC_OBJ_SYNC] = dark;
    CHECK(client_fsync(file) == -EIO); /* after io_timeout */
    lose_memory(group);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    CHECK(client_sync_all(client) == -EIO);

    /* No fsync tells of the next loss. Later writes of the file are not lost for that, */
    CHECK(write_at(file, 0, record, sizeof record) == 0 && behind_settle(file->inode) == 0);
    lose_memory(group);
    CHECK(client_sync_all(client) == -EIO);
    CHECK(write_at(file, 0, record, sizeof record) == 0 && client_sync_all(client) == 0);

    /* nor are they forgotten when it is closed. */
    fake.faults[RPC_OBJ_SYNC] = dark;
    CHECK(write_at(file, 0, record, sizeof record) == 0 && client_release(file) == 0);
    fiber_sleep(SETTLED_NS);
    CHECK(client->lost_count == 1 && client_sync_all(client) == -EIO);
    fake.faults[RPC_OBJ_SYNC].count = 0;
    CHECK(client_sync_all(client) == 0);
}

static void sync_of_all_does_not_go_by_what_fsync_has_told(void **state)
{
    fake_play(21, after_losses_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(closed_file_remembers_what_was_lost),
        cmocka_unit_test(closed_file_that_was_flushed_is_forgotten),
        cmocka_unit_test(what_came_back_is_not_lost),
        cmocka_unit_test(closed_files_of_a_silent_group_block_nobody),
        cmocka_unit_test(open_file_is_flushed_regularly),
        cmocka_unit_test(flush_in_a_later_life_proves_nothing),
        cmocka_unit_test(truncation_without_an_open_file_counts),
        cmocka_unit_test(open_file_goes_back_with_its_servers),
        cmocka_unit_test(each_directory_is_told_of_its_loss),
        cmocka_unit_test(fsyncs_beside_each_other_all_wait),
        cmocka_unit_test(failed_fsync_has_told),
        cmocka_unit_test(sync_of_all_covers_each_inode),
        cmocka_unit_test(data_are_flushed_beside_the_size),
        cmocka_unit_test(bytes_that_are_sent_again_are_flushed_again),
        cmocka_unit_test(sync_of_all_sends_what_was_kept_back),
        cmocka_unit_test(sync_of_all_does_not_go_by_what_fsync_has_told),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
