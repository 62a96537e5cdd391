/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_META_H
#define CFS_FORMAT_DISK_META_H

#include <sys/stat.h>

#include "format/disk_lock.h"
#include "format/disk_feed.h"
#include "format/shard.h"

/* The namespace as rows of a meta group's table. Keys: u32 group, u8 table, then as below; numbers
 * in keys are big-endian.
 *
 * table     key                                   value
 * INODE     u64 ino                               struct disk_inode; a split directory has one in
 *                                                 the group of each shard (meta/shard.c)
 * DENTRY    u64 dir, u64 hash of name, name       struct disk_dentry
 * XATTR     u64 ino, name, u8 0, u8 piece         bytes of the value; all but the last are full
 * INLINE    u64 ino                               the file's bytes, or a symlink's target
 * ORPHAN    u64 ino                               struct disk_orphan: no name is left
 * REQUEST   u64 session, u32 slot                 struct disk_request: what the slot did last;
 *                                                 slot META_LEASE_SLOT: the session takes leases;
 *                                                 META_DELEGATE_SLOT: it has delegations
 * PREPARED  u32 group, u32 epoch, u64 number      changes of a transaction, as in store_batch
 * DECIDED   u32 group, u32 epoch, u64 number      struct disk_decided, u32 group per participant
 * ALLOC     -                                     u64: file inode numbers below it may be in use
 * RENAME    -                                     never stored: the lock of directory moves
 * USAGE     u32 volume, u32 uid, u32 gid, u32 project   struct disk_usage: what the INODE rows of
 *                                                 that owner count (meta/usage.c)
 * DUE       u64 dir                               struct disk_usage: what the directory has not
 *                                                 heard yet of what is below it (meta/below.c)
 * LIMIT     u32 volume, u32 kind, u32 id          struct quota_amount: in the group of the volume's
 *                                                 directory (meta/quota.c)
 * LOCK      u64 ino, u64 session, u64 owner, u8 flock   struct range_lock[]: what he has locked
 *           behind it, if his locks last: u64 number of his key
 *                                                 From FORMAT_LEVEL_PIECES on, a disk_lock_rank may
 *                                                 follow, or the value is a disk_lock_sum
 * PIECE     u64 ino, u64 session, u64 owner, u8 flock, u64 number of his key or 0, u8 lasts,
 *           u64 last byte                         struct range_lock[]: what he has locked since the
 *                                                 piece before (meta/range_held.c)
 * READER    u64 ino, u8 flock, u64 owner, u64 number of his key or 0, u8 lasts, u64 session
 *                                                 as in LOCK, but all ranges are shared, and no sum
 * SHARER    u64 ino, u64 session                  empty: the session shares the write lease
 * PAST      u32 volume, u8 table, then as there   what a row of that table was (meta/past.c).
 *                                                 Behind the inode number, or a name: u32, the last
 *                                                 snapshot that sees it
 * KNOWN     u32 volume, u32 number                empty: the group knows the snapshot
 * CHANGED   u32 volume, u32 last, u64 ino         empty: the inode was there with that snapshot,
 *                                                 and has changed or gone before the next one
 * SNAPSHOT  u32 volume, u32 number                struct disk_snapshot, name: in the group of the
 *                                                 volume's directory; number 0: struct disk_series
 * TRASH     u32 volume, u32 second, u64 ino, u64 link   struct disk_trash, the name that it had: it
 *                                                 was removed then, and can be restored. link 0: it
 *                                                 was the last name; else a hash of the name
 * SHALLOW   u64 ino                               struct disk_origin: what a clone's inode lacks is
 *                                                 there (meta/clone.c)
 * CLONED    u32 volume, u64 ino                   u64: what the origin's inode has become in the
 *                                                 volume, a clone
 * FEED      u64 ino, u8 enum feed_row             what the other site has not heard of, and what it
 *           [u64 dir, name, u8 0, u8 receipt]     has to hear was merged (meta/feed.c)
 * APPLIER   -                                     struct disk_applier */
enum meta_table {
    META_TABLE_INODE = 0x10,
    META_TABLE_DENTRY = 0x11,
    META_TABLE_XATTR = 0x12,
    META_TABLE_INLINE = 0x13,
    META_TABLE_ORPHAN = 0x14,
    META_TABLE_REQUEST = 0x15,
    META_TABLE_PREPARED = 0x16,
    META_TABLE_DECIDED = 0x17,
    META_TABLE_ALLOC = 0x18,
    META_TABLE_RENAME = 0x19,
    META_TABLE_LOCK = 0x1a,
    META_TABLE_USAGE = 0x1b,
    META_TABLE_SHARER = 0x1c,
    META_TABLE_PAST = 0x1d,
    META_TABLE_CHANGED = 0x1e,
    META_TABLE_KNOWN = 0x1f,
    META_TABLE_SNAPSHOT = 0x20,
    META_TABLE_TRASH = 0x21,
    META_TABLE_SHALLOW = 0x22,
    META_TABLE_CLONED = 0x23,
    META_TABLE_FEED = 0x24,
    META_TABLE_APPLIER = 0x25,
    META_TABLE_LIMIT = 0x28,
    META_TABLE_DUE = 0x29,
    META_TABLE_PIECE = 0x2a,
    META_TABLE_READER = 0x2b,
};

enum {
    META_KEY_PREFIX = 5,
    META_PAST_MORE = 9, /* bytes of a key in PAST that the key of the present row does not have */
    META_KEY_MAX = META_KEY_PREFIX + 16 + META_NAME_MAX + META_PAST_MORE,
    /* Groups in a transaction besides the coordinator's. A rename may lock all shards of two. */
    META_PARTS_MAX = 8 + 2 * SHARDS_MAX,
    META_LEASE_SLOT = META_SLOTS_PER_SESSION,
    META_DELEGATE_SLOT,
    META_XATTR_PIECE = 4096, /* bytes of a full one */
    META_XATTR_PIECES_MAX = META_XATTR_VALUE_MAX / META_XATTR_PIECE,
    META_XATTR_ROWS_MAX = META_XATTR_NAMES_MAX / (META_XATTR_NAME_MAX + 1), /* of an inode */
    META_INO_BITS = 51, /* below the slot; directories have the highest of them set */
};
#define META_INO_DIR (1ull << (META_INO_BITS - 1))

/* Whose inodes are counted together. */
struct usage_owner {
    uint32_t volume;
    uint32_t uid;
    uint32_t gid;
    uint32_t project;
};
FORMAT_SIZE(struct usage_owner, 16);
struct disk_usage {
    uint64_t bytes;
    uint64_t inodes;
    uint64_t dirs; /* of them */
};
FORMAT_SIZE(struct disk_usage, 24);

struct disk_inode {
    union {
        uint64_t size;
        struct dir_split split; /* directories */
    };
    uint64_t change;
    struct file_time rights;      /* when mode, uid or gid changed last, by the clock here */
    uint64_t modified;            /* change, as of the event that mtime tells of, */
    struct file_time modified_at; /* and when that was, by the clock here */
    struct file_time atime;
    struct file_time mtime;
    struct file_time ctime;
    struct file_time btime;
    uint64_t parent; /* directories: of ".."; files: where it was born or last renamed to */
    union {
        uint64_t entries;   /* directories: how many names are in it */
        uint64_t truncated; /* regular files: change, as of the last truncation of objects */
    };
    uint32_t mode;
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    union {
        uint32_t rdev;   /* devices */
        uint32_t grants; /* regular files: of the write lease, ever; it wraps (meta/writer.c) */
    };
    uint32_t flags; /* ATTR_INLINE, DISK_INODE_* */
    uint32_t xattr_rows;
    uint32_t volume;
    uint64_t writer; /* the session with the write lease; 0: none; META_WRITERS: several share it */
    union {
        struct {               /* of all but directories: */
            uint64_t swept;    /* change, as of the last removal of objects' bytes behind the end */
            uint64_t promised; /* blocks before this offset may have been promised (OBJ_ALLOCATE) */
            uint64_t ahead;    /* writers may go so far without asking (meta/quota.c) */
        };
        struct disk_usage below; /* of directories: all that they have heard of (meta/below.c) */
    };
    uint64_t atime_set; /* change, as of when somebody set atime */
    union {
        struct file_place place;
        struct shard_set shards; /* directories that are split */
    };
    uint32_t born; /* the volume's newest snapshot when this row was written; 0: there was none */
    /* The second since 1970 in which it was put into the trash, as in its row there. It may have
     * been given up since: then it is an orphan. 0: it was not. */
    uint32_t trashed;
    uint64_t stamp;   /* of the transaction that wrote the row (net/stamp.c) */
    uint32_t project; /* 0: none; a directory: also of what is made in it */
    uint32_t life;    /* of its group, in which a file was made or its strays were cut last */
};
FORMAT_SIZE(struct disk_inode, 200);
#define META_WRITERS       UINT64_MAX
#define DISK_INODE_NO_LIFE UINT32_MAX /* in life: a cut of strays has not succeeded */
/* In flags: it may have a name in another directory than its parent (meta/ancestor.c). */
#define DISK_INODE_LINKED 0x00400000u
/* In flags: a cut of the file's strays has begun, and has not ended (meta/stray.c). */
#define DISK_INODE_CUTTING 0x00800000u
/* In flags: the file has had bytes in the metadata. A move of them to object 0 may have been begun
 * and given up, so there may be some. */
#define DISK_INODE_FILLED 0x80000000u
/* In flags: the file was made without a name, and has had none yet. */
#define DISK_INODE_NAMELESS 0x40000000u
/* In flags: this is the first row of the inode. Only the record that makes the inode has it. */
#define DISK_INODE_NEW 0x20000000u
/* In flags: the directory was only told what is below it. Only that record has it. */
#define DISK_INODE_QUIET 0x08000000u
/* In flags: the directory's names, or the file's objects, are still only in the clone's origin. */
#define DISK_INODE_SHALLOW 0x10000000u
/* In flags, in memory only: by the map, nobody changes the inode now (map/retain.c). */
#define DISK_INODE_RETAINED 0x04000000u
/* The same: only the other site changes it; and the applier has read the row. */
#define DISK_INODE_RECEIVED 0x02000000u
#define DISK_INODE_APPLIED  0x01000000u
#define DISK_INODE_NOTED    (DISK_INODE_RETAINED | DISK_INODE_RECEIVED | DISK_INODE_APPLIED)

/* The number of a device; 0 for all other inodes. */
static inline uint32_t inode_rdev(const struct disk_inode *row)
{
    return S_ISREG(row->mode) ? 0 : row->rdev;
}
/* Is it a directory whose names lie in several groups (meta/shard.c)? True of each shard's row. */
static inline bool inode_is_split(const struct disk_inode *row)
{
    return row->flags & ATTR_SPLIT;
}
/* Is the row only a further shard of such a directory, and no inode? */
static inline bool inode_is_shard(const struct disk_inode *row)
{
    return inode_is_split(row) && row->split.index > 0;
}

static inline struct shard_map inode_shard_map(const struct disk_inode *row)
{
    return inode_is_split(row) ? (struct shard_map){row->split, row->shards}
                               : (struct shard_map){0};
}

/* What an inode of a clone was made from. */
struct disk_origin {
    uint64_t ino;
    uint32_t volume;
    uint32_t snapshot;       /* of it, that sees the inode */
    struct file_place place; /* of its objects then */
};
FORMAT_SIZE(struct disk_origin, 32);

struct disk_orphan {
    struct file_time since; /* when its last name was taken */
    uint32_t deleting;      /* 1: its data are being deleted; nobody can open it any more */
    uint32_t zero;
};
FORMAT_SIZE(struct disk_orphan, 16);

/* Followed by the name. */
struct disk_trash {
    uint64_t dir; /* where it had that name */
    struct file_time since;
    uint32_t uid; /* who took it */
    uint32_t zero;
};
FORMAT_SIZE(struct disk_trash, 24);
enum { META_TRASH_MAX = sizeof(struct disk_trash) + META_NAME_MAX };

struct disk_dentry {
    uint64_t ino;
    uint32_t mode; /* type bits */
    uint32_t born; /* as in struct disk_inode, of the directory's volume */
    uint64_t stamp;
};
FORMAT_SIZE(struct disk_dentry, 24);

struct disk_snapshot {
    struct file_time taken;
    uint64_t token;  /* who asked for it, to know the request again */
    uint32_t state;  /* enum disk_snapshot_state */
    uint32_t period; /* enum disk_period, if the schedule had it taken; 0: somebody asked for it */
};
FORMAT_SIZE(struct disk_snapshot, 24);
enum disk_snapshot_state {
    SNAPSHOT_BEGUN = 1, /* it is being taken, or who took it has died */
    SNAPSHOT_READY = 2,
    SNAPSHOT_GOING = 3, /* it is being removed */
};
enum disk_period {
    PERIOD_HOUR = 1,
    PERIOD_DAY = 2,
    PERIOD_WEEK = 3,
    PERIOD_MONTH = 4,
    PERIODS = 4,
};
/* Of all snapshots of a volume. */
struct disk_series {
    uint32_t last;          /* the number that was given last */
    uint32_t keep[PERIODS]; /* how many of each period the schedule keeps; 0: it takes none */
    uint32_t zero;
    uint64_t taken[PERIODS]; /* when the last period began of which it has taken one: s, UTC */
};
FORMAT_SIZE(struct disk_series, 56);

struct disk_request {
    uint64_t slot_seq;
    uint32_t type;       /* enum rpc_type */
    uint32_t attr_valid; /* 1: attr is what the reply carried */
    struct wire_attr attr;
};
FORMAT_SIZE(struct disk_request, 136);

struct disk_decided {
    uint32_t group_count;
    uint32_t zero;
    uint64_t stamp; /* of all rows that the transaction writes */
};
FORMAT_SIZE(struct disk_decided, 16);

#endif
