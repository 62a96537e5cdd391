/* SPDX-License-Identifier: MIT */
/* Goal: the judges of the simulator accept what is possible and refuse what is not.
 * Method: small histories by hand; and random ones of a register, made by really carrying the
 * operations out, which must pass, and must fail once one answer is changed to one that nobody
 * wrote. Short random histories are also judged by trying every order. */
#include <errno.h>
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/defs.h"
#include "base/random.h"
#include "cell.h"
#include "files.h"
#include "format/wire_meta.h"
#include "linear.h"
#include "names.h"
#include "readers.h"
#include "rights.h"

struct reg_op {
    bool is_write;
    uint32_t value;
};

static bool step(const void *context, void *state, const void *op_)
{
    const struct reg_op *op = op_;
    uint32_t *value = state;
    if (!op->is_write)
        return *value == op->value;
    *value = op->value;
    return true;
}

static const struct linear_model reg = {sizeof(uint32_t), step, NULL};

static enum linear_result judge(const struct linear_op *ops, uint32_t count)
{
    uint32_t state = 0, stuck;
    return linear_check(&reg, ops, count, &state, 100000, &stuck);
}

static void test_by_hand(void **state)
{
    const struct reg_op write1 = {true, 1}, write2 = {true, 2}, read0 = {false, 0},
                        read1 = {false, 1}, read2 = {false, 2};
    const struct linear_op overlap[] = {
        {1, 4, &write1, false}, {2, 3, &read0, true}, {5, 6, &read1, true}};
    const struct linear_op stale[] = {{1, 2, &write1, false}, {3, 4, &read0, true}};
    const struct linear_op back[] = {
        {1, 8, &write1, false}, {2, 3, &write2, false}, {4, 5, &read1, true}, {6, 7, &read2, true}};
    const struct linear_op unknown[] = {
        {1, LINEAR_NEVER, &write1, false}, {2, 3, &read0, true}, {4, 5, &read1, true}};
    /* seen, overwritten, and carried out once more */
    const struct linear_op again[] = {{1, 8, &write1, false},
                                      {2, 3, &read1, true},
                                      {4, 5, &write2, false},
                                      {6, 7, &read2, true},
                                      {9, 10, &read1, true}};
    const struct linear_op undone[] = {
        {1, LINEAR_NEVER, &write1, false}, {2, 3, &read1, true}, {4, 5, &read0, true}};
    assert_int_equal(judge(again, ARRAY_COUNT(again)), LINEAR_NO);
    assert_int_equal(judge(overlap, ARRAY_COUNT(overlap)), LINEAR_YES);
    assert_int_equal(judge(stale, ARRAY_COUNT(stale)), LINEAR_NO);
    assert_int_equal(judge(back, ARRAY_COUNT(back)), LINEAR_NO);
    assert_int_equal(judge(unknown, ARRAY_COUNT(unknown)), LINEAR_YES);
    assert_int_equal(judge(undone, ARRAY_COUNT(undone)), LINEAR_NO);
}

enum { CLIENTS = 4, OPS = 60 };

/* Operations of several clients, each done at a moment inside its time. */
static void make_history(struct random *random, struct linear_op *ops, struct reg_op *rows)
{
    struct linear_op *open[CLIENTS] = {NULL};
    struct reg_op *row_of[CLIENTS];
    bool is_done[CLIENTS];
    uint32_t value = 0, made = 0, ended = 0;
    for (uint64_t now = 1; ended < OPS; now++) {
        uint64_t who = random_below(random, CLIENTS);
        if (!open[who] && made < OPS) {
            row_of[who] = &rows[made];
            rows[made] = (struct reg_op){random_below(random, 2), made + 1};
            ops[made] = (struct linear_op){now, LINEAR_NEVER, &rows[made], !rows[made].is_write};
            open[who] = &ops[made++];
            is_done[who] = false;
        } else if (open[who] && !is_done[who]) {
            if (row_of[who]->is_write)
                value = row_of[who]->value;
            else
                row_of[who]->value = value;
            is_done[who] = true;
        } else if (open[who]) {
            open[who]->end = now;
            open[who] = NULL;
            ended++;
        }
    }
}

static void test_random(void **state)
{
    struct random random;
    random_init(&random, 1);
    for (uint32_t round = 0; round < 200; round++) {
        struct linear_op ops[OPS];
        struct reg_op rows[OPS];
        make_history(&random, ops, rows);
        assert_int_equal(judge(ops, OPS), LINEAR_YES);
        uint32_t victim = 0;
        while (rows[victim].is_write && victim < OPS - 1)
            victim++;
        rows[victim].value = OPS + 1;
        if (!rows[victim].is_write)
            assert_int_equal(judge(ops, OPS), LINEAR_NO);
    }
}

/* A register is to have `from`, and then gets `to`. ANY: it may have anything, or stays. */
struct swap {
    uint8_t place;
    uint8_t from;
    uint8_t to;
};
enum { PLACES = 2, VALUES = 4, ANY = VALUES, SWAPS = 8 };

static bool step_swap(const void *context, void *state, const void *op)
{
    const struct swap *swap = op;
    uint8_t *value = (uint8_t *)state + swap->place;
    const bool fits = swap->from == ANY || swap->from == *value;
    *value = swap->to == ANY ? *value : swap->to;
    return fits;
}

/* left: a bit for each operation that is not placed. SWAPS bounds the recursion. */
static bool has_order(const struct linear_op *ops, uint32_t left, const uint8_t state[PLACES])
{
    uint64_t first_end = LINEAR_NEVER;
    for (uint32_t i = 0; i < SWAPS; i++)
        first_end = left >> i & 1 ? MIN(first_end, ops[i].end) : first_end;
    for (uint32_t i = 0; i < SWAPS && first_end != LINEAR_NEVER; i++) {
        uint8_t next[PLACES] = {state[0], state[1]};
        if ((left >> i & 1) && ops[i].begin < first_end && step_swap(NULL, next, ops[i].op) &&
            has_order(ops, left & ~(1u << i), next))
            return true;
    }
    return first_end == LINEAR_NEVER;
}

/* The rules that shorten the search (I4 to I6 in linear.c) change no verdict. */
static void test_against_all_orders(void **state)
{
    enum { ROUNDS = 30000, SPAN = 2 * SWAPS };
    const struct linear_model model = {PLACES, step_swap, NULL};
    struct random random;
    uint32_t possible = 0, stuck;
    random_init(&random, 2);
    for (uint32_t round = 0; round < ROUNDS; round++) {
        struct linear_op ops[SWAPS];
        struct swap swaps[SWAPS];
        uint8_t values[PLACES] = {0};
        for (uint32_t i = 0; i < SWAPS; i++) {
            const uint64_t end = (i + random_below(&random, 4)) * SPAN + i + 1;
            swaps[i].place = (uint8_t)random_below(&random, PLACES);
            swaps[i].from = (uint8_t)random_below(&random, ANY + 1);
            swaps[i].to = (uint8_t)random_below(&random, ANY + 1);
            ops[i] = (struct linear_op){i * SPAN, random_below(&random, 3) ? LINEAR_NEVER : end,
                                        &swaps[i], swaps[i].to == ANY};
        }
        const bool has_one = has_order(ops, (1u << SWAPS) - 1, values);
        assert_int_equal(linear_check(&model, ops, SWAPS, values, UINT64_MAX, &stuck),
                         has_one ? LINEAR_YES : LINEAR_NO);
        possible += has_one;
    }
    assert_in_range(possible, ROUNDS / 10, ROUNDS - ROUNDS / 10);
}

/* Writes that nobody has seen must not hide a stale read that comes after them. */
static void test_many_unanswered(void **state)
{
    enum { LOST = 40, FIRST = LOST + 1, SECOND };
    struct reg_op rows[LOST + 3] = {[LOST] = {true, FIRST}, {true, SECOND}, {false, FIRST}};
    struct linear_op ops[LOST + 3];
    for (uint32_t i = 0; i < ARRAY_COUNT(ops); i++) {
        rows[i] = i < LOST ? (struct reg_op){true, i + 1} : rows[i];
        ops[i] = (struct linear_op){2 * i, i < LOST ? LINEAR_NEVER : 2 * i + 1, &rows[i],
                                    !rows[i].is_write};
    }
    assert_int_equal(judge(ops, ARRAY_COUNT(ops)), LINEAR_NO);
    rows[LOST + 2].value = LOST / 2;
    assert_int_equal(judge(ops, ARRAY_COUNT(ops)), LINEAR_YES);
}

static uint32_t name_op(struct names_history *history, enum names_verb verb, int result)
{
    const struct names_op op = {.verb = (uint8_t)verb, .name = 1};
    uint32_t number = names_begin(history, &op, 0);
    if (verb == NAMES_CREATE && result == 0)
        names_made(history, number, 77 + number);
    if (verb == NAMES_LOOKUP && result == 0)
        names_saw(history, number, 77);
    names_end(history, number, result, 0);
    return number;
}

/* Client 1 moves name 1 to name `to`. Client 0 gets EEXIST for a move of name 1 to name 2. */
static enum linear_result judge_late_rename(bool has_kernels, bool overlaps, uint8_t to)
{
    const struct names_op won = {.verb = NAMES_RENAME, .client = 1, .name = 1, .name2 = to};
    const struct names_op lost = {
        .verb = NAMES_RENAME, .name = 1, .name2 = 2, .flags = META_RENAME_NOREPLACE};
    struct names_history history;
    names_init(&history, 1);
    history.has_kernels = has_kernels;
    name_op(&history, NAMES_CREATE, 0);
    const uint32_t first = names_begin(&history, &won, 0);
    if (!overlaps)
        names_end(&history, first, 0, 0);
    names_end(&history, names_begin(&history, &lost, 0), -EEXIST, 0);
    if (overlaps)
        names_end(&history, first, 0, 0);
    const enum linear_result result = names_check(&history);
    names_fini(&history);
    return result;
}

static void test_late_rename(void **state)
{
    assert_int_equal(judge_late_rename(true, true, 2), LINEAR_YES);
    assert_int_equal(judge_late_rename(false, true, 2), LINEAR_NO); /* a server sees both at once */
    assert_int_equal(judge_late_rename(true, false, 2), LINEAR_NO); /* the old name was stale */
    assert_int_equal(judge_late_rename(true, true, 3), LINEAR_NO);  /* the new name is free */
}

static void test_names(void **state)
{
    struct names_history history;
    names_init(&history, 1);
    (void)name_op(&history, NAMES_CREATE, 0);
    (void)name_op(&history, NAMES_CREATE, -EEXIST);
    (void)name_op(&history, NAMES_LOOKUP, 0);
    (void)name_op(&history, NAMES_UNLINK, 0);
    (void)name_op(&history, NAMES_LOOKUP, -ENOENT);
    assert_int_equal(names_check(&history), LINEAR_YES);
    (void)name_op(&history, NAMES_UNLINK, 0); /* a retry that ran twice */
    assert_int_equal(names_check(&history), LINEAR_NO);
    names_fini(&history);
}

static uint32_t file_op(struct files_history *history, enum files_verb verb, uint32_t cell,
                        uint32_t seen)
{
    const struct files_op op = {.verb = (uint8_t)verb, .cell = cell, .count = 1, .size = cell};
    uint32_t number = files_begin(history, &op, 0);
    if (verb == FILES_READ) {
        history->ops[number].got = 1;
        history->ops[number].seen = calloc(1, sizeof(uint32_t));
        history->ops[number].seen[0] = seen;
    }
    files_end(history, number, 0, 0);
    return history->ops[number].stamp;
}

static void test_files(void **state)
{
    struct files_history history = {0};
    uint32_t undecided;
    uint32_t first = file_op(&history, FILES_WRITE, 3, 0);
    (void)file_op(&history, FILES_READ, 3, first);
    uint32_t second = file_op(&history, FILES_WRITE, 3, 0);
    (void)file_op(&history, FILES_READ, 3, second);
    (void)file_op(&history, FILES_SIZE, 4, 0);
    assert_true(files_check(&history, &undecided));
    (void)file_op(&history, FILES_READ, 3, first); /* a lost write */
    assert_false(files_check(&history, &undecided));
    files_fini(&history);
    history = (struct files_history){0};
    (void)file_op(&history, FILES_WRITE, 3, 0);
    (void)file_op(&history, FILES_TRUNCATE, 0, 0);
    assert_true(files_check(&history, &undecided));
    (void)file_op(&history, FILES_SIZE, 4, 0); /* a truncation undone */
    assert_false(files_check(&history, &undecided));
    files_fini(&history);
}

/* Client 0 makes the file 4 cells long, and sees that size. Client 1 finds the file empty in the
 * end. All is unsure. One more operation comes before the look or after it. Is that possible? */
static bool may_lose_size(const struct files_op *more, bool after)
{
    const struct files_op look = {.verb = FILES_SIZE, .size = 4};
    const struct files_op ops[] = {{.verb = FILES_WRITE, .cell = 3, .count = 1},
                                   after ? look : *more,
                                   after ? *more : look,
                                   {.verb = FILES_SIZE, .client = 1}};
    struct files_history history = {0};
    uint32_t undecided;
    for (uint32_t i = 0; i < ARRAY_COUNT(ops); i++) {
        files_end(&history, files_begin(&history, &ops[i], 0), 0, 0);
        history.ops[i].unsure = true;
    }
    files_forget_unsure(&history);
    const bool possible = files_check(&history, &undecided);
    files_fini(&history);
    return possible;
}

static void test_unsent_size(void **state)
{
    const struct files_op shorter = {.verb = FILES_WRITE, .cell = 1, .count = 1};
    const struct files_op longer = {.verb = FILES_WRITE, .cell = 7, .count = 1};
    const struct files_op foreign = {.verb = FILES_SIZE, .client = 1, .size = 4};
    const struct files_op sync = {.verb = FILES_FSYNC};
    const struct files_op next_life = {.verb = FILES_FSYNC, .life = 1};
    assert_true(may_lose_size(&shorter, false));
    assert_true(may_lose_size(&next_life, true));
    assert_false(may_lose_size(&longer, false));
    assert_false(may_lose_size(&foreign, true));
    assert_false(may_lose_size(&sync, false));
    assert_false(may_lose_size(&sync, true));
    assert_false(may_lose_size(&(struct files_op){.verb = FILES_TRUNCATE, .client = 1}, false));
}

static void test_fsync_after_crash(void **state)
{
    struct files_history history = {0};
    (void)file_op(&history, FILES_WRITE, 3, 0);
    (void)file_op(&history, FILES_FSYNC, 0, 0);
    (void)file_op(&history, FILES_SIZE, 0, 0);
    assert_false(files_check_lossy(&history));
    history.ops[1].life++;
    assert_true(files_check_lossy(&history));
    files_fini(&history);
}

static void test_cells(void **state)
{
    uint8_t cell[CELL_BYTES] = {0};
    assert_int_equal(cell_stamp(cell, 5), CELL_ZERO);
    cell_fill(cell, 12, 5);
    assert_int_equal(cell_stamp(cell, 5), 12);
    assert_int_equal(cell_stamp(cell, 6), CELL_TORN);
    cell_fill(cell, 13, 5);
    cell[CELL_BYTES - 1] ^= 1;
    assert_int_equal(cell_stamp(cell, 5), CELL_TORN);
}

/* Moments are nanoseconds here. end 0: no answer. */
static void change_file(struct readers_file *file, enum readers_verb verb, uint32_t cell,
                        uint64_t begin_ns, uint64_t end_ns)
{
    const struct readers_change wanted = {.verb = verb, .cell = cell, .count = 2, .size = cell};
    struct readers_change *change = readers_begin(file, &wanted, begin_ns);
    if (end_ns)
        change->end_ns = end_ns;
}

/* A reader of cells 2 and 3, who opened at 100 and reads at 200, with a ttl of 50. */
static bool may_see(const struct readers_file *file, uint32_t got, uint32_t first, uint32_t second)
{
    const struct readers_read read = {.client = 9,
                                      .cell = 2,
                                      .count = 2,
                                      .got = got,
                                      .opened_ns = 100,
                                      .begin_ns = 200,
                                      .end_ns = 210,
                                      .seen = {first, second}};
    return readers_check(file, &read, 50);
}

static void test_readers(void **state)
{
    struct readers_file file = {0};
    change_file(&file, READERS_WRITE, 0, 10, 20); /* stamp 1 */
    change_file(&file, READERS_WRITE, 2, 190, 0);
    assert_true(may_see(&file, 0, 0, 0));
    assert_true(may_see(&file, 2, 2, 2));
    assert_false(may_see(&file, 2, 0, 0)); /* the size came before the bytes */
    assert_false(may_see(&file, 2, 1, 1)); /* bytes of another place */
    change_file(&file, READERS_WRITE, 4, 195, 0);
    assert_true(may_see(&file, 2, 0, 0)); /* a hole */

    file.count = 0;
    change_file(&file, READERS_WRITE, 2, 10, 20);
    change_file(&file, READERS_WRITE, 2, 120, 160);
    assert_true(may_see(&file, 2, 1, 2));
    assert_false(may_see(&file, 1, 1, 0)); /* the end is gone */
    file.changes[1].end_ns = 140;
    assert_false(may_see(&file, 2, 1, 2)); /* believed for too long */
    change_file(&file, READERS_TRUNCATE, 0, 170, 180);
    assert_true(may_see(&file, 0, 0, 0));
    assert_true(may_see(&file, 2, 2, 2));
    assert_false(may_see(&file, 2, 0, 0)); /* cut: no hole */
    change_file(&file, READERS_PUNCH, 2, 10, 15);
    assert_false(may_see(&file, 2, 0, 0)); /* filled since */
    change_file(&file, READERS_PUNCH, 3, 205, 0);
    assert_true(may_see(&file, 2, 2, 0));
}

static void use_right(struct rights_history *history, enum rights_verb verb, uint8_t user,
                      uint32_t mode, int result)
{
    const struct rights_op op = {.verb = (uint8_t)verb, .user = user, .ino = 77, .mode = mode};
    rights_end(history, rights_begin(history, &op, 0), result, 0);
}

static void test_rights(void **state)
{
    struct rights_history history = {0};
    use_right(&history, RIGHTS_CREATE, 1, 0640, 0);
    use_right(&history, RIGHTS_CREATE, 2, 0600, -EACCES);
    use_right(&history, RIGHTS_UNLINK, 2, 0, -EPERM);
    use_right(&history, RIGHTS_CHMOD, 2, 0666, -EPERM);
    use_right(&history, RIGHTS_CHMOD, 1, 0666, 0);
    use_right(&history, RIGHTS_OPEN, 3, 0, 0);
    use_right(&history, RIGHTS_CHMOD, 0, 0600, 0);
    use_right(&history, RIGHTS_OPEN, 3, 0, -EACCES);
    assert_int_equal(rights_check(&history), LINEAR_YES);
    use_right(&history, RIGHTS_OPEN, 3, 0, 0); /* by a mode that is gone */
    assert_int_equal(rights_check(&history), LINEAR_NO);
    rights_fini(&history);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_by_hand),
        cmocka_unit_test(test_random),
        cmocka_unit_test(test_against_all_orders),
        cmocka_unit_test(test_many_unanswered),
        cmocka_unit_test(test_names),
        cmocka_unit_test(test_files),
        cmocka_unit_test(test_cells),
        cmocka_unit_test(test_readers),
        cmocka_unit_test(test_rights),
        cmocka_unit_test(test_late_rename),
        cmocka_unit_test(test_unsent_size),
        cmocka_unit_test(test_fsync_after_crash),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
