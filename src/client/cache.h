/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CACHE_H
#define CFS_CLIENT_CACHE_H

/* File data on a local disk (theory in cache.c and cache_log.c). */

#include "base/buf.h"
#include "format/disk_cache.h"
#include "format/split.h"

struct cache_log;
struct client_inode;
struct client_stats;
struct disk;

/* As client_read_piece, from the cache if it has the bytes. */
may_yield must_check int cache_read_piece(struct client_inode *inode,
                                          const struct split_piece *piece, uint64_t change,
                                          void *place, struct buf_slice *ret_payload);

/* ---- chunks by key (cache_log.c) ------------------------------------------------------------- */

enum { CACHE_GET_MAX = DATA_IO_MAX / CACHE_CHUNK_BYTES };

/* Starts a fiber. disk has room for a segment at least. It and stats outlive the log, which is
 * never freed. */
struct cache_log *cache_log_new(struct disk *disk, struct client_stats *stats);
/* Is the disk left alone at present, because it has failed? */
bool cache_log_rests(const struct cache_log *log);
/* The chunk of that key and those behind it, count in all, whole and checked; for buf_put. NULL:
 * one is missing or damaged, or the disk does not answer in time. */
may_yield struct buf *cache_log_get(struct cache_log *log, const struct disk_cache_entry *key,
                                    uint32_t count);
/* Have a chunk written soon, unless too much waits. It takes its own reference to the bytes. */
void cache_log_put(struct cache_log *log, const struct disk_cache_entry *key,
                   struct buf_slice bytes);
/* Until all that was put is written, or the deadline. log may be NULL. */
may_yield void cache_log_drain(struct cache_log *log, uint64_t deadline_ns);

#endif
