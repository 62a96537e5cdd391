/* SPDX-License-Identifier: MIT */
/* Backups: the bucket alone is enough to bring the cluster back.
 *
 * Problem. Blobs are of no use without the rows that lead to them. These rows lie in thousands of
 * groups, and change all the time. The bucket needs a state of all groups that has existed. No
 * program may wait for that, and the cost must follow from what has changed.
 *
 * Way. Each target writes a *chain* of objects: all rows of the groups that it leads, and then each
 * change, with a stamp (chain.c). A change that depends on another one has the later stamp
 * (net/stamp.c). So all changes up to a stamp are a *cut*: a state that a loss of all power could
 * have left. Open transactions end after a restore as they do after that.
 *
 * The primary of the first group coordinates. One round:
 *
 *     1. a root names a chain for each target that needs one
 *     2. all targets scan the groups that their chains lack
 *     3. the cut is now; all targets upload their rows up to it
 *     4. a root has the cut, the map, and the chain of each group
 *     5. chains go that no cut needs any more
 *
 * Invariants (test/model/backup.pml).
 * K1. A target answers for a cut when its stamps have passed the cut, and all its earlier rows have
 *     been read back from the bucket.
 * K2. A group counts only if its scan ended before the cut, and the target has led it ever since
 *     the scan began. A root has a cut only if all groups count.
 * K3. The *floor* is the cut before the newest one. Blobs and chains are deleted only if they died
 *     before it. So the root before the newest one is whole too, and one bad PUT does no harm.
 * K4. Old data that are rewritten lie in a pack without a blob for a moment. No cut is made then.
 *     A target begins no rewrite from a round's first request until it has answered for the cut.
 * K5. A chain is in a root before its first segment, and one process writes it, once. So no object
 *     is unknown, and no segment's name is used twice.
 * K6. A bucket that fails delays cuts and deletes, and nothing else.
 * K7. A cluster makes no round after one that was restored from it has claimed the bucket. So old
 *     servers that start again write no root, and learn no floor.
 * K8. A coordinator that has lost the first group reads the roots again, even if it has the group
 *     back before its request has ended. Its own root would undo the cuts of another one.
 *
 * Failures. A target dies, or a group gets another primary: the round fails, and the next one scans
 * what is missing. The coordinator changes: the new one reads the roots, and begins new chains.
 *
 * Limits. A cut has no file data. What had not reached a blob by then is lost with the cluster, and
 * a restore names those files (restore.c). */
#include <stdio.h>

#include "backup/backup_internal.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"

#define LOOK_NS  NS_PER_S
#define RETRY_NS (2 * NS_PER_S)
#define PAUSE_NS (100 * NS_PER_MS)
#define STEP_NS  (60 * NS_PER_S)  /* for a target's answer; its work goes on afterwards */
#define LATE_NS  (600 * NS_PER_S) /* beyond the period: status warns */
enum { ASK_FIBERS = 64 };

struct round {
    struct backup *backup;
    struct map_view *map;
    uint64_t cut;
    uint64_t map_version;             /* the newest that a target has */
    struct disk_backup_group *groups; /* by index in the map; chain 0: nobody has it whole */
};

/* The bucket for which this target coordinates, by its map; or 0. */
static uint32_t bucket_to_serve(const struct backup *backup)
{
    const struct map_view *view = map_client_view(backup->options.map);
    const bool is_named =
        view && view->groups[0].primary == rpc_identity(backup->options.rpc)->node;
    return is_named ? map_view_backup_bucket(view) : 0;
}

/* The same, and its lease shows that nobody else does. */
static bool coordinates(const struct backup *backup)
{
    const uint32_t first = map_client_view(backup->options.map)->groups[0].id;
    struct group *group;
    return bucket_to_serve(backup) == backup->bucket && !backup->deposed &&
           group_find_serving(backup->options.host, MAP_GROUP_META, first, 0, false, &group) == 0;
}

static uint64_t period_ns(const struct backup *backup)
{
    return map_view_bucket(map_client_view(backup->options.map), backup->bucket)->place.backup_s *
           NS_PER_S;
}

/* A former coordinator has one PUT under way at most (K3). */
static may_yield int write_root(struct round *round, struct backup_root *root)
{
    if (!coordinates(round->backup))
        return -ERR_NOT_PRIMARY;
    return root_write(&round->backup->folder, root, rpc_stamp(round->backup->options.rpc));
}

/* ---- chains ---------------------------------------------------------------------------------- */

/* Step 1. A former coordinator may have ended chains that its last root does not tell of. */
static may_yield int renew_chains(struct round *round)
{
    struct backup *backup = round->backup;
    struct backup_root *root = backup->root;
    const uint64_t now = rpc_stamp(backup->options.rpc);
    const uint32_t before = root->head.chain_count;
    bool has_chain[MAP_NODES_MAX + 1] = {0};
    for (struct disk_backup_chain *chain = root->chains; chain < root->chains + before; chain++) {
        const struct map_node *node = map_view_node(round->map, chain->target);
        if (chain->ended != 0)
            continue;
        if (node && node->state == MAP_NODE_UP && node->incarnation == chain->incarnation &&
            chain->born > backup->began)
            has_chain[node->id] = true;
        else
            chain->ended = now;
    }
    for (uint32_t i = 0; i < round->map->header->node_count; i++) {
        const struct map_node *node = &round->map->nodes[i];
        if (node->state == MAP_NODE_UP && !has_chain[node->id] &&
            root->head.chain_count < BACKUP_CHAINS_MAX)
            root->chains[root->head.chain_count++] =
                (struct disk_backup_chain){.id = env_entropy_u64() | 1,
                                           .incarnation = node->incarnation,
                                           .born = now,
                                           .target = node->id};
    }
    int result = root->head.chain_count > before ? write_root(round, root) : 0;
    if (result < 0)
        root->head.chain_count = before; /* K5 */
    return result;
}

/* Stamps cannot tell that: a coordinator whose clock was wrong may have ended the chain. */
static bool is_in_newest_cut(const struct backup_root *root, const struct disk_backup_chain *chain)
{
    for (uint32_t i = 0; root->map && i < root->map->header->group_count; i++) {
        if (root->groups[i].chain == chain->id)
            return true;
    }
    return false;
}

/* Step 5. A chain that began after the newest cut, and ended long ago, is in no cut either. */
static may_yield void delete_chains(struct round *round)
{
    struct backup_root *root = round->backup->root;
    const uint64_t now = rpc_stamp(round->backup->options.rpc);
    for (uint32_t i = root->head.chain_count; i-- > 0;) {
        const struct disk_backup_chain *chain = &root->chains[i];
        const bool needed = chain->ended >= root->head.floor && chain->born < round->backup->tried;
        if (chain->ended == 0 || needed || now < chain->ended + OBJECT_LATE_NS + LATE_NS ||
            is_in_newest_cut(root, chain))
            continue;
        if (!coordinates(round->backup) || folder_delete_chain(&round->backup->folder, chain) < 0)
            return;
        root->chains[i] = root->chains[--root->head.chain_count];
    }
}

/* ---- a cut ----------------------------------------------------------------------------------- */

static int take_answer(struct round *round, const struct rpc_call *call,
                       struct disk_backup_chain *chain)
{
    struct wire_backup_part_rep reply;
    struct disk_backup_group row;
    if (!rpc_reply_body(call, &reply, sizeof reply, NULL))
        return -ERR_CORRUPT_WIRE;
    chain->segments = reply.segments;
    round->map_version = MAX(round->map_version, reply.map_version);
    for (size_t at = 0; at + sizeof row <= call->reply->payload_bytes; at += sizeof row) {
        memcpy(&row, call->reply->payload->data + at, sizeof row);
        const struct map_group *group = map_view_group(round->map, row.group);
        if (group)
            round->groups[group - round->map->groups] = row;
    }
    return 0;
}

/* A target that fails may lead no group, so only the groups decide. */
static may_yield int ask_target(void *context, uint32_t index)
{
    struct round *round = context;
    struct backup *backup = round->backup;
    struct disk_backup_chain *chain = &backup->root->chains[index];
    const struct wire_backup_part_req body = {.chain = *chain,
                                              .cut = round->cut,
                                              .floor = backup->root->head.floor,
                                              .bucket = backup->bucket};
    const uint64_t end_ns = env_now_ns() + STEP_NS;
    struct net_addr addr;
    int result = -ERR_BUSY;
    while (chain->ended == 0 && result == -ERR_BUSY && env_now_ns() < end_ns) {
        struct rpc_call call = {.type = RPC_BACKUP_PART,
                                .body = &body,
                                .deadline_ns = env_now_ns() + 2 * BACKUP_ANSWER_NS};
        map_node_addr(map_view_node(round->map, chain->target), &addr);
        result = rpc_call(backup->options.rpc, &addr, &call);
        if (result >= 0)
            result = take_answer(round, &call, chain);
        rpc_call_fini(&call);
        if (result == -ESTALE)
            chain->ended = rpc_stamp(backup->options.rpc);
        if (result == -ERR_BUSY)
            fiber_sleep(PAUSE_NS);
    }
    return 0;
}

/* Steps 2 and 3. -ERR_BUSY: some group does not count (K2). */
static may_yield int ask_targets(struct round *round, uint64_t cut)
{
    const uint32_t count = round->map->header->group_count;
    round->cut = cut;
    memset(round->groups, 0, count * sizeof round->groups[0]);
    (void)gather_each(round->backup->root->head.chain_count,
                      (struct gather_width){"backup-ask", ASK_FIBERS}, ask_target, round);
    for (uint32_t i = 0; i < count; i++) {
        if (round->groups[i].chain == 0)
            return -ERR_BUSY;
    }
    return 0;
}

/* Maps from before and after the cut agree on all that rows depend on. */
static bool maps_agree(const struct map_view *one, const struct map_view *other)
{
    const uint32_t volumes = one->header->volume_count;
    return one->header->group_count == other->header->group_count &&
           volumes == other->header->volume_count &&
           memcmp(one->volumes, other->volumes, volumes * sizeof one->volumes[0]) == 0;
}

/* Step 4. The map is one from after the cut, so no row has a later epoch. */
static may_yield int publish(struct round *round)
{
    struct backup *backup = round->backup;
    struct map_client *maps = backup->options.map;
    if (map_client_wait_newer(maps, round->map_version - 1, env_now_ns() + BACKUP_ANSWER_NS) < 0 ||
        !maps_agree(round->map, map_client_view(maps)))
        return -ERR_BUSY;
    struct backup_root next = *backup->root;
    next.map = map_client_view(maps);
    for (uint32_t i = 0; i < next.map->header->bucket_count; i++) {
        if (!map_bucket_open(&next.map->buckets[i], backup->options.authority, &next.secrets[i]))
            return -ERR_CORRUPT_DISK;
    }
    map_view_put(round->map);
    round->map = map_view_get(next.map);
    next.groups = round->groups;
    next.head.floor =
        PLANT(BACKUP_FLOOR_EARLY) ? round->cut : MIN(next.head.cut, round->cut); /* K3 */
    next.head.cut = backup->tried = round->cut;
    int result = write_root(round, &next);
    if (result < 0)
        return result;
    round->map = backup->root->map; /* the round frees those of the cut before */
    round->groups = backup->root->groups;
    *backup->root = next;
    return 0;
}

static may_yield int make_cut(struct round *round)
{
    round->map = map_view_get(map_client_view(round->backup->options.map));
    round->groups = mem_alloc(round->map->header->group_count * sizeof round->groups[0]);
    int result = renew_chains(round);
    if (result == 0)
        result = ask_targets(round, 0);
    if (result == 0)
        result = ask_targets(round, rpc_stamp(round->backup->options.rpc));
    if (result == 0)
        result = publish(round);
    map_view_put(round->map);
    mem_free(round->groups);
    waitq_wake_all(&round->backup->moved);
    delete_chains(round);
    return result;
}

/* ---- the fiber ------------------------------------------------------------------------------- */

static bool is_due(const struct backup *backup)
{
    const uint64_t now = rpc_stamp(backup->options.rpc), cut = backup->root->head.cut;
    return cut < backup->asked || cut + period_ns(backup) <= now || cut > now;
}

/* K7. -EUSERS: the bucket is another cluster's now. */
static may_yield int check_claims(struct backup *backup)
{
    const struct map_view *view = map_client_view(backup->options.map);
    const uint32_t restores = map_view_bucket(view, backup->bucket)->place.restores;
    const struct format_uuid cluster = view->header->cluster;
    const struct folder_name ours = folder_claim(&backup->folder, restores);
    const struct folder_name next = folder_claim(&backup->folder, restores + 1);
    int result = folder_has(&backup->folder, &next);
    if (result != 0 || restores == 0 || backup->root)
        return result == 1 ? -EUSERS : result;
    return folder_put(&backup->folder, &ours, env_entropy_u64(),
                      slice_of(&cluster, sizeof cluster));
}

static may_yield int play_round(struct backup *backup)
{
    struct round round = {.backup = backup};
    int result = folder_open_bucket(&backup->folder, backup, backup->bucket);
    if (result < 0)
        return result;
    result = check_claims(backup);
    if (result == 0)
        result = backup->root ? make_cut(&round) : root_read(&backup->folder, &backup->root);
    if (result < 0 && result != backup->error)
        log_info("backup", "error=%s why=\"%s\" effect=\"tried again\"", error_name(result),
                 result == -ERR_BUSY ? "some group is not ready"
                                     : object_counters(backup->folder.client)->last_text);
    return result;
}

static may_yield void backup_fiber(void *arg)
{
    struct backup *backup = arg;
    for (;;) {
        const struct map_view *view = map_client_view(backup->options.map);
        const uint32_t bucket = bucket_to_serve(backup);
        if (bucket != backup->bucket || backup->deposed ||
            (bucket && rpc_stamp(backup->options.rpc) < backup->began)) {
            folder_close(&backup->folder);
            root_free(backup->root);
            backup->root = NULL;
            backup->bucket = bucket;
            backup->deposed = false;
            backup->began = backup->tried = rpc_stamp(backup->options.rpc);
        }
        if (!view || map_view_backup_bucket(view) == 0)
            (void)!map_client_wait_newer(backup->options.map, view ? view->header->version : 0, 0);
        else if (bucket == 0 || (backup->root && !is_due(backup)))
            (void)waitq_wait(&backup->moved, env_now_ns() + LOOK_NS);
        else if ((backup->error = play_round(backup)) < 0)
            fiber_sleep(RETRY_NS);
    }
}

static uint64_t newest_cut(const struct backup *backup)
{
    return backup->root ? backup->root->head.cut : 0;
}

/* The last error of the coordinator's requests, or of those of its own chain, while they fail. */
static struct slice store_error(const struct backup *backup)
{
    const struct object_client *clients[] = {backup->folder.client, chain_client(backup)};
    for (uint32_t i = 0; i < ARRAY_COUNT(clients); i++) {
        const struct object_counters *counters = clients[i] ? object_counters(clients[i]) : NULL;
        if (counters && counters->failures_in_a_row > 0)
            return slice_of(counters->last_text, strlen(counters->last_text));
    }
    return (struct slice){0};
}

static may_yield void serve_now(void *context, struct rpc_request *request)
{
    struct backup *backup = context;
    const struct wire_backup_now_req *body = request->body;
    const struct map_view *view = map_client_view(backup->options.map);
    const uint64_t now = rpc_stamp(backup->options.rpc), end_ns = env_now_ns() + BACKUP_ANSWER_NS;
    struct wire_backup_now_rep reply = {.asked = body->asked ? MIN(body->asked, now) : now};
    if (bucket_to_serve(backup) == 0) {
        rpc_reply_status(request,
                         view && map_view_backup_bucket(view) == 0 ? -ENOENT : -ERR_NOT_PRIMARY);
        return;
    }
    backup->asked = MIN(MAX(backup->asked, reply.asked), now);
    waitq_wake_all(&backup->moved);
    while (newest_cut(backup) < reply.asked && env_now_ns() < end_ns)
        (void)waitq_wait(&backup->moved, end_ns);
    reply.cut = newest_cut(backup);
    reply.error = backup->error;
    rpc_reply(request, 0, &reply, store_error(backup), (struct buf_slice){0});
}

int backup_ask_now(struct map_asker *asker, struct wire_backup_now_rep *state,
                   char why[OBJECT_TEXT_MAX])
{
    struct slice tail = {0};
    const struct wire_backup_now_req body = {.asked = state->asked};
    struct map_ask ask = {.type = RPC_BACKUP_NOW,
                          .route = MAP_ROUTE_GROUP,
                          .group = map_client_view(asker->map)->groups[0].id,
                          .body = &body,
                          .deadline_ns = env_now_ns() + STEP_NS};
    int result = map_ask(asker, &ask);
    if (result == 0 && !rpc_reply_body(&ask.rpc, state, sizeof *state, &tail))
        result = -ERR_CORRUPT_WIRE;
    if (why)
        (void)snprintf(why, OBJECT_TEXT_MAX, "%.*s", (int)tail.bytes,
                       tail.bytes ? (const char *)tail.data : "");
    map_ask_fini(&ask);
    return result;
}

struct backup *backup_start(const struct backup_options *options)
{
    struct backup *backup = mem_zalloc(sizeof *backup);
    backup->options = *options;
    waitq_init(&backup->moved);
    group_host_watch(options->host, chain_watch, backup);
    rpc_register(options->rpc, RPC_BACKUP_PART, chain_serve, backup);
    rpc_register(options->rpc, RPC_BACKUP_NOW, serve_now, backup);
    fiber_spawn("backup", backup_fiber, backup);
    return backup;
}

void backup_status(const struct backup *backup, struct wire_status_tier *status)
{
    if (backup->bucket == 0)
        return;
    const uint64_t now = rpc_stamp(backup->options.rpc), cut = newest_cut(backup);
    status->backup_age_ms = cut ? (now - MIN(now, cut)) / NS_PER_MS + 1 : 0;
    if (backup->error == -EUSERS || now > (cut ? cut : backup->began) + period_ns(backup) + LATE_NS)
        status->backup_error = backup->error;
}
