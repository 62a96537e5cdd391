/* SPDX-License-Identifier: MIT */
/* The bytes of files that are too large for an offer.
 *
 * Problem. A file of a terabyte must not hold up the turns. Bytes that this site has already must
 * not travel again, also after a cut. Readers here should not see a file that has half arrived.
 *
 * Way. A *fetch* runs beside the turns. It goes through the file in windows of 1 MiB, sends the
 * hashes of the 64 KiB pieces that it has, and gets those that differ. They go into a file without
 * a name:
 *
 *     the file is new here    that file is the inode itself. The merge gives it its name
 *     it lives here           it is *staged*: the merge lets the inode share the changed blocks
 *
 *     queued --> running --> done --next offer has the same mark--> merged
 *        ^                     `--a newer mark, up to PASSES_MAX times; or the line was cut--.
 *        `-------------------------------------------------------------------------------------'
 *
 * A pass after which the mark is the same has read one version. A file that never rests is merged
 * after the last pass all the same, with the mark of that pass, so the next fetch follows.
 *
 * Invariants.
 * G1. A fetch changes nothing that has a name. So it needs no turn (S2). One that is dropped while
 *     it runs may still write. Until it has ended, its inode gets no name and no other fetch.
 * G2. What it has fetched is on media when it is done. The inode is before its first byte: else
 *     bytes could outlive it, and be in the holes of the next inode of that number.
 * G3. Staged pieces fit one state of the file here. If that changes, they are thrown away.
 * G4. The windows under way are bounded in bytes. The bound follows the line: it grows while
 *     answers come soon, so a long line is full, and a slow one has no long queue.
 * G5. A pass ends if another node may have had the line since it was queued. That node may have
 *     given the inode its name. Servers would not refuse the pass: our session is the same again.
 *
 * Limits. Both sites read the whole file for each pass. If this process dies, the fetch begins
 * anew. */
#include <linux/falloc.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "site/heard.h"
#include "site/site_internal.h"

enum {
    FETCHES_MAX = 4096,
    RUNNING_MAX = 256,
    WINDOWS_MAX = 32, /* of one fetch, at once */
    PASSES_MAX = 3,
    STAGE_WINDOWS = 256,
    STAGE_PIECES = STAGE_WINDOWS * SITE_WINDOW_PIECES,
    MEMORY_DIVISOR = 8,
    FLIGHT_FIRST = 4 * SITE_WINDOW_BYTES,
    CHARGE_MIN = SITE_PIECE_BYTES,
};
#define READ_NS   (120 * NS_PER_S)
#define SOON_NS   (500 * NS_PER_MS) /* beyond the way there and back */
#define LATE_NS   (2 * NS_PER_S)
#define UNUSED_NS (120 * NS_PER_S) /* while turns go on */

enum fetch_state { FETCH_QUEUED, FETCH_RUNNING, FETCH_DONE };

/* The pieces that `into` has, of STAGE_WINDOWS windows. */
struct stage {
    uint64_t number;
    uint16_t pieces[STAGE_WINDOWS]; /* a bit for each */
};

struct fetch {
    struct htable_node node; /* in fetcher.all */
    struct list link;        /* in fetcher.queue or fetcher.done */
    struct site *site;
    struct wire_feed_inode head; /* theirs, for this pass */
    uint64_t names_stamp;        /* of the same offer */
    uint64_t tenure;             /* of the site, at that offer (G5) */
    enum fetch_state state;
    int error;
    uint32_t volume;
    uint32_t passes;
    uint64_t done_ns;
    bool is_new;
    bool dropped; /* it is freed as soon as it does not run */
    struct client_file *into;
    struct client_file *base; /* the file that lives here, */
    uint64_t base_change;     /* as it was (G3) */
    uint64_t base_size;
    struct stage **stages; /* ascending. A file of 16 TiB may have few bytes */
    uint32_t stage_count;
    /* of a pass: */
    uint64_t had;  /* size of `into` before it */
    uint64_t next; /* offset */
    uint64_t hole_from;
    uint64_t hole_end;
};

struct fetcher {
    struct htable all;
    struct list queue;
    struct list done;
    uint32_t running;
    uint64_t flight_bytes;
    uint64_t flight_max;
    uint64_t slowed_ns;
    uint64_t tidied_ns;
    struct waitq room;
};

void fetcher_init(struct site *site)
{
    struct fetcher *fetcher = site->fetcher = mem_zalloc(sizeof *fetcher);
    htable_init(&fetcher->all);
    list_init(&fetcher->queue);
    list_init(&fetcher->done);
    waitq_init(&fetcher->room);
    fetcher->flight_max = FLIGHT_FIRST;
}

uint32_t fetcher_count(const struct site *site)
{
    return site->fetcher ? (uint32_t)site->fetcher->all.count : 0;
}

/* ---- files here ------------------------------------------------------------------------------ */

int site_read(struct client_file *file, uint64_t offset, uint32_t bytes, uint8_t *room)
{
    struct client_data data;
    int result = client_read(file, offset, bytes, &data);
    if (result < 0)
        return result;
    client_data_copy(&data, room);
    memset(room + data.bytes, 0, bytes - data.bytes);
    result = (int)data.bytes;
    client_data_fini(&data);
    return result;
}

static may_yield int copy_range(struct client_file *from, struct client_file *to, uint64_t offset,
                                uint64_t bytes)
{
    for (const uint64_t end = offset + bytes; offset < end;) {
        int result = client_copy(from, offset, to, offset, end - offset);
        if (result <= 0)
            return result;
        offset += (uint64_t)result;
    }
    return 0;
}

static uint64_t size_of(const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.size;
}

static may_yield int set_size(struct site *site, struct client_file *file, uint64_t size)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    return size == size_of(file)
               ? 0
               : client_setattr(site->client, &site_root, client_file_ino(file), &set, &attr);
}

/* G5. The next offer finds out whether the fetch is still of use. */
static int check_tenure(const struct fetch *fetch)
{
    return fetch->tenure == fetch->site->tenure || PLANT(SITE_DEPOSED_FETCHES) ? 0 : -ENOTCONN;
}

static may_yield int size_into(struct fetch *fetch, uint64_t size)
{
    const int result = check_tenure(fetch);
    return result < 0 ? result : set_size(fetch->site, fetch->into, size);
}

static may_yield int make_into(struct fetch *fetch, uint64_t ino, uint64_t spread)
{
    const struct offer none = {.head.ino = ino}, values = {.head = fetch->head};
    struct step step;
    step_init(&step, &none);
    step_values(&step, &values);
    step.head.does = FEED_MAKES | FEED_DURABLE; /* G2 */
    step.head.volume = fetch->volume;
    step.head.spread = spread;
    return step_make_file(fetch->site, &step, &fetch->into);
}

/* G5. Another node may have written there since the last pass. */
static may_yield int renew_into(struct fetch *fetch)
{
    struct wire_attr attr;
    return fetch->is_new ? client_getattr(fetch->site->client, &site_root, fetch->head.ino, &attr)
                         : 0;
}

static may_yield int open_files(struct fetch *fetch)
{
    struct client *client = fetch->site->client;
    const uint64_t ino = fetch->head.ino;
    struct wire_attr attr;
    if (fetch->is_new) {
        int result = make_into(fetch, ino, 0);
        return result == -ERR_CHANGED ? client_open(client, &site_root, ino, &fetch->into) : result;
    }
    int result = fetch->base ? 0 : client_open(client, &site_reader, ino, &fetch->base);
    if (result < 0)
        return result;
    client_file_attr(fetch->base, &attr);
    fetch->base_change = attr.change;
    fetch->base_size = attr.size;
    return make_into(fetch, site_own_ino(env_entropy_u64(), false),
                     attr.place.spread ? attr.place.spread : ino);
}

/* ---- what is staged -------------------------------------------------------------------------- */

/* The bits of the window at that offset. NULL: it has none, and `makes` is false. */
static uint16_t *staged_at(struct fetch *fetch, uint64_t offset, bool makes)
{
    const uint64_t window = offset / SITE_WINDOW_BYTES, number = window / STAGE_WINDOWS;
    uint32_t at = 0;
    for (uint32_t end = fetch->stage_count; at < end;) {
        const uint32_t middle = at + (end - at) / 2;
        if (fetch->stages[middle]->number < number)
            at = middle + 1;
        else
            end = middle;
    }
    if (at == fetch->stage_count || fetch->stages[at]->number != number) {
        if (!makes)
            return NULL;
        const size_t each = sizeof *fetch->stages;
        fetch->stages = mem_realloc(fetch->stages, (fetch->stage_count + 1) * each);
        memmove(fetch->stages + at + 1, fetch->stages + at, (fetch->stage_count++ - at) * each);
        fetch->stages[at] = mem_zalloc(sizeof(struct stage));
        fetch->stages[at]->number = number;
    }
    return &fetch->stages[at]->pieces[window % STAGE_WINDOWS];
}

static bool is_staged(const struct stage *stage, uint32_t piece)
{
    return stage->pieces[piece / SITE_WINDOW_PIECES] & 1u << piece % SITE_WINDOW_PIECES;
}

/* ---- one window ------------------------------------------------------------------------------ */

struct window {
    struct fetch *fetch;
    struct wire_site_read_req req;
    struct buf *bytes;
    uint32_t count; /* of bytes */
};

static uint32_t piece_bytes(const struct window *window, uint32_t piece)
{
    return MIN(window->count - piece * SITE_PIECE_BYTES, (uint32_t)SITE_PIECE_BYTES);
}

/* Set the hashes of the pieces that this file has for us. */
static may_yield int hash_pieces(struct window *window, struct client_file *file, uint32_t pieces)
{
    int had = pieces ? site_read(file, window->req.offset, window->count, window->bytes->data) : 0;
    for (uint32_t i = 0; had > 0 && i * SITE_PIECE_BYTES < (uint32_t)had; i++) {
        const uint8_t *piece = window->bytes->data + i * SITE_PIECE_BYTES;
        if (pieces & 1u << i)
            window->req.hashes[i] =
                site_hash(slice_of(piece, piece_bytes(window, i)), window->req.seed);
    }
    return MIN(had, 0);
}

static may_yield int hash_window(struct window *window)
{
    struct fetch *fetch = window->fetch;
    const uint64_t offset = window->req.offset;
    const uint32_t all = (1u << SITE_WINDOW_PIECES) - 1;
    const uint16_t *bits = staged_at(fetch, offset, false);
    const uint32_t staged = fetch->is_new ? all : bits ? *bits : 0;
    int result = offset < fetch->had ? hash_pieces(window, fetch->into, staged) : 0;
    if (result == 0 && offset < fetch->base_size)
        result = hash_pieces(window, fetch->base, all & ~staged);
    return result;
}

/* Pieces first to end have come, or become zeroes. */
static may_yield int store_run(struct window *window, uint32_t first, uint32_t end, bool zeroes)
{
    struct fetch *fetch = window->fetch;
    const uint32_t at = first * SITE_PIECE_BYTES;
    const uint32_t bytes = MIN(end * SITE_PIECE_BYTES, window->count) - at;
    const uint64_t offset = window->req.offset + at;
    const int result = check_tenure(fetch);
    if (result < 0)
        return result;
    if (!fetch->is_new)
        *staged_at(fetch, offset, true) |= (uint16_t)((1u << end) - (1u << first));
    if (!zeroes)
        return client_write(fetch->into, offset, (struct buf_slice){window->bytes, at, bytes});
    return offset < fetch->had
               ? client_fallocate(fetch->into, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                                  bytes)
               : 0;
}

static may_yield int store_window(struct window *window, struct slice frames)
{
    const uint32_t count = (uint32_t)div_up(window->count, SITE_PIECE_BYTES);
    int kinds[SITE_WINDOW_PIECES];
    int result = heard_window(window->fetch->site->squeezer, &window->req, frames,
                              window->bytes->data, window->count, kinds);
    for (uint32_t first = 0, end; first < count && result >= 0; first = end) {
        for (end = first + 1; end < count && kinds[end] == kinds[first];)
            end++;
        if (kinds[first] != SITE_PIECE_SAME)
            result = store_run(window, first, end, kinds[first] == SITE_PIECE_ZERO);
    }
    return MIN(result, 0);
}

/* G4 */
static void adapt(struct site *site, uint64_t asked_ns, uint32_t bytes)
{
    struct fetcher *fetcher = site->fetcher;
    const uint64_t took_ns = env_now_ns() - asked_ns;
    if (took_ns < site->line.round_ns + SOON_NS) {
        fetcher->flight_max =
            MIN(fetcher->flight_max + bytes, site->options.memory_bytes / MEMORY_DIVISOR);
    } else if (took_ns > site->line.round_ns + LATE_NS && asked_ns > fetcher->slowed_ns) {
        fetcher->flight_max /= 2;
        fetcher->slowed_ns = env_now_ns();
    }
}

static may_yield int fetch_window(struct window *window)
{
    struct fetch *fetch = window->fetch;
    struct wire_site_read_rep rep;
    int result = hash_window(window);
    if (result < 0)
        return result;
    const uint64_t asked_ns = env_now_ns();
    struct rpc_call call = {
        .type = RPC_SITE_READ, .body = &window->req, .deadline_ns = asked_ns + READ_NS};
    result = line_call(fetch->site, &call);
    if (result == 0 && (!rpc_reply_body(&call, &rep, sizeof rep, NULL) || !call.reply->payload))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0) {
        line_pace(fetch->site, call.reply->payload_bytes, true);
        adapt(fetch->site, asked_ns, window->count);
        if (rep.hole_end > fetch->hole_end) {
            fetch->hole_from = window->req.offset;
            fetch->hole_end = rep.hole_end;
        }
        result =
            store_window(window, slice_of(call.reply->payload->data, call.reply->payload_bytes));
    }
    rpc_call_fini(&call);
    return result;
}

/* ---- one pass -------------------------------------------------------------------------------- */

/* Pass what is a hole on both sites. */
static may_yield int skip_hole(struct fetch *fetch)
{
    struct client_file *files[] = {fetch->into, fetch->base};
    const uint64_t from = fetch->next;
    uint64_t end = fetch->hole_end, found;
    if (from < fetch->hole_from || from + SITE_WINDOW_BYTES > end)
        return 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(files) && files[i]; i++) {
        int result = client_seek(files[i], from, false, &found);
        if (result < 0 && result != -ENXIO)
            return result;
        end = result == 0 ? MIN(end, found) : end;
    }
    fetch->next = MAX(fetch->next, end - end % SITE_WINDOW_BYTES);
    return 0;
}

static may_yield int fetch_windows(void *context, uint32_t index)
{
    struct fetch *fetch = context;
    struct fetcher *fetcher = fetch->site->fetcher;
    const uint64_t size = fetch->head.size;
    (void)index;
    while (fetch->error == 0 && !fetch->dropped) {
        int result = skip_hole(fetch);
        if (result < 0 || fetch->next >= size)
            return result;
        struct window window = {.fetch = fetch,
                                .req = {.ino = fetch->head.ino,
                                        .offset = fetch->next,
                                        .size = size,
                                        .seed = env_entropy_u64()},
                                .count =
                                    (uint32_t)MIN(size - fetch->next, (uint64_t)SITE_WINDOW_BYTES)};
        const uint32_t charge = MAX(window.count, (uint32_t)CHARGE_MIN);
        fetch->next += SITE_WINDOW_BYTES;
        for (bool first = true;
             fetcher->flight_bytes > 0 && (fetcher->flight_bytes >= fetcher->flight_max ||
                                           (first && !waitq_empty(&fetcher->room)));
             first = false)
            (void)waitq_wait(&fetcher->room, 0); /* requests have deadlines */
        fetcher->flight_bytes += charge;
        if (fetcher->flight_bytes < fetcher->flight_max)
            waitq_wake_one(&fetcher->room);
        window.bytes = buf_new(window.count);
        result = fetch->error || fetch->dropped ? 0 : fetch_window(&window);
        buf_put(window.bytes);
        fetcher->flight_bytes -= charge;
        waitq_wake_one(&fetcher->room);
        fetch->error = fetch->error ? fetch->error : result;
    }
    return fetch->error;
}

static may_yield int run_pass(struct fetch *fetch)
{
    const uint64_t size = fetch->head.size, windows = div_up(size, SITE_WINDOW_BYTES);
    int result = check_tenure(fetch);
    if (result == 0)
        result = fetch->into ? renew_into(fetch) : open_files(fetch);
    if (result < 0)
        return result;
    fetch->had = MIN(size_of(fetch->into), size);
    fetch->next = fetch->hole_from = fetch->hole_end = 0;
    if (windows > 1) /* or each window would have to tell a size */
        result = size_into(fetch, size);
    const struct gather_width width = {"site-window", WINDOWS_MAX};
    if (result == 0)
        result =
            gather_each((uint32_t)MIN(windows, (uint64_t)WINDOWS_MAX), width, fetch_windows, fetch);
    if (result == 0)
        result = size_into(fetch, size);
    const int synced = client_fsync(fetch->into); /* G2 */
    return synced < 0 ? synced : result;
}

static may_yield void fetch_free(struct fetch *fetch)
{
    /* Nothing in them is needed, so errors do not matter. */
    if (fetch->into)
        (void)client_release(fetch->into);
    if (fetch->base)
        (void)client_release(fetch->base);
    htable_remove(&fetch->site->fetcher->all, &fetch->node); /* G1 */
    for (uint32_t i = 0; i < fetch->stage_count; i++)
        mem_free(fetch->stages[i]);
    mem_free(fetch->stages);
    mem_free(fetch);
}

static may_yield void run_fiber(void *arg)
{
    struct site *site = arg;
    struct fetcher *fetcher = site->fetcher;
    while (!list_empty(&fetcher->queue)) {
        struct fetch *fetch = list_entry(list_pop_front(&fetcher->queue), struct fetch, link);
        fetch->state = FETCH_RUNNING;
        fetch->error = 0;
        fetch->error = run_pass(fetch);
        if (fetch->dropped) {
            fetch_free(fetch);
            continue;
        }
        fetch->state = FETCH_DONE;
        fetch->done_ns = env_now_ns();
        list_push_back(&fetcher->done, &fetch->link);
        if (fetch->error == 0) /* else the other site offers it again, after a while */
            ino_set_add(&site->wants, fetch->head.ino);
        waitq_wake_all(&site->news);
    }
    fetcher->running--;
}

static void aim_at(struct fetch *fetch, const struct offer *theirs)
{
    fetch->head = theirs->head;
    fetch->tenure = fetch->site->tenure;
    fetch->names_stamp = offer_names_stamp(theirs);
}

static void enqueue(struct fetch *fetch, const struct offer *theirs)
{
    struct fetcher *fetcher = fetch->site->fetcher;
    aim_at(fetch, theirs);
    fetch->state = FETCH_QUEUED;
    list_remove(&fetch->link);
    list_push_back(&fetcher->queue, &fetch->link);
    if (fetcher->running < RUNNING_MAX) {
        fetcher->running++;
        fiber_spawn("site-fetch", run_fiber, fetch->site);
    }
}

/* ---- for the merge --------------------------------------------------------------------------- */

static struct fetch *find(const struct site *site, uint64_t ino)
{
    struct htable_node *node = htable_first(&site->fetcher->all, hash_u64(ino));
    return node ? container_of(node, struct fetch, node) : NULL;
}

void fetch_drop(struct site *site, uint64_t ino)
{
    struct fetch *fetch = find(site, ino);
    if (!fetch || fetch->dropped)
        return;
    fetch->dropped = true;
    if (fetch->state == FETCH_RUNNING)
        return;
    list_remove(&fetch->link);
    fetch_free(fetch);
}

bool fetch_exists(const struct site *site, uint64_t ino)
{
    return find(site, ino) != NULL;
}

void fetcher_tidy(struct site *site)
{
    struct fetcher *fetcher = site->fetcher;
    const uint64_t now_ns = env_now_ns();
    struct fetch *fetch;
    if (now_ns > fetcher->tidied_ns + UNUSED_NS / 4) { /* the line was cut, or idle */
        list_for_each (fetch, &fetcher->done, link)
            fetch->done_ns = fetch->error ? now_ns : fetch->done_ns;
    }
    fetcher->tidied_ns = now_ns;
    while (!list_empty(&fetcher->done) &&
           (fetch = list_first(&fetcher->done, struct fetch, link))->done_ns + UNUSED_NS < now_ns)
        fetch_drop(site, fetch->head.ino);
}

uint64_t fetch_mark(const struct fetch *fetch)
{
    return fetch->head.marks[FEED_DATA];
}

bool fetch_covers(const struct fetch *fetch, const struct offer *theirs)
{
    return fetch_mark(fetch) == theirs->head.marks[FEED_DATA] ||
           offer_names_stamp(theirs) <= fetch->names_stamp;
}

/* Is what it has of any use after that error? */
static bool goes_on(int error)
{
    return error == 0 || error == -ENOTCONN || error == -ERR_CONN_LOST || error == -ERR_BUSY ||
           error == -ERR_TIMED_OUT || error == -ERR_CONN_REFUSED;
}

/* 1: it is ready; 0: it runs, or has another pass; an error: it is of no use. */
static int review(struct fetch *fetch, const struct offer *theirs, const struct offer *ours)
{
    if (fetch->dropped || fetch->is_new == offer_lives(ours))
        return -ESTALE;
    if (fetch->state == FETCH_QUEUED)
        aim_at(fetch, theirs);
    if (fetch->state != FETCH_DONE)
        return 0;
    if (!goes_on(fetch->error))
        return fetch->error;
    if (fetch->is_new ? fetch->into && ours->head.mode == 0
                      : fetch->base && fetch->base_change != ours->head.change) /* G3 */
        return -ESTALE;
    const bool is_old = fetch_mark(fetch) != theirs->head.marks[FEED_DATA];
    if (fetch->error != 0 || (is_old && ++fetch->passes < PASSES_MAX) ||
        (fetch->is_new && (!fetch_covers(fetch, theirs) || check_tenure(fetch) < 0))) { /* S7 */
        enqueue(fetch, theirs);
        return 0;
    }
    fetch->done_ns = env_now_ns();
    list_remove(&fetch->link);
    list_push_back(&fetch->site->fetcher->done, &fetch->link);
    return 1;
}

int fetch_get(struct site *site, const struct offer *theirs, const struct offer *ours,
              struct fetch **ret_fetch)
{
    struct fetch *fetch = find(site, theirs->head.ino);
    uint32_t volume;
    int result = fetch ? review(fetch, theirs, ours) : -ESTALE;
    *ret_fetch = result == 1 ? fetch : NULL;
    if (result >= 0)
        return 0;
    fetch_drop(site, theirs->head.ino);
    if (result != -ESTALE && result != -ERR_CHANGED)
        return result;
    result = site_volume_at(site, theirs->head.root, &volume);
    if (result < 0 || site->fetcher->all.count == FETCHES_MAX ||
        fetch_exists(site, theirs->head.ino)) /* G1 */
        return result;
    fetch = mem_zalloc(sizeof *fetch);
    fetch->site = site;
    fetch->volume = volume;
    fetch->is_new = !offer_lives(ours);
    list_init(&fetch->link);
    htable_insert(&site->fetcher->all, &fetch->node, hash_u64(theirs->head.ino));
    enqueue(fetch, theirs);
    return 0;
}

bool fetch_differs(const struct fetch *fetch)
{
    return fetch->stage_count > 0 || fetch->head.size != fetch->base_size;
}

static may_yield int commit_stage(struct fetch *fetch, const struct stage *stage,
                                  struct client_file *file)
{
    const uint64_t start = stage->number * STAGE_PIECES * SITE_PIECE_BYTES;
    int result = 0;
    for (uint32_t first = 0, end; first < STAGE_PIECES && result == 0; first = end) {
        for (end = first + 1;
             end < STAGE_PIECES && is_staged(stage, end) == is_staged(stage, first);)
            end++;
        const uint64_t from = start + (uint64_t)first * SITE_PIECE_BYTES;
        const uint64_t to = MIN(start + (uint64_t)end * SITE_PIECE_BYTES, fetch->head.size);
        if (is_staged(stage, first) && from < to)
            result = copy_range(fetch->into, file, from, to - from);
    }
    return result;
}

/* From the front, and the size last: who follows a log reads no zeroes. */
int fetch_commit(struct fetch *fetch)
{
    const uint64_t size = fetch->head.size;
    struct client_file *file;
    int result = client_open(fetch->site->client, &site_root, fetch->head.ino, &file);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < fetch->stage_count && result == 0; i++)
        result = commit_stage(fetch, fetch->stages[i], file);
    if (result == 0)
        result = set_size(fetch->site, file, size);
    if (result == 0)
        result = client_fsync(file);
    const int closed = client_release(file);
    return result < 0 ? result : closed;
}
