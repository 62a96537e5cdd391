/* SPDX-License-Identifier: MIT */
#include "data/data_stores.h"

const char *const data_stores_disks[2] = {"a", "b"};

void data_stores_open(struct world *world, struct store *stores[2], uint64_t disk_bytes)
{
    static const struct store_log_ops no_log;
    const struct store_identity identity = {.node = 1};
    const struct store_options options = {.memory_bytes = 16 * MIB, .log_ops = &no_log};
    for (uint32_t i = 0; i < 2; i++) {
        struct disk *disk;
        REQUIRE(world, disk_open(data_stores_disks[i], disk_bytes, DISK_CREATE, &disk) == 0);
        REQUIRE(world, store_format(disk, &identity, false) == 0);
        REQUIRE(world, store_open(disk, &options, &stores[i]) == 0);
    }
}

void data_stores_check(struct world *world)
{
    for (uint32_t i = 0; i < 2; i++)
        REQUIRE(world, store_check(world->hosts[i].store) == 0);
}
