/* SPDX-License-Identifier: MIT */
/* Target stored: what is read back from a bucket or a disk, and not by the store. */
#include <sys/stat.h>

#include "backup/backup_internal.h"
#include "base/hash.h"
#include "client/cache.h"
#include "client/client.h"
#include "data/extent.h"
#include "decoder.h"
#include "env/disk_cipher.h"
#include "env/seal.h"
#include "env/sim.h"
#include "format/disk_group.h"
#include "format/sparse.h"
#include "map/map_fixture.h"
#include "meta/key.h"
#include "pack/squeeze.h"
#include "store/store_internal.h"

enum { CHAIN = 7, CUT = 100, FILE_INO = 16, DIR_INO = 17, SMALL_SEGMENT_BYTES = 256 << 10 };

static const struct disk_data_pack true_pack = {
    .live = 1,
    .filled = 1,
    .bytes = 9000,
    .data = 2,
    .parity = 1,
    .targets = {1, 2, 3},
    .blob = {.state = BLOB_FLASH, .sent = 1, .kept = 1, .bucket = 1}};

/* ---- a bucket ------------------------------------------------------------------------------- */

/* It has one object, with a right tag, under all names that end in "-0". */
static struct slice body;

INSTEAD_OF(object_open);
int __wrap_object_open(const struct object_config *config, struct object_client **ret_client)
{
    if (!decoder_machine)
        return __real_object_open(config, ret_client);
    *ret_client = NULL;
    return 0;
}

INSTEAD_OF(object_counters);
const struct object_counters *__wrap_object_counters(const struct object_client *client)
{
    static const struct object_counters none;
    return decoder_machine ? &none : __real_object_counters(client);
}

INSTEAD_OF(object_probe);
int __wrap_object_probe(struct object_client *client, const char *key, uint64_t deadline_ns,
                        uint64_t *ret_size_bytes)
{
    if (!decoder_machine)
        return __real_object_probe(client, key, deadline_ns, ret_size_bytes);
    *ret_size_bytes = sizeof(uint64_t) + body.bytes + SEAL_TAG_BYTES;
    return strcmp(strrchr(key, '-'), "-0") == 0 ? 0 : -ENOENT;
}

INSTEAD_OF(object_get);
int __wrap_object_get(struct object_client *client, const char *key, uint64_t offset, void *data,
                      uint32_t bytes, uint64_t deadline_ns)
{
    static const uint8_t secret[MAP_BLOB_KEY_BYTES];
    const uint64_t nonce = 1;
    if (!decoder_machine)
        return __real_object_get(client, key, offset, data, bytes, deadline_ns);
    const struct seal_key derived =
        seal_derive(slice_of(secret, sizeof secret), slice_of(key, strlen(key)));
    seal(&derived, nonce, body, mempcpy(data, &nonce, sizeof nonce));
    return (int)bytes;
}

static void put_body(struct writer *writer, uint32_t content_bytes, struct slice frame)
{
    const struct disk_backup_head head = {BACKUP_VERSION, content_bytes};
    writer_put(writer, &head, sizeof head);
    writer_u32(writer, frame.bytes);
    writer_put(writer, frame.data, frame.bytes);
}

static void set_content(struct slice content)
{
    const size_t bytes = sizeof(struct disk_backup_head) + sizeof(uint32_t) + content.bytes;
    struct writer writer;
    writer_init(&writer, mem_alloc(bytes), bytes);
    put_body(&writer, content.bytes, content);
    body = slice_of(writer.start, bytes);
}

/* ---- backups -------------------------------------------------------------------------------- */

static bool run_body(struct reader *input)
{
    struct folder folder = {.squeezer = squeezer_new()};
    const struct folder_name name = folder_root(&folder, 0);
    uint8_t *content;
    body = decoder_rest(input);
    const int bytes = folder_get(&folder, &name, &content);
    if (bytes > 0)
        decoder_use(content + bytes - 1, 1);
    folder_close(&folder);
    return bytes > 0;
}

static void make_body(struct writer *input)
{
    uint8_t content[DATA_BLOCK_BYTES] = {0}, frame[sizeof content];
    struct squeezer *squeezer = squeezer_new();
    const uint32_t bytes =
        squeeze(squeezer, PACK_ZSTD, slice_of(content, sizeof content), frame, sizeof frame);
    put_body(input, sizeof content, slice_of(frame, bytes));
    squeezer_free(squeezer);
}

/* One group of metadata, and one of data. Both are in one chain of one segment. */
static struct backup_root *true_root(void)
{
    static struct disk_backup_chain chain = {.id = CHAIN, .target = 1, .segments = 1};
    static struct disk_backup_group groups[] = {{.chain = CHAIN}, {.chain = CHAIN}};
    static struct backup_root root = {
        .head = {.number = 8, .cut = CUT, .chain_count = 1}, .chains = &chain, .groups = groups};
    struct mem_heap *heap = mem_heap_set(NULL);
    root.map = root.map ?: fixture_first_map(1, 1, 1, 1);
    root.head.map_bytes = root.map->bytes;
    mem_heap_set(heap);
    return &root;
}

static void format(void)
{
    const struct store_identity identity = {.node = 1};
    const int result =
        superblock_format(machine_disk(decoder_machine), &identity, true, SMALL_SEGMENT_BYTES);
    assert(result == 0);
}

static void relog(void *context)
{
}

static void incomplete(void *context, const char *path)
{
    *(bool *)context |= strcmp(path, "/dir/file") == 0;
}

/* Fill a new store. True: it has got as far as to name the file that lacks data. */
static bool restore_rows(struct backup_root *root, struct slice rows)
{
    static const struct store_log_ops ops = {.relog = relog};
    const struct store_options options = {.memory_bytes = 16 * MIB, .log_ops = &ops};
    const struct map_view *first = true_root()->map;
    const struct map_server_options node = {.node = 1,
                                            .header = first->header,
                                            .nodes = first->nodes,
                                            .node_count = 1,
                                            .authority = SIM_AUTHORITY};
    bool named = false;
    struct backup_restore restore = {.root = root, .incomplete = incomplete, .context = &named};
    struct store *store;
    format();
    const int result = store_open(machine_disk(decoder_machine), &options, &store);
    assert(result == 0);
    set_content(rows);
    return backup_restore_store(&restore, store, &node) == 0 && named;
}

static bool run_rows(struct reader *input)
{
    return restore_rows(true_root(), decoder_rest(input));
}

static void put_row(struct writer *input, struct slice key, struct slice value)
{
    const struct disk_backup_row head = {CUT, (uint16_t)key.bytes, value.bytes == 0, value.bytes};
    writer_put(input, &head, sizeof head);
    writer_put(input, key.data, key.bytes);
    writer_put(input, value.data, value.bytes);
}

static void make_rows(struct writer *input)
{
    static const uint8_t crcs[4];
    const uint32_t meta = true_root()->map->groups[0].id, data = true_root()->map->groups[1].id;
    const struct disk_dentry dir = {.ino = DIR_INO, .mode = S_IFDIR},
                             file = {.ino = FILE_INO, .mode = S_IFREG};
    const struct data_row row = {.file.ino = FILE_INO,
                                 .end = 1,
                                 .extent = {.block = 500, .blocks = 1},
                                 .born = 1,
                                 .crcs = crcs};
    const struct data_key pack = data_pack_key(data, 1);
    const struct disk_group_applied applied = {.seq = 5, .epoch = 1};
    struct meta_key name;
    struct store_batch batch;
    struct slice key, value;
    uint32_t cursor = 0;
    uint8_t state[6] = {[4] = GROUP_TABLE_STATE};
    be32_store(state, data);
    put_row(input, slice_of(state, sizeof state), slice_of(&applied, sizeof applied));
    key_dentry(&name, meta, CFS_ROOT_INO, slice_of("dir", 3));
    put_row(input, key_slice(&name), slice_of("", 0));
    put_row(input, key_slice(&name), slice_of(&dir, sizeof dir));
    key_dentry(&name, meta, DIR_INO, slice_of("file", 4));
    put_row(input, key_slice(&name), slice_of(&file, sizeof file));
    put_row(input, data_key_slice(&pack), slice_of(&true_pack, sizeof true_pack));
    store_batch_init(&batch);
    data_row_put(&batch, data, &row);
    const int result = store_batch_next(slice_of(batch.bytes, batch.used), &cursor, &key, &value);
    assert(result == 1);
    put_row(input, key, value);
}

static bool run_root(struct reader *input)
{
    struct backup_restore restore = {0};
    uint8_t room[1024];
    struct writer rows;
    writer_init(&rows, room, sizeof room);
    make_rows(&rows);
    set_content(decoder_rest(input));
    const bool restored = backup_restore_find(&restore) == 0 &&
                          restore_rows(restore.root, slice_of(room, writer_bytes(&rows)));
    backup_restore_fini(&restore);
    return restored;
}

static void make_root(struct writer *input)
{
    const struct backup_root *root = true_root();
    writer_put(input, &root->head, sizeof root->head);
    writer_put(input, root->chains, sizeof root->chains[0]);
    writer_put(input, map_view_bytes(root->map), root->map->bytes);
    writer_put(input, root->groups, root->map->header->group_count * sizeof root->groups[0]);
}

/* ---- the row of a pack, which also describes its blob --------------------------------------- */

static bool run_pack(struct reader *input)
{
    struct disk_data_pack pack;
    struct slice key;
    uint64_t number;
    if (!fuzz_next(input, &key))
        return false;
    key.data = decoder_copy(key)->data;
    if (data_pack_parse(key, decoder_rest(input), &number, &pack) < 0)
        return false;
    assert(pack.blob.bucket <= MAP_BUCKETS_MAX && pack.bytes > 0);
    for (uint32_t i = 0; i < data_pack_cells(&pack); i++) {
        assert(pack.targets[i] <= MAP_NODES_MAX);
        assert(data_pack_cell_bytes(&pack) * pack.data >= pack.bytes);
    }
    return true;
}

static void make_pack(struct writer *input)
{
    const struct data_key key = data_pack_key(1, 1);
    fuzz_put(input, key.bytes, data_key_slice(&key).bytes);
    writer_put(input, &true_pack, sizeof true_pack);
}

/* ---- a mount's cache ------------------------------------------------------------------------ */

/* The next part of the input, and zeroes behind it. */
static void take_page(struct reader *input, void *page)
{
    struct slice part;
    memset(page, 0, PAGE_BYTES);
    if (fuzz_next(input, &part))
        memcpy(page, part.data, MIN(part.bytes, (uint32_t)PAGE_BYTES));
}

static void put_page(struct writer *input, uint64_t offset)
{
    const uint8_t *page = decoder_machine->content + offset;
    size_t bytes = PAGE_BYTES;
    while (bytes > 0 && page[bytes - 1] == 0)
        bytes--;
    fuzz_put(input, page, bytes);
}

/* The summaries of the last and the first segment. They get right sums. All chunks are zeroes. */
static bool run_cache(struct reader *input)
{
    static struct client_stats stats;
    static struct disk_cache_summary summaries[2];
    struct disk *disk = machine_disk(decoder_machine);
    bool found = false;
    for (uint32_t i = 0; i < ARRAY_COUNT(summaries); i++) {
        struct disk_cache_summary *summary = &summaries[i];
        const uint64_t at = i ? 0 : disk_info(disk)->size_bytes - CACHE_SEGMENT_BYTES;
        take_page(input, summary);
        summary->sum = hash_bytes(&summary->magic, sizeof *summary - sizeof summary->sum,
                                  at / CACHE_SEGMENT_BYTES);
        machine_poke(decoder_machine, at / PAGE_BYTES, (const uint8_t *)summary, 0xff);
    }
    struct cache_log *log = cache_log_new(disk, &stats);
    for (uint32_t i = 0; i < MIN(summaries[0].count, (uint32_t)CACHE_ENTRIES_MAX); i++) {
        struct buf *chunks = cache_log_get(log, &summaries[0].entries[i], i == 0 ? 2 : 1);
        found |= chunks != NULL;
        buf_put(chunks);
    }
    cache_log_put(log, &(struct disk_cache_entry){.ino = 1}, (struct buf_slice){0});
    cache_log_drain(log, env_now_ns() + NS_PER_S);
    return found;
}

static void make_cache(struct writer *input)
{
    static struct client_stats stats;
    struct cache_log *log = cache_log_new(machine_disk(decoder_machine), &stats);
    struct buf *zeroes = buf_new(CACHE_CHUNK_BYTES);
    memset(zeroes->data, 0, zeroes->bytes);
    for (uint32_t i = 0; i < 2; i++)
        cache_log_put(log, &(struct disk_cache_entry){.ino = FILE_INO, .chunk = i},
                      (struct buf_slice){zeroes, 0, i ? 100 : zeroes->bytes});
    cache_log_drain(log, env_now_ns() + NS_PER_S);
    put_page(input, 0);
    put_page(input, 0);
}

/* ---- what device_probe asks of our own decoders --------------------------------------------- */

static int wrong_key(void *context, const struct format_uuid *cluster,
                     uint8_t ret_key[DISK_KEY_BYTES])
{
    memset(ret_key, 0, DISK_KEY_BYTES);
    return 0;
}

/* The first page of a device, and the one where an encrypted device has its second header. */
static bool run_device(struct reader *input)
{
    static const struct disk_keyring keyring = {.find = wrong_key};
    struct disk *disk = machine_disk(decoder_machine);
    struct store_identity identity;
    uint8_t page[PAGE_BYTES];
    for (uint32_t at = 0; at < DISK_CIPHER_AREA; at += DISK_CIPHER_AREA / DISK_CIPHER_COPIES) {
        take_page(input, page);
        machine_poke(decoder_machine, at / PAGE_BYTES, page, 0xff);
    }
    disk_use_keyring(&keyring);
    const bool encrypted = disk_cipher_look(disk, &identity.cluster) > 0;
    return (disk_cipher_open(disk) == 0 && store_identify(disk, &identity) == 0) || encrypted;
}

static void make_plain(struct writer *input)
{
    format();
    put_page(input, 0);
}

static void make_encrypted(struct writer *input)
{
    struct disk_cipher_header header = {0};
    disk_cipher_header_seal(&header);
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES; i++)
        fuzz_put(input, &header, offsetof(struct disk_cipher_header, zero));
}

/* ---- records without their zeroes, in the log and in PREPARE -------------------------------- */

/* The words of room, then the form. */
static bool run_sparse(struct reader *input)
{
    const uint32_t room = reader_u16(input) * 8u;
    uint8_t *plain = mem_alloc(room), *again = mem_alloc(room);
    const int bytes = sparse_decode(decoder_rest(input), plain, room);
    if (bytes <= 0)
        return false;
    uint8_t *form = mem_alloc((size_t)bytes);
    const uint32_t form_bytes = sparse_encode(slice_of(plain, (size_t)bytes), form);
    if (form_bytes == 0)
        return false;
    const int again_bytes = sparse_decode(slice_of(form, form_bytes), again, room);
    assert(again_bytes == bytes && memcmp(again, plain, (size_t)bytes) == 0);
    return true;
}

static void make_sparse(struct writer *input)
{
    const uint8_t plain[101] = {1, [40] = 2, [100] = 3};
    uint8_t form[sizeof plain];
    writer_u16(input, (uint16_t)div_up(sizeof plain, 8));
    writer_put(input, form, sparse_encode(slice_of(plain, sizeof plain), form));
}

/* ---- the table ------------------------------------------------------------------------------ */

static const struct decoder decoders[] = {
    {"backup-body", run_body, make_body},
    {"backup-rows", run_rows, make_rows},
    {"backup-root", run_root, make_root},
    {"pack", run_pack, make_pack},
    {"cache", run_cache, make_cache},
    {"device-plain", run_device, make_plain},
    {"device-encrypted", run_device, make_encrypted},
    {"sparse", run_sparse, make_sparse},
};

void fuzz_stored(struct slice input)
{
    decoder_run(decoders, ARRAY_COUNT(decoders), input);
}

void fuzz_stored_make(void)
{
    decoder_make(decoders, ARRAY_COUNT(decoders));
}
