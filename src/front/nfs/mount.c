/* SPDX-License-Identifier: MIT */
/* MOUNT version 3 (RFC 1813, appendix I). The gateway keeps no list of who has mounted. */
#include <stdio.h>
#include <sys/stat.h>

#include "front/nfs/nfs3.h"
#include "front/nfs/node.h"

enum { MOUNT_MNT = 1, MOUNT_DUMP = 2, MOUNT_UMNT = 3, MOUNT_UMNTALL = 4, MOUNT_EXPORT = 5 };
enum { PATH_BYTES_MAX = 1024 };

/* Take the next name off a path. Empty: there is none. */
static struct slice next_name(struct slice *path)
{
    const char *at = path->data, *end = at + path->bytes;
    while (at < end && *at == '/')
        at++;
    const char *begin = at;
    while (at < end && *at != '/')
        at++;
    *path = slice_of(at, end - at);
    return slice_of(begin, at - begin);
}

/* The root is told to whoever has the address: a machine has no ticket when it mounts. What lies
 * below is looked up for the caller. */
static may_yield int walk(struct nfs_call *call, struct slice path, struct nfs_node *ret_node)
{
    if (path.bytes > PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    struct nfs_export *export = export_named(call, next_name(&path));
    if (!export)
        return exports_know(call) ? -ENOENT : -EACCES;
    int result = export_admit(call, export);
    struct slice name = next_name(&path);
    if (result == -EKEYREJECTED && name.bytes == 0)
        result = 0;
    for (*ret_node = export_root(export); result == 0 && name.bytes > 0; name = next_name(&path)) {
        struct wire_attr attr = {0};
        result = nfs_node_lookup(call, ret_node, name, &attr);
        if (result == 0 && !S_ISDIR(attr.mode))
            result = -ENOTDIR;
        ret_node->ino = attr.ino;
    }
    return result;
}

static may_yield int mount_path(struct nfs_call *call)
{
    uint32_t flavors[EXPORT_FLAVORS_MAX];
    struct slice path;
    struct nfs_node node = {0};
    struct nfs_handle handle;
    if (!xdr_slice(&call->in, &path))
        return ONC_GARBAGE;
    const int result = walk(call, path, &node);
    call_put_u32(call, nfs_status(result));
    if (result == 0)
        call_put(call, mount3_res,
                 &(struct mount3_res){handle_make(&node, &handle),
                                      {export_flavors(node.export, flavors), flavors}});
    return ONC_SUCCESS;
}

static void put_net(struct nfs_call *call, const struct map_net *net)
{
    char ip[NET_ADDR_TEXT_MAX], text[NET_ADDR_TEXT_MAX + 16];
    struct net_addr addr = {0};
    memcpy(addr.ip, net->ip, sizeof addr.ip);
    (void)ip_print(&addr, ip); /* it is in ip */
    snprintf(text, sizeof text, "%s/%u", ip, net->prefix - (stream_addr_is_ipv4(&addr) ? 96 : 0));
    call_put(call, mount_name3, &(struct mount_name3){true, slice_of_text(text)});
}

/* Those that the caller's address may use. */
static may_yield void list_exports(struct nfs_call *call)
{
    const struct nfs_export *export;
    exports_refresh(call->gateway);
    list_for_each (export, &call->gateway->exports, link) {
        char path[MAP_NAME_BYTES + 1];
        if (!export_is_for(call, export))
            continue;
        const struct map_key *key = export_key(export);
        snprintf(path, sizeof path, "/%s", key->name);
        call_put(call, mount_name3, &(struct mount_name3){true, slice_of_text(path)});
        for (uint32_t i = 0; i < key->export.net_count; i++)
            put_net(call, &key->export.nets[i]);
        call_put_u32(call, false);
    }
    call_put_u32(call, false);
}

int mountd_serve(struct nfs_call *call)
{
    switch (call->head.procedure) {
    case MOUNT_MNT:
        return mount_path(call);
    case MOUNT_DUMP:
        call_put_u32(call, false);
        return ONC_SUCCESS;
    case MOUNT_EXPORT: /* by UDP it would amplify a flood */
        if (!call->link)
            return ONC_NO_PROCEDURE;
        list_exports(call);
        return ONC_SUCCESS;
    case MOUNT_UMNT:
    case MOUNT_UMNTALL:
        return ONC_SUCCESS;
    default:
        return ONC_NO_PROCEDURE;
    }
}
