/* SPDX-License-Identifier: MIT */
/* Goal: a node is sure only while the kernel can have no other owner of it (U1 to U5 in sure.c).
 * Method: answers and FORGETs in orders that a real kernel seldom shows. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/mem.h"
#include "client/client_test_util.h"
#include "front/fuse/keep.h"

static struct fuse_front front;
static const struct wire_attr dir = {.ino = 70, .mode = S_IFDIR | 01777};
static const struct wire_attr his = {.ino = 71, .mode = S_IFREG | 0644, .uid = 1001};
static const struct wire_attr given = {.ino = 71, .mode = S_IFREG | 0644, .uid = 1002};

static void start(void)
{
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options mount = {.mountpoint = "/mnt", .idmap = true};
    memset(&front, 0, sizeof front);
    CHECK(fuse_keep_open(&fds, &mount.keep) == 0);
    fuse_front_init(&front, fake_client(&(struct client_options){0}), &mount);
}

static void next_daemon(void)
{
    htable_fini(&front.sures.by_node);
    mem_free(front.sures.names);
    fuse_sures_init(&front);
}

static struct fuse_request request_of(uint32_t opcode, uint32_t thread)
{
    return (struct fuse_request){.front = &front,
                                 .head = {.opcode = opcode, .uid = FUSE_ID_UNKNOWN, .pid = thread},
                                 .node = dir.ino};
}

static void tell(uint32_t opcode, const struct wire_attr *attr)
{
    const struct fuse_request request = request_of(opcode, 1);
    fuse_sure_told(&request, attr->ino, attr, opcode == FUSE_LOOKUP);
}

static bool is_sure(const struct wire_attr *attr)
{
    const struct fuse_request request = request_of(FUSE_SETATTR, 1);
    return fuse_is_sure(&request, attr->ino, attr);
}

static void counts_body(void)
{
    start();
    tell(FUSE_LOOKUP, &his);
    CHECK(is_sure(&his) && !is_sure(&given));
    tell(FUSE_LOOKUP, &his);
    fuse_sure_forget(&front, his.ino, 1); /* it has crossed the second answer */
    next_daemon();
    CHECK(is_sure(&his));
    tell(FUSE_LOOKUP, &given);
    tell(FUSE_GETATTR, &given);
    CHECK(!is_sure(&his) && !is_sure(&given));
    fuse_sure_forget(&front, his.ino, 2);
    tell(FUSE_LOOKUP, &given);
    CHECK(is_sure(&given));

    fuse_sure_forget(&front, his.ino, 1);
    front.options.keep->memory->sures_overflow = true;
    next_daemon();
    CHECK(fuse_sure_wants_visit(&front, &his));
    tell(FUSE_LOOKUP, &his);
    CHECK(!is_sure(&his));
}

static void answered_body(void)
{
    struct fuse_request late = request_of(FUSE_SETATTR, 1);
    late.replied = true;
    start();
    tell(FUSE_LOOKUP, &his);
    fuse_sure_told(&late, given.ino, &given, 0);
    CHECK(!is_sure(&given));
    tell(FUSE_SETATTR, &given);
    CHECK(is_sure(&given) && !fuse_is_sure(&late, given.ino, &given));
}

static void names_body(void)
{
    const struct client_place place = {dir.ino, slice_of("name", 4)};
    const struct fuse_request own = request_of(FUSE_UNLINK, 1), other = request_of(FUSE_UNLINK, 2);
    struct fuse_request lookup = request_of(FUSE_LOOKUP, 1);
    lookup.looked_up = fuse_hash_place(&place);
    start();
    tell(FUSE_LOOKUP, &dir);
    fuse_sure_told(&lookup, his.ino, &his, 1);
    CHECK(fuse_is_sure_of_name(&own, &place, &dir, &his));
    CHECK(!fuse_is_sure_of_name(&other, &place, &dir, &his));
    fuse_sure_name_leads(&front, &place, his.ino + 1);
    CHECK(!fuse_is_sure_of_name(&own, &place, &dir, &his));

    fuse_sure_told(&lookup, given.ino, &given, 1);
    tell(FUSE_SETATTR, &given); /* the kernel has judged the removal before it took that lock */
    CHECK(!fuse_is_sure_of_name(&own, &place, &dir, &given));
    fuse_sure_told(&lookup, given.ino, &given, 1);
    CHECK(fuse_is_sure_of_name(&own, &place, &dir, &given));

    tell(FUSE_GETATTR, &(struct wire_attr){.ino = dir.ino, .mode = S_IFDIR | 0777});
    tell(FUSE_GETATTR, &dir);
    CHECK(!fuse_is_sure_of_name(&own, &place, &dir, &given));
}

static void test_counts(void **state)
{
    fake_play(1, counts_body);
}

static void test_answered(void **state)
{
    fake_play(1, answered_body);
}

static void test_names(void **state)
{
    fake_play(1, names_body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_counts),
                                       cmocka_unit_test(test_answered),
                                       cmocka_unit_test(test_names)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
