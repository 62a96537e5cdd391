/* SPDX-License-Identifier: MIT */
/* Changes of this mount that a late answer could hide.
 *
 * Problem. After a change of names or of extended attributes, Linux takes the inode's attributes
 * for old. But it does not drop answers that are under way (fuse_dir_changed, fuse_update_ctime).
 * A second thread may have one from before the change, and run on later. Then all programs see the
 * old times and link count for as long as that answer is valid.
 *
 * Way. A notification does make Linux drop such answers. It is left out if only the changing thread
 * was given attributes since the last one: he has taken his. So one program alone pays for it once
 * in a directory.
 *
 * So it is after a read that moves the time of access (fuse_invalidate_atime). But most files are
 * read only once, so only answers of the last ANSWER_LATE_NS count as under way.
 *
 * Invariants.
 * C1. An answer from before the answer to a change has been taken, or is dropped, or is valid
 *     for no time.
 * C2. A later answer to a request from before the change is valid for no time.
 * C3. An answer may also come too early, with a count of links. links.c sees to that.
 * C4. No answer shows the time of a write while the kernel may take one from before. It would drop
 *     ours, and show the older time again until the write has ended.
 * C5. Other mounts may show a write, a hole or a copy before our answer. So the kernel has no valid
 *     attributes of the file meanwhile, unless the write lease is ours alone. Then its recall takes
 *     them (H28 in client/held_recall.c). That also covers writebacks.
 * C6. A name that a rename takes away is valid for no time, until the call has ended (ending.c).
 *     Linux checks a name without the directory's lock, and gives its time to the new name. The
 *     server has leased that one only if it had leased the old one before (E6 in meta/lease.c). */
#include "front/fuse/changed.h"

#include "base/hash.h"
#include "base/plant.h"
#include "front/fuse/fuse_internal.h"

#define SEVERAL        UINT32_MAX
#define SEVERAL_INODES UINT64_MAX
#define FORGET_NS      (50 * NS_PER_MS) /* the same rename may have the directory locked */

static struct fuse_changed *row_of(const struct fuse_request *request, uint64_t ino)
{
    return &request->front->changed[hash_u64(ino) % FUSE_NAMED];
}

void fuse_answers_dropped(struct fuse_front *front, uint64_t ino)
{
    struct fuse_changed *row = &front->changed[hash_u64(ino) % FUSE_NAMED];
    *row = (struct fuse_changed){.ino = ino, .ns = row->ns, .dropped = true};
}

void fuse_changed(struct fuse_request *request, uint64_t ino)
{
    struct fuse_changed *row = row_of(request, ino);
    const bool taken = row->ino == ino && (row->thread == 0 || row->thread == request->head.pid);
    *row = (struct fuse_changed){.ino = ino, .ns = env_now_ns()};
    if (taken || PLANT(FUSE_CHANGE_UNTOLD))
        return;
    fuse_rights_await(request->front, ino);
    /* A recall may have dropped the answers meanwhile. Later ones may have newer rights. */
    if (row->ino != ino || !row->dropped)
        fuse_forget_attr(request, ino); /* C1 */
}

static struct fuse_given *given_of(const struct fuse_request *request, uint64_t ino)
{
    return &request->front->given[hash_u64(ino) % FUSE_NAMED];
}

static bool is_for_others(const struct fuse_given *given, uint32_t thread)
{
    return env_now_ns() < given->ns + ANSWER_LATE_NS && (thread == 0 || given->thread != thread);
}

/* Linux itself does nothing at an OPEN, or to the directory of a stand-in. */
void fuse_was_read(struct fuse_request *request, struct file_time before)
{
    const uint64_t ino = request->head.nodeid;
    struct fuse_given *given = given_of(request, ino);
    if (client_access_time(request->front->client, ino).ns == before.ns)
        return;
    given->read_ns = env_now_ns(); /* C2 */
    if (request->head.opcode == FUSE_OPEN || request->node != ino ||
        is_for_others(given, request->head.pid))
        fuse_forget_attr(request, ino); /* C1 */
}

void fuse_times_show(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_given *given = given_of(request, attr->ino);
    const struct file_time old = given->ctime;
    if (old.ns == 0 || old.ns == attr->ctime.ns || !is_for_others(given, request->head.pid))
        return;
    fuse_forget_attr(request, attr->ino);
    if (given->ctime.ns == old.ns)
        given->ctime.ns = 0;
}

static bool may_be_kept(const struct fuse_front *front, const struct fuse_given *given)
{
    return given->ino != 0 && env_now_ns() < given->ns + client_keep_max_ns(front->client);
}

void fuse_edit_begins(struct fuse_request *request, struct fuse_edit *edit, uint64_t ino)
{
    struct fuse_front *front = request->front;
    struct fuse_given *given = given_of(request, ino);
    edit->ino = ino;
    list_push_back(&front->edits, &edit->link);
    if (!may_be_kept(front, given) || (given->ino != ino && given->ino != SEVERAL_INODES) ||
        client_writes_alone(front->client, ino))
        return;
    given->ino = given->ino == ino ? 0 : SEVERAL_INODES;
    fuse_forget_attr(request, ino);
}

static bool is_edited(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_edit *edit;
    list_for_each (edit, &front->edits, link) {
        if (edit->ino == ino)
            return true;
    }
    return false;
}

void fuse_name_changed(struct fuse_request *request, uint64_t node,
                       const struct client_place *place)
{
    fuse_changed(request, place->dir);
    if (node == place->dir && !request->patience.dropped) /* W2 in patience.c */
        return;
    fuse_forget_attr(request, place->dir); /* D2 in inodes.c */
    struct fuse_notice *notice = fuse_forget_name(request->front, place->dir, place->name, 0);
    (void)fuse_notice_await(notice, env_now_ns() + FORGET_NS);
    fuse_notice_put(notice);
}

struct fuse_ending *fuse_leaving_begins(const struct fuse_request *request,
                                        const struct client_place *from,
                                        const struct client_place *to)
{
    fuse_valid_moves(request->front, from, to);
    return fuse_ending_new(request, FUSE_LEAVES_NAME, fuse_hash_place(from));
}

uint64_t fuse_keep_attr_ns(const struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_changed *row = row_of(request, attr->ino);
    struct fuse_given *given = given_of(request, attr->ino);
    const uint32_t thread = request->head.pid; /* 0 in another namespace of processes */
    if (request->node != request->head.nodeid && attr->ino == request->head.nodeid)
        return 0; /* D1 in inodes.c */
    if ((row->ns >= request->begun_ns && row->ino != 0) || given->read_ns > request->begun_ns)
        return 0; /* C2 */
    if (is_edited(request->front, attr->ino))
        return 0; /* C5 */
    const uint64_t keep_ns = client_keep_attr_ns(request->front->client, attr, request->begun_ns);
    if (row->ino == attr->ino && keep_ns > 0)
        row->thread = thread != 0 && (row->thread == 0 || row->thread == thread) ? thread : SEVERAL;
    if (keep_ns > 0) {
        if (given->ctime.ns == 0 || !is_for_others(given, thread))
            given->ctime = attr->ctime;
        given->thread = is_for_others(given, thread) ? SEVERAL : thread;
        const bool has_other = may_be_kept(request->front, given) && given->ino != attr->ino;
        given->ino = has_other ? SEVERAL_INODES : attr->ino;
        given->ns = env_now_ns();
    }
    return keep_ns;
}
