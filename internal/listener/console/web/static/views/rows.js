import { apiURL, call, hasStatus } from "../lib/api.js";
import { valueCell } from "../lib/cells.js";
import { fill, h } from "../lib/dom.js";
import { count, message } from "../lib/format.js";
import { List } from "../lib/list.js";
import { isNumber } from "../lib/values.js";
import { go } from "../lib/view.js";
import { badge, button, check, downloadLink, field, form, notice, select } from "../lib/widgets.js";

/** @import { View } from "../lib/view.js" */

const pageRows = 50;

/** @type {Record<string, import("../lib/widgets.js").Tone>} */
const changeTones = { "+I": "good", "-U": "soft", "+U": "accent", "-D": "error" };

/** @param {View} view @param {API.Column[]} columns */
function columnChoice(view, columns) {
  const chosen = view.params.getAll("column");
  const boxes = columns.map((c) => h("input", { checked: !chosen.length || chosen.includes(c.name) }));
  const apply = () => go(view.with({ column: boxes.every((box) => box.checked) ? null : columns.filter((_, i) => boxes[i].checked).map((c) => c.name) }));
  const toggle = () => {
    const checked = !boxes.every((box) => box.checked);
    for (const box of boxes) box.checked = checked;
  };
  return h("details", {}, h("summary", {}, chosen.length ? `Columns (${chosen.length} of ${columns.length})` : "Columns"),
    form("card", apply, columns.map((c, i) => check(c.name, boxes[i])), h("div", "row", h("button", "primary", "Apply"), button("All or none", toggle))));
}

/** Fields left empty at the end make a lookup by prefix. @param {View} view @param {string[]} key */
function lookupForm(view, key) {
  const inputs = key.map((_, i) => h("input", { type: "search", value: view.params.getAll("key")[i] ?? "" }));
  const submit = () => go(view.with({ from: null, filter: null, key: inputs.slice(0, inputs.findLastIndex((input) => input.value) + 1).map((input) => input.value) }));
  return form("row fields", submit, key.map((name, i) => field(name, inputs[i])), h("button", {}, "Look up"));
}

/** A filter covers all buckets, and the downloads too. @param {View} view */
function filterForm(view) {
  const filter = h("input", { type: "search", spellcheck: false, placeholder: "price > 10 and city in ('Oslo', 'Rome')", value: view.param("filter") });
  return form("row fields", () => go(view.with({ from: null, key: null, filter: filter.value.trim() || null })), field("Where", filter, "grow"), h("button", {}, "Filter"));
}

/** @param {View} view @param {API.Bucket[]} buckets */
function offsetForm(view, buckets) {
  const bucket = select(buckets.map((b, i) => [i, b.partition ? `${b.partition} · ${b.bucket}` : `${b.bucket}`]), view.param("bucket"));
  const from = h("input", { type: "number", min: "0", placeholder: "newest", value: view.param("from") });
  bucket.onchange = () => go(view.with({ bucket: bucket.value, from: null }));
  return form("row fields", () => go(view.with({ from: from.value })),
    buckets.length > 1 && field("Bucket", bucket), field("First offset", from), h("button", {}, "Go"));
}

/** @param {View} view @param {API.Rows} page @param {boolean} isLog @param {boolean} changes @param {number} buckets */
function grid(view, { columns, rows, from, start, end, more }, isLog, changes, buckets) {
  /** @type {import("../lib/list.js").Column<number>[]} */
  const cells = columns.map(({ name, type }, c) => ({
    title: name, note: type.split("<")[0], className: isNumber(type) ? "number" : "", cell: (i) => valueCell(columns[c], rows[i][c]),
  }));
  if (changes) {
    cells.pop();
    cells.unshift({ title: "Change", cell: (i) => badge(changeTones[String(rows[i].at(-1))], String(rows[i].at(-1))) });
  }
  if (isLog) cells.unshift({ title: "Offset", cell: (i) => h("span", "soft", from + i) });
  const empty = isLog && buckets > 1 && start === end ? "This bucket has no rows. Choose another above." : "There are no rows here.";
  const list = new List("Rows", view.params.has("key") ? "No row has this key." : view.param("filter") ? "No row matches the filter." : empty, cells);
  /** @param {string} label @param {number} to @param {boolean} enabled */
  const step = (label, to, enabled) => Object.assign(button(label, () => go(view.with({ from: to }))), { disabled: !enabled });
  const range = `Rows ${count(from - start + 1)} to ${count(from - start + rows.length)}${isLog ? ` of ${count(end - start)} in this bucket` : ""}`;
  return [
    h("div", "row", h("span", "soft grow", rows.length > 0 && range),
      step("First", start, from > start), step("Previous", Math.max(start, from - pageRows), from > start), step("Next", from + pageRows, more)),
    h("div", rows.length ? "compact" : "", list.show([...rows.keys()])),
  ];
}

/** The rows or the changelog of a table. @param {View} view @param {API.Table} t */
export async function rowsTab(view, t) {
  if (!t.may.read) return [notice("soft", "You may not read the rows of this table.")];
  const changes = view.param("tab") === "changelog", key = changes ? undefined : t.options.primary_key;
  const filter = view.param("filter") || null;
  const selection = { name: t.name, column: view.params.getAll("column"), key: view.params.getAll("key"), changes: changes ? "true" : null, filter };
  const download = (/** @type {string} */ format) => {
    const query = { ...selection, format: format.toLowerCase() };
    return downloadLink(`Download ${format}`, apiURL("table/download", query), () => call("GET table/download", { ...query, check: "true" }), "button");
  };
  const content = h("div", "stack");
  let shown = "", tookMs = 0;
  const refresh = async () => {
    const began = performance.now();
    const page = await view.load("GET table/rows", { ...selection, bucket: view.param("bucket"), from: view.param("from") })
      .finally(() => (tookMs = performance.now() - began));
    if (JSON.stringify(page) !== shown) fill(content, grid(view, page, !key && !filter, changes, t.buckets.length));
    shown = JSON.stringify(page);
  };
  const error = await refresh().catch((error) => error);
  if (error) fill(content, notice("error", message(error)));
  // A filter may have to read the whole table, so a slow page is asked for less often.
  if (!hasStatus(error, 400)) view.every(() => Math.max(3000, 10 * tookMs), refresh);
  return [
    h("div", "row fields", key ? lookupForm(view, key) : !filter && offsetForm(view, t.buckets), h("span", "grow"),
      columnChoice(view, t.schemas.at(-1) ?? []), download("Parquet"), download("CSV")),
    filterForm(view),
    content,
  ];
}
