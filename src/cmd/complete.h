/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_COMPLETE_H
#define CFS_CMD_COMPLETE_H

/* Completion in shells, from the tables of commands. The scripts in dist/completion run
 * "PROGRAM --complete WORD...", and know no command and no option themselves. */

#include "cmd/command.h"

/* words: what follows the program's name, up to the cursor; the last one may be empty. Prints each
 * word that can stand there as a line "WORD<tab>DESCRIPTION". The line ":files" asks the shell for
 * names of files. Returns the exit code. */
int complete(const struct command *commands, size_t command_count, int word_count, char **words);

#endif
