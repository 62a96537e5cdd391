/* SPDX-License-Identifier: MIT */
/* Retention: a volume in which nothing changes before a date.
 *
 * Problem. Records that the law wants, or the last good copies before an attack, have to survive
 * everybody who could remove them: users, root on a mount, an administrator whose key was stolen.
 * And each server has a clock, which can be wrong, or be set.
 *
 * Way. The map names the date of a volume (map_volume.retain_s). While it does, servers refuse all
 * changes in the volume, whoever asks. No server looks at a clock for that. Only the map's leader
 * does, to take the date out of the map when it is over.
 *
 *     (none) --VOLUME_SET: retain--> a date --VOLUME_SET: a later one--> a date --...
 *        ^                                                                 |
 *        `---- the leader: more than half of all hosts say that it is over -'
 *
 * Who sets a date first has all mounts send what they keep back (SNAPSHOT_FLUSH in
 * meta/snapshot.c). For SNAPSHOT_FLUSHED_NS they keep nothing back, and once they see the map they
 * keep nothing back in this volume. So each write either has come before, or fails where the
 * program can see it.
 *
 * Invariants.
 * N1. A date only becomes later (machine_volume.c). Only the leader takes it out, and names the one
 *     that is over, so a later one that was set meanwhile stays.
 * N2. It is over when more than half of all hosts in the map say so, each by its own clock. Who is
 *     silent has not said so.
 * N3. Once VOLUME_SET is answered, nothing changes any more. Servers look at their newest map in
 *     the turn in which they append a client's change (map_client_admit), and the answer waits
 *     until all have the map, and have ended what they had begun (F3 of fence.c).
 * N4. A cold start changes nothing either, because nobody could write again what it takes. So who
 *     sets a date has all groups flush before that, and again for what came in between.
 *
 * Limits. With one host, its clock decides; with two, both have to agree. Who is root on more than
 * half of the servers can set their clocks, or erase the disks. An administrator's key can add
 * servers, so who has it can get there with machines of his own.
 *
 * Not here. What is refused: meta/op_protect.c, data/door.c. What removes things by itself, and
 * then does not: meta/trash.c, meta/schedule.c. */
#include "map/server_internal.h"

#include "base/errors.h"
#include "base/log.h"
#include "base/plant.h"
#include "map/admin.h"

#define HEARD_NS  (5 * NS_PER_S) /* what a host said of its clock counts for so long */
#define SETTLE_NS (2 * NS_PER_S) /* of one request; then the caller asks again */

/* N2. A host's clock is what it said, and the time since then by ours that nobody sets. */
static bool is_over(const struct map_server *server, uint64_t until_s)
{
    uint32_t hosts = 0, over = 0;
    for (uint32_t i = 0; i < server->view->header->node_count; i++) {
        const struct map_node *node = &server->view->nodes[i];
        const struct contact *contact = server->contacts[node->id];
        if (node->target != 0)
            continue;
        hosts++;
        if (!contact || contact->beat_ns == 0)
            continue;
        uint64_t since_ns = env_now_ns() - contact->beat_ns;
        over += since_ns < HEARD_NS && (contact->wall_ns + since_ns) / NS_PER_S >= until_s;
    }
    return PLANT(MAP_RETAIN_ONE_CLOCK) ? over > 0 : 2 * over > hosts;
}

/* ---- setting a date -------------------------------------------------------------------------- */

may_yield int server_retain(struct map_server *server, uint32_t volume, uint64_t until_s)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = MAP_VOLUME_RETAIN};
    const struct map_volume *known = map_view_volume(server->view, volume);
    if (!known || known->root == 0)
        return -ENOENT;
    if (until_s < known->retain_s || until_s == 0)
        return -EPERM; /* N1 */
    if (until_s > known->retain_s &&
        (is_over(server, until_s) || until_s > env_wall_ns() / NS_PER_S + MAP_RETAIN_MAX_S))
        return -EINVAL; /* the caller's clock is wrong, and nobody could take it back */
    if (until_s > known->retain_s) {
        const struct map_volume wanted = {.id = volume, .retain_s = until_s};
        int result = server_propose_volume(server, &command, &wanted);
        if (result < 0)
            return result;
        log_info("volume-retain", "volume=%u until=%lu", volume, until_s);
    }
    return server_await_settled(server, server->view->header->version, env_now_ns() + SETTLE_NS);
}

/* ---- its end --------------------------------------------------------------------------------- */

bool controller_retention(struct map_server *server, uint64_t *ret_deadline_ns)
{
    const struct map_command command = {.type = MAP_COMMAND_VOLUME_SET, .op = MAP_VOLUME_FREE};
    for (uint32_t i = 0; i < server->view->header->volume_count; i++) {
        const struct map_volume volume = server->view->volumes[i];
        if (volume.retain_s == 0)
            continue;
        if (is_over(server, volume.retain_s)) {
            log_info("volume-free", "volume=%u until=%lu", volume.id, volume.retain_s);
            return server_propose_volume(server, &command, &volume) == 0;
        }
        *ret_deadline_ns = MIN(*ret_deadline_ns, env_now_ns() + NS_PER_S);
    }
    return false;
}
