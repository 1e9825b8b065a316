import { fill, h } from "./dom.js";
import { message, visible } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @typedef {"good" | "warning" | "error" | "soft" | "accent"} Tone */

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h("span", `badge ${tone}`, text);

/** @param {Tone} tone @param {string} text */
export const notice = (tone, text) => h("p", `notice ${tone}`, visible(text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase())));

/** @param {string} text @param {...Child} actions */
export const heading = (text, ...actions) => h("div", "row", h("h1", "grow", visible(text)), actions);

/** Labelled values; those that are false or absent are left out. @param {Record<string, Child>} values */
export const facts = (values) =>
  h("dl", "facts", Object.entries(values).map(([name, value]) => value !== false && value != null && h("div", {}, h("dt", {}, name), h("dd", {}, value))));

/** @param {string} label @param {() => unknown} onclick @param {string} [className] */
export const button = (label, onclick, className = "") => h("button", { type: "button", onclick, className }, label);

/** @param {string} label @param {HTMLElement} control @param {string} [className] */
export const field = (label, control, className = "") => h("label", className, h("span", {}, label), control);

/** @param {string} label @param {HTMLInputElement} input */
export const check = (label, input) => h("label", "check", Object.assign(input, { type: "checkbox" }), label);

/** @param {[string | number, string][]} options values and labels @param {string} [chosen] */
export const select = (options, chosen) =>
  h("select", {}, options.map(([value, label]) => h("option", { value: String(value), defaultSelected: String(value) === chosen }, label)));

/** @param {number} partitions @param {string} any @param {string} [chosen] */
export const partitionSelect = (partitions, any, chosen) =>
  select([["", any], ...Array.from({ length: partitions }, (_, i) => /** @type {[number, string]} */ ([i, String(i)]))], chosen);

/** An empty field is left out of a request. @param {{value: string}} input */
export const optionalNumber = (input) => (input.value === "" ? undefined : Number(input.value));

/** The items of a list with commas. @param {{value: string}} input */
export const items = (input) => input.value.split(",").map((item) => item.trim()).filter(Boolean);

/** @param {string} className @param {() => unknown} submit @param {...(Child | Child[])} children */
export function form(className, submit, ...children) {
  const element = h("form", className, ...children);
  element.onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  return element;
}

export const toasts = h("div", { className: "toast stack", role: "status" });

/** @param {string} text */
export function toast(text) {
  const element = toasts.appendChild(notice("good", text));
  setTimeout(() => element.remove(), 5000);
}

/** Code with a button that copies it, or selects it where the browser has no clipboard for plain HTTP. @param {string} code */
export function snippet(code) {
  const pre = h("pre", {}, code);
  return h("div", "snippet", pre, button("Copy", async () => {
    try {
      await navigator.clipboard.writeText(code);
      toast("Copied");
    } catch {
      getSelection()?.selectAllChildren(pre);
    }
  }));
}

/**
 * Opens a modal form, which stays open and shows the error if submit fails.
 * @param {{title: string, action: string, confirm?: string, submit: () => Promise<unknown>}} options confirm is a name to type
 * @param {...Child} content
 */
export function dialog({ title, action, confirm, submit }, ...content) {
  const ok = h("button", { className: confirm ? "danger" : "primary", disabled: Boolean(confirm) }, action);
  const typed = h("input", { autocomplete: "off", spellcheck: false });
  typed.oninput = () => (ok.disabled = typed.value !== visible(confirm ?? ""));
  const problem = h("div", { role: "alert" });
  const element = h("dialog", { ariaLabel: title });
  const run = async () => {
    ok.disabled = true;
    await submit().then(() => element.close(), (error) => fill(problem, notice("error", message(error))));
    ok.disabled = false;
  };
  element.append(form("stack", run, h("h2", {}, visible(title)), content, confirm && field(`Type ${visible(confirm)} to confirm`, typed), problem,
    h("div", "row", h("span", "grow"), button("Cancel", () => element.close()), ok)));
  element.onclose = () => element.remove();
  document.body.appendChild(element).showModal();
}

/** The banners for the server's warnings about a result. @param {{warnings?: string[]}} result */
export const warningsOf = ({ warnings = [] }) => warnings.map((text) => notice("warning", text));
