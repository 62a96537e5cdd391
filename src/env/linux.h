/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_LINUX_H
#define CFS_ENV_LINUX_H

/* The real world: one reactor per thread. It waits by io_uring or by epoll (ADR-0042). */

#include <sys/uio.h>

#include "env/env.h"
#include "env/key.h"

/* Make a reactor for the calling thread. Only this thread may run it (a fork does not inherit it).
 * It uses epoll if io_uring cannot be had, or if the environment has CLAUDEFS_ENGINE=epoll. Disks
 * then block the thread. 0, -EMFILE, -ENFILE or -ENOMEM. */
must_check int linux_reactor_new(struct reactor **ret_reactor);
/* The same for a server, which must not block: it uses io_uring whatever the environment says.
 * 0, or an error that linux_uring_why explains. */
must_check int linux_reactor_new_uring(struct reactor **ret_reactor);
const char *linux_uring_why(int error);
/* Why the reactor uses epoll, as a constant text for people. NULL: it uses io_uring. */
const char *linux_reactor_why_epoll(struct reactor *reactor);
/* Run turns until linux_reactor_stop, sleeping in the kernel when there is nothing to do. 0, or
 * the error with which the engine failed. */
must_check int linux_reactor_run(struct reactor *reactor);
/* Make linux_reactor_run return after the current turn. From the reactor's thread. */
void linux_reactor_stop(struct reactor *reactor);
/* Free the engine and the fibers' stacks. Fibers that still live are dropped. Close connections,
 * listeners and disks before. */
void linux_reactor_free(struct reactor *reactor);

/* Another thread of the process, for a reactor of its own. Threads share no state: they talk
 * through descriptors (linux_fd_ below) or connections. */
struct linux_thread;
/* Start fn(arg) on it; name: up to 15 characters, for ps and top. 0 or -errno. Signals that the
 * caller has blocked (linux_reactor_on_signal) are blocked there too. */
must_check int linux_thread_start(const char *name, void (*fn)(void *arg), void *arg,
                                  struct linux_thread **ret_thread);
/* Threads that the calling thread starts from now on have stacks of this size. */
void linux_thread_set_stacks(size_t bytes);
/* Wait for its end and free it. Blocks the calling thread. */
void linux_thread_join(struct linux_thread *thread);
/* Ask the scheduler for short turns for the calling thread, and for those that it starts. On a busy
 * machine it then runs sooner after it is woken; its share of the processor stays (ADR-0059). No
 * effect before Linux 6.12. Reactors of servers have it by themselves. */
void linux_thread_wake_soon(void);
/* How many threads this process may run at once. At least 1. */
uint32_t linux_core_count(void);

/* Call fn on the reactor, outside fibers, whenever the process gets signo (blocked otherwise).
 * Up to LINUX_SIGNALS_MAX. 0 or -errno. */
enum { LINUX_SIGNALS_MAX = 8 };
must_check int linux_reactor_on_signal(struct reactor *reactor, int signo,
                                       void (*fn)(void *context, int signo), void *context);

/* Does the file belong to the user of this process, and has it none of the mode bits `denied`? */
struct stat;
bool linux_file_is_own(const struct stat *status, uint32_t denied);

/* File descriptors that are neither disk nor connection (the FUSE device, terminals). fd must be
 * O_NONBLOCK: these try at once and wait for readiness only if they must. They return the count,
 * or -errno as read(2), writev(2); a signal does not end them. Do not close a descriptor while a
 * fiber waits for it. */
may_yield int64_t linux_fd_read(int fd, void *data, size_t bytes);
may_yield int64_t linux_fd_writev(int fd, const struct iovec *parts, int part_count);
/* writev on another thread: for what may wait for this very thread. It must have returned before
 * linux_reactor_free. */
may_yield int64_t linux_fd_writev_apart(int fd, const struct iovec *parts, int part_count);
/* Wait for events (POLLIN, ...). The events, or -errno; -ERR_TIMED_OUT. deadline_ns 0: never. */
may_yield int linux_fd_poll(int fd, uint32_t events, uint64_t deadline_ns);

/* A command of io_uring to the driver behind a descriptor (IORING_OP_URING_CMD). Only for a reactor
 * that uses io_uring. done is called once for each send, outside fibers, with the driver's result.
 * It lives as long as the process. */
struct linux_command;
struct linux_command *linux_command_new(int fd, void (*done)(void *context, int result),
                                        void *context);
/* The driver has seen it on return. parts stay until done is called; bytes, at most 80, are
 * copied. One send at a time. */
void linux_command_send(struct linux_command *command, uint32_t op, const struct iovec *parts,
                        uint32_t part_count, struct slice bytes);

/* text is a key of net_use_keys. If its certificate has been renewed since, put the new one into
 * text, and return true. */
bool linux_key_update(char text[KEY_TEXT_MAX]);

/* The monotonic clock, for any thread. It needs no reactor. */
uint64_t linux_now_ns(void);

#endif
