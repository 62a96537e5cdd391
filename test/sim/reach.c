/* SPDX-License-Identifier: MIT */
#include "reach.h"

#include <stdio.h>

/* Fewer runs may miss something by chance. */
enum { RUNS_CHOSEN = 4, RUNS_FOR_FEATURES = 20, RUNS_FOR_ALL = 1000 };

static const char *const texts[] = {
#define X(name, text) text,
    REACH_TABLE(X)
#undef X
};

void reach_add(struct reach_sums *sums, const struct reach *reach)
{
    sums->runs++;
    sums->all += reach->features == (1u << REACH_KINDS) - 1;
    for (uint32_t i = 0; i < REACH_KINDS; i++)
        sums->features[i] += reach->features >> i & 1;
    for (uint32_t i = 0; i < FAULT_KINDS; i++)
        sums->faults[i] += reach->faults >> i & 1;
}

bool reach_judge(const struct reach_sums *sums, bool is_chosen)
{
    const bool wants_features = sums->runs >= (is_chosen ? RUNS_CHOSEN : RUNS_FOR_FEATURES);
    bool is_good = sums->all > 0 || sums->runs < RUNS_FOR_ALL;
    for (uint32_t i = 0; i < REACH_KINDS; i++) {
        printf("%8llu seeds: %s\n", (unsigned long long)sums->features[i], texts[i]);
        is_good &= sums->features[i] > 0 || !wants_features;
    }
    printf("%8llu seeds: all of these at once\nseeds by damage:", (unsigned long long)sums->all);
    for (uint32_t i = 0; i < FAULT_KINDS; i++) {
        printf(" %s %llu", fault_name(i), (unsigned long long)sums->faults[i]);
        is_good &= sums->faults[i] > 0 || sums->runs < RUNS_FOR_ALL;
    }
    printf("\n%s", is_good ? "" : "FAILED: one of these counts is 0\n");
    return is_good;
}
