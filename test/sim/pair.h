/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PAIR_H
#define CFS_TEST_SIM_PAIR_H

/* Two sites in one simulated world, and a third one that can take the place of either. The test
 * runs on one host, which is near to all of them, and has two clients of each. */

#include "base/random.h"
#include "cluster.h"
#include "site/admin.h"
#include "site/report.h"

enum { PAIR_SITES = 3, PAIR_NODES = 3, PAIR_MOUNTS = 2, PAIR_PATH_MAX = 1024 };

struct pair_site {
    struct cluster *cluster;
    struct client *mounts[PAIR_MOUNTS];
    uint32_t blackouts;
    bool is_left_alone; /* pair_hold starts none of its nodes */
};

struct pair {
    uint64_t seed;
    struct random random;
    struct sim *sim;
    struct sim_node *host;
    struct cluster clusters[PAIR_SITES]; /* those that pair_run starts */
    struct pair_site all[PAIR_SITES];
    struct pair_site *sites[2]; /* that are joined now */
    uint32_t site_count;
    const char *unread; /* NULL, or how the paths begin whose bytes are not compared */
    bool clocks_jump;   /* by hours, also on most servers of a site */
    bool done;
    bool failed;
};

extern const struct client_cred pair_root;

/* Start so many sites, and run fn(pair) in a fiber; it calls pair_connect first. At its end the
 * disks of both sites are checked. pair is the first member of what the test keeps. */
bool pair_run(struct pair *pair, uint64_t seed, uint32_t site_count, fiber_fn fn);
/* The same with two sites, of which the first is made by the version before. */
bool pair_run_mixed(struct pair *pair, uint64_t seed, fiber_fn fn);
/* main() of a test that is pair_run with two sites. The rest is as for cluster_test_main. */
int pair_test_main(int argc, char **argv, uint64_t usual, struct pair *pair, fiber_fn fn);
/* Make the host and the line, outside of fibers. pair_run does that. */
void pair_make_host(struct pair *pair);
may_yield void pair_connect(struct pair *pair);
/* sites[1 - inviter] joins sites[inviter]. */
may_yield void pair_join(struct pair *pair, uint32_t inviter);
void pair_fail(struct pair *pair, const char *format, ...) printf_like(2, 3);
/* Fail if the result is an error. Returns whether it is none. */
bool pair_check(struct pair *pair, int result, const char *what);
#define PAIR_CHECK(pair, call) pair_check(pair, call, #call)
#define PAIR_EXPECT(pair, condition)                                                               \
    ((condition) ? (void)0 : pair_fail(pair, "%s: %s", __func__, #condition))

uint32_t pair_below(struct pair *pair, uint32_t bound);

/* Cut or heal the line from one site to the other. */
void pair_cut(struct pair *pair, uint32_t from, bool on);
void pair_cut_both(struct pair *pair, bool on);
enum pair_line {
    PAIR_LINE_SLOW,
    PAIR_LINE_CUT,
    PAIR_LINE_CUT_TOO, /* so it is drawn twice as often */
    PAIR_LINE_ONE_WAY,
    PAIR_LINE_FLAPS, /* for some seconds, in the call */
    PAIR_LINE_WELL,
};
/* The delay stays until the next call, and a cut until it is healed. from: a site. */
may_yield void pair_harm_line(struct pair *pair, enum pair_line how, uint32_t from);
/* Sleep; start nodes again that have ended, or were told to. */
may_yield void pair_hold(struct pair *pair, uint64_t duration_ns);
/* Wait until both feeds are empty. Fails the run if that takes ten minutes. */
may_yield void pair_settle(struct pair *pair);

/* Call fn for all that is below the root: names ascending, a directory before its entries. */
typedef may_yield void (*pair_visit_fn)(void *context, struct client *client, const char *path,
                                        const struct wire_attr *attr);
may_yield void pair_walk(struct pair *pair, struct client *client, pair_visit_fn fn, void *context);
/* All bytes of a file, with a zero behind them; free(3) them. NULL: an error. */
may_yield char *pair_read(struct client *client, uint64_t ino, uint64_t *ret_bytes);
may_yield int pair_write(struct client_file *file, uint64_t offset, struct slice bytes,
                         bool appends);
/* A line for each name below the directory, with numbers, attributes and a hash of the bytes.
 * free(3) it. */
may_yield char *pair_describe(struct pair *pair, struct client *client, uint64_t dir);
/* Fail with `what` and the first line in which two such texts differ. */
void pair_expect_same(struct pair *pair, const char *one, const char *other, const char *what);
/* Fail unless both trees are equal: names, numbers, attributes, bytes. */
may_yield void pair_compare(struct pair *pair);

#endif
