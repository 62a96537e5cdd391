/* SPDX-License-Identifier: MIT */
/* Verbs that open files and directories. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "base/assert.h"
#include "front/fuse/owner.h"
#include "front/fuse/share.h"
#include "front/fuse/tail.h"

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

/* Direct I/O goes around the kernel's pages. Appends need it: their place is known only after
 * the write. So do files that are only written to: their pages would be locked while a write
 * waits for a lease (H5 of client/held_pages.c). And where one program reads a file that another
 * one writes, the kernel may drop a page whose new bytes are on their way here, read it again too
 * early, and go on with zeroes. What is open for both stays with pages; and so does what is
 * written to beside that, because programs may store into the same pages.
 * Before Linux 6.6, mmap with MAP_SHARED fails on a descriptor for direct I/O. So there all
 * that can be read, and thus mapped, stays with pages. */
static bool is_for_direct(const struct fuse_front *front, const struct client_file *file,
                          uint32_t flags)
{
    uint32_t mode = flags & O_ACCMODE;
    bool alone = mode == O_WRONLY && !client_file_beside(file, CLIENT_USE_WRITE);
    bool beside = mode == O_RDONLY && client_file_beside_writer(file);
    bool wanted =
        (flags & O_APPEND) || alone || beside || ((flags & O_DIRECT) && front->direct_maps);
    /* Access mode 3 neither reads nor writes, so it has no use, and gets no ring. */
    return wanted && mode != O_ACCMODE && (front->direct_maps || mode == O_WRONLY);
}

static void open_encode(const struct fuse_request *request, struct client_file *file,
                        uint32_t flags, struct fuse_open_out *ret_open)
{
    struct fuse_front *front = request->front;
    /* Other writes that overlap must not mix, and Linux cuts them into requests. */
    const bool parallel =
        (flags & O_DIRECT) && fuse_features_use(&front->features, FUSE_FEATURE_PARALLEL_WRITES);
    *ret_open = (struct fuse_open_out){
        .fh = fuse_handle_add(&front->handles, file),
        .open_flags = parallel ? FOPEN_PARALLEL_DIRECT_WRITES : 0,
    };
    const uint32_t mode = flags & O_ACCMODE;
    if (is_for_direct(front, file, flags)) {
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
    if (client_pages_same(file) && (mode != O_RDONLY || !reads_again(request, file)))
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
    /* The open was judged, but only that of a writer has looked for a program that runs. */
    cred.access = cred.access & META_BY_PROGRAM ? 0 : META_WRITES | META_BY_PROGRAM;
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
 * opens that file. With pins the kernel has no old names, and may have come by /proc/self/fd. */
static bool replaced(const struct fuse_front *front, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.nlink == 0 && client_file_only(file) &&
           !fuse_features_use(&front->features, FUSE_FEATURE_PINS);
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
    if ((access & (META_WRITES | META_EXECS)) && (flags & O_ACCMODE) != O_ACCMODE)
        access |= META_BY_PROGRAM; /* only these descriptors exclude others */
    if (flags & O_TRUNC)
        access |= META_WRITES;
    return flags & O_APPEND ? access | META_APPENDS : access;
}

static bool is_only_user(const struct client_file *file)
{
    for (enum client_use use = CLIENT_USE_READ; use < CLIENT_USES; use++) {
        if (client_file_beside(file, use))
            return false;
    }
    return true;
}

/* The ranks of a job open one file at once. If the kernel dropped old pages for each of them (K10
 * in client/known.c), a late one would wait for the reads of the others, and drop what they bring.
 * So the first open has the pages dropped before its answer, and the others wait for that. Nobody
 * reads yet, so the drop is short. True: the kernel may keep its pages now. */
static may_yield bool renew_pages(struct fuse_request *request, struct client_file *file)
{
    if (is_only_user(file)) {
        fuse_drop_for_open(request);
        client_pages_renewed(file);
    }
    fuse_await_open_drops(request);
    return client_pages_same(file);
}

static may_yield void open_large(struct fuse_request *request, struct client_file *file,
                                 struct fuse_open_out *out)
{
    if (out->open_flags & FOPEN_KEEP_CACHE) { /* the open counts as a read */
        const struct file_time before =
            client_access_time(request->front->client, request->head.nodeid);
        client_read_elsewhere(file);
        fuse_was_read(request, before);
    } else if (!(out->open_flags & FOPEN_DIRECT_IO) && renew_pages(request, file)) {
        out->open_flags |= FOPEN_KEEP_CACHE;
    }
}

/* The kernel has asked for the attributes just before, unless the mount is relaxed. There the open
 * may be the first to learn of a greater size. sendfile and mappings would not ask for it. */
static may_yield int tell_opened(struct fuse_request *request, const struct client_file *file)
{
    struct client *client = request->front->client;
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const bool told = client_told(client, &attr, request->begun_ns);
    fuse_note_open(request->front, file, told);
    if (!told)
        fuse_forget_attr(request, attr.ino);
    const bool is_relaxed = client_options_of(client)->believe_ns > 0;
    return is_relaxed && client_has_grown(client, attr.ino) ? fuse_bring_size(request) : 0;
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
    fuse_sure_opens(request);
    const struct fuse_judged judged = fuse_judged_of(request);
    fuse_owner_opens(request, judged);
    result = client_open(request->front->client, &request->cred, request->head.nodeid, &file);
    result = fuse_owner_opened(request, result);
    if (result < 0)
        fuse_again_end(request);
    if (result == -ESTALE)
        fuse_forget_attr(request, request->head.nodeid);
    if (result < 0)
        return result;
    if (!held && replaced(request->front, file))
        result = -ESTALE;
    else if (request->replied) /* interrupted */
        result = -ERR_CANCELED;
    fuse_again_end(request);
    if (result == 0)
        result = tell_opened(request, file);
    if (result < 0) {
        (void)client_release(file);
        return result;
    }
    struct fuse_open_out out;
    if ((in.flags & O_ACCMODE) == O_RDWR)
        client_file_will_mix(file);
    open_encode(request, file, in.flags, &out);
    fuse_keep_file(&request->front->handles, request->head.unique, &out);
    fuse_opener_note(request, out.fh, judged);
    if ((in.flags & O_ACCMODE) == O_RDWR) {
        fuse_latch_await(request);                               /* Z2 in latch.c */
        fuse_await_growth(request->front, request->head.nodeid); /* G3 in sizes.c */
    }
    if ((in.flags & O_ACCMODE) == O_RDONLY && is_large(file))
        open_large(request, file, &out);
    result = fuse_reply(request, &out, sizeof out);
    return result < 0 ? open_undo(request, out.fh, result) : 0;
}

/* A file that was made, or that CREATE found. */
static may_yield int reply_created(struct fuse_request *request, const struct fuse_create_in *in,
                                   struct slice name, struct client_file *file)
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
    fuse_entry_encode(request, name, &attr, &out.entry);
    open_encode(request, file, in->flags, &out.open);
    fuse_keep_file(&request->front->handles, request->head.unique, &out.open);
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
    return reply_created(request, &in, place.name, file);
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
    return result < 0 ? result : reply_created(request, &in, (struct slice){0}, file);
}

/* It is registered like a file, so that it stays usable when it is removed. Offsets say where a
 * listing goes on. */
int fuse_op_opendir(struct fuse_request *request)
{
    struct client_file *file = client_pin(request->front->client, request->head.nodeid);
    struct fuse_open_out out = {.fh = fuse_handle_add(&request->front->handles, file)};
    fuse_keep_file(&request->front->handles, request->head.unique, &out);
    fuse_acl_watch(request->front, request->head.nodeid);
    int result = fuse_reply(request, &out, sizeof out);
    return result < 0 ? open_undo(request, out.fh, result) : 0;
}
