/* SPDX-License-Identifier: MIT */
#include "cmd/site_token.h"

#include <errno.h>
#include <string.h>

#include "base/hex.h"

static const char prefix[] = "cfsite1";
static const char digits[] = "0123456789abcdef";
static_assert(sizeof prefix + 4 + 2 * offsetof(struct site_invitation, asker) <= SITE_TOKEN_MAX,
              "a token has four fields, with two digits for each byte");

static char *put_field(char *text, const void *field, size_t bytes)
{
    *text++ = '.';
    return hex_print(field, bytes, text);
}

void site_token_print(const struct site_invitation *invitation, char text[SITE_TOKEN_MAX])
{
    char *end = stpcpy(text, prefix);
    end = put_field(end, &invitation->cluster, sizeof invitation->cluster);
    end = put_field(end, invitation->secret, sizeof invitation->secret);
    end = put_field(end, invitation->print, sizeof invitation->print);
    (void)put_field(end, &invitation->after, sizeof invitation->after);
}

/* The text behind the field. NULL: the field is malformed, or text was NULL. */
static const char *take_field(const char *text, void *field, size_t bytes)
{
    if (!text || *text++ != '.' || strspn(text, digits) != 2 * bytes)
        return NULL;
    return hex_parse(text, bytes, field) ? text + 2 * bytes : NULL;
}

int site_token_parse(const char *text, struct site_invitation *ret_invitation,
                     const char **ret_addresses)
{
    struct site_invitation invitation = {0};
    if (strncmp(text, prefix, strlen(prefix)) != 0)
        return -EINVAL;
    text = take_field(text + strlen(prefix), &invitation.cluster, sizeof invitation.cluster);
    text = take_field(text, invitation.secret, sizeof invitation.secret);
    text = take_field(text, invitation.print, sizeof invitation.print);
    text = take_field(text, &invitation.after, sizeof invitation.after);
    if (!text || text[0] != '@' || text[1] == '\0')
        return -EINVAL;
    *ret_invitation = invitation;
    *ret_addresses = text + 1;
    return 0;
}
