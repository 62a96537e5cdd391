/* SPDX-License-Identifier: MIT */
/* What this node asks others about cells: targets, to keep, give and delete them; primaries, which
 * of the cells that this node keeps may go.
 *
 * A target that does not answer is the caller's business: he has the bytes made from other cells.
 * So nothing is asked twice here.
 *
 * A cell stays where nobody needs it if its pack was given up, or if a CELL_DROP was lost. So each
 * target names all its cells to the primaries of their groups, soon after its start and then once a
 * day, and deletes those that are to go. A target that is drained asks all the time, and has left
 * when it has no cell. One whose cells move to another device asks each minute, so that it soon has
 * the room. It tells of damaged cells soon, and again with the others until they were put anew. A
 * primary has to say CELL_STAYS of a pack that it is making. */
#include "data/packer.h"

#include "base/crc32c.h"
#include "base/log.h"
#include "base/mem.h"

#define GET_NS      (2 * NS_PER_S)
#define CHANGE_NS   (10 * NS_PER_S) /* may wait for the cleaner */
#define FIRST_NS    (60 * NS_PER_S)
#define AGAIN_NS    (3600 * NS_PER_S) /* after a primary did not answer */
#define DAY_NS      (86400 * NS_PER_S)
#define MINUTE_NS   (60 * NS_PER_S)
#define PATIENCE_NS (10 * NS_PER_S)
#define GATHER_NS   (5 * NS_PER_S)  /* damage rarely comes alone */
#define REST_NS     (5 * NS_PER_MS) /* after each question: programs come first */

/* ---- targets --------------------------------------------------------------------------------- */

bool cell_is_here(const struct data_service *service, uint32_t target)
{
    return rpc_identity(service->rpc)->node == target;
}

int cell_ask_target(struct data_service *service, uint32_t target, struct rpc_call *call)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const struct map_node *node = view ? map_view_node(view, target) : NULL;
    struct net_addr addr;
    if (!node)
        return -ESRCH;
    if (node->state == MAP_NODE_DOWN)
        return -ERR_CONN_REFUSED; /* its host may be too far gone to say so */
    map_node_addr(node, &addr);
    return rpc_call(service->rpc, &addr, call);
}

int cell_put(struct data_service *service, uint32_t target, const struct cell_id *id,
             uint32_t first, struct buf_slice data, const uint32_t *crcs)
{
    const uint32_t blocks = data.bytes / DATA_BLOCK_BYTES;
    const struct wire_cell_put_req body = {.cell = {.id = *id, .first = first, .blocks = blocks}};
    uint32_t made[DATA_WRITE_BLOCKS_MAX];
    assert(cell_names_blocks(&body.cell) && data.bytes % DATA_BLOCK_BYTES == 0);
    for (uint32_t i = 0; i < blocks && !crcs; i++)
        made[i] = crc32c(0, buf_slice_data(&data) + (size_t)i * DATA_BLOCK_BYTES, DATA_BLOCK_BYTES);
    crcs = crcs ? crcs : made;
    if (cell_is_here(service, target))
        return cell_keep(service, &body.cell, data, crcs);
    struct rpc_call call = {.type = RPC_CELL_PUT,
                            .body = &body,
                            .tail = {slice_of(crcs, blocks * sizeof crcs[0])},
                            .payload = data,
                            .deadline_ns = env_now_ns() + CHANGE_NS};
    int result = cell_ask_target(service, target, &call);
    rpc_call_fini(&call);
    return MIN(result, 0);
}

int cell_take_blocks(const struct rpc_call *call, uint32_t blocks, void *data)
{
    struct wire_cell_rep reply;
    struct slice crcs;
    if (!rpc_reply_body(call, &reply, sizeof reply, &crcs) ||
        crcs.bytes != blocks * sizeof(uint32_t) ||
        call->reply->payload_bytes != blocks * DATA_BLOCK_BYTES)
        return -ERR_CORRUPT_WIRE;
    memcpy(data, call->reply->payload->data, call->reply->payload_bytes);
    return cell_is_intact(data, crcs.data, blocks) ? 0 : -ERR_CORRUPT_DATA;
}

int cell_get(struct data_service *service, uint32_t target, const struct cell_id *id,
             uint32_t first, uint32_t blocks, void *data)
{
    const struct wire_cell_get_req body = {.cell = {.id = *id, .first = first, .blocks = blocks}};
    assert(cell_names_blocks(&body.cell));
    if (cell_is_here(service, target)) {
        struct data_io *io = data_io_take(service);
        io->data = data;
        int result = cell_read(service, &body.cell, io);
        data_io_give(service, io);
        return result;
    }
    struct rpc_call call = {
        .type = RPC_CELL_GET, .body = &body, .deadline_ns = env_now_ns() + GET_NS};
    int result = cell_ask_target(service, target, &call);
    if (result >= 0)
        result = cell_take_blocks(&call, blocks, data);
    rpc_call_fini(&call);
    return MIN(result, 0);
}

int cell_drop(struct data_service *service, uint32_t target, const struct cell_id *id)
{
    const struct wire_cell_drop_req body = {.cell.id = *id};
    if (cell_is_here(service, target))
        return cell_delete(service, cell_file(id));
    struct rpc_call call = {
        .type = RPC_CELL_DROP, .body = &body, .deadline_ns = env_now_ns() + CHANGE_NS};
    int result = cell_ask_target(service, target, &call);
    rpc_call_fini(&call);
    return MIN(result, 0);
}

int cell_look(struct data_service *service, uint32_t target, const struct cell_sought *sought,
              uint32_t count, uint8_t *ret_there)
{
    const struct wire_cell_look_req body = {0};
    struct wire_cell_look_rep reply;
    struct slice there;
    int result = 0;
    assert(count <= CELLS_ASKED_MAX);
    if (cell_is_here(service, target)) {
        for (uint32_t i = 0; i < count && result >= 0; i++) {
            result = cell_is_whole(service, &sought[i]);
            ret_there[i] = result == 1;
        }
        return MIN(result, 0);
    }
    struct rpc_call call = {.type = RPC_CELL_LOOK,
                            .body = &body,
                            .tail = {slice_of(sought, count * sizeof sought[0])},
                            .deadline_ns = env_now_ns() + CHANGE_NS};
    result = cell_ask_target(service, target, &call);
    if (result >= 0 &&
        (!rpc_reply_body(&call, &reply, sizeof reply, &there) || there.bytes != count))
        result = -ERR_CORRUPT_WIRE;
    if (result >= 0)
        memcpy(ret_there, there.data, count);
    rpc_call_fini(&call);
    return MIN(result, 0);
}

/* ---- primaries ------------------------------------------------------------------------------- */

/* Do what the primary has said of each cell that it was told of. */
static may_yield int obey(struct data_service *service, const struct file_id *files,
                          const struct cell_held *held, const uint32_t *puts, struct slice fates)
{
    struct cells *cells = service->cells;
    const uint8_t *fate = fates.data;
    uint32_t gone = 0;
    int result = 0;
    for (uint32_t i = 0; i < fates.bytes && result == 0; i++) {
        struct cell_damage *damage = cell_damage_find(cells, files[i]);
        if (damage && held[i].damaged)
            damage->told = true;
        if (fate[i] != CELL_GOES || *cell_puts(cells, files[i]) != puts[i]) /* C5 */
            continue;
        cells->leaving = files[i];
        result = cell_delete(service, files[i]);
        cells->leaving = (struct file_id){0};
        gone += result == 0;
    }
    if (gone > 0)
        log_info("data-cells-gone", "cells=%u group=%u why=\"no pack has them\"", gone,
                 files[0].volume);
    return result;
}

/* Name cells of one group to its primary. */
static may_yield int ask_primary(struct data_service *service, const struct file_id *files,
                                 uint32_t count)
{
    const struct wire_cells_req body = {.target = rpc_identity(service->rpc)->node};
    struct cell_held held[CELLS_ASKED_MAX];
    uint32_t puts[CELLS_ASKED_MAX];
    struct wire_cells_rep reply;
    struct slice fates;
    assert(count > 0 && count <= CELLS_ASKED_MAX);
    fiber_mutex_lock(&service->cells->asking);
    for (uint32_t i = 0; i < count; i++) {
        const struct cell_id id = cell_of_file(files[i]);
        puts[i] = *cell_puts(service->cells, files[i]);
        held[i] = (struct cell_held){id.pack, id.cell,
                                     cell_damage_find(service->cells, files[i]) != NULL};
    }
    struct map_ask ask = {
        .type = RPC_CELLS,
        .route = MAP_ROUTE_GROUP,
        .group = files[0].volume,
        .body = &body,
        .tail = {slice_of(held, count * sizeof held[0])},
        .deadline_ns = env_now_ns() + PATIENCE_NS,
    };
    int result = map_ask(&service->asker, &ask);
    if (result >= 0 &&
        (!rpc_reply_body(&ask.rpc, &reply, sizeof reply, &fates) || fates.bytes != count))
        result = -ERR_CORRUPT_WIRE;
    if (result >= 0)
        result = obey(service, files, held, puts, fates);
    fiber_mutex_unlock(&service->cells->asking);
    map_ask_fini(&ask);
    return result;
}

/* All cells of this node. An error of one group does not keep it from asking the others. */
static may_yield int ask_about_all(struct data_service *service)
{
    struct file_id *files = mem_alloc(CELLS_ASKED_MAX * sizeof files[0]);
    struct data_key from = data_key_make(DATA_GROUP_CELLS, (struct file_id){0}, 0);
    int count, result = 0;
    while ((count = data_look_files(service, &from, files, CELLS_ASKED_MAX)) > 0) {
        for (int i = 0, end; i < count; i = end) {
            for (end = i + 1; end < count && files[end].volume == files[i].volume;)
                end++;
            int asked = ask_primary(service, files + i, (uint32_t)(end - i));
            result = asked < 0 ? asked : result;
            fiber_sleep(REST_NS);
        }
    }
    mem_free(files);
    return count < 0 ? count : result;
}

/* The next damaged cell, from *index on, that its primary does not know of. */
static const struct cell_damage *next_untold(const struct cells *cells, uint32_t *index)
{
    while (*index < cells->damaged_count) {
        const struct cell_damage *damage = &cells->damaged[(*index)++];
        if (!damage->told)
            return damage;
    }
    return NULL;
}

bool cell_damage_is_untold(const struct data_service *service)
{
    uint32_t index = 0;
    return next_untold(service->cells, &index) != NULL;
}

static may_yield void ask_about_damaged(struct data_service *service)
{
    const struct cell_damage *damage;
    uint32_t index = 0;
    while ((damage = next_untold(service->cells, &index)) != NULL) {
        const struct file_id file = damage->file;
        (void)ask_primary(service, &file, 1); /* if it fails, the cell stays untold */
    }
}

/* Do its cells belong on another device? */
static bool moves(struct data_service *service)
{
    if (map_client_view(service->asker.map))
        data_cells_look(service);
    return service->better[rpc_identity(service->rpc)->node] != 0;
}

void cell_ask_fiber(void *arg)
{
    struct data_service *service = arg;
    struct cells *cells = service->cells;
    uint64_t next_ns = env_now_ns() + FIRST_NS;
    for (;;) {
        if (!cell_damage_is_untold(service) && env_now_ns() < next_ns)
            (void)waitq_wait(&cells->found, MIN(next_ns, env_now_ns() + MINUTE_NS));
        fiber_sleep(GATHER_NS);
        ask_about_damaged(service);
        if (env_now_ns() >= next_ns || moves(service))
            next_ns = env_now_ns() + (ask_about_all(service) < 0 ? AGAIN_NS : DAY_NS);
    }
}

/* ---- a target that is drained ---------------------------------------------------------------- */

/* Is it to have no cells? */
static bool leaves(const struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const struct map_node *node =
        view ? map_view_node(view, rpc_identity(service->rpc)->node) : NULL;
    return node && node->intent != MAP_NODE_KEEP;
}

static may_yield int count_cells(struct data_service *service, uint64_t *ret_count)
{
    struct file_id *files = mem_alloc(CELLS_ASKED_MAX * sizeof files[0]);
    struct data_key from = data_key_make(DATA_GROUP_CELLS, (struct file_id){0}, 0);
    uint64_t total = 0;
    int count;
    while ((count = data_look_files(service, &from, files, CELLS_ASKED_MAX)) > 0)
        total += (uint64_t)count;
    mem_free(files);
    if (count == 0)
        *ret_count = total;
    return count;
}

void cell_leave_fiber(void *arg)
{
    struct data_service *service = arg;
    struct cells *cells = service->cells;
    for (;;) {
        const struct map_view *view = map_client_view(service->asker.map);
        if (!leaves(service)) {
            cells->counted = false;
            (void)!map_client_wait_newer(service->asker.map, view ? view->header->version : 0, 0);
            continue;
        }
        (void)!ask_about_all(service); /* what nobody has decided stays, and counts */
        const uint64_t ended = cells->puts_ended;
        const int result = count_cells(service, &cells->left);
        cells->counted = result == 0 && (cells->left > 0 || cells->puts_begun == ended); /* C6 */
        fiber_sleep(GATHER_NS);
    }
}

bool cell_target_has_left(const struct data_service *service)
{
    return leaves(service) && data_service_cells_left(service) == 0;
}

uint64_t data_service_cells_left(const struct data_service *service)
{
    if (!leaves(service))
        return 0;
    return service->cells->counted ? service->cells->left : 1;
}
