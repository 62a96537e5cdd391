/* SPDX-License-Identifier: MIT */
/* Paths that commands are given.
 *
 * Problem. Users know their files by where they are mounted: /mnt/cfs/home. The cluster knows them
 * by paths of its own: /home. Commands that change volumes, snapshots or limits speak to the
 * cluster.
 *
 * Way. A path that lies on a mount means what is there. Any other one is the cluster's, and so is
 * cfs:/home. The process of the mount says which cluster it serves, and at which inode its place
 * begins. So this holds for mounts of a part of a cluster, and for bind mounts, too. What is told
 * to the user is named as he named it.
 *
 * Invariant. Only mounts of root and of the caller are believed (mount_hear). Another user's mount
 * could name any inode, and the caller's key would act on that. A path there is an error. */
#include "cmd/files_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/demo_dir.h"
#include "cmd/mount_point.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/volume_setting.h"

enum { PATH_ROOM = 4096 };

const char *file_remote(const char *argument)
{
    if (strncmp(argument, "cfs:", 4) != 0)
        return NULL;
    return argument[4] == '/' ? argument + 4 : report_text("/%s", argument + 4);
}

const char *file_require_remote(const char *argument)
{
    const char *path = file_remote(argument);
    if (!path)
        (void)report_error(EX_USAGE, /* the caller says so by NULL */
                           &(struct report){.what = report_text("not in the cluster: %s", argument),
                                            .fix = "write cfs:/path"});
    return path;
}

const char *file_join(const char *dir, const char *name)
{
    return report_text("%s%s%s", dir, file_ends_with_slash(dir) ? "" : "/", name);
}

const char *file_base(const char *path)
{
    size_t end = strlen(path);
    while (end > 0 && path[end - 1] == '/')
        end--;
    size_t begin = end;
    while (begin > 0 && path[begin - 1] != '/')
        begin--;
    return report_text("%.*s", (int)(end - begin), path + begin);
}

bool file_ends_with_slash(const char *path)
{
    return *path && path[strlen(path) - 1] == '/';
}

/* From the root, with single slashes, none at the end, and no ".". */
static const char *plain(const char *path)
{
    char *out = mem_alloc(strlen(path) + 2); /* lives as long as the program */
    size_t at = 0;
    while (*path) {
        const size_t bytes = strcspn(path, "/");
        if (bytes > 0 && !(bytes == 1 && *path == '.')) {
            out[at++] = '/';
            memcpy(out + at, path, bytes);
            at += bytes;
        }
        path += bytes + (path[bytes] == '/');
    }
    if (at == 0)
        out[at++] = '/';
    out[at] = '\0';
    return out;
}

/* ---- on mounts ------------------------------------------------------------------------------- */

/* The cluster has no working directory, so such a path could mean its root. It may come from an
 * empty variable, or from a mount point without its mount. */
static bool is_from_here(const char *argument)
{
    const char *path = file_join(plain(argument), "");
    return argument[0] != '/' && (strcmp(path, "/") == 0 || strstr(path, "/../"));
}

int file_find_mount(const char *argument, struct file_mount *ret_mount)
{
    struct mount_told told;
    *ret_mount = (struct file_mount){0};
    if (file_remote(argument))
        return EX_OK;
    int result = mount_hear(argument, &told);
    if (result == 0)
        *ret_mount = (struct file_mount){.place = told.place,
                                         .cluster = told.cluster,
                                         .addresses = told.addresses,
                                         .ino = told.ino,
                                         .argument = argument,
                                         .below = told.below};
    if (mount_is_unheard(result))
        return mount_unheard("cannot ask the mount which cluster that is", argument, result);
    if (result < 0 && is_from_here(argument))
        return report_error(
            EX_USAGE,
            &(struct report){.what = *argument ? report_text("%s is on no mount of ClaudeFS",
                                                             report_safe(argument))
                                               : "a path is empty",
                             .effect = "nothing was done",
                             .fix = "write cfs:/PATH, the path in the cluster"});
    return EX_OK;
}

int file_enter_mount(struct file_job *job)
{
    struct file_mount *mount = &job->mount;
    const struct map_view *view = map_client_view(client_map(job->client));
    char text[PATH_ROOM];
    uuid_print(&view->header->cluster, text);
    if (strcmp(text, mount->cluster) != 0)
        return report_error(
            EX_USAGE, &(struct report){
                          .what = "this is a mount of another cluster",
                          .where = mount->place,
                          .effect = "nothing was done",
                          .fix = "leave out --dir and --cluster, or write cfs:/PATH for a path in "
                                 "the cluster that they name"});
    int result = client_path(job->client, &job->cred, mount->ino, text, sizeof text);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){.what = "cannot find out which directory of the cluster is mounted",
                             .where = mount->place,
                             .why = error_text(result),
                             .effect = "nothing was done",
                             .fix = "write cfs:/PATH, the path in the cluster"});
    mount->path = report_text("%s", strcmp(text, "/") == 0 ? "" : text);
    return EX_OK;
}

const char *file_path(const struct file_job *job, const char *argument)
{
    const struct file_mount *mount = &job->mount;
    const char *remote = file_remote(argument);
    struct mount_at at;
    if (mount->place && strcmp(argument, mount->argument) == 0) /* mounts may have changed since */
        return plain(report_text("%s/%s", mount->path, mount->below));
    if (!remote && mount->place && mount_find(argument, &at) == 0 &&
        strcmp(at.place, mount->place) == 0)
        return plain(report_text("%s/%s", mount->path, at.below));
    return plain(remote ? remote : argument);
}

const char *file_first_path(const struct file_job *job)
{
    return file_path(job, job->line->arguments[0]);
}

const char *file_shown(const struct file_job *job, const char *path)
{
    const struct file_mount *mount = &job->mount;
    const size_t bytes = mount->path ? strlen(mount->path) : 0;
    if (!mount->path || strncmp(path, mount->path, bytes) != 0 ||
        (path[bytes] != '/' && path[bytes] != '\0'))
        return path;
    return report_text("%s%s", mount->place,
                       path[bytes + (path[bytes] == '/')] ? path + bytes : "");
}

/* ---- why not --------------------------------------------------------------------------------- */

const char *file_why(struct file_job *job, const char *path, int result)
{
    struct wire_attr attr = {0};
    if (result != -EPERM)
        return error_text(result);
    char *at = mem_alloc(strlen(path) + 1);
    memcpy(at, path, strlen(path) + 1);
    while (*at && client_walk(job->client, &job->cred, at, false, &attr) < 0) {
        char *slash = strrchr(at, '/');
        *(slash ? slash : at) = '\0'; /* it is not there: what about its directory? */
    }
    mem_free(at);
    const struct map_view *view = map_client_view(client_map(job->client));
    const struct map_volume *volume = map_view_volume(view, attr.volume);
    if (volume && volume->retain_s != 0)
        return report_text("the volume is retained: nothing in it changes before %s, whoever asks",
                           volume_date_text(volume->retain_s));
    return attr.flags & ATTR_FIXED ? "chattr has made it immutable, or append-only"
                                   : error_text(result);
}

int file_failed(struct file_job *job, const char *verb, const char *path, int result)
{
    return report_error(report_exit_code(result),
                        &(struct report){.what = report_text("cannot %s %s", verb,
                                                             report_safe(file_shown(job, path))),
                                         .why = file_why(job, path, result)});
}
