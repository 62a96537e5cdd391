/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_MAP_SITE_H
#define CFS_FORMAT_MAP_SITE_H

#include "format/format.h"

/* What the map says of the other site (map/site.c). All zero: there never was one. */

enum map_id_kind { MAP_ID_NEITHER = 0, MAP_ID_USER = 1, MAP_ID_GROUP = 2 };

/* Users or groups that a mount, or the other site, knows by other numbers than the cluster does. */
struct map_id_range {
    uint32_t kinds;   /* enum map_id_kind, one or both; 0: the row is not used */
    uint32_t inside;  /* the first, in the mount or on the other site, */
    uint32_t outside; /* and in the cluster */
    uint32_t count;
};
FORMAT_SIZE(struct map_id_range, 16);

enum {
    MAP_ID_RANGES_MAX = 8, /* of a key, or of a site */
    MAP_SITE_ADDRS_MAX = 8,
    MAP_SITE_HOOK_BYTES = 256,
    MAP_SITE_KEY_BYTES = 3 << 10,
    MAP_SITE_NUMBER_MAX = 29, /* the two above it are those of conflicts (format/wire_feed.h) */
    MAP_SITE_DAY_MINUTES = 24 * 60,
};

enum map_site_state {
    MAP_SITE_NONE = 0, /* no change is noted */
    MAP_SITE_PAIRED = 1,
    MAP_SITE_ALONE = 2, /* after a failover: changes are noted, and nothing travels */
};

struct map_site_addr {
    uint8_t ip[16]; /* as in struct net_addr */
    uint16_t port;
    uint16_t zero;
};
FORMAT_SIZE(struct map_site_addr, 20);

/* What administrators and the handshake of two sites set. Mounts can read it. */
struct map_site_settings {
    uint64_t version;     /* of the map that has set them: a change names the one that it knows */
    uint32_t state;       /* enum map_site_state */
    uint16_t number;      /* of this site: it stands in the numbers of inodes that are made here */
    uint16_t last_number; /* the highest that a site has had which shares inodes with this one */
    struct format_uuid peer;
    uint64_t key;           /* the number of the other site's key here; 0: this site calls it */
    uint64_t invited_ns;    /* an invitation is good until then, by the cluster's wall clock, */
    uint8_t invitation[32]; /* and its secret has this SHA-256; see ASKER_AT in site/site.c */
    uint64_t bytes_per_s;   /* each way; 0: no limit */
    uint16_t from_minute;   /* of the day, UTC: changes travel from then, */
    uint16_t to_minute;     /* until then. Both the same: always */
    uint16_t paused;
    uint16_t addr_count; /* of the other site, if this one calls it */
    struct map_site_addr addrs[MAP_SITE_ADDRS_MAX];
    struct map_id_range ids[MAP_ID_RANGES_MAX]; /* all other numbers are the same on both sites */
    char hook[MAP_SITE_HOOK_BYTES];             /* the program that hears of conflicts, or "" */
};
FORMAT_SIZE(struct map_site_settings, 640);

struct map_site {
    struct map_site_settings settings;
    uint64_t since; /* version of the map that last changed which volumes are sent */
    uint64_t nonce; /* of sealed; 0: there is no key */
    uint8_t sealed[MAP_SITE_KEY_BYTES + 16]; /* our key at the other site */
};
FORMAT_SIZE(struct map_site, 3744);

/* Where the changes of a volume go. */
enum map_send {
    MAP_SEND_INHERIT = 0, /* as those of its parent; of volume 0: both ways */
    MAP_SEND_BOTH = 1,
    MAP_SEND_OUT = 2, /* programs change it here only */
    MAP_SEND_IN = 3,  /* programs change it on the other site only */
    MAP_SEND_OFF = 4, /* each site has its own files there, and in all volumes inside it */
};
/* Locks hold within one site. Programs that rely on them may rather be refused. */
enum map_locks { MAP_LOCKS_INHERIT = 0, MAP_LOCKS_LOCAL = 1, MAP_LOCKS_REFUSED = 2 };

#endif
