/* SPDX-License-Identifier: MIT */
/* The four examples that AWS publishes in the S3 API reference, "Signature Calculations for the
 * Authorization Header: Transferring Payload in a Single Chunk". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "object/sign.h"

/* before, after: the headers that sort before and behind the two that every request has. */
static void expect(struct sign_request request, const char *body, const char *before,
                   const char *after, const char *wanted)
{
    static const struct object_credentials example = {
        .access_key = "AKIAIOSFODNN7EXAMPLE",
        .secret_key = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
    static const char start[] =
        "AWS4-HMAC-SHA256 "
        "Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders=";
    char hash[SIGN_HASH_TEXT], time[SIGN_TIME_TEXT], headers[512], value[SIGN_AUTHORIZATION_MAX];
    struct object_body hashed = {.data = body};
    object_body_grow(&hashed, (uint32_t)strlen(body));
    sign_hash_body(&hashed, hash);
    sign_time(1369353600, time);
    snprintf(headers, sizeof headers, "%sx-amz-content-sha256:%s\nx-amz-date:%s\n%s", before, hash,
             time, after);
    request.headers = headers;
    request.body_hash = hash;
    request.time = time;
    request.region = "us-east-1";
    sign_authorize(&request, &example, value);
    assert_memory_equal(value, start, strlen(start));
    assert_string_equal(value + strlen(start), wanted);
}

#define HOST "host:examplebucket.s3.amazonaws.com\n"

static void published_vectors(void **state)
{
    expect((struct sign_request){.method = "GET", .path = "/test.txt", .query = ""}, "",
           HOST "range:bytes=0-9\n", "",
           "host;range;x-amz-content-sha256;x-amz-date,"
           "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
    expect((struct sign_request){.method = "PUT", .path = "/test%24file.text", .query = ""},
           "Welcome to Amazon S3.", "date:Fri, 24 May 2013 00:00:00 GMT\n" HOST,
           "x-amz-storage-class:REDUCED_REDUNDANCY\n",
           "date;host;x-amz-content-sha256;x-amz-date;x-amz-storage-class,"
           "Signature=98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
    expect((struct sign_request){.method = "GET", .path = "/", .query = "lifecycle="}, "", HOST, "",
           "host;x-amz-content-sha256;x-amz-date,"
           "Signature=fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
    expect((struct sign_request){.method = "GET", .path = "/", .query = "max-keys=2&prefix=J"}, "",
           HOST, "",
           "host;x-amz-content-sha256;x-amz-date,"
           "Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

static void encoding_is_strict(void **state)
{
    char text[64];
    (void)sign_encode("a/../$ +~-_\xc3\xbc", true, text);
    assert_string_equal(text, "a/../%24%20%2B~-_%C3%BC");
    assert_ptr_equal(sign_encode("a/=", false, text), text + 7);
    assert_string_equal(text, "a%2F%3D");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(published_vectors),
        cmocka_unit_test(encoding_is_strict),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
