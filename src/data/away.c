/* SPDX-License-Identifier: MIT */
/* Files that cannot be read for now.
 *
 * Problem. A pack survives the loss of as many hosts as it has cells with parity. If more are away,
 * its files cannot be read until one is back. Nothing is lost, and nobody counts it as a loss. But
 * who waits for such a file must learn why, and what helps.
 *
 * Way. While a target is down, each primary goes through the packs of its groups every few seconds,
 * and counts those of which too many cells are away. The first time it also looks for some files
 * that refer to them. `claudefs status` shows both. It goes on while there are such packs: their
 * device may have been replaced (device replace --accept-loss).
 *
 * Limits. Files that only snapshots see are not named, nor those whose bytes another group holds
 * (far.c): that one tells of its pack. */
#include "data/packed.h"

#include "base/log.h"
#include "base/mem.h"

#define LOOK_NS (2 * NS_PER_S)
enum { IDLE_SHARE = 10, ROWS_MAX = 100000 /* of a group, that are searched for files */ };

static bool is_away(const struct data_service *service, const struct disk_data_pack *pack)
{
    uint32_t away = 0;
    for (uint32_t c = 0; c < data_pack_cells(pack); c++)
        away += !data_target_is_up(service, pack->targets[c]);
    return away > pack->parity && pack->blob.kept == 0;
}

static may_yield int count_packs(struct data_service *service, uint32_t group,
                                 struct data_away *away)
{
    const struct data_key from = data_pack_key(group, 0), end = data_pack_key(group, UINT64_MAX);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct disk_data_pack pack;
    struct slice key, value;
    uint64_t number;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        if (data_pack_parse(key, value, &number, &pack) < 0 || pack.live == 0 ||
            !is_away(service, &pack))
            continue;
        away->packs++;
        away->bytes += pack.live * (uint64_t)DATA_BLOCK_BYTES;
    }
    data_iter_give(service, iter);
    return result;
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Does a file's row refer to blocks of such a pack? 1 or 0. */
static may_yield int row_is_away(struct data_service *service, uint32_t group,
                                 const struct data_row *row)
{
    const struct file_id shared = data_shared_file(data_row_shared(row));
    struct data_found found;
    struct disk_data_pack pack;
    for (uint64_t at = row->first; at < row->end; at = found.row.end) {
        int result = data_look_row(service, group, shared, at, &found);
        if (result <= 0)
            return result;
        if (data_row_pack(&found.row) == 0)
            continue;
        result = data_pack_look(service, group, data_row_pack(&found.row), &pack);
        if (result < 0 || (result == 1 && is_away(service, &pack)))
            return result;
    }
    return 0;
}

static may_yield void add_name(struct data_service *service, uint64_t ino, struct data_away *away)
{
    struct wire_status_file file = {0};
    if (!service->name_fn)
        return;
    service->name_fn(service->name_context, ino, file.name, sizeof file.name);
    for (uint32_t i = 0; i < away->file_count; i++) {
        if (strcmp(away->files[i].name, file.name) == 0)
            return; /* another group has told of it */
    }
    away->files[away->file_count++] = file;
}

static may_yield int name_files(struct data_service *service, uint32_t group,
                                struct data_away *away)
{
    const struct file_id last = {.ino = UINT64_MAX, .volume = DATA_VOLUME_HOLDS - 1};
    const struct data_key end = data_key_end(group, last);
    struct data_key from = data_key_make(group, (struct file_id){0}, 0);
    struct store_iter *iter = store_iter_new(service->store);
    struct slice key, value;
    struct data_row row;
    int result = 0;
    store_iter_seek(iter, data_key_slice(&from));
    for (uint32_t rows = 0; rows < ROWS_MAX && away->file_count < STATUS_FILES_MAX; rows++) {
        result = store_iter_next(iter, data_key_slice(&end), &key, &value);
        if (result <= 0)
            break;
        if (data_row_parse(key, value, &row) < 0 || !data_row_shared(&row))
            continue;
        result = row_is_away(service, group, &row);
        if (result < 0)
            break;
        if (result == 0)
            continue;
        add_name(service, row.file.ino, away);
        from = data_key_end(group, row.file);
        store_iter_seek(iter, data_key_slice(&from));
    }
    store_iter_free(iter);
    return MIN(result, 0);
}

/* ---- all groups ------------------------------------------------------------------------------ */

static may_yield void look(struct data_service *service)
{
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    const bool named = service->away.file_count > 0;
    struct data_away away = {0};
    struct group *group;
    for (uint64_t i = 0; i < count; i++) {
        const struct data_group *dg = container_of(nodes[i], struct data_group, node);
        const uint64_t before = away.packs;
        if (group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, false, &group) < 0)
            continue;
        int result = count_packs(service, dg->id, &away);
        if (result == 0 && away.packs > before && !named)
            result = name_files(service, dg->id, &away);
        if (result < 0)
            log_debug("data-away", "group=%u error=%s effect=\"tried again\"", dg->id,
                      error_name(result));
    }
    mem_free(nodes);
    if (named && away.packs > 0) { /* the names stay */
        service->away.packs = away.packs;
        service->away.bytes = away.bytes;
        return;
    }
    service->away = away;
    if (away.file_count > 0)
        log_warn("data-away",
                 "packs=%llu file=\"%s\" why=\"more servers are down than they have parity\" "
                 "effect=\"reads wait; the data come back with the servers\"",
                 (unsigned long long)away.packs, away.files[0].name);
}

static bool any_is_down(const struct map_view *view)
{
    for (uint32_t i = 0; view && i < view->header->node_count; i++) {
        if (view->nodes[i].state == MAP_NODE_DOWN)
            return true;
    }
    return false;
}

void data_away_fiber(void *arg)
{
    struct data_service *service = arg;
    for (;;) {
        const struct map_view *view = map_client_view(service->asker.map);
        const uint64_t began_ns = env_now_ns();
        if (any_is_down(view) || service->away.packs > 0) {
            const uint32_t hosts_up = view->hosts_up;
            if (service->packs)
                look(service);
            else
                service->away = (struct data_away){0};
            /* A look takes long if names have no primary. A host that returns ends the pause. */
            const uint64_t next_ns = env_now_ns() + (env_now_ns() - began_ns) * IDLE_SHARE;
            do
                fiber_sleep(LOOK_NS);
            while (env_now_ns() < next_ns &&
                   map_client_view(service->asker.map)->hosts_up == hosts_up);
            continue;
        }
        (void)!map_client_wait_newer(service->asker.map, view ? view->header->version : 0, 0);
    }
}
