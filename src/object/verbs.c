/* SPDX-License-Identifier: MIT */
/* GET, PUT, DELETE and LIST: what each asks for, and which answers it accepts (O2). */
#include "base/mem.h"
#include "object/object_internal.h"

enum { PAGE_BYTES_MAX = 8 << 20 }; /* 1000 keys of 1024 bytes, each byte as an XML entity */

/* context: NULL, or the place for the object's size. */
static int accept_get(const struct object_order *order, const struct http_answer *answer)
{
    char value[80];
    struct parse_range range = {0};
    if (answer->status == 206) {
        if (!http_header(answer->headers, "content-range", value, sizeof value) ||
            !parse_range(value, &range) || range.offset != order->offset ||
            range.bytes != MIN(range.size_bytes - range.offset, (uint64_t)order->room_bytes))
            return -EBADMSG;
    } else if (answer->status == 200) { /* the whole object */
        if (!http_header(answer->headers, "content-length", value, sizeof value) ||
            !parse_number(value, &range.size_bytes) || (order->offset && range.size_bytes))
            return -EBADMSG;
        range.bytes = range.size_bytes;
    } else if (answer->status != 416) { /* the object ends before the range */
        return -EBADMSG;
    }
    if (range.bytes != answer->body_bytes)
        return -EBADMSG;
    if (order->context)
        *(uint64_t *)order->context = range.size_bytes;
    return (int)range.bytes;
}

static struct object_order get_order(const char *key, uint64_t offset, void *data, uint32_t bytes,
                                     uint64_t deadline_ns)
{
    assert(bytes > 0 && offset <= INT64_MAX);
    return (struct object_order){.method = "GET",
                                 .key = key,
                                 .room = data,
                                 .room_bytes = bytes,
                                 .ranged = true,
                                 .offset = offset,
                                 .deadline_ns = deadline_ns,
                                 .accept = accept_get};
}

static may_yield int get(struct object_client *client, const struct object_order *order)
{
    int result = object_run(client, order);
    if (result >= 0) {
        client->counters.gets++;
        client->counters.get_bytes += (uint64_t)result;
    }
    return result;
}

may_yield int object_get(struct object_client *client, const char *key, uint64_t offset, void *data,
                         uint32_t bytes, uint64_t deadline_ns)
{
    struct object_order order = get_order(key, offset, data, bytes, deadline_ns);
    return get(client, &order);
}

may_yield int object_get_listed(struct object_client *client, const struct object_entry *entry,
                                uint64_t offset, void *data, uint32_t bytes, uint64_t deadline_ns)
{
    struct object_order order = get_order(entry->key, offset, data, bytes, deadline_ns);
    order.etag = entry->etag[0] ? entry->etag : NULL;
    return get(client, &order);
}

may_yield int object_probe(struct object_client *client, const char *key, uint64_t deadline_ns,
                           uint64_t *ret_size_bytes)
{
    uint8_t first;
    struct object_order order = get_order(key, 0, &first, 1, deadline_ns);
    order.context = ret_size_bytes;
    return MIN(get(client, &order), 0);
}

/* The ETag tells a store from a web server that answers 200 to everything. */
static int accept_put(const struct object_order *order, const struct http_answer *answer)
{
    char etag[OBJECT_ETAG_MAX];
    return http_header(answer->headers, "etag", etag, sizeof etag) ? 0 : -EBADMSG;
}

may_yield int object_put_watched(struct object_client *client, const char *key,
                                 const struct object_body *body, uint64_t deadline_ns,
                                 bool *ret_repeated)
{
    bool repeated = false;
    const struct object_order order = {.method = "PUT",
                                       .key = key,
                                       .body = *body,
                                       .deadline_ns = deadline_ns,
                                       .accept = accept_put,
                                       .repeated = &repeated};
    int result = object_run(client, &order);
    if (result == 0) {
        client->counters.puts++;
        client->counters.put_bytes += body->bytes;
        *ret_repeated = repeated;
    }
    return result;
}

may_yield int object_put(struct object_client *client, const char *key, const void *data,
                         uint32_t bytes, uint64_t deadline_ns)
{
    struct object_body body = {.data = data};
    bool repeated;
    object_body_grow(&body, bytes);
    return object_put_watched(client, key, &body, deadline_ns, &repeated);
}

static int accept_delete(const struct object_order *order, const struct http_answer *answer)
{
    return answer->body_bytes == 0 ? 0 : -EBADMSG;
}

may_yield int object_delete(struct object_client *client, const char *key, uint64_t deadline_ns)
{
    const struct object_order order = {
        .method = "DELETE", .key = key, .deadline_ns = deadline_ns, .accept = accept_delete};
    int result = object_run(client, &order);
    if (result < 0 && result != -ENOENT)
        return result;
    client->counters.deletes++;
    return 0;
}

struct listing {
    const char *prefix;
    struct object_page *page;
    char query[OBJECT_QUERY_MAX];
    char xml[PAGE_BYTES_MAX + 1];
};

static int accept_list(const struct object_order *order, const struct http_answer *answer)
{
    struct listing *listing = order->context;
    listing->xml[answer->body_bytes] = '\0';
    return parse_page(listing->xml, listing->prefix, listing->page) ? 0 : -EBADMSG;
}

may_yield int object_list(struct object_client *client, const char *prefix,
                          struct object_page *page, uint64_t deadline_ns)
{
    if (strlen(prefix) > OBJECT_KEY_MAX)
        return -EINVAL;
    struct listing *listing = mem_alloc(sizeof *listing);
    listing->prefix = prefix;
    listing->page = page;
    char *end = listing->query;
    if (page->token[0]) {
        end = sign_encode(page->token, false, stpcpy(end, "continuation-token="));
        *end++ = '&';
    }
    static_assert(OBJECT_PAGE_ENTRIES == 1000, "as in the query");
    (void)sign_encode(
        prefix, false,
        stpcpy(end, "delimiter=%2F&encoding-type=url&list-type=2&max-keys=1000&prefix="));
    const struct object_order order = {.method = "GET",
                                       .query = listing->query,
                                       .room = listing->xml,
                                       .room_bytes = PAGE_BYTES_MAX,
                                       .deadline_ns = deadline_ns,
                                       .accept = accept_list,
                                       .context = listing};
    int result = object_run(client, &order);
    mem_free(listing);
    return result;
}
