/* SPDX-License-Identifier: MIT */
/* Each client makes files of its own, of many sizes, writes them, removes their names and goes on
 * reading them. An open file must stay until it is closed. Afterwards the file and its space must
 * be gone.
 *
 * The load "streams" does the same with some MiB behind a file's first object. These go into packs
 * at once (data/stream.c). Many of these files are equal, and some get their room first. */
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "world.h"

static const uint32_t sizes[] = {0, 1, 200, 4096, 4097, 20000, 20000, 262145, 700000};

struct scratch {
    struct world *world;
    struct client *client;
    struct client_place place;
    struct client_file *file;
    uint32_t stamp;
    uint32_t offset;
    uint32_t bytes;
};

static void fill(const struct scratch *scratch, uint8_t *bytes)
{
    uint8_t cell[CELL_BYTES];
    for (uint32_t at = 0; at < scratch->bytes; at += CELL_BYTES) {
        cell_fill(cell, scratch->offset ? 1 + scratch->stamp % 2 : scratch->stamp, at);
        memcpy(bytes + at, cell, MIN(scratch->bytes - at, (uint32_t)CELL_BYTES));
    }
}

static int write_all(struct scratch *scratch)
{
    if (scratch->bytes == 0)
        return 0;
    const bool allocates = scratch->offset && scratch->stamp % 3 == 0;
    struct buf *buf = buf_new(scratch->bytes);
    fill(scratch, buf->data);
    int result =
        allocates ? client_fallocate(scratch->file, 0, scratch->offset, scratch->bytes) : 0;
    if (result == 0)
        result =
            client_write(scratch->file, scratch->offset, (struct buf_slice){buf, 0, buf->bytes});
    buf_put(buf);
    return result;
}

static int read_all(struct scratch *scratch)
{
    struct client_data data;
    int result = client_read(scratch->file, scratch->offset, scratch->bytes + 1, &data);
    if (result < 0)
        return result;
    uint8_t *want = mem_alloc(scratch->bytes + 1);
    uint8_t *got = mem_alloc(data.bytes + 1);
    fill(scratch, want);
    client_data_copy(&data, got);
    if (data.bytes != scratch->bytes || memcmp(got, want, data.bytes) != 0)
        result = -EBADMSG;
    client_data_fini(&data);
    mem_free(want);
    mem_free(got);
    return result;
}

/* The name is gone: nobody finds it. */
static int look(struct scratch *scratch)
{
    struct wire_attr attr;
    int result =
        client_lookup(scratch->client, &world_root, scratch->place.dir, scratch->place.name, &attr);
    return result == -ENOENT ? 0 : result < 0 ? result : -EEXIST;
}

static void end(struct scratch *scratch, const char **ret_verb, int *ret_result)
{
    *ret_verb = "unlink without bytes";
    *ret_result =
        client_unlink(scratch->client, &world_root, scratch->place.dir, scratch->place.name);
    (void)client_release(scratch->file); /* lazy; nothing depends on it */
}

/* The mount may have lost its write lease just while the file got other copies (docs/limits.md). */
static bool has_moved(const struct world *world, int result)
{
    return result == -EIO && (world->scenario.loads & 1u << LOAD_COPIES) &&
           !world_is_sure(world, world_now_ns(world));
}

static void live(struct scratch *scratch, const char **ret_verb, int *ret_result)
{
    bool syncs = world_below(scratch->world, 3) == 0;
    *ret_verb = "create";
    *ret_result = client_create(scratch->client, &world_root, &scratch->place, S_IFREG | 0600, true,
                                &scratch->file);
    if (world_is_full(scratch->world, *ret_result))
        *ret_result = 0;
    if (!scratch->file)
        return;
    *ret_verb = "write";
    *ret_result = write_all(scratch);
    if (world_is_full(scratch->world, *ret_result) || has_moved(scratch->world, *ret_result)) {
        end(scratch, ret_verb, ret_result);
        return;
    }
    if (*ret_result == 0 && syncs) {
        *ret_verb = "fsync";
        *ret_result = client_fsync(scratch->file);
    }
    if (*ret_result == 0) {
        *ret_verb = "unlink";
        *ret_result =
            client_unlink(scratch->client, &world_root, scratch->place.dir, scratch->place.name);
    }
    if (*ret_result == 0)
        fiber_sleep(world_between(scratch->world, 0, scratch->world->scenario.think_ns * 8));
    if (*ret_result == 0) {
        *ret_verb = "read without a name";
        *ret_result = read_all(scratch);
    }
    (void)client_release(scratch->file); /* lazy; nothing depends on it */
    if (*ret_result == 0) {
        *ret_verb = "lookup after unlink";
        *ret_result = look(scratch);
    }
}

static void one_file(struct world_client *client, uint32_t offset, uint32_t bytes)
{
    struct world *world = client->world;
    const char *verb;
    char name[32];
    int result;
    struct scratch scratch = {.world = world, .client = client->client};
    scratch.stamp = ++world->scratches;
    scratch.offset = offset;
    scratch.bytes = bytes;
    (void)snprintf(name, sizeof name, "scratch%s%u", world->cluster.site ? "-far" : "",
                   scratch.stamp);
    scratch.place = (struct client_place){CFS_ROOT_INO, slice_of(name, strlen(name))};
    live(&scratch, &verb, &result);
    world_tell(world, "client%u %s, %u bytes: %s %s", client->index, name, scratch.bytes, verb,
               result < 0 ? error_name(result) : "ok");
    if (result < 0)
        world_fail(world, "client%u %s, %u bytes: %s: %s", client->index, name, scratch.bytes, verb,
                   error_name(result));
}

static void step(struct world_client *client)
{
    one_file(client, 0, sizes[world_below(client->world, ARRAY_COUNT(sizes))]);
}

static void stream_setup(struct world *world)
{
    world_set_redundancy(world, world->map, 0, 2);
}

static void stream_step(struct world_client *client)
{
    enum { RARE = 24 };
    if (world_below(client->world, RARE) == 0)
        one_file(client, 2 * OBJECT_BYTES - 2 * DATA_IO_MAX,
                 DATA_IO_MAX + world_below(client->world, 5 * DATA_IO_MAX / 2));
}

const struct load load_streams = {"streams", stream_setup, stream_step, NULL, NULL};
const struct load load_scratch = {"scratch", NULL, step, NULL, NULL};
