/* SPDX-License-Identifier: MIT */
/* Who did what to the cluster, and who was refused.
 *
 * net tells of each act and each refusal (rpc.h). Here they get words and names, and go to who runs
 * the node. Each node tells of what it has answered itself: acts are answered by the leader of the
 * map group, refusals by whoever was asked.
 *
 * Anybody can cause refusals as fast as he likes. So they have a budget: AT_ONCE lines, then one
 * each PAUSE_NS. Each key has its own, and all strangers share one: nobody hides the refusals of
 * another key. Steps, of which a command sends one for each file, have a budget for each key and
 * type. Other acts that were done are never left out.
 *
 * Some commands ask for no more than ordinary changes of files, such as import. They ANNOUNCE
 * themselves. That line has the word of the caller, and a budget as steps have.
 *
 * COUNT_NS after a line was left out, a line "untold" says how many were, and whose.
 *
 * Limits. While all budgets are in use, further keys share one. */
#include "format/wire_net.h"
#include "node/node_internal.h"

#include "base/errors.h"
#include "map/rights.h"

enum { AT_ONCE = 100 };
enum { BUDGET_STRANGERS, BUDGET_SHARED, BUDGET_FIRST_OWN };
#define PAUSE_NS (100 * NS_PER_MS)
#define COUNT_NS NS_PER_S

static const char *role_name(uint32_t role)
{
    static const char *const names[] = {"stranger", "mount", "admin", "node"};
    return role < ARRAY_COUNT(names) ? names[role] : "unknown";
}

static const char *type_name(uint32_t type, bool done)
{
    if (type == RPC_HELLO)
        return done ? "renew" : "connect";
    const char *name = rpc_row(type)->name;
    return name ? name : "unknown";
}

static const struct map_view *view_of(const struct node *node)
{
    return node->map ? map_client_view(node->map) : NULL;
}

/* Add the node and the key's name. */
static void tell(const struct node *node, struct node_act told)
{
    const struct map_view *view = view_of(node);
    const struct map_key *key = view && told.key ? map_view_key(view, told.key) : NULL;
    told.node = node->config.node;
    told.role = map_view_is_gateway(view, told.key) ? "gateway" : told.role;
    told.name = key ? key->name : "";
    node->options.acted(node->options.context, &told);
}

void node_audit_flush(struct node *node)
{
    for (uint32_t i = 0; i < AUDIT_BUDGETS; i++) {
        struct audit_budget *budget = &node->audit.budgets[i];
        if (budget->untold == 0)
            continue;
        const struct node_act told = {
            .act = "untold",
            .about = budget->step ? type_name(budget->step, true) : "refusals",
            .role = i == BUDGET_SHARED ? "several" : role_name(budget->whose.role),
            .key = budget->whose.key,
            .from = "",
            .result = "",
            .untold = budget->untold,
        };
        budget->untold = 0;
        tell(node, told);
    }
}

static void timer_fired(struct timer *timer)
{
    struct node *node = container_of(timer, struct node, audit.timer);
    node->audit.owes = false;
    node_audit_flush(node);
}

static struct audit_budget *budget_of(struct node_audit *audit, const struct rpc_act *act,
                                      uint64_t now_ns)
{
    const uint32_t step = act->status < 0 ? 0 : act->type;
    struct audit_budget *unused = NULL;
    if (act->role == KEY_STRANGER)
        return &audit->budgets[BUDGET_STRANGERS];
    for (uint32_t i = BUDGET_FIRST_OWN; i < AUDIT_BUDGETS; i++) {
        struct audit_budget *budget = &audit->budgets[i];
        if (budget->whose.role == act->role && budget->whose.key == act->key &&
            budget->step == step)
            return budget;
        if (!unused && budget->whole_ns <= now_ns && budget->untold == 0)
            unused = budget;
    }
    if (!unused)
        return &audit->budgets[BUDGET_SHARED];
    *unused = (struct audit_budget){.whose = {act->role, act->key}, .step = step};
    return unused;
}

/* False: the line is left out, and counted. */
static bool spend(struct node_audit *audit, const struct rpc_act *act)
{
    const uint64_t now_ns = env_now_ns();
    struct audit_budget *budget = budget_of(audit, act, now_ns);
    const uint64_t whole_ns = MAX(budget->whole_ns, now_ns) + PAUSE_NS;
    if (whole_ns <= now_ns + AT_ONCE * PAUSE_NS) {
        budget->whole_ns = whole_ns;
        return true;
    }
    budget->untold++;
    if (!audit->owes)
        timer_arm(&audit->timer, now_ns + COUNT_NS);
    audit->owes = true;
    return false;
}

static void saw(void *context, const struct rpc_act *act)
{
    struct node *node = context;
    char from[NET_ADDR_TEXT_MAX], about[AUDIT_ABOUT_MAX];
    if ((act->status < 0 || act->is_step) && !spend(&node->audit, act))
        return;
    net_addr_print(&act->addr, from);
    node_audit_about(act, view_of(node), about);
    const struct node_act told = {
        .act = type_name(act->type, act->status >= 0),
        .about = about,
        .role = role_name(act->role),
        .key = act->key,
        .from = from,
        .result = act->status < 0             ? error_name(act->status)
                  : act->type == RPC_ANNOUNCE ? "said"
                                              : "done",
    };
    tell(node, told);
}

/* The answer makes the line. */
static void serve_announce(void *service, struct rpc_request *request)
{
    rpc_reply(request, 0, &(struct wire_announce_rep){0}, (struct slice){0}, (struct buf_slice){0});
}

void node_audit_start(struct node *node)
{
    rpc_register_inline(node->rpc, RPC_ANNOUNCE, serve_announce, node);
    timer_init(&node->audit.timer, timer_fired);
    if (node->options.acted)
        rpc_set_witness(node->rpc, &(struct rpc_witness){saw, node});
}
