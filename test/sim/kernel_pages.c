/* SPDX-License-Identifier: MIT */
/* The pages that the kernel of a mount keeps of files.
 *
 * Problem. Programs read and store into pages without a word to the daemon, also while that is
 * stopped. The daemon can only ask the kernel to drop them, and the kernel's locks decide when.
 *
 * Way. This is what Linux does without its writeback cache (fs/fuse/file.c, mm/truncate.c). A
 * thread may stand still wherever it could lose its core.
 *
 *  P1. A page is locked while it is read from the daemon. A valid page is used without a lock.
 *  P2. read(2) first asks for the attributes if their time is over. A new time of modification
 *      drops all pages. A mapping asks nothing.
 *  P3. A write has the inode's lock. It copies into each page under the page's lock. It unlocks a
 *      valid page at once. It keeps a page that is not valid until the answer.
 *  P4. The WRITE has what the pages hold when it is sent, also if they were dropped meanwhile.
 *  P5. A store makes a page dirty. It waits for a writeback of the page, and so does a WRITE.
 *  P6. A drop takes each page's lock in turn, and writes a dirty page back first, all of it.
 *  P7. An open drops all pages unless the daemon says otherwise. A direct write drops its own.
 *  P8. The kernel has a size of its own. Answers to questions set it, unless a call is changing it.
 *      Writes and the daemon's stores raise it; a short READ lowers it. A writeback ends there.
 *  P9. A write behind that size first zeroes the pages in between, without a word to the daemon.
 *      ftruncate and fallocate zero what they add, and holes, after their answer. All have the
 *      inode's lock.
 * P10. No writeback is sent while a truncation waits for its answer.
 *
 * A recent kernel does more.
 *
 * P11. A descriptor for direct I/O can be mapped. That drops all pages. A direct read writes its
 *      page back first. It neither asks for the size nor sets it.
 * P12. A writeback begins by zeroing its page behind the kernel's size. It spares the bytes of a
 *      write that is under way, though some kernels do not (grow_zeroes in test/kernel).
 * P13. A READ may also be for the next page, if that is not there.
 * P14. A copy throws away all pages that it has touched, after its answer.
 *
 * Not here. A fault of Linux: who has taken an answer with another size may stand still before he
 * zeroes the rest of the last page (test/kernel shows it). Only visits do so here. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "kernel_internal.h"

enum { PAGE = KERNEL_PAGE_BYTES, STALL_ONE_IN = 4 };
#define STALL_MAX_NS (30 * NS_PER_MS)

struct page {
    struct list link; /* in kernel->pages */
    uint32_t index;
    uint32_t refs; /* the inode has one while the page is there */
    bool valid;
    bool dirty;
    bool locked;
    bool writeback;
    struct waitq wait;
    uint8_t bytes[PAGE];
};

struct kernel_file {
    struct list link;   /* in kernel->files */
    struct list writer; /* in inode->writers, or in none */
    struct kernel *kernel;
    struct inode *inode;
    uint64_t fh;
    uint32_t flags;
    bool direct;
    bool is_mapped;
};

/* The thread may lose its core here, or wait for memory. */
static void stall(void)
{
    if (env_entropy_u64() % STALL_ONE_IN == 0)
        fiber_sleep(env_entropy_u64() % STALL_MAX_NS);
}

/* P8 */
static void grow(struct kernel *kernel, struct inode *inode, uint64_t end, const char *by)
{
    inode_resize(kernel, inode, MAX(inode->size, end), by);
    inode_outdate(kernel, inode->ino);
}

/* ---- one page ------------------------------------------------------------------------------ */

static void page_put(struct page *page)
{
    if (--page->refs > 0)
        return;
    list_remove(&page->link);
    free(page);
}

static void page_unlock(struct page *page)
{
    page->locked = false;
    waitq_wake_all(&page->wait);
}

/* The page that is there now, locked. The caller unlocks and puts it. NULL: none, unless makes. */
static struct page *page_grab(struct kernel *kernel, struct inode *inode, uint64_t index,
                              bool makes)
{
    assert(index < KERNEL_PAGES);
    for (;;) {
        struct page *page = inode->pages[index];
        if (!page && !makes)
            return NULL;
        if (!page) {
            page = inode->pages[index] = calloc(1, sizeof *page);
            page->index = (uint32_t)index;
            page->refs = 1;
            waitq_init(&page->wait);
            list_push_back(&kernel->pages, &page->link);
        }
        page->refs++;
        while (page->locked)
            (void)waitq_wait(&page->wait, 0);
        if (inode->pages[index] == page) {
            page->locked = true;
            return page;
        }
        page_put(page);
    }
}

static void page_leave(struct page *page)
{
    page_unlock(page);
    page_put(page);
}

static void await_writeback(struct page *page)
{
    while (page->writeback)
        (void)waitq_wait(&page->wait, 0);
}

static int send_write(const struct kernel_file *file, uint64_t offset, struct slice bytes,
                      uint32_t write_flags)
{
    const struct fuse_write_in in = {.fh = file->fh,
                                     .offset = offset,
                                     .size = (uint32_t)bytes.bytes,
                                     .write_flags = write_flags,
                                     .flags = write_flags ? 0 : file->flags};
    const struct kernel_question question = {
        FUSE_WRITE, file->inode->ino, {slice_of(&in, sizeof in), bytes}};
    struct fuse_write_out out;
    kernel_trace(&file->kernel->device, file->inode->ino, "sends from=%u to=%u direct=%d",
                 (uint32_t)offset, (uint32_t)(offset + bytes.bytes), file->direct && !write_flags);
    return MIN(kernel_ask(&file->kernel->device, &question, &out, sizeof out), 0);
}

/* P12 */
static void zero_behind_end(const struct kernel *kernel, const struct inode *inode,
                            struct page *page)
{
    const uint32_t end = (uint32_t)MAX(inode->size, inode->writes_to);
    uint32_t to = end / PAGE == page->index ? PAGE : 0;
    while (to > end % PAGE && page->bytes[to - 1] == 0)
        to--;
    if (to <= end % PAGE)
        return;
    kernel_trace(&kernel->device, inode->ino, "zeroes from=%u to=%u", end, page->index * PAGE + to);
    memset(page->bytes + end % PAGE, 0, to - end % PAGE);
}

/* The caller has the lock. unlocks: it ends when the writeback has begun. */
static int write_back(const struct kernel *kernel, struct inode *inode, struct page *page,
                      bool unlocks)
{
    const uint64_t offset = (uint64_t)page->index * PAGE;
    await_writeback(page);
    const bool dirty = page->writeback = page->dirty;
    page->dirty = false;
    if (dirty)
        kernel_trace(&kernel->device, inode->ino, "writes back page=%u", page->index);
    if (dirty && kernel->is_recent)
        zero_behind_end(kernel, inode, page);
    if (unlocks)
        page_unlock(page);
    if (!dirty)
        return 0;
    while (inode->truncates)
        (void)waitq_wait(&inode->lock.wait, 0); /* P10 */
    const size_t bytes =
        MIN((uint64_t)PAGE, inode->size - (inode->size < offset ? inode->size : offset));
    inode->sending++;
    const int result = bytes == 0
                           ? 0
                           : send_write(list_first(&inode->writers, struct kernel_file, writer),
                                        offset, slice_of(page->bytes, bytes), FUSE_WRITE_CACHE);
    inode->sending--;
    waitq_wake_all(&inode->lock.wait);
    inode->until_ns = 0;
    page->writeback = false;
    waitq_wake_all(&page->wait);
    return result;
}

/* One READ for pages that follow each other. The caller has their locks. */
static int pages_fill(struct kernel_file *file, struct page **pages, uint32_t count)
{
    uint8_t bytes[KERNEL_PAGES * PAGE] = {0};
    const struct fuse_read_in in = {
        .fh = file->fh, .offset = pages[0]->index * PAGE, .size = count * PAGE};
    const struct kernel_question question = {
        FUSE_READ, file->inode->ino, {slice_of(&in, sizeof in)}};
    struct inode *inode = file->inode;
    const uint64_t asked = file->kernel->version;
    const int result = kernel_ask(&file->kernel->device, &question, bytes, in.size);
    if (result < 0)
        return result;
    if (result < (int)in.size && in.offset + result < inode->size && inode->version <= asked &&
        !inode->resizes) { /* P8 */
        inode_resize(file->kernel, inode, in.offset + result, "read");
        inode->version = ++file->kernel->version;
    }
    for (uint32_t i = 0; i < count; i++) {
        memcpy(pages[i]->bytes, bytes + i * PAGE, PAGE);
        pages[i]->valid = true;
    }
    return 0;
}

/* P13 */
static bool reads_ahead(const struct kernel_file *file, uint64_t index)
{
    return file->kernel->is_recent && index < KERNEL_PAGES && !file->inode->pages[index] &&
           index * PAGE < file->inode->size && env_entropy_u64() % 2;
}

/* P1. The page is valid and locked. */
static int page_fetch(struct kernel_file *file, uint64_t index, struct page **ret_page)
{
    struct page *pages[KERNEL_PAGES] = {page_grab(file->kernel, file->inode, index, true)};
    uint32_t count = 1;
    for (; !pages[0]->valid && reads_ahead(file, index + count); count++)
        pages[count] = page_grab(file->kernel, file->inode, index + count, true);
    const int result = pages[0]->valid ? 0 : pages_fill(file, pages, count);
    for (uint32_t i = result < 0 ? 0 : 1; i < count; i++)
        page_leave(pages[i]);
    *ret_page = pages[0];
    return result;
}

/* ---- all pages of a file ------------------------------------------------------------------- */

/* P6 */
void pages_drop(struct kernel *kernel, struct inode *inode, uint64_t from, uint64_t to)
{
    for (uint64_t index = from / PAGE; index < KERNEL_PAGES && index * PAGE < to; index++) {
        struct page *page = page_grab(kernel, inode, index, false);
        if (!page)
            continue;
        (void)write_back(kernel, inode, page, false); /* Linux tells the next fsync */
        inode->pages[index] = NULL;
        page->refs--;
        page_leave(page);
    }
}

void pages_zero(struct kernel *kernel, struct inode *inode, uint64_t from, uint64_t to)
{
    for (uint64_t index = from / PAGE; index < KERNEL_PAGES && index * PAGE < to; index++) {
        const uint64_t first = MAX(from, index * PAGE), end = MIN(to, (index + 1) * PAGE);
        struct page *page = page_grab(kernel, inode, index, false);
        if (!page)
            continue;
        await_writeback(page);
        if (end - first < PAGE) {
            memset(page->bytes + first % PAGE, 0, end - first);
        } else {
            inode->pages[index] = NULL;
            page->refs--;
        }
        page_leave(page);
    }
}

void pages_visitor_stalls(const struct kernel *kernel)
{
    if (kernel->visit_stall_ns)
        fiber_sleep(kernel->visit_stall_ns);
    if (kernel->is_recent)
        stall();
}

static int pages_write_back(struct kernel_file *file, uint64_t from, uint64_t to)
{
    int result = 0;
    for (uint64_t index = from / PAGE; index < KERNEL_PAGES && index * PAGE < to; index++) {
        const struct page *there = file->inode->pages[index];
        struct page *page = there && (there->dirty || there->writeback)
                                ? page_grab(file->kernel, file->inode, index, false)
                                : NULL;
        if (!page)
            continue;
        const int written = write_back(file->kernel, file->inode, page, true);
        result = MIN(result, written);
        page_put(page);
    }
    return result;
}

void pages_free(struct kernel *kernel)
{
    struct list *link;
    while ((link = list_pop_front(&kernel->pages)) != NULL)
        free(list_entry(link, struct page, link));
    while ((link = list_pop_front(&kernel->files)) != NULL)
        free(list_entry(link, struct kernel_file, link));
}

/* ---- notifications ------------------------------------------------------------------------- */

static int forget_pages(void *context, const struct fuse_notify_inval_inode_out *what)
{
    const struct kernel *kernel = context;
    if (kernel->drop_stall_ns)
        fiber_sleep(kernel->drop_stall_ns);
    stall();
    pages_drop(context, inode_take(context, what->ino), (uint64_t)what->off,
               what->len > 0 ? (uint64_t)(what->off + what->len) : UINT64_MAX);
    kernel_trace(&kernel->device, what->ino, "has dropped pages");
    return 0;
}

static int store_size(void *context, const struct fuse_notify_store_out *what)
{
    const struct kernel *kernel = context;
    if (kernel->store_stall_ns)
        fiber_sleep(kernel->store_stall_ns);
    stall();
    struct inode *inode = inode_find(context, what->nodeid);
    if (!inode)
        return -ENOENT;
    assert(what->offset % PAGE + what->size <= PAGE);
    kernel_trace(&kernel->device, what->nodeid, "stores end=%u",
                 (uint32_t)what->offset + what->size);
    if (what->offset + what->size > inode->size)
        grow(context, inode, what->offset + what->size, "store");
    const uint64_t index = what->offset / PAGE;
    return index < KERNEL_PAGES && inode->pages[index] && inode->pages[index]->locked;
}

static int store(void *context, const struct fuse_notify_store_out *what, const uint8_t *bytes)
{
    struct inode *inode = inode_take(context, what->nodeid);
    const uint64_t end = what->offset + what->size;
    const bool is_last = end == inode->size;
    if (!bytes && what->offset / PAGE == KERNEL_PAGES) /* one more byte (T9 in tail.c) */
        return -EFAULT;
    struct page *page = page_grab(context, inode, what->offset / PAGE, true);
    if (bytes)
        memcpy(page->bytes + what->offset % PAGE, bytes, what->size);
    if (bytes && !page->valid && what->offset % PAGE == 0 && (what->size == PAGE || is_last)) {
        memset(page->bytes + what->size, 0, PAGE - what->size);
        page->valid = true;
    }
    page_leave(page);
    return bytes ? 0 : -EFAULT;
}

static bool has_page(void *context, uint64_t ino, uint64_t offset)
{
    const struct inode *inode = inode_take(context, ino);
    const struct page *page = inode->pages[offset / PAGE];
    return page && page->valid && offset < inode->size;
}

static bool seeks(void *context, uint64_t ino, uint32_t thread)
{
    const struct inode *inode = inode_find(context, ino);
    return inode && inode->seeker == thread;
}

void pages_serve(struct kernel_device *device)
{
    device->seeks = seeks;
    device->forget_pages = forget_pages;
    device->store_size = store_size;
    device->store = store;
    device->has_page = has_page;
}

/* ---- system calls -------------------------------------------------------------------------- */

static int ask_of(const struct kernel_file *file, uint32_t opcode, const void *in, size_t bytes)
{
    const struct kernel_question question = {opcode, file->inode->ino, {slice_of(in, bytes)}};
    return kernel_ask(&file->kernel->device, &question, NULL, 0);
}

int kernel_open(struct kernel *kernel, uint64_t ino, uint32_t flags, struct kernel_file **ret_file)
{
    const struct fuse_open_in in = {.flags = flags};
    const struct kernel_question question = {FUSE_OPEN, ino, {slice_of(&in, sizeof in)}};
    struct fuse_attr attr;
    struct fuse_open_out out;
    int result = kernel_getattr(kernel, ino, &attr); /* for the rights */
    if (result == 0)
        result = kernel_ask(&kernel->device, &question, &out, sizeof out);
    if (result < 0)
        return result;
    struct kernel_file *file = calloc(1, sizeof *file);
    *file = (struct kernel_file){.kernel = kernel,
                                 .inode = inode_take(kernel, ino),
                                 .fh = out.fh,
                                 .flags = flags,
                                 .direct = out.open_flags & FOPEN_DIRECT_IO};
    assert(!file->direct || flags == O_WRONLY || kernel->is_recent);
    list_push_back(&kernel->files, &file->link);
    list_init(&file->writer);
    if ((flags & O_ACCMODE) == O_RDWR)
        list_push_back(&file->inode->writers, &file->writer);
    kernel_dawdle();
    fiber_sleep(kernel->call_stall_ns);
    if (!(out.open_flags & FOPEN_KEEP_CACHE))
        pages_drop(kernel, file->inode, 0, UINT64_MAX); /* P7 */
    *ret_file = file;
    return 0;
}

void kernel_stall_calls(struct kernel *kernel, uint64_t ns)
{
    kernel->call_stall_ns = ns;
}

void kernel_stall_drops(struct kernel *kernel, uint64_t ns)
{
    kernel->drop_stall_ns = ns;
}

void kernel_stall_stores(struct kernel *kernel, uint64_t ns)
{
    kernel->store_stall_ns = ns;
}

void kernel_stall_visits(struct kernel *kernel, uint64_t ns)
{
    kernel->visit_stall_ns = ns;
}

int kernel_write_back(struct kernel_file *file)
{
    return pages_write_back(file, 0, UINT64_MAX);
}

void kernel_reclaim(struct kernel_file *file)
{
    for (uint32_t index = 0; index < KERNEL_PAGES; index++) {
        struct page *page = file->inode->pages[index];
        if (!page || page->refs > 1 || page->dirty)
            continue;
        kernel_trace(&file->kernel->device, file->inode->ino, "reclaims page=%u", index);
        file->inode->pages[index] = NULL;
        page_put(page);
    }
}

static bool is_written_back(const struct inode *inode)
{
    for (uint32_t index = 0; index < KERNEL_PAGES; index++) {
        if (inode->pages[index] && inode->pages[index]->writeback)
            return true;
    }
    return false;
}

/* A writeback keeps its file open. */
int kernel_close(struct kernel_file *file)
{
    const struct fuse_flush_in flush = {.fh = file->fh};
    const struct fuse_release_in release = {.fh = file->fh, .flags = file->flags};
    const int written = pages_write_back(file, 0, UINT64_MAX);
    const int flushed = ask_of(file, FUSE_FLUSH, &flush, sizeof flush);
    list_remove(&file->writer);
    while (is_written_back(file->inode))
        kernel_dawdle();
    (void)ask_of(file, FUSE_RELEASE, &release, sizeof release);
    list_remove(&file->link);
    free(file);
    return MIN(written, flushed);
}

int kernel_fsync(struct kernel_file *file)
{
    const struct fuse_fsync_in in = {.fh = file->fh};
    lock_take(&file->inode->lock, true);
    int result = pages_write_back(file, 0, UINT64_MAX);
    if (result == 0)
        result = ask_of(file, FUSE_FSYNC, &in, sizeof in);
    lock_give(&file->inode->lock);
    return result;
}

/* One WRITE (P3, P4). The bytes that it had, or -errno. */
static int write_through(struct kernel_file *file, uint64_t offset, struct slice bytes)
{
    struct page *pages[KERNEL_PAGES];
    uint8_t sent[KERNEL_PAGES * PAGE];
    uint32_t count = 0, done = 0;
    bool locked = false;
    while (done < bytes.bytes && !locked) {
        const uint32_t at = (uint32_t)((offset + done) % PAGE);
        const uint32_t part = MIN(PAGE - at, (uint32_t)bytes.bytes - done);
        struct page *page = pages[count++] =
            page_grab(file->kernel, file->inode, (offset + done) / PAGE, true);
        memcpy(page->bytes + at, (const uint8_t *)bytes.data + done, part);
        done += part;
        page->valid = page->valid || part == PAGE;
        locked = !page->valid;
        if (!locked)
            page_unlock(page);
        kernel_dawdle();
        if (!locked)
            stall(); /* for the next page of its source */
    }
    if (!locked && file->kernel->call_stall_ns)
        fiber_sleep(file->kernel->call_stall_ns);
    for (uint32_t i = 0; i < count; i++)
        await_writeback(pages[i]);
    for (uint32_t i = 0; i < count; i++)
        memcpy(sent + i * PAGE, pages[i]->bytes, PAGE);
    const int result = send_write(file, offset, slice_of(sent + offset % PAGE, done), 0);
    if (locked)
        page_unlock(pages[count - 1]);
    for (uint32_t i = 0; i < count; i++) {
        pages[i]->valid = pages[i]->valid && result == 0;
        page_put(pages[i]);
    }
    return result < 0 ? result : (int)done;
}

/* P9 */
static void zero_up_to(struct kernel_file *file, uint64_t old_size, uint64_t to)
{
    if (old_size >= to)
        return;
    stall();
    pages_zero(file->kernel, file->inode, old_size, to);
}

int kernel_write(struct kernel_file *file, uint64_t offset, struct slice bytes)
{
    int result = 0;
    lock_take(&file->inode->lock, true);
    offset = file->flags & O_APPEND ? file->inode->size : offset;
    if (file->direct) {
        pages_drop(file->kernel, file->inode, offset, offset + bytes.bytes); /* P7 */
        kernel_dawdle();
        result = send_write(file, offset, bytes, 0);
    } else {
        zero_up_to(file, file->inode->size, offset);
        file->inode->resizes = offset + bytes.bytes > file->inode->size;
        file->inode->writes_to = offset + bytes.bytes;
    }
    for (size_t done = 0; !file->direct && done < bytes.bytes && result >= 0; done += result)
        result = write_through(file, offset + done,
                               slice_of((const uint8_t *)bytes.data + done, bytes.bytes - done));
    grow(file->kernel, file->inode, result < 0 ? 0 : offset + bytes.bytes, "write");
    file->inode->resizes = false;
    file->inode->writes_to = 0;
    lock_give(&file->inode->lock);
    return MIN(result, 0);
}

/* file: it may lack a handle. */
static int set_size(struct kernel_file *file, struct fuse_setattr_in in)
{
    struct inode *inode = file->inode;
    const struct kernel_question question = {FUSE_SETATTR, inode->ino, {slice_of(&in, sizeof in)}};
    struct fuse_attr_out out;
    lock_take(&inode->lock, true);
    inode->truncates = true;
    while (inode->sending > 0)
        (void)waitq_wait(&inode->lock.wait, 0); /* P10 */
    inode->resizes = true;
    const int result = kernel_ask(&file->kernel->device, &question, &out, sizeof out);
    stall();
    const uint64_t old_size = inode->size, new_size = result < 0 ? old_size : out.attr.size;
    inode_resize(file->kernel, inode, new_size, "truncation");
    inode_outdate(file->kernel, inode->ino);
    inode->truncates = false;
    waitq_wake_all(&inode->lock.wait);
    fiber_sleep(file->kernel->call_stall_ns);
    if (old_size != new_size) {
        zero_up_to(file, old_size, new_size);
        pages_zero(file->kernel, inode, new_size, UINT64_MAX);
        pages_drop(file->kernel, inode, 0, UINT64_MAX);
    }
    inode->resizes = false;
    lock_give(&inode->lock);
    return MIN(result, 0);
}

int kernel_truncate(struct kernel_file *file, uint64_t size)
{
    return set_size(file, (struct fuse_setattr_in){
                              .valid = FATTR_SIZE | FATTR_FH, .fh = file->fh, .size = size});
}

int kernel_truncate_path(struct kernel *kernel, uint64_t ino, uint64_t size)
{
    struct kernel_file none = {.kernel = kernel, .inode = inode_take(kernel, ino)};
    const int result = kernel_getattr(kernel, ino, &(struct fuse_attr){0}); /* for the rights */
    return result < 0
               ? result
               : set_size(&none, (struct fuse_setattr_in){.valid = FATTR_SIZE, .size = size});
}

int kernel_fallocate(struct kernel_file *file, uint64_t bytes)
{
    struct inode *inode = file->inode;
    const struct fuse_fallocate_in in = {.fh = file->fh, .length = bytes};
    lock_take(&inode->lock, true);
    inode->resizes = true;
    const int result = ask_of(file, FUSE_FALLOCATE, &in, sizeof in);
    stall();
    if (result == 0) {
        const uint64_t old_size = inode->size;
        fiber_sleep(file->kernel->call_stall_ns);
        zero_up_to(file, old_size, bytes);
        grow(file->kernel, inode, bytes, "fallocate");
    }
    inode->resizes = false;
    lock_give(&inode->lock);
    return result;
}

int kernel_punch(struct kernel_file *file, uint64_t offset, uint64_t bytes)
{
    const struct fuse_fallocate_in in = {.fh = file->fh,
                                         .offset = offset,
                                         .length = bytes,
                                         .mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE};
    lock_take(&file->inode->lock, true);
    int result = pages_write_back(file, 0, UINT64_MAX);
    if (result == 0)
        result = ask_of(file, FUSE_FALLOCATE, &in, sizeof in);
    fiber_sleep(file->kernel->call_stall_ns);
    if (result == 0)
        zero_up_to(file, offset, offset + bytes);
    fiber_sleep(file->kernel->call_stall_ns / 4);
    file->inode->until_ns = 0;
    lock_give(&file->inode->lock);
    return result;
}

/* P14 */
int kernel_copy(struct kernel_file *from, struct kernel_file *to, uint64_t offset, uint32_t bytes)
{
    struct inode *inode = to->inode;
    const struct fuse_copy_file_range_in in = {.fh_in = from->fh,
                                               .nodeid_out = inode->ino,
                                               .fh_out = to->fh,
                                               .off_out = offset,
                                               .len = bytes};
    const struct kernel_question question = {
        FUSE_COPY_FILE_RANGE, from->inode->ino, {slice_of(&in, sizeof in)}};
    struct fuse_write_out out;
    lock_take(&inode->lock, true);
    int result = pages_write_back(to, offset, UINT64_MAX);
    inode->resizes = offset + bytes > inode->size;
    if (result == 0)
        result = kernel_ask(&to->kernel->device, &question, &out, sizeof out);
    if (result >= 0) {
        assert(out.size == bytes);
        stall();
        pages_zero(to->kernel, inode, round_down(offset, PAGE), round_up(offset + bytes, PAGE));
        zero_up_to(to, inode->size, offset);
        grow(to->kernel, inode, offset + bytes, "copy");
    }
    inode->resizes = false;
    lock_give(&inode->lock);
    return MIN(result, 0);
}

/* P11 */
static void map(struct kernel_file *file)
{
    if (file->direct && !file->is_mapped)
        pages_drop(file->kernel, file->inode, 0, UINT64_MAX);
    file->is_mapped = true;
}

int kernel_load(struct kernel_file *file, uint64_t offset, void *bytes, uint32_t count)
{
    map(file);
    struct page *page = file->inode->pages[offset / PAGE];
    const bool fetches = !page || !page->valid;
    if (offset + count > file->inode->size)
        return -ENODATA;
    const int result = fetches ? page_fetch(file, offset / PAGE, &page) : 0;
    if (result < 0)
        return result;
    memcpy(bytes, page->bytes + offset % PAGE, count);
    if (fetches)
        page_leave(page);
    return offset + count > file->inode->size ? -ENODATA : 0;
}

/* P11 */
static int read_direct(struct kernel_file *file, uint64_t offset, void *bytes, uint32_t count)
{
    const struct fuse_read_in in = {.fh = file->fh,
                                    .offset = offset,
                                    .size = count,
                                    .read_flags = FUSE_READ_LOCKOWNER,
                                    .flags = file->flags};
    const struct kernel_question question = {
        FUSE_READ, file->inode->ino, {slice_of(&in, sizeof in)}};
    int result = pages_write_back(file, offset, offset + count);
    if (result == 0)
        result = kernel_ask(&file->kernel->device, &question, bytes, count);
    return result < 0 ? result : result < (int)count ? -ENODATA : 0;
}

/* P2 */
int kernel_read(struct kernel_file *file, uint64_t offset, void *bytes, uint32_t count)
{
    if (file->direct)
        return read_direct(file, offset, bytes, count);
    const struct fuse_getattr_in in = {.getattr_flags = FUSE_GETATTR_FH, .fh = file->fh};
    struct fuse_attr attr;
    const int result = inode_refresh(file->kernel, file->inode->ino, &in, &attr);
    return result < 0 ? result : kernel_load(file, offset, bytes, count);
}

int kernel_seek_end(struct kernel_file *file)
{
    const struct fuse_getattr_in in = {.getattr_flags = FUSE_GETATTR_FH, .fh = file->fh};
    struct inode *inode = file->inode;
    lock_take(&inode->lock, true);
    inode->seeker = *(const uint32_t *)fiber_work();
    const int result = inode_refresh(file->kernel, inode->ino, &in, &(struct fuse_attr){0});
    inode->seeker = 0;
    lock_give(&inode->lock);
    return result < 0 ? result : (int)inode->size;
}

/* P5 */
int kernel_store(struct kernel_file *file, uint64_t offset, struct slice bytes)
{
    struct page *page;
    map(file);
    if (offset + bytes.bytes > file->inode->size)
        return -ENODATA;
    const int result = page_fetch(file, offset / PAGE, &page);
    if (result < 0)
        return result;
    await_writeback(page);
    memcpy(page->bytes + offset % PAGE, bytes.data, bytes.bytes);
    page->dirty = true;
    page_leave(page);
    return 0;
}
