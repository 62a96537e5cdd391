/* SPDX-License-Identifier: MIT */
/* What a line of the audit log is about, in words.
 *
 * Requests come here unchecked, refused ones too. Some hold secrets, so only chosen fields are
 * printed. Servers know no paths: volumes and inodes go by their numbers. Names stay as they are,
 * and cmd/audit.c escapes them. */
#include "node/node_internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "format/wire_group.h"
#include "format/wire_level.h"
#include "format/wire_meta.h"
#include "format/wire_net.h"
#include "format/wire_quota.h"
#include "format/wire_site.h"
#include "format/wire_snapshot.h"
#include "format/wire_tier.h"
#include "format/wire_trace.h"

#define WORD(words, index) ((index) < ARRAY_COUNT(words) ? (words)[index] : "unknown")

/* Append to a text that has AUDIT_ABOUT_MAX bytes of room. */
__attribute__((format(printf, 2, 3))) static void say(char *text, const char *format, ...)
{
    const size_t used = strlen(text);
    va_list args;
    va_start(args, format);
    vsnprintf(text + used, AUDIT_ABOUT_MAX - used, format, args);
    va_end(args);
}

/* ---- metadata -------------------------------------------------------------------------------- */

static void say_name(char *text, struct slice name)
{
    if (name.bytes > 0)
        say(text, " %.*s", (int)MIN(name.bytes, (size_t)META_NAME_MAX), (const char *)name.data);
}

static void say_most(char *text, const char *what, uint64_t most)
{
    if (most == QUOTA_NO_LIMIT)
        say(text, " %s=none", what);
    else
        say(text, " %s=%" PRIu64, what, most);
}

static void say_limit(char *text, struct slice value, bool removes)
{
    static const char *const kinds[QUOTA_KINDS] = {"volume", "user", "group", "project"};
    struct wire_limit limit;
    if (value.bytes != sizeof limit)
        return;
    memcpy(&limit, value.data, sizeof limit);
    say(text, ": %s%s", limit.whose.id == QUOTA_ALL ? "each " : "", WORD(kinds, limit.whose.kind));
    if (limit.whose.kind != QUOTA_VOLUME && limit.whose.id != QUOTA_ALL)
        say(text, " %u", limit.whose.id);
    if (removes) {
        say(text, " default");
        return;
    }
    say_most(text, "bytes", limit.most.bytes);
    say_most(text, "files", limit.most.inodes);
}

static void say_schedule(char *text, struct slice value)
{
    static const char *const periods[SNAPSHOT_PERIODS] = {"hourly", "daily", "weekly", "monthly"};
    struct wire_schedule schedule;
    say(text, ": %s", value.bytes > 0 ? "set" : "show");
    if (value.bytes != sizeof schedule)
        return;
    memcpy(&schedule, value.data, sizeof schedule);
    for (uint32_t i = 0; i < SNAPSHOT_PERIODS; i++)
        say(text, " %s=%u", periods[i], schedule.keep[i]);
}

/* Empty, if the tail is too short. */
static struct slice take(struct reader *reader, uint32_t bytes)
{
    const void *data = reader_take(reader, bytes);
    return slice_of(data, reader_ok(reader) ? bytes : 0);
}

static void say_verb(char *text, const struct rpc_act *act, const struct map_view *view)
{
    static const char *const borders[] = {"remove", "create", "tell the other site"};
    const struct wire_meta_req *req = act->body;
    const struct map_volume *volume = view && req->ino ? map_view_volume_at(view, req->ino) : NULL;
    struct reader reader;
    reader_init(&reader, act->tail.data, act->tail.bytes);
    const struct slice name = take(&reader, req->name_bytes);
    const struct slice name2 = take(&reader, req->name2_bytes);
    (void)take(&reader, req->group_count * (uint32_t)sizeof(uint32_t));
    const struct slice value = take(&reader, req->value_bytes);
    if (volume)
        say(text, "volume %u, ", volume->id);
    say(text, "inode %" PRIu64, req->ino);
    switch (act->type) {
    case RPC_VOLUME:
        say(text, ": %s", WORD(borders, req->mode));
        break;
    case RPC_SNAPSHOT: /* as in op_snapshot, all other modes remove */
        say(text, ": %s", req->mode == 1 ? "create" : req->mode == 2 ? "flush mounts" : "remove");
        if (req->mode != 2)
            say_name(text, name);
        break;
    case RPC_SCHEDULE:
        say_schedule(text, value);
        break;
    case RPC_LIMIT:
        say_limit(text, value, req->mode == 1);
        break;
    case RPC_PROJECT:
        say(text, ": project %u", req->rdev);
        break;
    case RPC_RESTORE:
        say(text, ": inode %" PRIu64 " as", req->ino2);
        say_name(text, name);
        break;
    default:
        say_name(text, name);
        say_name(text, name2);
    }
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void say_job(char *text, const struct wire_job_order_req *job)
{
    static const char *const orders[MAP_JOB_ORDERS] = {"pause", "resume", "cancel", "rate"};
    say(text, "%s: %s", map_job_name(job->kind), WORD(orders, job->order));
    if (job->order == MAP_JOB_RATE)
        say(text, " %u MiB/s", job->mib_per_s);
}

static void say_site(char *text, const struct wire_site_set_req *site, struct slice tail)
{
    static const char *const states[] = {"no other site", "paired", "failed over"};
    struct map_site_settings set;
    say(text, "%s%s", WORD(states, site->state), site->paused ? ", paused" : "");
    if (tail.bytes < sizeof set)
        return;
    memcpy(&set, tail.data, sizeof set);
    if (set.invited_ns)
        say(text, ", with an invitation");
    if (set.bytes_per_s)
        say(text, ", %" PRIu64 " bytes/s", set.bytes_per_s);
    if (set.from_minute != set.to_minute)
        say(text, ", %02d:%02d-%02d:%02d", set.from_minute / 60, set.from_minute % 60,
            set.to_minute / 60, set.to_minute % 60);
}

static void say_node_change(char *text, const struct wire_node_change_req *change)
{
    static const char *const intents[] = {"keep", "drain", "remove"};
    say(text, "node %u: %s%s", change->node, WORD(intents, change->intent),
        change->alone ? " this disk" : "");
}

static void say_node_add(char *text, const struct wire_node_add_req *add)
{
    struct net_addr addr;
    char addr_text[NET_ADDR_TEXT_MAX];
    map_node_addr(&add->node, &addr);
    net_addr_print(&addr, addr_text);
    say(text, "%s%s", addr_text, add->replace ? ": replace" : "");
}

static void say_key(char *text, const struct map_key *key)
{
    static const char *const roles[] = {"unknown", "mount", "admin", "node"};
    static const char *const squashes[] = {"none", "root", "all"};
    const struct map_rights *rights = &key->rights;
    say(text, "%.*s: %s%s%s", (int)MAP_NAME_BYTES, key->name, WORD(roles, key->role),
        key->export.flags ? ", export" : "", rights->read_only ? ", read-only" : "");
    if (rights->volume)
        say(text, ", volume %u", rights->volume);
    if (rights->squash)
        say(text, ", squash %s", WORD(squashes, rights->squash));
}

static void say_revoke(char *text, const struct wire_key_revoke_req *revoke,
                       const struct map_view *view)
{
    const struct map_key *key = view ? map_view_key(view, revoke->number) : NULL;
    say(text, "key %016" PRIx64, revoke->number);
    if (key) {
        say(text, ", ");
        say_key(text, key);
    }
}

static void say_volume_add(char *text, const struct map_volume *volume)
{
    say(text, "inode %" PRIu64 " in volume %u", volume->root, volume->parent);
    if (volume->origin_snapshot)
        say(text, ": clone of snapshot %u of volume %u", volume->origin_snapshot, volume->origin);
}

static void say_volume_set(char *text, const struct wire_volume_set_req *set)
{
    static const char *const settings[] = {"redundancy", "trash",      "retain",      "free",
                                           "limits",     "pack_after", "compress",    "dedup",
                                           "tier",       "upload",     "evict_space", "evict_after",
                                           "send",       "locks",      "seeded"};
    static const char *const squeezes[] = {"inherit", "off", "lz4", "zstd", "auto"};
    static const char *const dedups[] = {"inherit", "off", "on"};
    say(text, "volume %u: %s=", set->volume, WORD(settings, set->setting));
    if (set->setting == MAP_VOLUME_REDUNDANCY)
        say(text, "%u+%u", map_redundancy_k(set->value), map_redundancy_m(set->value));
    else if (set->setting == MAP_VOLUME_SQUEEZE)
        say(text, "%s", WORD(squeezes, set->value));
    else if (set->setting == MAP_VOLUME_DEDUP)
        say(text, "%s", WORD(dedups, set->value));
    else
        say(text, "%" PRIu64, set->value);
}

static void say_object(char *text, const struct file_id *file, uint32_t index)
{
    say(text, "volume %u, inode %" PRIu64 ", object %u", file->volume, file->ino, index);
}

#define BODY(name) ((const struct wire_##name##_req *)act->body)

static void say_request(char *text, const struct rpc_act *act, const struct map_view *view)
{
    switch (act->type) {
    case RPC_NODE_CHANGE:
        say_node_change(text, act->body);
        break;
    case RPC_NODE_ADD:
        say_node_add(text, act->body);
        break;
    case RPC_KEY_ADD:
        say_key(text, &BODY(key_add)->key);
        break;
    case RPC_KEY_REVOKE:
        say_revoke(text, act->body, view);
        break;
    case RPC_VOLUME_ADD:
        say_volume_add(text, &BODY(volume_add)->volume);
        break;
    case RPC_VOLUME_REMOVE:
        say(text, "volume %u", BODY(volume_remove)->volume);
        break;
    case RPC_VOLUME_SET:
        say_volume_set(text, act->body);
        break;
    case RPC_BUCKET_ADD:
        say(text, "bucket %.*s", (int)MAP_BUCKET_NAME_BYTES, BODY(bucket_add)->place.name);
        break;
    case RPC_BUCKET_KEY:
        say(text, "bucket %u", BODY(bucket_key)->bucket);
        break;
    case RPC_TIER_CHECK:
        say(text, "group %u, from pack %" PRIu64, act->group, BODY(tier_check)->from);
        break;
    case RPC_TIER_WARM:
        say_object(text, &BODY(tier_warm)->file, BODY(tier_warm)->index);
        break;
    case RPC_SITE_SET:
        say_site(text, act->body, act->tail);
        break;
    case RPC_COPIES_RAISE:
        say(text, "%u copies", BODY(copies_raise)->copies);
        break;
    case RPC_FINALIZE:
        say(text, "format level %u", BODY(finalize)->level);
        break;
    case RPC_JOB_ORDER:
        say_job(text, act->body);
        break;
    case RPC_GROUP_SKIP:
        say(text, "group %u, record %" PRIu64, act->group, BODY(group_skip)->seq);
        break;
    case RPC_TRACE:
        if (BODY(trace)->inos[0])
            say(text, "inode %" PRIu64, BODY(trace)->inos[0]);
        break;
    case RPC_RELAY:
        say(text, "node %u", BODY(relay)->node);
        break;
    default:
        break;
    }
}

void node_audit_about(const struct rpc_act *act, const struct map_view *view,
                      char ret_text[AUDIT_ABOUT_MAX])
{
    static const bool is_verb[RPC_TYPE_MAX + 1] = {
#define META_VERB(NAME, name, number, does, flags) [number] = true,
#include "format/verb_table.h"
#undef META_VERB
    };
    ret_text[0] = '\0';
    if (!act->body)
        return;
    assert(act->type <= RPC_TYPE_MAX);
    if (is_verb[act->type])
        say_verb(ret_text, act, view);
    else if (act->type == RPC_ANNOUNCE && act->tail.bytes > 0)
        say(ret_text, "%.*s", (int)act->tail.bytes, (const char *)act->tail.data);
    else if (act->type >= RPC_OBJ_READ && act->type <= RPC_OBJ_WHERE && act->type != RPC_CELL_READ)
        say_object(ret_text, &BODY(obj)->file, BODY(obj)->index);
    else
        say_request(ret_text, act, view);
}
