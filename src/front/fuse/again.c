/* SPDX-License-Identifier: MIT */
/* The kernel's second try of an open that was refused with ESTALE.
 *
 * Problem. The kernel believes names and attributes for a while. So it may open a file that was
 * replaced a moment ago, or that the caller may no longer open. The answer is ESTALE. The kernel
 * then walks the path once more, and asks about each name and inode anew. It returns a second
 * ESTALE to the program. So a second try has to succeed if the caller may open the file.
 *
 * Names. A file that is replaced all the time may be replaced again between the second try's LOOKUP
 * and its OPEN. So this LOOKUP opens the file itself, and holds it until the thread's OPEN has
 * come, usually AGAIN_NS at most. There may be two LOOKUPs: one that finds the name changed, and a
 * new one. The LOOKUP of a symbolic link reads the target, which then stays (inodes.c).
 *
 * Time. A slow server delays a second try: by the thread's own requests, or by those of a thread
 * that has the inode's lock. So while any request is slow, it lasts longer, up to io_timeout.
 *
 * Rights. The server checks uid and gid. The kernel also knows the caller's other groups and its
 * capabilities. If uid and gid do not allow an open, the kernel's decision counts, provided that
 * the rights have not changed since the kernel got the attributes (op_check_open in meta/). In a
 * first try, these attributes are at most as old as a lease. The server subtracts that age from the
 * time when the request arrives, so the age includes how long the request may be on its way. In a
 * second try, the kernel got them after the first try: fuse_forget_attr has made it ask again, and
 * drop older answers that come late. A change of rights since then is one during the program's
 * call, so the exact age will do. But there is no third try. So a second one names the caller's
 * other groups, or goes as root's if he has a capability (owner.c). The server then judges by the
 * newest rights, and its refusal is EACCES. The kernel may have taken the mode from before a
 * change, and the ACL from after it. So its word counts only if the file is as the thread was told.
 *
 * On a mount with the option idmap, the kernel does not tell uid and gid of an open, because they
 * may mean others there. So if the rights are new, an open that not everybody may do takes a second
 * try. It takes none if the kernel surely has the owners and the mode, and no ACL (sure.c).
 *
 * O_TRUNC. The kernel sends it as a SETATTR after the OPEN, and names no file. That belongs to the
 * same try, so it counts as a call on the file that the thread has opened last.
 *
 * Limits. Threads outside of the mount's pid namespace all have number 0 and count as one. If
 * the next daemon gets that SETATTR, it judges it as a truncate(2). Servers cannot judge a caller
 * whom /proc does not show, or who comes by an overlay or the kernel's NFS server. Nor can they if
 * Linux does not tell his numbers (idmap.c). With an ACL, they cannot under the option idmap, or if
 * he has META_GROUPS_MAX groups or more. A change of rights during his second try gives ESTALE.
 * Only clocks tell of that change, so a mix may pass. So it may on a relaxed mount.
 * Linux counts a lease from when it takes the answer. So a thread that stands still for longer than
 * the age of a first try can open by old rights. */
#include <sys/stat.h>

#include "base/mem.h"
#include "front/fuse/keep.h"
#include "front/fuse/metrics.h"

enum { HOLDS_MAX = 256, LOOK_TRIES = 16 };
#define AGAIN_NS NS_PER_S /* a second try follows at once */
#define SLOW_NS  (200 * NS_PER_MS)

struct fuse_hold {
    struct list link; /* in front->holds */
    struct fuse_front *front;
    struct client_file *file;
    uint64_t open_id;
    uint64_t asked_ns; /* when the thread asked what it was told of the file */
    uint32_t pid;
    bool over;
    struct waitq wait;
};

static struct fuse_again *again_place(const struct fuse_request *request)
{
    return &request->front->threads->again[request->head.pid % FUSE_AGAIN_COUNT];
}

void fuse_again_answered(const struct fuse_request *request)
{
    const struct fuse_row *row = fuse_row(request->head.opcode);
    if (env_now_ns() >= request->begun_ns + SLOW_NS && row && row->kind != FUSE_WAITS)
        request->front->slow_ns = env_now_ns();
}

static bool has_slow_request(const struct fuse_front *front)
{
    struct fuse_load load;
    fuse_load_of(front, NULL, &load);
    return load.oldest_ns >= SLOW_NS;
}

/* May a second try go on that began then? */
static bool lasts(struct fuse_front *front, uint64_t since_ns)
{
    const uint64_t now_ns = env_now_ns();
    return now_ns < since_ns + AGAIN_NS ||
           (now_ns < since_ns + client_options_of(front->client)->io_timeout_ns &&
            (now_ns < front->slow_ns + AGAIN_NS || has_slow_request(front)));
}

/* NULL: its thread is in no second try, as far as is known. */
static struct fuse_again *again_find(const struct fuse_request *request)
{
    struct fuse_again *again = again_place(request);
    bool is_its = again->thread == request->head.pid + 1;
    return is_its && lasts(request->front, again->since_ns) ? again : NULL;
}

void fuse_expect_again(struct fuse_request *request)
{
    uint32_t opcode = request->head.opcode;
    /* For an open, the kernel checks the rights first: by the attributes, and by the ACL. */
    if (opcode != FUSE_OPEN && opcode != FUSE_CREATE && opcode != FUSE_SETATTR &&
        opcode != FUSE_READLINK && opcode != FUSE_GETATTR && opcode != FUSE_GETXATTR)
        return; /* the LOOKUP of its second try answers it */
    *again_place(request) = (struct fuse_again){
        .thread = request->head.pid + 1,
        .since_ns = env_now_ns(),
    };
}

void fuse_told(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_again *again = again_find(request);
    if (again) {
        again->ino = attr->ino;
        again->change = attr->change;
        again->asked_ns = request->begun_ns;
    }
}

static struct fuse_hold *hold_find(const struct fuse_request *request)
{
    struct fuse_hold *hold;
    list_for_each (hold, &request->front->holds, link) {
        if (hold->pid == request->head.pid && client_file_ino(hold->file) == request->head.nodeid)
            return hold;
    }
    return NULL;
}

struct fuse_judged fuse_judged_of(const struct fuse_request *request)
{
    const struct fuse_hold *hold = hold_find(request);
    const struct fuse_again *again = again_find(request);
    const uint64_t belief_ns = 2 * client_keep_max_ns(request->front->client) + MAP_ASK_TRY_NS;
    const bool is_told = again && again->ino == request->head.nodeid;
    const uint64_t told_ns = hold ? hold->asked_ns : is_told ? again->asked_ns : 0;
    return (struct fuse_judged){
        .ns = MAX(told_ns, request->begun_ns - MIN(request->begun_ns, belief_ns)),
        .change = is_told ? again->change : 0,
        .is_last = hold || is_told,
    };
}

bool fuse_is_second_try(const struct fuse_request *request)
{
    return again_find(request) != NULL;
}

bool fuse_is_held(const struct fuse_request *request)
{
    return hold_find(request) != NULL;
}

static void hold_end(struct fuse_hold *hold)
{
    hold->over = true;
    waitq_wake_all(&hold->wait);
}

void fuse_again_end(const struct fuse_request *request)
{
    struct fuse_hold *hold = hold_find(request);
    struct fuse_again *again = again_find(request);
    if (hold)
        hold_end(hold);
    if (again)
        again->thread = 0;
}

static struct fuse_opener *opener_of(const struct fuse_request *request)
{
    return &request->front->openers[request->head.pid % FUSE_AGAIN_COUNT];
}

void fuse_opener_note(const struct fuse_request *request, uint64_t fh, struct fuse_judged judged)
{
    *opener_of(request) =
        (struct fuse_opener){request->head.pid + 1, request->head.uid, fh, judged};
}

struct client_file *fuse_opener_take(const struct fuse_request *request,
                                     struct fuse_judged *ret_judged)
{
    struct fuse_opener *opener = opener_of(request);
    struct client_file *file =
        opener->thread == request->head.pid + 1 && opener->uid == request->head.uid
            ? fuse_handle_find(&request->front->handles, opener->fh)
            : NULL;
    if (!file || client_file_ino(file) != request->head.nodeid)
        return NULL;
    opener->thread = 0;
    *ret_judged = opener->judged;
    return file;
}

static struct fuse_held *held_of(const struct fuse_hold *hold)
{
    return &hold->front->threads->held[hold->pid % FUSE_AGAIN_COUNT];
}

/* The next daemon is to close the row's file, and not to hold it (M5 in keep.c). */
static void held_end(struct fuse_front *front, struct fuse_held *held)
{
    if (held->thread != 0)
        fuse_keep_closed(front->options.keep, &held->opened);
    __atomic_store_n(&held->thread, 0, __ATOMIC_RELEASE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
}

static may_yield void hold_fiber(void *arg)
{
    struct fuse_hold *hold = arg;
    const uint64_t since_ns = env_now_ns();
    while (!hold->over && lasts(hold->front, since_ns))
        (void)waitq_wait(&hold->wait, env_now_ns() + AGAIN_NS);
    list_remove(&hold->link);
    hold->front->hold_count--;
    struct fuse_held *held = held_of(hold);
    if (held->opened.open_id == hold->open_id && held->opened.ino == client_file_ino(hold->file))
        held_end(hold->front, held);
    (void)client_release(hold->file); /* only held */
    mem_free(hold);
}

static void hold_keep(struct fuse_hold *hold)
{
    struct fuse_held *held = held_of(hold);
    held_end(hold->front, held);
    held->asked_ns = hold->asked_ns;
    client_file_opened(hold->file, &held->opened);
    __atomic_store_n(&held->thread, hold->pid + 1, __ATOMIC_RELEASE);
}

static struct fuse_hold *hold_begin(struct fuse_front *front, uint32_t pid, uint64_t asked_ns,
                                    struct client_file *file)
{
    struct fuse_hold *hold;
    struct client_opened opened;
    list_for_each (hold, &front->holds, link) {
        if (hold->pid == pid) /* the thread has gone on */
            hold_end(hold);
    }
    hold = mem_zalloc(sizeof *hold);
    hold->front = front;
    hold->file = file;
    hold->asked_ns = asked_ns;
    hold->pid = pid;
    client_file_opened(file, &opened);
    hold->open_id = opened.open_id;
    waitq_init(&hold->wait);
    list_push_back(&front->holds, &hold->link);
    front->hold_count++;
    fiber_spawn("fuse-hold", hold_fiber, hold);
    return hold;
}

void fuse_holds_resume(struct fuse_front *front)
{
    for (uint32_t i = 0; i < FUSE_AGAIN_COUNT; i++) {
        const struct fuse_held *held = &front->threads->held[i];
        if (held->thread != 0)
            (void)hold_begin(front, held->thread - 1, held->asked_ns,
                             client_file_restore(front->client, &held->opened));
    }
}

/* What the name says until a file is open that it named. */
static may_yield int look_and_hold(struct fuse_request *request, const struct client_place *place,
                                   struct wire_attr *attr)
{
    struct client *client = request->front->client;
    struct client_cred cred = request->cred;
    struct client_file *file;
    const struct fuse_held *held =
        &request->front->threads->held[request->head.pid % FUSE_AGAIN_COUNT];
    if (request->again && held->thread == request->head.pid + 1 && held->opened.ino == attr->ino)
        return 0; /* a second open would have the same id */
    cred.access = META_STAYS;
    for (uint32_t i = 0; i < LOOK_TRIES && S_ISREG(attr->mode); i++) {
        if (client_open(client, &cred, attr->ino, &file) == 0) {
            client_file_attr(file, attr);
            hold_keep(hold_begin(request->front, request->head.pid, request->begun_ns, file));
            return 0;
        }
        int result = client_lookup(client, &cred, place->dir, place->name, attr);
        if (result < 0)
            return result;
    }
    return 0;
}

/* What the name says until the target of a link is known that it named. */
static may_yield int look_and_read(struct fuse_request *request, const struct client_place *place,
                                   struct wire_attr *attr)
{
    struct client *client = request->front->client;
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    for (uint32_t i = 0; i < LOOK_TRIES && S_ISLNK(attr->mode); i++) {
        if (client_readlink(client, &request->cred, attr->ino, target, &bytes) == 0) {
            fuse_link_note(request->front, attr, slice_of(target, bytes));
            return 0;
        }
        int result = client_lookup(client, &request->cred, place->dir, place->name, attr);
        if (result < 0)
            return result;
    }
    return 0;
}

int fuse_lookup(struct fuse_request *request, const struct client_place *place,
                struct wire_attr *ret_attr)
{
    struct client *client = request->front->client;
    struct wire_attr attr;
    int result = client_lookup(client, &request->cred, place->dir, place->name, &attr);
    if (result == 0 && fuse_sure_settles(request, attr.ino, &attr))
        result = client_lookup(client, &request->cred, place->dir, place->name, &attr);
    if (result == 0 && S_ISLNK(attr.mode) && again_find(request))
        result = look_and_read(request, place, &attr);
    /* A directory on the way: the file comes later. */
    if (result == 0 && S_ISREG(attr.mode) && again_find(request) &&
        request->front->hold_count < HOLDS_MAX)
        result = look_and_hold(request, place, &attr);
    if (result == 0)
        *ret_attr = attr;
    return result;
}
