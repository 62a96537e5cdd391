/* SPDX-License-Identifier: MIT */
/* Readers beside writers: mounts read files while others let them grow, write over them, cut them
 * and punch holes, and judge every cell they see (readers.c).
 *
 * Picture. There are a few files at a time, at places where something happens (the size at which a
 * file leaves its inode, the border of two objects). Each client has one of them open, to read or
 * to write, for some operations; a writer then closes it as a program does. A file that has had its
 * changes is replaced by a new one: its past stays short enough to be judged at every read.
 *
 * A kernel keeps the pages of a file if its change number is still the same at the next open. Here
 * the last read of each client is kept by that rule, and judged again as if it were read then. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "readers.h"
#include "world.h"

enum { PLACES = 3, SESSION_OPS = 10, LOOK_BACK = 64 };

/* In cells: what is used of a file. */
static const struct window {
    uint32_t first;
    uint32_t count;
} windows[PLACES] = {
    {0, 64},                             /* 8 KiB: inline, then not */
    {0, READERS_CELLS_MAX},              /* 64 KiB */
    {(4 << 20) / CELL_BYTES - 128, 256}, /* two objects */
};

/* What a client has open. */
struct session {
    struct readers_file *file;
    struct client_file *open; /* on the host's heap; NULL: nothing */
    uint32_t life;            /* of the client */
    uint32_t place;
    uint32_t left; /* operations */
    bool writes;
    uint64_t opened_ns;
    uint64_t change; /* number, when it was opened */
};

/* Pages in a kernel. */
struct kept {
    const struct readers_file *file; /* NULL: none */
    uint32_t life;
    uint64_t change;
    struct readers_read read;
};

struct own {
    struct readers_file *now[PLACES];
    uint32_t made;
    struct session sessions[SCENARIO_CLIENTS_MAX];
    struct kept kept[SCENARIO_CLIENTS_MAX][PLACES];
};

static struct own *own_of(struct world *world)
{
    return world->own[LOAD_READERS];
}

/* ---- files and opens ------------------------------------------------------------------------ */

static void replace_file(struct world *world, struct client *client, uint32_t place)
{
    struct own *own = own_of(world);
    uint32_t number = own->made++;
    uint64_t ino = world_new_file(world, client, "readers", number);
    if (ino == 0)
        return;
    struct readers_file *file = calloc(1, sizeof *file); /* for the whole run */
    file->number = number;
    file->ino = ino;
    own->now[place] = file;
}

/* readers_check, by what is sure to have come to the servers. */
static bool check(const struct world *world, const struct readers_file *file,
                  const struct readers_read *read)
{
    struct readers_file sure = *file;
    for (uint32_t i = 0; i < sure.count; i++) {
        struct readers_change *change = &sure.changes[i];
        if (change->end_ns != READERS_NEVER && !world_is_sure(world, change->end_ns))
            change->end_ns = change->closed_ns = READERS_NEVER;
    }
    return readers_check(&sure, read, 0);
}

/* The kernel would go on with the pages it has: are they right? */
static void look_at_kept(struct world_client *client, const struct session *session)
{
    struct world *world = client->world;
    struct kept *kept = &own_of(world)->kept[client->index][session->place];
    if (kept->file == session->file && kept->life == client->lives &&
        kept->change == session->change) {
        kept->read.kept = true;
        kept->read.opened_ns = session->opened_ns;
        kept->read.begin_ns = kept->read.end_ns = world_now_ns(world);
        if (!check(world, session->file, &kept->read))
            world_fail(world, "the change number does not tell a kernel that its pages are old");
    }
    kept->file = NULL;
}

static void session_begin(struct world_client *client, struct session *session)
{
    struct world *world = client->world;
    struct own *own = own_of(world);
    uint32_t place = world_below(world, PLACES);
    if (!own->now[place] || own->now[place]->count == READERS_OPS_MAX) {
        replace_file(world, client->mount, place);
        return;
    }
    struct wire_attr attr;
    struct client_file *open;
    struct readers_file *file = own->now[place];
    uint64_t now_ns = world_now_ns(world);
    int result = client_open(client->mount, &world_root, file->ino, &open);
    if (result < 0) {
        world_open_failed(world, "/readers", file->number, result);
        return;
    }
    client_file_attr(open, &attr);
    *session = (struct session){.file = file,
                                .open = open,
                                .life = client->lives,
                                .place = place,
                                .left = 1 + world_below(world, SESSION_OPS),
                                .writes = world_below(world, 5) < 2,
                                .opened_ns = now_ns,
                                .change = attr.change};
    look_at_kept(client, session);
}

/* close(2) waits for nothing; the release comes when it comes. */
static void session_end(struct world_client *client, struct session *session)
{
    uint64_t now_ns = world_now_ns(client->world);
    struct client_file *open = session->open;
    readers_closed(session->file, client->index, client->lives, now_ns, now_ns);
    session->open = NULL;
    (void)client_release(open);
}

/* ---- reading -------------------------------------------------------------------------------- */

/* Read what read says, and judge it. */
static void read_and_judge(struct world *world, const struct readers_file *file,
                           struct client_file *open, struct readers_read *read)
{
    struct client_data data;
    read->begin_ns = world_now_ns(world);
    int result =
        client_read(open, (uint64_t)read->cell * CELL_BYTES, read->count * CELL_BYTES, &data);
    read->end_ns = world_now_ns(world);
    if (result < 0) {
        if (result != -EIO)
            world_fail(world, "read of /readers%u: %s", file->number, error_name(result));
        read->got = 0;
        return;
    }
    uint8_t *bytes = mem_alloc(data.bytes + 1);
    client_data_copy(&data, bytes);
    read->got = data.bytes / CELL_BYTES;
    for (uint32_t i = 0; i < read->got; i++)
        read->seen[i] = cell_stamp(bytes + i * CELL_BYTES, read->cell + i);
    if (data.bytes % CELL_BYTES || !check(world, file, read))
        world_fail(world, "a reader of /readers%u saw what was never there", file->number);
    mem_free(bytes);
    client_data_fini(&data);
}

static void look(struct world_client *client, struct session *session)
{
    struct world *world = client->world;
    const struct window *window = &windows[session->place];
    struct readers_read *read = calloc(1, sizeof *read);
    struct wire_attr attr;
    client_file_attr(session->open, &attr);
    uint32_t end = (uint32_t)(attr.size / CELL_BYTES), back = world_below(world, LOOK_BACK);
    bool follows = world_below(world, 4) && end > window->first + back;
    read->client = client->index;
    read->life = client->lives;
    read->cell = follows ? end - back : window->first + world_below(world, window->count);
    read->count = 1 + world_below(world, READERS_CELLS_MAX);
    read->opened_ns = session->opened_ns;
    read_and_judge(world, session->file, session->open, read);
    own_of(world)->kept[client->index][session->place] =
        (struct kept){session->file, client->lives, session->change, *read};
    free(read);
}

/* At the end: all that was acknowledged has to show. */
static void finish(struct world *world)
{
    struct readers_read *read = calloc(1, sizeof *read);
    for (uint32_t i = 0; i < PLACES && !world->failed; i++) {
        const struct readers_file *file = own_of(world)->now[i];
        struct client_file *open;
        *read = (struct readers_read){.client = SCENARIO_CLIENTS_MAX,
                                      .cell = windows[i].first,
                                      .count = windows[i].count,
                                      .opened_ns = world_now_ns(world)};
        int result = file ? client_open(world->client, &world_root, file->ino, &open) : 0;
        if (result < 0)
            world_fail(world, "open of /readers%u: %s", file->number, error_name(result));
        if (!file || result < 0)
            continue;
        read_and_judge(world, file, open, read);
        (void)client_release(open); /* the end */
    }
    free(read);
}

/* ---- changing ------------------------------------------------------------------------------- */

static void choose(struct world *world, const struct session *session,
                   struct readers_change *change)
{
    const struct window *window = &windows[session->place];
    struct wire_attr attr;
    client_file_attr(session->open, &attr);
    uint32_t what = world_below(world, 20), stop = window->first + window->count;
    uint32_t end = MAX((uint32_t)(attr.size / CELL_BYTES), window->first);
    uint32_t some = window->first + world_below(world, window->count);
    change->verb = what < 15 ? READERS_WRITE : what < 17 ? READERS_PUNCH : READERS_TRUNCATE;
    change->cell = what < 10 && end < stop ? end : some; /* mostly, it grows */
    change->count = 1 + world_below(world, MIN(stop - change->cell, window->count / 4));
    change->size = what == 17 ? some : 0;
}

static int perform(struct world_client *client, const struct session *session,
                   const struct readers_change *change)
{
    uint64_t offset = (uint64_t)change->cell * CELL_BYTES;
    uint32_t bytes = change->count * CELL_BYTES;
    struct wire_attr attr;
    const struct client_setattr set = {.valid = META_SET_SIZE,
                                       .size = (uint64_t)change->size * CELL_BYTES};
    if (change->verb == READERS_TRUNCATE)
        return client_setattr(client->mount, &world_root, session->file->ino, &set, &attr);
    if (change->verb == READERS_PUNCH)
        return client_fallocate(session->open, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                                bytes);
    struct buf *buf = buf_new(bytes);
    for (uint32_t i = 0; i < change->count; i++)
        cell_fill(buf->data + i * CELL_BYTES, change->stamp, change->cell + i);
    int result = client_write(session->open, offset, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static void change(struct world_client *client, const struct session *session)
{
    struct world *world = client->world;
    struct readers_change wanted = {.client = client->index, .life = client->lives};
    choose(world, session, &wanted);
    struct readers_change *mine = readers_begin(session->file, &wanted, world_now_ns(world));
    if (!mine)
        return;
    client->changing = true;
    int result = perform(client, session, mine);
    client->changing = false;
    if (result == 0)
        mine->end_ns = world_now_ns(world);
    else if (result != -EIO && !world_is_full(world, result))
        world_fail(world, "a change of /readers%u: %s", session->file->number, error_name(result));
}

static void step(struct world_client *client)
{
    struct world *world = client->world;
    struct session *session = &own_of(world)->sessions[client->index];
    if (!session->open || session->life != client->lives) {
        session->open = NULL; /* it has died with its host */
        session_begin(client, session);
    } else if (session->left-- == 0) {
        session_end(client, session);
    } else if (session->writes) {
        change(client, session);
    } else {
        look(client, session);
    }
}

static void setup(struct world *world)
{
    world->own[LOAD_READERS] = calloc(1, sizeof(struct own));
}

const struct load load_readers = {"readers", setup, step, finish, NULL};
