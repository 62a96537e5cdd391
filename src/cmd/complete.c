/* SPDX-License-Identifier: MIT */
#include "cmd/complete.h"

#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "cmd/report.h"

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* A menu has room for the first clause. */
static void offer(const char *word, const char *typed, const char *help)
{
    size_t bytes = 0;
    while (help[bytes] && !begins(help + bytes, " (") && !begins(help + bytes, "; ") &&
           !begins(help + bytes, ". "))
        bytes++;
    if (begins(word, typed))
        printf("%s\t%.*s\n", word, (int)bytes, help);
}

/* name: of an argument or a value, as in --help. */
static void offer_files_for(const char *name)
{
    static const char *const kinds[] = {"PATH", "FILE", "DIR", "DEVICE", "DISK", "SOURCE"};
    for (size_t i = 0; i < ARRAY_COUNT(kinds) && !begins(name, "cfs:"); i++) {
        if (strstr(name, kinds[i])) {
            printf(":files\n");
            return;
        }
    }
}

/* ---- names of commands ----------------------------------------------------------------------- */

static const char *first_word(const struct command *command)
{
    return report_text("%.*s", (int)strcspn(command->name, " "), command->name);
}

/* A word that several commands begin with is offered once, with their second words. */
static void offer_first_words(const struct command *commands, size_t count, const char *typed)
{
    for (size_t i = 0; i < count; i++) {
        const char *word = first_word(&commands[i]), *seconds = NULL;
        bool offered = false;
        for (size_t j = 0; j < count && !offered; j++) {
            if (strcmp(first_word(&commands[j]), word) != 0)
                continue;
            const char *second = strchr(commands[j].name, ' ');
            offered = j < i;
            if (second)
                seconds = seconds ? report_text("%s,%s", seconds, second) : second + 1;
        }
        if (!offered)
            offer(word, typed, seconds ? seconds : commands[i].summary);
    }
}

static void offer_second_words(const struct command *commands, size_t count, char **words)
{
    const char *first = report_text("%s ", words[0]);
    for (size_t i = 0; i < count; i++) {
        if (begins(commands[i].name, first))
            offer(commands[i].name + strlen(first), words[1], commands[i].summary);
    }
}

/* ---- what follows the name ------------------------------------------------------------------- */

/* The option whose value is the next word, or NULL. */
static const struct command_option *wants_value(const struct command *command, const char *word)
{
    for (const struct command_option *row = command->options; row && row->name; row++) {
        bool by_name = begins(word, "--") && strcmp(word + 2, row->name) == 0;
        bool by_letter = row->letter && word[0] == '-' && word[1] == row->letter && !word[2];
        if (row->value && (by_name || by_letter))
            return row;
    }
    return NULL;
}

static void offer_within(const struct command *command, int count, char **words)
{
    const char *typed = words[count - 1];
    const struct command_option *open = NULL;
    int place = 0;
    for (int i = 0; i < count - 1; i++) {
        place += !open && words[i][0] != '-';
        open = open ? NULL : wants_value(command, words[i]);
    }
    if (open) {
        offer_files_for(open->value);
    } else if (typed[0] == '-' || command->max_arguments == 0) {
        for (const struct command_option *row = command->options; row && row->name; row++)
            offer(report_text("--%s", row->name), typed, row->help);
        offer("--help", typed, "say more");
    } else if (command->max_arguments < 0) { /* the first name is that of a list */
        offer_files_for(command_argument_name(command, 0));
    } else if (place < command->max_arguments) {
        offer_files_for(command_argument_name(command, place));
    }
}

int complete(const struct command *commands, size_t command_count, int word_count, char **words)
{
    int used = 0;
    if (word_count < 1)
        return EX_USAGE;
    const struct command *command =
        command_find(commands, command_count, word_count - 1, words, &used);
    if (word_count == 1 && !command)
        offer_first_words(commands, command_count, words[0]);
    if (word_count == 2)
        offer_second_words(commands, command_count, words);
    if (command)
        offer_within(command, word_count - used, words + used);
    return EX_OK;
}
