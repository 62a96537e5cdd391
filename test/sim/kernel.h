/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_KERNEL_H
#define CFS_TEST_SIM_KERNEL_H

/* The Linux kernel of a host with a mount, as far as programs notice it (theory in kernel.c). It
 * speaks the FUSE protocol with the mount's daemon, in which front/fuse runs.
 *
 * Programs, and the kernel with them, run on one simulated node, the daemon on another. So the
 * daemon can be stopped (sim_pause) while programs go on. Crash both, or see kernel_keep. */

#include "client/client.h"
#include "env/sim.h"
#include "front/fuse/fuse_abi.h"

struct kernel;

struct kernel *kernel_new(struct sim_node *programs, struct sim_node *daemon);
void kernel_free(struct kernel *kernel);
/* Mount: a fiber of the daemon calls this. What the kernel knew from an earlier mount is gone. */
void kernel_mount(struct kernel *kernel, struct client *client);
/* For a mount with a keeper. Each daemon calls this first, and makes its client with the result.
 * The first one goes on with kernel_mount, the next ones with kernel_resume. */
struct client_kept *kernel_keep(struct kernel *kernel);
may_yield void kernel_resume(struct kernel *kernel, struct client *client);
/* kill -9 of such a daemon, not by itself. Its node is up again afterwards, and has no fibers. */
void kernel_kill_daemon(struct kernel *kernel);
/* From now on it is Linux 6.17 or later (P11 and P12 in kernel_pages.c). No file is open. */
void kernel_be_recent(struct kernel *kernel);
/* Do all visits go by handles, as those of root? Else they go by names if they can. */
void kernel_use_handles(struct kernel *kernel, bool uses);
/* Thousands of other files were used, so the daemon has lost this one's row of sizes. */
void kernel_displace(struct kernel *kernel, uint64_t ino);
/* How often the daemon of this mount has told it to forget something. */
uint64_t kernel_forgets(const struct kernel *kernel);
/* From now on, a load before this place must not get SIGBUS. 0 ends that, as a cut does. */
void kernel_expect_size(struct kernel *kernel, uint64_t ino, uint64_t least);
/* Could one have got it, at any moment? */
bool kernel_was_short(const struct kernel *kernel);
/* For a fiber of the daemon that plays a program's call by the client's verbs: take the lock of the
 * inode, or give it back. A visit that gets the lock takes that call for ended. */
may_yield void kernel_keep_locked(struct kernel *kernel, uint64_t ino, bool locked);

/* System calls, by fibers of the programs' node. Directories and files are named by their inodes,
 * as by open descriptors. 0 or -errno. */
may_yield int kernel_lookup(struct kernel *kernel, const struct client_place *place,
                            uint64_t *ret_ino);
may_yield int kernel_getattr(struct kernel *kernel, uint64_t ino, struct fuse_attr *ret_attr);
/* The mode by which a check of rights goes. It is not that of the answer if that is dropped. */
may_yield int kernel_checked_mode(struct kernel *kernel, uint64_t ino, uint32_t *ret_mode);
/* Set the mode and the time of the last change of the data. */
may_yield int kernel_setattr(struct kernel *kernel, uint64_t ino, uint32_t mode, uint64_t mtime_s);
/* Make a file or, by mode, a directory. -EEXIST. */
may_yield int kernel_make(struct kernel *kernel, const struct client_place *place, uint32_t mode,
                          uint64_t *ret_ino);
may_yield int kernel_link(struct kernel *kernel, uint64_t ino, const struct client_place *place);
may_yield int kernel_unlink(struct kernel *kernel, const struct client_place *place);
may_yield int kernel_rmdir(struct kernel *kernel, const struct client_place *place);
/* flags: as of client_rename. */
may_yield int kernel_rename(struct kernel *kernel, const struct client_place *from,
                            const struct client_place *to, uint32_t flags);
/* Read a whole directory; found is called for each name. */
typedef void (*kernel_found_fn)(void *context, struct slice name, uint64_t ino);
may_yield int kernel_list(struct kernel *kernel, uint64_t dir, kernel_found_fn found,
                          void *context);

/* The bytes of files. A file has at most KERNEL_PAGES. */
enum { KERNEL_PAGE_BYTES = 4096, KERNEL_PAGES = 2 };
struct kernel_file;
/* flags: O_RDONLY, O_WRONLY or O_RDWR. A recent kernel also takes O_DIRECT and O_APPEND; the offset
 * of an append does not count. The caller closes *ret_file, unless the host dies. */
may_yield int kernel_open(struct kernel *kernel, uint64_t ino, uint32_t flags,
                          struct kernel_file **ret_file);
/* From now on, who opens a file, adds room or makes a hole stands still for so long before he
 * touches pages. So does who has asked for the attributes of a directory, before he takes them,
 * and who has copied into a valid page, before he sends it. */
void kernel_stall_calls(struct kernel *kernel, uint64_t ns);
/* The same for notifications, before they drop pages. */
void kernel_stall_drops(struct kernel *kernel, uint64_t ns);
/* And for stores, before they set the size. */
void kernel_stall_stores(struct kernel *kernel, uint64_t ns);
/* And for visits that have changed the size, before they zero the rest of the last page. */
void kernel_stall_visits(struct kernel *kernel, uint64_t ns);
/* Write changed pages back, as the kernel's flusher does at any time. */
may_yield int kernel_write_back(struct kernel_file *file);
/* Memory is short: pages of the file go, unless they are changed or in use. */
void kernel_reclaim(struct kernel_file *file);
may_yield int kernel_close(struct kernel_file *file);
may_yield int kernel_fsync(struct kernel_file *file);
may_yield int kernel_write(struct kernel_file *file, uint64_t offset, struct slice bytes);
may_yield int kernel_truncate(struct kernel_file *file, uint64_t size);
may_yield int kernel_truncate_path(struct kernel *kernel, uint64_t ino, uint64_t size);
/* Make room for the file's first bytes. */
may_yield int kernel_fallocate(struct kernel_file *file, uint64_t bytes);
may_yield int kernel_punch(struct kernel_file *file, uint64_t offset, uint64_t bytes);
/* copy_file_range(2) of the first bytes of another file. -EOPNOTSUPP: Linux would go by pages. */
may_yield int kernel_copy(struct kernel_file *from, struct kernel_file *to, uint64_t offset,
                          uint32_t bytes);
/* lseek(SEEK_END): the size, or -errno. fiber_work names the thread. */
may_yield int kernel_seek_end(struct kernel_file *file);
/* read(2), and a load and a store through a shared mapping. The bytes lie within one page.
 * -ENODATA: they end behind the size that the kernel knows. */
may_yield int kernel_read(struct kernel_file *file, uint64_t offset, void *bytes, uint32_t count);
may_yield int kernel_load(struct kernel_file *file, uint64_t offset, void *bytes, uint32_t count);
may_yield int kernel_store(struct kernel_file *file, uint64_t offset, struct slice bytes);

#endif
