/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_NOTIFY_TEST_UTIL_H
#define CFS_FRONT_FUSE_NOTIFY_TEST_UTIL_H

/* A device that keeps one file's size by the rules of Linux (fuse_change_attributes,
 * fuse_notify_store, fuse_reverse_inval_inode), and the lock of its inode. */

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <fcntl.h>

#include <cmocka.h>

#include "client/client_test_util.h"
#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"

enum { ASKER = 2, OTHERS = 4 }; /* numbers of requests: answers to the first are looked at */
enum { NO_PROCESS = 1 << 30 };  /* numbers of threads */
enum { PAGES = 8, PAGE = 4096 };

static struct {
    struct fuse_front front;
    struct fuse_device device;
    uint64_t ino;
    uint64_t size;    /* of the kernel's inode */
    uint64_t version; /* each notification raises it */
    uint32_t stores;
    uint32_t thread;  /* who asks; 0: it is not known */
    uint64_t fh;      /* of the file that was made last */
    uint64_t answer;  /* the size that GETATTR was told last */
    uint32_t opcode;  /* of the request that is served */
    uint64_t zeroed;  /* the place of a page that has wrong zeroes; 0: none has */
    bool locked;      /* the inode */
    bool page_valid;  /* the one that a write goes to; else that write has it locked */
    int others_error; /* in the last answer to such a request */
    bool unknown;     /* the kernel does not know the inode, and learns of one with its place */
    bool keeps;       /* its pages, by the last answer to an OPEN */
    bool has_answer;  /* to the request that is served */
    uint32_t visits;
    uint32_t loose_stores; /* that made the file longer while nobody had the lock */
    struct waitq unlocked;
    uint64_t looked;       /* the size in the last answer to a LOOKUP */
    void (*in_look)(void); /* happens once, when a visit has asked */
    void (*in_drop)(void); /* the same, before pages are dropped */
    uint64_t store_ns;     /* a store is so long on its way */
    uint32_t pages;        /* a bit for each of the first PAGES that the kernel has */
    uint32_t locked_pages;
    uint64_t read_ns; /* a READ is so long on its way, for each page before its own */
} test;

static void kernel_send_as(uint32_t opcode, uint64_t node, uint64_t unique, struct slice in);

static void retrieve_fiber(void *arg)
{
    const struct fuse_notify_retrieve_out *what = arg;
    const struct fuse_write_in in = {.size = test.page_valid && what->offset < test.size};
    kernel_send_as(FUSE_NOTIFY_REPLY, test.ino, what->notify_unique, slice_of(&in, sizeof in));
}

static void drop_pages(const struct fuse_notify_inval_inode_out *drop)
{
    const int64_t end = drop->len ? drop->off + drop->len : INT64_MAX;
    for (int64_t page = drop->off / PAGE; page < PAGES && page * PAGE < end; page++) {
        while (test.locked_pages & 1u << page)
            fiber_sleep(NS_PER_MS);
        test.pages &= ~(1u << page);
    }
}

static int64_t kernel_writev(struct fuse_device *self, const struct iovec *parts, int count)
{
    const struct fuse_out_header *head = parts[0].iov_base;
    static struct fuse_notify_retrieve_out retrieved;
    if (head->unique == 0 && head->error == FUSE_NOTIFY_RETRIEVE) {
        retrieved = *(const struct fuse_notify_retrieve_out *)parts[1].iov_base;
        fiber_spawn("retrieve", retrieve_fiber, &retrieved);
        return head->len;
    }
    if (head->unique == 0 && test.unknown) {
        *fuse_named_ns(&test.front, test.ino) = env_now_ns();
        return -ENOENT;
    }
    if (head->unique == ASKER && test.has_answer)
        return -ENOENT;
    if (head->unique > ASKER) {
        test.others_error = head->error;
        if (count > 1 && parts[1].iov_len == sizeof(struct fuse_entry_out))
            test.looked = ((const struct fuse_entry_out *)parts[1].iov_base)->attr.size;
        return head->len;
    }
    CHECK(head->unique == 0 || head->error == 0);
    if (head->unique != 0 && test.opcode == FUSE_CREATE) {
        const struct fuse_entry_out *entry = parts[1].iov_base;
        test.ino = entry->nodeid;
        test.fh = ((const struct fuse_open_out *)(entry + 1))->fh;
    } else if (head->unique != 0 && test.opcode == FUSE_OPEN) {
        test.fh = ((const struct fuse_open_out *)parts[1].iov_base)->fh;
        test.keeps =
            ((const struct fuse_open_out *)parts[1].iov_base)->open_flags & FOPEN_KEEP_CACHE;
    } else if (head->unique != 0 && test.opcode == FUSE_GETATTR) {
        test.answer = ((const struct fuse_attr_out *)parts[1].iov_base)->attr.size;
    }
    if (head->unique == 0 && head->error == FUSE_NOTIFY_STORE && test.store_ns)
        fiber_sleep(test.store_ns);
    test.version += head->unique == 0;
    if (head->unique == 0 && head->error == FUSE_NOTIFY_STORE) {
        const struct fuse_notify_store_out *store = parts[1].iov_base;
        test.loose_stores += !test.locked && store->offset + store->size > test.size;
        test.size = MAX(test.size, store->offset + store->size);
        test.stores++;
    } else if (head->unique == 0 && head->error == FUSE_NOTIFY_INVAL_INODE) {
        const struct fuse_notify_inval_inode_out *drop = parts[1].iov_base;
        const int64_t zeroed = (int64_t)test.zeroed;
        if (drop->off >= 0 && test.in_drop) {
            test.in_drop();
            test.in_drop = NULL;
        }
        if (drop->off >= 0 && drop->off <= zeroed && (!drop->len || zeroed < drop->off + drop->len))
            test.zeroed = 0;
        if (drop->off >= 0)
            drop_pages(drop);
    }
    return head->len;
}

/* Another file takes the place of ours in the table of sizes. */
static void displace(void)
{
    memset(test.front.sizes, 0, sizeof test.front.sizes);
}

static void kernel_send_as(uint32_t opcode, uint64_t node, uint64_t unique, struct slice in)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = unique, .nodeid = node, .pid = test.thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    CHECK(test_serve(&request, head, in, (struct slice){0}, NULL));
}

static void kernel_send(uint32_t opcode, uint64_t node, const void *in, uint32_t bytes)
{
    test.opcode = opcode;
    kernel_send_as(opcode, node, ASKER, slice_of(in, bytes));
}

static void lock(void)
{
    while (test.locked)
        (void)waitq_wait(&test.unlocked, 0);
    test.locked = true;
}

static void unlock(void)
{
    test.locked = false;
    waitq_wake_all(&test.unlocked);
}

static inline enum fuse_lock_state has_no_lock(const struct fuse_request *request, bool by_file)
{
    return FUSE_HAS_NO_LOCK;
}

static int64_t kernel_visit(struct fuse_device *self, const struct fuse_errand *errand)
{
    const char *name = errand->name, *attribute = errand->attribute;
    if (!name) /* it has no handles */
        return -1;
    test.visits++;
    kernel_send_as(FUSE_LOOKUP, 1, OTHERS, slice_of(name, strlen(name) + 1));
    if (!attribute)
        return -1;
    lock();
    kernel_send_as(FUSE_REMOVEXATTR, test.ino, OTHERS, slice_of(attribute, strlen(attribute) + 1));
    unlock();
    return -1;
}

/* A program opens the file by CREATE, and writes so many bytes. Nothing else is known of it. */
static void kernel_create(uint64_t size)
{
    const struct {
        struct fuse_create_in in;
        char name[8];
    } call = {{.flags = O_RDWR, .mode = 0644}, "file"};
    displace();
    test.ino = test.stores = 0;
    kernel_send(FUSE_CREATE, 1, &call, sizeof call);
    CHECK(test.ino != 0);
    fuse_note_end(&test.front, test.ino, size);
    test.size = size;
}

static void begin(void)
{
    memset(&test, 0, sizeof test);
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options fuse_options = {.mountpoint = "/mnt"};
    CHECK(fuse_keep_open(&fds, &fuse_options.keep) == 0);
    test.device = (struct fuse_device){
        .writev = kernel_writev, .notify = kernel_writev, .visit = kernel_visit};
    waitq_init(&test.unlocked);
    fuse_front_init(&test.front, fake_client(&options), &fuse_options);
    test.front.devices[0] = &test.device;
}

static inline void kernel_close(void)
{
    const struct fuse_release_in release = {.fh = test.fh};
    kernel_send(FUSE_RELEASE, test.ino, &release, sizeof release);
}

static inline void kernel_reopen(uint32_t flags)
{
    const struct fuse_open_in open = {.flags = flags};
    kernel_close();
    fiber_sleep(RELEASED_NS);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
}

/* The kernel asks, and drops the answer. Returns the size that it goes on with. */
static uint64_t kernel_ask_in_vain(uint32_t flags)
{
    const struct fuse_getattr_in in = {.getattr_flags = flags, .fh = test.fh};
    kernel_send(FUSE_GETATTR, test.ino, &in, sizeof in);
    return test.size;
}

/* When all that this mount holds has ended. */
static void other_mount_resizes(uint64_t size)
{
    fiber_sleep(2 * META_LEASE_NS);
    fake.inodes[test.ino].flags &= ~(uint32_t)(ATTR_INLINE | ATTR_WRITER);
    fake.inodes[test.ino].size = size;
    fake.inodes[test.ino].change += 2;
}

#endif
