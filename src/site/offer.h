/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_OFFER_H
#define CFS_SITE_OFFER_H

/* An inode with its marks and receipts, as a group or the other site has told it. Pure. */

#include <sys/stat.h>

#include "base/bytes.h"
#include "format/map_site.h"
#include "format/disk_meta.h"

enum { OFFER_LINKS_MAX = 4096 }; /* that travel at once */

struct offer_link {
    uint64_t dir;
    uint64_t mark;
    uint64_t receipt;
    uint64_t heir;
    uint32_t flags;
    struct slice name;
};

/* It owns links, and the bytes to which the slices point. */
struct offer {
    struct wire_feed_inode head;
    struct offer_link *links; /* head.link_count, ascending */
    struct slice data;
    struct slice xattrs;
    uint8_t *bytes;
    uint8_t *more_bytes; /* of xattrs, if these have come later */
    uint32_t lives;      /* of a look: 1 + the cold starts of the inode's group; else 0 */
};

/* Read one offer from bytes that may be anything. 0, -ERR_CORRUPT_WIRE. */
must_check int offer_take(struct reader *reader, struct offer *ret_offer);
void offer_fini(struct offer *offer);
uint32_t offer_bytes(const struct offer *offer);
/* writer has room for offer_bytes. */
void offer_put(const struct offer *offer, struct writer *writer);
void offer_put_link(const struct offer_link *link, struct writer *writer);
/* Is it more than a tombstone: a name, or a receipt? */
bool offer_link_goes_first(const struct offer_link *link);
/* Keep OFFER_LINKS_MAX links at most: first the names that it has. */
void offer_cut_links(struct offer *offer);
/* Give owners, and those whom access control lists name, their numbers on this site (inward) or on
 * the other one. */
void offer_renumber(struct offer *offer, const struct map_id_range *ranges, bool inward);

/* The link with that name, or one that is all zero. */
const struct offer_link *offer_link(const struct offer *offer, uint64_t dir, struct slice name);
/* Has the site whose offer this is a mark on the link which `other` has no receipt for? */
bool offer_link_is_new(const struct offer_link *link, const struct offer *other);
/* Its first name that is new to `other`; or NULL. */
const struct offer_link *offer_new_name(const struct offer *offer, const struct offer *other);
/* The parts whose marks are new to `other`: a FEED_BIT for each. */
uint32_t offer_new_parts(const struct offer *offer, const struct offer *other);
bool offer_has_news(const struct offer *offer, const struct offer *other);
bool offer_has_marks(const struct offer *offer);
bool offer_has_receipts(const struct offer *offer);
/* The newest mark of its names, or 0. */
uint64_t offer_names_stamp(const struct offer *offer);
/* Changes with each mark and receipt. */
uint64_t offer_digest(const struct offer *offer);

static inline bool offer_lives(const struct offer *offer)
{
    return offer->head.nlink > 0;
}
static inline bool offer_is_dir(const struct offer *offer)
{
    return S_ISDIR(offer->head.mode);
}
/* How many names it has. */
static inline uint32_t offer_names(const struct offer *offer)
{
    return offer_is_dir(offer) ? offer_lives(offer) : offer->head.nlink;
}

/* The next of the extended attributes in a valid list. False at its end. */
bool offer_next_xattr(struct reader *list, struct slice *ret_name, struct slice *ret_value);
/* FEED_RIGHTS for an access control list, else FEED_XATTRS. */
enum feed_part offer_xattr_part(struct slice name);
/* Has the list this attribute? value NULL: with any value. */
bool offer_has_xattr(struct slice list, struct slice name, const struct slice *value);
/* Have both inodes the same value for a part? FEED_DATA: false unless both carry their bytes. The
 * extended attributes of both must be there. */
bool offer_same(const struct offer *a, const struct offer *b, enum feed_part part);
/* What the other site calls a volume's direction. */
static inline uint8_t offer_mirror_send(uint8_t send)
{
    return send == MAP_SEND_OUT ? MAP_SEND_IN : send == MAP_SEND_IN ? MAP_SEND_OUT : send;
}

#endif
