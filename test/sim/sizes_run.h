/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_SIZES_RUN_H
#define CFS_TEST_SIM_SIZES_RUN_H

/* Between sizes_test.c and its fixed scenes (sizes_scenes.c). */

#include "base/random.h"
#include "cell.h"
#include "cluster.h"
#include "kernel.h"

enum { MOUNTS = 3, PROGRAMS = 3 * MOUNTS };
enum { CELLS = KERNEL_PAGES * KERNEL_PAGE_BYTES / CELL_BYTES, NONE = CELLS };
enum { SCENES = 10 };             /* the first files have one */
enum { OLD_FILES = 30 };          /* the others meet a recent kernel, the first in a scene */
enum { CALM_FILES = 40 };         /* the others meet kills of daemons, */
enum { KILL_SCENES = 3 };         /* the first ones in scenes */
#define START_NS (40 * NS_PER_MS) /* of the next daemon, at most */

struct cell {
    uint32_t begun; /* stamps */
    uint32_t ended;
    uint32_t gone; /* this stamp and older ones were cut off */
    uint32_t cuts; /* and holes; odd while one is under way */
};

/* In cells. */
struct file {
    uint64_t ino;
    struct cell cells[CELLS];
    uint32_t next;
    uint32_t reach;          /* no call that has begun makes it longer */
    bool truncates;          /* nobody may go further meanwhile: it would be cut off */
    bool has_more;           /* than reach, perhaps: a fallocate has overtaken a cut */
    bool is_log;             /* programs append like cells, all at once, */
    uint32_t logged;         /* and it has so many cells for sure */
    bool copies;             /* programs also write by copy_file_range */
    bool is_crowded;         /* other files take its pages and its row */
    bool adds;               /* programs call ftruncate and fallocate */
    uint32_t cuts;           /* that programs may still make */
    uint32_t calls_per_open; /* on average */
    uint32_t gaps;           /* calls that have begun to make it longer, or a hole */
    uint32_t extends;        /* under way */
    uint32_t fallocates;     /* under way. One may add again what a cut has taken. */
};

struct program {
    struct run *run;
    uint32_t mount;
    uint32_t thread;
    uint32_t flags;
    uint32_t own; /* the cell that it has written last */
    struct kernel_file *file;
    uint64_t source; /* the file from which it copies; or 0 */
    bool is_linked;  /* it has a name in run->links */
    bool done;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct sim_node *daemons[MOUNTS];
    struct sim_node *hosts[MOUNTS]; /* of programs */
    struct kernel *kernels[MOUNTS];
    struct client *clients[MOUNTS];
    bool is_replaced[MOUNTS]; /* the next daemon does not serve yet */
    uint32_t kills;
    uint32_t failovers;
    bool is_struck; /* a server has died, and not all copies are back */
    bool is_stormy; /* that may be so during the present file */
    struct program programs[PROGRAMS];
    struct file file;
    uint64_t links; /* a directory */
    uint32_t files;
    uint32_t last_stamp;
    uint32_t reads;
    uint32_t additions;
    uint32_t cuts;
    uint64_t longest_ns; /* of a call */
    const char *failed;
    int error;
};

/* The program reads a cell, and judges it. maps: through a mapping. */
may_yield void sizes_look(struct program *program, uint32_t index, bool maps);
/* It gives its own cell a new stamp. */
may_yield void sizes_change(struct program *program, bool maps);
/* It makes a hole of its cell, and leaves it. */
may_yield void sizes_punch(struct program *program);
/* It takes the file's next cell, and writes it. */
may_yield void sizes_extend(struct program *program);
/* truncates: else by fallocate. */
may_yield void sizes_add_room(struct program *program, bool truncates);
/* It cuts the file to so many cells. Nobody is changing the others; their owners leave them. */
may_yield void sizes_cut(struct program *program, uint32_t kept);
/* The next daemon starts by itself. */
void sizes_kill_daemon(struct run *run, uint32_t mount);

/* What the first MOUNTS + 1 programs do. number: of the file, from 1. NULL: it has random calls. */
fiber_fn sizes_scene(uint32_t number);

#endif
