// What the pages of ingestions, captures, views and other named things share.

import { call } from "./api.js";
import { fill, h } from "./dom.js";
import { message } from "./format.js";
import { go, href } from "./view.js";
import { badge, button, dialog, notice, toast } from "./widgets.js";

/** @param {string} state of a job, or of one of its tables or topics */
export function toneOf(state) {
  if (state === "failing" || state === "stopped") return "error";
  return ["running", "following", "mirroring", "promoted"].includes(state) ? "good" : "warning";
}

/** @param {string} state */
export const stateBadge = (state) => badge(toneOf(state), state);

/** A button that reports the failure of its action. @param {string} label @param {() => Promise<unknown>} action */
export const actionButton = (label, action) => button(label, () => action().catch((error) => toast(message(error))));

/** A button that makes a call and loads the page again. @param {string} label @param {keyof API.Answers} route @param {string} name */
export const callButton = (label, route, name, body = {}) => actionButton(label, () => call(route, { name }, body).then(() => go()));

/** @param {"ingestion" | "capture" | "view"} kind @param {string} name @param {string} state */
export const pauseButton = (kind, name, state) =>
  (state === "paused" ? callButton("Resume", `POST ${kind}/resume`, name) : callButton("Pause", `POST ${kind}/pause`, name));

/** Replaces a row's buttons only if their labels differ, so that a refresh loses no click. @param {Element} row @param {...(Element | false)} buttons */
export function offer(row, ...buttons) {
  if (row.textContent !== h("div", {}, buttons).textContent) fill(row, buttons);
}

/** Asks, deletes, and shows the list. @param {"ingestion" | "view" | "topic" | "group"} kind @param {string} name @param {string} consequence */
export function confirmDelete(kind, name, consequence) {
  const submit = async () => {
    await call(`DELETE ${kind}`, { name, confirm: name });
    toast(`Deleted ${name}`);
    go(href(`${kind}s`));
  };
  dialog({ title: `Delete ${name}`, action: "Delete", confirm: name, submit }, notice("error", consequence));
}

/** Returns a function that gives the settings which differ from what read gives now. @param {() => object} read */
export function trackChanges(read) {
  const before = new Map(Object.entries(read()));
  return () => Object.fromEntries(Object.entries(read()).filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(before.get(key))));
}
