/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_WRITE_H
#define CFS_DATA_WRITE_H

#include "data/data_internal.h"

/* Bytes that become part of an object: whole blocks, once those at the edges are merged. */
struct data_put {
    uint64_t first;        /* position of the first block touched */
    uint32_t blocks;       /* touched */
    uint32_t head_skip;    /* bytes of the first block before the range */
    uint32_t end_bytes;    /* bytes of the last block within the range, if not all */
    struct buf_slice data; /* the whole blocks; holds a reference */
    uint32_t crcs[DATA_WRITE_BLOCKS_MAX];
};
/* All but data and crcs. The range lies in one object. */
void data_put_init(struct data_put *put, uint32_t index, uint32_t offset, uint32_t bytes);
/* Complete the blocks of which only a part is put, with their present bytes. The change holds the
 * lock. Errors of data_read. */
may_yield must_check int data_put_merge(struct data_change *change, struct data_put *put);

#endif
