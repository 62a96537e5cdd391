/* SPDX-License-Identifier: MIT */
/* Packs as objects of a bucket: names, encryption and requests (format in format/disk_blob.h,
 * theory in tier.c).
 *
 * The store is not trusted. A piece counts only if its tag is right, and the tag binds it to its
 * name and its place. A wrong answer may be a passing fault, so a read is tried several times.
 *
 * Each bucket has three S3 clients. The operator's limits apply to the one for background work, so
 * a program's read never queues behind an upload. Each request takes a connection. So the reads of
 * programs queue behind TIER_GETS_MAX others, or a slow store would use up the descriptors. Probes
 * do not queue, so a bucket that is busy does not seem to be away. */
#include <stdio.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/tier_internal.h"
#include "env/gather.h"
#include "env/seal.h"
#include "object/object.h"

#define PROBE_NS   (8 * NS_PER_S) /* below MAP_ASK_TRY_NS: `tier check` still waits */
#define REQUEST_NS (20 * NS_PER_S)
#define RETRY_NS   (10 * NS_PER_MS) /* after the first wrong answer; it doubles */
#define RECENT_NS  (30 * NS_PER_S)  /* so long a failure counts for the cluster's health */
enum {
    RANGE_BYTES = 4 << 20, /* of a pack, in one GET */
    SLOWEST_BYTES_PER_S = 64 << 10,
    READ_TRIES = 8,
};

static uint32_t plain_bytes(const struct disk_data_pack *row)
{
    return (uint32_t)round_up(row->bytes, DATA_BLOCK_BYTES);
}

/* The size of so many bytes from the start of a piece, with their tags. */
static uint32_t sealed_bytes(uint32_t bytes)
{
    return bytes + (uint32_t)div_up(bytes, BLOB_PIECE_BYTES) * SEAL_TAG_BYTES;
}

static uint64_t transfer_ns(uint32_t bytes)
{
    return REQUEST_NS + bytes / SLOWEST_BYTES_PER_S * NS_PER_S;
}

uint64_t blob_patience_ns(const struct disk_data_pack *row)
{
    return transfer_ns(row->bytes);
}

/* ---- clients --------------------------------------------------------------------------------- */

enum lane { LANE_PROGRAMS, LANE_PROBES, LANE_BACKGROUND, LANES };

/* The clients for one version of a bucket's row. */
struct blob_link {
    uint32_t refs;
    uint64_t nonce; /* of that row */
    char name[MAP_BUCKET_NAME_BYTES];
    uint8_t key[MAP_BLOB_KEY_BYTES];
    struct object_client *clients[LANES];
};

static void link_put(struct blob_link *link)
{
    if (!link || --link->refs > 0)
        return;
    for (uint32_t i = 0; i < LANES; i++)
        object_close(link->clients[i]);
    mem_free(link);
}

void data_bucket_config(const struct map_bucket_place *place,
                        const struct map_bucket_secrets *secrets, struct object_config *ret_config)
{
    *ret_config = (struct object_config){
        .identity = secrets->access_key[0] ? OBJECT_KEYS : OBJECT_ROLE, .style = place->style};
    memcpy(ret_config->endpoint, place->endpoint, sizeof place->endpoint);
    memcpy(ret_config->bucket, place->bucket, sizeof place->bucket);
    memcpy(ret_config->region, place->region, sizeof place->region);
    memcpy(ret_config->credentials.access_key, secrets->access_key, sizeof secrets->access_key);
    memcpy(ret_config->credentials.secret_key, secrets->secret_key, sizeof secrets->secret_key);
}

void data_bucket_from_config(const struct object_config *config, struct map_bucket_place *place,
                             struct map_bucket_secrets *secrets)
{
    place->bytes_per_s = config->limits.bytes_per_s;
    place->requests_per_s = config->limits.requests_per_s;
    place->style = config->style;
    memcpy(place->endpoint, config->endpoint, sizeof place->endpoint);
    memcpy(place->bucket, config->bucket, sizeof place->bucket);
    memcpy(place->region, config->region, sizeof place->region);
    memcpy(secrets->access_key, config->credentials.access_key, sizeof secrets->access_key);
    memcpy(secrets->secret_key, config->credentials.secret_key, sizeof secrets->secret_key);
}

/* NULL: the row is not valid. */
static struct blob_link *link_new(const struct map_bucket *row, const char *authority)
{
    struct map_bucket_secrets secrets;
    struct object_config config;
    if (!map_bucket_open(row, authority, &secrets))
        return NULL;
    struct blob_link *link = mem_alloc(sizeof *link);
    *link = (struct blob_link){.refs = 1, .nonce = row->nonce};
    memcpy(link->name, row->place.name, sizeof link->name);
    memcpy(link->key, secrets.blob_key, sizeof link->key);
    data_bucket_config(&row->place, &secrets, &config);
    const struct object_limits limits[LANES] = {
        [LANE_PROGRAMS] = {.parallel_max = TIER_GETS_MAX},
        [LANE_BACKGROUND] = {.bytes_per_s = row->place.bytes_per_s,
                             .requests_per_s = row->place.requests_per_s}};
    int result = 0;
    for (uint32_t lane = 0; lane < LANES && result == 0; lane++) {
        config.limits = limits[lane];
        result = object_open(&config, &link->clients[lane]);
    }
    if (result == 0)
        return link;
    link_put(link);
    return NULL;
}

static void note_error(struct data_tier *tier, const char *bucket, const char *what,
                       const char *why)
{
    (void)snprintf(tier->error, sizeof tier->error, "bucket %s: %s %s", bucket, what, why);
    if (env_wall_ns() >= tier->error_wall_ns + NS_PER_S)
        log_warn("data-tier", "why=\"%s\"", tier->error);
    tier->error_wall_ns = env_wall_ns();
}

/* A reference to the clients for the newest row, or NULL. */
static struct blob_link *link_get(struct data_service *service, uint32_t bucket)
{
    const struct map_bucket *row = map_view_bucket(map_client_view(service->asker.map), bucket);
    if (!row)
        return NULL;
    struct blob_link **link = &service->tier->links[bucket];
    if (!*link || (*link)->nonce != row->nonce) {
        link_put(*link);
        *link = link_new(row, service->authority);
    }
    if (*link)
        (*link)->refs++;
    else
        note_error(service->tier, row->place.name, "its settings", "are not valid");
    return *link;
}

void blob_status(const struct data_tier *tier, struct wire_status_tier *status)
{
    const uint64_t now_ns = env_wall_ns();
    uint64_t last_ns = tier->error_wall_ns;
    memcpy(status->error, tier->error, sizeof status->error);
    status->failing = last_ns != 0 && now_ns < last_ns + RECENT_NS;
    for (uint32_t bucket = 1; bucket <= MAP_BUCKETS_MAX; bucket++) {
        const struct blob_link *link = tier->links[bucket];
        for (uint32_t i = 0; link && i < LANES; i++) {
            const struct object_counters *counters = object_counters(link->clients[i]);
            const bool recent = link->refs > 1 || now_ns < counters->last_error_wall_ns + RECENT_NS;
            status->failing |= counters->failures_in_a_row > 0 && recent;
            if (counters->last_error_wall_ns <= last_ns)
                continue;
            last_ns = counters->last_error_wall_ns;
            (void)snprintf(status->error, sizeof status->error, "bucket %s: %s", link->name,
                           counters->last_text);
        }
    }
    status->error_age_s = last_ns ? (now_ns - MIN(last_ns, now_ns)) / NS_PER_S : 0;
}

/* ---- one blob -------------------------------------------------------------------------------- */

struct blob {
    struct data_tier *tier;
    struct blob_link *link;
    struct object_client *client;
    uint64_t deadline_ns; /* of GETs */
    uint32_t bytes;       /* before encryption */
    struct seal_key key;
    char name[BLOB_NAME_BYTES];
};

void blob_name(const struct data_service *service, const struct data_pack *pack, uint32_t attempt,
               char ret_name[BLOB_NAME_BYTES])
{
    const struct map_bucket *row =
        map_view_bucket(map_client_view(service->asker.map), pack->row.blob.bucket);
    const bool unique = !PLANT(DATA_BLOB_NAME_TWICE); /* B2 */
    (void)snprintf(ret_name, BLOB_NAME_BYTES, "claudefs/%016llx/%x/%llx-%016llx-%x",
                   row ? (unsigned long long)row->folder : 0, pack->group,
                   unique ? (unsigned long long)pack->number : 0,
                   unique ? (unsigned long long)pack->row.blob.salt : 0, attempt);
}

/* 0: call link_put(blob->link) later. -ERR_NO_BUCKET. */
static int blob_open(struct data_service *service, const struct data_pack *pack, uint32_t attempt,
                     enum lane lane, struct blob *blob)
{
    struct blob_link *link = link_get(service, pack->row.blob.bucket);
    if (!link)
        return -ERR_NO_BUCKET;
    *blob = (struct blob){
        .tier = service->tier,
        .link = link,
        .client = link->clients[lane],
        .bytes = plain_bytes(&pack->row),
    };
    blob_name(service, pack, attempt, blob->name);
    blob->key = seal_derive(slice_of(link->key, sizeof link->key),
                            slice_of(blob->name, strlen(blob->name)));
    return 0;
}

/* One GET for the pieces that hold the bytes [from, to). data NULL: only verify them. */
static may_yield int get_pieces(const struct blob *blob, uint32_t from, uint32_t to, uint8_t *data)
{
    const uint32_t first = (uint32_t)round_down(from, BLOB_PIECE_BYTES);
    const uint32_t end = MIN((uint32_t)round_up(to, BLOB_PIECE_BYTES), blob->bytes);
    const uint32_t bytes = sealed_bytes(end - first);
    uint8_t *sealed = mem_alloc(bytes), *piece = sealed;
    int result =
        object_get(blob->client, blob->name, sealed_bytes(first), sealed, bytes, blob->deadline_ns);
    if (result < 0 && result != -ENOENT)
        result = -ERR_NO_BUCKET;
    else
        result = result == (int)bytes ? 0 : -ERR_CORRUPT_DATA;
    for (uint32_t at = first, count; at < end && result == 0; at += count) {
        count = MIN(end - at, (uint32_t)BLOB_PIECE_BYTES);
        const uint32_t begin = MAX(at, from);
        if (!seal_open(&blob->key, at / BLOB_PIECE_BYTES, slice_of(piece, sealed_bytes(count)),
                       piece))
            result = -ERR_CORRUPT_DATA;
        else if (data)
            memcpy(data + (begin - from), piece + (begin - at), MIN(at + count, to) - begin);
        piece += sealed_bytes(count);
    }
    mem_free(sealed);
    return result;
}

/* The same for any number of bytes, with repetitions. */
static may_yield int get_range(const struct blob *blob, uint32_t from, uint32_t to, uint8_t *data)
{
    uint32_t tries = 0;
    for (uint32_t at = from; at < to;) {
        const uint32_t end = MIN(to, at + RANGE_BYTES);
        int result = get_pieces(blob, at, end, data ? data + (at - from) : NULL);
        if (result == -ERR_CORRUPT_DATA && ++tries < READ_TRIES) {
            fiber_sleep(RETRY_NS << (tries - 1));
            continue;
        }
        if (result == -ERR_CORRUPT_DATA)
            note_error(blob->tier, blob->link->name, blob->name, "is missing or damaged");
        if (result < 0)
            return result;
        at = end;
        tries = 0;
    }
    return 0;
}

/* data NULL: it is a probe. */
static may_yield int get_kept(struct data_service *service, const struct data_pack *pack,
                              enum lane lane, uint32_t from, uint32_t to, uint8_t *data)
{
    struct blob blob;
    assert(pack->row.blob.kept != 0);
    int result = blob_open(service, pack, pack->row.blob.kept, lane, &blob);
    if (result < 0)
        return result;
    blob.deadline_ns = env_now_ns() + (data ? transfer_ns(to - from) : PROBE_NS);
    result = to > blob.bytes ? -ERR_CORRUPT_DISK : get_range(&blob, from, to, data);
    link_put(blob.link);
    if (result == -ERR_CORRUPT_DATA)
        tier_note_bad(service->tier, pack);
    return result;
}

int blob_read(struct data_service *service, const struct data_pack *pack, uint32_t from,
              uint32_t to, uint8_t *data)
{
    return get_kept(service, pack, LANE_PROGRAMS, from, to, data);
}

int blob_get(struct data_service *service, const struct data_pack *pack, uint8_t *data)
{
    return get_kept(service, pack, LANE_BACKGROUND, 0, plain_bytes(&pack->row), data);
}

int blob_probe(struct data_service *service, const struct data_pack *pack)
{
    const uint32_t bytes = plain_bytes(&pack->row);
    return get_kept(service, pack, LANE_PROBES, bytes - 1, bytes, NULL);
}

struct sealing {
    struct data_service *service;
    const struct data_pack *pack;
    const struct blob *blob;
    struct buf *plain;
    uint8_t *sealed;
    struct object_body *body;
    uint32_t from; /* all before it is sealed */
};

/* While the next run is read and sealed, the one before it is hashed. */
static may_yield int seal_step(void *context, uint32_t index)
{
    const struct sealing *sealing = context;
    const uint32_t from = sealing->from, to = MIN(sealing->blob->bytes, from + DATA_IO_MAX);
    uint8_t *plain = sealing->plain->data;
    if (index == 1) {
        object_body_grow(sealing->body, sealed_bytes(from));
        return 0;
    }
    int result = data_pack_read(sealing->service, sealing->pack, from, to, plain);
    for (uint32_t at = from; at < to && result == 0; at += BLOB_PIECE_BYTES)
        seal(&sealing->blob->key, at / BLOB_PIECE_BYTES,
             slice_of(plain + (at - from), MIN(to - at, (uint32_t)BLOB_PIECE_BYTES)),
             sealing->sealed + sealed_bytes(at));
    return result;
}

/* Make the blob's body from the pack's cells. */
static may_yield int seal_pack(struct data_service *service, const struct data_pack *pack,
                               const struct blob *blob, uint8_t *sealed, struct object_body *body)
{
    struct sealing sealing = {service, pack, blob, buf_new(DATA_IO_MAX), sealed, body, 0};
    int result = 0;
    *body = (struct object_body){.data = sealed};
    for (; sealing.from < blob->bytes && result == 0; sealing.from += DATA_IO_MAX)
        result = gather_each(2, (struct gather_width){"data-blob-hash", 2}, seal_step, &sealing);
    buf_put(sealing.plain);
    if (result == 0)
        object_body_grow(body, sealed_bytes(blob->bytes));
    return result;
}

int blob_put(struct data_service *service, const struct data_pack *pack, bool tried,
             uint64_t deadline_ns)
{
    struct blob blob;
    bool repeated = false;
    int result = blob_open(service, pack, pack->row.blob.sent, LANE_BACKGROUND, &blob);
    if (result < 0)
        return result;
    uint8_t *sealed = mem_alloc(sealed_bytes(blob.bytes));
    struct object_body body;
    result = seal_pack(service, pack, &blob, sealed, &body);
    if (result == 0 && env_now_ns() >= deadline_ns)
        result = -ERR_TIMED_OUT; /* B4 */
    if (result == 0 &&
        object_put_watched(blob.client, blob.name, &body, deadline_ns, &repeated) < 0)
        result = -ERR_NO_BUCKET;
    mem_free(sealed);
    blob.deadline_ns = env_now_ns() + blob_patience_ns(&pack->row);
    if (result == 0 && !PLANT(DATA_BLOB_UNVERIFIED))
        result = get_range(&blob, 0, blob.bytes, NULL);                     /* B3 */
    if (result == 0 && (tried || repeated) && !PLANT(DATA_BLOB_REPEATED)) { /* B6 */
        /* If this fails, the blob goes with its pack. */
        (void)!object_delete(blob.client, blob.name, env_now_ns() + REQUEST_NS);
        result = -EALREADY;
    }
    link_put(blob.link);
    return result;
}

int blob_delete(struct data_service *service, const struct data_pack *pack)
{
    int result = 0;
    for (uint32_t attempt = pack->row.blob.sent; attempt > 0 && result == 0; attempt--) {
        struct blob blob;
        result = blob_open(service, pack, attempt, LANE_BACKGROUND, &blob);
        if (result < 0)
            break;
        result = object_delete(blob.client, blob.name, env_now_ns() + REQUEST_NS);
        link_put(blob.link);
    }
    return result < 0 ? -ERR_NO_BUCKET : 0;
}
