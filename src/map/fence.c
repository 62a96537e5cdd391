/* SPDX-License-Identifier: MIT */
/* Fences: what a client has sent before takes no effect any more, on no server.
 *
 * Problem. A server takes from a silent client what it had granted it, and gives it to another one.
 * The first client may still have requests under way, which lean on the grant: in the network, in a
 * server's queue, in a log. Each would change what the other client now relies on.
 *
 * Way. Each request says by which version of the map its sender acts. A fence is a row of the map:
 * a session, and the version that brought the row.
 *
 *     a primary --MOUNT_FENCE--> map leader: one command for all who ask now -> version v
 *        every server: refuses what the session sent by a map older than v; waits until what it
 *                      had begun before has ended; says "v is settled" with its next beat
 *     a primary <------ok------- map leader: v is settled on every server that is up
 *
 * A client that lives gets version v, drops what it was granted (fenced hook), and acts by v from
 * then on. It repeats the requests that were refused, with the same session, slots and numbers.
 *
 * Invariants.
 * F1 A client sends with a version only after all hooks for that version have returned.
 * F2 A server looks at its newest map in the turn in which it appends a client's change to a log
 *    (group_append). Whatever a request waited for before, it cannot pass a fence.
 * F3 A server calls v settled only when each change that it had appended for clients before v came
 *    has taken effect here, or will show no reader a second state: another primary commits what it
 *    holds before it serves.
 * F4 A fence leaves the map in the change that raises oldest_version to its version. So what it
 *    refused stays refused. A client that finds its own map older than that may have been fenced
 *    without seeing it, and drops what it was granted.
 * F5 What was granted is named by the version by which it was asked for, at the first attempt. It
 *    is void once the client was fenced after that, even if the answer comes later. So are requests
 *    that lean on it: they must not be repeated by a newer map (map_ask.leans_on).
 *
 * Crash cases. The map leader dies: who asked asks the next one, for the same version if it had
 * been told one, which then hears all servers anew. A server dies: it counts until the map says
 * that it is down, and its lease is over then; its next process serves only by a map that names it,
 * which has the fence. A server that is silent holds up a fence for as long as its lease.
 *
 * Limits. MAP_FENCES_MAX clients at a time. A client could lie about its version.
 *
 * Not here. What a client believes without asking a server ends by its own clock. Who grants waits
 * for that. test/model/fence.pml has explored all this. */
#include "map/client_internal.h"

#include "base/errors.h"
#include "base/plant.h"

#define FENCE_TIMEOUT_NS (4 * NS_PER_S) /* the leader answers within half of it */
#define FENCE_PAUSE_NS   (50 * NS_PER_MS)

int map_client_admit(struct map_client *client, const struct map_sender *sender)
{
    const struct map_view *view = map_client_view(client);
    if (!view)
        return 0;
    /* N3 of retain.c: by the newer map, the request is refused for good. */
    bool retained = sender->changes && !sender->is_server && map_view_retains(view, sender->volume);
    return retained || map_view_refuses(view, sender) ? -ERR_STALE_MAP : 0;
}

int map_client_fence(struct map_client *client, uint64_t session, uint64_t deadline_ns)
{
    struct wire_mount_fence_req body = {.session = session};
    assert(session != 0 && rpc_identity(client->rpc)->node != 0);
    for (;;) {
        uint64_t now_ns = env_now_ns();
        if (now_ns >= deadline_ns)
            return -ERR_TIMED_OUT;
        struct rpc_call call = {.type = RPC_MOUNT_FENCE,
                                .body = &body,
                                .deadline_ns = MIN(now_ns + FENCE_TIMEOUT_NS, deadline_ns)};
        int result = map_client_call_leader(client, &call);
        struct wire_mount_fence_rep reply;
        if (rpc_reply_body(&call, &reply, sizeof reply, NULL) && reply.version > 0)
            body.version = reply.version; /* it stands: from now on we only wait */
        rpc_call_fini(&call);
        if (result == 0)
            return 0;
        map_client_wait_leader(client, MIN(env_now_ns() + FENCE_PAUSE_NS, deadline_ns));
    }
}

/* ---- the fenced client --------------------------------------------------------------------- */

void map_client_on_fenced(struct map_client *client, map_fenced_fn fenced, void *context)
{
    assert(!client->fenced);
    client->fenced = fenced;
    client->fenced_context = context;
}

uint64_t map_client_void_version(const struct map_client *client)
{
    return client->void_version;
}

void map_client_look_for_fence(struct map_client *client, const struct map_view *view)
{
    const struct rpc_identity *identity = rpc_identity(client->rpc);
    const struct map_sender self = {
        .session = identity->session,
        .map_version = client->view ? client->view->header->version : 0,
        .is_server = identity->node != 0 || !client->view, /* without a map nothing was granted */
    };
    if (map_view_refuses(view, &self)) /* F4 */
        client->void_version = view->header->version;
}
