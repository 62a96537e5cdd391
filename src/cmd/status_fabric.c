/* SPDX-License-Identifier: MIT */
/* Which connections of clients have a fabric, and why others have fallen back to TCP. A fall-back
 * is slower but as safe, so it is no problem of health. */
#include <jansson.h>
#include <stdio.h>

#include "cmd/status_internal.h"

static struct wire_fabric_status sum_of(const struct status_view *view)
{
    struct wire_fabric_status sum = {0};
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_fabric_status *own = &view->targets[i].reply.fabric;
        for (uint32_t provider = 0; provider < FABRIC_PROVIDERS; provider++)
            sum.links[provider] += own->links[provider];
        sum.fallbacks += own->fallbacks;
        sum.error = own->fallbacks ? own->error : sum.error;
        sum.messages += own->messages;
        sum.read_bytes += own->read_bytes;
        sum.written_bytes += own->written_bytes;
    }
    return sum;
}

void status_fabric_print(const struct status_view *view)
{
    const struct wire_fabric_status sum = sum_of(view);
    const char *head = "  fabric    ";
    for (uint32_t provider = 0; provider < FABRIC_PROVIDERS; provider++) {
        if (sum.links[provider] == 0)
            continue;
        printf("%s%u connection%s by libfabric's %s\n", head, sum.links[provider],
               sum.links[provider] == 1 ? "" : "s", fabric_name(provider));
        head = "            ";
    }
    if (sum.fallbacks > 0)
        printf("%s%u fell back to TCP: %s\n", head, sum.fallbacks, fabric_why(sum.error));
}

json_t *status_fabric_json(const struct status_view *view)
{
    const struct wire_fabric_status sum = sum_of(view);
    json_t *object =
        json_pack("{s:I, s:s?, s:I, s:I, s:I}", "fallbacks", (json_int_t)sum.fallbacks, "why",
                  sum.fallbacks ? fabric_why(sum.error) : NULL, "messages",
                  (json_int_t)sum.messages, "rma_read_bytes", (json_int_t)sum.read_bytes,
                  "rma_written_bytes", (json_int_t)sum.written_bytes);
    for (uint32_t provider = 0; provider < FABRIC_PROVIDERS; provider++)
        json_object_set_new(object, fabric_name(provider), json_integer(sum.links[provider]));
    return object;
}
