/* SPDX-License-Identifier: MIT */
/* What the kernel of a mount keeps, and when it asks.
 *
 * Problem. Programs do not talk to the mount's daemon but to a kernel, which keeps names and
 * attributes for as long as the daemon allowed, also while the daemon is stopped. A mount is
 * coherent only if its kernel is.
 *
 * Way. This is what Linux does (fs/fuse/dir.c, inode.c, readdir.c; fs/namei.c), without the rights
 * of users:
 *
 *     program -> kernel.c: names and attributes -> kernel_device.c -> front/fuse -> client
 *                     ^------- "forget" ---------------'
 *
 *  N1. Who changes names in a directory holds its lock alone while he waits for the daemon. Who
 *      looks up a new name shares it. A known name whose time is over is asked about without it.
 *  N2. A name is forgotten by who has the directory's lock alone. So a notification may wait for a
 *      request.
 *  N3. Attributes are forgotten at once, and an older answer that comes later is dropped. It is not
 *      if it answers a request that changed the inode, or if the inode was unknown before.
 *      A change of names makes the attributes of its directory old, but drops no answer.
 *  N4. A name that is moved takes its time along.
 *  N5. Before a name is made or replaced the daemon is asked about it. An absent name is not kept.
 *
 *  N6. A rename whose two names stand for one inode does nothing. The daemon is not asked, though
 *      the names were looked up one after the other (front/fuse/moved.c). But a directory cannot
 *      get another parent while the rename has locked both: that is ESTALE (__d_unalias).
 *  N7. A rename or removal that gets ESTALE begins anew, once, and asks about all names.
 *  N8. A link or a removal also has the lock of its file. Only the recent kernel here takes it.
 *
 * Not here. Pages (kernel_pages.c); negative names; second tries of other calls. */
#include "kernel.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "kernel_internal.h"

enum { NAME_BYTES = 32, LIST_BYTES = 4000, PERMISSIONS = 07777 };
#define JIFFY_NS (10 * NS_PER_MS) /* times are rounded up to it */

struct dentry {
    struct list link; /* in kernel->dentries */
    uint64_t serial;
    uint64_t dir;
    char name[NAME_BYTES];
    uint64_t ino;
    uint64_t shown; /* to programs: another number if ino is a stand-in (front/fuse/moved.c) */
    uint64_t until_ns;
};

/* ---- locks --------------------------------------------------------------------------------- */

void lock_take(struct lock *lock, bool alone)
{
    uint64_t number = lock->last += alone;
    lock->waiting += alone;
    while (lock->alone ||
           (alone ? lock->shared > 0 || number != lock->served + 1 : lock->waiting > 0))
        (void)waitq_wait(&lock->wait, 0);
    lock->waiting -= alone;
    lock->served += alone;
    lock->alone = alone;
    lock->shared += !alone;
}

void lock_give(struct lock *lock)
{
    if (lock->alone)
        lock->alone = false;
    else
        lock->shared--;
    waitq_wake_all(&lock->wait);
}

/* ---- inodes -------------------------------------------------------------------------------- */

struct inode *inode_find(struct kernel *kernel, uint64_t ino)
{
    struct inode *inode;
    list_for_each (inode, &kernel->inodes[ino % INODE_BUCKETS], link) {
        if (inode->ino == ino)
            return inode;
    }
    return NULL;
}

struct inode *inode_take(struct kernel *kernel, uint64_t ino)
{
    struct inode *inode = inode_find(kernel, ino);
    if (inode)
        return inode;
    inode = calloc(1, sizeof *inode);
    inode->ino = ino;
    waitq_init(&inode->lock.wait);
    list_init(&inode->writers);
    list_push_back(&kernel->inodes[ino % INODE_BUCKETS], &inode->link);
    return inode;
}

static void judge_size(struct kernel *kernel, const struct inode *inode)
{
    if (inode->size >= inode->least)
        return;
    kernel_trace(&kernel->device, inode->ino, "is short of=%llu", (unsigned long long)inode->least);
    kernel->was_short = true;
}

void inode_resize(struct kernel *kernel, struct inode *inode, uint64_t size, const char *by)
{
    kernel_trace(&kernel->device, inode->ino, "size from=%llu to=%llu by=%s",
                 (unsigned long long)inode->size, (unsigned long long)size, by);
    inode->size = size;
    judge_size(kernel, inode);
}

void kernel_expect_size(struct kernel *kernel, uint64_t ino, uint64_t least)
{
    struct inode *inode = inode_take(kernel, ino);
    inode->least = least ? MAX(inode->least, least) : 0;
    judge_size(kernel, inode);
}

bool kernel_was_short(const struct kernel *kernel)
{
    return kernel->was_short;
}

static uint64_t end_ns(uint64_t valid_s, uint32_t valid_ns)
{
    uint64_t keep_ns = valid_s * NS_PER_S + valid_ns;
    return keep_ns ? env_now_ns() + keep_ns + JIFFY_NS : 0;
}

/* asked: the version when the daemon was asked; 0: the request has changed the inode. */
static void learn_attr(struct kernel *kernel, const struct fuse_attr *attr, uint64_t until_ns,
                       uint64_t asked, bool by_visit)
{
    struct inode *inode = inode_take(kernel, attr->ino);
    if (asked && (inode->version > asked || inode->resizes)) /* N3 */
        return;
    const bool changed =
        attr->mtime != inode->attr.mtime || attr->mtimensec != inode->attr.mtimensec;
    const bool resized = attr->size != inode->size;
    inode->version = ++kernel->version;
    inode->attr = *attr;
    inode_resize(kernel, inode, attr->size, "answer");
    inode->until_ns = until_ns;
    if (resized && by_visit)
        pages_visitor_stalls(kernel);
    if (resized)
        pages_zero(kernel, inode, attr->size, UINT64_MAX);
    if (resized || (changed && asked))
        pages_drop(kernel, inode, 0, UINT64_MAX); /* P2 in kernel_pages.c */
}

static void learn_entry_attr(struct kernel *kernel, const struct fuse_entry_out *entry,
                             uint64_t asked)
{
    learn_attr(kernel, &entry->attr, end_ns(entry->attr_valid, entry->attr_valid_nsec), asked,
               false);
}

static int forget_attr(void *context, uint64_t ino)
{
    struct kernel *kernel = context;
    struct inode *inode = inode_find(kernel, ino);
    if (!inode)
        return -ENOENT;
    kernel_trace(&kernel->device, ino, "forgets attributes");
    inode->version = ++kernel->version;
    inode->until_ns = 0;
    return 0;
}

void inode_outdate(struct kernel *kernel, uint64_t ino)
{
    struct inode *inode = inode_take(kernel, ino);
    inode->version = ++kernel->version;
    inode->until_ns = 0;
}

/* ---- names --------------------------------------------------------------------------------- */

static struct dentry *dentry_find(struct kernel *kernel, const struct client_place *place)
{
    struct dentry *dentry;
    list_for_each (dentry, &kernel->dentries, link) {
        if (dentry->dir == place->dir &&
            slice_equal(slice_of(dentry->name, strlen(dentry->name)), place->name))
            return dentry;
    }
    return NULL;
}

static struct dentry *dentry_by_serial(struct kernel *kernel, uint64_t serial)
{
    struct dentry *dentry;
    list_for_each (dentry, &kernel->dentries, link) {
        if (dentry->serial == serial)
            return dentry;
    }
    return NULL;
}

static void dentry_free(struct dentry *dentry)
{
    if (!dentry)
        return;
    list_remove(&dentry->link);
    free(dentry);
}

static void dentry_name(struct dentry *dentry, const struct client_place *place)
{
    assert(place->name.bytes < NAME_BYTES);
    dentry->dir = place->dir;
    memset(dentry->name, 0, sizeof dentry->name);
    memcpy(dentry->name, place->name.data, place->name.bytes);
}

static void learn_name(struct kernel *kernel, const struct client_place *place,
                       const struct fuse_entry_out *entry)
{
    struct dentry *dentry = dentry_find(kernel, place);
    if (!dentry || dentry->ino != entry->nodeid) {
        dentry_free(dentry);
        dentry = calloc(1, sizeof *dentry);
        dentry->serial = ++kernel->last_serial;
        dentry->ino = entry->nodeid;
        dentry->shown = entry->attr.ino;
        dentry_name(dentry, place);
        list_push_back(&kernel->dentries, &dentry->link);
    }
    dentry->until_ns = end_ns(entry->entry_valid, entry->entry_valid_nsec);
}

/* N2. */
static int forget_name(void *context, uint64_t dir, struct slice name)
{
    struct kernel *kernel = context;
    struct inode *inode = inode_find(kernel, dir);
    const struct client_place place = {dir, name};
    if (!inode)
        return -ENOENT;
    lock_take(&inode->lock, true);
    struct dentry *dentry = dentry_find(kernel, &place);
    int result = dentry ? 0 : -ENOENT;
    if (dentry)
        inode->until_ns = 0;
    dentry_free(dentry);
    lock_give(&inode->lock);
    return result;
}

static int ask_name(struct kernel *kernel, const struct client_place *place,
                    struct fuse_entry_out *ret_entry)
{
    const struct kernel_question question = {
        FUSE_LOOKUP, place->dir, {place->name, slice_of("", 1)}};
    int result = kernel_ask(&kernel->device, &question, ret_entry, sizeof *ret_entry);
    return MIN(result, 0);
}

/* Ask about a name whose time is over. True: it stands for the same inode. */
static bool revalidate(struct kernel *kernel, const struct client_place *place,
                       const struct dentry *known)
{
    uint64_t asked = kernel->version, serial = known->serial, ino = known->ino;
    struct fuse_entry_out entry;
    int result = ask_name(kernel, place, &entry);
    struct dentry *dentry = dentry_by_serial(kernel, serial); /* it may have moved, or gone */
    if (result < 0 || entry.nodeid != ino) {
        dentry_free(dentry);
        return false;
    }
    learn_entry_attr(kernel, &entry, asked);
    if (dentry)
        dentry->until_ns = end_ns(entry.entry_valid, entry.entry_valid_nsec);
    return true;
}

/* What a name stands for. The caller has the directory's lock. fresh: ask the daemon (N5). */
static int look_up_locked(struct kernel *kernel, const struct client_place *place, bool fresh,
                          uint64_t *ret_ino)
{
    struct fuse_entry_out entry;
    const struct dentry *dentry = dentry_find(kernel, place);
    if (dentry) {
        *ret_ino = dentry->ino;
        if (!fresh && env_now_ns() <= dentry->until_ns)
            return 0;
        if (revalidate(kernel, place, dentry))
            return 0;
    }
    uint64_t asked = kernel->version;
    int result = ask_name(kernel, place, &entry);
    if (result < 0)
        return result;
    learn_entry_attr(kernel, &entry, asked);
    learn_name(kernel, place, &entry);
    *ret_ino = entry.nodeid;
    return 0;
}

int kernel_lookup(struct kernel *kernel, const struct client_place *place, uint64_t *ret_ino)
{
    struct inode *dir = inode_take(kernel, place->dir);
    const struct dentry *dentry = dentry_find(kernel, place);
    if (dentry) {
        *ret_ino = dentry->shown;
        if (env_now_ns() <= dentry->until_ns || revalidate(kernel, place, dentry))
            return 0;
    }
    lock_take(&dir->lock, false);
    int result = look_up_locked(kernel, place, false, ret_ino);
    dentry = dentry_find(kernel, place);
    if (result == 0 && dentry && dentry->ino == *ret_ino)
        *ret_ino = dentry->shown;
    lock_give(&dir->lock);
    return result;
}

static int visit_inode(void *context, uint64_t ino, struct slice attribute)
{
    struct kernel *kernel = context;
    struct inode *inode = inode_take(kernel, ino);
    if (attribute.bytes == 0)
        return (int)inode->size;
    const struct kernel_question question = {FUSE_REMOVEXATTR, inode->ino, {attribute}};
    lock_take(&inode->lock, true);
    (void)kernel_ask(&kernel->device, &question, NULL, 0);
    lock_give(&inode->lock);
    return -1;
}

static int visit(void *context, struct slice name, struct slice attribute)
{
    struct kernel *kernel = context;
    struct inode *root = inode_take(kernel, CFS_ROOT_INO);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name.data, name.bytes - 1)};
    struct fuse_entry_out entry;
    lock_take(&root->lock, false);
    const uint64_t asked = kernel->version;
    const int result = ask_name(kernel, &place, &entry);
    if (result == 0)
        learn_attr(kernel, &entry.attr, 0, asked, true);
    lock_give(&root->lock);
    return result < 0 ? -1 : visit_inode(kernel, entry.nodeid, attribute);
}

/* open_by_handle_at(2), of a node that is not known. */
static void visit_node(void *context, uint64_t node)
{
    struct kernel *kernel = context;
    struct fuse_entry_out entry;
    const uint64_t asked = kernel->version;
    if (ask_name(kernel, &(struct client_place){node, slice_of(".", 1)}, &entry) < 0)
        return;
    fiber_sleep(kernel->call_stall_ns);
    learn_attr(kernel, &entry.attr, 0, asked, true);
}

static void take_inode_lock(void *context, uint64_t ino)
{
    lock_take(&inode_take(context, ino)->lock, true);
}

static void give_inode_lock(void *context, uint64_t ino)
{
    lock_give(&inode_take(context, ino)->lock);
}

void kernel_keep_locked(struct kernel *kernel, uint64_t ino, bool locked)
{
    kernel_call(&kernel->device, locked ? take_inode_lock : give_inode_lock, ino);
}

/* ---- attributes ---------------------------------------------------------------------------- */

int inode_refresh(struct kernel *kernel, uint64_t ino, const struct fuse_getattr_in *in,
                  struct fuse_attr *ret_attr)
{
    const struct inode *inode = inode_take(kernel, ino);
    const struct kernel_question question = {FUSE_GETATTR, ino, {slice_of(in, sizeof *in)}};
    struct fuse_attr_out out;
    uint64_t asked = kernel->version;
    if (env_now_ns() <= inode->until_ns) {
        *ret_attr = inode->attr;
        return 0;
    }
    int result = kernel_ask(&kernel->device, &question, &out, sizeof out);
    if (result < 0)
        return result;
    if (S_ISDIR(out.attr.mode))
        fiber_sleep(kernel->call_stall_ns);
    learn_attr(kernel, &out.attr, end_ns(out.attr_valid, out.attr_valid_nsec), asked, false);
    *ret_attr = out.attr;
    return 0;
}

int kernel_getattr(struct kernel *kernel, uint64_t ino, struct fuse_attr *ret_attr)
{
    return inode_refresh(kernel, ino, &(struct fuse_getattr_in){0}, ret_attr);
}

int kernel_checked_mode(struct kernel *kernel, uint64_t ino, uint32_t *ret_mode)
{
    struct fuse_attr answer;
    const int result = kernel_getattr(kernel, ino, &answer);
    if (result == 0)
        *ret_mode = inode_take(kernel, ino)->attr.mode;
    return result;
}

int kernel_setattr(struct kernel *kernel, uint64_t ino, uint32_t mode, uint64_t mtime_s)
{
    struct inode *inode = inode_take(kernel, ino);
    const struct fuse_setattr_in in = {
        .valid = FATTR_MODE | FATTR_MTIME, .mode = mode, .mtime = mtime_s};
    const struct kernel_question question = {FUSE_SETATTR, ino, {slice_of(&in, sizeof in)}};
    struct fuse_attr_out out;
    lock_take(&inode->lock, true);
    int result = kernel_ask(&kernel->device, &question, &out, sizeof out);
    if (result >= 0)
        learn_attr(kernel, &out.attr, end_ns(out.attr_valid, out.attr_valid_nsec), 0, false);
    lock_give(&inode->lock);
    return MIN(result, 0);
}

/* ---- changes of names ---------------------------------------------------------------------- */

/* N8. ino 0: the call has no such lock. */
static void lock_file(struct kernel *kernel, uint64_t ino, bool locks)
{
    if (ino != 0 && kernel->is_recent)
        (locks ? take_inode_lock : give_inode_lock)(kernel, ino);
}

/* Ask for a new name, and keep it. The caller has the directory's lock. */
static int make_locked(struct kernel *kernel, const struct client_place *place,
                       const struct kernel_question *question, uint64_t *ret_ino)
{
    struct fuse_entry_out entry;
    uint64_t there;
    int result = look_up_locked(kernel, place, true, &there);
    if (result != -ENOENT)
        return result < 0 ? result : -EEXIST;
    const struct fuse_link_in *link = question->parts[0].data;
    const uint64_t old_ino = question->opcode == FUSE_LINK ? link->oldnodeid : 0;
    lock_file(kernel, old_ino, true);
    result = kernel_ask(&kernel->device, question, &entry, sizeof entry);
    if (result >= 0)
        learn_entry_attr(kernel, &entry, 0);
    lock_file(kernel, old_ino, false);
    if (result < 0)
        return result;
    learn_name(kernel, place, &entry);
    inode_take(kernel, place->dir)->until_ns = 0;
    *ret_ino = entry.nodeid;
    return 0;
}

static int make(struct kernel *kernel, const struct client_place *place, uint32_t opcode,
                struct slice in, uint64_t *ret_ino)
{
    const struct kernel_question question = {
        opcode, place->dir, {in, place->name, slice_of("", 1)}};
    struct inode *dir = inode_take(kernel, place->dir);
    lock_take(&dir->lock, true);
    int result = make_locked(kernel, place, &question, ret_ino);
    lock_give(&dir->lock);
    return result;
}

int kernel_make(struct kernel *kernel, const struct client_place *place, uint32_t mode,
                uint64_t *ret_ino)
{
    const struct fuse_mkdir_in mkdir = {.mode = mode & PERMISSIONS};
    const struct fuse_mknod_in mknod = {.mode = mode};
    return S_ISDIR(mode) ? make(kernel, place, FUSE_MKDIR, slice_of(&mkdir, sizeof mkdir), ret_ino)
                         : make(kernel, place, FUSE_MKNOD, slice_of(&mknod, sizeof mknod), ret_ino);
}

int kernel_link(struct kernel *kernel, uint64_t ino, const struct client_place *place)
{
    const struct fuse_link_in in = {ino};
    uint64_t linked;
    return make(kernel, place, FUSE_LINK, slice_of(&in, sizeof in), &linked);
}

static int remove_once(struct kernel *kernel, const struct client_place *place, uint32_t opcode,
                       bool fresh)
{
    const struct kernel_question question = {opcode, place->dir, {place->name, slice_of("", 1)}};
    struct inode *dir = inode_take(kernel, place->dir);
    uint64_t ino;
    lock_take(&dir->lock, true);
    int result = look_up_locked(kernel, place, fresh, &ino);
    if (result == 0) {
        lock_file(kernel, ino, true);
        result = kernel_ask(&kernel->device, &question, NULL, 0);
        lock_file(kernel, ino, false);
    }
    if (result == 0) {
        inode_take(kernel, place->dir)->until_ns = 0;
        inode_outdate(kernel, ino);
    }
    if (result == 0 || result == -ENOENT)
        dentry_free(dentry_find(kernel, place));
    lock_give(&dir->lock);
    return result;
}

static int remove_name(struct kernel *kernel, const struct client_place *place, uint32_t opcode)
{
    uint32_t thread = kernel->last_thread += 2;
    void *work = fiber_work();
    fiber_set_work(&thread);
    int result = remove_once(kernel, place, opcode, false);
    if (result == -ESTALE)
        result = remove_once(kernel, place, opcode, true);
    fiber_set_work(work);
    return result;
}

int kernel_unlink(struct kernel *kernel, const struct client_place *place)
{
    return remove_name(kernel, place, FUSE_UNLINK);
}

int kernel_rmdir(struct kernel *kernel, const struct client_place *place)
{
    return remove_name(kernel, place, FUSE_RMDIR);
}

/* N4. */
static void move(struct kernel *kernel, const struct client_place *from,
                 const struct client_place *to, bool exchange)
{
    struct dentry *moved = dentry_find(kernel, from), *other = dentry_find(kernel, to);
    if (other && exchange)
        dentry_name(other, from);
    else
        dentry_free(other);
    if (moved)
        dentry_name(moved, to);
}

static uint32_t linux_flags(uint32_t flags)
{
    return (flags & META_RENAME_NOREPLACE ? RENAME_NOREPLACE : 0) |
           (flags & META_RENAME_EXCHANGE ? RENAME_EXCHANGE : 0);
}

static int rename_locked(struct kernel *kernel, const struct client_place *from,
                         const struct client_place *to, uint32_t flags, bool fresh)
{
    const struct fuse_rename2_in in = {.newdir = to->dir, .flags = linux_flags(flags)};
    uint64_t ino, replaced = 0;
    int result = look_up_locked(kernel, from, fresh, &ino);
    if (result < 0)
        return result;
    result = look_up_locked(kernel, to, true, &replaced);
    if (result == 0 && (flags & META_RENAME_NOREPLACE))
        return -EEXIST;
    if (result < 0 && (result != -ENOENT || (flags & META_RENAME_EXCHANGE)))
        return result;
    if (result == 0 && replaced == ino) /* N6 */
        return from->dir != to->dir && S_ISDIR(inode_take(kernel, ino)->attr.mode) ? -ESTALE : 0;
    char names[2 * NAME_BYTES] = {0};
    memcpy(names, from->name.data, from->name.bytes);
    memcpy(names + from->name.bytes + 1, to->name.data, to->name.bytes);
    const struct kernel_question question = {
        FUSE_RENAME2,
        from->dir,
        {slice_of(&in, sizeof in), slice_of(names, from->name.bytes + to->name.bytes + 2)}};
    result = kernel_ask(&kernel->device, &question, NULL, 0);
    if (result == 0) {
        move(kernel, from, to, flags & META_RENAME_EXCHANGE);
        inode_take(kernel, from->dir)->until_ns = 0;
        inode_take(kernel, to->dir)->until_ns = 0;
        inode_outdate(kernel, ino);
        if (replaced)
            inode_outdate(kernel, replaced);
    } else if (result == -ENOENT) {
        dentry_free(dentry_find(kernel, from));
        dentry_free(dentry_find(kernel, to));
    }
    return result;
}

static int rename_once(struct kernel *kernel, const struct client_place *from,
                       const struct client_place *to, uint32_t flags, bool fresh)
{
    uint64_t first = MIN(from->dir, to->dir), second = MAX(from->dir, to->dir);
    struct inode *a = inode_take(kernel, first), *b = inode_take(kernel, second);
    lock_take(&a->lock, true);
    if (a != b)
        lock_take(&b->lock, true);
    int result = rename_locked(kernel, from, to, flags, fresh);
    if (a != b)
        lock_give(&b->lock);
    lock_give(&a->lock);
    return result;
}

int kernel_rename(struct kernel *kernel, const struct client_place *from,
                  const struct client_place *to, uint32_t flags)
{
    uint32_t thread = kernel->last_thread += 2;
    void *work = fiber_work();
    fiber_set_work(&thread);
    int result = rename_once(kernel, from, to, flags, false);
    if (result == -ESTALE)
        result = rename_once(kernel, from, to, flags, true);
    fiber_set_work(work);
    return result;
}

/* ---- directories ---------------------------------------------------------------------------- */

/* Take the entries of a page, and keep them. Returns the offset behind them. */
static uint64_t take_page(struct kernel *kernel, uint64_t dir, struct slice page, uint64_t asked,
                          kernel_found_fn found, void *context)
{
    struct reader reader;
    struct fuse_entry_out entry;
    struct fuse_dirent dirent = {0};
    reader_init(&reader, page.data, page.bytes);
    while (reader_left(&reader) > 0) {
        reader_copy(&reader, &entry, sizeof entry);
        reader_copy(&reader, &dirent, sizeof dirent);
        const void *name = reader_take(&reader, round_up(dirent.namelen, 8));
        assert(name);
        const struct client_place place = {dir, slice_of(name, dirent.namelen)};
        if (entry.nodeid != 0) { /* else only the name is known */
            learn_entry_attr(kernel, &entry, asked);
            learn_name(kernel, &place, &entry);
        }
        found(context, place.name, dirent.ino);
    }
    return dirent.off;
}

int kernel_list(struct kernel *kernel, uint64_t dir, kernel_found_fn found, void *context)
{
    struct inode *inode = inode_take(kernel, dir);
    uint8_t page[LIST_BYTES];
    struct fuse_read_in in = {.fh = ++kernel->last_handle, .size = sizeof page};
    const struct kernel_question question = {FUSE_READDIRPLUS, dir, {slice_of(&in, sizeof in)}};
    int result;
    lock_take(&inode->lock, false);
    for (;;) {
        uint64_t asked = kernel->version;
        result = kernel_ask(&kernel->device, &question, page, sizeof page);
        if (result <= 0)
            break;
        in.offset = take_page(kernel, dir, slice_of(page, (size_t)result), asked, found, context);
    }
    lock_give(&inode->lock);
    return result;
}

/* ---- for kernel_mount.c --------------------------------------------------------------------- */

void names_serve(struct kernel_device *device)
{
    device->forget_attr = forget_attr;
    device->forget_name = forget_name;
    device->visit = visit;
    device->visit_node = visit_node;
    device->visit_inode = visit_inode;
}

void names_free(struct kernel *kernel)
{
    while (!list_empty(&kernel->dentries))
        dentry_free(list_first(&kernel->dentries, struct dentry, link));
    for (uint32_t i = 0; i < INODE_BUCKETS; i++) {
        while (!list_empty(&kernel->inodes[i])) {
            struct inode *inode = list_first(&kernel->inodes[i], struct inode, link);
            list_remove(&inode->link);
            free(inode);
        }
    }
}
