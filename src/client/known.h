/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_KNOWN_H
#define CFS_CLIENT_KNOWN_H

/* The one answer to "may I use this without asking?" (theory in known.c). */

#include "base/bytes.h"
#include "format/wire_meta.h"

struct client;
struct client_inode;
struct meta_call;

/* What was read ahead is used for so long. The rest of its lease is too short for a kernel. */
#define KNOWN_AHEAD_NS (META_LEASE_NS / 10 * 8)

/* Rows of tables in struct client. */
/* attr.ino 0: free; at_ns 0: out of date. */
struct client_dir_attr {
    struct wire_attr attr;
    uint64_t at_ns; /* when it was the truth */
};
/* A state of an inode that an adapter was told. */
struct client_state {
    uint64_t ino;
    uint64_t change;
    struct file_time mtime;
    uint64_t asked_ns;
    uint32_t flags; /* enum wire_attr_flags */
};

/* May GETATTR of the inode be answered from memory? If so, *ret_attr is the answer. */
bool known_attr(struct client *client, uint64_t ino, struct wire_attr *ret_attr);
/* The same for an inode whose write lease we have alone: its size and times are what we say. */
bool known_alone(const struct client_inode *inode, struct wire_attr *ret_attr);
/* The answer to a question sent at asked_ns had ATTR_UNWATCHED. Is that still so (K9)? */
bool known_is_unwatched(const struct client *client, uint64_t ino, uint64_t asked_ns);
/* May reads and writes go by the size in inode->attr? */
bool known_size(const struct client_inode *inode);
/* The same, for a use that ends before the write lease can. */
bool known_size_now(const struct client_inode *inode);
/* Was the size true at some time after the newest map came? Then the primaries of that map know of
 * all later truncations (data/cut.c). */
bool known_size_in_map(const struct client_inode *inode);
/* Until when that is so, unless something is recalled. */
uint64_t known_size_until_ns(const struct client_inode *inode);
/* Was the adapter told the present state of the inode, its size above all? */
bool known_told(const struct client_inode *inode);
/* Are the small file's bytes at hand, true or younger than stale_ns? *ret_data: all of them, until
 * the next yield. */
bool known_bytes(const struct client_inode *inode, uint64_t stale_ns, struct slice *ret_data);
/* A server's answer about the inode may have been overtaken by a later one: then show that (K1). */
void known_show(const struct client_inode *inode, struct wire_attr *attr);
/* The inode's group had a cold start after inode->attr was read. Then ask before anything else: the
 * file may even be inline again. */
bool known_outlived(const struct client_inode *inode);

/* Learn the attributes in the answer to meta, if the inode has an entry. asked_ns: when the
 * question was sent. */
void known_learn(struct client *client, const struct meta_call *meta, uint64_t asked_ns);
void known_learn_inode(struct client_inode *inode, const struct meta_call *meta, uint64_t asked_ns);
/* The known attributes are old: a server refused a request that was made by them. */
void known_forget(struct client *client, uint64_t ino);
/* The inode is about to get this change number, and an adapter's pages stay right (K5). */
void known_pages_carry_on(const struct client_inode *inode, uint64_t change);
/* They were never true: take the next answer, whatever its change number (K1). */
void known_disown(struct client *client, uint64_t ino);
/* All bytes of a small file, as of inode->attr. */
void known_learn_bytes(struct client_inode *inode, struct slice data, uint64_t asked_ns);
void known_forget_bytes(struct client_inode *inode);
/* Learn the directory's attributes from the answer to a change in it. */
void known_learn_dir(struct client *client, const struct wire_attr *attr, uint64_t asked_ns);
/* The directory has changed, or may have, and no answer said how. */
void known_forget_dir(struct client *client, uint64_t ino);
/* A directory was removed or replaced, and its inode is not known: not dir, where its name was. */
void known_forget_other_dirs(struct client *client, uint64_t dir);
/* A link, unlink or rename of ours has ended. */
void known_links_changed(struct client *client);
/* The last recall of a lease on an inode. */
struct client_recall {
    uint64_t ino;
    uint64_t at_ns;
    uint64_t change; /* what was granted up to that change of the inode is recalled */
};
/* A server recalls the leases on the inode that it granted up to that change of it; 0: not known.
 * */
void known_recalled(struct client *client, uint64_t ino, uint64_t change);
/* A change of ours of the inode's attributes begins and ends. Others may see it before we hear of
 * it, so nothing is kept meanwhile. */
void known_change_begins(struct client *client, uint64_t ino);
void known_change_ends(struct client *client, uint64_t ino);
/* A changing request of ours is sent, and has ended. Servers recall nothing from who asks. */
void known_own_begins(struct client *client, const struct meta_call *meta);
void known_own_ends(struct client *client, const struct meta_call *meta);
struct client_own {
    uint64_t ended_ns;
    uint32_t under_way;
};
/* May we have changed the inode, or a name in it, since then? */
bool known_touched(const struct client *client, uint64_t ino, uint64_t since_ns);
/* An answer to a question sent at asked_ns has granted a lease on the inode. Is what it said still
 * true, and worth passing on (K8)? */
bool known_lasts(const struct client *client, uint64_t ino, uint64_t asked_ns);
/* Are attributes that came beside a name older than what is known, or less than GETATTR says? */
bool known_is_old(struct client *client, const struct wire_attr *attr, uint64_t asked_ns);
/* May such attributes answer a later question? If so, they now say their age. */
bool known_again(struct client *client, struct wire_attr *attr, uint64_t asked_ns);
/* Learn a directory's attributes from a page of its names. */
void known_learn_listed(struct client *client, const struct wire_attr *attr, uint64_t asked_ns);
/* A server has got a modification time of the inode, or a size, that was kept back. */
void known_time_told(struct client *client, uint64_t ino);
/* May the answer to a question sent at asked_ns lack such a time, or steps (delegated.c)? */
bool known_lacks_time(struct client *client, uint64_t ino, uint64_t asked_ns);
/* May a lease have been recalled that the answer to a question sent at asked_ns grants? change: the
 * inode's, in the answer; 0: not known. */
bool known_is_recalled(const struct client *client, uint64_t ino, uint64_t asked_ns,
                       uint64_t change);
/* The same for an answer that grants pages, however new its attributes are. A server takes back
 * pages only when all have answered its recall, and that may be after it has granted them. */
bool known_is_overtaken(const struct client *client, uint64_t ino, uint64_t asked_ns);

#endif
