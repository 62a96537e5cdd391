/* SPDX-License-Identifier: MIT */
/* The locks of NFS 3: NLM version 4, and the notices of NSM.
 *
 * Problem. NLM has no leases and no opens. A lock lasts until its owner gives it back, or its
 * machine says that it has restarted. A client reclaims its locks only when it is told to.
 *
 * Way. An owner that has locks on a file has a *hold*: an open file, by which his locks are those
 * of the cluster. They outlast the gateway. A machine with holds has an entry in the roster, so the
 * next gateway at this address tells it to reclaim them.
 *
 *     LOCK -> refused -> BLOCKED; a fiber waits -> GRANTED is called -> not wanted: unlock
 *
 * Invariants.
 * M1. A machine is its address, its name, and the address that it calls, together. Only its address
 *     can end its locks. Linux numbers its owners anew for each address that it calls.
 * M2. An owner has the same number at every gateway that gets that address.
 * M3. A hold lives while it has locks, a reservation, or a call or fiber that uses it.
 * M4. A wait that was cancelled gives back what it has got. Its owner's next lock comes after that.
 * M5. A restart marks all holds of the machine at once. An owner of the new boot may have the
 *     number of an old one. So he empties a marked hold before he uses it.
 * M6. A repeated call waits for the first one, and gets its answer. So it undoes no later call. The
 *     answer to a quick call is not kept (replay.c).
 * M7. An owner keeps mounts from running the file while he has an exclusive range, or a reservation
 *     for writing (O5 in file.c). The order of his locks does not matter.
 *
 * Limits. The locks of a machine that never comes back stay until this gateway ends. */
#include "front/nfs/nlm.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/client_lock.h"
#include "front/nfs/file.h"
#include "front/nfs/link.h"
#include "front/nfs/roster.h"

enum {
    NLM_TEST = 1,
    NLM_LOCK = 2,
    NLM_CANCEL = 3,
    NLM_UNLOCK = 4,
    NLM_GRANT = 5,
    NLM_AS_MESSAGE = 5, /* added to one of the above: the result comes as a call, */
    NLM_AS_RESULT = 10, /* which has this added */
    NLM_SHARE = 20,
    NLM_UNSHARE = 21,
    NLM_LOCK_UNWATCHED = 22,
    NLM_FREE_ALL = 23,
    NSM_NOTIFY = 6,
};
enum { HOSTS_MAX = 16384, HOLDS_MAX = 1 << 17, WAITS_MAX = 4096, TELLERS_MAX = 256 };
enum { OPAQUE_MAX = 1024, MESSAGE_BYTES = 5 * OPAQUE_MAX };
#define STATE_STEP_NS (25 * NS_PER_MS) /* no gateway that has served is replaced faster */
#define ASK_AGAIN_NS  (90 * NS_PER_S)  /* a client that waits asks again within that time */

struct nlm_hosts {
    struct htable hosts;
    struct htable holds;
    struct list waits;
    uint32_t wait_count;
    struct waitq wait_ended;
    uint32_t tellers;
    uint32_t state; /* of NSM: odd, and higher than that of an earlier gateway, until it wraps */
};

struct host {
    struct htable_node node; /* by its name in the roster */
    struct nfs_gateway *gateway;
    struct stream_way way;
    uint32_t state; /* of NSM: another one after each restart */
    uint32_t refs;
    bool entered;
    struct fiber_mutex entering;
    struct list holds;
};

struct hold {
    struct htable_node node;
    struct list link;
    struct host *host;
    uint64_t owner;
    struct nfs_file *file;
    struct nfs_file *writer; /* M7; or NULL */
    uint32_t refs;
    bool is_old; /* M5 */
    bool shares;
    struct nfs_share share;
};

struct wait {
    struct list link;
    struct hold *hold;
    struct client_lock lock;
    struct client_patience patience;
    bool has_lock;
    struct slice grant; /* the arguments of the call that tells the client; they lie behind this */
};

struct nlm_hosts *nlm_new(void)
{
    struct nlm_hosts *nlm = mem_zalloc(sizeof *nlm);
    htable_init(&nlm->hosts);
    htable_init(&nlm->holds);
    list_init(&nlm->waits);
    waitq_init(&nlm->wait_ended);
    nlm->state = (uint32_t)(env_wall_ns() / STATE_STEP_NS * 2 + 1) & INT32_MAX;
    return nlm;
}

/* ---- machines and holds ---------------------------------------------------------------------- */

/* M1 */
static uint64_t host_name(const struct nfs_call *call, struct slice caller)
{
    const struct stream_way *way = &call->caller.way;
    uint64_t name = ROSTER_NLM;
    name = nfs_digest(call->gateway, name, slice_of(way->peer.ip, sizeof way->peer.ip));
    name = nfs_digest(call->gateway, name, slice_of(way->local.ip, sizeof way->local.ip));
    return nfs_digest(call->gateway, name, caller);
}

/* M2 */
static uint64_t owner_of(const struct nfs_call *call, const struct nlm_lock *lock)
{
    return nfs_digest(call->gateway, host_name(call, lock->caller) + lock->pid, lock->owner);
}

static struct host *host_take(struct nfs_call *call, struct slice caller)
{
    struct nlm_hosts *nlm = call->gateway->nlm;
    const uint64_t name = host_name(call, caller);
    struct htable_node *node = htable_first(&nlm->hosts, name);
    struct host *host = node ? container_of(node, struct host, node) : NULL;
    if (!host && nlm->hosts.count < HOSTS_MAX) {
        host = mem_alloc(sizeof *host);
        *host = (struct host){.gateway = call->gateway, .way = call->caller.way};
        host->way.local.port = call->gateway->addr.port;
        fiber_mutex_init(&host->entering);
        list_init(&host->holds);
        htable_insert(&nlm->hosts, &host->node, name);
    }
    if (host)
        host->refs++;
    return host;
}

/* It keeps its entry while it is idle: a program that locks often would pay two flushes each
 * time. */
static void host_put(struct host *host)
{
    if (--host->refs > 0 || host->entered)
        return;
    htable_remove(&host->gateway->nlm->hosts, &host->node);
    mem_free(host);
}

/* Once the entry is ours, no grace period tells the machine of the restart. Its call may have come
 * before the first notice, so it gets one here, unless it reclaims. */
static may_yield int write_entry(struct host *host, bool reclaims)
{
    const struct roster_key key = {ROSTER_NLM, host->node.hash};
    struct roster_entry old;
    const int found = reclaims ? -ENOENT : roster_read(host->gateway, key, &old);
    if (found == 0 ? old.gateway != host->gateway->number : found != -ENOENT)
        roster_tell(host->gateway, &host->way);
    return roster_write(host->gateway, key, (struct roster_entry){.way = host->way});
}

/* R1 in roster.c. The next gateway looks for the machine only if the address has an entry. */
static may_yield int host_enter(struct host *host, bool reclaims)
{
    int result = 0;
    fiber_mutex_lock(&host->entering);
    if (!host->entered)
        result = roster_take_address(host->gateway, &host->way.local);
    if (!host->entered && result == 0)
        result = write_entry(host, reclaims);
    host->entered = result == 0;
    fiber_mutex_unlock(&host->entering);
    return result;
}

/* Make room: one that has nothing leaves the roster. */
static may_yield void host_evict(struct nlm_hosts *nlm)
{
    struct htable_node *node = NULL;
    while ((node = htable_walk(&nlm->hosts, node)) &&
           container_of(node, struct host, node)->refs > 0)
        continue;
    if (!node)
        return;
    struct host *host = container_of(node, struct host, node);
    host->refs++;
    fiber_mutex_lock(&host->entering); /* who comes back meanwhile enters after this */
    host->entered = false;
    roster_remove(host->gateway, (struct roster_key){ROSTER_NLM, host->node.hash});
    fiber_mutex_unlock(&host->entering);
    host_put(host);
}

static uint64_t hold_key(const struct nfs_node *node, uint64_t owner)
{
    return hash_u64(hash_u64(node->ino) + node->export->key) ^ owner;
}

static struct hold *hold_find(struct nfs_call *call, const struct nfs_node *node, uint64_t owner)
{
    struct htable_node *found = htable_first(&call->gateway->nlm->holds, hold_key(node, owner));
    struct hold *hold = found ? container_of(found, struct hold, node) : NULL;
    if (hold)
        hold->refs++;
    return hold;
}

/* M3 */
static void hold_put(struct hold *hold)
{
    if (!hold || --hold->refs > 0)
        return;
    const bool shares_writing = hold->shares && (hold->share.access & NFS_WRITES);
    if (!shares_writing && !client_may_exclude(hold->file->open, hold->owner)) { /* M7 */
        nfs_file_put(hold->writer);
        hold->writer = NULL;
    }
    if (hold->shares || client_has_locks(hold->file->open, hold->owner))
        return;
    htable_remove(&hold->host->gateway->nlm->holds, &hold->node);
    list_remove(&hold->link);
    hold->file->holds--;
    nfs_file_put(hold->file);
    host_put(hold->host);
    mem_free(hold);
}

/* The open is what judges the caller, so each call makes one. */
static may_yield int hold_take(struct nfs_call *call, const struct nlm_lock *lock, uint32_t access,
                               bool reclaims, struct hold **ret_hold)
{
    struct nlm_hosts *nlm = call->gateway->nlm;
    const uint64_t owner = owner_of(call, lock);
    struct nfs_node node;
    struct nfs_file *file = NULL;
    int result = handle_admit(call, lock->handle, &node);
    if (result < 0)
        return result;
    if (nlm->hosts.count == HOSTS_MAX)
        host_evict(nlm);
    struct host *host = nlm->holds.count < HOLDS_MAX ? host_take(call, lock->caller) : NULL;
    if (!host)
        return -ENOLCK;
    result = nfs_file_borrow(call, &node, access, &file);
    if (result == 0)
        result = host_enter(host, reclaims);
    struct hold *hold = result == 0 ? hold_find(call, &node, owner) : NULL;
    if (result == 0 && !hold) {
        hold = mem_alloc(sizeof *hold);
        *hold = (struct hold){.host = host, .owner = owner, .file = nfs_file_get(file), .refs = 1};
        htable_insert(&nlm->holds, &hold->node, hold_key(&node, owner));
        list_push_back(&host->holds, &hold->link);
        host->refs++;
        file->holds++;
    }
    if (hold && !hold->writer && (access & NFS_WRITES))
        hold->writer = nfs_file_get(file);
    nfs_file_put(file);
    host_put(host);
    *ret_hold = hold;
    return result == -EAGAIN ? -EBUSY : result;
}

static void unshare_hold(struct hold *hold)
{
    if (hold->shares)
        share_remove(hold->host->gateway, &hold->share);
    hold->shares = false;
}

/* M1. Not any user of the machine speaks for it. */
static bool may_end(struct nfs_call *call, const struct hold *hold)
{
    const int result = export_admit(call, hold->file->node.export);
    return result == 0 || result == -ESTALE;
}

/* M5. The caller has a reference. */
static may_yield void empty_if_old(struct hold *hold)
{
    if (!hold->is_old)
        return;
    hold->is_old = false;
    client_unlock(hold->file->open, hold->owner); /* his next lock comes after this */
}

/* The machine has restarted. What it locks meanwhile is left alone. */
static may_yield void host_forget(struct nfs_call *call, struct host *host)
{
    struct wait *wait;
    struct hold *hold;
    uint32_t count = 0;
    list_for_each (wait, &host->gateway->nlm->waits, link) {
        if (wait->hold->host == host && may_end(call, wait->hold))
            client_patience_end(&wait->patience);
    }
    list_for_each (hold, &host->holds, link) {
        count++;
        if (may_end(call, hold)) {
            hold->is_old = true;
            unshare_hold(hold);
        }
    }
    for (; count > 0 && !list_empty(&host->holds); count--) {
        hold = list_first(&host->holds, struct hold, link);
        list_remove(&hold->link);
        list_push_back(&host->holds, &hold->link);
        hold->refs++;
        empty_if_old(hold);
        hold_put(hold);
    }
}

/* ---- locks ----------------------------------------------------------------------------------- */

static uint32_t status_of(int result)
{
    static const int rows[][2] = {
        {0, NLM_GRANTED},         {-EAGAIN, NLM_DENIED},   {-ENOENT, NLM_DENIED},
        {-ENOLCK, NLM_NO_LOCKS},  {-ENFILE, NLM_NO_LOCKS}, {-EBUSY, NLM_GRACE},
        {-EDEADLK, NLM_DEADLOCK}, {-EROFS, NLM_READ_ONLY}, {-ESTALE, NLM_STALE},
        {-EBADF, NLM_STALE},      {-EFBIG, NLM_TOO_BIG}};
    for (uint32_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (rows[i][0] == result)
            return rows[i][1];
    }
    return NLM_FAILED;
}

static int lock_of(const struct nfs_call *call, const struct nlm_lock *lock, enum range_mode mode,
                   struct client_lock *ret_lock)
{
    const bool to_end = lock->bytes == 0 || lock->bytes - 1 > RANGE_LAST_MAX - lock->offset;
    *ret_lock = (struct client_lock){
        .owner = owner_of(call, lock),
        .pid = lock->pid,
        .lasts = true,
        .range = {lock->offset, to_end ? RANGE_LAST_MAX : lock->offset + lock->bytes - 1, mode, 0}};
    if (lock->caller.bytes > OPAQUE_MAX || lock->owner.bytes > OPAQUE_MAX)
        return -EINVAL;
    return lock->offset > RANGE_LAST_MAX ? -EFBIG : 0;
}

static enum range_mode mode_of(bool exclusive)
{
    return exclusive ? RANGE_EXCLUSIVE : RANGE_SHARED;
}

static int answer(struct nfs_call *call, struct slice cookie, uint32_t status)
{
    if (cookie.bytes > OPAQUE_MAX)
        return -EBADMSG;
    call_put(call, nlm_res, &(struct nlm_res){cookie, status});
    return 0;
}

static may_yield int serve_test(struct nfs_call *call, const void *in)
{
    const struct nlm_test *args = in;
    struct client_lock lock;
    struct nfs_node node;
    struct nfs_file *file = NULL;
    int result = lock_of(call, &args->lock, mode_of(args->exclusive), &lock);
    if (result == 0)
        result = handle_admit(call, args->lock.handle, &node);
    if (result == 0)
        result = nfs_file_borrow(call, &node, NFS_READS, &file);
    if (result == -EACCES && export_admit(call, node.export) == 0)
        result = nfs_file_borrow(call, &node, NFS_WRITES, &file);
    if (result == 0)
        result = client_getlock(file->open, &lock);
    nfs_file_put(file);
    const struct range_lock *range = &lock.range;
    if (result < 0 || range->mode == RANGE_FREE)
        return answer(call, args->cookie, result == -EAGAIN ? NLM_GRACE : status_of(result));
    result = answer(call, args->cookie, NLM_DENIED);
    call_put(
        call, nlm_holder,
        &(struct nlm_holder){range->mode == RANGE_EXCLUSIVE,
                             lock.pid,
                             {0},
                             range->first,
                             range->last == RANGE_LAST_MAX ? 0 : range->last - range->first + 1});
    return result;
}

/* Call a client's NLM. Errors of link_ask; -ECANCELED: it has refused a grant. */
static may_yield int tell(struct nfs_gateway *gateway, const struct stream_way *way,
                          uint32_t procedure, struct slice arguments)
{
    struct encoded body = {arguments};
    struct link_ask ask = {.program = ONC_NLM,
                           .version = 4,
                           .procedure = procedure,
                           .arguments = XDR_ITEM(encoded, &body)};
    struct nlm_res res = {0};
    struct nfs_link *link;
    int result = portmap_connect(gateway, way, ONC_NLM, 4, &link);
    if (result < 0)
        return result;
    result = link_ask_for(link, &ask, procedure == NLM_GRANT ? XDR_ITEM(nlm_res, &res) : XDR_VOID);
    link_end(link);
    return result == 0 && res.status != NLM_GRANTED ? -ECANCELED : result;
}

/* False: the client does not want it. One that was not reached asks again by itself, and then has
 * the lock; or it cancels. */
static may_yield bool grant_lock(struct wait *wait)
{
    const struct host *host = wait->hold->host;
    const int result =
        wait->patience.over ? -ECANCELED : tell(host->gateway, &host->way, NLM_GRANT, wait->grant);
    const uint64_t deadline_ns = env_now_ns() + ASK_AGAIN_NS;
    if (result == 0 || result == -ECANCELED)
        return result == 0;
    while (!wait->patience.over && waitq_wait(&wait->patience.wait, deadline_ns) == 0)
        continue;
    return !wait->patience.over;
}

static may_yield void wait_fiber(void *arg)
{
    struct wait *wait = arg;
    struct hold *hold = wait->hold;
    struct nfs_gateway *gateway = hold->host->gateway;
    wait->has_lock = client_lock(hold->file->open, &wait->lock, &wait->patience) == 0;
    if (wait->has_lock && !grant_lock(wait) && !wait->patience.dropped) {
        client_patience_end(&wait->patience); /* M4 */
        wait->lock.range.mode = RANGE_FREE;
        if (client_lock(hold->file->open, &wait->lock, NULL) < 0)
            client_unlock(hold->file->open, hold->owner);
    }
    list_remove(&wait->link);
    gateway->nlm->wait_count--;
    waitq_wake_all(&gateway->nlm->wait_ended);
    hold_put(hold);
    mem_free(wait);
}

static struct wait *wait_find(struct nlm_hosts *nlm, const struct hold *hold,
                              const struct client_lock *lock)
{
    struct wait *wait;
    list_for_each (wait, &nlm->waits, link) {
        if (wait->hold == hold && !wait->patience.over &&
            memcmp(&wait->lock.range, &lock->range, sizeof lock->range) == 0)
            return wait;
    }
    return NULL;
}

/* It gives nothing back. NULL is fine. */
static void wait_drop(struct wait *wait)
{
    if (!wait)
        return;
    wait->patience.dropped = true;
    client_patience_end(&wait->patience);
}

/* M4 */
static bool has_cancelled(const struct nlm_hosts *nlm, const struct hold *hold)
{
    const struct wait *wait;
    list_for_each (wait, &nlm->waits, link) {
        if (wait->hold == hold && wait->patience.over && !wait->patience.dropped)
            return true;
    }
    return false;
}

static uint32_t block(struct nfs_call *call, const struct nlm_cancel *args, struct hold *hold,
                      const struct client_lock *lock)
{
    struct nlm_hosts *nlm = call->gateway->nlm;
    struct nlm_test grant = {args->cookie, args->exclusive, args->lock};
    struct wait *wait = wait_find(nlm, hold, lock);
    if (wait && !wait->has_lock)
        return NLM_BLOCKED;
    if (nlm->wait_count == WAITS_MAX || args->cookie.bytes > OPAQUE_MAX)
        return NLM_NO_LOCKS;
    wait_drop(wait); /* its lock has been given back since */
    wait = mem_alloc(sizeof *wait + MESSAGE_BYTES);
    *wait = (struct wait){.hold = hold, .lock = *lock};
    wait->grant = xdr_write(wait + 1, MESSAGE_BYTES, XDR_ITEM(nlm_test, &grant));
    client_patience_init(&wait->patience);
    list_push_back(&nlm->waits, &wait->link);
    nlm->wait_count++;
    hold->refs++;
    fiber_spawn("nfs-lock-wait", wait_fiber, wait);
    return NLM_BLOCKED;
}

static may_yield int serve_lock(struct nfs_call *call, const void *in)
{
    const struct nlm_set *args = in;
    const struct nlm_cancel *ask = &args->ask;
    struct client_lock lock;
    struct hold *hold = NULL;
    int result = lock_of(call, &ask->lock, mode_of(ask->exclusive), &lock);
    if (result == 0)
        result = hold_take(call, &ask->lock, ask->exclusive ? NFS_WRITES : NFS_READS,
                           args->reclaims, &hold);
    if (result == 0 && args->state != 0 && args->state != hold->host->state) {
        const bool restarted = hold->host->state != 0; /* and its notice was lost */
        hold->host->state = args->state;
        if (restarted)
            host_forget(call, hold->host);
    }
    if (result == 0)
        empty_if_old(hold);
    lock.reclaims = args->reclaims;
    while (result == 0 && has_cancelled(call->gateway->nlm, hold))
        (void)waitq_wait(&call->gateway->nlm->wait_ended, 0); /* no deadline */
    if (result == 0)
        result = client_lock(hold->file->open, &lock, NULL);
    if (result == 0) /* it has asked again, so the lock is wanted whatever it says to a grant */
        wait_drop(wait_find(call->gateway->nlm, hold, &lock));
    const bool blocks = result == -EAGAIN && ask->blocks && !args->reclaims;
    const uint32_t status = blocks ? block(call, ask, hold, &lock) : status_of(result);
    hold_put(hold);
    return answer(call, ask->cookie, status);
}

/* NULL: there is none. */
static may_yield int hold_of(struct nfs_call *call, const struct nlm_lock *lock,
                             struct hold **ret_hold)
{
    struct nfs_node node;
    const int result = handle_admit(call, lock->handle, &node);
    *ret_hold = result == 0 ? hold_find(call, &node, owner_of(call, lock)) : NULL;
    return result;
}

static may_yield int serve_cancel(struct nfs_call *call, const void *in)
{
    const struct nlm_cancel *args = in;
    struct client_lock lock;
    struct hold *hold = NULL;
    int result = lock_of(call, &args->lock, mode_of(args->exclusive), &lock);
    if (result == 0)
        result = hold_of(call, &args->lock, &hold);
    struct wait *wait = hold ? wait_find(call->gateway->nlm, hold, &lock) : NULL;
    if (wait)
        client_patience_end(&wait->patience);
    hold_put(hold);
    return answer(call, args->cookie, status_of(result));
}

/* Without a hold, the lock may be one that a dead gateway has left. */
static may_yield int serve_unlock(struct nfs_call *call, const void *in)
{
    const struct nlm_unlock *args = in;
    struct client_lock lock;
    struct hold *hold = NULL;
    int result = lock_of(call, &args->lock, RANGE_FREE, &lock);
    if (result == 0)
        result = hold_of(call, &args->lock, &hold);
    if (result == 0 && !hold && hold_take(call, &args->lock, NFS_READS, false, &hold) < 0)
        hold = NULL;
    if (hold)
        result = client_lock(hold->file->open, &lock, NULL);
    if (hold && result == -EIO) { /* it has lost its locks, and may begin anew */
        client_unlock(hold->file->open, hold->owner);
        result = 0;
    }
    hold_put(hold);
    return answer(call, args->cookie, status_of(result));
}

/* ---- share reservations, and restarts -------------------------------------------------------- */

static may_yield int serve_share(struct nfs_call *call, const void *in)
{
    const struct nlm_share *args = in;
    const struct nlm_lock lock = {args->caller, args->handle, args->owner, 0, 0, 0};
    const bool begins = call->head.procedure == NLM_SHARE;
    const uint32_t access = args->access & (NFS_READS | NFS_WRITES);
    struct hold *hold = NULL;
    int result = begins ? hold_take(call, &lock, access ? access : NFS_READS, false, &hold)
                        : hold_of(call, &lock, &hold);
    if (hold && begins) {
        struct nfs_share share = {
            .ino = hold->file->node.ino, .access = access, .deny = args->deny, .binds = true};
        result = share_is_denied(call->gateway, &share, &hold->share) ? -EAGAIN : 0;
        share.binds = false; /* his own reads and writes show no open */
        if (result == 0) {
            unshare_hold(hold);
            hold->share = share;
            hold->shares = true;
            share_add(call->gateway, &hold->share);
        }
    } else if (hold) {
        unshare_hold(hold);
    }
    hold_put(hold);
    result = answer(call, args->cookie, status_of(result));
    call_put_u32(call, 0); /* a sequence number that nobody uses */
    return result;
}

/* A notice may have another name of the machine than its locks had. So its address decides. */
static may_yield int serve_notice(struct nfs_call *call, const void *in)
{
    const struct nsm_notice *args = in;
    const bool by_name = call->head.program_number == ONC_NLM;
    const uint64_t name = host_name(call, args->name);
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&call->gateway->nlm->hosts, &count);
    for (uint64_t i = 0; i < count; i++)
        container_of(nodes[i], struct host, node)->refs++;
    for (uint64_t i = 0; i < count; i++) {
        struct host *host = container_of(nodes[i], struct host, node);
        if (by_name ? host->node.hash == name
                    : memcmp(host->way.peer.ip, call->caller.way.peer.ip, 16) == 0 &&
                          host->state != args->state)
            host_forget(call, host);
        host_put(host);
    }
    mem_free(nodes);
    return 0;
}

int nlm_notify(struct nfs_gateway *gateway, const struct stream_way *way)
{
    char name[NET_ADDR_TEXT_MAX];
    struct nsm_notice notice = {ip_print(&way->local, name), gateway->nlm->state};
    struct link_ask ask = {.program = ONC_NSM,
                           .version = 1,
                           .procedure = NSM_NOTIFY,
                           .arguments = XDR_ITEM(nsm_notice, &notice)};
    struct nfs_link *link;
    int result = portmap_connect(gateway, way, ONC_NSM, 1, &link);
    if (result < 0)
        return result;
    result = link_ask_for(link, &ask, XDR_VOID);
    link_end(link);
    return result;
}

/* ---- the table ------------------------------------------------------------------------------- */

enum { ONCE = 1 }; /* M6 */
static const struct nfs_verb verbs[] = {
    [NLM_TEST] = {"nlm_test", NFS_TAKES(nlm_test), serve_test, 0},
    [NLM_LOCK] = {"nlm_lock", NFS_TAKES(nlm_set), serve_lock, ONCE},
    [NLM_CANCEL] = {"nlm_cancel", NFS_TAKES(nlm_cancel), serve_cancel, ONCE},
    [NLM_UNLOCK] = {"nlm_unlock", NFS_TAKES(nlm_unlock), serve_unlock, ONCE},
    [NLM_SHARE] = {"nlm_share", NFS_TAKES(nlm_share), serve_share, 0},
    [NLM_UNSHARE] = {"nlm_unshare", NFS_TAKES(nlm_share), serve_share, 0},
    [NLM_LOCK_UNWATCHED] = {"nlm_lock", NFS_TAKES(nlm_set), serve_lock, ONCE},
    [NLM_FREE_ALL] = {"nlm_free_all", NFS_TAKES(nsm_notice), serve_notice, 0},
};

/* The results of a message, on their way as a call. Its bytes lie behind it. */
struct result {
    struct nfs_gateway *gateway;
    struct stream_way way;
    uint32_t procedure;
    uint32_t bytes;
};

static may_yield void result_fiber(void *arg)
{
    struct result *result = arg;
    (void)tell(result->gateway, &result->way, result->procedure,
               slice_of(result + 1, result->bytes)); /* else the client asks again */
    result->gateway->nlm->tellers--;
    mem_free(result);
}

static void send_as_call(struct nfs_call *call, uint32_t procedure)
{
    const struct slice bytes = call_since(call, call->body_at);
    call_rewind(call, call->body_at);
    if (call->gateway->nlm->tellers == TELLERS_MAX)
        return;
    struct result *result = mem_alloc(sizeof *result + bytes.bytes);
    *result = (struct result){call->gateway, call->caller.way, procedure, bytes.bytes};
    memcpy(result + 1, bytes.data, bytes.bytes);
    call->gateway->nlm->tellers++;
    fiber_spawn("nfs-lock-result", result_fiber, result);
}

int nlm_serve(struct nfs_call *call)
{
    const uint32_t procedure = call->head.procedure;
    const bool is_message = procedure > NLM_AS_MESSAGE && procedure < NLM_GRANT + NLM_AS_MESSAGE;
    const uint32_t number = is_message ? procedure - NLM_AS_MESSAGE : procedure;
    if (number >= ARRAY_COUNT(verbs) || !verbs[number].name)
        return ONC_NO_PROCEDURE;
    if (!exports_know(call))
        return -ONC_TOO_WEAK;
    const bool once = verbs[number].flags & ONCE;
    struct nfs_replay *replay = once ? replay_begin(call) : NULL;
    const int result = once && !replay ? 0 : call_verb(call, &verbs[number]);
    if (replay)
        replay_end(call, replay, result >= 0 && replay_is_likely(replay));
    if (result < 0)
        return ONC_GARBAGE;
    if (is_message)
        send_as_call(call, number + NLM_AS_RESULT);
    return ONC_SUCCESS;
}

int nsm_serve(struct nfs_call *call)
{
    if (call->head.procedure != NSM_NOTIFY)
        return ONC_NO_PROCEDURE;
    if (!exports_know(call))
        return -ONC_TOO_WEAK;
    return call_verb(call, &verbs[NLM_FREE_ALL]) < 0 ? ONC_GARBAGE : ONC_SUCCESS;
}
