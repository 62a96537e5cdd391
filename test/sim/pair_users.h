/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PAIR_USERS_H
#define CFS_TEST_SIM_PAIR_USERS_H

/* Programs that change the same tree on two sites (theory in pair_users.c). In fibers of the pair's
 * host. The test sets pair, writers and bursts; all else begins as zero. */

#include "pair.h"

enum { PAIR_RECORDS_MAX = 4096 };

struct pair_record {
    uint32_t site;
    bool acknowledged;
    bool excused; /* a program has removed a name of a file that had it */
    bool found;
};

struct pair_user {
    struct pair_users *all;
    uint32_t site;
    struct client *client;
};

struct pair_users {
    struct pair *pair;
    uint32_t writers; /* sites that change the tree */
    bool bursts;      /* programs stay on one mount, so it gets directories and sends batches */
    bool rests;       /* they do nothing for now */
    bool stops;
    struct pair_user users[2];
    struct pair_record records[PAIR_RECORDS_MAX];
    uint32_t record_count;
    uint32_t fibers;
    uint32_t published; /* versions that readers have seen */
    uint32_t delegated; /* names that a mount has looked up in a directory delegated to it */
    uint32_t judged;    /* records that had to be there in the end */
    uint32_t reports;   /* inodes that tell of conflicts, in the end */
};

/* Make their directories on that site. */
may_yield void pair_users_prepare(struct pair_users *all, uint32_t site);
/* Start a reader and perhaps a writer on each site, those of site `first` first. */
void pair_users_start(struct pair_users *all, uint32_t first);
may_yield void pair_users_stop(struct pair_users *all);
/* After they have stopped and the feeds are empty. It fails the pair. */
may_yield void pair_users_judge(struct pair_users *all);

#endif
