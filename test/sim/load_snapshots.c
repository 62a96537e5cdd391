/* SPDX-License-Identifier: MIT */
/* Snapshots of the volume with LOAD_FILES' files are taken, read, cloned and removed under the
 * storm of all other operations and faults.
 *
 * Judge. What is read in a snapshot was read at one moment of the call that took it. So it goes
 * into the history of the files as reads of that time, and has to fit there (files_check). And what
 * was read once has to be read again later, also in a clone. Of each clone, one file is written
 * over, so that this would be read elsewhere if it were shared. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "base/assert.h"
#include "base/errors.h"
#include "base/mem.h"
#include "world.h"

enum { KEPT = 6, LOOKS = 8, RARE = 4, PATH_ROOM = 64, CLONES = 3 };
/* This file of each clone is written over as a whole. It is one of the small ones, since clones
 * stay: LOAD_FILL wants nearly all space back. */
enum { SPOILT = 0, SPOILT_BYTES = 8 << 10 };
#define CLONE_NS (60 * NS_PER_S)

/* What was read in a snapshot. */
struct look {
    uint32_t file;
    uint32_t cell;
    uint32_t count;
    uint32_t got;
    uint32_t seen[FILES_CELLS_MAX];
};

struct taken {
    uint32_t number; /* part of its name; 0: none */
    bool busy;       /* a client takes, reads, clones or removes it */
    bool cloned;
    bool judged;    /* all mounts had sent what they kept back */
    uint64_t begin; /* as in files_op */
    uint64_t end;
    uint64_t begin_ns;
    uint64_t end_ns;
    uint32_t look_count;
    struct look looks[LOOKS];
};

struct own {
    uint32_t last;
    struct taken taken[KEPT];
};

static void setup(struct world *world)
{
    world->own[LOAD_SNAPSHOTS] = calloc(1, sizeof(struct own));
}

static bool has_files(const struct world *world)
{
    return world->scenario.loads & (1u << LOAD_FILES);
}

static may_yield int call(struct world_client *client, uint32_t number, bool take,
                          uint32_t *ret_silent)
{
    struct wire_attr attr;
    char name[16];
    int bytes = snprintf(name, sizeof name, "s%u", number);
    int result = client_walk(client->client, &world_root, "/files", true, &attr);
    const struct client_place place = {attr.ino, slice_of(name, (size_t)bytes)};
    return result < 0 ? result
                      : client_snapshot(client->client, &world_root, &place, take, ret_silent);
}

static void take(struct world_client *client, struct own *own, struct taken *taken)
{
    struct world *world = client->world;
    uint32_t silent = 0, number = ++own->last;
    *taken = (struct taken){
        .busy = true, .begin = ++world->files.clock, .begin_ns = world_now_ns(world)};
    int result = call(client, number, true, &silent);
    taken->end = ++world->files.clock;
    taken->end_ns = world_now_ns(world);
    taken->judged = silent == 0;
    taken->busy = false;
    world_tell(world, "client%u took snapshot %u: %d, %u mounts were silent", client->index, number,
               result, silent);
    taken->number = result < 0 ? 0 : number; /* it may be there; nobody looks at it */
    if (result < 0 && result != -EAGAIN && result != -EIO && !world_is_full(world, result))
        world_fail(world, "a snapshot: %s", error_name(result));
}

/* Read some cells of a file. 0, or an error; -ENOENT: no such snapshot. */
static may_yield int read_cells(struct world_client *client, uint32_t number, bool in_clone,
                                struct look *look)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client_file *file;
    struct client_data data;
    struct wire_attr attr;
    char path[PATH_ROOM];
    (void)snprintf(path, sizeof path, in_clone ? "/clone%u/file%u" : "/files/.snapshots/s%u/file%u",
                   number, look->file);
    int result = client_walk(client->client, &world_root, path, true, &attr);
    if (result == 0)
        result = client_open(client->client, &reads, attr.ino, &file);
    if (result < 0)
        return result;
    result = client_read(file, (uint64_t)look->cell * CELL_BYTES, look->count * CELL_BYTES, &data);
    if (result == 0) {
        uint8_t *bytes = mem_alloc(data.bytes + 1);
        client_data_copy(&data, bytes);
        look->got = data.bytes / CELL_BYTES;
        for (uint32_t i = 0; i < look->got; i++)
            look->seen[i] = cell_stamp(bytes + (size_t)i * CELL_BYTES, look->cell + i);
        mem_free(bytes);
        client_data_fini(&data);
    }
    (void)client_release(file); /* it was only read */
    return result;
}

static void judge(struct world *world, const struct taken *taken, const struct look *look)
{
    const struct files_op op = {.verb = FILES_READ,
                                .client = 90,
                                .file = (uint8_t)look->file,
                                .cell = look->cell,
                                .count = look->count};
    uint32_t number = files_begin(&world->files, &op, taken->begin_ns);
    struct files_op *mine = &world->files.ops[number];
    mine->got = look->got;
    mine->seen = calloc(look->got + 1, sizeof *mine->seen);
    memcpy(mine->seen, look->seen, look->got * sizeof look->seen[0]);
    files_end(&world->files, number, 0, taken->end_ns);
    mine->begin = taken->begin;
    mine->end = taken->end;
    for (uint32_t i = 0; i < look->got; i++) {
        if (look->seen[i] == CELL_TORN)
            world_fail(world, "cell %u of file %u in snapshot %u is not what anybody wrote",
                       look->cell + i, look->file, taken->number);
    }
}

static void look_at(struct world_client *client, struct taken *taken)
{
    struct world *world = client->world;
    static const uint32_t places[] = {0, (256 << 10) / CELL_BYTES - 64,
                                      (4 << 20) / CELL_BYTES - 64};
    bool again = taken->look_count == LOOKS || (taken->look_count && world_below(world, 2));
    struct look now = {.file = world_below(world, FILES),
                       .cell =
                           places[world_below(world, ARRAY_COUNT(places))] + world_below(world, 64),
                       .count = 1 + world_below(world, 60)};
    const struct look *before = NULL;
    if (again) {
        before = &taken->looks[world_below(world, taken->look_count)];
        now = (struct look){before->file, before->cell, before->count, 0, {0}};
    }
    taken->busy = true;
    bool in_clone = taken->cloned && now.file != SPOILT && world_below(world, 2);
    int result = read_cells(client, taken->number, in_clone, &now);
    taken->busy = false;
    world_tell(world, "client%u read file%u cells %u to %u of %s %u: %d, got %u", client->index,
               now.file, now.cell, now.cell + now.count - 1, in_clone ? "clone" : "snapshot",
               taken->number, result, now.got);
    if (result == -EIO || (in_clone && world_is_full(world, result)))
        return; /* servers were silent, or had no room to fill the clone's file */
    if (result < 0) {
        world_fail(world, "file%u of snapshot %u: %s", now.file, taken->number, error_name(result));
        return;
    }
    if (before && (now.got != before->got ||
                   memcmp(now.seen, before->seen, now.got * sizeof now.seen[0]) != 0))
        world_fail(world, "cells %u to %u of file%u in snapshot %u have changed", now.cell,
                   now.cell + now.count - 1, now.file, taken->number);
    if (again)
        return;
    taken->looks[taken->look_count++] = now;
    if (taken->judged)
        judge(world, taken, &now);
}

/* Write over all that a file has. */
static may_yield int spoil(struct world_client *client, uint64_t dir)
{
    const struct client_cred writes = {.checked = true, .access = META_WRITES};
    struct client_file *file;
    struct wire_attr attr;
    char name[16];
    int bytes = snprintf(name, sizeof name, "file%u", SPOILT);
    int result =
        client_lookup(client->client, &world_root, dir, slice_of(name, (size_t)bytes), &attr);
    if (result == 0)
        result = client_open(client->client, &writes, attr.ino, &file);
    if (result < 0)
        return result;
    assert(attr.size <= SPOILT_BYTES);
    struct buf *buf = buf_new(SPOILT_BYTES);
    memset(buf->data, 0xee, SPOILT_BYTES);
    result = client_write(file, 0, (struct buf_slice){buf, 0, SPOILT_BYTES});
    buf_put(buf);
    int released = client_release(file);
    return result < 0 ? result : released;
}

static may_yield int make_clone(struct world_client *client, uint32_t number)
{
    char name[16], path[PATH_ROOM];
    int bytes = snprintf(name, sizeof name, "clone%u", number);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
    struct wire_attr from, to;
    (void)snprintf(path, sizeof path, "/files/.snapshots/s%u", number);
    int result = client_walk(client->client, &world_root, path, true, &from);
    if (result == 0)
        result = client_mknod(client->client, &world_root, &place, S_IFDIR | 0755, 0, &to);
    if (result == 0)
        result = client_clone(client->client, &world_root, &to, from.ino, env_now_ns() + CLONE_NS);
    return result < 0 ? result : spoil(client, to.ino);
}

static void clone(struct world_client *client, struct taken *taken)
{
    struct world *world = client->world;
    taken->busy = true;
    int result = make_clone(client, taken->number);
    taken->busy = false;
    taken->cloned = result == 0; /* else it may be there; nobody looks at it */
    world_tell(world, "client%u cloned snapshot %u: %d", client->index, taken->number, result);
    if (result < 0 && result != -EIO && result != -ERR_TIMED_OUT && result != -ENOENT &&
        result != -EEXIST && !world_is_full(world, result))
        world_fail(world, "a clone: %s", error_name(result));
}

static void take_away(struct world_client *client, struct taken *taken)
{
    uint32_t silent;
    taken->busy = true;
    int result = call(client, taken->number, false, &silent);
    world_tell(client->world, "client%u removed snapshot %u: %d", client->index, taken->number,
               result);
    if (result == -EBUSY) {
        taken->busy = false;
        return; /* a clone needs it */
    }
    if (result < 0 && result != -EIO && result != -ENOENT)
        world_fail(client->world, "snapshot %u cannot be removed: %s", taken->number,
                   error_name(result));
    *taken = (struct taken){0};
}

static void step(struct world_client *client)
{
    struct world *world = client->world;
    struct own *own = world->own[LOAD_SNAPSHOTS];
    struct taken *taken = &own->taken[world_below(world, KEPT)];
    uint32_t what = world_below(world, 2 * RARE);
    if (!has_files(world) || taken->busy)
        return;
    if (taken->number == 0 && what == 0)
        take(client, own, taken);
    else if (taken->number != 0 && what == 1)
        take_away(client, taken);
    else if (taken->number != 0 && what == 2 && !taken->cloned && world_below(world, CLONES) == 0)
        clone(client, taken);
    else if (taken->number != 0)
        look_at(client, taken);
}

/* All that are left, once more. */
static void finish(struct world *world)
{
    struct own *own = world->own[LOAD_SNAPSHOTS];
    struct world_client self = {.world = world, .client = world->client, .index = 99};
    for (uint32_t i = 0; i < KEPT; i++) {
        struct taken *taken = &own->taken[i];
        bool known = taken->number != 0 && !taken->busy; /* else its client has died */
        for (uint32_t k = 0; k < LOOKS && known && !world->failed; k++)
            look_at(&self, taken);
    }
}

const struct load load_snapshots = {"snapshots", setup, step, finish, NULL};
