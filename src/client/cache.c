/* SPDX-License-Identifier: MIT */
/* The local cache: file data on a disk of the client's machine (ADR-0057).
 *
 * Problem. A machine reads the same large files again and again, more than its memory holds, also
 * after a restart. Its own disk may be nearer than the servers. But nobody tells a disk that a file
 * has changed.
 *
 * Way. Nothing in the cache is ever made invalid. The key of a *chunk* says which state of the file
 * its bytes are of, and a read looks only for the state that the inode's server has named.
 *
 *     read --> key from the attributes --> cache_log.c has the chunks? --yes--> bytes
 *                                           `--no--> servers, whole chunks --> still that state?
 *                                                                               `--yes--> put
 *
 * Invariants.
 * C1. While nobody has a file's write lease, its change number stands for its bytes. Bytes change
 *     only under that lease or by a truncation, and both raise the number first. So a file that has
 *     a writer has no key.
 * C2. After a cold start, a group may have lost bytes, or may give a number a second time. So the
 *     key also has the cold starts of the inode's group and of the object's, and the cluster.
 * C3. A read uses the attributes by which it knows the file's size (K2 in known.c).
 * C4. Bytes are put in only if the file had the same key before and after they were read. A lease
 *     shows that, or else a new answer.
 * C5. Only an open file is read. So servers have judged the reader, as without a cache.
 *
 * Limits. Any change of a file, also of its mode or its links, makes all its chunks useless. A
 * small read that misses fetches a whole chunk. Files of up to 4 KiB come with their open.
 *
 * Not here. Writes that servers do not have yet (cmd/mount_cache.c). */
#include "client/cache.h"

#include "base/hash.h"
#include "base/plant.h"
#include "client/client_internal.h"

/* The key of the chunk in which the piece begins. False: the file has none (C1). */
static bool key_of(const struct client_inode *inode, const struct split_piece *piece,
                   struct disk_cache_entry *ret_key)
{
    const struct wire_attr *attr = &inode->attr;
    const struct map_view *view = map_client_view(inode->client->map);
    if (!view || !inode->unwritten || inode->held.writer != CLIENT_READS_ONLY ||
        inode->behind.end > 0 || known_outlived(inode))
        return false;
    const struct map_group *group =
        map_view_of_object(view, client_inode_object(inode, piece->index), piece->index);
    if (!group)
        return false;
    const uint64_t origin[] = {hash_bytes(&view->header->cluster, sizeof view->header->cluster, 0),
                               inode->attr_life,
                               group->id,
                               group->cold_starts, /* C2 */
                               inode->server_ino,
                               (uint64_t)attr->btime.ns,
                               attr->size};
    *ret_key = (struct disk_cache_entry){
        .ino = inode->ino,
        .change = PLANT(CLIENT_CACHE_OLD) ? 0 : attr->change,
        .origin = hash_bytes(origin, sizeof origin, 0),
        .chunk = (uint32_t)(piece->file_offset / CACHE_CHUNK_BYTES),
    };
    return true;
}

/* C4 */
static may_yield bool is_still(struct client_inode *inode, const struct split_piece *piece,
                               const struct disk_cache_entry *key, uint64_t since_ns)
{
    struct disk_cache_entry now;
    const bool leased = !inode->client->options.believe_ns && known_size(inode);
    if (PLANT(CLIENT_CACHE_RACED))
        return true;
    if (known_touched(inode->client, inode->ino, since_ns) ||
        (!leased && client_inode_refresh(inode) < 0))
        return false;
    return key_of(inode, piece, &now) && now.change == key->change && now.origin == key->origin;
}

/* The part of all that begins at skip, of so many bytes at most. */
static struct buf_slice part_of(struct buf_slice all, uint32_t skip, uint32_t bytes)
{
    skip = MIN(skip, all.bytes);
    return (struct buf_slice){all.buf, all.offset + skip, MIN(bytes, all.bytes - skip)};
}

int cache_read_piece(struct client_inode *inode, const struct split_piece *piece, uint64_t change,
                     void *place, struct buf_slice *ret_payload)
{
    struct client *client = inode->client;
    struct disk_cache_entry key;
    if (!client->cache || cache_log_rests(client->cache) || change != inode->attr.change ||
        !key_of(inode, piece, &key))
        return client_read_piece(inode, piece, change, place, ret_payload);
    const uint32_t skip = piece->offset % CACHE_CHUNK_BYTES;
    const uint32_t count = (skip + piece->bytes + CACHE_CHUNK_BYTES - 1) / CACHE_CHUNK_BYTES;
    const struct split_piece whole = {piece->file_offset - skip, piece->index, piece->offset - skip,
                                      count * CACHE_CHUNK_BYTES};
    const uint64_t began_ns = env_now_ns();
    struct buf_slice all = {cache_log_get(client->cache, &key, count), 0, whole.bytes};
    if (all.buf) {
        client->stats.cache_read_bytes += piece->bytes;
    } else {
        const int result = client_read_piece(inode, &whole, change, NULL, &all);
        if (result < 0)
            return result;
        const bool keeps = is_still(inode, piece, &key, began_ns);
        for (uint32_t i = 0; keeps && i < count; i++, key.chunk++)
            cache_log_put(client->cache, &key,
                          part_of(all, i * CACHE_CHUNK_BYTES, CACHE_CHUNK_BYTES));
    }
    *ret_payload = part_of(all, skip, piece->bytes);
    return 0;
}
