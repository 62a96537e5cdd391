/* SPDX-License-Identifier: MIT */
/* Programs on two sites, and their judge.
 *
 * On each site two mounts change a small tree, so that they meet all the time. Each also publishes
 * a file (write, fsync, rename), which a reader on the other site follows. At the end:
 *
 *     the trees are equal
 *     each record that was fsynced is whole in some file, unless a program removed it knowingly
 *     no reader has found the published name without its data
 *     if only one site has written, there is no conflict */
#include "pair_users.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "base/log.h"
#include "client/delegated.h"

enum { CELL = 16, NAMES = 4, DEPTH_MAX = 3 };

/* A record is cells that all say its number and its length. */
struct cell {
    uint32_t magic, number, cells, index;
};
enum { MAGIC = 0x5173e5a1 };

/* ---- records --------------------------------------------------------------------------------- */

/* Append a new one, in two parts if there is a pause. Returns its number. */
static may_yield int put_record(struct pair_user *user, struct client_file *file, uint64_t pause_ns)
{
    static const uint32_t sizes[] = {64, 64, 1000, 9000, 70000, 300000};
    struct pair_users *all = user->all;
    const uint32_t number = all->record_count++,
                   cells = 2 + pair_below(all->pair,
                                          sizes[pair_below(all->pair, ARRAY_COUNT(sizes))] / CELL);
    const uint32_t first = pause_ns ? cells / 2 : cells;
    struct cell *record = malloc(cells * sizeof *record);
    all->records[number].site = user->site;
    for (uint32_t i = 0; i < cells; i++)
        record[i] = (struct cell){MAGIC, number, cells, i};
    int result = pair_write(file, 0, slice_of(record, first * CELL), true);
    fiber_sleep(pause_ns);
    if (result == 0 && first < cells)
        result = pair_write(file, 0, slice_of(record + first, (cells - first) * CELL), true);
    free(record);
    if (result == 0)
        result = client_fsync(file);
    log_debug("user-record", "number=%u site=%u ino=%llx bytes=%u result=%d", number, user->site,
              (unsigned long long)client_file_ino(file), cells * CELL, result);
    return result < 0 ? result : (int)number;
}

/* content: of pair_read. Returns how many of its cells are in whole records, or -EIO. */
static int note_records(struct pair_users *all, const char *content, uint64_t bytes, bool excuses)
{
    const struct cell *cells = (const struct cell *)(const void *)content;
    uint32_t whole = 0, streak = 0;
    if (!content)
        return -EIO;
    for (uint64_t i = 0; i < bytes / CELL; i++) {
        const struct cell *cell = &cells[i];
        if (cell->magic != MAGIC || cell->number >= all->record_count)
            continue;
        streak = cell->index == 0                                                    ? 1
                 : i > 0 && cell[-1].number == cell->number && cell->index == streak ? streak + 1
                                                                                     : 0;
        all->records[cell->number].excused |= excuses;
        all->records[cell->number].found |= all->stops && streak == cell->cells;
        whole += streak == cell->cells ? streak : 0;
    }
    return (int)whole;
}

static may_yield int scan(struct pair_users *all, struct client *client, uint64_t ino, bool excuses,
                          uint64_t *ret_bytes)
{
    *ret_bytes = 0;
    char *content = pair_read(client, ino, ret_bytes);
    const int result = note_records(all, content, *ret_bytes, excuses);
    free(content);
    return result;
}

/* ---- programs -------------------------------------------------------------------------------- */

struct choice {
    struct client_place place;
    char name[2];
    struct wire_attr attr; /* ino 0: the name is free */
    uint64_t dir_change;
    uint32_t blackouts; /* of the site, before that was read */
};

static may_yield int choose(struct pair_user *user, struct choice *choice)
{
    struct wire_attr dir;
    const uint32_t blackouts = user->all->pair->sites[user->site]->blackouts;
    int result = client_walk(user->client, &pair_root, "/t", false, &dir);
    for (uint32_t depth = 0; result == 0; depth++) {
        *choice = (struct choice){{dir.ino, slice_of(choice->name, 1)},
                                  {(char)('a' + pair_below(user->all->pair, NAMES))},
                                  .dir_change = dir.change,
                                  .blackouts = blackouts};
        user->all->delegated += delegated_is_ours(user->client, dir.ino);
        result =
            client_lookup(user->client, &pair_root, dir.ino, choice->place.name, &choice->attr);
        if (result < 0 || !S_ISDIR(choice->attr.mode) || depth == DEPTH_MAX ||
            pair_below(user->all->pair, 3) == 0)
            return result == -ENOENT ? 0 : result;
        dir = choice->attr;
    }
    return result;
}

static may_yield void append(struct pair_user *user, const struct choice *choice)
{
    struct client_file *file;
    struct wire_attr attr;
    if (client_create(user->client, &pair_root, &choice->place, 0644, false, &file) < 0)
        return;
    const int number = put_record(user, file, 0);
    if (number >= 0 && client_getattr(user->client, &pair_root, client_file_ino(file), &attr) == 0)
        user->all->records[number].acknowledged = attr.nlink > 0;
    (void)client_release(file); /* all is on media */
}

/* A blackout takes change numbers back. */
static bool is_before_blackout(const struct pair_user *user, const struct choice *choice)
{
    return choice->blackouts % 2 != 0 ||
           choice->blackouts != user->all->pair->sites[user->site]->blackouts;
}

/* After one change of the chosen name: was it the only one? */
static may_yield bool has_hit(const struct pair_user *user, const struct choice *victim)
{
    struct wire_attr dir;
    return client_getattr(user->client, &pair_root, victim->place.dir, &dir) == 0 &&
           dir.change <= victim->dir_change + 1 && !is_before_blackout(user, victim);
}

/* Unlink the victim, or move something over it. What it has then, the program knows. It reads it
 * twice. Records of the other site may arrive until the removal. After that, the other site may
 * bring the file back with its own bytes at any moment. */
static may_yield void destroy(struct pair_user *user, const struct choice *victim,
                              const struct choice *from)
{
    struct pair_users *all = user->all;
    struct client_file *file = NULL;
    uint64_t bytes = 0;
    bool is_sure = true;
    if (S_ISREG(victim->attr.mode) &&
        client_open(user->client, &pair_root, victim->attr.ino, &file) < 0)
        return;
    char *before = file ? pair_read(user->client, victim->attr.ino, &bytes) : NULL;
    const uint32_t flags = victim->attr.ino ? 0 : META_RENAME_NOREPLACE;
    int result = -EAGAIN;
    if (!file || !is_before_blackout(user, victim)) /* or it would excuse all records */
        result =
            from ? client_rename(user->client, &pair_root, &from->place, &victim->place, flags)
                 : client_unlink(user->client, &pair_root, victim->place.dir, victim->place.name);
    if (result == 0 && file)
        is_sure = note_records(all, before, bytes, true) >= 0 &&
                  scan(all, user->client, victim->attr.ino, true, &bytes) >= 0 &&
                  has_hit(user, victim);
    else if (result == 0 && from && S_ISDIR(victim->attr.mode))
        is_sure = S_ISDIR(from->attr.mode); /* a file cannot have replaced a directory */
    for (uint32_t i = 0; !is_sure && i < all->record_count; i++) /* it may have hit another file */
        all->records[i].excused = true;
    free(before);
    if (file)
        (void)client_release(file); /* nothing was written */
}

static may_yield void change_inode(struct pair_user *user, const struct wire_attr *attr)
{
    struct pair_users *all = user->all;
    const char value = (char)('0' + pair_below(all->pair, 3));
    const struct client_setattr set = {
        .valid = pair_below(all->pair, 2) ? META_SET_MODE | META_SET_UID : META_SET_MTIME,
        .mode = 0700 + pair_below(all->pair, 64),
        .uid = pair_below(all->pair, 3),
        .mtime = file_time_at(pair_below(all->pair, 1000) * NS_PER_S)};
    struct wire_attr after;
    int result =
        pair_below(all->pair, 3) ? client_setattr(user->client, &pair_root, attr->ino, &set, &after)
        : value == '0'
            ? client_removexattr(user->client, &pair_root, attr->ino, slice_of("user.k", 6))
            : client_setxattr(user->client, &pair_root, attr->ino, slice_of("user.k", 6),
                              slice_of(&value, 1), 0);
    (void)result; /* it may be gone */
}

/* Errors say what is there. */
static may_yield int change_tree(struct pair_user *user)
{
    struct choice one, other;
    struct wire_attr attr;
    const uint32_t what = pair_below(user->all->pair, 20);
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

static may_yield void publish(struct pair_user *user)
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
    const uint32_t blackouts = user->all->pair->sites[user->site]->blackouts;
    result = put_record(
        user, file, pair_below(user->all->pair, 2) * pair_below(user->all->pair, 2000) * NS_PER_MS);
    if (client_release(file) == 0 && result >= 0 &&
        blackouts == user->all->pair->sites[user->site]->blackouts)
        result = client_rename(user->client, &pair_root, &tmp, &now, 0);
}

static uint64_t pause_ns(struct pair_users *all)
{
    if (all->bursts)
        return pair_below(all->pair, 8) ? 0 : pair_below(all->pair, 3000) * NS_PER_MS;
    return (pair_below(all->pair, 4) ? pair_below(all->pair, 20) : pair_below(all->pair, 1500)) *
           NS_PER_MS;
}

static may_yield void user_fiber(void *arg)
{
    struct pair_user *user = arg;
    struct pair_users *all = user->all;
    uint32_t mount = 0;
    while (!all->stops && !all->pair->failed && all->record_count + 2 < PAIR_RECORDS_MAX) {
        fiber_sleep(all->rests ? NS_PER_S : pause_ns(all));
        if (!all->bursts || pair_below(all->pair, 64) == 0)
            mount = pair_below(all->pair, PAIR_MOUNTS);
        user->client = all->pair->sites[user->site]->mounts[mount];
        if (all->rests)
            continue;
        if (pair_below(all->pair, 12) == 0)
            publish(user);
        else
            (void)change_tree(user);
    }
    all->fibers--;
}

static may_yield void reader_fiber(void *arg)
{
    const struct pair_user *user = arg;
    struct pair_users *all = user->all;
    const struct pair_site *site = all->pair->sites[user->site];
    uint64_t last = 0, bytes;
    bool lasts = false; /* a blackout may take a name whose answer has come while it began */
    for (uint32_t blackouts = 0; !all->stops && !all->pair->failed; blackouts = site->blackouts) {
        struct wire_attr attr;
        fiber_sleep((all->rests ? 1000 : 40) * NS_PER_MS);
        int result = client_walk(site->mounts[1], &pair_root, user->site ? "/p0/now" : "/p1/now",
                                 false, &attr);
        if (blackouts != site->blackouts)
            last = 0;
        if (result == -ENOENT && last != 0 && lasts)
            pair_fail(all->pair, "site %u has lost the published name", user->site);
        if (result < 0 || attr.ino == last)
            continue;
        last = attr.ino;
        lasts = blackouts == site->blackouts && blackouts % 2 == 0;
        all->published++;
        result = scan(all, site->mounts[1], attr.ino, false, &bytes);
        if (blackouts != site->blackouts)
            last = 0;
        else if (result >= 0 && (result == 0 || (uint64_t)result * CELL != bytes))
            pair_fail(all->pair, "site %u has the name of %llx without its data", user->site,
                      (unsigned long long)attr.ino);
    }
    all->fibers--;
}

/* ---- from start to end ----------------------------------------------------------------------- */

void pair_users_prepare(struct pair_users *all, uint32_t site)
{
    static const char *const dirs[] = {"t", "p0", "p1"};
    struct wire_attr attr;
    for (uint32_t i = 0; i < ARRAY_COUNT(dirs); i++) {
        const struct client_place place = {CFS_ROOT_INO, slice_of(dirs[i], strlen(dirs[i]))};
        PAIR_CHECK(all->pair, client_mknod(all->pair->sites[site]->mounts[0], &pair_root, &place,
                                           S_IFDIR | 0755, 0, &attr));
    }
}

void pair_users_start(struct pair_users *all, uint32_t first)
{
    all->stops = false;
    for (uint32_t i = 0; i < 2; i++) {
        struct pair_user *user = &all->users[i];
        *user = (struct pair_user){.all = all, .site = first ^ i};
        all->fibers += 1 + (user->site < all->writers);
        fiber_spawn("reader", reader_fiber, user);
        if (user->site < all->writers)
            fiber_spawn("user", user_fiber, user);
    }
}

void pair_users_stop(struct pair_users *all)
{
    for (all->stops = true; all->fibers > 0;)
        pair_hold(all->pair, 100 * NS_PER_MS);
    for (uint32_t i = 0; i < all->record_count; i++)
        all->records[i].found = false;
}

static may_yield void find_records(void *context, struct client *client, const char *path,
                                   const struct wire_attr *attr)
{
    struct pair_users *all = context;
    uint64_t bytes;
    all->reports += ino_site(attr->ino) == INO_SITE_REPORT;
    /* Only these have records, and files of other tests may be large. */
    const bool may_have = strstr(path, "/t/") || strstr(path, "/p0/") || strstr(path, "/p1/") ||
                          strstr(path, SITE_CONFLICTS_NAME);
    if (S_ISREG(attr->mode) && may_have)
        pair_check(all->pair, scan(all, client, attr->ino, false, &bytes), path);
}

void pair_users_judge(struct pair_users *all)
{
    struct pair *pair = all->pair;
    pair_compare(pair);
    pair_walk(pair, pair->sites[1]->mounts[0], find_records, all);
    for (uint32_t i = 0; i < all->record_count; i++) {
        const struct pair_record *record = &all->records[i];
        all->judged += record->acknowledged && !record->excused;
        if (record->acknowledged && !record->excused && !record->found)
            pair_fail(pair, "record %u of site %u is lost", i, record->site);
    }
    if (all->writers == 1 && all->reports > 0)
        pair_fail(pair, "%u conflicts, though only one site has written", all->reports);
}
