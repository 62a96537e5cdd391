/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_DIRTY_H
#define CFS_CLIENT_DIRTY_H

/* What an fsync has to cover, also after the file was closed (theory in dirty.c). */

#include <stdint.h>

#include "base/defs.h"
#include "base/htable.h"
#include "format/log_position.h"

struct client;
struct map_ask;
struct client_inode;

/* An answer that cannot be read: the change may lie anywhere. */
#define CLIENT_END_UNKNOWN ((struct log_position){.seq = UINT64_MAX, .epoch = UINT32_MAX})

/* Changes of an inode in one group that may not be durable. */
struct client_dirty {
    uint64_t last; /* the newest one's number (client.changes) */
    uint32_t group;
    uint32_t life;           /* of the group's memory that the oldest belongs to (cold starts) */
    struct log_position end; /* none of them lies behind it in the group's log */
};

/* What is known of a group's flushes. */
struct client_flushed {
    uint64_t covers;      /* acknowledged changes up to this number are durable, */
    uint32_t cold_starts; /* if they were made in this life of the group's memory */
    bool asking;
};

/* What client_sync_all has to cover and to report (D5). */
struct client_unsynced {
    struct htable rows; /* by group: the changes of all inodes */
    uint64_t losses;    /* ever, */
    uint64_t told;      /* and those that it has reported */
};

/* The group's number of cold starts, as the client's map has it (map_format.h). */
uint32_t client_cold_starts(struct client *client, uint32_t group);
/* The life of the group's memory that a change belongs to: the present one, if the change survived
 * the last cold start. */
uint32_t client_dirty_life(struct client *client, uint32_t group, uint32_t life,
                           const struct log_position *end);
/* Note an acknowledged change, which an fsync of the inode has to cover. end: from the answer. */
void client_dirty_note(struct client_inode *inode, const struct map_ask *call,
                       const struct log_position *end);
/* The group answered a flush in the given life; client->changes was covers when the flush was asked
 * for. True: changes of the inode may be lost, and the caller has to report it. */
must_check bool client_dirty_flushed(struct client_inode *inode, uint32_t group, uint64_t covers,
                                     uint32_t cold_starts);
/* An fsync failed, and so has reported an error for all changes up to covers. */
void client_dirty_told(struct client_inode *inode, uint64_t covers);
/* Have each group flush that has changes of any inode. A loss is counted, and is no error. Errors
 * as client_call. */
may_yield must_check int client_dirty_flush(struct client *client);
/* The last reference is gone, and the inode is dirty or has a loss that nobody has heard of
 * (loss.c). It may be freed from now on. */
void client_linger(struct client_inode *inode);
/* The inode is used again. Harmless if it does not linger. */
void client_linger_end(struct client_inode *inode);
/* Wait until another inode may linger, for a few seconds at most. */
may_yield void client_linger_room(struct client *client);
/* Fiber: has groups flush what was changed, and forgets closed inodes. */
may_yield void client_linger_fiber(void *arg);
/* When it returns >= 0, all that the group had acknowledged is durable. Errors as client_call.
 * ret_cold_starts: the group's, when it answered. */
may_yield must_check int client_sync_group(struct client *client, uint32_t group,
                                           uint32_t *ret_cold_starts);

#endif
