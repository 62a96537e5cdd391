/* SPDX-License-Identifier: MIT */
/* Verbs on open files. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/plant.h"
#include "client/client_volume.h"
#include "front/fuse/owner.h"
#include "front/fuse/share.h"
#include "front/fuse/short_read.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

/* ---- handles ----------------------------------------------------------------------------- */

/* Arguments that speak of an open file begin with its handle. */
#define BEGINS_WITH_HANDLE(type) static_assert(offsetof(type, fh) == 0, "the handle comes first")
BEGINS_WITH_HANDLE(struct fuse_release_in);
BEGINS_WITH_HANDLE(struct fuse_read_in);
BEGINS_WITH_HANDLE(struct fuse_write_in);
BEGINS_WITH_HANDLE(struct fuse_flush_in);
BEGINS_WITH_HANDLE(struct fuse_fsync_in);
BEGINS_WITH_HANDLE(struct fuse_fallocate_in);
BEGINS_WITH_HANDLE(struct fuse_lseek_in);
static_assert(offsetof(struct fuse_copy_file_range_in, fh_in) == 0, "the handle comes first");

static bool closes(const struct fuse_request *request)
{
    return request->head.opcode == FUSE_FLUSH || request->head.opcode == FUSE_RELEASE;
}

/* The file may not be ready for the client's verbs yet. */
static int file_of(const struct fuse_request *request, uint64_t fh, uint64_t ino,
                   struct client_file **ret_file)
{
    struct client_file *file = fuse_handle_find(&request->front->handles, fh);
    if (!file || client_file_ino(file) != ino)
        return -EBADF;
    if (!closes(request) && client_lock_lost(file))
        return -EIO;
    *ret_file = file;
    return 0;
}

static may_yield int find_file(const struct fuse_request *request, uint64_t fh, uint64_t ino,
                               struct client_file **ret_file)
{
    int result = file_of(request, fh, ino, ret_file);
    if (result < 0 || request->head.opcode == FUSE_FLUSH) /* it needs no server, but for locks */
        return result;
    result = client_file_ready(*ret_file);
    return closes(request) ? 0 : result; /* the kernel does not ask again */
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

/* ---- closing ----------------------------------------------------------------------------- */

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
    client_pages_renewed(file);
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

/* All that a READ may have to ask servers for, before it can have bytes. It is parked meanwhile. */
static may_yield int take_pages(struct fuse_request *request, const struct fuse_read_in *in,
                                struct client_file **ret_file, struct client_inode **ret_pages)
{
    const int result = find_file(request, in->fh, request->head.nodeid, ret_file);
    if (result < 0)
        return result;
    client_pages_renewed(*ret_file);
    client_file_quiet(*ret_file, in->flags & O_NOATIME); /* F_SETFL may have changed it */
    if (!(in->read_flags & FUSE_READ_LOCKOWNER))         /* only a direct read names one */
        client_pages_read(*ret_file);
    return client_pages_take(*ret_file, in->offset, in->size, ret_pages);
}

int fuse_op_read(struct fuse_request *request)
{
    struct fuse_read_in in;
    struct client_file *file;
    struct client_inode *pages;
    struct client_data data;
    struct fuse_passage passage;
    struct fuse_short ending = {0};
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    if (in.size > FUSE_IO_MAX)
        return -EINVAL;
    fuse_passage_begin(request, &passage, FUSE_PASS_READ, in.offset,
                       (struct slice){.bytes = in.size});
    if (!(in.read_flags & FUSE_READ_LOCKOWNER))
        fuse_read_parks(request->front, &passage);
    result = take_pages(request, &in, &file, &pages);
    passage.parked = false;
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
        if (data.bytes < in.size && !(in.read_flags & FUSE_READ_LOCKOWNER))
            fuse_note_short(request->front, file, in.offset + data.bytes);
        if (!(in.read_flags & FUSE_READ_LOCKOWNER) && client_file_is_mixed(file))
            fuse_growth_show(request, in.offset + data.bytes);
        if (!(in.read_flags & FUSE_READ_LOCKOWNER))
            fuse_tail_filled(request, in.offset, in.size);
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

/* The kernel counts an append from its own end. A writeback may have zeroed other mounts' bytes
 * there, so the drop begins at that end (T8 in tail.c). */
static may_yield void drop_pages(struct fuse_request *request, const struct client_file *file,
                                 const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    uint64_t appended_at = attr.size - MIN(attr.size, (uint64_t)in->size);
    const uint64_t from = in->flags & O_APPEND ? MIN(appended_at, in->offset) : in->offset;
    fuse_forget_pages(request, attr.ino, from, 0);
}

static may_yield int write_part(struct fuse_request *request, struct client_file *file,
                                struct fuse_write_in *in, struct buf_slice data)
{
    if (in->write_flags & FUSE_WRITE_CACHE)
        return fuse_tail_write_back(request, file, in->offset, data);
    struct client_part part = fuse_part_begins(request, file, in, is_direct(file, in));
    int result =
        fuse_append_asks(request, in) ? 1 : client_write_alone(file, in->offset, data, &part);
    if (result != 1)
        return result;
    const bool appends = fuse_append_of(request, file, in, is_direct(file, in), &part);
    in->flags = appends ? in->flags | O_APPEND : in->flags & ~(uint32_t)O_APPEND;
    struct fuse_edit edit;
    fuse_edit_begins(request, &edit, request->head.nodeid);
    result = appends ? client_append(file, data, part.more)
                     : client_write_part(file, in->offset, data, &part);
    fuse_edit_ends(&edit);
    if (appends && result >= 0 && !PLANT(FUSE_APPEND_MISCOUNTED))
        client_growth_missed(file, in->offset + in->size);
    return result;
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

/* Begins the drop if the write leaves pages behind, or makes the file longer. Answers about the
 * file wait until the caller ends it. */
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
                                 struct fuse_passage *passage, struct fuse_passage *last_page)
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
    fuse_passage_end(request->front, last_page);
    const bool written = result >= 0, misplaced = written && is_misplaced(file, &in);
    if (written)
        result = follow_write(request, file, &in);
    bool kept = client_file_used(file) != CLIENT_USE_DIRECT; /* by the kernel */
    /* Before any drop: it may wait for a read that needs our lease (H5 of client/held_pages.c). */
    struct client_inode *pages = client_pages_use(file);
    fuse_tail_mend(request, &in, zeroed);
    if (by_pages && written)
        fuse_tail_filled(request, in.offset, in.size);
    if (misplaced)
        drop_misplaced(request, &in);
    const bool doubts = by_pages && written && !misplaced && fuse_passage_mend(request, passage);
    fuse_passage_end(request->front, passage);
    if (written && !(in.write_flags & FUSE_WRITE_CACHE)) /* a READ may have brought a cut */
        (void)fuse_growth_begins(request, in.offset + in.size);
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

/* Its passage begins before any wait. An earlier daemon may have taken the bytes, and a writeback
 * with old ones would undo that. */
int fuse_op_write(struct fuse_request *request)
{
    struct fuse_write_in in;
    struct client_file *file;
    struct fuse_passage passage, last_page;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = file_of(request, in.fh, request->head.nodeid, &file);
    if (result < 0)
        return result;
    const uint8_t *bytes = reader_take(&request->args, in.size);
    if (!bytes || in.size > FUSE_IO_MAX)
        return -EPROTO;
    const enum fuse_passage_kind kind = in.write_flags & FUSE_WRITE_CACHE ? FUSE_PASS_WRITEBACK
                                        : is_direct(file, &in)            ? FUSE_PASS_DIRECT
                                                                          : FUSE_PASS_WRITE;
    if (kind != FUSE_PASS_WRITEBACK)
        fuse_latch_passed(request, request->head.nodeid);
    list_init(&passage.link);
    list_init(&last_page.link);
    if (kind != FUSE_PASS_DIRECT || !(in.flags & O_APPEND)) /* pages may come while it waits */
        fuse_passage_begin(request, &passage, kind, in.offset, slice_of(bytes, in.size));
    if (kind == FUSE_PASS_WRITE)
        fuse_write_parks(request, &passage, &last_page);
    if (kind != FUSE_PASS_WRITEBACK)
        fuse_stragglers_await(request->front, request->head.nodeid, FUSE_CHANGES_PAGES);
    if (kind == FUSE_PASS_DIRECT)
        fuse_tail_before_direct(request);
    result = find_file(request, in.fh, request->head.nodeid, &file);
    if (result == 0)
        result = serve_write(request, file, in, bytes, &passage, &last_page);
    fuse_passage_end(request->front, &last_page);
    fuse_passage_end(request->front, &passage);
    return result;
}

/* A thread that was killed in close_range(2) goes on with all its descriptors before it exits. */
static bool is_dying(const struct fuse_request *request)
{
    return fuse_caller_exits(request) ||
           (fuse_is_cut_off(request->front) && fuse_caller_wish(request) == FUSE_KILLED);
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
    if (client_has_locks(file, in.lock_owner) && is_dying(request))
        fuse_patience_ends(request);
    result = client_file_error(file);
    client_unlock(file, in.lock_owner);
    if (client_file_access(file) & META_WRITES)
        fuse_latch_closes(request);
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

int fuse_op_syncfs(struct fuse_request *request)
{
    return reply_empty(request, client_sync_all(request->front->client));
}

static may_yield void secure_tail(struct fuse_request *request, const struct client_file *file,
                                  uint64_t zeroed_to)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    fuse_tail_secure(request, &attr, zeroed_to);
}

static bool is_hole(const struct fuse_fallocate_in *in)
{
    return in->mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE);
}

static uint64_t end_of(const struct fuse_fallocate_in *in)
{
    return in->offset + MIN(in->length, META_FILE_SIZE_MAX);
}

/* The kernel zeroes a hole in its pages after our answer (T4 in tail.c). */
static may_yield int make_hole(struct fuse_request *request, struct client_file *file,
                               const struct fuse_fallocate_in *in)
{
    struct client_inode *pages = NULL;
    struct fuse_passage hole;
    int result = client_file_is_mixed(file) ? client_pages_take(file, 0, 0, &pages) : 0;
    client_pages_give(pages); /* the write lease is ours alone now */
    fuse_hole_begin(request, &hole, in->offset, end_of(in));
    if (result == 0)
        result = client_fallocate(file, in->mode, in->offset, in->length);
    if (result == 0 && !request->replied)
        fuse_latch(request, hole.span.ino);
    if (result == 0 && !request->replied && client_file_is_mixed(file))
        fuse_hole_mend(request, &hole);
    fuse_passage_end(request->front, &hole);
    return result;
}

static may_yield int allocate(struct fuse_request *request, const struct fuse_fallocate_in *in,
                              struct client_file **ret_file)
{
    struct fuse_edit edit;
    int result = find_file(request, in->fh, request->head.nodeid, ret_file);
    if (result < 0)
        return result;
    fuse_latch_passed(request, request->head.nodeid);
    fuse_edit_begins(request, &edit, request->head.nodeid);
    result = is_hole(in) ? make_hole(request, *ret_file, in)
                         : client_fallocate(*ret_file, in->mode, in->offset, in->length);
    fuse_edit_ends(&edit);
    return result;
}

static may_yield int serve_fallocate(struct fuse_request *request, struct fuse_fallocate_in in)
{
    struct fuse_passage made;
    struct client_file *file = NULL;
    list_init(&made.link);
    if (request->again && is_hole(&in) && !PLANT(FUSE_HOLE_FORGOTTEN))
        fuse_hole_resume(request, &made, in.offset, end_of(&in));
    int result = allocate(request, &in, &file);
    fuse_passage_end(request->front, &made);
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

int fuse_op_fallocate(struct fuse_request *request)
{
    struct fuse_fallocate_in in;
    struct fuse_setter setter;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    fuse_setter_begins(request->front, &setter,
                       in.mode & FALLOC_FL_KEEP_SIZE ? 0 : request->head.nodeid);
    result = serve_fallocate(request, in);
    fuse_setter_ends(&setter);
    return result;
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
    struct fuse_edit edit;
    fuse_edit_begins(request, &edit, in->nodeid_out);
    const int copied = client_copy(from, in->off_in, to, in->off_out, in->len);
    fuse_edit_ends(&edit);
    if (request->replied) /* W2 in patience.c */
        return -ERR_CANCELED;
    if (copied <= 0 || !shares_pages(to, in->off_out, (uint64_t)copied))
        return copied;
    if (client_file_is_mixed(to))
        return -EOPNOTSUPP;
    fuse_latch(request, in->nodeid_out);
    return copied;
}

static may_yield int serve_copy(struct fuse_request *request, struct client_file *from,
                                struct client_file *to, const struct fuse_copy_file_range_in *in)
{
    int result = fuse_disarm(request, to);
    if (result == 0)
        result = copy_safely(request, from, to, in);
    if (result < 0)
        return result;
    const uint32_t copied = (uint32_t)result;
    secure_tail(request, to, in->off_out);
    if (in->off_out + copied > fuse_sure_size(request->front, in->nodeid_out))
        fuse_latch_adds(request, in->nodeid_out);
    fuse_note_end(request->front, in->nodeid_out, in->off_out + copied);
    result = fuse_disarm(request, to); /* it may bring news, as a write does */
    const struct fuse_handle *row = fuse_handle_row(&request->front->handles, in->fh_out);
    if (result == 0 && row && row->sync)
        result = client_fsync(to);
    return result < 0 ? result : fuse_reply_written(request, copied);
}

/* The kernel writes its pages of both ranges before it asks. */
int fuse_op_copy(struct fuse_request *request)
{
    struct fuse_copy_file_range_in in;
    struct client_file *from, *to;
    struct fuse_setter setter;
    int result = take_file(request, &in, sizeof in, &from);
    if (result == 0)
        result = find_file(request, in.fh_out, in.nodeid_out, &to);
    if (result < 0)
        return result;
    fuse_latch_passed(request, in.nodeid_out);
    fuse_setter_begins(request->front, &setter, in.nodeid_out);
    result = serve_copy(request, from, to, &in);
    fuse_setter_ends(&setter);
    return result;
}
