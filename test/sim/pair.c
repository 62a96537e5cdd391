/* SPDX-License-Identifier: MIT */
#include "pair.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cluster_fsck.h"
#include "site/site_internal.h"

enum { ENTRIES_MAX = 4096, XATTR_BYTES = 1024 };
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

/* ---- the world ------------------------------------------------------------------------------- */

static bool is_done(void *context)
{
    return ((struct pair *)context)->done;
}

static bool run(struct pair *pair, uint64_t seed, uint32_t site_count, bool mixed, fiber_fn fn)
{
    *pair = (struct pair){
        .seed = seed, .site_count = site_count, .sites = {&pair->all[0], &pair->all[1]}};
    random_init(&pair->random, seed);
    if (mixed)
        cluster_start_previous(&pair->all[0].cluster, seed, PAIR_NODES, 2, 0);
    else
        cluster_start(&pair->all[0].cluster, seed, PAIR_NODES, 2);
    pair->sim = pair->all[0].cluster.sim;
    for (uint32_t i = 1; i < site_count; i++)
        cluster_start_beside(&pair->all[i].cluster, pair->sim, i, PAIR_NODES);
    pair->host = cluster_host(&pair->all[0].cluster, 2);
    sim_node_set_site(pair->host, SIM_SITE_ANY);
    struct sim_net_config net = *sim_net_config(pair->sim);
    net.far_ns = 50 * NS_PER_MS;
    net.far_bytes_per_us = 20;
    sim_net_configure(pair->sim, &net);
    reactor_spawn(sim_node_reactor(pair->host), "test", fn, pair);
    if (!sim_run_until(pair->sim, is_done, pair, UINT64_MAX / 2))
        pair_fail(pair, "the test hangs");
    sim_run_for(pair->sim, 2 * NS_PER_S);
    for (uint32_t i = 0; i < MIN(site_count, 2u) && !pair->failed; i++) {
        struct fsck_counts counts;
        if (cluster_fsck(&pair->sites[i]->cluster, false, &counts) > 0)
            pair_fail(pair, "fsck of site %u", i);
    }
    cluster_free(&pair->all[0].cluster);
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
        cluster_authority(&pair->all[i].cluster, authority);
        PAIR_CHECK(pair, key_new(authority, KEY_NODE, keys[i]));
        texts[i] = keys[i];
    }
    PAIR_CHECK(pair, net_use_keys(texts, pair->site_count));
    for (uint32_t i = 0; i < pair->site_count * PAIR_MOUNTS; i++) {
        struct pair_site *site = &pair->all[i / PAIR_MOUNTS];
        const struct client_options options = {.hard = true, .delegates = true, .noatime = true};
        site->mounts[i % PAIR_MOUNTS] = cluster_client_as(&site->cluster, &options, &map);
        PAIR_CHECK(pair, map_client_wait_newer(map, 0, env_now_ns() + ADMIN_NS));
    }
}

void pair_join(struct pair *pair, uint32_t inviter)
{
    const struct pair_site *host = pair->sites[inviter];
    struct site_invitation invitation;
    struct net_addr addrs[PAIR_NODES];
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        map_node_addr(&host->cluster.map_nodes[i], &addrs[i]);
    if (!PAIR_CHECK(pair,
                    site_invite(client_map(host->mounts[0]), env_now_ns() + ADMIN_NS, &invitation)))
        return;
    PAIR_CHECK(pair, site_join(pair->sites[1 - inviter]->mounts[0], &invitation, addrs, PAIR_NODES,
                               env_now_ns() + ADMIN_NS));
}

void pair_cut(struct pair *pair, uint32_t from, bool on)
{
    for (uint32_t i = 0; i < PAIR_NODES * PAIR_NODES; i++)
        sim_partition_one_way(pair->sites[from]->cluster.members[i / PAIR_NODES].sim_node,
                              pair->sites[1 - from]->cluster.members[i % PAIR_NODES].sim_node, on);
}

void pair_hold(struct pair *pair, uint64_t duration_ns)
{
    const uint64_t end_ns = env_now_ns() + duration_ns;
    do {
        for (uint32_t i = 0; i < pair->site_count * PAIR_NODES; i++) {
            struct cluster *cluster = &pair->all[i / PAIR_NODES].cluster;
            const struct cluster_member *member = &cluster->members[i % PAIR_NODES];
            if (pair->all[i / PAIR_NODES].is_gone)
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
    pair_fail(pair, "the feeds do not become empty");
    for (uint32_t i = 0; i < 2; i++) {
        printf("site %u:\n", i);
        (void)feeds_are_empty(pair->sites[i]->mounts[0], true);
    }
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

static may_yield void describe(void *context, struct client *client, const char *path,
                               const struct wire_attr *attr)
{
    const struct map_view *view = map_client_view(client_map(client));
    char names[XATTR_BYTES], value[XATTR_BYTES];
    struct client_bytes all = {names, sizeof names, 0};
    uint64_t bytes = 0;
    if (!map_view_sends_inode(view, attr->ino, attr->volume))
        return;
    char *content = S_ISREG(attr->mode) ? pair_read(client, attr->ino, &bytes) : NULL;
    fprintf(context,
            "%s ino %llx mode %o nlink %u owner %u:%u mtime %llu flags %x volume %d size %llu hash "
            "%llx",
            path, (unsigned long long)attr->ino, attr->mode,
            map_view_sends(view, attr->volume) ? attr->nlink : 0, attr->uid, attr->gid,
            (unsigned long long)attr->mtime.ns, attr->flags & ATTR_FIXED,
            map_view_volume(view, attr->volume)->root == attr->ino, (unsigned long long)attr->size,
            content ? (unsigned long long)hash_bytes(content, bytes, 0) : 0ull);
    free(content);
    if (client_listxattr(client, &pair_root, attr->ino, &all) < 0)
        all.bytes = 0;
    for (const char *name = names; name < names + all.bytes; name += strlen(name) + 1) {
        struct client_bytes one = {value, sizeof value, 0};
        if (client_getxattr(client, &pair_root, attr->ino, slice_of(name, strlen(name)), &one) == 0)
            fprintf(context, " %s=%llx", name, (unsigned long long)hash_bytes(value, one.bytes, 0));
    }
    if (strstr(path, "/.site-") && !strstr(path, SITE_CONFLICTS_NAME))
        fprintf(context, " parked at %s", path);
    fprintf(context, "\n");
}

void pair_compare(struct pair *pair)
{
    char *texts[2];
    size_t bytes, at = 0;
    for (uint32_t i = 0; i < 2; i++) {
        FILE *file = open_memstream(&texts[i], &bytes);
        pair_walk(pair, pair->sites[i]->mounts[1], describe, file);
        fclose(file);
    }
    for (size_t i = 0; texts[0][i] != 0 && texts[0][i] == texts[1][i]; i++)
        at = texts[0][i] == '\n' ? i + 1 : at;
    if (strcmp(texts[0], texts[1]) != 0)
        pair_fail(pair, "the trees differ:\n%.*s\n%.*s", (int)strcspn(texts[0] + at, "\n"),
                  texts[0] + at, (int)strcspn(texts[1] + at, "\n"), texts[1] + at);
    const char *parked = strstr(texts[0], " parked");
    if (parked)
        pair_fail(pair, "an inode is still%.80s", parked);
    free(texts[0]);
    free(texts[1]);
}
