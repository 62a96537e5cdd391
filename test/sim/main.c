/* SPDX-License-Identifier: MIT */
/* claudefs_sim: whole clusters with clients and damage, seed by seed (`./dev sim`).
 *
 * With --twice each seed runs again in a process whose heap lies elsewhere; the hashes over all
 * that happened must be equal. A failing seed is shown with the smallest scenario found that fails.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/hash.h"
#include "run.h"

#define SEED_MAX 1000000000000u /* of those that are drawn */

struct arguments {
    uint64_t seed;
    uint64_t seeds;   /* 0: until the minutes are over */
    double minutes;   /* 0: no limit */
    const char *kept; /* file of seeds */
    bool with_given;
    uint32_t with;   /* later loads that each seed has */
    uint32_t having; /* bits of faults: seeds without them are skipped */
    bool seed_given;
    bool twice;
    bool trace;
    bool quiet;
    bool shrink;
    bool small;
    bool upgrade;
    bool everything;
    struct scenario limits; /* of what a seed stands for: bits of faults and loads, counts */
};

struct totals {
    uint64_t seeds;
    uint64_t failed;
    uint64_t ops;
    uint64_t undecided;
    uint64_t longest_ns;
    double virtual_s;
    double cpu_s;
    struct reach_sums reach;
};

static const char usage[] =
    "usage: claudefs_sim [--seed S] [--seeds N] [--minutes M] [--twice] [--trace] [--quiet]\n"
    "\n"
    "Runs seeds S, S+1, ... (default: one, drawn at run time), each a cluster with clients and\n"
    "damage in virtual time. Exit status 1 if one failed; last line: N seeds, N failed.\n"
    "  --seeds N     how many\n"
    "  --minutes M   stop starting new ones after M minutes (alone: as many as fit)\n"
    "  --kept FILE   the seeds that stand at the beginning of the lines of a file\n"
    "  --twice       run each seed twice; both runs must be the same, event by event\n"
    "  --trace       print what happens, with virtual times\n"
    "  --quiet       print failures and totals only\n"
    "  --small       on disks that get full\n"
    "  --upgrade     from the version before: node by node, back, again, and finalize\n"
    "  --everything  two sites with buckets, packs, snapshots, leases and an upgrade. It counts\n"
    "                what was at work; a batch fails if something never was\n"
    "  --shrink      look for a smaller scenario of a failing seed that fails, too\n"
    "  --with LIST   of the later loads (readers, tail, users, stranger, mounts, locks, copies,\n"
    "                snapshots, trash, packs, streams, split, misses)\n"
    "                these, or none, whatever a seed stands for\n"
    "  --having LIST skip the seeds that lack one of these kinds of damage: BLACKOUT,JOIN\n"
    "  --faults LIST, --loads LIST, --episodes N, --clients N, --ops N\n"
    "                no more than that of what a seed stands for\n";

static double now_s(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* ---- one seed ----------------------------------------------------------------------------- */

static void narrow(struct scenario *scenario, const struct scenario *limits)
{
    scenario->faults &= limits->faults;
    scenario->loads &= limits->loads;
    scenario->episodes = MIN(scenario->episodes, limits->episodes);
    scenario->clients = MIN(scenario->clients, limits->clients);
    scenario->ops = MIN(scenario->ops, limits->ops);
}

static void explain(const struct arguments *arguments, struct scenario *scenario)
{
    scenario_print(scenario);
    char kind[32];
    (void)snprintf(kind, sizeof kind, "%s%s", scenario->small ? " --small" : "",
                   scenario->everything ? " --everything"
                   : scenario->upgrade  ? " --upgrade"
                                        : "");
    printf("replay: ./dev sim --seed %llu%s", (unsigned long long)scenario->seed, kind);
    if (arguments->with_given)
        scenario_print_with(scenario);
    printf(" --trace\n");
    if (!arguments->shrink)
        return;
    run_shrink(scenario);
    printf("smaller: ./dev sim --seed %llu%s --episodes %u --clients %u --ops %u",
           (unsigned long long)scenario->seed, kind, scenario->episodes, scenario->clients,
           scenario->ops);
    if (arguments->with_given)
        scenario_print_with(scenario);
    scenario_print_lists(scenario);
    printf(" --trace\n");
}

static void run_seed(const struct arguments *arguments, uint64_t seed, struct totals *totals)
{
    struct scenario scenario;
    struct world_result result, again;
    scenario_make(seed, &scenario);
    if (arguments->small)
        scenario_make_small(&scenario);
    if (arguments->upgrade)
        scenario_make_upgrade(&scenario);
    if (arguments->everything)
        scenario_make_everything(&scenario);
    if (arguments->with_given)
        scenario_choose(&scenario, arguments->with);
    if (arguments->having & ~scenario.faults)
        return;
    narrow(&scenario, &arguments->limits);
    if (arguments->trace)
        scenario_print(&scenario);
    double cpu_s = run_scenario(&scenario, arguments->trace ? RUN_TRACE : 0, &result);
    if (!result.failed && arguments->twice) {
        (void)run_scenario(&scenario, RUN_SHIFTED, &again);
        if (again.hash != result.hash) {
            printf("two runs differ: trace hash %016llx and %016llx\n",
                   (unsigned long long)result.hash, (unsigned long long)again.hash);
            result.failed = true;
        }
    }
    totals->seeds++;
    totals->failed += result.failed;
    totals->ops += result.ops;
    totals->undecided += result.undecided;
    totals->longest_ns = MAX(totals->longest_ns, result.longest_ns);
    totals->virtual_s += (double)result.virtual_ns / 1e9;
    totals->cpu_s += cpu_s;
    reach_add(&totals->reach, &result.reach);
    if (result.failed || !arguments->quiet)
        printf("%s seed %llu: %.1f s in %.2f s of CPU, %llu operations, the longest %.2f s, "
               "hash %016llx\n",
               result.failed ? "FAILED" : "ok", (unsigned long long)seed,
               (double)result.virtual_ns / 1e9, cpu_s, (unsigned long long)result.ops,
               (double)result.longest_ns / 1e9, (unsigned long long)result.hash);
    if (result.failed)
        explain(arguments, &scenario);
}

/* ---- arguments ---------------------------------------------------------------------------- */

[[noreturn]] static void refuse(const char *what)
{
    fprintf(stderr, "claudefs_sim: %s\n%s", what, usage);
    exit(64);
}

static double number_of(int argc, char **argv, int *at)
{
    char *end;
    if (++*at >= argc)
        refuse("a number is missing");
    double value = strtod(argv[*at], &end);
    if (*end || end == argv[*at] || value < 0)
        refuse("not a number");
    return value;
}

/* Is it one of the options that narrow? */
static bool parse_limit(int argc, char **argv, int *at, struct scenario *limits)
{
    const char *option = argv[*at];
    bool faults = strcmp(option, "--faults") == 0;
    if (faults || strcmp(option, "--loads") == 0) {
        if (++*at >= argc ||
            !scenario_parse_list(argv[*at], faults, faults ? &limits->faults : &limits->loads))
            refuse("no such kind of damage or load");
    } else if (strcmp(option, "--episodes") == 0) {
        limits->episodes = (uint32_t)number_of(argc, argv, at);
    } else if (strcmp(option, "--clients") == 0) {
        limits->clients = (uint32_t)number_of(argc, argv, at);
    } else if (strcmp(option, "--ops") == 0) {
        limits->ops = (uint32_t)number_of(argc, argv, at);
    } else {
        return false;
    }
    return true;
}

static void parse(int argc, char **argv, struct arguments *arguments)
{
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--seed") == 0) {
            arguments->seed = (uint64_t)number_of(argc, argv, &i);
            arguments->seed_given = true;
        } else if (strcmp(argv[i], "--seeds") == 0) {
            arguments->seeds = (uint64_t)number_of(argc, argv, &i);
        } else if (strcmp(argv[i], "--minutes") == 0) {
            arguments->minutes = number_of(argc, argv, &i);
        } else if (strcmp(argv[i], "--kept") == 0) {
            arguments->kept = ++i < argc ? argv[i] : NULL;
            if (!arguments->kept)
                refuse("a file is missing");
        } else if (strcmp(argv[i], "--with") == 0) {
            arguments->with_given = true;
            if (++i >= argc || !scenario_parse_list(argv[i], false, &arguments->with))
                refuse("no such load");
        } else if (strcmp(argv[i], "--having") == 0) {
            if (++i >= argc || !scenario_parse_list(argv[i], true, &arguments->having))
                refuse("no such kind of damage");
        } else if (strcmp(argv[i], "--twice") == 0) {
            arguments->twice = true;
        } else if (strcmp(argv[i], "--trace") == 0) {
            arguments->trace = true;
        } else if (strcmp(argv[i], "--quiet") == 0) {
            arguments->quiet = true;
        } else if (strcmp(argv[i], "--small") == 0) {
            arguments->small = true;
        } else if (strcmp(argv[i], "--upgrade") == 0) {
            arguments->upgrade = true;
        } else if (strcmp(argv[i], "--everything") == 0) {
            arguments->everything = true;
        } else if (strcmp(argv[i], "--shrink") == 0) {
            arguments->shrink = true;
        } else if (parse_limit(argc, argv, &i, &arguments->limits)) {
            continue;
        } else if (strcmp(argv[i], "--help") == 0) {
            fputs(usage, stdout);
            exit(0);
        } else {
            refuse("unknown argument");
        }
    }
    if (arguments->everything && arguments->small)
        refuse("--everything has no small disks");
    if (!arguments->seed_given) /* two batches that begin at once get different ones */
        arguments->seed = hash_u64((uint64_t)time(NULL) << 32 | (uint64_t)getpid()) % SEED_MAX;
    if (arguments->seeds == 0 && arguments->minutes == 0)
        arguments->seeds = 1;
}

/* What once failed: lines "SEED  what the bug was" or "SEED +LOADS  what the bug was", and
 * comments. */
static void run_kept(const struct arguments *arguments, struct totals *totals)
{
    char line[512], loads[64];
    unsigned long long seed;
    FILE *file = fopen(arguments->kept, "r");
    if (!file) {
        fprintf(stderr, "claudefs_sim: %s: %s\n", arguments->kept, strerror(errno));
        exit(66);
    }
    while (fgets(line, sizeof line, file)) {
        struct arguments mine = *arguments;
        int found = sscanf(line, "%llu +%63s", &seed, loads);
        mine.with_given = true;
        mine.with = 0;
        if (found == 2 && !scenario_parse_list(loads, false, &mine.with))
            refuse("no such load in the file of seeds");
        if (found >= 1)
            run_seed(&mine, seed, totals);
    }
    fclose(file);
}

static void run_range(const struct arguments *arguments, struct totals *totals)
{
    double end_s = now_s() + arguments->minutes * 60;
    for (uint64_t i = 0; arguments->seeds == 0 || i < arguments->seeds; i++) {
        if (arguments->minutes > 0 && now_s() > end_s)
            break;
        run_seed(arguments, arguments->seed + i, totals);
    }
}

int main(int argc, char **argv)
{
    struct arguments arguments = {.limits = {.faults = UINT32_MAX,
                                             .loads = UINT32_MAX,
                                             .episodes = UINT32_MAX,
                                             .clients = UINT32_MAX,
                                             .ops = UINT32_MAX}};
    struct totals totals = {0};
    parse(argc, argv, &arguments);
    if (arguments.kept)
        run_kept(&arguments, &totals);
    else
        run_range(&arguments, &totals);
    if (arguments.having && totals.seeds == 0)
        refuse("no seed had that damage: give more --seeds, or --minutes");
    const bool has_reached = !arguments.everything || totals.seeds == 1 || arguments.having ||
                             reach_judge(&totals.reach, arguments.seed_given);
    if (!arguments.kept && !arguments.seed_given)
        printf("the first seed was %llu\n", (unsigned long long)arguments.seed);
    printf("%.0f s of virtual time in %.1f s of CPU: %.0f times as fast; %llu operations, the "
           "longest %.2f s; %llu histories too hard to judge\n",
           totals.virtual_s, totals.cpu_s, totals.virtual_s / MAX(totals.cpu_s, 1e-9),
           (unsigned long long)totals.ops, (double)totals.longest_ns / 1e9,
           (unsigned long long)totals.undecided);
    printf("%llu seeds, %llu failed\n", (unsigned long long)totals.seeds,
           (unsigned long long)totals.failed);
    return totals.failed > 0 || !has_reached;
}
