/* SPDX-License-Identifier: MIT */
/* Access control lists of NFS 4, as those of POSIX that the cluster keeps.
 *
 * Out. The owner and each named user get an entry that allows, and one that denies what later
 * entries would give them. Then all groups allow, all groups deny, and EVERYONE@ allows. A
 * directory's default list follows, as entries that are only inherited.
 *
 * In. The list is evaluated for each one whom it names. Nobody knows who is in a group, so an entry
 * that denies something to a group counts against all users and groups.
 *
 * Invariants.
 * A1. Nobody gets a right that the given list withholds. But if no inherited entry names OWNER@,
 *     the owner of a new file keeps what he asks for. He could change its list anyway.
 * A2. A list that went out comes in as one that gives the same rights.
 *
 * Limits. Only reading, writing and executing are kept. Entries that audit are refused. So are
 * those that give something to new files or new directories alone (RFC 8881, 6.2.1.4.1). */
#include <linux/posix_acl.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "format/posix_acl.h"
#include "front/nfs/v4.h"

enum { ACE_ALLOW = 0, ACE_DENY = 1, ACES_MAX = 4 * ACL_ENTRIES_MAX /* A2 */ };
enum { FOR_FILES = 1, FOR_DIRS = 2, ONLY_INHERITED = 8, OF_GROUP = 0x40, INHERITED = 0x80 };
enum {
    MAY_READ = 1,
    MAY_WRITE = 2 | 4, /* and append */
    MAY_EXECUTE = 0x20,
    MAY_DELETE_CHILD = 0x40,
    MAY_LOOK = 0x80 | 0x20000 | 0x100000, /* read attributes and the list, synchronize */
    MAY_OWN = 0x100 | 0x40000,            /* write attributes and the list */
};

static const char *special_name(uint16_t tag)
{
    return tag == ACL_USER_OBJ    ? "OWNER@"
           : tag == ACL_GROUP_OBJ ? "GROUP@"
           : tag == ACL_OTHER     ? "EVERYONE@"
                                  : NULL;
}

static bool is_group(uint16_t tag)
{
    return tag == ACL_GROUP_OBJ || tag == ACL_GROUP;
}

/* ---- out ------------------------------------------------------------------------------------- */

struct showing {
    struct nfs_call *call;
    uint32_t flags;
    bool is_dir;
    uint32_t count;
};

static void put_ace(struct showing *showing, uint32_t type, const struct acl_entry *entry,
                    uint32_t want)
{
    char text[V4_ID_TEXT];
    const char *special = special_name(entry->tag);
    struct ace4 ace = {type, showing->flags | (is_group(entry->tag) ? OF_GROUP : 0), 0,
                       special ? slice_of_text(special) : v4_id_out(entry->id, text)};
    ace.mask = (want & ACL_READ ? MAY_READ : 0) | (want & ACL_EXECUTE ? MAY_EXECUTE : 0) |
               (want & ACL_WRITE ? MAY_WRITE | (showing->is_dir ? MAY_DELETE_CHILD : 0) : 0);
    if (type == ACE_ALLOW)
        ace.mask |= MAY_LOOK | (entry->tag == ACL_USER_OBJ ? MAY_OWN : 0);
    if (ace.mask == 0)
        return;
    call_put(showing->call, ace4, &ace);
    showing->count++;
}

static void put_list(struct showing *showing, const struct acl *acl)
{
    const struct acl_entry *end = acl->entries + acl->count, *entry;
    const uint32_t other = end[-1].want, mask = end[-2].tag == ACL_MASK ? end[-2].want : 7;
    uint32_t of_groups = other, of_users = 0;
    for (entry = acl->entries; entry < end; entry++) {
        of_groups |= is_group(entry->tag) ? entry->want & mask : 0;
        of_users |= entry->tag == ACL_USER ? entry->want & mask : 0;
    }
    for (entry = acl->entries; entry < end && entry->tag != ACL_MASK && entry->tag != ACL_OTHER;
         entry++) {
        const bool owns = entry->tag == ACL_USER_OBJ;
        const uint32_t want = owns ? entry->want : entry->want & mask;
        put_ace(showing, ACE_ALLOW, entry, want);
        if (!is_group(entry->tag))
            put_ace(showing, ACE_DENY, entry, (of_groups | (owns ? of_users : 0)) & ~want);
    }
    for (entry = acl->entries; entry < end; entry++) {
        if (is_group(entry->tag))
            put_ace(showing, ACE_DENY, entry, other & ~(entry->want & mask));
    }
    put_ace(showing, ACE_ALLOW, end - 1, other);
}

/* -ENODATA. */
static may_yield int read_list(struct nfs_call *call, const struct nfs_node *node, const char *name,
                               struct acl *ret_acl)
{
    char room[META_ACL_MAX];
    struct client_bytes value = {room, sizeof room, 0};
    int result =
        client_getxattr(node->export->client, &call->cred, node->ino, slice_of_text(name), &value);
    if (result == 0)
        result = acl_decode(slice_of(room, value.bytes), ret_acl);
    return result == 0 && ret_acl->count == 0 ? -ENODATA : result;
}

int acl_put(struct nfs_call *call, const struct nfs_node *node, const struct wire_attr *attr)
{
    struct showing showing = {.call = call, .is_dir = S_ISDIR(attr->mode)};
    struct acl acl;
    const uint32_t at = call_tell(call);
    call_put_u32(call, 0);
    int result = attr->flags & ATTR_ACL ? read_list(call, node, META_ACL_ACCESS, &acl) : -ENODATA;
    if (result == -ENODATA)
        acl_of_mode(attr->mode, &acl);
    else if (result < 0)
        return result;
    put_list(&showing, &acl);
    showing.flags = FOR_FILES | FOR_DIRS | ONLY_INHERITED;
    result = attr->flags & ATTR_ACL_NEW ? read_list(call, node, META_ACL_DEFAULT, &acl) : -ENODATA;
    if (result == 0)
        put_list(&showing, &acl);
    if (!call->overflowed)
        call_patch(call, at, showing.count);
    return result == -ENODATA ? 0 : result;
}

/* ---- in -------------------------------------------------------------------------------------- */

struct rule {
    struct acl_entry entry;
    bool denies, is_own, is_inherited;
    bool guards_names; /* it denies removals, and POSIX has those with the right to write */
};

static int take_rule(XDR *xdr, struct rule *ret_rule)
{
    struct ace4 ace;
    if (!xdr_ace4(xdr, &ace))
        return V4_BADXDR;
    const uint32_t known = FOR_FILES | FOR_DIRS | ONLY_INHERITED | OF_GROUP | INHERITED;
    const uint32_t writes = ace.mask & MAY_WRITE;
    const uint32_t heirs = ace.flags & (FOR_FILES | FOR_DIRS);
    if (ace.type > ACE_DENY || (ace.flags & ~known) || (!heirs && (ace.flags & ONLY_INHERITED)) ||
        (ace.type == ACE_ALLOW && (heirs == FOR_FILES || heirs == FOR_DIRS)))
        return V4_ATTRNOTSUPP;
    struct rule rule = {{ace.flags & OF_GROUP ? ACL_GROUP : ACL_USER, 0, UINT32_MAX},
                        ace.type == ACE_DENY,
                        !(ace.flags & ONLY_INHERITED),
                        heirs != 0,
                        ace.type == ACE_DENY && (ace.mask & MAY_DELETE_CHILD)};
    rule.entry.want =
        (uint16_t)((ace.mask & MAY_READ ? ACL_READ : 0) |
                   (ace.mask & MAY_EXECUTE ? ACL_EXECUTE : 0) |
                   ((rule.denies ? writes != 0 : writes == MAY_WRITE) ? ACL_WRITE : 0));
    for (uint16_t tag = ACL_USER_OBJ; tag <= ACL_OTHER; tag = (uint16_t)(tag * 2)) {
        if (special_name(tag) && slice_equal(ace.who, slice_of_text(special_name(tag))))
            rule.entry.tag = tag;
    }
    if (!special_name(rule.entry.tag) && !v4_id_in(ace.who, &rule.entry.id))
        return V4_BADOWNER;
    *ret_rule = rule;
    return 0;
}

/* rules: NULL, or room for ACES_MAX. */
static int take_rules(XDR *xdr, struct rule *rules, uint32_t *ret_count)
{
    struct rule rule;
    int result = !xdr_uint32_t(xdr, ret_count) ? V4_BADXDR : *ret_count > ACES_MAX ? -ENOSPC : 0;
    for (uint32_t i = 0; result == 0 && i < *ret_count; i++)
        result = take_rule(xdr, rules ? &rules[i] : &rule);
    return result;
}

int acl_take(XDR *xdr, struct slice *ret_acl)
{
    XDR copy = *xdr;
    struct encoded rest = {0};
    const uint32_t at = xdr_getpos(xdr);
    uint32_t count;
    (void)xdr_encoded(&copy, &rest); /* the rest is always there */
    const int result = take_rules(xdr, NULL, &count);
    *ret_acl = slice_of(rest.bytes.data, xdr_getpos(xdr) - at);
    return result;
}

struct rules {
    struct rule all[ACES_MAX];
    uint32_t count;
    bool inherited; /* which of them count */
    struct acl acl;
};

static bool counts(const struct rules *rules, const struct rule *rule)
{
    return rules->inherited ? rule->is_inherited : rule->is_own;
}

static int compare(const void *one, const void *other)
{
    const struct acl_entry *a = one, *b = other;
    return a->tag != b->tag ? a->tag - b->tag : (a->id > b->id) - (a->id < b->id);
}

/* A1 */
static uint16_t evaluate(const struct rules *rules, const struct acl_entry *who)
{
    uint16_t allowed = 0, denied = 0;
    for (const struct rule *rule = rules->all; rule < rules->all + rules->count; rule++) {
        const bool is_his = compare(&rule->entry, who) == 0 || rule->entry.tag == ACL_OTHER;
        const bool may_be_his = (is_group(rule->entry.tag) && who->tag != ACL_OTHER) ||
                                (rule->entry.tag == ACL_USER && who->tag == ACL_USER_OBJ);
        if (!counts(rules, rule))
            continue;
        if (rule->denies && (is_his || may_be_his))
            denied |= rule->entry.want & ~allowed;
        if (!rule->denies && is_his)
            allowed |= rule->entry.want & ~denied;
    }
    return allowed;
}

/* No entries: none of the rules counts. -ENOSPC. */
static int translate(struct rules *rules)
{
    struct acl *acl = &rules->acl;
    uint16_t mask = 0;
    bool any = !rules->inherited, has_owner = !rules->inherited;
    acl_of_mode(0, acl);
    for (const struct rule *rule = rules->all; rule < rules->all + rules->count; rule++) {
        bool is_there = special_name(rule->entry.tag) || !counts(rules, rule);
        any |= counts(rules, rule);
        has_owner |= counts(rules, rule) && rule->entry.tag == ACL_USER_OBJ;
        for (uint32_t i = 0; !is_there && i < acl->count; i++)
            is_there = compare(&acl->entries[i], &rule->entry) == 0;
        if (!is_there && acl->count == ACL_ENTRIES_MAX - 1)
            return -ENOSPC;
        if (!is_there)
            acl->entries[acl->count++] = rule->entry;
    }
    for (struct acl_entry *entry = acl->entries; entry < acl->entries + acl->count; entry++) {
        entry->id = special_name(entry->tag) ? UINT32_MAX : entry->id;
        entry->want = entry->tag == ACL_USER_OBJ && !has_owner ? 7 : evaluate(rules, entry);
        mask |= entry->tag == ACL_USER || is_group(entry->tag) ? entry->want : 0;
    }
    /* With an empty mask Linux treats all as others. The mode of a new file may empty it. */
    if (mask == 0 || rules->inherited)
        mask |= evaluate(rules, &(struct acl_entry){ACL_OTHER, 0, UINT32_MAX});
    if (acl->count > 3)
        acl->entries[acl->count++] = (struct acl_entry){ACL_MASK, mask, UINT32_MAX};
    qsort(acl->entries, acl->count, sizeof *acl->entries, compare);
    acl->count = any ? acl->count : 0;
    return 0;
}

static may_yield int write_list(struct nfs_call *call, const struct nfs_node *node,
                                struct rules *rules)
{
    const struct slice name = slice_of_text(rules->inherited ? META_ACL_DEFAULT : META_ACL_ACCESS);
    struct client *client = node->export->client;
    char room[META_ACL_MAX];
    int result = translate(rules);
    if (result == 0 && rules->acl.count > 0)
        return client_setxattr(client, &call->cred, node->ino, name,
                               slice_of(room, acl_encode(&rules->acl, room)), 0);
    if (result == 0)
        result = client_removexattr(client, &call->cred, node->ino, name);
    return result == -ENODATA ? 0 : result;
}

int acl_set(struct nfs_call *call, const struct nfs_node *node, const struct wire_attr *attr,
            struct slice acl)
{
    struct rules *rules = mem_zalloc(sizeof *rules);
    XDR xdr;
    xdr_read(&xdr, acl);
    int result = take_rules(&xdr, rules->all, &rules->count);
    for (uint32_t i = 0; result == 0 && S_ISDIR(attr->mode) && i < rules->count; i++)
        rules->all[i].entry.want |= rules->all[i].guards_names ? ACL_WRITE : 0;
    /* A list that is too long changes nothing. Servers allow less for the inherited one. */
    if (result == 0)
        result = translate(rules);
    rules->inherited = true;
    if (result == 0 && S_ISDIR(attr->mode))
        result = write_list(call, node, rules);
    rules->inherited = false;
    if (result == 0)
        result = write_list(call, node, rules);
    mem_free(rules);
    return result;
}
