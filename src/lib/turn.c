/* SPDX-License-Identifier: MIT */
/* Calls in parts that stay whole.
 *
 * Problem. A large read or write reaches the reactor part by part (io.c). On a local file system no
 * other thread moves the descriptor's position in between, and none appends.
 *
 * Way. Each descriptor has a *turn* for its position. All descriptors that append to one file share
 * another one. A part waits for those that it needs, and its call keeps them for the next part.
 *
 * Invariants.
 * T1. The turn at the position comes before that at the end.
 * T2. A call keeps a turn for KEPT_NS after a part. Its thread may be in a signal handler that
 *     waits for the same turn. Other clients wait as long (H29 in client/held_recall.c).
 * T3. Timeouts do not add up. A wait counts as one for servers, from the last part that had an
 *     answer. So a call may wait for longer than io_timeout behind one that gets on.
 *
 * Limits. Writes at an offset and truncations take no turn. */
#include "lib/turn.h"

#include <fcntl.h>

#include "base/hash.h"
#include "base/mem.h"
#include "lib/lib_internal.h"

#define KEPT_NS (5 * NS_PER_S)

/* Of a file that is open with O_APPEND. */
struct lib_end {
    struct htable_node node; /* in cfs.ends, by the inode */
    uint32_t files;
    struct lib_turn turn;
};

static void turn_init(struct lib_turn *turn)
{
    *turn = (struct lib_turn){0};
    fiber_mutex_init(&turn->queue);
    waitq_init(&turn->wait);
}

void lib_turns_open(struct cfs *fs, struct lib_file *file)
{
    turn_init(&file->turn);
    if (!(file->flags & O_APPEND))
        return;
    const uint64_t hash = hash_u64(client_file_ino(file->file)); /* a bijection */
    struct htable_node *node = htable_first(&fs->ends, hash);
    file->end = node ? container_of(node, struct lib_end, node) : mem_zalloc(sizeof *file->end);
    if (file->end->files++ > 0)
        return;
    turn_init(&file->end->turn);
    htable_insert(&fs->ends, &file->end->node, hash);
}

void lib_turns_close(struct cfs *fs, struct lib_file *file)
{
    if (!file->end || --file->end->files > 0)
        return;
    htable_remove(&fs->ends, &file->end->node);
    mem_free(file->end);
}

static void turn_interrupt(struct lib_turn *turn, int fd)
{
    if (turn->keeper_fd != fd)
        return;
    turn->keeper = NULL;
    waitq_wake_all(&turn->wait);
}

void lib_turns_interrupt(struct lib_file *file)
{
    file->is_ending = true;
    turn_interrupt(&file->turn, file->fd);
    if (file->end)
        turn_interrupt(&file->end->turn, file->fd);
}

/* Returns when the turn has last moved. */
static may_yield uint64_t turn_take(struct lib_turn *turn, const struct lib_call *call)
{
    if (!turn->keeper || turn->keeper != call->whole) {
        fiber_mutex_lock(&turn->queue);
        while (turn->busy || (turn->keeper && env_now_ns() < turn->moved_ns + KEPT_NS)) /* T2 */
            (void)waitq_wait(&turn->wait, turn->busy ? 0 : turn->moved_ns + KEPT_NS);
        fiber_mutex_unlock(&turn->queue);
        turn->moved_ns = turn->keeper ? env_now_ns() : turn->moved_ns; /* no server was late */
    }
    turn->keeper = NULL;
    turn->busy = true;
    return turn->moved_ns;
}

void lib_turns_take(struct lib_turns *turns, struct lib_file *file, const struct lib_call *call,
                    uint32_t needs)
{
    uint64_t since_ns = env_now_ns();
    turns->position = needs & LIB_TURN_POSITION ? &file->turn : NULL;
    turns->end = (needs & LIB_TURN_END) && file->end ? &file->end->turn : NULL;
    struct lib_turn *const both[] = {turns->position, turns->end}; /* T1 */
    for (uint32_t i = 0; i < ARRAY_COUNT(both); i++) {
        const uint64_t moved_ns = both[i] ? turn_take(both[i], call) : 0;
        since_ns = MAX(since_ns, moved_ns);
    }
    turns->has_waited = env_now_ns() > since_ns;
    if (!turns->has_waited)
        return;
    client_verb_begin(&turns->verb, call->fs->client);
    if (client_patience_now() == &turns->verb.patience && turns->verb.patience.until_ns != 0)
        turns->verb.patience.until_ns -= env_now_ns() - since_ns; /* T3 */
}

void lib_turns_give(struct lib_turns *turns, const struct lib_file *file,
                    const struct lib_call *call, int64_t result)
{
    const bool goes_on =
        (call->flags & LIB_MORE) && result == (int64_t)call->bytes && !file->is_ending;
    struct lib_turn *const both[] = {turns->position, turns->end};
    if (turns->has_waited)
        client_verb_end(&turns->verb);
    for (uint32_t i = 0; i < ARRAY_COUNT(both); i++) {
        struct lib_turn *turn = both[i];
        if (!turn)
            continue;
        turn->busy = false;
        turn->keeper = goes_on ? call->whole : NULL;
        turn->keeper_fd = file->fd;
        turn->moved_ns = result == -EIO ? turn->moved_ns : env_now_ns();
        waitq_wake_all(&turn->wait);
    }
}
