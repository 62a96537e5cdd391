/* SPDX-License-Identifier: MIT */
/* One target's chain: all rows of the groups that it leads, and all their changes since (theory in
 * backup.c).
 *
 *     scan of a group ----.
 *                          >-- rows in memory --SEGMENT_BYTES, or a cut--> next segment
 *     applied records ----'
 *
 * One fiber scans and uploads. Programs never wait for it (K6): if the rows outgrow their memory,
 * the chain breaks, and the next one begins with new scans. */
#include "backup/backup_internal.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/restore.h"

#define RETRY_NS (2 * NS_PER_S)
enum {
    SEGMENT_BYTES = 2 << 20,
    MEMORY_SHARE = 8, /* of the node's, for rows that wait */
    ROWS_AT_ONCE = 256,
    SHORT_SEGMENTS = 256, /* a chain is long if it has so many more than twice its scans */
    UNSAVED_MAX = 16,
};

/* A group whose changes go into the chain. */
struct tap {
    struct htable_node node;
    uint32_t group;
    bool is_data;
    bool on;      /* this target has led it without a break since */
    bool scanned; /* the chain has all its rows */
    uint64_t since;
    uint64_t whole; /* the stamp from which on a cut may use it, if no pack is unsaved */
    uint64_t changes;
    uint64_t scan_bytes;
    uint32_t unsaved_count; /* K4 */
    uint64_t unsaved[UNSAVED_MAX];
};

struct chain {
    struct backup *backup;
    struct disk_backup_chain row;
    uint32_t bucket;
    struct folder folder;
    bool broken;
    bool used;  /* by a cut */
    bool looks; /* for groups to scan */
    struct htable taps;
    uint8_t *rows; /* that wait */
    uint32_t rows_bytes;
    uint32_t rows_room;
    uint64_t newest; /* stamps: the last one that was taken; */
    uint64_t wanted; /* a cut waits for the rows up to this one; */
    uint64_t saved;  /* the bucket has all rows up to this one */
};

static void chain_break(struct chain *chain)
{
    chain->broken = true;
    waitq_wake_all(&chain->backup->moved);
}

static uint64_t take_stamp(struct chain *chain)
{
    const uint64_t stamp = rpc_stamp(chain->backup->options.rpc);
    if (stamp <= chain->newest) /* the clock was set back */
        chain_break(chain);
    chain->newest = stamp;
    return stamp;
}

static struct tap *tap_find(const struct chain *chain, uint32_t group)
{
    struct htable_node *node = htable_first(&chain->taps, hash_u64(group)); /* one to one */
    return node ? container_of(node, struct tap, node) : NULL;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* K4. With too many such packs, the group is scanned again later. */
static void note_pack(struct tap *tap, struct slice key, struct slice value, uint64_t stamp)
{
    bool unsaved;
    const uint64_t pack = data_backup_pack(key, value, &unsaved);
    uint32_t i = 0;
    if (pack == 0 || PLANT(BACKUP_REWRITE_UNSEEN))
        return;
    while (i < tap->unsaved_count && tap->unsaved[i] != pack)
        i++;
    if (!unsaved && i < tap->unsaved_count) {
        tap->unsaved[i] = tap->unsaved[--tap->unsaved_count];
        tap->whole = stamp;
    } else if (unsaved && i == UNSAVED_MAX) {
        tap->on = false;
    } else if (unsaved && i == tap->unsaved_count) {
        tap->unsaved[tap->unsaved_count++] = pack;
    }
}

/* value.data NULL: the row was deleted. Returns its size in the chain. */
static uint32_t add_row(struct chain *chain, struct tap *tap, struct slice key, struct slice value,
                        uint64_t stamp)
{
    const struct disk_backup_row head = {stamp, (uint16_t)key.bytes, !value.data, value.bytes};
    const uint32_t bytes = (uint32_t)sizeof head + key.bytes + value.bytes;
    const uint64_t most =
        MIN(chain->backup->options.memory_bytes / MEMORY_SHARE, (uint64_t)BACKUP_CONTENT_MAX);
    if (chain->rows_bytes + bytes > most)
        chain_break(chain);
    if (chain->broken)
        return 0;
    if (chain->rows_bytes + bytes > chain->rows_room) {
        chain->rows_room = (uint32_t)MIN(2ull * (chain->rows_bytes + bytes), most);
        chain->rows = mem_realloc(chain->rows, chain->rows_room);
    }
    uint8_t *at = chain->rows + chain->rows_bytes;
    memcpy(at, &head, sizeof head);
    memcpy(at + sizeof head, key.data, key.bytes);
    if (value.data)
        memcpy(at + sizeof head + key.bytes, value.data, value.bytes);
    chain->rows_bytes += bytes;
    if (tap->is_data)
        note_pack(tap, key, value, stamp);
    return bytes;
}

void chain_watch(void *context, uint32_t group, const struct store_batch *batch)
{
    struct backup *backup = context;
    struct chain *chain = backup->chain;
    struct tap *tap = chain && !chain->broken ? tap_find(chain, group) : NULL;
    struct slice key, value;
    uint32_t cursor = 0;
    if (!batch && backup->bucket && group == map_client_view(backup->options.map)->groups[0].id)
        backup->deposed = !PLANT(BACKUP_ROOT_KEPT); /* K8 */
    if (!tap || !tap->on)
        return;
    if (!batch) {
        tap->on = false; /* K2 */
        return;
    }
    const uint64_t stamp = take_stamp(chain);
    const bool was_full = chain->rows_bytes >= SEGMENT_BYTES;
    tap->changes++;
    while (store_batch_next(slice_of(batch->bytes, batch->used), &cursor, &key, &value) == 1)
        (void)add_row(chain, tap, key, value, stamp);
    if (!was_full && chain->rows_bytes >= SEGMENT_BYTES)
        waitq_wake_all(&backup->moved);
}

/* ---- the fiber ------------------------------------------------------------------------------- */

static may_yield int put_segment(struct chain *chain, uint64_t nonce, struct slice rows)
{
    if (map_view_backup_bucket(map_client_view(chain->backup->options.map)) != chain->bucket) {
        chain_break(chain);
        return -ERR_NO_BUCKET;
    }
    int result = folder_open_bucket(&chain->folder, chain->backup, chain->bucket);
    if (result < 0)
        return result;
    const struct folder_name name =
        folder_segment(&chain->folder, chain->row.id, chain->row.segments);
    result = folder_put(&chain->folder, &name, nonce, rows);
    if (result < 0)
        log_debug("backup", "object=%s error=%s effect=\"tried again\"", name.text,
                  error_name(result));
    return result;
}

/* All rows that wait become the next segment. Each attempt sends the same bytes. */
static may_yield void upload(struct chain *chain)
{
    const uint64_t stamp = take_stamp(chain), nonce = env_entropy_u64();
    const uint32_t bytes = chain->rows_bytes;
    uint8_t *rows = chain->rows;
    chain->rows = NULL;
    chain->rows_bytes = chain->rows_room = 0;
    while (bytes > 0 && !chain->broken && put_segment(chain, nonce, slice_of(rows, bytes)) < 0)
        fiber_sleep(RETRY_NS);
    mem_free(rows);
    chain->row.segments += bytes > 0;
    chain->saved = stamp;
    waitq_wake_all(&chain->backup->moved);
}

/* An iterator may miss changes, so it seeks again after each: a row of the scan must not be older
 * than what the chain has already. */
static may_yield int scan(struct chain *chain, struct tap *tap, struct store_iter *iter)
{
    uint8_t from[STORE_KEY_MAX] = {0}, end[sizeof tap->group];
    struct slice last = slice_of(from, sizeof tap->group), key, value;
    uint64_t seen = tap->changes - 1;
    be32_store(from, tap->group);
    be32_store(end, tap->group + 1);
    for (uint32_t rows = 1; tap->on && !chain->broken; rows++) {
        if (seen != tap->changes)
            store_iter_seek(iter, last);
        seen = tap->changes;
        int result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value);
        if (result <= 0)
            return result;
        if (seen != tap->changes || slice_equal(key, last))
            continue;
        last = slice_of(memcpy(from, key.data, key.bytes), key.bytes);
        value.data = value.data ? value.data : ""; /* empty, and not deleted */
        tap->scan_bytes += add_row(chain, tap, key, value, chain->newest);
        if (chain->rows_bytes >= SEGMENT_BYTES)
            upload(chain);
        else if (rows % ROWS_AT_ONCE == 0)
            fiber_yield();
    }
    return -ERR_CANCELED;
}

static bool leads(const struct chain *chain, const struct map_group *row)
{
    struct group *group;
    return group_find_serving(chain->backup->options.host, row->kind, row->id, 0, false, &group) ==
           0;
}

static may_yield void tap_group(struct chain *chain, const struct map_group *row)
{
    struct tap *tap = tap_find(chain, row->id);
    if ((tap && tap->on) || !leads(chain, row))
        return;
    if (!tap) {
        tap = mem_zalloc(sizeof *tap);
        htable_insert(&chain->taps, &tap->node, hash_u64(row->id));
    }
    *tap = (struct tap){.node = tap->node,
                        .group = row->id,
                        .is_data = row->kind == MAP_GROUP_DATA,
                        .on = true,
                        .since = take_stamp(chain)};
    struct store_iter *iter = store_iter_new(group_host_store(chain->backup->options.host));
    tap->scanned = scan(chain, tap, iter) == 0;
    tap->on &= tap->scanned;
    tap->whole = take_stamp(chain);
    store_iter_free(iter);
}

static may_yield void tap_groups(struct chain *chain)
{
    struct map_view *view = map_view_get(map_client_view(chain->backup->options.map));
    for (uint32_t i = 0; i < view->header->group_count && !chain->broken; i++)
        tap_group(chain, &view->groups[i]);
    map_view_put(view);
    chain->looks = false;
    waitq_wake_all(&chain->backup->moved);
}

/* A broken chain stays until the next one comes, so that its id is never begun again. */
static may_yield void chain_fiber(void *arg)
{
    struct chain *chain = arg;
    while (!chain->broken) {
        if (chain->saved < chain->wanted || chain->rows_bytes >= SEGMENT_BYTES)
            upload(chain);
        else if (chain->looks)
            tap_groups(chain);
        else
            (void)waitq_wait(&chain->backup->moved, 0); /* idle */
    }
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&chain->taps, &count);
    for (uint64_t i = 0; i < count; i++) {
        htable_remove(&chain->taps, nodes[i]);
        mem_free(container_of(nodes[i], struct tap, node));
    }
    mem_free(nodes);
    folder_close(&chain->folder);
    htable_fini(&chain->taps);
    mem_free(chain->rows);
    while (chain->backup->chain == chain)
        (void)waitq_wait(&chain->backup->moved, 0);
    mem_free(chain);
}

/* ---- the coordinator asks -------------------------------------------------------------------- */

static void chain_begin(struct backup *backup, const struct wire_backup_part_req *body)
{
    struct chain *chain = mem_zalloc(sizeof *chain);
    if (backup->chain)
        chain_break(backup->chain);
    *chain = (struct chain){.backup = backup, .row = body->chain, .bucket = body->bucket};
    chain->row.segments = 0;
    htable_init(&chain->taps);
    backup->chain = chain;
    fiber_spawn("backup-chain", chain_fiber, chain);
}

/* K5. A chain whose birth lies in the future is from before the clock was set back. */
static bool is_newer(const struct backup *backup, const struct disk_backup_chain *row, uint64_t now)
{
    const struct chain *chain = backup->chain;
    return row->incarnation == rpc_identity(backup->options.rpc)->incarnation && row->born < now &&
           (!chain ||
            (row->id != chain->row.id && (row->born > chain->row.born || chain->row.born > now)));
}

static struct chain *chain_of(const struct backup *backup, const struct wire_backup_part_req *body)
{
    struct chain *chain = backup->chain;
    return chain && !chain->broken && chain->row.id == body->chain.id ? chain : NULL;
}

/* Would a restore read mostly rows that were replaced since? */
static bool is_long(const struct chain *chain)
{
    uint64_t bytes = 0;
    for (struct htable_node *node = NULL; (node = htable_walk(&chain->taps, node)) != NULL;) {
        const struct tap *tap = container_of(node, struct tap, node);
        bytes += tap->on ? tap->scan_bytes : 0;
    }
    return chain->used && chain->row.segments > 2 * bytes / SEGMENT_BYTES + SHORT_SEGMENTS;
}

static may_yield int await_work(struct backup *backup, const struct wire_backup_part_req *body)
{
    const uint64_t deadline_ns = env_now_ns() + BACKUP_ANSWER_NS;
    const uint64_t now = rpc_stamp(backup->options.rpc);
    if (!map_client_view(backup->options.map) || now <= body->cut) /* K1 */
        return -ERR_BUSY;
    if (is_newer(backup, &body->chain, now))
        chain_begin(backup, body);
    struct chain *chain = chain_of(backup, body);
    if (!chain || (body->cut == 0 && is_long(chain)))
        return -ESTALE;
    data_backup_prepare(backup->options.data, body->floor);
    chain->looks |= body->cut == 0;
    chain->wanted = MAX(chain->wanted, body->cut);
    waitq_wake_all(&backup->moved);
    while (chain && (body->cut ? chain->saved < body->cut : chain->looks)) {
        if (waitq_wait(&backup->moved, deadline_ns) < 0)
            return -ERR_BUSY;
        chain = chain_of(backup, body);
    }
    return chain ? 0 : -ESTALE;
}

/* K2, K4 */
static struct buf_slice list_groups(const struct chain *chain, const struct map_view *view,
                                    uint64_t cut)
{
    struct buf_slice list = {buf_new(view->header->group_count * sizeof(struct disk_backup_group)),
                             0, 0};
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct tap *tap = tap_find(chain, view->groups[i].id);
        if (!tap || !tap->on || !tap->scanned || tap->unsaved_count > 0 ||
            (cut != 0 && tap->whole > cut) || !leads(chain, &view->groups[i]))
            continue;
        const struct disk_backup_group row = {chain->row.id, tap->since, tap->group, 0};
        memcpy(list.buf->data + list.bytes, &row, sizeof row);
        list.bytes += sizeof row;
    }
    return list;
}

const struct object_client *chain_client(const struct backup *backup)
{
    return backup->chain ? backup->chain->folder.client : NULL;
}

void chain_serve(void *context, struct rpc_request *request)
{
    struct backup *backup = context;
    const struct wire_backup_part_req *body = request->body;
    int result = await_work(backup, body);
    if (result < 0) {
        rpc_reply_status(request, result);
        return;
    }
    const struct map_view *view = map_client_view(backup->options.map);
    const struct wire_backup_part_rep reply = {.map_version = view->header->version,
                                               .segments = backup->chain->row.segments};
    const struct buf_slice groups = list_groups(backup->chain, view, body->cut);
    backup->chain->used |= body->cut != 0;
    if (body->cut != 0)
        data_backup_answered(backup->options.data);
    rpc_reply(request, 0, &reply, (struct slice){0}, groups);
    buf_put(groups.buf);
}
