/* SPDX-License-Identifier: MIT */
/* Goal: readable data leave from their own buffer; a kernel that copies or refuses is not asked
 * again; the kernel encrypts where it can; ring and registered memory grow;
 * reactors keep to their NUMA nodes.
 * Method: connections over loopback, on which the kernel always copies. A folder plays sysfs. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "env/env_test_util.h"
#include "env/linux/linux_conn.h"
#include "env/numa.h"
#include "env/tls_test_util.h"

enum { MESSAGES = 16, MESSAGE_BYTES = 1 << 20, NOPS = 3000 };

static struct {
    struct reactor *reactor;
    struct env_counts counts;
    struct waitq progress;
    uint32_t good, closed;
} test;

static void arrived(struct conn *conn, void *context, struct msg *msg)
{
    test.good += test_msg_ok(msg);
    msg_free(msg);
    waitq_wake_all(&test.progress);
}

static void closed(struct conn *conn, void *context, int error)
{
    test.closed++;
    waitq_wake_all(&test.progress);
}

static const struct conn_ops ops = {.message = arrived, .closed = closed};

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    conn_set_ops(conn, &ops, NULL);
}

static void await(const uint32_t *counter, uint32_t count)
{
    while (*counter < count)
        assert(waitq_wait(&test.progress, env_now_ns() + 60 * NS_PER_S) == 0);
}

static struct conn *connect_to_self(void)
{
    struct net_addr addr;
    struct listener *listener;
    struct conn *conn;
    linux_of(test.reactor)->zerocopy_always = true;
    assert(net_addr_parse("127.0.0.1:0", &addr) == 0);
    assert(net_listen(&addr, accepted, NULL, &listener) == 0);
    listener_addr(listener, &addr);
    assert(net_connect(&addr, 0, &ops, NULL, &conn) == 0);
    return conn;
}

static void send_all(void *arg)
{
    test_use_key();
    net_encrypt_data(false);
    struct conn *conn = connect_to_self();
    for (uint32_t i = 0; i < MESSAGES; i++) {
        test_send(conn, i, 100, MESSAGE_BYTES);
        await(&test.good, i + 1);
    }
    conn_close(conn);
    await(&test.closed, 1);
    linux_reactor_stop(test.reactor);
}

static void begin(void)
{
    memset(&test, 0, sizeof test);
    waitq_init(&test.progress);
    assert(linux_reactor_new_uring(&test.reactor) == 0);
}

static void run(fiber_fn fn)
{
    reactor_spawn(test.reactor, "main", fn, NULL);
    assert(linux_reactor_run(test.reactor) == 0);
    test.counts = test.reactor->counts;
    linux_reactor_free(test.reactor);
}

static void test_copied(void **state)
{
    begin();
    linux_arena_begin(linux_of(test.reactor));
    assert_int_equal(test.reactor->counts.registered_bytes, 0);
    const bool registers = linux_of(test.reactor)->arena_bytes_max >= 8 << 20;
    run(send_all);
    assert_true(test.counts.in_place_bytes > MESSAGES * (MESSAGE_BYTES - 2 * RECORD_BYTES));
    assert_true(test.counts.zerocopy_copied_bytes > 0);
    assert_true(test.counts.zerocopy_copied_bytes < MESSAGES * MESSAGE_BYTES / 2); /* S2 */
    assert_int_equal(test.counts.zerocopy_bytes, 0);
    assert_true(!registers || test.counts.registered_bytes > 1 << 20);
    assert_true(test.counts.registered_bytes <= 8 << 20);
}

/* A user who may lock no memory. Linux 6.12 sends for him all the same. */
static void test_refused(void **state)
{
    int status;
    const pid_t pid = fork();
    if (pid == 0) {
        assert(geteuid() != 0 || setuid(54321) == 0);
        begin();
        linux_arena_begin(linux_of(test.reactor));
        assert(setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){4096, 4096}) == 0);
        run(send_all);
        const bool asked = test.counts.zerocopy_refusals + test.counts.zerocopy_copied_bytes > 0;
        _exit(!asked || test.counts.registered_bytes != 0);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

/* In each round the socket fills, and the key is said to be old: with a backlog, and without. */
static void send_encrypted(void *arg)
{
    test_use_key();
    struct conn *conn = connect_to_self();
    struct linux_ktls *kernel = &linux_conn_of(conn)->kernel;
    uint32_t count = 0;
    for (uint32_t round = 0; round < 4; round++) {
        for (uint32_t i = 0; i < MESSAGES; i++) {
            test_send(conn, count++, 100, i % 2 ? MESSAGE_BYTES : i);
            kernel->key_bytes += round % 2 && i == MESSAGES / 2 ? 64ull << 30 : 0;
            await(&test.good, count - MIN(count, round < 2 ? 0u : MESSAGES / 2));
        }
    }
    await(&test.good, count);
    assert(!kernel->seals || kernel->key_bytes < 1ull << 30);
    conn_close(conn);
    await(&test.closed, 1);
    linux_reactor_stop(test.reactor);
}

/* ./dev lab ktls has kernels with TLS. */
static void test_kernel_encrypts(void **state)
{
    char text[1024] = "";
    begin();
    run(send_encrypted);
    FILE *file = fopen("/proc/net/tls_stat", "re");
    if (file) {
        (void)!fread(text, 1, sizeof text - 1, file);
        fclose(file);
    }
    printf("# the kernel has encrypted %llu bytes\n",
           (unsigned long long)test.counts.kernel_tls_bytes);
    if (strstr(text, "TlsTxRekeyOk"))
        assert_true(test.counts.kernel_tls_bytes > MESSAGES * MESSAGE_BYTES);
    else
        assert_int_equal(test.counts.kernel_tls_bytes, 0);
}

static void nop_done(struct linux_op *op, int result, uint32_t flags)
{
    test.good += result == 0;
    waitq_wake_all(&test.progress);
}

static void flood(void *arg)
{
    static struct linux_op op = {.complete = nop_done};
    struct linux_reactor *reactor = linux_of(test.reactor);
    for (uint32_t round = 1; round <= 10; round++) {
        for (uint32_t i = 0; i < NOPS; i++)
            reactor->engine->nop(reactor, &op);
        await(&test.good, round * NOPS);
    }
    linux_reactor_stop(test.reactor);
}

static void test_ring_grows(void **state)
{
    begin();
    const bool grows = linux_of(test.reactor)->ring_grows;
    assert_int_equal(test.reactor->counts.ring_entries, grows ? 64 : 1024);
    run(flood);
    assert_int_equal(test.good, 10 * NOPS);
    assert_int_equal(test.counts.ring_entries, grows ? 4096 : 1024);
}

static void test_numa(void **state)
{
    static struct numa_map map;
    char sysfs[] = "/tmp/claudefs-numa-XXXXXX", command[512];
    cpu_set_t now;
    assert_int_equal(sched_getaffinity(0, sizeof now, &now), 0);
    if (!CPU_ISSET(0, &now) || !CPU_ISSET(1, &now))
        skip();
    assert_non_null(mkdtemp(sysfs));
    (void)snprintf(command, sizeof command,
                   "cd %s; mkdir -p devices/system/node; cd devices/system/node; "
                   "mkdir node0 node2 node3; echo 0,2-3 >online; echo 0 >node0/cpulist; "
                   "echo 1 >node2/cpulist; echo >node3/cpulist",
                   sysfs);
    assert_int_equal(system(command), 0);
    numa_map_read(sysfs, &map);
    (void)snprintf(command, sizeof command, "rm -r %s", sysfs);
    assert_int_equal(system(command), 0);
    assert_int_equal(map.count, 2);
    assert_false(numa_are_near(&map, 0, 1));
    assert_int_equal(numa_bind_reactor(&map, -1, 0, 1), -1); /* N2 */
    assert_int_equal(numa_bind_reactor(&map, 2, 0, 1), 2);
    assert_int_equal(numa_core_now(), 1);
    assert_int_equal(numa_bind_reactor(&map, 2, 1, 2), 0);
    assert_int_equal(numa_core_now(), 0);
    numa_unbind(&map);
    assert_int_equal(sched_getaffinity(0, sizeof now, &now), 0);
    assert_true(CPU_EQUAL(&now, &map.allowed));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ring_grows),      cmocka_unit_test(test_numa),
        cmocka_unit_test(test_copied),          cmocka_unit_test(test_refused),
        cmocka_unit_test(test_kernel_encrypts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
