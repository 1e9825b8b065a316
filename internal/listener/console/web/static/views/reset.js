import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { offset, plural, time } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { go } from "../lib/view.js";
import { dialog, field, notice, optionalNumber, select, toast } from "../lib/widgets.js";

/** @param {API.Move} move */
function effect({ from, skips, repeats }) {
  if (skips === undefined || repeats === undefined) return "delivers all later records, even finished ones";
  const parts = [from < 0 && "first commit", skips > 0 && `skips ${plural(skips, "record")}`, repeats > 0 && `repeats ${plural(repeats, "record")}`];
  return parts.filter(Boolean).join(", ") || "none";
}

/** Shows the moves, and applies exactly those. @param {API.Group} group @param {string} topic @param {API.Move[]} moves */
function confirmReset({ name, members }, topic, moves) {
  /** @type {List<API.Move>} */
  const list = new List("Preview", "", [
    { title: "Partition", value: (m) => m.partition },
    numeric("Current", (m) => m.from, offset),
    numeric("New", (m) => m.to, offset),
    numeric("New lag", (m) => m.end - m.to),
    { title: "Effect", cell: effect },
  ]);
  const submit = async () => {
    await call("POST group/reset", { name, confirm: name }, { topic, to: "exact", offsets: Object.fromEntries(moves.map((m) => [m.partition, m.to])) });
    toast("The offsets were reset");
    go();
  };
  dialog({ title: `Reset ${name} in ${topic}`, action: "Reset", confirm: name, submit },
    members > 0 && notice("warning", `Stop the group's ${plural(members, "member")} first.`), list.show(moves),
    h("p", "soft", "The numbers include transaction markers and the gaps of compaction."));
}

/** @param {API.Group} group */
export function resetOffsets(group) {
  const topic = select(group.topics.map((name) => [name, name])), partition = h("input", { type: "number", min: "0", placeholder: "all" });
  const to = select([["start", "The start"], ["end", "The end"], ["time", "A time"], ["offset", "An offset"], ["shift", "Forwards or back"]]);
  const number = h("input", { type: "number", required: true }), detail = h("div");
  const moment = h("input", { type: "datetime-local", step: "1", required: true, value: time(Date.now() - 36e5).slice(0, 19) });
  to.onchange = () => {
    const label = { time: "Local time", offset: "Offset", shift: "Records; negative goes back" }[to.value];
    fill(detail, label && field(label, to.value === "time" ? moment : number));
  };
  const submit = async () => {
    const value = { time: +new Date(moment.value), offset: Number(number.value), shift: Number(number.value) }[to.value];
    const { moves } = await call("POST group/reset", { name: group.name }, { topic: topic.value, partition: optionalNumber(partition), to: to.value, value });
    setTimeout(() => confirmReset(group, topic.value, moves)); // after this dialog has closed and returned the focus
  };
  dialog({ title: "Reset offsets", action: "Preview", submit },
    h("div", "row", field("Topic", topic, "grow"), field("Partition", partition)), field("Move to", to), detail);
}
