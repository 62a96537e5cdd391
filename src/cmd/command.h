/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_COMMAND_H
#define CFS_CMD_COMMAND_H

/* A program's subcommands as tables: parsing, --help, completion and the man pages derive from the
 * same rows. tools/make-man reads them from the source, so their texts are string literals. */

#include "base/defs.h"

struct command_option {
    const char *name;  /* "size" for --size; NULL ends the table */
    char letter;       /* 's' for -s, or 0 */
    const char *value; /* "BYTES"; NULL: a flag */
    const char *help;
};

struct command_line;

struct command {
    const char *name;      /* "demo up" */
    const char *arguments; /* "[DIR]", "" */
    const char *summary;   /* one line */
    const char *detail;    /* paragraphs for --help; may be NULL */
    const char *example;
    const struct command_option *options;
    int min_arguments;
    int max_arguments; /* -1: any number */
    int (*run)(const struct command_line *line);
};

enum { COMMAND_OPTIONS_MAX = 32 };

struct command_line {
    const struct command *command;
    const char *values[COMMAND_OPTIONS_MAX]; /* per row; a flag that is set is "" */
    int count;                               /* of arguments that are not options */
    char **arguments;
};

/* The command of a table that the words begin with, or NULL. *ret_used: how many words name it. */
const struct command *command_find(const struct command *commands, size_t command_count,
                                   int word_count, char **words, int *ret_used);
/* Parse argv (argv[0] is skipped) by the command's table and run it. Returns the exit code.
 * program: "claudefs", for texts. */
int command_run(const char *program, const struct command *command, int argc, char **argv);
void command_help(const char *program, const struct command *command);
/* Print the help for "volume", say: the commands that begin with that word. False: none does. */
bool command_group_help(const char *program, const struct command *commands, size_t command_count,
                        const char *word);

/* The word of --help for the argument at this place, from 0. */
const char *command_argument_name(const struct command *command, int place);
/* Is the argument at this place, from 0, a path by the command's table? */
bool command_takes_path(const struct command_line *line, int place);
/* The value of an option: NULL if it was not given, "" for a flag. */
const char *command_value(const struct command_line *line, const char *name);
bool command_flag(const struct command_line *line, const char *name);
/* A word of the command line that is a secret; for "-", a line of standard input. The word is
 * overwritten, since all users can read the arguments of a process. The copy lasts until the next
 * call. */
char *command_take_secret(const char *word);
/* A number between min and max, or a size ("8G", "512M", binary units). False after having told
 * the user what is wrong with it. Untouched if the option was not given. */
must_check bool command_number(const struct command_line *line, const char *name, uint64_t min,
                               uint64_t max, uint64_t *ret_value);
must_check bool command_size(const struct command_line *line, const char *name, uint64_t min,
                             uint64_t max, uint64_t *ret_bytes);
/* Tell the user that the option cannot have this value. Returns EX_USAGE. */
int command_refuse_option(const char *name, const char *text, const char *fix);
/* A number or a size that is no option's value. These say nothing. */
must_check bool command_parse_number(const char *text, uint64_t min, uint64_t max,
                                     uint64_t *ret_value);
must_check bool command_parse_size(const char *text, uint64_t *ret_bytes);
/* "500ms", "30s", "2m", "1h", "30d"; a bare number is seconds. */
must_check bool command_parse_time(const char *text, uint64_t *ret_ns);
/* A second to come: "30d" from now, or "2027-01-31", when that day begins (UTC). */
must_check bool command_parse_date(const char *text, uint64_t *ret_s);

#endif
