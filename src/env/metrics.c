/* SPDX-License-Identifier: MIT */
#include "env/metrics.h"

#include "env/reactor_internal.h"
#include "format/metric.h"

void env_metrics(struct writer *samples)
{
    const struct env_counts *counts = &reactor_self()->counts;
    metric_put(samples, METRIC_KERNEL_TLS, counts->kernel_tls_bytes);
    metric_put(samples, METRIC_SENT_IN_PLACE, counts->in_place_bytes);
    metric_put_labeled(samples, METRIC_ZERO_COPY, "sent", counts->zerocopy_bytes);
    metric_put_labeled(samples, METRIC_ZERO_COPY, "copied", counts->zerocopy_copied_bytes);
    metric_put(samples, METRIC_ZERO_COPY_REGISTERED, counts->zerocopy_registered_bytes);
    metric_put(samples, METRIC_ZERO_COPY_REFUSED, counts->zerocopy_refusals);
    metric_put(samples, METRIC_REGISTERED, counts->registered_bytes);
    metric_put(samples, METRIC_RING_ENTRIES, counts->ring_entries);
}
