/* SPDX-License-Identifier: MIT */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/plant.h"

static may_yield int read_page(struct client *client, const struct client_cred *cred,
                               const struct client_readdir *what, struct client_dir_page *ret_page)
{
    uint32_t bytes = MIN(what->bytes, (uint32_t)WIRE_BODY_MAX / 2);
    struct meta_call meta = {
        .type = RPC_READDIR,
        .req = {.ino = what->dir, .offset = what->cookie, .size = bytes},
    };
    if (what->want_attr)
        meta.req.flags |= META_WANT_ATTR;
    ret_page->asked_ns = env_now_ns();
    int result = meta_call(client, cred, &meta);
    if (result < 0) {
        meta_call_fini(&meta);
        return result;
    }
    if (meta.rep.attr_valid && meta.rep.attr.ino == what->dir)
        client_accessed(client, &meta.rep.attr);
    ret_page->client = client;
    ret_page->snapshot = meta.req.snapshot;
    ret_page->volume = meta.req.volume;
    ret_page->reply = meta.call.rpc.reply;
    meta.call.rpc.reply = NULL;
    reader_init(&ret_page->reader, meta.tail.data, meta.tail.bytes);
    ret_page->cookie = meta.rep.cookie;
    ret_page->eof = meta.rep.eof != 0;
    return 0;
}

/* A page ends with its shard. Callers take an empty one for the end. */
int client_readdir(struct client *client, const struct client_cred *cred,
                   const struct client_readdir *what, struct client_dir_page *ret_page)
{
    struct client_readdir next = *what;
    for (;;) {
        int result = read_page(client, cred, &next, ret_page);
        if (result < 0 || ret_page->eof || reader_left(&ret_page->reader) > 0 ||
            ret_page->cookie <= next.cookie)
            return result;
        next.cookie = ret_page->cookie;
        client_dir_page_fini(ret_page);
    }
}

/* Are these attributes older than what is known? That is possible if the inode is open here, has
 * bytes on their way, or was changed here since the page was made. An adapter that learns a size
 * must find the bytes below it, so the caller asks again then. */
static bool is_old(const struct client_dir_page *page, const struct wire_attr *attr)
{
    const struct client_inode *inode = client_inode_find(page->client, attr->ino);
    bool is_older =
        inode && (inode->files > 0 || inode->behind.end > 0 || inode->attr.change > attr->change);
    return (is_older || (attr->flags & (ATTR_SPARSE | ATTR_SPLIT)) ||
            known_lacks_time(page->client, attr->ino, page->asked_ns)) &&
           !PLANT(CLIENT_LISTING_OLD);
}

/* In the list of snapshots, the cookies tell which one an entry is. */
static void number_past(const struct client_dir_page *page, struct client_dirent *entry)
{
    const bool is_list = page->snapshot == META_SNAPSHOTS;
    const struct past_id id = {entry->ino, page->volume,
                               is_list ? (uint32_t)(entry->cookie - 1) : page->snapshot};
    if (id.snapshot != 0)
        entry->ino = entry->attr.ino = client_past_number(page->client, &id);
}

int client_dir_next(struct client_dir_page *page, struct client_dirent *ret_entry)
{
    if (reader_left(&page->reader) == 0)
        return 0;
    struct wire_dirent head;
    reader_copy(&page->reader, &head, sizeof head);
    const void *name = reader_take(&page->reader, round_up(head.name_bytes, 8));
    struct client_dirent entry = {
        .ino = head.ino,
        .cookie = head.cookie,
        .mode = head.mode,
        .name = slice_of(name, head.name_bytes),
        .attr_valid = head.attr_bytes != 0,
    };
    if (head.attr_bytes) {
        uint8_t const *attr = reader_take(&page->reader, head.attr_bytes);
        if (attr)
            memcpy(&entry.attr, attr, MIN(sizeof entry.attr, (size_t)head.attr_bytes));
    }
    if (!reader_ok(&page->reader) || name_check(entry.name) < 0 || entry.ino == 0 ||
        client_is_past(entry.ino))
        return -ERR_CORRUPT_WIRE;
    if (page->snapshot)
        number_past(page, &entry);
    if (entry.attr_valid && is_old(page, &entry.attr))
        entry.attr_valid = false;
    client_access_show(page->client, &entry.attr);
    *ret_entry = entry;
    return 1;
}

void client_dir_page_fini(struct client_dir_page *page)
{
    if (page->reply)
        msg_free(page->reply);
    page->reply = NULL;
}
