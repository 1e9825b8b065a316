import { h } from "../lib/dom.js";
import { flow } from "../lib/flow.js";
import { count } from "../lib/format.js";
import { toneOf } from "../lib/manage.js";
import { href } from "../lib/view.js";
import { notice } from "../lib/widgets.js";

/** @import { Box } from "../lib/flow.js" */
/** `problem` is a sentence for a job that holds up what follows it. @typedef {Box & {problem?: string}} Step */

/**
 * @param {"view" | "ingestion" | "capture"} kind
 * @param {{name: string, state: string, reason?: string, lag?: number}} job
 * @param {string[]} sources
 * @returns {Step}
 */
function jobStep(kind, { name, state, reason, lag }, sources) {
  const isStuck = ["paused", "stopped", "failing"].includes(state);
  return {
    id: kind === "view" ? name : `${kind} ${name}`, label: name, href: href(kind, { name }), tone: toneOf(state), sources,
    detail: `${kind}, ${state}${lag ? `, lag ${count(lag)}` : ""}`,
    problem: isStuck ? `The ${kind} ${name} is ${state}${reason ? `: ${reason}` : "."}` : undefined,
  };
}

/** Returns the steps that fill a table, the last of them being the table. @param {string} name @param {API.Ingestion[]} ingestions @param {API.Capture[]} captures */
function tableSteps(name, ingestions, captures) {
  /** @type {Step[]} */
  const steps = [];
  /** @type {Step} */
  const table = { id: name, label: name, detail: "table", href: href("table", { name }), sources: [] };
  const isTable = (/** @type {string} */ other) => other === name || `default.${other}` === name;
  for (const ingestion of ingestions.filter((each) => isTable(each.table) || isTable(each.errors_table))) {
    const topic = { id: `topic ${ingestion.topic}`, label: ingestion.topic, detail: "topic", href: href("topic", { name: ingestion.topic }), sources: [] };
    const step = jobStep("ingestion", ingestion, [topic.id]);
    steps.push(topic, step);
    table.sources.push(step.id);
  }
  for (const capture of captures) {
    const captured = capture.captured.find((each) => isTable(each.name));
    if (!captured) continue;
    const step = jobStep("capture", capture, []);
    steps.push(step);
    table.sources.push(step.id);
    table.detail = `table, ${captured.state}`;
    table.tone = toneOf(captured.state);
    if (captured.state === "stopped") table.problem = `The capture of ${name} is stopped: ${captured.reason}`;
  }
  return [...steps, table];
}

/** Draws the views and all that feeds them, and names the steps that hold others up. @param {API.View[]} views @param {API.Ingestion[]} ingestions @param {API.Capture[]} captures */
export function pipelines(views, ingestions, captures) {
  const steps = new Map(views.map((view) => [view.name, jobStep("view", view, view.plan.sources)]));
  for (const name of views.flatMap((view) => view.plan.sources)) {
    if (steps.has(name)) continue;
    for (const step of tableSteps(name, ingestions, captures)) steps.set(step.id, step);
  }
  const all = [...steps.values()];
  const problems = all.flatMap(({ problem, tone }) => (problem ? [notice(tone === "error" ? tone : "warning", problem)] : []));
  return [...problems, h("div", "flow-frame", flow("What feeds what", all))];
}
