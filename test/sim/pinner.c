/* SPDX-License-Identifier: MIT */
#include "pinner.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/random.h"
#include "client/pins.h"

enum { ONE_IN = 8 };
#define PIN_MAX_NS (500 * NS_PER_MS)

struct pinner {
    struct client *client;
    struct random random;
};

struct pin {
    struct client_file *file;
    uint64_t ns;
};

bool pinner_is_in(uint64_t seed)
{
    return hash_u64(seed ^ 0x70696e73) % 2;
}

static may_yield void pin_fiber(void *arg)
{
    struct pin *pin = arg;
    fiber_sleep(pin->ns);
    (void)client_release(pin->file); /* it wrote nothing */
    mem_free(pin);
}

static may_yield void removed(void *context, struct slice inos)
{
    struct pinner *pinner = context;
    for (size_t at = 0; at < inos.bytes; at += sizeof(uint64_t)) {
        uint64_t ino;
        if (random_below(&pinner->random, ONE_IN) != 0)
            continue;
        memcpy(&ino, (const uint8_t *)inos.data + at, sizeof ino);
        struct pin *pin = mem_alloc(sizeof *pin);
        *pin = (struct pin){client_pin(pinner->client, ino),
                            random_below(&pinner->random, PIN_MAX_NS)};
        (void)!client_file_register(pin->file); /* damage may hinder it */
        fiber_spawn("pin", pin_fiber, pin);
    }
}

void pinner_start(struct client *client)
{
    struct pinner *pinner = mem_alloc(sizeof *pinner);
    pinner->client = client;
    random_init(&pinner->random, client_session(client));
    client_on_removed(client, removed, pinner);
}
