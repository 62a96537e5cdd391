/* SPDX-License-Identifier: MIT */
/* The files on the golden disks and in the bucket: a little of each kind of row. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "../sim/pair.h"
#include "../sim/plain_file.h"
#include "client/client_quota.h"
#include "client/client_volume.h"
#include "golden.h"
#include "map/admin.h"

enum {
    INLINE = 2, /* the number of a plain file */
    INLINE_BYTES = 700,
    LETTERS_BYTES = 100000,
    LETTERS_MAX = 256 << 10,
    OWNER = 1234,
    QUOTA_INODES = 4711,
    TRASH_S = 30 * 86400,
    FAR_OFFSET = 9 << 20,
    FAR_BYTES = 5000,
};
#define ADMIN_NS (20 * NS_PER_S)
#define PACK_NS  (40 * NS_PER_S)
#define MTIME_NS 1234567890123456789

static const struct client_cred root = {.checked = true};
static const struct quota_id limited = {.volume = 1, .kind = QUOTA_USER, .id = OWNER};

/* The packer compresses these. It takes the bytes of a plain file for random. */
struct slice tree_letters(uint32_t count, uint32_t variant)
{
    static char bytes[LETTERS_MAX];
    assert(count <= LETTERS_MAX);
    for (uint32_t i = 0; i < count; i++)
        bytes[i] = (char)('a' + (variant + i + i / 1000) % 26);
    return slice_of(bytes, count);
}

static struct client_place at(uint64_t dir, const char *name)
{
    return (struct client_place){dir, text(name)};
}

uint64_t tree_make_dir(struct run *run, uint64_t parent, const char *name)
{
    struct wire_attr attr = {0};
    const struct client_place place = at(parent, name);
    CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0750, 0, &attr));
    return attr.ino;
}

static may_yield void write_far(struct run *run, uint64_t dir, uint8_t byte)
{
    struct client_file *file;
    const struct client_place place = at(dir, "far");
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0600, false, &file));
    if (run->failed)
        return;
    struct buf *buf = buf_new(FAR_BYTES);
    memset(buf->data, byte, FAR_BYTES);
    CHECK(client_write(file, FAR_OFFSET, (struct buf_slice){buf, 0, FAR_BYTES}));
    CHECK(client_fsync(file));
    CHECK(client_release(file));
    buf_put(buf);
}

void tree_set(struct run *run, uint32_t volume, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, volume, setting, value, env_now_ns() + ADMIN_NS));
}

void tree_make_early(struct run *run)
{
    uint32_t silent;
    tree_set(run, 0, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    tree_set(run, 0, MAP_VOLUME_SQUEEZE, 1 + MAP_SQUEEZE_ZSTD);
    tree_set(run, 0, MAP_VOLUME_PACK_AFTER, 1);
    tree_write(run, run->client, "letters", tree_letters(LETTERS_BYTES, 0));
    fiber_sleep(PACK_NS);
    tree_set(run, 0, MAP_VOLUME_PACK_AFTER, MAP_PACK_NEVER);
    const uint64_t volume = tree_make_dir(run, CFS_ROOT_INO, "volume");
    CHECK(map_client_add_volume(run->map, &(struct map_volume){.root = volume},
                                env_now_ns() + ADMIN_NS));
    CHECK(client_set_volume(run->client, &root, volume, true));
    tree_set(run, 1, MAP_VOLUME_TRASH, TRASH_S);
    write_far(run, volume, 'a');
    const struct client_place snapshot = at(volume, "before");
    CHECK(client_snapshot(run->client, &root, &snapshot, true, &silent));
    write_far(run, volume, 'b');
    const struct quota_amount most = {.bytes = QUOTA_NO_LIMIT, .inodes = QUOTA_INODES};
    CHECK(client_quota_set(run->client, &root, &limited, &most));
    tree_set(run, 1, MAP_VOLUME_LIMITS, 1);
}

void tree_make_late(struct run *run)
{
    struct wire_attr attr = {0}, volume = {0};
    CHECK(plain_file_make(run->client, INLINE, INLINE_BYTES));
    const uint64_t one = tree_make_dir(run, CFS_ROOT_INO, "one"),
                   two = tree_make_dir(run, one, "two");
    const struct client_place symlink = at(one, "symlink"), moved = at(two, "moved");
    CHECK(client_symlink(run->client, &root, &symlink, text("../file2"), &attr));
    CHECK(client_rename(run->client, &root, &symlink, &moved, 0));
    CHECK(client_walk(run->client, &root, "/file2", false, &attr));
    const struct client_place link = at(two, "link");
    CHECK(client_link(run->client, &root, attr.ino, &link, &attr));
    CHECK(client_setxattr(run->client, &root, attr.ino, text("user.golden"), text("value"), 0));
    const struct client_setattr owned = {
        .valid = META_SET_UID | META_SET_MTIME, .uid = OWNER, .mtime = {MTIME_NS}};
    CHECK(client_setattr(run->client, &root, attr.ino, &owned, &attr));
    CHECK(client_walk(run->client, &root, "/volume", false, &volume));
    CHECK(client_unlink(run->client, &root, volume.ino, text("far")));
    client_flush_all(run->client);
}

static may_yield void check_snapshot(struct run *run, struct client *client)
{
    struct wire_attr attr = {0};
    struct client_file *file;
    struct client_data data;
    uint8_t bytes[2] = {1, 1};
    EXPECT(client_walk(client, &root, "/volume/far", false, &attr) == -ENOENT);
    CHECK(client_walk(client, &root, "/volume/.snapshots/before/far", false, &attr));
    EXPECT(attr.size == FAR_OFFSET + FAR_BYTES);
    CHECK(client_open(client, &(struct client_cred){.checked = true, .access = META_READS},
                      attr.ino, &file));
    if (run->failed)
        return;
    CHECK(client_read(file, FAR_OFFSET - 1, sizeof bytes, &data));
    if (!run->failed) {
        client_data_copy(&data, bytes);
        client_data_fini(&data);
    }
    EXPECT(bytes[0] == 0 && bytes[1] == 'a');
    CHECK(client_release(file));
}

void tree_check(struct run *run, struct client *client)
{
    struct wire_attr attr = {0};
    struct client_quota quota = {0};
    char bytes[META_INLINE_MAX + 1] = "";
    struct client_bytes value = {bytes, sizeof bytes, 0};
    CHECK(client_walk(client, &root, "/one/two/moved", false, &attr));
    CHECK(client_readlink(client, &root, attr.ino, bytes, &value.bytes));
    EXPECT(value.bytes == 8 && memcmp(bytes, "../file2", 8) == 0);
    CHECK(client_walk(client, &root, "/one/two/link", false, &attr));
    EXPECT(attr.mode == (S_IFREG | 0644) && attr.nlink == 2 && attr.uid == OWNER);
    EXPECT(attr.mtime.ns == MTIME_NS);
    CHECK(client_getxattr(client, &root, attr.ino, text("user.golden"), &value));
    EXPECT(value.bytes == 5 && memcmp(bytes, "value", 5) == 0);
    EXPECT(tree_has(client, "/letters", tree_letters(LETTERS_BYTES, 0)));
    CHECK(plain_file_check(client, INLINE, INLINE_BYTES));
    check_snapshot(run, client);
    CHECK(client_quota_get(client, &root, &limited, env_now_ns() + ADMIN_NS, &quota));
    EXPECT(quota.most.inodes == QUOTA_INODES);
}

uint64_t tree_find(struct run *run, struct client *client, const char *path)
{
    struct wire_attr attr = {0};
    CHECK(client_walk(client, &root, path, false, &attr));
    return attr.ino;
}

struct client_place tree_place(struct run *run, struct client *client, const char *path)
{
    char dir[PAIR_PATH_MAX];
    const char *slash = strrchr(path, '/');
    if (!slash)
        return at(CFS_ROOT_INO, path);
    (void)snprintf(dir, sizeof dir, "%.*s", (int)(slash + 1 - path), path);
    return at(tree_find(run, client, dir), slash + 1);
}

void tree_remove(struct run *run, struct client *client, const char *path)
{
    const struct client_place place = tree_place(run, client, path);
    CHECK(client_unlink(client, &root, place.dir, place.name));
}

void tree_write(struct run *run, struct client *client, const char *path, struct slice bytes)
{
    struct client_file *file;
    const struct client_place place = tree_place(run, client, path);
    CHECK(client_create(client, &root, &place, S_IFREG | 0644, false, &file));
    if (run->failed)
        return;
    CHECK(pair_write(file, 0, bytes, false));
    CHECK(client_fsync(file));
    CHECK(client_release(file));
}

bool tree_has(struct client *client, const char *path, struct slice bytes)
{
    struct wire_attr attr;
    uint64_t count;
    if (client_walk(client, &root, path, false, &attr) < 0)
        return false;
    char *found = pair_read(client, attr.ino, &count);
    const bool same = found && slice_equal(slice_of(found, count), bytes);
    free(found);
    return same;
}
