/* SPDX-License-Identifier: MIT */
/* The paths of restored files that lack data.
 *
 * Groups of data name the inodes. One pass over all names notes the directories, and a second one
 * finds every name of those inodes. Files without a name, as in the trash, are not told. */
#include <sys/stat.h>

#include "backup/backup_internal.h"
#include "base/hash.h"
#include "base/mem.h"
#include "data/restore.h"
#include "meta/key.h"

enum { PATH_BYTES = 4096 };

/* A directory, or a file that lacks data. */
struct known {
    struct htable_node node;
    uint64_t parent;
    uint32_t name_bytes;
    char name[];
};

struct paths {
    const struct backup_restore *restore;
    struct htable inodes; /* by hash_u64, which is one to one */
};

static struct known *find(const struct paths *paths, uint64_t ino)
{
    struct htable_node *node = htable_first(&paths->inodes, hash_u64(ino));
    return node ? container_of(node, struct known, node) : NULL;
}

static void add(struct paths *paths, uint64_t ino, uint64_t parent, struct slice name)
{
    if (find(paths, ino))
        return;
    struct known *known = mem_alloc(sizeof *known + name.bytes);
    *known = (struct known){.parent = parent, .name_bytes = name.bytes};
    memcpy(known->name, name.data, name.bytes);
    htable_insert(&paths->inodes, &known->node, hash_u64(ino));
}

static void add_file(void *context, uint64_t ino)
{
    add(context, ino, 0, slice_of("", 0));
}

/* "..." stands for the beginning of a path that is too long, or was being renamed. */
static void tell(const struct paths *paths, uint64_t dir, struct slice name)
{
    char text[PATH_BYTES], *at = text + sizeof text;
    const struct known *above;
    *--at = '\0';
    for (;;) {
        at = memcpy(at - name.bytes, name.data, name.bytes);
        *--at = '/';
        above = find(paths, dir);
        if (!above || (size_t)(at - text) < above->name_bytes + sizeof ".../")
            break;
        name = slice_of(above->name, above->name_bytes);
        dir = above->parent;
    }
    if (dir != CFS_ROOT_INO)
        at = memset(at - 3, '.', 3);
    paths->restore->incomplete(paths->restore->context, at);
}

static may_yield int walk_names(struct paths *paths, struct store *store, uint32_t group, bool dirs)
{
    struct store_iter *iter = store_iter_new(store);
    struct meta_key from, end;
    struct slice key, value, name;
    struct disk_dentry entry;
    uint64_t hash;
    int result;
    key_table_only(&from, group, META_TABLE_DENTRY);
    key_table_only(&end, group, META_TABLE_DENTRY + 1);
    store_iter_seek(iter, key_slice(&from));
    while ((result = store_iter_next(iter, key_slice(&end), &key, &value)) == 1) {
        if (value.bytes != sizeof entry || !key_dentry_parts(key, &hash, &name))
            continue; /* fsck tells */
        memcpy(&entry, value.data, sizeof entry);
        if (dirs && S_ISDIR(entry.mode))
            add(paths, entry.ino, key_ino(key), name);
        if (!dirs && S_ISREG(entry.mode) && find(paths, entry.ino))
            tell(paths, key_ino(key), name);
    }
    store_iter_free(iter);
    return result;
}

int paths_tell_incomplete(const struct backup_restore *restore, struct store *store)
{
    const struct map_view *map = restore->root->map;
    const uint32_t metas = map->header->meta_groups;
    struct paths paths = {.restore = restore};
    int result = 0;
    htable_init(&paths.inodes);
    for (uint32_t i = metas; i < map->header->group_count && result == 0; i++)
        result = data_restore_incomplete(store, map->groups[i].id, add_file, &paths);
    for (uint32_t i = 0; i < 2 * metas && paths.inodes.count > 0 && result == 0; i++)
        result = walk_names(&paths, store, map->groups[i % metas].id, i < metas);
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&paths.inodes, &count);
    for (uint64_t i = 0; i < count; i++) {
        htable_remove(&paths.inodes, nodes[i]);
        mem_free(container_of(nodes[i], struct known, node));
    }
    mem_free(nodes);
    htable_fini(&paths.inodes);
    return result;
}
