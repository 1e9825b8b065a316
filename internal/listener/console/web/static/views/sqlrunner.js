// Runs the SQL page's statements, one at a time. A write goes on if the user leaves, so the elements here outlast a visit.

import { awaited, call, resultFile } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { message, visible } from "../lib/format.js";
import { dependentList } from "../lib/manage.js";
import { actionButton, alarm, button, dialog, notice, toast, warningsOf } from "../lib/widgets.js";
import { resultView, writeSummary } from "./sqlresult.js";

/** @import { View } from "../lib/view.js" */

const status = h("span", { className: "row soft", role: "status" }), problem = h("div", { className: "stack", role: "alert" }), output = h("div", "stack");
const cancel = Object.assign(button("Cancel", () => cancelling?.abort()), { hidden: true });

/** It is set while something runs. @type {AbortController | undefined} */
let cancelling;

/** The latest visit of the page. @type {{view: View, statement: () => string, afterWrite: () => Promise<unknown>}} */
let visit;

/** @param {string} label @param {boolean} cancellable */
function showProgress(label, cancellable) {
  cancel.hidden = !cancellable;
  fill(status, h("progress", { ariaLabel: label }), label);
}

/** The lines after the first may point at a place in the statement. @param {unknown} error */
function showFailure(error) {
  const [first, ...rest] = message(error).split("\n"), detail = rest.join("\n").replace(/^\n+/, "");
  fill(problem, notice("error", first), detail !== "" && h("pre", {}, visible(detail)));
}

/** Runs work unless other work is running. Its signal ends when the user cancels. @param {string} label @param {(signal: AbortSignal) => Promise<void>} work */
async function perform(label, work) {
  if (cancelling) return;
  const { signal } = (cancelling = new AbortController());
  const { view } = visit;
  let wasCancelled = false;
  fill(problem);
  showProgress(label, true);
  await work(signal).catch((error) => {
    wasCancelled = signal.aborted || view.signal.aborted;
    if (!wasCancelled) showFailure(error);
  });
  cancelling = undefined;
  cancel.hidden = true;
  fill(status, wasCancelled && "Cancelled.");
}

const hasLeft = () => visit.view.signal.aborted;

/** Leaving the page ends a request that only reads. @param {AbortSignal} signal */
const whileHere = (signal) => AbortSignal.any([signal, visit.view.signal]);

/** @param {string} statement @param {string} format */
const download = (statement, format) => perform("Downloading…", async (signal) => {
  const url = URL.createObjectURL(await resultFile(statement, format, whileHere(signal)));
  h("a", { href: url, download: `result.${format}` }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
});

/** @param {API.Result} result @param {string} statement @param {number} began @param {(format: string) => Promise<unknown>} [save] */
const showResult = (result, statement, began, save) =>
  fill(output, warningsOf(result), resultView(result, statement, Math.round(performance.now() - began), save));

/** Reports whether the user wants a statement that removes data. @param {API.Effect} effect @returns {Promise<boolean>} */
const isConfirmed = ({ removals, cascaded, dependents }) => new Promise((resolve) => {
  const consequences = removals.map(({ command, name }) =>
    notice("error", `${command} ${command.startsWith("DROP") ? "removes" : "can affect every row of"} ${name}. This cannot be undone.`));
  const alsoDropped = cascaded.length > 0 && h("div", "notice error", "CASCADE also drops these:", h("ul", {}, cascaded.map((name) => h("li", {}, visible(name)))));
  const submit = async () => resolve(true);
  dialog({ title: "Run this statement?", action: "Run", confirm: removals[0].name, submit }, ...consequences, alsoDropped, dependentList(dependents))
    .addEventListener("close", () => resolve(false));
});

/**
 * Hanging up would hide what a write has stored. So a cancel is a request of its own, and the write's answer is the outcome.
 * @param {string} statement @param {boolean} cancellable @param {AbortSignal} signal
 */
async function write(statement, cancellable, signal) {
  const id = crypto.getRandomValues(new Uint32Array(4)).join("-"), began = performance.now();
  let isRunning = true;
  // It can arrive before the statement, or at another node.
  const sendCancel = async () => {
    const { found } = await call("POST sql/cancel", { id }, {}).catch(() => ({ found: false }));
    if (!found) setTimeout(() => isRunning && sendCancel(), 500);
  };
  signal.onabort = () => {
    showProgress("Cancelling…", false);
    sendCancel();
  };
  showProgress("Running…", cancellable);
  try {
    const result = await call("POST sql", { id }, { statement });
    showResult(result, statement, began); // without a download, which would have to run it again
    if (signal.aborted) fill(problem, notice("warning", "The cancel came too late: the statement has taken effect."));
    if (hasLeft()) toast(writeSummary(result));
  } catch (error) {
    showFailure(error);
    if (hasLeft()) alarm("error", `The statement failed: ${message(error)}`);
  }
  isRunning = false;
  visit.afterWrite().catch(() => {}); // the page's next refresh reports that
}

/** @param {string} why */
function showNotRun(why) {
  fill(output, h("p", "soft", "The statement was not run."));
  if (hasLeft()) alarm("warning", `The statement was not run: ${why}`);
}

/** A key has no double click, so this long after a write's start the same statement counts as one. */
const doublePressMs = 1000;
let latestWrite = { statement: "", pressed: 0 };

/** @param {string} statement @param {AbortSignal} signal */
async function runStatement(statement, signal) {
  const began = performance.now(), pressed = Date.now(), reading = whileHere(signal);
  fill(output);
  // Leaving must not end the check, or a write would be dropped.
  const effect = await awaited(call("POST sql/check", {}, { statement }, signal)).catch((error) => {
    showNotRun(message(error));
    throw error;
  });
  if (!effect.writes) return showResult(await call("POST sql", {}, { statement }, reading), statement, began, (format) => download(statement, format));
  if (effect.removals.length > 0) {
    fill(status);
    cancel.hidden = true;
    if (hasLeft() || !(await isConfirmed(effect))) return showNotRun("it needs your confirmation on the SQL page.");
  }
  latestWrite = { statement, pressed };
  await write(statement, effect.cancellable, signal);
}

const run = actionButton("Run", async (event) => {
  const statement = visit.statement(), isByKey = event.detail === 0;
  if (isByKey && statement === latestWrite.statement && Math.abs(Date.now() - latestWrite.pressed) < doublePressMs) return;
  await perform("Running…", (signal) => runStatement(statement, signal));
}, "primary");

/**
 * Returns the elements for a visit of the page.
 * @param {View} view @param {() => string} statement gives the text to run @param {() => Promise<unknown>} afterWrite
 */
export function runner(view, statement, afterWrite) {
  visit = { view, statement, afterWrite };
  if (!cancelling) [status, problem, output].forEach((element) => fill(element));
  return { run, controls: [cancel, status], outcome: [problem, output] };
}
