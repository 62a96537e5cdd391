/* SPDX-License-Identifier: MIT */
#include "delegation_storm.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

/* clang-format off */
static const uint8_t mix[] = {
    CREATE, CREATE, CREATE, CREATE, CREATE, CREATE, MKDIR, MKDIR, MKDIR, SYMLINK, FIFO, LINK, LINK,
    UNLINK, UNLINK, UNLINK, UNLINK, UNLINK, UNLINK, RMDIR, RMDIR, RENAME, RENAME, RENAME, SETATTR,
    SETATTR, SETATTR, TRUNCATE, XATTR, OPEN, WRITE, WRITE, FSTAT, FSTAT, CLOSE, CLOSE, SYNC, STAT,
    STAT, STAT, STAT, STAT, STAT, READ, READ, LIST};
/* clang-format on */

/* ---- a kernel's cache ------------------------------------------------------------------------ */

static void forget(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct mount *mount = context;
    for (struct cached *row = mount->cache; row < mount->cache + CACHED; row++) {
        if (row->dir == 0 ? row->attr.ino == ino
                          : row->dir == ino && slice_equal(name, name_of(row->name)))
            row->until_ns = 0;
    }
}

static struct cached *cached(struct mount *mount, uint64_t dir, uint32_t name, uint64_t ino)
{
    return &mount->cache[(dir + name + ino) % CACHED];
}

int get_attr(struct mount *mount, uint64_t ino, struct wire_attr *ret_attr)
{
    struct cached *row = cached(mount, 0, 0, ino);
    const uint64_t asked_ns = env_now_ns();
    if (row->dir == 0 && row->attr.ino == ino && asked_ns < row->until_ns) {
        *ret_attr = row->attr;
        return 0;
    }
    const int result = client_getattr(mount->client, &root, ino, ret_attr);
    if (result == 0)
        *row = (struct cached){
            0, 0, *ret_attr, env_now_ns() + client_keep_attr_ns(mount->client, ret_attr, asked_ns)};
    return result;
}

static may_yield int look_up(struct mount *mount, uint64_t dir, uint8_t name,
                             struct wire_attr *ret_attr)
{
    struct cached *row = cached(mount, dir, name, 0);
    const uint64_t asked_ns = env_now_ns();
    if (row->dir == dir && row->name == name && asked_ns < row->until_ns)
        return get_attr(mount, row->attr.ino, ret_attr);
    const int result = client_lookup(mount->client, &root, dir, name_of(name), ret_attr);
    if (result == 0)
        *row = (struct cached){dir, name, *ret_attr,
                               env_now_ns() +
                                   client_keep_name_ns(mount->client, dir, ret_attr, asked_ns)};
    return result;
}

/* As far as the path leads through directories. */
static may_yield int walk(struct mount *mount, const struct path *path, struct client_place *place)
{
    *place = (struct client_place){mount->root, name_of(path->name)};
    for (uint32_t i = 0; i < path->depth; i++) {
        struct wire_attr attr;
        const int result = look_up(mount, place->dir, path->dirs[i], &attr);
        if (result < 0 || !S_ISDIR(attr.mode))
            return result == -ENOENT ? 0 : MIN(result, 0);
        place->dir = attr.ino;
    }
    return 0;
}

/* ---- calls ----------------------------------------------------------------------------------- */

static may_yield int write_bytes(struct client_file *file, const struct call *call, uint64_t offset)
{
    struct buf *buf = buf_new(call->bytes + 1);
    memset(buf->data, (int)call->number, call->bytes);
    const struct buf_slice data = {buf, 0, call->bytes};
    const int result = offset == UINT64_MAX && call->bytes > 0
                           ? client_append(file, data, false)
                           : client_write(file, offset % 9000, data);
    buf_put(buf);
    return result;
}

static may_yield int read_bytes(struct mount *mount, struct client_file *file)
{
    struct client_data data;
    const int result = client_read(file, 0, 4 * BYTES_MAX, &data);
    if (result < 0)
        return result;
    uint8_t *bytes = malloc(data.bytes + 1);
    client_data_copy(&data, bytes);
    mount->outcome.hash = hash_bytes(bytes, data.bytes, 1);
    free(bytes);
    client_data_fini(&data);
    return 0;
}

/* The file stays open if the call's place for one is free. */
static may_yield int keep_open(struct mount *mount, const struct call *call,
                               struct client_file *file)
{
    if (mount->files[call->file] || call->number % 4 > 0)
        return client_release(file);
    mount->files[call->file] = file;
    client_file_opened(file, &mount->opened[call->file]);
    return 0;
}

static may_yield int list(struct mount *mount, uint64_t dir)
{
    const struct client_readdir what = {.dir = dir, .bytes = 32 << 10, .want_attr = true};
    struct client_dir_page page;
    struct client_dirent entry;
    int result = client_readdir(mount->client, &root, &what, &page);
    if (result < 0)
        return result;
    while (result >= 0 && (result = client_dir_next(&page, &entry)) > 0) {
        if (!entry.attr_valid)
            result = get_attr(mount, entry.ino, &entry.attr);
        mount->outcome.hash += hash_bytes(entry.name.data, entry.name.bytes,
                                          entry.attr.size + entry.attr.mode + entry.attr.nlink);
    }
    client_dir_page_fini(&page);
    return result;
}

static may_yield int on_file(struct mount *mount, const struct call *call)
{
    struct client_file *file = mount->files[call->file];
    const int result = file ? client_file_ready(file) : -EBADF;
    if (result < 0)
        return result;
    if (call->verb == WRITE)
        return write_bytes(file, call, call->number % 3 ? call->number : UINT64_MAX);
    if (call->verb == FSTAT)
        return call->number % 2 ? read_bytes(mount, file)
                                : get_attr(mount, client_file_ino(file), &mount->attr);
    mount->files[call->file] = NULL;
    mount->opened[call->file].ino = 0;
    return client_release(file);
}

static may_yield int on_inode(struct mount *mount, const struct call *call, struct wire_attr *attr,
                              const struct client_place *place2)
{
    static const uint32_t valids[] = {META_SET_MODE, META_SET_UID | META_SET_GID, META_SET_MTIME,
                                      META_SET_MTIME_NOW | META_SET_ATIME_NOW};
    struct client *client = mount->client;
    const struct client_setattr set = {
        .valid = call->verb == TRUNCATE ? META_SET_SIZE : valids[call->number % 4],
        .mode = call->number >> 4 & 07777,
        .uid = call->number >> 4 & 3,
        .gid = call->number >> 6 & 3,
        .size = call->bytes,
        .mtime = file_time_at((call->number % 999 + 1) * NS_PER_S),
    };
    struct client_bytes value = {0};
    struct client_file *file;
    if (call->verb == STAT) {
        mount->attr = *attr;
        mount->outcome.hash = client_getxattr(client, &root, attr->ino, name_of(0), &value) < 0;
        return 0;
    }
    if (call->verb == LINK)
        return client_link(client, &root, attr->ino, place2, &mount->attr);
    if (call->verb == XATTR)
        return client_setxattr(client, &root, attr->ino, name_of(0), name_of(1), 0);
    if (call->verb == SYNC)
        return client_sync_inode(client, attr->ino);
    if (call->verb == SETATTR || call->verb == TRUNCATE)
        return client_setattr(client, &root, attr->ino, &set, &mount->attr);
    const struct client_cred cred = {.checked = true,
                                     .access = call->verb == READ ? META_READS : 0};
    int result = S_ISREG(attr->mode) ? client_open(client, &cred, attr->ino, &file) : -EISDIR;
    if (result < 0 || call->verb == OPEN)
        return result < 0 ? result : keep_open(mount, call, file);
    result = read_bytes(mount, file);
    return MIN(result, 0) + client_release(file);
}

static may_yield int on_name(struct mount *mount, const struct call *call,
                             const struct client_place *place, const struct client_place *place2)
{
    static const uint32_t flags[] = {0, 0, 0, 0, 0, 0, META_RENAME_NOREPLACE, META_RENAME_EXCHANGE};
    const struct client_cred cred = {.uid = call->number >> 20 & 1,
                                     .gid = call->number >> 21 & 1,
                                     .checked = true,
                                     .umask = 022};
    const uint32_t mode = call->number >> 8 & 07777;
    struct client *client = mount->client;
    struct client_file *file;
    if (call->verb == MKDIR || call->verb == FIFO)
        return client_mknod(client, &cred, place, mode | (call->verb == MKDIR ? S_IFDIR : S_IFIFO),
                            0, &mount->attr);
    if (call->verb == SYMLINK)
        return client_symlink(client, &cred, place, name_of(call->path2.name), &mount->attr);
    if (call->verb == UNLINK || call->verb == RMDIR)
        return (call->verb == UNLINK ? client_unlink : client_rmdir)(client, &cred, place->dir,
                                                                     place->name);
    if (call->verb == RENAME)
        return client_rename(client, &cred, place, place2, flags[call->number % 8]);
    if (call->verb == LIST)
        return list(mount, place->dir);
    const int result = client_create(client, &cred, place, S_IFREG | mode, true, &file);
    if (result < 0)
        return result;
    return MIN(write_bytes(file, call, 0), 0) + keep_open(mount, call, file);
}

/* A kernel looks a name up first, so few calls fail at a mount. attr NULL: the name is free. */
static enum verb fit(enum verb verb, uint8_t name, const struct wire_attr *attr)
{
    const bool makes = verb <= FIFO;
    if (!attr)
        return name < DIR_NAMES ? MKDIR : makes && verb != MKDIR ? verb : CREATE;
    if (makes || verb == UNLINK || verb == RMDIR)
        return !S_ISDIR(attr->mode) ? UNLINK : verb == RMDIR ? RMDIR : STAT;
    return verb;
}

static may_yield int make_call(struct mount *mount, struct call *call)
{
    struct client_place place, place2 = {0};
    struct wire_attr attr;
    if (call->verb == WRITE || call->verb == FSTAT || call->verb == CLOSE)
        return on_file(mount, call);
    int result = walk(mount, &call->path, &place);
    mount->dir = place.dir;
    if (result == 0 && (call->verb == LINK || call->verb == RENAME))
        result = walk(mount, &call->path2, &place2);
    if (result < 0)
        return result;
    result = look_up(mount, place.dir, call->path.name, &attr);
    if (call->number % 23 > 0 && (result == 0 || result == -ENOENT))
        call->verb = fit(call->verb, call->path.name, result == 0 ? &attr : NULL);
    if (call->verb == LIST || (call->verb <= RENAME && call->verb != LINK))
        return on_name(mount, call, &place, &place2);
    return result < 0 ? result : on_inode(mount, call, &attr, &place2);
}

/* A mount would take few directories for such short stays, and have servers make all new ones. */
static void make_eager(struct delegated *all, const struct call *call)
{
    memset(all->heat, 0, sizeof all->heat);
    all->stepped_ns = all->credit_ns = env_now_ns();
    all->credit = call->number % 5 < 2 ? all->credit + 512 : 0;
}

static void call_fiber(void *arg)
{
    struct mount *mount = arg;
    struct call call = mount->run->call;
    const struct wire_attr *attr = &mount->attr;
    mount->outcome = (struct outcome){0};
    mount->attr.ino = mount->dir = 0;
    if (mount->kept && call.number % 7 > 0)
        make_eager(mount->client->delegated, &call);
    const int result = make_call(mount, &call);
    const bool changes = call.verb <= XATTR || call.verb == WRITE;
    if (changes && result >= 0)
        memset(mount->cache, 0, sizeof mount->cache); /* a kernel knows what it has done */
    const uint64_t mtime_s = (uint64_t)file_time_split(attr->mtime).tv_sec;
    if (result >= 0 && attr->ino != 0)
        mount->outcome =
            (struct outcome){0,          attr->mode,         attr->nlink,
                             attr->uid,  attr->gid,          mtime_s < 1000 ? (uint32_t)mtime_s : 0,
                             attr->size, mount->outcome.hash};
    mount->outcome.result = MIN(result, 0);
    mount->done = true;
}

/* ---- the storm ------------------------------------------------------------------------------- */

void begin(struct mount *mount, fiber_fn fn)
{
    mount->done = false;
    reactor_spawn(sim_node_reactor(mount->host), "call", fn, mount);
}

bool ends_within(struct mount *mount, uint64_t ns)
{
    struct sim *sim = mount->run->cluster.sim;
    return cluster_run_until_set(sim, &mount->done, ns);
}

void await(struct mount *mount)
{
    struct run *run = mount->run;
    CHECK(ends_within(mount, PATIENCE_NS) ? 0 : -ETIMEDOUT);
}

void perform(struct mount *mount, fiber_fn fn)
{
    if (mount->run->failed)
        return;
    begin(mount, fn);
    await(mount);
}

void connect_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_options options = {.delegates = mount->kept != NULL, .kept = mount->kept};
    if (mount->kept)
        mount->kept->life++;
    mount->client = cluster_client_as(&run->cluster, &options, &mount->map);
    client_on_forget(mount->client, forget, mount);
    for (uint32_t i = 0; i < ARRAY_COUNT(mount->files); i++)
        mount->files[i] =
            mount->opened[i].ino ? client_file_restore(mount->client, &mount->opened[i]) : NULL;
    client_files_restored(mount->client);
    CHECK(map_client_wait_newer(mount->map, 0, 0));
    mount->done = true;
}

void root_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_place place = {CFS_ROOT_INO, name_of(mount == &run->twin)};
    CHECK(client_mknod(mount->client, &root, &place, S_IFDIR | 0755, 0, &mount->attr));
    mount->root = mount->attr.ino;
    mount->done = true;
}

/* The twin's client, which has no image, looks at the inode of a mount's last call. */
static void witness_fiber(void *arg)
{
    struct mount *twin = arg;
    struct run *run = twin->run;
    CHECK(client_getattr(twin->client, &root, run->witnessed->dir, &twin->attr));
    CHECK(client_getattr(twin->client, &root, run->witnessed->attr.ino, &twin->attr));
    twin->done = true;
}

static void witness(struct run *run, const struct mount *mount)
{
    const struct wire_attr *told = &mount->attr, *is = &run->twin.attr;
    run->witnessed = mount;
    perform(&run->twin, witness_fiber);
    if (run->failed)
        return;
    CHECK(told->size == is->size && told->mode == is->mode && told->nlink == is->nlink ? 0
                                                                                       : -EBADMSG);
    CHECK(told->mtime.ns == is->mtime.ns && told->btime.ns == is->btime.ns ? 0 : -EBADMSG);
    if (!S_ISREG(is->mode)) /* else write leases count, too */
        CHECK(told->change == is->change && told->ctime.ns == is->ctime.ns ? 0 : -EBADMSG);
}

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static struct path some_path(struct run *run, const struct path *cwd, uint32_t strays)
{
    struct path path = *cwd;
    if (below(run, strays) == 0) {
        path.depth = below(run, DEPTH + 1);
        for (uint32_t i = 0; i < DEPTH; i++)
            path.dirs[i] = (uint8_t)below(run, DIR_NAMES);
    }
    path.name = (uint8_t)below(run, NAMES);
    return path;
}

static void choose(struct run *run, struct mount *mount)
{
    static const uint32_t sizes[] = {0, 10, 700, 4096, 4097, 9000, BYTES_MAX};
    struct call *call = &run->call;
    mount->cwd = some_path(run, &mount->cwd, 30);
    *call = (struct call){.verb = (enum verb)mix[below(run, ARRAY_COUNT(mix))]};
    call->path = some_path(run, &mount->cwd, 12);
    call->path2 = some_path(run, &mount->cwd, 3);
    call->file = (uint32_t)(mount - run->mounts) * FILES + below(run, FILES);
    call->number = below(run, 1 << 24);
    call->bytes = sizes[below(run, ARRAY_COUNT(sizes))];
    if (call->verb == RMDIR)
        call->path.name %= DIR_NAMES;
    if (below(run, 10) > 0) /* most names keep their kind */
        call->path2.name =
            (uint8_t)(call->path.name < DIR_NAMES ? below(run, DIR_NAMES)
                                                  : DIR_NAMES + below(run, NAMES - DIR_NAMES));
    if (call->verb == RENAME && call->path.name < DIR_NAMES && below(run, 4) > 0)
        call->verb = STAT;
}

void replace_process(struct mount *mount)
{
    sim_node_crash(mount->host);
    sim_node_restart(mount->host);
    mount->done = false;
    reactor_spawn(sim_node_reactor(mount->host), "connect", connect_fiber, mount);
}

/* One server at a time, and the next one when all is whole again. */
static void strike(struct run *run, struct mount *mount)
{
    if (run->dead && below(run, 60) == 0) {
        cluster_restart(&run->cluster, run->dead - 1);
        run->dead = 0;
    } else if (!run->dead && below(run, 150) == 0 &&
               cluster_is_whole(&run->cluster, run->twin.map)) {
        run->dead = 1 + below(run, NODES);
        cluster_crash(&run->cluster, run->dead - 1);
    }
    if (below(run, 200) > 0)
        return;
    sim_run_for(run->cluster.sim, below(run, 7 * NS_PER_MS)); /* steps may be on their way */
    replace_process(mount);
    await(mount);
}

void freeze_others(struct run *run, const struct mount *mount, bool on)
{
    for (struct mount *other = run->mounts; other < run->mounts + MOUNTS; other++) {
        if (other != mount)
            sim_pause(other->host, on);
    }
}

static void play(struct run *run, struct mount *mount, uint32_t number, bool freezes)
{
    choose(run, mount);
    freeze_others(run, mount, freezes);
    begin(mount, call_fiber);
    if (freezes)
        (void)ends_within(mount, 400 * NS_PER_MS); /* for less than a lease */
    freeze_others(run, mount, false);
    await(mount);
    if (!run->failed && mount->attr.ino && mount->dir && mount->outcome.result == 0 &&
        below(run, 60) == 0)
        witness(run, mount);
    perform(&run->twin, call_fiber);
    const struct outcome *is = &mount->outcome, *should = &run->twin.outcome;
    CHECK(memcmp(is, should, sizeof *is) == 0 ? 0 : -EBADMSG);
    if (run->failed || getenv("CFS_LOG"))
        printf(
            "call %u of mount %d: verb %d name %s depth %u ino %llx: %s mode %o links %u size %llu "
            "set %u; twin %s %o %u %llu %u\n",
            number, (int)(mount - run->mounts), run->call.verb, names[run->call.path.name],
            run->call.path.depth, (unsigned long long)mount->attr.ino, error_name(is->result),
            is->mode, is->nlink, (unsigned long long)is->size, is->set_s,
            error_name(should->result), should->mode, should->nlink,
            (unsigned long long)should->size, should->set_s);
}

void storm(struct run *run)
{
    struct mount *mount = run->mounts;
    for (uint32_t i = 0; i < CALLS && !run->failed; i++) {
        struct mount *visitor = &run->mounts[below(run, MOUNTS)];
        const bool visits = visitor != mount && below(run, 30) == 0;
        if (visits)
            visitor->cwd = mount->cwd;
        if (below(run, 10) == 0) /* delegations need confirmations, and end; rests end */
            sim_run_for(run->cluster.sim, below(run, below(run, 20) ? 600 : 3000) * NS_PER_MS);
        strike(run, mount);
        if (!run->failed)
            play(run, visits ? visitor : mount, i, visits && below(run, 2) == 0);
        if (visits && below(run, 4) > 0) /* what was recalled rests */
            sim_run_for(run->cluster.sim, 2500 * NS_PER_MS);
        if (visits && below(run, 2) == 0)
            mount = visitor;
    }
    if (run->dead)
        cluster_restart(&run->cluster, run->dead - 1);
    for (uint32_t i = 0; i < MOUNTS; i++)
        run->steps += run->mounts[i].kept->steps.count;
    CHECK(run->steps > CALLS / 10 ? 0 : -ENODATA);
}
