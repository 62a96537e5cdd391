/* SPDX-License-Identifier: MIT */
/* claudefs run: become the program, with libclaudefs-preload.so. */
#include "cmd/run.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "cmd/report.h"
#include "format/share.h"
#include <cmd/version.h> /* made by meson.build */

#define LIBRARY "libclaudefs-preload.so"
enum { EXIT_CANNOT_RUN = 126, EXIT_NOT_FOUND = 127 }; /* as of shells */

/* Where it was built, or where it is installed, also if the tree was moved. */
static const char *find_library(void)
{
    static const char *const places[] = {"../preload", "../" CLAUDEFS_LIBDIR "/claudefs"};
    char *self = realpath("/proc/self/exe", NULL), *found = NULL;
    for (size_t i = 0; self && !found && i < ARRAY_COUNT(places); i++)
        found = realpath(
            report_text("%.*s/%s/" LIBRARY, (int)(strrchr(self, '/') - self), self, places[i]),
            NULL);
    const char *path = found ? report_text("%s", found) : CLAUDEFS_PRELOAD_DIR "/" LIBRARY;
    free(self);
    free(found);
    return path;
}

static void note_filters(void)
{
    char status[SHARE_STATUS_BYTES];
    const int fd = open(SHARE_STATUS_PATH, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    const long filters = share_filters(status, read(fd, status, sizeof status));
    close(fd);
    setenv(SHARE_FILTERS_VARIABLE, report_text("%ld", filters), 1);
}

int command_run_program(const struct command_line *line)
{
    const char *library = find_library(), *others = getenv("LD_PRELOAD");
    const bool is_there = access(library, R_OK) == 0;
    if (!is_there || strpbrk(library, ": "))
        return report_error(
            EX_UNAVAILABLE,
            &(struct report){.what = "cannot load " LIBRARY,
                             .where = library,
                             .why = is_there ? "the loader takes no path with a space or a colon"
                                             : strerror(errno),
                             .fix = is_there ? "install ClaudeFS in another directory"
                                             : "install the package claudefs-client"});
    /* Ours comes last: it calls the kernel, so one behind it would not see those calls. */
    if (!others || !strstr(others, library))
        setenv("LD_PRELOAD", others && *others ? report_text("%s:%s", others, library) : library,
               1);
    if (command_flag(line, "stats"))
        setenv("CLAUDEFS_PRELOAD_STATS", "1", 1);
    note_filters();
    execvp(line->arguments[0], line->arguments);
    const int error = errno;
    return report_error(error == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN,
                        &(struct report){.what = "cannot start the program",
                                         .where = report_safe(line->arguments[0]),
                                         .why = strerror(error),
                                         .fix = "check its name, its mode and PATH"});
}
