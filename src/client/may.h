/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_MAY_H
#define CFS_CLIENT_MAY_H

/* Changes that servers refuse to everybody. The client knows them without asking (may.c). */

#include "client/client.h"

/* Will servers refuse all changes of the file: is it immutable, or retained (map/retain.c)? */
bool client_is_fixed(const struct client *client, const struct wire_attr *attr);
/* May only the other site change it? Servers would refuse bytes that we keep back. */
bool client_is_received(const struct client *client, const struct wire_attr *attr);

#endif
