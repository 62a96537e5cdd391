/* SPDX-License-Identifier: MIT */
/* claudefs snapshot diff: what has changed in a volume since a snapshot.
 *
 * Problem. To compare two trees file by file takes as long as they are large.
 *
 * Way. Servers know which inodes have changed (meta/changed.c). Of each directory among them, the
 * names of then and of now are compared. What has lost a name and got another one was moved.
 * Directories that are new are walked through. So the work is that of the directories in which
 * something has changed.
 *
 * What somebody has changed and changed back is no change, nor is a file that was made again with
 * all that it had: so after a restore there is nothing to tell. Servers say of most inodes whether
 * they are others. Of the rest, whose attributes are the same, extended attributes and bytes are
 * compared.
 *
 * An inode that is stale may be gone from the volume, or its snapshot may have been removed. The
 * error does not say which. A snapshot leaves the list before any group forgets it. So nothing is
 * printed unless both snapshots are still in the list at the end.
 *
 * Limits. Of a file with several names that was changed, only the place is looked at where it was
 * made, or moved to last. */
#include "cmd/snapshot_admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/errors.h"
#include "base/hash.h"
#include "base/htable.h"
#include "base/mem.h"
#include "client/client_volume.h"
#include "client/past.h"
#include "cmd/dir_names.h"
#include "cmd/report.h"
#include "cmd/restore_inode.h"

enum { DEPTH_MAX = 4096, PLACE_TRIES = 3 };

/* Where a directory has its name. Inode numbers here are those of the servers. */
struct dir_place {
    struct htable_node node; /* in tree.places, by ino */
    uint64_t ino;
    uint64_t parent;
    char *name;
};

/* The volume in one of its states. */
struct tree {
    struct file_job *job;
    struct past_id root;  /* snapshot 0: as it is now */
    struct htable places; /* struct dir_place: those that were seen so far */
};

struct diff {
    struct tree older, newer;
    struct names gone, come; /* with whole paths */
    struct names lines;      /* "M path" and so on */
    uint32_t deep;           /* directories that are too deep to have a path here */
    bool restores;           /* volumes that were made since are no change: they stay */
};

/* ---- lists ----------------------------------------------------------------------------------- */

/* Lines: by path, then by what happened. */
static int by_path(const void *a, const void *b)
{
    const char *left = ((const struct name *)a)->text, *right = ((const struct name *)b)->text;
    int order = strcmp(left + 2, right + 2);
    return order ? order : strcmp(left, right);
}

static char *text_of(const char *a, const char *b, const char *c)
{
    size_t bytes = strlen(a) + strlen(b) + strlen(c) + 1;
    char *text = mem_alloc(bytes);
    (void)snprintf(text, bytes, "%s%s%s", a, b, c);
    return text;
}

/* ---- one tree -------------------------------------------------------------------------------- */

/* What goes away while we look has gone. */
static int ignore_gone(int result)
{
    return result == -ESTALE || result == -ENOENT ? 0 : result;
}

/* Its number for this client. */
static uint64_t number_of(const struct tree *tree, uint64_t ino)
{
    const struct past_id id = {ino, tree->root.volume, tree->root.snapshot};
    return id.snapshot ? client_past_number(tree->job->client, &id) : ino;
}

static struct dir_place *find_place(const struct tree *tree, uint64_t ino)
{
    struct htable_node *node = htable_first(&tree->places, hash_u64(ino));
    return node ? container_of(node, struct dir_place, node) : NULL;
}

static void learn_place(struct tree *tree, uint64_t dir, const struct name *name)
{
    if (!name->is_dir || find_place(tree, name->ino))
        return;
    struct dir_place *place = mem_zalloc(sizeof *place);
    place->ino = name->ino;
    place->parent = dir;
    place->name = text_of(name->text, "", "");
    htable_insert(&tree->places, &place->node, hash_u64(place->ino));
}

/* names_list, and note where directories are. */
static may_yield int list_dir(struct tree *tree, uint64_t dir, struct names *ret_names)
{
    int result = names_list(tree->job, number_of(tree, dir), ret_names);
    for (uint32_t i = 0; i < ret_names->count; i++)
        learn_place(tree, dir, &ret_names->all[i]);
    return result;
}

/* Find out where a directory has its name. It may move meanwhile. -ENOENT, -ESTALE: nowhere any
 * more. */
static may_yield int look_for_place(struct tree *tree, uint64_t ino)
{
    struct file_job *job = tree->job;
    for (uint32_t i = 0; i < PLACE_TRIES && !find_place(tree, ino); i++) {
        struct wire_attr parent;
        struct names names;
        int result = client_lookup(job->client, &job->cred, number_of(tree, ino), slice_of("..", 2),
                                   &parent);
        if (result < 0)
            return result;
        result = list_dir(tree, client_past_ino(job->client, parent.ino), &names);
        names_fini(&names);
        if (ignore_gone(result) < 0)
            return result;
    }
    return find_place(tree, ino) ? 0 : -ENOENT;
}

/* "", or "a/b/" for mem_free. */
static may_yield int path_of(struct tree *tree, uint64_t dir, char **ret_path)
{
    char *path = text_of("", "", "");
    for (uint32_t depth = 0; dir != tree->root.ino; depth++) {
        struct dir_place *place = find_place(tree, dir);
        int result = place ? 0 : look_for_place(tree, dir);
        if (result == 0 && depth == DEPTH_MAX)
            result = -ELOOP;
        if (result < 0) {
            mem_free(path);
            return result;
        }
        place = find_place(tree, dir);
        char *longer = text_of(place->name, "/", path);
        mem_free(path);
        path = longer;
        dir = place->parent;
    }
    *ret_path = path;
    return 0;
}

static void tree_fini(struct tree *tree)
{
    struct htable_node *node = htable_walk(&tree->places, NULL);
    while (node) {
        struct dir_place *place = container_of(node, struct dir_place, node);
        node = htable_walk(&tree->places, node);
        htable_remove(&tree->places, &place->node);
        mem_free(place->name);
        mem_free(place);
    }
    htable_fini(&tree->places);
}

/* ---- comparing ------------------------------------------------------------------------------- */

/* One directory far down must not hide all others. */
static int ignore_deep(struct diff *diff, int result)
{
    diff->deep += result == -ELOOP;
    return result == -ELOOP ? 0 : result;
}

static void add_at(struct names *names, const char *path, const struct name *name)
{
    names_add(names, text_of(path, name->text, name->is_dir ? "/" : ""), name->ino, name->is_dir);
}

/* Is an inode now another one than it was, or than the one that had its place? Who may not look is
 * told that it is. One that goes away or is cut while we look is another one, too. 1; 0 */
static may_yield int is_other(const struct diff *diff, uint64_t then, uint64_t now, bool bytes)
{
    int same = restore_is_same(diff->older.job, number_of(&diff->older, then),
                               number_of(&diff->newer, now), bytes);
    return same != -EACCES && ignore_gone(same) < 0 ? same : same != 1;
}

static may_yield int has_changed(const struct diff *diff, const struct wire_changed *inode)
{
    if (inode->flags & CHANGED_ITSELF)
        return 1;
    if (!(inode->flags & (CHANGED_XATTRS | CHANGED_BYTES)))
        return 0;
    return is_other(diff, inode->ino, inode->ino, inode->flags & CHANGED_BYTES);
}

/* Another volume begins there, and has snapshots of its own. */
static bool is_border(const struct diff *diff, uint64_t ino)
{
    return ino != diff->newer.root.ino && file_begins_volume(diff->newer.job, ino);
}

/* Are the names in the newer directory those of another volume? A snapshot shows only its own. */
static bool hides_names(const struct diff *diff, uint64_t ino)
{
    return diff->newer.root.snapshot == 0 && is_border(diff, ino);
}

/* A directory that was there before: which names have gone and come? */
static may_yield int compare_dir(struct diff *diff, const struct wire_changed *dir)
{
    struct names then = {0}, now = {0};
    char *old_path = NULL, *new_path = NULL;
    const bool border = is_border(diff, dir->ino); /* it may have had names before that */
    int result = list_dir(&diff->older, dir->ino, &then);
    if (result == 0 && then.count == 0 && (border || !(dir->flags & CHANGED_IS))) {
        names_fini(&then);
        return 0; /* it may even be newer: any snapshot shows a border as an empty directory */
    }
    if (result == 0)
        result = path_of(&diff->older, dir->ino, &old_path);
    if (result == 0 && (dir->flags & CHANGED_IS)) {
        result = ignore_gone(path_of(&diff->newer, dir->ino, &new_path));
        if (result == 0 && new_path && !hides_names(diff, dir->ino))
            result = ignore_gone(list_dir(&diff->newer, dir->ino, &now));
    }
    for (uint32_t i = 0, k = 0; result == 0 && (i < then.count || k < now.count);) {
        int order = i == then.count  ? 1
                    : k == now.count ? -1
                                     : strcmp(then.all[i].text, now.all[k].text);
        bool same = order == 0 && then.all[i].ino == now.all[k].ino;
        if (order <= 0 && !same)
            add_at(&diff->gone, old_path, &then.all[i]);
        if (order >= 0 && !same && !(diff->restores && is_border(diff, now.all[k].ino)))
            add_at(&diff->come, new_path, &now.all[k]);
        i += order <= 0;
        k += order >= 0;
    }
    if (result == 0 && new_path && !border)
        result = has_changed(diff, dir);
    if (result > 0)
        names_add(&diff->lines, text_of("M ", *new_path ? new_path : "./", ""), 0, true);
    mem_free(old_path);
    mem_free(new_path);
    names_fini(&then);
    names_fini(&now);
    return MIN(result, 0);
}

/* What is in directories that were made since. */
static may_yield int walk_new(struct diff *diff)
{
    struct names inside;
    names_sort(&diff->gone, names_by_ino);
    for (uint32_t i = 0; i < diff->come.count; i++) {
        const struct name dir = diff->come.all[i];
        uint32_t low = 0, high = diff->gone.count;
        while (low < high) {
            uint32_t middle = (low + high) / 2;
            if (diff->gone.all[middle].ino < dir.ino)
                low = middle + 1;
            else
                high = middle;
        }
        bool was_there = low < diff->gone.count && diff->gone.all[low].ino == dir.ino;
        bool looks = dir.is_dir && !was_there && !hides_names(diff, dir.ino);
        int result = looks ? list_dir(&diff->newer, dir.ino, &inside) : 1;
        if (result < 0 && ignore_gone(result) < 0)
            return result;
        if (result != 0)
            continue;
        for (uint32_t k = 0; k < inside.count; k++)
            add_at(&diff->come, dir.text, &inside.all[k]);
        names_fini(&inside);
    }
    return 0;
}

typedef may_yield int (*pair_fn)(struct diff *diff, const struct name *then,
                                 const struct name *now);

/* Take out of both lists what is equal by that order, and call fn for each pair. */
static may_yield int pair_up(struct diff *diff, int (*order)(const void *, const void *),
                             pair_fn fn)
{
    struct names *gone = &diff->gone, *come = &diff->come;
    uint32_t gone_left = 0, come_left = 0;
    int result = 0;
    names_sort(gone, order);
    names_sort(come, order);
    for (uint32_t i = 0, k = 0; i < gone->count || k < come->count;) {
        int which = i == gone->count   ? 1
                    : k == come->count ? -1
                                       : order(&gone->all[i], &come->all[k]);
        if (which < 0) {
            gone->all[gone_left++] = gone->all[i++];
        } else if (which > 0) {
            come->all[come_left++] = come->all[k++];
        } else {
            if (result == 0)
                result = fn(diff, &gone->all[i], &come->all[k]);
            mem_free(gone->all[i++].text);
            mem_free(come->all[k++].text);
        }
    }
    gone->count = gone_left;
    come->count = come_left;
    return result;
}

/* The same name of the same inode, in a directory that was made again. */
static int tell_nothing(struct diff *diff, const struct name *then, const struct name *now)
{
    (void)diff;
    (void)then;
    (void)now;
    return 0;
}

static int tell_moved(struct diff *diff, const struct name *then, const struct name *now)
{
    char *from = text_of("R ", then->text, " -> ");
    names_add(&diff->lines, text_of(from, now->text, ""), 0, false);
    mem_free(from);
    return 0;
}

/* Another inode has the place of one that is gone. */
static may_yield int tell_replaced(struct diff *diff, const struct name *then,
                                   const struct name *now)
{
    int result = is_other(diff, then->ino, now->ino, true);
    if (result > 0)
        names_add(&diff->lines, text_of("M ", now->text, ""), 0, false);
    return MIN(result, 0);
}

static int by_ino(const void *a, const void *b)
{
    const uint64_t left = ((const struct name *)a)->ino, right = ((const struct name *)b)->ino;
    return left < right ? -1 : left > right;
}

static may_yield int match(struct diff *diff)
{
    int result = pair_up(diff, names_by_ino, tell_nothing);
    if (result == 0)
        result = pair_up(diff, by_ino, tell_moved);
    if (result == 0)
        result = pair_up(diff, names_by_text, tell_replaced);
    for (uint32_t i = 0; i < diff->gone.count; i++)
        names_add(&diff->lines, text_of("- ", diff->gone.all[i].text, ""), 0, false);
    for (uint32_t i = 0; i < diff->come.count; i++)
        names_add(&diff->lines, text_of("+ ", diff->come.all[i].text, ""), 0, false);
    return result;
}

static int by_parent(const void *a, const void *b)
{
    const struct wire_changed *left = a, *right = b;
    if (left->parent != right->parent)
        return left->parent < right->parent ? -1 : 1;
    return left->ino < right->ino ? -1 : left->ino > right->ino;
}

/* The changed files of one directory. */
static may_yield int name_changed(struct diff *diff, const struct wire_changed *files,
                                  uint32_t count)
{
    struct names names;
    char *path = NULL;
    int result = path_of(&diff->newer, files->parent, &path);
    if (result == 0)
        result = list_dir(&diff->newer, files->parent, &names);
    if (result == 0)
        names_sort(&names, names_by_ino);
    for (uint32_t i = 0, k = 0; result == 0 && i < names.count && k < count;) {
        if (names.all[i].ino == files[k].ino)
            names_add(&diff->lines, text_of("M ", path, names.all[i].text), 0, false);
        if (names.all[i].ino <= files[k].ino)
            i++;
        else
            k++;
    }
    if (result == 0)
        names_fini(&names);
    mem_free(path);
    return ignore_gone(result);
}

static may_yield int compare(struct diff *diff, struct client_changes *changes)
{
    struct wire_changed *all = changes->all;
    uint32_t files = 0;
    int result = 0;
    if (changes->count > 0)
        qsort(all, changes->count, sizeof all[0], by_parent);
    for (uint32_t i = 0; i < changes->count && result == 0; i++) {
        if (i > 0 && all[i].ino == all[i - 1].ino)
            continue; /* it has changed in several snapshots */
        if (!(all[i].flags & CHANGED_WAS))
            continue;
        for (uint32_t k = i + 1; k < changes->count && all[k].ino == all[i].ino; k++)
            all[i].flags |= all[k].flags & CHANGED_XATTRS; /* of its shards, only one has any */
        if (S_ISDIR(all[i].mode))
            result = ignore_deep(diff, compare_dir(diff, &all[i]));
        else
            result = has_changed(diff, &all[i]);
        if (result > 0)
            all[files++] = all[i];
        result = MIN(result, 0);
    }
    if (result == 0)
        result = walk_new(diff);
    if (result == 0)
        result = match(diff);
    for (uint32_t i = 0, end; i < files && result == 0; i = end) {
        for (end = i + 1; end < files && all[end].parent == all[i].parent;)
            end++;
        result = ignore_deep(diff, name_changed(diff, &all[i], end - i));
    }
    names_sort(&diff->lines, by_path);
    return result;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* The volume's directory in the snapshot of that name; NULL: as it is now. */
static may_yield int find_tree(struct file_job *job, const char *path, const char *snapshot,
                               struct tree *ret_tree, uint64_t *ret_number)
{
    struct wire_attr attr;
    char *list =
        snapshot ? text_of(path, "/" META_SNAPSHOTS_NAME "/", snapshot) : text_of(path, "", "");
    int result = client_walk(job->client, &job->cred, list, true, &attr);
    mem_free(list);
    *ret_tree = (struct tree){.job = job};
    htable_init(&ret_tree->places);
    if (result < 0)
        return result;
    *ret_number = attr.ino;
    ret_tree->root.ino = attr.ino;
    if (client_is_past(attr.ino) && !client_past_find(job->client, attr.ino, &ret_tree->root))
        return -ESTALE;
    return 0;
}

/* -ESTALE: the snapshot of that name was removed. It may have a successor. */
static may_yield int check_kept(const struct tree *tree, const char *path, const char *snapshot)
{
    struct tree again;
    uint64_t number;
    int result = find_tree(tree->job, path, snapshot, &again, &number);
    if (result == -ENOENT || (result == 0 && memcmp(&again.root, &tree->root, sizeof again.root)))
        result = -ESTALE;
    tree_fini(&again);
    return result;
}

/* A name may have any bytes, and must not pass for another line. */
static void show_line(const char *text)
{
    for (; *text; text++) {
        if ((unsigned char)*text < ' ' || *text == 127 || *text == '\\')
            printf("\\%03o", (unsigned char)*text);
        else
            putchar(*text);
    }
    putchar('\n');
}

/* Is it, or was it, that path or below it? */
static bool is_about(const char *line, const char *below)
{
    const char *moved = line[0] == 'R' ? strstr(line, " -> ") : NULL;
    size_t bytes = strlen(below);
    const char *paths[] = {line + 2, moved ? moved + 4 : NULL};
    bool found = bytes == 0;
    for (uint32_t i = 0; i < 2 && paths[i] && !found; i++)
        found = strncmp(paths[i], below, bytes) == 0 && strchr("/ ", paths[i][bytes]);
    return found;
}

int snapshot_show_changes(struct file_job *job, const char *path, const char *snapshot,
                          const char *later, const char *below)
{
    struct client_changes changes = {0};
    struct diff diff = {.restores = below != NULL};
    uint64_t older, newer;
    int result = find_tree(job, path, snapshot, &diff.older, &older);
    if (result == 0)
        result = find_tree(job, path, later, &diff.newer, &newer);
    if (result == 0)
        result = client_changed(job->client, older, newer, &changes);
    if (result == -EINVAL)
        return report_error(EX_USAGE, &(struct report){.what = "cannot compare",
                                                       .where = file_shown(job, path),
                                                       .why = "the first snapshot is the newer one",
                                                       .fix = "name the older one first"});
    if (result == 0)
        result = compare(&diff, &changes);
    if (result == 0)
        result = check_kept(&diff.older, path, snapshot);
    if (result == 0)
        result = check_kept(&diff.newer, path, later);
    for (uint32_t i = 0; i < diff.lines.count && result == 0; i++) {
        const char *line = diff.lines.all[i].text;
        if (i > 0 && line[0] == 'M' && diff.lines.all[i - 1].text[0] == '+' &&
            strcmp(line + 1, diff.lines.all[i - 1].text + 1) == 0)
            continue; /* a new name of a file that has changed, too */
        if (!below || is_about(diff.lines.all[i].text, below))
            show_line(diff.lines.all[i].text);
    }
    if (diff.deep > 0 && result == 0)
        fprintf(stderr, "%u directories are more than %d levels deep, and not compared\n",
                diff.deep, DEPTH_MAX);
    client_changes_fini(&changes);
    names_fini(&diff.gone);
    names_fini(&diff.come);
    names_fini(&diff.lines);
    tree_fini(&diff.older);
    tree_fini(&diff.newer);
    if (result == 0)
        return EX_OK;
    if (result == -ESTALE)
        return report_error(report_exit_code(result),
                            &(struct report){.what = "cannot compare",
                                             .where = file_shown(job, path),
                                             .why = "a snapshot was removed meanwhile",
                                             .fix = "claudefs snapshot ls PATH shows all"});
    return snapshot_failed(job, "cannot compare", path, result);
}

static may_yield int act_diff(struct file_job *job)
{
    char **arguments = job->line->arguments;
    return snapshot_show_changes(job, file_first_path(job), arguments[1],
                                 job->line->count > 2 ? arguments[2] : NULL, NULL);
}

int command_snapshot_diff(const struct command_line *line)
{
    return file_path_run(line, act_diff);
}
