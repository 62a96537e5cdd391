/* SPDX-License-Identifier: MIT */
/* The gateway for NFS.
 *
 * Problem. Many machines can mount nothing but NFS. Their users are to have the same files, locks
 * and rights as those of any mount, and a gateway's death is to cost them only a pause.
 *
 * Picture.
 *   link.c -> call.c (kerberos.c) -> v3.c, mount.c, nlm.c      v4.c -> op_*.c, state.c, session.c
 *                                       |                                |
 *                                    export.c, node.c, file.c <----------'
 *                                       |
 *                           a client for each export, and one for the roster
 *
 * Invariants.
 * W1. A gateway keeps nothing that outlives it. Handles name inodes, locks are the cluster's, and
 *     the roster lies in the cluster.
 * W2. It has no more rights than the keys of its exports give. Servers judge each user.
 * W3. A call waits for the cluster for as long as that takes, as a client of NFS expects.
 *     So the client of an export has the options hard and true_root.
 *
 * Crash cases. The gateway dies: writes that were not committed may be gone, and the next gateway
 * has another verifier, so clients send them again. Opens and locks are reclaimed (roster.c).
 *
 * Limits. One reactor serves all. A change of names or attributes, but for the size, is
 * acknowledged when all members of its group have it in memory, as on a mount. */
#include "base/mem.h"
#include "client/client_adapter.h"
#include "format/metric.h"
#include "front/nfs/delegation.h"
#include "front/nfs/link.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"

struct nfs_gateway *nfs_new(const struct nfs_options *options)
{
    struct nfs_gateway *gateway = mem_zalloc(sizeof *gateway);
    assert(options->lease_ns > 0 && options->lease_ns <= NFS_LEASE_MAX_NS);
    gateway->options = *options;
    gateway->number =
        1 + (uint32_t)(env_entropy_u64() % (UINT32_MAX - 1)); /* as no special id has */
    gateway->verifier = env_entropy_u64();
    list_init(&gateway->exports);
    fiber_mutex_init(&gateway->exports_seeking);
    gateway->links = links_new();
    gateway->files = files_new();
    gateway->replays = replays_new();
    gateway->refusals = refusals_new();
    gateway->roster = roster_new();
    gateway->trunks = trunks_new(&options->secret);
    gateway->nlm = nlm_new();
    gateway->clients = clients_new();
    gateway->states = states_new();
    gateway->layouts = layouts_new();
    return gateway;
}

uint64_t nfs_digest(const struct nfs_gateway *gateway, uint64_t seed, struct slice bytes)
{
    const struct {
        struct seal_key secret;
        uint64_t seed;
    } key = {gateway->options.secret, seed};
    const struct seal_key digest = seal_derive(slice_of(&key, sizeof key), bytes);
    return be64_load(digest.bytes);
}

void nfs_add_export(struct nfs_gateway *gateway, uint64_t key, const char *secret,
                    struct client *client)
{
    const struct seal_key signs = seal_derive(slice_of_text(secret), slice_of_text("nfs handles"));
    struct nfs_export *export = mem_alloc(sizeof *export);
    *export = (struct nfs_export){.gateway = gateway, .key = key, .client = client};
    memcpy(&export->signs, &signs, sizeof export->signs);
    list_push_back(&gateway->exports, &export->link);
    client_on_forget(client, delegations_forget, gateway);
    client_on_closes(client, files_close_idle);
    client_ignore_reads(client); /* a delegation for reading promises no time of access */
}

int nfs_listen(struct nfs_gateway *gateway, struct net_addr *addr)
{
    const int result = links_listen(gateway, addr);
    if (result < 0)
        return result;
    gateway->addr = *addr;
    roster_start(gateway);
    return 0;
}

void nfs_stop(struct nfs_gateway *gateway)
{
    struct nfs_export *export;
    portmap_leave(gateway);
    list_for_each_held (export, &gateway->exports, link) {
        if (export_key(export))
            client_flush_all(export->client);
    }
}

struct buf_slice nfs_answer(struct nfs_gateway *gateway, const struct net_addr *peer,
                            struct buf *request)
{
    return call_serve(gateway, NULL, &(struct stream_way){*peer, *peer}, request);
}

void nfs_metrics(const struct nfs_gateway *gateway, struct writer *samples)
{
    const struct nfs_export *export;
    uint64_t read_bytes = 0, write_bytes = 0;
    list_for_each (export, &gateway->exports, link) {
        struct client_stats stats;
        client_stats(export->client, &stats);
        read_bytes += stats.read_bytes;
        write_bytes += stats.write_bytes;
    }
    metric_put(samples, METRIC_MEMORY, mem_heap_bytes(NULL));
    links_metrics(gateway->links, samples);
    metric_put(samples, METRIC_NFS_READ, read_bytes);
    metric_put(samples, METRIC_NFS_WRITTEN, write_bytes);
    metric_put(samples, METRIC_NFS_REFUSALS, gateway->refused);
    metric_put(samples, METRIC_NFS_CLIENTS, clients_count(gateway->clients));
    metric_put(samples, METRIC_NFS_AWAITED, roster_awaited(gateway));
    metric_put_labeled(samples, METRIC_NFS_STATES, "open", states_count(gateway->states, V4_OPEN));
    metric_put_labeled(samples, METRIC_NFS_STATES, "lock", states_count(gateway->states, V4_LOCK));
    metric_put_labeled(samples, METRIC_NFS_STATES, "delegation",
                       states_count(gateway->states, V4_DELEGATION));
    metric_put_labeled(samples, METRIC_NFS_STATES, "layout",
                       states_count(gateway->states, V4_LAYOUT));
    for (const struct nfs_served *served = gateway->served;
         served < gateway->served + NFS_SERVED_MAX; served++) {
        if (!served->name)
            continue;
        metric_put_histogram(samples, METRIC_NFS_DURATION, served->name, &served->durations);
        metric_put_labeled(samples, METRIC_NFS_ERRORS, served->name, served->errors);
    }
}
