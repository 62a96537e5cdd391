/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_PATIENCE_H
#define CFS_FRONT_FUSE_PATIENCE_H

#include "front/fuse/fuse_internal.h"

/* Around the work on a request, in its fiber. */
may_yield void fuse_patience_begin(struct fuse_request *request);
may_yield void fuse_patience_end(struct fuse_request *request);
static inline bool fuse_is_release(uint32_t opcode)
{
    return opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR;
}
/* May the kernel count it among its FUSE_BACKGROUND_MAX? */
bool fuse_may_be_background(const struct fuse_request *request);
/* Does df ask for it? That ends soon without servers (client/op_lookup.c). */
bool fuse_is_of_df(const struct fuse_request *request);
/* Does no leader of the map answer? (map_client_cut_off_ns) */
bool fuse_is_cut_off(const struct fuse_front *front);
/* The request does not wait much longer. */
void fuse_patience_ends(struct fuse_request *request);
/* What the signals of the calling thread say. */
enum fuse_wish {
    FUSE_UNAWARE, /* it will see no signal: it is to be stopped, frozen or traced */
    FUSE_STAYS,
    FUSE_WANTS_END, /* it will see a signal by which people end programs */
    FUSE_KILLED,    /* it does not run again */
};
enum fuse_wish fuse_caller_wish(const struct fuse_request *request);
/* Is it ending because of a signal? */
bool fuse_caller_exits(const struct fuse_request *request);
/* The number of the system call that it is in; -1: not known. */
may_yield long fuse_caller_call(const struct fuse_request *request);
/* Linux sends the requests of these calls for others, too. False: it is surely another call. */
may_yield bool fuse_caller_may_chown(const struct fuse_request *request);
may_yield bool fuse_caller_may_remove_xattr(const struct fuse_request *request);
/* Is it surely in fcntl(F_OFD_SETLKW)? */
may_yield bool fuse_caller_waits_for_ofd(const struct fuse_request *request);
/* Has that call the lock of the inode whose attributes it asks for? by_file: the kernel has named
 * an open file. */
may_yield enum fuse_lock_state fuse_caller_lock(const struct fuse_request *request, bool by_file);
/* The arguments of its write(2), pwritev2(2), ... Each is 0 if it is not known. */
struct fuse_write_call {
    int flags; /* RWF_APPEND, ... */
    uint32_t buffers;
    uint64_t bytes;
    uint64_t end; /* in the file */
};
/* runs_on: perhaps the thread does not wait for the answer. */
may_yield struct fuse_write_call fuse_caller_write(const struct fuse_request *request,
                                                   bool runs_on);
#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20 /* since Linux 6.9 */
#endif
/* struct fuse_device.renames, from /proc. */
may_yield bool fuse_thread_renames(const struct fuse_request *request);
/* struct fuse_device.has_lock, the same way. */
may_yield enum fuse_lock_state fuse_thread_has_lock(const struct fuse_request *request,
                                                    bool by_file);
/* struct fuse_device.replaces_none, changes_name and adds_name, the same way. */
may_yield bool fuse_thread_replaces_none(const struct fuse_request *request);
may_yield bool fuse_thread_changes_name(const struct fuse_request *request);
may_yield bool fuse_thread_adds_name(const struct fuse_request *request);
/* The user who asks. If the kernel does not tell, it is the one of his process, whatever the mount
 * maps: right for what only the host's root may. FUSE_ID_UNKNOWN: not known. */
uint32_t fuse_caller_uid(const struct fuse_request *request);
/* His other groups, of which the kernel never tells. Returns how many; 0 if he is not known. */
uint32_t fuse_caller_groups(const struct fuse_request *request, uint32_t groups[META_GROUPS_MAX]);
/* /proc/PID/status of the calling thread. Free it with mem_free. NULL: it cannot be seen. */
char *fuse_caller_whole_status(const struct fuse_request *request);
/* The same, but it may lack groups after the first META_GROUPS_MAX. And a row of it, in
 * hexadecimal. */
bool fuse_caller_status(const struct fuse_request *request, char text[FUSE_CALLER_TEXT]);
uint64_t fuse_status_mask(const char *text, const char *name);
/* The number for files in its row "\nUid:" or "\nGid:". FUSE_ID_UNKNOWN: there is none. */
uint32_t fuse_status_id(const char *text, const char *row);

#endif
