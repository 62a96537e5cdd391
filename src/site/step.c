/* SPDX-License-Identifier: MIT */
/* The applier and its own cluster: it looks at an inode, and changes it by a step. */
#include "base/mem.h"
#include "client/kept.h"
#include "site/site_internal.h"

enum { LOOK_TRIES = 4, PAGE_BYTES = 64 << 10 };
enum { TOMBSTONES_MAX = OFFER_LINKS_MAX + 1 }; /* more than an offer holds, so it says "more" */
#define PATIENT_NS (10 * NS_PER_S)
#define HASTY_NS   NS_PER_S
#define WARY_NS    (60 * NS_PER_S)

const struct client_cred site_root = {.checked = true};
const struct client_cred site_reader = {.checked = true, .access = META_READS};
const struct client_cred site_keeper = {.checked = true, .access = META_STAYS};

/* ---- waiting for mounts ---------------------------------------------------------------------- */

/* A request may wait for a recall, which a mount can draw out for ever. The whole turn waits with
 * it. So a request that only reads is given up: it does no harm if it arrives late. After one long
 * wait, all are short for a while, so that many such inodes do not add up. */
struct wait {
    struct client_work work;
    struct client_patience patience;
    uint64_t began_ns;
};

static void wait_begin(const struct site *site, struct wait *wait)
{
    wait->began_ns = env_now_ns();
    client_patience_init(&wait->patience);
    wait->patience.until_ns =
        wait->began_ns + (wait->began_ns < site->wary_ns ? HASTY_NS : PATIENT_NS);
    client_work_begin(&wait->work, site->client, NULL);
    client_patience_use(&wait->patience);
}

/* Returns the result of the request, or -ERR_TIMED_OUT. */
static int wait_end(struct site *site, struct wait *wait, int result)
{
    client_work_end(&wait->work);
    if (env_now_ns() > wait->began_ns + PATIENT_NS / 2)
        site->wary_ns = env_now_ns() + WARY_NS;
    return result < 0 && wait->patience.in_vain ? -ERR_TIMED_OUT : result;
}

static may_yield int call_recalling(struct site *site, struct client_feed_call *call)
{
    struct wait wait;
    wait_begin(site, &wait);
    return wait_end(site, &wait, client_feed_call(site->client, call));
}

/* ---- looking --------------------------------------------------------------------------------- */

struct look {
    uint64_t ino;
    uint32_t flags;
    const struct offer *theirs; /* that it is compared with; it may be empty */
};

struct bytes {
    uint8_t *data;
    size_t used, room;
};

static uint8_t *bytes_add(struct bytes *bytes, const void *more, size_t count)
{
    if (bytes->used + count >= bytes->room) { /* a file may have thousands of attributes */
        bytes->room = 2 * bytes->used + count + 1;
        bytes->data = mem_realloc(bytes->data, bytes->room);
    }
    bytes->used += count;
    return count ? memcpy(bytes->data + bytes->used - count, more, count) : bytes->data;
}

static may_yield int get_page(struct site *site, const struct look *look,
                              const struct offer_link *after, struct offer *ret_page)
{
    const uint32_t flags = look->flags;
    uint8_t key[sizeof after->dir + META_NAME_MAX];
    struct client_feed_call call = {.type = RPC_FEED_GET,
                                    .req = {.ino = look->ino,
                                            .flags = (flags & LOOK_RECALLS ? META_ALONE : 0) |
                                                     (flags & LOOK_DURABLE ? META_WRITTEN : 0)}};
    struct reader reader;
    if (after) {
        memcpy(key, &after->dir, sizeof after->dir);
        memcpy(key + sizeof after->dir, after->name.data, after->name.bytes);
        call.value = slice_of(key, sizeof after->dir + after->name.bytes);
    }
    int result =
        flags & LOOK_RECALLS ? call_recalling(site, &call) : client_feed_call(site->client, &call);
    reader_init(&reader, call.tail, call.rep.tail_bytes);
    if (result == 0)
        result = offer_take(&reader, ret_page);
    if (result == 0)
        ret_page->lives = call.lives;
    mem_free(call.tail);
    return result;
}

/* A file may have had any number of names. The tombstones that a look leaves out stay in the feed,
 * and come to the front when those before them have gone. *tombstones: how many it has kept. */
static bool keeps_link(const struct look *look, const struct offer_link *link, uint32_t *tombstones)
{
    if ((look->flags & LOOK_ALL_LINKS) || offer_link_goes_first(link) ||
        offer_link(look->theirs, link->dir, link->name)->dir != 0)
        return true;
    if (*tombstones == TOMBSTONES_MAX)
        return false;
    ++*tombstones;
    return true;
}

/* Returns how many it has added. */
static uint32_t add_links(struct bytes *all, const struct look *look, const struct offer *page,
                          uint32_t *tombstones)
{
    const uint32_t room = offer_bytes(page);
    uint8_t *kept = mem_alloc(room);
    struct writer writer;
    uint32_t count = 0;
    writer_init(&writer, kept, room);
    for (uint32_t i = 0; i < page->head.link_count; i++) {
        if (!keeps_link(look, &page->links[i], tombstones))
            continue;
        offer_put_link(&page->links[i], &writer);
        count++;
    }
    bytes_add(all, kept, writer_bytes(&writer));
    mem_free(kept);
    return count;
}

/* offer has the first page. Each change of a name changes the inode, so equal pages are of one
 * moment. */
static may_yield int get_other_pages(struct site *site, const struct look *look,
                                     struct offer *offer)
{
    struct wire_feed_inode head = offer->head;
    const uint32_t lives = offer->lives;
    struct bytes all = {0};
    struct reader reader;
    uint32_t tombstones = 0;
    int result = 0;
    bytes_add(&all, &head, sizeof head);
    head.link_count = add_links(&all, look, offer, &tombstones);
    while (result == 0 && (offer->head.state & FEED_MORE_LINKS)) {
        struct offer page;
        result = get_page(site, look, &offer->links[offer->head.link_count - 1], &page);
        if (result < 0)
            break;
        offer_fini(offer);
        *offer = page;
        head.link_count += add_links(&all, look, offer, &tombstones);
        result = page.head.change == head.change && page.lives == lives ? 0 : -ERR_CHANGED;
    }
    head.state &= ~(uint32_t)FEED_MORE_LINKS;
    bytes_add(&all, offer->data.data, round_up(offer->data.bytes, 8));
    memcpy(all.data, &head, sizeof head);
    offer_fini(offer);
    reader_init(&reader, all.data, all.used);
    if (result == 0)
        result = offer_take(&reader, offer);
    offer->lives = lives;
    mem_free(all.data);
    return result;
}

static may_yield int get(struct site *site, const struct look *look, struct offer *ret_offer)
{
    int result = get_page(site, look, NULL, ret_offer);
    return result == 0 && (ret_offer->head.state & FEED_MORE_LINKS)
               ? get_other_pages(site, look, ret_offer)
               : result;
}

static may_yield int get_xattrs(struct site *site, uint64_t ino, struct bytes *list)
{
    char *names = mem_alloc(META_XATTR_NAMES_MAX + META_XATTR_VALUE_MAX);
    struct client_bytes all = {names, META_XATTR_NAMES_MAX, 0};
    struct wait wait;
    wait_begin(site, &wait);
    int result = wait_end(site, &wait, client_listxattr(site->client, &site_root, ino, &all));
    for (uint32_t at = 0; result == 0 && at < all.bytes;) {
        const struct slice name = slice_of(names + at, strnlen(names + at, all.bytes - at));
        struct client_bytes value = {names + META_XATTR_NAMES_MAX, META_XATTR_VALUE_MAX, 0};
        wait_begin(site, &wait);
        result =
            wait_end(site, &wait, client_getxattr(site->client, &site_root, ino, name, &value));
        bytes_add(list, &value.bytes, sizeof value.bytes);
        bytes_add(list, name.data, name.bytes);
        bytes_add(list, "", 1);
        bytes_add(list, value.data, value.bytes);
        at += name.bytes + 1;
    }
    mem_free(names);
    return result == -ENODATA || result == -ESTALE ? -ERR_CHANGED : result;
}

/* The attributes belong to the marks if these are the same before and after. A cold start can bring
 * old marks back. */
static may_yield int look_once(struct site *site, const struct look *look, struct offer *ret_offer)
{
    struct bytes list = {0};
    struct offer offer;
    int result = get(site, look, &offer);
    if (result == 0 && (look->flags & LOOK_XATTRS) && (offer.head.state & FEED_HAS_XATTRS) &&
        !(offer.head.state & FEED_GOING)) {
        const struct wire_feed_inode before = offer.head;
        const uint32_t lives = offer.lives;
        offer_fini(&offer);
        result = get_xattrs(site, look->ino, &list);
        if (result == 0)
            result = get(site, look, &offer);
        offer.more_bytes = list.data;
        offer.xattrs = slice_of(list.data, list.used);
        if (result == 0 &&
            (offer.head.marks[FEED_XATTRS] != before.marks[FEED_XATTRS] ||
             offer.head.marks[FEED_RIGHTS] != before.marks[FEED_RIGHTS] || offer.lives != lives))
            result = -ERR_CHANGED;
        if (result < 0)
            offer_fini(&offer);
    }
    if (result == 0)
        *ret_offer = offer;
    return result;
}

int site_look_for(struct site *site, const struct offer *theirs, uint32_t flags,
                  struct offer *ret_offer)
{
    const struct look look = {theirs->head.ino, flags, theirs};
    int result = -ERR_CHANGED;
    for (uint32_t i = 0; i < LOOK_TRIES && result == -ERR_CHANGED; i++)
        result = look_once(site, &look, ret_offer);
    return result;
}

int site_look(struct site *site, uint64_t ino, uint32_t flags, struct offer *ret_offer)
{
    return site_look_for(site, &(struct offer){.head.ino = ino}, flags, ret_offer);
}

int site_find(struct site *site, struct client_place place, uint64_t *ret_ino)
{
    struct client_feed_call call = {
        .type = RPC_LOOKUP, .req = {.ino = place.dir}, .name = place.name};
    int result = call_recalling(site, &call);
    mem_free(call.tail);
    *ret_ino = result == 0 ? call.rep.attr.ino : 0;
    return result == -ENOENT || result == -ESTALE || result == -ENOTDIR ? 0 : result;
}

/* The directory in which it was made, or to which it was moved last. */
static may_yield int search_parent(struct site *site, const struct offer *ours,
                                   char room[META_NAME_MAX], struct client_place *ret_place)
{
    struct client_readdir what = {.dir = ours->head.parent, .bytes = PAGE_BYTES};
    for (bool eof = false; !eof;) {
        struct client_dir_page page;
        struct client_dirent entry;
        int result = client_readdir(site->client, &site_root, &what, &page);
        if (result < 0)
            return result == -ESTALE ? -ENOENT : result;
        while ((result = client_dir_next(&page, &entry)) == 1 && entry.ino != ours->head.ino)
            continue;
        if (result == 1)
            *ret_place = (struct client_place){
                what.dir,
                slice_of(memcpy(room, entry.name.data, entry.name.bytes), entry.name.bytes)};
        what.cookie = page.cookie;
        eof = page.eof;
        client_dir_page_fini(&page);
        if (result != 0)
            return MIN(result, 0);
    }
    return -ENOENT;
}

int site_find_name(struct site *site, const struct offer *ours, char room[META_NAME_MAX],
                   struct client_place *ret_place)
{
    const struct offer_link *link = offer_new_name(ours, &(struct offer){0});
    if (!link)
        return search_parent(site, ours, room, ret_place);
    *ret_place = link_place(link);
    return 0;
}

int site_volume_at(const struct site *site, uint64_t root, uint32_t *ret_volume)
{
    const struct map_volume *volume = root ? map_view_volume_at(site_view(site), root) : NULL;
    if (volume)
        *ret_volume = volume->id;
    return volume ? 0 : -EXDEV;
}

/* ---- changing -------------------------------------------------------------------------------- */

/* -ENOSPC: all that had room are set. */
static may_yield int put_xattrs(struct site *site, uint64_t ino, const struct site_xattrs *change)
{
    struct slice name, value;
    struct reader reader;
    int result = 0;
    bool is_full = false;
    reader_init(&reader, change->list.data, change->list.bytes);
    while (result == 0 && offer_next_xattr(&reader, &name, &value)) {
        if (offer_xattr_part(name) == change->part && !slice_equal(name, change->except) &&
            !offer_has_xattr(change->has, name, &value))
            result = client_setxattr(site->client, &site_root, ino, name, value, 0);
        is_full |= result == -ENOSPC;
        result = result == -ENOSPC ? 0 : result;
    }
    return result == 0 && is_full ? -ENOSPC : result;
}

int site_set_xattrs(struct site *site, uint64_t ino, const struct site_xattrs *change)
{
    struct slice name, value;
    struct reader reader;
    int result = 0;
    reader_init(&reader, change->has.data, change->has.bytes);
    while (result == 0 && offer_next_xattr(&reader, &name, &value)) {
        if (offer_xattr_part(name) == change->part &&
            (!offer_has_xattr(change->list, name, NULL) || slice_equal(name, change->except)))
            result = client_removexattr(site->client, &site_root, ino, name);
    }
    if (result == 0)
        result = put_xattrs(site, ino, change);
    if (result == -ENOSPC) /* those that shrink have made room now */
        result = put_xattrs(site, ino, change);
    return result == -ENODATA || result == -ESTALE ? -ERR_CHANGED : result;
}

void step_init(struct step *step, const struct offer *ours)
{
    step->ino = ours->head.ino;
    step->lives = ours->lives;
    step->head = (struct wire_feed_step){.nlink = offer_names(ours), .inode = ours->head};
    step->from = step->to = step->data = (struct slice){0};
}

void step_values(struct step *step, const struct offer *from)
{
    struct wire_feed_inode values = from->head;
    memcpy(values.marks, step->head.inode.marks, sizeof values.marks);
    memcpy(values.receipts, step->head.inode.receipts, sizeof values.receipts);
    step->head.inode = values;
    step->data = from->data;
}

void step_receive(struct step *step, enum feed_part part, uint64_t mark)
{
    step->head.receives |= FEED_BIT(part);
    step->head.inode.receipts[part] = mark;
}

void step_remove(struct step *step, struct client_place place)
{
    step->head.does |= FEED_REMOVES;
    step->head.from_dir = place.dir;
    step->from = place.name;
}

void step_add(struct step *step, struct client_place place, uint32_t volume)
{
    step->head.does |= FEED_ADDS;
    step->head.to_dir = place.dir;
    step->head.volume = volume;
    step->to = place.name;
}

void step_note(struct step *step, enum wire_feed_act act, const struct offer_link *link,
               uint64_t stamp)
{
    assert(step->head.note_count < FEED_NOTES_MAX);
    step->notes[step->head.note_count++] =
        (struct step_note){{link->dir, stamp, act, link->name.bytes}, link->name};
}

/* The caller frees the value. */
static struct client_feed_call encode(const struct step *step)
{
    const uint64_t zero = 0;
    const bool has_bytes =
        (step->head.does & FEED_MAKES) || (step->head.sets & FEED_BIT(FEED_DATA));
    struct wire_feed_step head = step->head;
    struct bytes value = {0};
    head.inode.data_bytes = has_bytes ? step->data.bytes : 0;
    bytes_add(&value, &head, sizeof head);
    for (uint32_t i = 0; i < head.note_count; i++) {
        const struct step_note *note = &step->notes[i];
        bytes_add(&value, &note->head, sizeof note->head);
        bytes_add(&value, note->name.data, note->name.bytes);
        bytes_add(&value, &zero, round_up(note->name.bytes, 8) - note->name.bytes);
    }
    bytes_add(&value, step->data.data, head.inode.data_bytes);
    return (struct client_feed_call){.type = RPC_FEED_STEP,
                                     .req = {.ino = step->ino, .lives = step->lives},
                                     .name = step->from,
                                     .name2 = step->to,
                                     .value = slice_of(value.data, value.used),
                                     .tail = value.data};
}

int step_run(struct site *site, const struct step *step)
{
    struct client_feed_call call = encode(step);
    uint8_t *value = call.tail;
    int result = client_feed_call(site->client, &call);
    mem_free(call.tail);
    mem_free(value);
    return result;
}

int step_make_file(struct site *site, const struct step *step, struct client_file **ret_file)
{
    const struct client_feed_call call = encode(step);
    int result = client_feed_make(site->client, &call, ret_file);
    mem_free(call.tail);
    return result;
}
