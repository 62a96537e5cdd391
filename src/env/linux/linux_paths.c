/* SPDX-License-Identifier: MIT */
/* What the kernel knows of a connection's paths: one with TCP, several with MPTCP. */
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include <linux/mptcp.h>
#include <linux/tcp.h>

#include "env/linux/linux_internal.h"

#ifndef SOL_MPTCP /* glibc 2.35 */
#define SOL_MPTCP 284
#endif

enum {
    PATHS_MAX = 8,    /* the kernel makes no more */
    UNTRIED_MS = 500, /* by then it has tried another path, if it ever will */
};

/* False: the socket has plain TCP. */
static bool look_at_mptcp(int fd, struct mptcp_info *ret_info)
{
    socklen_t bytes = sizeof *ret_info;
    *ret_info = (struct mptcp_info){0};
    return getsockopt(fd, SOL_MPTCP, MPTCP_INFO, ret_info, &bytes) == 0;
}

bool linux_mptcp_adds_paths(int fd)
{
    struct mptcp_info info;
    return look_at_mptcp(fd, &info) && info.mptcpi_subflows_max > 0 &&
           (info.mptcpi_add_addr_accepted_max > 0 || info.mptcpi_local_addr_max > 0);
}

/* The host is silent for as long as it is on all paths. A dead path keeps its bytes for long,
 * so only the whole connection says whether some are unconfirmed. The kernel tries another path
 * after 200 ms, so one that has nothing to confirm is not silent yet. */
static void mptcp_progress(int fd, const struct mptcp_info *info, struct conn_progress *progress)
{
    struct {
        struct mptcp_subflow_data head;
        struct tcp_info paths[PATHS_MAX];
    } all = {.head = {.size_subflow_data = sizeof all.head, .size_user = sizeof all.paths[0]}};
    socklen_t bytes = sizeof all;
    uint32_t silent_ms = UINT32_MAX;
    bool has_room = false, untried = false;
    if (getsockopt(fd, SOL_MPTCP, MPTCP_TCPINFO, &all, &bytes) < 0)
        return;
    for (uint32_t i = 0; i < MIN(all.head.num_subflows, (uint32_t)PATHS_MAX); i++) {
        struct tcp_info path = {0};
        memcpy(&path, (const uint8_t *)all.paths + i * all.head.size_user, all.head.size_user);
        progress->bytes += path.tcpi_bytes_received + path.tcpi_bytes_acked;
        progress->received_bytes += path.tcpi_bytes_received;
        silent_ms = MIN(silent_ms, path.tcpi_last_ack_recv);
        has_room = has_room || path.tcpi_snd_wnd >= path.tcpi_snd_mss;
        untried = untried || (path.tcpi_unacked == 0 && path.tcpi_notsent_bytes == 0);
    }
    if (untried && silent_ms < UNTRIED_MS)
        return;
    if (info->mptcpi_write_seq != info->mptcpi_snd_una && (has_room || silent_ms == UINT32_MAX))
        progress->silent_ns = MAX(silent_ms, 1u) * NS_PER_MS;
}

void linux_paths_progress(int fd, struct conn_progress *progress)
{
    struct mptcp_info paths;
    struct tcp_info info = {0};
    socklen_t bytes = sizeof info;
    if (look_at_mptcp(fd, &paths)) {
        mptcp_progress(fd, &paths, progress);
        return;
    }
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &bytes); /* else: no progress */
    progress->bytes = info.tcpi_bytes_received + info.tcpi_bytes_acked;
    progress->received_bytes = info.tcpi_bytes_received;
    /* Nothing leaves through an interface that is down. A peer without room has a small window. */
    bool stuck = info.tcpi_notsent_bytes > 0 && info.tcpi_snd_wnd >= info.tcpi_snd_mss;
    if (info.tcpi_unacked > 0 || stuck)
        progress->silent_ns = MAX(info.tcpi_last_ack_recv, 1u) * NS_PER_MS;
}
