/* SPDX-License-Identifier: MIT */
/* Requests and replies as bytes: decoding with bounds, the table of opcodes, encoding. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"
#include "front/fuse/root.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "client/past.h"
#include "front/fuse/metrics.h"
#include "front/fuse/share.h"
#include "front/fuse/shown_ino.h"
#include "map/rights.h"

static may_yield int op_nothing(struct fuse_request *request)
{
    return fuse_reply(request, NULL, 0);
}

/* Node ids are inode numbers. */
static void forget(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    const bool stands_in = fuse_is_stand_in(front, node);
    client_past_forget(front->client, stands_in ? fuse_inode_find(front, node)->attr.ino : node,
                       lookups);
    client_pages_forget(front->client, node);
    fuse_moved_forgets(front, node, lookups);
    fuse_inode_forget(front, node, lookups);
    fuse_links_forget(front, node);
    fuse_pins_forget(front, node, lookups);
    fuse_sure_forget(front, node, lookups);
}

static int op_forget(struct fuse_request *request)
{
    uint64_t lookups;
    if (fuse_take(request, &lookups, sizeof lookups) == 0)
        forget(request->front, request->node, lookups);
    return FUSE_NO_REPLY;
}

static int op_batch_forget(struct fuse_request *request)
{
    struct fuse_batch_forget_in in;
    struct fuse_forget_one one;
    int result = fuse_take(request, &in, sizeof in);
    for (uint32_t i = 0; result == 0 && i < in.count; i++) {
        result = fuse_take(request, &one, sizeof one);
        if (result == 0)
            forget(request->front, one.nodeid, one.nlookup);
    }
    return FUSE_NO_REPLY;
}

static const struct fuse_row rows[FUSE_OPCODE_MAX + 1] = {
    [FUSE_LOOKUP] = {"lookup", fuse_op_lookup, .kind = FUSE_ASKS},
    [FUSE_FORGET] = {"forget", op_forget, .kind = FUSE_SILENT},
    [FUSE_BATCH_FORGET] = {"batch_forget", op_batch_forget, .kind = FUSE_SILENT},
    [FUSE_INTERRUPT] = {"interrupt", fuse_op_interrupt, .kind = FUSE_SILENT},
    [FUSE_NOTIFY_REPLY] = {"notify_reply", fuse_op_notify_reply, .kind = FUSE_ASKS},
    [FUSE_GETATTR] = {"getattr", fuse_op_getattr, .kind = FUSE_ASKS},
    [FUSE_SETATTR] = {"setattr", fuse_op_setattr, FUSE_CHANGES, true},
    [FUSE_READLINK] = {"readlink", fuse_op_readlink, FUSE_ASKS, true},
    [FUSE_SYMLINK] = {"symlink", fuse_op_symlink, FUSE_CHANGES, true},
    [FUSE_MKNOD] = {"mknod", fuse_op_mknod, FUSE_CHANGES, true},
    [FUSE_MKDIR] = {"mkdir", fuse_op_mkdir, FUSE_CHANGES, true},
    [FUSE_UNLINK] = {"unlink", fuse_op_unlink, FUSE_CHANGES, true},
    [FUSE_RMDIR] = {"rmdir", fuse_op_rmdir, FUSE_CHANGES, true},
    [FUSE_RENAME] = {"rename", fuse_op_rename, FUSE_CHANGES, true},
    [FUSE_RENAME2] = {"rename2", fuse_op_rename2, FUSE_CHANGES, true},
    [FUSE_LINK] = {"link", fuse_op_link, FUSE_CHANGES, true},
    [FUSE_OPEN] = {"open", fuse_op_open, FUSE_ASKS, true},
    [FUSE_CREATE] = {"create", fuse_op_create, FUSE_CHANGES, true},
    [FUSE_TMPFILE] = {"tmpfile", fuse_op_tmpfile, .kind = FUSE_CHANGES},
    [FUSE_STATX] = {"statx", fuse_op_statx, .kind = FUSE_ASKS},
    [FUSE_LSEEK] = {"lseek", fuse_op_lseek, .kind = FUSE_ASKS},
    [FUSE_READ] = {"read", fuse_op_read, FUSE_ASKS, true},
    [FUSE_WRITE] = {"write", fuse_op_write, FUSE_CHANGES, true},
    [FUSE_FLUSH] = {"flush", fuse_op_flush, .kind = FUSE_CHANGES},
    [FUSE_FSYNC] = {"fsync", fuse_op_fsync, .kind = FUSE_ASKS},
    [FUSE_SYNCFS] = {"syncfs", fuse_op_syncfs, .kind = FUSE_ASKS},
    [FUSE_RELEASE] = {"release", fuse_op_release, .kind = FUSE_CHANGES},
    [FUSE_GETLK] = {"getlk", fuse_op_getlk, .kind = FUSE_ASKS},
    [FUSE_SETLK] = {"setlk", fuse_op_setlk, .kind = FUSE_CHANGES},
    [FUSE_SETLKW] = {"setlkw", fuse_op_setlkw, .kind = FUSE_WAITS},
    [FUSE_FALLOCATE] = {"fallocate", fuse_op_fallocate, FUSE_CHANGES, true},
    [FUSE_IOCTL] = {"ioctl", fuse_op_ioctl, .kind = FUSE_CHANGES},
    [FUSE_COPY_FILE_RANGE] = {"copy", fuse_op_copy, FUSE_CHANGES, true},
    [FUSE_STATFS] = {"statfs", fuse_op_statfs, .kind = FUSE_ASKS},
    [FUSE_GETXATTR] = {"getxattr", fuse_op_getxattr, .kind = FUSE_ASKS},
    [FUSE_SETXATTR] = {"setxattr", fuse_op_setxattr, FUSE_CHANGES, true},
    [FUSE_LISTXATTR] = {"listxattr", fuse_op_listxattr, .kind = FUSE_ASKS},
    [FUSE_REMOVEXATTR] = {"removexattr", fuse_op_removexattr, FUSE_CHANGES, true},
    [FUSE_INIT] = {"init", fuse_op_init, .kind = FUSE_CHANGES},
    [FUSE_DESTROY] = {"destroy", op_nothing, .kind = FUSE_CHANGES},
    [FUSE_OPENDIR] = {"opendir", fuse_op_opendir, .kind = FUSE_CHANGES},
    [FUSE_READDIR] = {"readdir", fuse_op_readdir, FUSE_ASKS, true},
    [FUSE_READDIRPLUS] = {"readdirplus", fuse_op_readdirplus, FUSE_ASKS, true},
    [FUSE_RELEASEDIR] = {"releasedir", fuse_op_releasedir, .kind = FUSE_CHANGES},
    [FUSE_FSYNCDIR] = {"fsyncdir", fuse_op_fsyncdir, .kind = FUSE_ASKS},
    /* The rest is answered with -ENOSYS: the kernel then does without, or does it itself (access
     * checks, poll, bmap), or asks in the older way (copies of more than 4 GiB at once). */
};

const struct fuse_row *fuse_row(uint32_t opcode)
{
    if (opcode > FUSE_OPCODE_MAX || !rows[opcode].serve)
        return NULL;
    return &rows[opcode];
}

bool fuse_request_changes(const struct fuse_request *request)
{
    const struct fuse_row *row = fuse_row(request->head.opcode);
    return row && row->kind != FUSE_ASKS;
}

int fuse_request_begin(struct fuse_request *request, struct buf *buf, uint32_t count)
{
    assert(count <= buf->size);
    if (count < sizeof request->head)
        return -EPROTO;
    memcpy(&request->head, buf->data, sizeof request->head);
    request->node = fuse_node_named(request->front, request->head.nodeid);
    request->head.nodeid = fuse_ino_of(request->front, request->head.nodeid);
    uint32_t extension_bytes = (uint32_t)request->head.total_extlen * 8;
    if (request->head.len != count || extension_bytes > count - sizeof request->head)
        return -EPROTO;
    request->buf = buf;
    reader_init(&request->args, buf->data + sizeof request->head,
                count - sizeof request->head - extension_bytes);
    request->extensions = slice_of(buf->data + count - extension_bytes, extension_bytes);
    request->cred = (struct client_cred){
        .uid = request->head.uid,
        .gid = request->head.gid,
        .checked = true,                               /* mounted with default_permissions */
        .echoes = request->head.opcode == FUSE_LOOKUP, /* X3 of client/shards.c */
        .remains = &request->remains,
    };
    return 0;
}

int fuse_take(struct fuse_request *request, void *out, uint32_t bytes)
{
    reader_copy(&request->args, out, bytes);
    return reader_ok(&request->args) ? 0 : -EPROTO;
}

int fuse_take_name(struct fuse_request *request, struct slice *ret_name)
{
    const uint8_t *start = request->args.cursor;
    size_t left = reader_left(&request->args);
    const uint8_t *end = left ? memchr(start, 0, left) : NULL;
    if (!end)
        return -EPROTO;
    const void *name = reader_take(&request->args, (size_t)(end - start) + 1);
    if (!name)
        return -EPROTO;
    *ret_name = slice_of(name, (size_t)(end - start));
    return 0;
}

/* Where servers judge by themselves (map/rights.c), they have to know more than the kernel says. */
static void complete_cred(struct fuse_request *request)
{
    uint32_t opcode = request->head.opcode;
    if (opcode == FUSE_READ || opcode == FUSE_WRITE || /* by an open file */
        !map_rights_renumber(client_rights(request->front->client)))
        return;
    request->cred.uid = fuse_caller_uid(request);
    request->cred.groups = request->groups;
    request->cred.group_count = fuse_caller_groups(request, request->groups);
}

/* Ask before its arguments are taken. */
static bool is_writeback(const struct fuse_request *request)
{
    struct reader args = request->args;
    struct fuse_write_in in;
    if (request->head.opcode != FUSE_WRITE)
        return false;
    reader_copy(&args, &in, sizeof in);
    return reader_ok(&args) && (in.write_flags & FUSE_WRITE_CACHE);
}

void fuse_request_serve(struct fuse_request *request)
{
    const struct fuse_row *row = fuse_row(request->head.opcode);
    bool asks = row && row->kind != FUSE_SILENT;
    struct share_touches touches;
    if (asks) {
        request->writes_back = is_writeback(request);
        fuse_moved_sees(request);
        fuse_append_sees(request);
        complete_cred(request);
        fuse_patience_begin(request);
        share_begin(request, &touches);
    }
    int result = row ? row->serve(request) : -ENOSYS;
    if (result == -ESTALE && !request->replied)
        result = fuse_inode_error(request);
    mem_free(request->idmap);
    request->idmap = NULL;
    if (asks) {
        share_end(request);
        fuse_patience_end(request);
        fuse_count_answer(request, request->replied ? 0 : MIN(result, 0));
    }
    if (result >= 0 || request->replied)
        return; /* what came of the reply matters to handlers only */
    if (result == -EPROTO)
        log_warn("fuse-request", "opcode=%u bytes=%u effect=\"refused\"", request->head.opcode,
                 request->head.len);
    if (result == -ESTALE)
        fuse_expect_again(request);
    result = fuse_reply_error(request, result);
    if (result < 0)
        log_debug("fuse-reply", "opcode=%u error=%s", request->head.opcode, error_name(result));
}

/* ---- replies ----------------------------------------------------------------------------- */

static may_yield int send_reply(struct fuse_request *request, struct iovec *parts, int count,
                                int error)
{
    fuse_again_answered(request);
    assert(count >= 1);
    if (request->replied)
        return -ERR_CANCELED;
    struct fuse_out_header head = {.error = error, .unique = request->head.unique};
    parts[0] = (struct iovec){&head, sizeof head};
    size_t bytes = 0;
    for (int i = 0; i < count; i++)
        bytes += parts[i].iov_len;
    head.len = (uint32_t)bytes;
    if (count == 1 && request->answer && *request->answer == 0)
        *request->answer = (uint32_t)(1 - error); /* M8 in keep.c */
    request->replied = true;
    int64_t sent = request->device->writev(request->device, parts, count);
    return sent < 0 ? (int)sent : 0; /* ENOENT: nobody waits any more; ENODEV: the mount is over */
}

int fuse_reply(struct fuse_request *request, const void *data, uint32_t bytes)
{
    struct iovec parts[2] = {{0}, {(void *)(uintptr_t)data, bytes}};
    return send_reply(request, parts, bytes ? 2 : 1, 0);
}

int fuse_reply_error(struct fuse_request *request, int error)
{
    struct iovec parts[1];
    int number = error_to_errno(error);
    assert(error < 0 && number > 0 && number < 512); /* the kernel takes no others */
    return send_reply(request, parts, 1, -number);
}

int fuse_reply_written(struct fuse_request *request, uint32_t bytes)
{
    const struct fuse_write_out out = {.size = bytes};
    if (request->answer && !request->replied)
        *request->answer = KEEP_WRITTEN + bytes; /* M8 in keep.c */
    return fuse_reply(request, &out, sizeof out);
}

int fuse_reply_data(struct fuse_request *request, const struct client_data *data)
{
    struct iovec parts[1 + CLIENT_PARTS_MAX];
    for (uint32_t i = 0; i < data->part_count; i++)
        parts[1 + i] = (struct iovec){buf_slice_data(&data->parts[i]), data->parts[i].bytes};
    return send_reply(request, parts, 1 + (int)data->part_count, 0);
}

int fuse_reply_entry(struct fuse_request *request, struct slice name, const struct wire_attr *attr)
{
    struct fuse_entry_out entry;
    fuse_entry_encode(request, name, attr, &entry);
    fuse_told(request, attr);
    return fuse_reply(request, &entry, sizeof entry);
}

int fuse_reply_node(struct fuse_request *request, const struct wire_attr *attr, uint64_t node)
{
    struct fuse_entry_out entry = {.nodeid = fuse_node_of(request->front, node)};
    client_past_hold(request->front->client, attr->ino);
    if (node == attr->ino)
        *fuse_named_ns(request->front, attr->ino) = env_now_ns();
    const uint32_t links = fuse_links_brought(request, attr);
    fuse_inode_told(request->front, node, attr, 1);
    fuse_pins_told(request->front, node);
    fuse_sure_told(request, node, attr, 1);
    fuse_attr_encode(attr, &entry.attr);
    entry.attr.nlink = links;
    entry.attr.ino = fuse_shown_ino(request->front, attr->ino);
    const int result = fuse_reply(request, &entry, sizeof entry);
    if (result < 0)
        forget(request->front, node, 1);
    return result;
}

/* ---- encoding ---------------------------------------------------------------------------- */

static void time_encode(struct file_time time, uint64_t *ret_seconds, uint32_t *ret_ns)
{
    struct timespec parts = file_time_split(time);
    *ret_seconds = (uint64_t)parts.tv_sec;
    *ret_ns = (uint32_t)parts.tv_nsec;
}

static void duration_encode(uint64_t ns, uint64_t *ret_seconds, uint32_t *ret_ns)
{
    *ret_seconds = ns / NS_PER_S;
    *ret_ns = (uint32_t)(ns % NS_PER_S);
}

void fuse_attr_encode(const struct wire_attr *attr, struct fuse_attr *ret_attr)
{
    *ret_attr = (struct fuse_attr){
        .ino = attr->ino,
        .size = attr->size,
        .blocks = attr->blocks,
        .mode = attr->mode,
        .nlink = attr->nlink,
        .uid = attr->uid,
        .gid = attr->gid,
        .rdev = attr->rdev,
        .blksize = FUSE_BLOCK_BYTES,
    };
    time_encode(attr->atime, &ret_attr->atime, &ret_attr->atimensec);
    time_encode(attr->mtime, &ret_attr->mtime, &ret_attr->mtimensec);
    time_encode(attr->ctime, &ret_attr->ctime, &ret_attr->ctimensec);
}

uint64_t fuse_shown_ino(const struct fuse_front *front, uint64_t ino)
{
    return fuse_fold_ino(ino, front->options.inode32);
}

void fuse_entry_encode(struct fuse_request *request, struct slice name,
                       const struct wire_attr *attr, struct fuse_entry_out *ret_entry)
{
    struct client *client = request->front->client;
    const uint64_t attr_ns = fuse_keep_attr_ns(request, attr);
    const uint64_t name_ns = fuse_keep_name_ns(request, name, attr, attr_ns);
    fuse_links_told(request, attr);
    fuse_inode_told(request->front, attr->ino, attr, 1);
    fuse_pins_told(request->front, attr->ino);
    fuse_sure_told(request, attr->ino, attr, 1);
    *ret_entry = (struct fuse_entry_out){.nodeid = fuse_node_of(request->front, attr->ino)};
    client_past_hold(client, attr->ino);
    *fuse_named_ns(request->front, attr->ino) = env_now_ns();
    /* LOOKUP and LINK note the size themselves. */
    if (request->head.opcode == FUSE_READDIRPLUS)
        fuse_note_listed(request->front, attr);
    else if (request->head.opcode != FUSE_LOOKUP && request->head.opcode != FUSE_LINK)
        fuse_note_end(request->front, attr->ino, attr->size);
    duration_encode(name_ns, &ret_entry->entry_valid, &ret_entry->entry_valid_nsec);
    if (request->head.opcode == FUSE_TMPFILE) /* an overlay goes on by this name, which is none */
        ret_entry->entry_valid = UINT32_MAX;
    duration_encode(attr_ns, &ret_entry->attr_valid, &ret_entry->attr_valid_nsec);
    fuse_attr_encode(attr, &ret_entry->attr);
    ret_entry->attr.ino = fuse_shown_ino(request->front, attr->ino);
    (void)client_told(client, attr, request->begun_ns);
}

void fuse_attr_out_encode(struct fuse_request *request, const struct wire_attr *attr,
                          struct fuse_attr_out *ret_attr)
{
    struct client *client = request->front->client;
    *ret_attr = (struct fuse_attr_out){0};
    duration_encode(fuse_keep_attr_ns(request, attr), &ret_attr->attr_valid,
                    &ret_attr->attr_valid_nsec);
    fuse_links_told(request, attr);
    fuse_inode_told(request->front, request->node, attr, 0);
    fuse_sure_told(request, request->node, attr, 0);
    fuse_attr_encode(attr, &ret_attr->attr);
    ret_attr->attr.ino = fuse_shown_ino(request->front, attr->ino);
    if (attr->ino == client_root(client))
        request->front->options.keep->memory->root.attr = ret_attr->attr;
    (void)client_told(client, attr, request->begun_ns);
}
