/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SHARE_H
#define CFS_FRONT_FUSE_SHARE_H

/* What the daemon shares with programs (theory in share.c). */

#include <linux/futex.h>

#include "base/htable.h"
#include "format/share.h"
#include "front/fuse/fuse_internal.h"

enum { SHARE_TOUCHES_MAX = 4, SHARE_JOBS_MAX = 256 };

/* Requests under way, for the inodes that have one word of the board. */
struct share_busy {
    uint16_t changes; /* of what stat(2) says */
    uint16_t writes;
    uint16_t reads; /* by the kernel */
};

struct fuse_share {
    struct fuse_front *front;
    struct share_busy busy[SHARE_WORDS];
    struct share_board *board; /* NULL until a program asks, */
    int board_fd;
    uint64_t board_id;
    struct robust_list_head robust;
    struct robust_list robust_entry;
    struct htable windows; /* struct window by inode, */
    struct list by_use;    /* and those with pages, the least used one first */
    uint64_t pages;        /* that have memory */
    struct htable rings;   /* struct ring by handle, */
    struct list polled;    /* and those that are looked at without being asked */
    uint32_t jobs;         /* of all rings, under way */
    uint64_t crowded_ns;   /* none is before that */
    bool polls;            /* a fiber does */
};

/* ---- for the rest of the front (share.c) ----------------------------------------------------- */

struct fuse_share *share_new(struct fuse_front *front);

/* What a request of the kernel may change. Call begin before its handler, and end after it. */
struct share_touches {
    uint32_t count;
    struct share_touch {
        uint32_t word;
        uint32_t kinds;
    } all[SHARE_TOUCHES_MAX];
};
void share_begin(struct fuse_request *request, struct share_touches *ret_touches);
void share_end(struct fuse_request *request);
/* The request turns out to change the bytes of that file. */
void share_writes(struct fuse_request *request, uint64_t ino);
/* A server recalls a lease on the inode, or a name in it. */
void share_recall(struct fuse_share *share, uint64_t ino);
/* The file was opened, and the kernel has not heard of it yet. */
void share_opened(struct fuse_share *share, const struct client_file *file);
/* The handle is about to be released. */
may_yield void share_closes(struct fuse_share *share, uint64_t fh);
/* One of the ioctls of format/share.h, as a handler. -ENOTTY: it is another one. */
may_yield int share_ioctl(struct fuse_request *request, const struct fuse_ioctl_in *in);

/* ---- among the files of the share ------------------------------------------------------------ */

uint32_t share_word(uint64_t ino);
/* What stat(2) says of the inode is about to change. */
void share_bump(struct fuse_share *share, uint32_t word);
/* Make a memory file, and map it. *ret_fd is for programs. NULL: it has been logged. */
void *share_map(const char *name, uint64_t bytes, bool programs_write, int *ret_fd);

/* share_window.c */
struct window {
    struct htable_node node; /* in share->windows */
    struct list link;        /* in share->by_use, or in none */
    struct fuse_share *share;
    uint64_t ino;
    struct share_window *shared; /* NULL: no ring of the file reads */
    int fd;
    uint32_t page_count;
    uint32_t pages; /* that have memory */
    uint32_t stamp; /* of the next tag */
    uint32_t refs;
    uint32_t news;       /* as in struct client_lease */
    uint64_t epoch;      /* grows when a fill that is under way may have old bytes, */
    uint64_t kernel_use; /* and when the kernel may get pages */
    bool is_alone;       /* the kernel has no pages of the file (W3) */
    uint64_t alone_ns;   /* since when, or when it may be again */
    uint64_t pause_ns;
};
struct window *window_find(const struct fuse_share *share, uint64_t ino);
/* Find or make it. reads: it needs pages. NULL: no memory or descriptor. */
struct window *window_get(struct fuse_share *share, const struct client_file *file, bool reads);
void window_put(struct window *window);
/* Programs have to ask before they use it again. void_bytes: its pages are old, too. */
void window_close(struct window *window, bool void_bytes);
void window_void_range(struct window *window, uint64_t offset, uint32_t bytes);
void window_kernel_gets_pages(struct window *window);
/* Have the kernel drop its pages of the file, unless it has none. False: not now. */
may_yield must_check bool window_make_alone(struct window *window);
/* Read the slot's range into data, and fill the window as it says. The count of bytes; -EAGAIN: the
 * kernel has to do it; errors of client_read. */
may_yield must_check int window_read(struct window *window, struct client_file *file,
                                     const struct share_slot *slot, uint8_t *data);

/* share_ring.c */
/* The ring of a handle, which is made if need be: its descriptor and its window's, or -1. Both
 * stay the daemon's. -EBADF: the handle neither reads nor writes; -EPERM: another user has its
 * ring; -ENOMEM: there is no room for another ring of this user. */
must_check int ring_attach(struct fuse_share *share, uint64_t fh, uint32_t uid,
                           struct share_attach *attach, int ret_fds[2]);
/* SHARE_WAIT of format/share.h, with its errors. */
may_yield must_check int ring_wait(struct fuse_request *request, uint64_t fh,
                                   const struct share_wait *wait);

#endif
