/* SPDX-License-Identifier: MIT */
/* Two sites, programs on both, and a bad line.
 *
 * On each site two mounts change a small tree, so that they meet all the time. Each also publishes
 * a file (write, fsync, rename), which a reader on the other site follows. Meanwhile the line is
 * slow, cut, one-way or flapping, nodes die or stand still, and sites lose power. One seed in three
 * loses a site for good, and fills a new one. At the end:
 *
 *     the feeds are empty, and the trees are equal
 *     each record that was fsynced is whole in some file, unless a program removed it knowingly
 *     no reader has found the published name without its data
 *     if only one site has written, there is no conflict
 *
 * SITES_HOURS in the environment: the longest cut lasts so long. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/log.h"
#include "map/admin.h"
#include "pair.h"

enum { RECORDS_MAX = 4096, EPISODES = 10, CELL = 16, NAMES = 4, DEPTH_MAX = 3 };

/* A record is cells that all say its number and its length. */
struct cell {
    uint32_t magic, number, cells, index;
};
enum { MAGIC = 0x5173e5a1 };

struct record {
    uint32_t site;
    bool acknowledged;
    bool excused; /* a program has removed a name of a file that had it */
    bool found;
};

struct run {
    struct pair pair;
    struct record records[RECORDS_MAX];
    uint32_t record_count;
    uint32_t writers; /* sites that change the tree */
    uint32_t fibers;
    uint32_t reports;
    uint32_t published; /* versions that readers have seen */
    bool stops;
    bool rests;
    bool bursts; /* programs stay on one mount, so it gets directories and sends batches */
};

struct user {
    struct run *run;
    uint32_t site;
    struct client *client;
};

static uint32_t below(struct run *run, uint32_t bound)
{
    return (uint32_t)random_below(&run->pair.random, bound);
}

/* ---- records --------------------------------------------------------------------------------- */

/* Append a new one, in two parts if there is a pause. Returns its number. */
static may_yield int put_record(struct user *user, struct client_file *file, uint64_t pause_ns)
{
    static const uint32_t sizes[] = {64, 64, 1000, 9000, 70000, 300000};
    struct run *run = user->run;
    const uint32_t number = run->record_count++,
                   cells = 2 + below(run, sizes[below(run, ARRAY_COUNT(sizes))] / CELL);
    const uint32_t first = pause_ns ? cells / 2 : cells;
    struct cell *record = malloc(cells * sizeof *record);
    run->records[number].site = user->site;
    for (uint32_t i = 0; i < cells; i++)
        record[i] = (struct cell){MAGIC, number, cells, i};
    int result = pair_write(file, 0, slice_of(record, first * CELL), true);
    fiber_sleep(pause_ns);
    if (result == 0 && first < cells)
        result = pair_write(file, 0, slice_of(record + first, (cells - first) * CELL), true);
    free(record);
    if (result == 0)
        result = client_fsync(file);
    return result < 0 ? result : (int)number;
}

/* Returns how many of the file's cells are in whole records. */
static may_yield int scan(struct run *run, struct client *client, uint64_t ino, bool excuses,
                          uint64_t *ret_bytes)
{
    struct cell *cells = (struct cell *)(void *)pair_read(client, ino, ret_bytes);
    uint32_t whole = 0, streak = 0;
    if (!cells)
        return -EIO;
    for (uint64_t i = 0; i < *ret_bytes / CELL; i++) {
        const struct cell *cell = &cells[i];
        if (cell->magic != MAGIC || cell->number >= run->record_count)
            continue;
        streak = cell->index == 0                                                    ? 1
                 : i > 0 && cell[-1].number == cell->number && cell->index == streak ? streak + 1
                                                                                     : 0;
        run->records[cell->number].excused |= excuses;
        run->records[cell->number].found |= run->stops && streak == cell->cells;
        whole += streak == cell->cells ? streak : 0;
    }
    free(cells);
    return (int)whole;
}

/* ---- programs -------------------------------------------------------------------------------- */

struct choice {
    struct client_place place;
    char name[2];
    struct wire_attr attr; /* ino 0: the name is free */
    uint64_t dir_change;
};

static may_yield int choose(struct user *user, struct choice *choice)
{
    struct wire_attr dir;
    int result = client_walk(user->client, &pair_root, "/t", false, &dir);
    for (uint32_t depth = 0; result == 0; depth++) {
        *choice = (struct choice){{dir.ino, slice_of(choice->name, 1)},
                                  {(char)('a' + below(user->run, NAMES))},
                                  .dir_change = dir.change};
        result =
            client_lookup(user->client, &pair_root, dir.ino, choice->place.name, &choice->attr);
        if (result < 0 || !S_ISDIR(choice->attr.mode) || depth == DEPTH_MAX ||
            below(user->run, 3) == 0)
            return result == -ENOENT ? 0 : result;
        dir = choice->attr;
    }
    return result;
}

static may_yield void append(struct user *user, const struct choice *choice)
{
    struct client_file *file;
    struct wire_attr attr;
    if (client_create(user->client, &pair_root, &choice->place, 0644, false, &file) < 0)
        return;
    const int number = put_record(user, file, 0);
    if (number >= 0 && client_getattr(user->client, &pair_root, client_file_ino(file), &attr) == 0)
        user->run->records[number].acknowledged = attr.nlink > 0;
    (void)client_release(file); /* all is on media */
}

/* Unlink the victim, or move something over it. What it has then, the program knows. */
static may_yield void destroy(struct user *user, const struct choice *victim,
                              const struct choice *from)
{
    struct run *run = user->run;
    struct client_file *file = NULL;
    struct wire_attr dir;
    uint64_t bytes;
    if (S_ISREG(victim->attr.mode) &&
        client_open(user->client, &pair_root, victim->attr.ino, &file) < 0)
        return;
    const uint32_t flags = victim->attr.ino ? 0 : META_RENAME_NOREPLACE;
    int result =
        from ? client_rename(user->client, &pair_root, &from->place, &victim->place, flags)
             : client_unlink(user->client, &pair_root, victim->place.dir, victim->place.name);
    if (result == 0 && file) {
        const bool is_sure =
            scan(run, user->client, victim->attr.ino, true, &bytes) >= 0 &&
            client_getattr(user->client, &pair_root, victim->place.dir, &dir) == 0 &&
            dir.change <= victim->dir_change + 1;
        for (uint32_t i = 0; !is_sure && i < run->record_count;
             i++) /* it may have hit another file */
            run->records[i].excused = true;
    }
    if (file)
        (void)client_release(file); /* nothing was written */
}

static may_yield void change_inode(struct user *user, const struct wire_attr *attr)
{
    struct run *run = user->run;
    const char value = (char)('0' + below(run, 3));
    const struct client_setattr set = {.valid = below(run, 2) ? META_SET_MODE | META_SET_UID
                                                              : META_SET_MTIME,
                                       .mode = 0700 + below(run, 64),
                                       .uid = below(run, 3),
                                       .mtime = file_time_at(below(run, 1000) * NS_PER_S)};
    struct wire_attr after;
    int result = below(run, 3)  ? client_setattr(user->client, &pair_root, attr->ino, &set, &after)
                 : value == '0' ? client_removexattr(user->client, &pair_root, attr->ino,
                                                     slice_of("user.k", 6))
                                : client_setxattr(user->client, &pair_root, attr->ino,
                                                  slice_of("user.k", 6), slice_of(&value, 1), 0);
    (void)result; /* it may be gone */
}

/* Errors say what is there. */
static may_yield int change_tree(struct user *user)
{
    struct choice one, other;
    struct wire_attr attr;
    const uint32_t what = below(user->run, 20);
    if (choose(user, &other) < 0 || choose(user, &one) < 0)
        return 0;
    log_debug("user", "site=%u what=%u one=%llx/%s=%llx other=%llx/%s=%llx", user->site, what,
              (unsigned long long)one.place.dir, one.name, (unsigned long long)one.attr.ino,
              (unsigned long long)other.place.dir, other.name, (unsigned long long)other.attr.ino);
    if (what < 6 && !S_ISLNK(one.attr.mode))
        append(user, &one);
    else if (what < 9)
        return client_mknod(user->client, &pair_root, &one.place, S_IFDIR | 0755, 0, &attr);
    else if (what < 11 && S_ISDIR(one.attr.mode))
        return client_rmdir(user->client, &pair_root, one.place.dir, one.place.name);
    else if (what < 15 && (what >= 11 || one.attr.ino))
        destroy(user, &one, what < 11 ? NULL : &other);
    else if (what == 15)
        return client_rename(user->client, &pair_root, &one.place, &other.place,
                             META_RENAME_EXCHANGE);
    else if (what == 16 && other.attr.ino)
        return client_link(user->client, &pair_root, other.attr.ino, &one.place, &attr);
    else if (one.attr.ino)
        change_inode(user, &one.attr);
    return 0;
}

static may_yield void publish(struct user *user)
{
    struct client_place tmp = {0, slice_of("tmp", 3)}, now = {0, slice_of("now", 3)};
    struct client_file *file;
    struct wire_attr dir;
    if (client_walk(user->client, &pair_root, user->site ? "/p1" : "/p0", false, &dir) < 0)
        return;
    tmp.dir = now.dir = dir.ino;
    int result = client_unlink(user->client, &pair_root, dir.ino, tmp.name);
    if ((result < 0 && result != -ENOENT) ||
        client_create(user->client, &pair_root, &tmp, 0644, true, &file) < 0)
        return;
    const uint32_t blackouts = user->run->pair.sites[user->site]->blackouts;
    result = put_record(user, file, below(user->run, 2) * below(user->run, 2000) * NS_PER_MS);
    if (client_release(file) == 0 && result >= 0 &&
        blackouts == user->run->pair.sites[user->site]->blackouts)
        result = client_rename(user->client, &pair_root, &tmp, &now, 0);
}

static uint64_t pause_ns(struct run *run)
{
    if (run->bursts)
        return below(run, 8) ? 0 : below(run, 3000) * NS_PER_MS;
    return (below(run, 4) ? below(run, 20) : below(run, 1500)) * NS_PER_MS;
}

static may_yield void user_fiber(void *arg)
{
    struct user *user = arg;
    struct run *run = user->run;
    uint32_t mount = 0;
    while (!run->stops && !run->pair.failed && run->record_count + 2 < RECORDS_MAX) {
        fiber_sleep(run->rests ? NS_PER_S : pause_ns(run));
        if (!run->bursts || below(run, 64) == 0)
            mount = below(run, PAIR_MOUNTS);
        user->client = run->pair.sites[user->site]->mounts[mount];
        if (run->rests)
            continue;
        if (below(run, 12) == 0)
            publish(user);
        else
            (void)change_tree(user);
    }
    run->fibers--;
}

static may_yield void reader_fiber(void *arg)
{
    const struct user *user = arg;
    struct run *run = user->run;
    const struct pair_site *site = run->pair.sites[user->site];
    uint64_t last = 0, bytes;
    for (uint32_t blackouts = 0; !run->stops && !run->pair.failed; blackouts = site->blackouts) {
        struct wire_attr attr;
        fiber_sleep((run->rests ? 1000 : 40) * NS_PER_MS);
        int result = client_walk(site->mounts[1], &pair_root, user->site ? "/p0/now" : "/p1/now",
                                 false, &attr);
        if (blackouts != site->blackouts)
            last = 0;
        if (result == -ENOENT && last != 0)
            pair_fail(&run->pair, "site %u has lost the published name", user->site);
        if (result < 0 || attr.ino == last)
            continue;
        last = attr.ino;
        run->published++;
        result = scan(run, site->mounts[1], attr.ino, false, &bytes);
        if (result >= 0 && (result == 0 || (uint64_t)result * CELL != bytes) &&
            blackouts == site->blackouts)
            pair_fail(&run->pair, "site %u has the name of %llx without its data", user->site,
                      (unsigned long long)attr.ino);
    }
    run->fibers--;
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void set_line(struct run *run, bool is_slow)
{
    struct sim_net_config net = *sim_net_config(run->pair.sim);
    net.far_ns = (is_slow ? 400 : 1 + below(run, 60)) * NS_PER_MS;
    net.far_bytes_per_us = is_slow ? 1 : 20;
    sim_net_configure(run->pair.sim, &net);
}

static void cut(struct run *run, bool on)
{
    pair_cut(&run->pair, 0, on);
    pair_cut(&run->pair, 1, on);
}

static may_yield void await_whole(struct run *run, struct pair_site *site)
{
    do
        pair_hold(&run->pair, 500 * NS_PER_MS);
    while (!cluster_is_whole(&site->cluster, client_map(site->mounts[0])));
}

static may_yield void stand_still(struct run *run, struct pair_site *site, uint64_t duration_ns)
{
    const uint32_t first = map_client_view(client_map(site->mounts[0]))->groups[0].primary;
    const uint32_t index = first && below(run, 2) ? first - 1 : below(run, PAIR_NODES);
    sim_pause(site->cluster.members[index].sim_node, true);
    fiber_sleep(duration_ns);
    sim_pause(site->cluster.members[index].sim_node, false);
}

static may_yield void episode(struct run *run)
{
    struct pair *pair = &run->pair;
    const uint32_t which = below(run, 2), kind = below(run, 10);
    struct pair_site *site = pair->sites[which];
    const uint64_t duration_ns = (200 + below(run, 8000)) * NS_PER_MS;
    log_debug("episode", "kind=%u site=%u", kind, which);
    set_line(run, kind == 0);
    if (kind == 1 || kind == 2)
        cut(run, true);
    if (kind == 3)
        pair_cut(pair, which, true);
    for (uint32_t i = 0; kind == 4 && i < 12; i++) {
        cut(run, i % 2 == 0);
        sim_reset_conns(site->cluster.members[i % PAIR_NODES].sim_node,
                        pair->sites[1 - which]->cluster.members[below(run, PAIR_NODES)].sim_node);
        pair_hold(pair, below(run, 900) * NS_PER_MS);
    }
    if (kind == 5)
        cluster_crash(&site->cluster, below(run, PAIR_NODES));
    if (kind == 6)
        cluster_power_off(&site->cluster, below(run, PAIR_NODES));
    if (kind == 7) /* it goes on as if it still had the line */
        stand_still(run, site, duration_ns);
    site->blackouts += kind >= 8;
    for (uint32_t i = 0; kind >= 8 && i < PAIR_NODES; i++)
        cluster_power_off(&site->cluster, i);
    fiber_sleep(kind >= 5 ? duration_ns / 4 : 0);
    pair_hold(pair, kind < 4 ? duration_ns : 0);
    cut(run, false);
    await_whole(run, site);
    site->blackouts += kind >= 8;
    pair_hold(pair, below(run, 3000) * NS_PER_MS);
}

/* Programs work for a while in each hour. */
static may_yield void long_cut(struct run *run)
{
    const char *hours = getenv("SITES_HOURS");
    cut(run, true);
    for (uint32_t i = 0; hours && i < strtoul(hours, NULL, 10); i++) {
        pair_hold(&run->pair, 3 * NS_PER_S);
        run->rests = true;
        pair_hold(&run->pair, 3597 * NS_PER_S);
        run->rests = false;
    }
    pair_hold(&run->pair, 20 * NS_PER_S);
    cut(run, false);
}

/* ---- the run --------------------------------------------------------------------------------- */

static may_yield void start_users(struct run *run, struct user users[2], uint32_t count)
{
    run->stops = false;
    for (uint32_t i = 0; i < count; i++) {
        users[i].run = run;
        run->fibers += 1 + (users[i].site < run->writers);
        fiber_spawn("reader", reader_fiber, &users[i]);
        if (users[i].site < run->writers)
            fiber_spawn("user", user_fiber, &users[i]);
    }
}

static may_yield void stop_users(struct run *run)
{
    for (run->stops = true; run->fibers > 0;)
        pair_hold(&run->pair, 100 * NS_PER_MS);
    for (uint32_t i = 0; i < run->record_count; i++)
        run->records[i].found = false;
}

/* What only that site had is lost with it. */
static may_yield void replace_site(struct run *run, uint32_t lost)
{
    struct pair *pair = &run->pair;
    struct user users[2] = {{.site = 1 - lost}, {.site = lost}};
    stop_users(run);
    pair->sites[lost]->is_gone = true;
    for (uint32_t i = 0; i < PAIR_NODES; i++)
        cluster_power_off(&pair->sites[lost]->cluster, i);
    for (uint32_t i = 0; i < run->record_count; i++)
        run->records[i].excused = true; /* also losers that it has kept */
    pair->sites[lost] = &pair->all[2];
    start_users(run, users, 2);
    PAIR_CHECK(pair, site_set_state(pair->sites[1 - lost]->mounts[0], MAP_SITE_ALONE,
                                    env_now_ns() + 60 * NS_PER_S));
    pair_hold(pair, 2 * NS_PER_S);
    pair_join(pair, 1 - lost);
    for (uint32_t i = 0; i < EPISODES / 3; i++)
        episode(run);
    stop_users(run);
}

static may_yield void find_records(void *context, struct client *client, const char *path,
                                   const struct wire_attr *attr)
{
    struct run *run = context;
    uint64_t bytes;
    run->reports += ino_site(attr->ino) == INO_SITE_REPORT;
    if (S_ISREG(attr->mode))
        pair_check(&run->pair, scan(run, client, attr->ino, false, &bytes), path);
}

static may_yield void judge(struct run *run)
{
    struct pair *pair = &run->pair;
    uint32_t judged = 0;
    pair_compare(pair);
    pair_walk(pair, pair->sites[1]->mounts[0], find_records, run);
    for (uint32_t i = 0; i < run->record_count; i++) {
        const struct record *record = &run->records[i];
        judged += record->acknowledged && !record->excused;
        if (record->acknowledged && !record->excused && !record->found)
            pair_fail(pair, "record %u of site %u is lost", i, record->site);
    }
    if (run->writers == 1 && run->reports > 0)
        pair_fail(pair, "%u conflicts, though only one site has written", run->reports);
    if (getenv("SITES_TELL"))
        printf("seed %llu: %u records, %u judged, %u reports, %u published, %.0f s\n",
               (unsigned long long)pair->seed, run->record_count, judged, run->reports,
               run->published, (double)sim_now_ns(pair->sim) / 1e9);
}

static may_yield void run_fiber(void *arg)
{
    static const char *const dirs[] = {"t", "p0", "p1"};
    struct run *run = arg;
    struct pair *pair = &run->pair;
    struct user users[2] = {{.site = 0}, {.site = 1}};
    struct wire_attr attr;
    pair_connect(pair);
    for (uint32_t i = 0; i < ARRAY_COUNT(dirs); i++) {
        const struct client_place place = {CFS_ROOT_INO, slice_of(dirs[i], strlen(dirs[i]))};
        PAIR_CHECK(pair, client_mknod(pair->sites[0]->mounts[0], &pair_root, &place, S_IFDIR | 0755,
                                      0, &attr));
    }
    if (pair->seed % 7 == 1)
        PAIR_CHECK(pair,
                   map_client_set_volume(client_map(pair->sites[pair->seed % 2]->mounts[0]), 0,
                                         MAP_VOLUME_TRASH, 20, env_now_ns() + 60 * NS_PER_S));
    start_users(run, users, 2);
    pair_hold(pair, 3 * NS_PER_S);
    pair_join(pair, 0);
    for (uint32_t i = 0; i < EPISODES && !pair->failed; i++) {
        if (i == EPISODES / 2)
            long_cut(run);
        episode(run);
    }
    if (pair->site_count > 2)
        replace_site(run, run->writers == 1 ? 1 : below(run, 2));
    stop_users(run);
    set_line(run, false);
    pair_settle(pair);
    if (!pair->failed)
        judge(run);
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run run;
    (void)asked;
    run = (struct run){.writers = seed % 5 == 0 ? 1 : 2, .bursts = seed % 2 == 0};
    return pair_run(&run.pair, seed, seed % 3 == 0 ? 3 : 2, run_fiber);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 6, run_seed);
}
