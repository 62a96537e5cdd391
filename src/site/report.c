/* SPDX-License-Identifier: MIT */
/* Reports are for people, and for `claudefs conflict`. The path is the last line, so it may have
 * any bytes. */
#include "site/report.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

const struct site_conflict_row *site_conflict_row(enum site_conflict kind)
{
    static const struct site_conflict_row rows[] = {
#define X(NAME, word, kept, what) {word, SITE_KEPT_##kept, what},
        SITE_CONFLICT_KINDS(X)
#undef X
    };
    assert(kind < SITE_CONFLICTS);
    return &rows[kind];
}

static struct tm time_of(const struct site_report *report)
{
    const time_t seconds = (time_t)(report->stamp / NS_PER_S);
    struct tm parts = {0};
    gmtime_r(&seconds, &parts);
    return parts;
}

void site_report_date(const struct site_report *report, char date[SITE_DATE_BYTES])
{
    const struct tm parts = time_of(report);
    strftime(date, SITE_DATE_BYTES, "%Y-%m-%d", &parts);
}

void site_report_id(const struct site_report *report, char id[SITE_ID_BYTES])
{
    snprintf(id, SITE_ID_BYTES, "%012llx", (unsigned long long)report->id & 0xffffffffffffull);
}

uint32_t site_report_print(const struct site_report *report, char text[SITE_REPORT_MAX])
{
    const struct site_conflict_row *row = site_conflict_row(report->kind);
    const struct tm parts = time_of(report);
    char id[SITE_ID_BYTES], time[32];
    site_report_id(report, id);
    strftime(time, sizeof time, "%Y-%m-%d %H:%M:%S UTC", &parts);
    return (uint32_t)snprintf(text, SITE_REPORT_MAX,
                              "conflict: %s\nkind: %s\nwhat: %s\ntime: %s\nstamp: %llu\nsite: %u\n"
                              "inode: %llu\npath: %s\n",
                              id, row->word, row->what, time, (unsigned long long)report->stamp,
                              report->site, (unsigned long long)report->ino, report->path);
}

/* The value of the next line, which must have that key; or NULL. */
static char *take_line(char **cursor, const char *key)
{
    char *line = *cursor, *end = line ? strchr(line, '\n') : NULL;
    const size_t bytes = strlen(key);
    *cursor = NULL;
    if (!end || strncmp(line, key, bytes) != 0)
        return NULL;
    *end = 0;
    *cursor = end + 1;
    return line + bytes;
}

static uint64_t take_number(char **cursor, const char *key, int base)
{
    char *value = take_line(cursor, key), *end = NULL;
    const uint64_t number = value ? strtoull(value, &end, base) : 0;
    if (value && (end == value || *end != 0))
        *cursor = NULL;
    return number;
}

static bool path_is_plain(const char *path)
{
    if (path[0] != '/')
        return false;
    for (const char *name = path + 1; path[1] != 0; name++) {
        const size_t bytes = strcspn(name, "/");
        if (bytes <= 2 && strspn(name, ".") >= bytes)
            return false;
        name += bytes;
        if (*name == 0)
            break;
    }
    return true;
}

int site_report_parse(struct slice text, struct site_report *ret_report)
{
    char copy[SITE_REPORT_MAX + 1], *cursor = copy;
    struct site_report report = {0};
    if (text.bytes == 0 || text.bytes > SITE_REPORT_MAX || memchr(text.data, 0, text.bytes))
        return -EINVAL;
    memcpy(copy, text.data, text.bytes);
    copy[text.bytes] = 0;
    report.id = take_number(&cursor, "conflict: ", 16);
    const char *word = take_line(&cursor, "kind: ");
    while (word && report.kind < SITE_CONFLICTS &&
           strcmp(site_conflict_row(report.kind)->word, word) != 0)
        report.kind++;
    (void)take_line(&cursor, "what: "); /* these two follow from others */
    (void)take_line(&cursor, "time: ");
    report.stamp = take_number(&cursor, "stamp: ", 10);
    report.site = (uint32_t)take_number(&cursor, "site: ", 10);
    report.ino = take_number(&cursor, "inode: ", 10);
    if (!cursor || report.kind == SITE_CONFLICTS || strncmp(cursor, "path: ", 6) != 0 ||
        copy[text.bytes - 1] != '\n')
        return -EINVAL;
    copy[text.bytes - 1] = 0;
    if (strlen(cursor + 6) >= sizeof report.path || !path_is_plain(cursor + 6))
        return -EINVAL;
    memcpy(report.path, cursor + 6, strlen(cursor + 6));
    *ret_report = report;
    return 0;
}
