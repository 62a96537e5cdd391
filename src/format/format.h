/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_FORMAT_H
#define CFS_FORMAT_FORMAT_H

/* Rules for every struct that leaves the process: fixed width, little-endian, naturally aligned,
 * explicit padding that is zero, sizes asserted with FORMAT_SIZE. Used in place; lengths are
 * checked once. */

#include <stddef.h>
#include <stdint.h>

#define FORMAT_SIZE(type, bytes) static_assert(sizeof(type) == (bytes), #type " has a fixed size")
#define FORMAT_OFFSET(type, field, bytes)                                                          \
    static_assert(offsetof(type, field) == (bytes), #type "." #field " has a fixed place")

struct format_uuid {
    uint8_t bytes[16];
};

/* A file, as servers of data know it. The rows of its objects name inode and volume. The others
 * say in which groups the objects are (map_view_of_object). */
struct file_id {
    uint64_t ino;
    uint64_t spread;       /* as in struct file_place */
    uint64_t spread_proof; /* by which servers of data know that it is so (data/cap.c) */
    uint32_t volume;       /* that it lies in */
    uint32_t copies;       /* of the objects that are meant (struct map_class) */
};
FORMAT_SIZE(struct file_id, 32);

/* Where the objects of a file are. The numbers of copies differ only while the file moves, from the
 * first object on (meta/relocate.c). */
struct file_place {
    /* Each object is in the same group as that object of the inode with this number; 0: of the
     * file's own. So copies of a file can share its blocks (data/share.c). */
    uint64_t spread;
    uint16_t copies; /* of objects below moved */
    uint16_t before; /* of all others */
    uint32_t moved;
};
FORMAT_SIZE(struct file_place, 16);
static inline uint32_t file_place_copies(const struct file_place *place, uint32_t index)
{
    return index < place->moved ? place->copies : place->before;
}
/* The spread that puts another file's objects where those of this one are. */
static inline uint64_t file_spread(uint64_t ino, const struct file_place *place)
{
    return place->spread ? place->spread : ino;
}
/* The file, to ask for its object with this index. */
static inline struct file_id file_object(uint64_t ino, uint32_t volume,
                                         const struct file_place *place, uint32_t index)
{
    return (struct file_id){.ino = ino,
                            .spread = place->spread,
                            .volume = volume,
                            .copies = file_place_copies(place, index)};
}

#endif
