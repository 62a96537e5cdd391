/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_STOP_H
#define CFS_ENV_STOP_H

/* Times in which the reactor has stood still for a second or more: its process was stopped or
 * frozen, or its machine was paused. They say nothing about peers. */

#include <stdint.h>

/* A deadline that has fallen into the last such stop, moved behind it by the time that it had left.
 * Any other one is returned as it is, 0 included. Never use it for a lease: others go on. */
uint64_t env_after_stop(uint64_t deadline_ns);

#endif
