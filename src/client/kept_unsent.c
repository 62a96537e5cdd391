/* SPDX-License-Identifier: MIT */
/* What the kept memory has for servers (theory in kept.c). No client is needed to look. */
#include "client/kept.h"

#include "base/hash.h"

struct kept_mtime *kept_mtime_row(struct client_kept *kept, uint64_t ino)
{
    const uint32_t first = (uint32_t)(hash_u64(ino) % KEPT_MTIMES);
    struct kept_mtime *spare = NULL;
    for (uint32_t i = 0; i < KEPT_MTIME_WAYS; i++) {
        struct kept_mtime *row = &kept->mtimes[(first + i) % KEPT_MTIMES];
        if (row->ino == ino)
            return row;
        if (row->ino == 0 && !spare)
            spare = row;
    }
    return spare ? spare : &kept->mtimes[first];
}

void kept_unsent_add_runs(struct kept_unsent *unsent, const struct kept_run runs[KEPT_RUNS])
{
    for (const struct kept_run *run = runs; run < runs + KEPT_RUNS; run++) {
        unsent->any |= run->ino != 0;
        unsent->bytes += run->ino != 0 ? run->bytes : 0;
    }
}

void kept_unsent_add_batch(struct kept_unsent *unsent, const struct kept_batch *batch)
{
    unsent->steps |= batch->group != 0 && batch->sent < batch->used;
    unsent->any |= unsent->steps;
}

void kept_unsent_add_times(struct kept_unsent *unsent, const struct kept_mtime rows[KEPT_MTIMES])
{
    for (uint32_t i = 0; i < KEPT_MTIMES; i++)
        unsent->times |= rows[i].ino != 0;
}

struct kept_unsent kept_unsent(const struct client_kept *kept)
{
    struct kept_unsent unsent = {0};
    kept_unsent_add_runs(&unsent, kept->behind.runs);
    for (uint32_t i = 0; i < KEPT_BATCHES; i++)
        kept_unsent_add_batch(&unsent, &kept->steps.batches[i]);
    if (kept->mtime_any)
        kept_unsent_add_times(&unsent, kept->mtimes);
    return unsent;
}

bool kept_has_unsent(const struct client_kept *kept)
{
    const struct kept_unsent unsent = kept_unsent(kept);
    return unsent.any || unsent.times;
}
