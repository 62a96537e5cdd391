/* SPDX-License-Identifier: MIT */
/* The disks of a killed cluster on which an owner has so many locks that they lie in pieces. They
 * last, so the check has time to find each of them. Then they are swept away. A later owner has
 * one lock, and the smaller key. */
#include <sys/stat.h>

#include "../sim/pair.h"
#include "client/client_lock.h"
#include "golden.h"

enum { RANGES = 600, LATER = 6, HOLDER = 7, ASKER = 8 };

static const struct range_lock behind = {10 * RANGES, RANGE_LAST_MAX, RANGE_SHARED, 0};

static struct range_lock range_of(uint64_t index)
{
    return (struct range_lock){10 * index, 10 * index + index % 9,
                               index % 3 ? RANGE_SHARED : RANGE_EXCLUSIVE, 0};
}

static may_yield struct client_file *open_file(struct run *run)
{
    const struct client_place place = {CFS_ROOT_INO, text("locked")};
    struct client_file *file = NULL;
    run_connect(run);
    CHECK(client_create(run->client, &pair_root, &place, S_IFREG | 0644, false, &file));
    return file;
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = open_file(run);
    for (uint32_t i = 0; i < RANGES && !run->failed; i++) {
        const struct client_lock lock = {.owner = HOLDER, .lasts = true, .range = range_of(i)};
        CHECK(client_lock(file, &lock, NULL));
    }
    const struct client_lock later = {.owner = LATER, .lasts = true, .range = behind};
    CHECK(run->failed ? 0 : client_lock(file, &later, NULL));
    client_flush_all(run->client);
    fiber_sleep(REST_NS);
    run->done = true;
}

bool locks_make(struct run *run)
{
    run_start(run, MAKE_SEED);
    return run_passes(run, run_host(run), make_fiber) &&
           run_save_disks(run, &run->cluster, "locks");
}

static may_yield struct range_lock first_from(struct run *run, uint64_t first)
{
    struct client_lock lock = {.owner = ASKER,
                               .range = {first, RANGE_LAST_MAX, RANGE_EXCLUSIVE, 0}};
    CHECK(client_getlock(run->own, &lock));
    return lock.range;
}

static may_yield void held_fiber(void *arg)
{
    struct run *run = arg;
    run->own = open_file(run);
    for (uint32_t i = 0; i < RANGES && !run->failed; i++) {
        const struct range_lock wanted = range_of(i), found = first_from(run, wanted.first);
        EXPECT(memcmp(&found, &wanted, sizeof found) == 0);
    }
    EXPECT(run->failed || first_from(run, behind.first).first == behind.first);
    run->done = true;
}

static may_yield void swept_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(META_LOCK_LASTS_NS + 2 * REST_NS);
    EXPECT(first_from(run, 0).mode == RANGE_FREE);
    run->done = true;
}

bool locks_check(struct run *run)
{
    run_start(run, CHECK_SEED);
    if (!run_load_disks(run, &run->cluster, "locks"))
        return false;
    struct sim_node *host = run_host(run);
    return run_passes(run, host, held_fiber) && run_fsck(&run->cluster) &&
           run_passes(run, host, swept_fiber) && run_fsck(&run->cluster);
}
