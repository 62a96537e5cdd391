/* SPDX-License-Identifier: MIT */
/* What an fsync has to cover, also after the file was closed.
 *
 * Problem. fsync answers for everything that this mount changed in the inode: what it wrote to the
 * file, through whichever open, or which names it made and removed in the directory. Servers flush
 * by themselves within 100 ms, but all members of a group may die before that. So the client cannot
 * conclude from the time passed that a change is durable: the map tells of deaths late, and never
 * of disks that hang.
 *
 * Way. The client notes each acknowledged change with the inode. The inode has a *dirty row* per
 * group, with the number of the newest change there, and with the life of the group (the map's
 * cold_starts) in which the oldest change was made. A change is durable when the group has answered
 * a flush that was asked for after the change was acknowledged, in the same life.
 *
 * A new life begins with the log that one restarted member had on its device. Usually nothing is
 * missing from it: servers that were cut off and started anew had flushed long before. So the map
 * says where that log ended, and each answer says up to where in the log the change may lie. A
 * change before the end has survived, and belongs to the new life. Only a change behind the end is
 * lost.
 *
 * Each second the client asks every group that has dirty rows for a flush, once for all inodes,
 * open or closed. Then it drops the rows that are durable.
 *
 *   changed  --last put-->  lingering  --all groups have flushed-->  forgotten
 *                               |      --a group has lost a change-->  lost
 *   An open, or any other new reference, makes a closed inode a changed one again.
 *   A closed inode also becomes a lost one if a write failed, and no fsync has told (loss.c).
 *
 * Invariants.
 * D1. An acknowledged change is in the dirty rows of its inode until a flush has made it durable,
 *     or an fsync has failed.
 * D2. An fsync answers 0 only if each group that was dirty when it began has flushed since, and no
 *     change of the inode there was lost. It removes no row before that, so a second fsync at the
 *     same time asks, too.
 * D3. A loss is reported once: by -EIO from an fsync. An fsync that fails for any other reason has
 *     also reported that no change before it is certain. Its rows stay, but no longer name a life.
 * D4. An inode lingers or is lost only while it has no references. All others with dirty rows are
 *     in client->changed, and so are those that linger.
 * D5. Each change is also in one row of its group for the whole client, which syncfs goes by. Any
 *     flush of the group clears that row, and counts a loss once. What fsync tells does not matter.
 *
 * Failures. A group does not answer: its rows stay, and it is asked again. The client dies: no
 * program is left that could fsync.
 *
 * Limits. CLIENT_LINGERING_MAX closed inodes wait for flushes; then closes and changes wait, for
 * CLIENT_ROOM_NS. If a group is silent for longer, a quarter of the inodes move to the lost ones.
 * The client asks for no more flushes of those, and an fsync finds out the truth. The client
 * remembers CLIENT_LOST_MAX of them; it forgets the oldest beyond that, and logs it. All together
 * take some tens of MiB. A false EIO is possible if a group loses its memory twice before the
 * client hears of the first time, with a change not flushed for that long. */
#include "client/dirty.h"
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"

enum { CLIENT_LINGERING_MAX = 65536, CLIENT_LOST_MAX = 65536, FLUSH_FIBERS = 64 };
#define CLIENT_LINGER_NS NS_PER_S
#define CLIENT_ROOM_NS   (3 * NS_PER_S)
#define REJECTED_NS      (60 * NS_PER_S)
#define LIFE_TOLD        UINT32_MAX /* a client_dirty.life: its losses have been reported */

uint32_t client_cold_starts(struct client *client, uint32_t group)
{
    struct map_view *view = map_client_view(client->map);
    const struct map_group *row = view ? map_view_group(view, group) : NULL;
    return row ? row->cold_starts : 0;
}

/* ---- rows --------------------------------------------------------------------------------- */

static struct client_dirty *row_of(struct client_inode *inode, uint32_t group)
{
    for (uint32_t i = 0; i < inode->dirty_count; i++) {
        if (inode->dirty[i].group == group)
            return &inode->dirty[i];
    }
    return NULL;
}

struct unsynced_row {
    struct htable_node node;
    struct client_dirty dirty;
};

static struct unsynced_row *unsynced_find(const struct client *client, uint32_t group)
{
    struct htable_node *node = htable_first(&client->unsynced.rows, group);
    return node ? container_of(node, struct unsynced_row, node) : NULL;
}

static void row_drop(struct client_inode *inode, struct client_dirty *row)
{
    assert(inode->dirty_count > 0);
    *row = inode->dirty[--inode->dirty_count];
}

uint32_t client_dirty_life(struct client *client, uint32_t group, uint32_t life,
                           const struct log_position *end)
{
    const struct map_view *view = map_client_view(client->map);
    const struct map_group *row = view ? map_view_group(view, group) : NULL;
    if (!row || life >= row->cold_starts)
        return life;
    bool came_through =
        (life + 1 == row->cold_starts && log_position_reaches(&row->cold_end, end)) ||
        PLANT(CLIENT_LOSS_UNTOLD);
    return came_through && !PLANT(CLIENT_CUT_IS_LOSS) ? row->cold_starts : life;
}

/* Add the client's newest change to the row. life: of the group when it made the change. */
static void row_add(struct client *client, struct client_dirty *row, uint32_t life,
                    const struct log_position *end)
{
    if (row->life != life && row->life != LIFE_TOLD) { /* both as of today, then the older one */
        row->life = client_dirty_life(client, row->group, row->life, &row->end);
        life = client_dirty_life(client, row->group, life, end);
    }
    row->life = MIN(row->life, life);
    if (log_position_reaches(end, &row->end))
        row->end = *end;
    row->last = client->changes;
}

/* The group has answered a flush. True: the row had a change that is lost. */
static bool row_flushed(struct client *client, struct client_dirty *row, uint32_t cold_starts)
{
    row->life = client_dirty_life(client, row->group, row->life, &row->end);
    if (row->life >= cold_starts)
        return false;
    row->life = cold_starts; /* for its newer changes */
    return true;
}

/* The group has answered a flush. Update its row for syncfs (D5), and that in the kept memory. */
static void group_flushed(struct client *client, uint32_t group, uint64_t covers,
                          uint32_t cold_starts)
{
    struct unsynced_row *all = unsynced_find(client, group);
    kept_dirty_flushed(client, group, covers, cold_starts);
    if (!all)
        return;
    if (row_flushed(client, &all->dirty, cold_starts))
        client->unsynced.losses++; /* D5 */
    if (all->dirty.last <= covers) {
        htable_remove(&client->unsynced.rows, &all->node);
        mem_free(all);
    }
}

void client_dirty_note(struct client_inode *inode, const struct map_ask *call,
                       const struct log_position *end)
{
    struct client *client = inode->client;
    const uint32_t group = call->answered_by_group;
    const struct client_dirty clean = {.group = group, .life = LIFE_TOLD};
    struct unsynced_row *all = unsynced_find(client, group);
    struct client_dirty *row = row_of(inode, group);
    if (!row) {
        if (inode->dirty_count == inode->dirty_room) {
            inode->dirty_room = MAX(inode->dirty_room * 2, 2u);
            assert(inode->dirty_room <= 2 * MAP_GROUPS_MAX);
            inode->dirty = mem_realloc(inode->dirty, inode->dirty_room * sizeof inode->dirty[0]);
        }
        row = &inode->dirty[inode->dirty_count++];
        *row = clean;
    }
    if (!all) {
        all = mem_alloc(sizeof *all);
        *all = (struct unsynced_row){.dirty = clean};
        htable_insert(&client->unsynced.rows, &all->node, group);
    }
    client->changes++;
    row_add(client, row, call->cold_starts, end);
    row_add(client, &all->dirty, call->cold_starts, end);
    kept_dirty_note(client, row);
    if (list_empty(&inode->changed_link)) {
        list_push_back(&client->changed, &inode->changed_link);
        waitq_wake_all(&client->linger_wait);
    }
}

bool client_dirty_flushed(struct client_inode *inode, uint32_t group, uint64_t covers,
                          uint32_t cold_starts)
{
    struct client_dirty *row = row_of(inode, group);
    group_flushed(inode->client, group, covers, cold_starts);
    if (!row)
        return false;
    const bool lost = row_flushed(inode->client, row, cold_starts);
    if (row->last <= covers)
        row_drop(inode, row);
    return lost;
}

void client_dirty_told(struct client_inode *inode, uint64_t covers)
{
    for (uint32_t i = 0; i < inode->dirty_count; i++) {
        if (inode->dirty[i].last <= covers)
            inode->dirty[i].life = LIFE_TOLD; /* D3 */
    }
}

/* ---- closed inodes -------------------------------------------------------------------------- */

void client_linger(struct client_inode *inode)
{
    struct client *client = inode->client;
    assert(inode->refs == 0 && !inode->lingers); /* D4 */
    if (inode->dirty_count == 0 && list_empty(&inode->changed_link)) {
        list_push_back(&client->changed, &inode->changed_link); /* settle_all finds it lost */
        waitq_wake_all(&client->linger_wait);
    }
    assert(!list_empty(&inode->changed_link));
    known_forget_bytes(inode);
    inode->lingers = true;
    client->lingering_count++;
}

void client_linger_end(struct client_inode *inode)
{
    struct client *client = inode->client;
    if (inode->lost) {
        client->lost_count--;
        list_remove(&inode->changed_link);
        list_push_back(&client->changed, &inode->changed_link);
        waitq_wake_all(&client->linger_wait);
    } else if (inode->lingers) {
        client->lingering_count--;
    }
    inode->lost = false;
    inode->lingers = false;
}

static void lose(struct client_inode *inode)
{
    struct client *client = inode->client;
    assert(inode->lingers);
    inode->lingers = false;
    client->lingering_count--;
    inode->lost = true;
    client->lost_count++;
    list_remove(&inode->changed_link);
    list_push_back(&client->lost, &inode->changed_link);
}

/* More inodes are lost: forget the oldest beyond CLIENT_LOST_MAX. */
static void report_lost(struct client *client, uint32_t lost, const char *why)
{
    uint32_t forgotten = 0;
    for (; client->lost_count > CLIENT_LOST_MAX; forgotten++)
        client_inode_free(list_first(&client->lost, struct client_inode, changed_link));
    log_warn("client-lost",
             "files=%u forgotten=%u why=\"%s\" effect=\"the next fsync of each tells, but of "
             "those forgotten\"",
             lost, forgotten, why);
}

/* No flush came for the oldest closed inodes: count them as lost, to make room. */
static void make_room(struct client *client)
{
    struct client_inode *inode, *after;
    uint32_t count = 0;
    list_for_each_safe (inode, after, &client->changed, changed_link) {
        if (count == CLIENT_LINGERING_MAX / 4)
            break;
        if (!inode->lingers)
            continue;
        lose(inode);
        count++;
    }
    report_lost(client, count, "a group does not answer, and too many closed files wait for it");
}

void client_linger_room(struct client *client)
{
    uint64_t end_ns = 0;
    while (client->lingering_count >= CLIENT_LINGERING_MAX) {
        if (end_ns == 0)
            end_ns = env_now_ns() + CLIENT_ROOM_NS;
        else if (env_now_ns() >= end_ns)
            make_room(client);
        (void)waitq_wait(&client->linger_room, end_ns); /* the count tells */
    }
}

struct flush {
    struct client *client;
    uint32_t group;
};

static may_yield int flush_group(struct client *client, uint32_t group)
{
    struct client_flushed *flushed = &client->flushed[group];
    uint64_t covers = client->changes;
    uint32_t cold_starts;
    const int result = client_sync_group(client, group, &cold_starts);
    if (result >= 0 && covers >= flushed->covers) { /* else a later one has overtaken it */
        flushed->covers = covers;
        flushed->cold_starts = cold_starts;
        group_flushed(client, group, covers, cold_starts);
    }
    return MIN(result, 0);
}

static may_yield void flush_fiber(void *arg)
{
    struct flush *flush = arg;
    struct client *client = flush->client;
    if (flush_group(client, flush->group) == -EKEYREJECTED)
        fiber_sleep(REJECTED_NS); /* a gateway keeps such a client, and each try is a handshake */
    client->flushed[flush->group].asking = false;
    mem_free(flush);
}

static void ask(struct client *client, uint32_t group)
{
    if (client->flushed[group].asking)
        return;
    client->flushed[group].asking = true;
    struct flush *flush = mem_alloc(sizeof *flush);
    *flush = (struct flush){client, group};
    fiber_spawn("client-flush", flush_fiber, flush);
}

/* Drop the rows that are durable, ask for the others. True: some are not, and never will be. */
static bool settle(struct client_inode *inode)
{
    struct client *client = inode->client;
    bool lost = false;
    for (uint32_t i = inode->dirty_count; i > 0; i--) {
        struct client_dirty *row = &inode->dirty[i - 1];
        const struct client_flushed *flushed = &client->flushed[row->group];
        row->life = client_dirty_life(client, row->group, row->life, &row->end);
        if (row->last <= flushed->covers && row->life >= flushed->cold_starts)
            row_drop(inode, row);
        else if (row->life < client_cold_starts(client, row->group))
            lost = true;
        else
            ask(client, row->group);
    }
    return lost;
}

static void settle_all(struct client *client)
{
    struct client_inode *inode, *after;
    uint32_t lost = 0;
    list_for_each_safe (inode, after, &client->changed, changed_link) {
        const bool is_lost = settle(inode) || (inode->behind.unheard && inode->lingers);
        if (inode->dirty_count == 0 && !is_lost) {
            list_remove(&inode->changed_link);
            if (inode->lingers)
                client_inode_free(inode);
        } else if (is_lost && inode->lingers) {
            lose(inode);
            lost++;
        }
    }
    if (lost)
        report_lost(client, lost,
                    "what was written could not be sent, or all servers of a group restarted "
                    "before they had flushed it");
    waitq_wake_all(&client->linger_room);
}

struct flushing {
    struct client *client;
    void *work; /* of the fiber that waits for it */
    uint32_t *groups;
};

static may_yield int flush_nth(void *context, uint32_t index)
{
    const struct flushing *flushing = context;
    fiber_set_work(flushing->work);
    return flush_group(flushing->client, flushing->groups[index]);
}

int client_dirty_flush(struct client *client)
{
    const struct htable *rows = &client->unsynced.rows;
    struct flushing flushing = {client, fiber_work(),
                                mem_alloc((rows->count + 1) * sizeof *flushing.groups)};
    uint32_t count = 0;
    for (struct htable_node *node = htable_walk(rows, NULL); node; node = htable_walk(rows, node))
        flushing.groups[count++] = container_of(node, struct unsynced_row, node)->dirty.group;
    const int result = gather_each(count, (struct gather_width){"client-flush", FLUSH_FIBERS},
                                   flush_nth, &flushing);
    mem_free(flushing.groups);
    if (result == 0)
        settle_all(client);
    return result;
}

void client_linger_fiber(void *arg)
{
    struct client *client = arg;
    for (;;) {
        while (list_empty(&client->changed))
            (void)waitq_wait(&client->linger_wait, 0); /* until something is changed */
        fiber_sleep(CLIENT_LINGER_NS);
        settle_all(client);
    }
}
