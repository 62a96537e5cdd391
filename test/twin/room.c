/* SPDX-License-Identifier: MIT */
/* Goal: room that one program adds to a file is there for all others as soon as they see its size.
 * Method: each file has a crew (crew.h). Some add room, one at a time, by each call that can.
 * Others ask for the size, and store a byte before it through a mapping. Each has places of its
 * own. No store may get SIGBUS, and at the end all are in the file. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "crew.h"

enum { STEP = 6000, STORES = 4096, MARK = 'x', NICE = 19 };

struct file {
    atomic_flag turn;
    atomic_uint count;
    uint64_t stores[STORES]; /* their places; 0: that store was not made */
};

static uint64_t size_of(const struct worker *worker)
{
    struct stat status;
    crew_must(worker, fstat(worker->fd, &status));
    return (uint64_t)status.st_size;
}

static void copy_to(const struct worker *worker, off_t at)
{
    char path[PATH_MAX + 8];
    snprintf(path, sizeof path, "%s.from", worker->crew->paths[worker->mount]);
    const int from = (int)crew_must(worker, open(path, O_RDWR | O_CREAT, 0600));
    crew_must(worker, pwrite(from, &(uint8_t){MARK}, 1, 0));
    crew_must(worker, copy_file_range(from, &(off_t){0}, worker->fd, &at, 1, 0));
    crew_must(worker, unlink(path));
    close(from);
}

static void add(struct worker *worker)
{
    struct file *file = worker->file;
    crew_must(worker, setpriority(PRIO_PROCESS, 0, NICE)); /* so it is late with its answers */
    while (!worker->crew->failed && atomic_flag_test_and_set(&file->turn))
        usleep(50);
    const off_t end = (off_t)(size_of(worker) + 1 + crew_below(worker, STEP));
    const uint32_t choice = crew_below(worker, 8);
    if (choice == 0)
        copy_to(worker, end);
    else
        crew_must(worker, choice < 4   ? fallocate(worker->fd, 0, 0, end)
                          : choice < 7 ? ftruncate(worker->fd, end)
                                       : pwrite(worker->fd, &(uint8_t){MARK}, 1, end));
    atomic_flag_clear(&file->turn);
    usleep(crew_below(worker, 500));
}

static void map(struct worker *worker)
{
    static uint64_t last;
    struct file *file = worker->file;
    const uint64_t size = size_of(worker);
    const bool stores = worker->flags == O_RDWR && file->count < STORES - CREW_MAX;
    uint8_t byte = MARK;
    if (size <= 2 * CREW_MAX || size == last)
        return;
    last = size;
    const uint64_t at = round_down(size - CREW_MAX, (uint64_t)CREW_MAX) + worker->number;
    uint8_t *mapping =
        mmap(NULL, size, stores ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, worker->fd, 0);
    crew_must(worker, mapping == MAP_FAILED ? -1 : 0);
    if (!(stores ? crew_copy(mapping + at, &byte, 1) : crew_copy(&byte, mapping + at, 1)))
        crew_fail(worker, "SIGBUS before the size that fstat has told, at", (int64_t)at);
    if (stores)
        file->stores[file->count++] = at;
    munmap(mapping, size);
}

static void judge(struct worker *worker)
{
    const struct file *file = worker->file;
    for (uint32_t i = 0; i < file->count; i++) {
        uint8_t byte = 0;
        crew_must(worker, pread(worker->fd, &byte, 1, (off_t)file->stores[i]));
        if (byte != MARK)
            crew_fail(worker, "a store is lost, at", (int64_t)file->stores[i]);
    }
}

static void draw(struct worker *worker)
{
    static const struct role roles[] = {{"adds", add, O_WRONLY}, {"maps", map, O_RDONLY}};
    worker->role = &roles[worker->number > 0 && crew_below(worker, 4) > 0];
    worker->flags = 0;
}

static void begin(struct worker *maker)
{
}

int main(int argc, char **argv)
{
    static const struct crew_test test = {"room", sizeof(struct file), begin, draw, judge};
    return crew_main(argc, argv, &test);
}
