/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_PLACE_H
#define CFS_FRONT_FUSE_PLACE_H

/* The notifier's own place of the mount (theory in place.c). All calls but the first one block.
 * Each thread that makes them has a table of descriptors of its own, if Linux allows that. */

#include "base/defs.h"

/* A pair of sockets. Descriptors lie in it, and only the first one counts. */
struct fuse_shelf {
    int ends[2];
};

struct fuse_place {
    const char *mountpoint;
    int device;              /* in the table of the process's first thread */
    uint64_t other_id;       /* of the place that was found when this one was made; or 0 */
    struct fuse_shelf root;  /* O_PATH */
    struct fuse_shelf lobby; /* O_PATH */
    struct fuse_shelf users; /* the user namespace that has made the root, if one was needed */
};

/* Call it before the process has threads. It borrows both arguments until the process ends.
 * 0, or -errno of socketpair(2). */
must_check int fuse_place_init(struct fuse_place *place, const char *mountpoint, int device);

/* Make the place. number: the mount's minor device number. False: this process has no way to.
 * The calling thread closes its copy of the device, unless Linux is older than 5.9. */
must_check bool fuse_place_make(struct fuse_place *place, uint32_t number);
/* Wait until the table of mounts has no other place of the mount. Then give this one up. */
void fuse_place_keep(const struct fuse_place *place, uint32_t number);

/* Keep this descriptor of the lobby for as long as the place is kept. It is closed in any case, and
 * may be negative. */
void fuse_place_keep_lobby(const struct fuse_place *place, int lobby);

/* The kept lobby, or else the root of the place, or else the root of one for this call alone. The
 * caller closes it. -errno: there is no such place. */
must_check int fuse_place_open(const struct fuse_place *place, bool *ret_is_lobby);
/* The user namespace in which a process may open handles there. The caller closes it.
 * -errno: the place was made without one. */
must_check int fuse_place_open_users(const struct fuse_place *place);

#endif
