/* SPDX-License-Identifier: MIT */
/* INIT: what the kernel offers, what the user wants, and what is used. The result lies in the kept
 * memory, because the kernel asks only the first daemon. */
#include "front/fuse/keep.h"

#include "base/log.h"

enum {
    PAGE_BYTES = 4096,
    PLAIN_PAGES = 32, /* of a request, unless both sides agree on another number */
    MINOR_PARALLEL_WRITES = 38,
    MINOR_EPOCH = 44,
    MINOR_PRUNE = 45,
    MINOR_SYNCFS = 47,
};

const char *fuse_feature_name(enum fuse_feature feature)
{
    static const char *const names[FUSE_FEATURES] = {
        [FUSE_FEATURE_READDIRPLUS] = "readdirplus",
        [FUSE_FEATURE_PARALLEL_WRITES] = "parallel_writes",
        [FUSE_FEATURE_LARGE_REQUESTS] = "large_requests",
        [FUSE_FEATURE_EPOCH] = "inc_epoch",
        [FUSE_FEATURE_QUEUES] = "fuse_uring",
        [FUSE_FEATURE_PINS] = "pins",
        [FUSE_FEATURE_SYNCFS] = "syncfs",
    };
    return names[feature];
}

const struct fuse_features *fuse_keep_features(const struct fuse_keep *keep)
{
    return &keep->memory->features;
}

static struct fuse_features features_choose(const struct fuse_front *front,
                                            const struct fuse_init_in *in, uint32_t flags2)
{
    const uint32_t pages = in->flags & FUSE_MAX_PAGES ? front->machine.pages_max : PLAIN_PAGES;
    const bool offers[FUSE_FEATURES] = {
        [FUSE_FEATURE_READDIRPLUS] = in->flags & FUSE_DO_READDIRPLUS,
        [FUSE_FEATURE_PARALLEL_WRITES] = in->minor >= MINOR_PARALLEL_WRITES,
        [FUSE_FEATURE_LARGE_REQUESTS] = pages > PLAIN_PAGES,
        [FUSE_FEATURE_EPOCH] = in->minor >= MINOR_EPOCH,
        [FUSE_FEATURE_QUEUES] = (flags2 & FUSE_OVER_IO_URING) && front->machine.queue_count > 0,
        [FUSE_FEATURE_PINS] = in->minor >= MINOR_PRUNE,
        [FUSE_FEATURE_SYNCFS] = in->minor >= MINOR_SYNCFS && (flags2 & FUSE_HAS_SYNCFS),
    };
    struct fuse_features features = {0};
    for (enum fuse_feature feature = 0; feature < FUSE_FEATURES; feature++)
        features.offered |= offers[feature] ? fuse_feature_bit(feature) : 0;
    features.used = features.offered & (front->options.switched ^ ~FUSE_FEATURES_ON_REQUEST);
    if (client_options_of(front->client)->believe_ns) /* D4 in inodes.c */
        features.used &= ~fuse_feature_bit(FUSE_FEATURE_PINS);
    const bool large = fuse_features_use(&features, FUSE_FEATURE_LARGE_REQUESTS);
    features.io_bytes = MIN(pages, (uint32_t)(large ? FUSE_PAGES_MAX : PLAIN_PAGES)) * PAGE_BYTES;
    return features;
}

/* AUTO_INVAL_DATA: before a read of pages, the kernel asks for attributes that are too old. So it
 * reads no pages while we are stopped, when others may change the file. With EXPLICIT_INVAL_DATA it
 * would, and programs would get old bytes.
 * No ATOMIC_O_TRUNC: with it, Linux keeps neither writers nor writebacks out while an open
 * truncates. It also sets its size to 0 later, whatever was written by then (fuse_do_setattr). */
static uint32_t flags_wanted(const struct fuse_features *features)
{
    return FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS | FUSE_EXPORT_SUPPORT |
           FUSE_BIG_WRITES | FUSE_AUTO_INVAL_DATA | FUSE_ASYNC_DIO | FUSE_PARALLEL_DIROPS |
           FUSE_MAX_PAGES | FUSE_CACHE_SYMLINKS | FUSE_HANDLE_KILLPRIV_V2 | FUSE_INIT_EXT |
           FUSE_DONT_MASK | FUSE_POSIX_ACL | FUSE_SETXATTR_EXT |
           (fuse_features_use(features, FUSE_FEATURE_READDIRPLUS) ? FUSE_DO_READDIRPLUS : 0);
}

static uint32_t flags2_wanted(const struct fuse_front *front, const struct fuse_features *features)
{
    return FUSE_HAS_EXPIRE_ONLY | FUSE_DIRECT_IO_ALLOW_MMAP | FUSE_SECURITY_CTX |
           (front->options.idmap ? FUSE_ALLOW_IDMAP : 0) |
           (fuse_features_use(features, FUSE_FEATURE_SYNCFS) ? FUSE_HAS_SYNCFS : 0) |
           (fuse_features_use(features, FUSE_FEATURE_QUEUES) ? FUSE_OVER_IO_URING : 0);
}

int fuse_op_init(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct fuse_init_in in;
    uint32_t flags2 = 0;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0 && (in.flags & FUSE_INIT_EXT))
        result = fuse_take(request, &flags2, sizeof flags2);
    if (result < 0)
        return result;
    if (in.major < FUSE_MAJOR || (in.major == FUSE_MAJOR && in.minor < FUSE_MINOR_MIN)) {
        log_error("fuse-init", "kernel=%u.%u needed=%u.%u effect=\"not mounted\"", in.major,
                  in.minor, FUSE_MAJOR, FUSE_MINOR_MIN);
        front->result = -EPROTO;
        return -EPROTO;
    }
    const struct fuse_features features = features_choose(front, &in, flags2);
    const uint32_t wanted = flags_wanted(&features);
    struct fuse_init_out out = {
        .major = FUSE_MAJOR,
        .minor = FUSE_MINOR,
        .max_readahead = in.max_readahead,
        .flags = in.major == FUSE_MAJOR ? in.flags & wanted : 0, /* a newer major asks again */
        .max_background = FUSE_BACKGROUND_MAX,
        .congestion_threshold = FUSE_BACKGROUND_MAX / 4 * 3,
        .max_write = features.io_bytes,
        .time_gran = 1,
        .max_pages = (uint16_t)(features.io_bytes / PAGE_BYTES),
        .flags2 = flags2 & flags2_wanted(front, &features),
    };
    struct keep_memory *memory = front->options.keep->memory;
    memory->features = features;
    memory->direct_maps = out.flags2 & FUSE_DIRECT_IO_ALLOW_MMAP;
    memory->short_setxattr = !(out.flags & FUSE_SETXATTR_EXT);
    memory->expires = (out.flags2 & FUSE_HAS_EXPIRE_ONLY) != 0;
    result = fuse_reply(request, &out, sizeof out);
    bool answered_before = request->again && result == -ENOENT;
    if ((result < 0 && !answered_before) || in.major != FUSE_MAJOR)
        return result;
    memory->started = true;
    front->features = features;
    front->direct_maps = memory->direct_maps;
    front->expires = memory->expires;
    front->started = true;
    fuse_pins_start(front);
    waitq_wake_all(&front->idle);
    log_info("fuse-init", "mountpoint=%s kernel=%u.%u flags=%x refused=%x",
             front->options.mountpoint, in.major, in.minor, out.flags, wanted & ~in.flags);
    return 0;
}
