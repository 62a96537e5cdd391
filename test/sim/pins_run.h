/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PINS_RUN_H
#define CFS_TEST_SIM_PINS_RUN_H

/* The actors in the scenes of pins_test.c. A scene runs in a fiber of the command's host. */

#include "cluster.h"
#include "env/key.h"
#include "meta/meta_internal.h"

enum {
    NODES = 3,
    COPIES = 2,
    MOUNTS = 2,
    MANY = REMOVED_INOS_MAX + 200,
    ROWS = 4 * REMOVED_INOS_MAX,
    OWNERS = 40, /* more than a usage_change has rows */
    SMALL_BYTES = 100,
    LARGE_BYTES = 200 << 10,
};
#define TICK_NS     NS_PER_MS
#define SOON_NS     (200 * NS_PER_MS)
#define TERM_NS     MAP_LEASE_NS
#define GRACE_NS    (META_REOPEN_GRACE_NS + 3 * NS_PER_S)
#define PATIENCE_NS (40 * NS_PER_S)

enum kind { EMPTY, SMALL, LARGE, LABELED, SYMLINK, FIFO, DIRECTORY, KINDS };

struct item {
    uint64_t ino;
    uint64_t dir;
    enum kind kind;
    char name[12];
    bool wanted[MOUNTS];
    uint32_t told[MOUNTS];
    struct client_file *pins[MOUNTS];
};

struct mount {
    struct run *run;
    uint32_t index;
    struct sim_node *host;
    struct client *client;
    struct client_options options;
    char key[KEY_TEXT_MAX]; /* "": that of a node */
    uint64_t late_ns;       /* its adapter is set so long after its start */
    uint32_t messages;
    uint32_t longest; /* of them, in inodes */
    bool stumbles;    /* its first PINNER is lost with the connections */
    bool dawdles;     /* the adapter does not go on */
    void (*task)(struct mount *mount);
};

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client; /* the command */
    struct map_client *map;
    struct mount mounts[MOUNTS];
    struct item items[MANY];
    struct item *rows[ROWS]; /* by inode */
    uint32_t count;
    uint32_t first; /* items before it are done with */
    uint32_t stay;  /* inodes in the end, beside the root */
    const struct scene *scene;
    const char *failed;
    int error;
    bool done;
};

enum fault { CRASH, POWER_LOSS, RESTART, HAND_OVER };

struct scene {
    const char *name;
    void (*play)(struct run *run);
    enum fault fault;
};

static const struct client_cred root = {.checked = true};

#define AWAIT(condition, within_ns)                                                                \
    do {                                                                                           \
        const uint64_t end_ns_ = env_now_ns() + (within_ns);                                       \
        while (!run->failed && !(condition) && env_now_ns() < end_ns_)                             \
            fiber_sleep(MAX(TICK_NS, (within_ns) / 1000));                                         \
        EXPECT(condition);                                                                         \
    } while (0)

/* Of the items that the scene is at. */
static inline struct item *first(struct run *run)
{
    return run->items + run->first;
}

static inline struct item *end(struct run *run)
{
    return run->items + run->count;
}

/* Do it on the host of that mount, and wait for that. */
void on(struct run *run, uint32_t index, void (*task)(struct mount *mount));
/* A task: the mount gets a client, and becomes a pinner. */
void begin(struct mount *mount);
void begin_all(struct run *run);
/* A task: all that the mount wants is pinned, and has what it had. */
void use(struct mount *mount);
/* One that has a name, and no inode yet. */
struct item *item_add(struct run *run, uint64_t dir, enum kind kind);
void item_known(struct run *run, struct item *item, uint64_t ino);
void fill(struct run *run, struct client *client, uint64_t ino, uint32_t bytes);
struct item *make_by(struct run *run, struct client *client, uint64_t dir, enum kind kind,
                     uint32_t uid);
struct item *make(struct run *run, uint64_t dir, enum kind kind);
/* Two of each kind, of which the first mount wants one. */
void make_kinds(struct run *run, uint64_t dir);
void remove_by(struct run *run, struct client *client, const struct item *item);
void remove_all(struct run *run);
bool is_gone(struct run *run, const struct item *item);
/* Each that no mount wants goes within that time. */
void await_unpinned(struct run *run, uint64_t within_ns);
/* That mount was told of each so often. */
void expect_told(struct run *run, uint32_t index, uint32_t times);
/* All are removed. What is pinned outlasts all waits of servers, and goes when it is let go. */
void see_out(struct run *run);
/* Returns its directory. */
uint64_t make_volume(struct run *run, const char *name, uint32_t *ret_id);
/* The index of the node that leads the root and its files. */
uint32_t primary(struct run *run);
/* Play a scene on a new cluster, and print how it has ended. True: it has passed. */
bool play(uint64_t seed, const struct scene *scene);

#endif
