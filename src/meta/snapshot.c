/* SPDX-License-Identifier: MIT */
/* Snapshots: one moment in all groups.
 *
 * Problem. A volume's names, inodes and data lie in many groups, on many nodes, and mounts keep
 * back some of what programs have written. A snapshot has to show all of it as it was at one moment
 * of the call that takes it. Programs also talk to each other past the file system. So if one
 * change was acknowledged before another one began, the snapshot must not have the later one alone.
 *
 * Way. No clock is asked. For a moment nothing begins anywhere, and in that moment each group gets
 * a record that says: what follows comes after snapshot n.
 *
 *     FLUSH    the mounts send what they keep back, and then keep nothing back for a while
 *     HOLD     groups of metadata end what has begun, and begin nothing new
 *     MARK     all groups append that record; those of data hold their changes from then on
 *     RELEASE  changes go on. All say that they were held until now, or there is no snapshot
 *     KEEP     all groups make it durable; then the snapshot is in the list
 *
 * A group is held for one snapshot at a time, of whichever volume. So all who take one hold the
 * same group first, and wait for their turn there. Else each would get some groups, and none all.
 *
 * Invariants.
 * W1. Between the last answer to MARK and the first RELEASE, no change was acknowledged in any
 *     group that comes after its record. So every change that is acknowledged after its group's
 *     record was answered after all groups had theirs.
 * W2. A hold ends by itself, because who takes the snapshot may die. Whoever was released too early
 *     says so, and the snapshot is void. So time decides how long programs wait, and nothing else.
 * W3. A transaction over several groups, and a change of metadata that changes data first, is over
 *     in all of them when HOLD is answered (take.h).
 * W4. A number is given once. Groups that know a void snapshot keep what it would see until they
 *     are told to forget it.
 * W5. When a mount has answered FLUSH, it keeps nothing back for SNAPSHOT_FLUSHED_NS. Nor does one
 *     that comes later: the answers to its requests say so. MARK is over before that.
 * W6. A group that has lost its hold, or its primary, cannot be held again by the same attempt.
 * W7. A group has forgotten a snapshot on media before the list does. Nobody would tell it again
 *     after a cold start, and it would keep what the snapshot sees for ever.
 *
 * Crash cases. Who takes it dies: its row says BEGUN, and the next primary has all groups forget
 * the snapshot (tidy). A group changes its primary: the new one holds nothing, so the attempt
 * is void, and the next one is made.
 *
 * Limits. What a program has stored into mapped pages, and the kernel has not written yet, is not
 * in the snapshot: msync. Nor is what a mount keeps back that does not answer in time; the command
 * says how many there are. No row has that number, so a repeated request hears that it is unknown.
 *
 * Not here. What is kept, and how it is read: past.c and data/past.c.
 *
 * Checked: test/model/snapshot.pml. */
#include "meta/snapshot.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "env/gather.h"
#include "format/wire_snapshot.h"
#include "meta/clone.h"
#include "meta/past.h"
#include "meta/shard.h"
#include "meta/snapshot_row.h"

enum { STEP_WIDTH = 64, HOLD_MS_MIN = 100, ATTEMPTS = 6, LIST_BYTES = 32 << 10 };
#define FLUSH_NS   (4 * NS_PER_S)
#define KEEP_NS    (8 * NS_PER_S)
#define FORGET_NS  (4 * NS_PER_S)
#define TIDY_NS    (2 * NS_PER_S)
#define TURN_NS    (4 * NS_PER_MS) /* at most, between two questions */
#define LOOK_NS    (100 * NS_PER_MS)
#define CONFIRM_NS (4 * NS_PER_S)

/* ---- one step, in many groups ---------------------------------------------------------------- */

struct taking {
    struct meta_group *mg; /* of the list */
    struct map_view *view;
    struct wire_snapshot_step step;
    uint64_t deadline_ns;
    uint32_t silent;
    int error; /* the first one of the step */
    uint32_t count;
    uint32_t *groups; /* places in the map, of the present step */
};

/* Mounts are asked once by each server, and not for each group that it leads. */
static bool is_first_of_server(const struct taking *taking, uint32_t index)
{
    const struct map_group *groups = taking->view->groups;
    for (uint32_t i = 0; i < index; i++) {
        if (groups[taking->groups[i]].primary == groups[taking->groups[index]].primary)
            return false;
    }
    return true;
}

static may_yield int ask_group(void *context, uint32_t index)
{
    struct taking *taking = context;
    const struct map_group *group = &taking->view->groups[taking->groups[index]];
    struct wire_snapshot_done done = {0};
    struct wire_snapshot_step step = taking->step;
    if (step.what == SNAPSHOT_FLUSH && !is_first_of_server(taking, index))
        step.what = SNAPSHOT_FLUSH_REST;
    struct map_ask ask = {
        .type = group->kind == MAP_GROUP_META ? RPC_SNAPSHOT_META : RPC_SNAPSHOT_DATA,
        .route = MAP_ROUTE_GROUP,
        .group = group->id,
        .body = &step,
        .deadline_ns = taking->deadline_ns,
        .dropped = &taking->mg->dead, /* the next primary may have decided otherwise */
    };
    int result = map_ask(&taking->mg->service->asker, &ask);
    if (result >= 0 && rpc_reply_body(&ask.rpc, &done, sizeof done, NULL))
        taking->silent += done.silent;
    map_ask_fini(&ask);
    if (result >= 0 && step.what == SNAPSHOT_FLUSH && ask.answered_by_node != group->primary)
        result = -ERR_BUSY; /* nobody has waited for the mounts of the former primary's server */
    if (result < 0 && taking->error == 0)
        taking->error = result;
    return 0; /* the others are asked in any case */
}

static may_yield int take_step(struct taking *taking, enum wire_snapshot_what what,
                               uint64_t patience_ns)
{
    const struct map_view *view = taking->view;
    bool meta_only = what == SNAPSHOT_FLUSH || what == SNAPSHOT_HOLD;
    if (taking->mg->dead) /* the next primary has it forgotten, perhaps already */
        return -ERR_NOT_PRIMARY;
    taking->count = 0;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        if (meta_only && group->kind != MAP_GROUP_META)
            continue;
        taking->groups[taking->count++] = i;
    }
    taking->step.what = what;
    taking->deadline_ns = env_now_ns() + patience_ns;
    taking->error = 0;
    const struct gather_width width = {"meta-snapshot", STEP_WIDTH};
    int result = gather_each(taking->count, width, ask_group, taking);
    return result < 0 ? result : taking->error;
}

/* Hold the root's group, as soon as nobody else does. */
static may_yield int await_turn(struct taking *taking, uint64_t patience_ns)
{
    const struct map_view *view = taking->view;
    const uint64_t end_ns = env_now_ns() + patience_ns;
    taking->groups[0] = (uint32_t)(map_view_of_ino(view, CFS_ROOT_INO) - view->groups);
    taking->step.what = SNAPSHOT_HOLD;
    while (!taking->mg->dead) {
        taking->deadline_ns = env_now_ns() + patience_ns;
        taking->error = 0;
        (void)ask_group(taking, 0);
        if (taking->error != -ERR_CANCELED || env_now_ns() >= end_ns)
            return taking->error;
        fiber_sleep(random_below(&taking->mg->random, TURN_NS));
    }
    return -ERR_NOT_PRIMARY;
}

static void taking_begin(struct taking *taking, struct meta_group *mg, struct snapshot_id id)
{
    *taking = (struct taking){
        .mg = mg,
        .view = map_view_get(map_client_view(mg->service->map)),
        .step = {.attempt = random_u64(&mg->random) | 1, .volume = id.volume, .number = id.number},
    };
    taking->groups = mem_alloc(taking->view->header->group_count * sizeof taking->groups[0]);
}

static void taking_end(struct taking *taking)
{
    mem_free(taking->groups);
    map_view_put(taking->view);
}

/* Groups that are new since the beginning have no record. */
static bool is_complete(const struct taking *taking)
{
    const struct map_view *now = map_client_view(taking->mg->service->map);
    return now->header->group_count == taking->view->header->group_count;
}

static may_yield int take_once(struct taking *taking, uint32_t hold_ms)
{
    const uint64_t hold_ns = hold_ms * NS_PER_MS, begun_ns = env_now_ns();
    taking->silent = 0;
    taking->step.hold_ms = hold_ms;
    int result = take_step(taking, SNAPSHOT_FLUSH, FLUSH_NS);
    if (result == 0)
        result = await_turn(taking, hold_ns);
    if (result == 0)
        result = take_step(taking, SNAPSHOT_HOLD, hold_ns);
    if (result == 0)
        result = take_step(taking, SNAPSHOT_MARK, hold_ns);
    if (result == 0 && env_now_ns() >= begun_ns + SNAPSHOT_FLUSHED_NS)
        result = -ERR_CANCELED; /* W5 */
    int released = take_step(taking, SNAPSHOT_RELEASE, hold_ns);
    if (result == 0)
        result = released; /* W2 */
    if (result == 0 && !is_complete(taking))
        result = -ERR_CANCELED;
    return result < 0 ? result : take_step(taking, SNAPSHOT_KEEP, KEEP_NS);
}

/* Have all groups forget the snapshot, and then the list. The list's group is the first: as long as
 * it knows the snapshot, all do. */
static may_yield int forget(struct meta_group *mg, struct snapshot_id id)
{
    struct taking taking;
    taking_begin(&taking, mg, id);
    taking.groups[0] = (uint32_t)(map_view_group(taking.view, mg->id) - taking.view->groups);
    taking.step.what = SNAPSHOT_FORGET;
    taking.deadline_ns = env_now_ns() + FORGET_NS;
    (void)ask_group(&taking, 0);
    int result = taking.error < 0 ? taking.error : take_step(&taking, SNAPSHOT_FORGET, FORGET_NS);
    taking_end(&taking);
    return result < 0 ? result : snapshot_row_remove(mg, id);
}

static bool is_same(struct snapshot_id a, struct snapshot_id b)
{
    return a.volume == b.volume && a.number == b.number;
}

/* Snapshots of a volume that were removed, or could not be taken. 0, or an error: some are left. */
static may_yield int tidy_volume(struct meta_group *mg, uint32_t volume)
{
    struct snapshot_id from = {volume, 1};
    struct snapshot_row found;
    uint64_t seen_seq = 0;
    int first = 0, result = 0;
    while (!mg->dead && (result = snapshot_row_next(mg, from, &found, &seen_seq)) == 1) {
        from.number = found.id.number + 1;
        if (found.row.state == SNAPSHOT_READY || is_same(found.id, mg->taken))
            continue; /* no yield since the row was read, so both are of one moment */
        result = group_flush(mg->group); /* the row must not come back as ready */
        if (result < 0)
            break;
        if (found.row.state == SNAPSHOT_GOING && snapshots_have(&mg->snapshots, found.id) &&
            clone_needs(map_client_view(mg->service->map), found.id)) { /* somebody was faster */
            found.row.state = SNAPSHOT_READY;
            result = snapshot_row_put(mg, found.id, &found.row, snapshot_name(&found));
            first = first ? first : result;
            continue;
        }
        result = forget(mg, found.id);
        first = first ? first : result;
    }
    return first ? first : MIN(result, 0);
}

static may_yield int tidy(struct meta_group *mg)
{
    struct map_view *view = map_view_get(map_client_view(mg->service->map));
    int first = 0;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        int result = tidy_volume(mg, view->volumes[i].id);
        first = first ? first : result;
    }
    map_view_put(view);
    return first;
}

static may_yield void tidy_fiber(void *arg)
{
    struct meta_group *mg = arg;
    while (mg->tidies_again && !mg->dead) {
        mg->tidies_again = false;
        if (tidy(mg) == 0)
            continue;
        fiber_sleep(TIDY_NS); /* a group did not answer */
        mg->tidies_again = true;
    }
    mg->tidying = false;
    meta_group_put(mg);
}

void snapshot_tidy(struct meta_group *mg)
{
    mg->tidies_again = true;
    if (mg->tidying)
        return;
    mg->tidying = true;
    fiber_spawn("meta-tidy", tidy_fiber, meta_group_get(mg));
}

/* ---- taking and removing one ------------------------------------------------------------------
 * */

/* W4 */
static may_yield int new_number(struct meta_group *mg, uint32_t volume, uint32_t *ret_number)
{
    struct disk_series series;
    uint64_t seen_seq = 0;
    int result = snapshot_series_get(mg, volume, &series, &seen_seq);
    if (result < 0)
        return result;
    *ret_number = ++series.last;
    return series.last >= 1u << 24 ? -ENOSPC : snapshot_series_put(mg, volume, &series);
}

/* Is the volume's directory of that volume? That has to hold before and after the snapshot's
 * moment: somebody may still be making the volume, or have begun to remove it. Once groups know a
 * snapshot, op_volume.c refuses the removal. */
static may_yield int check_begins(struct meta_group *mg, uint32_t volume)
{
    const struct map_volume *known = map_view_volume(map_client_view(mg->service->map), volume);
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    if (!known || known->root == 0)
        return -EINVAL;
    key_of_ino(&key, mg->id, META_TABLE_INODE, known->root);
    int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    if (result != sizeof row)
        return result == -ENOENT ? -EINVAL : result < 0 ? result : -ERR_CORRUPT_DISK;
    return row.volume == volume ? 0 : -EINVAL;
}

/* The list has the snapshot as begun, so it is tidied away unless it becomes ready. */
static may_yield int try_to_take(struct meta_group *mg, const struct snapshot_wish *wish,
                                 uint32_t hold_ms, struct snapshot_taken *ret_taken)
{
    struct disk_snapshot row = {
        .token = wish->token, .state = SNAPSHOT_BEGUN, .period = wish->period};
    struct snapshot_id id = {wish->volume, 0};
    struct taking taking;
    int result = new_number(mg, wish->volume, &id.number);
    mg->taken = id;
    if (result == 0)
        result = snapshot_row_put(mg, id, &row, wish->name);
    if (result < 0)
        return result;
    taking_begin(&taking, mg, id);
    int taken = take_once(&taking, hold_ms);
    *ret_taken = (struct snapshot_taken){.number = id.number, .silent = taking.silent};
    taking_end(&taking);
    if (taken < 0) {
        log_info("snapshot-again", "volume=%u snapshot=%u error=%s", id.volume, id.number,
                 error_name(taken));
        return -ERR_CANCELED;
    }
    result = check_begins(mg, wish->volume);
    if (result < 0)
        return result;
    row.state = SNAPSHOT_READY;
    row.taken = file_time_at(group_wall_ns(mg->group));
    return snapshot_row_put(mg, id, &row, wish->name);
}

static bool all_are_served(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        if (view->groups[i].primary == 0)
            return false;
    }
    return true;
}

/* A group whose only copies are on dead servers cannot take part. Nobody is held up for that. */
static may_yield int await_groups(struct meta_group *mg, uint64_t deadline_ns)
{
    while (!all_are_served(map_client_view(mg->service->map))) {
        if (mg->dead || env_now_ns() + FLUSH_NS >= deadline_ns)
            return mg->dead ? -ERR_NOT_PRIMARY : -EAGAIN;
        fiber_sleep(LOOK_NS);
    }
    return 0;
}

static may_yield int take(struct meta_group *mg, const struct snapshot_wish *wish,
                          struct snapshot_taken *ret_taken)
{
    struct snapshot_row found;
    uint64_t seen_seq = 0;
    int result = snapshot_row_find(mg, wish->volume, wish->name, &found, &seen_seq);
    if (result == 1) {
        *ret_taken = (struct snapshot_taken){.number = found.id.number, .was_there = true};
        return found.row.token == wish->token ? 0 : -EEXIST;
    }
    if (result >= 0)
        result = check_begins(mg, wish->volume);
    if (result >= 0)
        result = await_groups(mg, wish->deadline_ns);
    for (uint32_t i = 0; i < ATTEMPTS && result >= 0; i++) {
        result = try_to_take(mg, wish, HOLD_MS_MIN << i, ret_taken);
        if (result != -ERR_CANCELED)
            return result;
        if (env_now_ns() + FLUSH_NS >= wish->deadline_ns)
            break;
        result = 0;
    }
    return result < 0 && result != -ERR_CANCELED ? result : -EAGAIN;
}

int snapshot_take(struct meta_group *mg, const struct snapshot_wish *wish,
                  struct snapshot_taken *ret_taken)
{
    struct fiber_mutex *mutex = &mg->service->snapshot_mutex;
    *ret_taken = (struct snapshot_taken){0};
    fiber_mutex_lock(mutex);
    int result = mg->dead ? -ERR_NOT_PRIMARY : take(mg, wish, ret_taken);
    mg->taken = (struct snapshot_id){0};
    if (!mg->dead)
        snapshot_tidy(mg);
    fiber_mutex_unlock(mutex);
    return result;
}

int snapshot_remove(struct meta_group *mg, const struct snapshot_row *found)
{
    struct disk_snapshot row = found->row;
    if (map_view_retains(map_client_view(mg->service->map), found->id.volume))
        return -EPERM;
    if (clone_needs(map_client_view(mg->service->map), found->id))
        return -EBUSY; /* K5 of clone.c */
    row.state = SNAPSHOT_GOING;
    int result = snapshot_row_put(mg, found->id, &row, snapshot_name(found));
    if (result == 0 && !mg->dead)
        snapshot_tidy(mg);
    return result;
}

int snapshot_confirm(struct meta_service *service, struct snapshot_id id)
{
    const struct map_volume *volume = map_view_volume(map_client_view(service->map), id.volume);
    if (!volume || volume->root == 0)
        return -ESTALE;
    const struct wire_meta_req req = {
        .flags = META_CRED_CHECKED,
        .ino = volume->root,
        .offset = id.number,
        .volume = id.volume,
        .snapshot = META_SNAPSHOTS,
    };
    struct map_ask call = {.type = RPC_READDIR, .deadline_ns = env_now_ns() + CONFIRM_NS};
    struct wire_meta_rep rep;
    struct wire_dirent first = {0};
    struct slice tail;
    int result = shard_ask(service, &req, &call, &rep, &tail);
    if (result == 0 && tail.bytes >= sizeof first)
        memcpy(&first, tail.data, sizeof first);
    map_ask_fini(&call);
    return result == 0 && first.cookie != id.number + 1 ? -ESTALE : result;
}

static may_yield int flush_mounts(struct meta_op *op)
{
    struct taking taking;
    taking_begin(&taking, op->mg, (struct snapshot_id){0});
    int result = take_step(&taking, SNAPSHOT_FLUSH, FLUSH_NS);
    op->rep.open_id = taking.silent;
    taking_end(&taking);
    return result;
}

/* req->offset: the number that the name had when the client began; 0: any. So a repetition removes
 * no newer snapshot of that name. */
static may_yield int remove_named(struct meta_op *op, uint32_t volume)
{
    struct snapshot_row found;
    fiber_mutex_lock(&op->service->snapshot_mutex); /* the schedule counts them (schedule.c) */
    int result = op->mg->dead ? -ERR_NOT_PRIMARY
                              : snapshot_row_find(op->mg, volume, op->name, &found, &op->seen_seq);
    if (result > 0 && op->req->offset != 0 && op->req->offset != found.id.number)
        result = 0;
    if (result > 0)
        result = snapshot_remove(op->mg, &found);
    else if (result == 0 && !(op->req->flags & META_RETRY))
        result = -ENOENT;
    fiber_mutex_unlock(&op->service->snapshot_mutex);
    return result;
}

may_yield int op_snapshot(struct meta_op *op)
{
    const struct map_volume *volume =
        map_view_volume_at(map_client_view(op->service->map), op->req->ino);
    if (!volume)
        return -EINVAL;
    if (op->req->mode == 1) {
        const struct snapshot_wish wish = {.volume = volume->id,
                                           .name = op->name,
                                           .token = op->req->change,
                                           .deadline_ns = op->deadline_ns};
        struct snapshot_taken taken;
        int result = snapshot_take(op->mg, &wish, &taken);
        op->rep.snapshot = taken.number;
        op->rep.open_id = taken.silent;
        op->rep.eof = taken.was_there;
        return result;
    }
    if (op->req->mode == 2)
        return flush_mounts(op);
    return remove_named(op, volume->id);
}

/* ---- as a directory -------------------------------------------------------------------------- */

static may_yield int reply_list_attr(struct meta_op *op)
{
    struct disk_inode row;
    struct meta_key key;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, op->req->ino);
    int result = group_get(op->mg->group, key_slice(&key), &row, sizeof row, &op->seen_seq);
    if (result != sizeof row)
        return result == -ENOENT ? -ESTALE : result < 0 ? result : -ERR_CORRUPT_DISK;
    row.mode = S_IFDIR | 0555;
    row.nlink = 2;
    row.flags = 0;
    op_reply_attr(op, op->req->ino, &row);
    op->rep.attr.flags = 0; /* there may soon be another one */
    return 0;
}

/* May the caller read the volume's directory, or pass it, as it is now? */
static may_yield int check_list(struct meta_op *op, uint32_t want)
{
    const struct wire_meta_req *asked = op->req;
    struct wire_meta_req req = *asked;
    struct disk_inode row;
    struct meta_key key;
    req.snapshot = 0;
    op->req = &req;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, req.ino);
    int result = op_get(op, key_slice(&key), &row, sizeof row);
    if (result == sizeof row)
        result = op_access(op, req.ino, &row, want);
    else
        result = result == -ENOENT ? -ESTALE : result < 0 ? result : -ERR_CORRUPT_DISK;
    op->req = asked;
    return result;
}

static may_yield int look_up_snapshot(struct meta_op *op, uint32_t volume)
{
    const struct wire_meta_req *asked = op->req;
    struct wire_meta_req req = *asked;
    struct disk_inode row;
    struct snapshot_row found;
    int result = snapshot_row_find(op->mg, volume, op->name, &found, &op->seen_seq);
    if (result <= 0)
        return result < 0 ? result : -ENOENT;
    req.volume = volume;
    req.snapshot = found.id.number;
    op->req = &req;
    result = past_inode(op, req.ino, &row);
    if (result == 0)
        op_reply_attr(op, req.ino, &row);
    op->rep.attr.flags &= ~(uint32_t)ATTR_NAME_LEASED; /* it may be removed */
    op->req = asked;
    return result;
}

/* The cookie of an entry is its number + 1. */
static may_yield int list_snapshots(struct meta_op *op, uint32_t volume)
{
    struct snapshot_id from = {volume, (uint32_t)MIN(op->req->offset, (uint64_t)UINT32_MAX)};
    uint64_t room = MIN(MAX(op->req->size, 1024ull), (uint64_t)LIST_BYTES);
    struct snapshot_row found;
    int result = reply_list_attr(op);
    op->rep.cookie = op->req->offset;
    while (result == 0 && (result = snapshot_row_next(op->mg, from, &found, &op->seen_seq)) == 1) {
        from.number = found.id.number + 1;
        result = 0;
        if (found.row.state != SNAPSHOT_READY)
            continue;
        const struct wire_dirent head = {
            .ino = op->req->ino,
            .cookie = from.number,
            .mode = S_IFDIR,
            .name_bytes = (uint16_t)found.name_bytes,
        };
        uint32_t name_room = (uint32_t)round_up(found.name_bytes, 8);
        if (op->tail.bytes + sizeof head + name_room > room)
            return 0;
        memcpy(peer_bytes_add(&op->tail, sizeof head), &head, sizeof head);
        memcpy(memset(peer_bytes_add(&op->tail, name_room), 0, name_room), found.name,
               found.name_bytes);
        op->rep.cookie = from.number;
        if (from.number == 0)
            break;
    }
    op->rep.eof = result == 0;
    return result;
}

int snapshot_date(struct meta_op *op)
{
    const struct map_view *view = map_client_view(op->service->map);
    const struct map_volume *volume = map_view_volume_at(view, op->rep.attr.ino);
    const struct snapshot_id id = {volume ? volume->id : 0, op->rep.snapshot};
    struct snapshot_row found;
    if (!op->rep.attr_valid || !volume || id.number == META_SNAPSHOTS)
        return 0;
    int result = snapshot_row_next(op->mg, id, &found, &op->seen_seq);
    if (result == 1 && found.id.number == id.number)
        op->rep.attr.btime = found.row.taken;
    return MIN(result, 0);
}

int snapshot_read_list(struct meta_op *op, enum rpc_type type)
{
    const struct map_view *view = map_client_view(op->service->map);
    const struct map_volume *volume = map_view_volume_at(view, op->req->ino);
    if (!volume || !map_rights_see(&op->rights, view, volume->id))
        return -ENOENT;
    const uint32_t id = volume->id;
    if (type == RPC_LOOKUP || type == RPC_READDIR || type == RPC_OPEN) {
        int result = check_list(op, type == RPC_LOOKUP ? CRED_EXEC : CRED_READ | CRED_EXEC);
        if (result < 0)
            return result;
    }
    switch ((int)type) {
    case RPC_LOOKUP:
        return look_up_snapshot(op, id);
    case RPC_READDIR:
        return list_snapshots(op, id);
    case RPC_OPEN:
        op->rep.open_id = op->req->open_id;
        return reply_list_attr(op);
    case RPC_GETATTR:
        return reply_list_attr(op);
    case RPC_GETXATTR:
        return -ENODATA;
    case RPC_LISTXATTR:
    case RPC_SYNC:
        return 0;
    default:
        return -EINVAL;
    }
}
