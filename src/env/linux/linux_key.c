/* SPDX-License-Identifier: MIT */
/* Keys (env/key.h) by OpenSSL: P-256, and certificates in which the subject says it all.
 *
 *     authority   O=<cluster's id>, CN=authority          signed by itself
 *     key         O=<cluster's id>, CN=<role> <number>    signed by the authority
 *
 * A text has the private key, its certificate and, of a key, the authority's certificate, as PEM.
 *
 * The authority's certificate does not end. All begin in 2000, because clocks may be wrong. */
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/hex.h"
#include "env/linux/linux_internal.h"

enum { UUID_TEXT = 37, NAME_TEXT = 64 };
#define STRANGER  "stranger "
#define AUTHORITY "authority"
#define NO_END_S  253402300799 /* the last second of 9999 (RFC 5280, 4.1.2.5) */

static const char *const role_names[] = {
    [KEY_MOUNT] = "mount",
    [KEY_ADMIN] = "admin",
    [KEY_NODE] = "node",
};

/* ---- certificates ---------------------------------------------------------------------------- */

static bool name_set(X509 *cert, const struct format_uuid *cluster, const char *common)
{
    char id[UUID_TEXT];
    hex_print(cluster->bytes, sizeof cluster->bytes, id);
    X509_NAME *name = X509_get_subject_name(cert);
    return X509_NAME_add_entry_by_txt(name, "O", MBSTRING_ASC, (const uint8_t *)id, -1, -1, 0) &&
           X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const uint8_t *)common, -1, -1, 0);
}

static bool cert_fill(X509 *cert, const struct format_uuid *cluster, const char *common,
                      EVP_PKEY *pair, bool signs)
{
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, cert, cert, NULL, NULL, 0);
    X509_EXTENSION *basic = X509V3_EXT_conf_nid(NULL, &context, NID_basic_constraints,
                                                signs ? "critical,CA:TRUE" : "CA:FALSE");
    uint64_t serial = env_entropy_u64() >> 1;
    bool filled =
        basic && X509_set_version(cert, X509_VERSION_3) &&
        ASN1_INTEGER_set_uint64(X509_get_serialNumber(cert), serial) &&
        ASN1_TIME_set_string(X509_getm_notBefore(cert), "20000101000000Z") &&
        ASN1_TIME_set(X509_getm_notAfter(cert), signs ? NO_END_S : (time_t)key_next_end_s()) &&
        name_set(cert, cluster, common) && X509_set_pubkey(cert, pair) &&
        X509_add_ext(cert, basic, -1);
    X509_EXTENSION_free(basic);
    return filled;
}

/* signer NULL: pair is a new authority, and signs for itself. NULL if it fails. */
static X509 *cert_new(const struct linux_key *signer, const struct key_owner *owner, EVP_PKEY *pair)
{
    char common[NAME_TEXT] = AUTHORITY;
    if (signer)
        snprintf(common, sizeof common, "%s %016llx", role_names[owner->role],
                 (unsigned long long)owner->number);
    X509 *cert = X509_new();
    if (pair && cert && cert_fill(cert, &owner->cluster, common, pair, !signer) &&
        X509_set_issuer_name(cert, X509_get_subject_name(signer ? signer->cert : cert)) &&
        X509_sign(cert, signer ? signer->pair : pair, EVP_sha256()) > 0)
        return cert;
    X509_free(cert);
    return NULL;
}

static bool terms_read(const X509 *cert, struct key_owner *owner)
{
    const ASN1_BIT_STRING *bits = X509_get0_pubkey_bitstr(cert);
    struct tm end;
    if (!bits || ASN1_STRING_length(bits) != KEY_PUBLIC_BYTES ||
        !ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end))
        return false;
    memcpy(owner->public_part, ASN1_STRING_get0_data(bits), KEY_PUBLIC_BYTES);
    const time_t ends_s = timegm(&end);
    owner->ends_s = ends_s > 0 ? (uint64_t)ends_s : 1;
    return true;
}

bool linux_key_owner(const X509 *cert, struct key_owner *ret_owner)
{
    char id[UUID_TEXT], common[NAME_TEXT], role[NAME_TEXT];
    unsigned long long number = 0;
    X509_NAME *name = X509_get_subject_name(cert);
    struct key_owner owner = {0};
    if (X509_NAME_get_text_by_NID(name, NID_organizationName, id, sizeof id) !=
            2 * sizeof owner.cluster.bytes ||
        X509_NAME_get_text_by_NID(name, NID_commonName, common, sizeof common) <= 0 ||
        !hex_parse(id, sizeof owner.cluster.bytes, owner.cluster.bytes) ||
        !terms_read(cert, &owner))
        return false;
    bool known = strcmp(common, AUTHORITY) == 0;
    if (!known && sscanf(common, "%63s %llx", role, &number) != 2)
        return false;
    for (uint32_t i = KEY_MOUNT; !known && i < ARRAY_COUNT(role_names); i++) {
        if (strcmp(role, role_names[i]) == 0) {
            owner.role = (enum key_role)i;
            known = true;
        }
    }
    owner.number = number;
    *ret_owner = owner;
    return known;
}

/* ---- texts ----------------------------------------------------------------------------------- */

void linux_key_free(struct linux_key *key)
{
    EVP_PKEY_free(key->pair);
    X509_free(key->cert);
    X509_free(key->authority);
    *key = (struct linux_key){0};
}

int linux_key_write(const struct linux_key *key, char text[KEY_TEXT_MAX])
{
    BIO *out = BIO_new(BIO_s_mem());
    const char *bytes;
    bool written =
        out && key->cert &&
        (!key->pair || PEM_write_bio_PrivateKey(out, key->pair, NULL, NULL, 0, NULL, NULL)) &&
        PEM_write_bio_X509(out, key->cert) &&
        (!key->authority || PEM_write_bio_X509(out, key->authority));
    long count = written ? BIO_get_mem_data(out, &bytes) : 0;
    written = count > 0 && count < KEY_TEXT_MAX;
    if (written) {
        memcpy(text, bytes, (size_t)count);
        text[count] = '\0';
    }
    BIO_free(out);
    ERR_clear_error();
    return written ? 0 : -EINVAL;
}

static bool stranger_read(const char *text, struct linux_key *key)
{
    const char *id = text + strlen(STRANGER);
    return strlen(id) == 2 * (sizeof key->owner.cluster + sizeof key->print) + 1 &&
           hex_parse(id, sizeof key->owner.cluster, key->owner.cluster.bytes) &&
           hex_parse(id + 2 * sizeof key->owner.cluster + 1, sizeof key->print, key->print);
}

/* Nobody is asked for a password: the reactor would wait for him. A key that needs one is none. */
static int no_password(char *room, int bytes, int writes, void *context)
{
    return -1;
}

X509 *linux_cert_read(const char *text)
{
    BIO *in = BIO_new_mem_buf(text, -1);
    X509 *cert = in ? PEM_read_bio_X509(in, NULL, no_password, NULL) : NULL;
    BIO_free(in);
    return cert;
}

int linux_key_read(const char *text, struct linux_key *ret_key)
{
    struct linux_key key = {0};
    bool read = false;
    if (strncmp(text, STRANGER, strlen(STRANGER)) == 0) {
        read = stranger_read(text, &key);
    } else {
        BIO *in = BIO_new_mem_buf(text, -1);
        unsigned bytes = sizeof key.print;
        read = in && (key.pair = PEM_read_bio_PrivateKey(in, NULL, no_password, NULL)) &&
               (key.cert = PEM_read_bio_X509(in, NULL, no_password, NULL)) &&
               X509_check_private_key(key.cert, key.pair) && linux_key_owner(key.cert, &key.owner);
        if (read)
            key.authority =
                PEM_read_bio_X509(in, NULL, no_password, NULL); /* an authority has none */
        const X509 *authority = key.authority ? key.authority : key.cert;
        read = read && (key.authority != NULL) == (key.owner.role != KEY_STRANGER) &&
               X509_verify(key.cert, X509_get0_pubkey(authority)) == 1 &&
               X509_digest(authority, EVP_sha256(), key.print, &bytes);
        BIO_free(in);
        ERR_clear_error();
    }
    if (!read) {
        linux_key_free(&key);
        return -EINVAL;
    }
    *ret_key = key;
    return 0;
}

/* ---- env/key.h ------------------------------------------------------------------------------- */

/* An authority that is to sign for this role. The caller frees it in any case. */
static bool signer_read(const char *authority, enum key_role role, struct linux_key *signer)
{
    return role >= KEY_MOUNT && role <= KEY_NODE && linux_key_read(authority, signer) == 0 &&
           signer->cert && signer->owner.role == KEY_STRANGER;
}

int linux_key_new(const char *authority, const struct format_uuid *cluster, enum key_role role,
                  uint64_t number, char text[KEY_TEXT_MAX])
{
    struct linux_key signer = {0}, key = {.pair = EVP_EC_gen("P-256")};
    if (!authority) {
        key.cert = cert_new(NULL, &(struct key_owner){.cluster = *cluster}, key.pair);
    } else if (signer_read(authority, role, &signer) && X509_up_ref(signer.cert)) {
        const struct key_owner owner = {.cluster = signer.owner.cluster,
                                        .role = role,
                                        .number = number ? number : env_entropy_u64()};
        key.authority = signer.cert;
        key.cert = cert_new(&signer, &owner, key.pair);
    }
    int result = linux_key_write(&key, text);
    linux_key_free(&key);
    linux_key_free(&signer);
    return result;
}

int linux_key_certify(const char *authority, const struct key_owner *owner,
                      char certificate[KEY_TEXT_MAX])
{
    struct linux_key signer = {0}, key = {0};
    EVP_PKEY *public_part = EVP_PKEY_new();
    if (public_part && signer_read(authority, owner->role, &signer) &&
        EVP_PKEY_copy_parameters(public_part, signer.pair) > 0 &&
        EVP_PKEY_set1_encoded_public_key(public_part, owner->public_part, KEY_PUBLIC_BYTES) > 0)
        key.cert = cert_new(&signer, owner, public_part);
    int result = linux_key_write(&key, certificate);
    EVP_PKEY_free(public_part);
    linux_key_free(&key);
    linux_key_free(&signer);
    return result;
}

bool linux_key_renew(struct linux_key *key, X509 *cert)
{
    struct key_owner owner;
    if (!linux_key_owner(cert, &owner) || !key_succeeds(&owner, &key->owner) ||
        X509_check_private_key(cert, key->pair) != 1 ||
        X509_verify(cert, X509_get0_pubkey(key->authority)) != 1 || !X509_up_ref(cert))
        return false;
    X509_free(key->cert);
    key->cert = cert;
    key->owner.ends_s = owner.ends_s;
    return true;
}

int linux_key_look(const char *text, struct key_owner *ret_owner,
                   uint8_t ret_print[KEY_PRINT_BYTES])
{
    struct linux_key key;
    int result = linux_key_read(text, &key);
    if (result < 0)
        return result;
    *ret_owner = key.owner;
    memcpy(ret_print, key.print, sizeof key.print);
    linux_key_free(&key);
    return 0;
}

void linux_key_stranger(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                        char text[KEY_TEXT_MAX])
{
    size_t bytes = strlen(STRANGER);
    memcpy(text, STRANGER, bytes);
    hex_print(cluster->bytes, sizeof cluster->bytes, text + bytes);
    bytes += 2 * sizeof cluster->bytes;
    text[bytes++] = ' ';
    hex_print(print, KEY_PRINT_BYTES, text + bytes);
}
