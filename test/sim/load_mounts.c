/* SPDX-License-Identifier: MIT */
/* Mounts of several hosts, with a kernel before each (kernel.c). Their programs make, move, link,
 * remove and look up a few names in a few directories, and set and read attributes. What one of
 * them sees must fit what all others have done, to the moment: names.c judges it. */
#include <stdlib.h>
#include <sys/stat.h>

#include "kernel.h"
#include "world.h"

enum { DIRECTOR = 99, VALUES = 0777, VALUE_TORN = 0xfffe, CALM_LOOKS = 100, RECENT = 12 };
#define CYCLE_NS (4 * NS_PER_S)
#define BUSY_NS  (NS_PER_S / 2)

static struct names_history *history_of(struct world *world)
{
    return world->own[LOAD_MOUNTS];
}

static struct client_place place_of(const struct names_history *history, uint16_t dir, uint8_t name)
{
    return (struct client_place){history->inos[dir],
                                 slice_of(names_text[name], strlen(names_text[name]))};
}

/* SETATTR puts its value into the mode, marked with the sticky bit, and into the time. The time of
 * a directory changes with its names. */
static uint32_t mode_of(uint16_t value)
{
    return S_ISVTX | value;
}

static uint16_t value_of(uint32_t mode, uint64_t mtime_s)
{
    uint16_t value = mode & VALUES;
    if (!(mode & S_ISVTX))
        return 0;
    return S_ISDIR(mode) || mtime_s == value ? value : VALUE_TORN;
}

static void saw_attr(struct names_op *op, uint32_t mode, uint32_t nlink, uint64_t mtime_s)
{
    op->kind = S_ISDIR(mode) ? NAMES_DIR : NAMES_FILE;
    op->nlink = nlink;
    op->value = value_of(mode, mtime_s);
}

/* ---- one system call ------------------------------------------------------------------------ */

static int look(struct names_history *history, struct kernel *kernel, const struct names_op *op,
                uint32_t number)
{
    const struct client_place place = place_of(history, op->dir, op->name);
    struct fuse_attr attr;
    uint64_t ino;
    if (op->verb == NAMES_LOOKUP) {
        int result = kernel_lookup(kernel, &place, &ino);
        if (result == 0)
            names_saw(history, number, ino);
        return result;
    }
    int result = kernel_getattr(kernel, history->inos[op->node], &attr);
    if (result == 0)
        saw_attr(&history->ops[number], attr.mode, attr.nlink, attr.mtime);
    return result;
}

static int change(struct names_history *history, struct kernel *kernel, const struct names_op *op,
                  uint32_t number)
{
    const struct client_place place = place_of(history, op->dir, op->name);
    const struct client_place place2 = place_of(history, op->dir2, op->name2);
    uint64_t ino;
    int result;
    switch (op->verb) {
    case NAMES_CREATE:
    case NAMES_MKDIR:
        result = kernel_make(kernel, &place,
                             op->verb == NAMES_MKDIR ? S_IFDIR | 0755 : S_IFREG | 0644, &ino);
        if (result == 0)
            names_made(history, number, ino);
        return result;
    case NAMES_LINK:
        return kernel_link(kernel, history->inos[op->node], &place);
    case NAMES_UNLINK:
        return kernel_unlink(kernel, &place);
    case NAMES_RMDIR:
        return kernel_rmdir(kernel, &place);
    case NAMES_RENAME:
        return kernel_rename(kernel, &place, &place2, op->flags);
    case NAMES_SETATTR:
        return kernel_setattr(kernel, history->inos[op->node], mode_of(op->value), op->value);
    default:
        return look(history, kernel, op, number);
    }
}

/* ---- the load ------------------------------------------------------------------------------- */

struct listing {
    struct names_history *history;
    uint32_t first; /* number of the LOOKUP of the first name */
    bool seen[NAMES];
};

static void listed(void *context, struct slice name, uint64_t ino)
{
    struct listing *listing = context;
    for (uint32_t i = 0; i < NAMES; i++) {
        if (slice_equal(name, slice_of(names_text[i], strlen(names_text[i])))) {
            names_saw(listing->history, listing->first + i, ino);
            listing->seen[i] = true;
        }
    }
}

/* A LOOKUP of every name. */
static void list(struct world_client *client, uint16_t dir)
{
    struct world *world = client->world;
    struct listing listing = {.history = history_of(world), .first = history_of(world)->count};
    for (uint8_t i = 0; i < NAMES; i++) {
        const struct names_op op = {
            .verb = NAMES_LOOKUP, .client = (uint8_t)client->index, .dir = dir, .name = i};
        names_look(listing.history, names_begin(listing.history, &op, world_now_ns(world)));
    }
    int result = kernel_list(client->kernel, listing.history->inos[dir], listed, &listing);
    for (uint32_t i = 0; i < NAMES; i++)
        names_end(listing.history, listing.first + i,
                  result == 0 && !listing.seen[i] ? -ENOENT : result, world_now_ns(world));
}

/* What is changed all the time gets no leases (LEASE_REST_NS). So most of the time nearly all calls
 * only look. */
static bool is_calm(struct world *world)
{
    if (world->scenario.everything) /* its work comes in short bursts, with calm between them */
        return world_below(world, 4) > 0;
    return world_now_ns(world) % CYCLE_NS > BUSY_NS && world_below(world, CALM_LOOKS) > 0;
}

/* What was just used somewhere: there others may still have something old. */
static void follow(struct world *world, struct names_op *op)
{
    const struct names_history *history = history_of(world);
    uint32_t back = 1 + world_below(world, RECENT);
    if (history->count < back)
        return;
    const struct names_op *other = &history->ops[history->count - back];
    bool second = other->verb == NAMES_RENAME && world_below(world, 2);
    op->dir = second ? other->dir2 : other->dir;
    op->name = second ? other->name2 : other->name;
    if (history->inos[other->node])
        op->node = other->node;
}

static void step(struct world_client *client)
{
    enum { FIRST_LOOK = 13, LOOKS = 9 };
    static const enum names_verb verbs[FIRST_LOOK + LOOKS] = {
        NAMES_CREATE,  NAMES_CREATE,  NAMES_CREATE,  NAMES_MKDIR,   NAMES_LINK,   NAMES_UNLINK,
        NAMES_UNLINK,  NAMES_RMDIR,   NAMES_RENAME,  NAMES_RENAME,  NAMES_RENAME, NAMES_SETATTR,
        NAMES_SETATTR, NAMES_GETATTR, NAMES_GETATTR, NAMES_GETATTR, NAMES_LOOKUP, NAMES_LOOKUP,
        NAMES_LOOKUP,  NAMES_LOOKUP,  NAMES_LOOKUP,  NAMES_LOOKUP};
    static const uint32_t flags[] = {0, 0, 0, META_RENAME_NOREPLACE, META_RENAME_EXCHANGE};
    struct world *world = client->world;
    struct names_history *history = history_of(world);
    struct names_op op = {
        .verb = (uint8_t)verbs[is_calm(world) ? FIRST_LOOK + world_below(world, LOOKS)
                                              : world_below(world, FIRST_LOOK + LOOKS)],
        .client = (uint8_t)client->index,
        .name = (uint8_t)world_below(world, NAMES),
        .name2 = (uint8_t)world_below(world, NAMES),
        .dir = names_some_dir(history, &world->random),
        .dir2 = names_some_dir(history, &world->random),
        .node = names_some_node(history, &world->random),
        .flags = flags[world_below(world, ARRAY_COUNT(flags))],
    };
    if (world_below(world, 4) > 0)
        follow(world, &op);
    if (world_below(world, 20) == 0) {
        list(client, op.dir);
        return;
    }
    if (names_makes(op.verb) && !names_room(history))
        return;
    if (op.verb == NAMES_SETATTR)
        op.value = (uint16_t)(1 + history->count % VALUES);
    uint32_t number = names_begin(history, &op, world_now_ns(world));
    names_look(history, number);
    op = history->ops[number]; /* the list may move */
    int result = change(history, client->kernel, &op, number);
    names_end(history, number, result, world_now_ns(world));
    if (world->trace)
        names_print(history, &history->ops[number]);
}

static void setup(struct world *world)
{
    struct names_history *history = world->own[LOAD_MOUNTS] = calloc(1, sizeof *history);
    names_init(history, world_new_volume(world, "mounts"));
    history->may_be_full = world->scenario.small;
    history->has_kernels = true;
}

/* Without a kernel. */
static void finish(struct world *world)
{
    struct names_history *history = history_of(world);
    for (uint16_t node = 0; node < history->nodes; node++) {
        const struct names_op op = {.verb = NAMES_GETATTR, .client = DIRECTOR, .node = node};
        struct wire_attr attr;
        if (history->inos[node] == 0)
            continue;
        uint32_t number = names_begin(history, &op, world_now_ns(world));
        int result = client_getattr(world->client, &world_root, history->inos[node], &attr);
        if (result == 0)
            saw_attr(&history->ops[number], attr.mode, attr.nlink,
                     (uint64_t)file_time_split(attr.mtime).tv_sec);
        names_end(history, number, result, world_now_ns(world));
    }
}

static uint32_t check(struct world *world)
{
    struct names_history *history = history_of(world);
    if (!history)
        return 0;
    enum linear_result result = world->failed ? LINEAR_YES : names_check(history);
    names_fini(history);
    if (result == LINEAR_NO)
        world_fail(world, "a mount has seen what was not so");
    return result == LINEAR_UNDECIDED;
}

const struct load load_mounts = {"mounts", setup, step, finish, check};
