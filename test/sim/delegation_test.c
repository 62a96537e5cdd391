/* SPDX-License-Identifier: MIT */
/* Goal: nobody can tell that a mount answers by itself in delegated directories.
 * Method: three mounts take turns in one tree, and keep names and attributes as a kernel would. A
 * client without delegations does the same in a twin tree, and every outcome has to be equal. It
 * also looks at the first tree, and has to see what the mounts were told. Between any two calls a
 * server may die, a mount's process may die and be replaced, or the other mounts may freeze. Then
 * come scenes that chance seldom brings about, and a hostile mount sends steps. Virtual time;
 * arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "delegation_storm.h"

/* ---- scenes that chance seldom brings about -------------------------------------------------- */

static uint32_t group_of(const struct mount *mount, uint64_t ino)
{
    return map_view_of_ino(map_client_view(mount->map), ino)->id;
}

static may_yield int make_file(struct mount *mount, uint32_t name)
{
    const struct client_place place = {mount->root, name_of(name)};
    return client_mknod(mount->client, &root, &place, S_IFREG | 0644, 0, &mount->attr);
}

/* A new root for all mounts, in another group than its name. */
static void stage_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    do {
        snprintf(run->stage, sizeof run->stage, "stage%u", run->stages++);
        const struct client_place place = {CFS_ROOT_INO, slice_of(run->stage, strlen(run->stage))};
        CHECK(client_mknod(mount->client, &root, &place, S_IFDIR | 0755, 0, &mount->attr));
    } while (!run->failed && group_of(mount, mount->attr.ino) == group_of(mount, CFS_ROOT_INO));
    for (uint32_t i = 0; i < MOUNTS; i++)
        run->mounts[i].root = mount->attr.ino;
    mount->done = true;
}

/* One small thing that a mount does on the stage. The file is that of the last MAKES. */
static may_yield int act_now(struct mount *mount, enum act act, uint32_t name)
{
    struct run *run = mount->run;
    struct client *client = mount->client;
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0600};
    int result = 0;
    switch (act) {
    case TAKES:
        for (uint32_t i = 0; i < 100 && result == 0 && !delegated_is_ours(client, mount->root);
             i++) {
            fiber_sleep(50 *
                        NS_PER_MS); /* a group that has a new epoch delegates nothing at first */
            result =
                make_file(mount, name) + client_unlink(client, &root, mount->root, name_of(name));
        }
        return delegated_is_ours(client, mount->root) ? result : -EAGAIN;
    case MAKES:
        result = make_file(mount, name);
        run->file = mount->attr.ino;
        return result;
    case UNLINKS:
        return client_unlink(client, &root, mount->root, name_of(name));
    case LOOKS_UP:
        return client_lookup(client, &root, mount->root, name_of(name), &mount->attr);
    case CHMODS:
        return client_setattr(client, &root, run->file, &set, &mount->attr);
    case STATS:
        result = get_attr(mount, run->file, &mount->attr);
        return result < 0 ? result : (int)(mount->attr.mode & 07777);
    case SYNCS:
        return client_sync_inode(client, mount->root);
    case RMDIRS:
        return client_rmdir(client, &root, CFS_ROOT_INO, slice_of(run->stage, strlen(run->stage)));
    }
    return -EINVAL;
}

static void act_fiber(void *arg)
{
    struct mount *mount = arg;
    mount->outcome.result = act_now(mount, mount->act, mount->name);
    mount->done = true;
}

static void act_begins(struct mount *mount, enum act act, uint32_t name)
{
    mount->act = act;
    mount->name = name;
    if (!mount->run->failed)
        begin(mount, act_fiber);
}

static void act_ends(struct mount *mount, int result)
{
    struct run *run = mount->run;
    if (run->failed)
        return;
    await(mount);
    if (mount->outcome.result != result)
        printf("%s: act %d gives %d, not %d\n", run->stage, mount->act, mount->outcome.result,
               result);
    CHECK(mount->outcome.result == result ? 0 : -EBADMSG);
}

static void act(struct mount *mount, enum act act, uint32_t name, int result)
{
    act_begins(mount, act, name);
    act_ends(mount, result);
}

/* The others cannot send their steps for a while. */
static void act_ahead(struct mount *mount, enum act act, uint32_t name, int result)
{
    freeze_others(mount->run, mount, true);
    act_begins(mount, act, name);
    (void)ends_within(mount, 700 * NS_PER_MS);
    freeze_others(mount->run, mount, false);
    act_ends(mount, result);
}

static void pass_time(struct run *run)
{
    sim_run_for(run->cluster.sim, 3 * NS_PER_S); /* all leases and rests end */
}

static void next_stage(struct run *run)
{
    pass_time(run);
    perform(&run->mounts[0], stage_fiber);
    act(&run->mounts[0], TAKES, 6, 0);
}

static void cut_off(struct run *run, const struct mount *mount, bool deaf, bool on)
{
    for (uint32_t i = 0; i < NODES; i++)
        (deaf ? sim_partition_one_way : sim_partition)(run->cluster.members[i].sim_node,
                                                       mount->host, on);
}

static void scenes_of_leases(struct run *run, struct mount *holder, struct mount *other)
{
    next_stage(run); /* a file that is known by its number */
    act(holder, MAKES, 0, 0);
    act(holder, SYNCS, 0, 0);
    act(holder, CHMODS, 0, 0);
    act_ahead(other, STATS, 0, 0600);

    next_stage(run); /* what the holder's kernel keeps */
    act(holder, MAKES, 0, 0);
    act(holder, STATS, 0, 0644);
    act(other, LOOKS_UP, 0, 0);
    act(other, CHMODS, 0, 0);
    act(holder, STATS, 0, 0600);

    next_stage(run); /* what another kernel keeps */
    act(holder, MAKES, 0, 0);
    pass_time(run);
    act(other, STATS, 0, 0644);
    act(holder, TAKES, 6, 0);
    act(holder, CHMODS, 0, 0);
    act(other, STATS, 0, 0600);

    next_stage(run);                   /* a transaction of another group */
    for (uint32_t i = 0; i < 2; i++) { /* the holder's ordinary lease ends */
        sim_run_for(run->cluster.sim, 700 * NS_PER_MS);
        act(holder, MAKES, 0, 0);
        act(holder, UNLINKS, 0, 0);
    }
    sim_run_for(run->cluster.sim, 20 * NS_PER_MS);
    act(holder, MAKES, 0, 0);
    act_ahead(other, RMDIRS, 0, -ENOTEMPTY);
}

/* A copy of what the mount said before it had the stage. */
static void late_return_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    struct meta_call meta = {.type = RPC_DELEGATIONS,
                             .req = {.ino = mount->root, .mode = DELEGATION_ENDS_ALL, .change = 1},
                             .value = slice_of(&mount->root, sizeof mount->root)};
    CHECK(meta_call_plain(mount->client, NULL, &meta));
    mount->done = true;
}

static void scene_of_a_late_return(struct run *run, struct mount *holder, struct mount *other)
{
    next_stage(run);
    perform(holder, late_return_fiber);
    act(holder, MAKES, 0, 0);
    act_ahead(other, LOOKS_UP, 0, 0);
}

static void scenes_of_deaths(struct run *run, struct mount *holder, struct mount *other)
{
    next_stage(run); /* the process, when its step has happened and it has not heard of that */
    act(holder, SYNCS, 0, 0);
    act(holder, MAKES, 0, 0);
    cut_off(run, holder, true, true);
    sim_run_for(run->cluster.sim, 50 * NS_PER_MS);
    replace_process(holder);
    cut_off(run, holder, true, false);
    await(holder);
    act(holder, SYNCS, 0, 0);
    act(other, LOOKS_UP, 0, 0);

    next_stage(run); /* the primary */
    act(holder, MAKES, 0, 0);
    if (run->failed)
        return;
    const uint32_t primary = map_view_of_ino(map_client_view(holder->map), holder->root)->primary;
    uint32_t index = 0;
    while (run->cluster.members[index].id != primary)
        index++;
    cluster_crash(&run->cluster, index);
    act_ahead(other, LOOKS_UP, 0, 0);
    cluster_restart(&run->cluster, index);
    sim_run_for(run->cluster.sim, 20 * NS_PER_S);
}

/* As if the mount had told of a ring full of other inodes. */
static void overrun_ring(struct mount *mount)
{
    struct kept_steps *kept = &mount->kept->steps;
    const uint32_t tick = kept->told[(kept->told_count - 1) % KEPT_TOLD].tick;
    for (uint32_t i = 0; i < KEPT_TOLD; i++)
        kept->told[i] = (struct kept_told){.ino = CFS_ROOT_INO, .tick = tick, .group = UINT32_MAX};
    kept->told_count += KEPT_TOLD;
}

/* The process dies, and its kernel keeps a name and attributes. Others need not wait for that. */
static void scenes_of_a_kernel(struct run *run, struct mount *holder, struct mount *other)
{
    for (uint32_t overruns = 0; overruns < 2 && !run->failed; overruns++) {
        next_stage(run);
        act(holder, MAKES, 0, 0);
        act(holder, SYNCS, 0, 0);
        act(holder, STATS, 0, 0644);
        if (overruns)
            overrun_ring(holder);
        replace_process(holder);
        await(holder);
        act_begins(other, CHMODS, 0);
        CHECK(overruns || ends_within(other, 300 * NS_PER_MS) ? 0 : -ERR_TIMED_OUT);
        act_ends(other, 0);
        act(holder, STATS, 0, 0600);
    }
}

/* The last of the open files is the only one with its name. */
static void opener_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    for (uint32_t i = 0; i < ARRAY_COUNT(mount->files) && !run->failed; i++) {
        const struct client_place place = {mount->root,
                                           name_of(i + 1 == ARRAY_COUNT(mount->files))};
        if (mount->files[i])
            CHECK(client_release(mount->files[i]));
        CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, false, &mount->files[i]));
        if (!run->failed)
            client_file_opened(mount->files[i], &mount->opened[i]);
    }
    CHECK(act_now(mount, SYNCS, 0));
    mount->done = true;
}

static void user_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    for (uint32_t i = 0; i < ARRAY_COUNT(mount->files) && !run->failed; i++) {
        CHECK(client_file_ready(mount->files[i]));
        CHECK(client_getattr(mount->client, &root, mount->opened[i].ino, &mount->attr));
        CHECK(client_release(mount->files[i]));
        mount->files[i] = NULL;
        mount->opened[i].ino = 0;
    }
    mount->done = true;
}

/* The next process removes the name of a file that only the image knew to be open. */
static void scene_of_an_heir(struct run *run, struct mount *holder)
{
    next_stage(run);
    perform(holder, opener_fiber);
    replace_process(holder);
    await(holder);
    act(holder, UNLINKS, 1, 0);
    pass_time(run);
    perform(holder, user_fiber);
}

static void sharer_opens_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_place place = {mount->root, name_of(0)};
    if (mount->files[0])
        CHECK(client_release(mount->files[0]));
    mount->opened[0].ino = 0;
    CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, false, &mount->files[0]));
    mount->done = true;
}

static void sharer_writes_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct buf_slice data = {buf_new(BYTES_MAX), 0, BYTES_MAX};
    memset(data.buf->data, 1, BYTES_MAX);
    CHECK(run->failed ? 0 : client_write(mount->files[0], 0, data));
    buf_put(data.buf);
    mount->done = true;
}

static void sharer_closes_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    CHECK(run->failed ? 0 : client_release(mount->files[0]));
    mount->files[0] = NULL;
    mount->done = true;
}

/* The first write to a file that the image has opened comes under a shared write lease. */
static void scene_of_a_sharer(struct run *run, struct mount *holder, struct mount *other)
{
    next_stage(run);
    perform(holder, sharer_opens_fiber);
    perform(other, sharer_opens_fiber);
    perform(other, sharer_writes_fiber);
    perform(holder, sharer_writes_fiber);
    perform(holder, sharer_closes_fiber);
    perform(other, sharer_closes_fiber);
}

enum { FEW_BYTES = 3 };

static void last_write_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct buf_slice data = {buf_new(FEW_BYTES), 0, FEW_BYTES};
    memset(data.buf->data, 1, FEW_BYTES);
    fiber_sleep(NS_PER_US); /* the question, or the steps before it, have left */
    CHECK(client_write(mount->files[0], 0, data));
    buf_put(data.buf);
    CHECK(client_release(mount->files[0]));
    mount->files[0] = NULL;
}

/* The image answers neither readers nor callers without a kernel. So both wait for the server. */
static void overtaken_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_cred reader = {.checked = mount->act != STATS, .access = META_READS};
    const uint64_t ino = client_file_ino(mount->files[0]);
    struct client_file *file = NULL;
    CHECK(client_fsync(mount->files[0]));
    fiber_spawn("writer", last_write_fiber, mount);
    if (mount->act == STATS) {
        CHECK(client_getattr_plain(mount->client, &reader, ino, &mount->attr));
    } else {
        CHECK(client_open(mount->client, &reader, ino, &file));
        CHECK(client_getattr(mount->client, &root, ino, &mount->attr));
    }
    CHECK(!mount->files[0] && mount->attr.size == FEW_BYTES ? 0 : -EBADMSG);
    CHECK(file ? client_release(file) : 0);
    mount->done = true;
}

/* The create reaches the server first, which leaves an empty entry. LOOKUP is answered next. */
static void overtaken_lookup_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct client_cred unchecked = {0};
    const struct client_place place = {mount->root, name_of(1)};
    fiber_sleep(NS_PER_US); /* an answer of the same time as an unlink is not kept */
    CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->files[0]));
    if (!run->failed)
        fiber_spawn("writer", last_write_fiber, mount);
    CHECK(client_lookup(mount->client, &unchecked, place.dir, place.name, &mount->attr));
    CHECK(client_getattr(mount->client, &root, mount->attr.ino, &mount->attr));
    CHECK(!mount->files[0] && mount->attr.size == FEW_BYTES ? 0 : -EBADMSG);
    mount->done = true;
}

/* A file is written and closed in the image, while an older answer about it is on its way. */
static void scenes_of_old_answers(struct run *run, struct mount *holder)
{
    for (uint32_t i = 0; i < 2; i++) {
        next_stage(run);
        perform(holder, sharer_opens_fiber);
        holder->act = i ? STATS : LOOKS_UP;
        if (!run->failed)
            perform(holder, overtaken_fiber);
    }
    next_stage(run);
    perform(holder, overtaken_lookup_fiber);
}

/* Late steps happen where nobody has been in their way, and destroy nothing. */
static void scene_of_a_fence(struct run *run, struct mount *late, struct mount *other)
{
    next_stage(run);
    act(late, MAKES, 0, 0);
    act(late, MAKES, 1, 0);
    act(late, SYNCS, 0, 0);
    cut_off(run, late, false, true);
    act(late, UNLINKS, 0, 0);
    act(late, MAKES, 2, 0);
    act(other, UNLINKS, 0, 0);
    act(other, MAKES, 0, 0);
    act(other, UNLINKS, 1, 0);
    act_begins(late, LOOKS_UP, 1);
    sim_run_for(run->cluster.sim, 300 * NS_PER_MS);
    cut_off(run, late, false, false);
    act_ends(late, -ENOENT);
    act(late, SYNCS, 0, -EIO); /* the unlink */
    act(late, SYNCS, 0, 0);
    act(other, LOOKS_UP, 0, 0);
    act(late, LOOKS_UP, 2, 0);
}

/* The unlink expects the change number that the refused chmod would have made. */
static void scene_of_a_second_step(struct run *run, struct mount *late, struct mount *other)
{
    next_stage(run);
    act(late, MAKES, 0, 0);
    act(late, SYNCS, 0, 0);
    cut_off(run, late, false, true);
    act(late, CHMODS, 0, 0);
    act(late, UNLINKS, 0, 0);
    act(other, CHMODS, 0, 0);
    cut_off(run, late, false, false);
    act(late, SYNCS, 0, -EIO);
    act(other, LOOKS_UP, 0, 0);
}

static void syncer_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    CHECK(client_fsync(mount->files[0]));
    mount->done = true;
}

/* A step has taken the write lease of a new file. A stat that fences the mount costs no bytes. */
static void scene_of_a_fenced_writer(struct run *run, struct mount *late, struct mount *other)
{
    next_stage(run);
    perform(late, sharer_opens_fiber);
    perform(late, sharer_writes_fiber);
    sim_run_for(run->cluster.sim, 20 * NS_PER_MS); /* the steps land, and the bytes wait */
    cut_off(run, late, false, true);
    act(other, LOOKS_UP, 0, 0);
    cut_off(run, late, false, false);
    perform(late, syncer_fiber);
    perform(late, sharer_closes_fiber);
    act(other, LOOKS_UP, 0, 0);
    EXPECT(other->attr.size == BYTES_MAX);
}

static void remover_fiber(void *arg)
{
    struct mount *mount = arg;
    const int result = act_now(mount, RMDIRS, 0);
    if (result != -ENOTEMPTY)
        mount->outcome.result = result < 0 ? result : -EBADMSG;
    mount->done = --mount->name == 0;
}

/* More changes than there are slots wait for a recall, and the recall waits for a step. */
static void crowd_fiber(void *arg)
{
    struct mount *mount = arg;
    mount->client->delegated->not_before_ns = env_now_ns() + NS_PER_S; /* not the parent */
    mount->outcome.result = make_file(mount, 0);
    for (mount->name = 0; mount->name <= CLIENT_SLOTS; mount->name++)
        fiber_spawn("remover", remover_fiber, mount);
}

static void scene_of_a_crowd(struct run *run, struct mount *holder)
{
    next_stage(run);
    perform(holder, crowd_fiber);
    act_ends(holder, 0);
}

/* All batches are taken, as by steps for a silent group. */
static void no_batch_fiber(void *arg)
{
    struct mount *mount = arg;
    struct list *free_batches = &mount->client->delegated->free_batches, taken;
    list_init(&taken);
    for (uint32_t i = 0; i < KEPT_BATCHES; i++) {
        while (list_empty(free_batches))
            (void)waitq_wait(&mount->client->delegated->batch_wait, 0);
        list_push_back(&taken, list_pop_front(free_batches));
    }
    mount->outcome.result = delegated_is_ours(mount->client, mount->root) ? 0 : -EAGAIN;
    const uint64_t late_ns = env_now_ns() + 100 * NS_PER_MS;
    if (mount->outcome.result == 0)
        mount->outcome.result = make_file(mount, 0);
    if (env_now_ns() >= late_ns)
        mount->outcome.result = -ERR_TIMED_OUT;
    while (!list_empty(&taken))
        list_push_back(free_batches, list_pop_front(&taken));
    mount->done = true;
}

static void scene_without_a_batch(struct run *run, struct mount *holder, struct mount *other)
{
    next_stage(run);
    perform(holder, no_batch_fiber);
    act_ends(holder, 0);
    act(other, LOOKS_UP, 0, 0);
}

/* ---- a hostile mount ------------------------------------------------------------------------- */

static may_yield int send_step(struct mount *mount, struct wire_step step, uint32_t cut)
{
    uint8_t bytes[2 * sizeof step] = {0};
    if (step.req.body.fixed_bytes == 0)
        step.req.body.fixed_bytes = sizeof step.req;
    const size_t name_at = offsetof(struct wire_step, req) + step.req.body.fixed_bytes;
    step.now = client_now(mount->client);
    step.req.ino = mount->root;
    step.req.name_bytes = 1;
    step.bytes = MAX(step.bytes, 1u);
    memcpy(bytes, &step, sizeof step);
    bytes[name_at] = 'z';
    struct meta_call meta = {
        .type = RPC_BATCH, .req.ino = mount->root, .value = slice_of(bytes, name_at + 8 - cut)};
    return meta_call_plain(mount->client, NULL, &meta);
}

static void hostile_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    const struct {
        struct wire_step step;
        uint32_t cut;
        int error;
    } tries[] = {
        {{.type = RPC_MKNOD, .made = run->mounts[0].attr.ino}, 0, -EACCES}, /* another one's file */
        {{.type = RPC_MKNOD, .made = run->mounts[0].attr.ino + 5000}, 0, -EACCES},
        {{.type = RPC_MKDIR, .made = 0}, 0, -EACCES},
        {{.type = RPC_BATCH}, 0, -ERR_CORRUPT_WIRE},
        {{.type = RPC_VOLUME}, 0, -ERR_CORRUPT_WIRE},
        {{.type = UINT32_MAX}, 0, -ERR_CORRUPT_WIRE},
        {{.type = RPC_RENAME}, 0, -ENOENT},
        {{.type = RPC_UNLINK, .req.body.fixed_bytes = sizeof(struct wire_meta_req) + 16},
         0,
         -ENOENT},
        {{.type = RPC_UNLINK, .req.body.fixed_bytes = 4}, 0, -ERR_CORRUPT_WIRE},
        {{.type = RPC_SETATTR}, 0, -ERR_CORRUPT_WIRE},
        {{.type = RPC_UNLINK, .bytes = UINT32_MAX}, 0, -ERR_CORRUPT_WIRE},
        {{.type = RPC_UNLINK}, 9, -ERR_CORRUPT_WIRE},
        {{.type = RPC_UNLINK, .named = mount->root}, 0, -ERR_CHANGED},
    };
    for (uint32_t i = 0; i < ARRAY_COUNT(tries); i++)
        CHECK(send_step(mount, tries[i].step, tries[i].cut) == tries[i].error ? 0 : -(int)(i + 1));
    mount->done = true;
}

/* Two steps move two directories into each other. The root's group has the lock for such moves. */
static void loop_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    struct client *client = mount->client;
    struct wire_attr dirs[2] = {0};
    struct {
        struct wire_step step;
        char names[8];
    } moves[2] = {0};
    mount->root = CFS_ROOT_INO;
    CHECK(act_now(mount, TAKES, 6));
    for (uint32_t i = 0; i < 2; i++) {
        moves[i].names[0] = moves[i].names[1] = (char)('x' + i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(moves[i].names, 1)};
        client->delegated->credit = 0;
        client->delegated->credit_ns = env_now_ns();
        CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &dirs[i]));
    }
    CHECK(act_now(mount, SYNCS, 0));
    for (uint32_t i = 0; i < 2; i++)
        moves[i].step = (struct wire_step){.type = RPC_RENAME,
                                           .bytes = 2,
                                           .now = client_now(client),
                                           .named = dirs[i].ino,
                                           .req = {.body.fixed_bytes = sizeof moves[i].step.req,
                                                   .ino = CFS_ROOT_INO,
                                                   .ino2 = dirs[1 - i].ino,
                                                   .name_bytes = 1,
                                                   .name2_bytes = 1}};
    struct meta_call meta = {
        .type = RPC_BATCH, .req.ino = CFS_ROOT_INO, .value = slice_of(moves, sizeof moves)};
    const int result = meta_call_plain(client, NULL, &meta);
    CHECK(result == -ERR_CORRUPT_WIRE ? 0 : result < 0 ? result : -ELOOP);
    mount->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    char ip[16];
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, NODES, 3);
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i <= MOUNTS; i++) {
        struct mount *mount = i < MOUNTS ? &run->mounts[i] : &run->twin;
        snprintf(ip, sizeof ip, "10.0.0.%u", 100 + i);
        mount->run = run;
        mount->host = sim_node_new(sim, ip);
        mount->kept = i < MOUNTS ? cluster_kept_new(random_u64(&run->random)) : NULL;
        perform(mount, connect_fiber);
    }
    perform(&run->twin, root_fiber);
    perform(&run->mounts[0], root_fiber);
    run->mounts[1].root = run->mounts[2].root = run->mounts[0].root;
    storm(run);
    sim_run_for(sim, 20 * NS_PER_S);
    scenes_of_leases(run, &run->mounts[0], &run->mounts[1]);
    scene_of_an_heir(run, &run->mounts[0]);
    scene_of_a_sharer(run, &run->mounts[0], &run->mounts[1]);
    scenes_of_old_answers(run, &run->mounts[0]);
    scene_of_a_late_return(run, &run->mounts[0], &run->mounts[1]);
    scenes_of_deaths(run, &run->mounts[0], &run->mounts[1]);
    scenes_of_a_kernel(run, &run->mounts[0], &run->mounts[1]);
    scene_of_a_fence(run, &run->mounts[0], &run->mounts[1]);
    scene_of_a_second_step(run, &run->mounts[0], &run->mounts[1]);
    scene_of_a_fenced_writer(run, &run->mounts[0], &run->mounts[1]);
    scene_without_a_batch(run, &run->mounts[0], &run->mounts[1]);
    scene_of_a_crowd(run, &run->mounts[0]);
    run->twin.root = run->mounts[0].root;
    perform(&run->twin, hostile_fiber);
    pass_time(run);
    perform(&run->mounts[0], loop_fiber);
    sim_run_for(sim, 20 * NS_PER_S);
    CHECK(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0 ? 0 : -ERR_CORRUPT_DISK);
    const bool passed = !run->failed;
    printf("%s seed %llu, %llu steps %s %s, virtual %.1f s\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, (unsigned long long)run->steps, passed ? "" : run->failed,
           passed ? "" : error_name(run->error), (double)sim_now_ns(sim) / 1e9);
    cluster_free(&run->cluster);
    for (uint32_t i = 0; i < MOUNTS; i++)
        cluster_kept_free(run->mounts[i].kept);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}
