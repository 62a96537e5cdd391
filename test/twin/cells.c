/* SPDX-License-Identifier: MIT */
/* Goal: whoever looks at a file sees each change that has ended, by whatever call it was made.
 * Method: a crew (crew.h) works on a file of cells. Each cell has one owner, who fills it with a
 * new value. A reader judges the cells that nobody has changed during his call. Times must not go
 * back, and must be as late as the last write. A cut keeps all writers out. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "crew.h"

enum { CELLS = 256, CELL_BYTES_MAX = 5184, NEAR = 8, WORD = sizeof(uint64_t) };
enum { FILE_BYTES_MAX = CELLS * CELL_BYTES_MAX, WAIT_US = 50 };

struct file {
    struct {
        atomic_uint turns; /* odd during a change */
        atomic_ullong value;
    } cells[CELLS];
    atomic_uint count; /* of cells that the file has at least */
    atomic_uint cuts;  /* odd during one */
    atomic_uint writers;
    atomic_ullong mtime_ns; /* no later answer may be older */
    atomic_ullong ctime_ns;
    uint32_t cell_bytes;
};

static uint64_t words[FILE_BYTES_MAX / WORD];
static uint8_t *kept; /* a mapping that outlasts its call, and its descriptor */

static uint64_t ns_of(struct timespec time)
{
    return (uint64_t)time.tv_sec * NS_PER_S + (uint64_t)time.tv_nsec;
}

static void raise_time(atomic_ullong *time, uint64_t ns)
{
    for (unsigned long long old = *time; old < ns && !atomic_compare_exchange_weak(time, &old, ns);)
        continue;
}

static void raise_count(struct file *file, uint32_t count)
{
    for (unsigned old = file->count;
         old < count && !atomic_compare_exchange_weak(&file->count, &old, count);)
        continue;
}

/* Linux may mix old and new attributes for an instant (docs/limits.md). So it is asked twice. */
static uint64_t size_of(struct worker *worker)
{
    struct file *file = worker->file;
    const uint64_t mtime_ns = file->mtime_ns, ctime_ns = file->ctime_ns;
    struct stat status;
    crew_must(worker, fstat(worker->fd, &status));
    if (ns_of(status.st_mtim) < mtime_ns || ns_of(status.st_ctim) < ctime_ns)
        crew_must(worker, fstat(worker->fd, &status));
    if (ns_of(status.st_mtim) < mtime_ns)
        crew_fail(worker, "mtime is too old, by ns:", (int64_t)(mtime_ns - ns_of(status.st_mtim)));
    if (ns_of(status.st_ctim) < ctime_ns)
        crew_fail(worker, "ctime is too old, by ns:", (int64_t)(ctime_ns - ns_of(status.st_ctim)));
    raise_time(&file->mtime_ns, ns_of(status.st_mtim));
    raise_time(&file->ctime_ns, ns_of(status.st_ctim));
    return (uint64_t)status.st_size;
}

static uint8_t *mapping_of(struct worker *worker)
{
    const int rights = worker->flags == O_RDWR ? PROT_READ | PROT_WRITE : PROT_READ;
    if (kept && crew_below(worker, worker->number % 2 ? 2 : 1000) == 0) {
        munmap(kept, FILE_BYTES_MAX);
        kept = NULL;
    }
    kept = kept ? kept : mmap(NULL, FILE_BYTES_MAX, rights, MAP_SHARED, worker->fd, 0);
    crew_must(worker, kept == MAP_FAILED ? -1 : 0);
    return kept;
}

/* ---- changes --------------------------------------------------------------------------------- */

enum way { BY_WRITE, BY_STORE, BY_HOLE };

static void put(struct worker *worker, enum way way, uint32_t cell)
{
    struct file *file = worker->file;
    const uint32_t bytes = file->cell_bytes, at = cell * bytes;
    const uint64_t value = way == BY_HOLE ? 0 : crew_now_us();
    struct timespec began;
    for (uint32_t i = 0; i < bytes / WORD; i++)
        words[i] = value;
    clock_gettime(CLOCK_REALTIME_COARSE, &began);
    file->cells[cell].turns++;
    if (way == BY_HOLE)
        crew_must(worker,
                  fallocate(worker->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at, bytes));
    else if (way == BY_STORE && !crew_copy(mapping_of(worker) + at, words, bytes))
        crew_fail(worker, "a store has got SIGBUS at", at);
    else if (way == BY_WRITE && crew_must(worker, pwrite(worker->fd, words, bytes, at)) != bytes)
        crew_fail(worker, "a write is short at", at);
    if (way == BY_WRITE)
        raise_time(&file->mtime_ns, ns_of(began));
    file->cells[cell].value = value;
    file->cells[cell].turns++;
    raise_count(file, cell + 1);
}

/* Half of all changes are near the end. Only a write may go beyond it. */
static void change(struct worker *worker, enum way way)
{
    struct file *file = worker->file;
    const uint32_t owners = worker->crew->count;
    file->writers++;
    uint32_t count = file->cuts % 2 ? 0 : file->count;
    if (file->cuts % 2 == 0 && way == BY_WRITE && crew_below(worker, 8) == 0)
        count = MIN(count + NEAR, (uint32_t)CELLS);
    if (count > 0) {
        const uint32_t span = crew_below(worker, 2) ? MIN(count, (uint32_t)NEAR) : count;
        const uint32_t near = count - 1 - crew_below(worker, span);
        const uint32_t cell = near - near % owners + worker->number;
        if (way == BY_STORE)
            (void)size_of(worker); /* `mapped_end` in docs/limits.md */
        if (cell < count)
            put(worker, way, cell);
    }
    file->writers--;
}

static void write_cell(struct worker *worker)
{
    change(worker, BY_WRITE);
}

static void store_cell(struct worker *worker)
{
    change(worker, BY_STORE);
}

static void punch_cell(struct worker *worker)
{
    change(worker, crew_below(worker, 2) ? BY_HOLE : BY_WRITE);
}

/* It may make the file longer, too. */
static void cut(struct worker *worker)
{
    struct file *file = worker->file;
    unsigned cuts = file->cuts;
    usleep(crew_below(worker, 20000));
    if (cuts % 2 || !atomic_compare_exchange_strong(&file->cuts, &cuts, cuts + 1))
        return;
    while (file->writers > 0 && !worker->crew->failed)
        usleep(WAIT_US);
    const uint32_t old = file->count, most = MIN(old + NEAR, (uint32_t)CELLS);
    const uint32_t count = most - crew_below(worker, MIN(most, 3u * NEAR) + 1);
    for (uint32_t cell = count; cell < old; cell++)
        file->cells[cell].turns++;
    crew_must(worker, ftruncate(worker->fd, count * file->cell_bytes));
    for (uint32_t cell = count; cell < old; cell++) {
        file->cells[cell].value = 0;
        file->cells[cell].turns++;
    }
    file->count = count;
    file->cuts++;
}

static void evict(struct worker *worker)
{
    (void)posix_fadvise(worker->fd, 0, 0, POSIX_FADV_DONTNEED); /* it is advice */
    crew_must(worker, sync_file_range(worker->fd, 0, 0, SYNC_FILE_RANGE_WRITE));
    usleep(crew_below(worker, 1000));
}

/* ---- looks ----------------------------------------------------------------------------------- */

/* Returns where the bytes end that it has put into words. Negative: SIGBUS. */
static int64_t fetch(struct worker *worker, bool maps, uint32_t from)
{
    uint8_t *to = (uint8_t *)words + from;
    if (!maps)
        return from + crew_must(worker, pread(worker->fd, to, sizeof words - from, from));
    const uint64_t size = MAX(size_of(worker), (uint64_t)from);
    return crew_copy(to, mapping_of(worker) + from, size - from) ? (int64_t)size : -1;
}

static void look(struct worker *worker, bool maps, bool whole)
{
    struct file *file = worker->file;
    const uint32_t cuts = file->cuts, count = file->count, bytes = file->cell_bytes;
    const uint32_t first = whole ? 0 : count - MIN(count, (uint32_t)NEAR);
    uint32_t turns[CELLS];
    uint64_t values[CELLS];
    for (uint32_t cell = first; cell < CELLS; cell++) {
        turns[cell] = file->cells[cell].turns;
        values[cell] = file->cells[cell].value;
    }
    const int64_t end = fetch(worker, maps, first * bytes);
    if (end < count * bytes && cuts % 2 == 0 && cuts == file->cuts)
        crew_fail(worker, "the file is too short, with", end);
    for (uint32_t cell = first; cell < end / bytes; cell++) {
        const uint64_t *word = &words[cell * bytes / WORD], *last = word + bytes / WORD - 1;
        while (word < last && *word == values[cell])
            word++;
        if (*word == values[cell] || turns[cell] % 2 || turns[cell] != file->cells[cell].turns)
            continue;
        dprintf(STDOUT_FILENO, "cell %u of worker %u has %llu, not %llu\n", cell,
                cell % worker->crew->count, (unsigned long long)*word,
                (unsigned long long)values[cell]);
        crew_fail(worker, "wrong bytes at", (word - words) * WORD);
        return;
    }
}

static void read_cells(struct worker *worker)
{
    look(worker, false, crew_below(worker, 2));
}

static void load_cells(struct worker *worker)
{
    look(worker, true, crew_below(worker, 2));
}

static void ask(struct worker *worker)
{
    (void)size_of(worker);
}

/* ---- crews ----------------------------------------------------------------------------------- */

/* The first worker changes cells, and the second one looks at them. */
static void draw(struct worker *worker)
{
    enum { CHANGERS = 4, LOOKERS = 2 };
    static const struct role roles[] = {
        {"writes", write_cell, O_WRONLY}, {"writes", write_cell, O_WRONLY},
        {"stores", store_cell, O_RDWR},   {"punches", punch_cell, O_WRONLY},
        {"reads", read_cells, O_RDONLY},  {"loads", load_cells, O_RDONLY},
        {"cuts", cut, O_WRONLY},          {"evicts", evict, O_RDONLY},
        {"asks", ask, O_RDONLY},          {"asks", ask, O_RDONLY},
    };
    worker->role = &roles[worker->number == 0   ? crew_below(worker, CHANGERS)
                          : worker->number == 1 ? CHANGERS + crew_below(worker, LOOKERS)
                                                : crew_below(worker, ARRAY_COUNT(roles))];
}

static void begin(struct worker *maker)
{
    static const uint32_t sizes[] = {16, 64, 1088, CELL_BYTES_MAX};
    struct file *file = maker->file;
    file->cell_bytes = sizes[crew_below(maker, ARRAY_COUNT(sizes))];
    file->count = crew_below(maker, crew_below(maker, 2) ? NEAR : CELLS / 2);
    crew_must(maker, ftruncate(maker->fd, file->count * file->cell_bytes));
}

static void judge(struct worker *worker)
{
    look(worker, false, true);
}

int main(int argc, char **argv)
{
    static const struct crew_test test = {"cells", sizeof(struct file), begin, draw, judge};
    return crew_main(argc, argv, &test);
}
