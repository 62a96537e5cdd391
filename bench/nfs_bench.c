/* SPDX-License-Identifier: MIT */
/* One cell of `./dev bench nfs`, by system calls or by libnfs. nfs.py makes the table.
 *
 *     nfs_bench DIRECTORY ROW COUNT
 *     nfs_bench nfs://HOST/EXPORT/DIRECTORY?version=N ROW COUNT
 *
 * read: COUNT MiB of the file "large", by one call each. Each MiB begins with its number.
 * create: COUNT new files of 3 KiB, each written and closed. create-fsync: with fsync, too.
 * list: the directory "many" with the size of each name. It must have COUNT files.
 *
 * One call is under way at a time. It prints the nanoseconds that the row took. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

#include <nfsc/libnfs.h> /* needs sys/time.h */

#include "clock.h"

enum {
    SMALL_BYTES = 3072, /* by NFS 4, libnfs 4.0.0 cannot encode a write of 4 KiB */
    MIB_BYTES = 1 << 20,
    NAME_BYTES = 32,
};

static struct nfs_context *nfs; /* NULL: system calls, in the current directory */
static char buffer[MIB_BYTES];

static void need(bool holds, const char *what)
{
    if (holds)
        return;
    const char *why = nfs ? nfs_get_error(nfs) : strerror(errno);
    fprintf(stderr, "nfs_bench: cannot %s: %s\n", what, why ? why : "the result is wrong");
    exit(1);
}

static void read_large(uint64_t count)
{
    struct nfsfh *file = NULL;
    int fd = nfs ? nfs_open(nfs, "/large", O_RDONLY, &file) : open("large", O_RDONLY);
    need(fd >= 0, "open the large file");
    for (uint64_t i = 0; i < count; i++) {
        ssize_t got = nfs ? nfs_pread(nfs, file, i * MIB_BYTES, MIB_BYTES, buffer)
                          : pread(fd, buffer, MIB_BYTES, (off_t)(i * MIB_BYTES));
        need(got == MIB_BYTES && memcmp(buffer, &i, sizeof(i)) == 0, "read what was written");
    }
    need((nfs ? nfs_close(nfs, file) : close(fd)) == 0, "close the large file");
}

static void create_small(uint64_t count, bool syncs)
{
    for (uint64_t i = 0; i < count; i++) {
        char path[NAME_BYTES];
        struct nfsfh *file = NULL;
        snprintf(path, sizeof(path), "/%d-%llu", getpid(), (unsigned long long)i);
        int fd = nfs ? nfs_create(nfs, path, O_WRONLY, 0644, &file) : creat(path + 1, 0644);
        need(fd >= 0, "create a file");
        ssize_t written =
            nfs ? nfs_pwrite(nfs, file, 0, SMALL_BYTES, buffer) : write(fd, buffer, SMALL_BYTES);
        need(written == SMALL_BYTES, "write a file");
        need(!syncs || (nfs ? nfs_fsync(nfs, file) : fsync(fd)) == 0, "sync a file");
        need((nfs ? nfs_close(nfs, file) : close(fd)) == 0, "close a file");
    }
}

static uint64_t count_by_libnfs(void)
{
    struct nfsdir *dir;
    uint64_t files = 0;
    need(nfs_opendir(nfs, "/many", &dir) == 0, "list the directory");
    for (const struct nfsdirent *entry; (entry = nfs_readdir(nfs, dir));)
        files += S_ISREG(entry->mode) && entry->size == 1;
    nfs_closedir(nfs, dir);
    return files;
}

static uint64_t count_by_calls(void)
{
    uint64_t files = 0;
    DIR *dir = opendir("many");
    need(dir != NULL, "list the directory");
    for (const struct dirent *entry; (entry = readdir(dir));) {
        struct stat attr;
        need(fstatat(dirfd(dir), entry->d_name, &attr, AT_SYMLINK_NOFOLLOW) == 0, "stat a name");
        files += S_ISREG(attr.st_mode) && attr.st_size == 1;
    }
    closedir(dir);
    return files;
}

static void enter(const char *place)
{
    if (strncmp(place, "nfs://", strlen("nfs://")) != 0) {
        need(chdir(place) == 0, "enter the directory");
        return;
    }
    nfs = nfs_init_context();
    need(nfs != NULL, "start libnfs");
    struct nfs_url *url = nfs_parse_url_dir(nfs, place);
    need(url && nfs_mount(nfs, url->server, url->path) == 0, "mount");
    nfs_destroy_url(url);
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: nfs_bench DIRECTORY|URL read|create|create-fsync|list COUNT\n");
        return 64;
    }
    uint64_t count = strtoull(argv[3], NULL, 10);
    enter(argv[1]);
    uint64_t begin_ns = now_ns();
    if (strcmp(argv[2], "read") == 0)
        read_large(count);
    else if (strcmp(argv[2], "create") == 0)
        create_small(count, false);
    else if (strcmp(argv[2], "create-fsync") == 0)
        create_small(count, true);
    else
        need((nfs ? count_by_libnfs() : count_by_calls()) == count, "find all files");
    printf("%llu\n", (unsigned long long)(now_ns() - begin_ns));
    return 0;
}
