/* SPDX-License-Identifier: MIT */
/* What a store sends (parse.h). S3's documents are flat, and their texts never contain a bare '<'.
 * So a search for a tag finds an element, and no XML parser is needed. test/fuzz/object.c feeds all
 * of this. */
#include "object/parse.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define DIGITS     "0123456789"
#define HEX_DIGITS DIGITS "abcdefABCDEF"
#define LETTERS    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

enum { NUMBER_DIGITS_MAX = 18, TAG_MAX = 32, WORD_MAX = 48, YEAR_MAX = 2500 };

bool parse_is_name(const char *text, size_t text_max, const char *others)
{
    size_t at = 0;
    while (at < text_max && text[at] &&
           (strchr(LETTERS DIGITS, text[at]) || strchr(others, text[at])))
        at++;
    return at < text_max && !text[at];
}

bool parse_is_visible(const char *text, size_t text_max)
{
    size_t at = 0;
    while (at < text_max && text[at] > ' ' && text[at] <= '~')
        at++;
    return at < text_max && !text[at];
}

bool parse_is_host(const char *text)
{
    const char *end = text + strspn(text, LETTERS DIGITS ".-_");
    if (text[0] == '[') {
        end = text + 1 + strspn(text + 1, HEX_DIGITS ":.");
        if (*end++ != ']')
            return false;
    }
    uint64_t port;
    return end > text &&
           (!*end || (*end == ':' && parse_number(end + 1, &port) && port && port <= UINT16_MAX));
}

/* ---- numbers and times ---------------------------------------------------------------------- */

/* Take a number and the character that must follow it. */
static bool take_number(const char **cursor, char follower, uint64_t *ret_number)
{
    size_t digits = strspn(*cursor, DIGITS);
    if (digits == 0 || digits > NUMBER_DIGITS_MAX || (*cursor)[digits] != follower)
        return false;
    *ret_number = strtoull(*cursor, NULL, 10);
    *cursor += digits + 1;
    return true;
}

static bool take_word(const char **cursor, const char *word)
{
    if (strncmp(*cursor, word, strlen(word)) != 0)
        return false;
    *cursor += strlen(word);
    return true;
}

bool parse_number(const char *text, uint64_t *ret_number)
{
    return take_number(&text, '\0', ret_number);
}

bool parse_range(const char *text, struct parse_range *ret_range)
{
    uint64_t first, last, size;
    if (!take_word(&text, "bytes ") || !take_number(&text, '-', &first) ||
        !take_number(&text, '/', &last) || !parse_number(text, &size) || first > last ||
        last >= size)
        return false;
    *ret_range = (struct parse_range){first, last - first + 1, size};
    return true;
}

bool parse_time(const char *text, int64_t *ret_wall_s)
{
    struct tm parts = {0};
    if (!strptime(text, "%a, %d %b %Y %T GMT", &parts) && !strptime(text, "%Y-%m-%dT%T", &parts))
        return false;
    if (parts.tm_year < 70 || parts.tm_year + 1900 > YEAR_MAX)
        return false;
    *ret_wall_s = timegm(&parts);
    return true;
}

/* ---- XML ------------------------------------------------------------------------------------ */

static void put_utf8(struct writer *writer, uint32_t code)
{
    static const uint8_t leads[] = {0x00, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    writer_put(writer, &(uint8_t){(uint8_t)(leads[more] | code >> 6 * more)}, 1);
    while (more-- > 0)
        writer_put(writer, &(uint8_t){(uint8_t)(0x80 | (code >> 6 * more & 0x3f))}, 1);
}

static bool take_entity(const char **cursor, struct writer *writer)
{
    static const struct {
        const char *name;
        char character;
    } named[] = {{"&amp;", '&'}, {"&lt;", '<'}, {"&gt;", '>'}, {"&quot;", '"'}, {"&apos;", '\''}};
    for (size_t i = 0; i < ARRAY_COUNT(named); i++) {
        if (take_word(cursor, named[i].name)) {
            writer_put(writer, &named[i].character, 1);
            return true;
        }
    }
    if (!take_word(cursor, "&#"))
        return false;
    bool hex = take_word(cursor, "x");
    size_t digits = strspn(*cursor, hex ? HEX_DIGITS : DIGITS);
    unsigned long code = strtoul(*cursor, NULL, hex ? 16 : 10);
    if (digits == 0 || (*cursor)[digits] != ';' || code > 0x10ffff)
        return false;
    put_utf8(writer, (uint32_t)code);
    *cursor += digits + 1;
    return true;
}

int parse_element(const char *xml, const char *name, char *text, size_t text_max)
{
    char tag[TAG_MAX];
    snprintf(tag, sizeof tag, "<%s>", name);
    const char *cursor = strstr(xml, tag);
    struct writer writer;
    writer_init(&writer, text, text_max - 1);
    bool ok = cursor && take_word(&cursor, tag);
    while (ok && *cursor && *cursor != '<') {
        if (*cursor == '&')
            ok = take_entity(&cursor, &writer);
        else
            writer_put(&writer, cursor++, 1);
    }
    ok = ok && writer_ok(&writer) && take_word(&cursor, "</") && take_word(&cursor, tag + 1);
    text[ok ? writer_bytes(&writer) : 0] = '\0';
    return ok ? (int)writer_bytes(&writer) : -EBADMSG;
}

int parse_url_decode(char *text)
{
    int bytes = 0;
    for (const char *from = text; *from; from++) {
        if (*from != '%') {
            text[bytes++] = *from == '+' ? ' ' : *from;
            continue;
        }
        if (strspn(from + 1, HEX_DIGITS) < 2)
            return -EBADMSG;
        const char digits[] = {from[1], from[2], '\0'};
        text[bytes++] = (char)strtoul(digits, NULL, 16);
        from += 2;
    }
    text[bytes] = '\0';
    return bytes;
}

static bool read_entry(const char *xml, bool encoded, const char *prefix,
                       struct object_entry *entry)
{
    char key[3 * OBJECT_KEY_MAX + 1], word[WORD_MAX];
    int bytes = parse_element(xml, entry->is_folder ? "Prefix" : "Key", key, sizeof key);
    if (bytes > 0 && encoded)
        bytes = parse_url_decode(key);
    if (bytes <= 0 || bytes > OBJECT_KEY_MAX || strncmp(key, prefix, strlen(prefix)) != 0)
        return false;
    memcpy(entry->key, key, (size_t)bytes + 1);
    entry->key_bytes = (uint32_t)bytes;
    if (entry->is_folder)
        return entry->key_bytes > strlen(prefix) && key[bytes - 1] == '/';
    (void)parse_element(xml, "ETag", entry->etag, sizeof entry->etag); /* else empty */
    return parse_is_visible(entry->etag, sizeof entry->etag) &&
           parse_element(xml, "Size", word, sizeof word) > 0 &&
           parse_number(word, &entry->size_bytes) &&
           parse_element(xml, "LastModified", word, sizeof word) > 0 &&
           parse_time(word, &entry->modified_s);
}

bool parse_page(char *xml, const char *prefix, struct object_page *page)
{
    char token[OBJECT_TOKEN_MAX] = "";
    bool encoded = strstr(xml, "<EncodingType>url<") != NULL;
    if (!strstr(xml, "</ListBucketResult>"))
        return false;
    if (!strstr(xml, "<IsTruncated>false<")) {
        (void)parse_element(xml, "NextContinuationToken", token, sizeof token);
        if (!token[0] || strcmp(token, page->token) == 0)
            return false;
    }
    page->count = 0;
    while ((xml = strchr(xml, '<')) != NULL) {
        const char *tag = xml++;
        bool is_folder = take_word(&tag, "<CommonPrefixes>");
        if (!is_folder && !take_word(&tag, "<Contents>"))
            continue;
        char *end = strstr(xml, is_folder ? "</CommonPrefixes>" : "</Contents>");
        if (!end || page->count == OBJECT_PAGE_ENTRIES)
            return false;
        *end = '\0';
        page->entries[page->count] = (struct object_entry){.is_folder = is_folder};
        if (!read_entry(xml, encoded, prefix, &page->entries[page->count++]))
            return false;
        xml = end + 1;
    }
    memcpy(page->token, token, sizeof token);
    return true;
}

/* ---- JSON ----------------------------------------------------------------------------------- */

/* The values are base64, so "\/" is the only escape that can occur. */
static bool read_member(const char *json, const char *quoted_name, char *text, size_t text_max)
{
    const char *cursor = strstr(json, quoted_name);
    if (!cursor)
        return false;
    cursor += strlen(quoted_name);
    cursor += strspn(cursor, " \t\r\n:");
    if (!take_word(&cursor, "\""))
        return false;
    size_t bytes = 0;
    while (*cursor && *cursor != '"' && bytes + 1 < text_max)
        text[bytes++] = take_word(&cursor, "\\/") ? '/' : *cursor++;
    text[bytes] = '\0';
    return *cursor == '"' && bytes > 0 && parse_is_visible(text, text_max) && !strchr(text, '\\');
}

bool parse_role(const char *json, struct object_credentials *ret_credentials)
{
    struct object_credentials found = {0};
    if (!read_member(json, "\"AccessKeyId\"", found.access_key, sizeof found.access_key) ||
        !read_member(json, "\"SecretAccessKey\"", found.secret_key, sizeof found.secret_key) ||
        !read_member(json, "\"Token\"", found.token, sizeof found.token))
        return false;
    *ret_credentials = found;
    return true;
}
