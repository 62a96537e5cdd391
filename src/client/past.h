/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_PAST_H
#define CFS_CLIENT_PAST_H

/* Inodes as snapshots see them (theory in past.c). */

#include "base/bytes.h"
#include "base/htable.h"
#include "base/list.h"

struct client;
struct meta_call;

/* The inode number of a snapshot's inode stands for these. */
struct past_id {
    uint64_t ino;
    uint32_t volume;
    uint32_t snapshot; /* META_SNAPSHOTS: the list of all, in the volume's directory ino */
};

/* The numbers that a kernel holds, for the next process. All zero: none. */
enum { PASTS_MAX = 1 << 20 };
struct kept_past {
    uint64_t number; /* written last; 0: free */
    union {
        uint64_t holds;
        uint32_t next_free; /* its index + 1; 0: none */
    };
    struct past_id id;
};
struct kept_pasts {
    uint32_t top; /* no row beyond was ever used */
    uint32_t zero;
    struct kept_past rows[PASTS_MAX];
};

#define PASTS_IDLE_NS (600 * NS_PER_S) /* see the limits in past.c */
struct client_pasts {
    struct kept_pasts *kept; /* or NULL */
    uint32_t first_free;     /* of its rows below top: the index + 1; 0: none */
    struct htable rows;      /* struct past_row, by number */
    struct list used;        /* those that no kernel holds, the last one first */
};
void client_pasts_init(struct client_pasts *pasts);
/* Take over the numbers that an earlier process has left in kept, and keep them there from now on.
 * If it has left any, call this before a number is used. kept outlives the client. */
void client_pasts_keep(struct client *client, struct kept_pasts *kept);

/* Is that the number of a snapshot's inode? */
static inline bool client_is_past(uint64_t ino)
{
    return ino >> 63;
}
uint64_t client_past_number(struct client *client, const struct past_id *id);
/* What it stands for. False: it is not known any more. */
bool client_past_find(struct client *client, uint64_t number, struct past_id *ret_id);
/* How long its attributes, and the names in it, may be kept without asking. */
uint64_t client_past_keep_ns(const struct client *client, uint64_t number);
/* A kernel was told of the number, and keeps it until it has forgotten it as often. Of other
 * numbers, nothing is noted. */
void client_past_hold(struct client *client, uint64_t number);
void client_past_forget(struct client *client, uint64_t number, uint64_t holds);
/* The number under which servers know the inode; 0: not known any more. */
uint64_t client_past_ino(struct client *client, uint64_t ino);
/* If the name means the list of a volume's snapshots: its number, else 0. */
uint64_t client_past_list(struct client *client, uint64_t dir, struct slice name);

/* Before a request is sent: it names inodes as servers know them. 0, -ESTALE, -EROFS. changes: the
 * verb does. */
must_check int client_past_ask(struct client *client, struct meta_call *meta, bool changes);
/* After it: name them again as this client does. ino: that of the request before. */
void client_past_answered(struct client *client, struct meta_call *meta, uint64_t ino, int result);

#endif
