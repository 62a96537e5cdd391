/* SPDX-License-Identifier: MIT */
/* SITE_SET at the leader (theory in site.c). */
#include "base/errors.h"
#include "env/seal.h"
#include "format/wire_site.h"
#include "map/server_internal.h"
#include "map/site.h"

static_assert(sizeof((struct map_site *)0)->sealed == KEY_TEXT_MAX + SEAL_TAG_BYTES,
              "the format has room for what env/seal.h makes");

static struct seal_key row_key(const char *authority)
{
    return seal_derive(slice_of(authority, strlen(authority)), slice_of("other site", 10));
}

bool map_site_open(const struct map_site *site, const char *authority, char ret_key[KEY_TEXT_MAX])
{
    const struct seal_key key = row_key(authority);
    return site->nonce != 0 &&
           seal_open(&key, site->nonce, slice_of(site->sealed, sizeof site->sealed), ret_key) &&
           ret_key[KEY_TEXT_MAX - 1] == 0;
}

static may_yield int site_set(struct map_server *server, struct slice tail)
{
    struct {
        struct map_command command;
        struct map_site site;
    } entry = {.command = {.type = MAP_COMMAND_SITE}};
    struct map_site_settings *wanted = &entry.site.settings;
    char text[KEY_TEXT_MAX] = {0};
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    if (tail.bytes < sizeof *wanted || tail.bytes - sizeof *wanted >= sizeof text)
        return -EINVAL;
    memcpy(wanted, tail.data, sizeof *wanted);
    struct map_site_settings known = server->view->site->settings;
    if (known.version != wanted->version) { /* perhaps by this request, the first time */
        known.version = wanted->version;
        return memcmp(&known, wanted, sizeof known) == 0 ? 0 : -ESTALE;
    }
    if (tail.bytes > sizeof *wanted) {
        const struct seal_key key = row_key(server->options.authority);
        memcpy(text, (const uint8_t *)tail.data + sizeof *wanted, tail.bytes - sizeof *wanted);
        entry.site.nonce = env_entropy_u64() | 1;
        seal(&key, entry.site.nonce, slice_of(text, sizeof text), entry.site.sealed);
    }
    return server_propose(server, slice_of(&entry, sizeof entry));
}

int server_site_shut_out(struct map_server *server, uint64_t key)
{
    if (!server_leads(server) || !server->view)
        return -ERR_NOT_LEADER;
    struct map_site_settings settings = server->view->site->settings;
    if (settings.key != key || !map_site_may_join_again(&settings))
        return 0;
    settings.invited_ns = 0;
    const int result = site_set(server, slice_of(&settings, sizeof settings));
    return result == -ERR_CAS_FAILED ? -ERR_BUSY : result;
}

static may_yield void handle_site_set(void *service, struct rpc_request *request)
{
    server_reply_settled(service, request, site_set(service, request->tail));
}

void server_site_register(struct map_server *server)
{
    rpc_register(server->rpc, RPC_SITE_SET, handle_site_set, server);
}
