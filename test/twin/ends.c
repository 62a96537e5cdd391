/* SPDX-License-Identifier: MIT */
/* Goal: programs that work at the end of one file, all at once, get what a local file system gives.
 * Method: each file has a crew (crew.h). All bytes that they write are the same, and nobody leaves
 * a gap. So no call may see a zero, SIGBUS or too small a size, unless a cut runs beside it. At the
 * end the file has no zero. */
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "crew.h"

enum { SMALL = 300, LARGE = 9000, FILL = 'x' };
enum { READ_BYTES = 1 << 20, SIZE_BITS = 40 };
#define ONE_CUT (1ull << SIZE_BITS)

struct file {
    /* Twice the cuts, odd during one. Below ONE_CUT: a size that the file has at least. */
    atomic_ullong state;
    atomic_flag turn; /* of who cuts or appends, if seeks */
    bool seeks;       /* appends are lseek and write, so they go through pages */
    uint32_t step;    /* bytes of an append or a cut, at most */
};

static uint64_t before; /* the file's state when the call of this process began */
static uint8_t bytes[READ_BYTES];

static struct file *file_of(const struct worker *worker)
{
    return worker->file;
}

/* ---- judging --------------------------------------------------------------------------------- */

static bool is_uncut_since(uint64_t then, uint64_t now)
{
    return then / ONE_CUT % 2 == 0 && then / ONE_CUT == now / ONE_CUT;
}

static void expect(const struct worker *worker, bool is_so, const char *what, int64_t number)
{
    if (!is_so && is_uncut_since(before, file_of(worker)->state))
        crew_fail(worker, what, number);
}

/* The file had so many bytes at least during the call. So later calls must see them. */
static void expect_size(const struct worker *worker, uint64_t size)
{
    unsigned long long state = file_of(worker)->state;
    expect(worker, size >= before % ONE_CUT, "the file is too short, with", (int64_t)size);
    while (is_uncut_since(before, state) && state % ONE_CUT < size &&
           !atomic_compare_exchange_weak(&file_of(worker)->state, &state,
                                         state - state % ONE_CUT + size))
        continue;
}

static uint64_t size_of(struct worker *worker)
{
    struct stat status;
    crew_must(worker, fstat(worker->fd, &status));
    expect_size(worker, (uint64_t)status.st_size);
    return (uint64_t)status.st_size;
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void take_turn(struct worker *worker)
{
    struct file *file = worker->file;
    while (file->seeks && !worker->crew->failed && atomic_flag_test_and_set(&file->turn))
        usleep(50);
}

static void cut(struct worker *worker)
{
    struct file *file = worker->file;
    take_turn(worker);
    before = file->state;
    const uint64_t size = size_of(worker), cuts = file->state / ONE_CUT;
    const uint64_t most = crew_below(worker, 4) ? MIN(size, (uint64_t)file->step) : size;
    const uint64_t kept = size - crew_below(worker, most + 1);
    file->state = (cuts + 1) * ONE_CUT;
    if (kept == 0 && crew_below(worker, 2))
        close((int)crew_must(worker,
                             open(worker->crew->paths[worker->mount], worker->flags | O_TRUNC)));
    else
        crew_must(worker, ftruncate(worker->fd, (off_t)kept));
    file->state = (cuts + 2) * ONE_CUT + kept;
    atomic_flag_clear(&file->turn);
    usleep(crew_below(worker, 6000));
}

static void append(struct worker *worker)
{
    struct file *file = worker->file;
    const uint32_t count = 1 + crew_below(worker, file->step);
    memset(bytes, FILL, count);
    take_turn(worker);
    before = file->state;
    const int64_t end = file->seeks ? crew_must(worker, lseek(worker->fd, 0, SEEK_END)) : 0;
    if (file->seeks)
        expect_size(worker, (uint64_t)end);
    const int64_t written = crew_must(worker, write(worker->fd, bytes, count));
    expect_size(worker, before % ONE_CUT + (uint64_t)written);
    atomic_flag_clear(&file->turn);
    usleep(crew_below(worker, 1000));
}

static void read_all(struct worker *worker)
{
    before = file_of(worker)->state;
    const int64_t got = crew_must(worker, pread(worker->fd, bytes, sizeof bytes, 0));
    const uint8_t *zero = memchr(bytes, 0, (size_t)got);
    expect(worker, !zero, "a read has got a zero at", zero ? zero - bytes : 0);
    if (got < READ_BYTES)
        expect_size(worker, (uint64_t)got);
}

static void seek(struct worker *worker)
{
    before = file_of(worker)->state;
    if (crew_below(worker, 2))
        expect_size(worker, (uint64_t)crew_must(worker, lseek(worker->fd, 0, SEEK_END)));
    else
        (void)size_of(worker);
}

static void touch(const struct worker *worker, uint8_t *mapping, uint64_t at)
{
    uint8_t byte = FILL;
    const bool is_there = crew_copy(&byte, mapping + at, 1) &&
                          (worker->flags != O_RDWR || crew_copy(mapping + at, &(uint8_t){FILL}, 1));
    expect(worker, is_there, "SIGBUS before the size that fstat has told, at", (int64_t)at);
    expect(worker, byte != 0, "a load has got a zero at", (int64_t)at);
}

static void map(struct worker *worker)
{
    before = file_of(worker)->state;
    const uint64_t size = size_of(worker);
    const int rights = worker->flags == O_RDWR ? PROT_READ | PROT_WRITE : PROT_READ;
    if (size == 0)
        return;
    void *mapping = mmap(NULL, size, rights, MAP_SHARED, worker->fd, 0);
    crew_must(worker, mapping == MAP_FAILED ? -1 : 0);
    touch(worker, mapping, size - 1 - crew_below(worker, MIN(size, (uint64_t)SMALL)));
    munmap(mapping, size);
}

/* Calls that change no byte. The answers to some of them have a size. */
static void set(struct worker *worker)
{
    const uint32_t choice = crew_below(worker, 4);
    crew_must(worker, choice == 0   ? fchmod(worker->fd, 0600 | crew_below(worker, 0100))
                      : choice == 1 ? futimens(worker->fd, NULL)
                      : choice == 2 ? fdatasync(worker->fd)
                                    : fallocate(worker->fd, FALLOC_FL_KEEP_SIZE, 0, SMALL));
    usleep(crew_below(worker, 3000));
}

/* ---- crews ----------------------------------------------------------------------------------- */

/* A crew has one who cuts, and one who appends at least. */
static void draw(struct worker *worker)
{
    enum { FIXED = 2 };
    static const struct role roles[] = {
        {"cuts", cut, O_WRONLY},       {"appends", append, O_WRONLY}, {"reads", read_all, O_RDONLY},
        {"reads", read_all, O_RDONLY}, {"seeks", seek, O_RDONLY},     {"maps", map, O_RDONLY},
        {"maps", map, O_RDONLY},       {"maps", map, O_RDONLY},       {"sets", set, O_WRONLY},
    };
    worker->role = &roles[worker->number < FIXED ? worker->number
                                                 : 1 + crew_below(worker, ARRAY_COUNT(roles) - 1)];
    worker->flags = worker->role->call == append && !file_of(worker)->seeks ? O_APPEND : 0;
}

static void begin(struct worker *maker)
{
    file_of(maker)->seeks = crew_below(maker, 3) == 0;
    file_of(maker)->step = crew_below(maker, 3) ? SMALL : LARGE;
}

int main(int argc, char **argv)
{
    static const struct crew_test test = {"ends", sizeof(struct file), begin, draw, read_all};
    return crew_main(argc, argv, &test);
}
