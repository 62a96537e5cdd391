/* SPDX-License-Identifier: MIT */
/* Target spoken: what comes over connections, and is not reached by way of the table of RPCs. */
#include <openssl/evp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client/client_internal.h"
#include "cmd/doctor_onc.h"
#include "decoder.h"
#include "env/linux/linux_internal.h"
#include "format/metric.h"
#include "format/wire_cell.h"
#include "front/http/openmetrics.h"
#include "front/http/request.h"
#include "map/map_fixture.h"
#include "pack/bundle.h"
#include "site/admin.h"
#include "site/heard.h"

enum { PARTS_MAX = 64 };

/* ---- records of TLS ------------------------------------------------------------------------- */

/* The input is a byte that allows readable records, and a list of this with a content behind it. */
struct record {
    uint8_t outer;    /* its first byte on the wire; 0: the content is sent as it is */
    uint8_t new_key;  /* the sender takes one after it */
    uint16_t padding; /* zeroes behind the content */
    uint16_t cut;     /* so much arrives first */
};

/* With a right tag, whatever it holds and however long it is. */
static struct buf *record_seal(struct tls_half *half, const struct record *record,
                               struct slice content)
{
    enum { HEADER = 5, TAG = 16 };
    const uint32_t bytes = content.bytes + record->padding, length = bytes + TAG;
    const uint8_t header[HEADER] = {record->outer, 3, 3, (uint8_t)(length >> 8), (uint8_t)length};
    struct buf *buf = buf_new(HEADER + length);
    uint8_t *text = mempcpy(buf->data, header, HEADER), nonce[sizeof half->iv];
    int done;
    memset(mempcpy(text, content.data, content.bytes), 0, record->padding);
    memcpy(nonce, half->iv, sizeof nonce);
    be64_store(nonce + 4, be64_load(nonce + 4) ^ half->number++);
    const bool sealed =
        EVP_CipherInit_ex(half->cipher, NULL, NULL, NULL, nonce, -1) &&
        EVP_CipherUpdate(half->cipher, NULL, &done, header, HEADER) &&
        EVP_CipherUpdate(half->cipher, record->outer == HOLDS_READABLE ? NULL : text, &done, text,
                         (int)bytes) &&
        EVP_CipherFinal_ex(half->cipher, text + bytes, &done) &&
        EVP_CIPHER_CTX_ctrl(half->cipher, EVP_CTRL_AEAD_GET_TAG, TAG, text + bytes);
    assert(sealed);
    if (record->new_key)
        linux_tls_next_key(half);
    return buf;
}

/* ASan does not see what OpenSSL writes, so the room has a guard. */
static int records_arrive(struct linux_tls *tls, const uint8_t *data, uint32_t bytes)
{
    static struct {
        uint8_t room[RECORD_BYTES];
        uint64_t guard;
    } plain;
    int opened;
    plain.guard = UINT64_MAX;
    tls->in = decoder_copy(slice_of(data, bytes))->data;
    tls->in_bytes = bytes;
    do {
        opened = linux_tls_open(tls, plain.room);
        assert(opened <= RECORD_BYTES && plain.guard == UINT64_MAX);
    } while (opened > 0);
    assert(opened < 0 || tls->in_bytes == 0);
    return opened;
}

static bool run_tls(struct reader *input)
{
    struct linux_tls tls = {.readable = decoder_byte(input) & 1};
    struct record record;
    struct slice part;
    int result = 0;
    linux_records_begin(&tls); /* both halves have the same secret */
    for (uint32_t i = 0; i < PARTS_MAX && result == 0 && fuzz_next(input, &part); i++) {
        struct reader at;
        reader_init(&at, part.data, part.bytes);
        reader_copy(&at, &record, sizeof record);
        if (!reader_ok(&at))
            break;
        const struct buf *wire = record.outer ? record_seal(&tls.sends, &record, decoder_rest(&at))
                                              : decoder_copy(decoder_rest(&at));
        const uint32_t cut = MIN((uint32_t)record.cut, wire->bytes);
        result = records_arrive(&tls, wire->data, cut);
        if (result == 0)
            result = records_arrive(&tls, wire->data + cut, wire->bytes - cut);
    }
    tls.out = buf_new(linux_tls_room(1, 1));
    tls.out->bytes = 0;
    linux_tls_seal(&tls, (const uint8_t *)"a", 1, false); /* with a new key, if one was asked for */
    linux_records_end(&tls);
    return result == -ERR_CONN_LOST; /* a proper goodbye */
}

static void make_tls(struct writer *input)
{
    static const struct {
        struct record record;
        uint8_t content[6];
    } parts[] = {
        {{HOLDS_DATA, 0, 0, 0}, {'h', 'e', 'l', 'l', 'o', HOLDS_DATA}},
        {{HOLDS_READABLE, 0, RECORD_BYTES - 6, 3}, {'a'}},
        {{HOLDS_DATA, 1, 0, 9}, {KEY_UPDATE, 0, 0, 1, 1, HOLDS_HANDSHAKE}},
        {{HOLDS_DATA, 0, RECORD_BYTES - 5, 0}, {'a', HOLDS_DATA}},
        {{HOLDS_DATA, 0, 0, 0}, {1, 0, HOLDS_ALERT}},
    };
    writer_put(input, "\1", 1);
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
        fuzz_put(input, &parts[i], sizeof parts[i]);
}

/* ---- requests of HTTP, and samples of metrics ----------------------------------------------- */

static bool run_http(struct reader *input)
{
    struct web_request request;
    if (web_request_parse(decoder_rest(input), &request) < 0)
        return false;
    decoder_use(request.path.data, request.path.bytes);
    return request.names_loopback;
}

static void make_http(struct writer *input)
{
    static const char head[] =
        "GET /metrics?a=b HTTP/1.1\r\nAccept: */*\r\nHost: 127.0.0.1:80\r\n\r\n";
    writer_put(input, head, strlen(head));
}

static bool run_metrics(struct reader *input)
{
    struct openmetrics_source source = {.samples = decoder_rest(input)};
    struct metric_sample sample;
    struct text page = {0};
    bool accepted = false;
    while (metric_next(input, &sample)) {
        struct metric_sample sum = sample;
        metric_merge(&sum, &sample);
        accepted = true;
    }
    openmetrics_label(&source.labels, "node", "1");
    if (accepted)
        openmetrics_write(&source, 1, &page);
    return accepted;
}

/* One sample of each type. */
static void make_metrics(struct writer *input)
{
    uint32_t types = 0;
    for (uint32_t number = 0; number <= METRIC_NUMBER_MAX; number++) {
        const struct metric_row *row = metric_row(number);
        if (!row || types & 1u << row->type)
            continue;
        const char *label = row->label[0] ? "some" : "";
        types |= 1u << row->type;
        if (row->type == METRIC_HISTOGRAM)
            metric_put_histogram(input, number, label, &(struct histogram){.buckets = {1, 2}});
        else
            metric_put_labeled(input, number, label, 7);
    }
}

/* ---- answers of ONC RPC to the doctor ------------------------------------------------------- */

static int onc_socket; /* has the answer */

int __real_connect(int fd, const struct sockaddr *name, socklen_t bytes);
int __wrap_connect(int fd, const struct sockaddr *name, socklen_t bytes);
int __wrap_connect(int fd, const struct sockaddr *name, socklen_t bytes)
{
    if (!decoder_machine)
        return __real_connect(fd, name, bytes);
    return dup2(onc_socket, fd) < 0 ? -1 : 0;
}

static bool run_onc(struct reader *input)
{
    const struct net_addr addr = {.ip = {[10] = 0xff, 0xff}};
    const bool pings = decoder_byte(input) & 1;
    int ends[2];
    const bool ready = socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0 &&
                       write(ends[1], input->cursor, MIN(reader_left(input), (size_t)1024)) >= 0 &&
                       shutdown(ends[1], SHUT_WR) == 0;
    assert(ready);
    onc_socket = ends[0];
    const int port = (pings ? onc_ping : onc_find_port)(&addr, ONC_PROGRAM_NFS, 3);
    assert(port <= UINT16_MAX);
    close(ends[0]);
    close(ends[1]);
    return port > 0;
}

static void make_onc(struct writer *input)
{
    static const uint32_t words[] = {0x8000001c, 0x63667364, 1, 0, 0, 0, 0, 2049};
    writer_put(input, "", 1);
    for (size_t i = 0; i < ARRAY_COUNT(words); i++)
        be32_store(writer_reserve(input, 4), words[i]);
}

/* ---- turns and windows of the other site ---------------------------------------------------- */

static struct squeezer *squeezer(void)
{
    static struct squeezer *kept;
    struct mem_heap *heap = mem_heap_set(NULL);
    kept = kept ?: squeezer_new();
    mem_heap_set(heap);
    return kept;
}

/* A head, then frames. If the head names no length, a content follows, which gets a true frame. */
static bool run_turn(struct reader *input)
{
    struct wire_site_turn head;
    struct heard_turn turn;
    reader_copy(input, &head, sizeof head);
    struct slice payload = decoder_rest(input);
    if (head.bytes == 0 && payload.bytes <= SITE_PIECE_BYTES) {
        const size_t bytes = sizeof(struct wire_site_frame) + payload.bytes;
        struct writer frames;
        writer_init(&frames, mem_alloc(bytes), bytes);
        frame_put(NULL, &frames, payload, head.seed);
        head.bytes = payload.bytes;
        payload = slice_of(frames.start, bytes);
    }
    const int result =
        heard_turn(squeezer(), &head, payload, &turn, mem_alloc(sizeof(struct ino_set)));
    if (result == 0)
        decoder_use(turn.verdicts.data, turn.verdicts.bytes);
    mem_free(turn.content); /* offers outlive it */
    for (uint32_t i = 0; i < turn.offers.count; i++) {
        const uint32_t bytes = offer_bytes(&turn.offers.all[i]);
        struct writer again;
        writer_init(&again, mem_alloc(bytes), bytes);
        offer_put(&turn.offers.all[i], &again);
        assert(writer_ok(&again));
    }
    offers_fini(&turn.offers);
    return result == 0;
}

static void make_turn(struct writer *input)
{
    const struct wire_site_turn head = {.want_count = 1, .verdict_count = 2, .offer_count = 1};
    struct offer_link link = {.dir = 1, .mark = 5, .flags = FEED_PRESENT, .name = slice_of("a", 1)};
    const struct offer offer = {.head = {.ino = 16, .mode = S_IFREG, .nlink = 1, .link_count = 1},
                                .links = &link};
    writer_put(input, &head, sizeof head);
    writer_u64(input, 17);
    writer_u64(input, 0x0101);
    offer_put(&offer, input);
}

/* The window's length, then frames. */
static bool run_window(struct reader *input)
{
    const struct wire_site_read_req req = {.hashes = {1, 0, 1}};
    const uint32_t bytes = reader_u32(input) % (SITE_WINDOW_BYTES + 1);
    int kinds[SITE_WINDOW_PIECES];
    if (heard_window(squeezer(), &req, decoder_rest(input), mem_alloc(bytes), bytes, kinds) < 0)
        return false;
    for (uint32_t i = 0; i < div_up(bytes, SITE_PIECE_BYTES); i++)
        assert(kinds[i] == PACK_RAW || kinds[i] == SITE_PIECE_ZERO || kinds[i] == SITE_PIECE_SAME);
    return true;
}

static void make_window(struct writer *input)
{
    const struct wire_site_frame empty[] = {{.method = SITE_PIECE_ZERO},
                                            {.method = SITE_PIECE_SAME}};
    writer_u32(input, 2 * SITE_PIECE_BYTES + DATA_BLOCK_BYTES);
    writer_put(input, empty, sizeof empty);
    frame_put(squeezer(), input, slice_of(mem_zalloc(DATA_BLOCK_BYTES), DATA_BLOCK_BYTES), 0);
}

/* A list of answers to SITE_LAG. */
static bool run_lag(struct reader *input)
{
    struct site_lag lag = {0};
    struct slice part;
    for (uint32_t i = 0; i < PARTS_MAX && fuzz_next(input, &part); i++) {
        if (site_lag_add(&lag, slice_of(decoder_copy(part)->data, part.bytes)) < 0)
            return false;
    }
    for (uint32_t i = 1; i < lag.count; i++)
        assert(lag.sums[i - 1].root < lag.sums[i].root);
    return lag.count > 0;
}

static void make_lag(struct writer *input)
{
    const struct wire_feed_sum sums[] = {{.root = 1}, {.root = 16}};
    fuzz_put(input, &sums[1], sizeof sums[1]);
    fuzz_put(input, sums, sizeof sums);
}

/* ---- leads of a direct read ----------------------------------------------------------------- */

/* The host of a cell. The lead's mac says how many bytes its answer lacks. */
INSTEAD_OF(rpc_call);
int __wrap_rpc_call(struct rpc *rpc, const struct net_addr *addr, struct rpc_call *call)
{
    if (!decoder_machine)
        return __real_rpc_call(rpc, addr, call);
    const struct wire_cell_read_req *req = call->body;
    call->reply = msg_new(0);
    call->reply->payload_bytes = req->lead.blocks * DATA_BLOCK_BYTES - (uint8_t)req->lead.mac;
    call->reply->payload = buf_new(call->reply->payload_bytes);
    return 0;
}

/* An answer to OBJ_READ, and its tail. */
static bool run_leads(struct reader *input)
{
    static struct map_view *view;
    static struct client_stats stats;
    struct wire_obj_rep rep;
    struct buf_slice blocks;
    struct mem_heap *heap = mem_heap_set(NULL);
    view = view ?: fixture_first_map(2, 1, 1, 1);
    mem_heap_set(heap);
    const struct client_reader reader = {.view = view, .stats = &stats};
    reader_copy(input, &rep, sizeof rep);
    if (rep.leads == 0 || rep.bytes > DATA_IO_MAX) /* as client_read_take */
        return false;
    if (client_read_direct(&reader, &rep, decoder_rest(input), &blocks) < 0)
        return false;
    assert(blocks.bytes == rep.bytes);
    decoder_use(buf_slice_data(&blocks), blocks.bytes);
    buf_put(blocks.buf);
    return true;
}

static void make_leads(struct writer *input)
{
    const struct wire_obj_rep rep = {.bytes = 3 * DATA_BLOCK_BYTES, .leads = 2};
    const uint32_t crcs[3] = {0};
    const struct wire_lead leads[] = {{.target = 1, .blocks = 1}, {.target = 2, .blocks = 2}};
    const struct wire_packed_run runs[] = {{.blocks = 1}, {.first = 2, .blocks = 1, .at = 5000}};
    writer_put(input, &rep, sizeof rep);
    writer_put(input, crcs, sizeof crcs);
    writer_put(input, leads, sizeof leads);
    writer_put(input, runs, sizeof runs);
}

/* ---- bundles -------------------------------------------------------------------------------- */

static bool run_bundle(struct reader *input)
{
    struct bundle bundle;
    reader_copy(input, &bundle.shape, sizeof bundle.shape);
    struct buf *frames = decoder_copy(decoder_rest(input));
    const uint32_t bytes = bundle.shape.blocks * DATA_BLOCK_BYTES;
    bundle.data = (struct buf_slice){frames, 0, frames->bytes};
    const struct buf *blocks = bundle_expand(&bundle, squeezer(), bytes);
    if (blocks)
        decoder_use(blocks->data, bytes);
    return blocks != NULL;
}

static void make_bundle(struct writer *input, enum pack_method method)
{
    enum { BYTES = (BUNDLE_FRAME_BLOCKS + 1) * DATA_BLOCK_BYTES };
    const struct buf_slice blocks = {buf_new(BYTES), 0, BYTES};
    struct bundle bundle;
    memset(blocks.buf->data, 'a', BYTES);
    bundle_init(&bundle, method, blocks);
    while (bundle_step(&bundle, squeezer(), blocks))
        continue;
    writer_put(input, &bundle.shape, sizeof bundle.shape);
    writer_put(input, buf_slice_data(&bundle.data), bundle.data.bytes);
}

static void make_lz4(struct writer *input)
{
    make_bundle(input, PACK_LZ4);
}

static void make_zstd(struct writer *input)
{
    make_bundle(input, PACK_ZSTD);
}

/* ---- the table ------------------------------------------------------------------------------ */

static const struct decoder decoders[] = {
    {"tls", run_tls, make_tls},
    {"http", run_http, make_http},
    {"metrics", run_metrics, make_metrics},
    {"onc", run_onc, make_onc},
    {"turn", run_turn, make_turn},
    {"window", run_window, make_window},
    {"leads", run_leads, make_leads},
    {"bundle-lz4", run_bundle, make_lz4},
    {"bundle-zstd", run_bundle, make_zstd},
    {"fabric-server", spoken_fabric, spoken_fabric_make_server},
    {"fabric-client", spoken_fabric, spoken_fabric_make_client},
    {"kerberos", spoken_kerberos, spoken_kerberos_make},
    {"lag", run_lag, make_lag},
    {"fabric-terms", spoken_fabric_terms, spoken_fabric_make_terms},
};

void fuzz_spoken(struct slice input)
{
    decoder_run(decoders, ARRAY_COUNT(decoders), input);
}

void fuzz_spoken_make(void)
{
    decoder_make(decoders, ARRAY_COUNT(decoders));
}
