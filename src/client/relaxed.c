/* SPDX-License-Identifier: MIT */
/* Relaxed modes (ADR-0051).
 *
 * Problem. Exact times cost a replicated change of the inode for each fsync and each second of
 * writing. Exact paths cost a caller without a kernel a request for each name. A reader that
 * follows a writer takes the write lease from it with each read. Some programs need none of that.
 *
 * Way. *No times*: of the overwrites under one write lease, only the first sets the times.
 * *Stale*: an answer is used again for a bounded time, whatever other clients do meanwhile.
 *
 * Invariants.
 * X1. The times still change once under each write lease, and once after each snapshot. Whoever
 *     else looks at a file ends the lease. So others can tell that the file has changed since they
 *     looked: their kernels drop pages by that, and the restore of a snapshot finds changed files.
 * X2. An age counts from when the question was sent, and a use does not renew it.
 * X3. What this client has changed is never stale to it. Each change notes its inodes, and rows
 *     that were asked for before that do not count.
 * X4. Only names that exist are remembered, so a new file is found at once.
 *
 * Limits. Tables of fixed size, made at their first use: a row that was displaced is asked for
 * again. A cluster with a second site gets all times, since they say what is to be sent there.
 *
 * Not here. Mounts with coherence=cto or lazy: their kernel remembers (believe_ns in known.c). */
#include "client/relaxed.h"

#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "client/client_internal.h"
#include "client/client_posix.h"
#include "map/site.h"

/* ---- no times -------------------------------------------------------------------------------- */

void client_file_no_times(struct client_file *file)
{
    assert(!file->no_times);
    file->quiet = true;
    file->no_times = file->access & META_WRITES;
    file->inode->no_times_files += file->no_times;
}

static bool wants_times(const struct client_inode *inode)
{
    const struct map_view *view = map_client_view(inode->client->map);
    const bool all = inode->no_times_files > 0 && inode->no_times_files == inode->writing_files;
    return !(all || inode->client->options.no_times) || !view || map_view_has_site(view);
}

void relaxed_written(struct client_inode *inode, struct file_time now, bool inside)
{
    const bool has_changed = inode->held.timed_ns > inode->client->flushed_until_ns; /* X1 */
    if (inside && has_changed && !client_inode_inline(inode) && !wants_times(inode))
        return;
    inode->held.timed_ns = env_now_ns();
    client_inode_lazy_mtime(inode, now);
}

/* ---- stale ----------------------------------------------------------------------------------- */

bool relaxed_is_recent(const struct client_inode *inode, uint64_t at_ns, uint64_t stale_ns)
{
    return at_ns != 0 && env_now_ns() < at_ns + stale_ns && !known_outlived(inode); /* X2 */
}

/* A name may stand in any of WAYS rows. With one, two names of a path could displace each other at
 * each walk. */
enum { ROWS = 4096, WAYS = 8 };

struct recent_name {
    uint64_t dir;
    uint64_t ino;
    uint64_t asked_ns;
    uint32_t kind; /* S_IFMT of the mode */
    uint32_t uid;  /* the server has let this user search dir */
    uint32_t bytes;
    char name[META_NAME_MAX];
};

struct client_recent {
    uint64_t void_ns; /* what was asked for until then is forgotten */
    struct client_dir_attr attrs[ROWS];
    struct recent_name names[ROWS];
};

static struct client_recent *recent_of(struct client *client)
{
    if (!client->recent)
        client->recent = mem_zalloc(sizeof *client->recent);
    return client->recent;
}

void relaxed_forget(struct client *client)
{
    recent_of(client)->void_ns = env_now_ns();
}

/* May a row about ino be used? client_getattr may have answered from memory, for a tenth of the
 * bound (K3 in known.c). That tenth is taken off here. */
static bool counts(const struct client *client, uint64_t ino, uint64_t asked_ns, uint64_t stale_ns)
{
    return asked_ns > client->recent->void_ns && !known_touched(client, ino, asked_ns) && /* X3 */
           env_now_ns() < asked_ns + stale_ns - stale_ns / 10 && !client_is_past(ino);
}

void client_file_stale(struct client_file *file, uint64_t stale_ns)
{
    file->stale_ns = stale_ns;
    if (stale_ns > 0)
        (void)recent_of(file->client);
}

int client_file_getattr(struct client_file *file, const struct client_cred *cred,
                        struct wire_attr *ret_attr)
{
    struct client *client = file->client;
    const struct client_inode *inode = file->inode;
    const bool is_ours = inode->mtime_lazy.ns || inode->attr_at_ns <= client->links_changed_ns;
    if (file->stale_ns == 0 || is_ours || known_outlived(inode) || /* X3 */
        !counts(client, inode->ino, inode->attr_at_ns, file->stale_ns))
        return client_getattr(client, cred, inode->ino, ret_attr);
    client_file_attr(file, ret_attr);
    return 0;
}

static void attr_remember(struct client_recent *recent, const struct wire_attr *attr,
                          uint64_t asked_ns)
{
    recent->attrs[hash_u64(attr->ino) % ROWS] = (struct client_dir_attr){*attr, asked_ns};
}

static bool is_row_of(const struct recent_name *row, uint32_t uid, uint64_t dir, struct slice name)
{
    return row->dir == dir && row->uid == uid && slice_equal(name, slice_of(row->name, row->bytes));
}

/* The row that has the name, or else the oldest one that it may take. */
static struct recent_name *name_row(struct client_recent *recent, uint32_t uid, uint64_t dir,
                                    struct slice name)
{
    const uint64_t first = hash_bytes(name.data, name.bytes, dir) % (ROWS / WAYS) * WAYS;
    struct recent_name *rows = &recent->names[first], *oldest = rows;
    for (struct recent_name *row = rows; row < rows + WAYS; row++) {
        if (is_row_of(row, uid, dir, name))
            return row;
        if (row->asked_ns < oldest->asked_ns)
            oldest = row;
    }
    return oldest;
}

int relaxed_lookup(struct client *client, const struct client_cred *cred, uint64_t dir,
                   struct slice name, struct wire_attr *ret_attr)
{
    if (!cred || cred->stale_ns == 0)
        return client_lookup(client, cred, dir, name, ret_attr);
    struct client_recent *recent = recent_of(client);
    struct recent_name *row = name_row(recent, cred->uid, dir, name);
    if (is_row_of(row, cred->uid, dir, name) &&
        counts(client, dir, row->asked_ns, cred->stale_ns)) {
        *ret_attr = (struct wire_attr){.ino = row->ino, .mode = row->kind};
        return 0;
    }
    const uint64_t asked_ns = env_now_ns();
    int result = client_lookup(client, cred, dir, name, ret_attr);
    if (result < 0 || client_is_past(ret_attr->ino)) /* X4 */
        return result;
    assert(name.bytes <= sizeof row->name);
    row = name_row(recent, cred->uid, dir, name); /* others may have filled rows meanwhile */
    *row = (struct recent_name){.dir = dir,
                                .ino = ret_attr->ino,
                                .asked_ns = asked_ns,
                                .kind = ret_attr->mode & S_IFMT,
                                .uid = cred->uid,
                                .bytes = name.bytes};
    memcpy(row->name, name.data, name.bytes);
    attr_remember(recent, ret_attr, asked_ns);
    return 0;
}

int relaxed_getattr(struct client *client, const struct client_cred *cred, uint64_t ino,
                    struct wire_attr *ret_attr)
{
    assert(cred->stale_ns > 0);
    struct client_recent *recent = recent_of(client);
    const struct client_dir_attr *row = &recent->attrs[hash_u64(ino) % ROWS];
    const struct client_inode *inode = client_inode_find(client, ino);
    const bool is_written = inode && (client_inode_is_written(inode) || inode->mtime_lazy.ns);
    if (row->attr.ino == ino && !is_written && row->at_ns > client->links_changed_ns && /* X3 */
        counts(client, ino, row->at_ns, cred->stale_ns)) {
        *ret_attr = row->attr;
        client_access_show(client, ret_attr);
        return 0;
    }
    const uint64_t asked_ns = env_now_ns();
    int result = client_getattr(client, cred, ino, ret_attr);
    if (result == 0)
        attr_remember(recent, ret_attr, asked_ns);
    return result;
}
