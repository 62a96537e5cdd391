/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_METRIC_H
#define CFS_FORMAT_METRIC_H

/* Metrics (metric_table.h), and the bytes in which a reactor hands out their values.
 *
 * Each layer counts in plain fields of its own. Only when somebody asks does it write *samples*:
 * a struct wire_sample, then value_count numbers of 64 bits, then the next sample. A reader skips
 * the samples that its version does not know. */

#include "base/bytes.h"
#include "base/histogram.h"
#include "format/format.h"

enum metric {
#define METRIC(NAME, number, name, type, unit, label, help) METRIC_##NAME = number,
#include "format/metric_table.h"
#undef METRIC
};
enum {
    METRIC_NUMBER_MAX = 255,
    METRIC_LABEL_BYTES = 20,
    METRIC_SAMPLES_BYTES_MAX = 60 << 10, /* of one reactor; an extended attribute can have them */
};

enum metric_type { METRIC_COUNTER, METRIC_GAUGE, METRIC_PEAK, METRIC_HISTOGRAM };
enum metric_unit { METRIC_COUNT, METRIC_BYTES, METRIC_SECONDS };

struct metric_row {
    const char *name;
    enum metric_type type;
    enum metric_unit unit;
    const char *label;
    const char *help;
};
/* NULL: no metric has this number. */
const struct metric_row *metric_row(uint32_t number);

struct wire_sample {
    uint16_t metric;
    uint16_t value_count;           /* 1, or the numbers of a struct histogram */
    char label[METRIC_LABEL_BYTES]; /* of a-z, 0-9 and _; zeroes follow */
};
FORMAT_SIZE(struct wire_sample, 24);
FORMAT_SIZE(struct histogram, 176);

struct metric_sample {
    enum metric metric;
    char label[METRIC_LABEL_BYTES];
    uint64_t value; /* of a histogram: its count */
    struct histogram histogram;
};

/* Append a sample, unless there is no room for all of it. label: a value for the row's label. */
void metric_put(struct writer *samples, enum metric metric, uint64_t value);
void metric_put_labeled(struct writer *samples, enum metric metric, const char *label,
                        uint64_t value);
void metric_put_histogram(struct writer *samples, enum metric metric, const char *label,
                          const struct histogram *histogram);
/* The next sample that fits its row. The bytes may be anybody's. False: there is no more. */
must_check bool metric_next(struct reader *samples, struct metric_sample *ret_sample);
/* Combine the sample of another reactor with sum, as its type says. Metric and label are equal. */
void metric_merge(struct metric_sample *sum, const struct metric_sample *sample);

#endif
