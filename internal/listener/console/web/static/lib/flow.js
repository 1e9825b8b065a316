import { svg } from "./chart.js";
import { visible } from "./format.js";

/** @typedef {{id: string, label: string, detail: string, href: string, tone?: string, isChosen?: boolean, sources: string[]}} Box */

const WIDTH = 210, HEIGHT = 44, ACROSS = 250, DOWN = 58, MAX_LETTERS = 24;

/** @param {string} tag @param {Record<string, string | number>} attributes @param {...(Node | string)} children */
function shape(tag, attributes, ...children) {
  const element = svg(tag, Object.fromEntries(Object.entries(attributes).map(([name, value]) => [name, String(value)])));
  element.append(...children);
  return element;
}

/** Leaves out the database first, which many names share. @param {string} label */
function shortened(label) {
  const name = label.length > MAX_LETTERS ? label.replace(/^[^.]*\./, "…") : label;
  return name.length > MAX_LETTERS ? `${name.slice(0, MAX_LETTERS - 1)}…` : name;
}

/** Draws each box to the right of its sources, with a line from each of them. @param {string} title @param {Box[]} boxes */
export function flow(title, boxes) {
  const byID = new Map(boxes.map((box) => [box.id, box]));
  /** @type {Map<string, {column: number, x: number, y: number}>} */
  const places = new Map();
  /** @type {number[]} */
  const heights = [];
  const seen = new Set();
  /** @param {Box | undefined} box */
  const place = (box) => {
    if (!box || seen.has(box.id)) return;
    seen.add(box.id);
    for (const id of box.sources) place(byID.get(id));
    const column = Math.max(-1, ...box.sources.map((id) => places.get(id)?.column ?? -1)) + 1;
    const row = heights[column] ?? 0;
    heights[column] = row + 1;
    places.set(box.id, { column, x: column * ACROSS + 1, y: row * DOWN + 1 });
  };
  boxes.forEach(place);
  const size = { width: (heights.length - 1) * ACROSS + WIDTH + 2, height: Math.max(...heights) * DOWN };
  const picture = shape("svg", { class: "flow", role: "group", "aria-label": title, ...size });
  for (const box of boxes) {
    const to = places.get(box.id);
    if (!to) continue;
    for (const from of box.sources.map((id) => places.get(id))) {
      if (!from) continue;
      const start = from.y + HEIGHT / 2, end = to.y + HEIGHT / 2, bend = to.x - (ACROSS - WIDTH) / 2;
      picture.prepend(shape("path", { d: `M${from.x + WIDTH} ${start} C${bend} ${start} ${bend} ${end} ${to.x} ${end} m-6 -4 l6 4 l-6 4` }));
    }
    const label = visible(box.label);
    picture.append(shape("a", { href: box.href, class: box.tone ?? "", "aria-current": String(box.isChosen ?? false) }, shape("title", {}, label),
      shape("rect", { x: to.x, y: to.y, width: WIDTH, height: HEIGHT, rx: 6 }),
      shape("text", { x: to.x + 10, y: to.y + 18 }, shortened(label)), shape("text", { class: "detail", x: to.x + 10, y: to.y + 35 }, box.detail)));
  }
  return picture;
}
