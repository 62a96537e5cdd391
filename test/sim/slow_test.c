/* SPDX-License-Identifier: MIT */
/* Goal: a mount behind a full link is not fenced, and a silent one is (net/pulse.c).
 * Method: a far mount has a link of 2 Mbit/s. It adds bytes to a note, and keeps them back. A piece
 * of 1 MiB of another file fills its link meanwhile, in one direction. A near mount looks at the
 * note, and must see all of it. In one scene, the link's delay grows until no connection can be
 * made. In others the far mount stops or dies, or it hangs in the recall while it uses a fast link.
 * Then the near mount must not wait much longer than a lease after the last bytes have come.
 * In two, the near mount runs a program that the far one has just closed. It must not get ETXTBSY.
 * In one, eight programs of a new mount begin to read at once. Nothing is sent twice.
 * In some, the far mount is cut off from the note's server, and reaches it through a relay.
 * In some, a fast link becomes slow at once, and a *flood* of small writes fills it.
 * Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "cluster.h"
#include "env/gather.h"
#include "plain_file.h"

enum { PART = 8192, BIG = (1 << 20) + 4096 }; /* such a write is not kept back */
enum { SLOW = 250, SLOWEST = 110 };           /* bytes a ms; then a piece outlasts a server's op */
enum { FASTER = 2500, READERS = 8 };
enum { FLOOD_FILES = 15, FLOOD_BYTES = FLOOD_FILES * (256 << 10), WARM_FLOODS = 4 };
#define LAG_NS    (600 * NS_PER_MS)
#define MOMENT_NS (10 * NS_PER_MS)
#define FULL_NS   NS_PER_S           /* by then the server has had signs */
#define FENCED_NS (1600 * NS_PER_MS) /* a lease, its margin, and a fence */

enum fate { LIVES, LAGS, CROWDS, STOPS, DIES, HANGS, CLOSES };

static const struct scene {
    uint64_t bytes_per_ms; /* 0: the link is fast */
    bool writes;
    enum fate fate;
    bool relayed;
    uint32_t small_bytes; /* of each write of a flood; 0: there is none */
} scenes[] = {
    {.bytes_per_ms = SLOW, .fate = LIVES},
    {.bytes_per_ms = SLOW, .writes = true, .fate = LIVES},
    {.bytes_per_ms = SLOWEST, .fate = LIVES},
    {.bytes_per_ms = SLOWEST, .writes = true, .fate = LIVES},
    {.bytes_per_ms = SLOW, .fate = LAGS},
    {.bytes_per_ms = SLOW, .fate = STOPS},
    {.bytes_per_ms = SLOW, .writes = true, .fate = DIES},
    {.fate = HANGS},
    {.writes = true, .fate = HANGS},
    {.bytes_per_ms = SLOW, .fate = CLOSES},
    {.bytes_per_ms = SLOW, .writes = true, .fate = CLOSES},
    {.bytes_per_ms = SLOW, .fate = CROWDS},
    {.bytes_per_ms = SLOW, .writes = true, .fate = LIVES, .relayed = true},
    {.bytes_per_ms = SLOWEST, .writes = true, .fate = LIVES, .relayed = true},
    {.bytes_per_ms = SLOW, .fate = LIVES, .relayed = true},
    {.bytes_per_ms = SLOW, .fate = STOPS, .relayed = true},
    {.bytes_per_ms = SLOW, .writes = true, .fate = DIES, .relayed = true},
    {.writes = true, .fate = HANGS, .relayed = true},
    {.bytes_per_ms = SLOW, .writes = true, .fate = LIVES, .small_bytes = PART},
    {.bytes_per_ms = FASTER, .writes = true, .fate = LIVES, .small_bytes = 8 * PART},
    {.bytes_per_ms = SLOW, .writes = true, .fate = LIVES, .relayed = true, .small_bytes = PART},
    {.bytes_per_ms = SLOW, .writes = true, .fate = DIES, .small_bytes = PART},
    {.writes = true, .fate = STOPS, .small_bytes = PART},
    {.writes = true, .fate = HANGS, .small_bytes = PART},
    {.bytes_per_ms = SLOW, .writes = true, .fate = STOPS},
    {.bytes_per_ms = SLOW, .writes = true, .fate = STOPS, .relayed = true},
    {.bytes_per_ms = SLOW, .writes = true, .fate = STOPS, .small_bytes = PART},
};

struct run {
    struct cluster cluster;
    const struct scene *scene;
    struct client *far, *near;
    struct client_file *note, *big; /* the far mount's */
    struct client_file *flooded[FLOOD_FILES];
    uint64_t note_ino, program_ino;
    uint32_t server;     /* the note's, from 0 */
    uint64_t big_offset; /* of an object on that server */
    uint64_t flood_offsets[FLOOD_FILES];
    uint64_t seen_bytes;
    uint64_t waited_ns;
    bool looked;
    bool filled;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void write_some(struct run *run, struct client_file *file, uint64_t offset, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'a', bytes);
    CHECK(client_write(file, offset, (struct buf_slice){buf, 0, bytes}));
    buf_put(buf);
}

static may_yield int flood_one(void *context, uint32_t index)
{
    struct run *run = context;
    const uint32_t bytes = run->scene->small_bytes;
    for (uint32_t i = 0; i < FLOOD_BYTES / FLOOD_FILES / bytes; i++)
        write_some(run, run->flooded[index], run->flood_offsets[index] + 2 * i * bytes, bytes);
    return client_fsync(run->flooded[index]);
}

static may_yield void flood(struct run *run)
{
    CHECK(gather_each(FLOOD_FILES, (struct gather_width){"flood", FLOOD_FILES}, flood_one, run));
}

/* The first object of the file that the note's server has. So its bytes share a connection with
 * the recall. */
static uint64_t offset_at_server(const struct run *run, struct client_file *file)
{
    const struct map_view *view = map_client_view(run->far->map);
    const struct file_id id = {.ino = client_file_ino(file)};
    uint32_t index = 0;
    while (map_view_of_object(view, id, index)->primary != run->server + 1)
        index++;
    return (uint64_t)index * OBJECT_BYTES;
}

static may_yield void make_flooded(struct run *run)
{
    for (uint32_t i = 0; i < FLOOD_FILES && !run->failed; i++) {
        const char name = (char)('a' + i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
        CHECK(client_create(run->far, &root, &place, S_IFREG | 0644, true, &run->flooded[i]));
        if (!run->failed)
            run->flood_offsets[i] = offset_at_server(run, run->flooded[i]);
    }
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_place note = {CFS_ROOT_INO, slice_of("note", 4)};
    const struct client_place big = {CFS_ROOT_INO, slice_of("big", 3)};
    run->far = cluster_client(&run->cluster, &map);
    CHECK(client_create(run->far, &root, &note, S_IFREG | 0644, true, &run->note));
    CHECK(client_create(run->far, &root, &big, S_IFREG | 0644, true, &run->big));
    if (!run->failed) {
        run->note_ino = client_file_ino(run->note);
        run->server = map_view_of_ino(map_client_view(map), run->note_ino)->primary - 1U;
        run->big_offset = offset_at_server(run, run->big);
        write_some(run, run->big, run->big_offset, BIG);
    }
    if (run->scene->small_bytes)
        make_flooded(run);
    run->done = true;
}

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    do {
        struct client_data data = {0};
        if (run->scene->small_bytes)
            flood(run);
        else if (run->scene->writes)
            write_some(run, run->big, run->big_offset, BIG);
        else
            CHECK(client_read(run->big, run->big_offset, MIB, &data));
        client_data_fini(&data);
    } while (run->scene->fate == HANGS && !run->looked && !run->failed);
    run->filled = true;
}

static may_yield void hang(void *context, uint64_t ino, struct slice name, bool pages)
{
    const struct run *run = context;
    while (ino == run->note_ino && !run->looked)
        fiber_sleep(MOMENT_NS);
}

static void set_link(struct sim *sim, uint64_t bytes_per_ms, uint64_t delay_ns)
{
    struct sim_net_config config = *sim_net_config(sim);
    config.far_ns = delay_ns;
    config.far_bytes_per_us = 100;
    config.far_bytes_per_ms = bytes_per_ms;
    sim_net_configure(sim, &config);
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    while (!behind_is_plenty(run->far))
        fiber_sleep(MOMENT_NS);
    for (uint32_t i = 0; run->scene->small_bytes && i < WARM_FLOODS; i++)
        flood(run);                                /* the throttle opens */
    write_some(run, run->big, run->big_offset, 1); /* both leases are new */
    write_some(run, run->note, 0, PART);
    CHECK(client_fsync(run->big));
    CHECK(client_fsync(run->note));
    if (run->scene->fate == HANGS)
        client_on_forget(run->far, hang, run);
    set_link(run->cluster.sim, run->scene->bytes_per_ms, MOMENT_NS);
    fiber_spawn("fill", fill_fiber, run);
    fiber_sleep(MOMENT_NS);
    write_some(run, run->note, PART, PART);
    EXPECT(run->note->inode->behind.end != 0 && !run->filled);
    run->done = true;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct wire_attr attr = {0};
    const uint64_t began_ns = env_now_ns();
    CHECK(client_getattr(cluster_client(&run->cluster, &map), &root, run->note_ino, &attr));
    run->seen_bytes = attr.size;
    run->waited_ns = env_now_ns() - began_ns;
    run->looked = run->done = true;
}

/* The server has the writer's registration, and has to ask the far mount. */
static void close_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_cred writer = {.access = META_WRITES | META_BY_PROGRAM};
    struct client_file *program;
    CHECK(client_open(run->far, &writer, run->program_ino, &program));
    if (!run->failed)
        client_file_lets_run(program);
    run->done = true;
}

static void make_program_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client_file *file;
    const struct client_place place = {CFS_ROOT_INO, slice_of("program", 7)};
    run->near = cluster_client(&run->cluster, &map);
    CHECK(client_create(run->near, &root, &place, S_IFREG | 0755, true, &file));
    if (!run->failed) {
        run->program_ino = client_file_ino(file);
        CHECK(client_release(file));
    }
    run->done = true;
}

static void exec_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_cred runner = {.access = META_EXECS | META_BY_PROGRAM};
    const uint64_t began_ns = env_now_ns();
    struct client_file *program;
    CHECK(client_open(run->near, &runner, run->program_ino, &program));
    EXPECT(env_now_ns() > began_ns + FENCED_NS);
    run->done = true;
}

/* How long the host of a stopped mount still sends, FULL_NS after the writes began. */
static uint64_t left_to_send_ns(const struct scene *scene)
{
    if (!scene->writes || scene->bytes_per_ms == 0)
        return 0;
    return (scene->small_bytes ? FLOOD_BYTES : BIG) / scene->bytes_per_ms * NS_PER_MS - FULL_NS;
}

static void play(struct run *run)
{
    const enum fate fate = run->scene->fate;
    const bool lives = fate == LIVES || fate == LAGS;
    struct sim *sim = run->cluster.sim;
    struct sim_node *far = cluster_host(&run->cluster, 1), *near = cluster_host(&run->cluster, 2);
    sim_node_set_site(far, 1);
    set_link(sim, 0, MOMENT_NS);
    RUN_ON(far, make_fiber);
    if (fate == CLOSES)
        RUN_ON(near, make_program_fiber);
    if (run->scene->relayed)
        sim_partition(far, run->cluster.members[run->server].sim_node, true);
    sim_run_for(sim, 15 * NS_PER_S); /* the primary knows all open files by now */
    if (fate == CLOSES)
        RUN_ON(far, close_fiber);
    if (!run->scene->small_bytes)
        set_link(sim, run->scene->bytes_per_ms, MOMENT_NS);
    RUN_ON(far, write_fiber);
    sim_run_for(sim, lives || (fate == STOPS && run->scene->bytes_per_ms == 0) ? 0 : FULL_NS);
    if (fate == CLOSES) {
        RUN_ON(near, exec_fiber);
        return;
    }
    if (fate == LAGS)
        set_link(sim, run->scene->bytes_per_ms, LAG_NS);
    if (fate == STOPS)
        sim_pause(far, true);
    if (fate == DIES)
        sim_node_power_off(far);
    RUN_ON(near, look_fiber);
    printf("the near mount has waited %llu ms\n", (unsigned long long)(run->waited_ns / NS_PER_MS));
    if (!lives) {
        const uint64_t left_ns = fate == STOPS ? left_to_send_ns(run->scene) : 0;
        EXPECT(run->waited_ns > META_LEASE_NS && run->waited_ns < left_ns + FENCED_NS);
        return;
    }
    EXPECT(run->seen_bytes == 2 * PART);
    EXPECT(run->waited_ns > (run->scene->bytes_per_ms == FASTER ? META_LEASE_NS : 2 * FENCED_NS));
    EXPECT(cluster_run_until_set(sim, &run->filled, CLIENT_IO_TIMEOUT_NS));
    EXPECT(run->far->fenced_ns == 0);
}

static void make_many_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    for (uint32_t i = 0; i < READERS; i++)
        CHECK(plain_file_make(client, i, MIB));
    client_flush_all(client);
    run->done = true;
}

static may_yield int read_one(void *client, uint32_t index)
{
    return plain_file_check(client, index, MIB);
}

static void crowd_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    const uint64_t began_ns = env_now_ns(), needed_ns = READERS * MIB / SLOW * NS_PER_MS;
    CHECK(gather_each(READERS, (struct gather_width){"reader", READERS}, read_one, client));
    EXPECT(env_now_ns() > began_ns + needed_ns && env_now_ns() < began_ns + needed_ns * 11 / 10);
    run->done = true;
}

static void play_crowd(struct run *run)
{
    struct sim_node *far = cluster_host(&run->cluster, 1);
    sim_node_set_site(far, 1);
    set_link(run->cluster.sim, SLOW, MOMENT_NS);
    RUN_ON(cluster_host(&run->cluster, 2), make_many_fiber);
    RUN_ON(far, crowd_fiber);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    run->scene = &scenes[(seed - 1) % ARRAY_COUNT(scenes)];
    cluster_start(&run->cluster, seed, run->scene->relayed ? 2 : 1, 1);
    if (run->scene->fate == CROWDS)
        play_crowd(run);
    else
        play(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(scenes), run_seed);
}
