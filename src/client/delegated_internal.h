/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_DELEGATED_INTERNAL_H
#define CFS_CLIENT_DELEGATED_INTERNAL_H

/* What delegated.c, delegated_verbs.c, delegation.c and steps.c share. */

#include "base/hash.h"
#include "client/client_internal.h"

enum {
    DELEGATED_DIRS_MAX = 1 << 14,
    DELEGATED_ROWS_MAX = 1 << 19, /* names and inodes: some 70 MiB */
    DELEGATED_HASHES = 1024,
};

/* An inode in the image. */
struct image_inode {
    struct htable_node node; /* in delegated.inodes */
    struct list link;        /* of a file: in home->files */
    struct image_dir *home;  /* whose delegation covers it; of a directory: itself */
    struct wire_attr attr;
    uint64_t modified; /* attr.change, as of when its mtime was set */
    uint64_t taken;    /* attr.change, as of when it came into the image */
    uint64_t last;     /* the number of the last step that concerns it */
    uint64_t told_ns;  /* when an answer about it was given last */
    bool ours;         /* false: it is only remembered for last and told_ns */
    bool writer;       /* we have its write lease */
    bool has_xattrs;
};

struct image_name {
    struct htable_node node; /* in delegated.names */
    struct list link;        /* in dir->names */
    struct image_dir *dir;
    uint64_t ino;
    uint32_t mode; /* type bits */
    uint32_t bytes;
    char text[];
};

enum image_state {
    IMAGE_TAKING,   /* its names are on their way */
    IMAGE_UNWANTED, /* the same, and it is given back when they have come */
    IMAGE_HELD,
    IMAGE_REMOVED, /* by a step; the server still has the delegation */
    IMAGE_LEAVING,
};

struct image_dir {
    struct image_inode inode;
    struct list link;       /* in delegated.by_use, or in group->leaving */
    struct list group_link; /* in group->dirs */
    struct delegated_group *group;
    struct list files;
    struct list names;
    enum image_state state;
    uint64_t used_ns;
    uint32_t project;
    uint32_t steps;                  /* taken in it */
    const struct meta_call *passing; /* a change of its names that the server makes; or NULL */
};

/* Steps that follow each other in memory. */
struct step_batch {
    struct list link; /* in delegated.free_batches, or in group->batches */
    struct kept_batch *kept;
    uint64_t since_ns; /* when its first step came */
    uint64_t dir;      /* of its last step */
    uint32_t count;
    uint32_t turns; /* from one directory to another */
};

/* What we have in one group. It stays as long as the client. */
struct delegated_group {
    struct list link; /* in delegated.groups */
    struct client *client;
    uint32_t id;
    uint32_t epoch; /* in which its directories were delegated */
    uint32_t cold_starts;
    uint64_t ino; /* any of the group */
    struct list dirs;
    struct list leaving;
    struct wire_numbers numbers[2]; /* the range in use, and the next one */
    uint64_t confirmed_ns;          /* G3 of meta/delegation.c */
    uint64_t renewals;              /* that have been answered */
    uint32_t takers;                /* directories that are on their way */
    bool renews;                    /* somebody wants a confirmation */
    bool is_inherited;              /* an earlier process may have had directories here (V7) */
    bool ends_all;
    bool fenced; /* that is why */
    bool gives;  /* there is a fiber for that */

    struct list batches;
    uint64_t taken;    /* steps, ever, */
    uint64_t sent;     /* those of them that have happened, or were refused, */
    uint64_t hurried;  /* and those that somebody waits for */
    uint64_t left;     /* the first ones, of an earlier process */
    uint32_t width;    /* steps in one request, at most */
    bool sends;        /* there is a fiber for that */
    struct waitq kick; /* of that fiber */
    struct waitq wait; /* for anything to change */
};

/* How much this client has changed in a directory that is not delegated. */
struct delegated_heat {
    uint64_t ino;
    uint64_t at_ns;
    uint64_t not_before_ns;
    uint32_t count;
    uint32_t wanted; /* then it is worth asking for */
};

struct delegated {
    struct htable inodes;
    struct htable names;
    struct list by_use; /* directories that are held or removed, the idlest first */
    struct timer idle;
    uint32_t dir_count;
    uint32_t fenced_groups;
    uint32_t credit; /* V6 */
    uint64_t credit_ns;
    uint64_t stepped_ns;    /* the last step */
    uint64_t not_before_ns; /* no directory is asked for before that */
    struct list groups;
    struct delegated_group *by_id[MAP_GROUPS_MAX + 1];
    struct kept_steps *kept;
    struct step_batch batches[KEPT_BATCHES];
    struct list free_batches;
    struct waitq batch_wait;
    /* By hash of an inode: */
    struct delegated_heat heat[DELEGATED_HASHES];
};

static inline uint32_t delegated_hash(uint64_t ino)
{
    return (uint32_t)(hash_u64(ino) % DELEGATED_HASHES);
}

/* ---- the image (delegated.c) ----------------------------------------------------------------- */

struct image_inode *image_find(const struct delegated *all, uint64_t ino);
/* NULL unless this client answers for it. */
struct image_inode *image_ours(const struct delegated *all, uint64_t ino);
static inline bool image_is_dir(const struct image_inode *inode)
{
    return inode == &inode->home->inode;
}
struct image_dir *image_dir_new(struct delegated_group *group, const struct wire_attr *attr,
                                enum image_state state);
void image_dir_free(struct image_dir *dir);
struct image_inode *image_file_new(struct image_dir *home, const struct wire_attr *attr);
void image_file_free(struct image_inode *file);
struct image_name *image_name_find(const struct image_dir *dir, struct slice name);
/* ino 0: remove the name, if it is there. */
void image_name_set(struct image_dir *dir, struct slice name, uint64_t ino, uint32_t mode);
/* What we have in the group of an inode. NULL: there is no map; or nothing, and not makes. */
struct delegated_group *delegated_group_of(struct client *client, uint64_t ino, bool makes);
struct delegated_group *delegated_group_take(struct client *client, uint32_t id, uint64_t ino);
/* Learn where the objects of a file are, and what lets us write to them. */
void delegated_learn_objects(struct client *client, const struct wire_leased *leased);
/* When a request stops waiting; 0: never. */
uint64_t delegated_deadline_ns(const struct client *client, const struct meta_call *meta);

/* ---- getting and giving back (delegation.c) -------------------------------------------------- */

void delegation_init(struct client *client);
/* A program changes names in the directory: ask for it, if that is worth it. flags: of DELEGATE. */
may_yield void delegation_consider(struct client *client, uint64_t ino, uint32_t flags,
                                   uint64_t deadline_ns);
/* Are the group's delegations confirmed? If they soon will not be, that is asked for. */
bool delegation_is_confirmed(struct delegated_group *group);
/* Ask for a confirmation, and wait for the answer. False: the caller's patience has ended. */
may_yield bool delegation_renew(struct delegated_group *group, uint64_t deadline_ns);
/* The flags that a request to the group has to have for inode numbers. */
uint32_t delegation_wants(const struct delegated_group *group);
/* Learn what the tail of an answer begins with, and take that from the tail. */
void delegation_learn(struct delegated_group *group, struct meta_call *meta);
/* An adapter gets an answer about the inode, and may keep it. */
void delegation_tell(struct image_inode *inode);
void delegation_use(struct image_dir *dir);
/* Stop answering for the directory. It is freed later, by another fiber. */
void delegation_give_up(struct image_dir *dir);
void delegation_end_all(struct delegated_group *group);

/* ---- the log (steps.c) ----------------------------------------------------------------------- */

void steps_begin(struct client *client);
/* Is there room for a step with so long a tail? */
bool steps_have_room(const struct delegated_group *group, uint32_t bytes, uint64_t dir);
/* Wait for more. False: the caller's patience has ended. */
may_yield bool steps_await_room(struct client *client, uint64_t deadline_ns);
/* Add a step, and note the answer in meta for the next process. There is room. dir: the directory
 * that it concerns. */
void steps_add(struct delegated_group *group, struct wire_step *step, struct slice names,
               const struct meta_call *meta, uint64_t dir);
/* Send the steps up to that number. False: the caller's patience has ended. */
may_yield bool steps_send(struct delegated_group *group, uint64_t number, uint64_t deadline_ns);

#endif
