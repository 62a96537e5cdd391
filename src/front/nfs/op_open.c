/* SPDX-License-Identifier: MIT */
/* Opens. An owner has one state for a file, with a file of the gateway for reading and one for
 * writing. An open of 4.0 needs no confirmation: an owner stays long enough (S4 in state.c). */
#include <sys/stat.h>

#include "front/nfs/delegation.h"
#include "front/nfs/roster.h"
#include "front/nfs/v4.h"

enum {
    BOTH = NFS_READS | NFS_WRITES,
    WANTS_NO_DELEGATION = 0x400,
    WANTS = 0x3ff00,
    WANTS_KIND = 0xff00
};
enum { RESULT_POSIX_LOCKS = 4 };

struct opening {
    const struct open4 *args;
    struct v4_client *client;
    struct v4_owner *owner;
    uint32_t access;
    struct nfs_file *file; /* if it was made */
    bool is_new;           /* made by this open, or by one whose reply was lost */
    bool truncates;
    struct open4_res res;
};

static bool is_claim(const struct opening *open, enum claim_kind4 kind)
{
    return open->args->claim.kind == kind;
}

/* R2 in roster.c */
static int check_grace(struct nfs_call *call, const struct opening *open)
{
    const struct v4_client *client = open->client;
    if (is_claim(open, CLAIM4_PREVIOUS))
        return v4_client_may_reclaim(client) ? 0 : V4_NO_GRACE;
    if ((client->has_sessions && !client->reclaimed) || roster_awaits_denier(call->gateway) ||
        (open->args->deny && roster_awaited(call->gateway) > 0))
        return V4_GRACE;
    return 0;
}

static may_yield int create(struct nfs_call *call, struct opening *open, struct slice name,
                            struct wire_attr *ret_attr)
{
    const struct create_how4 *how = open->args->create;
    const struct exclusive4 *exclusive = &how->create_how4_u.exclusive;
    struct nfs_making making = {.name = name,
                                .type = S_IFREG,
                                .may_exist = how->mode == CREATE4_UNCHECKED,
                                .exclusive = how->mode >= CREATE4_EXCLUSIVE,
                                .wants_file = true};
    struct v4_setting setting = {0};
    int result = 0;
    if (how->mode == CREATE4_EXCLUSIVE_1 && call->compound->head.minor == 0)
        return V4_BADXDR;
    if (how->mode != CREATE4_EXCLUSIVE)
        result = v4_setting_in(
            call, making.exclusive ? &exclusive->attrs : &how->create_how4_u.attrs, &setting);
    if (making.exclusive)
        making.verifier = exclusive->verifier; /* it stands first in both kinds */
    if (result == 0 && making.exclusive &&
        (bits_have(&setting.which, A4_SET_ATIME) || bits_have(&setting.which, A4_SET_MTIME)))
        result = -EINVAL;
    if (result == 0)
        result = v4_make(call, &setting, &making, &open->res.set);
    open->file = making.file;
    open->is_new = !making.existed;
    open->truncates =
        making.existed && (setting.set.valid & META_SET_SIZE) && setting.set.size == 0;
    *ret_attr = making.attr;
    return result;
}

static may_yield int find_by_name(struct nfs_call *call, struct opening *open, struct slice name,
                                  struct wire_attr *ret_attr)
{
    struct nfs_node *dir = &call->compound->current.node;
    struct nfs_change change = {0};
    int result = v4_check_name(name);
    if (result == 0 && !dir->export)
        result = open->args->create ? -EROFS : export_named(call, name) ? -EISDIR : -ENOENT;
    if (result == 0)
        result = change_begin(call, dir, &change);
    if (result != 0)
        return result == -ENOTDIR && S_ISLNK(change.before.mode) ? V4_SYMLINK : result;
    result = open->args->create ? create(call, open, name, ret_attr)
                                : nfs_node_lookup(call, dir, name, ret_attr);
    change.after = change.before;
    change.atomic = !open->args->create;
    if (result == 0 && open->args->create)
        change_end(call, dir, &change);
    change.atomic &= open->file || !open->args->create;
    open->res.change = v4_change_out(&change);
    return result;
}

/* The file becomes the current node. */
static may_yield int find(struct nfs_call *call, struct opening *open)
{
    const struct claim4 *claim = &open->args->claim;
    struct v4_place *current = &call->compound->current;
    const bool by_name = is_claim(open, CLAIM4_NAME) || is_claim(open, CLAIM4_DELEGATED_NAME);
    struct wire_attr attr = {0};
    struct v4_state *delegation;
    if (is_claim(open, CLAIM4_FORMER_NAME) || is_claim(open, CLAIM4_FORMER_HANDLE))
        return V4_NOTSUPP;
    if (claim->kind >= CLAIM4_HANDLE && call->compound->head.minor == 0)
        return V4_BADXDR;
    if (open->args->create && !is_claim(open, CLAIM4_NAME))
        return -EINVAL;
    int result = !by_name
                     ? v4_getattr(call, &current->node, &attr)
                     : find_by_name(call, open,
                                    is_claim(open, CLAIM4_NAME) ? claim->claim4_u.name
                                                                : claim->claim4_u.delegated.name,
                                    &attr);
    if (result == 0)
        result = v4_check_regular(call, &attr);
    if (result != 0)
        return result == -EINVAL && by_name && attr.mode ? V4_SYMLINK : result;
    *current = (struct v4_place){true, {current->node.export, attr.ino}, {0}};
    if (is_claim(open, CLAIM4_DELEGATED_NAME) || is_claim(open, CLAIM4_DELEGATED_HANDLE))
        result = v4_state_at(call, current, &claim->claim4_u.stateid, V4_DELEGATION, &delegation);
    return result;
}

static bool is_denied(struct nfs_call *call, const struct opening *open)
{
    const struct nfs_node *node = &call->compound->current.node;
    const struct v4_state *own = state_of(open->client, node, V4_OPEN, open->owner);
    const struct nfs_share wanted = {
        .ino = node->ino, .access = open->access, .deny = open->args->deny, .binds = true};
    return share_is_denied(call->gateway, &wanted, own ? &own->share : NULL);
}

/* Linux opens by a handle that it has kept, and looks the name up anew only after ESTALE. The file
 * may have lost its name and still live, in the trash or because others have it open. */
static bool is_replaced(struct nfs_call *call, const struct opening *open)
{
    struct wire_attr attr;
    client_file_attr(open->file->open, &attr);
    return attr.nlink == 0 && !state_of(open->client, &call->compound->current.node, V4_OPEN, NULL);
}

/* An open that a client had before stays, whatever its owner has done to the mode since. */
static may_yield int open_file(struct nfs_call *call, struct opening *open)
{
    const struct nfs_node *node = &call->compound->current.node;
    const bool had = !is_claim(open, CLAIM4_NAME) && !is_claim(open, CLAIM4_HANDLE);
    const int denied = is_claim(open, CLAIM4_PREVIOUS) ? V4_RECLAIM_CONFLICT : V4_SHARE_DENIED;
    struct wire_attr attr;
    int result = is_denied(call, open) ? denied : 0;
    if (result == 0 && open->truncates && !(open->access & NFS_WRITES))
        result = -EINVAL;
    if (result == 0 && (open->args->deny & NFS_READS))
        result = delegations_break(call->gateway, node->ino);
    if (result == 0 && !open->file)
        result = nfs_file_open(call, node, open->access, had || open->is_new, &open->file);
    if (result == 0 && !had && !open->is_new && is_replaced(call, open))
        result = -ESTALE;
    if (result == 0 && open->truncates) {
        result = nfs_node_setattr(call, node, open->file,
                                  &(struct client_setattr){.valid = META_SET_SIZE}, &attr);
        bits_add(&open->res.set, A4_SIZE);
    }
    if (result == -ESTALE && is_claim(open, CLAIM4_NAME))
        return V4_DELAY; /* the file has gone since the lookup, and its name may have another one */
    return result == 0 && is_denied(call, open) ? denied : result;
}

static int add_state(struct nfs_call *call, struct opening *open)
{
    const struct nfs_node *node = &call->compound->current.node;
    struct v4_state *state = state_of(open->client, node, V4_OPEN, open->owner);
    if (state)
        state_advance(state);
    state = state ? state_get(state) : state_new(open->client, V4_OPEN, node, open->owner);
    if (!state)
        return V4_DELAY;
    v4_hold(call, state);
    if ((open->access & NFS_READS) && !state->file)
        state->file = nfs_file_get(open->file);
    if ((open->access & NFS_WRITES) && !state->writer)
        state->writer = nfs_file_get(open->file);
    if (!(open->access & NFS_WRITES))
        nfs_file_end_writing(open->file); /* a new file is open for both */
    state->share.access |= open->access;
    state->share.deny |= open->args->deny;
    call->compound->current.stateid = open->res.stateid = state->id;
    return 0;
}

static may_yield void put_results(struct nfs_call *call, struct opening *open)
{
    const bool is_plain = is_claim(open, CLAIM4_NAME) || is_claim(open, CLAIM4_HANDLE);
    const bool wants = (open->args->access & WANTS_KIND) < WANTS_NO_DELEGATION;
    const struct v4_state *granted = is_plain && wants && open->access == NFS_READS && !open->is_new
                                         ? delegation_grant(call, open->client)
                                         : NULL;
    struct delegation4 delegation = {0};
    if (granted) {
        delegation.stateid = granted->id;
        open->res.delegation = &delegation;
    }
    open->res.flags = RESULT_POSIX_LOCKS;
    call_put(call, open4_res, &open->res);
    open->res.delegation = NULL;
}

int v4_op_open(struct nfs_call *call, const void *in)
{
    const struct open4 *args = in;
    const uint32_t known = BOTH | (call->compound->head.minor > 0 ? WANTS : 0);
    struct opening open = {.args = args, .access = args->access & BOTH};
    int result = v4_client_of(call, args->owner.client, &open.client);
    if (result != 0)
        return result;
    open.owner = owner_take(open.client, args->owner.name, V4_OPEN, true);
    if (!open.owner)
        return call->compound->head.minor == 0 ? V4_RESOURCE : V4_DELAY;
    result = v4_take_turn(call, open.owner, args->seqid);
    if (result == 0 && (open.access == 0 || (args->access & ~known) || args->deny > BOTH))
        result = -EINVAL;
    if (result == 0)
        result = check_grace(call, &open);
    if (result == 0 && args->deny) { /* before a file is made: the client repeats after V4_DELAY */
        open.client->denies = true;
        result = v4_client_enter(open.client);
    }
    if (result == 0)
        result = find(call, &open);
    if (result == 0)
        result = open_file(call, &open);
    if (result == 0)
        result = add_state(call, &open);
    if (result == 0)
        put_results(call, &open);
    nfs_file_put(open.file);
    owner_put(open.owner);
    return result;
}

int v4_op_open_confirm(struct nfs_call *call, const void *in)
{
    const struct confirm4 *args = in;
    struct v4_state *state;
    const int result = v4_state_turn(call, &args->stateid, args->seqid, V4_OPEN, &state);
    return result != 0 ? result : V4_BAD_STATEID; /* it is confirmed already */
}

int v4_op_downgrade(struct nfs_call *call, const void *in)
{
    const struct downgrade4 *args = in;
    const uint32_t access = args->access & ~(uint32_t)WANTS;
    struct v4_state *state;
    const int result = v4_state_turn(call, &args->stateid, args->seqid, V4_OPEN, &state);
    if (result != 0)
        return result;
    if (access == 0 || (access & ~state->share.access) || (args->deny & ~state->share.deny))
        return -EINVAL;
    if (access == NFS_READS) { /* the reader's file, or a lock's, may be open for both */
        nfs_file_end_writing(state->file);
        nfs_file_end_writing(state->writer);
    }
    struct nfs_file **unused = access == NFS_READS ? &state->writer : &state->file;
    if (access != BOTH) {
        nfs_file_put(*unused);
        *unused = NULL;
    }
    state->share.access = access;
    state->share.deny = args->deny;
    state_advance(state);
    v4_put_stateid(call, state);
    return 0;
}

/* 4.0: the owner whose last call was this one. Its state has gone, but its results name it. */
static struct v4_owner *has_closed(struct nfs_call *call, const struct close4 *args)
{
    const struct stateid4 *id = &args->stateid;
    struct v4_client *client =
        v4_client_find(call->gateway, (uint64_t)id->gateway << 32 | id->number >> 32);
    struct v4_owner *owner;
    if (!client || client->has_sessions)
        return NULL;
    list_for_each (owner, &client->owners, link) {
        struct stateid4 closed = {0};
        XDR xdr;
        if (owner->last.op != call->compound->op || owner->seqid != args->seqid)
            continue;
        xdr_read(&xdr, slice_of(owner->last_results, owner->last_bytes));
        if (xdr_stateid4(&xdr, &closed) && closed.number == id->number)
            return owner;
    }
    return NULL;
}

int v4_op_close(struct nfs_call *call, const void *in)
{
    const struct close4 *args = in;
    struct v4_state *state, *layout;
    const int result = v4_state_turn(call, &args->stateid, args->seqid, V4_OPEN, &state);
    const bool is_gone = result == V4_BAD_STATEID && call->compound->head.minor == 0;
    const struct v4_owner *closer = is_gone ? has_closed(call, args) : NULL;
    if (closer) { /* RFC 7530, 9.10.1 */
        call_put(call, encoded,
                 &(struct encoded){slice_of(closer->last_results, closer->last_bytes)});
        return 0;
    }
    if (result != 0)
        return result;
    state_end(state);
    if (!state_of(state->client, &state->node, V4_OPEN | V4_DELEGATION, NULL) &&
        (layout = state_of(state->client, &state->node, V4_LAYOUT, NULL)))
        state_end(layout); /* it was granted until the last close */
    state_advance(state);
    if (call->compound->head.minor > 0)
        state->id = (struct stateid4){.seqid = UINT32_MAX}; /* no valid one: RFC 8881, 8.2.3 */
    v4_put_stateid(call, state);
    return 0;
}
