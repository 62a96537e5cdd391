/* SPDX-License-Identifier: MIT */
/* Goal: libfabric cannot halt a server, and leaves the process as it was (fabric/fabric_load.c).
 * Method: this process and a child have shm endpoints. The child takes the right to write away from
 * its own slots. So its next frame faults inside the provider, which holds the shared lock then.
 *
 * Goal: a client keeps the processor only where that pays (fabric/fabric_hold.h).
 * Method: requests to servers of different speed, on a clock that the test moves. */
#include <link.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "env/env_test_util.h"
#include "env/fabric/fabric_hold.h"
#include "env/fabric/fabric_port.h"
#include "env/linux.h"
#include "env/reactor_internal.h"

#include <rdma/fabric.h> /* last: it defines container_of if nobody has */

static const int taken_signals[] = {SIGINT, SIGTERM, SIGSEGV, SIGBUS};
static int signal_at_fault;
static uint64_t name; /* of both endpoints; the provider never forgets one */

static void on_fault(int signo)
{
    (void)raise(signal_at_fault); /* it does not return */
}

static void port_prepare(struct fabric_port *port, bool serves)
{
    *port = (struct fabric_port){.terms = {.provider = FABRIC_SHM, .name = name}, .serves = serves};
}

static int name_choose(void **state)
{
    return getrandom(&name, sizeof name, 0) == sizeof name ? 0 : -1;
}

/* It says one byte when it has opened its port, and one when the trap is set. */
[[noreturn]] static void client(int says)
{
    struct fabric_port port;
    port_prepare(&port, false);
    bool good = prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && signal(SIGSEGV, on_fault) != SIG_ERR &&
                port_open(&port) == 0 && write(says, "", 1) == 1 && port_meet(&port) == 0 &&
                mprotect(port.slots, (size_t)PORT_SLOTS * PORT_SLOT_BYTES, PROT_READ) == 0 &&
                write(says, "", 1) == 1;
    while (good)
        good = port_poll(&port) >= 0;
    _exit(1);
}

/* Within one process shm finds an endpoint by a list of its own, so the child is forked first. */
static pid_t client_start(int hears[2], int says[2])
{
    char byte;
    assert_true(pipe(hears) == 0 && pipe(says) == 0);
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        close(hears[1]);
        if (read(hears[0], &byte, 1) == 1)
            client(says[1]);
        _exit(1);
    }
    close(hears[0]);
    close(says[1]);
    return child;
}

static void outlive_client(int signo)
{
    struct fabric_port port;
    int hears[2], says[2], status;
    char byte;
    signal_at_fault = signo;
    const pid_t child = client_start(hears, says);
    port_prepare(&port, true);
    assert_int_equal(port_open(&port), 0);
    assert_true(write(hears[1], "", 1) == 1 && read(says[0], &byte, 1) == 1);
    assert_int_equal(port_meet(&port), 0);
    assert_int_equal(read(says[0], &byte, 1), 1);
    assert_int_equal(port_send(&port, 1, 100), 0);
    assert_int_equal(waitpid(child, &status, WUNTRACED), child);
    assert_int_equal(WIFSTOPPED(status) ? WSTOPSIG(status) : WTERMSIG(status), signo);

    const int result = port_send(&port, 2, 100); /* without the bound it never returns */
    if (port.info->fabric_attr->prov_version < FI_VERSION(118, 0)) { /* later ones send unlocked */
        assert_int_equal(result, -ERR_CONN_LOST);
        assert_non_null(strstr(port.why, "has kept a lock"));
    }
    port_close(&port);
    if (WIFSTOPPED(status))
        assert_true(kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child);
    close(hears[1]);
    close(says[0]);
}

/* It must be the first test: only the first endpoint of a process sets handlers. */
static void signals_stay_the_programs(void **state)
{
    struct sigaction before[ARRAY_COUNT(taken_signals)], after;
    struct fabric_port port;
    for (size_t i = 0; i < ARRAY_COUNT(taken_signals); i++)
        assert_int_equal(sigaction(taken_signals[i], NULL, &before[i]), 0);
    port_prepare(&port, true);
    assert_int_equal(port_open(&port), 0);
    for (size_t i = 0; i < ARRAY_COUNT(taken_signals); i++) {
        assert_int_equal(sigaction(taken_signals[i], NULL, &after), 0);
        assert_true(after.sa_handler == before[i].sa_handler);
    }
    port_close(&port);
}

/* The kernel says whether a byte can be written: it is read into its own place again. */
static bool is_writable(void *place)
{
    int ends[2];
    assert_true(pipe(ends) == 0 && write(ends[1], place, 1) == 1);
    const bool writable = read(ends[0], place, 1) == 1;
    close(ends[0]);
    close(ends[1]);
    return writable;
}

static int look_at_object(struct dl_phdr_info *object, size_t bytes, void *context)
{
    const uintptr_t page_bytes = (uintptr_t)getpagesize();
    if (!strstr(object->dlpi_name, "libfabric.so"))
        return 0;
    for (size_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *part = &object->dlpi_phdr[i];
        const uintptr_t start = object->dlpi_addr + part->p_vaddr;
        const uintptr_t end = round_down(start + part->p_memsz, page_bytes);
        for (uintptr_t at = round_down(start, page_bytes); part->p_type == PT_GNU_RELRO && at < end;
             at += page_bytes)
            *(uint32_t *)context += is_writable((void *)at);
    }
    return 1;
}

static void imports_stay_read_only(void **state)
{
    uint32_t writable_pages = 0;
    assert_non_null(libfabric_load());
    assert_int_equal(dl_iterate_phdr(look_at_object, &writable_pages), 1);
    assert_int_equal(writable_pages, 0);
}

/* Else a page that is touched later, when /dev/shm is full, is a SIGBUS. */
static void shared_memory_has_no_holes(void **state)
{
    struct fabric_port port;
    struct stat file;
    char path[64];
    port_prepare(&port, true);
    assert_int_equal(port_open(&port), 0);
    (void)snprintf(path, sizeof path, "/dev/shm/claudefs-fabric-%016llx-s",
                   (unsigned long long)name);
    const int result = stat(path, &file);
    port_close(&port);
    assert_true(result == 0 && file.st_size > 0 && file.st_blocks * 512 >= file.st_size);
}

static void a_client_dies_with_the_lock(void **state)
{
    outlive_client(SIGKILL);
}

static void a_client_stops_with_the_lock(void **state)
{
    outlive_client(SIGSTOP);
}

static int asks_for_a_fabric(void)
{
    struct reactor *reactor;
    assert(linux_reactor_new(&reactor) == 0);
    struct reactor_scope before = reactor_enter(reactor);
    fabric_start(FABRIC_LIBRARY);
    const bool asks = fabric_ask_after() > 0;
    reactor_leave(before);
    linux_reactor_free(reactor);
    return asks;
}

static void a_set_id_program_asks_for_none(void **state)
{
    int status;
    if (geteuid() != 0)
        skip();
    assert_true(unsetenv("CLAUDEFS_FABRIC") == 0 && asks_for_a_fabric());
    const pid_t child = fork();
    if (child == 0 && setegid(getgid() + 1) == 0)
        execl("/proc/self/exe", "env_fabric_test", "asks", NULL);
    if (child == 0)
        _exit(2);
    assert_true(waitpid(child, &status, 0) == child && status == 0);
}

/* ---- holds ----------------------------------------------------------------------------------- */

enum { REQUESTS = 10000, QUICK_US = 10, SLOW_US = 100 };

/* For how many microseconds is the processor kept during these requests? */
static uint64_t held_us(struct hold *hold, uint32_t requests, uint32_t answer_us)
{
    uint64_t held = 0;
    for (uint64_t i = 0; i < requests; i++) {
        hold_ask(hold, i * NS_PER_S);
        for (uint64_t us = 0; us < answer_us; us++)
            held += hold_goes_on(hold, i * NS_PER_S + us * NS_PER_US);
        hold_hear(hold);
        assert_false(hold_goes_on(hold, i * NS_PER_S)); /* the caller must get the core now */
    }
    return held;
}

static void holds_follow_the_server(void **state)
{
    struct hold hold = {0};
    assert_int_equal(held_us(&hold, REQUESTS, QUICK_US), REQUESTS * QUICK_US);
    assert_true(held_us(&hold, REQUESTS, SLOW_US) < REQUESTS / 4);
    assert_true(held_us(&hold, REQUESTS, QUICK_US) >= (REQUESTS - HOLD_REST_MAX) * QUICK_US);
    for (uint32_t i = 0; i < 100; i++) { /* a slow answer now and then stops nothing */
        assert_int_equal(held_us(&hold, 1, SLOW_US), HOLD_NS / NS_PER_US);
        assert_int_equal(held_us(&hold, 3, QUICK_US), 3 * QUICK_US);
    }
}

static void several_callers_get_the_processor(void **state)
{
    struct hold hold = {0};
    hold_ask(&hold, 0);
    hold_ask(&hold, 1);
    assert_false(hold_goes_on(&hold, 2));
    hold_hear(&hold);
    assert_int_equal(held_us(&hold, HOLD_REST_SHARED - 1, QUICK_US), 0);
    assert_int_equal(held_us(&hold, 1, QUICK_US), QUICK_US); /* one caller is left */
}

int main(int argc, char **argv)
{
    if (argc > 1)
        _exit(asks_for_a_fabric()); /* a sanitizer cannot look for leaks in such a process */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(signals_stay_the_programs, name_choose),
        cmocka_unit_test(imports_stay_read_only),
        cmocka_unit_test_setup(shared_memory_has_no_holes, name_choose),
        cmocka_unit_test_setup(a_client_dies_with_the_lock, name_choose),
        cmocka_unit_test_setup(a_client_stops_with_the_lock, name_choose),
        cmocka_unit_test(a_set_id_program_asks_for_none),
        cmocka_unit_test(holds_follow_the_server),
        cmocka_unit_test(several_callers_get_the_processor),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
