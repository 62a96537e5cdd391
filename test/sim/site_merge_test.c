/* SPDX-License-Identifier: MIT */
/* Goal: a merge is right at each moment, and no user can keep it from ending. Method: site 0
 * changes a file, and the test watches site 1. All cases use one pair. Virtual time; arguments:
 * seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "place.h"
#include "map/admin.h"
#include "map/site.h"
#include "node/node_internal.h"
#include "pair.h"
#include "site/merge.h"

#define ADMIN_NS (60 * NS_PER_S)

static struct client *mount_of(const struct pair *pair, uint32_t site)
{
    return pair->sites[site]->mounts[0];
}

static struct slice text_of(const char *text)
{
    return slice_of(text, strlen(text));
}

/* Write random bytes to a file in the root, which is made if need be. Returns its number. */
static may_yield uint64_t put(struct pair *pair, uint32_t site, const char *name, uint64_t offset,
                              uint32_t bytes)
{
    const struct client_place place = place_in_root(name);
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

static may_yield void find_loser(void *context, struct client *client, const char *path,
                                 const struct wire_attr *attr)
{
    (void)client;
    if (strstr(path, SITE_CONFLICTS_NAME) && strstr(path, "/vast"))
        *(struct wire_attr *)context = *attr;
}

enum { SAMPLE_BYTES = 8 << 10 };

static may_yield void read_at(struct pair *pair, uint64_t ino, uint64_t offset,
                              uint8_t room[SAMPLE_BYTES])
{
    struct client_file *file;
    if (!PAIR_CHECK(pair, client_open(mount_of(pair, 0), &site_reader, ino, &file)))
        return;
    PAIR_CHECK(pair, site_read(file, offset, SAMPLE_BYTES, room));
    PAIR_CHECK(pair, client_release(file));
}

/* The loser has bytes at its start and in its middle, and ends with a hole. This case is the last
 * one: pair_compare would read all holes. */
static may_yield void a_vast_loser_is_kept_soon(struct pair *pair)
{
    const uint64_t size = META_FILE_SIZE_MAX / 16, places[] = {0, size / 2 - SAMPLE_BYTES / 2};
    const uint64_t ino = put(pair, 0, "vast", places[0], SAMPLE_BYTES);
    uint8_t written[ARRAY_COUNT(places)][SAMPLE_BYTES] = {0}, kept[SAMPLE_BYTES] = {0};
    struct wire_attr loser = {0};
    set_attr(pair, ino, (struct client_setattr){.valid = META_SET_SIZE, .size = size});
    pair_settle(pair);
    pair_cut_both(pair, true);
    (void)put(pair, 0, "vast", places[1], SAMPLE_BYTES);
    for (uint32_t i = 0; i < ARRAY_COUNT(places); i++)
        read_at(pair, ino, places[i], written[i]);
    pair_hold(pair, 2 * NS_PER_S);
    (void)put(pair, 1, "vast", places[0], SAMPLE_BYTES);
    const uint64_t began_ns = env_now_ns();
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, env_now_ns() < began_ns + 20 * NS_PER_S);
    pair_walk(pair, mount_of(pair, 0), find_loser, &loser);
    PAIR_EXPECT(pair, loser.size == size);
    for (uint32_t i = 0; i < ARRAY_COUNT(places) && !pair->failed; i++) {
        read_at(pair, loser.ino, places[i], kept);
        PAIR_EXPECT(pair, memcmp(kept, written[i], sizeof kept) == 0);
    }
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

enum { GROWTH_BYTES = 16 << 10, GROWTHS = 60 };

/* For how many growths the file on site 1 has its privileges: their giver has seen so many. */
static may_yield uint32_t privileges_there(struct pair *pair, uint64_t ino)
{
    const struct wire_feed_inode there = look_there(pair, ino);
    uint32_t value[5] = {0};
    if (there.nlink == 0)
        return 0;
    const int result = client_getxattr(mount_of(pair, 1), &pair_root, ino, text_of(META_CAPABILITY),
                                       &(struct client_bytes){value, sizeof value, 0});
    return result == 0 ? value[1] : there.mode & S_ISUID ? there.uid : 0;
}

/* The file never rests, and gets other privileges after each write. At first site 1 lacks it. Then
 * site 1 has it with the privileges of older bytes. */
static may_yield void privileges_follow_their_bytes(struct pair *pair)
{
    struct client_setattr set_id = {.valid = META_SET_UID | META_SET_MODE, .mode = 04755};
    for (uint32_t round = 0; round < 4 && !pair->failed; round++) {
        const char *name = round < 2 ? "set-id" : "capable";
        const uint32_t first = round % 2 * GROWTHS, end = first + GROWTHS;
        uint64_t ino = 0;
        for (uint32_t i = first; i < end; i++) {
            ino = put(pair, 0, name, (uint64_t)i * GROWTH_BYTES, GROWTH_BYTES);
            set_id.uid = i + 1;
            if (round < 2)
                set_attr(pair, ino, set_id);
            else
                give_capability(pair, ino, i + 1);
            pair_hold(pair, 30 * NS_PER_MS);
            const uint64_t seen = privileges_there(pair, ino);
            PAIR_EXPECT(pair, look_there(pair, ino).size >= seen * GROWTH_BYTES);
        }
        pair_settle(pair);
        PAIR_EXPECT(pair, privileges_there(pair, ino) == end);
    }
}

/* Site 1 has removed the file, but has it open. A user writes it on site 0, so it comes back. */
static may_yield void a_capability_does_not_come_back(struct pair *pair)
{
    const struct client_place place = place_in_root("revived");
    const uint64_t ino = put(pair, 0, "revived", 0, 10);
    struct wire_feed_inode there = {0};
    struct client_file *file;
    give_capability(pair, ino, 1);
    pair_settle(pair);
    pair_cut_both(pair, true);
    if (!PAIR_CHECK(pair, client_open(mount_of(pair, 1), &site_reader, ino, &file)))
        return;
    PAIR_CHECK(pair, client_unlink(mount_of(pair, 1), &pair_root, place.dir, place.name));
    PAIR_CHECK(pair,
               client_removexattr(mount_of(pair, 0), &pair_root, ino, text_of(META_CAPABILITY)));
    (void)put(pair, 0, "revived", 0, 20);
    pair_hold(pair, NS_PER_S); /* the mounts have sent their steps */
    pair_cut_both(pair, false);
    for (const uint64_t end_ns = env_now_ns() + ADMIN_NS;
         there.nlink == 0 && env_now_ns() < end_ns;)
        there = look_there(pair, ino);
    PAIR_EXPECT(pair, there.size == 20 && !(there.flags & ATTR_CAPABLE));
    PAIR_CHECK(pair, client_release(file));
}

/* ---- no room --------------------------------------------------------------------------------- */

/* An extended attribute makes room for an access control list. */
static may_yield void a_list_takes_the_last_row(struct pair *pair)
{
    const uint32_t acl[] = {2,          0x60001, UINT32_MAX, 0x40002, 7,         0x00004,
                            UINT32_MAX, 0x60010, UINT32_MAX, 0x00020, UINT32_MAX};
    const uint64_t ino = put(pair, 0, "full", 0, 1);
    struct client *client = mount_of(pair, 0);
    char name[16];
    for (uint32_t i = 0; i < META_XATTR_ROWS_MAX; i++) {
        snprintf(name, sizeof name, "user.%u", i);
        PAIR_CHECK(pair, client_setxattr(client, &pair_root, ino, text_of(name), text_of("x"), 0));
    }
    pair_settle(pair);
    pair_cut_both(pair, true);
    PAIR_CHECK(pair, client_removexattr(client, &pair_root, ino, text_of(name)));
    PAIR_CHECK(pair, client_setxattr(client, &pair_root, ino, text_of(META_ACL_ACCESS),
                                     slice_of(acl, sizeof acl), 0));
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, look_there(pair, ino).flags & ATTR_ACL);
}

/* ---- names that the merge needs -------------------------------------------------------------- */

/* A user makes the file PREFIX + NUMBER in the root, on site 0. */
static may_yield void take_name(struct pair *pair, const char *prefix, uint64_t ino)
{
    char name[64];
    snprintf(name, sizeof name, "%s%llx", prefix, (unsigned long long)ino);
    (void)put(pair, 0, name, 0, 1);
}

/* No conflict has come before, so the root has no directory for them yet. */
static may_yield void the_name_for_conflicts_is_taken(struct pair *pair)
{
    take_name(pair, SITE_CONFLICTS_NAME "~", put(pair, 0, SITE_CONFLICTS_NAME, 0, 1));
    pair_settle(pair);
    pair_cut_both(pair, true);
    for (uint32_t site = 0; site < 2; site++)
        (void)put(pair, site, "contested", 0, 10);
    pair_cut_both(pair, false);
    pair_settle(pair);
    pair_compare(pair);
}

static may_yield uint64_t make_dir(struct pair *pair, uint32_t site, const char *name)
{
    const struct client_place place = place_in_root(name);
    struct wire_attr attr = {0};
    PAIR_CHECK(pair,
               client_mknod(mount_of(pair, site), &pair_root, &place, S_IFDIR | 0755, 0, &attr));
    return attr.ino;
}

/* pair_compare would take the user's files for parked ones. Returns how many there were. */
static may_yield uint32_t remove_parking_names(struct pair *pair)
{
    const struct client_readdir what = {.dir = CFS_ROOT_INO, .bytes = 16 << 10};
    struct client_dir_page page;
    struct client_dirent entry;
    uint32_t count = 0;
    if (!PAIR_CHECK(pair, client_readdir(mount_of(pair, 0), &pair_root, &what, &page)))
        return 0;
    while (client_dir_next(&page, &entry) == 1) {
        if (entry.name.bytes > 6 && memcmp(entry.name.data, ".site-", 6) == 0)
            count += PAIR_CHECK(
                pair, client_unlink(mount_of(pair, 0), &pair_root, CFS_ROOT_INO, entry.name));
    }
    client_dir_page_fini(&page);
    return count;
}

/* First two files change places. Then two new directories of one name merge. */
static may_yield void parking_names_are_taken(struct pair *pair)
{
    const struct client_place left = place_in_root("left"), right = place_in_root("right");
    take_name(pair, ".site-", put(pair, 0, "left", 0, 10));
    take_name(pair, ".site-", put(pair, 0, "right", 0, 20));
    pair_settle(pair);
    PAIR_CHECK(pair,
               client_rename(mount_of(pair, 0), &pair_root, &left, &right, META_RENAME_EXCHANGE));
    pair_settle(pair);
    pair_cut_both(pair, true);
    (void)make_dir(pair, 1, "twin");
    pair_hold(pair, 2 * NS_PER_S);
    take_name(pair, ".site-", make_dir(pair, 0, "twin"));
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, remove_parking_names(pair) == 3);
    pair_settle(pair);
    pair_compare(pair);
}

static may_yield void give_name(struct pair *pair, uint64_t ino, struct client_place place)
{
    struct wire_attr attr;
    PAIR_CHECK(pair, client_link(mount_of(pair, 0), &pair_root, ino, &place, &attr));
}

/* N8 of site/merge_name.c. A user of site 0 links a file to its own parking name. Then either site
 * removes the first name, before or after the link has travelled. */
static may_yield void a_file_is_named_after_its_number(struct pair *pair)
{
    for (uint32_t i = 0; i < 4 && !pair->failed; i++) {
        char room[PARKING_BYTES];
        const uint64_t ino = put(pair, 0, "first", 0, 10);
        pair_settle(pair);
        pair_cut_both(pair, i >= 2);
        give_name(pair, ino, merge_parking(CFS_ROOT_INO, ino, room));
        if (i < 2)
            pair_settle(pair);
        PAIR_CHECK(
            pair, client_unlink(mount_of(pair, i % 2), &pair_root, CFS_ROOT_INO, text_of("first")));
        pair_hold(pair, 2 * NS_PER_S);
        pair_cut_both(pair, false);
        pair_settle(pair);
        PAIR_EXPECT(pair, look_there(pair, ino).nlink == 1);
        give_name(pair, ino, place_in_root("second"));
        pair_settle(pair);
        PAIR_EXPECT(pair, look_there(pair, ino).nlink == 2);
        PAIR_CHECK(pair,
                   client_unlink(mount_of(pair, 0), &pair_root, CFS_ROOT_INO, text_of("second")));
        PAIR_EXPECT(pair, remove_parking_names(pair) == 1);
    }
}

/* The same name comes between a look and its step. The test is no applier, so a step would fail
 * with another error. */
static may_yield void the_name_comes_after_the_look(struct pair *pair)
{
    char room[PARKING_BYTES];
    const uint64_t ino = put(pair, 0, "early", 0, 10);
    const struct client_place from = place_in_root("early"),
                              to = merge_parking(CFS_ROOT_INO, ino, room);
    struct offer_link link = {.dir = CFS_ROOT_INO, .name = from.name};
    const struct offer theirs = {.head = {.ino = ino, .link_count = 1}, .links = &link};
    struct site site = {.client = mount_of(pair, 0)};
    struct merge merge = {.site = &site, .theirs = &theirs};
    give_name(pair, ino, place_in_root("other"));
    pair_settle(pair);
    pair_cut_both(pair, true);
    pair_hold(pair, 30 * NS_PER_S); /* the real applier has no turn any more */
    PAIR_CHECK(pair, site_look(&site, ino, 0, &merge.ours));
    PAIR_CHECK(pair, client_rename(site.client, &pair_root, &from, &to, 0));
    PAIR_EXPECT(pair, merge_unpark(&merge) == -ERR_CHANGED);
    offer_fini(&merge.ours);
    pair_cut_both(pair, false);
    pair_settle(pair);
    PAIR_EXPECT(pair, remove_parking_names(pair) == 1);
    pair_settle(pair);
    pair_compare(pair);
}

/* ---- what happens between two calls ---------------------------------------------------------- */

static may_yield void give_attributes(struct pair *pair, uint32_t site, uint64_t ino,
                                      uint32_t count)
{
    char name[16];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(name, sizeof name, "user.%02u", i);
        PAIR_CHECK(pair, client_setxattr(mount_of(pair, site), &pair_root, ino, text_of(name),
                                         text_of("x"), 0));
    }
}

static void set_flush_time(struct pair *pair, uint64_t min_ns, uint64_t max_ns)
{
    for (uint32_t i = 0; i < PAIR_NODES; i++) {
        const char *disk = pair->sites[0]->cluster->members[i].disk;
        struct sim_disk_config config = *sim_disk_config(pair->sim, disk);
        config.flush_min_ns = min_ns;
        config.flush_max_ns = max_ns;
        sim_disk_configure(pair->sim, disk, &config);
    }
}

/* The applier looks at files that are being written, and looks again with a recall. Their writer
 * gives one after the other an attribute, as cp -a does. Slow flushes part the two looks. */
static may_yield void an_attribute_comes_between_two_looks(struct pair *pair)
{
    enum { FILES = 30 };
    const struct sim_disk_config usual =
        *sim_disk_config(pair->sim, pair->sites[0]->cluster->members[0].disk);
    struct client_file *files[FILES];
    char name[16];
    for (uint32_t i = 0; i < FILES; i++) {
        snprintf(name, sizeof name, "busy%u", i);
        const uint64_t ino = put(pair, 0, name, 0, 1);
        if (!PAIR_CHECK(pair, client_open(mount_of(pair, 0), &pair_root, ino, &files[i])))
            return;
    }
    pair_settle(pair);
    for (uint32_t i = 0; i < 2 * FILES; i++) /* the second write takes the lease */
        PAIR_CHECK(pair, pair_write(files[i / 2], 0, text_of("x"), false));
    set_flush_time(pair, 50 * NS_PER_MS, 50 * NS_PER_MS);
    for (uint32_t i = 0; i < FILES; i++) {
        fiber_sleep(20 * NS_PER_MS);
        give_attributes(pair, 0, client_file_ino(files[i]), 1);
    }
    set_flush_time(pair, usual.flush_min_ns, usual.flush_max_ns);
    for (uint32_t i = 0; i < FILES; i++)
        PAIR_CHECK(pair, client_release(files[i]));
    pair_settle(pair);
    pair_compare(pair);
}

/* The index of the node of site 1 that has the line. */
static uint32_t applier_there(const struct pair *pair)
{
    return map_client_view(client_map(mount_of(pair, 1)))->groups[0].primary - 1;
}

static bool has_copy_at_applier(const struct pair *pair, uint64_t ino)
{
    const struct map_view *view = map_client_view(client_map(mount_of(pair, 1)));
    return map_group_member_state(map_view_of_ino(view, ino), applier_there(pair) + 1) != 0;
}

static void power_others_off(struct pair *pair)
{
    const uint32_t applier = applier_there(pair);
    for (uint32_t i = 1; i < PAIR_NODES; i++)
        cluster_power_off(pair->sites[1]->cluster, (applier + i) % PAIR_NODES);
}

/* The applier sets attributes, and then notes their receipts. In between, both other nodes lose
 * their power. */
static may_yield void a_cold_start_comes_before_the_receipt(struct pair *pair)
{
    enum { FILES = 24 };
    uint64_t inos[FILES], watched = 0;
    char name[16];
    for (uint32_t i = 0; i < FILES; i++) {
        const struct client_place place = {CFS_ROOT_INO,
                                           slice_of(name, snprintf(name, sizeof name, "d%u", i))};
        struct wire_attr attr = {0};
        PAIR_CHECK(pair, client_mknod(mount_of(pair, 0), &pair_root, &place, S_IFDIR, 0, &attr));
        inos[i] = attr.ino;
        if (!watched && !has_copy_at_applier(pair, attr.ino))
            watched = attr.ino;
    }
    pair_hold(pair, NS_PER_S); /* the mount has sent its steps */
    pair_settle(pair);
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < FILES; i++)
        give_attributes(pair, 0, inos[i], 8);
    pair_cut_both(pair, false);
    PAIR_EXPECT(pair, watched != 0);
    while (!pair->failed && !(look_there(pair, watched).state & FEED_HAS_XATTRS))
        continue;
    power_others_off(pair);
    pair_settle(pair);
    pair_compare(pair);
}

/* The cut of the bytes is on media at once, and the new size is lost. The file ends in zeroes then,
 * and the other site has to get these. */
static may_yield void a_cold_start_comes_after_a_truncation(struct pair *pair)
{
    const uint64_t ino = put(pair, 0, "cut", 0, 64 * KIB);
    pair_hold(pair, 5 * NS_PER_S); /* the write lease ends */
    pair_settle(pair);
    set_attr(pair, ino, (struct client_setattr){.valid = META_SET_SIZE, .size = 32 * KIB});
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        cluster_power_off(pair->sites[0]->cluster, i);
    pair_hold(pair, 20 * NS_PER_S);
    pair_settle(pair);
    pair_compare(pair);
}

struct shortening {
    struct client *client;
    uint64_t ino;
    int result; /* 1: under way */
};

static may_yield void shorten_fiber(void *arg)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = 32 * KIB};
    struct shortening *it = arg;
    struct wire_attr attr;
    it->result = client_setattr(it->client, &pair_root, it->ino, &set, &attr);
}

/* Y5 of meta/stray.c. All power goes during a truncation, and stays away until the mount has given
 * up. In some round the size is the new one, and the cut has not ended. */
static may_yield void a_truncation_ends_halfway(struct pair *pair)
{
    const struct sim_disk_config usual =
        *sim_disk_config(pair->sim, pair->sites[0]->cluster->members[0].disk);
    struct map_client *map;
    struct client *soft = cluster_client(pair->sites[0]->cluster, &map);
    bool was_halfway = false;
    for (uint64_t ms = 30; ms < 500 && !was_halfway && !pair->failed; ms += 15) {
        struct shortening it = {soft, put(pair, 0, "halfway", 0, 64 * KIB), 1};
        uint64_t bytes = 0;
        pair_hold(pair, 5 * NS_PER_S); /* the write lease ends */
        pair_settle(pair);
        set_flush_time(pair, 50 * NS_PER_MS, 50 * NS_PER_MS);
        fiber_spawn("shorten", shorten_fiber, &it);
        fiber_sleep(ms * NS_PER_MS);
        for (uint32_t i = 0; i < PAIR_NODES; i++)
            cluster_power_off(pair->sites[0]->cluster, i);
        while (it.result == 1)
            fiber_sleep(NS_PER_S);
        set_flush_time(pair, usual.flush_min_ns, usual.flush_max_ns);
        pair_hold(pair, 20 * NS_PER_S);
        pair_settle(pair);
        pair_compare(pair);
        char *data = pair_read(mount_of(pair, 0), it.ino, &bytes);
        PAIR_EXPECT(pair, data && memcmp(data + bytes - 4, "\0\0\0\0", 4) != 0);
        was_halfway = it.result < 0 && bytes == 32 * KIB;
        free(data);
    }
    PAIR_EXPECT(pair, was_halfway);
}

/* The mark of a file's bytes on site 0, without a recall. */
static may_yield uint64_t mark_of_bytes(struct pair *pair, uint64_t ino)
{
    struct site site = {.client = pair->sites[0]->mounts[1]};
    struct offer offer = {0};
    PAIR_CHECK(pair, site_look(&site, ino, 0, &offer));
    const uint64_t mark = offer.head.marks[FEED_DATA];
    offer_fini(&offer);
    return mark;
}

/* F2 of meta/feed.c. A cold start takes the mark of an overwrite. The next holder of the write
 * lease need not write, so the file is marked before he tells anything. */
static may_yield void a_lease_follows_a_doubtful_one(struct pair *pair)
{
    const uint64_t ino = put(pair, 0, "doubted", 0, 64 * KIB);
    struct client *other = pair->sites[0]->mounts[1];
    struct client_file *file;
    struct wire_attr attr;
    pair_hold(pair, 5 * NS_PER_S); /* the write lease ends */
    pair_settle(pair);
    pair_cut_both(pair, true);
    if (!PAIR_CHECK(pair, client_open(mount_of(pair, 0), &pair_root, ino, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 0, text_of("first"), false));
    PAIR_CHECK(pair,
               client_getattr(other, &pair_root, ino, &attr)); /* the recall brings the mark */
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        cluster_power_off(pair->sites[0]->cluster, i);
    pair_hold(pair, 20 * NS_PER_S);
    PAIR_CHECK(pair, client_getattr(other, &pair_root, ino, &attr));
    PAIR_EXPECT(pair, mark_of_bytes(pair, ino) == 0);
    (void)!client_release(file); /* it may tell of the loss */
    if (!PAIR_CHECK(pair, client_open(mount_of(pair, 0), &pair_root, ino, &file)))
        return;
    PAIR_CHECK(pair, pair_write(file, 0, text_of("second"), false));
    PAIR_EXPECT(pair, mark_of_bytes(pair, ino) != 0);
    PAIR_CHECK(pair, client_release(file));
    pair_cut_both(pair, false);
    pair_settle(pair);
    pair_compare(pair);
}

enum { LOSERS = 16, LOSER_XATTRS = 40 };

static may_yield void count_kept(void *context, struct client *client, const char *path,
                                 const struct wire_attr *attr)
{
    struct client_bytes names = {0};
    if (strstr(path, SITE_CONFLICTS_NAME) && strstr(path, "/loser") &&
        client_listxattr(client, &pair_root, attr->ino, &names) == 0)
        *(uint32_t *)context += names.bytes / sizeof "user.00";
}

/* The same while the applier copies the attributes that lose a conflict. */
static may_yield void a_cold_start_comes_while_a_loser_is_copied(struct pair *pair)
{
    struct client *applier =
        pair->sites[1]->cluster->members[applier_there(pair)].node->site->client;
    struct client_stats stats;
    uint64_t inos[LOSERS];
    uint32_t kept = 0;
    char name[16];
    for (uint32_t i = 0; i < LOSERS; i++) {
        snprintf(name, sizeof name, "loser%u", i);
        inos[i] = put(pair, 0, name, 0, 1);
    }
    pair_hold(pair, NS_PER_S); /* the mount has sent its steps */
    pair_settle(pair);
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < LOSERS; i++)
        give_attributes(pair, 1, inos[i], LOSER_XATTRS);
    pair_hold(pair, 2 * NS_PER_S);
    for (uint32_t i = 0; i < LOSERS; i++)
        give_attributes(pair, 0, inos[i], 1);
    pair_cut_both(pair, false);
    do {
        fiber_sleep(NS_PER_MS);
        client_stats(applier, &stats);
    } while (stats.open_files == 0);
    fiber_sleep(10 * NS_PER_MS); /* the first attributes are copied */
    power_others_off(pair);
    pair_settle(pair);
    pair_walk(pair, mount_of(pair, 1), count_kept, &kept);
    PAIR_EXPECT(pair, kept == LOSERS * LOSER_XATTRS);
}

/* The same between the two steps that end a volume. The merge makes them as the test does here. The
 * directory can still be removed. */
static may_yield void a_cold_start_comes_while_a_volume_ends(struct pair *pair)
{
    struct client *client = mount_of(pair, 1);
    struct map_client *map = client_map(client);
    struct map_volume volume = {0};
    char name[16];
    for (uint32_t i = 0; i < 100 && (i == 0 || has_copy_at_applier(pair, volume.root)); i++) {
        snprintf(name, sizeof name, "volume%u", i);
        volume.root = make_dir(pair, 1, name);
    }
    PAIR_CHECK(pair, map_client_add_volume(map, &volume, env_now_ns() + ADMIN_NS));
    if (!PAIR_CHECK(pair, client_set_volume(client, &pair_root, volume.root, true)))
        return;
    pair_settle(pair);
    const uint32_t id = map_view_volume_at(map_client_view(map), volume.root)->id;
    PAIR_CHECK(pair, client_set_volume(client, &pair_root, volume.root, false));
    power_others_off(pair);
    pair_hold(pair, 10 * NS_PER_S);
    PAIR_CHECK(pair, map_client_remove_volume(map, id, env_now_ns() + ADMIN_NS));
    PAIR_CHECK(pair, client_rmdir(client, &pair_root, CFS_ROOT_INO, text_of(name)));
}

/* ---- a former applier ------------------------------------------------------------------------ */

/* A node that is silent would start anew. One that is drained hands its groups over, and lives. */
static may_yield void set_intent(struct pair *pair, uint32_t index, enum map_node_intent intent)
{
    PAIR_CHECK(pair, map_client_change_node(client_map(mount_of(pair, 1)), index + 1, intent, false,
                                            env_now_ns() + ADMIN_NS));
}

/* G5 of site/fetch.c. The bytes of a new file wait for the rate. Meanwhile another node has the
 * line, and merges a smaller version. Then the line comes back. */
static may_yield void the_line_comes_back_to_a_fetch(struct pair *pair)
{
    const uint32_t first = applier_there(pair);
    set_rate(pair, 8 * KIB);
    const uint64_t ino = put(pair, 0, "overtaken", 0, MIB);
    pair_hold(pair, 2 * NS_PER_S);
    const uint64_t wakes_ns = env_now_ns() + 128 * NS_PER_S;
    PAIR_EXPECT(pair, look_there(pair, ino).mode != 0);
    set_attr(pair, ino, (struct client_setattr){.valid = META_SET_SIZE, .size = 10});
    set_intent(pair, first, MAP_NODE_DRAIN);
    while (!pair->failed && look_there(pair, ino).nlink == 0 && env_now_ns() < wakes_ns)
        pair_hold(pair, NS_PER_S);
    PAIR_EXPECT(pair, applier_there(pair) != first);
    set_intent(pair, first, MAP_NODE_KEEP);
    for (uint32_t i = 1; i < PAIR_NODES; i++)
        set_intent(pair, (first + i) % PAIR_NODES, MAP_NODE_DRAIN);
    pair_hold(pair, wakes_ns + 5 * NS_PER_S - MIN(env_now_ns(), wakes_ns));
    PAIR_EXPECT(pair, applier_there(pair) == first);
    for (uint32_t i = 1; i < PAIR_NODES; i++)
        set_intent(pair, (first + i) % PAIR_NODES, MAP_NODE_KEEP);
    set_rate(pair, 0);
    pair_settle(pair);
    pair_compare(pair);
}

/* The test has an old term, and an old offer that switches a volume off. */
static may_yield void old_settings_stay_out_of_the_map(struct pair *pair)
{
    struct client *client = mount_of(pair, 1);
    struct map_client *map = client_map(client);
    struct map_volume volume = {.root = make_dir(pair, 1, "sent")};
    PAIR_CHECK(pair, map_client_add_volume(map, &volume, env_now_ns() + ADMIN_NS));
    if (!PAIR_CHECK(pair, client_set_volume(client, &pair_root, volume.root, true)))
        return;
    pair_settle(pair);
    struct site site = {.client = client, .options.rpc = client_asker(client)->rpc, .term = 1};
    struct offer theirs = {0};
    struct merge merge = {.site = &site, .theirs = &theirs};
    PAIR_CHECK(pair, site_look(&site, volume.root, 0, &theirs));
    PAIR_CHECK(pair, site_look(&site, volume.root, 0, &merge.ours));
    theirs.head.send = MAP_SEND_OFF;
    PAIR_EXPECT(pair, merge_border(&merge) == -ERR_NOT_APPLIER);
    PAIR_EXPECT(pair, map_view_volume_at(map_client_view(map), volume.root)->send != MAP_SEND_OFF);
    offer_fini(&theirs);
    offer_fini(&merge.ours);
}

static may_yield void run_fiber(void *arg)
{
    static may_yield void (*const cases[])(struct pair *) = {
        late_bytes_go_nowhere,
        a_capability_comes_last,
        privileges_follow_their_bytes,
        the_name_for_conflicts_is_taken,
        parking_names_are_taken,
        a_capability_does_not_come_back,
        a_list_takes_the_last_row,
        a_file_is_named_after_its_number,
        the_name_comes_after_the_look,
        an_attribute_comes_between_two_looks,
        a_cold_start_comes_before_the_receipt,
        a_truncation_ends_halfway,
        a_cold_start_comes_after_a_truncation,
        a_lease_follows_a_doubtful_one,
        a_cold_start_comes_while_a_loser_is_copied,
        a_cold_start_comes_while_a_volume_ends,
        the_line_comes_back_to_a_fetch,
        old_settings_stay_out_of_the_map,
        a_vast_loser_is_kept_soon, /* last: pair_compare would read all of it */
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
