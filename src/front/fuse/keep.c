/* SPDX-License-Identifier: MIT */
/* The memory that a daemon leaves to the next one.
 *
 * Problem. The kernel sends a request once, and waits for the answer for ever. If the daemon dies,
 * the next one has to know which requests are not answered, which files are open under which
 * handle, and what was agreed at INIT. And it must not do again what is done.
 *
 * Way. A *keeper* process (cmd/keeper.c) holds the device and a memory file, and starts a daemon
 * whenever one dies. The device is read into buffers that lie in that memory, so nothing is copied
 * for the next daemon's sake.
 *
 *     device --read--> large buffer --(small request: copied)--> small buffer --> client
 *                      READING                                   REQUEST           |
 *                                                                FREE <--answered--'
 *     next daemon:     requests in READING and REQUEST are served again, with what the client did
 *                      for them (client/kept.c)
 *
 * Invariants.
 * M1. Each request that was read and not answered is in a buffer whose row says so. The header of a
 *     buffer is empty before the device is read into it; so if the daemon dies just behind the
 *     read, the header tells that there is a request.
 * M2. A request is in two buffers only between its copy and the next store. The next daemon takes
 *     it once, by its number.
 * M3. A row is written before the word that makes it valid, and so is what the row speaks of. So
 *     death at any instruction leaves the state before a store or after it.
 * M4. A handle is in the memory before the kernel is told of it. If a request that opens has its
 *     handle there, the next daemon answers with that handle.
 * M5. A closed file is in the ring of closed ones before its handle is free. The next daemon tells
 *     the servers of all files in the ring; most were told already, which does no harm.
 * M6. All pages of a buffer are mapped before the device is read into it. Otherwise, a daemon that
 *     is killed during the read could make the kernel fail the request.
 * M7. An interrupt is in the row of its request before its own buffer is free. A program that waits
 *     for a lock can be killed only by it.
 * M8. An answer without data is noted before it is sent, and the next daemon does nothing but send
 *     it again. Otherwise it could lock what the program has unlocked since, or the reverse.
 *     So is the answer to a write or a copy, which could land behind the next one.
 * M9. The kernel tries a call a second time after ESTALE, and no third time. So the next daemon
 *     knows which threads are in a second try, and where the kernel has each directory.
 * M10. No request is served again whose answer the kernel has. Its thread has gone on, and what is
 *     known of that thread would be set back. The next daemon asks the kernel, and notes an empty
 *     answer. The first noted answer stays.
 * M11. A file that was opened for a request has a handle or a hold (again.c), or is in the ring,
 *     before the request's buffer is free. It comes into the ring only after the answer: until
 *     then, the next daemon may open it again under the same number.
 *
 * The kernel decides how many inodes it has (inodes.c). So the memory file grows for their rows, by
 * *annexes* behind struct keep_memory. Its size says how many there are.
 *
 * While no daemon can start, the keeper puts requests into these buffers, too (deputy.c).
 *
 * A noted answer that was written to the device just before the death is written again. The kernel
 * says ENOENT then, because nobody waits for it.
 *
 * A request may be what makes daemons crash. If it was under way in KEEP_CRASHES_MAX crashes, it is
 * answered with EIO, and the mount lives on. A close ends its file and its locks even so.
 *
 * A buffer is free when it has no references, and its row says FREE. It keeps its pages for one to
 * two minutes then (base/stock.c). So do the runs of written bytes.
 *
 * Limits. 512 requests above 8 KiB and 16384 others; beyond that, the kernel keeps them. Handles
 * above a million are lost with their daemon (EBADF). A page of a buffer that was swapped out just
 * when the daemon is killed can cost its request an EIO. */
#include "front/fuse/keep.h"

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"

#define LARGE_FREE_BYTES_MAX (32 * (uint64_t)FUSE_READ_BUFFER) /* that keep their pages */

/* Writes before this are in memory when those after it are. */
static inline void publish(uint32_t *word, uint32_t value)
{
    __atomic_store_n(word, value, __ATOMIC_RELEASE);
}

/* ---- idle memory ------------------------------------------------------------------------- */

/* Only whole pages: madvise would round the end up, into a neighbour. */
static void pages_remove(void *memory, size_t bytes)
{
    const uintptr_t page = (uintptr_t)getpagesize(), at = (uintptr_t)memory;
    const uintptr_t begin = round_up(at, page), end = round_down(at + bytes, page);
    if (begin < end)
        (void)!madvise((uint8_t *)memory + (begin - at), end - begin, MADV_REMOVE); /* may stay */
}

static void large_release(void *arg, uint32_t first, uint32_t count)
{
    struct keep_memory *memory = arg;
    pages_remove(memory->large[first], count * sizeof memory->large[0]);
    pages_remove(&memory->works[first], count * sizeof memory->works[0]);
}

static void small_release(void *arg, uint32_t first, uint32_t count)
{
    struct keep_memory *memory = arg;
    pages_remove(memory->small[first], count * sizeof memory->small[0]);
    pages_remove(&memory->works[KEEP_LARGE_COUNT + first], count * sizeof memory->works[0]);
}

static void large_runs_release(void *arg, uint32_t first, uint32_t count)
{
    struct kept_behind *behind = arg;
    pages_remove(behind->large[first], count * sizeof behind->large[0]);
}

static void small_runs_release(void *arg, uint32_t first, uint32_t count)
{
    struct kept_behind *behind = arg;
    pages_remove(behind->small[first], count * sizeof behind->small[0]);
}

/* With a cache_dir, the runs lie in a file. That must keep its blocks, and the kernel takes its
 * pages when it needs them. */
static bool has_runs(const struct fuse_keep *keep)
{
    return keep->front && client_kept(keep->front->client) == &keep->memory->client;
}

void fuse_keep_age(struct fuse_keep *keep)
{
    struct kept_behind *behind = &keep->memory->client.behind;
    if (env_now_ns() < keep->aged_ns + KEEP_UNUSED_NS)
        return;
    keep->aged_ns = env_now_ns();
    stock_age(&keep->large, large_release, keep->memory);
    stock_age(&keep->small, small_release, keep->memory);
    if (!has_runs(keep))
        return;
    stock_age(client_runs_stock(keep->front->client, true), large_runs_release, behind);
    stock_age(client_runs_stock(keep->front->client, false), small_runs_release, behind);
}

uint64_t fuse_keep_free_bytes(const struct fuse_keep *keep)
{
    const uint64_t bytes = keep->large.bytes + keep->small.bytes;
    if (!has_runs(keep))
        return bytes;
    return bytes + client_runs_stock(keep->front->client, true)->bytes +
           client_runs_stock(keep->front->client, false)->bytes;
}

/* ---- buffers ----------------------------------------------------------------------------- */

static uint32_t number_of(const struct buf *buf)
{
    const struct fuse_keep *keep = buf->owner;
    return (uint32_t)(buf - keep->bufs);
}

struct keep_request *fuse_keep_row(const struct buf *buf)
{
    const struct fuse_keep *keep = buf->owner;
    return &keep->memory->requests[number_of(buf)];
}

struct kept_work *fuse_keep_work(const struct buf *buf)
{
    const struct fuse_keep *keep = buf->owner;
    return &keep->memory->works[number_of(buf)];
}

static void buffer_put(struct fuse_keep *keep, uint32_t number)
{
    if (number < KEEP_LARGE_COUNT)
        stock_put(&keep->large, number);
    else
        stock_put(&keep->small, number - KEEP_LARGE_COUNT);
}

static void buffer_drop(struct buf *buf)
{
    struct fuse_keep *keep = buf->owner;
    assert(fuse_keep_row(buf)->state == KEEP_FREE);
    buffer_put(keep, number_of(buf));
    stock_limit(&keep->large, LARGE_FREE_BYTES_MAX, large_release, keep->memory);
}

static struct buf *buffer_hold(struct buf *buf)
{
    assert(buf->refs == 0);
    buf->refs = 1;
    return buf;
}

/* NULL: the request stays in its large buffer. */
static struct buf *small_take(struct fuse_keep *keep, uint32_t bytes)
{
    if (bytes > KEEP_SMALL_BYTES || keep->small.count == 0)
        return NULL;
    const uint32_t number = stock_take(&keep->small);
    (void)stock_touch(&keep->small, number,
                      (uint32_t)(round_up(bytes, BUF_ALIGN) + sizeof(struct kept_work)));
    return buffer_hold(&keep->bufs[KEEP_LARGE_COUNT + number]);
}

struct buf *fuse_keep_expect(struct fuse_keep *keep, uint32_t channel)
{
    if (keep->large.count == 0)
        return NULL;
    struct buf *buf = buffer_hold(&keep->bufs[stock_take(&keep->large)]);
    if (!stock_touch(&keep->large, number_of(buf), FUSE_READ_BUFFER) &&
        madvise(buf->data, FUSE_READ_BUFFER, MADV_POPULATE_WRITE) < 0)
        memset(buf->data, 0, FUSE_READ_BUFFER); /* M6 */
    struct keep_request *row = fuse_keep_row(buf);
    memset(buf->data, 0, sizeof(struct fuse_in_header)); /* M1 */
    row->channel = channel;
    row->begun_ns = env_now_ns();
    row->crashes = 0;
    row->interrupted = 0;
    row->answer = 0;
    row->deputy = KEEP_UNANSWERED;
    kept_work_clear(fuse_keep_work(buf));
    publish(&row->state, KEEP_READING);
    return buf;
}

void fuse_keep_empty(struct buf *buf)
{
    struct fuse_in_header *head = (struct fuse_in_header *)(void *)buf->data;
    publish(&head->len, 0);
}

struct buf *fuse_keep_take(struct fuse_keep *keep, struct buf **buf, uint32_t count)
{
    fuse_keep_age(keep);
    struct buf *large = *buf;
    struct buf *small = small_take(keep, count);
    struct buf *own = small ? small : large;
    struct keep_request *row = fuse_keep_row(own);
    if (small) {
        memcpy(small->data, large->data, count);
        kept_work_clear(fuse_keep_work(small));
        row->channel = fuse_keep_row(large)->channel;
    }
    row->bytes = count;
    row->begun_ns = env_now_ns();
    row->since_ns = 0;
    row->until_ns = 0;
    row->crashes = 0;
    row->interrupted = 0;
    row->answer = 0;
    row->deputy = KEEP_UNANSWERED;
    publish(&row->state, KEEP_REQUEST);
    if (small)
        fuse_keep_empty(large); /* M2 */
    else
        *buf = NULL;
    return own;
}

void fuse_keep_answered(struct buf *buf)
{
    publish(&fuse_keep_row(buf)->state, KEEP_FREE);
}

/* ---- files ------------------------------------------------------------------------------- */

void fuse_keep_file(const struct fuse_handles *handles, uint64_t unique,
                    const struct fuse_open_out *open)
{
    struct keep_memory *memory = handles->keep->memory;
    uint32_t number = (uint32_t)open->fh;
    if (number >= KEEP_FILES)
        return;
    struct keep_file *row = &memory->files[number];
    assert(!row->is_open);
    struct client_file *file = fuse_handle_find(handles, open->fh);
    client_file_opened(file, &row->opened);
    client_file_keep(file, &row->opened);
    row->generation = (uint32_t)(open->fh >> 32);
    row->unique = unique;
    row->open_flags = open->open_flags;
    row->sync = handles->rows[number].sync;
    if (memory->files_top <= number)
        publish(&memory->files_top, number + 1);
    publish(&row->is_open, 1);
}

void fuse_keep_closed(struct fuse_keep *keep, const struct client_opened *opened)
{
    struct keep_memory *memory = keep->memory;
    memory->closed[memory->closed_count % KEEP_CLOSED] = *opened;
    publish(&memory->closed_count, memory->closed_count + 1);
}

void fuse_keep_close(struct fuse_keep *keep, uint32_t number)
{
    struct keep_memory *memory = keep->memory;
    if (number >= KEEP_FILES || !memory->files[number].is_open)
        return;
    fuse_keep_closed(keep, &memory->files[number].opened); /* M5 */
    publish(&memory->files[number].is_open, 0);
}

/* ---- annexes ----------------------------------------------------------------------------- */

static uint64_t annex_offset(uint32_t number)
{
    return round_up(sizeof(struct keep_memory), (size_t)KEEP_ANNEX_BYTES) +
           (uint64_t)number * KEEP_ANNEX_BYTES;
}

static uint64_t file_bytes(int fd)
{
    struct stat status;
    if (fd < 0)
        return 0;
    const int result = fstat(fd, &status);
    assert(result == 0);
    return (uint64_t)status.st_size;
}

static int file_grow(int fd, uint64_t bytes)
{
    struct rlimit limit;
    if (file_bytes(fd) >= bytes)
        return 0;
    if (getrlimit(RLIMIT_FSIZE, &limit) == 0 && bytes > limit.rlim_cur)
        return -EFBIG; /* SIGXFSZ would end each daemon */
    return ftruncate(fd, (off_t)bytes) < 0 ? -errno : 0;
}

uint32_t fuse_keep_annexes(const struct fuse_keep *keep)
{
    const uint64_t bytes = file_bytes(keep->file);
    return (uint32_t)((bytes - MIN(bytes, annex_offset(0))) / KEEP_ANNEX_BYTES);
}

void *fuse_keep_annex(struct fuse_keep *keep, uint32_t number)
{
    if (keep->file < 0 || file_grow(keep->file, annex_offset(number + 1)) < 0)
        return NULL;
    void *annex = mmap(NULL, KEEP_ANNEX_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, keep->file,
                       (off_t)annex_offset(number));
    if (annex != MAP_FAILED)
        return annex;
    (void)!ftruncate(keep->file, (off_t)annex_offset(number)); /* a later daemon would believe it */
    return NULL;
}

/* ---- opening ----------------------------------------------------------------------------- */

bool fuse_keep_holds(const struct keep_memory *memory, uint32_t number)
{
    struct fuse_in_header head;
    if (memory->requests[number].state != KEEP_READING)
        return memory->requests[number].state == KEEP_REQUEST;
    memcpy(&head, memory->large[number], sizeof head);
    return head.len >= sizeof head && head.len <= FUSE_READ_BUFFER;
}

/* Of an earlier daemon's buffer, only the requests are wanted. */
static bool buffer_recover(struct keep_memory *memory, uint32_t number)
{
    if (fuse_keep_holds(memory, number))
        return true;
    if (memory->requests[number].state != KEEP_FREE)
        publish(&memory->requests[number].state, KEEP_FREE);
    return false;
}

void fuse_keep_claim(struct fuse_keep *keep)
{
    struct keep_memory *memory = keep->memory;
    bool is_new = memory->client.life == 1;
    /* V1 in deputy.c. A daemon that cannot have the lock must not serve. */
    while (fuse_keep_serves(keep) &&
           fcntl(keep->file, F_SETLKW, &(struct flock){.l_type = F_WRLCK}) < 0)
        assert(errno == EINTR);
    keep->bufs = mem_zalloc(KEEP_REQUESTS * sizeof keep->bufs[0]);
    stock_init(&keep->large, KEEP_LARGE_COUNT);
    stock_init(&keep->small, KEEP_SMALL_COUNT);
    for (uint32_t number = KEEP_REQUESTS; number-- > 0;) { /* the first ones are taken first */
        bool is_large = number < KEEP_LARGE_COUNT;
        uint32_t bytes = is_large ? FUSE_READ_BUFFER : KEEP_SMALL_BYTES;
        keep->bufs[number] = (struct buf){
            .data = is_large ? memory->large[number] : memory->small[number - KEEP_LARGE_COUNT],
            .size = bytes,
            .bytes = bytes,
            .drop = buffer_drop,
            .owner = keep,
        };
        if (!is_new && buffer_recover(memory, number))
            keep->bufs[number].refs = 1;
        else
            buffer_put(keep, number);
    }
    /* Twice: the large buffers that the earlier daemon had ready go at once. */
    for (uint32_t i = 0; !is_new && i < 2; i++)
        stock_age(&keep->large, large_release, memory);
}

/* The size alone would not do: the padding before pages hides a new field. */
uint64_t keep_layout(void)
{
    static const uint64_t marks[] = {
        offsetof(struct keep_memory, stand_in_count),
        offsetof(struct keep_memory, threads),
        offsetof(struct keep_memory, features),
        offsetof(struct keep_memory, client),
        offsetof(struct keep_memory, client.mtimes),
        offsetof(struct keep_memory, client.steps),
        offsetof(struct keep_memory, client.behind),
        offsetof(struct keep_memory, pasts),
        offsetof(struct keep_memory, closed),
        offsetof(struct keep_memory, files),
        offsetof(struct keep_memory, inodes),
        offsetof(struct keep_memory, sures),
        offsetof(struct keep_memory, works),
        sizeof(struct fuse_features),
        sizeof(struct keep_memory),
    };
    return hash_bytes(marks, sizeof marks, KEEP_VERSION) | 1;
}

/* Look at the file before it gets our size: another version may still need all of it. */
static int file_prepare(int fd)
{
    uint64_t layout = 0;
    if (pread(fd, &layout, sizeof layout, 0) < 0)
        return -errno;
    if (layout != 0 && layout != keep_layout())
        return -ERR_WRONG_VERSION;
    return file_grow(fd, sizeof(struct keep_memory));
}

int fuse_keep_open(const struct fuse_keep_fds *fds, struct fuse_keep **ret_keep)
{
    int flags = fds->memory < 0 ? MAP_SHARED | MAP_ANONYMOUS : MAP_SHARED;
    int result = fds->memory < 0 ? 0 : file_prepare(fds->memory);
    if (result < 0)
        return result;
    struct keep_memory *memory =
        mmap(NULL, sizeof *memory, PROT_READ | PROT_WRITE, flags | MAP_NORESERVE, fds->memory, 0);
    if (memory == MAP_FAILED)
        return -errno;
    /* A core dump would fill all its holes. That takes longer than locks last without a daemon. */
    (void)madvise(memory, sizeof *memory, MADV_DONTDUMP);
    memory->layout = keep_layout();
    memory->client.life++;
    struct fuse_keep *keep = mem_zalloc(sizeof *keep);
    keep->memory = memory;
    keep->file = fds->memory;
    keep->keeper = fds->keeper;
    keep->crashed = fds->crashed;
    keep->device_count = fds->device_count;
    memcpy(keep->devices, fds->devices, sizeof keep->devices);
    if (!fuse_keep_serves(keep))
        fuse_keep_claim(keep);
    *ret_keep = keep;
    return 0;
}

struct client_kept *fuse_keep_client(struct fuse_keep *keep)
{
    return &keep->memory->client;
}

uint32_t fuse_keep_device(const struct fuse_keep *keep)
{
    const bool has_ended = keep->device_count > 0 && fuse_device_has_ended(keep->devices[0]);
    return has_ended ? 0 : keep->memory->device_number;
}

bool fuse_keep_serves(const struct fuse_keep *keep)
{
    return keep->device_count > 0;
}
