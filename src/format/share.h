/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_SHARE_H
#define CFS_FORMAT_SHARE_H

/* The memory that a mount's daemon shares with programs, and the ioctls by which they get it
 * (theory in front/fuse/share.c). Nothing here is a pointer, and all sizes are fixed, so it may be
 * mapped at any address. Times are of CLOCK_MONOTONIC. */

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>

#include "base/defs.h"
#include "format/format.h"

#define SHARE_MAGIC 0x3165726168536643ull /* another layout gets another one */

enum {
    SHARE_WORDS = 4096,
    SHARE_PAGE_BYTES = 4096,
    SHARE_SLOTS = 8,
    SHARE_IO_MAX = 64 << 10,
    SHARE_FILL_MAX = 1 << 20,
    SHARE_PATH_MAX = 224,
    SHARE_MARKS_MAX = 16,
};

/* One for a mount. Programs only read it. */
struct share_board {
    uint32_t owner; /* a robust futex: Linux takes the thread's number out when the daemon dies */
    uint32_t spare[15];
    uint32_t words[SHARE_WORDS]; /* by a hash of the inode: grows before the inode changes */
};
FORMAT_SIZE(struct share_board, 64 + 4 * SHARE_WORDS);

/* One for a file. Programs only read it. Tags and pages follow: a page of the file can only be at
 * its number modulo page_count. */
struct share_window {
    uint32_t version; /* odd while the other fields change */
    uint32_t floor;   /* tags with a lower stamp are void */
    uint64_t until_ns;
    uint64_t size;     /* of the file */
    uint32_t is_mixed; /* a read through the kernel would close the window */
    uint32_t spare[9];
    uint64_t tags[]; /* stamp << 32 | the page's number in the file; 0: it has no memory */
};
FORMAT_SIZE(struct share_window, 64);

static inline uint64_t share_pages_at(uint32_t page_count)
{
    return round_up(sizeof(struct share_window) + page_count * 8ull, 64 << 10);
}
static inline uint64_t share_window_bytes(uint32_t page_count)
{
    return share_pages_at(page_count) + (uint64_t)page_count * SHARE_PAGE_BYTES;
}

/*     FREE -> TAKEN -> POSTED => SERVED => DONE -> FREE       -> the program
 *     FREE <---------- POSTED    SERVED -> LEFT => FREE       => the daemon  */
enum share_state { SHARE_FREE, SHARE_TAKEN, SHARE_POSTED, SHARE_SERVED, SHARE_DONE, SHARE_LEFT };
enum share_op { SHARE_READ = 1, SHARE_WRITE };

struct share_slot {
    uint32_t state;
    uint32_t op;
    uint64_t offset;
    uint32_t bytes;
    uint32_t fill_bytes; /* READ: a range around it that goes into the window; 0: none */
    uint64_t fill_offset;
    int32_t result; /* bytes; negative: nothing was done, ask the kernel */
    uint32_t spare[7];
};
FORMAT_SIZE(struct share_slot, 64);

/* One for an open file. Both sides write, and the daemon believes none of it. */
struct share_ring {
    uint32_t is_polled; /* else the daemon looks only for SHARE_WAIT */
    uint32_t spare[15];
    struct share_slot slots[SHARE_SLOTS];
    uint8_t gap[SHARE_PAGE_BYTES - 64 - 64 * SHARE_SLOTS];
    uint8_t data[SHARE_SLOTS][SHARE_IO_MAX];
};
FORMAT_SIZE(struct share_ring, SHARE_PAGE_BYTES + SHARE_SLOTS * SHARE_IO_MAX);

/* ---- ioctls ---------------------------------------------------------------------------------- */

/* The program listens with SOCK_SEQPACKET at the abstract address SHARE_SOCKET with `socket`. The
 * daemon connects. It sends the proof, and the descriptors of board, ring and window, as far as
 * there are any. EPERM: another user listens there, or has the descriptor's ring. */
struct share_attach {
    uint64_t magic;
    uint64_t socket;
    uint32_t wants_file; /* else only the board */
    /* out */
    uint32_t page_count; /* of the window; 0: there is none */
    uint64_t proof;
    uint64_t board; /* tells daemons apart */
    uint64_t ring;  /* tells rings apart */
    uint64_t now_ns;
};
FORMAT_SIZE(struct share_attach, 56);
#define SHARE_SOCKET "claudefs-share-%016llx"
#define SHARE_ATTACH _IOWR(0xcf, 1, struct share_attach)

/* Serve the slot, and answer when it is done. ETIMEDOUT: a read takes long. ESTALE: this
 * daemon has no such ring. */
struct share_wait {
    uint64_t ring;
    uint64_t slot;
};
FORMAT_SIZE(struct share_wait, 16);
#define SHARE_WAIT _IOW(0xcf, 2, struct share_wait)

/* What stat(2) says of a path from the descriptor's inode, and for how long. It is so while all
 * marks are on the board. ESTALE: it cannot be promised. */
struct share_mark {
    uint32_t index;
    uint32_t word;
};
struct share_watch {
    uint64_t magic;
    char path[SHARE_PATH_MAX]; /* no links, no ".."; empty: the inode itself */
    /* out */
    uint64_t board;
    uint64_t until_ns;
    uint64_t ino;
    uint64_t size;
    uint64_t blocks;
    int64_t seconds[3]; /* access, modification, change */
    uint32_t nanoseconds[3];
    uint32_t mode;
    uint32_t nlink;
    uint32_t mark_count;
    struct share_mark marks[SHARE_MARKS_MAX];
};
FORMAT_SIZE(struct share_watch, 8 + SHARE_PATH_MAX + 88 + 8 * SHARE_MARKS_MAX);
#define SHARE_WATCH _IOWR(0xcf, 3, struct share_watch)

/* A filter of seccomp outlasts an exec, and may kill a program for the calls that attach. `claudefs
 * run` puts the number of its own filters into this variable. They are a container's, say. */
#define SHARE_FILTERS_VARIABLE "CLAUDEFS_PRELOAD_FILTERS"
#define SHARE_STATUS_PATH      "/proc/self/status"
enum { SHARE_STATUS_BYTES = 16 << 10 };

/* That number, from the result of one read of the file. -1: it cannot be told. Linux before 5.9
 * says only whether there are any. */
static inline long share_filters(char status[SHARE_STATUS_BYTES], long bytes)
{
    if (bytes <= 0 || bytes >= SHARE_STATUS_BYTES)
        return -1;
    status[bytes] = '\0';
    const char *line = strstr(status, "\nSeccomp_filters:");
    line = line ? line : strstr(status, "\nSeccomp:");
    return line ? strtol(strchr(line, ':') + 1, NULL, 10) : 0;
}

#endif
