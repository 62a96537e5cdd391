/* SPDX-License-Identifier: MIT */
/* The tool finds its subcommand, and hands over to it. */
#include "cmd/dispatch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/log.h"
#include "cmd/complete.h"
#include "cmd/mount.h"
#include "cmd/report.h"
#include "cmd/upgrade.h"

struct table {
    const struct command *commands;
    size_t count;
};

static void print_overview(const struct table *table, FILE *out)
{
    fprintf(out, "usage: claudefs COMMAND [OPTIONS] [ARGUMENTS], or claudefs --version\n\n");
    for (size_t i = 0; i < table->count; i++)
        fprintf(out, "  %-17s  %s\n", table->commands[i].name, table->commands[i].summary);
    fprintf(out, "\n\"claudefs COMMAND --help\" says more. First time here: claudefs demo up\n");
}

/* "node" alone, say, stands for several commands. */
static int unknown(const struct table *table, const char *word)
{
    const char *what = report_text("%s: what with it?", word), *first = NULL;
    size_t bytes = strlen(word);
    for (size_t i = 0; i < table->count; i++) {
        const char *name = table->commands[i].name;
        if (strncmp(name, word, bytes) != 0 || name[bytes] != ' ')
            continue;
        what = report_text("%s%s %s", what, first ? "," : "", name + bytes + 1);
        first = first ? first : name;
    }
    return report_error(
        EX_USAGE,
        &(struct report){.what = first ? what : report_text("there is no command '%s'", word),
                         .fix = first ? report_text("claudefs %s --help", word)
                                      : "claudefs --help lists all"});
}

static bool asks_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0;
}

/* Of all table->commands, of one, or of a group of them. */
static int help(const struct table *table, int count, char **words)
{
    int used;
    const struct command *command =
        command_find(table->commands, table->count, count, words, &used);
    if (command)
        command_help("claudefs", command);
    else if (count == 0)
        print_overview(table, stdout);
    else if (!command_group_help("claudefs", table->commands, table->count, words[0]))
        return unknown(table, words[0]);
    return EX_OK;
}

static int run(const struct table *table, int argc, char **argv)
{
    int words = 1;
    const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
    if (argc > 0 && strncmp(slash ? slash + 1 : argv[0], "mount.", 6) == 0)
        return mount_helper(argc, argv);
    if (argc < 2) {
        print_overview(table, stderr);
        return EX_USAGE;
    }
    if (asks_help(argv[1]))
        return help(table, argc - 2, argv + 2);
    if (strcmp(argv[1], "--version") == 0) {
        printf("claudefs %s\n", upgrade_release());
        return EX_OK;
    }
    if (strcmp(argv[1], "--complete") == 0)
        return complete(table->commands, table->count, argc - 2, argv + 2);
    const struct command *command =
        command_find(table->commands, table->count, argc - 1, argv + 1, &words);
    if (!command)
        return argc > 2 && asks_help(argv[2]) ? help(table, 1, argv + 1) : unknown(table, argv[1]);
    return command_run("claudefs", command, argc - words, argv + words);
}

int dispatch(const struct command *commands, size_t count, int argc, char **argv)
{
    log_set_level(LOG_WARN); /* what the layers below note is for logs; mount sets its own */
    return report_finish(run(&(struct table){commands, count}, argc, argv));
}
