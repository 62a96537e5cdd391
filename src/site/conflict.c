/* SPDX-License-Identifier: MIT */
/* Reports and losers (S6; the layout is in report.h).
 *
 * They stay in their volume, so they count in its quota, and no key for another volume sees them.
 * Only root may enter their directories: the loser may have been in one that others cannot read.
 *
 * The numbers of reports and of their directories are hashes. So both sites make the same
 * .conflicts, and a conflict that is met twice has one report. */
#include <stdio.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "site/merge.h"

enum { PATH_BYTES = 4096, TRIES_MAX = 16 };

uint64_t site_own_ino(uint64_t hash, bool is_dir)
{
    return (hash_u64(hash) % MAP_META_SLOTS) << META_INO_BITS | (is_dir ? META_INO_DIR : 0) |
           (uint64_t)INO_SITE_KEPT << INO_SITE_SHIFT | (hash & INO_OWN_MASK);
}

static struct slice text_of(const char *text)
{
    return slice_of(text, strlen(text));
}

/* A step that makes something of root's, with marks. */
static void step_own(struct site *site, struct step *step, uint64_t ino, uint32_t mode)
{
    const struct file_time now = file_time_at(site_wall_ns(site));
    step_init(step, &(struct offer){.head = {.ino = ino, .mode = mode, .btime = now}});
    step->head.does = FEED_MAKES | FEED_OWN | FEED_DURABLE;
    step->head.fills = FEED_WHOLE;
}

/* ---- directories ----------------------------------------------------------------------------- */

/* Both sites try the same name first. A user can take that one, too, but not a random one. */
int conflict_push_aside(struct site *site, struct client_place place, uint64_t ino, uint32_t volume)
{
    char name[META_NAME_MAX];
    struct offer ours;
    struct step step;
    int result = site_look(site, ino, 0, &ours);
    if (result < 0)
        return result;
    step_init(&step, &ours);
    step_remove(&step, place);
    step.head.does |= FEED_OWN;
    offer_fini(&ours);
    result = -EEXIST;
    for (uint32_t i = 0; i < 2 && result == -EEXIST; i++) {
        snprintf(name, sizeof name, "%.*s~%llx", (int)MIN(place.name.bytes, 200u),
                 (const char *)place.name.data,
                 (unsigned long long)(i == 0 ? ino : env_entropy_u64()));
        step_add(&step, (struct client_place){place.dir, text_of(name)}, volume);
        result = step_run(site, &step);
    }
    return result;
}

/* *dir becomes its entry of that name, which is made if need be. */
static may_yield int enter(struct site *site, uint64_t *dir, struct slice name, uint32_t volume)
{
    const struct client_place place = {*dir, name};
    uint64_t ino, salt = 0;
    struct step step;
    for (uint32_t i = 0; i < TRIES_MAX; i++) {
        int result = site_find(site, place, &ino);
        if (result == 0 && (ino & META_INO_DIR) && ino_site(ino) == INO_SITE_KEPT) {
            *dir = ino;
            return 0;
        }
        if (result == 0 && ino != 0) { /* it could be a user's own directory, to read losers */
            result = conflict_push_aside(site, place, ino, volume);
        } else if (result == 0) {
            ino = site_own_ino(hash_bytes(name.data, name.bytes, *dir + salt), true);
            step_own(site, &step, ino, S_IFDIR | S_IRWXU);
            step_add(&step, place, volume);
            result = step_run(site, &step);
            salt = result == -ERR_CHANGED ? env_entropy_u64() : salt; /* it is elsewhere */
        }
        if (result < 0 && result != -ERR_CHANGED && result != -EEXIST)
            return result == -ENOENT ? -ERR_CHANGED : result;
    }
    return -ERR_CHANGED;
}

/* ---- the report ------------------------------------------------------------------------------ */

struct paths {
    char volume[PATH_BYTES];
    char dir[PATH_BYTES];
    char name[META_NAME_MAX];
    struct site_report report;
    char text[SITE_REPORT_MAX];
};

static may_yield void name_volume(struct site *site, uint64_t root, struct paths *paths)
{
    if (client_path(site->client, &site_root, root, paths->volume, sizeof paths->volume) < 0)
        strcpy(paths->volume, "/...");
}

/* A path that cannot be told is no reason to keep a conflict open. */
static may_yield void name_loser(struct site *site, const struct conflict *conflict,
                                 struct paths *paths)
{
    const struct wire_feed_inode *loser = &conflict->loser->head;
    struct client_place place = conflict->place;
    char *path = paths->report.path;
    const size_t skip = loser->root == CFS_ROOT_INO ? 0 : strlen(paths->volume);
    if (loser->ino == CFS_ROOT_INO) {
        strcpy(path, "/");
        return;
    }
    if (place.dir == 0 && site_find_name(site, conflict->loser, paths->name, &place) < 0) {
        snprintf(path, SITE_PATH_MAX, "/.../inode-%llu", (unsigned long long)loser->ino);
        return;
    }
    const bool is_known =
        client_path(site->client, &site_root, place.dir, paths->dir, sizeof paths->dir) == 0 &&
        strncmp(paths->dir, paths->volume, skip) == 0 &&
        strlen(paths->dir + skip) + place.name.bytes + 2 <= SITE_PATH_MAX;
    const char *dir = !is_known ? "/..." : place.dir == loser->root ? "" : paths->dir + skip;
    const size_t bytes = strlen(dir);
    memcpy(path, dir, bytes);
    path[bytes] = '/';
    memcpy(path + bytes + 1, place.name.data, place.name.bytes);
}

static void tell(struct site *site, const struct paths *paths)
{
    const struct site_report *report = &paths->report;
    char id[SITE_ID_BYTES];
    site_report_id(report, id);
    site->stats.conflicts++;
    log_warn("site-conflict", "id=%s kind=%s ino=%llx why=\"%s\" fix=\"claudefs conflict show %s\"",
             id, site_conflict_row(report->kind)->word, (unsigned long long)report->ino,
             site_conflict_row(report->kind)->what, id);
    if (site->options.conflict)
        site->options.conflict(site->options.context, site_view(site)->site->settings.hook,
                               paths->volume, report);
}

void conflict_heard(struct site *site, const struct offer *report)
{
    struct paths *paths = mem_zalloc(sizeof *paths);
    if (site_report_parse(report->data, &paths->report) == 0) {
        name_volume(site, report->head.root, paths);
        tell(site, paths);
    }
    mem_free(paths);
}

static may_yield int write_report(struct site *site, struct paths *paths, uint64_t dir,
                                  uint32_t volume)
{
    char name[SITE_ID_BYTES + sizeof SITE_REPORT_SUFFIX];
    struct step step;
    site_report_id(&paths->report, name);
    strcat(name, SITE_REPORT_SUFFIX);
    step_own(site, &step, (uint64_t)INO_SITE_REPORT << INO_SITE_SHIFT | paths->report.id,
             S_IFREG | S_IRUSR | S_IWUSR);
    step_add(&step, (struct client_place){dir, text_of(name)}, volume);
    step.head.sets = FEED_BIT(FEED_DATA);
    step.data = slice_of(paths->text, site_report_print(&paths->report, paths->text));
    int result = step_run(site, &step);
    if (result == 0)
        tell(site, paths);
    return result == -EEXIST || result == -ERR_CHANGED ? 0 : result; /* it has been written */
}

/* ID/path/of/it: all but the last name. */
static may_yield int make_way(struct site *site, struct conflict *conflict,
                              const struct site_report *report, uint64_t dir)
{
    char id[SITE_ID_BYTES];
    int result = 0;
    site_report_id(report, id);
    struct slice name = text_of(id);
    for (const char *rest = report->path; result == 0 && rest[0] != 0 && rest[1] != 0;) {
        result = enter(site, &dir, name, conflict->volume);
        name = slice_of(rest + 1, strcspn(rest + 1, "/"));
        rest += 1 + name.bytes;
    }
    memcpy(conflict->name, name.data, name.bytes);
    conflict->kept = (struct client_place){dir, slice_of(conflict->name, name.bytes)};
    return result;
}

/* Each name of a file can lose by itself, and all names that one batch gives have one stamp. */
static uint64_t id_of(const struct conflict *conflict)
{
    const struct client_place *place = &conflict->place;
    const uint64_t what[] = {conflict->loser->head.ino, conflict->stamp, conflict->kind};
    const bool is_of_name =
        conflict->kind == SITE_CONFLICT_CREATE || conflict->kind == SITE_CONFLICT_VOLUME;
    const uint64_t seed =
        is_of_name ? hash_bytes(place->name.data, place->name.bytes, place->dir) : 0;
    return hash_bytes(what, sizeof what, seed) & INO_OWN_MASK;
}

int conflict_report(struct site *site, struct conflict *conflict)
{
    const struct wire_feed_inode *loser = &conflict->loser->head;
    uint64_t dir = loser->root;
    char date[SITE_DATE_BYTES];
    int result = site_volume_at(site, loser->root, &conflict->volume);
    if (result < 0)
        return result;
    struct paths *paths = mem_zalloc(sizeof *paths);
    paths->report = (struct site_report){.id = id_of(conflict),
                                         .stamp = conflict->stamp,
                                         .ino = loser->ino,
                                         .kind = conflict->kind,
                                         .site = site_view(site)->site->settings.number};
    name_volume(site, loser->root, paths);
    name_loser(site, conflict, paths);
    site_report_date(&paths->report, date);
    result = enter(site, &dir, text_of(SITE_CONFLICTS_NAME), conflict->volume);
    if (result == 0)
        result = enter(site, &dir, text_of(date), conflict->volume);
    if (result == 0)
        result = write_report(site, paths, dir, conflict->volume);
    if (result == 0 && conflict->keeps)
        result = make_way(site, conflict, &paths->report, dir);
    mem_free(paths);
    return result == -ENOENT ? -ERR_CHANGED : result;
}

/* ---- a copy of the loser --------------------------------------------------------------------- */

/* Copy the first `size` bytes, but pass holes. ret_end: where the copy ends. */
static may_yield int copy_data(struct client_file *file, struct client_file *copy, uint64_t size,
                               uint64_t *ret_end)
{
    uint64_t end = 0, at;
    int result = 0;
    while (end < size && (result = client_seek(file, end, false, &at)) == 0 && at < size &&
           (result = client_copy(file, at, copy, at, size - at)) > 0)
        end = at + (uint64_t)result;
    if (result < 0 && result != -ENXIO)
        return result;
    *ret_end = end;
    return 0;
}

/* The size comes last: only an empty copy can share the blocks of the file. */
static may_yield int copy_bytes(struct site *site, const struct offer *ours,
                                struct client_file *copy)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = ours->head.size};
    struct client_file *file;
    struct wire_attr attr;
    uint64_t end = 0;
    int result = client_open(site->client, &site_reader, ours->head.ino, &file);
    if (result < 0)
        return result == -ESTALE ? -ERR_CHANGED : result;
    result = copy_data(file, copy, set.size, &end);
    (void)client_release(file); /* nothing was written by it */
    if (result == 0 && end < set.size)
        result = client_setattr(site->client, &site_root, client_file_ino(copy), &set, &attr);
    return result;
}

/* A directory's default list fits no file. */
static may_yield int copy_xattrs(struct site *site, uint64_t from, uint64_t to)
{
    struct offer ours;
    int result = site_look(site, from, LOOK_XATTRS, &ours);
    if (result < 0)
        return result;
    result = site_set_xattrs(site, to, &(struct site_xattrs){FEED_XATTRS, .list = ours.xattrs});
    if (result == 0)
        result = site_set_xattrs(site, to, &(struct site_xattrs){FEED_RIGHTS, .list = ours.xattrs});
    offer_fini(&ours);
    return result == -EACCES ? 0 : result;
}

static may_yield int keep_copy(struct site *site, const struct conflict *conflict, bool with_bytes)
{
    const struct offer *ours = conflict->loser;
    struct offer copy = {.head = ours->head};
    struct client_file *file;
    struct step step;
    copy.head.ino = site_own_ino(env_entropy_u64(), false);
    copy.head.mode = S_IFREG | (ours->head.mode & 07777);
    copy.head.nlink = 0;
    step_init(&step, &copy);
    step.head.does = FEED_MAKES | FEED_DURABLE; /* G2 of fetch.c */
    step.head.volume = conflict->volume;
    int result = step_make_file(site, &step, &file);
    if (result < 0)
        return result;
    if (with_bytes)
        result = copy_bytes(site, ours, file);
    if (result == 0 && (ours->head.state & FEED_HAS_XATTRS))
        result = copy_xattrs(site, ours->head.ino, copy.head.ino);
    if (result == 0)
        result = client_fsync(file); /* it fails if a cold start has taken any of that */
    step.head.does = FEED_OWN | FEED_DURABLE;
    step.head.sets = FEED_BIT(FEED_TIMES) | FEED_BIT(FEED_RIGHTS);
    step.head.fills = FEED_WHOLE;
    step_add(&step, conflict->kept, conflict->volume);
    if (result == 0)
        result = step_run(site, &step);
    const int closed = client_release(file);
    return result < 0 ? result : closed;
}

int conflict_lose(struct site *site, const struct offer *ours, enum site_conflict kind,
                  uint64_t stamp)
{
    const enum site_kept kept = site_conflict_row(kind)->kept;
    struct conflict conflict = {kind, ours, stamp, .keeps = kept != SITE_KEPT_NOTHING};
    uint64_t copy = 0;
    int result = conflict_report(site, &conflict);
    if (result == 0 && conflict.keeps)
        result = site_find(site, conflict.kept, &copy);
    if (result == 0 && conflict.keeps && copy == 0)
        result = keep_copy(site, &conflict, kept == SITE_KEPT_ITSELF);
    return result == -ENOENT || result == -EEXIST ? -ERR_CHANGED : result;
}
