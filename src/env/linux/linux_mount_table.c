/* SPDX-License-Identifier: MIT */
/* A line of mountinfo, as in proc(5):
 *
 *     ID PARENT MAJOR:MINOR ROOT PLACE FLAGS [TAG...] - TYPE SOURCE OPTIONS
 *
 * Any user can choose the place, the source and the end of the type of a FUSE mount. The source may
 * be empty or "-". So fields are counted, and nothing is searched for in the whole line. */
#include "env/mount_table.h"

#include <stdlib.h>
#include <string.h>

/* The kernel writes blanks, tabs, newlines and backslashes as octal escapes. */
static void unescape(char *text)
{
    for (const char *from = text; (*text = *from) != '\0'; text++) {
        const bool escaped = from[0] == '\\' && strspn(from + 1, "01234567") >= 3;
        if (escaped)
            *text = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0'));
        from += escaped ? 4 : 1;
    }
}

/* "" behind the last one. */
static const char *take_field(char **rest)
{
    char *field = strsep(rest, " ");
    if (!field)
        return "";
    unescape(field);
    return field;
}

static bool parse(char *rest, struct mount_row *ret_row)
{
    struct mount_row row;
    char *colon;
    row.id = strtoull(take_field(&rest), NULL, 10);
    (void)take_field(&rest); /* the parent */
    row.major = (uint32_t)strtoul(take_field(&rest), &colon, 10);
    if (*colon != ':')
        return false;
    row.minor = (uint32_t)strtoul(colon + 1, NULL, 10);
    row.root = take_field(&rest);
    row.place = take_field(&rest);
    while (rest && strcmp(take_field(&rest), "-") != 0)
        continue;
    row.type = take_field(&rest);
    row.source = take_field(&rest);
    row.options = strsep(&rest, "\n");
    if (!row.options)
        return false;
    *ret_row = row;
    return true;
}

void mount_table_open(struct mount_table *table)
{
    *table = (struct mount_table){.file = fopen("/proc/self/mountinfo", "re")};
}

void mount_table_close(struct mount_table *table)
{
    free(table->line);
    if (table->file)
        (void)fclose(table->file); /* it was only read */
}

bool mount_table_next(struct mount_table *table, struct mount_row *ret_row)
{
    while (table->file && getline(&table->line, &table->room, table->file) > 0) {
        if (parse(table->line, ret_row))
            return true;
    }
    return false;
}

int64_t mount_row_number(const struct mount_row *row, const char *name)
{
    const size_t bytes = strlen(name);
    /* The first option is always rw or ro. */
    for (const char *at = row->options; (at = strchr(at, ','));) {
        at++;
        if (strncmp(at, name, bytes) == 0 && at[bytes] == '=')
            return strtoll(at + bytes + 1, NULL, 10);
    }
    return -1;
}
