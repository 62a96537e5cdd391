/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_POSIX_ACL_H
#define CFS_FORMAT_POSIX_ACL_H

/* POSIX access control lists (acl(5)), without I/O. On the wire and on disk they have the form that
 * Linux gives to the extended attributes system.posix_acl_access and system.posix_acl_default
 * (linux/posix_acl_xattr.h). */

#include "base/bytes.h"
#include "format/map_format.h"
#include "format/wire_meta.h"

enum { ACL_ENTRIES_MAX = (META_ACL_MAX - 4) / 8 };

struct acl_entry {
    uint16_t tag;  /* as in linux/posix_acl.h */
    uint16_t want; /* read 4, write 2, execute 1 */
    uint32_t id;   /* of a named user or group */
};
struct acl {
    uint32_t count;
    struct acl_entry entries[ACL_ENTRIES_MAX];
};

/* 0, -E2BIG, or -EINVAL: this is none, or not a valid one. No entries: none either. */
must_check int acl_decode(struct slice value, struct acl *ret_acl);
/* Returns the length; room: META_ACL_MAX bytes. */
uint32_t acl_encode(const struct acl *acl, void *room);

/* Whom does an entry name? */
enum map_id_kind acl_names(const struct acl_entry *entry);

/* Does it say no more than permission bits do? */
bool acl_is_plain(const struct acl *acl);
/* The plain list that says what these permissions do. */
void acl_of_mode(uint32_t mode, struct acl *ret_acl);
/* mode, with the permissions that the list shows as. */
uint32_t acl_mode(const struct acl *acl, uint32_t mode);
/* The permissions are set to those of mode: change the list. */
void acl_set_mode(struct acl *acl, uint32_t mode);
/* The list is a directory's default for something new there, for which mode was asked: make it that
 * one's list. Returns its mode. */
uint32_t acl_inherit(struct acl *acl, uint32_t mode);

/* Who asks, and whose inode it is. He is not root. */
struct acl_case {
    uint32_t uid;
    uint32_t gid;
    const uint32_t *groups;
    uint32_t group_count;
    uint32_t owner;
    uint32_t owner_group;
};
/* May he do all that he wants, by the list of that inode? 0 or -EACCES. */
int acl_judge(const struct acl *acl, const struct acl_case *who, uint32_t want);

#endif
