import { controls, fill, h } from "./dom.js";
import { count, visible } from "./format.js";
import { button, spaced } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/**
 * A column with a value can be sorted and filtered.
 * @template T
 * @typedef {{title: string, note?: string, value?: (row: T) => string | number, cell?: (row: T) => Child | Child[], className?: string}} Column
 */

/**
 * @template T
 * @param {string} title
 * @param {(row: T) => number | undefined} value
 * @param {(n: number) => string} [format]
 * @returns {Column<T>}
 */
export const numeric = (title, value, format = count) =>
  ({ title, value: (row) => value(row) ?? -1, cell: (row) => format(value(row) ?? -1), className: "number" });

const collator = new Intl.Collator("en", { numeric: true });

/**
 * A table that sorts, filters, and draws only its first rows until asked for more.
 * @template T
 */
export class List {
  /** @type {T[]} */
  rows = [];
  #text = "";
  #sorted = -1;
  #direction = 1;
  #head = h("thead");
  #body = h("tbody");
  #table = h("table", {}, this.#head, this.#body);
  /** The markup with which each row was drawn. @type {WeakMap<Element, string>} */
  #drawn = new WeakMap();
  #footer = h("div", "row soft");
  element = h("div", "stack", h("div", "scroll", this.#table), this.#footer);

  /** @param {string} label @param {string} empty @param {Column<T>[]} columns @param {number} [limit] */
  constructor(label, empty, columns, limit = 100) {
    this.#table.ariaLabel = label;
    this.empty = empty;
    this.columns = columns;
    this.limit = limit;
  }

  /** @param {T[]} rows */
  show(rows) {
    this.rows = rows;
    this.#draw();
    return this.element;
  }

  /** @param {string} text */
  filter = (text) => {
    this.#text = text.trim().toLowerCase();
    this.#draw();
  };

  /** @param {T} row */
  #matches = (row) => !this.#text || this.columns.some((c) => c.className !== "number" && String(c.value?.(row) ?? "").toLowerCase().includes(this.#text));

  /** The rows that pass the filter, also those that are not drawn yet. */
  get matching() {
    return this.rows.filter(this.#matches);
  }

  /** @param {Column<T>} column @param {number} i */
  #header = ({ title, note, value, className = "" }, i) => {
    const sort = () => {
      const first = className === "number" ? -1 : 1;
      [this.#direction, this.#sorted] = [i === this.#sorted ? -this.#direction : first, i];
      this.#draw();
    };
    const order = this.#direction > 0 ? "ascending" : "descending";
    return h("th", { scope: "col", className, ariaSort: i === this.#sorted ? order : null },
      value ? button(visible(title), sort, "plain") : visible(title), note && h("small", {}, note));
  };

  /**
   * Leaves the rows that have not changed in place, so that the focus, a click under way and open details stay with them.
   * @param {Element} section @param {Element[]} rows
   */
  #update(section, rows) {
    const focused = controls(section).find((c) => c === document.activeElement);
    const old = Map.groupBy(section.children, (row) => this.#drawn.get(row));
    const wanted = rows.map((row) => {
      const markup = row.outerHTML;
      this.#drawn.set(row, markup);
      return old.get(markup)?.shift() ?? row;
    });
    for (const stale of [...old.values()].flat()) stale.remove();
    let next = section.firstElementChild;
    for (const row of wanted) {
      if (row === next) next = row.nextElementSibling;
      else section.insertBefore(row, next);
    }
    if (focused && focused !== document.activeElement) controls(section).find((c) => c.outerHTML === focused.outerHTML)?.focus({ preventScroll: true });
  }

  #draw() {
    const rows = this.matching;
    const key = this.columns[this.#sorted]?.value;
    if (key) rows.sort((a, b) => this.#direction * (Number(key(a)) - Number(key(b)) || collator.compare(String(key(a)), String(key(b)))));
    const body = rows.slice(0, this.limit).map((row) => h("tr", {}, this.columns.map(({ cell, value, className = "" }) => {
      const content = cell ? cell(row) : value?.(row);
      return typeof content === "string" ? h("td", { className, title: content.length > 40 ? content : "" }, spaced(content)) : h("td", className, content);
    })));
    const none = h("tr", {}, h("td", { className: "empty", colSpan: this.columns.length }, this.rows.length ? "Nothing matches the filter." : this.empty));
    this.#update(this.#head, [h("tr", {}, this.columns.map(this.#header))]);
    this.#update(this.#body, body.length ? body : [none]);
    const more = button("Show more", () => {
      this.limit *= 4;
      this.#draw();
    });
    fill(this.#footer, rows.length > this.limit && [more, `${count(this.limit)} of ${count(rows.length)}`]);
  }
}
