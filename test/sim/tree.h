/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_TREE_H
#define CFS_TEST_TREE_H

/* A small tree that changes at random, and that can be written down as text: names, attributes,
 * bytes. Two trees are alike if their texts are. */

#include "base/random.h"
#include "client/client.h"

enum { TREE_TEXT_BYTES = 256 << 10 };

struct tree {
    struct random *random;
    struct client *client; /* that looks and changes */
    uint64_t dir;          /* where it begins */
    const char *failed;    /* as CHECK sets them */
    int error;
    char *text;
    uint32_t used;
};

may_yield void tree_write_down(struct tree *run, uint64_t dir, char text[TREE_TEXT_BYTES]);
/* Change something. Which result does not matter if tree_is_fine. */
may_yield int tree_change(struct tree *run);
/* 0, or an error that says what is there. */
bool tree_is_fine(int result);

#endif
