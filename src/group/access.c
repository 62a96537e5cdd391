/* SPDX-License-Identifier: MIT */
/* The content's way in on the primary: find the group, read applied + prepared state, append. */
#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"
#include "group/group_internal.h"

int group_find_serving(struct group_host *host, enum map_group_kind kind, uint32_t id,
                       uint32_t epoch, bool for_write, struct group **ret_group)
{
    struct group *group = group_find(host, id);
    bool is_primary = group && group_is_primary(group); /* else it may not know its kind yet */
    if (is_primary && group->kind != kind && !PLANT(GROUP_KIND_IGNORED)) /* I11 */
        return -EINVAL;
    if (!is_primary) {
        if (host->map && group && epoch > group->epoch)
            map_client_poke(host->map);
        return -ERR_NOT_PRIMARY;
    }
    if (epoch && epoch != group->epoch) {
        if (epoch > group->epoch)
            map_client_poke(host->map);
        return -ERR_WRONG_EPOCH;
    }
    if (!map_lease_valid(host->lease) && !PLANT(GROUP_LEASE_IGNORED)) /* I3 */
        return -ERR_NO_LEASE;
    if (group->role != ROLE_PRIMARY)
        return -ERR_RECOVERING;
    if (for_write && group->in_sync_count < host->min_in_sync)
        return -ERR_NO_QUORUM;
    *ret_group = group;
    return 0;
}

int group_admit(const struct group_host *host, const struct map_sender *sender)
{
    return host->map ? map_client_admit(host->map, sender) : 0;
}

int group_check_object(const struct group_host *host, uint32_t group, struct file_id file,
                       uint32_t index)
{
    const struct map_view *view = host->map ? map_client_view(host->map) : NULL;
    if (!view)
        return -ERR_NOT_PRIMARY;
    const struct map_group *known = map_view_group(view, group);
    if (!known || known->kind != MAP_GROUP_DATA)
        return known ? -EINVAL : -ERR_NOT_PRIMARY; /* it may be new */
    file.copies = known->copies;                   /* whatever the client goes by */
    return map_view_of_object(view, file, index)->id == group ? 0 : -EINVAL;
}

uint64_t group_regained_ns(const struct group_host *host)
{
    return map_lease_valid(host->lease) ? map_lease_regained_ns(host->lease) : UINT64_MAX;
}

uint64_t group_wall_ns(const struct group *group)
{
    return map_lease_wall_ns(group->host->lease);
}

uint32_t group_id(const struct group *group)
{
    return group->id;
}
enum map_group_kind group_kind(const struct group *group)
{
    return group->kind;
}
uint32_t group_epoch(const struct group *group)
{
    return group->epoch;
}
void *group_user(const struct group *group)
{
    return group->user;
}
void group_set_user(struct group *group, void *user)
{
    group->user = user;
}
struct log_position group_end(const struct group *group)
{
    const struct group_record *last = log_at(&group->log, group_last(group));
    return (struct log_position){.seq = group_last(group),
                                 .epoch = last ? last->epoch : group->applied_epoch};
}

uint32_t group_peers(const struct group *group, struct net_addr *peers, uint32_t max)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->member_count && count < max; i++) {
        if (group->members[i].state == MAP_MEMBER_IN_SYNC)
            peers[count++] = group->members[i].addr;
    }
    return count;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Another try would wait for the device again, and a busy group would never let the reader go. */
static bool is_unreadable(int result)
{
    return result == -ERR_CORRUPT_DISK || result == -EIO;
}

/* The store gives a row as it was before a wait. That is still the row if no record was applied
 * meanwhile, and none that is prepared has it. A second read finds the cache warm. */
int group_get(struct group *group, struct slice key, void *value, uint32_t capacity,
              uint64_t *seen_seq)
{
    const void *user = group->user;
    const struct overlay_node *node;
    while (!(node = overlay_find(&group->overlay, key))) {
        const uint64_t applied_seq = group->applied_seq, last = group_last(group);
        const int result = store_get(host_store(group->host), key, value, capacity);
        if (group->user != user)
            return -ERR_NOT_PRIMARY;
        const bool is_present = group->applied_seq == applied_seq &&
                                (group_last(group) == last || !overlay_find(&group->overlay, key));
        if (is_present || is_unreadable(result) || PLANT(GROUP_ROW_OLD))
            return result;
    }
    *seen_seq = MAX(*seen_seq, node->seq);
    if (!node->value.data)
        return -ENOENT;
    if (node->value.bytes > capacity)
        return -ERANGE;
    memcpy(value, node->value.data, node->value.bytes);
    return (int)node->value.bytes;
}

enum { ITER_STEPS_AT_ONCE = 1024 };

/* Merges the store's walk with the overlay. The pair fetched from the store stays until it is given
 * out, unless a record was applied meanwhile: the store's walk could miss a row that has moved from
 * the overlay to the store meanwhile, so it starts again at the position.
 *
 * A call waits for the store before it takes a row, and never after. So the row is the present one
 * when the caller gets it. */
struct group_iter {
    struct group *group;
    struct store_iter *store_iter;
    uint64_t applied_seq; /* when the pair was fetched */
    uint32_t steps;
    bool fetched;
    bool used;        /* the pair lies before the position: the walk goes on behind it */
    int fetch_result; /* 1: key and value hold a pair; 0: the store has no more */
    struct slice store_key;
    struct slice store_value;
    uint32_t position_bytes;
    uint8_t position[STORE_KEY_MAX + 1]; /* everything below has been given out */
    uint8_t key[STORE_KEY_MAX];
    uint8_t value[STORE_VALUE_MAX];
};

struct group_iter *group_iter_new(struct group *group)
{
    struct group_iter *iter = mem_alloc(sizeof *iter);
    iter->group = group;
    iter->store_iter = store_iter_new(host_store(group->host));
    iter->steps = 0;
    iter->fetched = false;
    iter->position_bytes = 0;
    return iter;
}

void group_iter_free(struct group_iter *iter)
{
    store_iter_free(iter->store_iter);
    mem_free(iter);
}

void group_iter_seek(struct group_iter *iter, struct slice from)
{
    assert(from.bytes <= STORE_KEY_MAX);
    memcpy(iter->position, from.data, from.bytes);
    iter->position_bytes = from.bytes;
    iter->fetched = false;
}

static struct slice position(const struct group_iter *iter)
{
    return slice_of(iter->position, iter->position_bytes);
}

static may_yield int fetch(struct group_iter *iter, struct slice end)
{
    for (;;) {
        if (!iter->fetched || iter->applied_seq != iter->group->applied_seq) {
            iter->applied_seq = iter->group->applied_seq;
            store_iter_seek(iter->store_iter, position(iter));
        } else if (!iter->used) {
            return iter->fetch_result;
        }
        iter->fetch_result =
            store_iter_next(iter->store_iter, end, &iter->store_key, &iter->store_value);
        iter->fetched = true;
        iter->used = false;
        if (is_unreadable(iter->fetch_result))
            return iter->fetch_result;
    }
}

/* Give out a pair: copied, because the overlay's may go and the store's is the walk's. */
static void give(struct group_iter *iter, struct slice key, struct slice value,
                 struct slice *ret_key, struct slice *ret_value)
{
    memcpy(iter->key, key.data, key.bytes);
    if (value.bytes)
        memcpy(iter->value, value.data, value.bytes);
    *ret_key = slice_of(iter->key, key.bytes);
    *ret_value = slice_of(iter->value, value.bytes);
}

static void advance(struct group_iter *iter, struct slice key)
{
    memmove(iter->position, key.data, key.bytes);
    iter->position[key.bytes] = 0; /* the next possible key */
    iter->position_bytes = key.bytes + 1;
}

int group_iter_next(struct group_iter *iter, struct slice end, struct slice *ret_key,
                    struct slice *ret_value, uint64_t *seen_seq)
{
    const void *user = iter->group->user;
    for (;;) {
        if (++iter->steps % ITER_STEPS_AT_ONCE == 0)
            fiber_yield(); /* a long walk over cached rows would cost the lease */
        int result = fetch(iter, end);
        if (iter->group->user != user)
            return -ERR_NOT_PRIMARY;
        if (result < 0)
            return result;
        /* No yield from here to the end of this round. */
        struct overlay_node *node = overlay_seek(&iter->group->overlay, position(iter));
        if (node && end.bytes && slice_compare(node->key, end) >= 0)
            node = NULL;
        if (!node && result == 0)
            return 0;
        int order = !node ? 1 : result == 0 ? -1 : slice_compare(node->key, iter->store_key);
        iter->used = order >= 0;
        if (order > 0) {
            give(iter, iter->store_key, iter->store_value, ret_key, ret_value);
            advance(iter, *ret_key);
            return 1;
        }
        *seen_seq = MAX(*seen_seq, node->seq);
        bool deleted = !node->value.data;
        if (!deleted)
            give(iter, node->key, node->value, ret_key, ret_value);
        advance(iter, node->key);
        if (!deleted)
            return 1;
    }
}

/* ---- appending ------------------------------------------------------------------------------- */

static bool window_full(const struct group *group)
{
    return group_last(group) - group->applied_seq >= GROUP_WINDOW_RECORDS_MAX ||
           group->window_bytes >= GROUP_WINDOW_BYTES_MAX;
}

/* New data must fit on every member, or one of them would have to leave (I10). Returns a member
 * whose node has no room, or NULL. */
static struct member *member_without_room(struct group *group, bool data)
{
    uint64_t room = data ? GROUP_MEMBER_RESERVE_BYTES : 1;
    for (uint32_t i = 0; i < group->member_count; i++) {
        struct member *member = &group->members[i];
        if (member->counted && member->peer->free_bytes < room)
            return member;
    }
    return NULL;
}

void group_journal(struct group *group, const struct group_record *record)
{
    struct store *store = host_store(group->host);
    uint8_t *scratch = group->host->scratch;
    struct disk_group_record prefix;
    const struct record_form form = record_form_of(record, scratch + sizeof prefix);
    prefix = (struct disk_group_record){.kind = form.kind, .group_kind = group->kind};
    memcpy(scratch, &prefix, sizeof prefix);
    const struct store_log_record row = {
        .group = group->id,
        .epoch = record->epoch,
        .seq = record->seq,
        .payload = slice_of(form.kind == record->kind ? record->disk : scratch,
                            sizeof prefix + form.payload.bytes),
        .extents = record->extents,
        .extent_count = record->extent_count,
    };
    group->last_lsn = store_log_append(store, &row);
}

void group_log_add(struct group *group, struct group_record *record)
{
    group_journal(group, record);
    group->window_bytes += record->data.bytes;
    log_push(&group->log, record);
}

void group_log_cut(struct group *group, uint64_t seq)
{
    assert(seq >= group->applied_seq); /* what is applied is committed */
    if (seq < group->halted_seq)
        group_unhalt(group);
    for (uint64_t i = seq + 1; i <= group_last(group); i++)
        group->window_bytes -= log_at(&group->log, i)->data.bytes;
    (void)store_log_truncate(host_store(group->host), group->id, seq);
    log_truncate(&group->log, seq);
    group->commit_seq = MIN(group->commit_seq, seq);
    group->written_seq = MIN(group->written_seq, seq); /* of what takes their place nothing is */
    group->written_target = MIN(group->written_target, seq);
    group->durable_seq = MIN(group->durable_seq, seq);
}

int group_append(struct group *group, const struct group_append *append, uint64_t *ret_seq)
{
    struct group_host *host = group->host;
    assert(append->extent_count <= GROUP_EXTENTS_MAX);
    assert(append->payload.bytes <= GROUP_PAYLOAD_MAX);
    bool noop = append->kind == GROUP_RECORD_NOOP;
    bool early = group->role == ROLE_RECOVERING && (noop || group->serving_epoch == group->epoch);
    if (group->role != ROLE_PRIMARY && !early)
        return -ERR_NOT_PRIMARY;
    if (!map_lease_valid(host->lease)) /* I3 */
        return -ERR_NO_LEASE;
    if (append->sender && group_admit(host, append->sender) < 0 && !PLANT(GROUP_FENCE_AT_DOOR))
        return -ERR_STALE_MAP; /* F2 in map/fence.c */
    if (group->in_sync_count < host->min_in_sync && !noop)
        return -ERR_NO_QUORUM;
    if (window_full(group) && !noop)
        return -ERR_BUSY;
    if (append->extent_count && !append->replaces && member_without_room(group, true))
        return -ERR_NO_SPACE;
    const struct store_log_record row = {.group = group->id,
                                         .payload = append->payload,
                                         .extents = append->extents,
                                         .extent_count = append->extent_count};
    int result = group_check_record(group, append->kind, &row); /* I11 */
    if (result < 0)
        return result;
    struct group_record *record = record_new(group->kind, append->kind, append->payload);
    record->seq = group_last(group) + 1;
    record->epoch = group->epoch;
    record->extent_count = append->extent_count;
    if (append->extent_count) {
        memcpy(record->extents, append->extents, append->extent_count * sizeof record->extents[0]);
        record->data = append->data;
        buf_get(record->data.buf);
    }
    group_log_add(group, record);
    if (append->kind == GROUP_RECORD_BATCH)
        overlay_add(&group->overlay, record);
    group_send_soon(group);
    *ret_seq = record->seq;
    return 0;
}

uint64_t group_free_bytes(const struct store *store)
{
    struct store_space space;
    store_space(store, &space);
    return space.free_bytes - MIN(space.free_bytes, (uint64_t)GROUP_MEMBER_RESERVE_BYTES); /* I10 */
}

bool group_host_makes_room(struct group_host *host)
{
    host->refused_ns = env_now_ns();
    return map_lease_room(host->lease) & MAP_ROOM_TRASH;
}

bool group_host_refuses(const struct group_host *host)
{
    return host->refused_ns != 0 && env_now_ns() - host->refused_ns < GROUP_REFUSED_NS;
}

uint64_t group_host_free_bytes(const struct group_host *host, const struct map_node *node)
{
    return map_lease_free_bytes(host->lease, node);
}

bool group_room_is_short(const struct group *group)
{
    return map_lease_room(group->host->lease) & MAP_ROOM_SHORT;
}

int group_wait_room(struct group *group)
{
    while (group->role == ROLE_PRIMARY && window_full(group))
        (void)waitq_wait(&group->room_waitq, 0); /* ends with room or with the role */
    return group->role == ROLE_PRIMARY ? 0 : -ERR_NOT_PRIMARY;
}

int group_wait_space(struct group *group, bool data)
{
    uint64_t give_up_ns = env_now_ns() + GROUP_SPACE_ASK_NS;
    struct member *member;
    while (group->role == ROLE_PRIMARY && (member = member_without_room(group, data)) != NULL) {
        struct peer *peer = member->peer;
        uint64_t now_ns = env_now_ns();
        if (now_ns - peer->told_ns < GROUP_SPACE_NEWS_NS || now_ns >= give_up_ns)
            return -ERR_NO_SPACE;
        member_ask(member);
        (void)waitq_wait(&peer->news, give_up_ns); /* told or not, look again */
    }
    return group->role == ROLE_PRIMARY ? 0 : -ERR_NOT_PRIMARY;
}

int group_wait(struct group *group, uint64_t seq)
{
    uint32_t reign = group->reign;
    while (group->applied_seq < seq && !PLANT(GROUP_REPLIES_EARLY)) {
        if (!group_is_primary(group) || group->reign != reign)
            return -ERR_NOT_PRIMARY;
        group_await_applied(group, seq);
    }
    /* Applied by us, but in a later life: then it may not be what was appended. */
    if (!group_is_primary(group) || group->reign != reign)
        return -ERR_NOT_PRIMARY;
    bool leased = map_lease_valid(group->host->lease) || PLANT(GROUP_LEASE_IGNORED);
    return leased ? 0 : -ERR_NO_LEASE;
}

struct unsettled {
    struct group *group;
    uint32_t reign;
    uint64_t seq;
};

void group_host_settle(struct group_host *host)
{
    struct unsettled *all = mem_alloc((host->group_count + 1) * sizeof *all);
    uint32_t count = 0;
    for (struct htable_node *node = htable_walk(&host->groups, NULL); node;
         node = htable_walk(&host->groups, node)) {
        struct group *group = container_of(node, struct group, node);
        if (group->role == ROLE_PRIMARY && group->applied_seq < group_last(group))
            all[count++] = (struct unsettled){group, group->reign, group_last(group)};
    }
    for (uint32_t i = 0; i < count; i++) {
        struct group *group = all[i].group;
        while (group->reign == all[i].reign && group->applied_seq < all[i].seq)
            group_await_applied(group, all[i].seq);
    }
    mem_free(all);
}

struct store *group_store(const struct group *group)
{
    return host_store(group->host);
}
