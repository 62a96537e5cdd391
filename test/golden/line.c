/* SPDX-License-Identifier: MIT */
/* All requests and answers between two sites, from the join on. Site B has joined, so B calls.
 *
 *     1. B makes small files while the line is cut. They travel in turn 1 of the next attempt.
 *     2. A makes a large file, and a file that is a hole. B reads them.
 *     3. B changes the first piece of the large file. A reads that piece.
 *     4. A renames a file. Then A pauses, and makes a file. B asks what it lacks.
 *
 * The product's decoders must find this story in the messages, for the maker and for the check.
 * The check also sends the turn of step 1 to a running site, which must merge it. */
#include <stdlib.h>
#include <sys/stat.h>

#include "../sim/pair.h"
#include "base/mem.h"
#include "golden.h"
#include "map/admin.h"
#include "site/heard.h"

enum { A, B, SITES };
enum { OWNER = 1234, NOISE_BYTES = 300, HOLE_BYTES = 500000 };
enum { LARGE_PIECES = 3, LARGE_BYTES = 2 * SITE_PIECE_BYTES + NOISE_BYTES };
#define MTIME_NS 1234567890123456789
#define CUT_NS   (70 * NS_PER_S) /* an attempt does not last so long in silence */

#define SMALL_TEXT "small bytes"
#define LATE_TEXT  "late"

/* Letters, zeroes and noise: each piece gets another kind of frame. Valid until the next call. */
static struct slice large(uint32_t version)
{
    static uint8_t bytes[LARGE_BYTES];
    uint32_t state = 1;
    memcpy(bytes, tree_letters(SITE_PIECE_BYTES, version).data, SITE_PIECE_BYTES);
    for (uint32_t i = LARGE_BYTES - NOISE_BYTES; i < LARGE_BYTES; i++) {
        state = state * 1664525 + 1013904223;
        bytes[i] = (uint8_t)(state >> 24);
    }
    return slice_of(bytes, sizeof bytes);
}

/* ---- decoding ---- */

/* Some offer must have each of these names, with these values. */
static const struct name {
    const char *name;
    const char *data; /* that the offer carries, or NULL */
    uint64_t size;
    uint32_t mode;
    uint32_t site; /* that offers it */
    bool is_gone;
} names[] = {
    {"dir", NULL, 1, S_IFDIR | 0750, B, false},
    {"small", SMALL_TEXT, sizeof SMALL_TEXT - 1, S_IFREG | 0644, B, false},
    {"symlink", "dir/small", 9, S_IFLNK | 0777, B, false},
    {"large", NULL, LARGE_BYTES, S_IFREG | 0644, A, false},
    {"hole", NULL, HOLE_BYTES, S_IFREG | 0644, A, false},
    {"large", NULL, LARGE_BYTES, S_IFREG | 0644, A, true},
    {"renamed", NULL, LARGE_BYTES, S_IFREG | 0644, A, false},
};
enum { NAME_DIR, NAME_SMALL, NAME_LARGE = 3, NAME_HOLE };

/* What the messages have told so far. */
struct story {
    struct squeezer *squeezer;
    uint64_t inos[ARRAY_COUNT(names)]; /* 0: no offer has had the name */
    struct wire_site_read_req read;    /* the last one */
    struct message first_offers;       /* the turn of step 1 */
    uint32_t offer_count;              /* of the last turn */
    uint32_t joins, wants, done, pauses, waits, news, versions, holes, lags;
    uint8_t room[SITE_WINDOW_BYTES];
};

static bool is_answer(const struct message *message)
{
    return message->header.flags & WIRE_REPLY;
}

static bool offers_name(const struct offer *offer, const struct name *name, uint64_t dir)
{
    const struct offer_link *link = offer_link(offer, dir, text(name->name));
    return link->mark != 0 && !(link->flags & FEED_PRESENT) == name->is_gone &&
           offer->head.mode == name->mode && offer->head.size == name->size &&
           (!name->data ||
            ((offer->head.state & FEED_CARRIED) && slice_equal(offer->data, text(name->data))));
}

static void hear_offer(struct run *run, struct story *story, const struct offer *offer,
                       uint32_t site)
{
    const struct slice value = text("value");
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++) {
        const uint64_t dir = i == NAME_SMALL ? offer->head.parent : CFS_ROOT_INO;
        if (names[i].site != site || !offers_name(offer, &names[i], dir))
            continue;
        story->inos[i] = offer->head.ino;
        if (i != NAME_SMALL)
            continue;
        EXPECT(offer->head.uid == OWNER && offer->head.mtime.ns == MTIME_NS);
        EXPECT(offer_has_xattr(offer->xattrs, text("user.golden"), &value));
    }
}

static void hear_turn(struct run *run, struct story *story, const struct message *message)
{
    struct wire_site_turn head;
    struct heard_turn turn;
    struct ino_set wants = {0};
    memcpy(&head, message->fixed, sizeof head);
    CHECK(heard_turn(story->squeezer, &head, message->payload, &turn, &wants));
    EXPECT(head.rest < SITE_RESTS && wants.count == head.want_count);
    EXPECT(head.verdict_count == 0 || head.verdict_count == story->offer_count);
    for (uint32_t i = 0; i < turn.offers.count; i++)
        hear_offer(run, story, &turn.offers.all[i], is_answer(message) ? A : B);
    for (uint32_t i = 0; i < turn.verdicts.bytes && !run->failed; i++)
        story->done += (((const uint8_t *)turn.verdicts.data)[i] & SITE_DONE) != 0;
    for (uint32_t i = 0; i < wants.count; i++)
        story->wants += wants.all[i] == story->inos[NAME_LARGE];
    if (story->inos[NAME_SMALL] != 0 && story->first_offers.payload.bytes == 0) {
        EXPECT(!is_answer(message) && head.number == 1 && head.verdict_count == 0);
        story->first_offers = *message;
    }
    story->pauses += is_answer(message) && head.rest == SITE_PAUSED;
    story->offer_count = head.offer_count;
    mem_free(turn.content);
    offers_fini(&turn.offers);
}

/* The room still has the first version when the second one comes. */
static void hear_large(struct run *run, struct story *story, const struct message *message)
{
    static const int expected[][LARGE_PIECES] = {{PACK_RAW, SITE_PIECE_SAME, PACK_RAW},
                                                 {PACK_RAW, SITE_PIECE_SAME, SITE_PIECE_SAME}};
    const uint32_t version = MIN(story->versions, 1u);
    const struct slice noise = slice_of(story->room + 2 * SITE_PIECE_BYTES, NOISE_BYTES);
    int kinds[SITE_WINDOW_PIECES] = {0};
    EXPECT(story->read.hashes[2] == (version ? site_hash(noise, story->read.seed) : 0));
    CHECK(heard_window(story->squeezer, &story->read, message->payload, story->room, LARGE_BYTES,
                       kinds));
    EXPECT(memcmp(kinds, expected[version], sizeof expected[version]) == 0);
    EXPECT(slice_equal(slice_of(story->room, LARGE_BYTES), large(version)));
    EXPECT(message->payload.bytes < SITE_PIECE_BYTES); /* the letters are compressed */
    story->versions++;
}

static void hear_hole(struct run *run, struct story *story, const struct message *message)
{
    struct wire_site_read_rep rep;
    int kinds[SITE_WINDOW_PIECES] = {0};
    memcpy(&rep, message->fixed, sizeof rep);
    CHECK(heard_window(story->squeezer, &story->read, message->payload, story->room, HOLE_BYTES,
                       kinds));
    EXPECT(rep.hole_end == HOLE_BYTES && kinds[0] == SITE_PIECE_SAME);
    story->holes++;
}

/* The maker has one read under way at a time. */
static void hear_read(struct run *run, struct story *story, const struct message *message)
{
    if (!is_answer(message))
        memcpy(&story->read, message->fixed, sizeof story->read);
    const uint32_t name = story->read.size == HOLE_BYTES ? NAME_HOLE : NAME_LARGE;
    EXPECT(story->read.ino == story->inos[name] && story->read.size == names[name].size);
    EXPECT(story->read.offset == 0 && message->header.status == 0);
    if (is_answer(message))
        (name == NAME_HOLE ? hear_hole : hear_large)(run, story, message);
}

static void hear_join(struct run *run, struct story *story, const struct message *message)
{
    struct wire_site_join_req req;
    struct wire_site_join_rep rep;
    memcpy(&req, message->fixed, sizeof req);
    memcpy(&rep, message->fixed, sizeof rep);
    if (is_answer(message))
        EXPECT(message->header.status == 0 && rep.number == 1 && message->tail.bytes > 0);
    else
        EXPECT(req.secret[0] != 0 && req.secret[1] != 0 && req.last_number == 0);
    story->joins++;
}

static void hear_wait(struct story *story, const struct message *message)
{
    struct wire_site_wait_req req;
    memcpy(&req, message->fixed, sizeof req);
    story->waits += !is_answer(message) && req.term != 0;
    story->news += is_answer(message) && message->header.status == 1;
}

static void hear_lag(struct run *run, struct story *story, const struct message *message)
{
    struct wire_site_lag_rep rep;
    struct site_lag lag = {0};
    if (!is_answer(message))
        return;
    memcpy(&rep, message->fixed, sizeof rep);
    CHECK(site_lag_add(&lag, message->tail));
    EXPECT(lag.count == 1 && !rep.partial);
    if (!run->failed) { /* the file, and the times of its directory */
        EXPECT(lag.sums->root == CFS_ROOT_INO && lag.sums->inodes == 2 && lag.sums->oldest != 0);
        EXPECT(lag.sums->bytes == 2 * FEED_INODE_BYTES + strlen(LATE_TEXT));
    }
    mem_free(lag.sums);
    story->lags++;
}

/* ret_turn: that of step 1. It points into run->messages. */
static may_yield void hear_all(struct run *run, struct message *ret_turn)
{
    struct story *story = calloc(1, sizeof *story);
    struct message message;
    story->squeezer = squeezer_new();
    for (size_t cursor = 0; messages_next(run, &cursor, &message);) {
        const uint32_t type = message.header.type;
        if (type == RPC_SITE_JOIN)
            hear_join(run, story, &message);
        else if (type == RPC_SITE_TURN)
            hear_turn(run, story, &message);
        else if (type == RPC_SITE_WAIT)
            hear_wait(story, &message);
        else if (type == RPC_SITE_READ)
            hear_read(run, story, &message);
        else if (type == RPC_SITE_LAG)
            hear_lag(run, story, &message);
        else
            CHECK(-ERR_UNKNOWN_RPC);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(names); i++)
        EXPECT(story->inos[i] != 0);
    EXPECT(story->joins == 2 && story->versions == 2 && story->holes == 1 && story->lags == 1);
    EXPECT(story->wants > 0 && story->done >= ARRAY_COUNT(names) && story->pauses > 0);
    EXPECT(story->waits > 0 && story->news > 0);
    *ret_turn = story->first_offers;
    squeezer_free(story->squeezer);
    free(story);
}

/* ---- making ---- */

static bool is_between_sites(const struct wire_header *header)
{
    return header->type == RPC_SITE_JOIN || rpc_is_of_line(header->type);
}

/* Join the sites, and cut their line. */
static may_yield void join_and_cut(struct pair *pair)
{
    pair_connect(pair);
    pair_join(pair, A);
    pair_hold(pair, REST_NS);
    pair_settle(pair);
    pair_cut_both(pair, true);
}

static may_yield void make_small(struct run *run, struct client *client)
{
    const struct client_place symlink = {CFS_ROOT_INO, text("symlink")};
    const struct client_setattr owned = {
        .valid = META_SET_UID | META_SET_MTIME, .uid = OWNER, .mtime = {MTIME_NS}};
    struct wire_attr attr;
    run->client = client;
    (void)tree_make_dir(run, CFS_ROOT_INO, "dir");
    tree_write(run, client, "/dir/small", text(SMALL_TEXT));
    const uint64_t ino = tree_find(run, client, "/dir/small");
    CHECK(client_setxattr(client, &pair_root, ino, text("user.golden"), text("value"), 0));
    CHECK(client_setattr(client, &pair_root, ino, &owned, &attr));
    CHECK(client_symlink(client, &pair_root, &symlink, text("dir/small"), &attr));
    client_flush_all(client);
}

static may_yield void make_large(struct run *run, struct client *a, struct client *b)
{
    const struct client_setattr longer = {.valid = META_SET_SIZE, .size = HOLE_BYTES};
    const struct client_place from = {CFS_ROOT_INO, text("large")};
    const struct client_place to = {CFS_ROOT_INO, text("renamed")};
    struct wire_attr attr;
    tree_write(run, a, "large", large(0));
    pair_settle(run->own);
    tree_write(run, a, "hole", text(""));
    CHECK(client_setattr(a, &pair_root, tree_find(run, a, "/hole"), &longer, &attr));
    pair_settle(run->own);
    tree_write(run, b, "large", large(1));
    pair_settle(run->own);
    CHECK(client_rename(a, &pair_root, &from, &to, 0));
    pair_settle(run->own);
}

static may_yield void make_lag(struct run *run, struct client *a, struct client *b)
{
    struct map_site_settings settings = map_client_view(client_map(a))->site->settings;
    struct site_state state;
    settings.paused = 1;
    CHECK(map_client_set_site(client_map(a), &settings, NULL, env_now_ns() + WHOLE_NS));
    fiber_sleep(NS_PER_S);
    tree_write(run, a, "late", text(LATE_TEXT));
    fiber_sleep(REST_NS);
    CHECK(site_ask_state(b, env_now_ns() + WHOLE_NS, &state));
    site_state_fini(&state);
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = run->own;
    struct message turn;
    join_and_cut(pair);
    struct client *a = pair->sites[A]->mounts[0], *b = pair->sites[B]->mounts[0];
    fiber_sleep(CUT_NS);
    make_small(run, b);
    fiber_sleep(REST_NS);
    pair_cut_both(pair, false);
    pair_settle(pair);
    make_large(run, a, b);
    make_lag(run, a, b);
    EXPECT(!pair->failed);
    hear_all(run, &turn);
    run->done = true;
}

bool line_make(struct run *run)
{
    struct pair *pair = sites_start(run, MAKE_SEED);
    messages_tap(run, pair->host, is_between_sites);
    for (uint32_t i = 0; i < SITES * NODES; i++)
        messages_tap(run, pair->sites[i / NODES]->cluster->members[i % NODES].sim_node,
                     is_between_sites);
    return run_passes(run, pair->host, make_fiber) && run_save(run, "line", &run->messages);
}

/* ---- checking ---- */

/* A lane to site A, with the key that site B got when it joined. NULL: run->failed. */
static struct rpc *lane_of_b(struct run *run, const struct pair *pair)
{
    const struct map_site *row = map_client_view(client_map(pair->sites[B]->mounts[0]))->site;
    struct rpc_identity identity = {
        .cluster = row->settings.peer, .secret = env_entropy_u64() | 1, .dial.far = true};
    char authority[KEY_TEXT_MAX], key[KEY_TEXT_MAX];
    cluster_authority(pair->sites[B]->cluster, authority);
    CHECK(map_site_open(row, authority, key) ? net_key_get(key, &identity.dial.key) : -ENOKEY);
    return run->failed ? NULL : rpc_new(&identity);
}

/* Returns the answer. */
static may_yield struct wire_site_turn call_turn(struct run *run, struct rpc *lane,
                                                 const struct wire_site_turn *head,
                                                 struct slice payload)
{
    struct wire_site_turn answer = {0};
    struct buf *buf = payload.bytes ? buf_new(payload.bytes) : NULL;
    struct rpc_call call = {.type = RPC_SITE_TURN,
                            .body = head,
                            .payload = {buf, 0, payload.bytes},
                            .deadline_ns = env_now_ns() + WHOLE_NS};
    struct net_addr addr;
    if (buf)
        memcpy(buf->data, payload.data, payload.bytes);
    map_node_addr(&run->cluster.map_nodes[0], &addr);
    CHECK(rpc_call(lane, &addr, &call));
    EXPECT(rpc_reply_body(&call, &answer, sizeof answer, NULL) && answer.rest == SITE_RUNS);
    rpc_call_fini(&call);
    buf_put(buf);
    return answer;
}

/* Begin an attempt in the place of site B, and send the turn as it was, but with today's term. */
static may_yield void send_again(struct run *run, struct rpc *lane, const struct message *turn)
{
    struct wire_site_turn opening = {0}, head;
    opening.term = call_turn(run, lane, &opening, (struct slice){0}).term + 1;
    (void)call_turn(run, lane, &opening, (struct slice){0});
    memcpy(&head, turn->fixed, sizeof head);
    head.term = opening.term;
    EXPECT(call_turn(run, lane, &head, turn->payload).verdict_count == head.offer_count);
}

static may_yield void check_small(struct run *run, struct client *client)
{
    struct wire_attr attr = {0};
    char bytes[8];
    struct client_bytes value = {bytes, sizeof bytes, 0};
    CHECK(client_walk(client, &pair_root, "/symlink", true, &attr));
    EXPECT(attr.uid == OWNER && attr.mtime.ns == MTIME_NS);
    CHECK(client_getxattr(client, &pair_root, attr.ino, text("user.golden"), &value));
    EXPECT(slice_equal(slice_of(bytes, value.bytes), text("value")));
    EXPECT(tree_has(client, "/dir/small", text(SMALL_TEXT)));
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = run->own;
    struct message turn;
    hear_all(run, &turn);
    join_and_cut(pair);
    EXPECT(!pair->failed);
    struct rpc *lane = lane_of_b(run, pair);
    if (lane) {
        send_again(run, lane, &turn);
        check_small(run, pair->sites[A]->mounts[0]);
        fiber_sleep(REST_NS);
    }
    run->done = true;
}

bool line_check(struct run *run)
{
    struct pair *pair = sites_start(run, CHECK_SEED);
    return run_load(run, "line", &run->messages) && run_passes(run, pair->host, check_fiber) &&
           run_fsck(&run->cluster);
}
