/* SPDX-License-Identifier: MIT */
/* Notifications: the kernel is to forget something.
 *
 * Some of them wait in the kernel. Pages are dropped when nobody reads or writes them, and such a
 * request may wait for us. A name is forgotten when nobody is at work in its directory, and that
 * work may be a request of ours that waits for another mount, which waits for this very
 * notification. So these leave through a thread of the kernel (device->notify), and a recall waits
 * for a name only as long as the kernel may use it anyway (valid.c).
 *
 * With FUSE_FEATURE_EPOCH a recall waits for a name only for a moment. Then the kernel is told to
 * forget all names, which takes no lock. But Linux then unmounts what is mounted on any of them
 * (d_invalidate), so the user has to ask for this.
 *
 * While the kernel drops pages, it also drops answers about the inode that were under way. A
 * program that waits for such an answer would read pages that are not dropped yet. So it waits.
 *
 * A READ may be *parked*: it has its pages locked, and waits for a lease. That lease may wait for a
 * recall, and the recall for a drop. But such pages have no bytes yet, and will get new ones. So a
 * drop counts as done when the pages around them are gone. It goes on by itself later.
 * A READ that parks wakes the drops of its file. Its lease may come soon, so a drop waits for
 * PARKED_NS before it goes around it. The last page of a write may be parked, too (through.c).
 *
 * No notification is meant for a size. So the kernel is told to store the file's last byte into a
 * page (FUSE_NOTIFY_STORE). It notes that the file is so long, and then finds that there is no byte
 * to store (fuse_notify_store of Linux), so no page changes. It may wait for the page before that.
 * Nobody has to wait with it: the notifier says when the size is there (notifier.c).
 *
 * Some notifications come too early. The kernel learns of an inode only when the program runs on
 * that has asked for its name. Before that it says that it does not know the inode, and would
 * believe our old answer later. So it is told again, for ANSWER_LATE_NS after that answer, or until
 * its FORGET (pins.c). About an inode that it knows, it drops such answers itself.
 *
 * Limits. A store counts as arrived after STORE_NS in any case.
 *
 * Not here. Which sizes the kernel has, and when it is told one (sizes.c). */
#include "front/fuse/root.h"

#include <string.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "front/fuse/changed.h"
#include "front/fuse/patience.h"
#include "front/fuse/share.h"
#include "front/fuse/stragglers.h"

#define STORE_NS     NS_PER_S /* a store has set its size by then, if nobody can tell */
#define EPOCH_NS     (20 * NS_PER_MS)
#define PARKED_NS    (2 * NS_PER_MS) /* so long a drop waits for a parked READ */
#define AGAIN_MIN_NS (50 * NS_PER_US)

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
    struct list link;  /* of a store: in front->stores until the kernel has its size */
    uint64_t until_ns; /* nobody waits longer for that */
    uint32_t refs;
    bool done;
    bool taken; /* the kernel had what it names */
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_entry_out entry;
        struct fuse_notify_delete_out delete;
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

static void size_arrived(void *arg)
{
    struct fuse_notice *notice = arg;
    notice->taken = true;
    list_remove(&notice->link);
    waitq_wake_all(&notice->wait);
}

static may_yield void notice_fiber(void *arg)
{
    struct fuse_notice *notice = arg;
    struct fuse_device *device = notice->device;
    const int64_t sent = notice->head.error == FUSE_NOTIFY_STORE && device->store
                             ? device->store(device, notice->parts, 3, size_arrived, notice)
                             : device->notify(device, notice->parts, 3);
    note_failure(notice->ino, sent);
    notice->taken = sent >= 0 || sent == -EFAULT;
    notice->done = true;
    list_remove(&notice->link);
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

/* ---- stores of a size ------------------------------------------------------------------------ */

static may_yield void await_size(struct fuse_notice *store)
{
    while (!list_empty(&store->link) && waitq_wait(&store->wait, store->until_ns) == 0)
        continue;
    list_remove(&store->link);
}

static struct fuse_notice *store_beyond(struct fuse_front *front, uint64_t ino, uint64_t size)
{
    struct fuse_notice *store;
    list_for_each (store, &front->stores, link) {
        if (store->ino == ino && store->what.store.offset >= size)
            return store;
    }
    return NULL;
}

void fuse_await_stores(struct fuse_front *front, uint64_t ino, uint64_t size)
{
    struct fuse_notice *store;
    fuse_stragglers_await(front, ino, FUSE_SETS_SIZE);
    while (!PLANT(FUSE_STORE_OVERTAKES) && (store = store_beyond(front, ino, size)) != NULL) {
        await_size(fuse_notice_get(store));
        fuse_notice_put(store);
    }
}

/* Stores are listed in the order of their sending. Later ones could follow each other for ever. */
bool fuse_await_sent_stores(struct fuse_front *front, uint64_t ino)
{
    const uint64_t until_ns = env_now_ns() + STORE_NS;
    struct fuse_notice *store;
    fuse_stragglers_await(front, ino, FUSE_SETS_SIZE);
    const bool waits = store_beyond(front, ino, 0) != NULL && !PLANT(FUSE_STORE_OVERTAKES);
    while (waits && (store = store_beyond(front, ino, 0)) != NULL && store->until_ns <= until_ns) {
        await_size(fuse_notice_get(store));
        fuse_notice_put(store);
    }
    return waits;
}

/* The kernel takes the file to have so many bytes at least. If it did so before, nothing changes,
 * and it drops no answer. The caller puts the notice. */
static struct fuse_notice *send_size(struct fuse_front *front, uint64_t ino, uint64_t size)
{
    struct fuse_notice *notice = notice_new(front->devices[0], ino);
    list_push_back(&front->stores, &notice->link);
    notice->until_ns = env_now_ns() + STORE_NS;
    notice->what.store =
        (struct fuse_notify_store_out){.nodeid = ino, .offset = size - 1, .size = 1};
    notice_send(notice, FUSE_NOTIFY_STORE,
                (struct iovec){&notice->what.store, sizeof notice->what.store},
                (struct iovec){NULL, 1});
    return notice;
}

bool fuse_send_size(struct fuse_front *front, uint64_t ino, uint64_t size)
{
    struct fuse_notice *store = send_size(front, ino, size);
    await_size(store);
    const bool taken = store->taken;
    fuse_notice_put(store);
    return taken;
}

/* ---- attributes and pages -------------------------------------------------------------------- */

/* Returns where its end is to be noted. */
static uint64_t *forgetting_begins(struct fuse_front *front, uint64_t ino)
{
    uint64_t *forgot_ns = &front->forgot_ns[hash_u64(ino) % FUSE_NAMED];
    *forgot_ns = env_now_ns() + NS_PER_S;
    return forgot_ns;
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
    uint64_t *forgot_ns = forgetting_begins(front, ino);
    uint32_t *forgets = &front->forgets[hash_u64(ino) % FUSE_NAMED];
    const uint64_t began_ns = env_now_ns();
    ++*forgets;
    if (from < 0)
        fuse_answers_dropped(front, ino);
    int64_t sent = from < 0 ? device->writev(device, parts, 2) : device->notify(device, parts, 2);
    note_failure(ino, sent);
    *forgot_ns = --*forgets > 0 ? MAX(*forgot_ns, env_now_ns()) : env_now_ns();
    if (sent >= 0 && from == 0 && bytes == 0 && client_is_mixed(front->client, ino))
        fuse_through_settle(front, ino, began_ns);
    return sent;
}

/* The waiter frees it. If the waiter has left, the drop's fiber does. */
struct page_drop {
    struct list link; /* in front->page_drops, while somebody waits for it */
    struct fuse_front *front;
    struct fuse_device *device;
    struct fuse_span span;
    int64_t sent;
    bool done;
    bool left;
    struct waitq wait;
};

static may_yield void page_drop_fiber(void *arg)
{
    struct page_drop *drop = arg;
    const struct fuse_span *span = &drop->span;
    drop->sent = invalidate(drop->front, drop->device, span->ino, (int64_t)span->from,
                            span->to == UINT64_MAX ? 0 : (int64_t)(span->to - span->from));
    drop->done = true;
    waitq_wake_all(&drop->wait);
    if (drop->left)
        mem_free(drop);
}

void fuse_read_parks(struct fuse_front *front, struct fuse_passage *read)
{
    struct page_drop *drop;
    read->parked = true;
    list_for_each (drop, &front->page_drops, link) {
        if (drop->span.ino == read->span.ino)
            waitq_wake_all(&drop->wait);
    }
}

/* Wait until it is done, or has met parked READs for PARKED_NS. */
static may_yield void await_page_drop(struct page_drop *drop)
{
    uint64_t end_ns = 0;
    list_push_back(&drop->front->page_drops, &drop->link);
    while (!drop->done) {
        if (!fuse_through_parked(drop->front, &drop->span) || PLANT(FUSE_PARKED_AWAITED))
            end_ns = 0;
        else if (end_ns == 0)
            end_ns = env_now_ns() + PARKED_NS;
        else if (env_now_ns() >= end_ns)
            break;
        (void)waitq_wait(&drop->wait, end_ns);
    }
    list_remove(&drop->link);
}

/* As invalidate. -ERR_BUSY: it may wait for a parked READ. */
static may_yield int64_t try_drop(struct fuse_front *front, struct fuse_device *device,
                                  struct fuse_span span)
{
    struct page_drop *drop = mem_alloc(sizeof *drop);
    *drop = (struct page_drop){.front = front, .device = device, .span = span};
    waitq_init(&drop->wait);
    (void)forgetting_begins(front, span.ino); /* other fibers run first */
    fiber_spawn("fuse-drop", page_drop_fiber, drop);
    await_page_drop(drop);
    drop->left = !drop->done;
    if (drop->left)
        return -ERR_BUSY;
    const int64_t sent = drop->sent;
    mem_free(drop);
    return sent;
}

static may_yield int64_t drop_pages(struct fuse_front *front, struct fuse_device *device,
                                    struct fuse_span rest)
{
    const int64_t sent = try_drop(front, device, rest);
    while (sent == -ERR_BUSY && rest.from < rest.to) {
        const struct fuse_span *parked = fuse_through_parked(front, &rest);
        const struct fuse_span before = {rest.ino, rest.from, parked ? parked->from : rest.to, 0};
        const uint64_t next = parked ? parked->to : rest.to;
        if (before.from >= before.to || try_drop(front, device, before) != -ERR_BUSY)
            rest.from = next;
    }
    return sent == -ERR_BUSY ? 0 : sent;
}

/* Arguments as of invalidate. */
static may_yield int64_t forget_inode(struct fuse_front *front, struct fuse_device *device,
                                      uint64_t ino, int64_t from, int64_t bytes)
{
    fuse_push_size(front, ino);
    if (from < 0)
        return invalidate(front, device, ino, from, bytes);
    const uint64_t to = bytes > 0 ? (uint64_t)from + (uint64_t)bytes : UINT64_MAX;
    return drop_pages(front, device, (struct fuse_span){ino, (uint64_t)from, to, 0});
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
    fuse_push_size(front, ino);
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

void fuse_clear_pages(struct fuse_request *request, uint64_t ino)
{
    struct fuse_drop drop;
    fuse_drop_begins(request->front, &drop, ino);
    drop.kind = FUSE_DROP_CLEARS;
    (void)drop_pages(request->front, request->device, (struct fuse_span){ino, 0, UINT64_MAX, 0});
    fuse_drop_ends(request->front, &drop);
}

void fuse_drop_for_open(struct fuse_request *request)
{
    struct fuse_drop drop;
    fuse_drop_begins(request->front, &drop, request->head.nodeid);
    drop.kind = FUSE_DROP_FOR_OPEN;
    fuse_forget_pages(request, drop.ino, 0, 0);
    fuse_drop_ends(request->front, &drop);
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

/* ---- inodes that the kernel has -------------------------------------------------------------- */

/* A store of no bytes changes nothing. */
bool fuse_knows_inode(struct fuse_front *front, uint64_t ino)
{
    struct fuse_notify_store_out what = {.nodeid = fuse_node_of(front, ino)};
    struct fuse_out_header head = {.len = sizeof head + sizeof what, .error = FUSE_NOTIFY_STORE};
    const struct iovec parts[2] = {{&head, sizeof head}, {&what, sizeof what}};
    return front->devices[0]->writev(front->devices[0], parts, 2) != -ENOENT;
}

void fuse_prune(struct fuse_front *front, const uint64_t *inos, uint32_t count)
{
    struct fuse_notify_prune_out what = {0};
    for (uint32_t done = 0; done < count; done += what.count) {
        what.count = MIN(count - done, (uint32_t)(FUSE_STORE_BYTES / sizeof *inos));
        const size_t bytes = what.count * sizeof *inos;
        struct fuse_out_header head = {.len = (uint32_t)(sizeof head + sizeof what + bytes),
                                       .error = FUSE_NOTIFY_PRUNE};
        const struct iovec parts[3] = {
            {&head, sizeof head}, {&what, sizeof what}, {(void *)(uintptr_t)&inos[done], bytes}};
        note_failure(inos[done], front->devices[0]->notify(front->devices[0], parts, 3));
    }
}

/* ---- pages that the kernel has --------------------------------------------------------------- */

#define PROBE_UNIQUE (1ULL << 62) /* the kernel's own numbers do not get there */

struct probe {
    struct list link; /* in front->probes, until the answer */
    uint64_t unique;
    bool has_page;
    struct waitq wait;
};

bool fuse_has_page(struct fuse_request *request, uint64_t ino, uint64_t offset)
{
    struct fuse_front *front = request->front;
    front->last_probe = MAX(front->last_probe + 1, env_now_ns()); /* not of an earlier daemon */
    struct probe probe = {.unique = PROBE_UNIQUE + 2 * front->last_probe};
    struct fuse_notify_retrieve_out what = {
        .notify_unique = probe.unique, .nodeid = ino, .offset = offset, .size = 1};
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
    return probe.has_page;
}

bool fuse_await_page(struct fuse_request *request, uint64_t offset, uint64_t wait_ns)
{
    struct fuse_notice *store = send_size(request->front, request->head.nodeid, offset + 1);
    await_size(store);
    const bool is_free = fuse_notice_await(store, env_now_ns() + wait_ns);
    fuse_notice_put(store);
    return is_free;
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
        probe->has_page = in.size > 0;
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

struct fuse_notice *fuse_delete_name(struct fuse_front *front, const struct client_place *place,
                                     uint64_t node)
{
    struct fuse_notice *notice = notice_new(front->devices[0], place->dir);
    notice->what.delete = (struct fuse_notify_delete_out){
        .parent = fuse_node_of(front, place->dir), .child = node, .namelen = place->name.bytes};
    memcpy(notice->name, place->name.data, place->name.bytes);
    notice_send(notice, FUSE_NOTIFY_DELETE,
                (struct iovec){&notice->what.delete, sizeof notice->what.delete},
                (struct iovec){notice->name, place->name.bytes + 1});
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
    *drop = (struct fuse_drop){.ino = ino, .kind = FUSE_DROP_PLAIN};
    list_push_back(&front->drops, &drop->link);
}

void fuse_drop_ends(struct fuse_front *front, struct fuse_drop *drop)
{
    list_remove(&drop->link);
    waitq_wake_all(&front->dropped);
}

/* kinds: a set of enum fuse_drop_kind. */
static bool is_dropping(const struct fuse_front *front, uint64_t ino, uint32_t kinds)
{
    const struct fuse_drop *drop;
    list_for_each (drop, &front->drops, link) {
        if (drop->ino == ino && (drop->kind & kinds))
            return true;
    }
    return false;
}

static may_yield void await_drops(struct fuse_front *front, uint64_t ino, uint32_t kinds)
{
    while (is_dropping(front, ino, kinds))
        (void)waitq_wait(&front->dropped, 0); /* its pages are locked by requests that we serve */
}

bool fuse_is_clearing(const struct fuse_front *front, uint64_t ino)
{
    return is_dropping(front, ino, FUSE_DROP_CLEARS);
}

void fuse_await_open_drops(struct fuse_request *request)
{
    await_drops(request->front, request->head.nodeid, FUSE_DROP_FOR_OPEN);
}

void fuse_await_drops(struct fuse_front *front, uint64_t ino)
{
    await_drops(front, ino, UINT32_MAX);
}

void fuse_visit_awaits_drops(struct fuse_front *front, uint64_t ino)
{
    await_drops(front, ino, ~(uint32_t)FUSE_DROP_BY_VISIT);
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
    fuse_await_new_rights(front, ino);
    fuse_drop_begins(front, &drop, pages ? ino : 0);
    /* Later answers grant nothing old (K6 in client/known.c), and may be of other inodes. */
    const uint64_t late_ns = *fuse_named_ns(front, ino) + ANSWER_LATE_NS;
    while (forget_inode(front, front->devices[0], ino, pages ? 0 : -1, 0) == -ENOENT &&
           env_now_ns() < late_ns && !fuse_pins_all_forgotten(front, ino)) {
        fiber_sleep(pause_ns);
        pause_ns *= 2;
    }
    fuse_drop_ends(front, &drop);
    if (name.bytes == 0 && !pages)
        fuse_expire_name(front, ino);
    if (name.bytes == 0 || name.bytes > META_NAME_MAX ||
        !fuse_may_be_valid(front, &(struct client_place){ino, name}))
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
