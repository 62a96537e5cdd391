/* SPDX-License-Identifier: MIT */
/* The volume's files have other names than its directories, so that most operations find what they
 * need. */
#include "tree.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "cluster.h"

enum { NAMES = 7, DEPTH = 3 };

static const struct client_cred root = {.checked = true};

static uint32_t below(struct tree *run, uint32_t bound)
{
    return (uint32_t)random_below(run->random, bound);
}

/* ---- a tree as text -------------------------------------------------------------------------- */

static void printf_like(2, 3) tell(struct tree *run, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int bytes = vsnprintf(run->text + run->used, TREE_TEXT_BYTES - run->used, format, args);
    va_end(args);
    assert(bytes >= 0 && run->used + (uint32_t)bytes < TREE_TEXT_BYTES);
    run->used += (uint32_t)bytes;
}

/* Runs of equal bytes. */
static may_yield void tell_bytes(struct tree *run, uint64_t ino, uint64_t size)
{
    struct client *client = run->client;
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client_file *file = NULL;
    struct client_data data;
    int result = client_open(client, &reads, ino, &file);
    CHECK(result);
    uint8_t last = 0;
    uint64_t since = 0;
    for (uint64_t at = 0, next; at < size && !run->failed; at = next) {
        CHECK(client_read(file, at, CLIENT_IO_MAX, &data));
        if (run->failed)
            break;
        uint8_t *bytes = malloc(data.bytes + 1);
        client_data_copy(&data, bytes);
        for (uint32_t i = 0; i < data.bytes; i++) {
            if (bytes[i] == last)
                continue;
            tell(run, " %u*%llu", last, (unsigned long long)(at + i - since));
            last = bytes[i];
            since = at + i;
        }
        free(bytes);
        next = at + data.bytes;
        CHECK(data.bytes > 0 ? 0 : -EBADMSG);
        client_data_fini(&data);
    }
    tell(run, " %u*%llu", last, (unsigned long long)(size - since));
    if (result == 0)
        (void)client_release(file); /* it was only read */
}

static may_yield void tell_inode(struct tree *run, uint64_t ino, const struct wire_attr *attr)
{
    struct client *client = run->client;
    char target[META_SYMLINK_MAX + 1], value[META_XATTR_VALUE_MAX / 8];
    struct client_bytes names = {value, sizeof value, 0};
    uint32_t bytes;
    tell(run, " %o %u %u %u %llu %llu", attr->mode, attr->nlink, attr->uid, attr->flags & ATTR_ACL,
         (unsigned long long)attr->size, (unsigned long long)attr->mtime.ns);
    CHECK(client_listxattr(client, &root, ino, &names));
    for (uint32_t at = 0; at < names.bytes; at += (uint32_t)strlen(value + at) + 1)
        tell(run, " %s", value + at);
    if (names.bytes > 0) {
        struct client_bytes one = {value, sizeof value, 0};
        CHECK(client_getxattr(client, &root, ino, slice_of("user.a", 6), &one));
        tell(run, "=%u*%u", value[0], one.bytes);
    }
    if (S_ISLNK(attr->mode)) {
        CHECK(client_readlink(client, &root, ino, target, &bytes));
        tell(run, " -> %s", target);
    }
    if (S_ISREG(attr->mode))
        tell_bytes(run, ino, attr->size);
}

static may_yield void tell_tree(struct tree *run, uint64_t dir, const char *path)
{
    struct client *client = run->client;
    struct client_readdir what = {.dir = dir, .bytes = 4096, .want_attr = below(run, 2)};
    struct client_dir_page page;
    struct client_dirent entry;
    bool eof = false;
    while (!eof && !run->failed) {
        int result = client_readdir(client, &root, &what, &page);
        CHECK(result);
        if (result < 0)
            return;
        int more = 0;
        while (!run->failed && (more = client_dir_next(&page, &entry)) > 0) {
            struct wire_attr attr;
            char below_path[512];
            (void)snprintf(below_path, sizeof below_path, "%s/%.*s", path, (int)entry.name.bytes,
                           (const char *)entry.name.data);
            CHECK(client_lookup(client, &root, dir, entry.name, &attr));
            CHECK(attr.ino == entry.ino ? 0 : -EBADMSG);
            tell(run, "\n%s", below_path);
            tell_inode(run, attr.ino, &attr);
            if (S_ISDIR(attr.mode))
                tell_tree(run, attr.ino, below_path);
        }
        CHECK(more);
        eof = page.eof;
        what.cookie = page.cookie;
        client_dir_page_fini(&page);
    }
}

void tree_write_down(struct tree *run, uint64_t dir, char text[TREE_TEXT_BYTES])
{
    run->text = text;
    run->text[0] = 0;
    run->used = 0;
    tell_tree(run, dir, "");
}

/* ---- changes --------------------------------------------------------------------------------- */

static struct slice name_of(uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%c%u", number < 3 ? 'd' : 'f', number);
    return slice_of(name, (size_t)bytes);
}

/* A directory of the volume, some levels down. */
static may_yield uint64_t some_dir(struct tree *run)
{
    struct wire_attr attr;
    uint64_t dir = run->dir;
    char name[16];
    for (uint32_t i = below(run, DEPTH + 1); i > 0; i--) {
        if (client_lookup(run->client, &root, dir, name_of(below(run, 3), name), &attr) == 0 &&
            S_ISDIR(attr.mode))
            dir = attr.ino;
    }
    return dir;
}

static may_yield int write_some(struct tree *run, struct client_file *file)
{
    static const uint32_t places[] = {0, 1000, 3000, 4096, 100000, (4 << 20) - 5000};
    uint64_t offset = places[below(run, below(run, 2) ? 3 : ARRAY_COUNT(places))];
    uint32_t bytes = 1 + below(run, below(run, 2) ? 900 : 40000);
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 1 + (int)below(run, 250), bytes);
    int result = client_write(file, offset, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static may_yield int change_file(struct tree *run, uint64_t ino)
{
    struct client *client = run->client;
    struct client_file *file;
    struct wire_attr attr;
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = below(run, 20000)};
    int result = client_open(client, &root, ino, &file);
    if (result < 0)
        return result == -EINVAL || result == -EISDIR ? 0 : result;
    uint32_t what = below(run, 6);
    if (what < 4)
        result = write_some(run, file);
    else if (what == 4)
        result = client_setattr(client, &root, ino, &cut, &attr);
    else
        result = client_fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                  below(run, 30000), 1 + below(run, 9000));
    int released = client_release(file);
    return result < 0 ? result : released;
}

static may_yield int change_attributes(struct tree *run, uint64_t ino)
{
    struct client *client = run->client;
    const struct slice name = slice_of("user.a", 6);
    const struct client_setattr set = {
        .valid = META_SET_MODE | META_SET_UID, .mode = 0700 + below(run, 8), .uid = below(run, 9)};
    struct wire_attr attr;
    static uint8_t value[6000];
    if (below(run, 2))
        return client_setattr(client, &root, ino, &set, &attr);
    memset(value, 1 + (int)below(run, 250), sizeof value);
    int result = below(run, 4) ? client_setxattr(client, &root, ino, name,
                                                 slice_of(value, 1 + below(run, sizeof value)), 0)
                               : client_removexattr(client, &root, ino, name);
    return result == -ENODATA || result == -EPERM ? 0 : result;
}

bool tree_is_fine(int result)
{
    return result == 0 || result == -EEXIST || result == -ENOENT || result == -ENOTEMPTY ||
           result == -EINVAL || result == -EISDIR || result == -ENOTDIR || result == -EPERM;
}

int tree_change(struct tree *run)
{
    struct client *client = run->client;
    char names[2][16];
    uint32_t number = below(run, NAMES), other = below(run, NAMES);
    const struct client_place place = {some_dir(run), name_of(number, names[0])};
    const struct client_place to = {some_dir(run), name_of(other, names[1])};
    struct wire_attr attr;
    switch (below(run, 10)) {
    case 0:
        return client_unlink(client, &root, place.dir, place.name);
    case 1:
        return client_rmdir(client, &root, place.dir, place.name);
    case 2:
        return client_rename(client, &root, &place, &to, 0);
    case 3:
        return client_symlink(client, &root, &place, slice_of(names[1], to.name.bytes), &attr);
    default:
        break;
    }
    int result = client_lookup(client, &root, place.dir, place.name, &attr);
    if (result == -ENOENT)
        return client_mknod(client, &root, &place, number < 3 ? S_IFDIR | 0755 : S_IFREG | 0644, 0,
                            &attr);
    if (result == 0 && number >= 3 && below(run, 5) == 0)
        return client_link(client, &root, attr.ino, &to, &attr);
    if (result == 0 && (S_ISDIR(attr.mode) || below(run, 3) == 0))
        return change_attributes(run, attr.ino);
    return result < 0 ? result : change_file(run, attr.ino);
}
