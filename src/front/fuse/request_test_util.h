/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_REQUEST_TEST_UTIL_H
#define CFS_FRONT_FUSE_REQUEST_TEST_UTIL_H

/* A test serves a request in its own fiber. The reply goes to the test's device. */

#include "front/fuse/fuse_internal.h"

/* A request that arrives now. */
static inline struct fuse_request test_request(struct fuse_front *front, struct fuse_device *device)
{
    return (struct fuse_request){.front = front, .device = device, .begun_ns = env_now_ns()};
}

/* Serve count bytes of buf, and put buf. kept is for client_work_begin, and may be NULL.
 * False: the header is refused. */
static inline may_yield bool test_serve_buf(struct fuse_request *request, struct buf *buf,
                                            uint32_t count, struct kept_work *kept)
{
    struct client_work work;
    client_work_begin(&work, request->front->client, kept);
    const bool begun = fuse_request_begin(request, buf, count) == 0;
    if (begun)
        fuse_request_serve(request);
    client_work_end(&work);
    buf_put(buf);
    return begun;
}

/* The same for a header and two parts. This sets head.len. */
static inline may_yield bool test_serve(struct fuse_request *request, struct fuse_in_header head,
                                        struct slice fixed, struct slice rest,
                                        struct kept_work *kept)
{
    head.len = (uint32_t)(sizeof head + fixed.bytes + rest.bytes);
    struct buf *buf = buf_new(head.len);
    struct writer writer;
    writer_init(&writer, buf->data, head.len);
    writer_put(&writer, &head, sizeof head);
    writer_put(&writer, fixed.data, fixed.bytes);
    writer_put(&writer, rest.data, rest.bytes);
    return test_serve_buf(request, buf, head.len, kept);
}

#endif
