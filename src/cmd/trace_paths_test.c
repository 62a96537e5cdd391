/* SPDX-License-Identifier: MIT */
/* Goal: each event gets the path that its inode has in the traced tree, and none if it is outside.
 * Memory stays bounded. Method: a model of a tree answers the questions. Random renames go on in
 * it, and the paths are compared with the model's. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/random.h"
#include "cmd/trace_paths.h"
#include "format/wire_meta.h"

enum { TOP = 2, BESIDE = 3, INODES = 40, GONE = 1000 };

static struct {
    uint64_t dirs[INODES];
    char names[INODES][META_NAME_MAX + 1];
    uint32_t asked;
    struct trace_named named;
} model;

static struct slice text(const char *name)
{
    return slice_of(name, strlen(name));
}

static int model_parent(void *context, uint64_t ino, uint64_t *ret_dir)
{
    model.asked++;
    if (ino >= INODES)
        return -ESTALE;
    *ret_dir = model.dirs[ino];
    return 0;
}

static void model_list(void *context, struct trace_paths *paths, uint64_t dir)
{
    model.asked++;
    for (uint64_t ino = TOP; ino < INODES; ino++) {
        if (model.dirs[ino] == dir)
            assert_true(trace_paths_listed(paths, dir, text(model.names[ino]), ino));
    }
}

/* /n2 is traced. All inodes behind /n3 are in it. */
static struct trace_paths *start(bool is_dir)
{
    const struct trace_top top = {TOP, is_dir, CFS_ROOT_INO, text("n2"), "/top"};
    for (uint32_t ino = TOP; ino < INODES; ino++) {
        model.dirs[ino] = ino <= BESIDE ? CFS_ROOT_INO : BESIDE;
        (void)snprintf(model.names[ino], sizeof model.names[ino], "n%u", ino);
    }
    model.asked = 0;
    return trace_paths_new(&top, &(struct trace_source){model_parent, model_list, NULL});
}

static const char *follow(struct trace_paths *paths, struct trace_event event)
{
    const enum trace_place place = trace_paths_follow(paths, &event, &model.named);
    return place == TRACE_INSIDE ? model.named.path : place == TRACE_OUTSIDE ? "out" : "unknown";
}

static struct trace_event on(uint16_t type, uint64_t ino, const char *name, uint64_t found)
{
    return (struct trace_event){{.type = type, .ino = ino, .found = found}, text(name), {0}};
}

static bool is_below(uint64_t ino, uint64_t dir)
{
    while (ino != dir && ino != CFS_ROOT_INO)
        ino = model.dirs[ino];
    return ino == dir;
}

static void expect_path(struct trace_paths *paths, uint64_t ino)
{
    char path[TRACE_PATH_MAX];
    size_t at = sizeof path - 1;
    path[at] = '\0';
    for (uint64_t up = ino; up != CFS_ROOT_INO; up = model.dirs[up]) {
        const char *name = up == TOP ? "top" : model.names[up];
        at -= strlen(name);
        memcpy(path + at, name, strlen(name));
        path[--at] = '/';
    }
    assert_string_equal(follow(paths, on(RPC_OBJ_WRITE, ino, "", 0)),
                        is_below(ino, TOP) ? path + at : "out");
}

static void test_renames(void **state)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct trace_paths *paths = start(true);
        struct random random;
        random_init(&random, seed);
        for (uint32_t step = 0; step < 200; step++) {
            const uint64_t ino = BESIDE + 1 + random_below(&random, INODES - BESIDE - 1);
            const uint64_t to = TOP + random_below(&random, INODES - TOP);
            char name[16];
            (void)snprintf(name, sizeof name, "s%u", step);
            struct trace_event event = on(RPC_RENAME, model.dirs[ino], model.names[ino], 0);
            event.head.ino2 = to;
            event.head.status = is_below(to, ino) ? -EINVAL : 0;
            event.name2 = text(name);
            const bool shown = is_below(model.dirs[ino], TOP) || is_below(to, TOP);
            assert_int_equal(strcmp(follow(paths, event), "out") != 0, shown);
            if (event.head.status == 0) {
                model.dirs[ino] = to;
                memcpy(model.names[ino], name, sizeof name);
            }
            expect_path(paths, TOP + random_below(&random, INODES - TOP));
        }
        trace_paths_free(paths);
    }
}

static void test_gone(void **state)
{
    struct trace_paths *paths = start(true);
    const struct trace_event made = on(RPC_CREATE, TOP, "brief", GONE);
    trace_paths_preview(paths, &made);
    assert_string_equal(follow(paths, on(RPC_OBJ_WRITE, GONE, "", 0)), "/top/brief"); /* P3 */
    assert_string_equal(follow(paths, made), "/top/brief");
    assert_string_equal(follow(paths, on(RPC_UNLINK, TOP, "brief", 0)), "/top/brief");
    assert_string_equal(follow(paths, on(RPC_OBJ_WRITE, GONE, "", 0)), "/top/brief"); /* P1 */
    assert_int_equal(model.asked, 0);
    assert_string_equal(follow(paths, on(RPC_OBJ_WRITE, GONE + 1, "", 0)), "unknown");
    assert_string_equal(follow(paths, on(RPC_OBJ_WRITE, GONE + 1, "", 0)), "unknown");
    assert_int_equal(model.asked, 1);
    trace_paths_free(paths);
}

static void test_file(void **state)
{
    struct trace_paths *paths = start(false);
    assert_string_equal(follow(paths, on(RPC_OPEN, TOP, "", 0)), "/top");
    assert_string_equal(follow(paths, on(RPC_UNLINK, CFS_ROOT_INO, "n2", 0)), "/top");
    assert_string_equal(follow(paths, on(RPC_LOOKUP, BESIDE, "link", TOP)), "/top");
    assert_string_equal(follow(paths, on(RPC_UNLINK, CFS_ROOT_INO, "n22", 0)), "out");
    assert_string_equal(follow(paths, on(RPC_OPEN, BESIDE, "", 0)), "out");
    assert_int_equal(model.asked, 0);
    trace_paths_free(paths);
}

static void test_bounds(void **state)
{
    struct trace_paths *paths = start(true);
    char name[META_NAME_MAX + 1] = {0};
    memset(name, 'x', META_NAME_MAX);
    for (uint64_t i = 0; i < 30; i++)
        (void)follow(paths, on(RPC_MKDIR, i ? GONE + i - 1 : TOP, name, GONE + i));
    const char *path = follow(paths, on(RPC_CREATE, GONE + 29, "end", 0));
    assert_non_null(strstr(path, "x/.../x"));
    assert_string_equal(path + strlen(path) - 5, "x/end");
    (void)follow(paths, on(RPC_LOOKUP, GONE + 1, "ring", GONE));
    assert_string_equal(follow(paths, on(RPC_OPEN, GONE, "", 0)), "unknown");
    for (uint64_t i = 0; i < 3 * TRACE_INODES_MAX; i++) {
        assert_string_equal(follow(paths, on(RPC_CREATE, TOP, "f", GONE + i)), "/top/f");
        assert_true(trace_paths_count(paths) <= TRACE_INODES_MAX);
    }
    trace_paths_free(paths);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_renames), cmocka_unit_test(test_gone),
                                       cmocka_unit_test(test_file), cmocka_unit_test(test_bounds)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
