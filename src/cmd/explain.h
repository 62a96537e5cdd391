/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_EXPLAIN_H
#define CFS_CMD_EXPLAIN_H

/* claudefs explain: what a code means, its effect, and what to do (theory in explain.c). */

#include "cmd/command.h"

struct explanation {
    const char *code;
    const char *kind; /* "problem", "event", "check", "error", "errno", "exit" */
    int number;       /* of an error or an exit code; else 0 */
    const char *means;
    const char *effect;
    const char *fix;
};

/* Look a code up by its name, in any case, or by its number. False: there is none. The texts live
 * as long as the program. */
must_check bool explain_find(const char *code, struct explanation *ret_explanation);
/* The code of a failed command: that of the error whose text `why` is, else that of the exit code.
 * why may be NULL. NULL: the exit code is not one of sysexits.h. */
const char *explain_code_of_failure(int exit_code, const char *why);

int command_explain(const struct command_line *line);

#endif
