/* SPDX-License-Identifier: MIT */
#include "scenario.h"

#include <stdio.h>
#include <string.h>

#include "base/random.h"
#include "base/defs.h"

static const char *const fault_names[] = {
#define X(name, chance, text) #name,
    FAULT_TABLE(X)
#undef X
};

static const uint32_t fault_chances[] = {
#define X(name, chance, text) chance,
    FAULT_TABLE(X)
#undef X
};

static const char *const load_names[] = {
    "names",     "files", "append", "scratch",  "durable", "fill",   "entries",
    "readers",   "tail",  "users",  "stranger", "mounts",  "locks",  "copies",
    "snapshots", "trash", "packs",  "streams",  "split",   "misses", "tier"};

/* The later loads that seeds stand for: 1u << LOAD_... | ... */
static const uint32_t later_loads =
    1u << LOAD_READERS | 1u << LOAD_TAIL | 1u << LOAD_USERS | 1u << LOAD_STRANGER |
    1u << LOAD_MOUNTS | 1u << LOAD_LOCKS | 1u << LOAD_COPIES | 1u << LOAD_SNAPSHOTS |
    1u << LOAD_TRASH | 1u << LOAD_PACKS | 1u << LOAD_STREAMS | 1u << LOAD_SPLIT | 1u << LOAD_MISSES;
static const uint32_t blackout_loads = 1u << LOAD_SPLIT | 1u << LOAD_MISSES; /* of these */

/* A mount that is fenced loses its last steps, and the histories of names do not allow that.
 * delegation_test.c has such mounts. */
static const uint32_t fence_nobody = 1u << FAULT_CRASH | 1u << FAULT_JOIN | 1u << FAULT_DRAIN |
                                     1u << FAULT_SLOW_DISK | 1u << FAULT_MEMORY |
                                     1u << FAULT_BUCKET;

enum property {
    NODES,
    COPIES,
    CLIENTS,
    OPS,
    EPISODES,
    THINK,
    BLACKOUTS,
    SECOND_SITE,
    DIRECT,
    DELEGATES,
    FAULT_FIRST = 100,
    LOAD_FIRST = 200
};

const char *fault_name(enum fault_kind kind)
{
    return fault_names[kind];
}

/* Below bound. Each property has a sequence of its own: a new one changes none of the others. */
static uint32_t draw(uint64_t seed, enum property property, uint32_t bound)
{
    struct random random;
    random_init(&random, hash_u64(seed) + property);
    return (uint32_t)random_below(&random, bound);
}

/* Only programs with a kernel go on while their daemon stops. So FREEZE comes with LOAD_MOUNTS, and
 * seeds kept from before it keep their meaning. */
static void match_freeze(struct scenario *scenario)
{
    bool mounts = scenario->loads & (1u << LOAD_MOUNTS);
    bool drawn =
        draw(scenario->seed, FAULT_FIRST + (int)FAULT_FREEZE, 16) < fault_chances[FAULT_FREEZE];
    scenario->faults &= ~(1u << FAULT_FREEZE);
    if (mounts && drawn)
        scenario->faults |= 1u << FAULT_FREEZE;
}

void scenario_make(uint64_t seed, struct scenario *ret_scenario)
{
    struct scenario scenario = {.seed = seed};
    uint32_t size = draw(seed, NODES, 10);
    scenario.nodes = size < 7 ? 3 : size < 9 ? 4 : 5;
    scenario.copies = draw(seed, COPIES, 4) ? 2 : 3;
    scenario.clients = 2 + draw(seed, CLIENTS, SCENARIO_CLIENTS_MAX - 1);
    for (uint32_t i = 0; i < FAULT_KINDS; i++) {
        if (draw(seed, FAULT_FIRST + i, 16) < fault_chances[i])
            scenario.faults |= 1u << i;
    }
    for (uint32_t i = 0; i < LOAD_FILL; i++) {
        if (draw(seed, LOAD_FIRST + i, 2))
            scenario.loads |= 1u << i;
    }
    scenario.blackouts = draw(seed, BLACKOUTS, 6) == 0;
    if (scenario.blackouts) {
        scenario.faults |= 1u << FAULT_BLACKOUT;
        scenario.loads =
            1u << LOAD_DURABLE | (scenario.loads & (1u << LOAD_NAMES | 1u << LOAD_FILES));
        if (scenario.loads == 1u << LOAD_DURABLE)
            scenario.loads |= 1u << LOAD_ENTRIES;
    }
    if (scenario.loads == 0)
        scenario.loads = 1u << LOAD_NAMES;
    for (uint32_t i = LOAD_READERS; i < LOAD_TIER; i++) {
        if ((!scenario.blackouts || blackout_loads & 1u << i) && draw(seed, LOAD_FIRST + i, 2))
            scenario.loads |= 1u << i;
    }
    if (!(scenario.loads & 1u << LOAD_PACKS))
        scenario.loads &= ~(1u << LOAD_STREAMS);
    match_freeze(&scenario);
    scenario.ops = 30 + draw(seed, OPS, 120);
    scenario.episodes = draw(seed, EPISODES, 6);
    if (scenario.blackouts)
        scenario.episodes = MAX(scenario.episodes, 2u);
    scenario.think_ns = NS_PER_MS << draw(seed, THINK, 7);
    *ret_scenario = scenario;
}

void scenario_choose(struct scenario *scenario, uint32_t loads)
{
    scenario->loads &= ~later_loads;
    scenario->loads |= loads & (scenario->blackouts ? blackout_loads : later_loads);
    match_freeze(scenario);
}

void scenario_make_small(struct scenario *scenario)
{
    scenario->small = true;
    scenario->blackouts = false;
    scenario->nodes = scenario->copies = 3; /* nobody has room to take over what another had */
    scenario->faults &= ~(1u << FAULT_LOST | 1u << FAULT_DRAIN | 1u << FAULT_DISK_LIES |
                          1u << FAULT_JOIN | 1u << FAULT_BLACKOUT);
    scenario->loads |= 1u << LOAD_FILL;
}

void scenario_make_upgrade(struct scenario *scenario)
{
    scenario->upgrade = true;
    scenario->ops = MAX(scenario->ops, 100u); /* some for each step */
    scenario->episodes = MAX(scenario->episodes, 3u);
}

void scenario_make_everything(struct scenario *scenario)
{
    scenario_make_upgrade(scenario);
    scenario->everything = true;
    /* It has two clusters and many loads. So each part is smaller, and more seeds fit. */
    scenario->is_direct = draw(scenario->seed, DIRECT, 4) > 0;
    scenario->nodes = MIN(scenario->nodes, 4u);
    scenario->clients = 2 + (draw(scenario->seed, CLIENTS, 4) == 0);
    scenario->ops = 16 + draw(scenario->seed, OPS, 24);
    scenario->loads |= 1u << LOAD_FILES | 1u << LOAD_PACKS | 1u << LOAD_TIER;
    if (!scenario->blackouts)
        scenario->loads |= 1u << LOAD_MOUNTS | 1u << LOAD_SNAPSHOTS;
    if (draw(scenario->seed, FAULT_FIRST + (int)FAULT_BUCKET, 4))
        scenario->faults |= 1u << FAULT_BUCKET;
    match_freeze(scenario);
    if (!scenario->blackouts && draw(scenario->seed, DELEGATES, 6) == 0)
        scenario->faults &= fence_nobody;
}

bool scenario_delegates(const struct scenario *scenario)
{
    return !(scenario->faults & ~fence_nobody);
}

void scenario_make_second(const struct scenario *first, struct scenario *ret_second)
{
    /* These make no name that the first site has, and look at none. */
    const uint32_t own = 1u << LOAD_SCRATCH | 1u << LOAD_COPIES | 1u << LOAD_TRASH |
                         1u << LOAD_PACKS | 1u << LOAD_STREAMS | 1u << LOAD_TIER;
    struct scenario second;
    scenario_make(hash_u64(first->seed) + SECOND_SITE, &second);
    scenario_make_everything(&second);
    second.clients = 1;
    second.ops = first->ops;
    second.episodes = MIN(second.episodes, first->episodes);
    second.upgrade = draw(first->seed, SECOND_SITE, 3) == 0;
    second.loads = (second.loads & own) | (first->loads & 1u << LOAD_MISSES);
    second.faults &= ~(1u << FAULT_SLOW_NET | 1u << FAULT_FREEZE); /* one network; no kernel */
    *ret_second = second;
}

static void print_one(const struct scenario *scenario)
{
    printf("seed %llu: %u nodes, %u copies, %u clients, %u operations each, think %.0f ms,",
           (unsigned long long)scenario->seed, scenario->nodes, scenario->copies, scenario->clients,
           scenario->ops, (double)scenario->think_ns / 1e6);
    for (uint32_t i = 0; i < LOAD_KINDS; i++) {
        if (scenario->loads & (1u << i))
            printf(" %s", load_names[i]);
    }
    printf("%s%s, %u episodes of", scenario->small ? ", small disks" : "",
           scenario->upgrade ? ", an upgrade" : "", scenario->episodes);
    for (uint32_t i = 0; i < FAULT_KINDS; i++) {
        if (scenario->faults & (1u << i))
            printf(" %s", fault_names[i]);
    }
    printf("\n");
}

void scenario_print(const struct scenario *scenario)
{
    struct scenario second;
    print_one(scenario);
    if (!scenario->everything)
        return;
    scenario_make_second(scenario, &second);
    printf("second site, as ");
    print_one(&second);
}

static void print_list(const char *option, const char *const *names, uint32_t count, uint32_t bits)
{
    const char *before = "";
    printf(" %s ", option);
    for (uint32_t i = 0; i < count; i++) {
        if (bits & (1u << i)) {
            printf("%s%s", before, names[i]);
            before = ",";
        }
    }
    if (!*before)
        printf("none");
}

void scenario_print_lists(const struct scenario *scenario)
{
    print_list("--faults", fault_names, FAULT_KINDS, scenario->faults);
    print_list("--loads", load_names, LOAD_KINDS, scenario->loads);
}

void scenario_print_with(const struct scenario *scenario)
{
    print_list("--with", load_names, LOAD_KINDS, scenario->loads & later_loads);
}

bool scenario_parse_list(const char *list, bool faults, uint32_t *ret_bits)
{
    const char *const *names = faults ? fault_names : load_names;
    uint32_t count = faults ? (uint32_t)FAULT_KINDS : (uint32_t)LOAD_KINDS;
    *ret_bits = 0;
    if (strcmp(list, "none") == 0)
        return true;
    while (*list) {
        size_t bytes = strcspn(list, ",");
        uint32_t found = 0;
        while (found < count &&
               (strlen(names[found]) != bytes || memcmp(list, names[found], bytes) != 0))
            found++;
        if (found == count)
            return false;
        *ret_bits |= 1u << found;
        list += bytes + (list[bytes] == ',');
    }
    return true;
}
