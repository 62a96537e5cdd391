/* SPDX-License-Identifier: MIT */
#include "format/metric.h"

static const struct metric_row rows[METRIC_NUMBER_MAX + 1] = {
#define METRIC(NAME, number, name, type, unit, label, help)                                        \
    [number] = {name, METRIC_##type, METRIC_##unit, label, help},
#include "format/metric_table.h"
#undef METRIC
};

const struct metric_row *metric_row(uint32_t number)
{
    return number <= METRIC_NUMBER_MAX && rows[number].name ? &rows[number] : NULL;
}

static uint32_t value_bytes(const struct metric_row *row)
{
    return row->type == METRIC_HISTOGRAM ? sizeof(struct histogram) : sizeof(uint64_t);
}

/* Labels go into texts as they are, so they have nothing that would need quoting. */
static bool fits(const struct wire_sample *head)
{
    const struct metric_row *row = metric_row(head->metric);
    if (!row || head->label[sizeof head->label - 1] != '\0')
        return false;
    const size_t length = strspn(head->label, "abcdefghijklmnopqrstuvwxyz0123456789_");
    return head->label[length] == '\0' && (length > 0) == (row->label[0] != '\0') &&
           head->value_count * sizeof(uint64_t) == value_bytes(row);
}

static void put(struct writer *samples, enum metric metric, const char *label, struct slice values)
{
    struct wire_sample head = {.metric = (uint16_t)metric,
                               .value_count = (uint16_t)(values.bytes / sizeof(uint64_t))};
    memcpy(head.label, label, strnlen(label, sizeof head.label));
    assert(fits(&head));
    if (writer_left(samples) < sizeof head + values.bytes)
        return;
    writer_put(samples, &head, sizeof head);
    writer_put(samples, values.data, values.bytes);
}

void metric_put(struct writer *samples, enum metric metric, uint64_t value)
{
    put(samples, metric, "", slice_of(&value, sizeof value));
}

void metric_put_labeled(struct writer *samples, enum metric metric, const char *label,
                        uint64_t value)
{
    put(samples, metric, label, slice_of(&value, sizeof value));
}

void metric_put_histogram(struct writer *samples, enum metric metric, const char *label,
                          const struct histogram *histogram)
{
    put(samples, metric, label, slice_of(histogram, sizeof *histogram));
}

bool metric_next(struct reader *samples, struct metric_sample *ret_sample)
{
    struct wire_sample head;
    const void *values;
    do {
        reader_copy(samples, &head, sizeof head);
        values = reader_take(samples, head.value_count * sizeof(uint64_t));
        if (!values)
            return false;
    } while (!fits(&head));
    *ret_sample = (struct metric_sample){.metric = (enum metric)head.metric};
    memcpy(ret_sample->label, head.label, strlen(head.label));
    if (rows[head.metric].type == METRIC_HISTOGRAM) {
        memcpy(&ret_sample->histogram, values, sizeof ret_sample->histogram);
        ret_sample->value = histogram_count(&ret_sample->histogram);
    } else {
        memcpy(&ret_sample->value, values, sizeof ret_sample->value);
    }
    return true;
}

void metric_merge(struct metric_sample *sum, const struct metric_sample *sample)
{
    sum->value = rows[sample->metric].type == METRIC_PEAK ? MAX(sum->value, sample->value)
                                                          : sum->value + sample->value;
    sum->histogram.sum_ns += sample->histogram.sum_ns;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        sum->histogram.buckets[i] += sample->histogram.buckets[i];
}
