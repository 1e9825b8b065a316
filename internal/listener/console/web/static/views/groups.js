import { lagChart } from "../lib/chart.js";
import { fill, h } from "../lib/dom.js";
import { count, offset, plural } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { deleteButton } from "../lib/manage.js";
import { href, link } from "../lib/view.js";
import { badge, button, facts, heading, notice } from "../lib/widgets.js";
import { resetOffsets } from "./reset.js";

/** @import { View } from "../lib/view.js" */

/** @param {API.Group} g */
const state = (g) => (g.state === "Stable" ? badge("good", g.state) : badge(g.members ? "warning" : "soft", g.state));

/** @param {string} [empty] @returns {List<API.Group>} */
export const groupList = (empty = "") => new List("Groups", empty, [
  { title: "Name", value: (g) => g.name, cell: (g) => link("group", g.name) },
  { title: "State", value: (g) => g.state, cell: state },
  { title: "Type", value: (g) => g.type },
  { title: "Topics", value: (g) => g.topics.join(", ") },
  numeric("Members", (g) => g.members),
  numeric("Lag", (g) => g.lag),
]);

/** @param {View} view */
export async function groups(view) {
  const list = groupList("No groups. One appears when a consumer with a group id connects.");
  await view.watch("GET groups", ({ groups }) => list.show(groups));
  return [heading("Groups", view.filter("Filter groups", list.filter)), list.element];
}

/** What the lag means in partitions that have records but no commit. @param {API.GroupDetail & {warnings?: string[]}} detail @returns {string[]} */
function uncommitted({ partitions, warnings }) {
  const without = warnings ? [] : partitions.filter((p) => p.committed < 0 && p.end > 0);
  const unknown = without.filter((p) => p.lag < 0).length, whole = without.filter((p) => p.lag > 0).length;
  const causes = "Its consumers may be stuck, may not commit, or may have started at the end.";
  return [
    unknown ? `The lag of ${plural(unknown, "partition")} is unknown: the group has committed no offset there. ${causes}` : "",
    whole ? `The group has committed no offset in ${plural(whole, "partition")}, so all records there count as lag. ${causes}` : "",
  ].filter(Boolean);
}

/** What the figures say about why a group is behind. @param {API.GroupDetail} detail @returns {string[]} */
function findings({ group: g, members, partitions, lag, now }) {
  if (g.lag <= 0) return [];
  if (!g.members) return [`The group is ${plural(g.lag, "record")} behind and has no members.`];
  if (g.state !== "Stable") return ["The group is rebalancing. Partitions that change owner are not read until it ends."];
  const found = [], noticeable = 1000;
  const unowned = partitions.filter((p) => p.lag > 0 && !p.readers).length, idle = members.filter((m) => !m.partitions).length;
  const hot = partitions.length > 2 && partitions.find((p) => p.lag > Math.max(noticeable, 0.7 * g.lag));
  const recent = lag.filter((p) => p.time > now - 3e5), first = recent[0];
  if (unowned) found.push(`No member is assigned to ${plural(unowned, "partition")} with lag.`);
  if (hot) found.push(`Partition ${hot.partition} of ${hot.topic} holds ${Math.round((100 * hot.lag) / g.lag)}% of the lag: look for a hot key or a stuck member.`);
  if (recent.length > 3 && g.lag - first.lag > noticeable && recent.every((p, i) => !i || p.lag >= recent[i - 1].lag)) {
    found.push(`Lag grows by about ${count(Math.round(((g.lag - first.lag) * 6e4) / (now - first.time)))} records a minute.`);
  }
  if (idle && found.length) found.push(`There is no partition for ${plural(idle, "member")}, so more members will not help.`);
  return found;
}

/** @param {number} share from 0 to 1 */
function bar(share) {
  const element = h("span", "bar");
  element.style.width = `${Math.ceil(120 * share)}px`;
  return element;
}

/** @param {View} view */
export async function group(view) {
  const summary = h("div", "stack"), reset = button("Reset offsets", () => {});
  const remove = deleteButton("group", view.name, "Its offsets are deleted. Consumers that join it later start as a new group does.");
  let worst = 1;
  /** @type {List<API.Member>} */
  const members = new List("Members", "No consumer is connected.", [
    { title: "Client", value: (m) => m.client },
    { title: "Host", value: (m) => m.host },
    { title: "Member id", value: (m) => m.id },
    numeric("Partitions", (m) => m.partitions),
    numeric("Lag", (m) => m.lag),
  ]);
  /** @param {API.Position} p */
  const next = (p) => (p.committed < 0 ? "–" : h("a", {
    href: href("topic", { name: p.topic, partition: p.partition, from: "offset", at: p.committed }), title: "The records that the group reads next",
  }, p.committed));
  /** @type {List<API.Position>} */
  const partitions = new List("Partitions", "The group has no committed offsets.", [
    { title: "Topic", value: (p) => p.topic, cell: (p) => link("topic", p.topic) },
    numeric("Partition", (p) => p.partition, offset),
    { title: "Member", value: (p) => (p.readers > 1 ? plural(p.readers, "member") : p.member || "–") },
    { title: "Committed", value: (p) => p.committed, cell: next, className: "number" },
    numeric("End", (p) => p.end, offset),
    numeric("Lag", (p) => p.lag),
    { title: "", cell: (p) => p.lag > 0 && bar(p.lag / worst) },
  ]);
  await view.watch("GET group", (detail) => {
    const { group: g, now } = detail;
    worst = detail.partitions.reduce((most, p) => Math.max(most, p.lag), 1);
    Object.assign(reset, { onclick: () => resetOffsets(g), hidden: !detail.may.reset || !g.topics.length });
    remove.hidden = !detail.may.delete;
    fill(summary, [...uncommitted(detail), ...findings(detail)].map((text) => notice("warning", text)),
      facts({ Lag: g.lag < 0 ? "unknown" : count(g.lag), Members: g.members, Type: g.type, Coordinator: `node ${g.coordinator}`, State: state(g) }),
      g.lag >= 0 && lagChart("Lag", now, [...detail.lag, { time: now, lag: g.lag }]));
    members.show(detail.members);
    partitions.show(detail.partitions);
  });
  return [heading(view.name, reset, remove), summary, h("h2", {}, "Partitions"), partitions.element, h("h2", {}, "Members"), members.element];
}
