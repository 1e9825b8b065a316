// Checks that the console leaves out nothing that changes its meaning, for interop/page/console_test.go. The scenarios share a server.

const assert = require("node:assert/strict");
const { api, cells, click, follow, loading, look, main, page, role, run, see, signIn, submit, type, visit } = require("./driver.js");
const { alarm, badge, countOf, fact, holdAnswer, idle, isWrite, sql, topicWith } = require("./steps.js");

const text = () => page.locator("main").innerText();

/** Leaves as the browser's Back button does, which an open dialog does not prevent. */
const leave = () => loading(() => page.evaluate(() => (location.hash = "#/topics")));

const scenarios = {
  async lag() {
    await visit("group?name=half");
    await fact("Lag", 2);
    await see("no offset in 1 partition, so all records there count as lag");
    await click("Reset offsets");
    await page.getByRole("dialog").getByLabel("Partition").fill("1");
    await page.getByLabel("Move to").selectOption("shift");
    await type("Records; negative goes back", "1");
    await click("Preview");
    await see("first commit, skips 1 record");
    await click("Cancel");

    const move = { partition: 0, from: 5, to: 6, end: 100, skips: 1, repeats: 94 };
    await page.route("**/group/reset?*", (route) => route.fulfill({ json: { moves: [move] } }));
    await click("Reset offsets");
    await click("Preview");
    await see("skips 1 record, repeats 94 records");
  },

  async transactions() {
    await api("POST topic/record?name=held", { value: "behind", partition: 0 });
    await visit("topic?name=held&text=behind");
    await see("An open transaction holds back up to 2 newer records");
    assert.doesNotMatch(await text(), /that is all/);
    await visit("topic?name=held&live=1");
    await api("POST topic/record?name=held", { value: "later", partition: 0 });
    await see("holds back up to 3 newer records");
    await visit("topic?name=held&uncommitted=1&from=oldest");
    assert.deepEqual(await cells("Records", 5), ["aborted undone", "pending undecided", "behind", "later"]);
    await fact("Offsets", 5);
    await look("uncommitted");
    await loading(() => role("table", "Records").getByRole("link").first().click());
    await see("Its transaction was aborted");
  },

  async tail() {
    await topicWith("moving", "first");
    await visit("topic?name=moving&live=1");
    const link = role("table", "Records").locator('a[href$="offset=0"]');
    await link.evaluate((a) => (a.isOriginal = true));
    for (const [value, aim, release] of [["second", () => link.hover(), () => page.mouse.move(0, 0)], ["third", () => link.focus(), () => link.blur()]]) {
      await aim();
      await badge("paused");
      await api("POST topic/record?name=moving", { value });
      assert.ok(!(await cells("Records", 5)).includes(value));
      await release();
      await see(value);
    }
    assert.ok(await link.evaluate((a) => a.isOriginal), "a row was drawn again");
  },

  async cascade() {
    await sql("create table base (n int)");
    await sql("create view near as select n from base");
    await sql("create view far as select n from near");
    await visit("sql");
    for (const [statement, dropped] of [["drop table base cascade", ["default.far", "default.near"]], ["drop view near cascade", ["default.far"]]]) {
      await run(statement);
      await see("CASCADE also drops these");
      assert.deepEqual(await page.locator("dialog li").allTextContents(), dropped);
      await click("Cancel");
      await see("The statement was not run.");
    }
  },

  async outdated() {
    await sql("create table words (word text)");
    await sql("insert into words values ('1')");
    await sql("create materialized view parsed as select word::int as n from words");
    await sql("insert into words values ('one')");
    await visit("view?name=parsed");
    await badge("stopped");
    await click("Verify");
    await see("The view is out of date: it is stopped, and has a lag of 1");

    await visit("table?name=parsed");
    const downloads = [];
    page.on("download", (file) => downloads.push(file));
    await role("link", "Download CSV").click();
    await alarm(/Download CSV failed: .*is stopped.*use “Pause” on the page of view default.parsed/).waitFor();
    await look("refused-download");
    assert.deepEqual(downloads, []);
  },

  async tokens() {
    await topicWith("events");
    await visit("tokens");
    await api("POST token?name=elsewhere", { write: ["events"] });
    await role("cell", "elsewhere").waitFor();
    await click("Create token");
    await type("Name", "slow");
    await type("Topics or tables", "events");
    const created = await holdAnswer("**/token?*", () => click("Create"));
    await leave();
    await created.deliver();
    assert.match(await alarm("Copy the token slow now").locator("pre").textContent(), /^\S{20,}$/);
    await look("late-secret");
    await click("Dismiss");

    await follow("Tokens");
    await click("Revoke slow");
    await type("Type slow to confirm", "slow");
    const revoked = await holdAnswer("**/token?*", () => click("Revoke"));
    await leave();
    await revoked.deliver();
    await see("Revoked slow");
    await follow("Tokens");
    assert.equal(await alarm("failed").count(), 0);
  },

  async leaving() {
    await sql("create table once (n int)");
    await page.clock.setFixedTime(Date.now());
    await visit("sql");
    await run("insert into once values (1)");
    await see("Inserted 1 row");
    await page.keyboard.press("Control+Enter");
    await idle();
    assert.equal(await countOf("once"), 1);
    await page.clock.setFixedTime(Date.now() + 5000);
    await Promise.all([page.waitForResponse((answer) => isWrite(new URL(answer.url()))), page.keyboard.press("Control+Enter")]);
    await idle();
    assert.equal(await countOf("once"), 2);

    const runAndLeave = async (statement) => {
      await visit("sql?visit=" + encodeURIComponent(statement));
      await type("Statement", statement);
      const check = await holdAnswer("**/sql/check", () => click("Run"));
      await leave();
      await check.deliver();
    };
    await runAndLeave("insert into once values (3)");
    await page.locator(".toast").getByText("Inserted 1 row").waitFor();
    await runAndLeave("delete from once where 1 in (1)");
    await alarm("The statement was not run: it needs your confirmation").waitFor();
    assert.equal(await countOf("once"), 3);
  },

  async buttons() {
    await topicWith("mixed", '{"n": 1}', "no JSON");
    await api("POST ingestion?name=mixed", { topic: "mixed", table: "mixed", format: "json" });
    await visit("ingestion?name=mixed");
    await fact("Errors", 1);
    await fact("Records", 1);
    await visit("table?name=mixed");
    await see("ends this warning");
    assert.doesNotMatch(await text(), /tidemark ingest/);
    await look("warning-with-buttons");
    await follow("“Accept” on the page of ingestion mixed");
    await click("Accept");
    await submit("Accept");
    assert.equal((await api("GET ingestion?name=mixed")).unresolved, undefined);
  },
};

main(Object.fromEntries(Object.entries(scenarios).map(([name, steps]) => [name, () => signIn("admin").then(steps)])));
