/* SPDX-License-Identifier: MIT */
#include "map/unsure.h"

#include "base/errors.h"
#include "base/log.h"
#include "map/server_internal.h"

struct slice server_state_key(void)
{
    static const uint8_t key[] = {0, 0, 0, STORE_GROUP_LOCAL, SERVER_STORE_TABLE, 1};
    return slice_of(key, sizeof key);
}

int server_state_get(struct store *store, struct disk_raft_state *ret_state)
{
    struct disk_raft_state state = {0};
    int bytes = store_get(store, server_state_key(), &state, sizeof state);
    if (bytes != -ENOENT && bytes != sizeof state)
        return bytes == -EIO ? -EIO : -ERR_CORRUPT_DISK;
    *ret_state = state;
    return 0;
}

static void commit_vote(struct store *store, uint64_t term, uint32_t vote)
{
    const struct disk_raft_state state = {.term = term, .vote = vote};
    struct store_batch batch;
    store_batch_init(&batch);
    store_batch_put(&batch, server_state_key(), slice_of(&state, sizeof state));
    (void)store_commit(store, &batch); /* durable before Raft's next write */
    store_batch_fini(&batch);
}

/* A store without Raft state gets the mark, too: the damage may have taken all of that state. */
int map_unsure_mark(struct store *store)
{
    struct disk_raft_state state;
    int result = server_state_get(store, &state);
    if (result == 0)
        commit_vote(store, state.term, RAFT_VOTE_UNSURE);
    return result;
}

int map_unsure_accept(struct store *store)
{
    struct disk_raft_state state;
    int result = server_state_get(store, &state);
    if (result < 0)
        return result;
    const uint32_t node = store_identity(store)->node;
    log_warn("map-loss-accepted",
             "node=%u was_unsure=%d effect=\"its vote counts, whatever it has forgotten\" "
             "fix=\"remove the lost servers, and take --accept-map-loss away again\"",
             node, state.vote == RAFT_VOTE_UNSURE);
    if (state.vote == RAFT_VOTE_UNSURE)
        commit_vote(store, state.term, node); /* no other node gets its vote in that term */
    return 0;
}
