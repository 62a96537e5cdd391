/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_METRIC_PROBE_H
#define CFS_FORMAT_METRIC_PROBE_H

/* Each histogram of metric_table.h has a function metric_observe_NAME. It counts a request, and
 * passes the USDT probe claudefs:NAME with the fields of the event, in their order. A probe is one
 * nop while nobody traces. A build without sys/sdt.h has no probes. */

#include "base/histogram.h"

#if __has_include(<sys/sdt.h>)
#include <sys/sdt.h>
#else
#define STAP_PROBE4(provider, name, a, b, c, d) (void)0
#endif

struct metric_event {
    const char *op;
    uint64_t duration_ns;
    int64_t error;   /* 0, or negative */
    uint64_t caller; /* on a server, the session of a client; on a mount, the thread of a program */
};

#define METRIC_OBSERVER_COUNTER(NAME)
#define METRIC_OBSERVER_GAUGE(NAME)
#define METRIC_OBSERVER_PEAK(NAME)
#define METRIC_OBSERVER_HISTOGRAM(NAME)                                                            \
    static inline void metric_observe_##NAME(struct histogram *histogram,                          \
                                             struct metric_event event)                            \
    {                                                                                              \
        histogram_add(histogram, event.duration_ns);                                               \
        STAP_PROBE4(claudefs, NAME, event.op, event.duration_ns, event.error, event.caller);       \
    }
#define METRIC(NAME, number, name, type, unit, label, help) METRIC_OBSERVER_##type(NAME)
#include "format/metric_table.h"
#undef METRIC

#endif
