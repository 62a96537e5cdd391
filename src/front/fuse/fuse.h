/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_FUSE_H
#define CFS_FRONT_FUSE_FUSE_H

/* A mount: the kernel's FUSE requests translated to client verbs.
 *
 * The usual life, in a fiber of a Linux reactor:
 *
 *     result = fuse_front_run(client, &options);   // mounts, serves, returns after the unmount
 *
 * options.ready is called once the kernel has been answered for the first time: the mount works
 * from then on (time to daemonize). Whoever ends the mount (umount, umount -f, fusermount3 -u, the
 * abort file of the fuse control file system, fuse_front_unmount), fuse_front_run returns 0
 * shortly after, even if servers do not answer.
 *
 * If a daemon dies, its mount lives on in the next one, provided that a keeper process holds what
 * both need (struct fuse_keep_fds), and that it does not use FUSE_FEATURE_QUEUES. */

#include <limits.h>

#include "client/client.h"
#include "front/fuse/feature.h"

/* Whoever reads this extended attribute of any file of the mount gets the text of
 * fuse_options.describe. No server is asked for it. */
#define FUSE_DESCRIPTION "system.claudefs"
enum { FUSE_DESCRIPTION_MAX = 4096 };
/* This one has what fuse_metrics writes. */
#define FUSE_SAMPLES "system.claudefs.samples"

/* Requests of programs that are not answered yet; who waits for a lock does not count. */
struct fuse_load {
    uint32_t requests;
    uint64_t oldest_ns; /* how long the first of them has waited */
    uint64_t ino;       /* of the file by which it was asked */
    bool has_own_place; /* its notifier has made one for visits (place.c) */
};

/* What a keeper process hands to each daemon that it starts (keep.c). */
enum { FUSE_DEVICES_MAX = 16 };
struct fuse_keep_fds {
    int memory; /* a memory file, empty for the first daemon; -1: the daemon has no successor */
    int keeper; /* a socket for fuse_keep_hear; or -1 */
    int devices[FUSE_DEVICES_MAX];
    uint32_t device_count;  /* 0: nothing is mounted yet */
    uint32_t device_number; /* only in the keeper: as fuse_keep_device, once a daemon is ready */
    bool crashed;           /* the last daemon did, by itself */
};
struct fuse_keep;
/* Once per process. 0 or -errno; -ERR_WRONG_VERSION: another version of this program wrote the
 * memory, and only that one can go on. */
must_check int fuse_keep_open(const struct fuse_keep_fds *fds, struct fuse_keep **ret_keep);
/* For client_options.kept. */
struct client_kept *fuse_keep_client(struct fuse_keep *keep);
/* All zero until the mount works. */
const struct fuse_features *fuse_keep_features(const struct fuse_keep *keep);
/* The minor device number of the mount; the major one is 0. 0 before it is made, and when it has
 * ended: Linux gives the number to the next mount then. */
uint32_t fuse_keep_device(const struct fuse_keep *keep);
/* The keeper is to say this of the root, unless a daemon has told the kernel something else. */
void fuse_keep_root(struct fuse_keep *keep, const struct wire_attr *attr,
                    const struct wire_statfs *statfs);
/* Does it continue an earlier daemon's mount? */
bool fuse_keep_serves(const struct fuse_keep *keep);
/* Have fuse_front_run return soon, without an unmount: another daemon is to go on. For signal
 * handlers on the reactor. */
void fuse_keep_leave(struct fuse_keep *keep);

/* Append samples (format/metric.h) of the mount, since this daemon began. */
void fuse_metrics(const struct fuse_keep *keep, struct writer *samples);

/* The keeper's side: take in what the last daemon has said. Call it when that one has ended. New
 * devices are added to fds. *ret_ready is set to true if the mount was in use. */
void fuse_keep_hear(int socket, struct fuse_keep_fds *fds, bool *ret_ready);
/* Has the kernel ended the mount that this descriptor of /dev/fuse serves? */
bool fuse_device_has_ended(int fd);

/* Start the process that makes the kernel forget things. Call it before there is a reactor. A
 * descriptor and a process id for fuse_options, or -errno. */
must_check int fuse_notifier_start(const struct fuse_keep *keep, const char *mountpoint,
                                   int *ret_pid);

struct fuse_options {
    const char *mountpoint; /* absolute, an existing directory */
    const char *source;     /* what mount(8) shows; NULL: "claudefs" */
    /* MS_* of mount(2). For users the helper adds MS_NODEV and MS_NOSUID, and drops what has no
     * effect here. */
    unsigned long flags;
    bool private; /* only for the mounting user; else for all, as file modes allow */
    /* It may be mounted again with other user and group numbers (mount_setattr(2)). The kernel then
     * tells who asks only if something is made, so opens take longer (again.c). */
    bool idmap;
    bool inode32;         /* show inode numbers of 32 bits */
    bool stays;           /* it does not go to the core of a program (env/follow.h) */
    bool sends_all;       /* after the unmount it waits until servers have all, however long */
    uint32_t switched;    /* features that the user wants otherwise than they are by default */
    uint32_t channels;    /* device descriptors served; 0: one */
    uint64_t share_bytes; /* for pages that programs read (share.c); 0: nothing is shared */
    struct fuse_keep *keep;
    int notifier; /* of fuse_notifier_start */
    int notifier_pid;
    void (*ready)(void *context);
    /* NULL, or: write a text of less than FUSE_DESCRIPTION_MAX bytes, ended by a zero. */
    void (*describe)(void *context, const struct fuse_load *load, char *text);
    void *context;
};

/* Mount and serve, or go on serving what an earlier daemon has mounted. 0 after an unmount; 1 after
 * fuse_keep_leave; else nothing is mounted: -EPERM, -EACCES, -ENOENT, -ENOTDIR,
 * -ENODEV (no /dev/fuse), -EPROTO (kernel too old), -EIO (fusermount3 refused). The reason has been
 * logged. */
may_yield must_check int fuse_front_run(struct client *client, const struct fuse_options *options);

/* Where the ClaudeFS of that device is mounted: at mountpoint, or else at any place.
 * Returns a descriptor of O_PATH for the caller to close, or -errno as fuse_front_unmount does. It
 * reads the table of mounts. */
must_check int fuse_device_open(uint32_t device, const char *mountpoint, char ret_place[PATH_MAX]);
/* Ask the kernel to end the mount of that device at once for new users, and for good when nobody
 * uses it any more (lazily). It may have moved from mountpoint. Does not wait. For signal handlers
 * on the reactor. 0 or -errno; -EINVAL: it is not mounted; -EBUSY: another one lies on top. */
must_check int fuse_front_unmount(const char *mountpoint, uint32_t device);
/* Have the kernel fail all calls of that mount, for good. It stays in its place. Nothing happens
 * unless the caller is root. */
void fuse_front_abort(const char *mountpoint, uint32_t device);

#endif
