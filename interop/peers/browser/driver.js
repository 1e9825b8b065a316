// Drives the console in Chromium. The arguments are a scenario, the console's URL, its users' password, and a text that looks like markup.
// SCREENSHOTS names a directory for a picture of each view.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { chromium } = require("playwright-core");

const [scenario, url, password, markup] = process.argv.slice(2);
const complaints = [];
let browser, current;

/** Stands for the page of the latest login. */
const page = new Proxy({}, { get: (_, name) => (typeof current[name] === "function" ? current[name].bind(current) : current[name]) });

/** The certificate of a test's proxy has no authority that the browser knows. */
const newContext = (username) => browser.newContext({
  httpCredentials: username && { username, password }, ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 }, timezoneId: "Asia/Kolkata",
});

async function signIn(username) {
  await current?.context().close();
  current = await (await newContext(username)).newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("console", (m) => m.type() === "error" && !m.text().startsWith("Failed to load resource") && complaints.push(m.text()));
  page.on("request", (r) => r.url().startsWith(`${url}/`) || r.url().startsWith("blob:") || complaints.push(`requested ${r.url()}`));
}

let admin;

/** Makes a call such as "POST topic?name=t" as the administrator, without the page. */
async function api(route, data) {
  const [method, path] = route.split(" ");
  admin ??= await newContext("admin");
  const answer = await admin.request.fetch(`${url}/api/v1/${path}`, { method, data, timeout: 60_000 });
  assert.ok(answer.ok(), `${route}: ${await answer.text()}`);
  return answer.json();
}

const role = (kind, name) => page.getByRole(kind, { name, exact: true }).last();
const click = (name) => role("button", name).click();
const type = (label, text) => page.getByLabel(label, { exact: true }).fill(text);
const see = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const cells = async (table, n) => (await role("table", table).locator(`tbody td:nth-child(${n})`).allTextContents()).map((text) => text.trim());

/** Runs an action that loads a view, and waits for that view. */
async function loading(action) {
  await page.evaluate(() => document.querySelector("main")?.removeAttribute("aria-busy"));
  await action();
  await page.locator("main[aria-busy=false]:not(:has(progress))").waitFor();
}
const visit = (hash) => loading(() => page.goto(`${url}/#/${hash}`));
const follow = (name) => loading(() => role("link", name).click());
const submit = (name) => loading(() => click(name));

async function download(name, kind = "link") {
  const [file] = await Promise.all([page.waitForEvent("download"), role(kind, name).click()]);
  return readFileSync(await file.path());
}

async function look(name) {
  assert.equal(await page.locator("main img, dialog img").count(), 0, `markup became an element in ${name}`);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the window`);
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
}

async function run(statement) {
  await type("Statement", statement);
  await page.keyboard.press("Control+Enter");
  await page.locator("main:not(:has(progress))").waitFor();
}

async function deleteNamed(button, name) {
  await click(button);
  await type(`Type ${name} to confirm`, name);
  await submit("Delete");
}

/** Runs the scenario that the arguments name. */
async function main(scenarios) {
  const args = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  try {
    await scenarios[scenario]();
    assert.deepEqual(complaints, []);
  } catch (error) {
    console.error(error, complaints, page.url(), (await page.innerText("body")).slice(0, 2000));
    process.exitCode = 1;
  } finally {
    await browser.close();
  }
}

module.exports = {
  api, cells, click, deleteNamed, download, follow, loading, look, main, markup, page, password, role, run, see, signIn, submit, type, url, visit,
};
