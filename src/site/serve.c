/* SPDX-License-Identifier: MIT */
/* SITE_READ: a window of a file, for a fetch of the other site (theory in fetch.c). */
#include "base/mem.h"
#include "base/plant.h"
#include "base/zero.h"
#include "site/site_internal.h"

/* Returns whether all is zero. */
static may_yield bool put_pieces(struct site *site, const struct wire_site_read_req *req,
                                 struct slice window, struct writer *writer)
{
    struct squeezer *squeezer = squeeze_may_pay(window) ? site->squeezer : NULL;
    bool all_zero = true;
    for (uint32_t i = 0, at = 0; at < window.bytes; i++, at += SITE_PIECE_BYTES) {
        const struct slice piece = slice_of((const uint8_t *)window.data + at,
                                            MIN(window.bytes - at, (uint32_t)SITE_PIECE_BYTES));
        struct wire_site_frame frame = {
            .method = is_all_zero(piece.data, piece.bytes) ? SITE_PIECE_ZERO : 0};
        all_zero &= frame.method != 0;
        if (req->hashes[i] != 0 && req->hashes[i] == site_hash(piece, req->seed))
            frame.method = SITE_PIECE_SAME;
        if (frame.method != 0) {
            writer_put(writer, &frame, sizeof frame);
            continue;
        }
        frame_put(squeezer, writer, piece, req->seed);
        if (squeezer)
            fiber_yield(); /* the node has other work, too */
    }
    return all_zero;
}

static may_yield int read_window(struct site *site, struct client_file *file,
                                 const struct wire_site_read_req *req, struct writer *writer,
                                 uint64_t *ret_hole_end)
{
    const uint32_t bytes = (uint32_t)MIN(req->size - req->offset, (uint64_t)SITE_WINDOW_BYTES);
    struct wire_attr attr;
    client_file_attr(file, &attr);
    if (!S_ISREG(attr.mode) || !map_view_sends(site_view(site), attr.volume) ||
        attr.size < req->size)
        return -ESTALE;
    struct buf *window = buf_new(bytes);
    int result = PLANT(SITE_SENT_UNSAFE) ? 0 : client_sync_object(file, req->offset); /* S4 */
    if (result == 0)
        result = site_read(file, req->offset, bytes, window->data);
    if (result >= 0)
        result = (uint32_t)result == bytes ? 0 : -ESTALE;
    if (result == 0 && put_pieces(site, req, slice_of(window->data, bytes), writer)) {
        result = client_seek(file, req->offset, false, ret_hole_end);
        *ret_hole_end = result == -ENXIO ? req->size : *ret_hole_end;
        result = result == -ENXIO ? 0 : result;
    }
    buf_put(window);
    return result;
}

void site_serve_read(struct site *site, struct rpc_request *request)
{
    const struct wire_site_read_req *req = request->body;
    struct wire_site_read_rep rep = {0};
    struct client_file *file;
    struct writer writer;
    if (req->offset >= req->size || req->offset % SITE_WINDOW_BYTES != 0 ||
        req->size > META_FILE_SIZE_MAX || req->ino == 0 || req->ino >> 63) {
        rpc_reply_status(request, -ERR_CORRUPT_WIRE);
        return;
    }
    const uint64_t bytes = MIN(req->size - req->offset, (uint64_t)SITE_WINDOW_BYTES);
    struct buf *frames =
        buf_new((uint32_t)(bytes + SITE_WINDOW_PIECES * sizeof(struct wire_site_frame)));
    writer_init(&writer, frames->data, frames->bytes);
    int result = client_open(site->client, &site_reader, req->ino, &file);
    if (result == 0) {
        result = read_window(site, file, req, &writer, &rep.hole_end);
        (void)client_release(file); /* nothing was written */
    }
    const uint32_t used = result == 0 ? (uint32_t)writer_bytes(&writer) : 0;
    line_pace(site, used, false);
    rpc_reply(request, result, &rep, (struct slice){0},
              (struct buf_slice){used ? frames : NULL, 0, used});
    buf_put(frames);
}
