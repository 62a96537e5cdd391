/* SPDX-License-Identifier: MIT */
/* The portmapper (RFC 1833). Clients of NFS 3 ask it where MOUNT and NLM are. A gateway is the
 * portmapper of its own programs, or registers them with the one that the machine has. */
#include <stdio.h>

#include "front/nfs/link.h"

enum { PORTMAP_VERSION = 2 };

static const struct offer {
    uint32_t program, version;
    bool udp;
} offers[] = {{ONC_NFS, 3, false},
              {ONC_NFS, 4, false},
              {ONC_MOUNT, 3, true},
              {ONC_NLM, 4, true},
              {ONC_NSM, 1, true}};

/* ---- addresses as texts ---------------------------------------------------------------------- */

struct slice ip_print(const struct net_addr *addr, char text[NET_ADDR_TEXT_MAX])
{
    net_addr_print(addr, text);
    *strrchr(text, ':') = 0;
    if (text[0] == '[') {
        const size_t bytes = strlen(text) - 2;
        memmove(text, text + 1, bytes);
        text[bytes] = 0;
    }
    return slice_of_text(text);
}

struct slice universal_print(const struct net_addr *addr, char text[UNIVERSAL_TEXT_MAX])
{
    const uint32_t at = ip_print(addr, text).bytes;
    snprintf(text + at, UNIVERSAL_TEXT_MAX - at, ".%u.%u", addr->port >> 8, addr->port & 255);
    return slice_of_text(text);
}

struct slice universal_netid(const struct net_addr *addr)
{
    return slice_of_text(stream_addr_is_ipv4(addr) ? "tcp" : "tcp6");
}

uint16_t universal_port(struct slice text)
{
    uint32_t before = 0, last = 0;
    for (uint32_t i = 0; i < text.bytes; i++) {
        const char letter = ((const char *)text.data)[i];
        before = letter == '.' ? last : before;
        last = letter >= '0' && letter <= '9' ? last * 10 + (uint32_t)(letter - '0') : 0;
    }
    return before < 256 && last < 256 ? (uint16_t)(before << 8 | last) : 0;
}

/* ---- serving --------------------------------------------------------------------------------- */

/* The version does not count: the program itself says which ones it has. */
static uint16_t port_of(const struct nfs_gateway *gateway, uint32_t program, bool udp)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(offers); i++) {
        if (offers[i].program == program && (offers[i].udp || !udp))
            return gateway->addr.port;
    }
    return 0;
}

static void dump(struct nfs_call *call)
{
    for (uint32_t i = 0; i < 2 * ARRAY_COUNT(offers); i++) {
        const struct offer *offer = &offers[i / 2];
        if (i % 2 == 1 && !offer->udp)
            continue;
        call_put_u32(call, true);
        call_put(call, portmap_row,
                 &(struct portmap_row){offer->program, offer->version,
                                       i % 2 ? PORTMAP_UDP : PORTMAP_TCP,
                                       call->gateway->addr.port});
    }
    call_put_u32(call, false);
}

static int get_addr(struct nfs_call *call)
{
    char text[UNIVERSAL_TEXT_MAX];
    struct rpcbind_row row;
    struct net_addr addr = call->caller.way.local;
    if (!xdr_rpcbind_row(&call->in, &row))
        return ONC_GARBAGE;
    const bool udp = row.netid.bytes > 0 && *(const char *)row.netid.data == 'u';
    addr.port = port_of(call->gateway, row.program_number, udp);
    call_put_bytes(call, addr.port ? universal_print(&addr, text) : slice_of_text(""));
    return ONC_SUCCESS;
}

int portmap_serve(struct nfs_call *call)
{
    const bool is_old = call->head.program_version == PORTMAP_VERSION;
    struct portmap_row row;
    switch (call->head.procedure) {
    case PORTMAP_SET:
    case PORTMAP_UNSET:
        call_put_u32(call, false);
        return ONC_SUCCESS;
    case PORTMAP_GET:
        if (!is_old)
            return get_addr(call);
        if (!xdr_portmap_row(&call->in, &row))
            return ONC_GARBAGE;
        call_put_u32(call, port_of(call->gateway, row.program_number, row.protocol == PORTMAP_UDP));
        return ONC_SUCCESS;
    case PORTMAP_DUMP: /* by UDP it would amplify a flood */
        if (!is_old || !call->link)
            return ONC_NO_PROCEDURE;
        dump(call);
        return ONC_SUCCESS;
    default:
        return ONC_NO_PROCEDURE;
    }
}

/* ---- asking ---------------------------------------------------------------------------------- */

/* The number that it answers; 0 also after an error. */
static may_yield uint32_t ask(struct nfs_link *link, uint32_t procedure, struct portmap_row row)
{
    struct link_ask call = {.program = ONC_PORTMAP,
                            .version = PORTMAP_VERSION,
                            .procedure = procedure,
                            .arguments = XDR_ITEM(portmap_row, &row)};
    uint32_t number = 0;
    return link_ask_for(link, &call, XDR_ITEM(uint32_t, &number)) == 0 ? number : 0;
}

int portmap_connect(struct nfs_gateway *gateway, const struct stream_way *way, uint32_t program,
                    uint32_t version, struct nfs_link **ret_link)
{
    struct net_addr to = way->peer;
    struct nfs_link *link;
    to.port = gateway->options.portmap_port;
    const int result = link_connect(gateway, &to, &way->local, &link);
    if (result < 0)
        return result;
    to.port =
        (uint16_t)ask(link, PORTMAP_GET, (struct portmap_row){program, version, PORTMAP_TCP, 0});
    link_end(link);
    return to.port ? link_connect(gateway, &to, &way->local, ret_link) : -EPROTO;
}

/* A row of an earlier gateway at our port is as good as ours. */
static may_yield bool set_row(struct nfs_link *link, struct portmap_row row)
{
    return ask(link, PORTMAP_SET, row) || ask(link, PORTMAP_GET, row) == row.port;
}

/* False: the portmapper has not taken them all. The call comes from a low port. Else rpcbind would
 * let every local user replace the rows. */
static may_yield bool tell(struct nfs_gateway *gateway, bool serves)
{
    struct net_addr addr = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}, .port = gateway->portmap_port};
    struct nfs_link *link;
    bool all = true;
    if (link_connect(gateway, &addr, NULL, &link) < 0)
        return false;
    for (const struct offer *offer = offers; offer < offers + ARRAY_COUNT(offers); offer++) {
        struct portmap_row row = {offer->program, offer->version, PORTMAP_TCP, gateway->addr.port};
        if (!serves && ask(link, PORTMAP_GET, row) == row.port)
            (void)ask(link, PORTMAP_UNSET, row); /* the next gateway takes a row that stays */
        all &= serves && set_row(link, row);
        row.protocol = PORTMAP_UDP;
        all &= serves && (!offer->udp || set_row(link, row));
    }
    link_end(link);
    return all;
}

int nfs_portmap(struct nfs_gateway *gateway, uint16_t port)
{
    struct net_addr addr = gateway->addr;
    addr.port = gateway->portmap_port = port;
    const int result = port == gateway->addr.port ? 0 : links_listen(gateway, &addr);
    if (result != -EADDRINUSE && result != -EACCES)
        return result;
    gateway->registered = true;
    return tell(gateway, true) ? 0 : result;
}

void portmap_leave(struct nfs_gateway *gateway)
{
    if (gateway->registered)
        (void)tell(gateway, false); /* nothing is to be taken */
}
