/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_MAP_FORMAT_H
#define CFS_FORMAT_MAP_FORMAT_H

#include "format/log_position.h"
#include "format/map_bucket.h"
#include "format/map_job.h"
#include "format/map_site.h"

/* The cluster map as it is stored, sent and used in place: this header, then node_count nodes,
 * then group_count groups (those of metadata first), then the slot table (MAP_META_SLOTS group
 * ids), then one struct map_site, volume_count volumes, key_count keys, bucket_count buckets and
 * fence_count fences. An object belongs to one of the data groups of its class by hash, without a
 * table. */

enum {
    MAP_MAGIC = 0x50414d43, /* "CMAP" */
    MAP_NODES_MAX = 1024,
    MAP_META_SLOTS = 4096, /* see ino_slot */
    MAP_DATA_GROUPS_MAX = 65536,
    MAP_CLASS_GROUPS_MAX = 32768, /* that have the same number of copies */
    MAP_GROUPS_MAX = MAP_META_SLOTS + MAP_DATA_GROUPS_MAX,
    MAP_COPIES_MAX = 5, /* that anything may have; the next member takes over from one of them */
    MAP_MEMBERS_MAX = MAP_COPIES_MAX + 1,
    MAP_COPIES_USUAL = 3, /* a volume may have so many in any cluster (W6 in machine_volume.c) */
    MAP_NAME_BYTES = 32,
    MAP_FENCES_MAX = 1024,
    MAP_KEYS_MAX = 1024,
    MAP_VOLUMES_MAX = 4096,
    MAP_BUCKETS_MAX = 16,
    MAP_PACK_K_MAX = 32, /* cells of data */
};

/* Groups of data that have the same number of copies. */
struct map_class {
    uint32_t first; /* index of a group */
    uint32_t count; /* 0: nobody has wanted so many yet */
};

struct map_header {
    uint32_t magic;
    uint32_t level; /* enum format_level: what the cluster writes (map/level.c) */
    uint64_t version;
    struct format_uuid cluster;
    uint32_t node_count;
    uint32_t group_count;
    uint32_t copies;      /* wanted members of a group */
    uint32_t min_in_sync; /* below it a group takes no writes */
    uint32_t inline_bytes_max;
    uint32_t crc;            /* of the whole map with this field 0 */
    uint32_t last_node;      /* highest node id ever given: ids are never given twice */
    uint32_t meta_groups;    /* the first so many groups hold metadata, all others data */
    uint64_t oldest_version; /* requests of clients that act by an older map are refused */
    uint32_t fence_count;
    uint16_t key_count;
    uint16_t bucket_count;
    uint32_t copies_wanted; /* copies grow to it as hosts come, and never shrink */
    uint32_t volume_count;
    uint32_t last_volume;     /* highest id ever given: ids are never given twice */
    uint16_t readable_data;   /* 1: file data is not encrypted on the network (env/env.h) */
    uint16_t encrypted_disks; /* 1: nodes that join encrypt their devices (env/disk_cipher.h) */
    struct map_class classes[MAP_COPIES_MAX + 1]; /* by number of copies; 0: as many as copies */
    struct map_job jobs[MAP_JOBS];
};
FORMAT_SIZE(struct map_header, 192);

enum map_node_state {
    MAP_NODE_NEW = 0, /* known, has never reported */
    MAP_NODE_UP = 1,
    MAP_NODE_DOWN = 2,
};

/* What the operator wants of a node. */
enum map_node_intent {
    MAP_NODE_KEEP = 0,
    MAP_NODE_DRAIN = 1,  /* hold nothing: its replicas move away */
    MAP_NODE_REMOVE = 2, /* never comes back: nobody waits for it, and it is refused */
};

enum map_node_voter {
    MAP_VOTER_NONE = 0,
    MAP_VOTER_FULL = 1,    /* member of the map group */
    MAP_VOTER_LEARNER = 2, /* is becoming one, or ceasing to be one: runs a map server */
};

/* A *target*: one reactor with its part of a device and an address of its own. Targets hold the
 * copies of groups, lead groups, and fail. All targets of one server (which people call a node)
 * have the same host. Those that share a device are one process and fail together (docs/adr/0010).
 * Each further device has a process of its own (docs/adr/0033). */
struct map_node {
    uint32_t id; /* 1 to MAP_NODES_MAX */
    uint16_t state;
    uint16_t level;       /* the newest format level known to */
    uint64_t incarnation; /* the process that is (or last was) up, which its targets share */
    uint64_t invitation;  /* by which it has joined (J1 in map/server_admin.c); 0: a first one */
    uint8_t ip[16];       /* struct net_addr's ip and port; this address is the target's name */
    uint8_t other_ip[16]; /* by which it can be reached, too, at the same port; all zero: none */
    uint16_t port;        /* 0: another device has replaced it, and has its addresses */
    uint16_t voter;       /* enum map_node_voter */
    uint32_t intent;      /* enum map_node_intent */
    uint32_t host;        /* 1 to MAP_NODES_MAX: which server; holds at most one copy of a group */
    uint16_t target;      /* which one of its host's, from 0 */
    uint16_t dense; /* 1: for packs, and for groups only where no others are (map/placement.c) */
    uint64_t size_bytes;
    char name[MAP_NAME_BYTES];
    char rack[MAP_NAME_BYTES];
};
FORMAT_SIZE(struct map_node, 144);

enum map_group_kind { MAP_GROUP_META = 1, MAP_GROUP_DATA = 2 };

enum map_member_state {
    MAP_MEMBER_IN_SYNC = 1, /* holds everything acknowledged in this epoch */
    MAP_MEMBER_JOINING = 2, /* catching up */
    MAP_MEMBER_LOST = 3,    /* was in sync when it failed. All others have failed too, so the group
                               waits for it, since its log may be the newest */
};

struct map_member {
    uint16_t node;  /* id */
    uint16_t state; /* enum map_member_state */
};

struct map_group {
    uint32_t id; /* from 1 */
    uint16_t kind;
    uint16_t lost_below; /* it has lost what it had of volumes with smaller ids (map/loss.h) */
    uint32_t epoch;      /* grows with every change of this struct */
    uint32_t primary;    /* node id; 0: none can be had at the moment */
    uint16_t member_count;
    uint16_t copies; /* wanted members; 0: as many as the header says */
    /* In a cold start no member has kept its memory, and the group goes on from the device of one.
     * cold_end is where its log ended the last time: acknowledged writes behind it are lost. */
    uint32_t cold_starts;
    struct log_position cold_end;
    struct map_member members[MAP_MEMBERS_MAX];
};
FORMAT_SIZE(struct map_group, 64);

enum map_squash { MAP_SQUASH_NONE = 0, MAP_SQUASH_ROOT = 1, MAP_SQUASH_ALL = 2 };

/* What a key allows (map/rights.c). All zero: all that its role does. */
struct map_rights {
    uint64_t ends_ns;    /* from then on nothing, by the cluster's wall clock; 0: it does not end */
    uint16_t read_only;  /* 1: files are not changed */
    uint16_t squash;     /* enum map_squash: who counts as a nobody, */
    uint32_t squash_uid; /* which is this one */
    uint32_t squash_gid;
    uint32_t volume;                            /* there is nothing outside of it */
    struct map_id_range ids[MAP_ID_RANGES_MAX]; /* none: numbers are the same */
};
FORMAT_SIZE(struct map_rights, 152);

/* How the packs of a volume are compressed. */
enum map_squeeze {
    MAP_SQUEEZE_OFF = 0,
    MAP_SQUEEZE_LZ4 = 1,
    MAP_SQUEEZE_ZSTD = 2,
    MAP_SQUEEZE_AUTO = 3, /* lz4 first, and zstd when the pack is cold (data/cool.c) */
};

/* Are equal packed files kept once? */
enum map_dedup { MAP_DEDUP_OFF = 0, MAP_DEDUP_ON = 1 };

#define MAP_PACK_NEVER   UINT32_MAX
#define MAP_PACK_AFTER_S 86400 /* if nobody has said anything (ADR-0030) */

#define MAP_TIER_OFF UINT16_MAX
enum {
    MAP_UPLOAD_NOW_S = 5,   /* "now" leaves a program the time to finish a file */
    MAP_EVICT_PERCENT = 80, /* the default */
    MAP_EVICT_PERCENT_MAX = 85,
};

/* A directory with all that is below it, up to other volumes. Its id stands in the rows of its
 * inodes and objects. Volume 0 is always there: it has the root of the cluster. */
struct map_volume {
    uint32_t id;
    uint32_t parent; /* the volume in which its directory has a name; less than id */
    uint64_t root;   /* that directory; 0: the volume was removed, and files may still be open */
    /* Its redundancy. A pack has pack_k cells of data (1: it is mirrored) and pack_m of parity. All
     * that is not packed has pack_m + 1 copies, so it survives as many losses. 0 and 0: as the
     * parent's; volume 0 has as many copies as the cluster then, and packs by the number of hosts
     * (map_view_volume_packs). */
    uint16_t pack_k;
    uint16_t pack_m;
    uint32_t trash_s; /* what is removed stays for so long (meta/trash.c); 0: it is deleted */
    uint64_t since; /* version of the map that changed its copies; 0: all files have them by now */
    /* A clone began as this snapshot of that volume, and needs it (meta/clone.c). 0: it is none. */
    uint32_t origin_snapshot;
    uint32_t origin;
    uint64_t retain_s; /* second of 1970 before which nobody changes its files; 0: they may */
    uint64_t limits;   /* version since which it has its present limits (meta/quota.c); 0: none */
    /* Files that have not changed for so long are packed; 0: as in the parent, and MAP_PACK_AFTER_S
     * in volume 0. MAP_PACK_NEVER. */
    uint32_t pack_after_s;
    uint16_t squeeze; /* enum map_squeeze + 1; 0: as in the parent, and off in volume 0 */
    uint16_t dedup;   /* enum map_dedup + 1; 0: the same */
    /* The tier (data/tier.c). 0: as in the parent. One of the two rules for eviction is 0. */
    uint16_t tier;          /* the number of a bucket, or MAP_TIER_OFF */
    uint16_t evict_percent; /* packs leave devices that are fuller than this */
    uint32_t evict_s;       /* packs leave flash after this time */
    uint32_t upload_s;      /* files are uploaded when they have not changed for this time */
    uint8_t send;           /* enum map_send */
    uint8_t locks;          /* enum map_locks */
    uint16_t unseeded;      /* not 0: what it had before it was sent is not in the feeds yet */
};
FORMAT_SIZE(struct map_volume, 80);
/* What VOLUME_SET changes. All else stays. */
enum map_volume_setting {
    MAP_VOLUME_REDUNDANCY = 0, /* value: map_redundancy */
    MAP_VOLUME_TRASH = 1,
    MAP_VOLUME_RETAIN = 2, /* theory in map/retain.c */
    MAP_VOLUME_FREE = 3,   /* that second is over: by the map's leader only */
    MAP_VOLUME_LIMITS = 4, /* they have changed; value 0: there are none */
    MAP_VOLUME_PACK_AFTER = 5,
    MAP_VOLUME_SQUEEZE = 6,
    MAP_VOLUME_DEDUP = 7,
    MAP_VOLUME_TIER = 8,
    MAP_VOLUME_UPLOAD = 9,
    MAP_VOLUME_EVICT_SPACE = 10, /* either of these two clears the other */
    MAP_VOLUME_EVICT_AFTER = 11,
    MAP_VOLUME_SEND = 12,
    MAP_VOLUME_LOCKS = 13,
    MAP_VOLUME_SEEDED = 14, /* value: unseeded, as it was when the work began */
};
/* pack_k and pack_m are one setting: hot data and packs survive as many losses at any time. */
static inline uint64_t map_redundancy(uint32_t pack_k, uint32_t pack_m)
{
    return (uint64_t)pack_k << 16 | pack_m;
}
static inline uint32_t map_redundancy_k(uint64_t value)
{
    return (uint32_t)(value >> 16);
}
static inline uint32_t map_redundancy_m(uint64_t value)
{
    return (uint16_t)value;
}
/* Members of the map group with which it survives so many losses at once. */
static inline uint32_t map_voters_for(uint32_t losses)
{
    return 2 * losses + 1;
}
/* Hosts that a redundancy needs (W5, W6 in map/machine_volume.c). */
static inline uint32_t map_redundancy_hosts(uint32_t pack_k, uint32_t pack_m)
{
    const uint32_t voters = pack_m < MAP_COPIES_USUAL ? 0 : map_voters_for(pack_m);
    return pack_k + pack_m > voters ? pack_k + pack_m : voters;
}
/* Copies that it needs the cluster to have (W6). */
static inline uint32_t map_redundancy_copies(uint32_t pack_m)
{
    return pack_m < MAP_COPIES_USUAL ? 1 : pack_m + 1;
}

enum map_export_flags {
    MAP_EXPORT_SYS = 1, /* how NFS clients may say who they are: AUTH_SYS, or by Kerberos */
    MAP_EXPORT_KRB5 = 2,
    MAP_EXPORT_KRB5I = 4,
    MAP_EXPORT_KRB5P = 8,
    MAP_EXPORT_TLS = 16,      /* only over TLS */
    MAP_EXPORT_LABELS = 32,   /* with security labels */
    MAP_EXPORT_ANY_PORT = 64, /* AUTH_SYS also from source ports of 1024 and above */
};
#define MAP_EXPORT_KERBEROS (MAP_EXPORT_KRB5 | MAP_EXPORT_KRB5I | MAP_EXPORT_KRB5P)
enum { MAP_EXPORT_NETS_MAX = 4 };
struct map_net {
    uint8_t ip[16];  /* as in struct net_addr; zero behind the prefix */
    uint32_t prefix; /* of the 128 bits */
};
/* To whom NFS gateways serve what a key allows, under the key's name. */
struct map_export {
    uint32_t flags; /* enum map_export_flags; 0: the key is no export */
    uint32_t net_count;
    struct map_net nets[MAP_EXPORT_NETS_MAX];
};
FORMAT_SIZE(struct map_export, 88);

/* A key that was given out, or taken back (env/key.h). The keys of nodes, and the one that a
 * cluster was made with, are here only if they were taken back. */
struct map_key {
    uint64_t number;
    uint32_t role; /* enum key_role; 0: not known */
    uint32_t revoked;
    char name[MAP_NAME_BYTES]; /* "": none was given */
    struct map_rights rights;
    struct map_export export;
};
FORMAT_SIZE(struct map_key, 288);

/* What the client with this session has sent by a map older than version is refused (map/fence.c).
 */
struct map_fence {
    uint64_t session; /* ascending */
    uint64_t version;
};
FORMAT_SIZE(struct map_fence, 16);

#endif
