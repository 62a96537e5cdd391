/* SPDX-License-Identifier: MIT */
/* Compressed and sealed objects in a bucket (format in format/disk_backup.h).
 *
 * The store is not trusted. Nothing is parsed before its tag was checked. A wrong answer may be a
 * passing fault, so each read is tried several times. */
#include <stdio.h>

#include "backup/backup_internal.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/seal.h"
#include "pack/squeeze.h"

#define REQUEST_NS (30 * NS_PER_S)
enum {
    SLOWEST_BYTES_PER_S = 256 << 10,
    READ_TRIES = 8,
    NONCE_BYTES = sizeof(uint64_t),
    EMPTY_BYTES = NONCE_BYTES + sizeof(struct disk_backup_head) + SEAL_TAG_BYTES,
    EXTRA_BYTES = EMPTY_BYTES + BACKUP_CONTENT_MAX / PACK_FRAME_MAX * sizeof(uint32_t),
};

int folder_open(struct folder *folder, const struct map_bucket_place *place,
                const struct map_bucket_secrets *secrets)
{
    struct object_config config;
    data_bucket_config(place, secrets, &config);
    config.limits.bytes_per_s = place->bytes_per_s;
    int result = object_open(&config, &folder->client);
    if (result < 0)
        return result;
    folder->squeezer = squeezer_new();
    memcpy(folder->key, secrets->blob_key, sizeof folder->key);
    return 0;
}

int folder_open_bucket(struct folder *folder, const struct backup *backup, uint32_t bucket)
{
    const struct map_view *view = map_client_view(backup->options.map);
    const struct map_bucket *row = view ? map_view_bucket(view, bucket) : NULL;
    struct map_bucket_secrets secrets;
    if (row && folder->client && row->nonce == folder->nonce)
        return 0; /* a new client would read all authorities of https again */
    folder_close(folder);
    if (!row || !map_bucket_open(row, backup->options.authority, &secrets))
        return -ERR_NO_BUCKET;
    folder->nonce = row->nonce;
    return folder_open(folder, &row->place, &secrets);
}

void folder_close(struct folder *folder)
{
    object_close(folder->client);
    squeezer_free(folder->squeezer);
    *folder = (struct folder){0};
}

static struct folder_name name_of(const struct folder *folder, const char *kind, uint32_t number)
{
    struct folder_name name;
    (void)snprintf(name.text, sizeof name.text, "claudefs/%016llx/%s-%x",
                   (unsigned long long)map_bucket_folder(folder->key), kind, number);
    return name;
}

struct folder_name folder_root(const struct folder *folder, uint64_t number)
{
    return name_of(folder, "root", number % BACKUP_SLOTS);
}

struct folder_name folder_claim(const struct folder *folder, uint32_t restores)
{
    return name_of(folder, "claim", restores);
}

struct folder_name folder_segment(const struct folder *folder, uint64_t chain, uint32_t index)
{
    char kind[24];
    (void)snprintf(kind, sizeof kind, "chain-%016llx", (unsigned long long)chain);
    return name_of(folder, kind, index);
}

static struct seal_key key_of(const struct folder *folder, const struct folder_name *name)
{
    return seal_derive(slice_of(folder->key, sizeof folder->key),
                       slice_of(name->text, strlen(name->text)));
}

static uint64_t deadline_for(uint64_t bytes)
{
    return env_now_ns() + REQUEST_NS + bytes / SLOWEST_BYTES_PER_S * NS_PER_S;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Returns the body's length. */
static may_yield uint32_t compress(struct folder *folder, struct slice content, uint8_t *body)
{
    const struct disk_backup_head head = {BACKUP_VERSION, content.bytes};
    uint32_t used = sizeof head;
    memcpy(body, &head, sizeof head);
    for (uint32_t at = 0; at < content.bytes; at += PACK_FRAME_MAX) {
        const struct slice frame = slice_of((const uint8_t *)content.data + at,
                                            MIN(content.bytes - at, (uint32_t)PACK_FRAME_MAX));
        uint8_t *out = body + used + sizeof(uint32_t);
        uint32_t bytes = squeeze(folder->squeezer, PACK_ZSTD, frame, out, frame.bytes);
        if (bytes == 0) {
            bytes = frame.bytes;
            memcpy(out, frame.data, bytes);
        }
        memcpy(body + used, &bytes, sizeof bytes);
        used += (uint32_t)sizeof bytes + bytes;
        fiber_yield();
    }
    return used;
}

int folder_put(struct folder *folder, const struct folder_name *name, uint64_t nonce,
               struct slice content)
{
    const struct seal_key key = key_of(folder, name);
    assert(content.bytes > 0 && content.bytes <= BACKUP_CONTENT_MAX);
    uint8_t *scratch = mem_alloc(content.bytes + EXTRA_BYTES);
    const struct slice body = slice_of(scratch, compress(folder, content, scratch));
    const uint32_t bytes = NONCE_BYTES + body.bytes + SEAL_TAG_BYTES;
    uint8_t *object = mem_alloc(bytes);
    memcpy(object, &nonce, NONCE_BYTES);
    seal(&key, nonce, body, object + NONCE_BYTES);
    int result = object_put(folder->client, name->text, object, bytes, deadline_for(bytes));
    if (result == 0 && !PLANT(BACKUP_UNVERIFIED)) {
        result = object_get(folder->client, name->text, 0, scratch, bytes, deadline_for(bytes));
        if (result >= 0 || result == -ENOENT)
            result =
                result == (int)bytes && memcmp(scratch, object, bytes) == 0 ? 0 : -ERR_CORRUPT_DATA;
    }
    mem_free(object);
    mem_free(scratch);
    return result;
}

/* ---- reading --------------------------------------------------------------------------------- */

static int expand(struct folder *folder, struct slice body, uint8_t **ret_content)
{
    struct disk_backup_head head;
    struct reader reader;
    reader_init(&reader, body.data, body.bytes);
    reader_copy(&reader, &head, sizeof head);
    if (head.version != BACKUP_VERSION)
        return -ERR_WRONG_VERSION;
    if (head.bytes == 0 || head.bytes > BACKUP_CONTENT_MAX)
        return -ERR_CORRUPT_DATA;
    uint8_t *content = mem_alloc(head.bytes);
    for (uint32_t at = 0, bytes; at < head.bytes; at += PACK_FRAME_MAX) {
        const uint32_t plain = MIN(head.bytes - at, (uint32_t)PACK_FRAME_MAX);
        reader_copy(&reader, &bytes, sizeof bytes);
        const void *frame = reader_take(&reader, bytes);
        if (!reader_ok(&reader) || unsqueeze(folder->squeezer, bytes < plain ? PACK_ZSTD : PACK_RAW,
                                             slice_of(frame, bytes), content + at, plain) < 0) {
            mem_free(content);
            return -ERR_CORRUPT_DATA;
        }
    }
    *ret_content = content;
    return (int)head.bytes;
}

static may_yield int get_once(struct folder *folder, const struct folder_name *name,
                              uint8_t **ret_content)
{
    const struct seal_key key = key_of(folder, name);
    uint64_t bytes, nonce;
    int result = object_probe(folder->client, name->text, deadline_for(0), &bytes);
    if (result < 0)
        return result;
    if (bytes < EMPTY_BYTES || bytes > BACKUP_CONTENT_MAX + EXTRA_BYTES)
        return -ERR_CORRUPT_DATA;
    uint8_t *object = mem_alloc(bytes), *body = object + NONCE_BYTES;
    result =
        object_get(folder->client, name->text, 0, object, (uint32_t)bytes, deadline_for(bytes));
    memcpy(&nonce, object, NONCE_BYTES);
    if (result == (int)bytes && seal_open(&key, nonce, slice_of(body, bytes - NONCE_BYTES), body))
        result = expand(folder, slice_of(body, bytes - NONCE_BYTES - SEAL_TAG_BYTES), ret_content);
    else if (result >= 0)
        result = -ERR_CORRUPT_DATA;
    mem_free(object);
    return result;
}

int folder_get(struct folder *folder, const struct folder_name *name, uint8_t **ret_content)
{
    int result = -ENOENT;
    for (uint32_t i = 0; i < READ_TRIES && (result == -ENOENT || result == -ERR_CORRUPT_DATA); i++)
        result = get_once(folder, name, ret_content);
    return result;
}

int folder_has(struct folder *folder, const struct folder_name *name)
{
    uint64_t bytes;
    int result = object_probe(folder->client, name->text, deadline_for(0), &bytes);
    return result == -ENOENT ? 0 : result < 0 ? result : 1;
}

/* From the last segment to the first, so that a repetition finds all that are left. */
int folder_delete_chain(struct folder *folder, const struct disk_backup_chain *chain)
{
    enum { UNCOUNTED_MAX = 1 << 20 }; /* a store might say yes for ever */
    uint32_t end = chain->segments;
    int result = 1;
    while (result == 1 && end < chain->segments + UNCOUNTED_MAX) {
        const struct folder_name name = folder_segment(folder, chain->id, end++);
        result = folder_has(folder, &name);
    }
    result = MIN(result, 0);
    while (result == 0 && end > 0) {
        const struct folder_name name = folder_segment(folder, chain->id, --end);
        result = object_delete(folder->client, name.text, deadline_for(0));
    }
    return result;
}
