/* SPDX-License-Identifier: MIT */
/* Target nfs: calls of all programs to a gateway, and the other messages that it decodes.
 *
 * The input is a list of parts: a byte that names a memory, then a message. The gateway chooses
 * handles and ids, so the memory keeps the first of each that the reply has. A word HANDLE(m, i) or
 * ID(m, i) of a later message stands for word i of what memory m has. */
#include "front/nfs/nlm.h"

#include <sys/stat.h>

#include "front/nfs/link.h"
#include "front/nfs/v4.h"
#include "map/admin.h"
#include "stage.h"

enum { CALLS_MAX = 64, MEMORIES = 8, KEPT_WORDS = 8, ID_BEFORE = 2, STATUS_WORD = 7 };
enum { HANDLE_MARK = 0xf11e, ID_MARK = 0xc0de };
#define HANDLE(memory, word) ((uint32_t)HANDLE_MARK << 16 | (memory) << 8 | (word))
#define ID(memory, word)     ((uint32_t)ID_MARK << 16 | (memory) << 8 | (word))
#define TIMEOUT_NS           (200 * NS_PER_MS)

static struct {
    struct nfs_gateway *gateway;
    uint64_t key;
    uint32_t handles[MEMORIES][KEPT_WORDS];
    uint32_t ids[MEMORIES][KEPT_WORDS]; /* from ID_BEFORE words before the gateway's number on */
} world;
static bool is_true; /* every call has to succeed */

static void fill_in(struct buf *message)
{
    for (uint8_t *at = message->data; at + 4 <= message->data + message->bytes; at += 4) {
        const uint32_t word = be32_load(at), memory = (word >> 8) % MEMORIES;
        if (word >> 16 == HANDLE_MARK || word >> 16 == ID_MARK)
            memcpy(at,
                   &(word >> 16 == ID_MARK ? world.ids : world.handles)[memory][word % KEPT_WORDS],
                   4);
    }
}

static void keep(uint32_t kept[KEPT_WORDS], struct slice reply, struct slice sought,
                 uint32_t before)
{
    const uint8_t *begin = reply.data, *end = begin + reply.bytes;
    const uint8_t *found = memmem(begin, reply.bytes, sought.data, sought.bytes);
    if (found && found - begin >= 4 * before)
        memcpy(kept, found - 4 * before, MIN((size_t)(end - found) + 4 * before, 4ul * KEPT_WORDS));
}

static void learn(uint32_t memory, struct slice reply)
{
    uint8_t number[4];
    be32_store(number, world.gateway->number);
    keep(world.ids[memory], reply, slice_of(number, sizeof number), ID_BEFORE);
    keep(world.handles[memory], reply, slice_of(&world.key, sizeof world.key), 0);
}

/* What comes only inside a credential of Kerberos, or as a reply to a call of the gateway. */
static void decode_others(struct slice bytes)
{
    static const xdr_fn others[] = {XDR_FN(sec_cred), XDR_FN(onc_accepted),
                                    XDR_FN(cb_compound4_res), XDR_FN(nlm_res),
                                    XDR_FN(trunk_envelope)};
    for (uint32_t i = 0; i < ARRAY_COUNT(others); i++) {
        uint64_t room[NFS_ARGS_WORDS] = {0};
        XDR xdr;
        xdr_read(&xdr, bytes);
        if (xdr_item(&xdr, (struct xdr_item){others[i], room}))
            assert(xdr_getpos(&xdr) <= bytes.bytes);
    }
}

static void start_gateway(void)
{
    const struct client_place shared = stage_place(CFS_ROOT_INO, "gateways");
    struct map_key key = {.role = KEY_MOUNT, .name = "e"};
    struct nfs_options options = {.roster = stage_client(STAGE_SESSION + 2, TIMEOUT_NS),
                                  .lease_ns = NS_PER_S};
    struct key_owner owner;
    struct wire_attr attr;
    char text[KEY_TEXT_MAX];
    key.export = (struct map_export){.flags = MAP_EXPORT_SYS | MAP_EXPORT_LABELS, .net_count = 1};
    int result = client_mknod(options.roster, &stage_root, &shared, S_IFDIR | 0700, 0, &attr);
    assert(result == 0);
    client_set_root(options.roster, attr.ino);
    result =
        map_client_add_key(client_map(options.roster), &key, env_now_ns() + 5 * NS_PER_S, text);
    assert(result == 0 && key_read(text, &owner) == 0);
    while (!map_view_key(map_client_view(client_map(options.roster)), owner.number))
        fiber_sleep(NS_PER_MS);
    memset(&world, 0, sizeof world);
    world.key = owner.number;
    world.gateway = nfs_new(&options);
    nfs_add_export(world.gateway, world.key, text, stage_client(STAGE_SESSION, TIMEOUT_NS));
}

static void speak(void)
{
    const struct net_addr peer = {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 7}, .port = 700};
    struct reader input;
    struct slice part;
    start_gateway();
    reader_init(&input, stage->input.data, stage->input.bytes);
    for (uint32_t i = 0; i < CALLS_MAX && fuzz_next(&input, &part) && part.bytes > 1; i++) {
        struct buf *message = buf_new(part.bytes - 1);
        memcpy(message->data, (const uint8_t *)part.data + 1, message->bytes);
        fill_in(message);
        decode_others(slice_of(message->data, message->bytes));
        const struct buf_slice reply = nfs_answer(world.gateway, &peer, message);
        assert(reply.bytes <= NFS_RECORD_MAX && reply.bytes % 4 == 0);
        if (reply.buf)
            learn(*(const uint8_t *)part.data % MEMORIES, slice_of(reply.buf->data, reply.bytes));
        if (is_true) /* accepted, and the first word of the results is 0 */
            assert(reply.bytes > 4 * STATUS_WORD &&
                   be64_load(reply.buf->data + 4 * STATUS_WORD - 4) == 0);
        buf_put(reply.buf);
        buf_put(message);
    }
    fiber_sleep(3 * NS_PER_S); /* clients expire, and files are closed */
}

void fuzz_nfs(struct slice input)
{
    stage_play(&(struct stage){.input = input, .speak = speak});
}

/* ---- target marks: a connection's bytes, cut into records -------------------------------------
 *
 * The linker puts these functions in the place of env/stream.h. There is one connection. Its input
 * is a list of what arrives at once. */

static struct {
    struct reader input;
    struct slice arrived;
    bool accepted, ended, freed;
    uint64_t sent_bytes;
} line;

#define WRAP(type, name, ...)                                                                      \
    type __wrap_stream_##name(__VA_ARGS__);                                                        \
    type __wrap_stream_##name(__VA_ARGS__)

WRAP(int, listen, struct net_addr *addr, struct stream_listener **ret_listener)
{
    return 0;
}

WRAP(int, port_open, const struct net_addr *addr, struct stream_port **ret_port)
{
    return -EADDRINUSE;
}

WRAP(void *, accept, struct stream_listener *listener)
{
    while (line.accepted)
        fiber_sleep(3600 * NS_PER_S);
    line.accepted = true;
    return &line;
}

WRAP(void, addrs, const struct stream *stream, struct net_addr *ret_peer,
     struct net_addr *ret_local)
{
    *ret_peer = *ret_local = (struct net_addr){.port = 700};
}

WRAP(int64_t, read, struct stream *stream, void *data, size_t bytes, uint64_t deadline_ns)
{
    while (line.arrived.bytes == 0) {
        fiber_sleep(NS_PER_MS);
        if (line.ended || !fuzz_next(&line.input, &line.arrived))
            return -ERR_CONN_LOST;
    }
    bytes = MIN(bytes, (size_t)line.arrived.bytes);
    memcpy(data, line.arrived.data, bytes);
    line.arrived = slice_of((const uint8_t *)line.arrived.data + bytes, line.arrived.bytes - bytes);
    return (int64_t)bytes;
}

/* It takes a little at a time. */
WRAP(int64_t, write, struct stream *stream, struct iovec *parts, uint32_t count,
     uint64_t deadline_ns)
{
    const size_t bytes = parts->iov_len / 2 + 1;
    line.sent_bytes += bytes;
    return line.ended ? -ERR_CONN_LOST : (int64_t)bytes;
}

WRAP(void, end, struct stream *stream)
{
    line.ended = true;
}

WRAP(void, free, struct stream *stream)
{
    assert(!line.freed);
    line.freed = true;
}

static void speak_bytes(void)
{
    struct net_addr addr = {0};
    start_gateway();
    memset(&line, 0, sizeof line);
    reader_init(&line.input, stage->input.data, stage->input.bytes);
    const int result = links_listen(world.gateway, &addr);
    assert(result == -EADDRINUSE); /* of UDP */
    while (!line.ended)
        fiber_sleep(10 * NS_PER_MS);
    fiber_sleep(5 * NS_PER_S);
    assert(line.freed);
}

void fuzz_marks(struct slice input)
{
    stage_play(&(struct stage){.input = input, .speak = speak_bytes});
}

/* Two calls of NULL: one whole, and one in three fragments. They arrive in pieces of 7 bytes. */
void fuzz_marks_make(void)
{
    enum { PIECE = 7, REPLY_BYTES = 28 };
    static const uint32_t words[] = {0x80000028, 1, ONC_CALL,   2, ONC_NFS, 3, 0, 0, 0, 0, 0, 8, 2,
                                     ONC_CALL,   0, 0x80000020, 2, ONC_NFS, 4, 0, 0, 0, 0, 0};
    uint8_t bytes[sizeof words], input[2 * sizeof words];
    struct writer writer;
    writer_init(&writer, input, sizeof input);
    for (size_t i = 0; i < ARRAY_COUNT(words); i++)
        be32_store(bytes + 4 * i, words[i]);
    for (size_t at = 0; at < sizeof bytes; at += PIECE)
        fuzz_put(&writer, bytes + at, MIN(sizeof bytes - at, (size_t)PIECE));
    fuzz_marks(slice_of(input, writer_bytes(&writer)));
    assert(line.sent_bytes == 2 * REPLY_BYTES);
    fuzz_keep("null", input, writer_bytes(&writer));
}

/* ---- true calls ------------------------------------------------------------------------------ */

static uint8_t input_room[16 << 10];
static struct writer calls;

static void call(uint32_t memory, uint32_t program, uint32_t version, const uint32_t *words,
                 size_t count)
{
    const uint32_t head[] = {(uint32_t)writer_bytes(&calls),
                             ONC_CALL,
                             ONC_VERSION,
                             program,
                             version,
                             words[0],
                             ONC_SYS,
                             20,
                             0,
                             0,
                             0,
                             0,
                             0,
                             ONC_NONE,
                             0};
    uint8_t part[1024] = {(uint8_t)memory}, *at = part + 1;
    for (size_t i = 0; i < ARRAY_COUNT(head) + count - 1; i++, at += 4)
        be32_store(at, i < ARRAY_COUNT(head) ? head[i] : words[i - ARRAY_COUNT(head) + 1]);
    fuzz_put(&calls, part, (size_t)(at - part));
}

static void finish(const char *name)
{
    assert(writer_ok(&calls));
    is_true = true;
    fuzz_nfs(slice_of(input_room, writer_bytes(&calls)));
    is_true = false;
    fuzz_keep(name, input_room, writer_bytes(&calls));
    writer_init(&calls, input_room, sizeof input_room);
}

/* clang-format off */
#define CALL(memory, program, version, ...) \
    call(memory, program, version, (const uint32_t[]){__VA_ARGS__}, \
            ARRAY_COUNT(((const uint32_t[]){__VA_ARGS__})))
#define V3(memory, ...)  CALL(memory, ONC_NFS, 3, __VA_ARGS__)
#define NLM(number, ...) CALL(7, ONC_NLM, 4, number, 0, __VA_ARGS__)
#define V4(memory, minor, count, ...) CALL(memory, ONC_NFS, 4, 1, 0, minor, count, __VA_ARGS__)
#define IN_SLOT(memory, count, ...) \
    V4(memory, 2, (count) + 1, 53, ID(1, 0), ID(1, 1), ID(1, 2), ID(1, 3), sequence, 0, 0, 1, \
            __VA_ARGS__), sequence++
#define FH(m)        32, HANDLE(m, 0), HANDLE(m, 1), HANDLE(m, 2), HANDLE(m, 3), \
                     HANDLE(m, 4), HANDLE(m, 5), HANDLE(m, 6), HANDLE(m, 7)
#define NAME(letter) 1, (uint32_t)(letter) << 24
#define CLIENT       ID(0, 2), ID(0, 3)
#define STATE(m)     ID(m, 1), ID(m, 2), ID(m, 3), ID(m, 4)
#define SET3         1, 0755, 0, 0, 0, 1, 2, 5, 5
#define MODE4        2, 0, 1 << 1, 4, 0644
#define ALL4         3, ~0u, ~(1u << 16 | 1u << 22), ~0u
#define RANGE        0, 0, 0, 9
#define LOCK3        NAME('h'), FH(1), NAME('o'), 1, RANGE
#define CHANNEL      0, 1 << 20, 1 << 20, 8192, 32, 4, 0

static void make_3(void)
{
    CALL(0, ONC_MOUNT, 3, 1, NAME('e'));
    V3(1, 8, FH(0), NAME('f'), 0, SET3);
    V3(7, 7, FH(1), 0, 8000, 4, 0, 4, 0x61626364);
    V3(7, 21, FH(1), 0, 0, 0);
    V3(7, 6, FH(1), 0, 0, 9000);
    V3(7, 2, FH(1), SET3, 0);
    V3(2, 9, FH(0), NAME('d'), SET3);
    V3(3, 10, FH(2), NAME('s'), SET3, NAME('f'));
    V3(7, 5, FH(3));
    V3(7, 11, FH(2), NAME('c'), 4, SET3, 1, 3);
    V3(7, 15, FH(1), FH(2), NAME('l'));
    V3(7, 14, FH(2), NAME('l'), FH(0), NAME('m'));
    V3(7, 3, FH(0), NAME('m'));
    V3(7, 4, FH(1), 63);
    V3(7, 16, FH(2), 0, 0, 0, 0, 4096);
    V3(7, 17, FH(0), 0, 0, 0, 0, 4096, 4096);
    for (uint32_t procedure = 18; procedure <= 20; procedure++)
        V3(7, procedure, FH(0));
    NLM(2, 1, 1, LOCK3, 0, 1);
    NLM(1, 1, LOCK3);
    NLM(3, 1, 1, LOCK3);
    NLM(4, LOCK3);
    NLM(20, NAME('h'), FH(1), NAME('o'), 2, 1, 0);
    NLM(21, NAME('h'), FH(1), NAME('o'), 2, 1, 0);
    CALL(7, ONC_PORTMAP, 2, 3, 7, 1, 6, 0);
    CALL(7, ONC_PORTMAP, 4, 3, 7, 1, NAME('t'), 0, 0);
    V3(7, 12, FH(0), NAME('f'));
    finish("v3");
}

static void make_4_0(void)
{
    V4(0, 0, 1, 35, 0, 1, NAME('c'), 7, NAME('t'), NAME('1'), 1);
    V4(7, 0, 1, 36, CLIENT, ID(0, 4), ID(0, 5));
    V4(2, 0, 4, 24, 15, NAME('e'), 18, 1, 3, 1, CLIENT, NAME('o'), 1, 0, MODE4, 0, NAME('f'), 10);
    V4(7, 0, 4, 22, FH(2), 38, STATE(2), 0, 0, 0, NAME('x'), 5, 0, 0, 0, 25, STATE(2), 0, 0, 99);
    V4(3, 0, 2, 22, FH(2), 12, 2, 0, RANGE, 1, 2, STATE(2), 0, CLIENT, NAME('l'));
    V4(7, 0, 3, 22, FH(2), 13, 2, RANGE, CLIENT, NAME('l'), 14, 2, 1, STATE(3), RANGE);
    V4(7, 0, 2, 39, CLIENT, NAME('l'), 30, CLIENT);
    V4(2, 0, 2, 22, FH(2), 21, STATE(2), 3, 1, 0);
    V4(7, 0, 2, 22, FH(2), 4, 4, STATE(2));
    V4(7, 0, 6, 24, 26, 0, 0, 0, 0, 99, 4096, ALL4, 33, NAME('e'), 15, NAME('e'), 26, 0, 0, 0,
            0, 99, 9000, ALL4, 16);
    finish("v4.0");
}

static void make_4_2(void)
{
    uint32_t sequence = 1;
    V4(0, 2, 1, 42, 0, 1, NAME('c'), 0, 0, 1, NAME('d'), NAME('n'), 0, 0, 0);
    V4(1, 2, 1, 43, CLIENT, 1, 0, CHANNEL, CHANNEL, 7, 1, 1, 0, NAME('m'), 0, 0, 0);
    IN_SLOT(4, 6, 58, 0, 24, 15, NAME('e'), 10, 3, 511, 52, 0);
    IN_SLOT(7, 5, 22, FH(4), 18, 0, 3, 0, CLIENT, NAME('o'), 1, 3, 0, 1, MODE4, 0, NAME('f'),
            38, 1, 0, 0, 0, 0, 9000, 2, NAME('x'), 59, 1, 0, 0, 0, RANGE, 69, 1, 0, 0, 0, 0, 0, 1);
    IN_SLOT(7, 8, 22, FH(4), 15, NAME('f'), 32, 22, FH(4), 18, 0, 3, 0, CLIENT, NAME('o'), 1,
            1, MODE4, 0, NAME('g'),
            71, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 60, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0,
            1, 0, 9, 1, 1, 0,
            62, 1, 0, 0, 0, RANGE);
    IN_SLOT(7, 7, 22, FH(4), 6, 2, NAME('d'), MODE4, 73, 0, NAME('x'), NAME('v'), 72,
            NAME('x'), 74, 0, 0, 99, 75, NAME('x'),
            34, 0, 0, 0, 0, 1, 1 << 12, 44, 2, 0, 3, 0x27, NAME('5'), 1, 0x40, 1, NAME('6'));
    IN_SLOT(7, 6, 22, FH(4), 15, NAME('d'), 9, ALL4, 37, 1, 1 << 1, 4, 2, 17, 1, 1 << 1, 4, 1,
            34, 0, 0, 0, 0, 3, 0, 1 << 4 | 1 << 22, 1 << 16, 40, NAME('5'), 1, 0, 5, 5, 0, 0,
            NAME('l'));
    IN_SLOT(7, 8, 22, FH(4), 32, 29, NAME('g'), NAME('h'), 28, NAME('h'), 6, 5, NAME('f'),
            NAME('s'), 0, 0, 27,
            55, 1, 1, 2, 3, 4, 51, 0, 4, 3, 3);
    IN_SLOT(7, 6, 22, FH(4), 15, NAME('f'), 18, 0, 1, 0, CLIENT, NAME('p'), 0, 4, 12, 1, 0,
            RANGE, 1, 0, 1, 0, 0, 0, 0, CLIENT,
            NAME('l'), 14, 1, 0, 1, 0, 0, 0, RANGE, 45, 1, 0, 0, 0);
    IN_SLOT(7, 4, 40, 7, 1, 0, 47, 0, ID(0, 2), 0, 0, 4, 4096, 0, 22, FH(4), 64, RANGE, 0, 0,
            0, 0, 1, 1, 2, 0, 0, 5, 25);
    V4(7, 2, 1, 41, ID(1, 0), ID(1, 1), ID(1, 2), ID(1, 3), 1, 0);
    V4(7, 2, 1, 44, ID(1, 0), ID(1, 1), ID(1, 2), ID(1, 3));
    finish("v4.2");
}
/* clang-format on */

void fuzz_nfs_make(void)
{
    writer_init(&calls, input_room, sizeof input_room);
    make_3();
    make_4_0();
    make_4_2();
}
