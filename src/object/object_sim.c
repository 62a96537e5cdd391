/* SPDX-License-Identifier: MIT */
/* The simulated store (object_sim.h).
 *
 * A request takes effect at the moment when it is sent, and only its answer takes time. A late
 * request waits in a list instead. Everything that looks at the store first applies the late
 * requests that are due, so the store needs no events.
 *
 * A key keeps its row after a DELETE. That is how a name that is used twice is found.
 *
 * Not here: signatures and LIST. test/system/s3_server.py has both. */
#include "object/object_sim.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/random.h"
#include "env/sim_http.h"
#include "object/parse.h"

#define ANSWER_MIN_NS (5 * NS_PER_MS)
#define ANSWER_MAX_NS (20 * NS_PER_MS)

struct row {
    uint8_t *data; /* NULL: no object */
    uint32_t bytes;
    uint64_t put_hash; /* of the latest PUT; 0: there was none */
    uint64_t reuses;
    char key[];
};

/* A PUT or DELETE that is to take effect. */
struct change {
    struct list link;
    uint64_t due_ns;
    struct row *row;
    uint8_t *data; /* NULL: DELETE */
    uint32_t bytes;
};

struct object_sim {
    struct sim_http_server server;
    struct sim *sim;
    struct random random;
    char bucket[64], host[80];
    struct object_sim_faults faults;
    struct object_sim_counters counters;
    uint64_t reuses;
    struct row **rows; /* sorted by key */
    size_t row_count, row_room;
    struct list changes; /* sorted by due_ns */
};

/* ---- content -------------------------------------------------------------------------------- */

/* The index of the first row that does not sort before key. */
static size_t seek(const struct object_sim *store, const char *key)
{
    size_t low = 0, high = store->row_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (strcmp(store->rows[middle]->key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct row *find(const struct object_sim *store, const char *key)
{
    size_t at = seek(store, key);
    return at < store->row_count && strcmp(store->rows[at]->key, key) == 0 ? store->rows[at] : NULL;
}

static struct row *find_or_add(struct object_sim *store, const char *key)
{
    struct row *row = find(store, key);
    if (row)
        return row;
    if (store->row_count == store->row_room) {
        store->row_room = 2 * store->row_room + 16;
        store->rows = mem_realloc(store->rows, store->row_room * sizeof(struct row *));
    }
    row = mem_zalloc(sizeof *row + strlen(key) + 1);
    memcpy(row->key, key, strlen(key));
    size_t at = seek(store, key);
    memmove(store->rows + at + 1, store->rows + at,
            (store->row_count++ - at) * sizeof(struct row *));
    store->rows[at] = row;
    return row;
}

static uint8_t *copy_of(struct slice body)
{
    uint8_t *copy = mem_alloc(body.bytes);
    return body.bytes ? memcpy(copy, body.data, body.bytes) : copy;
}

/* Takes data. */
static void replace(struct object_sim *store, struct row *row, uint8_t *data, uint32_t bytes)
{
    store->counters.objects += (data != NULL) - (row->data != NULL);
    store->counters.bytes += (uint64_t)bytes - row->bytes;
    mem_free(row->data);
    row->data = data;
    row->bytes = bytes;
}

static void apply_until(struct object_sim *store, uint64_t until_ns)
{
    struct change *change, *next;
    list_for_each_safe (change, next, &store->changes, link) {
        if (change->due_ns > until_ns)
            break;
        store->counters.puts += change->data != NULL;
        store->counters.deletes += change->data == NULL;
        store->counters.late_pending--;
        replace(store, change->row, change->data, change->bytes);
        list_remove(&change->link);
        mem_free(change);
    }
}

static void catch_up(struct object_sim *store)
{
    apply_until(store, sim_now_ns(store->sim));
}

/* ---- requests ------------------------------------------------------------------------------- */

static bool happens(struct object_sim *store, uint32_t ppm)
{
    return ppm && random_chance(&store->random, ppm, 1000000);
}

static void flip_a_bit(struct object_sim *store, uint8_t *data, uint32_t bytes)
{
    uint64_t bit = random_below(&store->random, 8ull * bytes);
    data[bit / 8] ^= (uint8_t)(1 << bit % 8);
}

static int refuse(struct http_answer *answer, uint32_t status, const char *code)
{
    answer->status = status;
    answer->body_bytes = 0;
    snprintf(answer->error_body, sizeof answer->error_body, "<Error><Code>%s</Code></Error>", code);
    return 0;
}

static int serve_get(struct object_sim *store, const struct row *row,
                     const struct http_request *request, struct http_answer *answer)
{
    char range[64];
    uint64_t first = 0, last = 0;
    bool ranged = http_header(request->headers, "range", range, sizeof range) &&
                  sscanf(range, "bytes=%" SCNu64 "-%" SCNu64, &first, &last) == 2;
    assert(ranged && last - first < request->room_bytes);
    if (!row->data || happens(store, store->faults.get_missing_ppm))
        return refuse(answer, 404, "NoSuchKey");
    if (first >= row->bytes)
        return refuse(answer, 416, "InvalidRange");
    last = MIN(last, row->bytes - 1);
    uint32_t bytes = (uint32_t)(last - first + 1);
    if (happens(store, store->faults.get_short_ppm))
        bytes = (uint32_t)random_below(&store->random, bytes);
    memcpy(request->room, row->data + first, bytes);
    if (bytes && happens(store, store->faults.get_flipped_ppm))
        flip_a_bit(store, request->room, bytes);
    answer->status = 206;
    answer->body_bytes = bytes;
    snprintf(answer->headers, sizeof answer->headers,
             "Content-Range: bytes %" PRIu64 "-%" PRIu64 "/%u\r\n", first, last, row->bytes);
    store->counters.gets++;
    store->counters.get_bytes += bytes;
    return 0;
}

/* Takes data. Returns the result of the request. */
static int submit(struct object_sim *store, struct row *row, uint8_t *data, uint32_t bytes)
{
    bool late = happens(store, store->faults.late_ppm);
    struct change *change = mem_alloc(sizeof *change);
    *change =
        (struct change){.due_ns = sim_now_ns(store->sim), .row = row, .data = data, .bytes = bytes};
    if (late)
        change->due_ns += random_below(&store->random, store->faults.late_ns + 1);
    struct list *next = store->changes.next;
    while (next != &store->changes &&
           list_entry(next, struct change, link)->due_ns <= change->due_ns)
        next = next->next;
    list_add_between(&change->link, next->prev, next);
    store->counters.late_pending++;
    catch_up(store);
    return late ? -ERR_CONN_LOST : 0;
}

static int serve_put(struct object_sim *store, struct row *row, struct slice body,
                     struct http_answer *answer)
{
    if (store->faults.full)
        return refuse(answer, 403, "QuotaExceeded");
    answer->status = 200;
    snprintf(answer->headers, sizeof answer->headers, "ETag: \"%" PRIx64 "\"\r\n", row->put_hash);
    if (happens(store, store->faults.put_dropped_ppm))
        return 0;
    uint8_t *data = copy_of(body);
    if (body.bytes && happens(store, store->faults.put_flipped_ppm))
        flip_a_bit(store, data, body.bytes);
    return submit(store, row, data, body.bytes);
}

static int serve_row(struct object_sim *store, struct row *row, const struct http_request *request,
                     struct http_answer *answer)
{
    const struct object_sim_faults *faults = &store->faults;
    if (faults->denied)
        return refuse(answer, 403, "AccessDenied");
    if (!row)
        return refuse(answer, 404, "NoSuchBucket");
    if (happens(store, faults->throttle_ppm))
        return refuse(answer, 503, "SlowDown");
    bool fails = happens(store, faults->error_ppm);
    if (fails && random_chance(&store->random, 1, 2))
        return refuse(answer, 500, "InternalError");
    int result;
    if (strcmp(request->method, "GET") == 0) {
        result = serve_get(store, row, request, answer);
    } else if (strcmp(request->method, "PUT") == 0) {
        result = serve_put(store, row, request->body, answer);
    } else {
        answer->status = 204;
        result = submit(store, row, NULL, 0);
    }
    if (fails)
        return refuse(answer, 500, "InternalError");
    return happens(store, faults->lost_answer_ppm) ? -ERR_CONN_LOST : result;
}

/* NULL if the URL names no key of our bucket. */
static struct row *row_of(struct object_sim *store, const char *url)
{
    const char *path = strchr(strstr(url, "://") + strlen("://"), '/') + 1;
    size_t bucket_bytes = strlen(store->bucket);
    if (strncmp(path, store->bucket, bucket_bytes) != 0 || path[bucket_bytes] != '/')
        return NULL;
    char key[3 * OBJECT_KEY_MAX + 1];
    snprintf(key, sizeof key, "%s", path + bucket_bytes + 1);
    return parse_url_decode(key) > 0 ? find_or_add(store, key) : NULL;
}

static struct sim_http_outcome serve(struct sim_http_server *server,
                                     const struct http_request *request, struct http_answer *answer)
{
    struct object_sim *store = container_of(server, struct object_sim, server);
    const struct object_sim_faults *faults = &store->faults;
    struct row *row = row_of(store, request->url);
    catch_up(store);
    store->counters.requests++;
    if (row && strcmp(request->method, "PUT") == 0) {
        uint64_t hash = hash_bytes(request->body.data, request->body.bytes, 0) | 1;
        bool reused = row->put_hash && row->put_hash != hash;
        row->reuses += reused;
        store->reuses += reused;
        row->put_hash = hash;
    }
    const struct sim_http_outcome stalled = {-ERR_TIMED_OUT, HTTP_STALL_S * NS_PER_S};
    if (faults->away)
        return (struct sim_http_outcome){-ERR_CONN_REFUSED, ANSWER_MIN_NS};
    if (faults->silent)
        return stalled;
    int result = serve_row(store, row, request, answer);
    uint64_t delay_ns = ANSWER_MIN_NS + random_below(&store->random, ANSWER_MAX_NS - ANSWER_MIN_NS);
    delay_ns += faults->delay_ns;
    if (happens(store, faults->slow_ppm))
        delay_ns += random_below(&store->random, faults->slow_ns + 1);
    if (delay_ns > stalled.delay_ns)
        return stalled;
    if (faults->bytes_per_s)
        delay_ns += (request->body.bytes + answer->body_bytes) * NS_PER_S / faults->bytes_per_s;
    return (struct sim_http_outcome){result, delay_ns};
}

/* ---- the test's side ------------------------------------------------------------------------ */

struct object_sim *object_sim_new(struct sim *sim, const char *name)
{
    struct mem_heap *heap = mem_heap_set(NULL);
    struct object_sim *store = mem_zalloc(sizeof *store);
    (void)mem_heap_set(heap); /* the default one, known */
    store->sim = sim;
    random_init(&store->random, sim_random_u64(sim));
    snprintf(store->bucket, sizeof store->bucket, "%s", name);
    snprintf(store->host, sizeof store->host, "s3.%s.test", name);
    list_init(&store->changes);
    store->server = (struct sim_http_server){.host = store->host, .serve = serve};
    sim_http_add(sim, &store->server);
    return store;
}

void object_sim_free(struct object_sim *store)
{
    sim_http_remove(&store->server);
    apply_until(store, UINT64_MAX);
    for (size_t i = 0; i < store->row_count; i++) {
        mem_free(store->rows[i]->data);
        mem_free(store->rows[i]);
    }
    mem_free(store->rows);
    mem_free(store);
}

void object_sim_config(const struct object_sim *store, struct object_config *ret_config)
{
    *ret_config = (struct object_config){.credentials = {.access_key = "sim", .secret_key = "sim"}};
    snprintf(ret_config->endpoint, sizeof ret_config->endpoint, "https://%s", store->host);
    memcpy(ret_config->bucket, store->bucket, sizeof ret_config->bucket);
}

void object_sim_set_faults(struct object_sim *store, const struct object_sim_faults *faults)
{
    assert(faults->late_ns <= OBJECT_LATE_NS);
    store->faults = *faults;
}

const struct object_sim_counters *object_sim_counters(struct object_sim *store)
{
    catch_up(store);
    return &store->counters;
}

uint8_t *object_sim_peek(struct object_sim *store, const char *key, uint32_t *ret_bytes)
{
    catch_up(store);
    struct row *row = find(store, key);
    if (!row || !row->data)
        return NULL;
    *ret_bytes = row->bytes;
    return row->data;
}

void object_sim_poke(struct object_sim *store, const char *key, const void *data, uint32_t bytes)
{
    struct mem_heap *heap = mem_heap_set(NULL);
    catch_up(store);
    replace(store, find_or_add(store, key), data ? copy_of(slice_of(data, bytes)) : NULL,
            data ? bytes : 0);
    (void)mem_heap_set(heap); /* the default one, known */
}

const char *object_sim_next(struct object_sim *store, const char *after)
{
    catch_up(store);
    for (size_t at = seek(store, after); at < store->row_count; at++) {
        if (store->rows[at]->data && strcmp(store->rows[at]->key, after) > 0)
            return store->rows[at]->key;
    }
    return NULL;
}

uint64_t object_sim_reuses(struct object_sim *store, const char *key)
{
    if (!key)
        return store->reuses;
    const struct row *row = find(store, key);
    return row ? row->reuses : 0;
}
