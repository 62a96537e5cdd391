/* SPDX-License-Identifier: MIT */
/* Directories are split and joined all the time, those of all other loads, too.
 *
 * Servers split a directory with its first name, move one name at a time, and join it after a short
 * calm. One directory has names that never change, and a few that belong to each client. A client
 * makes, removes and renames its own ones, and lists all in small pages. Now and then all clients
 * leave the directory alone for a while, also between two pages.
 *
 * Judge. A listing has each name that did not change once, and none that is gone. A lookup finds
 * what the last change made. The directory cannot be removed. All other loads, and fsck. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "world.h"

enum { FIXED = 24, OWN = 6, ALL = FIXED + SCENARIO_CLIENTS_MAX * OWN, PAGE_BYTES = 1024 };
#define CALM_NS  (700 * NS_PER_MS)
#define CYCLE_NS (6 * NS_PER_S) /* in the second half, nobody changes the directory */
#define UNKNOWN  UINT64_MAX     /* a change was not answered, and may still happen */

const struct split_rules world_split_rules = {
    .large = 1, .hot = UINT32_MAX, .small = UINT64_MAX, .calm_ns = CALM_NS, .batch = 1};

struct split {
    uint64_t dir;
    uint64_t inos[ALL];  /* 0: there is no such name */
    uint32_t turns[ALL]; /* it is another name after each change that was not answered */
};

static struct split *split_of(const struct world *world)
{
    return world->own[LOAD_SPLIT];
}

static struct client_place place_of(const struct split *split, uint32_t number, char name[24])
{
    (void)snprintf(name, 24, "%u.%u", number, split->turns[number]);
    return (struct client_place){split->dir, slice_of(name, strlen(name))};
}

static bool is_fine(struct world *world, int result)
{
    return result == 0 || result == -EIO || world_is_full(world, result);
}

static may_yield void setup(struct world *world)
{
    struct split *split = world->own[LOAD_SPLIT] = calloc(1, sizeof *split);
    world_durable_dirs(world, "split", 1, &split->dir);
    for (uint32_t i = 0; i < FIXED && !world->failed; i++) {
        struct wire_attr attr = {0};
        char name[24];
        const struct client_place place = place_of(split, i, name);
        int result = client_mknod(world->client, &world_root, &place, S_IFREG | 0644, 0, &attr);
        if (result < 0)
            world_fail(world, "/split0/%s: %s", name, error_name(result));
        split->inos[i] = attr.ino;
    }
}

/* Make the name if it is not there. Else rename it to the other one, or remove it. */
static may_yield void change(struct world_client *client, uint32_t one, uint32_t other)
{
    struct world *world = client->world;
    struct split *split = split_of(world);
    const uint64_t was = split->inos[one];
    const bool renames = was != 0 && one != other && world_below(world, 2);
    struct wire_attr attr = {0};
    char name[24], to_name[24];
    const struct client_place place = place_of(split, one, name);
    const struct client_place to = place_of(split, other, to_name);
    int result;
    split->inos[one] = UNKNOWN;
    if (renames) {
        split->inos[other] = UNKNOWN;
        result = client_rename(client->client, &world_root, &place, &to, 0);
    } else if (was != 0) {
        result = client_unlink(client->client, &world_root, place.dir, place.name);
    } else {
        result = client_mknod(client->client, &world_root, &place, S_IFREG | 0644, 0, &attr);
    }
    world_tell(world, "client%u split: %s %s: %d", client->index, name,
               renames ? to_name
               : was   ? "goes"
                       : "comes",
               result);
    if (!is_fine(world, result))
        world_fail(world, "/split0/%s cannot be changed: %s", name, error_name(result));
    if (result < 0)
        return;
    split->inos[one] = attr.ino;
    if (renames)
        split->inos[other] = was;
}

static may_yield void look(struct world *world, struct client *client, uint32_t number)
{
    const struct split *split = split_of(world);
    struct wire_attr attr = {0};
    char name[24];
    const struct client_place place = place_of(split, number, name);
    int result = client_lookup(client, &world_root, place.dir, place.name, &attr);
    if (result != -EIO && split->inos[number] != UNKNOWN &&
        (attr.ino != split->inos[number] || (result < 0 && result != -ENOENT)))
        world_fail(world, "/split0/%s is inode %llx, not %llx: %s", name,
                   (unsigned long long)attr.ino, (unsigned long long)split->inos[number],
                   error_name(result));
}

/* As a kernel does: take some entries of a page, and go on with the cookie of the last one. */
static may_yield int list_some(struct world *world, struct client *client,
                               struct client_readdir *what, uint32_t seen[ALL])
{
    const struct split *split = split_of(world);
    struct client_dir_page page;
    struct client_dirent entry;
    uint32_t taken = 0, wanted = 1 + world_below(world, 12);
    int result = client_readdir(client, &world_root, what, &page);
    if (result < 0)
        return result;
    while (taken < wanted && client_dir_next(&page, &entry) > 0) {
        char name[24];
        for (uint32_t i = 0; i < ALL; i++)
            seen[i] += slice_equal(entry.name, place_of(split, i, name).name);
        what->cookie = entry.cookie;
        taken++;
    }
    client_dir_page_fini(&page);
    return taken > 0;
}

/* The names from first to below end do not change meanwhile, nor do the fixed ones. */
static may_yield void list(struct world *world, struct client *client, uint32_t first, uint32_t end)
{
    const struct split *split = split_of(world);
    struct client_readdir what = {
        .dir = split->dir, .bytes = PAGE_BYTES, .want_attr = world_below(world, 2)};
    uint32_t seen[ALL] = {0};
    int result;
    while ((result = list_some(world, client, &what, seen)) > 0)
        fiber_sleep(world_between(world, 0, world->scenario.think_ns));
    if (!is_fine(world, result))
        world_fail(world, "/split0 cannot be listed: %s", error_name(result));
    for (uint32_t i = 0; i < ALL && result == 0; i++) {
        const bool rests = (i < FIXED || (i >= first && i < end)) && split->inos[i] != UNKNOWN;
        if (rests && seen[i] != (split->inos[i] != 0))
            world_fail(world, "/split0/%u.%u is listed %u times", i, split->turns[i], seen[i]);
    }
}

static may_yield void step(struct world_client *client)
{
    struct world *world = client->world;
    struct split *split = split_of(world);
    const uint32_t first = FIXED + client->index * OWN, what = world_below(world, 16);
    if (world->scenario.blackouts) /* other loads know what survives */
        return;
    for (uint32_t i = first; i < first + OWN; i++) {
        split->turns[i] += split->inos[i] == UNKNOWN;
        split->inos[i] = split->inos[i] == UNKNOWN ? 0 : split->inos[i];
    }
    if (what == 0) {
        int result = client_rmdir(client->client, &world_root, CFS_ROOT_INO, slice_of("split0", 6));
        if (result != -ENOTEMPTY && result != -EIO)
            world_fail(world, "rmdir /split0: %s", error_name(result));
    } else if (what < 3) {
        list(world, client->client, first, first + OWN);
    } else if (what < 9 || world_now_ns(world) % CYCLE_NS >= CYCLE_NS / 2) {
        const uint32_t number = world_below(world, FIXED + OWN);
        look(world, client->client, number < FIXED ? number : number - FIXED + first);
    } else {
        const uint32_t one = first + world_below(world, OWN);
        change(client, one, first + world_below(world, OWN));
    }
}

static may_yield void finish(struct world *world)
{
    list(world, world->client, 0, ALL);
    for (uint32_t i = 0; i < ALL; i++)
        look(world, world->client, i);
}

const struct load load_split = {"split", setup, step, finish, NULL};
