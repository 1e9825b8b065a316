import { fill, h } from "./dom.js";
import { compact, time } from "./format.js";

/** @typedef {{name: string, points: [time: number, value: number | null][]}} Series */

const tones = ["accent", "warning"];

/** @param {string} tag @param {Record<string, string>} attributes */
export function svg(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/** The top of an axis, whose half is a round number too. @param {number} most @param {number} base of the unit prefixes */
export function ceiling(most, base) {
  const unit = base ** Math.floor(Math.log(most) / Math.log(base));
  return unit * ([2, 4, 6, 10, 20, 40, 60, 100, 200, 400, 600].find((step) => step * unit >= most) ?? base);
}

/**
 * Lines over the last hour, or over as much of it as there is. The legend shows the newest values, or those under the pointer.
 * @param {string} title
 * @param {number} now the server's time
 * @param {Series[]} series
 * @param {(value: number) => string} format
 * @param {number} [base]
 */
export function chart(title, now, series, format, base = 1000) {
  const all = series.flatMap((s) => s.points);
  const span = Math.min(36e5, Math.max(3e4, ...all.map(([at]) => now - at)));
  const top = ceiling(Math.max(...all.map(([, value]) => value ?? 0)) || 1, base);
  const x = (/** @type {number} */ at) => Math.max(0, 100 - (100 * (now - at)) / span).toFixed(2);
  const cursor = svg("path", { class: "rule" });
  const plot = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title} over time` });
  plot.append(svg("path", { class: "rule", d: "M0 0H100M0 50H100M0 100H100" }), cursor);
  series.forEach(({ points }, i) => {
    let line = "", area = "";
    points.forEach(([at, value], n) => {
      if (value === null) return;
      const point = `${x(at)} ${(100 - (100 * value) / top).toFixed(2)}`, first = points[n - 1]?.[1] == null, last = points[n + 1]?.[1] == null;
      line += `${first ? `M${point}` : ""}L${point}`;
      area += `${first ? `M${x(at)} 100` : ""}L${point}${last ? "V100Z" : ""}`;
    });
    plot.append(svg("path", { class: `area ${tones[i]}`, d: i ? "" : area }), svg("path", { class: tones[i], d: line }));
  });

  const clock = (/** @type {number} */ at) => time(at).slice(11, span < 6e5 ? 19 : 16);
  const legend = h("div", "row");
  const point = (/** @type {number} */ at) => {
    cursor.setAttribute("d", at < now ? `M${x(at)} 0V100` : "");
    fill(legend, series.map(({ name, points }, i) => {
      const value = points.findLast(([t]) => t <= at)?.[1];
      return h("span", tones[i], `● ${name} `, h("b", {}, value == null ? "–" : format(value)));
    }), at < now && h("span", "soft", clock(at)));
  };
  plot.onpointermove = (event) => point(now - span * (1 - event.offsetX / plot.clientWidth));
  plot.onpointerleave = () => point(now);
  point(now);
  return h("figure", "card", h("figcaption", {}, h("h2", {}, title), legend), h("div", "plot",
    h("div", "axis y", [format(top), format(top / 2), "0"].map((label) => h("span", {}, label))), plot,
    h("div", "axis x", [now - span, now - span / 2, now].map((at) => h("span", {}, clock(at))))));
}

/** @param {string} title @param {number} now @param {API.Lag[]} lags */
export const lagChart = (title, now, lags) => chart(title, now, [{ name: "records", points: lags.map((p) => [p.time, p.lag]) }], compact);
