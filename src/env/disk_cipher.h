/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_DISK_CIPHER_H
#define CFS_ENV_DISK_CIPHER_H

/* Encrypted devices. All that is written to one is encrypted below disk_submit, and what is read
 * decrypted, so nobody above notices. Theory: disk_cipher.c, and disk_key.c for the keys. */

#include "env/env.h"
#include "format/disk_cipher.h"

enum { DISK_KEY_BYTES = 32 }; /* of the cluster's disk key */

/* Where this machine keeps the disk keys of its clusters: not on the devices that need them. */
struct disk_keyring {
    /* -ERR_NO_DISK_KEY: there is none; or another error. */
    int (*find)(void *context, const struct format_uuid *cluster, uint8_t ret_key[DISK_KEY_BYTES]);
    /* Durably. */
    int (*keep)(void *context, const struct format_uuid *cluster,
                const uint8_t key[DISK_KEY_BYTES]);
    void *context;
};
/* The running reactor uses it from now on; it is borrowed. NULL: there is no key. */
void disk_use_keyring(const struct disk_keyring *keyring);

/* Is the device encrypted, and with the key of which cluster? 1, 0, or an error: -ERR_CORRUPT_DISK
 * (it was, but both copies of its header are damaged), -ERR_WRONG_VERSION, -EIO. */
may_yield must_check int disk_cipher_look(struct disk *disk, struct format_uuid *ret_cluster);
/* Call it before the first use of a disk that may be encrypted. If it is, then from now on the disk
 * is what lies behind the header, in the clear, and that much smaller. A damaged copy of the header
 * is repaired. Errors of disk_cipher_look; -ERR_NO_DISK_KEY; -ERR_WRONG_DISK_KEY; errors of the
 * keyring. Nothing can be done with the disk then but to look, erase and close. */
may_yield must_check int disk_cipher_open(struct disk *disk);
/* Are both copies of the header as they were? Else write them anew. For an open disk; of parts, the
 * first one does it. How many were bad, or an error. */
may_yield must_check int disk_cipher_scrub(struct disk *disk);
/* Make a whole device encrypted, with a new key. The cluster's disk key follows from its authority
 * (env/key.h), and is in the keyring before anything is written. Then call disk_cipher_open. The
 * device had no header before. */
may_yield must_check int disk_cipher_new(struct disk *disk, const struct format_uuid *cluster,
                                         const char *authority);
/* Make an encrypted device, not opened by disk_cipher_open, a plain one: its key is overwritten. So
 * nobody can ever read what was on it. */
may_yield must_check int disk_cipher_erase(struct disk *disk);

#endif
