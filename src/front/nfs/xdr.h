/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_XDR_H
#define CFS_FRONT_NFS_XDR_H

/* What the code that rpcgen makes of the .x files stands on: libtirpc's routines on memory, and
 * three types of ours. These decode in place, so no length from the wire makes an allocation. */

#include "base/bytes.h"

#pragma push_macro("MIN") /* libtirpc brings <sys/param.h> */
#pragma push_macro("MAX")
#undef MIN
#undef MAX
#include <rpc/types.h>
#include <rpc/xdr.h>
#undef mem_alloc /* and macros with the names of our functions */
#undef mem_free
#pragma pop_macro("MIN")
#pragma pop_macro("MAX")

/* opaque<> and string<>. A decoded one lies in the message, and has no zero byte at its end. */
bool_t xdr_slice(XDR *xdr, struct slice *slice);

/* Bytes that are XDR already. Decoding takes the rest of the message. */
struct encoded {
    struct slice bytes;
};
bool_t xdr_encoded(XDR *xdr, struct encoded *encoded);

/* bitmap4. Words behind the third are dropped. */
struct bits {
    uint32_t words[3];
    bool more; /* one of those had a bit */
};
enum { BITS_COUNT = 96 };
bool_t xdr_bits(XDR *xdr, struct bits *bits);
static inline bool bits_have(const struct bits *bits, uint32_t bit)
{
    return (bits->words[bit / 32] >> (bit % 32)) & 1;
}
static inline void bits_add(struct bits *bits, uint32_t bit)
{
    bits->words[bit / 32] |= 1u << (bit % 32);
}

/* A value with its routine. */
typedef bool_t (*xdr_fn)(XDR *xdr, void *value);
struct xdr_item {
    xdr_fn fn; /* NULL: void */
    void *value;
};
#define XDR_FN(type) ((xdr_fn)(void (*)(void))xdr_##type)
/* The call in sizeof checks the pointer's type. */
#define XDR_ITEM(type, ...)                                                                        \
    ((struct xdr_item){XDR_FN(type), ((void)sizeof(xdr_##type(NULL, __VA_ARGS__)), __VA_ARGS__)})
#define XDR_VOID ((struct xdr_item){0})

/* Encode or decode. False: there is no room, or the bytes are no such value. What is decoded into
 * must be zero. If its type has arrays or optional parts, end it with xdr_item_fini, in any
 * case. */
must_check bool xdr_item(XDR *xdr, struct xdr_item item);
void xdr_item_fini(struct xdr_item item);
/* bytes are borrowed, and begin at a multiple of 4. */
void xdr_read(XDR *xdr, struct slice bytes);
/* Encode into room for so many bytes, which is enough. */
struct slice xdr_write(void *room, uint32_t bytes, struct xdr_item item);

static inline struct slice slice_of_text(const char *text)
{
    return slice_of(text, strlen(text));
}

#endif
