/* SPDX-License-Identifier: MIT */
#include "cmd/report.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <time.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/explain.h"

int report_error(int exit_code, const struct report *report)
{
    const char *code = explain_code_of_failure(exit_code, report->why);
    const struct {
        const char *name;
        const char *text;
    } rows[] = {
        {"where", report->where},
        {"why", report->why},
        {"effect", report->effect},
        {"fix", report->fix},
        {"more", code ? report_text("claudefs explain %s", code) : NULL},
    };
    fflush(stdout);
    fprintf(stderr, "claudefs: %s\n", report->what);
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (rows[i].text)
            fprintf(stderr, "  %-7s %s\n", rows[i].name, rows[i].text);
    }
    return exit_code;
}

const char *report_effect(int result)
{
    return result == -ERR_TIMED_OUT || result == -ERR_CONN_LOST
               ? "it may still take effect: look again when the cluster answers"
               : "nothing was changed";
}

int report_exit_code(int result)
{
    switch (error_to_errno(result)) {
    case 0:
        return EX_OK;
    case ENOENT:
    case ENOTDIR:
    case EISDIR:
        return EX_NOINPUT;
    case EACCES:
    case EALREADY:
    case EPERM:
        return EX_NOPERM;
    case EEXIST:
    case ENOSPC:
    case ENOTEMPTY:
        return EX_CANTCREAT;
    case EAGAIN:
        return EX_TEMPFAIL;
    case EINVAL:
        return EX_USAGE;
    default:
        return EX_IOERR;
    }
}

bool report_is_word(const char *text)
{
    return text[0] && !strpbrk(text, " \t\n!\"#$&'()*;<>?[\\]^`{|}~");
}

const char *report_bytes(uint64_t bytes)
{
    static const char units[][4] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
    double value = (double)bytes;
    size_t unit = 0;
    while (value >= 1000 && unit + 1 < ARRAY_COUNT(units)) {
        value /= 1024;
        unit++;
    }
    return report_text(unit == 0 || value >= 100 ? "%.0f %s" : "%.1f %s", value, units[unit]);
}

const char *report_duration(uint64_t ms)
{
    uint64_t seconds = ms / 1000;
    if (seconds >= 86400)
        return report_text("%llud %lluh", (unsigned long long)(seconds / 86400),
                           (unsigned long long)(seconds % 86400 / 3600));
    if (seconds >= 3600)
        return report_text("%lluh %llum", (unsigned long long)(seconds / 3600),
                           (unsigned long long)(seconds % 3600 / 60));
    if (seconds >= 60)
        return report_text("%llum%llus", (unsigned long long)(seconds / 60),
                           (unsigned long long)(seconds % 60));
    return report_text("%.1f s", (double)ms / 1000);
}

const char *report_utc(int64_t time_s, char text[REPORT_UTC_BYTES])
{
    const time_t seconds = time_s;
    struct tm utc;
    if (!gmtime_r(&seconds, &utc) ||
        strftime(text, REPORT_UTC_BYTES, "%Y-%m-%dT%H:%M:%SZ", &utc) == 0)
        snprintf(text, REPORT_UTC_BYTES, "-");
    return text;
}

const char *report_latency(uint64_t ns)
{
    if (ns < NS_PER_MS)
        return report_text("%llu us", ns / NS_PER_US);
    if (ns < NS_PER_S)
        return report_text("%.1f ms", (double)ns / (double)NS_PER_MS);
    return report_duration(ns / NS_PER_MS);
}

/* The length of the printable character at text, or 0. */
static size_t printable_bytes(const uint8_t *text)
{
    if (text[0] < 0x80)
        return text[0] >= ' ' && text[0] != 0x7f && text[0] != '\\';
    static const uint32_t least[] = {[2] = 0xa0, [3] = 0x800, [4] = 0x10000};
    const size_t bytes = text[0] >= 0xf0 ? 4 : text[0] >= 0xe0 ? 3 : 2;
    uint32_t code = text[0] & (0x7fu >> bytes);
    if (text[0] < 0xc0 || text[0] > 0xf4)
        return 0;
    for (size_t i = 1; i < bytes; i++) {
        if ((text[i] & 0xc0) != 0x80)
            return 0;
        code = code << 6 | (text[i] & 0x3fu);
    }
    const bool reorders = (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
    return code >= least[bytes] && !reorders ? bytes : 0;
}

const char *report_safe(const char *text)
{
    char *safe = mem_alloc(4 * strlen(text) + 1), *end = safe;
    while (*text) {
        const size_t bytes = printable_bytes((const uint8_t *)text);
        if (bytes == 0)
            end += snprintf(end, 5, "\\x%02x", (uint8_t)*text++);
        end = mempcpy(end, text, bytes);
        text += bytes;
    }
    *end = '\0';
    return safe;
}

void report_tame(char *text)
{
    while (*text) {
        const size_t bytes = printable_bytes((const uint8_t *)text);
        if (bytes == 0 && *text != '\\')
            *text = '?';
        text += MAX(bytes, (size_t)1);
    }
}

json_t *report_json_text(const char *text)
{
    json_t *string = text ? json_string(text) : json_null();
    if (string)
        return string;
    const size_t bytes = strlen(text);
    char *plain = mem_alloc(bytes);
    for (size_t i = 0; i < bytes; i++)
        plain[i] = text[i] & 0x80 ? '?' : text[i];
    string = json_stringn(plain, bytes);
    mem_free(plain);
    return string;
}

void report_json(json_t *root)
{
    json_dumpf(root, stdout, JSON_INDENT(2));
    printf("\n");
    json_decref(root);
}

int report_finish(int exit_code)
{
    if (exit_code != EX_OK)
        return exit_code;
    const bool flushed = fflush(stdout) == 0;
    if (flushed && !ferror(stdout))
        return EX_OK;
    return report_error(
        EX_IOERR, &(struct report){.what = "cannot write the output",
                                   .where = "standard output",
                                   .why = flushed ? "a write has failed" : strerror(errno),
                                   .effect = "the command has done its work, but output is missing",
                                   .fix = "make room there, or send it elsewhere"});
}
