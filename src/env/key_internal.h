/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_KEY_INTERNAL_H
#define CFS_ENV_KEY_INTERNAL_H

/* A key of net_key_get, for the two implementations of the world. */
struct net_key {
    struct net_key *next; /* in reactor->named_keys */
    void *context;
    void *ring; /* the implementation's form of it */
    char text[];
};

#endif
