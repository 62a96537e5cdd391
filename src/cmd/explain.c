/* SPDX-License-Identifier: MIT */
/* Codes, and what they mean.
 *
 * Problem. An operator sees one line of a log, of a status or of a failed command. He needs to know
 * whether data are in danger, and what to type next, without a manual.
 *
 * A code is the name that the line has anyway: the event of a log line, the name of an error. Names
 * need no registry of numbers, and a search of the sources finds where they are printed. A failed
 * command has the code of its error, or else that of its exit code; its own message has the
 * details. Any errno value can be printed, so those without a row get the C library's text.
 *
 * tools/check-codes fails if the sources can print a code that has no row, or if a row's code is
 * printed nowhere. */
#include "cmd/explain.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/report.h"

enum { EXPLAIN_SCHEMA = 1, ERRNO_MAX = 255, COLUMNS = 80, LABEL_COLUMNS = 10, CODE_COLUMNS = 26 };

static const struct explanation rows[] = {
#define PROBLEM(code, ...) {code, "problem", 0, __VA_ARGS__},
#define EVENT(code, ...)   {code, "event", 0, __VA_ARGS__},
#define CHECK(code, ...)   {code, "check", 0, __VA_ARGS__},
#define ERROR(code, ...)   {#code, "error", code, __VA_ARGS__},
#define ERRNO(code, ...)   {#code, "errno", code, __VA_ARGS__},
#define EXIT(code, ...)    {#code, "exit", code, __VA_ARGS__},
#include "cmd/explain_table.h"
};

static const struct {
    const char *kind;
    const char *title;
} kinds[] = {
    {"problem", "problems that claudefs status reports"},
    {"check", "checks of claudefs doctor"},
    {"event", "events in logs"},
    {"error", "errors of ClaudeFS"},
    {"errno", "errors that programs see"},
    {"exit", "exit codes of commands"},
};

static bool is_exit(const struct explanation *row)
{
    return strcmp(row->kind, "exit") == 0;
}

static bool is_called(const char *name, int number, const char *code)
{
    char digits[16];
    snprintf(digits, sizeof digits, "%d", number);
    return strcasecmp(name, code) == 0 || (number != 0 && strcmp(digits, code) == 0);
}

bool explain_find(const char *code, struct explanation *ret_explanation)
{
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (is_called(rows[i].code, rows[i].number, code)) {
            *ret_explanation = rows[i];
            return true;
        }
    }
    for (int number = 1; number <= ERRNO_MAX; number++) {
        const char *name = strerrorname_np(number);
        if (!name || !is_called(name, number, code))
            continue;
        *ret_explanation = (struct explanation){
            .code = name,
            .kind = "errno",
            .number = number,
            .means =
                report_text("%s. It means the same as elsewhere on Linux.", error_text(number)),
            .effect = "The call has failed.",
            .fix = "In a log, explain the event of the same line. Else see man 3 errno."};
        return true;
    }
    return false;
}

const char *explain_code_of_failure(int exit_code, const char *why)
{
    const char *code = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        const struct explanation *row = &rows[i];
        if (is_exit(row) && row->number == exit_code)
            code = row->code;
        if (!is_exit(row) && row->number != 0 && why && strcmp(why, error_text(row->number)) == 0)
            return row->code;
    }
    return code;
}

/* ---- printing ------------------------------------------------------------------------------- */

/* How much of the text fits, in whole words. A longer word is not cut. */
static int fitting(const char *text, size_t columns)
{
    if (strlen(text) <= columns)
        return (int)strlen(text);
    const char *space = memrchr(text, ' ', columns + 1);
    return (int)(space ? (size_t)(space - text) : strcspn(text, " "));
}

static void print_field(const char *label, const char *text)
{
    for (; *text; label = "") {
        int bytes = fitting(text, COLUMNS - LABEL_COLUMNS);
        printf("  %-*s%.*s\n", LABEL_COLUMNS - 2, label, bytes, text);
        text += bytes + (text[bytes] == ' ');
    }
}

static void print_one(const struct explanation *row)
{
    const char *title = "";
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++)
        title = strcmp(kinds[i].kind, row->kind) == 0 ? kinds[i].title : title;
    printf("%s%s, one of the %s\n", row->code, row->number ? report_text(" (%d)", row->number) : "",
           title);
    print_field("means", row->means);
    print_field("effect", row->effect);
    print_field("fix", row->fix);
    if (strcmp(row->kind, "event") == 0)
        print_field("note",
                    "This is for lines of level warn or error. One of level info is no problem.");
}

static void print_list(void)
{
    for (size_t k = 0; k < ARRAY_COUNT(kinds); k++) {
        printf("%s:\n", kinds[k].title);
        for (const struct explanation *row = rows; row < rows + ARRAY_COUNT(rows); row++) {
            if (strcmp(row->kind, kinds[k].kind) != 0)
                continue;
            int bytes = fitting(row->means, COLUMNS - CODE_COLUMNS - strlen(" ..."));
            printf("  %-*s%.*s%s\n", CODE_COLUMNS - 2, row->code, bytes, row->means,
                   row->means[bytes] ? " ..." : "");
        }
        printf("\n");
    }
    printf("\"claudefs explain CODE\" says what to do.\n");
}

static void print_json(const struct explanation *all, size_t count)
{
    json_t *list = json_array();
    for (const struct explanation *row = all; row < all + count; row++)
        json_array_append_new(
            list, json_pack("{s:s, s:s, s:o, s:s, s:s, s:s}", "code", row->code, "kind", row->kind,
                            "number", row->number ? json_integer(row->number) : json_null(),
                            "means", row->means, "effect", row->effect, "fix", row->fix));
    report_json(json_pack("{s:i, s:o}", "schema", EXPLAIN_SCHEMA, "codes", list));
}

static int refuse_unknown(const char *code)
{
    enum { SIMILAR_MAX = 8 };
    const char *similar = "";
    uint32_t count = 0;
    for (size_t i = 0; i < ARRAY_COUNT(rows) && count < SIMILAR_MAX; i++) {
        if (strcasestr(rows[i].code, code))
            similar = report_text("%s%s%s", similar, count++ ? ", " : "", rows[i].code);
    }
    return report_error(
        EX_USAGE,
        &(struct report){.what = report_text("there is no code '%s'", code),
                         .why = "only errors and warnings have one; log lines of level info do not",
                         .fix = count ? report_text("did you mean %s?", similar)
                                      : "claudefs explain lists all"});
}

int command_explain(const struct command_line *line)
{
    struct explanation one;
    if (line->count > 0 && !explain_find(line->arguments[0], &one))
        return refuse_unknown(line->arguments[0]);
    if (command_flag(line, "json"))
        print_json(line->count ? &one : rows, line->count ? 1 : ARRAY_COUNT(rows));
    else if (line->count > 0)
        print_one(&one);
    else
        print_list();
    return EX_OK;
}
