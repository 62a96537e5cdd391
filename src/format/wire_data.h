/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_DATA_H
#define CFS_FORMAT_WIRE_DATA_H

#include "format/log_position.h"
#include "format/rpc.h"

/* File data. An object is OBJECT_BYTES of one file: (file, index). The group of an object follows
 * from the map (map_view_of_object). */

enum {
    OBJECT_BYTES = 4 << 20,
    DATA_BLOCK_BYTES = 4096,
    DATA_IO_MAX = 1 << 20,      /* bytes of one OBJ_READ or OBJ_WRITE */
    DATA_OBJECTS_MAX = 1 << 22, /* of a file: META_FILE_SIZE_MAX */
};

/* OBJ_READ: whole blocks: offset and bytes are multiples of 4096, inside one object.
 * Reply: payload = the blocks; trailing blocks that were never written are left out (they read as
 * zeroes), so payload_bytes <= bytes, a multiple of 4096. Tail: one CRC-32C (u32) per block sent.
 * With OBJ_DIRECT, the reply to a client may lead him to the bytes instead: see struct wire_lead.
 *
 * OBJ_WRITE: any range inside one object. Payload = the bytes. Tail: one CRC-32C per block
 * fragment: the range cut at multiples of 4096 of the object offset. If a struct disk_bundle
 * follows them, the range is whole blocks, and the payload is their frames (data/job.c).
 *
 * OBJ_FETCH: member to member. Like OBJ_READ, but any member answers, from the records that it has
 * applied. Of the capability, only the snapshot counts: it is the `ended` of the row.
 *
 * OBJ_TRUNCATE: remove everything of the inode in the addressed group at and behind (index,
 * offset): all extents of objects > index, and of object index from offset on (the edge block is
 * zeroed from offset). (0, 0) removes the file's data in this group. order grows with every
 * truncation of the inode; a repetition has the same order. A truncation does nothing if it, or a
 * later one, has been done already, so that it never removes what was written since. Blocks below
 * the position room become zeroes and keep their room, if they had some.
 *
 * OBJ_READ carries the inode's change number as the caller knows it. OBJ_TRUNCATE carries the
 * number that the inode has after the truncation. A read with a lower number than the last
 * truncation here is refused with -ERR_TRUNCATED: it would see zeroes where the file has no bytes
 * any more. OBJ_WRITE and OBJ_COPY have the number that the client knew when it began; it is a note
 * for the next process of that client (client/kept.c), and servers do not look at it.
 *
 * OBJ_PUNCH: zero the range inside one object; whole blocks are given back. With OBJ_ROOM, they
 * keep their room.
 *
 * OBJ_ALLOCATE: promise room for all blocks that the range touches, inside one object. A write to
 * them never fails for lack of room, as often as it comes. -ERR_NO_SPACE.
 *
 * OBJ_SYNC: everything acknowledged in this group is durable when it returns.
 *
 * OBJ_COPY: any range inside one object, from another place of the same or another file
 * (data/copy.c). from_change is the change number of that file as the caller knows it: an OBJ_READ
 * for the copy carries it, and -ERR_TRUNCATED is passed on. -ERR_CONN_LOST: who has those bytes
 * did not answer. With OBJ_SPARSE, blocks of zeroes become holes. With OBJ_OLD, which only
 * nodes say, there was nothing before, and snapshots of the file's volume see the bytes, too.
 * The primaries of the map from_map know of all truncations after from_change. A server with a
 * newer map answers -ERR_TRUNCATED instead of copying what may have been cut (data/cut.c).
 *
 * OBJ_MAP: of which blocks of the file does this group have data, from (index, offset) on, below
 * block `room` (0: to the end)? Tail: struct wire_obj_run[], ascending, with gaps between them;
 * there may be more behind the last if they are OBJ_RUNS_MAX. With OBJ_ROOM: promised blocks, too.
 * With OBJ_COUNT: one run, whose blocks are all that there are, promised ones too.
 *
 * All that need bytes from a bucket may answer -ERR_NO_BUCKET: repeat it (data/fetch.c).
 *
 * OBJ_WRITE, OBJ_COPY, OBJ_PUNCH and OBJ_ALLOCATE happen at most once per (session, slot,
 * slot_seq). A session has one request at a time in a slot, each with a greater slot_seq. OBJ_RETRY
 * says that the request may be a repetition. A slot whose last request got no answer is never used
 * again. With session 0 the group remembers nothing: the sender makes sure that a repetition does
 * no harm. */
enum wire_obj_flags {
    OBJ_RETRY = 1,   /* this may be a repetition: see what was done first */
    OBJ_COUNT = 2,   /* OBJ_MAP */
    OBJ_SPARSE = 4,  /* OBJ_COPY */
    OBJ_ROOM = 8,    /* OBJ_PUNCH, OBJ_MAP */
    OBJ_OLD = 16,    /* OBJ_COPY */
    OBJ_DIRECT = 32, /* OBJ_READ: the caller can read cells of packs himself */
    OBJ_ASK = 64,    /* with OBJ_RETRY: what is not done yet is left undone: -ERR_CANCELED */
};
/* What the server that opened a file lets a session do with its bytes (data/cap.c). */
enum wire_cap_rights { CAP_READS = 1, CAP_WRITES = 2 };
struct wire_cap {
    uint32_t rights; /* enum wire_cap_rights */
    uint32_t
        snapshot; /* of the file's volume: for the bytes as it sees them; 0: the present ones */
    uint64_t mac;
};
FORMAT_SIZE(struct wire_cap, 16);

/* The slot of a server's own writes to a file of that volume. No client may use one. */
#define DATA_SERVER_SLOT(volume) (UINT64_MAX - (volume))

/* Clients need a capability, but for OBJ_SYNC, and for OBJ_MAP with OBJ_COUNT, which only tells
 * what stat(2) does. Any other OBJ_MAP takes either right, as lseek(2) does. */
struct wire_obj_req {
    struct wire_body body;
    uint64_t session;
    uint64_t slot;
    uint64_t slot_seq; /* from 1 */
    struct file_id file;
    uint32_t index;
    uint32_t offset;
    uint32_t bytes;
    uint32_t flags; /* enum wire_obj_flags */
    union {
        uint64_t order;    /* OBJ_TRUNCATE; 0: none */
        uint64_t age_ns;   /* OBJ_READ for an OBJ_COPY: how long ago that one came */
        uint64_t from_map; /* OBJ_COPY: a version of the map; 0: not to be compared */
    };
    uint64_t change;      /* OBJ_READ (0: not to be compared), OBJ_WRITE, OBJ_COPY, OBJ_TRUNCATE */
    struct file_id from;  /* OBJ_COPY: the other file, */
    uint64_t from_offset; /* a place in it, */
    uint64_t from_change; /* and its change number, as in an OBJ_READ */
    uint64_t room;        /* OBJ_TRUNCATE: a block of the file; OBJ_MAP: so, or 0 */
    struct wire_cap cap;
    struct wire_cap from_cap; /* OBJ_COPY: for the other file */
};
FORMAT_SIZE(struct wire_obj_req, 184);

struct wire_obj_rep {
    struct wire_body body;
    uint32_t bytes;
    union {
        uint32_t leads; /* OBJ_READ: struct wire_lead[] in the tail; 0: the bytes are here */
        uint32_t wish;  /* OBJ_WRITE: enum pack_method, for the next whole MiB of this file */
    };
    struct log_position end; /* of a change: it is not behind it in the log */
};
FORMAT_SIZE(struct wire_obj_rep, 32);

/* Blocks of a file, counted from its beginning. */
struct wire_obj_run {
    uint64_t first;
    uint64_t blocks;
};
FORMAT_SIZE(struct wire_obj_run, 16);
enum { OBJ_RUNS_MAX = 256 };

#define DATA_VERB(name)                                                                            \
    struct wire_##name##_req {                                                                     \
        struct wire_obj_req obj;                                                                   \
    };                                                                                             \
    struct wire_##name##_rep {                                                                     \
        struct wire_obj_rep obj;                                                                   \
    }
DATA_VERB(obj_read);
DATA_VERB(obj_write);
DATA_VERB(obj_fetch);
DATA_VERB(obj_truncate);
DATA_VERB(obj_punch);
DATA_VERB(obj_sync);
DATA_VERB(obj_map);
DATA_VERB(obj_copy);
DATA_VERB(obj_allocate);
DATA_VERB(obj_where); /* wire_where.h */
#undef DATA_VERB

#endif
