/* SPDX-License-Identifier: MIT */
/* Goal: a merge is right at each moment, and no user can keep it from ending. Method: site 0
 * changes a file, and the test watches site 1. All cases use one pair. Virtual time; arguments:
 * seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "map/admin.h"
#include "map/site.h"
#include "pair.h"
#include "site/site_internal.h"

#define ADMIN_NS (60 * NS_PER_S)

static struct client *mount_of(const struct pair *pair, uint32_t site)
{
    return pair->sites[site]->mounts[0];
}

static struct slice text_of(const char *text)
{
    return slice_of(text, strlen(text));
}

static struct client_place in_root(const char *name)
{
    return (struct client_place){CFS_ROOT_INO, text_of(name)};
}

/* Write random bytes to a file in the root, which is made if need be. Returns its number. */
static may_yield uint64_t put(struct pair *pair, uint32_t site, const char *name, uint64_t offset,
                              uint32_t bytes)
{
    const struct client_place place = in_root(name);
    struct client_file *file;
    if (!PAIR_CHECK(pair,
                    client_create(mount_of(pair, site), &pair_root, &place, 0644, false, &file)))
        exit(1);
    const uint64_t ino = client_file_ino(file);
    uint64_t *words = malloc(bytes + sizeof *words);
    for (uint32_t i = 0; i <= bytes / sizeof *words; i++)
        words[i] = random_u64(&pair->random);
    PAIR_CHECK(pair, pair_write(file, offset, slice_of(words, bytes), false));
    PAIR_CHECK(pair, client_release(file));
    free(words);
    return ino;
}

/* On site 0. */
static may_yield void set_attr(struct pair *pair, uint64_t ino, struct client_setattr set)
{
    struct wire_attr attr;
    PAIR_CHECK(pair, client_setattr(mount_of(pair, 0), &pair_root, ino, &set, &attr));
}

/* The inode on site 1, at one moment. Its mode is 0 if there is none. */
static may_yield struct wire_feed_inode look_there(struct pair *pair, uint64_t ino)
{
    struct site site = {.client = mount_of(pair, 1)};
    struct offer offer = {0};
    const int result = site_look(&site, ino, 0, &offer);
    const struct wire_feed_inode head = offer.head;
    PAIR_CHECK(pair, result);
    offer_fini(&offer);
    return head;
}

/* How fast site 1 takes bytes; 0: without a limit. */
static may_yield void set_rate(struct pair *pair, uint64_t bytes_per_s)
{
    struct map_client *map = client_map(mount_of(pair, 1));
    struct map_site_settings settings = map_client_view(map)->site->settings;
    settings.bytes_per_s = bytes_per_s;
    PAIR_CHECK(pair, map_client_set_site(map, &settings, NULL, env_now_ns() + ADMIN_NS));
    pair_hold(pair, 2 * NS_PER_S);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* G1 of site/fetch.c. The file is emptied while its bytes are under way. */
static may_yield void late_bytes_go_nowhere(struct pair *pair)
{
    set_rate(pair, 64 * KIB);
    for (uint32_t has_name = 0; has_name < 2; has_name++) {
        const uint64_t ino = put(pair, 0, "emptied", 0, 512 * KIB);
        pair_hold(pair, 2 * NS_PER_S);
        const struct wire_feed_inode there = look_there(pair, ino);
        PAIR_EXPECT(pair, there.mode != 0 && there.nlink == has_name && there.size == 0);
        set_attr(pair, ino, (struct client_setattr){.valid = META_SET_SIZE, .size = 0});
        pair_hold(pair, 20 * NS_PER_S); /* the line has carried all */
        pair_settle(pair);
        pair_compare(pair);
    }
    set_rate(pair, 0);
}

/* ---- privileges ------------------------------------------------------------------------------ */

/* On site 0. The number is in its value. */
static may_yield void give_capability(struct pair *pair, uint64_t ino, uint32_t number)
{
    const uint32_t value[5] = {0x2000001, number}; /* struct vfs_cap_data */
    PAIR_CHECK(pair, client_setxattr(mount_of(pair, 0), &pair_root, ino, text_of(META_CAPABILITY),
                                     slice_of(value, sizeof value), 0));
}

/* One offer carries the bytes, a closed mode and the capability. */
static may_yield void a_capability_comes_last(struct pair *pair)
{
    const uint64_t ino = put(pair, 0, "tool", 0, 10);
    struct wire_feed_inode there = {0};
    pair_settle(pair);
    pair_cut_both(pair, true);
    (void)put(pair, 0, "tool", 0, 20);
    set_attr(pair, ino, (struct client_setattr){.valid = META_SET_MODE, .mode = 0700});
    give_capability(pair, ino, 1);
    pair_cut_both(pair, false);
    for (const uint64_t end_ns = env_now_ns() + ADMIN_NS;
         !(there.flags & ATTR_CAPABLE) && env_now_ns() < end_ns;)
        there = look_there(pair, ino);
    PAIR_EXPECT(pair, (there.flags & ATTR_CAPABLE) && there.size == 20);
    PAIR_EXPECT(pair, there.mode == (S_IFREG | 0700));
}

static may_yield void run_fiber(void *arg)
{
    static may_yield void (*const cases[])(struct pair *) = {
        late_bytes_go_nowhere,
        a_capability_comes_last,
    };
    struct pair *pair = arg;
    pair_connect(pair);
    pair_join(pair, 0);
    for (uint32_t i = 0; i < ARRAY_COUNT(cases) && !pair->failed; i++) {
        pair_settle(pair);
        cases[i](pair);
    }
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}
