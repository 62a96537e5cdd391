/* SPDX-License-Identifier: MIT */
/* What the feeds hold, as paths: an administrator saves that from a site that is shut out.
 *
 * The feed has the names that have changed. A file that has kept its name knows only its directory.
 * So all changes are sorted by directory, and each directory is read once.
 *
 * Limits. A mark stays until its receipt has come, so the other site may have some of these.
 * A file has no path if it has lost the first of several names, and the other site knows that. */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "site/site_internal.h"

enum { PATH_BYTES = 4096 + 1 + META_NAME_MAX, PAGE_BYTES = 64 << 10 };

struct change {
    uint64_t dir;
    uint64_t ino;
    char *name; /* NULL: the directory has to tell */
    bool is_removed;
};

struct listing {
    struct site site; /* of which step.c needs only the client */
    struct change *all;
    size_t count;
    size_t room;
    char path[PATH_BYTES];
};

static char *text_of(struct slice name)
{
    return memcpy(mem_zalloc(name.bytes + 1), name.data, name.bytes);
}

/* path has that of a directory. 0, -ENAMETOOLONG. */
static int append_name(char *path, uint32_t room, struct slice name)
{
    const size_t at = path[1] ? strlen(path) : 0;
    if (at + name.bytes + 2 > room)
        return -ENAMETOOLONG;
    snprintf(path + at, room - at, "/%.*s", (int)name.bytes, (const char *)name.data);
    return 0;
}

int site_path_of(struct client *client, uint64_t ino, char *path, uint32_t room)
{
    struct site site = {.client = client};
    char name[META_NAME_MAX];
    struct client_place place;
    struct offer ours;
    if (ino == CFS_ROOT_INO || (ino & META_INO_DIR))
        return client_path(client, &site_root, ino, path, room);
    int result = site_look(&site, ino, 0, &ours);
    if (result < 0)
        return result;
    result = offer_lives(&ours) ? site_find_name(&site, &ours, name, &place) : -ENOENT;
    if (result == 0)
        result = client_path(client, &site_root, place.dir, path, room);
    if (result == 0)
        result = append_name(path, room, place.name);
    offer_fini(&ours);
    return result;
}

/* ---- the feeds ------------------------------------------------------------------------------- */

static void add_change(struct listing *listing, struct change change)
{
    if (listing->count == listing->room) {
        listing->room = MAX(2 * listing->room, (size_t)64);
        listing->all = mem_realloc(listing->all, listing->room * sizeof change);
    }
    listing->all[listing->count++] = change;
}

/* The times of a directory follow from its entries, which are listed themselves. */
static bool is_changed(const struct offer *ours)
{
    const uint32_t follows = offer_is_dir(ours) ? FEED_BIT(FEED_TIMES) : 0;
    return offer_lives(ours) && ((ours->head.state & (FEED_BUSY | FEED_LEASED)) ||
                                 (offer_new_parts(ours, &(struct offer){0}) & ~follows));
}

static may_yield int add_inode(struct listing *listing, uint64_t ino)
{
    struct offer ours;
    bool is_named = false;
    int result = site_look(&listing->site, ino, LOOK_ALL_LINKS, &ours);
    if (result < 0)
        return result;
    const bool is_sent = !(ours.head.state & FEED_NOT_SENT);
    for (uint32_t i = 0; is_sent && i < ours.head.link_count; i++) {
        const struct offer_link *link = &ours.links[i];
        const bool is_present = link->flags & FEED_PRESENT;
        if (link->mark != 0 && !(link->flags & FEED_REPLACED)) /* its heir has the name */
            add_change(listing, (struct change){link->dir, ino, text_of(link->name), !is_present});
        is_named |= is_present;
    }
    if (is_sent && !is_named && is_changed(&ours))
        add_change(listing, (struct change){ino == CFS_ROOT_INO ? ino : ours.head.parent, ino,
                                            ino == CFS_ROOT_INO ? mem_strdup("") : NULL, false});
    offer_fini(&ours);
    return 0;
}

static may_yield int add_group(struct listing *listing, uint32_t group)
{
    struct client_feed_call call = {.type = RPC_FEED_LIST, .group = group};
    int result;
    do {
        result = client_feed_call(listing->site.client, &call);
        const uint64_t *inos = (const uint64_t *)(const void *)call.tail;
        for (uint32_t i = 0; result == 0 && i < call.rep.tail_bytes / sizeof *inos; i++)
            result = add_inode(listing, inos[i]);
        mem_free(call.tail);
        call.req.offset = call.rep.cookie;
    } while (result == 0 && !call.rep.eof);
    return result;
}

/* ---- paths ----------------------------------------------------------------------------------- */

static int change_order(const void *a, const void *b)
{
    const struct change *left = a, *right = b;
    if (left->dir != right->dir)
        return left->dir < right->dir ? -1 : 1;
    if (!left->name != !right->name)
        return left->name ? 1 : -1;
    return left->ino < right->ino ? -1 : left->ino > right->ino;
}

static int ino_order(const void *ino, const void *change)
{
    const uint64_t left = *(const uint64_t *)ino, right = ((const struct change *)change)->ino;
    return left < right ? -1 : left > right;
}

/* These are of one directory, have no names, and ascend by inode. */
static may_yield int find_names(struct client *client, struct change *changes, size_t count)
{
    struct client_readdir what = {.dir = changes->dir, .bytes = PAGE_BYTES};
    int result = 0;
    for (bool eof = count == 0; result == 0 && !eof;) {
        struct client_dir_page page;
        struct client_dirent entry;
        result = client_readdir(client, &site_root, &what, &page);
        if (result < 0)
            break;
        while ((result = client_dir_next(&page, &entry)) == 1) {
            struct change *found = bsearch(&entry.ino, changes, count, sizeof *changes, ino_order);
            if (found && !found->name)
                found->name = text_of(entry.name);
        }
        what.cookie = page.cookie;
        eof = page.eof;
        client_dir_page_fini(&page);
    }
    return result;
}

/* Make listing->path that of the changes' directory, and name them. 1: it has no path. */
static may_yield int enter_dir(struct listing *listing, struct change *changes, size_t count)
{
    struct client *client = listing->site.client;
    size_t nameless = 0;
    while (nameless < count && !changes[nameless].name)
        nameless++;
    int result = client_path(client, &site_root, changes->dir, listing->path,
                             PATH_BYTES - 1 - META_NAME_MAX);
    if (result == 0)
        result = find_names(client, changes, nameless);
    return result == -ENOENT || result == -ESTALE || result == -ENAMETOOLONG ? 1 : result;
}

int site_list_unsent(struct client *client, void (*fn)(void *context, const struct site_unsent *),
                     void *context)
{
    struct listing *listing = mem_zalloc(sizeof *listing);
    int result = 0;
    listing->site.client = client;
    for (uint32_t i = 0; result == 0 && i < site_view(&listing->site)->header->meta_groups; i++)
        result = add_group(listing, site_view(&listing->site)->groups[i].id);
    if (listing->count > 0)
        qsort(listing->all, listing->count, sizeof *listing->all, change_order);
    for (size_t first = 0, end; result >= 0 && first < listing->count; first = end) {
        for (end = first; end < listing->count && listing->all[end].dir == listing->all[first].dir;)
            end++;
        result = enter_dir(listing, &listing->all[first], end - first);
        const size_t dir_bytes = strlen(listing->path);
        for (size_t i = first; result >= 0 && i < end; i++) {
            const struct change *change = &listing->all[i];
            const bool has_path = result == 0 && change->name &&
                                  append_name(listing->path, PATH_BYTES,
                                              slice_of(change->name, strlen(change->name))) == 0;
            if (has_path || !change->is_removed) /* else it has gone with its directory */
                fn(context, &(struct site_unsent){change->ino, has_path ? listing->path : NULL,
                                                  change->is_removed});
            listing->path[dir_bytes] = 0;
        }
    }
    for (size_t i = 0; i < listing->count; i++)
        mem_free(listing->all[i].name);
    mem_free(listing->all);
    mem_free(listing);
    return MIN(result, 0);
}
