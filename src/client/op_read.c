/* SPDX-License-Identifier: MIT */
/* read: inline bytes at hand, inline bytes asked for, or pieces of objects in parallel. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "client/client_posix.h"

#define CUT_PATIENCE_NS (4 * NS_PER_S) /* the last pause; all together twice that */

enum { READ_TRIES = 4 }; /* each further one follows another cold start */

static void data_add(struct client_data *data, struct buf_slice part)
{
    if (part.bytes == 0)
        return;
    assert(data->part_count < CLIENT_PARTS_MAX);
    data->parts[data->part_count++] = part;
    data->bytes += part.bytes;
}

void client_data_fini(struct client_data *data)
{
    for (uint32_t i = 0; i < data->part_count; i++)
        buf_put(data->parts[i].buf);
    data->part_count = 0;
    data->bytes = 0;
}

bool client_part_is_at(const struct buf_slice *part, const void *place)
{
    return part->buf->owner == place && part->offset == 0;
}

uint32_t client_data_copy_range(const struct client_data *data, uint32_t offset, uint32_t bytes,
                                void *out)
{
    uint32_t done = 0;
    for (uint32_t i = 0; i < data->part_count && done < bytes; i++) {
        const uint32_t skip = MIN(offset, data->parts[i].bytes);
        const uint32_t run = MIN(data->parts[i].bytes - skip, bytes - done);
        if (skip > 0 || !client_part_is_at(&data->parts[i], (uint8_t *)out + done))
            memcpy((uint8_t *)out + done, (uint8_t *)buf_slice_data(&data->parts[i]) + skip, run);
        offset -= skip;
        done += run;
    }
    return done;
}

void client_data_copy(const struct client_data *data, void *out)
{
    (void)client_data_copy_range(data, 0, data->bytes, out);
}

/* The part of whole (the file's bytes) that [offset, offset + count) asks for. */
static void data_copy_in(struct client_data *data, struct slice whole, uint64_t offset,
                         uint32_t count)
{
    if (offset >= whole.bytes)
        return;
    uint32_t run = (uint32_t)MIN((uint64_t)count, whole.bytes - offset);
    struct buf *buf = buf_new(run);
    memcpy(buf->data, (const uint8_t *)whole.data + offset, run);
    data_add(data, (struct buf_slice){.buf = buf, .bytes = run});
}

/* 0, or -ERR_NOT_INLINE: the file has moved to objects. */
static may_yield int read_inline(struct client_inode *inode, uint64_t offset, uint32_t bytes,
                                 uint64_t stale_ns, struct client_data *data)
{
    struct client *client = inode->client;
    struct slice known;
    if (known_bytes(inode, stale_ns, &known)) {
        data_copy_in(data, known, offset, bytes);
        return 0;
    }
    struct meta_call meta = {
        .type = RPC_INLINE_READ,
        .req = {.ino = inode->ino, .flags = inode->held.users > 0 ? META_WRITER : 0},
    };
    uint64_t asked_ns = env_now_ns();
    int result = meta_call(client, NULL, &meta);
    if (result == 0 && (!meta.rep.attr_valid || meta.rep.attr.ino != inode->ino ||
                        meta.tail.bytes > META_INLINE_MAX))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0) {
        known_learn_inode(inode, &meta, asked_ns);
        data_copy_in(data, meta.tail, offset, bytes);
        if (inode->attr.change == meta.rep.attr.change)
            known_learn_bytes(inode, meta.tail, asked_ns);
    }
    meta_call_fini(&meta);
    return result;
}

struct read_piece {
    struct gather *gather;
    const struct client_objects *objects;
    void *work; /* of the fiber that reads */
    uint64_t change;
    struct split_piece piece;   /* as wanted */
    struct split_piece aligned; /* as asked */
    void *place;
    struct buf_slice payload;
};

static may_yield void read_piece_fiber(void *arg)
{
    struct read_piece *read = arg;
    fiber_set_work(read->work);
    gather_done(read->gather, read->objects->piece(read->objects->context, &read->aligned,
                                                   read->change, read->place, &read->payload));
}

/* Add the wanted part of a piece: the bytes that came, then zeroes. Takes over the payload. */
static void read_piece_emit(struct read_piece *read)
{
    struct client_data *data = read->objects->data;
    uint32_t skip = read->piece.offset - read->aligned.offset;
    uint32_t have = MAX(read->payload.bytes, skip) - skip;
    uint32_t run = MIN(have, read->piece.bytes);
    uint32_t zeroes = read->piece.bytes - run;
    if (run)
        data_add(data, (struct buf_slice){read->payload.buf, read->payload.offset + skip, run});
    else
        buf_put(read->payload.buf);
    if (zeroes)
        data_add(data, (struct buf_slice){buf_get(read->objects->zeroes), 0, zeroes});
}

int client_read_objects(void *objects, uint64_t end, uint64_t change)
{
    const struct client_objects *read = objects;
    struct split_piece pieces[SPLIT_PIECES_MAX];
    struct read_piece reads[SPLIT_PIECES_MAX];
    struct gather gather;
    uint32_t count = split_range(read->offset, (uint32_t)(end - read->offset), pieces);
    assert(count > 0);
    gather_init(&gather);
    gather.pending = count;
    for (uint32_t i = 0, at = 0; i < count; at += pieces[i++].bytes) {
        reads[i] = (struct read_piece){
            .gather = &gather,
            .objects = read,
            .work = fiber_work(),
            .change = change,
            .piece = pieces[i],
            .aligned = split_align(&pieces[i]),
        };
        if (read->place && reads[i].aligned.bytes == pieces[i].bytes)
            reads[i].place = read->place + at;
        if (i > 0)
            fiber_spawn("client-read", read_piece_fiber, &reads[i]);
    }
    read_piece_fiber(&reads[0]);
    int result = gather_wait(&gather);
    for (uint32_t i = 0; i < count; i++) {
        if (result == 0)
            read_piece_emit(&reads[i]);
        else
            buf_put(reads[i].payload.buf);
    }
    return result;
}

/* If another client has truncated the file since we learnt its size, we ask again. A move to other
 * copies cuts before its record (Q3 in meta/relocate.c). We wait for that, but not for ever. */
int client_below_end(struct client_inode *inode, uint64_t offset, uint64_t end, client_below_fn fn,
                     void *context)
{
    uint64_t pause_ns = CLIENT_BACKOFF_MIN_NS, asked = 0; /* the change that the last answer had */
    for (;;) {
        uint64_t change = pause_ns < CUT_PATIENCE_NS ? inode->attr.change : 0;
        uint64_t stop = MIN(end, inode->attr.size);
        if (stop <= offset || client_inode_inline(inode)) /* I5: no bytes are in objects */
            return 0;
        int result = fn(context, stop, change);
        if (result != -ERR_TRUNCATED)
            return result;
        if (asked == change) {
            fiber_sleep(pause_ns);
            pause_ns *= 2;
        }
        result = client_inode_refresh(inode);
        if (result < 0)
            return result;
        asked = inode->attr.change;
    }
}

static may_yield int read_own_piece(void *inode, const struct split_piece *piece, uint64_t change,
                                    void *place, struct buf_slice *ret_payload)
{
    return cache_read_piece(inode, piece, change, place, ret_payload);
}

/* For client_below_end. Servers keep truncations only in memory (data/cut.c). If a map has come
 * since we learnt the size, the primary that answered may have missed one. Then the bytes count
 * only if the file is unchanged. A lease shows that, or else a new answer. */
static may_yield int read_below(void *objects, uint64_t end, uint64_t change)
{
    const struct client_objects *read = objects;
    struct client_inode *inode = read->context;
    const struct client *client = inode->client;
    const uint64_t learnt_ns = inode->attr_at_ns;
    int result = client_read_objects(objects, end, change);
    if (result < 0 || change == 0 || client_is_past(inode->ino))
        return result;
    const bool new_map = client->map_ns >= learnt_ns;
    if (new_map && (client->options.believe_ns || !known_size_now(inode)))
        result = client_inode_refresh(inode);
    if (result == 0 && new_map && inode->attr.change != change)
        result = -ERR_TRUNCATED;
    if (result < 0)
        client_data_fini(read->data);
    return result;
}

/* 1: nothing was read, because the file is inline again (I5). */
static may_yield int read_once(struct client_inode *inode, uint64_t offset, uint32_t bytes,
                               uint64_t stale_ns, void *place, struct client_data *data)
{
    uint64_t end = offset + bytes;
    int settled = behind_hides(inode, offset, end) ? behind_settle(inode) : 0;
    if (settled < 0)
        return settled;
    if (known_outlived(inode)) {
        int result = client_inode_refresh(inode);
        if (result < 0)
            return result;
    }
    if (client_inode_inline(inode)) {
        int result = read_inline(inode, offset, bytes, stale_ns, data);
        if (result != -ERR_NOT_INLINE)
            return result;
        result = client_inode_refresh(inode);
        if (result < 0)
            return result;
        if (client_inode_inline(inode))
            return 1;
    }
    /* I4: the file may have become shorter, too */
    if (!known_size_now(inode) && !relaxed_is_recent(inode, inode->attr_at_ns, stale_ns)) {
        int result = client_inode_refresh(inode);
        if (result < 0)
            return result;
    }
    struct client_objects read = {read_own_piece, inode, inode->client->zeroes,
                                  offset,         data,  place};
    int result = client_below_end(inode, offset, end, read_below, &read);
    return result == 0 && data->bytes == 0 && client_inode_inline(inode) ? 1 : result;
}

static may_yield int read_inode(struct client_inode *inode, uint64_t offset, uint32_t bytes,
                                uint64_t stale_ns, void *place, struct client_data *data)
{
    for (uint32_t i = 0; i < READ_TRIES; i++) {
        int result = read_once(inode, offset, bytes, stale_ns, place, data);
        if (result <= 0)
            return result;
    }
    return -ERR_CORRUPT_WIRE; /* the server contradicts itself */
}

int client_read(struct client_file *file, uint64_t offset, uint32_t bytes,
                struct client_data *ret_data)
{
    return client_read_to(file, offset, bytes, NULL, ret_data);
}

int client_read_to(struct client_file *file, uint64_t offset, uint32_t bytes, void *place,
                   struct client_data *ret_data)
{
    if (bytes > CLIENT_IO_MAX)
        return -EINVAL;
    struct client_data data = {0};
    struct client_inode *inode = client_inode_get(file->inode); /* the file may be closed */
    int result = 0;
    if (bytes > 0 && offset < META_FILE_SIZE_MAX)
        result = read_inode(inode, offset, bytes, file->stale_ns, place, &data);
    inode->client->stats.read_bytes += data.bytes;
    turn_use(&inode->held.turn, env_now_ns());
    if (result == 0 && !file->quiet) {
        struct wire_attr attr = inode->attr;
        behind_show(inode, &attr);
        client_accessed(inode->client, &attr, inode->unwatched_ns);
    }
    client_inode_put(inode);
    if (result == 0)
        *ret_data = data;
    return result;
}

void client_file_quiet(struct client_file *file, bool quiet)
{
    file->quiet = quiet;
}

bool client_read_counts(const struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return !file->quiet && client_access_counts(file->client, &attr);
}

void client_read_elsewhere(struct client_file *file)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    if (!file->quiet)
        client_accessed(file->client, &attr, file->inode->unwatched_ns);
}
