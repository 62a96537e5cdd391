/* SPDX-License-Identifier: MIT */
/* cfs_connect: its options, who the program is, and the way to a session. */
#include "lib/lib_internal.h"

#include <lib/version.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "env/small_file.h"
#include "lib/lanes.h"
#include "session/demo_dir.h"
#include "session/keys.h"
#include "session/peers.h"
#include "session/session.h"
#include "session/text.h"

/* Programs that were built with the first release give this size. */
enum { OPTIONS_BYTES_MIN = 80, OPTIONS_BYTES_MAX = 4096, CONNECT_TIMEOUT_MS = 10000 };
enum { STALE_MS = 1000, FLAGS = CFS_AS_USER | CFS_NOATIME | CFS_NOTIMES | CFS_STALE };
static_assert(offsetof(struct cfs_options, log_context) + sizeof(void *) == OPTIONS_BYTES_MIN,
              "the ABI");
static_assert(sizeof(struct cfs_stat) == 160 && sizeof(struct cfs_statfs) == 64, "the ABI");
static_assert(sizeof(struct cfs_dirent) == 424 && sizeof(struct cfs_lock) == 24, "the ABI");
static_assert(sizeof(struct cfs_request) == 80 && sizeof(struct cfs_completion) == 32, "the ABI");

static thread_local char last_why[LIB_WHY_BYTES];

const char *cfs_version(void)
{
    return CLAUDEFS_VERSION;
}

int lib_refuse(int error, const char *why)
{
    (void)snprintf(last_why, sizeof last_why, "%s", why); /* cut if too long */
    return error;
}

const char *cfs_connect_error(void)
{
    return last_why;
}

/* ---- on the connection's thread -------------------------------------------------------------- */

static int printf_like(3, 4) explain(struct cfs *fs, int error, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(fs->why, sizeof fs->why, format, args); /* cut if too long */
    va_end(args);
    return error;
}

static void log_line(void *context, enum log_level level, const char *line)
{
    /* The numbers of <syslog.h>, whose names are those of our levels. */
    static const int priorities[] = {
        [LOG_ERROR] = 3, [LOG_WARN] = 4, [LOG_INFO] = 6, [LOG_DEBUG] = 7};
    const struct cfs_options *options = context;
    if (options->log)
        options->log(options->log_context, priorities[level], line);
}

static bool is_dir(const char *cluster)
{
    return cluster[0] == '/' || cluster[0] == '.';
}

void lib_thread_adopt(struct cfs *fs, const char *name)
{
    (void)pthread_setname_np(pthread_self(), name); /* for people only */
    log_set_sink(log_line, &fs->options);
    keys_choose(fs->options.key);
}

int lib_find_cluster(struct cfs *fs, struct session_seeds *ret_seeds)
{
    const char *addresses = fs->cluster, *why = NULL;
    bool is_server = false;
    lib_thread_adopt(fs, "claudefs");
    if (!fs->cluster || is_dir(fs->cluster)) {
        struct demo demo = {0};
        int result = session_locate(fs->cluster, &demo, &addresses, &why);
        if (result == -ENOENT && !fs->cluster)
            return explain(fs, result,
                           "no cluster is named, and this user has none: give HOST:PORT of a "
                           "server, or try one out: claudefs demo up");
        if (result == -ENOENT)
            return explain(fs, result,
                           "%s is not the directory of a demo or a server: give HOST:PORT of a "
                           "server",
                           fs->cluster);
        if (result < 0)
            return explain(fs, result, "cannot read the description of the cluster in %s: %s",
                           fs->cluster ? fs->cluster : "this user's directory",
                           why ? why : error_text(result));
        is_server = demo.node_count == 0;
    }
    if (session_parse_seeds(addresses, ret_seeds, &why) < 0)
        return explain(fs, -EINVAL, "no servers are at %.200s: %s; " SESSION_SEEDS_FIX, addresses,
                       why);
    if (is_server)
        peers_of_server(fs->cluster, ret_seeds);
    return 0;
}

/* umask(2) cannot read it without changing it for a moment, which other threads would see. */
static uint32_t umask_of_process(void)
{
    return (uint32_t)small_file_field("/proc/self/status", "Umask:", 8, 022);
}

static void take_user(struct cfs *fs)
{
    const struct cfs_options *options = &fs->options;
    fs->cred = (struct client_cred){.uid = options->uid,
                                    .gid = options->gid,
                                    .groups = fs->groups,
                                    .group_count = (uint32_t)options->group_count,
                                    .umask = fs->umask_set ? fs->cred.umask : umask_of_process()};
    if (options->flags & CFS_AS_USER)
        return;
    gid_t *groups = mem_alloc(NGROUPS_MAX * sizeof *groups);
    const int count = getgroups(NGROUPS_MAX, groups);
    fs->cred.uid = geteuid();
    fs->cred.gid = getegid();
    fs->cred.groups = fs->own_groups;
    fs->cred.group_count = count < 0 ? 0 : MIN((uint32_t)count, (uint32_t)META_GROUPS_MAX);
    memcpy(fs->own_groups, groups, fs->cred.group_count * sizeof *groups);
    mem_free(groups);
}

struct client_cred lib_looker(const struct cfs *fs, bool stale)
{
    struct client_cred cred = fs->cred;
    if (stale || (fs->options.flags & CFS_STALE))
        cred.stale_ns = fs->options.stale_ms * NS_PER_MS;
    return cred;
}

static const char *name_of(const struct cfs *fs)
{
    char host[HOST_NAME_MAX + 1] = "";
    (void)gethostname(host, sizeof host - 1); /* an unknown host has no name */
    return fs->options.name
               ? fs->options.name
               : text_format("%s:%s[%u]", host, program_invocation_short_name, env_pid());
}

int lib_begin_session(struct cfs *fs, const struct session_seeds *seeds)
{
    const struct cfs_options *options = &fs->options;
    const struct client_options client_options = {
        .io_timeout_ns = options->io_timeout_ms * NS_PER_MS,
        .believe_ns = options->flags & CFS_STALE ? options->stale_ms * NS_PER_MS : 0,
        .noatime = options->flags & (CFS_NOATIME | CFS_NOTIMES),
        .no_times = options->flags & CFS_NOTIMES,
    };
    const uint32_t ms =
        options->connect_timeout_ms ? options->connect_timeout_ms : CONNECT_TIMEOUT_MS;
    struct wire_attr root;
    take_user(fs);
    int result = session_client(seeds, name_of(fs), ms * NS_PER_MS, &client_options, &fs->client);
    if (result < 0 && session_lacks_key(result))
        return explain(fs, result == -EKEYREJECTED ? result : -ENOKEY,
                       "cannot reach the cluster at %.200s: %s; %s", seeds->text,
                       session_why(result), keys_advice());
    if (result == -EMFILE || result == -ENFILE)
        return explain(fs, result, "cannot connect: %s; close some, or raise ulimit -n",
                       error_text(result));
    if (result < 0)
        return explain(fs, result == -ERR_TIMED_OUT ? -ETIMEDOUT : result,
                       "cannot reach the cluster at %.200s: %s; is it running? claudefs status",
                       seeds->text, session_why(result));
    if (!options->root)
        return 0;
    result = client_find(fs->client, &fs->cred, options->root, true, &root);
    if (result == 0 && !S_ISDIR(root.mode))
        result = -ENOTDIR;
    if (result < 0) {
        client_leave(fs->client);
        return explain(fs, result, "cannot begin at %.200s in the cluster: %s", options->root,
                       error_text(result));
    }
    client_set_root(fs->client, root.ino);
    return 0;
}

/* ---- in the program -------------------------------------------------------------------------- */

/* A program of an earlier release has fewer fields, and one of a later release has more. */
static int options_read(const struct cfs_options *given, struct cfs_options *ret_options)
{
    struct cfs_options options = {0};
    if (given && (given->size < OPTIONS_BYTES_MIN || given->size > OPTIONS_BYTES_MAX))
        return lib_refuse(-EINVAL, "set options.size to sizeof(struct cfs_options)");
    for (size_t i = offsetof(struct cfs_options, reserved); given && i < given->size; i++) {
        if (((const uint8_t *)given)[i] != 0)
            return lib_refuse(-E2BIG, "the program sets an option that this release of the "
                                      "library does not have: install a newer one");
    }
    if (given)
        memcpy(&options, given, MIN((size_t)given->size, sizeof options));
    if (options.flags & ~(uint32_t)FLAGS)
        return lib_refuse(-EINVAL, "options.flags has a bit that this release does not know");
    if (!(options.flags & CFS_AS_USER) && (options.uid || options.gid || options.group_count))
        return lib_refuse(-EINVAL, "uid, gid and groups count only with the flag CFS_AS_USER");
    if (options.group_count > META_GROUPS_MAX || (options.group_count && !options.groups))
        return lib_refuse(-EINVAL, "options.groups must point to group_count groups, 32 at most");
    options.stale_ms = options.stale_ms ? options.stale_ms : STALE_MS;
    *ret_options = options;
    return 0;
}

/* Room for the texts of a connection, behind it. */
struct texts {
    char cluster[LIB_PATH_BYTES];
    char key[LIB_PATH_BYTES];
    char root[LIB_PATH_BYTES];
    char name[LIB_PATH_BYTES];
};

/* Make *text point to a copy. A file's path becomes absolute: a child may be elsewhere. */
static int text_keep(const char **text, bool is_file, char room[LIB_PATH_BYTES])
{
    size_t at = 0;
    if (!*text)
        return 0;
    if (is_file && (*text)[0] != '/' && getcwd(room, LIB_PATH_BYTES - 1)) {
        at = strlen(room);
        room[at++] = '/';
    }
    const size_t bytes = strnlen(*text, LIB_PATH_BYTES) + 1;
    if (at + bytes > LIB_PATH_BYTES)
        return lib_refuse(-ENAMETOOLONG, "the cluster, key, root or name has 4096 bytes or more");
    memcpy(room + at, *text, bytes);
    *text = room;
    return 0;
}

static int settings_take(struct cfs *fs, const char *cluster, const struct cfs_options *given)
{
    struct texts *texts = (struct texts *)(fs + 1);
    struct cfs_options *options = &fs->options;
    fs->cluster = cluster;
    int result = options_read(given, options);
    if (result == 0)
        result = text_keep(&fs->cluster, cluster && is_dir(cluster), texts->cluster);
    if (result == 0)
        result = text_keep(&options->key, true, texts->key);
    if (result == 0)
        result = text_keep(&options->root, false, texts->root);
    if (result == 0)
        result = text_keep(&options->name, false, texts->name);
    if (result == 0 && options->group_count > 0)
        memcpy(fs->groups, options->groups, options->group_count * sizeof fs->groups[0]);
    options->groups = fs->groups;
    return result;
}

int cfs_connect(const char *cluster, const struct cfs_options *options, struct cfs **ret_fs)
{
    if (!ret_fs)
        return lib_refuse(-EINVAL, "ret_fs is NULL");
    struct cfs *fs = calloc(1, sizeof *fs + sizeof(struct texts));
    if (!fs)
        return lib_refuse(-ENOMEM, "the process is out of memory");
    int result = settings_take(fs, cluster, options);
    if (result == 0)
        result = lib_start(fs);
    if (result == 0)
        *ret_fs = fs;
    else
        free(fs);
    return (int)lib_errno(result);
}

int cfs_disconnect(struct cfs *fs)
{
    bool ended = false;
    int state;
    if (!fs)
        return -EINVAL;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    int result = lib_stop(fs, &ended);
    if (ended)
        free(fs);
    pthread_setcancelstate(state, &state);
    return (int)lib_errno(result);
}

static int64_t serve_umask(struct cfs *fs, struct lib_call *call)
{
    const uint32_t before = fs->cred.umask;
    fs->cred.umask = call->mode & 0777;
    fs->umask_set = true;
    return before;
}

int cfs_umask(struct cfs *fs, uint32_t mask)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = serve_umask, .mode = mask});
}
