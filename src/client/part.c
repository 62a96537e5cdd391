/* SPDX-License-Identifier: MIT */
/* Calls in parts.
 *
 * Problem. An adapter gets a large write or append in parts. On a local file system, no other call
 * writes between two of them.
 *
 * Way. After a part that may have a successor, the inode is *in parts*. A recall of the write lease
 * waits until the call has ended (H29 in held_recall.c). The note costs a few stores. Only a recall
 * makes the adapter find out whether the call goes on.
 *
 * That is all for who has the lease alone. Those who share it write at the same time. So they claim
 * the bytes of a call first, unless it is one piece of an object (meta/claim.c). Who is refused
 * gets the lease alone.
 *
 *     first part --one piece--------------------------> write
 *                `--claim --granted--> in parts ------> write ... last part: not in parts
 *                         `--refused--> lease alone --'
 *
 * Invariants.
 * Q1. No yield lies between the last use of the lease by a part, and its note.
 * Q2. A part that is under way when the adapter says that the call has ended leaves no note.
 * Q3. A write that is no part leaves the note as it is. A writeback may come between two parts.
 *     So may the end of an asynchronous write that has begun before.
 * Q4. A sharer uses the lease while he claims, and is in parts from then until the call has ended.
 *     So no recall ends in between, and the server keeps the claim.
 * Q5. If the length of a call is not known, each part makes the claim longer. Parts come in rising
 *     order. So of two calls that overlap, the later one is refused before it writes a common byte.
 * Q6. A sharer waits less long for a part that he only guesses. Each of his own looks at the file
 *     recalls the lease, and may keep the adapter from finding the end of the call.
 * Q7. A recall waits for one write for HELD_CALL_NS at most. A gigabyte on a slow link would else
 *     fail the calls of other mounts. That does not hold for a file with appends.
 *
 * Crash. The next process waits for the next part only if the lease was ours alone (H30 in held.c).
 *
 * Limits. A write of one piece claims nothing. If two parts of another call meet within its bytes,
 * it may come between them. A call whose claim cannot grow (Q5) waits for the lease alone, and a
 * call that begins meanwhile may get it first. */
#include "client/held_internal.h"

#include "base/plant.h"

/* -EAGAIN: it is refused. */
static may_yield int ask_claim(struct client_inode *inode, const struct client_claim *claim)
{
    struct wire_attr attr;
    struct meta_call meta = {.type = RPC_GETATTR,
                             .req = {.ino = inode->ino,
                                     .flags = META_WRITER,
                                     .offset = claim->from,
                                     .size = claim->to,
                                     .claim = ++inode->client->open_ids, /* P3 in kept.c */
                                     .cap = inode->writes}};
    const int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    return result == 0 && inode->held.writer != CLIENT_SHARES_WRITES ? -EAGAIN : result;
}

/* What a sharer has to have for this part. to 0: nothing. */
static struct client_claim claim_for(const struct client_inode *inode, uint64_t offset,
                                     uint64_t end, const struct client_part *part)
{
    const struct client_claim *last = &inode->held.claim;
    if (held_awaits_part(inode) && last->to != 0 && offset == last->next)
        return (struct client_claim){last->from, end, MAX(last->to, end), last->grows};
    const uint64_t to = MAX(end, offset + MIN(part->bytes, META_FILE_SIZE_MAX));
    const bool grows = part->bytes == 0 && part->is_likely; /* Q5 */
    if (!grows && to == end && offset / DATA_IO_MAX == (end - 1) / DATA_IO_MAX)
        return (struct client_claim){0};
    return (struct client_claim){offset, end, to, grows};
}

/* The caller uses the lease that he shares. -EAGAIN: he needs it alone. */
static may_yield int share(struct client_inode *inode, uint64_t offset, uint64_t end,
                           const struct client_part *part)
{
    const struct client_claim *last = &inode->held.claim;
    const struct client_claim claim = claim_for(inode, offset, end, part);
    if (client_inode_inline(inode) && end <= META_INLINE_MAX)
        return -EAGAIN; /* a write into the inode recalls the shared lease */
    const bool has = held_awaits_part(inode) && claim.from == last->from && claim.to == last->to;
    const int result = has || claim.to == 0 ? 0 : ask_claim(inode, &claim);
    if (result == 0)
        inode->held.claim = claim;
    return result;
}

int part_order(struct client_file *file, uint64_t offset, uint32_t bytes,
               const struct client_part *part)
{
    struct client_inode *inode = file->inode;
    const uint64_t end = offset + bytes;
    if (held_stores_unseen(inode) || part->is_loose || PLANT(CLIENT_WRITE_UNCLAIMED) ||
        claim_for(inode, offset, end, part).to == 0) {
        inode->held.claim = (struct client_claim){0};
        if (inode->held.writer == CLIENT_SHARES_WRITES)
            held_set_part(inode, NULL); /* the last call has ended */
        return 0;
    }
    int result = held_take_writer(inode, false);
    if (result < 0)
        return result;
    if (inode->held.writer == CLIENT_SHARES_WRITES)
        result = share(inode, offset, end, part);
    if (result == -EAGAIN) {
        held_give(inode);
        result = held_take_writer(inode, true);
        if (result < 0)
            return result;
    }
    if (result == 0)
        held_set_part(inode, file); /* Q4 */
    held_give(inode);
    return result;
}

bool part_goes_on(const struct client_inode *inode, const struct client_part *part)
{
    const struct client_claim *claim = &inode->held.claim;
    if (inode->held.writer == CLIENT_WRITES_ALONE)
        return part->more && !PLANT(CLIENT_WRITE_PARTED);
    return part->more && (claim->grows ? part->is_likely : claim->next < claim->to);
}

void part_done(struct client_file *file, const struct held_write *write, bool more)
{
    struct client_held *held = &file->inode->held;
    if (write->number < held->part_number)
        return; /* Q3 */
    held->part_number = write->number;
    held_set_part(file->inode, more && write->number > held->parts_ended ? file : NULL); /* Q2 */
}

uint64_t client_part_ns(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && held_awaits_part(inode) ? inode->held.part_ns : 0;
}

static void end_parts(struct client_inode *inode)
{
    held_set_part(inode, NULL);
    inode->held.parts_ended = inode->held.write_count;
    waitq_wake_all(&inode->held.wait);
}

bool part_is_awaited(struct client_inode *inode)
{
    struct client_held *held = &inode->held;
    if (!held_awaits_part(inode))
        return false;
    if (held->wanted_ns == 0)
        held->wanted_ns = env_now_ns();
    if (held->has_appended || env_now_ns() < held->wanted_ns + HELD_CALL_NS)
        return true;
    end_parts(inode); /* Q7 */
    return false;
}

void client_parts_end(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode)
        end_parts(inode);
}

void client_part_by(struct client_file *file, uint32_t caller)
{
    struct client_held *held = &file->inode->held;
    if (held->caller != 0 && held->caller != caller)
        end_parts(file->inode);
    held->caller = caller;
}

uint32_t client_part_caller(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode ? inode->held.caller : 0;
}

bool client_has_appended(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->held.has_appended && inode->held.caller != 0;
}
