/* SPDX-License-Identifier: MIT */
#include "client/client_trash.h"

#include "client/client_internal.h"

/* An inode number by which a group of metadata is found; 0: it has no slots. */
static uint64_t some_ino(const struct map_view *view, uint32_t index)
{
    const struct map_group *group = &view->groups[index];
    for (uint64_t slot = 0; group->kind == MAP_GROUP_META && slot < MAP_META_SLOTS; slot++) {
        if (view->meta_slots[slot] == group->id)
            return slot << 51 | CFS_ROOT_INO;
    }
    return 0;
}

static may_yield int ask(struct client *client, const struct client_cred *cred,
                         struct meta_call *meta, struct client_trash_page *ret_page)
{
    int result = meta_call(client, cred, meta);
    if (result == 0) {
        ret_page->reply = meta->call.rpc.reply;
        meta->call.rpc.reply = NULL;
        reader_init(&ret_page->reader, meta->tail.data, meta->tail.bytes);
    }
    meta_call_fini(meta);
    return result;
}

int client_trash_list(struct client *client, const struct client_cred *cred,
                      struct client_trash_place *place, struct client_trash_page *ret_page)
{
    const struct map_view *view = map_client_view(client->map);
    uint64_t ino = 0;
    while (place->group < view->header->group_count && (ino = some_ino(view, place->group)) == 0)
        place->group++;
    if (ino == 0)
        return 0;
    struct meta_call meta = {
        .type = RPC_TRASH,
        .req = {.ino = ino, .ino2 = place->ino, .offset = place->cookie, .size = place->link},
    };
    int result = ask(client, cred, &meta, ret_page);
    if (result < 0)
        return result;
    *place = meta.rep.eof ? (struct client_trash_place){.group = place->group + 1}
                          : (struct client_trash_place){place->group, meta.rep.cookie,
                                                        meta.rep.open_id, meta.rep.ahead};
    return 1;
}

int client_trash_find(struct client *client, const struct client_cred *cred, uint64_t ino,
                      struct client_trash_page *ret_page)
{
    struct meta_call meta = {.type = RPC_TRASH, .req = {.ino = ino, .mode = 1}};
    return ask(client, cred, &meta, ret_page);
}

int client_trash_next(struct client_trash_page *page, struct client_trashed *ret_entry)
{
    struct wire_trashed head;
    if (reader_left(&page->reader) == 0)
        return 0;
    reader_copy(&page->reader, &head, sizeof head);
    if (!reader_ok(&page->reader) || head.name_bytes == 0 || head.name_bytes > META_NAME_MAX)
        return -ERR_CORRUPT_WIRE;
    const void *name = reader_take(&page->reader, round_up(head.name_bytes, 8));
    if (!reader_ok(&page->reader))
        return -ERR_CORRUPT_WIRE;
    *ret_entry = (struct client_trashed){
        .id = {head.ino, head.link, head.since},
        .dir = head.dir,
        .size = head.size,
        .mode = head.mode,
        .uid = head.uid,
        .by = head.by,
        .name = slice_of(name, head.name_bytes),
    };
    return 1;
}

void client_trash_page_fini(struct client_trash_page *page)
{
    if (page->reply)
        msg_free(page->reply);
    page->reply = NULL;
}

int client_restore(struct client *client, const struct client_cred *cred,
                   const struct client_trash_id *id, const struct client_place *place,
                   struct wire_attr *ret_attr)
{
    int result = name_check(place->name);
    if (result < 0)
        return result;
    struct meta_call meta = {
        .type = RPC_RESTORE,
        .req = {.ino = place->dir, .ino2 = id->ino, .offset = id->link, .mtime = id->since},
        .name = place->name,
    };
    result = meta_call_attr(client, cred, &meta, ret_attr);
    known_links_changed(client);
    return result;
}
