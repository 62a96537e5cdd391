/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_TRASH_H
#define CFS_CLIENT_CLIENT_TRASH_H

/* What was removed in volumes with a trash, and can be restored. */

#include "client/client.h"

/* A name that something had. */
struct client_trash_id {
    uint64_t ino;
    uint64_t link; /* 0: it was the last one */
    struct file_time since;
};
struct client_trashed {
    struct client_trash_id id;
    uint64_t dir; /* where it had that name */
    uint64_t size;
    uint32_t mode;
    uint32_t uid; /* the owner's, */
    uint32_t by;  /* and of who removed it */
    struct slice name;
};
struct client_trash_page {
    struct msg *reply; /* private, as what follows */
    struct reader reader;
};
/* How far a listing has come. Zeroes: it begins. */
struct client_trash_place {
    uint32_t group;
    uint64_t cookie;
    uint64_t ino;
    uint64_t link;
};

/* The next page of what the caller can restore in the whole cluster, in no order. 1, 0: that was
 * all. End a page with client_trash_page_fini. */
may_yield must_check int client_trash_list(struct client *client, const struct client_cred *cred,
                                           struct client_trash_place *place,
                                           struct client_trash_page *ret_page);
/* A page with this inode alone. -ENOENT: it is not in the trash, -EACCES: it is another user's. */
may_yield must_check int client_trash_find(struct client *client, const struct client_cred *cred,
                                           uint64_t ino, struct client_trash_page *ret_page);
/* 1 and the next entry (its name lives as long as the page), 0 at the end of the page,
 * -ERR_CORRUPT_WIRE. */
must_check int client_trash_next(struct client_trash_page *page, struct client_trashed *ret_entry);
void client_trash_page_fini(struct client_trash_page *page);

/* Give something in the trash a name again. A directory is empty then. -EEXIST, -ENOENT (the
 * directory of the name was removed), -EACCES, -EPERM: it is another user's, -EXDEV: it is of
 * another volume, -ESTALE: it is not in the trash any more, -EMLINK. */
may_yield must_check int client_restore(struct client *client, const struct client_cred *cred,
                                        const struct client_trash_id *id,
                                        const struct client_place *place,
                                        struct wire_attr *ret_attr);

#endif
