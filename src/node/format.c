/* SPDX-License-Identifier: MIT */
/* Preparing a device: an empty store with the configuration and the node's keys
 * (format/disk_node.h). */
#include <stdio.h>

#include "base/assert.h"
#include "base/log.h"
#include "env/level.h"
#include "node/node_internal.h"
#include "store/level.h"

struct slice node_config_key(void)
{
    static const uint8_t key[5] = {0, 0, 0, STORE_GROUP_LOCAL, NODE_TABLE_CONFIG};
    return slice_of(key, sizeof key);
}

struct slice node_keys_key(void)
{
    static const uint8_t key[5] = {0, 0, 0, STORE_GROUP_LOCAL, NODE_TABLE_KEYS};
    return slice_of(key, sizeof key);
}

static int put_keys(struct store_batch *batch, const struct node_format_options *options)
{
    char value[NODE_KEYS_MAX];
    int result = options->key ? 0 : key_new(options->authority, KEY_NODE, value);
    if (result < 0)
        return result;
    if (options->key)
        (void)snprintf(value, KEY_TEXT_MAX, "%s", options->key);
    size_t bytes = strlen(value) + 1;
    bytes += (size_t)snprintf(value + bytes, sizeof value - bytes, "%s", options->authority) + 1;
    if (bytes > sizeof value)
        return -E2BIG;
    store_batch_put(batch, node_keys_key(), slice_of(value, bytes));
    return 0;
}

static may_yield int write_config(struct store *store, const struct node_format_options *options)
{
    uint8_t value[sizeof(struct disk_node_config) +
                  DISK_NODE_CONFIG_NODES_MAX * sizeof(struct map_node)];
    struct disk_node_config config = {
        .version = DISK_NODE_CONFIG_VERSION,
        .node = options->node,
        .meta_groups = options->meta_groups,
        .data_groups = options->data_groups,
        .node_count = options->node_count,
        .header = options->header,
    };
    struct writer writer;
    writer_init(&writer, value, sizeof value);
    writer_put(&writer, &config, sizeof config);
    writer_put(&writer, options->nodes, options->node_count * sizeof(struct map_node));
    if (!writer_ok(&writer))
        return -E2BIG;
    struct store_batch batch;
    store_batch_init(&batch);
    store_batch_put(&batch, node_config_key(), slice_of(value, writer_bytes(&writer)));
    int result = put_keys(&batch, options);
    uint64_t lsn = result == 0 ? store_commit(store, &batch) : 0;
    store_batch_fini(&batch);
    return result < 0 ? result : store_wait_durable(store, lsn);
}

/* The configuration comes last, so a node whose restore was cut short never starts. */
static may_yield int fill_store(struct store *store, const struct node_format_options *wanted)
{
    struct node_format_options filled = *wanted, *options = &filled;
    if (filled.header.level == 0)
        filled.header.level = env_level();
    if (filled.header.level > env_level())
        return -ERR_WRONG_VERSION;
    if (options->restore) /* its rows may be of that level */
        store_raise_level(store, filled.header.level);
    const struct map_server_options node = {.node = options->node,
                                            .header = &options->header,
                                            .nodes = options->nodes,
                                            .node_count = options->node_count,
                                            .authority = options->authority};
    int result = options->restore ? backup_restore_store(options->restore, store, &node) : 0;
    return result < 0 ? result : write_config(store, options);
}

/* The store wants an owner of log records; a device being formatted has none. */
static void no_record(void *context, const struct store_log_record *record)
{
    (void)context;
    (void)record;
}
static void no_truncate(void *context, uint32_t group, uint64_t seq)
{
    (void)context;
    (void)group;
    (void)seq;
}
static int no_apply(void *context, uint32_t group, uint64_t seq)
{
    (void)context;
    (void)group;
    (void)seq;
    return -ERR_CORRUPT_DISK;
}
static void no_relog(void *context)
{
    (void)context;
}
static const struct store_log_ops no_log = {
    .replay_record = no_record,
    .replay_truncate = no_truncate,
    .replay_apply = no_apply,
    .relog = no_relog,
};

/* A plain store has the cluster's secret, and old blocks of it would stay readable. */
static may_yield void discard_all(struct disk *disk)
{
    const struct disk_info *info = disk_info(disk);
    int result = disk_discard(disk, 0, info->size_bytes);
    if (result < 0)
        log_warn("disk-discard",
                 "path=%s error=\"%s\" effect=\"what was on it before stays readable until it is "
                 "written over\" fix=\"overwrite the disk before it is formatted\"",
                 info->path, error_text(result));
}

/* Open a device, or make a file: encrypted or not, as the options say. What was on it is lost.
 * -EEXIST: there is something, and force is not set. */
static may_yield int device_new(const struct node_format_options *options, struct disk **ret_disk)
{
    struct disk *disk;
    struct format_uuid cluster;
    uint64_t size_bytes = options->size_bytes;
    if (size_bytes > 0 && options->encrypt)
        size_bytes += DISK_CIPHER_AREA; /* the store gets what was asked for */
    int result = disk_open(options->disk_path, size_bytes, DISK_CREATE, &disk);
    if (result < 0)
        return result;
    int was_encrypted = disk_cipher_look(disk, &cluster);
    bool header = was_encrypted != 0; /* or the remains of one */
    if (header && !options->force)
        result = -EEXIST;
    else if (header || options->encrypt)
        result = store_erase(disk, options->force);
    if (result == 0 && header)
        result = disk_cipher_erase(disk);
    if (result == 0 && options->encrypt) {
        discard_all(disk);
        result = disk_cipher_new(disk, &options->header.cluster, options->authority);
    }
    if (result == 0)
        result = disk_cipher_open(disk);
    if (result < 0)
        disk_close(disk);
    else
        *ret_disk = disk;
    return result;
}

static may_yield int open_slice(const struct node_format_options *options, struct disk **ret_disk)
{
    const struct node_slice *slice = &options->slice;
    struct disk *disk;
    int result =
        disk_open_part(options->disk_path, slice->index * slice->bytes, slice->bytes, 0, &disk);
    if (result < 0)
        return result;
    result = disk_cipher_open(disk);
    if (result < 0)
        disk_close(disk);
    else
        *ret_disk = disk;
    return result;
}

int node_format(const struct node_format_options *options)
{
    assert(options->node_count <= DISK_NODE_CONFIG_NODES_MAX);
    struct disk *disk;
    const struct node_slice *slice = &options->slice;
    int result = slice->bytes > 0 ? open_slice(options, &disk) : device_new(options, &disk);
    if (result < 0)
        return result;
    struct store_identity identity = {
        .cluster = options->header.cluster,
        .node = options->node,
        .slice = slice->index,
        .slice_count = slice->count,
        .slice_bytes = slice->bytes,
    };
    uint64_t words[2] = {env_entropy_u64(), env_entropy_u64()};
    memcpy(&identity.store, words, sizeof identity.store);
    /* What is behind a new cipher's header is noise, whatever it was. */
    result = store_format(disk, &identity, options->force || options->encrypt);
    if (result == 0) {
        struct store *store;
        const struct store_options store_options = {
            .memory_bytes = options->restore ? NODE_MEMORY_DEFAULT : 16 * MIB, .log_ops = &no_log};
        result = store_open(disk, &store_options, &store);
        if (result == 0) {
            result = fill_store(store, options);
            int closed = store_close(store);
            result = result < 0 ? result : closed;
        }
    }
    disk_close(disk);
    return result;
}

/* One slice after the other. The first one decides whether the device may be overwritten; a device
 * whose formatting was cut short lacks slices, and says so when it is started. */
int node_format_device(const struct node_format_options *options)
{
    struct node_format_options slice = *options;
    struct disk *device;
    if (options->reactors <= 1)
        return node_format(options);
    int result = device_new(options, &device); /* and lock */
    if (result < 0)
        return result;
    const uint64_t bytes =
        round_down(disk_info(device)->size_bytes / options->reactors, STORE_SEGMENT_BYTES);
    for (uint32_t i = 0; i < options->reactors && result == 0; i++) {
        slice.slice = (struct node_slice){i, options->reactors, bytes};
        result = node_format(&slice);
        slice.node++;
        slice.force = true;
    }
    disk_close(device);
    return result;
}
