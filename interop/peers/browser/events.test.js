// Sends events from pages of two origins in Chromium, and then walks the console's pages for them, for interop/page/http_test.go.

const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const [url, listed, unlisted] = process.argv.slice(2);
let page;

const role = (kind, name) => page.getByRole(kind, { name, exact: true }).last();
const click = (name) => role("button", name).click();
const type = (label, text) => page.getByLabel(label, { exact: true }).fill(text);

async function createToken() {
  await page.goto(`${url}/#/tokens`);
  await click("Create token");
  await type("Name", "page");
  await type("Topics or tables", "clicks");
  await click("Create");
  return page.locator(".snippet pre").textContent();
}

/** Returns the statuses that the page could see. */
async function sendFrom(origin, token) {
  await page.goto(origin);
  const target = `${url}/v0/events?name=clicks&wait=true`;
  const beacon = page.waitForEvent(origin === listed ? "response" : "request", (r) => r.url().includes("beacon"));
  const blob = origin === listed && page.waitForEvent("response", (r) => r.url().includes("blob") && r.request().method() === "POST");
  const statuses = await page.evaluate(async ([url, target, token]) => {
    const event = (by) => JSON.stringify({ by, origin: location.origin, screen: { sizes: [1, 2] } });
    const status = (request) => request.then((response) => response.status, () => "refused");
    navigator.sendBeacon(`${target}&token=${token}&beacon`, event("beacon"));
    navigator.sendBeacon(`${target}&token=${token}&blob`, new Blob([event("blob")], { type: "application/json" }));
    return [
      await status(fetch(target, { method: "POST", headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json" }, body: event("fetch") })),
      await status(fetch(target, { method: "POST", mode: "no-cors", body: event("no-cors") })),
      await status(fetch(`${url}/v0/sql?q=select+1`)),
    ];
  }, [url, target, token]);
  await Promise.all([beacon, blob]);
  return statuses;
}

async function walkConsole() {
  await page.goto(`${url}/#/table?name=default.clicks`);
  await click('{"sizes":[1,2]}');
  assert.match(await role("dialog", "screen").locator("pre").textContent(), /"sizes": \[\n {4}1,/);
  await click("Close");

  await page.goto(`${url}/#/topic?name=clicks&tab=ingestions`);
  await role("link", "default.clicks").waitFor();
  await click("Create ingestion");
  await type("Name", "again");
  await type("Fields to exclude", "screen");
  await click("Preview the table");
  await role("table", "New table").waitFor();
  assert.deepEqual(await role("table", "New table").locator("td:first-child").allTextContents(), ["by", "origin"]);
  await type("Table", "other");
  await role("table", "New table").waitFor({ state: "detached" });
  await click("Create");
  await role("heading", "again").waitFor();

  await page.goto(`${url}/#/tokens`);
  await role("table", "Tokens").locator("summary").click();
  await page.getByText("pages of other origins are refused").waitFor();
  await click("Revoke page");
  await type("Type page to confirm", "page");
  await click("Revoke");
  await page.getByText("There are none yet").waitFor();
}

async function main() {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
  try {
    page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    const token = await createToken();
    assert.deepEqual(await sendFrom(unlisted, token), ["refused", 0, "refused"]);
    assert.deepEqual(await sendFrom(listed, token), [200, 0, 200]);
    await walkConsole();
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
