/* SPDX-License-Identifier: MIT */
/* The roster: one small file for each client, address and data server, in a volume that all
 * gateways share.
 *
 * Problem. A gateway has no disk. When it dies, its clients come to another one, and say what they
 * had. That one has to know whom to believe, whom to tell, and when all are back.
 *
 * Picture.
 *   a client has state     -> its entry names the gateway, and the address that it uses
 *   a client comes back, or an address has another gateway than its entry says
 *                          -> grace: NLM clients are told; the former gateway's clients are awaited
 *   none is left, or a lease has passed -> those that are left are removed; grace ends
 *
 * Invariants.
 * R1. An entry is durable before its client gets state. Only who has one may reclaim opens.
 * R2. Locks need no grace. They stay in the cluster when their gateway dies, and a reclaim takes
 *     them over (client_lock.h). So a grace period holds up nobody, unless an awaited client has
 *     made share reservations.
 * R3. No gateway has to be dead for sure. If one is taken for dead and lives, its state of that
 *     client expires, and the cluster has given the locks to the other one.
 * R4. Only a look that has read all entries counts. Until one has, a grace period awaits a client
 *     with share reservations.
 *
 * Limits. A grace period reads all entries of clients twice a second. */
#include "front/nfs/roster.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"

enum {
    NAME_BYTES = 18,
    GREETED_MAX = 64,
    GRACES_MAX = 64,
    PAGE_BYTES = 16 << 10,
    TELLERS_MAX = 64
};
#define GREET_PAUSE_NS NS_PER_S
#define LOOK_PAUSE_NS  (500 * NS_PER_MS)
#define TELL_PAUSE_NS  (5 * NS_PER_S)
#define WATCH_PAUSE_NS (2 * NS_PER_S)

struct nfs_roster {
    uint64_t greeted_ns[GREETED_MAX]; /* by a hash of the address */
    struct list graces;
    uint32_t grace_count;
    uint32_t tellers;
    struct waitq teller_ended;
};

struct grace {
    struct list link;
    struct nfs_gateway *gateway;
    uint32_t former;
    struct net_addr addr;
    uint32_t awaited, counted;
    bool denies, found_denier;
    bool has_looked; /* R4 */
    bool tells, is_over;
};

static const struct client_cred root;

struct nfs_roster *roster_new(void)
{
    struct nfs_roster *roster = mem_zalloc(sizeof *roster);
    list_init(&roster->graces);
    waitq_init(&roster->teller_ended);
    return roster;
}

/* ---- entries --------------------------------------------------------------------------------- */

static struct client_place place_of(const struct nfs_gateway *gateway, struct roster_key key,
                                    char name[NAME_BYTES + 1])
{
    snprintf(name, NAME_BYTES + 1, "%c-%016llx", key.kind, (unsigned long long)key.name);
    return (struct client_place){client_root(gateway->options.roster), slice_of_text(name)};
}

int roster_read(struct nfs_gateway *gateway, struct roster_key key, struct roster_entry *ret_entry)
{
    struct client *client = gateway->options.roster;
    const struct client_cred reader = {.access = META_READS};
    char name[NAME_BYTES + 1];
    const struct client_place place = place_of(gateway, key, name);
    struct roster_entry entry = {0};
    struct client_file *file;
    struct client_data data;
    struct wire_attr attr;
    int result = client_lookup(client, &root, place.dir, place.name, &attr);
    if (result == 0)
        result = S_ISREG(attr.mode) ? client_open(client, &reader, attr.ino, &file) : -ENOENT;
    if (result < 0)
        return result == -ESTALE ? -ENOENT : result;
    result = client_read(file, 0, sizeof entry, &data);
    if (result >= 0) {
        client_data_copy(&data, &entry);
        client_data_fini(&data);
    }
    (void)client_release(file); /* nothing was written */
    *ret_entry = entry;
    return result < 0 ? result : entry.version == ROSTER_VERSION ? 0 : -ENOENT;
}

int roster_write(struct nfs_gateway *gateway, struct roster_key key, struct roster_entry entry)
{
    char name[NAME_BYTES + 1];
    const struct client_place place = place_of(gateway, key, name);
    struct client_file *file;
    entry.version = ROSTER_VERSION;
    entry.gateway = gateway->number;
    int result =
        client_create(gateway->options.roster, &root, &place, S_IFREG | 0600, false, &file);
    if (result == 0) {
        struct buf *buf = buf_new(sizeof entry);
        memcpy(buf->data, &entry, sizeof entry);
        result = client_write(file, 0, (struct buf_slice){buf, 0, sizeof entry});
        result = result < 0 ? result : client_fsync(file);
        buf_put(buf);
        (void)client_release(file); /* the fsync has told */
    }
    if (result < 0)
        log_error("nfs-roster", "entry=%s why=\"%s\" effect=\"a client gets no opens or locks\"",
                  name, error_text(result));
    return result;
}

static may_yield void remove_entry(struct nfs_gateway *gateway, struct roster_key key)
{
    char name[NAME_BYTES + 1];
    const struct client_place place = place_of(gateway, key, name);
    if (client_unlink(gateway->options.roster, &root, place.dir, place.name) < 0)
        log_debug("nfs-roster", "entry=%s effect=\"it stays until a grace period ends\"", name);
}

void roster_remove(struct nfs_gateway *gateway, struct roster_key key)
{
    struct roster_entry entry;
    if (roster_read(gateway, key, &entry) == 0 && entry.gateway == gateway->number)
        remove_entry(gateway, key);
}

typedef may_yield void (*visit_fn)(void *context, struct roster_key key,
                                   const struct roster_entry *entry);

/* kinds: their letters. An entry that cannot be read is an error, but the others are visited. */
static may_yield int scan(struct nfs_gateway *gateway, const char *kinds, visit_fn visit,
                          void *context)
{
    struct client *client = gateway->options.roster;
    struct client_dir_page page = {0};
    struct client_dirent dirent;
    int unread = 0;
    while (!page.eof) {
        const struct client_readdir what = {
            .dir = client_root(client), .cookie = page.cookie, .bytes = PAGE_BYTES};
        const int result = client_readdir(client, &root, &what, &page);
        if (result < 0)
            return result;
        while (client_dir_next(&page, &dirent) == 1) {
            char name[NAME_BYTES + 1] = {0};
            struct roster_entry entry;
            memcpy(name, dirent.name.data, MIN(dirent.name.bytes, (uint32_t)NAME_BYTES));
            const struct roster_key key = {(enum roster_kind)name[0], strtoull(name + 2, NULL, 16)};
            const int found = strchr(kinds, name[0]) ? roster_read(gateway, key, &entry) : -ENOENT;
            if (found == 0)
                visit(context, key, &entry);
            else if (found != -ENOENT)
                unread = found;
        }
        client_dir_page_fini(&page);
    }
    return unread;
}

/* ---- grace ----------------------------------------------------------------------------------- */

struct telling {
    struct nfs_gateway *gateway;
    struct stream_way way;
};

static may_yield void teller_fiber(void *arg)
{
    struct telling *telling = arg;
    const int result = nlm_notify(telling->gateway, &telling->way);
    if (result < 0)
        log_debug("nfs-grace-begins", "error=%s effect=\"a client may not reclaim its locks\"",
                  error_name(result));
    telling->gateway->roster->tellers--;
    waitq_wake_all(&telling->gateway->roster->teller_ended);
    mem_free(telling);
}

void roster_tell(struct nfs_gateway *gateway, const struct stream_way *way)
{
    while (gateway->roster->tellers == TELLERS_MAX) /* each has a deadline */
        (void)waitq_wait(&gateway->roster->teller_ended, 0);
    struct telling *telling = mem_alloc(sizeof *telling);
    *telling = (struct telling){gateway, *way};
    gateway->roster->tellers++;
    fiber_spawn("nfs-teller", teller_fiber, telling);
}

static may_yield void count_awaited(void *context, struct roster_key key,
                                    const struct roster_entry *entry)
{
    struct grace *grace = context;
    struct nfs_gateway *gateway = grace->gateway;
    const bool is_away = entry->gateway == grace->former &&
                         memcmp(&entry->way.local, &grace->addr, sizeof grace->addr) == 0;
    if (!is_away && entry->former != grace->former)
        return;
    grace->counted++;
    grace->found_denier |= entry->flags & ROSTER_DENIES;
    if (is_away && grace->is_over)
        remove_entry(gateway, key);
    if (is_away && grace->tells && key.kind == ROSTER_NLM)
        roster_tell(gateway, &entry->way);
}

static may_yield void look(struct grace *grace)
{
    grace->counted = 0;
    grace->found_denier = false;
    if (scan(grace->gateway, "cl", count_awaited, grace) == 0) {
        grace->has_looked = true;
        grace->awaited = grace->counted;
        grace->denies = grace->found_denier;
    } else if (!grace->has_looked) { /* R4 */
        grace->awaited = MAX(grace->counted, 1u);
        grace->denies = true;
    }
}

static may_yield void grace_fiber(void *arg)
{
    struct grace *grace = arg;
    const uint64_t begun_ns = env_now_ns(), lease_ns = grace->gateway->options.lease_ns;
    uint64_t told_ns = begun_ns;
    char addr[NET_ADDR_TEXT_MAX];
    net_addr_print(&grace->addr, addr);
    look(grace); /* it tells nobody: R2 needs the count soon, and telling may wait */
    log_info("nfs-grace-begins", "address=%s clients=%u", addr, grace->awaited);
    grace->tells = true;
    look(grace);
    while (grace->awaited > 0 && !grace->is_over) {
        fiber_sleep(LOOK_PAUSE_NS);
        grace->is_over = env_now_ns() >= begun_ns + lease_ns;
        grace->tells = !grace->is_over && env_now_ns() >= told_ns + TELL_PAUSE_NS;
        told_ns = grace->tells ? env_now_ns() : told_ns;
        look(grace);
    }
    log_info("nfs-grace-ends", "address=%s missing=%u", addr, grace->awaited);
    list_remove(&grace->link);
    grace->gateway->roster->grace_count--;
    mem_free(grace);
}

void roster_mourn(struct nfs_gateway *gateway, uint32_t number, const struct net_addr *addr)
{
    struct nfs_roster *roster = gateway->roster;
    struct grace *grace;
    list_for_each (grace, &roster->graces, link) {
        if (grace->former == number && memcmp(&grace->addr, addr, sizeof *addr) == 0)
            return;
    }
    if (number == gateway->number || roster->grace_count == GRACES_MAX)
        return;
    grace = mem_alloc(sizeof *grace);
    *grace = (struct grace){.gateway = gateway, .former = number, .addr = *addr};
    list_push_back(&roster->graces, &grace->link);
    roster->grace_count++;
    fiber_spawn("nfs-grace", grace_fiber, grace);
}

uint32_t roster_awaited(const struct nfs_gateway *gateway)
{
    const struct grace *grace;
    uint32_t count = 0;
    list_for_each (grace, &gateway->roster->graces, link)
        count += grace->awaited;
    return count;
}

bool roster_awaits_denier(const struct nfs_gateway *gateway)
{
    const struct grace *grace;
    list_for_each (grace, &gateway->roster->graces, link) {
        if (grace->denies)
            return true;
    }
    return false;
}

/* ---- addresses and hosts --------------------------------------------------------------------- */

static void mourn_if_left(void *context, struct roster_key key, const struct roster_entry *entry)
{
    const struct telling *heir = context;
    (void)key;
    if (memcmp(&entry->way.local, &heir->way.local, sizeof heir->way.local) == 0)
        roster_mourn(heir->gateway, entry->gateway, &heir->way.local);
}

/* The last gateway at this address may have died before all machines had reclaimed their locks.
 * Their entries name an earlier one. Clients of NFS 4 come by themselves. */
static may_yield void mourn_earlier(struct nfs_gateway *gateway, const struct net_addr *addr)
{
    if (scan(gateway, "l", mourn_if_left, &(struct telling){gateway, {.local = *addr}}) < 0)
        log_debug("nfs-roster", "effect=\"only the last gateway's machines are told\"");
}

int roster_take_address(struct nfs_gateway *gateway, const struct net_addr *addr)
{
    const struct roster_key key = {ROSTER_ADDRESS, hash_bytes(addr, sizeof *addr, 0)};
    struct roster_entry entry;
    const int result = roster_read(gateway, key, &entry);
    if (result == 0 ? entry.gateway == gateway->number : result != -ENOENT)
        return result;
    if (result == 0)
        roster_mourn(gateway, entry.gateway, addr);
    const int written = roster_write(gateway, key, (struct roster_entry){.way.local = *addr});
    if (result == 0)
        mourn_earlier(gateway, addr); /* after the write, so that later callers do not scan */
    return written;
}

static may_yield void take_address(struct nfs_gateway *gateway, const struct net_addr *addr)
{
    if (roster_take_address(gateway, addr) < 0)
        log_debug("nfs-roster", "effect=\"the next connection tries again\"");
}

static may_yield void greet_fiber(void *arg)
{
    struct telling *greeting = arg;
    take_address(greeting->gateway, &greeting->way.local);
    mem_free(greeting);
}

void roster_greet(struct nfs_gateway *gateway, const struct net_addr *local)
{
    uint64_t *last_ns =
        &gateway->roster->greeted_ns[hash_bytes(local, sizeof *local, 0) % GREETED_MAX];
    if (*last_ns != 0 && env_now_ns() < *last_ns + GREET_PAUSE_NS)
        return;
    *last_ns = env_now_ns();
    struct telling *greeting = mem_alloc(sizeof *greeting);
    *greeting = (struct telling){gateway, {.local = *local}};
    fiber_spawn("nfs-greet", greet_fiber, greeting);
}

static may_yield void take_if_ours(void *context, struct roster_key key,
                                   const struct roster_entry *entry)
{
    struct nfs_gateway *gateway = context;
    const struct net_addr *addr = &entry->way.local;
    (void)key;
    if (addr->port == gateway->addr.port && stream_addr_check_local(addr) == 0)
        take_address(gateway, addr);
}

static may_yield void enter_hosts(struct nfs_gateway *gateway)
{
    struct map_view *view = map_view_get(map_client_view(client_map(gateway->options.roster)));
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        struct roster_entry entry = {.way.local.port = gateway->addr.port};
        memcpy(entry.way.local.ip, node->ip, sizeof node->ip);
        if (node->target != 0 ||
            (gateway->options.host ? node->host != gateway->options.host
                                   : stream_addr_check_local(&entry.way.local) < 0))
            continue;
        if (!stream_addr_is_any(&gateway->addr))
            entry.way.local = gateway->addr;
        if (roster_write(gateway, (struct roster_key){ROSTER_HOST, node->host}, entry) < 0)
            break;
    }
    map_view_put(view);
}

/* An idle client of NFS 3 connects to nobody, so the gateway has to notice a new address by itself.
 * It looks twice: an address of IPv6 is listed a second before it can be used. */
static may_yield void watch_addresses(struct nfs_gateway *gateway)
{
    uint64_t mark = stream_addrs_mark();
    for (uint32_t looks = 1;; fiber_sleep(WATCH_PAUSE_NS)) {
        const uint64_t before = mark;
        mark = stream_addrs_mark();
        if (mark != before)
            looks = 2;
        if (looks > 0 && scan(gateway, "a", take_if_ours, gateway) == 0)
            looks--;
    }
}

static may_yield void start_fiber(void *arg)
{
    struct nfs_gateway *gateway = arg;
    enter_hosts(gateway);
    if (stream_addr_is_any(&gateway->addr))
        watch_addresses(gateway);
    else
        take_address(gateway, &gateway->addr);
}

void roster_start(struct nfs_gateway *gateway)
{
    fiber_spawn("nfs-roster", start_fiber, gateway);
}
