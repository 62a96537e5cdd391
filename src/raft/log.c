/* SPDX-License-Identifier: MIT */
#include "raft/raft_internal.h"

#include "base/mem.h"

/* The log in memory: an array of slots, the oldest first. It grows as needed (R8 in raft.c), and
 * shrinks with the next snapshot. */

enum { SLOTS_LEAST = 256 };

static uint64_t entry_count(const struct raft_log *log)
{
    assert(log->last_index >= log->snapshot_index);
    return log->last_index - log->snapshot_index;
}

/* Make room for twice the present entries. */
static void resize(struct raft_log *log)
{
    log->slot_count = MAX(2 * entry_count(log), (uint64_t)SLOTS_LEAST);
    log->slots = mem_realloc(log->slots, log->slot_count * sizeof log->slots[0]);
}

void raft_log_reset(struct raft_log *log, uint64_t index, uint64_t term)
{
    assert((index == 0) == (term == 0));
    raft_log_truncate(log, log->snapshot_index);
    mem_free(log->slots);
    *log = (struct raft_log){.snapshot_index = index, .snapshot_term = term, .last_index = index};
}

bool raft_log_has(const struct raft_log *log, uint64_t index)
{
    return index > log->snapshot_index && index <= log->last_index;
}

struct raft_slot *raft_log_slot(struct raft_log *log, uint64_t index)
{
    assert(raft_log_has(log, index));
    return &log->slots[index - log->snapshot_index - 1];
}

const struct raft_slot *raft_log_slot_peek(const struct raft_log *log, uint64_t index)
{
    assert(raft_log_has(log, index));
    return &log->slots[index - log->snapshot_index - 1];
}

uint64_t raft_log_term(const struct raft_log *log, uint64_t index)
{
    if (index == log->snapshot_index)
        return log->snapshot_term;
    return raft_log_slot_peek(log, index)->term;
}

uint64_t raft_log_last_term(const struct raft_log *log)
{
    return raft_log_term(log, log->last_index);
}

void raft_log_append(struct raft_log *log, uint64_t term, uint32_t type, struct slice data,
                     uint64_t persist_seq)
{
    assert(term >= raft_log_last_term(log) && data.bytes <= RAFT_ENTRY_BYTES_MAX);
    if (entry_count(log) == log->slot_count)
        resize(log);
    log->last_index++;
    *raft_log_slot(log, log->last_index) = (struct raft_slot){
        .term = term,
        .persist_seq = persist_seq,
        .type = type,
        .bytes = data.bytes,
        .data = data.bytes > 0 ? memcpy(mem_alloc(data.bytes), data.data, data.bytes) : NULL,
    };
}

void raft_log_truncate(struct raft_log *log, uint64_t last_kept)
{
    assert(last_kept >= log->snapshot_index && last_kept <= log->last_index);
    for (; log->last_index > last_kept; log->last_index--)
        mem_free(raft_log_slot(log, log->last_index)->data);
}

void raft_log_trim(struct raft_log *log, uint64_t index)
{
    assert(raft_log_has(log, index));
    const uint64_t dropped = index - log->snapshot_index;
    log->snapshot_term = raft_log_term(log, index);
    log->snapshot_index = index;
    for (uint64_t i = 0; i < dropped; i++)
        mem_free(log->slots[i].data);
    memmove(log->slots, log->slots + dropped, entry_count(log) * sizeof log->slots[0]);
    resize(log);
}
