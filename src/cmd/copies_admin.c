/* SPDX-License-Identifier: MIT */
/* claudefs copies raise: a cluster that runs gets more copies than it was made with. */
#include "cmd/copies_admin.h"

#include <errno.h>
#include <stdio.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "map/admin.h"

#define RAISE_TIMEOUT_NS (15 * NS_PER_S)

static int not_raised(const struct map_view *view, uint32_t copies, int result)
{
    struct report report = {.what = report_text("cannot raise the cluster's copies to %u", copies),
                            .why = error_text(result),
                            .effect = report_effect(result),
                            .fix = "see: claudefs status"};
    if (result == -EINVAL) {
        report.why = report_text("it has %u, and that cannot be lowered", view->header->copies);
        report.fix =
            report_text("files can have fewer: claudefs volume set / redundancy=mirror:%u", copies);
    } else if (result == -ERR_NO_QUORUM) {
        report.why = report_text("each copy needs a server, and %u are up", view->hosts_up);
        report.fix = "start those that are down, or add servers (claudefs node add)";
    }
    return report_error(report_exit_code(result), &report);
}

static may_yield int act_raise(void *context, struct map_client *map)
{
    const uint32_t copies = *(const uint32_t *)context;
    int result = map_client_raise_copies(map, copies, env_now_ns() + RAISE_TIMEOUT_NS);
    if (result < 0)
        return not_raised(map_client_view(map), copies, result);
    printf("copies of everything: %u. claudefs status says when all are made\n", copies);
    return EX_OK;
}

int command_copies_raise(const struct command_line *line)
{
    const char *text = line->arguments[0];
    struct session_seeds seeds;
    if (text[0] < '1' || text[0] > '0' + MAP_COPIES_MAX || text[1] != '\0')
        return report_error(
            EX_USAGE,
            &(struct report){.what = "not a number of copies",
                             .where = text,
                             .effect = "nothing was changed",
                             .fix = report_text("write a number from 1 to %u", MAP_COPIES_MAX)});
    uint32_t copies = (uint32_t)(text[0] - '0');
    int exit_code = session_find_seeds(line, &seeds);
    return exit_code == EX_OK ? session_map(&seeds, act_raise, &copies) : exit_code;
}
