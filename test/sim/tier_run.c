/* SPDX-License-Identifier: MIT */
#include "tier_run.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "node/node_internal.h"

#define DISK_BYTES (300 * MIB)

static const struct client_cred root = {.checked = true};

/* ---- files ----------------------------------------------------------------------------------- */

void fill(const struct run *run, uint32_t file, uint32_t chunk, uint8_t *bytes)
{
    struct random random;
    random_init(&random, run->stamps[file][chunk]);
    const uint64_t mask = run->stamps[file][chunk] == 0 ? 0 : file == 1 ? 3 : UINT64_MAX;
    for (uint32_t at = 0; at < CHUNK_BYTES; at += sizeof(uint64_t)) {
        const uint64_t word = random_u64(&random) & mask;
        memcpy(bytes + at, &word, sizeof word);
    }
}

static struct client_place place_of(uint32_t file, char name[16])
{
    return (struct client_place){CFS_ROOT_INO,
                                 slice_of(name, (size_t)snprintf(name, 16, "%u", file))};
}

int open_file(struct run *run, uint32_t file, struct client_file **ret_open)
{
    char name[16];
    const struct client_place place = place_of(file, name);
    return client_create(run->client, &root, &place, S_IFREG | 0644, false, ret_open);
}

int write_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count)
{
    struct client_file *open;
    int result = open_file(run, file, &open);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(count * CHUNK_BYTES);
    for (uint32_t i = 0; i < count; i++) {
        run->stamps[file][first + i] = random_u64(&run->random) | 1;
        fill(run, file, first + i, buf->data + i * CHUNK_BYTES);
    }
    result = client_write(open, first * CHUNK_BYTES, (struct buf_slice){buf, 0, buf->bytes});
    if (result >= 0)
        result = client_fsync(open);
    buf_put(buf);
    const int released = client_release(open);
    return result < 0 ? result : released;
}

int check_chunks(struct run *run, uint32_t file, uint32_t first, uint32_t count)
{
    const uint32_t bytes = count * CHUNK_BYTES;
    struct client_file *open;
    struct client_data data;
    int result = open_file(run, file, &open);
    if (result < 0)
        return result;
    result = client_read(open, first * CHUNK_BYTES, bytes, &data);
    if (result >= 0) {
        uint8_t *got = mem_alloc(2 * bytes), *wanted = got + bytes;
        for (uint32_t i = 0; i < count; i++)
            fill(run, file, first + i, wanted + i * CHUNK_BYTES);
        client_data_copy(&data, got);
        result = data.bytes == bytes && memcmp(got, wanted, bytes) == 0 ? 0 : -EBADMSG;
        client_data_fini(&data);
        mem_free(got);
    }
    const int released = client_release(open);
    return result < 0 ? result : released;
}

int cut_file(struct run *run, uint32_t file, uint64_t size)
{
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    char name[16];
    int result = client_lookup(run->client, &root, CFS_ROOT_INO, place_of(file, name).name, &attr);
    return result < 0 ? result : client_setattr(run->client, &root, attr.ino, &cut, &attr);
}

void add_files(struct run *run, uint32_t count)
{
    EXPECT(run->made + count <= FILES_MAX);
    for (uint32_t i = 0; i < count && !run->failed; i++)
        CHECK(write_chunks(run, run->made++, 0, CHUNKS));
}

void remove_files(struct run *run, uint32_t left)
{
    char name[16];
    while (run->made > left && !run->failed)
        CHECK(client_unlink(run->client, &root, CFS_ROOT_INO, place_of(--run->made, name).name));
}

void check_files(struct run *run)
{
    for (uint32_t file = 0; file < run->made && !run->failed; file++)
        CHECK(check_chunks(run, file, 0, CHUNKS));
}

/* ---- the cluster ----------------------------------------------------------------------------- */

struct sums sums(const struct run *run)
{
    struct sums all = {0};
    for (uint32_t i = 0; i < NODES; i++) {
        const struct cluster_member *member = &run->cluster.members[i];
        struct wire_status_tier tier;
        struct store_space space;
        struct data_packs packs;
        if ((run->dead >> i & 1) || !member->done)
            continue;
        data_service_tier(member->node->data, &tier);
        data_service_packs(member->node->data, &packs);
        store_space(member->node->store, &space);
        all.tier.blob_bytes += tier.blob_bytes;
        all.tier.evicted_bytes += tier.evicted_bytes;
        all.tier.dead_bytes += tier.dead_bytes;
        all.tier.queue_bytes += tier.queue_bytes;
        all.tier.oldest_s = MAX(all.tier.oldest_s, tier.oldest_s);
        all.tier.deletes += tier.deletes;
        all.tier.failing |= tier.error[0] != '\0';
        all.flash_bytes += space.data_bytes;
        all.packed_bytes += packs.packed_bytes;
        all.far_bytes += packs.far_bytes;
        all.packs += packs.packs;
        all.missing += packs.missing;
    }
    return all;
}

const struct object_sim_counters *stored(const struct run *run)
{
    return object_sim_counters(run->store);
}

void order(struct run *run, void (*what)(struct cluster *, uint32_t), uint32_t nodes)
{
    run->dead |= nodes;
    run->order = what;
    run->order_nodes = nodes;
    while (run->order)
        fiber_sleep(NS_PER_MS);
}

void restart(struct run *run)
{
    order(run, cluster_restart, run->dead);
    run->dead = 0;
    AWAIT(cluster_is_whole(&run->cluster, run->map));
}

void pass_days(struct run *run, uint32_t days)
{
    AWAIT(stored(run)->late_pending == 0);
    for (uint32_t i = 0; i < NODES; i++)
        sim_node_jump_wall(run->cluster.members[i].sim_node, (int64_t)(days * NS_PER_S * DAY_S));
}

void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

void end_outage(void *arg)
{
    struct run *run = arg;
    fiber_sleep(3 * PATIENCE_NS);
    FAULTS(0);
}

/* ---- the run --------------------------------------------------------------------------------- */

void play(struct run *run, void (*scene)(struct run *run), const char *name)
{
    if (run->failed)
        return;
    run->scene = name;
    scene(run);
    EXPECT(object_sim_reuses(run->store, NULL) == 0);
}

static void work(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client_as(
        &run->cluster, &(struct client_options){.io_timeout_ns = PATIENCE_NS}, &run->map);
    AWAIT(cluster_is_whole(&run->cluster, run->map));
    run->play_all(run);
    run->done = true;
}

static bool wants_something(void *context)
{
    const struct run *run = context;
    return run->done || run->order;
}

bool tier_run(uint64_t seed, void (*play_all)(struct run *run))
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    random_init(&run->random, seed);
    run->copies = seed % 2 ? 2 : 3;
    run->play_all = play_all;
    run->scene = "the start";
    cluster_start_sized(&run->cluster, seed, NODES, run->copies, DISK_BYTES);
    struct sim *sim = run->cluster.sim;
    run->store = object_sim_new(sim, "cold");
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.100")), "work", work, run);
    while (!run->done && sim_run_until(sim, wants_something, run, sim_now_ns(sim) + 10 * WAIT_NS)) {
        for (uint32_t i = 0; i < NODES && run->order; i++) {
            if (run->order_nodes >> i & 1)
                run->order(&run->cluster, i);
        }
        run->order = NULL;
    }
    sim_run_for(sim, PATIENCE_NS);
    EXPECT(run->done);
    EXPECT(run->failed || cluster_fsck(&run->cluster, false, &counts) == 0);
    EXPECT(counts.packs == 0);
    const bool good = !run->failed;
    if (good)
        printf("ok seed %llu: %llu PUTs, %llu GETs, %llu DELETEs\n", (unsigned long long)seed,
               (unsigned long long)stored(run)->puts, (unsigned long long)stored(run)->gets,
               (unsigned long long)stored(run)->deletes);
    else
        printf("FAILED seed %llu in %s: %s: %s\n", (unsigned long long)seed, run->scene,
               run->failed, error_name(run->error));
    object_sim_free(run->store);
    cluster_free(&run->cluster);
    free(run);
    return good;
}
