/* SPDX-License-Identifier: MIT */
/* The client's side of leases on a file's content (meta/writer.c has the server's).
 *
 * Problem. Reads and writes go to the objects without asking the inode's primary, and the kernel
 * keeps pages, also mapped ones, for as long as it likes. Others must not see less than was
 * written, and must not go on with pages that are old.
 *
 * Way. For writes we need the write lease, for pages that a kernel keeps the right to *pages*: the
 * server knows who has it, and recalls it before anybody changes a byte.
 *
 *     write          write lease, shared; alone if the file is open for reading and writing:
 *                    the kernel keeps pages of what was written
 *     append         write lease, alone
 *     read of pages  pages; but if the file is open for reading and writing, programs may store
 *                    into mapped pages, and nobody tells us: then the write lease, alone
 *
 * Four files share struct client_held, and the numbers of their invariants.
 *
 *     held.c         a call needs the write lease    H1 H3 H4 H6 H11 H12 H21 H22 H23 H27 H30 H31
 *     held_pages.c   an adapter gets bytes to keep   H5 H10 H13 H14
 *     held_open.c    a file is opened or closed      H7 H19 H24 H25
 *     held_recall.c  a server recalls either         H2 H8 H9 H15 H16 H17 H18 H20 H26 H29
 *
 * Invariants: how long the write lease is good.
 * H1. A write reaches a server only between held_take_writer and held_give.
 * H4. The write lease is good for META_LEASE_NS from when we asked a question whose answer named
 *     us. A server that we do not hear takes it from us after that time (L10 in meta/writer.c).
 * H22. A fence may come while a call uses the lease and waits for something else. No request of it
 *     is refused then. So a change of an object leans on the map by which we had the lease, and not
 *     on the newest one (F5 in map/fence.c).
 * H23. A fence or a cold start may end the write lease without a recall that we hear. A program
 *     that only uses a mapping asks nothing. So the pages of H7 are dropped when we learn of
 *     either. Nobody waits for that drop.
 *
 * Which answers grant it.
 * H3. An answer to a question that was sent before the last recall grants nothing (K6 in known.c).
 * H6. Only the answer to a request for the write lease grants it. Other answers may name us because
 *     an earlier process of our session has just given it back (kept.c).
 * H27. The question whether the lease is still ours does not wait for its recall. So its answer
 *     grants nothing once we have given the lease up, even if it has a later change number. Nor do
 *     we ask it then: the server may not have our answer to the recall yet.
 *
 * Who asks for it waits for a recall, unless that recall may wait for him.
 * H11. Who was fenced while he wrote asks for the write lease again, and a recall may wait for him.
 *     So the server does not let him wait for that recall in turn (L4 in meta/writer.c). But bytes
 *     that were taken need the lease alone (ship.c), and others may share it by now. Then the
 *     recall is answered after BUSY_NS without them, and they come later.
 * H12. After the death of our process, servers may recall a lease that only it knew of, while a
 *     request that the kernel has sent it still locks pages. So until the adapter has dropped all
 *     pages, we ask whether the lease is still ours, which does not wait for that recall.
 * H21. A recall waits for a write to objects that the last process had begun (P5 in kept.c). That
 *     needs the lease. So until it has ended, writes ask as in H11, and do not wait for the recall.
 * H30. The last process may have ended between two parts of a call (H29 in held_recall.c). It keeps
 *     that lease. The kept row of the file says so from before a part is answered, and no longer
 *     than the lease is ours alone. An append says so before it is taken. A recall then waits for
 *     the next part, unless a server says that we were fenced. Writes ask as in H11 meanwhile.
 * H31. A recall of a shared lease also waits for the next part. So that part prolongs the lease
 *     without a wait, and its other questions do not recall it. Who needs the lease alone ends the
 *     call first. */
#include "client/held_internal.h"

#include "base/assert.h"
#include "base/plant.h"
#include "client/may.h"

void held_init(struct client_held *held)
{
    *held = (struct client_held){0};
    waitq_init(&held->wait);
    list_init(&held->writes);
}

/* ---- what we have ---------------------------------------------------------------------------- */

/* H30. A closed file's row may be another file's by now. */
static void keep_part(const struct client_file *file, bool goes_on)
{
    struct client_opened *row = file ? file->row : NULL;
    if (!row || row->ino != file->inode->ino || row->open_id != file->open_id)
        return;
    const struct client_held *held = &file->inode->held;
    const uint32_t kind = held->has_appended ? KEPT_PARTS_APPENDED : KEPT_PARTS_WRITTEN;
    row->caller = held->caller;
    if (row->in_parts != (goes_on ? kind : 0)) /* a lone writer saves the barrier */
        __atomic_store_n(&row->in_parts, goes_on ? kind : 0, __ATOMIC_SEQ_CST);
}

void held_set_part(struct client_inode *inode, const struct client_file *file)
{
    struct client_held *held = &inode->held;
    keep_part(file, held->writer != CLIENT_SHARES_WRITES);
    if (held->part_of != file)
        keep_part(held->part_of, false);
    held->part_of = file;
    if (file) {
        held->part_ns = env_now_ns();
    } else {
        held->wanted_ns = 0;
        held->claim = (struct client_claim){0};
    }
}

void held_learn(struct client_inode *inode, const struct meta_call *meta, uint64_t asked_ns)
{
    const struct wire_attr *attr = &meta->rep.attr;
    struct client_held *held = &inode->held;
    if (attr->flags & ATTR_WRITER)
        behind_learn(inode, meta->rep.grants);
    else if (!(attr->flags & ATTR_WRITERS) || held->writer != CLIENT_SHARES_WRITES)
        held_set_part(inode, NULL);
    const bool overtaken = known_is_recalled(inode->client, inode->ino, asked_ns, attr->change) ||
                           asked_ns <= inode->client->fenced_ns;
    if ((overtaken && !meta->is_local) || held->ends > 0)
        return; /* H3 */
    if ((meta->req.flags & META_WRITER_STILL) && asked_ns <= held->given_up_ns &&
        !PLANT(CLIENT_STILL_GRANTS))
        return; /* H27 */
    bool grants =
        (meta->type == RPC_GROW || meta->type == RPC_CREATE) && (meta->req.flags & META_WRITER);
    if (held->writer == CLIENT_READS_ONLY && !grants)
        return; /* H6 */
    held->writer_ns = asked_ns;
    held->version = map_client_acting_version(inode->client->map);
    if (held->writer != CLIENT_WRITES_ALONE)
        turn_begin(&held->turn, asked_ns, env_now_ns());
    if (held->writer == CLIENT_READS_ONLY)
        held->timed_ns = 0; /* X1 in relaxed.c */
    const bool anew = held->writer == CLIENT_READS_ONLY || meta->type == RPC_TRUNCATE;
    held->ahead = anew ? meta->rep.ahead : MAX(held->ahead, meta->rep.ahead);
    if (attr->flags & ATTR_WRITER)
        held->writer = CLIENT_WRITES_ALONE;
    else if (attr->flags & ATTR_WRITERS)
        held->writer = CLIENT_SHARES_WRITES;
    else
        held->writer = CLIENT_READS_ONLY;
}

/* H4 */
bool held_has_writer(const struct client_inode *inode, bool alone)
{
    const struct client_held *held = &inode->held;
    const struct map_client *map = inode->client->map;
    if (map_client_void_version(map) > map_client_acting_version(map))
        return false; /* held_void comes */
    bool good =
        held->writer == CLIENT_WRITES_ALONE || (held->writer == CLIENT_SHARES_WRITES && !alone);
    /* A recall says that it is still ours, and waits for writes that the kernel makes for it. */
    return good && (held->recalls > 0 || env_now_ns() < held->writer_ns + META_LEASE_NS);
}

bool held_alone(const struct client_inode *inode)
{
    return inode->held.recalls == 0 && held_has_writer(inode, true);
}

bool held_writes(const struct client_inode *inode)
{
    return held_has_writer(inode, false);
}

bool held_size(const struct client_inode *inode)
{
    return known_size(inode) || (held_has_writer(inode, false) && !known_outlived(inode));
}

bool held_has_room(const struct client_inode *inode, uint64_t end)
{
    const struct map_view *view = map_client_view(inode->client->map);
    const struct map_volume *volume = view ? map_view_volume(view, inode->attr.volume) : NULL;
    return !volume || volume->limits == 0 || end <= MAX(inode->attr.size, inode->held.ahead) ||
           PLANT(CLIENT_QUOTA_UNASKED);
}

int held_take_room(struct client_inode *inode, uint64_t end)
{
    const bool alone = inode->held.writer == CLIENT_WRITES_ALONE;
    assert(inode->held.users > 0);
    return held_has_room(inode, end) ? 0 : client_inode_ask_writer(inode, alone, end);
}

/* ---- fences and cold starts (H23) ------------------------------------------------------------ */

static may_yield void unheld_fiber(void *arg)
{
    struct client_inode *inode = arg;
    inode->client->forget(inode->client->forget_context, inode->ino, (struct slice){0}, true);
    client_inode_put(inode);
}

static void drop_unheld(struct client_inode *inode)
{
    if (inode->client->forget && inode->held.writer == CLIENT_WRITES_ALONE &&
        held_has_pages(inode, true))
        fiber_spawn("client-unheld", unheld_fiber, client_inode_get(inode));
}

void held_map_changed(struct client *client)
{
    struct client_file *file;
    list_for_each (file, &client->files, link) {
        if (known_outlived(file->inode))
            drop_unheld(file->inode);
    }
}

void held_void(void *context)
{
    struct client *client = context;
    struct htable_node *node;
    client->fenced_ns = env_now_ns();
    delegated_void(client);
    for (node = htable_walk(&client->inodes, NULL); node;
         node = htable_walk(&client->inodes, node)) {
        struct client_inode *inode = container_of(node, struct client_inode, node);
        drop_unheld(inode);
        inode->held.writer = CLIENT_READS_ONLY;
        held_set_part(inode, NULL);
        behind_void(inode);
    }
}

/* ---- getting and using it -------------------------------------------------------------------- */

static may_yield void wait_for_recall(struct client_held *held)
{
    while (held->drains > 0)
        (void)waitq_wait(&held->wait, 0); /* a recall ends */
}

uint64_t held_patience_end_ns(const struct client *client)
{
    uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    return deadline_ns ? deadline_ns : UINT64_MAX;
}

void held_inherit(struct client_file *file, uint32_t in_parts, uint32_t caller)
{
    struct client_held *held = &file->inode->held;
    held->shrank = true; /* K7 in known.c */
    if (!in_parts)
        return;
    held->caller = caller;
    held->has_appended = in_parts == KEPT_PARTS_APPENDED;
    held_set_part(file->inode, file);
}

void held_unsettle(struct client_inode *inode, bool uses)
{
    inode->held.unsettled++;
    inode->held.heirs += uses;
    inode->held.users += uses;
}

void held_settle(struct client_inode *inode, bool uses)
{
    struct client_held *held = &inode->held;
    assert(held->unsettled > 0);
    held->unsettled--;
    held->heirs -= uses;
    held->users -= uses;
    waitq_wake_all(&held->wait);
}

static bool inherits_part(const struct client_inode *inode)
{
    return inode->held.writer == CLIENT_READS_ONLY && held_awaits_part(inode);
}

static bool shares_in_parts(const struct client_inode *inode)
{
    return inode->held.writer == CLIENT_SHARES_WRITES && held_awaits_part(inode);
}

uint32_t held_part_flags(const struct client_inode *inode)
{
    return shares_in_parts(inode) ? META_WRITER : 0;
}

/* H11, H21, H30 */
static bool owes_write(const struct client_inode *inode)
{
    return inode->behind.fenced || inode->held.agains > 0 || inode->held.heirs > 0 ||
           inherits_part(inode);
}

uint32_t held_hurry_flags(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    const bool inherits = inode->restored || inherits_part(inode);                    /* H12, H30 */
    const bool holds = held->writer == CLIENT_WRITES_ALONE || shares_in_parts(inode); /* H31 */
    const bool hurries = holds || inherits || (held->recalls > 0 && owes_write(inode));
    const bool has_given_up = held->given_up_ns != 0 && !PLANT(CLIENT_STILL_AFTER_END); /* H27 */
    const bool may_have =
        holds || held->recalls > held->page_recalls || (inherits && !has_given_up);
    return (hurries && may_have ? META_WRITER_STILL : 0) |
           (hurries || held->users > 0 || held->page_recalls > 0 ? META_YIELDS : 0); /* H5 */
}

static may_yield int get_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    uint64_t end_ns = held_patience_end_ns(inode->client);
    while (!held_has_writer(inode, alone)) {
        if (client_is_due(end_ns))
            return -EIO;
        int result = client_inode_ask_writer(inode, alone, 0);
        if (result < 0)
            return result;
        if (owes_write(inode))
            fiber_sleep(CLIENT_BACKOFF_MIN_NS);
        else if (!held_has_writer(inode, alone))
            wait_for_recall(held);
    }
    return 0;
}

/* get_writer, for a recall to know of (held_recall.c), to write to the file. The lease is also
 * given to those who may not. */
static may_yield int ask_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    held->asks++;
    int result = get_writer(inode, alone);
    if (result == 0 && client_is_fixed(inode->client, &inode->attr))
        result = -EPERM;
    if (result == 0 && client_is_received(inode->client, &inode->attr))
        result = -EROFS;
    held->asks--;
    held->users += result == 0;
    waitq_wake_all(&held->wait);
    return result;
}

/* The adapter drops pages for a recall. What programs have stored into them is written first, and
 * the recall waits for that. */
static bool drops_pages(const struct client_inode *inode)
{
    return inode->held.recalls > 0 && held_stores_unseen(inode);
}

int held_take_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    if (alone && held->writer == CLIENT_SHARES_WRITES) { /* H31 */
        held_set_part(inode, NULL);
        waitq_wake_all(&held->wait);
    }
    const bool goes_on = held_awaits_part(inode) || drops_pages(inode);
    const bool is_awaited = inode->held.heirs > 0 || inherits_part(inode); /* H21, H30 */
    if (!is_awaited && (!goes_on || !held_has_writer(inode, alone)))
        wait_for_recall(held);
    return ask_writer(inode, alone);
}

int held_again(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    assert(held->users > 0);
    held->agains++;
    int result = ask_writer(inode, alone || held_stores_unseen(inode));
    held->agains--;
    held->users -= result == 0; /* the caller is counted */
    held->renewals += result == 0;
    return result;
}

void held_use(struct client_inode *inode)
{
    inode->held.users++;
}

void held_give(struct client_inode *inode)
{
    struct client_held *held = &inode->held;
    assert(held->users > 0);
    if (--held->users == held->lent || held->lent == 0)
        waitq_wake_all(&held->wait);
}

/* ---- for adapters ---------------------------------------------------------------------------- */

bool client_writes_alone(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && held_alone(inode);
}
