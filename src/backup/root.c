/* SPDX-License-Identifier: MIT */
/* The ring of roots (format in format/disk_backup.h). A root is the only object that is found by a
 * fixed name. A new one never takes the slot of the newest one, so a bad PUT destroys nothing.
 * Numbers grow with the time too, in case the store has hidden the newest roots from a
 * coordinator. */
#include "backup/backup_internal.h"
#include "base/mem.h"
#include "env/level.h"

static struct backup_root *root_new(void)
{
    struct backup_root *root = mem_zalloc(sizeof *root);
    root->chains = mem_alloc(BACKUP_CHAINS_MAX * sizeof root->chains[0]);
    return root;
}

void root_free(struct backup_root *root)
{
    if (!root)
        return;
    map_view_put(root->map);
    mem_free(root->groups);
    mem_free(root->chains);
    mem_free(root);
}

static bool parse(struct slice content, struct backup_root *root)
{
    struct reader reader;
    reader_init(&reader, content.data, content.bytes);
    reader_copy(&reader, &root->head, sizeof root->head);
    if (root->head.chain_count > BACKUP_CHAINS_MAX)
        return false;
    reader_copy(&reader, root->chains, root->head.chain_count * sizeof root->chains[0]);
    if (root->head.cut == 0)
        return reader_ok(&reader);
    const void *map = reader_take(&reader, root->head.map_bytes);
    if (!reader_ok(&reader) || map_view_new(map, root->head.map_bytes, &root->map) < 0)
        return false;
    const struct map_header *header = root->map->header;
    root->groups = mem_alloc(header->group_count * sizeof root->groups[0]);
    reader_copy(&reader, root->groups, header->group_count * sizeof root->groups[0]);
    reader_copy(&reader, root->secrets, header->bucket_count * sizeof root->secrets[0]);
    return reader_ok(&reader);
}

static bool is_newer(const struct disk_backup_root *one, const struct disk_backup_root *other)
{
    return (one->cut == 0) != (other->cut == 0) ? one->cut != 0 : one->number > other->number;
}

/* Replace *newest by the slot's root, if that is newer. */
static may_yield int read_slot(struct folder *folder, uint32_t slot, struct backup_root **newest)
{
    const struct folder_name name = folder_root(folder, slot);
    uint8_t *content;
    int bytes = folder_get(folder, &name, &content);
    if (bytes < 0)
        return bytes == -ENOENT || bytes == -ERR_CORRUPT_DATA ? 0 : bytes;
    struct backup_root *root = root_new(), *loser = root;
    const bool known = parse(slice_of(content, (size_t)bytes), root) &&
                       (!root->map || root->map->header->level <= env_level());
    if (known && is_newer(&root->head, &(*newest)->head)) {
        loser = *newest;
        *newest = root;
    }
    root_free(loser);
    mem_free(content);
    return known ? 0 : -ERR_WRONG_VERSION; /* its tag was right */
}

int root_read(struct folder *folder, struct backup_root **ret_root)
{
    struct backup_root *newest = root_new();
    int result = 0;
    for (uint32_t slot = 0; slot < BACKUP_SLOTS && result == 0; slot++)
        result = read_slot(folder, slot, &newest);
    if (result < 0)
        root_free(newest);
    else
        *ret_root = newest;
    return result;
}

int root_write(struct folder *folder, struct backup_root *root, uint64_t now)
{
    struct disk_backup_root head = root->head;
    const size_t chains = head.chain_count * sizeof root->chains[0];
    const size_t groups = root->map ? root->map->header->group_count * sizeof root->groups[0] : 0;
    struct writer writer;
    head.number++;
    head.number = MAX(head.number, now / NS_PER_S * BACKUP_SLOTS + head.number % BACKUP_SLOTS);
    head.map_bytes = root->map ? root->map->bytes : 0;
    const size_t room = sizeof head + chains + head.map_bytes + groups + sizeof root->secrets;
    uint8_t *content = mem_alloc(room);
    writer_init(&writer, content, room);
    writer_put(&writer, &head, sizeof head);
    writer_put(&writer, root->chains, chains);
    if (root->map) {
        writer_put(&writer, root->map->header, head.map_bytes);
        writer_put(&writer, root->groups, groups);
        writer_put(&writer, root->secrets,
                   root->map->header->bucket_count * sizeof root->secrets[0]);
    }
    assert(writer_ok(&writer));
    const struct folder_name name = folder_root(folder, head.number);
    int result =
        folder_put(folder, &name, env_entropy_u64(), slice_of(content, writer_bytes(&writer)));
    mem_free(content);
    if (result == 0)
        root->head = head;
    return result;
}
