import { call, resultFile } from "../lib/api.js";
import { completion } from "../lib/completion.js";
import { fill, h } from "../lib/dom.js";
import { count, duration, message, plural, visible } from "../lib/format.js";
import { List } from "../lib/list.js";
import { isNested, nestedCell } from "../lib/nested.js";
import { resultChart } from "../lib/resultchart.js";
import { isNumber, ranks } from "../lib/values.js";
import { button, heading, notice, select, warningsOf } from "../lib/widgets.js";
import { firstTable } from "./welcome.js";

/** @import { View } from "../lib/view.js" */

/** The editor's text, which outlasts a visit to another page. */
let draft = "";

/** @param {string} name */
const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

/** @param {string} name database.table */
function sqlName(name) {
  const dot = name.indexOf("."), database = name.slice(0, dot), table = quoted(name.slice(dot + 1));
  return database === "default" ? table : `${quoted(database)}.${table}`;
}

/** @param {string} name database.table */
export const firstRows = (name) => `select * from ${sqlName(name)} limit 100`;

/** The lines after the first may point at a place in the statement. @param {unknown} error */
function failure(error) {
  const [first, ...rest] = message(error).split("\n"), detail = rest.join("\n").replace(/^\n+/, "");
  return [notice("error", first), detail !== "" && h("pre", {}, visible(detail))];
}

/** Text of several lines, such as a query plan, keeps its layout. @param {API.Column} column @param {string | null} text */
function cell({ name, type }, text) {
  if (text === null) return h("i", "soft", "null");
  if (isNested(type)) return nestedCell(name, text);
  return text.includes("\n") ? h("code", "lines", visible(text)) : text;
}

/** @param {API.Result} result */
function grid({ columns, rows }) {
  /** @type {List<number>} */
  const list = new List("Result", "The result has no rows.", columns.map(({ name, type }, c) => {
    /** @type {number[] | undefined} */
    let order;
    return {
      title: name, note: type.split("<")[0], className: isNumber(type) ? "number" : "",
      value: (i) => (order ??= ranks(type, rows.map((row) => row[c])))[i],
      cell: (i) => cell(columns[c], rows[i][c]),
    };
  }));
  return h("div", rows.length ? "compact" : "", list.show([...rows.keys()]));
}

/** @param {Blob} file @param {string} name */
function save(file, name) {
  const url = URL.createObjectURL(file);
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

const outcomes = { INSERT: "Inserted", DELETE: "Deleted", "CREATE TABLE AS": "Stored" };

/** @param {API.Result} result @param {string} statement @param {number} ms @param {(format: string) => unknown} download */
function resultView(result, statement, ms, download) {
  if (result.command && !outcomes[result.command]) return h("p", "soft", `${result.command} succeeded · ${duration(ms)}`);
  if (result.command) return h("p", "soft", `${outcomes[result.command]} ${plural(Number(result.rows[0][0]), "row")} · ${duration(ms)}`);
  const { columns, rows, more, shortened } = result, chart = resultChart(result, statement);
  const showChart = (/** @type {boolean} */ shown) => {
    if (chart) chart.hidden = !shown;
    toggle.ariaPressed = String(shown);
  };
  const toggle = button("Chart", () => showChart(toggle.ariaPressed !== "true"));
  showChart(rows.length > 1 && columns.length <= 3 && columns.slice(1).some(({ type }) => isNumber(type))); // looks like a summary
  return [
    h("div", "row", h("span", "soft grow", `${more ? "First " : ""}${plural(rows.length, "row")} · ${duration(ms)}`),
      chart && toggle, button("Download Parquet", () => download("parquet")), button("Download CSV", () => download("csv"))),
    more && notice("warning", `The result is cut after ${count(rows.length)} rows. Sorting and the chart use only these; a download has all.`),
    shortened && notice("warning", "Values over 1,000 bytes are shortened here. A download has them whole."),
    chart, grid(result),
  ];
}

/** A statement in the URL is never run unasked, since a link can come from anyone. @param {View} view */
export async function sql(view) {
  const { tables } = await view.load("GET tables");
  const editor = h("textarea", {
    className: "editor", ariaLabel: "Statement", spellcheck: false, autocapitalize: "off", placeholder: "select …",
    value: view.param("statement") || draft || (tables.length ? firstRows(tables[0].name) : ""),
  });
  const status = h("span", { className: "row soft", role: "status" }), problem = h("div", { className: "stack", role: "alert" }), output = h("div", "stack");
  const cancel = Object.assign(button("Cancel", () => running.abort()), { hidden: true });
  let running = new AbortController();

  /** Ends the request before it. Aborting a request ends its statement. @param {string} label @param {(signal: AbortSignal) => Promise<void>} work */
  async function perform(label, work) {
    running.abort();
    const mine = (running = new AbortController());
    cancel.hidden = false;
    fill(problem);
    fill(status, h("progress", { ariaLabel: label }), label);
    await work(AbortSignal.any([view.signal, mine.signal])).catch((error) => mine.signal.aborted || fill(problem, failure(error)));
    if (mine !== running) return;
    cancel.hidden = true;
    fill(status, mine.signal.aborted && "Cancelled.");
  }

  const remember = () => {
    draft = editor.value;
    if (!view.signal.aborted) history.replaceState(null, "", view.with({ statement: draft }));
  };
  const run = () => perform("Running…", async (signal) => {
    const statement = editor.value.slice(editor.selectionStart, editor.selectionEnd).trim() || editor.value, began = performance.now();
    remember();
    fill(output);
    const result = await call("POST sql", {}, { statement }, signal);
    const download = (/** @type {string} */ format) => perform("Downloading…", async (signal) => save(await resultFile(statement, format, signal), `result.${format}`));
    fill(output, warningsOf(result), resultView(result, statement, Math.round(performance.now() - began), download));
  });
  editor.oninput = () => (draft = editor.value);
  editor.onkeydown = (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    run();
  };

  const names = select([["", "Insert a table's name"], ...tables.map(({ name }) => /** @type {[string, string]} */ ([name, name]))]);
  names.ariaLabel = "Insert a table's name";
  names.onchange = () => {
    editor.setRangeText(sqlName(names.value), editor.selectionStart, editor.selectionEnd, "end");
    names.value = "";
    editor.focus();
  };
  const columnsOf = async (/** @type {string} */ name) => ((await call("GET table", { name }, undefined, view.signal)).schemas.at(-1) ?? []).map((column) => column.name);
  return [
    heading("SQL", tables.length > 0 && names), h("div", {}, editor, completion(editor, tables.map(({ name }) => name), columnsOf)),
    h("div", "row", button("Run", run, "primary"), cancel, status, h("span", "grow"),
      h("span", "soft", "DuckDB's SQL. Tab completes a name. Ctrl+Enter runs the selection, or all.")),
    problem, output, !tables.length && view.session.describe_cluster && firstTable(view),
  ];
}
