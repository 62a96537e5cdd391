/* SPDX-License-Identifier: MIT */
/* Write a file, read it back, and list its directory.
 *
 *     cc hello.c -o hello $(pkg-config --cflags --libs claudefs)
 *     ./hello [CLUSTER]
 *
 * docs/fast.md has the flags for a source tree that is not installed.
 * CLUSTER is HOST:PORT or the directory of a demo. Without it, `claudefs demo up` is enough. */
#include <claudefs.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The library returns -errno. */
static int64_t must(int64_t result, const char *what)
{
    if (result >= 0)
        return result;
    fprintf(stderr, "hello: cannot %s: %s\n", what, strerror((int)-result));
    exit(1);
}

int main(int argc, char **argv)
{
    static const char greeting[] = "hello, cluster\n";
    struct cfs *fs;
    if (cfs_connect(argc > 1 ? argv[1] : NULL, NULL, &fs) < 0) {
        fprintf(stderr, "hello: %s\n", cfs_connect_error());
        return 1;
    }
    int made = cfs_mkdir(fs, "/hello", 0777);
    must(made == -EEXIST ? 0 : made, "make /hello");

    char text[64];
    int fd = (int)must(cfs_open(fs, "/hello/world", O_RDWR | O_CREAT | O_TRUNC, 0666), "open");
    must(cfs_write(fs, fd, greeting, strlen(greeting)), "write");
    must(cfs_fsync(fs, fd), "sync");
    int64_t bytes = must(cfs_pread(fs, fd, text, sizeof text, 0), "read");
    must(cfs_close(fs, fd), "close");
    printf("%.*s", (int)bytes, text);

    struct cfs_dirent entries[32];
    int count, dir = (int)must(cfs_opendir(fs, "/hello"), "open /hello");
    while ((count = (int)must(cfs_readdir(fs, dir, entries, 32), "list")) > 0) {
        for (int i = 0; i < count; i++)
            printf("%s has %llu bytes\n", entries[i].name,
                   (unsigned long long)entries[i].stat.size);
    }
    must(cfs_close(fs, dir), "close /hello");
    return (int)must(cfs_disconnect(fs), "disconnect");
}
