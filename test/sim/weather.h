/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_WEATHER_H
#define CFS_TEST_SIM_WEATHER_H

#include "object/object_sim.h"

/* Let the store do everything wrong, each thing in a tenth of the requests or more. is_late: failed
 * requests may take effect later. */
static inline void weather_set(struct object_sim *store, bool is_full, bool is_late)
{
    const uint32_t often = 100000;
    object_sim_set_faults(store, &(struct object_sim_faults){.full = is_full,
                                                             .slow_ppm = often,
                                                             .slow_ns = 12 * NS_PER_S,
                                                             .throttle_ppm = often,
                                                             .error_ppm = often,
                                                             .lost_answer_ppm = often,
                                                             .late_ppm = is_late ? 3 * often : 0,
                                                             .late_ns = 30 * NS_PER_S,
                                                             .put_dropped_ppm = often,
                                                             .put_flipped_ppm = 2 * often,
                                                             .get_flipped_ppm = often,
                                                             .get_missing_ppm = often,
                                                             .get_short_ppm = often});
}

#endif
