/* SPDX-License-Identifier: MIT */
/* NFS clients keep file handles across every upgrade (X2 in front/nfs/export.c). These two were
 * computed without our code. The signature is SipHash-2-4. Its key is the first half of the
 * HMAC-SHA-256 of "nfs handles" under the export's secret. */
#include "client/past.h"
#include "front/nfs/export.h"
#include "golden.h"

enum { HANDLE_BYTES = 32, VOLUME = 3, SNAPSHOT = 5 };
#define KEY 0x1112131415161718ull
#define INO 0x0102030405060708ull

static const char of_present[] = "\x18\x17\x16\x15\x14\x13\x12\x11\x08\x07\x06\x05\x04\x03\x02\x01"
                                 "\x00\x00\x00\x00\x00\x00\x00\x00\xdb\x12\x4e\x52\xcc\xdd\x6d\xbe";
static const char of_past[] = "\x18\x17\x16\x15\x14\x13\x12\x11\x08\x07\x06\x05\x04\x03\x02\x01"
                              "\x03\x00\x00\x00\x05\x00\x00\x00\x75\x6f\x02\x4a\xfd\xc4\x87\xb7";

static bool has_handle(struct nfs_export *export, uint64_t ino, const char *bytes)
{
    struct nfs_handle room;
    return slice_equal(handle_make(&(struct nfs_node){export, ino}, &room),
                       slice_of(bytes, HANDLE_BYTES));
}

void handle_check(struct run *run)
{
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct nfs_gateway *gateway = nfs_new(&(struct nfs_options){.lease_ns = NS_PER_S});
    nfs_add_export(gateway, KEY, "golden secret", client);
    struct nfs_export *export = list_entry(gateway->exports.next, struct nfs_export, link);
    const uint64_t past = client_past_number(client, &(struct past_id){INO, VOLUME, SNAPSHOT});
    EXPECT(has_handle(export, INO, of_present));
    EXPECT(has_handle(export, past, of_past));
}
