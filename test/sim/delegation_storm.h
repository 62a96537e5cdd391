/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_DELEGATION_STORM_H
#define CFS_TEST_SIM_DELEGATION_STORM_H

/* The mounts of delegation_test.c, and their random calls. */

#include "base/random.h"
#include "client/delegated_internal.h"
#include "cluster.h"

enum {
    NODES = 3,
    MOUNTS = 3,
    CALLS = 2500,
    NAMES = 7, /* the first DIR_NAMES are those on paths */
    DIR_NAMES = 2,
    DEPTH = 3,
    FILES = 3, /* open, of a mount */
    CACHED = 64,
    BYTES_MAX = 40000,
};
#define PATIENCE_NS (120 * NS_PER_S)

/* clang-format off */
enum verb { CREATE, MKDIR, SYMLINK, FIFO, LINK, UNLINK, RMDIR, RENAME, SETATTR, TRUNCATE, XATTR,
            OPEN, WRITE, FSTAT, CLOSE, SYNC, STAT, READ, LIST };
/* clang-format on */

enum act { TAKES, MAKES, UNLINKS, LOOKS_UP, CHMODS, STATS, SYNCS, RMDIRS };

struct path {
    uint32_t depth;
    uint8_t dirs[DEPTH];
    uint8_t name;
};

struct call {
    enum verb verb;
    struct path path, path2;
    uint32_t file;
    uint32_t number; /* random */
    uint32_t bytes;
};

/* What a program sees. Times count only if a program has set them. */
struct outcome {
    int32_t result;
    uint32_t mode, nlink, uid, gid;
    uint32_t set_s;
    uint64_t size, hash;
};

/* What a kernel keeps: a name, or with dir 0 attributes. */
struct cached {
    uint64_t dir;
    uint8_t name;
    struct wire_attr attr;
    uint64_t until_ns;
};

struct mount {
    struct run *run;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    struct client_kept *kept;
    struct client_file *files[MOUNTS * FILES];
    struct client_opened opened[MOUNTS * FILES]; /* for the next process */
    struct cached cache[CACHED];
    struct path cwd;
    uint64_t root;
    struct outcome outcome;
    struct wire_attr attr; /* that the last call has given; ino 0: none */
    uint64_t dir;          /* that it has named; 0: none */
    enum act act;
    uint32_t name;
    bool done;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount twin;
    struct call call;
    uint64_t steps;
    uint64_t file;
    char stage[16];
    uint32_t stages;
    const struct mount *witnessed;
    uint32_t dead; /* 1 + index of a server, or 0 */
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};
static const char *const names[NAMES] = {"a", "b", "c", "dd", "a longer name", "f", "g"};

static inline struct slice name_of(uint32_t name)
{
    return slice_of(names[name], strlen(names[name]));
}

may_yield int get_attr(struct mount *mount, uint64_t ino, struct wire_attr *ret_attr);
void begin(struct mount *mount, fiber_fn fn);
bool ends_within(struct mount *mount, uint64_t ns);
void await(struct mount *mount);
void perform(struct mount *mount, fiber_fn fn);
void connect_fiber(void *arg);
void root_fiber(void *arg);
void replace_process(struct mount *mount);
void freeze_others(struct run *run, const struct mount *mount, bool on);
void storm(struct run *run);

#endif
