import { ceiling, svg } from "./chart.js";
import { fill, h } from "./dom.js";
import { compact, count, plural, visible } from "./format.js";
import { isInstant, isNumber, position } from "./values.js";
import { check, field, notice, select } from "./widgets.js";

/** @typedef {{y: number, text: string}} Value */
/** A place on the horizontal axis, with a value for some of the series. `x` runs from 0 to 100. @typedef {{x: number, label: string, values: (Value | undefined)[]}} Mark */

const maxBars = 60, maxSeries = 8, labelHeight = 14, letterWidth = 9;

/**
 * Each column of values is a series, or one for each value of the column `split`. Rows of different series share a mark.
 * @param {API.Result} result @param {number} xColumn @param {number[]} yColumns @param {number} split a column, or -1
 */
function seriesOf({ columns, rows }, xColumn, yColumns, split) {
  const allGroups = [...new Set(rows.map((row) => row[split]))], groups = allGroups.slice(0, Math.floor(maxSeries / yColumns.length));
  const names = groups.flatMap((group) => yColumns.map((c) =>
    visible([...(split < 0 ? [] : [group ?? "null"]), ...(split < 0 || yColumns.length > 1 ? [columns[c].name] : [])].join(" "))));
  /** @type {Mark[]} */
  const marks = [];
  /** @type {Map<string | null, Mark>} */
  const latest = new Map();
  for (const row of rows) {
    const first = groups.indexOf(row[split]) * yColumns.length;
    if (first < 0) continue;
    let mark = latest.get(row[xColumn]);
    if (!mark || mark.values[first]) { // values are never added up
      mark = { x: position(columns[xColumn].type, row[xColumn]), label: visible(row[xColumn] ?? "null"), values: [] };
      latest.set(row[xColumn], mark);
      marks.push(mark);
    }
    for (const [i, c] of yColumns.entries()) mark.values[first + i] = { y: position(columns[c].type, row[c]), text: row[c] ?? "null" };
  }
  return { names, marks, groups: groups.length, allGroups: allGroups.length };
}

/** Bars keep the order of the rows. @param {Mark[]} all */
function asBars(all) {
  const shown = all.slice(0, maxBars);
  return shown.map((mark, i) => ({ ...mark, x: (100 * (i + 0.5)) / shown.length }));
}

/** @param {Mark[]} all */
function alongAxis(all) {
  const shown = all.filter((mark) => Number.isFinite(mark.x) && mark.values.some((value) => Number.isFinite(value?.y))).sort((a, b) => a.x - b.x);
  const first = shown[0]?.x, span = shown[shown.length - 1]?.x - first;
  return shown.map((mark) => ({ ...mark, x: span ? (100 * (mark.x - first)) / span : 50 }));
}

/** The three labelled values of an axis, which has zero. @param {number[]} values */
function ticks(values) {
  const below = -values.reduce((a, b) => Math.min(a, b), 0), above = values.reduce((a, b) => Math.max(a, b), 0);
  const top = ceiling(Math.max(above, below / 8) || 1, 1000), bottom = -ceiling(Math.max(below, above / 8) || 1, 1000); // the labels need room
  if (!below) return [top, top / 2, 0];
  return above ? [top, 0, bottom] : [0, bottom / 2, bottom];
}

/** @param {number} share of the free height */
function spacer(share) {
  const element = h("span");
  element.style.flexGrow = String(100 * share);
  return element;
}

/** @param {string} title @param {string} kind @param {string[]} names @param {Mark[]} marks @param {HTMLElement} reading shows the values under the pointer */
function plot(title, kind, names, marks, reading) {
  const series = names.map((_, s) => marks.map(({ x, values }) => ({ x, y: values[s]?.y ?? NaN })).filter((point) => Number.isFinite(point.y)));
  const [top, middle, bottom] = ticks(series.flat().map((point) => point.y));
  const y = (/** @type {number} */ value) => ((100 * (top - value)) / (top - bottom)).toFixed(2);
  const width = Math.min(72 / marks.length / names.length, 12);
  const shapes = series.map((points, s) => svg("path", {
    class: `series${s} ${kind}`,
    d: points.map((point, i) => {
      if (kind === "bars") return `M${point.x + (s - names.length / 2) * width} ${y(0)}V${y(point.y)}h${width}V${y(0)}Z`;
      return `${kind === "points" || i === 0 ? `M${point.x} ${y(point.y)}` : ""}L${point.x} ${y(point.y)}`;
    }).join(""),
  }));
  const cursor = svg("path", { class: "cursor" });
  const picture = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": title });
  picture.append(svg("path", { class: "rule", d: `M0 0H100M0 ${y(middle)}H100M0 100H100` }), ...shapes, cursor);
  picture.onpointermove = (event) => {
    const at = (100 * (event.clientX - picture.getBoundingClientRect().left)) / picture.clientWidth;
    const nearest = marks.reduce((best, mark) => (Math.abs(mark.x - at) < Math.abs(best.x - at) ? mark : best));
    cursor.setAttribute("d", `M${nearest.x} 0V100`);
    fill(reading, h("span", "soft", `${nearest.label} `), nearest.values.flatMap((value, s) => h("b", `series${s}`, value?.text)));
  };
  picture.onpointerleave = () => {
    cursor.setAttribute("d", "");
    fill(reading);
  };
  const labelled = kind === "bars" ? marks : [marks[0], marks[marks.length - 1]];
  const tick = (/** @type {number} */ value) => h("span", {}, compact(value)), upper = (top - middle) / (top - bottom);
  const labels = h("div", kind === "bars" ? "axis x labels" : "axis x", labelled.map(({ label }) => h("span", { title: label }, label)));
  const element = h("div", "plot tall", h("div", "axis y", tick(top), spacer(upper), tick(middle), spacer(1 - upper), tick(bottom)), picture, labels);
  if (kind === "bars" && marks.some(({ label }) => letterWidth * (label.length + 1) * marks.length > Math.min(innerWidth, 1440))) {
    labels.classList.add("upright");
    element.style.minWidth = `${labelHeight * (marks.length + 4)}px`;
  }
  return h("div", "plot-frame", element);
}

/** Reports whether a result has as many rows as a limit in its statement allows. @param {string} statement @param {number} rows */
function fillsLimit(statement, rows) {
  const limits = statement.matchAll(/\b(?:limit|fetch\s+(?:first|next))\s+(\d[\d_]*)/gi);
  return [...limits].some(([, digits]) => Number(digits.replaceAll("_", "")) === rows);
}

/** A chart of numeric columns by another column, or nothing if the result has no such pair. @param {API.Result} result @param {string} statement */
export function resultChart(result, statement) {
  const { columns, rows } = result, all = [...columns.keys()];
  const numbers = all.filter((c) => isNumber(columns[c].type)), others = all.filter((c) => !numbers.includes(c));
  if (columns.length < 2 || !numbers.length || !rows.length) return undefined;
  const firstX = others.find((c) => isInstant(columns[c].type)) ?? others[0] ?? 0, firstY = numbers.find((c) => c !== firstX) ?? numbers[0];
  const isDistinct = (/** @type {number[]} */ among) => new Set(rows.map((row) => JSON.stringify(among.map((c) => row[c])))).size === rows.length;
  const firstSplit = isDistinct([firstX]) ? undefined : others.find((c) => c !== firstX && isDistinct([firstX, c]));
  /** @type {[number, string][]} */
  const named = all.map((c) => [c, visible(columns[c].name)]);
  const xChoice = select(named, String(firstX)), splitChoice = select([[-1, "Nothing"], ...named], String(firstSplit ?? -1));
  const yChoices = numbers.map((c) => h("input", { checked: c === firstY, onchange: () => draw() }));
  const kind = select([["bars", "Bars"], ["line", "Line"], ["points", "Points"]]);
  const reading = h("span", "reading"), area = h("div", "stack");
  const limit = result.more ? "The console's limit" : fillsLimit(statement, rows.length) && "The statement's LIMIT";
  const cut = limit && `${limit} ends the chart after ${plural(rows.length, "row")}, so it may lack others.`;

  const draw = () => {
    const x = Number(xChoice.value), split = Number(splitChoice.value), ys = numbers.filter((_, i) => yChoices[i].checked), isBars = kind.value === "bars";
    for (const choice of yChoices) choice.disabled = !choice.checked && ys.length === maxSeries;
    if (!ys.length) return fill(area, h("p", "soft", "Choose a column of values."));
    const { names, marks, groups, allGroups } = seriesOf(result, x, ys, split), shown = isBars ? asBars(marks) : alongAxis(marks);
    const omission = isBars ? `The chart has the first ${maxBars} of ${count(marks.length)} values of ${named[x][1]}.`
      : `The chart leaves out rows without finite values: ${count(marks.length - shown.length)}.`;
    fill(area, names.length > 1 && h("div", "row legend", names.map((name, s) => h("span", `series${s}`, `● ${name}`))),
      shown.length > 0 && plot(`${ys.map((c) => columns[c].name).join(", ")} by ${columns[x].name}`, kind.value, names, shown, reading),
      shown.length < marks.length && h("p", "soft", omission),
      groups < allGroups && h("p", "soft", `The chart has the first ${groups} of ${count(allGroups)} values of ${named[split][1]}.`));
  };
  const chooseKind = () => {
    const x = Number(xChoice.value), { type } = columns[x];
    const continuous = isInstant(type) || isNumber(type), distinct = isDistinct([x, Number(splitChoice.value)]);
    for (const option of kind.options) option.disabled = !continuous && option.value !== "bars";
    if (!continuous || (isNumber(type) && distinct && rows.length <= maxBars)) kind.value = "bars";
    else kind.value = distinct ? "line" : "points";
    draw();
  };
  xChoice.onchange = chooseKind;
  splitChoice.onchange = chooseKind;
  kind.onchange = draw;
  chooseKind();
  return h("figure", "card", h("div", "row fields", field("By", xChoice), field("Split by", splitChoice), field("As", kind),
    numbers.map((c, i) => check(named[c][1], yChoices[i])), reading), area, cut && notice("warning", cut));
}
