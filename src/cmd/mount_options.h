/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_OPTIONS_H
#define CFS_CMD_MOUNT_OPTIONS_H

#include "base/defs.h"
#include "cmd/monitor.h"
#include "front/fuse/feature.h"

/* What "-o a,b=c" asks for; of options that exclude each other the last counts. The usual ones of
 * mount(8) are all understood, so that lines of /etc/fstab work. Devices and setuid programs of a
 * network's file system are not trusted unless "dev" or "suid" says so; "defaults" does not. */
struct mount_options {
    unsigned long flags;    /* MS_* of mount(2) */
    bool remount;           /* change the flags of the mount that is there */
    bool sloppy;            /* unknown options, from here on, are no error */
    const char *log_path;   /* NULL: none was given */
    const char *key_path;   /* NULL: the keys of this user (keys.h) */
    bool inode32;           /* programs see inode numbers of 32 bits */
    bool own_core;          /* fuse_options.stays */
    bool private_mount;     /* only for the user who mounts */
    bool idmap;             /* fuse_options.idmap */
    bool no_delegate;       /* servers make each change of a name */
    bool hard;              /* wait for ever instead of failing after io_timeout */
    bool no_times;          /* client_options.no_times */
    uint64_t io_timeout_ns; /* 0: default */
    uint64_t believe_ns;    /* client_options.believe_ns */
    const char *root;       /* the directory of the cluster that is mounted; NULL: the root */
    uint64_t share_bytes;   /* fuse_options.share_bytes */
    uint32_t switched;      /* fuse_options.switched */
    const char *cache_dir;  /* NULL: none */
    uint64_t cache_bytes;
    uint32_t channels;
    struct monitor_place metrics;
};

/* list may be NULL. 0, or -EINVAL with a sentence in ret_why. */
must_check int mount_options_parse(const char *list, struct mount_options *ret_options,
                                   const char **ret_why);

#endif
