/* SPDX-License-Identifier: MIT */
/* The only list of metadata verbs: numbers, request and reply structs, the server's table and its
 * functions op_<name> (meta/op.h), and what the client does once only follow from it. No include
 * guard: X-macro.
 *
 * META_VERB(NAME, name, number, does, flags)
 * number: of the RPC (rpc_table.h): append only, never reuse.
 * does: READ    may be repeated freely
 *       CHANGE  runs in a transaction, exactly once per (session, slot, slot_seq)
 * flags: enum meta_verb_flags.
 *
 * All verbs share struct wire_meta_req and struct wire_meta_rep. The comment above each verb says
 * what it takes, and after -> what it answers. Fields not named are 0; name, name2 and value are in
 * the tail.
 *
 * Verbs about a name, and READDIR, go to the shard that has it, if the directory is split. Another
 * shard answers -ERR_ELSEWHERE, with its struct shard_map. */

/* ino dir, name or ".." -> attr. The entry's inode number and mode type even when the inode
 * lives in another group: attr_valid is 0 then and the caller asks that group with GETATTR. */
META_VERB(LOOKUP, lookup, 40, READ, META_VERB_NAME | META_VERB_PARENT)
/* Any ino, to any group; ino2 dir, value = names with a slash behind each, META_WALK_MAX at most,
 * META_WANT_ATTR -> tail: struct wire_walked[], for as many names as were found: it ends behind
 * what is no directory, or where a server is silent. attr: of the last name, if it is at hand. No
 * leases. -ENOENT, -EACCES: of a name behind directories. */
META_VERB(WALK, walk, 141, READ, META_VERB_ANY_INO)
/* Only servers, among themselves (meta/op_walk.c). ino dir, name, volume = that of the asker's key,
 * META_WANT_ATTR -> attr as of LOOKUP, cookie = the same for as long as the name and who may look
 * it up are. Without a name: attr of ino, if it is at hand. */
META_VERB(WALK_STEP, walk_step, 142, READ, 0)
/* Only servers, among themselves (meta/ancestor.c). ino, value = struct map_rights of a key ->
 * cookie = the directory above it, or 0; eof: that one is of the present. mode 1: -EACCES if none
 * of the key's users may search ino. */
META_VERB(ANCESTOR, ancestor, 143, READ, 0)
/* ino -> attr; with ATTR_SPLIT, cookie = how many names the shard has.
 * With META_WRITER, claim, cap, offset = first byte, size = end: a sharer of the write lease is
 * about to write these bytes (meta/claim.c). -EAGAIN: he has to get the lease alone. An older
 * server refuses nobody. */
META_VERB(GETATTR, getattr, 41, READ, 0)
/* ino, value = u64[] of inodes of its group, META_ATTRS_MAX at most -> tail: struct wire_attr[].
 * It waits for nothing and recalls nothing: ino is 0 in those that are not at hand. */
META_VERB(GETATTRS, getattrs, 140, READ, META_VERB_ANY_INO)
/* ino, valid mode uid2 gid2 size atime mtime -> attr */
META_VERB(SETATTR, setattr, 42, CHANGE, META_VERB_FREEING)
/* ino, mode = ATTR_IMMUTABLE | ATTR_APPEND_ONLY, or less -> attr */
META_VERB(PROTECT, protect, 74, CHANGE, META_VERB_FREEING)
/* ino of an empty directory -> attr. mode 1: it begins the volume that the map names for it; 0: it
 * belongs to the volume of its parent; 2: the other site is to hear of the volume's settings, as of
 * the map version `change`. */
META_VERB(VOLUME, volume, 65, CHANGE, META_VERB_FREEING)
/* ino of a volume's directory, name, mode 1: take a snapshot of that name, change = a random
 * number; 0: remove it; 2: only have all mounts send what they keep back, and keep nothing back for
 * SNAPSHOT_FLUSHED_NS -> snapshot = its number, open_id = how many mounts did not answer, eof: that
 * is not known, because the request is a repetition. -EEXIST,
 * -EINVAL: no volume begins there, -EAGAIN: servers did not answer in time */
META_VERB(SNAPSHOT, snapshot, 67, READ, META_VERB_NAME)
/* ino of a volume's directory, value = struct wire_schedule: the one that holds from now on, or
 * nothing -> tail: struct wire_schedule that holds. -EINVAL: no volume begins there */
META_VERB(SCHEDULE, schedule, 68, READ, 0)
/* Any ino, to any group of metadata; volume, snapshot: the older one, size: the newer one, or 0:
 * now, ino2, offset: where to go on, both 0 at first -> eof, tail: struct wire_changed[] of inodes
 * of the group. -ESTALE: there is no such snapshot */
META_VERB(CHANGED, changed, 69, READ, META_VERB_ANY_INO)
/* What the caller can restore of what a group has in the trash. ino: any of the group; offset,
 * ino2, size: where to go on (0: start) -> tail: struct wire_trashed[]; cookie, open_id, ahead:
 * where to go on, eof. mode 1: only ino itself. -ENOENT: it is not in the trash, -EACCES: it is
 * another user's */
META_VERB(TRASH, trash, 77, READ, META_VERB_ANY_INO)
/* ino dir, name, ino2 = what is in the trash, mtime, offset = since and link of the name that it
 * is to leave there -> attr. -EEXIST: the name is taken, -EPERM: it is
 * another user's, -ESTALE: it is not in the trash any more, -EXDEV: it is of another volume */
META_VERB(RESTORE, restore, 78, CHANGE, META_VERB_NAME)
/* What the inodes of a volume in one group count. Any ino, to any group; volume, mode = enum
 * quota_kind, rdev = the first id, size 1: only that one -> tail: struct wire_usage[] of those who
 * have something, ascending; eof. Other users' numbers are for root. */
META_VERB(USAGE, usage, 110, READ, META_VERB_ANY_INO)
/* ino of a volume's directory, mode = enum quota_kind, rdev = the first id -> tail: struct
 * wire_limit[] that were set, ascending; eof. size 1: what that id may have, by which limit ever.
 * -EINVAL: no volume begins there */
META_VERB(LIMITS, limits, 111, READ, 0)
/* ino of a volume's directory, value = struct wire_limit: that holds from now on; mode 1: it does
 * not any more. Then the map has to be told. -EINVAL: no volume begins there */
META_VERB(LIMIT, limit, 112, READ, 0)
/* ino, rdev = project -> attr. -EPERM: only root */
META_VERB(PROJECT, project, 113, CHANGE, META_VERB_FREEING)
/* ino, or ino dir and name -> attr.ino = the inode; eof 0: it is in another group, which is to be
 * asked. Else tail: struct wire_holder[], attr.flags = ATTR_WRITERS or 0, open_id = the directory
 * where it got its last name by a create or a move. No lease is recalled.
 * -EACCES: the caller may not read it. -EINVAL: it is in a snapshot */
META_VERB(HOLDERS, holders, 114, READ, 0)
/* Only servers, among themselves. Any ino, to any group of metadata; volume, snapshot, value =
 * u64[] of inodes that the snapshot sees, size: a clone of it, ino2: a directory there -> tail:
 * u64[], what these are in the clone. They are made below that directory if they are not there
 * yet. Without a snapshot: ino gets what it lacks (meta/clone.c). */
META_VERB(CLONE, clone, 79, READ, META_VERB_ANY_INO)
/* Only servers, of themselves: ino -> eof: nothing is left to do. The next part of the file's
 * objects goes to where the map wants them. */
META_VERB(RELOCATE, relocate, 66, CHANGE, 0)
/* Only servers, among themselves: ino, shard -> nothing. The shard gives names back to shard 0, for
 * some seconds at most (meta/splitter.c). */
META_VERB(SHARD_JOIN, shard_join, 127, READ, 0)
/* ino dir, name, mode, META_OPEN [open_id], META_CREATE_EXCL, access -> attr, open_id. A file that
 * is there is opened as by OPEN; -ESTALE also if that cannot be done here. */
META_VERB(CREATE, create, 43, CHANGE, META_VERB_NAME | META_VERB_LABEL)
/* ino dir, mode, META_OPEN, access -> attr, open_id. A file without a name. LINK may give it
 * one, once. */
META_VERB(TMPFILE, tmpfile, 73, CHANGE, META_VERB_LABEL)
/* ino dir, name, mode (type included), rdev -> attr */
META_VERB(MKNOD, mknod, 44, CHANGE, META_VERB_NAME | META_VERB_LABEL)
/* ino dir, name, mode -> attr */
META_VERB(MKDIR, mkdir, 45, CHANGE, META_VERB_NAME | META_VERB_LABEL)
/* ino dir, name, value = target -> attr */
META_VERB(SYMLINK, symlink, 46, CHANGE, META_VERB_NAME | META_VERB_LABEL)
/* ino -> attr, tail: target */
META_VERB(READLINK, readlink, 47, READ, 0)
/* ino dir, name, ino2 = inode -> attr */
META_VERB(LINK, link, 48, CHANGE, META_VERB_NAME)
/* ino dir, name -> nothing */
META_VERB(UNLINK, unlink, 49, CHANGE, META_VERB_NAME | META_VERB_FREEING)
/* ino dir, name, change = the directory that the caller takes for removed then, or 0 -> nothing.
 * With META_YIELDS: -ERR_CROSSED if the name does not lead there. */
META_VERB(RMDIR, rmdir, 50, CHANGE, META_VERB_NAME | META_VERB_FREEING)
/* ino dir, name, ino2 = target dir, name2, META_RENAME_ flags -> nothing.
 * change: as for RMDIR, of name2. */
META_VERB(RENAME, rename, 51, CHANGE, META_VERB_NAME | META_VERB_NAME2 | META_VERB_FREEING)
/* ino, META_OPEN [open_id], META_WANT_DATA, META_PAGES, access = META_READS, _WRITES, _EXECS, age
 * -> attr, open_id [inline data]. -EACCES, or -ESTALE: the kernel has to judge anew
 * (op_check_open). With META_BY_PROGRAM: -ETXTBSY (op_check_busy). */
META_VERB(OPEN, open, 52, READ, 0)
/* ino, value = struct wire_release[], all of its group -> nothing. What a client tells late,
 * because nobody waits for it. With META_LEAVES: that it ends. With META_ACCESSES: one read of ino,
 * which waits -> attr.atime, or 0 if the group takes no reads now. */
META_VERB(RELEASE, release, 53, READ, 0)
/* ino dir, offset = cookie (0: start), size = bytes -> attr of dir, struct wire_dirent[] in
 * the tail */
META_VERB(READDIR, readdir, 54, READ, 0)
/* ino, name -> tail: value */
META_VERB(GETXATTR, getxattr, 55, READ, META_VERB_XATTR)
/* ino, name, value, META_XATTR_ flags -> nothing */
META_VERB(SETXATTR, setxattr, 56, CHANGE, META_VERB_XATTR)
/* ino -> tail: names, each with a zero byte behind it */
META_VERB(LISTXATTR, listxattr, 57, READ, 0)
/* ino, name -> nothing */
META_VERB(REMOVEXATTR, removexattr, 58, CHANGE, META_VERB_XATTR | META_VERB_FREEING)
/* any ino, to any group -> struct wire_statfs in the tail */
META_VERB(STATFS, statfs, 59, READ, META_VERB_ANY_INO)
/* ino -> attr, tail: data. -ERR_NOT_INLINE once the file has moved to objects. A file moves there
 * when its size is to exceed META_INLINE_MAX. Only a cold start can undo that. */
META_VERB(INLINE_READ, inline_read, 60, READ, 0)
/* ino, offset, value = bytes -> attr. The end is at most META_INLINE_MAX. -ERR_NOT_INLINE once the
 * file has moved to objects. */
META_VERB(INLINE_WRITE, inline_write, 61, CHANGE, 0)
/* ino, size = new minimum size, mtime, age, change -> attr. -ERR_TRUNCATED if objects of the file
 * were truncated after change, or if a file that the client took for empty has got bytes.
 * age: the request only reports mtime, a time of writing that was so long ago. offset is then the
 * change number that the writer knew at that time.
 * META_MOVE_OUT: writes inline bytes to object 0 and clears ATTR_INLINE. The client sends it before
 * it writes to objects. An empty file has nothing to move.
 * META_ROOM: notes how far OBJ_ALLOCATE will promise room, which may be behind the end. The client
 * sends it first, so that a later truncation finds all. The file moves to objects.
 * META_WRITTEN: the size of a file grows after its bytes are written. The client writes them to
 * objects first, and then sends GROW.
 * META_GAP: cuts what may lie behind the end of a file with ATTR_STRAYS (meta/stray.c).
 * META_WRITER: the answer gives the write lease (meta/writer.c), shared or, with META_ALONE, alone:
 * attr.flags say so. META_WRITER_ENDS: the caller had it, and gives it back. */
META_VERB(GROW, grow, 62, CHANGE, META_VERB_FREEING)
/* ino -> nothing: the inode's state is durable */
META_VERB(SYNC, sync, 63, READ, 0)
/* ino, size (smaller or greater), META_WRITES (by name: rights as for OPEN), age -> attr.
 * With META_BY_PROGRAM: -ETXTBSY, as for OPEN. */
META_VERB(TRUNCATE, truncate, 64, CHANGE, META_VERB_FREEING)
/* ino, open_id = owner, META_LOCK_FLOCK, offset = first byte, size = last byte, mode = enum
 * range_mode, META_LOCK_WAITS, change = digest of what the owner has locked; 0: do not compare ->
 * attr.change, without attr_valid: his new digest if his ranges lie in pieces, else 0.
 * -EAGAIN: another owner excludes it. With META_LOCK_WAITS, the client is then called when
 * it may try again. -EIO: the owner has lost locks. -ENOLCK. For locks that last:
 * META_LOCK_LASTS, META_LOCK_TAKES, META_LOCK_RECLAIMS (-ENOENT). */
META_VERB(LOCK, lock, 70, CHANGE, META_VERB_FREEING)
/* As LOCK, but changes nothing -> tail: struct wire_lock that excludes it, or nothing. With
 * RANGE_FREE, if the owner's ranges lie in pieces: the first of these that has some of the
 * bytes. */
META_VERB(GETLOCK, getlock, 71, READ, 0)
/* As LOCK, for one that waits, value = struct wire_chase -> tail: struct wire_chase.
 * With valid = LOCK_CALL_CLOSED: for one that was refused; digest goes to the holders, and found
 * is of enum wire_holders. */
META_VERB(LOCK_CHASE, lock_chase, 72, READ, 0)
/* The feed (meta/feed.c, format/wire_feed.h). All but FEED_SUM are for servers only.
 * Any ino, to any group; size = a term, mode = the asker's node, change = a map version: from now
 * on only this session applies -> cookie = the group's term; eof 0: that is another session's. */
META_VERB(FEED_CLAIM, feed_claim, 115, READ, META_VERB_ANY_INO)
/* Any ino, to any group; offset = the first number -> tail: u64[] of inodes that are in the feed,
 * ascending; eof. cookie = where to go on. mode 1: the directories of unseeded volumes. */
META_VERB(FEED_LIST, feed_list, 116, READ, META_VERB_ANY_INO)
/* ino, value = u64 dir and name of the last link that the asker has, or nothing; META_ALONE: recall
 * the write lease first; META_WRITTEN: all is to be on media -> tail: struct wire_feed_inode. */
META_VERB(FEED_GET, feed_get, 117, READ, 0)
/* ino, name, name2, value = struct wire_feed_step, META_OPEN -> attr, open_id. -ERR_CHANGED:
 * something is not as expected. Of to_dir: -ENOENT, -EXDEV; -EEXIST: another than the occupant has
 * the name; -EINVAL: a directory would be below itself; -ENOTEMPTY, -EBUSY: one cannot go. */
META_VERB(FEED_STEP, feed_step, 118, CHANGE, 0)
/* Any ino, to any group; change = the last answer's cookie, or 0. Waits for news, some seconds at
 * most -> cookie, tail: u32[] of the groups of this server whose feeds have got rows since. */
META_VERB(FEED_WAIT, feed_wait, 119, READ, META_VERB_ANY_INO)
/* Any ino, to any group -> tail: struct wire_feed_sum[]; eof 0: there is more; open_id = the
 * applier's node, cookie = how many reports of conflicts the group has. */
META_VERB(FEED_SUM, feed_sum, 120, READ, META_VERB_ANY_INO)
/* Delegated directories (meta/delegation.c, format/wire_delegation.h). mode = enum
 * wire_delegation_flags, change = when it is asked for, by a clock of the caller that never goes
 * back. The tail of each answer begins with struct wire_delegations.
 * ino dir, size = how many names the caller takes, offset = cookie -> attr, project, ahead = not 0
 * if it has extended attributes, eof, cookie; tail: struct wire_dirent[], with attributes where the
 * inode is the caller's, too. No attr: it has more names, and cookie says how many. -EAGAIN: it
 * stays with the server. After an error the caller may have the directory, and gives it back. */
META_VERB(DELEGATE, delegate, 128, READ, 0)
/* Any ino of the group, value = u64[]: size inodes that the caller goes on using as by a lease,
 * then directories that he gives back -> nothing more */
META_VERB(DELEGATIONS, delegations, 129, READ, META_VERB_ANY_INO)
/* Any ino of the group, value = struct wire_step[] -> tail: struct wire_leased[]. The answer to a
 * repetition has no tail. All steps happen, or none: the error is that of one of them.
 * -ERR_CHANGED: something is not as a step says, or there are several and a directory is not the
 * caller's. -E2BIG, -EXDEV: they do not fit one record. */
META_VERB(BATCH, batch, 130, CHANGE, META_VERB_ANY_INO | META_VERB_FREEING)
