/* SPDX-License-Identifier: MIT */
#include "base/errors.h"
#include "base/mem.h"
#include "format/wire_meta.h"
#include "map/map_internal.h"

/* The map machine: committed commands go in, new maps come out.
 *
 * Problem. Every member of the map group must compute the same map from the same commands. And a
 * group must never lose an acknowledged operation, whatever sequence of deaths, restarts and leader
 * changes happens. So everything that decides about data is here, as pure functions of (map,
 * command). The controller (controller.c) only chooses when to propose what.
 *
 * A group's life. Members are IN_SYNC (hold everything acknowledged), JOINING (catching up), or
 * LOST (were in sync when the group lost all its memory; their logs may be the newest).
 *
 *     never active          all JOINING, primary 0
 *        | ELECT: all who are up are empty, hence equal -> IN_SYNC
 *     active                primary p, p IN_SYNC, no LOST           <---------------+
 *        |                  MOVE: members come (JOINING) and, when enough others  |
 *        |                  are in sync, go; LEAD: another IN_SYNC one leads      |
 *        | last sure in-sync member dies or restarts                                |
 *     suspended             primary 0, at least one LOST                            |
 *        | RESOLVE: an IN_SYNC member proves to be alive; LOST -> JOINING ----------+
 *        | ELECT: no IN_SYNC left, the reports name the newest log -----------------+
 *
 * A node is *sure* if the leader has heard its present incarnation since it became leader. The
 * command carries the set of sure nodes (confirmed).
 *
 * Invariants.
 *  M1 A group's epoch grows with every change of the group, and when the process of a joining
 *     member changes (what it had caught up in memory is gone).
 *  M2 A primary is IN_SYNC and its node was UP when it was chosen. LOST members exist only while
 *     primary is 0.
 *  M3 A member that is not IN_SYNC becomes so in three ways only: its primary says so
 *     (GROUP_CHANGE, on epoch); ELECT chooses it, LOST but with a valid log; or the group has never
 *     been active.
 *  M4 A member leaves the in-sync set of a group only if a sure in-sync member remains, or by
 *     becoming LOST. So every LOST member was in sync when the group last served, and any LOST
 *     member with a valid log holds everything that was flushed.
 *  M5 A LOST member is not replaced and not forgotten, except by an election, or by M13.
 *  M6 A new incarnation has lost its memory, so it is in sync with no group.
 *  M7 The death of a node changes all its groups in one map version; so does the death of a
 *     process with several targets (map_node; NODE_DOWN with MAP_DOWN_PROCESS).
 *  M8 Commands name the incarnation or epoch that they are about. If it has changed since the
 *     command was proposed, the command does nothing.
 *  M9 A move takes an IN_SYNC member out only if enough others stay in sync for all copies, and
 *     never the primary. plan.c, not this machine, decides which node should hold what.
 *  M10 A node leaves the map only when no group names it and it is no member of the map group. Its
 *      id is not given again. As soon as its removal is intended, it cannot come up any more.
 *  M11 All targets of a host have the same intent. But a further device, whose process is its own,
 *      can be drained and removed alone.
 *  M12 A device that replaces a dead one gets a new id, so nobody takes it for the holder of what
 *      the old one had. One command adds it and removes all targets of the old one. The new device
 *      has the old one's addresses and its place among the host's targets. So it has no more
 *      targets than the old one.
 *  M13 That command gives up the groups of mirror:1 volumes that wait for the old device, if the
 *      operator accepts the loss. Each begins anew on the new device, as one that was never active.
 *      It could not tell lost bytes from holes. So it refuses all volumes that there were at that
 *      time (lost_below, data/door.c), and none of them can be set to one copy any more. That
 *      covers their snapshots, their trash and their open files. No other group is ever given up.
 *
 * First start. The groups of a fresh cluster have never been active, so an empty replica is
 * complete. Once a group is active, M3 needs a report of a valid log, and a wiped disk reports
 * none. So members note the empty replica on their disks before the first election (C7).
 *
 * Not here: leases and timers (controller.c), agreement (raft), transport (server.c). */

bool map_ids_has(const struct map_ids *ids, uint32_t node)
{
    for (uint32_t i = 0; i < ids->count; i++) {
        if (ids->ids[i] == node)
            return true;
    }
    return false;
}

struct machine_heirs *machine_heirs_new(const struct map_draft *draft,
                                        const struct map_ids *confirmed)
{
    struct machine_heirs *heirs = mem_zalloc(sizeof *heirs);
    for (uint32_t i = 0; i < confirmed->count; i++) {
        if (confirmed->ids[i] <= MAP_NODES_MAX)
            heirs->sure[confirmed->ids[i]] = true;
    }
    for (uint32_t i = 0; i < draft->header->node_count; i++)
        heirs->sure[draft->nodes[i].id] &= draft->nodes[i].state == MAP_NODE_UP;
    for (uint32_t i = 0; i < draft->header->group_count; i++) {
        const struct map_group *group = &draft->groups[i];
        heirs->leads[group->kind][group->primary]++;
    }
    return heirs;
}

uint32_t machine_choose_primary(const struct machine_heirs *heirs, const struct map_group *group,
                                uint32_t but)
{
    uint32_t best = 0;
    uint32_t best_count = UINT32_MAX;
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct map_member *member = &group->members[i];
        uint32_t count = heirs->leads[group->kind][member->node];
        if (member->state == MAP_MEMBER_IN_SYNC && member->node != but &&
            heirs->sure[member->node] && count < best_count) {
            best = member->node;
            best_count = count;
        }
    }
    assert(best == 0 || map_group_member_state(group, best) == MAP_MEMBER_IN_SYNC);
    return best;
}

void machine_set_primary(struct machine_heirs *heirs, struct map_group *group, uint32_t primary)
{
    assert(heirs->leads[group->kind][group->primary] > 0);
    heirs->leads[group->kind][group->primary]--;
    heirs->leads[group->kind][primary]++;
    group->primary = primary;
}

/* ---- the first map ------------------------------------------------------------------------- */

static bool settings_valid(const struct map_header *settings)
{
    return settings->copies >= 1 && settings->copies <= MAP_COPIES_MAX &&
           settings->min_in_sync >= 1 && settings->min_in_sync <= settings->copies &&
           settings->copies_wanted <= MAP_COPIES_MAX && settings->readable_data <= 1 &&
           settings->encrypted_disks <= 1;
}

static bool first_nodes_valid(const struct map_node *nodes, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (nodes[i].id == 0 || nodes[i].id > MAP_NODES_MAX ||
            (i > 0 && nodes[i].id <= nodes[i - 1].id) || nodes[i].voter > 1 || nodes[i].host == 0 ||
            nodes[i].host > MAP_NODES_MAX || nodes[i].dense > 1)
            return false;
    }
    return count > 0;
}

void machine_set_first(struct map_draft *draft, const struct map_header *settings,
                       const struct map_node *nodes)
{
    draft->header->level = settings->level;
    draft->header->cluster = settings->cluster;
    draft->header->copies = settings->copies;
    draft->header->copies_wanted = MAX(settings->copies, settings->copies_wanted);
    draft->header->min_in_sync = settings->min_in_sync;
    draft->header->inline_bytes_max = settings->inline_bytes_max;
    draft->header->readable_data = settings->readable_data;
    draft->header->encrypted_disks = settings->encrypted_disks;
    draft->header->last_node = nodes[draft->header->node_count - 1].id;
    for (uint32_t i = 0; i < draft->header->node_count; i++) {
        draft->nodes[i] = nodes[i];
        draft->nodes[i].state = MAP_NODE_NEW;
        draft->nodes[i].level = 0;
        draft->nodes[i].incarnation = 0;
        draft->nodes[i].intent = MAP_NODE_KEEP;
        draft->nodes[i].name[MAP_NAME_BYTES - 1] = 0;
        draft->nodes[i].rack[MAP_NAME_BYTES - 1] = 0;
    }
}

static int apply_init(const struct map_command *command, struct reader *tail,
                      struct map_view **ret_view)
{
    struct map_header settings;
    struct map_node nodes[MAP_COMMAND_INIT_NODES_MAX];
    if (command->count > MAP_COMMAND_INIT_NODES_MAX || command->meta_groups == 0 ||
        command->data_groups == 0 || command->meta_groups > MAP_META_SLOTS ||
        command->data_groups > MAP_DATA_GROUPS_MAX)
        return -EINVAL;
    reader_copy(tail, &settings, sizeof settings);
    reader_copy(tail, nodes, command->count * sizeof nodes[0]);
    if (!reader_ok(tail) || !settings_valid(&settings) || !first_nodes_valid(nodes, command->count))
        return -EINVAL;

    struct map_draft draft;
    map_draft_new(&draft, (struct map_size){.nodes = command->count,
                                            .groups = command->meta_groups + command->data_groups,
                                            .volumes = 1});
    machine_set_first(&draft, &settings, nodes);
    draft.volumes[0].root = CFS_ROOT_INO;
    machine_place_all(&draft, command->meta_groups, command->data_groups);
    *ret_view = map_draft_finish(&draft, 1);
    return 0;
}

/* ---- dispatch ------------------------------------------------------------------------------ */

/* Commands whose tail is rows. */
static int apply_rows(struct map_draft *draft, const struct map_command *command,
                      struct reader *tail)
{
    struct map_command_elect elects[MAP_COMMAND_ELECTS_MAX];
    struct map_command_move moves[MAP_COMMAND_MOVES_MAX];
    static_assert(MAP_COMMAND_ELECTS_MAX == MAP_COMMAND_MOVES_MAX, "one bound for both");
    if (command->count > MAP_COMMAND_MOVES_MAX)
        return -EINVAL;
    if (command->type == MAP_COMMAND_MOVE)
        reader_copy(tail, moves, command->count * sizeof moves[0]);
    else
        reader_copy(tail, elects, command->count * sizeof elects[0]);
    if (!reader_ok(tail))
        return -EINVAL;
    if (command->type == MAP_COMMAND_MOVE)
        return machine_move(draft, moves, command->count);
    if (command->type == MAP_COMMAND_LEAD)
        return machine_lead(draft, elects, command->count);
    return machine_elect(draft, elects, command->count);
}

static int order_job(struct map_draft *draft, const struct map_command *command)
{
    if (!map_job_takes(command->group, command->op) || command->size_bytes > UINT32_MAX)
        return -EINVAL;
    struct map_job *job = &draft->header->jobs[command->group];
    if (command->op == MAP_JOB_RATE)
        job->mib_per_s = (uint32_t)command->size_bytes;
    else if (command->op == MAP_JOB_CANCEL)
        job->cancels++;
    else
        job->paused = command->op == MAP_JOB_PAUSE;
    return 0;
}

/* Commands whose tail is node ids, or nothing. */
static int apply_ids(struct map_draft *draft, const struct map_command *command,
                     struct reader *tail)
{
    uint32_t ids[MAP_COMMAND_BYTES_MAX / sizeof(uint32_t)];
    struct map_ids list = {.ids = ids, .count = command->count};
    if (command->count > ARRAY_COUNT(ids))
        return -EINVAL;
    reader_copy(tail, ids, command->count * sizeof ids[0]);
    if (!reader_ok(tail))
        return -EINVAL;
    switch (command->type) {
    case MAP_COMMAND_NODE_UP:
        return machine_node_up(draft, command, &list);
    case MAP_COMMAND_NODE_DOWN:
        return machine_node_down(draft, command, &list);
    case MAP_COMMAND_RESOLVE:
        return machine_resolve(draft, &list);
    case MAP_COMMAND_GROUP_CHANGE:
        return machine_group_change(draft, command);
    case MAP_COMMAND_NODE_INTENT:
    case MAP_COMMAND_DEVICE_INTENT:
        return machine_node_intent(draft, command);
    case MAP_COMMAND_COPIES:
        return machine_copies(draft, command->op);
    case MAP_COMMAND_COPIES_RAISE:
        return machine_copies_raise(draft, command->op);
    case MAP_COMMAND_FINALIZE:
        return machine_finalize(draft, command->op);
    case MAP_COMMAND_JOB:
        return order_job(draft, command);
    case MAP_COMMAND_VOLUMES_MOVED:
        return machine_volumes_moved(draft, command->version);
    case MAP_COMMAND_VOTERS:
        return machine_voters(draft, &list, command->op);
    default:
        return -EINVAL;
    }
}

/* Commands that change the number of fences. */
static int apply_fences(const struct map_view *view, const struct map_command *command,
                        struct reader *tail, struct map_draft *ret_draft)
{
    uint64_t sessions[MAP_COMMAND_FENCES_MAX];
    if (command->type == MAP_COMMAND_FENCES_END)
        return machine_fences_end(view, command->version, ret_draft);
    if (command->count > MAP_COMMAND_FENCES_MAX)
        return -EINVAL;
    reader_copy(tail, sessions, command->count * sizeof sessions[0]);
    return reader_ok(tail) ? machine_fence(view, sessions, command->count, ret_draft) : -EINVAL;
}

static int apply_to(const struct map_view *view, const struct map_command *command,
                    struct reader *tail, struct map_draft *draft)
{
    struct map_node node;
    struct map_key key;
    struct map_bucket bucket;
    struct map_volume volume;
    struct map_site site;
    int result;
    switch (command->type) {
    case MAP_COMMAND_SITE:
        reader_copy(tail, &site, sizeof site);
        return reader_ok(tail) ? machine_site_set(view, &site, draft) : -EINVAL;
    case MAP_COMMAND_BUCKET_ADD:
        reader_copy(tail, &bucket, sizeof bucket);
        return reader_ok(tail) ? machine_bucket_add(view, &bucket, draft) : -EINVAL;
    case MAP_COMMAND_VOLUME_ADD:
    case MAP_COMMAND_VOLUME_SET:
    case MAP_COMMAND_VOLUME_REMOVE:
        reader_copy(tail, &volume, sizeof volume);
        if (!reader_ok(tail))
            return -EINVAL;
        return command->type == MAP_COMMAND_VOLUME_ADD ? machine_volume_add(view, &volume, draft)
               : command->type == MAP_COMMAND_VOLUME_SET
                   ? machine_volume_set(view, &volume, command->op, draft)
                   : machine_volume_remove(view, &volume, draft);
    case MAP_COMMAND_KEY_ADD:
    case MAP_COMMAND_KEY_REVOKE:
        reader_copy(tail, &key, sizeof key);
        if (!reader_ok(tail))
            return -EINVAL;
        return command->type == MAP_COMMAND_KEY_ADD
                   ? machine_key_add(view, &key, command->op == MAP_KEY_IN_ORDER, draft)
                   : machine_key_revoke(view, &key, draft);
    case MAP_COMMAND_NODE_ADD:
        reader_copy(tail, &node, sizeof node);
        return reader_ok(tail) ? machine_node_add(view, &node, command, draft) : -EINVAL;
    case MAP_COMMAND_NODE_FORGET:
        return machine_node_forget(view, command->node, draft);
    case MAP_COMMAND_FENCE:
    case MAP_COMMAND_FENCES_END:
        return apply_fences(view, command, tail, draft);
    case MAP_COMMAND_ELECT:
    case MAP_COMMAND_MOVE:
    case MAP_COMMAND_LEAD:
        map_draft_copy(draft, view);
        result = apply_rows(draft, command, tail);
        break;
    default:
        map_draft_copy(draft, view);
        result = apply_ids(draft, command, tail);
    }
    if (result < 0)
        map_draft_drop(draft);
    return result;
}

int map_apply(const struct map_view *view, struct slice bytes, struct map_view **ret_view)
{
    struct reader tail;
    struct map_command command;
    reader_init(&tail, bytes.data, bytes.bytes);
    reader_copy(&tail, &command, sizeof command);
    if (!reader_ok(&tail))
        return -EINVAL;
    if (command.type == MAP_COMMAND_INIT)
        return view ? -ERR_CAS_FAILED : apply_init(&command, &tail, ret_view);
    if (!view)
        return -ERR_CAS_FAILED;
    struct map_draft draft;
    int result = apply_to(view, &command, &tail, &draft);
    if (result < 0)
        return result;
    *ret_view = map_draft_finish(&draft, view->header->version + 1);
    return 0;
}
