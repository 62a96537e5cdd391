/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_DATA_H
#define CFS_FORMAT_DISK_DATA_H

#include "format/disk_blob.h"
#include "format/disk_pack.h"
#include "format/wire_data.h"

/* Rows and log records of data groups. Checked by data/extent.c. */

enum {
    DATA_TABLE_EXTENT = 0x10, /* 5th key byte */
    DATA_TABLE_REQUEST = 0x11,
    DATA_TABLE_PAST = 0x12,
    DATA_TABLE_SNAPSHOT = 0x13,
    DATA_TABLE_SHARED = 0x14, /* behind all that refers to it (S5 in data/share.c) */
    DATA_TABLE_PACK = 0x15,   /* the same */
    DATA_OBJECT_BLOCKS = OBJECT_BYTES / DATA_BLOCK_BYTES,
    DATA_EXTENT_BLOCKS_MAX = 64,
    DATA_WRITE_BLOCKS_MAX = DATA_IO_MAX / DATA_BLOCK_BYTES + 1, /* of one record: unaligned MiB */
    DATA_KEY_BYTES = 25,
    DATA_VALUE_BYTES_MAX = 32 + 4 * DATA_EXTENT_BLOCKS_MAX + 16,
    DATA_FORGET_MAX = 256, /* requests of one FORGET record */
    DATA_SHARE_MAX = 256,  /* runs of one SHARE record */
    DATA_FRAMES_MAX = 512, /* of one FILL record */
};

/* Extent row: a run of blocks of one object.
 *
 * Key, bytewise ordered:
 * | offset | size | field |
 * | 0  | 4 | group, big-endian |
 * | 4  | 1 | DATA_TABLE_EXTENT |
 * | 5  | 4 | volume, big-endian |
 * | 9  | 8 | inode, big-endian |
 * | 17 | 4 | object index, big-endian |
 * | 21 | 4 | *last* block of the run, within the object, big-endian |
 * The key holds the last block, not the first, so that one forward seek finds the run that covers a
 * block.
 *
 * Value: this struct, then u32 crc[blocks], the CRC-32C of each block. A row of promised blocks has
 * block 0 and no checksums: there is room for them, and they read as zeroes.
 *
 * Blocks that were replaced or removed, and that snapshots still see, have the same rows in
 * DATA_TABLE_PAST (data/past.c). The last 8 bytes of the key are one big-endian number then:
 * | bits | field |
 * | 42 to 63 | object index |
 * | 10 to 41 | the last snapshot that sees them |
 * | 0 to 9   | last block of the run, within the object |
 *
 * Blocks that several rows refer to are rows of DATA_TABLE_SHARED (data/share.c), with the same key
 * as an extent row's, but for the table. Their volume is DATA_VOLUME_SHARED, their inode the number
 * of the log record that shared them, and index and block are what they are in all the files. The
 * value ends with a struct disk_data_shared. A row that refers to them has no checksums, and up to
 * DATA_OBJECT_BLOCKS blocks.
 *
 * Shared blocks may lie in a pack instead of this device (data/packed.c). Then a struct
 * disk_data_packed is before their checksums.
 *
 * What this group holds for a far pack of another one (data/far.c) has rows as a file's: their
 * volume is DATA_VOLUME_HOLDS + that group, their inode the number of the pack. */
struct disk_data_extent {
    uint64_t block; /* on the device; 0: promised; with DATA_SHARED: the inode of the shared rows;
                       with DATA_PACKED: a pack's number */
    uint32_t blocks;
    uint32_t born; /* the volume's newest snapshot when the data came; 0: there was none. Of shared
                      rows: how many rows refer to the blocks */
};
FORMAT_SIZE(struct disk_data_extent, 16);
#define DATA_SHARED        (1ull << 63)
#define DATA_PACKED        (1ull << 62)
#define DATA_VOLUME_SHARED UINT32_MAX
#define DATA_VOLUME_HOLDS  (1u << 31) /* no volume of files has such a number */

struct disk_data_shared {
    uint64_t changed; /* the last record that changed `born` */
    uint32_t volume;  /* of the file that had the blocks before they were shared */
    uint32_t zero;
};
FORMAT_SIZE(struct disk_data_shared, 16);

/* Where a run of blocks is in a pack. It is a part of a frame, or all of it. */
struct disk_data_packed {
    uint32_t offset; /* of the frame */
    uint32_t bytes;  /* that it takes in the pack */
    uint8_t skip;    /* its blocks before the run */
    uint8_t blocks;  /* of the whole frame: at most DATA_EXTENT_BLOCKS_MAX */
    uint16_t method; /* by which it is compressed: enum pack_method */
    /* Its dictionary is the content of an earlier frame (pack/alike.c). Both are PACK_ZSTD. */
    uint16_t base_back;  /* that frame begins so many bytes before this one; 0: there is none */
    uint16_t base_bytes; /* that it takes in the pack */
};
FORMAT_SIZE(struct disk_data_packed, 16);

/* A pack, as a row of DATA_TABLE_PACK. Its number is that of the record that has made it. Key:
 * | offset | size | field |
 * | 0  | 4 | group, big-endian |
 * | 4  | 1 | DATA_TABLE_PACK |
 * | 5  | 4 | 0 |
 * | 9  | 8 | number, big-endian |
 * | 17 | 8 | 0 | */
enum { PACK_CELLS_MAX = 36, PACK_PARITY_MAX = 4, PACK_BYTES_MAX = 64 << 20, PACK_FAR = 255 };
/* Of a far pack: which group has its blocks, and where they are in its files. */
struct disk_data_far {
    uint64_t first;
    uint32_t group;
    uint32_t blocks; /* at most DATA_EXTENT_BLOCKS_MAX */
};
FORMAT_SIZE(struct disk_data_far, 16);
struct disk_data_pack {
    uint64_t changed; /* the last record that changed `live` */
    uint32_t live;    /* blocks of shared rows that are in it, */
    uint32_t filled;  /* and that it was made for */
    uint32_t bytes;   /* of all frames */
    uint8_t data;     /* cells with data; 0, in a record: the pack is no more; PACK_FAR */
    uint8_t parity;   /* cells with parity, behind them */
    uint16_t method;  /* by which the volume wanted its frames to be compressed */
    union {
        uint16_t targets[PACK_CELLS_MAX]; /* which has a cell */
        struct disk_data_far far;
    };
    uint64_t made_s; /* second of 1970, by the cluster's wall clock */
    struct disk_blob blob;
};
FORMAT_SIZE(struct disk_data_pack, 152);

/* A client's request that changes data, and how much of it has been done. The newest request of
 * each slot in this group is also a row (data/replay.c).
 *
 * Key:
 * | offset | size | field |
 * | 0  | 4 | group, big-endian |
 * | 4  | 1 | DATA_TABLE_REQUEST |
 * | 5  | 4 | 0 |
 * | 9  | 8 | session, big-endian |
 * | 17 | 8 | slot, big-endian | */
struct disk_data_request {
    uint64_t session; /* 0: not a client's */
    uint64_t slot;
    uint64_t seq;
    uint64_t progress; /* grows; DATA_PROGRESS_DONE: all of it */
};
FORMAT_SIZE(struct disk_data_request, 32);
#define DATA_PROGRESS_DONE UINT64_MAX

/* Which row of DATA_TABLE_PAST: its key, behind the table. */
struct disk_data_past {
    uint64_t ino;
    uint64_t place; /* the last 8 bytes of the key */
    uint32_t volume;
    uint32_t zero;
};
FORMAT_SIZE(struct disk_data_past, 24);

/* A snapshot that the group knows is a row of DATA_TABLE_SNAPSHOT, without a value. Key:
 * | offset | size | field |
 * | 0  | 4 | group, big-endian |
 * | 4  | 1 | DATA_TABLE_SNAPSHOT |
 * | 5  | 4 | volume, big-endian |
 * | 9  | 8 | its number in the volume, big-endian |
 * | 17 | 8 | 0 | */

enum disk_data_kind {
    DISK_DATA_WRITE = 1,    /* tail: u32 crc[blocks]; the data are the record's extents, in order */
    DISK_DATA_CUT = 2,      /* remove the blocks [first, end) of the inode in this group */
    DISK_DATA_FORGET = 3,   /* tail: struct disk_data_request[blocks]; deletes rows equal to it */
    DISK_DATA_ALLOCATE = 4, /* promise those of the blocks [first, end), of one object, that have
                               no row */
    DISK_DATA_CLEAR = 5,    /* as CUT, but the blocks that had rows are promised then */
    DISK_DATA_SNAPSHOT = 6, /* what follows comes after snapshot `newest` of the file's volume */
    DISK_DATA_FORGOTTEN = 7, /* snapshot `newest` of the file's volume was removed */
    DISK_DATA_PURGE = 8,     /* tail: struct disk_data_past[blocks]: no snapshot sees these rows */
    DISK_DATA_SHARE = 9,     /* the blocks [first, end), of one object, become those of another file
                                at the same place. tail: struct disk_data_source, then struct
                                disk_data_share[blocks], ascending; between them it is cleared. Of
                                a hold: the source is data_shared_file of the blocks */
    DISK_DATA_FREEZE = 10,   /* the blocks [first, end), of one object, that have data of their own
                                become shared ones, which only this file has. ended: those that
                                this snapshot was the last one to see; 0: the present ones */
    DISK_DATA_PACK = 11,   /* tail: struct disk_data_pack, as which pack `first` is to be known; 0:
                                a new one. `live` and `changed` do not count */
    DISK_DATA_FILL = 12,   /* these frames are in pack `first`. tail: struct
                                disk_data_frame[blocks], ascending */
    DISK_DATA_STREAM = 13, /* as WRITE, but the blocks are shared ones, and lie in a pack. tail:
                              struct disk_data_stream */
    DISK_DATA_BLOB = 14,   /* as PACK, for a known pack. Only this record changes `blob` */
};

enum { DATA_STREAM_FARS = 4 };
struct disk_data_stream {
    uint64_t pack;                  /* 0: the frames are PACK_RAW, and each is a far pack: */
    uint64_t far[DATA_STREAM_FARS]; /* these; else 0 */
    uint32_t offset;                /* of the first frame */
    uint32_t zero;
    struct disk_bundle shape;
    uint32_t crcs[BUNDLE_BLOCKS_MAX];
};
FORMAT_SIZE(struct disk_data_stream, 1144);

/* Shared blocks that have come into a pack: those of the frame that are still there. */
struct disk_data_frame {
    uint64_t shared; /* the record that has shared them */
    uint64_t first;
    struct disk_data_packed packed; /* skip: 0 */
};
FORMAT_SIZE(struct disk_data_frame, 32);

/* Prints that a target keeps (data/prints.c) are local rows of its store: up to PRINT_ROW struct
 * print, the newest first. Key:
 * | offset | size | field |
 * | 0 | 4 | 0 |
 * | 4 | 1 | DATA_TABLE_PRINT |
 * | 5 | 4 | which row, big-endian | */
enum { DATA_TABLE_PRINT = 0x20, PRINT_ROW = 4 };

struct disk_data_source {
    uint64_t ino;
    uint32_t volume;
    uint32_t zero;
};
FORMAT_SIZE(struct disk_data_source, 16);

/* A run of blocks that becomes shared, or one more row refers to it. */
struct disk_data_share {
    uint64_t first;
    uint64_t shared; /* the record that has shared them; 0: this one does */
    uint32_t blocks;
    uint32_t ended; /* 0: they are the source's present ones; else as in a key of DATA_TABLE_PAST */
};
FORMAT_SIZE(struct disk_data_share, 24);

/* Payload of a CONTENT record of a data group. Positions count the blocks of the whole file:
 * object index * 1024 + block. */
struct disk_data_record {
    uint32_t kind;
    uint32_t blocks; /* WRITE: 1 to DATA_WRITE_BLOCKS_MAX, of one object; with a list: its length */
    struct file_id file;
    uint64_t first;
    uint64_t end;                     /* WRITE: first + blocks */
    struct disk_data_request request; /* that asked for it; not FORGET */
    uint64_t truncated;               /* by a truncation: the inode's change after it; else 0 */
    uint32_t newest;                  /* snapshot of the volume then; 0: there is none */
    uint32_t ended;                   /* FREEZE */
};
FORMAT_SIZE(struct disk_data_record, 104);

#endif
