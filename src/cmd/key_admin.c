/* SPDX-License-Identifier: MIT */
#include "cmd/key_admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "client/client.h"
#include "cmd/export_terms.h"
#include "cmd/key_rights.h"
#include "cmd/keys.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "map/admin.h"
#include "map/rights.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)

static const char *const role_names[] = {
    [KEY_STRANGER] = "?", [KEY_MOUNT] = "mount", [KEY_ADMIN] = "admin", [KEY_NODE] = "node"};

struct order {
    const char *name; /* or number, as given */
    const char *path;
    uint32_t role;
    struct map_rights rights;
    const char *volume; /* a path; its id is not in rights yet */
    const struct session_seeds *seeds;
};

static int run_order(const struct command_line *line,
                     may_yield int (*act)(void *context, struct map_client *map),
                     struct order *order)
{
    struct session_seeds seeds;
    int exit_code = session_find_seeds(line, &seeds);
    order->seeds = &seeds;
    if (exit_code == EX_OK)
        exit_code = session_map(&seeds, act, order);
    order->seeds = NULL;
    return exit_code;
}

const char *key_why_not(int result)
{
    if (result == -EPERM)
        return "your key is not an admin's";
    if (result == -EEXIST)
        return "a key with this name counts already";
    if (result == -ENOSPC)
        return "the cluster lists as many keys as it can; revoke keys for mounting to make room";
    return error_text(result);
}

const char *key_add_fix(const char *name, int result)
{
    if (result != -ERR_TIMED_OUT && result != -EEXIST)
        return NULL;
    return report_text("%s: claudefs key revoke %s",
                       result == -EEXIST ? "take another name; or, if nobody uses that key"
                                         : "see claudefs status. If the name is taken afterwards",
                       name);
}

const struct map_key *key_named(const struct map_view *view, const char *name)
{
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        if (!view->keys[i].revoked && strcmp(view->keys[i].name, name) == 0)
            return &view->keys[i];
    }
    return NULL;
}

bool key_has_ended(const struct map_key *key)
{
    return key->rights.ends_ns && env_wall_ns() >= key->rights.ends_ns;
}

/* ---- add ------------------------------------------------------------------------------------- */

static may_yield int find_volume(const struct order *order, uint32_t *ret_id)
{
    const struct client_options options = {0};
    const struct client_cred cred = {.uid = geteuid(), .gid = getegid()};
    struct client *client;
    struct wire_attr attr;
    int result = session_client(order->seeds, "claudefs", ORDER_TIMEOUT_NS, &options, &client);
    if (result == 0)
        result = client_walk(client, &cred, order->volume, true, &attr);
    const struct map_volume *volume =
        result == 0 ? map_view_volume_at(map_client_view(client_map(client)), attr.ino) : NULL;
    if (!volume || volume->id == 0)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "no volume begins there",
                             .where = order->volume,
                             .why = result < 0 ? error_text(result) : NULL,
                             .effect = "no new key was made",
                             .fix = "claudefs volume ls shows all; volume create makes one"});
    *ret_id = volume->id;
    return EX_OK;
}

static may_yield int act_add(void *context, struct map_client *map)
{
    const struct order *order = context;
    struct map_key key = {.role = order->role, .rights = order->rights};
    char text[KEY_TEXT_MAX];
    int exit_code = order->volume ? find_volume(order, &key.rights.volume) : EX_OK;
    if (exit_code != EX_OK)
        return exit_code;
    (void)snprintf(key.name, sizeof key.name, "%s", order->name);
    int result = strlen(order->name) < sizeof key.name ? 0 : -ENAMETOOLONG;
    bool named = result == 0;
    if (named)
        result = access(order->path, F_OK) == 0 ? -EEXIST : keys_write(order->path, "");
    if (result < 0)
        return report_error(EX_USAGE, &(struct report){.what = "cannot add a key",
                                                       .where = named ? order->path : order->name,
                                                       .why = error_text(result),
                                                       .effect = "nothing was changed"});
    result = map_client_add_key(map, &key, env_now_ns() + ORDER_TIMEOUT_NS, text);
    if (result == 0)
        result = keys_write(order->path, text);
    if (result < 0)
        (void)unlink(order->path); /* empty */
    if (result < 0)
        return report_error(report_exit_code(result),
                            &(struct report){.what = "cannot add a key",
                                             .where = order->name,
                                             .why = key_why_not(result),
                                             .effect = "no new key can be used",
                                             .fix = key_add_fix(order->name, result)});
    printf("%s: a key to %s. Carry it to its owner, into ~/.claudefs/keys or /etc/claudefs/keys\n"
           "(mode 0600, a name that ends with .key). To take it back: claudefs key revoke %s\n",
           order->path, order->role == KEY_ADMIN ? "mount and administer the cluster" : "mount",
           order->name);
    return EX_OK;
}

int command_key_add(const struct command_line *line)
{
    struct order order = {.name = line->arguments[0],
                          .path = line->arguments[1],
                          .role = command_flag(line, "admin") ? KEY_ADMIN : KEY_MOUNT,
                          .volume = command_value(line, "volume")};
    int exit_code = key_rights_parse(line, &order.rights);
    if (exit_code != EX_OK)
        return exit_code;
    if (!map_rights_valid(&order.rights, order.role) || (order.volume && order.role == KEY_ADMIN))
        return report_error(
            EX_USAGE,
            &(struct report){.what = "a key for administrators can only be limited in time",
                             .why = "who has it can give out others",
                             .effect = "nothing was changed",
                             .fix = "leave --admin away, or all but --expires"});
    return run_order(line, act_add, &order);
}

/* ---- list ------------------------------------------------------------------------------------ */

static int act_list(void *context, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    (void)context;
    printf("NAME                              ROLE     NUMBER            STATE    LIMITS\n");
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        char limits[KEY_RIGHTS_TEXT];
        key_rights_print(&key->rights, limits);
        printf("%-32s  %-7s  %016llx  %-7s  %s%s%s\n", key->name[0] ? key->name : "-",
               map_view_is_gateway(view, key->number) ? "gateway" : role_names[key->role],
               (unsigned long long)key->number,
               key->revoked ? "revoked" : (key_has_ended(key) ? "expired" : "ok"), limits,
               limits[0] && key->export.flags ? " " : "",
               key->export.flags ? report_text("nfs=%s %s", export_clients_text(&key->export),
                                               export_ways_text(&key->export))
                                 : "");
    }
    const uint64_t own = map_client_own_key(map);
    printf("\nyou use key %016llx%s\n", (unsigned long long)own,
           map_view_key(view, own) ? "" : "; keys that init and join have made are not listed");
    return EX_OK;
}

int command_key_list(const struct command_line *line)
{
    struct order order = {0};
    return run_order(line, act_list, &order);
}

/* ---- revoke ---------------------------------------------------------------------------------- */

/* By name, else by number. 0: there is none. */
static uint64_t find_key(const struct map_view *view, const char *text)
{
    char *end;
    const struct map_key *key = key_named(view, text);
    if (key)
        return key->number;
    uint64_t number = strtoull(text, &end, 16);
    return strlen(text) == 16 && *end == '\0' ? number : 0;
}

static may_yield int act_revoke(void *context, struct map_client *map)
{
    const struct order *order = context;
    uint64_t number = find_key(map_client_view(map), order->name);
    const bool listed = map_view_key(map_client_view(map), number) != NULL;
    int result = number ? map_client_revoke_key(map, number, env_now_ns() + ORDER_TIMEOUT_NS) : 0;
    if (number == 0 || result < 0)
        return report_error(number ? report_exit_code(result) : EX_USAGE,
                            &(struct report){.what = "cannot take the key back",
                                             .where = order->name,
                                             .why = number ? key_why_not(result)
                                                           : "no key that counts has this name",
                                             .effect = report_effect(result),
                                             .fix = "claudefs key ls shows all"});
    printf("%s does not count any more: servers close its connections\n", order->name);
    if (number == map_client_own_key(map))
        printf("warning: that is the key that you have just used\n");
    else if (!listed)
        printf(
            "warning: the map did not list this number. That is right for a key that init or join\n"
            "has made. If you have mistyped it, the key that you meant still counts\n");
    return EX_OK;
}

int command_key_revoke(const struct command_line *line)
{
    struct order order = {.name = line->arguments[0]};
    return run_order(line, act_revoke, &order);
}
