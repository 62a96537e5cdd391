/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FIBER_INTERNAL_H
#define CFS_ENV_FIBER_INTERNAL_H

/* A fiber, as the reactor sees it (fiber.c). */

#include "env/env.h"

/* Saved by fiber_switch (fiber_switch.S): offsets are known there. */
struct fiber_context {
    void *stack_pointer;
    void *resume_address;
};
static_assert(sizeof(struct fiber_context) == 16, "layout used by fiber_switch.S");

/* A fiber lives at the top of its own stack mapping, so a fiber that is dropped by a simulated
 * crash leaves nothing else behind. */
struct fiber {
    struct fiber_context context;
    struct reactor *reactor;
    struct list link;     /* run queue, a wait queue, or the pool */
    struct list all_link; /* reactor->fibers */
    struct timer timer;   /* the deadline of the current wait */
    fiber_fn fn;
    void *arg;
    void *work; /* fiber_work */
    const char *name;
    void *mapping; /* lowest address, the guard page */
    void *asan_fake_stack;
    int wait_result;
    bool urgent;
    bool dead, protected; /* protected: its guard page is an area of its own (fiber.c) */
};

/* Save the callee-saved state into from, go on where to was saved. */
void fiber_switch(struct fiber_context *from, const struct fiber_context *to);
/* Where a new fiber starts: calls fiber_main. */
void fiber_entry(void);
/* Never returns. Called from fiber_entry on the fiber's own stack. */
may_yield void fiber_main(void);

#endif
