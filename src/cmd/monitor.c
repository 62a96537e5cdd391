/* SPDX-License-Identifier: MIT */
/* What servers and mounts show by HTTP.
 *
 * Problem. The reactors of a server share nothing, but Prometheus wants one answer from the
 * process. The page wants the whole cluster. Both must work without any setup, also with many
 * servers on one machine, and must tell nobody more than he may know.
 *
 * Picture. The first reactor serves HTTP, and is a client of its own cluster, with the node's key:
 *
 *     /metrics      STATUS to each reactor of the process -> samples -> OpenMetrics
 *                   and, if the process keeps the map, the judgement of claudefs status
 *     /status.json  that judgement, with the samples of all targets -> the page
 *
 * A mount has one reactor, and writes its samples itself.
 *
 * Invariants.
 * M1. Health is judged in status.c alone.
 * M2. Every user of the machine can read the answers. They have no path within the file system, no
 *     path of another machine, and no text that a bucket has sent (status_view.nameless).
 * M3. The page is on loopback only. Another address has to be named, and has /metrics alone.
 * M4. No server or mount fails for want of a port. A chosen port lies outside the ranges that
 *     servers and demos choose from, so it takes none that a stopped server will want back.
 * M5. Nothing runs while nobody asks. With two sites, a client follows the map from the first
 *     question on.
 *
 * Limits. Only the voters give the figures of the cluster. If all servers did, one round of
 * Prometheus would cost the square of their number in requests. */
#include "cmd/monitor.h"

#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/log.h"
#include "base/mem.h"
#include "cmd/monitor_page.h"
#include "cmd/report.h"
#include "format/metric.h"
#include "front/fuse/fuse.h"
#include "front/http/openmetrics.h"
#include "front/http/page.h"
#include "front/http/web.h"
#include "node/node.h"

#define LOOPBACK        "127.0.0.1"
#define LISTEN_RETRY_NS (2 * NS_PER_S)
enum { SERVER_PORT_FIRST = 17400, MOUNT_PORT_FIRST = 17500, PORT_COUNT = 100 };
enum { FEW_SAMPLES_BYTES = 1024 };

/* One port. */
struct monitor {
    struct web_options web;
    struct node *node; /* whose STATUS names the port; or NULL */
    char url[NET_ADDR_TEXT_MAX + sizeof "http:///metrics"];
};

/* ---- ports ----------------------------------------------------------------------------------- */

bool monitor_place_parse(const char *text, struct monitor_place *ret_place)
{
    struct monitor_place place = {.off = strcmp(text, "off") == 0};
    const char *whole = strchr(text, ':') ? text : report_text(LOOPBACK ":%s", text);
    if (!place.off && (net_addr_parse(whole, &place.addr) < 0 || place.addr.port == 0))
        return false;
    *ret_place = place;
    return true;
}

bool monitor_options(const struct command_line *line, struct monitor_options *ret_options)
{
    const char *page = command_value(line, "page"), *metrics = command_value(line, "metrics");
    struct monitor_options options = {.metrics.off = true};
    struct report report = {.effect = "nothing was started"};
    if (page && (strchr(page, ':') || !monitor_place_parse(page, &options.page))) {
        report.what = "--page is neither a port nor off";
        report.where = page;
        report.fix = "the page is served on " LOOPBACK " only; ssh -L brings it to other machines";
    } else if (metrics && !monitor_place_parse(metrics, &options.metrics)) {
        report.what = "--metrics is no address";
        report.where = metrics;
        report.fix = "write HOST:PORT, with the numbers of an address of this machine";
    } else {
        *ret_options = options;
        return true;
    }
    (void)report_error(EX_USAGE, &report);
    return false;
}

static int try_port(struct monitor *monitor)
{
    char text[NET_ADDR_TEXT_MAX];
    int result = web_start(&monitor->web, &monitor->web.addr.port);
    if (result < 0)
        return result;
    net_addr_print(&monitor->web.addr, text);
    snprintf(monitor->url, sizeof monitor->url, "http://%s/metrics", text);
    log_info("monitor-listen", "url=%s", monitor->url);
    if (monitor->node)
        node_set_page_port(monitor->node, monitor->web.addr.port);
    return 0;
}

/* The first free one of the hundred in which wanted lies, from wanted on; else any (M4). */
static int choose_port(struct monitor *monitor, uint32_t wanted)
{
    int result = net_addr_parse(LOOPBACK ":1", &monitor->web.addr);
    assert(result == 0);
    for (uint32_t i = 0; i <= PORT_COUNT; i++) {
        const uint32_t port = wanted - wanted % PORT_COUNT + (wanted + i) % PORT_COUNT;
        monitor->web.addr.port = i < PORT_COUNT ? (uint16_t)port : 0;
        result = try_port(monitor);
        if (result != -EADDRINUSE)
            break;
    }
    return result;
}

static may_yield void retry_fiber(void *arg)
{
    do
        fiber_sleep(LISTEN_RETRY_NS);
    while (try_port(arg) < 0);
}

static struct monitor *monitor_new(const struct monitor *wanted, const struct monitor_place *place,
                                   uint32_t usual_port)
{
    char text[NET_ADDR_TEXT_MAX];
    struct monitor *monitor = memcpy(mem_alloc(sizeof *monitor), wanted, sizeof *wanted);
    if (place->off)
        return monitor;
    monitor->web.addr = place->addr;
    int result = place->addr.port ? try_port(monitor) : choose_port(monitor, usual_port);
    if (result == 0)
        return monitor;
    net_addr_print(&monitor->web.addr, text);
    log_warn("monitor-listen",
             "addr=%s why=\"%s\" effect=\"no HTTP is served there until that ends\" "
             "fix=\"free the address, or name another one\"",
             text, error_text(result));
    fiber_spawn("monitor-listen", retry_fiber, monitor);
    return monitor;
}

const char *monitor_url(const struct monitor *monitor)
{
    return monitor->url;
}

/* ---- a server -------------------------------------------------------------------------------- */

struct server {
    struct node *node;
    uint32_t reactors;
    struct rpc *rpc;
    struct client *client;     /* as in struct status_answers */
    struct fiber_mutex asking; /* for status_ask */
};

/* The judgement of the cluster. Its texts lie on a heap that ends with it. */
struct judged {
    struct session_seeds seeds;
    struct status_answers answers;
    struct mem_heap *heap;
    struct status_view view;
};
static_assert((int)NODE_PLACE_SEEDS_MAX <= (int)SESSION_SEEDS_MAX, "all seeds fit");

static may_yield struct judged *judged_new(struct server *server, const struct node_place *place,
                                           bool samples)
{
    struct judged *judged = mem_alloc(sizeof *judged);
    judged->seeds = (struct session_seeds){.count = place->seed_count, .text = ""};
    memcpy(judged->seeds.addrs, place->seeds, sizeof place->seeds);
    judged->answers = (struct status_answers){
        .seeds = &judged->seeds, .samples = samples, .nameless = true, .client = &server->client};
    fiber_mutex_lock(&server->asking);
    status_ask(server->rpc, &judged->answers);
    fiber_mutex_unlock(&server->asking);
    judged->heap = mem_heap_new(true);
    struct mem_heap *before = mem_heap_set(judged->heap);
    status_judge(&judged->answers, &judged->view);
    (void)mem_heap_set(before);
    return judged;
}

static void judged_free(struct judged *judged)
{
    mem_heap_destroy(judged->heap);
    status_answers_fini(&judged->answers);
    mem_free(judged);
}

static may_yield void make_status(void *context, struct text *body)
{
    struct server *server = context;
    struct node_place place;
    node_place(server->node, &place);
    struct judged *judged = judged_new(server, &place, true);
    struct text made = {0};
    struct mem_heap *before = mem_heap_set(judged->heap);
    monitor_page_write(&judged->answers, &judged->view, place.name, &made);
    (void)mem_heap_set(before);
    if (made.data)
        text_append(body, made.data, made.bytes);
    judged_free(judged);
}

/* The reactors of a process listen at consecutive ports. */
static may_yield struct status_question *ask_reactors(const struct server *server,
                                                      const struct node_place *place)
{
    static const struct wire_status_req request = {.samples = 1};
    struct status_question *questions = mem_zalloc(server->reactors * sizeof *questions);
    for (uint32_t i = 0; i < server->reactors; i++) {
        questions[i].addr = place->seeds[0];
        questions[i].addr.port = (uint16_t)(place->seeds[0].port + i);
        questions[i].call = (struct rpc_call){.type = RPC_STATUS, .body = &request};
    }
    status_ask_all(server->rpc, questions, server->reactors);
    return questions;
}

static void label_node(const struct node_place *place, struct text *labels)
{
    char cluster[37];
    uuid_print(&place->cluster, cluster);
    cluster[8] = '\0'; /* as claudefs status shows it */
    openmetrics_label(labels, "cluster", cluster);
    openmetrics_label(labels, "node", place->name);
}

static may_yield void make_server_metrics(void *context, struct text *body)
{
    struct server *server = context;
    struct node_place place;
    uint8_t silent_bytes[FEW_SAMPLES_BYTES], cluster_bytes[FEW_SAMPLES_BYTES];
    struct writer silent, cluster;
    node_place(server->node, &place);
    writer_init(&silent, silent_bytes, sizeof silent_bytes);
    metric_put(&silent, METRIC_REACTOR_UP, 0);
    writer_init(&cluster, cluster_bytes, sizeof cluster_bytes);
    if (place.keeps_map) {
        struct judged *judged = judged_new(server, &place, false);
        status_metrics(&judged->view, &cluster);
        judged_free(judged);
    }
    const uint32_t count = server->reactors;
    struct status_question *questions = ask_reactors(server, &place);
    struct openmetrics_source *sources = mem_zalloc((count + 1) * sizeof *sources);
    for (uint32_t i = 0; i < count; i++) {
        struct wire_status_rep reply;
        struct slice tail;
        label_node(&place, &sources[i].labels);
        text_print(&sources[i].labels, ",reactor=\"%u\"", i);
        if (!status_answer(&questions[i], &reply, &tail, &sources[i].samples))
            sources[i].samples = slice_of(silent_bytes, writer_bytes(&silent));
    }
    label_node(&place, &sources[count].labels);
    sources[count].samples = slice_of(cluster_bytes, writer_bytes(&cluster));
    openmetrics_write(sources, count + 1, body);
    for (uint32_t i = 0; i <= count; i++)
        text_fini(&sources[i].labels);
    for (uint32_t i = 0; i < count; i++)
        rpc_call_fini(&questions[i].call);
    mem_free(sources);
    mem_free(questions);
}

void monitor_server(struct node *node, uint32_t reactors, const struct monitor_options *options)
{
    static const struct web_route routes[] = {
        {"/metrics", OPENMETRICS_TYPE, .make = make_server_metrics}, /* first: M3 */
        {"/status.json", "application/json", .make = make_status},
        {"/", "text/html; charset=utf-8", .file = page_index_html},
        {"/style.css", "text/css; charset=utf-8", .file = page_style_css},
        {"/main.js", "text/javascript; charset=utf-8", .file = page_main_js},
        {"/plot.js", "text/javascript; charset=utf-8", .file = page_plot_js},
        {"/icon.svg", "image/svg+xml", .file = page_icon_svg},
    };
    struct node_place place;
    node_place(node, &place);
    const struct rpc_identity identity = {.cluster = place.cluster,
                                          .secret = env_entropy_u64() | 1};
    struct server *server = mem_alloc(sizeof *server);
    *server = (struct server){.node = node, .reactors = reactors, .rpc = rpc_new(&identity)};
    fiber_mutex_init(&server->asking);
    struct monitor wanted = {.web = {.routes = routes, .route_count = 1, .context = server}};
    (void)monitor_new(&wanted, &options->metrics, 0); /* first: its port is not to be chosen */
    wanted.web.route_count = ARRAY_COUNT(routes);
    wanted.node = node;
    /* The same after each start, as far as it is free: 17400 for the server at 7400. */
    (void)monitor_new(&wanted, &options->page,
                      SERVER_PORT_FIRST + place.seeds[0].port % PORT_COUNT);
}

/* ---- a mount --------------------------------------------------------------------------------- */

struct process {
    struct monitor_source source;
    struct text labels;
};

static may_yield void make_process_metrics(void *context, struct text *body)
{
    const struct process *process = context;
    struct writer samples;
    writer_init(&samples, mem_alloc(METRIC_SAMPLES_BYTES_MAX), METRIC_SAMPLES_BYTES_MAX);
    process->source.put(process->source.context, &samples);
    const struct openmetrics_source source = {process->labels,
                                              slice_of(samples.start, writer_bytes(&samples))};
    openmetrics_write(&source, 1, body);
    mem_free(samples.start);
}

struct monitor *monitor_process(const struct monitor_source *source,
                                const struct monitor_place *place)
{
    static const struct web_route route = {"/metrics", OPENMETRICS_TYPE,
                                           .make = make_process_metrics};
    struct process *process = mem_zalloc(sizeof *process);
    process->source = *source;
    openmetrics_label(&process->labels, source->label, source->value);
    const struct monitor wanted = {.web = {.routes = &route, .route_count = 1, .context = process}};
    return monitor_new(&wanted, place, MOUNT_PORT_FIRST);
}

static void put_mount(const void *keep, struct writer *samples)
{
    fuse_metrics(keep, samples);
}

struct monitor *monitor_mount(const struct fuse_keep *keep, const char *path,
                              const struct monitor_place *place)
{
    /* /proc/mounts tells the path, too. */
    return monitor_process(&(struct monitor_source){"mount", path, put_mount, keep}, place);
}
