/* SPDX-License-Identifier: MIT */
/* Windows: pages of hot files, in memory that programs read (share.c has the whole).
 *
 * A lease on the attributes is all that a window needs. While it lasts no other mount has the write
 * lease (L1 of meta/writer.c), and whoever gets that changes the inode. So pages outlive a lease if
 * the next one brings no news.
 *
 * Invariants.
 * W1. A reader believes what it has copied if the version, and the tags of its pages, were the same
 *     before and after. So a tag is void while its page is written, and no stamp comes twice.
 * W2. Bytes go into a window only if nothing has closed it since before they were asked for.
 * W3. Programs store into mapped pages without a word. But each such page has come by a request. So
 *     while a file is open for reading and writing, its window is open only if the kernel has
 *     dropped all pages, and has got none since: the window is *alone*. Writes by the ring need
 *     that too, or the kernel's pages would be old.
 * W4. If the kernel comes back soon, the window waits twice as long before it is alone again.
 *
 * Limits. All windows together have options.share_bytes. When that is used up, the least used one
 * is emptied. Use is a fill, or a new lease. */
#include "front/fuse/share.h"

#include <sys/mman.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"

enum { PAGES_MIN = 2 * SHARE_FILL_MAX / SHARE_PAGE_BYTES, PAGES_MAX = 1 << 28, VOID_TAG = 1 };
#define PAUSE_MIN_NS (10 * NS_PER_MS)
#define PAUSE_MAX_NS (60 * NS_PER_S)
#define SOON_NS      (5 * NS_PER_S)

#define STORE(field, value) __atomic_store_n(&(field), value, __ATOMIC_RELEASE)

struct window *window_find(const struct fuse_share *share, uint64_t ino)
{
    struct htable_node *node = htable_first(&share->windows, hash_u64(ino));
    return node ? container_of(node, struct window, node) : NULL;
}

static uint64_t pages_max(const struct fuse_share *share)
{
    return MIN(share->front->options.share_bytes / SHARE_PAGE_BYTES, (uint64_t)PAGES_MAX);
}

/* The file may double before its pages take each other's places. */
static bool map_pages(struct window *window, const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    uint32_t count = PAGES_MIN;
    while (count < 2 * attr.size / SHARE_PAGE_BYTES && 2ull * count <= pages_max(window->share))
        count *= 2;
    window->shared = share_map("claudefs-window", share_window_bytes(count), false, &window->fd);
    window->page_count = window->shared ? count : 0;
    window->stamp = 1;
    if (window->shared)
        window_close(window, true);
    return window->shared;
}

struct window *window_get(struct fuse_share *share, const struct client_file *file, bool reads)
{
    struct window *window = window_find(share, client_file_ino(file));
    if (!window) {
        window = mem_zalloc(sizeof *window);
        *window = (struct window){.share = share, .ino = client_file_ino(file), .fd = -1};
        list_init(&window->link);
        htable_insert(&share->windows, &window->node, hash_u64(window->ino));
    }
    window->refs++;
    if (!reads || window->shared || map_pages(window, file))
        return window;
    window_put(window);
    return NULL;
}

/* ---- taking back ----------------------------------------------------------------------------- */

/* W1 */
static void publish(struct window *window, uint64_t until_ns, uint64_t size, bool void_bytes)
{
    struct share_window *shared = window->shared;
    __atomic_add_fetch(&shared->version, 1, __ATOMIC_SEQ_CST);
    STORE(shared->until_ns, until_ns);
    STORE(shared->size, size);
    if (void_bytes)
        STORE(shared->floor, window->stamp);
    __atomic_add_fetch(&shared->version, 1, __ATOMIC_SEQ_CST);
}

void window_close(struct window *window, bool void_bytes)
{
    window->epoch++;
    if (window->shared)
        publish(window, 0, window->shared->size, void_bytes);
}

/* Programs may have it mapped for long, so the memory goes by itself. */
static void empty(struct window *window)
{
    struct share_window *shared = window->shared;
    const uint64_t page = (uint64_t)getpagesize();
    const uint64_t first_tags = (page - sizeof *shared) / sizeof shared->tags[0];
    window->stamp = 1;
    window_close(window, true);
    memset(shared->tags, 0, MIN(first_tags, (uint64_t)window->page_count) * sizeof shared->tags[0]);
    const int result = madvise((uint8_t *)shared + page,
                               share_window_bytes(window->page_count) - page, MADV_REMOVE);
    if (result < 0) /* its memory stays */
        memset(shared->tags, 0, window->page_count * sizeof shared->tags[0]);
    window->share->pages -= window->pages;
    window->pages = 0;
    list_remove(&window->link);
}

void window_put(struct window *window)
{
    if (--window->refs > 0)
        return;
    if (window->shared) {
        empty(window);
        munmap(window->shared, share_window_bytes(window->page_count));
        close(window->fd);
    }
    htable_remove(&window->share->windows, &window->node);
    mem_free(window);
}

void window_void_range(struct window *window, uint64_t offset, uint32_t bytes)
{
    window->epoch++;
    for (uint64_t page = offset / SHARE_PAGE_BYTES;
         window->shared && page * SHARE_PAGE_BYTES < offset + bytes; page++) {
        uint64_t *tag = &window->shared->tags[page % window->page_count];
        if (*tag != 0)
            __atomic_store_n(tag, VOID_TAG, __ATOMIC_SEQ_CST);
    }
}

/* ---- the kernel's pages ---------------------------------------------------------------------- */

void window_kernel_gets_pages(struct window *window)
{
    const uint64_t now_ns = env_now_ns();
    window->kernel_use++;
    if (!window->is_alone)
        return;
    const uint64_t doubled_ns = MIN(MAX(2 * window->pause_ns, PAUSE_MIN_NS), PAUSE_MAX_NS);
    window->pause_ns = now_ns < window->alone_ns + SOON_NS ? doubled_ns : 0; /* W4 */
    window->alone_ns = now_ns + window->pause_ns;
    window->is_alone = false;
    window_close(window, true);
}

bool window_make_alone(struct window *window)
{
    const struct share_busy *busy = &window->share->busy[share_word(window->ino)];
    const uint64_t kernel_use = window->kernel_use;
    if (window->is_alone || env_now_ns() < window->alone_ns || busy->reads > 0)
        return window->is_alone;
    window->alone_ns = env_now_ns() + PAUSE_MIN_NS; /* one at a time */
    if (fuse_drop_pages(window->share->front, window->ino) < 0 || kernel_use != window->kernel_use)
        return false;
    window->alone_ns = env_now_ns();
    window->is_alone = true;
    return true;
}

/* ---- filling --------------------------------------------------------------------------------- */

static void make_room(struct window *window, uint32_t pages)
{
    struct fuse_share *share = window->share;
    list_remove(&window->link);
    while (share->pages + pages > pages_max(share) && !list_empty(&share->by_use))
        empty(list_first(&share->by_use, struct window, link));
    list_push_back(&share->by_use, &window->link);
}

/* data begin at a page, and end at one or at the end of the file. */
static void put_pages(struct window *window, uint64_t offset, const struct client_data *data)
{
    struct share_window *shared = window->shared;
    uint8_t *pages = (uint8_t *)shared + share_pages_at(window->page_count);
    make_room(window, (uint32_t)div_up(data->bytes, SHARE_PAGE_BYTES));
    for (uint32_t at = 0; at < data->bytes; at += SHARE_PAGE_BYTES) {
        const uint64_t page = (offset + at) / SHARE_PAGE_BYTES, place = page % window->page_count;
        window->pages += shared->tags[place] == 0;
        window->share->pages += shared->tags[place] == 0;
        __atomic_store_n(&shared->tags[place], VOID_TAG, __ATOMIC_RELAXED);
        __atomic_thread_fence(__ATOMIC_RELEASE);
        (void)client_data_copy_range(data, at, SHARE_PAGE_BYTES, pages + place * SHARE_PAGE_BYTES);
        STORE(shared->tags[place], (uint64_t)window->stamp << 32 | page);
    }
    window->stamp++;
}

static bool may_open(const struct window *window, const struct client_file *file)
{
    return window->share->busy[share_word(window->ino)].writes == 0 &&
           (window->is_alone || !client_file_is_mixed(file));
}

/* The kernel does not see this read, and keeps the time of access. */
static may_yield void note_read(struct window *window, struct client_file *file)
{
    if (!client_read_counts(file))
        return;
    share_bump(window->share, share_word(window->ino));
    client_read_elsewhere(file);
    fuse_drop_attr(window->share->front, window->ino);
}

/* False: it stays closed. */
static may_yield bool reopen(struct window *window, struct client_file *file)
{
    struct client_lease lease;
    if (env_now_ns() < window->shared->until_ns)
        return true;
    if (client_file_lease(file, &lease) < 0 || lease.until_ns == 0 || !may_open(window, file))
        return false;
    window->epoch += lease.news != window->news;
    publish(window, lease.until_ns, lease.size, lease.news != window->news);
    window->news = lease.news;
    if (window->pages > 0)
        make_room(window, 0);
    return true;
}

/* After a new lease they may be there again. */
static int copy_out(const struct window *window, const struct share_slot *slot, uint8_t *data)
{
    const struct share_window *shared = window->shared;
    const uint8_t *pages = (const uint8_t *)shared + share_pages_at(window->page_count);
    const uint64_t end = MIN(slot->offset + slot->bytes, MAX(shared->size, slot->offset));
    for (uint64_t at = slot->offset, run; at < end; at += run) {
        const uint64_t page = at / SHARE_PAGE_BYTES, place = page % window->page_count;
        if ((uint32_t)shared->tags[place] != page || shared->tags[place] >> 32 < shared->floor)
            return -ENODATA;
        run = MIN(end, (page + 1) * SHARE_PAGE_BYTES) - at;
        memcpy(data + (at - slot->offset), pages + place * SHARE_PAGE_BYTES + at % SHARE_PAGE_BYTES,
               run);
    }
    return (int)(end - slot->offset);
}

int window_read(struct window *window, struct client_file *file, const struct share_slot *slot,
                uint8_t *data)
{
    struct client_data read;
    note_read(window, file);
    STORE(window->shared->is_mixed, client_file_is_mixed(file));
    if (client_file_is_mixed(file) && !window_make_alone(window))
        return -EAGAIN;
    if (window->stamp == UINT32_MAX)
        empty(window);
    const bool fills = slot->fill_bytes > 0 && reopen(window, file);
    const uint64_t epoch = window->epoch, from = fills ? slot->fill_offset : slot->offset;
    const uint32_t bytes = fills ? slot->fill_bytes : slot->bytes;
    int result = fills ? copy_out(window, slot, data) : -ENODATA;
    if (result >= 0)
        return result;
    result = client_read(file, from, bytes, &read);
    if (result < 0)
        return result;
    if (fills && epoch == window->epoch && window->stamp < UINT32_MAX &&
        env_now_ns() < window->shared->until_ns && /* W2 */
        read.bytes == MIN((uint64_t)bytes, window->shared->size - from))
        put_pages(window, from, &read);
    result =
        window->is_alone || !client_file_is_mixed(file)
            ? (int)client_data_copy_range(&read, (uint32_t)(slot->offset - from), slot->bytes, data)
            : -EAGAIN;
    client_data_fini(&read);
    return result;
}
