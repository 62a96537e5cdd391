/* SPDX-License-Identifier: MIT */
/* The operations of an open endpoint. None waits, and none calls back: a completion only marks its
 * struct port_op. So whoever looks at the marks may close the port at any moment. */
#include "env/fabric/fabric_port.h"

#include <rdma/fi_domain.h>
#include <rdma/fi_endpoint.h>
#include <rdma/fi_errno.h>
#include <rdma/fi_rma.h>
#include <stdio.h>

enum { COMPLETIONS_MAX = 16 }; /* of one poll */

static struct fid_mr *mr_of(struct port_key *key)
{
    return (struct fid_mr *)(void *)key;
}

static void *desc_of(struct port_key *key)
{
    return key ? fi_mr_desc(mr_of(key)) : NULL;
}

/* End a call that began with libfabric_enter. */
static int result_of(struct fabric_port *port, ssize_t result)
{
    const bool sound = libfabric_leave();
    if (sound && (result >= 0 || result == -FI_EAGAIN))
        return result >= 0 ? (int)result : -EAGAIN;
    (void)snprintf(port->why, sizeof port->why, "%s", /* cut if too long */
                   sound ? libfabric_load()->strerror((int)-result)
                         : "the other end has kept a lock of the shared memory");
    return -ERR_CONN_LOST;
}

int port_receive(struct fabric_port *port, uint32_t frame)
{
    struct port_op *op = &port->receives[frame % PORT_SLOTS];
    op->done = false;
    libfabric_enter();
    return result_of(port, fi_recv(port->ep, port_slot(port, false, frame), PORT_SLOT_BYTES,
                                   desc_of(port->slots_key), FI_ADDR_UNSPEC, op));
}

int port_send(struct fabric_port *port, uint32_t frame, uint32_t bytes)
{
    libfabric_enter();
    int result = result_of(port, fi_send(port->ep, port_slot(port, true, frame), bytes,
                                         desc_of(port->slots_key), port->peer, &port->send));
    port->sending += result == 0;
    return result;
}

/* A write is done when its bytes are in place: the reply that follows may go by TLS. */
int port_move(struct fabric_port *port, struct port_rma *rma, bool writes)
{
    void *desc = desc_of(rma->local);
    const struct fi_msg_rma msg = {
        .msg_iov = &(struct iovec){rma->data, rma->bytes},
        .desc = &desc,
        .iov_count = 1,
        .addr = port->peer,
        .rma_iov = &(struct fi_rma_iov){rma->address, rma->bytes, rma->key},
        .rma_iov_count = 1,
        .context = &rma->op,
    };
    rma->op.done = false;
    libfabric_enter();
    return result_of(port, writes
                               ? fi_writemsg(port->ep, &msg, FI_COMPLETION | FI_DELIVERY_COMPLETE)
                               : fi_readmsg(port->ep, &msg, FI_COMPLETION));
}

int port_poll(struct fabric_port *port)
{
    struct fi_cq_msg_entry entries[COMPLETIONS_MAX];
    libfabric_enter();
    ssize_t count = fi_cq_read(port->cq, entries, COMPLETIONS_MAX);
    if (count == -FI_EAVAIL) {
        struct fi_cq_err_entry error = {0};
        count = fi_cq_readerr(port->cq, &error, 0) == 1 && error.err > 0 && error.err != FI_EAGAIN
                    ? -error.err
                    : -FI_EIO;
    }
    const int result = result_of(port, count);
    for (int i = 0; i < result; i++) {
        struct port_op *op = entries[i].op_context;
        if (op == &port->send)
            port->sending--;
        else if (op)
            *op = (struct port_op){(uint32_t)MIN(entries[i].len, (size_t)PORT_SLOT_BYTES), true};
    }
    return result == -EAGAIN ? 0 : result;
}

struct port_key *port_register(struct fabric_port *port, const struct fabric_memory *memory,
                               uint32_t access)
{
    struct fid_mr *mr;
    const struct fi_mr_attr attr = {
        .mr_iov = &(struct iovec){memory->start, memory->bytes},
        .iov_count = 1,
        .access = (access == PORT_LOCAL ? FI_SEND | FI_RECV | FI_READ | FI_WRITE : 0) |
                  (access & PORT_PEER_READS ? FI_REMOTE_READ : 0) |
                  (access & PORT_PEER_WRITES ? FI_REMOTE_WRITE : 0),
        .requested_key = ++port->key_count,
        .iface = memory->copy_out ? FI_HMEM_CUDA : FI_HMEM_SYSTEM,
        .device.cuda = memory->device,
    };
    if (memory->copy_out && !port->has_devices)
        return NULL;
    return fi_mr_regattr(port->domain, &attr, 0, &mr) == 0 ? (struct port_key *)(void *)mr : NULL;
}

void port_key_drop(struct port_key *key)
{
    if (key)
        (void)fi_close(&mr_of(key)->fid); /* nothing is bound to it */
}

void port_name(const struct fabric_port *port, struct port_key *key, const uint8_t *start,
               struct port_rma *rma)
{
    const bool absolute = port->info->domain_attr->mr_mode & FI_MR_VIRT_ADDR;
    rma->address = absolute ? (uintptr_t)rma->data : (uintptr_t)(rma->data - start);
    rma->key = fi_mr_key(mr_of(key));
}
