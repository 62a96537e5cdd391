/* SPDX-License-Identifier: MIT */
#include "cmd/volume_setting.h"

#include <string.h>
#include <sysexits.h>
#include <time.h>

#include "cmd/command.h"
#include "cmd/report.h"
#include "map/admin.h"
#include "map/bucket.h"
#include "map/site.h"

#define TIME_MAX_NS (3650 * 86400 * NS_PER_S)
enum { NUMBER_MAX = 1000 }; /* more than any that is good */

static const char *const squeezes[] = {"off", "lz4", "zstd", "auto"}; /* by enum map_squeeze */
static const char *const sends[] = {"inherit", "both", "out", "in", "off"}; /* by enum map_send */
static const char *const locks[] = {"inherit", "local", "refuse"};          /* by enum map_locks */

/* Returns what follows the number. */
static const char *take_number(const char *text, uint32_t *ret_number)
{
    uint32_t number = 0;
    for (; *text >= '0' && *text <= '9'; text++)
        number = MIN(10 * number + (uint32_t)(*text - '0'), (uint32_t)NUMBER_MAX);
    *ret_number = number;
    return text;
}

/* "3" of "mirror:3". */
static bool parse_mirror(const char *text, uint64_t *ret_value, const char **ret_why)
{
    uint32_t copies;
    if (*take_number(text, &copies) != '\0')
        return false;
    *ret_why = report_text("there are 1 to %u copies", MAP_COPIES_MAX);
    if (copies < 1 || copies > MAP_COPIES_MAX)
        return false;
    *ret_value = map_redundancy(1, copies - 1);
    return true;
}

/* "4+2". */
static bool parse_shape(const char *text, uint64_t *ret_value, const char **ret_why)
{
    uint32_t k, m;
    const char *plus = take_number(text, &k);
    if (*plus != '+' || *take_number(plus + 1, &m) != '\0')
        return false;
    *ret_why = report_text("K of K+M is 2 to %u", MAP_PACK_K_MAX);
    if (k < 2 || k > MAP_PACK_K_MAX)
        return false;
    *ret_why = report_text("M of K+M is 1 to %u: what refers to packs must have M+1 copies, to "
                           "survive as many losses, and nothing has more than %u",
                           MAP_COPIES_MAX - 1, MAP_COPIES_MAX);
    if (m < 1 || m >= MAP_COPIES_MAX)
        return false;
    *ret_value = map_redundancy(k, m);
    return true;
}

static bool parse_redundancy(const char *text, uint64_t *ret_value, const char **ret_why)
{
    *ret_value = map_redundancy(0, 0);
    if (strcmp(text, "inherit") == 0)
        return true;
    if (strncmp(text, "mirror:", 7) == 0)
        return parse_mirror(text + 7, ret_value, ret_why);
    return parse_shape(text, ret_value, ret_why);
}

/* "24h", or a word that stands for a value. */
static bool parse_time(const char *text, const char *word, uint32_t meant, uint64_t *ret_value)
{
    uint64_t ns;
    *ret_value = meant;
    if (strcmp(text, word) == 0)
        return true;
    if (!command_parse_time(text, &ns) || ns < NS_PER_S || ns > TIME_MAX_NS)
        return false;
    *ret_value = ns / NS_PER_S;
    return true;
}

static bool parse_pack_after(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    *ret_value = 0;
    return strcmp(text, "inherit") == 0 || parse_time(text, "never", MAP_PACK_NEVER, ret_value);
}

static bool parse_compress(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    *ret_value = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(squeezes); i++) {
        if (strcmp(text, squeezes[i]) == 0)
            *ret_value = i + 1;
    }
    return *ret_value != 0 || strcmp(text, "inherit") == 0;
}

static bool parse_dedup(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    *ret_value = strcmp(text, "on") == 0    ? MAP_DEDUP_ON + 1
                 : strcmp(text, "off") == 0 ? MAP_DEDUP_OFF + 1
                                            : 0;
    return *ret_value != 0 || strcmp(text, "inherit") == 0;
}

static bool parse_trash(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    return parse_time(text, "off", 0, ret_value);
}

/* "2027-06-30", "90d". */
static bool parse_retain(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    return command_parse_date(text, ret_value) &&
           *ret_value <= (uint64_t)time(NULL) + MAP_RETAIN_MAX_S;
}

/* Names of buckets are in the map: see parse_value. */
static bool parse_tier(const char *text, uint64_t *ret_value, const char **ret_why)
{
    *ret_why = "the cluster has no such bucket; claudefs bucket ls shows all";
    *ret_value = strcmp(text, "off") == 0 ? MAP_TIER_OFF : 0;
    return *ret_value != 0 || strcmp(text, "inherit") == 0;
}

/* "after:7d". */
static bool parse_after(const char *text, uint64_t *ret_value)
{
    return strncmp(text, "after:", 6) == 0 && parse_time(text + 6, "0", 1, ret_value);
}

static bool parse_upload(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    *ret_value = strcmp(text, "now") == 0 ? MAP_UPLOAD_NOW_S : 0;
    return *ret_value != 0 || strcmp(text, "inherit") == 0 || parse_after(text, ret_value);
}

/* "space:80%". "after:" is another setting of the map: see parse_value. */
static bool parse_evict(const char *text, uint64_t *ret_value, const char **ret_why)
{
    uint32_t percent;
    *ret_value = 0;
    if (strncmp(text, "space:", 6) != 0 || strcmp(take_number(text + 6, &percent), "%") != 0)
        return strcmp(text, "inherit") == 0;
    *ret_why = report_text("it is 1%% to %u%%: new files need the rest", MAP_EVICT_PERCENT_MAX);
    *ret_value = percent;
    return percent >= 1 && percent <= MAP_EVICT_PERCENT_MAX;
}

static bool parse_word(const char *text, const char *const *words, size_t count,
                       uint64_t *ret_value)
{
    for (*ret_value = 0; *ret_value < count; ++*ret_value) {
        if (strcmp(text, words[*ret_value]) == 0)
            return true;
    }
    return false;
}

static bool parse_send(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    return parse_word(text, sends, ARRAY_COUNT(sends), ret_value);
}

static bool parse_locks(const char *text, uint64_t *ret_value, const char **ret_why)
{
    (void)ret_why;
    return parse_word(text, locks, ARRAY_COUNT(locks), ret_value);
}

struct row {
    const char *name;
    /* The value. False: it is none; *ret_why may say more. */
    bool (*parse)(const char *text, uint64_t *ret_value, const char **ret_why);
    const char *values; /* such as it has */
    enum map_volume_setting which;
};
static const struct row rows[] = {
    {"redundancy", parse_redundancy, "4+2, mirror:3 or inherit", MAP_VOLUME_REDUNDANCY},
    {"pack_after", parse_pack_after, "10m, never or inherit", MAP_VOLUME_PACK_AFTER},
    {"compress", parse_compress, "lz4, zstd, auto, off or inherit", MAP_VOLUME_SQUEEZE},
    {"dedup", parse_dedup, "on, off or inherit", MAP_VOLUME_DEDUP},
    {"tier", parse_tier, "NAME, off or inherit", MAP_VOLUME_TIER},
    {"upload", parse_upload, "now, after:7d or inherit", MAP_VOLUME_UPLOAD},
    {"evict", parse_evict, "space:80%, after:30d or inherit", MAP_VOLUME_EVICT_SPACE},
    {"trash", parse_trash, "24h or off", MAP_VOLUME_TRASH},
    {"retain", parse_retain, "90d, or a later day: 2027-06-30", MAP_VOLUME_RETAIN},
    {"send", parse_send, "both, out, in, off or inherit", MAP_VOLUME_SEND},
    {"locks", parse_locks, "local, refuse or inherit", MAP_VOLUME_LOCKS},
};

static bool parse_value(const struct map_view *view, const struct row *row, const char *text,
                        struct volume_setting *ret_setting, const char **ret_why)
{
    struct volume_setting setting = {.which = row->which};
    if (row->which == MAP_VOLUME_TIER && map_view_bucket_named(view, text) != 0)
        setting.value = map_view_bucket_named(view, text);
    else if (row->which == MAP_VOLUME_EVICT_SPACE && parse_after(text, &setting.value))
        setting.which = MAP_VOLUME_EVICT_AFTER;
    else if (!row->parse(text, &setting.value, ret_why))
        return false;
    *ret_setting = setting;
    return true;
}

bool volume_setting_parse(const struct map_view *view, const char *text,
                          struct volume_setting *ret_setting)
{
    const char *names = "", *why = NULL;
    const size_t name_bytes = strcspn(text, "=");
    for (const struct row *row = rows; row < rows + ARRAY_COUNT(rows); row++) {
        names = report_text("%s%s%s=", names, *names ? ", " : "", row->name);
        if (strlen(row->name) != name_bytes || text[name_bytes] != '=' ||
            strncmp(text, row->name, name_bytes) != 0)
            continue;
        if (parse_value(view, row, text + name_bytes + 1, ret_setting, &why))
            return true;
        (void)report_error(
            EX_USAGE, &(struct report){.what = "this setting has no such value",
                                       .where = text,
                                       .why = why,
                                       .effect = "nothing was changed",
                                       .fix = report_text("write %s=%s", row->name, row->values)});
        return false;
    }
    (void)report_error(EX_USAGE, &(struct report){.what = "no such setting",
                                                  .where = text,
                                                  .effect = "nothing was changed",
                                                  .fix = report_text("there are %s", names)});
    return false;
}

const char *volume_redundancy_text(uint32_t pack_k, uint32_t pack_m)
{
    if (pack_k > 1)
        return report_text("%u+%u", pack_k, pack_m);
    return pack_m ? report_text("%u copies", pack_m + 1) : "1 copy";
}

const struct map_volume *volume_widest(const struct map_view *view, uint32_t *ret_servers)
{
    const struct map_volume *widest = NULL;
    uint32_t most = 0;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        const uint32_t servers = map_redundancy_hosts(volume->pack_k, volume->pack_m);
        if (volume->root != 0 && servers > most) {
            widest = volume;
            most = servers;
        }
    }
    *ret_servers = most;
    return widest;
}

const char *volume_squeeze_text(const struct map_pack_policy *policy)
{
    const uint32_t squeeze = policy->cools ? (uint32_t)MAP_SQUEEZE_AUTO : policy->squeeze;
    return squeeze < ARRAY_COUNT(squeezes) ? squeezes[squeeze] : "unknown";
}

const char *volume_tier_text(const struct map_view *view, uint32_t volume)
{
    const struct map_tier_policy policy = map_view_volume_tier(view, volume);
    if (policy.bucket == 0)
        return NULL;
    const char *upload = report_text("after:%s", volume_time_text(policy.upload_s));
    const char *evict = policy.evict_s ? report_text("after:%s", volume_time_text(policy.evict_s))
                                       : report_text("space:%u%%", policy.evict_percent);
    return report_text("tier=%s upload=%s evict=%s",
                       map_view_bucket(view, policy.bucket)->place.name,
                       policy.upload_s == MAP_UPLOAD_NOW_S ? "now" : upload, evict);
}

const char *volume_send_text(const struct map_view *view, uint32_t volume)
{
    return sends[map_view_volume_send(view, volume)];
}

const char *volume_locks_text(const struct map_view *view, uint32_t id)
{
    const struct map_volume *volume = map_view_volume(view, id);
    while (volume->locks == MAP_LOCKS_INHERIT && volume->id != 0)
        volume = map_view_volume(view, volume->parent);
    return locks[volume->locks == MAP_LOCKS_REFUSED ? MAP_LOCKS_REFUSED : MAP_LOCKS_LOCAL];
}

const char *volume_date_text(uint64_t until_s)
{
    char text[REPORT_UTC_BYTES];
    return until_s == 0 ? "-" : report_text("%s", report_utc((int64_t)until_s, text));
}

const char *volume_time_text(uint32_t seconds)
{
    static const struct {
        uint32_t seconds;
        char letter;
    } units[] = {{86400, 'd'}, {3600, 'h'}, {60, 'm'}, {1, 's'}};
    uint32_t unit = 0;
    while (seconds % units[unit].seconds != 0)
        unit++;
    return seconds ? report_text("%u%c", seconds / units[unit].seconds, units[unit].letter) : "off";
}
