/* SPDX-License-Identifier: MIT */
/* Pins: removed inodes that programs still have, without an open file.
 *
 * Problem. A program can have an inode by O_PATH, as its working directory, or by a bind mount.
 * A local file system keeps all of it after its removal, and /proc/self/fd opens it again. Linux
 * does not tell us of such a use. It has the inode, but so it does of all that it has cached.
 *
 * Way. Servers tell us of removed inodes before they delete them (meta/pins.c). The kernel is
 * told to drop those that nobody uses (FUSE_NOTIFY_PRUNE). We register the others like open files.
 * Such a *pin* ends when the kernel has forgotten the inode.
 *
 * The kernel may cache a name again when its last user has gone. So pinned inodes are pruned again
 * and again, soon at first, and then once a second.
 *
 * Invariants.
 * I1. The kernel has a node, or is about to get it, only while it has a count here. Those that an
 *     earlier daemon has given have none. So a later daemon also asks the kernel.
 * I2. A LOOKUP that has begun before the server's message may still bring the inode. It ends first.
 *     One that is too slow for that is *passed*: what it has found is pinned, and an answer that it
 *     gets later counts only if it finds the same inode again.
 * I3. An answer may get lost, and its count stays. So no count alone keeps a pin for long.
 * I4. Cached names in a directory keep it, also those that do not exist. So a directory is dropped
 *     by its name. Names that a program looks for in it later are dropped one by one.
 * I5. A watch of inotify keeps an inode until the kernel drops a name of it and knows that it has
 *     no links. So an inode that stays pinned is visited once (visit.c). No sweep waits for that.
 *
 * Crash. A pin has a handle, which the kernel does not know. The next daemon goes on with it. If
 * the daemon dies before its answer, the server tells the next one.
 *
 * Limits. A count takes some 50 bytes for each inode that the kernel has. A recall may have taken a
 * directory's name first. Then a name that was looked for before the pin keeps it pinned. A watch
 * keeps what no visit can reach. An overlay keeps what it has cached. Some kernels from 6.19 to 7.1
 * drop no absent name for us. A stand-in gets no pin. Without a pin, inodes.c shows what was known
 * last. */
#include "front/fuse/pins.h"

#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "front/fuse/keep.h"
#include "front/fuse/root.h"
#include "front/fuse/visit.h"

enum { PINS_AT_ONCE = 32 };
#define LOOKUPS_NS   (500 * NS_PER_MS) /* I2. The server waits for us for 1.5 s. */
#define FORGET_NS    (20 * NS_PER_MS)  /* for the FORGET of what was pruned; else it is pinned */
#define PAUSE_MAX_NS NS_PER_S
#define PAUSE_PIN_NS (100 * NS_PER_US) /* for each pin, if that is longer */
#define WATCHED_NS   (500 * NS_PER_MS) /* I5 */
#define LOST_NS      (10 * NS_PER_S)   /* I3 */

struct count {
    struct htable_node node; /* in pins.counts */
    uint64_t lookups;
};

struct pin {
    struct list link;        /* in pins.pins */
    struct htable_node node; /* in pins.by_ino */
    uint64_t ino;
    uint64_t fh;
    uint64_t since_ns;
    struct list unvisited; /* in pins.unvisited, or in no list */
    uint64_t visit_ns;
    bool is_dropped; /* I4: that is done */
    bool is_late;    /* the inode was gone before it was registered */
};

/* ---- what the kernel has --------------------------------------------------------------------- */

static struct count *count_find(const struct fuse_front *front, uint64_t node)
{
    struct htable_node *found = htable_first(&front->pins.counts, node);
    return found ? container_of(found, struct count, node) : NULL;
}

void fuse_pins_told(struct fuse_front *front, uint64_t node)
{
    if (!fuse_features_use(&front->features, FUSE_FEATURE_PINS))
        return;
    struct count *count = count_find(front, node);
    if (!count) {
        count = mem_zalloc(sizeof *count);
        htable_insert(&front->pins.counts, &count->node, node);
    }
    count->lookups++;
}

void fuse_pins_forget(struct fuse_front *front, uint64_t node, uint64_t lookups)
{
    struct count *count = count_find(front, node);
    if (!count)
        return;
    count->lookups -= MIN(count->lookups, lookups);
    if (count->lookups > 0)
        return;
    htable_remove(&front->pins.counts, &count->node);
    mem_free(count);
    waitq_wake_all(&front->pins.forgot);
}

bool fuse_pins_all_forgotten(const struct fuse_front *front, uint64_t node)
{
    return fuse_features_use(&front->features, FUSE_FEATURE_PINS) && front->resumed_ns == 0 &&
           !count_find(front, node);
}

/* I1. Leave those in inos that the kernel may have. Returns how many. */
static may_yield uint32_t keep_known(struct fuse_front *front, uint64_t *inos, uint32_t count)
{
    const bool asks = front->resumed_ns != 0 && !PLANT(FUSE_PINS_FORGOTTEN);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (count_find(front, inos[i]) || (asks && fuse_knows_inode(front, inos[i])))
            inos[kept++] = inos[i];
    }
    return kept;
}

/* Is it so for a request that has no answer yet? */
static bool any_request(struct fuse_front *front,
                        bool (*is_so)(const struct fuse_request *request, uint64_t value),
                        uint64_t value)
{
    const struct fuse_request *request;
    for (uint32_t i = 0; i < FUSE_PLACES; i++) {
        list_for_each (request, &front->places[i], link) {
            if (!request->replied && is_so(request, value))
                return true;
        }
    }
    return false;
}

/* ---- slow LOOKUPs (I2) ----------------------------------------------------------------------- */

void fuse_pins_finds(struct fuse_front *front, struct fuse_finder *finder)
{
    *finder = (struct fuse_finder){.begun_ns = env_now_ns()};
    list_push_back(&front->pins.finders, &finder->link);
}

bool fuse_pins_found(struct fuse_finder *finder, uint64_t ino)
{
    const bool counts = !finder->is_passed || finder->ino == ino;
    finder->ino = ino;
    finder->is_passed = false;
    return counts;
}

static bool is_found(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_finder *finder;
    list_for_each (finder, &front->pins.finders, link) {
        if (finder->ino == ino)
            return true;
    }
    return false;
}

/* Move those of inos to the front that passed LOOKUPs have found. Returns how many. */
static uint32_t pass_finders(struct fuse_front *front, uint64_t came_ns, uint64_t *inos,
                             uint32_t count)
{
    struct fuse_finder *finder;
    uint32_t found = 0;
    list_for_each (finder, &front->pins.finders, link) {
        if (finder->begun_ns > came_ns || PLANT(FUSE_PINS_HASTY))
            break;
        finder->is_passed = true;
        for (uint32_t i = found; finder->ino != 0 && i < count; i++) {
            if (inos[i] != finder->ino)
                continue;
            inos[i] = inos[found];
            inos[found++] = finder->ino;
        }
    }
    return found;
}

/* ---- the end of pins ------------------------------------------------------------------------- */

static bool is_in_directory(const struct fuse_request *request, uint64_t node)
{
    return request->node == node;
}

/* I4. Linux drops the name before it looks whose it is now. So no request may be bringing another
 * directory there. True: that is done. */
static bool drop_directory(struct fuse_front *front, uint64_t ino)
{
    struct fuse_inode *dir = fuse_inode_find(front, ino);
    if (!dir || !dir->placed)
        return true;
    if (any_request(front, is_in_directory, dir->place.dir))
        return false;
    dir->dead = true; /* a cold start or the other site may bring it back */
    fuse_notice_put(fuse_delete_name(front, &dir->place, dir->node));
    return true;
}

static struct pin *pin_find(const struct fuse_front *front, uint64_t ino)
{
    struct htable_node *found = htable_first(&front->pins.by_ino, ino);
    return found ? container_of(found, struct pin, node) : NULL;
}

static void visit_later(struct fuse_front *front, struct pin *pin)
{
    pin->visit_ns = env_now_ns() + WATCHED_NS;
    list_remove(&pin->unvisited);
    list_push_back(&front->pins.unvisited, &pin->unvisited);
}

/* I5. A pin may end during its visit. */
static may_yield void visit_fiber(void *arg)
{
    struct fuse_front *front = arg;
    struct list *unvisited = &front->pins.unvisited;
    while (!list_empty(unvisited) && !front->ended && !front->leaves) {
        struct pin *pin = list_first(unvisited, struct pin, unvisited);
        const uint64_t ino = pin->ino, now_ns = env_now_ns();
        if (now_ns < pin->visit_ns) {
            fiber_sleep(pin->visit_ns - now_ns);
            continue;
        }
        list_remove(&pin->unvisited);
        const int result = fuse_knows_inode(front, ino) ? fuse_visit_removed(front, ino) : 0;
        if (result < 0 && result != -EOPNOTSUPP && (pin = pin_find(front, ino)) != NULL)
            visit_later(front, pin);
    }
    front->pins.visits = false;
}

static may_yield bool is_needed(struct fuse_front *front, struct pin *pin)
{
    if (pin->is_late || front->ended)
        return false;
    if (is_found(front, pin->ino))
        pin->since_ns = env_now_ns(); /* I3 counts from its answer */
    if (!fuse_knows_inode(front, pin->ino))
        return is_found(front, pin->ino) ||
               (count_find(front, pin->ino) && env_now_ns() < pin->since_ns + LOST_NS); /* I3 */
    pin->is_dropped = pin->is_dropped || drop_directory(front, pin->ino);
    return true;
}

/* Only this takes pins out of the list. Others come to its end. Returns how many it has seen. */
static may_yield uint32_t sweep(struct fuse_front *front)
{
    struct list *pins = &front->pins.pins;
    const uint32_t count = (uint32_t)front->pins.by_ino.count;
    struct pin *pin;
    uint64_t *inos = mem_alloc(count * sizeof *inos), *end = inos;
    list_for_each (pin, pins, link)
        *end++ = pin->ino;
    if (!front->ended)
        fuse_prune(front, inos, count);
    mem_free(inos);
    for (uint32_t i = 0; i < count; i++) {
        pin = list_entry(list_pop_front(pins), struct pin, link);
        if (is_needed(front, pin)) {
            list_push_back(pins, &pin->link);
            continue;
        }
        htable_remove(&front->pins.by_ino, &pin->node);
        list_remove(&pin->unvisited);
        (void)client_release(fuse_handle_remove(&front->handles, pin->fh)); /* it wrote nothing */
        mem_free(pin);
    }
    return count;
}

static may_yield void sweep_fiber(void *arg)
{
    struct fuse_front *front = arg;
    struct fuse_pins *pins = &front->pins;
    uint32_t count = 0;
    while (!list_empty(&pins->pins)) {
        const uint64_t began_ns = env_now_ns();
        while (!front->ended &&
               waitq_wait(&pins->pinned, began_ns + MAX(pins->pause_ns, count * PAUSE_PIN_NS)) == 0)
            continue; /* the pause has become shorter */
        pins->pause_ns = MIN(2 * pins->pause_ns, PAUSE_MAX_NS);
        if (front->leaves)
            return;
        count = sweep(front);
    }
    pins->pause_ns = 0;
    waitq_wake_all(&pins->forgot);
}

void fuse_pins_end(struct fuse_front *front, uint64_t deadline_ns)
{
    waitq_wake_all(&front->pins.pinned);
    while (front->ended && !front->leaves && front->pins.pause_ns != 0 &&
           waitq_wait(&front->pins.forgot, deadline_ns) == 0)
        continue;
}

static void pin_add(struct fuse_front *front, uint64_t fh, bool is_late)
{
    struct fuse_pins *pins = &front->pins;
    struct pin *pin = mem_alloc(sizeof *pin);
    *pin = (struct pin){.ino = client_file_ino(fuse_handle_find(&front->handles, fh)),
                        .fh = fh,
                        .since_ns = env_now_ns(),
                        .is_late = is_late};
    list_push_back(&pins->pins, &pin->link);
    htable_insert(&pins->by_ino, &pin->node, pin->ino);
    if (pins->pause_ns == 0)
        fiber_spawn("fuse-pins", sweep_fiber, front);
    pins->pause_ns = FORGET_NS;
    waitq_wake_all(&pins->pinned);
    list_init(&pin->unvisited);
    visit_later(front, pin);
    if (!pins->visits)
        fiber_spawn("fuse-pins-visit", visit_fiber, front);
    pins->visits = true;
}

/* I4. The kernel does it after the request. */
void fuse_pins_absent(struct fuse_front *front, const struct client_place *place)
{
    if (pin_find(front, place->dir) && place->name.bytes <= META_NAME_MAX)
        fuse_notice_put(fuse_forget_name(front, place->dir, place->name, 0));
}

void fuse_pins_resume(struct fuse_front *front, uint64_t fh)
{
    pin_add(front, fh, false);
}

/* ---- a server's message ---------------------------------------------------------------------- */

struct in_use {
    struct fuse_front *front;
    uint64_t *inos;
};

static may_yield int pin_one(void *context, uint32_t index)
{
    const struct in_use *used = context;
    struct fuse_front *front = used->front;
    struct client_file *file = client_pin(front->client, used->inos[index]);
    const struct fuse_open_out open = {.fh = fuse_handle_add(&front->handles, file)};
    struct wire_attr attr;
    fuse_keep_file(&front->handles, KEEP_PIN, &open);
    int result = client_file_register(file);
    if (result == 0)
        result = client_getattr(front->client, NULL, used->inos[index], &attr);
    pin_add(front, open.fh, result == -ESTALE);
    return 0; /* after other errors the client registers it again */
}

/* I2 */
static bool is_earlier_lookup(const struct fuse_request *request, uint64_t came_ns)
{
    return request->head.opcode == FUSE_LOOKUP && request->begun_ns <= came_ns &&
           !PLANT(FUSE_PINS_HASTY);
}

static may_yield void serve_removed(void *context, struct slice inos)
{
    struct fuse_front *front = context;
    const uint64_t came_ns = env_now_ns();
    uint32_t count = (uint32_t)(inos.bytes / sizeof(uint64_t));
    if (count == 0 || front->ended)
        return;
    struct in_use used = {front, memcpy(mem_alloc(inos.bytes), inos.data, inos.bytes)};
    while (any_request(front, is_earlier_lookup, came_ns) &&
           waitq_wait(&front->idle, came_ns + LOOKUPS_NS) == 0)
        continue;
    const uint32_t found = pass_finders(front, came_ns, used.inos, count);
    uint64_t *others = used.inos + found;
    count = keep_known(front, others, count - found);
    fuse_prune(front, others, count);
    const uint64_t end_ns = env_now_ns() + FORGET_NS;
    do
        count = keep_known(front, others, count);
    while (count > 0 && waitq_wait(&front->pins.forgot, end_ns) == 0);
    (void)gather_each(found + count, (struct gather_width){"fuse-pin", PINS_AT_ONCE}, pin_one,
                      &used);
    mem_free(used.inos);
}

void fuse_pins_init(struct fuse_front *front)
{
    htable_init(&front->pins.counts);
    waitq_init(&front->pins.forgot);
    waitq_init(&front->pins.pinned);
    list_init(&front->pins.finders);
    list_init(&front->pins.pins);
    list_init(&front->pins.unvisited);
    htable_init(&front->pins.by_ino);
}

void fuse_pins_start(struct fuse_front *front)
{
    if (fuse_features_use(&front->features, FUSE_FEATURE_PINS))
        client_on_removed(front->client, serve_removed, front);
}
