/* SPDX-License-Identifier: MIT */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"

/* The inodes of subdirectories lie in other groups, as do those of files that were moved here.
 * These groups are asked all at once. */
static may_yield void ask_others(struct client_dir_page *page)
{
    struct reader reader = page->reader;
    uint64_t *inos =
        mem_alloc(reader_left(&reader) / sizeof(struct wire_dirent) * sizeof *inos + 1);
    uint32_t count = 0;
    while (reader_left(&reader) >= sizeof(struct wire_dirent) && reader_ok(&reader)) {
        struct wire_dirent head;
        reader_copy(&reader, &head, sizeof head);
        if (head.attr_bytes == 0)
            inos[count++] = head.ino;
        (void)!reader_take(&reader, round_up(head.name_bytes, 8) + head.attr_bytes);
    }
    if (count > 0) {
        page->others = mem_alloc(count * sizeof page->others[0]);
        client_attrs_at_hand(page->client, inos, count, page->others);
    }
    mem_free(inos);
}

static may_yield int read_page(struct client *client, const struct client_cred *cred,
                               const struct client_readdir *what, bool ahead,
                               struct client_dir_page *ret_page)
{
    uint32_t bytes = MIN(what->bytes, (uint32_t)WIRE_BODY_MAX / 2);
    struct meta_call meta = {
        .type = RPC_READDIR,
        .req = {.ino = what->dir, .offset = what->cookie, .size = bytes},
    };
    if (what->want_attr)
        meta.req.flags |= META_WANT_ATTR;
    if (ahead)
        meta_call_optional(&meta);
    else if (!client->options.nodiratime && !what->quiet)
        meta.req.flags |= client_access_flag(client);
    const uint64_t asked_ns = env_now_ns();
    int result = meta_call(client, cred, &meta);
    if (result < 0) {
        meta_call_fini(&meta);
        return result;
    }
    const bool has_attr = meta.rep.attr_valid && meta.rep.attr.ino == what->dir;
    if (has_attr && !ahead && !what->quiet)
        client_accessed_by(client, &meta);
    *ret_page = (struct client_dir_page){
        .client = client,
        .reply = meta.call.rpc.reply,
        .dir = what->dir,
        .asked_ns = asked_ns,
        .cookie = meta.rep.cookie,
        .snapshot = meta.req.snapshot,
        .volume = meta.req.volume,
        .leased = has_attr && (meta.rep.attr.flags & ATTR_LEASED) && !meta.req.snapshot,
        .eof = meta.rep.eof != 0,
        .removed = has_attr && meta.rep.attr.nlink == 0,
    };
    meta.call.rpc.reply = NULL;
    reader_init(&ret_page->reader, meta.tail.data, meta.tail.bytes);
    if (ret_page->leased)
        known_learn_listed(client, &meta.rep.attr, asked_ns);
    if (what->want_attr && !meta.req.snapshot)
        ask_others(ret_page);
    return 0;
}

/* A page ends with its shard. Callers take an empty one for the end. */
static may_yield int read_names(struct client *client, const struct client_cred *cred,
                                const struct client_readdir *what, bool ahead,
                                struct client_dir_page *ret_page)
{
    struct client_readdir next = *what;
    for (;;) {
        int result = read_page(client, cred, &next, ahead, ret_page);
        if (result < 0 || ret_page->eof || reader_left(&ret_page->reader) > 0 ||
            ret_page->cookie <= next.cookie)
            return result;
        next.cookie = ret_page->cookie;
        client_dir_page_fini(ret_page);
    }
}

int client_readdir(struct client *client, const struct client_cred *cred,
                   const struct client_readdir *what, struct client_dir_page *ret_page)
{
    return read_names(client, cred, what, false, ret_page);
}

int client_readdir_ahead(struct client *client, const struct client_cred *cred,
                         const struct client_readdir *what, struct client_dir_page *ret_page)
{
    return read_names(client, cred, what, true, ret_page);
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

int client_dirent_take(struct reader *reader, struct client_dirent *ret_entry)
{
    if (reader_left(reader) == 0)
        return 0;
    struct wire_dirent head;
    reader_copy(reader, &head, sizeof head);
    const void *name = reader_take(reader, round_up(head.name_bytes, 8));
    struct client_dirent entry = {
        .ino = head.ino,
        .cookie = head.cookie,
        .mode = head.mode,
        .name = slice_of(name, head.name_bytes),
        .attr_valid = head.attr_bytes != 0,
    };
    if (head.attr_bytes) {
        uint8_t const *attr = reader_take(reader, head.attr_bytes);
        if (attr)
            memcpy(&entry.attr, attr, MIN(sizeof entry.attr, (size_t)head.attr_bytes));
    }
    if (!reader_ok(reader) || name_check(entry.name) < 0 || entry.ino == 0 ||
        client_is_past(entry.ino))
        return -ERR_CORRUPT_WIRE;
    *ret_entry = entry;
    return 1;
}

int client_dir_next(struct client_dir_page *page, struct client_dirent *ret_entry)
{
    struct client_dirent entry;
    const int more = client_dirent_take(&page->reader, &entry);
    if (more <= 0)
        return more;
    if (!entry.attr_valid && page->others) {
        entry.attr = page->others[page->other_count++];
        entry.attr.flags |= page->leased ? ATTR_NAME_LEASED : 0;
        entry.attr_valid = entry.attr.ino != 0;
    }
    if (page->snapshot)
        number_past(page, &entry);
    if (entry.attr_valid && page->resumed)
        entry.attr_valid = known_again(page->client, &entry.attr, page->asked_ns);
    else if (entry.attr_valid)
        entry.attr_valid = !known_is_old(page->client, &entry.attr, page->asked_ns);
    client_access_show(page->client, &entry.attr);
    *ret_entry = entry;
    return 1;
}

bool client_dir_resume(struct client_dir_page *page)
{
    page->resumed = true;
    return page->leased && known_lasts(page->client, page->dir, page->asked_ns);
}

void client_dir_page_fini(struct client_dir_page *page)
{
    mem_free(page->others);
    page->others = NULL;
    page->leased = false;
    if (page->reply)
        msg_free(page->reply);
    page->reply = NULL;
}
