/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_MAP_INTERNAL_H
#define CFS_MAP_MAP_INTERNAL_H

#include "base/assert.h"
#include "format/map_command.h"
#include "format/rpc.h"
#include "map/map.h"

/* As map_lease_valid, asked from outside at a time of the node's clock (tests). */
bool map_lease_valid_at(const struct map_lease *lease, uint64_t now_ns);

/* The one table of time-outs of membership, but for MAP_LEASE_NS in map.h. */
#define MAP_BEAT_INTERVAL_NS   (300 * NS_PER_MS)
#define MAP_BEAT_TIMEOUT_NS    (500 * NS_PER_MS) /* of one heartbeat RPC */
#define MAP_LEASE_MARGIN_NS    (200 * NS_PER_MS)
#define MAP_HEARD_NS           (900 * NS_PER_MS) /* three beats without one: not heard */
#define MAP_DOUBT_PAUSE_NS     (10 * NS_PER_S)   /* between two doubts of a leader in itself */
#define MAP_ELECTION_MIN_NS    (600 * NS_PER_MS)
#define MAP_ELECTION_MAX_NS    (1200 * NS_PER_MS)
#define MAP_RAFT_BEAT_NS       (200 * NS_PER_MS)
#define MAP_GONE_STAGGER_NS    (50 * NS_PER_MS)
#define MAP_COLD_WAIT_NS       (5 * NS_PER_S) /* for further reports of a group's last members */
#define MAP_REPLACE_GRACE_NS   (30 * NS_PER_S)
#define MAP_BALANCE_WAIT_NS    (5 * NS_PER_S)     /* after a node came or went */
#define MAP_WEIGH_NS           (600 * NS_PER_S)   /* how old the sizes of groups may be */
#define MAP_FENCE_KEEP_NS      (30 * NS_PER_S)    /* live clients see fences before they go */
#define MAP_POLL_WAIT_NS       (1000 * NS_PER_MS) /* long poll */
#define MAP_POLL_SLACK_NS      (500 * NS_PER_MS)
#define MAP_ASK_BACKOFF_MIN_NS NS_PER_MS
#define MAP_ASK_BACKOFF_MAX_NS (50 * NS_PER_MS)

/* For bsearch: the rows of a map begin with their number, and are in its order. */
static_assert(offsetof(struct map_node, id) == 0 && offsetof(struct map_group, id) == 0 &&
                  offsetof(struct map_volume, id) == 0 && offsetof(struct map_key, number) == 0 &&
                  offsetof(struct map_fence, session) == 0,
              "map_by_id and map_by_number find it there");
static inline int map_by_id(const void *id, const void *row)
{
    uint32_t one = *(const uint32_t *)id, other = *(const uint32_t *)row;
    return (one > other) - (one < other);
}
static inline int map_by_number(const void *number, const void *row)
{
    uint64_t one = *(const uint64_t *)number, other = *(const uint64_t *)row;
    return (one > other) - (one < other);
}

/* ---- a map being made --------------------------------------------------------------------- */

/* A map that is being made and that nobody else sees yet. */
struct map_draft {
    struct map_view *view;
    struct map_header *header;
    struct map_node *nodes;
    struct map_group *groups;
    uint32_t *meta_slots;
    struct map_site *site;
    struct map_volume *volumes;
    struct map_key *keys;
    struct map_bucket *buckets;
    struct map_fence *fences;
};

/* How many rows of each kind a map has. */
struct map_size {
    uint32_t nodes;
    uint32_t groups;
    uint32_t volumes;
    uint32_t keys;
    uint32_t fences;
    uint32_t buckets;
};
struct map_size map_size_of(const struct map_header *header);
/* An empty map of that size: zeroed, counts set. */
void map_draft_new(struct map_draft *draft, struct map_size size);
void map_draft_copy(struct map_draft *draft, const struct map_view *view);
/* The same with room for so many fences, which the caller fills in. */
void map_draft_copy_but_fences(struct map_draft *draft, const struct map_view *view,
                               uint32_t fence_count);
/* Set version and crc; the view has one reference and is the caller's. */
struct map_view *map_draft_finish(struct map_draft *draft, uint64_t version);
/* The view of a draft that is complete, with what follows from its rows. */
struct map_view *map_draft_view(struct map_draft *draft);
/* Does the map have the checksum that its header says? */
bool map_draft_sound(const struct map_draft *draft);
/* Parts of a map from outside, by themselves; the group's members have to be in the view. */
bool map_header_valid(const struct map_header *header);
bool map_node_valid(const struct map_node *node);
bool map_fences_valid(const struct map_view *view);
bool map_redundancy_valid(const struct map_volume *volume);
bool map_tier_valid(const struct map_view *view, const struct map_volume *volume);
bool map_bucket_valid(const struct map_bucket_place *place);
bool map_group_valid(const struct map_view *view, const struct map_group *group);
void map_draft_drop(struct map_draft *draft);
struct map_node *map_draft_node(const struct map_draft *draft, uint32_t node);    /* or NULL */
struct map_group *map_draft_group(const struct map_draft *draft, uint32_t group); /* or NULL */

const void *map_view_bytes(const struct map_view *view);
struct map_member *map_group_member(struct map_group *group, uint32_t node); /* or NULL */
/* Has no member ever been in sync? */
bool map_group_never_active(const struct map_group *group);
/* The volume whose redundancy this one has: itself, or one above it. NULL: it is unknown. */
const struct map_volume *map_view_redundancy_from(const struct map_view *view, uint32_t volume);

/* ---- the map machine ----------------------------------------------------------------------- */

/* Apply one committed command (bytes from the Raft log: checked). view: NULL before the first map.
 * 0: *ret_view is the next map. -ERR_CAS_FAILED: it does not apply (any more), nothing changes.
 * -EINVAL: malformed. */
must_check int map_apply(const struct map_view *view, struct slice bytes,
                         struct map_view **ret_view);

/* Give a first map its settings, and as many nodes as it has room for. */
void machine_set_first(struct map_draft *draft, const struct map_header *settings,
                       const struct map_node *nodes);

/* Node ids as a command's tail. */
struct map_ids {
    const uint32_t *ids;
    uint32_t count;
};
bool map_ids_has(const struct map_ids *ids, uint32_t node);

/* The commands, one by one (machine_*.c). All: 0 changed, -ERR_CAS_FAILED, -EINVAL. */
must_check int machine_node_up(struct map_draft *draft, const struct map_command *command,
                               const struct map_ids *confirmed);
must_check int machine_node_down(struct map_draft *draft, const struct map_command *command,
                                 const struct map_ids *confirmed);
/* Is other up in the same process as node? True of node itself, if it is up. */
bool machine_dies_with(const struct map_node *node, const struct map_node *other);
must_check int machine_resolve(struct map_draft *draft, const struct map_ids *confirmed);
must_check int machine_elect(struct map_draft *draft, const struct map_command_elect *rows,
                             uint32_t count);
must_check int machine_group_change(struct map_draft *draft, const struct map_command *command);
must_check int machine_move(struct map_draft *draft, const struct map_command_move *rows,
                            uint32_t count);
must_check int machine_lead(struct map_draft *draft, const struct map_command_elect *rows,
                            uint32_t count);
must_check int machine_node_intent(struct map_draft *draft, const struct map_command *command);
must_check int machine_voters(struct map_draft *draft, const struct map_ids *ids,
                              uint32_t full_count);
/* These two make a map of another size, and so a draft of their own. */
/* All of a map but its nodes, into a draft with as much room or more. */
void machine_copy_but_nodes(struct map_draft *draft, const struct map_view *view);
/* Has it registered, but never started? Then it may register again. */
bool machine_node_awaited(const struct map_node *node);
/* Is known the first target of such a device, and wanted the same again? */
bool machine_may_come_again(const struct map_view *view, const struct map_node *known,
                            const struct map_node *wanted);
/* How many targets a device that joins may have. Each needs an id, and the port behind the one
 * before. Half of the ids are kept for later nodes and replacements. A further device gets one. */
uint32_t machine_slices_most(const struct map_view *view, const struct map_node *wanted);
bool machine_same_addresses(const struct map_node *one, const struct map_node *other);
/* Who has one of the addresses that wanted has? Or NULL. */
const struct map_node *machine_in_the_way(const struct map_view *view,
                                          const struct map_node *wanted);
/* May wanted take the place of the device whose first target is old (M12)? -EINVAL: it is another
 * host's, has other addresses, or is being removed. -EBUSY: it is up. -ERR_NO_QUORUM: a group waits
 * for it. -ERR_GIVEN_UP: only groups do that could be given up (M13), and accept_loss is false. */
must_check int machine_may_replace(const struct map_view *view, const struct map_node *old,
                                   const struct map_node *wanted, bool accept_loss);
must_check int machine_node_add(const struct map_view *view, const struct map_node *wanted,
                                const struct map_command *command, struct map_draft *ret_draft);
must_check int machine_node_forget(const struct map_view *view, uint32_t node,
                                   struct map_draft *ret_draft);
/* sessions: count of them, changed. -ERR_CAS_FAILED: the map has no room for more fences. */
must_check int machine_fence(const struct map_view *view, uint64_t *sessions, uint32_t count,
                             struct map_draft *ret_draft);
must_check int machine_fences_end(const struct map_view *view, uint64_t version,
                                  struct map_draft *ret_draft);
/* May a key be given out with this role, name and rights? */
bool machine_key_wanted(const struct map_key *key);
/* Is there a place for a new key of this role, if need be that of one that is forgotten? */
bool machine_key_has_room(const struct map_view *view, uint32_t role);
/* The number for the key for mounting after the newest one (0: none yet). 0: none is left. */
uint64_t machine_key_next(uint64_t newest, uint64_t entropy);
/* Give a key out, or take it back; its number counts. Errors likewise. */
must_check int machine_key_add(const struct map_view *view, const struct map_key *key,
                               bool in_order, struct map_draft *ret_draft);
must_check int machine_key_revoke(const struct map_view *view, const struct map_key *key,
                                  struct map_draft *ret_draft);
/* 0, or an error of map_client_add_bucket. */
must_check int machine_may_add_bucket(const struct map_view *view,
                                      const struct map_bucket_place *place);
must_check int machine_site_set(const struct map_view *view, const struct map_site *site,
                                struct map_draft *ret_draft);
/* The draft's site, or settings of its volumes, differ from the view's: note which volumes begin to
 * be sent. anew: all do, to another site than before. */
void machine_site_changed(const struct map_view *view, struct map_draft *draft, bool anew);
must_check int machine_bucket_add(const struct map_view *view, const struct map_bucket *bucket,
                                  struct map_draft *ret_draft);
must_check int machine_volume_add(const struct map_view *view, const struct map_volume *volume,
                                  struct map_draft *ret_draft);
must_check int machine_volume_set(const struct map_view *view, const struct map_volume *volume,
                                  enum map_volume_setting setting, struct map_draft *ret_draft);
/* Does the volume have what is wanted? Then a change would change nothing. */
bool machine_volume_has(const struct map_volume *known, const struct map_volume *wanted,
                        enum map_volume_setting setting);
/* Can the hosts keep the redundancy of wanted? 0, -EINVAL (there is none like that),
 * -ERR_NO_QUORUM, -ERR_GIVEN_UP (M13). */
must_check int machine_may_keep(const struct map_view *view, const struct map_volume *wanted);
must_check int machine_volumes_moved(struct map_draft *draft, uint64_t version);
must_check int machine_volume_remove(const struct map_view *view, const struct map_volume *volume,
                                     struct map_draft *ret_draft);
/* May that be done with the host of the node, or with this device of it alone? 0, -ENOENT, -EINVAL
 * (it is no further device). MAP_NODE_REMOVE: -EBUSY (it is up, and was not drained),
 * -ERR_NO_QUORUM (a group's only copy may be there). */
must_check int machine_may_change(const struct map_view *view, uint32_t node,
                                  enum map_node_intent intent, bool alone);
/* One copy more, up to what is wanted, if there are hosts for it. */
must_check int machine_copies(struct map_draft *draft, uint32_t copies);
/* May the cluster get so many copies? Errors as map_client_raise_copies. */
must_check int machine_may_raise(const struct map_view *view, uint32_t copies);
must_check int machine_copies_raise(struct map_draft *draft, uint32_t copies);
/* level.c. Errors of the first as map_client_finalize. */
must_check int machine_may_finalize(const struct map_view *view, uint32_t level);
must_check int machine_finalize(struct map_draft *draft, uint32_t level);
/* Does any group name the node? */
bool machine_is_named(const struct map_view *view, uint32_t node);
/* Fill groups and slots of a first map whose header and nodes are set. */
void machine_place_all(struct map_draft *draft, uint32_t meta_groups, uint32_t data_groups);
/* The same for the groups of a new class, which the header has. */
void machine_place_class(struct map_draft *draft, uint32_t copies);
/* Which nodes can become primary. It is computed once for a command, which may be about thousands
 * of groups. */
struct machine_heirs {
    bool sure[MAP_NODES_MAX + 1]; /* by node: up and known to be alive with its memory */
    uint32_t leads[MAP_GROUP_DATA + 1][MAP_NODES_MAX + 1]; /* groups of each kind, by node */
};
/* As of the draft. Freed by the caller (mem_free). */
struct machine_heirs *machine_heirs_new(const struct map_draft *draft,
                                        const struct map_ids *confirmed);
/* Of the sure in-sync members, the one that is primary of the fewest groups of this kind; 0: none.
 * but: a node that must not be chosen. */
uint32_t machine_choose_primary(const struct machine_heirs *heirs, const struct map_group *group,
                                uint32_t but);
/* primary: 0 for none. */
void machine_set_primary(struct machine_heirs *heirs, struct map_group *group, uint32_t primary);

#endif
