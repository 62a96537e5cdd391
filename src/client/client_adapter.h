/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_ADAPTER_H
#define CFS_CLIENT_CLIENT_ADAPTER_H

/* For adapters that keep what they are told, as the kernel behind a mount does: for how long they
 * may, and how they learn that it has become old (theory in known.c and held.c). */

#include "client/client.h"

/* ---- names and attributes ---------------------------------------------------------------- */

/* How long from now on an adapter (the kernel behind it) may use attributes that a verb returned;
 * asked_ns: a time before that verb was called. 0: not beyond this use. */
uint64_t client_keep_attr_ns(const struct client *client, const struct wire_attr *attr,
                             uint64_t asked_ns);
/* The same for the name in dir under which it got them. */
uint64_t client_keep_name_ns(const struct client *client, uint64_t dir,
                             const struct wire_attr *attr, uint64_t asked_ns);
/* How long anything is kept at most. */
uint64_t client_keep_max_ns(const struct client *client);
/* Set who is called when the adapter has to forget the attributes of ino, and, if name is not
 * empty, that name in the directory ino, and with pages all bytes of the file. It returns when the
 * adapter no longer uses them, or after client_keep_max_ns. An adapter that keeps nothing sets
 * nobody. */
typedef may_yield void (*client_forget_fn)(void *context, uint64_t ino, struct slice name,
                                           bool pages);
void client_on_forget(struct client *client, client_forget_fn fn, void *context);
/* That function is not called if another client has only read the inode. */
void client_ignore_reads(struct client *client);
/* Would client_cred.echoes save questions about this inode now? */
bool client_has_echo(const struct client *client, uint64_t ino);
/* Call when the adapter gets these attributes, asked for at asked_ns. True: they are the same as
 * the last ones it got. */
bool client_told(struct client *client, const struct wire_attr *attr, uint64_t asked_ns);
/* The change number of those last attributes. 0: it is not known. */
uint64_t client_told_change(const struct client *client, uint64_t ino);
/* Have other clients made this open file longer, since the adapter last called client_growth_told?
 * A file that was just opened counts as grown. */
bool client_has_grown(struct client *client, uint64_t ino);
/* May this open file have become shorter, since the adapter last called client_size_told? */
bool client_has_shrunk(struct client *client, uint64_t ino);
/* The adapter surely knows that the file has so many bytes, at least. */
void client_growth_told(struct client *client, uint64_t ino, uint64_t size);
/* The adapter takes the file to have this size after its append. If it is longer, it has grown. */
void client_growth_missed(struct client_file *file, uint64_t size);
/* The adapter takes this size, whatever it knew. A later answer may have overtaken it. */
void client_size_told(struct client *client, uint64_t ino, uint64_t size);
/* What an adapter knows of the call to which a write belongs (part.c). */
struct client_part {
    bool more;      /* another part may follow, */
    bool is_likely; /* and it is worth a question to a server that it does */
    bool is_loose;  /* the call needs no order among those who share the write lease */
    uint64_t bytes; /* of the call from here on, if this is its first part; 0: not known */
};
/* As client_write. No other client writes between the parts of one call, if each comes within five
 * seconds. The adapter serves one such call of a file at a time. */
may_yield must_check int client_write_part(struct client_file *file, uint64_t offset,
                                           struct buf_slice data, const struct client_part *part);
/* The same, if nobody else can write to the file now, and the adapter was told its size.
 * 1: perhaps it does not know the end of the file; nothing was written. */
may_yield must_check int client_write_alone(struct client_file *file, uint64_t offset,
                                            struct buf_slice data, const struct client_part *part);
/* Is it known, without asking, that the inode has none of what this flag says: ATTR_ACL,
 * ATTR_ACL_NEW, ATTR_CAPABLE, ATTR_LABELS? */
bool client_lacks(struct client *client, uint64_t ino, uint32_t flag);
/* For how long may the adapter still keep what it knows of the inode? Until then it is told of a
 * change. 0: not at all. */
uint64_t client_keep_left_ns(struct client *client, uint64_t ino);
/* For an adapter that takes a new modification time for a sign that its pages are old: if all
 * changes since it was told the last one were this client's, tell that one again. */
void client_hide_own_writes(const struct client *client, struct wire_attr *attr);

/* ---- bytes of files ------------------------------------------------------------------------ */

/* Call client_pages_take before client_read if the adapter
 * keeps what it gets, and client_pages_use when a client_write has ended; client_pages_give when
 * the adapter has its answer, and may have released the file. If client_pages_last is false then,
 * the adapter first has to forget the bytes that it got. client_pages_take: 0, or errors of
 * client_read. client_pages_use may return NULL, which the other two take. */
struct client_inode;
may_yield must_check int client_pages_take(struct client_file *file, uint64_t offset,
                                           uint32_t bytes, struct client_inode **ret_pages);
struct client_inode *client_pages_use(struct client_file *file);
bool client_pages_last(const struct client_inode *pages);
/* Who recalls pages does not wait longer for a read. */
#define CLIENT_PAGES_NS (900 * NS_PER_MS)
void client_pages_give(struct client_inode *pages);
/* A file for direct I/O has pages only if a program maps it. Call client_pages_read when a read is
 * for pages, by any file. client_is_paged: may programs use pages beside such files? */
void client_pages_read(struct client_file *file);
bool client_is_paged(const struct client_file *file);
/* When did the last part of a call end, if it said that more may follow? 0: none may follow. A
 * recall waits for the next part, and calls the function of client_on_latched. The adapter then
 * says when the program's call has ended. No part follows one that is under way then. The close of
 * the file ends the call, too. */
uint64_t client_part_ns(struct client *client, uint64_t ino);
void client_parts_end(struct client *client, uint64_t ino);
/* Before a part: the adapter's number for who calls; 0: it does not know. The call of another
 * known one has ended. client_part_caller: the last such number. */
void client_part_by(struct client_file *file, uint32_t caller);
uint32_t client_part_caller(struct client *client, uint64_t ino);
/* Has this open file had an append, and is its last caller known? */
bool client_has_appended(struct client *client, uint64_t ino);
/* client_flush_all, if another process continues the session. It gets the write leases of files
 * whose call may go on. */
may_yield void client_flush_for_next(struct client *client);
/* May the adapter have pages of the inode from an earlier process? */
bool client_has_old_pages(struct client *client, uint64_t ino);
/* Hold the file that an earlier process wrote to for a request, until client_work_let (P5 in
 * kept.c). Call it before the first yield of a client's life. */
struct kept_work;
struct kept_hold {
    struct client_inode *inode; /* NULL: there is none */
    bool uses_lease;
};
struct kept_hold client_work_hold(struct client *client, const struct kept_work *kept);
void client_work_let(struct kept_hold hold);
/* Latches, for a kernel that changes pages by itself after an answer. While a file has a latch,
 * no recall of its write lease is answered. The recall calls fn with the context of
 * client_on_forget, and the adapter then has to take the latch off in bounded time. Once fn is set,
 * holes are made with the write lease alone, and leave a latch. */
typedef void (*client_latched_fn)(void *context, uint64_t ino);
void client_on_latched(struct client *client, client_latched_fn fn);
void client_latch(struct client *client, uint64_t ino, bool latched);
bool client_is_latched(struct client *client, uint64_t ino);
/* Can programs store into mapped pages, and is the write lease ours alone, and not wanted? */
bool client_stores_alone(struct client *client, uint64_t ino);
/* For an adapter that hears of closes late. Before others are refused a lock or an open because of
 * a file that is open here, fn is called with the context of client_on_forget. It returns true when
 * all such files that programs had closed by then are released. False: the deadline. */
struct client_closing {
    uint64_t ino;
    uint64_t open_id; /* as in client_opened; 0: any file of the inode */
    uint64_t deadline_ns;
};
typedef may_yield bool (*client_closes_fn)(void *context, const struct client_closing *closing);
void client_on_closes(struct client *client, client_closes_fn fn);
/* No program will write by this file any more, so other clients may run it (META_BY_PROGRAM). */
void client_file_lets_run(struct client_file *file);
/* What a file was opened for, by an adapter that says so; counted until it is released. */
enum client_use {
    CLIENT_USE_UNSAID,
    CLIENT_USE_READ,
    CLIENT_USE_WRITE,
    CLIENT_USE_DIRECT,
    CLIENT_USES
};
enum client_use client_file_used(const struct client_file *file);
/* Call just before client_file_use, if the file will be read and written by way of pages. */
may_yield void client_file_will_mix(struct client_file *file);
void client_file_use(struct client_file *file, enum client_use use);
/* Call after that. May the adapter go on with the pages that it has cached of the file? */
bool client_pages_same(struct client_file *file);
/* If not, it has dropped them by now: by itself, or the program's open has returned. */
void client_pages_renewed(const struct client_file *file);
/* The next open keeps no pages. Call it when the kernel forgets the inode: that frees memory. */
void client_pages_forget(struct client *client, uint64_t ino);
/* O_NOATIME. quiet: the file's reads change no time of access. */
void client_file_quiet(struct client_file *file, bool quiet);
/* Would a read change the time of access? Then an adapter that goes on with pages of the file says
 * so when a program may have read them: client_read is not called for these. */
bool client_read_counts(const struct client_file *file);
may_yield void client_read_elsewhere(struct client_file *file);
/* The time of a recent read of the inode that has counted; or 0. Each such read changes it. */
struct file_time client_access_time(struct client *client, uint64_t ino);
/* Add to attributes what this client knows better: newer ones, and its own writes and reads. */
void client_show(struct client *client, struct wire_attr *attr);
/* Has another file of its inode been opened here for that use? */
bool client_file_beside(const struct client_file *file, enum client_use use);
/* Or for writing, with whatever use? */
bool client_file_beside_writer(const struct client_file *file);
/* Is the file or directory open here? */
bool client_is_open(struct client *client, uint64_t ino);
/* How many files of the inode are open here for that use? */
uint32_t client_uses(struct client *client, uint64_t ino, enum client_use use);
/* Can a program store into mapped pages of the inode? */
bool client_is_mixed(struct client *client, uint64_t ino);
/* Is the write lease ours alone, and not being recalled? */
bool client_writes_alone(struct client *client, uint64_t ino);
/* Is the file being opened for writing? Then client_is_mixed may be true at any moment. */
bool client_may_mix(struct client *client, uint64_t ino);

/* ---- past the adapter's kernel ------------------------------------------------------------- */

/* META_READS, META_WRITES, ..., as it was opened. */
uint32_t client_file_access(const struct client_file *file);
/* Can a program store into mapped pages of it, by this or another open file? */
bool client_file_is_mixed(const struct client_file *file);
/* Until then no other client changes the file, unless the adapter is told to forget it first. */
struct client_lease {
    uint64_t size;
    uint64_t until_ns; /* 0: there is none */
    uint32_t news;     /* while it is open: the same number, if no other client has changed it */
};
/* Errors of client_getattr. */
may_yield must_check int client_file_lease(struct client_file *file,
                                           struct client_lease *ret_lease);
/* Get the write lease and room, so that client_write_aside does not wait. -EAGAIN: others share
 * the lease; errors of client_write. */
may_yield must_check int client_file_await_alone(struct client_file *file);
/* Take a write over that the adapter's kernel does not see. False: nothing was done, and
 * client_write has to do it, or to say why not. */
may_yield must_check bool client_write_aside(struct client_file *file, uint64_t offset,
                                             struct buf_slice data);
/* As client_data_copy, for up to so many bytes from an offset in data. Returns how many. */
uint32_t client_data_copy_range(const struct client_data *data, uint32_t offset, uint32_t bytes,
                                void *out);

#endif
