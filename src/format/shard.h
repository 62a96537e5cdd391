/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_SHARD_H
#define CFS_FORMAT_SHARD_H

/* Which shard of a split directory has a name, and how shards add up (theory in meta/shard.c).
 * Pure. Clients and servers compute the same. */

#include "base/bytes.h"
#include "format/wire_meta.h"

/* A shard's *number* says how many slots it lies behind the directory. Its *index* says how many
 * shards have a lower number. */
enum { SHARDS_MAX = 64, SHARD_NUMBERS = 128, SHARD_ROUTES = 256 };
/* A name's place is the upper part of its hash: from 0 to below this. */
#define SHARD_PLACES (1u << 31)
/* Added to nlink in each shard. A subdirectory may be counted in one and removed in another. */
#define SHARD_LINKS (1u << 30)
/* For so long from its question, a mount may use the rights in the answer to its change of a name
 * without a lease. */
#define SHARD_ECHO_NS (20ull * 1000 * 1000)

/* In the row of a shard. All but moves is 0 in a directory that is not split. */
struct dir_split {
    /* Shard 0 has the places below it. Another shard has those from it to the end of its share. */
    uint32_t border;
    uint16_t moves; /* counts changes of border, and wraps */
    uint8_t shards;
    uint8_t index; /* of this one */
};
FORMAT_SIZE(struct dir_split, 8);

/* The numbers that the shards have. 0 is always among them. Rows and attributes have it where those
 * of files say where the objects are. */
struct shard_set {
    uint64_t bits[SHARD_NUMBERS / 64];
};
FORMAT_SIZE(struct shard_set, sizeof(struct file_place));
void shard_set_add(struct shard_set *set, uint32_t number);
uint32_t shard_count(const struct shard_set *set);
/* index: below the count. */
uint32_t shard_number(const struct shard_set *set, uint32_t index);
uint32_t shard_index(const struct shard_set *set, uint32_t number);
struct shard_set shard_set_of(const struct wire_attr *attr);

/* What a shard knows of where names are. All zeroes: ask shard 0. */
struct shard_map {
    struct dir_split split;
    struct shard_set set;
};
/* In an answer -ERR_ELSEWHERE. Only what shard 0 says helps; all else is read as zeroes. */
void shard_map_put(const struct shard_map *map, struct wire_meta_rep *rep);
struct shard_map shard_map_of(const struct wire_meta_rep *rep);

/* Directory order: 63 bits, never 0 and never the highest, so that hash + 1 is a cookie. */
uint64_t name_hash(struct slice name);
/* Of a hash, or of a cookie; and the first cookie of a place. */
static inline uint32_t shard_place(uint64_t hash)
{
    return hash >> 32 < SHARD_PLACES ? (uint32_t)(hash >> 32) : SHARD_PLACES - 1;
}
static inline uint64_t shard_cookie(uint32_t place)
{
    return (uint64_t)place << 32;
}
/* Where the share of a shard begins. index may be shards: where the last one ends. */
uint32_t shard_start(uint32_t shards, uint32_t index);
/* The index of the shard whose share has the place. */
uint32_t shard_share(uint32_t shards, uint32_t place);
/* The number of the shard that has the place now. home: of shard 0; NULL: not known. */
uint32_t shard_of(const struct shard_map *home, uint32_t place);
/* What the row of another shard says, if that of shard 0 says home. */
uint32_t shard_border(struct dir_split home, uint32_t index);
/* Does the shard with this row have the place, and where do its places end? */
bool shard_has(struct dir_split own, uint32_t place);
uint32_t shard_end(struct dir_split own);
/* An inode number in the slot of the shard, to find its group by. */
uint64_t shard_ino(uint64_t dir, uint32_t number);

/* What each shard keeps of the directory's attributes by itself. */
struct shard_sum {
    uint64_t change;
    struct file_time mtime;
    struct file_time ctime;
    uint32_t nlink;
};
static inline struct shard_sum shard_sum_of(const struct wire_attr *attr)
{
    return (struct shard_sum){attr->change, attr->mtime, attr->ctime, attr->nlink};
}
/* A sum begins as { .nlink = 2 }. */
void shard_add(struct shard_sum *sum, const struct shard_sum *shard);

/* What somebody has last heard of split directories. It is a guess: the shard that is asked checks.
 * All zeroes is empty. */
struct shard_routes {
    struct {
        uint64_t dir;
        struct shard_map home;
    } rows[SHARD_ROUTES];
};
/* If the map is not that of shard 0 of a split directory, the directory is forgotten. */
void shard_routes_learn(struct shard_routes *routes, uint64_t dir, const struct shard_map *map);
/* NULL: nothing is known. */
const struct shard_map *shard_routes_find(const struct shard_routes *routes, uint64_t dir);

#endif
