/* SPDX-License-Identifier: MIT */
/* Visits: system calls of our own on an inode of the mount.
 *
 * Problem. No notification keeps writers out of a file (tail.c), and none tells the kernel a
 * smaller size (sizes.c). A program can do both.
 *
 * Way. The notifier is that program. It opens the file's handle. Then it removes an extended
 * attribute whose name is secret. Linux has the lock of the inode until we answer, and we refuse
 * when the lock has served.
 *
 *     a request -> notifier: removexattr(FILE) -> lock -> REMOVEXATTR
 *         `-- waits ------------------------------------------'-> works -> answer
 *
 * To bring attributes, it opens the handle of a node that does not exist. Linux looks up "." there,
 * and we answer with the inode. It takes the attributes before it sees that this is
 * another node (fuse_get_dentry), and gives up.
 *
 * To learn the size that the kernel has, it opens the file and calls statx(2) with a flag that
 * forbids a question to us (short_read.c).
 *
 * To bring attributes that Linux cannot drop, it sets a time of access that we ignore (sure.c).
 * A watch of inotify gets IN_ACCESS for that. Such a visit goes only by a handle.
 *
 * To learn that a call has ended, it takes the lock and is refused at once (latch.c). Such a visit
 * *passes*. It may go by the descriptor of the caller, so no request works under its lock.
 *
 * Handles need rights (visitor.c). Without them, the notifier finds a file by a secret name. It
 * cannot find a directory so: the kernel would move it to that name. A lookup needs the lock of its
 * directory. So these names lie in the *lobby*, a directory of ours with a secret name in the root.
 *
 * Invariants.
 * V1. A secret name means something only while a visit of its inode is under way. No listing has
 *     it, and the kernel may not keep it.
 * V2. An inode has at most one visit that waits for the lock, however many requests want it, and
 *     one that waits to pass.
 * V3. A request that waits for a visit does not count among those that are served. A daemon that
 *     ends reads the visit's own requests no more, so it must not wait for that one.
 * V4. The call has ended before the program has its answer. It may keep a user's place busy.
 * V5. An unlink in the root has its lock, and may wait for our lock of a file. A visit needs the
 *     root's lock only if the kernel lacks the lobby. The kernel keeps it while a visit by a name
 *     is under way, and from the first such visit for as long as the notifier keeps a place.
 * V6. The visits of an inode have different names. Linux would merge their lookups.
 * V7. A visit keeps the file system alive after an unmount. So one that nobody waits for does not
 *     wait long for servers. It is *given up* then. Nobody joins it, and V2 does not count it.
 * V8. A visit that passes asks no server for a file that the client knows. It may serve a recall,
 *     and a sharer's question would wait for that recall. The kernel drops its attributes anyway.
 *
 * Crash. The next daemon has another secret, so it refuses both requests, and the lock is free.
 * It first waits for a visit that may be bringing a size (stragglers.c).
 *
 * Not here. The ways to an inode, and when there is none (visitor.c). */
#include "front/fuse/visit.h"
#include "front/fuse/latch.h"
#include "front/fuse/root.h"
#include "front/fuse/tail.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"

#define ATTRIBUTE     "system" /* before the name. Linux asks for no rights in this class. */
#define LOBBY_VALID_S (1u << 30)
#define ROOT_AGAIN_NS (10 * NS_PER_S)
#define RETURN_NS     NS_PER_S /* V4 */
#define ALONE_NS      NS_PER_S /* V7 */

enum { NAME_BYTES = 96 };

/* What a visit does at the inode. */
enum purpose {
    LOOKS,  /* it brings attributes */
    PEEKS,  /* at the kernel's size */
    LOCKS,  /* for its users */
    PASSES, /* it takes the lock, and gives it back */
    SETS,   /* it has no inode, but a node */
    ENTERS, /* the lobby; it has no inode */
};

struct fuse_visit {
    struct list link; /* in front->visits, until the call has ended */
    struct fuse_front *front;
    uint64_t ino;
    uint64_t dir;    /* its node, if it is no regular file; else 0 */
    uint64_t handle; /* the node that does not exist */
    uint32_t number; /* in its name (V6) */
    uint32_t refs;
    uint32_t users;  /* requests that want the lock, or use it */
    uint32_t writer; /* the thread whose call it is to pass; 0: not known */
    enum purpose purpose;
    bool may_cut;  /* the look may bring a smaller size */
    bool is_near;  /* it needs the lock of the root no more */
    bool arrived;  /* its last request has come */
    bool withheld; /* the look came, but the size was one that it may not bring */
    bool ended;
    bool is_given_up; /* V7 */
    bool is_nameless;
    uint64_t set;                   /* the node that is to get a SETATTR; or 0 */
    const struct client_file *file; /* of a READ, while that waits for the visit (short_read.c) */
    uint64_t end;                   /* the greatest size that it may bring */
    int64_t size;                   /* that it has peeked at; negative: none */
    bool is_for_read;
    struct waitq changed;
    char attribute[NAME_BYTES];
};

static const char *name_of(const struct fuse_visit *visit)
{
    return visit->attribute + strlen(ATTRIBUTE);
}

static bool takes_lock(const struct fuse_visit *visit)
{
    return visit->purpose == LOCKS || visit->purpose == PASSES;
}

static void put(struct fuse_visit *visit)
{
    assert(visit->refs > 0);
    waitq_wake_all(&visit->changed);
    if (--visit->refs == 0)
        mem_free(visit);
}

static may_yield void call_fiber(void *arg)
{
    struct fuse_visit *visit = arg;
    struct fuse_device *device = visit->front->devices[0];
    const struct fuse_errand errand = {
        .node = visit->set   ? fuse_node_of(visit->front, visit->set)
                : visit->dir ? visit->dir
                             : visit->ino,
        .handle = visit->handle,
        .lobby = visit->front->lobby_name,
        .name = visit->dir || visit->is_nameless ? NULL : name_of(visit),
        .attribute = takes_lock(visit) ? visit->attribute : NULL,
        .shown_ino = fuse_shown_ino(visit->front, visit->ino),
        .writer = visit->writer,
        .brings_size = visit->purpose == LOOKS && !visit->dir,
        .peeks = visit->purpose == PEEKS,
        .sets = visit->purpose == SETS,
        .only_enters = visit->purpose == ENTERS,
    };
    visit->size = device->visit ? device->visit(device, &errand) : -1;
    list_remove(&visit->link);
    visit->ended = true;
    put(visit);
}

static bool is_named(struct fuse_front *front, uint64_t ino, uint32_t number)
{
    const struct fuse_visit *visit;
    list_for_each (visit, &front->visits, link) {
        if (visit->ino == ino && visit->number == number)
            return true;
    }
    return false;
}

/* The visit that has the lock of the inode. NULL: none. */
static struct fuse_visit *holder_of(struct fuse_front *front, uint64_t ino)
{
    struct fuse_visit *visit;
    list_for_each (visit, &front->visits, link) {
        if (visit->ino == ino && visit->purpose == LOCKS && visit->arrived && visit->users > 0)
            return visit;
    }
    return NULL;
}

/* V6. Names are used again, because the kernel keeps an entry for each. */
static uint32_t free_number(struct fuse_front *front, uint64_t ino)
{
    uint32_t number = 0;
    while (is_named(front, ino, number))
        number++;
    return number;
}

/* One that no inode has. It lies among the hashes of snapshots. */
static uint64_t spare_node(void)
{
    return env_entropy_u64() | 1ull << 63;
}

static void lobby_make(struct fuse_front *front)
{
    const uint64_t secret[2] = {env_entropy_u64(), env_entropy_u64()};
    front->lobby = spare_node();
    snprintf(front->lobby_name, sizeof front->lobby_name, ".claudefs-%llx-%llx",
             (unsigned long long)secret[0], (unsigned long long)secret[1]);
}

/* The caller puts it. */
static struct fuse_visit *visit_new(struct fuse_front *front, uint64_t ino, enum purpose purpose)
{
    struct fuse_visit *visit = mem_alloc(sizeof *visit);
    *visit = (struct fuse_visit){.front = front,
                                 .ino = ino,
                                 .handle = spare_node(),
                                 .number = free_number(front, ino),
                                 .refs = 2,
                                 .purpose = purpose};
    if (front->lobby == 0)
        lobby_make(front);
    snprintf(visit->attribute, sizeof visit->attribute, ATTRIBUTE "%s-%llx-%x", front->lobby_name,
             (unsigned long long)ino, visit->number);
    waitq_init(&visit->changed);
    list_push_back(&front->visits, &visit->link);
    fiber_spawn("fuse-visit", call_fiber, visit);
    return visit;
}

/* V3. Returns when *done is true, or the call has ended, or at the deadline. */
static may_yield void await(struct fuse_visit *visit, const bool *done, uint64_t deadline_ns)
{
    fuse_serving_pauses(visit->front);
    while (!*done && !visit->ended && waitq_wait(&visit->changed, deadline_ns) == 0)
        continue;
    fuse_serving_resumes(visit->front);
}

/* V2 */
static struct fuse_visit *waiter_of(struct fuse_front *front, uint64_t ino, enum purpose purpose)
{
    struct fuse_visit *visit;
    list_for_each (visit, &front->visits, link) {
        if (visit->ino == ino && visit->purpose == purpose && !visit->arrived &&
            !visit->is_given_up)
            return visit;
    }
    return NULL;
}

static struct fuse_visit *join(struct fuse_front *front, uint64_t ino, enum purpose purpose)
{
    struct fuse_visit *visit = waiter_of(front, ino, purpose);
    if (!visit)
        return visit_new(front, ino, purpose);
    visit->refs++;
    return visit;
}

int fuse_visit_lock(struct fuse_front *front, uint64_t ino, uint64_t deadline_ns,
                    struct fuse_visit **ret_visit)
{
    struct fuse_visit *visit = join(front, ino, LOCKS);
    visit->users++;
    await(visit, &visit->arrived, deadline_ns);
    if (visit->arrived) {
        *ret_visit = visit;
        return 0;
    }
    const int result = visit->ended ? -EOPNOTSUPP : -ERR_TIMED_OUT;
    visit->users--;
    put(visit);
    return result;
}

int fuse_visit_pass(struct fuse_front *front, uint64_t ino, uint32_t writer, uint64_t deadline_ns)
{
    struct fuse_visit *visit = join(front, ino, PASSES);
    visit->writer = writer;
    await(visit, &visit->arrived, deadline_ns);
    const int result = visit->arrived ? 0 : visit->ended ? -EOPNOTSUPP : -ERR_TIMED_OUT;
    if (result == 0)
        await(visit, &visit->ended, env_now_ns() + RETURN_NS); /* V4 */
    put(visit);
    return result;
}

struct fuse_visit *fuse_visit_share(struct fuse_front *front, uint64_t ino)
{
    struct fuse_visit *holder = holder_of(front, ino);
    if (holder) {
        holder->refs++;
        holder->users++;
    }
    return holder;
}

void fuse_visit_unlock(struct fuse_visit *visit)
{
    assert(visit->arrived && visit->users > 0);
    if (--visit->users == 0) {
        waitq_wake_all(&visit->changed);
        await(visit, &visit->ended, env_now_ns() + RETURN_NS);
    }
    put(visit);
}

/* Puts the visit. */
static may_yield int await_look(struct fuse_visit *visit, uint64_t deadline_ns)
{
    visit->users++;
    await(visit, &visit->ended, deadline_ns);
    const int result = !visit->ended     ? -ERR_TIMED_OUT
                       : visit->arrived  ? 0
                       : visit->withheld ? -EAGAIN
                                         : -EOPNOTSUPP;
    visit->users--;
    put(visit);
    return result;
}

int fuse_visit_look(struct fuse_front *front, uint64_t ino, bool may_cut, uint64_t deadline_ns)
{
    struct fuse_visit *visit = visit_new(front, ino, LOOKS);
    visit->may_cut = may_cut;
    return await_look(visit, deadline_ns);
}

int fuse_visit_handle(struct fuse_front *front, uint64_t ino, uint64_t deadline_ns)
{
    struct fuse_visit *visit = visit_new(front, ino, LOOKS);
    visit->is_nameless = true;
    return await_look(visit, deadline_ns);
}

/* Only a visit by a name makes a request before it has the lock. So a peek tries the other ways. */
bool fuse_visit_needs_root(struct fuse_front *front, uint64_t ino, uint64_t deadline_ns)
{
    struct fuse_visit *visit = waiter_of(front, ino, PASSES);
    if (!visit || visit->is_near)
        return false;
    struct fuse_visit *peek = visit_new(front, ino, PEEKS);
    peek->is_nameless = true;
    peek->writer = visit->writer;
    visit->refs++;
    await(peek, &peek->ended, deadline_ns);
    visit->is_near |= peek->ended && peek->size >= 0;
    const bool needs = peek->ended && !visit->is_near && !visit->arrived;
    put(peek);
    put(visit);
    return needs;
}

int fuse_visit_dir(struct fuse_front *front, uint64_t node, uint64_t deadline_ns)
{
    struct fuse_visit *visit = visit_new(front, fuse_ino_of(front, node), LOOKS);
    visit->dir = node;
    return await_look(visit, deadline_ns);
}

/* Linux ends the watches of an inode without links when it drops a name of it
 * (dentry_unlink_inode). A look by handle makes no name, but a peek does. A peek at a removed
 * directory fails for lack of a parent. It has made the name by then. */
int fuse_visit_removed(struct fuse_front *front, uint64_t ino)
{
    const struct fuse_inode *row = fuse_inode_find(front, ino);
    const bool is_dir = row && S_ISDIR(row->attr.mode);
    fuse_serving_resumes(front); /* as if this were a request (V3) */
    const int result = is_dir ? fuse_visit_dir(front, ino, env_now_ns() + VISIT_NS)
                              : fuse_visit_look(front, ino, false, env_now_ns() + VISIT_NS);
    if (result == 0) {
        struct fuse_visit *visit = visit_new(front, ino, PEEKS);
        visit->dir = is_dir ? ino : 0;
        (void)await_look(visit, env_now_ns() + VISIT_NS); /* by handle, no request arrives */
    }
    fuse_serving_pauses(front);
    return result;
}

/* It has no inode, so it takes no name from other visits, and they do not wait for it. */
void fuse_visit_set(struct fuse_front *front, uint64_t node)
{
    struct fuse_visit *visit = visit_new(front, 0, SETS);
    visit->set = node;
    visit->is_nameless = true;
    visit->arrived = true; /* no request is its own */
    put(visit);
}

bool fuse_visit_await_set(struct fuse_front *front, uint64_t node, uint64_t deadline_ns)
{
    struct fuse_visit *visit, *last = NULL;
    list_for_each (visit, &front->visits, link) {
        if (visit->set == node)
            last = visit;
    }
    if (!last)
        return false;
    last->refs++;
    await(last, &last->ended, deadline_ns);
    put(last);
    return true;
}

/* The caller puts it. */
static may_yield struct fuse_visit *visit_for_read(struct fuse_front *front,
                                                   const struct client_file *file,
                                                   enum purpose purpose, uint64_t end,
                                                   uint64_t deadline_ns)
{
    struct fuse_visit *visit = visit_new(front, client_file_ino(file), purpose);
    visit->is_for_read = true;
    visit->file = file;
    visit->end = end;
    await(visit, purpose == PEEKS ? &visit->ended : &visit->arrived, deadline_ns);
    visit->file = NULL;
    return visit;
}

/* Puts the visit. */
static int size_seen(struct fuse_visit *visit, uint64_t *ret_size)
{
    const int result = !visit->ended ? -ERR_TIMED_OUT : visit->size < 0 ? -EOPNOTSUPP : 0;
    if (result == 0) {
        *ret_size = (uint64_t)visit->size;
        fuse_note_seen(visit->front, visit->ino, *ret_size);
    }
    put(visit);
    return result;
}

/* It has no user, so its LOOKUP brings nothing. */
int fuse_visit_peek(struct fuse_front *front, uint64_t ino, uint32_t writer, uint64_t deadline_ns,
                    uint64_t *ret_size)
{
    struct fuse_visit *visit = visit_new(front, ino, PEEKS);
    visit->writer = writer;
    await(visit, &visit->ended, deadline_ns);
    return size_seen(visit, ret_size);
}

int fuse_visit_size(struct fuse_front *front, const struct client_file *file, uint64_t deadline_ns,
                    uint64_t *ret_size)
{
    return size_seen(visit_for_read(front, file, PEEKS, 0, deadline_ns), ret_size);
}

void fuse_visit_shorten(struct fuse_front *front, const struct client_file *file, uint64_t end,
                        uint64_t deadline_ns)
{
    put(visit_for_read(front, file, LOOKS, end, deadline_ns));
}

static struct fuse_visit *shortening(struct fuse_front *front, uint64_t ino)
{
    struct fuse_visit *visit;
    list_for_each (visit, &front->visits, link) {
        if (visit->ino == ino && visit->is_for_read && visit->purpose == LOOKS && visit->arrived)
            return visit;
    }
    return NULL;
}

void fuse_visit_await_shortened(struct fuse_front *front, uint64_t ino)
{
    const uint64_t end_ns = env_now_ns() + RETURN_NS;
    for (struct fuse_visit *visit; env_now_ns() < end_ns && (visit = shortening(front, ino));) {
        visit->refs++;
        await(visit, &visit->ended, end_ns);
        put(visit);
    }
}

void fuse_visit_await(struct fuse_front *front, uint64_t ino)
{
    struct fuse_visit *visit;
    list_for_each (visit, &front->visits, link) {
        if (visit->ino != ino)
            continue;
        visit->refs++;
        await(visit, &visit->ended, env_now_ns() + RETURN_NS);
        put(visit);
        return;
    }
}

/* ---- the start ------------------------------------------------------------------------------- */

static may_yield void enter_lobby(struct fuse_front *front)
{
    struct fuse_visit *visit = visit_new(front, 0, ENTERS);
    const uint64_t end_ns = env_now_ns() + VISIT_NS;
    visit->is_nameless = true;
    visit->arrived = true; /* no request is its own */
    while (!visit->ended && waitq_wait(&visit->changed, end_ns) == 0)
        continue;
    put(visit);
}

/* In an outage, the client gives the root's last attributes. It has no last answer for an ACL. */
static may_yield bool root_answers(struct client *client)
{
    const struct client_cred cred = {.uid = geteuid(), .gid = getegid(), .checked = true};
    struct wire_attr attr;
    return client_listxattr(client, &cred, client_root(client), &(struct client_bytes){0}) !=
               -EIO &&
           client_getattr(client, &cred, client_root(client), &attr) == 0;
}

/* The way to the lobby needs the rights of the root. A visit that waited for them in an outage
 * would keep the file system from its end. */
static may_yield void resume_fiber(void *arg)
{
    struct fuse_front *front = arg;
    if (!fuse_notifier_place(&front->notifier))
        return;
    while (!root_answers(front->client))
        fiber_sleep(ROOT_AGAIN_NS);
    enter_lobby(front);
}

/* A copy of a place keeps that busy for a moment. So it is made before anybody may unmount. */
void fuse_visit_start(struct fuse_front *front, bool resumes)
{
    if (resumes)
        fiber_spawn("fuse-place", resume_fiber, front);
    else if (fuse_notifier_place(&front->notifier))
        enter_lobby(front);
}

/* ---- its requests ---------------------------------------------------------------------------- */

bool fuse_visit_enters(const struct fuse_request *request)
{
    const struct fuse_device *device = request->device;
    return !list_empty(&request->front->visits) && device->is_visitor &&
           device->is_visitor(request);
}

static bool is_of(const struct fuse_visit *visit, const struct fuse_request *request,
                  struct slice name)
{
    const uint64_t node = request->head.nodeid;
    const char *own = visit->attribute;
    if (request->head.opcode != FUSE_LOOKUP)
        return node == visit->ino && slice_equal(name, slice_of(own, strlen(own)));
    own = node == visit->handle ? "." : name_of(visit);
    return slice_equal(name, slice_of(own, strlen(own)));
}

struct fuse_visit *fuse_visit_of(const struct fuse_request *request, struct slice name)
{
    struct fuse_visit *visit;
    list_for_each (visit, &request->front->visits, link) {
        if (!visit->arrived && is_of(visit, request, name))
            return visit;
    }
    return NULL;
}

bool fuse_visit_names_lobby(const struct fuse_request *request, struct slice name)
{
    const struct fuse_front *front = request->front;
    return front->lobby != 0 && request->head.nodeid == client_root(front->client) &&
           slice_equal(name, slice_of(front->lobby_name, strlen(front->lobby_name)));
}

/* Linux asks nothing else about it. It looks for no ACL if the group has no rights. */
int fuse_visit_reply_lobby(struct fuse_request *request)
{
    const struct fuse_entry_out entry = {
        .nodeid = request->front->lobby,
        .entry_valid = LOBBY_VALID_S,
        .attr_valid = LOBBY_VALID_S,
        .attr = {.mode = S_IFDIR | S_IXUSR, .nlink = 2, .uid = geteuid(), .gid = getegid()},
    };
    return fuse_reply(request, &entry, sizeof entry);
}

struct asking {
    struct timer timer;
    struct fuse_request *request;
    struct fuse_visit *visit;
};

static void asking_due(struct timer *timer)
{
    enum { OWN_REFS = 2 }; /* of its call, and of its request */
    struct asking *asking = container_of(timer, struct asking, timer);
    asking->visit->is_given_up = asking->visit->refs <= OWN_REFS;
    if (asking->visit->is_given_up)
        client_patience_drop(asking->request->front->client, &asking->request->patience);
    else
        timer_arm(timer, env_now_ns() + ALONE_NS);
}

/* V7. The caller has a reference. */
static may_yield int ask_attr(struct fuse_request *request, struct fuse_visit *visit,
                              struct wire_attr *ret_attr)
{
    struct asking asking = {.request = request, .visit = visit};
    if (visit->is_given_up)
        return -ERR_CANCELED;
    timer_init(&asking.timer, asking_due);
    timer_arm(&asking.timer, env_now_ns() + ALONE_NS);
    const int result = client_getattr(request->front->client, &request->cred, visit->ino, ret_attr);
    timer_cancel(&asking.timer);
    return result;
}

static may_yield int look_up_dir(struct fuse_request *request, struct fuse_visit *visit)
{
    struct wire_attr attr;
    const uint64_t node = visit->dir;
    visit->refs++;
    int result = ask_attr(request, visit, &attr);
    if (visit->users == 0) /* the kernel may have forgotten the node */
        result = -ERR_CANCELED;
    visit->arrived = result == 0;
    put(visit);
    return result < 0 ? result : fuse_reply_node(request, &attr, node);
}

/* tells: else the kernel is to drop the attributes. */
static may_yield int reply_file(struct fuse_request *request, struct wire_attr *attr, bool tells)
{
    struct fuse_entry_out entry = {.nodeid = attr->ino}; /* valid for no time (V1) */
    if (tells)
        fuse_note_visit(request->front, attr);
    else
        fuse_forget_attr(request, attr->ino);
    const uint32_t links = fuse_links_brought(request, attr);
    fuse_pins_told(request->front, attr->ino);
    fuse_sure_told(request, attr->ino, attr, 1);
    fuse_attr_encode(attr, &entry.attr);
    entry.attr.nlink = links;
    entry.attr.ino = fuse_shown_ino(request->front, attr->ino);
    return fuse_reply(request, &entry, sizeof entry);
}

/* E2 in short_read.c */
static may_yield int look_up_for_read(struct fuse_request *request, struct fuse_visit *visit)
{
    struct wire_attr attr;
    if (!visit->file)
        return -ERR_CANCELED;
    client_file_attr(visit->file, &attr);
    visit->arrived = true;
    waitq_wake_all(&visit->changed);
    return reply_file(request, &attr, visit->purpose == LOOKS && attr.size <= visit->end);
}

/* V8 */
static bool has_attr(const struct fuse_visit *visit, struct wire_attr *ret_attr)
{
    if (visit->purpose != PASSES)
        return false;
    *ret_attr = (struct wire_attr){.ino = visit->ino};
    client_show(visit->front->client, ret_attr);
    return S_ISREG(ret_attr->mode);
}

int fuse_visit_lookup(struct fuse_request *request, struct fuse_visit *visit)
{
    if (visit->dir)
        return look_up_dir(request, visit);
    if (visit->is_for_read)
        return look_up_for_read(request, visit);
    struct wire_attr attr;
    visit->refs++;
    int result = has_attr(visit, &attr) ? 0 : ask_attr(request, visit, &attr);
    if (result == 0 && !takes_lock(visit) && visit->users > 0) {
        fuse_visit_awaits_drops(request->front, visit->ino);
        fuse_renew_size(request->front, &attr);
    }
    const bool tells = result == 0 && !takes_lock(visit) && visit->users > 0 &&
                       !fuse_tail_holds_back(request->front, &attr, visit->may_cut);
    visit->is_near |= result == 0;
    visit->arrived = visit->arrived || tells;
    visit->withheld = result == 0 && !tells;
    put(visit);
    return result < 0 ? result : reply_file(request, &attr, tells);
}

int fuse_visit_stay(struct fuse_request *request, struct fuse_visit *visit)
{
    visit->refs++;
    visit->arrived = true;
    waitq_wake_all(&visit->changed);
    fuse_latch_passed(request, visit->ino);
    while (visit->users > 0)
        (void)waitq_wait(&visit->changed, 0); /* they have their own patience */
    put(visit);
    return -EOPNOTSUPP;
}
