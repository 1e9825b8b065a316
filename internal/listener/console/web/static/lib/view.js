import { call, hasStatus, queryString } from "./api.js";
import { fill, h } from "./dom.js";
import { message } from "./format.js";
import { notice, spaced, toasts } from "./widgets.js";

/** @import { Query } from "./api.js" */

/** @param {string} page @param {Query} [query] */
export const href = (page, query = {}) => `#/${page}${queryString(query)}`;

/** A link to a topic, table or group. @param {string} page @param {string} name */
export const link = (page, name) => h("a", { href: href(page, { name }), title: name }, spaced(name));

/** Shows a view, or loads the current one again. @param {string} [hash] */
export function go(hash = location.hash) {
  if (hash === location.hash) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}

const selectionNotice = toasts.appendChild(Object.assign(notice("soft", "The page is not updated while text is selected."), { hidden: true }));
const hasSelection = () => getSelection()?.isCollapsed === false;
document.addEventListener("selectionchange", () => (selectionNotice.hidden ||= !hasSelection()));

/** One visit of a URL. Its requests and timers end when the user leaves. */
export class View {
  notices = h("div", { className: "stack", role: "alert" });
  /** @type {Map<unknown, string[]>} */
  #warnings = new Map();
  /** @type {string | undefined} */
  #identity;
  /** The number of each route's latest refresh. @type {Map<string, number>} */
  #refreshes = new Map();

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
   * Shows an answer, unless the route has been asked again since. The earlier answer could arrive last, and lack a change.
   * @template {keyof API.Answers} R
   * @param {R} route
   * @param {(answer: API.Answers[R]) => void} show
   */
  async refresh(route, show) {
    const number = (this.#refreshes.get(route) ?? 0) + 1;
    this.#refreshes.set(route, number);
    const answer = await this.load(route);
    if (this.#refreshes.get(route) === number) show(answer);
  }

  /** Loads the page again, unless that would close a dialog. */
  reload() {
    if (!this.signal.aborted && !document.querySelector("dialog")) go();
  }

  /** Loads the page again, and returns false, if its subject differs from that of the first call. @param {string} identity */
  isStill(identity) {
    this.#identity ??= identity;
    if (identity !== this.#identity) this.reload();
    return identity === this.#identity;
  }

  /**
   * Calls refresh from time to time, except while the tab is hidden or text is selected.
   * @param {number | (() => number)} ms
   * @param {() => Promise<unknown>} refresh
   * @param {() => void} [skip] is called in its place then
   */
  every(ms, refresh, skip) {
    const fail = (/** @type {unknown} */ error) => this.warn(refresh, [`This view is out of date: ${message(error)}`]);
    setTimeout(async () => {
      if (this.signal.aborted) return;
      selectionNotice.hidden = !hasSelection();
      if (document.hidden || hasSelection()) skip?.();
      else await refresh().then(() => this.warn(refresh), fail);
      this.every(ms, refresh, skip);
    }, typeof ms === "number" ? ms : ms());
  }

  /**
   * Shows an answer now and keeps it current. Once the subject is gone or forbidden, the page is loaded again, and so says that.
   * @template {keyof API.Answers} R
   * @param {R} route
   * @param {(answer: API.Answers[R]) => void} show
   */
  async watch(route, show) {
    const first = await this.load(route);
    show(first);
    this.every(3000, () => this.refresh(route, show).catch((error) => {
      if (hasStatus(error, 401, 403, 404)) this.reload();
      throw error;
    }));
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
