/* SPDX-License-Identifier: MIT */
#include "cmd/key_rights.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <time.h>

#include "cmd/report.h"
#include "map/map.h"
#include "map/rights.h"

/* ---- from options ---------------------------------------------------------------------------- */

/* A number that ends with one of the characters in ends, or with the text. The text behind it, or
 * NULL. */
static const char *take_number(const char *text, const char *ends, uint32_t *ret_value)
{
    char *end;
    unsigned long long value = strtoull(text, &end, 10);
    if (end == text || *text < '0' || *text > '9' || value >= MAP_ID_NONE ||
        (*end != '\0' && !strchr(ends, *end)))
        return NULL;
    *ret_value = (uint32_t)value;
    return end + (*end != '\0');
}

static bool parse_squash(const char *text, struct map_rights *rights)
{
    size_t bytes = strcspn(text, ":");
    const char *rest = text + bytes;
    if (strcmp(text, "none") == 0)
        return true;
    if (bytes == 4 && memcmp(text, "root", 4) == 0)
        rights->squash = MAP_SQUASH_ROOT;
    else if (bytes == 3 && memcmp(text, "all", 3) == 0)
        rights->squash = MAP_SQUASH_ALL;
    else
        return false;
    rights->squash_uid = rights->squash_gid = MAP_ID_OVERFLOW;
    if (*rest == '\0')
        return true;
    rest = take_number(rest + 1, ":", &rights->squash_uid);
    return rest && *rest && (rest = take_number(rest, "", &rights->squash_gid));
}

bool key_ids_parse(const char *text, struct map_id_range ranges[MAP_ID_RANGES_MAX])
{
    for (uint32_t i = 0; *text; i++) {
        struct map_id_range *range = &ranges[i];
        if (i == MAP_ID_RANGES_MAX)
            return false;
        range->kinds = MAP_ID_USER | MAP_ID_GROUP;
        if (strncmp(text, "u:", 2) == 0 || strncmp(text, "g:", 2) == 0) {
            range->kinds = *text == 'u' ? MAP_ID_USER : MAP_ID_GROUP;
            text += 2;
        }
        text = take_number(text, ":", &range->inside);
        text = text ? take_number(text, ":", &range->outside) : NULL;
        text = text ? take_number(text, ",", &range->count) : NULL;
        if (!text)
            return false;
    }
    return ranges[0].kinds != 0;
}

static bool parse_ids(const char *text, struct map_rights *rights)
{
    return key_ids_parse(text, rights->ids);
}

static bool parse_end(const char *text, struct map_rights *rights)
{
    uint64_t end_s;
    if (!command_parse_date(text, &end_s))
        return false;
    rights->ends_ns = end_s * NS_PER_S;
    return true;
}

struct option_parser {
    const char *name;
    bool (*parse)(const char *text, struct map_rights *rights);
    const char *fix;
};

static_assert(MAP_ID_RANGES_MAX == 8, "as this says");
static const struct option_parser parsers[] = {
    {"squash", parse_squash,
     "write none, or root or all and perhaps UID:GID: --squash all:1000:100"},
    {"idmap", parse_ids,
     "write where a range begins in the mount and in the cluster, and how many it has, at most 8 "
     "ranges: --idmap 0:100000:65536"},
    {"expires", parse_end, "write a time from now or a later day: 30d, 12h, 2027-01-31"},
};

int key_rights_parse(const struct command_line *line, struct map_rights *ret_rights)
{
    struct map_rights rights = {.read_only = command_flag(line, "read-only")};
    for (size_t i = 0; i < ARRAY_COUNT(parsers); i++) {
        const struct option_parser *parser = &parsers[i];
        const char *text = command_value(line, parser->name);
        if (text && !parser->parse(text, &rights))
            return command_refuse_option(parser->name, text, parser->fix);
    }
    if (!map_rights_valid(&rights, KEY_MOUNT))
        return report_error(EX_USAGE,
                            &(struct report){.what = "--idmap gives a user or group two numbers",
                                             .effect = "nothing was changed"});
    *ret_rights = rights;
    return EX_OK;
}

/* ---- for people ------------------------------------------------------------------------------ */

static void printf_like(2, 3) add(char text[KEY_RIGHTS_TEXT], const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text + used, KEY_RIGHTS_TEXT - used, format, args); /* it has room for all */
    va_end(args);
}

void key_ids_print(const struct map_id_range ranges[MAP_ID_RANGES_MAX], char text[KEY_RIGHTS_TEXT])
{
    static const char *const kinds[] = {"", "u:", "g:", ""};
    for (uint32_t i = 0; i < MAP_ID_RANGES_MAX && ranges[i].kinds; i++) {
        const struct map_id_range *range = &ranges[i];
        add(text, "%s%s%u:%u:%u", i ? "," : "", kinds[range->kinds], range->inside, range->outside,
            range->count);
    }
}

void key_rights_print(const struct map_rights *rights, char text[KEY_RIGHTS_TEXT])
{
    text[0] = '\0';
    if (rights->volume)
        add(text, "volume=%u ", rights->volume);
    if (rights->read_only)
        add(text, "read-only ");
    if (rights->squash)
        add(text, "squash=%s:%u:%u ", rights->squash == MAP_SQUASH_ALL ? "all" : "root",
            rights->squash_uid, rights->squash_gid);
    if (rights->ids[0].kinds) {
        add(text, "idmap=");
        key_ids_print(rights->ids, text);
        add(text, " ");
    }
    if (rights->ends_ns) {
        char end[REPORT_UTC_BYTES];
        add(text, "expires=%s ", report_utc((int64_t)(rights->ends_ns / NS_PER_S), end));
    }
    text[MAX(strlen(text), (size_t)1) - 1] = '\0';
}
