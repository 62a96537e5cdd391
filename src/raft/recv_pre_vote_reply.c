/* SPDX-License-Identifier: MIT */
#include "raft/raft_internal.h"

/* A yes is for term + 1. A no from a later term has already made us a follower in that term
 * (raft.c). Any other no is ignored. */
void raft_recv_pre_vote_reply(struct raft *raft, const struct raft_message *message)
{
    struct raft_peer *peer = raft_peer_find(raft, message->from);
    if (raft->role != RAFT_PRE_CANDIDATE || !peer || message->reject ||
        message->term != raft->term + 1)
        return;
    peer->granted = true;
    peer->unsure = message->unsure;
    raft_election_count(raft);
}
