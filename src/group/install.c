/* SPDX-License-Identifier: MIT */
/* A joining member takes a run of the primary's table (the rule of order is in scan.c). */
#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "group/group_internal.h"

#define DROP_MAX_NS (2 * NS_PER_S) /* well below the time after which the primary gives up */

struct install {
    struct group *group;
    struct slice from;
    struct slice to;
    struct reader pairs;
    uint32_t pair_count;
    uint32_t jump_count; /* of the scan that it belongs to */
    struct buf_slice payload;
    uint64_t answer_ns; /* then the primary is to hear something */
};

static bool is_bound(const struct group *group, struct slice key)
{
    const uint8_t *bytes = key.data;
    return key.bytes >= 5 && key.bytes <= STORE_KEY_MAX + 1 && be32_load(bytes) == group->id &&
           bytes[4] >= SCAN_FIRST_TABLE && bytes[4] <= SCAN_END_TABLE;
}

/* The keys must be of the group's content, the lengths inside the message. */
static int parse(struct install *install, const struct rpc_request *request)
{
    struct reader reader;
    reader_init(&reader, request->tail.data, request->tail.bytes);
    install->from.bytes = reader_u16(&reader);
    install->from.data = reader_take(&reader, install->from.bytes);
    install->to.bytes = reader_u16(&reader);
    install->to.data = reader_take(&reader, install->to.bytes);
    if (!reader_ok(&reader) || !is_bound(install->group, install->from) ||
        !is_bound(install->group, install->to))
        return -ERR_CORRUPT_WIRE;
    install->pairs = reader;
    install->payload = request->payload;
    return 0;
}

static bool is_current(const struct install *install)
{
    return install->group->scanning && install->group->jump_count == install->jump_count;
}

/* Delete some of what we have in a range. 1: there may be more; 0: none left. -ERR_GAP: there may
 * be more, but it takes long; the primary sends the chunk again, and then we go on. */
static may_yield int drop_some(const struct install *install, struct group_wipe *wipe)
{
    int more = group_wipe_some(install->group, wipe);
    fiber_yield();
    return more > 0 && env_now_ns() >= install->answer_ns ? -ERR_GAP : more;
}

/* Everything we have in the range goes. The primary may have few rows where we have very many,
 * so that takes batches of its own.
 *
 * With the first chunk, all of the old copy goes. A row of it that lies behind a chunk might reach
 * into the chunk: then a record that cuts this row would put the rest over what was installed. */
static may_yield int drop_range(const struct install *install)
{
    struct group *group = install->group;
    struct group_wipe wipe;
    int more = PLANT(GROUP_SCAN_KEEPS_ROWS) ? 0 : 1;
    const bool first = install->from.bytes == 5;
    uint8_t end[5];
    be32_store(end, group->id);
    end[4] = SCAN_END_TABLE;
    group_wipe_init(&wipe, install->from, first ? slice_of(end, sizeof end) : install->to);
    while (more > 0 && is_current(install))
        more = drop_some(install, &wipe);
    return MIN(more, 0);
}

/* The lengths are checked by reader_ok. */
static struct install_pair read_pair(struct reader *pairs, struct slice *ret_key,
                                     struct slice *ret_value)
{
    struct install_pair pair;
    reader_copy(pairs, &pair, sizeof pair);
    *ret_key = (struct slice){reader_take(pairs, pair.key_bytes), pair.key_bytes};
    *ret_value = (struct slice){reader_take(pairs, pair.value_bytes), pair.value_bytes};
    return pair;
}

static void commit(struct group *group, struct store_batch *batch)
{
    group_state_installed(group, batch);
    group->last_lsn = store_commit(host_store(group->host), batch);
    group->bytes += batch->extent_bytes;
}

/* What earlier chunks have brought must not go with a row of this one's range. */
static may_yield int keep_before(const struct install *install, uint32_t pair_count)
{
    struct group *group = install->group;
    struct reader pairs = install->pairs;
    struct slice key = {0}, value = {0};
    struct store_batch batch;
    if (pair_count > 0)
        (void)read_pair(&pairs, &key, &value);
    if (!reader_ok(&pairs))
        return -ERR_CORRUPT_WIRE;
    const struct slice last = slice_of(install->from.data, install->from.bytes - 1);
    store_batch_init(&batch);
    const int result =
        group_ops(group)->keep(group_context(group), group, last, key, value, &batch);
    if (result == 0 && batch.count > 0 && is_current(install))
        commit(group, &batch);
    store_batch_fini(&batch);
    return result;
}

static int take_pair(struct install *install, struct store_batch *batch, uint32_t *data_offset,
                     struct slice *ret_key)
{
    struct group *group = install->group;
    struct slice key, value;
    uint8_t copy[STORE_VALUE_MAX];
    const struct install_pair pair = read_pair(&install->pairs, &key, &value);
    uint32_t blocks = pair.data_bytes / STORE_BLOCK_BYTES;
    if (!reader_ok(&install->pairs) || key.bytes > STORE_KEY_MAX || value.bytes > STORE_VALUE_MAX ||
        slice_compare(key, install->from) < 0 || slice_compare(key, install->to) >= 0 ||
        pair.data_bytes % STORE_BLOCK_BYTES || blocks > STORE_EXTENT_BLOCKS_MAX ||
        pair.data_bytes > install->payload.bytes - *data_offset)
        return -ERR_CORRUPT_WIRE;
    memcpy(copy, value.data, value.bytes);
    struct store_extent extent;
    bool has_extent = group_ops(group)->extent_of(group_context(group), key, value, &extent);
    bool has_data = has_extent && extent.block != 0;
    if (blocks != (has_data ? extent.blocks : 0))
        return -ERR_CORRUPT_WIRE;
    if (has_data) {
        const struct buf_slice data = {install->payload.buf, install->payload.offset + *data_offset,
                                       pair.data_bytes};
        int result = store_extent_write(host_store(group->host), data, blocks, &extent);
        if (result < 0)
            return result;
        group_ops(group)->rebase(group_context(group), key, copy, value.bytes, extent);
        *data_offset += pair.data_bytes;
    }
    if (has_extent)
        store_batch_extent_add(batch, extent, key);
    store_batch_put(batch, key, slice_of(copy, value.bytes));
    *ret_key = key;
    return 0;
}

/* How much room the chunk's rows have been promised, which comes without data. */
static uint64_t promised_bytes(const struct install *install, uint32_t pair_count)
{
    struct group *group = install->group;
    struct reader pairs = install->pairs;
    uint64_t blocks = 0;
    for (uint32_t i = 0; i < pair_count && reader_ok(&pairs); i++) {
        struct slice key, value;
        struct store_extent extent;
        const struct install_pair pair = read_pair(&pairs, &key, &value);
        if (reader_ok(&pairs) && pair.data_bytes == 0 &&
            group_ops(group)->extent_of(group_context(group), key, value, &extent))
            blocks += extent.blocks;
    }
    return blocks * STORE_BLOCK_BYTES;
}

static may_yield int ask_room(const struct install *install, uint64_t promised)
{
    struct store *store = host_store(install->group->host);
    struct store_space space;
    store_space(store, &space);
    return space.free_bytes < promised ? -ERR_NO_SPACE
                                       : store_reserve(store, install->payload.bytes, STORE_GROWS);
}

static may_yield int install_run(struct install *install, uint32_t pair_count)
{
    struct group *group = install->group;
    struct store_batch batch;
    uint32_t data_offset = 0;
    struct slice last = {0};
    install->answer_ns = env_now_ns() + DROP_MAX_NS;
    int result = group_ops(group)->keep ? keep_before(install, pair_count) : 0;
    if (result == 0)
        result = drop_range(install);
    if (result == 0)
        result = ask_room(install, promised_bytes(install, pair_count));
    if (result < 0)
        return result;
    store_batch_init(&batch);
    if (group_ops(group)->hold)
        group_ops(group)->hold(group_context(group), group, true);
    for (uint32_t i = 0; i < pair_count && result == 0; i++)
        result = take_pair(install, &batch, &data_offset, &last);
    if (result == 0 && pair_count > 0 && group_ops(group)->trim && !PLANT(GROUP_SCAN_UNTRIMMED))
        result = group_ops(group)->trim(group_context(group), group, last, &batch);
    if (result == 0 && !is_current(install))
        result = -ERR_WRONG_EPOCH;
    if (result == 0)
        commit(group, &batch);
    else
        store_batch_drop_extents(host_store(group->host), &batch);
    if (group_ops(group)->hold)
        group_ops(group)->hold(group_context(group), group, false);
    store_batch_fini(&batch);
    return result;
}

/* Apply everything up to as_of first. 0, -ERR_GAP: not all of it is here; -ERR_WRONG_EPOCH. */
static may_yield int apply_to(struct group *group, uint64_t as_of)
{
    uint32_t epoch = group->epoch;
    if (as_of > group_last(group))
        return -ERR_GAP;
    group->commit_seq = MAX(group->commit_seq, as_of);
    group->apply_limit = MAX(group->apply_limit, as_of);
    group_apply_kick(group);
    while (group->epoch == epoch && !group->halted_seq &&
           (group->applied_seq < as_of || group->applying))
        (void)waitq_wait(&group->state_waitq, env_now_ns() + NS_PER_S);
    return group->epoch == epoch && !group->halted_seq ? 0 : -ERR_WRONG_EPOCH;
}

/* A chunk may come twice (its answer was late), even after later ones, or from an earlier scan, or
 * before the one before it. 1: it is the next one; 0: it is in already; -ERR_GAP: it is not its
 * turn; -ERR_WRONG_EPOCH: it is of no use any more. */
static int chunk_order(const struct install *install, const struct wire_install_req *body)
{
    const struct group *group = install->group;
    struct slice next = slice_of(group->install_next, group->install_next_bytes);
    if (!is_current(install) || body->as_of_seq < group->applied_seq)
        return -ERR_WRONG_EPOCH;
    int order = slice_compare(install->from, next);
    return order == 0 ? 1 : order < 0 ? 0 : -ERR_GAP;
}

static may_yield int install_chunk(struct install *install, const struct wire_install_req *body)
{
    struct group *group = install->group;
    int result = apply_to(group, body->as_of_seq);
    if (result == 0)
        result = install_run(install, body->pair_count);
    if (result < 0)
        return result;
    memcpy(group->install_next, install->to.data, install->to.bytes);
    group->install_next_bytes = install->to.bytes;
    group->install_ns = env_now_ns();
    if (body->last) {
        group->scanning = false;
        group->apply_limit = UINT64_MAX;
        group_state_set_valid(group, true);
        group_apply_kick(group);
        waitq_wake_all(&group->state_waitq); /* the next scan may begin (join.c) */
    }
    return 0;
}

void serve_install(void *service, struct rpc_request *request)
{
    const struct wire_install_req *body = request->body;
    struct install install = {0};
    struct group *group = install.group = request_of_primary(service, request);
    if (!group)
        return;
    if (group->role != ROLE_JOINING || !group->scanning) {
        rpc_reply_status(request, -ERR_WRONG_EPOCH);
        return;
    }
    group->install_ns = env_now_ns();
    install.jump_count = group->jump_count;
    int result = parse(&install, request);
    fiber_mutex_lock(&group->install_mutex);
    if (result == 0)
        result = chunk_order(&install, body);
    if (result == 1) {
        result = install_chunk(&install, body);
        if (result == 0)
            group->catch_up_done_bytes += request->payload.bytes + request->tail.bytes;
    }
    fiber_mutex_unlock(&group->install_mutex);
    const struct wire_install_rep reply = {0};
    rpc_reply(request, result, &reply, (struct slice){0}, (struct buf_slice){0});
}
