import { fill, h } from "../lib/dom.js";
import { count, offset, size, time, visible } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { callButton, offer, pauseButton, stateBadge } from "../lib/manage.js";
import { link } from "../lib/view.js";
import { actionButton, button, facts, heading, notice, snippet } from "../lib/widgets.js";
import { alterCapture, createCapture, deleteCapture, verifyCapture } from "./captureedit.js";

/** @param {number} bytes */
const retained = (bytes) => (bytes < 0 ? "unknown" : size(bytes));

/** @param {API.CapturedTable} t */
function verdict({ verification: v }) {
  if (!v) return "";
  if (!v.done) return "running";
  if (v.differing === 0) return "equal";
  return `${count(v.differing)} ${v.repair ? "repaired" : "different"}`;
}

/** @param {API.CapturedTable} t */
function differingRows({ name, verification: v }) {
  return v?.examples && !v.repair ? v.examples.map((example) => `${name}: ${example}`) : [];
}

/** @param {API.Capture} c */
function summaryOf(c) {
  return [
    facts({
      State: stateBadge(c.state), Source: visible(c.from), Slot: c.slot, Publication: visible(c.publication), Node: offset(c.node),
      Tables: visible(c.tables.join(", ")), "Rows to copy a second": c.copy_rate ? count(c.copy_rate) : false,
      "As of": c.lsn && c.committed_ms ? `${c.lsn} at ${time(c.committed_ms)}` : "–",
      "Retained WAL": retained(c.retained_bytes),
    }),
    c.reason && notice(c.state === "failing" ? "error" : "warning", c.reason),
    ...c.captured.filter((t) => t.state === "stopped").slice(0, 20).map((t) => notice("error", `${t.name} is stopped: ${t.reason}`)),
    ...c.captured.flatMap(differingRows).slice(0, 20).map((text) => notice("warning", text)),
  ];
}

/** @param {import("../lib/view.js").View} view */
export async function captures(view) {
  /** @type {List<API.Capture>} */
  const list = new List("Captures", "A capture keeps tables equal to those of a PostgreSQL database. There are none yet.", [
    { title: "Name", value: (c) => c.name, cell: (c) => link("capture", c.name) },
    { title: "State", value: (c) => c.state, cell: (c) => stateBadge(c.state) },
    { title: "Source", value: (c) => c.from },
    numeric("Tables", (c) => c.captured.length),
    numeric("Copying or repairing", (c) => c.captured.filter((t) => t.state === "copying" || t.state === "repairing").length),
    numeric("Stopped", (c) => c.captured.filter((t) => t.state === "stopped").length),
    numeric("Retained WAL", (c) => c.retained_bytes, retained),
  ]);
  const hint = h("div");
  await view.watch("GET captures", ({ captures }) => {
    fill(hint, captures.length === 0 && snippet("tidemark capture create shop --from postgres://reader@db/shop --tables 'public.*'"));
    list.show(captures);
  });
  const create = view.session.may.alter_cluster && button("Create capture", createCapture, "primary");
  return [heading("Captures", view.filter("Filter captures", list.filter), create), list.element, hint];
}

/** @param {import("../lib/view.js").View} view */
export async function capture(view) {
  /** @type {List<API.CapturedTable>} */
  const list = new List("Captured tables", "No table is captured.", [
    { title: "Table", value: (t) => t.name, cell: (t) => link("table", t.name) },
    { title: "Source", value: (t) => t.source },
    { title: "State", value: (t) => t.state, cell: (t) => stateBadge(t.state) },
    numeric("Rows read", (t) => (t.state === "copying" || t.state === "repairing" ? t.read_rows : -1)),
    numeric("Estimated rows", (t) => t.estimated_rows),
    { title: "Left out", value: (t) => (t.left_out ?? []).join(", ") },
    { title: "Last verification", value: verdict },
    { title: "Reason", value: (t) => t.reason ?? "" },
  ]);
  const { name } = view, summary = h("div", "stack"), actions = h("div", "row");
  await view.watch("GET capture", (c) => {
    const paused = c.state === "paused", hasStopped = c.captured.some((t) => t.state === "stopped");
    offer(actions, pauseButton("capture", name, c.state), !paused && hasStopped && callButton("Retry stopped tables", "POST capture/resume", name),
      !paused && button("Verify", () => verifyCapture(name)), actionButton("Settings", () => alterCapture(name)),
      button("Delete capture", () => deleteCapture(name), "danger"));
    fill(summary, summaryOf(c));
    list.show(c.captured);
  });
  return [heading(name, view.filter("Filter tables", list.filter), view.session.may.alter_cluster && actions), summary, list.element];
}
