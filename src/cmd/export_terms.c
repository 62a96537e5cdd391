/* SPDX-License-Identifier: MIT */
#include "cmd/export_terms.h"

#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "cmd/report.h"
#include "map/rights.h"

enum { V6_BITS = 128, V4_BITS = 32 };

struct word {
    const char *text;
    uint32_t flag;
};
static const struct word flavours[] = {{"sys", MAP_EXPORT_SYS},
                                       {"krb5", MAP_EXPORT_KRB5},
                                       {"krb5i", MAP_EXPORT_KRB5I},
                                       {"krb5p", MAP_EXPORT_KRB5P}};
static const struct word switches[] = {
    {"tls", MAP_EXPORT_TLS}, {"labels", MAP_EXPORT_LABELS}, {"any-port", MAP_EXPORT_ANY_PORT}};

/* ---- from options ---------------------------------------------------------------------------- */

static bool add_net(const char *text, struct map_export *export)
{
    const int host_bytes = (int)strcspn(text, "/");
    const bool is_v6 = strchr(text, ':') != NULL;
    const uint32_t width = is_v6 ? V6_BITS : V4_BITS;
    unsigned long bits = width;
    struct net_addr addr;
    if (export->net_count == MAP_EXPORT_NETS_MAX)
        return false;
    struct map_net *net = &export->nets[export->net_count++];
    if (strcmp(text, "any") == 0)
        return true;
    if (text[host_bytes] == '/') {
        const char *digits = text + host_bytes + 1;
        if (digits[0] == '\0' || digits[strspn(digits, "0123456789")] != '\0')
            return false;
        bits = strtoul(digits, NULL, 10);
    }
    const char *with_port = report_text(is_v6 ? "[%.*s]:1" : "%.*s:1", host_bytes, text);
    if (bits > width || net_addr_parse(with_port, &addr) < 0)
        return false;
    *net = map_net_of(addr.ip, V6_BITS - width + (uint32_t)bits);
    return true;
}

static bool add_flavour(const char *text, struct map_export *export)
{
    for (size_t i = 0; i < ARRAY_COUNT(flavours); i++) {
        if (strcmp(text, flavours[i].text) == 0) {
            export->flags |= flavours[i].flag;
            return true;
        }
    }
    return false;
}

/* text has items with commas between them. */
static bool add_each(const char *text, bool (*add)(const char *item, struct map_export *export),
                     struct map_export *export)
{
    for (;;) {
        const size_t bytes = strcspn(text, ",");
        if (!add(report_text("%.*s", (int)bytes, text), export))
            return false;
        if (text[bytes] == '\0')
            return true;
        text += bytes + 1;
    }
}

static int refuse(const char *what, const char *fix)
{
    return report_error(
        EX_USAGE, &(struct report){.what = what, .effect = "nothing was changed", .fix = fix});
}

int export_terms_parse(const struct command_line *line, struct map_export *ret_export)
{
    static_assert(MAP_EXPORT_NETS_MAX == 4, "as this says");
    static const char clients_fix[] = "write up to 4 networks or addresses, no host names: "
                                      "--clients 10.0.0.0/24,10.0.1.7,fd00::/8; or --clients any";
    const char *clients = command_value(line, "clients"), *sec = command_value(line, "sec");
    struct map_export export = {0};
    if (!clients)
        return refuse("an export needs --clients: who may mount it", clients_fix);
    if (!add_each(clients, add_net, &export))
        return refuse(report_text("--clients cannot be '%s'", clients), clients_fix);
    if (!add_each(sec ? sec : "sys", add_flavour, &export))
        return refuse(report_text("--sec cannot be '%s'", sec),
                      "write some of sys, krb5, krb5i and krb5p, with commas between them");
    for (size_t i = 0; i < ARRAY_COUNT(switches); i++)
        export.flags |= command_flag(line, switches[i].text) ? switches[i].flag : 0;
    *ret_export = export;
    return EX_OK;
}

/* ---- for people ------------------------------------------------------------------------------ */

static const char *net_text(const struct map_net *net)
{
    struct net_addr addr = {0};
    char text[NET_ADDR_TEXT_MAX];
    if (net->prefix == 0)
        return "any";
    memcpy(addr.ip, net->ip, sizeof addr.ip);
    net_addr_print(&addr, text);
    const bool is_v6 = text[0] == '[';
    const char *host =
        report_text("%.*s", (int)strcspn(text + is_v6, is_v6 ? "]" : ":"), text + is_v6);
    return net->prefix == V6_BITS
               ? host
               : report_text("%s/%u", host, net->prefix - (is_v6 ? 0 : V6_BITS - V4_BITS));
}

const char *export_clients_text(const struct map_export *export)
{
    const char *text = "";
    for (uint32_t i = 0; i < export->net_count; i++)
        text = report_text("%s%s%s", text, i ? "," : "", net_text(&export->nets[i]));
    return text;
}

const char *export_ways_text(const struct map_export *export)
{
    const char *text = "";
    for (size_t i = 0; i < ARRAY_COUNT(flavours); i++) {
        if (export->flags & flavours[i].flag)
            text = report_text("%s%s%s", text, text[0] ? "," : "sec=", flavours[i].text);
    }
    for (size_t i = 0; i < ARRAY_COUNT(switches); i++) {
        if (export->flags & switches[i].flag)
            text = report_text("%s %s", text, switches[i].text);
    }
    return text;
}

const char *export_mount_options(const struct map_export *export)
{
    const bool tls = export->flags & MAP_EXPORT_TLS;
    for (size_t i = ARRAY_COUNT(flavours); i-- > 0 && !(export->flags & MAP_EXPORT_SYS);) {
        if (export->flags & flavours[i].flag)
            return report_text("-o sec=%s%s ", flavours[i].text, tls ? ",xprtsec=tls" : "");
    }
    return tls ? "-o xprtsec=tls " : "";
}
