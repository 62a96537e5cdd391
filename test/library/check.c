/* SPDX-License-Identifier: MIT */
/* usage: library_check CLUSTER MOUNT SCRATCH CASE
 *
 * One case against a running cluster and its mount. It prints nothing unless it fails. */
#include "check.h"

#include <sys/wait.h>

struct cfs *fs;
const char *cluster;
const char *root;
const char *scratch;

void check_equal(int64_t got, int64_t wanted, const char *text, const char *file, int line)
{
    if (got == wanted)
        return;
    fprintf(stderr, "%s:%d: %s is %lld, not %lld (errno: %s; connect: %s)\n", file, line, text,
            (long long)got, (long long)wanted, strerror(errno), cfs_connect_error());
    _exit(1);
}

int check_good(int64_t got, const char *text, const char *file, int line)
{
    check_equal(got < 0 ? got : 0, 0, text, file, line);
    return (int)got;
}

struct cfs *connect_with(struct cfs_options options)
{
    struct cfs *made;
    options.size = sizeof options;
    options.root = root;
    options.connect_timeout_ms = 60000;
    OK(cfs_connect(cluster, &options, &made));
    return made;
}

void fill(void *data, size_t bytes, uint64_t seed)
{
    for (size_t i = 0; i < bytes; i++)
        ((uint8_t *)data)[i] = (uint8_t)(((seed << 32) + i + 1) * 0x9e3779b97f4a7c15ull >> 56);
}

void put_file(const char *path, const char *text, uint32_t mode)
{
    int fd = OK(cfs_open(fs, path, O_WRONLY | O_CREAT | O_TRUNC, 0600));
    IS(cfs_write(fs, fd, text, strlen(text)), strlen(text));
    OK(cfs_fchmod(fs, fd, mode));
    OK(cfs_close(fs, fd));
}

void reap_child(pid_t pid)
{
    int status;
    IS(waitpid(pid, &status, 0), pid);
    IS(status, 0);
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } cases[] = {
        {"paths", case_paths},       {"files", case_files},         {"attributes", case_attributes},
        {"listing", case_listing},   {"arguments", case_arguments}, {"ring", case_ring},
        {"threads", case_threads},   {"growth", case_growth},       {"mapped", case_mapped},
        {"locks", case_locks},       {"users", case_users},         {"failure", case_failure},
        {"guest", case_guest},       {"fork", case_fork},           {"exit", case_exit},
        {"lanes", case_lanes},       {"extremes", case_extremes},   {"privileges", case_privileges},
        {"search", case_search},     {"first", case_first},         {"ends", case_ends},
        {"symlinks", case_symlinks}, {"large", case_large},
    };
    char name[64];
    size_t index = 0;
    IS(argc, 5);
    while (index < COUNT(cases) && strcmp(cases[index].name, argv[4]) != 0)
        index++;
    TRUE(index < COUNT(cases));
    cluster = argv[1];
    scratch = argv[3];
    (void)snprintf(name, sizeof name, "%s-%d", argv[4], getpid());
    root = name;
    closefrom(3);
    umask(022);
    OK(chdir(argv[2]));
    OK(mkdir(name, 0755));
    OK(chdir(name));
    if (cases[index].run != case_first)
        fs = connect_with((struct cfs_options){0});
    cases[index].run();
    if (fs)
        OK(cfs_disconnect(fs));
    return 0;
}
