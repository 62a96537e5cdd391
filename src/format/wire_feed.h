/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_FEED_H
#define CFS_FORMAT_WIRE_FEED_H

#include "format/wire_meta.h"

/* The feed of a group: what the other site has not heard of (theory in meta/feed.c). These structs
 * are in the tails of the FEED_ verbs (verb_table.h), and in what two sites say to each other. */

/* Five bits of each inode number say which site has made it. */
enum {
    INO_SITE_SHIFT = 45,
    INO_SITE_REPORT = 30, /* no site: the report of a conflict. All are in slot 0 */
    INO_SITE_KEPT = 31,   /* no site: the losers of conflicts, their directories, staged bytes */
};
#define INO_OWN_MASK ((1ull << INO_SITE_SHIFT) - 1)
static inline uint32_t ino_site(uint64_t ino)
{
    return (uint32_t)(ino >> INO_SITE_SHIFT) & 31;
}

/* What is merged by itself, beside each name. */
enum feed_part {
    FEED_DATA,   /* size and bytes */
    FEED_RIGHTS, /* mode, owner, group, access control lists */
    FEED_TIMES,  /* of the last change and access */
    FEED_XATTRS, /* all other extended attributes */
    FEED_FLAGS,  /* those of chattr(1), and the project */
    FEED_BORDER, /* whether a volume begins at the directory, and where its changes go */
    FEED_PARTS,
};
#define FEED_BIT(part) (1u << (part))
enum { FEED_WHOLE = FEED_BIT(FEED_BORDER) - 1 }; /* the parts that every inode has */
#define FEED_NOW UINT64_MAX /* in a row that is written: the stamp of its transaction */

enum wire_feed_state {
    FEED_BUSY = 1,       /* somebody has the write lease: bytes and size may be behind */
    FEED_TIMES_SET = 2,  /* a program has set the times; else they follow from other changes */
    FEED_LEASED = 4,     /* somebody has had the write lease, and the feed still says so */
    FEED_MORE_LINKS = 8, /* not all of them are here */
    FEED_CARRIED = 16,   /* all its bytes are here, or the target of the symbolic link */
    FEED_NAMELESS = 32,  /* it has never had a name on this site */
    FEED_GOING = 64,     /* its deletion has begun */
    FEED_NOT_SENT = 128, /* its volume is not sent any more */
    FEED_HAS_XATTRS = 256,
    FEED_UNSEEDED = 512, /* it may have changes without marks: its volume is being seeded */
};

/* An inode, with its marks and receipts. Followed by link_count links, data_bytes and xattr_bytes,
 * each padded to 8 bytes. */
struct wire_feed_inode {
    uint64_t ino;
    uint64_t marks[FEED_PARTS];    /* stamp of the last change here; 0: the other site has it */
    uint64_t receipts[FEED_PARTS]; /* the other site's mark that was merged here last, or 0 */
    uint64_t size;                 /* a directory: how many names it has */
    uint64_t change;
    uint64_t parent;
    uint64_t root; /* the directory of the volume in which it has its names */
    struct file_time atime;
    struct file_time mtime;
    struct file_time btime;
    uint32_t mode; /* 0: there is no such inode */
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    uint32_t rdev;
    uint32_t flags; /* of ATTR_LASTING */
    uint32_t project;
    uint32_t state;  /* enum wire_feed_state */
    uint16_t begins; /* 1: a volume begins here, with these: */
    uint8_t send;    /* enum map_send */
    uint8_t locks;   /* enum map_locks */
    uint32_t link_count;
    uint32_t data_bytes;
    uint32_t xattr_bytes; /* each: u32 length of the value, the name, a zero byte, the value */
};
FORMAT_SIZE(struct wire_feed_inode, 208);

enum wire_feed_link_flags {
    FEED_PRESENT = 1,  /* the inode has the name; else it has lost it, */
    FEED_REPLACED = 2, /* to another inode, in one step */
    FEED_REPAIR = 4,   /* no program has done it, but the end of a conflict */
};
/* A name that an inode has or had. The name follows, padded to 8 bytes. Links ascend by directory,
 * then by name. */
struct wire_feed_link {
    uint64_t dir;
    uint64_t mark;
    uint64_t receipt;
    uint64_t heir;  /* between sites, with FEED_REPLACED: who has the name now, or 0 */
    uint32_t flags; /* of the mark: enum wire_feed_link_flags */
    uint32_t name_bytes;
};
FORMAT_SIZE(struct wire_feed_link, 40);

enum wire_feed_does {
    FEED_MAKES = 1,    /* the inode, which is not there */
    FEED_REMOVES = 2,  /* its name `name` in from_dir */
    FEED_ADDS = 4,     /* the name `name2` in to_dir */
    FEED_OWN = 8,      /* these two are changes of this site, and get marks */
    FEED_DURABLE = 16, /* the answer comes when all is on media */
};
/* FEED_STEP: one transaction of the applier on one inode. The request's value is this struct, then
 * note_count notes, then data_bytes. Sets of parts have a FEED_BIT for each. */
struct wire_feed_step {
    uint32_t does;     /* enum wire_feed_does */
    uint32_t expects;  /* parts whose marks must be as in inode.marks */
    uint32_t drops;    /* parts whose marks go, if they are as in inode.marks */
    uint32_t forgets;  /* parts whose receipts go, if they are as in inode.receipts */
    uint32_t receives; /* parts whose receipts are those of inode.receipts from now on */
    uint32_t sets;     /* parts that get the values of `inode`; not FEED_XATTRS or FEED_BORDER */
    uint32_t fills;    /* parts that get a mark if they have none */
    uint32_t note_count;
    uint32_t nlink;  /* that it must have, if names change */
    uint32_t volume; /* of what is made, and of to_dir */
    uint64_t from_dir;
    uint64_t to_dir;
    uint64_t spread;     /* of a file that is made, as in struct file_place */
    uint64_t occupant;   /* the inode that has name2, and loses it; 0: the name must be free */
    uint64_t its_change; /* which it must have, */
    /* The other site's mark for that, which gets its receipt. 0: it is a change of this site.
     * FEED_NOW: neither; the occupant is parked. */
    uint64_t its_mark;
    uint64_t stamp; /* of the marks for name2 and for `fills`; 0: now, and that of the row */
    struct wire_feed_inode inode;
};
FORMAT_SIZE(struct wire_feed_step, 304);

enum wire_feed_act {
    FEED_DROP = 1,    /* the link's mark goes, if it is this stamp */
    FEED_RECEIVE = 2, /* this stamp is its receipt */
    FEED_FORGET = 3,  /* its receipt goes, if it is this stamp */
    FEED_CLAIM =
        4,         /* the inode has this name, and the other site is to hear of it, by this stamp */
    FEED_SEED = 5, /* the same, as of when it got the name, unless the link has a mark */
};
/* Followed by the name, padded to 8 bytes. */
struct wire_feed_note {
    uint64_t dir;
    uint64_t stamp;
    uint32_t act; /* enum wire_feed_act; at most one CLAIM or SEED a step, which changes no name */
    uint32_t name_bytes;
};
FORMAT_SIZE(struct wire_feed_note, 24);
enum { FEED_NOTES_MAX = 32, FEED_LIST_MAX = 512 };

/* What the other site lacks of a volume. */
struct wire_feed_sum {
    uint64_t root;   /* its directory */
    uint64_t inodes; /* that have marks */
    uint64_t bytes;  /* FEED_INODE_BYTES for each, and the sizes of files whose data have changed */
    uint64_t oldest; /* mark; 0: none */
};
FORMAT_SIZE(struct wire_feed_sum, 32);
enum { FEED_INODE_BYTES = 256, FEED_SUMS_MAX = 1024 };

#endif
