/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_DATA_IO_H
#define CFS_CLIENT_DATA_IO_H

/* Bytes of objects (data_io.c), and of files (op_write.c). */

#include "base/buf.h"
#include "format/split.h"

struct client;
struct client_data;
struct client_inode;
struct rpc_call;

/* Give the throttles for reads and writes their first limits. */
void client_throttles_init(struct client *client);
/* change: the change number that the known size belongs to; 0: read in any case. -ERR_TRUNCATED:
 * the object was cut since. place: NULL, or as for client_read_to. */
may_yield must_check int client_read_piece(struct client_inode *inode,
                                           const struct split_piece *piece, uint64_t change,
                                           void *place, struct buf_slice *ret_payload);
/* Who reads: a client, or one of its lanes (pass.c). */
struct client_reader {
    struct rpc *rpc;
    const struct map_view *view; /* the caller keeps it */
    uint64_t session;
    struct client_stats *stats;
};
/* Take the blocks out of the answer to an OBJ_READ, or get them from where it leads.
 * CLIENT_READ_MISLED: they are not to be had there (G2 in data/direct.c). -ERR_CORRUPT_WIRE,
 * -ERR_CORRUPT_DATA. */
enum { CLIENT_READ_MISLED = 1 };
may_yield must_check int client_read_take(const struct client_reader *reader, uint64_t ino,
                                          const struct split_piece *piece,
                                          const struct rpc_call *call,
                                          struct buf_slice *ret_payload);
/* The blocks to which an OBJ_READ has led; rep->leads > 0. Any error: ask its server for them. */
may_yield must_check int client_read_direct(const struct client_reader *reader,
                                            const struct wire_obj_rep *rep, struct slice tail,
                                            struct buf_slice *ret_payload);
/* A read of objects. piece is as client_read_piece. */
typedef may_yield int (*client_piece_fn)(void *context, const struct split_piece *piece,
                                         uint64_t change, void *place,
                                         struct buf_slice *ret_payload);
struct client_objects {
    client_piece_fn piece;
    void *context;
    struct buf *zeroes; /* DATA_IO_MAX of them */
    uint64_t offset;
    struct client_data *data;
    uint8_t *place; /* as of client_read_to */
};
/* Add the bytes up to end to the data of a struct client_objects. Errors of its piece. */
may_yield must_check int client_read_objects(void *objects, uint64_t end, uint64_t change);
/* P2 in pass.c. ino 0: all. */
void client_passes_void(struct client *client, uint64_t ino);
/* The end of a file, as the holder of its write lease knew it. */
struct client_end {
    uint64_t change;        /* of the inode then */
    uint64_t version;       /* map version by which we had the lease */
    uint32_t life;          /* of its group then */
    struct file_time mtime; /* of the bytes, if programs have seen it; else 0 */
    struct kept_call *kept; /* as in meta_call, for the request that puts them into the file */
};
/* When bytes were written, as programs have seen it; 0: they have not. */
struct file_time client_inode_seen(const struct client_inode *inode, const struct client_end *end);
/* GROW, once the bytes up to size are in objects. -ERR_REVOKED: the write lease was taken away. */
may_yield must_check int client_inode_tell(struct client_inode *inode, uint64_t size,
                                           const struct client_end *end, uint32_t flags);
/* begun->change: the inode's when the write began; version 0: the piece has its place whatever
 * others do. -ERR_REVOKED: it has its place at the end, and the write lease was taken from us. */
may_yield must_check int client_write_piece(struct client_inode *inode,
                                            const struct split_piece *piece, struct buf_slice data,
                                            const struct client_end *begun);
/* Write to objects, and leave the size. held: as the caller has the write lease. Errors of
 * client_write_piece. */
may_yield must_check int client_write_bytes(struct client_inode *inode, uint64_t offset,
                                            struct buf_slice data, const struct client_end *held);
/* Bytes on their way to objects of a file, wherever they come from. */
struct client_put {
    uint64_t offset;
    uint64_t stop;
    bool sparse; /* some of them may become holes */
    /* Puts them there, and leaves the size. begun: as for client_write_piece. */
    may_yield int (*fn)(void *context, const struct client_end *begun);
    void *context;
};
/* Put the bytes, and then set the new size, so that no reader finds the size without the bytes. The
 * caller uses the write lease. end: as for client_write_inode. -ERR_TRUNCATED: begin anew. */
may_yield must_check int client_put_objects(struct client_inode *inode,
                                            const struct client_put *put,
                                            const struct client_end *end);
/* Call it before bytes go to objects and leave a gap behind the end of the file, with the write
 * lease in use. Has servers cut what a cold start may have left there (meta/stray.c). */
may_yield must_check int client_clear_gap(struct client_inode *inode);
/* Bytes that were to reach up to stop have failed so. Have servers drop what came. */
may_yield void client_cut_strays(struct client_inode *inode, uint64_t stop, int error);
/* A program has taken O_APPEND from its descriptor, or stores into a mapping of such a file. The
 * kernel does not know that it may not. */
bool client_must_append(const struct client_file *file);
/* client_write for a range that is checked. end: NULL, or offset is the end of the file, and the
 * caller uses the write lease alone. Then -ERR_REVOKED and -ERR_TRUNCATED: it was not written, and
 * the end may be another one. */
may_yield must_check int client_write_inode(struct client_inode *inode, uint64_t offset,
                                            struct buf_slice data, const struct client_end *end);
/* Do something with the bytes from offset on of a large file whose size is known: up to end, or to
 * where the file ends. fn returns -ERR_TRUNCATED if the file was truncated since it had that change
 * number (0: not to be compared); then it is called again. It is not called if there are no bytes.
 * Returns what fn does. */
typedef may_yield int (*client_below_fn)(void *context, uint64_t end, uint64_t change);
may_yield must_check int client_below_end(struct client_inode *inode, uint64_t offset, uint64_t end,
                                          client_below_fn fn, void *context);
/* Where bytes are copied from. */
struct client_origin {
    struct file_id file;
    struct wire_cap cap;
    uint64_t offset;
    uint64_t change; /* as for client_read_piece */
    uint64_t map;    /* wire_obj_req.from_map */
    bool sparse;     /* the file may have holes */
};
/* OBJ_COPY to a range inside one object, of any length. -ERR_TRUNCATED: the other file may have
 * been truncated since its change. -ERR_CONN_LOST: the servers do not reach each other. After
 * both, a part may be copied. */
may_yield must_check int client_copy_piece(struct client_inode *inode,
                                           const struct split_piece *piece,
                                           const struct client_origin *from,
                                           const struct client_end *begun);
/* INLINE_WRITE, with these META_ flags. end as above. */
may_yield must_check int client_write_inline(struct client_inode *inode, uint64_t offset,
                                             struct slice data, const struct client_end *end,
                                             uint32_t flags);
/* OBJ_PUNCH of a range inside one object; keeps_room: OBJ_ROOM. */
may_yield must_check int client_punch_piece(struct client_inode *inode,
                                            const struct split_piece *piece, bool keeps_room);
/* OBJ_ALLOCATE of a range inside one object. */
may_yield must_check int client_allocate_piece(struct client_inode *inode,
                                               const struct split_piece *piece);

#endif
