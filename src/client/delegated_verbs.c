/* SPDX-License-Identifier: MIT */
/* The verbs that the image answers (theory in delegated.c).
 *
 * Each does to the image what its namesake in meta/ does to rows (V1). It decides only the usual
 * cases, and leaves all others to the server before it has changed anything.
 * test/sim/delegation_test.c compares the two. */
#include "client/delegated_internal.h"

#include <sys/stat.h>

#include "format/disk_meta.h"
#include "format/set_id.h"
#include "map/rights.h"
#include "map/site.h"

enum {
    SPREAD_CREDIT = 512, /* V6: what a directory in another group costs; a step earns 1, */
    CREDIT_PER_MS = 5,   /* and time so much */
    CREDIT_MAX = 32 * SPREAD_CREDIT,
    AGAIN = DELEGATED_ASK + 1,
    TRIES = 4,
    PLAIN_FLAGS = META_LEASE | META_CRED_CHECKED | META_YIELDS,
};

/* One request that is put to the image. */
struct verb {
    struct client *client;
    struct delegated *all;
    struct delegated_group *group;
    struct meta_call *meta;
    const struct wire_meta_req *req;
    struct image_inode *inode; /* req->ino */
    struct image_dir *dir;     /* its home */
    struct image_name *name;   /* what the request's name is there; or NULL */
    struct wire_step step;     /* type 0: nothing changes */
};

static void reply_attr(struct verb *verb, struct image_inode *inode)
{
    struct wire_meta_rep *rep = &verb->meta->rep;
    rep->attr = inode->attr;
    rep->attr.flags |= ATTR_LEASED | (inode->writer ? ATTR_WRITER : 0) |
                       (verb->req->name_bytes > 0 ? ATTR_NAME_LEASED : 0);
    rep->attr_valid = 1;
    rep->project = inode->home->project;
    delegation_tell(inode);
    inode->home->used_ns = inode->told_ns;
    if (inode->home != verb->dir)
        delegation_use(inode->home);
}

/* ---- changes of the image -------------------------------------------------------------------- */

/* The request is a step from now on. */
static void step_at(struct verb *verb, const struct image_inode *subject)
{
    verb->step.type = verb->meta->type;
    verb->step.named = verb->name ? verb->name->ino : 0;
    verb->step.change = subject && !image_is_dir(subject) ? subject->attr.change : 0;
}

static void touch(struct verb *verb, struct image_inode *inode)
{
    inode->attr.ctime = verb->step.now;
    inode->attr.change++;
    inode->last = verb->group->taken + 1;
}

/* A write that was done at mtime of the request, or now. */
static void touch_written(struct verb *verb, struct image_inode *file)
{
    const struct file_time mtime = verb->req->mtime, ctime = file->attr.ctime;
    touch(verb, file);
    file->attr.mtime = mtime.ns ? mtime : verb->step.now;
    file->modified = file->attr.change;
    if (mtime.ns)
        file->attr.ctime.ns = MAX(ctime.ns, mtime.ns);
}

static void touch_dir(struct verb *verb, struct image_dir *dir, int subdirs)
{
    dir->inode.attr.nlink += (uint32_t)subdirs;
    dir->inode.attr.mtime = verb->step.now;
    touch(verb, &dir->inode);
    delegation_tell(&dir->inode);
    if (dir != verb->dir)
        return;
    verb->meta->rep.dir_attr = dir->inode.attr;
    verb->meta->rep.dir_attr.flags |= ATTR_LEASED;
    verb->meta->rep.dir_attr_valid = 1;
}

static void set_size(struct image_inode *file, uint64_t size)
{
    const bool is_inline = (file->attr.flags & ATTR_INLINE) || S_ISLNK(file->attr.mode);
    file->attr.size = size;
    file->attr.blocks = MAX(file->attr.blocks, round_up(size, is_inline ? 512ull : 4096ull) / 512);
}

/* The inode that a name stands for, if a step may take the name from it. */
static struct image_inode *victim_of(const struct verb *verb, const struct image_name *name)
{
    struct image_inode *inode = image_ours(verb->all, name->ino);
    const struct client_inode *open = client_inode_find(verb->client, name->ino);
    if (!inode || inode->writer || inode->home->group != verb->group ||
        inode->attr.volume != verb->inode->attr.volume ||
        (open && !list_empty(&open->unregistered))) /* V5 */
        return NULL;
    return image_is_dir(inode) && inode->home->passing ? NULL : inode;
}

static void take_name_from(struct verb *verb, struct image_inode *inode)
{
    const bool is_sent = map_view_sends(map_client_view(verb->client->map), inode->attr.volume);
    touch(verb, inode);
    inode->attr.nlink = image_is_dir(inode) ? 0 : inode->attr.nlink - 1;
    inode->ours = inode->attr.nlink > 0 && !is_sent; /* V10 */
    verb->meta->rep.attr = inode->attr.nlink == 0 ? inode->attr
                                                  : (struct wire_attr){.ino = inode->attr.ino,
                                                                       .nlink = inode->attr.nlink};
    if (image_is_dir(inode))
        inode->home->state = IMAGE_REMOVED;
}

/* ---- reading --------------------------------------------------------------------------------- */

static int lookup(struct verb *verb)
{
    if (!verb->name)
        return -ENOENT;
    struct image_inode *inode = image_ours(verb->all, verb->name->ino);
    delegation_tell(verb->inode);
    if (inode && inode->home->group == verb->group)
        reply_attr(verb, inode);
    else
        verb->meta->rep.attr = (struct wire_attr){
            .ino = verb->name->ino, .mode = verb->name->mode, .flags = ATTR_NAME_LEASED};
    return 0;
}

static int getattr(struct verb *verb)
{
    reply_attr(verb, verb->inode);
    return 0;
}

static int getxattr(struct verb *verb)
{
    const struct slice name = verb->meta->name;
    const size_t bytes = strlen(META_BELOW);
    const bool is_sum = name.bytes >= bytes && memcmp(name.data, META_BELOW, bytes) == 0;
    return verb->inode->has_xattrs || is_sum ? DELEGATED_ASK : -ENODATA;
}

static int listxattr(struct verb *verb)
{
    return verb->inode->has_xattrs ? DELEGATED_ASK : 0;
}

/* Readers need bytes, and only the server judges who is not the owner. */
static int open_file(struct verb *verb)
{
    const struct wire_attr *attr = &verb->inode->attr;
    const uint32_t flags = verb->req->flags;
    const uint32_t wants = (flags & META_READS ? S_IRUSR : 0) | S_IWUSR;
    const uint32_t known =
        META_OPEN | META_READS | META_WRITES | META_APPENDS | META_WANT_DATA | META_BY_PROGRAM;
    const bool may =
        verb->req->uid == 0 || (verb->req->uid == attr->uid && (attr->mode & wants) == wants);
    if ((flags & ~(known | PLAIN_FLAGS)) || !(flags & META_WRITES) || !(flags & META_OPEN) ||
        !(attr->flags & ATTR_INLINE) || !may)
        return DELEGATED_ASK;
    reply_attr(verb, verb->inode);
    verb->meta->rep.open_id = verb->req->open_id;
    return 0;
}

/* ---- making ---------------------------------------------------------------------------------- */

/* V6. Is this directory to be made in another group? */
static bool spreads(struct delegated *all)
{
    const uint64_t ms = (env_now_ns() - all->credit_ns) / NS_PER_MS;
    all->credit_ns += ms * NS_PER_MS;
    all->credit = (uint32_t)MIN(all->credit + ms * CREDIT_PER_MS, (uint64_t)CREDIT_MAX);
    if (all->credit < SPREAD_CREDIT)
        return false;
    all->credit -= SPREAD_CREDIT;
    return true;
}

/* The mode of what the request makes. 0: the server has to decide. */
static uint32_t mode_of_new(const struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    const uint32_t bits = req->mode & 07777 & ~(uint32_t)req->umask, type = req->mode & S_IFMT;
    const uint32_t inherited = verb->inode->attr.mode & S_ISGID;
    if (verb->meta->type == RPC_SYMLINK)
        return memchr(verb->meta->value.data, 0, req->value_bytes) ? 0 : S_IFLNK | 0777;
    if (verb->meta->type == RPC_MKDIR)
        return S_IFDIR | bits | inherited;
    if (inherited && (req->mode & S_ISGID))
        return 0;
    if (verb->meta->type == RPC_CREATE || type == S_IFREG)
        return S_IFREG | bits;
    return type == S_IFIFO || type == S_IFSOCK ? type | bits : 0;
}

/* Numbers that were given before the cluster joined another site may be that one's. */
static bool has_number(struct verb *verb)
{
    struct wire_numbers *numbers = verb->group->numbers;
    if (ino_site(numbers[0].first) != map_client_view(verb->client->map)->site->settings.number) {
        numbers[0] = numbers[1];
        numbers[1].first = 0;
        return false;
    }
    return numbers[0].first != 0;
}

static uint64_t take_number(struct verb *verb, uint32_t mode)
{
    struct wire_numbers *numbers = verb->group->numbers;
    const uint64_t slot = ino_slot(verb->req->ino);
    verb->step.made = slot << META_INO_BITS | (S_ISDIR(mode) ? META_INO_DIR : 0) | numbers[0].first;
    verb->step.proof = numbers[0].proof;
    if (++numbers[0].first % DELEGATED_NUMBERS == 0) {
        numbers[0] = numbers[1];
        numbers[1].first = 0;
    }
    return verb->step.made;
}

static int make(struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    const struct wire_attr *dir = &verb->inode->attr;
    const struct delegated *all = verb->all;
    const struct file_time now = verb->step.now;
    const uint32_t mode = mode_of_new(verb);
    const bool opens = verb->meta->type == RPC_CREATE;
    if (verb->name)
        return opens && !(req->flags & META_CREATE_EXCL) ? DELEGATED_ASK : -EEXIST;
    if (mode == 0 || req->name2_bytes > 0 || (req->flags & META_WRITER) ||
        req->uid == MAP_ID_NONE || req->gid == MAP_ID_NONE || !has_number(verb) ||
        all->inodes.count + all->names.count >= DELEGATED_ROWS_MAX ||
        (S_ISDIR(mode) && (all->dir_count >= DELEGATED_DIRS_MAX || spreads(verb->all))))
        return DELEGATED_ASK;
    step_at(verb, NULL);
    const struct wire_attr attr = {
        .ino = take_number(verb, mode),
        .size = S_ISDIR(mode) ? DATA_BLOCK_BYTES : 0,
        .atime = now,
        .mtime = now,
        .ctime = now,
        .btime = now,
        .change = 1,
        .mode = mode,
        .nlink = S_ISDIR(mode) ? 2 : 1,
        .uid = req->uid,
        .gid = dir->mode & S_ISGID ? dir->gid : req->gid,
        .flags = S_ISREG(mode) ? ATTR_INLINE : 0,
        .volume = dir->volume,
    };
    struct image_inode *inode = S_ISDIR(mode)
                                    ? &image_dir_new(verb->group, &attr, IMAGE_HELD)->inode
                                    : image_file_new(verb->dir, &attr);
    inode->home->project = verb->dir->project;
    inode->last = verb->group->taken + 1;
    if (S_ISLNK(mode))
        set_size(inode, req->value_bytes);
    image_name_set(verb->dir, verb->meta->name, attr.ino, mode);
    touch_dir(verb, verb->dir, S_ISDIR(mode));
    reply_attr(verb, inode);
    verb->meta->rep.open_id = opens ? req->open_id : 0;
    return 0;
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Can a name lead from one to the other? */
static bool is_beside(const struct image_dir *dir, const struct image_dir *other)
{
    return dir->group == other->group && dir->project == other->project &&
           dir->inode.attr.volume == other->inode.attr.volume;
}

static int link_file(struct verb *verb)
{
    struct image_inode *file = image_ours(verb->all, verb->req->ino2);
    if (verb->name)
        return -EEXIST;
    if (!file || image_is_dir(file) || !is_beside(verb->dir, file->home) ||
        file->attr.nlink >= META_LINK_MAX)
        return DELEGATED_ASK;
    step_at(verb, NULL);
    touch_dir(verb, verb->dir, 0);
    image_name_set(verb->dir, verb->meta->name, file->attr.ino, file->attr.mode);
    file->attr.nlink++;
    touch(verb, file);
    reply_attr(verb, file);
    return 0;
}

/* Would the server have to judge a name in a sticky directory? */
static bool is_protected(const struct verb *verb, const struct image_dir *dir,
                         const struct image_inode *inode)
{
    return (verb->req->flags & META_AS_OWNER) && (dir->inode.attr.mode & S_ISVTX) &&
           verb->req->uid != dir->inode.attr.uid && verb->req->uid != inode->attr.uid;
}

static int remove_name(struct verb *verb)
{
    const bool of_dir = verb->meta->type == RPC_RMDIR;
    if (!verb->name)
        return -ENOENT;
    struct image_inode *inode = victim_of(verb, verb->name);
    if (!inode || image_is_dir(inode) != of_dir || is_protected(verb, verb->dir, inode))
        return DELEGATED_ASK;
    if (of_dir && !list_empty(&inode->home->names))
        return -ENOTEMPTY;
    step_at(verb, inode);
    touch_dir(verb, verb->dir, of_dir ? -1 : 0);
    image_name_set(verb->dir, verb->meta->name, 0, 0);
    take_name_from(verb, inode);
    return 0;
}

/* A directory that gets another parent is the server's: it must not end up below itself. */
static int rename_file(struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    const struct image_inode *to_inode = image_ours(verb->all, req->ino2);
    if (!to_inode || !image_is_dir(to_inode) || to_inode->home->passing ||
        !is_beside(verb->dir, to_inode->home) || !verb->name ||
        (req->flags & (META_RENAME_EXCHANGE | META_RENAME_WHITEOUT)))
        return DELEGATED_ASK;
    struct image_dir *to = to_inode->home;
    const struct image_name *taken = image_name_find(to, verb->meta->name2);
    if (taken && (req->flags & META_RENAME_NOREPLACE))
        return -EEXIST;
    struct image_inode *moved = image_ours(verb->all, verb->name->ino);
    struct image_inode *target = taken ? victim_of(verb, taken) : NULL;
    if (!moved || !is_beside(to, moved->home) || moved == target ||
        (taken && (!target || image_is_dir(target))) ||
        (image_is_dir(moved) && (to != verb->dir || taken || moved->home->passing)))
        return DELEGATED_ASK;
    if (is_protected(verb, verb->dir, moved) || (target && is_protected(verb, to, target)))
        return DELEGATED_ASK;
    step_at(verb, target);
    verb->step.named2 = taken ? taken->ino : 0;
    touch_dir(verb, verb->dir, 0);
    if (to != verb->dir) {
        touch_dir(verb, to, 0);
        delegation_use(to);
    }
    image_name_set(to, verb->meta->name2, moved->attr.ino, moved->attr.mode);
    image_name_set(verb->dir, verb->meta->name, 0, 0);
    touch(verb, moved);
    if (!image_is_dir(moved)) {
        moved->home = to;
        list_remove(&moved->link);
        list_push_back(&to->files, &moved->link);
    }
    if (target)
        take_name_from(verb, target);
    return 0;
}

/* ---- attributes and bytes -------------------------------------------------------------------- */

static int setattr(struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    struct wire_attr *attr = &verb->inode->attr;
    const struct file_time now = verb->step.now;
    if (((req->valid & META_SET_UID) && req->uid2 == MAP_ID_NONE) ||
        ((req->valid & META_SET_GID) && req->gid2 == MAP_ID_NONE))
        return DELEGATED_ASK;
    if ((req->flags & META_AS_OWNER) &&
        (req->uid != attr->uid || ((req->mode & S_ISGID) && req->gid != attr->gid)))
        return DELEGATED_ASK;
    step_at(verb, verb->inode);
    attr->uid = req->valid & META_SET_UID ? req->uid2 : attr->uid;
    attr->gid = req->valid & META_SET_GID ? req->gid2 : attr->gid;
    if ((req->valid & (META_SET_UID | META_SET_GID)) && !S_ISDIR(attr->mode))
        attr->mode = wire_mode_unprivileged(attr->mode);
    if (req->flags & META_DISARMS) /* a step has no such flag */
        verb->step.req.mode = wire_mode_disarmed(attr->mode, req->mode) & 07777;
    if (req->valid & META_SET_MODE)
        attr->mode = (attr->mode & S_IFMT) | (verb->step.req.mode & 07777);
    if (req->valid & (META_SET_ATIME | META_SET_ATIME_NOW))
        attr->atime = req->valid & META_SET_ATIME_NOW ? now : req->atime;
    touch(verb, verb->inode);
    if (req->valid & (META_SET_MTIME | META_SET_MTIME_NOW)) {
        attr->mtime = req->valid & META_SET_MTIME_NOW ? now : req->mtime;
        verb->inode->modified = attr->change;
    }
    reply_attr(verb, verb->inode);
    return 0;
}

static int write_inline(struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    struct image_inode *file = verb->inode;
    if (!(file->attr.flags & ATTR_INLINE) ||
        (req->flags & ~(uint32_t)(META_UNCHANGED | PLAIN_FLAGS)))
        return DELEGATED_ASK;
    if ((req->flags & META_UNCHANGED) && req->change != file->attr.change)
        return -ERR_TRUNCATED;
    step_at(verb, file);
    set_size(file, MAX(file->attr.size, req->offset + req->value_bytes));
    touch_written(verb, file);
    reply_attr(verb, file);
    return 0;
}

/* Nothing has to be done to objects for it, and no clock has to decide. */
static bool is_simple_growth(const struct image_inode *file, const struct wire_meta_req *req)
{
    const uint32_t known = META_WRITER | META_ALONE | META_WRITER_STILL | META_WRITER_ENDS |
                           META_WRITTEN | META_HOLES | META_INSIDE | META_UNCHANGED | PLAIN_FLAGS;
    const bool is_inline = file->attr.flags & ATTR_INLINE;
    if (!S_ISREG(file->attr.mode) || (req->flags & ~known) ||
        (req->change != 0 && req->change < file->taken) ||
        (req->age_ns != 0 && req->offset < file->modified) ||
        (!file->writer && req->mtime.ns != 0 && req->mtime.ns < file->attr.mtime.ns))
        return false;
    if (!(req->flags & META_WRITTEN))
        return req->size == 0 && !(req->flags & META_HOLES) &&
               (req->mtime.ns != 0 || (req->flags & (META_WRITER | META_WRITER_ENDS)));
    if ((file->attr.flags & ATTR_STRAYS) && req->size > file->attr.size)
        return false; /* a cut may have begun (Y3 of meta/stray.c) */
    return file->writer && req->mtime.ns != 0 &&
           (!is_inline || (file->attr.size == 0 && req->size > META_INLINE_MAX));
}

static int grow(struct verb *verb)
{
    const struct wire_meta_req *req = verb->req;
    struct image_inode *file = verb->inode;
    if (!is_simple_growth(file, req))
        return DELEGATED_ASK;
    if ((req->flags & META_UNCHANGED) && req->change != file->attr.change)
        return -ERR_TRUNCATED;
    const bool ends = (req->flags & META_WRITER_ENDS) && file->writer;
    const bool takes = (req->flags & META_WRITER) && (!file->writer || ends);
    if (ends || takes || req->mtime.ns != 0) {
        step_at(verb, file);
        verb->step.req.age_ns = 0;
        verb->step.req.flags |= takes ? META_ALONE : 0;
        file->last = verb->group->taken + 1;
    }
    file->attr.flags |= req->flags & META_HOLES ? ATTR_SPARSE : 0;
    if (req->size > file->attr.size) {
        file->attr.flags &= ~(uint32_t)ATTR_INLINE;
        set_size(file, req->size);
    }
    if (req->mtime.ns != 0)
        touch_written(verb, file);
    file->writer = takes || (file->writer && !ends);
    file->attr.change += takes;
    struct client_inode *open = takes ? client_inode_find(verb->client, req->ino) : NULL;
    if (open) {
        open->lease_step = file->last;
        open->unplaced = true; /* this answer replaces its place, and the image may lack that */
    }
    reply_attr(verb, file);
    return 0;
}

/* ---- from the request to the answer ---------------------------------------------------------- */

static const struct verb_row {
    int (*answer)(struct verb *verb);
    bool changes;
    bool has_name; /* ino is a directory */
} rows[RPC_TYPE_MAX + 1] = {
    [RPC_LOOKUP] = {lookup, false, true},
    [RPC_GETATTR] = {getattr, false, false},
    [RPC_GETXATTR] = {getxattr, false, false},
    [RPC_LISTXATTR] = {listxattr, false, false},
    [RPC_OPEN] = {open_file, false, false},
    [RPC_CREATE] = {make, true, true},
    [RPC_MKNOD] = {make, true, true},
    [RPC_MKDIR] = {make, true, true},
    [RPC_SYMLINK] = {make, true, true},
    [RPC_LINK] = {link_file, true, true},
    [RPC_UNLINK] = {remove_name, true, true},
    [RPC_RMDIR] = {remove_name, true, true},
    [RPC_RENAME] = {rename_file, true, true},
    [RPC_SETATTR] = {setattr, true, false},
    [RPC_INLINE_WRITE] = {write_inline, true, false},
    [RPC_GROW] = {grow, true, false},
};

static bool is_plain_name(struct slice name)
{
    return !slice_equal(name, slice_of(".", 1)) && !slice_equal(name, slice_of("..", 2)) &&
           !slice_equal(name, slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME)));
}

/* May programs be told of changes that servers have not seen? */
static bool may_keep_back(struct client *client)
{
    return env_now_ns() >= client->flushed_until_ns && behind_is_plenty(client);
}

static void take_step(struct verb *verb, struct slice names)
{
    steps_add(verb->group, &verb->step, names, verb->meta, verb->dir->inode.attr.ino);
    verb->dir->steps++;
    verb->all->credit++;
    verb->all->stepped_ns = env_now_ns();
}

/* As delegated_answer. AGAIN: it has waited for something. */
static may_yield int try_answer(struct client *client, struct meta_call *meta, struct slice names,
                                uint64_t deadline_ns)
{
    const struct verb_row *row = &rows[meta->type];
    struct image_inode *inode = image_ours(client->delegated, meta->req.ino);
    if (!inode || (row->has_name && !image_is_dir(inode)) ||
        (row->changes && (!may_keep_back(client) || (image_is_dir(inode) && inode->home->passing))))
        return DELEGATED_ASK;
    struct image_dir *dir = inode->home;
    struct delegated_group *group = dir->group;
    if (!map_view_delegates(map_client_view(client->map), inode->attr.volume)) {
        delegation_give_up(dir);
        return DELEGATED_ASK;
    }
    if (!delegation_is_confirmed(group))
        return !row->changes ? DELEGATED_ASK : delegation_renew(group, deadline_ns) ? AGAIN : -EIO;
    if (row->changes &&
        !steps_have_room(group, names.bytes + meta->value.bytes, dir->inode.attr.ino)) {
        if (list_empty(&group->batches))
            return DELEGATED_ASK; /* other groups have all batches, and may be silent */
        return steps_await_room(client, deadline_ns) ? AGAIN : -EIO;
    }
    struct verb verb = {
        .client = client,
        .all = client->delegated,
        .group = group,
        .meta = meta,
        .req = &meta->req,
        .inode = inode,
        .dir = dir,
        .name = row->has_name ? image_name_find(dir, meta->name) : NULL,
        .step = {.now = client_now(client), .req = meta->req},
    };
    meta->rep = (struct wire_meta_rep){0};
    const int result = row->answer(&verb);
    if (result == DELEGATED_ASK)
        return result;
    meta->is_local = true;
    meta->asked_ns = env_now_ns();
    meta->tail = (struct slice){0};
    meta->call =
        (struct map_ask){.answered_by_group = group->id, .cold_starts = group->cold_starts};
    if (verb.step.type != 0)
        take_step(&verb, names);
    if (dir->state == IMAGE_HELD)
        delegation_use(dir);
    return result;
}

int delegated_answer(struct client *client, const struct client_cred *cred, struct meta_call *meta,
                     struct slice names)
{
    const struct verb_row *row = &rows[meta->type];
    if (!client->delegated || !row->answer || (cred && !cred->checked) || meta->req.snapshot ||
        (row->has_name && (!is_plain_name(meta->name) || !is_plain_name(meta->name2))))
        return DELEGATED_ASK;
    const uint64_t deadline_ns = delegated_deadline_ns(client, meta);
    if (row->changes && row->has_name && !image_find(client->delegated, meta->req.ino) &&
        may_keep_back(client))
        delegation_consider(client, meta->req.ino,
                            meta->type == RPC_RMDIR ? DELEGATION_EMPTY_DIRS : 0, deadline_ns);
    int result = AGAIN;
    for (uint32_t i = 0; result == AGAIN && i < TRIES; i++)
        result = try_answer(client, meta, names, deadline_ns);
    return result == AGAIN ? DELEGATED_ASK : result;
}
