/* SPDX-License-Identifier: MIT */
/* Two sites that keep the same tree.
 *
 * Problem. Programs change both sites, and none of them waits for the other site. The line may be
 * cut for weeks. Any node may die at any moment, and a site may lose all that is not on media.
 * After quiet both trees must be equal, inode numbers too. Where both have changed the same thing,
 * the later change stays, and the other one is kept and reported, once.
 *
 * Picture. One node of each site has the line. It is a client of its own cluster: the *applier*.
 * The site that has joined calls the other one, and the two take *turns*:
 *
 *     B  collect --offers--> A  merge, collect --offers--> B  merge, collect --offers--> ...
 *                 <------ bytes of large files, beside the turns, both ways (fetch.c) ------>
 *
 * An *offer* is an inode as it is now, with its marks and receipts (meta/feed.c). To merge it, a
 * site compares it with its own inode, part by part and name by name:
 *
 *     the offer's mark    our mark               what happens
 *     none, or merged     any                    nothing
 *     new                 none, or the offer     take the value, and note a receipt
 *                         has its receipt
 *     new                 later                  nothing. The other site will lose in its turn
 *     new                 earlier                keep and report ours; then as if we had none
 *
 *     A: mark --offer--> B: value, receipt --offer--> A: mark goes --verdict--> B: receipt goes
 *
 * Names have to make a tree, too: merge_name.c and merge_tree.c.
 *
 * Invariants (test/model/sites.pml).
 * S1. What differs between the sites has a mark on one of them that the other has not merged.
 * S2. One site merges at a time, and only what the other one has collected since its own last
 *     merge. So an offer may lack what programs have done since, but no step of an applier.
 * S3. A step is one transaction, and leaves S1 true. Nothing else is remembered: a new attempt, on
 *     whatever node, begins with the two feeds. A higher term shuts the old attempt out (F4).
 * S4. Only what is on media is offered. A receipt goes when the end of its mark is on media.
 * S5. Marks are compared for equality, to know what a site has seen. Clocks only choose the winner.
 *     So a change that follows another one always stays, whatever the clocks say.
 * S6. The site that has the loser ends a conflict. It writes the report, keeps the loser, and only
 *     then takes the winner. Reports and losers are files, which travel as others do. Their numbers
 *     follow from the loser's stamp, so a step that is repeated makes nothing twice.
 * S7. An inode gets a name only with bytes that are at least as new as the name.
 * S8. A repair is a change of the site that makes it, and has marks.
 * S9. A step is refused if the inode's group has had a cold start since the look. What the look has
 *     seen may be lost, and so may what the applier has set since. A receipt would hide that.
 *
 * Limits. One core of each site does all this. Changes of different inodes may arrive in another
 * order than they were made. docs/sites.md has more.
 *
 * Not here. The turns: line.c. What a site had before: seed.c. Why not whole cuts: ADR-0044. */
#include <stdio.h>

#include "base/log.h"
#include "base/mem.h"
#include "map/admin.h"
#include "map/rights.h"
#include "site/site_internal.h"

enum { CLAIM_WIDTH = 32, SEEDS_MAX = 8 };
#define STUCK_NS (10 * NS_PER_S) /* between two lines of the log */

const struct site_stats *site_stats(const struct site *site)
{
    return &site->stats;
}

uint64_t site_wall_ns(const struct site *site)
{
    return map_lease_wall_ns(site->options.lease);
}

void ino_set_add(struct ino_set *set, uint64_t ino)
{
    for (uint32_t i = 0; i < set->count; i++) {
        if (set->all[i] == ino)
            return;
    }
    if (set->count < ARRAY_COUNT(set->all))
        set->all[set->count++] = ino;
}

void site_note_stuck(struct site *site, uint64_t ino, int error)
{
    if (error == 0 && ino != site->stuck_ino)
        return;
    site->stuck_ino = error ? ino : 0;
    site->stuck_error = error;
    if (error == 0 || (site->stuck_ns != 0 && env_now_ns() < site->stuck_ns + STUCK_NS))
        return;
    site->stuck_ns = env_now_ns();
    log_warn("site-merge",
             "ino=%llx error=%s why=\"%s\" effect=\"it differs between the sites, and is "
             "tried again\"",
             (unsigned long long)ino, error_name(error), error_text(error));
}

/* ---- the applier ----------------------------------------------------------------------------- */

static void start_client(struct site *site)
{
    const struct map_view *view = map_client_view(site->options.map);
    const struct rpc_identity *node = rpc_identity(site->options.rpc);
    const struct rpc_identity identity = {.cluster = node->cluster,
                                          .secret = env_entropy_u64() | 1};
    /* hard: no change is given up, so none arrives late. Looks may be (step.c). */
    const struct client_options options = {
        .hard = true, .brief = true, .applies = true, .noatime = true};
    struct net_addr seeds[SEEDS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->header->node_count && count < SEEDS_MAX; i++) {
        if (view->nodes[i].id == node->node || view->nodes[i].voter == MAP_VOTER_FULL)
            map_node_addr(&view->nodes[i], &seeds[count++]);
    }
    struct rpc *rpc = rpc_new(&identity);
    struct map_client *map = map_client_start(rpc, seeds, count, NULL, NULL);
    map_client_set_name(map, "other site");
    site->client = client_new(rpc, map, &options);
    site->squeezer = squeezer_new();
    collector_init(site);
    fetcher_init(site);
}

void site_await_client(struct site *site)
{
    const uint64_t version = map_client_view(site->options.map)->header->version;
    if (!site->client)
        start_client(site);
    struct map_client *map = client_map(site->client);
    for (;;) {
        const uint64_t until_ns = env_now_ns() + NS_PER_S;
        if (map_client_wait_newer(map, version - 1, until_ns) == 0)
            return;
        if (env_now_ns() < until_ns)
            fiber_sleep_until(until_ns); /* all seeds have refused it */
        map_client_poke(map);
    }
}

struct claim {
    struct site *site;
    uint64_t term;
    uint64_t version;
};

static may_yield int claim_group(void *context, uint32_t index)
{
    struct claim *claim = context;
    struct site *site = claim->site;
    struct client_feed_call call = {
        .type = RPC_FEED_CLAIM,
        .group = site_view(site)->groups[index].id,
        .req = {.size = claim->term,
                .mode = rpc_identity(site->options.rpc)->node,
                .change = claim->version},
    };
    int result = client_feed_call(site->client, &call);
    mem_free(call.tail);
    if (result < 0)
        return result;
    site->known_term = MAX(site->known_term, call.rep.cookie);
    return call.rep.eof ? 0 : -ERR_NOT_APPLIER;
}

int site_claim(struct site *site, uint64_t term)
{
    const struct map_view *view = site_view(site);
    struct claim claim = {site, term, view->site->since};
    const struct gather_width width = {"site-claim", CLAIM_WIDTH};
    site->tenure += site->term == 0 || term > site->term + 1; /* G5 in fetch.c */
    int result = gather_each(view->header->meta_groups, width, claim_group, &claim);
    site->term = result == 0 ? term : 0;
    return result;
}

enum wire_site_rest site_rest(const struct site *site)
{
    return site_rest_at(map_client_view(site->options.map), site_wall_ns(site));
}

/* ---- a new site ------------------------------------------------------------------------------ */

/* The first half of the invitation's hash stands for its secret. Who joins replaces the second by
 * his session, so that nobody else may ask again (X5 in map/site.c). */
enum { ASKER_AT = KEY_PRINT_BYTES / 2 };

static bool knows_secret(const struct map_site_settings *settings,
                         const struct wire_site_join_req *req)
{
    uint8_t hash[KEY_PRINT_BYTES];
    key_hash(req->secret, sizeof req->secret, hash);
    return memcmp(hash, settings->invitation, ASKER_AT) == 0;
}

/* The former key goes first: while the map names it, it is good for nothing but the line. */
static may_yield int replace_key(struct site *site, struct map_site_settings *settings,
                                 char text[KEY_TEXT_MAX], uint64_t deadline_ns)
{
    struct map_key key = {.role = KEY_MOUNT,
                          .rights = {.read_only = 1,
                                     .squash = MAP_SQUASH_ALL,
                                     .squash_uid = MAP_ID_OVERFLOW,
                                     .squash_gid = MAP_ID_OVERFLOW}};
    struct key_owner owner;
    struct map_client *map = site->options.map;
    snprintf(key.name, sizeof key.name, "site-%08x", (uint32_t)env_entropy_u64());
    int result = settings->key ? map_client_revoke_key(map, settings->key, deadline_ns) : 0;
    if (result == 0)
        result = map_client_add_key(map, &key, deadline_ns, text);
    if (result == -EEXIST)
        return -ERR_BUSY; /* it was made, and its text was lost with the answer */
    if (result == 0)
        result = key_read(text, &owner);
    if (result == 0)
        settings->key = owner.number;
    return result;
}

static may_yield int admit_site(struct site *site, const struct wire_site_join_req *req,
                                uint64_t session, char key[KEY_TEXT_MAX], uint32_t *ret_number)
{
    const uint64_t deadline_ns = env_now_ns() + SITE_ADMIN_NS;
    const struct map_view *view = map_client_view(site->options.map);
    if (!view)
        return -ERR_BUSY;
    struct map_site_settings settings = view->site->settings;
    const bool again = settings.state == MAP_SITE_PAIRED;
    if ((int32_t)((uint32_t)settings.version - req->after) <= 0)
        return -ERR_BUSY; /* our map is older than the invitation */
    if (!knows_secret(&settings, req))
        return -EACCES;
    if (again != (memcmp(&settings.peer, &req->cluster, sizeof req->cluster) == 0))
        return -EALREADY;
    if (site_wall_ns(site) >= settings.invited_ns) /* also if it was ended: X5 in map/site.c */
        return -EACCES;
    if (again && memcmp(settings.invitation + ASKER_AT, &session, sizeof session) != 0)
        return -EALREADY;
    const uint64_t number = MAX((uint64_t)settings.last_number + !again, req->last_number + 1ull);
    if (number > MAP_SITE_NUMBER_MAX)
        return -ENOSPC;
    int result = replace_key(site, &settings, key, deadline_ns);
    if (result < 0)
        return result;
    settings.state = MAP_SITE_PAIRED;
    settings.peer = req->cluster;
    memcpy(settings.invitation + ASKER_AT, &session, sizeof session);
    settings.last_number = (uint16_t)number;
    settings.addr_count = 0;
    *ret_number = (uint32_t)number;
    return map_client_set_site(site->options.map, &settings, NULL, deadline_ns);
}

static may_yield void serve_join(void *service, struct rpc_request *request)
{
    struct site *site = service;
    struct wire_site_join_rep reply = {0};
    char key[KEY_TEXT_MAX];
    fiber_mutex_lock(&site->join_mutex);
    int result = admit_site(site, request->body, request->peer_session, key, &reply.number);
    fiber_mutex_unlock(&site->join_mutex);
    rpc_reply(request, result == -ESTALE ? -ERR_BUSY : result, &reply,
              slice_of(key, result == 0 ? strlen(key) : 0), (struct buf_slice){0});
}

/* ---- the node -------------------------------------------------------------------------------- */

struct site *site_start(const struct site_options *options)
{
    struct site *site = mem_zalloc(sizeof *site);
    site->options = *options;
    fiber_mutex_init(&site->join_mutex);
    fiber_mutex_init(&site->turn_mutex);
    waitq_init(&site->news);
    rpc_register(options->rpc, RPC_SITE_JOIN, serve_join, site);
    line_start(site);
    return site;
}

void site_map_changed(struct site *site)
{
    if (!map_view_has_site(map_client_view(site->options.map)) && !site->client)
        return;
    waitq_wake_all(&site->news);
    line_map_changed(site);
}
