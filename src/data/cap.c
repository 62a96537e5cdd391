/* SPDX-License-Identifier: MIT */
/* Capabilities: what a client may do with the bytes of a file.
 *
 * Problem. Servers of data know no owners, modes and lists. Who speaks their protocol could read
 * every file of the cluster, whatever the metadata say.
 *
 * Way. The server that opens a file for a client, and has judged his rights, signs what they are:
 * for this session, this file in this volume, reading or writing. The client shows that with each
 * request, and the server of the data checks it alone. All nodes can sign, since the secret follows
 * from the cluster's authority, which each of them has. So it is in no map and in no message.
 *
 *     OPEN -> rights are judged -> capability -> client -> OBJ_READ with it -> checked -> bytes
 *
 * Invariants.
 * B1. A capability is good for the session that opened the file. Nobody else can use that session's
 *     number (net/rpc_hello.c), and it is never given twice.
 * B2. It does not end before its session does. So it is with open files: who has one open goes on
 *     after a chmod. What else stops a client (his key is taken back, he is fenced) closes his
 *     connections, or refuses what he sends. With another key he can go on with the session, but
 *     only as far as that key sees the volume and may write, and only if it makes him the same
 *     users (map_rights_holder). So a mount can change its key, and a weaker key gains nothing.
 *
 * B3. Where the objects of a copied file are (struct file_place), is signed, too. So no client can
 *     leave data where nobody looks for them. All clients get that with the attributes, because it
 *     changes once while others may have the file open.
 *
 * Cost. 16 bytes in a request, and some 20 ns.
 *
 * Not here. Whether a file may be opened: meta/op_open.c. Nodes ask each other without. */
#include "data/cap.h"

#include "env/key.h"

#include <stdio.h>
#include <string.h>

void cap_secret(const char *authority, struct siphash_key *ret_secret)
{
    char text[KEY_TEXT_MAX + 32];
    uint8_t hash[KEY_PRINT_BYTES];
    int bytes = snprintf(text, sizeof text, "capabilities %s", authority);
    key_hash(text, (size_t)bytes, hash);
    memcpy(ret_secret, hash, sizeof *ret_secret);
}

static uint64_t sign(const struct siphash_key *secret, uint64_t session, struct file_id file,
                     const struct wire_cap *cap)
{
    const uint64_t words[] = {session, file.ino, (uint64_t)cap->rights << 32 | file.volume,
                              cap->snapshot};
    return siphash(secret, words, ARRAY_COUNT(words));
}

void cap_sign(const struct siphash_key *secret, uint64_t session, struct file_id file,
              struct wire_cap *cap)
{
    cap->mac = sign(secret, session, file, cap);
}

struct wire_cap cap_make(const struct siphash_key *secret, uint64_t session, struct file_id file,
                         uint32_t rights)
{
    struct wire_cap cap = {.rights = rights};
    cap_sign(secret, session, file, &cap);
    return cap;
}

uint64_t cap_spread_proof(const struct siphash_key *secret, struct file_id file)
{
    const uint64_t words[] = {file.ino, file.volume, file.spread};
    return file.spread ? siphash(secret, words, ARRAY_COUNT(words)) : 0;
}

uint64_t cap_lead(const struct siphash_key *secret, const struct cap_holder *holder,
                  const struct wire_lead *lead)
{
    const uint64_t words[] = {holder->session,
                              holder->key,
                              lead->cell.pack,
                              (uint64_t)lead->cell.group << 32 | lead->cell.cell,
                              (uint64_t)lead->first << 32 | lead->blocks,
                              lead->target};
    return siphash(secret, words, ARRAY_COUNT(words));
}

bool cap_allows(const struct siphash_key *secret, uint64_t session, const struct file_id *file,
                const struct wire_cap *cap, uint32_t right)
{
    return (cap->rights & right) == right && cap->mac == sign(secret, session, *file, cap);
}
