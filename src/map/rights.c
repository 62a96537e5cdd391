/* SPDX-License-Identifier: MIT */
/* What a key allows, beside its role (struct map_rights).
 *
 * Problem. Who has a key may run a client of his own. So the cluster says what his key allows, and
 * each server looks at it for each request, whatever the client says of itself.
 *
 * Where it is looked at. There is one place for each:
 *     ends_ns, revoked,   net, before a request is served: map_view_admit. It knows the types that
 *     read_only           change files (format/rpc.c). OPEN and RELEASE, which may lead to changes,
 *                         look themselves (meta/op_open.c)
 *     volume              metadata servers, where they read an inode for somebody (meta/op.c,
 *                         meta/txn_rows.c). Who cannot open a file there has no capability for its
 *                         bytes (data/cap.c)
 *     squash, ids         metadata servers, where a request is decoded and where its answer leaves
 *                         (meta/op_caller.c); for access control lists, meta/op_acl.c; for the
 *                         directories above an inode, meta/ancestor.c
 *     export              NFS gateways, which have the key: they alone know who their clients are
 *
 * Invariants.
 * A1. A number stands in the map with the same rights for ever. For others, give out another key.
 * A2. Requests about files by a key for mounting are served only by a map that has the key. So a
 *     server that lags behind never takes a new key for one without limits. A key that the map
 *     has forgotten is refused as one that was taken back (K3, K4 in machine_key.c).
 * A3. ids is applied before squash, so that nobody becomes root of the cluster by his numbers.
 * A4. A server that passes messages on says whose they are (net/relay.c), and both look.
 *
 * Limits. An administrator's key can end, but not be limited otherwise: he could give himself
 * another.
 *
 * Not here. Data servers know no users: who may use the bytes of a file, the server that opens it
 * says (data/cap.c). */
#include "base/assert.h"
#include "base/errors.h"
#include "base/hash.h"
#include "base/plant.h"
#include "map/rights.h"

static const struct map_rights all;
/* For a request that was admitted, and has waited until its key was forgotten. */
static const struct map_rights nothing = {.read_only = 1,
                                          .squash = MAP_SQUASH_ALL,
                                          .squash_uid = MAP_ID_OVERFLOW,
                                          .squash_gid = MAP_ID_OVERFLOW,
                                          .volume = UINT32_MAX};

uint64_t map_view_newest_mount_key(const struct map_view *view)
{
    for (uint32_t i = view->header->key_count; i > 0; i--) {
        if (view->keys[i - 1].role == KEY_MOUNT)
            return view->keys[i - 1].number;
    }
    return 0;
}

/* For a caller whose key the view lacks. */
static bool is_forgotten(const struct map_view *view, const struct rpc_caller *caller)
{
    return view && caller->role == KEY_MOUNT && caller->key < map_view_newest_mount_key(view);
}

int map_view_admit(const struct map_view *view, const struct rpc_caller *caller, uint32_t type,
                   uint64_t wall_ns)
{
    const struct map_key *key = view ? map_view_key(view, caller->key) : NULL;
    if (key && (key->revoked || (key->rights.ends_ns && wall_ns >= key->rights.ends_ns)))
        return -EKEYREJECTED;
    if (caller->role != KEY_MOUNT)
        return 0;
    if (key && key->number == view->site->settings.key && type != RPC_HELLO)
        return rpc_is_of_line(type) ? 0 : -EPERM; /* the other site is no client */
    if (!key && is_forgotten(view, caller))
        return -EKEYREJECTED;
    if (!key) /* A2 */
        return rpc_row(type)->in_session && !PLANT(MAP_NEW_KEY_TRUSTED) ? -ERR_BUSY : 0;
    return key->rights.read_only && rpc_changes(type) ? -EROFS : 0;
}

const struct map_rights *map_view_rights(const struct map_view *view,
                                         const struct rpc_caller *caller)
{
    const struct map_key *key =
        view && caller->role == KEY_MOUNT ? map_view_key(view, caller->key) : NULL;
    if (key)
        return &key->rights;
    return is_forgotten(view, caller) ? &nothing : &all;
}

bool map_view_is_gateway(const struct map_view *view, uint64_t number)
{
    const struct map_key *key = view ? map_view_key(view, number) : NULL;
    return key && key->export.flags != 0;
}

/* ---- users and groups ------------------------------------------------------------------------ */

bool map_rights_renumber(const struct map_rights *rights)
{
    return rights->squash != MAP_SQUASH_NONE || rights->ids[0].kinds != 0;
}

uint64_t map_rights_holder(const struct map_rights *rights, uint64_t session)
{
    if (!map_rights_renumber(rights))
        return session;
    struct map_rights users = *rights;
    users.ends_ns = users.volume = users.read_only = 0;
    return session ^ hash_bytes(&users, sizeof users, 0);
}

/* from and to: where a range begins, as counted on either side. */
static bool translate(const struct map_id_range *range, uint32_t from, uint32_t to, uint32_t *id)
{
    if (*id < from || *id - from >= range->count)
        return false;
    *id = to + (*id - from);
    return true;
}

uint32_t map_rights_id_in(const struct map_rights *rights, enum map_id_kind kind, uint32_t id)
{
    bool mapped = rights->ids[0].kinds == 0;
    if (!map_rights_renumber(rights))
        return id;
    for (uint32_t i = 0; !mapped && i < MAP_ID_RANGES_MAX; i++) {
        const struct map_id_range *range = &rights->ids[i];
        mapped = (range->kinds & kind) && translate(range, range->inside, range->outside, &id);
    }
    if (rights->squash == MAP_SQUASH_ALL || (rights->squash && mapped && id == 0)) /* A3 */
        return kind == MAP_ID_USER ? rights->squash_uid : rights->squash_gid;
    return mapped ? id : (uint32_t)MAP_ID_NONE;
}

/* How many numbers below `end` the ranges give on that way, and do not take. */
static uint32_t count_displaced(const struct map_id_range *ranges, enum map_id_kind kind,
                                uint32_t end, bool inward)
{
    uint32_t count = 0;
    for (const struct map_id_range *gives = ranges; gives < ranges + MAP_ID_RANGES_MAX; gives++) {
        const uint32_t low = inward ? gives->outside : gives->inside;
        const uint32_t high = MIN(low + gives->count, end);
        if (!(gives->kinds & kind) || high <= low)
            continue;
        count += high - low;
        for (uint32_t i = 0; i < MAP_ID_RANGES_MAX; i++) {
            const uint32_t first = inward ? ranges[i].inside : ranges[i].outside;
            const uint32_t from = MAX(first, low), to = MIN(first + ranges[i].count, high);
            count -= (ranges[i].kinds & kind) && from < to ? to - from : 0;
        }
    }
    return count;
}

/* The ranges displace as many numbers on one way as on the other. The two sets pair in order, so no
 * two numbers become one. */
static uint32_t cross_displaced(const struct map_id_range *ranges, enum map_id_kind kind,
                                uint32_t id, bool inward)
{
    const uint32_t rank = count_displaced(ranges, kind, id, inward);
    uint32_t low = 0, high = MAP_ID_NONE;
    if (id == MAP_ID_NONE || count_displaced(ranges, kind, id + 1, inward) == rank)
        return id;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (count_displaced(ranges, kind, middle + 1, !inward) > rank)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

uint32_t map_ids_cross(const struct map_id_range *ranges, enum map_id_kind kind, uint32_t id,
                       bool inward)
{
    for (uint32_t i = 0; i < MAP_ID_RANGES_MAX; i++) {
        const struct map_id_range *range = &ranges[i];
        const uint32_t from = inward ? range->inside : range->outside;
        const uint32_t to = inward ? range->outside : range->inside;
        if ((range->kinds & kind) && translate(range, from, to, &id))
            return id;
    }
    return cross_displaced(ranges, kind, id, inward);
}

uint32_t map_rights_id_out(const struct map_rights *rights, enum map_id_kind kind, uint32_t id)
{
    if (rights->ids[0].kinds == 0)
        return id;
    for (uint32_t i = 0; i < MAP_ID_RANGES_MAX; i++) {
        const struct map_id_range *range = &rights->ids[i];
        if ((range->kinds & kind) && translate(range, range->outside, range->inside, &id))
            return id;
    }
    return MAP_ID_OVERFLOW;
}

uint32_t map_rights_pose(const struct map_rights *rights, enum map_id_kind kind, uint32_t id)
{
    const uint32_t tries[] = {id, 0}; /* root may be squashed to it */
    for (uint32_t i = 0; i < ARRAY_COUNT(tries); i++) {
        if (map_rights_id_in(rights, kind, map_rights_id_out(rights, kind, tries[i])) == id)
            return id;
    }
    return map_rights_id_in(rights, kind, MAP_ID_NONE);
}

/* ---- validation ------------------------------------------------------------------------------ */

static bool apart(uint32_t one, uint32_t one_count, uint32_t other, uint32_t other_count)
{
    return one < other ? other - one >= one_count : one - other >= other_count;
}

bool map_id_ranges_valid(const struct map_id_range *ranges)
{
    static const struct map_id_range none;
    for (uint32_t i = 0; i < MAP_ID_RANGES_MAX; i++) {
        const struct map_id_range *range = &ranges[i];
        if (range->kinds == 0 && memcmp(range, &none, sizeof none) == 0)
            continue;
        if (range->kinds == 0 || range->kinds > (MAP_ID_USER | MAP_ID_GROUP) || range->count == 0 ||
            range->count > MAP_ID_NONE - range->inside ||
            range->count > MAP_ID_NONE - range->outside || (i > 0 && ranges[i - 1].kinds == 0))
            return false;
        for (uint32_t j = 0; j < i; j++) {
            const struct map_id_range *other = &ranges[j];
            if ((range->kinds & other->kinds) &&
                (!apart(range->inside, range->count, other->inside, other->count) ||
                 !apart(range->outside, range->count, other->outside, other->count)))
                return false;
        }
    }
    return true;
}

bool map_rights_valid(const struct map_rights *rights, uint32_t role)
{
    const struct map_rights only_ends = {.ends_ns = rights->ends_ns};
    bool squashes = rights->squash != MAP_SQUASH_NONE;
    if (role != KEY_MOUNT)
        return memcmp(rights, &only_ends, sizeof only_ends) == 0;
    return rights->read_only <= 1 && rights->squash <= MAP_SQUASH_ALL &&
           rights->squash_uid != MAP_ID_NONE && rights->squash_gid != MAP_ID_NONE &&
           (squashes || (rights->squash_uid == 0 && rights->squash_gid == 0)) &&
           map_id_ranges_valid(rights->ids);
}

/* ---- exports --------------------------------------------------------------------------------- */

struct map_net map_net_of(const uint8_t ip[16], uint32_t prefix)
{
    struct map_net net = {.prefix = prefix};
    assert(prefix <= 8 * sizeof net.ip);
    memcpy(net.ip, ip, prefix / 8);
    if (prefix % 8)
        net.ip[prefix / 8] = (uint8_t)(ip[prefix / 8] & 0xff00 >> prefix % 8);
    return net;
}

static bool net_has(const struct map_net *net, const uint8_t ip[16])
{
    const struct map_net around = map_net_of(ip, net->prefix);
    return memcmp(around.ip, net->ip, sizeof net->ip) == 0;
}

bool map_export_admits(const struct map_export *export, const struct net_addr *addr)
{
    for (uint32_t i = 0; i < export->net_count; i++) {
        if (net_has(&export->nets[i], addr->ip))
            return true;
    }
    return false;
}

bool map_export_name_valid(const char *name)
{
    size_t count = 0;
    for (; name[count]; count++) {
        const char c = name[count];
        const bool plain =
            (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
        if (!plain && (count == 0 || (c != '.' && c != '-')))
            return false;
    }
    return count > 0 && count < MAP_NAME_BYTES;
}

bool map_export_valid(const struct map_key *key)
{
    const uint32_t flavours = MAP_EXPORT_SYS | MAP_EXPORT_KERBEROS;
    const uint32_t known = flavours | MAP_EXPORT_TLS | MAP_EXPORT_LABELS | MAP_EXPORT_ANY_PORT;
    const struct map_export *export = &key->export;
    for (uint32_t i = 0; i < MAP_EXPORT_NETS_MAX; i++) {
        const struct map_net *net = &export->nets[i];
        if (net->prefix > (i < export->net_count ? 8 * sizeof net->ip : 0) ||
            !net_has(net, net->ip))
            return false;
    }
    if (export->flags == 0)
        return export->net_count == 0;
    return key->role == KEY_MOUNT && map_export_name_valid(key->name) &&
           (export->flags & flavours) && !(export->flags & ~known) && export->net_count > 0 &&
           export->net_count <= MAP_EXPORT_NETS_MAX;
}
