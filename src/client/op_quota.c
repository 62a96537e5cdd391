/* SPDX-License-Identifier: MIT */
/* Quotas: each group of metadata says what it has, and the sum is made here. The group of the
 * volume's directory has the limits. */
#include "client/client_quota.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "client/client_internal.h"

enum { ASK_WIDTH = 32 };

/* ---- lists ----------------------------------------------------------------------------------- */

static void quotas_add(struct client_quotas *quotas, const struct client_quota *quota)
{
    if (quotas->count == quotas->room) {
        quotas->room = MAX(2 * quotas->room, 64u);
        quotas->all = mem_realloc(quotas->all, quotas->room * sizeof quotas->all[0]);
    }
    quotas->all[quotas->count++] = *quota;
}

void client_quotas_fini(struct client_quotas *quotas)
{
    mem_free(quotas->all);
    *quotas = (struct client_quotas){0};
}

static const struct quota_amount no_limit = {QUOTA_NO_LIMIT, QUOTA_NO_LIMIT};

static void add_usage(struct client_quotas *quotas, const struct wire_usage *usage)
{
    const struct client_quota quota = {
        .id = usage->id, .has = usage->has, .dirs = usage->dirs, .most = no_limit};
    quotas_add(quotas, &quota);
}

static int by_id(const void *a, const void *b)
{
    const struct client_quota *left = a, *right = b;
    return left->id < right->id ? -1 : left->id > right->id;
}

/* One entry for each id: what groups have is added, and there is one limit at most. */
static void merge(struct client_quotas *quotas)
{
    uint32_t count = 0;
    if (quotas->count > 0)
        qsort(quotas->all, quotas->count, sizeof quotas->all[0], by_id);
    for (uint32_t i = 0; i < quotas->count; i++) {
        struct client_quota *from = &quotas->all[i], *to = count ? &quotas->all[count - 1] : NULL;
        if (!to || to->id != from->id) {
            quotas->all[count++] = *from;
            continue;
        }
        to->has.bytes += from->has.bytes;
        to->has.inodes += from->has.inodes;
        to->dirs += from->dirs;
        if (from->is_set) {
            to->is_set = true;
            to->most = from->most;
        }
    }
    quotas->count = count;
}

/* ---- what there is --------------------------------------------------------------------------- */

/* A question to all groups of metadata. */
struct census {
    struct client *client;
    const struct client_cred *cred;
    struct quota_id whose;
    bool one; /* only this id */
    uint64_t deadline_ns;
    struct client_quotas *quotas;
    uint32_t count;
    uint32_t groups[MAP_GROUPS_MAX];
};

static int take_usages(struct client_quotas *quotas, struct slice tail)
{
    struct wire_usage usage;
    if (tail.bytes % sizeof usage != 0)
        return -ERR_CORRUPT_WIRE;
    for (uint32_t at = 0; at < tail.bytes; at += sizeof usage) {
        memcpy(&usage, (const uint8_t *)tail.data + at, sizeof usage);
        add_usage(quotas, &usage);
    }
    return 0;
}

static may_yield int ask_group(void *context, uint32_t index)
{
    const struct census *census = context;
    struct client *client = census->client;
    const struct client_cred *cred = census->cred;
    struct wire_meta_rep rep = {0};
    struct wire_meta_req req = {
        .session = client->session,
        .ino = CFS_ROOT_INO,
        .uid = cred->uid,
        .gid = cred->gid,
        .group_count = (uint8_t)MIN(cred->group_count, (uint32_t)META_GROUPS_MAX),
        .volume = census->whose.volume,
        .mode = census->whose.kind,
        .rdev = census->whose.id,
        .size = census->one,
    };
    int result = 0;
    while (result == 0 && !rep.eof) {
        struct map_ask call = {
            .type = RPC_USAGE,
            .route = MAP_ROUTE_GROUP,
            .group = census->groups[index],
            .body = &req,
            .tail = {slice_of(cred->groups, req.group_count * sizeof cred->groups[0])},
            .deadline_ns = census->deadline_ns,
        };
        struct slice tail;
        result = MIN(client_call(client, &call), 0);
        if (result == 0 && !rpc_reply_body(&call.rpc, &rep, sizeof rep, &tail))
            result = -ERR_CORRUPT_WIRE;
        if (result == 0)
            result =
                take_usages(census->quotas, slice_of(tail.data, MIN(rep.tail_bytes, tail.bytes)));
        map_ask_fini(&call);
        if (result == 0 && !rep.eof && rep.cookie <= req.rdev)
            result = -ERR_CORRUPT_WIRE;
        req.rdev = (uint32_t)rep.cookie;
    }
    return result;
}

static may_yield int ask_all(struct census *census)
{
    const struct map_view *view = map_client_view(census->client->map);
    const struct gather_width width = {"client-quota", ASK_WIDTH};
    census->count = 0;
    for (uint32_t i = 0; view && i < view->header->group_count; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            census->groups[census->count++] = view->groups[i].id;
    }
    return gather_each(census->count, width, ask_group, census);
}

static may_yield int ask_usage(struct client *client, const struct client_cred *cred,
                               const struct quota_id *whose, bool one, uint64_t deadline_ns,
                               struct client_quotas *quotas)
{
    struct census *census = mem_zalloc(sizeof *census);
    census->client = client;
    census->cred = cred;
    census->whose = *whose;
    census->one = one;
    census->deadline_ns = deadline_ns;
    census->quotas = quotas;
    int result = ask_all(census);
    mem_free(census);
    return result;
}

/* ---- what there may be ----------------------------------------------------------------------- */

static const struct map_volume *volume_of(const struct client *client, uint32_t volume)
{
    const struct map_view *view = map_client_view(client->map);
    const struct map_volume *row = view ? map_view_volume(view, volume) : NULL;
    return row && row->root != 0 ? row : NULL;
}

static may_yield int ask_limits(struct client *client, const struct client_cred *cred,
                                const struct quota_id *whose, bool one, uint64_t deadline_ns,
                                struct client_quotas *quotas)
{
    const struct map_volume *volume = volume_of(client, whose->volume);
    uint64_t from = one ? whose->id : 0;
    bool eof = false;
    int result = volume ? 0 : -EINVAL;
    if (result < 0 || volume->limits == 0)
        return result;
    const uint64_t root = volume->root;
    while (result == 0 && !eof) {
        struct meta_call meta = {
            .type = RPC_LIMITS,
            .req = {.ino = root, .mode = whose->kind, .rdev = (uint32_t)from, .size = one},
            .deadline_ns = deadline_ns};
        struct wire_limit limit;
        result = meta_call(client, cred, &meta);
        if (result == 0 && meta.tail.bytes % sizeof limit != 0)
            result = -ERR_CORRUPT_WIRE;
        for (uint32_t at = 0; result == 0 && at < meta.tail.bytes; at += sizeof limit) {
            memcpy(&limit, (const uint8_t *)meta.tail.data + at, sizeof limit);
            const struct client_quota quota = {
                .id = limit.whose.id, .is_set = true, .most = limit.most};
            quotas_add(quotas, &quota);
        }
        eof = one || meta.rep.eof;
        if (result == 0 && !eof && meta.rep.cookie <= from)
            result = -ERR_CORRUPT_WIRE;
        from = meta.rep.cookie;
        meta_call_fini(&meta);
    }
    return result;
}

/* Who has no limit of his own has that of all others, but for root and project 0. The list is
 * sorted, and that one is the last. */
static void spread_limit(struct client_quotas *quotas)
{
    const struct client_quota *last = quotas->count ? &quotas->all[quotas->count - 1] : NULL;
    for (uint32_t i = 0; last && last->id == QUOTA_ALL && i + 1 < quotas->count; i++) {
        struct client_quota *quota = &quotas->all[i];
        if (!quota->is_set && quota->id != 0)
            quota->most = last->most;
    }
}

int client_quota_list(struct client *client, const struct client_cred *cred,
                      const struct quota_id *whose, struct client_quotas *ret_quotas)
{
    const struct quota_id all = {.volume = whose->volume, .kind = whose->kind};
    *ret_quotas = (struct client_quotas){0};
    int result = ask_limits(client, cred, &all, false, 0, ret_quotas);
    if (result == 0)
        result = ask_usage(client, cred, &all, false, 0, ret_quotas);
    merge(ret_quotas);
    spread_limit(ret_quotas);
    return result;
}

int client_quota_get(struct client *client, const struct client_cred *cred,
                     const struct quota_id *whose, uint64_t deadline_ns,
                     struct client_quota *ret_quota)
{
    struct client_quotas quotas = {0};
    *ret_quota = (struct client_quota){.id = whose->id, .most = no_limit};
    int result = ask_limits(client, cred, whose, true, deadline_ns, &quotas);
    if (result == 0)
        result = ask_usage(client, cred, whose, true, deadline_ns, &quotas);
    for (uint32_t i = 0; i < quotas.count; i++) /* the server knows him by one number */
        quotas.all[i].id = whose->id;
    merge(&quotas);
    if (result == 0 && quotas.count > 0)
        *ret_quota = quotas.all[0];
    client_quotas_fini(&quotas);
    return result;
}

int client_quota_set(struct client *client, const struct client_cred *cred,
                     const struct quota_id *whose, const struct quota_amount *most)
{
    const struct map_volume *volume = volume_of(client, whose->volume);
    struct wire_limit limit = {.whose = *whose, .most = most ? *most : no_limit};
    if (!volume)
        return -EINVAL;
    struct meta_call meta = {.type = RPC_LIMIT,
                             .req = {.ino = volume->root, .mode = !most},
                             .value = slice_of(&limit, sizeof limit)};
    int result = meta_call(client, cred, &meta);
    meta_call_fini(&meta);
    return result;
}

/* ---- projects -------------------------------------------------------------------------------- */

static may_yield int project_of(struct client *client, const struct client_cred *cred, uint64_t ino,
                                uint64_t deadline_ns, uint32_t *ret_project)
{
    struct meta_call meta = {.type = RPC_GETATTR, .req.ino = ino, .deadline_ns = deadline_ns};
    struct wire_attr attr;
    int result = meta_call_attr(client, cred, &meta, &attr);
    if (result == 0)
        *ret_project = meta.rep.project;
    return result;
}

int client_project(struct client *client, const struct client_cred *cred, uint64_t ino,
                   uint32_t *ret_project)
{
    return project_of(client, cred, ino, 0, ret_project);
}

int client_set_project(struct client *client, const struct client_cred *cred, uint64_t ino,
                       uint32_t project)
{
    struct meta_call meta = {.type = RPC_PROJECT, .req = {.ino = ino, .rdev = project}};
    return meta_call_change(client, cred, &meta);
}

/* ---- df -------------------------------------------------------------------------------------- */

static void show_limit(const struct client_quota *quota, struct wire_statfs *statfs,
                       uint64_t *inodes)
{
    const struct quota_amount *most = &quota->most, *has = &quota->has;
    if (most->bytes != QUOTA_NO_LIMIT) {
        const uint64_t left = most->bytes - MIN(most->bytes, has->bytes);
        statfs->free_bytes = MIN(statfs->free_bytes, left);
        statfs->size_bytes = MIN(statfs->size_bytes, most->bytes);
    }
    if (most->inodes != QUOTA_NO_LIMIT && most->inodes < statfs->inodes_max) {
        statfs->inodes_max = most->inodes;
        *inodes = has->inodes;
    }
}

/* Is there a limit anywhere? If not, df does without the inode's server, which may be dead. */
static bool has_limits(const struct client *client)
{
    const struct map_view *view = map_client_view(client->map);
    for (uint32_t i = 0; view && i < view->header->volume_count; i++) {
        if (view->volumes[i].limits != 0)
            return true;
    }
    return false;
}

void client_statfs_limit(struct client *client, const struct client_cred *cred, uint64_t ino,
                         struct wire_statfs *statfs, uint64_t *inodes)
{
    const uint64_t deadline_ns = env_now_ns() + CLIENT_STATFS_NS;
    struct quota_id whose = {0};
    struct client_quota quota;
    struct wire_attr attr;
    if (!has_limits(client) || client_is_past(ino) || client_getattr(client, cred, ino, &attr) < 0)
        return;
    const struct map_volume *volume = volume_of(client, attr.volume);
    if (!volume || volume->limits == 0)
        return;
    whose.volume = attr.volume;
    if (client_quota_get(client, cred, &whose, deadline_ns, &quota) == 0)
        show_limit(&quota, statfs, inodes);
    whose.kind = QUOTA_PROJECT;
    if (project_of(client, cred, ino, deadline_ns, &whose.id) == 0 && whose.id != 0 &&
        client_quota_get(client, cred, &whose, deadline_ns, &quota) == 0)
        show_limit(&quota, statfs, inodes);
}
