/* SPDX-License-Identifier: MIT */
/* Encrypted devices: what is written is encrypted on its way, and what is read decrypted.
 *
 * Problem. A disk is stolen, sold, or sent back broken. Whoever has it then must not be able to
 * read what was on it: files, names, keys.
 *
 * Picture.
 *
 *     disk_submit --> waiting --> encrypted into a copy --> zones --> device
 *     done        <-- decrypted where it was read to    <--       <--
 *
 * Each block of 4 KiB is encrypted by itself, with its number on the device. So any block can be
 * read and written alone, parts of a device (disk_open_part) agree with the whole, and the same
 * bytes at two places look different. A cipher of this kind (XTS) changes 16 bytes at a time. So a
 * write that a power loss tears, and a bit that flips, damage what they would damage without it,
 * and the store's checksums find them.
 *
 * Invariants.
 * E1. The caller's bytes stay as they are, since others may be sending them to a peer.
 * E2. Writes, discards and seals go on in the order of submission, as zones need it (disk_zone.c,
 *     Z2). Reads and flushes overtake them: a flush is only for writes that have completed.
 * E3. Copies under way have COPIES_BYTES_MAX, or there is one. Others wait.
 * E4. A block of zeroes on the device is read as zeroes. It was never written, or it was discarded:
 *     the cipher makes no such block, but by a chance of 1 in 2^32768. So what disk_discard
 *     promises (env.h) holds here, too.
 *
 * Not here. Protection against changes: who can write to the device can put back old blocks, and
 * make noise of others. Where the key comes from: disk_key.c.
 *
 * Cost. The reactor's core encrypts, some 4 GB/s. Without a cipher a disk has none of this. */
#include <openssl/evp.h>
#include <string.h>

#include "base/buf.h"
#include "base/plant.h"
#include "base/zero.h"
#include "env/reactor_internal.h"

enum { COPIES_BYTES_MAX = 8 << 20 };

enum way { DECRYPT, ENCRYPT, WAYS };

struct disk_cipher {
    struct list link; /* reactor->ciphers */
    EVP_CIPHER_CTX *ways[WAYS];
    uint64_t copies_bytes;
    struct list waiting; /* struct disk_io */
};

/* A request on its way through the cipher. */
struct cipher_io {
    struct disk_io io;
    struct disk *disk;
    struct disk_io *owner;
    struct buf *copy; /* of a write */
};

static void translate(const struct disk_cipher *cipher, enum way way, uint64_t offset,
                      const uint8_t *from, uint8_t *to)
{
    int bytes = 0;
    uint64_t tweak[2] = {PLANT(DISK_CIPHER_ONE_TWEAK) ? 0 : offset / DISK_BLOCK_BYTES};
    bool done = EVP_CipherInit_ex(cipher->ways[way], NULL, NULL, NULL, (uint8_t *)tweak, way) &&
                EVP_CipherUpdate(cipher->ways[way], to, &bytes, from, DISK_BLOCK_BYTES);
    assert(done && bytes == DISK_BLOCK_BYTES);
}

static void decrypt(const struct disk_cipher *cipher, const struct disk_io *io)
{
    for (uint32_t at = 0; at < io->bytes; at += DISK_BLOCK_BYTES) {
        uint8_t *block = (uint8_t *)io->data + at;
        if (!is_all_zero(block, DISK_BLOCK_BYTES) || PLANT(DISK_CIPHER_HOLES)) /* E4 */
            translate(cipher, DECRYPT, io->offset + at, block, block);
    }
}

static struct buf *encrypt(struct disk_cipher *cipher, const struct disk_io *io)
{
    struct buf *copy = buf_new(io->bytes);
    for (uint32_t at = 0; at < io->bytes; at += DISK_BLOCK_BYTES)
        translate(cipher, ENCRYPT, io->offset + at, (const uint8_t *)io->data + at,
                  copy->data + at);
    if (PLANT(DISK_CIPHER_IN_PLACE))
        memcpy(io->data, copy->data, io->bytes);
    cipher->copies_bytes += io->bytes;
    return copy;
}

/* ---- requests -------------------------------------------------------------------------------- */

static bool has_room(const struct disk_cipher *cipher, const struct disk_io *io)
{
    return io->op != DISK_WRITE || cipher->copies_bytes == 0 ||
           cipher->copies_bytes + io->bytes <= COPIES_BYTES_MAX; /* E3 */
}

static void pass(struct disk *disk, struct disk_io *io);

static void passed(struct disk_io *io)
{
    struct cipher_io *inner = container_of(io, struct cipher_io, io);
    struct disk *disk = inner->disk;
    struct disk_cipher *cipher = disk->cipher;
    struct disk_io *owner = inner->owner;
    if (io->op == DISK_READ && io->result == 0)
        decrypt(cipher, owner);
    if (inner->copy)
        cipher->copies_bytes -= owner->bytes;
    buf_put(inner->copy);
    owner->result = io->result;
    mem_free(inner);
    while (!list_empty(&cipher->waiting) &&
           has_room(cipher, list_first(&cipher->waiting, struct disk_io, link)))
        pass(disk, list_entry(list_pop_front(&cipher->waiting), struct disk_io, link));
    owner->done(owner); /* last: the owner may close the disk */
}

static void pass(struct disk *disk, struct disk_io *io)
{
    if (io->op != DISK_READ && io->op != DISK_WRITE) {
        disk_pass(disk, io);
        return;
    }
    struct cipher_io *inner = mem_alloc(sizeof *inner);
    *inner = (struct cipher_io){.io = *io, .disk = disk, .owner = io};
    inner->io.done = passed;
    if (io->op == DISK_WRITE) {
        inner->copy = encrypt(disk->cipher, io);
        inner->io.data = inner->copy->data;
    }
    disk_pass(disk, &inner->io);
}

void disk_cipher_submit(struct disk *disk, struct disk_io *io)
{
    struct disk_cipher *cipher = disk->cipher;
    bool overtakes = io->op == DISK_READ || io->op == DISK_FLUSH; /* E2 */
    bool first = list_empty(&cipher->waiting) || PLANT(DISK_CIPHER_UNORDERED);
    if (overtakes || (first && has_room(cipher, io)))
        pass(disk, io);
    else
        list_push_back(&cipher->waiting, &io->link);
}

/* ---- life ------------------------------------------------------------------------------------ */

void disk_cipher_attach(struct disk *disk, const uint8_t key[DISK_CIPHER_KEY_BYTES])
{
    struct disk_cipher *cipher = mem_zalloc(sizeof *cipher);
    assert(!disk->cipher);
    list_init(&cipher->waiting);
    for (int way = 0; way < WAYS; way++) {
        cipher->ways[way] = EVP_CIPHER_CTX_new();
        bool ready = cipher->ways[way] &&
                     EVP_CipherInit_ex(cipher->ways[way], EVP_aes_256_xts(), NULL, key, NULL, way);
        assert(ready);
    }
    list_push_back(&disk->reactor->ciphers, &cipher->link);
    disk->cipher = cipher;
    disk->info.encrypted = true;
}

static void contexts_free(struct disk_cipher *cipher)
{
    for (int way = 0; way < WAYS; way++)
        EVP_CIPHER_CTX_free(cipher->ways[way]);
    list_remove(&cipher->link);
}

void disk_cipher_free(struct disk *disk)
{
    if (!disk->cipher)
        return;
    assert(list_empty(&disk->cipher->waiting) && disk->cipher->copies_bytes == 0);
    contexts_free(disk->cipher);
    mem_free(disk->header);
    mem_free(disk->cipher);
    disk->cipher = NULL;
}

void disk_ciphers_drop(struct reactor *reactor)
{
    while (!list_empty(&reactor->ciphers))
        contexts_free(list_first(&reactor->ciphers, struct disk_cipher, link));
}
