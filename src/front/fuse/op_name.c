/* SPDX-License-Identifier: MIT */
/* Verbs on names. */
#include "front/fuse/root.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "front/fuse/owner.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

/* Arguments about something that is to be made: all that follow its own. */
static int take_new(struct fuse_request *request, uint32_t umask, struct client_place *ret_place)
{
    request->cred.umask = umask;
    ret_place->dir = request->head.nodeid;
    int result = fuse_take_name(request, &ret_place->name);
    return result < 0 ? result : fuse_find_label(request->extensions, &request->cred.label);
}

static int take_place(struct fuse_request *request, struct client_place *ret_place)
{
    ret_place->dir = request->head.nodeid;
    return fuse_take_name(request, &ret_place->name);
}

/* The verb has come to this; it was to make the name. */
static may_yield int reply_made(struct fuse_request *request, const struct client_place *place,
                                const struct wire_attr *attr, int result)
{
    if (result < 0)
        return result;
    fuse_note_name(request, place, attr);
    fuse_name_changed(request, request->node, place);
    return fuse_reply_entry(request, place->name, attr);
}

/* The same; it was to remove the name. */
static may_yield int reply_removed(struct fuse_request *request, const struct client_place *place,
                                   int result)
{
    result = fuse_change_ends(request, place, NULL, result);
    if (result < 0)
        return result;
    fuse_inode_removed(request, &(struct client_place){request->node, place->name});
    fuse_name_changed(request, request->node, place);
    return fuse_reply(request, NULL, 0);
}

static may_yield int look_up(struct fuse_request *request, struct client_place place,
                             struct fuse_finder *finder)
{
    struct client *client = request->front->client;
    struct wire_attr attr;
    int result;
    request->looked_up = fuse_hash_place(&place);
    /* The kernel asks for these two when it resolves a file handle (open_by_handle_at, NFS). */
    bool itself = slice_equal(place.name, slice_of(".", 1));
    bool parent = slice_equal(place.name, slice_of("..", 2));
    do {
        if (itself || (parent && place.dir == client_root(client)))
            result = client_getattr(client, &request->cred, place.dir, &attr);
        else
            result = fuse_lookup(request, &place, &attr);
    } while (result == 0 && !fuse_pins_found(finder, attr.ino));
    if (result == 0 && itself && attr.nlink == 0)
        result = -ESTALE; /* the kernel had let it go (N2 in meta/pins.c) */
    const bool asks_again = result == 0 && fuse_forget_old_acl(request, &attr);
    if (result == 0 && !itself && !parent && S_ISDIR(attr.mode)) {
        fuse_check_snapshots(request, &place);
        return fuse_reply_dir(request, &place, &attr);
    }
    if (result == 0 && !itself && !parent)
        result = fuse_check_moved(request, &place, &attr);
    else if (result == -ENOENT)
        fuse_note_absent(request, &place);
    if (result == -ENOENT)
        fuse_pins_absent(request->front, &place);
    if (result == 0)
        result = client_count_blocks(client, &attr);
    if (result == 0)
        fuse_await_drops(request->front, attr.ino);
    if (result == 0 && fuse_is_losing_name(request, &attr))
        fuse_forget_attr(request, attr.ino);
    if (result == 0)
        fuse_renew_size(request->front, &attr);
    if (result == 0 && fuse_tail_withholds(request->front, &attr))
        fuse_forget_attr(request, attr.ino); /* the kernel drops ours, and asks again */
    else if (result == 0 && !asks_again)
        (void)fuse_tell_size(request, &attr);
    return result < 0 ? result : fuse_reply_entry(request, place.name, &attr);
}

int fuse_op_lookup(struct fuse_request *request)
{
    struct client_place place;
    struct fuse_finder finder;
    int result = take_place(request, &place);
    if (result < 0)
        return result;
    struct fuse_visit *visit = fuse_visit_of(request, place.name);
    if (visit)
        return fuse_visit_lookup(request, visit);
    if (fuse_visit_names_lobby(request, place.name))
        return fuse_visit_reply_lobby(request);
    if (place.dir == request->front->lobby)
        return -ENOENT;
    fuse_pins_finds(request->front, &finder);
    result = look_up(request, place, &finder);
    list_remove(&finder.link);
    return result;
}

int fuse_op_readlink(struct fuse_request *request)
{
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    const struct file_time before =
        client_access_time(request->front->client, request->head.nodeid);
    int result = client_readlink(request->front->client, &request->cred, request->head.nodeid,
                                 target, &bytes);
    fuse_was_read(request, before);
    const struct fuse_inode *row = fuse_inode_find(request->front, request->node);
    if (result == 0 && row)
        fuse_link_note(request->front, &row->attr, slice_of(target, bytes));
    if (result == -ESTALE && fuse_inode_remains(request)) {
        bytes = fuse_link_target(request->front, request->node, target);
        result = bytes > 0 ? 0 : -ESTALE;
    }
    return result < 0 ? result : fuse_reply(request, target, bytes);
}

int fuse_op_symlink(struct fuse_request *request)
{
    struct client_place place;
    struct slice target;
    struct wire_attr attr;
    int result = take_new(request, 0, &place);
    if (result == 0)
        result = fuse_take_name(request, &target);
    if (result == 0)
        result = client_symlink(request->front->client, &request->cred, &place, target, &attr);
    if (result == 0)
        fuse_link_note(request->front, &attr, target);
    return reply_made(request, &place, &attr, result);
}

int fuse_op_mknod(struct fuse_request *request)
{
    struct fuse_mknod_in in;
    struct client_place place;
    struct wire_attr attr;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = take_new(request, in.umask, &place);
    if (result < 0)
        return result;
    fuse_owner_makes(request, in.mode);
    result = client_mknod(request->front->client, &request->cred, &place, in.mode, in.rdev, &attr);
    return reply_made(request, &place, &attr, result);
}

int fuse_op_mkdir(struct fuse_request *request)
{
    struct fuse_mkdir_in in;
    struct client_place place;
    struct wire_attr attr;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = take_new(request, in.umask, &place);
    if (result == 0)
        result = client_mknod(request->front->client, &request->cred, &place,
                              S_IFDIR | (in.mode & 07777), 0, &attr);
    return reply_made(request, &place, &attr, result);
}

static may_yield int ask_to_remove(struct fuse_request *request, const struct client_place *place,
                                   bool is_dir)
{
    struct client *client = request->front->client;
    return is_dir ? client_rmdir(client, &request->cred, place->dir, place->name)
                  : client_unlink(client, &request->cred, place->dir, place->name);
}

static may_yield int remove_name(struct fuse_request *request, const struct client_place *place,
                                 bool is_dir)
{
    fuse_owner_claim_names(request, place, NULL);
    int result = ask_to_remove(request, place, is_dir);
    if (fuse_owner_removes(request, result, place, NULL))
        result = ask_to_remove(request, place, is_dir);
    return fuse_owner_verdict(request, result);
}

int fuse_op_unlink(struct fuse_request *request)
{
    struct client_place place;
    int result = take_place(request, &place);
    if (result < 0)
        return result;
    const struct client_place here = {request->node, place.name};
    fuse_append_passed(request, &here);
    fuse_change_begins(request, &place, NULL);
    const struct fuse_losing losing = fuse_losing_begins(request, &here);
    result = remove_name(request, &place, false);
    fuse_losing_ends(request, losing, result);
    return reply_removed(request, &place, result);
}

int fuse_op_rmdir(struct fuse_request *request)
{
    struct client_place place;
    int result = take_place(request, &place);
    if (result < 0)
        return result;
    const struct fuse_victims victims =
        fuse_victims_at(request, &(struct client_place){request->node, place.name});
    fuse_change_begins(request, &place, NULL);
    fuse_victims_name(request, &victims);
    result = remove_name(request, &place, true);
    if (result == 0)
        fuse_victims_die(request->front, &victims);
    return reply_removed(request, &place, result);
}

/* What was moved here has a new time of change. It also brings the time for which its old name was
 * valid, and no recall reaches a name in a stand-in (D1 in inodes.c). */
static may_yield void arrived(struct fuse_request *request, uint64_t node,
                              const struct client_place *place)
{
    struct wire_attr attr = {
        .ino = fuse_ino_at(request->front, &(struct client_place){node, place->name})};
    if (attr.ino != 0 ||
        client_lookup(request->front->client, &request->cred, place->dir, place->name, &attr) == 0)
        fuse_changed(request, attr.ino);
    if (node != place->dir) /* the kernel does it after this request */
        fuse_notice_put(fuse_forget_name(request->front, node, place->name,
                                         request->front->expires ? FUSE_EXPIRE_ONLY : 0));
}

static may_yield int rename_to(struct fuse_request *request, uint64_t target, uint32_t flags)
{
    const uint64_t node = fuse_node_named(request->front, target);
    struct client_place from, to = {.dir = fuse_ino_of(request->front, target)};
    int result = take_place(request, &from);
    if (result == 0)
        result = fuse_take_name(request, &to.name);
    if (result < 0)
        return result;
    const struct client_place here = {request->node, from.name}, there = {node, to.name};
    fuse_append_passed(request, &here);
    fuse_append_passed(request, &there);
    const struct fuse_victims victims = fuse_victims_at(request, &there);
    fuse_change_begins(request, &from, &to);
    if (!(flags & META_RENAME_EXCHANGE))
        fuse_victims_name(request, &victims);
    const bool exchanges = flags & META_RENAME_EXCHANGE;
    const struct fuse_losing losing =
        exchanges ? (struct fuse_losing){0} : fuse_losing_begins(request, &there);
    struct fuse_ending *leaving = fuse_leaving_begins(request, &from, &to);
    struct fuse_ending *other = exchanges ? fuse_leaving_begins(request, &to, &from) : NULL;
    fuse_owner_claim_names(request, &from, &to);
    result = client_rename(request->front->client, &request->cred, &from, &to, flags);
    if (fuse_owner_removes(request, result, &from, &to))
        result = client_rename(request->front->client, &request->cred, &from, &to, flags);
    result = fuse_owner_verdict(request, result);
    fuse_ending_follows(leaving, result == 0);
    if (other)
        fuse_ending_follows(other, result == 0);
    fuse_losing_ends(request, losing, result);
    result = fuse_change_ends(request, &from, &to, result);
    if (result == -ERR_CROSSED && (flags & META_RENAME_NOREPLACE))
        fuse_expect_no_replace(request, &from);
    if (result < 0)
        return result;
    fuse_inode_removed(request, &there);
    uint64_t *noted = &request->front->threads->renamed[request->head.pid % FUSE_TRIES];
    if (*noted != request->head.unique) { /* else an earlier daemon has done this */
        if (!(flags & META_RENAME_EXCHANGE))
            fuse_victims_die(request->front, &victims);
        fuse_note_moved(request->front, &here, &there, flags & META_RENAME_EXCHANGE);
    }
    *noted = request->head.unique;
    fuse_sure_name_leads(request->front, &from, 0);
    fuse_sure_name_leads(request->front, &to, 0);
    fuse_name_changed(request, request->node, &from);
    fuse_name_changed(request, node, &to);
    arrived(request, node, &to);
    if (flags & META_RENAME_EXCHANGE)
        arrived(request, request->node, &from);
    return fuse_reply(request, NULL, 0);
}

int fuse_op_rename(struct fuse_request *request)
{
    struct fuse_rename_in in;
    int result = fuse_take(request, &in, sizeof in);
    return result < 0 ? result : rename_to(request, in.newdir, 0);
}

int fuse_op_rename2(struct fuse_request *request)
{
    struct fuse_rename2_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    static const uint32_t flags[][2] = {{RENAME_NOREPLACE, META_RENAME_NOREPLACE},
                                        {RENAME_EXCHANGE, META_RENAME_EXCHANGE},
                                        {RENAME_WHITEOUT, META_RENAME_WHITEOUT}};
    uint32_t known = 0, ours = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(flags); i++) {
        known |= flags[i][0];
        ours |= in.flags & flags[i][0] ? flags[i][1] : 0;
    }
    return in.flags & ~known ? -EINVAL : rename_to(request, in.newdir, ours);
}

static may_yield int make_link(struct fuse_request *request, uint64_t ino,
                               const struct client_place *place)
{
    struct wire_attr attr;
    const int result = client_link(request->front->client, &request->cred, ino, place, &attr);
    if (result < 0)
        return result;
    fuse_use_once(&attr);
    fuse_name_changed(request, request->node, place);
    if (!request->replied && fuse_tail_withholds(request->front, &attr)) /* T10 in tail.c */
        fuse_tail_secure(request, &attr, 0);
    if (!request->replied)
        fuse_note_size(request->front, &attr);
    return fuse_reply_entry(request, place->name, &attr);
}

int fuse_op_link(struct fuse_request *request)
{
    struct fuse_link_in in;
    struct client_place place;
    struct fuse_setter setter;
    int result = fuse_take(request, &in, sizeof in);
    if (result == 0)
        result = take_place(request, &place);
    if (result < 0)
        return result;
    fuse_latch_passed(request, in.oldnodeid);
    if (!fuse_owner_may_link(request, in.oldnodeid))
        return -EPERM;
    fuse_setter_begins(request->front, &setter, in.oldnodeid);
    result = make_link(request, in.oldnodeid, &place);
    fuse_setter_ends(&setter);
    return result;
}
