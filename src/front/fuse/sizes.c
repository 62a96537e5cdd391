/* SPDX-License-Identifier: MIT */
/* The size that the kernel has of a file.
 *
 * Problem. The kernel drops an answer that was under way when it was told to forget. It gives that
 * answer to the program that asked, and does not use it itself: stat(2) would tell a size, and a
 * read or a load through a mapping would find less. It has more reasons to drop an answer
 * (fuse_change_attributes): a write has ended since it asked, or one that makes the file longer has
 * begun (FUSE_I_SIZE_UNSTABLE). Or it has taken another answer meanwhile. We cannot see that
 * coming: the write may begin after our answer.
 *
 * Way. A row has the size that the kernel was told last. A greater size goes by a store (notify.c).
 * Before the kernel forgets, it is told the size of the last answer so. If others have made an open
 * file longer, the store comes before the answer. What this mount writes, the kernel counts itself,
 * so a thread that is alone needs none (G5). If the file was not open when it grew, the store comes
 * before the answer to its first open.
 *
 * A kernel that drops an answer checks rights by what it had before, however old that is. A store
 * costs it the rest of the answer, too. So a visit brings new rights whenever the answer may be
 * dropped. If programs write the file, another visit keeps them out meanwhile.
 *
 * Any answer may be dropped for a recall that comes after it. So other new rights come by a visit,
 * too, but only by a handle. Without one, recalls wait for ANSWER_LATE_NS. They also wait
 * after a question about a file without a row, since its rights may be new.
 *
 * No notification tells a smaller size. A read finds the end (short_read.c), and stat(2) gets our
 * answer. But lseek(SEEK_END) would give the old end. So before the first one after a cut, a visit
 * brings the size (visit.c), again and again until the kernel had nothing to forget meanwhile.
 * The first visit does not count: a late answer with the old size may make the kernel drop it.
 * If no visit comes, the lseek fails.
 * If programs write the file through pages, every question brings it so (T6 in tail.c).
 *
 * Invariants. A store may be on its way for any time, and makes the file longer when it arrives.
 * G1. An answer with a smaller size leaves only when all stores of greater ones have arrived.
 * G2. No question sends a store from before a cut that the row has. Other verbs may: they have the
 *     inode's lock, and the kernel gets their size from their answer anyway.
 * G3. An open for reading and writing waits for growth that is under way.
 * G4. A visit brings no size beyond the row's. A later cut to a size in between would be missed.
 * G5. While a growth is under way, no answer shows it before the kernel has that size. A program
 *     would map what stat(2) has told, and get SIGBUS. And a writeback zeroes the last page behind
 *     the kernel's size, though a READ has just brought bytes there. That READ has the page locked,
 *     so no old one is in the way of the growth. The GETATTR before a read sends the size, too. A
 *     direct read or another mount may have shown the new bytes already.
 * G6. A growth drops the old pages before it sends its size. Nothing else sends a size meanwhile,
 *     except a READ of G5 and a verb that has the inode's lock.
 * G7. A new row does not know what the kernel had before, and its answer may be dropped. So a visit
 *     looks at the kernel's size once, at the first lseek. /proc says which call asks. A file that
 *     is read again and again gets that visit, too: it costs less than /proc then.
 * G8. No open overtakes the store of the first one. Questions take that size for told, and so does
 *     a sendfile or a mapping, which asks nothing.
 * G9. Only a cut lowers the row. So an answer that has waited takes the client's newest size. Else
 *     a visit would bring the old one (G4), and a load would get SIGBUS.
 * G10. No visit overtakes a store. Its thread would zero the rest of the last page, at any later
 *     time. The file may have grown again by then.
 *
 * Crash. The next daemon has no rows of sizes, and other files may displace a row. The client then
 * says whether an open file may have been cut (K7 in client/known.c). The last daemon's
 * notifications may have overtaken the first questions.
 *
 * Limits. That lseek may give the old end if its answer is dropped, and no visit is possible, or
 * /proc does not show the call. G7 gives up if its visit waits for the lock of the root.
 * Without a visit, one check of rights may go by old ones.
 * So it may if the file had no row. All checks do while a write that makes the file longer stands
 * still, if the lock was not awaited (T5 in tail.c): the kernel drops the visit's answer, too.
 * G9 fails for a READ that writes overtake again and again (E5 in short_read.c). Two faults with
 * files that are not open are known (docs/roadmap.md).
 *
 * Not here. What the kernel zeroes in its pages because its size is old (tail.c). The rights of
 * other kinds of inodes (rights.c). */
#include "front/fuse/fuse_internal.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/plant.h"
#include "front/fuse/patience.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

#define ASKED_NS NS_PER_MS /* a request was sent so long before we read it, at most */
#define PEEK_NS  (20 * NS_PER_MS)

enum {
    SIZE_WAYS = 16,
    PEEK_QUESTIONS = 16, /* so many reads of /proc cost as much as a visit */
};

/* ---- rows ------------------------------------------------------------------------------------ */

/* The row of the inode, or the one that it would get: a free one, or the one that was set longest
 * ago. Files that programs write through pages keep their rows: tail.c depends on them. */
static struct fuse_size *size_row(struct fuse_front *front, uint64_t ino)
{
    const uint64_t place = hash_u64(ino) % FUSE_NAMED;
    struct fuse_size *rows = &front->sizes[round_down(place, SIZE_WAYS)], *oldest = NULL;
    for (uint64_t i = 0; i < SIZE_WAYS; i++) {
        if (rows[i].ino == ino)
            return &rows[i];
    }
    for (uint64_t i = 0; i < SIZE_WAYS; i++) {
        if ((!oldest || rows[i].serial < oldest->serial) &&
            (rows[i].ino == 0 || !client_is_mixed(front->client, rows[i].ino)))
            oldest = &rows[i];
    }
    return oldest ? oldest : &front->sizes[place];
}

static uint64_t rights_of(const struct wire_attr *attr)
{
    return hash_u64((uint64_t)attr->uid << 32 | attr->gid) ^ attr->mode;
}

/* G1. The row comes first. So no greater size is sent meanwhile. */
static may_yield void size_set(struct fuse_front *front, struct fuse_size size)
{
    struct fuse_size *row = size_row(front, size.ino);
    size.set |= row->set && row->ino == size.ino && row->size == size.size;
    size.unseen = row->ino == size.ino ? row->unseen || size.size < row->size : size.cut;
    size.lowered = row->lowered + (row->ino == size.ino && size.size < row->size);
    if (row->ino == size.ino && size.size >= row->size)
        size.growth = row->growth;
    else if (row->ino == size.ino && !size.set && row->growth.to && size.size > row->growth.from)
        size.growth = (struct fuse_growth){row->growth.from, MIN(row->growth.to, size.size),
                                           row->growth.thread}; /* an append from an old end */
    size.is_sure = size.set || (row->ino == size.ino && row->is_sure);
    size.visited = row->ino == size.ino ? row->visited : 0;
    size.rights_ns = row->ino == size.ino ? row->rights_ns : 0;
    size.serial = ++front->sizes_set;
    *row = size;
    fuse_await_stores(front, size.ino, size.size);
}

void fuse_note_size(struct fuse_front *front, const struct wire_attr *attr)
{
    if (!S_ISREG(attr->mode))
        return;
    client_size_told(front->client, attr->ino, attr->size);
    size_set(front,
             (struct fuse_size){
                 .ino = attr->ino, .size = attr->size, .rights = rights_of(attr), .set = true});
}

void fuse_note_end(struct fuse_front *front, uint64_t ino, uint64_t end)
{
    struct fuse_size *size = size_row(front, ino);
    if (size->ino != ino)
        return;
    size->size = MAX(size->size, end);
    size->set = false;
}

void fuse_note_listed(struct fuse_front *front, const struct wire_attr *attr)
{
    struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino != attr->ino || attr->size <= size->size)
        return;
    size->size = attr->size;
    size->missed = true;
}

void fuse_note_written(struct fuse_front *front, uint64_t ino, uint64_t end)
{
    struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && size->set && !size->cut)
        size->unseen = false; /* the call that has set the size had the lock, so it has ended */
    fuse_note_end(front, ino, end);
}

bool fuse_has_size(struct fuse_front *front, uint64_t ino)
{
    return size_row(front, ino)->ino == ino;
}

/* Who has the lock of the root may wait for the asker (V5 in visit.c). */
static may_yield bool is_shut_out(struct fuse_front *front, uint64_t ino)
{
    uint64_t size;
    return fuse_visit_handle(front, ino, env_now_ns() + VISIT_NS) == -EOPNOTSUPP &&
           fuse_visit_peek(front, ino, 0, env_now_ns() + VISIT_NS, &size) == -ERR_TIMED_OUT;
}

int fuse_learn_size(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    uint64_t size;
    int result;
    while ((result = fuse_visit_peek(front, ino, request->head.pid, env_now_ns() + VISIT_NS,
                                     &size)) == -ERR_TIMED_OUT) {
        if (request->replied || client_is_due(request->patience.until_ns) ||
            is_shut_out(front, ino))
            return -EIO;
    }
    const bool cut = client_has_shrunk(front->client, ino);
    if (result == 0 && !fuse_has_size(front, ino)) /* a question may have come meanwhile */
        size_set(front, (struct fuse_size){.ino = ino, .size = size, .cut = cut});
    return 0;
}

bool fuse_size_is_set(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino == ino && size->set;
}

/* A read may have been overtaken by a write of ours. That does not matter if others write, too. */
void fuse_note_short(struct fuse_front *front, const struct client_file *file, uint64_t end)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const struct fuse_size *size = size_row(front, attr.ino);
    if (size->ino == attr.ino && end < size->size &&
        (attr.size <= end || fuse_tail_at_risk(front, attr.ino)))
        size_set(front, (struct fuse_size){
                            .ino = attr.ino, .size = end, .cut = true, .rights = size->rights});
}

bool fuse_may_be_longer(struct fuse_front *front, uint64_t ino, uint64_t end)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino == ino ? size->unseen || end < size->size
                            : client_has_shrunk(front->client, ino);
}

void fuse_note_seen(struct fuse_front *front, uint64_t ino, uint64_t seen)
{
    struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && seen <= size->size)
        size->unseen = false;
}

uint64_t fuse_kernel_size(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino == ino ? size->size : 0;
}

uint64_t fuse_sure_size(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino != ino ? 0 : size->growth.to ? size->growth.from : size->size;
}

/* May the kernel still drop an answer that made the file longer? */
static bool is_under_way(const struct fuse_size *size)
{
    return size->grown_ns != 0 && env_now_ns() < size->grown_ns + ANSWER_LATE_NS;
}

/* ---- greater sizes --------------------------------------------------------------------------- */

bool fuse_growth_begins(const struct fuse_request *request, uint64_t end)
{
    struct fuse_size *size = size_row(request->front, request->head.nodeid);
    if (size->ino != request->head.nodeid || end <= size->size)
        return false;
    if (size->growth.to != end)
        size->growth = (struct fuse_growth){size->size, end, request->head.pid};
    return true;
}

/* Once the kernel has a size, it takes no older answer. So nothing need be pushed any more. */
static may_yield void store_size(struct fuse_front *front, uint64_t ino, uint64_t end)
{
    struct fuse_size *size = size_row(front, ino);
    const uint32_t lowered = size->lowered;
    const bool taken = fuse_send_size(front, ino, end);
    if (size->ino != ino || size->lowered != lowered)
        return;
    if (taken && end >= size->size)
        size->grown_ns = 0;
    if (end >= size->growth.to)
        size->growth = (struct fuse_growth){0};
    else
        size->growth.from = MAX(size->growth.from, end);
}

void fuse_growth_show(const struct fuse_request *request, uint64_t end)
{
    const uint64_t ino = request->head.nodeid;
    struct fuse_size *size = size_row(request->front, ino);
    end = MIN(end, size->growth.to);
    if (size->ino != ino || end <= size->growth.from || PLANT(FUSE_GROWTH_UNSHOWN))
        return;
    if (size->growth.thread != 0 && size->growth.thread == request->head.pid) {
        size->growth = (struct fuse_growth){0}; /* its write has ended */
        return;
    }
    fuse_note_end(request->front, ino, end);
    store_size(request->front, ino, end);
}

void fuse_note_open(struct fuse_front *front, const struct client_file *file, bool told)
{
    struct wire_attr attr;
    while (fuse_is_clearing(front, client_file_ino(file))) /* G6 */
        fuse_await_drops(front, client_file_ino(file));
    client_file_attr(file, &attr);
    struct fuse_size *size = size_row(front, attr.ino);
    if (!client_file_only(file)) {                     /* a write may be under way */
        (void)fuse_await_sent_stores(front, attr.ino); /* G8 */
        return;
    }
    if (size->ino == attr.ino || told)
        client_growth_told(front->client, attr.ino, size->ino == attr.ino ? size->size : attr.size);
    if (size->ino == attr.ino && size->missed && size->size > 0) {
        size->missed = false;
        store_size(front, attr.ino, size->size);
    }
}

void fuse_push_size(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && size->size > 0 && is_under_way(size) &&
        (!fuse_is_clearing(front, ino) || PLANT(FUSE_SIZE_PUSHED_EARLY))) /* G6 */
        store_size(front, ino, size->size);
}

/* may_shrink: a cut may come while the pages go. The cut's size is sent then (G2). */
static may_yield void bring_growth(struct fuse_request *request, const struct wire_attr *attr,
                                   bool drops, bool may_shrink)
{
    struct fuse_front *front = request->front;
    struct fuse_size *size = size_row(front, attr->ino);
    const uint32_t lowered = size->lowered;
    uint64_t end = attr->size;
    if (drops && size->ino == attr->ino)
        size->growth = (struct fuse_growth){.to = end};
    if (drops)
        fuse_clear_pages(request, attr->ino);
    if (may_shrink && size->ino == attr->ino && size->lowered != lowered)
        end = MIN(end, size->size);
    if (end > 0)
        store_size(front, attr->ino, end);
    if (may_shrink && size->lowered != lowered)
        return;
    size->missed = size->missed && (size->ino != attr->ino || size->size > attr->size);
    client_growth_told(front->client, attr->ino, attr->size);
    if (attr->size > size->size) /* else a call may still set this size (T7 in tail.c) */
        fuse_note_end(front, attr->ino, attr->size);
}

void fuse_store_size(struct fuse_request *request, const struct wire_attr *attr, bool drops)
{
    bring_growth(request, attr, drops, false);
}

void fuse_await_growth(struct fuse_front *front, uint64_t ino)
{
    fuse_await_drops(front, ino);
    fuse_await_stores(front, ino, 0);
}

/* Questions that come while the store is under way send one, too: they may be dropped as well.
 * longer: than the kernel has heard. It would drop its pages for such an answer, and will not now.
 * The one at the old end has zeroes behind it, so they go before the size comes.
 * known: what it has heard is known. True: it was told. */
static may_yield bool tell_growth(struct fuse_request *request, const struct wire_attr *attr,
                                  bool longer, bool known)
{
    if (attr->size == 0 || !client_has_grown(request->front->client, attr->ino))
        return false;
    const bool guarded = fuse_tail_at_risk(request->front, attr->ino); /* T1 in tail.c */
    bring_growth(request, attr, longer || (guarded && !known), true);
    return true;
}

/* The rights stay, since they belong to an ACL that the kernel may have. */
void fuse_renew_size(struct fuse_front *front, struct wire_attr *attr)
{
    struct wire_attr now = *attr;
    if (S_ISREG(attr->mode))
        client_show(front->client, &now);
    if (now.size == attr->size)
        return;
    attr->size = now.size;
    attr->blocks = now.flags & ATTR_SPARSE ? attr->blocks : now.blocks; /* those are counted */
    attr->mtime = now.mtime;
    attr->ctime = now.ctime;
    fuse_use_once(attr);
}

/* Files for direct I/O count also if they only read. */
static bool is_written(struct fuse_front *front, uint64_t ino)
{
    return client_uses(front->client, ino, CLIENT_USE_WRITE) > 0 ||
           client_uses(front->client, ino, CLIENT_USE_DIRECT) > 0;
}

/* A store makes the kernel drop the answer, and cannot make a file shorter. So it is sent only if
 * the file has grown, or if the answer is surely dropped anyway. */
bool fuse_tell_size(struct fuse_request *request, const struct wire_attr *attr)
{
    if (!S_ISREG(attr->mode))
        return false;
    const uint64_t forgot_ns = request->front->forgot_ns[hash_u64(attr->ino) % FUSE_NAMED];
    struct fuse_size *size = size_row(request->front, attr->ino);
    const bool known = size->ino == attr->ino, grown = known && attr->size > size->size;
    const bool news = !known || grown || is_under_way(size);
    const bool cut = fuse_is_cut(request->front, attr);
    const uint64_t resumed_ns = request->front->resumed_ns;
    const bool overtaken = forgot_ns + ASKED_NS >= request->begun_ns ||
                           (resumed_ns != 0 && request->begun_ns < resumed_ns + ANSWER_LATE_NS);
    const bool taken = !overtaken && !is_written(request->front, attr->ino) &&
                       !client_has_grown(request->front->client, attr->ino);
    const bool has_rights = known ? size->rights == rights_of(attr) : taken;
    size_set(request->front, (struct fuse_size){.ino = attr->ino,
                                                .size = attr->size,
                                                .grown_ns = news ? env_now_ns() : 0,
                                                .rights = has_rights ? rights_of(attr) : 0,
                                                .missed = grown || (known ? size->missed : !taken),
                                                .cut = cut});
    const bool stored = tell_growth(request, attr, grown, known);
    if (stored && known)
        return true;
    if (grown ? overtaken : !known && forgot_ns > request->begun_ns)
        fuse_forget_pages(request, attr->ino, 0, 0); /* as if it had heard of the size */
    return !taken;
}

/* ---- rights and smaller sizes ---------------------------------------------------------------- */

enum way { BY_HANDLE, BY_ANY, WITH_LOCK };

/* 0: the kernel has taken the attributes that a visit has brought. Errors of fuse_visit_look. */
static may_yield int visit_tells(struct fuse_front *front, uint64_t ino, enum way way,
                                 uint64_t end_ns)
{
    for (;;) {
        const uint64_t began_ns = env_now_ns();
        const int result = way == BY_HANDLE ? fuse_visit_handle(front, ino, end_ns)
                                            : fuse_visit_look(front, ino, way == WITH_LOCK, end_ns);
        if (result < 0 || front->forgot_ns[hash_u64(ino) % FUSE_NAMED] < began_ns)
            return result;
    }
}

static bool lacks_rights(struct fuse_front *front, const struct wire_attr *attr)
{
    const struct fuse_size *size = size_row(front, attr->ino);
    return size->ino != attr->ino || size->rights != rights_of(attr);
}

bool fuse_rights_at_risk(struct fuse_front *front, const struct wire_attr *attr)
{
    return is_written(front, attr->ino) && lacks_rights(front, attr);
}

void fuse_tell_size_and_rights(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    const bool had_row = fuse_has_size(front, attr->ino);
    const bool may_drop = fuse_tell_size(request, attr);
    if (!lacks_rights(front, attr)) {
        if (!had_row) /* they may be new */
            size_row(front, attr->ino)->rights_ns = env_now_ns();
        return;
    }
    const bool is_told =
        visit_tells(front, attr->ino, may_drop ? BY_ANY : BY_HANDLE, env_now_ns() + VISIT_NS) == 0;
    struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino != attr->ino || (may_drop && !is_told))
        return;
    size->rights = is_told ? size->visited : rights_of(attr); /* a visit may have newer ones */
    size->rights_ns = is_told ? 0 : env_now_ns();
}

void fuse_await_new_rights(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && size->rights_ns != 0 && env_now_ns() < size->rights_ns + ANSWER_LATE_NS)
        fiber_sleep_until(size->rights_ns + ANSWER_LATE_NS);
}

bool fuse_is_cut(struct fuse_front *front, const struct wire_attr *attr)
{
    const struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino != attr->ino)
        return client_has_shrunk(front->client, attr->ino);
    return size->cut || attr->size < size->size;
}

void fuse_note_visit(struct fuse_front *front, struct wire_attr *attr)
{
    uint64_t *forgot_ns = &front->forgot_ns[hash_u64(attr->ino) % FUSE_NAMED];
    if (fuse_await_sent_stores(front, attr->ino)) { /* G10. The kernel drops this answer then. */
        *forgot_ns = MAX(*forgot_ns, env_now_ns());
        fuse_renew_size(front, attr);
    }
    struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino == attr->ino)
        attr->size = MIN(attr->size, size->size); /* G4 */
    if (size->ino == attr->ino ? attr->size < size->size : fuse_is_cut(front, attr))
        size_set(front, (struct fuse_size){.ino = attr->ino, .size = attr->size, .cut = true});
    fuse_await_stores(front, attr->ino, attr->size); /* G1. Another answer may have set the row. */
    if (size->ino == attr->ino)
        size->visited = rights_of(attr);
}

static may_yield void note_cut_brought(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    if (size->ino != ino)
        return;
    client_size_told(front->client, ino, size->size);
    size_set(front, (struct fuse_size){.ino = ino, .size = size->size, .rights = size->rights});
}

/* No write makes the kernel drop the visit's answer: the inode is locked. */
int fuse_bring_cut(struct fuse_front *front, uint64_t ino)
{
    struct fuse_drop drop;
    fuse_await_drops(front, ino);
    fuse_drop_begins(front, &drop, ino);
    drop.kind = FUSE_DROP_BY_VISIT;
    const uint64_t end_ns = env_now_ns() + VISIT_NS;
    int result = fuse_visit_look(front, ino, true, end_ns);
    if (result == 0)
        result = visit_tells(front, ino, WITH_LOCK, end_ns);
    if (result == 0 || result == -EOPNOTSUPP) /* later questions would try in vain */
        note_cut_brought(front, ino);
    fuse_drop_ends(front, &drop);
    return result == -EAGAIN ? 0 : result;
}

static bool lacks_cut(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino == ino ? size->cut : client_has_shrunk(front->client, ino);
}

int fuse_tell_cut(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    if (!lacks_cut(front, ino) || fuse_caller_lock(request, true) != FUSE_HAS_LOCK)
        return 0;
    if (fuse_bring_cut(front, ino) == -ERR_TIMED_OUT && is_shut_out(front, ino))
        return -EIO;
    return lacks_cut(front, ino);
}

/* G7. A visit that may wait for the asker is no reason to fail: the file was hardly ever cut. */
bool fuse_finds_cut(struct fuse_request *request, uint64_t fh)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    struct fuse_handle *handle = fuse_handle_row(&front->handles, fh);
    struct fuse_size *size = size_row(front, ino);
    uint64_t seen = 0;
    if (!handle || handle->is_sized || size->ino != ino)
        return false;
    handle->is_sized = size->is_sure || size->cut;
    if (handle->is_sized)
        return false;
    const bool asks_often = ++handle->questions == PEEK_QUESTIONS;
    const bool seeks = fuse_caller_lock(request, true) == FUSE_HAS_LOCK;
    if (!seeks && !asks_often)
        return false;
    const int result = fuse_visit_peek(front, ino, 0, env_now_ns() + PEEK_NS, &seen);
    const bool is_late = result == -ERR_TIMED_OUT;
    if (is_late && (!seeks || fuse_visit_handle(front, ino, env_now_ns() + PEEK_NS) == -EOPNOTSUPP))
        return false;
    if (size->ino != ino)
        return true;
    size->is_sure = true;
    if (is_late || seen > size->size)
        size->cut = size->unseen = true;
    return size->cut;
}
