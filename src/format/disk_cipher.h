/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_CIPHER_H
#define CFS_FORMAT_DISK_CIPHER_H

/* What lies in the clear on an encrypted device: a header, twice. Everything behind it is
 * encrypted, AES-256-XTS, each 4 KiB by itself, with its number on the device (64 bits, then
 * zeroes) as the tweak. What comes first there is the store (disk_store.h).
 *
 *   not zoned   header at 0 and at 512 KiB; encrypted from 1 MiB on
 *   zoned       header at the start of the first two zones; encrypted from the third one on
 */

#include "format/format.h"

enum {
    DISK_CIPHER_VERSION = 1,
    DISK_CIPHER_BYTES = 4096,
    DISK_CIPHER_COPIES = 2,
    DISK_CIPHER_KEY_BYTES = 64, /* two of AES-256 */
    DISK_CIPHER_AREA = 1 << 20, /* not zoned: both copies and the room behind them */
};
#define DISK_CIPHER_MAGIC 0x7470797243464321ull /* "!CFCrypt" */

/* The device's key is encrypted (AES-256-GCM; what stands before the nonce is protected, too) with
 * the disk key of its cluster. */
struct disk_cipher_header {
    uint64_t magic;
    uint32_t version;
    uint32_t crc; /* CRC-32C, computed with this field zero */
    struct format_uuid cluster;
    uint8_t nonce[12];
    uint8_t tag[16];
    uint8_t key[DISK_CIPHER_KEY_BYTES];
    uint8_t zero[DISK_CIPHER_BYTES - 124];
};
FORMAT_SIZE(struct disk_cipher_header, DISK_CIPHER_BYTES);
FORMAT_OFFSET(struct disk_cipher_header, nonce, 32);

/* 0, -ERR_NOT_FORMATTED (other magic), -ERR_WRONG_VERSION, -ERR_CORRUPT_DISK. */
int disk_cipher_header_check(const struct disk_cipher_header *header);
void disk_cipher_header_seal(struct disk_cipher_header *header);

#endif
