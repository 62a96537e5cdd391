/* SPDX-License-Identifier: MIT */
#include "env/small_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

size_t small_file_read(const char *path, char *text, size_t room)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const ssize_t got = fd < 0 ? 0 : read(fd, text, room - 1);
    const size_t bytes = got < 0 ? 0 : (size_t)got;
    if (fd >= 0)
        close(fd);
    text[bytes] = '\0';
    return bytes;
}

bool small_file_line(const char *path, char *line, size_t room)
{
    small_file_read(path, line, room);
    line[strcspn(line, "\n")] = '\0';
    return line[0] != '\0';
}

uint64_t small_file_number(const char *path, uint64_t absent)
{
    return small_file_field(path, "", 10, absent);
}

uint64_t small_file_field(const char *path, const char *name, int base, uint64_t absent)
{
    char text[1024], *rest = text, *end;
    const size_t name_bytes = strlen(name);
    small_file_read(path, text, sizeof text);
    for (const char *line; (line = strsep(&rest, "\n"));) {
        if (strncmp(line, name, name_bytes) != 0)
            continue;
        const uint64_t value = strtoull(line + name_bytes, &end, base);
        return end == line + name_bytes ? absent : value;
    }
    return absent;
}

/* /proc may be replaced at any time, so each call asks which number it has for us. By chance that
 * may be ours in another namespace, too. NSpid then has several numbers. That read costs more, and
 * is left out once it has had its answer. A kernel without pid namespaces lacks the row. */
static bool proc_is_ours(void)
{
    static bool was_ours;
    char self[16] = "", text[2048];
    int inner;
    if (readlink("/proc/self", self, sizeof self - 1) < 0 || strtol(self, NULL, 10) != getpid())
        return false;
    if (__atomic_load_n(&was_ours, __ATOMIC_RELAXED))
        return true;
    if (small_file_read("/proc/self/status", text, sizeof text) == 0)
        return false;
    const char *numbers = strstr(text, "\nNSpid:");
    if (numbers && sscanf(numbers, " NSpid: %*d %d", &inner) == 1)
        return false;
    __atomic_store_n(&was_ours, true, __ATOMIC_RELAXED);
    return true;
}

const char *small_file_of_thread(uint32_t thread, const char *name,
                                 char path[SMALL_FILE_THREAD_PATH])
{
    path[0] = '\0';
    if (proc_is_ours())
        snprintf(path, SMALL_FILE_THREAD_PATH, "/proc/%u/%s", thread, name);
    return path;
}

int small_file_sync_name(const char *path)
{
    char parent[PATH_MAX] = ".";
    const char *name = strrchr(path, '/');
    if (name && snprintf(parent, sizeof parent, "%.*s/", (int)(name - path), path) >= PATH_MAX)
        return -ENAMETOOLONG;
    const int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    const int result = fsync(fd) < 0 ? -errno : 0;
    close(fd);
    return result;
}
