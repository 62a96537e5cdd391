/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_UNSENT_H
#define CFS_CMD_UNSENT_H

/* Which keepers of this machine have writes that servers lack? (Theory in unsent.c.) */

#include <limits.h>

#include "client/kept.h"
#include "cmd/command.h"
#include "cmd/mount_show.h"
#include "cmd/process.h"

/* ---- for a keeper ---- */

/* Let commands find this process and its memory file. Returns the note, which must stay open, or
 * -errno. */
must_check int unsent_note_open(const char *path, int memory_fd);
/* From now on the keeper stays (U7 in keeper.c). */
void unsent_note_stays(int note_fd);
/* All that a keeper stays for, in words; "" if there is nothing. */
void unsent_print(struct kept_unsent unsent, char text[MOUNT_UNSENT_TEXT]);

/* ---- for commands ---- */

struct unsent_keeper {
    struct process process;
    uint32_t user;
    bool stays;   /* its mount has ended */
    bool is_here; /* it has our mount table, and so is no container's */
    char path[PATH_MAX];
    char unsent[MOUNT_UNSENT_TEXT];
};

/* The keepers that stay, or have something to send: all for root, else the caller's. Their number.
 * The list holds until the next call. It asks no process, and so waits for none. */
uint32_t unsent_list(const struct unsent_keeper **ret_keepers);
/* "/mnt/cfs has ended, and its keeper 412 stays for 200 bytes of writes". It is safe for a
 * terminal. */
const char *unsent_text(const struct unsent_keeper *keeper);
/* What the operator can do about one that stays. */
const char *unsent_fix(const struct unsent_keeper *keeper);

int command_unsent(const struct command_line *line);

#endif
