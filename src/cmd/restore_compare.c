/* SPDX-License-Identifier: MIT */
/* What a restore has to change (theory in snapshot_restore.c): names of then and of now are
 * compared, in the directories of which servers say that they have changed. */
#include "cmd/restore_internal.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/client_volume.h"
#include "cmd/report.h"
#include "cmd/restore_inode.h"
#include "env/gather.h"

/* ---- what is known --------------------------------------------------------------------------- */

struct inode *restore_find(const struct restore *restore, uint64_t ino)
{
    struct htable_node *node = htable_first(&restore->table, hash_u64(ino));
    return node ? container_of(node, struct inode, node) : NULL;
}

struct inode *restore_learn(struct restore *restore, uint64_t ino, bool is_dir)
{
    struct inode *inode = restore_find(restore, ino);
    if (inode)
        return inode;
    inode = mem_zalloc(sizeof *inode);
    inode->ino = ino;
    inode->is_dir = is_dir;
    htable_insert(&restore->table, &inode->node, hash_u64(ino));
    if (restore->count == restore->room) {
        restore->room = MAX(2 * restore->room, 256u);
        restore->inodes = mem_realloc(restore->inodes, restore->room * sizeof(restore->inodes[0]));
    }
    restore->inodes[restore->count++] = inode;
    return inode;
}

void restore_add(struct entries *entries, uint64_t dir, const struct name *name)
{
    if (entries->count == entries->room) {
        entries->room = MAX(2 * entries->room, 64u);
        entries->all = mem_realloc(entries->all, entries->room * sizeof entries->all[0]);
    }
    entries->all[entries->count++] = (struct entry){.dir = dir,
                                                    .name = report_text("%s", name->text),
                                                    .ino = name->ino,
                                                    .is_dir = name->is_dir};
}

uint64_t restore_past(const struct restore *restore, uint64_t ino)
{
    const struct past_id id = {ino, restore->past.volume, restore->past.snapshot};
    return client_past_number(restore->job->client, &id);
}

/* A volume is in the way. */
static int stopped_by(struct restore *restore, const char *name)
{
    restore->border = report_text("%s", name);
    return -EBUSY;
}

/* ---- finding out ----------------------------------------------------------------------------- */

int restore_walk(struct restore *restore, uint64_t top, bool past)
{
    uint64_t *dirs = mem_alloc(sizeof *dirs);
    uint32_t count = 1, room = 1;
    int result = 0;
    dirs[0] = top;
    for (uint32_t i = 0; i < count && result == 0; i++) {
        struct names names;
        result = names_list(restore->job, past ? restore_past(restore, dirs[i]) : dirs[i], &names);
        for (uint32_t k = 0; k < names.count; k++) {
            const struct name *name = &names.all[k];
            struct inode *inode = restore_learn(restore, name->ino, name->is_dir);
            *(past ? &inode->was : &inode->is) = true;
            if (!name->is_dir || (!past && file_begins_volume(restore->job, name->ino)))
                continue;
            if (count == room) {
                room *= 2;
                dirs = mem_realloc(dirs, room * sizeof *dirs);
            }
            dirs[count++] = name->ino;
        }
        names_fini(&names);
    }
    mem_free(dirs);
    return result;
}

static may_yield int find_changed(struct restore *restore)
{
    struct client_changes changes;
    const uint64_t older = restore_past(restore, restore->volume);
    int result = client_changed(restore->job->client, older, restore->volume, &changes);
    for (uint32_t i = 0; i < changes.count && result == 0; i++) {
        const struct wire_changed *row = &changes.all[i];
        struct inode *inode = restore_find(restore, row->ino);
        if (!inode && !restore->whole)
            continue;
        if (!inode) {
            inode = restore_learn(restore, row->ino, S_ISDIR(row->mode));
            inode->was = row->flags & CHANGED_WAS;
            inode->is = row->flags & CHANGED_IS;
        }
        inode->changed |=
            S_ISDIR(row->mode) || (row->flags & (CHANGED_ITSELF | CHANGED_XATTRS | CHANGED_BYTES));
    }
    client_changes_fini(&changes);
    return result;
}

/* A name that means another inode now. If that one is new, and the old one is gone, it can stand
 * for that. */
struct pair {
    const struct name *then;
    const struct name *now;
    bool claims; /* is the first pair of the two */
};
struct pairs {
    struct restore *restore;
    struct pair *all;
    uint32_t count;
};

static bool claim(struct restore *restore, const struct pair *pair)
{
    struct inode *gone = restore_learn(restore, pair->then->ino, pair->then->is_dir);
    struct inode *other = restore_learn(restore, pair->now->ino, pair->now->is_dir);
    if (gone->is || gone->now != 0 || other->was || other->taken || gone->is_dir != other->is_dir ||
        file_begins_volume(restore->job, other->ino))
        return false;
    gone->was = other->taken = true;
    gone->now = other->ino;
    return true;
}

/* Are they of one kind, with the same rights? Else the claim is given up. */
static may_yield int check_claim(void *context, uint32_t index)
{
    struct pairs *pairs = context;
    struct restore *restore = pairs->restore;
    struct file_job *job = restore->job;
    const struct pair *pair = &pairs->all[index];
    const uint64_t ino = pair->now->ino;
    struct wire_attr attr = {0};
    if (!pair->claims)
        return 0;
    int result = client_getattr(job->client, &job->cred, ino, &attr);
    bool known = restore->whole || pair->now->is_dir || attr.nlink == 1; /* all its names are */
    if (result == 0 && known)
        result = restore_may_stand(job, restore_past(restore, pair->then->ino), &attr);
    if (result == 0) {
        restore_find(restore, pair->then->ino)->now = 0;
        restore_find(restore, ino)->taken = false;
    }
    return MIN(result, 0);
}

static may_yield int match(struct pairs *pairs, uint64_t dir)
{
    const struct gather_width width = {"restore-match", RESTORE_WIDTH};
    struct restore *restore = pairs->restore;
    for (uint32_t i = 0; i < pairs->count; i++)
        pairs->all[i].claims = claim(restore, &pairs->all[i]);
    int result = gather_each(pairs->count, width, check_claim, pairs);
    for (uint32_t i = 0; i < pairs->count && result == 0; i++) {
        const struct pair *pair = &pairs->all[i];
        bool stands = restore_find(restore, pair->then->ino)->now == pair->now->ino;
        if (stands && pair->now->is_dir)
            restore_add(&restore->instead, pair->now->ino, pair->then);
        if (stands)
            continue;
        if (file_begins_volume(restore->job, pair->now->ino))
            return stopped_by(restore, pair->now->text);
        restore_add(&restore->extra, dir, pair->now);
        restore_add(&restore->missing, dir, pair->then);
    }
    return result;
}

int restore_match(struct restore *restore, uint64_t dir, const struct name *then,
                  const struct name *now)
{
    struct pair pair = {.then = then, .now = now};
    return match(&(struct pairs){restore, &pair, 1}, dir);
}

/* Compare a directory of the snapshot with what it is now. */
static may_yield int compare_dir(struct restore *restore, uint64_t past, uint64_t dir)
{
    struct names then = {0}, now = {0};
    struct pairs pairs = {.restore = restore};
    int result = names_list(restore->job, restore_past(restore, past), &then);
    if (result == 0)
        result = names_list(restore->job, dir, &now);
    pairs.all = mem_alloc((MIN(then.count, now.count) + 1) * sizeof pairs.all[0]);
    for (uint32_t i = 0, k = 0; result == 0 && (i < then.count || k < now.count);) {
        int order = i == then.count  ? 1
                    : k == now.count ? -1
                                     : strcmp(then.all[i].text, now.all[k].text);
        if (order < 0)
            restore_add(&restore->missing, dir, &then.all[i]);
        else if (order > 0 && !file_begins_volume(restore->job, now.all[k].ino))
            restore_add(&restore->extra, dir, &now.all[k]);
        else if (order == 0 && then.all[i].ino != now.all[k].ino)
            pairs.all[pairs.count++] = (struct pair){.then = &then.all[i], .now = &now.all[k]};
        i += order <= 0;
        k += order >= 0;
    }
    if (result == 0)
        result = match(&pairs, dir);
    mem_free(pairs.all);
    names_fini(&then);
    names_fini(&now);
    return result;
}

/* Directories of the snapshot may have been moved into one that was made since. */
static may_yield int look_inside(struct restore *restore)
{
    uint64_t *dirs = mem_alloc((restore->extra.count + 1) * sizeof *dirs);
    uint32_t count = 0, room = restore->extra.count + 1;
    int result = 0;
    for (uint32_t i = 0; i < restore->extra.count; i++) {
        const struct entry *entry = &restore->extra.all[i];
        const struct inode *inode = restore_find(restore, entry->ino);
        if (entry->is_dir && !(inode && inode->was))
            dirs[count++] = entry->ino;
    }
    for (uint32_t i = 0; i < count && result == 0; i++) {
        struct names names;
        result = names_list(restore->job, dirs[i], &names);
        for (uint32_t k = 0; k < names.count; k++) {
            struct inode *inode = restore_find(restore, names.all[k].ino);
            if (!names.all[k].is_dir)
                continue;
            if (file_begins_volume(restore->job,
                                   names.all[k].ino)) { /* it would go with the directory */
                result = stopped_by(restore, names.all[k].text);
                break;
            }
            if (inode && inode->was) {
                inode->dir = dirs[i];
                inode->name = report_text("%s", names.all[k].text);
                continue;
            }
            if (count == room) {
                room *= 2;
                dirs = mem_realloc(dirs, room * sizeof *dirs);
            }
            dirs[count++] = names.all[k].ino;
        }
        names_fini(&names);
    }
    mem_free(dirs);
    return result;
}

/* Has a directory of the snapshot still the name that it had there? 1, 0 or an error. */
static may_yield int is_in_place(const struct restore *restore, uint64_t dir)
{
    struct file_job *job = restore->job;
    const struct slice up = slice_of("..", 2);
    struct wire_attr then, now;
    for (uint32_t i = 0; i < restore->missing.count; i++) {
        if (restore->missing.all[i].ino == dir)
            return 0;
    }
    int result = client_lookup(job->client, &job->cred, restore_past(restore, dir), up, &then);
    if (result == 0)
        result = client_lookup(job->client, &job->cred, dir, up, &now);
    if (result < 0)
        return result;
    const uint64_t parent = client_past_ino(job->client, then.ino);
    const struct inode *known = restore_find(restore, parent);
    return parent == now.ino || (known && known->now == now.ino); /* or one that stands for it */
}

/* A volume has begun in a directory of the snapshot. The names that this had cannot come back while
 * the volume is in its place. */
static may_yield int check_border(struct restore *restore, uint64_t dir)
{
    struct file_job *job = restore->job;
    struct names names;
    char path[PATH_ROOM];
    int result = names_list(job, restore_past(restore, dir), &names);
    if (result == 0 && names.count > 0)
        result = is_in_place(restore, dir);
    names_fini(&names);
    if (result <= 0)
        return result;
    result = client_path(job->client, &job->cred, dir, path, sizeof path);
    return result < 0 ? result : stopped_by(restore, file_base(path));
}

int restore_compare(struct restore *restore)
{
    int result = find_changed(restore);
    for (uint32_t i = 0; i < restore->count && result == 0; i++) {
        const struct inode *inode = restore->inodes[i];
        if (inode->was && inode->is && inode->is_dir && inode->changed &&
            (inode->ino == restore->volume || !file_begins_volume(restore->job, inode->ino)))
            result = compare_dir(restore, inode->ino, inode->ino);
    }
    for (uint32_t i = 0; i < restore->instead.count && result == 0; i++) {
        const struct entry dir = restore->instead.all[i]; /* the list may grow */
        result = compare_dir(restore, dir.ino, dir.dir);
    }
    for (uint32_t i = 0; i < restore->count && result == 0; i++) {
        const struct inode *inode = restore->inodes[i];
        if (inode->was && inode->is && inode->ino != restore->volume &&
            file_begins_volume(restore->job, inode->ino))
            result = check_border(restore, inode->ino);
    }
    return result < 0 ? result : look_inside(restore);
}
