/* SPDX-License-Identifier: MIT */
#include "format/rpc.h"

#include "format/wire_backup.h"
#include "format/wire_cell.h"
#include "format/wire_data.h"
#include "format/wire_fabric.h"
#include "format/wire_files.h"
#include "format/wire_group.h"
#include "format/wire_hold.h"
#include "format/wire_level.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "format/wire_meta.h"
#include "format/wire_quota.h"
#include "format/wire_site.h"
#include "format/wire_snapshot.h"
#include "format/wire_tier.h"
#include "format/wire_top.h"
#include "format/wire_trace.h"
#include "format/wire_txn.h"
#include "format/wire_net.h"

#define X(NAME, name, number, mode)                                                                \
    static_assert(sizeof(struct wire_##name##_req) <= WIRE_FIXED_MAX &&                            \
                      sizeof(struct wire_##name##_rep) <= WIRE_FIXED_MAX &&                        \
                      (number) <= RPC_TYPE_MAX,                                                    \
                  #name " fits the limits of a message");
#include "format/rpc_table.h"
#undef X

/* Who may send a type. Nodes among themselves: Raft, heartbeats, replication in a group,
 * transactions across groups, and what servers ask of clients. */
#define IS_OF_NODES(number)                                                                        \
    ((number) == RPC_RAFT || (number) == RPC_NODE_BEAT || (number) == RPC_GROUP_CHANGE ||          \
     (number) == RPC_MOUNT_FENCE || ((number) >= RPC_PREPARE && (number) <= RPC_OBJ_FETCH) ||      \
     (number) == RPC_OBJ_TRUNCATE || (number) == RPC_RELOCATE || (number) == RPC_VOLUMES_MOVED ||  \
     (number) == RPC_WALK_STEP || (number) == RPC_CLONE || (number) == RPC_RECALL ||               \
     (number) == RPC_LOCK_CALL || (number) == RPC_FEED_CLAIM || (number) == RPC_FEED_STEP ||       \
     (number) == RPC_FEED_WAIT || (number) == RPC_SHARD_JOIN || (number) == RPC_ANCESTOR ||        \
     (number) == RPC_REMOVED || ((number) >= RPC_TXN_LOCK && (number) <= RPC_BACKUP_PART))
#define IS_OF_ADMINS(number)                                                                       \
    ((number) == RPC_NODE_CHANGE || (number) == RPC_NODE_INVITE || (number) == RPC_GROUP_SKIP ||   \
     (number) == RPC_KEY_ADD || (number) == RPC_KEY_REVOKE || (number) == RPC_VOLUME_ADD ||        \
     (number) == RPC_VOLUME_REMOVE || (number) == RPC_VOLUME_SET || (number) == RPC_VOLUME ||      \
     (number) == RPC_SNAPSHOT || (number) == RPC_SCHEDULE || (number) == RPC_LIMIT ||              \
     (number) == RPC_TOP || (number) == RPC_COPIES_RAISE || (number) == RPC_JOB_ORDER ||           \
     (number) == RPC_FINALIZE || (number) == RPC_TRACE || (number) == RPC_FEED_LIST ||             \
     (number) == RPC_FEED_GET || ((number) >= RPC_BUCKET_ADD && (number) <= RPC_SITE_SET))
#define IS_OF_ALL(number)                                                                          \
    ((number) == RPC_HELLO || (number) == RPC_NODE_ADD || (number) == RPC_SITE_JOIN)
#define ROLE(number)                                                                               \
    (IS_OF_NODES(number)    ? KEY_NODE                                                             \
     : IS_OF_ADMINS(number) ? KEY_ADMIN                                                            \
     : IS_OF_ALL(number)    ? KEY_STRANGER                                                         \
                            : KEY_MOUNT)

/* PINNER, and all with struct wire_meta_req or struct wire_obj_req but those of nodes alone. */
#define IS_IN_SESSION(number)                                                                      \
    (((number) >= 40 && (number) <= 74) || ((number) >= RPC_TRASH && (number) <= RPC_CLONE) ||     \
     ((number) >= 100 && (number) <= RPC_FEED_SUM) ||                                              \
     ((number) >= RPC_DELEGATE && (number) != RPC_WALK_STEP && (number) != RPC_ANCESTOR &&         \
      (number) != RPC_ANNOUNCE && (number) != RPC_REMOVED))
FORMAT_OFFSET(struct wire_meta_req, session, RPC_SESSION_AT);
FORMAT_OFFSET(struct wire_obj_req, session, RPC_SESSION_AT);
FORMAT_OFFSET(struct wire_pinner_req, session, RPC_SESSION_AT);

/* A cluster may be made to send this readable, so nothing else may be in it. */
#define IS_FILE_DATA(number)                                                                       \
    ((number) == RPC_PREPARE || (number) == RPC_INSTALL || (number) == RPC_OBJ_FETCH ||            \
     (number) == RPC_OBJ_READ || (number) == RPC_OBJ_WRITE || (number) == RPC_CELL_PUT ||          \
     (number) == RPC_CELL_GET || (number) == RPC_CELL_READ || (number) == RPC_HOLD_GET ||          \
     (number) == RPC_JOB)

static const struct rpc_row rows[RPC_TYPE_MAX + 1] = {
#define X(NAME, name, number, mode)                                                                \
    [number] = {#name,                                                                             \
                RPC_MODE_##mode,                                                                   \
                ROLE(number),                                                                      \
                IS_IN_SESSION(number),                                                             \
                IS_FILE_DATA(number),                                                              \
                sizeof(struct wire_##name##_req),                                                  \
                sizeof(struct wire_##name##_rep)},
#include "format/rpc_table.h"
#undef X
};

const struct rpc_row *rpc_row(uint32_t type)
{
    static const struct rpc_row none = {0};
    return type <= RPC_TYPE_MAX ? &rows[type] : &none;
}

/* A lock leaves the file as it is. */
static const bool changes[RPC_TYPE_MAX + 1] = {
#define VERB_READ   false
#define VERB_CHANGE true
#define META_VERB(NAME, name, number, does, flags)                                                 \
    [number] = (VERB_##does && (number) != RPC_LOCK) || (number) == RPC_SNAPSHOT ||                \
               (number) == RPC_SCHEDULE || (number) == RPC_LIMIT,
#include "format/verb_table.h"
#undef META_VERB
#undef VERB_CHANGE
#undef VERB_READ
    [RPC_OBJ_WRITE] = true, [RPC_OBJ_TRUNCATE] = true, [RPC_OBJ_PUNCH] = true,
    [RPC_OBJ_COPY] = true,  [RPC_OBJ_ALLOCATE] = true,
};

bool rpc_changes(uint32_t type)
{
    return type <= RPC_TYPE_MAX && changes[type];
}

bool wire_body_take(struct reader *reader, void *ret_body, uint32_t known_bytes)
{
    struct reader ahead = *reader;
    struct wire_body body;
    reader_copy(&ahead, &body, sizeof body);
    reader->failed |= body.fixed_bytes < sizeof body;
    const void *sent = reader_take(reader, body.fixed_bytes);
    if (!sent)
        return false;
    const uint32_t common = MIN((uint32_t)body.fixed_bytes, known_bytes);
    memcpy(ret_body, sent, common);
    memset((uint8_t *)ret_body + common, 0, known_bytes - common);
    return true;
}
