/* SPDX-License-Identifier: MIT */
/* Directories. The servers' cookies are the kernel's offsets, moved up to make room for "." and
 * "..", which exist only here.
 *
 * The kernel is given attributes with all names. It offers to ask for them only if they are used
 * (FUSE_READDIRPLUS_AUTO), but judges that by the first page. Programs like find and du read all
 * names first, then look at each file: they would cost a request a file.
 *
 * The kernel takes 25 names at a time, or 200 since Linux 6.16. Servers are asked for just that
 * many at first: the program may only want to know whether there is a name. If it reads on, they
 * are asked for full pages, and the rest of a page waits here while its lease lasts. */
#include "front/fuse/root.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/mem.h"
#include "front/fuse/tail.h"

enum { INO_UNKNOWN = -1 };

/* A reply being filled. */
struct listing {
    struct fuse_request *request;
    struct writer writer;
    uint64_t next; /* offset behind the last entry */
    bool plus;
    bool quiet; /* O_NOATIME */
    bool full;
    bool at_end; /* the directory has no more */
};

/* Only a LOOKUP lets the kernel move a directory (moved.c), or has it drop an old ACL or the
 * attributes, or makes a node sure. See also Q4 in valid.c, and T7 in tail.c. */
static bool needs_lookup(const struct fuse_request *request, const struct client_dirent *entry)
{
    struct fuse_front *front = request->front;
    return (S_ISDIR(entry->mode) && (fuse_valid_is_wary(front) ||
                                     fuse_dir_is_elsewhere(front, entry->ino, request->node))) ||
           fuse_acl_is_old(front, &entry->attr) || fuse_is_losing_name(request, &entry->attr) ||
           fuse_sure_wants_visit(front, &entry->attr) ||
           (S_ISREG(entry->mode) && fuse_tail_withholds(front, &entry->attr));
}

/* Room for one entry: its fixed parts and name. False: the reply is full. */
static bool listing_add(struct listing *listing, const struct client_dirent *entry, uint64_t next)
{
    struct fuse_entry_out out = {0}; /* node id 0: the kernel looks the name up by itself */
    struct fuse_dirent dirent = {
        .ino = fuse_shown_ino(listing->request->front, entry->ino),
        .off = next,
        .namelen = entry->name.bytes,
        .type = (entry->mode & S_IFMT) >> 12,
    };
    static const uint8_t padding[8];
    size_t name_room = round_up(entry->name.bytes, 8);
    size_t bytes = (listing->plus ? sizeof out : 0) + sizeof dirent + name_room;
    if (bytes > writer_left(&listing->writer)) {
        listing->full = true;
        return false;
    }
    struct fuse_request *request = listing->request;
    if (entry->attr_valid && !needs_lookup(request, entry)) {
        fuse_note_name(request, &(struct client_place){request->head.nodeid, entry->name},
                       &entry->attr);
        fuse_entry_encode(request, entry->name, &entry->attr, &out);
    }
    if (listing->plus)
        writer_put(&listing->writer, &out, sizeof out);
    writer_put(&listing->writer, &dirent, sizeof dirent);
    writer_put(&listing->writer, entry->name.data, entry->name.bytes);
    writer_put(&listing->writer, padding, name_room - entry->name.bytes);
    assert(writer_ok(&listing->writer));
    listing->next = next;
    return true;
}

/* Where the kernel has the directory, so that ".." is what stat(2) finds. */
static uint64_t parent_of(const struct fuse_request *request)
{
    const struct fuse_inode *row = fuse_inode_find(request->front, request->node);
    if (request->head.nodeid == client_root(request->front->client))
        return request->head.nodeid;
    return row && row->place.dir ? fuse_ino_of(request->front, row->place.dir)
                                 : (uint64_t)INO_UNKNOWN;
}

static void listing_add_dots(struct listing *listing, uint64_t dir, uint64_t *offset)
{
    struct client_dirent self = {.ino = dir, .mode = S_IFDIR, .name = slice_of(".", 1)};
    struct client_dirent parent = {
        .ino = parent_of(listing->request), .mode = S_IFDIR, .name = slice_of("..", 2)};
    if (*offset < FUSE_DIR_SELF && listing_add(listing, &self, FUSE_DIR_SELF))
        *offset = FUSE_DIR_SELF;
    if (*offset == FUSE_DIR_SELF && listing_add(listing, &parent, FUSE_DIR_PARENT))
        *offset = FUSE_DIR_PARENT;
}

/* Entries of one page, while there is room. The page keeps the others. 0 or an error. */
static int listing_add_page(struct listing *listing, struct client_dir_page *page)
{
    for (;;) {
        const struct client_dir_page before = *page;
        struct client_dirent entry;
        const int more = client_dir_next(page, &entry);
        if (more <= 0)
            return more;
        entry.attr_valid &= listing->plus;
        if (!listing_add(listing, &entry, entry.cookie + FUSE_DIR_FIRST)) {
            *page = before;
            return 0;
        }
    }
}

/* page: what is left of the last one, or nothing; afterwards, of the one that is last now. */
static may_yield int listing_fill(struct listing *listing, uint64_t offset,
                                  struct client_dir_page *page)
{
    struct fuse_request *request = listing->request;
    const uint64_t dir = request->head.nodeid;
    listing_add_dots(listing, dir, &offset);
    struct client_readdir what = {
        .dir = dir,
        .cookie = offset - MIN(offset, (uint64_t)FUSE_DIR_FIRST),
        .want_attr = listing->plus,
        .quiet = listing->quiet,
    };
    const size_t before = writer_bytes(&listing->writer);
    const bool goes_on = client_dir_resume(page);
    bool eof = goes_on && page->eof;
    int result = goes_on ? listing_add_page(listing, page) : 0;
    if (goes_on)
        what.cookie = page->cookie;
    /* Some is enough: the kernel asks again for more. */
    while (result == 0 && !eof && !listing->full && writer_bytes(&listing->writer) == before) {
        /* With attributes an entry here is about 4/3 of one on the wire. */
        const size_t left = writer_left(&listing->writer);
        what.bytes = (uint32_t)(listing->plus ? left - left / 4 : left);
        if (goes_on)
            what.bytes = CLIENT_DIR_PAGE_BYTES;
        client_dir_page_fini(page);
        result = client_readdir(request->front->client, &request->cred, &what, page);
        if (result < 0)
            break;
        result = page->removed ? -ENOENT : listing_add_page(listing, page);
        eof = page->eof || page->cookie == what.cookie;
        what.cookie = page->cookie;
    }
    listing->at_end = eof && !listing->full;
    return result;
}

static void rest_put(struct fuse_front *front, const struct fuse_dir_rest *rest)
{
    struct fuse_dir_rest *row = &front->dir_rests[rest->fh % FUSE_DIR_RESTS];
    client_dir_page_fini(&row->page);
    *row = *rest;
}

/* What the last answer has left for this question. It is the caller's then. */
static struct fuse_dir_rest rest_take(struct fuse_front *front, const struct fuse_read_in *in)
{
    struct fuse_dir_rest *row = &front->dir_rests[in->fh % FUSE_DIR_RESTS];
    struct fuse_dir_rest rest = {.fh = in->fh};
    if (in->fh == 0 || row->fh != in->fh)
        return rest;
    if (row->offset == in->offset)
        rest = *row;
    else
        client_dir_page_fini(&row->page);
    *row = (struct fuse_dir_rest){0};
    return rest;
}

static may_yield int list(struct fuse_request *request, bool plus)
{
    struct fuse_front *front = request->front;
    struct fuse_read_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    /* Programs read on until nothing comes. Servers are not asked for that if they have said so
     * with the last page. Once: who then asks again wants to know what is new. */
    struct fuse_dir_rest rest = rest_take(front, &in);
    if (rest.at_end)
        return fuse_reply(request, NULL, 0);
    uint32_t room = MIN(in.size, (uint32_t)WIRE_BODY_MAX);
    struct buf *buf = buf_new(room);
    struct listing listing = {.request = request, .plus = plus, .quiet = in.flags & O_NOATIME};
    writer_init(&listing.writer, buf->data, room);
    const struct file_time before = client_access_time(front->client, request->head.nodeid);
    result = listing_fill(&listing, in.offset, &rest.page);
    fuse_was_read(request, before);
    uint32_t bytes = (uint32_t)writer_bytes(&listing.writer);
    if (result == 0 && bytes == 0 && listing.full)
        result = -EINVAL; /* not even one entry fits */
    rest.offset = listing.next;
    rest.at_end = listing.at_end;
    const bool is_removed = result == -ESTALE || result == -ENOENT; /* it has not even "." */
    const bool keeps = result == 0 && bytes > 0;
    if (!keeps || rest.at_end)
        client_dir_page_fini(&rest.page);
    if (keeps)
        rest_put(front, &rest);
    if (result == 0 || (bytes > 0 && !is_removed))
        result = fuse_reply(request, buf->data, bytes);
    buf_put(buf);
    return result;
}

int fuse_op_readdir(struct fuse_request *request)
{
    return list(request, false);
}

int fuse_op_readdirplus(struct fuse_request *request)
{
    return list(request, true);
}

int fuse_op_fsyncdir(struct fuse_request *request)
{
    int result = client_sync_inode(request->front->client, request->head.nodeid);
    return result < 0 ? result : fuse_reply(request, NULL, 0);
}
