/* SPDX-License-Identifier: MIT */
/* The orders of claudefs site (theory in site/site.c). Each changes this cluster's map alone. */
#include "cmd/site_admin.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "cmd/files_internal.h"
#include "cmd/key_rights.h"
#include "cmd/report.h"
#include "cmd/site_state.h"
#include "cmd/site_token.h"
#include "session/keys.h"
#include "map/admin.h"
#include "map/rights.h"
#include "map/site.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
#define ASK_TIMEOUT_NS   (5 * NS_PER_S)
#define RATE_MIN         (16 * KIB)

static uint64_t order_deadline_ns(void)
{
    return env_now_ns() + ORDER_TIMEOUT_NS;
}

static struct map_site_settings settings_of(const struct file_job *job)
{
    return map_client_view(client_map(job->client))->site->settings;
}

static may_yield struct site_summary ask_summary(struct file_job *job)
{
    struct site_summary summary;
    struct site_state state;
    site_summary_ask(job->client, env_now_ns() + ASK_TIMEOUT_NS, &summary, &state);
    site_state_fini(&state);
    return summary;
}

/* The paths of the volumes that are set to be received, a line for each; "" if there is none. X4 of
 * map/site.c turns them round. */
static may_yield const char *received_volumes(struct file_job *job)
{
    struct map_view *view = map_view_get(map_client_view(client_map(job->client)));
    const struct client_cred root = {0};
    const char *all = "";
    char path[PATH_MAX];
    for (uint32_t i = 0; map_view_has_site(view) && i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root != 0 && volume->send == MAP_SEND_IN &&
            client_path(job->client, &root, volume->root, path, sizeof path) == 0)
            all = report_text("%s  %s\n", all, report_safe(path));
    }
    map_view_put(view);
    return all;
}

/* The meaning of an error for one order. */
struct refusal {
    int result; /* 0 ends a table */
    const char *why;
    const char *fix;
};

static const struct refusal *refusal_of(const struct refusal *rows, int result)
{
    for (; rows && rows->result != 0; rows++) {
        if (rows->result == result)
            return rows;
    }
    return NULL;
}

/* own, where: may be NULL. */
static int refuse(const char *what, const char *where, const struct refusal *own, int result)
{
    static const struct refusal common[] = {
        {-EPERM, "your key is not an admin's", NULL},
        {-ENOENT, "this cluster has no other site", "claudefs site invite makes one"},
        {-ESTALE, "somebody else has just changed the settings", "repeat this"},
        {-ERR_TIMED_OUT, "servers did not answer in time", "see claudefs status; then repeat this"},
        {0},
    };
    const struct refusal *row = refusal_of(own, result);
    row = row ? row : refusal_of(common, result);
    return report_error(report_exit_code(result),
                        &(struct report){.what = what,
                                         .where = where,
                                         .why = row ? row->why : error_text(result),
                                         .effect = report_effect(result),
                                         .fix = row ? row->fix : NULL});
}

static int take_addresses(const char *text, struct session_seeds *ret_seeds)
{
    int exit_code = session_seeds_at(text, ret_seeds);
    if (exit_code != EX_OK || ret_seeds->count <= MAP_SITE_ADDRS_MAX)
        return exit_code;
    return report_error(EX_USAGE, &(struct report){.what = "the other site has too many addresses",
                                                   .where = text,
                                                   .effect = "nothing was changed",
                                                   .fix = report_text("name at most %u of them",
                                                                      MAP_SITE_ADDRS_MAX)});
}

/* ---- invite and join ------------------------------------------------------------------------- */

static const char *own_addresses(const struct map_view *view)
{
    const char *all = "";
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->header->node_count && count < MAP_SITE_ADDRS_MAX; i++) {
        const struct map_node *node = &view->nodes[i];
        char text[NET_ADDR_TEXT_MAX];
        struct net_addr addr;
        if (node->target != 0 || node->intent != MAP_NODE_KEEP)
            continue;
        map_node_addr(node, &addr);
        net_addr_print(&addr, text);
        all = report_text("%s%s%s", all, count++ ? "," : "", text);
    }
    return all;
}

static may_yield int act_invite(struct file_job *job)
{
    static const struct refusal refusals[] = {
        {-EEXIST, "this cluster has one already",
         "if that site is gone for good: claudefs site failover; then repeat this"},
        {-ENOSPC, "this cluster has had as many other sites as inode numbers can tell apart", NULL},
        {0},
    };
    struct map_client *map = client_map(job->client);
    struct site_invitation invitation;
    char token[SITE_TOKEN_MAX];
    int result = site_invite(map, order_deadline_ns(), &invitation);
    if (result < 0)
        return refuse("cannot invite another site", NULL, refusals, result);
    site_token_print(&invitation, token);
    printf("on the other site, whose cluster must have no files:\n\n"
           "  claudefs site join %s@%s\n\n"
           "If that site reaches this one by other addresses, write those behind the @.\n"
           "The token is good for one site and one hour. Keep it to yourself: who has it\n"
           "can read and change all files.\n",
           token, own_addresses(map_client_view(map)));
    const char *received = received_volumes(job);
    if (received[0])
        printf("\nThis site has received these volumes. When the new site joins, they become "
               "send=out:\n"
               "programs change them here, and the new site receives them.\n%s",
               received);
    return EX_OK;
}

int command_site_invite(const struct command_line *line)
{
    return file_job_run(line, act_invite);
}

static may_yield int act_join(struct file_job *job)
{
#define FIX_INVITE "make a new one: claudefs site invite, on the other site"
#define FIX_REACH  "is it running? Write addresses behind the @ at which this site reaches it"
    static const struct refusal refusals[] = {
        {-ENOTEMPTY, "this cluster has files",
         "invite from the site that has the files, and join with an empty cluster"},
        {-EEXIST, "this cluster has another site already", "claudefs site status shows it"},
        {-EINVAL, "this cluster has made the token itself",
         "run this on the other site, or name that with --dir or --cluster"},
        {-EACCES, "the token is wrong, used, or older than an hour or than a key revoke",
         FIX_INVITE},
        {-EALREADY, "another site has joined with this token, or another user", FIX_INVITE},
        {-EKEYREJECTED, "who answers there is not the cluster of the token", FIX_REACH},
        {-ENOSPC, "there have been as many sites as inode numbers can tell apart", NULL},
        {-ECONNREFUSED, "no server listens there", FIX_REACH},
        {-ERR_CONN_REFUSED, "no server listens there", FIX_REACH},
        {-EHOSTUNREACH, "that host cannot be reached", FIX_REACH},
        {-ENETUNREACH, "that network cannot be reached", FIX_REACH},
        {-ERR_CONN_LOST, "no server of that cluster answers there", FIX_REACH},
        {-ERR_TIMED_OUT, "one of the two sites did not answer in time", FIX_REACH},
        {0},
    };
    struct site_invitation invitation;
    struct session_seeds seeds;
    const char *addresses;
    if (site_token_parse(job->line->arguments[0], &invitation, &addresses) < 0)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "this is not TOKEN@ADDR",
                             .effect = "nothing was changed",
                             .fix = "claudefs site invite, on the other site, prints it"});
    int exit_code = take_addresses(addresses, &seeds);
    if (exit_code != EX_OK)
        return exit_code;
    invitation.asker = keys_secret(invitation.secret[0]); /* the command may be repeated */
    int result = site_join(job->client, &invitation, seeds.addrs, seeds.count, order_deadline_ns());
    if (result < 0)
        return refuse("cannot join the other site", addresses, refusals, result);
    printf("joined: the files of the other site are on their way, and changes travel both ways\n"
           "claudefs site status shows how far they are\n");
    return EX_OK;
}

int command_site_join(const struct command_line *line)
{
    line->arguments[0] = command_take_secret(line->arguments[0]);
    return file_job_run(line, act_join);
}

/* ---- set ------------------------------------------------------------------------------------- */

static bool parse_rate(const char *text, struct map_site_settings *settings)
{
    settings->bytes_per_s = 0;
    return strcmp(text, "none") == 0 ||
           (command_parse_size(text, &settings->bytes_per_s) && settings->bytes_per_s >= RATE_MIN &&
            settings->bytes_per_s <= TIB);
}

/* "HH:MM"; 24:00 is 00:00. */
static bool parse_minute(const char *text, uint16_t *ret_minute)
{
    if (strspn(text, "0123456789") != 2 || text[2] != ':' || strspn(text + 3, "0123456789") != 2)
        return false;
    const int hour = 10 * (text[0] - '0') + text[1] - '0';
    const int minute = 10 * (text[3] - '0') + text[4] - '0';
    *ret_minute = (uint16_t)((60 * hour + minute) % MAP_SITE_DAY_MINUTES);
    return minute < 60 && 60 * hour + minute <= MAP_SITE_DAY_MINUTES;
}

static bool parse_schedule(const char *text, struct map_site_settings *settings)
{
    settings->from_minute = settings->to_minute = 0;
    return strcmp(text, "always") == 0 ||
           (strlen(text) == strlen("HH:MM-HH:MM") && text[5] == '-' &&
            parse_minute(text, &settings->from_minute) &&
            parse_minute(text + 6, &settings->to_minute));
}

static bool parse_ids(const char *text, struct map_site_settings *settings)
{
    memset(settings->ids, 0, sizeof settings->ids);
    return strcmp(text, "none") == 0 ||
           (key_ids_parse(text, settings->ids) && map_id_ranges_valid(settings->ids));
}

static bool parse_hook(const char *text, struct map_site_settings *settings)
{
    memset(settings->hook, 0, sizeof settings->hook);
    if (text[0] != '/' || strlen(text) >= sizeof settings->hook)
        return strcmp(text, "none") == 0;
    memcpy(settings->hook, text, strlen(text));
    return true;
}

static_assert(MAP_ID_RANGES_MAX == 8 && MAP_SITE_HOOK_BYTES == 256, "as these texts say");
static const struct setting {
    const char *name;
    bool (*parse)(const char *text, struct map_site_settings *settings);
    const char *fix;
} setting_rows[] = {
    {"rate", parse_rate, "write the bytes a second, from 16K to 1T, or none: --rate 10M"},
    {"schedule", parse_schedule,
     "write two times of day in UTC, or always: --schedule 22:00-06:00"},
    {"idmap", parse_ids,
     "write where a range begins there and here, and how many it has, or none. At most 8 ranges, "
     "which do not overlap: --idmap u:1000:5000:100"},
    {"on-conflict", parse_hook,
     "write the absolute path of a program, without arguments and below 256 bytes, or none"},
};

static int set_addresses(const char *text, struct map_site_settings *settings)
{
    struct session_seeds seeds;
    if (settings->addr_count == 0)
        return report_error(
            EX_USAGE, &(struct report){.what = "--addresses is not for this site",
                                       .why = "only the site that has joined calls the other one",
                                       .effect = "nothing was changed",
                                       .fix = "if this site has new addresses, name them on the "
                                              "other one: claudefs site set --addresses"});
    int exit_code = take_addresses(text, &seeds);
    if (exit_code != EX_OK)
        return exit_code;
    memset(settings->addrs, 0, sizeof settings->addrs);
    settings->addr_count = (uint16_t)seeds.count;
    for (uint32_t i = 0; i < seeds.count; i++) {
        memcpy(settings->addrs[i].ip, seeds.addrs[i].ip, sizeof settings->addrs[i].ip);
        settings->addrs[i].port = seeds.addrs[i].port;
    }
    return EX_OK;
}

/* The servers may be other machines, so this is no error. */
static void warn_of_hook(const char *path)
{
    struct stat file;
    const int error = stat(path, &file) < 0 || access(path, X_OK) < 0 ? errno
                      : S_ISREG(file.st_mode)                         ? 0
                                                                      : EISDIR;
    if (error != 0)
        printf("warning: this machine cannot run %s: %s. It must be a program on all servers\n",
               report_safe(path), error_text(error));
}

/* A range that takes root's number away leaves it to somebody else. */
static void warn_of_root(const struct map_id_range *ids)
{
    const uint32_t there = map_ids_cross(ids, MAP_ID_USER, 0, false);
    if (there != 0)
        printf("warning: user %u of the other site is root here\n", there);
}

static may_yield int act_set(struct file_job *job)
{
    const struct map_site_settings before = settings_of(job);
    const char *addresses = command_value(job->line, "addresses");
    struct map_site_settings settings = before;
    for (size_t i = 0; i < ARRAY_COUNT(setting_rows); i++) {
        const struct setting *row = &setting_rows[i];
        const char *text = command_value(job->line, row->name);
        if (text && !row->parse(text, &settings))
            return command_refuse_option(row->name, text, row->fix);
    }
    int exit_code = addresses ? set_addresses(addresses, &settings) : EX_OK;
    if (exit_code != EX_OK)
        return exit_code;
    int result =
        memcmp(&settings, &before, sizeof before) == 0
            ? 0
            : map_client_set_site(client_map(job->client), &settings, NULL, order_deadline_ns());
    if (result < 0)
        return refuse("cannot change the settings of the site", NULL, NULL, result);
    site_settings_print(&settings);
    if (before.state != MAP_SITE_NONE && memcmp(settings.ids, before.ids, sizeof before.ids) != 0)
        printf("warning: files that have travelled already keep their owners\n");
    if (command_value(job->line, "idmap"))
        warn_of_root(settings.ids);
    if (command_value(job->line, "on-conflict") && settings.hook[0])
        warn_of_hook(settings.hook);
    return EX_OK;
}

int command_site_set(const struct command_line *line)
{
    return file_job_run(line, act_set);
}

/* ---- pause, resume, failover, forget --------------------------------------------------------- */

static may_yield int set_paused(struct file_job *job, bool paused)
{
    struct map_site_settings settings = settings_of(job);
    if (settings.state == MAP_SITE_NONE)
        return -ENOENT;
    settings.paused = paused;
    return map_client_set_site(client_map(job->client), &settings, NULL, order_deadline_ns());
}

static may_yield int act_pause(struct file_job *job)
{
    int result = set_paused(job, true);
    if (result < 0)
        return refuse("cannot pause the line", NULL, NULL, result);
    printf("paused: changes wait on both sites until claudefs site resume\n");
    return EX_OK;
}

int command_site_pause(const struct command_line *line)
{
    return file_job_run(line, act_pause);
}

/* What the other site has done that only it can undo; or NULL. */
static const char *held_there(const struct site_summary *summary)
{
    if (!site_summary_is_heard(summary))
        return NULL;
    return summary->rep.peer_rest == SITE_PAUSED  ? "the other site has paused the line"
           : summary->rep.peer_rest == SITE_ALONE ? "the other site has failed over"
                                                  : NULL;
}

static may_yield int resume_nothing(struct file_job *job)
{
    const struct site_summary summary = ask_summary(job);
    const char *why = held_there(&summary);
    if (why)
        return report_error(EX_USAGE, &(struct report){.what = "cannot resume from this site",
                                                       .why = why,
                                                       .effect = "all is as it was",
                                                       .fix = "run claudefs site resume there"});
    printf("nothing to resume: this site has neither paused nor failed over (%s)\n",
           site_line_text(&summary));
    if (!site_summary_is_heard(&summary))
        printf("if the other site has: claudefs site resume, there. See claudefs site status\n");
    return EX_OK;
}

static may_yield int act_resume(struct file_job *job)
{
    const bool was_alone = settings_of(job).state == MAP_SITE_ALONE;
    if (settings_of(job).state == MAP_SITE_PAIRED && !settings_of(job).paused)
        return resume_nothing(job);
    int result = settings_of(job).paused ? set_paused(job, false) : 0;
    if (result == 0)
        result = site_set_state(job->client, MAP_SITE_PAIRED, order_deadline_ns());
    if (result < 0)
        return refuse("cannot resume", NULL, NULL, result);
    printf("resumed%s\n",
           was_alone ? ": the sites merge what each has changed since the failover" : "");
    const struct site_summary summary = ask_summary(job);
    if (held_there(&summary))
        printf("warning: %s, too. Run claudefs site resume there\n", held_there(&summary));
    return EX_OK;
}

int command_site_resume(const struct command_line *line)
{
    return file_job_run(line, act_resume);
}

static may_yield int act_failover(struct file_job *job)
{
    const bool asks =
        settings_of(job).state == MAP_SITE_PAIRED && !command_flag(job->line, "force");
    const struct site_summary summary = asks ? ask_summary(job) : (struct site_summary){0};
    if (site_summary_is_heard(&summary))
        return report_error(
            EX_USAGE,
            &(struct report){
                .what = "the other site still answers",
                .why =
                    "after a failover nothing travels, and both sites would change one-way volumes",
                .effect = "all is as it was",
                .fix = "to turn a volume round: claudefs volume set PATH --send out. "
                       "To fail over all the same, add --force"});
    int result = site_set_state(job->client, MAP_SITE_ALONE, order_deadline_ns());
    if (result < 0)
        return refuse("cannot fail over", NULL, NULL, result);
    printf("failed over: this site goes on alone, and all its volumes can be changed\n"
           "if the other site comes back:  claudefs site resume\n"
           "to fill a new one:             claudefs site invite\n"
           "to stay alone:                 claudefs site forget\n");
    return EX_OK;
}

int command_site_failover(const struct command_line *line)
{
    return file_job_run(line, act_failover);
}

static may_yield int act_forget(struct file_job *job)
{
    if (settings_of(job).state == MAP_SITE_PAIRED && !command_flag(job->line, "force"))
        return report_error(
            EX_USAGE, &(struct report){.what = "the other site still counts",
                                       .why = "a site that is forgotten can only join again empty",
                                       .effect = "all is as it was",
                                       .fix = "if it is gone, run claudefs site failover first. To "
                                              "part two sites that live, add --force, on both"});
    const char *received = received_volumes(job);
    int result = site_set_state(job->client, MAP_SITE_NONE, order_deadline_ns());
    if (result < 0)
        return refuse("cannot forget the other site", NULL, NULL, result);
    printf("forgotten: this cluster has no other site, and keeps all its files\n");
    if (received[0])
        printf(
            "These volumes were received. They are send=out now, for a site that joins later:\n%s",
            received);
    return EX_OK;
}

int command_site_forget(const struct command_line *line)
{
    return file_job_run(line, act_forget);
}
