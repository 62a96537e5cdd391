/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_UPGRADE_H
#define CFS_TEST_SIM_UPGRADE_H

/* An operator who upgrades the world's cluster; see upgrade.c. In the director's fiber. In a
 * scenario without an upgrade nothing happens, and no random number is drawn. */

#include "base/defs.h"

struct world;

#define UPGRADE_NO_NODE UINT32_MAX

struct upgrade {
    enum { UPGRADE_TRY, UPGRADE_BACK, UPGRADE_FORTH, UPGRADE_REGRET, UPGRADE_DONE } stage;
    uint32_t ops;      /* that clients have been given */
    uint32_t asking;   /* fibers that wait for the answer to finalize */
    bool may_be_final; /* finalize has been asked for while all servers ran the new version */
    bool raced;        /* a server has been taken back at that moment */
};

bool upgrade_goes_on(const struct world *world);
/* Before an episode, while all is whole. Returns the node that is to get the other version in it,
 * or UPGRADE_NO_NODE. may_rest: there is other damage left to do instead. */
may_yield uint32_t upgrade_step(struct world *world, bool may_rest);
/* End the node's process. Its next one is of the other version. */
may_yield void upgrade_stop(struct world *world, uint32_t node);
/* The node's process has ended because it is too old. */
void upgrade_refused(struct world *world, uint32_t node);
/* After the last episode. */
void upgrade_end(struct world *world);

#endif
