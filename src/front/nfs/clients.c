/* SPDX-License-Identifier: MIT */
/* The life of clients of NFS 4.
 *
 *   SETCLIENTID, EXCHANGE_ID --> unconfirmed --SETCLIENTID_CONFIRM, CREATE_SESSION--> confirmed
 *   confirmed --silent for a lease and a half, DESTROY_CLIENTID, a later boot is confirmed--> ended
 *
 * Invariants.
 * K1. A name has at most one confirmed client, and one that is not.
 * K2. A client may reclaim for one lease, if the roster has its name and its boot.
 * K3. A client of 4.1 whose gateway lives is passed on to it, so it has one id at all gateways.
 * K4. A name that has state, or may reclaim some, belongs to its principal. Names are easy to
 *     guess, so under AUTH_SYS the user counts, and whether his port vouches for him. The earlier
 *     client may get state between the two steps, so the second one decides. Nothing yields between
 *     that decision and the earlier client's end.
 * K5. A client whose call is being served does not expire: the cluster may be what it waits for.
 *     Nor does one whose machine has a call that waits for room: that may be its renewal. Nor does
 *     any while the gateway hears nobody.
 * K6. A client is confirmed only when earlier ones with its name have ended. Their owners have the
 *     same numbers, so they would give back its locks.
 * K7. A name that another gateway has entered belongs to that entry's principal, unless anybody can
 *     claim to be him. If that gateway is dead, the end of its grace period removes the entry.
 * K8. An entry goes with the last client of its name, confirmed or not. Else K7 would keep the name
 *     for as long as the gateway lives. */
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "front/nfs/link.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"

enum { CLIENTS_MAX = 1 << 16, UNCONFIRMED_MAX = 1024 };
enum { PRINCIPAL_KINDS = 3, PRINCIPAL_USERS_PORT = 2 }; /* the low bits of v4_principal */
enum {
    EXCHANGE_METADATA_SERVER = 0x20000,
    EXCHANGE_UPDATE = 0x40000000,
    EXCHANGE_KNOWN = 0x40070107
};
#define EXCHANGE_CONFIRMED 0x80000000u

struct v4_clients {
    struct htable by_id, by_name;
    struct list confirmed, unconfirmed, ending;
    struct waitq ended;
    uint32_t unconfirmed_count;
    bool sweeps;
};

struct v4_clients *clients_new(void)
{
    struct v4_clients *clients = mem_zalloc(sizeof *clients);
    htable_init(&clients->by_id);
    htable_init(&clients->by_name);
    list_init(&clients->confirmed);
    list_init(&clients->unconfirmed);
    list_init(&clients->ending);
    waitq_init(&clients->ended);
    return clients;
}

uint32_t clients_count(const struct v4_clients *clients)
{
    return (uint32_t)clients->by_id.count - clients->unconfirmed_count;
}

struct v4_client *v4_client_get(struct v4_client *client)
{
    client->refs++;
    return client;
}

void v4_client_put(struct v4_client *client)
{
    if (!client || --client->refs > 0)
        return;
    assert(client->ended);
    owners_forget(client, UINT64_MAX);
    assert(client->owner_count == 0 && client->state_count == 0);
    link_end(client->callback_link);
    mem_free(client);
}

struct v4_client *v4_client_find(struct nfs_gateway *gateway, uint64_t id)
{
    struct htable_node *node = htable_first(&gateway->clients->by_id, hash_u64(id));
    return node ? container_of(node, struct v4_client, by_id) : NULL;
}

static struct v4_client *named(struct nfs_gateway *gateway, uint64_t name, bool confirmed)
{
    struct htable_node *node = htable_first(&gateway->clients->by_name, name);
    for (; node; node = htable_next(node)) {
        struct v4_client *client = container_of(node, struct v4_client, by_name);
        if (client->confirmed == confirmed)
            return client;
    }
    return NULL;
}

struct v4_client *v4_client_named(struct nfs_gateway *gateway, uint64_t name)
{
    return named(gateway, name, true);
}

void v4_client_renew(struct v4_client *client)
{
    client->renewed_ns = env_now_ns();
    if (client->ended || !client->confirmed)
        return;
    list_remove(&client->link);
    list_push_back(&client->gateway->clients->confirmed, &client->link);
}

/* K4. Those of Kerberos are odd. */
uint64_t v4_principal(const struct nfs_call *call)
{
    const struct nfs_caller *caller = &call->caller;
    if (caller->principal)
        return caller->principal;
    return (uint64_t)caller->uid << 2 |
           (caller->way.peer.port >= NFS_PORT_OF_USERS ? PRINCIPAL_USERS_PORT : 0);
}

/* K7 */
static bool is_taken_elsewhere(const struct v4_client *client, const struct roster_entry *entry)
{
    return entry->gateway != client->gateway->number && entry->principal != client->principal &&
           (entry->principal & PRINCIPAL_KINDS) != PRINCIPAL_USERS_PORT;
}

bool v4_client_may_reclaim(const struct v4_client *client)
{
    return !client->reclaimed && env_now_ns() < client->reclaims_until_ns;
}

/* K4 */
static bool is_taken(const struct v4_client *client, uint64_t principal)
{
    return client && client->principal != principal &&
           (client->state_count > 0 || v4_client_may_reclaim(client));
}

/* ---- ending ---------------------------------------------------------------------------------- */

/* The caller gets the reference of the tables. */
static void unlist(struct v4_client *client)
{
    struct v4_clients *clients = client->gateway->clients;
    client->ended = true;
    htable_remove(&clients->by_id, &client->by_id);
    htable_remove(&clients->by_name, &client->by_name);
    list_remove(&client->link);
    clients->unconfirmed_count -= !client->confirmed;
    sessions_end(client);
}

static void end_begin(struct v4_client *client)
{
    unlist(client);
    list_push_back(&client->gateway->clients->ending, &client->link);
}

/* K8 */
static may_yield void leave_roster(struct v4_client *client)
{
    fiber_mutex_lock(&client->confirming); /* its entry may be on its way */
    fiber_mutex_unlock(&client->confirming);
    struct v4_client *heir = named(client->gateway, client->name, false);
    if (heir)
        heir->is_entered = true;
    else if (!named(client->gateway, client->name, true))
        roster_remove(client->gateway, (struct roster_key){ROSTER_V4, client->name});
}

static may_yield void end_finish(struct v4_client *client)
{
    while (!list_empty(&client->states))
        state_end(list_first(&client->states, struct v4_state, link));
    if (client->is_entered)
        leave_roster(client);
    list_remove(&client->link);
    waitq_wake_all(&client->gateway->clients->ended);
    v4_client_put(client);
}

static may_yield void end(struct v4_client *client)
{
    end_begin(client);
    end_finish(client);
}

/* It may wait for a group that is down. Other clients expire meanwhile. */
static may_yield void expire_fiber(void *arg)
{
    end_finish(arg);
}

static void expire(struct v4_client *client)
{
    end_begin(client);
    fiber_spawn("nfs-expire", expire_fiber, client);
}

/* One that is not confirmed has an entry at most. NULL is fine. */
static void drop(struct v4_client *client)
{
    if (client && client->is_entered) {
        expire(client);
    } else if (client) {
        unlist(client);
        v4_client_put(client);
    }
}

static bool is_ending(const struct v4_clients *clients, uint64_t name)
{
    const struct v4_client *client;
    list_for_each (client, &clients->ending, link) {
        if (client->name == name)
            return true;
    }
    return false;
}

/* K6. The client's own end waits for the caller. */
static may_yield void await_ends(const struct v4_client *client)
{
    while (!client->ended && is_ending(client->gateway->clients, client->name))
        (void)waitq_wait(&client->gateway->clients->ended, 0); /* no deadline */
}

static struct v4_client *oldest(struct list *list, uint64_t silent_ns)
{
    struct v4_client *client = list_empty(list) ? NULL : list_first(list, struct v4_client, link);
    return client && env_now_ns() >= client->renewed_ns + silent_ns ? client : NULL;
}

static may_yield void sweep_fiber(void *arg)
{
    struct nfs_gateway *gateway = arg;
    struct v4_clients *clients = gateway->clients;
    const uint64_t lease_ns = gateway->options.lease_ns;
    struct v4_client *client;
    while (clients->by_id.count > 0) {
        fiber_sleep(lease_ns / 8);
        const bool is_deaf = links_are_stuck(gateway->links);
        list_for_each (client, &clients->confirmed, link) {
            owners_forget(client, env_now_ns() - MIN(env_now_ns(), lease_ns)); /* S4 in state.c */
            client->renewed_ns = is_deaf ? env_now_ns() : client->renewed_ns;  /* K5 */
        }
        while ((client = oldest(&clients->unconfirmed, lease_ns)))
            drop(client);
        while ((client = oldest(&clients->confirmed, lease_ns + lease_ns / 2))) {
            char peer[NET_ADDR_TEXT_MAX];
            if (client->calls > 0 || links_put_off(gateway->links, &client->way.peer)) { /* K5 */
                v4_client_renew(client);
                continue;
            }
            net_addr_print(&client->way.peer, peer);
            if (client->state_count > 0)
                log_info("nfs-expired", "client=%s states=%u", peer, client->state_count);
            expire(client);
            fiber_yield();
        }
    }
    clients->sweeps = false;
}

/* ---- beginning ------------------------------------------------------------------------------- */

/* NULL: there are too many. */
static struct v4_client *client_new_for(struct nfs_call *call, uint64_t name, uint64_t boot)
{
    struct nfs_gateway *gateway = call->gateway;
    struct v4_clients *clients = gateway->clients;
    uint64_t id;
    drop(named(gateway, name, false)); /* K1 */
    if (clients->unconfirmed_count == UNCONFIRMED_MAX)
        drop(oldest(&clients->unconfirmed, 0));
    if (clients->by_id.count == CLIENTS_MAX)
        return NULL;
    do
        id = (uint64_t)gateway->number << 32 | (uint32_t)env_entropy_u64();
    while (v4_client_find(gateway, id));
    struct v4_client *client = mem_alloc(sizeof *client);
    *client = (struct v4_client){.gateway = gateway,
                                 .id = id,
                                 .name = name,
                                 .boot = boot,
                                 .principal = v4_principal(call),
                                 .way = call->caller.way,
                                 .refs = 1,
                                 .renewed_ns = env_now_ns(),
                                 .has_sessions = call->compound->head.minor > 0};
    client->owner_seed = nfs_digest(gateway, name, slice_of(&client->principal, sizeof(uint64_t)));
    fiber_mutex_init(&client->confirming);
    list_init(&client->states);
    list_init(&client->owners);
    list_init(&client->sessions);
    htable_insert(&clients->by_id, &client->by_id, hash_u64(id));
    htable_insert(&clients->by_name, &client->by_name, name);
    list_push_back(&clients->unconfirmed, &client->link);
    clients->unconfirmed_count++;
    if (!clients->sweeps)
        fiber_spawn("nfs-sweep", sweep_fiber, gateway);
    clients->sweeps = true;
    return client;
}

static may_yield int enter(struct v4_client *client)
{
    const struct roster_entry entry = {.flags = client->denies ? ROSTER_DENIES : 0,
                                       .former = client->former,
                                       .boot = client->boot,
                                       .principal = client->principal,
                                       .way = client->way};
    client->is_entered = true;
    if (roster_write(client->gateway, (struct roster_key){ROSTER_V4, client->name}, entry) < 0)
        return V4_DELAY;
    client->entered_former = entry.former;
    client->entered_denies = entry.flags & ROSTER_DENIES;
    return 0;
}

int v4_client_enter(struct v4_client *client)
{
    struct roster_entry entry;
    if (client->former == client->entered_former && client->denies == client->entered_denies)
        return 0;
    fiber_mutex_lock(&client->confirming); /* K8 */
    const int found =
        roster_read(client->gateway, (struct roster_key){ROSTER_V4, client->name}, &entry);
    int result = found < 0 && found != -ENOENT ? V4_DELAY : 0;
    if (result == 0 && !client->ended && !(found == 0 && is_taken_elsewhere(client, &entry)))
        result = enter(client);
    fiber_mutex_unlock(&client->confirming);
    return result;
}

static may_yield void mourn_if_dead(struct nfs_gateway *gateway, const struct roster_entry *entry)
{
    if (!trunk_reach(gateway, entry->gateway, &entry->way.local))
        roster_mourn(gateway, entry->gateway, &entry->way.local);
}

/* K4. While the client has not ended, no other one with its name can be confirmed (K1). */
static may_yield int end_earlier(const struct v4_client *client)
{
    struct v4_client *earlier = named(client->gateway, client->name, true);
    if (client->ended)
        return V4_STALE_CLIENTID;
    if (is_taken(earlier, client->principal))
        return V4_CLID_INUSE;
    if (earlier)
        end(earlier);
    return client->ended ? V4_STALE_CLIENTID : 0;
}

int v4_client_confirm(struct v4_client *client)
{
    struct nfs_gateway *gateway = client->gateway;
    struct roster_entry entry = {0};
    await_ends(client); /* they may remove the entry */
    int result = roster_read(gateway, (struct roster_key){ROSTER_V4, client->name}, &entry);
    if (result < 0 && result != -ENOENT)
        return V4_DELAY;
    if (result == 0 && is_taken_elsewhere(client, &entry)) {
        mourn_if_dead(gateway, &entry);
        return V4_CLID_INUSE;
    }
    if (result == 0 && entry.gateway != gateway->number && entry.boot == client->boot &&
        entry.principal == client->principal) { /* K2 */
        client->reclaims_until_ns = env_now_ns() + gateway->options.lease_ns;
        client->denies = entry.flags & ROSTER_DENIES;
        client->former =
            client->has_sessions ? entry.gateway : 0; /* 4.0 does not say when it ends */
    }
    const bool was_elsewhere = client->reclaims_until_ns != 0;
    result = end_earlier(client);
    if (result == 0)
        result = enter(client);
    if (was_elsewhere)
        mourn_if_dead(gateway, &entry);
    await_ends(client);
    if (result != 0 || client->ended)
        return result != 0 ? result : V4_STALE_CLIENTID;
    client->confirmed = true;
    gateway->clients->unconfirmed_count--;
    v4_client_renew(client);
    return 0;
}

static may_yield int name_of(struct nfs_call *call, struct slice text, uint64_t *ret_name)
{
    if (text.bytes == 0 || text.bytes > V4_OPAQUE_MAX)
        return -EINVAL;
    *ret_name = nfs_digest(call->gateway, call->compound->head.minor > 0, text);
    return exports_know(call) ? 0 : -EACCES;
}

/* K4. One that is being confirmed may have its right to reclaim already. */
static bool is_name_taken(const struct nfs_call *call, uint64_t name)
{
    return is_taken(named(call->gateway, name, true), v4_principal(call)) ||
           is_taken(named(call->gateway, name, false), v4_principal(call));
}

/* ---- 4.0 ------------------------------------------------------------------------------------- */

int v4_op_setclientid(struct nfs_call *call, const void *in)
{
    const struct setclientid4 *args = in;
    uint64_t name = 0;
    const int result = name_of(call, args->name, &name);
    if (result != 0)
        return result;
    call->compound->changes = true; /* not before: a stranger would push out the kept replies */
    struct v4_client *client = named(call->gateway, name, true);
    if (is_name_taken(call, name)) {
        call_put(call, netaddr4, &(struct netaddr4){.netid = {NULL, 0}});
        return V4_CLID_INUSE;
    }
    if (!client || client->boot != args->verifier || client->principal != v4_principal(call))
        client = client_new_for(call, name, args->verifier);
    if (!client)
        return V4_RESOURCE;
    /* Only its own machine is called, so that nobody has the gateway connect elsewhere. */
    client->callback_addr = call->caller.way.peer;
    client->callback_addr.port = call->caller.principal ? 0 : universal_port(args->callback.addr);
    client->callback_program = args->program_number;
    client->callback_ident = args->ident;
    client->confirm = env_entropy_u64();
    call_put(call, clientid4, &(struct clientid4){client->id, client->confirm});
    return 0;
}

static may_yield void probe_fiber(void *arg)
{
    struct v4_client *client = arg;
    struct link_ask ask = {.program = client->callback_program, .version = 1};
    struct nfs_link *link = NULL;
    if (link_connect(client->gateway, &client->callback_addr, &client->way.local, &link) == 0 &&
        link_ask_for(link, &ask, XDR_VOID) == 0) {
        link_end(client->callback_link);
        client->callback_link = link;
    } else {
        link_end(link);
    }
    client->probes = false;
    v4_client_put(client);
}

void v4_client_probe(struct v4_client *client)
{
    if (client->probes || client->callback_addr.port == 0)
        return;
    client->probes = true;
    client->probed_ns = env_now_ns();
    fiber_spawn("nfs-probe", probe_fiber, v4_client_get(client));
}

int v4_op_confirm_client(struct nfs_call *call, const void *in)
{
    const struct clientid4 *args = in;
    struct v4_client *client = v4_client_find(call->gateway, args->client);
    if (!client || client->has_sessions || client->confirm != args->confirm)
        return V4_STALE_CLIENTID;
    if (client->principal != v4_principal(call))
        return V4_CLID_INUSE;
    fiber_mutex_lock(&v4_client_get(client)->confirming);
    const int result = client->confirmed ? 0 : v4_client_confirm(client);
    fiber_mutex_unlock(&client->confirming);
    if (result == 0)
        v4_client_probe(client);
    v4_client_put(client);
    return result;
}

int v4_op_renew(struct nfs_call *call, const void *in)
{
    struct v4_client *client;
    const int result = v4_client_of(call, *(const uint64_t *)in, &client);
    if (result != 0 || v4_client_hears(client))
        return result;
    if (env_now_ns() >= client->probed_ns + call->gateway->options.lease_ns)
        v4_client_probe(client);
    return v4_client_is_called(client) ? V4_CB_PATH_DOWN : 0;
}

/* ---- 4.1 ------------------------------------------------------------------------------------- */

/* K3. 0: the client is to be ours. */
static may_yield int pass_home(struct nfs_call *call, uint64_t name, uint64_t boot)
{
    struct roster_entry entry;
    if (call->passed ||
        roster_read(call->gateway, (struct roster_key){ROSTER_V4, name}, &entry) < 0 ||
        entry.gateway == call->gateway->number || entry.boot != boot ||
        !trunk_reach(call->gateway, entry.gateway, &entry.way.local))
        return 0;
    return v4_pass(call, entry.gateway, 0);
}

static void put_exchange(struct nfs_call *call, const struct v4_client *client)
{
    const struct seal_key *secret = &call->gateway->options.secret;
    const struct seal_key owner = seal_derive(slice_of(secret, sizeof *secret), slice_of("", 1));
    struct exchange4_res res = {.client = client->id,
                                .sequence = client->sequence + 1,
                                .flags = EXCHANGE_METADATA_SERVER |
                                         (client->confirmed ? EXCHANGE_CONFIRMED : 0),
                                .owner_major = slice_of(&owner, 16),
                                .scope = slice_of(&owner, 16)};
    call_put(call, exchange4_res, &res);
}

int v4_op_exchange_id(struct nfs_call *call, const void *in)
{
    const struct exchange4 *args = in;
    struct makers4 makers = {0};
    uint64_t name = 0;
    if (args->protection.kind > 1)
        return V4_ENCR_ALG_UNSUPP;
    const bool is_whole = xdr_makers4(&call->in, &makers);
    xdr_item_fini(XDR_ITEM(makers4, &makers));
    if (!is_whole || (args->flags & ~(uint32_t)EXCHANGE_KNOWN))
        return is_whole ? -EINVAL : V4_BADXDR;
    int result = name_of(call, args->name, &name);
    if (result == 0 && !named(call->gateway, name, true))
        result = pass_home(call, name, args->verifier);
    if (result != 0)
        return result;
    struct v4_client *client = named(call->gateway, name, true);
    const bool is_his = client && client->principal == v4_principal(call);
    const bool is_same = is_his && client->boot == args->verifier;
    if ((args->flags & EXCHANGE_UPDATE) && !is_same)
        return !client ? -ENOENT : is_his ? V4_NOT_SAME : -EPERM;
    if (is_name_taken(call, name))
        return V4_CLID_INUSE;
    if (!is_same)
        client = client_new_for(call, name, args->verifier);
    if (client)
        put_exchange(call, client);
    return client ? 0 : V4_DELAY;
}

int v4_op_destroy_client(struct nfs_call *call, const void *in)
{
    const uint64_t id = *(const uint64_t *)in;
    struct v4_client *client = v4_client_find(call->gateway, id);
    if (!client || !client->has_sessions)
        return v4_pass(call, (uint32_t)(id >> 32), V4_STALE_CLIENTID);
    if (client->principal != v4_principal(call))
        return V4_WRONG_CRED;
    if (client->session_count > 0 || client->state_count > client->revoked_count)
        return V4_CLIENTID_BUSY;
    end(client);
    return 0;
}

int v4_op_reclaim_complete(struct nfs_call *call, const void *in)
{
    struct v4_client *client = call->compound->client;
    if (*(const uint32_t *)in) /* of one file system, after a migration */
        return call->compound->current.is_set ? 0 : V4_NOFILEHANDLE;
    if (client->reclaimed)
        return V4_COMPLETE_ALREADY;
    client->former = 0;
    const int result = v4_client_enter(client);
    client->reclaimed = result == 0;
    return result;
}
