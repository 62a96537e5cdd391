/* SPDX-License-Identifier: MIT */
/* Snapshots, for programs that know files only by inode numbers.
 *
 * Problem. A file and what it was in a snapshot have the same number on the servers. To a kernel
 * they are two files, and programs like cp must not take them for one.
 *
 * Way. What a snapshot sees has a number of its own here. Its first bit is set, the bits that say
 * where the inode's group is are the same, and the others are a hash. A table says what it stands
 * for. Requests are translated in one place, meta_call. So all verbs that only read work on such
 * numbers, and all others are refused there.
 *
 *     /v/.snapshots          (volume's directory, META_SNAPSHOTS)
 *     /v/.snapshots/monday   (volume's directory, 4)
 *
 * Crash. Programs have files of snapshots open, and work in their directories. So the rows that a
 * kernel holds are also in memory that the next process gets. A request that is served twice is
 * counted twice, and its row then stays.
 *
 * Limits. PASTS_MAX of them are known, and those that a kernel holds. The next process gets
 * PASTS_MAX of these. A kernel says which numbers it needs, so its client forgets the others after
 * PASTS_IDLE_NS. One that was forgotten is stale: whoever walks the path again gets the same
 * number. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"

#define KEEP_NS   (60 * NS_PER_S) /* nothing changes, but the snapshot may be removed */
#define PAST_BIT  (1ull << 63)
#define HASH_BITS ((1ull << 50) - 1) /* META_INO_DIR is above them */
enum { FORGETS_AT_ONCE = 64 };

struct past_row {
    struct htable_node node; /* in client_pasts.rows */
    struct list link;        /* in client_pasts.used */
    uint64_t number;
    uint64_t holds; /* of a kernel; then the row is not in the list */
    uint64_t used_ns;
    struct past_id id;
    struct kept_past *kept; /* while it is held; NULL: there was no room */
};

void client_pasts_init(struct client_pasts *pasts)
{
    htable_init(&pasts->rows);
    list_init(&pasts->used);
}

static struct past_row *find(const struct client_pasts *pasts, uint64_t number)
{
    struct htable_node *node = htable_first(&pasts->rows, hash_u64(number));
    return node ? container_of(node, struct past_row, node) : NULL;
}

static void use(struct client_pasts *pasts, struct past_row *row)
{
    row->used_ns = env_now_ns();
    list_remove(&row->link);
    if (row->holds == 0)
        list_push_front(&pasts->used, &row->link);
}

static struct past_row *row_new(struct client_pasts *pasts, uint64_t number,
                                const struct past_id *id)
{
    struct past_row *row = mem_zalloc(sizeof *row);
    row->number = number;
    row->id = *id;
    list_init(&row->link);
    htable_insert(&pasts->rows, &row->node, hash_u64(number));
    return row;
}

/* ---- for the next process -------------------------------------------------------------------- */

static void kept_free(struct client_pasts *pasts, struct kept_past *kept)
{
    __atomic_store_n(&kept->number, 0, __ATOMIC_RELEASE);
    __atomic_store_n(&kept->next_free, pasts->first_free, __ATOMIC_RELEASE);
    pasts->first_free = (uint32_t)(kept - pasts->kept->rows) + 1;
}

static struct kept_past *kept_take(struct client_pasts *pasts)
{
    struct kept_pasts *all = pasts->kept;
    if (pasts->first_free == 0)
        return all && all->top < PASTS_MAX ? &all->rows[all->top++] : NULL;
    struct kept_past *kept = &all->rows[pasts->first_free - 1];
    pasts->first_free = kept->next_free;
    return kept;
}

static void set_holds(struct client_pasts *pasts, struct past_row *row, uint64_t holds)
{
    row->holds = holds;
    use(pasts, row);
    if (holds > 0 && !row->kept)
        row->kept = kept_take(pasts);
    if (row->kept && holds == 0) {
        kept_free(pasts, row->kept);
        row->kept = NULL;
    } else if (row->kept) {
        row->kept->holds = holds;
        row->kept->id = row->id;
        __atomic_store_n(&row->kept->number, row->number, __ATOMIC_RELEASE);
    }
}

void client_pasts_keep(struct client *client, struct kept_pasts *kept)
{
    struct client_pasts *pasts = &client->pasts;
    assert((pasts->rows.count == 0 || kept->top == 0) && kept->top <= PASTS_MAX);
    pasts->kept = kept;
    pasts->first_free = 0;
    for (struct kept_past *left = kept->rows; left < kept->rows + kept->top; left++) {
        if (left->number == 0) {
            kept_free(pasts, left);
            continue;
        }
        struct past_row *row = row_new(pasts, left->number, &left->id);
        row->holds = left->holds;
        row->kept = left;
    }
    struct past_row *root = find(pasts, client->root_ino);
    if (root)
        set_holds(pasts, root, root->holds); /* it may have been set before this call */
}

/* ---- numbers --------------------------------------------------------------------------------- */

uint64_t client_past_keep_ns(const struct client *client, uint64_t number)
{
    const struct past_row *row = find(&client->pasts, number);
    return row && row->id.snapshot != META_SNAPSHOTS ? KEEP_NS : 0; /* the list changes */
}

void client_past_hold(struct client *client, uint64_t number)
{
    struct past_row *row = client_is_past(number) ? find(&client->pasts, number) : NULL;
    if (row)
        set_holds(&client->pasts, row, row->holds + 1);
}

void client_past_forget(struct client *client, uint64_t number, uint64_t holds)
{
    struct past_row *row = client_is_past(number) ? find(&client->pasts, number) : NULL;
    if (row && row->holds > 0)
        set_holds(&client->pasts, row, row->holds - MIN(holds, row->holds));
}

static bool same(const struct past_id *a, const struct past_id *b)
{
    return a->ino == b->ino && a->volume == b->volume && a->snapshot == b->snapshot;
}

/* Before a row is made. */
static void make_room(struct client_pasts *pasts)
{
    for (uint32_t i = 0; i < FORGETS_AT_ONCE && !list_empty(&pasts->used); i++) {
        struct past_row *row = list_last(&pasts->used, struct past_row, link);
        const bool is_idle = pasts->kept && env_now_ns() - row->used_ns >= PASTS_IDLE_NS;
        if (!is_idle && pasts->rows.count < PASTS_MAX)
            return;
        htable_remove(&pasts->rows, &row->node);
        list_remove(&row->link);
        mem_free(row);
    }
}

uint64_t client_past_number(struct client *client, const struct past_id *id)
{
    struct client_pasts *pasts = &client->pasts;
    const uint64_t words[] = {id->ino, (uint64_t)id->volume << 32 | id->snapshot};
    uint64_t number =
        PAST_BIT | (id->ino & ~HASH_BITS) | (hash_bytes(words, sizeof words, 0) & HASH_BITS);
    struct past_row *row;
    assert(id->snapshot != 0 && !client_is_past(id->ino));
    while ((row = find(pasts, number)) && !same(&row->id, id))
        number = (number & ~HASH_BITS) | ((number + 1) & HASH_BITS);
    if (!row)
        make_room(pasts);
    use(pasts, row ? row : row_new(pasts, number, id));
    return number;
}

bool client_past_find(struct client *client, uint64_t number, struct past_id *ret_id)
{
    struct past_row *row = find(&client->pasts, number);
    if (!row)
        return false;
    use(&client->pasts, row);
    *ret_id = row->id;
    return true;
}

uint64_t client_past_ino(struct client *client, uint64_t ino)
{
    struct past_id id;
    if (!client_is_past(ino))
        return ino;
    return client_past_find(client, ino, &id) ? id.ino : 0;
}

uint64_t client_past_list(struct client *client, uint64_t dir, struct slice name)
{
    const struct map_view *view = map_client_view(client->map);
    if (!slice_equal(name, slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME))) ||
        client_is_past(dir) || !view)
        return 0;
    const struct map_volume *volume = map_view_volume_at(view, dir);
    const struct past_id id = {dir, volume ? volume->id : 0, META_SNAPSHOTS};
    return volume ? client_past_number(client, &id) : 0;
}

int client_past_ask(struct client *client, struct meta_call *meta, bool changes)
{
    struct past_id id;
    if (client_is_past(meta->req.ino2))
        return -EXDEV; /* link(2), rename(2) across a border */
    if (!client_is_past(meta->req.ino))
        return 0;
    if (changes)
        return -EROFS;
    if (!client_past_find(client, meta->req.ino, &id))
        return -ESTALE;
    meta->req.ino = id.ino;
    meta->req.volume = id.volume;
    meta->req.snapshot = id.snapshot;
    return 0;
}

void client_past_answered(struct client *client, struct meta_call *meta, uint64_t ino, int result)
{
    const struct past_id id = {meta->rep.attr.ino, meta->req.volume, meta->rep.snapshot};
    if (meta->req.snapshot == 0)
        return;
    meta->req.ino = ino;
    if (result == 0 && id.snapshot != 0 && id.ino != 0 && !client_is_past(id.ino))
        meta->rep.attr.ino = client_past_number(client, &id);
}
