/* SPDX-License-Identifier: MIT */
/* Goal: bytes that are not a valid map are refused, whatever they are; placement is balanced and
 * moves the minimum. Method: flip bytes of a good map with and without a good checksum; compare
 * placements with and without a node. */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#undef assert
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/random.h"
#include "format/disk_meta.h"
#include "map/bucket.h"
#include "map/map_delta.h"
#include "map/map_fixture.h"
#include "map/placement.h"

static void seal(uint8_t *bytes, uint32_t count)
{
    uint32_t crc = 0;
    memcpy(bytes + offsetof(struct map_header, crc), &crc, sizeof crc);
    crc = crc32c(0, bytes, count);
    memcpy(bytes + offsetof(struct map_header, crc), &crc, sizeof crc);
}

static void test_round_trip(void **state)
{
    (void)state;
    struct map_view *view = fixture_first_map(3, 2, 8, 32);
    struct map_view *copy = NULL;
    assert_int_equal(map_view_new(map_view_bytes(view), view->bytes, &copy), 0);
    assert_int_equal(copy->header->group_count, 40);
    for (uint32_t slot = 0; slot < MAP_META_SLOTS; slot++)
        assert_int_equal(map_view_of_ino(copy, (uint64_t)slot << 51 | 7)->kind, MAP_GROUP_META);
    for (uint32_t i = 0; i < 1000; i++)
        assert_int_equal(map_view_of_object(copy, (struct file_id){.ino = i * 77}, i)->kind,
                         MAP_GROUP_DATA);
    assert_null(map_view_node(copy, 4));
    assert_null(map_view_group(copy, 41));
    assert_null(map_view_group(copy, 0));
    map_view_put(copy);
    map_view_put(view);
}

static void test_hostile(void **state)
{
    (void)state;
    struct random random;
    random_init(&random, 1);
    struct map_view *view = fixture_first_map(5, 3, 4, 8);
    uint32_t structs = view->bytes - MAP_META_SLOTS * 4;
    uint32_t accepted = 0;
    for (uint32_t i = 0; i < 30000; i++) {
        uint32_t count = view->bytes;
        if (random_chance(&random, 1, 50))
            count = (uint32_t)random_below(&random, count);
        uint8_t *bytes = mem_alloc(count + 1); /* exact, for ASan */
        memcpy(bytes, map_view_bytes(view), count);
        for (uint32_t flips = 0; flips < 2 && count > 0; flips++) {
            uint64_t range = random_chance(&random, 7, 8) ? structs : count;
            bytes[random_below(&random, MIN(range, count))] =
                (uint8_t)random_below(&random, random_chance(&random, 1, 2) ? 6 : 256);
        }
        bool sealed = count == view->bytes && random_chance(&random, 9, 10);
        if (sealed)
            seal(bytes, count);
        struct map_view *copy = NULL;
        int result = map_view_new(bytes, count, &copy);
        if (result == 0) {
            accepted++;
            assert_true(map_view_of_ino(copy, UINT64_MAX)->member_count <= MAP_MEMBERS_MAX);
            map_view_put(copy);
        } else {
            assert_int_equal(result, -ERR_CORRUPT_WIRE);
            assert_null(copy);
        }
        mem_free(bytes);
    }
    assert_true(accepted > 100 && accepted < 29000);
    map_view_put(view);
}

/* Ids index tables. */
static void test_group_id(void **state)
{
    (void)state;
    struct map_view *view = fixture_first_map(3, 2, 4, 8);
    struct map_view *copy = NULL;
    uint8_t *bytes = mem_alloc(view->bytes);
    memcpy(bytes, map_view_bytes(view), view->bytes);
    struct map_group *last =
        (struct map_group *)(void *)(bytes + ((const uint8_t *)&view->groups[11] -
                                              (const uint8_t *)map_view_bytes(view)));
    assert_int_equal(last->id, 12);
    last->id = MAP_GROUPS_MAX;
    seal(bytes, view->bytes);
    assert_int_equal(map_view_new(bytes, view->bytes, &copy), 0);
    map_view_put(copy);
    last->id = MAP_GROUPS_MAX + 1;
    seal(bytes, view->bytes);
    assert_int_equal(map_view_new(bytes, view->bytes, &copy), -ERR_CORRUPT_WIRE);
    mem_free(bytes);
    map_view_put(view);
}

/* Shares follow the weights, and a node more or less moves only what is its own. */
static void test_placement(void **state)
{
    (void)state;
    enum { NODES = 10, KEYS = 20000, COPIES = 3 };
    struct placement_node nodes[NODES];
    uint32_t wins[NODES] = {0};
    uint64_t weights = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        nodes[i] = (struct placement_node){
            .node = i + 1, .host = i + 1, .weight = 100 * (1 + i % 3), .load_max = UINT32_MAX};
        weights += nodes[i].weight;
    }
    uint32_t moved = 0;
    for (uint32_t key = 0; key < KEYS; key++) {
        uint32_t before[COPIES];
        uint32_t after[COPIES];
        for (uint32_t c = 0; c < COPIES; c++)
            before[c] = (uint32_t)placement_choose(nodes, NODES, key, before, c);
        for (uint32_t c = 0; c < COPIES; c++)
            after[c] = (uint32_t)placement_choose(nodes, NODES - 1, key, after, c);
        wins[before[0]]++;
        bool had_last = false;
        for (uint32_t c = 0; c < COPIES; c++)
            had_last |= before[c] == NODES - 1;
        uint32_t differing = 0;
        for (uint32_t c = 0; c < COPIES; c++) {
            bool kept = false;
            for (uint32_t d = 0; d < COPIES; d++)
                kept |= before[c] == after[d];
            differing += !kept;
        }
        assert_int_equal(differing, had_last ? 1 : 0);
        moved += differing;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        uint64_t expected = KEYS * nodes[i].weight / weights;
        assert_in_range(wins[i], expected * 90 / 100, expected * 110 / 100);
    }
    assert_true(moved > 0);
}

static void test_racks(void **state)
{
    (void)state;
    struct placement_node nodes[6];
    for (uint32_t i = 0; i < 6; i++)
        nodes[i] = (struct placement_node){
            .node = i + 1, .host = i + 1, .weight = 1, .rack = 1 + i / 2, .load_max = UINT32_MAX};
    for (uint32_t key = 0; key < 500; key++) {
        uint32_t taken[6];
        for (uint32_t c = 0; c < 6; c++) {
            int32_t best = placement_choose(nodes, 6, key, taken, c);
            assert_true(best >= 0);
            for (uint32_t d = 0; d < c && c < 3; d++)
                assert_int_not_equal(nodes[best].rack, nodes[taken[d]].rack);
            taken[c] = (uint32_t)best;
        }
        assert_int_equal(placement_choose(nodes, 6, key, taken, 6), -1);
    }
}

/* Copies of a group are on as many hosts, whatever the number of targets of each. */
static void test_hosts(void **state)
{
    (void)state;
    static const uint32_t hosts[] = {1, 1, 1, 1, 2, 2, 3, 4, 4, 4};
    struct placement_node nodes[ARRAY_COUNT(hosts)];
    uint32_t wins[ARRAY_COUNT(hosts)] = {0};
    for (uint32_t i = 0; i < ARRAY_COUNT(hosts); i++)
        nodes[i] = (struct placement_node){
            .node = i + 1, .host = hosts[i], .weight = 100, .load_max = UINT32_MAX};
    for (uint32_t key = 0; key < 2000; key++) {
        uint32_t taken[ARRAY_COUNT(hosts)];
        for (uint32_t c = 0; c < 4; c++) {
            int32_t best = placement_choose(nodes, ARRAY_COUNT(hosts), key, taken, c);
            assert_in_range(best, 0, ARRAY_COUNT(hosts) - 1);
            for (uint32_t d = 0; d < c; d++)
                assert_int_not_equal(hosts[best], hosts[taken[d]]);
            wins[best] += c == 0;
            taken[c] = (uint32_t)best;
        }
        assert_int_equal(placement_choose(nodes, ARRAY_COUNT(hosts), key, taken, 4), -1);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(hosts); i++)
        assert_in_range(wins[i], 150, 250); /* each target its share of the first copies */

    struct map_view *view = fixture_host_map(6, 2, 3, 6, 12);
    uint32_t loads[6] = {0};
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        uint32_t on_host[4] = {0};
        assert_int_equal(view->groups[i].member_count, 3);
        for (uint32_t m = 0; m < 3; m++) {
            uint32_t node = view->groups[i].members[m].node;
            assert_int_equal(on_host[map_view_node(view, node)->host]++, 0);
            loads[node - 1]++;
        }
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(loads); i++)
        assert_in_range(loads[i], 7, 11);
    map_view_put(view);
}

/* The first map: every group has distinct members, and nodes carry nearly equal loads. */
static void test_first_map(void **state)
{
    (void)state;
    for (uint32_t nodes = 1; nodes <= 9; nodes++) {
        struct map_view *view = fixture_first_map(nodes, 2, 8, 32);
        uint32_t loads[2][MAP_COMMAND_INIT_NODES_MAX] = {{0}};
        for (uint32_t i = 0; i < view->header->group_count; i++) {
            const struct map_group *group = &view->groups[i];
            assert_int_equal(group->member_count, MIN(nodes, 2u));
            for (uint32_t m = 0; m < group->member_count; m++)
                loads[group->kind == MAP_GROUP_DATA][group->members[m].node - 1]++;
        }
        for (uint32_t i = 0; i < nodes; i++) {
            uint32_t copies = MIN(nodes, 2u);
            assert_in_range(loads[0][i], 8 * copies / nodes - 1, 8 * copies / nodes + 2);
            assert_in_range(loads[1][i], 32 * copies / nodes - 2, 32 * copies / nodes + 2);
        }
        map_view_put(view);
    }
}

/* Now and then clients are fenced, or fences go. */
static void change_fences(struct map_view **view, uint32_t round)
{
    const uint64_t sessions[] = {round, 1000 - round};
    const struct map_command fence = {.type = MAP_COMMAND_FENCE, .count = ARRAY_COUNT(sessions)};
    const struct map_command end = {.type = MAP_COMMAND_FENCES_END,
                                    .version = (*view)->header->version - 5};
    int result = round % 9 == 0 ? fixture_apply(view, &end, NULL, 0)
                                : fixture_apply(view, &fence, sessions, sizeof sessions);
    assert_int_equal(result, 0);
}

/* Deltas give the very bytes of the newer map, over any number of versions the history has. */
static void test_delta(void **state)
{
    (void)state;
    struct random random;
    random_init(&random, 9);
    struct map_history *history = mem_zalloc(sizeof *history);
    struct map_view *view = fixture_first_map(20, 2, 64, 256);
    struct map_view *kept[2 * MAP_HISTORY_MAX] = {map_view_get(view)};
    uint32_t count = 1;
    uint64_t deltas = 0;
    uint64_t refused = 0;
    while (count < ARRAY_COUNT(kept)) {
        struct map_command up = {.type = MAP_COMMAND_NODE_UP,
                                 .node = 1 + (uint32_t)random_below(&random, 20),
                                 .incarnation = 1 + count};
        struct map_view *before = map_view_get(view);
        if (count % 3 == 0)
            change_fences(&view, count);
        else
            assert_int_equal(fixture_apply(&view, &up, NULL, 0), 0);
        map_history_note(history, before, view);
        map_view_put(before);
        kept[count++] = map_view_get(view);
        uint32_t old = (uint32_t)random_below(&random, count - 1);
        uint32_t bytes = 0;
        struct buf *delta = map_history_delta(history, view, kept[old]->header->version, &bytes);
        bool reaches = count - 1 - old <= MAP_HISTORY_MAX;
        assert_int_equal(delta != NULL, reaches);
        if (!delta)
            continue;
        struct map_view *made = NULL;
        deltas++;
        assert_true(bytes < view->bytes / 4);
        assert_int_equal(map_delta_apply(kept[old], delta->data, bytes, &made), 0);
        assert_memory_equal(map_view_bytes(made), map_view_bytes(view), view->bytes);
        map_view_put(made);
        /* Made for another map: the checksum tells, unless it happens to name all that differs. */
        if (map_delta_apply(kept[0], delta->data, bytes, &made) == 0) {
            assert_memory_equal(map_view_bytes(made), map_view_bytes(view), view->bytes);
            map_view_put(made);
        } else {
            refused++;
        }
        delta->data[random_below(&random, bytes)] ^= (uint8_t)(1 + random_below(&random, 255));
        assert_int_equal(map_delta_apply(kept[old], delta->data, bytes, &made), -ERR_CORRUPT_WIRE);
        assert_int_equal(map_delta_apply(kept[old], delta->data, bytes - 1, &made),
                         -ERR_CORRUPT_WIRE);
        buf_put(delta);
    }
    assert_true(deltas > 100 && refused > 10);
    for (uint32_t i = 0; i < count; i++)
        map_view_put(kept[i]);
    map_view_put(view);
}

/* The product's choice: room to grow, whatever it starts with. */
static void test_group_counts(void **state)
{
    (void)state;
    for (uint32_t targets = 1; targets <= 100; targets++) {
        uint32_t meta;
        uint32_t data;
        map_group_counts(targets, 0, 1, &meta, &data);
        assert_true(meta >= 1 && meta <= MAP_META_SLOTS && MAP_META_SLOTS % meta == 0);
        assert_true(data >= meta && data <= MAP_DATA_GROUPS_MAX);
        uint32_t same_meta;
        uint32_t same_data;
        map_group_counts(targets, 16 * targets, 1, &same_meta, &same_data);
        assert_true(same_meta == meta && same_data == data);
        map_group_counts(1, 16 * targets, 1, &same_meta, &same_data); /* said before */
        assert_true(same_meta == meta && same_data == data);
        /* Sixteen times as many targets, two copies: a full unit is at most a tenth of the mean. */
        assert_true(data * 2 / (16 * targets) >= 10);
        /* Most of a lost unit's copies have a source and a new place of their own. */
        assert_true(targets > 64 || data * 2 / targets >= 4 * targets);
    }
    /* The first server has all groups. Reactors need their shares, but no sources of their own. */
    uint32_t meta, data;
    map_group_counts(1, 64, 8, &meta, &data);
    assert_true(data * 2 / (64 * 8) >= 10 && meta + data <= 5120);
}

static int volume(struct map_view **view, enum map_command_type type, struct map_volume row)
{
    const struct map_command command = {.type = type};
    return fixture_apply(view, &command, &row, sizeof row);
}

static void test_volumes(void **state)
{
    const uint64_t dir = META_INO_DIR | 7, other = META_INO_DIR | 8;
    struct map_view *view = fixture_first_map(3, 2, 2, 2);
    (void)state;
    assert_int_equal(map_view_volume_at(view, CFS_ROOT_INO)->id, 0);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 1, .parent = 0, .root = dir}),
                     0);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 2, .parent = 1, .root = other}),
                     0);
    assert_true(map_view_volume_inside(view, 2, 1) && map_view_volume_inside(view, 2, 0));
    assert_true(map_view_volume_inside(view, 1, 1) && !map_view_volume_inside(view, 1, 2));
    assert_false(map_view_volume_inside(view, 3, 0)); /* there is none */
    const struct map_volume bad[] = {
        {.id = 3, .parent = 0, .root = dir},      /* it has a volume */
        {.id = 4, .parent = 0, .root = dir + 10}, /* not the next id */
        {.id = 3, .parent = 3, .root = dir + 10}, /* in itself */
        {.id = 2, .parent = 0, .root = dir + 10}, /* the id is taken */
    };
    for (uint32_t i = 0; i < ARRAY_COUNT(bad); i++)
        assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD, bad[i]), -ERR_CAS_FAILED);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 3, .parent = 0, .root = 12}),
                     -EINVAL);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, (struct map_volume){0}), -EINVAL);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, (struct map_volume){.id = 2}), 0);
    assert_null(map_view_volume_at(view, other));
    assert_true(map_view_volume_inside(view, 2, 1)); /* what is left of it can be found */
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 3, .parent = 2, .root = dir + 10}),
                     -ERR_CAS_FAILED); /* a removed volume has no others */
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 3, .parent = 0, .root = other}),
                     0);
    struct map_view *copy;
    assert_int_equal(map_view_new(map_view_bytes(view), view->bytes, &copy), 0);
    assert_int_equal(map_view_volume_at(copy, other)->id, 3);
    map_view_put(copy);
    map_view_put(view);
}

/* Volumes 1 and 2, which is in it. The first has two copies of everything, and two nodes more. */
static void test_volume_copies(void **state)
{
    const uint64_t dir = META_INO_DIR | 7, other = META_INO_DIR | 8;
    struct map_view *view = fixture_first_map(4, 2, 2, 32);
    const struct file_id two = {.ino = 77}, three = {.ino = 77, .copies = 3};
    const struct file_id beside = {.ino = 78, .spread = 77};
    (void)state;
    for (uint32_t node = 1; node <= 4; node++)
        assert_int_equal(fixture_apply(&view,
                                       &(struct map_command){.type = MAP_COMMAND_NODE_UP,
                                                             .node = node,
                                                             .incarnation = node,
                                                             .size_bytes = 100 * GIB},
                                       NULL, 0),
                         0);
    assert_int_equal(
        volume(&view, MAP_COMMAND_VOLUME_ADD, (struct map_volume){.id = 1, .root = dir}), 0);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD,
                            (struct map_volume){.id = 2, .parent = 1, .root = other}),
                     0);
    assert_null(map_view_of_object(view, three, 0));
    const struct map_volume set = {.id = 1, .pack_k = 1, .pack_m = 2};
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_SET, set), 0);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_SET, set), -ERR_CAS_FAILED);
    assert_int_equal(view->header->group_count, 2 + 32 + 8);
    assert_int_equal(map_view_volume_copies(view, 2), 3);
    assert_int_equal(map_view_volume_copies(view, 0), 0);
    uint64_t since = view->header->version;
    assert_true(view->volumes[1].since == since && view->volumes[2].since == since);
    for (uint32_t i = 0; i < 100; i++) {
        const struct map_group *group = map_view_of_object(view, three, i);
        assert_true(group->copies == 3 && group->member_count == 3);
        assert_int_equal(map_view_of_object(view, two, i)->member_count, 2);
        assert_ptr_equal(map_view_of_object(view, beside, i), map_view_of_object(view, two, i));
    }
    struct map_view *copy;
    assert_int_equal(map_view_new(map_view_bytes(view), view->bytes, &copy), 0);
    map_view_put(copy);
    const struct map_volume same = {.id = 2, .pack_k = 2, .pack_m = 2};
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_SET, same), 0);
    assert_int_equal(view->volumes[2].since, since); /* they have it anyhow */
    struct map_command moved = {.type = MAP_COMMAND_VOLUMES_MOVED, .version = since - 1};
    assert_int_equal(fixture_apply(&view, &moved, NULL, 0), -ERR_CAS_FAILED);
    moved.version = since;
    assert_int_equal(fixture_apply(&view, &moved, NULL, 0), 0);
    assert_true(view->volumes[1].since == 0 && view->volumes[2].since == 0);
    const struct map_volume trash = {.id = 1, .trash_s = 60};
    struct map_command set_trash = {.type = MAP_COMMAND_VOLUME_SET, .op = MAP_VOLUME_TRASH};
    assert_int_equal(fixture_apply(&view, &set_trash, &trash, sizeof trash), 0);
    assert_int_equal(fixture_apply(&view, &set_trash, &trash, sizeof trash), -ERR_CAS_FAILED);
    assert_true(view->volumes[1].trash_s == 60 && view->volumes[2].trash_s == 0);
    assert_true(map_view_volume_copies(view, 1) == 3 && view->volumes[1].since == 0);
    const struct map_volume limits = {.id = 1, .limits = 1}, none = {.id = 1};
    set_trash.op = MAP_VOLUME_LIMITS;
    for (uint32_t i = 0; i < 2; i++) { /* each change has another version */
        assert_int_equal(fixture_apply(&view, &set_trash, &limits, sizeof limits), 0);
        assert_int_equal(view->volumes[1].limits, view->header->version);
    }
    assert_int_equal(fixture_apply(&view, &set_trash, &none, sizeof none), 0);
    assert_int_equal(view->volumes[1].limits, 0);
    set_trash.op = MAP_VOLUME_SEEDED + 1;
    assert_int_equal(fixture_apply(&view, &set_trash, &trash, sizeof trash), -EINVAL);
    uint32_t wanted[MAP_COPIES_MAX + 1];
    map_view_copies(view, wanted);
    assert_int_equal(wanted[3], 3);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, (struct map_volume){.id = 2}), 0);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, (struct map_volume){.id = 1}), 0);
    map_view_copies(view, wanted);
    assert_int_equal(wanted[3], 2); /* nobody has files there any more */
    map_view_put(view);
}

static int set(struct map_view **view, enum map_volume_setting setting, struct map_volume row)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = setting};
    return fixture_apply(view, &command, &row, sizeof row);
}

static int set_shape(struct map_view **view, uint32_t id, uint16_t k, uint16_t m)
{
    return set(view, MAP_VOLUME_REDUNDANCY,
               (struct map_volume){.id = id, .pack_k = k, .pack_m = m});
}

/* "k+m after_s squeeze", and "dedup" if it is on; "-": it is not packed. */
static const char *policy(const struct map_view *view, uint32_t id)
{
    static char text[64];
    struct map_pack_policy is;
    if (!map_view_volume_packs(view, id, &is))
        return "-";
    snprintf(text, sizeof text, "%u+%u %u %u%s", is.k, is.m, is.after_s, is.squeeze,
             is.dedup ? " dedup" : "");
    return text;
}

/* Volume 2 is in volume 1, which is in volume 0. */
static void test_volume_packs(void **state)
{
    const uint64_t dir = META_INO_DIR | 7;
    struct map_view *view = fixture_first_map(7, 2, 2, 32);
    (void)state;
    for (uint32_t id = 1; id <= 2; id++)
        assert_int_equal(
            volume(&view, MAP_COMMAND_VOLUME_ADD,
                   (struct map_volume){.id = id, .parent = id - 1, .root = dir + id, .pack_k = 9}),
            0);
    assert_int_equal(view->volumes[2].pack_k, 0); /* a new one has no settings */
    assert_string_equal(policy(view, 2), "1+1 86400 0");
    const struct map_volume after = {.pack_after_s = 600}, lz4 = {.squeeze = MAP_SQUEEZE_LZ4 + 1};
    assert_int_equal(set(&view, MAP_VOLUME_PACK_AFTER, after), 0);
    assert_int_equal(set(&view, MAP_VOLUME_PACK_AFTER, after), -ERR_CAS_FAILED);
    assert_string_equal(policy(view, 2), "1+1 600 0"); /* as many copies as the cluster */
    assert_int_equal(set(&view, MAP_VOLUME_SQUEEZE, lz4), 0);
    assert_int_equal(set(&view, MAP_VOLUME_SQUEEZE, (struct map_volume){.squeeze = 5}), -EINVAL);
    const struct map_volume off = {.id = 2, .squeeze = MAP_SQUEEZE_OFF + 1};
    const struct map_volume never = {.id = 2, .pack_after_s = MAP_PACK_NEVER};
    assert_int_equal(set(&view, MAP_VOLUME_SQUEEZE, off), 0);
    assert_string_equal(policy(view, 1), "1+1 600 1");
    assert_string_equal(policy(view, 2), "1+1 600 0");
    const struct map_volume on = {.dedup = MAP_DEDUP_ON + 1};
    const struct map_volume alone = {.id = 2, .dedup = MAP_DEDUP_OFF + 1};
    assert_int_equal(set(&view, MAP_VOLUME_DEDUP, on), 0);
    assert_int_equal(set(&view, MAP_VOLUME_DEDUP, (struct map_volume){.dedup = 3}), -EINVAL);
    assert_string_equal(policy(view, 2), "1+1 600 0 dedup");
    assert_int_equal(set(&view, MAP_VOLUME_DEDUP, alone), 0);
    assert_string_equal(policy(view, 1), "1+1 600 1 dedup");
    assert_string_equal(policy(view, 2), "1+1 600 0");
    assert_int_equal(set(&view, MAP_VOLUME_PACK_AFTER, never), 0);
    assert_string_equal(policy(view, 2), "-");
    assert_string_equal(policy(view, 3), "-"); /* there is none */
    map_view_put(view);
}

/* What nobody has chosen follows from the hosts: k+m of them, and one more. */
static void test_usual_packs(void **state)
{
    static const char *const by_hosts[] = {[1] = "1+2", [7] = "4+2", [11] = "8+2"};
    struct map_view *view = fixture_first_map(12, 3, 2, 32);
    struct map_command up = {.type = MAP_COMMAND_NODE_UP, .size_bytes = 100 * GIB};
    const char *shape = "";
    (void)state;
    for (up.node = 1; up.node <= 12; up.node++) {
        up.incarnation = up.node;
        assert_int_equal(fixture_apply(&view, &up, NULL, 0), 0);
        if (up.node < ARRAY_COUNT(by_hosts) && by_hosts[up.node])
            shape = by_hosts[up.node];
        assert_memory_equal(policy(view, 0), shape, strlen(shape));
    }
    const struct map_command down = {
        .type = MAP_COMMAND_NODE_DOWN, .node = 12, .incarnation = 12, .op = MAP_DOWN_PROCESS};
    struct map_command drain = {.type = MAP_COMMAND_NODE_INTENT, .node = 11, .op = MAP_NODE_DRAIN};
    assert_int_equal(fixture_apply(&view, &down, NULL, 0), 0);
    assert_int_equal(fixture_apply(&view, &drain, NULL, 0), 0);
    assert_string_equal(policy(view, 0), "8+2 86400 0"); /* who is down may come back */
    drain.node = 12;
    assert_int_equal(fixture_apply(&view, &drain, NULL, 0), 0);
    assert_string_equal(policy(view, 0), "4+2 86400 0");
    assert_int_equal(set_shape(&view, 0, 1, 2), 0);
    assert_string_equal(policy(view, 0), "1+2 86400 0"); /* somebody has chosen */
    map_view_put(view);
}

/* W5 of machine_volume.c */
static void test_volume_hosts(void **state)
{
    struct map_view *view = fixture_first_map(7, 2, 2, 32);
    struct map_command up = {.type = MAP_COMMAND_NODE_UP, .size_bytes = 100 * GIB};
    const uint16_t none[][2] = {{0, 1}, {1, 5}, {4, 0}, {4, 5}, {MAP_PACK_K_MAX + 1, 1}};
    (void)state;
    assert_int_equal(set_shape(&view, 0, 1, 0), -ERR_CAS_FAILED); /* nobody has been there yet */
    for (up.node = 1; up.node <= 6; up.node++) {
        up.incarnation = up.node;
        assert_int_equal(fixture_apply(&view, &up, NULL, 0), 0);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(none); i++)
        assert_int_equal(set_shape(&view, 0, none[i][0], none[i][1]), -EINVAL);
    assert_int_equal(set_shape(&view, 0, 5, 2), -ERR_CAS_FAILED);
    assert_int_equal(set_shape(&view, 0, 4, 2), 0);
    assert_int_equal(map_view_volume_copies(view, 0), 3);
    assert_int_equal(view->volumes[0].since, view->header->version);
    const struct map_command down = {
        .type = MAP_COMMAND_NODE_DOWN, .node = 6, .incarnation = 6, .op = MAP_DOWN_PROCESS};
    assert_int_equal(fixture_apply(&view, &down, NULL, 0), 0);
    assert_true(map_view_hosts(view, false) == 5 && map_view_hosts(view, true) == 6);
    assert_int_equal(set_shape(&view, 0, 5, 1), 0); /* it may come back */
    const struct map_command drain = {
        .type = MAP_COMMAND_NODE_INTENT, .node = 5, .op = MAP_NODE_DRAIN};
    assert_int_equal(fixture_apply(&view, &drain, NULL, 0), 0);
    assert_int_equal(set_shape(&view, 0, 4, 2), -ERR_CAS_FAILED);
    assert_int_equal(set_shape(&view, 0, 3, 2), 0);
    struct map_view *copy;
    assert_int_equal(map_view_new(map_view_bytes(view), view->bytes, &copy), 0);
    map_view_put(copy);
    assert_int_equal(set_shape(&view, 0, 0, 0), 0);
    assert_int_equal(map_view_volume_copies(view, 0), 0);
    map_view_put(view);
}

static int raise_copies(struct map_view **view, uint32_t copies)
{
    const struct map_command command = {.type = MAP_COMMAND_COPIES_RAISE, .op = copies};
    return fixture_apply(view, &command, NULL, 0);
}

/* W6 of machine_volume.c */
static void test_volume_many_losses(void **state)
{
    struct map_view *view = fixture_first_map(9, 2, 2, 32);
    struct map_command up = {.type = MAP_COMMAND_NODE_UP, .size_bytes = 100 * GIB};
    (void)state;
    for (up.node = 1; up.node <= 9; up.node++) {
        up.incarnation = up.node;
        assert_int_equal(fixture_apply(&view, &up, NULL, 0), 0);
        assert_int_equal(raise_copies(&view, 4), up.node == 4 ? 0 : -ERR_CAS_FAILED);
        assert_int_equal(set_shape(&view, 0, 2, 3), up.node == 7 ? 0 : -ERR_CAS_FAILED);
    }
    assert_int_equal(set_shape(&view, 0, 2, 4), -ERR_CAS_FAILED);
    assert_int_equal(set_shape(&view, 0, 1, 4), -ERR_CAS_FAILED);
    assert_int_equal(raise_copies(&view, 3), -ERR_CAS_FAILED);
    assert_int_equal(raise_copies(&view, 6), -ERR_CAS_FAILED);
    assert_int_equal(raise_copies(&view, 5), 0);
    assert_int_equal(set_shape(&view, 0, 6, 4), -ERR_CAS_FAILED);
    assert_int_equal(set_shape(&view, 0, 5, 4), 0);
    assert_int_equal(map_view_volume_copies(view, 0), 5);
    map_view_put(view);
}

static int set_date(struct map_view **view, enum map_volume_setting setting, uint64_t retain_s)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = setting};
    const struct map_volume volume = {.id = 1, .retain_s = retain_s};
    return fixture_apply(view, &command, &volume, sizeof volume);
}

/* N1 of retain.c */
static void test_volume_date(void **state)
{
    const uint64_t dir = META_INO_DIR | 7, other = META_INO_DIR | 8;
    struct map_view *view = fixture_first_map(4, 2, 2, 32);
    const struct map_volume first = {.id = 1, .root = dir};
    const struct map_volume inner = {.id = 2, .parent = 1, .root = other};
    (void)state;
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD, first), 0);
    assert_false(map_view_retains(view, 1) || map_view_retains_any(view));
    assert_int_equal(set_date(&view, MAP_VOLUME_RETAIN, 5000), 0);
    assert_true(map_view_retains(view, 1) && map_view_retains_any(view));
    assert_false(map_view_retains(view, 0));
    assert_int_equal(set_date(&view, MAP_VOLUME_RETAIN, 4999), -ERR_CAS_FAILED);
    assert_int_equal(set_date(&view, MAP_VOLUME_RETAIN, 0), -ERR_CAS_FAILED);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD, inner), -ERR_CAS_FAILED);
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, first), -ERR_CAS_FAILED);
    assert_int_equal(set_date(&view, MAP_VOLUME_RETAIN, 6000), 0);
    assert_int_equal(set_date(&view, MAP_VOLUME_FREE, 5000), -ERR_CAS_FAILED); /* it was moved */
    assert_int_equal(view->volumes[1].retain_s, 6000);
    assert_int_equal(set_date(&view, MAP_VOLUME_FREE, 6000), 0);
    assert_false(map_view_retains_any(view));
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_REMOVE, first), 0);
    map_view_put(view);
}

static int set_tier(struct map_view **view, enum map_volume_setting setting, struct map_volume row)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = setting};
    return fixture_apply(view, &command, &row, sizeof row);
}

static void test_volume_tier(void **state)
{
    const struct map_command add = {.type = MAP_COMMAND_BUCKET_ADD};
    struct map_bucket bucket = {.place = {.name = "a", .endpoint = "http://s3", .bucket = "b"}};
    struct map_view *view = fixture_first_map(4, 2, 2, 32), *copy;
    (void)state;
    for (uint32_t i = 0; i <= MAP_BUCKETS_MAX; i++, bucket.place.name[0]++)
        assert_int_equal(fixture_apply(&view, &add, &bucket, sizeof bucket),
                         i < MAP_BUCKETS_MAX ? 0 : -ERR_CAS_FAILED);
    struct map_volume inner = {
        .id = 1, .root = META_INO_DIR | 7, .tier = MAP_TIER_OFF, .evict_s = 9};
    const struct map_volume outer = {.tier = 2, .evict_percent = 50, .evict_s = 7};
    assert_int_equal(volume(&view, MAP_COMMAND_VOLUME_ADD, inner), 0);
    assert_int_equal(map_view_bucket_named(view, "b"), 2);
    assert_int_equal(set_tier(&view, MAP_VOLUME_TIER, outer), 0);
    assert_int_equal(set_tier(&view, MAP_VOLUME_EVICT_AFTER, outer), 0);
    assert_int_equal(set_tier(&view, MAP_VOLUME_EVICT_SPACE, outer), 0);
    struct map_tier_policy policy = map_view_volume_tier(view, 1);
    assert_true(policy.bucket == 2 && policy.evict_percent == 50 && policy.evict_s == 0);
    assert_int_equal(set_tier(&view, MAP_VOLUME_TIER, inner), 0);
    assert_int_equal(set_tier(&view, MAP_VOLUME_EVICT_AFTER, inner), 0);
    policy = map_view_volume_tier(view, 1);
    assert_true(policy.bucket == 0 && policy.evict_percent == 0 && policy.evict_s == 9);
    inner.evict_percent = MAP_EVICT_PERCENT_MAX + 1;
    assert_int_equal(set_tier(&view, MAP_VOLUME_EVICT_SPACE, inner), -EINVAL);
    assert_int_equal(map_view_new(map_view_bytes(view), view->bytes, &copy), 0);
    map_view_put(copy);
    map_view_put(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_volumes),      cmocka_unit_test(test_volume_copies),
        cmocka_unit_test(test_volume_packs), cmocka_unit_test(test_volume_tier),
        cmocka_unit_test(test_volume_hosts), cmocka_unit_test(test_volume_many_losses),
        cmocka_unit_test(test_usual_packs),  cmocka_unit_test(test_volume_date),
        cmocka_unit_test(test_round_trip),   cmocka_unit_test(test_hostile),
        cmocka_unit_test(test_group_id),     cmocka_unit_test(test_placement),
        cmocka_unit_test(test_racks),        cmocka_unit_test(test_hosts),
        cmocka_unit_test(test_first_map),    cmocka_unit_test(test_delta),
        cmocka_unit_test(test_group_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
