/* SPDX-License-Identifier: MIT */
#include "front/nfs/xdr.h"

enum { BITMAP_WORDS_MAX = 64 };

static bool run(XDR *xdr, struct slice *slice)
{
    const uint32_t padded = (uint32_t)round_up(slice->bytes, BYTES_PER_XDR_UNIT);
    uint8_t *place = padded >= slice->bytes ? (uint8_t *)XDR_INLINE(xdr, padded) : NULL;
    if (!place)
        return false;
    if (xdr->x_op == XDR_DECODE) {
        slice->data = place;
    } else if (slice->bytes > 0) {
        memcpy(place, slice->data, slice->bytes);
        memset(place + slice->bytes, 0, padded - slice->bytes);
    }
    return true;
}

bool_t xdr_slice(XDR *xdr, struct slice *slice)
{
    return xdr->x_op == XDR_FREE || (xdr_uint32_t(xdr, &slice->bytes) && run(xdr, slice));
}

bool_t xdr_encoded(XDR *xdr, struct encoded *encoded)
{
    if (xdr->x_op == XDR_DECODE)
        encoded->bytes.bytes = (uint32_t)round_down(xdr->x_handy, BYTES_PER_XDR_UNIT);
    return xdr->x_op == XDR_FREE || run(xdr, &encoded->bytes);
}

bool_t xdr_bits(XDR *xdr, struct bits *bits)
{
    uint32_t count = ARRAY_COUNT(bits->words);
    while (count > 0 && bits->words[count - 1] == 0)
        count--;
    if (!xdr_uint32_t(xdr, &count) || count > BITMAP_WORDS_MAX)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t unknown = 0;
        if (!xdr_uint32_t(xdr, i < ARRAY_COUNT(bits->words) ? &bits->words[i] : &unknown))
            return false;
        bits->more |= unknown != 0;
    }
    return true;
}

/* The routines take pointers to their own types. */
#ifdef __clang__
__attribute__((no_sanitize("function")))
#endif
bool xdr_item(XDR *xdr, struct xdr_item item)
{
    return !item.fn || item.fn(xdr, item.value);
}

void xdr_item_fini(struct xdr_item item)
{
    XDR xdr = {.x_op = XDR_FREE};
    const bool whole = xdr_item(&xdr, item);
    (void)whole; /* it ends where decoding has ended */
}

void xdr_read(XDR *xdr, struct slice bytes)
{
    union {
        const void *read_only;
        char *as_libtirpc_wants;
    } data = {bytes.data};
    xdrmem_create(xdr, data.as_libtirpc_wants, bytes.bytes, XDR_DECODE);
}

struct slice xdr_write(void *room, uint32_t bytes, struct xdr_item item)
{
    XDR xdr;
    xdrmem_create(&xdr, room, bytes, XDR_ENCODE);
    const bool fits = xdr_item(&xdr, item);
    assert(fits);
    return slice_of(room, xdr_getpos(&xdr));
}
