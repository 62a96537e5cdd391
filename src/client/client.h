/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_H
#define CFS_CLIENT_CLIENT_H

/* libclaudefs core: the one implementation of client behaviour. Adapters (FUSE, the command line)
 * translate to these verbs.
 *
 * One client per reactor; every function is called from its fibers. All verbs may yield. They
 * return 0 (or a byte count) or a negative error: errno values as POSIX names them for the verb,
 * -EIO when no answer came within io_timeout (then a change may or may not have happened),
 * -ERR_CORRUPT_DATA when data failed its checksum. error_to_errno() turns each of them into an
 * errno. Outputs are untouched on failure. */

#include "base/buf.h"
#include "client/client_dir.h"
#include "client/patience.h"
#include "format/wire_meta.h"
#include "map/map.h"
#include "net/rpc.h"

struct client;
struct client_file;
struct client_kept;

#define CLIENT_IO_TIMEOUT_NS (60 * NS_PER_S)
struct client_options {
    uint64_t io_timeout_ns; /* 0: 60 s */
    bool hard;              /* retry for ever instead of -EIO */
    /* 0: what is used is true, by leases. Else answers are believed for so long, whatever other
     * clients do; an open still sees what was closed before. */
    uint64_t believe_ns;
    bool brief;      /* a command: it takes no leases, for which others would have to wait */
    bool delegates;  /* it answers by itself in directories that only it works in (delegated.c) */
    bool applies;    /* it brings the changes of the other site (client_feed.h) */
    bool noatime;    /* reads change no time of access, */
    bool nodiratime; /* or not that of directories */
    bool no_times;   /* most overwrites change no times (relaxed.c) */
    bool true_root;  /* client_getattr of the root waits for servers like that of any inode */
    bool outlasts;   /* its programs have gone: writes do not time out; client_flush_all sets it */
    /* What the next process needs to continue the session of this one (kept.h); NULL: there will be
     * none. Its session is that of the rpc's identity. */
    struct client_kept *kept;
    struct disk
        *cache; /* for file data (cache.c), 2 MiB at least; or NULL. It outlives the client */
};

/* rpc: must have an identity, to which the session belongs. Starts fibers. rpc and map outlive the
 * client. */
struct client *client_new(struct rpc *rpc, struct map_client *map,
                          const struct client_options *options);
/* What the key of this client allows; servers see to it. Borrowed until the caller yields. */
const struct map_rights *client_rights(const struct client *client);
/* Send what the client has kept back (bytes, modification times, closed files), and keep nothing
 * back from now on. Call it before an orderly end. Ends if servers take no bytes for 2 s. */
may_yield void client_flush_all(struct client *client);
/* The last call: nobody goes on with the session, so servers need not wait for it. */
may_yield void client_leave(struct client *client);

/* Who asks, and for what. checked: the kernel has checked permissions already
 * (default_permissions). The server still checks whether a file may be opened, because the kernel
 * may have used old attributes. */
struct client_cred {
    uint32_t uid;
    uint32_t gid;
    const uint32_t *groups;
    uint32_t group_count; /* <= META_GROUPS_MAX */
    bool checked;
    bool as_owner; /* beside checked: what only an owner may do is judged by uid and gid */
    /* What an open asks for: META_READS, _WRITES, _APPENDS (beside _WRITES), _EXECS, _STAYS; 0:
     * reading and writing. With META_WRITES, the server checks a truncation like an open. With
     * META_STAYS beside it, that may be of a file that has lost its names.
     * With META_BY_OWNER, the mode does not hinder the file's owner. With META_BY_PROGRAM,
     * nobody writes to a file that runs on another client, nor the other way round: -ETXTBSY. */
    uint32_t access;
    /* A change of names may fail with -ERR_CROSSED. The caller then lets go of the directories, so
     * that names can be forgotten there, and begins anew. */
    bool yields;
    uint64_t victim; /* it does so if rmdir or rename would not remove this directory; 0: any */
    struct wire_attr *remains; /* NULL, or of what loses a name; only ino and nlink if it stays */
    bool passes; /* of a split directory only the rights are needed: attr has ATTR_SPLIT then */
    bool echoes; /* the same, but with times and links that may be a moment old (shards.c) */
    /* Of what is made: a directory's default ACL may count instead of the umask; label as of
     * META_VERB_LABEL, borrowed, or nothing. */
    uint32_t umask;
    struct slice label;
    uint64_t judged_age_ns; /* of the attributes by which the kernel judged; 0: it did not */
    uint64_t stale_ns; /* a walk may use answers that are so old (relaxed.c); not for changes */
};

static inline uint32_t client_owner_flag(const struct client_cred *cred)
{
    return cred && cred->as_owner ? META_AS_OWNER : 0;
}

struct client_stats {
    uint64_t calls;   /* RPCs sent */
    uint64_t repeats; /* of these, sent again after a failure */
    uint64_t timeouts;
    uint64_t late_losses;  /* of acknowledged changes, with the option outlasts */
    uint64_t recalls;      /* of leases, by servers */
    uint64_t late_recalls; /* of pages: they took CLIENT_PAGES_NS */
    uint64_t checksum_errors;
    uint64_t read_bytes;
    uint64_t direct_bytes; /* of these, from the hosts that keep cells of packs */
    uint64_t write_bytes;
    uint64_t cache_read_bytes;
    uint64_t cache_written_bytes;
    uint64_t cache_errors;
    uint32_t open_files;
};
void client_stats(const struct client *client, struct client_stats *ret_stats);
/* The options in force, defaults filled in, and the session's number. */
const struct client_options *client_options_of(const struct client *client);
uint64_t client_session(const struct client *client);
/* What proves the session to servers. It is shown to nobody else. */
uint64_t client_secret(const struct client *client);
struct map_client *client_map(const struct client *client);
/* Where paths begin: the root of the cluster, unless another directory is set. */
uint64_t client_root(const struct client *client);
void client_set_root(struct client *client, uint64_t dir);

/* ---- names ------------------------------------------------------------------------------- */

/* A name (one component, borrowed) in a directory. */
struct client_place {
    uint64_t dir;
    struct slice name;
};

/* name: one component, borrowed. -ENOENT, -ENOTDIR, -ENAMETOOLONG, -EINVAL (empty, or a '/'). */
may_yield must_check int client_lookup(struct client *client, const struct client_cred *cred,
                                       uint64_t dir, struct slice name, struct wire_attr *ret_attr);
/* Make an object of the kind that mode says (S_IFREG, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK,
 * S_IFDIR). -EEXIST, ... */
may_yield must_check int client_mknod(struct client *client, const struct client_cred *cred,
                                      const struct client_place *place, uint32_t mode,
                                      uint32_t rdev, struct wire_attr *ret_attr);
may_yield must_check int client_symlink(struct client *client, const struct client_cred *cred,
                                        const struct client_place *place, struct slice target,
                                        struct wire_attr *ret_attr);
/* *ret_bytes: length; target has room for META_SYMLINK_MAX + 1; it is terminated. */
may_yield must_check int client_readlink(struct client *client, const struct client_cred *cred,
                                         uint64_t ino, char *target, uint32_t *ret_bytes);
may_yield must_check int client_link(struct client *client, const struct client_cred *cred,
                                     uint64_t ino, const struct client_place *place,
                                     struct wire_attr *ret_attr);
may_yield must_check int client_unlink(struct client *client, const struct client_cred *cred,
                                       uint64_t dir, struct slice name);
may_yield must_check int client_rmdir(struct client *client, const struct client_cred *cred,
                                      uint64_t dir, struct slice name);
/* flags: META_RENAME_*, as of renameat2(2). */
may_yield must_check int client_rename(struct client *client, const struct client_cred *cred,
                                       const struct client_place *from,
                                       const struct client_place *to, uint32_t flags);

/* A path from the root; symbolic links on the way are followed, the last one if follow. -ELOOP;
 * -EACCES: also if the last one is refused (path_may_follow). */
may_yield must_check int client_walk(struct client *client, const struct client_cred *cred,
                                     const char *path, bool follow, struct wire_attr *ret_attr);
/* The directory of the path's last component, and that component (points into path).
 * -EINVAL: the path names the root, or ends in "." or "..". */
may_yield must_check int client_walk_parent(struct client *client, const struct client_cred *cred,
                                            const char *path, uint64_t *ret_dir,
                                            struct slice *ret_name);

/* The path by which a directory is reached. -ENAMETOOLONG: there is no room for it; -ENOENT: it was
 * removed. */
may_yield must_check int client_path(struct client *client, const struct client_cred *cred,
                                     uint64_t dir, char *path, uint32_t room);

/* ---- attributes -------------------------------------------------------------------------- */

/* Of the root: after a second without an answer, those that were known last, unless true_root. */
may_yield must_check int client_getattr(struct client *client, const struct client_cred *cred,
                                        uint64_t ino, struct wire_attr *ret_attr);

enum client_setattr_extra {
    CLIENT_KILL_PRIV = 1 << 16, /* clear set-id bits */
    CLIENT_TOUCH = 1 << 17,     /* move the time of change, also if nothing else is set */
};
struct client_setattr {
    uint32_t valid; /* enum wire_meta_valid, client_setattr_extra */
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    uint64_t size;
    struct file_time atime;
    struct file_time mtime;
    /* With CLIENT_KILL_PRIV. A file that its group may not run loses its set-group-id bit only to
     * an outsider: one who is not in that group, and has no privilege. NULL: the caller is none. */
    bool (*is_outsider)(const void *caller, uint32_t gid);
    const void *caller;
};
/* The mode that CLIENT_KILL_PRIV would leave of a file's. */
uint32_t client_mode_disarmed(const struct client_setattr *set, const struct wire_attr *attr);
/* A new owner or group clears the set-id bits, except of a directory (the server does it). */
may_yield must_check int client_setattr(struct client *client, const struct client_cred *cred,
                                        uint64_t ino, const struct client_setattr *set,
                                        struct wire_attr *ret_attr);

/* Make a file or directory immutable or append-only, or neither: flags of ATTR_FIXED. -EPERM: only
 * root may. */
may_yield must_check int client_protect(struct client *client, const struct client_cred *cred,
                                        uint64_t ino, uint32_t flags);

/* A buffer for an answer of unknown length. */
struct client_bytes {
    void *data;
    uint32_t room;  /* 0: only the length is wanted */
    uint32_t bytes; /* out */
};
/* -ENODATA, -ERANGE (room too small). */
may_yield must_check int client_getxattr(struct client *client, const struct client_cred *cred,
                                         uint64_t ino, struct slice name,
                                         struct client_bytes *value);
/* flags: 0, META_XATTR_CREATE (-EEXIST), META_XATTR_REPLACE (-ENODATA). */
may_yield must_check int client_setxattr(struct client *client, const struct client_cred *cred,
                                         uint64_t ino, struct slice name, struct slice value,
                                         uint32_t flags);
/* Each name ends with a zero byte. */
may_yield must_check int client_listxattr(struct client *client, const struct client_cred *cred,
                                          uint64_t ino, struct client_bytes *names);
may_yield must_check int client_removexattr(struct client *client, const struct client_cred *cred,
                                            uint64_t ino, struct slice name);
/* Takes a second at most. After that it returns the last answer, or -EIO if there was none. */
may_yield must_check int client_statfs(struct client *client, struct wire_statfs *ret_statfs);
/* How many inodes there are. Asks all groups, for a quarter of a second at most; one that does not
 * answer counts as it did last. */
may_yield uint64_t client_count_inodes(struct client *client);

/* ---- files ------------------------------------------------------------------------------- */

/* Open a regular file. client_file_attr then returns its present attributes. End with
 * client_release. */
may_yield must_check int client_open(struct client *client, const struct client_cred *cred,
                                     uint64_t ino, struct client_file **ret_file);
/* Make a regular file. Without excl, open the file if it exists. */
may_yield must_check int client_create(struct client *client, const struct client_cred *cred,
                                       const struct client_place *place, uint32_t mode, bool excl,
                                       struct client_file **ret_file);
/* Make a regular file without a name in a directory, as open(O_TMPFILE) does. client_link gives it
 * one; else it is gone when it is released. */
may_yield must_check int client_tmpfile(struct client *client, const struct client_cred *cred,
                                        uint64_t dir, uint32_t mode, struct client_file **ret_file);
uint64_t client_file_ino(const struct client_file *file);
/* The newest attributes known, without asking. */
void client_file_attr(const struct client_file *file, struct wire_attr *ret_attr);
/* A write through this file was acknowledged, and could not be done later: its error, once. 0:
 * none. */
int client_file_error(struct client_file *file);
/* The same for a caller who acts on it, as on that of an fsync. So no later fsync repeats it. */
int client_file_hear(struct client_file *file);
bool client_file_only(const struct client_file *file); /* the only open one of its inode here? */
/* Consumes file, whatever the result. */
may_yield int client_release(struct client_file *file);

enum { CLIENT_IO_MAX = 4 << 20 }; /* bytes of one client_read or client_write */
enum { CLIENT_PARTS_MAX = 16 };
struct client_data {
    struct buf_slice parts[CLIENT_PARTS_MAX];
    uint32_t part_count;
    uint32_t bytes;
};
/* Read up to bytes (<= CLIENT_IO_MAX); less only at the end of the file. End with client_data_fini,
 * because the parts hold references. */
may_yield must_check int client_read(struct client_file *file, uint64_t offset, uint32_t bytes,
                                     struct client_data *ret_data);
void client_data_fini(struct client_data *data);
void client_data_copy(const struct client_data *data, void *out);
/* Write all of data (<= CLIENT_IO_MAX; borrowed), or return an error. -EFBIG, -ENOSPC. */
may_yield must_check int client_write(struct client_file *file, uint64_t offset,
                                      struct buf_slice data);
/* Write at the present end of the file, also if other clients have moved it: O_APPEND. more:
 * another part of the same append may follow. No other client writes in between if that part comes
 * within five seconds. */
may_yield must_check int client_append(struct client_file *file, struct buf_slice data, bool more);
/* Copy up to bytes to another place of the same or another file, between servers: copy_file_range.
 * Returns how many; 0: from_offset is at the end of the file or behind it. -EFBIG: offset is behind
 * what a file can have; -ENOSPC. */
may_yield must_check int client_copy(struct client_file *from, uint64_t from_offset,
                                     struct client_file *to, uint64_t offset, uint64_t bytes);
/* The first byte from offset on that is data, or lies in a hole: lseek with SEEK_DATA, SEEK_HOLE.
 * -ENXIO: none, or offset is behind the end. */
may_yield must_check int client_seek(struct client_file *file, uint64_t offset, bool hole,
                                     uint64_t *ret_offset);
/* Set attr->blocks if they are an estimate. */
may_yield must_check int client_count_blocks(struct client *client, struct wire_attr *attr);
/* When it returns 0, every change of this file acknowledged so far is durable. */
may_yield must_check int client_fsync(struct client_file *file);
/* The same without its times. */
may_yield must_check int client_fdatasync(struct client_file *file);
/* The same for a directory's entries and attributes, or any inode's attributes. */
may_yield must_check int client_sync_inode(struct client *client, uint64_t ino);
/* mode: as of fallocate(2): 0, KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE. Others: -EOPNOTSUPP. After 0 and
 * ZERO_RANGE, a write into the range does not fail for lack of room. -ENOSPC, -EFBIG. */
may_yield must_check int client_fallocate(struct client_file *file, uint32_t mode, uint64_t offset,
                                          uint64_t bytes);

#endif
