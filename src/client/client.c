/* SPDX-License-Identifier: MIT */
/* libclaudefs core.
 *
 * Problem. Programs want POSIX calls that end. The cluster offers requests to primaries, which
 * move, die and lose replies. The client finds the right primary, repeats a request without doing
 * it twice, cuts files into objects, and checks every byte. It remembers as little as possible, so
 * that little can be stale.
 *
 * Picture.
 *   op_<verb>.c   one file per verb or tight family
 *     meta_call.c   names packed, slot for exactly-once, reply validated
 *     data_io.c     pieces of objects in parallel, CRC per block
 *       call.c        map/ask.c until io_timeout: route by map, send, judge, wait, repeat
 *   release.c     reports closed files to the servers, many at once
 *   pins.c        hears of removed inodes before servers delete them
 *   accessed.c    times of access
 *   known.c       what may be used without asking: attributes, sizes, bytes of small files
 *   delegated.c   directories in which the client answers by itself
 *   ahead.c       names that are asked for before a program wants them
 *   cache.c       file data on a local disk
 *   held*.c       write leases, and pages that a kernel may keep
 *   inode.c       inodes that are open or changed, lazy modification times
 *   lazy.c        when those times go out
 *   dirty.c       what an fsync has to cover, also of closed files
 *   dropped.c     changes whose program was killed
 *   kept.c        what the next process needs to continue the session
 *   four fibers: map (a new map wakes reassert), lazy (late mtimes), reassert (open files),
 *   linger (flushes)
 *
 * Invariants.
 * I1. A mutating request keeps its (slot, slot_seq) through all repetitions, whichever server
 *     of its group answers. No other request uses the slot in that group meanwhile, and each
 *     request has a greater number than the last. A slot is not used again if it has a change of
 *     an object that was given up.
 * I2. A verb ends by io_timeout (unless hard) with an answer, or -EIO; transport errors and
 *     retry classes never reach the caller.
 * I3. Only known.c decides what may be used without asking a server.
 * I4. Bytes are returned only after their block's checksum matched, and only below the size that
 *     is believed.
 * I5. A file's bytes are in the metadata or in objects, never in both. So the client moves bytes in
 *     the metadata out before the first write to objects. An empty file has none. If it has got
 *     some meanwhile, from us or from who shares the write lease, the server refuses the new size,
 *     and the write begins anew. A cold start of the inode's group may undo the move. So any answer
 *     may say that the file is inline again, and a verb looks once more after it has asked.
 * I6. The size of a file grows after its bytes are written: the client sends GROW when they are in
 *     objects, and acknowledges the write after that. So no client finds a file longer than what is
 *     in it, and no acknowledged byte lies behind its end. A write below the believed size needs no
 *     GROW if that belief is fresh, or was so when we got the write lease, which others recall
 *     before they truncate the file.
 * I7. A lazy modification time carries no size, so it cannot undo another client's truncate. The
 *     client sends it before our own truncate, setattr, fsync and release.
 * I8. The parts of a write (pieces of objects, and the new size) all come before a truncation, or
 *     all after it. Another client's truncation waits for our writes, because it recalls the write
 *     lease. Two cases are left: this client itself truncates the file during the write (kernels
 *     order the two, other callers need not), or it was silent for so long that it was fenced, and
 *     goes on with a new lease (held_again). Then the write ends with GROW, which says by which
 *     change of the inode the client began. The inode's primary refuses that if it has truncated
 *     the file since. The write begins anew, unless all its bytes were written below the end, and
 *     before the fence: then it came before the truncation.
 * I9. Bytes of objects change only under the file's write lease (held.c). An append has it alone,
 *     so no other client writes where it writes.
 * I10. Servers may have forgotten a change that has had no answer for an hour (A5 in map/ask.c).
 *     The client then only asks for it. If no server knows it, the verb fails with -EIO. A change
 *     that a lease or a check of the server guards is still repeated, because programs may have
 *     been told that it is done. If the guard then refuses it, it does not begin anew: -EIO.
 *
 * Failures. Primary dies: refused connection -> suspect reported -> new map -> requests that wait
 * for an answer are abandoned and repeated (map/ask.c). Reply lost: repeated with a flag. The
 * client registers its open files again with a new primary, and also with the same one after a lost
 * connection or in a new epoch. The client dies: the next process continues its session
 * (kept.c), or servers drop it.
 *
 * Limits. 256 changes at once in each group (more wait); CLIENT_IO_MAX per read or write.
 *
 * Not here. Caches that leases keep coherent, path permission checks (server or kernel), page
 * cache. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "map/rights.h"

#define END_NS   (2 * NS_PER_S) /* client_flush_all */
#define LEAVE_NS NS_PER_S       /* client_leave */

static may_yield void map_fiber(void *arg)
{
    struct client *client = arg;
    uint64_t version = 0;
    for (;;) {
        int result = map_client_wait_newer(client->map, version, 0);
        const struct map_view *view = map_client_view(client->map);
        if (result < 0 || !view || view->header->version <= version) {
            fiber_sleep(CLIENT_BACKOFF_MAX_NS);
            continue;
        }
        version = view->header->version;
        client->map_version = version;
        client->map_ns = env_now_ns();
        client_passes_void(client, 0);
        delegated_map_changed(client);
        held_map_changed(client);
        pins_tell_again(client, NULL);
        waitq_wake_all(&client->lost_wait);
    }
}

/* The connection to the node broke, so the node may have dropped our open files. */
static void files_lost(struct client *client, const struct net_addr *addr)
{
    const struct map_view *view = map_client_view(client->map);
    struct client_file *file;
    list_for_each (file, &client->files, link) {
        const struct map_node *node = view ? map_view_node(view, file->primary) : NULL;
        struct net_addr node_addr;
        if (!node)
            continue;
        map_node_addr(node, &node_addr);
        if (memcmp(&node_addr, addr, sizeof *addr) == 0)
            file->lost = true;
    }
}

static void peer_lost(void *context, const struct net_addr *addr, uint32_t node, int error)
{
    struct client *client = context;
    files_lost(client, addr);
    pins_tell_again(client, addr);
    waitq_wake_all(&client->lost_wait);
}

static may_yield void reassert_fiber(void *arg)
{
    struct client *client = arg;
    for (;;) {
        (void)waitq_wait(&client->lost_wait, 0); /* woken by a new map or a lost connection */
        client_reassert(client);
        client_locks_ask_again(client);
    }
}

struct client *client_new(struct rpc *rpc, struct map_client *map,
                          const struct client_options *options)
{
    struct client *client = mem_zalloc(sizeof *client);
    client->rpc = rpc;
    client->map = map;
    map_asker_start(&client->asker, rpc, map);
    client->options = *options;
    if (!client->options.io_timeout_ns)
        client->options.io_timeout_ns = CLIENT_IO_TIMEOUT_NS;
    client->session = rpc_identity(rpc)->session;
    assert(client->session != 0);
    slots_init(&client->slots);
    client_throttles_init(client);
    htable_init(&client->inodes);
    htable_init(&client->paged);
    lazy_init(&client->lazy);
    list_init(&client->changed);
    list_init(&client->lost);
    htable_init(&client->unsynced.rows);
    waitq_init(&client->linger_wait);
    waitq_init(&client->linger_room);
    list_init(&client->files);
    list_init(&client->droppable);
    waitq_init(&client->dropped_ended);
    client_closed_init(client);
    client_accesses_init(client);
    client_pasts_init(&client->pasts);
    shards_init(&client->shards);
    client_locks_init(client);
    waitq_init(&client->lost_wait);
    client->zeroes = buf_new(DATA_IO_MAX);
    memset(client->zeroes->data, 0, DATA_IO_MAX);
    client->root_ino = options->kept && options->kept->root ? options->kept->root : CFS_ROOT_INO;
    client->cache = options->cache ? cache_log_new(options->cache, &client->stats) : NULL;
    map_client_on_fenced(map, held_void, client);
    client_kept_begin(client);
    delegated_begin(client);
    behind_begin(client);
    client_accesses_restore(client);
    rpc_on_peer_lost(rpc, peer_lost, client);
    rpc_register(rpc, RPC_RECALL, client_serve_recall, client);
    rpc_register(rpc, RPC_REMOVED, pins_serve_removed, client);
    rpc_register(rpc, RPC_LOCK_CALL, client_serve_lock_call, client);
    fiber_spawn("client-map", map_fiber, client);
    fiber_spawn("client-lazy", lazy_fiber, client);
    fiber_spawn("client-linger", client_linger_fiber, client);
    fiber_spawn("client-reassert", reassert_fiber, client);
    return client;
}

enum { GIVERS = 32 }; /* write leases that are given back at once */

static struct client_inode *lazy_find(struct client *client)
{
    struct client_inode *inode;
    list_for_each (inode, &client->lazy.inodes, lazy.link) {
        if (inode->mtime_lazy.ns)
            return inode;
    }
    return NULL;
}

struct flush_all {
    struct client *client;
    struct waitq wait;
    uint32_t refs;
    bool has_next;
    bool done;
};

/* The kernel forgets to release files that were closed just before an unmount. */
static struct client_inode *writer_find(struct client *client, bool has_next)
{
    struct htable_node *node;
    for (node = htable_walk(&client->inodes, NULL); node;
         node = htable_walk(&client->inodes, node)) {
        struct client_inode *inode = container_of(node, struct client_inode, node);
        /* Where writes are on their way, servers have to look at the file first. */
        if (inode->held.writer == CLIENT_WRITES_ALONE && inode->held.users == 0 &&
            (!has_next || client_part_ns(client, inode->ino) == 0)) /* H30 in held.c */
            return inode;
    }
    return NULL;
}

static may_yield int give_back(void *context, uint32_t index)
{
    const struct flush_all *flush = context;
    struct client_inode *inode;
    while ((inode = writer_find(flush->client, flush->has_next)) != NULL) {
        client_inode_get(inode);
        inode->held.writer = CLIENT_READS_ONLY;
        held_set_part(inode, NULL);
        if (client_inode_end_writer(inode) < 0)
            log_info("client-end", "ino=%llx effect=\"who looks at the file next waits a moment\"",
                     (unsigned long long)inode->ino);
        client_inode_put(inode);
    }
    return 0;
}

static void flush_all_put(struct flush_all *flush)
{
    assert(flush->refs > 0);
    if (--flush->refs == 0)
        mem_free(flush);
}

static may_yield void flush_all_fiber(void *arg)
{
    struct flush_all *flush = arg;
    struct client_inode *inode;
    behind_settle_all(flush->client); /* an inode's time may be sent before its last bytes */
    while ((inode = lazy_find(flush->client)) != NULL) { /* each round clears one, even in vain */
        client_inode_get(inode);
        if (client_inode_flush(inode) < 0)
            log_warn("client-mtime", "ino=%llx effect=\"modification time not updated\"",
                     (unsigned long long)inode->ino);
        if (inode->unsure > 0) { /* it would be sent again for ever */
            inode->unsure = 0;
            client_inode_told(inode, inode->mtime_lazy, (struct file_time){0});
        }
        client_inode_put(inode);
    }
    flush->client->ends = true;
    (void)gather_each(GIVERS, (struct gather_width){"client-end", GIVERS}, give_back,
                      flush); /* it has no errors */
    flush->done = true;
    waitq_wake_all(&flush->wait);
    flush_all_put(flush);
}

static may_yield void flush_to_end(struct client *client, bool has_next)
{
    /* A cache_dir keeps the bytes for the next mount, which waits for that directory. */
    const bool is_last = !has_next && !client->cache;
    uint64_t deadline_ns = env_now_ns() + END_NS;
    if (!has_next)
        client->flushed_until_ns = UINT64_MAX; /* programs may still write */
    if (!has_next && client->options.kept)
        client->options.outlasts = true; /* a later process sends what this one cannot */
    if (behind_has_runs(client) || lazy_find(client) || writer_find(client, has_next)) {
        struct flush_all *flush = mem_zalloc(sizeof *flush);
        flush->client = client;
        flush->has_next = has_next;
        flush->refs = 2; /* ours and the fiber's: the fiber may outlive our wait */
        waitq_init(&flush->wait);
        fiber_spawn("client-flush", flush_all_fiber, flush);
        while (!flush->done && env_now_ns() < deadline_ns) {
            (void)waitq_wait(&flush->wait, deadline_ns);
            if (is_last) /* this ends: no runs are added */
                deadline_ns = MAX(deadline_ns, client->behind_room.sent_ns + END_NS);
        }
        flush_all_put(flush);
    }
    client->ends = true;
    delegated_end(client, deadline_ns);
    (void)client_accesses_send(client); /* the others are lost */
    client_closed_drain(client, deadline_ns);
    cache_log_drain(client->cache, deadline_ns);
}

void client_flush_all(struct client *client)
{
    flush_to_end(client, false);
}

void client_flush_for_next(struct client *client)
{
    flush_to_end(client, true);
}

struct leaving {
    struct client *client;
    uint64_t deadline_ns; /* of all together: servers may be dead */
};

static may_yield int leave_group(void *context, uint32_t group)
{
    const struct leaving *leaving = context;
    struct client *client = leaving->client;
    struct meta_call meta = {
        .type = RPC_RELEASE,
        .req = {.ino = client->lessors[group], .flags = META_LEAVES},
        .deadline_ns = leaving->deadline_ns,
    };
    const bool tells = meta.req.ino != 0 && env_now_ns() < leaving->deadline_ns;
    int result = tells ? meta_call_plain(client, NULL, &meta) : 0;
    if (result < 0)
        log_debug("client-leave", "group=%u error=%s", group, error_name(result));
    return 0; /* the others are told in any case */
}

void client_leave(struct client *client)
{
    struct leaving leaving = {client, env_now_ns() + LEAVE_NS};
    (void)gather_each(MAP_GROUPS_MAX + 1, (struct gather_width){"client-leave", GIVERS},
                      leave_group, &leaving); /* it has no errors */
    pins_leave(client, leaving.deadline_ns);
}

void client_stats(const struct client *client, struct client_stats *ret_stats)
{
    *ret_stats = client->stats;
}

const struct map_rights *client_rights(const struct client *client)
{
    return map_client_rights(client->map);
}

const struct client_options *client_options_of(const struct client *client)
{
    return &client->options;
}

bool client_is_silent(const struct client *client)
{
    return client->silent;
}

void client_fall_silent(struct client *client)
{
    client->silent = true;
}

uint64_t client_root(const struct client *client)
{
    return client->root_ino;
}

void client_set_root(struct client *client, uint64_t dir)
{
    client_past_hold(client, dir); /* nobody walks to it again */
    client_past_forget(client, client->root_ino, 1);
    client->root_ino = dir;
    kept_root_note(client, &(struct wire_attr){0});
    if (client->options.kept)
        client->options.kept->root = dir;
}

struct map_client *client_map(const struct client *client)
{
    return client->map;
}

const struct client_kept *client_kept(const struct client *client)
{
    return client->options.kept;
}

struct rpc_identity client_identity(const struct client_kept *kept)
{
    return (struct rpc_identity){.secret =
                                     kept && kept->secret ? kept->secret : env_entropy_u64() | 1,
                                 .life = kept ? kept->life : 0};
}

uint64_t client_secret(const struct client *client)
{
    return rpc_identity(client->rpc)->secret;
}

uint64_t client_session(const struct client *client)
{
    return client->session;
}
