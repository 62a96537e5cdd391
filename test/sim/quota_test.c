/* SPDX-License-Identifier: MIT */
/* Goal: nobody gets more than his limit, nobody is refused what he may have, and the call that asks
 * for too much is the one that fails, though mounts buffer writes.
 * Method, first part: two mounts make, write, cut and remove files and directories of two users in
 * a volume with limits for itself, for users and for a project, while servers die. A model knows
 * who has what. EDQUOT has to come exactly when the model says so; what was removed may take a
 * moment to be given back. What a write has accepted, fsync and close accept, too.
 * Second part: both mounts write for one user at the same moment until they are refused, while a
 * server dies. Together they have no more than his limit, and not much less.
 * In the end servers say what the model says, and the offline check compares all counts with the
 * inodes. One more limit is set right before a blackout. Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/random.h"
#include "client/client_quota.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "new_volume.h"

enum {
    NODES = 4,
    MOUNTS = 2,
    USERS = 2,
    DIRS = 2, /* the volume, and one with a project */
    FILES = 24,
    ROUNDS = 8,
    CHANGES = 30, /* in each */
    PIECE = 64 << 10,
    PROJECT = 5,
    VOLUME = 1,
};
#define PATIENCE_NS (20 * NS_PER_S)
#define LATE_NS     (60 * NS_PER_S) /* a server may have died, and its next one waits for mounts */
#define DISK_BYTES  (1ull << 30)

static const uint32_t uids[USERS] = {7, 8};
/* The first user has a limit of his own, the second that for all. */
static const struct quota_amount volume_most = {20 * MIB, QUOTA_NO_LIMIT};
static const struct quota_amount user_most[USERS] = {{6 * MIB, 12}, {18 * MIB, QUOTA_NO_LIMIT}};
static const struct quota_amount project_most = {3 * MIB, 8};

struct file {
    uint64_t ino; /* 0: not there */
    uint64_t pieces;
    uint32_t user;
    uint32_t dir;
    bool is_dir;
};

struct mount {
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct run *run;
    uint64_t written; /* in the second part */
    bool done;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount *now;
    uint64_t dirs[DIRS];
    struct file files[FILES];
    uint32_t refused;
    uint32_t accepted;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->random, bound);
}

static struct client_cred cred_of(uint32_t user)
{
    return (struct client_cred){.uid = uids[user], .gid = uids[user], .checked = true};
}

static struct client_place place_of(const struct run *run, const struct file *file, char name[16])
{
    int bytes = snprintf(name, 16, "f%u", (uint32_t)(file - run->files));
    return (struct client_place){run->dirs[file->dir], slice_of(name, (size_t)bytes)};
}

/* ---- the model ------------------------------------------------------------------------------- */

static struct quota_amount has(const struct run *run, enum quota_kind kind, uint32_t index)
{
    struct quota_amount sum = {0};
    for (uint32_t i = 0; i < FILES; i++) {
        const struct file *file = &run->files[i];
        if (file->ino == 0 || (kind == QUOTA_USER && file->user != index) ||
            (kind == QUOTA_PROJECT && file->dir != 1))
            continue;
        sum.bytes += file->pieces * PIECE;
        sum.inodes++;
    }
    sum.inodes += kind == QUOTA_VOLUME ? DIRS : kind == QUOTA_PROJECT; /* those of root */
    return sum;
}

static bool exceeds(const struct quota_amount *sum, const struct quota_amount *more,
                    const struct quota_amount *most)
{
    return (more->bytes > 0 && sum->bytes + more->bytes > most->bytes) ||
           (more->inodes > 0 && sum->inodes + more->inodes > most->inodes);
}

static bool is_too_much(const struct run *run, const struct file *file,
                        const struct quota_amount *more)
{
    const struct quota_amount volume = has(run, QUOTA_VOLUME, 0);
    const struct quota_amount user = has(run, QUOTA_USER, file->user);
    const struct quota_amount project = has(run, QUOTA_PROJECT, 0);
    return exceeds(&volume, more, &volume_most) || exceeds(&user, more, &user_most[file->user]) ||
           (file->dir == 1 && exceeds(&project, more, &project_most));
}

/* Was the answer right? 1: ask again, since something that was removed may count still. */
static may_yield int judge(struct run *run, const struct file *file,
                           const struct quota_amount *more, int result, uint64_t until_ns)
{
    const bool refused = is_too_much(run, file, more);
    run->refused += refused && result == -EDQUOT;
    run->accepted += !refused && result >= 0;
    if (refused)
        CHECK(result == -EDQUOT ? 0 : result < 0 ? result : -EBADMSG);
    if (refused || result != -EDQUOT || env_now_ns() >= until_ns) {
        CHECK(refused ? 0 : result);
        return 0;
    }
    fiber_sleep(100 * NS_PER_MS);
    return 1;
}

/* ---- first part ------------------------------------------------------------------------------ */

static may_yield void write_some(struct run *run, struct file *file, struct client_file *open)
{
    const struct quota_amount more = {.bytes = PIECE};
    struct buf *buf = buf_new(PIECE);
    memset(buf->data, 'x', PIECE);
    bool refused = false;
    for (uint32_t i = below(run, 40); i > 0 && !run->failed && !refused; i--) {
        const struct buf_slice data = {buf, 0, PIECE};
        const uint64_t until_ns = env_now_ns() + LATE_NS;
        int result;
        do
            result = i % 2 ? client_write(open, file->pieces * PIECE, data)
                           : client_append(open, data, false);
        while (judge(run, file, &more, result, until_ns) == 1);
        refused = result < 0;
        file->pieces += !refused;
    }
    buf_put(buf);
    CHECK(client_file_error(open)); /* whoever heard that it was written has not to hear more */
    CHECK(client_fsync(open));
}

static may_yield void make(struct run *run, struct file *file)
{
    const struct quota_amount more = {.inodes = 1};
    const uint64_t until_ns = env_now_ns() + LATE_NS;
    struct client_file *open = NULL;
    struct wire_attr attr = {0};
    char name[16];
    file->user = below(run, USERS);
    file->dir = below(run, DIRS);
    file->is_dir = below(run, 4) == 0;
    const struct client_cred cred = cred_of(file->user);
    const struct client_place place = place_of(run, file, name);
    int result;
    do
        result = file->is_dir
                     ? client_mknod(run->now->client, &cred, &place, S_IFDIR | 0755, 0, &attr)
                     : client_create(run->now->client, &cred, &place, S_IFREG | 0644, true, &open);
    while (judge(run, file, &more, result, until_ns) == 1);
    if (result < 0)
        return;
    file->pieces = 0;
    file->ino = file->is_dir ? attr.ino : client_file_ino(open);
    if (!open)
        return;
    write_some(run, file, open);
    CHECK(client_release(open));
}

static may_yield void write_to(struct run *run, struct file *file)
{
    struct client_file *open;
    int result = client_open(run->now->client, &root, file->ino, &open);
    CHECK(result);
    if (result < 0)
        return;
    write_some(run, file, open);
    CHECK(client_release(open));
}

static may_yield void cut(struct run *run, struct file *file)
{
    const uint64_t pieces = below(run, 60);
    const struct quota_amount more = {
        .bytes = pieces > file->pieces ? (pieces - file->pieces) * PIECE : 0};
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = pieces * PIECE};
    const uint64_t until_ns = env_now_ns() + LATE_NS;
    struct wire_attr attr;
    int result;
    do
        result = client_setattr(run->now->client, &root, file->ino, &set, &attr);
    while (judge(run, file, &more, result, until_ns) == 1);
    file->pieces = result < 0 ? file->pieces : pieces;
}

/* Root may give it to whom he likes, and others may not. */
static may_yield void give(struct run *run, struct file *file)
{
    const uint32_t user = 1 - file->user;
    const struct client_setattr set = {
        .valid = META_SET_UID | META_SET_GID, .uid = uids[user], .gid = uids[user]};
    struct wire_attr attr;
    CHECK(client_setattr(run->now->client, &root, file->ino, &set, &attr));
    file->user = user;
}

static may_yield void take_away(struct run *run, struct file *file)
{
    char name[16];
    const struct client_place place = place_of(run, file, name);
    CHECK(file->is_dir ? client_rmdir(run->now->client, &root, place.dir, place.name)
                       : client_unlink(run->now->client, &root, place.dir, place.name));
    file->ino = 0;
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < CHANGES && !run->failed; i++) {
        struct file *file = &run->files[below(run, FILES)];
        const uint32_t what = below(run, 12);
        if (file->ino == 0)
            make(run, file);
        else if (what < 3)
            take_away(run, file);
        else if (what == 3)
            give(run, file);
        else if (file->is_dir)
            continue;
        else if (what < 6)
            cut(run, file);
        else
            write_to(run, file);
    }
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct wire_attr attr = {0}, project = {0};
    mount->client = cluster_client(&run->cluster, &mount->map);
    mount->run = run;
    if (mount != run->mounts) {
        run->done = true;
        return;
    }
    const struct quota_id all = {VOLUME, QUOTA_VOLUME, 0, 0},
                          first = {VOLUME, QUOTA_USER, uids[0], 0},
                          users = {VOLUME, QUOTA_USER, QUOTA_ALL, 0},
                          projects = {VOLUME, QUOTA_PROJECT, PROJECT, 0};
    CHECK(new_volume(mount->client, &place, 0777, &attr));
    const struct client_place below_it = {attr.ino, slice_of("p", 1)};
    CHECK(client_mknod(mount->client, &root, &below_it, S_IFDIR | 0777, 0, &project));
    CHECK(client_set_project(mount->client, &root, project.ino, PROJECT));
    CHECK(client_quota_set(mount->client, &root, &all, &volume_most));
    CHECK(client_quota_set(mount->client, &root, &first, &user_most[0]));
    CHECK(client_quota_set(mount->client, &root, &users, &user_most[1]));
    CHECK(client_quota_set(mount->client, &root, &projects, &project_most));
    CHECK(map_client_set_volume(mount->map, VOLUME, MAP_VOLUME_LIMITS, 1,
                                env_now_ns() + PATIENCE_NS));
    run->dirs[0] = attr.ino;
    run->dirs[1] = project.ino;
    run->done = true;
}

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static void live_and_die(struct run *run)
{
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++) {
        uint32_t victim = below(run, NODES);
        step(run, below(run, MOUNTS), change_fiber);
        if (i % 4 == 1)
            cluster_crash(&run->cluster, victim);
        step(run, below(run, MOUNTS), change_fiber);
        sim_run_for(run->cluster.sim, below(run, 10) * NS_PER_S);
        if (i % 4 == 1)
            cluster_restart(&run->cluster, victim);
    }
}

/* ---- second part ----------------------------------------------------------------------------- */

static void clear_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        if (run->files[i].ino != 0)
            take_away(run, &run->files[i]);
    }
    run->done = true;
}

static void fill_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    struct file *file = &run->files[mount - run->mounts];
    const struct client_cred cred = cred_of(0);
    struct client_file *open = NULL;
    struct buf *buf = buf_new(PIECE);
    char name[16];
    memset(buf->data, 'y', PIECE);
    *file = (struct file){.user = 0, .dir = 0};
    const struct client_place place = place_of(run, file, name);
    int result = client_create(mount->client, &cred, &place, S_IFREG | 0644, true, &open);
    CHECK(result);
    while (result == 0 && !run->failed) {
        result = client_write(open, file->pieces * PIECE, (struct buf_slice){buf, 0, PIECE});
        file->pieces += result == 0;
    }
    CHECK(result == -EDQUOT ? 0 : result);
    buf_put(buf);
    if (open) {
        file->ino = client_file_ino(open);
        CHECK(client_file_error(open));
        CHECK(client_fsync(open));
        CHECK(client_release(open));
    }
    mount->done = true;
}

static bool all_filled(const struct run *run)
{
    return run->mounts[0].done && run->mounts[1].done;
}

static void fill(struct run *run)
{
    if (run->failed)
        return;
    for (uint32_t i = 0; i < MOUNTS; i++)
        reactor_spawn(sim_node_reactor(run->mounts[i].host), "fill", fill_fiber, &run->mounts[i]);
    sim_run_for(run->cluster.sim, below(run, 30) * NS_PER_MS);
    const uint32_t victim = below(run, NODES);
    cluster_crash(&run->cluster, victim);
    for (uint32_t i = 0; i < 600 && !all_filled(run); i++)
        sim_run_for(run->cluster.sim, 100 * NS_PER_MS);
    cluster_restart(&run->cluster, victim);
    CHECK(all_filled(run) ? 0 : -ERR_TIMED_OUT);
    const struct quota_amount user = has(run, QUOTA_USER, 0);
    CHECK(user.bytes <= user_most[0].bytes ? 0 : -EDQUOT);
    CHECK(user.bytes >= user_most[0].bytes / 2 ? 0 : -ENOSPC);
}

/* ---- the end --------------------------------------------------------------------------------- */

static may_yield void compare(struct run *run, enum quota_kind kind, uint32_t id, uint32_t index)
{
    const struct quota_id whose = {VOLUME, kind, id, 0};
    const struct quota_amount wanted = has(run, kind, index);
    struct client_quota quota;
    CHECK(client_quota_get(run->now->client, &root, &whose, 0, &quota));
    CHECK(quota.has.bytes == wanted.bytes && quota.has.inodes == wanted.inodes ? 0 : -EBADMSG);
}

/* Does a directory know what is below it? */
static may_yield int look_below(struct run *run, uint64_t dir, enum quota_kind kind, uint64_t more)
{
    static const char *const names[] = {"claudefs.bytes", "claudefs.files", "claudefs.dirs"};
    const struct quota_amount wanted = has(run, kind, 0);
    uint64_t values[3];
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++) {
        char text[32] = "";
        struct client_bytes value = {text, sizeof text - 1, 0};
        int result = client_getxattr(run->now->client, &root, dir,
                                     slice_of(names[i], strlen(names[i])), &value);
        if (result < 0)
            return result;
        values[i] = strtoull(text, NULL, 10);
    }
    const uint64_t inodes = wanted.inodes - 1 + more; /* less the directory */
    return values[0] == wanted.bytes && values[1] + values[2] == inodes ? 0 : -EBADMSG;
}

static void compare_fiber(void *arg)
{
    struct run *run = arg;
    const struct quota_id users = {VOLUME, QUOTA_USER, 0, 0};
    const struct client_cred second = cred_of(1);
    struct client_quotas quotas;
    compare(run, QUOTA_VOLUME, 0, 0);
    compare(run, QUOTA_PROJECT, PROJECT, 0);
    for (uint32_t i = 0; i < USERS; i++)
        compare(run, QUOTA_USER, uids[i], i);
    CHECK(client_quota_list(run->now->client, &second, &users, &quotas));
    for (uint32_t i = 0; i < quotas.count; i++) /* nobody sees what others have */
        CHECK(quotas.all[i].id == uids[1] || quotas.all[i].id == QUOTA_ALL ? 0 : -EACCES);
    client_quotas_fini(&quotas);
    CHECK(look_below(run, CFS_ROOT_INO, QUOTA_VOLUME, 1)); /* with the volume itself */
    CHECK(look_below(run, run->dirs[0], QUOTA_VOLUME, 0));
    CHECK(look_below(run, run->dirs[1], QUOTA_PROJECT, 0));
    run->done = true;
}

/* ---- a blackout ------------------------------------------------------------------------------ */

static const struct quota_id last_user = {VOLUME, QUOTA_USER, 99, 0};

/* A limit that was answered is on media. */
static void blackout_fiber(void *arg)
{
    struct run *run = arg;
    struct client_quota quota = {0};
    CHECK(client_quota_set(run->now->client, &root, &last_user, &project_most));
    cluster_power_cycle(&run->cluster);
    CHECK(client_quota_get(run->now->client, &root, &last_user, 0, &quota));
    EXPECT(quota.most.bytes == project_most.bytes);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    static const char *const hosts[] = {"10.0.0.100", "10.0.0.101"};
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    random_init(&run->random, seed);
    cluster_start_sized(&run->cluster, seed, NODES, 2, DISK_BYTES);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = sim_node_new(run->cluster.sim, hosts[i]);
        step(run, i, open_fiber);
    }
    live_and_die(run);
    sim_run_for(run->cluster.sim, LATE_NS);
    step(run, 0, compare_fiber);
    step(run, 0, clear_fiber);
    sim_run_for(run->cluster.sim, LATE_NS);
    fill(run);
    sim_run_for(run->cluster.sim, LATE_NS);
    step(run, 1, compare_fiber);
    step(run, 0, blackout_fiber);
    sim_run_for(run->cluster.sim, 2 * NS_PER_S);
    if (!run->failed && cluster_fsck(&run->cluster, true, &counts) > 0)
        run->failed = "the offline check finds something";
    printf("%u accepted, %u refused\n", run->accepted, run->refused);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
