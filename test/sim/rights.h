/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_RIGHTS_H
#define CFS_TEST_SIM_RIGHTS_H

/* What users with different rights did to a few names in a sticky directory that all may write to,
 * and whether POSIX allows it (rights.c). */

#include "linear.h"

enum { RIGHTS_NAMES = 4, RIGHTS_USERS = 4 };

struct rights_user {
    uint32_t uid;
    uint32_t gid;
    uint32_t group; /* supplementary; 0: none */
};
extern const struct rights_user rights_users[RIGHTS_USERS]; /* the first is root */

enum rights_verb {
    RIGHTS_CREATE, /* open(O_RDWR | O_CREAT): by name */
    RIGHTS_UNLINK,
    RIGHTS_RENAME,
    RIGHTS_OPEN, /* for reading and writing: by inode, and so on */
    RIGHTS_TRUNCATE,
    RIGHTS_SETXATTR,
    RIGHTS_CHMOD,
    RIGHTS_CHGRP,
    RIGHTS_CHOWN,
    RIGHTS_STAT,
};

struct rights_op {
    uint64_t begin; /* linear_op */
    uint64_t end;
    uint64_t begin_ns; /* for people */
    uint64_t end_ns;
    uint8_t verb;
    uint8_t client;
    uint8_t user;
    uint8_t name;
    uint8_t name2;
    bool kernel;   /* one asked for it, which had judged by what it knew */
    uint64_t ino;  /* asked for, or seen by CREATE */
    uint32_t mode; /* CREATE, CHMOD; seen by STAT */
    uint32_t id;   /* CHOWN, CHGRP */
    int result;
};

struct rights_history {
    struct rights_op *ops;
    uint32_t count;
    uint32_t room;
    uint64_t clock;
};

void rights_fini(struct rights_history *history);
/* As in names.h. */
uint32_t rights_begin(struct rights_history *history, const struct rights_op *op, uint64_t now_ns);
/* ino, mode: what was seen. -EIO: no answer. */
void rights_end(struct rights_history *history, uint32_t op, int result, uint64_t now_ns);
/* Nothing can be said of it: not even that it was asked for. */
void rights_forget(struct rights_history *history, uint32_t op);
/* May it be? Prints what is wrong. */
enum linear_result rights_check(const struct rights_history *history);

/* Does POSIX let the user read and write what has this owner, group and mode? */
bool rights_may_open(uint32_t user, uint32_t uid, uint32_t gid, uint32_t mode);

#endif
