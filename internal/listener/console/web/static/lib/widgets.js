import { withButtons } from "./commands.js";
import { fill, h } from "./dom.js";
import { message, visible } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @typedef {"good" | "warning" | "error" | "soft" | "accent"} Tone */

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h("span", `badge ${tone}`, text);

/** @param {Tone} tone @param {string} text */
export const notice = (tone, text) => h("p", `notice ${tone}`, withButtons(text));

/** Text for one line, with a mark on all white space but single spaces within it. @param {string} text @param {boolean} [isPart] of a longer text */
export function spaced(text, isPart = false) {
  const parts = visible(text).split(isPart ? /(\s{2,}|[^\S ])/ : /(^\s+|\s{2,}|\s$|[^\S ])/);
  return parts.map((part, i) => (i % 2 ? h("span", part.includes("\n") ? "space break" : "space", part) : part));
}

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

/** Reports a success for a few seconds. @param {string} text */
export function toast(text) {
  const element = toasts.appendChild(notice("good", text));
  setTimeout(() => element.remove(), 5000);
}

/** Reports something on every page, until the user dismisses it. @param {Tone} tone @param {string} text @param {Child} [detail] */
export function alarm(tone, text, detail) {
  const element = h("div", { className: `notice row ${tone}`, role: "alert" }, h("div", "grow", withButtons(text), detail));
  element.append(button("Dismiss", () => element.remove()));
  toasts.append(element);
}

/** The action may have ended by the second click of a double click. @param {MouseEvent} event */
const isRepeated = (event) => event.detail > 1;

/**
 * A button that runs its action once for a click or double click, is disabled meanwhile, and reports a failure.
 * @param {string} label @param {(event: MouseEvent) => Promise<unknown>} action @param {string} [className]
 */
export function actionButton(label, action, className = "") {
  const element = h("button", { type: "button", className }, label);
  element.onclick = async (event) => {
    if (isRepeated(event) || element.ariaDisabled) return;
    element.ariaDisabled = "true"; // unlike disabled, this keeps the focus
    await action(event).catch((error) => alarm("error", `${label} failed: ${message(error)}`));
    element.ariaDisabled = null;
  };
  return element;
}

/**
 * A link to a file. A browser would save the server's refusal as that file, so check is awaited first.
 * @param {string} label @param {string} href @param {() => Promise<unknown>} check @param {string} [className]
 */
export function downloadLink(label, href, check, className = "") {
  const onclick = (/** @type {MouseEvent} */ event) => {
    event.preventDefault();
    if (isRepeated(event)) return;
    check().then(() => h("a", { href, download: "" }).click(), (error) => alarm("error", `${label} failed: ${message(error)}`));
  };
  return h("a", { className, href, download: "", onclick }, label);
}

/**
 * A dialog's button that checks its inputs, and the element with the result. That is only shown until an input changes.
 * @param {string} label @param {(signal: AbortSignal) => Promise<Child[]>} run
 */
export function checkButton(label, run) {
  const result = h("div", { className: "stack", role: "status" });
  let checking = new AbortController();
  const forget = () => {
    checking.abort();
    fill(result);
  };
  const start = async () => {
    forget();
    const { signal } = (checking = new AbortController());
    for (const event of ["input", "close"]) result.closest("dialog")?.addEventListener(event, forget);
    fill(result, h("progress", { ariaLabel: "Checking" }));
    const content = await run(signal).catch((error) => notice("error", message(error)));
    if (signal.aborted) return;
    fill(result, content);
    result.scrollIntoView({ block: "nearest" });
  };
  return [h("div", "row", button(label, start), h("span", "soft", "Changes nothing.")), result];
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
 * Opens a modal form, which stays open and shows the error if submit fails. If it was closed meanwhile, the page shows the error.
 * @param {{title: string, action: string, confirm?: string, submit: () => Promise<unknown>}} options confirm is a name to type
 * @param {...Child} content
 */
export function dialog({ title, action, confirm, submit }, ...content) {
  const ok = h("button", { className: confirm ? "danger" : "primary", onclick: (event) => !isRepeated(event) }, action);
  const typed = h("input", { autocomplete: "off", spellcheck: false });
  const problem = h("div", { role: "alert" });
  const element = h("dialog", { ariaLabel: title });
  const leave = button("Cancel", () => element.close()), buttons = h("div", "row", h("span", "grow"), leave, ok);
  let isRunning = false;
  const update = () => {
    ok.disabled = isRunning || typed.value !== visible(confirm ?? "");
    leave.textContent = isRunning ? "Close" : "Cancel"; // a request that was sent goes on
  };
  const fail = (/** @type {unknown} */ error) => {
    if (!element.open) return alarm("error", `${title} failed: ${message(error)}`);
    fill(problem, notice("error", message(error)));
    buttons.scrollIntoView({ block: "nearest" });
  };
  const run = async () => {
    isRunning = true;
    update();
    fill(problem);
    await submit().then(() => element.close(), fail);
    isRunning = false;
    update();
  };
  typed.oninput = update;
  update();
  element.append(form("stack", run, h("h2", {}, visible(title)), content, confirm && field(`Type ${visible(confirm)} to confirm`, typed), problem, buttons));
  element.onclose = () => element.remove();
  document.body.appendChild(element).showModal();
  return element;
}

/** The banners for the server's warnings about a result. @param {{warnings?: string[]}} result */
export const warningsOf = ({ warnings = [] }) => warnings.map((text) => notice("warning", text));
