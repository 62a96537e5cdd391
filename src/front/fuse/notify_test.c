/* SPDX-License-Identifier: MIT */
/* Goal: after an answer with a file's size, the kernel has that size, also if it was told to forget
 * the file's attributes at about the same time, or if a program writes meanwhile. Nobody reads
 * pages that a writer with an old size has zeroed (tail.c).
 * Method: the device of notify_test_util.h. /proc tells nothing of the callers here;
 * test/system/late_writer.py has real ones. */
#include "base/hash.h"
#include "front/fuse/notify_test_util.h"
#include "front/fuse/short_read.h"
#include "front/fuse/visit.h"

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

static void writes_body(void)
{
    begin();
    kernel_create(0); /* a mount that is alone pays nothing */
    test.thread = NO_PROCESS;
    for (uint64_t at = 0; at <= 10000; at += 5000) {
        kernel_write(at);
        (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
        CHECK(test.answer == at + 8);
        test.size = at + 8;
    }
    kernel_reopen(O_RDWR);
    (void)kernel_ask_in_vain(FUSE_GETATTR_FH);
    CHECK(test.stores == 0 && test.visits == 0);
    test.thread = 0;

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

/* The appender has read the kernel's size before a question brings the true one. */
static void append_body(void)
{
    fake.free_bytes = 1ull << 40; /* so writes are kept back */
    begin();
    kernel_create(0);
    other_mount_resizes(9000);
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 9000);
    const struct {
        struct fuse_write_in in;
        char bytes[8];
    } call = {{.fh = test.fh, .size = 8, .flags = O_APPEND}, "written"};
    kernel_send_as(FUSE_WRITE, test.ino, OTHERS, slice_of(&call, sizeof call));
    fiber_sleep(10 * NS_PER_MS); /* else a notification of the write would bring the size */
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 9008);
}

static void writes(void **state)
{
    fake_play(21, writes_body);
    fake_play(21, append_body);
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
    test.page_valid = false;
    for (uint32_t i = 0; i < ARRAY_COUNT(changes); i++) {
        const uint64_t size = grown_by(100);
        const uint32_t stores = test.stores;
        kernel_send(FUSE_SETATTR, test.ino, &changes[i], sizeof changes[i]);
        CHECK(test.size == MAX(size, changes[i].size));
        CHECK(test.stores == stores + 1 + i); /* a truncation: the old size, and the new one */
    }
}

/* T9. An earlier daemon has answered, so the kernel keeps the one more byte. */
static void answer_comes_too_late(void)
{
    test.page_valid = true;
    other_mount_resizes(100);
    test.size = 100;
    fuse_note_size(&test.front, &(struct wire_attr){.ino = test.ino, .mode = S_IFREG, .size = 100});
    const struct fuse_setattr_in in = {.valid = FATTR_SIZE | FATTR_FH, .size = grown_by(100)};
    test.has_answer = true;
    kernel_send(FUSE_SETATTR, test.ino, &in, sizeof in);
    test.has_answer = false;
    CHECK(test.size == in.size + 1 && fuse_kernel_size(&test.front, test.ino) == test.size);
    CHECK(test.front.options.keep->memory->spares.top == 0);
}

static void chmod_fiber(void *arg)
{
    const struct fuse_setattr_in in = {.valid = FATTR_MODE, .mode = 0600};
    lock();
    kernel_send_as(FUSE_SETATTR, test.ino, OTHERS, slice_of(&in, sizeof in));
    test.size = fuse_kernel_size(&test.front, test.ino); /* that of the answer */
    unlock();
}

/* T7. The file grows while a chmod tells the kernel a size. Nobody writes here. */
static void setters_body(void)
{
    begin();
    test.device.has_lock = has_no_lock;
    kernel_create(0);
    kernel_reopen(O_RDONLY);
    other_mount_resizes(100);
    test.store_ns = 800 * NS_PER_MS;
    fiber_spawn("chmod", chmod_fiber, NULL);
    fiber_sleep(test.store_ns / 2);
    fake.inodes[test.ino].size = 200;
    fake.inodes[test.ino].change += 2;
    struct client_file *file;
    CHECK(client_open(test.front.client, &fake_cred, test.ino, &file) ==
          0); /* so the client knows */
    CHECK(kernel_ask_in_vain(FUSE_GETATTR_FH) == 200 && !test.locked);

    const struct {
        struct fuse_link_in in;
        char name[8];
    } link = {{test.ino}, "link"};
    CHECK(!fuse_tail_has_writers(&test.front, test.ino));
    kernel_send_as(FUSE_LINK, CFS_ROOT_INO, OTHERS, slice_of(&link, sizeof link));
    CHECK(test.others_error == 0);
    CHECK(fuse_tail_has_writers(&test.front, test.ino));
}

/* T11. No row knows that the kernel has a greater size. */
static void writeback_body(void)
{
    struct wire_attr attr;
    begin();
    kernel_create(0);
    (void)grown_by(200);
    other_mount_resizes(100);
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0);
    displace();
    fuse_note_size(&test.front,
                   &attr); /* the answer to a chmod, which the kernel has yet to take */
    const struct {
        struct fuse_write_in in;
        char bytes[200];
    } back = {{.fh = test.fh, .size = 200, .write_flags = FUSE_WRITE_CACHE}, "stored"};
    kernel_send(FUSE_WRITE, test.ino, &back, sizeof back);
    CHECK(client_getattr(test.front.client, &fake_cred, test.ino, &attr) == 0 && attr.size == 100);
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
    answer_comes_too_late();
}

static void tails(void **state)
{
    fake_play(22, tails_body);
    fake_play(22, setters_body);
    fake_play(22, writeback_body);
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
    fiber_sleep(10 * NS_PER_MS); /* else a notification of the write would bring the size */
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
    const struct fuse_getattr_in for_read = {.getattr_flags = FUSE_GETATTR_FH, .fh = test.fh};
    CHECK(size_after(NO_PROCESS + 1, FUSE_GETATTR, slice_of(&for_read, sizeof for_read)) == 24);
    CHECK(size_after(NO_PROCESS + 1, FUSE_READ, slice_of(&read, sizeof read)) == 32);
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

static void look_up_file(void *arg)
{
    kernel_send_as(FUSE_LOOKUP, 1, OTHERS, slice_of("file", sizeof "file"));
}

static void visit_file(void *arg)
{
    CHECK(fuse_visit_look(&test.front, test.ino, true, env_now_ns() + VISIT_NS) == 0);
}

/* G9. The answer waits for a drop, and a write ends meanwhile. */
static void check_waiting_answer(fiber_fn ask)
{
    struct fuse_drop drop;
    begin();
    kernel_create(0);
    kernel_write(5000);
    fuse_drop_begins(&test.front, &drop, test.ino);
    fiber_spawn("ask", ask, NULL);
    fiber_sleep(NS_PER_S / 2);
    kernel_write(6000);
    fuse_drop_ends(&test.front, &drop);
    fiber_sleep(NS_PER_S / 4);
    CHECK(test.looked == 6008 && fuse_kernel_size(&test.front, test.ino) == 6008);
}

static void late_lookup_body(void)
{
    check_waiting_answer(look_up_file);
}

static void late_visit_body(void)
{
    check_waiting_answer(visit_file);
}

/* E5 in short_read.c. The READ has found 100 bytes, and the file has grown twice since. */
static void old_end_read_body(void)
{
    const struct fuse_read_in in = {.size = PAGE};
    struct fuse_short state = {0};
    struct wire_attr attr;
    begin();
    kernel_create(0);
    kernel_write(5000);
    other_mount_resizes(9000);
    CHECK(client_getattr(test.front.client, NULL, test.ino, &attr) == 0 && attr.size == 9000);
    struct fuse_request request = test_request(&test.front, &test.device);
    request.head.nodeid = test.ino;
    CHECK(fuse_short_is_early(&request, &state, fuse_handle_find(&test.front.handles, test.fh), &in,
                              100));
    CHECK(fuse_kernel_size(&test.front, test.ino) == 5008);
}

static void growths(void **state)
{
    fake_play(24, late_lookup_body);
    fake_play(24, late_visit_body);
    fake_play(24, old_end_read_body);
    fake_play(24, shown_body);
    fake_play(24, pushed_body);
}

/* K10 in client/known.c, and the size of an answer that was dropped before the first open. */
static void reopen_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY | O_NOATIME};
    begin();
    kernel_create(0);
    kernel_close();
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

/* The same for a file without a row. overtake: why the kernel drops the answer. */
static void check_rowless(void (*overtake)(void))
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    begin();
    kernel_create(0);
    kernel_close();
    other_mount_resizes(9000);
    displace();
    overtake();
    CHECK(kernel_ask_in_vain(0) == 0);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.size == 9000);
}

/* The last daemon may have had the kernel forget. */
static void resume(void)
{
    test.front.resumed_ns = env_now_ns();
}

static void rowless_body(void)
{
    check_rowless(recall);
}

static void resumed_body(void)
{
    check_rowless(resume);
}

/* A recall leaves the kernel time for an answer whose rights may be new. */
static void rowless_rights_body(void)
{
    begin();
    kernel_create(0);
    kernel_close();
    for (uint32_t has_row = 0; has_row <= 1; has_row++) {
        other_mount_resizes(0);
        if (!has_row)
            displace();
        const uint64_t asked_ns = env_now_ns();
        (void)kernel_ask_in_vain(0);
        recall();
        CHECK((env_now_ns() < asked_ns + ANSWER_LATE_NS) == has_row);
    }
}

/* What the mount knows of a file's pages goes with the kernel's inode. */
static void forgotten_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY | O_NOATIME};
    const uint64_t lookups = 1;
    begin();
    kernel_create(0);
    kernel_reopen(open.flags);
    kernel_reopen(open.flags);
    CHECK(test.keeps);
    kernel_close();
    kernel_send(FUSE_FORGET, test.ino, &lookups, sizeof lookups);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(!test.keeps);
}

/* K11 in client/known.c. A reader comes and goes while a direct write may be on its way. */
static void passing_reader_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY | O_NOATIME};
    begin();
    kernel_create(0);
    kernel_reopen(O_WRONLY);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    kernel_reopen(open.flags);
    CHECK(test.keeps);
    const struct fuse_read_in read = {.fh = test.fh, .size = PAGE, .flags = open.flags};
    kernel_send(FUSE_READ, test.ino, &read, sizeof read);
    kernel_reopen(open.flags);
    CHECK(!test.keeps);
}

static void open_first(void *arg)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    kernel_send_as(FUSE_OPEN, test.ino, OTHERS, slice_of(&open, sizeof open));
}

/* G8 in sizes.c. The first open sends the size of a dropped answer, and a second one comes. */
static void second_open_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    begin();
    kernel_create(0);
    kernel_close();
    other_mount_resizes(9000);
    CHECK(kernel_ask_in_vain(0) == 0);
    test.store_ns = 100 * NS_PER_MS;
    fiber_spawn("open", open_first, NULL);
    fiber_sleep(test.store_ns / 2);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.size == 9000);
}

static void unlock_pages_soon(void *arg)
{
    fiber_sleep(NS_PER_S);
    test.locked_pages = 0;
}

/* Old pages of a large file go before the first open has its answer. No open drops them again. */
static void crowd_body(void)
{
    const struct fuse_open_in open = {.flags = O_RDONLY};
    begin();
    kernel_create(0);
    kernel_close();
    other_mount_resizes(2 * FUSE_IO_MAX);
    test.pages = (1u << PAGES) - 1;
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.keeps && test.pages == 0);

    kernel_close();
    other_mount_resizes(3 * FUSE_IO_MAX);
    test.pages = (1u << PAGES) - 1;
    test.locked_pages = 1; /* so the drop takes its time */
    fiber_spawn("unlock", unlock_pages_soon, NULL);
    fiber_spawn("open", open_first, NULL);
    fiber_sleep(NS_PER_S / 2);
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(test.keeps && test.pages == 0);

    other_mount_resizes(4 * FUSE_IO_MAX); /* beside readers, a drop could take long */
    kernel_send(FUSE_OPEN, test.ino, &open, sizeof open);
    CHECK(!test.keeps);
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
    fuse_drop_attr(&test.front, test.ino); /* it ends first, so the other one still counts */
    CHECK(test.front.forgot_ns[hash_u64(test.ino) % FUSE_NAMED] > env_now_ns());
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

static void write_into_last_page(void *arg)
{
    test.locked_pages = 1u << 3;
    kernel_write(3 * PAGE);
    test.locked_pages = 0;
}

/* O7 in through.c */
static void parked_write_body(void)
{
    struct client_opened opened;
    begin();
    kernel_create(0);
    other_mount_resizes(PAGES * PAGE);
    client_file_opened(fuse_handle_find(&test.front.handles, test.fh), &opened);
    (void)client_file_restore(test.front.client, &opened); /* as in the next daemon */
    fake.faults[RPC_GROW] = (struct fake_fault){.count = UINT32_MAX, .error = -ERR_BUSY};
    test.pages = (1u << PAGES) - 1;
    fiber_spawn("write", write_into_last_page, NULL);
    recall();
    CHECK(test.pages == 1u << 3 && test.locked_pages == test.pages);
    fake.faults[RPC_GROW].count = 0;
    fiber_sleep(2 * NS_PER_S);
    CHECK(test.locked_pages == 0 && test.others_error == 0);
}

static void drops_go_around_parked_reads(void **state)
{
    fake_play(23, parked_body);
    fake_play(23, parks_late_body);
    fake_play(23, parked_write_body);
}

static void reopens(void **state)
{
    fake_play(23, reopen_body);
    fake_play(23, rowless_body);
    fake_play(23, resumed_body);
    fake_play(23, rowless_rights_body);
    fake_play(23, forgotten_body);
    fake_play(23, passing_reader_body);
    fake_play(23, second_open_body);
    fake_play(23, crowd_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizes),   cmocka_unit_test(writes),
        cmocka_unit_test(tails),   cmocka_unit_test(reopens),
        cmocka_unit_test(growths), cmocka_unit_test(drops_go_around_parked_reads)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
