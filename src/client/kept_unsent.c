/* SPDX-License-Identifier: MIT */
/* What the kept memory has for servers (theory in kept.c). No client is needed to look. */
#include "client/kept.h"

void kept_unsent_add_runs(struct kept_unsent *unsent, const struct kept_run runs[KEPT_RUNS])
{
    for (const struct kept_run *run = runs; run < runs + KEPT_RUNS; run++) {
        unsent->any |= run->ino != 0;
        unsent->bytes += run->ino != 0 ? run->bytes : 0;
    }
}

struct kept_unsent kept_unsent(const struct client_kept *kept)
{
    struct kept_unsent unsent = {0};
    kept_unsent_add_runs(&unsent, kept->behind.runs);
    for (uint32_t i = 0; i < KEPT_BATCHES; i++)
        kept_unsent_add_batch(&unsent, &kept->steps.batches[i]);
    return unsent;
}

bool kept_has_unsent(const struct client_kept *kept)
{
    bool any = kept_unsent(kept).any;
    for (uint32_t i = 0; kept->mtime_any && i < KEPT_MTIMES; i++)
        any |= kept->mtimes[i].ino != 0;
    return any;
}
