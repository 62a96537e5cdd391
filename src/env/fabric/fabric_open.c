/* SPDX-License-Identifier: MIT */
/* How two endpoints find each other. All of it blocks, and runs on a thread of the port.
 *
 * verbs and tcp. The server listens at a port of its own. It accepts the one connection that shows
 * the ticket, and then listens no more. Each endpoint has its own protection domain, so a key to
 * memory works on this connection alone.
 *
 * shm. An endpoint is a file in /dev/shm that only its user can open. The server names both files.
 *
 * O1. The client maps the server's file first. Who is first tries whether it may read the other's
 *     memory (CMA), and both go by that result. Without that right, data takes two copies.
 * O2. No endpoint is polled before its peer's file is mapped. The provider would crash on a
 *     greeting from a file that is gone.
 * O3. Both ends remove both files when they have met or given up. If both are killed before that,
 *     the next port that their user opens removes the files.
 * O4. The server's RMA is carried out by the client's provider, which checks the key. The provider
 *     has a faster mode in which the server writes into the client by itself. That mode checks no
 *     key: a server that was stopped could write long after the client has given up.
 * O5. A server does not use iWARP. There, memory that RMA reads into can be written by the peer. */
#include "env/fabric/fabric_port.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_domain.h>
#include <rdma/fi_endpoint.h>
#include <rdma/fi_errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define SHM_DIR    "/dev/shm"
#define SHM_PREFIX "claudefs-fabric-"
enum {
    SLOTS_BYTES = 2 * PORT_SLOTS * PORT_SLOT_BYTES,
    QUEUE_ENTRIES = 128, /* more than the slots and the windows of a link */
    PAUSE_US = 500,
    PAUSES_MAX = 10000, /* of port_meet */
    STALE_S = 120,
    NAME_BYTES = 64,
    CM_DATA_BYTES = 256,
};

/* Keep what has failed. True if nothing has. */
static bool step(struct fabric_port *port, const char *what, ssize_t result)
{
    if (result < 0)
        (void)snprintf(port->why, sizeof port->why, "%s: %s", what, /* cut if too long */
                       libfabric_load()->strerror((int)-result));
    return result >= 0;
}

static bool is_shm(const struct fabric_port *port)
{
    return port->terms.provider == FABRIC_SHM;
}

/* ---- files ----------------------------------------------------------------------------------- */

static char *shm_name(const struct fabric_port *port, const char *before, bool of_server,
                      char name[NAME_BYTES])
{
    (void)snprintf(name, NAME_BYTES, "%s" SHM_PREFIX "%016llx-%c", before, /* it fits */
                   (unsigned long long)port->terms.name, of_server ? 's' : 'c');
    return name;
}

/* O3 */
static void files_remove(const struct fabric_port *port)
{
    char name[NAME_BYTES];
    (void)unlink(shm_name(port, SHM_DIR "/", true, name)); /* the other end may be faster */
    (void)unlink(shm_name(port, SHM_DIR "/", false, name));
}

static void files_sweep(void)
{
    DIR *dir = opendir(SHM_DIR);
    const struct dirent *entry;
    struct stat file;
    while (dir && (entry = readdir(dir)) != NULL) {
        if (strncmp(entry->d_name, SHM_PREFIX, strlen(SHM_PREFIX)) == 0 &&
            fstatat(dirfd(dir), entry->d_name, &file, AT_SYMLINK_NOFOLLOW) == 0 &&
            file.st_uid == geteuid() && file.st_mtime + STALE_S < time(NULL))
            (void)unlinkat(dirfd(dir), entry->d_name, 0); /* another sweep may be faster */
    }
    if (dir)
        closedir(dir);
}

/* O2. The provider says nothing if the file is missing. Another user's file is not the peer's. */
static bool peer_map(struct fabric_port *port)
{
    char name[NAME_BYTES], path[NAME_BYTES];
    struct stat file;
    shm_name(port, "fi_ns://", !port->serves, name);
    shm_name(port, SHM_DIR "/", !port->serves, path);
    const bool mapped = lstat(path, &file) == 0 && file.st_uid == geteuid() &&
                        fi_av_insert(port->av, name, 1, &port->peer, 0, NULL) == 1 &&
                        access(path, F_OK) == 0;
    return step(port, "the memory of the other end", mapped ? 0 : -FI_ENOENT);
}

/* ---- opening --------------------------------------------------------------------------------- */

static bool info_find(struct fabric_port *port, uint64_t more_caps)
{
    const struct libfabric *library = libfabric_load();
    const bool is_v4 = IN6_IS_ADDR_V4MAPPED((const struct in6_addr *)(void *)port->terms.ip);
    char node[INET6_ADDRSTRLEN], service[8];
    struct fi_info *hints = library->dupinfo(NULL);
    if (!hints)
        return step(port, "fi_dupinfo", -FI_ENOMEM);
    (void)inet_ntop(is_v4 ? AF_INET : AF_INET6, port->terms.ip + (is_v4 ? 12 : 0), node,
                    sizeof node); /* it fits */
    (void)snprintf(service, sizeof service, "%u", port->terms.port);
    hints->caps = FI_MSG | FI_RMA | more_caps;
    hints->mode = FI_RX_CQ_DATA;
    hints->fabric_attr->prov_name = strdup(fabric_name(port->terms.provider));
    hints->ep_attr->type = is_shm(port) ? FI_EP_RDM : FI_EP_MSG;
    hints->domain_attr->threading = FI_THREAD_DOMAIN;
    hints->domain_attr->mr_mode =
        FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_ALLOCATED | FI_MR_PROV_KEY | FI_MR_HMEM;
    hints->tx_attr->msg_order = FI_ORDER_SAS | (is_shm(port) ? FI_ORDER_SAW : 0); /* O4 */
    hints->tx_attr->size = hints->rx_attr->size = QUEUE_ENTRIES;
    const bool has_address = !is_shm(port);
    const int result =
        library->getinfo(FI_VERSION(1, 11), has_address ? node : NULL, has_address ? service : NULL,
                         has_address && port->serves ? FI_SOURCE : 0, hints, &port->info);
    library->freeinfo(hints);
    return step(port, "fi_getinfo", result);
}

static bool slots_open(struct fabric_port *port)
{
    void *slots =
        mmap(NULL, SLOTS_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (slots == MAP_FAILED)
        return step(port, "mmap", -errno);
    port->slots = slots;
    port->needs_local_keys = port->info->domain_attr->mr_mode & FI_MR_LOCAL;
    if (port->needs_local_keys)
        port->slots_key = port_register(
            port, &(struct fabric_memory){.start = slots, .bytes = SLOTS_BYTES}, PORT_LOCAL);
    if (port->needs_local_keys && !port->slots_key)
        return step(port, "fi_mr_regattr (see ulimit -l)", -FI_ENOMEM);
    bool good = true;
    for (uint32_t frame = 0; frame < PORT_SLOTS && good; frame++)
        good = port_receive(port, frame) == 0;
    return good;
}

static bool shm_bind(struct fabric_port *port)
{
    char name[NAME_BYTES];
    shm_name(port, "fi_ns://", port->serves, name);
    return step(port, "fi_av_open",
                fi_av_open(port->domain, &(struct fi_av_attr){.type = FI_AV_TABLE, .count = 1},
                           &port->av, NULL)) &&
           step(port, "fi_ep_bind", fi_ep_bind(port->ep, &port->av->fid, 0)) &&
           step(port, "fi_setname", fi_setname(&port->ep->fid, name, strlen(name) + 1));
}

static bool endpoint_open(struct fabric_port *port, struct fi_info *info)
{
    struct fi_cq_attr cq = {.size = 2 * QUEUE_ENTRIES, .format = FI_CQ_FORMAT_MSG};
    if (port->serves && info->ep_attr->protocol == FI_PROTO_IWARP) /* O5 */
        return step(port, "iWARP", -FI_EOPNOTSUPP);
    return step(port, "fi_domain", fi_domain(port->fabric, info, &port->domain, NULL)) &&
           step(port, "fi_cq_open", fi_cq_open(port->domain, &cq, &port->cq, NULL)) &&
           step(port, "fi_endpoint", fi_endpoint(port->domain, info, &port->ep, NULL)) &&
           step(port, "fi_ep_bind", fi_ep_bind(port->ep, &port->cq->fid, FI_TRANSMIT | FI_RECV)) &&
           (is_shm(port) ? shm_bind(port)
                         : step(port, "fi_ep_bind", fi_ep_bind(port->ep, &port->eq->fid, 0))) &&
           step(port, "fi_enable", fi_enable(port->ep)) && slots_open(port);
}

static bool listener_open(struct fabric_port *port)
{
    struct sockaddr_in6 bound = {0};
    size_t bytes = sizeof bound;
    const bool good = step(port, "fi_passive_ep",
                           fi_passive_ep(port->fabric, port->info, &port->listener, NULL)) &&
                      step(port, "fi_pep_bind", fi_pep_bind(port->listener, &port->eq->fid, 0)) &&
                      step(port, "fi_listen", fi_listen(port->listener)) &&
                      step(port, "fi_getname", fi_getname(&port->listener->fid, &bound, &bytes));
    port->terms.port = ntohs(bound.sin6_port); /* IPv4 has it at the same place */
    return good;
}

static bool port_begin(struct fabric_port *port)
{
    /* shm would give up CMA for memory of devices, and copies it through the host in any case. */
    port->has_devices =
        port->terms.provider == FABRIC_VERBS && !port->serves && info_find(port, FI_HMEM);
    if ((!port->has_devices && !info_find(port, 0)) ||
        !step(port, "fi_fabric",
              libfabric_load()->fabric(port->info->fabric_attr, &port->fabric, NULL)))
        return false;
    if (is_shm(port)) {
        files_sweep();
        return endpoint_open(port, port->info) && (port->serves || peer_map(port)); /* O1 */
    }
    struct fi_eq_attr eq = {.wait_obj = FI_WAIT_UNSPEC};
    return step(port, "fi_eq_open", fi_eq_open(port->fabric, &eq, &port->eq, NULL)) &&
           (port->serves ? listener_open(port) : endpoint_open(port, port->info));
}

int port_open(struct fabric_port *port)
{
    if (!libfabric_load())
        return -ELIBACC;
    port->peer = FI_ADDR_UNSPEC;
    if (port->serves)
        libfabric_serve();
    libfabric_enter();
    const bool good = port_begin(port);
    return libfabric_leave() && good ? 0 : -ENODEV;
}

/* ---- meeting --------------------------------------------------------------------------------- */

/* False: the time is over. */
static bool pause_once(struct fabric_port *port, uint32_t *pauses)
{
    (void)usleep(PAUSE_US); /* a shorter pause does no harm */
    return step(port, "the other end",
                ++*pauses < PAUSES_MAX && !port->canceled ? 0 : -FI_ETIMEDOUT);
}

static void close_fid(void *object)
{
    if (object) /* each object begins with its struct fid; nothing is bound to it any more */
        (void)fi_close(object);
}

/* Whoever has no ticket is refused, and the endpoint goes on waiting. */
static bool request_answer(struct fabric_port *port, const struct fi_eq_cm_entry *request,
                           size_t data_bytes)
{
    const size_t bytes = sizeof port->terms.ticket;
    bool good = true;
    if (!port->ep && data_bytes >= bytes &&
        CRYPTO_memcmp(request->data, port->terms.ticket, bytes) == 0)
        good = endpoint_open(port, request->info) &&
               step(port, "fi_accept", fi_accept(port->ep, NULL, 0));
    else
        (void)fi_reject(port->listener, request->info->handle, NULL, 0); /* he may be gone */
    libfabric_load()->freeinfo(request->info);
    return good;
}

static bool connection_await(struct fabric_port *port, uint32_t *pauses)
{
    alignas(struct fi_eq_cm_entry) uint8_t room[sizeof(struct fi_eq_cm_entry) + CM_DATA_BYTES];
    const struct fi_eq_cm_entry *entry = (void *)room;
    bool good = port->serves || step(port, "fi_connect",
                                     fi_connect(port->ep, port->info->dest_addr, port->terms.ticket,
                                                sizeof port->terms.ticket));
    while (good) {
        struct fi_eq_err_entry error = {0};
        uint32_t event = 0;
        const ssize_t bytes = fi_eq_read(port->eq, &event, room, sizeof room, 0);
        if (bytes >= (ssize_t)sizeof *entry && event == FI_CONNECTED)
            break;
        if (bytes >= (ssize_t)sizeof *entry && event == FI_CONNREQ)
            good = request_answer(port, entry, (size_t)bytes - sizeof *entry);
        else if (bytes == -FI_EAVAIL && fi_eq_readerr(port->eq, &error, 0) > 0 && port->ep &&
                 error.fid == &port->ep->fid)
            good = step(port, "the connection", -MAX(error.err, 1));
        good = good && pause_once(port, pauses);
    }
    close_fid(port->listener);
    port->listener = NULL;
    return good;
}

/* After it the provider has nothing more to find out about the peer. */
static bool greet(struct fabric_port *port, uint32_t *pauses)
{
    int sent = -EAGAIN;
    for (;;) {
        if (sent == -EAGAIN)
            sent = port_send(port, 0, 1);
        if ((sent < 0 && sent != -EAGAIN) || port_poll(port) < 0)
            return false;
        if (sent == 0 && port->sending == 0 && port->receives[0].done)
            return port_receive(port, PORT_SLOTS) == 0;
        if (!pause_once(port, pauses))
            return false;
    }
}

int port_meet(struct fabric_port *port)
{
    uint32_t pauses = 0;
    const bool good =
        (is_shm(port) ? !port->serves || peer_map(port) : connection_await(port, &pauses)) &&
        greet(port, &pauses);
    if (is_shm(port))
        files_remove(port);
    return good ? 0 : -ECONNABORTED;
}

/* ---- the end --------------------------------------------------------------------------------- */

void port_stop(struct fabric_port *port)
{
    libfabric_enter();
    close_fid(port->ep);
    port->ep = NULL;
    (void)libfabric_leave(); /* the port is not used again */
}

void port_close(struct fabric_port *port)
{
    port_stop(port);
    port_key_drop(port->slots_key);
    close_fid(port->listener);
    close_fid(port->av);
    close_fid(port->cq);
    close_fid(port->domain);
    close_fid(port->eq);
    close_fid(port->fabric);
    if (port->info)
        libfabric_load()->freeinfo(port->info);
    if (port->slots)
        munmap(port->slots, SLOTS_BYTES);
    if (is_shm(port))
        files_remove(port);
    OPENSSL_cleanse(&port->terms, sizeof port->terms);
}
