import { call } from "../lib/api.js";
import { completion } from "../lib/completion.js";
import { fill, h } from "../lib/dom.js";
import { heading, select } from "../lib/widgets.js";
import { runner } from "./sqlrunner.js";
import { firstTable } from "./welcome.js";

/** @import { View } from "../lib/view.js" */

/** The editor's text, which outlasts a visit to another page, and a reload unless storage is blocked or full. */
let draft = "";
try {
  draft = sessionStorage.getItem("statement") ?? "";
} catch {
  // It begins empty.
}

/** @param {string} text */
function saveDraft(text) {
  draft = text;
  try {
    sessionStorage.removeItem("statement");
    sessionStorage.setItem("statement", text);
  } catch {
    // It lasts until the next reload.
  }
}

/** @param {string} name */
const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

/** @param {string} name database.table */
function sqlName(name) {
  const dot = name.indexOf("."), database = name.slice(0, dot), table = quoted(name.slice(dot + 1));
  return database === "default" ? table : `${quoted(database)}.${table}`;
}

/** @param {string} name database.table */
export const firstRows = (name) => `select * from ${sqlName(name)} limit 100`;

/** As in SQL's own catalog, the old and staged copies of tables are left out. @param {API.Answers["GET tables"]} listed */
const offered = ({ tables }) => tables.filter((table) => !table.internal);

/** A statement in the URL is never run unasked, since a link can come from anyone. @param {View} view */
export async function sql(view) {
  const editor = h("textarea", { className: "editor", ariaLabel: "Statement", spellcheck: false, autocapitalize: "off", placeholder: "select …" });
  const columnsOf = async (/** @type {string} */ name) => ((await call("GET table", { name }, undefined, view.signal)).schemas.at(-1) ?? []).map((column) => column.name);
  const offers = completion(editor, columnsOf), names = select([]), welcome = firstTable(view);
  const showTables = (/** @type {API.Answers["GET tables"]} */ listed) => {
    const tables = offered(listed);
    const options = [h("option", { value: "" }, "Insert a table's name"), ...tables.map(({ name }) => h("option", {}, name))];
    if (names.textContent !== h("div", {}, options).textContent) fill(names, options); // which closes an open list
    names.hidden = tables.length === 0;
    welcome.hidden = tables.length > 0 || !view.session.describe_cluster;
    offers.setTables(tables.map(({ name }) => name));
  };
  const tables = offered(await view.watch("GET tables", showTables));
  editor.value = view.param("statement") || draft || (tables.length ? firstRows(tables[0].name) : "");

  let isInURL = view.params.has("statement");
  const remember = (/** @type {boolean} */ inURL) => {
    saveDraft(editor.value);
    if (inURL || isInURL) history.replaceState(null, "", view.with({ statement: inURL ? draft : null }));
    isInURL = inURL;
  };
  const statement = () => {
    remember(true);
    return editor.value.slice(editor.selectionStart, editor.selectionEnd).trim() || editor.value;
  };
  const { run, controls, outcome } = runner(view, statement, () => view.load("GET tables").then(showTables));
  editor.oninput = () => remember(false); // at a reload, the URL's older text would replace the draft
  editor.onkeydown = (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    if (!event.repeat) run.click();
  };
  names.ariaLabel = "Insert a table's name";
  names.onchange = () => {
    editor.setRangeText(sqlName(names.value), editor.selectionStart, editor.selectionEnd, "end");
    names.value = "";
    editor.focus();
    remember(false);
  };
  return [
    heading("SQL", names), h("div", {}, editor, offers.row),
    h("div", "row", run, ...controls, h("span", "grow"), h("span", "soft", "DuckDB's SQL. Tab completes a name. Ctrl+Enter runs the selection, or all.")),
    ...outcome, welcome,
  ];
}
