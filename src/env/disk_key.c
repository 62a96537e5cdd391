/* SPDX-License-Identifier: MIT */
/* The keys of encrypted devices.
 *
 * Problem. A node reads its device when it starts, also when all servers have lost power and no
 * other one is up yet. But who has the device alone must not be able to read it.
 *
 * Picture.
 *
 *     the cluster's authority --HKDF--> its disk key --AES-256-GCM--> the device's key
 *     (a node gets it when it        (in the machine's            (random; in the device's
 *     has proved itself)              keyring)                     header, format/disk_cipher.h)
 *
 * Invariants.
 * K1. The keyring has the disk key durably before a device depends on it.
 * K2. The copies of a header are written one after the other, and the first is durable before the
 *     second is touched. So a crash leaves one that is whole.
 * K3. Two good copies are equal, since both are erased before a device gets another key.
 * K4. Who has the device open has the header in memory. So a scrub replaces even both copies.
 *
 * Crash cases. While a device is made encrypted: it has no header yet, or a good one with nothing
 * behind it. Both are formatted again. */
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <string.h>

#include "base/log.h"
#include "base/plant.h"
#include "env/reactor_internal.h"

void disk_use_keyring(const struct disk_keyring *keyring)
{
    reactor_self()->keyring = keyring;
}

/* ---- ciphers --------------------------------------------------------------------------------- */

static void derive(const char *authority, uint8_t ret_key[DISK_KEY_BYTES])
{
    static char digest[] = "SHA256", label[] = "ClaudeFS disks";
    const OSSL_PARAM params[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, (void *)(uintptr_t)authority,
                                          strlen(authority)),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, label, sizeof label - 1),
        OSSL_PARAM_construct_end(),
    };
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    EVP_KDF_CTX *context = EVP_KDF_CTX_new(kdf);
    bool made = context && EVP_KDF_derive(context, ret_key, DISK_KEY_BYTES, params) > 0;
    assert(made);
    EVP_KDF_CTX_free(context);
    EVP_KDF_free(kdf);
}

enum { UNWRAP, WRAP };

/* The device's key into its header, or out of it. False: it is not this disk key. */
static bool wrap(int way, const uint8_t disk_key[DISK_KEY_BYTES], struct disk_cipher_header *header,
                 uint8_t device_key[DISK_CIPHER_KEY_BYTES])
{
    int bytes, rest;
    const uint8_t *from = way == WRAP ? device_key : header->key;
    uint8_t *to = way == WRAP ? header->key : device_key;
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    bool done =
        context &&
        EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, disk_key, header->nonce, way) &&
        EVP_CipherUpdate(context, NULL, &bytes, header->cluster.bytes, sizeof header->cluster) &&
        EVP_CipherUpdate(context, to, &bytes, from, DISK_CIPHER_KEY_BYTES) &&
        (way == WRAP ||
         EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, sizeof header->tag, header->tag)) &&
        EVP_CipherFinal_ex(context, to + bytes, &rest) &&
        (way == UNWRAP ||
         EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, sizeof header->tag, header->tag));
    EVP_CIPHER_CTX_free(context);
    return done;
}

/* ---- the header ------------------------------------------------------------------------------ */

static struct disk_cipher_header *header_alloc(void)
{
    struct disk_cipher_header *header = mem_alloc_aligned(sizeof *header, DISK_BLOCK_BYTES);
    memset(header, 0, sizeof *header);
    return header;
}

static void header_free(struct disk_cipher_header *header)
{
    OPENSSL_cleanse(header, sizeof *header);
    mem_free(header);
}

/* Where the copies are, on the whole device. */
static uint64_t area_bytes(const struct disk *disk)
{
    uint64_t zone = disk->info.zone_bytes;
    return zone ? DISK_CIPHER_COPIES * zone : DISK_CIPHER_AREA;
}
static uint64_t copy_offset(const struct disk *disk, uint32_t copy)
{
    return copy * (area_bytes(disk) / DISK_CIPHER_COPIES);
}

static may_yield int copy_read(struct disk *disk, uint32_t copy, struct disk_cipher_header *header)
{
    uint64_t offset = copy_offset(disk, copy);
    if (disk->zones && disk_zone_holds(disk, offset) < sizeof *header)
        return -ERR_NOT_FORMATTED;
    int result = disk_run_device(disk, DISK_READ, offset, header, sizeof *header);
    return result < 0 ? result : disk_cipher_header_check(header);
}

static may_yield int copy_write(struct disk *disk, uint32_t copy, struct disk_cipher_header *header)
{
    uint64_t offset = copy_offset(disk, copy);
    int result = disk_run_device(disk, DISK_WRITE, offset, header, sizeof *header);
    if (result == 0 && disk->zones) /* the write has emptied the zone first */
        result = disk_run_device(disk, DISK_SEAL, offset, NULL, disk->info.zone_bytes);
    return result < 0 ? result : disk_flush(disk);
}

static may_yield int copy_erase(struct disk *disk, uint32_t copy)
{
    struct disk_cipher_header *nothing = header_alloc();
    uint64_t offset = copy_offset(disk, copy);
    int result = disk->zones
                     ? disk_run_device(disk, DISK_DISCARD, offset, NULL, disk->info.zone_bytes)
                     : disk_run_device(disk, DISK_WRITE, offset, nothing, sizeof *nothing);
    header_free(nothing);
    return result < 0 ? result : disk_flush(disk);
}

/* 1: there is a good copy; bad copies are named by their bits. 0: there is none. A plain device has
 * other things where the second copy would be, or nothing: if that cannot be read, it is plain. */
static may_yield int header_read(struct disk *disk, struct disk_cipher_header *ret_header,
                                 uint32_t *ret_bad)
{
    struct disk_cipher_header *header = header_alloc();
    bool found = false;
    int worst = 0;
    *ret_bad = 0;
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES && disk->device_bytes > area_bytes(disk); i++) {
        int result = copy_read(disk, i, header);
        if (result < 0)
            *ret_bad |= 1u << i;
        else if (!found)
            *ret_header = *header;
        found |= result == 0;
        if (result < 0 && result != -ERR_NOT_FORMATTED && (i == 0 || result != -EIO))
            worst = result;
        if (i == 0 && PLANT(DISK_HEADER_ONCE))
            break;
    }
    header_free(header);
    return found ? 1 : worst;
}

int disk_cipher_look(struct disk *disk, struct format_uuid *ret_cluster)
{
    struct disk_cipher_header *header = header_alloc();
    uint32_t bad;
    int result = header_read(disk, header, &bad);
    *ret_cluster = header->cluster;
    header_free(header);
    return result;
}

/* ---- open ------------------------------------------------------------------------------------ */

static int unwrap(const struct disk *disk, struct disk_cipher_header *header,
                  uint8_t device_key[DISK_CIPHER_KEY_BYTES])
{
    const struct disk_keyring *keyring = disk->reactor->keyring;
    uint8_t disk_key[DISK_KEY_BYTES];
    if (!keyring)
        return -ERR_NO_DISK_KEY;
    int result = keyring->find(keyring->context, &header->cluster, disk_key);
    if (result == 0 && !wrap(UNWRAP, disk_key, header, device_key))
        result = -ERR_WRONG_DISK_KEY;
    OPENSSL_cleanse(disk_key, sizeof disk_key);
    return result;
}

/* K2. What is right is in memory: disk->header. */
static may_yield int repair(struct disk *disk, uint32_t bad)
{
    int result = 0;
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES && result == 0; i++) {
        if (!(bad & 1u << i))
            continue;
        result = copy_write(disk, i, disk->header);
        log_warn("disk-header", "path=%s copy=%u why=\"it was damaged\" repair=%s", disk->info.path,
                 i, result < 0 ? error_name(result) : "done");
    }
    return result;
}

static bool may_repair(const struct disk *disk)
{
    return !disk->info.read_only && disk->part_offset == area_bytes(disk);
}

int disk_cipher_scrub(struct disk *disk)
{
    uint32_t bad = 0;
    if (!disk->cipher || !may_repair(disk))
        return 0;
    struct disk_cipher_header *copy = header_alloc();
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES; i++) {
        if (copy_read(disk, i, copy) < 0 || memcmp(copy, disk->header, sizeof *copy) != 0)
            bad |= 1u << i;
    }
    header_free(copy);
    int result = repair(disk, bad);
    return result < 0 ? result : __builtin_popcount(bad);
}

enum { ALIKE_BYTES = 128, ALIKE_LEAST = 32 };

/* The first copy is bad. Is it one that was damaged, or erased? Somebody else may have begun to use
 * the device: then it is his, and nothing is written there. */
static may_yield int check_owner(struct disk *disk, const struct disk_cipher_header *good)
{
    static const struct disk_cipher_header nothing;
    struct disk_cipher_header *first = header_alloc();
    int result = disk_run_device(disk, DISK_READ, 0, first, sizeof *first);
    const uint8_t *bytes = (const uint8_t *)first, *wanted = (const uint8_t *)good;
    uint32_t alike = 0;
    for (uint32_t i = 0; i < ALIKE_BYTES; i++)
        alike += bytes[i] == wanted[i];
    const bool ours =
        result < 0 || alike >= ALIKE_LEAST || memcmp(first, &nothing, sizeof nothing) == 0;
    header_free(first);
    if (ours)
        return 0;
    log_error("disk-header",
              "path=%s why=\"something else begins on the disk, and a header of ours is left\" "
              "effect=\"it is not used\" fix=\"if that is damage, and nobody else uses the disk: "
              "dd if=%s of=%s bs=4096 skip=%u count=1 conv=notrunc\"",
              disk->info.path, disk->info.path, disk->info.path,
              DISK_CIPHER_AREA / DISK_CIPHER_COPIES / DISK_BLOCK_BYTES);
    return -ERR_NOT_FORMATTED;
}

int disk_cipher_open(struct disk *disk)
{
    struct disk_cipher_header *header = header_alloc();
    uint8_t key[DISK_CIPHER_KEY_BYTES];
    uint32_t bad;
    uint64_t area = area_bytes(disk);
    int result = header_read(disk, header, &bad);
    bool encrypted = result > 0;
    if (encrypted)
        result = (bad & 1) && !disk->zones ? check_owner(disk, header) : 0;
    if (encrypted && result == 0)
        result = unwrap(disk, header, key);
    if (encrypted && result == 0) {
        disk_cipher_attach(disk, key);
        disk->header = header;
        disk->part_offset += area;
        if (disk->part_offset >= disk->device_bytes)
            result = -ENXIO;
        else
            disk->info.size_bytes =
                MIN(disk->info.size_bytes, disk->device_bytes - disk->part_offset);
        if (may_repair(disk))
            (void)!repair(disk, bad); /* has been logged; the other copy is good */
    } else {
        header_free(header);
    }
    OPENSSL_cleanse(key, sizeof key);
    return result;
}

/* ---- new and gone ---------------------------------------------------------------------------- */

int disk_cipher_new(struct disk *disk, const struct format_uuid *cluster, const char *authority)
{
    const struct disk_keyring *keyring = disk->reactor->keyring;
    uint8_t disk_key[DISK_KEY_BYTES], device_key[DISK_CIPHER_KEY_BYTES];
    assert(!disk->cipher && disk->info.size_bytes == disk->device_bytes);
    if (!keyring)
        return -ERR_NO_DISK_KEY;
    if (disk->device_bytes <= area_bytes(disk))
        return -ENOSPC;
    derive(authority, disk_key);
    env_entropy_fill(device_key, sizeof device_key);
    struct disk_cipher_header *header = header_alloc();
    header->cluster = *cluster;
    env_entropy_fill(header->nonce, sizeof header->nonce);
    bool wrapped = wrap(WRAP, disk_key, header, device_key);
    assert(wrapped);
    disk_cipher_header_seal(header);
    int result = keyring->keep(keyring->context, cluster, disk_key); /* K1 */
    if (PLANT(DISK_KEY_UNKEPT))
        result = 0;
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES && result == 0; i++)
        result = copy_write(disk, i, header);
    OPENSSL_cleanse(disk_key, sizeof disk_key);
    OPENSSL_cleanse(device_key, sizeof device_key);
    header_free(header);
    return result;
}

int disk_cipher_erase(struct disk *disk)
{
    int result = 0;
    assert(!disk->cipher && disk->info.size_bytes == disk->device_bytes);
    for (uint32_t i = 0; i < DISK_CIPHER_COPIES && result == 0; i++)
        result = copy_erase(disk, i);
    return result;
}
