/* SPDX-License-Identifier: MIT */
/* The doctor's checks of the network (other theory in doctor.c).
 *
 * Ports. Each target has a port, at each address of its machine. A firewall that opens only the
 * first port, or a dead second link, does not show while other ways work. So each address is tried
 * with a plain TCP connection, which needs no key.
 *
 * MTU. Two machines with jumbo frames and a switch without them lose only large packets, and no
 * ICMP message says so. Connections open, and then hang. So one segment of the full size is sent on
 * a connection to each machine. The peer's kernel acknowledges it, whatever the server's process
 * does. If it does not, a small segment on a new connection tells a narrow path from a dead one.
 * The bytes are the beginning of a TLS record, so the server waits for the rest and logs nothing.
 *
 * Not here. The direction from a server to this machine: run the doctor there. */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/doctor_internal.h"
#include "cmd/join.h"
#include "cmd/report.h"

enum {
    BATCH = 128,       /* connections at once */
    TIMEOUT_MS = 3000, /* TCP has sent a lost segment three more times by then */
    STEP_MS = 5,       /* no event says that a segment was acknowledged */
    SEGMENT_SMALL = 64,
    SEGMENT_MAX = 16384, /* a TLS record; more than a jumbo frame */
};

struct probe {
    const char *node;
    struct net_addr addr;
    uint32_t segment_max; /* bytes to send once it is connected; 0: none */
    int fd;               /* -1: the probe has ended */
    int result;           /* of connecting: 0 or -errno; -ETIMEDOUT while it lasts */
    uint32_t mtu;         /* of the path, as this machine believes */
    bool acknowledged;
};

/* ---- probes --------------------------------------------------------------------------------- */

static void probe_end(struct probe *probe)
{
    if (probe->fd >= 0)
        close(probe->fd);
    probe->fd = -1;
}

static struct sockaddr_in6 name_of(const struct net_addr *addr)
{
    struct sockaddr_in6 name = {.sin6_family = AF_INET6, .sin6_port = htons(addr->port)};
    memcpy(&name.sin6_addr, addr->ip, sizeof name.sin6_addr);
    return name;
}

static void probe_start(struct probe *probe)
{
    struct sockaddr_in6 name = name_of(&probe->addr);
    probe->result = -ETIMEDOUT;
    probe->fd = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (probe->fd >= 0 &&
        (connect(probe->fd, (struct sockaddr *)&name, sizeof name) == 0 || errno == EINPROGRESS))
        return;
    probe->result = -errno;
    probe_end(probe);
}

static bool send_segment(struct probe *probe)
{
    static const uint8_t record[SEGMENT_MAX] = {22, 3, 1, SEGMENT_MAX >> 8, SEGMENT_MAX & 0xff};
    struct tcp_info info;
    socklen_t info_bytes = sizeof info;
    if (getsockopt(probe->fd, IPPROTO_TCP, TCP_INFO, &info, &info_bytes) < 0)
        return false;
    probe->mtu = info.tcpi_pmtu;
    return send(probe->fd, record, MIN(info.tcpi_snd_mss, probe->segment_max), MSG_NOSIGNAL) > 0;
}

/* Does not wait. */
static void probe_step(struct probe *probe)
{
    struct pollfd ready = {.fd = probe->fd, .events = POLLOUT | POLLRDHUP};
    int error = 0, unacknowledged = 0;
    socklen_t bytes = sizeof error;
    if (poll(&ready, 1, 0) <= 0)
        return;
    if (probe->result == -ETIMEDOUT) {
        (void)getsockopt(probe->fd, SOL_SOCKET, SO_ERROR, &error, &bytes); /* it is a socket */
        probe->result = -error;
        if (error != 0 || probe->segment_max == 0 || !send_segment(probe)) {
            probe->segment_max = 0;
            probe_end(probe);
        }
    } else if (ready.revents != POLLOUT) { /* the peer has closed it, which says nothing */
        probe->segment_max = 0;
        probe_end(probe);
    } else if (ioctl(probe->fd, SIOCOUTQ, &unacknowledged) == 0 && unacknowledged == 0) {
        probe->acknowledged = true;
        probe_end(probe);
    }
}

static void probe_batch(struct probe *probes, uint32_t count)
{
    uint32_t running = count;
    for (uint32_t i = 0; i < count; i++)
        probe_start(&probes[i]);
    for (uint32_t waited_ms = 0; running > 0 && waited_ms < TIMEOUT_MS; waited_ms += STEP_MS) {
        process_sleep_ms(STEP_MS);
        running = 0;
        for (struct probe *probe = probes; probe < probes + count; probe++) {
            if (probe->fd >= 0)
                probe_step(probe);
            running += probe->fd >= 0;
        }
    }
    for (uint32_t i = 0; i < count; i++)
        probe_end(&probes[i]);
}

static void probe_all(struct probe *probes, uint32_t count)
{
    for (uint32_t first = 0; first < count; first += BATCH)
        probe_batch(probes + first, MIN(count - first, (uint32_t)BATCH));
}

/* ---- what to try ---------------------------------------------------------------------------- */

struct probes {
    struct probe all[NET_ADDRS_MAX * STATUS_NODES_MAX];
    uint32_t count;
};

/* port 0: that of the text. */
static void add_probe(struct probes *probes, const char *node, const char *text, uint16_t port)
{
    struct probe probe = {.node = node, .segment_max = SEGMENT_MAX};
    if (net_addr_parse(text, &probe.addr) < 0)
        return; /* the node has no second address */
    probe.addr.port = port ? port : probe.addr.port;
    for (uint32_t i = 0; i < probes->count; i++) {
        if (memcmp(probes->all[i].addr.ip, probe.addr.ip, sizeof probe.addr.ip) == 0)
            probe.segment_max = 0; /* one path for each address */
    }
    probes->all[probes->count++] = probe;
}

static void plan_probes(const struct status_view *view, struct probes *probes)
{
    for (const struct status_node *node = view->nodes; node < view->nodes + view->node_count;
         node++) {
        if (!view->has_map)
            add_probe(probes, "a server", node->addr, 0);
        for (uint32_t i = 0; i < view->target_count; i++) {
            const struct status_target *target = &view->targets[i];
            struct net_addr addr;
            if (target->host != node->id || target->leaving ||
                net_addr_parse(target->addr, &addr) < 0)
                continue;
            add_probe(probes, node->name, target->addr, 0);
            add_probe(probes, node->name, node->other_addr, addr.port);
        }
    }
}

static const char *addr_text(const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    net_addr_print(addr, text);
    return report_text("%s", text);
}

/* ---- ports ---------------------------------------------------------------------------------- */

/* As a server does it: unlike for join_addr_try, connections that have ended are not in the way. */
static int try_bind(const struct net_addr *addr)
{
    struct sockaddr_in6 name = name_of(addr);
    const int on = 1, fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    const bool bound = setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                       bind(fd, (struct sockaddr *)&name, sizeof name) == 0;
    const int result = bound ? 0 : -errno;
    close(fd);
    return result;
}

static void check_can_listen(struct doctor *doctor, const char *who, const struct net_addr *addr,
                             enum status_health level)
{
    const int result = try_bind(addr);
    if (result < 0)
        doctor_find(
            doctor, level,
            report_text("%s cannot listen at %s: %s", who, addr_text(addr), error_text(result)),
            result == -EADDRINUSE
                ? report_text("ss -tanp 'sport = :%u' shows who has the port", addr->port)
                : "give this machine that address: ip addr");
}

static void check_own_ports(struct doctor *doctor)
{
    const struct machine *machine = &doctor->machine;
    struct net_addrs addrs;
    if (!machine->addresses)
        check_can_listen(doctor, "a new server", &(struct net_addr){.port = JOIN_PORT_FIRST},
                         STATUS_WARN);
    for (uint32_t i = 0; i < machine->server_count; i++) {
        const struct machine_server *server = &machine->servers[i];
        if (server->process.state != PROCESS_GONE || net_addrs_parse(server->addrs, &addrs) < 0)
            continue;
        for (uint32_t k = 0; k < addrs.count; k++)
            check_can_listen(doctor, server->name, &addrs.at[k], STATUS_ERROR);
    }
}

static void check_ports(struct doctor *doctor, const struct probes *probes)
{
    doctor_begin(doctor, "ports");
    check_own_ports(doctor);
    for (const struct probe *probe = probes->all; probe < probes->all + probes->count; probe++) {
        const char *where = report_text("%s at %s", probe->node, addr_text(&probe->addr));
        if (probe->result == -ECONNREFUSED)
            doctor_find(doctor, STATUS_ERROR, report_text("%s refuses connections", where),
                        "start the server there; if it runs, a firewall rejects the port");
        else if (probe->result < 0)
            doctor_find(doctor, STATUS_ERROR,
                        report_text("%s cannot be reached: %s", where, error_text(probe->result)),
                        report_text("check that machine, its link and the route; let firewalls "
                                    "pass TCP port %u",
                                    probe->addr.port));
    }
    doctor_end(doctor, probes->count ? report_text("all can be reached: %u", probes->count)
                                     : "nothing is in the way of a new server");
}

/* ---- MTU ------------------------------------------------------------------------------------ */

static void check_mtu(struct doctor *doctor, struct probes *probes)
{
    uint32_t paths = 0, lost = 0;
    for (uint32_t i = 0; i < probes->count; i++) {
        const struct probe probe = probes->all[i];
        paths += probe.acknowledged;
        if (probe.result == 0 && probe.segment_max > 0 && !probe.acknowledged)
            probes->all[lost++] = (struct probe){
                .node = probe.node, .addr = probe.addr, .segment_max = SEGMENT_SMALL};
    }
    probe_all(probes->all, lost);
    doctor_begin(doctor, "mtu");
    for (const struct probe *probe = probes->all; probe < probes->all + lost; probe++) {
        if (probe->acknowledged)
            doctor_find(doctor, STATUS_ERROR,
                        report_text("small packets reach %s at %s, but large ones get lost",
                                    probe->node, addr_text(&probe->addr)),
                        report_text("let all switches and tunnels on the way carry an MTU of %u, "
                                    "or lower it on both machines: ip link set INTERFACE mtu N",
                                    probe->mtu));
    }
    doctor_end(doctor, paths ? report_text("packets of full size arrive; paths: %u", paths)
                             : "no server to send packets to");
}

void doctor_check_network(struct doctor *doctor)
{
    struct probes *probes = mem_zalloc(sizeof *probes);
    if (doctor->view)
        plan_probes(doctor->view, probes);
    probe_all(probes->all, probes->count);
    check_ports(doctor, probes);
    check_mtu(doctor, probes);
    mem_free(probes);
}
