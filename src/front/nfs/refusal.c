/* SPDX-License-Identifier: MIT */
/* Whom the gateway has refused.
 *
 * Problem. Servers never see a call that a gateway refuses, but the audit log is to have it. And
 * anybody can cause refusals as fast as he likes.
 *
 * Way. Refusals wait in a short queue. Those of one machine, export and reason share a row, and are
 * counted there. A fiber tells of one row each PAUSE_NS, in the gateway's log and by ANNOUNCE. So a
 * flood from one machine hides no other.
 *
 * Limits. While the queue is full, further refusals share its last row, which names nobody. What
 * waits there is lost when the gateway ends. Without a leader, only the gateway's log has it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "front/nfs/nfs_internal.h"
#include "map/admin.h"

#define PAUSE_NS    (250 * NS_PER_MS) /* servers take ten lines a second from all gateways */
#define ANNOUNCE_NS (5 * NS_PER_S)

enum { ROWS_MAX = 32, ABOUT_MAX = 256 };

struct refusal {
    char about[ABOUT_MAX];
    uint64_t count;
};

struct nfs_refusals {
    struct refusal rows[ROWS_MAX]; /* the oldest first */
    uint32_t count;
    bool telling;
};

struct nfs_refusals *refusals_new(void)
{
    return mem_zalloc(sizeof(struct nfs_refusals));
}

static may_yield void tell(const struct nfs_gateway *gateway, const struct refusal *row)
{
    char text[2 * ABOUT_MAX];
    log_warn("nfs-refused", "%s count=%" PRIu64 " fix=\"see claudefs export ls\"", row->about,
             row->count);
    snprintf(text, sizeof text, "nfs-refused %s count=%" PRIu64, row->about, row->count);
    struct map_client *map = client_map(gateway->options.roster);
    if (map_client_announce(map, text, env_now_ns() + ANNOUNCE_NS) < 0)
        log_warn("nfs-refused", "why=\"no leader of the map has taken the last line\" "
                                "effect=\"the audit log may lack it\" fix=\"see claudefs status\"");
}

static may_yield void tell_fiber(void *argument)
{
    const struct nfs_gateway *gateway = argument;
    struct nfs_refusals *refusals = gateway->refusals;
    while (refusals->count > 0) {
        const struct refusal row = refusals->rows[0];
        memmove(refusals->rows, refusals->rows + 1, --refusals->count * sizeof row);
        tell(gateway, &row);
        fiber_sleep(PAUSE_NS);
    }
    refusals->telling = false;
}

/* NULL: there is none, and most rows are in use. */
static struct refusal *row_of(struct nfs_refusals *refusals, const char *about, uint32_t most)
{
    for (uint32_t i = 0; i < refusals->count; i++) {
        if (strcmp(refusals->rows[i].about, about) == 0)
            return &refusals->rows[i];
    }
    if (refusals->count >= most)
        return NULL;
    struct refusal *row = &refusals->rows[refusals->count++];
    snprintf(row->about, sizeof row->about, "%s", about);
    row->count = 0;
    return row;
}

void refusal_note(const struct nfs_call *call, const char *export, const char *why)
{
    struct nfs_refusals *refusals = call->gateway->refusals;
    char machine[NET_ADDR_TEXT_MAX], about[ABOUT_MAX];
    net_addr_print(&call->caller.way.peer, machine);
    *strrchr(machine, ':') = '\0'; /* the port */
    snprintf(about, sizeof about, "client=%s export=%s why=\"%s\"", machine, export, why);
    struct refusal *row = row_of(refusals, about, ROWS_MAX - 1);
    if (!row)
        row = row_of(refusals, "client=several", ROWS_MAX);
    assert(row); /* no other one takes the last place */
    row->count++;
    call->gateway->refused++;
    if (refusals->telling)
        return;
    refusals->telling = true;
    fiber_spawn("nfs-refusals", tell_fiber, call->gateway);
}
