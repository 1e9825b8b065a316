import { valueCell } from "../lib/cells.js";
import { h } from "../lib/dom.js";
import { count, duration, plural, visible } from "../lib/format.js";
import { List } from "../lib/list.js";
import { resultChart } from "../lib/resultchart.js";
import { isNumber, ranks } from "../lib/values.js";
import { actionButton, button, notice } from "../lib/widgets.js";

/** Text of several lines, such as a query plan, keeps its layout. @param {API.Column} column @param {string | null} text */
const cell = (column, text) => (text?.includes("\n") ? h("code", "lines", visible(text)) : valueCell(column, text));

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

/** @type {Record<string, string | undefined>} */
const outcomes = { INSERT: "Inserted", UPDATE: "Updated", DELETE: "Deleted", MERGE: "Merged", "CREATE TABLE AS": "Stored" };

/** What a write has done. @param {API.Result} result */
export function writeSummary({ command = "The statement", rows }) {
  const verb = outcomes[command];
  return verb ? `${verb} ${plural(Number(rows[0][0]), "row")}` : `${command} succeeded`;
}

/** @param {API.Result} result @param {string} statement @param {number} ms @param {(format: string) => Promise<unknown>} [download] */
export function resultView(result, statement, ms, download) {
  if (result.command) return h("p", "soft", `${writeSummary(result)} · ${duration(ms)}`);
  const { columns, rows, more, shortened } = result, chart = resultChart(result, statement);
  const showChart = (/** @type {boolean} */ shown) => {
    if (chart) chart.hidden = !shown;
    toggle.ariaPressed = String(shown);
  };
  const toggle = button("Chart", () => showChart(toggle.ariaPressed !== "true"));
  showChart(rows.length > 1 && columns.length <= 3 && columns.slice(1).some(({ type }) => isNumber(type))); // looks like a summary
  const rest = download ? " A download has everything." : "";
  return [
    h("div", "row", h("span", "soft grow", `${more ? "First " : ""}${plural(rows.length, "row")} · ${duration(ms)}`),
      chart && toggle, download && ["Parquet", "CSV"].map((format) => actionButton(`Download ${format}`, () => download(format.toLowerCase())))),
    more && notice("warning", `The result is cut after ${count(rows.length)} rows. Sorting and the chart use only these.${rest}`),
    shortened && notice("warning", `Values over 1,000 bytes are shortened here.${rest}`),
    chart, grid(result),
  ];
}
