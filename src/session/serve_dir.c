/* SPDX-License-Identifier: MIT */
#include "session/serve_dir.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "env/small_file.h"
#include "session/demo_dir.h"
#include "session/session.h"
#include "session/text.h"

const char *serve_default_dir(void)
{
    const char *home = secure_getenv("HOME");
    return geteuid() == 0 || !home ? "/var/lib/claudefs" : text_format("%s/.claudefs/server", home);
}

const char *serve_noted(const char *dir, const char *name)
{
    char text[DEMO_PATH_MAX];
    const bool read = small_file_line(text_format("%s/%s", dir, name), text, sizeof text);
    return read ? text_format("%s", text) : NULL;
}

bool serve_noted_store(const char *dir, struct format_uuid *ret_cluster,
                       struct format_uuid *ret_store)
{
    const char *text = serve_noted(dir, "store-id"), *store = text ? strchr(text, ' ') : NULL;
    return store && uuid_parse(text_format("%.*s", (int)(store - text), text), ret_cluster) == 0 &&
           uuid_parse(store + 1, ret_store) == 0;
}

/* The directory of the further device with this number, or else the first free one. */
static const char *further_dir(const char *dir, uint32_t number)
{
    char path[DEMO_PATH_MAX + sizeof "/device256/address"];
    uint32_t name = 2, seen = 1, free = 0;
    for (; name <= SERVE_DEVICES_MAX; name++) {
        (void)snprintf(path, sizeof path, "%s/device%u/address", dir, name);
        if (access(path, F_OK) < 0)
            free = free ? free : name;
        else if (++seen == number)
            return text_format("%s/device%u", dir, name);
    }
    return text_format("%s/device%u", dir, free ? free : name);
}

bool serve_device_of(const char *dir, uint32_t number, struct serve_device *ret_device)
{
    dir = dir ? dir : serve_default_dir();
    dir = number == 1 ? dir : further_dir(dir, number);
    *ret_device = (struct serve_device){dir, serve_noted(dir, "address"), serve_noted(dir, "path")};
    return ret_device->addrs != NULL;
}

const char *serve_address(const char *dir)
{
    return serve_noted(dir ? dir : serve_default_dir(), "address");
}

const char *serve_addresses(const char *dir)
{
    struct serve_device device;
    const char *all = NULL;
    for (uint32_t i = 1; i <= SESSION_SEEDS_MAX / NET_ADDRS_MAX && serve_device_of(dir, i, &device);
         i++)
        all = all ? text_format("%s,%s", all, device.addrs) : device.addrs;
    return all;
}
