/* SPDX-License-Identifier: MIT */
/* What only an inode's owner or a member of its group may do.
 *
 * Problem. Linux allows chmod, chown, utimes and a new ACL by the owner and group that it heard of
 * last, however long ago (setattr_prepare). Another mount may have given the file to root since.
 * Its former owner could then make it a set-user-id program of root, by any descriptor. Servers
 * cannot judge alone, because they know no capabilities.
 *
 * Way. The request says that it counts only if the caller is the owner. That costs nothing. If it
 * is refused, /proc says whether he has the capability. He then asks again in the owner's name.
 *
 *     SETATTR as 1001 --> EPERM --> the owner is 0 --> CAP_FOWNER? --yes--> SETATTR as 0
 *
 * Invariants.
 * N1. The owner is compared in the transaction that makes the change, also in a second try.
 * N2. A capability counts only for owners whom the caller's user namespace has. Anybody can get
 *     all capabilities in a new one.
 * N3. A program gets the set-group-id bit only from a member of the group that it has then.
 *
 * Limits. With the option idmap, nothing tells which number the caller has on this mount. So the
 * kernel's word counts there. If /proc does not show a caller, he has no capabilities, and the
 * kernel's word counts for his groups.
 *
 * Not here. That the new owner may act at once (names.c). */
#include "front/fuse/owner.h"
#include "front/fuse/patience.h"

#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "format/set_id.h"
#include "front/fuse/aside.h"
#include "map/rights.h"

/* ---- the caller ------------------------------------------------------------------------------ */

/* N2. A map shows the reader's numbers in its second column, unless it is the reader's own. */
static bool has_number(const struct fuse_request *request, const char *map, uint32_t id)
{
    char his[FUSE_CALLER_TEXT], ours[FUSE_CALLER_TEXT];
    if (!fuse_thread_read(env_pid(), map, ours))
        return true; /* this kernel has no user namespaces */
    if (!fuse_thread_read(request->head.pid, map, his))
        return false;
    if (strcmp(his, ours) == 0)
        return true;
    for (char *at = his; strchr(at, '\n'); at = strchr(at, '\n') + 1) {
        (void)!strtoull(at, &at, 10);
        const uint64_t first = strtoull(at, &at, 10), count = strtoull(at, &at, 10);
        if (id >= first && id - first < count)
            return true;
        if (*at != '\n')
            break;
    }
    return false;
}

bool fuse_caller_can(const struct fuse_request *request, uint32_t capability,
                     const struct wire_attr *attr)
{
    char text[FUSE_CALLER_TEXT];
    if (!fuse_caller_status(request, text))
        return false;
    /* An overlay acts with the rights of who has mounted it. /proc does not show those. */
    const bool borrows = fuse_caller_uid(request) != fuse_status_id(text, "\nUid:");
    return (borrows || (fuse_status_mask(text, "CapEff:") >> capability & 1)) &&
           has_number(request, "uid_map", attr->uid) && has_number(request, "gid_map", attr->gid);
}

/* Is it sure that the caller is neither root nor in the group? */
static bool is_outsider(const void *caller, uint32_t gid)
{
    const struct fuse_request *request = caller;
    char text[FUSE_CALLER_TEXT];
    if (request->head.gid == gid || fuse_caller_uid(request) == 0 ||
        !fuse_caller_status(request, text) || fuse_status_id(text, "\nGid:") == gid)
        return false;
    char *at = strstr(text, "\nGroups:");
    if (!at || !strchr(at + 1, '\n')) /* he has more groups than we read */
        return false;
    for (at += strlen("\nGroups:"); at[strspn(at, " \t")] != '\n';) {
        const char *before = at;
        if (strtoull(at, &at, 10) == gid || at == before)
            return false;
    }
    return true;
}

void fuse_caller_disarms(const struct fuse_request *request, struct client_setattr *set)
{
    set->valid |= CLIENT_KILL_PRIV;
    set->is_outsider = is_outsider;
    set->caller = request;
}

/* ---- requests -------------------------------------------------------------------------------- */

static may_yield bool get_attr(const struct fuse_request *request, struct wire_attr *ret_attr)
{
    return client_getattr(request->front->client, &request->cred, request->head.nodeid, ret_attr) ==
           0;
}

void fuse_owner_claim(struct fuse_request *request, uint32_t mode)
{
    struct wire_attr attr;
    /* Under a key that renumbers, servers judge all by themselves. */
    if (request->head.uid == 0 || request->head.uid == FUSE_ID_UNKNOWN ||
        map_rights_renumber(client_rights(request->front->client)))
        return;
    request->cred.as_owner = true;
    if (wire_mode_lends_group(mode) && get_attr(request, &attr) && /* N3 */
        (!is_outsider(request, attr.gid) || fuse_caller_can(request, CAP_FSETID, &attr)))
        request->cred.gid = attr.gid;
}

bool fuse_owner_stands_in(struct fuse_request *request, int result, uint32_t capability)
{
    struct wire_attr attr;
    if (result != -EPERM || !request->cred.as_owner || request->replied ||
        !get_attr(request, &attr) || attr.uid == request->cred.uid ||
        !fuse_caller_can(request, capability, &attr))
        return false;
    request->cred.uid = attr.uid; /* N1 */
    return true;
}

void fuse_owner_makes(struct fuse_request *request, uint32_t mode)
{
    if (!wire_mode_lends_group(mode))
        return;
    request->cred.groups = request->groups;
    request->cred.group_count = fuse_caller_groups(request, request->groups);
}
