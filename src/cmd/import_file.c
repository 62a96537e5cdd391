/* SPDX-License-Identifier: MIT */
/* claudefs import: one file (theory in import.c).
 *
 * The bytes of an existing copy are never overwritten. A new file without a name is filled and then
 * takes the place of the old one (M2). If the command dies before that, the servers free it. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cmd/import_internal.h"
#include "cmd/restore_inode.h"
#include "env/gather.h"

enum {
    PIECE_BYTES = CLIENT_IO_MAX,
    PIECES_PARALLEL_MAX = 16, /* of one file */
    HOLE_BYTES = 64 << 10,    /* so many zeroes in a sparse file become a hole */
};
#define RUN_BYTES_MAX TIB /* so that the count of its pieces fits gather_each */

/* ---- attributes and names ------------------------------------------------------------------- */

struct item_xattrs {
    struct restore_xattrs base;
    struct import_source *source;
    struct import_item *item;
};

static may_yield int get_xattr(struct restore_xattrs *base, const char *name,
                               struct client_bytes *value)
{
    struct item_xattrs *xattrs = container_of(base, struct item_xattrs, base);
    return xattrs->source->xattr(xattrs->source, xattrs->item, name, value);
}

int import_attributes(struct import *import, struct import_item *item, uint64_t ino)
{
    struct item_xattrs xattrs = {{get_xattr}, import->source, item};
    if (import->source->is_posix)
        return restore_attributes(import->job, &item->attr, &xattrs.base, ino);
    const struct client_setattr set = {.valid = META_SET_MTIME, .mtime = item->attr.mtime};
    struct wire_attr attr;
    int result = client_setattr(import->job->client, &import->job->cred, ino, &set, &attr);
    return result < 0 ? result : 1;
}

int import_unlock(struct import *import, struct import_dir *dir)
{
    struct file_job *job = import->job;
    const struct client_setattr set = {.valid = META_SET_MODE,
                                       .mode = (dir->copy.mode & 07777) | 0700};
    dir->changed = true;
    if (!import->source->is_posix || job->cred.uid == 0 || (dir->copy.mode & 0700) == 0700)
        return 0;
    return client_setattr(job->client, &job->cred, dir->copy.ino, &set, &dir->copy);
}

static struct client_place place_in(const struct import_dir *dir, const char *name)
{
    return (struct client_place){dir->copy.ino, slice_of(name, strlen(name))};
}

int import_remove(struct import *import, struct import_dir *dir, const char *name)
{
    struct file_job *job = import->job;
    const struct client_place place = place_in(dir, name);
    struct wire_attr attr;
    int result = import_unlock(import, dir);
    if (result == 0)
        result = client_lookup(job->client, &job->cred, place.dir, place.name, &attr);
    if (result == 0 && !S_ISDIR(attr.mode)) {
        result = client_unlink(job->client, &job->cred, place.dir, place.name);
    } else if (result == 0 && file_begins_volume(job, attr.ino)) {
        result = -EBUSY;
    } else if (result == 0) {
        const char *path = report_text("%s%s/%s", import->target, dir->item.path, name);
        result = file_remove_tree(job, &place, path, attr.ino, false) == EX_OK ? 0 : -ENOTEMPTY;
    }
    return result < 0 ? result : 1;
}

/* ---- bytes ---------------------------------------------------------------------------------- */

/* One name on its way. */
struct task {
    struct import *import;
    struct import_dir *dir;
    struct import_item *item;
    struct wire_attr old; /* what has the name now; ino 0: nothing */
    uint64_t ino;         /* what shall have it; 0: that is yet to be made */
    struct client_file *file;
    uint64_t offset, end; /* the run of data that is being copied */
    char link[META_SYMLINK_MAX + 1];
};

/* Some file systems have holes and cannot say where. Their zeroes are left out here. */
static may_yield int write_piece(const struct task *task, uint64_t offset, struct buf *buf)
{
    uint32_t from = 0;
    int result = 0;
    for (uint32_t at = 0; task->item->sparse && at + HOLE_BYTES <= buf->bytes && result == 0;
         at += HOLE_BYTES) {
        if (buf->data[at] || memcmp(buf->data + at, buf->data + at + 1, HOLE_BYTES - 1) != 0)
            continue;
        if (from < at)
            result =
                client_write(task->file, offset + from, (struct buf_slice){buf, from, at - from});
        from = at + HOLE_BYTES;
    }
    if (result < 0 || from == buf->bytes)
        return result;
    return client_write(task->file, offset + from,
                        (struct buf_slice){buf, from, buf->bytes - from});
}

static may_yield int copy_piece(void *context, uint32_t index)
{
    const struct task *task = context;
    struct import *import = task->import;
    uint64_t offset = task->offset + (uint64_t)index * PIECE_BYTES;
    uint32_t bytes = (uint32_t)MIN(task->end - offset, (uint64_t)PIECE_BYTES);
    while (import->piece_count == import->jobs)
        (void)waitq_wait(&import->piece_freed, 0);
    import->piece_count++;
    struct buf *buf = buf_new(bytes);
    buf->bytes = bytes;
    int result = import->stopped
                     ? -ERR_CANCELED
                     : import->source->read(import->source, task->item, offset, buf->data, bytes);
    if (result >= 0)
        result = (uint32_t)result == bytes ? write_piece(task, offset, buf) : -ESTALE;
    buf_put(buf);
    import->piece_count--;
    waitq_wake_one(&import->piece_freed);
    import->progress.bytes += result == 0 ? bytes : 0;
    file_progress_show(&import->progress, false);
    return result;
}

/* Step to the next run of data. If the source cannot tell, all the rest is data. */
static may_yield bool next_run(struct task *task)
{
    struct import_source *source = task->import->source;
    task->offset = task->end;
    task->end = task->item->attr.size;
    if (task->item->sparse && task->offset < task->end) {
        int64_t data = source->seek(source, task->item, task->offset, SEEK_DATA);
        if (data == -ENXIO)
            return false;
        if (data > (int64_t)task->offset)
            task->offset = (uint64_t)data;
        int64_t hole = source->seek(source, task->item, task->offset, SEEK_HOLE);
        if (hole > (int64_t)task->offset)
            task->end = MIN(task->end, (uint64_t)hole);
    }
    task->end = MIN(task->end, task->offset + RUN_BYTES_MAX);
    return task->offset < task->end;
}

/* Make task->file: whole, durable, and without a name. */
static may_yield int fill(struct task *task)
{
    struct import *import = task->import;
    struct import_source *source = import->source;
    struct file_job *job = import->job;
    uint32_t mode = source->is_posix ? S_IFREG | 0600 : task->item->attr.mode;
    int result = source->is_posix ? source->prepare(source, task->item) : 0;
    if (result == 0)
        result = client_tmpfile(job->client, &job->cred, task->dir->copy.ino, mode, &task->file);
    if (result < 0)
        return result;
    task->ino = client_file_ino(task->file);
    while (result == 0 && next_run(task))
        result = gather_each((uint32_t)div_up(task->end - task->offset, PIECE_BYTES),
                             (struct gather_width){"import-piece", PIECES_PARALLEL_MAX}, copy_piece,
                             task);
    if (result == 0 && task->item->sparse) { /* it may end with a hole */
        const struct client_setattr set = {.valid = META_SET_SIZE, .size = task->item->attr.size};
        struct wire_attr attr;
        result = client_setattr(job->client, &job->cred, task->ino, &set, &attr);
    }
    if (result == 0)
        result = import_attributes(import, task->item, task->ino);
    return result < 0 ? result : client_fsync(task->file);
}

/* ---- one name ------------------------------------------------------------------------------- */

/* Link task->ino there, or make a symbolic link or a special file. */
static may_yield int make_at(struct task *task, const struct client_place *place)
{
    struct file_job *job = task->import->job;
    const struct wire_attr *wanted = &task->item->attr;
    struct wire_attr attr;
    int result;
    if (task->ino)
        return client_link(job->client, &job->cred, task->ino, place, &attr);
    if (S_ISLNK(wanted->mode))
        result = client_symlink(job->client, &job->cred, place,
                                slice_of(task->link, strlen(task->link)), &attr);
    else
        result = client_mknod(job->client, &job->cred, place, wanted->mode & S_IFMT, wanted->rdev,
                              &attr);
    if (result < 0)
        return result;
    task->ino = attr.ino;
    return MIN(import_attributes(task->import, task->item, attr.ino), 0);
}

/* An old file is replaced by a rename, so that its name never is missing. The temporary name
 * derives from the real one. So the next run removes it if this one dies. */
static may_yield int publish(struct task *task)
{
    struct file_job *job = task->import->job;
    const struct client_place place = place_in(task->dir, task->item->name->text);
    if (!task->old.ino)
        return make_at(task, &place);
    char name[40];
    snprintf(name, sizeof name, ".claudefs-import-%016" PRIx64,
             hash_bytes(place.name.data, place.name.bytes, 0));
    const struct client_place temporary = place_in(task->dir, name);
    int result = client_unlink(job->client, &job->cred, temporary.dir, temporary.name);
    if (result == 0 || result == -ENOENT)
        result = make_at(task, &temporary);
    if (result == 0 && S_ISDIR(task->old.mode))
        result = import_remove(task->import, task->dir, task->item->name->text);
    if (result >= 0)
        result = client_rename(job->client, &job->cred, &temporary, &place, 0);
    if (result < 0) /* the first error counts */
        (void)!client_unlink(job->client, &job->cred, temporary.dir, temporary.name);
    return result;
}

static may_yield int replace(struct task *task)
{
    if (S_ISDIR(task->old.mode) && !task->import->deletes) {
        task->item->why = "the target has a directory of this name; --delete replaces it";
        return -EEXIST;
    }
    int result = import_unlock(task->import, task->dir);
    if (result == 0 && !task->ino && S_ISREG(task->item->attr.mode))
        result = fill(task);
    if (result == 0)
        result = publish(task);
    if (task->file)
        (void)client_release(task->file); /* fsync has reported all errors */
    task->import->progress.files += result == 0;
    return result < 0 ? result : 1;
}

/* Is task->old a copy of the item? It is not if it has another owner or more names. A user may have
 * linked a stranger's file there, and must not get it from us. */
static may_yield bool is_current(const struct task *task)
{
    struct file_job *job = task->import->job;
    const struct wire_attr *old = &task->old, *wanted = &task->item->attr;
    char link[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    if ((old->mode ^ wanted->mode) & S_IFMT || old->rdev != wanted->rdev)
        return false;
    if (task->import->source->is_posix && (old->uid != wanted->uid || old->nlink > wanted->nlink))
        return false;
    if (S_ISLNK(old->mode))
        return client_readlink(job->client, &job->cred, old->ino, link, &bytes) == 0 &&
               strcmp(link, task->link) == 0;
    return !S_ISREG(old->mode) || (old->size == wanted->size && old->mtime.ns == wanted->mtime.ns);
}

/* Sets task->ino. If that is set already, the name becomes a hard link to it. */
static may_yield int update(struct task *task)
{
    struct import_source *source = task->import->source;
    struct file_job *job = task->import->job;
    const struct client_place place = place_in(task->dir, task->item->name->text);
    int result = client_lookup(job->client, &job->cred, place.dir, place.name, &task->old);
    if (result < 0 && result != -ENOENT)
        return result;
    if (task->ino)
        return task->ino == task->old.ino ? 0 : replace(task);
    if (S_ISLNK(task->item->attr.mode)) {
        result = source->read(source, task->item, 0, task->link, META_SYMLINK_MAX);
        if (result < 0)
            return result;
    }
    if (!is_current(task))
        return replace(task);
    result = source->is_posix ? import_attributes(task->import, task->item, task->old.ino) : 0;
    if (result == -EACCES) /* only root changes extended attributes of a read-only file */
        return replace(task);
    task->ino = task->old.ino;
    int synced = result > 0 ? client_sync_inode(job->client, task->ino) : 0;
    return synced < 0 ? synced : result;
}

/* ---- hard links ----------------------------------------------------------------------------- */

struct shared {
    struct htable_node node; /* first: import.c frees it */
    uint64_t identity[3];
    struct fiber_mutex mutex;          /* one name at a time */
    uint64_t ino;                      /* of the copy; 0: there is none yet */
    uint32_t begun_count, ended_count; /* of names */
};

static struct shared *shared_of(struct import *import, const struct import_item *item)
{
    /* The source may use a freed inode number again during the pass. ctime tells them apart. */
    const uint64_t identity[] = {item->device, item->attr.ino, item->attr.ctime.ns};
    uint64_t hash = hash_bytes(identity, sizeof identity, 0);
    for (struct htable_node *node = htable_first(&import->links, hash); node;
         node = htable_next(node)) {
        struct shared *shared = container_of(node, struct shared, node);
        if (memcmp(shared->identity, identity, sizeof identity) == 0)
            return shared;
    }
    struct shared *shared = mem_zalloc(sizeof *shared);
    memcpy(shared->identity, identity, sizeof identity);
    fiber_mutex_init(&shared->mutex);
    htable_insert(&import->links, &shared->node, hash);
    return shared;
}

int import_file(struct import *import, struct import_dir *dir, struct import_item *item)
{
    struct task task = {.import = import, .dir = dir, .item = item};
    if (item->attr.nlink <= 1)
        return update(&task);
    struct shared *shared = shared_of(import, item);
    shared->begun_count++;
    fiber_mutex_lock(&shared->mutex);
    task.ino = shared->ino;
    int result = update(&task);
    if (result >= 0)
        shared->ino = task.ino;
    fiber_mutex_unlock(&shared->mutex);
    if (++shared->ended_count == MAX(shared->begun_count, item->attr.nlink)) {
        htable_remove(&import->links, &shared->node);
        mem_free(shared);
    }
    return result;
}
