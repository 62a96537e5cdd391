/* SPDX-License-Identifier: MIT */
/* What a reactor may use, and the life of its ports (other theory in fabric_link.c).
 *
 * Loading libfabric takes 0.4 s, and opening an endpoint up to some tenths. A server would lose its
 * lease by such pauses. So a thread does it for the port, and the connection goes on by TLS.
 *
 * The provider tcp believes the bytes on its socket, which no TLS protects: 16 of them crash it. So
 * a server, too, uses it only if the environment names it.
 *
 * libfabric loads code from a path that the environment names. A set-id program gets none of it. */
#include "env/fabric/fabric_internal.h"

#include <glob.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log.h"
#include "env/reactor_internal.h"
#include "env/small_file.h"

#define VARIABLE      "CLAUDEFS_FABRIC"
#define POLL_VARIABLE "CLAUDEFS_FABRIC_POLL_US"
#define LOOK_NS       NS_PER_MS /* for the end of a helper */
enum {
    ASK_AFTER_CALLS = 1000, /* a short program does not pay for loading the library */
    HELPERS_MAX = 8,
    POLL_US_MAX = 1000000,
};

const char *fabric_name(enum fabric_provider provider)
{
    static const char *const names[FABRIC_PROVIDERS] = {"shm", "verbs", "tcp"};
    assert(provider < FABRIC_PROVIDERS);
    return names[provider];
}

const char *fabric_why(int error)
{
    switch (error) {
    case -EOPNOTSUPP:
    case -ERR_UNKNOWN_RPC:
        return "this fabric is off at the server";
    case -EXDEV:
        return "no RDMA device, and another host or user";
    case -ELIBACC:
        return "libfabric is not installed";
    case -ENODEV:
        return "libfabric opens no endpoint (see the log)";
    case -ECONNABORTED:
        return "the endpoints do not reach each other";
    case -ERR_BUSY:
        return "the server has no endpoint free";
    default:
        return "the client has given up";
    }
}

/* ---- start ----------------------------------------------------------------------------------- */

static bool has_rdma_device(void)
{
    glob_t found;
    const bool has = glob("/sys/class/infiniband/*", GLOB_NOSORT, NULL, &found) == 0;
    globfree(&found);
    return has;
}

/* Processes can share endpoints if they have the same kernel, user, /dev/shm and process ids.
 * 0: that is not known. */
static uint64_t host_of_process(void)
{
    struct {
        char boot[40];
        uint64_t user, shm_device, shm_inode, pids;
    } host = {.user = geteuid()};
    struct stat shm, pids;
    if (small_file_read("/proc/sys/kernel/random/boot_id", host.boot, sizeof host.boot) == 0 ||
        stat("/dev/shm", &shm) < 0 || stat("/proc/self/ns/pid", &pids) < 0)
        return 0;
    host.shm_device = shm.st_dev;
    host.shm_inode = shm.st_ino;
    host.pids = pids.st_ino;
    return hash_bytes(&host, sizeof host, 0) | 1;
}

static void ignore_variable(const char *name, const char *fix)
{
    log_warn("fabric-unknown", "variable=%s effect=\"it is ignored\" fix=\"set it to %s\"", name,
             fix);
}

static void providers_choose(struct fabric *fabric, enum fabric_role role)
{
    const char *wanted = secure_getenv(VARIABLE);
    const bool is_auto = wanted && strcmp(wanted, "auto") == 0;
    if ((wanted && strcmp(wanted, "off") == 0) || (role == FABRIC_LIBRARY && getauxval(AT_SECURE)))
        return;
    for (uint32_t provider = 0; wanted && provider < FABRIC_PROVIDERS; provider++) {
        if (strcmp(wanted, fabric_name(provider)) != 0)
            continue;
        fabric->providers = 1u << provider;
        fabric->ask_after = role != FABRIC_SERVER;
        return;
    }
    if (wanted && wanted[0] && !is_auto)
        ignore_variable(VARIABLE, "auto, off, shm, verbs or tcp");
    if (role == FABRIC_MOUNT && !is_auto)
        return;
    fabric->providers = 1u << FABRIC_SHM | (uint32_t)has_rdma_device() << FABRIC_VERBS;
    fabric->ask_after = role == FABRIC_SERVER ? 0 : ASK_AFTER_CALLS;
}

static void policy_choose(struct fabric *fabric)
{
    const char *text = secure_getenv(POLL_VARIABLE);
    char *end;
    if (!text || !text[0])
        return;
    const unsigned long us = strtoul(text, &end, 10);
    if (*end || us > POLL_US_MAX) {
        ignore_variable(POLL_VARIABLE, "microseconds, from 0 to 1000000");
        return;
    }
    fabric->poll_ns = us * NS_PER_US;
    fabric->insists = true;
}

void fabric_start(enum fabric_role role)
{
    struct reactor *reactor = reactor_self();
    assert(!reactor->fabric);
    struct fabric *fabric = reactor->fabric = mem_zalloc(sizeof *fabric);
    fabric->reactor = linux_of(reactor);
    list_init(&fabric->ports);
    list_init(&fabric->links);
    list_init(&fabric->memories);
    poll_init(fabric);
    providers_choose(fabric, role);
    policy_choose(fabric);
    fabric->host = fabric->providers ? host_of_process() : 0;
}

uint32_t fabric_ask_after(void)
{
    return fabric_self() ? fabric_self()->ask_after : 0;
}

void fabric_status(struct wire_fabric_status *ret_status)
{
    *ret_status = fabric_self() ? fabric_self()->status : (struct wire_fabric_status){0};
}

/* ---- ports ----------------------------------------------------------------------------------- */

static void helper_main(void *arg)
{
    struct fabric_port *port = arg;
    port->task_result = port->task(port);
}

static may_yield int port_run(struct fabric_port *port, int (*task)(struct fabric_port *port))
{
    struct fabric *fabric = fabric_self();
    while (fabric->helper_count == HELPERS_MAX)
        fiber_sleep(LOOK_NS);
    port->task = task;
    port->task_result = 1;
    if (fabric->reactor->hung_up || linux_thread_start("fabric", helper_main, port, &port->helper))
        return -ERR_BUSY;
    fabric->helper_count++;
    while (port->task_result == 1)
        fiber_sleep(LOOK_NS);
    linux_thread_join(port->helper);
    port->helper = NULL;
    fabric->helper_count--;
    if (port->task_result < 0)
        log_info("fabric-failed", "provider=%s why=\"%s\"", fabric_name(port->terms.provider),
                 port->why[0] ? port->why : fabric_why(port->task_result));
    return port->task_result;
}

static void port_free(struct fabric *fabric, struct fabric_port *port)
{
    assert(!port->helper && fabric->port_count > 0);
    port_close(port);
    list_remove(&port->link);
    fabric->port_count--;
    mem_free(port);
}

void fabric_port_close(struct fabric_port *port)
{
    if (port)
        port_free(fabric_self(), port);
}

static may_yield int port_new(const struct wire_fabric_terms *terms, bool serves,
                              struct fabric_port **ret_port)
{
    struct fabric *fabric = fabric_self();
    if (fabric->port_count == FABRIC_PORTS_MAX)
        return -ERR_BUSY;
    struct fabric_port *port = mem_zalloc(sizeof *port);
    port->terms = *terms;
    port->serves = serves;
    list_push_back(&fabric->ports, &port->link);
    fabric->port_count++;
    int result = port_run(port, port_open);
    if (result < 0)
        fabric_port_close(port);
    else
        *ret_port = port;
    return result;
}

void fabric_wish(const struct net_addr *server, struct wire_fabric_req *ret_wish)
{
    const struct fabric *fabric = fabric_self();
    *ret_wish = (struct wire_fabric_req){
        .step = FABRIC_ASK, .providers = fabric->providers, .host = fabric->host, .pid = env_pid()};
    memcpy(ret_wish->ip, server->ip, sizeof ret_wish->ip);
}

int fabric_listen(const struct wire_fabric_req *wish, struct wire_fabric_terms *ret_terms,
                  struct fabric_port **ret_port)
{
    const struct fabric *fabric = fabric_self();
    struct wire_fabric_terms terms;
    if (!fabric || !fabric->providers)
        return -EOPNOTSUPP;
    /* Within one process shm shares one mapping, which ends with the first of its two endpoints. */
    const bool near = fabric->host && wish->host == fabric->host && wish->pid != env_pid();
    const uint32_t common = fabric->providers & wish->providers & ~((uint32_t)!near << FABRIC_SHM);
    if (!common)
        return wish->providers == 1u << FABRIC_TCP ? -EOPNOTSUPP : -EXDEV;
    env_entropy_fill(&terms, sizeof terms);
    terms.provider = (uint32_t)__builtin_ctz(common);
    terms.port = 0;
    terms.windows = terms.provider == FABRIC_SHM || fabric->reactor->base.readable_data;
    memcpy(terms.ip, wish->ip, sizeof terms.ip);
    int result = port_new(&terms, true, ret_port);
    if (result == 0)
        *ret_terms = (*ret_port)->terms;
    OPENSSL_cleanse(&terms, sizeof terms);
    return result;
}

int fabric_dial(const struct wire_fabric_terms *terms, struct fabric_port **ret_port)
{
    if (terms->provider >= FABRIC_PROVIDERS || !(fabric_self()->providers >> terms->provider & 1))
        return -EXDEV;
    return port_new(terms, false, ret_port);
}

int fabric_meet(struct fabric_port *port)
{
    return port_run(port, port_meet);
}

/* ---- the end --------------------------------------------------------------------------------- */

bool fabric_is_busy(const struct fabric *fabric)
{
    return fabric && fabric->helper_count > 0;
}

void fabric_cancel(struct fabric *fabric)
{
    struct fabric_port *port;
    if (!fabric)
        return;
    list_for_each (port, &fabric->ports, link)
        port->canceled = true;
}

void fabric_free(struct fabric *fabric)
{
    if (!fabric)
        return;
    struct reactor_scope before = reactor_enter(&fabric->reactor->base);
    fabric_cancel(fabric);
    while (!list_empty(&fabric->links))
        link_free(list_first(&fabric->links, struct fabric_link, link));
    while (!list_empty(&fabric->ports)) {
        struct fabric_port *port = list_first(&fabric->ports, struct fabric_port, link);
        if (port->helper)
            linux_thread_join(port->helper);
        port->helper = NULL;
        port_free(fabric, port);
    }
    timer_cancel(&fabric->timer);
    reactor_self()->fabric = NULL;
    mem_free(fabric);
    reactor_leave(before);
}
