import { fill, h } from "../lib/dom.js";
import { size, time, visible } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { link } from "../lib/view.js";
import { badge, facts, heading, notice, snippet } from "../lib/widgets.js";

/** @param {string} state */
function stateBadge(state) {
  if (state === "failing" || state === "stopped") return badge("error", state);
  return badge(state === "running" || state === "following" ? "good" : "warning", state);
}

/** @param {API.Capture} c */
function summaryOf(c) {
  return [
    facts({
      Capture: c.name, State: stateBadge(c.state), Source: visible(c.from), Slot: c.slot,
      "As of": c.lsn && c.committed_ms ? `${c.lsn} at ${time(c.committed_ms)}` : "–",
      "Retained WAL": c.retained_bytes < 0 ? "unknown" : size(c.retained_bytes),
    }),
    c.reason && notice(c.state === "failing" ? "error" : "warning", c.reason),
    ...c.captured.filter((t) => t.state === "stopped").slice(0, 20).map((t) => notice("error", `${t.name} is stopped: ${t.reason}`)),
    ...(c.warnings ?? []).map((text) => notice("warning", text)),
  ];
}

/** @param {import("../lib/view.js").View} view */
export async function captures(view) {
  /** @type {List<API.CapturedTable>} */
  const list = new List("Captured tables", "No table is captured.", [
    { title: "Table", value: (t) => t.name, cell: (t) => link("table", t.name) },
    { title: "Source", value: (t) => t.source },
    { title: "State", value: (t) => t.state, cell: (t) => stateBadge(t.state) },
    numeric("Rows read", (t) => (t.state === "copying" || t.state === "repairing" ? t.read_rows : -1)),
    numeric("Estimated rows", (t) => t.estimated_rows),
    { title: "Left out", value: (t) => (t.left_out ?? []).join(", ") },
    { title: "Reason", value: (t) => t.reason ?? "" },
  ]);
  const summary = h("div", "stack");
  await view.watch("GET captures", ({ captures }) => {
    fill(summary,
      captures.length === 0 && snippet("tidemark capture create shop --from postgres://reader@db/shop --tables 'public.*'"),
      captures.flatMap(summaryOf));
    list.show(captures.flatMap((c) => c.captured));
  });
  return [
    heading("Captures", view.filter("Filter tables", list.filter)),
    h("p", "soft", "A capture keeps tables equal to those of a PostgreSQL database."),
    summary,
    list.element,
  ];
}
