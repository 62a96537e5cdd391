/* SPDX-License-Identifier: MIT */
/* An external I/O engine for fio, on libclaudefs. README.md says how to build and use it.
 *
 * Each job has a connection of its own. With iodepth=1 it makes plain calls. With more, it uses a
 * ring, in which fio's buffers are registered.
 *
 * E1. fio makes no files for an engine without a disk. So a job that reads fills its files first,
 *     under a lock, since jobs may share them. Reads of holes would measure nothing.
 * E2. A sync or a trim covers the writes before it. So it waits until the ring is empty. */
#include <claudefs.h>
#include <linux/falloc.h>

#include "fio.h"
#include "optgroup.h"

struct options {
    void *job; /* fio wants this place for itself */
    char *cluster;
    char *key;
    char *root;
    unsigned int no_times;
    unsigned int stale_ms;
};

#define OPTION(field, kind, text)                                                                  \
    {.name = "cfs_" #field,                                                                        \
     .lname = "ClaudeFS " #field,                                                                  \
     .type = kind,                                                                                 \
     .help = text,                                                                                 \
     .off1 = offsetof(struct options, field),                                                      \
     .category = FIO_OPT_C_ENGINE,                                                                 \
     .group = FIO_OPT_G_INVALID}

static struct fio_option options[] = {
    OPTION(cluster, FIO_OPT_STR_STORE, "Addresses, or the directory of a demo (this user's)"),
    OPTION(key, FIO_OPT_STR_STORE, "The file of a key (this user's keys)"),
    OPTION(root, FIO_OPT_STR_STORE, "The directory of the cluster in which the files are (/)"),
    OPTION(no_times, FIO_OPT_BOOL, "Most overwrites change no times (0)"),
    OPTION(stale_ms, FIO_OPT_INT, "Reads may miss what others have done for so long (0)"),
    {0},
};

struct job {
    struct cfs *fs;
    struct cfs_ring *ring; /* NULL: plain calls */
    uint32_t buffer;
    int waiting; /* requests that are not submitted yet */
    int under_way;
    struct cfs_request *requests;
    struct cfs_completion *completions;
};

static int fail(struct thread_data *td, int64_t result, const char *what, const char *name)
{
    log_err("claudefs: cannot %s %s: %s\n", what, name, strerror((int)-result));
    td_verror(td, (int)-result, what);
    return 1;
}

/* ---- the connection -------------------------------------------------------------------------- */

static struct cfs *connect_job(struct thread_data *td)
{
    const struct options *given = td->eo;
    const struct cfs_options wanted = {
        .size = sizeof wanted,
        .flags = (given->no_times ? CFS_NOTIMES : 0) | (given->stale_ms ? CFS_STALE : 0),
        .key = given->key,
        .root = given->root,
        .stale_ms = given->stale_ms,
    };
    struct cfs *fs;
    const int result = cfs_connect(given->cluster, &wanted, &fs);
    if (result == 0)
        return fs;
    log_err("claudefs: %s\n", cfs_connect_error());
    td_verror(td, -result, "cfs_connect");
    return NULL;
}

/* A job that names no size takes that of its files. This runs before the job's process exists. */
static int engine_setup(struct thread_data *td)
{
    struct fio_file *file;
    unsigned int index;
    int failed = 0;
    if (td->o.size || td->o.file_size_low)
        return 0;
    struct cfs *fs = connect_job(td);
    if (!fs)
        return 1;
    for_each_file(td, file, index)
    {
        struct cfs_stat found;
        const int result = cfs_stat(fs, file->file_name, &found);
        if (result == 0)
            file->real_file_size = found.size;
        else
            failed = fail(td, result, "find the size of", file->file_name);
    }
    (void)cfs_disconnect(fs); /* nothing was written */
    return failed;
}

static int engine_init(struct thread_data *td)
{
    if (td->o.iodepth > 1 && td_max_bs(td) > CFS_IO_MAX) {
        log_err(
            "claudefs: a request of a ring has 4 MiB at most: take a smaller bs, or iodepth=1\n");
        return EINVAL;
    }
    struct job *job = td->io_ops_data = calloc(1, sizeof *job);
    if (!job)
        return ENOMEM;
    job->requests = calloc(td->o.iodepth, sizeof job->requests[0]);
    job->completions = calloc(td->o.iodepth, sizeof job->completions[0]);
    if (!job->requests || !job->completions)
        return ENOMEM;
    job->fs = connect_job(td);
    if (!job->fs)
        return td->error;
    return td->o.iodepth > 1 ? -cfs_ring_new(job->fs, td->o.iodepth, 0, &job->ring) : 0;
}

static void engine_cleanup(struct thread_data *td)
{
    struct job *job = td->io_ops_data;
    if (!job)
        return;
    if (job->ring)
        (void)cfs_ring_free(job->ring); /* it has no errors here */
    if (job->fs)
        (void)cfs_disconnect(job->fs); /* fio has closed the files, and has heard their errors */
    free(job->requests);
    free(job->completions);
    free(job);
}

/* ---- files ----------------------------------------------------------------------------------- */

/* E1. The descriptor's close ends the lock. */
static int64_t fill(struct thread_data *td, struct cfs *fs, int fd, uint64_t end)
{
    const struct cfs_lock lock = {.type = F_WRLCK, .flags = CFS_LOCK_FLOCK};
    struct cfs_stat found;
    int64_t result = cfs_setlock(fs, fd, &lock, -1);
    if (result == 0)
        result = cfs_fstat(fs, fd, &found);
    if (result < 0)
        return result;
    void *data = malloc(CFS_IO_MAX);
    if (!data)
        return -ENOMEM;
    for (uint64_t at = found.size; result >= 0 && at < end && !td->terminate; at += result) {
        const size_t bytes = min(end - at, (uint64_t)CFS_IO_MAX);
        fill_io_buffer(td, data, bytes, bytes);
        result = cfs_pwrite(fs, fd, data, bytes, (int64_t)at);
    }
    free(data);
    return result < 0 ? result : cfs_fsync(fs, fd);
}

static int lay_out(struct thread_data *td, struct cfs *fs, const struct fio_file *file)
{
    const uint64_t end = file->file_offset + file->io_size;
    struct cfs_stat found;
    if (!td_read(td) || read_only ||
        (cfs_stat(fs, file->file_name, &found) == 0 && found.size >= end))
        return 0;
    const int fd =
        cfs_open(fs, file->file_name, O_WRONLY | (td->o.allow_create ? O_CREAT : 0), 0644);
    const int64_t result = fd < 0 ? fd : fill(td, fs, fd, end);
    if (fd >= 0)
        (void)cfs_close(fs, fd); /* the fsync has told */
    return result < 0 ? fail(td, result, "lay out", file->file_name) : 0;
}

/* The clock of the job does not run yet. With create_serialize=0 its sizes are not known yet. */
static int engine_post_init(struct thread_data *td)
{
    struct job *job = td->io_ops_data;
    struct fio_file *file;
    unsigned int index;
    for_each_file(td, file, index)
    {
        if (td->o.create_serialize && lay_out(td, job->fs, file))
            return 1;
    }
    /* A mapped file may be on ClaudeFS: the library must not use that itself. */
    if (!job->ring || !td->orig_buffer || td->o.mmapfile)
        return 0;
    const int buffer = cfs_ring_register(job->ring, td->orig_buffer, td->orig_buffer_size, 0);
    job->buffer = buffer > 0 ? (uint32_t)buffer : 0;
    return buffer < 0 ? fail(td, buffer, "register", "the buffers") : 0;
}

static int fd_of(const struct fio_file *file)
{
    return (int)(intptr_t)FILE_ENG_DATA(file);
}

static int engine_open(struct thread_data *td, struct fio_file *file)
{
    const struct job *job = td->io_ops_data;
    const bool writes = (td_write(td) || td_trim(td)) && !read_only;
    const int flags =
        writes ? O_RDWR | (td->o.allow_create ? O_CREAT : 0) | td->o.sync_io : O_RDONLY;
    if (!td->o.create_serialize && lay_out(td, job->fs, file))
        return 1;
    const int fd = cfs_open(job->fs, file->file_name, (uint64_t)flags, 0644);
    if (fd < 0)
        return fail(td, fd, "open", file->file_name);
    FILE_SET_ENG_DATA(file, (void *)(intptr_t)fd);
    return 0;
}

static int engine_close(struct thread_data *td, struct fio_file *file)
{
    const struct job *job = td->io_ops_data;
    const int result = cfs_close(job->fs, fd_of(file));
    FILE_SET_ENG_DATA(file, NULL);
    return result < 0 ? fail(td, result, "close", file->file_name) : 0;
}

static int engine_unlink(struct thread_data *td, struct fio_file *file)
{
    const struct job *job = td->io_ops_data;
    return job && job->fs ? -cfs_unlink(job->fs, file->file_name) : ENOTCONN;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void settle(struct io_u *unit, int64_t result)
{
    if (result < 0)
        unit->error = (int)-result;
    else if (unit->ddir == DDIR_READ || unit->ddir == DDIR_WRITE)
        unit->resid = unit->xfer_buflen - (uint64_t)result;
}

static void stamp(struct thread_data *td, struct io_u *unit)
{
    if (!fio_fill_issue_time(td))
        return;
    fio_gettime(&unit->issue_time, NULL);
    td->last_issue = unit->issue_time;
}

static int64_t call(struct cfs *fs, const struct io_u *unit)
{
    const int fd = fd_of(unit->file);
    const int64_t offset = (int64_t)unit->offset;
    switch (unit->ddir) {
    case DDIR_READ:
        return cfs_pread(fs, fd, unit->xfer_buf, unit->xfer_buflen, offset);
    case DDIR_WRITE:
        return cfs_pwrite(fs, fd, unit->xfer_buf, unit->xfer_buflen, offset);
    case DDIR_TRIM:
        return cfs_fallocate(fs, fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                             (int64_t)unit->xfer_buflen);
    case DDIR_SYNC:
        return cfs_fsync(fs, fd);
    case DDIR_DATASYNC:
        return cfs_fdatasync(fs, fd);
    default:
        return -EOPNOTSUPP;
    }
}

static enum fio_q_status engine_queue(struct thread_data *td, struct io_u *unit)
{
    struct job *job = td->io_ops_data;
    fio_ro_check(td, unit);
    if (job->ring && (unit->ddir == DDIR_READ || unit->ddir == DDIR_WRITE)) {
        job->requests[job->waiting++] = (struct cfs_request){
            .op = unit->ddir == DDIR_READ ? CFS_OP_READ : CFS_OP_WRITE,
            .fd = fd_of(unit->file),
            .tag = (uintptr_t)unit,
            .data = unit->xfer_buf,
            .bytes = unit->xfer_buflen,
            .offset = (int64_t)unit->offset,
            .buffer = job->buffer,
        };
        return FIO_Q_QUEUED;
    }
    if (job->waiting + job->under_way > 0) /* E2 */
        return FIO_Q_BUSY;
    stamp(td, unit);
    settle(unit, call(job->fs, unit));
    io_u_mark_submit(td, 1);
    io_u_mark_complete(td, 1);
    return FIO_Q_COMPLETED;
}

/* The ring has as many entries as fio has requests, so it takes them all. */
static int engine_commit(struct thread_data *td)
{
    struct job *job = td->io_ops_data;
    if (job->waiting == 0)
        return 0;
    for (int i = 0; i < job->waiting; i++) {
        struct io_u *unit = (struct io_u *)(uintptr_t)job->requests[i].tag;
        stamp(td, unit);
        if (fio_fill_issue_time(td))
            io_u_queued(td, unit);
    }
    const int taken = cfs_ring_submit(job->ring, job->requests, job->waiting);
    if (taken < 0)
        return taken;
    assert(taken == job->waiting);
    io_u_mark_submit(td, (unsigned int)taken);
    job->under_way += taken;
    job->waiting = 0;
    return 0;
}

static int engine_getevents(struct thread_data *td, unsigned int least, unsigned int most,
                            const struct timespec *timeout)
{
    struct job *job = td->io_ops_data;
    const int timeout_ms =
        timeout ? (int)(timeout->tv_sec * 1000 + timeout->tv_nsec / 1000000) : -1;
    if (!job->ring)
        return 0;
    const int count = cfs_ring_reap(job->ring, job->completions, (int)min(most, td->o.iodepth),
                                    (int)least, timeout_ms);
    job->under_way -= count > 0 ? count : 0;
    return count;
}

static struct io_u *engine_event(struct thread_data *td, int index)
{
    const struct cfs_completion *done = &((struct job *)td->io_ops_data)->completions[index];
    struct io_u *unit = (struct io_u *)(uintptr_t)done->tag;
    settle(unit, done->result);
    return unit;
}

/* fio looks for this name. */
struct ioengine_ops ioengine = {
    .name = "claudefs",
    .version = FIO_IOOPS_VERSION,
    .flags = FIO_DISKLESSIO | FIO_NODISKUTIL | FIO_NO_OFFLOAD | FIO_ASYNCIO_SETS_ISSUE_TIME,
    .setup = engine_setup,
    .init = engine_init,
    .post_init = engine_post_init,
    .cleanup = engine_cleanup,
    .open_file = engine_open,
    .close_file = engine_close,
    .unlink_file = engine_unlink,
    .queue = engine_queue,
    .commit = engine_commit,
    .getevents = engine_getevents,
    .event = engine_event,
    .options = options,
    .option_struct_size = sizeof(struct options),
};
