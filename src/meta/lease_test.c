/* SPDX-License-Identifier: MIT */
/* Goal: whoever may still use what changes is named before the change, and nobody else. Method:
 * random grants, changes and answers, compared with a table of all leases that is searched from end
 * to end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/random.h"
#include "meta/meta_internal.h"

enum { INODES = 5, SESSIONS = 4, NAMES = 3, STEPS = 200000, HOLDERS_MAX = 16 };

/* What the sessions may use, as they see it themselves. */
static struct model {
    uint64_t granted_ns[INODES + 1][SESSIONS + 1];
    uint64_t knows_ns[INODES + 1][NAMES + 1][SESSIONS + 1]; /* told that the item changes */
} model;

static const char *const names[NAMES + 1] = {"", "a", "b", "c"};

static struct lease_item item_of(uint64_t ino, uint32_t name)
{
    return (struct lease_item){.ino = ino, .name = slice_of(names[name], strlen(names[name]))};
}

static bool may_use(uint64_t ino, uint32_t name, uint64_t session, uint64_t now_ns)
{
    uint64_t granted_ns = model.granted_ns[ino][session];
    return granted_ns != 0 && now_ns < granted_ns + META_LEASE_NS &&
           model.knows_ns[ino][name][session] <= granted_ns;
}

/* One mount wants to change an item: all others that may use it are told. */
static void change(struct leases *leases, struct random *random, uint64_t now_ns)
{
    struct lease_holder holders[HOLDERS_MAX];
    uint64_t ino = 1 + random_below(random, INODES), but = 1 + random_below(random, SESSIONS);
    uint32_t name = (uint32_t)random_below(random, NAMES + 1);
    const struct lease_item item = item_of(ino, name);
    uint32_t count = lease_holders(leases, &item, but, now_ns, holders, HOLDERS_MAX);
    for (uint64_t session = 1; session <= SESSIONS; session++) {
        uint32_t found = 0;
        for (uint32_t i = 0; i < count; i++)
            found += holders[i].session == session;
        assert_true(found <= 1);
        if (session == but)
            assert_int_equal(found, 0);
        else if (may_use(ino, name, session, now_ns))
            assert_int_equal(found, 1);
        else if (now_ns >= model.granted_ns[ino][session] + META_LEASE_NS + LEASE_MARGIN_NS ||
                 model.knows_ns[ino][name][session] > model.granted_ns[ino][session]) /* E8 */
            assert_int_equal(found, 0);
        if (found)
            model.knows_ns[ino][name][session] = now_ns;
    }
    if (count == 0)
        return;
    lease_rest(leases, ino, now_ns);
    lease_told(leases, &item, but, now_ns);
    assert_int_equal(lease_holders(leases, &item, but, now_ns + 1, holders, 1), 0);
}

static void against_a_model(void **state)
{
    (void)state;
    struct leases *leases = test_malloc(sizeof *leases);
    struct random random;
    uint64_t now_ns = 5 * NS_PER_S, granted = 0, refused = 0;
    leases_init(leases);
    random_init(&random, 7);
    for (uint32_t i = 0; i < STEPS; i++) {
        now_ns += 1 + random_below(&random, NS_PER_S / 10);
        if (random_below(&random, 8) == 0) {
            change(leases, &random, now_ns);
            continue;
        }
        uint64_t ino = 1 + random_below(&random, INODES);
        uint64_t session = 1 + random_below(&random, SESSIONS);
        if (lease_grant(leases, ino, session, now_ns)) {
            model.granted_ns[ino][session] = now_ns;
            granted++;
        } else {
            refused++;
        }
    }
    assert_true(granted > STEPS / 10 && refused > STEPS / 10);
    leases_fini(leases);
    test_free(leases);
}

/* What has ended is forgotten, however many there were. */
static void ends(void **state)
{
    (void)state;
    struct leases *leases = test_malloc(sizeof *leases);
    leases_init(leases);
    for (uint64_t ino = 1; ino <= 10000; ino++)
        assert_true(lease_grant(leases, ino, 1, NS_PER_S));
    assert_int_equal(leases->rows.count, 10000);
    for (uint64_t ino = 1; ino <= 10000; ino++)
        assert_true(lease_grant(leases, 20000 + ino, 1, 4 * NS_PER_S));
    assert_int_equal(leases->rows.count, 10000);
    leases_fini(leases);
    test_free(leases);
}

/* E7. And rests that have ended are forgotten. */
static void rests(void **state)
{
    (void)state;
    struct leases leases;
    leases_init(&leases);
    for (uint64_t ino = 1; ino <= 10000; ino++)
        lease_rest(&leases, ino, NS_PER_S);
    for (uint64_t ino = 1; ino <= 10000; ino++)
        assert_false(lease_grant(&leases, ino, 1, NS_PER_S + LEASE_REST_NS - 1));
    for (uint64_t ino = 1; ino <= 10000; ino++)
        lease_rest(&leases, 20000 + ino, NS_PER_S + LEASE_REST_NS);
    assert_int_equal(leases.rests.rows.count, 10000);
    assert_true(lease_grant(&leases, 1, 1, NS_PER_S + LEASE_REST_NS));
    leases_fini(&leases);
}

/* E9. It holds for that session alone, and not for later grants. */
static void leaving(void **state)
{
    (void)state;
    struct leases leases;
    struct lease_holder holders[HOLDERS_MAX];
    const struct lease_item first = item_of(1, 0), second = item_of(2, 0);
    leases_init(&leases);
    assert_true(lease_grant(&leases, 1, 1, NS_PER_S));
    assert_true(lease_grant(&leases, 1, 2, NS_PER_S));
    lease_leave(&leases, 1, NS_PER_S);
    assert_true(lease_grant(&leases, 2, 1, NS_PER_S + 1));
    assert_int_equal(lease_holders(&leases, &first, 3, NS_PER_S + 2, holders, HOLDERS_MAX), 1);
    assert_int_equal(holders[0].session, 2);
    assert_true(lease_held(&leases, &second, 1, NS_PER_S + 2));
    assert_true(lease_grant(&leases, 3, 2, NS_PER_S + META_LEASE_NS + LEASE_MARGIN_NS - 1));
    assert_false(lease_held(&leases, &first, 1, NS_PER_S + META_LEASE_NS + LEASE_MARGIN_NS - 1));
    assert_true(lease_grant(&leases, 3, 2, 4 * NS_PER_S));
    assert_int_equal(leases.left.rows.count, 0);
    leases_fini(&leases);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(against_a_model),
        cmocka_unit_test(ends),
        cmocka_unit_test(rests),
        cmocka_unit_test(leaving),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
