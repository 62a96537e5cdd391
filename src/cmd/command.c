/* SPDX-License-Identifier: MIT */
#include "cmd/command.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "cmd/report.h"
#include "env/program.h"

enum { SECRET_BYTES_MAX = 4096 };

static const struct command_option no_options[] = {{NULL, 0, NULL, NULL}};

static const struct command_option *rows_of(const struct command *command)
{
    return command->options ? command->options : no_options;
}

static int row_count(const struct command *command)
{
    int count = 0;
    while (rows_of(command)[count].name)
        count++;
    assert(count < COMMAND_OPTIONS_MAX);
    return count;
}

void command_help(const char *program, const struct command *command)
{
    const char *space = command->name[0] ? " " : "";
    printf("usage: %s%s%s %s%s%s\n\n%s.\n", program, space, command->name,
           row_count(command) ? "[OPTIONS]" : "", command->arguments[0] ? " " : "",
           command->arguments, command->summary);
    if (command->detail)
        printf("\n%s\n", command->detail);
    if (row_count(command) > 0)
        printf("\n");
    for (const struct command_option *row = rows_of(command); row->name; row++) {
        char text[64];
        char letter[8] = "    ";
        if (row->letter)
            snprintf(letter, sizeof letter, "-%c, ", row->letter);
        snprintf(text, sizeof text, "%s--%s%s%s", letter, row->name, row->value ? " " : "",
                 row->value ? row->value : "");
        printf("  %-25s  %s\n", text, row->help);
    }
    if (command->example)
        printf("\nexample: %s\n", command->example);
}

bool command_group_help(const char *program, const struct command *commands, size_t command_count,
                        const char *word)
{
    const size_t bytes = strlen(word);
    bool any = false;
    for (size_t i = 0; i < command_count; i++) {
        if (strncmp(commands[i].name, word, bytes) != 0 || commands[i].name[bytes] != ' ')
            continue;
        if (!any)
            printf("usage: %s %s COMMAND [OPTIONS] [ARGUMENTS]\n\n", program, word);
        printf("  %-17s  %s\n", commands[i].name, commands[i].summary);
        any = true;
    }
    if (any)
        printf("\n\"%s %s COMMAND --help\" says more.\n", program, word);
    return any;
}

static int usage_error(const char *program, const struct command *command, const char *what)
{
    const char *space = command->name[0] ? " " : "";
    fprintf(stderr, "%s%s%s: %s\n  fix     see: %s%s%s --help\n", program, space, command->name,
            what, program, space, command->name);
    return EX_USAGE;
}

/* Tables for getopt_long made from our rows: row i answers with 256 + i; --help with 255. */
enum { ANSWER_HELP = 255, ANSWER_FIRST = 256 };

static void make_tables(const struct command *command, struct option *longs, char *shorts)
{
    const struct command_option *rows = rows_of(command);
    int count = row_count(command);
    if (command->arguments &&
        strncmp(command->arguments, "PROGRAM", 7) == 0) /* the rest is its own */
        *shorts++ = '+';
    *shorts++ = ':';
    for (int i = 0; i < count; i++) {
        longs[i] = (struct option){rows[i].name, rows[i].value ? required_argument : no_argument,
                                   NULL, ANSWER_FIRST + i};
        if (rows[i].letter) {
            *shorts++ = rows[i].letter;
            if (rows[i].value)
                *shorts++ = ':';
        }
    }
    longs[count] = (struct option){"help", no_argument, NULL, ANSWER_HELP};
    longs[count + 1] = (struct option){NULL, 0, NULL, 0};
    *shorts = '\0';
}

static int row_of_answer(const struct command *command, int answer)
{
    if (answer >= ANSWER_FIRST)
        return answer - ANSWER_FIRST;
    for (int i = 0; i < row_count(command); i++) {
        if (rows_of(command)[i].letter == answer)
            return i;
    }
    return -1;
}

const char *command_argument_name(const struct command *command, int place)
{
    const char *at = command->arguments;
    for (; place > 0 && strchr(at, ' '); place--)
        at = strchr(at, ' ') + 1;
    return report_text("%.*s", (int)strcspn(at, " "), at);
}

const struct command *command_find(const struct command *commands, size_t command_count,
                                   int word_count, char **words, int *ret_used)
{
    for (size_t i = 0; i < command_count; i++) {
        int used = 0;
        const char *rest = commands[i].name;
        for (; *rest && used < word_count; used++) {
            size_t bytes = strcspn(rest, " ");
            if (strlen(words[used]) != bytes || strncmp(rest, words[used], bytes) != 0)
                break;
            rest += bytes + (rest[bytes] == ' ');
        }
        if (*rest == '\0') {
            *ret_used = used;
            return &commands[i];
        }
    }
    return NULL;
}

int command_run(const char *program, const struct command *command, int argc, char **argv)
{
    struct command_line line = {.command = command};
    struct option longs[COMMAND_OPTIONS_MAX + 2];
    char shorts[2 * COMMAND_OPTIONS_MAX + 3];
    env_program_begin();
    make_tables(command, longs, shorts);
    optind = 0;
    opterr = 0;
    int answer;
    while ((answer = getopt_long(argc, argv, shorts, longs, NULL)) != -1) {
        if (answer == ANSWER_HELP) {
            command_help(program, command);
            return EX_OK;
        }
        const char *given = argv[optind - 1];
        if (answer == '?')
            return usage_error(program, command, report_text("unknown option '%s'", given));
        if (answer == ':')
            return usage_error(program, command, report_text("option '%s' needs a value", given));
        int row = row_of_answer(command, answer);
        assert(row >= 0);
        line.values[row] = rows_of(command)[row].value ? optarg : "";
    }
    line.count = argc - optind;
    line.arguments = argv + optind;
    if (line.count < command->min_arguments)
        return usage_error(
            program, command,
            report_text("an argument is missing: %s", command_argument_name(command, line.count)));
    if (command->max_arguments >= 0 && line.count > command->max_arguments)
        return usage_error(
            program, command,
            report_text("too many arguments: '%s'", line.arguments[command->max_arguments]));
    return command->run(&line);
}

bool command_takes_path(const struct command_line *line, int place)
{
    return strstr(command_argument_name(line->command, place), "PATH") != NULL;
}

const char *command_value(const struct command_line *line, const char *name)
{
    const struct command_option *rows = rows_of(line->command);
    for (int i = 0; rows[i].name; i++) {
        if (strcmp(rows[i].name, name) == 0)
            return line->values[i];
    }
    WRONG("option not in the command's table");
}

bool command_flag(const struct command_line *line, const char *name)
{
    return command_value(line, name) != NULL;
}

char *command_take_secret(const char *word)
{
    static char secret[SECRET_BYTES_MAX];
    if (strcmp(word, "-") != 0) {
        (void)snprintf(secret, sizeof secret, "%s", word);
        memset((char *)(uintptr_t)word, 'x', strlen(word)); /* argv is not constant */
        return secret;
    }
    if (isatty(STDIN_FILENO))
        fputs("token: ", stderr);
    if (!fgets(secret, sizeof secret, stdin))
        secret[0] = '\0';
    secret[strcspn(secret, " \t\r\n")] = '\0';
    return secret;
}

int command_refuse_option(const char *name, const char *text, const char *fix)
{
    return report_error(EX_USAGE,
                        &(struct report){.what = report_text("--%s cannot be '%s'", name, text),
                                         .effect = "nothing was changed",
                                         .fix = fix});
}

/* min and max: as the user would write them. */
static bool refuse_value(const char *name, const char *text, const char *min, const char *max)
{
    (void)report_error(EX_USAGE,
                       &(struct report){.what = report_text("--%s %s is not possible", name, text),
                                        .effect = "nothing was done",
                                        .fix = report_text("give from %s to %s", min, max)});
    return false;
}

bool command_parse_number(const char *text, uint64_t min, uint64_t max, uint64_t *ret_value)
{
    char *end;
    errno = 0;
    const uint64_t value = strtoull(text, &end, 10);
    if (text[0] < '0' || text[0] > '9' || *end != '\0' || errno != 0 || value < min || value > max)
        return false;
    *ret_value = value;
    return true;
}

bool command_number(const struct command_line *line, const char *name, uint64_t min, uint64_t max,
                    uint64_t *ret_value)
{
    const char *text = command_value(line, name);
    if (!text)
        return true;
    if (!command_parse_number(text, min, max, ret_value))
        return refuse_value(name, text, report_text("%llu", (unsigned long long)min),
                            report_text("%llu", (unsigned long long)max));
    return true;
}

bool command_parse_size(const char *text, uint64_t *ret_bytes)
{
    char *end;
    errno = 0;
    unsigned long long value = strtoull(text, &end, 10);
    bool valid = errno == 0 && end != text && text[0] != '-';
    static const char units[] = "KMGT";
    const char *unit = *end ? strchr(units, *end) : NULL;
    if (unit) {
        unsigned shift = 10 * (unsigned)(unit - units + 1);
        valid = valid && value <= UINT64_MAX >> shift;
        value <<= shift;
        end++;
        if (strcmp(end, "iB") == 0)
            end += 2;
    }
    if (!valid || *end != '\0')
        return false;
    *ret_bytes = value;
    return true;
}

bool command_size(const struct command_line *line, const char *name, uint64_t min, uint64_t max,
                  uint64_t *ret_bytes)
{
    const char *text = command_value(line, name);
    if (!text)
        return true;
    uint64_t value;
    if (!command_parse_size(text, &value) || value < min || value > max)
        return refuse_value(name, text, report_bytes(min), report_bytes(max));
    *ret_bytes = value;
    return true;
}

bool command_parse_time(const char *text, uint64_t *ret_ns)
{
    static const struct {
        const char *name;
        uint64_t ns;
    } units[] = {{"", NS_PER_S},       {"ms", NS_PER_MS},      {"s", NS_PER_S},
                 {"m", 60 * NS_PER_S}, {"h", 3600 * NS_PER_S}, {"d", 86400 * NS_PER_S}};
    char *end;
    unsigned long long value = strtoull(text, &end, 10);
    if (end == text || text[0] == '-' || value > 100000)
        return false;
    for (size_t i = 0; i < ARRAY_COUNT(units); i++) {
        if (strcmp(end, units[i].name) == 0) {
            *ret_ns = value * units[i].ns;
            return true;
        }
    }
    return false;
}

bool command_parse_date(const char *text, uint64_t *ret_s)
{
    uint64_t now_s = (uint64_t)time(NULL), at_s = 0, in_ns;
    struct tm day = {0};
    const char *end = strptime(text, "%Y-%m-%d", &day);
    const int month_day = day.tm_mday;
    if (end && *end == '\0')
        at_s = (uint64_t)MAX(timegm(&day), (time_t)0);
    if (day.tm_mday != month_day) /* there is no 30th of February */
        return false;
    else if (command_parse_time(text, &in_ns))
        at_s = now_s + div_up(in_ns, NS_PER_S);
    if (at_s <= now_s)
        return false;
    *ret_s = at_s;
    return true;
}
