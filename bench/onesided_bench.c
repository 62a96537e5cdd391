/* SPDX-License-Identifier: MIT */
/* The experiment of ADR-0048: what would a stat cost if the client read the server's memory itself?
 *
 *     onesided_bench shm|tcp
 *
 * Two processes have the endpoints that env/fabric uses. A request is a message each way. A lookup
 * by RMA is two reads at least: the bucket of the name, and then the row of the inode. Neither
 * side does any work of a file system, so both figures are the least that is possible. */
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "env/fabric/fabric_port.h"

enum { ROUNDS = 5000, ROW_BYTES = 256 };

static struct fabric_port port;
static uint8_t row[ROW_BYTES];
static uint32_t frame = 1;

static void must(bool good)
{
    if (good)
        return;
    fprintf(stderr, "onesided_bench: %s\n", port.why[0] ? port.why : "a step has failed");
    exit(1);
}

static void await(const struct port_op *op)
{
    while (!op->done) {
        const int done = port_poll(&port);
        must(done >= 0);
        if (done == 0)
            sched_yield();
    }
}

static void request(struct port_rma *rma)
{
    must(port_send(&port, frame, ROW_BYTES) == 0);
    await(&port.receives[frame % PORT_SLOTS]);
    must(port_receive(&port, frame++) == 0);
}

static void lookup(struct port_rma *rma)
{
    for (int i = 0; i < 2; i++) {
        must(port_move(&port, rma, false) == 0);
        await(&rma->op);
    }
}

static int by_value(const void *a, const void *b)
{
    return *(const int *)a - *(const int *)b;
}

static void measure(const char *name, void (*step)(struct port_rma *rma), struct port_rma *rma)
{
    static int ns[ROUNDS];
    for (int i = 0; i < ROUNDS; i++) {
        struct timespec begin, end;
        clock_gettime(CLOCK_MONOTONIC, &begin);
        step(rma);
        clock_gettime(CLOCK_MONOTONIC, &end);
        ns[i] = (int)((end.tv_sec - begin.tv_sec) * 1000000000 + end.tv_nsec - begin.tv_nsec);
    }
    qsort(ns, ROUNDS, sizeof ns[0], by_value);
    printf("%-20s p50 %.2f us\n", name, ns[ROUNDS / 2] / 1e3);
}

[[noreturn]] static void serve(int pipe_out, int pipe_in)
{
    struct port_rma rma = {.data = row};
    char opened;
    port.serves = true;
    must(port_open(&port) == 0 && write(pipe_out, &port.terms, sizeof port.terms) > 0 &&
         read(pipe_in, &opened, 1) == 1 && port_meet(&port) == 0);
    struct port_key *key = port_register(
        &port, &(struct fabric_memory){.start = row, .bytes = ROW_BYTES}, PORT_PEER_READS);
    must(key != NULL);
    port_name(&port, key, row, &rma);
    must(write(pipe_out, &rma, sizeof rma) > 0);
    for (;; frame++) {
        await(&port.receives[frame % PORT_SLOTS]);
        must(port_receive(&port, frame) == 0 && port_send(&port, frame, ROW_BYTES) == 0);
    }
}

int main(int argc, char **argv)
{
    struct port_rma rma;
    int down[2], up[2];
    must(argc == 2 && pipe(down) == 0 && pipe(up) == 0);
    port.terms =
        (struct wire_fabric_terms){.provider = strcmp(argv[1], "tcp") ? FABRIC_SHM : FABRIC_TCP,
                                   .ip = {[10] = 0xff, 0xff, 127, 0, 0, 1},
                                   .name = (uint64_t)getpid()};
    const pid_t server = fork();
    must(server >= 0);
    if (server == 0) {
        alarm(60); /* it ends also if the client has failed */
        serve(down[1], up[0]);
    }
    close(down[1]);
    must(read(down[0], &port.terms, sizeof port.terms) > 0 && port_open(&port) == 0 &&
         write(up[1], "", 1) == 1 && port_meet(&port) == 0 && read(down[0], &rma, sizeof rma) > 0);
    rma.data = row;
    rma.bytes = ROW_BYTES;
    measure("a request", request, &rma);
    measure("two reads by RMA", lookup, &rma);
    kill(server, SIGKILL);
    return waitpid(server, NULL, 0) == server ? 0 : 1;
}
