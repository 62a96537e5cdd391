/* SPDX-License-Identifier: MIT */
#include "pair.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "pinner.h"
#include "site/site_internal.h"

enum { ENTRIES_MAX = 4096, XATTR_BYTES = 1024, FLAPS = 12 };
#define TICK_NS   (250 * NS_PER_MS)
#define SETTLE_NS (600 * NS_PER_S)
#define ADMIN_NS  (60 * NS_PER_S)

const struct client_cred pair_root = {.checked = true};

void pair_fail(struct pair *pair, const char *format, ...)
{
    va_list args;
    if (pair->failed)
        return;
    pair->failed = true;
    printf("seed %llu, at %.3f s: ", (unsigned long long)pair->seed,
           (double)sim_now_ns(pair->sim) / 1e9);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
}

bool pair_check(struct pair *pair, int result, const char *what)
{
    if (result < 0)
        pair_fail(pair, "%s: %s", what, error_name(result));
    return result >= 0;
}

uint32_t pair_below(struct pair *pair, uint32_t bound)
{
    return (uint32_t)random_below(&pair->random, bound);
}

/* ---- the world ------------------------------------------------------------------------------- */

void pair_make_host(struct pair *pair)
{
    pair->host = cluster_host(pair->all[0].cluster, 2);
    sim_node_set_site(pair->host, SIM_SITE_ANY);
    struct sim_net_config net = *sim_net_config(pair->sim);
    net.far_ns = 50 * NS_PER_MS;
    net.far_bytes_per_us = 20;
    sim_net_configure(pair->sim, &net);
}

static bool run(struct pair *pair, uint64_t seed, uint32_t site_count, bool mixed, fiber_fn fn)
{
    *pair = (struct pair){
        .seed = seed, .site_count = site_count, .sites = {&pair->all[0], &pair->all[1]}};
    random_init(&pair->random, seed);
    for (uint32_t i = 0; i < PAIR_SITES; i++)
        pair->all[i].cluster = &pair->clusters[i];
    if (mixed)
        cluster_start_previous(pair->all[0].cluster, seed, PAIR_NODES, 2, 0);
    else
        cluster_start(pair->all[0].cluster, seed, PAIR_NODES, 2);
    pair->sim = pair->all[0].cluster->sim;
    for (uint32_t i = 1; i < site_count; i++)
        cluster_start_beside(pair->all[i].cluster, pair->sim, i, PAIR_NODES, 2, false);
    pair_make_host(pair);
    reactor_spawn(sim_node_reactor(pair->host), "test", fn, pair);
    if (!cluster_run_until_set(pair->sim, &pair->done, UINT64_MAX / 2))
        pair_fail(pair, "the test hangs");
    sim_run_for(pair->sim, 2 * NS_PER_S);
    for (uint32_t i = 0; i < MIN(site_count, 2u) && !pair->failed; i++) {
        struct fsck_counts counts;
        if (cluster_fsck(pair->sites[i]->cluster, false, &counts) > 0)
            pair_fail(pair, "fsck of site %u", i);
    }
    cluster_free(pair->all[0].cluster);
    return !pair->failed;
}

bool pair_run(struct pair *pair, uint64_t seed, uint32_t site_count, fiber_fn fn)
{
    return run(pair, seed, site_count, false, fn);
}

bool pair_run_mixed(struct pair *pair, uint64_t seed, fiber_fn fn)
{
    return run(pair, seed, 2, true, fn);
}

void pair_connect(struct pair *pair)
{
    char authority[KEY_TEXT_MAX], keys[PAIR_SITES][KEY_TEXT_MAX];
    const char *texts[PAIR_SITES];
    struct map_client *map;
    for (uint32_t i = 0; i < pair->site_count; i++) {
        cluster_authority(pair->all[i].cluster, authority);
        PAIR_CHECK(pair, key_new(authority, KEY_NODE, keys[i]));
        texts[i] = keys[i];
    }
    PAIR_CHECK(pair, net_use_keys(texts, pair->site_count));
    for (uint32_t i = 0; i < pair->site_count * PAIR_MOUNTS; i++) {
        struct pair_site *site = &pair->all[i / PAIR_MOUNTS];
        const struct client_options options = {.hard = true, .delegates = true, .noatime = true};
        site->mounts[i % PAIR_MOUNTS] = cluster_client_as(site->cluster, &options, &map);
        if (pinner_is_in(pair->seed))
            pinner_start(site->mounts[i % PAIR_MOUNTS]);
        PAIR_CHECK(pair, map_client_wait_newer(map, 0, env_now_ns() + ADMIN_NS));
    }
}

/* An invitation lasts for an hour by the servers' clocks. */
static may_yield bool prolong(struct pair *pair, struct map_client *map)
{
    struct map_site_settings settings = map_client_view(map)->site->settings;
    settings.invited_ns += 24 * SITE_INVITED_NS;
    return PAIR_CHECK(pair, map_client_set_site(map, &settings, NULL, env_now_ns() + ADMIN_NS));
}

void pair_join(struct pair *pair, uint32_t inviter)
{
    const struct pair_site *host = pair->sites[inviter];
    struct site_invitation invitation;
    struct net_addr addrs[PAIR_NODES];
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        map_node_addr(&host->cluster->map_nodes[i], &addrs[i]);
    if (!PAIR_CHECK(pair,
                    site_invite(client_map(host->mounts[0]), env_now_ns() + ADMIN_NS, &invitation)))
        return;
    if (pair->clocks_jump && !prolong(pair, client_map(host->mounts[0])))
        return;
    invitation.asker = ~invitation.secret[0] | 1;
    /* It gives up when no address has answered. An operator tries again then. */
    const uint64_t end_ns = env_now_ns() + ADMIN_NS;
    int result;
    while ((result = site_join(pair->sites[1 - inviter]->mounts[0], &invitation, addrs, PAIR_NODES,
                               end_ns)) == -ERR_TIMED_OUT ||
           result == -ERR_CONN_REFUSED) {
        if (env_now_ns() >= end_ns)
            break;
        fiber_sleep(NS_PER_S);
    }
    pair_check(pair, result, "site_join");
}

void pair_cut(struct pair *pair, uint32_t from, bool on)
{
    const struct cluster *here = pair->sites[from]->cluster,
                         *there = pair->sites[1 - from]->cluster;
    for (uint32_t i = 0; i < here->node_count * there->node_count; i++)
        sim_partition_one_way(here->members[i / there->node_count].sim_node,
                              there->members[i % there->node_count].sim_node, on);
}

void pair_cut_both(struct pair *pair, bool on)
{
    pair_cut(pair, 0, on);
    pair_cut(pair, 1, on);
}

void pair_harm_line(struct pair *pair, enum pair_line how, uint32_t from)
{
    const struct cluster *here = pair->sites[from]->cluster,
                         *there = pair->sites[1 - from]->cluster;
    struct sim_net_config net = *sim_net_config(pair->sim);
    net.far_ns = (how == PAIR_LINE_SLOW ? 400 : 1 + pair_below(pair, 60)) * NS_PER_MS;
    net.far_bytes_per_us = how == PAIR_LINE_SLOW ? 1 : 20;
    sim_net_configure(pair->sim, &net);
    if (how == PAIR_LINE_CUT || how == PAIR_LINE_CUT_TOO)
        pair_cut_both(pair, true);
    if (how == PAIR_LINE_ONE_WAY)
        pair_cut(pair, from, true);
    for (uint32_t i = 0; how == PAIR_LINE_FLAPS && i < FLAPS; i++) {
        pair_cut_both(pair, i % 2 == 0);
        sim_reset_conns(here->members[i % here->node_count].sim_node,
                        there->members[pair_below(pair, there->node_count)].sim_node);
        pair_hold(pair, pair_below(pair, 900) * NS_PER_MS);
    }
}

void pair_hold(struct pair *pair, uint64_t duration_ns)
{
    const uint64_t end_ns = env_now_ns() + duration_ns;
    do {
        for (uint32_t i = 0; i < pair->site_count * PAIR_NODES; i++) {
            struct cluster *cluster = pair->all[i / PAIR_NODES].cluster;
            const struct cluster_member *member = &cluster->members[i % PAIR_NODES];
            if (pair->all[i / PAIR_NODES].is_left_alone)
                continue;
            if (member->fenced && sim_node_up(member->sim_node))
                cluster_crash(cluster, i % PAIR_NODES);
            if (!sim_node_up(member->sim_node))
                cluster_restart(cluster, i % PAIR_NODES);
        }
        fiber_sleep_until(MIN(env_now_ns() + TICK_NS, end_ns));
    } while (env_now_ns() < end_ns);
}

/* ---- feeds ----------------------------------------------------------------------------------- */

static may_yield void print_rows(struct client *client, uint64_t ino)
{
    struct site site = {.client = client};
    struct offer offer;
    if (site_look(&site, ino, 0, &offer) < 0)
        return;
    printf("  %llx mode %o nlink %u size %llu state %x\n", (unsigned long long)ino, offer.head.mode,
           offer.head.nlink, (unsigned long long)offer.head.size, offer.head.state);
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (offer.head.marks[part] || offer.head.receipts[part])
            printf("    part %u mark %llu receipt %llu\n", part,
                   (unsigned long long)offer.head.marks[part],
                   (unsigned long long)offer.head.receipts[part]);
    }
    for (const struct offer_link *link = offer.links; link < offer.links + offer.head.link_count;
         link++)
        printf("    %llx/%.*s flags %x mark %llu receipt %llu\n", (unsigned long long)link->dir,
               (int)link->name.bytes, (const char *)link->name.data, link->flags,
               (unsigned long long)link->mark, (unsigned long long)link->receipt);
    offer_fini(&offer);
}

static may_yield bool feeds_are_empty(struct client *client, bool prints)
{
    bool is_empty = !map_view_is_unseeded(map_client_view(client_map(client)));
    for (uint32_t i = 0; i < map_client_view(client_map(client))->header->meta_groups; i++) {
        struct client_feed_call call = {.type = RPC_FEED_LIST, .group = i + 1};
        is_empty &= client_feed_call(client, &call) == 0 && call.rep.tail_bytes == 0;
        for (uint32_t at = 0; prints && call.tail && at < call.rep.tail_bytes / 8; at++)
            print_rows(client, ((uint64_t *)(void *)call.tail)[at]);
        mem_free(call.tail);
    }
    return is_empty;
}

void pair_settle(struct pair *pair)
{
    const uint64_t end_ns = env_now_ns() + SETTLE_NS;
    struct client *first = pair->sites[0]->mounts[0], *second = pair->sites[1]->mounts[0];
    while (!pair->failed && env_now_ns() < end_ns) {
        pair_hold(pair, TICK_NS);
        if (feeds_are_empty(first, false) && feeds_are_empty(second, false) &&
            feeds_are_empty(first, false))
            return;
    }
    if (pair->failed)
        return;
    for (uint32_t i = 0; i < 2; i++) {
        printf("site %u:\n", i);
        (void)feeds_are_empty(pair->sites[i]->mounts[0], true);
    }
    pair_fail(pair, "the feeds do not become empty");
}

/* ---- trees ----------------------------------------------------------------------------------- */

char *pair_read(struct client *client, uint64_t ino, uint64_t *ret_bytes)
{
    struct client_file *file;
    char *bytes = NULL;
    int result = client_open(client, &site_reader, ino, &file);
    if (result < 0)
        return NULL;
    *ret_bytes = 0;
    do {
        struct client_data data;
        result = client_read(file, *ret_bytes, CLIENT_IO_MAX, &data);
        if (result < 0)
            break;
        bytes = realloc(bytes, *ret_bytes + data.bytes + 1);
        client_data_copy(&data, bytes + *ret_bytes);
        *ret_bytes += data.bytes;
        bytes[*ret_bytes] = 0;
        result = data.bytes == CLIENT_IO_MAX;
        client_data_fini(&data);
    } while (result == 1);
    (void)client_release(file); /* nothing was written */
    if (result == 0)
        return bytes;
    free(bytes);
    return NULL;
}

int pair_write(struct client_file *file, uint64_t offset, struct slice bytes, bool appends)
{
    struct buf *buf = buf_new(bytes.bytes);
    const struct buf_slice all = {buf, 0, bytes.bytes};
    memcpy(buf->data, bytes.data, bytes.bytes);
    int result = appends ? client_append(file, all, false) : client_write(file, offset, all);
    buf_put(buf);
    return MIN(result, 0);
}

struct name {
    char text[META_NAME_MAX + 1];
    uint64_t ino;
};

static int name_order(const void *a, const void *b)
{
    return strcmp(a, b);
}

static may_yield int list(struct client *client, uint64_t dir, struct name *names)
{
    struct client_readdir what = {.dir = dir, .bytes = 16 << 10};
    int count = 0;
    for (bool eof = false; !eof;) {
        struct client_dir_page page;
        struct client_dirent entry;
        int result = client_readdir(client, &pair_root, &what, &page);
        if (result < 0)
            return result;
        for (; client_dir_next(&page, &entry) == 1 && count < ENTRIES_MAX; count++) {
            snprintf(names[count].text, sizeof names->text, "%.*s", (int)entry.name.bytes,
                     (const char *)entry.name.data);
            names[count].ino = entry.ino;
        }
        what.cookie = page.cookie;
        eof = page.eof;
        client_dir_page_fini(&page);
    }
    qsort(names, (size_t)count, sizeof *names, name_order);
    return count;
}

struct walk {
    struct pair *pair;
    struct client *client;
    pair_visit_fn fn;
    void *context;
    char path[PAIR_PATH_MAX];
};

/* The length of a path bounds the recursion. */
static may_yield void walk_dir(struct walk *walk, uint64_t dir)
{
    struct name *names = malloc(ENTRIES_MAX * sizeof *names);
    const size_t end = strlen(walk->path);
    const int count = list(walk->client, dir, names);
    PAIR_CHECK(walk->pair, count);
    for (int i = 0; i < count && end + 2 + META_NAME_MAX < PAIR_PATH_MAX; i++) {
        struct wire_attr attr;
        snprintf(walk->path + end, PAIR_PATH_MAX - end, "/%s", names[i].text);
        if (!PAIR_CHECK(walk->pair, client_getattr(walk->client, &pair_root, names[i].ino, &attr)))
            break;
        walk->fn(walk->context, walk->client, walk->path, &attr);
        if (S_ISDIR(attr.mode))
            walk_dir(walk, attr.ino);
    }
    walk->path[end] = 0;
    free(names);
}

void pair_walk(struct pair *pair, struct client *client, pair_visit_fn fn, void *context)
{
    struct walk walk = {pair, client, fn, context, ""};
    walk_dir(&walk, CFS_ROOT_INO);
}

struct description {
    const struct pair *pair;
    FILE *file;
    bool only_sent; /* what is not sent to the other site is left out */
};

static may_yield void describe(void *context, struct client *client, const char *path,
                               const struct wire_attr *attr)
{
    const struct description *description = context;
    const char *unread = description->pair->unread;
    const bool reads = S_ISREG(attr->mode) && !(unread && strstr(path, unread) == path);
    FILE *file = description->file;
    const struct map_view *view = map_client_view(client_map(client));
    char names[XATTR_BYTES], value[XATTR_BYTES];
    struct client_bytes all = {names, sizeof names, 0};
    uint64_t bytes = 0;
    if (description->only_sent && !map_view_sends_inode(view, attr->ino, attr->volume))
        return;
    const bool has_links = !description->only_sent || map_view_sends(view, attr->volume);
    const uint32_t nlink = has_links ? attr->nlink : 0;
    const bool is_volume = map_view_volume(view, attr->volume)->root == attr->ino;
    char *content = reads ? pair_read(client, attr->ino, &bytes) : NULL;
    fprintf(file,
            "%s ino %llx mode %o nlink %u owner %u:%u mtime %llu flags %x volume %d size %llu hash "
            "%llx",
            path, (unsigned long long)attr->ino, attr->mode, nlink, attr->uid, attr->gid,
            (unsigned long long)attr->mtime.ns, attr->flags & ATTR_FIXED, is_volume,
            (unsigned long long)attr->size,
            content ? (unsigned long long)hash_bytes(content, bytes, 0) : 0ull);
    free(content);
    if (client_listxattr(client, &pair_root, attr->ino, &all) < 0)
        all.bytes = 0;
    for (const char *name = names; name < names + all.bytes; name += strlen(name) + 1) {
        struct client_bytes one = {value, sizeof value, 0};
        if (client_getxattr(client, &pair_root, attr->ino, slice_of(name, strlen(name)), &one) == 0)
            fprintf(file, " %s=%llx", name, (unsigned long long)hash_bytes(value, one.bytes, 0));
    }
    if (strstr(path, "/.site-") && !strstr(path, SITE_CONFLICTS_NAME))
        fprintf(file, " parked at %s", path);
    fprintf(file, "\n");
}

static may_yield char *describe_tree(struct pair *pair, struct client *client, uint64_t dir,
                                     bool only_sent)
{
    char *text;
    size_t bytes;
    struct description description = {pair, open_memstream(&text, &bytes), only_sent};
    struct walk walk = {pair, client, describe, &description, ""};
    walk_dir(&walk, dir);
    fclose(description.file);
    return text;
}

char *pair_describe(struct pair *pair, struct client *client, uint64_t dir)
{
    return describe_tree(pair, client, dir, false);
}

void pair_expect_same(struct pair *pair, const char *one, const char *other, const char *what)
{
    size_t at = 0;
    for (size_t i = 0; one[i] != 0 && one[i] == other[i]; i++)
        at = one[i] == '\n' ? i + 1 : at;
    if (strcmp(one, other) != 0)
        pair_fail(pair, "%s:\n%.*s\n%.*s", what, (int)strcspn(one + at, "\n"), one + at,
                  (int)strcspn(other + at, "\n"), other + at);
}

void pair_compare(struct pair *pair)
{
    char *texts[2];
    for (uint32_t i = 0; i < 2; i++)
        texts[i] = describe_tree(pair, pair->sites[i]->mounts[1], CFS_ROOT_INO, true);
    pair_expect_same(pair, texts[0], texts[1], "the trees differ");
    const char *parked = strstr(texts[0], " parked");
    if (parked)
        pair_fail(pair, "an inode is still%.80s", parked);
    free(texts[0]);
    free(texts[1]);
}

static struct {
    struct pair *pair;
    fiber_fn fn;
} test;

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    return pair_run(test.pair, seed, 2, test.fn);
}

int pair_test_main(int argc, char **argv, uint64_t usual, struct pair *pair, fiber_fn fn)
{
    test.pair = pair;
    test.fn = fn;
    return cluster_test_main(argc, argv, usual, run_seed);
}
