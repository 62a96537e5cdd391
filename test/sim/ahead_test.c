/* SPDX-License-Identifier: MIT */
/* Goal: attributes come with names in large pages, and what a mount has read ahead is never old.
 * Method: a mount lists a directory with subdirectories, and looks up many names without a listing;
 * its requests are counted. Then it and a second mount change files, names and links at random.
 * After each change the first one looks, and must see what a command sees. Arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "client/client_adapter.h"
#include "cluster.h"

enum { FILES = 1000, DIRS = 60, NAMES = FILES + DIRS, ROUNDS = 80, KINDS = 8 };

struct run {
    struct cluster cluster;
    struct random random;
    struct client *mount;
    struct client *other;
    struct client *command;
    uint64_t dir;
    uint64_t elsewhere;
    uint32_t made;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

struct name {
    char text[16];
};

static struct client_place place_of(uint64_t dir, uint32_t number, struct name *name)
{
    const int bytes = snprintf(name->text, sizeof name->text, "n%u", number);
    return (struct client_place){dir, slice_of(name->text, (size_t)bytes)};
}

static int look(struct run *run, struct client *client, uint32_t number, struct wire_attr *ret_attr)
{
    struct name name;
    return client_lookup(client, &root, run->dir, place_of(run->dir, number, &name).name, ret_attr);
}

static uint64_t make(struct run *run, uint64_t dir, uint32_t number, bool is_dir)
{
    struct name name;
    struct wire_attr attr = {0};
    const struct client_place place = place_of(dir, number, &name);
    CHECK(client_mknod(run->command, &root, &place, is_dir ? S_IFDIR | 0700 : S_IFREG, 0, &attr));
    return attr.ino;
}

static uint64_t calls_of(const struct client *client)
{
    struct client_stats stats;
    client_stats(client, &stats);
    return stats.calls;
}

/* Returns how many entries had attributes that a kernel may keep. */
static uint32_t list(struct run *run)
{
    struct client_readdir what = {.dir = run->dir, .bytes = 64 << 10, .want_attr = true};
    struct client_dir_page page = {0};
    struct client_dirent entry;
    uint32_t count = 0;
    while (!page.eof && !run->failed) {
        const uint64_t asked_ns = env_now_ns();
        CHECK(client_readdir(run->mount, &root, &what, &page));
        while (client_dir_next(&page, &entry) == 1)
            count += entry.attr_valid && entry.attr.ino == entry.ino &&
                     client_keep_attr_ns(run->mount, &entry.attr, asked_ns) > 0 &&
                     client_keep_name_ns(run->mount, run->dir, &entry.attr, asked_ns) > 0;
        what.cookie = page.cookie;
        client_dir_page_fini(&page);
    }
    return count;
}

/* All leases have ended. Returns how many requests it takes to look at all names. */
static uint64_t look_at_all(struct run *run)
{
    struct wire_attr attr;
    fiber_sleep(5 * META_LEASE_NS);
    const uint64_t before = calls_of(run->mount);
    for (uint32_t i = 0; i < NAMES; i++)
        (void)!look(run, run->mount, i, &attr);
    return calls_of(run->mount) - before;
}

static void check_costs(struct run *run)
{
    const struct client_cred user = {.uid = 1000};
    struct wire_attr attr;
    struct name name;
    (void)list(run); /* a group gives no lease with its first answer */
    fiber_sleep(META_LEASE_NS);
    EXPECT(list(run) == NAMES);
    const uint64_t calls = look_at_all(run), read_ns = env_now_ns();
    printf("%llu requests for %u names\n", (unsigned long long)calls, NAMES);
    EXPECT(calls < NAMES / 8);
    fiber_sleep(META_LEASE_NS / 2);
    const uint64_t before = calls_of(run->mount);
    CHECK(look(run, run->mount, FILES - 1, &attr));
    EXPECT(calls_of(run->mount) == before);
    const uint64_t now_ns = env_now_ns(), left_ns = read_ns + META_LEASE_NS - now_ns;
    EXPECT(client_keep_attr_ns(run->mount, &attr, now_ns) - 1 < left_ns);
    EXPECT(client_keep_name_ns(run->mount, run->dir, &attr, now_ns) - 1 < left_ns);
    EXPECT(client_lookup(run->mount, &user, run->dir, place_of(0, FILES - 1, &name).name, &attr) ==
           -EACCES);
}

static void append(struct run *run, struct client *client, uint64_t ino)
{
    struct client_file *file;
    CHECK(client_open(client, &root, ino, &file));
    if (run->failed)
        return;
    struct buf *buf = buf_new(10);
    memset(buf->data, 'x', 10);
    CHECK(client_append(file, (struct buf_slice){buf, 0, 10}, false));
    buf_put(buf);
    CHECK(client_release(file));
}

/* The file has a second name elsewhere. */
static void change(struct run *run, struct client *client, uint32_t kind, uint32_t number,
                   uint64_t ino)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0640};
    struct name names[4];
    const struct client_place inside = place_of(ino, run->made++, &names[3]);
    const struct client_place here = place_of(run->dir, number, &names[0]);
    const struct client_place link = place_of(run->elsewhere, number, &names[1]);
    const struct client_place free = place_of(run->elsewhere, number + NAMES, &names[2]);
    struct wire_attr attr;
    if (kind == 0)
        CHECK(client_setattr(client, &root, ino, &set, &attr));
    else if (kind == 1)
        append(run, client, ino);
    else if (kind == 2)
        CHECK(client_unlink(client, &root, here.dir, here.name));
    else if (kind == 3)
        CHECK(client_unlink(client, &root, link.dir, link.name));
    else if (kind == 4)
        CHECK(client_rename(client, &root, &here, &free, 0));
    else if (kind == 5)
        CHECK(client_rename(client, &root, &link, &free, 0));
    else if (kind == 6)
        CHECK(client_link(client, &root, ino, &free, &attr));
    else
        CHECK(client_mknod(client, &root, &inside, S_IFDIR, 0, &attr));
}

static void expect_true(struct run *run, uint32_t number, int result, const struct wire_attr *attr)
{
    struct wire_attr truth;
    EXPECT(look(run, run->command, number, &truth) == result);
    EXPECT(result < 0 || (attr->ino == truth.ino && attr->change == truth.change &&
                          attr->nlink == truth.nlink && attr->size == truth.size));
}

/* The rest of a page that a kernel had no room for. */
static void check_rest(struct run *run, struct client_dir_page *page, uint32_t number)
{
    struct client_dirent entry;
    struct name name;
    const bool lasts = client_dir_resume(page);
    while (lasts && client_dir_next(page, &entry) == 1) {
        if (entry.attr_valid && slice_equal(entry.name, place_of(0, number, &name).name))
            expect_true(run, number, 0, &entry.attr);
    }
    client_dir_page_fini(page);
}

static void check_change(struct run *run, uint32_t round)
{
    const struct client_readdir what = {.dir = run->dir, .bytes = 64 << 10, .want_attr = true};
    const uint32_t kind = round / 2 % KINDS;
    const uint32_t number =
        kind == KINDS - 1 ? FILES + (uint32_t)random_below(&run->random, DIRS) : FILES - 1 - round;
    struct client_dir_page page = {0};
    struct wire_attr attr = {0};
    struct name name;
    const struct client_place link = place_of(run->elsewhere, number, &name);
    CHECK(look(run, run->command, number, &attr));
    if (number < FILES)
        CHECK(client_link(run->command, &root, attr.ino, &link, &attr));
    EXPECT(look_at_all(run) < NAMES / 8);
    CHECK(client_readdir(run->mount, &root, &what, &page));
    if (run->failed)
        return;
    change(run, round % 2 ? run->mount : run->other, kind, number, attr.ino);
    expect_true(run, number, look(run, run->mount, number, &attr), &attr);
    check_rest(run, &page, number);
}

static void run_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    run->mount = cluster_client(&run->cluster, &map);
    run->other = cluster_client(&run->cluster, &map);
    run->command = cluster_client_as(&run->cluster, &(struct client_options){.brief = true}, &map);
    cluster_await_sync(&run->cluster, map);
    run->dir = make(run, CFS_ROOT_INO, 0, true);
    run->elsewhere = make(run, CFS_ROOT_INO, 1, true);
    for (uint32_t i = 0; i < NAMES; i++)
        (void)make(run, run->dir, i, i >= FILES);
    check_costs(run);
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++)
        check_change(run, round);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    cluster_start(&run->cluster, seed, 3, 2);
    struct sim_node *host = cluster_host(&run->cluster, 1);
    RUN_ON(host, run_fiber);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}
