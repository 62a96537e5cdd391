/* SPDX-License-Identifier: MIT */
/* Who is at the other end of a connection (theory in rpc.c).
 *
 * What he may do, his key says (env/key.h). A key of a node may speak for all nodes and sessions. A
 * server that passes on what somebody else says (relay.c) says before with which role.
 *
 * All others have to prove their session, because its number is public: locks, fences and status
 * show it. The number is a hash of a secret, and HELLO brings the secret. So each server can check
 * it alone, also one that has never seen the session, and nobody can choose a number. A number has
 * only 63 bits, so the hash is made slow. To find the secret of any one among 10 000 sessions takes
 * some 2^59 blocks of SHA-256.
 *
 * The side that makes a connection says HELLO, as a node or as a client with a session. The other
 * end answers with its own identity. The connections of one caller are gathered in a session. A
 * newer one ends the older ones (I6), and requests to a client go over the newest. A connection
 * without a key that counts is not among them. Else who has lost his key could keep his locks.
 *
 * A *lane* is a connection from another reactor of a client. It reads file data in the name of the
 * session, and may do nothing else in that name. It is not among the session's connections: it ends
 * none, gets no recall, and does not keep the session alive. */
#include "base/log.h"
#include "net/lane.h"
#include "net/revoked.h"
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/key.h"
#include "format/wire_net.h"

enum { HELLO_REQUEST_ID = 0, SECRET_REPEATS = 4096 };

static const struct format_uuid unknown;

static bool is_known(const struct format_uuid *cluster)
{
    return memcmp(cluster, &unknown, sizeof unknown) != 0;
}

static bool is_foreign(const struct rpc *rpc, const struct format_uuid *cluster)
{
    const struct format_uuid *ours = &rpc->identity.cluster;
    return is_known(cluster) && is_known(ours) && memcmp(cluster, ours, sizeof *ours) != 0;
}

/* ---- sessions ------------------------------------------------------------------------------- */

uint64_t rpc_session_of(uint64_t secret)
{
    uint64_t *repeats = mem_alloc(SECRET_REPEATS * sizeof secret), session;
    uint8_t hash[KEY_PRINT_BYTES];
    for (uint32_t i = 0; i < SECRET_REPEATS; i++)
        repeats[i] = secret;
    key_hash(repeats, SECRET_REPEATS * sizeof secret, hash);
    mem_free(repeats);
    memcpy(&session, hash, sizeof session);
    return session | 1;
}

/* Is he who he says that he is? */
static bool is_proved(const struct rpc_conn *rconn, const struct wire_hello_req *hello)
{
    const bool has_node_key = rconn->caller.role == KEY_NODE;
    if (hello->node)
        return (has_node_key && !rconn->relayed) || PLANT(NET_WORD_IS_PROOF);
    if (has_node_key || (!hello->session && !hello->lane_of) || PLANT(NET_SESSION_UNPROVED))
        return true;
    return !(hello->session && hello->lane_of) &&
           (hello->session | hello->lane_of) == rpc_session_of(hello->secret);
}

static uint64_t session_hash(uint64_t id, uint64_t incarnation)
{
    return hash_u64(id ? id : incarnation);
}

struct rpc_session *rpc_session_find(const struct rpc *rpc, uint64_t id)
{
    struct htable_node *node = id ? htable_first(&rpc->sessions, session_hash(id, 0)) : NULL;
    for (; node; node = htable_next(node)) {
        struct rpc_session *session = container_of(node, struct rpc_session, node);
        if (session->id == id)
            return session;
    }
    return NULL;
}

static struct rpc_session *session_of(struct rpc *rpc, const struct wire_hello_req *hello)
{
    uint64_t hash = session_hash(hello->session, hello->incarnation);
    struct htable_node *node;
    for (node = htable_first(&rpc->sessions, hash); node; node = htable_next(node)) {
        struct rpc_session *session = container_of(node, struct rpc_session, node);
        if (session->id == hello->session && session->peer_node == hello->node &&
            session->peer_incarnation == hello->incarnation)
            return session;
    }
    struct rpc_session *session = mem_alloc(sizeof *session);
    *session = (struct rpc_session){
        .id = hello->session, .peer_node = hello->node, .peer_incarnation = hello->incarnation};
    list_init(&session->conns);
    htable_insert(&rpc->sessions, &session->node, hash);
    return session;
}

void rpc_session_leave(struct rpc_conn *rconn)
{
    struct rpc *rpc = rconn->rpc;
    struct rpc_session *session = rconn->session;
    list_remove(&rconn->session_link);
    if (!session || !list_empty(&session->conns))
        return;
    uint64_t id = session->id;
    htable_remove(&rpc->sessions, &session->node);
    mem_free(session);
    if (!id || rpc_session_find(rpc, id))
        return;
    rpc_trace_end(rpc, id);
    if (rpc->session_closed)
        rpc->session_closed(rpc->session_closed_context, id);
}

/* I6. False: a newer connection has replaced this one. */
static bool session_join(struct rpc_conn *rconn, const struct wire_hello_req *hello)
{
    if (!hello->node && !hello->session)
        return true; /* nobody in particular */
    struct rpc_session *session = session_of(rconn->rpc, hello);
    struct rpc_conn *other;
    rconn->session = session;
    rconn->number = hello->connection;
    list_for_each (other, &session->conns, session_link) {
        if (rconn->number && other->number > rconn->number)
            return false;
    }
    list_push_back(&session->conns, &rconn->session_link);
    return true;
}

static void drop_older(struct rpc_conn *rconn)
{
    struct rpc_conn *other, *after;
    if (!rconn->session)
        return;
    list_for_each_safe (other, after, &rconn->session->conns, session_link) {
        if (other->number && other->number < rconn->number)
            rpc_conn_drop(other, -ERR_CONN_LOST);
    }
}

struct rpc *rpc_new_lane(const struct format_uuid *cluster, uint64_t secret)
{
    struct rpc *rpc = rpc_new(&(struct rpc_identity){.cluster = *cluster, .secret = secret});
    rpc->lane_of = rpc->identity.session;
    rpc->identity.session = 0;
    return rpc;
}

/* ---- keys ----------------------------------------------------------------------------------- */

void rpc_set_gate(struct rpc *rpc, const struct rpc_gate *gate)
{
    rpc->gate = *gate;
}

int rpc_gate_admit(const struct rpc *rpc, const struct rpc_caller *caller, uint32_t type)
{
    const struct rpc_gate *gate = &rpc->gate;
    return gate->admit && !PLANT(NET_KEY_LIVES_ON) ? gate->admit(gate->context, caller, type) : 0;
}

struct rpc_caller rpc_caller_of(const struct conn *conn)
{
    const struct key_owner *owner = conn_owner(conn);
    return (struct rpc_caller){.role = owner->role, .key = owner->number};
}

bool rpc_gate_rejects(const struct rpc *rpc, const struct conn *conn)
{
    const struct rpc_caller owner = rpc_caller_of(conn);
    return htable_first(&rpc->revoked, owner.key) || rpc_gate_admit(rpc, &owner, RPC_HELLO) < 0;
}

/* Who speaks, and the server that passes it on, if one does. */
static int admit_conn(const struct rpc_conn *rconn)
{
    const struct rpc_caller owner = rpc_caller_of(rconn->conn);
    int result = rpc_gate_admit(rconn->rpc, &owner, RPC_HELLO);
    return result < 0 ? result : rpc_gate_admit(rconn->rpc, &rconn->caller, RPC_HELLO);
}

void rpc_review_keys(struct rpc *rpc)
{
    struct rpc_conn *rconn, *after;
    struct list gone; /* the callback for one closed connection may close others */
    list_init(&gone);
    list_for_each_safe (rconn, after, &rpc->conns, link) {
        if (rconn->peer ? !rpc_gate_rejects(rpc, rconn->conn)
                        : !rconn->greeted || admit_conn(rconn) == 0)
            continue;
        list_remove(&rconn->link);
        list_push_back(&gone, &rconn->link);
    }
    while (!list_empty(&gone))
        rpc_conn_drop(list_first(&gone, struct rpc_conn, link), -ERR_CONN_LOST);
    rpc_relay_review(rpc);
}

void rpc_hear_revoked(struct rpc *rpc, uint64_t key)
{
    if (htable_first(&rpc->revoked, key))
        return;
    htable_insert(&rpc->revoked, mem_alloc(sizeof(struct htable_node)), key);
    rpc_review_keys(rpc);
}

void rpc_set_renewer(struct rpc *rpc, const struct rpc_renewer *renewer)
{
    rpc->renewer = *renewer;
}

/* The tail of the answer to HELLO. A relayed connection does not show the caller's certificate. */
static struct slice renewal_give(const struct rpc_conn *rconn)
{
    const struct rpc_renewer *renewer = &rconn->rpc->renewer;
    if (!renewer->renew || rconn->relayed)
        return (struct slice){0};
    const char *certificate = renewer->renew(renewer->context, conn_owner(rconn->conn));
    if (!certificate)
        return (struct slice){0};
    rpc_tell_renewal(rconn);
    return slice_of(certificate, strlen(certificate) + 1);
}

/* Several servers may send one at once, so one that is of no use is no error. */
static void renewal_take(struct slice tail)
{
    const char *certificate = (const char *)tail.data;
    if (tail.bytes > 0 && certificate[tail.bytes - 1] == '\0' && net_renew_key(certificate) == 0)
        log_info("key", "effect=\"a server has renewed the certificate\"");
}

/* ---- HELLO ---------------------------------------------------------------------------------- */

void rpc_hello_send(struct rpc_conn *rconn)
{
    struct rpc *rpc = rconn->rpc;
    struct wire_hello_req hello = {
        .cluster = rpc->identity.cluster,
        .node = rpc->identity.node,
        .level = rpc->levels.program,
        .incarnation = rpc->identity.incarnation,
        .session = rpc->identity.session,
        .connection = ++rpc->connections,
        .lane_of = rpc->lane_of,
        .secret = rpc->identity.secret,
    };
    struct wire_header header = {.type = RPC_HELLO, .request_id = HELLO_REQUEST_ID};
    uint32_t head_bytes = rpc_encode(rpc, &header, &hello, sizeof hello, NULL, 0);
    conn_send(rconn->conn, rpc->scratch, head_bytes, (struct buf_slice){0});
    rconn->hello_ns = env_now_ns();
}

/* The answer to ours. */
static int take_answer(struct rpc_conn *rconn, const struct msg *msg)
{
    struct rpc *rpc = rconn->rpc;
    struct wire_hello_rep hello;
    struct slice tail;
    const int status = msg->header->status;
    if (status < 0 && status != -ERR_WRONG_VERSION)
        return status;
    int result = rpc_split_body(msg, &hello, sizeof hello, &tail);
    if (result < 0)
        return result;
    if (is_foreign(rpc, &hello.cluster)) /* another server has answered since we asked */
        return -ERR_WRONG_CLUSTER;
    rpc_hear_level(rpc, hello.cluster_level); /* it is a node: I3 in env/conn.c */
    if (status < 0 || hello.cluster_level < FORMAT_LEVEL_OLDEST) /* it, or we, are too new */
        return -ERR_WRONG_VERSION;
    if (!is_known(&rpc->identity.cluster))
        rpc->identity.cluster = hello.cluster;
    rconn->caller = rpc_caller_of(rconn->conn);
    rconn->peer_node = rconn->peer->peer_node = hello.node;
    rconn->peer_level = hello.level;
    rconn->peer_incarnation = hello.incarnation;
    rconn->round_ns = env_now_ns() - rconn->hello_ns;
    renewal_take(tail);
    return 0;
}

static int take_hello(struct rpc_conn *rconn, const struct msg *msg)
{
    struct rpc *rpc = rconn->rpc;
    struct wire_hello_req hello;
    struct slice tail;
    int result = rpc_split_body(msg, &hello, sizeof hello, &tail);
    if (result < 0)
        return result;
    if (!rconn->relayed)
        rconn->caller = rpc_caller_of(rconn->conn);
    if (!is_proved(rconn, &hello)) {
        rpc_tell(rconn, RPC_HELLO, -EPERM, NULL);
        return -EPERM;
    }
    rconn->peer_node = hello.node;
    rconn->peer_incarnation = hello.incarnation;
    rconn->peer_level = MAX(hello.level, (uint32_t)FORMAT_LEVEL_FIRST);
    rconn->session_id = hello.session;
    rconn->lane_of = hello.lane_of;
    if (!hello.node && rpc_door_full(rpc, rconn->caller.role))
        return -ERR_BUSY;
    if (rconn->peer_level < (hello.node ? rpc->levels.cluster : (uint32_t)FORMAT_LEVEL_OLDEST))
        rconn->refusal = -ERR_WRONG_VERSION; /* V5 in map/level.c */
    if (is_foreign(rpc, &hello.cluster))
        rconn->refusal = -ERR_WRONG_CLUSTER;
    int refused = admit_conn(rconn);
    if (refused < 0)
        rconn->refusal = refused;
    const bool has_key = !rconn->refusal && rconn->caller.role != KEY_STRANGER;
    if (has_key && !session_join(rconn, &hello))
        return -ERR_CONN_LOST;
    if (rconn->refusal)
        rpc_tell(rconn, RPC_HELLO, rconn->refusal, NULL);
    else if (has_key)
        rpc_door_proved(rconn);
    struct wire_hello_rep reply = {
        .cluster = rpc->identity.cluster,
        .node = rpc->identity.node,
        .level = (uint16_t)rpc->levels.program,
        .cluster_level = (uint16_t)rpc->levels.cluster,
        .incarnation = rpc->identity.incarnation,
    };
    const struct slice renewal = has_key ? renewal_give(rconn) : (struct slice){0};
    rpc_answer(rconn, msg->header, rconn->refusal, &reply, renewal, (struct buf_slice){0});
    drop_older(rconn); /* after the answer, since callbacks may send over this connection at once */
    return 0;
}

int rpc_hello_take(struct rpc_conn *rconn, const struct msg *msg)
{
    bool is_answer = msg->header->flags & WIRE_REPLY;
    if (rconn->greeted || msg->header->type != RPC_HELLO || is_answer != (rconn->peer != NULL))
        return -ERR_CORRUPT_WIRE; /* I4 */
    int result = is_answer ? take_answer(rconn, msg) : take_hello(rconn, msg);
    rconn->greeted = result == 0;
    return result;
}
