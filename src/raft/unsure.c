/* SPDX-License-Identifier: MIT */
#include "raft/raft_internal.h"

/* Members whose stored state may have rolled back.
 *
 * Problem. Raft is safe because two majorities share a member, and that member remembers. After
 * damage to its disk, a member may have forgotten terms, votes and entries. It is *unsure*. Its
 * vote could elect a second leader of a term, or one that lacks a committed entry. Its answers
 * could let a deposed leader commit. But if it only kept silent, a group in which most voters are
 * unsure would never have a leader again.
 *
 *     sure --the owner stores RAFT_VOTE_UNSURE--> unsure --the leader assures it--> sure
 *
 * Invariants.
 *  U1 An unsure member takes part as usual, but each of its replies carries a nonce. The nonce is
 *     new with each start.
 *  U2 A quorum is a majority without the unsure voters, or all voters (config.c). Either kind meets
 *     each earlier quorum in a member that remembers, if there still is one.
 *  U3 A leader that sees a new nonce forgets what the member has acknowledged.
 *  U4 The leader assures the member once it and all voters hold the log as it was then, and have
 *     answered a later round. So the member has its entries again, and no voter is in a later
 *     term. A majority would not do: the missing voter may be a candidate that holds a forgotten
 *     vote (Michael et al., "Recovering Shared Objects Without Stable Storage").
 *  U5 The stored vote stays RAFT_VOTE_UNSURE until then. After a restart the member is still
 *     unsure, and grants no vote in the stored term.
 *  U6 An unsure member never skips the pre-vote, which keeps it out of a term that it has led.
 *
 * Limits. An entry is lost if all who held it have forgotten it. A leader or candidate of an
 * older version ignores the nonce. */

static void become_sure(struct raft *raft, uint32_t leader)
{
    raft->unsure = 0;
    raft->vote = leader; /* this term's election is over */
    raft_persist_note(raft, RAFT_PERSIST_STATE);
}

bool raft_member_is_unsure(const struct raft *raft, uint32_t node)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].node == node)
            return raft->peers[i].unsure != 0;
    }
    return node == raft->options.node && raft->unsure != 0;
}

bool raft_unsure_hear(struct raft *raft, struct raft_peer *peer, const struct raft_message *reply)
{
    assert(raft->role == RAFT_LEADER);
    if (reply->unsure == peer->unsure)
        return true;
    if (reply->unsure == 0 && reply->round < peer->unsure_round)
        return false;
    peer->unsure = reply->unsure;
    if (peer->unsure != 0) {
        peer->match = 0; /* U3 */
        peer->unsure_round = raft->round + 1;
        peer->unsure_index = raft->log.last_index;
    }
    return true;
}

static bool all_voters_reached(const struct raft *raft, uint64_t index, uint64_t round)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct raft_peer *peer = &raft->peers[i];
        if (raft_config_is_voter(&raft->config, peer->node) &&
            (peer->match < index || peer->round < round))
            return false;
    }
    return true;
}

/* U4 */
void raft_unsure_review(struct raft *raft)
{
    assert(raft->role == RAFT_LEADER);
    if (raft->unsure != 0 && all_voters_reached(raft, raft->term_start_index, 0))
        become_sure(raft, raft->options.node);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct raft_peer *peer = &raft->peers[i];
        if (peer->unsure == 0 || peer->match < peer->unsure_index ||
            !all_voters_reached(raft, peer->unsure_index, peer->unsure_round))
            continue;
        struct raft_message message = raft_message_to(raft, RAFT_APPEND_REPLY, peer->node);
        message.assure = true; /* a follower of an older version ignores append replies */
        message.unsure = peer->unsure;
        raft_send_now(raft, &message);
    }
}

void raft_recv_assure(struct raft *raft, const struct raft_message *message)
{
    assert(message->term == raft->term);
    if (raft->unsure != 0 && message->unsure == raft->unsure && raft->role == RAFT_FOLLOWER)
        become_sure(raft, message->from);
}
