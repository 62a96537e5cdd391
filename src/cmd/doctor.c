/* SPDX-License-Identifier: MIT */
/* The doctor.
 *
 * Problem. `claudefs status` says what the cluster knows of itself. The cause often lies below: a
 * kernel, a limit, a firewall, a switch. The operator needs the cause and the command that ends it,
 * also before there is a cluster, and also while nothing answers.
 *
 * Picture.
 *     machine_find --> status_gather --> each check: doctor_begin, doctor_find..., doctor_end
 *     servers, mounts  (if a cluster     doctor_machine.c, doctor_net.c
 *                       is known)
 *
 * Invariants.
 * H1. A check tries the thing itself where it can. It reads settings only to name the fix.
 * H2. Nothing is changed, and every wait has a deadline.
 * H3. Each problem has a fix. The level is error if something cannot work, and warn if it works for
 *     now.
 * H4. Load on this machine makes no check fail, unless the machine stands still for seconds.
 *
 * Limits. It sees this machine, and the paths from here to the servers. Run it on each machine. */
#include "cmd/doctor.h"

#include <jansson.h>
#include <stdio.h>
#include <sysexits.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/mem.h"
#include "cmd/doctor_internal.h"
#include "cmd/explain.h"
#include "cmd/report.h"

enum { DOCTOR_SCHEMA = 1, CHECK_PROBLEMS_MAX = 20 };

static const char *const level_names[] = {"ok", "warn", "error"};

/* ---- findings ------------------------------------------------------------------------------- */

static void add(struct doctor *doctor, enum status_health level, const char *text, const char *fix)
{
    assert(doctor->count < DOCTOR_FINDINGS_MAX); /* the checks are few, and each is bounded */
    doctor->findings[doctor->count++] = (struct doctor_finding){doctor->check, level, text, fix};
}

void doctor_begin(struct doctor *doctor, const char *code)
{
    doctor->check = code;
    doctor->check_problems = 0;
}

void doctor_find(struct doctor *doctor, enum status_health level, const char *text, const char *fix)
{
    assert(level != STATUS_OK && fix); /* H3 */
    doctor->health = MAX(doctor->health, level);
    if (doctor->check_problems++ < CHECK_PROBLEMS_MAX)
        add(doctor, level, text, fix);
}

void doctor_end(struct doctor *doctor, const char *text)
{
    if (doctor->check_problems == 0)
        add(doctor, STATUS_OK, text, NULL);
    if (doctor->check_problems > CHECK_PROBLEMS_MAX)
        add(doctor, STATUS_WARN,
            report_text("and %u more", doctor->check_problems - CHECK_PROBLEMS_MAX),
            "repair those above, and run claudefs doctor again");
}

/* ---- the cluster ---------------------------------------------------------------------------- */

struct asking {
    struct doctor *doctor;
    struct session_seeds seeds;
};

static may_yield int ask_fiber(void *context)
{
    struct asking *asking = context;
    struct doctor *doctor = asking->doctor;
    doctor->view = mem_alloc(sizeof *doctor->view);
    doctor->asked_ns = env_wall_ns();
    struct client *client = NULL;
    status_gather(&asking->seeds, &client, doctor->view);
    doctor->answered_ns = env_wall_ns();
    return 0;
}

/* Sets doctor->view, if a cluster is known. Returns why that failed, or NULL. */
static const char *ask_cluster(struct doctor *doctor)
{
    struct asking asking = {.doctor = doctor};
    const char *why = NULL;
    if (!doctor->machine.addresses || machine_seeds(&doctor->machine, &asking.seeds, &why) < 0)
        return why;
    int result = session_run("doctor", ask_fiber, &asking);
    return result < 0 ? error_text(result) : NULL;
}

static void check_cluster(struct doctor *doctor, const char *why_not_asked)
{
    const struct status_view *view = doctor->view;
    struct explanation explanation;
    doctor_begin(doctor, "cluster");
    if (why_not_asked)
        doctor_find(doctor, STATUS_ERROR,
                    report_text("cannot ask %s: %s", doctor->machine.addresses, why_not_asked),
                    "repair what the checks above have found, or " SESSION_SEEDS_FIX);
    for (uint32_t i = 0; view && i < view->reason_count; i++) {
        const bool known = explain_find(view->codes[i], &explanation);
        assert(known); /* tools/check-codes */
        doctor_find(doctor, view->levels[i], view->reasons[i], explanation.fix);
    }
    doctor_end(doctor, view ? report_text("status is ok; servers: %u", view->node_count)
                            : "none is known here; name one with --cluster HOST:PORT");
}

/* ---- printing ------------------------------------------------------------------------------- */

static void print_text(const struct doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->count; i++) {
        const struct doctor_finding *finding = &doctor->findings[i];
        printf("%-6s %-9s %s\n", level_names[finding->level], finding->check, finding->text);
        if (finding->fix)
            printf("%-6s %9s %s\n", "", "fix:", finding->fix);
    }
}

static void print_json(const struct doctor *doctor)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < doctor->count; i++) {
        const struct doctor_finding *finding = &doctor->findings[i];
        json_array_append_new(list, json_pack("{s:s, s:s, s:o, s:o}", "check", finding->check,
                                              "level", level_names[finding->level], "text",
                                              report_json_text(finding->text), "fix",
                                              report_json_text(finding->fix)));
    }
    report_json(json_pack("{s:i, s:s, s:o}", "schema", DOCTOR_SCHEMA, "health",
                          level_names[doctor->health], "findings", list));
}

enum status_health doctor_print(const struct doctor *doctor, const struct command_line *line)
{
    if (command_flag(line, "json"))
        print_json(doctor);
    else
        print_text(doctor);
    return doctor->health;
}

static enum status_health examine(const struct command_line *line, struct doctor *doctor)
{
    const char *why_not_asked = ask_cluster(doctor);
    doctor_check_kernel(doctor);
    doctor_check_io_uring(doctor);
    doctor_check_fuse(doctor);
    doctor_check_limits(doctor);
    doctor_check_clocks(doctor);
    doctor_check_devices(doctor, line->arguments, line->count);
    doctor_check_network(doctor);
    doctor_check_devmem(doctor);
    check_cluster(doctor, why_not_asked); /* last: its problems may follow from the others */
    return doctor_print(doctor, line);
}

int command_doctor(const struct command_line *line)
{
    struct doctor *doctor = mem_zalloc(sizeof *doctor);
    const enum status_health health =
        machine_find(line, &doctor->machine) == EX_OK ? examine(line, doctor) : STATUS_ERROR;
    mem_free(doctor->view);
    mem_free(doctor);
    return (int)health;
}
