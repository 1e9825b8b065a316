import { h } from "../lib/dom.js";
import { duration, offset } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { badge, heading } from "../lib/widgets.js";

/** @param {import("../lib/view.js").View} view */
export async function transactions(view) {
  /** @type {List<API.Transaction>} */
  const list = new List("Transactions", "No transaction is open.", [
    { title: "Transactional id", value: (t) => t.id },
    { title: "State", value: (t) => t.state, cell: (t) => badge(t.age_ms > t.timeout_ms / 2 ? "warning" : "good", t.state) },
    { title: "Partitions", value: (t) => t.partitions.join(", ") },
    numeric("Producer id", (t) => t.producer, offset),
    numeric("Epoch", (t) => t.epoch, offset),
    numeric("Open for", (t) => t.age_ms, duration),
    numeric("Timeout", (t) => t.timeout_ms, duration),
  ]);
  await view.watch("GET transactions", ({ transactions }) => list.show(transactions));
  return [
    heading("Open transactions", view.filter("Filter transactions", list.filter)),
    h("p", "soft", "Consumers with read_committed stop at the oldest open transaction of a partition."),
    list.element,
  ];
}
