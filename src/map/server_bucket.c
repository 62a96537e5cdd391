/* SPDX-License-Identifier: MIT */
/* Buckets in the map.
 *
 * Problem. Every server needs a bucket's credentials and the key of its blobs. The map reaches
 * every server, but mounts read it too.
 *
 * Way. The leader seals the secrets with a key that follows from the cluster's authority. Only
 * servers have the authority. An administrator may ask for the blob key. No request returns the
 * credentials.
 *
 * U1. A bucket keeps its number, its endpoint and its name in the store, because the rows of packs
 *     lead there. Its credentials and limits may change.
 * U2. A bucket keeps its blob key. The key follows from the authority and the bucket's name,
 *     so two requests that add the same bucket at once agree on it. A restored cluster has the
 *     keys of the lost one. */
#include "base/errors.h"
#include "env/seal.h"
#include "map/bucket.h"
#include "map/server_internal.h"

static_assert(sizeof((struct map_bucket *)0)->sealed ==
                      sizeof(struct map_bucket_secrets) + SEAL_TAG_BYTES &&
                  (int)MAP_BLOB_KEY_BYTES == (int)SEAL_KEY_BYTES,
              "the format has room for what env/seal.h makes");

/* The key depends on the place, so the secrets fit no other endpoint. */
static struct seal_key row_key(const struct map_bucket *bucket, const char *authority)
{
    return seal_derive(slice_of(authority, strlen(authority)),
                       slice_of(&bucket->place, sizeof bucket->place));
}

bool map_bucket_open(const struct map_bucket *bucket, const char *authority,
                     struct map_bucket_secrets *ret_secrets)
{
    const struct seal_key key = row_key(bucket, authority);
    struct map_bucket_secrets secrets;
    if (!seal_open(&key, bucket->nonce, slice_of(bucket->sealed, sizeof bucket->sealed), &secrets))
        return false;
    *ret_secrets = secrets;
    return true;
}

uint64_t map_bucket_folder(const uint8_t blob_key[MAP_BLOB_KEY_BYTES])
{
    const struct seal_key hash =
        seal_derive(slice_of(blob_key, MAP_BLOB_KEY_BYTES), slice_of("folder", 6));
    return be64_load(hash.bytes);
}

struct map_bucket map_bucket_seal(const struct map_bucket_place *place,
                                  const struct map_bucket_secrets *secrets, const char *authority,
                                  uint64_t nonce)
{
    struct map_bucket bucket = {
        .place = *place, .folder = map_bucket_folder(secrets->blob_key), .nonce = nonce};
    const struct seal_key key = row_key(&bucket, authority);
    seal(&key, bucket.nonce, slice_of(secrets, sizeof *secrets), bucket.sealed);
    return bucket;
}

static may_yield int bucket_add(struct map_server *server, const struct map_bucket_place *place,
                                struct slice tail)
{
    const char *authority = server->options.authority;
    struct map_bucket_secrets secrets;
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    int result = machine_may_add_bucket(server->view, place);
    if (result < 0)
        return result;
    const struct map_bucket *known =
        map_view_bucket(server->view, map_view_bucket_named(server->view, place->name));
    if (tail.bytes != sizeof secrets && (tail.bytes != 0 || !known))
        return -EINVAL;
    const struct seal_key blob_key = seal_derive(slice_of(authority, strlen(authority)),
                                                 slice_of(place->name, strlen(place->name)));
    memcpy(secrets.blob_key, blob_key.bytes, sizeof secrets.blob_key);
    if (known && !map_bucket_open(known, authority, &secrets)) /* U2 */
        return -ERR_CORRUPT_DISK;
    if (tail.bytes > 0)
        memcpy(&secrets, tail.data, offsetof(struct map_bucket_secrets, blob_key));
    struct map_bucket_place kept = *place;
    kept.restores = known ? known->place.restores : 0;
    const struct {
        struct map_command command;
        struct map_bucket bucket;
    } entry = {{.type = MAP_COMMAND_BUCKET_ADD},
               map_bucket_seal(&kept, &secrets, authority, env_entropy_u64())};
    return server_propose(server, slice_of(&entry, sizeof entry));
}

static may_yield void handle_bucket_add(void *service, struct rpc_request *request)
{
    const struct wire_bucket_add_req *body = request->body;
    server_reply_changed(service, request, bucket_add(service, &body->place, request->tail));
}

static int find_secrets(struct map_server *server, uint32_t number,
                        struct map_bucket_secrets *ret_secrets)
{
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    const struct map_bucket *bucket = map_view_bucket(server->view, number);
    if (!bucket)
        return -ENOENT;
    return map_bucket_open(bucket, server->options.authority, ret_secrets) ? 0 : -ERR_CORRUPT_DISK;
}

static void handle_bucket_key(void *service, struct rpc_request *request)
{
    const struct wire_bucket_key_req *body = request->body;
    struct wire_bucket_key_rep reply = {0};
    struct map_bucket_secrets secrets = {0};
    int result = find_secrets(service, body->bucket, &secrets);
    memcpy(reply.key, secrets.blob_key, sizeof reply.key);
    rpc_reply(request, result, &reply, (struct slice){0}, (struct buf_slice){0});
}

void server_bucket_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_BUCKET_ADD, handle_bucket_add, server);
    rpc_register(server->rpc, RPC_BUCKET_KEY, handle_bucket_key, server);
}
