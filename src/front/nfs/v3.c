/* SPDX-License-Identifier: MIT */
/* NFS version 3 (RFC 1813). A procedure appends its results if it succeeds. A failure carries no
 * attributes, which the protocol allows. */
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "front/nfs/nfs3.h"
#include "front/nfs/node.h"

enum { V3_ACCESS = 63, V3_PROPERTIES = 0x1b /* links, symlinks, homogeneous, sets times */ };
enum { LIST_END_BYTES = 8, READDIR_BEST = 64 << 10 };

/* ---- attributes ------------------------------------------------------------------------------ */

static struct time3 time_out(struct file_time time)
{
    const struct timespec split = file_time_split(time);
    return (struct time3){(uint32_t)split.tv_sec, (uint32_t)split.tv_nsec};
}

static struct attr3 attr_out(const struct nfs_node *node, const struct wire_attr *attr)
{
    return (struct attr3){.type = nfs_type(attr->mode),
                          .mode = attr->mode & 07777,
                          .nlink = attr->nlink,
                          .uid = attr->uid,
                          .gid = attr->gid,
                          .size = attr->size,
                          .used = attr->blocks * 512,
                          .device = {major(attr->rdev), minor(attr->rdev)},
                          .fsid = node->export->key,
                          .fileid = attr->ino,
                          .atime = time_out(attr->atime),
                          .mtime = time_out(attr->mtime),
                          .ctime = time_out(attr->ctime)};
}

/* Room for what a change3 points to. */
struct change_room {
    struct before3 before;
    struct attr3 after;
};

static struct change3 change_out(const struct nfs_node *node, const struct nfs_change *change,
                                 struct change_room *room)
{
    const struct wire_attr *before = &change->before;
    room->before = (struct before3){before->size, time_out(before->mtime), time_out(before->ctime)};
    room->after = attr_out(node, &change->after);
    return (struct change3){change->atomic ? &room->before : NULL,
                            change->after.ino ? &room->after : NULL};
}

static int time_in(const struct set_time3 *given, uint32_t bit, uint32_t now_bit,
                   struct client_setattr *set, struct file_time *ret_time)
{
    const struct time3 *time = &given->set_time3_u.time;
    set->valid |= given->how == TIME3_GIVEN ? bit : given->how == TIME3_NOW ? now_bit : 0;
    if (time->ns >= NS_PER_S)
        return -EINVAL;
    *ret_time = file_time_of((struct timespec){time->s, time->ns});
    return 0;
}

static int set_in(const struct set3 *given, struct client_setattr *set)
{
    *set = (struct client_setattr){.valid = (given->mode ? META_SET_MODE : 0) |
                                            (given->size ? META_SET_SIZE : 0),
                                   .mode = given->mode ? *given->mode & 07777 : 0,
                                   .uid = given->uid ? *given->uid : UINT32_MAX,
                                   .gid = given->gid ? *given->gid : UINT32_MAX,
                                   .size = given->size ? *given->size : 0};
    set->valid |=
        (set->uid != UINT32_MAX ? META_SET_UID : 0) | (set->gid != UINT32_MAX ? META_SET_GID : 0);
    const int result = time_in(&given->atime, META_SET_ATIME, META_SET_ATIME_NOW, set, &set->atime);
    return result < 0
               ? result
               : time_in(&given->mtime, META_SET_MTIME, META_SET_MTIME_NOW, set, &set->mtime);
}

/* An inode without names lives on while somebody has it open, but not for this version. */
static may_yield int attr_of(struct nfs_call *call, const struct nfs_node *node,
                             struct wire_attr *ret_attr)
{
    const int result = nfs_node_getattr(call, node, ret_attr);
    return result == 0 && ret_attr->nlink == 0 ? -ESTALE : result;
}

/* The inode of a handle, as the reply shows it. */
struct seen {
    struct nfs_node node;
    struct wire_attr attr;
    struct attr3 out;
};

static may_yield int see(struct nfs_call *call, struct slice handle, struct seen *seen)
{
    int result = handle_admit(call, handle, &seen->node);
    /* A machine mounts with AUTH_SYS before any user has a ticket (RFC 2623, 2.3.2). */
    const bool mounts = call->head.procedure == 1 || call->head.procedure >= 18;
    if (result == -EKEYREJECTED && mounts && seen->node.ino == export_root(seen->node.export).ino)
        result = 0;
    if (result == 0)
        result = attr_of(call, &seen->node, &seen->attr);
    if (result == 0)
        seen->out = attr_out(&seen->node, &seen->attr);
    return result;
}

static may_yield int serve_getattr(struct nfs_call *call, const void *in)
{
    struct seen seen;
    const int result = see(call, *(const struct slice *)in, &seen);
    if (result == 0)
        call_put(call, attr3, &seen.out);
    return result;
}

static bool is_denied(struct nfs_call *call, const struct nfs_node *node, uint32_t access)
{
    return share_is_denied(call->gateway, &(struct nfs_share){.ino = node->ino, .access = access},
                           NULL);
}

static may_yield int serve_setattr(struct nfs_call *call, const void *in)
{
    const struct setattr3 *args = in;
    struct client_setattr set;
    struct seen seen;
    int result = see(call, args->handle, &seen);
    if (result < 0)
        return result;
    if (args->guard && memcmp(args->guard, &seen.out.ctime, sizeof *args->guard) != 0)
        return NFS3_NOT_SYNC;
    if (args->set.size && is_denied(call, &seen.node, NFS_WRITES))
        return -EACCES;
    result = set_in(&args->set, &set);
    if (result == 0)
        result = nfs_node_setattr(call, &seen.node, NULL, &set, &seen.attr);
    seen.out = attr_out(&seen.node, &seen.attr);
    call_put(call, change3, &(struct change3){.after = &seen.out});
    return result;
}

static may_yield int serve_access(struct nfs_call *call, const void *in)
{
    const struct access3 *args = in;
    struct seen seen;
    uint32_t access = 0;
    int result = see(call, args->handle, &seen);
    if (result == 0)
        result = nfs_node_access(call, &seen.node, &seen.attr, &access);
    if (result == 0)
        call_put(call, access3_res,
                 &(struct access3_res){&seen.out, access & args->access & V3_ACCESS});
    return result;
}

static may_yield int serve_fsstat(struct nfs_call *call, const void *in)
{
    struct nfs_space space;
    struct seen seen;
    int result = see(call, *(const struct slice *)in, &seen);
    if (result == 0)
        result = nfs_node_space(call, &seen.node, &space);
    if (result == 0)
        call_put(call, fsstat3_res,
                 &(struct fsstat3_res){&seen.out, space.bytes, space.free_bytes, space.free_bytes,
                                       space.files, space.free_files, space.free_files, 0});
    return result;
}

static may_yield int serve_fsinfo(struct nfs_call *call, const void *in)
{
    const struct sizes3 sizes = {NFS_IO_MAX, NFS_IO_MAX, 4096};
    struct seen seen;
    const int result = see(call, *(const struct slice *)in, &seen);
    if (result == 0)
        call_put(
            call, fsinfo3_res,
            &(struct fsinfo3_res){
                &seen.out, sizes, sizes, READDIR_BEST, META_FILE_SIZE_MAX, {0, 1}, V3_PROPERTIES});
    return result;
}

static may_yield int serve_pathconf(struct nfs_call *call, const void *in)
{
    struct seen seen;
    const int result = see(call, *(const struct slice *)in, &seen);
    if (result == 0)
        call_put(call, pathconf3_res,
                 &(struct pathconf3_res){&seen.out, META_LINK_MAX, META_NAME_MAX, true, true, false,
                                         true});
    return result;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static may_yield int borrow(struct nfs_call *call, struct slice handle, uint32_t access,
                            struct nfs_file **ret_file)
{
    struct nfs_node node;
    int result = handle_admit(call, handle, &node);
    if (result == 0 && is_denied(call, &node, access))
        result = -EACCES;
    return result < 0 ? result : nfs_file_borrow(call, &node, access, ret_file);
}

static struct attr3 file_attr_out(const struct nfs_file *file)
{
    struct wire_attr attr;
    client_file_attr(file->open, &attr);
    return attr_out(&file->node, &attr);
}

static may_yield int serve_read(struct nfs_call *call, const void *in)
{
    const struct range3 *args = in;
    struct nfs_file *file;
    struct client_data data;
    bool eof;
    int result = borrow(call, args->handle, NFS_READS, &file);
    if (result < 0)
        return result;
    result = nfs_file_read(file, args->offset, args->count, &data, &eof);
    if (result == 0) {
        struct attr3 attr = file_attr_out(file);
        call_put(call, read3_res, &(struct read3_res){&attr, data.bytes, eof});
        call_put_data(call, &data);
        client_data_fini(&data);
    }
    nfs_file_put(file);
    return result;
}

static may_yield int serve_write(struct nfs_call *call, const void *in)
{
    const struct write3 *args = in;
    const uint64_t verifier = call->gateway->verifier; /* a loss from now on may be this write's */
    struct nfs_file *file;
    if (args->range.count > args->data.bytes)
        return -EINVAL;
    int result = borrow(call, args->range.handle, NFS_WRITES, &file);
    if (result < 0)
        return result;
    result = nfs_file_write(call, file, args->range.offset,
                            slice_of(args->data.data, args->range.count), args->stable);
    struct attr3 attr = file_attr_out(file);
    call_put(call, write3_res,
             &(struct write3_res){{.after = &attr},
                                  args->range.count,
                                  args->stable ? NFS_FILE_SYNC : NFS_UNSTABLE,
                                  verifier});
    nfs_file_put(file);
    return result;
}

static may_yield int serve_commit(struct nfs_call *call, const void *in)
{
    const struct range3 *args = in;
    struct nfs_node node;
    struct wire_attr attr;
    int result = handle_admit(call, args->handle, &node);
    if (result == 0)
        result = attr_of(call, &node, &attr);
    if (result == 0)
        result = nfs_file_commit(call, &node);
    if (result == 0)
        result = nfs_node_getattr(call, &node, &attr);
    if (result < 0)
        return result;
    struct attr3 out = attr_out(&node, &attr);
    call_put(call, commit3_res, &(struct commit3_res){{.after = &out}, call->gateway->verifier});
    return 0;
}

/* ---- names ----------------------------------------------------------------------------------- */

static may_yield int serve_lookup(struct nfs_call *call, const void *in)
{
    const struct place3 *args = in;
    struct nfs_node node;
    struct nfs_handle handle;
    struct wire_attr attr;
    int result = handle_admit(call, args->dir, &node);
    if (result == 0)
        result = nfs_node_lookup(call, &node, args->name, &attr);
    if (result < 0)
        return result;
    node.ino = attr.ino;
    struct attr3 out = attr_out(&node, &attr);
    call_put(call, lookup3_res, &(struct lookup3_res){handle_make(&node, &handle), &out, NULL});
    return 0;
}

static may_yield int serve_readlink(struct nfs_call *call, const void *in)
{
    char target[META_SYMLINK_MAX + 1];
    struct nfs_node node;
    uint32_t bytes;
    int result = handle_admit(call, *(const struct slice *)in, &node);
    if (result == 0)
        result = client_readlink(node.export->client, &call->cred, node.ino, target, &bytes);
    if (result == 0)
        call_put(call, readlink3_res, &(struct readlink3_res){NULL, slice_of(target, bytes)});
    return result;
}

/* A directory in which a name changes. */
struct changing {
    struct nfs_node dir;
    struct nfs_change change;
    struct change_room room;
};

static may_yield int changing_begin(struct nfs_call *call, struct slice handle,
                                    struct changing *changing)
{
    const int result = handle_admit(call, handle, &changing->dir);
    return result < 0 ? result : change_begin(call, &changing->dir, &changing->change);
}

static may_yield struct change3 changing_end(struct nfs_call *call, struct changing *changing)
{
    change_end(call, &changing->dir, &changing->change);
    return change_out(&changing->dir, &changing->change, &changing->room);
}

/* given: NULL if there are none. */
static may_yield int make(struct nfs_call *call, const struct place3 *place,
                          const struct set3 *given, struct nfs_making *making)
{
    struct changing changing;
    struct nfs_handle room;
    making->name = place->name;
    int result = changing_begin(call, place->dir, &changing);
    if (result == 0 && given)
        result = set_in(given, &making->set);
    if (result == 0)
        result = nfs_node_make(call, &changing.dir, making);
    if (result < 0)
        return result;
    const struct nfs_node node = {changing.dir.export, making->attr.ino};
    if (making->existed && !S_ISREG(making->attr.mode))
        return -EEXIST;
    making->set.valid &= META_SET_SIZE;
    if (making->existed && making->set.valid)
        result = is_denied(call, &node, NFS_WRITES)
                     ? -EACCES
                     : nfs_node_setattr(call, &node, NULL, &making->set, &making->attr);
    if (result == -ESTALE)
        return -EAGAIN; /* the file has gone since the lookup, and its name may have another one */
    struct slice handle = handle_make(&node, &room);
    struct attr3 attr = attr_out(&node, &making->attr);
    struct made3_res res = {&handle, &attr, changing_end(call, &changing)};
    if (making->existed)
        res.dir.before = NULL;
    call_put(call, made3_res, &res);
    return result;
}

static may_yield int serve_create(struct nfs_call *call, const void *in)
{
    const struct create3 *args = in;
    const bool exclusive = args->how.mode == CREATE3_EXCLUSIVE;
    struct nfs_making making = {.type = S_IFREG,
                                .may_exist = args->how.mode == CREATE3_UNCHECKED,
                                .exclusive = exclusive,
                                .verifier = exclusive ? args->how.create_how3_u.verifier : 0};
    return make(call, &args->place, exclusive ? NULL : &args->how.create_how3_u.set, &making);
}

static may_yield int serve_mkdir(struct nfs_call *call, const void *in)
{
    const struct mkdir3 *args = in;
    return make(call, &args->place, &args->set, &(struct nfs_making){.type = S_IFDIR});
}

static may_yield int serve_symlink(struct nfs_call *call, const void *in)
{
    const struct symlink3 *args = in;
    return make(call, &args->place, &args->set,
                &(struct nfs_making){.type = S_IFLNK, .target = args->target});
}

static may_yield int serve_mknod(struct nfs_call *call, const void *in)
{
    const struct mknod3 *args = in;
    const struct device_set3 *device = &args->node.node3_u.device;
    struct nfs_making making = {.type = nfs_type_mode(args->node.type)};
    if (making.type == S_IFSOCK || making.type == S_IFIFO)
        return make(call, &args->place, &args->node.node3_u.set, &making);
    if (making.type != S_IFCHR && making.type != S_IFBLK)
        return NFS3_BAD_TYPE;
    making.major = device->device.major;
    making.minor = device->device.minor;
    return make(call, &args->place, &device->set, &making);
}

static may_yield int remove_name(struct nfs_call *call, const struct place3 *place, uint32_t type)
{
    struct changing changing;
    int result = changing_begin(call, place->dir, &changing);
    if (result == 0)
        result = nfs_node_remove(call, &changing.dir, place->name, type);
    if (result < 0)
        return result;
    struct change3 change = changing_end(call, &changing);
    call_put(call, change3, &change);
    return 0;
}

static may_yield int serve_remove(struct nfs_call *call, const void *in)
{
    return remove_name(call, in, S_IFREG);
}

static may_yield int serve_rmdir(struct nfs_call *call, const void *in)
{
    return remove_name(call, in, S_IFDIR);
}

static may_yield int serve_rename(struct nfs_call *call, const void *in)
{
    const struct rename3 *args = in;
    struct changing from, to;
    int result = changing_begin(call, args->from.dir, &from);
    if (result == 0)
        result = changing_begin(call, args->to.dir, &to);
    if (result == 0)
        result = nfs_node_rename(call, &from.dir, args->from.name, &to.dir, args->to.name);
    if (result < 0)
        return result;
    struct rename3_res res = {.from = changing_end(call, &from)};
    res.to = changing_end(call, &to);
    call_put(call, rename3_res, &res);
    return 0;
}

static may_yield int serve_link(struct nfs_call *call, const void *in)
{
    const struct link3 *args = in;
    struct changing changing;
    struct nfs_node node;
    struct wire_attr attr;
    int result = handle_admit(call, args->handle, &node);
    if (result == 0)
        result = changing_begin(call, args->place.dir, &changing);
    if (result == 0)
        result = nfs_node_link(call, &node, &changing.dir, args->place.name, &attr);
    if (result < 0)
        return result;
    struct attr3 out = attr_out(&node, &attr);
    struct link3_res res = {&out, changing_end(call, &changing)};
    call_put(call, link3_res, &res);
    return 0;
}

/* ---- listings -------------------------------------------------------------------------------- */

/* context NULL: the listing has names only. */
static int put_entry(struct nfs_call *call, const struct nfs_listing *listing,
                     const struct nfs_node *node, const struct client_dirent *entry)
{
    struct entry_plus3 plus = {.entry = {true, entry->ino, entry->name, entry->cookie}};
    struct nfs_handle room;
    struct slice handle = handle_make(node, &room);
    struct attr3 attr = attr_out(node, &entry->attr);
    if (listing->wants_attr) {
        plus.attr = &attr;
        plus.handle = &handle;
    }
    if (listing->context)
        call_put(call, entry_plus3, &plus);
    else
        call_put(call, entry3, &plus.entry);
    return 0;
}

static may_yield int list_dots(struct nfs_call *call, const struct seen *dir,
                               struct nfs_listing *listing)
{
    int result = 0;
    for (uint64_t cookie = 1; cookie <= NFS_COOKIE_DOTS && result == 0 && !listing->full;
         cookie++) {
        struct client_dirent entry = {.cookie = cookie, .name = slice_of("..", cookie)};
        if (cookie <= listing->cookie)
            continue;
        if (cookie == 1 || nfs_node_lookup(call, &dir->node, entry.name, &entry.attr) < 0)
            entry.attr = dir->attr;
        entry.ino = entry.attr.ino;
        result =
            listing_put(call, listing, &(struct nfs_node){dir->node.export, entry.ino}, &entry);
    }
    return result;
}

static may_yield int list(struct nfs_call *call, const struct readdir3 *args, uint32_t bytes,
                          bool plus)
{
    struct nfs_listing listing = {
        .cookie = args->cookie, .put = put_entry, .context = plus ? args : NULL};
    struct seen dir;
    uint32_t access = 0;
    int result = see(call, args->dir, &dir);
    if (result == 0)
        result = S_ISDIR(dir.attr.mode) ? nfs_node_access(call, &dir.node, &dir.attr, &access)
                                        : -ENOTDIR;
    if (result < 0 || !(access & ACCESS_READ))
        return result < 0 ? result : -EACCES;
    listing.wants_attr = plus && (access & ACCESS_LOOKUP); /* else a handle would open the way */
    listing.end_at = call_tell(call) + MIN(bytes, (uint32_t)NFS_IO_MAX) - LIST_END_BYTES;
    call_put(call, readdir3_res, &(struct readdir3_res){&dir.out, 0});
    result = list_dots(call, &dir, &listing);
    if (result == 0)
        result = nfs_node_list(call, &dir.node, &listing);
    call_put(call, list_end3, &(struct list_end3){false, !listing.full});
    return result == 0 && listing.full && listing.count == 0 ? NFS3_TOO_SMALL : result;
}

static may_yield int serve_readdir(struct nfs_call *call, const void *in)
{
    const struct readdir3 *args = in;
    return list(call, args, args->bytes, false);
}

static may_yield int serve_readdirplus(struct nfs_call *call, const void *in)
{
    const struct readdirplus3 *args = in;
    return list(call, &args->names, args->bytes, true);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* The low bits: how many absent attributes a failure has. */
enum { ABSENT = 7, ONCE = 8, WRITES = 16 };
static const struct nfs_verb verbs[NFS_SERVED_V4] = {
    [1] = {"v3_getattr", NFS_TAKES(slice), serve_getattr, 0},
    [2] = {"v3_setattr", NFS_TAKES(setattr3), serve_setattr, 2 | ONCE},
    [3] = {"v3_lookup", NFS_TAKES(place3), serve_lookup, 1},
    [4] = {"v3_access", NFS_TAKES(access3), serve_access, 1},
    [5] = {"v3_readlink", NFS_TAKES(slice), serve_readlink, 1},
    [6] = {"v3_read", NFS_TAKES(range3), serve_read, 1},
    [7] = {"v3_write", NFS_TAKES(write3), serve_write, 2 | ONCE | WRITES},
    [8] = {"v3_create", NFS_TAKES(create3), serve_create, 2 | ONCE},
    [9] = {"v3_mkdir", NFS_TAKES(mkdir3), serve_mkdir, 2 | ONCE},
    [10] = {"v3_symlink", NFS_TAKES(symlink3), serve_symlink, 2 | ONCE},
    [11] = {"v3_mknod", NFS_TAKES(mknod3), serve_mknod, 2 | ONCE},
    [12] = {"v3_remove", NFS_TAKES(place3), serve_remove, 2 | ONCE},
    [13] = {"v3_rmdir", NFS_TAKES(place3), serve_rmdir, 2 | ONCE},
    [14] = {"v3_rename", NFS_TAKES(rename3), serve_rename, 4 | ONCE},
    [15] = {"v3_link", NFS_TAKES(link3), serve_link, 3 | ONCE},
    [16] = {"v3_readdir", NFS_TAKES(readdir3), serve_readdir, 1},
    [17] = {"v3_readdirplus", NFS_TAKES(readdirplus3), serve_readdirplus, 1},
    [18] = {"v3_fsstat", NFS_TAKES(slice), serve_fsstat, 1},
    [19] = {"v3_fsinfo", NFS_TAKES(slice), serve_fsinfo, 1},
    [20] = {"v3_pathconf", NFS_TAKES(slice), serve_pathconf, 1},
    [21] = {"v3_commit", NFS_TAKES(range3), serve_commit, 2},
};

int v3_serve(struct nfs_call *call)
{
    const uint64_t begun_ns = env_now_ns();
    if (call->head.procedure >= ARRAY_COUNT(verbs))
        return ONC_NO_PROCEDURE;
    const struct nfs_verb *verb = &verbs[call->head.procedure];
    struct nfs_replay *replay = verb->flags & ONCE ? replay_begin(call) : NULL;
    if ((verb->flags & ONCE) && !replay)
        return ONC_SUCCESS;
    call_put_u32(call, 0);
    const int result = call_verb(call, verb);
    if (result != 0) {
        call_rewind(call, call->body_at);
        call_put_u32(call, nfs_status(result));
        for (uint32_t i = 0; i < (verb->flags & ABSENT); i++)
            call_put_u32(call, false);
    }
    if (replay)
        replay_end(call, replay,
                   result == 0 && (!(verb->flags & WRITES) || replay_is_likely(replay)));
    call_count(call, call->head.procedure, verb->name, begun_ns, nfs_status(result));
    return result == -EBADMSG ? ONC_GARBAGE : result == -EKEYREJECTED ? -ONC_TOO_WEAK : ONC_SUCCESS;
}
