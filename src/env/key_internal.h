/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_KEY_INTERNAL_H
#define CFS_ENV_KEY_INTERNAL_H

#include "env/key.h"

/* A key of net_key_get, for the two implementations of the world. */
struct net_key {
    struct net_key *next; /* in reactor->named_keys */
    void *context;
    void *ring; /* the implementation's form of it */
    char text[];
};

/* Is new the same key as old, with a certificate that lasts longer? */
bool key_succeeds(const struct key_owner *new, const struct key_owner *old);

#endif
