/* SPDX-License-Identifier: MIT */
/* Goal: what programs store into a mapped page is not lost, though others store into the same page
 * on another mount (H7 of client/held_open.c). Method: the test is the kernel of two mounts, and
 * keeps one page of a file for each. Two programs of either mount count, each in a byte of its own,
 * and must find what they stored. As Linux does, a page is locked while it is read, written or
 * dropped; all of it is written, also the others' bytes; and a program goes on with a page as soon
 * as it is there, which may be before the daemon looks whether the page may stay. Virtual time;
 * arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/random.h"
#include "client/client_adapter.h"
#include "cluster.h"

enum { SIDES = 2, PROGRAMS = 4, ROUNDS = 250, PAGE = 4096, FILE_BYTES = 8 * PAGE, GAP = 8 };
#define PAUSE_NS  NS_PER_MS /* between two stores, at most */
#define DAEMON_NS (50 * NS_PER_US)

struct page {
    bool there;
    bool dirty;
    bool locked;
    uint8_t bytes[PAGE];
    struct waitq wait;
};

struct side {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct client_file *file; /* by which pages are written */
    struct page page;
    bool done;
};

struct program {
    struct side *side;
    struct client_file *file;
    uint32_t place;
};

struct run {
    struct cluster cluster;
    struct side sides[SIDES];
    struct program programs[PROGRAMS];
    struct random random;
    uint64_t ino;
    uint32_t ended;
    uint32_t lost;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

/* ---- a kernel ---------------------------------------------------------------------------- */

static may_yield void page_lock(struct page *page)
{
    while (page->locked)
        (void)waitq_wait(&page->wait, 0);
    page->locked = true;
}

static void page_unlock(struct page *page)
{
    page->locked = false;
    waitq_wake_all(&page->wait);
}

static may_yield void page_drop(struct side *side);

struct after {
    struct side *side;
    struct client_inode *pages;
};

/* The daemon has answered. */
static may_yield void after_fiber(void *arg)
{
    struct after *after = arg;
    fiber_sleep(random_below(&after->side->run->random, DAEMON_NS));
    if (!client_pages_last(after->pages))
        page_drop(after->side);
    client_pages_give(after->pages);
    free(after);
}

static void answered(struct side *side, struct client_inode *pages)
{
    struct after *after = calloc(1, sizeof *after);
    *after = (struct after){side, pages};
    fiber_spawn("after", after_fiber, after);
}

static may_yield void page_write(struct side *side)
{
    struct run *run = side->run;
    struct buf *buf = buf_new(PAGE);
    if (side->page.dirty) {
        memcpy(buf->data, side->page.bytes, PAGE);
        side->page.dirty = false;
        CHECK(client_write(side->file, 0, (struct buf_slice){buf, 0, PAGE}));
        answered(side, client_pages_use(side->file));
    }
    buf_put(buf);
}

static may_yield void page_drop(struct side *side)
{
    page_lock(&side->page);
    page_write(side);
    side->page.there = false;
    page_unlock(&side->page);
}

static may_yield void page_read(struct program *program)
{
    struct side *side = program->side;
    struct run *run = side->run;
    struct client_inode *pages;
    struct client_data data = {0};
    CHECK(client_pages_take(program->file, 0, PAGE, &pages));
    if (run->failed)
        return;
    CHECK(client_read(program->file, 0, PAGE, &data));
    CHECK(data.bytes == PAGE ? 0 : -EBADMSG);
    if (data.bytes == PAGE)
        client_data_copy(&data, side->page.bytes);
    client_data_fini(&data);
    side->page.there = true;
    answered(side, pages);
}

static may_yield void forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct side *side = context;
    (void)name;
    if (pages && ino == side->run->ino)
        page_drop(side);
}

/* ---- programs ---------------------------------------------------------------------------- */

/* Lock the page when it is there. Who has waited for it uses it, if he is not slow. */
static may_yield void program_finds_page(struct program *program)
{
    struct page *page = &program->side->page;
    struct run *run = program->side->run;
    page_lock(page);
    while (!page->there && !run->failed) {
        page_read(program);
        if (random_chance(&run->random, 7, 8))
            return;
        page_unlock(page);
        fiber_sleep(random_below(&run->random, DAEMON_NS));
        page_lock(page);
    }
}

static may_yield void program_fiber(void *arg)
{
    struct program *program = arg;
    struct side *side = program->side;
    struct run *run = side->run;
    uint8_t *byte = &side->page.bytes[program->place * GAP];
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++) {
        program_finds_page(program);
        run->lost += *byte != (uint8_t)round;
        *byte = (uint8_t)(round + 1);
        side->page.dirty = true;
        if (random_chance(&run->random, 1, 20)) /* msync */
            page_write(side);
        page_unlock(&side->page);
        fiber_sleep(random_below(&run->random, PAUSE_NS));
    }
    run->ended++;
}

static may_yield void make_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct buf *buf = buf_new(FILE_BYTES);
    memset(buf->data, 0, FILE_BYTES);
    waitq_init(&side->page.wait);
    side->client = cluster_client(&run->cluster, &map);
    client_on_forget(side->client, forget, side);
    if (!run->ino) {
        CHECK(client_create(side->client, &root, &place, S_IFREG | 0644, true, &side->file));
        if (!run->failed)
            CHECK(client_write(side->file, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        if (!run->failed)
            run->ino = client_file_ino(side->file);
    } else {
        CHECK(client_open(side->client, &root, run->ino, &side->file));
    }
    buf_put(buf);
    if (!run->failed)
        client_file_use(side->file, CLIENT_USE_WRITE);
    side->done = true;
}

static may_yield void begin_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    for (uint32_t i = 0; i < PROGRAMS; i++) {
        struct program *program = &run->programs[i];
        if (program->side != side)
            continue;
        CHECK(client_open(side->client, &root, run->ino, &program->file));
        if (run->failed)
            break;
        client_file_use(program->file, CLIENT_USE_WRITE);
        fiber_spawn("program", program_fiber, program);
    }
    side->done = true;
}

/* ---- the test ---------------------------------------------------------------------------- */

static bool ended(void *context)
{
    const struct run *run = context;
    return run->ended == PROGRAMS;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, 3, 2);
    struct sim *sim = run->cluster.sim;
    bool passed = true;
    for (uint32_t i = 0; i < PROGRAMS; i++)
        run->programs[i] = (struct program){.side = &run->sides[i % SIDES], .place = i};
    for (uint32_t i = 0; i < SIDES; i++) {
        char ip[16];
        struct side *side = &run->sides[i];
        snprintf(ip, sizeof ip, "10.0.0.%u", 100 + i);
        side->run = run;
        side->host = sim_node_new(sim, ip);
        passed =
            passed && cluster_run_fiber(&run->cluster, side->host, make_fiber, side, &side->done);
    }
    for (uint32_t i = 0; i < SIDES && passed && !run->failed; i++) {
        struct side *side = &run->sides[i];
        passed = cluster_run_fiber(&run->cluster, side->host, begin_fiber, side, &side->done);
    }
    uint64_t begin_ns = sim_now_ns(sim);
    passed = passed && !run->failed && sim_run_until(sim, ended, run, begin_ns + 600 * NS_PER_S) &&
             !run->failed && run->lost == 0;
    printf("%s seed %llu lost %u of %u, %.1f s, %s %d\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, run->lost, ROUNDS * PROGRAMS,
           (double)(sim_now_ns(sim) - begin_ns) / NS_PER_S, run->failed ? run->failed : "no error",
           run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 20, run_seed);
}
