/* SPDX-License-Identifier: MIT */
/* A node that has its lease all the time, and a map that says by itself when it is new. */
#include "base/errors.h"
#include "group/group_fixture.h"
#include "map/map.h"

bool map_lease_valid(const struct map_lease *lease)
{
    (void)lease;
    return true;
}
int map_client_admit(struct map_client *client, const struct map_sender *sender)
{
    (void)client;
    return sender->is_server || sender->map_version > 0 ? 0 : -ERR_STALE_MAP;
}
void map_client_poke(struct map_client *client)
{
    (void)client;
}
