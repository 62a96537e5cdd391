/* SPDX-License-Identifier: MIT */
/* These calls have only words of 32 bits, so the tool needs no library of XDR.
 *
 * Linux does not restart a call on a socket that has a timeout. A ring of io_uring that this thread
 * has closed interrupts it a moment later. So each call is made again after EINTR. */
#include "cmd/doctor_onc.h"

#include <arpa/inet.h>
#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cmd/report.h"
#include "env/small_file.h"

enum { TIMEOUT_S = 5, XID = 0x63667364, GETPORT = 3, ARGUMENTS_MAX = 4, HEAD_WORDS = 11 };
enum { TCP_LISTENS = 10 };
#define LAST_FRAGMENT 0x80000000u

/* ---- calls ----------------------------------------------------------------------------------- */

struct call {
    uint32_t program, version, procedure;
    uint32_t count; /* of arguments; if there are some, the answer has one word */
    uint32_t arguments[ARGUMENTS_MAX];
};

static int connect_to(const struct net_addr *addr)
{
    const struct timeval patience = {.tv_sec = TIMEOUT_S};
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } name = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(addr->port)}};
    memcpy(&name.v6.sin6_addr, addr->ip, sizeof addr->ip);
    if (IN6_IS_ADDR_V4MAPPED(&name.v6.sin6_addr)) { /* the machine may lack IPv6 */
        name.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(addr->port)};
        memcpy(&name.v4.sin_addr, addr->ip + 12, sizeof name.v4.sin_addr);
    }
    const int fd = socket(name.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    if (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) == 0 &&
        TEMP_FAILURE_RETRY(connect(fd, &name.any, sizeof name)) == 0)
        return fd;
    const int error = errno == EINPROGRESS ? ETIMEDOUT : errno;
    close(fd);
    return -error;
}

static int receive(int fd, uint32_t *words, uint32_t count)
{
    const ssize_t bytes = TEMP_FAILURE_RETRY(recv(fd, words, count * sizeof *words, MSG_WAITALL));
    if (bytes != (ssize_t)(count * sizeof *words))
        return bytes < 0 && errno == EAGAIN ? -ETIMEDOUT : -EPROTO;
    for (uint32_t i = 0; i < count; i++)
        words[i] = ntohl(words[i]);
    return 0;
}

/* The word of the answer, 0 if it has none, or an error. */
static int exchange(int fd, const struct call *call)
{
    const uint32_t count = HEAD_WORDS + call->count;
    /* record mark, number, CALL, version of RPC; behind the procedure twice AUTH_NONE */
    uint32_t words[HEAD_WORDS + ARGUMENTS_MAX] = {
        LAST_FRAGMENT | (count - 1) * 4, XID, 0, 2, call->program, call->version, call->procedure};
    memcpy(words + HEAD_WORDS, call->arguments, sizeof call->arguments);
    for (uint32_t i = 0; i < count; i++)
        words[i] = htonl(words[i]);
    if (TEMP_FAILURE_RETRY(send(fd, words, count * sizeof *words, MSG_NOSIGNAL)) < 0)
        return -EPROTO;
    /* record mark, number, REPLY, MSG_ACCEPTED, a verifier without bytes, SUCCESS */
    int result = receive(fd, words, 7);
    if (result < 0 || words[1] != XID || words[2] != 1 || words[3] != 0 || words[5] != 0)
        return result < 0 ? result : -EPROTO;
    if (words[6] != 0 || call->count == 0)
        return words[6] != 0 ? -EPROTONOSUPPORT : 0;
    result = receive(fd, words, 1);
    return result < 0 ? result : words[0] > UINT16_MAX ? -EPROTO : (int)words[0];
}

static int call_once(const struct net_addr *addr, const struct call *call)
{
    const int fd = connect_to(addr);
    if (fd < 0)
        return fd;
    const int result = exchange(fd, call);
    close(fd);
    return result;
}

int onc_ping(const struct net_addr *addr, uint32_t program, uint32_t version)
{
    return call_once(addr, &(struct call){.program = program, .version = version});
}

int onc_find_port(const struct net_addr *portmap, uint32_t program, uint32_t version)
{
    return call_once(
        portmap,
        &(struct call){
            ONC_PROGRAM_PORTMAP, 2, GETPORT, ARGUMENTS_MAX, {program, version, IPPROTO_TCP}});
}

/* ---- who has a port -------------------------------------------------------------------------- */

/* In a table of proc(5). False: nobody listens there. */
static bool find_socket(const char *table, uint16_t port, unsigned long *ret_inode)
{
    FILE *file = fopen(table, "re");
    char line[512];
    bool found = false;
    while (file && !found && fgets(line, sizeof line, file)) {
        unsigned its_port, state;
        found = sscanf(line, "%*s %*[^:]:%x %*s %x %*s %*s %*s %*s %*s %lu", &its_port, &state,
                       ret_inode) == 3 &&
                its_port == port && state == TCP_LISTENS;
    }
    if (file)
        (void)fclose(file); /* it was only read */
    return found;
}

/* "" if it is gone. */
static const char *process_name(long pid)
{
    char name[64];
    small_file_line(report_text("/proc/%ld/comm", pid), name, sizeof name);
    return report_safe(report_text("%s", name));
}

/* A process that has the socket, other than the first: systemd keeps those of services. */
static const char *find_process(unsigned long inode)
{
    const char *wanted = report_text("socket:[%lu]", inode);
    glob_t found = {0};
    long pid = 0;
    (void)glob("/proc/[0-9]*/fd/*", GLOB_NOSORT, NULL, &found); /* those that we may see */
    for (size_t i = 0; i < found.gl_pathc && pid <= 1; i++) {
        char target[64] = "";
        if (readlink(found.gl_pathv[i], target, sizeof target - 1) > 0 &&
            strcmp(target, wanted) == 0)
            pid = strtol(found.gl_pathv[i] + strlen("/proc/"), NULL, 10);
    }
    globfree(&found);
    return pid ? report_text("%s (process %ld)", process_name(pid), pid) : NULL;
}

const char *onc_port_holder(uint16_t port)
{
    unsigned long inode;
    if (!find_socket("/proc/net/tcp", port, &inode) && !find_socket("/proc/net/tcp6", port, &inode))
        return NULL;
    const char *process = find_process(inode);
    if (process)
        return process;
    if (geteuid() != 0)
        return "a program of another user, or the kernel,";
    return small_file_number("/proc/fs/nfsd/threads", 0) > 0
               ? ONC_KERNEL_NFSD
               : "the kernel, or a program of another container,";
}
