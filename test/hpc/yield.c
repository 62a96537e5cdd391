/* SPDX-License-Identifier: MIT */
/* Preloaded into MPI programs: a rank that has nothing to do lets others have its core.
 *
 * Debian's MPICH waits by calling UCX in a loop, and has no setting that makes it yield. If there
 * are more ranks and daemons than cores, each message then costs a slice of the scheduler. */
#include <dlfcn.h>
#include <sched.h>
#include <unistd.h>

enum { YIELDS = 100, SLEEP_MAX_US = 1000 };

unsigned ucp_worker_progress(void *worker);

unsigned ucp_worker_progress(void *worker)
{
    static unsigned (*next)(void *);
    static unsigned idle; /* calls in a row without an event */
    if (!next)
        next = (unsigned (*)(void *))dlsym(RTLD_NEXT, "ucp_worker_progress");
    const unsigned events = next(worker);
    idle = events > 0 ? 0 : idle + (idle < YIELDS + SLEEP_MAX_US);
    if (idle > YIELDS)
        usleep(idle - YIELDS);
    else if (idle > 0)
        sched_yield();
    return events;
}
