/* SPDX-License-Identifier: MIT */
/* Goal: a mount can tell its figures, whichever requests it has answered.
 * Method: the name of each opcode is written as a label, and read back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "format/metric.h"
#include "front/fuse/fuse_internal.h"

static void opcodes_are_labels(void **state)
{
    for (uint32_t opcode = 0; opcode <= FUSE_OPCODE_MAX; opcode++) {
        const struct fuse_row *row = fuse_row(opcode);
        uint8_t bytes[256];
        struct writer writer;
        struct reader reader;
        struct metric_sample sample;
        if (!row)
            continue;
        writer_init(&writer, bytes, sizeof bytes);
        metric_put_labeled(&writer, METRIC_MOUNT_ERRORS, row->name, 1);
        reader_init(&reader, bytes, sizeof bytes - writer_left(&writer));
        assert_true(metric_next(&reader, &sample));
        assert_string_equal(sample.label, row->name);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(opcodes_are_labels)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
