/* SPDX-License-Identifier: MIT */
/* Texts from outside: configuration, files of credentials, documents of a store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "object/parse.h"

static void files_of_the_usual_tools(void **state)
{
    static const struct {
        const char *text, *profile, *wanted;
    } cases[] = {
        {"# c\n[x]\naccess_key=no\n[default]\r\naws_access_key_id = "
         "A\r\naws_secret_access_key=S=#\n"
         "aws_session_token = T\n[y]\nregion=no",
         NULL, "A S=# T "},
        {"[remote]\ntype = s3\naccess_key_id = A\nsecret_access_key = S\nregion = eu", NULL,
         "A S  eu"},
        {"access_key = A\nsecret_key = S", NULL, "A S  "},
        {"[default]\n[profile p]\naccess_key=A\nsecret_key=S", "p", "A S  "},
        {"[a]\naccess_key=A\n[b]\nsecret_key=S", NULL, "there is no section [default]"},
        {"[a]\naccess_key=A\nsecret_key=S", "b", "there is no section [b]"},
        {"[default]\naccess_key=A", NULL, "aws_secret_access_key is missing"},
        {"\nA:secret", NULL, "line 2 is neither [SECTION] nor NAME = VALUE"},
        {"region=01234567890123456789012345678901", NULL, "line 1 is too long"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct object_config config = {0};
        char text[sizeof config];
        if (object_credentials_parse(cases[i].text, cases[i].profile, &config, text) == 0)
            snprintf(text, sizeof text, "%s %s %s %s", config.credentials.access_key,
                     config.credentials.secret_key, config.credentials.token, config.region);
        assert_string_equal(text, cases[i].wanted);
    }
}

static void bad_configurations(void **state)
{
    static const char *const endpoints[] = {"host",           "file:///etc", "http://",
                                            "http://u@h",     "http://h/b",  "http://h:0",
                                            "http://h:70000", "http://[::1"};
    const struct object_config good = {
        .endpoint = "http://[::1]:80/", .bucket = "b", .credentials = {"A", "S", ""}};
    struct object_config config = good;
    assert_null(object_config_check(&good));
    for (size_t i = 0; i < ARRAY_COUNT(endpoints); i++) {
        strcpy(config.endpoint, endpoints[i]);
        assert_non_null(object_config_check(&config));
    }
    config = good;
    strcpy(config.credentials.token, "t\nx-evil:1");
    assert_non_null(object_config_check(&config));
    config = good;
    memset(config.bucket, 'b', sizeof config.bucket);
    assert_non_null(object_config_check(&config));
}

static bool page_of(const char *head, const char *key, struct object_page *page)
{
    char xml[512];
    snprintf(xml, sizeof xml,
             "%s<Contents><Key>%s</Key><Size>7</Size><ETag>&#34;e&quot;</ETag>"
             "<LastModified>2013-05-24T00:00:01.000Z</LastModified></Contents></ListBucketResult>",
             head, key);
    return parse_page(xml, "p", page);
}

#define LAST "<IsTruncated>false</IsTruncated>"
#define MORE "<NextContinuationToken>t</NextContinuationToken>"
#define URL  "<EncodingType>url</EncodingType>"

static void pages(void **state)
{
    static struct object_page page;
    const struct object_entry *entry = page.entries;
    assert_true(page_of(MORE, "p+%41&lt;&#x20ac;", &page));
    assert_string_equal(entry->key, "p+%41<\xe2\x82\xac");
    assert_string_equal(entry->etag, "\"e\"");
    assert_true(page.count == 1 && entry->size_bytes == 7 && entry->modified_s == 1369353601);
    assert_false(page_of(MORE, "p", &page)); /* the list would never end */
    assert_false(page_of("", "p", &page));   /* it would end too early */
    assert_false(page_of(LAST, "q", &page));
    assert_false(page_of(LAST, "p&x;", &page));
    assert_false(page_of(LAST URL, "p%4", &page));
    assert_string_equal(page.token, "t");
    assert_true(page_of(LAST URL, "p+%41%00x", &page));
    assert_string_equal(entry->key, "p A");
    assert_true(entry->key_bytes == 5 && !page.token[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_of_the_usual_tools),
        cmocka_unit_test(bad_configurations),
        cmocka_unit_test(pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
