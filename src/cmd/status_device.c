/* SPDX-License-Identifier: MIT */
/* Devices that are not up, in the status. The process of a failed device ends, so the cluster
 * cannot tell that from a process that was stopped: the status names the device, and says what to
 * do if it has failed. The map knows a device by its address. Its path is known on its machine. */
#include <string.h>

#include "cmd/report.h"
#include "cmd/serve.h"
#include "cmd/status_internal.h"

/* The first target of a node that is in this state, or NULL. host 0: of any node. */
static const struct status_target *target_that_is(const struct status_view *view, uint32_t host,
                                                  const char *state)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if ((host == 0 || target->host == host) && strcmp(target->state, state) == 0)
            return target;
    }
    return NULL;
}

void status_device_judge(struct status_view *view, struct status_node *node)
{
    const struct status_target *worst = target_that_is(view, node->id, node->state);
    const struct status_target *seed = target_that_is(view, 0, "up");
    if (!view->leader && strcmp(node->state, "joining") == 0)
        return; /* it only waits for a leader, and that has a reason of its own */
    status_add_reason(
        view, STATUS_WARN, "node-down",
        target_that_is(view, node->id, "up")
            ? report_text("%s: its disk at %s is %s", node->name, worst->addr, worst->state)
            : report_text("%s is %s", node->name, node->state));
    if (strcmp(node->state, "down") != 0 || !seed)
        return;
    node->note = "start it; or, if the disk has failed, run on its machine:";
    node->fix = report_text("claudefs device replace %s NEW --cluster %s", worst->addr, seed->addr);
}

/* The note of other servers may be old, or missing (session/peers.c). */
static void advise_other_server(struct status_view *view, const char *dir)
{
    const char *own = serve_addresses(dir);
    if (!own || strcmp(own, view->addresses) != 0 || strcmp(view->codes[0], "no-answer") != 0)
        return;
    struct status_node *last = &view->nodes[view->node_count - 1];
    last->note = "no server that this machine knows answers. If there are others, ask one:";
    last->fix = "claudefs status --cluster HOST:PORT";
}

void status_device_add_server(struct status_view *view, const char *dir)
{
    if (!view->has_map) {
        advise_other_server(view, dir);
        return;
    }
    for (uint32_t i = 0; i < view->node_count; i++) {
        struct status_node *node = &view->nodes[i];
        struct serve_device device;
        if (!node->fix ||
            !serve_find_device(dir, target_that_is(view, node->id, "down")->addr, &device) ||
            !device.path)
            continue;
        node->note = report_text(
            "%s is not served: see %s/log. If the disk has failed:", device.path, device.dir);
        node->fix = dir ? report_text("%s --dir %s", node->fix, dir) : node->fix;
    }
}
