/* SPDX-License-Identifier: MIT */
/* compress=auto: lz4 for what is warm, zstd for what is cold.
 *
 * Data that have just come to rest are still read, and often deleted soon. They get lz4, which is
 * three times as fast both ways. A pack that has lasted COLD_RESTS times as long as files have to
 * rest is cold. The packer then finds that its blocks want zstd, and packs them anew.
 *
 * The packer does not look again at rows that are as they should be (keeping.from). So it notes
 * when the first of them gets cold, and starts from the beginning then. The note is in memory only:
 * a new primary starts from the beginning anyway. Packs get cold at multiples of the time to rest,
 * so that there is one such pass in that time, and not one for each pack.
 *
 * Limits. Reads do not keep a pack warm. A warm pack that is made anew starts its time again. */
#include "data/packer.h"

enum { COLD_RESTS = 7 };

enum pack_method data_cool_method(const struct data_change *change,
                                  const struct disk_data_pack *pack, uint32_t after_s)
{
    struct data_keeping *keeping = &change->dg->keeping;
    const uint64_t now_s = group_wall_ns(change->group) / NS_PER_S;
    const uint64_t cold_s = (div_up(MIN(pack->made_s, now_s), after_s) + COLD_RESTS) * after_s;
    if (pack->method == PACK_ZSTD || now_s >= cold_s)
        return PACK_ZSTD;
    const uint64_t cold_ns = env_now_ns() + MIN(cold_s - now_s, (uint64_t)UINT32_MAX) * NS_PER_S;
    keeping->cold_ns = keeping->cold_ns ? MIN(keeping->cold_ns, cold_ns) : cold_ns;
    return PACK_LZ4;
}

void data_cool_look(struct data_keeping *keeping)
{
    if (keeping->cold_ns == 0 || env_now_ns() < keeping->cold_ns)
        return;
    keeping->cold_ns = keeping->from = 0;
    keeping->map = 0; /* look at it soon */
}
