/* SPDX-License-Identifier: MIT */
/* A server with a bug, for halted.py: it cannot apply the first record that writes data. The linker
 * puts this in the place of data_apply (src/cmd/meson.build). All else is claudefsd. */
#include <stdatomic.h>

#include "base/errors.h"
#include "data/data_internal.h"

typeof(data_apply) __real_data_apply, __wrap_data_apply;

int __wrap_data_apply(void *context, struct group *group, const struct store_log_record *record,
                      struct store_batch *batch)
{
    static atomic_bool has_failed;
    struct data_record data;
    if (data_record_parse(record, &data) == 0 && data.head.kind == DISK_DATA_WRITE &&
        !atomic_exchange(&has_failed, true))
        return -ERR_CORRUPT_DISK;
    return __real_data_apply(context, group, record, batch);
}
