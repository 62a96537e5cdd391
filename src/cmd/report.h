/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_REPORT_H
#define CFS_CMD_REPORT_H

/* Texts for people: errors in one shape, sizes, durations. */

#include "base/defs.h"
#include "session/text.h"

/* What went wrong, where, why, what follows from it, what to do. Fields may be NULL. */
struct report {
    const char *what;
    const char *where;
    const char *why;
    const char *effect;
    const char *fix;
};

/* Print to standard error, with a code for claudefs explain. Returns exit_code (sysexits.h), so
 * that it can end a function. */
int report_error(int exit_code, const struct report *report);
/* The exit code of a program that has come to this one. It fails if its output is incomplete: a
 * script that saves a key relies on that. */
int report_finish(int exit_code);
/* The exit code of sysexits.h that fits a result (negative errno or -ERR_*). */
int report_exit_code(int result);
/* The effect of an order to servers that has failed with this result. One that got no answer may
 * wait in a server's log until a majority is back. */
const char *report_effect(int result);

/* A formatted text that lives as long as the program. */
#define report_text text_format
/* "1.5 GiB", "312 B", in a text that lives as long as the program. */
const char *report_bytes(uint64_t bytes);
/* "12d 3h", "4m12s", "0.3 s". */
const char *report_duration(uint64_t ms);
/* "63 us", "2.5 ms", and as above from a second on. */
const char *report_latency(uint64_t ns);
/* A second of 1970 as "2027-01-31T12:00:00Z"; "-" if no calendar has it. Returns text. */
enum { REPORT_UTC_BYTES = 32 };
const char *report_utc(int64_t time_s, char text[REPORT_UTC_BYTES]);

/* A text that others have chosen, for a terminal: control characters, backslashes and bytes that
 * are not UTF-8 become \xNN. */
const char *report_safe(const char *text);
/* The same where the text must not grow: such bytes become '?', and backslashes stay. */
void report_tame(char *text);
/* Does a shell take the text as one word, and as it is? */
bool report_is_word(const char *text);

struct json_t;
/* A JSON string of any bytes, as paths have them: unless the text is UTF-8, its bytes above 127
 * become '?'. null for NULL. */
struct json_t *report_json_text(const char *text);
/* Print a document to standard output, and free it. */
void report_json(struct json_t *root);

#endif
