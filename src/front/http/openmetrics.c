/* SPDX-License-Identifier: MIT */
/* The format wants all samples of a metric together, so each metric looks through all sources. */
#include "front/http/openmetrics.h"

#include <inttypes.h>
#include <stdio.h>

#include "env/env.h"
#include "format/metric.h"

#define PREFIX "claudefs_"
enum { NUMBER_TEXT_MAX = 32 };

void openmetrics_label(struct text *labels, const char *name, const char *value)
{
    text_print(labels, "%s%s=\"", labels->bytes ? "," : "", name);
    for (const uint8_t *at = (const uint8_t *)value; *at; at++) {
        if (*at < ' ' || *at > '~')
            text_print(labels, "%%%02X", *at);
        else
            text_print(labels, "%s%c", *at == '"' || *at == '\\' ? "\\" : "", *at);
    }
    text_print(labels, "\"");
}

/* Exact, and without zeroes at the end: "0.000016", "2.0". */
static const char *seconds_text(uint64_t ns, char text[NUMBER_TEXT_MAX])
{
    int end = snprintf(text, NUMBER_TEXT_MAX, "%llu.%09llu", ns / NS_PER_S, ns % NS_PER_S);
    while (text[end - 1] == '0' && text[end - 2] != '.')
        text[--end] = '\0';
    return text;
}

static void write_head(const struct metric_row *row, struct text *out)
{
    static const char *const types[] = {[METRIC_COUNTER] = "counter",
                                        [METRIC_GAUGE] = "gauge",
                                        [METRIC_PEAK] = "gauge",
                                        [METRIC_HISTOGRAM] = "histogram"};
    text_print(out, "# TYPE " PREFIX "%s %s\n", row->name, types[row->type]);
    if (row->unit != METRIC_COUNT)
        text_print(out, "# UNIT " PREFIX "%s %s\n", row->name,
                   row->unit == METRIC_BYTES ? "bytes" : "seconds");
    text_print(out, "# HELP " PREFIX "%s %s\n", row->name, row->help);
}

/* Up to the last label. */
static void begin_line(const struct openmetrics_source *source, const struct metric_sample *sample,
                       const char *suffix, struct text *out)
{
    const struct metric_row *row = metric_row(sample->metric);
    text_print(out, PREFIX "%s%s{%s", row->name, suffix, source->labels.data);
    if (row->label[0])
        text_print(out, ",%s=\"%s\"", row->label, sample->label);
}

static void write_histogram(const struct openmetrics_source *source,
                            const struct metric_sample *sample, struct text *out)
{
    char number[NUMBER_TEXT_MAX];
    uint64_t count = 0;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        const bool last = i == HISTOGRAM_BUCKETS - 1;
        count += sample->histogram.buckets[i];
        begin_line(source, sample, "_bucket", out);
        text_print(out, ",le=\"%s\"} %" PRIu64 "\n",
                   last ? "+Inf" : seconds_text(histogram_bound_ns(i), number), count);
    }
    begin_line(source, sample, "_count", out);
    text_print(out, "} %" PRIu64 "\n", count);
    begin_line(source, sample, "_sum", out);
    text_print(out, "} %s\n", seconds_text(sample->histogram.sum_ns, number));
}

static void write_sample(const struct openmetrics_source *source,
                         const struct metric_sample *sample, struct text *out)
{
    const struct metric_row *row = metric_row(sample->metric);
    char number[NUMBER_TEXT_MAX];
    if (row->type == METRIC_HISTOGRAM) {
        write_histogram(source, sample, out);
        return;
    }
    begin_line(source, sample, row->type == METRIC_COUNTER ? "_total" : "", out);
    if (row->unit == METRIC_SECONDS)
        text_print(out, "} %s\n", seconds_text(sample->value, number));
    else
        text_print(out, "} %" PRIu64 "\n", sample->value);
}

static void write_metric(enum metric metric, const struct openmetrics_source *sources,
                         uint32_t count, struct text *out)
{
    bool begun = false;
    for (uint32_t i = 0; i < count; i++) {
        struct metric_sample sample;
        struct reader samples;
        reader_init(&samples, sources[i].samples.data, sources[i].samples.bytes);
        while (metric_next(&samples, &sample)) {
            if (sample.metric != metric)
                continue;
            if (!begun)
                write_head(metric_row(metric), out);
            begun = true;
            write_sample(&sources[i], &sample, out);
        }
    }
}

void openmetrics_write(const struct openmetrics_source *sources, uint32_t count, struct text *out)
{
    for (uint32_t number = 0; number <= METRIC_NUMBER_MAX; number++) {
        if (!metric_row(number))
            continue;
        write_metric((enum metric)number, sources, count, out);
        fiber_yield();
    }
    text_print(out, "# EOF\n");
}
