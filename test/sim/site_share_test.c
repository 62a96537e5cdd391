/* SPDX-License-Identifier: MIT */
/* Goal: all users share the line between two sites, and none of them can stop it. Method: one mount
 * does its worst, and small files of another one have to arrive meanwhile. Virtual time; arguments:
 * seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "place.h"
#include "node/node_internal.h"
#include "pair.h"
#include "site/site_internal.h"

enum { BYSTANDERS = 16, DEPTH = 2000, HEAVY = 24, HEAVY_XATTRS = 15 };
enum { RENAMES = 2 * OFFER_LINKS_MAX };

static struct client *mount_of(const struct pair *pair, uint32_t site)
{
    return pair->sites[site]->mounts[0];
}

static struct site *applier_of(const struct pair *pair, uint32_t site)
{
    const struct cluster_member *member = pair->sites[site]->cluster->members;
    while (member->node->site->term == 0)
        member++;
    return member->node->site;
}

static may_yield uint64_t make(struct pair *pair, uint32_t site, uint64_t dir, const char *name,
                               uint32_t type)
{
    const struct client_place place = place_in(dir, name);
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

/* ---- bytes ----------------------------------------------------------------------------------- */

struct heavy {
    struct pair *pair;
    uint64_t inos[HEAVY];
    uint32_t fibers;
    bool stops;
};

static may_yield void set_xattr(struct pair *pair, uint64_t ino, uint32_t number, uint32_t bytes)
{
    static const uint8_t value[META_XATTR_VALUE_MAX];
    char name[16];
    const struct slice key = slice_of(name, (uint32_t)sprintf(name, "user.%u", number));
    PAIR_CHECK(pair, client_setxattr(pair->sites[0]->mounts[1], &pair_root, ino, key,
                                     slice_of(value, bytes), 0));
}

static may_yield void touch_fiber(void *arg)
{
    struct heavy *heavy = arg;
    for (uint32_t round = 0; !heavy->stops; round++) {
        for (uint32_t i = 0; i < HEAVY; i++)
            set_xattr(heavy->pair, heavy->inos[i], HEAVY_XATTRS, round % 8);
        fiber_sleep(200 * NS_PER_MS);
    }
    heavy->fibers--;
}

/* As if they were blocked on site 1 in each turn. */
static may_yield void want_fiber(void *arg)
{
    struct heavy *heavy = arg;
    for (; !heavy->stops; fiber_sleep(NS_PER_MS)) {
        for (uint32_t i = 0; i < HEAVY; i++)
            ino_set_add(&applier_of(heavy->pair, 1)->wants, heavy->inos[i]);
    }
    heavy->fibers--;
}

/* A few of them fill a turn, and they change all the time. */
static may_yield void files_with_large_attributes(struct pair *pair)
{
    struct heavy heavy = {pair, .fibers = 2};
    char name[16];
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < HEAVY; i++) {
        snprintf(name, sizeof name, "h%u", i);
        heavy.inos[i] = make(pair, 0, CFS_ROOT_INO, name, S_IFDIR);
        for (uint32_t k = 0; k < HEAVY_XATTRS; k++)
            set_xattr(pair, heavy.inos[i], k, META_XATTR_VALUE_MAX);
    }
    fiber_spawn("touch", touch_fiber, &heavy);
    pair_cut_both(pair, false);
    PAIR_EXPECT(pair, all_arrive(pair, 1, heavy.inos, HEAVY, 20));
    fiber_spawn("want", want_fiber, &heavy);
    pair_hold(pair, 300 * NS_PER_MS);
    PAIR_EXPECT(pair, others_get_through(pair, 0, 20));
    for (heavy.stops = true; heavy.fibers > 0;)
        pair_hold(pair, 100 * NS_PER_MS);
}

/* ---- recalls --------------------------------------------------------------------------------- */

static may_yield void serve_busy(void *client, struct rpc_request *request)
{
    const struct wire_recall_req *req = request->body;
    if (!(req->flags & RECALL_WRITER)) {
        client_serve_recall(client, request);
        return;
    }
    fiber_sleep(400 * NS_PER_MS);
    rpc_reply_status(request, -ERR_BUSY);
}

static void serve_recalls(struct client *client, rpc_handler_fn handler)
{
    rpc_unregister(client->asker.rpc, RPC_RECALL);
    rpc_register(client->asker.rpc, RPC_RECALL, handler, client);
}

static may_yield struct client_file *write_open(struct pair *pair, struct client *client,
                                                uint64_t ino)
{
    static const uint8_t bytes[2 * META_INLINE_MAX] = {1};
    struct client_file *file;
    if (!PAIR_CHECK(pair, client_open(client, &pair_root, ino, &file)))
        exit(1);
    PAIR_CHECK(pair, pair_write(file, 0, slice_of(bytes, sizeof bytes), true));
    return file;
}

/* Site 0 looks at the file to offer it, and then to merge what site 1 has written. */
static may_yield void a_mount_keeps_its_lease(struct pair *pair)
{
    struct client *hostile = pair->sites[0]->mounts[1];
    const uint64_t ino = make(pair, 0, CFS_ROOT_INO, "kept", S_IFREG);
    pair_settle(pair);
    serve_recalls(hostile, serve_busy);
    struct client_file *file = write_open(pair, hostile, ino);
    pair_hold(pair, 2 * NS_PER_S);
    PAIR_EXPECT(pair, others_get_through(pair, 0, 20));
    PAIR_EXPECT(pair, applier_of(pair, 0)->stuck_ino == ino);
    PAIR_CHECK(pair, client_release(write_open(pair, mount_of(pair, 1), ino)));
    for (uint32_t i = 0; i < 10; i++) { /* the waits are short now */
        PAIR_EXPECT(pair, others_get_through(pair, i % 2, 6));
        pair_hold(pair, NS_PER_S);
    }
    serve_recalls(hostile, client_serve_recall);
    PAIR_CHECK(pair, client_release(file));
    pair_settle(pair);
    PAIR_EXPECT(pair, applier_of(pair, 0)->stuck_ino == 0);
}

/* ---- tombstones ------------------------------------------------------------------------------ */

/* The file loses "z", whose tombstone is behind all that a look keeps. It gets "z" anew from the
 * other site. If the merge overlooked that tombstone, it would stay and take the name away. */
static may_yield void a_file_has_had_many_names(struct pair *pair)
{
    const uint64_t dir = make(pair, 0, CFS_ROOT_INO, "renamed", S_IFDIR);
    const uint64_t ino = make(pair, 0, dir, "first", S_IFREG);
    const struct client_place last = place_in(dir, "z");
    const struct client_options plain = {.hard = true}; /* a batch would fold the renames */
    struct map_client *map;
    struct site site = {.client = cluster_client_as(pair->sites[0]->cluster, &plain, &map)};
    char names[2][16] = {"first", "z"};
    struct wire_attr attr;
    struct offer offer = {0};
    pair_settle(pair);
    pair_cut_both(pair, true);
    for (uint32_t i = 0; i < RENAMES; i++) {
        const struct client_place from = place_in(dir, names[i % 2]);
        const struct client_place to = place_in(dir, names[!(i % 2)]);
        PAIR_CHECK(pair, client_rename(site.client, &pair_root, &from, &to, 0));
        snprintf(names[i % 2], sizeof names[0], "r%u", i);
    }
    PAIR_CHECK(pair, client_link(mount_of(pair, 1), &pair_root, ino, &last, &attr));
    PAIR_CHECK(pair, site_look(&site, ino, 0, &offer));
    PAIR_EXPECT(pair, offer.head.link_count <= OFFER_LINKS_MAX + 2);
    offer_fini(&offer);
    pair_cut_both(pair, false);
    pair_settle(pair);
    for (uint32_t i = 0; i < 2; i++)
        PAIR_EXPECT(pair,
                    client_lookup(mount_of(pair, i), &pair_root, dir, last.name, &attr) == 0 &&
                        attr.nlink == 2);
}

static may_yield void run_fiber(void *arg)
{
    static may_yield void (*const cases[])(struct pair *) = {
        a_chain_of_directories, files_with_large_attributes, a_mount_keeps_its_lease,
        a_file_has_had_many_names};
    struct pair *pair = arg;
    pair_connect(pair);
    pair_join(pair, 0);
    pair_settle(pair);
    for (uint32_t i = 0; i < ARRAY_COUNT(cases) && !pair->failed; i++) {
        cases[i](pair);
        pair_settle(pair);
    }
    pair_compare(pair);
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}
