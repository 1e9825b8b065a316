// Elements are built from nodes and text, never from markup, so users' data cannot become code.

/** @typedef {Node | string | number | false | null | undefined} Child */

/** @param {(Child | Child[])[]} children */
const nodes = (children) => children.flat().filter((c) => c !== false && c != null).map((c) => (c instanceof Node ? c : String(c)));

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {string | Partial<HTMLElementTagNameMap[K]>} properties a class name, or properties
 * @param {...(Child | Child[])} children
 */
export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  element.append(...nodes(children));
  Object.assign(element, typeof properties === "string" ? { className: properties } : properties);
  return element;
}

/** The controls within an element, in order. @param {Element} element */
export const controls = (element) => /** @type {HTMLElement[]} */ ([...element.querySelectorAll("a, button, input, select, summary")]);

/**
 * Replaces an element's content and keeps the keyboard's place in it.
 * @param {Element} element
 * @param {...(Child | Child[])} children
 */
export function fill(element, ...children) {
  const focused = controls(element).findIndex((c) => c === document.activeElement);
  element.replaceChildren(...nodes(children));
  if (focused >= 0) controls(element)[focused]?.focus({ preventScroll: true });
}
