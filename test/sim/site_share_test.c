/* SPDX-License-Identifier: MIT */
/* Goal: all users share the line between two sites, and none of them can stop it. Method: one mount
 * does its worst, and small files of another one have to arrive meanwhile. Virtual time; arguments:
 * seeds. */
#include <stdio.h>
#include <sys/stat.h>

#include "pair.h"
#include "site/site_internal.h"

enum { BYSTANDERS = 16, DEPTH = 2500 };

static struct client *mount_of(const struct pair *pair, uint32_t site)
{
    return pair->sites[site]->mounts[0];
}

static struct client_place place_of(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

static may_yield uint64_t make(struct pair *pair, uint32_t site, uint64_t dir, const char *name,
                               uint32_t type)
{
    const struct client_place place = place_of(dir, name);
    struct wire_attr attr = {0};
    PAIR_CHECK(pair, client_mknod(mount_of(pair, site), &pair_root, &place, type | 0755, 0, &attr));
    return attr.ino;
}

static may_yield bool has(struct pair *pair, uint32_t site, uint64_t ino)
{
    struct wire_attr attr;
    return client_getattr(mount_of(pair, site), &pair_root, ino, &attr) == 0 && attr.nlink > 0;
}

/* Has the site all of these inodes within so many seconds? */
static may_yield bool all_arrive(struct pair *pair, uint32_t site, const uint64_t *inos,
                                 uint32_t count, uint32_t seconds)
{
    const uint64_t end_ns = env_now_ns() + seconds * NS_PER_S;
    uint32_t at = 0;
    while (at < count && env_now_ns() < end_ns) {
        if (has(pair, site, inos[at]))
            at++;
        else
            pair_hold(pair, 100 * NS_PER_MS);
    }
    return at == count;
}

/* Make some directories on that site, which spread over the groups. Do they reach the other one? */
static may_yield bool others_get_through(struct pair *pair, uint32_t site, uint32_t seconds)
{
    static uint32_t number;
    uint64_t inos[BYSTANDERS];
    char name[16];
    for (uint32_t i = 0; i < BYSTANDERS; i++) {
        snprintf(name, sizeof name, "b%u", number++);
        inos[i] = make(pair, site, CFS_ROOT_INO, name, S_IFDIR);
    }
    return all_arrive(pair, !site, inos, BYSTANDERS, seconds);
}

/* ---- wants ----------------------------------------------------------------------------------- */

/* The other site wants the parents of all that it is offered, and then theirs. */
static may_yield void a_chain_of_directories(struct pair *pair)
{
    static uint64_t dirs[DEPTH + 1] = {CFS_ROOT_INO};
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < DEPTH; i++)
        dirs[i + 1] = make(pair, 0, dirs[i], "d", S_IFDIR);
    pair_cut_both(pair, false);
    PAIR_EXPECT(pair, others_get_through(pair, 0, 30));
    for (uint32_t i = DEPTH; i-- > 0;) /* the whole chain would take minutes */
        PAIR_CHECK(pair, client_rmdir(mount_of(pair, 0), &pair_root, dirs[i], slice_of("d", 1)));
}

static may_yield void run_fiber(void *arg)
{
    static may_yield void (*const cases[])(struct pair *) = {a_chain_of_directories};
    struct pair *pair = arg;
    pair_connect(pair);
    pair_join(pair, 0);
    pair_settle(pair);
    for (uint32_t i = 0; i < ARRAY_COUNT(cases) && !pair->failed; i++) {
        cases[i](pair);
        pair_settle(pair);
    }
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}
