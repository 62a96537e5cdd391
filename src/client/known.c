/* SPDX-License-Identifier: MIT */
/* What may be used without asking a server. Every such decision is made here, and nowhere else.
 *
 * Problem. Programs ask for the same attributes again and again, and a server's answer is out of
 * date as soon as another client changes the file.
 *
 * Way. An answer may come with a lease (meta/lease.c): it may be used for META_LEASE_NS, counted
 * from when the question was sent. If the inode is to change before that, the server recalls the
 * lease, and waits for our answer. The kernel keeps what it is given for the rest of that time.
 *
 *   source                         kept in                  used for
 *   answers about an open inode    client_inode.attr        its size (K2), GETATTR (K3)
 *   bytes of a small file          client_inode.inline_data reads (K2)
 *   answers to changes of names    client.dir_attrs         GETATTR of their directory (K3, K4)
 *   names that were read ahead     ahead.c, a page's rest   LOOKUP, READDIR (K8)
 *   what an adapter was told       client.told, .paged      whether it has to ask again (K5)
 *
 * Invariants.
 * K1. Attributes never go back: an answer with an older change number is dropped, unless the
 *     inode's group has lost its memory since, and the change with it. The inode's entry has that
 *     number, so OPEN and GETATTR hold the entry while they wait. In a delegated directory, a file
 *     may be written and closed meanwhile, and then nothing else would keep the entry.
 * K2. Size and bytes of an open file are used while the lease lasts, and not over a loss of memory.
 *     For a read that begins now, the write lease will do if it is ours alone.
 * K3. GETATTR is answered from memory for a tenth of a lease, so that an adapter can keep the
 *     answer for nine tenths. It is not once names have changed through us since (they change link
 *     counts).
 *     If we have the write lease alone, nobody else changes sizes and times, so they are answered
 *     for the whole lease; but then adapters keep nothing.
 * K4. A directory's row is never older than its last change through this client: an answer without
 *     the attributes, or none, drops the row.
 * K5. If an adapter was told a state of an inode, or keeps pages of it, the next open tells the
 *     adapter whether that state is still the last one.
 * K6. A recall may overtake the answer that grants the lease. So each recall is noted, and an
 *     answer to a question that was sent before it grants nothing, unless it knows of a later
 *     change of the inode than the recall.
 * K7. If others have made an open file longer, that is noted until an adapter says that it knows.
 *     The size alone would not show it: a write of ours may have gone beyond theirs. Growth of ours
 *     counts, too, if we share the write lease or lose it: others may fill a gap that we have left.
 *     So does growth without the lease, at the next change by others: our call may not have ended.
 *     And so does an append of ours, if the adapter has counted it from an old end.
 *     A cut is noted, too. A new process takes each open file for cut.
 * K8. What was read ahead is used only under a lease, and not if we have changed it since. It may
 *     be older than K3 allows, so its flags say its age. Adapters keep it that much shorter.
 * K9. An inode is unwatched for half a lease, so that the time of a read arrives in the other half
 *     (accessed.c). Any recall ends that, and so does a new map: it may name another primary.
 * K10. A kernel drops old pages in the thread that opens, at any time after the answer. So further
 *     opens drop them, too, until one of these opens has returned, or the adapter has dropped them.
 * K11. A direct write drops pages only while a file is open that can use them. So pages that were
 *     read beside a direct writer count as old when the last such file is closed.
 *
 * With believe_ns (relaxed mounts) there are no leases: answers are used for that long. Commands
 * take none, either (client_options.brief): servers name those who have leases in their tables,
 * and would wait for a command long after its end, when one of them has died.
 *
 * Limits. Tables of fixed size: a row that was displaced is not known. Two inodes that share a
 * place in the table of recalls count as recalled together.
 *
 * Not here. What fsync has to cover (dirty.c). What a caller takes though it may be old
 * (relaxed.c). */
#include "client/client_internal.h"

#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

enum { WHOLE = 1, HALF = 2, TO_PASS_ON = 10 };
enum { AGE_SHIFT = 24 }; /* the flags from there on count AGE_NS; servers set none of them */
#define AGE_NS    (META_LEASE_NS / 250)
#define ANY_LINKS 0 /* in place of an inode: those that lose a name, which no request names */

uint64_t client_keep_max_ns(const struct client *client)
{
    return client->options.believe_ns ? client->options.believe_ns : META_LEASE_NS;
}

void known_recalled(struct client *client, uint64_t ino, uint64_t change)
{
    struct client_recall *row = &client->recalled[hash_u64(ino) % CLIENT_RECALLS];
    if (row->ino == ino)
        change = MAX(change, row->change);
    *row = (struct client_recall){ino, env_now_ns(), change};
    client_passes_void(client, ino);
}

void known_change_begins(struct client *client, uint64_t ino)
{
    client->changing[hash_u64(ino) % CLIENT_RECALLS]++;
}

void known_change_ends(struct client *client, uint64_t ino)
{
    assert(client->changing[hash_u64(ino) % CLIENT_RECALLS] > 0);
    client->changing[hash_u64(ino) % CLIENT_RECALLS]--;
    known_recalled(client, ino, 0);
}

bool known_is_overtaken(const struct client *client, uint64_t ino, uint64_t asked_ns)
{
    return client->recalled[hash_u64(ino) % CLIENT_RECALLS].at_ns >= asked_ns &&
           !PLANT(CLIENT_RECALL_LATE);
}

bool known_is_recalled(const struct client *client, uint64_t ino, uint64_t asked_ns,
                       uint64_t change)
{
    const struct client_recall *row = &client->recalled[hash_u64(ino) % CLIENT_RECALLS];
    if (change == 0 && client->changing[hash_u64(ino) % CLIENT_RECALLS] > 0)
        return true;
    bool later = row->ino == ino && row->change != 0 && change > row->change;
    return known_is_overtaken(client, ino, asked_ns) && !later;
}

static void own_note(struct client *client, const struct meta_call *meta, int step)
{
    const bool unlinks = meta->type == RPC_UNLINK || meta->type == RPC_RMDIR ||
                         meta->type == RPC_RENAME || meta->type == RPC_RESTORE;
    const uint64_t inos[] = {meta->req.ino, meta->req.ino2 ? meta->req.ino2 : meta->req.ino,
                             unlinks ? ANY_LINKS : meta->req.ino};
    for (uint32_t i = 0; i < ARRAY_COUNT(inos); i++) {
        struct client_own *row = &client->own[hash_u64(inos[i]) % CLIENT_RECALLS];
        row->under_way += (uint32_t)step;
        row->ended_ns = env_now_ns();
    }
}

void known_own_begins(struct client *client, const struct meta_call *meta)
{
    own_note(client, meta, 1);
}

void known_own_ends(struct client *client, const struct meta_call *meta)
{
    own_note(client, meta, -1);
}

bool known_touched(const struct client *client, uint64_t ino, uint64_t since_ns)
{
    const struct client_own *row = &client->own[hash_u64(ino) % CLIENT_RECALLS];
    return row->under_way > 0 || row->ended_ns >= since_ns;
}

void known_time_told(struct client *client, uint64_t ino)
{
    client->told_ns[hash_u64(ino) % CLIENT_RECALLS] = env_now_ns();
}

bool known_lacks_time(struct client *client, uint64_t ino, uint64_t asked_ns)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return (inode && inode->mtime_lazy.ns) || delegated_hides(client, ino) ||
           client->told_ns[hash_u64(ino) % CLIENT_RECALLS] >= asked_ns;
}

/* Until when may the answer to a question sent at asked_ns be used? leased: it granted a lease on
 * ino. part: of the whole time. 0: not at all. */
static uint64_t until_ns(const struct client *client, uint64_t ino, bool leased, uint64_t asked_ns,
                         uint32_t part)
{
    if (client->options.believe_ns)
        return asked_ns + client->options.believe_ns / part;
    if (client->options.brief)
        return 0;
    bool recalled = known_is_recalled(client, ino, asked_ns, 0); /* K6 */
    return leased && !recalled ? asked_ns + META_LEASE_NS / part : 0;
}

static bool usable(const struct client *client, const struct wire_attr *attr, uint64_t asked_ns,
                   uint32_t part)
{
    return env_now_ns() < until_ns(client, attr->ino, attr->flags & ATTR_LEASED, asked_ns, part);
}

bool known_is_unwatched(const struct client *client, uint64_t ino, uint64_t asked_ns)
{
    return client->map_ns < asked_ns && env_now_ns() < until_ns(client, ino, true, asked_ns, HALF);
}

/* ---- open inodes ------------------------------------------------------------------------- */

/* The number of cold starts of the inode's group when the call was answered. */
static uint32_t life_of(const struct client_inode *inode, const struct map_ask *call)
{
    const struct map_group *home = client_inode_home(inode);
    bool by_another = home && home->id != call->answered_by_group;
    return by_another ? home->cold_starts : call->cold_starts;
}

/* Is the only difference to the last known state what this client itself has done? Then an adapter,
 * which did it, still knows the truth (K5). A write lease that is granted, or ends with a time, is
 * one change at most. A cold start may have lost the lease, and others have written without a
 * recall then. */
static bool is_ours(const struct client_inode *inode, const struct meta_call *meta)
{
    const struct wire_attr *attr = &meta->rep.attr;
    bool alone = attr->flags & ATTR_WRITER, ended = meta->req.flags & META_WRITER_ENDS;
    if (life_of(inode, &meta->call) != inode->attr_life)
        return false;
    if (alone && inode->held.writer == CLIENT_WRITES_ALONE && !inode->behind.fenced)
        return true;
    const bool changes = alone || meta->req.mtime.ns != 0;
    return (alone || ended) && attr->change <= inode->attr.change + changes;
}

/* The same for a write without the lease. The adapter knows the size, but keeps no page of it. */
static bool is_our_small_write(const struct client_inode *inode, const struct meta_call *meta)
{
    const struct wire_attr *attr = &meta->rep.attr; /* of now, if the request was repeated */
    return meta->type == RPC_INLINE_WRITE && attr->change == inode->attr.change + 1 &&
           attr->size == MAX(inode->attr.size, meta->req.offset + meta->value.bytes) &&
           life_of(inode, &meta->call) == inode->attr_life;
}

static void carry_on(const struct client_inode *inode, uint64_t change)
{
    struct client_state *row = &inode->client->told[hash_u64(inode->ino) % CLIENT_STATES];
    if (row->ino == inode->ino && row->change == inode->attr.change)
        row->change = change;
}

/* K7. Can only this client have made the file as long as the answer says? */
static bool is_our_growth(const struct client_inode *inode, const struct meta_call *meta)
{
    const struct wire_attr *attr = &meta->rep.attr;
    if (inode->held.writer == CLIENT_WRITES_ALONE && is_ours(inode, meta))
        return true;
    bool writes = meta->type == RPC_INLINE_WRITE || meta->type == RPC_TRUNCATE ||
                  (meta->type == RPC_GROW && meta->req.size >= attr->size &&
                   !(meta->req.flags & META_WRITER));
    return writes && !(attr->flags & ATTR_WRITERS) && attr->change <= inode->attr.change + 1;
}

static void note_growth(struct client_inode *inode, const struct meta_call *meta)
{
    const struct wire_attr *attr = &meta->rep.attr;
    struct client_held *held = &inode->held;
    const bool longer = attr->size > inode->attr.size, ours = is_our_growth(inode, meta);
    const bool by_others = attr->change != inode->attr.change && !ours && !is_ours(inode, meta);
    if ((longer && !ours) || (held->grew && by_others))
        held->grown_to = attr->size;
    held->grew =
        (held->grew && !by_others) || (longer && ours && held->writer != CLIENT_WRITES_ALONE);
    held->grown_to = MIN(held->grown_to, MAX(attr->size, inode->behind.end));
    held->shrank = held->shrank || attr->size < inode->attr.size;
}

void known_learn_inode(struct client_inode *inode, const struct meta_call *meta, uint64_t asked_ns)
{
    const struct wire_attr *attr = &meta->rep.attr;
    uint32_t life = life_of(inode, &meta->call);
    assert(attr->ino == inode->ino);
    if (life < inode->attr_life || (life == inode->attr_life && attr->change < inode->attr.change))
        return; /* K1 */
    bool changed = life != inode->attr_life || attr->change != inode->inline_change;
    if (inode->inline_data && changed && !PLANT(CLIENT_INLINE_STALE))
        known_forget_bytes(inode);
    if (life == inode->attr_life && attr->change == inode->attr.change &&
        asked_ns < inode->attr_at_ns)
        return; /* a later answer has said the same */
    if (is_ours(inode, meta) || is_our_small_write(inode, meta))
        carry_on(inode, attr->change);
    if (is_ours(inode, meta))
        known_pages_carry_on(inode, attr->change);
    inode->news +=
        life != inode->attr_life || (attr->change != inode->attr.change && !is_ours(inode, meta));
    note_growth(inode, meta);
    if (life != inode->attr_life || attr->change != inode->attr.change)
        client_passes_void(inode->client, inode->ino);
    inode->attr = *attr;
    inode->attr.flags &= ATTR_LASTING | ATTR_LEASED;
    inode->unwritten = !(attr->flags & (ATTR_WRITER | ATTR_WRITERS));
    /* A server's grant says the place. A writer that asked for it would wait for its own recall. */
    if (meta->type == RPC_GROW && meta->call.answered_by_epoch != 0 && !PLANT(CLIENT_PLACE_ASKED))
        inode->unplaced = false;
    if (life != inode->attr_life && !inode->behind.left)
        behind_void(inode); /* the cold start may have lost our lease */
    inode->attr_life = life;
    inode->attr_at_ns = asked_ns;
    held_learn(inode, meta, asked_ns);
}

void known_learn(struct client *client, const struct meta_call *meta, uint64_t asked_ns)
{
    struct client_inode *inode = client_inode_find(client, meta->rep.attr.ino);
    if (inode && !(meta->rep.attr.flags & ATTR_SPLIT)) /* that is one shard, and we keep sums */
        known_learn_inode(inode, meta, asked_ns);
}

void known_show(const struct client_inode *inode, struct wire_attr *attr)
{
    if (inode->attr.change <= attr->change || (attr->flags & ATTR_SPLIT) || known_outlived(inode))
        return;
    *attr = inode->attr;
    attr->flags &= ~(uint32_t)ATTR_LEASED; /* it is older than this question, perhaps */
}

bool known_outlived(const struct client_inode *inode)
{
    const struct map_group *home = client_inode_home(inode);
    return home && home->cold_starts > inode->attr_life;
}

bool known_size(const struct client_inode *inode)
{
    return !known_outlived(inode) && usable(inode->client, &inode->attr, inode->attr_at_ns, WHOLE);
}

bool known_size_now(const struct client_inode *inode)
{
    const bool leased = (inode->attr.flags & ATTR_LEASED) || held_alone(inode); /* K2 */
    return !known_outlived(inode) &&
           env_now_ns() < until_ns(inode->client, inode->ino, leased, inode->attr_at_ns, WHOLE);
}

bool known_size_in_map(const struct client_inode *inode)
{
    const struct client *client = inode->client;
    return client->map_ns < inode->attr_at_ns ||
           (!client->options.believe_ns && known_size_now(inode));
}

uint64_t known_size_until_ns(const struct client_inode *inode)
{
    const bool leased = inode->attr.flags & ATTR_LEASED;
    return until_ns(inode->client, inode->ino, leased, inode->attr_at_ns, WHOLE);
}

/* ---- bytes of small files ---------------------------------------------------------------- */

void known_forget(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode)
        inode->attr_at_ns = 0;
    client_passes_void(client, ino);
}

void known_learn_bytes(struct client_inode *inode, struct slice data, uint64_t asked_ns)
{
    assert(data.bytes <= META_INLINE_MAX);
    if (!inode->inline_data)
        inode->inline_data = mem_alloc(META_INLINE_MAX);
    if (data.bytes)
        memcpy(inode->inline_data, data.data, data.bytes);
    inode->inline_bytes = data.bytes;
    inode->inline_change = inode->attr.change;
    inode->inline_at_ns = asked_ns;
}

void known_forget_bytes(struct client_inode *inode)
{
    mem_free(inode->inline_data);
    inode->inline_data = NULL;
    inode->inline_bytes = 0;
}

bool known_bytes(const struct client_inode *inode, uint64_t stale_ns, struct slice *ret_data)
{
    bool current = inode->inline_change == inode->attr.change || PLANT(CLIENT_INLINE_STALE);
    if (!inode->inline_data || !current ||
        !(usable(inode->client, &inode->attr, inode->inline_at_ns, WHOLE) ||
          relaxed_is_recent(inode, inode->inline_at_ns, stale_ns)))
        return false;
    *ret_data = slice_of(inode->inline_data, inode->inline_bytes);
    return true;
}

/* ---- directories that were changed lately ------------------------------------------------ */

/* The kernel drops a directory's attributes with every name that it makes or removes there, and
 * asks for them again before the next change (it needs the mode). The answer to the change already
 * had them, so they are kept here. */

static struct client_dir_attr *dir_row(struct client *client, uint64_t ino)
{
    return &client->dir_attrs[hash_u64(ino) % CLIENT_DIR_ATTRS];
}

void known_learn_dir(struct client *client, const struct wire_attr *attr, uint64_t asked_ns)
{
    struct client_dir_attr *row = dir_row(client, attr->ino);
    if (row->attr.ino == attr->ino && row->attr.change > attr->change)
        return;
    *row = (struct client_dir_attr){.attr = *attr, .at_ns = asked_ns};
}

void known_forget_dir(struct client *client, uint64_t ino)
{
    struct client_dir_attr *row = dir_row(client, ino);
    if (row->attr.ino == ino)
        row->at_ns = 0; /* its change number stays: an older answer may be on its way */
}

void known_disown(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    struct client_dir_attr *row = dir_row(client, ino);
    known_forget(client, ino);
    if (inode)
        inode->attr.change = 0;
    if (row->attr.ino == ino)
        *row = (struct client_dir_attr){0};
}

void known_forget_other_dirs(struct client *client, uint64_t dir)
{
    for (uint32_t i = 0; i < CLIENT_DIR_ATTRS; i++) {
        struct client_dir_attr *row = &client->dir_attrs[i];
        if (row->attr.ino != dir)
            row->at_ns = 0;
    }
    shards_forget_others(client, dir);
}

void known_links_changed(struct client *client)
{
    client->links_changed_ns = env_now_ns();
}

bool known_alone(const struct client_inode *inode, struct wire_attr *ret_attr)
{
    const struct client *client = inode->client;
    if (!held_alone(inode) || known_outlived(inode) ||
        inode->attr_at_ns <= client->links_changed_ns ||
        !usable(client, &inode->attr, inode->attr_at_ns, WHOLE))
        return false;
    *ret_attr = inode->attr;
    behind_show(inode, ret_attr);
    ret_attr->flags |= ATTR_WRITER;
    if (!usable(client, &inode->attr, inode->attr_at_ns, TO_PASS_ON))
        ret_attr->flags &= ~(uint32_t)ATTR_LEASED; /* K3: for this use only */
    return true;
}

/* ---- attributes for others --------------------------------------------------------------- */

bool known_attr(struct client *client, uint64_t ino, struct wire_attr *ret_attr)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    if (inode && !S_ISDIR(inode->attr.mode) && inode->attr_at_ns > client->links_changed_ns &&
        usable(client, &inode->attr, inode->attr_at_ns, TO_PASS_ON)) {
        *ret_attr = inode->attr;
        behind_show(inode, ret_attr);
        return true;
    }
    const struct client_dir_attr *row = dir_row(client, ino);
    if (row->attr.ino != ino || row->at_ns == 0 ||
        !usable(client, &row->attr, row->at_ns, TO_PASS_ON))
        return false;
    *ret_attr = row->attr;
    return true;
}

/* ---- what was read ahead (K8) ------------------------------------------------------------- */

bool known_lasts(const struct client *client, uint64_t ino, uint64_t asked_ns)
{
    return env_now_ns() < asked_ns + KNOWN_AHEAD_NS &&
           !known_is_recalled(client, ino, asked_ns, 0) &&
           (!known_touched(client, ino, asked_ns) || PLANT(CLIENT_AHEAD_OWN));
}

/* The inode may be open here, have bytes on their way, or have been changed here since. An adapter
 * that learns a size must find the bytes below it, so the caller asks again then. */
bool known_is_old(struct client *client, const struct wire_attr *attr, uint64_t asked_ns)
{
    const struct client_inode *inode = client_inode_find(client, attr->ino);
    bool is_older =
        inode && (inode->files > 0 || inode->behind.end > 0 || inode->attr.change > attr->change);
    return (is_older || (attr->flags & (ATTR_SPARSE | ATTR_SPLIT)) ||
            known_lacks_time(client, attr->ino, asked_ns)) &&
           !PLANT(CLIENT_LISTING_OLD);
}

/* The caller knows that the name is still there. But a file may have lost another one. */
bool known_again(struct client *client, struct wire_attr *attr, uint64_t asked_ns)
{
    const bool has_others = attr->nlink > 1 && !S_ISDIR(attr->mode);
    if (!(attr->flags & ATTR_LEASED) || !known_lasts(client, attr->ino, asked_ns) ||
        known_is_old(client, attr, asked_ns) ||
        (has_others && known_touched(client, ANY_LINKS, asked_ns)))
        return false;
    if (!PLANT(CLIENT_AHEAD_YOUNG))
        attr->flags |= (uint32_t)((env_now_ns() - asked_ns) / AGE_NS + 1) << AGE_SHIFT;
    return true;
}

/* When a server was asked for what answers a question that came at asked_ns. */
static uint64_t first_asked_ns(const struct wire_attr *attr, uint64_t asked_ns)
{
    return asked_ns - MIN(asked_ns, (attr->flags >> AGE_SHIFT) * AGE_NS);
}

/* A kernel asks for them after each listing, since that may have changed the time of access. */
void known_learn_listed(struct client *client, const struct wire_attr *attr, uint64_t asked_ns)
{
    if (S_ISDIR(attr->mode) && !known_touched(client, attr->ino, asked_ns) && /* K4 */
        !known_touched(client, ANY_LINKS, asked_ns))
        known_learn_dir(client, attr, asked_ns);
}

/* ---- what adapters keep (K5) ------------------------------------------------------------- */

static uint64_t keep_ns(const struct client *client, uint64_t ino, bool leased, uint64_t asked_ns)
{
    uint64_t end_ns = until_ns(client, ino, leased, asked_ns, WHOLE), now_ns = env_now_ns();
    end_ns -= MIN(end_ns, client_keep_max_ns(client) / TO_PASS_ON); /* K3 */
    return end_ns - MIN(end_ns, now_ns);
}

uint64_t client_keep_attr_ns(const struct client *client, const struct wire_attr *attr,
                             uint64_t asked_ns)
{
    if (client_is_past(attr->ino))
        return client_past_keep_ns(client, attr->ino);
    return keep_ns(client, attr->ino, attr->flags & ATTR_LEASED, first_asked_ns(attr, asked_ns));
}

uint64_t client_keep_name_ns(const struct client *client, uint64_t dir,
                             const struct wire_attr *attr, uint64_t asked_ns)
{
    if (client_is_past(dir))
        return client_past_keep_ns(client, dir);
    return keep_ns(client, dir, attr->flags & ATTR_NAME_LEASED, first_asked_ns(attr, asked_ns));
}

void client_on_forget(struct client *client, client_forget_fn fn, void *context)
{
    assert(!client->forget);
    client->forget = fn;
    client->forget_context = context;
}

static bool is_state(const struct client_state *row, const struct wire_attr *attr)
{
    return row->ino == attr->ino && row->change == attr->change;
}

void client_hide_own_writes(const struct client *client, struct wire_attr *attr)
{
    const struct client_state *row = &client->told[hash_u64(attr->ino) % CLIENT_STATES];
    if (!(attr->flags & ATTR_WRITER) || row->ino != attr->ino || row->change != attr->change ||
        row->mtime.ns == attr->mtime.ns)
        return;
    attr->mtime = row->mtime;
    attr->flags &= ~(uint32_t)ATTR_LEASED; /* for this use only */
}

bool client_told(struct client *client, const struct wire_attr *attr, uint64_t asked_ns)
{
    struct client_state *row = &client->told[hash_u64(attr->ino) % CLIENT_STATES];
    const bool same = is_state(row, attr);
    *row = (struct client_state){attr->ino, attr->change, attr->mtime,
                                 first_asked_ns(attr, asked_ns), attr->flags};
    return same;
}

uint64_t client_told_change(const struct client *client, uint64_t ino)
{
    const struct client_state *row = &client->told[hash_u64(ino) % CLIENT_STATES];
    return row->ino == ino ? row->change : 0;
}

bool client_has_grown(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->held.grown_to > 0 && inode->files > 0;
}

bool client_has_shrunk(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->held.shrank && inode->files > 0;
}

void client_growth_told(struct client *client, uint64_t ino, uint64_t size)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode && inode->held.grown_to <= size)
        inode->held.grown_to = 0;
}

void client_growth_missed(struct client_file *file, uint64_t size)
{
    struct client_inode *inode = file->inode;
    const uint64_t end = MAX(inode->attr.size, inode->behind.end);
    if (end > size)
        inode->held.grown_to = end;
}

void client_size_told(struct client *client, uint64_t ino, uint64_t size)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode && inode->attr.size > size)
        inode->held.grown_to = inode->attr.size;
    if (inode && inode->attr.size >= size)
        inode->held.shrank = false;
}

bool known_told(const struct client_inode *inode)
{
    const struct client_state *row = &inode->client->told[hash_u64(inode->ino) % CLIENT_STATES];
    return known_size(inode) && row->ino == inode->ino && row->change == inode->attr.change;
}

/* The adapter may not keep what it is told of a file that is being written (K3). But we may. */
bool client_lacks(struct client *client, uint64_t ino, uint32_t flag)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    if (inode && S_ISREG(inode->attr.mode) && known_size(inode))
        return !(inode->attr.flags & flag);
    const struct client_state *row = &client->told[hash_u64(ino) % CLIENT_STATES];
    return row->ino == ino && !(row->flags & flag) &&
           env_now_ns() < until_ns(client, ino, row->flags & ATTR_LEASED, row->asked_ns, WHOLE);
}

/* A later lease of an open file counts only if it is of the same state: there may be a gap. */
uint64_t client_keep_left_ns(struct client *client, uint64_t ino)
{
    const struct client_state *row = &client->told[hash_u64(ino) % CLIENT_STATES];
    const struct client_inode *inode = client_inode_find(client, ino);
    if (row->ino != ino)
        return 0;
    const uint64_t told_ns = keep_ns(client, ino, row->flags & ATTR_LEASED, row->asked_ns);
    if (!inode || !known_told(inode))
        return told_ns;
    return MAX(told_ns, keep_ns(client, ino, inode->attr.flags & ATTR_LEASED, inode->attr_at_ns));
}
