/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_METRICS_H
#define CFS_ENV_METRICS_H

#include "base/bytes.h"

/* Append samples (format/metric.h) of the running reactor: its ring, its registered memory, and
 * what it has sent without copies. */
void env_metrics(struct writer *samples);

#endif
