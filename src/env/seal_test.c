/* SPDX-License-Identifier: MIT */
/* Sealed bytes match the published vectors, and every change of them is noticed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env/seal.h"

/* RFC 4231, test case 2. */
static void derives_by_hmac(void **state)
{
    const struct seal_key key =
        seal_derive(slice_of("Jefe", 4), slice_of("what do ya want for nothing?", 28));
    assert_memory_equal(key.bytes, "\x5b\xdc\xc1\x46\xbf\x60\x75\x4e", 8);
}

/* The specification of GCM, test case 14. */
static void seals_by_gcm(void **state)
{
    const struct seal_key key = {0}, other = {{1}};
    uint8_t plain[16] = {0}, opened[16], sealed[16 + SEAL_TAG_BYTES] = {0};
    const struct slice all = slice_of(sealed, sizeof sealed);
    seal(&key, 0, slice_of(plain, sizeof plain), sealed);
    assert_memory_equal(sealed, "\xce\xa7\x40\x3d\x4d\x60\x6b\x6e", 8);
    assert_memory_equal(sealed + 16, "\xd0\xd1\xc8\xa7\x99\x99\x6b\xf0", 8);
    assert_false(seal_open(&other, 0, all, opened));
    assert_false(seal_open(&key, 1, all, opened));
    for (size_t i = 0; i < sizeof sealed; i++) {
        sealed[i] ^= 1;
        assert_false(seal_open(&key, 0, all, opened));
        sealed[i] ^= 1;
    }
    assert_true(seal_open(&key, 0, all, sealed));
    assert_memory_equal(sealed, plain, sizeof plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(derives_by_hmac),
                                       cmocka_unit_test(seals_by_gcm)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
