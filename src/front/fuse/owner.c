/* SPDX-License-Identifier: MIT */
/* What only an inode's owner or a member of its group may do.
 *
 * Problem. Linux allows chmod, chown, utimes and a new ACL by the owner and group that it heard of
 * last, however long ago (setattr_prepare). Another mount may have given the file to root since.
 * Its former owner could then make it a set-user-id program of root, by any descriptor. And Linux
 * judges a sticky directory by the file that it has found. Another mount may put one of root there
 * before our request arrives. Servers cannot judge alone, because they know no capabilities.
 *
 * Way. The request says that it counts only if the caller is the owner. That costs nothing. If it
 * is refused, /proc says whether he has the capability. He then asks again in the owner's name.
 * Who may remove any name asks again in his own, so that the trash names him.
 *
 *     SETATTR as 1001 --> EPERM --> the owner is 0 --> CAP_FOWNER? --yes--> SETATTR as 0
 *
 * Invariants.
 * N1. The owner is compared in the transaction that makes the change, also in a second try in
 *     his name.
 * N2. A capability counts only for owners whom the caller's user namespace has. Anybody can get
 *     all capabilities in a new one.
 * N3. An inode gets the set-group-id bit only from a member of the group that it has then.
 * N4. Who takes set-id bits away sets no other bit (META_DISARMS). He may not be the owner.
 * N5. The last daemon's second try may have happened. So the next one makes it, too, in the
 *     caller's own name: that finds the answer. A call that was sent is not judged here again.
 *
 * Limits. The kernel's word counts for root. If /proc does not show a caller, he has no
 * capabilities, and the kernel's word counts for his groups. The second try of a rename that takes
 * names from two owners compares none. link, touch and new capabilities are judged here, a moment
 * before their request.
 *
 * Not here. That the new owner may act at once (names.c). Which numbers the caller has on a mount
 * with the option idmap (idmap.c), and when the kernel's word counts there (sure.c). Until one of
 * these is known, a request is in nobody's name. */
#include "front/fuse/owner.h"
#include "front/fuse/patience.h"
#include "front/fuse/root.h"

#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/client_posix.h"
#include "env/small_file.h"
#include "format/set_id.h"
#include "front/fuse/aside.h"
#include "front/fuse/idmap.h"
#include "map/rights.h"

/* ---- the caller ------------------------------------------------------------------------------ */

static bool has_effective(const char *status, uint32_t capability)
{
    return fuse_status_mask(status, "CapEff:") >> capability & 1;
}

/* A kernel without user namespaces has no maps. */
static bool is_in_our_namespace(const struct fuse_request *request)
{
    char his[FUSE_CALLER_TEXT], ours[FUSE_CALLER_TEXT];
    return !fuse_thread_read(env_pid(), "uid_map", ours) ||
           (fuse_thread_read(request->head.pid, "uid_map", his) && strcmp(his, ours) == 0);
}

/* What the caller's user namespace calls a number of ours. FUSE_ID_UNKNOWN: it has none. */
static uint32_t number_within(const struct fuse_request *request, const char *map, uint32_t id)
{
    char text[FUSE_CALLER_TEXT];
    uint32_t within, first, count;
    int bytes = 0;
    if (!fuse_thread_read(request->head.pid, map, text))
        return FUSE_ID_UNKNOWN;
    for (const char *at = text;
         sscanf(at, "%u %u %u%n", &within, &first, &count, &bytes) == 3 && at[bytes]; at += bytes) {
        if (id >= first && id - first < count)
            return within + (id - first);
    }
    return FUSE_ID_UNKNOWN;
}

static bool has_number(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t stored)
{
    const char *map = kind == FUSE_USER ? "uid_map" : "gid_map";
    for (uint32_t at = 0, id; fuse_idmap_shown(request, kind, stored, &at, &id);) {
        if (number_within(request, map, id) != FUSE_ID_UNKNOWN)
            return true;
    }
    return false;
}

/* N2. An overlay acts with the rights of who has mounted it, and /proc does not show those. The
 * request then names him: the namespace's root, or another user than the thread's. */
static bool can_within(const struct fuse_request *request, const char *status, uint32_t capability,
                       const struct wire_attr *attr)
{
    const uint32_t uid = fuse_caller_uid(request);
    const bool has = has_effective(status, capability) || uid != fuse_status_id(status, "\nUid:") ||
                     number_within(request, "uid_map", uid) == 0;
    return has && has_number(request, FUSE_USER, attr->uid) &&
           (capability == CAP_FOWNER || has_number(request, FUSE_GROUP, attr->gid));
}

/* Has the caller this capability for an inode? attr NULL: for all that there are. */
static bool can(const struct fuse_request *request, uint32_t capability,
                const struct wire_attr *attr)
{
    char *status = fuse_caller_whole_status(request);
    const bool has = status && (is_in_our_namespace(request)
                                    ? has_effective(status, capability)
                                    : attr && can_within(request, status, capability, attr));
    mem_free(status);
    return has;
}

static bool lists_group(const char *status, uint32_t gid)
{
    const char *at = strstr(status, "\nGroups:");
    char *end;
    for (at = at ? at + strlen("\nGroups:") : ""; at[strspn(at, " \t")] > '\n'; at = end) {
        if (strtoull(at, &end, 10) == gid || end == at)
            return end != at;
    }
    return false;
}

static bool owns(const struct fuse_request *request, const struct wire_attr *attr)
{
    const uint32_t uid = fuse_caller_uid(request);
    for (uint32_t at = 0, id; fuse_idmap_shown(request, FUSE_USER, attr->uid, &at, &id);) {
        if (id == uid)
            return true;
    }
    return false;
}

static bool shows_group(const struct fuse_request *request, const char *status, uint32_t gid)
{
    for (uint32_t at = 0, id; fuse_idmap_shown(request, FUSE_GROUP, gid, &at, &id);) {
        if (fuse_status_id(status, "\nGid:") == id || lists_group(status, id))
            return true;
    }
    return false;
}

/* Is it sure that the caller is neither root nor in the group? */
static bool is_outsider(const void *caller, uint32_t gid)
{
    const struct fuse_request *request = caller;
    if (request->head.gid == gid || fuse_caller_uid(request) == 0)
        return false;
    char *status = fuse_caller_whole_status(request);
    const bool is = status && !shows_group(request, status, gid);
    mem_free(status);
    return is;
}

/* ---- claims ---------------------------------------------------------------------------------- */

static may_yield bool get_attr(const struct fuse_request *request, struct wire_attr *ret_attr)
{
    struct client *client = request->front->client;
    return client_getattr(client, &request->cred, request->head.nodeid, ret_attr) == 0;
}

/* Under a key that renumbers, servers judge all by themselves. */
static bool is_believed(const struct fuse_request *request)
{
    return !map_rights_renumber(client_rights(request->front->client));
}

/* The kernel may have taken the caller for an owner. Servers are to check that. */
static void claim(struct fuse_request *request)
{
    request->cred.as_owner = request->head.uid != 0 && is_believed(request);
}

/* The same for a change of the node. False: the kernel's judgement needs no further check here. */
static may_yield bool claim_node(struct fuse_request *request, uint64_t node)
{
    struct fuse_front *front = request->front;
    struct wire_attr attr;
    claim(request);
    if (!request->cred.as_owner || !front->options.idmap)
        return request->cred.as_owner;
    if (client_getattr(front->client, &request->cred, fuse_ino_of(front, node), &attr) < 0)
        return false;
    if (fuse_is_sure(request, fuse_node_named(front, node), &attr)) {
        request->cred.uid = attr.uid; /* N1 */
        request->cred.gid = attr.gid;
        return false;
    }
    request->cred.as_owner = fuse_idmap_learn(request);
    if (request->cred.as_owner && owns(request, &attr))
        request->cred.uid = attr.uid;
    else if (request->cred.as_owner) /* he may be an owner whose numbers we do not know */
        fuse_sure_settle_later(front, fuse_node_named(front, node), &attr);
    return request->cred.as_owner;
}

/* N3 */
static void claim_group(struct fuse_request *request, const struct wire_attr *attr)
{
    if (!is_outsider(request, attr->gid) || can(request, CAP_FSETID, attr))
        request->cred.gid = attr->gid;
}

/* The caller's groups, as they are stored. Returns their count. META_GROUPS_MAX: not all. */
static uint32_t stored_groups(const struct fuse_request *request, uint32_t groups[META_GROUPS_MAX])
{
    char text[FUSE_CALLER_TEXT];
    uint32_t shown[META_GROUPS_MAX + 1], count = 0;
    const uint32_t last = fuse_caller_groups(request, shown);
    if (!fuse_caller_status(request, text))
        return META_GROUPS_MAX;
    shown[last] = fuse_status_id(text, "\nGid:");
    for (uint32_t i = 0; i <= last; i++) {
        for (uint32_t at = 0;
             count < META_GROUPS_MAX &&
             fuse_idmap_stored(request, FUSE_GROUP, shown[i], &at, &groups[count]);)
            count++;
    }
    return count;
}

/* For a stranger whose groups are not all known. The group's bits also bound what an ACL gives. */
static bool mode_may_allow(const struct fuse_request *request, const struct wire_attr *attr,
                           uint32_t wanted)
{
    const bool members = (attr->mode >> 3 & wanted) == wanted,
               others = (attr->mode & wanted) == wanted;
    char *status = attr->flags & ATTR_ACL ? NULL : fuse_caller_whole_status(request);
    if (!status)
        return members || others;
    const bool is_member =
        request->head.gid == attr->gid || shows_group(request, status, attr->gid);
    mem_free(status);
    return is_member ? members : others;
}

/* Do mode and ACL surely deny a stranger one of R_OK and W_OK? False if nobody may: servers have
 * another error for that. */
static may_yield bool is_denied(const struct fuse_request *request, const struct wire_attr *attr,
                                uint32_t wanted)
{
    struct client *client = request->front->client;
    const struct client_cred root = {.checked = true};
    struct client_cred cred = request->cred;
    uint32_t groups[META_GROUPS_MAX], may;
    const uint32_t uid = fuse_caller_uid(request);
    cred.gid = request->head.gid;
    cred.groups = groups;
    cred.group_count = stored_groups(request, groups);
    if (client_may(client, &root, attr, &may) < 0 || !(may & W_OK))
        return false;
    if (cred.group_count == META_GROUPS_MAX)
        return !mode_may_allow(request, attr, wanted) && !can(request, CAP_DAC_OVERRIDE, attr);
    for (uint32_t at = 0; fuse_idmap_stored(request, FUSE_USER, uid, &at, &cred.uid);) {
        cred.uid = cred.uid == 0 ? FUSE_ID_UNKNOWN : cred.uid; /* that one would be allowed all */
        if (client_may(client, &cred, attr, &may) < 0 || (may & wanted) == wanted)
            return false;
    }
    return !can(request, CAP_DAC_OVERRIDE, attr);
}

static bool is_stranger(const struct fuse_request *request, const struct wire_attr *attr)
{
    return !owns(request, attr) && !can(request, CAP_FOWNER, attr);
}

static bool is_touch(const struct client_setattr *set)
{
    return set->valid == (META_SET_ATIME_NOW | META_SET_MTIME_NOW);
}

static bool is_disarming_chown(const struct client_setattr *set)
{
    return (set->valid & (META_SET_UID | META_SET_GID)) && (set->valid & CLIENT_KILL_PRIV);
}

/* The kernel has judged by the true owner. Is there more to see, and does Linux tell enough?
 * An overlay's chown is made by a thread without CAP_CHOWN. */
static may_yield bool is_in_doubt(struct fuse_request *request, const struct client_setattr *set)
{
    struct wire_attr attr;
    if (!request->cred.as_owner || !get_attr(request, &attr))
        return false;
    if (is_touch(set))
        return !fuse_is_sure_of_mode(request, request->node, &attr) && fuse_idmap_tells(request);
    return is_disarming_chown(set) && (attr.mode & (S_ISUID | S_ISGID)) &&
           fuse_idmap_tells(request) && can(request, CAP_CHOWN, &attr);
}

int fuse_owner_claim_set(struct fuse_request *request, const struct client_setattr *set)
{
    struct wire_attr attr;
    if (!claim_node(request, request->node) && !is_in_doubt(request, set))
        return 0;
    if ((set->valid & META_SET_MODE) && (set->mode & S_ISGID) && get_attr(request, &attr))
        claim_group(request, &attr);
    if (client_work_has_sent(RPC_SETATTR, request->head.nodeid))
        return 0; /* N5 */
    if (is_disarming_chown(set) && get_attr(request, &attr) &&
        client_mode_disarmed(set, &attr) != attr.mode && is_stranger(request, &attr))
        return -EPERM; /* it would change the mode, too */
    if (is_touch(set) && get_attr(request, &attr) && is_stranger(request, &attr) &&
        is_denied(request, &attr, W_OK))
        return -EACCES;
    /* Linux lets an outsider name the group that the inode has already. */
    const bool is_refused = (set->valid & META_SET_GID) && is_outsider(request, set->gid) &&
                            get_attr(request, &attr) && attr.gid != set->gid &&
                            !can(request, CAP_CHOWN, &attr);
    return is_refused ? -EPERM : 0;
}

/* An ACL may let the group run a file that has the set-group-id bit. Anybody can have Linux remove
 * capabilities, by a chown of nobody. */
int fuse_owner_claim_xattr(struct fuse_request *request, uint32_t flag, bool removes)
{
    struct wire_attr attr;
    claim(request);
    if ((removes && flag != ATTR_ACL) || !(flag & (ATTR_ACL | ATTR_CAPABLE)) ||
        !claim_node(request, request->node) || !get_attr(request, &attr))
        return 0;
    if (flag == ATTR_ACL && (attr.mode & S_ISGID))
        claim_group(request, &attr);
    if (client_work_has_sent(RPC_SETXATTR, attr.ino))
        return 0; /* N5 */
    return flag == ATTR_CAPABLE && !can(request, CAP_SETFCAP, &attr) ? -EPERM : 0;
}

/* Distributions set it. So it counts as set where /proc hides it. */
static bool are_links_protected(void)
{
    return small_file_number("/proc/sys/fs/protected_hardlinks", 1) != 0;
}

/* As may_linkat of Linux, which does not ask for attributes if it knows of set-id bits. */
bool fuse_owner_may_link(struct fuse_request *request, uint64_t ino)
{
    struct wire_attr attr;
    struct fuse_front *front = request->front;
    const bool is_unsure = claim_node(request, ino);
    if (!request->cred.as_owner || client_work_has_sent(RPC_LINK, request->head.nodeid) || /* N5 */
        client_getattr(front->client, &request->cred, ino, &attr) < 0)
        return true;
    if (!is_unsure && (fuse_is_sure_of_mode(request, ino, &attr) || !fuse_idmap_tells(request)))
        return true;
    if (!is_stranger(request, &attr) || !are_links_protected())
        return true;
    return S_ISREG(attr.mode) && wire_mode_unprivileged(attr.mode) == attr.mode &&
           !is_denied(request, &attr, R_OK | W_OK);
}

static bool is_refused(const struct fuse_request *request, int result)
{
    return result == -EPERM && request->cred.as_owner && !request->replied;
}

/* After a refusal. True: root calls, so the next try claims nothing. */
static may_yield bool withdraws(struct fuse_request *request)
{
    request->cred.as_owner = fuse_idmap_learn(request);
    return !request->cred.as_owner;
}

/* N5 */
static bool may_have_tried_again(const struct fuse_request *request, int result)
{
    return result == -EPERM && request->again && !request->replied;
}

static may_yield bool stands_in(struct fuse_request *request, int result, uint32_t capability)
{
    struct wire_attr attr;
    if (!is_refused(request, result) || !get_attr(request, &attr))
        return false;
    if (withdraws(request))
        return true;
    if (attr.uid == request->cred.uid || !(owns(request, &attr) || can(request, capability, &attr)))
        return false;
    request->cred.uid = attr.uid; /* N1 */
    return true;
}

bool fuse_owner_stands_in(struct fuse_request *request, int result, uint32_t capability)
{
    return stands_in(request, result, capability) || may_have_tried_again(request, result);
}

/* An overlay replaces it in the name of any user, with capabilities that /proc does not show. */
static bool is_whiteout(const struct wire_attr *attr)
{
    return S_ISCHR(attr->mode) && attr->rdev == 0;
}

static may_yield bool removes(struct fuse_request *request, int result,
                              const struct client_place *place, const struct client_place *other)
{
    const struct client_place *places[] = {place, other};
    struct client *client = request->front->client;
    uint32_t owners[2], count = 0;
    bool is_foreign = false;
    if (is_refused(request, result) && withdraws(request))
        return true;
    if (is_refused(request, result) && !request->front->options.idmap &&
        can(request, CAP_FOWNER, NULL)) {
        request->cred.as_owner = false; /* no owner matters, and the trash is to name him */
        return true;
    }
    for (uint32_t i = 0; i < 2 && places[i] && is_refused(request, result); i++) {
        struct wire_attr dir, attr;
        if (client_getattr(client, &request->cred, places[i]->dir, &dir) < 0)
            return false;
        if (!(dir.mode & S_ISVTX) ||
            client_lookup(client, &request->cred, dir.ino, places[i]->name, &attr) < 0)
            continue;
        if (!fuse_is_sure_of_name(request, places[i], &dir, &attr) && !owns(request, &dir) &&
            !is_whiteout(&attr) && is_stranger(request, &attr)) {
            request->lacks_lookup = request->front->options.idmap;
            return false;
        }
        is_foreign |= attr.uid != request->cred.uid && dir.uid != request->cred.uid;
        owners[count++] = attr.uid;
    }
    if (!is_foreign) /* the name may have gone since a try in nobody's name */
        return is_refused(request, result) && request->front->options.idmap;
    if (owners[0] == owners[count - 1])
        request->cred.uid = owners[0]; /* N1 */
    else
        request->cred.as_owner = false;
    return true;
}

bool fuse_owner_removes(struct fuse_request *request, int result, const struct client_place *place,
                        const struct client_place *other)
{
    return removes(request, result, place, other) || may_have_tried_again(request, result);
}

int fuse_owner_verdict(const struct fuse_request *request, int result)
{
    return result == -EPERM && request->lacks_lookup && request->cred.yields ? -ERR_CROSSED
                                                                             : result;
}

void fuse_owner_claim_names(struct fuse_request *request, const struct client_place *place,
                            const struct client_place *other)
{
    struct wire_attr dir;
    claim(request);
    /* A try in nobody's name would end a delegation. */
    if (request->front->options.idmap && get_attr(request, &dir) && (dir.mode & S_ISVTX))
        (void)removes(request, -EPERM, place, other);
}

void fuse_owner_makes(struct fuse_request *request, uint32_t mode)
{
    struct wire_attr dir;
    if (!wire_mode_lends_group(mode) || !is_believed(request) || !get_attr(request, &dir) ||
        (!fuse_is_sure_of_mode(request, request->node, &dir) && fuse_idmap_learn(request) &&
         is_outsider(request, dir.gid) && !can(request, CAP_FSETID, &dir)))
        return;
    request->groups[0] = dir.gid;
    request->cred.groups = request->groups;
    request->cred.group_count = 1;
}

/* ---- the last try of an open (again.c) ------------------------------------------------------- */

/* can() alone takes the root of a user namespace for the mounter of an overlay (N2). */
static bool overrides(const struct fuse_request *request, const char *status,
                      const struct wire_attr *attr)
{
    const bool only_reads = !(request->cred.access & (META_WRITES | META_EXECS));
    const uint32_t needed = only_reads && has_effective(status, CAP_DAC_READ_SEARCH)
                                ? CAP_DAC_READ_SEARCH
                                : CAP_DAC_OVERRIDE;
    return has_effective(status, needed) && can(request, needed, attr);
}

/* With the option idmap, his numbers may mean others. Only the file's own can be compared. */
static void name_caller(struct fuse_request *request, const char *status,
                        const struct wire_attr *attr)
{
    const bool is_named = !request->front->options.idmap;
    uint32_t count = is_named ? fuse_caller_groups(request, request->groups) : 0;
    const bool has_all = is_named && count < META_GROUPS_MAX;
    request->is_known = has_all || !(attr->flags & ATTR_ACL);
    if (!is_named && owns(request, attr))
        request->cred.uid = attr->uid;
    if (!has_all && request->is_known) { /* without an ACL, no other group matters */
        request->groups[0] = attr->gid;
        count = shows_group(request, status, attr->gid);
    }
    request->cred.groups = request->groups;
    request->cred.group_count = count;
}

/* An overlay acts as another user than the thread's. So does a thread of the kernel's NFS server,
 * which has no memory of its own. */
static bool acts_as_himself(const struct fuse_request *request, const char *status)
{
    return fuse_caller_uid(request) == fuse_status_id(status, "\nUid:") &&
           strstr(status, "\nVmSize:");
}

/* Returns the file's count of changes. 0: it was not asked for. */
static may_yield uint64_t show_caller(struct fuse_request *request)
{
    struct wire_attr attr = {0};
    request->is_known = request->cred.uid == 0;
    char *status = request->is_known ? NULL : fuse_caller_whole_status(request);
    if (status && acts_as_himself(request, status) && get_attr(request, &attr)) {
        const bool is_told = !request->front->options.idmap || fuse_idmap_tells(request);
        if (overrides(request, status, &attr) && !request->replied) { /* Y2 in idmap.c */
            request->cred.uid = 0;
            request->is_known = true;
        } else if (is_told) {
            name_caller(request, status, &attr);
        }
    }
    mem_free(status);
    return attr.change;
}

void fuse_owner_opens(struct fuse_request *request, struct fuse_judged judged)
{
    const bool shows = (judged.is_last || fuse_is_second_try(request)) && is_believed(request);
    const uint64_t change = shows ? show_caller(request) : 0;
    request->is_known &= judged.is_last;
    const bool may_be_mixed = request->is_known && change != judged.change;
    request->cred.judged_age_ns = may_be_mixed ? 0 : env_now_ns() - judged.ns + 1;
}

int fuse_owner_opened(struct fuse_request *request, int result)
{
    struct wire_attr attr;
    return result == -ESTALE && request->is_known && get_attr(request, &attr) && attr.nlink > 0
               ? -EACCES
               : result;
}

/* ---- what a change of bytes takes away ------------------------------------------------------- */

static bool loses_group(const void *caller, uint32_t gid)
{
    return is_outsider(caller, gid) && !can(caller, CAP_FSETID, NULL);
}

void fuse_caller_disarms(const struct fuse_request *request, struct client_setattr *set)
{
    set->valid |= CLIENT_KILL_PRIV;
    set->is_outsider = loses_group;
    set->caller = request;
}

int fuse_drop_set_id(struct fuse_request *request, const struct client_file *file)
{
    struct wire_attr attr;
    struct client_setattr set = {0};
    client_file_attr(file, &attr);
    fuse_caller_disarms(request, &set);
    if (client_mode_disarmed(&set, &attr) == attr.mode)
        return 0;
    client_parts_end(request->front->client, attr.ino); /* this recalls a shared lease */
    int result = client_setattr(request->front->client, &request->cred, attr.ino, &set, &attr);
    if (result == 0) /* a write tells the kernel of no new mode */
        fuse_forget_attr(request, attr.ino);
    return result;
}

int fuse_drop_capability(struct fuse_request *request, const struct wire_attr *attr)
{
    if (!(attr->flags & ATTR_CAPABLE))
        return 0;
    int result = client_removexattr(request->front->client, &request->cred, attr->ino,
                                    slice_of(META_CAPABILITY, strlen(META_CAPABILITY)));
    return result == -ENODATA ? 0 : result;
}

int fuse_disarm(struct fuse_request *request, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const bool keeps = !(attr.mode & (S_ISUID | S_ISGID)) || fuse_caller_uid(request) == 0 ||
                       can(request, CAP_FSETID, NULL);
    const int result = keeps ? 0 : fuse_drop_set_id(request, file);
    return result < 0 ? result : fuse_drop_capability(request, &attr);
}
