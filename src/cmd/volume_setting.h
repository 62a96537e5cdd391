/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_VOLUME_SETTING_H
#define CFS_CMD_VOLUME_SETTING_H

/* The settings of volumes, as people write and read them. */

#include "base/defs.h"
#include "map/map.h"

struct volume_setting {
    enum map_volume_setting which;
    uint64_t value; /* as VOLUME_SET takes it */
};

/* "redundancy=4+2", "trash=24h". False after having told the user what is wrong with it. */
must_check bool volume_setting_parse(const struct map_view *view, const char *text,
                                     struct volume_setting *ret_setting);
/* "4+2", "3 copies". */
const char *volume_redundancy_text(uint32_t pack_k, uint32_t pack_m);
const char *volume_squeeze_text(const struct map_pack_policy *policy);
/* The volume whose own redundancy needs the most servers, and how many; or NULL. */
const struct map_volume *volume_widest(const struct map_view *view, uint32_t *ret_servers);
/* "tier=cold upload=now evict=space:80%"; NULL: the volume has no bucket. */
const char *volume_tier_text(const struct map_view *view, uint32_t volume);
/* What holds for the volume, also by inheritance: "both", "off"; "local", "refuse". */
const char *volume_send_text(const struct map_view *view, uint32_t volume);
const char *volume_locks_text(const struct map_view *view, uint32_t volume);
/* "2027-06-30T00:00:00Z"; 0: "-". */
const char *volume_date_text(uint64_t until_s);
/* "24h"; 0: "off". */
const char *volume_time_text(uint32_t seconds);

#endif
