/* SPDX-License-Identifier: MIT */
/* Goal: a device that joins gets the targets that it asks for, as far as ports and ids allow, and
 * so does the one that replaces it. Method: commands to the machine, and a look at the map. */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#undef assert
#include "base/assert.h"
#include "base/errors.h"
#include "map/map_fixture.h"

#define DEVICE_BYTES (800 * GIB)

static struct map_view *view;

static int setup(void **state)
{
    view = fixture_first_map(3, 3, 4, 16);
    return 0;
}

static int teardown(void **state)
{
    map_view_put(view);
    return 0;
}

/* A device for so many reactors. old: whom it replaces, or 0. */
static int offer(uint32_t id, uint32_t port, uint32_t count, uint32_t old)
{
    const struct map_command add = {.type = MAP_COMMAND_NODE_ADD, .count = count, .node = old};
    const struct map_node node = {.id = id,
                                  .invitation = view->header->version,
                                  .port = (uint16_t)port,
                                  .host = old,
                                  .size_bytes = DEVICE_BYTES};
    return fixture_apply(&view, &add, &node, sizeof node);
}

static void tell(enum map_command_type type, uint32_t id)
{
    const struct map_command command = {.type = type, .node = id, .incarnation = 1};
    assert_int_equal(fixture_apply(&view, &command, NULL, 0), 0);
}

static void check_slices(uint32_t id, uint32_t host, uint32_t port, uint32_t count)
{
    const struct map_node *first = map_view_node(view, id);
    assert_int_equal(map_view_slices(view, first), count);
    assert_int_equal(view->header->last_node, id + count - 1);
    for (uint32_t i = 0; i < count; i++) {
        assert_true(first[i].id == id + i && first[i].host == host && first[i].target == i);
        assert_true(first[i].port == port + i && first[i].size_bytes == DEVICE_BYTES / count);
    }
}

static void test_ports(void **state)
{
    assert_int_equal(offer(4, 5004, 1, 0), 0);
    assert_int_equal(offer(5, 5000, 5, 0), -ERR_CAS_FAILED);
    assert_int_equal(offer(5, UINT16_MAX, 2, 0), -ERR_CAS_FAILED);
    assert_int_equal(offer(5, 5000, 4, 0), 0);
    check_slices(5, 5, 5000, 4);
}

/* It keeps its targets, until one of them has started. */
static void test_comes_again(void **state)
{
    assert_int_equal(offer(4, 5000, 4, 0), 0);
    assert_int_equal(offer(4, 5000, 2, 0), 0);
    check_slices(4, 4, 5000, 4);
    assert_int_equal(offer(5, 5001, 1, 4), -ERR_CAS_FAILED);
    tell(MAP_COMMAND_NODE_UP, 6);
    assert_int_equal(offer(4, 5000, 4, 0), -ERR_CAS_FAILED);
}

/* M12 */
static void test_replaced(void **state)
{
    assert_int_equal(offer(4, 5000, 4, 0), 0);
    tell(MAP_COMMAND_NODE_UP, 4);
    tell(MAP_COMMAND_NODE_DOWN, 4);
    assert_int_equal(offer(8, 5000, 5, 4), -ERR_CAS_FAILED);
    assert_int_equal(offer(8, 5000, 2, 4), 0);
    check_slices(8, 4, 5000, 2);
    for (uint32_t id = 4; id < 8; id++)
        assert_true(map_node_is_replaced(map_view_node(view, id)));
}

static void test_ids_are_kept(void **state)
{
    uint32_t id = 5;
    assert_int_equal(offer(4, 5000, 1, 0), 0);
    while (offer(id, 5000 + id, 2, 0) == 0)
        id += 2;
    assert_int_equal(view->header->last_node, MAP_NODES_MAX / 2);
    assert_int_equal(offer(id, 5000 + id, 1, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_ports, setup, teardown),
        cmocka_unit_test_setup_teardown(test_comes_again, setup, teardown),
        cmocka_unit_test_setup_teardown(test_replaced, setup, teardown),
        cmocka_unit_test_setup_teardown(test_ids_are_kept, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
