/* SPDX-License-Identifier: MIT */
#include "site/offer.h"

#include <stdlib.h>

#include "base/errors.h"
#include "base/hash.h"
#include "base/mem.h"
#include "map/rights.h"

enum { ACL_HEAD = 4, ACL_ENTRY = 8, ACL_USER = 2, ACL_GROUP = 8 }; /* linux/posix_acl_xattr.h */

/* ---- bytes ----------------------------------------------------------------------------------- */

static struct slice take_padded(struct reader *reader, uint32_t bytes)
{
    return slice_of(reader_take(reader, round_up(bytes, 8)), bytes);
}

static void put_padded(struct writer *writer, struct slice bytes)
{
    const uint64_t zero = 0;
    writer_put(writer, bytes.data, bytes.bytes);
    writer_put(writer, &zero, round_up(bytes.bytes, 8) - bytes.bytes);
}

static int link_order(const void *a, const void *b)
{
    const struct offer_link *left = a, *right = b;
    if (left->dir != right->dir)
        return left->dir < right->dir ? -1 : 1;
    return slice_compare(left->name, right->name);
}

static bool is_name(struct slice name)
{
    const char *text = name.data;
    if (name.bytes == 0 || name.bytes > META_NAME_MAX || memchr(text, '/', name.bytes) ||
        memchr(text, 0, name.bytes))
        return false;
    return name.bytes > 2 || text[0] != '.' || text[name.bytes - 1] != '.';
}

static bool is_ino(uint64_t ino)
{
    return ino != 0 && ino >> 63 == 0;
}

static bool head_is_sound(const struct wire_feed_inode *head)
{
    const bool is_dir = head->ino == CFS_ROOT_INO || (head->ino & META_INO_DIR);
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (head->marks[part] == FEED_NOW || head->receipts[part] == FEED_NOW)
            return false;
    }
    if (head->mode == 0 ? head->nlink != 0 : S_ISDIR(head->mode) != is_dir)
        return false;
    if ((head->state & FEED_CARRIED) && !is_dir && head->data_bytes != head->size)
        return false;
    return is_ino(head->ino) && head->size <= META_FILE_SIZE_MAX && head->begins <= is_dir &&
           head->data_bytes <= META_INLINE_MAX && head->send <= MAP_SEND_OFF &&
           head->locks <= MAP_LOCKS_REFUSED;
}

bool offer_next_xattr(struct reader *list, struct slice *ret_name, struct slice *ret_value)
{
    if (reader_left(list) == 0)
        return false;
    const uint32_t bytes = reader_u32(list);
    const uint8_t *end = reader_ok(list) ? memchr(list->cursor, 0, reader_left(list)) : NULL;
    const size_t length = end ? (size_t)(end - list->cursor) : reader_left(list);
    *ret_name = slice_of(reader_take(list, length + 1), length);
    *ret_value = slice_of(reader_take(list, bytes), bytes);
    list->failed |= length == 0 || length > META_XATTR_NAME_MAX || bytes > META_XATTR_VALUE_MAX;
    return reader_ok(list);
}

static bool xattrs_are_sound(struct slice xattrs)
{
    struct slice name, value;
    struct reader list;
    reader_init(&list, xattrs.data, xattrs.bytes);
    while (offer_next_xattr(&list, &name, &value))
        continue;
    return reader_ok(&list);
}

/* What follows the head. With links NULL, it only finds the end. */
static bool take_rest(struct reader *reader, struct offer *offer, struct offer_link *links)
{
    for (uint32_t i = 0; i < offer->head.link_count && reader_ok(reader); i++) {
        struct wire_feed_link link;
        reader_copy(reader, &link, sizeof link);
        const struct slice name = take_padded(reader, link.name_bytes);
        if (!reader_ok(reader) || !is_name(name) || !is_ino(link.dir) || link.mark == FEED_NOW ||
            link.receipt == FEED_NOW || link.heir >> 63)
            return false;
        if (!links)
            continue;
        links[i] =
            (struct offer_link){link.dir, link.mark, link.receipt, link.heir, link.flags, name};
        if (i > 0 && link_order(&links[i - 1], &links[i]) >= 0)
            return false;
    }
    offer->data = take_padded(reader, offer->head.data_bytes);
    offer->xattrs = take_padded(reader, offer->head.xattr_bytes);
    return reader_ok(reader) && xattrs_are_sound(offer->xattrs);
}

int offer_take(struct reader *reader, struct offer *ret_offer)
{
    struct offer offer = {0};
    struct reader own;
    reader_copy(reader, &offer.head, sizeof offer.head);
    const uint8_t *start = reader->cursor;
    if (!reader_ok(reader) || !head_is_sound(&offer.head) || !take_rest(reader, &offer, NULL))
        return -ERR_CORRUPT_WIRE;
    const size_t bytes = (size_t)(reader->cursor - start);
    offer.bytes = memcpy(mem_alloc(bytes + 1), start, bytes);
    offer.links = mem_alloc((offer.head.link_count + 1) * sizeof *offer.links);
    reader_init(&own, offer.bytes, bytes);
    if (!take_rest(&own, &offer, offer.links)) {
        offer_fini(&offer);
        return -ERR_CORRUPT_WIRE;
    }
    *ret_offer = offer;
    return 0;
}

void offer_fini(struct offer *offer)
{
    mem_free(offer->links);
    mem_free(offer->bytes);
    mem_free(offer->more_bytes);
    *offer = (struct offer){0};
}

uint32_t offer_bytes(const struct offer *offer)
{
    uint64_t bytes =
        sizeof offer->head + round_up(offer->data.bytes, 8) + round_up(offer->xattrs.bytes, 8);
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        bytes += sizeof(struct wire_feed_link) + round_up(offer->links[i].name.bytes, 8);
    return (uint32_t)bytes;
}

void offer_put_link(const struct offer_link *link, struct writer *writer)
{
    const struct wire_feed_link row = {link->dir,  link->mark,  link->receipt,
                                       link->heir, link->flags, link->name.bytes};
    writer_put(writer, &row, sizeof row);
    put_padded(writer, link->name);
}

void offer_put(const struct offer *offer, struct writer *writer)
{
    struct wire_feed_inode head = offer->head;
    head.data_bytes = offer->data.bytes;
    head.xattr_bytes = offer->xattrs.bytes;
    writer_put(writer, &head, sizeof head);
    for (uint32_t i = 0; i < head.link_count; i++)
        offer_put_link(&offer->links[i], writer);
    put_padded(writer, offer->data);
    put_padded(writer, offer->xattrs);
}

/* Receipts count as names do: the other site cannot go on without them. */
bool offer_link_goes_first(const struct offer_link *link)
{
    return (link->flags & FEED_PRESENT) || link->receipt != 0;
}

void offer_cut_links(struct offer *offer)
{
    uint32_t first = 0, kept = 0;
    if (offer->head.link_count <= OFFER_LINKS_MAX)
        return;
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        first += offer_link_goes_first(&offer->links[i]);
    uint32_t others = OFFER_LINKS_MAX - MIN(first, (uint32_t)OFFER_LINKS_MAX);
    for (uint32_t i = 0; i < offer->head.link_count && kept < OFFER_LINKS_MAX; i++) {
        if (!offer_link_goes_first(&offer->links[i]) && others == 0)
            continue;
        others -= !offer_link_goes_first(&offer->links[i]);
        offer->links[kept++] = offer->links[i];
    }
    offer->head.link_count = kept;
    offer->head.state |= FEED_MORE_LINKS;
}

/* ---- owners ---------------------------------------------------------------------------------- */

/* Entries of one kind ascend by their number. */
static int entry_order(const void *a, const void *b)
{
    uint16_t tags[2];
    uint32_t ids[2];
    memcpy(&tags[0], a, sizeof tags[0]);
    memcpy(&tags[1], b, sizeof tags[1]);
    memcpy(&ids[0], (const uint8_t *)a + 4, sizeof ids[0]);
    memcpy(&ids[1], (const uint8_t *)b + 4, sizeof ids[1]);
    if (tags[0] != tags[1])
        return tags[0] < tags[1] ? -1 : 1;
    return ids[0] < ids[1] ? -1 : ids[0] > ids[1];
}

static void renumber_acl(uint8_t *acl, uint32_t bytes, const struct map_id_range *ranges,
                         bool inward)
{
    const uint32_t count = bytes < ACL_HEAD ? 0 : (bytes - ACL_HEAD) / ACL_ENTRY;
    for (uint32_t i = 0; i < count; i++) {
        uint8_t *entry = acl + ACL_HEAD + i * ACL_ENTRY;
        uint16_t tag;
        uint32_t id;
        memcpy(&tag, entry, sizeof tag);
        memcpy(&id, entry + 4, sizeof id);
        if (tag == ACL_USER || tag == ACL_GROUP)
            id = map_ids_cross(ranges, tag == ACL_USER ? MAP_ID_USER : MAP_ID_GROUP, id, inward);
        memcpy(entry + 4, &id, sizeof id);
    }
    if (count > 0)
        qsort(acl + ACL_HEAD, count, ACL_ENTRY, entry_order);
}

void offer_renumber(struct offer *offer, const struct map_id_range *ranges, bool inward)
{
    uint8_t *own = offer->more_bytes ? offer->more_bytes : offer->bytes;
    struct slice name, value;
    struct reader list;
    const uint32_t maker = ino_site(offer->head.ino);
    if (ranges[0].kinds == 0 || maker == INO_SITE_REPORT ||
        (maker == INO_SITE_KEPT && offer_is_dir(offer))) /* these are root's on both sites */
        return;
    offer->head.uid = map_ids_cross(ranges, MAP_ID_USER, offer->head.uid, inward);
    offer->head.gid = map_ids_cross(ranges, MAP_ID_GROUP, offer->head.gid, inward);
    reader_init(&list, offer->xattrs.data, offer->xattrs.bytes);
    while (offer_next_xattr(&list, &name, &value)) {
        if (offer_xattr_part(name) == FEED_RIGHTS)
            renumber_acl(own + ((const uint8_t *)value.data - own), value.bytes, ranges, inward);
    }
}

/* ---- marks ----------------------------------------------------------------------------------- */

const struct offer_link *offer_link(const struct offer *offer, uint64_t dir, struct slice name)
{
    static const struct offer_link none;
    const struct offer_link key = {.dir = dir, .name = name};
    const struct offer_link *link =
        offer->links ? bsearch(&key, offer->links, offer->head.link_count, sizeof key, link_order)
                     : NULL;
    return link ? link : &none;
}

bool offer_link_is_new(const struct offer_link *link, const struct offer *other)
{
    return link->mark != 0 && link->mark != offer_link(other, link->dir, link->name)->receipt;
}

const struct offer_link *offer_new_name(const struct offer *offer, const struct offer *other)
{
    for (uint32_t i = 0; i < offer->head.link_count; i++) {
        if ((offer->links[i].flags & FEED_PRESENT) && offer_link_is_new(&offer->links[i], other))
            return &offer->links[i];
    }
    return NULL;
}

uint32_t offer_new_parts(const struct offer *offer, const struct offer *other)
{
    uint32_t parts = 0;
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        const uint64_t mark = offer->head.marks[part];
        parts |= mark != 0 && mark != other->head.receipts[part] ? FEED_BIT(part) : 0;
    }
    return parts;
}

bool offer_has_news(const struct offer *offer, const struct offer *other)
{
    for (uint32_t i = 0; i < offer->head.link_count; i++) {
        if (offer_link_is_new(&offer->links[i], other))
            return true;
    }
    return offer_new_parts(offer, other) != 0;
}

bool offer_has_marks(const struct offer *offer)
{
    return offer_has_news(offer, &(struct offer){0});
}

bool offer_has_receipts(const struct offer *offer)
{
    uint64_t any = 0;
    for (uint32_t part = 0; part < FEED_PARTS; part++)
        any |= offer->head.receipts[part];
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        any |= offer->links[i].receipt;
    return any != 0;
}

uint64_t offer_names_stamp(const struct offer *offer)
{
    uint64_t newest = 0;
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        newest = MAX(newest, offer->links[i].mark);
    return newest;
}

uint64_t offer_digest(const struct offer *offer)
{
    uint64_t digest = hash_bytes(offer->head.marks, sizeof offer->head.marks, offer->head.ino);
    digest = hash_bytes(offer->head.receipts, sizeof offer->head.receipts, digest);
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        digest = hash_u64(hash_u64(digest ^ offer->links[i].mark) ^ offer->links[i].receipt);
    return digest;
}

/* ---- values ---------------------------------------------------------------------------------- */

enum feed_part offer_xattr_part(struct slice name)
{
    return slice_equal(name, slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS))) ||
                   slice_equal(name, slice_of(META_ACL_DEFAULT, strlen(META_ACL_DEFAULT)))
               ? FEED_RIGHTS
               : FEED_XATTRS;
}

bool offer_has_xattr(struct slice xattrs, struct slice name, const struct slice *value)
{
    struct slice its_name, its_value;
    struct reader list;
    reader_init(&list, xattrs.data, xattrs.bytes);
    while (offer_next_xattr(&list, &its_name, &its_value)) {
        if (slice_equal(name, its_name))
            return !value || slice_equal(*value, its_value);
    }
    return false;
}

static bool has_all(struct slice xattrs, struct slice of, enum feed_part part)
{
    struct slice name, value;
    struct reader list;
    reader_init(&list, of.data, of.bytes);
    while (offer_next_xattr(&list, &name, &value)) {
        if (offer_xattr_part(name) == part && !offer_has_xattr(xattrs, name, &value))
            return false;
    }
    return true;
}

bool offer_same(const struct offer *a, const struct offer *b, enum feed_part part)
{
    const struct wire_feed_inode *x = &a->head, *y = &b->head;
    const bool xattrs = has_all(a->xattrs, b->xattrs, part) && has_all(b->xattrs, a->xattrs, part);
    switch (part) {
    case FEED_DATA:
        return (x->state & y->state & FEED_CARRIED) && slice_equal(a->data, b->data);
    case FEED_RIGHTS:
        return x->mode == y->mode && x->uid == y->uid && x->gid == y->gid && xattrs;
    case FEED_TIMES:
        return x->mtime.ns == y->mtime.ns && x->atime.ns == y->atime.ns;
    case FEED_XATTRS:
        return xattrs;
    case FEED_FLAGS:
        return ((x->flags ^ y->flags) & ATTR_FIXED) == 0 && x->project == y->project;
    case FEED_BORDER:
        return x->begins == y->begins && x->send == offer_mirror_send(y->send) &&
               x->locks == y->locks;
    case FEED_PARTS:
        break;
    }
    WRONG("no such part");
}
