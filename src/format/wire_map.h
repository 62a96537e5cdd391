/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_MAP_H
#define CFS_FORMAT_WIRE_MAP_H

#include "format/map_format.h"
#include "format/rpc.h"

/* RAFT: the reply is empty, since Raft answers with messages of its own. Tail: the Raft message
 * (format/wire_raft.h). Payload: the map of a snapshot (empty: there is no map yet). */
struct wire_raft_req {
    struct wire_body body;
    uint32_t from;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_raft_req, 16);
struct wire_raft_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_raft_rep, 8);

/* MAP_GET: returns the newest map if it is newer than version. Otherwise the request waits up to
 * wait_ms for a newer one (long poll). Any node answers from what it has. Reply payload: the map
 * (format/map_format.h), or empty if no newer one came. */
struct wire_map_get_req {
    struct wire_body body;
    uint64_t version;
    uint32_t wait_ms;
    uint32_t delta;       /* 1: changes since version will do (map/map_delta.c) */
    char client_name[64]; /* for status: what is mounted where; empty for nodes */
};
FORMAT_SIZE(struct wire_map_get_req, 88);
struct wire_map_get_rep {
    struct wire_body body;
    uint64_t version;
    uint32_t leader; /* node id of the map leader as far as known, 0 if not */
    uint32_t delta;  /* 1: the payload is only what has changed since the version asked for */
    uint64_t key;    /* the number of the asker's, by which he finds his rights in the map */
};
FORMAT_SIZE(struct wire_map_get_rep, 32);

/* NODE_BEAT: a heartbeat. The first ones of an incarnation have a payload (with_reports): struct
 * map_replica_report[]. */
struct wire_node_beat_req {
    struct wire_body body;
    uint32_t node;
    uint16_t with_reports;
    uint16_t asks_room; /* 1: the answer is to tell the room of all */
    uint64_t incarnation;
    uint64_t map_version;
    uint64_t free_bytes; /* for new data */
    uint64_t size_bytes;
    uint32_t report_count;
    uint32_t reports_crc; /* CRC-32C of the payload */
    uint32_t pid;
    uint32_t trash;           /* 1: groups that it leads have something in the trash */
    uint64_t wall_ns;         /* the sender's wall clock */
    uint64_t settled_version; /* what clients sent and this version refuses has ended here */
    uint32_t leaves;          /* 1: it has given up its lease for good, and is about to end */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_node_beat_req, 88);
/* Tail, if it was asked for: for each node, from id 1 on, u16: the free part of its device, in
 * MAP_ROOM_WHOLE. Of what is not known, all is free. */
#define MAP_ROOM_WHOLE UINT16_MAX
struct wire_node_beat_rep {
    struct wire_body body;
    uint64_t map_version;
    uint32_t lease_ms;     /* from the moment the request was sent */
    uint32_t fenced;       /* 1: this incarnation has been declared dead */
    uint32_t want_reports; /* 1: the leader lacks this process's replica reports, or has old ones */
    uint32_t clocks;       /* hosts whose wall clocks were compared */
    uint64_t wall_ns;      /* the time by most of them */
    uint32_t room;         /* enum map_room */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_node_beat_rep, 48);
/* Of all servers that are up (meta/trash.c). */
enum map_room {
    MAP_ROOM_SHORT = 1, /* a target that holds groups has less than an eighth left */
    MAP_ROOM_TRASH = 2, /* something is in the trash */
};

struct wire_node_suspect_req {
    struct wire_body body;
    uint32_t node;
    uint32_t zero;
    uint64_t incarnation;
};
FORMAT_SIZE(struct wire_node_suspect_req, 24);
struct wire_node_suspect_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_node_suspect_rep, 8);

struct wire_group_change_req {
    struct wire_body body;
    uint32_t group;
    uint32_t epoch;
    uint32_t op; /* enum group_change_op */
    uint32_t node;
};
FORMAT_SIZE(struct wire_group_change_req, 24);
struct wire_group_change_rep {
    struct wire_body body;
    uint64_t map_version;
};
FORMAT_SIZE(struct wire_group_change_rep, 16);

/* NODE_INVITE: what a new node has to know. It is good for one node, and for some minutes. */
struct wire_node_invite_req {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_node_invite_req, 8);
struct wire_node_invite_rep {
    struct wire_body body;
    uint64_t number; /* not 0 */
    uint64_t secret;
    uint8_t print[32]; /* of the cluster's authority (env/key.h) */
};
FORMAT_SIZE(struct wire_node_invite_rep, 56);

/* NODE_ADD: a new node registers itself with the leader before it formats its device. The same
 * invitation in the same session gets the same id, until the node has started. Other sessions get
 * -EALREADY. The payload of the answer has two texts that end with a zero byte: the node's key, and
 * the authority. Any other server answers -ERR_NOT_LEADER. If it knows the leader, the tail has
 * the leader's addresses, "HOST:PORT[,HOST:PORT]", without a zero byte. */
struct wire_node_add_req {
    struct wire_body body;
    uint64_t secret; /* of NODE_INVITE */
    struct map_node
        node; /* invitation, address, size, name, rack, dense; host: 0, or whose device it is */
    uint32_t replace; /* 1: it takes the place of that host's dead device with these addresses */
    uint16_t accept_loss; /* 1: also if that has the only copy of data of mirror:1 volumes */
    uint16_t reactors; /* that are to share the device; 0: one. The map says how many it has got */
};
FORMAT_SIZE(struct wire_node_add_req, 168);
struct wire_node_add_rep {
    struct wire_body body;
    uint64_t map_version;
    uint32_t node; /* its id */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_node_add_rep, 24);

/* KEY_ADD: a new key. The payload of the answer is its text, which ends with a zero byte. */
struct wire_key_add_req {
    struct wire_body body;
    struct map_key key; /* role, name, rights and export */
};
FORMAT_SIZE(struct wire_key_add_req, 296);
struct wire_key_add_rep {
    struct wire_body body;
    uint64_t map_version;
};
FORMAT_SIZE(struct wire_key_add_rep, 16);

/* The answer to an operator's change: a map that has it. */
struct wire_map_changed {
    struct wire_body body;
    uint64_t map_version;
};
FORMAT_SIZE(struct wire_map_changed, 16);

/* KEY_REVOKE: a key is not to count any more. */
struct wire_key_revoke_req {
    struct wire_body body;
    uint64_t number;
};
FORMAT_SIZE(struct wire_key_revoke_req, 16);
struct wire_key_revoke_rep {
    struct wire_map_changed changed;
};

/* VOLUME_ADD: a new volume; its id is not looked at. If its directory has one, nothing
 * changes. */
struct wire_volume_add_req {
    struct wire_body body;
    struct map_volume volume;
};
FORMAT_SIZE(struct wire_volume_add_req, 88);
struct wire_volume_add_rep {
    struct wire_map_changed changed;
};

/* VOLUME_SET: one of its settings. */
struct wire_volume_set_req {
    struct wire_body body;
    uint64_t value; /* as in struct map_volume */
    uint32_t volume;
    uint32_t setting; /* enum map_volume_setting */
};
FORMAT_SIZE(struct wire_volume_set_req, 24);
struct wire_volume_set_rep {
    struct wire_map_changed changed;
};

/* VOLUMES_MOVED: all files of the metadata group go by this map, or a newer one. */
struct wire_volumes_moved_req {
    struct wire_body body;
    uint64_t version;
    uint32_t group;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_volumes_moved_req, 24);
struct wire_volumes_moved_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_volumes_moved_rep, 8);

/* VOLUME_REMOVE: its directory, which is empty, is that of no volume any more. */
struct wire_volume_remove_req {
    struct wire_body body;
    uint32_t volume;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_volume_remove_req, 16);
struct wire_volume_remove_rep {
    struct wire_map_changed changed;
};

/* BUCKET_ADD: a new bucket, or new credentials and limits for a known one. Tail: struct
 * map_bucket_secrets, whose blob_key is ignored; none: they stay. */
struct wire_bucket_add_req {
    struct wire_body body;
    struct map_bucket_place place;
};
FORMAT_SIZE(struct wire_bucket_add_req, 416);
struct wire_bucket_add_rep {
    struct wire_map_changed changed;
};

/* BUCKET_KEY: the key of a bucket's blobs. */
struct wire_bucket_key_req {
    struct wire_body body;
    uint32_t bucket;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_bucket_key_req, 16);
struct wire_bucket_key_rep {
    struct wire_body body;
    uint8_t key[MAP_BLOB_KEY_BYTES];
};
FORMAT_SIZE(struct wire_bucket_key_rep, 40);

/* COPIES_RAISE: the cluster is to have so many copies of everything. */
struct wire_copies_raise_req {
    struct wire_body body;
    uint32_t copies;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_copies_raise_req, 16);
struct wire_copies_raise_rep {
    struct wire_map_changed changed;
};

/* JOB_ORDER: what the operator wants of a kind of background work. -EINVAL: map_job_takes. */
struct wire_job_order_req {
    struct wire_body body;
    uint32_t kind;      /* enum map_job_kind */
    uint32_t order;     /* enum map_job_order */
    uint32_t mib_per_s; /* MAP_JOB_RATE */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_job_order_req, 24);
struct wire_job_order_rep {
    struct wire_map_changed changed;
};

/* NODE_CHANGE: what the operator wants of a node. */
struct wire_node_change_req {
    struct wire_body body;
    uint32_t node;
    uint16_t intent; /* enum map_node_intent */
    uint16_t alone;  /* 1: of this device, and not of its server */
};
FORMAT_SIZE(struct wire_node_change_req, 16);
struct wire_node_change_rep {
    struct wire_body body;
    uint64_t map_version;
};
FORMAT_SIZE(struct wire_node_change_rep, 16);

/* MOUNT_FENCE: from servers only. 0: nothing that the client with this session sent before the
 * first request can take effect any more. -ERR_BUSY: not yet; ask again, with the version if one
 * came. */
struct wire_mount_fence_req {
    struct wire_body body;
    uint64_t session;
    uint64_t version; /* of an earlier answer: only wait; 0: fence */
};
FORMAT_SIZE(struct wire_mount_fence_req, 24);
struct wire_mount_fence_rep {
    struct wire_body body;
    uint64_t version; /* of a map that has the fence; 0: none yet */
};
FORMAT_SIZE(struct wire_mount_fence_rep, 16);

#endif
