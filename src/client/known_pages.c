/* SPDX-License-Identifier: MIT */
/* Which state of a file a kernel has pages of (K5 and K10 in known.c).
 *
 * Problem. A kernel keeps the pages of a closed file, and no server recalls them. The next open has
 * to say whether they are still right. A job may read a million files, and then read them again.
 *
 * Way. A file has a row from its first open until the kernel forgets the inode. The row names the
 * change that the last open has seen. It also names the life of the file's group: after a cold
 * start, the number of a lost change comes again. A file without a row loses its pages at the next
 * open. So it is always safe to remove a row.
 *
 * Crash. The next process has no rows.
 *
 * Limits. A row takes some 70 bytes. Beyond ROWS_MAX, each new row displaces another one. */
#include "client/client_internal.h"

#include "base/mem.h"
#include "base/plant.h"

enum { ROWS_MAX = 1 << 21 };

struct row {
    struct htable_node node; /* in client->paged, by inode number */
    uint64_t change;
    uint64_t asked_ns; /* since when older pages are being dropped; 0: they are gone */
    uint32_t life;     /* as client_inode.attr_life */
};

static struct row *row_find(const struct client *client, uint64_t ino)
{
    struct htable_node *node = htable_first(&client->paged, ino);
    return node ? container_of(node, struct row, node) : NULL;
}

void client_pages_forget(struct client *client, uint64_t ino)
{
    struct row *row = row_find(client, ino);
    if (!row)
        return;
    htable_remove(&client->paged, &row->node);
    mem_free(row);
}

static struct row *row_new(struct client *client, uint64_t ino)
{
    if (client->paged.count == ROWS_MAX)
        client_pages_forget(client, htable_any(&client->paged)->hash);
    struct row *row = mem_zalloc(sizeof *row);
    htable_insert(&client->paged, &row->node, ino);
    return row;
}

static bool is_current(const struct row *row, const struct client_inode *inode)
{
    return row && inode->attr.ino == inode->ino && row->change == inode->attr.change &&
           row->life == inode->attr_life;
}

void known_pages_carry_on(const struct client_inode *inode, uint64_t change)
{
    struct row *row = row_find(inode->client, inode->ino);
    if (is_current(row, inode))
        row->change = change;
}

/* Pages are read only while the file is open. So they are as new as the last open, if nothing has
 * changed since. That is not enough where programs may store into them (held_open.c). A reader also
 * needs the right to pages. A recall drops none while his open waits before client_file_use. */
bool client_pages_same(struct client_file *file)
{
    const struct client_inode *inode = file->inode;
    struct row *row = row_find(file->client, inode->ino);
    const bool needs_right =
        inode->mixed_files > 0 || (file->use == CLIENT_USE_READ && file->client->forget);
    if (!is_current(row, inode) || (needs_right && !held_pages_last(inode))) {
        row = row ? row : row_new(file->client, inode->ino);
        row->change = inode->attr.change;
        row->life = inode->attr_life;
        row->asked_ns = env_now_ns();
    }
    file->drops_ns = row->asked_ns ? env_now_ns() : 0; /* K10 */
    return file->drops_ns == 0 || (row->asked_ns < file->drops_ns && PLANT(CLIENT_DROP_ASSUMED));
}

void client_pages_renewed(const struct client_file *file)
{
    struct row *row = row_find(file->client, file->inode->ino);
    if (row && row->asked_ns <= file->drops_ns)
        row->asked_ns = 0;
}
