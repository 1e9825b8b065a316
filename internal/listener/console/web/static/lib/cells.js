import { h } from "./dom.js";
import { visible } from "./format.js";
import { payload } from "./payload.js";
import { button, spaced } from "./widgets.js";

/** A list, map or struct on one line, which opens as indented JSON. @param {string} column @param {string} text */
function nestedCell(column, text) {
  const open = () => {
    const element = h("dialog", { ariaLabel: column });
    element.append(h("div", "stack", h("h2", {}, visible(column)), h("pre", {}, payload({ data: text, size: text.length })),
      h("div", "row", h("span", "grow"), button("Close", () => element.close()))));
    element.onclose = () => element.remove();
    document.body.appendChild(element).showModal();
  };
  return h("button", { type: "button", className: "plain nested", onclick: open }, spaced(text));
}

/** A value of a table or result, as a list takes it. @param {API.Column} column @param {string | null} text */
export function valueCell({ name, type }, text) {
  if (text === null) return h("i", "soft", "null");
  return /^(list|map|struct)</.test(type) ? nestedCell(name, text) : text;
}
