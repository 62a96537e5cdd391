/* SPDX-License-Identifier: MIT */
/* Runs that test/model/held.pml has found, over servers that are played: a write lease at its end,
 * and the first open for reading and writing. And one of two sharers whose writes recall each
 * other's pages. A kernel keeps the pages of many files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "client/client_internal.h"
#include "client/client_test_util.h"

static const struct wire_recall_req of_lease = {.flags = RECALL_WRITER};
static const struct wire_recall_req of_pages = {.flags = RECALL_PAGES};

static may_yield void ask_still_fiber(void *arg)
{
    CHECK(client_inode_ask_writer(arg, true, 0) == 0);
}

/* H27 in held.c. The inode has changed since the server sent the recall. */
static void still_body(void)
{
    struct client_file *file = create(fake_client(&options), "f");
    struct client_inode *inode = file->inode;
    CHECK(client_inode_ask_writer(inode, true, 0) == 0 && held_alone(inode));
    const struct wire_recall_req recall = {.flags = RECALL_WRITER, .change = inode->attr.change};
    fake.inodes[inode->ino].change++;
    fiber_spawn("still", ask_still_fiber, inode);
    fiber_sleep(NS_PER_US);
    CHECK(held_recall(inode, &recall) == 0);
    fiber_sleep(10 * NS_PER_MS);
    CHECK(!held_writes(inode) && client_release(file) == 0);
}

static void late_answer_grants_no_lease(void **state)
{
    fake_play(12, still_body);
}

/* H27. The server may still wait for the answer to its recall, and would say that it is ours. */
static void restored_body(void)
{
    struct client_file *file = create(fake_client(&options), "f");
    struct client_inode *inode = file->inode;
    inode->restored = true;
    CHECK(client_inode_ask_writer(inode, true, 0) == 0 && (fake.writer_flags & META_WRITER_STILL));
    CHECK(held_recall(inode, &of_lease) == 0);
    CHECK(client_inode_ask_writer(inode, true, 0) == 0);
    CHECK((fake.writer_flags & (META_WRITER_STILL | META_YIELDS)) == META_YIELDS);
    CHECK(client_release(file) == 0);
}

static void new_process_does_not_ask_for_what_it_has_given_up(void **state)
{
    fake_play(12, restored_body);
}

struct drops {
    uint32_t begun;
    bool first_may_end;
};

static may_yield void drop(void *context, uint64_t ino, struct slice name, bool pages)
{
    struct drops *drops = context;
    for (const bool first = ++drops->begun == 1; first && !drops->first_may_end;)
        fiber_sleep(NS_PER_MS);
}

/* H25 in held_open.c, and H16 in held_recall.c. The drop of a reader's pages may wait for a read,
 * which needs the lease now. */
static void shed_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *reader, *file = create(client, "f");
    struct client_cred cred = fake_cred;
    struct drops drops = {0};
    client_on_forget(client, drop, &drops);
    cred.access = META_READS;
    CHECK(client_open(client, &cred, client_file_ino(file), &reader) == 0);
    client_file_use(reader, CLIENT_USE_READ);
    CHECK(file->inode->held.pages && !held_writes(file->inode));
    client_file_will_mix(file);
    CHECK(held_alone(file->inode));
    client_file_use(file, CLIENT_USE_WRITE);
    fiber_sleep(NS_PER_MS);
    CHECK(drops.begun == 1 && held_recall(file->inode, &of_lease) == -ERR_BUSY);
    drops.first_may_end = true;
    CHECK(held_recall(file->inode, &of_lease) == 0);
    CHECK(client_release(file) == 0 && client_release(reader) == 0);
}

static void lease_stays_until_old_pages_are_gone(void **state)
{
    fake_play(12, shed_body);
}

static may_yield void note_forgotten(void *context, uint64_t ino, struct slice name, bool pages)
{
    *(uint64_t *)context = pages ? 0 : ino;
}

/* H28 in held_recall.c. The file is only written to, so there are no pages to drop. */
static void attributes_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    uint64_t forgotten = 0;
    client_on_forget(client, note_forgotten, &forgotten);
    CHECK(client_inode_ask_writer(file->inode, true, 0) == 0 && held_alone(file->inode));
    CHECK(held_recall(file->inode, &of_lease) == 0 && forgotten == client_file_ino(file));
    CHECK(client_release(file) == 0);
}

static void attributes_go_with_the_lease(void **state)
{
    fake_play(12, attributes_body);
}

/* Our write waits for the other sharer's pages. He answers only when his own write has ended, and
 * that waits for this recall. */
static void writing_body(void)
{
    struct client_file *file = create(fake_client(&options), "f");
    struct client_inode *inode = file->inode;
    CHECK(held_take_writer(inode, false) == 0);
    inode->held.writer = CLIENT_SHARES_WRITES; /* these servers share nothing */
    const uint64_t began_ns = env_now_ns();
    CHECK(held_recall(inode, &of_pages) == 0 && env_now_ns() == began_ns && held_writes(inode));
    held_give(inode);
    CHECK(client_release(file) == 0);
}

static void recall_of_pages_waits_for_no_write(void **state)
{
    fake_play(12, writing_body);
}

/* The drop waits for a page whose write needs the lease. */
static may_yield void drop_behind_write(void *context, uint64_t ino, struct slice name, bool pages)
{
    CHECK(client_inode_ask_writer(context, false, 0) == 0);
}

/* That request must not wait for its turn behind the other sharer's, which waits for the drop. */
static void dropping_body(void)
{
    struct client *client = fake_client(&options);
    struct client_file *file = create(client, "f");
    CHECK(client_inode_ask_writer(file->inode, false, 0) == 0);
    CHECK(!(fake.writer_flags & META_YIELDS) && held_recall(file->inode, &of_lease) == 0);
    client_on_forget(client, drop_behind_write, file->inode);
    held_get_pages(file->inode);
    CHECK(held_recall(file->inode, &of_pages) == 0 && (fake.writer_flags & META_YIELDS));
    CHECK(client_release(file) == 0);
}

static void request_beside_a_recall_of_pages_waits_for_no_turn(void **state)
{
    fake_play(12, dropping_body);
}

/* An open of a file with this number. Returns whether it may keep the pages. */
static bool keeps_pages(struct client *client, uint64_t ino, uint64_t change, uint32_t life)
{
    struct client_inode inode = {
        .ino = ino, .attr = {.ino = ino, .change = change}, .attr_life = life};
    struct client_file file = {.client = client, .inode = &inode};
    const bool same = client_pages_same(&file);
    client_pages_renewed(&file);
    return same;
}

/* K5 in known.c */
static void epochs_body(void)
{
    enum { FILES = 4 * CLIENT_STATES };
    struct client *client = fake_client(&options);
    for (uint32_t epoch = 0; epoch < 4; epoch++) {
        for (uint64_t ino = 1; ino <= FILES; ino++)
            CHECK(keeps_pages(client, ino, 1 + epoch / 2, 0) == epoch % 2);
    }
    CHECK(!keeps_pages(client, 1, 2, 1)); /* a cold start has lost that change, and it came again */
    CHECK(keeps_pages(client, 1, 2, 1));
}

/* H24 in held_open.c. A reader's open waits, and the right to pages goes meanwhile. */
static void no_right_body(void)
{
    struct client *client = fake_client(&options);
    const uint64_t ino = client_file_ino(create(client, "f"));
    struct client_cred cred = fake_cred;
    struct client_file *reader;
    uint64_t forgotten;
    client_on_forget(client, note_forgotten, &forgotten);
    cred.access = META_READS;
    for (uint32_t round = 0; round < 3; round++) {
        CHECK(client_open(client, &cred, ino, &reader) == 0);
        if (round == 2)
            CHECK(held_recall(reader->inode, &(struct wire_recall_req){.flags = RECALL_PAGES}) ==
                  0);
        client_file_use(reader, CLIENT_USE_READ);
        CHECK(client_pages_same(reader) == (round == 1));
        client_pages_renewed(reader);
    }
}

static void reader_without_the_right_keeps_no_pages(void **state)
{
    fake_play(12, no_right_body);
}

static void many_files_keep_their_pages_until_they_change(void **state)
{
    fake_play(12, epochs_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(late_answer_grants_no_lease),
        cmocka_unit_test(new_process_does_not_ask_for_what_it_has_given_up),
        cmocka_unit_test(lease_stays_until_old_pages_are_gone),
        cmocka_unit_test(attributes_go_with_the_lease),
        cmocka_unit_test(recall_of_pages_waits_for_no_write),
        cmocka_unit_test(request_beside_a_recall_of_pages_waits_for_no_turn),
        cmocka_unit_test(reader_without_the_right_keeps_no_pages),
        cmocka_unit_test(many_files_keep_their_pages_until_they_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
