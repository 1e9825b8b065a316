// Steps that several scenarios share.

const { api, page } = require("./driver.js");

const sql = (statement) => api("POST sql", { statement });
const countOf = async (table) => Number((await sql(`select count(*) from ${table}`)).rows[0][0]);
const fact = (name, value) => page.locator(".facts div", { hasText: new RegExp(`^${name}\\s*${value}$`) }).waitFor();
const badge = (state) => page.locator(".badge").getByText(state, { exact: true }).waitFor();
const alarm = (text) => page.locator(".toast [role=alert]", { hasText: text });
const idle = () => page.locator("main:not(:has(progress))").waitFor();
const isWrite = (address) => address.pathname.endsWith("/sql");

async function topicWith(name, ...values) {
  await api(`POST topic?name=${name}`, { partitions: 1 });
  for (const value of values) await api(`POST topic/record?name=${name}`, { value });
}

/** Lets the server handle the next matching request. Its answer then waits for the result's `deliver`, or is lost by `drop`. */
async function holdAnswer(pattern, send) {
  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await page.route(pattern, async (route) => {
    const response = await route.fetch();
    hold({ deliver: () => route.fulfill({ response }), drop: () => route.abort() });
  }, { times: 1 });
  await send();
  return held;
}

module.exports = { alarm, badge, countOf, fact, holdAnswer, idle, isWrite, sql, topicWith };
