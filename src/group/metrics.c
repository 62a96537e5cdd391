/* SPDX-License-Identifier: MIT */
/* How far replication lags, read from the state that it keeps anyway. */
#include "format/metric.h"
#include "group/group_internal.h"

struct lag {
    uint64_t records;
    uint64_t longest_ns;
};

static void add_members(const struct group *group, struct lag *lag)
{
    const uint64_t now_ns = env_now_ns();
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct member *member = &group->members[i];
        if (!member->reconciled || member->held_seq >= group_last(group))
            continue;
        lag->records += group_last(group) - member->held_seq;
        if (member->counted && member->sent_seq > member->held_seq)
            lag->longest_ns = MAX(lag->longest_ns, now_ns - MIN(member->progress_ns, now_ns));
    }
}

void group_host_metrics(struct group_host *host, struct writer *samples)
{
    uint64_t primaries = 0, members = 0, joining = 0, queue_bytes = 0, catch_up_bytes = 0;
    uint64_t log_bytes = 0;
    struct lag lag = {0};
    for (struct htable_node *node = htable_walk(&host->groups, NULL); node;
         node = htable_walk(&host->groups, node)) {
        const struct group *group = container_of(node, struct group, node);
        primaries += group_is_primary(group);
        members += group->role == ROLE_MEMBER;
        joining += group->role == ROLE_JOINING;
        log_bytes += group->log.bytes + group->log.spare_bytes;
        queue_bytes += group->window_bytes;
        if (group->role == ROLE_PRIMARY)
            add_members(group, &lag);
        if (group->role == ROLE_JOINING && group->catch_up_total_bytes > group->catch_up_done_bytes)
            catch_up_bytes += group->catch_up_total_bytes - group->catch_up_done_bytes;
    }
    metric_put_labeled(samples, METRIC_GROUPS, "primary", primaries);
    metric_put_labeled(samples, METRIC_GROUPS, "member", members);
    metric_put_labeled(samples, METRIC_GROUPS, "catching_up", joining);
    metric_put_labeled(samples, METRIC_MEMORY_CACHE, "logs", log_bytes);
    metric_put(samples, METRIC_REPLICATION_RECORDS, lag.records);
    metric_put(samples, METRIC_REPLICATION_LAG, lag.longest_ns);
    metric_put(samples, METRIC_REPLICATION_QUEUE, queue_bytes);
    metric_put(samples, METRIC_CATCH_UP_QUEUE, catch_up_bytes);
}
