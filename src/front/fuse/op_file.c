/* SPDX-License-Identifier: MIT */
/* Verbs on open files. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/plant.h"
#include "front/fuse/idmap.h"
#include "front/fuse/owner.h"
#include "front/fuse/reopen.h"
#include "front/fuse/share.h"
#include "front/fuse/short_read.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

/* ---- handles ----------------------------------------------------------------------------- */

/* Arguments that speak of an open file begin with its handle. */
#define BEGINS_WITH_HANDLE(type) _Static_assert(offsetof(type, fh) == 0, "the handle comes first")
BEGINS_WITH_HANDLE(struct fuse_release_in);
BEGINS_WITH_HANDLE(struct fuse_read_in);
BEGINS_WITH_HANDLE(struct fuse_write_in);
BEGINS_WITH_HANDLE(struct fuse_flush_in);
BEGINS_WITH_HANDLE(struct fuse_fsync_in);
BEGINS_WITH_HANDLE(struct fuse_fallocate_in);
BEGINS_WITH_HANDLE(struct fuse_lseek_in);
_Static_assert(offsetof(struct fuse_copy_file_range_in, fh_in) == 0, "the handle comes first");

static may_yield int find_file(const struct fuse_request *request, uint64_t fh, uint64_t ino,
                               struct client_file **ret_file)
{
    struct client_file *file = fuse_handle_find(&request->front->handles, fh);
    if (!file || client_file_ino(file) != ino)
        return -EBADF;
    bool closes = request->head.opcode == FUSE_FLUSH || request->head.opcode == FUSE_RELEASE;
    if (!closes && client_lock_lost(file))
        return -EIO;
    *ret_file = file;
    const int result = client_file_ready(file);
    return closes ? 0 : result; /* the kernel does not ask again */
}

static may_yield int take_file(struct fuse_request *request, void *in, uint32_t bytes,
                               struct client_file **ret_file)
{
    uint64_t fh;
    int result = fuse_take(request, in, bytes);
    if (result < 0)
        return result;
    memcpy(&fh, in, sizeof fh);
    return find_file(request, fh, request->head.nodeid, ret_file);
}

/* The verb has come to this; its answer has nothing in it. */
static may_yield int reply_empty(struct fuse_request *request, int result)
{
    return result < 0 ? result : fuse_reply(request, NULL, 0);
}

/* ---- opening ----------------------------------------------------------------------------- */

static bool is_large(const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.size > FUSE_IO_MAX;
}

/* We do not hear of it if a program reads pages that the kernel has. If that would change the time
 * of access, the kernel drops those of a small file: one request brings them back. The open of a
 * large one counts as a read. */
static bool reads_again(const struct fuse_request *request, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.size > 0 && client_read_counts(file) &&
           (!is_large(file) || request->head.opcode != FUSE_OPEN);
}

static void open_encode(const struct fuse_request *request, struct client_file *file,
                        uint32_t flags, struct fuse_open_out *ret_open)
{
    struct fuse_front *front = request->front;
    const bool parallel = fuse_features_use(&front->features, FUSE_FEATURE_PARALLEL_WRITES);
    *ret_open = (struct fuse_open_out){
        .fh = fuse_handle_add(&front->handles, file),
        .open_flags = parallel ? FOPEN_PARALLEL_DIRECT_WRITES : 0,
    };
    /* Direct I/O goes around the kernel's pages. Appends need it: their place is known only after
     * the write. So do files that are only written to: their pages would be locked while a write
     * waits for a lease (H5 of client/held.c). And where one program reads a file that another one
     * writes, the kernel may drop a page whose new bytes are on their way here, read it again too
     * early, and go on with zeroes. What is open for both stays with pages; and so does what is
     * written to beside that, because programs may store into the same pages.
     * Before Linux 6.6, mmap with MAP_SHARED fails on a descriptor for direct I/O. So there all
     * that can be read, and thus mapped, stays with pages. */
    uint32_t mode = flags & O_ACCMODE;
    bool alone = mode == O_WRONLY && !client_file_beside(file, CLIENT_USE_WRITE);
    bool beside = mode == O_RDONLY && (client_file_beside(file, CLIENT_USE_WRITE) ||
                                       client_file_beside(file, CLIENT_USE_DIRECT));
    bool wanted =
        (flags & O_APPEND) || alone || beside || ((flags & O_DIRECT) && front->direct_maps);
    /* Access mode 3 neither reads nor writes, so it has no use, and gets no ring. */
    if (wanted && mode != O_ACCMODE && (front->direct_maps || mode == O_WRONLY)) {
        ret_open->open_flags |= FOPEN_DIRECT_IO;
        client_file_use(file, CLIENT_USE_DIRECT);
    } else if (mode != O_ACCMODE) {
        if (mode != O_RDONLY && !client_file_beside(file, CLIENT_USE_WRITE))
            fuse_through_settle(front, client_file_ino(file), env_now_ns());
        client_file_use(file, mode == O_RDONLY ? CLIENT_USE_READ : CLIENT_USE_WRITE);
    }
    share_opened(front->share, file);
    fuse_acl_watch(front, client_file_ino(file));
    client_file_quiet(file, flags & O_NOATIME);
    if (fuse_reopen_keeps(front, file) && (mode != O_RDONLY || !reads_again(request, file)))
        ret_open->open_flags |= FOPEN_KEEP_CACHE;
    struct fuse_handle *row = fuse_handle_row(&front->handles, ret_open->fh);
    row->direct = ret_open->open_flags & FOPEN_DIRECT_IO;
    row->sync = flags & O_DSYNC;
    row->writes_plainly = (mode == O_WRONLY || mode == O_RDWR) && !(flags & (O_DSYNC | O_APPEND));
}

/* O_TRUNC of a CREATE. The kernel's FUSE_OPEN_KILL_SUIDGID comes along. */
static may_yield int open_truncate(struct fuse_request *request, struct client_file *file,
                                   uint32_t open_flags)
{
    struct client_setattr set = {.valid = META_SET_SIZE, .size = 0};
    struct client_cred cred = request->cred;
    struct wire_attr attr;
    cred.access = 0; /* the open was judged */
    share_writes(request, client_file_ino(file));
    if (open_flags & FUSE_OPEN_KILL_SUIDGID)
        fuse_caller_disarms(request, &set);
    int result = client_setattr(request->front->client, &cred, client_file_ino(file), &set, &attr);
    if (result == 0 && !request->replied)
        fuse_note_size(request->front, &attr);
    return result < 0 ? result : fuse_drop_capability(request, &attr);
}

/* The kernel did not take the answer to an open: nobody will ever release the file. */
static may_yield int open_undo(struct fuse_request *request, uint64_t fh, int result)
{
    struct client_file *file = fuse_handle_remove(&request->front->handles, fh);
    assert(file);
    (void)client_release(file);
    return result;
}

/* Has the file no name, and was it not open here? Then the kernel used an old name entry, and the
 * name may belong to another file by now. After ESTALE the kernel looks the name up again, and
 * opens that file. */
static bool replaced(const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.nlink == 0 && client_file_only(file);
}

/* What the flags of an open ask for. */
static uint32_t access_of(uint32_t flags)
{
    static const uint32_t by_mode[] = {
        [O_RDONLY] = META_READS,
        [O_WRONLY] = META_WRITES,
        [O_RDWR] = META_READS | META_WRITES,
        [O_ACCMODE] = META_READS | META_WRITES,
    };
    uint32_t access = flags & FUSE_OPEN_EXEC ? META_EXECS : by_mode[flags & O_ACCMODE];
    if (flags & O_TRUNC)
        access |= META_WRITES;
    if (access & (META_WRITES | META_EXECS))
        access |= META_BY_PROGRAM;
    return flags & O_APPEND ? access | META_APPENDS : access;
}

int fuse_op_open(struct fuse_request *request)
{
    struct fuse_open_in in;
    struct client_file *file;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    bool held = fuse_is_held(request);
    request->cred.access = access_of(in.flags);
    if (in.flags == 0 &&
        fuse_caller_call(request) == SYS_ioctl) /* for op_ioctl.c: the program has it open */
        request->cred.access = META_STAYS;
    fuse_idmap_opens(request);
    request->cred.judged_age_ns = fuse_judged_age_ns(request);
    const uint64_t judged_ns = env_now_ns() - (request->cred.judged_age_ns - 1);
    result = client_open(request->front->client, &request->cred, request->head.nodeid, &file);
    if (result < 0)
        fuse_again_end(request);
    if (result == -ESTALE)
        fuse_forget_attr(request, request->head.nodeid);
    if (result < 0)
        return result;
    if (!held && replaced(file))
        result = -ESTALE;
    else if (request->replied) /* interrupted */
        result = -ERR_CANCELED;
    fuse_again_end(request);
    if (result < 0) {
        (void)client_release(file);
        return result;
    }
    struct wire_attr attr;
    struct fuse_open_out out;
    client_file_attr(file, &attr);
    const bool told = client_told(request->front->client, &attr, request->begun_ns);
    fuse_note_open(request->front, file, told);
    if (!told)
        fuse_forget_attr(request, attr.ino);
    open_encode(request, file, in.flags, &out);
    fuse_keep_file(request, &out);
    fuse_opener_note(request, out.fh, judged_ns);
    if ((in.flags & O_ACCMODE) == O_RDWR) {
        fuse_latch_await(request);                   /* Z2 in latch.c */
        fuse_await_growth(request->front, attr.ino); /* G3 in sizes.c */
    }
    if ((in.flags & O_ACCMODE) == O_RDONLY && (out.open_flags & FOPEN_KEEP_CACHE) &&
        is_large(file)) {
        const struct file_time before = client_access_time(request->front->client, attr.ino);
        client_read_elsewhere(file);
        fuse_was_read(request, before);
    }
    result = fuse_reply(request, &out, sizeof out);
    return result < 0 ? open_undo(request, out.fh, result) : 0;
}

/* A file that was made, or that CREATE found. */
static may_yield int reply_created(struct fuse_request *request, const struct fuse_create_in *in,
                                   struct client_file *file)
{
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } out;
    struct wire_attr attr;
    int result = 0;
    client_file_attr(file, &attr);
    if ((in->flags & O_TRUNC) && attr.size > 0) /* it was there already */
        result = open_truncate(request, file, in->open_flags);
    client_file_attr(file, &attr);
    /* The kernel would take the size (T1 in tail.c). Its second try looks the name up. */
    if (result == 0 && fuse_tail_withholds(request->front, &attr))
        result = -ESTALE;
    if (result < 0 || request->replied) {
        (void)client_release(file);
        return result;
    }
    fuse_note_size(request->front, &attr);
    fuse_note_open(request->front, file, true);
    fuse_entry_encode(request, &attr, &out.entry);
    open_encode(request, file, in->flags, &out.open);
    fuse_keep_file(request, &out.open);
    result = fuse_reply(request, &out, sizeof out);
    return result < 0 ? open_undo(request, out.open.fh, result) : 0;
}

int fuse_op_create(struct fuse_request *request)
{
    struct fuse_create_in in;
    struct client_place place = {.dir = request->head.nodeid};
    struct client_file *file;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = fuse_take_name(request, &place.name);
    if (result == 0)
        result = fuse_find_label(request->extensions, &request->cred.label);
    request->cred.access = access_of(in.flags);
    request->cred.umask = in.umask;
    fuse_owner_makes(request, in.mode);
    if (result == 0)
        result = client_create(request->front->client, &request->cred, &place,
                               S_IFREG | (in.mode & 07777), in.flags & O_EXCL, &file);
    if (result < 0)
        return result;
    struct wire_attr attr;
    client_file_attr(file, &attr);
    fuse_note_name(request, &place, &attr);
    fuse_name_changed(request, request->node, &place);
    return reply_created(request, &in, file);
}

/* The name that comes with it means nothing. */
int fuse_op_tmpfile(struct fuse_request *request)
{
    struct fuse_create_in in;
    struct client_file *file;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = fuse_find_label(request->extensions, &request->cred.label);
    if (result < 0)
        return result;
    request->cred.access = access_of(in.flags);
    request->cred.umask = in.umask;
    fuse_owner_makes(request, in.mode);
    result = client_tmpfile(request->front->client, &request->cred, request->head.nodeid,
                            in.mode & 07777, &file);
    return result < 0 ? result : reply_created(request, &in, file);
}

/* It is registered like a file, so that it stays usable when it is removed. Offsets say where a
 * listing goes on. */
int fuse_op_opendir(struct fuse_request *request)
{
    struct client_file *file = client_open_dir(request->front->client, request->head.nodeid);
    struct fuse_open_out out = {.fh = fuse_handle_add(&request->front->handles, file)};
    fuse_keep_file(request, &out);
    fuse_acl_watch(request->front, request->head.nodeid);
    int result = fuse_reply(request, &out, sizeof out);
    return result < 0 ? open_undo(request, out.fh, result) : 0;
}

int fuse_op_releasedir(struct fuse_request *request)
{
    struct fuse_release_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    struct client_file *file = fuse_handle_remove(&request->front->handles, in.fh);
    share_closes(request->front->share, in.fh); /* I2: it may be a file's */
    return reply_empty(request, file ? client_release(file) : -EBADF);
}

int fuse_op_release(struct fuse_request *request)
{
    struct fuse_release_in in;
    struct client_file *file;
    int result = take_file(request, &in, sizeof in, &file);
    if (result < 0)
        return result;
    if (!fuse_handle_remove(&request->front->handles, in.fh))
        return -EBADF;
    share_closes(request->front->share, in.fh);
    fuse_await_outrun(request, in.fh);
    if (client_file_access(file) & META_WRITES)
        fuse_latch_await(request); /* Z1 in latch.c */
    fuse_inode_closed(request, file);
    return reply_empty(request, client_release(file));
}

/* ---- data -------------------------------------------------------------------------------- */

/* The kernel has its answer, and may have released the file. If another mount is to change the
 * file, the kernel must not keep the bytes. */
static may_yield void pages_end(struct fuse_request *request, struct client_inode *pages,
                                uint64_t from, uint32_t bytes)
{
    if (request->replied && !client_pages_last(pages)) /* without an answer it has none */
        fuse_forget_pages(request, request->head.nodeid, from, bytes);
    client_pages_give(pages);
}

enum { READ_TRIES = 3 };

/* Who recalls the pages does not wait for a slow read (CLIENT_PAGES_NS). Then others may have
 * written there, and a program that begins to read now would get what came before. */
static may_yield int read_fresh(struct client_file *file, const struct fuse_read_in *in,
                                const struct client_inode *pages, struct client_data *ret_data)
{
    int result = 0;
    for (uint32_t tries = 0; tries < READ_TRIES; tries++) {
        const uint64_t began_ns = env_now_ns();
        result = client_read(file, in->offset, in->size, ret_data);
        if (result < 0 || env_now_ns() < began_ns + CLIENT_PAGES_NS || client_pages_last(pages) ||
            tries + 1 == READ_TRIES)
            break;
        client_data_fini(ret_data);
    }
    return result;
}

int fuse_op_read(struct fuse_request *request)
{
    struct fuse_read_in in;
    struct client_file *file;
    struct client_inode *pages;
    struct client_data data;
    struct fuse_passage passage;
    struct fuse_short ending = {0};
    int result = take_file(request, &in, sizeof in, &file);
    if (result < 0)
        return result;
    if (in.size > FUSE_IO_MAX)
        return -EINVAL;
    fuse_reopen_read(request->front, request->head.nodeid);
    client_file_quiet(file, in.flags & O_NOATIME); /* F_SETFL may have changed it */
    if (!(in.read_flags & FUSE_READ_LOCKOWNER))    /* only a direct read names one */
        client_pages_read(file);
    fuse_passage_begin(request, &passage, FUSE_PASS_READ, in.offset,
                       (struct slice){.bytes = in.size});
    result = client_pages_take(file, in.offset, in.size, &pages);
    if (result < 0) {
        fuse_passage_end(request->front, &passage);
        return result;
    }
    const struct file_time before =
        client_access_time(request->front->client, request->head.nodeid);
    while ((result = read_fresh(file, &in, pages, &data)) == 0 && data.bytes < in.size &&
           fuse_short_is_early(request, &ending, file, &in, data.bytes))
        client_data_fini(&data);
    if (result == 0) {
        fuse_was_read(request, before);
        if (data.bytes < in.size)
            fuse_note_short(request->front, file, in.offset + data.bytes);
        if (!(in.read_flags & FUSE_READ_LOCKOWNER) && client_file_is_mixed(file))
            fuse_growth_show(request, in.offset + data.bytes);
        fuse_tail_read(request, &in);
        result = fuse_reply_data(request, &data);
        client_data_fini(&data);
    }
    fuse_passage_end(request->front, &passage);
    if (result < 0 && !request->replied && ending.has_brought) /* visits wait for the pages */
        result = fuse_reply_error(request, result);
    fuse_short_end(request->front, &ending);
    pages_end(request, pages, in.offset, in.size);
    return result;
}

int fuse_op_lseek(struct fuse_request *request)
{
    struct fuse_lseek_in in;
    struct fuse_lseek_out out;
    struct client_file *file;
    int result = take_file(request, &in, sizeof in, &file);
    if (result == 0 && in.whence != SEEK_DATA && in.whence != SEEK_HOLE)
        result = -EINVAL;
    if (result == 0)
        result = client_seek(file, in.offset, in.whence == SEEK_HOLE, &out.offset);
    return result < 0 ? result : fuse_reply(request, &out, sizeof out);
}

/* Does the write go around the kernel's pages? */
static bool is_direct(const struct client_file *file, const struct fuse_write_in *in)
{
    return client_file_used(file) == CLIENT_USE_DIRECT && !(in->write_flags & FUSE_WRITE_CACHE);
}

static may_yield int drop_capability(struct fuse_request *request, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return fuse_drop_capability(request, &attr);
}

/* O_DSYNC, O_SYNC or a mount with -o sync. The kernel sends an FSYNC after such a write, but not if
 * we have opened the file for direct I/O. */
static bool is_sync(const struct fuse_request *request, const struct fuse_write_in *in)
{
    const struct fuse_handle *row = fuse_handle_row(&request->front->handles, in->fh);
    return row && row->direct && (in->flags & O_DSYNC) && !(in->write_flags & FUSE_WRITE_CACHE);
}

/* A direct write beside a program that reads by way of pages: the kernel makes the file longer with
 * our answer, so the pages at its old end have to be gone before. Nor may it hear of the new size
 * before that (fuse_await_drops). */
static bool leaves_pages(const struct client_file *file, const struct fuse_write_in *in)
{
    return is_direct(file, in) &&
           (client_file_beside(file, CLIENT_USE_READ) ||
            client_file_beside(file, CLIENT_USE_WRITE) || client_is_paged(file));
}

static may_yield void drop_pages(struct fuse_request *request, const struct client_file *file,
                                 const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    uint64_t appended_at = attr.size - MIN(attr.size, (uint64_t)in->size);
    fuse_forget_pages(request, attr.ino, in->flags & O_APPEND ? appended_at : in->offset, 0);
}

static may_yield int write_part(struct fuse_request *request, struct client_file *file,
                                struct fuse_write_in *in, struct buf_slice data)
{
    if (in->write_flags & FUSE_WRITE_CACHE)
        return fuse_tail_write_back(request, file, in->offset, data);
    /* After an earlier daemon's append, the kernel's offset is not the end any more. */
    const bool asks = (in->flags & O_APPEND) || request->again;
    int result = asks ? 1 : client_write_alone(file, in->offset, data);
    if (result != 1)
        return result;
    bool appends = fuse_caller_appends(request, file, in); /* others may have moved the end */
    in->flags = appends ? in->flags | O_APPEND : in->flags & ~(uint32_t)O_APPEND;
    /* The kernel also cuts a write through pages at the end of a page that it lacks. */
    bool more = in->size > request->front->features.io_bytes - 4096 ||
                (!is_direct(file, in) && (in->offset + in->size) % 4096 == 0);
    return appends ? client_append(file, data, more) : client_write(file, in->offset, data);
}

/* An append through pages. The kernel has put the bytes at the end that it knows, and another mount
 * may have moved the end. */
static bool is_misplaced(const struct client_file *file, const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return (in->flags & O_APPEND) && !(in->write_flags & FUSE_WRITE_CACHE) &&
           !is_direct(file, in) && attr.size != in->offset + in->size;
}

/* Whole pages count as read, so they have to be gone before the program goes on. The kernel has
 * unlocked them. A last one that is not whole may be locked until we answer. */
static may_yield void drop_misplaced(struct fuse_request *request, const struct fuse_write_in *in)
{
    const uint64_t page = (uint64_t)getpagesize(), end = (in->offset + in->size) / page * page;
    if (end > round_up(in->offset, page))
        fuse_forget_pages(request, request->head.nodeid, in->offset, (uint32_t)(end - in->offset));
}

/* drop: answers about the file wait until the caller ends it. It may not have begun. */
static may_yield int write_data(struct fuse_request *request, struct client_file *file,
                                struct fuse_write_in *in, struct buf_slice data,
                                struct fuse_drop *drop)
{
    const bool left = leaves_pages(file, in);
    if (left)
        fuse_drop_begins(request->front, drop, request->head.nodeid);
    const int result = write_part(request, file, in, data);
    const bool grows = result >= 0 && !(in->write_flags & FUSE_WRITE_CACHE) &&
                       fuse_growth_begins(request, in->offset + in->size);
    /* A reader may have come while the write waited. */
    const bool leaves = left || (leaves_pages(file, in) && !PLANT(FUSE_LATE_READER_LEFT));
    if (!left && (leaves || grows))
        fuse_drop_begins(request->front, drop, request->head.nodeid);
    if (leaves && result >= 0)
        drop_pages(request, file, in);
    return result;
}

/* A program has stored into a mapping of a file that is immutable by now. Linux does not ask before
 * (fuse_page_mkwrite), and would go on with its page. */
static may_yield int refuse_page(struct fuse_request *request, const struct fuse_write_in *in)
{
    int result = fuse_reply_error(request, -EPERM);
    fuse_forget_pages(request, request->head.nodeid, in->offset, in->size);
    return result;
}

/* The write may have brought news: another mount has given the file privileges (P4 in
 * client/posix.c). All this asks servers, and may wait for a recall of a shared write lease. So it
 * comes before client_pages_use, for which that recall would wait. */
static may_yield int follow_write(struct fuse_request *request, struct client_file *file,
                                  const struct fuse_write_in *in)
{
    int result = in->write_flags & FUSE_WRITE_KILL_SUIDGID ? fuse_drop_set_id(request, file) : 0;
    if (result == 0 && !(in->write_flags & FUSE_WRITE_CACHE))
        result = drop_capability(request, file);
    if (result == 0 && is_sync(request, in) && !PLANT(FUSE_DIRECT_VOLATILE))
        result = (in->flags & O_SYNC) == O_SYNC ? client_fsync(file) : client_fdatasync(file);
    return result;
}

/* A writeback may end at a size from before a cut, and the kernel may have the new one by now. */
static void note_written(struct fuse_request *request, const struct client_file *file,
                         const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    if (in->write_flags & FUSE_WRITE_CACHE)
        fuse_note_end(request->front, request->head.nodeid, MIN(in->offset + in->size, attr.size));
    else
        fuse_note_written(request->front, request->head.nodeid, in->offset + in->size);
}

static may_yield int serve_write(struct fuse_request *request, struct client_file *file,
                                 struct fuse_write_in in, const uint8_t *bytes,
                                 struct fuse_passage *passage)
{
    int result = 0;
    if (in.write_flags & FUSE_WRITE_KILL_SUIDGID)
        result = fuse_drop_set_id(request, file);
    if (result == 0 && is_direct(file, &in))
        result = drop_capability(request, file);
    if (result < 0)
        return result;
    struct buf_slice data = {request->buf, (uint32_t)(bytes - request->buf->data), in.size};
    const bool by_pages = !is_direct(file, &in) && !(in.write_flags & FUSE_WRITE_CACHE);
    const uint64_t zeroed = in.write_flags & FUSE_WRITE_CACHE
                                ? UINT64_MAX
                                : fuse_tail_zeroed(request->front, request->head.nodeid);
    struct fuse_drop drop;
    list_init(&drop.link);
    result = write_data(request, file, &in, data, &drop);
    const bool written = result >= 0, misplaced = written && is_misplaced(file, &in);
    if (written)
        result = follow_write(request, file, &in);
    bool kept = client_file_used(file) != CLIENT_USE_DIRECT; /* by the kernel */
    /* Before any drop: it may wait for a read that needs our lease (H5 of client/held.c). */
    struct client_inode *pages = client_pages_use(file);
    fuse_tail_mend(request, &in, zeroed);
    if (misplaced)
        drop_misplaced(request, &in);
    const bool doubts = by_pages && written && !misplaced && fuse_passage_mend(request, passage);
    fuse_passage_end(request->front, passage);
    fuse_drop_ends(request->front, &drop);
    if (result >= 0 && !request->replied) {
        note_written(request, file, &in);
        result = fuse_reply_written(request, in.size);
    } else if (result == -EPERM && (in.write_flags & FUSE_WRITE_CACHE)) {
        result = refuse_page(request, &in);
    }
    if (misplaced && request->replied)
        fuse_forget_pages(request, request->head.nodeid, in.offset, 0);
    if (doubts && request->replied)
        fuse_forget_pages(request, request->head.nodeid, in.offset + in.size - 1, 1);
    if (kept)
        pages_end(request, pages, in.offset, in.size);
    else
        client_pages_give(pages);
    return result;
}

int fuse_op_write(struct fuse_request *request)
{
    struct fuse_write_in in;
    struct client_file *file;
    struct fuse_passage passage;
    int result = take_file(request, &in, sizeof in, &file);
    if (result < 0)
        return result;
    const uint8_t *bytes = reader_take(&request->args, in.size);
    if (!bytes || in.size > FUSE_IO_MAX)
        return -EPROTO;
    if (!(in.write_flags & FUSE_WRITE_CACHE))
        fuse_latch_passed(request, request->head.nodeid);
    list_init(&passage.link);
    if (!is_direct(file, &in) ||
        ((leaves_pages(file, &in) || client_file_is_mixed(file)) && !(in.flags & O_APPEND)))
        fuse_passage_begin(request, &passage,
                           in.write_flags & FUSE_WRITE_CACHE ? FUSE_PASS_WRITEBACK
                           : is_direct(file, &in)            ? FUSE_PASS_DIRECT
                                                             : FUSE_PASS_WRITE,
                           in.offset, slice_of(bytes, in.size));
    result = serve_write(request, file, in, bytes, &passage);
    fuse_passage_end(request->front, &passage);
    return result;
}

/* close(2). Writes are answered when they are done, and servers ask for the rest when they need it
 * (client_serve_recall): only locks are left to wait for. */
int fuse_op_flush(struct fuse_request *request)
{
    struct fuse_flush_in in;
    struct client_file *file;
    int result = take_file(request, &in, sizeof in, &file);
    if (result < 0)
        return result;
    if (client_has_locks(file, in.lock_owner) && fuse_caller_exits(request))
        fuse_patience_ends(request);
    result = client_file_error(file);
    client_unlock(file, in.lock_owner);
    if (client_file_access(file) & META_WRITES) { /* Z3 in latch.c */
        fuse_latch_await(request);
        fuse_visit_await(request->front, request->head.nodeid);
    }
    file = fuse_handle_find(&request->front->handles, in.fh); /* the program may have died */
    if (file)
        client_locks_may_end(file);
    return reply_empty(request, result);
}

int fuse_op_fsync(struct fuse_request *request)
{
    struct fuse_fsync_in in;
    struct client_file *file;
    int result = take_file(request, &in, sizeof in, &file);
    if (result == 0)
        result =
            (in.fsync_flags & FUSE_FSYNC_FDATASYNC) ? client_fdatasync(file) : client_fsync(file);
    if (result == 0 && !request->replied)
        fuse_tail_synced(request, file);
    return reply_empty(request, result);
}

static may_yield void secure_tail(struct fuse_request *request, const struct client_file *file,
                                  uint64_t zeroed_to)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    fuse_tail_secure(request, &attr, zeroed_to);
}

/* The kernel zeroes a hole in its pages after our answer (T4 in tail.c). */
static may_yield int make_hole(struct fuse_request *request, struct client_file *file,
                               const struct fuse_fallocate_in *in)
{
    struct client_inode *pages = NULL;
    struct fuse_passage hole;
    const uint64_t end = in->offset + MIN(in->length, META_FILE_SIZE_MAX);
    int result = client_file_is_mixed(file) ? client_pages_take(file, 0, 0, &pages) : 0;
    client_pages_give(pages); /* the write lease is ours alone now */
    fuse_hole_begin(request, &hole, in->offset, end);
    if (result == 0)
        result = client_fallocate(file, in->mode, in->offset, in->length);
    if (result == 0 && !request->replied)
        fuse_latch(request, hole.span.ino);
    if (result == 0 && !request->replied && client_file_is_mixed(file))
        fuse_hole_mend(request, &hole);
    fuse_passage_end(request->front, &hole);
    return result;
}

int fuse_op_fallocate(struct fuse_request *request)
{
    struct fuse_fallocate_in in;
    struct client_file *file;
    int result = take_file(request, &in, sizeof in, &file);
    if (result < 0)
        return result;
    fuse_latch_passed(request, request->head.nodeid);
    if (in.mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE))
        result = make_hole(request, file, &in);
    else
        result = client_fallocate(file, in.mode, in.offset, in.length);
    if (request->replied) /* W2 in patience.c */
        return result;
    if (result == 0)
        secure_tail(request, file, in.mode & FALLOC_FL_KEEP_SIZE ? 0 : in.offset + in.length);
    if (result == 0 && !(in.mode & FALLOC_FL_KEEP_SIZE))
        fuse_note_end(request->front, request->head.nodeid, in.offset + in.length);
    if (result == 0)
        result = fuse_disarm(request, file);
    return reply_empty(request, result);
}

/* Does a copy of so many bytes leave others in the pages that it touches? */
static bool shares_pages(const struct client_file *to, uint64_t offset, uint64_t bytes)
{
    const uint64_t page = (uint64_t)getpagesize(), end = offset + bytes;
    struct wire_attr attr;
    client_file_attr(to, &attr);
    return offset % page != 0 || (end % page != 0 && end < attr.size);
}

/* With our answer the kernel drops its pages of the target, also those that were copied in part.
 * What a program has stored into the rest of them meanwhile, through a mapping, would be lost
 * (__fuse_copy_file_range). If one may have done so, the kernel has to copy by itself. */
static may_yield int copy_safely(struct fuse_request *request, struct client_file *from,
                                 struct client_file *to, const struct fuse_copy_file_range_in *in)
{
    if (client_file_is_mixed(to) && shares_pages(to, in->off_out, in->len))
        return -EOPNOTSUPP;
    const int copied = client_copy(from, in->off_in, to, in->off_out, in->len);
    if (request->replied) /* W2 in patience.c */
        return -ERR_CANCELED;
    if (copied <= 0 || !shares_pages(to, in->off_out, (uint64_t)copied))
        return copied;
    if (client_file_is_mixed(to))
        return -EOPNOTSUPP;
    fuse_latch(request, in->nodeid_out);
    return copied;
}

/* The kernel writes its pages of both ranges before it asks. */
int fuse_op_copy(struct fuse_request *request)
{
    struct fuse_copy_file_range_in in;
    struct client_file *from, *to;
    int result = take_file(request, &in, sizeof in, &from);
    if (result == 0)
        result = find_file(request, in.fh_out, in.nodeid_out, &to);
    if (result < 0)
        return result;
    fuse_latch_passed(request, in.nodeid_out);
    result = fuse_disarm(request, to);
    if (result == 0)
        result = copy_safely(request, from, to, &in);
    if (result < 0)
        return result;
    const uint32_t copied = (uint32_t)result;
    secure_tail(request, to, in.off_out);
    fuse_note_end(request->front, in.nodeid_out, in.off_out + copied);
    result = fuse_disarm(request, to); /* it may bring news, as a write does */
    const struct fuse_handle *row = fuse_handle_row(&request->front->handles, in.fh_out);
    if (result == 0 && row && row->sync)
        result = client_fsync(to);
    return result < 0 ? result : fuse_reply_written(request, copied);
}
