/* SPDX-License-Identifier: MIT */
/* One attempt: an order becomes a signed HTTP request. The path, the query and the headers are
 * written once, in their canonical form. The same bytes are signed and sent. */
#include <inttypes.h>
#include <stdio.h>

#include "object/object_internal.h"

static bool bucket_in_host(const struct object_call *call)
{
    const struct object_config *config = &call->client->config;
    if (config->style != OBJECT_STYLE_AUTO)
        return config->style == OBJECT_STYLE_HOST;
    /* A name with a dot would not match the wildcard certificate. */
    return object_place_is_amazon(&call->place) &&
           !config->bucket[strspn(config->bucket, "abcdefghijklmnopqrstuvwxyz0123456789-")];
}

static void write_path(struct object_call *call)
{
    char *end = stpcpy(call->path, "/");
    if (!bucket_in_host(call))
        end = stpcpy(stpcpy(end, call->client->config.bucket), call->order->key ? "/" : "");
    if (call->order->key)
        (void)sign_encode(call->order->key, true, end);
}

static void add_header(struct object_call *call, const char *name, const char *value)
{
    size_t used = strlen(call->headers), left = sizeof call->headers - used;
    int bytes = snprintf(call->headers + used, left, "%s:%s\n", name, value);
    assert((size_t)bytes < left);
}

static void add_signature(struct object_call *call)
{
    const struct object_credentials *credentials = &call->client->config.credentials;
    char time[SIGN_TIME_TEXT], authorization[SIGN_AUTHORIZATION_MAX];
    sign_time((int64_t)(env_wall_ns() / NS_PER_S) + call->skew_s, time);
    add_header(call, "x-amz-content-sha256", call->body_hash);
    add_header(call, "x-amz-date", time);
    if (credentials->token[0])
        add_header(call, "x-amz-security-token", credentials->token);
    const struct sign_request request = {
        .method = call->order->method,
        .path = call->path,
        .query = call->order->query ? call->order->query : "",
        .headers = call->headers,
        .body_hash = call->body_hash,
        .time = time,
        .region = call->place.region,
    };
    sign_authorize(&request, credentials, authorization);
    add_header(call, "authorization", authorization);
}

/* In the order of the alphabet, as the signature needs them. */
static void write_headers(struct object_call *call, const char *host)
{
    const struct object_order *order = call->order;
    call->headers[0] = '\0';
    add_header(call, "host", host);
    if (order->etag)
        add_header(call, "if-match", order->etag);
    if (order->ranged) {
        char range[64];
        snprintf(range, sizeof range, "bytes=%" PRIu64 "-%" PRIu64, order->offset,
                 order->offset + order->room_bytes - 1);
        add_header(call, "range", range);
    }
    if (call->client->config.identity != OBJECT_ANONYMOUS)
        add_signature(call);
}

may_yield int object_send(struct object_call *call)
{
    const struct object_client *client = call->client;
    const struct object_order *order = call->order;
    char host[sizeof client->config.bucket + OBJECT_HOST_MAX];
    call->place = client->place;
    call->skew_s = client->skew_s;
    if (bucket_in_host(call))
        snprintf(host, sizeof host, "%s.%s", client->config.bucket, call->place.host);
    else
        snprintf(host, sizeof host, "%s", call->place.host);
    write_path(call);
    write_headers(call, host);
    snprintf(call->url, sizeof call->url, "%s://%s%s%s%s", call->place.https ? "https" : "http",
             host, call->path, order->query ? "?" : "", order->query ? order->query : "");
    const struct http_request request = {
        .method = order->method,
        .url = call->url,
        .headers = call->headers,
        .body = slice_of(order->body.data, order->body.bytes),
        .room = order->room ? order->room : call->small_body,
        .room_bytes = order->room ? order->room_bytes : sizeof call->small_body,
        .bytes_per_s = client->config.limits.bytes_per_s,
        .deadline_ns = order->deadline_ns,
    };
    return http_perform(client->http, &request, &call->answer);
}
