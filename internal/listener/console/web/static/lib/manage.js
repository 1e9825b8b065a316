// What the pages of ingestions, captures, views and other named things share.

import { call } from "./api.js";
import { fill, h } from "./dom.js";
import { message, visible } from "./format.js";
import { go, href } from "./view.js";
import { actionButton, badge, dialog, notice, toast } from "./widgets.js";

/** @param {string} state of a job, or of one of its tables or topics */
export function toneOf(state) {
  if (state === "failing" || state === "stopped") return "error";
  return ["running", "following", "mirroring", "promoted"].includes(state) ? "good" : "warning";
}

/** @param {string} state */
export const stateBadge = (state) => badge(toneOf(state), state);

/** A button that makes a call and loads the page again. @param {string} label @param {keyof API.Answers} route @param {string} name */
export const callButton = (label, route, name, body = {}) => actionButton(label, () => call(route, { name }, body).then(() => go()));

/** @param {"ingestion" | "capture" | "view"} kind @param {string} name @param {string} state */
export const pauseButton = (kind, name, state) =>
  (state === "paused" ? callButton("Resume", `POST ${kind}/resume`, name) : callButton("Pause", `POST ${kind}/pause`, name));

/** Replaces a row's buttons only if their labels differ, so that a refresh loses no click. @param {Element} row @param {...(Element | false)} buttons */
export function offer(row, ...buttons) {
  if (row.textContent !== h("div", {}, buttons).textContent) fill(row, buttons);
}

/** @param {API.Dependent[]} dependents */
export const dependentList = (dependents) => dependents.length > 0 &&
  h("div", "notice warning", "These depend on it:", h("ul", {}, dependents.map(({ kind, name }) => h("li", {}, visible(`${kind} ${name}`)))));

/**
 * A button that asks, deletes, and shows the list.
 * @param {"ingestion" | "view" | "table" | "topic" | "group"} kind @param {string} name @param {string} consequence
 */
export function deleteButton(kind, name, consequence) {
  const table = { ingestion: "", group: "", view: name, table: name, topic: `kafka.${name}` }[kind];
  const submit = async () => {
    await call(`DELETE ${kind}`, { name, confirm: name });
    toast(`Deleted ${name}`);
    go(href(`${kind}s`));
  };
  const findDependents = () => call("GET table/dependents", { name: table })
    .then(({ dependents }) => dependentList(dependents), (error) => notice("warning", `What depends on it is unknown: ${message(error)}`));
  const ask = async () => dialog({ title: `Delete ${name}`, action: "Delete", confirm: name, submit },
    notice("error", consequence), table && await findDependents());
  return actionButton(`Delete ${kind}`, ask, "danger");
}

/** Returns a function that gives the settings which differ from what read gives now. @param {() => object} read */
export function trackChanges(read) {
  const before = new Map(Object.entries(read()));
  return () => Object.fromEntries(Object.entries(read()).filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(before.get(key))));
}
