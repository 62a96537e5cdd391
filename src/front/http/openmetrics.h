/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_OPENMETRICS_H
#define CFS_FRONT_HTTP_OPENMETRICS_H

/* Samples (format/metric.h) as the text of OpenMetrics 1.0. */

#include "base/bytes.h"
#include "front/http/text.h"

#define OPENMETRICS_TYPE "application/openmetrics-text; version=1.0.0; charset=utf-8"

/* The samples of one reactor, and the labels that all of them get. */
struct openmetrics_source {
    struct text labels; /* at least one */
    struct slice samples;
};

/* Add name="value". value may be any bytes: what is no printable ASCII is written as %XX. */
void openmetrics_label(struct text *labels, const char *name, const char *value);
/* Append the whole exposition, with its end mark. Other fibers run between two metrics. */
may_yield void openmetrics_write(const struct openmetrics_source *sources, uint32_t count,
                                 struct text *out);

#endif
