/* SPDX-License-Identifier: MIT */
/* Goal: nothing changes an immutable or an append-only inode but what meta/op_protect.c lists, and
 * what was written before it became so is there.
 * Method: the same changes to a file and a directory, with neither flag and with each, by a client
 * without a kernel. Then two clients: one has bytes that it keeps back, the other one forbids
 * changes. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cluster.h"
#include "place.h"
#include "cluster_fsck.h"

enum { BYTES = 20000, ROUNDS = 30 };

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct client *other;
    uint64_t dir;
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.uid = 0};
static const struct client_cred alice = {.uid = 1000, .gid = 100};

static int make(struct run *run, const struct client_place *place, uint32_t mode, uint64_t *ret_ino)
{
    struct wire_attr attr = {0};
    int result = client_mknod(run->client, &alice, place, mode, 0, &attr);
    *ret_ino = attr.ino;
    return result;
}

static int set(struct run *run, uint64_t ino, uint32_t valid)
{
    const struct client_setattr wanted = {.valid = valid, .mode = 0640, .size = 3, .mtime = {5}};
    struct wire_attr attr;
    return client_setattr(run->client, &root, ino, &wanted, &attr);
}

static int put(struct client_file *file, uint64_t offset, uint8_t byte, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    const struct buf_slice data = {buf, 0, bytes};
    memset(buf->data, byte, bytes);
    int result =
        offset == UINT64_MAX ? client_append(file, data, false) : client_write(file, offset, data);
    buf_put(buf);
    return result;
}

/* Open the file and change it by that: what is written is at its end, or not. */
static int open_and_put(struct run *run, uint64_t ino, uint32_t access, bool appends)
{
    struct client_cred cred = root;
    struct client_file *file;
    cred.access = access;
    int result = client_open(run->client, &cred, ino, &file);
    if (result < 0)
        return result;
    result = put(file, appends ? UINT64_MAX : 0, 'n', 3);
    int released = client_release(file);
    return result < 0 ? result : released;
}

static int punch(struct run *run, uint64_t ino)
{
    struct client_cred cred = root;
    struct client_file *file;
    cred.access = META_WRITES | META_APPENDS;
    int result = client_open(run->client, &cred, ino, &file);
    if (result < 0)
        return result;
    result = client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 2);
    (void)client_release(file);
    return result;
}

/* One character for each change: done, EPERM, or something else. */
static void note(char **text, int result)
{
    *(*text)++ = result == 0 ? '.' : result == -EPERM ? 'P' : '?';
}

static void change_file(struct run *run, const struct client_place *place, uint64_t ino, char *text)
{
    const struct client_place second = place_in(run->dir, "second"),
                              moved = place_in(run->dir, "moved");
    const struct slice name = slice_of("user.k", 6);
    struct wire_attr attr;
    note(&text, open_and_put(run, ino, META_READS | META_WRITES, false));
    note(&text, open_and_put(run, ino, META_WRITES | META_APPENDS, true));
    note(&text, open_and_put(run, ino, META_WRITES | META_APPENDS, false));
    note(&text, set(run, ino, META_SET_ATIME_NOW | META_SET_MTIME_NOW));
    note(&text, punch(run, ino));
    note(&text, set(run, ino, META_SET_SIZE));
    note(&text, set(run, ino, META_SET_MODE));
    note(&text, set(run, ino, META_SET_MTIME));
    note(&text, client_setxattr(run->client, &root, ino, name, name, 0));
    int linked = client_link(run->client, &root, ino, &second, &attr);
    int renamed = client_rename(run->client, &root, place, &moved, 0);
    note(&text, linked);
    note(&text, renamed);
    note(&text, client_unlink(run->client, &root, run->dir, renamed ? place->name : moved.name));
    if (linked == 0)
        CHECK(client_unlink(run->client, &root, run->dir, second.name));
    *text = 0;
}

static void change_dir(struct run *run, uint64_t dir, char *text)
{
    const struct client_place new = place_in(dir, "new"), moved = place_in(dir, "a"),
                              replaced = place_in(dir, "b"), gone = place_in(dir, "c"),
                              out = place_in(run->dir, "out");
    struct wire_attr attr;
    struct client_file *file;
    int result = client_tmpfile(run->client, &root, dir, 0600, &file);
    if (result == 0)
        result = client_release(file);
    note(&text, result);
    note(&text, client_mknod(run->client, &root, &new, S_IFREG | 0600, 0, &attr));
    note(&text, client_rename(run->client, &root, &moved, &out, 0));
    note(&text, client_rename(run->client, &root, &out, &replaced, 0));
    note(&text, client_unlink(run->client, &root, dir, gone.name));
    *text = 0;
}

static void compare(struct run *run, const char *what, const char *got, const char *want)
{
    if (strcmp(got, want) == 0)
        return;
    printf("%s: %s, not %s\n", what, got, want);
    CHECK(-EBADMSG);
}

static void test_rules(struct run *run)
{
    static const struct {
        const char *names[2];
        uint32_t flags;
        const char *file;
        const char *dir;
    } rows[] = {
        {{"free", "free dir"}, 0, "............", "....."},
        {{"immutable", "immutable dir"}, ATTR_IMMUTABLE, "PPPPPPPPPPPP", "PPPPP"},
        {{"append-only", "append-only dir"}, ATTR_APPEND_ONLY, "P.P.PPPPPPPP", "..PPP"},
        {{"both", "both dir"}, ATTR_FIXED, "PPPPPPPPPPPP", "PPPPP"},
    };
    static const char *const entries[] = {"a", "b", "c"};
    for (uint32_t i = 0; i < ARRAY_COUNT(rows); i++) {
        const struct client_place place = place_in(run->dir, rows[i].names[0]);
        const struct client_place top = place_in(run->dir, rows[i].names[1]);
        const struct client_place out = place_in(run->dir, "out");
        uint64_t file, dir, inner;
        char got[16];
        CHECK(make(run, &place, S_IFREG | 0600, &file));
        CHECK(client_protect(run->client, &root, file, rows[i].flags));
        change_file(run, &place, file, got);
        compare(run, rows[i].names[0], got, rows[i].file);
        CHECK(make(run, &top, S_IFDIR | 0700, &dir));
        for (uint32_t k = 0; k < ARRAY_COUNT(entries); k++) {
            const struct client_place entry = place_in(dir, entries[k]);
            CHECK(make(run, &entry, S_IFREG | 0600, &inner));
        }
        if (rows[i].flags) /* else it comes from the directory */
            CHECK(make(run, &out, S_IFREG | 0600, &inner));
        CHECK(client_protect(run->client, &root, dir, rows[i].flags));
        change_dir(run, dir, got);
        compare(run, rows[i].names[1], got, rows[i].dir);
        if (rows[i].flags)
            CHECK(client_unlink(run->client, &root, run->dir, out.name));
    }
}

static void expect(struct run *run, int want, int got)
{
    if (got != want && !run->failed)
        printf("%s, not %s\n", error_name(got), error_name(want));
    CHECK(got == want ? 0 : -EBADMSG);
}

static void test_owner(struct run *run)
{
    const struct client_place place = place_in(run->dir, "alice's");
    struct client_cred judged = alice; /* by a kernel that has old flags */
    uint64_t file;
    judged.checked = true;
    CHECK(make(run, &place, S_IFREG | 0600, &file));
    expect(run, -EPERM, client_protect(run->client, &alice, file, ATTR_IMMUTABLE));
    expect(run, 0, client_protect(run->client, &root, file, ATTR_IMMUTABLE));
    expect(run, -EPERM, client_protect(run->client, &root, file, ATTR_FIXED));
    expect(run, 0, client_protect(run->client, &alice, file, ATTR_IMMUTABLE));
    expect(run, -EPERM, client_protect(run->client, &judged, file, 0));
    expect(run, 0, client_protect(run->client, &root, file, 0));
    expect(run, 0, client_unlink(run->client, &alice, run->dir, place.name));
}

/* All BYTES of the file are what was written last. */
static void check_bytes(struct run *run, struct client_file *file, uint8_t want)
{
    static uint8_t got[BYTES];
    struct client_data data = {0};
    CHECK(client_read(file, 0, BYTES, &data));
    CHECK(data.bytes == BYTES ? 0 : -EBADMSG);
    if (data.bytes == BYTES)
        client_data_copy(&data, got);
    for (uint32_t i = 0; i < BYTES && !run->failed; i++)
        CHECK(got[i] == want ? 0 : -EBADMSG);
    client_data_fini(&data);
}

/* One client writes and keeps the bytes back; itself or another one makes the file immutable. */
static void test_kept_back(struct run *run)
{
    const struct client_place place = place_in(run->dir, "kept back");
    struct client_file *file, *seen;
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0600, true, &file));
    uint64_t ino = client_file_ino(file);
    for (uint32_t i = 1; i <= ROUNDS && !run->failed; i++) {
        struct client *by = i % 3 ? run->other : run->client;
        CHECK(put(file, 0, (uint8_t)i, BYTES));
        CHECK(client_protect(by, &root, ino, ATTR_IMMUTABLE));
        expect(run, -EPERM, put(file, 0, 'x', BYTES));
        expect(run, -EPERM, put(file, 5, 'x', 1));
        expect(run, -EPERM, put(file, UINT64_MAX, 'x', 1));
        check_bytes(run, file, (uint8_t)i);
        struct client_cred reads = root;
        reads.access = META_READS;
        CHECK(client_open(run->other, &reads, ino, &seen));
        check_bytes(run, seen, (uint8_t)i);
        CHECK(client_release(seen));
        CHECK(client_protect(i % 2 ? run->other : run->client, &root, ino, 0));
    }
    CHECK(client_release(file));
}

static void workload(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_place top = place_in(CFS_ROOT_INO, "top");
    struct wire_attr attr = {0};
    run->client = cluster_client(&run->cluster, &map);
    run->other = cluster_client(&run->cluster, &map);
    cluster_await_sync(&run->cluster, map);
    CHECK(client_mknod(run->client, &root, &top, S_IFDIR | 0777, 0, &attr));
    run->dir = attr.ino;
    test_rules(run);
    test_owner(run);
    test_kept_back(run);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    cluster_start(&run->cluster, seed, 3, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool done = cluster_run_fiber(&run->cluster, run->host, workload, run, &run->done);
    sim_run_for(run->cluster.sim, NS_PER_S);
    uint32_t wrong = cluster_fsck(&run->cluster, true, &counts);
    bool passed = done && !run->failed && wrong == 0;
    if (asked || !passed)
        printf("seed %llu: %s %s %s\n", (unsigned long long)seed, passed ? "ok" : "FAILED",
               run->failed ? run->failed : "", error_name(run->error));
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
