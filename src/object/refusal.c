/* SPDX-License-Identifier: MIT */
/* An answer that is no success: its class, and what the client can learn from it.
 *
 * A redirect keeps the scheme and stays in the domain of the configured endpoint. So a store cannot
 * send our requests to machines in our own network, nor turn https off. */
#include <stdio.h>

#include "object/object_internal.h"

enum {
    REDIRECTS_MAX = 3, /* of one call */
    SKEW_MIN_S = 120,  /* stores tolerate 5 to 15 minutes; less cannot be the cause */
    CODE_MAX = 64,
};

/* The last two labels of a name, or all of an address. Without the port. */
static struct slice domain_of(const char *host)
{
    const char *end = host + strcspn(host, host[0] == '[' ? "]" : ":"), *start = end;
    if (host[0] == '[' || (end[-1] >= '0' && end[-1] <= '9'))
        start = host;
    for (int dots = 0; start > host; start--) {
        if (start[-1] == '.' && ++dots == 2)
            break;
    }
    return slice_of(start, (size_t)(end - start));
}

static bool take_region(const struct http_answer *answer, struct object_place *place)
{
    char region[OBJECT_REGION_MAX] = "";
    if (!http_header(answer->headers, "x-amz-bucket-region", region, sizeof region))
        (void)parse_element(answer->error_body, "Region", region, sizeof region);
    if (!region[0] || !parse_is_name(region, sizeof region, "-_"))
        return false;
    memcpy(place->region, region, sizeof region);
    return true;
}

static void take_host(const struct object_call *call, struct object_place *place)
{
    char target[OBJECT_HOST_MAX + OBJECT_PATH_MAX];
    if (!http_header(call->answer.headers, "location", target, sizeof target))
        (void)parse_element(call->answer.error_body, "Endpoint", target, sizeof target);
    char *host = strstr(target, "://");
    host = host ? host + strlen("://") : target;
    host[strcspn(host, "/?")] = '\0';
    const char *bucket = call->client->config.bucket;
    if (strncmp(host, bucket, strlen(bucket)) == 0 && host[strlen(bucket)] == '.')
        host += strlen(bucket) + 1;
    if (strlen(host) < sizeof place->host && parse_is_host(host) &&
        slice_equal(domain_of(host), domain_of(call->client->home.host)))
        memcpy(place->host, host, strlen(host) + 1);
}

static bool follow_redirect(struct object_call *call)
{
    struct object_place place = call->place;
    bool moved = call->answer.status / 100 == 3;
    if ((!moved && call->answer.status != 400) || call->redirect_count == REDIRECTS_MAX)
        return false;
    bool has_region = take_region(&call->answer, &place);
    if (moved && has_region && object_place_is_amazon(&place))
        snprintf(place.host, sizeof place.host, "s3.%s.amazonaws.com", place.region);
    else if (moved)
        take_host(call, &place);
    if (strcmp(place.host, call->place.host) == 0 && strcmp(place.region, call->place.region) == 0)
        return false;
    call->redirect_count++;
    call->client->place = place;
    return true;
}

/* Stores have different codes for a wrong clock, so only the Date header counts. */
static bool correct_clock(struct object_call *call)
{
    char date[48];
    int64_t store_s;
    if (call->clock_corrected || !http_header(call->answer.headers, "date", date, sizeof date) ||
        !parse_time(date, &store_s))
        return false;
    int64_t skew_s = store_s - (int64_t)(env_wall_ns() / NS_PER_S);
    if (skew_s > call->skew_s - SKEW_MIN_S && skew_s < call->skew_s + SKEW_MIN_S)
        return false;
    call->clock_corrected = true;
    call->client->skew_s = skew_s;
    return true;
}

static bool expire_role(struct object_call *call)
{
    if (call->client->config.identity != OBJECT_ROLE || call->role_renewed)
        return false;
    call->role_renewed = true;
    call->client->role_due_ns = 0;
    return true;
}

static int classify(const struct object_order *order, uint32_t status, const char *code)
{
    /* The first row that fits. 0 and NULL fit everything. */
    static const struct {
        uint32_t status;
        const char *code;
        int error;
    } classes[] = {
        {404, "NoSuchKey", -ENOENT}, /* O3 */
        {0, "QuotaExceeded", -ENOSPC},
        {0, "XMinioAdminBucketQuotaExceeded", -ENOSPC},
        {0, "InsufficientCapacity", -ENOSPC},
        {0, "ExpiredToken", -EACCES},
        {0, "InvalidToken", -EACCES},
        {0, "TokenRefreshRequired", -EACCES},
        {0, "RequestTimeout", -EHOSTDOWN},
        {0, "IncompleteBody", -EHOSTDOWN},
        {0, "BadDigest", -EBADMSG}, /* the body was damaged on its way */
        {0, "XAmzContentSHA256Mismatch", -EBADMSG},
        {0, "OperationAborted", -EBUSY},
        {401, NULL, -EACCES},
        {403, NULL, -EACCES},
        {404, NULL, -ENXIO},
        {408, NULL, -EHOSTDOWN},
        {429, NULL, -EBUSY},
        {501, NULL, -EINVAL},
        {503, NULL, -EBUSY},
        {507, NULL, -ENOSPC},
    };
    if (status == 412 && order->etag)
        return -ESTALE;
    for (size_t i = 0; i < ARRAY_COUNT(classes); i++) {
        if ((!classes[i].status || classes[i].status == status) &&
            (!classes[i].code || strcmp(classes[i].code, code) == 0))
            return classes[i].error;
    }
    return status >= 500 ? -EHOSTDOWN : -EINVAL;
}

int object_refusal(struct object_call *call)
{
    const struct http_answer *answer = &call->answer;
    char code[CODE_MAX], message[OBJECT_TEXT_MAX];
    (void)parse_element(answer->error_body, "Code", code, sizeof code); /* else empty */
    (void)parse_element(answer->error_body, "Message", message, sizeof message);
    int error = classify(call->order, answer->status, code);
    if (follow_redirect(call) || (error == -EACCES && (correct_clock(call) || expire_role(call))))
        return -EAGAIN;
    if (answer->status / 100 == 3)
        return object_fail(call, error,
                           "%s redirects in a circle, to another domain or to another scheme: name "
                           "the bucket's own endpoint",
                           call->place.host);
    return object_fail(call, error, "%s answers %u%s%s%s%s", call->place.host, answer->status,
                       code[0] ? " " : "", code, message[0] ? ": " : "", message);
}
