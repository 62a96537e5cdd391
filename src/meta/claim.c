/* SPDX-License-Identifier: MIT */
/* Claims: the order of large writes under a shared write lease.
 *
 * Problem. Those who share a write lease write at the same time (writer.c). Servers order only the
 * pieces of objects. So two calls of several pieces would mix where they overlap.
 *
 * Way. Before such a call, a sharer *claims* its bytes here (client/part.c). If no other sharer's
 * claim overlaps them, he writes. Else he is refused, and asks for the lease alone. That recall
 * waits for the calls of all others. So nobody waits for a claim, and nobody gives one back. Dead
 * and silent mounts are the recall's business.
 *
 *     A: claim [0, 4)  write  write  write  write |
 *     B: claim [4, 8)  write  write  write  write |
 *     C:     claim [2, 6): refused -> recall .....| alone: write  write  write  write
 *
 * Invariants.
 * N1. A file has a list of claims only if this primary has seen its shared lease begin, and has
 *     forgotten nothing since. Without a list, all claims are refused.
 * N2. No two claims of a list overlap.
 * N3. A session has one claim of a file. It lasts until the next one, or until the lease ends. A
 *     late copy of an earlier request changes nothing.
 * N4. Who is refused has ended his last call, so his claim goes. But it stays if he only wanted to
 *     make it longer: his call may be under way.
 *
 * Crash cases. Claims are in memory only. By N1, a new primary costs each file one recall.
 *
 * Limits. The claim of a call that has ended still refuses others. That costs a recall, too.
 * Beyond CLAIMS_MAX, the list that has been unused for longest is forgotten.
 *
 * Not here. The locks of programs (range_row.c). Those and claims do not know of each other. */
#include "meta/claim.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

/* The list of one file. */
struct claimed {
    struct htable_node node; /* in claims->files */
    struct list link;        /* in claims->by_use */
    struct claim *all;
    uint32_t count;
};

void claims_init(struct claims *claims)
{
    *claims = (struct claims){0};
    htable_init(&claims->files);
    list_init(&claims->by_use);
}

static struct claimed *find(const struct claims *claims, uint64_t ino)
{
    struct htable_node *node = htable_first(&claims->files, hash_u64(ino)); /* a bijection */
    return node ? container_of(node, struct claimed, node) : NULL;
}

static void forget(struct claims *claims, struct claimed *file)
{
    assert(claims->count > file->count);
    claims->count -= file->count + 1;
    htable_remove(&claims->files, &file->node);
    list_remove(&file->link);
    mem_free(file->all);
    mem_free(file);
}

static void keep_at_most(struct claims *claims, uint32_t count)
{
    while (claims->count > count)
        forget(claims, list_first(&claims->by_use, struct claimed, link));
}

void claims_fini(struct claims *claims)
{
    keep_at_most(claims, 0);
    htable_fini(&claims->files);
}

void claims_end(struct claims *claims, uint64_t ino)
{
    struct claimed *file = find(claims, ino);
    if (file)
        forget(claims, file);
}

void claims_begin(struct claims *claims, uint64_t ino)
{
    struct claimed *file = mem_zalloc(sizeof *file);
    claims_end(claims, ino);
    htable_insert(&claims->files, &file->node, hash_u64(ino));
    list_push_back(&claims->by_use, &file->link);
    claims->count++;
    keep_at_most(claims, CLAIMS_MAX);
}

/* A new one has no bytes. */
static struct claim *own_claim(struct claims *claims, struct claimed *file, uint64_t session)
{
    for (uint32_t i = 0; i < file->count; i++) {
        if (file->all[i].session == session)
            return &file->all[i];
    }
    if ((file->count & (file->count - 1)) == 0) /* the room is a power of two */
        file->all = mem_realloc(file->all, MAX(2 * file->count, 1u) * sizeof file->all[0]);
    claims->count++;
    file->all[file->count] = (struct claim){.session = session};
    return &file->all[file->count++];
}

static bool is_free(const struct claimed *file, const struct claim *claim)
{
    for (uint32_t i = 0; i < file->count; i++) {
        const struct claim *other = &file->all[i];
        if (other->session != claim->session && other->from < claim->to && claim->from < other->to)
            return false;
    }
    return true;
}

static bool replace(struct claim *own, const struct claim *claim, bool is_granted)
{
    if (claim->number < own->number)
        return false; /* N3 */
    own->number = claim->number;
    if (is_granted)
        *own = *claim;
    else if (claim->from != own->from || claim->to <= own->to)
        own->from = own->to = 0; /* N4 */
    return is_granted;
}

bool claims_take(struct claims *claims, uint64_t ino, const struct claim *claim)
{
    struct claimed *file = find(claims, ino);
    if (!file)
        return PLANT(META_CLAIMS_FORGOTTEN); /* N1 */
    list_remove(&file->link);
    list_push_back(&claims->by_use, &file->link);
    const bool is_granted =
        replace(own_claim(claims, file, claim->session), claim, is_free(file, claim));
    keep_at_most(claims, CLAIMS_MAX);
    return is_granted;
}
