/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_FUSE_ABI_H
#define CFS_FRONT_FUSE_FUSE_ABI_H

/* The structs of the kernel's FUSE protocol, level 7.38, as far as it is spoken here: requests are
 * read from the device, one per read, replies written, one per write. */

#include "format/format.h"
#include "front/fuse/fuse_opcode.h"

#define FUSE_ID_UNKNOWN UINT32_MAX /* after FUSE_ALLOW_IDMAP, if nothing is made */

enum { FUSE_ROOT_ID = 1 };

struct fuse_in_header {
    uint32_t len;
    uint32_t opcode;
    uint64_t unique;
    uint64_t nodeid;
    uint32_t uid; /* or FUSE_ID_UNKNOWN, as gid */
    uint32_t gid;
    uint32_t pid;
    uint16_t total_extlen; /* of extensions at the end, in units of 8 bytes */
    uint16_t padding;
};
FORMAT_SIZE(struct fuse_in_header, 40);

enum { FUSE_INTERRUPT_BIT = 1 }; /* in the number of a request: its interrupt is meant */

struct fuse_out_header {
    uint32_t len;
    int32_t error; /* 0 or -errno */
    uint64_t unique;
};
FORMAT_SIZE(struct fuse_out_header, 16);

struct fuse_attr {
    uint64_t ino;
    uint64_t size;
    uint64_t blocks;
    uint64_t atime;
    uint64_t mtime;
    uint64_t ctime;
    uint32_t atimensec;
    uint32_t mtimensec;
    uint32_t ctimensec;
    uint32_t mode;
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    uint32_t rdev;
    uint32_t blksize;
    uint32_t flags;
};
FORMAT_SIZE(struct fuse_attr, 88);

struct fuse_entry_out {
    uint64_t nodeid; /* 0: no such name, to be remembered as such */
    uint64_t generation;
    uint64_t entry_valid; /* s */
    uint64_t attr_valid;
    uint32_t entry_valid_nsec;
    uint32_t attr_valid_nsec;
    struct fuse_attr attr;
};
FORMAT_SIZE(struct fuse_entry_out, 128);

struct fuse_attr_out {
    uint64_t attr_valid;
    uint32_t attr_valid_nsec;
    uint32_t dummy;
    struct fuse_attr attr;
};
FORMAT_SIZE(struct fuse_attr_out, 104);

struct fuse_getattr_in {
    uint32_t getattr_flags;
    uint32_t dummy;
    uint64_t fh;
};
FORMAT_SIZE(struct fuse_getattr_in, 16);

struct fuse_setattr_in {
    uint32_t valid;
    uint32_t padding;
    uint64_t fh;
    uint64_t size;
    uint64_t lock_owner;
    uint64_t atime;
    uint64_t mtime;
    uint64_t ctime;
    uint32_t atimensec;
    uint32_t mtimensec;
    uint32_t ctimensec;
    uint32_t mode;
    uint32_t unused4;
    uint32_t uid;
    uint32_t gid;
    uint32_t unused5;
};
FORMAT_SIZE(struct fuse_setattr_in, 88);

struct fuse_mknod_in {
    uint32_t mode;
    uint32_t rdev;
    uint32_t umask;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_mknod_in, 16);

struct fuse_mkdir_in {
    uint32_t mode;
    uint32_t umask;
};
FORMAT_SIZE(struct fuse_mkdir_in, 8);

struct fuse_rename_in {
    uint64_t newdir;
};
FORMAT_SIZE(struct fuse_rename_in, 8);

struct fuse_rename2_in {
    uint64_t newdir;
    uint32_t flags; /* as in renameat2(2) */
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_rename2_in, 16);

struct fuse_link_in {
    uint64_t oldnodeid;
};
FORMAT_SIZE(struct fuse_link_in, 8);

struct fuse_open_in {
    uint32_t flags; /* as in open(2) */
    uint32_t open_flags;
};
FORMAT_SIZE(struct fuse_open_in, 8);

struct fuse_create_in {
    uint32_t flags;
    uint32_t mode;
    uint32_t umask;
    uint32_t open_flags;
};
FORMAT_SIZE(struct fuse_create_in, 16);

struct fuse_open_out {
    uint64_t fh;
    uint32_t open_flags;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_open_out, 16);

struct fuse_release_in {
    uint64_t fh;
    uint32_t flags;
    uint32_t release_flags;
    uint64_t lock_owner;
};
FORMAT_SIZE(struct fuse_release_in, 24);

struct fuse_flush_in {
    uint64_t fh;
    uint32_t unused;
    uint32_t padding;
    uint64_t lock_owner;
};
FORMAT_SIZE(struct fuse_flush_in, 24);

struct fuse_file_lock {
    uint64_t start;
    uint64_t end;  /* the last byte */
    uint32_t type; /* F_RDLCK, F_WRLCK, F_UNLCK */
    uint32_t pid;
};
FORMAT_SIZE(struct fuse_file_lock, 24);

struct fuse_lk_in { /* GETLK, SETLK, SETLKW */
    uint64_t fh;
    uint64_t owner;
    struct fuse_file_lock lk;
    uint32_t lk_flags;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_lk_in, 48);

struct fuse_lk_out {
    struct fuse_file_lock lk;
};
FORMAT_SIZE(struct fuse_lk_out, 24);

struct fuse_read_in { /* READ, READDIR, READDIRPLUS */
    uint64_t fh;
    uint64_t offset;
    uint32_t size;
    uint32_t read_flags;
    uint64_t lock_owner;
    uint32_t flags;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_read_in, 40);

struct fuse_write_in {
    uint64_t fh;
    uint64_t offset;
    uint32_t size;
    uint32_t write_flags;
    uint64_t lock_owner;
    uint32_t flags;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_write_in, 40);

struct fuse_write_out {
    uint32_t size;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_write_out, 8);

struct fuse_statfs_out {
    uint64_t blocks;
    uint64_t bfree;
    uint64_t bavail;
    uint64_t files;
    uint64_t ffree;
    uint32_t bsize;
    uint32_t namelen;
    uint32_t frsize;
    uint32_t padding;
    uint32_t spare[6];
};
FORMAT_SIZE(struct fuse_statfs_out, 80);

enum { FUSE_FSYNC_FDATASYNC = 1 };
struct fuse_fsync_in {
    uint64_t fh;
    uint32_t fsync_flags;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_fsync_in, 16);

struct fuse_statx_in {
    uint32_t getattr_flags;
    uint32_t reserved;
    uint64_t fh;
    uint32_t sx_flags;
    uint32_t sx_mask; /* STATX_*: wanted */
};
FORMAT_SIZE(struct fuse_statx_in, 24);

struct fuse_sx_time {
    int64_t tv_sec;
    uint32_t tv_nsec;
    int32_t reserved;
};

/* As struct statx of statx(2). */
struct fuse_statx {
    uint32_t mask; /* STATX_*: told */
    uint32_t blksize;
    uint64_t attributes;
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    uint16_t mode;
    uint16_t spare0;
    uint64_t ino;
    uint64_t size;
    uint64_t blocks;
    uint64_t attributes_mask;
    struct fuse_sx_time atime;
    struct fuse_sx_time btime;
    struct fuse_sx_time ctime;
    struct fuse_sx_time mtime;
    uint32_t rdev_major;
    uint32_t rdev_minor;
    uint32_t dev_major;
    uint32_t dev_minor;
    uint64_t spare2[14];
};
FORMAT_SIZE(struct fuse_statx, 256);

struct fuse_statx_out {
    uint64_t attr_valid;
    uint32_t attr_valid_nsec;
    uint32_t flags;
    uint64_t spare[2];
    struct fuse_statx stat;
};
FORMAT_SIZE(struct fuse_statx_out, 288);

struct fuse_lseek_in {
    uint64_t fh;
    uint64_t offset;
    uint32_t whence; /* SEEK_DATA, SEEK_HOLE */
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_lseek_in, 24);

struct fuse_lseek_out {
    uint64_t offset;
};
FORMAT_SIZE(struct fuse_lseek_out, 8);

struct fuse_setxattr_in { /* the long form, of FUSE_SETXATTR_EXT */
    uint32_t size;
    uint32_t flags;          /* as in setxattr(2) */
    uint32_t setxattr_flags; /* 1: an access ACL takes away the set-group-id bit */
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_setxattr_in, 16);
enum { FUSE_SETXATTR_SHORT_BYTES = 8 }; /* before Linux 5.13: only size and flags */

struct fuse_getxattr_in { /* GETXATTR, LISTXATTR */
    uint32_t size;        /* 0: the length is asked for */
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_getxattr_in, 8);

struct fuse_getxattr_out {
    uint32_t size;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_getxattr_out, 8);

struct fuse_fallocate_in {
    uint64_t fh;
    uint64_t offset;
    uint64_t length;
    uint32_t mode;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_fallocate_in, 32);

struct fuse_ioctl_in {
    uint64_t fh;
    uint32_t flags;
    uint32_t cmd; /* of ioctl(2) */
    uint64_t arg;
    uint32_t in_size;  /* bytes that follow */
    uint32_t out_size; /* bytes that are to follow the answer */
};
FORMAT_SIZE(struct fuse_ioctl_in, 32);

struct fuse_ioctl_out {
    int32_t result;
    uint32_t flags;
    uint32_t in_iovs;
    uint32_t out_iovs;
};
FORMAT_SIZE(struct fuse_ioctl_out, 16);

/* Extensions are records behind the arguments. Types up to FUSE_LABELS_MAX have so many struct
 * fuse_secctx, each with a name, a zero and size bytes behind it, padded to 8 bytes. */
struct fuse_ext_header {
    uint32_t size; /* of the record, with this header */
    uint32_t type;
};
FORMAT_SIZE(struct fuse_ext_header, 8);
#define FUSE_LABELS_MAX 31

struct fuse_secctx {
    uint32_t size;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_secctx, 8);

struct fuse_copy_file_range_in {
    uint64_t fh_in;
    uint64_t off_in;
    uint64_t nodeid_out;
    uint64_t fh_out;
    uint64_t off_out;
    uint64_t len;
    uint64_t flags;
};
FORMAT_SIZE(struct fuse_copy_file_range_in, 56);

struct fuse_forget_one {
    uint64_t nodeid;
    uint64_t nlookup;
};
FORMAT_SIZE(struct fuse_forget_one, 16);
struct fuse_batch_forget_in {
    uint32_t count; /* struct fuse_forget_one follow */
    uint32_t dummy;
};
FORMAT_SIZE(struct fuse_batch_forget_in, 8);

struct fuse_interrupt_in {
    uint64_t unique; /* of the request that the caller no longer wants */
};
FORMAT_SIZE(struct fuse_interrupt_in, 8);

struct fuse_init_in {
    uint32_t major;
    uint32_t minor;
    uint32_t max_readahead;
    uint32_t flags;
};
FORMAT_SIZE(struct fuse_init_in, 16);

struct fuse_init_out {
    uint32_t major;
    uint32_t minor;
    uint32_t max_readahead;
    uint32_t flags;
    uint16_t max_background;
    uint16_t congestion_threshold;
    uint32_t max_write;
    uint32_t time_gran; /* ns */
    uint16_t max_pages;
    uint16_t map_alignment;
    uint32_t flags2;
    uint32_t unused[7];
};
FORMAT_SIZE(struct fuse_init_out, 64);

/* FUSE over io_uring: what an entry has beside its payload. */
struct fuse_uring_head {
    uint8_t in_out[128]; /* struct fuse_in_header, then struct fuse_out_header */
    uint8_t op_in[128];  /* the first argument of a request; the others are the payload */
    uint64_t flags;
    uint64_t commit_id;
    uint32_t payload_bytes;
    uint32_t padding;
    uint64_t reserved;
};
FORMAT_SIZE(struct fuse_uring_head, 288);

struct fuse_uring_command {
    uint64_t flags;
    uint64_t commit_id;
    uint16_t queue;
    uint8_t padding[6];
};
FORMAT_SIZE(struct fuse_uring_command, 24);

/* A reply with request 0 and a notification code in place of the error.
 * off < 0: attributes only. */
struct fuse_notify_inval_inode_out {
    uint64_t ino;
    int64_t off;
    int64_t len;
};
FORMAT_SIZE(struct fuse_notify_inval_inode_out, 24);

/* The bytes follow. */
struct fuse_notify_store_out {
    uint64_t nodeid;
    uint64_t offset;
    uint32_t size;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_notify_store_out, 24);

/* The kernel answers by FUSE_NOTIFY_REPLY, with a struct fuse_write_in and its bytes. */
struct fuse_notify_retrieve_out {
    uint64_t notify_unique;
    uint64_t nodeid;
    uint64_t offset;
    uint32_t size;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_notify_retrieve_out, 32);

/* The name follows, with a zero that namelen does not count. */
enum { FUSE_EXPIRE_ONLY = 1 }; /* flags: it stays, but is to be looked up before its next use */
struct fuse_notify_inval_entry_out {
    uint64_t parent;
    uint32_t namelen;
    uint32_t flags;
};
FORMAT_SIZE(struct fuse_notify_inval_entry_out, 16);

/* The name follows as above. */
struct fuse_notify_delete_out {
    uint64_t parent;
    uint64_t child;
    uint32_t namelen;
    uint32_t padding;
};
FORMAT_SIZE(struct fuse_notify_delete_out, 24);

/* So many nodes follow. */
struct fuse_notify_prune_out {
    uint32_t count;
    uint32_t padding;
    uint64_t spare;
};
FORMAT_SIZE(struct fuse_notify_prune_out, 16);

/* The name follows, without a zero, padded to 8 bytes. */
struct fuse_dirent {
    uint64_t ino;
    uint64_t off; /* of the entry after this one */
    uint32_t namelen;
    uint32_t type; /* S_IFMT bits >> 12 */
};
FORMAT_SIZE(struct fuse_dirent, 24);

#endif
