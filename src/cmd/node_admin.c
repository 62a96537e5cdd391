/* SPDX-License-Identifier: MIT */
/* claudefs node list, add, drain, remove: send an operator's order to the map leader, and show the
 * result. A node here is a host of the map, with all its targets; it is named by its host
 * number. */
#include "cmd/node_admin.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "cmd/demo_nodes.h"
#include "cmd/report.h"
#include "cmd/status.h"
#include "cmd/volume_setting.h"
#include "format/wire_map.h"
#include "map/admin.h"
#include "session/peers.h"

#define ADMIN_KEY_FIX "on a server: claudefs key add NAME NAME.key --admin; use that key here"

enum { SEEDS_TOLD = 8 }; /* so many addresses go with a token, if there are */
#define CHANGE_TIMEOUT_NS (15 * NS_PER_S)
#define SETTLE_NS         (2 * NS_PER_S)
#define AWAY_NS           (5 * NS_PER_S)   /* two looks for packs that are away (data/away.c) */
#define NOTICE_NS         (30 * NS_PER_S)  /* until the parts of a silent node count as missing */
#define MEND_NS           (120 * NS_PER_S) /* until servers have begun to make them anew */
#define STUCK_NS          (5 * NS_PER_S)   /* a node may be just starting */
#define WATCH_PERIOD_NS   (250 * NS_PER_MS)

/* One conversation with the cluster. */
struct talk {
    struct session_seeds seeds;
    const char *node_text; /* as the user named it */
    enum map_node_intent intent;
    bool wait;
    may_yield int (*act)(struct talk *talk, struct map_client *map);
    uint32_t node; /* first target of the host, or the device that was named */
    uint32_t host;
    bool alone; /* it is about that device, and not about its node */
    struct join_token token;
    uint32_t next_node;
    uint32_t undone;             /* drains */
    const struct net_addr *dead; /* an address of the device to replace, */
    struct node_vacancy vacancy; /* and its place */
    bool accept_loss;
    struct node_standing standing;
};

static may_yield int talk_act(void *context, struct map_client *map)
{
    struct talk *talk = context;
    return talk->act(talk, map);
}

static int talk_go(struct talk *talk)
{
    return session_map(&talk->seeds, talk_act, talk);
}

static int talk_run(const struct command_line *line, struct talk *talk)
{
    int exit_code = session_find_seeds(line, &talk->seeds);
    return exit_code == EX_OK ? talk_go(talk) : exit_code;
}

/* By host number, or by name: its first target. By address: the target that has it. */
static const struct map_node *find_node(const struct map_view *view, const char *text)
{
    char *end;
    unsigned long id = strtoul(text, &end, 10);
    struct net_addr addr;
    if (net_addr_parse(text, &addr) == 0)
        return map_node_at(view->nodes, view->header->node_count, &addr);
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        if ((end != text && *end == '\0' && node->host == id) || strcmp(node->name, text) == 0)
            return map_node_first(view->nodes, view->header->node_count, node->host);
    }
    return NULL;
}

static int no_such_node(const char *text)
{
    return report_error(EX_USAGE, &(struct report){.what = report_text("no node '%s'", text),
                                                   .why = "the map has none of this id or name",
                                                   .effect = "nothing was changed",
                                                   .fix = "claudefs node list shows all"});
}

/* ---- list ------------------------------------------------------------------------------------ */

static uint32_t replicas_of(const struct map_view *view, uint32_t node, uint32_t *ret_leads)
{
    uint32_t count = 0;
    *ret_leads = 0;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        count += map_group_member_state(&view->groups[i], node) != 0;
        *ret_leads += view->groups[i].primary == node;
    }
    return count;
}

/* Parts of packed files that a node still has, when the map says that it is drained. */
static may_yield struct status_left cells_left(const struct talk *talk, const struct map_view *view,
                                               uint32_t host)
{
    struct status_left left;
    status_packs_left(&talk->seeds, host, talk->alone ? talk->node : 0, view->header->version,
                      &left);
    return left;
}

static may_yield const char *state_text(const struct talk *talk, const struct map_view *view,
                                        const struct map_node *node)
{
    if (node->intent == MAP_NODE_REMOVE)
        return "removing";
    if (node->intent == MAP_NODE_DRAIN)
        return map_node_is_drained(view, node->id) && cells_left(talk, view, node->host).cells == 0
                   ? "drained"
                   : "draining";
    return node->state == MAP_NODE_UP ? "up" : node->state == MAP_NODE_NEW ? "new" : "down";
}

/* All targets of a host in one line. */
static may_yield void print_host(const struct talk *talk, const struct map_view *view,
                                 const struct map_node *first)
{
    struct net_addrs addrs;
    char text[NET_ADDRS_TEXT_MAX];
    uint32_t leads = 0;
    uint32_t replicas = 0;
    uint64_t size_bytes = 0;
    bool voter = false;
    const struct map_node *shown = first; /* or a device that is down, as in the status */
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        uint32_t node_leads = 0;
        if (node->host != first->host || map_node_is_replaced(node))
            continue;
        replicas += replicas_of(view, node->id, &node_leads);
        leads += node_leads;
        size_bytes += node->size_bytes;
        voter |= node->voter == MAP_VOTER_FULL;
        if (node->state == MAP_NODE_DOWN && node->intent == MAP_NODE_KEEP)
            shown = node;
    }
    map_node_addrs(first, &addrs);
    net_addrs_print(&addrs, text);
    printf("%4u  %-16.16s %-9s %-5s  %6u  %5u  %10s  %s\n", first->host, first->name,
           state_text(talk, view, shown), voter ? "yes" : "no", replicas, leads,
           report_bytes(size_bytes), text);
}

static may_yield int act_list(struct talk *talk, struct map_client *map)
{
    struct map_view *view = map_view_get(map_client_view(map));
    struct net_addr leader;
    if (!map_client_leader(map, &leader))
        fprintf(stderr, "claudefs: no map leader, so states may be old: see claudefs status\n");
    printf("  ID  NAME             STATE     VOTER  COPIES  LEADS        SIZE  ADDR\n");
    for (uint32_t host = 1; host <= view->header->last_node; host++) {
        const struct map_node *first = map_node_first(view->nodes, view->header->node_count, host);
        if (first)
            print_host(talk, view, first);
    }
    map_view_put(view);
    return EX_OK;
}

int command_node_list(const struct command_line *line)
{
    struct talk talk = {.act = act_list};
    return talk_run(line, &talk);
}

/* ---- add ------------------------------------------------------------------------------------- */

static may_yield int act_token(struct talk *talk, struct map_client *map)
{
    if (session_need_leader(map) != EX_OK)
        return EX_TEMPFAIL;
    struct wire_node_invite_rep invitation;
    int result = map_client_invite(map, env_now_ns() + CHANGE_TIMEOUT_NS, &invitation);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){.what = "cannot invite a server",
                             .where = talk->seeds.text,
                             .why = result == -EPERM ? "your key is not an admin's"
                                                     : error_text(result),
                             .effect = "nothing was changed",
                             .fix = result == -EPERM ? ADMIN_KEY_FIX : "see: claudefs status"});
    const struct map_view *view = map_client_view(map);
    talk->token = (struct join_token){
        .cluster = view->header->cluster, .number = invitation.number, .secret = invitation.secret};
    memcpy(talk->token.print, invitation.print, sizeof invitation.print);
    struct session_seeds *seeds = &talk->token.seeds;
    peers_add(view, 0, seeds);
    seeds->count = MIN(seeds->count, (uint32_t)SEEDS_TOLD);
    seeds->text = talk->seeds.text;
    talk->next_node = view->header->last_node + 1;
    return EX_OK;
}

/* The port of a dead device is free on the machine, but not in the map. */
static const char *further_addrs(const struct map_view *view, const struct map_node *node)
{
    struct net_addrs addrs;
    char text[NET_ADDRS_TEXT_MAX];
    map_node_addrs(node, &addrs);
    for (uint32_t port = addrs.at[0].port + 1u; port <= UINT16_MAX; port++) {
        bool free = true;
        for (uint32_t i = 0; i < addrs.count && free; i++) {
            addrs.at[i].port = (uint16_t)port;
            free = !map_node_at(view->nodes, view->header->node_count, &addrs.at[i]) &&
                   join_addr_try(&addrs.at[i]) == 0;
        }
        if (free) {
            net_addrs_print(&addrs, text);
            return report_text("%s", text);
        }
    }
    return NULL;
}

static may_yield int act_token_device(struct talk *talk, struct map_client *map)
{
    const struct map_view *view = map_client_view(map);
    const struct map_node *node =
        map_node_at(view->nodes, view->header->node_count, &talk->seeds.addrs[0]);
    if (!node)
        return report_error(EX_UNAVAILABLE,
                            &(struct report){.what = "the cluster has no server at this address",
                                             .where = talk->seeds.text,
                                             .effect = "nothing was changed"});
    talk->vacancy = (struct node_vacancy){.addrs = further_addrs(view, node), .host = node->host};
    return act_token(talk, map);
}

int node_invite_device(const char *addrs, struct node_vacancy *ret_vacancy)
{
    struct talk talk = {.act = act_token_device};
    const char *why = NULL;
    if (session_parse_seeds(addrs, &talk.seeds, &why) < 0)
        return report_error(EX_CONFIG, &(struct report){.what = "cannot read the server's address",
                                                        .where = addrs,
                                                        .why = why});
    int exit_code = talk_go(&talk);
    talk.vacancy.token = talk.token;
    if (exit_code == EX_OK)
        *ret_vacancy = talk.vacancy;
    return exit_code;
}

int command_node_add(const struct command_line *line)
{
    struct talk talk = {.act = act_token};
    int exit_code = talk_run(line, &talk);
    if (exit_code != EX_OK)
        return exit_code;
    char text[JOIN_TOKEN_MAX];
    join_token_print(&talk.token, text);
    printf("on the new machine, with its disk or a file:\n\n"
           "  claudefs join %s%s /dev/DISK\n\n"
           "it registers itself, formats the disk and serves; copies move there by themselves\n"
           "(claudefs node list shows them). The token is good for one server\n"
           "and ten minutes. Keep it to yourself: on a machine with other users, write -\n"
           "in its place, and paste it when asked.\n",
           text, join_token_suffix(command_value(line, "cluster")));
    return EX_OK;
}

/* ---- drain and remove ------------------------------------------------------------------------ */

static uint32_t hosts_left(const struct map_view *view, uint32_t but)
{
    uint32_t hosts = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        hosts += node->intent == MAP_NODE_KEEP && node->target == 0 && node->host != but;
    }
    return hosts;
}

static int not_changed(const struct talk *talk, int result)
{
    struct report report = {.what = report_text("cannot %s node %s",
                                                talk->intent == MAP_NODE_REMOVE  ? "remove"
                                                : talk->intent == MAP_NODE_DRAIN ? "drain"
                                                                                 : "keep",
                                                talk->node_text),
                            .why = result == -EPERM ? "your key is not an admin's"
                                                    : error_text(result),
                            .effect = report_effect(result)};
    if (result == -EBUSY) {
        report.why = "it is up and holds copies, or is being removed already";
        report.fix = report_text("claudefs node drain %s --wait", talk->node_text);
    } else if (result == -EINVAL && talk->alone) {
        report.why = "it is the first disk of its server, or a part of it";
        report.fix = "name the server, as in claudefs node list: all its disks go with it";
    } else if (result == -ERR_NO_QUORUM) {
        report.why = "a group without a primary waits for what only this server may hold";
        report.fix =
            "bring its disk back; or wait some seconds, if it died just now. If a volume "
            "has had redundancy=mirror:1, and the disk is lost: claudefs device replace --help";
    } else if (result == -ERR_TIMED_OUT) {
        report.why = "no map leader has answered";
        report.fix = "see: claudefs status";
    }
    bool later = result == -EBUSY || result == -ERR_NO_QUORUM;
    return report_error(later ? EX_TEMPFAIL : report_exit_code(result), &report);
}

static bool is_meant(const struct talk *talk, const struct map_node *node)
{
    return talk->alone ? node->id == talk->node : node->host == talk->host;
}

static uint32_t replicas_left(const struct talk *talk, const struct map_view *view)
{
    uint32_t count = 0;
    uint32_t leads;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        if (is_meant(talk, &view->nodes[i]))
            count += replicas_of(view, view->nodes[i].id, &leads);
    }
    return count;
}

/* A target leaves the map only when others have taken its place in all groups. Why too few other
 * nodes can do that, or NULL. up: only those count that are up. */
static const char *too_few(const struct talk *talk, const struct map_view *view, bool up)
{
    uint32_t wanted[MAP_COPIES_MAX + 1], copies = 0, hosts = 0;
    bool counted[MAP_NODES_MAX + 1] = {false};
    map_view_copies(view, wanted);
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        for (uint32_t j = 0; is_meant(talk, node) && j < view->header->group_count; j++) {
            if (map_group_member_state(&view->groups[j], node->id) != 0)
                copies = MAX(copies, wanted[view->groups[j].copies]);
        }
        if (is_meant(talk, node) || node->intent != MAP_NODE_KEEP || node->dense ||
            (up && node->state != MAP_NODE_UP))
            continue;
        hosts += !counted[node->host];
        counted[node->host] = true;
    }
    return hosts >= copies ? NULL
                           : report_text("%u copies need %u servers, and %u would be %s", copies,
                                         copies, hosts, up ? "up" : "left");
}

/* A removal cannot be undone, and it rules out device replace. So one that cannot end is not begun.
 * EX_OK, or the exit code after a report. */
static int check_copies(const struct talk *talk, const struct map_view *view)
{
    const bool dead = map_view_node(view, talk->node)->state != MAP_NODE_UP;
    const char *why = talk->intent == MAP_NODE_REMOVE && dead ? too_few(talk, view, false) : NULL;
    if (!why)
        return EX_OK;
    return report_error(
        EX_TEMPFAIL,
        &(struct report){.what = report_text("cannot remove node %s", talk->node_text),
                         .why = why,
                         .effect = "nothing was changed",
                         .fix = "add a server first (claudefs node add); or, if only its disk is "
                                "lost, run claudefs device replace there"});
}

/* The removal has made no progress for a while. EX_OK: it may yet. Else the exit code after a
 * report. */
static int check_stuck(const struct talk *talk, const struct map_view *view)
{
    const char *few = too_few(talk, view, true);
    if (!few && !view->header->jobs[MAP_JOB_REBUILD].paused)
        return EX_OK;
    return report_error(
        EX_TEMPFAIL,
        &(struct report){
            .what = report_text("the removal of node %s cannot end now", talk->node_text),
            .why = few ? few : "the job rebuild is paused",
            .effect =
                "the server cannot come back, and is listed until its copies are made elsewhere",
            .fix = few ? "start the servers that are down, or add one (claudefs node add)"
                       : "claudefs job resume rebuild"});
}

static int not_sure(const struct talk *talk)
{
    return report_error(
        EX_TEMPFAIL,
        &(struct report){.what = report_text("node %s may still be needed", talk->node_text),
                         .why = "it does not answer, and packed files lack parts that it may have",
                         .effect = "its drain goes on",
                         .fix = "start it, and try again; claudefs status says what is missing"});
}

/* Until it is drained, or gone. Parts of packed files are not in the map. An exit code. */
static may_yield int watch(struct talk *talk, struct map_client *map)
{
    uint64_t before = UINT64_MAX, changed_ns = 0, heard_ns = env_now_ns();
    for (;;) {
        const struct map_view *view = map_client_view(map);
        const struct map_node *node = map_view_node(view, talk->node);
        if (!node)
            return EX_OK;
        const bool moved = talk->intent == MAP_NODE_DRAIN && map_node_is_drained(view, talk->node);
        uint64_t left = moved ? 0 : replicas_left(talk, view);
        const struct status_left packs =
            moved ? cells_left(talk, view, talk->host) : (struct status_left){0};
        left += packs.cells + packs.maybe;
        heard_ns = packs.late ? heard_ns : env_now_ns();
        if (moved && left == 0 && (!packs.late || env_now_ns() >= heard_ns + NOTICE_NS))
            return EX_OK;
        if (packs.maybe == left && left == before && left > 0 &&
            env_now_ns() >= changed_ns + MEND_NS)
            return not_sure(talk);
        if (left != before)
            fprintf(stderr, "%llu %s left\n", (unsigned long long)left,
                    moved ? "parts of packed files" : "copies");
        changed_ns = left != before ? env_now_ns() : changed_ns;
        before = left;
        if (talk->intent == MAP_NODE_REMOVE && left > 0 && env_now_ns() >= changed_ns + STUCK_NS &&
            check_stuck(talk, map_client_view(map)) != EX_OK)
            return EX_TEMPFAIL;
        fiber_sleep(WATCH_PERIOD_NS);
    }
}

/* How many nodes are needed, and what for: "3 copies", "4+2". */
static uint32_t most_needed(const struct map_view *view, const char **ret_what)
{
    const uint32_t most = map_view_copies_most(view);
    uint32_t servers;
    const struct map_volume *volume = volume_widest(view, &servers);
    bool has_more = volume && servers > most;
    *ret_what = has_more ? volume_redundancy_text(volume->pack_k, volume->pack_m)
                         : volume_redundancy_text(1, most - 1);
    return has_more ? servers : most;
}

/* A node that has not seen this version of the map yet counts as one that has parts left. */
static may_yield void packs_left_settled(const struct talk *talk, uint32_t host, uint64_t version,
                                         struct status_left *ret_left)
{
    const uint64_t deadline_ns = env_now_ns() + SETTLE_NS;
    for (;;) {
        status_packs_left(&talk->seeds, host, talk->alone ? talk->node : 0, version, ret_left);
        if (ret_left->cells == 0 || env_now_ns() >= deadline_ns)
            return;
        fiber_sleep(WATCH_PERIOD_NS);
    }
}

/* Servers count the packs that need a silent node only some seconds after its death. */
static may_yield void packs_away_counted(const struct talk *talk, uint64_t version,
                                         struct status_left *left)
{
    const uint64_t deadline_ns = env_now_ns() + AWAY_NS;
    while (left->cells == 0 && left->away_bytes == 0 && (left->late || left->maybe > 0) &&
           env_now_ns() < deadline_ns) {
        fiber_sleep(WATCH_PERIOD_NS);
        packs_left_settled(talk, talk->host, version, left);
    }
}

/* Would the removal take away what packed files need? EX_OK, or the exit code after a report. */
static may_yield int check_packs(const struct talk *talk, const struct map_view *view)
{
    struct status_left left;
    if (talk->intent != MAP_NODE_REMOVE)
        return EX_OK;
    const uint64_t version = view->header->version; /* the view may go during a wait */
    packs_left_settled(talk, talk->host, version, &left);
    packs_away_counted(talk, version, &left);
    struct report report = {
        .what = report_text(talk->dead ? "cannot replace the disk at %s" : "cannot remove node %s",
                            talk->node_text),
        .effect = "nothing was changed"};
    if (left.told) {
        report.why = "it still has parts of packed files";
        report.fix = report_text("claudefs node drain %s --wait", talk->node_text);
    } else if (left.cells > 0) {
        report.why = "servers have not said in time whether packed files need it";
        report.fix = "try again; claudefs status names the servers that do not answer";
    } else if (left.silent && left.away_bytes > 0) {
        report.why = report_text("%s of packed files may need it: too many servers are away",
                                 report_bytes(left.away_bytes));
        report.fix =
            "start the servers that are down; if their disks are lost for good, remove the "
            "files that claudefs status names, and try again";
        if (talk->dead)
            report.fix = report_text("%s. For volumes with one copy: --accept-loss", report.fix);
    } else {
        return EX_OK;
    }
    return report_error(EX_TEMPFAIL, &report);
}

static may_yield int act_change(struct talk *talk, struct map_client *map)
{
    if (session_need_leader(map) != EX_OK)
        return EX_TEMPFAIL;
    const struct map_node *node = find_node(map_client_view(map), talk->node_text);
    if (!node)
        return no_such_node(talk->node_text);
    talk->node = node->id;
    struct net_addr addr;
    talk->host = node->host;
    talk->alone = net_addr_parse(talk->node_text, &addr) == 0;
    const char *name = talk->alone ? report_text("%s of %s", talk->node_text, node->name)
                                   : report_text("%s", node->name);
    int exit_code = check_copies(talk, map_client_view(map));
    if (exit_code == EX_OK)
        exit_code = check_packs(talk, map_client_view(map));
    if (exit_code != EX_OK)
        return exit_code;
    uint32_t left = hosts_left(map_client_view(map), talk->alone ? 0 : talk->host);
    const char *what;
    uint32_t needed = most_needed(map_client_view(map), &what);
    int result = map_client_change_node(map, talk->node, talk->intent, talk->alone,
                                        env_now_ns() + CHANGE_TIMEOUT_NS);
    if (result < 0)
        return not_changed(talk, result);
    if (talk->intent != MAP_NODE_KEEP && left < needed)
        fprintf(stderr,
                "claudefs: %u servers are needed for %s, and %u would be left: what is here stays "
                "until a server is added\n",
                needed, what, left);
    exit_code = talk->wait ? watch(talk, map) : EX_OK;
    if (exit_code != EX_OK)
        return exit_code;
    static const char *const done[] = {"is used again", "is drained", "is removed"};
    static const char *const begun[] = {"is used again", "is being drained", "is being removed"};
    printf("%s %s\n", name, talk->wait ? done[talk->intent] : begun[talk->intent]);
    return EX_OK;
}

int command_node_drain(const struct command_line *line)
{
    struct talk talk = {.act = act_change,
                        .node_text = line->arguments[0],
                        .intent = command_flag(line, "undo") ? MAP_NODE_KEEP : MAP_NODE_DRAIN,
                        .wait = command_flag(line, "wait") && !command_flag(line, "undo")};
    return talk_run(line, &talk);
}

/* The next node or device, from *place on, that is still being drained. NULL: there is none. */
static may_yield const struct map_node *next_drain(struct talk *talk, const struct map_view *view,
                                                   uint32_t *place)
{
    while (*place < view->header->node_count) {
        const struct map_node *node = &view->nodes[(*place)++], *first = view->nodes;
        const struct map_node *host =
            map_node_first(view->nodes, view->header->node_count, node->host);
        if (node->intent != MAP_NODE_DRAIN)
            continue;
        while (!map_node_same_device(first, node))
            first++;
        talk->node = node->id;
        talk->alone = host->intent != MAP_NODE_DRAIN;
        if (node == (talk->alone ? first : host) &&
            strcmp(state_text(talk, view, node), "draining") == 0)
            return node;
    }
    return NULL;
}

static may_yield int act_undo_drains(struct talk *talk, struct map_client *map)
{
    struct map_view *view = map_view_get(map_client_view(map));
    const struct map_node *node;
    uint32_t place = 0;
    int exit_code = EX_OK;
    while (exit_code == EX_OK && (node = next_drain(talk, view, &place))) {
        struct net_addr addr;
        char text[NET_ADDR_TEXT_MAX];
        map_node_addr(node, &addr);
        net_addr_print(&addr, text);
        talk->node_text = talk->alone ? report_text("%s", text) : report_text("%u", node->host);
        exit_code = act_change(talk, map);
        talk->undone++;
    }
    map_view_put(view);
    return exit_code;
}

int node_undo_drains(const struct command_line *line, uint32_t *ret_count)
{
    struct talk talk = {.act = act_undo_drains, .intent = MAP_NODE_KEEP};
    const int exit_code = talk_run(line, &talk);
    *ret_count = talk.undone;
    return exit_code;
}

int command_node_remove(const struct command_line *line)
{
    struct talk talk = {.act = act_change,
                        .node_text = line->arguments[0],
                        .intent = MAP_NODE_REMOVE,
                        .wait = true};
    int exit_code = talk_run(line, &talk);
    struct demo demo;
    if (exit_code != EX_OK || talk.alone || command_value(line, "cluster"))
        return exit_code;
    exit_code = session_find(line, &demo, &talk.seeds);
    return exit_code == EX_OK && demo.node_count > 0 ? demo_node_forget(&demo, talk.host)
                                                     : exit_code;
}

/* ---- for uninstall --------------------------------------------------------------------------- */

static bool is_on_this_machine(const struct map_node *node)
{
    struct net_addrs addrs;
    map_node_addrs(node, &addrs);
    addrs.at[0].port = 0;
    return join_addr_try(&addrs.at[0]) == 0;
}

static may_yield int act_standing(struct talk *talk, struct map_client *map)
{
    struct node_standing *standing = &talk->standing;
    const struct map_view *view = map_client_view(map);
    const struct map_node *node =
        talk->node ? map_view_node(view, talk->node)
                   : map_node_at(view->nodes, view->header->node_count, &talk->seeds.addrs[0]);
    if (!node && (!talk->node || talk->node > view->header->last_node)) /* the map may be old */
        return no_such_node(talk->seeds.text);
    standing->cluster = view->header->cluster;
    standing->host = node ? node->host : 0;
    standing->further = node && node->target != 0;
    standing->needed = node && !map_node_is_drained(view, node->id);
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *other = &view->nodes[i];
        if (other->host == standing->host || other->target != 0)
            continue;
        standing->other_hosts++;
        if (is_on_this_machine(other))
            standing->neighbour = report_text("%s", other->name);
    }
    if (node && !standing->needed) {
        struct status_left left;
        packs_left_settled(talk, standing->host, view->header->version, &left);
        standing->needed = left.cells + left.maybe > 0;
    }
    return EX_OK;
}

int node_ask_standing(const char *addrs, const struct format_uuid *cluster, uint32_t target,
                      struct node_standing *ret_standing)
{
    struct talk talk = {.act = act_standing, .node = target};
    int exit_code = session_seeds_at(addrs, &talk.seeds);
    if (cluster)
        talk.seeds.cluster = *cluster;
    if (exit_code == EX_OK)
        exit_code = talk_go(&talk);
    if (exit_code == EX_OK)
        *ret_standing = talk.standing;
    return exit_code;
}

int node_remove(const char *addrs, const struct node_standing *standing)
{
    struct talk talk = {.act = act_change,
                        .node_text = report_text("%u", standing->host),
                        .intent = MAP_NODE_REMOVE,
                        .wait = true};
    int exit_code = session_seeds_at(addrs, &talk.seeds);
    talk.seeds.cluster = standing->cluster;
    return exit_code == EX_OK ? talk_go(&talk) : exit_code;
}

/* ---- invitations: a successor for a dead device, and a new node ------------------------------ */

static int not_vacant(const struct talk *talk, int exit_code, const char *why, const char *fix)
{
    return report_error(
        exit_code,
        &(struct report){.what = report_text("cannot replace the disk at %s", talk->node_text),
                         .why = why,
                         .effect = "nothing was changed",
                         .fix = fix});
}

static may_yield int act_vacancy(struct talk *talk, struct map_client *map)
{
    if (session_need_leader(map) != EX_OK)
        return EX_TEMPFAIL;
    const struct map_view *view = map_client_view(map);
    const struct map_node *part = map_node_at(view->nodes, view->header->node_count, talk->dead);
    if (!part)
        return not_vacant(talk, EX_USAGE, "the cluster has no disk at this address",
                          "claudefs status names those that are down");
    if (part->state == MAP_NODE_UP)
        return not_vacant(talk, EX_TEMPFAIL, "it is up",
                          "if it is failing, stop its claudefsd first");
    if (part->intent == MAP_NODE_REMOVE)
        return not_vacant(talk, EX_USAGE, "it is being removed", "claudefs device add, or join");
    const struct map_node *old = view->nodes; /* its first part */
    while (!map_node_same_device(old, part))
        old++;
    struct net_addrs addrs;
    char text[NET_ADDRS_TEXT_MAX];
    map_node_addrs(old, &addrs);
    net_addrs_print(&addrs, text);
    talk->vacancy = (struct node_vacancy){
        .addrs = report_text("%s", text), .host = old->host, .dense = old->dense};
    talk->host = old->host;
    talk->node = old->id;
    /* If no other device is away, only packs without parity can need this one. */
    bool alone = true;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        alone &= node->state == MAP_NODE_UP || node->intent == MAP_NODE_REMOVE ||
                 map_node_same_device(node, old);
    }
    int exit_code = alone && talk->accept_loss ? EX_OK : check_packs(talk, view);
    return exit_code == EX_OK ? act_token(talk, map) : exit_code;
}

int node_invite_successor(const struct session_seeds *seeds, const struct net_addr *addr,
                          bool accept_loss, struct node_vacancy *ret_vacancy)
{
    char text[NET_ADDR_TEXT_MAX];
    net_addr_print(addr, text);
    struct talk talk = {.seeds = *seeds,
                        .act = act_vacancy,
                        .node_text = text,
                        .intent = MAP_NODE_REMOVE,
                        .alone = true,
                        .dead = addr,
                        .accept_loss = accept_loss};
    int exit_code = talk_go(&talk);
    *ret_vacancy = talk.vacancy;
    ret_vacancy->token = talk.token;
    return exit_code;
}

int node_invite(const struct session_seeds *seeds, struct join_token *ret_token, uint32_t *ret_node)
{
    struct talk talk = {.seeds = *seeds, .act = act_token};
    const int exit_code = talk_go(&talk);
    *ret_token = talk.token;
    *ret_node = talk.next_node;
    return exit_code;
}
