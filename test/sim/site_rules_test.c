/* SPDX-License-Identifier: MIT */
/* The rules of docs/sites.md, line by line.
 *
 * Each line has a directory of its own. Its start reaches both sites. Then the line is cut, one
 * site makes the first changes, and the other one the second. When the feeds are empty again, both
 * sites must have the tree that the line names, and its reports, each once. The seed says which
 * site is the earlier one, and whether nodes die while the sites merge. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_quota.h"
#include "client/client_volume.h"
#include "map/admin.h"
#include "pair.h"

enum { WORDS_MAX = 4, BIG_BYTES = 1500 << 10, TEXT_MAX = 512 };
#define ADMIN_NS (60 * NS_PER_S)
#define ACL      "," META_ACL_ACCESS

/* A tree is its paths: "d/" a directory, "f=x" a file of these letters, "f=X" a large one that
 * ends with x. Other modes than the usual ones, and attributes, follow. A report is its kind and
 * path, and the tree of what is kept. */
struct rule {
    const char *start, *first, *second, *tree, *reports;
};
static const struct rule rules[] = {
    {"", "put f a", "put f b", "f=b", "create:f f=a"},
    {"", "put f A", "put f B", "f=B", "create:f f=A"},
    {"", "mkdir f;put f/g a", "put f b", "f=b", "create:f f/ f/g=a"},
    {"", "mkdir d;put d/f a", "mkdir d;put d/g b", "d/ d/f=a d/g=b", ""},
    {"", "mkdir d;mkdir d/e;put d/e/f a", "mkdir d;mkdir d/e;put d/e/f b", "d/ d/e/ d/e/f=b",
     "create:d/e/f d/e/f=a"},
    {"put f x", "put f a", "put f b", "f=b", "write:f f=a"},
    {"put f X", "put f A", "put f B", "f=B", "write:f f=A"},
    {"put f X", "put f A", "put f b", "f=b", "write:f f=A"},
    {"put f x", "put f a", "put f a", "f=a", ""},
    {"put f X", "put f A", "put f A", "f=A", ""},
    {"put f x", "put f a", "rm f", "f=a", "unlink:f"},
    {"put f X", "rm f", "put f B", "f=B", "unlink:f"},
    {"put f x", "rm f", "rm f", "", ""},
    {"put f x", "put f a", "put t b;mv t f", "f=b", "replace:f f=a"},
    {"put f x", "put t a;mv t f", "put t b;mv t f", "f=b", "create:f f=a"},
    {"put f x", "mv f g", "mv f h", "h=x", "rename:g"},
    {"put f x", "mv f g", "mv f g", "g=x", ""},
    {"mkdir d;put d/f x", "mv d e", "mv d g", "g/ g/f=x", "rename:e"},
    {"put f x", "mv f g", "put f b", "g=b", ""},
    {"put f X", "mv f g", "rm f", "g=X", "unlink:g"},
    {"mkdir d", "rmdir d", "put d/f b", "d/ d/f=b", "rmdir:d"},
    {"mkdir d;put d/g x", "put d/f a", "rm d/g;rmdir d", "d/ d/f=a", "rmdir:d"},
    {"mkdir d;mkdir d/e;put d/e/f x", "put d/e/f a", "rm d/e/f;rmdir d/e;rmdir d",
     "d/ d/e/ d/e/f=a", "unlink:d/e/f"},
    {"mkdir d", "put d/f a", "rmdir d;mkdir d;put d/g b", "d/ d/f=a d/g=b", ""},
    {"mkdir a;mkdir b", "mv a b/a", "mv b a/b", "b/ b/a/", "cycle:a/b"},
    {"put f x;put g y", "swap f g", "", "f=y g=x", ""},
    {"mkdir a;mkdir b;put a/f x", "swap a b", "", "a/ b/ b/f=x", ""},
    {"mkdir n", "mkdir m;mv n m/old;mv m n", "", "n/ n/old/", ""},
    {"put f x", "chmod f 600", "chmod f 640", "f=x,640", "rights:f f=,600"},
    {"put f x", "chmod f 600", "touch f 7", "f=x,600,t7", ""},
    {"put f x", "touch f 5", "touch f 7", "f=x,t7", "times:f f=,t5"},
    {"put f x", "xattr f a", "chmod f 600", "f=x,600,user.k", ""},
    {"put f x", "xattr f a", "xattr f b", "f=x,user.k", "xattrs:f f=,user.k"},
    {"put f x", "chmod f 600", "rm f", "", ""},
    {"put f x", "chmod f 600", "put f b", "f=b,600", ""},
    {"put f x", "chmod f 4755", "put f b", "f=b,755", "privilege:f"},
    {"put f X", "put f A", "chmod f 2755", "f=A,755", "privilege:f"},
    {"put f x", "cap f", "put f b", "f=b", "privilege:f"},
    {"put f X", "put f A", "cap f", "f=A", "privilege:f"},
    {"put f x", "cap f", "touch f 7", "f=x,t7,security.capability", ""},
    {"put f X", "put f A", "put f B;chmod f 4755", "f=B,4755", "write:f f=A"},
    {"", "mkdir d;chmod d 700;put d/f a", "mkdir d;put d/g b", "d/ d/g=b", "create:d d/ d/f=a"},
    {"mkdir d;chmod d 700;put d/f x", "mv d e", "mkdir e;chmod e 700;chown e 7", "e/",
     "create:e e/ e/f=x"},
    {"", "mkdir d;chmod d 700;put d/f a", "mkdir d;chmod d 700", "d/ d/f=a", ""},
    {"mkdir d;chmod d 700", "put d/f a", "rmdir d;mkdir d", "d/", "replace:d d/ d/f=a"},
    {"", "mkdir d;acl d 7;put d/f a", "mkdir d;acl d 7;put d/g b", "d/" ACL " d/f=a d/g=b", ""},
    {"", "mkdir d;acl d 7;put d/f a", "mkdir d;acl d 6", "d/" ACL, "create:d d/" ACL " d/f=a"},
    {"", "mkdir d;acl d 7;put d/f a", "mkdir d;chmod d 770", "d/", "create:d d/" ACL " d/f=a"},
    {"", "mkdir d;acl d 7;put d/f a", "mkdir d;acl d 7;chown d 6", "d/" ACL,
     "create:d d/" ACL " d/f=a"},
    {"", "mkdir d;acl d 7;put d/f a", "mkdir d;acl d 7;chown d 7", "d/" ACL " d/f=a",
     "rights:d d=,770" ACL},
    {"", "mkdir d;chmod d 775;put d/f a", "mkdir d;acl d 7;chmod d 775", "d/" ACL " d/f=a",
     "rights:d d=,775"},
    {"mkdir d;acl d 7", "put d/f a", "rmdir d;mkdir d;acl d 6", "d/" ACL,
     "replace:d d/" ACL " d/f=a"},
    {"mkdir d;acl d 7", "put d/f a", "rmdir d;mkdir d;acl d 7", "d/" ACL " d/f=a", ""},
    {"put f X", "fix f", "put f B", "f=B,fixed", ""},
    {"put f x", "ln f g", "ln f h", "f=x g=x h=x", ""},
    {"put f x;ln f g", "rm f", "put g b", "g=b", ""},
    {"put f x;ln f g", "rm f", "rm g", "", ""},
    {"put f x;ln f g", "rm f;put g a", "rm g", "g=a", "unlink:g"},
    {"put f x", "ln f g", "rm f", "g=x", "unlink:g"},
    {"volume v;limit v", "put v/f A", "put v/g B", "v/ v/f=A v/g=B", ""},
    {"mkdir v", "put v/f a", "border v;put v/g b", "v/ v/g=b", "volume:v/f v/f=a"},
    {"volume v", "put v/f a", "unborder v;rmdir v", "v/ v/f=a", "rmdir:v"},
};

struct run {
    struct pair pair;
    char base[16]; /* "/r07/", the directory of a line */
    char text[TEXT_MAX];
};

/* ---- changes --------------------------------------------------------------------------------- */

static may_yield int put(struct client *client, const struct client_place *place, char letter)
{
    const bool is_big = letter < 'a';
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = is_big ? BIG_BYTES : 1};
    struct client_file *file;
    struct wire_attr attr;
    int result = client_create(client, &pair_root, place, 0644, false, &file);
    if (result < 0)
        return result;
    char *bytes = memset(malloc(BIG_BYTES), '.', BIG_BYTES);
    bytes[cut.size - 1] = letter;
    result = pair_write(file, 0, slice_of(bytes, cut.size), false);
    if (result == 0)
        result = client_setattr(client, &pair_root, client_file_ino(file), &cut, &attr);
    free(bytes);
    const int closed = client_release(file);
    return result < 0 ? result : closed;
}

static may_yield int set_border(struct client *client, const struct wire_attr *dir, bool begins)
{
    const struct map_volume volume = {.root = dir->ino, .parent = dir->volume};
    struct map_client *map = client_map(client);
    int result = begins ? map_client_add_volume(map, &volume, env_now_ns() + ADMIN_NS) : 0;
    if (result == 0)
        result = client_set_volume(client, &pair_root, dir->ino, begins);
    return result < 0 || begins
               ? result
               : map_client_remove_volume(map, dir->volume, env_now_ns() + ADMIN_NS);
}

static may_yield int change_inode(struct client *client, char *const *words,
                                  const struct wire_attr *attr)
{
    const uint64_t number = words[2] ? strtoull(words[2], NULL, 8) : 0;
    const struct client_setattr mode = {.valid = META_SET_MODE, .mode = (uint32_t)number};
    const struct client_setattr times = {.valid = META_SET_MTIME,
                                         .mtime = file_time_at(number * NS_PER_S)};
    const struct wire_limit limit = {.whose = {.volume = attr->volume, .kind = QUOTA_VOLUME},
                                     .most = {.bytes = 2 * MIB}};
    const struct client_setattr owner = {.valid = META_SET_UID, .uid = (uint32_t)number};
    const uint32_t net_raw[5] = {0x2000001, 1 << 13}; /* struct vfs_cap_data */
    /* The owner and that user may do all, and nobody else may do anything. The mode is 770. */
    const uint32_t acl[] = {2,          0x70001, UINT32_MAX, 0x70002, (uint32_t)number, 0x00004,
                            UINT32_MAX, 0x70010, UINT32_MAX, 0x00020, UINT32_MAX};
    struct wire_attr after;
    if (strcmp(words[0], "acl") == 0)
        return client_setxattr(client, &pair_root, attr->ino,
                               slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS)),
                               slice_of(acl, sizeof acl), 0);
    if (strcmp(words[0], "chown") == 0)
        return client_setattr(client, &pair_root, attr->ino, &owner, &after);
    if (strcmp(words[0], "cap") == 0)
        return client_setxattr(client, &pair_root, attr->ino,
                               slice_of(META_CAPABILITY, strlen(META_CAPABILITY)),
                               slice_of(net_raw, sizeof net_raw), 0);
    if (strcmp(words[0], "chmod") == 0 || strcmp(words[0], "touch") == 0)
        return client_setattr(client, &pair_root, attr->ino, words[0][0] == 'c' ? &mode : &times,
                              &after);
    if (strcmp(words[0], "xattr") == 0)
        return client_setxattr(client, &pair_root, attr->ino, slice_of("user.k", 6),
                               slice_of(words[2], 1), 0);
    if (strcmp(words[0], "fix") == 0)
        return client_protect(client, &pair_root, attr->ino, ATTR_IMMUTABLE);
    if (strcmp(words[0], "limit") == 0)
        return client_quota_set(client, &pair_root, &limit.whose, &limit.most);
    return set_border(client, attr, strcmp(words[0], "unborder") != 0);
}

static may_yield int change(struct run *run, struct client *client, char *const *words)
{
    char paths[2][TEXT_MAX];
    struct client_place places[2];
    struct wire_attr attr;
    int result = 0;
    for (uint32_t i = 0; i < 2 && result == 0; i++) {
        snprintf(paths[i], sizeof paths[i], "%s%s", run->base, words[i + 1] ? words[i + 1] : "-");
        result = client_walk_parent(client, &pair_root, paths[i], &places[i].dir, &places[i].name);
    }
    if (result < 0 || strcmp(words[0], "put") == 0)
        return result < 0 ? result : put(client, &places[0], words[2][0]);
    if (strcmp(words[0], "rm") == 0)
        return client_unlink(client, &pair_root, places[0].dir, places[0].name);
    if (strcmp(words[0], "rmdir") == 0)
        return client_rmdir(client, &pair_root, places[0].dir, places[0].name);
    if (strcmp(words[0], "mv") == 0 || strcmp(words[0], "swap") == 0)
        return client_rename(client, &pair_root, &places[0], &places[1],
                             words[0][0] == 's' ? META_RENAME_EXCHANGE : 0);
    if (strcmp(words[0], "mkdir") == 0 || strcmp(words[0], "volume") == 0) {
        result = client_mknod(client, &pair_root, &places[0], S_IFDIR | 0755, 0, &attr);
        return result < 0 || words[0][0] == 'm' ? result : set_border(client, &attr, true);
    }
    result = client_walk(client, &pair_root, paths[0], false, &attr);
    if (result == 0 && strcmp(words[0], "ln") == 0)
        return client_link(client, &pair_root, attr.ino, &places[1], &attr);
    return result < 0 ? result : change_inode(client, words, &attr);
}

static void choose_line(struct run *run, uint32_t line)
{
    snprintf(run->base, sizeof run->base, "/r%02u/", line);
}

static may_yield void play(struct run *run, uint32_t site, const char *script)
{
    char copy[TEXT_MAX], *rest = copy;
    snprintf(copy, sizeof copy, "%s", script);
    for (char *command; (command = strsep(&rest, ";")) && *command;) {
        char *words[WORDS_MAX] = {0};
        for (uint32_t i = 0; i + 1 < WORDS_MAX && command; i++)
            words[i] = strsep(&command, " ");
        const int result = change(run, run->pair.sites[site]->mounts[0], words);
        if (result < 0)
            pair_fail(&run->pair, "%s: %s in \"%s\": %s", run->base, words[0], script,
                      error_name(result));
    }
}

/* ---- what there is --------------------------------------------------------------------------- */

struct found {
    char trees[ARRAY_COUNT(rules)][TEXT_MAX];
    char reports[ARRAY_COUNT(rules)][TEXT_MAX];
    char kept[ARRAY_COUNT(rules)][TEXT_MAX];
    uint32_t strays; /* reports that are of no line */
};

static void add_word(char *text, const char *word)
{
    snprintf(text + strlen(text), TEXT_MAX - strlen(text), "%s%s", *text && *word ? " " : "", word);
}

static may_yield void describe(struct client *client, const char *path,
                               const struct wire_attr *attr, char *text)
{
    char word[TEXT_MAX], names[64] = "";
    uint64_t bytes = 0;
    char *content = S_ISREG(attr->mode) ? pair_read(client, attr->ino, &bytes) : NULL;
    const bool is_whole = bytes <= 1 || (bytes == BIG_BYTES && strspn(content, ".") == bytes - 1);
    int at = snprintf(word, sizeof word, "%s%s%s", path, content ? "=" : "/",
                      !is_whole ? "?"
                      : bytes   ? content + bytes - 1
                                : "");
    if (content && (attr->mode & 07777) != 0644)
        at += sprintf(word + at, ",%o", attr->mode & 07777);
    if (attr->mtime.ns < file_time_at(100 * NS_PER_S).ns)
        at += sprintf(word + at, ",t%llu",
                      (unsigned long long)((attr->mtime.ns - file_time_at(0).ns) / NS_PER_S));
    if (client_listxattr(client, &pair_root, attr->ino,
                         &(struct client_bytes){names, sizeof names, 0}) == 0 &&
        *names)
        at += sprintf(word + at, ",%s", names);
    sprintf(word + at, "%s", attr->flags & ATTR_IMMUTABLE ? ",fixed" : "");
    free(content);
    add_word(text, word);
}

static may_yield void take_report(struct found *found, struct client *client, uint64_t ino)
{
    struct site_report report;
    char word[SITE_PATH_MAX + 32];
    unsigned line;
    uint64_t bytes;
    char *text = pair_read(client, ino, &bytes);
    if (text && site_report_parse(slice_of(text, bytes), &report) == 0 &&
        sscanf(report.path, "/r%2u/", &line) == 1 && line < ARRAY_COUNT(rules)) {
        snprintf(word, sizeof word, "%s:%s", site_conflict_row(report.kind)->word, report.path + 5);
        add_word(found->reports[line], word);
    } else {
        found->strays++;
    }
    free(text);
}

static may_yield void visit(void *context, struct client *client, const char *path,
                            const struct wire_attr *attr)
{
    struct found *found = context;
    const char *kept = strstr(path, SITE_CONFLICTS_NAME) ? strstr(path + 1, "/r") : NULL;
    unsigned line;
    if (ino_site(attr->ino) == INO_SITE_REPORT)
        take_report(found, client, attr->ino);
    else if (kept && sscanf(kept, "/r%2u/", &line) == 1 &&
             !(S_ISDIR(attr->mode) && ino_site(attr->ino) == INO_SITE_KEPT))
        describe(client, kept + 5, attr, found->kept[line]);
    else if (!kept && sscanf(path, "/r%2u/", &line) == 1 && path[4] == '/')
        describe(client, path + 5, attr, found->trees[line]);
}

static may_yield void judge(struct run *run)
{
    struct found *found = calloc(1, sizeof *found);
    pair_compare(&run->pair);
    pair_walk(&run->pair, run->pair.sites[0]->mounts[1], visit, found);
    bool is_right = found->strays == 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(rules); i++) {
        add_word(found->reports[i], found->kept[i]);
        if (strcmp(found->trees[i], rules[i].tree) == 0 &&
            strcmp(found->reports[i], rules[i].reports) == 0)
            continue;
        printf("line %u, \"%s\" | \"%s\": \"%s\" with \"%s\", not \"%s\" with \"%s\"\n", i,
               rules[i].first, rules[i].second, found->trees[i], found->reports[i], rules[i].tree,
               rules[i].reports);
        is_right = false;
    }
    if (!is_right)
        pair_fail(&run->pair, "a rule does not hold; %u stray reports", found->strays);
    free(found);
}

/* ---- the run --------------------------------------------------------------------------------- */

static may_yield void kill_some(struct pair *pair)
{
    for (uint32_t i = 0; i < 6; i++) {
        pair_hold(pair, random_below(&pair->random, 3000) * NS_PER_MS);
        struct cluster *cluster = pair->sites[i % 2]->cluster;
        const struct map_view *view = map_client_view(client_map(pair->sites[i % 2]->mounts[0]));
        if (view->groups[0].primary &&
            cluster_is_whole(cluster, client_map(pair->sites[i % 2]->mounts[0])))
            cluster_crash(cluster, i % 2 ? view->groups[0].primary - 1
                                         : (uint32_t)random_below(&pair->random, PAIR_NODES));
    }
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = &run->pair;
    const uint32_t earlier = pair->seed % 2;
    char script[TEXT_MAX];
    pair_connect(pair);
    for (uint32_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (i == ARRAY_COUNT(rules) / 2) /* the first lines are seeded */
            pair_join(pair, 0);
        snprintf(run->base, sizeof run->base, "/");
        snprintf(script, sizeof script, "mkdir r%02u", i);
        play(run, 0, script);
        choose_line(run, i);
        play(run, 0, rules[i].start);
    }
    pair_settle(pair);
    pair_cut(pair, 0, true);
    pair_cut(pair, 1, true);
    for (uint32_t i = 0; i < 2 * ARRAY_COUNT(rules) && !pair->failed; i++) {
        const uint32_t line = i % ARRAY_COUNT(rules), second = i / ARRAY_COUNT(rules);
        if (line == 0)
            pair_hold(pair, 2 * NS_PER_S);
        choose_line(run, line);
        play(run, earlier ^ second, second ? rules[line].second : rules[line].first);
    }
    pair_hold(pair, 2 * NS_PER_S);
    pair_cut(pair, 0, false);
    pair_cut(pair, 1, false);
    if (pair->seed % 4 >= 2)
        kill_some(pair);
    pair_settle(pair);
    if (!pair->failed)
        judge(run);
    pair_hold(pair, 15 * NS_PER_S); /* orphans go */
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct run run;
    return pair_test_main(argc, argv, 4, &run.pair, run_fiber);
}
