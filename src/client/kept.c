/* SPDX-License-Identifier: MIT */
/* What a client leaves to the next process that continues its session.
 *
 * Problem. The process behind a mount may die at any instruction, and programs must not notice.
 * The next process gets the requests that the dead one had not answered, and serves them again.
 * Some of them had already changed something: a file that was created with O_EXCL is there now, and
 * an append is in the file.
 *
 * Way. The next process continues the session, so servers take it for the same client. Each
 * request of the adapter has a *work* record in memory that outlives the process. It lists the
 * changing calls that the client made to servers for that request, with session, slot and sequence
 * number, and their answers.
 *
 *     first process:   note call (SENT) -> server -> note answer (ANSWERED) -> adapter's answer
 *     next process:    the same verb, the same call:  ANSWERED  take the answer from the record
 *                                                     SENT      repeat it, marked as a repetition
 *                                                     no record new call, new slot
 *
 * A call is recognised by what it is about (type, inode, flags, place), not by its number: the verb
 * may take another way, because the file has changed. Where the way depends on the state of the
 * file, the verb asks the record first: was it small (kept_was), is the append in it
 * (kept_written)?
 *
 * Invariants.
 * P1. A call is in the record before it is sent. An answer is in the record before its slot is
 *     given back. So a repetition finds the server's row of the request.
 * P2. The slots of calls without an answer are used by nobody else until the call was repeated, or
 *     its request has ended.
 * P3. Numbers never come twice in a session: each process begins its own range (life), for
 *     sequence numbers of requests, for data slots, for open files, and for waits for locks.
 * P4. Copies of calls that the dead process sent are received before the repetition, or never
 *     (I6 in net/rpc.c).
 * P6. Bytes that were taken over (behind.c) lie in runs here until they are on the servers. An
 *     append is noted before and after it is taken over, so it is in the runs once or not at all.
 *     So is a write at the end of which nobody has asked whether it appends (client_write_alone).
 * P5. A write that an earlier process sent may still arrive. So the write lease of that file is not
 *     given back before its request was served again: by then each copy has arrived, or never will.
 *     Nor does anybody append before, because the end of the file may still move. A write into the
 *     inode holds up only appends: its server may have to recall our lease first.
 * P7. A loss that a request is to tell of is in its record before it is forgotten elsewhere.
 * P8. So is an OPEN before it is sent. Its file can be closed even if the request goes another way.
 *
 * Death at any instruction. Each record has one word that makes it valid, and this is written last
 * (the count of calls, the state of a call). Rows of dirty groups only grow while they are valid,
 * so a mixture of old and new says too much, never too little.
 *
 * What fsync has to cover. The record names the groups with changes that may not be durable. In the
 * next process they belong to one inode without a number, client->before. Each fsync covers it, and
 * it is clean after a second (dirty.c).
 *
 * Not here. File locks: a LOCK is not in the record of its request, but in that of the lock's owner
 * (locker.c).
 *
 * Limits. KEPT_CALLS calls per request; beyond that the oldest is forgotten, and would happen again
 * (a hole over more than 32 MiB). A modification time that was not yet sent is lost if a later
 * inode found none of its KEPT_MTIME_WAYS rows free. If servers lost changes of the dead process,
 * one fsync tells, and not one for each file. If an fsync of the dead process had told already,
 * another one tells again. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/wire_snapshot.h"

/* P3. A process may make 100 000 changes a second for five years, and a million may follow it. */
enum { LIFE_SHIFT = 44 };

/* Writes before this are in memory when those after it are: another process sees them in order. */
static inline void publish(uint32_t *word, uint32_t value)
{
    __atomic_store_n(word, value, __ATOMIC_RELEASE);
}

static struct client_work *work_now(void)
{
    struct client_work *work = fiber_work();
    return work && work->kept ? work : NULL;
}

void kept_work_clear(struct kept_work *kept)
{
    publish(&kept->count, 0);
    publish(&kept->append_state, KEPT_NONE);
    kept->open_id = 0;
    kept->grew = 0;
}

void client_work_begin(struct client_work *work, struct client *client, struct kept_work *kept)
{
    *work = (struct client_work){.client = client, .kept = kept};
    fiber_set_work(work);
}

/* Does it change objects? */
static bool is_of_objects(const struct kept_call *call)
{
    return call->type == RPC_OBJ_WRITE || call->type == RPC_OBJ_COPY ||
           call->type == RPC_OBJ_PUNCH || call->type == RPC_OBJ_ALLOCATE;
}

/* Is it a metadata request whose slot is reserved? */
static bool holds_slot(const struct kept_call *call)
{
    return call->state == KEPT_SENT && !is_of_objects(call);
}

/* Nobody will repeat this call of an earlier process. */
static void slot_unreserve(struct client_work *work, uint32_t place)
{
    struct kept_call *call = &work->kept->calls[place];
    if ((work->used & 1u << place) || !holds_slot(call))
        return;
    slot_give(&work->client->slots, slot_of_call(call));
    publish(&call->state, KEPT_NONE); /* the slot's next request may be noted beside it */
}

void client_work_end(struct client_work *work)
{
    for (uint32_t i = 0; work->kept && i < work->kept->count; i++)
        slot_unreserve(work, i);
    fiber_set_work(NULL);
}

/* The process died while it took an append over: the bytes are all in runs, or none shall be. */
static void append_settle(struct client *client, struct kept_work *kept)
{
    uint64_t at = kept->append_at, end = at + kept->append_bytes;
    if (kept->append_state != KEPT_SENT)
        return;
    struct kept_run *runs = client->options.kept->behind.runs;
    bool whole = false;
    for (uint32_t i = 0; i < KEPT_RUNS; i++)
        whole |= runs[i].ino == kept->append_ino && runs[i].offset < end &&
                 runs[i].offset + runs[i].bytes >= end;
    for (uint32_t i = 0; !whole && i < KEPT_RUNS; i++) {
        struct kept_run *run = &runs[i];
        if (run->ino == kept->append_ino && run->offset < end && run->offset + run->bytes > at)
            run->bytes = at > run->offset ? (uint32_t)(at - run->offset) : 0;
    }
    publish(&kept->append_state, whole ? KEPT_ANSWERED : KEPT_NONE);
}

void kept_append_begins(uint64_t ino, uint64_t at, uint32_t bytes)
{
    const struct client_work *work = work_now();
    if (!work)
        return;
    work->kept->append_ino = ino;
    work->kept->append_at = at;
    work->kept->append_bytes = bytes;
    publish(&work->kept->append_state, KEPT_SENT);
}

void kept_append_ends(void)
{
    const struct client_work *work = work_now();
    if (work)
        publish(&work->kept->append_state, KEPT_ANSWERED);
}

bool kept_appended(void)
{
    const struct client_work *work = work_now();
    return work && work->kept->append_state == KEPT_ANSWERED && !PLANT(CLIENT_REDONE_TWICE);
}

void client_work_reserve(struct client *client, struct kept_work *kept)
{
    append_settle(client, kept);
    for (uint32_t i = 0; i < kept->count; i++) {
        const bool is_valid = kept->calls[i].step <= client->options.kept->steps.count;
        if (kept->calls[i].state == KEPT_STEP)
            publish(&kept->calls[i].state, is_valid ? KEPT_ANSWERED : KEPT_NONE);
        if (holds_slot(&kept->calls[i]))
            slot_reserve(&client->slots, &kept->calls[i]);
    }
}

/* The file whose bytes the call changes; 0: none. */
static uint64_t written_ino(const struct kept_call *call)
{
    if (call->state == KEPT_NONE)
        return 0;
    if (is_of_objects(call))
        return call->req.obj.file.ino;
    bool grows = call->type == RPC_GROW && (call->req.meta.flags & META_WRITTEN);
    return grows || call->type == RPC_INLINE_WRITE ? call->req.meta.ino : 0;
}

struct kept_hold client_work_hold(struct client *client, const struct kept_work *kept)
{
    const struct kept_call *call = NULL;
    for (uint32_t i = 0; i < kept->count && (!call || call->type == RPC_INLINE_WRITE); i++)
        call = written_ino(&kept->calls[i]) ? &kept->calls[i] : call;
    if (!call)
        return (struct kept_hold){0};
    const struct kept_hold hold = {client_inode_take(client, written_ino(call)),
                                   call->type != RPC_INLINE_WRITE || PLANT(CLIENT_INLINE_AWAITED)};
    held_unsettle(hold.inode, hold.uses_lease);
    return hold;
}

void client_work_let(struct kept_hold hold)
{
    if (!hold.inode)
        return;
    held_settle(hold.inode, hold.uses_lease);
    client_inode_put(hold.inode);
}

/* Nobody knows how far its writes have come, so they count as such without an answer. The primary
 * then cuts before the file gets a gap (meta/stray.c). */
void client_work_failed(struct client *client, const struct kept_work *kept)
{
    for (const struct kept_call *call = kept->calls; call < kept->calls + kept->count; call++) {
        if (call->state == KEPT_NONE || !is_of_objects(call))
            continue;
        struct client_inode *inode = client_inode_take(client, call->req.obj.file.ino);
        const uint64_t before = inode->object_changes++;
        client_inode_failed(inode, before, -EIO);
        client_inode_put(inode);
        return;
    }
}

void kept_wait_turn(struct client_inode *inode)
{
    const struct client_work *work = work_now();
    for (uint32_t i = 0; work && i < work->kept->count; i++) {
        if (!(work->used & 1u << i) && written_ino(&work->kept->calls[i]) == inode->ino)
            return; /* others wait for us */
    }
    while (inode->held.unsettled > 0)
        (void)waitq_wait(&inode->held.wait, 0);
}

/* ---- calls --------------------------------------------------------------------------------- */

static bool is_same(const struct kept_call *call, enum rpc_type type,
                    const struct wire_meta_req *meta, const struct wire_obj_req *obj)
{
    if (call->type != type)
        return false;
    if (obj)
        return call->req.obj.file.ino == obj->file.ino && call->req.obj.index == obj->index &&
               call->req.obj.offset == obj->offset && call->req.obj.bytes == obj->bytes &&
               call->req.obj.change == obj->change;
    const struct wire_meta_req *then = &call->req.meta;
    /* They say how, not what. */
    const uint32_t ignored = META_RETRY | META_CRED_CHECKED | META_YIELDS | META_AS_OWNER;
    return then->ino == meta->ino && then->ino2 == meta->ino2 && then->offset == meta->offset &&
           then->size == meta->size && ((then->flags ^ meta->flags) & ~ignored) == 0;
}

static struct kept_call *find(enum rpc_type type, const struct wire_meta_req *meta,
                              const struct wire_obj_req *obj)
{
    struct client_work *work = work_now();
    if (!work || PLANT(CLIENT_REDONE_TWICE))
        return NULL;
    for (uint32_t i = 0; i < work->kept->count; i++) {
        struct kept_call *call = &work->kept->calls[i];
        if ((work->used & 1u << i) || call->state == KEPT_NONE || !is_same(call, type, meta, obj))
            continue;
        work->used |= 1u << i;
        return call;
    }
    return NULL;
}

/* Who asks for a write lease, or gives it back, may do so again. */
static bool is_of_lease(enum rpc_type type, const struct wire_meta_req *req)
{
    return type == RPC_GROW && (req->flags & (META_WRITER | META_WRITER_ENDS));
}

struct kept_call *kept_find_meta(enum rpc_type type, const struct wire_meta_req *req)
{
    return is_of_lease(type, req) ? NULL : find(type, req, NULL);
}

struct kept_call *kept_find_obj(enum rpc_type type, const struct wire_obj_req *req)
{
    return find(type, NULL, req);
}

const struct wire_meta_req *kept_was(enum rpc_type type, uint64_t ino, uint32_t flags)
{
    const struct client_work *work = work_now();
    for (uint32_t i = 0; work && i < work->kept->count; i++) {
        const struct kept_call *call = &work->kept->calls[i];
        if (!(work->used & 1u << i) && call->state != KEPT_NONE && call->type == type &&
            call->req.meta.ino == ino && (call->req.meta.flags & flags) == flags)
            return &call->req.meta;
    }
    return NULL;
}

bool client_work_has_sent(enum rpc_type type, uint64_t ino)
{
    return kept_was(type, ino, 0) != NULL;
}

void kept_ask(struct client *client, struct kept_call *call, uint64_t deadline_ns)
{
    const struct client_slot slot = slot_of_call(call);
    struct wire_meta_req req = call->req.meta;
    req.flags |= META_RETRY | META_ASK;
    req.name_bytes = req.name2_bytes = req.group_count = 0;
    req.value_bytes = 0;
    struct map_ask ask = {
        .type = (enum rpc_type)call->type,
        .route = MAP_ROUTE_INO,
        .ino = shard_ino(req.ino, req.shard),
        .body = &req,
        .retry_flags = &req.flags,
        .retry_flag = META_RETRY,
        .deadline_ns = deadline_ns,
    };
    int result = client_call_change(client, &ask, META_ASK);
    call->rep.end = CLIENT_END_UNKNOWN;
    if (result >= 0 && call->type == RPC_LOCK && /* O5 in locker.c */
        !rpc_reply_body(&ask.rpc, &call->rep, sizeof call->rep, NULL))
        result = -EIO;
    map_ask_fini(&ask);
    kept_answer(call, MIN(result, 0), &ask, NULL);
    slot_give(&client->slots, slot);
}

int kept_flush(struct client_inode *inode, const struct kept_call *call)
{
    uint32_t cold_starts = 0;
    int result = client_inode_refresh(inode);
    if (result == 0)
        result = client_sync_group(inode->client, client_inode_home(inode)->id, &cold_starts);
    return result < 0 || cold_starts == call->cold_starts ? result : -EIO;
}

/* Does this call make bytes of the file visible? */
static bool is_commit(const struct kept_call *call, uint64_t ino)
{
    bool grows = call->type == RPC_GROW && (call->req.meta.flags & META_WRITTEN);
    return (grows || call->type == RPC_INLINE_WRITE) && call->req.meta.ino == ino;
}

int kept_written(struct client_inode *inode)
{
    struct client_work *work = work_now();
    for (uint32_t i = 0; work && i < work->kept->count; i++) {
        struct kept_call *call = &work->kept->calls[i];
        if ((work->used & 1u << i) || call->state == KEPT_NONE || !is_commit(call, inode->ino) ||
            PLANT(CLIENT_REDONE_TWICE))
            continue;
        work->used |= 1u << i;
        const bool asks = call->state == KEPT_SENT;
        if (asks)
            kept_ask(work->client, call, 0);
        int result = call->status;
        if (result == 0) /* it may have happened after we asked for the attributes */
            result = asks ? kept_flush(inode, call) : client_inode_refresh(inode);
        else if (result != -EIO)
            continue;
        return result < 0 ? result : 1;
    }
    return 0;
}

uint64_t kept_write_change(uint64_t ino, uint64_t change)
{
    const struct client_work *work = work_now();
    for (uint32_t i = 0; work && i < work->kept->count; i++) {
        const struct kept_call *call = &work->kept->calls[i];
        if (!(work->used & 1u << i) && call->state != KEPT_NONE &&
            (call->type == RPC_OBJ_WRITE || call->type == RPC_OBJ_COPY) &&
            call->req.obj.file.ino == ino)
            return call->req.obj.change;
    }
    return change;
}

bool kept_write_grew(bool grows)
{
    const struct client_work *work = work_now();
    if (work && grows)
        publish(&work->kept->grew, 1);
    return work ? work->kept->grew : grows;
}

/* Which call is to be forgotten first, if there are too many? 0: none, it is under way. */
static uint32_t forgettable(const struct client_work *work, uint32_t place)
{
    const struct kept_call *call = &work->kept->calls[place];
    if (call->state == KEPT_ANSWERED)
        return call->status < 0 ? 3 : 1;
    return work->used & 1u << place ? 0 : 2; /* an earlier process sent it, and nobody asks */
}

/* Where the next call goes. */
static uint32_t place_for_call(struct client_work *work)
{
    const struct kept_work *kept = work->kept;
    uint32_t place = 0;
    if (kept->count < KEPT_CALLS)
        return kept->count;
    for (uint32_t i = 1; i < KEPT_CALLS; i++) {
        if (forgettable(work, i) > forgettable(work, place))
            place = i;
    }
    assert(forgettable(work, place) > 0); /* a request has a few calls under way at most */
    slot_unreserve(work, place);
    return place;
}

static struct kept_call *fill(struct kept_call *call, enum rpc_type type, struct slice req,
                              uint32_t slot_group)
{
    if (!call)
        return NULL;
    publish(&call->state, KEPT_NONE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
    call->type = type;
    call->slot_group = slot_group;
    memcpy(&call->req, req.data, req.bytes);
    publish(&call->state, KEPT_SENT);
    return call;
}

/* The place of a new call of the fiber's work, with state KEPT_NONE. NULL: nobody wants to know. */
static struct kept_call *call_new(void)
{
    struct client_work *work = work_now();
    if (!work)
        return NULL;
    struct kept_work *kept = work->kept;
    uint32_t place = place_for_call(work);
    struct kept_call *call = &kept->calls[place];
    publish(&call->state, KEPT_NONE);
    if (place == kept->count)
        publish(&kept->count, place + 1);
    work->used |= 1u << place;
    return call;
}

struct kept_call *kept_note_step(const struct meta_call *meta, uint64_t number)
{
    struct kept_call *call = is_of_lease(meta->type, &meta->req) ? NULL : call_new();
    if (!call)
        return NULL;
    call->type = meta->type;
    call->status = 0;
    call->group = meta->call.answered_by_group;
    call->epoch = 0;
    call->cold_starts = meta->call.cold_starts;
    call->step = number;
    call->req.meta = meta->req;
    call->rep = meta->rep;
    publish(&call->state, KEPT_STEP);
    return call;
}

struct kept_call *kept_note_meta(enum rpc_type type, const struct wire_meta_req *req,
                                 uint32_t group, struct kept_call *own)
{
    struct kept_call *call = own ? own : is_of_lease(type, req) ? NULL : call_new();
    return fill(call, type, slice_of(req, sizeof *req), group);
}

void kept_refused(struct kept_call *call)
{
    if (call)
        publish(&call->state, KEPT_NONE);
}

struct kept_call *kept_note_obj(enum rpc_type type, const struct wire_obj_req *req)
{
    return fill(call_new(), type, slice_of(req, sizeof *req), 0);
}

void kept_answer(struct kept_call *call, int status, const struct map_ask *ask,
                 const struct wire_meta_rep *rep)
{
    if (!call)
        return;
    call->status = status;
    call->group = ask->answered_by_group;
    call->epoch = ask->answered_by_epoch;
    call->cold_starts = ask->cold_starts;
    if (rep)
        call->rep = *rep;
    publish(&call->state, KEPT_ANSWERED);
}

/* Note something as a call of a type that changes nothing. No such call is repeated from here. */
static void note_fact(enum rpc_type type, const struct wire_meta_req *req, int status)
{
    struct kept_call *call = call_new();
    if (!call)
        return;
    call->type = type;
    call->status = status;
    call->req.meta = *req;
    publish(&call->state, KEPT_ANSWERED);
}

void kept_note_open(uint64_t ino, uint64_t open_id)
{
    const struct wire_meta_req req = {.ino = ino, .open_id = open_id};
    const struct kept_call *before = find(RPC_OPEN, &req, NULL);
    if (!before || before->req.meta.open_id != open_id)
        note_fact(RPC_OPEN, &req, 0);
}

void kept_note_error(uint64_t ino, int error)
{
    note_fact(RPC_SYNC, &(struct wire_meta_req){.ino = ino}, error);
}

int kept_error(uint64_t ino)
{
    const struct client_work *work = work_now();
    if (!work || work->kept->count == 0)
        return 0;
    const struct kept_call *call = find(RPC_SYNC, &(struct wire_meta_req){.ino = ino}, NULL);
    return call ? call->status : 0;
}

uint64_t kept_open_id(struct client *client)
{
    struct client_work *work = work_now();
    uint64_t id = ++client->open_ids;
    if (!work || work->opened)
        return id;
    work->opened = true;
    if (!work->kept->open_id)
        work->kept->open_id = id;
    return work->kept->open_id;
}

/* ---- modification times -------------------------------------------------------------------- */

static struct kept_mtime *mtime_row(const struct client_inode *inode)
{
    struct client_kept *kept = inode->client->options.kept;
    return kept ? kept_mtime_row(kept, inode->ino) : NULL;
}

void kept_mtime_note(const struct client_inode *inode)
{
    struct kept_mtime *row = mtime_row(inode);
    if (!row)
        return;
    if (!inode->client->options.kept->mtime_any)
        publish(&inode->client->options.kept->mtime_any, 1);
    __atomic_store_n(&row->ino, 0, __ATOMIC_RELEASE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
    row->mtime = inode->mtime_lazy;
    row->at_ns = inode->mtime_at_ns;
    row->change = inode->mtime_change;
    row->unsure = inode->unsure;
    __atomic_store_n(&row->ino, inode->ino, __ATOMIC_RELEASE);
}

void kept_mtime_sent(const struct client_inode *inode)
{
    struct kept_mtime *row = mtime_row(inode);
    if (row && row->ino == inode->ino && !inode->mtime_lazy.ns)
        __atomic_store_n(&row->ino, 0, __ATOMIC_RELEASE);
}

/* Have the times sent that an earlier process has left. */
static void mtimes_restore(struct client *client)
{
    for (uint32_t i = 0; client->options.kept->mtime_any && i < KEPT_MTIMES; i++) {
        const struct kept_mtime row = client->options.kept->mtimes[i];
        if (!row.ino)
            continue;
        struct client_inode *inode = client_inode_take(client, row.ino);
        client_inode_lazy_mtime(inode, row.mtime);
        inode->mtime_at_ns = row.at_ns ? row.at_ns : client_when_ns(client, row.mtime);
        inode->mtime_change = row.change;
        inode->unsure = row.unsure;
        kept_mtime_note(inode);
        client_inode_put(inode);
    }
}

/* ---- sessions ------------------------------------------------------------------------------ */

void kept_inherit(struct client_kept *kept)
{
    kept->root = 0;
    kept->df = (struct kept_df){0};
    for (uint32_t i = 0; kept->mtime_any && i < KEPT_MTIMES; i++)
        kept->mtimes[i].at_ns = 0;
    /* The programs that made these changes are gone. A stranger's fsync must not fail for them. */
    memset(kept->dirty, 0, sizeof kept->dirty);
    memset(kept->losses, 0, kept->losses_top * sizeof kept->losses[0]);
    kept->loss_unsynced = 0;
    kept->steps.told_count = 0; /* another kernel, and perhaps another clock */
}

void client_kept_begin(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    if (!kept)
        return;
    assert(kept->secret == client_secret(client) && kept->life > 0);
    uint64_t first = kept->life << LIFE_SHIFT; /* P3 */
    client->open_ids = first;
    slots_begin_at(&client->slots, first);
    client->locks.wait_numbers = first;
    if (kept->life == 1)
        return;
    client->restores_files = true;
    lockers_restore(client);
    client->before = client_inode_take(client, 0);
    client->changes = first;
    for (uint32_t group = 0; group <= kept->dirty_top; group++) {
        const struct kept_dirty *row = &kept->dirty[group];
        const struct map_ask call = {.answered_by_group = group, .cold_starts = row->life};
        if (row->last)
            client_dirty_note(client->before, &call, &row->end);
    }
    mtimes_restore(client);
    if (kept->df.has_root)
        client->root = kept->df.root;
    client->statfs = kept->df.statfs;
    client->statfs_valid = kept->df.has_statfs;
}

static void publish_bytes(uint32_t *has, void *to, struct slice from)
{
    publish(has, 0);
    __atomic_thread_fence(__ATOMIC_RELEASE);
    memcpy(to, from.data, from.bytes);
    publish(has, 1);
}

void kept_root_note(struct client *client, const struct wire_attr *attr)
{
    struct client_kept *kept = client->options.kept;
    client->root = *attr;
    if (kept)
        publish_bytes(&kept->df.has_root, &kept->df.root, slice_of(attr, sizeof *attr));
}

void kept_statfs_note(struct client *client, const void *statfs)
{
    struct client_kept *kept = client->options.kept;
    memcpy(&client->statfs, statfs, sizeof client->statfs);
    client->statfs_valid = true;
    if (kept)
        publish_bytes(&kept->df.has_statfs, &kept->df.statfs,
                      slice_of(&client->statfs, sizeof client->statfs));
}

void kept_dirty_note(struct client *client, const struct client_dirty *dirty)
{
    if (!client->options.kept)
        return;
    struct client_kept *kept = client->options.kept;
    struct kept_dirty *row = &kept->dirty[dirty->group];
    if (dirty->group > kept->dirty_top)
        publish(&kept->dirty_top, dirty->group);
    uint32_t life = dirty->life;
    if (row->last != 0 && row->life != life)
        life = MIN(life, client_dirty_life(client, dirty->group, row->life, &row->end));
    row->life = life;
    if (row->last == 0 || log_position_reaches(&dirty->end, &row->end))
        row->end = dirty->end;
    __atomic_store_n(&row->last, dirty->last, __ATOMIC_RELEASE);
}

void kept_dirty_flushed(struct client *client, uint32_t group, uint64_t covers,
                        uint32_t cold_starts)
{
    struct client_kept *kept = client->options.kept;
    struct kept_dirty *row = kept ? &kept->dirty[group] : NULL;
    if (row && row->last != 0 && row->last <= covers &&
        client_dirty_life(client, group, row->life, &row->end) >= cold_starts)
        __atomic_store_n(&row->last, 0, __ATOMIC_RELEASE);
}

/* ---- open files ---------------------------------------------------------------------------- */

void client_file_opened(const struct client_file *file, struct client_opened *ret_opened)
{
    *ret_opened = (struct client_opened){
        .ino = file->inode->ino,
        .open_id = file->open_id,
        .access = file->access,
        .use = file->use,
        .quiet = file->quiet,
        .cap = file->cap,
        .volume = file->inode->attr.volume,
    };
}

void client_file_keep(struct client_file *file, struct client_opened *row)
{
    file->row = row;
}

struct client_file *client_file_restore(struct client *client, const struct client_opened *opened)
{
    const struct meta_call answer = {
        .req.flags = opened->access,
        .rep = {.open_id = opened->open_id, .cap = opened->cap},
    };
    struct client_inode *inode = client_inode_take(client, opened->ino);
    struct client_file *file = client_file_new(inode, &answer);
    if (inode->attr.ino == 0)
        inode->attr.volume = opened->volume;
    file->quiet = opened->quiet;
    file->lost = true; /* no server knows that we still have it */
    if (client->delegated && opened->cap.mac == 0)
        client_file_inherit(file);
    client_flush_ahead(client, SNAPSHOT_FLUSHED_NS); /* the last process may have been told to */
    lockers_of_file(file);
    inode->restored = true;
    held_inherit(file, opened->in_parts, opened->caller);
    if (opened->use != CLIENT_USE_UNSAID)
        client_file_use(file, opened->use);
    waitq_wake_all(&client->lost_wait);
    return file;
}

void client_pages_dropped(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode)
        inode->restored = false;
}

void client_all_pages_dropped(struct client *client)
{
    for (struct htable_node *node = htable_walk(&client->inodes, NULL); node;
         node = htable_walk(&client->inodes, node))
        container_of(node, struct client_inode, node)->restored = false;
}

int client_file_ready(struct client_file *file)
{
    struct client_inode *inode = client_inode_get(file->inode);    /* the file may be closed */
    int result = file->inherited ? client_file_register(file) : 0; /* it has no capability */
    if (result == 0 && inode->attr.ino == 0)
        result = client_inode_refresh(inode);
    client_inode_put(inode);
    return result;
}

static bool is_open(struct client *client, const struct client_opened *opened)
{
    const struct client_inode *inode = client_inode_find(client, opened->ino);
    const struct client_file *file;
    if (!inode || inode->files == 0)
        return false;
    list_for_each (file, &client->files, link) {
        if (file->inode == inode && file->open_id == opened->open_id && !file->closing)
            return true;
    }
    return false;
}

uint32_t client_work_strays(struct client *client, const struct kept_work *kept,
                            struct client_opened ret_opened[KEPT_CALLS])
{
    uint32_t count = 0;
    for (const struct kept_call *call = kept->calls; call < kept->calls + kept->count; call++) {
        const bool makes = call->type == RPC_CREATE || call->type == RPC_TMPFILE;
        if (call->state != KEPT_ANSWERED || call->status < 0 || (!makes && call->type != RPC_OPEN))
            continue;
        const struct client_opened opened = {
            .ino = makes ? call->rep.attr.ino : call->req.meta.ino,
            .open_id = call->req.meta.open_id,
        };
        if (opened.open_id != 0 && !is_open(client, &opened))
            ret_opened[count++] = opened;
    }
    return count;
}

void client_file_forget(struct client *client, const struct client_opened *opened)
{
    client_closed_add(client, opened->ino, opened->open_id);
}
