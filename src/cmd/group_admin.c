/* SPDX-License-Identifier: MIT */
/* claudefs group skip: the operator lets a halted group go on without the record that no member can
 * apply (group/halt.c). Status names group and record. */
#include "cmd/group_admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "format/wire_group.h"
#include "map/map.h"
#include "net/rpc.h"

#define CONNECT_TIMEOUT_NS (5 * NS_PER_S)
#define SKIP_TIMEOUT_NS    (20 * NS_PER_S)
#define ATTEMPT_TIMEOUT_NS (8 * NS_PER_S)
#define RETRY_NS           (500 * NS_PER_MS)

struct skip {
    struct session_seeds seeds;
    uint32_t group;
    uint64_t record;
};

/* Ask who leads the group now, once. */
static may_yield int skip_once(const struct skip *skip, struct rpc *rpc,
                               const struct map_view *view)
{
    const struct map_group *group = map_view_group(view, skip->group);
    const struct map_node *node = group ? map_view_node(view, group->primary) : NULL;
    if (!node)
        return group ? -ERR_NOT_PRIMARY : -EINVAL;
    const struct wire_group_skip_req body = {.seq = skip->record};
    struct net_addr addr;
    map_node_addr(node, &addr);
    struct rpc_call call = {.type = RPC_GROUP_SKIP,
                            .group = group->id,
                            .epoch = group->epoch,
                            .body = &body,
                            .deadline_ns = env_now_ns() + ATTEMPT_TIMEOUT_NS};
    int result = rpc_call(rpc, &addr, &call);
    rpc_call_fini(&call);
    return result;
}

static int not_skipped(const struct skip *skip, int result)
{
    struct report report = {
        .what = report_text("cannot skip record %llu of group %u", (unsigned long long)skip->record,
                            skip->group),
        .why = error_text(result),
        .effect = report_effect(result),
        .fix = "see: claudefs status",
    };
    if (result == -EINVAL)
        report.why = "the group has not halted there";
    if (result == -ERR_BUSY)
        report.why = "one of its copies does not answer, or has not halted there";
    return report_error(result == -ERR_BUSY ? EX_TEMPFAIL : report_exit_code(result), &report);
}

static may_yield int skip_fiber(void *context)
{
    const struct skip *skip = context;
    struct rpc *rpc;
    int result = session_rpc(&skip->seeds, &rpc);
    if (result < 0)
        return not_skipped(skip, result);
    struct map_client *map = NULL;
    result = session_follow(&skip->seeds, rpc, "", CONNECT_TIMEOUT_NS, &map);
    if (result < 0)
        return session_refused(&skip->seeds, result);
    uint64_t end_ns = env_now_ns() + SKIP_TIMEOUT_NS;
    for (;;) {
        result = skip_once(skip, rpc, map_client_view(map));
        if (result == 0 || error_retry_class(result) == RETRY_NEVER || env_now_ns() >= end_ns)
            break;
        map_client_poke(map);
        fiber_sleep(RETRY_NS);
    }
    if (result < 0)
        return not_skipped(skip, result);
    printf("group %u goes on without record %llu\n", skip->group, (unsigned long long)skip->record);
    return EX_OK;
}

int command_group_skip(const struct command_line *line)
{
    struct skip skip = {0};
    uint64_t group;
    if (!command_parse_number(line->arguments[0], 1, MAP_GROUPS_MAX, &group) ||
        !command_parse_number(line->arguments[1], 1, UINT64_MAX - 1, &skip.record))
        return report_error(EX_USAGE,
                            &(struct report){.what = "not the numbers of a group and a record",
                                             .fix = "claudefs status names them"});
    skip.group = (uint32_t)group;
    int exit_code = session_find_seeds(line, &skip.seeds);
    if (exit_code != EX_OK)
        return exit_code;
    exit_code = session_run("group", skip_fiber, &skip);
    return exit_code >= 0 ? exit_code
                          : report_error(report_exit_code(exit_code),
                                         &(struct report){.what = "cannot ask the cluster",
                                                          .why = error_text(exit_code)});
}
