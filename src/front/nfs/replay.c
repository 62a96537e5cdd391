/* SPDX-License-Identifier: MIT */
/* Replies that are kept for clients without sessions.
 *
 * A client that gets no reply sends its call again, perhaps on another connection. A second REMOVE
 * would fail. So a call is known by the client's address, the user, its xid and its first bytes. A
 * repetition waits for the first one, and gets its results.
 *
 * A second WRITE could undo a later one: the client goes on when it has either reply. Replies to
 * all writes would push out the others. So one is kept only if its repetition has come, or if it
 * took so long that a repetition may be on its way.
 *
 * No export admits a repetition. So all that an export looks at is part of the key, and the key is
 * a hash under a secret: nobody can make a call that has another call's key.
 *
 * Limits. KEPT_MAX replies of up to BYTES_MAX, for KEPT_NS, in this gateway alone. */
#include "base/mem.h"
#include "base/siphash.h"
#include "front/nfs/nfs_internal.h"

enum { KEPT_MAX = 16384, BYTES_MAX = 2048, HASHED_BYTES = 512 };
enum { IP_WORDS = 2, HEAD_WORDS = IP_WORDS + 9 }; /* what is hashed before the arguments */
#define KEPT_NS (300 * NS_PER_S)
#define SLOW_NS NS_PER_S

struct nfs_replays {
    struct siphash_key secret;
    struct htable table;
    struct list kept; /* the oldest first */
    uint32_t kept_count;
    struct waitq ended;
};

struct nfs_replay {
    struct htable_node node;
    struct list link;
    uint64_t begun_ns, ended_ns;
    bool is_repeated;
    void *results; /* NULL: it is being served */
    uint32_t bytes;
};

struct nfs_replays *replays_new(void)
{
    struct nfs_replays *replays = mem_zalloc(sizeof *replays);
    replays->secret = (struct siphash_key){{env_entropy_u64(), env_entropy_u64()}};
    htable_init(&replays->table);
    list_init(&replays->kept);
    waitq_init(&replays->ended);
    return replays;
}

static uint64_t key_of(struct nfs_call *call)
{
    const struct slice arguments = call_rest(call);
    const struct nfs_caller *caller = &call->caller;
    const uint32_t bytes = MIN(arguments.bytes, (uint32_t)HASHED_BYTES);
    uint64_t words[HEAD_WORDS + HASHED_BYTES / 8] = {[IP_WORDS] = call->head.xid,
                                                     call->head.program_number,
                                                     call->head.program_version,
                                                     call->head.procedure,
                                                     caller->uid,
                                                     caller->principal,
                                                     caller->proof,
                                                     caller->way.peer.port < NFS_PORT_OF_USERS,
                                                     arguments.bytes};
    static_assert(sizeof caller->way.peer.ip == IP_WORDS * sizeof *words, "the address is first");
    memcpy(words, caller->way.peer.ip, sizeof caller->way.peer.ip);
    if (bytes > 0)
        memcpy(words + HEAD_WORDS, arguments.data, bytes);
    return siphash(&call->gateway->replays->secret, words, HEAD_WORDS + (bytes + 7) / 8);
}

static void forget(struct nfs_replays *replays, struct nfs_replay *replay)
{
    replays->kept_count -= replay->results != NULL;
    htable_remove(&replays->table, &replay->node);
    list_remove(&replay->link);
    mem_free(replay->results);
    mem_free(replay);
}

static void forget_old(struct nfs_replays *replays)
{
    while (!list_empty(&replays->kept)) {
        struct nfs_replay *oldest = list_first(&replays->kept, struct nfs_replay, link);
        if (replays->kept_count < KEPT_MAX && env_now_ns() < oldest->ended_ns + KEPT_NS)
            return;
        forget(replays, oldest);
    }
}

struct nfs_replay *replay_begin(struct nfs_call *call)
{
    struct nfs_replays *replays = call->gateway->replays;
    const uint64_t key = key_of(call);
    struct htable_node *node;
    forget_old(replays);
    while ((node = htable_first(&replays->table, key))) {
        struct nfs_replay *first = container_of(node, struct nfs_replay, node);
        if (first->results) {
            call_put(call, encoded, &(struct encoded){slice_of(first->results, first->bytes)});
            return NULL;
        }
        first->is_repeated = true;
        (void)waitq_wait(&replays->ended, 0); /* no deadline */
    }
    struct nfs_replay *replay = mem_zalloc(sizeof *replay);
    replay->begun_ns = env_now_ns();
    list_init(&replay->link);
    htable_insert(&replays->table, &replay->node, key);
    return replay;
}

bool replay_is_likely(const struct nfs_replay *replay)
{
    return replay->is_repeated || env_now_ns() >= replay->begun_ns + SLOW_NS;
}

void replay_end(struct nfs_call *call, struct nfs_replay *replay, bool keep)
{
    struct nfs_replays *replays = call->gateway->replays;
    const struct slice results = call_since(call, call->body_at);
    waitq_wake_all(&replays->ended);
    if (!keep || results.bytes > BYTES_MAX) {
        forget(replays, replay);
        return;
    }
    replay->results = memcpy(mem_alloc(results.bytes + 1), results.data, results.bytes);
    replay->bytes = results.bytes;
    replay->ended_ns = env_now_ns();
    list_push_back(&replays->kept, &replay->link);
    replays->kept_count++;
}
