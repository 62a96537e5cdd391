/* SPDX-License-Identifier: MIT */
/* Users with different rights, in one directory where all may write and nobody may remove what is
 * not his (mode 1777), on several clients.
 *
 * Picture. Each operation is one user's. Most go to the servers to be judged there, as from a
 * program without a kernel before it. Some come through a kernel, played here: it looks names up,
 * believes what it was told for a ttl, judges opens by that, and sends the request with the remark
 * that permissions have been checked. ESTALE makes it look again. What it refuses by itself is not
 * judged. In the end rights.c says whether POSIX allows what was answered.
 *
 * Times. Mounts also write into files that they keep open, while others set their modification
 * times. The last change wins: a time that was set stays until somebody writes again, however late
 * a mount sends the times of its writes; and a later write shows. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "rights.h"
#include "world.h"

enum { KERNEL_TRIES = 3, TIMES_FILES = 2, TIMES_MAX = 2000, TIMES_BYTES = 64 << 10 };
#define TIMES_CLOSE_NS (50 * NS_PER_MS) /* apart, or either may count as the last */
#define TIMES_LATE_NS  (3 * NS_PER_S)   /* so late a write's time may come while the file is open */
#define TIMES_CUT_NS   (30 * NS_PER_S)  /* later still if the mount cannot reach a server */

/* What a kernel believes of a name. */
struct believed {
    bool known;
    uint32_t life;
    uint64_t at_ns;
    struct wire_attr attr;
};

enum times_verb { TIMES_WRITE, TIMES_SET };

struct times_change {
    enum times_verb verb;
    uint32_t file;
    uint32_t client;
    uint32_t life; /* of its host: what it keeps back dies with that */
    uint64_t begin_ns;
    uint64_t end_ns; /* UINT64_MAX: no answer */
    struct file_time mtime;
};

struct own {
    uint64_t dir;
    struct rights_history rights;
    struct believed believed[SCENARIO_CLIENTS_MAX][RIGHTS_NAMES];
    uint64_t times_inos[TIMES_FILES];
    struct client_file *times_open[SCENARIO_CLIENTS_MAX][TIMES_FILES]; /* on the host's heap */
    uint32_t times_life[SCENARIO_CLIENTS_MAX];
    uint32_t times_count;
    struct times_change times[TIMES_MAX];
};

static const uint32_t modes[] = {0600, 0640, 0660, 0644, 0666, 0400, 0};

static struct own *own_of(struct world *world)
{
    return world->own[LOAD_USERS];
}

static struct client_cred cred_of(uint32_t user, bool checked)
{
    const struct rights_user *row = &rights_users[user];
    return (struct client_cred){.uid = row->uid,
                                .gid = row->gid,
                                .groups = &row->group,
                                .group_count = row->group && !checked,
                                .checked = checked};
}

static struct client_place place_of(struct world *world, uint32_t name)
{
    static const char *const names[RIGHTS_NAMES] = {"a", "b", "c", "d"};
    return (struct client_place){own_of(world)->dir, slice_of(names[name], 1)};
}

/* ---- names and rights ----------------------------------------------------------------------- */

/* As the kernel does: 0 and the file, or an error. *ret_by_ino: it went by an inode it knew.
 * -ERR_CANCELED: it refused by itself, or gave up. */
static int open_by_kernel(struct world_client *client, const struct rights_op *op,
                          struct client_file **ret_file, bool *ret_by_ino)
{
    struct world *world = client->world;
    struct believed *believed = &own_of(world)->believed[client->index][op->name];
    struct client_cred cred = cred_of(op->user, true);
    const struct client_place place = place_of(world, op->name);
    for (uint32_t tries = 0; tries < KERNEL_TRIES; tries++) {
        bool fresh = believed->life == client->lives &&
                     world_now_ns(world) < believed->at_ns + CLUSTER_TTL_NS;
        int result = 0;
        if (tries > 0 || !fresh) {
            believed->at_ns = world_now_ns(world);
            believed->life = client->lives;
            result =
                client_lookup(client->mount, &world_root, place.dir, place.name, &believed->attr);
            believed->known = result == 0;
        }
        if (result < 0 && result != -ENOENT)
            return result;
        const struct wire_attr attr = believed->attr;
        *ret_by_ino = believed->known;
        if (believed->known && !rights_may_open(op->user, attr.uid, attr.gid, attr.mode))
            return -ERR_CANCELED;
        cred.judged_age_ns = believed->known ? world_now_ns(world) - believed->at_ns + 1 : 0;
        if (believed->known && tries == 0)
            cred.judged_age_ns += MAP_ASK_TRY_NS; /* on its way (front/fuse/again.c) */
        result = believed->known
                     ? client_open(client->mount, &cred, attr.ino, ret_file)
                     : client_create(client->mount, &cred, &place, op->mode, false, ret_file);
        if (result != -ESTALE)
            return result;
    }
    return -ERR_CANCELED;
}

static int do_create(struct world_client *client, uint32_t number)
{
    struct rights_history *history = &own_of(client->world)->rights;
    const struct rights_op op = history->ops[number];
    const struct client_place place = place_of(client->world, op.name);
    const struct client_cred cred = cred_of(op.user, false);
    struct client_file *file;
    bool by_ino = false;
    int result = op.kernel ? open_by_kernel(client, &op, &file, &by_ino)
                           : client_create(client->client, &cred, &place, op.mode, false, &file);
    struct rights_op *mine = &history->ops[number]; /* the list may have moved */
    if (result == 0) {
        mine->ino = client_file_ino(file);
        (void)client_release(file); /* nothing was changed through it */
    } else if (by_ino) {
        mine->ino = own_of(client->world)->believed[client->index][op.name].attr.ino;
    }
    mine = &history->ops[number];
    if (by_ino)
        mine->verb = RIGHTS_OPEN;
    return result;
}

static int do_open(struct world_client *client, const struct rights_op *op)
{
    const struct client_cred cred = cred_of(op->user, false);
    struct client_file *file;
    int result = client_open(client->client, &cred, op->ino, &file);
    if (result == 0)
        (void)client_release(file); /* nothing was changed through it */
    return result;
}

static int do_setattr(struct world_client *client, const struct rights_op *op, uint32_t valid)
{
    const struct client_cred cred = cred_of(op->user, false);
    const struct client_setattr set = {
        .valid = valid, .mode = op->mode, .uid = op->id, .gid = op->id, .size = 10};
    struct wire_attr attr;
    return client_setattr(client->client, &cred, op->ino, &set, &attr);
}

static int do_stat(struct world_client *client, uint32_t number)
{
    struct rights_history *history = &own_of(client->world)->rights;
    struct wire_attr attr;
    int result = client_getattr(client->client, &world_root, history->ops[number].ino, &attr);
    if (result == 0)
        history->ops[number].mode = attr.mode & 07777;
    return result;
}

static int perform(struct world_client *client, uint32_t number)
{
    struct world *world = client->world;
    const struct rights_op op = own_of(world)->rights.ops[number];
    const struct client_cred cred = cred_of(op.user, false);
    const struct client_place place = place_of(world, op.name), to = place_of(world, op.name2);
    switch ((enum rights_verb)op.verb) {
    case RIGHTS_CREATE:
        return do_create(client, number);
    case RIGHTS_UNLINK:
        return client_unlink(client->client, &cred, place.dir, place.name);
    case RIGHTS_RENAME:
        return client_rename(client->client, &cred, &place, &to, 0);
    case RIGHTS_OPEN:
        return do_open(client, &op);
    case RIGHTS_TRUNCATE:
        return do_setattr(client, &op, META_SET_SIZE);
    case RIGHTS_SETXATTR:
        return client_setxattr(client->client, &cred, op.ino, slice_of("user.a", 6),
                               slice_of("b", 1), 0);
    case RIGHTS_CHMOD:
        return do_setattr(client, &op, META_SET_MODE);
    case RIGHTS_CHGRP:
        return do_setattr(client, &op, META_SET_GID);
    case RIGHTS_CHOWN:
        return do_setattr(client, &op, META_SET_UID);
    case RIGHTS_STAT:
        return do_stat(client, number);
    }
    WRONG("verb");
}

static void choose(struct world *world, struct rights_op *op)
{
    static const enum rights_verb verbs[] = {
        RIGHTS_CREATE, RIGHTS_CREATE, RIGHTS_CREATE,   RIGHTS_CREATE,   RIGHTS_UNLINK,
        RIGHTS_UNLINK, RIGHTS_RENAME, RIGHTS_OPEN,     RIGHTS_OPEN,     RIGHTS_OPEN,
        RIGHTS_CHMOD,  RIGHTS_CHMOD,  RIGHTS_TRUNCATE, RIGHTS_SETXATTR, RIGHTS_CHGRP,
        RIGHTS_CHOWN,  RIGHTS_STAT};
    op->verb = (uint8_t)verbs[world_below(world, ARRAY_COUNT(verbs))];
    op->user = (uint8_t)world_below(world, RIGHTS_USERS);
    op->name = (uint8_t)world_below(world, RIGHTS_NAMES);
    op->name2 = (uint8_t)world_below(world, RIGHTS_NAMES);
    op->mode = modes[world_below(world, ARRAY_COUNT(modes))];
    op->kernel = op->verb == RIGHTS_CREATE && world_below(world, 2);
    const struct rights_user *other = &rights_users[world_below(world, RIGHTS_USERS)];
    op->id = op->verb == RIGHTS_CHOWN ? other->uid : world_below(world, 2) ? 200 : other->gid;
}

static void step_rights(struct world_client *client)
{
    struct world *world = client->world;
    struct own *own = own_of(world);
    struct rights_op op = {.client = (uint8_t)client->index};
    choose(world, &op);
    if (op.verb > RIGHTS_RENAME) {
        const struct client_place place = place_of(world, op.name);
        struct wire_attr attr;
        if (client_lookup(client->client, &world_root, place.dir, place.name, &attr) < 0)
            return; /* there is none to ask about */
        op.ino = attr.ino;
    }
    uint32_t number = rights_begin(&own->rights, &op, world_now_ns(world));
    int result = perform(client, number);
    if (result == -ERR_CANCELED || world_is_full(world, result))
        rights_forget(&own->rights, number);
    else
        rights_end(&own->rights, number, result, world_now_ns(world));
}

/* ---- times ---------------------------------------------------------------------------------- */

static struct times_change *times_begin(struct world_client *client, enum times_verb verb,
                                        uint32_t file)
{
    struct own *own = own_of(client->world);
    if (own->times_count == TIMES_MAX)
        return NULL;
    struct times_change *change = &own->times[own->times_count++];
    *change = (struct times_change){.verb = verb,
                                    .file = file,
                                    .client = client->index,
                                    .life = client->lives,
                                    .begin_ns = world_now_ns(client->world),
                                    .end_ns = UINT64_MAX,
                                    .mtime = {own->times_count * NS_PER_S}};
    return change;
}

static int times_write(struct world_client *client, uint32_t file)
{
    struct own *own = own_of(client->world);
    struct client_file **open = &own->times_open[client->index][file];
    uint64_t offset = world_below(client->world, TIMES_BYTES / DATA_BLOCK_BYTES) * DATA_BLOCK_BYTES;
    int result = *open ? 0 : client_open(client->mount, &world_root, own->times_inos[file], open);
    if (result < 0)
        return result;
    struct buf *buf = buf_new(DATA_BLOCK_BYTES);
    memset(buf->data, 't', DATA_BLOCK_BYTES);
    result = client_write(*open, offset, (struct buf_slice){buf, 0, DATA_BLOCK_BYTES});
    buf_put(buf);
    return result;
}

/* The last change that was certainly made before, if no other may have come after it. */
static const struct times_change *times_last(const struct own *own, uint32_t file,
                                             uint64_t begin_ns)
{
    const struct times_change *last = NULL;
    for (uint32_t i = 0; i < own->times_count; i++) {
        const struct times_change *change = &own->times[i];
        if (change->file == file && change->end_ns < begin_ns &&
            (!last || change->begin_ns > last->begin_ns))
            last = change;
    }
    for (uint32_t i = 0; last && i < own->times_count; i++) {
        const struct times_change *change = &own->times[i];
        if (change != last && change->file == file && change->end_ns != UINT64_MAX &&
            change->end_ns + TIMES_CLOSE_NS < last->begin_ns)
            continue;
        if (change != last && change->file == file)
            return NULL;
    }
    return last;
}

static void times_look(struct world *world, struct client *client, uint32_t file)
{
    struct own *own = own_of(world);
    struct wire_attr attr;
    uint64_t begin_ns = world_now_ns(world);
    if (client_getattr(client, &world_root, own->times_inos[file], &attr) < 0)
        return;
    const struct times_change *last = times_last(own, file, begin_ns);
    if (!last)
        return;
    bool cut = world->scenario.faults & (1u << FAULT_CUT_CLIENT);
    uint64_t late_ns = cut ? TIMES_CUT_NS : TIMES_LATE_NS;
    bool is_set = attr.mtime.ns < (TIMES_MAX + 1) * NS_PER_S;
    if (last->verb == TIMES_SET && attr.mtime.ns != last->mtime.ns)
        world_fail(world,
                   "/time%u: client%u set the time to %.0f s at %.6f, nobody has written since, "
                   "and it is %.6f s",
                   file, last->client, (double)last->mtime.ns / 1e9, (double)last->end_ns / 1e9,
                   (double)attr.mtime.ns / 1e9);
    if (last->verb == TIMES_WRITE && is_set && last->end_ns + late_ns < begin_ns &&
        world->clients[last->client].lives == last->life)
        world_fail(world, "/time%u: client%u wrote at %.6f, and the time is still one set before",
                   file, last->client, (double)last->end_ns / 1e9);
}

static void step_times(struct world_client *client)
{
    struct world *world = client->world;
    struct own *own = own_of(world);
    uint32_t file = world_below(world, TIMES_FILES), what = world_below(world, 6);
    if (own->times_life[client->index] != client->lives) { /* they have died with the host */
        memset(own->times_open[client->index], 0, sizeof own->times_open[client->index]);
        own->times_life[client->index] = client->lives;
    }
    if (what >= 3) {
        times_look(world, client->client, file);
        return;
    }
    struct client_file *open = own->times_open[client->index][file];
    if (what == 2 && open) {
        own->times_open[client->index][file] = NULL;
        (void)client_release(open); /* the time of a write may be late, too */
        return;
    }
    struct times_change *change = times_begin(client, what == 0 ? TIMES_WRITE : TIMES_SET, file);
    if (!change)
        return;
    const struct client_setattr set = {.valid = META_SET_MTIME, .mtime = change->mtime};
    struct wire_attr attr;
    int result =
        what == 0 ? times_write(client, file)
                  : client_setattr(client->client, &world_root, own->times_inos[file], &set, &attr);
    world_tell(world, "client%u %s /time%u (%llx): %d", client->index,
               what == 0 ? "writes to" : "sets the time of", file,
               (unsigned long long)own->times_inos[file], result);
    if (result == 0)
        change->end_ns = world_now_ns(world);
    else if (result != -EIO && !world_is_full(world, result))
        world_fail(world, "a change of /time%u: %s", file, error_name(result));
}

/* ---- the load ------------------------------------------------------------------------------- */

static void step(struct world_client *client)
{
    if (world_below(client->world, 4))
        step_rights(client);
    else
        step_times(client);
}

static int make(struct world *world, const char *name, uint32_t mode, uint64_t *ret_ino)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    struct wire_attr attr = {0};
    int result = client_mknod(world->client, &world_root, &place, mode, 0, &attr);
    *ret_ino = attr.ino;
    return result;
}

static void setup(struct world *world)
{
    struct own *own = world->own[LOAD_USERS] = calloc(1, sizeof *own);
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = TIMES_BYTES};
    int result = make(world, "users", S_IFDIR | 01777, &own->dir);
    for (uint32_t i = 0; i < TIMES_FILES && result == 0; i++) {
        struct wire_attr attr;
        const char name[] = {'t', 'i', 'm', 'e', (char)('0' + i), 0};
        result = make(world, name, S_IFREG | 0644, &own->times_inos[i]);
        if (result == 0)
            result = client_setattr(world->client, &world_root, own->times_inos[i], &set, &attr);
    }
    if (result < 0)
        world_fail(world, "making a directory for users: %s", error_name(result));
}

static void finish(struct world *world)
{
    for (uint32_t i = 0; i < TIMES_FILES; i++)
        times_look(world, world->client, i);
}

static uint32_t check(struct world *world)
{
    struct own *own = own_of(world);
    enum linear_result result = LINEAR_YES;
    if (own && !world->failed)
        result = rights_check(&own->rights);
    if (own)
        rights_fini(&own->rights);
    if (result == LINEAR_NO)
        world_fail(world, "users were let do what they may not do, or the other way round");
    return result == LINEAR_UNDECIDED;
}

const struct load load_users = {"users", setup, step, finish, check};
