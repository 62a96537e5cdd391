/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DEVICE_PROBE_H
#define CFS_CMD_DEVICE_PROBE_H

/* What is on a device, and who uses it: looked at without writing. */

#include "base/defs.h"
#include "env/env.h"
#include "store/store.h"

enum { PROBE_TEXT_MAX = 160 };
#define DEVICE_BYTES_MIN (512 * MIB)

struct device_probe {
    int result; /* of opening it; the rest is known only if 0 */
    struct disk_info info;
    bool ours;      /* a ClaudeFS store, as identity says */
    bool encrypted; /* with a key of identity.cluster. ours: it is here */
    bool unread;    /* a ClaudeFS store that this version cannot read */
    struct store_identity identity;
    char signature[PROBE_TEXT_MAX]; /* "ext4 file system", "partition table (gpt)"; "": unknown */
    char user[PROBE_TEXT_MAX];      /* "mounted at /", "in use by ..."; "": nobody */
    bool empty;                     /* zeroes, wherever we looked */
};

/* Look at a device or file. path exists or not: see result. */
may_yield void device_probe(const char *path, struct device_probe *ret_probe);
/* The same from outside any fiber. */
void device_probe_now(const char *path, struct device_probe *ret_probe);
/* The same, but a server that was killed a moment ago does not count (node_disk_open). */
void device_probe_patiently(const char *path, struct device_probe *ret_probe);
/* Is it large enough, and is there nothing on it, as far as anybody can tell? */
bool device_is_blank(const char *path);
/* Is it a device of zones? They are not shared out among reactors. */
bool device_is_zoned(const char *path);
/* Would a format destroy something, have nothing to write on, or write where others can read?
 * EX_OK, or an exit code after a report that says what is there and how to go on. force: what is
 * there may be destroyed unless it is in use. size_bytes: of the file to make where there is none;
 * 0: none is to be made. */
must_check int device_refuse(const char *path, bool force, uint64_t size_bytes);
/* The same judgement without a report. True: it is refused, and ret_report has why and fix. */
struct report;
must_check bool device_objects(const char *path, bool force, uint64_t size_bytes,
                               struct report *ret_report);

#endif
