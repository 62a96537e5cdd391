/* SPDX-License-Identifier: MIT */
/* Which files rest.
 *
 * Data groups know no times. They ask the groups of the inodes how long ago each file was changed,
 * as they do about lost files (lost.c). What has rested for as long as its volume wants gets shared
 * blocks, and can be packed then.
 *
 * On a target that gets full, files need not rest for so long, because packs make room. With an
 * eighth free, they rest as their volume says; with nothing, for a minute. What changes all the
 * time is never packed, unless its volume has a bucket and flash is nearly full (tier_policy.c).
 *
 * Only files that have blocks of their own in this group are asked for. So what has been packed is
 * not asked for again. What is too young is, but only some times until it has rested. */
#include "base/log.h"
#include "base/mem.h"
#include "data/lost.h"
#include "data/packer.h"
#include "data/tier.h"

#define REST_NS (5 * NS_PER_MS) /* after each question: programs come first */
#define LONG_NS (5 * NS_PER_S)  /* then what is lost is made anew first, and the rest comes later */
enum {
    ASKS = 8,       /* within the time that files have to rest */
    ROOMY_PART = 8, /* of the target, which is free: then there is no hurry */
    HURRY_S = 60,
};

uint64_t data_rest_s(const struct data_service *service, uint32_t after_s)
{
    struct store_space space;
    store_space(service->store, &space);
    const uint64_t enough = space.size_bytes / ROOMY_PART / MIB + 1;
    const uint64_t free = MIN(group_free_bytes(service->store) / MIB, enough);
    return after_s <= HURRY_S ? after_s : HURRY_S + (after_s - HURRY_S) * free / enough;
}

/* A walk over the files of a group. */
struct rest_walk {
    struct data_service *service;
    struct data_group *dg;
    struct group *group;
    struct data_key from;
    uint32_t rows; /* passed */
    bool waits;    /* some have not rested for long enough */
};

/* The next files with blocks of their own whose volumes pack. Returns how many; 0: there are no
 * more. */
static may_yield int next_files(struct rest_walk *walk, struct file_id *files)
{
    const struct file_id last = {.ino = UINT64_MAX, .volume = DATA_VOLUME_HOLDS - 1};
    const struct data_key end = data_key_end(walk->dg->id, last);
    struct store_iter *iter = data_iter_take(walk->service, walk->service->store);
    struct map_pack_policy policy;
    struct slice key, value;
    struct data_row row;
    int count = 0, result = 0;
    store_iter_seek(iter, data_key_slice(&walk->from));
    while (count < FILES_ASKED_MAX &&
           (result = data_iter_next(iter, &end, &walk->rows, &key, &value)) == 1) {
        const struct map_view *view = map_client_view(walk->service->asker.map);
        if (data_row_parse(key, value, &row) < 0)
            continue; /* fsck tells */
        memcpy(walk->from.bytes, key.data, sizeof walk->from.bytes);
        const bool packs =
            map_view_volume_packs(view, row.file.volume, &policy) && data_pack_gains(&policy);
        if (packs && !row.crcs)
            continue;
        if (packs)
            files[count++] = row.file;
        walk->from = data_key_end(walk->dg->id, row.file);
        store_iter_seek(iter, data_key_slice(&walk->from));
    }
    data_iter_give(walk->service, iter);
    return result < 0 ? result : count;
}

/* The object of the file, from index on, that has blocks of its own. 1, or 0: none has. */
static may_yield int next_object(const struct rest_walk *walk, struct file_id file, uint32_t *index)
{
    const struct data_key from = data_key_make(walk->dg->id, file, data_position(*index, 0));
    const struct data_key end = data_key_end(walk->dg->id, file);
    struct store_iter *iter = data_iter_take(walk->service, walk->service->store);
    struct slice key;
    struct data_row row = {0};
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &end, &key, &row)) == 1) {
        if (row.crcs)
            break;
    }
    data_iter_give(walk->service, iter);
    *index = (uint32_t)(row.first / DATA_OBJECT_BLOCKS);
    return result < 0 ? result : row.crcs != NULL;
}

/* What the object of the file has of its own becomes shared blocks. ended: as in the record. */
static may_yield int freeze_object(struct rest_walk *walk, struct file_id file, uint32_t index,
                                   uint32_t ended)
{
    const uint64_t first = data_position(index, 0), end = first + DATA_OBJECT_BLOCKS;
    struct data_change change =
        data_change_own(walk->service, walk->group, group_epoch(walk->group));
    change.file = file;
    change.ended = ended;
    int result = store_reserve(walk->service->store, 0, STORE_FREES);
    if (result < 0)
        return result;
    if (map_client_view(walk->service->asker.map)->header->bucket_count > 0 &&
        data_lock_is_taken(walk->dg, file.ino)) {
        walk->waits = true; /* the writer may be waiting for a bucket (B5 in tier.c) */
        return 0;
    }
    data_lock_take(walk->dg, &change.lock, file.ino, first, end);
    result = data_append_range(&change, DISK_DATA_FREEZE, first, end, 0);
    data_lock_give(walk->dg, &change.lock);
    return result;
}

static may_yield int freeze(struct rest_walk *walk, struct file_id file)
{
    uint32_t index = 0;
    int result;
    while ((result = next_object(walk, file, &index)) == 1) {
        result = freeze_object(walk, file, index, 0);
        if (result < 0 || ++index == 0)
            break;
    }
    return MIN(result, 0);
}

/* ---- what only snapshots see ----------------------------------------------------------------- */

/* Never changes. But nobody knows since when it rests, and much of it goes soon, with its snapshot.
 * A row says which snapshot was the last one to see it. When a later one has been there for as long
 * as files have to rest, the row has rested, too. No more rows of that kind come then, unless the
 * later snapshots are removed. */

/* What is remembered of the volume, from now on if it was not. */
static struct data_aged *aged_of(struct data_keeping *keeping, uint32_t volume, uint32_t newest)
{
    for (uint32_t i = 0; i < keeping->aged_count; i++) {
        if (keeping->aged[i].volume == volume)
            return &keeping->aged[i];
    }
    const uint32_t count = ++keeping->aged_count;
    keeping->aged = mem_realloc(keeping->aged, count * sizeof keeping->aged[0]);
    keeping->aged[count - 1] = (struct data_aged){volume, newest, env_now_ns()};
    return &keeping->aged[count - 1];
}

/* The next row from *from on that has blocks of its own, and that no snapshot from `newest` on
 * sees. 1, and *from is behind what the same record freezes; or 0: there is none. */
static may_yield int next_past(const struct rest_walk *walk, uint32_t newest,
                               const struct data_key *end, struct data_key *from,
                               struct data_row *ret_row)
{
    struct store_iter *iter = data_iter_take(walk->service, walk->service->store);
    struct slice key, value;
    bool found = false;
    uint32_t rows = 0;
    int result = 0;
    store_iter_seek(iter, data_key_slice(from));
    while (!found && (result = data_iter_next(iter, end, &rows, &key, &value)) == 1) {
        if (data_row_parse(key, value, ret_row) < 0)
            continue; /* fsck tells */
        found = ret_row->crcs && ret_row->ended < newest;
    }
    data_iter_give(walk->service, iter);
    if (found)
        *from = data_past_key(walk->dg->id, ret_row->file,
                              round_down(ret_row->first, (uint64_t)DATA_OBJECT_BLOCKS),
                              ret_row->ended + 1);
    return result < 0 ? result : found;
}

static may_yield int freeze_past(struct rest_walk *walk, uint32_t volume, uint32_t newest)
{
    const struct data_key end =
        data_past_key(walk->dg->id, (struct file_id){.volume = volume + 1}, 0, 0);
    struct data_key from = data_past_key(walk->dg->id, (struct file_id){.volume = volume}, 0, 0);
    struct data_row row;
    int result;
    while ((result = next_past(walk, newest, &end, &from, &row)) == 1) {
        result =
            freeze_object(walk, row.file, (uint32_t)(row.first / DATA_OBJECT_BLOCKS), row.ended);
        if (result < 0)
            break;
    }
    return result;
}

/* All volumes that have snapshots here. */
static may_yield int look_at_past(struct rest_walk *walk)
{
    struct data_keeping *keeping = &walk->dg->keeping;
    int result = 0;
    for (uint32_t i = 0; i < walk->dg->snapshots.count && result == 0; i++) {
        const uint32_t volume = walk->dg->snapshots.all[i].volume;
        const uint32_t newest = snapshots_newest(&walk->dg->snapshots, volume);
        const struct map_view *view = map_client_view(walk->service->asker.map);
        struct map_pack_policy policy;
        if (walk->dg->snapshots.all[i].number != newest ||
            !map_view_volume_packs(view, volume, &policy) || !data_pack_gains(&policy))
            continue;
        const struct data_aged aged = *aged_of(keeping, volume, newest);
        walk->waits = true;
        if (env_now_ns() < aged.since_ns + data_rest_s(walk->service, policy.after_s) * NS_PER_S)
            continue;
        result = freeze_past(walk, volume, aged.newest);
        if (result == 0)
            *aged_of(keeping, volume, newest) = (struct data_aged){volume, newest, env_now_ns()};
    }
    return result;
}

/* ---- all ------------------------------------------------------------------------------------- */

uint64_t data_rest_pause_ns(const struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    struct map_pack_policy policy;
    uint32_t least_s = UINT32_MAX;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        if (map_view_volume_packs(view, view->volumes[i].id, &policy))
            least_s = MIN(least_s, policy.after_s);
    }
    return data_rest_s(service, least_s) * NS_PER_S / ASKS;
}

int data_rest_look(struct data_service *service, struct data_group *dg, struct group *group)
{
    struct data_rest *rest = &dg->keeping.rest;
    struct rest_walk walk = {.service = service,
                             .dg = dg,
                             .group = group,
                             .waits = rest->stopped && rest->waits,
                             .from = rest->stopped ? rest->from
                                                   : data_key_make(dg->id, (struct file_id){0}, 0)};
    if (dg->keeping.rests_ns != 0 &&
        env_now_ns() < dg->keeping.rests_ns + data_rest_pause_ns(service))
        return 1;
    struct file_id *files = mem_alloc(FILES_ASKED_MAX * sizeof files[0]);
    uint32_t *rests = mem_alloc(FILES_ASKED_MAX * sizeof rests[0]);
    const uint64_t late_ns = env_now_ns() + LONG_NS;
    int result = 1;
    while (env_now_ns() < late_ns && (result = next_files(&walk, files)) > 0) {
        const uint32_t count = (uint32_t)result;
        result = data_files_ask(service, files, count, rests);
        for (uint32_t i = 0; i < count && result == 0; i++) {
            const struct map_view *view = map_client_view(service->asker.map);
            struct map_pack_policy policy;
            if (!map_view_volume_packs(view, files[i].volume, &policy))
                continue;
            if (rests[i] >= data_rest_s(service, policy.after_s) ||
                data_tier_hurries(service, &policy))
                result = freeze(&walk, files[i]);
            else
                walk.waits = true;
        }
        if (result < 0)
            break;
        result = 1; /* there may be more */
        fiber_sleep(REST_NS);
    }
    *rest = (struct data_rest){result > 0, walk.waits, walk.from};
    if (result == 0)
        result = look_at_past(&walk);
    dg->keeping.rests_ns = walk.waits && !rest->stopped ? env_now_ns() : 0;
    mem_free(rests);
    mem_free(files);
    return result < 0 ? result : rest->stopped ? DATA_REST_MORE : walk.waits;
}
