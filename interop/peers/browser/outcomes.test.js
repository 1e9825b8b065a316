// Checks that the console says what happened, and does it once, for interop/page/console_test.go. The scenarios share a server, so each
// has names of its own.

const assert = require("node:assert/strict");
const { api, cells, click, deleteNamed, download, follow, loading, look, main, page, role, password, run, see, signIn, submit, type, url, visit } = require("./driver.js");
const { alarm, badge, countOf, fact, holdAnswer, idle, isWrite, sql, topicWith } = require("./steps.js");

const buttons = () => page.locator("main > .row").first().getByRole("button").allTextContents();

/** Sends the second click of a double click only once the first has had its effect, as a fast server allows. */
async function slowDoubleClick(name, effect) {
  await role("button", name).hover();
  for (const clickCount of [1, 2]) {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
    if (clickCount === 1) await effect();
  }
}

async function assertInWindow(locator) {
  await locator.waitFor();
  const { y, height } = await locator.boundingBox();
  assert.ok(y >= 0 && y + height <= page.viewportSize().height, `${await locator.textContent()} is outside the window`);
}

const acl = (user, operation, name, resource = "topic") =>
  ({ principal: `User:${user}`, host: "*", permission: "allow", operation, resource, name, pattern: "literal" });

const scenarios = {
  async writes() {
    await sql("create table pay (name text, amount int)");
    await signIn("admin");
    await visit("sql");
    await type("Statement", "insert into pay values ('ana', 10)");
    await role("button", "Run").dblclick();
    await see("Inserted 1 row");
    assert.equal(await countOf("pay"), 1);
    await slowDoubleClick("Run", () => see("Inserted 1 row"));
    await idle();
    assert.equal(await countOf("pay"), 2);
    assert.equal(await page.getByRole("button", { name: "Download" }).count(), 0);

    const late = await holdAnswer(isWrite, () => click("Run"));
    await page.getByLabel("Statement").press("Control+Enter");
    await click("Cancel");
    await late.deliver();
    await see("The cancel came too late");
    await see("Inserted 1 row");
    assert.equal(await countOf("pay"), 3);
    await look("cancel-too-late");

    await (await holdAnswer(isWrite, () => click("Run"))).drop();
    await see("The change may have been made all the same");
    const left = await holdAnswer(isWrite, () => click("Run"));
    await follow("Topics");
    await left.deliver();
    await page.locator(".toast").getByText("Inserted 1 row").waitFor();
    assert.equal(await countOf("pay"), 5);

    await follow("SQL");
    const runAndCancel = async (statement) => {
      await type("Statement", statement);
      await Promise.all([page.waitForRequest((request) => isWrite(new URL(request.url()))), click("Run")]);
      await role("button", "Run").locator("+ button").dispatchEvent("click"); // Cancel, which is hidden if the statement has ended
      await idle();
      return page.locator("main").innerText();
    };
    assert.match(await runAndCancel("insert into pay select 'all', sum(sin(range))::int from range(1000000000000000)"), /the statement was cancelled. Nothing was stored/);
    assert.equal(await countOf("pay"), 5);
    const said = await runAndCancel("insert into pay select 'many', range from range(600000)");
    assert.equal(await countOf("pay"), said.includes("Inserted 600,000 rows") ? 600_005 : 5, said);

    await topicWith("clicked");
    await api("POST ingestion?name=clicked", { topic: "clicked", table: "clicked" });
    await visit("ingestion?name=clicked");
    const resumes = [];
    page.on("request", (request) => request.url().includes("/resume") && resumes.push(request));
    await slowDoubleClick("Pause", () => role("button", "Resume").waitFor());
    await follow("Topics");
    assert.equal(resumes.length, 0);
  },

  async failures() {
    await topicWith("failing");
    await api("POST ingestion?name=failing", { topic: "failing", table: "failing" });
    await api("POST user?name=demoted", { password });
    const write = acl("demoted", "write", "default.failing");
    for (const each of [acl("demoted", "read", "failing"), acl("demoted", "read", "default.failing"), write]) await api("POST acl", each);
    await signIn("demoted");
    await page.clock.install();
    await visit("ingestion?name=failing");
    await page.route("**/ingestion?*", () => {}); // or else the next refresh removes the button
    await api("DELETE acl", write);
    await click("Pause");
    const refusal = alarm("Pause failed: User:demoted is not authorized");
    assert.match(await refusal.getAttribute("class"), /error/);
    await page.clock.runFor(60_000);
    await assertInWindow(refusal);
    await look("failed-action");
    await click("Dismiss");
    assert.equal(await refusal.count(), 0);

    await signIn("admin");
    await page.setViewportSize({ width: 1280, height: 600 });
    await visit("ingestions");
    await click("Create ingestion");
    await type("Name", "absent");
    await type("Topic", "absent");
    await page.keyboard.press("Enter");
    await assertInWindow(page.locator("dialog [role=alert] .error"));
    await look("failed-dialog");
    await click("Preview the table");
    await assertInWindow(page.locator("dialog [role=status] .error"));
    const answer = await holdAnswer("**/ingestion?*", () => click("Create"));
    await click("Close");
    await answer.deliver();
    await alarm('Create an ingestion failed: topic "absent"').waitFor();
  },

  async liveness() {
    await topicWith("tailed", "old 1", "old 2");
    await signIn("admin");
    await visit("topic?name=tailed&live=1");
    await badge("live");
    await page.getByText("old 1").selectText();
    await badge("paused");
    await see("not updated while text is selected");
    await api("POST topic/record?name=tailed", { value: "meanwhile" });
    await look("tail-paused");
    await page.evaluate(() => getSelection().removeAllRanges());
    await see("meanwhile");
    await badge("live");

    await page.getByText("old 1").selectText(); // so that the page never finds the topic missing
    await badge("paused");
    await api("DELETE topic?name=tailed&confirm=tailed");
    await topicWith("tailed", "new 1");
    await page.evaluate(() => getSelection().removeAllRanges());
    await see("new 1");
    assert.deepEqual(await cells("Records", 5), ["new 1"]);
    await api("DELETE topic?name=tailed&confirm=tailed");
    await role("heading", "Not found").waitFor();
    await topicWith("tailed", "third 1");
    await see("third 1");
    await badge("live");

    await sql("create table watched (word text)");
    await visit("table?name=watched");
    await sql("insert into watched values ('fresh')");
    await role("cell", "fresh").waitFor();
    await sql("drop table watched");
    await role("heading", "Not found").waitFor();

    await follow("SQL");
    const listed = (name) => page.locator("main select option", { hasText: name });
    await run("create table own_table (first_column int)");
    await listed("own_table").waitFor({ state: "attached" });
    await type("Statement", "from own_table where first");
    await role("option", "first_column").waitFor();
    await sql("alter table own_table add column second_column int");
    await sql("create table others_table (n int)");
    await listed("others_table").waitFor({ state: "attached" });
    await type("Statement", "from own_table where sec");
    await role("option", "second_column").waitFor();
    await type("Statement", "from others");
    await role("listbox", "Names").getByText("others_table").waitFor();
    await sql("drop table others_table");
    await listed("others_table").waitFor({ state: "detached" });
  },

  async ingestions() {
    await topicWith("readings", '{"n": 1}', '{"n": 2}');
    await signIn("admin");
    await visit("topic?name=readings&tab=ingestions");
    await click("Create ingestion");
    const preview = async (expected) => {
      await click("Preview the table");
      await page.locator("dialog .warning", { hasText: expected }).waitFor();
      assert.doesNotMatch(await page.locator("dialog [role=status]").innerText(), /are valid|No fault/);
    };
    await type("Primary key", "id");
    await preview('no column "id"');
    await type("Primary key", "");
    await page.getByLabel("Format").selectOption("avro");
    await preview("2 of the first 2 records would not be stored");
    await look("preview-warning");
    await submit("Create");
    await fact("Errors", 2);
    await click("Settings");
    await page.getByLabel("Format").selectOption("json");
    await submit("Save");
    await submit("Replay errors");
    await fact("Records", 2);
    await fact("Errors", 0);
    assert.doesNotMatch(await page.locator("main").innerText(), /Last error|Replay errors/);
    await look("replayed");
    await visit("topic?name=readings&tab=ingestions");
    assert.deepEqual([await cells("Ingestions", 6), await cells("Ingestions", 7)], [["2"], ["0"]]);

    await api("POST ingestion/pause?name=readings", {});
    await visit("table?name=readings");
    const warnings = page.locator("main .notice.warning");
    await warnings.first().waitFor();
    assert.equal(await warnings.count(), 1);
  },

  async removals() {
    await topicWith("stock", '{"n": 1}');
    await sql("create table stock (n bigint)");
    await api("POST ingestion?name=stock_feed", { topic: "stock", table: "stock" });
    await sql("create view stock_total as select sum(n) from stock");
    await signIn("admin");
    await visit("ingestion?name=stock_feed");
    await fact("Records", 1);
    await follow("SQL");
    const dependents = () => page.locator("dialog li").allTextContents();
    const merge = "merge into stock using (select 1 as n) s on stock.n = s.n when not matched by source then delete";
    for (const statement of ["DROP TABLE stock", "truncate stock", "delete from stock", "delete from stock where true", "update stock set n = 0", merge]) {
      await run(statement);
      await see("Type default.stock to confirm");
      assert.deepEqual(await dependents(), ["ingestion stock_feed", "view default.stock_total"], statement);
      assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Run" }).isDisabled());
      await look("confirm-statement");
      await click("Cancel");
      await see("The statement was not run.");
    }
    assert.equal(await countOf("stock"), 1);
    await sql("create table scratch (id int primary key)");
    await sql("insert into scratch values (1), (2)");
    await run("delete from scratch where id = 1");
    await see("Deleted 1 row");
    await run("truncate scratch");
    await type("Type default.scratch to confirm", "default.scratch");
    await page.keyboard.press("Enter");
    await see("TRUNCATE TABLE succeeded");
    assert.equal(await countOf("scratch"), 0);

    await visit("topic?name=stock");
    await click("Delete topic");
    await see("ingestion stock_feed");
    await visit("table?name=stock");
    await click("Delete table");
    await see("view default.stock_total");
    await look("delete-table");
    await visit("table?name=scratch");
    await deleteNamed("Delete table", "default.scratch");
    assert.ok(!(await cells("Tables", 1)).includes("default.scratch"));
  },

  async rights() {
    await topicWith("shown", '{"n": 1}');
    await sql("create table shown (n bigint)");
    await api("POST ingestion?name=shown", { topic: "shown", table: "shown" });
    await sql("create materialized view shown_count as select count(*) as n from shown");
    await signIn("admin");
    await visit("table?name=shown_count");
    assert.deepEqual(await buttons(), ["Delete table"], "a view cannot be rebuilt as a table");
    await visit("table?name=kafka.shown");
    assert.deepEqual(await buttons(), []);
    const registered = await page.request.post(`${url}/registry/subjects/shown-value/versions`, { data: { schema: '"string"' } });
    assert.ok(registered.ok());

    await api("POST user?name=reader", { password });
    for (const name of ["shown", "default.shown", "default.shown_count"]) await api("POST acl", acl("reader", "read", name));
    await api("POST acl", acl("reader", "describe", "kafka-cluster", "cluster"));
    await signIn("reader");
    const pages = ["topics", "topic?name=shown", "table?name=shown", "ingestions", "ingestion?name=shown", "views", "captures", "schemas", "subject?name=shown-value"];
    for (const hash of pages) {
      await visit(hash);
      assert.doesNotMatch(await page.locator("h1").innerText(), /^Not/, hash);
      assert.deepEqual(await buttons(), [], hash);
    }
    await visit("view?name=shown_count");
    assert.deepEqual(await buttons(), ["Verify"]);
  },

  async values() {
    await sql("create table cities (name text primary key, wait interval)");
    await sql("insert into cities values ('New York', '10 days'), ('New  York', '9 days 01:30:00'), ('New York ', '1 month')");
    await signIn("admin");
    const assertDistinct = async (table) => {
      const looks = await role("table", table).locator("tbody td:first-child").evaluateAll((all) => all.map((cell) => {
        const text = document.createRange();
        text.selectNodeContents(cell);
        return `${text.getBoundingClientRect().width} ${cell.querySelector(".space")?.getBoundingClientRect().x}`;
      }));
      assert.equal(new Set(looks).size, 3, String(looks));
    };
    await visit("table?name=cities");
    await assertDistinct("Rows");
    await look("spaces");
    await role("searchbox", "name").fill("New  York");
    await submit("Look up");
    assert.deepEqual(await cells("Rows", 2), ["9 days 01:30:00"]);
    assert.equal(String(await download("Download CSV")), "\ufeffname,wait\nNew  York,9 days 01:30:00\n");

    await follow("SQL");
    await run("select * from cities order by name");
    await assertDistinct("Result");
    await run("select unnest([interval '1 month', '-2 hours', '25 hours', '1 day', '10 days', '-1 day', '0.5 seconds']) as wait");
    await click("wait");
    assert.deepEqual(await cells("Result", 1), ["-1 day", "-02:00:00", "00:00:00.5", "1 day", "25:00:00", "10 days", "1 month"]);
    assert.match(String(await download("Download CSV", "button")), /^\ufeffwait\n1 month\n/);
    assert.doesNotMatch(String(await download("Download Parquet", "button")), /months/);

    await topicWith("lower");
    await visit("topic?name=lower");
    await click("Add partitions");
    await submit("Add");
    assert.equal(await page.locator(".toast .good").textContent(), "lower has 2 partitions");
  },

  async smallThings() {
    await signIn("admin");
    await visit("sql");
    await run("select 'x' || range || ' is a category' as label, range + 1 as n from range(40)");
    const labels = await page.locator(".axis.labels span").evaluateAll((all) =>
      all.filter((label) => label.scrollWidth <= label.clientWidth && label.scrollHeight <= label.clientHeight).length);
    assert.equal(labels, 40, "some labels are cut off");
    await look("forty-bars");
    await type("Statement", "select 'edited'");
    await loading(() => page.reload());
    assert.equal(await page.getByLabel("Statement").inputValue(), "select 'edited'");

    await follow("Topics");
    await click("Create topic");
    await type("Name", "compacted");
    await type("Replicas", "5");
    await type("Settings, one per line", "cleanup.policy=compact");
    await submit("Create");
    await alarm(/replication factor of [13], not 5/).waitFor();
    await click("Produce a record");
    await type("Value", "v");
    await click("Produce");
    await see("compacted is compacted, so a record needs a key");
    await look("small-things");

    await api("POST user?name=changed", { password });
    await signIn("changed");
    await page.clock.install();
    await visit("topics");
    await api("PATCH user?name=changed", { password: `new-${password}` });
    await role("heading", "Not signed in").waitFor();
    const later = [];
    page.on("request", (request) => request.url().includes("/api/") && later.push(request.url()));
    await page.clock.runFor(60_000);
    await follow("Tables");
    await role("button", "Sign in again").waitFor();
    assert.deepEqual(later, []);
  },
};

main(scenarios);
