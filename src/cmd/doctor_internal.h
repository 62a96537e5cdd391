/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DOCTOR_INTERNAL_H
#define CFS_CMD_DOCTOR_INTERNAL_H

#include "cmd/machine.h"
#include "cmd/status_internal.h"

enum { DOCTOR_FINDINGS_MAX = 256 };

/* Texts live as long as the program. */
struct doctor_finding {
    const char *check;
    enum status_health level;
    const char *text;
    const char *fix; /* NULL if the level is ok */
};

struct doctor {
    struct machine machine;
    struct status_view *view; /* NULL: no cluster is known */
    uint64_t asked_ns;        /* by this machine's wall clock: before the servers were asked, */
    uint64_t answered_ns;     /* and after their last answer */
    const char *check;        /* the one that runs, */
    uint32_t check_problems;  /* and how many problems it has found */
    enum status_health health;
    struct doctor_finding findings[DOCTOR_FINDINGS_MAX];
    uint32_t count;
};

/* Begin a check. code: a literal, with a row in explain_table.h. */
void doctor_begin(struct doctor *doctor, const char *code);
/* Note a problem of that check. Only the first few are kept. */
void doctor_find(struct doctor *doctor, enum status_health level, const char *text,
                 const char *fix);
/* End it. text says what it has seen, and is shown if it has found no problem. */
void doctor_end(struct doctor *doctor, const char *text);
/* Print all findings, with --json for programs. Returns the worst level. */
enum status_health doctor_print(const struct doctor *doctor, const struct command_line *line);

/* doctor_machine.c */
void doctor_check_kernel(struct doctor *doctor);
void doctor_check_io_uring(struct doctor *doctor);
void doctor_check_fuse(struct doctor *doctor);
void doctor_check_clocks(struct doctor *doctor);
void doctor_check_limits(struct doctor *doctor);
/* candidates: devices that are to get a new server. */
void doctor_check_devices(struct doctor *doctor, char *const *candidates, int candidate_count);
/* doctor_net.c: the checks of ports and MTU. Takes some seconds if servers are silent. */
void doctor_check_network(struct doctor *doctor);
/* doctor_devmem.c: it only tells, and finds no problem. */
void doctor_check_devmem(struct doctor *doctor);

#endif
