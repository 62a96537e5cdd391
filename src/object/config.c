/* SPDX-License-Identifier: MIT */
/* The configuration: its check, and the INI files of the usual tools. */
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "object/object_internal.h"

bool object_place_parse(const char *url, struct object_place *place)
{
    place->https = strncmp(url, "https://", strlen("https://")) == 0;
    if (!place->https && strncmp(url, "http://", strlen("http://")) != 0)
        return false;
    const char *host = strchr(url, '/') + 2;
    size_t bytes = strcspn(host, "/");
    if (bytes >= sizeof place->host || (host[bytes] && host[bytes + 1]))
        return false;
    memcpy(place->host, host, bytes);
    place->host[bytes] = '\0';
    return parse_is_host(place->host);
}

bool object_place_is_amazon(const struct object_place *place)
{
    static const char domain[] = ".amazonaws.com";
    size_t bytes = strlen(place->host);
    return bytes > strlen(domain) && strcmp(place->host + bytes - strlen(domain), domain) == 0;
}

static bool is_endpoint(const char *url, size_t url_max)
{
    struct object_place place;
    return parse_is_visible(url, url_max) && object_place_parse(url, &place);
}

const char *object_config_check(const struct object_config *config)
{
    const struct object_credentials *keys = &config->credentials;
    if (!is_endpoint(config->endpoint, sizeof config->endpoint))
        return "the endpoint is not https://HOST[:PORT] or http://HOST[:PORT]";
    if (!parse_is_name(config->bucket, sizeof config->bucket, ".-_") || !config->bucket[0] ||
        config->bucket[0] == '.')
        return "a bucket's name has 1 to 63 letters, digits, '.', '-' and '_', and no '.' first";
    if (!parse_is_name(config->region, sizeof config->region, "-_"))
        return "a region's name has up to 31 letters, digits, '-' and '_'";
    if (config->role_endpoint[0] &&
        !is_endpoint(config->role_endpoint, sizeof config->role_endpoint))
        return "the address of the instance metadata service is not http://HOST[:PORT]";
    if (config->identity > OBJECT_ANONYMOUS || config->style > OBJECT_STYLE_HOST)
        return "the kind of credentials or the addressing style is unknown";
    if (!parse_is_visible(keys->access_key, sizeof keys->access_key) ||
        !parse_is_visible(keys->token, sizeof keys->token) ||
        !memchr(keys->secret_key, '\0', sizeof keys->secret_key))
        return "the credentials are too long, or contain blanks or characters that are not ASCII";
    if (config->identity == OBJECT_KEYS && (!keys->access_key[0] || !keys->secret_key[0]))
        return "the access key or the secret key is missing";
    return NULL;
}

/* ---- INI ------------------------------------------------------------------------------------ */

struct ini {
    const char *profile; /* NULL: every section */
    bool inside, found;  /* the wanted section */
    uint32_t section_count;
    struct object_credentials keys;
    char region[OBJECT_REGION_MAX];
};

static printf_like(2, 3) int refuse(char why[OBJECT_TEXT_MAX], const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(why, OBJECT_TEXT_MAX, format, arguments);
    va_end(arguments);
    return -EINVAL;
}

static char *trim(char *text)
{
    text += strspn(text, " \t");
    for (size_t bytes = strlen(text); bytes && strchr(" \t\r", text[bytes - 1]); bytes--)
        text[bytes - 1] = '\0';
    return text;
}

/* False if the value is too long. Unknown names are the other tools' business. */
static bool set_value(struct ini *ini, const char *name, const char *value)
{
    struct object_credentials *keys = &ini->keys;
    const struct {
        const char *aws, *rclone, *s3cmd;
        char *place;
        size_t bytes;
    } fields[] = {
        {"aws_access_key_id", "access_key_id", "access_key", keys->access_key,
         sizeof keys->access_key},
        {"aws_secret_access_key", "secret_access_key", "secret_key", keys->secret_key,
         sizeof keys->secret_key},
        {"aws_session_token", "session_token", "access_token", keys->token, sizeof keys->token},
        {"region", "region", "region", ini->region, sizeof ini->region},
    };
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
        if (strcasecmp(name, fields[i].aws) == 0 || strcasecmp(name, fields[i].rclone) == 0 ||
            strcasecmp(name, fields[i].s3cmd) == 0)
            return (size_t)snprintf(fields[i].place, fields[i].bytes, "%s", value) <
                   fields[i].bytes;
    }
    return true;
}

/* NULL, or what is wrong with the line. */
static const char *read_line(struct ini *ini, char *line)
{
    if (!line[0] || line[0] == '#' || line[0] == ';')
        return NULL;
    char *mark = strchr(line, line[0] == '[' ? ']' : '=');
    if (!mark)
        return "is neither [SECTION] nor NAME = VALUE";
    *mark = '\0';
    if (line[0] != '[')
        return !ini->inside || set_value(ini, trim(line), trim(mark + 1)) ? NULL : "is too long";
    char *name = trim(line + 1);
    if (strncmp(name, "profile ", strlen("profile ")) == 0)
        name = trim(name + strlen("profile "));
    ini->section_count++;
    ini->inside = !ini->profile || strcmp(name, ini->profile) == 0;
    ini->found |= ini->inside;
    return NULL;
}

static int read_text(struct ini *ini, const char *text, const char *profile,
                     char why[OBJECT_TEXT_MAX])
{
    *ini = (struct ini){.profile = profile, .inside = !profile, .found = !profile};
    char *copy = mem_strdup(text), *rest = copy;
    const char *wrong = NULL;
    uint32_t number = 0;
    for (; rest && !wrong; number++)
        wrong = read_line(ini, trim(strsep(&rest, "\n")));
    mem_free(copy);
    return wrong ? refuse(why, "line %u %s", number, wrong) : 0;
}

int object_credentials_parse(const char *text, const char *profile, struct object_config *config,
                             char ret_why[OBJECT_TEXT_MAX])
{
    struct ini ini;
    int result = read_text(&ini, text, profile ? profile : "default", ret_why);
    if (result == 0 && !ini.found && !profile && ini.section_count <= 1)
        result = read_text(&ini, text, NULL, ret_why);
    if (result < 0)
        return result;
    if (!ini.found)
        return refuse(ret_why, "there is no section [%s]", ini.profile);
    if (!ini.keys.access_key[0] || !ini.keys.secret_key[0])
        return refuse(ret_why, "%s is missing",
                      ini.keys.access_key[0] ? "aws_secret_access_key" : "aws_access_key_id");
    config->identity = OBJECT_KEYS;
    config->credentials = ini.keys;
    if (!config->region[0])
        memcpy(config->region, ini.region, sizeof config->region);
    return 0;
}
