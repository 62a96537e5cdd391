/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_DIR_H
#define CFS_CLIENT_CLIENT_DIR_H

/* The verbs of client.h that list directories. */

#include "base/bytes.h"
#include "format/wire_meta.h"

struct client;
struct client_cred;

enum { CLIENT_DIR_PAGE_BYTES = 64 << 10 }; /* servers make no larger pages */

/* A copy of it remembers the place: the copy gives the same entries again. */
struct client_dir_page {
    struct client *client; /* private, as what follows: */
    struct msg *reply;
    struct reader reader;
    struct wire_attr *others; /* for the entries that came without, in order; or NULL */
    uint32_t other_count;     /* how many of them were taken */
    uint64_t dir;
    uint64_t asked_ns;
    uint64_t cookie; /* where to go on */
    uint32_t snapshot;
    uint32_t volume;
    bool leased; /* the names are */
    bool resumed;
    bool eof;
    bool removed; /* the directory is only open */
};
struct client_dirent {
    uint64_t ino;
    uint64_t cookie; /* of the entry after this one */
    uint32_t mode;   /* type bits */
    struct slice name;
    bool attr_valid; /* attr is as new as that of client_getattr */
    struct wire_attr attr;
};
/* One page of entries. "." and ".." are not among them. End ret_page with client_dir_page_fini. */
struct client_readdir {
    uint64_t dir;
    uint64_t cookie; /* 0: from the start */
    uint32_t bytes;  /* about how much */
    bool want_attr;
    bool quiet; /* O_NOATIME */
};
may_yield must_check int client_readdir(struct client *client, const struct client_cred *cred,
                                        const struct client_readdir *what,
                                        struct client_dir_page *ret_page);
/* The same if no program has asked for it: it is no access, and waits for a moment at most. */
may_yield must_check int client_readdir_ahead(struct client *client, const struct client_cred *cred,
                                              const struct client_readdir *what,
                                              struct client_dir_page *ret_page);
/* 1 and the next entry (its name lives as long as the page), 0 at the end of the page,
 * -ERR_CORRUPT_WIRE. */
must_check int client_dir_next(struct client_dir_page *page, struct client_dirent *ret_entry);
/* Call it before the rest of the page answers a later question. False: its names may be old. */
bool client_dir_resume(struct client_dir_page *page);
void client_dir_page_fini(struct client_dir_page *page);

#endif
