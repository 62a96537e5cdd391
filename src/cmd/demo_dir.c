/* SPDX-License-Identifier: MIT */
#include "cmd/demo_dir.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "cmd/process.h"
#include "cmd/report.h"
#include "env/linux.h"

int demo_dir_require_own(const char *path)
{
    struct stat status;
    if (stat(path, &status) == 0 && linux_file_is_own(&status, S_IWGRP | S_IWOTH))
        return 0;
    return report_error(
        EX_NOPERM,
        &(struct report){.what = "will not use this directory",
                         .where = path,
                         .why = "it is not yours, or others can write to it",
                         .effect = "nothing was changed",
                         .fix = "run this as its owner, or name a new directory with --dir; if it "
                                "is yours and holds nothing of others: chmod go-w"});
}

int demo_dir_require(const char *dir, struct demo *ret_demo)
{
    char path[DEMO_PATH_MAX];
    const char *why = NULL;
    int result = demo_dir_resolve(dir, path);
    if (result == 0)
        result = demo_dir_load(path, ret_demo, &why);
    if (result == -ENOENT)
        return report_error(EX_NOINPUT, &(struct report){.what = "no demo cluster here",
                                                         .where = report_text("%s", path),
                                                         .why = "there is no cluster.json",
                                                         .fix = "claudefs demo up, or --dir DIR"});
    if (result < 0)
        return report_error(
            EX_CONFIG,
            &(struct report){.what = "cannot read the demo cluster's description",
                             .where = report_text("%s/cluster.json", path),
                             .why = why ? why : strerror(-result),
                             .effect = "its servers, if any, are left alone",
                             .fix =
                                 "restore the file, or stop the servers and remove the directory"});
    return demo_dir_require_own(path);
}

const char *demo_command(const struct demo *demo, const char *words)
{
    char usual[DEMO_PATH_MAX];
    bool is_usual = demo_dir_resolve(NULL, usual) == 0 && strcmp(usual, demo->dir) == 0;
    return report_text("%s %s%s%s", process_program_name(), words, is_usual ? "" : " --dir ",
                       is_usual ? "" : demo->dir);
}
