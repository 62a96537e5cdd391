/* SPDX-License-Identifier: MIT */
/* A snapshot begins or ends in a data group (theory in meta/snapshot.c).
 *
 * It begins with a record of the group's log: what follows in the log comes after the snapshot.
 * Changes wait from that moment until all other groups have such a record, too. */
#include "data/past.h"

#include "format/wire_snapshot.h"

int data_snapshots_load(struct data_service *service, struct data_group *dg)
{
    struct data_key from = data_snapshot_key(dg->id, 0, 0);
    struct data_key end = data_snapshot_key(dg->id, UINT32_MAX, UINT32_MAX);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct snapshots found = {0}; /* a sweep may be under way: it never sees half a set */
    struct snapshot_id id;
    struct slice key, value;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        if (data_snapshot_parse(key, &id) == 0) /* fsck tells */
            snapshots_add(&found, id);
    }
    data_iter_give(service, iter);
    memcpy(found.gone, dg->snapshots.gone, sizeof found.gone); /* by records: members know them */
    found.gone_next = dg->snapshots.gone_next;
    snapshots_fini(result < 0 ? &found : &dg->snapshots);
    if (result == 0)
        dg->snapshots = found;
    return result;
}

void data_snapshots_note(struct data_group *dg, const struct disk_data_record *head,
                         struct store_batch *batch)
{
    const struct snapshot_id id = {head->file.volume, head->newest};
    struct data_key key = data_snapshot_key(dg->id, id.volume, id.number);
    if (head->kind == DISK_DATA_SNAPSHOT) {
        store_batch_put(batch, data_key_slice(&key), (struct slice){0});
        snapshots_add(&dg->snapshots, id);
    } else {
        store_batch_del(batch, data_key_slice(&key));
        snapshots_remove(&dg->snapshots, id);
    }
}

/* A record that the snapshot begins, or is no more. Changes wait from the moment in which it
 * begins. If the record is there, but another primary held the changes, some may have come after
 * it. */
static may_yield int append_note(struct data_service *service, const struct rpc_request *request,
                                 enum disk_data_kind kind)
{
    const struct wire_snapshot_step *step = request->body;
    const struct wire_header *header = request->header;
    const struct snapshot_id id = {step->volume, step->number};
    const struct disk_data_record head = {
        .kind = kind, .file.volume = step->volume, .newest = step->number};
    const struct group_append append = {.kind = GROUP_RECORD_CONTENT,
                                        .payload = slice_of(&head, sizeof head)};
    struct data_group *dg = data_group_of(service, header->group);
    struct group *group;
    uint64_t seq;
    int result;
    do {
        result =
            group_find_serving(service->host, MAP_GROUP_DATA, dg->id, header->epoch, true, &group);
        if (result == 0)
            result = group_wait_room(group);
        if (result == 0 && kind == DISK_DATA_SNAPSHOT &&
            (snapshots_are_gone(&dg->snapshots, id) ||
             (snapshots_have(&dg->snapshots, id) && !snapshot_held_by(&dg->hold, step->attempt)) ||
             !snapshot_hold_begin(&dg->hold, step->attempt, step->hold_ms)))
            return -ERR_CANCELED;
        if (result == 0)
            result = group_append(group, &append, &seq);
    } while (result == -ERR_BUSY);
    return result < 0 ? result : group_wait(group, seq);
}

static may_yield int note(struct data_service *service, const struct rpc_request *request,
                          enum disk_data_kind kind)
{
    struct data_group *dg = data_group_of(service, request->header->group);
    fiber_mutex_lock(&dg->hold.noting);
    int result = append_note(service, request, kind);
    fiber_mutex_unlock(&dg->hold.noting);
    return result;
}

static may_yield int take_step(struct data_service *service, const struct rpc_request *request)
{
    const struct wire_snapshot_step *step = request->body;
    const struct wire_header *header = request->header;
    const struct snapshot_id id = {step->volume, step->number};
    struct data_group *dg = data_group_of(service, header->group);
    struct group *group;
    int result =
        group_find_serving(service->host, MAP_GROUP_DATA, dg->id, header->epoch, true, &group);
    if (result == 0 && (step->attempt == 0 || step->number == 0))
        result = -EINVAL;
    if (result < 0)
        return result;
    switch (step->what) {
    case SNAPSHOT_MARK:
        return note(service, request, DISK_DATA_SNAPSHOT);
    case SNAPSHOT_RELEASE:
        return snapshot_hold_end(&dg->hold, step->attempt);
    case SNAPSHOT_KEEP:
        return snapshots_have(&dg->snapshots, id) ? group_flush(group) : -ERR_CANCELED;
    case SNAPSHOT_FORGET:
        result = note(service, request, DISK_DATA_FORGOTTEN);
        if (result == 0)
            data_past_sweep(service, dg);
        return result < 0 ? result : group_flush(group); /* W7 of meta/snapshot.c */
    default:
        return -EINVAL;
    }
}

void data_serve_snapshot(void *context, struct rpc_request *request)
{
    const struct wire_snapshot_done done = {0};
    int result = take_step(context, request);
    rpc_reply(request, result, result < 0 ? NULL : &done, (struct slice){0}, (struct buf_slice){0});
}
