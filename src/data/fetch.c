/* SPDX-License-Identifier: MIT */
/* Programs' reads from blobs (theory of the tier in tier.c).
 *
 * Problem. A mount listens for MAP_ASK_TRY_NS. If it hears nothing, it takes the server for absent.
 * But one request may need many ranges of blobs: a read its spans, a write both edge blocks, a copy
 * all of these. A store may take any time for each. Meanwhile the request has locks.
 *
 * Way. Each range is *fetched* by a fiber of its own. A request waits for its fetches only briefly.
 * Then it gives its locks back and answers -ERR_NO_BUCKET, and the mount repeats it with more
 * patience (client/call.c). The fetches go on, and their bytes are kept for the repetition.
 *
 *     request   |-- wait --| NO_BUCKET   |-- wait --| NO_BUCKET   |--| done
 *     fetch 1   |--------- GET ------------|........ kept ...........
 *     fetch 2                              |------- GET -------|.....
 *
 * Invariants.
 * T1. No request waits for a bucket later than WAIT_NS after it came. Locks are granted in the
 *     order of arrival, so that also bounds the wait behind such requests. A server that asks
 *     another one for the bytes passes the request's age on.
 * T2. Each repetition comes further. Only what a request got in the first half of its wait is
 *     fetched again. So a healthy store leaves nothing in memory.
 * T3. Kept bytes are never stale, because a blob never changes (B2).
 *
 * Limits. Fetches share a part of the node's memory. When it is full, bytes that have been read
 * once make room. After that, requests wait. */
#include "base/mem.h"
#include "base/plant.h"
#include "data/tier_internal.h"

#define WAIT_NS        (2 * NS_PER_S)
#define KEEP_NS        (10 * NS_PER_S) /* after the last use */
#define DAMAGE_NS      NS_PER_S /* the same for damage, after the first use: read.c looks twice */
#define ROOM_BYTES_MAX (128 * MIB)
enum { MEMORY_SHARE = 8, FIBER_BYTES = 32 << 10 /* what a fetch takes beside its data */ };

static_assert(2 * WAIT_NS < MAP_ASK_TRY_NS, "the answer comes while the mount listens");

/* Its fiber frees it. */
struct fetch {
    struct list link; /* in tier_fetches.list, while it can be found */
    struct data_service *service;
    struct data_pack pack;
    uint32_t from;
    uint32_t to;
    uint32_t readers; /* that wait for it now */
    int result;
    bool done;
    bool kept;         /* a repetition may need it (T2) */
    bool read;         /* some request has got its bytes */
    uint64_t until_ns; /* once it is done, it serves new readers until then */
    struct waitq changed;
    uint8_t data[];
};

static struct tier_fetches *fetches_of(struct data_service *service, const struct data_pack *pack)
{
    return &service->tier->fetches[pack->row.blob.bucket];
}

static uint64_t cost_bytes(uint32_t from, uint32_t to)
{
    return to - from + FIBER_BYTES;
}

/* Give its room back, once. */
static void retire(struct fetch *fetch)
{
    struct tier_fetches *fetches = fetches_of(fetch->service, &fetch->pack);
    if (list_empty(&fetch->link))
        return;
    list_remove(&fetch->link);
    fetches->bytes -= cost_bytes(fetch->from, fetch->to);
    fetch->until_ns = 0;
    waitq_wake_all(&fetch->changed);
    waitq_wake_one(&fetches->room);
}

static may_yield void fetch_fiber(void *arg)
{
    struct fetch *fetch = arg;
    fetch->result = blob_read(fetch->service, &fetch->pack, fetch->from, fetch->to, fetch->data);
    fetch->done = true;
    if (fetch->result == 0)
        tier_heat_add(fetch->service->tier, &fetch->pack, fetch->to - fetch->from);
    if (fetch->kept && fetch->result != -ERR_NO_BUCKET)
        fetch->until_ns = env_now_ns() + KEEP_NS;
    waitq_wake_all(&fetch->changed);
    while (fetch->readers > 0 || env_now_ns() < fetch->until_ns)
        (void)waitq_wait(&fetch->changed, fetch->readers > 0 ? 0 : fetch->until_ns);
    retire(fetch);
    mem_free(fetch);
}

static struct fetch *find(struct tier_fetches *fetches, const struct data_pack *pack, uint32_t from,
                          uint32_t to)
{
    struct fetch *fetch;
    list_for_each (fetch, &fetches->list, link) {
        if (fetch->pack.number == pack->number && fetch->pack.group == pack->group &&
            fetch->pack.row.blob.kept == pack->row.blob.kept && fetch->from == from &&
            fetch->to == to && (!fetch->done || env_now_ns() < fetch->until_ns))
            return fetch;
    }
    return NULL;
}

/* A bucket may use the room that others leave. It always has its own share, so an absent bucket
 * does not stop the others. */
static bool has_room(const struct data_service *service, const struct tier_fetches *fetches,
                     uint64_t bytes)
{
    const uint32_t buckets = map_client_view(service->asker.map)->header->bucket_count;
    const uint64_t most = MIN(service->memory_bytes / MEMORY_SHARE, ROOM_BYTES_MAX);
    uint64_t all_bytes = bytes;
    for (uint32_t bucket = 1; bucket <= buckets; bucket++)
        all_bytes += service->tier->fetches[bucket].bytes;
    return fetches->bytes == 0 || all_bytes <= most || (fetches->bytes + bytes) * buckets <= most;
}

static bool make_room(struct data_service *service, struct tier_fetches *fetches, uint64_t bytes)
{
    struct fetch *fetch, *next;
    list_for_each_safe (fetch, next, &fetches->list, link) {
        if (has_room(service, fetches, bytes))
            return true;
        if (fetch->read)
            retire(fetch);
    }
    return has_room(service, fetches, bytes);
}

/* The fetch of that range, which may be a new one. NULL: there is no room for it. */
static struct fetch *find_or_start(struct data_service *service, const struct data_pack *pack,
                                   uint32_t from, uint32_t to)
{
    struct tier_fetches *fetches = fetches_of(service, pack);
    struct fetch *fetch = find(fetches, pack, from, to);
    if (fetch || !make_room(service, fetches, cost_bytes(from, to)))
        return fetch;
    fetch = mem_alloc(sizeof *fetch + (to - from));
    *fetch = (struct fetch){.service = service, .pack = *pack, .from = from, .to = to};
    waitq_init(&fetch->changed);
    list_init(&fetch->link);
    list_push_back(&fetches->list, &fetch->link);
    fetches->bytes += cost_bytes(from, to);
    fiber_spawn("data-fetch", fetch_fiber, fetch);
    return fetch;
}

/* What the request gets of the fetch now. */
static int take(struct fetch *fetch, uint64_t came_ns, void *data)
{
    const uint64_t now_ns = env_now_ns();
    fetch->kept |= now_ns >= came_ns + WAIT_NS / 2 && !PLANT(DATA_FETCH_FORGOTTEN); /* T2 */
    if (!fetch->done)
        return -ERR_NO_BUCKET;
    if (fetch->result < 0) {
        fetch->until_ns = MIN(fetch->until_ns, now_ns + DAMAGE_NS);
        return fetch->result;
    }
    memcpy(data, fetch->data, fetch->to - fetch->from);
    fetch->read = true;
    if (fetch->kept && !list_empty(&fetch->link))
        fetch->until_ns = now_ns + KEEP_NS;
    return 0;
}

int data_blob_read(struct data_service *service, const struct data_pack *pack, uint32_t from,
                   uint32_t to, uint64_t came_ns, void *data)
{
    struct tier_fetches *fetches = fetches_of(service, pack);
    const uint64_t end_ns = came_ns + WAIT_NS; /* T1 */
    struct fetch *fetch;
    while (!(fetch = find_or_start(service, pack, from, to))) {
        if (env_now_ns() >= end_ns)
            return -ERR_NO_BUCKET;
        (void)waitq_wait(&fetches->room, end_ns);
    }
    waitq_wake_one(&fetches->room); /* there may be enough for the next one, too */
    fetch->readers++;
    while (!fetch->done && env_now_ns() < end_ns)
        (void)waitq_wait(&fetch->changed, end_ns);
    fetch->readers--;
    const int result = take(fetch, came_ns, data);
    if (fetch->done) {
        waitq_wake_all(&fetch->changed);
        waitq_wake_one(&fetches->room);
    }
    return result;
}
