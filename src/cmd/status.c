/* SPDX-License-Identifier: MIT */
/* A cluster's status, from the answers of its nodes (status_ask.c).
 *
 * What is degraded or lost is read from the map (who is in sync); how much that is, from the
 * members' own counts. */
#include "cmd/status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mem.h"
#include "cmd/process.h"
#include "cmd/job_admin.h"
#include "cmd/keys.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "cmd/volume_setting.h"
#include "map/admin.h"
#include "map/loss.h"
#include "map/map.h"
#include "map/rights.h"
#include "net/rpc.h"

#define WAIT_STEP_NS (50 * NS_PER_MS)
#define BLOCK_BYTES  4096u

void status_add_reason(struct status_view *view, enum status_health health, const char *code,
                       const char *text)
{
    view->health = MAX(view->health, health);
    if (view->reason_count == STATUS_REASONS_MAX)
        return;
    view->codes[view->reason_count] = code;
    view->levels[view->reason_count] = health;
    view->reasons[view->reason_count++] = text;
}

static void nodes_from_seeds(struct status_view *view, const struct session_seeds *seeds)
{
    for (uint32_t i = 0; i < seeds->count - seeds->spare_count && i < STATUS_NODES_MAX; i++) {
        struct status_node *node = &view->nodes[view->node_count++];
        node->state = "silent";
        strcpy(node->name, "?"); /* only the map has names */
        net_addr_print(&seeds->addrs[i], node->addr);
    }
}

/* ---- the nodes ------------------------------------------------------------------------------ */

static void take_groups(struct status_view *view, struct status_target *node,
                        const struct msg *reply, uint64_t *group_bytes)
{
    if (!reply->payload)
        return;
    const uint8_t *data = reply->payload->data;
    struct reader reader;
    reader_init(&reader, data, reply->payload_bytes);
    if (crc32c(0, data, reply->payload_bytes) != node->reply.groups_crc)
        return;
    for (uint32_t i = 0; i < node->reply.group_count; i++) {
        struct wire_status_group group;
        reader_copy(&reader, &group, sizeof group);
        if (!reader_ok(&reader))
            return;
        if (group.group <= MAP_GROUPS_MAX)
            group_bytes[group.group] = MAX(group_bytes[group.group], group.bytes);
        if (group.state == STATUS_GROUP_CATCHING_UP && view->job_count < STATUS_ROWS_MAX)
            view->jobs[view->job_count++] = (struct status_job){node->host, group};
        if (group.state == STATUS_GROUP_HALTED && view->halt_count < STATUS_ROWS_MAX)
            view->halts[view->halt_count++] = (struct status_halt){node->host, group};
        node->groups++;
        node->primaries += group.role == 1;
    }
}

static void take_clients(struct status_view *view, const struct status_target *node,
                         struct reader *tail)
{
    for (uint32_t i = 0; i < node->reply.client_count; i++) {
        struct wire_status_client client;
        reader_copy(tail, &client, sizeof client);
        if (!reader_ok(tail))
            return;
        client.name[sizeof client.name - 1] = '\0';
        report_tame(client.name); /* any user of a mount's machine can choose it */
        if (view->nameless)
            client.name[strcspn(client.name, ":")] = '\0'; /* HOST:PATH */
        bool known = false;
        for (uint32_t j = 0; j < view->client_count && !known; j++) {
            known = view->clients[j].session == client.session;
            if (known) /* it follows the map at one voter, and is idle at the others */
                view->clients[j].idle_ms = MIN(view->clients[j].idle_ms, client.idle_ms);
        }
        if (!known && client.session && client.name[0] && view->client_count < STATUS_ROWS_MAX)
            view->clients[view->client_count++] = client;
    }
}

static const char *state_of(const struct map_view *map, const struct map_node *entry,
                            const struct status_target *node)
{
    if (entry->intent == MAP_NODE_REMOVE)
        return "removed"; /* soon */
    if (entry->intent == MAP_NODE_DRAIN && map_node_is_drained(map, entry->id) &&
        node->reply.cells_left == 0)
        return "drained";
    if (entry->intent == MAP_NODE_DRAIN && entry->state == MAP_NODE_UP && node->answered)
        return "drains";
    switch (entry->state) {
    case MAP_NODE_UP:
        if (!node->answered)
            return "silent";
        return node->reply.lease_valid ? "up" : "joining";
    case MAP_NODE_NEW:
        return node->answered ? "joining" : "new";
    default:
        return node->answered ? "joining" : "down";
    }
}

/* If there are none, dense ones are like any others. */
static bool has_fast(const struct map_view *map)
{
    bool fast = false;
    for (uint32_t i = 0; i < map->header->node_count; i++)
        fast |= !map->nodes[i].dense && map->nodes[i].intent == MAP_NODE_KEEP;
    return fast;
}

static void take_targets(const struct map_view *map, const struct status_question *questions,
                         struct status_view *view, uint64_t *group_bytes)
{
    const uint32_t count = map->header->node_count;
    const bool fast = has_fast(map);
    for (uint32_t i = 0; i < count; i++) {
        struct status_target *target = &view->targets[view->target_count++];
        const struct map_node *entry = &map->nodes[i];
        struct slice tail;
        *target = (struct status_target){.id = entry->id,
                                         .host = map_node_is_replaced(entry) ? 0 : entry->host,
                                         .up = entry->state == MAP_NODE_UP,
                                         .voter = entry->voter == MAP_VOTER_FULL,
                                         .leaving = entry->intent != MAP_NODE_KEEP,
                                         .dense = entry->dense && fast,
                                         .level = entry->level,
                                         .holds_back =
                                             map_node_holds_back(entry, map->header->level + 1)};
        net_addr_print(&questions[i].addr, target->addr);
        target->answered = status_answer(&questions[i], &target->reply, &tail, &target->samples);
        if (target->answered) {
            take_groups(view, target, questions[i].call.reply, group_bytes);
            struct reader reader;
            reader_init(&reader, tail.data, tail.bytes);
            status_packs_add(view, target, &reader);
            status_tier_add(view, &reader);
            take_clients(view, target, &reader);
        } else if (target->host != 0) {
            target->reply = (struct wire_status_rep){.size_bytes = entry->size_bytes};
        }
        target->holds_back |= !target->answered && entry->intent != MAP_NODE_REMOVE;
        target->state = state_of(map, entry, target);
    }
}

static uint32_t badness(const char *state)
{
    static const char *const order[] = {"up",     "joining", "new",  "drained",
                                        "drains", "silent",  "down", "removed"};
    uint32_t rank = 0;
    while (rank < ARRAY_COUNT(order) && strcmp(order[rank], state) != 0)
        rank++;
    return rank;
}

static void add_target(struct status_node *node, const struct status_target *target)
{
    struct wire_status_rep *sum = &node->reply;
    const struct wire_status_rep *reply = &target->reply;
    node->answered |= target->answered;
    node->voter |= target->voter;
    node->leaving |= target->leaving;
    if (!node->state || badness(target->state) > badness(node->state))
        node->state = target->state;
    sum->pid = sum->pid ? sum->pid : reply->pid; /* further devices have processes of their own */
    sum->encrypted |= reply->encrypted != 0;
    sum->uptime_ms = MAX(sum->uptime_ms, reply->uptime_ms);
    sum->used_bytes += reply->used_bytes;
    sum->size_bytes += reply->size_bytes;
    sum->free_bytes += reply->free_bytes;
    if (reply->clock_ahead_ms)
        sum->clock_ahead_ms = reply->clock_ahead_ms;
    sum->wall_ns = MAX(sum->wall_ns, reply->wall_ns);
    sum->memory_bytes += reply->memory_bytes;
    sum->data_errors += reply->data_errors;
    sum->data_repairs += reply->data_repairs;
    sum->data_losses += reply->data_losses;
    sum->node_errors += reply->node_errors;
    sum->node_repairs += reply->node_repairs;
    sum->wire_refused += reply->wire_refused;
}

static struct status_node *node_of_host(struct status_view *view, uint32_t host)
{
    for (uint32_t i = 0; i < view->node_count; i++) {
        if (view->nodes[i].id == host)
            return &view->nodes[i];
    }
    assert(view->node_count < STATUS_NODES_MAX); /* the map has no more nodes than that */
    struct status_node *node = &view->nodes[view->node_count++];
    *node = (struct status_node){.id = host};
    return node;
}

static int compare_nodes(const void *a, const void *b)
{
    const struct status_node *one = a, *other = b;
    return (one->id > other->id) - (one->id < other->id);
}

/* Targets of one host are one node to people; its name and addresses are those of the first. */
static void merge_targets(const struct map_view *map, struct status_view *view)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->host == 0)
            continue;
        struct status_node *node = node_of_host(view, target->host);
        if (node->name[0] == 0 || map->nodes[i].target == 0) {
            node->reply.pid = target->reply.pid;
            memcpy(node->name, map->nodes[i].name, sizeof node->name - 1);
            memcpy(node->rack, map->nodes[i].rack, sizeof node->rack - 1);
            memcpy(node->addr, target->addr, sizeof node->addr);
            struct net_addrs addrs;
            map_node_addrs(&map->nodes[i], &addrs);
            if (addrs.count > 1)
                net_addr_print(&addrs.at[1], node->other_addr);
        }
        add_target(node, target);
    }
    qsort(view->nodes, view->node_count, sizeof view->nodes[0], compare_nodes);
    const struct map_node *leader = view->leader ? map_view_node(map, view->leader) : NULL;
    view->leader = leader ? leader->host : 0;
}

/* ---- judgement ------------------------------------------------------------------------------ */

/* Without a leader the map stands still, and soon nobody may serve. A node names the leader that it
 * heard last: where no majority of the voters answers, that one leads no more. */
void status_leader_judge(struct status_view *view)
{
    const char *silent = "";
    uint32_t answered = 0;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (!target->voter || target->host == 0)
            continue;
        view->voters++;
        view->voters_up += target->up && target->reply.lease_valid;
        answered += target->answered;
        if (!target->answered)
            silent = report_text("%s%s%s", silent, *silent ? ", " : "",
                                 node_of_host(view, target->host)->name);
    }
    uint32_t majority = view->voters / 2 + 1;
    if (answered < majority) {
        view->leader = 0;
        status_add_reason(view, STATUS_ERROR, "no-majority",
                          report_text("no map leader: a majority is needed; start %u of these "
                                      "servers: %s (if they run, check the network)",
                                      majority - answered, silent));
    } else if (!view->leader) {
        status_add_reason(view, STATUS_ERROR, "no-leader",
                          "no map leader: the servers elect one within seconds");
    }
}

/* Copies that are complete and whose nodes answer. The map hears of a death a little later, and
 * without a leader never. */
static uint32_t copies_at_hand(const struct status_view *view, const struct map_view *map,
                               const struct map_group *group)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct map_node *node = map_view_node(map, group->members[i].node);
        count += group->members[i].state == MAP_MEMBER_IN_SYNC && node &&
                 view->targets[node - map->nodes].answered; /* targets are in the map's order */
    }
    return count;
}

static void judge_groups(struct status_view *view, const struct map_view *map,
                         const uint64_t *group_bytes)
{
    struct status_protect *protect = &view->protect;
    uint32_t wanted[MAP_COPIES_MAX + 1];
    map_view_copies(map, wanted);
    for (uint32_t i = 0; i < map->header->group_count; i++) {
        const struct map_group *group = &map->groups[i];
        uint32_t in_sync = copies_at_hand(view, map, group);
        uint64_t bytes = group->id <= MAP_GROUPS_MAX ? group_bytes[group->id] : 0;
        if (in_sync == 0 || group->primary == 0) {
            protect->lost_groups++;
            protect->lost_bytes += bytes;
        } else if (in_sync < MIN(wanted[group->copies], map->header->node_count)) {
            protect->degraded_groups++;
            protect->degraded_bytes += bytes;
        } else {
            protect->full_groups++;
            protect->full_bytes += bytes;
        }
    }
    if (protect->lost_groups)
        status_add_reason(view, STATUS_ERROR, "groups-unavailable",
                          report_text("%u of %u groups have no copy that can serve",
                                      protect->lost_groups, map->header->group_count));
    if (protect->degraded_groups)
        status_add_reason(view, STATUS_WARN, "groups-degraded",
                          report_text("%u of %u groups have fewer copies than they should",
                                      protect->degraded_groups, map->header->group_count));
}

/* Where the primary has halted, the group serves nobody; a member is copied anew by itself. */
static void judge_halts(struct status_view *view)
{
    for (uint32_t i = 0; i < view->halt_count; i++) {
        const struct wire_status_group *group = &view->halts[i].group;
        if (group->role == 1)
            status_add_reason(view, STATUS_ERROR, "group-stuck",
                              report_text("group %u has halted: no copy can apply record %llu",
                                          group->group, (unsigned long long)group->halted_seq));
    }
}

/* A target that is full refuses new data for its groups, however much room others have. */
static void judge_space(struct status_view *view)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->answered && target->reply.free_bytes == 0 && !view->tier.writers_wait)
            status_add_reason(
                view, STATUS_WARN, "device-full",
                report_text(target->dense
                                ? "%s is full: packed files stay on fast disks; add a dense one"
                                : "%s has no room for new data: delete files, or add a server",
                            target->addr));
    }
}

/* Packs need more servers than copies do (W5 in map/machine_volume.c). */
static void judge_volumes(struct status_view *view, const struct map_view *map)
{
    uint32_t servers, there = 0;
    const struct map_volume *volume = volume_widest(map, &servers);
    for (uint32_t i = 0; i < view->node_count; i++)
        there += view->nodes[i].answered && !view->nodes[i].leaving;
    if (volume && servers > there)
        status_add_reason(
            view, STATUS_WARN, "volume-too-wide",
            report_text("volume %u: %s needs %u servers, %u are there: start or add %u, or "
                        "change it (claudefs volume set)",
                        volume->id, volume_redundancy_text(volume->pack_k, volume->pack_m), servers,
                        there, servers - there));
}

/* M13 in map/machine.c */
static void judge_losses(struct status_view *view, const struct map_view *map)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < map->header->volume_count; i++)
        count += map_view_is_damaged(map, &map->volumes[i]);
    if (count > 0)
        status_add_reason(view, STATUS_WARN, "volume-damaged",
                          report_text("%u of the volumes with one copy lost data with a disk: "
                                      "some files give EIO, also new ones (claudefs volume ls)",
                                      count));
}

/* The map group grows a moment after the cluster's copies, and shrinks when servers go (W6). */
static void judge_voters(struct status_view *view, const struct map_view *map)
{
    uint32_t losses = 0;
    for (uint32_t i = 0; i < map->header->volume_count; i++)
        losses = MAX(losses, map->volumes[i].root ? map->volumes[i].pack_m : 0u);
    if (losses >= MAP_COPIES_USUAL && view->voters < map_voters_for(losses))
        status_add_reason(view, STATUS_WARN, "few-voters",
                          report_text("the map needs %u voters to survive %u losses, and has %u: "
                                      "servers that are up become voters by themselves",
                                      map_voters_for(losses), losses, view->voters));
}

static void judge_nodes(struct status_view *view)
{
    for (uint32_t i = 0; i < view->node_count; i++) {
        struct status_node *node = &view->nodes[i];
        const struct wire_status_rep *reply = &node->reply;
        if (strcmp(node->state, "up") != 0 && !node->leaving)
            status_device_judge(view, node);
        if (strcmp(node->state, "drains") == 0)
            node->note = "a drain ends only if other servers can take all its copies";
        if (reply->data_losses) {
            view->protect.lost_bytes += reply->data_losses * BLOCK_BYTES;
            status_add_reason(
                view, STATUS_ERROR, "blocks-lost",
                report_text("%s: %llu blocks have no good copy (its log names the files)",
                            node->name, (unsigned long long)reply->data_losses));
        }
        if (reply->clock_ahead_ms) {
            bool ahead = reply->clock_ahead_ms > 0;
            uint64_t off_ms = (uint64_t)reply->clock_ahead_ms;
            status_add_reason(
                view, STATUS_WARN, "clock-off",
                report_text("%s: its clock is %s %s those of the other servers: set it "
                            "(timedatectl set-ntp true)",
                            node->name, report_duration(ahead ? off_ms : -off_ms),
                            ahead ? "ahead of" : "behind"));
        }
        if (reply->data_errors > reply->data_repairs + reply->data_losses ||
            reply->node_errors > reply->node_repairs)
            status_add_reason(view, STATUS_WARN, "damage-unrepaired",
                              report_text("%s: damage found that is not repaired yet", node->name));
    }
}

void status_judge(const struct status_answers *answers, struct status_view *ret_view)
{
    const struct session_seeds *seeds = answers->seeds;
    const struct map_view *map = answers->map;
    const int refused = answers->refused;
    uint64_t *group_bytes = mem_zalloc((MAP_GROUPS_MAX + 1) * sizeof *group_bytes);
    memset(ret_view, 0, sizeof *ret_view); /* larger than a fiber's stack */
    ret_view->addresses = seeds->text;
    ret_view->nameless = answers->nameless;
    ret_view->leader = answers->leader;
    if (map) {
        ret_view->has_map = true;
        ret_view->map = *map->header;
        ret_view->wanted_copies = MIN(map->header->copies, map->header->node_count);
        take_targets(map, answers->targets, ret_view, group_bytes);
        merge_targets(map, ret_view);
        status_leader_judge(ret_view); /* first: the others may follow from it */
        judge_halts(ret_view);
        judge_groups(ret_view, map, group_bytes);
        status_packs_judge(ret_view);
        status_tier_judge(ret_view, map);
        judge_nodes(ret_view);
        judge_volumes(ret_view, map);
        judge_losses(ret_view, map);
        judge_voters(ret_view, map);
        judge_space(ret_view);
        ret_view->site = answers->site;
        status_site_judge(ret_view);
        job_judge(ret_view);
    } else {
        nodes_from_seeds(ret_view, seeds);
        if (refused == -EKEYREJECTED)
            status_add_reason(ret_view, STATUS_ERROR, "no-key",
                              report_text(KEYS_REJECTED ": %s", keys_advice()));
        else if (refused < 0)
            status_add_reason(ret_view, STATUS_ERROR, "no-key",
                              report_text("you have no key for this cluster: %s", keys_advice()));
        else
            status_add_reason(ret_view, STATUS_ERROR, "no-answer",
                              "no server answers at the known addresses: none runs there, too few "
                              "run, or the network is cut");
    }
    mem_free(group_bytes);
}

/* Commands gather again and again. Their connections would take all places of a server. */
static void hang_up(struct rpc *rpc, const struct status_answers *answers)
{
    for (uint32_t i = 0; i < answers->seeds->count; i++)
        rpc_cut(rpc, &answers->seeds->addrs[i]);
    for (uint32_t i = 0; answers->map && i < answers->map->header->node_count; i++)
        rpc_cut(rpc, &answers->targets[i].addr);
}

void status_gather(const struct session_seeds *seeds, struct client **client,
                   struct status_view *ret_view)
{
    struct rpc *rpc;
    struct status_answers answers = {
        .seeds = seeds, .patient = true, .client = client, .refused = session_rpc(seeds, &rpc)};
    if (answers.refused == 0) {
        status_ask(rpc, &answers);
        if (!client)
            hang_up(rpc, &answers);
    }
    status_judge(&answers, ret_view);
    status_answers_fini(&answers);
}

void status_add_demo(struct status_view *view, const struct demo *demo)
{
    for (uint32_t i = 0; i < view->node_count; i++) {
        struct status_node *node = &view->nodes[i];
        struct process process;
        if (!view->has_map && i < demo->node_count) { /* the seeds are its nodes, in order */
            node->id = demo->nodes[i].id;
            snprintf(node->name, sizeof node->name, "%s", demo->nodes[i].name);
            node->reply.size_bytes = demo->size_bytes;
        }
        if (!demo_find_node(demo, report_text("%u", node->id)))
            continue; /* it has come by claudefs join */
        process_read(demo_node_path(demo, node->id, "pid"), &process);
        if (node->fix) /* its devices are files that the demo manages */
            node->note = node->fix = NULL;
        if (!node->answered && process.state != PROCESS_GONE)
            node->reply.pid = (uint32_t)process.pid;
        if (process.state == PROCESS_STOPPED)
            node->note = report_text(
                "stopped: %s",
                demo_command(demo, report_text("demo kill %u --signal CONT", node->id)));
        else if (process.state == PROCESS_GONE)
            node->note = report_text("not running: %s",
                                     demo_command(demo, report_text("demo start %u", node->id)));
    }
}

/* ---- commands ------------------------------------------------------------------------------- */

struct status_job_context {
    const struct session_seeds *seeds;
    struct status_view *view;
    uint64_t timeout_ms; /* 0: ask once */
    bool (*is_ready)(const struct status_view *view);
};

/* A pause does not end by itself. It is judged last: if it is first, all else is ok. */
static bool is_healthy(const struct status_view *view)
{
    return view->health == STATUS_OK || strcmp(view->codes[0], "job-paused") == 0;
}

static bool is_led(const struct status_view *view)
{
    uint32_t primaries = 0;
    for (uint32_t i = 0; i < view->target_count; i++)
        primaries += view->targets[i].primaries;
    return view->health != STATUS_ERROR && primaries >= view->map.group_count;
}

static may_yield int gather_fiber(void *context)
{
    struct status_job_context *job = context;
    uint64_t deadline_ns = env_now_ns() + job->timeout_ms * NS_PER_MS;
    struct client *client = NULL;
    for (;;) {
        /* Nobody waits for the other site. */
        status_gather(job->seeds, job->timeout_ms ? NULL : &client, job->view);
        if (env_now_ns() >= deadline_ns || job->is_ready(job->view))
            return 0;
        fiber_sleep(WAIT_STEP_NS);
    }
}

/* The view, or NULL after a report (the exit code is in ret_exit_code then). */
static struct status_view *gather(const struct session_seeds *seeds, uint64_t timeout_ms,
                                  bool (*is_ready)(const struct status_view *view),
                                  int *ret_exit_code)
{
    struct status_job_context job = {seeds, mem_zalloc(sizeof *job.view), timeout_ms, is_ready};
    int result = session_run("status", gather_fiber, &job);
    if (result == 0)
        return job.view;
    *ret_exit_code =
        report_error(report_exit_code(result), &(struct report){.what = "cannot ask the servers",
                                                                .where = seeds->text,
                                                                .why = error_text(result)});
    mem_free(job.view);
    return NULL;
}

static int wait_until(const char *addresses, uint64_t timeout_ms,
                      bool (*is_ready)(const struct status_view *view))
{
    struct session_seeds seeds;
    int exit_code = session_seeds_at(addresses, &seeds);
    struct status_view *view =
        exit_code == EX_OK ? gather(&seeds, timeout_ms, is_ready, &exit_code) : NULL;
    if (!view)
        return exit_code;
    exit_code = EX_OK;
    if (view->health == STATUS_ERROR)
        exit_code = report_error(
            EX_UNAVAILABLE, &(struct report){.what = "the cluster does not get ready",
                                             .where = addresses,
                                             .why = view->reasons[0],
                                             .effect = "its processes are left running",
                                             .fix = "see: claudefs status, and the servers' logs"});
    mem_free(view);
    return exit_code;
}

int status_wait_usable(const char *addresses, uint64_t timeout_ms)
{
    return wait_until(addresses, timeout_ms, is_healthy);
}

int status_wait_led(const char *addresses, uint64_t timeout_ms)
{
    return wait_until(addresses, timeout_ms, is_led);
}

int status_show(const char *addresses, const struct demo *demo)
{
    struct session_seeds seeds;
    int exit_code = session_seeds_at(addresses, &seeds);
    struct status_view *view =
        exit_code == EX_OK ? gather(&seeds, 0, is_healthy, &exit_code) : NULL;
    if (!view)
        return STATUS_ERROR;
    if (demo)
        status_add_demo(view, demo);
    status_print_text(view);
    enum status_health health = view->health;
    mem_free(view);
    return health;
}

int command_status(const struct command_line *line)
{
    struct demo demo;
    struct session_seeds seeds;
    int exit_code = session_find(line, &demo, &seeds);
    if (exit_code != EX_OK)
        return STATUS_ERROR;
    struct status_view *view = gather(&seeds, 0, is_healthy, &exit_code);
    if (!view)
        return STATUS_ERROR;
    if (demo.node_count > 0)
        status_add_demo(view, &demo);
    else
        status_device_add_server(view, command_value(line, "dir"));
    if (command_flag(line, "json"))
        status_print_json(view);
    else
        status_print_text(view);
    enum status_health health = view->health;
    mem_free(view);
    return health;
}
