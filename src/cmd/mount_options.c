/* SPDX-License-Identifier: MIT */
#include "cmd/command.h"
#include "cmd/mount_options.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/mount.h>
#include <unistd.h>

#include "cmd/report.h"
#include "client/client.h"

enum { CHANNELS_MAX = 16, SHARED_DIVISOR = 16 };
#define CTO_NS            NS_PER_S
#define LAZY_NS           (30 * NS_PER_S)
#define CACHE_MIN_BYTES   (16ull << 20)
#define CACHE_USUAL_BYTES (10ull << 30)
#define CACHE_MAX_BYTES   (4ull << 40)

enum kind {
    IGNORED = 0, /* said to mount(8) or systemd, not to us; or without effect here */
    FLAGS,
    REMOUNT,
    SLOPPY,
    INODE32,
    OWN_CORE,
    PRIVATE,
    PUBLIC,
    IDMAP,
    HARD,
    NO_DELEGATE,
    NO_TIMES,
    IO_TIMEOUT,
    COHERENCE,
    CHANNELS,
    LOG,
    KEY,
    ROOT,
    METRICS,
    SHARED_CACHE,
    CACHE_DIR,
    CACHE_SIZE,
};

/* Those who mount for users cannot be trusted with more. */
#define SECURE (MS_NOEXEC | MS_NOSUID | MS_NODEV)

static const struct {
    const char *name;
    enum kind kind;
    bool has_value;
    unsigned long set; /* of mount(2) */
    unsigned long clear;
} rows[] = {
    {"ro", FLAGS, .set = MS_RDONLY},
    {"rw", FLAGS, .clear = MS_RDONLY},
    {"exec", FLAGS, .clear = MS_NOEXEC},
    {"noexec", FLAGS, .set = MS_NOEXEC},
    {"suid", FLAGS, .clear = MS_NOSUID},
    {"nosuid", FLAGS, .set = MS_NOSUID},
    {"dev", FLAGS, .clear = MS_NODEV},
    {"nodev", FLAGS, .set = MS_NODEV},
    {"sync", FLAGS, .set = MS_SYNCHRONOUS},
    {"async", FLAGS, .clear = MS_SYNCHRONOUS},
    {"user", FLAGS, .set = SECURE},
    {"users", FLAGS, .set = SECURE},
    {"owner", FLAGS, .set = MS_NOSUID | MS_NODEV},
    {"group", FLAGS, .set = MS_NOSUID | MS_NODEV},
    {.name = "nouser"},
    {.name = "nousers"},
    {.name = "noowner"},
    {.name = "nogroup"},
    /* The kernel reads from its pages without a word, so there is no strictatime: it means
     * relatime. */
    {"noatime", FLAGS, .set = MS_NOATIME, .clear = MS_RELATIME},
    {"atime", FLAGS, .clear = MS_NOATIME},
    {"nodiratime", FLAGS, .set = MS_NODIRATIME},
    {"diratime", FLAGS, .clear = MS_NODIRATIME},
    {"relatime", FLAGS, .set = MS_RELATIME, .clear = MS_NOATIME},
    {"norelatime", FLAGS, .clear = MS_RELATIME},
    {.name = "strictatime"},
    {.name = "nostrictatime"},
    {.name = "lazytime"},
    {.name = "nolazytime"},
    {.name = "silent"},
    {.name = "loud"},
    {.name = "defaults"},
    {.name = "auto"},
    {.name = "noauto"},
    {.name = "nofail"},
    {.name = "_netdev"},
    {"comment", IGNORED, .has_value = true},
    {.name =
         "default_permissions"}, /* as the next: the kernel shows them, mount -o remount repeats */
    {.name = "user_id", .has_value = true},
    {.name = "group_id", .has_value = true},
    {.name = "max_read", .has_value = true},
    {"remount", .kind = REMOUNT},
    {"sloppy", .kind = SLOPPY},
    {"inode32", .kind = INODE32},
    {"own_core", .kind = OWN_CORE},
    {"private", .kind = PRIVATE},
    {"no_allow_other", .kind = PRIVATE}, /* mount(8) keeps "private" for itself */
    {"allow_other", .kind = PUBLIC},
    {"idmap", .kind = IDMAP},
    {"hard", .kind = HARD},
    {"nodelegate", .kind = NO_DELEGATE},
    {"notimes", NO_TIMES, .set = MS_NOATIME, .clear = MS_RELATIME},
    {"io_timeout", IO_TIMEOUT, .has_value = true},
    {"coherence", COHERENCE, .has_value = true},
    {"channels", CHANNELS, .has_value = true},
    {"shared_cache", SHARED_CACHE, .has_value = true},
    {"cache_dir", CACHE_DIR, .has_value = true},
    {"cache_size", CACHE_SIZE, .has_value = true},
    {"log", LOG, .has_value = true},
    {"key", KEY, .has_value = true},
    {"root", ROOT, .has_value = true},
    {"metrics", METRICS, .has_value = true},
};

/* "strong", "cto", "lazy", "lazy:30s" */
static bool parse_coherence(const char *text, uint64_t *ret_believe_ns)
{
    *ret_believe_ns = strcmp(text, "cto") == 0 ? CTO_NS : LAZY_NS;
    if (strcmp(text, "strong") == 0)
        *ret_believe_ns = 0;
    else if (strncmp(text, "lazy:", 5) == 0)
        return command_parse_time(text + 5, ret_believe_ns) && *ret_believe_ns > 0;
    return *ret_believe_ns == 0 || strcmp(text, "cto") == 0 || strcmp(text, "lazy") == 0;
}

static bool take(struct mount_options *options, enum kind kind, const char *value)
{
    switch (kind) {
    case IGNORED:
    case FLAGS:
        return true;
    case REMOUNT:
        options->remount = true;
        return true;
    case SLOPPY:
        options->sloppy = true;
        return true;
    case INODE32:
        options->inode32 = true;
        return true;
    case OWN_CORE:
        options->own_core = true;
        return true;
    case PRIVATE:
        options->private_mount = true;
        return true;
    case PUBLIC:
        options->private_mount = false;
        return true;
    case IDMAP:
        options->idmap = true;
        return true;
    case NO_DELEGATE:
        options->no_delegate = true;
        return true;
    case HARD:
        options->hard = true;
        return true;
    case NO_TIMES:
        options->no_times = true;
        return true;
    case IO_TIMEOUT:
        return command_parse_time(value, &options->io_timeout_ns) && options->io_timeout_ns > 0;
    case COHERENCE:
        return parse_coherence(value, &options->believe_ns);
    case CHANNELS:
        options->channels = (uint32_t)strtoul(value, NULL, 10);
        return options->channels >= 1 && options->channels <= CHANNELS_MAX;
    case SHARED_CACHE:
        options->share_bytes = 0;
        return strcmp(value, "off") == 0 || (command_parse_size(value, &options->share_bytes) &&
                                             options->share_bytes >= 2 * MIB);
    case CACHE_DIR:
        options->cache_dir = report_text("%s", value);
        return true;
    case CACHE_SIZE:
        return command_parse_size(value, &options->cache_bytes) &&
               options->cache_bytes >= CACHE_MIN_BYTES && options->cache_bytes <= CACHE_MAX_BYTES;
    case LOG:
        options->log_path = report_text("%s", value);
        return true;
    case KEY:
        options->key_path = report_text("%s", value);
        return true;
    case ROOT:
        options->root = report_text("%s", value);
        return true;
    case METRICS:
        return monitor_place_parse(value, &options->metrics);
    default:
        return false;
    }
}

/* "NAME" or "noNAME" of a feature of FUSE. False: it is none. */
static bool take_feature(struct mount_options *options, const char *text)
{
    const bool wanted = strncmp(text, "no", 2) != 0;
    for (enum fuse_feature feature = 0; feature < FUSE_FEATURES; feature++) {
        const uint32_t bit = fuse_feature_bit(feature);
        if (strcmp(wanted ? text : text + 2, fuse_feature_name(feature)) != 0)
            continue;
        const bool by_default = !(FUSE_FEATURES_ON_REQUEST & bit);
        options->switched = (options->switched & ~bit) | (wanted != by_default ? bit : 0);
        return true;
    }
    return false;
}

static bool is_path(enum kind kind)
{
    return kind == CACHE_DIR || kind == LOG || kind == KEY || kind == ROOT;
}

/* One option out of the list; it may be changed. */
static const char *parse_one(struct mount_options *options, char *text)
{
    char *value = strchr(text, '=');
    if (value)
        *value++ = '\0';
    if (strncasecmp(text, "x-", 2) == 0 || text[0] == '\0')
        return NULL;
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (strcmp(rows[i].name, text) != 0)
            continue;
        if (rows[i].has_value && !value)
            return report_text("option '%s' needs a value", text);
        if (value && !rows[i].has_value && rows[i].kind > FLAGS) /* mount(8) says user=NAME */
            return report_text("option '%s' takes no value", text);
        if (value && value[0] != '/' && is_path(rows[i].kind))
            return report_text("option '%s' needs a path that begins with /", text);
        if (!take(options, rows[i].kind, value))
            return report_text("option '%s' cannot be '%s'", text, value);
        options->flags = (options->flags & ~rows[i].clear) | rows[i].set;
        return NULL;
    }
    if (take_feature(options, text))
        return value ? report_text("option '%s' takes no value", text) : NULL;
    return options->sloppy ? NULL : report_text("unknown option '%s'", text);
}

int mount_options_parse(const char *list, struct mount_options *ret_options, const char **ret_why)
{
    struct mount_options options = {
        .flags = MS_NOSUID | MS_NODEV,
        .share_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize() / SHARED_DIVISOR,
    };
    for (const char *at = list; at && *at;) {
        size_t bytes = strcspn(at, ",");
        char text[256];
        if (bytes >= sizeof text) {
            *ret_why = "an option is too long";
            return -EINVAL;
        }
        memcpy(text, at, bytes);
        text[bytes] = '\0';
        const char *why = parse_one(&options, text);
        if (why) {
            *ret_why = why;
            return -EINVAL;
        }
        at += bytes + (at[bytes] == ',');
    }
    if (options.cache_bytes && !options.cache_dir) {
        *ret_why = "option 'cache_size' needs 'cache_dir'";
        return -EINVAL;
    }
    options.cache_bytes = options.cache_bytes ? options.cache_bytes : CACHE_USUAL_BYTES;
    *ret_options = options;
    return 0;
}
