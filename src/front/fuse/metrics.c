/* SPDX-License-Identifier: MIT */
/* What a mount has answered, by opcode, and what waits. */
#include "base/mem.h"
#include "format/metric.h"
#include "format/metric_probe.h"
#include "front/fuse/keep.h"

void fuse_count_answer(const struct fuse_request *request, int error)
{
    struct fuse_served *served = &request->front->options.keep->served[request->head.opcode];
    const uint64_t now_ns = env_now_ns();
    const struct metric_event event = {.op = fuse_row(request->head.opcode)->name,
                                       .duration_ns = now_ns - MIN(request->begun_ns, now_ns),
                                       .error = error,
                                       .caller = request->head.pid};
    metric_observe_MOUNT_DURATION(&served->durations, event);
    served->errors += error < 0;
}

void fuse_load_of(const struct fuse_front *front, const struct fuse_request *asks,
                  struct fuse_load *ret_load)
{
    const struct fuse_request *request;
    *ret_load = (struct fuse_load){.ino = asks ? asks->head.nodeid : 0,
                                   .has_own_place = front->notifier.has_place};
    for (uint32_t i = 0; i < FUSE_PLACES; i++) {
        list_for_each (request, &front->places[i], link) {
            const struct fuse_row *row = fuse_row(request->head.opcode);
            if (request == asks || request->replied || (row && row->kind == FUSE_WAITS))
                continue;
            ret_load->requests++;
            ret_load->oldest_ns =
                MAX(ret_load->oldest_ns, env_now_ns() - MIN(request->begun_ns, env_now_ns()));
        }
    }
}

static void put_client(const struct client *client, struct writer *samples)
{
    struct client_stats stats;
    client_stats(client, &stats);
    metric_put(samples, METRIC_MOUNT_READ, stats.read_bytes);
    metric_put(samples, METRIC_MOUNT_WRITTEN, stats.write_bytes);
    metric_put(samples, METRIC_MOUNT_CALLS, stats.calls);
    metric_put(samples, METRIC_MOUNT_REPEATS, stats.repeats);
    metric_put(samples, METRIC_MOUNT_RECALLS, stats.recalls);
    metric_put(samples, METRIC_MOUNT_TIMEOUTS, stats.timeouts);
    metric_put(samples, METRIC_MOUNT_DAMAGED, stats.checksum_errors);
    metric_put(samples, METRIC_MOUNT_CACHE_READ, stats.cache_read_bytes);
    metric_put(samples, METRIC_MOUNT_CACHE_WRITTEN, stats.cache_written_bytes);
    metric_put(samples, METRIC_MOUNT_CACHE_ERRORS, stats.cache_errors);
    metric_put(samples, METRIC_MOUNT_OPEN_FILES, stats.open_files);
}

void fuse_metrics_for(const struct fuse_keep *keep, const struct fuse_request *asks,
                      struct writer *samples)
{
    struct fuse_load load;
    metric_put(samples, METRIC_MEMORY, mem_heap_bytes(NULL));
    metric_put_labeled(samples, METRIC_MEMORY_CACHE, "buffers", buf_pool_bytes());
    metric_put_labeled(samples, METRIC_MEMORY_CACHE, "kept", fuse_keep_free_bytes(keep));
    metric_put(samples, METRIC_SEND_QUEUE, net_backlog());
    if (!keep->front)
        return;
    fuse_load_of(keep->front, asks, &load);
    metric_put(samples, METRIC_MOUNT_PENDING, load.requests);
    metric_put(samples, METRIC_MOUNT_WAIT, load.oldest_ns);
    put_client(keep->front->client, samples);
    for (uint32_t opcode = 0; opcode <= FUSE_OPCODE_MAX; opcode++) {
        const struct fuse_served *served = &keep->served[opcode];
        if (histogram_count(&served->durations) == 0)
            continue;
        const char *op = fuse_row(opcode)->name;
        metric_put_histogram(samples, METRIC_MOUNT_DURATION, op, &served->durations);
        metric_put_labeled(samples, METRIC_MOUNT_ERRORS, op, served->errors);
    }
}

void fuse_metrics(const struct fuse_keep *keep, struct writer *samples)
{
    fuse_metrics_for(keep, NULL, samples);
}
