/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_META_H
#define CFS_FORMAT_WIRE_META_H

#include "format/file_time.h"
#include "format/log_position.h"
#include "format/range_lock.h"
#include "format/rpc.h"
#include "format/wire_data.h"
#include "format/wire_names.h"
#include "format/wire_recall.h"

/* The namespace on the wire. An inode number's top 12 bits are its slot. */

#define CFS_ROOT_INO 0x0000000000000001ull /* slot 0 */

enum {
    META_NAME_MAX = 255,
    META_SYMLINK_MAX = 4095,
    META_XATTR_NAME_MAX = 255,
    META_XATTR_VALUE_MAX = 64 << 10,
    META_XATTR_NAMES_MAX = 64 << 10, /* all of an inode, with a zero byte behind each */
    META_ACL_MAX = 4096,             /* bytes; the FUSE of Linux takes no more */
    META_LABEL_MAX = 1024,           /* of a security label that something is made with */
    META_LINK_MAX = 65000,
    META_INLINE_MAX = 4096,
    META_SLOTS_PER_SESSION = 256, /* concurrent changes of one session in a group */
    META_GROUPS_MAX = 32,         /* supplementary groups sent with a request */
};
#define META_FILE_SIZE_MAX (1ull << 44) /* 16 TiB: 2^22 objects of 4 MiB */

/* The slot is in the upper bits of an inode number. Not in the first: programs keep it signed. */
static inline uint32_t ino_slot(uint64_t ino)
{
    return (uint32_t)(ino >> 51) & 4095;
}

enum wire_attr_flags {
    ATTR_INLINE = 1, /* the data is in the metadata; only a cold start sets it again */
    /* Of answers only: the asker has a lease. He may use the attributes, or the name by which he
     * asked for them, for META_LEASE_NS from when he asked, unless a RECALL comes first. */
    ATTR_LEASED = 2,
    ATTR_NAME_LEASED = 4,
    ATTR_WRITER = 8,    /* the asker has the write lease of the file, alone, */
    ATTR_WRITERS = 16,  /* or he shares it */
    ATTR_ACL = 32,      /* it has a list META_ACL_ACCESS, */
    ATTR_ACL_NEW = 64,  /* a directory: or META_ACL_DEFAULT, for what is made in it */
    ATTR_SPARSE = 128,  /* blocks is an estimate: there may be holes (OBJ_MAP) */
    ATTR_CAPABLE = 256, /* it has the extended attribute META_CAPABILITY, */
    ATTR_LABELS = 512,  /* or had others of the name space security */
    /* chattr(1) has made it so (meta/op_protect.c): */
    ATTR_IMMUTABLE = 1024,
    ATTR_APPEND_ONLY = 2048,
    ATTR_SPLIT = 4096, /* these are of one shard of a directory (meta/shard.c); place: all shards */
    ATTR_STRAYS = 8192,   /* objects may have bytes behind the end: send META_GAP (meta/stray.c) */
    ATTR_CUTTING = 16384, /* no longer sent; level 2 has the number */
    ATTR_UNWATCHED = 32768, /* of answers: a read may be told of later (meta/accessed.c) */
};
#define ATTR_FIXED (ATTR_IMMUTABLE | ATTR_APPEND_ONLY)
/* What is true of the inode, whoever asks. */
#define ATTR_LASTING                                                                               \
    (ATTR_INLINE | ATTR_ACL | ATTR_ACL_NEW | ATTR_SPARSE | ATTR_CAPABLE | ATTR_LABELS |            \
     ATTR_FIXED | ATTR_STRAYS)
/* Names of extended attributes. */
#define META_ACL_ACCESS    "system.posix_acl_access"
#define META_ACL_DEFAULT   "system.posix_acl_default"
#define META_CAPABILITY    "security.capability"
#define META_BELOW         "claudefs."      /* with files, dirs, bytes: what is below a directory */
#define META_LOCK_LASTS_NS (120 * NS_PER_S) /* beyond its session (meta/range_row.c) */
#define META_LEASE_NS      (1000ull * 1000 * 1000)

struct wire_attr {
    uint64_t ino;
    uint64_t size;
    uint64_t blocks; /* of 512 bytes, an estimate: how far they may reach */
    struct file_time atime;
    struct file_time mtime;
    struct file_time ctime;
    struct file_time btime;
    uint64_t change; /* grows with every change of the inode */
    uint32_t mode;   /* type and permissions as in stat(2) */
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    uint32_t rdev;
    uint32_t flags; /* enum wire_attr_flags */
    uint32_t volume;
    struct file_place place;
    uint64_t spread_proof; /* of place.spread, as in struct file_id */
};
FORMAT_SIZE(struct wire_attr, 120);
static inline struct file_id attr_object(const struct wire_attr *attr, uint32_t index)
{
    struct file_id file = file_object(attr->ino, attr->volume, &attr->place, index);
    file.spread_proof = attr->spread_proof;
    return file;
}

enum wire_meta_valid { /* SETATTR: which fields are to be set */
                       META_SET_MODE = 1,
                       META_SET_UID = 2,
                       META_SET_GID = 4,
                       META_SET_SIZE = 8, /* of a client's caller: the client sends TRUNCATE */
                       META_SET_ATIME = 16,
                       META_SET_MTIME = 32,
                       META_SET_ATIME_NOW = 128,
                       META_SET_MTIME_NOW = 256,
};

enum wire_meta_flags {
    META_CRED_CHECKED = 1,     /* the kernel has checked permissions (default_permissions) */
    META_RENAME_NOREPLACE = 2, /* RENAME */
    META_HOLES = 2,            /* GROW: not all blocks below size have been written */
    META_APPENDS = 2,          /* CREATE, OPEN: with META_WRITES: only at the end */
    META_LEAVES = 2,           /* RELEASE: the session ends, and uses no lease any more */
    META_RENAME_EXCHANGE = 4,
    META_IS_OPEN = 4, /* OPEN: by a program that has it open already */
    META_STRAYS = 4,  /* GROW: the caller failed to write, and may have left bytes behind the end */
    META_CREATE_EXCL = 8, /* CREATE: -EEXIST if there; else open what is there */
    META_HANDS_OVER = 8,  /* OPEN: it was opened under a delegation that is about to end */
    META_ROOM = 8,        /* GROW: size is how far room will be promised, and not a new size */
    META_OPEN = 16,       /* CREATE, OPEN: register an open file for the session */
    META_WANT_DATA = 32,  /* OPEN for reading: return inline data in the tail */
    META_AHEAD = 32,      /* GROW: size is how far the caller is about to write */
    META_WANT_ATTR = 64,  /* READDIR: entries with attributes where at hand */
    META_GAP = 64,       /* GROW: the caller is about to write behind the end, and to leave a gap */
    META_ACCESSES = 128, /* OPEN, READDIR, READLINK: a read would count. RELEASE: one waits */
    META_SYNC_FOLLOWS = 128, /* GROW, INLINE_WRITE: an fsync waits for this. Only advice. */
    META_XATTR_CREATE = 128,
    META_XATTR_REPLACE = 256,
    META_UNSURE = 256, /* GROW: a write got no answer. Its bytes may lie behind the end. */
    META_RETRY = 512,  /* this may be a repetition: look the result up first */
    /* GROW, CREATE: the caller wants the write lease. GETATTR, INLINE_READ, SYNC: he is using it,
     * so it is not to be recalled from those who share it. */
    META_WRITER = 1024,
    META_KEEP_SIZE = 2048, /* INLINE_WRITE: what lies behind the end is not written */
    META_ALONE = 4096,     /* GROW: and does not share it */
    META_WRITTEN = 8192,   /* GROW: the bytes up to size are in objects */
    META_MOVE_OUT = 16384, /* GROW: move inline data to objects, and nothing else */
    /* CREATE, OPEN, TRUNCATE, beside META_WRITES or META_EXECS: it is a program's open, and ends
     * with its close. Such opens exclude each other: -ETXTBSY (meta/op_open.c). */
    META_BY_PROGRAM = 16384,
    META_SPREAD = 32768, /* GROW: the file is empty; its objects shall be where those of ino2 are */
    /* What a file is opened for. */
    META_READS = 32768,
    META_WRITES = 65536,
    META_EXECS = 131072,
    META_STAYS = 262144,         /* for nothing: it is only not to be deleted */
    META_LEASE = 524288,         /* the caller keeps what he is told, and answers RECALL */
    META_PAGES = 1048576,        /* OPEN: the caller keeps bytes of the file, until RECALL_PAGES */
    META_WRITER_ENDS = 2097152,  /* GROW: the caller gives the write lease back */
    META_WRITER_STILL = 4194304, /* GROW: he has it, and asks whether that is still so */
    META_UNCHANGED = 8388608,    /* GROW, INLINE_WRITE: only if change is still that of the inode */
    META_LOCK_FLOCK = 1 << 24,   /* of flock(2), not fcntl(2): these do not know of each other */
    /* OPEN for reading: -EAGAIN if another session has the file open for writing. Before one gets
     * it so, the caller's pages are recalled. */
    META_UNWRITTEN = 1 << 24,
    META_LOCK_WAITS = 1 << 25,
    META_LOCK_LASTS = 2,      /* the owner's locks outlive the session (meta/range_row.c) */
    META_LOCK_TAKES = 128,    /* with that, RANGE_FREE: in his other sessions, too */
    META_LOCK_RECLAIMS = 256, /* with that: -ENOENT unless he has the range already */
    META_BY_OWNER = 1 << 25,  /* OPEN, CREATE, TRUNCATE: the file's owner may, whatever its mode */
    META_AS_OWNER = 1 << 24,  /* changes of attributes, removals of names: meta_cred.as_owner */
    META_DISARMS = 2,         /* SETATTR: mode only says which set-id bits may stay */
    META_INSIDE = 1 << 27,    /* GROW: the bytes were written below the end of the file */
    META_PINS = 1 << 27,      /* verbs that give inodes: this also counts as PINNER (meta/pins.c) */
    META_YIELDS = 1 << 28,    /* rather -ERR_CROSSED than two clients that wait for each other */
    META_ASK = 1 << 26,       /* did this request happen? If not, it does not now: -ERR_CANCELED */
    META_KILL_SGID = 1 << 30, /* SETXATTR of META_ACL_ACCESS: clear the set-group-id bit */
    META_RENAME_WHITEOUT = 1 << 29, /* RENAME: the old name becomes a character device 0, 0 */
};
/* In flags: the caller brings changes of the other site (meta/feed.c). */
#define META_APPLIES (1u << 31)

enum meta_verb_flags {
    META_VERB_NAME = 1,     /* name is a file name */
    META_VERB_NAME2 = 2,    /* and so is name2 */
    META_VERB_XATTR = 4,    /* name is that of an extended attribute */
    META_VERB_FREEING = 8,  /* works on a full store */
    META_VERB_ANY_INO = 16, /* ino may belong to any group */
    META_VERB_PARENT = 32,  /* name may be ".." */
    /* name2 may be a security label of what is made: an attribute's name, a zero byte, its value */
    META_VERB_LABEL = 64,
};

/* One request layout for all metadata verbs: verb_table.h says what each takes.
 *
 * With META_OPEN, the client chooses an open_id (unique in its session), so that a repetition
 * registers nothing new. 0: the server chooses one. */
struct wire_meta_req {
    struct wire_body body;
    uint64_t session;
    uint64_t slot_seq; /* of the session's slot: from 1, +1 with every new request in the slot */
    uint32_t slot;     /* < META_SLOTS_PER_SESSION */
    uint32_t flags;    /* enum wire_meta_flags */
    uint64_t ino;
    uint64_t ino2;
    uint64_t offset;
    uint64_t size;
    union {
        uint64_t open_id;
        uint64_t grant; /* GROW: wire_grant of when the caller had the write lease alone last */
        uint64_t claim; /* GETATTR: greater than the session's last one; 0: it claims nothing */
    };
    struct file_time atime;
    struct file_time mtime;
    uint32_t valid; /* enum wire_meta_valid */
    uint32_t mode;
    union {
        uint32_t rdev;
        uint32_t lives; /* GROW, FEED_STEP: 1 + cold starts before the write, or look; or 0 */
    };
    uint32_t uid; /* of the caller */
    uint32_t gid;
    uint32_t uid2; /* to be set */
    uint32_t gid2;
    uint16_t name_bytes; /* tail: name, name2, group_count * u32, value */
    uint16_t name2_bytes;
    uint8_t group_count;
    uint8_t shard;  /* of the directory ino, to whose group this goes; else -ERR_ELSEWHERE */
    uint16_t umask; /* of what is made: counts if dir has no META_ACL_DEFAULT */
    uint32_t value_bytes;
    uint64_t change; /* GROW: of the inode, as the caller knows it; 0: whatever it is */
    /* GROW: how long ago mtime was. OPEN, TRUNCATE: how old the attributes may be by which the
     * kernel has judged the caller's rights to this inode; 0: it has not. */
    uint64_t age_ns;
    /* OPEN with META_IS_OPEN: that of the first time. INLINE_READ, INLINE_WRITE, GROW, TRUNCATE,
     * and all verbs under a key that renumbers: of an open file, if there is one. */
    struct wire_cap cap;
    /* Verbs that read files (check_snapshot in meta/op.c): as that snapshot of that volume sees it.
     * META_SNAPSHOTS: ino is the volume's directory, and stands for the list of its snapshots. 0:
     * as it is. */
    uint32_t snapshot;
    uint32_t volume;
};
FORMAT_SIZE(struct wire_meta_req, 168);
/* Names one grant of a file's write lease. life: cold starts of its group. grants: as answered. */
static inline uint64_t wire_grant(uint32_t life, uint32_t grants)
{
    return (uint64_t)life << 32 | grants;
}
#define META_SNAPSHOTS UINT32_MAX
/* Its name in that directory. No row has it. */
#define META_SNAPSHOTS_NAME ".snapshots"

struct wire_meta_rep {
    struct wire_body body;
    struct wire_attr attr;
    uint64_t open_id;
    uint64_t cookie; /* READDIR: where to go on */
    uint32_t attr_valid;
    uint32_t eof; /* READDIR */
    uint32_t tail_bytes;
    uint32_t dir_attr_valid;
    /* Of the directory ino after the change. The answer to a repetition does not have it. */
    struct wire_attr dir_attr;
    struct log_position end; /* the change that was asked for is not behind it in the group's log */
    struct wire_cap cap;     /* OPEN, CREATE, TMPFILE: for the bytes of the file */
    uint32_t snapshot;       /* that attr is of; 0: the present */
    uint32_t flush_ms;       /* keep nothing back for so long: a snapshot is being taken */
    uint64_t ahead;          /* who has the write lease may write so far without asking */
    uint32_t project;        /* of the inode in attr, if it is here */
    uint32_t grants;         /* of its write lease, ever (L9 in meta/writer.c); 0: not told */
};
FORMAT_SIZE(struct wire_meta_rep, 336);

/* RELEASE: a registration that ends, if there is one; or, with open_id 0, a read that counts. */
struct wire_release {
    uint64_t ino;
    uint64_t open_id;
    uint64_t change; /* of the inode, as the reader knew it */
    struct file_time atime;
};
FORMAT_SIZE(struct wire_release, 32);

struct wire_statfs {
    uint64_t size_bytes;
    uint64_t free_bytes;
    uint64_t inodes_max; /* of all groups: an estimate */
    uint64_t inodes;     /* of the group that was asked */
};
FORMAT_SIZE(struct wire_statfs, 32);

#define META_VERB(NAME, name, number, does, flags)                                                 \
    struct wire_##name##_req {                                                                     \
        struct wire_meta_req meta;                                                                 \
    };                                                                                             \
    struct wire_##name##_rep {                                                                     \
        struct wire_meta_rep meta;                                                                 \
    };
#include "format/verb_table.h"
#undef META_VERB

#endif
