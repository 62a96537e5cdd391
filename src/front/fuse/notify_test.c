/* SPDX-License-Identifier: MIT */
/* Goal: after an answer with a file's size, the kernel has that size, also if it was told to forget
 * the file's attributes at about the same time, or if a program writes meanwhile. Nobody reads
 * pages that a writer with an old size has zeroed (tail.c).
 * Method: a device that keeps one file's size by the rules of Linux (fuse_change_attributes,
 * fuse_notify_store, fuse_reverse_inval_inode), and the lock of its inode. /proc tells nothing of
 * the callers here; test/system/late_writer.py has real ones. */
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
    uint64_t fh;      /* of the file that was made last */
    uint64_t answer;  /* the size that GETATTR was told last */
    uint32_t opcode;  /* of the request that is served */
    uint64_t zeroed;  /* the place of a page that has wrong zeroes; 0: none has */
    bool locked;      /* the inode */
    bool page_valid;  /* the one that a write goes to; else that write has it locked */
    int others_error; /* in the last answer to such a request */
    bool unknown;     /* the kernel does not know the inode, and learns of one with its place */
    bool keeps;       /* its pages, by the last answer to an OPEN */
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
    const struct fuse_in_header head = {.opcode = opcode, .unique = unique, .nodeid = node};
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

static void recall(void)
{
    fiber_sleep(NS_PER_US);
    fuse_serve_forget(&test.front, test.ino, (struct slice){0}, true);
    fiber_sleep(NS_PER_US);
}

/* When the recall comes. */
enum moment {
    BEFORE_SENT,   /* just before the kernel sends its question */
    BEFORE_READ,   /* before we read it */
    BEFORE_ANSWER, /* while we ask servers */
    BEFORE_USED,   /* before the program that has asked runs on */
    MOMENTS
};

/* The kernel asks, and is told this size. Returns the size that it has then. */
static uint64_t kernel_ask(uint64_t size, enum moment moment)
{
    const struct wire_attr attr = {.ino = test.ino, .mode = S_IFREG, .size = size};
    if (moment == BEFORE_SENT)
        recall();
    const uint64_t version = test.version;
    if (moment == BEFORE_READ)
        recall();
    struct fuse_request request = test_request(&test.front, &test.device);
    if (moment == BEFORE_ANSWER)
        recall();
    (void)fuse_tell_size(&request, &attr);
    if (moment == BEFORE_USED)
        recall();
    if (test.version == version)
        test.size = size;
    return test.size;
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

static void body(void)
{
    begin();
    for (enum moment moment = 0; moment < MOMENTS; moment++) {
        kernel_create(100);
        CHECK(kernel_ask(5000, moment) == 5000);
    }
    kernel_create(5000);
    CHECK(kernel_ask(35, BEFORE_SENT) == 35);
    CHECK(test.stores == 0); /* one that came late would make the file longer again */

    kernel_create(5000);
    displace();
    CHECK(kernel_ask(35, BEFORE_SENT) == 35);
    displace();
    CHECK(kernel_ask(6000, BEFORE_ANSWER) == 6000);

    kernel_create(100); /* other files do not displace one that is open for writing */
    for (uint64_t other = 1; other <= 8 * FUSE_NAMED; other++)
        fuse_note_size(&test.front, &(struct wire_attr){.ino = test.ino + other, .mode = S_IFREG});
    CHECK(fuse_kernel_size(&test.front, test.ino) == 100);
    for (uint64_t other = 7 * FUSE_NAMED + 3 * FUSE_NAMED / 4; other <= 8 * FUSE_NAMED; other++)
        CHECK(fuse_size_is_set(&test.front, test.ino + other)); /* nor any of the last ones */

    kernel_create(100); /* a listing makes it longer */
    const struct wire_attr listed = {.ino = test.ino, .mode = S_IFREG, .size = 5000};
    struct fuse_request request = test_request(&test.front, &test.device);
    struct fuse_entry_out entry;
    fuse_entry_encode(&request, slice_of("a", 1), &listed, &entry);
    test.size = entry.attr.size;
    CHECK(kernel_ask(200, BEFORE_SENT) == 200);

    const uint64_t began_ns = env_now_ns(); /* names of other inodes do not hold up a recall */
    test.unknown = true;
    recall();
    CHECK(env_now_ns() - began_ns < 100 * NS_PER_MS);
}

static void sizes(void **state)
{
    fake_play(20, body);
}

/* ---- answers that are dropped because a program writes --------------------------------------- */

/* Its program has not run on yet, so the kernel has not counted the bytes. */
static void kernel_write(uint64_t offset)
{
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .offset = offset, .size = 8}, "written"};
    kernel_send_as(FUSE_WRITE, test.ino, OTHERS, slice_of(&call, sizeof call));
}

static void kernel_reopen(uint32_t flags)
{
    const struct fuse_release_in release = {.fh = test.fh};
    const struct fuse_open_in open = {.flags = flags};
    kernel_send(FUSE_RELEASE, test.ino, &release, sizeof release);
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

static void writes_body(void)
{
    begin();
    kernel_create(0); /* a mount that is alone pays nothing */
    for (uint64_t at = 0; at <= 10000; at += 5000) {
        kernel_write(at);
        (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
        CHECK(test.answer == at + 8);
        test.size = at + 8;
    }
    kernel_reopen(O_RDWR);
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    CHECK(test.stores == 0 && test.visits == 0);

    other_mount_resizes(20000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 20000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 20000 && test.stores == 1);
    other_mount_resizes(30000);
    CHECK(kernel_ask_in_vain(0) == 30000); /* stat(2), and then a load through a mapping */

    other_mount_resizes(40000);
    kernel_reopen(O_RDWR);
    kernel_write(50000); /* the size alone does not show the other's bytes */
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) >= 40000);

    other_mount_resizes(60000);
    kernel_reopen(O_RDONLY);
    fiber_sleep(NS_PER_S); /* no answer is under way */
    CHECK(kernel_ask_in_vain(0) == 60000);
    const uint32_t visits = test.visits;
    other_mount_resizes(70000);
    CHECK(kernel_ask_in_vain(0) == 70000 && test.visits == visits);
    other_mount_resizes(80000);
    fake.inodes[test.ino].mode = S_IFREG | 0600; /* the store makes the kernel miss it */
    CHECK(kernel_ask_in_vain(0) == 80000 && test.visits > visits);
}

static void writes(void **state)
{
    fake_play(21, writes_body);
}

/* ---- writers that zero the last page by an old size ------------------------------------------ */

struct writer_plan {
    uint64_t stall_ns;
    uint64_t gap; /* between the size that it has read and its write */
};

static void late_writer(void *arg)
{
    const struct writer_plan *plan = arg;
    lock();
    const uint64_t old_size = test.size;
    fiber_sleep(plan->stall_ns);
    test.zeroed = old_size;
    kernel_write(old_size + plan->gap);
    test.size = MAX(test.size, old_size + plan->gap + 8);
    unlock();
}

/* Returns the file's size. Another mount has added so many bytes to what the kernel knows. */
static uint64_t grown_by(uint64_t bytes)
{
    struct wire_attr attr;
    other_mount_resizes(test.size + bytes);
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0); /* no recall came */
    return attr.size;
}

/* T1, T5 */
static void questions_wait(void)
{
    struct writer_plan plan = {10 * NS_PER_MS, 50};
    uint64_t size = grown_by(100);
    fiber_spawn("writer", late_writer, &plan);
    fiber_sleep(NS_PER_US);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == size);
    CHECK(test.zeroed == 0 && test.loose_stores == 0 && test.visits == 1 && !test.locked);

    size = grown_by(100); /* an answer about a name brings no size */
    const uint64_t version = test.version;
    kernel_send(FUSE_LOOKUP, test.ino, ".", 2);
    CHECK(test.version > version && test.size < size);
    CHECK(fuse_kernel_size(&test.front, test.ino) == test.size);

    plan.stall_ns = 100 * NS_PER_MS; /* the asker may be who has the lock */
    fiber_spawn("writer", late_writer, &plan);
    fiber_sleep(NS_PER_US);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == size && test.locked);
    fiber_sleep(2 * plan.stall_ns);
    CHECK(test.zeroed == 0 && !test.locked);
    CHECK(list_empty(&test.front.visits));
}

static void slow_writer(void *arg)
{
    struct fuse_request request = test_request(&test.front, &test.device);
    struct fuse_passage passage;
    request.head.nodeid = test.ino;
    lock();
    fuse_passage_begin(&request, &passage, FUSE_PASS_WRITE, 0, text("waits for the lease"));
    fiber_sleep(100 * NS_PER_MS);
    fuse_passage_end(&test.front, &passage);
    unlock();
}

/* T5: who has sent a WRITE has the lock, so the asker has not. */
static void questions_outwait_writes(void)
{
    const uint64_t size = grown_by(100);
    test.loose_stores = 0;
    fiber_spawn("writer", slow_writer, NULL);
    fiber_sleep(NS_PER_US);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == size && !test.locked && test.loose_stores == 0);
}

/* T1: the kernel would take the size that a CREATE brings. */
static void creates_begin_anew(void)
{
    const struct {
        struct fuse_create_in in;
        char name[8];
    } call = {{.flags = O_RDWR, .mode = 0644}, "file"};
    (void)grown_by(100);
    kernel_send_as(FUSE_CREATE, 1, OTHERS, slice_of(&call, sizeof call));
    CHECK(test.others_error == -ESTALE);
}

/* T2 */
static void writes_wait(void)
{
    struct writer_plan plan = {0, 50000};
    const uint64_t version = test.version;
    late_writer(&plan); /* C5 in changed.c: it has no lease yet */
    CHECK(test.version == version + 1);
    late_writer(&plan); /* a mount that is alone pays nothing more */
    CHECK(test.version == version + 1);

    (void)grown_by(100);
    late_writer(&plan);
    CHECK(test.zeroed == 0);

    plan.gap = 50; /* into the last page */
    for (uint32_t valid = 0; valid < 2; valid++) {
        test.page_valid = valid;
        (void)grown_by(100);
        late_writer(&plan);
        CHECK((test.zeroed == 0) == valid); /* else the drop would wait for the write's own lock */
    }
}

/* T3 */
static void verbs_are_told(void)
{
    const struct fuse_setattr_in changes[] = {{.valid = FATTR_MODE, .mode = 0600},
                                              {.valid = FATTR_SIZE | FATTR_FH, .size = 1 << 20}};
    for (uint32_t i = 0; i < ARRAY_COUNT(changes); i++) {
        const uint64_t size = grown_by(100);
        const uint32_t stores = test.stores;
        kernel_send(FUSE_SETATTR, test.ino, &changes[i], sizeof changes[i]);
        CHECK(test.size == MAX(size, changes[i].size));
        CHECK(test.stores == stores + 1 + i); /* a truncation: the old size, and the new one */
    }
}

static void tails_body(void)
{
    begin();
    kernel_create(0);
    kernel_write(5000);
    test.size = 5008;
    test.page_valid = true;
    questions_wait();
    questions_outwait_writes();
    writes_wait();
    verbs_are_told();
    creates_begin_anew();
}

static void tails(void **state)
{
    fake_play(22, tails_body);
}

/* ---- growth that is under way (G5 and G6 in sizes.c) ----------------------------------------- */

static void thread_send(uint32_t thread, uint32_t opcode, struct slice in)
{
    const struct fuse_in_header head = {
        .opcode = opcode, .unique = ASKER, .nodeid = test.ino, .pid = thread};
    struct fuse_request request = test_request(&test.front, &test.device);
    test.opcode = opcode;
    CHECK(test_serve(&request, head, in, (struct slice){0}, NULL));
}

/* Returns the kernel's size after a write whose thread stands still, and one more request. */
static uint64_t size_after(uint32_t thread, uint32_t opcode, struct slice in)
{
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .offset = test.size, .size = 8}, "written"};
    thread_send(NO_PROCESS, FUSE_WRITE, slice_of(&call, sizeof call));
    thread_send(thread, opcode, in);
    const uint64_t size = test.size;
    test.size = call.in.offset + 8;
    return size;
}

static void shown_body(void)
{
    begin();
    kernel_create(0);
    const struct fuse_getattr_in stat = {0};
    const struct fuse_read_in read = {.fh = test.fh, .size = 4096};
    (void)size_after(NO_PROCESS, FUSE_GETATTR, slice_of(&stat, sizeof stat));
    CHECK(test.stores == 0); /* the writer's own next call pays nothing */
    CHECK(size_after(NO_PROCESS + 1, FUSE_GETATTR, slice_of(&stat, sizeof stat)) == 16);
    CHECK(size_after(NO_PROCESS + 1, FUSE_READ, slice_of(&read, sizeof read)) == 24);
}

static void recall_in_drop(void)
{
    const uint64_t size = test.size;
    fuse_serve_forget(&test.front, test.ino, (struct slice){0}, false);
    CHECK(test.size == size);
}

static void pushed_body(void)
{
    begin();
    kernel_create(0);
    other_mount_resizes(100);
    test.in_drop = recall_in_drop;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 100 && test.in_drop == NULL);
    const uint32_t stores = test.stores;
    recall();
    CHECK(test.stores == stores); /* the kernel has that size */
}

static void growths(void **state)
{
    fake_play(24, shown_body);
    fake_play(24, pushed_body);
}

/* ---- lseek after a cut ----------------------------------------------------------------------- */

/* Its thread takes the answer, and ends a while later. */
static int64_t kernel_look(struct fuse_device *self, const struct fuse_errand *errand)
{
    const uint64_t version = test.version;
    if (test.in_look)
        test.in_look();
    test.in_look = NULL;
    kernel_visit(self, errand);
    if (test.version == version)
        test.size = test.looked;
    fiber_sleep(10 * NS_PER_MS);
    return -1;
}

static enum fuse_lock_state seeker_has_lock(const struct fuse_request *request, bool by_file)
{
    return FUSE_HAS_LOCK;
}

static void old_answer_is_taken(void)
{
    test.version++;
}

/* The fake servers recall nothing. So the client does it, and the front does not hear of that. */
static void file_grows_again(void)
{
    const struct client_setattr set = {.valid = META_SET_SIZE,
                                       .size = fake.inodes[test.ino].size + 1};
    struct wire_attr attr;
    CHECK(client_setattr(test.front.client, &fake_cred, test.ino, &set, &attr) == 0);
}

static int64_t file_grows_twice(struct fuse_device *self, const struct fuse_errand *errand)
{
    test.in_look = test.visits < 2 ? file_grows_again : NULL;
    return kernel_look(self, errand);
}

static void seeks_begin(uint32_t flags)
{
    begin();
    test.device.visit = kernel_look;
    test.device.has_lock = seeker_has_lock;
    kernel_create(0);
    kernel_reopen(flags);
    other_mount_resizes(9000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 9000);
    other_mount_resizes(8000);
}

static void no_row_body(void)
{
    seeks_begin(O_RDONLY);
    displace();
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
    const uint32_t visits = test.visits;
    displace();
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000 && test.visits == visits);
}

static void old_answer_body(void)
{
    seeks_begin(O_RDWR);
    test.in_look = old_answer_is_taken;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8000);
}

static void growth_body(void)
{
    seeks_begin(O_RDWR);
    displace();
    test.device.visit = file_grows_twice;
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 8002);
}

/* G4. The file grows while a visit brings new rights. */
static void rights_body(void)
{
    seeks_begin(O_RDONLY);
    other_mount_resizes(9500);
    fake.inodes[test.ino].mode = S_IFREG | 0600;
    test.in_look = file_grows_again;
    const uint64_t size = kernel_ask_in_vain(0);
    CHECK(test.in_look == NULL && size == 9500 && size == fuse_kernel_size(&test.front, test.ino));
}

static void late_store(void *arg)
{
    CHECK(fuse_send_size(&test.front, test.ino, 9000));
}

/* G1. The store would arrive when the last visit has its answer. */
static void late_store_body(void)
{
    seeks_begin(O_RDONLY);
    test.store_ns = 22 * NS_PER_MS;
    fiber_spawn("store", late_store, NULL);
    fiber_sleep(NS_PER_US);
    test.store_ns = 0;
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    fiber_sleep(NS_PER_S);
    CHECK(test.size == 8000);
}

/* T11 in tail.c. The kernel has not taken the end of a short READ. */
static void late_writeback_body(void)
{
    static const uint8_t page[4096];
    struct wire_attr attr;
    seeks_begin(O_RDWR);
    const struct fuse_read_in read = {.fh = test.fh, .offset = 4096, .size = 4096};
    kernel_send(FUSE_READ, test.ino, &read, sizeof read);
    for (uint64_t offset = 4096; offset < 9000; offset += sizeof page) {
        const struct fuse_write_in in = {.fh = test.fh,
                                         .offset = offset,
                                         .size = (uint32_t)MIN(9000 - offset, sizeof page),
                                         .write_flags = FUSE_WRITE_CACHE};
        const struct fuse_in_header head = {
            .opcode = FUSE_WRITE, .unique = ASKER, .nodeid = test.ino};
        struct fuse_request request = test_request(&test.front, &test.device);
        CHECK(test_serve(&request, head, slice_of(&in, sizeof in), slice_of(page, in.size), NULL));
    }
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0 && attr.size == 8000);
}

static void open_to_write(void *arg)
{
    const struct fuse_open_in open = {.flags = O_RDWR};
    kernel_send_as(FUSE_OPEN, test.ino, OTHERS, slice_of(&open, sizeof open));
}

/* T6 in tail.c. The asker may run on when the open has ended, and would zero a writer's bytes. */
static void opening_body(void)
{
    seeks_begin(O_RDONLY);
    fake.faults[RPC_OPEN] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    fiber_spawn("open", open_to_write, NULL);
    CHECK(kernel_ask_in_vain(0) == 8000 && !client_is_mixed(test.front.client, test.ino));
}

/* K10 in client/known.c, and the size of an answer that was dropped before the first open. */
static void reopen_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY | O_NOATIME};
    begin();
    kernel_create(0);
    const struct fuse_release_in release = {.fh = test.fh};
    kernel_send(FUSE_RELEASE, test.ino, &release, sizeof release);
    other_mount_resizes(9000);
    CHECK(kernel_ask_in_vain(0) == 0);
    for (uint32_t opens = 0; opens < 2; opens++) {
        kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
        CHECK(!test.keeps && test.size == 9000);
        fiber_sleep(2 * NS_PER_S); /* the thread stands still */
    }
    const struct fuse_read_in read = {.fh = test.fh, .size = 4096};
    kernel_send(FUSE_READ, test.ino, &read, sizeof read);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.keeps);
}

static void read_page(void *arg)
{
    const uint32_t page = *(const uint32_t *)arg;
    const struct fuse_read_in read = {.fh = test.fh, .offset = page * PAGE, .size = PAGE};
    test.locked_pages |= 1u << page;
    fiber_sleep(page * test.read_ns);
    kernel_send_as(FUSE_READ, test.ino, OTHERS, slice_of(&read, sizeof read));
    test.locked_pages &= ~(1u << page);
}

/* Two READs wait for the write lease, which may wait for this recall. */
static void park_reads(uint64_t read_ns)
{
    static uint32_t pages[] = {5, 2};
    begin();
    kernel_create(0);
    other_mount_resizes(PAGES * PAGE);
    fake.faults[RPC_GROW] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    test.pages = (1u << PAGES) - 1;
    test.read_ns = read_ns;
    for (uint32_t i = 0; i < ARRAY_COUNT(pages); i++)
        fiber_spawn("read", read_page, &pages[i]);
    recall();
    CHECK(test.pages == (1u << 2 | 1u << 5) && test.locked_pages == test.pages);
    fake.faults[RPC_GROW].count = 0;
    fiber_sleep(2 * NS_PER_S);
    CHECK(test.locked_pages == 0 && test.others_error == 0);
}

static void parked_body(void)
{
    park_reads(0);
}

static void parks_late_body(void)
{
    park_reads(10 * NS_PER_MS);
}

static void drops_go_around_parked_reads(void **state)
{
    fake_play(23, parked_body);
    fake_play(23, parks_late_body);
}

static void reopens(void **state)
{
    fake_play(23, reopen_body);
}

static void seeks(void **state)
{
    void (*const bodies[])(void) = {no_row_body,     old_answer_body,     growth_body,
                                    late_store_body, late_writeback_body, rights_body,
                                    opening_body};
    for (uint32_t i = 0; i < ARRAY_COUNT(bodies); i++)
        fake_play(23, bodies[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(sizes),
                                       cmocka_unit_test(writes),
                                       cmocka_unit_test(tails),
                                       cmocka_unit_test(seeks),
                                       cmocka_unit_test(reopens),
                                       cmocka_unit_test(growths),
                                       cmocka_unit_test(drops_go_around_parked_reads)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
