/* SPDX-License-Identifier: MIT */
/* A new cluster from a cut (theory of cuts in backup.c).
 *
 * It happens while the new nodes are formatted, so it needs no protocol. The first node gets the
 * rows of all groups. The map says that this node was the last member of each. The cluster then
 * starts as after a loss of all power, and the planner spreads the groups.
 *
 * The new cluster has an id and an authority of its own. It only reads its buckets until the
 * operator claims them, so a trial does not harm a cluster that still lives. */
#include <stdio.h>

#include "backup/backup_internal.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/restore.h"

enum { BATCH_BYTES = 128 << 10 };

static void close_folder(struct backup_restore *restore, struct folder *folder)
{
    const struct object_counters *counters = object_counters(folder->client);
    if (counters->failures_in_a_row > 0)
        memcpy(restore->why, counters->last_text, sizeof restore->why);
    folder_close(folder);
}

int backup_restore_find(struct backup_restore *restore)
{
    struct folder folder;
    int result = folder_open(&folder, &restore->place, &restore->secrets);
    if (result < 0)
        return result;
    result = root_read(&folder, &restore->root);
    close_folder(restore, &folder);
    if (result < 0 || restore->root->head.cut == 0)
        return result < 0 ? result : -ENOENT;
    restore->cut_ns = restore->root->head.cut;
    restore->header = restore->root->map->header;
    return 0;
}

void backup_restore_fini(struct backup_restore *restore)
{
    root_free(restore->root);
}

/* ---- rows ------------------------------------------------------------------------------------ */

struct load {
    struct backup_restore *restore;
    struct store *store;
    struct store_batch batch;
    struct folder folder;
};

static may_yield int commit(struct load *load)
{
    int result = store_reserve(load->store, 0, STORE_GROWS);
    if (result == 0 && load->batch.count > 0)
        (void)store_commit(load->store, &load->batch);
    store_batch_reset(&load->batch);
    return result;
}

static bool is_in_cut(const struct backup_root *root, uint64_t chain, uint32_t id, uint64_t stamp)
{
    const struct map_group *group = map_view_group(root->map, id);
    const struct disk_backup_group *row = group ? &root->groups[group - root->map->groups] : NULL;
    return row && row->chain == chain && stamp >= row->since &&
           (stamp <= root->head.cut || PLANT(BACKUP_CUT_RAGGED));
}

static may_yield int load_rows(struct load *load, uint64_t chain, struct slice content)
{
    struct disk_backup_row head;
    struct reader reader;
    int result = 0;
    reader_init(&reader, content.data, content.bytes);
    while (result == 0 && reader_left(&reader) > 0) {
        reader_copy(&reader, &head, sizeof head);
        const struct slice key = slice_of(reader_take(&reader, head.key_bytes), head.key_bytes);
        const struct slice value =
            slice_of(reader_take(&reader, head.value_bytes), head.value_bytes);
        if (!reader_ok(&reader) || key.bytes <= sizeof(uint32_t) || key.bytes > STORE_KEY_MAX ||
            value.bytes > STORE_VALUE_MAX)
            return -ERR_CORRUPT_DATA;
        if (!is_in_cut(load->restore->root, chain, be32_load(key.data), head.stamp))
            continue;
        if (head.deleted)
            store_batch_del(&load->batch, key);
        else
            store_batch_put(&load->batch, key, value);
        if (load->batch.used >= BATCH_BYTES)
            result = commit(load);
    }
    return result < 0 ? result : commit(load);
}

static may_yield int load_chain(struct load *load, const struct disk_backup_chain *chain)
{
    const struct backup_root *root = load->restore->root;
    bool needed = false;
    int result = 0;
    for (uint32_t i = 0; i < root->map->header->group_count; i++)
        needed |= root->groups[i].chain == chain->id;
    for (uint32_t i = 0; needed && i < chain->segments && result == 0; i++) {
        const struct folder_name name = folder_segment(&load->folder, chain->id, i);
        uint8_t *content = NULL;
        result = folder_get(&load->folder, &name, &content);
        if (result > 0)
            result = load_rows(load, chain->id, slice_of(content, (size_t)result));
        mem_free(content);
        if (result != -ENOENT && result != -ERR_CORRUPT_DATA)
            continue;
        (void)snprintf(load->restore->why, sizeof load->restore->why, "%s is missing or damaged",
                       name.text);
        return -ERR_CORRUPT_DATA;
    }
    return result;
}

static may_yield int settle_group(struct store *store, const struct map_group *group)
{
    struct log_position end;
    int result = group_restored_end(store, group->id, &end);
    if (result == 0 && group->kind == MAP_GROUP_DATA)
        result = data_restore_group(store, group->id, &end.seq);
    if (result == 0)
        group_restored_begin(store, group->id, end);
    return result;
}

static may_yield int load_groups(struct backup_restore *restore, struct store *store)
{
    const struct backup_root *root = restore->root;
    struct load load = {.restore = restore, .store = store};
    int result = folder_open(&load.folder, &restore->place, &restore->secrets);
    if (result < 0)
        return result;
    store_batch_init(&load.batch);
    for (uint32_t i = 0; i < root->head.chain_count && result == 0; i++)
        result = load_chain(&load, &root->chains[i]);
    store_batch_fini(&load.batch);
    close_folder(restore, &load.folder);
    for (uint32_t i = 0; i < root->map->header->group_count && result == 0; i++)
        result = settle_group(store, &root->map->groups[i]);
    return result < 0 ? result : paths_tell_incomplete(restore, store);
}

/* ---- the map --------------------------------------------------------------------------------- */

/* The bucket with the backup may be a copy at another place, and have other credentials. */
static struct map_view *new_map(const struct backup_restore *restore,
                                const struct map_server_options *node)
{
    const struct backup_root *root = restore->root;
    struct map_bucket buckets[MAP_BUCKETS_MAX];
    for (uint32_t i = 0; i < root->map->header->bucket_count; i++) {
        struct map_bucket_place place = root->map->buckets[i].place;
        const struct map_bucket_secrets *secrets = &root->secrets[i];
        if (memcmp(secrets->blob_key, restore->secrets.blob_key, sizeof secrets->blob_key) == 0) {
            secrets = &restore->secrets;
            memcpy(place.endpoint, restore->place.endpoint, sizeof place.endpoint);
            memcpy(place.bucket, restore->place.bucket, sizeof place.bucket);
            memcpy(place.region, restore->place.region, sizeof place.region);
            place.style = restore->place.style;
        }
        place.restores++;
        place.borrowed = !restore->claims;
        buckets[i] = map_bucket_seal(&place, secrets, node->authority, root->head.cut);
    }
    return map_restored_new(root->map, node, buckets);
}

int backup_restore_store(struct backup_restore *restore, struct store *store,
                         const struct map_server_options *node)
{
    struct map_view *map = new_map(restore, node); /* the same for all nodes */
    map_restored_keep(store, node->node, map);
    map_view_put(map);
    return node->node == node->nodes[0].id ? load_groups(restore, store) : 0;
}
