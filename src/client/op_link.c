/* SPDX-License-Identifier: MIT */
#include "client/client_internal.h"

static may_yield int call_to_remove(struct client *client, const struct client_cred *cred,
                                    struct meta_call *meta)
{
    meta->req.flags |= client_owner_flag(cred);
    const int result = meta_call_plain(client, cred, meta);
    const struct wire_attr *attr = &meta->rep.attr;
    if (result < 0 || !cred || !cred->remains)
        return result;
    if (attr_plausible(attr)) {
        *cred->remains = *attr;
        client_show(client, cred->remains);
    } else if (attr->ino != 0 && attr->nlink > 0) {
        *cred->remains = (struct wire_attr){.ino = attr->ino, .nlink = attr->nlink};
    }
    return result;
}

/* This call changes link counts and times of inodes, so remembered ones are old. */
static may_yield int call_and_note(struct client *client, const struct client_cred *cred,
                                   struct meta_call *meta)
{
    client_closed_send(client, meta->req.ino);
    if (meta->req.ino2)
        client_closed_send(client, meta->req.ino2);
    int result = call_to_remove(client, cred, meta);
    known_links_changed(client);
    return result;
}

int client_link(struct client *client, const struct client_cred *cred, uint64_t ino,
                const struct client_place *place, struct wire_attr *ret_attr)
{
    int result = name_check(place->name);
    if (result < 0)
        return result;
    struct meta_call meta = {
        .type = RPC_LINK,
        .req = {.ino = place->dir, .ino2 = ino},
        .name = place->name,
    };
    result = meta_call_attr(client, cred, &meta, ret_attr);
    known_links_changed(client);
    return result;
}

int client_unlink(struct client *client, const struct client_cred *cred, uint64_t dir,
                  struct slice name)
{
    int result = name_check(name);
    if (result < 0)
        return result;
    struct meta_call meta = {.type = RPC_UNLINK, .req.ino = dir, .name = name};
    return call_and_note(client, cred, &meta);
}

int client_rmdir(struct client *client, const struct client_cred *cred, uint64_t dir,
                 struct slice name)
{
    int result = name_check(name);
    if (result < 0)
        return result;
    struct meta_call meta = {
        .type = RPC_RMDIR, .req = {.ino = dir, .change = cred->victim}, .name = name};
    result = call_to_remove(client, cred, &meta);
    known_forget_other_dirs(client, dir);
    return result;
}

int client_rename(struct client *client, const struct client_cred *cred,
                  const struct client_place *from, const struct client_place *to, uint32_t flags)
{
    int result = name_check(from->name);
    if (result == 0)
        result = name_check(to->name);
    if (flags & ~(META_RENAME_NOREPLACE | META_RENAME_EXCHANGE | META_RENAME_WHITEOUT))
        result = -EINVAL;
    if (result < 0)
        return result;
    struct meta_call meta = {
        .type = RPC_RENAME,
        .req = {.ino = from->dir, .ino2 = to->dir, .flags = flags, .change = cred->victim},
        .name = from->name,
        .name2 = to->name,
    };
    result = call_and_note(client, cred, &meta);
    known_forget_other_dirs(client, from->dir);
    return result;
}
