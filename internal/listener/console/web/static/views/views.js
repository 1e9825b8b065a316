import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { count, message, offset, time, visible } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { deleteButton, offer, pauseButton, stateBadge, toneOf } from "../lib/manage.js";
import { go, href, link } from "../lib/view.js";
import { actionButton, button, checkButton, dialog, facts, field, heading, notice, snippet } from "../lib/widgets.js";
import { Graph, lineageLink, loadPipelines } from "./pipelines.js";
import { plainViewList } from "./plainviews.js";

/** @param {API.ViewPlan} plan */
const explain = (plan) => [
  h("p", {}, visible(`The plan is ${plan.kind}, because ${plan.reason}. Rounds ${plan.scans ? "scan" : "do not scan"} the source.`)),
  ...(plan.notes ?? []).map((note) => notice("soft", note)),
];

/** @param {string} value */
const queryInput = (value) => h("textarea", { required: true, spellcheck: false, rows: 6, value });

function createView() {
  const name = h("input", { required: true, spellcheck: false }), query = queryInput("");
  const showPlan = async (/** @type {AbortSignal} */ signal) =>
    explain((await call("POST view/check", { name: name.value.trim() }, { query: query.value }, signal)).plan);
  const submit = async () => go(href("view", { name: (await call("POST view", { name: name.value.trim() }, { query: query.value })).name }));
  dialog({ title: "Create a view", action: "Create", submit }, field("Name", name), field("Query", query), ...checkButton("Show the plan", showPlan));
}

/** @param {string} name */
async function alterView(name) {
  const query = queryInput((await call("GET view", { name })).query);
  const submit = async () => {
    await call("PATCH view", { name }, { query: query.value });
    go();
  };
  dialog({ title: `Change ${name}`, action: "Rebuild", submit }, field("Query", query),
    h("p", {}, "The new view is built beside this one, and then takes its name."));
}

/** @param {API.ViewVerification} v */
function verdict(v) {
  if (v.missing + v.extra === 0 && v.outdated) return [notice("warning", `The view is out of date: ${v.outdated}. Its rows were right at its last round.`)];
  if (v.missing + v.extra === 0) return [notice("good", `All ${count(v.rows)} rows equal the query.`)];
  if (v.unchecked) return [notice("warning", `The view cannot be checked: ${v.unchecked}.`)];
  const summary = notice("error", `${count(v.missing)} rows are missing, and ${count(v.extra)} are extra.`);
  return [summary, ...(v.examples ?? []).map((example) => h("p", {}, visible(example)))];
}

/** @param {import("../lib/view.js").View} view */
export async function views(view) {
  /** @type {List<API.View>} */
  const list = new List("Views", "A view is a table that the server keeps equal to the result of a query. There are none yet.", [
    { title: "Name", value: (v) => v.name, cell: (v) => link("view", v.name) },
    { title: "State", value: (v) => v.state, cell: (v) => stateBadge(v.state) },
    { title: "Plan", value: (v) => v.plan.kind },
    numeric("Lag", (v) => v.lag ?? -1),
    { title: "Sources", value: (v) => v.plan.sources.join(", ") },
    { title: "Graph", cell: lineageLink },
  ]);
  const plain = plainViewList(), graph = new Graph(), example = h("div", "stack");
  const draw = () => graph.showWithSources([...list.matching, ...plain.matching].map((v) => v.name));
  const refresh = async () => {
    const { views, plainViews, steps } = await loadPipelines(view);
    fill(example, views.length === 0 && snippet(`tidemark view create sales "select city, sum(total) as total from orders group by city"`));
    list.show(views);
    if (JSON.stringify(plainViews) !== JSON.stringify(plain.rows)) plain.show(plainViews); // drawing them closes their queries
    graph.steps = steps;
    draw();
  };
  const filter = view.filter("Filter views", (text) => {
    list.filter(text);
    plain.filter(text);
    draw();
  });
  await refresh();
  view.every(3000, refresh);
  const { may } = view.session, title = heading("Views", filter, may.create && may.write && button("Create view", createView, "primary"));
  return [title, graph.element, list.element, example, h("h2", {}, "Plain views"), plain.element];
}

/** @param {import("../lib/view.js").View} view */
export async function viewPage(view) {
  const { name } = view, summary = h("div", "stack"), actions = h("div", "row"), verified = h("div", { className: "stack", role: "status" });
  const verify = () => {
    fill(verified, notice("soft", "Comparing the view with its query…"));
    return call("POST view/verify", { name }, {}, view.signal).then((v) => fill(verified, verdict(v)), (error) => fill(verified, notice("error", message(error))));
  };
  await view.watch("GET view", (v) => {
    offer(actions, v.may.pause && pauseButton("view", name, v.state), v.may.verify && actionButton("Verify", verify),
      v.may.change && actionButton("Change query", () => alterView(name)),
      v.may.delete && deleteButton("view", name, "Its rows are deleted. Its sources stay."));
    fill(summary,
      facts({
        State: stateBadge(v.state), Lag: v.lag === undefined ? "unknown" : count(v.lag), Rows: link("table", v.name),
        Sources: h("span", "row", v.plan.sources.map((source) => link("table", source))), Key: visible((v.plan.key ?? ["none"]).join(", ")),
        "Last round": v.round_ms ? time(v.round_ms) : "–", Node: offset(v.node), Graph: lineageLink(v),
      }),
      v.reason && notice(v.state === "running" ? "warning" : toneOf(v.state), v.reason),
      v.next && notice(v.next.reason ? "error" : "warning", `A new view is being built beside this one. ${v.next.reason ?? ""}`),
      snippet(v.written || v.query), explain(v.plan));
  });
  return [heading(name, actions), summary, verified];
}
