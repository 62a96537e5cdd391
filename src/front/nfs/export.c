/* SPDX-License-Identifier: MIT */
/* Exports and file handles.
 *
 * An export is a key for mounting. Servers hold its client to the key's volume, squash and id map,
 * as they do with any mount. The gateway adds what only it can see: the caller's address, and how
 * he has proved who he is.
 *
 * Invariants.
 * X1. Each call is admitted by the newest map. Servers judge the user by the inode alone.
 * X2. A handle is the key's number and the inode's number. All gateways make the same one, for
 *     ever. It is signed by the export's key: who could guess one would need no right to the
 *     directories above. Servers refuse an inode that lies outside the key's volume.
 * X3. The map is that of the roster's client. The client of a removed export gets no newer one.
 * X4. AUTH_SYS counts only from a port that needs root, unless the export says otherwise. Else any
 *     user of a client machine could claim to be another one. */
#include "front/nfs/export.h"

#include "client/past.h"
#include "front/nfs/link.h"
#include "map/rights.h"

#define SEEK_PAUSE_NS (100 * NS_PER_MS)
#define PROOFS        (MAP_EXPORT_SYS | MAP_EXPORT_KRB5 | MAP_EXPORT_KRB5I | MAP_EXPORT_KRB5P)

static bool counts(const struct map_key *key)
{
    return key && key->export.flags != 0 && !key->revoked &&
           (key->rights.ends_ns == 0 || env_wall_ns() < key->rights.ends_ns);
}

const struct map_key *export_key(const struct nfs_export *export)
{
    const struct map_view *view = map_client_view(client_map(export->gateway->options.roster));
    const struct map_key *key = view ? map_view_key(view, export->key) : NULL;
    return counts(key) ? key : NULL;
}

bool export_has(const struct nfs_export *export, uint32_t flags)
{
    const struct map_key *key = export_key(export);
    return key && (key->export.flags & flags);
}

static struct nfs_export *numbered(const struct nfs_gateway *gateway, uint64_t key)
{
    struct nfs_export *export;
    list_for_each (export, &gateway->exports, link) {
        if (export->key == key)
            return export;
    }
    return NULL;
}

bool nfs_has_export(const struct nfs_gateway *gateway, uint64_t key)
{
    return numbered(gateway, key) != NULL;
}

static bool lacks_any(const struct nfs_gateway *gateway)
{
    const struct map_view *view = map_client_view(client_map(gateway->options.roster));
    for (uint32_t i = 0; view && i < view->header->key_count; i++) {
        if (counts(&view->keys[i]) && !numbered(gateway, view->keys[i].number))
            return true;
    }
    return false;
}

void exports_refresh(struct nfs_gateway *gateway)
{
    if (!gateway->options.find_exports || !lacks_any(gateway))
        return;
    fiber_mutex_lock(&gateway->exports_seeking);
    if (env_now_ns() >= gateway->exports_sought_ns + SEEK_PAUSE_NS) {
        gateway->options.find_exports(gateway->options.context);
        gateway->exports_sought_ns = lacks_any(gateway) ? env_now_ns() : 0;
    }
    fiber_mutex_unlock(&gateway->exports_seeking);
}

bool export_is_for(const struct nfs_call *call, const struct nfs_export *export)
{
    const struct map_key *key = export_key(export);
    return key && map_export_admits(&key->export, &call->caller.way.peer);
}

static int refuse(struct nfs_call *call, const char *name, const char *why, int result)
{
    refusal_note(call, name, why);
    return result;
}

void exports_refuse_proof(struct nfs_call *call)
{
    refusal_note(call, "-", "its credentials are not valid");
}

bool exports_know(struct nfs_call *call)
{
    const struct nfs_export *export;
    exports_refresh(call->gateway);
    list_for_each (export, &call->gateway->exports, link) {
        if (export_is_for(call, export)) {
            link_trust(call->link);
            return true;
        }
    }
    return refuse(call, "-", "no export is for this address", false);
}

struct nfs_export *export_named(struct nfs_call *call, struct slice name)
{
    struct nfs_export *export;
    exports_refresh(call->gateway);
    list_for_each (export, &call->gateway->exports, link) {
        const struct map_key *key = export_key(export);
        if (!key || !slice_equal(name, slice_of_text(key->name)))
            continue;
        if (export_is_for(call, export))
            return export;
        refusal_note(call, key->name, "the export is not for this address");
    }
    return NULL;
}

int export_admit(struct nfs_call *call, const struct nfs_export *export)
{
    const struct map_key *key = export_key(export);
    const struct nfs_caller *caller = &call->caller;
    call->asked.several |= call->asked.export && call->asked.export != export;
    call->asked.export = export;
    if (!key)
        return -ESTALE;
    const uint32_t flags = key->export.flags;
    if (!map_export_admits(&key->export, &caller->way.peer))
        return refuse(call, key->name, "the export is not for this address", -EACCES);
    if (!(flags & caller->proof & PROOFS))
        return -EKEYREJECTED; /* clients try out what is wanted */
    if (flags & ~caller->proof & MAP_EXPORT_TLS)
        return refuse(call, key->name, "the export needs TLS (xprtsec=tls)", -EKEYREJECTED);
    if ((caller->proof & MAP_EXPORT_SYS) && !(flags & MAP_EXPORT_ANY_PORT) &&
        caller->way.peer.port >= NFS_PORT_OF_USERS) /* X4 */
        return refuse(call, key->name, "the port is not below 1024 (resvport, --any-port)",
                      -EACCES);
    link_trust(call->link);
    return 0;
}

uint32_t export_flavors(const struct nfs_export *export, uint32_t flavors[EXPORT_FLAVORS_MAX])
{
    static const uint32_t rows[EXPORT_FLAVORS_MAX][2] = {{MAP_EXPORT_KRB5P, FLAVOR_KRB5 + 2},
                                                         {MAP_EXPORT_KRB5I, FLAVOR_KRB5 + 1},
                                                         {MAP_EXPORT_KRB5, FLAVOR_KRB5},
                                                         {MAP_EXPORT_SYS, ONC_SYS}};
    uint32_t count = 0;
    for (uint32_t i = 0; i < EXPORT_FLAVORS_MAX; i++) {
        if (export_has(export, rows[i][0]))
            flavors[count++] = rows[i][1];
    }
    return count;
}

struct nfs_node export_root(struct nfs_export *export)
{
    return (struct nfs_node){export, client_root(export->client)};
}

bool export_hides(const struct nfs_export *export, uint64_t ino)
{
    return ino == client_root(export->gateway->options.roster);
}

/* ---- handles --------------------------------------------------------------------------------- */

/* X2 */
static uint64_t signature_of(const struct nfs_export *export, const struct nfs_handle *handle)
{
    const uint64_t words[] = {handle->ino, (uint64_t)handle->volume << 32 | handle->snapshot};
    return siphash(&export->signs, words, ARRAY_COUNT(words));
}

struct slice handle_make(const struct nfs_node *node, struct nfs_handle *room)
{
    struct past_id past = {.ino = node->ino};
    *room = (struct nfs_handle){0};
    if (node->export && client_is_past(node->ino))
        (void)client_past_find(node->export->client, node->ino, &past); /* else it is stale */
    if (node->export) {
        *room = (struct nfs_handle){node->export->key, past.ino, past.volume, past.snapshot, 0};
        room->signature = signature_of(node->export, room);
    }
    return slice_of(room, sizeof *room);
}

int handle_take(struct nfs_call *call, struct slice bytes, struct nfs_node *ret_node)
{
    static const struct nfs_handle root;
    struct nfs_handle handle;
    if (bytes.bytes != sizeof handle)
        return refuse(call, "-", "the file handle is malformed", -EBADF);
    memcpy(&handle, bytes.data, sizeof handle);
    if (memcmp(&handle, &root, sizeof root) == 0) {
        *ret_node = (struct nfs_node){0};
        return 0;
    }
    if (!numbered(call->gateway, handle.key))
        exports_refresh(call->gateway);
    struct nfs_node node = {numbered(call->gateway, handle.key), handle.ino};
    const struct map_key *key = node.export ? export_key(node.export) : NULL;
    if (key && handle.signature != signature_of(node.export, &handle))
        return refuse(call, key->name, "the file handle is forged", -ESTALE);
    if (!key || handle.ino == 0 || client_is_past(handle.ino) ||
        export_hides(node.export, handle.ino))
        return -ESTALE;
    if (handle.snapshot != 0 && export_is_for(call, node.export))
        node.ino = client_past_number(
            node.export->client, &(struct past_id){handle.ino, handle.volume, handle.snapshot});
    *ret_node = node;
    return 0;
}

int handle_admit(struct nfs_call *call, struct slice handle, struct nfs_node *ret_node)
{
    const int result = handle_take(call, handle, ret_node);
    return result < 0 ? result : ret_node->export ? export_admit(call, ret_node->export) : -EBADF;
}
