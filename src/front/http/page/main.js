// SPDX-License-Identifier: MIT
// Shows status.json (cmd/monitor_page.c), which is fetched once a second while the page is in sight.
// The server judges the health; this file only lays it out. Its texts become text nodes, never HTML.
import {SPAN_MAX_MS, plot} from "./plot.js";

const PERIOD_MS = 1000, TIMEOUT_MS = 10000;
const KINDS = ["read", "write", "metadata"];
const LIST_MAX = 12;

// ---- texts

const short = number => String(Number(number.toFixed(number < 100 ? 1 : 0)));
const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const sum = (list, part) => list.reduce((total, item) => total + part(item), 0);
const joined = (...parts) => parts.filter(Boolean).join(" · ");

function scaled(number, step, units) {
  let index = 0;
  for (; number >= 1000 && index < units.length - 1; index++)
    number /= step;
  return short(number) + units[index];
}
const bytes = number => scaled(number, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
const latency = ns => scaled(ns / 1000, 1000, [" µs", " ms", " s"]);

function duration(seconds) {
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([size]) => seconds >= 2 * size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

// ---- elements

// element("p.dim", "text", child): children that are false or null are left out.
function element(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const made = document.createElement(tag);
  made.classList.add(...classes.filter(Boolean));
  made.append(...children.filter(child => child || child === 0));
  return made;
}

// What has not changed stays in place, so that a selection of its text lasts.
function show(id, ...children) {
  const place = document.getElementById(id), old = place.childNodes;
  if (old.length !== children.length || children.some((child, i) => !child.isEqualNode(old[i])))
    place.replaceChildren(...children);
}

function bar(part, whole, tone = "") {
  const filled = element(`div.${tone}`);
  filled.style.width = `${whole ? Math.min(100, 100 * part / whole).toFixed(1) : 0}%`;
  return element("div.bar", filled);
}

const ends = (left, right) => element("div.ends", left, element("span.dim", right));

function showList(id, items, none) {
  const more = items.length - LIST_MAX;
  show(id, ...items.slice(0, LIST_MAX),
       ...(more > 0 || !items.length ? [element("p.dim", more > 0 ? `and ${more} more` : none)] : []));
}

// ---- health and summary

function showBanner(tone, title, problems) {
  show("health", element(`div.banner.${tone}`, element("h2", title), element("ul",
    ...problems.map(([reason, fix]) =>
      element("li", element("b", reason), fix && element("p", fix))))));
  document.title = `${title} · ClaudeFS`;
}

function showHealth(status) {
  const titles = {ok: "Healthy", warn: "Needs attention", error: "Failing"};
  showBanner(status.health, titles[status.health], [
    ...status.reasons.map((reason, i) => [reason, status.fixes[i]]),
    ...status.halted.filter(halt => halt.primary)
      .map(halt => [`group ${halt.group}: ${halt.why}`, halt.fix]),
  ]);
}

function tile(title, tone, figure, ...rest) {
  return element("div.card", element("p.dim", title), element(`p.figure.${tone}`, figure), ...rest);
}

function protectionTile({protect, copies}) {
  if (protect.lost_groups || protect.lost_bytes)
    return tile("Protection", "error", "Unavailable",
                element("p.dim", `${counted(protect.lost_groups, "group")} cannot serve`));
  if (protect.degraded_groups)
    return tile("Protection", "warn", "Degraded",
                element("p.dim", `${bytes(protect.degraded_bytes)} with too few copies`));
  if (!protect.full_groups)
    return tile("Protection", "", "Unknown");
  return tile("Protection", "", copies === 1 ? "1 copy" : `${copies} copies`,
              element("p.dim", `of ${bytes(protect.full_bytes)}`));
}

function showTiles(status) {
  const {nodes, packed, tier} = status;
  const up = nodes.filter(node => node.up).length;
  const used = sum(nodes, node => node.used_bytes), free = sum(nodes, node => node.free_bytes);
  show("tiles",
       tile("Servers", "", `${up} of ${nodes.length} up`,
            element("p.dim", status.leader ? `map leader ${status.leader}` : "no map leader")),
       protectionTile(status),
       tile("Disks", "", `${bytes(free)} free`, bar(used, used + free),
            element("p.dim", joined(`${bytes(used)} used`,
                                    packed.packs && `${bytes(packed.packed_bytes)} of files packed`))),
       tier.buckets
         ? tile("In buckets", "", bytes(tier.blob_bytes), element("p.dim", joined(
             `${bytes(tier.queue_bytes)} to upload`,
             tier.backup_age_s !== null && `backup ${duration(tier.backup_age_s)} ago`)))
         : tile("Damaged blocks", "", status.damage.data_errors + status.damage.metadata_errors,
                element("p.dim", `${status.damage.data_repairs + status.damage.metadata_repairs} ` +
                                 `repaired, ${status.damage.data_losses} lost`)));
}

function wayText(name, way) {
  if (!way.lag_bytes)
    return way.known ? `nothing to ${name}` : `to ${name}: unknown`;
  return `${way.known ? "" : "at least "}${bytes(way.lag_bytes)} to ${name}, for ${duration(way.lag_s)}`;
}

function showSite({site}) {
  document.getElementById("site").parentElement.hidden = !site;
  if (!site)
    return show("site");
  const tone = {up: "ok", down: "error"}[site.line] ?? "warn";
  show("site", ends(element(`span.state.${tone}`, site.text), joined(
    wayText("send", site.out), wayText("receive", site.in), counted(site.conflicts, "conflict"))));
}

// ---- lists

function stateLabel(state) {
  const tone = {up: "ok", drained: "ok", down: "error", silent: "error"}[state] ?? "warn";
  return element(`span.state.${tone}`, state);
}

// Each reactor has its part of a device.
function device(target, node) {
  const answers = target.used_bytes > 0 || target.groups > 0;
  return element("div",
    ends(element("span", `${target.addr} `, target.state !== node.state && stateLabel(target.state)),
         answers ? `${bytes(target.used_bytes)} of ${bytes(target.size_bytes)}` : "no answer"),
    bar(target.used_bytes, target.size_bytes),
    answers && element("p.dim", joined(target.class, counted(target.groups, "group"),
                                       `primary of ${target.primaries}`)));
}

function showNodes({nodes}) {
  const troubleFirst = [...nodes].sort((a, b) => (a.state === "up") - (b.state === "up"));
  show("nodes", ...troubleFirst.map(node => element("div.node",
    element("div", element("b", `${node.name} `), stateLabel(node.state), element("p.dim", joined(
      node.leader ? "map leader" : node.voter && "voter", node.encrypted && "encrypted",
      node.uptime_ms && `up ${duration(node.uptime_ms / 1000)}`,
      node.memory_bytes && `${bytes(node.memory_bytes)} of memory`))),
    element("div.devices", ...node.targets.map(target => device(target, node))))));
}

// A job that tells only what is left is measured by the most that this page has seen of it.
const mostLeft = new Map();

function job(kind, parts) {
  const names = {"catch-up": "Catching up", scrub: "Scrubbing", pack: "Packing",
                 rebuild: "Rebuilding parts of packs"};
  const left = sum(parts, part => part.left_bytes ?? Math.max(0, part.total_bytes - part.done_bytes));
  const rate = sum(parts, part => part.rate_bytes_per_s);
  const total = Math.max(sum(parts, part => part.total_bytes ?? 0), left, mostLeft.get(kind) ?? 0);
  const nodes = [...new Set(parts.map(part => part.node).filter(Boolean))];
  mostLeft.set(kind, total);
  return element("div.item",
    ends(element("b", names[kind] ?? kind), total ? `${Math.floor(100 - 100 * left / total)} %` : ""),
    bar(total - left, total),
    element("p.dim", joined(nodes.length > 3 ? counted(nodes.length, "server") : nodes.join(", "),
                            kind === "catch-up" && counted(parts.length, "group"),
                            left && `${bytes(left)} left`, rate && `${bytes(rate)}/s`,
                            rate && left && `ends in ${duration(left / rate)}`)));
}

function showJobs({jobs}) {
  const kinds = new Set(jobs.map(part => part.kind));
  for (const kind of mostLeft.keys()) {
    if (!kinds.has(kind))
      mostLeft.delete(kind);
  }
  showList("jobs", [...kinds].map(kind => job(kind, jobs.filter(part => part.kind === kind))),
           "None is running.");
}

// A mount goes by the name of its machine. Commands that work on files are all called claudefs.
function showClients({clients}) {
  showList("clients", [...new Set(clients.map(client => client.name))].sort().map(name => {
    const its = clients.filter(client => client.name === name);
    const idleMs = Math.min(...its.map(client => client.idle_ms));
    return element("div.item", ends(element("b", name), joined(
      counted(its.length, name === "claudefs" ? "command" : "mount"),
      idleMs >= 2000 && `last seen ${duration(idleMs / 1000)} ago`)));
  }), "Nothing is mounted.");
}

function showVolumes({volumes, site}) {
  showList("volumes", volumes.map(volume => element("div.item",
    ends(element("b", volume.volume ? `Volume ${volume.volume}` : "Root"), volume.redundancy),
    element("p.dim", joined(
      volume.moving && "files are moving",
      volume.origin !== null && `clone of volume ${volume.origin}`,
      volume.pack_after_s !== null && `packed after ${duration(volume.pack_after_s)}`,
      volume.compress !== "off" && volume.compress, volume.dedup && "dedup",
      volume.trash_s && `trash for ${duration(volume.trash_s)}`, volume.tier,
      site && {out: "only sent", in: "only received", off: "not sent"}[volume.send],
      site && volume.locks === "refuse" && "no locks",
      volume.retained_until_s &&
        `retained until ${new Date(volume.retained_until_s * 1000).toISOString().slice(0, 10)}`)))),
    "None is known.");
}

// ---- plots

let counters = new Map(); // of each target, as last fetched
let points = [];

// As histogram_quantile_ns in base/histogram.c. null: there was no request.
function quantile(buckets, share, firstNs) {
  let rank = share * sum(buckets, count => count);
  for (const [i, count] of buckets.entries()) {
    const end = firstNs * 2 ** i, begin = i ? end / 2 : 0;
    if (count && rank <= count)
      return i === buckets.length - 1 ? begin : begin + (end - begin) * rank / count;
    rank -= count;
  }
  return null;
}

// pairs: [now, before] of each target. Each one's own clock says how much time has passed.
function rates(pairs, kind, firstNs) {
  const buckets = [], made = {bytes: 0, requests: 0};
  for (const [now, before] of pairs) {
    const seconds = (now.uptime_ms - before.uptime_ms) / 1000;
    made.bytes += (now[kind].bytes - before[kind].bytes) / seconds;
    for (const [i, count] of now[kind].buckets.entries()) {
      const more = count - before[kind].buckets[i];
      buckets[i] = (buckets[i] ?? 0) + more;
      made.requests += more / seconds;
    }
  }
  return {...made, latency: quantile(buckets, 0.99, firstNs)};
}

function addPoint({load, first_bucket_ns}) {
  const at = Date.now();
  const pairs = load.map(now => [now, counters.get(now.target)])
    .filter(([now, before]) => before?.life === now.life && now.uptime_ms > before.uptime_ms);
  counters = new Map(load.map(now => [now.target, now]));
  points = points.filter(point => point.at <= at && at - point.at <= SPAN_MAX_MS);
  if (pairs.length)
    points.push({at, ...Object.fromEntries(KINDS.map(kind => [kind, rates(pairs, kind, first_bucket_ns)]))});
}

function showPlot(id, field, scale) {
  const figure = document.getElementById(id), title = figure.firstElementChild;
  const value = (point, name) => point?.[name][field] ?? null;
  const legend = scale.names.map(name => {
    const last = value(points.at(-1), name);
    return element(`div.${name}`, element("span.dim", name),
                   element("b", last === null ? "–" : scale.text(last)));
  });
  figure.replaceChildren(title, plot(title.clientWidth, points, {...scale, value}),
                         element("figcaption", ...legend));
}

function showPlots() {
  showPlot("throughput", "bytes",
           {names: ["read", "write"], text: number => `${bytes(number)}/s`, base: 1024, least: 2 ** 20});
  showPlot("requests", "requests",
           {names: KINDS, text: number => scaled(number, 1000, ["", "k", "M"]), base: 1000, least: 10});
  showPlot("latency", "latency", {names: KINDS, text: latency, base: 1000, least: 1e6});
}

// ---- the loop

let last = null; // the newest status

function showStatus(status) {
  if (last?.cluster !== status.cluster)
    points = [];
  last = status;
  document.getElementById("about").textContent =
    joined(status.map_version && status.cluster.slice(0, 8), `from ${status.served_by}`);
  addPoint(status);
  for (const part of [showHealth, showTiles, showSite, showNodes, showJobs, showClients, showVolumes, showPlots])
    part(status);
}

function showSilence() {
  showBanner("error", "No contact", [[
    `${last?.served_by ?? "the server"}, which serves this page, does not answer`,
    "The cluster may be working without it. The command claudefs status says so, and names the page of " +
    "another server. What you see below is old."]]);
}

async function fetchStatus() {
  try {
    const answer = await fetch("status.json", {signal: AbortSignal.timeout(TIMEOUT_MS)});
    return answer.ok ? await answer.json() : null;
  } catch {
    return null;
  }
}

async function refresh() {
  const pause = new Promise(resolve => setTimeout(resolve, PERIOD_MS));
  try {
    if (document.hidden && last) {
      counters.clear(); // else the next point would be the mean of all that time
      return;
    }
    const status = await fetchStatus();
    document.querySelector("main").classList.toggle("stale", !status);
    if (status)
      showStatus(status);
    else
      showSilence();
  } finally {
    pause.then(refresh);
  }
}

addEventListener("resize", showPlots);
refresh();
