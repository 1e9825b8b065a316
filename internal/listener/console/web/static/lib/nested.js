import { h } from "./dom.js";
import { visible } from "./format.js";
import { payload } from "./payload.js";
import { button } from "./widgets.js";

/** @param {string} type */
export const isNested = (type) => /^(list|map|struct)</.test(type);

/** A list, map or struct on one line, which opens as indented JSON. @param {string} column @param {string} text */
export function nestedCell(column, text) {
  const open = () => {
    const element = h("dialog", { ariaLabel: column });
    element.append(h("div", "stack", h("h2", {}, visible(column)), h("pre", {}, payload({ data: text, size: text.length })),
      h("div", "row", h("span", "grow"), button("Close", () => element.close()))));
    element.onclose = () => element.remove();
    document.body.appendChild(element).showModal();
  };
  return button(visible(text), open, "plain nested");
}
