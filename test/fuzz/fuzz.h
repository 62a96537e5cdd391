/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_H
#define CFS_TEST_FUZZ_H

/* Bytes that others choose, against the code that reads them; see README.md.
 *
 * A target takes any bytes as its input. It hands them to a decoder and uses what that accepts. It
 * may refuse them. It must not crash, hang, or fail an assertion. */

#include "base/bytes.h"

struct fuzz_target {
    const char *name;
    void (*run)(struct slice input);
    void (*make)(void); /* calls fuzz_keep for some true inputs */
};

/* The only list of targets. */
#define FUZZ_TARGETS(X)                                                                            \
    X(frame)   /* a connection's bytes, cut into messages */                                       \
    X(request) /* messages of every type to a server */                                            \
    X(reply)   /* lies to a client, a command or a node */                                         \
    X(fuse)    /* requests of a kernel to the daemon of a mount */                                 \
    X(ring)    /* what a program writes into memory that it shares with that daemon */             \
    X(nfs)     /* calls of all programs to a gateway for NFS */                                    \
    X(marks)   /* a connection's bytes there, cut into records */                                  \
    X(raft)    /* messages to a member of the map group */                                         \
    X(map)     /* a whole map */                                                                   \
    X(delta)   /* the changes since a map that we have */                                          \
    X(command) /* commands of the map group's log */                                               \
    X(row)     /* keys and values of every table, records, sets of changes */                      \
    X(table)   /* rows of a node that it has not written */                                        \
    X(acl)     /* access control lists */                                                          \
    X(disk)    /* a device that was damaged, or written by an enemy */                             \
    X(packed)  /* compressed frames of a device that was damaged */                                \
    X(object)  /* answers of an S3 store; files of credentials */                                  \
    X(token)   /* what people type or paste: tokens, addresses, options */                         \
    X(offer)   /* offers and frames of the other site */                                           \
    X(report)  /* reports of conflicts, and the paths in them */                                   \
    X(spoken)  /* what comes over connections beside the RPCs; a table of decoders */              \
    X(stored)  /* what is stored outside of the store; a table of decoders */                      \
    X(key)     /* key files */

#define X(name)                                                                                    \
    void fuzz_##name(struct slice input);                                                          \
    void fuzz_##name##_make(void);
FUZZ_TARGETS(X)
#undef X

extern const struct fuzz_target fuzz_targets[];
const struct fuzz_target *fuzz_find(const char *name); /* or NULL */

/* The linker puts __wrap_name in the place of `name` (meson.build). */
#define INSTEAD_OF(name) typeof(name) __real_##name, __wrap_##name

/* Once per process, before anything else. */
void fuzz_init(void);

/* Write a true input to the corpus. */
void fuzz_keep(const char *name, const void *data, size_t bytes);
/* To where fuzz_keep writes from now on: an existing directory. */
void fuzz_keep_in(const char *directory);

/* An input that is a list: the next part, which begins with its length (u16). False: none is left.
 */
static inline bool fuzz_next(struct reader *reader, struct slice *ret_part)
{
    size_t bytes = reader_u16(reader);
    if (!reader_ok(reader))
        return false;
    bytes = MIN(bytes, reader_left(reader));
    *ret_part = slice_of(reader_take(reader, bytes), bytes);
    return true;
}
static inline void fuzz_put(struct writer *writer, const void *data, size_t bytes)
{
    writer_u16(writer, (uint16_t)bytes);
    writer_put(writer, data, bytes);
}

#endif
