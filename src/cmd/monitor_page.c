/* SPDX-License-Identifier: MIT */
/* The server keeps no history, so that it has nothing to do while nobody looks. The page gets the
 * counters of each target, and plots their differences. It could not do that with sums: they fall
 * when a node dies. */
#include "cmd/monitor_page.h"

#include <jansson.h>
#include <stdlib.h>

#include "cmd/volume_admin.h"
#include "format/metric.h"
#include "map/map.h"

/* What clients ask for. The requests among servers follow from these. */
enum kind { READ, WRITE, METADATA, KINDS };

static const struct {
    const char *op;
    enum kind kind;
} ops[] = {
    {"obj_read", READ},
    {"cell_read", READ},
    {"obj_write", WRITE},
#define META_VERB(NAME, name, number, does, flags) {#name, METADATA},
#include "format/verb_table.h"
#undef META_VERB
};

struct load {
    uint64_t bytes;
    struct metric_sample durations;
};

static void add_sample(struct load loads[KINDS], const struct metric_sample *sample)
{
    for (size_t i = 0; i < ARRAY_COUNT(ops); i++) {
        if (strcmp(ops[i].op, sample->label) != 0)
            continue;
        struct load *load = &loads[ops[i].kind];
        if (sample->metric == METRIC_REQUEST_DURATION)
            metric_merge(&load->durations, sample);
        if (sample->metric == (ops[i].kind == READ ? METRIC_REQUEST_SENT : METRIC_REQUEST_RECEIVED))
            load->bytes += sample->value;
    }
}

static json_t *json_load(const struct load *load)
{
    json_t *buckets = json_array();
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        json_array_append_new(buckets,
                              json_integer((json_int_t)load->durations.histogram.buckets[i]));
    return json_pack("{s:I, s:o}", "bytes", (json_int_t)load->bytes, "buckets", buckets);
}

static json_t *json_target(const struct status_target *target)
{
    struct load loads[KINDS] = {0};
    struct metric_sample sample;
    struct reader samples;
    reader_init(&samples, target->samples.data, target->samples.bytes);
    while (metric_next(&samples, &sample))
        add_sample(loads, &sample);
    return json_pack("{s:i, s:I, s:I, s:o, s:o, s:o}", "target", (int)target->id, "life",
                     (json_int_t)(target->reply.incarnation >> 16), /* fits a double */
                     "uptime_ms", (json_int_t)target->reply.uptime_ms, "read",
                     json_load(&loads[READ]), "write", json_load(&loads[WRITE]), "metadata",
                     json_load(&loads[METADATA]));
}

void monitor_page_write(const struct status_answers *answers, const struct status_view *view,
                        const char *node_name, struct text *body)
{
    const struct map_view *map = answers->map;
    json_t *root = status_json(view), *volumes = json_array(), *load = json_array();
    for (uint32_t i = 0; map && i < map->header->volume_count; i++) {
        if (map->volumes[i].root != 0)
            json_array_append_new(volumes, volume_json(map, &map->volumes[i], NULL));
    }
    for (uint32_t i = 0; i < view->target_count; i++) {
        if (view->targets[i].answered)
            json_array_append_new(load, json_target(&view->targets[i]));
    }
    json_object_set_new(root, "volumes", volumes);
    json_object_set_new(root, "load", load);
    json_object_set_new(root, "first_bucket_ns", json_integer(HISTOGRAM_FIRST_NS));
    json_object_set_new(root, "served_by", json_string(node_name));
    char *text = json_dumps(root, JSON_COMPACT);
    if (text)
        text_append(body, text, strlen(text));
    free(text);
    json_decref(root);
}
