import { fill, h } from "../lib/dom.js";
import { flow } from "../lib/flow.js";
import { count } from "../lib/format.js";
import { toneOf } from "../lib/manage.js";
import { href } from "../lib/view.js";
import { heading, notice } from "../lib/widgets.js";

/** @import { Box } from "../lib/flow.js" */
/** @import { View } from "../lib/view.js" */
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

/** Loads the views of both kinds, and a step for each of them and for all that feeds them. @param {View} view */
export async function loadPipelines(view) {
  const [{ views }, plain, { ingestions }, { captures }] = await Promise.all([
    view.load("GET views"), view.load("GET plain-views"), view.load("GET ingestions"),
    view.session.describe_cluster ? view.load("GET captures") : { captures: [] },
  ]);
  const plainSources = new Map(plain.views.map(({ name, sources }) => [name, sources ?? []]));
  /** @type {Map<string, Step>} */
  const steps = new Map();
  for (const each of views) {
    // A plan also has the sources of the plain views that it reads.
    const through = plain.read_by[each.name] ?? [], indirect = new Set(through.flatMap((name) => plainSources.get(name) ?? []));
    steps.set(each.name, jobStep("view", each, [...each.plan.sources, ...through].filter((name) => !indirect.has(name))));
  }
  for (const [name, sources] of plainSources) steps.set(name, { id: name, label: name, detail: "plain view", href: href("lineage", { name }), sources });
  for (const name of [...steps.values()].flatMap((step) => step.sources)) {
    if (steps.has(name)) continue;
    for (const step of tableSteps(name, ingestions, captures)) steps.set(step.id, step);
  }
  return { views, plainViews: plain.views, steps };
}

/** Returns some ids, and all that can be reached from them. @param {string[]} ids @param {(id: string) => string[]} next */
function reach(ids, next) {
  const reached = new Set(ids);
  for (const id of reached) next(id).forEach((each) => reached.add(each));
  return reached;
}

/** Draws steps, and names those that hold others up. Its frame stays, so that a refresh keeps the position of its scrollbars. */
export class Graph {
  /** @type {Map<string, Step>} */
  steps = new Map();
  #problems = h("div", "stack");
  #frame = h("div", "flow-frame");
  element = h("div", "stack", this.#problems, this.#frame);

  /** @param {string} id */
  #sourcesOf = (id) => this.steps.get(id)?.sources ?? [];

  /** @param {string} id */
  #readersOf = (id) => [...this.steps.values()].filter((step) => step.sources.includes(id)).map((step) => step.id);

  /** @param {string[]} names */
  showWithSources(names) {
    this.#draw(reach(names, this.#sourcesOf));
  }

  /** @param {string} name */
  showWithSourcesAndReaders(name) {
    this.#draw(new Set([...reach([name], this.#sourcesOf), ...reach([name], this.#readersOf)]), name);
  }

  /** @param {Set<string>} ids @param {string} [chosen] */
  #draw(ids, chosen) {
    const shown = [...this.steps.values()].filter((step) => ids.has(step.id)).map((step) => ({ ...step, isChosen: step.id === chosen }));
    fill(this.#problems, shown.flatMap(({ problem, tone }) => (problem ? [notice(tone === "error" ? tone : "warning", problem)] : [])));
    fill(this.#frame, shown.length > 0 && flow("What feeds what", shown));
  }
}

/** @param {{name: string}} view */
export const lineageLink = ({ name }) => h("a", { href: href("lineage", { name }) }, "Sources and readers");

/** @param {View} view */
export async function lineage(view) {
  const graph = new Graph(), name = view.name.includes(".") ? view.name : `default.${view.name}`;
  const refresh = async () => {
    graph.steps = (await loadPipelines(view)).steps;
    view.warn(graph, graph.steps.has(name) ? [] : [`There is no view ${name} that you may see.`]);
    graph.showWithSourcesAndReaders(name);
  };
  await refresh();
  view.every(3000, refresh);
  requestAnimationFrame(() => graph.element.querySelector("[aria-current=true]")?.scrollIntoView({ block: "nearest", inline: "center" }));
  return [heading(`Sources and readers of ${name}`), graph.element];
}
