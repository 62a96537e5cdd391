/* SPDX-License-Identifier: MIT */
/* Names that two mounts change at once.
 *
 * Problem. For a rename or a removal the kernel locks the directories, looks up the names, and then
 * asks us. Two things go wrong if another mount does the same:
 *  - Each change waits until the other mount has forgotten the old name. But a kernel forgets no
 *    name of a directory that it has locked. Both would wait until their leases end.
 *  - Programs share work by rename: who can move a file has it. If another mount moves the file to
 *    the same new name after the kernel has looked up the old one, both names lead to one inode.
 *    The kernel takes them for two links of a file, of which a rename does nothing and succeeds. It
 *    never asks us, and both programs have the file.
 *
 * Way. The answer is ESTALE. The kernel then unlocks the directories and begins the whole call
 * again, and it asks for every name anew. For the first, the server refuses the change that comes
 * second (recall_crosses in meta/recall.c). For the second, we remember what each thread has looked
 * up last. If it gets the same inode by another name, we look the first name up once more.
 *
 * The refused thread would lock the directory again before the kernel has forgotten the name. Then
 * two second tries may meet, and neither can give way. So the kernel is made to ask for the
 * directory's attributes first, without the lock. That answer waits until the name is forgotten.
 *
 * A LOOKUP does not say what it is for. Programs also look at a file by its old name, and then by
 * its new one. /proc/PID/syscall tells. Where it cannot be read, we have the kernel forget the old
 * name. If it does at once, it was no rename. If it does not, ESTALE does no harm, once. But the
 * kernel takes no notice of it if it had the new name before, and repeats the LOOKUP. It is still
 * at the same rename then if it has not forgotten the old name yet. So the notice has to land
 * between the tries. Here, too, the thread has to ask for the directory's attributes, and waits.
 *
 * A second ESTALE would go to the program. So a second try waits for the other mount, and if its
 * file has moved, the new name is said to be absent: the kernel then asks for the rename, and the
 * server knows that the old name is gone.
 *
 * A directory that another mount has moved makes trouble even if its new name was never asked for
 * before. A kernel has a directory in one place only. If it still has it in the old one, it has to
 * move it. That fails with ESTALE while any rename has locked the directories (__d_unalias). So it
 * is told to forget the old name first. If it has the directory even then, it may try. At the
 * thread's next request we find out whether that has worked. But if it may fail and will not try
 * again, the answer is a stand-in (inodes.c): in a second try, and in mkdir and its like, which
 * have none, while others change names here. So it is if the kernel may have the directory above
 * the new place. It would say ELOOP.
 *
 * If a directory has kept its parent, the kernel just gives its entry the new name. A rename that
 * has found it by the old name then has nothing left to do, and succeeds. So that thread gets a
 * stand-in, too, and its rename comes to us. ESTALE would not do: the name may be part of a path.
 * With RENAME_NOREPLACE, the kernel says EEXIST even of a stand-in. So such a first try does get
 * ESTALE. If the server has refused the first try, we know both names of the rename, and the new
 * one is said to be absent.
 *
 * After rmdir, or a rename over a directory, the kernel takes the directory that it had there for
 * removed (S_DEAD). It shows no names in it from then on, and makes none. But another mount may
 * have moved that directory away just before. So a first try names the directory, and the server
 * refuses it then. If it happens in a second try, whoever finds the directory again gets a
 * stand-in, until the kernel has forgotten the dead node.
 *
 * Limits. Threads outside of the mount's pid namespace all have number 0 and count as one. Threads
 * whose numbers share a place may displace each other's row. A mkdir may get ESTALE in place of
 * EEXIST: if /proc does not show it, or if the first rename for a while begins just then. If the
 * daemon dies in a second try that has begun at the new name, that may get ESTALE, too. A rename
 * may get ESTALE after its thread has looked at the file's old name. That takes a notifier that
 * stands still for a second, or a late one while another thread takes those attributes first. */
#include <string.h>
#include <sys/stat.h>

#include "base/plant.h"
#include "front/fuse/root.h"

#define TRY_NS      NS_PER_S         /* the second try follows at once, */
#define LOCKED_NS   (60 * NS_PER_S)  /* or when others have let go of the directories */
#define NAMED_NS    (20 * NS_PER_MS) /* the kernel may not have taken an answer yet */
#define PROBE_NS    (50 * NS_PER_MS)
#define CHANGING_NS (2 * NS_PER_S) /* a change may wait for the lease of another mount */
#define FORGET_NS   (5 * NS_PER_MS)
#define NO_NODE     UINT64_MAX

static may_yield bool caller_renames(const struct fuse_request *request)
{
    struct fuse_device *device = request->device;
    return !device->renames || device->renames(request);
}

/* ---- second tries ------------------------------------------------------------------------ */

static struct fuse_try *try_place(const struct fuse_request *request)
{
    return &request->front->threads->tries[request->head.pid % FUSE_TRIES];
}

/* A notice was in the heap of the earlier daemon. One for the name that the thread has looked up
 * last waits for the same rename. */
void fuse_tries_resume(struct fuse_front *front)
{
    for (uint32_t i = 0; i < FUSE_TRIES; i++) {
        struct fuse_try *try = &front->threads->tries[i];
        const struct fuse_looked *row = &front->threads->looked[(try->thread - 1) % FUSE_LOOKED];
        const bool waits = try->notice && try->thread == row->pid + 1 && row->ino != 0 &&
                           env_now_ns() < try->since_ns + LOCKED_NS;
        try->notice = waits ? fuse_forget_name(front, row->dir, slice_of(row->name, row->bytes),
                                               front->expires ? FUSE_EXPIRE_ONLY : 0)
                            : NULL;
    }
}

static bool is_trying(const struct fuse_request *request, uint64_t within_ns)
{
    const struct fuse_try *try = try_place(request);
    return try->thread == request->head.pid + 1 && env_now_ns() < try->since_ns + within_ns;
}

/* The same path may lead through other directories in the second try. */
static uint64_t hash_name(const struct client_place *place)
{
    return place ? fuse_hash_place(&(struct client_place){.name = place->name}) : 0;
}

static bool is_second_try(const struct fuse_request *request, const struct client_place *from,
                          const struct client_place *to, uint64_t within_ns)
{
    const struct fuse_try *try = try_place(request);
    return is_trying(request, within_ns) && try->from == hash_name(from) &&
           try->to == hash_name(to);
}

/* May the kernel itself have ended the first try? */
static bool has_failed(const struct fuse_request *request)
{
    return is_trying(request, LOCKED_NS) && try_place(request)->failed;
}

static void end_try(struct fuse_try *try)
{
    if (try->notice)
        fuse_notice_put(try->notice);
    *try = (struct fuse_try){0};
}

static void note_try(const struct fuse_request *request, const struct client_place *from,
                     const struct client_place *to)
{
    end_try(try_place(request));
    *try_place(request) = (struct fuse_try){
        .thread = request->head.pid + 1,
        .since_ns = env_now_ns(),
        .from = hash_name(from),
        .to = hash_name(to),
    };
}

void fuse_change_begins(struct fuse_request *request, const struct client_place *from,
                        const struct client_place *to)
{
    request->cred.yields = !has_failed(request) && !is_second_try(request, from, to, LOCKED_NS);
}

/* The kernel knows what was changed from here. */
static void forget_looked(struct fuse_front *front, const struct client_place *place)
{
    for (uint32_t i = 0; i < FUSE_LOOKED; i++) {
        if (front->threads->looked[i].ino != 0 && fuse_looked_is(&front->threads->looked[i], place))
            front->threads->looked[i].ino = 0;
    }
}

static struct fuse_looked *own_looked(const struct fuse_request *request)
{
    return &request->front->threads->looked[request->head.pid % FUSE_LOOKED];
}

/* What the thread looks up next is for another call. */
static void forget_own_looked(const struct fuse_request *request)
{
    struct fuse_looked *row = own_looked(request);
    if (row->pid == request->head.pid)
        row->ino = 0;
}

/* A rename looks its names up under the lock, and keeps that unless it gets ESTALE. */
static void note_lookup(const struct fuse_request *request, const struct client_place *place,
                        int result)
{
    struct fuse_try *try = try_place(request);
    if (is_trying(request, LOCKED_NS) &&
        (try->from == hash_name(place) || try->to == hash_name(place)))
        try->has_lock = result != -ERR_CROSSED;
}

void fuse_note_absent(struct fuse_request *request, const struct client_place *place)
{
    note_lookup(request, place, -ENOENT);
    if (is_trying(request, LOCKED_NS))
        try_place(request)->source = 0;
    forget_own_looked(request);
    fuse_note_gone(request->front, &(struct client_place){request->node, place->name});
}

static uint32_t *crossed_place(const struct fuse_request *request)
{
    return &request->front->crossed[request->head.pid % FUSE_WAITED];
}

/* The second try is to ask for the directory's attributes before it takes the lock. */
static may_yield void note_crossed(struct fuse_request *request, const struct client_place *from,
                                   const struct client_place *to)
{
    note_try(request, from, to);
    *crossed_place(request) = request->head.pid + 1;
    fuse_valid_crossed(request);
    fuse_forget_attr(request, request->head.nodeid);
}

static may_yield void give_way(const struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    if (*crossed_place(request) != request->head.pid + 1)
        return;
    const uint64_t end_ns = env_now_ns() + NAMED_NS;
    *crossed_place(request) = 0;
    while (request->head.opcode == FUSE_GETATTR && front->forgettings > 0 &&
           waitq_wait(&front->dropped, end_ns) == 0)
        continue;
}

int fuse_change_ends(struct fuse_request *request, const struct client_place *from,
                     const struct client_place *to, int result)
{
    struct fuse_try *try = try_place(request);
    if (result == -ERR_CROSSED)
        note_crossed(request, from, to);
    else if (try->thread == request->head.pid + 1)
        end_try(try);
    forget_own_looked(request);
    if (result == 0)
        forget_looked(request->front, from);
    return result;
}

void fuse_expect_no_replace(const struct fuse_request *request, const struct client_place *from)
{
    try_place(request)->source = fuse_hash_place(from);
}

/* If a second try has come to its new name: the hash of its old place, once. Else 0. */
static uint64_t take_source(const struct fuse_request *request, const struct client_place *place)
{
    struct fuse_try *try = try_place(request);
    const uint64_t source = try->source;
    if (!is_trying(request, CHANGING_NS) || try->to != hash_name(place) ||
        source == fuse_hash_place(place))
        return 0;
    try->source = 0;
    return source;
}

/* ---- files that have moved --------------------------------------------------------------- */

static may_yield bool still_leads(struct fuse_request *request, const struct client_place *place,
                                  uint64_t ino)
{
    struct wire_attr attr;
    int result =
        client_lookup(request->front->client, &request->cred, place->dir, place->name, &attr);
    return result == 0 ? attr.ino == ino : result != -ENOENT && result != -ESTALE;
}

/* The thread's try may be at an end, and another one of this place begin, while we wait. The time
 * counts from when the notifier runs: a notice for no node shows that, since it needs no lock. */
static may_yield bool is_forgotten(struct fuse_front *front, struct fuse_try *try, uint64_t wait_ns)
{
    struct fuse_notice *notice = fuse_notice_get(try->notice);
    struct fuse_notice *probe = fuse_forget_name(front, NO_NODE, slice_of("-", 1), 0);
    (void)fuse_notice_await(probe, env_now_ns() + TRY_NS);
    fuse_notice_put(probe);
    bool forgotten = fuse_notice_await(notice, env_now_ns() + wait_ns);
    if (forgotten && try->notice == notice) {
        try->notice = NULL;
        try->forgotten = true;
        fuse_notice_put(notice);
    }
    fuse_notice_put(notice);
    return forgotten;
}

/* No rename has found both names. The call may fail in the kernel, so nothing else may end its try.
 * The thread's next rename would then be taken for a second try. */
static void end_if_forgotten(const struct fuse_request *request)
{
    struct fuse_try *try = try_place(request);
    if (try->thread == request->head.pid + 1 && try->forgotten)
        end_try(try);
}

/* The thread gets the same answer as before to the same question. */
static may_yield int check_again(const struct fuse_request *request,
                                 const struct client_place *place)
{
    struct fuse_try *try = try_place(request);
    if (try->thread != request->head.pid + 1 || try->to != hash_name(place))
        return 0;
    if (!caller_renames(request) || try->thread != request->head.pid + 1)
        return 0; /* what it looked up before was for a rename that has ended */
    if (try->hidden)
        return -ENOENT;
    if (try->notice && !is_forgotten(request->front, try, PROBE_NS)) /* a mistake may be final */
        return -ERR_CROSSED;
    end_if_forgotten(request);
    return 0;
}

/* The thread has just looked up another name of the same inode. */
static may_yield int check_rename(struct fuse_request *request, const struct fuse_looked *before,
                                  const struct client_place *place, uint64_t ino)
{
    const struct client_place old = {before->dir, slice_of(before->name, before->bytes)};
    if (!caller_renames(request) || still_leads(request, &old, ino))
        return 0;
    struct fuse_try *try = try_place(request);
    if (is_trying(request, TRY_NS) || has_failed(request)) {
        try->to = hash_name(place);
        try->hidden = true;
        return -ENOENT;
    }
    note_try(request, &old, place);
    try->notice = fuse_forget_name(request->front, old.dir, old.name, 0);
    if (is_forgotten(request->front, try, FORGET_NS)) {
        end_if_forgotten(request);
        return 0;
    }
    fuse_forget_attr(request, request->head.nodeid); /* for await_between_tries */
    return -ERR_CROSSED;
}

/* The second try checks its right to the directory before it takes the lock again, and also
 * afterwards. */
static may_yield void await_between_tries(const struct fuse_request *request)
{
    struct fuse_try *try = try_place(request);
    if (request->head.opcode == FUSE_GETATTR && request->head.pid != 0 &&
        is_trying(request, CHANGING_NS) && try->notice && !try->has_lock)
        (void)is_forgotten(request->front, try, TRY_NS); /* else check_again waits once more */
}

/* Has an earlier daemon come so far with this request that it has waited for a notice? */
static bool was_checked(const struct fuse_request *request)
{
    const struct fuse_try *try = try_place(request);
    return request->again && try->thread == request->head.pid + 1 && try->notice &&
           try->since_ns >= request->begun_ns;
}

int fuse_check_moved(struct fuse_request *request, const struct client_place *place,
                     const struct wire_attr *attr)
{
    struct fuse_looked *row = own_looked(request);
    const struct fuse_looked before = *row;
    const bool same =
        before.pid == request->head.pid && before.ino == attr->ino && !PLANT(FUSE_MOVED_TWICE);
    int result = 0;
    (void)take_source(request, place); /* files have check_rename */
    fuse_note_name(request, place, attr);
    if (same && (fuse_looked_is(&before, place) || was_checked(request)))
        result = check_again(request, place);
    else if (same)
        result = check_rename(request, &before, place, attr->ino);
    note_lookup(request, place, result);
    row->pid = request->head.pid; /* not before: the next daemon may need the old name */
    fuse_looked_set(row, place, attr->ino);
    return result;
}

/* ---- directories that the kernel takes for removed ------------------------------------------- */

static struct fuse_found *own_found(const struct fuse_request *request)
{
    return &request->front->threads->found[request->head.pid % FUSE_TRIES];
}

/* The table may have what another thread was told since. It lacks what is being moved. */
struct fuse_victims fuse_victims_at(const struct fuse_request *request,
                                    const struct client_place *place)
{
    const struct fuse_found *found = own_found(request);
    const struct fuse_inode *dir = fuse_dir_at(request->front, place);
    const bool is_own =
        found->thread == request->head.pid && found->place == fuse_hash_place(place);
    return (struct fuse_victims){{dir ? dir->node : 0, is_own ? found->node : 0}};
}

void fuse_victims_name(struct fuse_request *request, const struct fuse_victims *victims)
{
    const uint64_t node = victims->nodes[0] ? victims->nodes[0] : victims->nodes[1];
    const bool is_sure = node != 0 && (victims->nodes[1] == 0 || victims->nodes[1] == node);
    request->cred.victim = is_sure ? fuse_ino_of(request->front, node) : 0;
}

void fuse_victims_die(struct fuse_front *front, const struct fuse_victims *victims)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(victims->nodes); i++) {
        struct fuse_inode *dir = fuse_inode_find(front, victims->nodes[i]);
        if (dir)
            dir->dead = !PLANT(FUSE_DEAD_DIR);
    }
}

/* The kernel does not have the inode any more, and nobody is about to bring it. */
static may_yield bool is_let_go(struct fuse_request *request, uint64_t ino)
{
    return !fuse_has_inode(request, ino) &&
           *fuse_named_ns(request->front, ino) + NAMED_NS < env_now_ns();
}

static may_yield bool is_dead(struct fuse_request *request, uint64_t ino)
{
    struct fuse_inode *dir = fuse_inode_find(request->front, ino);
    if (!dir || !dir->dead)
        return false;
    const bool stays = !is_let_go(request, ino);
    dir = fuse_inode_find(request->front, ino);
    if (dir)
        dir->dead = stays;
    return dir && stays;
}

/* ---- directories that have moved ------------------------------------------------------------- */

/* Has the thread got to the directory by its new name? It may also be its working directory.
 * Others may have been told of another place meanwhile. is_sure: its call has found all names. */
static may_yield bool confirm(const struct fuse_request *request, struct fuse_try try, bool is_sure)
{
    struct fuse_front *front = request->front;
    const struct fuse_looked row = *own_looked(request);
    const struct client_place place = {row.dir, slice_of(row.name, row.bytes)};
    const bool moved =
        row.pid == request->head.pid && row.ino == try.dir &&
        (is_sure || !front->expires || fuse_has_name(front, &place, env_now_ns() + PROBE_NS));
    struct fuse_inode *dir = fuse_inode_find(front, try.dir);
    const struct fuse_inode *there = fuse_dir_at(front, &place);
    if (dir && moved && dir->moves == try.move && (!there || there == dir)) {
        fuse_dir_note(front, &place, &dir->attr);
        return true;
    }
    if (dir)
        dir->unsure = true;
    return false;
}

static bool takes_name(uint32_t opcode)
{
    return opcode == FUSE_UNLINK || opcode == FUSE_RMDIR || opcode == FUSE_RENAME ||
           opcode == FUSE_RENAME2;
}

static void note_changer(const struct fuse_request *request)
{
    struct fuse_changers *changers = &request->front->threads->changers;
    const uint32_t opcode = request->head.opcode;
    if (!takes_name(opcode) && opcode != FUSE_CREATE && opcode != FUSE_MKDIR &&
        opcode != FUSE_MKNOD && opcode != FUSE_SYMLINK && opcode != FUSE_LINK)
        return;
    if (changers->last != request->head.pid)
        changers->other_ns = changers->last_ns;
    changers->last = request->head.pid;
    changers->last_ns = env_now_ns();
}

static bool others_change_names(const struct fuse_request *request)
{
    const struct fuse_changers *changers = &request->front->threads->changers;
    const uint64_t ns =
        changers->last == request->head.pid ? changers->other_ns : changers->last_ns;
    return ns != 0 && env_now_ns() < ns + CHANGING_NS;
}

void fuse_moved_sees(const struct fuse_request *request)
{
    const uint32_t opcode = request->head.opcode;
    struct fuse_try *try = try_place(request);
    /* A thread may write pages back when it takes an answer. It is still in the same call then. */
    if (request->writes_back)
        return;
    give_way(request);
    await_between_tries(request);
    note_changer(request);
    if (opcode == FUSE_LOOKUP && own_found(request)->thread == request->head.pid)
        own_found(request)->node = 0;
    if (try->thread != request->head.pid + 1)
        return;
    const bool takes = takes_name(opcode);
    const bool walks = opcode == FUSE_LOOKUP || opcode == FUSE_GETATTR || opcode == FUSE_GETXATTR ||
                       opcode == FUSE_READLINK;
    struct fuse_inode *dir = try->dir ? fuse_inode_find(request->front, try->dir) : NULL;
    if (dir && dir->checker == try->thread &&
        (opcode != FUSE_LOOKUP || request->node != own_looked(request)->dir))
        dir->checker = 0; /* it does not ask again (fuse_moved_forgets) */
    const bool has_moved =
        try->dir && (takes || try->dir == request->node) && confirm(request, *try, takes);
    if (try->thread != request->head.pid + 1)
        return;
    try->failed = try->failed || try->dir;
    try->dir = 0;
    if (has_moved || !(walks || takes))
        end_try(try);
}

/* If the kernel had another inode by the name, it has only learnt that. It forgets our answer, and
 * asks again in the same try. It may also forget more, because it lets go of the directory at last.
 * That says nothing about the try. */
void fuse_moved_forgets(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    struct fuse_inode *dir = fuse_inode_find(front, node);
    if (!dir || !dir->checker || lookups != 1)
        return;
    struct fuse_try *try = &front->threads->tries[(dir->checker - 1) % FUSE_TRIES];
    if (try->thread == dir->checker && try->move == dir->moves && !try->from)
        end_try(try);
    dir->checker = 0;
}

/* True: the kernel has let go of the directory. It may be back at the name that is being looked up.
 * A notice for that one would land after our answer, and the row would stay unsure for ever. */
static may_yield bool shake_off(struct fuse_request *request, struct slice name, uint64_t ino)
{
    struct fuse_front *front = request->front;
    const struct fuse_inode *dir = fuse_inode_find(front, ino);
    if (!dir)
        return true;
    if (dir->place.dir == request->node && slice_equal(dir->place.name, name))
        return is_let_go(request, ino);
    struct fuse_notice *notice = fuse_forget_name(front, dir->place.dir, dir->place.name, 0);
    (void)fuse_notice_await(notice, env_now_ns() + FORGET_NS);
    fuse_notice_put(notice);
    return is_let_go(request, ino);
}

/* A FORGET does not say whose answer the kernel has dropped. */
static bool is_moved_by_others(const struct fuse_request *request, uint64_t ino)
{
    for (uint32_t i = 0; i < FUSE_TRIES && !PLANT(FUSE_FORGET_MISTAKEN); i++) {
        const struct fuse_try *try = &request->front->threads->tries[i];
        if (try->dir == ino && try->thread != request->head.pid + 1 &&
            env_now_ns() < try->since_ns + TRY_NS)
            return true;
    }
    return false;
}

/* The attributes are valid for no time, so the thread asks for them if it gets there. */
static may_yield int reply_to_move(struct fuse_request *request, const struct client_place *place,
                                   const struct wire_attr *attr)
{
    struct fuse_looked *row = own_looked(request);
    struct fuse_inode *dir = fuse_inode_find(request->front, attr->ino);
    note_try(request, NULL, NULL);
    try_place(request)->dir = attr->ino;
    try_place(request)->move = ++dir->moves;
    const bool checks =
        fuse_ino_at(request->front, place) && !is_moved_by_others(request, attr->ino);
    dir->checker = checks ? request->head.pid + 1 : 0;
    dir->unsure = true;
    fuse_note_gone(request->front, place);
    fuse_valid_dir_moves(request->front, place);
    row->pid = request->head.pid;
    fuse_looked_set(row, place, attr->ino);
    return fuse_reply_node(request, attr, attr->ino);
}

static may_yield bool has_no_other_try(const struct fuse_request *request)
{
    struct fuse_device *device = request->device;
    return (is_trying(request, LOCKED_NS) && !PLANT(FUSE_NO_STAND_IN)) ||
           (others_change_names(request) && device->adds_name && device->adds_name(request));
}

static uint64_t new_stand_in(struct fuse_front *front, const struct client_place *place,
                             const struct wire_attr *attr)
{
    fuse_note_gone(front, place);
    return fuse_stand_in(front, place, attr);
}

/* Has a rename found the directory by the name beside this one, and may it still hold it? The row
 * then stays as it is: the kernel repeats the LOOKUP if it had another inode by this name. */
static may_yield bool is_found_twice(struct fuse_request *request, const struct client_place *place,
                                     uint64_t ino)
{
    struct fuse_looked *row = own_looked(request);
    if (row->pid == request->head.pid && row->ino == ino && row->dir == place->dir &&
        !fuse_looked_is(row, place) && !PLANT(FUSE_DIR_MOVED_TWICE) && caller_renames(request) &&
        !shake_off(request, place->name, ino))
        return true;
    row->pid = request->head.pid;
    fuse_looked_set(row, place, ino);
    return false;
}

/* Has a second try found the directory by both of its names? */
static bool is_overtaken(const struct fuse_request *request, const struct client_place *place,
                         uint64_t ino)
{
    const struct fuse_looked *row = own_looked(request);
    const struct client_place old = {row->dir, slice_of(row->name, row->bytes)};
    const uint64_t source = take_source(request, place);
    return source != 0 && request->head.pid != 0 && row->pid == request->head.pid &&
           row->ino == ino && source == fuse_hash_place(&old);
}

/* The directory was found twice. Shall the call begin anew? It then misses the old name. */
static may_yield bool begins_anew(const struct fuse_request *request)
{
    struct fuse_device *device = request->device;
    if (is_trying(request, LOCKED_NS) || !device->replaces_none || !device->replaces_none(request))
        return false;
    note_try(request, NULL, NULL);
    try_place(request)->failed = true;
    return true;
}

int fuse_reply_dir(struct fuse_request *request, const struct client_place *place,
                   const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    const struct client_place there = {request->node, place->name};
    uint64_t stand_in = 0;
    bool stays = false;
    if (is_overtaken(request, place, attr->ino))
        return -ENOENT;
    const bool twice = is_found_twice(request, place, attr->ino);
    if (twice && begins_anew(request))
        return -ERR_CROSSED;
    if (!twice && !is_dead(request, attr->ino) &&
        fuse_dir_is_elsewhere(front, attr->ino, there.dir)) {
        const bool above = fuse_dir_is_above(front, attr->ino, there.dir, false);
        stays = above || !shake_off(request, place->name, attr->ino);
        if (stays && (above || fuse_dir_is_above(front, attr->ino, there.dir, true) ||
                      has_no_other_try(request)))
            stand_in = new_stand_in(front, &there, attr);
    }
    if (stand_in == 0 && (twice || is_dead(request, attr->ino))) { /* it may have died meanwhile */
        stand_in = fuse_stand_in_at(front, &there, attr->ino);
        if (stand_in == 0 || stand_in == attr->ino) /* another thread may have found it there */
            stand_in = new_stand_in(front, &there, attr);
    }
    *own_found(request) = (struct fuse_found){request->head.pid, fuse_hash_place(&there),
                                              stand_in ? stand_in : attr->ino};
    if (stand_in != 0)
        return fuse_reply_node(request, attr, stand_in);
    if (stays && fuse_inode_find(front, attr->ino))
        return reply_to_move(request, &there, attr);
    fuse_note_name(request, place, attr);
    return fuse_reply_entry(request, place->name, attr);
}
