/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_INODES_H
#define CFS_FRONT_FUSE_INODES_H

/* The inodes that the kernel has, but for regular files with a name (theory in inodes.c). */

#include "base/htable.h"
#include "base/list.h"
#include "client/client.h"
#include "front/fuse/rights.h"

struct fuse_front;
struct fuse_request;

/* Rows outlive the daemon. The next one makes their pointers anew. */
struct fuse_inode {
    uint32_t is_used; /* written last */
    uint64_t node;
    struct htable_node by_node;
    struct htable_node by_place; /* of a directory, also if it is not placed */
    uint64_t lookups;            /* answers that the kernel has not forgotten */
    struct wire_attr attr;       /* of the last one */
    struct list link;            /* in fuse_inodes.free or .snapshots, or in neither */
    /* The rest is for directories, but for rights. A link has its target in place and name. */
    struct client_place place; /* with this name: */
    char name[META_NAME_MAX];
    struct fuse_rights rights;
    uint32_t moves;   /* how often the kernel was to move it */
    uint32_t checker; /* the thread + 1 whose last move may only have checked another name */
    bool placed;      /* nothing else has come to that place since */
    bool unsure;      /* the kernel may have it in another directory */
    bool expired;     /* the kernel asks before it uses the name */
    bool dead;        /* the kernel may take it for removed, for as long as it has it */
};

struct fuse_inodes {
    struct htable by_node;
    struct htable by_place;
    struct list free;
    struct list snapshots; /* their top directories; the one that was checked last is the last */
    uint32_t checks_due;   /* of these */
    uint32_t annexes;      /* of the kept memory, that were taken */
};

/* With the rows that an earlier daemon has left, if any. */
void fuse_inodes_init(struct fuse_front *front);
/* NULL: the kernel does not have it, as far as is known. Good until the next yield. */
struct fuse_inode *fuse_inode_find(const struct fuse_front *front, uint64_t node);
struct fuse_inode *fuse_dir_at(const struct fuse_front *front, const struct client_place *place);
/* The kernel has the directory there from now on, or will have with the next answer. */
void fuse_dir_note(struct fuse_front *front, const struct client_place *place,
                   const struct wire_attr *attr);
/* It has moved what was there, or exchanged two names. */
void fuse_dirs_moved(struct fuse_front *front, const struct client_place *from,
                     const struct client_place *to, bool exchanged);
/* It has nothing there that it would use. */
void fuse_dir_gone(struct fuse_front *front, const struct client_place *place);
/* The link has this target. An answer about its name is to come, or has come. */
void fuse_link_note(struct fuse_front *front, const struct wire_attr *attr, struct slice target);
/* Copy the target that was noted. Returns its length; 0: it is not known. */
uint32_t fuse_link_target(const struct fuse_front *front, uint64_t node,
                          char target[META_SYMLINK_MAX]);
/* An answer gives it these attributes. lookups: 1 if the answer is about a name, else 0. */
void fuse_inode_told(struct fuse_front *front, uint64_t node, const struct wire_attr *attr,
                     uint64_t lookups);
void fuse_inode_forget(struct fuse_front *front, uint64_t node, uint64_t lookups);
/* Would the kernel have to move this directory, if it found it in that one, or is it dead? And is
 * it above that one? perhaps: also if the kernel's place of a directory on the way is unsure. */
bool fuse_dir_is_elsewhere(const struct fuse_front *front, uint64_t node, uint64_t parent);
bool fuse_dir_is_above(const struct fuse_front *front, uint64_t node, uint64_t below, bool perhaps);

/* A new stand-in for the directory, for one answer about a name. */
uint64_t fuse_stand_in(struct fuse_front *front, const struct client_place *place,
                       const struct wire_attr *attr);
/* The stand-in that the kernel has for the directory at the place. 0: none that is of use. */
uint64_t fuse_stand_in_at(const struct fuse_front *front, const struct client_place *place,
                          uint64_t ino);
bool fuse_is_stand_in(const struct fuse_front *front, uint64_t node);

/* The request has found a directory at this place. If that is a snapshot, have the kernel forget
 * some that were removed. */
may_yield void fuse_check_snapshots(struct fuse_request *request, const struct client_place *place);

/* The request has taken the name. request->remains tells if it was the last one. */
may_yield void fuse_inode_removed(struct fuse_request *request, const struct client_place *place);
/* The request closes the file. If it has no name, servers are about to delete it. */
may_yield void fuse_inode_closed(struct fuse_request *request, const struct client_file *file);
/* The request has come to -ESTALE. If that is because its inode was removed: the attributes
 * that it has now. Else NULL. The caller may change them, until the next yield. */
struct wire_attr *fuse_inode_remains(const struct fuse_request *request);
/* The same; returns the error of a local file system. */
may_yield must_check int fuse_inode_error(struct fuse_request *request);

#endif
