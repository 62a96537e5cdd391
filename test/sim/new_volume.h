/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_NEW_VOLUME_H
#define CFS_TEST_SIM_NEW_VOLUME_H

#include <sys/stat.h>

#include "client/client.h"
#include "client/client_volume.h"
#include "map/admin.h"

/* What claudefs volume create does, as root. ret_attr: of the volume's directory. */
static inline may_yield int new_volume(struct client *client, const struct client_place *place,
                                       uint32_t mode, struct wire_attr *ret_attr)
{
    const struct client_cred cred = {.checked = true};
    int result = client_mknod(client, &cred, place, S_IFDIR | mode, 0, ret_attr);
    if (result >= 0)
        result = client_add_volume(client, &cred, &(struct map_volume){.root = ret_attr->ino},
                                   env_now_ns() + 20 * NS_PER_S);
    return result < 0 ? result : client_set_volume(client, &cred, ret_attr->ino, true);
}

#endif
