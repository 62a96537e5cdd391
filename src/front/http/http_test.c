/* SPDX-License-Identifier: MIT */
/* What the HTTP front decides without a socket: requests, and samples as text. Random and cut-off
 * bytes go through both readers. test/system/metrics.py has the sockets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/random.h"
#include "env/linux.h"
#include "format/metric.h"
#include "front/http/openmetrics.h"
#include "front/http/request.h"

static int parse(const char *head, struct web_request *ret_request)
{
    return web_request_parse(slice_of(head, strlen(head)), ret_request);
}

static void test_request(void **state)
{
    static const char head[] = "HEAD /metrics?a=b HTTP/1.1\r\nX: y\r\nhOsT:\tlocalhost:1 \r\n\r\n";
    struct web_request request;
    assert_int_equal(parse(head, &request), 0);
    assert_true(slice_equal(request.path, slice_of("/metrics", 8)));
    assert_true(request.head_only && request.names_loopback);
    for (size_t bytes = 0; bytes < strlen(head); bytes++)
        assert_int_equal(web_request_parse(slice_of(head, bytes), &request), -EAGAIN);
    assert_int_equal(parse("GET / HTTP/1.0\r\n\r\nHost: localhost\r\n\r\n", &request), 0);
    assert_false(request.head_only || request.names_loopback);
    assert_int_equal(parse("POST / HTTP/1.1\r\n\r\n", &request), -EOPNOTSUPP);
    assert_int_equal(parse("GET / HTTP/2.0\r\n\r\n", &request), -EPROTO);
    assert_int_equal(parse("\r\n\r\n", &request), -EPROTO);
    assert_int_equal(parse("GET / HTTP/1.1\r\nHost: a\r\nHost: [::1]\r\n\r\n", &request), -EPROTO);
}

static void test_hosts(void **state)
{
    static const struct {
        const char *host;
        bool loopback;
    } rows[] = {{"127.0.0.1", true},
                {"127.1.2.3:80", true},
                {"[::1]:17400", true},
                {"LOCALHOST", true},
                {"127.0.0.1.evil.org", false},
                {"localhost.evil.org", false},
                {"localhost:1@evil.org", false},
                {"evil.org:127", false},
                {"10.0.0.1", false},
                {"", false}};
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        struct text head = {0};
        struct web_request request;
        text_print(&head, "GET / HTTP/1.1\r\nX-Host: localhost\r\nHost: %s\r\n\r\n", rows[i].host);
        assert_int_equal(parse(head.data, &request), 0);
        assert_int_equal(request.names_loopback, rows[i].loopback);
        text_fini(&head);
    }
}

/* Each input has a block of its own size, so that ASan sees a read behind it. */
static void test_damaged_requests(void **state)
{
    static const char good[] = "GET /a?b HTTP/1.1\r\nHost: 127.0.0.1:1\r\nA: b\r\n\r\n";
    static const char marks[] = "\r\n :?.1";
    struct random random = {1};
    for (uint32_t round = 0; round < 100000; round++) {
        const size_t bytes = sizeof good - 1;
        char *head = memcpy(mem_alloc(bytes), good, bytes);
        struct web_request request;
        for (uint32_t i = 0; i <= round % 8; i++)
            head[random_below(&random, bytes)] = marks[random_below(&random, sizeof marks)];
        if (web_request_parse(slice_of(head, bytes), &request) == 0)
            assert_in_range((const char *)request.path.data + request.path.bytes - head, 0, bytes);
        mem_free(head);
    }
}

static void test_histogram(void **state)
{
    struct histogram histogram = {0};
    assert_int_equal(histogram_quantile_ns(&histogram, 0.5), 0);
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS - 1; i++) {
        histogram_add(&histogram, histogram_bound_ns(i));
        histogram_add(&histogram, histogram_bound_ns(i) + 1);
    }
    histogram_add(&histogram, 0);
    histogram_add(&histogram, 1000 * NS_PER_S);
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        assert_int_equal(histogram.buckets[i], 2);
    assert_int_equal(histogram_quantile_ns(&histogram, 1), 8388608 * NS_PER_US);
    histogram = (struct histogram){0};
    for (uint64_t us = 1; us <= 1024; us++)
        histogram_add(&histogram, us * NS_PER_US);
    assert_int_equal(histogram_quantile_ns(&histogram, 0.75), 768 * NS_PER_US);
}

static bool ends_with(const char *text, const char *end)
{
    return strlen(text) >= strlen(end) && strcmp(text + strlen(text) - strlen(end), end) == 0;
}

static void test_table(void **state)
{
    for (uint32_t number = 0; number <= METRIC_NUMBER_MAX; number++) {
        const struct metric_row *row = metric_row(number);
        if (!row)
            continue;
        assert_int_equal(ends_with(row->name, "_bytes"), row->unit == METRIC_BYTES);
        assert_int_equal(ends_with(row->name, "_seconds"), row->unit == METRIC_SECONDS);
        assert_null(strpbrk(row->help, "\\\"\n"));
        for (uint32_t other = 0; other < number; other++)
            assert_true(!metric_row(other) || strcmp(metric_row(other)->name, row->name) != 0);
    }
}

static void test_foreign_samples(void **state)
{
    static const struct wire_sample heads[] = {{METRIC_NUMBER_MAX + 1, 1, ""},
                                               {METRIC_MEMORY, 1, "label"},
                                               {METRIC_GROUPS, 1, ""},
                                               {METRIC_GROUPS, 1, "a\"} 1\n"},
                                               {METRIC_REQUEST_DURATION, 1, "op"},
                                               {METRIC_GROUPS, 1, "member"}};
    uint8_t bytes[256];
    struct writer writer;
    struct reader reader;
    struct metric_sample sample;
    writer_init(&writer, bytes, sizeof bytes);
    for (size_t i = 0; i < ARRAY_COUNT(heads); i++) {
        writer_put(&writer, &heads[i], sizeof heads[i]);
        writer_u64(&writer, i);
    }
    const size_t all = writer_bytes(&writer);
    metric_put_histogram(&writer, METRIC_MOUNT_DURATION, "op", &(struct histogram){0});
    assert_int_equal(writer_bytes(&writer), all); /* there is no room */
    for (size_t cut = 0; cut <= all; cut++) {
        reader_init(&reader, bytes, cut);
        assert_int_equal(metric_next(&reader, &sample), cut == all);
    }
    assert_int_equal(sample.value, ARRAY_COUNT(heads) - 1);
    assert_false(metric_next(&reader, &sample));
}

static void test_merge(void **state)
{
    struct metric_sample peak = {METRIC_TIER_LAG, .value = 5}, sum = {METRIC_TIER, .value = 5};
    metric_merge(&peak, &(struct metric_sample){METRIC_TIER_LAG, .value = 3});
    metric_merge(&sum, &(struct metric_sample){METRIC_TIER, .value = 3});
    assert_int_equal(peak.value, 5);
    assert_int_equal(sum.value, 8);
}

static may_yield void expose_fiber(void *arg)
{
    uint8_t bytes[512];
    struct writer samples;
    struct histogram histogram = {0};
    struct openmetrics_source sources[2] = {0};
    histogram_add(&histogram, 20 * NS_PER_US);
    histogram_add(&histogram, 10 * NS_PER_S);
    writer_init(&samples, bytes, sizeof bytes);
    metric_put(&samples, METRIC_UPTIME, 2 * NS_PER_S);
    metric_put_labeled(&samples, METRIC_REQUEST_ERRORS, "open", 7);
    sources[0].samples = slice_of(bytes, writer_bytes(&samples));
    metric_put_histogram(&samples, METRIC_REQUEST_DURATION, "open", &histogram);
    sources[1].samples = slice_of(bytes, writer_bytes(&samples));
    openmetrics_label(&sources[0].labels, "n", "\"\\\n\xff");
    openmetrics_label(&sources[1].labels, "n", "b");
    openmetrics_write(sources, 2, arg);
    text_fini(&sources[0].labels);
    text_fini(&sources[1].labels);
    linux_reactor_stop(reactor_self());
}

static void test_exposition(void **state)
{
    static const char *const parts[] = {
        "# TYPE claudefs_uptime_seconds gauge\n# UNIT claudefs_uptime_seconds seconds\n# HELP ",
        "\nclaudefs_uptime_seconds{n=\"\\\"\\\\%0A%FF\"} 2.0\n",
        "claudefs_uptime_seconds{n=\"b\"} 2.0\n# TYPE ",
        "claudefs_request_duration_seconds histogram\n",
        "_bucket{n=\"b\",op=\"open\",le=\"0.000016\"} 0\n",
        "_bucket{n=\"b\",op=\"open\",le=\"0.000032\"} 1\n",
        "le=\"8.388608\"} 1\n",
        "le=\"+Inf\"} 2\n",
        "_count{n=\"b\",op=\"open\"} 2\n",
        "_sum{n=\"b\",op=\"open\"} 10.00002\n# TYPE claudefs_request_errors counter\n",
        "claudefs_request_errors_total{n=\"b\",op=\"open\"} 7\n# EOF\n"};
    struct text text = {0};
    struct reactor *reactor;
    assert_int_equal(linux_reactor_new(&reactor), 0);
    reactor_spawn(reactor, "expose", expose_fiber, &text);
    assert_int_equal(linux_reactor_run(reactor), 0);
    const char *at = text.data;
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
        at = strstr(at, parts[i]);
        assert_non_null(at);
        at += strlen(parts[i]);
    }
    assert_string_equal(at, "");
    text_fini(&text);
    linux_reactor_free(reactor);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_request),
        cmocka_unit_test(test_hosts),
        cmocka_unit_test(test_damaged_requests),
        cmocka_unit_test(test_histogram),
        cmocka_unit_test(test_table),
        cmocka_unit_test(test_foreign_samples),
        cmocka_unit_test(test_merge),
        cmocka_unit_test(test_exposition),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
