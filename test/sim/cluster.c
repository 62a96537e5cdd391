/* SPDX-License-Identifier: MIT */
#include "cluster.h"

#include <stdio.h>
#include <sys/mman.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/log.h"
#include "client/kept.h"
#include "base/mem.h"
#include "data/cell.h"
#include "data/data.h"
#include "env/level.h"
#include "format/wire_map.h"
#include "map/admin.h"
#include "map/server_internal.h"
#include "meta/meta_internal.h"
#include "node/node_internal.h"
#include "object/object_sim.h"

enum { DISK_BYTES_DEFAULT = 1 << 30, META_GROUPS = 4, DATA_GROUPS = 6, PORT = 7000 };
enum { ENCRYPTED_SEEDS = 4 };

static void node_fenced(void *context, int why)
{
    struct cluster_member *member = context;
    member->fenced = why;
}

static void start_fiber(void *arg)
{
    struct cluster_member *member = arg;
    const struct node_options options = {
        .disk_path = member->disk,
        .memory_bytes = member->cluster->memory_bytes,
        .incarnation = member->incarnation,
        .scrub_rate = 32 * MIB, /* as claudefsd */
        .scrub_every_ns = 86400 * NS_PER_S,
        .accept_map_loss = member->cluster->accepts_map_loss,
        .fenced = node_fenced,
        .context = member,
    };
    member->result = node_start(&options, &member->node);
    if (member->result == 0 && member->cluster->split_rules)
        member->node->meta->split_rules = *member->cluster->split_rules;
    member->scrub_due = member->result == 0 && store_scrub_interrupted(member->node->store);
    member->done = true;
}

void cluster_set_split_rules(struct cluster *cluster, const struct split_rules *rules)
{
    cluster->split_rules = rules;
    for (uint32_t i = 0; i < cluster->node_count; i++)
        cluster->members[i].node->meta->split_rules = *rules;
}

/* As claudefs node add does. */
static may_yield int invite(struct node_join_options *options)
{
    const struct rpc_identity identity = {.secret = env_entropy_u64() | 1};
    struct map_client *map =
        map_client_start(rpc_new(&identity), options->seeds, options->seed_count, NULL, NULL);
    struct wire_node_invite_rep invitation;
    int result = map_client_invite(map, options->deadline_ns, &invitation);
    options->invitation = invitation.number;
    options->secret = invitation.secret;
    memcpy(options->print, invitation.print, sizeof options->print);
    return result;
}

static void join_fiber(void *arg)
{
    struct cluster_member *member = arg;
    struct cluster *cluster = member->cluster;
    struct net_addr seeds[CLUSTER_NODES_MAX];
    uint32_t seed_count = 0;
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        if (!cluster->members[i].removed && &cluster->members[i] != member)
            map_node_addr(&cluster->map_nodes[i], &seeds[seed_count++]);
    }
    struct node_join_options options = {
        .disk_path = member->disk,
        .size_bytes = cluster->map_nodes[member - cluster->members].size_bytes,
        .force = true, /* a crash may have come between formatting and its success */
        .cluster = cluster->header.cluster,
        .seeds = seeds,
        .seed_count = seed_count,
        .name = "",
        .rack = "",
        .host = member->beside,
        .dense = member->dense,
        .deadline_ns = env_now_ns() + 60 * NS_PER_S,
    };
    map_node_addrs(&cluster->map_nodes[member - cluster->members], &options.addrs);
    cluster_use_key(cluster);
    member->result = invite(&options);
    if (member->result == 0)
        member->result = node_join(&options, &member->id);
    member->done = member->result < 0;
    if (member->result < 0)
        return;
    member->joins = false;
    start_fiber(member);
}

void cluster_authority(const struct cluster *cluster, char text[KEY_TEXT_MAX])
{
    (void)snprintf(text, KEY_TEXT_MAX, "%.*s%u", (int)strlen(SIM_AUTHORITY) - 1, SIM_AUTHORITY,
                   cluster->site);
}

void cluster_use_key(const struct cluster *cluster)
{
    char authority[KEY_TEXT_MAX], key[KEY_TEXT_MAX];
    if (cluster->site == 0)
        return;
    cluster_authority(cluster, authority);
    int result = key_new(authority, KEY_NODE, key);
    if (result == 0)
        result = net_use_keys(&(const char *){key}, 1);
    assert(result == 0);
}

static void format_fiber(void *arg)
{
    char authority[KEY_TEXT_MAX];
    struct cluster_member *member = arg;
    struct cluster *cluster = member->cluster;
    struct backup_restore restore =
        cluster->restore ? *cluster->restore : (struct backup_restore){0};
    const struct node_format_options options = {
        .restore = cluster->restore ? &restore : NULL,
        .disk_path = member->disk,
        .size_bytes = cluster->disk_bytes,
        .node = member->id,
        .meta_groups = cluster->meta_groups ? cluster->meta_groups : META_GROUPS,
        .data_groups = DATA_GROUPS,
        .header = cluster->header,
        .nodes = cluster->map_nodes,
        .node_count = cluster->node_count,
        .authority = authority,
        .encrypt = cluster->header.encrypted_disks,
    };
    cluster_authority(cluster, authority);
    member->result = cluster->restore ? backup_restore_find(&restore) : 0;
    if (member->result == 0)
        member->result = node_format(&options);
    backup_restore_fini(&restore);
    if (member->result < 0) {
        member->done = true;
        return;
    }
    start_fiber(member);
}

static bool all_done(void *context)
{
    struct cluster *cluster = context;
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        if (!cluster->members[i].done)
            return false;
    }
    return true;
}

static void member_init(struct cluster *cluster, uint32_t index)
{
    struct cluster_member *member = &cluster->members[index];
    struct map_node *map_node = &cluster->map_nodes[index];
    char text[NET_ADDRS_TEXT_MAX];
    struct net_addrs addrs;
    int bytes = snprintf(text, sizeof text, "10.0.%u.%u:%u", 10 * cluster->site, index + 1, PORT);
    if (cluster->linked)
        (void)snprintf(text + bytes, sizeof text - (size_t)bytes, ",10.1.0.%u:%u", index + 1, PORT);
    int result = net_addrs_parse(text, &addrs);
    assert(result == 0);
    uint32_t host = index / cluster->targets;
    *map_node = (struct map_node){
        .id = index + 1, .host = host + 1, .target = (uint16_t)(index % cluster->targets)};
    map_node->voter = map_node->target == 0 && host < 3;
    map_node_set_addrs(map_node, &addrs);
    map_node->size_bytes = cluster->disk_bytes;
    (void)snprintf(map_node->name, sizeof map_node->name, "node%u", index + 1);
    *strchr(text, ':') = 0;
    member->cluster = cluster;
    member->id = index + 1;
    (void)snprintf(member->disk, sizeof member->disk, "/disk%u", 100 * cluster->site + index + 1);
    member->sim_node = sim_node_new(cluster->sim, text);
    sim_node_set_site(member->sim_node, cluster->site);
    member->previous = cluster->previous;
    reactor_play_previous(sim_node_reactor(member->sim_node), member->previous);
    if (!cluster->linked)
        return;
    (void)snprintf(text, sizeof text, "10.1.0.%u", index + 1);
    sim_node_join_net(member->sim_node, text);
}

/* One process, one incarnation. */
static void new_incarnations(struct cluster *cluster, uint32_t first)
{
    cluster->starts++;
    for (uint32_t i = 0; i < cluster->targets && cluster->targets > 1; i++)
        cluster->members[first + i].incarnation = (uint64_t)(first + 1) << 32 | cluster->starts;
}

/* What cluster holds already (counts, disk_bytes) is what to start. */
static void start(struct cluster *cluster, uint64_t seed, uint32_t copies)
{
    uint32_t node_count = cluster->node_count, targets = cluster->targets;
    assert(targets > 0 && node_count <= CLUSTER_NODES_MAX);
    cluster->memory_bytes = 64 * MIB;
    cluster->header = (struct map_header){.copies = MIN(copies, node_count / targets),
                                          .copies_wanted = copies,
                                          .min_in_sync = 1,
                                          .inline_bytes_max = META_INLINE_MAX,
                                          .encrypted_disks = seed % ENCRYPTED_SEEDS == 0};
    memset(cluster->header.cluster.bytes, 0xc1 + (int)cluster->site,
           sizeof cluster->header.cluster.bytes);
    for (uint32_t i = 0; i < node_count; i++)
        member_init(cluster, i);
    for (uint32_t i = 0; i < node_count; i += targets)
        new_incarnations(cluster, i);
    for (uint32_t i = 0; i < node_count; i++)
        reactor_spawn(sim_node_reactor(cluster->members[i].sim_node), "format", format_fiber,
                      &cluster->members[i]);
    bool started =
        sim_run_until(cluster->sim, all_done, cluster, sim_now_ns(cluster->sim) + 30 * NS_PER_S);
    assert(started);
    for (uint32_t i = 0; i < node_count; i++)
        assert(cluster->members[i].result == 0);
}

void cluster_start_hosts(struct cluster *cluster, uint64_t seed, uint32_t hosts, uint32_t targets,
                         uint32_t copies)
{
    *cluster = (struct cluster){.sim = sim_new(seed),
                                .node_count = hosts * targets,
                                .targets = targets,
                                .disk_bytes = DISK_BYTES_DEFAULT};
    start(cluster, seed, copies);
}

void cluster_start_sized(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                         uint32_t copies, uint64_t disk_bytes)
{
    *cluster = (struct cluster){
        .sim = sim_new(seed), .node_count = node_count, .targets = 1, .disk_bytes = disk_bytes};
    start(cluster, seed, copies);
}

void cluster_start(struct cluster *cluster, uint64_t seed, uint32_t node_count, uint32_t copies)
{
    cluster_start_sized(cluster, seed, node_count, copies, DISK_BYTES_DEFAULT);
}

void cluster_start_previous(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                            uint32_t copies, uint64_t disk_bytes)
{
    *cluster = (struct cluster){.sim = sim_new(seed),
                                .node_count = node_count,
                                .targets = 1,
                                .previous = true,
                                .disk_bytes = disk_bytes ? disk_bytes : DISK_BYTES_DEFAULT};
    start(cluster, seed, copies);
}

void cluster_start_wide(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                        uint32_t copies, uint32_t meta_groups)
{
    *cluster = (struct cluster){.sim = sim_new(seed),
                                .node_count = node_count,
                                .targets = 1,
                                .meta_groups = meta_groups,
                                .disk_bytes = DISK_BYTES_DEFAULT};
    start(cluster, seed, copies);
}

void cluster_start_linked(struct cluster *cluster, uint64_t seed, uint32_t node_count,
                          uint32_t copies)
{
    *cluster = (struct cluster){.sim = sim_new(seed),
                                .node_count = node_count,
                                .targets = 1,
                                .linked = true,
                                .disk_bytes = DISK_BYTES_DEFAULT};
    start(cluster, seed, copies);
}

void cluster_start_restored(struct cluster *cluster, struct sim *sim, uint32_t node_count,
                            const struct backup_restore *restore)
{
    *cluster = (struct cluster){.sim = sim,
                                .node_count = node_count,
                                .targets = 1,
                                .disk_bytes = DISK_BYTES_DEFAULT,
                                .restore = restore};
    start(cluster, sim_random_u64(sim), MIN(node_count, 2u));
}

void cluster_start_beside(struct cluster *cluster, struct sim *sim, uint32_t site,
                          uint32_t node_count, uint32_t copies, bool previous)
{
    *cluster = (struct cluster){.sim = sim,
                                .site = site,
                                .node_count = node_count,
                                .targets = 1,
                                .previous = previous,
                                .disk_bytes = DISK_BYTES_DEFAULT};
    start(cluster, sim_random_u64(sim), copies);
}

struct sim_node *cluster_host(struct cluster *cluster, uint32_t number)
{
    char ip[32];
    (void)snprintf(ip, sizeof ip, "10.0.%u.%u", 10 * cluster->site + 1, number);
    struct sim_node *host = sim_node_new(cluster->sim, ip);
    sim_node_set_site(host, cluster->site);
    return host;
}

void cluster_free(struct cluster *cluster)
{
    sim_free(cluster->sim);
}

static uint32_t first_of_host(const struct cluster *cluster, uint32_t index)
{
    return index - index % cluster->targets;
}

void cluster_crash(struct cluster *cluster, uint32_t index)
{
    uint32_t first = first_of_host(cluster, index);
    for (uint32_t i = first; i < first + cluster->targets; i++) {
        sim_node_crash(cluster->members[i].sim_node);
        cluster->members[i].node = NULL;
    }
}

void cluster_set_misses(struct cluster *cluster, uint32_t ppm)
{
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        struct sim_disk_config config = *sim_disk_config(cluster->sim, cluster->members[i].disk);
        config.miss_ppm = ppm;
        sim_disk_configure(cluster->sim, cluster->members[i].disk, &config);
    }
}

void cluster_set_flushes(struct cluster *cluster, uint64_t flush_ns)
{
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        struct sim_disk_config config = *sim_disk_config(cluster->sim, cluster->members[i].disk);
        config.flush_min_ns = config.flush_max_ns = flush_ns;
        sim_disk_configure(cluster->sim, cluster->members[i].disk, &config);
    }
}

void cluster_power_off(struct cluster *cluster, uint32_t index)
{
    uint32_t first = first_of_host(cluster, index);
    for (uint32_t i = first; i < first + cluster->targets; i++) {
        sim_node_power_off(cluster->members[i].sim_node);
        cluster->members[i].node = NULL;
    }
}

void cluster_restart(struct cluster *cluster, uint32_t index)
{
    uint32_t first = first_of_host(cluster, index);
    new_incarnations(cluster, first);
    for (uint32_t i = first; i < first + cluster->targets; i++) {
        struct cluster_member *member = &cluster->members[i];
        sim_node_restart(member->sim_node);
        reactor_play_previous(sim_node_reactor(member->sim_node), member->previous);
        member->done = false;
        member->fenced = 0;
        reactor_spawn(sim_node_reactor(member->sim_node), "start",
                      member->joins ? join_fiber : start_fiber, member);
    }
}

void cluster_power_cycle(struct cluster *cluster)
{
    assert(cluster->targets == 1);
    for (uint32_t i = 0; i < cluster->node_count; i++)
        cluster_power_off(cluster, i);
    for (uint32_t i = 0; i < cluster->node_count; i++)
        cluster_restart(cluster, i);
}

void cluster_cut_off(struct cluster *cluster, struct sim_node *host, bool on)
{
    for (uint32_t i = 0; i < cluster->node_count; i++)
        sim_partition(cluster->members[i].sim_node, host, on);
}

static uint32_t add(struct cluster *cluster, uint32_t beside, bool dense)
{
    uint32_t index = cluster->node_count;
    assert(index < CLUSTER_NODES_MAX && cluster->targets == 1);
    member_init(cluster, index);
    cluster->node_count++;
    cluster->members[index].joins = true;
    cluster->members[index].beside = beside;
    cluster->members[index].dense = dense;
    reactor_spawn(sim_node_reactor(cluster->members[index].sim_node), "join", join_fiber,
                  &cluster->members[index]);
    return index;
}

uint32_t cluster_add_node(struct cluster *cluster)
{
    return add(cluster, 0, false);
}

uint32_t cluster_add_dense(struct cluster *cluster, uint32_t beside)
{
    return add(cluster, beside == UINT32_MAX ? 0 : cluster->members[beside].id, true);
}

int cluster_drain(struct cluster *cluster, struct map_client *map, uint32_t index)
{
    return map_client_change_node(map, cluster->members[index].id, MAP_NODE_DRAIN,
                                  cluster->members[index].beside != 0,
                                  env_now_ns() + 30 * NS_PER_S);
}

int cluster_remove(struct cluster *cluster, struct map_client *map, uint32_t index)
{
    int result =
        map_client_change_node(map, cluster->members[index].id, MAP_NODE_REMOVE,
                               cluster->members[index].beside != 0, env_now_ns() + 30 * NS_PER_S);
    if (result == 0)
        cluster->members[index].removed = true;
    return result;
}

bool cluster_is_drained(const struct cluster *cluster, struct map_client *map, uint32_t index)
{
    const struct map_view *view = map_client_view(map);
    return view && map_node_is_drained(view, cluster->members[index].id);
}

bool cluster_is_removed(const struct cluster *cluster, struct map_client *map, uint32_t index)
{
    const struct map_view *view = map_client_view(map);
    return view && !map_view_node(view, cluster->members[index].id);
}

struct client *cluster_client_as(struct cluster *cluster, const struct client_options *options,
                                 struct map_client **ret_map)
{
    struct rpc_identity identity = client_identity(options->kept);
    identity.cluster = cluster->header.cluster;
    struct rpc *rpc = rpc_new(&identity);
    struct net_addr seeds[NET_ADDRS_MAX * CLUSTER_NODES_MAX];
    uint32_t seed_count = 0;
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        struct net_addrs addrs;
        map_node_addrs(&cluster->map_nodes[i], &addrs);
        for (uint32_t j = 0; j < addrs.count; j++)
            seeds[seed_count++] = addrs.at[j];
    }
    struct map_client *map = map_client_start(rpc, seeds, seed_count, NULL, NULL);
    *ret_map = map;
    return client_new(rpc, map, options);
}

struct client_kept *cluster_kept_new(uint64_t secret)
{
    struct client_kept *kept =
        mmap(NULL, sizeof *kept, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert(kept != MAP_FAILED);
    kept->secret = secret | 1;
    return kept;
}

void cluster_kept_free(struct client_kept *kept)
{
    munmap(kept, sizeof *kept);
}

struct client *cluster_client(struct cluster *cluster, struct map_client **ret_map)
{
    return cluster_client_as(cluster, &(struct client_options){0}, ret_map);
}

bool cluster_all_in_sync(const struct cluster *cluster, struct map_client *map)
{
    struct map_view *view = map_client_view(map);
    if (!view)
        return false;
    uint32_t wanted[MAP_COPIES_MAX + 1];
    map_view_copies(view, wanted);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        uint32_t copies = MIN(wanted[group->copies], view->header->node_count);
        if (group->primary == 0 || map_group_in_sync_count(group) < copies)
            return false;
    }
    return true;
}

void cluster_await_sync(const struct cluster *cluster, struct map_client *map)
{
    while (!cluster_all_in_sync(cluster, map))
        fiber_sleep(50 * NS_PER_MS);
}

bool cluster_is_leader(struct map_client *map, uint32_t id)
{
    struct net_addr leader, addr;
    map_node_addr(map_view_node(map_client_view(map), id), &addr);
    return map_client_leader(map, &leader) && memcmp(&addr, &leader, sizeof addr) == 0;
}

bool cluster_has_moves(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        if (view->volumes[i].since != 0)
            return true;
    }
    return false;
}

/* Does a volume ask for more hosts than are left? Then cells of its packs stay missing. */
static bool packs_want_hosts(const struct map_view *view)
{
    struct map_pack_policy policy;
    bool wants = false;
    for (uint32_t i = 0; i < view->header->volume_count; i++)
        wants |= map_view_volume_packs(view, view->volumes[i].id, &policy) &&
                 policy.k + policy.m > view->header->node_count;
    return wants;
}

/* Have all primaries looked at their packs by this map, and found no cell missing? */
static bool packs_are_kept(const struct cluster *cluster, const struct map_view *view)
{
    if (packs_want_hosts(view))
        return true;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        for (uint32_t m = 0; m < cluster->node_count && group->kind == MAP_GROUP_DATA; m++) {
            const struct cluster_member *member = &cluster->members[m];
            if (!member->removed && member->id == group->primary &&
                !data_packs_kept(member->node->data, group->id, view->header->version))
                return false;
        }
    }
    return true;
}

bool cluster_lacks_hosts(const struct cluster *cluster, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    bool any_removed = false;
    if (view && packs_want_hosts(view))
        return true;
    for (uint32_t i = 0; i < cluster->node_count; i++)
        any_removed |= cluster->members[i].removed;
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        struct data_packs packs;
        if (member->removed || !member->done || member->result < 0 ||
            !sim_node_up(member->sim_node))
            continue;
        data_service_packs(member->node->data, &packs);
        if (packs.homeless > 0 || (any_removed && packs.uncounted > 0))
            return true;
    }
    return false;
}

bool cluster_is_whole(const struct cluster *cluster, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    for (uint32_t i = 0; view && i < cluster->node_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        const struct map_node *node = map_view_node(view, member->id);
        if (member->removed)
            continue;
        if (!node || !member->done || member->result < 0 || node->state != MAP_NODE_UP ||
            node->incarnation != member->node->identity.incarnation)
            return false;
        const struct map_server *server = member->node->map_server;
        if (node->voter != MAP_VOTER_NONE && server && raft_is_unsure(server->raft))
            return false;
    }
    return view && (cluster->moves_may_wait || !cluster_has_moves(view)) &&
           cluster_all_in_sync(cluster, map) && packs_are_kept(cluster, view);
}

bool cluster_owes_scrub(const struct cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        if (member->removed || !member->scrub_due)
            continue;
        if (!member->node || !sim_node_up(member->sim_node))
            return true;
        const struct data_service *data = member->node->data;
        if (data->counters.scrubs == 0 || data->cells->damaged_count > 0)
            return true;
    }
    return false;
}

/* Replicas of a kind on a node. */
static uint32_t load_of(const struct map_view *view, uint32_t kind, uint32_t node)
{
    uint32_t load = 0;
    for (uint32_t i = 0; i < view->header->group_count; i++)
        load += view->groups[i].kind == kind && map_group_member_state(&view->groups[i], node) != 0;
    return load;
}

bool cluster_is_balanced(const struct cluster *cluster, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    uint32_t takers = 0;
    uint32_t groups[MAP_GROUP_DATA + 1] = {0};
    if (!view || !cluster_is_whole(cluster, map))
        return false;
    for (uint32_t i = 0; i < view->header->node_count; i++)
        takers += view->nodes[i].intent == MAP_NODE_KEEP;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        groups[view->groups[i].kind]++;
        if (view->groups[i].member_count != view->header->copies)
            return false;
    }
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        for (uint32_t kind = MAP_GROUP_META; kind <= MAP_GROUP_DATA; kind++) {
            uint32_t share = groups[kind] * view->header->copies / takers;
            uint32_t load = load_of(view, kind, view->nodes[i].id);
            if (view->nodes[i].intent != MAP_NODE_KEEP ? load > 0
                                                       : load < share || load > share + 1)
                return false;
        }
    }
    return true;
}

static bool is_set(void *context)
{
    return *(bool *)context;
}

bool cluster_run_until_set(struct sim *sim, bool *flag, uint64_t limit_ns)
{
    return sim_run_until(sim, is_set, flag, sim_now_ns(sim) + limit_ns);
}

bool cluster_run_fiber(struct cluster *cluster, struct sim_node *host, fiber_fn fn, void *arg,
                       bool *done)
{
    *done = false;
    reactor_spawn(sim_node_reactor(host), "test", fn, arg);
    return cluster_run_until_set(cluster->sim, done, 600 * NS_PER_S);
}

void cluster_set_full(struct cluster *cluster, bool is_full)
{
    for (uint32_t i = 0; i < cluster->node_count; i++)
        sim_disk_set_full(cluster->sim, cluster->members[i].disk, is_full);
    sim_run_for(cluster->sim, NS_PER_S);
}

uint32_t cluster_index_of(const struct cluster *cluster, uint32_t id)
{
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        if (cluster->members[i].id == id)
            return i;
    }
    WRONG("no member has that id");
}

int cluster_add_bucket(struct map_client *map, struct object_sim *store, uint64_t deadline_ns)
{
    struct map_bucket_place place = {.name = "cold"};
    struct map_bucket_secrets secrets = {0};
    struct object_config config;
    object_sim_config(store, &config);
    data_bucket_from_config(&config, &place, &secrets);
    return map_client_add_bucket(map, &place, &secrets, deadline_ns);
}

bool cluster_test_end(struct cluster *cluster, uint64_t seed, const char *failed, int error)
{
    if (failed)
        printf("FAILED seed %llu: %s: %s\n", (unsigned long long)seed, failed, error_name(error));
    else
        printf("ok seed %llu\n", (unsigned long long)seed);
    cluster_free(cluster);
    return !failed;
}

int cluster_test_main(int argc, char **argv, uint64_t usual,
                      bool (*run_seed)(uint64_t seed, bool asked))
{
    bool passed = true;
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    for (int i = 1; i < argc; i++)
        passed &= run_seed(strtoull(argv[i], NULL, 10), true);
    /* Sanitizers take five times as long, so they run only the second half. */
    const uint64_t last = !WITH_ASAN && getenv("CFS_FIRST_HALF") ? MAX(usual / 2, 1u) : usual;
    for (uint64_t seed = WITH_ASAN ? usual / 2 + 1 : 1; argc == 1 && seed <= last; seed++)
        passed &= run_seed(seed, false);
    return passed ? 0 : 1;
}
