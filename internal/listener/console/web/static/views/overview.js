import { chart, lagChart } from "../lib/chart.js";
import { fill, h } from "../lib/dom.js";
import { count, duration, size } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { badge, facts, heading, notice } from "../lib/widgets.js";
import { groupList } from "./groups.js";
import { firstRecord } from "./welcome.js";

/** @import { View } from "../lib/view.js" */

/** @param {API.Overview} o @param {string} scope */
function charts({ now, traffic, lag }, scope) {
  /** @type {(name: string, key: keyof API.Traffic) => import("../lib/chart.js").Series} */
  const series = (name, key) => ({ name, points: traffic.map((p) => [p.time, p[key]]) });
  const rate = (/** @type {number} */ bytes) => `${size(bytes)}/s`;
  return h("div", "columns",
    chart(`Kafka throughput${scope}`, now, [series("written", "bytes_in"), series("read", "bytes_out")], rate, 1024),
    traffic.some((p) => p.tablet_in || p.tablet_out) &&
      chart(`Table throughput${scope}`, now, [series("written", "tablet_in"), series("read", "tablet_out")], rate, 1024),
    chart(`Produce latency${scope}`, now, [series("median", "p50"), series("p99", "p99")], duration),
    lagChart("Consumer lag", now, lag));
}

/** Returns the section on traffic between zones, which is empty while there is none. @param {View} view */
function zoneTraffic(view) {
  const section = h("div", "stack");
  /** @type {List<API.Flow>} */
  const list = new List("Traffic between zones", "No records cross.", [
    { title: "Topic", value: (f) => f.topic || "(others)" },
    { title: "Client", value: (f) => f.client_id || "–" },
    { title: "Traffic", value: (f) => f.traffic },
    { title: "Client's zone", value: (f) => f.zone || "unknown, so only some cross" },
    numeric("Rate", (f) => Math.round(f.bytes_per_second), (bytes) => `${size(bytes)}/s`),
    numeric("A month at $0.02 a GiB", (f) => f.cost_per_month, (dollars) => `$${dollars.toFixed(2)}`),
    { title: "Remedy", value: (f) => f.remedy || "–" },
  ], 10);
  view.watch("GET zone-traffic", ({ flows, complete }) => {
    fill(section, flows.length > 0 && [
      h("h2", {}, "Traffic between zones"), !complete && notice("warning", "The traffic of some nodes is unknown."), list.show(flows),
    ]);
  }).catch(() => view.warn(section, ["The traffic between zones is unavailable."]));
  return section;
}

/** @param {View} view */
export async function overview(view) {
  const state = h("span"), problems = h("div", "stack"), figures = h("div", "stack"), behind = h("div", "stack");
  const welcome = firstRecord(view), lagging = groupList();
  /** @type {List<API.Node>} */
  const nodes = new List("Nodes", "No node answers.", [
    { title: "Node", value: (n) => n.id },
    { title: "State", value: (n) => n.state, cell: (n) => badge(n.state === "active" ? "good" : "error", n.state) },
    { title: "Kafka address", value: (n) => n.address },
    { title: "Rack", value: (n) => n.rack || "–" },
    numeric("Leaders, with internal topics", (n) => n.leaders),
    numeric("Replicas", (n) => n.replicas),
  ]);
  view.watch("GET groups", ({ groups }) => {
    const worst = groups.filter((g) => g.lag > 0).sort((a, b) => b.lag - a.lag).slice(0, 5);
    fill(behind, worst.length > 0 && [h("h2", {}, "Groups furthest behind"), lagging.show(worst)]);
  }).catch(() => view.warn(behind, ["The groups are unavailable."]));
  await view.watch("GET overview", (o) => {
    welcome.hidden = o.topics + o.tables > 0;
    fill(state, o.problems.length ? badge(o.problems[0].severity, "Needs attention") : badge("good", "Healthy"));
    fill(problems, o.problems.map((p) => notice(p.severity, p.text)));
    fill(figures, facts({
      "Nodes": o.nodes.length,
      "Tables": count(o.tables),
      "Views": count(o.views),
      "Topics": count(o.topics),
      "Partitions": count(o.partitions),
      "Under-replicated": h("span", o.under_replicated ? "warning" : "", count(o.under_replicated)),
      "Offline": h("span", o.offline ? "error" : "", count(o.offline)),
      "Disk free": o.disk.total > 0 && `${size(o.disk.free)} of ${size(o.disk.total)}`,
      "Uptime": duration(o.now - o.started),
    }), charts(o, o.nodes.length > 1 ? ` of node ${view.session.node}` : ""));
    nodes.show(o.nodes);
  });
  return [heading("Overview", state), problems, welcome, figures, h("h2", {}, "Nodes"), nodes.element, zoneTraffic(view), behind];
}
