/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_HELD_H
#define CFS_CLIENT_HELD_H

/* What we hold of a file: its write lease, and the right to keep its bytes (theory in held.c). */

#include "client/turn.h"
#include "env/env.h"
#include "format/wire_meta.h"

struct client_inode;
struct client_file;
struct meta_call;

enum client_writer { CLIENT_READS_ONLY, CLIENT_SHARES_WRITES, CLIENT_WRITES_ALONE };

/* The bytes of a call in parts under a shared write lease (part.c). */
struct client_claim {
    uint64_t from;
    uint64_t next; /* where its next part begins */
    uint64_t to;   /* 0: there is no such call */
    bool grows;    /* nobody knows where the call ends */
};

struct client_held {
    enum client_writer writer;
    uint64_t writer_ns;    /* when the server said so last: it is good for META_LEASE_NS */
    uint64_t version;      /* of the map by which we acted then (H22) */
    uint64_t ahead;        /* where there are quotas: we may write so far without asking */
    uint64_t grown_to;     /* a size that an adapter may lack; 0: none (K7 in known.c) */
    uint64_t timed_ns;     /* the last write under this lease that has set the times; 0: none */
    uint64_t pages_change; /* of the file when we last got the right to pages, */
    uint32_t pages_life; /* and the life of its group: in another one, the number may come again */
    bool pages;          /* what an adapter caches is true */
    bool grew;           /* we have made it longer without the write lease (K7, too) */
    bool shrank;         /* an adapter may take it for longer than it is (K7, too) */
    bool paged;          /* client_pages_read */
    bool latched;        /* client_latch */
    bool drops_for_writer; /* pages, for a recall of the write lease */
    uint64_t given_up_ns;  /* when a recall last took the write lease */
    uint32_t lent;         /* those of the users that are the adapter's */
    uint32_t sheds;        /* drops of pages that were good without the write lease */
    uint32_t recalls;      /* being served; */
    uint32_t page_recalls; /* of them, those of pages, */
    uint32_t drains;       /* those that let nobody begin to use it, */
    uint32_t ends;         /* and those about to be answered: nobody uses it any more */
    uint32_t users;        /* reads and writes under way, */
    uint32_t asks;         /* and those that wait for the write lease; */
    uint32_t agains;       /* those of them that had it, and are users, too */
    uint32_t unsettled;    /* requests of an earlier process that write here (P5 in kept.c), */
    uint32_t heirs;        /* and those of them that are users */
    uint32_t renewals;     /* how often such a one got it again, ever */
    struct list writes;
    uint64_t write_count;
    const struct client_file *part_of; /* whose call may have another part; or NULL */
    uint64_t part_number;              /* of the write that has said so last */
    uint64_t parts_ended;              /* no part follows the writes up to this number */
    uint64_t part_ns;                  /* when its last part has ended */
    uint64_t wanted_ns;                /* since when a recall waits for that call; or 0 */
    uint32_t caller;                   /* client_part_by */
    bool has_appended;                 /* client_has_appended */
    struct client_claim claim;
    struct client_turn turn;
    struct waitq wait;
};

/* A write under way. */
struct held_write {
    struct list link; /* in held->writes, in order of arrival */
    uint64_t offset;
    uint64_t end;
    uint64_t number;
};
void held_write_begins(struct client_inode *inode, struct held_write *write, uint64_t offset,
                       uint32_t bytes);
void held_write_ends(struct client_inode *inode, struct held_write *write);

void held_init(struct client_held *held);
/* The client was fenced: it has no write lease any more. context: the client. */
void held_void(void *context);
/* A new map has come. A cold start may have lost write leases. */
void held_map_changed(struct client *client);
/* An answer to a question sent at asked_ns says what we hold. */
void held_learn(struct client_inode *inode, const struct meta_call *meta, uint64_t asked_ns);
/* Before writes: get the write lease, alone if need be, and use it until held_give. 0, or errors of
 * client_call; -EIO: others were faster until the deadline. */
may_yield must_check int held_take_writer(struct client_inode *inode, bool alone);
/* The write lease was taken from us while we use it: get it again. The same results. */
may_yield must_check int held_again(struct client_inode *inode, bool alone);
/* Is there room for a write up to end, or does nobody count? Who has the write lease asks first if
 * there may be none: 0, -EDQUOT, errors of client_call. */
bool held_has_room(const struct client_inode *inode, uint64_t end);
may_yield must_check int held_take_room(struct client_inode *inode, uint64_t end);
/* Do we have the write lease alone, and does nobody want it? */
bool held_alone(const struct client_inode *inode);
/* Do we have the write lease, alone or with others? Also while it is being recalled. */
bool held_writes(const struct client_inode *inode);
/* Flags by which a request for the write lease does not wait for a recall that waits for us. */
uint32_t held_hurry_flags(const struct client_inode *inode);
/* Is the file at least as long as we know? Those who share the write lease only make it longer. */
bool held_size(const struct client_inode *inode);
/* Before an adapter is given bytes of [offset, end) that it may cache. The same results. */
may_yield must_check int held_take_pages(struct client_file *file, uint64_t offset, uint64_t end);
/* Use what we hold, or do not hold, without waiting; for the end of something that used it. */
void held_use(struct client_inode *inode);
void held_give(struct client_inode *inode);
/* An earlier process had the file open. Nobody knows what it has held, but for in_parts (H30). */
void held_inherit(struct client_file *file, uint32_t in_parts, uint32_t caller);
/* A write of an earlier process may still arrive, until held_settle. uses: a recall waits (H21). */
void held_unsettle(struct client_inode *inode, bool uses);
void held_settle(struct client_inode *inode, bool uses);
/* From now on another part of a call by this file may follow. NULL: none may. */
void held_set_part(struct client_inode *inode, const struct client_file *file);
/* META_WRITER if a question must not recall the write lease that we share (H31); or 0. */
uint32_t held_part_flags(const struct client_inode *inode);
/* The file is open for reading and writing now: pages are good only under the write lease. */
void held_mixes(struct client_file *file);
/* A file is closed. was_mixed: it was the last one open for reading and writing. Give back the
 * write lease if nobody needs it, with what was kept back. 0 or errors of client_call. */
may_yield must_check int held_end(struct client_inode *inode, bool was_mixed);
/* May an adapter go on with the bytes that it has cached? */
bool held_pages_last(const struct client_inode *inode);
/* A server has granted pages, with the attributes that the inode has now. */
void held_get_pages(struct client_inode *inode);
/* A server recalls it. 0; -ERR_BUSY: not yet, ask again. */
may_yield must_check int held_recall(struct client_inode *inode, const struct wire_recall_req *req);

#endif
