/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_HEARD_H
#define CFS_SITE_HEARD_H

/* Turns and windows of the other site, from bytes that may be anything. Pure. */

#include "site/site_internal.h"

struct heard_turn {
    uint8_t *content;
    struct slice verdicts; /* in the content */
    struct offers offers;  /* with the other site's numbers of users */
};

/* Set turn and wants. The caller frees the content and the offers, also after an error.
 * -ERR_CORRUPT_WIRE. */
must_check int heard_turn(struct squeezer *squeezer, const struct wire_site_turn *head,
                          struct slice payload, struct heard_turn *turn, struct ino_set *wants);

/* Put the answer to req into room, which has so many bytes: SITE_WINDOW_BYTES at most. kinds says
 * for each piece what is to be stored: PACK_RAW, SITE_PIECE_ZERO, or nothing (SITE_PIECE_SAME).
 * -ERR_CORRUPT_WIRE. */
must_check int heard_window(struct squeezer *squeezer, const struct wire_site_read_req *req,
                            struct slice frames, uint8_t *room, uint32_t bytes,
                            int kinds[SITE_WINDOW_PIECES]);

#endif
