/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RELOCATE_H
#define CFS_META_RELOCATE_H

/* Where the objects of files are: theory in relocate.c. */

#include "data/data.h"
#include "meta/txn.h"

/* Of a file that is made in the volume. */
struct file_place relocate_new(const struct meta_service *service, uint32_t volume);
/* data_truncate_file for an inode under lock, wherever it has objects, whatever what->file says. */
may_yield must_check int relocate_truncate(struct meta_service *service,
                                           const struct txn_inode *inode,
                                           const struct data_truncation *what);
/* Delete all objects of a file whose data end at size, also those that a client has written where
 * they do not belong: servers of data do not know which copies count. Those may stay for a day if
 * their groups are away. place: NULL if it is not known. -EAGAIN: a group of the file's own has no
 * primary. */
may_yield must_check int relocate_delete(struct meta_service *service, struct file_id file,
                                         const struct file_place *place, uint64_t size);

/* mover.c: have the group's files moved, if the map wants that. Cheap if not. */
void meta_mover_kick(struct meta_group *mg);

#endif
