/* SPDX-License-Identifier: MIT */
#include "format/disk_cipher.h"

#include "base/crc32c.h"
#include "base/errors.h"

static uint32_t header_crc(const struct disk_cipher_header *header)
{
    struct disk_cipher_header copy = *header;
    copy.crc = 0;
    return crc32c(0, &copy, sizeof copy);
}

void disk_cipher_header_seal(struct disk_cipher_header *header)
{
    header->magic = DISK_CIPHER_MAGIC;
    header->version = DISK_CIPHER_VERSION;
    header->crc = header_crc(header);
}

int disk_cipher_header_check(const struct disk_cipher_header *header)
{
    if (header->magic != DISK_CIPHER_MAGIC)
        return -ERR_NOT_FORMATTED;
    if (header->crc != header_crc(header))
        return -ERR_CORRUPT_DISK;
    return header->version == DISK_CIPHER_VERSION ? 0 : -ERR_WRONG_VERSION;
}
