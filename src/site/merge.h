/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_MERGE_H
#define CFS_SITE_MERGE_H

/* What the files of the merge share (theory in merge.c). */

#include "site/site_internal.h"

/* What the functions here return, beside errors. -ERR_CHANGED: look again. */
enum merge_result {
    MERGE_NEXT = 0, /* this aspect of the offer needs nothing; go on with the next one */
    MERGE_AGAIN,    /* something was done: look again */
    MERGE_BLOCKED,  /* another offer of this turn may clear the way */
    MERGE_WAITS,    /* for bytes, or for the other site's turn */
    MERGE_OVER,     /* all is merged */
};

/* An offer of this turn. */
struct entry {
    const struct offer *theirs;
    enum merge_result state; /* MERGE_NEXT: it has not been tried */
    uint32_t name_steps;     /* in this turn (N7) */
    uint8_t verdict;
    bool is_needed; /* by another one */
    bool fetches;   /* it waits for its bytes */
    bool has_bytes; /* as new as its names, though not as its mark (S7) */
};

struct batch {
    struct site *site;
    struct entry *entries; /* ascending by inode */
    uint32_t count;
    bool hard;     /* offers are merged one at a time, and may move others out of their way */
    bool progress; /* in this pass */
    bool wants;    /* an offer needs one that is not here */
};

/* One look at one offer. */
struct merge {
    struct site *site;
    struct batch *batch;
    struct entry *entry;
    const struct offer *theirs;
    struct offer ours;
    struct step step;
    bool waits;   /* a part or name is left for the other site to settle */
    bool stepped; /* `step` has run */
    bool is_old;  /* `ours` lacks the receipts of steps that have run since the look (N7) */
};

/* ---- merge.c --------------------------------------------------------------------------------- */

/* The offer for another inode. NULL: it is not in this turn, and is wanted for the next one. */
const struct entry *merge_need(struct merge *merge, uint64_t ino);
/* Does our mark win against theirs? Both sites agree. */
bool merge_is_later(const struct merge *merge, uint64_t ours, uint64_t theirs);
/* Run a step. MERGE_AGAIN; MERGE_OVER if it is merge->step, and leaves nothing to do. */
may_yield must_check int merge_run(struct merge *merge, const struct step *step);
/* Make room for a note in merge->step: if it is full, run it, and begin another one. */
may_yield must_check int merge_make_room(struct merge *merge);

/* ---- merge_name.c ---------------------------------------------------------------------------- */

/* The names of an inode that lives here. */
may_yield must_check int merge_names(struct merge *merge);
/* Take a parking name from a file that waits for nothing any more. */
may_yield must_check int merge_unpark(struct merge *merge);
/* Complete merge->step so that it gives the inode their name, and run it. */
may_yield must_check int merge_place(struct merge *merge, const struct offer_link *add);
/* Both sites have moved the inode that has one name, to different places, and theirs is later. */
bool merge_loses_move(const struct merge *merge, const struct offer *ours,
                      const struct offer *theirs);
enum { PARKING_BYTES = 32 };
/* Where an inode waits in a directory while another one takes its name. */
struct client_place merge_parking(uint64_t dir, uint64_t ino, char room[PARKING_BYTES]);

/* ---- merge_tree.c ---------------------------------------------------------------------------- */

/* merge->step has failed because the name is taken, or because it would make a cycle. */
may_yield must_check int merge_occupied(struct merge *merge, const struct offer_link *add);
may_yield must_check int merge_cycle(struct merge *merge, const struct offer_link *add);
/* An entry of a directory that the other site does not know of. */
struct own_entry {
    uint64_t ino; /* 0: all entries are about to go */
    uint64_t stamp;
    bool is_repair;
    uint32_t name_bytes;
    char name[META_NAME_MAX];
};
may_yield must_check int merge_find_own(struct merge *merge, uint64_t dir,
                                        struct own_entry *ret_own);
/* The other site has taken the inode's last name, but it stays. gone: that link; at: where it
 * is; stamp: of what keeps it; reports: that was a program's change. */
may_yield must_check int merge_keep(struct merge *merge, const struct offer_link *gone,
                                    struct client_place at, uint64_t stamp, bool reports);
/* Move a name of ours to the conflicts, and report it. */
may_yield must_check int merge_evict(struct merge *merge, uint64_t ino, struct client_place at,
                                     enum site_conflict kind, uint64_t stamp);

/* ---- merge_border.c -------------------------------------------------------------------------- */

/* Make the directory begin a volume, or none, as theirs does. MERGE_NEXT: it does. -EBUSY: it has
 * to stay a volume. */
may_yield must_check int merge_border(struct merge *merge);

/* ---- conflict.c ------------------------------------------------------------------------------ */

struct conflict {
    enum site_conflict kind;
    const struct offer *loser; /* as it is here */
    uint64_t stamp;            /* of the change that loses */
    struct client_place place; /* its name; dir 0: any that it has */
    bool keeps;                /* whatever the kind says */
    /* out, if something is kept: where */
    struct client_place kept;
    uint32_t volume;
    char name[META_NAME_MAX];
};
/* Write the report, once, and make the directories for what is kept. All is on media then. */
may_yield must_check int conflict_report(struct site *site, struct conflict *conflict);
/* Report that a part of the inode loses, and keep a copy of it, or of its attributes. */
may_yield must_check int conflict_lose(struct site *site, const struct offer *ours,
                                       enum site_conflict kind, uint64_t stamp);
/* A user has given the inode a name that the merge needs. Rename it to NAME~NUMBER, as a change of
 * this site. Errors of step_run. */
may_yield must_check int conflict_push_aside(struct site *site, struct client_place place,
                                             uint64_t ino, uint32_t volume);
/* Tell the administrator of a report that has come from the other site. */
may_yield void conflict_heard(struct site *site, const struct offer *report);

#endif
