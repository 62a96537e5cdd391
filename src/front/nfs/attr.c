/* SPDX-License-Identifier: MIT */
/* Attributes of NFS 4 (RFC 8881, 5). Owners are numbers. A security label is the extended attribute
 * security.selinux, in exports that ask for it. */
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "base/hash.h"
#include "front/nfs/delegation.h"
#include "front/nfs/v4.h"

#define LABEL_NAME "security.selinux"
enum { LABEL_BYTES_MAX = META_LABEL_MAX - sizeof LABEL_NAME, CLONE_BLOCK = 4096 };
enum { ACL_ALLOWS_AND_DENIES = 3, CHANGE_UNDEFINED = 4 };

enum { READS = 1, SETS = 2, SPACE = 4 /* needs the figures of df */, OF_EXPORTS = 8 };
static const struct row {
    uint8_t flags;
    uint8_t minor;
    bool is_fixed; /* then it is this word: */
    uint32_t word;
} rows[BITS_COUNT] = {
    [A4_SUPPORTED] = {.flags = READS},
    [A4_TYPE] = {.flags = READS},
    [A4_EXPIRE_TYPE] = {.flags = READS, .is_fixed = true, .word = 0},
    [A4_CHANGE] = {.flags = READS},
    [A4_SIZE] = {.flags = READS | SETS},
    [A4_LINKS] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_SYMLINKS] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_NAMED] = {.flags = READS, .is_fixed = true, .word = false},
    [A4_FSID] = {.flags = READS},
    [A4_UNIQUE_HANDLES] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_LEASE] = {.flags = READS},
    [A4_READ_ERROR] = {.flags = READS, .is_fixed = true, .word = V4_OK},
    [A4_ACL] = {.flags = READS | SETS | OF_EXPORTS},
    [A4_ACL_SUPPORT] = {.flags = READS, .is_fixed = true, .word = ACL_ALLOWS_AND_DENIES},
    [A4_CAN_SET_TIME] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_CASE_INSENSITIVE] = {.flags = READS, .is_fixed = true, .word = false},
    [A4_CASE_PRESERVING] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_CHOWN_RESTRICTED] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_HANDLE] = {.flags = READS},
    [A4_FILEID] = {.flags = READS},
    [A4_FILES_USABLE] = {.flags = READS | SPACE},
    [A4_FILES_FREE] = {.flags = READS | SPACE},
    [A4_FILES] = {.flags = READS | SPACE},
    [A4_HOMOGENEOUS] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_SIZE_MAX] = {.flags = READS},
    [A4_LINK_MAX] = {.flags = READS, .is_fixed = true, .word = META_LINK_MAX},
    [A4_NAME_MAX] = {.flags = READS, .is_fixed = true, .word = META_NAME_MAX},
    [A4_READ_MAX] = {.flags = READS},
    [A4_WRITE_MAX] = {.flags = READS},
    [A4_MODE] = {.flags = READS | SETS},
    [A4_NO_TRUNCATION] = {.flags = READS, .is_fixed = true, .word = true},
    [A4_NLINK] = {.flags = READS},
    [A4_OWNER] = {.flags = READS | SETS},
    [A4_GROUP] = {.flags = READS | SETS},
    [A4_DEVICE] = {.flags = READS},
    [A4_SPACE_USABLE] = {.flags = READS | SPACE},
    [A4_SPACE_FREE] = {.flags = READS | SPACE},
    [A4_SPACE] = {.flags = READS | SPACE},
    [A4_USED] = {.flags = READS},
    [A4_ATIME] = {.flags = READS},
    [A4_SET_ATIME] = {.flags = SETS},
    [A4_BTIME] = {.flags = READS},
    [A4_TIME_STEP] = {.flags = READS},
    [A4_CTIME] = {.flags = READS},
    [A4_MTIME] = {.flags = READS},
    [A4_SET_MTIME] = {.flags = SETS},
    [A4_MOUNTED_ON] = {.flags = READS},
    [A4_LAYOUT_TYPES] = {.flags = READS, .minor = 1},
    [A4_LAYOUT_BLOCK] = {.flags = READS, .minor = 1, .is_fixed = true, .word = NFS_IO_MAX},
    [A4_EXCLUSIVE_ATTRS] = {.flags = READS, .minor = 1},
    [A4_CLONE_BLOCK] = {.flags = READS, .minor = 2, .is_fixed = true, .word = CLONE_BLOCK},
    [A4_CHANGE_TYPE] = {.flags = READS, .minor = 2, .is_fixed = true, .word = CHANGE_UNDEFINED},
    [A4_LABEL] = {.flags = READS | SETS | OF_EXPORTS, .minor = 2},
    [A4_MODE_UMASK] = {.flags = SETS, .minor = 2},
    [A4_XATTRS] = {.flags = READS, .minor = 2, .is_fixed = true, .word = true},
};

/* Those that have one of the flags. */
static struct bits supported(const struct nfs_call *call, const struct nfs_node *node,
                             uint32_t flags)
{
    const bool labels = node->export && export_has(node->export, MAP_EXPORT_LABELS);
    struct bits bits = {0};
    for (uint32_t i = 0; i <= A4_XATTRS; i++) {
        if ((rows[i].flags & flags) && rows[i].minor <= call->compound->head.minor &&
            (node->export || !(rows[i].flags & OF_EXPORTS)) && (i != A4_LABEL || labels))
            bits_add(&bits, i);
    }
    return bits;
}

static bool is_within(const struct bits *some, const struct bits *all)
{
    return !some->more && !(some->words[0] & ~all->words[0]) &&
           !(some->words[1] & ~all->words[1]) && !(some->words[2] & ~all->words[2]);
}

int v4_check_readable(const struct bits *wanted)
{
    return bits_have(wanted, A4_SET_ATIME) || bits_have(wanted, A4_SET_MTIME) ? -EINVAL : 0;
}

/* A write that is still on its way has changed size and times, but not yet the inode's number. */
uint64_t v4_change_of(const struct wire_attr *attr)
{
    return attr->change + attr->ctime.ns + attr->size;
}

struct change4 v4_change_out(const struct nfs_change *change)
{
    return (struct change4){change->atomic, v4_change_of(&change->before),
                            v4_change_of(&change->after)};
}

bool v4_id_in(struct slice text, uint32_t *ret_id)
{
    uint64_t id = 0;
    for (uint32_t i = 0; i < text.bytes && id < UINT32_MAX; i++) {
        const uint32_t digit = ((const uint8_t *)text.data)[i] - (uint32_t)'0';
        id = digit <= 9 ? id * 10 + digit : UINT32_MAX;
    }
    *ret_id = (uint32_t)id;
    return text.bytes > 0 && id < UINT32_MAX;
}

struct slice v4_id_out(uint32_t id, char text[V4_ID_TEXT])
{
    char *at = text + V4_ID_TEXT;
    do
        *--at = (char)('0' + id % 10);
    while ((id /= 10) > 0);
    return slice_of(at, text + V4_ID_TEXT - at);
}

/* ---- reading --------------------------------------------------------------------------------- */

int v4_getattr(struct nfs_call *call, const struct nfs_node *node, struct wire_attr *ret_attr)
{
    const struct nfs_export *export;
    if (node->export)
        return nfs_node_getattr(call, node, ret_attr);
    const struct file_time never = file_time_at(0);
    *ret_attr = (struct wire_attr){.ino = CFS_ROOT_INO,
                                   .atime = never,
                                   .mtime = never,
                                   .ctime = never,
                                   .btime = never,
                                   .mode = S_IFDIR | 0555,
                                   .nlink = 2};
    exports_refresh(call->gateway);
    list_for_each (export, &call->gateway->exports, link)
        ret_attr->change += export_is_for(call, export) ? hash_u64(export->key) : 0;
    return 0;
}

static void put_time(struct nfs_call *call, struct file_time time)
{
    const struct timespec split = file_time_split(time);
    call_put(call, time4, &(struct time4){split.tv_sec, (uint32_t)split.tv_nsec});
}

static may_yield int put_label(struct nfs_call *call, const struct nfs_node *node)
{
    char room[META_LABEL_MAX];
    struct client_bytes value = {room, sizeof room, 0};
    const int result = client_getxattr(node->export->client, &call->cred, node->ino,
                                       slice_of_text(LABEL_NAME), &value);
    call_put(call, label4, &(struct label4){.data = slice_of(room, result == 0 ? value.bytes : 0)});
    return result == -ENODATA || result == -ERANGE ? 0 : result;
}

static struct bits exclusive_attrs(const struct nfs_call *call, const struct nfs_node *node)
{
    struct bits bits = supported(call, node, SETS);
    bits.words[1] &=
        ~(1u << (A4_SET_ATIME - 32) | 1u << (A4_SET_MTIME - 32)); /* for the verifier */
    return bits;
}

/* False: it is no number of 64 bits. */
static bool long_of(uint32_t number, const struct nfs_node *node, const struct wire_attr *attr,
                    const struct nfs_space *space, uint64_t *ret_value)
{
    const bool is_top = node->export && node->ino == export_root(node->export).ino;
    const uint64_t values[][2] = {
        {A4_CHANGE, v4_change_of(attr)},
        {A4_SIZE, attr->size},
        {A4_FILEID, attr->ino},
        {A4_USED, attr->blocks * 512},
        {A4_MOUNTED_ON, is_top ? hash_u64(node->export->key) >> 1 : attr->ino},
        {A4_FILES_USABLE, space->free_files},
        {A4_FILES_FREE, space->free_files},
        {A4_FILES, space->files},
        {A4_SIZE_MAX, META_FILE_SIZE_MAX},
        {A4_READ_MAX, NFS_IO_MAX},
        {A4_WRITE_MAX, NFS_IO_MAX},
        {A4_SPACE_USABLE, space->free_bytes},
        {A4_SPACE_FREE, space->free_bytes},
        {A4_SPACE, space->bytes}};
    for (uint32_t i = 0; i < ARRAY_COUNT(values); i++) {
        *ret_value = values[i][1];
        if (values[i][0] == number)
            return true;
    }
    return false;
}

static may_yield int put_one(struct nfs_call *call, uint32_t number, const struct nfs_node *node,
                             const struct wire_attr *attr)
{
    char text[V4_ID_TEXT];
    struct nfs_handle handle;
    struct bits bits;
    switch (number) {
    case A4_SUPPORTED:
    case A4_EXCLUSIVE_ATTRS:
        bits = number == A4_SUPPORTED ? supported(call, node, READS | SETS)
                                      : exclusive_attrs(call, node);
        call_put(call, bits, &bits);
        return 0;
    case A4_TYPE:
    case A4_MODE:
        call_put_u32(call, number == A4_TYPE ? nfs_type(attr->mode) : attr->mode & 07777);
        return 0;
    case A4_FSID:
        call_put_u64(call, node->export ? node->export->key : 0);
        call_put_u64(call, node->export != NULL);
        return 0;
    case A4_LEASE:
        call_put_u32(call, (uint32_t)div_up(call->gateway->options.lease_ns, NS_PER_S));
        return 0;
    case A4_ACL:
        return acl_put(call, node, attr);
    case A4_HANDLE:
        call_put_bytes(call, handle_make(node, &handle));
        return 0;
    case A4_NLINK:
        call_put_u32(call, attr->nlink);
        return 0;
    case A4_OWNER:
    case A4_GROUP:
        call_put_bytes(call, v4_id_out(number == A4_OWNER ? attr->uid : attr->gid, text));
        return 0;
    case A4_DEVICE:
        call_put(call, pair4, &(struct pair4){major(attr->rdev), minor(attr->rdev)});
        return 0;
    case A4_ATIME:
    case A4_BTIME:
        put_time(call, number == A4_ATIME ? attr->atime : attr->btime);
        return 0;
    case A4_CTIME:
    case A4_MTIME:
        put_time(call, number == A4_CTIME ? attr->ctime : attr->mtime);
        return 0;
    case A4_TIME_STEP:
        put_time(call, file_time_at(1));
        return 0;
    case A4_LAYOUT_TYPES:
        call_put(call, pair4, &(struct pair4){1, LAYOUT4_FLEXIBLE});
        return 0;
    default:
        assert(number == A4_LABEL);
        return put_label(call, node);
    }
}

int v4_put_attrs(struct nfs_call *call, const struct nfs_node *node, const struct wire_attr *attr,
                 const struct bits *wanted)
{
    struct bits which = supported(call, node, READS);
    struct nfs_space space = {0};
    bool has_space = !node->export;
    int result = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(which.words); i++)
        which.words[i] &= wanted->words[i];
    call_put(call, attrs4, &(struct attrs4){.which = which});
    const uint32_t at = call_tell(call);
    for (uint32_t number = 0; number <= A4_XATTRS && result == 0 && !call->overflowed; number++) {
        uint64_t value;
        if (!bits_have(&which, number))
            continue;
        if ((rows[number].flags & SPACE) && !has_space) {
            result = nfs_node_space(call, node, &space);
            has_space = true;
        }
        if (rows[number].is_fixed)
            call_put_u32(call, rows[number].word);
        else if (long_of(number, node, attr, &space, &value))
            call_put_u64(call, value);
        else
            result = put_one(call, number, node, attr);
    }
    if (!call->overflowed)
        call_patch(call, at - 4, call_tell(call) - at);
    return result;
}

int v4_op_getattr(struct nfs_call *call, const void *in)
{
    const struct nfs_node *node = &call->compound->current.node;
    struct wire_attr attr;
    int result = v4_check_readable(in);
    if (result == 0)
        result = v4_getattr(call, node, &attr);
    return result != 0 ? result : v4_put_attrs(call, node, &attr, in);
}

/* V4_SAME, V4_NOT_SAME, or an error. */
static may_yield int compare(struct nfs_call *call, const struct attrs4 *given)
{
    const struct bits known = supported(call, &call->compound->current.node, READS | SETS);
    const uint32_t at = call_tell(call);
    struct attrs4 ours = {0};
    XDR xdr;
    if (!is_within(&given->which, &known))
        return V4_ATTRNOTSUPP;
    if (bits_have(&given->which, A4_READ_ERROR) || bits_have(&given->which, A4_MODE_UMASK))
        return -EINVAL;
    const int result = v4_op_getattr(call, &given->which);
    xdr_read(&xdr, call_since(call, at));
    const bool same = xdr_attrs4(&xdr, &ours) && slice_equal(ours.values, given->values);
    call_rewind(call, at);
    return result != 0 ? result : same ? V4_SAME : V4_NOT_SAME;
}

int v4_op_verify(struct nfs_call *call, const void *in)
{
    const int result = compare(call, in);
    return result == V4_SAME ? 0 : result;
}

int v4_op_nverify(struct nfs_call *call, const void *in)
{
    const int result = compare(call, in);
    return result == V4_NOT_SAME ? 0 : result;
}

/* ---- setting --------------------------------------------------------------------------------- */

static int take_time(XDR *xdr, uint32_t bit, uint32_t now_bit, struct client_setattr *set)
{
    struct set_time4 time = {0};
    int result = xdr_set_time4(xdr, &time) ? 0 : V4_BADXDR;
    set->valid |= time.given ? bit : now_bit;
    if (result == 0 && time.given && time.given->ns >= NS_PER_S)
        result = -EINVAL;
    if (result == 0 && time.given)
        *(bit == META_SET_ATIME ? &set->atime : &set->mtime) =
            file_time_of((struct timespec){time.given->s, time.given->ns});
    xdr_item_fini(XDR_ITEM(set_time4, &time));
    return result;
}

static int take_one(XDR *xdr, uint32_t number, struct v4_setting *setting)
{
    struct client_setattr *set = &setting->set;
    struct slice text;
    struct label4 label;
    switch (number) {
    case A4_SIZE:
        set->valid |= META_SET_SIZE;
        return xdr_uint64_t(xdr, &set->size) ? 0 : V4_BADXDR;
    case A4_ACL:
        return acl_take(xdr, &setting->acl);
    case A4_MODE:
    case A4_MODE_UMASK:
        if (!xdr_uint32_t(xdr, &set->mode) ||
            (number != A4_MODE && !xdr_uint32_t(xdr, &setting->umask)))
            return V4_BADXDR;
        if ((set->valid & META_SET_MODE) || setting->umask > 0777)
            return -EINVAL;
        set->valid |= META_SET_MODE;
        set->mode &= 07777;
        return 0;
    case A4_OWNER:
    case A4_GROUP:
        set->valid |= number == A4_OWNER ? META_SET_UID : META_SET_GID;
        if (!xdr_slice(xdr, &text))
            return V4_BADXDR;
        return v4_id_in(text, number == A4_OWNER ? &set->uid : &set->gid) ? 0 : V4_BADOWNER;
    case A4_SET_ATIME:
        return take_time(xdr, META_SET_ATIME, META_SET_ATIME_NOW, set);
    case A4_SET_MTIME:
        return take_time(xdr, META_SET_MTIME, META_SET_MTIME_NOW, set);
    default:
        assert(number == A4_LABEL);
        if (!xdr_label4(xdr, &label))
            return V4_BADXDR;
        setting->label = label.data;
        return label.data.bytes > 0 && label.data.bytes <= LABEL_BYTES_MAX ? 0 : V4_BADLABEL;
    }
}

int v4_setting_in(struct nfs_call *call, const struct attrs4 *attrs, struct v4_setting *ret_setting)
{
    const struct nfs_node *node = &call->compound->current.node;
    const struct bits known = supported(call, node, READS | SETS),
                      settable = supported(call, node, SETS);
    XDR xdr;
    int result = !is_within(&attrs->which, &known)      ? V4_ATTRNOTSUPP
                 : !is_within(&attrs->which, &settable) ? -EINVAL
                                                        : 0;
    *ret_setting = (struct v4_setting){.which = attrs->which};
    xdr_read(&xdr, attrs->values);
    for (uint32_t number = 0; number <= A4_XATTRS && result == 0; number++) {
        if (bits_have(&attrs->which, number))
            result = take_one(&xdr, number, ret_setting);
    }
    return result == 0 && xdr_getpos(&xdr) != attrs->values.bytes ? V4_BADXDR : result;
}

int v4_make(struct nfs_call *call, const struct v4_setting *setting, struct nfs_making *making,
            struct bits *ret_set)
{
    const struct nfs_node *dir = &call->compound->current.node;
    char label[META_LABEL_MAX] = LABEL_NAME;
    if (setting->label.bytes > 0) {
        memcpy(label + sizeof LABEL_NAME, setting->label.data, setting->label.bytes);
        call->cred.label = slice_of(label, sizeof LABEL_NAME + setting->label.bytes);
    }
    call->cred.umask = setting->umask;
    making->set = setting->set;
    if (setting->acl.bytes > 0)
        making->set.mode &= ~077u; /* closed until it has its list */
    int result = nfs_node_make(call, dir, making);
    call->cred.label = (struct slice){0};
    call->cred.umask = 0;
    if (result < 0 || making->existed)
        return result;
    *ret_set = setting->which;
    if (making->exclusive) { /* these have the verifier */
        bits_add(ret_set, A4_ATIME);
        bits_add(ret_set, A4_MTIME);
    }
    if (setting->acl.bytes > 0 && making->type != S_IFLNK)
        result = acl_set(call, &(struct nfs_node){dir->export, making->attr.ino}, &making->attr,
                         setting->acl);
    return result;
}

int v4_op_setattr(struct nfs_call *call, const void *in)
{
    const struct setattr4 *args = in;
    const struct v4_place *place = &call->compound->current;
    struct v4_setting setting;
    struct nfs_file *file = NULL;
    struct wire_attr attr;
    int result = v4_setting_in(call, &args->attrs, &setting);
    if (result == 0 && bits_have(&setting.which, A4_MODE_UMASK))
        result = -EINVAL;
    if (result == 0 && (setting.set.valid & META_SET_SIZE))
        result = v4_file_at(call, place, &args->stateid, NFS_WRITES, &file);
    if (result == 0 && (setting.acl.bytes > 0 || setting.label.bytes > 0))
        result = delegations_break(call->gateway, place->node.ino);
    if (result == 0)
        result = nfs_node_setattr(call, &place->node, file, &setting.set, &attr);
    nfs_file_put(file);
    if (result == 0 && setting.acl.bytes > 0)
        result = acl_set(call, &place->node, &attr, setting.acl);
    if (result == 0 && setting.label.bytes > 0)
        result = client_setxattr(place->node.export->client, &call->cred, place->node.ino,
                                 slice_of_text(LABEL_NAME), setting.label, 0);
    call_put(call, bits, &setting.which);
    return result;
}
