import { call, queryString } from "./api.js";
import { fill, h } from "./dom.js";
import { message, visible } from "./format.js";
import { notice } from "./widgets.js";

/** @import { Query } from "./api.js" */

/** @param {string} page @param {Query} [query] */
export const href = (page, query = {}) => `#/${page}${queryString(query)}`;

/** A link to a topic, table or group. @param {string} page @param {string} name */
export const link = (page, name) => h("a", { href: href(page, { name }), title: name }, visible(name));

/** Shows a view, or loads the current one again. @param {string} [hash] */
export function go(hash = location.hash) {
  if (hash === location.hash) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}

/** One visit of a URL. Its requests and timers end when the user leaves. */
export class View {
  notices = h("div", { className: "stack", role: "alert" });
  /** @type {Map<unknown, string[]>} */
  #warnings = new Map();

  /** @param {URL} url @param {API.Session} session @param {AbortSignal} signal */
  constructor(url, session, signal) {
    this.page = url.pathname.slice(1);
    this.params = url.searchParams;
    this.name = this.param("name");
    this.session = session;
    this.signal = signal;
  }

  /** @param {string} name */
  param(name) {
    return this.params.get(name) ?? "";
  }

  /** This view's URL with other parameters. @param {Query} changes */
  with(changes) {
    return `#/${this.page}${queryString(changes, this.params)}`;
  }

  /** Where clients connect. @param {"kafka" | "flight"} listener */
  address(listener) {
    return this.session[listener].replace(/^:/, `${location.hostname}:`) || "HOST:PORT";
  }

  /** Replaces the warnings of one source. @param {unknown} source @param {string[]} [texts] */
  warn(source, texts = []) {
    if (String(texts) === String(this.#warnings.get(source) ?? "")) return;
    this.#warnings.set(source, texts);
    fill(this.notices, [...new Set([...this.#warnings.values()].flat())].map((text) => notice("warning", text)));
  }

  /**
   * Asks about this view's subject.
   * @template {keyof API.Answers} R
   * @param {R} route
   * @param {Query} [query]
   */
  async load(route, query = {}) {
    const answer = await call(route, { name: this.name, ...query }, undefined, this.signal);
    this.warn(route, answer.warnings);
    return answer;
  }

  /**
   * Calls refresh from time to time, except while the tab is hidden or text is selected.
   * @param {number} ms
   * @param {() => Promise<unknown>} refresh
   */
  every(ms, refresh) {
    setTimeout(async () => {
      if (this.signal.aborted) return;
      if (!document.hidden && getSelection()?.isCollapsed) {
        await refresh().then(() => this.warn(refresh), (error) => this.warn(refresh, [`This view is out of date. ${message(error)}`]));
      }
      this.every(ms, refresh);
    }, ms);
  }

  /**
   * Shows an answer now and keeps it current.
   * @template {keyof API.Answers} R
   * @param {R} route
   * @param {(answer: API.Answers[R]) => void} show
   */
  async watch(route, show) {
    const first = await this.load(route);
    show(first);
    this.every(3000, async () => show(await this.load(route)));
    return first;
  }

  /** Links to tabs; the first is the default. @param {...string} labels */
  tabs(...labels) {
    const ids = labels.map((label, i) => (i ? label.toLowerCase() : ""));
    return h("nav", { ariaLabel: "Tabs" }, ids.map((tab, i) =>
      h("a", { href: href(this.page, { name: this.name, tab }), ariaCurrent: tab === this.param("tab") ? "page" : null }, labels[i])));
  }

  /** A field that filters a list and is kept in the URL. @param {string} label @param {(text: string) => void} apply */
  filter(label, apply) {
    const input = h("input", { type: "search", placeholder: label, ariaLabel: label, value: this.param("filter") });
    input.oninput = () => {
      history.replaceState(null, "", this.with({ filter: input.value }));
      apply(input.value);
    };
    apply(input.value);
    return input;
  }
}
