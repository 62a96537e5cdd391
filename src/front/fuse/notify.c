/* SPDX-License-Identifier: MIT */
/* Notifications: the kernel is to forget something.
 *
 * Some of them wait in the kernel. Pages are dropped when nobody reads or writes them, and such a
 * request may wait for us. A name is forgotten when nobody is at work in its directory, and that
 * work may be a request of ours that waits for another mount, which waits for this very
 * notification. So these leave through a thread of the kernel (device->notify), and a recall waits
 * for a name only as long as the kernel may use it anyway.
 *
 * With FUSE_FEATURE_EPOCH a recall waits for a name only for a moment. Then the kernel is told to
 * forget all names, which takes no lock. But Linux then unmounts what is mounted on any of them
 * (d_invalidate), so the user has to ask for this.
 *
 * While the kernel drops pages, it also drops answers about the inode that were under way. A
 * program that waits for such an answer would read pages that are not dropped yet. So it waits.
 *
 * It gives such an answer to the program that asked, and does not use it itself: stat(2) would tell
 * a size, and a read or a load through a mapping would find less. So before it forgets, it is told
 * the size of the last answer in another way: it shall store the file's last byte into a page
 * (FUSE_NOTIFY_STORE). It notes that the file is so long, and then finds that there is no byte to
 * store (fuse_notify_store of Linux), so no page changes. It may wait for a page before that, which
 * nobody has to wait for.
 *
 * The kernel has more reasons to drop an answer (fuse_change_attributes): a write has ended since
 * it asked, or one that makes the file longer has begun (FUSE_I_SIZE_UNSTABLE). Or it has taken
 * another answer meanwhile. A read goes on with the old size, and ends before bytes that another
 * mount has written. We cannot see that coming: the write may begin after our answer. So if others
 * have made an open file longer, the store comes before the answer. What this mount writes, the
 * kernel counts itself, so a mount that is alone sends none. A store costs the kernel the rest of
 * the answer. So if the mode or an owner is new, a visit brings that. If the file was not open when
 * it grew, the store comes before the answer to its first open.
 *
 * A kernel that drops an answer checks rights by what it had before, however old that is. So a
 * visit brings new rights whenever the answer may be dropped. If programs write the file, another
 * visit keeps them out meanwhile. Directories are in rights.c.
 *
 * Others come too early. The kernel learns of an inode only when the program runs on that has asked
 * for its name. Before that it says that it does not know the inode, and would believe our old
 * answer later. So it is told again, for ANSWER_LATE_NS after that answer. About an inode that it
 * knows, it drops such answers itself.
 *
 * No notification tells a smaller size. A read finds the end (short_read.c), and stat(2) gets our
 * answer. But lseek(SEEK_END) would give the old end. So before the first one after a cut, a visit
 * brings the size (visit.c), again and again until the kernel had nothing to forget meanwhile.
 * The first visit does not count: a late answer with the old size may make the kernel drop it.
 * If programs write the file through pages, every question brings it so (T6 in tail.c).
 *
 * Crash. The next daemon has no rows of sizes, and other files may displace a row. The client then
 * says whether an open file may have been cut (K7 in client/known.c).
 *
 * Limits. That lseek may give the old end if its answer is dropped, and no visit has succeeded
 * within VISIT_NS or SEEK_TRIES (op_attr.c), or /proc does not show the call. A cut is missed if
 * the file had no row and was not open. Without a visit, one check of rights may go by old ones.
 *
 * Not here. What the kernel zeroes in its pages because its size is old (tail.c). */
#include "front/fuse/root.h"

#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "base/zero.h"
#include "front/fuse/changed.h"
#include "front/fuse/patience.h"
#include "front/fuse/share.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

#define STORE_NS     (5 * NS_PER_MS)
#define GROWTH_NS    NS_PER_S  /* a store has begun by then, and only waits for its page */
#define ASKED_NS     NS_PER_MS /* a request was sent so long before we read it, at most */
#define EPOCH_NS     (20 * NS_PER_MS)
#define AGAIN_MIN_NS (50 * NS_PER_US)

enum { SIZE_WAYS = 16 };

static void note_failure(uint64_t ino, int64_t sent)
{
    /* ENOENT: the kernel does not know it; EFAULT: it was only told a size. */
    if (sent < 0 && sent != -ENOENT && sent != -EFAULT)
        log_debug("fuse-notify", "ino=%llx error=%s", (unsigned long long)ino,
                  error_name((int)sent));
}

/* ---- messages that may wait in the kernel ---------------------------------------------------- */

struct fuse_notice {
    struct fuse_device *device;
    uint64_t ino;
    struct waitq wait;
    struct list link;         /* of a size: in front->stores until it is done */
    struct fuse_size *undoes; /* the row that has become smaller since; NULL: none has */
    uint32_t refs;
    bool done;
    bool taken; /* the kernel had what it names */
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_entry_out entry;
        struct fuse_notify_store_out store;
    } what;
    char name[META_NAME_MAX + 1];
    struct iovec parts[3];
};

struct fuse_notice *fuse_notice_get(struct fuse_notice *notice)
{
    notice->refs++;
    return notice;
}

void fuse_notice_put(struct fuse_notice *notice)
{
    if (--notice->refs == 0)
        mem_free(notice);
}

static may_yield void notice_fiber(void *arg)
{
    struct fuse_notice *notice = arg;
    const int64_t sent = notice->device->notify(notice->device, notice->parts, 3);
    note_failure(notice->ino, sent);
    notice->taken = sent >= 0;
    notice->done = true;
    list_remove(&notice->link);
    if (notice->undoes && notice->undoes->ino == notice->ino)
        notice->undoes->undone = notice->undoes->cut = notice->undoes->unseen = true;
    waitq_wake_all(&notice->wait);
    fuse_notice_put(notice);
}

static struct fuse_notice *notice_new(struct fuse_device *device, uint64_t ino)
{
    struct fuse_notice *notice = mem_zalloc(sizeof *notice);
    notice->device = device;
    notice->ino = ino;
    notice->refs = 2;
    waitq_init(&notice->wait);
    list_init(&notice->link);
    return notice;
}

static void notice_send(struct fuse_notice *notice, int code, struct iovec what, struct iovec tail)
{
    notice->parts[0] = (struct iovec){&notice->head, sizeof notice->head};
    notice->parts[1] = what;
    notice->parts[2] = tail;
    notice->head = (struct fuse_out_header){
        .len = (uint32_t)(sizeof notice->head + what.iov_len + tail.iov_len), .error = code};
    fiber_spawn("fuse-notice", notice_fiber, notice);
}

bool fuse_notice_await(struct fuse_notice *notice, uint64_t deadline_ns)
{
    while (!notice->done && waitq_wait(&notice->wait, deadline_ns) == 0)
        continue;
    return notice->done;
}

/* ---- sizes ----------------------------------------------------------------------------------- */

/* The row of the inode, or the one that it would get. Files that programs write through pages keep
 * their rows: tail.c depends on them. */
static struct fuse_size *size_row(struct fuse_front *front, uint64_t ino)
{
    const uint64_t place = hash_u64(ino) % FUSE_NAMED;
    struct fuse_size *rows = &front->sizes[round_down(place, SIZE_WAYS)];
    for (uint64_t i = 0; i < SIZE_WAYS; i++) {
        if (rows[i].ino == ino)
            return &rows[i];
    }
    for (uint64_t i = 0; i < SIZE_WAYS; i++) {
        struct fuse_size *row = &rows[(place + i) % SIZE_WAYS];
        if (row->ino == 0 || !client_is_mixed(front->client, row->ino))
            return row;
    }
    return &front->sizes[place];
}

static uint64_t rights_of(const struct wire_attr *attr)
{
    return hash_u64((uint64_t)attr->uid << 32 | attr->gid) ^ attr->mode;
}

/* A store of a greater size may still arrive, and make the kernel's file too long. */
static void size_set(struct fuse_front *front, struct fuse_size size)
{
    struct fuse_size *row = size_row(front, size.ino);
    struct fuse_notice *store;
    list_for_each (store, &front->stores, link) {
        if (store->ino == size.ino && store->what.store.offset >= size.size &&
            row->ino == size.ino && size.size < row->size)
            store->undoes = row;
        size.cut = size.cut || (store->ino == size.ino && store->undoes);
    }
    size.set |= row->set && row->ino == size.ino && row->size == size.size;
    size.unseen = row->ino == size.ino ? row->unseen || size.size < row->size : size.cut;
    size.lowered = row->lowered + (row->ino == size.ino && size.size < row->size);
    size.undone = row->undone && row->ino == size.ino;
    size.zeroed = row->ino == size.ino ? row->zeroed : 0;
    *row = size;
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

void fuse_note_written(struct fuse_front *front, uint64_t ino, uint64_t end)
{
    struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && size->set && !size->cut)
        size->unseen = false; /* the call that has set the size had the lock, so it has ended */
    fuse_note_end(front, ino, end);
}

uint64_t *fuse_size_zeroed(struct fuse_front *front, uint64_t ino)
{
    struct fuse_size *size = size_row(front, ino);
    return size->ino == ino ? &size->zeroed : NULL;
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

/* May the kernel still drop an answer that made the file longer? */
static bool is_under_way(const struct fuse_size *size)
{
    return size->grown_ns != 0 && env_now_ns() < size->grown_ns + ANSWER_LATE_NS;
}

/* The kernel takes the file to have so many bytes at least. If it did so before, nothing changes,
 * and it drops no answer. The caller puts the notice. */
static struct fuse_notice *send_size(struct fuse_front *front, struct fuse_device *device,
                                     uint64_t ino, uint64_t size)
{
    struct fuse_notice *notice = notice_new(device, ino);
    list_push_back(&front->stores, &notice->link);
    notice->what.store =
        (struct fuse_notify_store_out){.nodeid = ino, .offset = size - 1, .size = 1};
    notice_send(notice, FUSE_NOTIFY_STORE,
                (struct iovec){&notice->what.store, sizeof notice->what.store},
                (struct iovec){NULL, 1});
    return notice;
}

/* True: the page of the last byte was free by the deadline. */
static may_yield bool store_size(struct fuse_front *front, struct fuse_device *device, uint64_t ino,
                                 uint64_t size, uint64_t deadline_ns)
{
    struct fuse_notice *notice = send_size(front, device, ino, size);
    const bool done = fuse_notice_await(notice, deadline_ns);
    fuse_notice_put(notice);
    return done;
}

/* A drop may have locked the last page, and wait for the truncation to write it back. Such a page
 * is valid. So the kernel shows it as soon as its size reaches there. */
static may_yield void store_size_cutting(struct fuse_request *request, uint64_t ino, uint64_t size)
{
    if (client_is_mixed(request->front->client, ino) && fuse_has_page(request, ino, size - 1))
        return;
    struct fuse_notice *notice = send_size(request->front, request->device, ino, size);
    const uint64_t end_ns = env_now_ns() + GROWTH_NS;
    while (!fuse_notice_await(notice, env_now_ns() + STORE_NS) && env_now_ns() < end_ns &&
           !fuse_has_page(request, ino, size - 1))
        continue;
    fuse_notice_put(notice);
}

void fuse_note_open(struct fuse_front *front, const struct client_file *file, bool told)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    struct fuse_size *size = size_row(front, attr.ino);
    if (!client_file_only(file)) /* a write may be under way */
        return;
    if (size->ino == attr.ino || told)
        client_growth_told(front->client, attr.ino, size->ino == attr.ino ? size->size : attr.size);
    if (size->ino == attr.ino && size->missed && size->size > 0) {
        size->missed = false;
        store_size(front, front->devices[0], attr.ino, size->size, env_now_ns() + GROWTH_NS);
    }
}

/* The kernel drops an answer that was under way when it is told to forget. So it is told the size
 * of that answer before. */
static may_yield void push_size(struct fuse_front *front, struct fuse_device *device, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino && size->size > 0 && is_under_way(size))
        store_size(front, device, ino, size->size, env_now_ns() + STORE_NS);
}

/* from < 0: no pages; bytes 0: all from there on. */
static may_yield int64_t invalidate(struct fuse_front *front, struct fuse_device *device,
                                    uint64_t ino, int64_t from, int64_t bytes)
{
    struct fuse_notify_inval_inode_out what = {
        .ino = fuse_node_of(front, ino), .off = from, .len = bytes};
    struct fuse_out_header head = {
        .len = sizeof head + sizeof what,
        .error = FUSE_NOTIFY_INVAL_INODE,
    };
    struct iovec parts[2] = {{&head, sizeof head}, {&what, sizeof what}};
    uint64_t *forgot_ns = &front->forgot_ns[hash_u64(ino) % FUSE_NAMED];
    const uint64_t began_ns = env_now_ns();
    *forgot_ns = began_ns + NS_PER_S; /* until it has ended */
    if (from < 0)
        fuse_answers_dropped(front, ino);
    int64_t sent = from < 0 ? device->writev(device, parts, 2) : device->notify(device, parts, 2);
    note_failure(ino, sent);
    *forgot_ns = env_now_ns();
    if (sent >= 0 && from == 0 && bytes == 0 && client_is_mixed(front->client, ino))
        fuse_through_settle(front, ino, began_ns);
    return sent;
}

static may_yield int64_t forget_inode(struct fuse_front *front, struct fuse_device *device,
                                      uint64_t ino, int64_t from, int64_t bytes)
{
    push_size(front, device, ino);
    return invalidate(front, device, ino, from, bytes);
}

void fuse_forget_attr(struct fuse_request *request, uint64_t ino)
{
    (void)forget_inode(request->front, request->device, ino, -1, 0);
}

bool fuse_has_inode(struct fuse_request *request, uint64_t ino)
{
    return forget_inode(request->front, request->device, ino, -1, 0) != -ENOENT;
}

bool fuse_forget_acls(struct fuse_request *request, uint64_t ino)
{
    struct fuse_front *front = request->front;
    push_size(front, request->device, ino);
    uint64_t *forgot_ns = &front->forgot_ns[hash_u64(ino) % FUSE_NAMED];
    const uint64_t before_ns = *forgot_ns;
    const bool has = invalidate(front, request->device, ino, -1, 0) != -ENOENT;
    if (!has)
        *forgot_ns = before_ns; /* it has forgotten nothing, so no pages need follow */
    return has;
}

void fuse_forget_pages(struct fuse_request *request, uint64_t ino, uint64_t from, uint32_t bytes)
{
    (void)forget_inode(request->front, request->device, ino, (int64_t)from, bytes);
}

void fuse_store_size(struct fuse_request *request, const struct wire_attr *attr, uint32_t flags)
{
    struct fuse_front *front = request->front;
    struct fuse_size *size = size_row(front, attr->ino);
    const uint32_t lowered = size->lowered;
    struct fuse_drop drop;
    if (flags & FUSE_STORE_DROPS) {
        fuse_drop_begins(front, &drop, attr->ino);
        (void)invalidate(front, request->device, attr->ino, 0, 0);
        fuse_drop_ends(front, &drop);
    }
    if (flags & FUSE_STORE_CUTTING)
        store_size_cutting(request, attr->ino, attr->size);
    else
        store_size(request->front, request->device, attr->ino, attr->size,
                   flags & FUSE_STORE_BRIEFLY ? env_now_ns() + GROWTH_NS : 0);
    if (size->lowered != lowered) /* the store has waited for its page, and a cut has come */
        return;
    size->missed = size->missed && (size->ino != attr->ino || size->size > attr->size);
    client_growth_told(front->client, attr->ino, attr->size);
    fuse_note_end(front, attr->ino, attr->size);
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
    const bool drops = longer || (guarded && !known);
    fuse_store_size(request, attr,
                    (drops ? FUSE_STORE_DROPS : 0) | (guarded ? 0 : FUSE_STORE_BRIEFLY));
    return true;
}

void fuse_drop_attr(struct fuse_front *front, uint64_t ino)
{
    (void)forget_inode(front, front->devices[0], ino, -1, 0);
}

int fuse_drop_pages(struct fuse_front *front, uint64_t ino)
{
    return (int)MIN(forget_inode(front, front->devices[0], ino, 0, 0), (int64_t)0);
}

void fuse_drop_range(struct fuse_front *front, uint64_t ino, uint64_t from, uint64_t to)
{
    (void)forget_inode(front, front->devices[0], ino, (int64_t)from, (int64_t)(to - from));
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
    const bool overtaken = forgot_ns + ASKED_NS >= request->begun_ns;
    const bool taken = !overtaken && !is_written(request->front, attr->ino) &&
                       !client_has_grown(request->front->client, attr->ino);
    const bool has_rights = taken || (known && size->rights == rights_of(attr));
    size_set(request->front, (struct fuse_size){.ino = attr->ino,
                                                .size = attr->size,
                                                .grown_ns = news ? env_now_ns() : 0,
                                                .rights = has_rights ? rights_of(attr) : 0,
                                                .missed = grown || (known && size->missed),
                                                .cut = cut});
    const bool stored = tell_growth(request, attr, grown, known);
    if (stored && known)
        return true;
    if (grown ? overtaken : !known && forgot_ns > request->begun_ns)
        fuse_forget_pages(request, attr->ino, 0, 0); /* as if it had heard of the size */
    return !taken;
}

/* 0: the kernel has taken the attributes that a visit has brought. Errors of fuse_visit_look. */
static may_yield int visit_tells(struct fuse_front *front, uint64_t ino, bool locked,
                                 uint64_t end_ns)
{
    for (;;) {
        const uint64_t began_ns = env_now_ns();
        const int result = fuse_visit_look(front, ino, locked, end_ns);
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

void fuse_tell_rights(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_size *size = size_row(request->front, attr->ino);
    if (!lacks_rights(request->front, attr))
        return;
    if (visit_tells(request->front, attr->ino, false, env_now_ns() + VISIT_NS) == 0 &&
        size->ino == attr->ino)
        size->rights = rights_of(attr);
}

bool fuse_is_cut(struct fuse_front *front, const struct wire_attr *attr)
{
    const struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino != attr->ino)
        return client_has_shrunk(front->client, attr->ino);
    return size->cut || attr->size < size->size;
}

void fuse_note_visit(struct fuse_front *front, const struct wire_attr *attr)
{
    struct fuse_size *size = size_row(front, attr->ino);
    if (size->ino == attr->ino ? attr->size < size->size : fuse_is_cut(front, attr))
        size_set(front, (struct fuse_size){.ino = attr->ino, .size = attr->size, .cut = true});
}

static void note_cut_brought(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    if (size->ino != ino || size->undone)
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
    drop.by_visit = true;
    struct fuse_size *size = size_row(front, ino);
    if (size->ino == ino)
        size->undone = false;
    const uint64_t end_ns = env_now_ns() + VISIT_NS;
    int result = fuse_visit_look(front, ino, true, end_ns);
    if (result == 0)
        result = visit_tells(front, ino, true, end_ns);
    if (result == 0 || result == -EOPNOTSUPP) /* later questions would try in vain */
        note_cut_brought(front, ino);
    fuse_drop_ends(front, &drop);
    return result == -EAGAIN ? 0 : result;
}

static bool lacks_cut(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_size *size = size_row(front, ino);
    return size->ino == ino && size->cut;
}

bool fuse_tell_cut(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    if (!lacks_cut(front, ino) || fuse_caller_lock(request, true) != FUSE_HAS_LOCK)
        return false;
    return fuse_bring_cut(front, ino) == 0 && lacks_cut(front, ino);
}

/* ---- pages that the kernel has --------------------------------------------------------------- */

#define PROBE_UNIQUE (1ULL << 62) /* the kernel's own numbers do not get there */

struct probe {
    struct list link; /* in front->probes, until the answer */
    uint64_t unique;
    bool has_page;
    bool is_zero; /* all bytes that came */
    struct waitq wait;
};

static may_yield struct probe retrieve(struct fuse_request *request, uint64_t ino, uint64_t offset,
                                       uint32_t bytes)
{
    struct fuse_front *front = request->front;
    front->last_probe = MAX(front->last_probe + 1, env_now_ns()); /* not of an earlier daemon */
    struct probe probe = {.unique = PROBE_UNIQUE + 2 * front->last_probe};
    struct fuse_notify_retrieve_out what = {
        .notify_unique = probe.unique, .nodeid = ino, .offset = offset, .size = bytes};
    struct fuse_out_header head = {.len = sizeof head + sizeof what, .error = FUSE_NOTIFY_RETRIEVE};
    const struct iovec parts[2] = {{&head, sizeof head}, {&what, sizeof what}};
    waitq_init(&probe.wait);
    list_push_back(&front->probes, &probe.link);
    const int64_t sent = request->device->writev(request->device, parts, 2);
    note_failure(ino, sent);
    fuse_serving_pauses(front);
    while (sent >= 0 && !list_empty(&probe.link) &&
           waitq_wait(&probe.wait, request->patience.until_ns) == 0)
        continue;
    fuse_serving_resumes(front);
    list_remove(&probe.link);
    return probe;
}

bool fuse_has_page(struct fuse_request *request, uint64_t ino, uint64_t offset)
{
    return retrieve(request, ino, offset, 1).has_page;
}

bool fuse_has_zeroes(struct fuse_request *request, uint64_t offset, uint32_t bytes)
{
    return retrieve(request, request->head.nodeid, offset, bytes).is_zero;
}

bool fuse_await_page(struct fuse_request *request, uint64_t offset, uint64_t deadline_ns)
{
    return store_size(request->front, request->device, request->head.nodeid, offset + 1,
                      deadline_ns);
}

/* A writer that has its answer was killed. The next one may have put other bytes there. */
void fuse_store_bytes(struct fuse_request *request, uint64_t offset, struct slice bytes)
{
    struct fuse_notify_store_out what = {.nodeid = request->head.nodeid};
    for (size_t done = 0; done < bytes.bytes && !request->replied; done += what.size) {
        what.offset = offset + done;
        what.size =
            (uint32_t)MIN(bytes.bytes - done, FUSE_STORE_BYTES - what.offset % FUSE_STORE_BYTES);
        struct fuse_out_header head = {.len = (uint32_t)(sizeof head + sizeof what + what.size),
                                       .error = FUSE_NOTIFY_STORE};
        const struct iovec parts[3] = {{&head, sizeof head},
                                       {&what, sizeof what},
                                       {(uint8_t *)(uintptr_t)bytes.data + done, what.size}};
        note_failure(what.nodeid, request->device->notify(request->device, parts, 3));
    }
}

/* The kernel waits for no answer to this, and ignores ours. */
int fuse_op_notify_reply(struct fuse_request *request)
{
    struct fuse_write_in in;
    struct probe *probe, *after;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    list_for_each_safe (probe, after, &request->front->probes, link) {
        if (probe->unique != request->head.unique)
            continue;
        const uint8_t *bytes = reader_take(&request->args, in.size);
        probe->has_page = in.size > 0;
        probe->is_zero = probe->has_page && bytes && is_all_zero(bytes, in.size);
        list_remove(&probe->link);
        waitq_wake_all(&probe->wait);
    }
    (void)fuse_reply(request, NULL, 0);
    return 0;
}

/* ---- names and recalls ----------------------------------------------------------------------- */

struct fuse_notice *fuse_forget_name(struct fuse_front *front, uint64_t dir, struct slice name,
                                     uint32_t flags)
{
    struct fuse_notice *notice = notice_new(front->devices[0], dir);
    notice->what.entry = (struct fuse_notify_inval_entry_out){
        .parent = fuse_node_of(front, dir), .namelen = name.bytes, .flags = flags};
    memcpy(notice->name, name.data, name.bytes);
    notice_send(notice, FUSE_NOTIFY_INVAL_ENTRY,
                (struct iovec){&notice->what.entry, sizeof notice->what.entry},
                (struct iovec){notice->name, name.bytes + 1});
    return notice;
}

bool fuse_has_name(struct fuse_front *front, const struct client_place *place, uint64_t deadline_ns)
{
    struct fuse_notice *notice = fuse_forget_name(front, place->dir, place->name, FUSE_EXPIRE_ONLY);
    const bool has = fuse_notice_await(notice, deadline_ns) && notice->taken;
    fuse_notice_put(notice);
    return has;
}

uint64_t *fuse_named_ns(struct fuse_front *front, uint64_t ino)
{
    return &front->named_ns[hash_u64(ino) % FUSE_NAMED];
}

void fuse_drop_begins(struct fuse_front *front, struct fuse_drop *drop, uint64_t ino)
{
    *drop = (struct fuse_drop){.ino = ino};
    list_push_back(&front->drops, &drop->link);
}

void fuse_drop_ends(struct fuse_front *front, struct fuse_drop *drop)
{
    list_remove(&drop->link);
    waitq_wake_all(&front->dropped);
}

static bool is_dropping(const struct fuse_front *front, uint64_t ino, bool but_visits)
{
    const struct fuse_drop *drop;
    list_for_each (drop, &front->drops, link) {
        if (drop->ino == ino && !(but_visits && drop->by_visit))
            return true;
    }
    return false;
}

static may_yield void await_drops(struct fuse_front *front, uint64_t ino, bool but_visits)
{
    while (is_dropping(front, ino, but_visits))
        (void)waitq_wait(&front->dropped, 0); /* its pages are locked by requests that we serve */
}

void fuse_await_drops(struct fuse_front *front, uint64_t ino)
{
    await_drops(front, ino, false);
}

void fuse_visit_awaits_drops(struct fuse_front *front, uint64_t ino)
{
    await_drops(front, ino, true);
}

/* True: the kernel uses no name that it has now. */
static may_yield bool forget_all_names(struct fuse_front *front)
{
    struct fuse_out_header head = {.len = sizeof head, .error = FUSE_NOTIFY_INC_EPOCH};
    const struct iovec part = {&head, sizeof head};
    return front->devices[0]->writev(front->devices[0], &part, 1) >= 0;
}

static may_yield void await_name(struct fuse_front *front, struct fuse_notice *notice,
                                 uint64_t deadline_ns)
{
    if (fuse_features_use(&front->features, FUSE_FEATURE_EPOCH) &&
        (fuse_notice_await(notice, MIN(env_now_ns() + EPOCH_NS, deadline_ns)) ||
         forget_all_names(front)))
        return;
    (void)fuse_notice_await(notice, deadline_ns);
}

void fuse_serve_forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct fuse_front *front = context;
    struct fuse_drop drop;
    uint64_t pause_ns = AGAIN_MIN_NS;
    share_recall(front->share, ino);
    pages = pages && !PLANT(FUSE_PAGES_LEFT);
    fuse_rights_await(front, ino);
    fuse_drop_begins(front, &drop, pages ? ino : 0);
    /* Later answers grant nothing old (K6 in client/known.c), and may be of other inodes. */
    const uint64_t late_ns = *fuse_named_ns(front, ino) + ANSWER_LATE_NS;
    while (forget_inode(front, front->devices[0], ino, pages ? 0 : -1, 0) == -ENOENT &&
           env_now_ns() < late_ns) {
        fiber_sleep(pause_ns);
        pause_ns *= 2;
    }
    fuse_drop_ends(front, &drop);
    if (name.bytes == 0 && !pages)
        fuse_expire_name(front, ino);
    if (name.bytes == 0 || name.bytes > META_NAME_MAX)
        return;
    uint64_t deadline_ns = env_now_ns() + client_keep_max_ns(front->client);
    struct fuse_notice *notice = fuse_forget_name(front, ino, name, 0);
    front->forgettings++;
    if (!PLANT(FUSE_FORGETS_LATER))
        await_name(front, notice, deadline_ns);
    front->forgettings--;
    waitq_wake_all(&front->dropped);
    fuse_notice_put(notice);
}
