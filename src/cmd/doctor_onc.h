/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DOCTOR_ONC_H
#define CFS_CMD_DOCTOR_ONC_H

/* What the doctor asks of ONC RPC servers (RFC 5531), by TCP, and who has their ports. Each call
 * blocks for some seconds at most. */

#include "env/net_addr.h"

enum {
    ONC_PROGRAM_PORTMAP = 100000,
    ONC_PROGRAM_NFS = 100003,
    ONC_PROGRAM_MOUNT = 100005,
    ONC_PROGRAM_NLM = 100021,
    ONC_PROGRAM_NSM = 100024,
};

/* Call the procedure NULL. 0; -EPROTONOSUPPORT: the server lacks the program or the version;
 * -EPROTO: it speaks something else; -ETIMEDOUT; errors of connect(2). */
must_check int onc_ping(const struct net_addr *addr, uint32_t program, uint32_t version);
/* Ask the portmapper for the TCP port of a program. The port, 0 (none), or those errors. */
must_check int onc_find_port(const struct net_addr *portmap, uint32_t program, uint32_t version);

#define ONC_KERNEL_NFSD "the kernel's nfsd"
/* Who listens at that TCP port of this machine: "rpcbind (process 312)", ONC_KERNEL_NFSD, or a
 * guess. NULL: nobody. The text lives as long as the program. */
const char *onc_port_holder(uint16_t port);

#endif
