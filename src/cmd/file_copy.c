/* SPDX-License-Identifier: MIT */
/* claudefs cp: between local paths and the cluster, in any direction.
 *
 * Problem. Root may copy from and into directories of users, who change names there meanwhile.
 *
 * Way. A tree is copied depth first, with a stack of open directories. A directory gets its mode
 * and times when it is left, because copying into it changes them.
 *
 * Invariants.
 * C1. Only the paths of the command line follow symbolic links. Any other name is looked up in the
 *     directory that is open.
 * C2. Attributes and bytes go through one descriptor, or one inode number. So the bytes of one file
 *     never get the mode of another.
 * C3. A copy has set-id bits only for ids that its source has, too.
 * C4. A target is emptied only if it is not its source, which a mount may show under another
 *     path. */
#include <errno.h>
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/client_posix.h"
#include "cmd/files_internal.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "front/fuse/shown_ino.h"
#include "session/demo_dir.h"

enum { COPY_BYTES = 1 << 20 };

/* A place on either side. */
struct place {
    bool remote;
    const char *path;
    const char *name; /* NULL: the path is one of the command line. Else it is only for reports, */
    int dir_fd;       /* and the name is in this local directory, */
    uint64_t dir_ino; /* or in this remote one */
};

/* What was found or made at a place. */
struct node {
    struct place place;
    struct wire_attr attr;
    int fd;                   /* -1: remote */
    struct client_file *file; /* a remote regular file */
    uint64_t offset;
};

struct copied_dir {
    struct node from;
    struct node to;
    struct file_names list;
    uint32_t next; /* in list */
};

struct copy {
    struct file_job *job;
    struct buf *buf;
    struct copied_dir *dirs; /* from the top down to the one that is being copied */
    uint32_t dir_count;
    uint32_t dir_room;
    struct file_progress progress;
    int exit_code;
};

static const char *place_text(const struct place *place)
{
    return report_text("%s%s", place->remote ? "cfs:" : "", place->path);
}

static may_yield void failed(struct copy *copy, const char *verb, const struct place *place,
                             int result)
{
    const char *why = place->remote ? file_why(copy->job, place->path, result) : error_text(result);
    int exit_code = report_error(
        report_exit_code(result),
        &(struct report){.what = report_text("cannot %s %s", verb, place_text(place)), .why = why});
    if (copy->exit_code == EX_OK)
        copy->exit_code = exit_code;
}

static struct place inside(const struct node *dir, const char *name)
{
    return (struct place){dir->place.remote, file_join(dir->place.path, name),
                          report_text("%s", name), dir->fd, dir->attr.ino};
}

/* ---- local places --------------------------------------------------------------------------- */

static int local_dir(const struct place *place)
{
    return place->name ? place->dir_fd : AT_FDCWD;
}

static const char *local_name(const struct place *place)
{
    return place->name ? place->name : place->path;
}

/* C1, C2 */
static int local_open(struct node *node, int flags)
{
    const struct place *place = &node->place;
    struct stat status;
    flags |= O_CLOEXEC | (place->name ? O_NOFOLLOW : 0);
    node->fd = openat(local_dir(place), local_name(place), flags, 0600);
    if (node->fd < 0 || fstat(node->fd, &status) < 0)
        return -errno;
    node->attr = file_attr_of(&status);
    return 0;
}

/* O_PATH comes first, so that no device or FIFO is ever opened. */
static int local_open_source(struct node *node)
{
    char path[32];
    int result = local_open(node, O_PATH);
    if (result < 0 || !S_ISREG(node->attr.mode))
        return result;
    snprintf(path, sizeof path, "/proc/self/fd/%d", node->fd);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    close(node->fd);
    node->fd = fd;
    return 0;
}

static int local_list(const struct node *dir, struct file_names *ret_list)
{
    struct file_names list = {0};
    struct dirent *entry;
    int fd = openat(dir->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    DIR *stream = fdopendir(fd);
    if (!stream) {
        close(fd);
        return -ENOMEM;
    }
    while (errno = 0, (entry = readdir(stream)) != NULL) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            file_names_add(&list, entry->d_name, strlen(entry->d_name));
    }
    const int result = -errno;
    closedir(stream);
    file_names_sort(&list);
    *ret_list = list;
    return result;
}

/* ---- remote places -------------------------------------------------------------------------- */

static may_yield int remote_place(struct file_job *job, const struct place *place,
                                  struct client_place *ret_at)
{
    if (!place->name)
        return client_walk_parent(job->client, &job->cred, place->path, &ret_at->dir,
                                  &ret_at->name);
    *ret_at = (struct client_place){place->dir_ino, slice_of(place->name, strlen(place->name))};
    return 0;
}

/* C1 */
static may_yield int remote_look(struct file_job *job, struct node *node)
{
    const struct place *place = &node->place;
    if (!place->name)
        return client_walk(job->client, &job->cred, place->path, true, &node->attr);
    return client_lookup(job->client, &job->cred, place->dir_ino,
                         slice_of(place->name, strlen(place->name)), &node->attr);
}

static may_yield int remote_open_source(struct file_job *job, struct node *node)
{
    struct client_cred cred = job->cred;
    int result = -ESTALE;
    cred.access = META_READS;
    for (uint32_t i = 0; i < FILE_OPEN_TRIES && result == -ESTALE; i++) { /* replaced meanwhile */
        result = remote_look(job, node);
        if (result == 0 && S_ISREG(node->attr.mode))
            result = client_open(job->client, &cred, node->attr.ino, &node->file);
    }
    return result;
}

static may_yield int remote_make_file(struct file_job *job, struct node *node)
{
    struct client_cred cred = job->cred;
    struct client_place at;
    cred.access = META_WRITES | META_BY_PROGRAM;
    int result = remote_place(job, &node->place, &at);
    if (result == 0)
        result = client_create(job->client, &cred, &at, S_IFREG | 0600, false, &node->file);
    if (result == 0)
        client_file_attr(node->file, &node->attr);
    return result;
}

/* ---- either side ---------------------------------------------------------------------------- */

/* End with node_close, also if it could not be opened. */
static struct node node_at(const struct place *place)
{
    return (struct node){.place = *place, .fd = -1};
}

static may_yield int node_close(struct node *node)
{
    int result = node->file ? client_release(node->file) : 0;
    if (node->fd >= 0 && close(node->fd) < 0)
        result = -errno;
    node->file = NULL;
    node->fd = -1;
    return result;
}

/* The directory may exist. */
static may_yield int make_dir(struct file_job *job, struct node *dir)
{
    const struct place *place = &dir->place;
    struct client_place at;
    if (!place->remote) {
        if (mkdirat(local_dir(place), local_name(place), 0700) < 0 && errno != EEXIST)
            return -errno;
        return local_open(dir, O_RDONLY | O_DIRECTORY);
    }
    int result = remote_place(job, place, &at);
    if (result == 0)
        result = client_mknod(job->client, &job->cred, &at, S_IFDIR | 0700, 0, &dir->attr);
    if (result == -EEXIST || result == -EINVAL) /* the second: the root has no parent */
        result = remote_look(job, dir);
    return result == 0 && !S_ISDIR(dir->attr.mode) ? -ENOTDIR : result;
}

/* C3 */
static uint32_t mode_of_copy(const struct wire_attr *from, const struct wire_attr *to)
{
    const uint32_t lost = from->uid != to->uid   ? S_ISUID | S_ISGID
                          : from->gid != to->gid ? S_ISGID
                                                 : 0;
    return from->mode & 07777 & ~lost;
}

/* Give the copy its mode and times, and close it. A terminal or a pipe stays as it is. */
static may_yield int finish(struct file_job *job, const struct node *from, struct node *to)
{
    const struct client_setattr set = {
        .valid = META_SET_MODE | META_SET_ATIME | META_SET_MTIME,
        .mode = mode_of_copy(&from->attr, &to->attr),
        .atime = from->attr.atime,
        .mtime = from->attr.mtime,
    };
    if (to->place.remote) {
        int result = node_close(to);
        return result < 0 ? result
                          : client_setattr(job->client, &job->cred, to->attr.ino, &set, &to->attr);
    }
    const struct timespec times[2] = {file_time_split(set.atime), file_time_split(set.mtime)};
    const bool is_copy = S_ISREG(to->attr.mode) || S_ISDIR(to->attr.mode);
    if (is_copy && (fchmod(to->fd, set.mode) < 0 || futimens(to->fd, times) < 0))
        return -errno;
    return node_close(to);
}

/* ---- file content --------------------------------------------------------------------------- */

/* Fill the buffer as far as the file goes; its use is 0 at the end. */
static may_yield int node_read(struct node *node, struct buf *buf)
{
    if (node->file) {
        struct client_data data;
        int result = client_read(node->file, node->offset, COPY_BYTES, &data);
        if (result < 0)
            return result;
        buf->bytes = data.bytes;
        client_data_copy(&data, buf->data);
        client_data_fini(&data);
    } else {
        ssize_t got = read(node->fd, buf->data, COPY_BYTES);
        if (got < 0)
            return -errno;
        buf->bytes = (uint32_t)got;
    }
    node->offset += buf->bytes;
    return 0;
}

static may_yield int node_write(struct node *node, struct buf *buf)
{
    if (node->file) {
        int result = client_write(node->file, node->offset, (struct buf_slice){buf, 0, buf->bytes});
        node->offset += buf->bytes;
        return result;
    }
    for (uint32_t done = 0; done < buf->bytes;) {
        ssize_t put = write(node->fd, buf->data + done, buf->bytes - done);
        if (put < 0)
            return -errno;
        done += (uint32_t)put;
    }
    return 0;
}

static may_yield int copy_bytes(struct copy *copy, struct node *from, struct node *to)
{
    for (;;) {
        int result = node_read(from, copy->buf);
        if (result < 0 || copy->buf->bytes == 0)
            return result;
        result = node_write(to, copy->buf);
        if (result < 0)
            return result;
        copy->progress.bytes += copy->buf->bytes;
        file_progress_show(&copy->progress, false);
    }
}

/* A mount shows the cluster's numbers of inodes, or folds them (inode32). Another file system may
 * have the same number, but hardly with the same ctime. Only that tells a mount by NFS. */
static bool is_same(const struct file_job *job, const struct node *a, const struct node *b)
{
    const struct node *local = a->place.remote ? b : a, *other = a->place.remote ? a : b;
    const uint64_t ino = other->attr.ino;
    struct stat status;
    char ours[37];
    if (local->place.remote)
        return local->attr.ino == ino;
    if (local->attr.ino != ino && local->attr.ino != fuse_fold_ino(ino, true))
        return false;
    if (fstat(local->fd, &status) == 0 && file_attr_of(&status).ctime.ns == other->attr.ctime.ns)
        return true;
    uuid_print(&map_client_view(client_map(job->client))->header->cluster, ours);
    return other->place.remote && mount_claims_cluster(local->place.path, ours);
}

/* A file that gets other bytes loses its privileges (P4 in client/posix.c). */
static may_yield int disarm(struct file_job *job, const struct node *node)
{
    struct wire_attr attr;
    if (!node->file)
        return 0;
    client_file_attr(node->file, &attr);
    return client_disarm(job->client, &job->cred, &attr);
}

static may_yield int make_empty(struct file_job *job, struct node *node)
{
    const struct client_setattr empty = {.valid = META_SET_SIZE};
    if (node->attr.size == 0 || !S_ISREG(node->attr.mode))
        return 0;
    if (node->place.remote)
        return client_setattr(job->client, &job->cred, node->attr.ino, &empty, &node->attr);
    return ftruncate(node->fd, 0) < 0 ? -errno : 0;
}

static may_yield void copy_file(struct copy *copy, struct node *from, const struct place *place)
{
    struct node to = node_at(place);
    int result =
        place->remote ? remote_make_file(copy->job, &to) : local_open(&to, O_WRONLY | O_CREAT);
    const bool onto_itself = result == 0 && is_same(copy->job, from, &to); /* C4 */
    if (result == 0)
        result = onto_itself ? -EINVAL : disarm(copy->job, &to);
    if (result == 0)
        result = make_empty(copy->job, &to);
    if (result == 0)
        result = copy_bytes(copy, from, &to);
    if (result == 0)
        result = disarm(copy->job, &to);
    if (result == 0)
        result = finish(copy->job, from, &to);
    (void)node_close(&to); /* it is open only after an error, and the first one counts */
    if (result < 0)
        failed(copy, onto_itself ? "copy a file onto itself:" : "copy to", place, result);
    else
        copy->progress.files++;
}

/* ---- trees ---------------------------------------------------------------------------------- */

static may_yield int make_link(struct file_job *job, const struct place *place, const char *target)
{
    struct client_place at;
    struct wire_attr attr;
    if (!place->remote)
        return symlinkat(target, local_dir(place), local_name(place)) < 0 ? -errno : 0;
    int result = remote_place(job, place, &at);
    if (result < 0)
        return result;
    return client_symlink(job->client, &job->cred, &at, slice_of(target, strlen(target)), &attr);
}

static may_yield void copy_link(struct copy *copy, const struct node *from, const struct place *to)
{
    struct file_job *job = copy->job;
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes = 0;
    int result = 0;
    if (from->place.remote) {
        result = client_readlink(job->client, &job->cred, from->attr.ino, target, &bytes);
    } else {
        ssize_t got = readlinkat(from->fd, "", target, sizeof target - 1);
        result = got < 0 ? -errno : 0;
        bytes = got < 0 ? 0 : (uint32_t)got;
    }
    target[bytes] = '\0';
    if (result == 0)
        result = make_link(job, to, target);
    if (result < 0)
        failed(copy, "copy", &from->place, result);
    else
        copy->progress.files++;
}

/* Is that directory being copied into? */
static bool is_target(const struct copy *copy, const struct node *dir)
{
    for (uint32_t i = 0; i < copy->dir_count; i++) {
        if (is_same(copy->job, dir, &copy->dirs[i].to))
            return true;
    }
    return false;
}

/* Takes from over. The limit of paths ends a copy into itself that is_target misses. */
static may_yield void enter_dir(struct copy *copy, struct node *from, const struct place *to)
{
    struct copied_dir dir = {.from = *from, .to = node_at(to)};
    int result = strlen(to->path) < PATH_MAX ? make_dir(copy->job, &dir.to) : -ENAMETOOLONG;
    if (result < 0) {
        failed(copy, "make", to, result);
        (void)node_close(&dir.to); /* nothing was written */
        return;
    }
    result = from->place.remote ? file_list(copy->job, from->attr.ino, &dir.list)
                                : local_list(from, &dir.list);
    if (result < 0)
        failed(copy, "list", &from->place, result);
    if (copy->dir_count == copy->dir_room) {
        copy->dir_room = copy->dir_room ? 2 * copy->dir_room : 64;
        copy->dirs = mem_realloc(copy->dirs, copy->dir_room * sizeof copy->dirs[0]);
    }
    copy->dirs[copy->dir_count++] = dir;
    from->fd = -1;
}

static may_yield void leave_dir(struct copy *copy)
{
    struct copied_dir *dir = &copy->dirs[--copy->dir_count];
    int result = finish(copy->job, &dir->from, &dir->to);
    if (result < 0)
        failed(copy, "set mode and times of", &dir->to.place, result);
    (void)node_close(&dir->to);   /* the first error counts */
    (void)node_close(&dir->from); /* only read */
    file_names_fini(&dir->list);
}

static may_yield void copy_entry(struct copy *copy, const struct place *place,
                                 const struct place *to)
{
    struct node from = node_at(place);
    int result = place->remote ? remote_open_source(copy->job, &from) : local_open_source(&from);
    const uint32_t mode = from.attr.mode;
    if (result < 0)
        failed(copy, "read", place, result);
    else if (!S_ISDIR(mode) && file_ends_with_slash(to->path))
        failed(copy, "copy into", to, -ENOTDIR);
    else if (S_ISREG(mode))
        copy_file(copy, &from, to);
    else if (S_ISLNK(mode))
        copy_link(copy, &from, to);
    else if (!S_ISDIR(mode))
        failed(copy, "copy this kind of file:", place, -EOPNOTSUPP);
    else if (is_target(copy, &from))
        failed(copy, "copy a directory into itself:", place, -EINVAL);
    else if (command_flag(copy->job->line, "recursive"))
        enter_dir(copy, &from, to);
    else
        failed(copy, "copy (without -r)", place, -EISDIR);
    (void)node_close(&from); /* only read */
}

static may_yield void copy_dirs(struct copy *copy)
{
    while (copy->dir_count > 0) {
        struct copied_dir *dir = &copy->dirs[copy->dir_count - 1];
        if (dir->next == dir->list.count) {
            leave_dir(copy);
            continue;
        }
        const char *name = dir->list.names[dir->next++];
        const struct place from = inside(&dir->from, name), to = inside(&dir->to, name);
        copy_entry(copy, &from, &to);
        file_progress_show(&copy->progress, false);
    }
}

static struct place place_of(const char *argument)
{
    const char *remote = file_remote(argument);
    return (struct place){.remote = remote != NULL, .path = remote ? remote : argument};
}

/* The root, "." and ".." have no name of their own: what they hold goes into the directory. */
static struct place place_in(const struct node *dir, const struct place *from)
{
    const char *name = file_base(from->path);
    return *name && strcmp(name, ".") != 0 && strcmp(name, "..") != 0 ? inside(dir, name)
                                                                      : dir->place;
}

static may_yield int run_cp(struct file_job *job)
{
    int last = job->line->count - 1;
    struct copy copy = {.job = job, .buf = buf_new(COPY_BYTES)};
    file_progress_init(&copy.progress);
    const struct place target = place_of(job->line->arguments[last]);
    struct node dir = node_at(&target);
    int result = target.remote ? remote_look(job, &dir) : local_open(&dir, O_PATH);
    bool into = result == 0 && S_ISDIR(dir.attr.mode);
    if (last > 1 && !into)
        failed(&copy, "copy into", &target, -ENOTDIR);
    for (int i = 0; i < last && copy.exit_code == EX_OK; i++) {
        const struct place from = place_of(job->line->arguments[i]);
        const struct place to = into ? place_in(&dir, &from) : target;
        copy_entry(&copy, &from, &to);
        copy_dirs(&copy);
    }
    file_progress_show(&copy.progress, true);
    (void)node_close(&dir); /* only looked at */
    buf_put(copy.buf);
    mem_free(copy.dirs);
    return copy.exit_code;
}

int command_cp(const struct command_line *line)
{
    bool remote = false;
    for (int i = 0; i < line->count; i++)
        remote |= file_remote(line->arguments[i]) != NULL;
    if (!remote)
        return report_error(EX_USAGE, &(struct report){.what = "nothing of this is in the cluster",
                                                       .effect = "nothing was copied",
                                                       .fix = "write cfs:/path for what is"});
    return file_job_run(line, run_cp);
}
