/* SPDX-License-Identifier: MIT */
/* Who did what to the cluster, and who was refused.
 *
 * net tells of each act and each refusal (rpc.h). Here they get words and names, and go to who runs
 * the node. Each node tells of what it has answered itself: acts are answered by the leader of the
 * map group, refusals by whoever was asked.
 *
 * A stranger can cause refusals as fast as he likes. So of those, only some are told: AT_ONCE, then
 * one each PAUSE_NS. The next that is told says how many were not. */
#include "node/node_internal.h"

#include <stdio.h>

#include "base/errors.h"
#include "format/wire_group.h"
#include "format/wire_level.h"
#include "format/wire_site.h"

enum { AT_ONCE = 100 };
#define PAUSE_NS (100 * NS_PER_MS)

static const char *role_name(uint32_t role)
{
    static const char *const names[] = {"stranger", "mount", "admin", "node"};
    return role < ARRAY_COUNT(names) ? names[role] : "unknown";
}

static void describe_job(const struct wire_job_order_req *job, char *text, size_t size)
{
    static const char *const orders[MAP_JOB_ORDERS] = {"pause", "resume", "cancel", "rate"};
    snprintf(text, size, "%s: %s", map_job_name(job->kind),
             job->order < MAP_JOB_ORDERS ? orders[job->order] : "unknown");
    if (job->order == MAP_JOB_RATE)
        snprintf(text + strlen(text), size - strlen(text), " %u MiB/s", job->mib_per_s);
}

static void describe_finalize(const struct wire_finalize_req *finalize, char *text, size_t size)
{
    snprintf(text, size, "format level %u", finalize->level);
}

static void describe_site(const struct wire_site_set_req *site, char *text, size_t size)
{
    static const char *const states[] = {"no other site", "paired", "failed over"};
    snprintf(text, size, "%s%s",
             site->state < ARRAY_COUNT(states) ? states[site->state] : "unknown",
             site->paused ? ", paused" : "");
}

/* What the act is about. */
static void describe(const struct rpc_act *act, char *text, size_t size)
{
    static const char *const intents[] = {"keep", "drain", "remove"};
    static const char *const settings[] = {"redundancy", "trash",      "retain",      "free",
                                           "limits",     "pack_after", "compress",    "dedup",
                                           "tier",       "upload",     "evict_space", "evict_after",
                                           "send",       "locks",      "seeded"};
    const struct wire_node_change_req *change = act->body;
    const struct wire_node_add_req *add = act->body;
    const struct wire_key_add_req *key = act->body;
    const struct wire_key_revoke_req *revoke = act->body;
    const struct wire_group_skip_req *skip = act->body;
    const struct wire_volume_set_req *set = act->body;
    const struct wire_bucket_add_req *bucket = act->body;
    const struct wire_bucket_key_req *blobs = act->body;
    const struct wire_copies_raise_req *raise = act->body;
    struct net_addr addr;
    char addr_text[NET_ADDR_TEXT_MAX];
    text[0] = '\0';
    if (!act->body)
        return;
    switch (act->type) {
    case RPC_NODE_CHANGE:
        snprintf(text, size, "node %u: %s", change->node,
                 change->intent < ARRAY_COUNT(intents) ? intents[change->intent] : "unknown");
        break;
    case RPC_NODE_ADD:
        map_node_addr(&add->node, &addr);
        net_addr_print(&addr, addr_text);
        snprintf(text, size, "%s%s", addr_text, add->replace ? ": replace" : "");
        break;
    case RPC_KEY_ADD:
        snprintf(text, size, "%.*s: %s", (int)MAP_NAME_BYTES, key->key.name,
                 role_name(key->key.role));
        break;
    case RPC_KEY_REVOKE:
        snprintf(text, size, "key %016llx", (unsigned long long)revoke->number);
        break;
    case RPC_VOLUME_SET:
        if (set->setting == MAP_VOLUME_REDUNDANCY) {
            snprintf(text, size, "volume %u: redundancy=%u+%u", set->volume,
                     map_redundancy_k(set->value), map_redundancy_m(set->value));
            break;
        }
        snprintf(text, size, "volume %u: %s=%llu", set->volume,
                 set->setting < ARRAY_COUNT(settings) ? settings[set->setting] : "unknown",
                 (unsigned long long)set->value);
        break;
    case RPC_BUCKET_ADD:
        snprintf(text, size, "bucket %.*s", (int)MAP_BUCKET_NAME_BYTES, bucket->place.name);
        break;
    case RPC_BUCKET_KEY:
        snprintf(text, size, "bucket %u", blobs->bucket);
        break;
    case RPC_SITE_SET:
        describe_site(act->body, text, size);
        break;
    case RPC_COPIES_RAISE:
        snprintf(text, size, "%u copies", raise->copies);
        break;
    case RPC_FINALIZE:
        describe_finalize(act->body, text, size);
        break;
    case RPC_JOB_ORDER:
        describe_job(act->body, text, size);
        break;
    case RPC_GROUP_SKIP:
        snprintf(text, size, "record %llu", (unsigned long long)skip->seq);
        break;
    default:
        break;
    }
}

static bool is_told(struct node_audit *audit)
{
    uint64_t now_ns = env_now_ns();
    uint64_t first_ns = now_ns > AT_ONCE * PAUSE_NS ? now_ns - AT_ONCE * PAUSE_NS : 0;
    audit->full_ns = MAX(audit->full_ns, first_ns);
    if (audit->full_ns + PAUSE_NS > now_ns) {
        audit->untold++;
        return false;
    }
    audit->full_ns += PAUSE_NS;
    return true;
}

static void saw(void *context, const struct rpc_act *act)
{
    struct node *node = context;
    const struct map_view *view = node->map ? map_client_view(node->map) : NULL;
    const struct map_key *key = view && act->key ? map_view_key(view, act->key) : NULL;
    char from[NET_ADDR_TEXT_MAX], about[128];
    if (act->status < 0 && !is_told(&node->audit))
        return;
    net_addr_print(&act->addr, from);
    describe(act, about, sizeof about);
    const struct node_act told = {
        .node = node->config.node,
        .act = act->type == RPC_HELLO ? "connect" : rpc_row(act->type)->name,
        .about = about,
        .role = role_name(act->role),
        .key = act->key,
        .name = key ? key->name : "",
        .from = from,
        .result = act->status < 0 ? error_name(act->status) : "done",
        .untold = node->audit.untold,
    };
    node->audit.untold = 0;
    node->options.acted(node->options.context, &told);
}

void node_audit_start(struct node *node)
{
    if (node->options.acted)
        rpc_set_witness(node->rpc, &(struct rpc_witness){saw, node});
}
