/* SPDX-License-Identifier: MIT */
/* Names that are asked for before a program wants them.
 *
 * Problem. A kernel asks for one name at a time, and each costs a round trip. Programs look at
 * thousands of files of a directory that they have not listed (git status, make). Or they have
 * listed it, and the leases have ended before they come to the files (find, du).
 *
 * Way. After MISSES lookups in one directory, a page of it is read, with attributes and leases. A
 * page costs about as much as those lookups, so a wrong guess doubles the cost at most. Its names
 * become *rows*, which answer the next lookups.
 *
 *     LOOKUP --> a row that lasts? --no--> enough misses? --yes--> read a page, look again
 *                                                 `--no--> ask the server, count a miss
 *
 * A path costs a kernel two round trips for each directory, one for the name and one for the inode,
 * and again whenever their leases have ended. So a *way* remembers where the name of a directory
 * has led, and which directory was entered from there last. When the kernel asks for such a name
 * again, all names and inodes along the way are asked for at once, and become rows (ADR-0056).
 *
 * Invariants.
 * A1. A row answers only while the leases on its directory and on its inode last, and we have
 *     changed neither (K8 in known.c). So the answer is the one that a server would give.
 * A2. Rows answer only callers whose kernel has checked permissions, under a key that believes it.
 * A3. Only names that exist are kept. A new name needs no recall.
 * A4. Reading ahead changes no time of access, recalls no write lease of a file, and waits for
 *     CLIENT_OPTIONAL_NS at most at each step.
 * A5. A way only says what to ask. It may be wrong in every respect.
 *
 * Limits. ROWS_MAX rows, WAYS ways. A directory that cannot be read within a lease is left alone
 * for REST_NS. Other mounts have more leases to recall in a directory that was read ahead. */
#include "client/client_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "format/wire_names.h"
#include "map/rights.h"

enum { ROWS_MAX = 65536, SWEEPS = 64, MISSES = 8, GROUPS_AT_ONCE = 32 };
enum { WAYS = 2048, WAY_STEPS_MAX = 16 };
#define REST_NS (30 * NS_PER_S)
#define LEASED  (ATTR_LEASED | ATTR_NAME_LEASED)

struct row {
    struct htable_node node; /* in client_ahead.rows */
    struct list link;        /* in client_ahead.by_age */
    uint64_t dir;
    uint64_t asked_ns;
    struct wire_attr attr;
    uint32_t bytes;
    char name[];
};

/* One reading of a directory, from its first page to its last. */
struct sweep {
    uint64_t dir;
    uint64_t cookie;     /* of the next page */
    uint64_t began_ns;   /* when the first page was asked for */
    uint64_t counted_ns; /* misses are counted since then, */
    uint64_t rests_ns;   /* and not before then */
    uint32_t misses;
    bool reads;
};

struct way {
    uint64_t dir; /* 0: free */
    uint64_t ino;
    uint64_t asked_ns; /* when it was followed last */
    uint32_t bytes;
    char *name; /* its own; room for any name would make the table eight times as large */
};

struct client_ahead {
    struct htable rows;
    struct list by_age;
    struct sweep sweeps[SWEEPS]; /* by directory */
    struct way ways[WAYS];       /* by directory and name */
    uint16_t last_ways[WAYS];    /* by directory */
};

/* ---- attributes of many inodes --------------------------------------------------------------- */

struct wanted {
    uint32_t group; /* 0: none that could answer */
    uint32_t index; /* in inos */
};

struct fetch {
    struct client *client;
    const uint64_t *inos;
    struct wire_attr *attrs;
    struct wanted *wanted; /* by group */
    uint32_t *firsts;      /* in wanted, of each request; and the end */
};

static int by_group(const void *a, const void *b)
{
    const struct wanted *left = a, *right = b;
    const uint64_t first = (uint64_t)left->group << 32 | left->index;
    return first < ((uint64_t)right->group << 32 | right->index) ? -1 : 1;
}

static may_yield int fetch_part(void *context, uint32_t part)
{
    const struct fetch *fetch = context;
    const struct wanted *wanted = &fetch->wanted[fetch->firsts[part]];
    const uint32_t count = fetch->firsts[part + 1] - fetch->firsts[part];
    uint64_t inos[META_ATTRS_MAX];
    if (wanted->group == 0)
        return 0;
    for (uint32_t i = 0; i < count; i++)
        inos[i] = fetch->inos[wanted[i].index];
    struct meta_call meta = {.type = RPC_GETATTRS,
                             .req.ino = fetch->inos[wanted->index],
                             .value = slice_of(inos, count * sizeof inos[0])};
    meta_call_optional(&meta);
    const bool answered = meta_call(fetch->client, NULL, &meta) == 0 &&
                          meta.tail.bytes == count * sizeof(struct wire_attr);
    for (uint32_t i = 0; answered && i < count; i++) {
        struct wire_attr attr;
        memcpy(&attr, (const uint8_t *)meta.tail.data + i * sizeof attr, sizeof attr);
        if (attr.ino == inos[i] && attr_plausible(&attr))
            fetch->attrs[wanted[i].index] = attr;
    }
    meta_call_fini(&meta);
    return 0;
}

void client_attrs_at_hand(struct client *client, const uint64_t *inos, uint32_t count,
                          struct wire_attr *ret_attrs)
{
    const struct map_view *view = map_client_view(client->map);
    struct fetch fetch = {client, inos, ret_attrs, mem_alloc(count * sizeof(struct wanted)),
                          mem_alloc((count + 1) * sizeof(uint32_t))};
    uint32_t parts = 0;
    memset(ret_attrs, 0, count * sizeof ret_attrs[0]);
    for (uint32_t i = 0; i < count; i++) {
        const bool is_real = view && inos[i] != 0 && !client_is_past(inos[i]);
        const struct map_group *group = is_real ? map_view_of_ino(view, inos[i]) : NULL;
        fetch.wanted[i] = (struct wanted){group && group->primary ? group->id : 0, i};
    }
    qsort(fetch.wanted, count, sizeof fetch.wanted[0], by_group);
    for (uint32_t i = 0; i < count; i++) {
        if (i == 0 || fetch.wanted[i].group != fetch.wanted[i - 1].group ||
            i - fetch.firsts[parts - 1] == META_ATTRS_MAX)
            fetch.firsts[parts++] = i;
    }
    fetch.firsts[parts] = count;
    (void)gather_each(parts, (struct gather_width){"client-attrs", GROUPS_AT_ONCE}, fetch_part,
                      &fetch); /* it has no errors */
    mem_free(fetch.wanted);
    mem_free(fetch.firsts);
}

/* ---- rows ------------------------------------------------------------------------------------ */

static uint64_t place_hash(const struct client_place *place)
{
    return hash_bytes(place->name.data, place->name.bytes, place->dir);
}

static struct row *row_find(const struct client_ahead *ahead, const struct client_place *place)
{
    struct htable_node *node;
    for (node = htable_first(&ahead->rows, place_hash(place)); node; node = htable_next(node)) {
        struct row *row = container_of(node, struct row, node);
        if (row->dir == place->dir && slice_equal(slice_of(row->name, row->bytes), place->name))
            return row;
    }
    return NULL;
}

static void row_free(struct client_ahead *ahead, struct row *row)
{
    htable_remove(&ahead->rows, &row->node);
    list_remove(&row->link);
    mem_free(row);
}

static void row_put(struct client_ahead *ahead, const struct client_place *place,
                    const struct wire_attr *attr, uint64_t asked_ns)
{
    if ((attr->flags & LEASED) != LEASED || !attr_plausible(attr))
        return;
    struct row *row = row_find(ahead, place);
    if (row)
        row_free(ahead, row);
    while (!list_empty(&ahead->by_age)) {
        row = list_first(&ahead->by_age, struct row, link);
        if (ahead->rows.count < ROWS_MAX && row->asked_ns + KNOWN_AHEAD_NS > asked_ns)
            break;
        row_free(ahead, row);
    }
    row = mem_alloc(sizeof *row + place->name.bytes);
    *row = (struct row){
        .dir = place->dir, .asked_ns = asked_ns, .attr = *attr, .bytes = place->name.bytes};
    memcpy(row->name, place->name.data, place->name.bytes);
    htable_insert(&ahead->rows, &row->node, place_hash(place));
    list_push_back(&ahead->by_age, &row->link);
}

/* A1 */
static bool row_answers(struct client *client, const struct client_place *place,
                        struct wire_attr *ret_attr)
{
    const struct row *row = row_find(client->ahead, place);
    if (!row || !known_lasts(client, row->dir, row->asked_ns))
        return false;
    struct wire_attr attr = row->attr;
    if (!known_again(client, &attr, row->asked_ns))
        return false;
    client_access_show(client, &attr);
    *ret_attr = attr;
    return true;
}

/* ---- many names of one directory ------------------------------------------------------------- */

static struct sweep *sweep_of(struct client_ahead *ahead, uint64_t dir)
{
    return &ahead->sweeps[hash_u64(dir) % SWEEPS];
}

/* Misses count if they follow each other soon. They do not if we change the directory meanwhile:
 * its rows would be void at once. */
static void sweep_count(struct client *client, uint64_t dir)
{
    struct sweep *sweep = sweep_of(client->ahead, dir);
    const uint64_t now_ns = env_now_ns();
    if (sweep->reads || (sweep->dir == dir && now_ns < sweep->rests_ns))
        return;
    if (sweep->dir != dir || now_ns >= sweep->counted_ns + KNOWN_AHEAD_NS ||
        known_touched(client, dir, sweep->counted_ns))
        *sweep = (struct sweep){.dir = dir, .counted_ns = now_ns};
    sweep->misses++;
}

static may_yield void sweep_read(struct client *client, const struct client_cred *cred,
                                 struct sweep *sweep)
{
    const struct client_readdir what = {.dir = sweep->dir,
                                        .cookie = sweep->cookie,
                                        .bytes = CLIENT_DIR_PAGE_BYTES,
                                        .want_attr = true};
    struct client_dir_page page = {0};
    struct client_dirent entry;
    if (sweep->cookie == 0)
        sweep->began_ns = env_now_ns();
    sweep->reads = true;
    const bool has_page = client_readdir_ahead(client, cred, &what, &page) == 0;
    while (has_page && client_dir_next(&page, &entry) == 1) {
        if (entry.attr_valid && entry.attr.ino == entry.ino)
            row_put(client->ahead, &(struct client_place){what.dir, entry.name}, &entry.attr,
                    page.asked_ns);
    }
    sweep->reads = false;
    sweep->misses = 0;
    sweep->counted_ns = env_now_ns();
    sweep->cookie = page.cookie;
    if (sweep->counted_ns >= sweep->began_ns + KNOWN_AHEAD_NS && !page.eof)
        sweep->rests_ns = sweep->counted_ns + REST_NS;
    else if (page.eof || !page.leased)
        sweep->rests_ns = sweep->began_ns + KNOWN_AHEAD_NS;
    if (sweep->rests_ns > sweep->began_ns)
        sweep->cookie = 0;
    client_dir_page_fini(&page);
}

/* ---- directories along a path ---------------------------------------------------------------- */

static struct client_place way_place(const struct way *way)
{
    return (struct client_place){way->dir, slice_of(way->name, way->bytes)};
}

static void way_note(struct client_ahead *ahead, const struct client_place *place,
                     const struct wire_attr *attr)
{
    const uint16_t index = place_hash(place) % WAYS;
    struct way *way = &ahead->ways[index];
    if (!S_ISDIR(attr->mode) || slice_equal(place->name, slice_of("..", 2)))
        return;
    if (way->dir != place->dir || way->ino != attr->ino)
        way->asked_ns = env_now_ns();
    way->dir = place->dir;
    way->ino = attr->ino;
    if (way->bytes != place->name.bytes) {
        mem_free(way->name);
        way->name = mem_alloc(place->name.bytes);
    }
    way->bytes = place->name.bytes;
    memcpy(way->name, place->name.data, place->name.bytes);
    ahead->last_ways[hash_u64(place->dir) % WAYS] = index;
}

struct journey {
    struct client *client;
    const struct client_cred *cred;
    uint32_t count;
    struct way steps[WAY_STEPS_MAX];
    char names[WAY_STEPS_MAX][META_NAME_MAX]; /* of steps: the ways may change meanwhile */
    uint64_t inos[WAY_STEPS_MAX];
    struct wire_attr attrs[WAY_STEPS_MAX];
    bool leads[WAY_STEPS_MAX]; /* the name does so still, and is leased */
};

/* Each step's name; behind the last one, all inodes. */
static may_yield int journey_ask(void *context, uint32_t index)
{
    struct journey *journey = context;
    if (index == journey->count) {
        client_attrs_at_hand(journey->client, journey->inos, journey->count, journey->attrs);
        return 0;
    }
    const struct way *way = &journey->steps[index];
    struct meta_call meta = {.type = RPC_LOOKUP, .req.ino = way->dir, .name = way_place(way).name};
    meta_call_optional(&meta);
    journey->leads[index] = meta_call_plain(journey->client, journey->cred, &meta) == 0 &&
                            meta.rep.attr.ino == way->ino &&
                            (meta.rep.attr.flags & ATTR_NAME_LEASED);
    return 0;
}

/* Once in a lease at most: a directory that others change gives none, and asking is in vain. */
static may_yield void way_follow(struct client *client, const struct client_cred *cred,
                                 const struct client_place *place)
{
    struct client_ahead *ahead = client->ahead;
    const uint64_t asked_ns = env_now_ns();
    struct way *way = &ahead->ways[place_hash(place) % WAYS];
    if (way->dir != place->dir || !slice_equal(way_place(way).name, place->name) ||
        asked_ns < way->asked_ns + KNOWN_AHEAD_NS)
        return;
    struct journey *journey = mem_zalloc(sizeof *journey);
    journey->client = client;
    journey->cred = cred;
    for (uint64_t dir = place->dir; way->dir == dir && journey->count < WAY_STEPS_MAX &&
                                    asked_ns >= way->asked_ns + KNOWN_AHEAD_NS;) {
        way->asked_ns = asked_ns;
        journey->steps[journey->count] = *way;
        journey->steps[journey->count].name =
            memcpy(journey->names[journey->count], way->name, way->bytes);
        dir = journey->inos[journey->count++] = way->ino;
        way = &ahead->ways[ahead->last_ways[hash_u64(dir) % WAYS]];
    }
    (void)gather_each(journey->count + 1, (struct gather_width){"client-way", WAY_STEPS_MAX + 1},
                      journey_ask, journey); /* it has no errors */
    for (uint32_t i = 0; i < journey->count; i++) {
        const struct client_place step = way_place(&journey->steps[i]);
        journey->attrs[i].flags |= ATTR_NAME_LEASED;
        if (journey->leads[i])
            row_put(ahead, &step, &journey->attrs[i], asked_ns);
    }
    mem_free(journey);
}

/* ---- lookups --------------------------------------------------------------------------------- */

/* A2 */
static bool may_answer(const struct client *client, const struct client_cred *cred)
{
    return cred && cred->checked && !map_rights_renumber(client_rights(client));
}

bool ahead_find(struct client *client, const struct client_cred *cred,
                const struct client_place *place, struct wire_attr *ret_attr)
{
    if (!client->ahead || !may_answer(client, cred))
        return false;
    bool found = row_answers(client, place, ret_attr);
    if (!found) {
        struct sweep *sweep = sweep_of(client->ahead, place->dir);
        if (sweep->dir == place->dir && sweep->misses >= MISSES && !sweep->reads &&
            known_lasts(client, place->dir, sweep->counted_ns))
            sweep_read(client, cred, sweep);
        else
            way_follow(client, cred, place);
        found = row_answers(client, place, ret_attr);
    }
    if (found)
        way_note(client->ahead, place, ret_attr);
    return found;
}

void ahead_missed(struct client *client, const struct client_cred *cred,
                  const struct client_place *place, const struct wire_attr *attr)
{
    if ((attr->flags & LEASED) != LEASED || client_is_past(place->dir) || !may_answer(client, cred))
        return;
    if (!client->ahead) {
        client->ahead = mem_zalloc(sizeof *client->ahead);
        htable_init(&client->ahead->rows);
        list_init(&client->ahead->by_age);
    }
    sweep_count(client, place->dir);
    way_note(client->ahead, place, attr);
}
