/* SPDX-License-Identifier: MIT */
/* The rules are those of POSIX 1003.1e, draft 17, as in fs/posix_acl.c of Linux: entries come in
 * the order of their tags, and the mask limits all but the owner and the others. With a mask, the
 * group's permission bits show the mask. */
#include "format/posix_acl.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"

enum { VERSION = 2, HEAD_BYTES = 4 };
enum tag { USER_OBJ = 1, USER = 2, GROUP_OBJ = 4, GROUP = 8, MASK = 16, OTHER = 32 };
static_assert(sizeof(struct acl_entry) == 8, "as Linux has it");
static_assert(HEAD_BYTES + ACL_ENTRIES_MAX * 8 <= META_ACL_MAX, "the room of acl_encode");

enum map_id_kind acl_names(const struct acl_entry *entry)
{
    return entry->tag == USER ? MAP_ID_USER : entry->tag == GROUP ? MAP_ID_GROUP : MAP_ID_NEITHER;
}

/* The entry with this tag; NULL: there is none. */
static const struct acl_entry *find(const struct acl *acl, enum tag tag)
{
    for (uint32_t i = 0; i < acl->count; i++) {
        if (acl->entries[i].tag == tag)
            return &acl->entries[i];
    }
    return NULL;
}

static bool is_valid(const struct acl *acl)
{
    uint32_t seen = 0, last = 0;
    for (uint32_t i = 0; i < acl->count; i++) {
        const struct acl_entry *entry = &acl->entries[i];
        bool known = entry->tag == USER_OBJ || entry->tag == GROUP_OBJ || entry->tag == MASK ||
                     entry->tag == OTHER || acl_names(entry);
        if (!known || entry->want > 7 || entry->tag < last ||
            (entry->tag == last && !acl_names(entry)))
            return false;
        last = entry->tag;
        seen |= last;
    }
    const uint32_t needed = USER_OBJ | GROUP_OBJ | OTHER;
    return (seen & needed) == needed && (!(seen & (USER | GROUP)) || (seen & MASK));
}

int acl_decode(struct slice value, struct acl *ret_acl)
{
    const uint8_t *bytes = value.data;
    uint32_t version;
    if (value.bytes > META_ACL_MAX)
        return -E2BIG;
    if (value.bytes <= HEAD_BYTES || (value.bytes - HEAD_BYTES) % sizeof(struct acl_entry) != 0)
        return -EINVAL;
    memcpy(&version, bytes, sizeof version);
    ret_acl->count = (uint32_t)((value.bytes - HEAD_BYTES) / sizeof(struct acl_entry));
    memcpy(ret_acl->entries, bytes + HEAD_BYTES, value.bytes - HEAD_BYTES);
    return version == VERSION && is_valid(ret_acl) ? 0 : -EINVAL;
}

uint32_t acl_encode(const struct acl *acl, void *room)
{
    const uint32_t version = VERSION;
    uint32_t bytes = acl->count * (uint32_t)sizeof(struct acl_entry);
    memcpy(room, &version, sizeof version);
    memcpy((uint8_t *)room + HEAD_BYTES, acl->entries, bytes);
    return HEAD_BYTES + bytes;
}

bool acl_is_plain(const struct acl *acl)
{
    return acl->count == 3;
}

/* Which permission bits an entry shows as, by their distance from the right; -1: none. */
static int place_of(const struct acl *acl, const struct acl_entry *entry)
{
    switch ((enum tag)entry->tag) {
    case USER_OBJ:
        return 6;
    case GROUP_OBJ:
        return find(acl, MASK) ? -1 : 3;
    case MASK:
        return 3;
    case OTHER:
        return 0;
    case USER:
    case GROUP:
        break;
    }
    return -1;
}

uint32_t acl_mode(const struct acl *acl, uint32_t mode)
{
    mode &= ~0777u;
    for (uint32_t i = 0; i < acl->count; i++) {
        int place = place_of(acl, &acl->entries[i]);
        mode |= place < 0 ? 0 : (uint32_t)acl->entries[i].want << place;
    }
    return mode;
}

void acl_set_mode(struct acl *acl, uint32_t mode)
{
    for (uint32_t i = 0; i < acl->count; i++) {
        int place = place_of(acl, &acl->entries[i]);
        if (place >= 0)
            acl->entries[i].want = (uint16_t)(mode >> place & 7);
    }
}

void acl_of_mode(uint32_t mode, struct acl *ret_acl)
{
    static const enum tag tags[] = {USER_OBJ, GROUP_OBJ, OTHER};
    ret_acl->count = ARRAY_COUNT(tags);
    for (uint32_t i = 0; i < ret_acl->count; i++)
        ret_acl->entries[i] = (struct acl_entry){.tag = (uint16_t)tags[i], .id = UINT32_MAX};
    acl_set_mode(ret_acl, mode);
}

uint32_t acl_inherit(struct acl *acl, uint32_t mode)
{
    acl_set_mode(acl, acl_mode(acl, 0) & mode);
    return acl_mode(acl, mode);
}

static bool is_member(const struct acl_case *who, uint32_t gid)
{
    for (uint32_t i = 0; i < who->group_count; i++) {
        if (who->groups[i] == gid)
            return true;
    }
    return who->gid == gid;
}

int acl_judge(const struct acl *acl, const struct acl_case *who, uint32_t want)
{
    const struct acl_entry *mask = find(acl, MASK);
    uint32_t limit = mask ? mask->want : 7;
    bool in_group = false;
    if (who->uid == who->owner)
        return (find(acl, USER_OBJ)->want & want) == want ? 0 : -EACCES;
    for (uint32_t i = 0; i < acl->count; i++) {
        const struct acl_entry *entry = &acl->entries[i];
        bool allows = (entry->want & limit & want) == want;
        if (entry->tag == USER && entry->id == who->uid)
            return allows ? 0 : -EACCES;
        bool his = entry->tag == GROUP_OBJ ? is_member(who, who->owner_group)
                                           : entry->tag == GROUP && is_member(who, entry->id);
        if (his && allows)
            return 0;
        in_group |= his;
    }
    return !in_group && (find(acl, OTHER)->want & want) == want ? 0 : -EACCES;
}
