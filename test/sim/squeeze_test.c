/* SPDX-License-Identifier: MIT */
/* Goal: files that are alike take less room with zstd than each could alone, and read as they were
 * written: whole and in parts, with a server down, and when the files that gave the dictionaries
 * are deleted. With compress=auto they have lz4 first, and get zstd in a cluster that is idle.
 * Method: files are versions of a few texts. A text has 1 byte of entropy in WORD_BYTES, so no
 * compressor gets below that share without a dictionary. Virtual time; argument: a seed. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "base/hash.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "node/node_internal.h"

enum { NODES = 3, FILES = 120, TEXTS = 2, FILE_BYTES = 100000, WORD_BYTES = 8, AFTER_S = 30 };
#define PATIENCE_NS (20 * NS_PER_S)
#define REST_NS     (4 * NS_PER_S * AFTER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint32_t deleted; /* the first files */
    uint64_t cell_bytes;
    uint8_t want[FILE_BYTES], got[FILE_BYTES];
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct slice name_of(uint32_t file, char name[16])
{
    return slice_of(name, (size_t)snprintf(name, 16, "f%u", file));
}

/* One word in 100 is the file's own. */
static void fill(uint8_t *bytes, uint64_t file)
{
    for (uint64_t at = 0; at < FILE_BYTES; at += WORD_BYTES) {
        const uint64_t own = hash_u64((TEXTS + file) << 32 | at);
        const uint64_t choice = own % 100 ? hash_u64(file % TEXTS << 32 | at) : own;
        const uint64_t word = hash_u64(choice % 256) & 0x3f3f3f3f3f3f3f3f;
        memcpy(bytes + at, &word, WORD_BYTES);
    }
}

static may_yield void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t file = 0; file < FILES; file++) {
        const struct client_place place = {CFS_ROOT_INO, name_of(file, name)};
        struct client_file *open = NULL;
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &open));
        if (!open)
            break;
        struct buf *buf = buf_new(FILE_BYTES);
        fill(buf->data, file);
        CHECK(client_write(open, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        buf_put(buf);
        CHECK(client_release(open));
    }
    set(run, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    set(run, MAP_VOLUME_SQUEEZE, MAP_SQUEEZE_AUTO + 1);
    set(run, MAP_VOLUME_PACK_AFTER, AFTER_S);
    run->done = true;
}

static may_yield void compare(struct run *run, struct client_file *open, uint32_t at,
                              uint32_t bytes)
{
    struct client_data data;
    int result = client_read(open, at, bytes, &data);
    CHECK(result);
    if (result < 0)
        return;
    client_data_copy(&data, run->got);
    CHECK(data.bytes == bytes && memcmp(run->got, run->want + at, bytes) == 0 ? 0 : -EBADMSG);
    client_data_fini(&data);
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (uint32_t file = run->deleted; file < FILES; file++) {
        struct client_file *open = NULL;
        struct wire_attr attr;
        CHECK(client_lookup(run->client, &root, CFS_ROOT_INO, name_of(file, name), &attr));
        if (!run->failed)
            CHECK(client_open(run->client, &root, attr.ino, &open));
        if (!open)
            break;
        fill(run->want, file);
        compare(run, open, file * 777, 5000);
        compare(run, open, 0, FILE_BYTES);
        CHECK(client_release(open));
    }
    run->done = true;
}

static void delete_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    for (const uint32_t end = run->deleted + FILES / 3; run->deleted < end; run->deleted++)
        CHECK(client_unlink(run->client, &root, CFS_ROOT_INO, name_of(run->deleted, name)));
    run->done = true;
}

static void count_fiber(void *arg)
{
    struct run *run = arg;
    struct data_packs packs;
    run->cell_bytes = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        data_service_packs(run->cluster.members[i].node->data, &packs);
        run->cell_bytes += packs.cell_bytes;
    }
    run->done = true;
}

static void step(struct run *run, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, run->host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

/* After a while all files are packed, into least to most percent of their bytes without parity. */
static void expect(struct run *run, uint64_t wait_ns, uint64_t least, uint64_t most)
{
    struct fsck_counts counts = {0};
    sim_run_for(run->cluster.sim, wait_ns);
    step(run, count_fiber);
    const uint64_t bytes = (uint64_t)(FILES - run->deleted) * FILE_BYTES;
    const uint64_t percent = 100 * run->cell_bytes * 2 / 3 / bytes;
    printf("%u files take %u%%\n", FILES - run->deleted, (uint32_t)percent);
    CHECK(cluster_fsck(&run->cluster, false, &counts) == 0 ? 0 : -EUCLEAN);
    CHECK(counts.packed_bytes >= bytes ? 0 : -ENODATA);
    CHECK(percent >= least && percent <= most ? 0 : -ERANGE);
    step(run, read_fiber);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    const uint64_t shared = 100 / WORD_BYTES - 1;
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, fill_fiber);
    expect(run, REST_NS, 35, 60); /* lz4 takes 3 bytes for a word */
    expect(run, REST_NS, 35, 60);
    expect(run, 2 * REST_NS, 1, shared);
    for (uint32_t i = 0; i < 2; i++) { /* the second time, what is left is packed anew */
        step(run, delete_fiber);
        expect(run, REST_NS, 1, 2 * shared);
    }
    cluster_crash(&run->cluster, (uint32_t)(seed % NODES));
    step(run, read_fiber);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
