/* SPDX-License-Identifier: MIT */
/* Write-behind.
 *
 * Problem. A write that waits for servers takes ten times as long as one into the page cache, and
 * programs write in small pieces.
 *
 * Way. While the client has the write lease alone, nobody else sees the file without asking us
 * (held.c). So a write is copied here, and is done for the program. Writes that follow each other
 * make up one *run*. A fiber per inode (ship.c) sends all runs at once, then the new size.
 *
 *     write --behind_take--> runs --SHIP_BYTES, BEHIND_SHIP_NS, or somebody waits--> batch -->
 *                                                                               servers `--> lost:
 *                                                                               error
 *
 * The runs lie in memory that outlives the process (kept.h), so the next one sends them.
 *
 * Invariants.
 * B1. Bytes are taken only with the write lease alone, confirmed less than META_LEASE_NS ago, and
 *     not while it is recalled. While there are runs, the lease is in use (held_use): a recall
 *     waits for them.
 * B2. Whatever depends on the bytes waits for them first: fsync, truncations, holes, recalls, and
 *     reads of the same bytes. Sizes and times are shown as if all were sent (behind_show).
 * B3. Bytes of one place reach the servers in the order of their writes: runs do not overlap, and a
 *     batch begins after the last one has ended.
 * B4. A lost write is told to each open file: by its next write, and by its next fsync or close.
 * B5. Where there are quotas, bytes are taken only as far as a server has said that there is room
 *     (held_take_room). So programs hear of EDQUOT from the write itself.
 * B6. Appended bytes move to a new end only if they are not in the file. So the request that puts
 *     runs there is noted with the last of them, and a next process asks what has become of it.
 *     Servers remember a request for an hour.
 * B7. Bytes that wait for a silent group may take all room. If none has come back for STILL_NS,
 *     files that have no runs are written through.
 * B8. All runs together are about a second of the link's bytes, or LEAST_BYTES. Recalls and fsyncs
 *     wait for them. Only the time since servers last got bytes of the file counts as silence.
 *     Its bytes may wait behind those of other files. So while these arrive, a wait ends only when
 *     bytes of the file are given up. That takes io_timeout at most if their group is silent.
 *
 * Failures. The client is silent for so long that servers fence it: others may have written to the
 * file before it hears of that. Then ship.c gets the lease again and looks: if nobody has, the
 * bytes are sent late; else appended bytes go to the new end, and others are lost with an error.
 * Servers do not answer within io_timeout: lost, with an error, unless the mount has ended. The
 * machine dies: up to BEHIND_SHIP_NS of writes are gone, unless they were fsynced.
 *
 * Limits. KEPT_RUNS. Where servers have little room left (scarce_bytes), writes wait for their
 * answer, so that programs hear of ENOSPC in time. */
#include "client/behind.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"
#include "client/client_internal.h"
#include "client/kept_calls.h"
#include "client/may.h"

enum {
    RUNS_MAX = 64,      /* of an inode, before it waits */
    WRITE_RUNS_MAX = 2, /* new ones for one write, of either size: it may cross limit_of */
};
enum { LIMITS = 5, LEAST_BYTES = 2 << 20 }; /* B8 */
#define SHIP_BYTES   KEPT_LARGE_BYTES
#define ASK_ROOM_NS  (100 * NS_PER_MS)
#define STILL_NS     NS_PER_S
#define ROOM_OLD_NS  (10 * NS_PER_S)
#define SCARCE_BYTES (256ull << 20)
#define UNEVEN_BYTES (8ull << 30)

void behind_init(struct client_behind *behind)
{
    list_init(&behind->runs);
    list_init(&behind->batch);
    waitq_init(&behind->kick);
    waitq_init(&behind->done);
}

/* ---- room -------------------------------------------------------------------------------- */

static bool is_large(const struct behind_run *run)
{
    return run - run->client->behind_room.runs < KEPT_LARGE_RUNS;
}

static uint32_t room_of(const struct behind_run *run)
{
    return is_large(run) ? KEPT_LARGE_BYTES : KEPT_SMALL_BYTES;
}

struct stock *client_runs_stock(struct client *client, bool large)
{
    return large ? &client->behind_room.large : &client->behind_room.small;
}

static struct stock *stock_of(const struct behind_run *run)
{
    return client_runs_stock(run->client, is_large(run));
}

/* In its stock. */
static uint32_t number_of(const struct behind_run *run)
{
    return (uint32_t)(run - run->client->behind_room.runs) - (is_large(run) ? 0 : KEPT_LARGE_RUNS);
}

static void give_room(struct behind_run *run)
{
    stock_put(stock_of(run), number_of(run));
    run->client->behind_room.moved_ns = env_now_ns();
    waitq_wake_all(&run->client->behind_room.wait);
}

static void own_drop(struct buf *buf)
{
    give_room(container_of(buf, struct behind_run, own));
}

void behind_run_free(struct behind_run *run)
{
    bool own = run->buf == &run->own;
    __atomic_store_n(&run->kept->ino, 0, __ATOMIC_RELEASE);
    list_remove(&run->link);
    run->client->behind_room.bytes -= run->kept->bytes;
    (void)stock_touch(stock_of(run), number_of(run),
                      (uint32_t)round_up(run->kept->bytes, BUF_ALIGN));
    buf_put(run->buf); /* a message may still have it */
    if (!own)
        give_room(run);
}

static struct behind_run *take_room(struct client *client, bool large)
{
    const uint32_t number = stock_take(client_runs_stock(client, large));
    struct behind_run *run = &client->behind_room.runs[number + (large ? 0 : KEPT_LARGE_RUNS)];
    client->behind_room.moved_ns = env_now_ns();
    if (run->own.data) {
        run->own.refs = 1;
        run->buf = &run->own;
    } else {
        run->buf = buf_new(room_of(run));
    }
    return run;
}

/* ---- runs -------------------------------------------------------------------------------- */

static uint64_t end_of(const struct behind_run *run)
{
    return run->kept->offset + run->kept->bytes;
}

/* Runs end at multiples of KEPT_LARGE_BYTES, as the pieces of objects do. */
static uint64_t limit_of(const struct behind_run *run)
{
    return round_down(run->kept->offset, (uint64_t)KEPT_LARGE_BYTES) + KEPT_LARGE_BYTES;
}

/* Copy bytes to where the run has them, or ends. */
static void run_put(struct behind_run *run, uint64_t offset, const uint8_t *data, uint32_t bytes)
{
    uint32_t at = (uint32_t)(offset - run->kept->offset);
    assert(at <= run->kept->bytes && at + bytes <= room_of(run));
    memcpy(run->buf->data + at, data, bytes);
    uint32_t now = MAX(run->kept->bytes, at + bytes);
    run->client->behind_room.bytes += now - run->kept->bytes;
    __atomic_store_n(&run->kept->bytes, now, __ATOMIC_RELEASE);
}

static struct behind_run *run_new(struct client_inode *inode, uint64_t offset, bool large)
{
    struct client *client = inode->client;
    struct behind_run *run = take_room(client, large); /* behind_take has waited for it */
    run->kept->offset = offset;
    run->kept->bytes = 0;
    run->since_ns = env_now_ns();
    run->kept->order = ++client->behind_room.order;
    run->kept->version = map_client_acting_version(client->map);
    run->kept->change = inode->attr.change;
    run->kept->cap = inode->writes;
    if (run->commit)
        run->commit->state = KEPT_NONE;
    list_push_back(&inode->behind.runs, &run->link);
    inode->behind.count++;
    return run;
}

/* The run becomes too long for its room: move it. */
static struct behind_run *run_enlarge(struct client_inode *inode, struct behind_run *small)
{
    struct behind_run *run = run_new(inode, small->kept->offset, true);
    run_put(run, small->kept->offset, small->buf->data, small->kept->bytes);
    run->since_ns = small->since_ns;
    run->kept->appended = small->kept->appended;
    run->kept->mtime = small->kept->mtime;
    __atomic_store_n(&run->kept->ino, inode->ino, __ATOMIC_RELEASE);
    behind_run_free(small);
    inode->behind.count--;
    return run;
}

/* The run that the range begins in or at the end of, if the range overlaps no other one. False: it
 * does, and has to wait until they are sent (B3). *ret_run NULL: it touches none. */
static bool find_run(const struct client_behind *behind, uint64_t offset, uint64_t end,
                     struct behind_run **ret_run)
{
    struct behind_run *run;
    *ret_run = NULL;
    list_for_each (run, &behind->runs, link) {
        if (end <= run->kept->offset || offset > end_of(run))
            continue;
        bool overlaps = offset < end_of(run);
        if (offset >= run->kept->offset && offset < limit_of(run) && !*ret_run &&
            (!overlaps || end <= limit_of(run)))
            *ret_run = run;
        else if (overlaps)
            return false;
    }
    return true;
}

static void put_all(struct client_inode *inode, struct behind_run *run, uint64_t offset,
                    const struct buf_slice *data, bool appends)
{
    struct client_behind *behind = &inode->behind;
    struct file_time now = client_now(inode->client);
    const uint8_t *bytes = buf_slice_data(data);
    for (uint32_t done = 0; done < data->bytes;) {
        uint64_t at = offset + done;
        uint64_t limit = round_down(at, (uint64_t)KEPT_LARGE_BYTES) + KEPT_LARGE_BYTES;
        uint32_t part = (uint32_t)MIN((uint64_t)data->bytes - done, limit - at);
        bool is_new = !run;
        if (is_new)
            run = run_new(inode, at, part > KEPT_SMALL_BYTES);
        else if (at + part - run->kept->offset > room_of(run))
            run = run_enlarge(inode, run);
        run_put(run, at, bytes + done, part);
        run->kept->appended = appends && (is_new || run->kept->appended);
        run->kept->mtime = now;
        if (is_new)
            __atomic_store_n(&run->kept->ino, inode->ino, __ATOMIC_RELEASE);
        run = NULL;
        done += part;
    }
    behind->bytes += data->bytes;
    behind->end = MAX(behind->end, offset + data->bytes);
    behind->taken++;
    relaxed_written(inode, now, offset + data->bytes <= inode->attr.size);
}

/* ---- taking ------------------------------------------------------------------------------ */

/* With less than this left, a write might not find room that is taken now. Groups do not fill
 * evenly, and all mounts together may write as much until we ask again as since the last time. */
static uint64_t scarce_bytes(const struct behind_room *room, const struct wire_statfs *statfs)
{
    uint64_t uneven = MIN(statfs->size_bytes / 8, UNEVEN_BYTES);
    uint64_t used = room->free_bytes - MIN(room->free_bytes, statfs->free_bytes);
    return MAX(uneven, SCARCE_BYTES) + 4 * used;
}

static may_yield void ask_room_fiber(void *arg)
{
    struct client *client = arg;
    struct behind_room *room = &client->behind_room;
    struct wire_statfs statfs;
    bool known = client_statfs(client, &statfs) == 0;
    room->scarce = !known || statfs.free_bytes < scarce_bytes(room, &statfs);
    room->free_bytes = known ? statfs.free_bytes : 0;
    room->asked_ns = env_now_ns();
    room->asking = false;
}

bool behind_is_plenty(struct client *client)
{
    struct behind_room *room = &client->behind_room;
    uint64_t now_ns = env_now_ns();
    bool known = room->asked_ns != 0 && now_ns < room->asked_ns + ROOM_OLD_NS;
    if ((!known || now_ns >= room->asked_ns + ASK_ROOM_NS) && !room->asking) {
        room->asking = true;
        fiber_spawn("client-room", ask_room_fiber, client);
    }
    return known && !room->scarce;
}

static bool may_take(const struct client_inode *inode)
{
    const struct client_behind *behind = &inode->behind;
    return env_now_ns() >= inode->client->flushed_until_ns && behind->stops == 0 &&
           !behind->fenced && !behind->left && !known_outlived(inode) &&
           held_alone(inode) && /* B1 */
           !client_is_fixed(inode->client, &inode->attr) &&
           !client_is_received(inode->client, &inode->attr);
}

static bool has_room(const struct client *client)
{
    const struct behind_room *room = &client->behind_room;
    return MIN(room->large.count, room->small.count) >= WRITE_RUNS_MAX &&
           room->bytes < MAX(LIMITS * client->writing.limit_bytes, (uint64_t)LEAST_BYTES);
}

bool behind_await_room(struct client_inode *inode)
{
    struct behind_room *room = &inode->client->behind_room;
    struct client_behind *behind = &inode->behind;
    while (may_take(inode) && !client_patience_over(0)) {
        bool full = behind->count >= RUNS_MAX;
        if (!full && has_room(inode->client))
            return true;
        if (behind->end == 0 && env_now_ns() >= room->moved_ns + STILL_NS)
            return false;                       /* B7 */
        if (full || list_empty(&behind->batch)) /* else room is about to come back */
            behind_hurry(inode);
        (void)waitq_wait(full ? &behind->done : &room->wait, env_now_ns() + BEHIND_SHIP_NS);
    }
    return false;
}

static may_yield bool take(struct client_inode *inode, uint64_t offset, struct buf_slice data,
                           bool once)
{
    struct client_behind *behind = &inode->behind;
    bool appends = offset == BEHIND_AT_END;
    struct behind_run *run;
    if (data.bytes > KEPT_LARGE_BYTES || !behind_is_plenty(inode->client) ||
        !behind_await_room(inode))
        return false;
    const uint64_t end = MAX(inode->attr.size, behind->end);
    if (appends)
        offset = end;
    if (data.bytes > META_FILE_SIZE_MAX - offset || !held_has_room(inode, offset + data.bytes) ||
        !find_run(behind, offset, offset + data.bytes, &run))
        return false;
    if (list_empty(&behind->runs)) {
        behind->since_ns = env_now_ns();
        behind->bytes = 0;
    }
    const bool noted = once && offset == end;
    if (noted)
        kept_append_begins(inode->ino, offset, data.bytes);
    put_all(inode, run, offset, &data, appends);
    if (noted)
        kept_append_ends();
    if (!behind->ships) {
        behind->ships = true;
        held_use(inode); /* B1 */
        fiber_spawn("client-ship", behind_ship_fiber, client_inode_get(inode));
    } else if (behind->bytes >= SHIP_BYTES) {
        waitq_wake_all(&behind->kick);
    } else if (behind->count >= RUNS_MAX / 2) {
        behind_hurry(inode);
    }
    return true;
}

bool behind_take(struct client_inode *inode, uint64_t offset, struct buf_slice data)
{
    return take(inode, offset, data, offset == BEHIND_AT_END);
}

bool behind_take_once(struct client_inode *inode, uint64_t offset, struct buf_slice data)
{
    return take(inode, offset, data, true);
}

/* ---- what depends on it (B2) ------------------------------------------------------------- */

void behind_hurry(struct client_inode *inode)
{
    inode->behind.since_ns = 0;
    waitq_wake_all(&inode->behind.kick);
}

/* B8. end_ns, put off by the time since since_ns in which bytes of any file have arrived. */
static uint64_t behind_others_ns(const struct client *client, uint64_t since_ns, uint64_t end_ns)
{
    return end_ns ? end_ns + MAX(client->writing.moved_ns, since_ns) - since_ns : 0;
}

/* Wait until *count or behind.settled has reached the number of writes that were taken so far. */
static may_yield int await_count(struct client_inode *inode, const uint64_t *count)
{
    struct client_behind *behind = &inode->behind;
    uint64_t taken = behind->taken;
    uint64_t moved_ns = env_now_ns(), end_ns = client_deadline_ns(inode->client, moved_ns);
    const uint32_t errors = behind->errors;
    while (MAX(behind->settled, *count) < taken) {
        const bool is_lost = behind->errors != errors;
        if (client_patience_over(is_lost ? end_ns
                                         : behind_others_ns(inode->client, moved_ns, end_ns)))
            return -EIO;
        behind_hurry(inode);
        const uint64_t now_ns = env_now_ns();
        (void)waitq_wait(&behind->done, now_ns + BEHIND_SHIP_NS);
        client_patience_excuse(inode->client, now_ns, &end_ns);
        if (behind->sent_ns > moved_ns) { /* B8 */
            client_patience_extend(behind->sent_ns - moved_ns, &end_ns);
            moved_ns = behind->sent_ns;
        }
    }
    return 0;
}

int behind_settle(struct client_inode *inode)
{
    return await_count(inode, &inode->behind.settled);
}

bool behind_has_runs(const struct client *client)
{
    struct kept_unsent unsent = {0};
    kept_unsent_add_runs(&unsent, client->behind_room.kept);
    return unsent.any;
}

void behind_settle_all(struct client *client)
{
    for (uint32_t i = 0; i < KEPT_RUNS; i++) {
        const uint64_t ino = client->behind_room.kept[i].ino;
        if (ino == 0)
            continue;
        struct client_inode *inode = client_inode_take(client, ino);
        (void)!behind_settle(inode); /* its runs stay */
        client_inode_put(inode);
    }
}

int behind_await_bytes(struct client_inode *inode)
{
    return await_count(inode, &inode->behind.placed);
}

int behind_stop(struct client_inode *inode)
{
    inode->behind.stops++;
    return behind_settle(inode);
}

void behind_go(struct client_inode *inode)
{
    assert(inode->behind.stops > 0);
    inode->behind.stops--;
}

static bool list_hides(const struct list *runs, uint64_t offset, uint64_t end)
{
    struct behind_run *run;
    list_for_each (run, runs, link) {
        if (offset < end_of(run) && end > run->kept->offset)
            return true;
    }
    return false;
}

bool behind_hides(const struct client_inode *inode, uint64_t offset, uint64_t end)
{
    const struct client_behind *behind = &inode->behind;
    if (behind->end == 0 || PLANT(CLIENT_BEHIND_UNREAD))
        return false;
    return client_inode_inline(inode) || end > inode->attr.size ||
           list_hides(&behind->runs, offset, end) || list_hides(&behind->batch, offset, end);
}

void behind_show(const struct client_inode *inode, struct wire_attr *attr)
{
    uint64_t size = MAX(attr->size, inode->behind.end);
    if (size != attr->size) {
        attr->size = size;
        attr->blocks = MAX(attr->blocks, round_up(size, 4096ull) / 512);
    }
    if (inode->mtime_lazy.ns && held_alone(inode)) {
        attr->mtime = inode->mtime_lazy;
        attr->ctime.ns = MAX(attr->ctime.ns, inode->mtime_lazy.ns);
    }
}

void client_show(struct client *client, struct wire_attr *attr)
{
    const struct client_inode *inode = client_inode_find(client, attr->ino);
    if (inode) {
        known_show(inode, attr);
        behind_show(inode, attr);
    }
    client_access_show(client, attr);
}

/* A process hears only of fences that come after its first map. */
bool behind_was_fenced(const struct client_inode *inode, uint64_t version)
{
    const struct client *client = inode->client;
    const struct map_view *view = inode->behind.left ? map_client_view(client->map) : NULL;
    const struct map_sender then = {.session = client->session, .map_version = version};
    return view && map_view_refuses(view, &then);
}

/* A next process goes by this one. It is also the last to get a new lease. NULL: there is none. */
static struct kept_run *last_run(const struct client_behind *behind)
{
    const struct list *list = list_empty(&behind->runs) ? &behind->batch : &behind->runs;
    return list_empty(list) ? NULL : list_last(list, struct behind_run, link)->kept;
}

void behind_learn(struct client_inode *inode, uint32_t grants)
{
    struct client_behind *behind = &inode->behind;
    struct kept_run *last = last_run(behind);
    behind->grants_now = grants;
    if (last && behind_was_fenced(inode, last->version))
        behind_void(inode); /* a new lease says nothing about what others have done */
    if (behind->fenced)
        return;
    if (last)
        last->change = inode->attr.change;
    behind->change = inode->attr.change;
    behind->mtime = inode->attr.mtime;
    behind->ctime = inode->attr.ctime;
    behind->size = inode->attr.size;
    behind->grants = grants;
    behind->life = inode->attr_life;
    behind->disowned = false;
}

void behind_disown(struct client_inode *inode)
{
    struct client_behind *behind = &inode->behind;
    const struct list *lists[] = {&behind->batch, &behind->runs};
    struct behind_run *run;
    behind->change = 0;
    behind->disowned = true;
    for (uint32_t i = 0; i < ARRAY_COUNT(lists); i++) {
        list_for_each (run, lists[i], link)
            run->kept->change = 0; /* for a next process */
    }
}

void behind_void(struct client_inode *inode)
{
    struct client_behind *behind = &inode->behind;
    if (behind->end == 0 || behind->fenced)
        return;
    behind->fenced = true;
}

/* ---- what an earlier process has left ---------------------------------------------------- */

static int by_order(const void *a, const void *b)
{
    const struct behind_run *const *left = a, *const *right = b;
    return (*left)->kept->order < (*right)->kept->order ? -1 : 1;
}

static void restore(struct client *client, struct behind_run *run)
{
    struct client_inode *inode = client_inode_take(client, run->kept->ino);
    struct client_behind *behind = &inode->behind;
    run->own.refs = 1;
    run->buf = &run->own;
    list_push_back(&behind->runs, &run->link);
    client->behind_room.bytes += run->kept->bytes;
    behind->left = true;
    behind->count++;
    behind->taken++;
    behind->end = MAX(behind->end, end_of(run));
    behind->change = run->kept->change;
    behind->disowned = behind->change == 0;
    inode->writes = run->kept->cap;
    if (run->commit->state == KEPT_SENT)
        slot_reserve(&client->slots, run->commit);
    if (run->kept->mtime.ns > inode->mtime_lazy.ns) {
        client_inode_lazy_mtime(inode, run->kept->mtime);
        inode->mtime_at_ns = client_when_ns(client, run->kept->mtime);
    }
    behind->told_mtime = inode->mtime_lazy; /* it may have died before the answer came */
    behind->told_end = behind->end;
    if (!behind->ships) {
        behind->ships = true;
        held_use(inode);
        fiber_spawn("client-ship", behind_ship_fiber, client_inode_get(inode));
    }
    client_inode_put(inode);
}

void behind_begin(struct client *client)
{
    struct behind_room *room = &client->behind_room;
    struct kept_behind *memory = client->options.kept ? &client->options.kept->behind : NULL;
    struct behind_run *left[KEPT_RUNS];
    uint32_t count = 0;
    room->kept = memory ? memory->runs : mem_zalloc(KEPT_RUNS * sizeof room->kept[0]);
    stock_init(&room->large, KEPT_LARGE_RUNS);
    stock_init(&room->small, KEPT_SMALL_RUNS);
    waitq_init(&room->wait);
    for (uint32_t i = KEPT_RUNS; i-- > 0;) {
        struct behind_run *run = &room->runs[i];
        *run = (struct behind_run){.kept = &room->kept[i], .client = client};
        list_init(&run->link);
        if (memory) {
            run->commit = &memory->commits[i];
            run->own = (struct buf){
                .data = i < KEPT_LARGE_RUNS ? memory->large[i] : memory->small[i - KEPT_LARGE_RUNS],
                .size = room_of(run),
                .bytes = room_of(run),
                .drop = own_drop,
            };
        }
        room->order = MAX(room->order, run->kept->order);
        if (run->kept->ino)
            left[count++] = run;
        else
            give_room(run);
    }
    qsort(left, count, sizeof left[0], by_order);
    for (uint32_t i = 0; i < count; i++)
        restore(client, left[i]);
}
