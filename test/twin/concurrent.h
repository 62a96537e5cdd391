/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_TWIN_CONCURRENT_H
#define CFS_TEST_TWIN_CONCURRENT_H

/* What workers do at the same time: registers, one file that all append to, one directory that all
 * list. Each has a step, done by a worker, and a judgement afterwards or at once. */

#include "calls.h"

/* A register is a piece of the file system that holds one number: 0 is absence. */
enum action { ACTION_READ, ACTION_SET, ACTION_MAKE, ACTION_REMOVE, ACTIONS };

enum { REGISTERS_EACH = 4, REGISTER_KINDS = 21 };

/* What is there, and what each worker has open, while a round lasts. */
enum shape {
    SHAPE_NAME,      /* nothing */
    SHAPE_FILE,      /* for reading and writing */
    SHAPE_HALVES,    /* a file, once for reading and once for writing */
    SHAPE_WORDS,     /* one file for all registers of the kind, which is also mapped */
    SHAPE_DIRECTORY, /* with a file in it */
};

/* One worker's way to one register. */
struct place {
    char path[FULL_BYTES];
    char spare[FULL_BYTES]; /* a name of its own, to be renamed to path */
    const char *name;       /* the last part of path */
    int top;                /* the directory that has it */
    int fd;
    int writer;       /* SHAPE_HALVES; else -1 */
    uint8_t *mapping; /* NULL: none */
    uint64_t offset;
    bool sync;
    bool blind;    /* mapped bytes are used without asking for the size */
    int exclusive; /* O_EXCL, or 0 for PLANT_CREATE */
    uint32_t turn; /* where there are two ways, they take turns */
};

struct register_kind {
    const char *name;
    enum feature feature;
    enum shape shape;
    /* Do it. *value: what to write; then what is there, as a read would say. Returns 0 or -errno.
     * NULL: this kind has no such action. */
    int (*act[ACTIONS])(struct place *place, uint64_t *value);
    const char *ways[2]; /* even and odd turns; "": there is one way only */
    bool is_guest;       /* some of its registers are parts of inodes on which other kinds work */
};

extern const struct register_kind register_kinds[REGISTER_KINDS];

void place_open(const struct twin *twin, struct place *place, uint32_t worker, uint32_t kind,
                uint32_t index);
void place_close(struct place *place);

/* ---- appends ---- */

enum { APPENDS_MAX = 4096 }; /* of a worker, in a round */

struct appends {
    _Atomic uint64_t begun_bytes;
    _Atomic uint64_t done_bytes;
    struct append {
        uint64_t begin, end; /* moments */
        uint32_t length;
    } list[WORKERS_MAX][APPENDS_MAX];
    uint32_t counts[WORKERS_MAX];
};

/* Append a record, or look at the file's size. */
void append_step(const struct twin *twin, struct appends *appends, uint32_t worker,
                 struct random *random);
/* Through each mount: every record is there once, whole, and in its order. */
void append_judge(const struct twin *twin, const struct appends *appends);

/* ---- lists ---- */

/* Make the directory and the names that stay. */
void list_make(const struct twin *twin);
/* Make and remove a name, or list them: those that stay are there once. */
void list_step(const struct twin *twin, uint32_t worker, struct random *random, uint32_t number);

#endif
