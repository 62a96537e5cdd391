/* SPDX-License-Identifier: MIT */
#include "session/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "env/small_file.h"
#include "session/text.h"

int text_file_write_like(const char *path, const char *text, const struct stat *like)
{
    const char *part = text_format("%s.part", path);
    (void)unlink(part);
    int fd = open(part, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    size_t bytes = strlen(text);
    errno = ENOSPC; /* of a short write */
    bool done = write(fd, text, bytes) == (ssize_t)bytes &&
                ((like->st_uid == (uid_t)-1 && like->st_gid == (gid_t)-1) ||
                 fchown(fd, like->st_uid, like->st_gid) == 0) &&
                fchmod(fd, like->st_mode & 0777) == 0 && fsync(fd) == 0;
    int result = done ? 0 : -errno;
    close(fd);
    if (result == 0 && rename(part, path) < 0)
        result = -errno;
    if (result == 0)
        result = small_file_sync_name(path);
    if (result < 0)
        (void)unlink(part);
    return result;
}

int text_file_write(const char *path, const char *text, uint32_t mode)
{
    const struct stat like = {.st_mode = mode, .st_uid = (uid_t)-1, .st_gid = (gid_t)-1};
    return text_file_write_like(path, text, &like);
}
