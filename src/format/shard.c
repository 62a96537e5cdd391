/* SPDX-License-Identifier: MIT */
#include "format/shard.h"

#include "base/assert.h"
#include "base/hash.h"
#include "format/disk_meta.h"

enum { NAME_HASH_SEED = 0x636673, SLOTS = 4096 };

void shard_set_add(struct shard_set *set, uint32_t number)
{
    assert(number < SHARD_NUMBERS);
    set->bits[number / 64] |= 1ull << number % 64;
}

uint32_t shard_index(const struct shard_set *set, uint32_t number)
{
    uint32_t index = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(set->bits) && 64 * i < number; i++) {
        const uint64_t below = number - 64 * i < 64 ? (1ull << number % 64) - 1 : UINT64_MAX;
        index += (uint32_t)__builtin_popcountll(set->bits[i] & below);
    }
    return index;
}

uint32_t shard_count(const struct shard_set *set)
{
    return shard_index(set, SHARD_NUMBERS);
}

uint32_t shard_number(const struct shard_set *set, uint32_t index)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(set->bits); i++) {
        for (uint64_t left = set->bits[i]; left != 0; left &= left - 1) {
            if (index-- == 0)
                return 64 * i + (uint32_t)__builtin_ctzll(left);
        }
    }
    return 0; /* a row that is wrong: the shard that is asked refuses */
}

struct shard_set shard_set_of(const struct wire_attr *attr)
{
    struct shard_set set;
    memcpy(&set, &attr->place, sizeof set);
    return set;
}

void shard_map_put(const struct shard_map *map, struct wire_meta_rep *rep)
{
    memcpy(&rep->cookie, &map->split, sizeof rep->cookie);
    memcpy(&rep->attr.place, &map->set, sizeof map->set);
}

struct shard_map shard_map_of(const struct wire_meta_rep *rep)
{
    struct shard_map map = {.set = shard_set_of(&rep->attr)};
    memcpy(&map.split, &rep->cookie, sizeof map.split);
    return map.split.index == 0 ? map : (struct shard_map){0};
}

uint64_t name_hash(struct slice name)
{
    uint64_t hash = hash_bytes(name.data, name.bytes, NAME_HASH_SEED) >> 1;
    if (hash == 0)
        return 1;
    return MIN(hash, (uint64_t)INT64_MAX - 1);
}

uint32_t shard_start(uint32_t shards, uint32_t index)
{
    assert(shards > 0 && index <= shards);
    return (uint32_t)(((uint64_t)SHARD_PLACES * index + shards - 1) / shards);
}

uint32_t shard_share(uint32_t shards, uint32_t place)
{
    assert(place < SHARD_PLACES);
    return (uint32_t)((uint64_t)place * shards / SHARD_PLACES);
}

uint32_t shard_of(const struct shard_map *home, uint32_t place)
{
    if (!home || place < home->split.border)
        return 0;
    return shard_number(&home->set, shard_share(home->split.shards, place));
}

uint32_t shard_border(struct dir_split home, uint32_t index)
{
    const uint32_t from = MAX(home.border, shard_start(home.shards, index));
    return MIN(from, shard_start(home.shards, index + 1));
}

uint32_t shard_end(struct dir_split own)
{
    if (own.shards == 0)
        return SHARD_PLACES;
    return own.index == 0 ? own.border : shard_start(own.shards, own.index + 1u);
}

bool shard_has(struct dir_split own, uint32_t place)
{
    return place < shard_end(own) && (own.index == 0 || place >= own.border);
}

uint64_t shard_ino(uint64_t dir, uint32_t number)
{
    const uint64_t slot = (ino_slot(dir) + number) % SLOTS;
    return number == 0 ? dir : slot << META_INO_BITS | (dir & ((1ull << META_INO_BITS) - 1));
}

/* The latest change has set both times, so an mtime that a program has set ends with the next. */
void shard_add(struct shard_sum *sum, const struct shard_sum *shard)
{
    sum->change += shard->change;
    sum->nlink += shard->nlink - 2 - SHARD_LINKS;
    if (shard->ctime.ns > sum->ctime.ns) {
        sum->ctime = shard->ctime;
        sum->mtime = shard->mtime;
    }
}

void shard_routes_learn(struct shard_routes *routes, uint64_t dir, const struct shard_map *map)
{
    const uint64_t at = hash_u64(dir) % SHARD_ROUTES;
    if (map->split.shards > 0 && map->split.index == 0) {
        routes->rows[at].dir = dir;
        routes->rows[at].home = *map;
    } else if (routes->rows[at].dir == dir) {
        routes->rows[at].dir = 0;
    }
}

const struct shard_map *shard_routes_find(const struct shard_routes *routes, uint64_t dir)
{
    const uint64_t at = hash_u64(dir) % SHARD_ROUTES;
    return dir != 0 && routes->rows[at].dir == dir ? &routes->rows[at].home : NULL;
}
