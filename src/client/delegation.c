/* SPDX-License-Identifier: MIT */
/* Asking for directories, keeping them, and giving them back (theory in delegated.c).
 *
 * To get a directory costs a request, and time for each of its names. So the client asks when it
 * has made one change there for NAMES_PER_CHANGE names. A client that is taking steps elsewhere
 * asks with its first change. */
#include "client/delegated_internal.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "map/rights.h"

enum {
    CHANGES_MIN = 4,
    NAMES_PER_CHANGE = 128,
    NAMES_MAX = DELEGATED_ROWS_MAX / 8,
    STEPS_WORTH_IT = 8, /* a delegation that ends after fewer is not asked for again at once */
};
#define HEAT_NS NS_PER_S
#define REST_NS (2 * NS_PER_S)
#define IDLE_NS (META_LEASE_NS + 2 * DELEGATION_CONFIRMED_NS) /* then no adapter keeps anything */
#define LOOK_NS (250 * NS_PER_MS)
#define BUSY_NS (400 * NS_PER_MS) /* then we say that it takes longer */
#define EVER_NS (365 * 86400 * NS_PER_S)

/* ---- what adapters were told (V7) ------------------------------------------------------------ */

#define TICK_NS (100 * NS_PER_MS) /* an inode gets one row of the ring in that time */

static uint32_t tick_of(uint64_t ns)
{
    return (uint32_t)(ns / TICK_NS) + 1;
}

static uint64_t forgotten_ns(const struct kept_told *told)
{
    return told->tick * TICK_NS + IDLE_NS;
}

void delegation_tell(struct image_inode *inode)
{
    const struct delegated_group *group = inode->home->group;
    struct kept_steps *kept = group->client->delegated->kept;
    const uint64_t last_ns = inode->told_ns;
    inode->told_ns = env_now_ns();
    if (last_ns != 0 && tick_of(last_ns) == tick_of(inode->told_ns))
        return;
    kept->told[kept->told_count % KEPT_TOLD] =
        (struct kept_told){inode->attr.ino, tick_of(inode->told_ns), group->id};
    __atomic_store_n(&kept->told_count, kept->told_count + 1, __ATOMIC_RELEASE);
}

/* ---- giving back ----------------------------------------------------------------------------- */

static may_yield void giver_fiber(void *arg);

static void kick_giver(struct delegated_group *group)
{
    if (!group->gives)
        fiber_spawn("client-delegations", giver_fiber, group);
    group->gives = true;
}

static struct delegated_heat *heat_of(struct delegated *all, uint64_t ino)
{
    struct delegated_heat *heat = &all->heat[delegated_hash(ino)];
    if (heat->ino != ino)
        *heat = (struct delegated_heat){.ino = ino};
    return heat;
}

static void leave(struct image_dir *dir)
{
    struct delegated *all = dir->group->client->delegated;
    const struct image_name *name;
    list_for_each (name, &dir->names, link) {
        struct image_inode *file = S_ISDIR(name->mode) ? NULL : image_find(all, name->ino);
        if (file)
            file->ours = false; /* V4 */
    }
    dir->state = IMAGE_LEAVING;
    list_remove(&dir->link);
    list_push_back(&dir->group->leaving, &dir->link);
    kick_giver(dir->group);
}

void delegation_give_up(struct image_dir *dir)
{
    if (dir->state == IMAGE_TAKING)
        dir->state = IMAGE_UNWANTED;
    if (dir->state != IMAGE_HELD && dir->state != IMAGE_REMOVED)
        return;
    if (dir->steps < STEPS_WORTH_IT)
        heat_of(dir->group->client->delegated, dir->inode.attr.ino)->not_before_ns =
            env_now_ns() + REST_NS;
    leave(dir);
}

void delegation_end_all(struct delegated_group *group)
{
    struct image_dir *dir;
    list_for_each (dir, &group->dirs, group_link)
        delegation_give_up(dir);
    group->ends_all = true;
    group->confirmed_ns = 0;
    kick_giver(group);
}

/* One DELEGATIONS that is being filled. */
struct giving {
    struct delegated_group *group;
    uint32_t kept; /* the first of inos */
    uint32_t count;
    uint64_t inos[DELEGATIONS_INOS_MAX];
};

/* No program waits for it with a deadline, and others wait for it. So it is never given up. */
static may_yield void tell(struct giving *giving, uint32_t flags)
{
    struct delegated_group *group = giving->group;
    struct meta_call meta = {
        .type = RPC_DELEGATIONS,
        .req = {.ino = group->ino,
                .size = giving->kept,
                .change = env_now_ns(),
                .mode = flags | delegation_wants(group)},
        .value = slice_of(giving->inos, giving->count * sizeof giving->inos[0]),
        .deadline_ns = env_now_ns() + EVER_NS,
    };
    if (meta_call(group->client, NULL, &meta) == 0)
        delegation_learn(group, &meta);
    meta_call_fini(&meta);
    giving->kept = giving->count = 0;
}

static may_yield void add_ino(struct giving *giving, uint64_t ino, bool is_kept)
{
    if (giving->count == DELEGATIONS_INOS_MAX)
        tell(giving, 0);
    giving->inos[giving->count++] = ino;
    giving->kept += is_kept;
}

struct inos {
    uint64_t *all;
    uint32_t count;
    uint32_t room;
};

static void note_told(struct inos *inos, const struct image_inode *inode)
{
    if (!inode || inode->told_ns == 0 || env_now_ns() >= inode->told_ns + IDLE_NS)
        return;
    if (inos->count == inos->room) {
        inos->room = MAX(2 * inos->room, 64u);
        inos->all = mem_realloc(inos->all, inos->room * sizeof inos->all[0]);
    }
    inos->all[inos->count++] = inode->attr.ino;
}

/* G5 of meta/delegation.c: what an adapter may still keep. */
static void find_told(const struct image_dir *dir, struct inos *inos)
{
    const struct delegated *all = dir->group->client->delegated;
    const struct image_inode *file;
    const struct image_name *name;
    note_told(inos, &dir->inode);
    list_for_each (file, &dir->files, link)
        note_told(inos, file);
    list_for_each (name, &dir->names, link) {
        file = S_ISDIR(name->mode) ? NULL : image_find(all, name->ino);
        if (file && file->home != dir)
            note_told(inos, file);
    }
}

/* Give back the directories that are leaving now. */
static may_yield void give_back(struct giving *giving)
{
    struct delegated_group *group = giving->group;
    struct image_dir *dir;
    struct inos told = {0};
    struct list dirs, *link;
    list_init(&dirs);
    while ((link = list_pop_front(&group->leaving)) != NULL)
        list_push_back(&dirs, link);
    const bool early = PLANT(CLIENT_STEPS_UNSENT);
    if (!early)
        (void)steps_send(group, group->taken, 0); /* it has no deadline */
    if (!PLANT(CLIENT_OPEN_UNTOLD) && !early)
        (void)client_files_hand_over(group->client, group->id, 0, 0); /* V5 */
    client_access_flush_group(group->client, group->ino);
    list_for_each (dir, &dirs, link)
        find_told(dir, &told);
    for (uint32_t i = 0; i < told.count; i++)
        add_ino(giving, told.all[i], true);
    list_for_each_held (dir, &dirs, link)
        add_ino(giving, dir->inode.attr.ino, false);
    tell(giving, 0);
    while (!list_empty(&dirs))
        image_dir_free(list_first(&dirs, struct image_dir, link));
    mem_free(told.all);
}

/* V7. The rows that the ring has lost are not newer than its oldest one. The last process may have
 * died while it wrote over that one, which can only make it newer. */
static may_yield void add_inherited(struct giving *giving)
{
    const struct kept_steps *kept = giving->group->client->delegated->kept;
    const uint64_t count = kept->told_count, first = count - MIN(count, (uint64_t)KEPT_TOLD);
    if (count >= KEPT_TOLD && !PLANT(CLIENT_TOLD_OVERRUN))
        fiber_sleep_until(forgotten_ns(&kept->told[first % KEPT_TOLD]));
    for (uint64_t i = first; i < count && !PLANT(CLIENT_TOLD_UNINHERITED); i++) {
        const struct kept_told *told = &kept->told[i % KEPT_TOLD];
        if (told->group == giving->group->id && env_now_ns() < forgotten_ns(told))
            add_ino(giving, told->ino, true);
    }
}

/* The server may know of directories that we do not know of. */
static may_yield void give_all_back(struct giving *giving)
{
    struct delegated_group *group = giving->group;
    struct delegated *all = group->client->delegated;
    (void)steps_send(group, group->taken, 0); /* it has no deadline */
    if (group->is_inherited) {
        client_access_flush_group(group->client, group->ino);
        add_inherited(giving);
    }
    (void)client_files_hand_over(group->client, group->id, 0, 0); /* V9 */
    tell(giving, DELEGATION_ENDS_ALL);
    all->fenced_groups -= group->fenced;
    group->ends_all = group->fenced = group->is_inherited = false;
}

static may_yield void giver_fiber(void *arg)
{
    struct delegated_group *group = arg;
    struct giving *giving = mem_alloc(sizeof *giving);
    giving->group = group;
    giving->kept = giving->count = 0;
    while (!list_empty(&group->leaving) || group->renews || group->ends_all) {
        if (!list_empty(&group->leaving))
            give_back(giving);
        else if (!group->ends_all)
            tell(giving, 0);
        else if (list_empty(&group->dirs))
            give_all_back(giving);
        else
            (void)waitq_wait(&group->wait, 0); /* names are on their way */
        group->renews = false;
        group->renewals++;
        waitq_wake_all(&group->wait);
    }
    if (list_empty(&group->dirs))
        group->client->delegated->kept->groups[group->id] = 0;
    group->gives = false;
    mem_free(giving);
}

static void idle_due(struct timer *timer)
{
    struct delegated *all = container_of(timer, struct delegated, idle);
    while (!list_empty(&all->by_use)) {
        struct image_dir *dir = list_first(&all->by_use, struct image_dir, link);
        if (env_now_ns() < dir->used_ns + IDLE_NS) {
            timer_arm(timer, dir->used_ns + IDLE_NS + LOOK_NS);
            return;
        }
        leave(dir);
    }
}

void delegation_use(struct image_dir *dir)
{
    struct delegated *all = dir->group->client->delegated;
    dir->used_ns = env_now_ns();
    list_remove(&dir->link);
    list_push_back(&all->by_use, &dir->link);
    if (all->idle.heap_index == 0)
        timer_arm(&all->idle, dir->used_ns + IDLE_NS + LOOK_NS);
    /* A quarter of the room is for those that are leaving. */
    struct image_dir *idlest = list_first(&all->by_use, struct image_dir, link);
    if (all->dir_count > DELEGATED_DIRS_MAX / 4 * 3 ||
        all->inodes.count + all->names.count > DELEGATED_ROWS_MAX / 4 * 3)
        leave(idlest);
}

/* ---- keeping --------------------------------------------------------------------------------- */

uint32_t delegation_wants(const struct delegated_group *group)
{
    return group->numbers[1].first == 0 ? DELEGATION_NUMBERS : 0;
}

void delegation_learn(struct delegated_group *group, struct meta_call *meta)
{
    struct wire_delegations head;
    if (meta->tail.bytes < sizeof head)
        return;
    memcpy(&head, meta->tail.data, sizeof head);
    meta->tail =
        slice_of((const uint8_t *)meta->tail.data + sizeof head, meta->tail.bytes - sizeof head);
    client_learn_clock(group->client, head.now, meta->asked_ns);
    if (head.numbers.first != 0 && group->numbers[1].first == 0)
        group->numbers[group->numbers[0].first != 0] = head.numbers;
    if (head.state == DELEGATIONS_CONFIRMED && meta->call.answered_by_epoch == group->epoch &&
        !group->ends_all)
        group->confirmed_ns = MAX(group->confirmed_ns, meta->asked_ns);
}

/* The hooks for a new map and for a fence may not have run yet. */
static bool is_current(const struct delegated_group *group)
{
    struct map_client *map = group->client->map;
    const struct map_group *row = map_view_group(map_client_view(map), group->id);
    return row && row->epoch == group->epoch &&
           map_client_void_version(map) <= map_client_acting_version(map);
}

bool delegation_is_confirmed(struct delegated_group *group)
{
    const uint64_t age_ns = env_now_ns() - group->confirmed_ns;
    if (age_ns >= DELEGATION_CONFIRMED_NS / 2 && !group->renews) {
        group->renews = true;
        kick_giver(group);
    }
    return group->confirmed_ns != 0 && is_current(group) &&
           (age_ns < DELEGATION_CONFIRMED_NS || PLANT(CLIENT_UNCONFIRMED));
}

bool delegation_renew(struct delegated_group *group, uint64_t deadline_ns)
{
    const uint64_t renewals = group->renewals;
    group->renews = true;
    kick_giver(group);
    while (group->renewals == renewals) {
        if (!client_wait(&group->wait, deadline_ns))
            return false;
    }
    return true;
}

/* ---- asking ---------------------------------------------------------------------------------- */

/* An empty directory that came with the names of dir. Its recall may have overtaken it, and has
 * then made dir unwanted. */
static void take_empty_dir(const struct image_dir *dir, const struct wire_attr *attr, bool is_fresh)
{
    struct image_dir *empty = image_dir_new(dir->group, attr, IMAGE_HELD);
    empty->project = dir->project;
    if (is_fresh && dir->state == IMAGE_TAKING)
        delegation_use(empty);
    else
        leave(empty);
}

static int take_names(struct image_dir *dir, struct slice names, uint64_t began_ns)
{
    const struct delegated *all = dir->group->client->delegated;
    struct client_dirent entry;
    struct reader reader;
    int more;
    reader_init(&reader, names.data, names.bytes);
    while ((more = client_dirent_take(&reader, &entry)) > 0) {
        image_name_set(dir, entry.name, entry.ino, entry.mode);
        if (!entry.attr_valid || entry.attr.ino != entry.ino || image_find(all, entry.ino))
            continue;
        const bool is_fresh = !known_touched(dir->group->client, entry.ino, began_ns); /* V8 */
        if (S_ISDIR(entry.attr.mode))
            take_empty_dir(dir, &entry.attr,
                           is_fresh && !known_lacks_time(dir->group->client, entry.ino, began_ns));
        else if (is_fresh)
            (void)image_file_new(dir, &entry.attr);
    }
    return more;
}

/* Ask for the directory and all its names. 0; 1: it has more than size, *ret_names says how many;
 * errors of DELEGATE. */
static may_yield int ask(struct image_dir *dir, struct meta_call *meta, uint64_t *ret_names)
{
    struct delegated_group *group = dir->group;
    const uint64_t began_ns = env_now_ns();
    int result = 0;
    for (bool eof = false; result == 0 && !eof && dir->state == IMAGE_TAKING;) {
        const struct wire_meta_rep *rep = &meta->rep;
        result = meta_call(group->client, NULL, meta);
        if (result == 0 && !rep->attr_valid) {
            *ret_names = rep->cookie;
            result = 1;
        } else if (result == 0 && (rep->attr.ino != meta->req.ino || !S_ISDIR(rep->attr.mode) ||
                                   (!rep->eof && rep->cookie <= meta->req.offset))) {
            result = -ERR_CORRUPT_WIRE;
        } else if (result == 0 && meta->call.answered_by_epoch != group->epoch) {
            result = -EAGAIN;
        } else if (result == 0) {
            delegation_learn(group, meta);
            dir->inode.attr = rep->attr;
            dir->inode.has_xattrs = rep->ahead != 0;
            dir->project = rep->project;
            result = take_names(dir, meta->tail, began_ns);
        }
        meta_call_fini(meta);
        eof = rep->eof;
        *meta = (struct meta_call){
            .type = RPC_DELEGATE,
            .req = {.ino = meta->req.ino,
                    .offset = rep->cookie,
                    .change = env_now_ns(),
                    .mode = DELEGATION_GOES_ON | (meta->req.mode & DELEGATION_EMPTY_DIRS)},
            .deadline_ns = meta->deadline_ns,
        };
    }
    return result;
}

static may_yield void take(struct delegated_group *group, uint64_t ino, uint64_t names_max,
                           uint32_t flags, uint64_t deadline_ns)
{
    struct client *client = group->client;
    struct delegated *all = client->delegated;
    const struct map_group *row = map_view_group(map_client_view(client->map), group->id);
    const struct wire_attr unknown = {.ino = ino};
    struct meta_call meta = {
        .type = RPC_DELEGATE,
        .req = {.ino = ino,
                .size = names_max,
                .change = env_now_ns(),
                .mode = flags | delegation_wants(group)},
        .deadline_ns = deadline_ns,
    };
    uint64_t names = 0;
    if (list_empty(&group->dirs)) {
        group->epoch = row->epoch;
        group->cold_starts = row->cold_starts;
    }
    all->kept->groups[group->id] = group->ino;
    struct image_dir *dir = image_dir_new(group, &unknown, IMAGE_TAKING);
    group->takers++;
    const int result = ask(dir, &meta, &names);
    group->takers--;
    struct delegated_heat *heat = heat_of(all, ino);
    heat->wanted = (uint32_t)(MIN(names, (uint64_t)NAMES_MAX) / NAMES_PER_CHANGE) + 1;
    if (result == 0 && dir->state == IMAGE_TAKING) {
        dir->state = IMAGE_HELD;
        delegation_use(dir);
        return;
    }
    if (result != 1 || names > NAMES_MAX) /* a group's first refusal may only mean "soon" */
        heat->not_before_ns = env_now_ns() + (heat->count < 4 * CHANGES_MIN ? 0 : REST_NS);
    heat->wanted = MAX(heat->wanted, heat->count + CHANGES_MIN);
    leave(dir);
    waitq_wake_all(&group->wait);
}

void delegation_consider(struct client *client, uint64_t ino, uint32_t flags, uint64_t deadline_ns)
{
    struct delegated *all = client->delegated;
    struct delegated_heat *heat = heat_of(all, ino);
    const uint64_t now_ns = env_now_ns();
    if (now_ns >= heat->at_ns + HEAT_NS)
        heat->count = heat->wanted = 0;
    heat->at_ns = now_ns;
    heat->count++;
    const bool is_at_work = all->stepped_ns != 0 && now_ns < all->stepped_ns + HEAT_NS;
    if (heat->count < MAX(heat->wanted, is_at_work ? 1u : CHANGES_MIN) ||
        now_ns < MAX(heat->not_before_ns, all->not_before_ns) || all->fenced_groups > 0 ||
        client->ends || !client->options.delegates || all->dir_count >= DELEGATED_DIRS_MAX ||
        image_find(all, ino) || known_touched(client, ino, now_ns + 1) ||
        map_rights_renumber(client_rights(client)) ||
        shard_routes_find(&client->shards.routes, ino))
        return;
    struct delegated_group *group = delegated_group_of(client, ino, true);
    const uint64_t names_max = (uint64_t)MAX(heat->count, (uint32_t)CHANGES_MIN) * NAMES_PER_CHANGE;
    if (group && !group->ends_all && (list_empty(&group->dirs) || is_current(group)))
        take(group, ino, MIN(names_max, (uint64_t)NAMES_MAX), flags, deadline_ns);
}

/* ---- events ---------------------------------------------------------------------------------- */

void delegation_init(struct client *client)
{
    struct delegated *all = client->delegated;
    timer_init(&all->idle, idle_due);
    for (uint32_t id = 0; id <= MAP_GROUPS_MAX; id++) {
        if (all->kept->groups[id] == 0)
            continue;
        struct delegated_group *group = delegated_group_take(client, id, all->kept->groups[id]);
        group->is_inherited = true;
        delegation_end_all(group);
    }
    if (client->options.kept && client->options.kept->life > 1)
        all->not_before_ns = env_now_ns() + IDLE_NS; /* V8: requests of the last process */
}

void delegated_map_changed(struct client *client)
{
    struct delegated_group *group;
    if (!client->delegated)
        return;
    list_for_each (group, &client->delegated->groups, link) {
        if (!list_empty(&group->dirs) && !is_current(group))
            delegation_end_all(group);
    }
}

void delegated_void(struct client *client)
{
    struct delegated_group *group;
    if (!client->delegated)
        return;
    list_for_each (group, &client->delegated->groups, link) {
        if (list_empty(&group->dirs) && !group->ends_all)
            continue;
        client->delegated->fenced_groups += !group->fenced;
        group->fenced = true;
        delegation_end_all(group);
    }
}

int delegated_recall(struct client *client, const struct wire_recall_req *req)
{
    struct delegated *all = client->delegated;
    struct delegated_group *group =
        all && req->group <= MAP_GROUPS_MAX ? all->by_id[req->group] : NULL;
    const uint64_t deadline_ns = env_now_ns() + BUSY_NS;
    struct image_dir *dir;
    if (!group)
        return 0;
    if (req->ino == 0)
        delegation_end_all(group);
    if (group->takers > 0 && !image_find(all, req->ino)) {
        list_for_each (dir, &group->dirs, group_link) {
            if (dir->state == IMAGE_TAKING)
                delegation_give_up(dir); /* the answer may bring this one */
        }
    }
    for (;;) {
        struct image_inode *inode = image_find(all, req->ino);
        if (inode && image_is_dir(inode))
            delegation_give_up(inode->home);
        else if (!group->ends_all)
            return 0;
        if (!client_wait(&group->wait, deadline_ns))
            return -ERR_BUSY;
    }
}

void delegated_end(struct client *client, uint64_t deadline_ns)
{
    struct delegated_group *group;
    uint64_t lost = 0;
    if (!client->delegated)
        return;
    list_for_each (group, &client->delegated->groups, link) {
        if (!list_empty(&group->dirs))
            delegation_end_all(group);
    }
    list_for_each_held (group, &client->delegated->groups, link) {
        while (group->ends_all && client_wait(&group->wait, deadline_ns))
            continue;
        lost += group->taken - group->sent;
    }
    if (lost > 0)
        log_warn("client-steps",
                 "changes=%llu why=\"the process ends, and servers do not answer\" "
                 "effect=\"they are lost unless another process goes on with the mount\"",
                 (unsigned long long)lost);
}
