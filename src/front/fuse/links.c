/* SPDX-License-Identifier: MIT */
/* The count of links that the kernel has of a file.
 *
 * Problem. After an unlink, or a rename onto a name, Linux counts the file's links down by itself
 * (fuse_entry_unlinked). If it gets to 0, link(2) says ENOENT without a question to us. So the
 * count must not be 1 before, if the file has another name. But a second thread may have brought
 * the new count already. Or the kernel may have missed a name that another mount has added: it
 * drops answers for many reasons (sizes.c).
 *
 * Way. A file has a row if the kernel surely counts two links or more. Two answers are sure: the
 * first one about an inode, and that to a LINK. Any other answer can only lower the row. If a file
 * without a row loses a name and has another, a visit brings a count before our answer. So the
 * names that a program makes and removes cost no visit.
 *
 * Invariants.
 * N1. The kernel drops what programs are told of a file, until the call that takes one of its names
 *     has ended (ending.c).
 * N2. A visit brings a count of 2 at least, from the verb until that end. No stat(2) shows it.
 * N3. The kernel's count is never below the row's.
 *
 * Crash. The next daemon has no rows, and does not know which answer is the first. Nor does a mount
 * without pins (pins.c). They make more visits.
 *
 * Limits. The visit goes only by a handle, because the call may have the lock of the root. Without
 * one, the count is too low until the kernel takes an answer. */
#include "front/fuse/links.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "front/fuse/fuse_internal.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

enum { SEVERAL = 2 };

struct row {
    struct htable_node node; /* in front->links */
    uint32_t least;
};

static struct row *row_find(const struct fuse_front *front, uint64_t ino)
{
    struct htable_node *found = htable_first(&front->links, ino);
    return found ? container_of(found, struct row, node) : NULL;
}

static uint32_t least_of(const struct fuse_front *front, uint64_t ino)
{
    const struct row *row = row_find(front, ino);
    return row ? row->least : 1;
}

static void least_set(struct fuse_front *front, uint64_t ino, uint32_t least)
{
    struct row *row = row_find(front, ino);
    if (least >= SEVERAL) {
        if (!row) {
            row = mem_zalloc(sizeof *row);
            htable_insert(&front->links, &row->node, ino);
        }
        row->least = least;
    } else if (row) {
        htable_remove(&front->links, &row->node);
        mem_free(row);
    }
}

void fuse_links_forget(struct fuse_front *front, uint64_t node)
{
    least_set(front, node, 0);
}

/* Linux may count down after it has taken the answer. */
void fuse_links_told(const struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    if (S_ISDIR(attr->mode))
        return;
    if (request->head.opcode == FUSE_LINK)
        fuse_ending_passed(front, attr->ino);
    const bool is_sure = attr->nlink >= SEVERAL && (request->head.opcode == FUSE_LINK ||
                                                    fuse_pins_all_forgotten(front, attr->ino));
    const uint32_t links = attr->nlink - (attr->nlink > 0 && fuse_ending_is_due(front, attr->ino));
    least_set(front, attr->ino, is_sure ? links : MIN(links, least_of(front, attr->ino)));
}

uint32_t fuse_links_brought(const struct fuse_request *request, const struct wire_attr *attr)
{
    fuse_links_told(request, attr);
    return attr->nlink == 1 && !S_ISDIR(attr->mode) && fuse_ending_is_due(request->front, attr->ino)
               ? SEVERAL
               : attr->nlink;
}

/* A removal may begin and end before the request has its answer. So the row is lowered now. */
bool fuse_is_losing_name(const struct fuse_request *request, const struct wire_attr *attr)
{
    if (S_ISDIR(attr->mode))
        return false;
    least_set(request->front, attr->ino, MIN(attr->nlink, least_of(request->front, attr->ino)));
    return fuse_is_ending(request, FUSE_LOSES_LINK, attr->ino);
}

/* Each answer that is dropped for N1 may take the visit's along. So these wait meanwhile. Errors of
 * fuse_visit_look. */
static may_yield int visit(struct fuse_front *front, uint64_t ino, uint64_t end_ns)
{
    const struct fuse_inode *row = fuse_inode_find(front, ino);
    const bool is_regular = !row || S_ISREG(row->attr.mode);
    struct fuse_drop drop;
    uint64_t began_ns;
    int result;
    fuse_drop_begins(front, &drop, ino);
    drop.kind = FUSE_DROP_BY_VISIT;
    do {
        began_ns = env_now_ns();
        result =
            is_regular ? fuse_visit_handle(front, ino, end_ns) : fuse_visit_dir(front, ino, end_ns);
    } while (result == 0 && front->forgot_ns[hash_u64(ino) % FUSE_NAMED] > began_ns);
    fuse_drop_ends(front, &drop);
    return result;
}

/* A visit brings no new size to a file that programs write (tail.c). The call has the file's lock,
 * so the size can be told first. */
static may_yield void bring_count(struct fuse_request *request, uint64_t ino)
{
    enum { SIZE_TRIES = 8 }; /* another mount may append for ever */
    struct fuse_front *front = request->front;
    const uint64_t end_ns = env_now_ns() + VISIT_NS;
    struct wire_attr attr;
    for (uint32_t tries = 0; visit(front, ino, end_ns) == -EAGAIN && tries < SIZE_TRIES; tries++) {
        if (client_getattr(front->client, &request->cred, ino, &attr) < 0 || request->replied)
            return;
        if (fuse_tail_grows(front, &attr))
            (void)fuse_tell_size(request, &attr);
        else if (fuse_tail_shrinks(front, &attr) && fuse_bring_cut(front, ino) < 0)
            return;
    }
}

struct fuse_losing fuse_losing_begins(const struct fuse_request *request,
                                      const struct client_place *place)
{
    const uint64_t ino = fuse_ino_at(request->front, place);
    if (ino == 0 || fuse_dir_at(request->front, place))
        return (struct fuse_losing){0};
    return (struct fuse_losing){ino, fuse_ending_new(request, FUSE_LOSES_LINK, ino)};
}

/* names.c has only one name of a file, and not of all files. The server knows the others. */
void fuse_losing_ends(struct fuse_request *request, struct fuse_losing losing, int result)
{
    struct fuse_front *front = request->front;
    const struct wire_attr *remains = &request->remains;
    if (losing.ino == 0 && result == 0 && remains->nlink > 0)
        losing = (struct fuse_losing){remains->ino,
                                      fuse_ending_new(request, FUSE_LOSES_LINK, remains->ino)};
    if (losing.ino == 0)
        return;
    const bool stays = result == 0 && (remains->ino != losing.ino || remains->nlink > 0);
    fuse_ending_follows(losing.ending, stays); /* the kernel does not count below 0 */
    if (!stays)
        return;
    const uint32_t least = least_of(front, losing.ino);
    least_set(front, losing.ino, least - 1);
    if (least < SEVERAL && fuse_has_inode(request, losing.ino)) /* that drops answers under way */
        bring_count(request, losing.ino);
}
