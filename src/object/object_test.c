/* SPDX-License-Identifier: MIT */
/* The client in the simulator: against the simulated store, and against scripted answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/mem.h"
#include "env/gather.h"
#include "env/sim_http.h"
#include "object/object_sim.h"

enum { ALWAYS = 1000000, OFTEN = 150000, CALLERS = 8, BYTES = 1000 };

struct line {
    const char *url, *sent; /* what the request must have; NULL: anything */
    uint32_t status;
    const char *headers, *body;
};

struct world {
    struct object_sim *store;
    struct object_client *client;
    struct sim_http_server server;
    const struct line *script;
    void (*story)(struct world *world);
    uint64_t ended_ns[CALLERS];
    bool done;
};

static uint64_t in_s(uint64_t seconds)
{
    return env_now_ns() + seconds * NS_PER_S;
}

static void reopen(struct world *world, const struct object_config *config)
{
    object_close(world->client);
    assert(object_open(config, &world->client) == 0);
}

static struct sim_http_outcome recite(struct sim_http_server *server,
                                      const struct http_request *request,
                                      struct http_answer *answer)
{
    const struct line *line = container_of(server, struct world, server)->script++;
    assert(line->status && (!line->url || strcmp(line->url, request->url) == 0));
    assert(!line->sent || strstr(request->headers, line->sent));
    answer->status = line->status;
    strcpy(answer->headers, line->headers);
    if (line->status / 100 == 2)
        answer->body_bytes = (uint32_t)strlen(line->body);
    else
        strcpy(answer->error_body, line->body);
    memcpy(request->room, line->body, answer->body_bytes);
    return (struct sim_http_outcome){0, NS_PER_MS};
}

static void tell(void *context)
{
    struct world *world = context;
    struct object_config config;
    object_sim_config(world->store, &config);
    reopen(world, &config);
    world->story(world);
    object_close(world->client);
    world->done = true;
}

/* Stories run in a fiber, where cmocka's checks must not jump. They use assert. */
static void run(void **state)
{
    struct sim *sim = sim_new(1);
    struct world world = {
        .store = object_sim_new(sim, "lab"), .server.serve = recite, .story = *state};
    sim_http_add(sim, &world.server);
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.1")), "story", tell, &world);
    sim_run_for(sim, 1000000 * NS_PER_S);
    assert_true(world.done);
    object_sim_free(world.store);
    sim_free(sim);
}

#define FAULTS(...) object_sim_set_faults(world->store, &(struct object_sim_faults){__VA_ARGS__})

static int use_keys(void *context, uint32_t index)
{
    struct world *world = context;
    uint8_t data[BYTES], got[BYTES];
    char key[32];
    uint32_t bytes = index % 50 * 20, offset = index % 7 * 30;
    uint64_t size;
    snprintf(key, sizeof key, "a b/+%u", index);
    for (uint32_t i = 0; i < BYTES; i++)
        data[i] = (uint8_t)env_entropy_u64();
    assert(object_get(world->client, key, 0, got, BYTES, in_s(3600)) == -ENOENT);
    assert(object_put(world->client, key, data, bytes, in_s(3600)) == 0);
    assert(object_probe(world->client, key, in_s(3600), &size) == 0 && size == bytes);
    int count = object_get(world->client, key, offset, got, 500, in_s(3600));
    assert(count == MAX(0, MIN(500, (int)bytes - (int)offset)));
    assert(memcmp(got, data + offset, count) == 0);
    fiber_sleep(OBJECT_LATE_NS);
    return object_delete(world->client, key, in_s(3600));
}

static void faults_that_pass_cost_no_error(struct world *world)
{
    FAULTS(.slow_ppm = OFTEN, .slow_ns = 60 * NS_PER_S, .throttle_ppm = OFTEN, .error_ppm = OFTEN,
           .lost_answer_ppm = OFTEN, .late_ppm = OFTEN, .late_ns = OBJECT_LATE_NS,
           .get_short_ppm = OFTEN);
    assert(gather_each(300, (struct gather_width){"user", CALLERS}, use_keys, world) == 0);
    const struct object_counters *ours = object_counters(world->client);
    const struct object_sim_counters *its = object_sim_counters(world->store);
    assert(ours->puts == 300 && ours->gets == 600 && ours->deletes == 300 && ours->failures > 500);
    assert(ours->requests == its->requests && ours->requests == 1500 + ours->failures);
    assert(its->objects == 0 && its->bytes == 0 && object_sim_reuses(world->store, NULL) == 0);
}

static void errors_have_classes(struct world *world)
{
    static const struct {
        struct object_sim_faults faults;
        int error;
        uint64_t requests_max;
        const char *text;
    } cases[] = {
        {{.denied = true}, -EACCES, 1, "PUT lab/k: s3.lab.test answers 403 AccessDenied"},
        {{.full = true}, -ENOSPC, 1, "QuotaExceeded"},
        {{.away = true}, -EHOSTDOWN, 28, "listens"},
        {{.silent = true}, -EHOSTDOWN, 4, "no answer"},
        {{.throttle_ppm = ALWAYS}, -EBUSY, 24, "SlowDown"},
    };
    const struct object_counters *counters = object_counters(world->client);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        uint64_t deadline_ns = in_s(100), before = counters->requests;
        object_sim_set_faults(world->store, &cases[i].faults);
        assert(object_put(world->client, "k", "v", 1, deadline_ns) == cases[i].error);
        assert(counters->requests - before <= cases[i].requests_max);
        assert(cases[i].requests_max == 1 || env_now_ns() == deadline_ns);
        assert(counters->failures_in_a_row > i && strstr(counters->last_text, cases[i].text));
    }
    FAULTS(0);
    assert(object_delete(world->client, "", in_s(1)) == -EINVAL); /* that would be the bucket */
    assert(object_delete(world->client, "k", in_s(1)) == 0 && counters->failures_in_a_row == 0);
}

static void end_faults_soon(void *context)
{
    struct world *world = context;
    fiber_sleep(NS_PER_S);
    FAULTS(0);
}

static void repeated_puts_are_told(struct world *world)
{
    static const struct object_sim_faults cases[] = {
        {0}, {.throttle_ppm = ALWAYS}, {.error_ppm = ALWAYS}, {.lost_answer_ppm = ALWAYS}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct object_body body = {.data = "v"};
        bool repeated;
        object_body_grow(&body, 1);
        object_sim_set_faults(world->store, &cases[i]);
        fiber_spawn("end-faults", end_faults_soon, world);
        assert(object_put_watched(world->client, "k", &body, in_s(100), &repeated) == 0);
        assert(repeated == (cases[i].error_ppm || cases[i].lost_answer_ppm));
        fiber_sleep(NS_PER_S);
    }
}

static void the_store_lies_and_is_late(struct world *world)
{
    uint32_t bytes;
    char got;
    FAULTS(.put_dropped_ppm = ALWAYS);
    assert(object_put(world->client, "k", "v", 1, in_s(1)) == 0);
    FAULTS(.late_ppm = ALWAYS, .late_ns = OBJECT_LATE_NS, .put_flipped_ppm = ALWAYS);
    assert(object_put(world->client, "k", "w", 1, in_s(1)) == -EHOSTDOWN);
    assert(!object_sim_next(world->store, "") && object_sim_reuses(world->store, "k") == 1);
    fiber_sleep(OBJECT_LATE_NS);
    assert(__builtin_popcount(*object_sim_peek(world->store, "k", &bytes) ^ 'w') == 1);
    object_sim_poke(world->store, "k", "x", 1);
    assert(strcmp(object_sim_next(world->store, ""), "k") == 0 &&
           !object_sim_next(world->store, "k"));
    FAULTS(.get_flipped_ppm = ALWAYS);
    assert(object_get(world->client, "k", 0, &got, 1, in_s(1)) == 1 && got != 'x');
    FAULTS(.get_missing_ppm = ALWAYS);
    assert(object_get(world->client, "k", 0, &got, 1, in_s(1)) == -ENOENT);
}

static int put_one(void *context, uint32_t index)
{
    static const uint8_t data[BYTES];
    struct world *world = context;
    int result = object_put(world->client, "k", data, BYTES, in_s(100));
    world->ended_ns[index] = env_now_ns();
    return result;
}

/* Each limit lets one call a second through, in the order of arrival. */
static void limits_hold(struct world *world)
{
    static const struct object_limits limits[] = {
        {.requests_per_s = 1}, {.parallel_max = 1}, {.bytes_per_s = BYTES}};
    for (size_t i = 0; i < ARRAY_COUNT(limits); i++) {
        FAULTS(.bytes_per_s = limits[i].parallel_max * BYTES);
        object_set_limits(world->client, &limits[i]);
        assert(gather_each(CALLERS, (struct gather_width){"user", CALLERS}, put_one, world) == 0);
        for (size_t at = 1; at < CALLERS; at++) {
            uint64_t gap_ms = (world->ended_ns[at] - world->ended_ns[at - 1]) / NS_PER_MS;
            assert(gap_ms > 970 && gap_ms < 1030);
        }
    }
    uint8_t room[10 * BYTES];
    for (int i = 0; i < 2; i++) /* only bytes that move count */
        assert(object_get(world->client, "k", 0, room, sizeof room, in_s(2)) == BYTES);
}

static void cancel_soon(void *context)
{
    fiber_sleep(50 * NS_PER_S);
    object_cancel(((struct world *)context)->client);
}

static void cancel_ends_every_wait(struct world *world)
{
    struct object_config config;
    object_sim_config(world->store, &config);
    config.limits.parallel_max = 2;
    for (int away = 0; away < 2; away++) {
        uint64_t end_ns = in_s(50) + NS_PER_MS;
        reopen(world, &config);
        FAULTS(.away = away, .silent = true);
        fiber_spawn("cancel", cancel_soon, world);
        assert(gather_each(CALLERS, (struct gather_width){"user", CALLERS}, put_one, world) ==
               -ERR_CANCELED);
        assert(put_one(world, 0) == -ERR_CANCELED && env_now_ns() < end_ns);
    }
}

static void count_turns(void *context)
{
    struct world *world = context;
    uint32_t turns = 0;
    for (; object_counters(world->client)->requests == 0; turns++)
        fiber_yield();
    assert(turns >= 15);
}

static void others_run_while_a_body_is_hashed(struct world *world)
{
    void *data = mem_zalloc(4 * MIB);
    fiber_spawn("other", count_turns, world);
    assert(object_put(world->client, "k", data, 4 * MIB, in_s(1)) == 0);
    mem_free(data);
}

/* A GET of bytes 2 to 4 must send exactly the requests of the script. */
static void expect(struct world *world, int result, const struct line *script)
{
    char got[3];
    world->script = script;
    assert(object_get(world->client, "k", 2, got, sizeof got, in_s(60)) == result);
    assert(world->script->status == 0 && (result < 0 || memcmp(got, "234", 3) == 0));
}
#define EXPECT(result, ...) expect(world, result, (const struct line[]){__VA_ARGS__, {0}})
#define ANY                 NULL, NULL
#define GOOD                206, "Content-Range: bytes 2-4/9\n", "234"

static void go_to(struct world *world, const char *endpoint, enum object_identity identity)
{
    struct object_config config = {.bucket = "b", .identity = identity};
    if (identity == OBJECT_KEYS)
        config.credentials = (struct object_credentials){"A", "S", ""};
    strcpy(config.endpoint, endpoint);
    reopen(world, &config);
}

static void wrong_answers_are_refused(struct world *world)
{
    go_to(world, "http://h", OBJECT_KEYS);
    EXPECT(3, {ANY, 206, "Content-Range: bytes 0-2/9\n", "012"},
           {ANY, 206, "Content-Range: bytes 2-3/9\n", "23"}, {ANY, 206, "", "abc"},
           {ANY, 200, "Content-Length: 3\n", "012"}, {ANY, 204, "", ""}, {ANY, GOOD});
    EXPECT(-ENXIO, {ANY, 404, "", "<Message>a\033[2J\nb</Message>"});
    assert(strcmp(object_counters(world->client)->last_text, "GET b/k: h answers 404: a?[2J?b") ==
           0);
}

static void redirects_stay_in_the_domain(struct world *world)
{
    go_to(world, "https://s3.amazonaws.com", OBJECT_KEYS);
    EXPECT(3,
           {"https://b.s3.amazonaws.com/k", "/us-east-1/", 301, "x-amz-bucket-region: eu-1\n", ""},
           {"https://b.s3.eu-1.amazonaws.com/k", "/eu-1/", GOOD});
    go_to(world, "https://s3.x.org", OBJECT_KEYS);
    EXPECT(-EINVAL, {ANY, 307, "Location: https://169.254.169.254/\n", ""});
    EXPECT(-EINVAL, {ANY, 307, "Location: https://s3.evilx.org/\n", ""});
    EXPECT(-EINVAL, {ANY, 307, "Location: http://e1.x.org/b/k\n", ""},
           {"https://e1.x.org/b/k", NULL, 301, "", "<Endpoint>b.e2.x.org</Endpoint>"},
           {"https://e2.x.org/b/k", NULL, 307, "Location: https://e1.x.org\n", ""},
           {ANY, 307, "Location: https://e2.x.org\n", ""});
}

static void the_clock_is_corrected_once(struct world *world)
{
    go_to(world, "http://h", OBJECT_KEYS);
    EXPECT(-EACCES, {ANY, 403, "Date: Fri, 24 May 2013 00:00:00 GMT\n", ""},
           {NULL, "20130524T0000", 403, "Date: Sat, 25 May 2013 00:00:00 GMT\n", ""});
    EXPECT(3, {NULL, "20130524T0000", GOOD});
}

static void a_role_is_renewed(struct world *world)
{
    go_to(world, "http://h", OBJECT_ROLE);
    EXPECT(
        3, {ANY, 500, "", ""}, {"http://169.254.169.254/latest/api/token", NULL, 200, "", "s"},
        {NULL, "token:s\n", 200, "", "r"},
        {ANY, 200, "", "{\"AccessKeyId\" : \"A\",\"SecretAccessKey\":\"S\",\"Token\":\"t\\/1\"}"},
        {NULL, "security-token:t/1\n", GOOD});
    EXPECT(3, {ANY, GOOD});
    fiber_sleep(290 * NS_PER_S);
    EXPECT(3, {NULL, "ttl-seconds", 500, "", ""}, {NULL, "security-token:t/1\n", GOOD});
}

#define STORY(story) {.name = #story, .test_func = run, .initial_state = story}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(faults_that_pass_cost_no_error),
        STORY(errors_have_classes),
        STORY(repeated_puts_are_told),
        STORY(the_store_lies_and_is_late),
        STORY(limits_hold),
        STORY(cancel_ends_every_wait),
        STORY(others_run_while_a_body_is_hashed),
        STORY(wrong_answers_are_refused),
        STORY(redirects_stay_in_the_domain),
        STORY(the_clock_is_corrected_once),
        STORY(a_role_is_renewed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
