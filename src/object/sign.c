/* SPDX-License-Identifier: MIT */
/* Signature Version 4 (sign.h), as "Authenticating Requests" of the S3 API reference defines it.
 * libcurl's own signer is not used: its canonical form differs between versions (ADR-0035). */
#include "object/sign.h"

/* SHA256_CTX lies on the fiber's stack. Its successor lies on OpenSSL's heap, and would leak when a
 * simulated node crashes between two steps. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <time.h>

#include "base/hex.h"

#define ALGORITHM "AWS4-HMAC-SHA256"

enum {
    HASH_STEP_BYTES = 256 << 10, /* 0.15 ms with the SHA instructions, 0.6 ms without */
    NAMES_MAX = 128,
    SCOPE_MAX = 64,
};

static void hash_end(SHA256_CTX *context, char text[SIGN_HASH_TEXT])
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    SHA256_Final(hash, context);
    hex_print(hash, SHA256_DIGEST_LENGTH, text);
}

static SHA256_CTX context_of(const struct object_body *body)
{
    SHA256_CTX context;
    static_assert(sizeof context == sizeof body->state, "the state is a context");
    memcpy(&context, body->state, sizeof context);
    if (body->bytes == 0)
        SHA256_Init(&context);
    return context;
}

may_yield void object_body_grow(struct object_body *body, uint32_t bytes)
{
    SHA256_CTX context = context_of(body);
    assert(bytes >= body->bytes && bytes <= OBJECT_BODY_MAX);
    for (uint32_t at = body->bytes; at < bytes; at += HASH_STEP_BYTES) {
        if (at > 0)
            fiber_yield();
        SHA256_Update(&context, (const uint8_t *)body->data + at,
                      MIN(bytes - at, (uint32_t)HASH_STEP_BYTES));
    }
    memcpy(body->state, &context, sizeof context);
    body->bytes = bytes;
}

void sign_hash_body(const struct object_body *body, char ret_hash[SIGN_HASH_TEXT])
{
    SHA256_CTX context = context_of(body);
    hash_end(&context, ret_hash);
}

void sign_time(int64_t wall_s, char ret_time[SIGN_TIME_TEXT])
{
    time_t time = wall_s;
    struct tm parts;
    size_t bytes = strftime(ret_time, SIGN_TIME_TEXT, "%Y%m%dT%H%M%SZ", gmtime_r(&time, &parts));
    assert(bytes == SIGN_TIME_TEXT - 1);
}

char *sign_encode(const char *text, bool is_path, char *ret_encoded)
{
    for (char c; (c = *text) != '\0'; text++) {
        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
            strchr("-._~", c) || (is_path && c == '/'))
            *ret_encoded++ = c;
        else
            ret_encoded += snprintf(ret_encoded, sizeof "%FF", "%%%02X", (uint8_t)c);
    }
    *ret_encoded = '\0';
    return ret_encoded;
}

/* "host;range;x-amz-date" */
static void header_names(const char *headers, char names[NAMES_MAX])
{
    struct writer writer;
    writer_init(&writer, names, NAMES_MAX);
    for (const char *line = headers; *line; line = strchr(line, '\n') + 1) {
        if (line != headers)
            writer_put(&writer, ";", 1);
        writer_put(&writer, line, strcspn(line, ":"));
    }
    writer_put(&writer, "", 1);
    assert(writer_ok(&writer));
}

static void hash_request(const struct sign_request *request, const char *names,
                         char hash[SIGN_HASH_TEXT])
{
    const char *lines[] = {request->method,  request->path, request->query,
                           request->headers, names,         request->body_hash};
    SHA256_CTX context;
    SHA256_Init(&context);
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        if (i > 0)
            SHA256_Update(&context, "\n", 1);
        SHA256_Update(&context, lines[i], strlen(lines[i]));
    }
    hash_end(&context, hash);
}

void sign_authorize(const struct sign_request *request,
                    const struct object_credentials *credentials,
                    char ret_value[SIGN_AUTHORIZATION_MAX])
{
    char names[NAMES_MAX], hash[SIGN_HASH_TEXT], day[sizeof "20130524"], scope[SCOPE_MAX];
    char text[sizeof ALGORITHM + SIGN_TIME_TEXT + SCOPE_MAX + SIGN_HASH_TEXT];
    header_names(request->headers, names);
    hash_request(request, names, hash);
    snprintf(day, sizeof day, "%.8s", request->time);
    snprintf(scope, sizeof scope, "%s/%s/s3/aws4_request", day, request->region);
    snprintf(text, sizeof text, ALGORITHM "\n%s\n%s\n%s", request->time, scope, hash);

    /* Each HMAC is the key of the next. The last is the signature. */
    const char *chain[] = {day, request->region, "s3", "aws4_request", text};
    char key[sizeof "AWS4" + sizeof credentials->secret_key];
    int key_bytes = snprintf(key, sizeof key, "AWS4%s", credentials->secret_key);
    uint8_t mac[SHA256_DIGEST_LENGTH];
    for (size_t i = 0; i < ARRAY_COUNT(chain); i++) {
        bool made = HMAC(EVP_sha256(), key, key_bytes, (const uint8_t *)chain[i], strlen(chain[i]),
                         mac, NULL);
        assert(made);
        memcpy(key, mac, sizeof mac);
        key_bytes = sizeof mac;
    }
    hex_print(mac, SHA256_DIGEST_LENGTH, hash);
    snprintf(ret_value, SIGN_AUTHORIZATION_MAX,
             ALGORITHM " Credential=%s/%s,SignedHeaders=%s,Signature=%s", credentials->access_key,
             scope, names, hash);
}
