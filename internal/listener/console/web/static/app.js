import { APIError, call } from "./lib/api.js";
import { fill, h } from "./lib/dom.js";
import { message } from "./lib/format.js";
import { href, View } from "./lib/view.js";
import { button, heading, notice, select, toasts } from "./lib/widgets.js";
import { access } from "./views/access.js";
import { capture, captures } from "./views/captures.js";
import { viewPage, views } from "./views/views.js";
import { group, groups } from "./views/groups.js";
import { ingestion, ingestions } from "./views/ingestions.js";
import { mirrors } from "./views/mirrors.js";
import { overview } from "./views/overview.js";
import { lineage } from "./views/pipelines.js";
import { record } from "./views/records.js";
import { schemas, subject as subjectPage } from "./views/schemas.js";
import { sql } from "./views/sql.js";
import { table, tables } from "./views/tables.js";
import { tokens } from "./views/tokens.js";
import { topic, topics } from "./views/topics.js";
import { transactions } from "./views/transactions.js";

/** @import { Child } from "./lib/dom.js" */

/**
 * The menu. A section links to its first page.
 * @type {{label: string, pages: Record<string, (view: View) => Promise<Child[]>>, needsCluster?: boolean}[]}
 */
const sections = [
  { label: "Overview", pages: { "": overview }, needsCluster: true },
  { label: "Topics", pages: { topics, topic, record } },
  { label: "Tables", pages: { tables, table } },
  { label: "SQL", pages: { sql } },
  { label: "Schemas", pages: { schemas, subject: subjectPage } },
  { label: "Ingestions", pages: { ingestions, ingestion } },
  { label: "Captures", pages: { captures, capture }, needsCluster: true },
  { label: "Views", pages: { views, view: viewPage, lineage } },
  { label: "Groups", pages: { groups, group } },
  { label: "Transactions", pages: { transactions } },
  { label: "Mirrors", pages: { mirrors }, needsCluster: true },
  { label: "Tokens", pages: { tokens } },
  { label: "Access", pages: { access }, needsCluster: true },
];

const menu = h("nav", { className: "grow", ariaLabel: "Sections" });
const identity = h("span", "soft");
const main = h("main", { className: "stack", tabIndex: -1 });

/** @type {API.Session | undefined} */
let session;
let visit = new AbortController();
let subject = "";

function themeSelect() {
  const choice = select([["", "Auto"], ["light", "Light"], ["dark", "Dark"]]);
  const apply = () => (document.documentElement.dataset.theme = choice.value);
  choice.ariaLabel = "Theme";
  choice.onchange = apply;
  try {
    choice.value = localStorage.getItem("theme") ?? "";
    choice.onchange = () => localStorage.setItem("theme", apply());
  } catch {
    // With storage blocked, the choice lasts until the page is closed.
  }
  apply();
  return choice;
}

/** @param {URL} url @param {AbortSignal} signal */
async function render(url, signal) {
  const me = (session ??= await call("GET session"));
  if (url.pathname === "/" && !me.describe_cluster) url.pathname = "/topics";
  const view = new View(url, me, signal);
  const section = sections.find((s) => Object.hasOwn(s.pages, view.page));
  identity.title = [me.user, `node ${me.node}`, me.version].filter(Boolean).join(" · "); // a narrow window cuts the text
  fill(identity, identity.title);
  fill(menu, sections.filter((s) => me.describe_cluster || !s.needsCluster).map((s) =>
    h("a", { href: href(Object.keys(s.pages)[0]), ariaCurrent: s === section ? "page" : null }, s.label)));
  document.title = [view.name, section?.label, "Tidemark"].filter(Boolean).join(" · ");
  if (!section) throw new APIError(404, "There is no such page.");
  return [view.notices, ...(await section.pages[view.page](view))];
}

/** @param {unknown} error @param {AbortSignal} signal */
function failure(error, signal) {
  const status = error instanceof APIError ? error.status : 400;
  const mayPass = status === 0 || status === 404 || status >= 500;
  if (mayPass) setTimeout(() => signal.aborted || navigate(), 2000);
  const title = { 400: "Cannot show this", 401: "Not signed in", 403: "Not allowed", 404: "Not found" }[status] ?? "Waiting for the server";
  return [heading(title, status === 401 && button("Sign in again", () => location.reload(), "primary")), notice("error", message(error))];
}

async function navigate() {
  visit.abort();
  const { signal } = (visit = new AbortController());
  const url = new URL(`${location.origin}/${location.hash.slice(2)}`);
  for (const open of document.querySelectorAll("dialog")) open.close();
  main.ariaBusy = "true";
  const content = await render(url, signal).catch((error) => failure(error, signal));
  if (signal.aborted) return;
  fill(main, content);
  main.ariaBusy = "false";
  const previous = subject;
  subject = `${url.pathname} ${url.searchParams.get("name")}`;
  if (previous && previous !== subject) {
    main.focus();
    scrollTo(0, 0);
  }
}

addEventListener("hashchange", navigate);
addEventListener("keydown", (event) => {
  const search = main.querySelector("input[type=search]");
  if (event.key === "/" && search instanceof HTMLElement && !document.activeElement?.matches("input, textarea, select")) {
    event.preventDefault();
    search.focus();
  }
});
const brand = h("a", { className: "brand", href: href("") }, h("img", { src: "static/icon.svg", alt: "", width: 26, height: 26 }), "Tidemark");
document.body.append(h("header", {}, brand, menu, identity, themeSelect()), main, toasts);
navigate();
