/* SPDX-License-Identifier: MIT */
/* Target object: the answers of an S3 store and of the instance metadata service, to a client.
 * The input is a byte for the verb and the identity, then a list of answers: "STATUS\nHEADERS", a
 * zero byte, the body. Each body is also read as a file of credentials. */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "env/sim_http.h"
#include "fuzz.h"
#include "object/listing.h"

enum { GET, PUT, DELETE, LIST, VERB_MASK = 3, WITH_ROLE = 4, AT_AMAZON = 8 };
enum { GET_OFFSET = 2, GET_BYTES = 3, CALL_S = 5 };

struct play {
    struct sim_http_server server;
    struct reader answers;
    uint8_t kind;
    int result;
    bool done;
};

static void copy_text(char *text, size_t text_max, struct slice from)
{
    snprintf(text, text_max, "%.*s", (int)from.bytes, (const char *)from.data);
}

static struct sim_http_outcome serve(struct sim_http_server *server,
                                     const struct http_request *request, struct http_answer *answer)
{
    struct slice part;
    /* Nothing that a store says may break a later request apart. */
    assert(!strpbrk(request->url, " \r\n") && !strchr(request->headers, '\r') &&
           !strstr(request->headers, "\n\n"));
    if (!fuzz_next(&container_of(server, struct play, server)->answers, &part))
        return (struct sim_http_outcome){-ERR_CONN_REFUSED, NS_PER_S};
    size_t head_bytes = MIN(strnlen(part.data, part.bytes) + 1, part.bytes);
    struct slice body = slice_of((const char *)part.data + head_bytes, part.bytes - head_bytes);
    copy_text(answer->headers, sizeof answer->headers, part);
    copy_text(answer->error_body, sizeof answer->error_body, body);
    answer->status = (uint32_t)(strtoul(answer->headers, NULL, 10) % 1000);

    struct object_config config = {.endpoint = "http://h", .bucket = "b"};
    char why[OBJECT_TEXT_MAX];
    if (object_credentials_parse(answer->error_body, NULL, &config, why) == 0)
        (void)object_config_check(&config);

    if (answer->status / 100 == 2 && body.bytes > request->room_bytes)
        return (struct sim_http_outcome){-EMSGSIZE, NS_PER_MS};
    if (answer->status / 100 == 2) {
        memcpy(request->room, body.data, body.bytes);
        answer->body_bytes = body.bytes;
    }
    return (struct sim_http_outcome){0, NS_PER_MS};
}

static int list_and_get(struct object_client *client, uint64_t deadline_ns)
{
    struct object_page *page = mem_alloc(sizeof *page);
    char data[GET_BYTES];
    int result;
    page->token[0] = '\0';
    do {
        result = object_list(client, "p/", page, deadline_ns);
        for (uint32_t i = 0; result >= 0 && i < page->count; i++) {
            const struct object_entry *entry = &page->entries[i];
            assert(strncmp(entry->key, "p/", 2) == 0 && !entry->key[entry->key_bytes]);
            if (!entry->is_folder)
                result = object_get_listed(client, entry, GET_OFFSET, data, GET_BYTES, deadline_ns);
        }
    } while (result >= 0 && page->token[0]);
    mem_free(page);
    return result;
}

static void call(void *context)
{
    struct play *play = context;
    struct object_config config = {
        .endpoint = "https://s3.x.org", .bucket = "b", .identity = OBJECT_ROLE};
    if (play->kind & AT_AMAZON)
        strcpy(config.endpoint, "https://s3.amazonaws.com");
    if (!(play->kind & WITH_ROLE)) {
        config.identity = OBJECT_KEYS;
        config.credentials = (struct object_credentials){"A", "S", ""};
    }
    struct object_client *client;
    char data[GET_BYTES];
    uint64_t deadline_ns = env_now_ns() + CALL_S * NS_PER_S;
    int verb = play->kind & VERB_MASK, opened = object_open(&config, &client);
    assert(opened == 0);
    play->result = verb == GET   ? object_get(client, "k", GET_OFFSET, data, GET_BYTES, deadline_ns)
                   : verb == PUT ? object_put(client, "k", "v", 1, deadline_ns)
                   : verb == DELETE ? object_delete(client, "k", deadline_ns)
                                    : list_and_get(client, deadline_ns);
    assert(play->result <= GET_BYTES && play->result != -EAGAIN);
    assert(!strpbrk(object_counters(client)->last_text, "\n\033"));
    object_close(client);
    play->done = true;
}

/* Returns the call's result. */
static int run(struct slice input)
{
    struct play play = {.server.serve = serve};
    struct sim *sim = sim_new(1);
    reader_init(&play.answers, input.data, input.bytes);
    reader_copy(&play.answers, &play.kind, 1);
    sim_http_add(sim, &play.server);
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.1")), "call", call, &play);
    sim_run_for(sim, (CALL_S + 1) * NS_PER_S);
    assert(play.done);
    sim_free(sim);
    return play.result;
}

void fuzz_object(struct slice input)
{
    (void)run(input);
}

/* Each true input ends in a success. '|' stands for the zero byte. */
static void keep(const char *name, uint8_t kind, const char *const *answers)
{
    uint8_t input[2048];
    struct writer writer;
    writer_init(&writer, input, sizeof input);
    writer_put(&writer, &kind, 1);
    for (; *answers; answers++) {
        fuzz_put(&writer, *answers, strlen(*answers));
        *(writer.cursor - strlen(strchr(*answers, '|'))) = '\0';
    }
    assert(writer_ok(&writer) && run(slice_of(input, writer_bytes(&writer))) >= 0);
    fuzz_keep(name, input, writer_bytes(&writer));
}
#define KEEP(name, kind, ...) keep(name, kind, (const char *const[]){__VA_ARGS__, NULL})
#define RANGE                 "206\nContent-Range: bytes 2-4/9\r\n|234"

void fuzz_object_make(void)
{
    KEEP("redirects", GET, "307\nLocation: https://b.e.x.org:443/k\r\n|",
         "301\n|<Endpoint>f.x.org</Endpoint>", "400\n|<Region>eu</Region>",
         "200\nContent-Length: 3\r\n|012", RANGE);
    KEEP("clock", PUT | AT_AMAZON, "301\nx-amz-bucket-region: eu\r\n|",
         "403\nDate: Fri, 24 May 2013 00:00:00 GMT\r\n|",
         "503\n|<Code>SlowDown</Code><Message>a&lt;&#x20ac;</Message>", "200\nETag: \"e\"\r\n|");
    KEEP("role", GET | WITH_ROLE, "200\n|session", "200\n|name\n",
         "200\n|{\"AccessKeyId\" : \"A\", \"SecretAccessKey\":\"S\", \"Token\":\"t\\/1\"}", RANGE);
    KEEP("credentials", DELETE, "500\n|# c\n[profile p]\naccess_key = A\nsecret_key=S\nregion=eu",
         "204\n|");
    KEEP("list", LIST,
         "200\n|<EncodingType>url</EncodingType><NextContinuationToken>t=</NextContinuationToken>"
         "<Contents><Key>p/a+%41</Key><ETag>&#34;e&quot;</ETag><Size>9</Size>"
         "<LastModified>2013-05-24T00:00:01.000Z</LastModified></Contents></ListBucketResult>",
         RANGE,
         "200\n|<IsTruncated>false</IsTruncated>"
         "<CommonPrefixes><Prefix>p/d/</Prefix></CommonPrefixes></ListBucketResult>");
}
