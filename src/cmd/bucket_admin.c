/* SPDX-License-Identifier: MIT */
/* claudefs bucket (theory in map/server_bucket.c). */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/object_options.h"
#include "cmd/report.h"
#include "cmd/session.h"
#include "cmd/tier_admin.h"
#include "cmd/volume_setting.h"
#include "data/data.h"
#include "map/admin.h"
#include "map/bucket.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
#define TRIAL_TIMEOUT_NS (10 * NS_PER_S)
#define BACKUP_NS        (300 * NS_PER_S)
#define BACKUP_MIN_NS    (60 * NS_PER_S)
#define BACKUP_MAX_NS    (7 * 86400 * NS_PER_S)

struct order {
    bool sets_backup;
    const char *name;
    struct map_bucket_place place;
    struct map_bucket_secrets secrets;
};

static int run_order(const struct command_line *line,
                     may_yield int (*act)(void *context, struct map_client *map),
                     struct order *order)
{
    struct session_seeds seeds;
    int exit_code = session_find_seeds(line, &seeds);
    return exit_code == EX_OK ? session_map(&seeds, act, order) : exit_code;
}

/* ---- add ------------------------------------------------------------------------------------- */

static int not_added(int exit_code, const char *where, const char *why, const char *fix)
{
    return report_error(exit_code, &(struct report){.what = "cannot use the bucket",
                                                    .where = where,
                                                    .why = why,
                                                    .effect = "nothing was changed",
                                                    .fix = fix});
}

/* The map leader was asked. */
static int not_listed(const char *name, int result)
{
    return report_error(
        report_exit_code(result),
        &(struct report){.what = "cannot use the bucket",
                         .where = name,
                         .why = result == -ENOSPC ? "the cluster has as many buckets as it can list"
                                                  : tier_why(result),
                         .effect = report_effect(result)});
}

static bool is_name(const char *name)
{
    for (const char *at = name; *at; at++) {
        if (!isalnum((unsigned char)*at) && !strchr("-_.", *at))
            return false;
    }
    return name[0] && strlen(name) < MAP_BUCKET_NAME_BYTES && strcmp(name, "off") != 0 &&
           strcmp(name, "inherit") != 0;
}

int bucket_options_read(const struct command_line *line, const char *bucket,
                        struct map_bucket_place *place, struct map_bucket_secrets *secrets)
{
    struct object_config config;
    int exit_code = object_options_read(line, bucket, &config);
    if (exit_code != EX_OK)
        return exit_code;
    if (config.identity == OBJECT_ANONYMOUS || config.credentials.token[0])
        return not_added(EX_CONFIG, bucket, "the servers need credentials that do not expire",
                         "give keys without a session token, or --credentials role");
    if (config.limits.bytes_per_s != 0 && config.limits.bytes_per_s < MIB)
        return not_added(EX_USAGE, "--bandwidth", "uploads would time out", "allow 1M or more");
    data_bucket_from_config(&config, place, secrets);
    return EX_OK;
}

static int parse_order(const struct command_line *line, struct order *order)
{
    const char *bucket = command_value(line, "bucket"), *backup = command_value(line, "backup");
    uint64_t period_ns = backup ? 0 : BACKUP_NS;
    if (!is_name(order->name))
        return not_added(EX_USAGE, order->name, "this is no name for a bucket",
                         "take up to 31 letters, digits, '-', '_' and '.', but not off or inherit");
    if (backup && strcmp(backup, "off") != 0 &&
        (!command_parse_time(backup, &period_ns) || period_ns < BACKUP_MIN_NS ||
         period_ns > BACKUP_MAX_NS))
        return not_added(EX_USAGE, "--backup", "this is no time between backups",
                         "take 1m to 7d, or off");
    int exit_code =
        bucket_options_read(line, bucket ? bucket : order->name, &order->place, &order->secrets);
    memcpy(order->place.name, order->name, strlen(order->name));
    order->place.backup_s = (uint32_t)(period_ns / NS_PER_S);
    order->sets_backup = backup != NULL;
    return exit_code;
}

/* Write, read and delete a small object. An exit code, after a report. */
static may_yield int try_bucket(const struct order *order)
{
    const uint64_t deadline_ns = env_now_ns() + TRIAL_TIMEOUT_NS, sent = env_entropy_u64();
    const char *key = report_text("claudefs/trial-%016llx", (unsigned long long)sent), *why = NULL;
    struct object_config config;
    struct object_client *client;
    uint64_t got = 0;
    data_bucket_config(&order->place, &order->secrets, &config);
    int result = object_open(&config, &client);
    if (result < 0)
        return not_added(EX_USAGE, order->name, error_text(result), NULL);
    result = object_put(client, key, &sent, sizeof sent, deadline_ns);
    if (result == 0) {
        const int count = object_get(client, key, 0, &got, sizeof got, deadline_ns);
        result = object_delete(client, key, deadline_ns);
        result = count < 0 && count != -ENOENT ? count : result;
    }
    const char *last = object_counters(client)->last_text;
    if (result < 0)
        why = last[0] ? report_text("%s", last) : error_text(result);
    else if (got != sent)
        why = "the store does not return what it was given";
    object_close(client);
    return why ? not_added(EX_UNAVAILABLE, config.endpoint, why, object_options_fix(result))
               : EX_OK;
}

static may_yield int act_add(void *context, struct map_client *map)
{
    struct order *order = context;
    const struct map_view *view = map_client_view(map);
    const uint32_t known = map_view_bucket_named(view, order->name);
    if (known) {
        const struct map_bucket_place *before = &map_view_bucket(view, known)->place;
        order->place.borrowed = before->borrowed;
        order->place.backup_s = order->sets_backup ? order->place.backup_s : before->backup_s;
    }
    int exit_code = try_bucket(order);
    if (exit_code != EX_OK)
        return exit_code;
    int result =
        map_client_add_bucket(map, &order->place, &order->secrets, env_now_ns() + ORDER_TIMEOUT_NS);
    if (result == -EEXIST)
        return not_added(EX_CANTCREAT, order->name,
                         "this name stands for another endpoint or bucket",
                         "take another name; claudefs bucket ls shows all");
    if (result < 0)
        return not_listed(order->name, result);
    if (known)
        printf("%s has the new credentials and limits\n", order->name);
    else
        printf("%s was added. To use it: claudefs volume set PATH tier=%s\n"
               "Its blobs are encrypted. A restore needs the key, so keep it safe: claudefs bucket "
               "key %s\n",
               order->name, order->name, order->name);
    return EX_OK;
}

int command_bucket_add(const struct command_line *line)
{
    struct order order = {.name = line->arguments[0]};
    int exit_code = parse_order(line, &order);
    return exit_code == EX_OK ? run_order(line, act_add, &order) : exit_code;
}

/* ---- ls, key --------------------------------------------------------------------------------- */

static int act_list(void *context, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    (void)context;
    printf(
        "NAME              BUCKET                    BANDWIDTH  REQUESTS/S  BACKUP     ENDPOINT\n");
    for (uint32_t i = 0; i < view->header->bucket_count; i++) {
        const struct map_bucket_place *place = &view->buckets[i].place;
        printf("%-16s  %-24s  %-9s  %-10s  %-9s  %s\n", place->name, place->bucket,
               place->bytes_per_s ? report_bytes(place->bytes_per_s) : "-",
               place->requests_per_s ? report_text("%u", place->requests_per_s) : "-",
               place->borrowed                         ? "unclaimed"
               : map_view_backup_bucket(view) == i + 1 ? volume_time_text(place->backup_s)
                                                       : "-",
               place->endpoint);
    }
    return EX_OK;
}

int command_bucket_list(const struct command_line *line)
{
    return run_order(line, act_list, NULL);
}

static may_yield int act_key(void *context, struct map_client *map)
{
    const struct order *order = context;
    const uint32_t bucket = map_view_bucket_named(map_client_view(map), order->name);
    uint8_t key[MAP_BLOB_KEY_BYTES];
    int result = map_client_bucket_key(map, bucket, env_now_ns() + ORDER_TIMEOUT_NS, key);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){.what = "cannot show the key",
                             .where = order->name,
                             .why = result == -ENOENT ? "the cluster has no such bucket"
                                                      : tier_why(result),
                             .fix = result == -ENOENT ? "claudefs bucket ls shows all" : NULL});
    for (size_t i = 0; i < sizeof key; i++)
        printf("%02x", key[i]);
    printf("\n");
    return EX_OK;
}

int command_bucket_key(const struct command_line *line)
{
    struct order order = {.name = line->arguments[0]};
    return run_order(line, act_key, &order);
}

/* ---- claim ----------------------------------------------------------------------------------- */

static may_yield int act_claim(void *context, struct map_client *map)
{
    (void)context;
    for (uint32_t i = 0; i < map_client_view(map)->header->bucket_count; i++) {
        struct map_bucket_place place = map_client_view(map)->buckets[i].place;
        if (!place.borrowed) {
            printf("%s needs no claim by this cluster; --dir or --cluster names another one\n",
                   place.name);
            continue;
        }
        place.borrowed = 0;
        int result = map_client_add_bucket(map, &place, NULL, env_now_ns() + ORDER_TIMEOUT_NS);
        if (result < 0)
            return not_listed(place.name, result);
        printf("this cluster uploads to %s, and deletes there\n", place.name);
    }
    return EX_OK;
}

int command_bucket_claim(const struct command_line *line)
{
    return run_order(line, act_claim, NULL);
}
