/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_CAP_H
#define CFS_DATA_CAP_H

#include "base/siphash.h"
#include "format/wire_cell.h"
#include "format/wire_data.h"

/* Of the cluster: known to all nodes, and to nobody else. authority: its text (env/key.h). */
void cap_secret(const char *authority, struct siphash_key *ret_secret);
/* rights: enum wire_cap_rights. */
struct wire_cap cap_make(const struct siphash_key *secret, uint64_t session, struct file_id file,
                         uint32_t rights);
/* Fill in the mac of one that says what it is for. */
void cap_sign(const struct siphash_key *secret, uint64_t session, struct file_id file,
              struct wire_cap *cap);
/* Does it give the session that right (or none: 0) to the file? */
bool cap_allows(const struct siphash_key *secret, uint64_t session, const struct file_id *file,
                const struct wire_cap *cap, uint32_t right);
/* A lead names no volume, so it is good only under the key that it was given to. */
struct cap_holder {
    uint64_t session;
    uint64_t key;
};
/* For the mac of a lead (data/direct.c), which is not looked at. */
uint64_t cap_lead(const struct siphash_key *secret, const struct cap_holder *holder,
                  const struct wire_lead *lead);
/* For file_id.spread_proof; 0 if it has the places of its own number. */
uint64_t cap_spread_proof(const struct siphash_key *secret, struct file_id file);

#endif
