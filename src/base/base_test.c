/* SPDX-License-Identifier: MIT */
/* Goal: the small pieces that everything else trusts. Method: known answers (CRC, errors), and
 * comparison with a trivial model under random operations (hash table, cursors, heap counts). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/hash.h"
#include "base/htable.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/siphash.h"
#include "base/stock.h"

static void crc_known_answers(void **state)
{
    (void)state;
    uint8_t zeroes[32] = {0};
    /* RFC 3720 B.4 */
    assert_int_equal(crc32c(0, zeroes, sizeof zeroes), 0x8a9136aa);
    assert_int_equal(crc32c(0, "123456789", 9), 0xe3069283);
    assert_int_equal(crc32c(crc32c(0, "1234", 4), "56789", 5), 0xe3069283);
}

static void errors_translate(void **state)
{
    (void)state;
    assert_int_equal(error_to_errno(-ENOENT), ENOENT);
    assert_int_equal(error_to_errno(-3000), EIO); /* of a later version */
    assert_int_equal(error_to_errno(-ERR_CORRUPT_DATA), EIO);
    assert_string_equal(error_name(-ERR_NOT_PRIMARY), "ERR_NOT_PRIMARY");
    assert_string_equal(error_name(-ENOSPC), "ENOSPC");
    assert_int_equal(error_retry_class(-ERR_WRONG_EPOCH), RETRY_REMAP);
    assert_int_equal(error_retry_class(-EEXIST), RETRY_NEVER);
}

struct item {
    struct htable_node node;
    uint64_t id;
    bool present;
};

static void htable_against_array(void **state)
{
    (void)state;
    enum { ITEMS = 500, STEPS = 20000 };
    static struct item items[ITEMS];
    struct htable table;
    struct random random;
    uint64_t present = 0;
    htable_init(&table);
    random_init(&random, 1);
    for (uint64_t i = 0; i < ITEMS; i++)
        items[i] = (struct item){.id = i};
    for (uint32_t step = 0; step < STEPS; step++) {
        struct item *item = &items[random_below(&random, ITEMS)];
        uint64_t hash = item->id % 97; /* many equal hashes */
        if (item->present) {
            htable_remove(&table, &item->node);
            present--;
        } else {
            htable_insert(&table, &item->node, hash);
            present++;
        }
        item->present = !item->present;
        struct item *probe = &items[random_below(&random, ITEMS)];
        bool found = false;
        for (struct htable_node *n = htable_first(&table, probe->id % 97); n; n = htable_next(n))
            found |= container_of(n, struct item, node) == probe;
        assert_true(found == probe->present);
        assert_int_equal(table.count, present);
    }
    uint64_t walked = 0;
    for (struct htable_node *n = htable_walk(&table, NULL); n; n = htable_walk(&table, n))
        walked++;
    assert_int_equal(walked, present);
    uint64_t listed;
    struct htable_node **nodes = htable_nodes(&table, &listed);
    assert_int_equal(listed, present);
    for (uint64_t i = 0; i < listed; i++) {
        struct item *item = container_of(nodes[i], struct item, node);
        assert_true(item->present);
        item->present = false; /* each once */
    }
    mem_free(nodes);
    for (struct htable_node *n; (n = htable_any(&table)); present--)
        htable_remove(&table, n);
    assert_int_equal(present, 0);
    htable_fini(&table);
}

static void cursors_are_sticky(void **state)
{
    (void)state;
    uint8_t room[10];
    struct writer writer;
    writer_init(&writer, room, sizeof room);
    writer_u64(&writer, 0x0102030405060708ull);
    assert_true(writer_ok(&writer));
    writer_u32(&writer, 1);
    assert_false(writer_ok(&writer));
    writer_u16(&writer, 1); /* would fit, but the error sticks */
    assert_false(writer_ok(&writer));
    assert_int_equal(writer_bytes(&writer), 8);
    struct reader reader;
    reader_init(&reader, room, 8);
    assert_int_equal(reader_u32(&reader), 0x05060708);
    assert_null(reader_take(&reader, 5));
    assert_int_equal(reader_u32(&reader), 0);
    assert_false(reader_ok(&reader));
}

static void keys_compare_as_numbers(void **state)
{
    (void)state;
    uint8_t a[8], b[8];
    be64_store(a, 255);
    be64_store(b, 256);
    assert_true(slice_compare(slice_of(a, 8), slice_of(b, 8)) < 0);
    assert_true(slice_compare(slice_of(a, 7), slice_of(a, 8)) < 0);
    assert_int_equal(be64_load(b), 256);
}

static void heap_counts_and_frees_all(void **state)
{
    (void)state;
    struct mem_heap *heap = mem_heap_new(true);
    struct mem_heap *before = mem_heap_set(heap);
    char *kept = mem_strdup("kept");
    void *aligned = mem_alloc_aligned(100, 4096);
    assert_int_equal((uintptr_t)aligned % 4096, 0);
    void *grown = mem_realloc(mem_alloc(10), 1000);
    assert_int_equal(mem_heap_bytes(heap), 5 + 100 + 1000);
    mem_heap_set(before);
    mem_free(grown); /* returns to the heap it came from */
    assert_int_equal(mem_heap_bytes(heap), 105);
    assert_string_equal(kept, "kept");
    mem_heap_destroy(heap);
}

static void bufs_are_aligned_and_reused(void **state)
{
    (void)state;
    struct buf *first = buf_new(5000);
    assert_int_equal((uintptr_t)first->data % BUF_ALIGN, 0);
    assert_int_equal(first->bytes, 5000);
    assert_true(first->size >= 5000);
    uint8_t *place = first->data;
    buf_get(first);
    buf_put(first);
    buf_put(first);
    struct buf *second = buf_new(8192);
    assert_ptr_equal(second->data, place);
    buf_put(second);
}

/* Key and input of the paper: bytes that count up. Made with openssl mac SIPHASH. */
static void siphash_known_answers(void **state)
{
    const struct siphash_key key = {{0x0706050403020100ull, 0x0f0e0d0c0b0a0908ull}};
    const uint64_t words[] = {0x0706050403020100ull, 0x0f0e0d0c0b0a0908ull, 0x1716151413121110ull};
    (void)state;
    assert_true(siphash(&key, words, 0) == 0x726fdb47dd0e0e31ull);
    assert_true(siphash(&key, words, 1) == 0x93f5f5799a932462ull);
    assert_true(siphash(&key, words, 3) == 0xb8ad50c6f649af94ull);
}

enum { STOCKED = 40 };

struct stock_model {
    bool taken[STOCKED];
    uint32_t touched[STOCKED];
    uint32_t idle_ages[STOCKED]; /* calls of stock_age since it became free */
};

static void model_release(void *arg, uint32_t first, uint32_t count)
{
    struct stock_model *model = arg;
    for (uint32_t i = first; i < first + count; i++) {
        assert_false(model->taken[i]);
        model->touched[i] = 0;
    }
}

static void model_age(struct stock *stock, struct stock_model *model)
{
    const struct stock_model before = *model;
    stock_age(stock, model_release, model);
    for (uint32_t i = 0; i < STOCKED; i++) {
        const bool idle = !model->taken[i] && model->idle_ages[i]++ > 0;
        assert_int_equal(model->touched[i], idle ? 0 : before.touched[i]);
    }
}

static void stock_against_model(void **state)
{
    struct mem_heap *heap = mem_heap_new(true), *before = mem_heap_set(heap);
    struct stock_model model = {0};
    struct stock stock;
    (void)state;
    stock_init(&stock, STOCKED);
    for (uint32_t i = 0; i < STOCKED; i++)
        stock_put(&stock, i);
    for (uint64_t step = 0; step < 100000; step++) {
        const uint32_t dice = (uint32_t)hash_u64(step);
        uint32_t number = dice % STOCKED, bytes = 1 + (dice >> 20) % 100, sum = 0;
        if ((dice >> 16) % 16 == 0) {
            model_age(&stock, &model);
        } else if ((dice >> 16) % 16 == 1) {
            stock_limit(&stock, 4 * bytes, model_release, &model);
            assert_true(stock.bytes <= 4 * bytes);
        } else if (model.taken[number]) {
            stock_put(&stock, number);
            model.taken[number] = false;
            model.idle_ages[number] = 0;
        } else if (step / 500 % 2 == 0) { /* bursts, and times in which all come back */
            number = stock_take(&stock);
            assert_false(model.taken[number]);
            assert_int_equal(stock_touch(&stock, number, bytes), model.touched[number] >= bytes);
            model.touched[number] = MAX(model.touched[number], bytes);
            model.taken[number] = true;
        }
        for (uint32_t i = 0; i < STOCKED; i++)
            sum += model.taken[i] ? 0 : model.touched[i];
        assert_int_equal(stock.bytes, sum);
    }
    mem_heap_set(before);
    mem_heap_destroy(heap);
}

/* gcc needs a flag for this (ADR-0081). */
static void zero_clears_a_whole_union(void **state)
{
    for (uint32_t round = 0; round < 2; round++) {
        union {
            char first;
            uint64_t words[8];
        } value = {0};
        volatile uint64_t *last = &value.words[7];
        assert_int_equal(*last, 0);
        *last = 1; /* the next round has the same place */
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(siphash_known_answers),     cmocka_unit_test(crc_known_answers),
        cmocka_unit_test(errors_translate),          cmocka_unit_test(htable_against_array),
        cmocka_unit_test(cursors_are_sticky),        cmocka_unit_test(keys_compare_as_numbers),
        cmocka_unit_test(heap_counts_and_frees_all), cmocka_unit_test(bufs_are_aligned_and_reused),
        cmocka_unit_test(stock_against_model),       cmocka_unit_test(zero_clears_a_whole_union),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
