import { fill, h } from "../lib/dom.js";
import { count, duration, message, offset, size } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { deleteButton } from "../lib/manage.js";
import { href, link } from "../lib/view.js";
import { badge, button, check, facts, heading, notice } from "../lib/widgets.js";
import { addPartitions, createTopic, editSetting, produce } from "./actions.js";
import { groupList } from "./groups.js";
import { ingestionsTab } from "./ingestions.js";
import { browser } from "./records.js";
import { firstRecord } from "./welcome.js";

/** @import { View } from "../lib/view.js" */

/** @param {number} bytes */
const sizeIfAny = (bytes) => (bytes > 0 ? size(bytes) : "–");

/** @param {API.Topic} t */
function health(t) {
  if (t.offline) return badge("error", `${t.offline} offline`);
  return t.under_replicated ? badge("warning", `${t.under_replicated} under-replicated`) : badge("good", "online");
}

/** @param {View} view */
export async function topics(view) {
  /** @type {List<API.Topic>} */
  const list = new List("Topics", view.session.user ? "There are no topics that you may see." : "There are no topics yet.", [
    { title: "Name", value: (t) => t.name, cell: (t) => link("topic", t.name) },
    { title: "State", value: (t) => -t.offline - t.under_replicated, cell: health },
    numeric("Partitions", (t) => t.partitions),
    numeric("Replicas", (t) => t.replicas),
    numeric("Offsets", (t) => t.records),
    numeric("On disk", (t) => t.bytes, size),
    numeric("Object store", (t) => t.tiered_bytes, sizeIfAny),
  ]);
  const internal = h("input"), welcome = firstRecord(view);
  await view.watch("GET topics", ({ topics }) => {
    const show = () => list.show(topics.filter((t) => internal.checked || !t.internal));
    internal.onchange = show;
    welcome.hidden = topics.some((t) => !t.internal) || !view.session.describe_cluster;
    show();
  });
  const create = view.session.may.create && button("Create topic", createTopic, "primary");
  return [heading("Topics", check("Internal topics", internal), view.filter("Filter topics", list.filter), create), list.element, welcome];
}

/** A number of bytes or milliseconds in a unit that people read. @param {API.Setting} setting */
function meaning({ name, value }) {
  const format = { ms: duration, bytes: size }[name.split(".").at(-1) ?? ""];
  if (format && (value === "-1" || Number(value) > 9e18)) return "unlimited";
  return Number(value) >= 1000 && format?.(Number(value));
}

/** @param {View} view @param {boolean} editable */
async function settingsTab(view, editable) {
  const { settings } = await view.load("GET topic/settings");
  /** @type {List<API.Setting>} */
  const list = new List("Settings", "", [
    { title: "Setting", value: (s) => s.name },
    { title: "Value", cell: (s) => [h("code", {}, s.value), " ", h("span", "soft", meaning(s) && `(${meaning(s)})`)] },
    { title: "Set by", value: (s) => s.source, cell: (s) => (s.source === "default" ? h("span", "soft", s.source) : badge("accent", s.source)) },
    {
      title: "",
      className: "number",
      cell: (s) => editable && Object.assign(button("Edit", () => editSetting(view.name, s), "plain accent"), { ariaLabel: `Edit ${s.name}` }),
    },
  ]);
  settings.sort((a, b) => b.source.localeCompare(a.source));
  return [h("div", "row", view.filter("Filter settings", list.filter)), list.show(settings)];
}

/** @param {API.SlowProducer} p */
const slowProducer = (p) =>
  notice("warning", `Producer "${p.client_id}" at ${p.host} is held up by batches of ${size(p.batch_bytes)}, each of which waits for the object store: ${p.advice}.`);

/** @param {View} view */
async function groupsTab(view) {
  const list = groupList("No group reads this topic.");
  await view.watch("GET groups", ({ groups }) => list.show(groups.filter((g) => g.topics.includes(view.name))));
  return [list.element];
}

/** @param {View} view */
export async function topic(view) {
  const { name } = view, summary = h("div");
  /** @type {List<API.Partition>} */
  const list = new List("Partitions", "", [
    { title: "Partition", value: (p) => p.partition, cell: (p) => h("a", { href: href("topic", { name, partition: p.partition }) }, p.partition) },
    { title: "Leader", value: (p) => p.leader, cell: (p) => (p.leader < 0 ? badge("error", "none") : p.leader) },
    { title: "Replicas", cell: (p) => p.replicas.flatMap((id) => [p.in_sync.includes(id) ? badge("soft", `${id}`) : badge("warning", `${id} behind`), " "]) },
    numeric("Start", (p) => p.start, offset),
    numeric("End", (p) => p.end, offset),
    numeric("Offsets", (p) => p.end - p.start),
    numeric("On disk", (p) => p.bytes, size),
    numeric("Object store", (p) => p.tiered_bytes, sizeIfAny),
  ]);
  const { may, partitions } = await view.watch("GET topic", ({ id, topic: t, partitions, slow_producers }) => {
    view.isStill(id);
    fill(summary, facts({
      Offsets: h("span", { title: "The records, and also transaction markers and the gaps of compaction" }, count(t.records)),
      "On disk": size(t.bytes), "Object store": sizeIfAny(t.tiered_bytes),
      Partitions: t.partitions, Replicas: t.replicas, State: health(t),
    }), ...slow_producers.map(slowProducer));
    list.show(partitions);
  });
  const content = async () => {
    switch (view.param("tab")) {
      case "partitions": return [list.element];
      case "settings": return settingsTab(view, may.configure);
      case "groups": return groupsTab(view);
      case "ingestions": return ingestionsTab(view, may.read);
      default: return may.read ? browser(view, partitions.length) : [notice("soft", "You may not read the records of this topic.")];
    }
  };
  return [
    heading(name, may.write && button("Produce a record", () => produce(name, list.rows.length)),
      may.alter && button("Add partitions", () => addPartitions(name, list.rows.length)),
      may.delete && deleteButton("topic", name, "All its records are deleted. This cannot be undone.")),
    summary,
    view.tabs("Records", "Partitions", "Settings", "Groups", "Ingestions"),
    ...(await content().catch((error) => [notice("error", message(error))])),
  ];
}
