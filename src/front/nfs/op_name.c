/* SPDX-License-Identifier: MIT */
/* Handles and names in NFS 4. The root is a directory of ours, with the exports that the caller's
 * address may use. Any proof of who he is will do there. */
#include <sys/stat.h>

#include "front/nfs/v4.h"

enum { OP_SECINFO = 33, OP_SECINFO_NO_NAME = 52, SECINFO_PARENT = 1, LIST_END_BYTES = 8 };
enum { SPARE_BYTES = 64 }; /* of a reply, for what follows a listing */
enum { ACCESS_OF_ALL = 63, ACCESS_WITH_XATTRS = 511 };

static void go_to(struct nfs_call *call, struct nfs_node node)
{
    call->compound->current = (struct v4_place){.is_set = true, .node = node};
}

/* ---- handles --------------------------------------------------------------------------------- */

/* Who is about to ask what the export wants may come with any proof. */
static int enter(struct nfs_call *call, struct nfs_node node)
{
    const struct slice rest = call_rest(call);
    const uint32_t next = rest.bytes >= 4 ? be32_load(rest.data) : 0;
    int result = node.export ? export_admit(call, node.export) : 0;
    if (result == -EKEYREJECTED && (next == OP_SECINFO || next == OP_SECINFO_NO_NAME))
        result = 0;
    if (result == 0)
        go_to(call, node);
    return result;
}

int v4_op_putrootfh(struct nfs_call *call, const void *in)
{
    return exports_know(call) ? enter(call, (struct nfs_node){0}) : -EACCES;
}

int v4_op_putfh(struct nfs_call *call, const void *in)
{
    struct nfs_node node;
    const int result = handle_take(call, *(const struct slice *)in, &node);
    return result < 0 ? result : node.export ? enter(call, node) : v4_op_putrootfh(call, NULL);
}

int v4_op_getfh(struct nfs_call *call, const void *in)
{
    struct nfs_handle room;
    call_put_bytes(call, handle_make(&call->compound->current.node, &room));
    return 0;
}

int v4_op_savefh(struct nfs_call *call, const void *in)
{
    call->compound->saved = call->compound->current;
    return 0;
}

int v4_op_restorefh(struct nfs_call *call, const void *in)
{
    if (!call->compound->saved.is_set)
        return call->compound->head.minor == 0 ? V4_RESTOREFH : V4_NOFILEHANDLE;
    call->compound->current = call->compound->saved;
    return 0;
}

/* ---- looking --------------------------------------------------------------------------------- */

static may_yield int look_up(struct nfs_call *call, struct slice name, struct nfs_node *ret_node)
{
    const struct nfs_node *dir = &call->compound->current.node;
    struct wire_attr attr = {0};
    if (!dir->export) {
        struct nfs_export *export = export_named(call, name);
        *ret_node = export ? export_root(export) : (struct nfs_node){0};
        return export ? 0 : -ENOENT;
    }
    const int result = nfs_node_lookup(call, dir, name, &attr);
    *ret_node = (struct nfs_node){dir->export, attr.ino};
    return result == -ENOTDIR && nfs_node_getattr(call, dir, &attr) == 0 && S_ISLNK(attr.mode)
               ? V4_SYMLINK
               : result;
}

int v4_op_lookup(struct nfs_call *call, const void *in)
{
    const struct slice *name = in;
    struct nfs_node node;
    int result = v4_check_name(*name);
    if (result == 0)
        result = look_up(call, *name, &node);
    return result != 0 ? result : enter(call, node);
}

static bool is_export_root(const struct nfs_node *node)
{
    return node->export && node->ino == export_root(node->export).ino;
}

int v4_op_lookupp(struct nfs_call *call, const void *in)
{
    const struct nfs_node *dir = &call->compound->current.node;
    struct nfs_node node = {0};
    const int result = !dir->export          ? -ENOENT
                       : is_export_root(dir) ? 0
                                             : look_up(call, slice_of_text(".."), &node);
    return result != 0 ? result : enter(call, node);
}

static int put_flavors(struct nfs_call *call, const struct nfs_export *export)
{
    static const uint8_t krb5[] = {0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02};
    uint32_t flavors[EXPORT_FLAVORS_MAX] = {ONC_SYS, FLAVOR_KRB5 + 2, FLAVOR_KRB5 + 1, FLAVOR_KRB5};
    const uint32_t count = export                    ? export_flavors(export, flavors)
                           : call->gateway->kerberos ? EXPORT_FLAVORS_MAX
                                                     : 1;
    call_put_u32(call, count);
    for (uint32_t i = 0; i < count; i++) {
        call_put_u32(call, flavors[i] == ONC_SYS ? ONC_SYS : ONC_GSS);
        if (flavors[i] != ONC_SYS)
            call_put(call, secinfo_gss4,
                     &(struct secinfo_gss4){slice_of(krb5, sizeof krb5), 0,
                                            SEC_PLAIN + flavors[i] - FLAVOR_KRB5});
    }
    if (call->compound->head.minor > 0)
        call->compound->current.is_set = false;
    return 0;
}

/* Who is not admitted does not learn whether the name exists. */
int v4_op_secinfo(struct nfs_call *call, const void *in)
{
    const struct slice *name = in;
    struct nfs_node node = call->compound->current.node;
    int result = v4_check_name(*name);
    if (result == 0 && (!node.export || export_admit(call, node.export) == 0))
        result = look_up(call, *name, &node);
    return result != 0 ? result : put_flavors(call, node.export);
}

int v4_op_secinfo_no_name(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    const uint32_t style = *(const uint32_t *)in;
    if (style > SECINFO_PARENT || (style == SECINFO_PARENT && !node->export))
        return style > SECINFO_PARENT ? -EINVAL : -ENOENT;
    return put_flavors(call, style == SECINFO_PARENT && is_export_root(node) ? NULL : node->export);
}

int v4_op_access(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    const uint32_t known = call->compound->head.minor < 2 ? ACCESS_OF_ALL : ACCESS_WITH_XATTRS;
    struct access4_res res = {*(const uint32_t *)in & known, ACCESS_READ | ACCESS_LOOKUP};
    struct wire_attr attr;
    int result = node->export ? nfs_node_getattr(call, node, &attr) : 0;
    if (result == 0 && node->export)
        result = nfs_node_access(call, node, &attr, &res.access);
    res.access &= res.supported;
    call_put(call, access4_res, &res);
    return result;
}

int v4_op_readlink(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes = 0;
    const int result =
        client_readlink(node->export->client, &call->cred, node->ino, target, &bytes);
    call_put_bytes(call, slice_of(target, bytes));
    return result == -EINVAL && call->compound->head.minor > 0 ? V4_WRONG_TYPE : result;
}

/* ---- listings -------------------------------------------------------------------------------- */

/* context: the attributes that are wanted. */
static may_yield int put_entry(struct nfs_call *call, const struct nfs_listing *listing,
                               const struct nfs_node *node, const struct client_dirent *entry)
{
    struct wire_attr attr = entry->attr;
    attr.ino = entry->ino;
    attr.mode = listing->wants_attr ? attr.mode : entry->mode;
    call_put(call, entry4, &(struct entry4){true, entry->cookie, entry->name});
    return v4_put_attrs(call, node, &attr, listing->context);
}

/* Those that an entry has without its inode. */
static struct bits of_names(const struct bits *wanted)
{
    struct bits plain = {0};
    bits_add(&plain, A4_TYPE);
    bits_add(&plain, A4_READ_ERROR);
    bits_add(&plain, A4_FILEID);
    bits_add(&plain, A4_MOUNTED_ON);
    for (uint32_t i = 0; i < ARRAY_COUNT(plain.words); i++)
        plain.words[i] &= wanted->words[i];
    return plain;
}

static bool wants_more(const struct bits *wanted)
{
    const struct bits plain = of_names(wanted);
    return memcmp(plain.words, wanted->words, sizeof plain.words) != 0;
}

/* A cookie is the place of an export in the list, from which none ever goes. */
static may_yield int list_exports(struct nfs_call *call, struct nfs_listing *listing)
{
    const struct bits *wanted = listing->context;
    const struct bits plain = of_names(wanted);
    struct nfs_export *export;
    uint64_t cookie = NFS_COOKIE_DOTS;
    int result = 0;
    exports_refresh(call->gateway);
    list_for_each_held (export, &call->gateway->exports, link) {
        char name[MAP_NAME_BYTES];
        if (++cookie <= listing->cookie || result != 0 || listing->full ||
            !export_is_for(call, export))
            continue;
        const struct nfs_node node = export_root(export);
        struct client_dirent entry = {.ino = node.ino, .cookie = cookie, .mode = S_IFDIR};
        memcpy(name, export_key(export)->name, sizeof name);
        entry.name = slice_of(name, strnlen(name, sizeof name));
        listing->wants_attr =
            export_admit(call, export) == 0 && nfs_node_getattr(call, &node, &entry.attr) == 0;
        listing->context = listing->wants_attr ? wanted : &plain;
        result = listing_put(call, listing, &node, &entry);
    }
    listing->context = wanted;
    return result;
}

int v4_op_readdir(struct nfs_call *call, const void *in)
{
    const struct readdir4 *args = in;
    const struct nfs_node *dir = &call->compound->current.node;
    const struct bits plain = of_names(&args->attrs);
    const uint32_t at = call_tell(call);
    struct nfs_listing listing = {
        .cookie = args->cookie, .put = put_entry, .context = &args->attrs};
    struct wire_attr attr;
    uint32_t access = 0;
    if (args->cookie > 0 && args->cookie <= NFS_COOKIE_DOTS)
        return V4_BAD_COOKIE;
    int result = v4_check_readable(&args->attrs);
    if (result == 0 && dir->export && wants_more(&args->attrs) &&
        (result = nfs_node_getattr(call, dir, &attr)) == 0)
        result = nfs_node_access(call, dir, &attr, &access);
    if (result != 0)
        return result;
    listing.wants_attr = access & ACCESS_LOOKUP; /* else a handle would open the way */
    if (dir->export && !listing.wants_attr)
        listing.context = &plain;
    const uint32_t bytes = MIN(args->bytes, (uint32_t)NFS_IO_MAX);
    listing.end_at =
        MIN(at + bytes, call->compound->reply_bytes_max - SPARE_BYTES) - LIST_END_BYTES;
    call_put_u64(call, 0); /* cookies stay good */
    result = dir->export ? nfs_node_list(call, dir, &listing) : list_exports(call, &listing);
    if (result == 0 && listing.count == 0 && (listing.full || call_tell(call) > listing.end_at)) {
        call_rewind(call, at);
        return V4_TOOSMALL;
    }
    call_put_u32(call, false);
    call_put_u32(call, !listing.full);
    return result;
}

/* ---- changes --------------------------------------------------------------------------------- */

static may_yield int begin(struct nfs_call *call, const struct nfs_node *dir, struct slice name,
                           struct nfs_change *change)
{
    const int result = change_begin(call, dir, change);
    return result != 0 ? result : v4_check_name(name);
}

static may_yield struct change4 end(struct nfs_call *call, const struct nfs_node *dir,
                                    struct nfs_change *change)
{
    change_end(call, dir, change);
    return v4_change_out(change);
}

int v4_op_create(struct nfs_call *call, const void *in)
{
    const struct create4 *args = in;
    const struct nfs_node dir = call->compound->current.node;
    struct nfs_making making = {.name = args->name, .type = nfs_type_mode(args->kind.type)};
    struct create4_res res = {0};
    struct v4_setting setting;
    struct nfs_change change;
    if (making.type == 0 || making.type == S_IFREG)
        return V4_BADTYPE;
    if (making.type == S_IFLNK)
        making.target = args->kind.kind4_u.target;
    if (making.type == S_IFLNK && making.target.bytes == 0)
        return -EINVAL;
    if (making.type == S_IFBLK || making.type == S_IFCHR) {
        making.major = args->kind.kind4_u.device.first;
        making.minor = args->kind.kind4_u.device.second;
    }
    int result = begin(call, &dir, args->name, &change);
    if (result == 0)
        result = v4_setting_in(call, &args->attrs, &setting);
    if (result == 0)
        result = v4_make(call, &setting, &making, &res.set);
    if (result != 0)
        return result;
    res.change = end(call, &dir, &change);
    go_to(call, (struct nfs_node){dir.export, making.attr.ino});
    call_put(call, create4_res, &res);
    return 0;
}

int v4_op_remove(struct nfs_call *call, const void *in)
{
    const struct slice *name = in;
    const struct nfs_node *dir = &call->compound->current.node;
    struct nfs_change change;
    int result = begin(call, dir, *name, &change);
    if (result == 0)
        result = nfs_node_remove(call, dir, *name, 0);
    if (result != 0)
        return result;
    struct change4 res = end(call, dir, &change);
    call_put(call, change4, &res);
    return 0;
}

int v4_op_rename(struct nfs_call *call, const void *in)
{
    const struct rename4 *args = in;
    const struct nfs_node *from = &call->compound->saved.node, *to = &call->compound->current.node;
    struct nfs_change from_change, to_change;
    int result = begin(call, from, args->from, &from_change);
    if (result == 0)
        result = begin(call, to, args->to, &to_change);
    if (result == 0)
        result = nfs_node_rename(call, from, args->from, to, args->to);
    if (result != 0)
        return result;
    struct rename4_res res = {.from = end(call, from, &from_change)};
    res.to = end(call, to, &to_change);
    call_put(call, rename4_res, &res);
    return 0;
}

int v4_op_link(struct nfs_call *call, const void *in)
{
    const struct slice *name = in;
    const struct nfs_node *node = &call->compound->saved.node, *dir = &call->compound->current.node;
    struct nfs_change change;
    struct wire_attr attr;
    int result = begin(call, dir, *name, &change);
    if (result == 0)
        result = nfs_node_link(call, node, dir, *name, &attr);
    if (result == -EPERM && nfs_node_getattr(call, node, &attr) == 0 && S_ISDIR(attr.mode))
        result = -EISDIR;
    if (result != 0)
        return result;
    struct change4 res = end(call, dir, &change);
    call_put(call, change4, &res);
    return 0;
}
