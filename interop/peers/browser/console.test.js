// Walks the console's flows, for interop/page/console_test.go.

const assert = require("node:assert/strict");
const {
  api, cells, click, deleteNamed, download, follow, loading, look, main, markup, page, password, role, run, see, signIn, submit, type, visit,
} = require("./driver.js");

async function firstSteps() {
  await visit("");
  await see("tidemark produce hello");
  await look("empty");
  await follow("Tables");
  await see("Write your first table");
  await follow("Topics");

  for (const key of ["/", "Tab", "Enter", ..."hello", "Tab", "2", "Tab", "Tab", ..."retention.mz=1", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await page.getByRole("dialog").getByRole("alert").getByText("retention.ms").waitFor();
  await look("create");
  await type("Settings, one per line", "retention.ms=86400000");
  await submit("Create");

  await click("Produce a record");
  await type("Value", '{"n": 1}');
  await type("Headers, one per line", "a=b=c");
  await look("produce");
  await submit("Produce");
  await submit("Live tail");
  await api("POST topic/record?name=hello", { value: "just now" });
  await see("just now");
  assert.deepEqual(await cells("Records", 5), ["just now", '{"n": 1}']);
  await page.route("**/topic/search*", (route) => route.fulfill({ status: 403, json: { error: "the right was revoked" } }));
  await page.locator(".badge").getByText("stopped").waitFor();
  assert.equal(await page.locator(".badge").getByText("live").count(), 0);
  await page.unrouteAll();

  const escaped = String.raw`{"name":"Zo\u00eb M\u00fcller \ud83d\ude00","kept":"\\u0041 \u0022 \u202e","note":"a value that is longer than a phone is wide"}`;
  await api("POST topic/record?name=hello", { key: "customer-0000000000017", value: escaped });
  await page.setViewportSize({ width: 390, height: 844 });
  await visit("topic?name=hello");
  for (const cell of await role("table", "Records").locator("td:is(.key, .wide)").all()) {
    const box = await cell.boundingBox();
    assert.ok(box.x + box.width <= 390 && box.width > 300, "a key or value is off a phone's screen");
  }
  await look("phone-records");
  await visit("topic?name=hello&text=müller");
  assert.equal(await page.locator("mark").textContent(), "Müller");
  await loading(() => role("table", "Records").getByRole("link").first().click());
  await see('"Zoë Müller 😀"');
  await see(String.raw`"\\u0041 \u0022 \u202e"`);
  await look("phone-record");
  await page.setViewportSize({ width: 1280, height: 800 });
  await visit("topic?name=hello");

  await click("Produce a record");
  await type("Key", "gone");
  await page.getByLabel("Tombstone").check();
  await submit("Produce");
  assert.deepEqual([(await cells("Records", 4))[0], (await cells("Records", 5))[0]], ["gone", "tombstone"]);

  await follow("Settings");
  await click("Edit retention.ms");
  await type("Value", "7200000");
  await type("Type hello to confirm", "hello");
  await submit("Save");
  await see("7200000 (2 h)");
  await look("settings");

  await follow("Ingestions");
  await click("Create ingestion");
  await type("Name", "greetings");
  await type("Topic", "hello");
  await page.getByLabel("Start at").selectOption("end");
  await type("Fields to exclude", 'user.email, "a,b"');
  await look("create-ingestion");
  await submit("Create");
  await submit("Pause");
  await role("button", "Resume").waitFor();
  await look("ingestion");
  await click("Settings");
  assert.equal(await page.getByLabel("Fields to exclude").inputValue(), 'user.email, "a,b"');
  await type("Fields to exclude", "");
  await type("Rows to store", "value like 'hello%'");
  await page.getByLabel("Format").selectOption("raw");
  await submit("Save");
  await see("raw");
  await see("value like 'hello%'");
  await click("Delete ingestion");
  await type("Type greetings to confirm", "greetings");
  await submit("Delete");
  await visit("topic?name=hello");

  await click("Delete topic");
  await type("Type hello to confirm", "hell");
  assert.ok(await role("button", "Delete").isDisabled());
  await type("Type hello to confirm", "hello");
  await submit("Delete");
  await see("There are no topics that you may see.");
}

async function valuesWithoutAColumn() {
  await api("POST topic?name=prices", { partitions: 1 });
  for (const value of ['{"price": 1}', '{"price": {"net": 2}}', '{"price": 3}']) await api("POST topic/record?name=prices", { value });
  await api("POST ingestion?name=prices", { topic: "prices", table: "prices" });
  await visit("ingestion?name=prices");
  const fact = (name) => page.locator(".facts div", { hasText: name }).locator("dd").textContent();
  assert.deepEqual([await fact("With values in _rest"), await fact("Commonest paths in _rest")], ["1", "price (1)"]);
  await look("rest");
}

async function rebuilds() {
  await visit("table?name=prices");
  await click("Rebuild");
  await type("Primary key", "price");
  await click("Check");
  await see("The rebuild would stop");
  await look("rebuild-check");
  await submit("Start");
  await see("The rebuild has stopped");
  await look("rebuild-stopped");

  await visit("ingestion?name=prices");
  await click("Rebuild");
  await type("Buckets", "2");
  await type("Columns from nested fields", "net=price.net");
  await click("Check");
  await see("No record was decoded");
  await look("rebuild-ingestion");
  await page.route("**/table/rebuild?*", (route) => route.fulfill({
    json: { owner: "", may: { start: true, cancel: true }, rebuild: { state: "running", table_id: 1, started_ms: 0, done: 1200, total: 5000 } },
  }));
  await submit("Start");
  await see("1,200 of 5,000 rows");
  await role("button", "Cancel rebuild").waitFor();
  await look("rebuild-running");
  await page.unrouteAll();
  await see("The old table can be read as");
  await see("net=price.net");
  await look("rebuild-done");
  await loading(() => page.getByRole("link", { name: /prices__old_/ }).click());
  await see("belongs to a rebuild of");
  assert.equal(await page.getByRole("button", { name: "Rebuild" }).count(), 0);
  await visit("sql");
  const names = await role("combobox", "Insert a table's name").textContent();
  assert.match(names ?? "", /prices/);
  assert.doesNotMatch(names ?? "", /__old_/);
}

async function records() {
  await visit("topics");
  await look("topics");
  await follow("orders");
  assert.deepEqual((await cells("Records", 4)).slice(0, 2), ["order-299", "order-298"]);
  await click("Load more");
  await see("order-200");
  await type("Search", "ORDER-17");
  await submit("Search");
  await loading(() => page.reload());
  await see("11 matching records · that is all");
  await look("search");

  await visit("topic?name=orders&partition=1");
  await page.getByLabel("Start at").selectOption("Offset");
  await type("First offset", "98");
  await submit("Search");
  assert.deepEqual(await cells("Records", 4), ["order-295", "order-298"]);
  await page.getByLabel("Start at").selectOption("Time");
  await type("Local time", "2024-01-01T05:34:50");
  await submit("Search");
  assert.deepEqual(await cells("Records", 4), ["order-292", "order-295", "order-298"]);

  await page.route("**/topic/search*", () => {}); // a search that never ends
  await click("Search");
  await click("Cancel");
  await see("Cancelled.");
  await page.unrouteAll();
  await follow("Partitions");
  assert.deepEqual(await cells("Partitions", 6), ["100", "100", "100"]);
  await look("partitions");

  await visit("topic?name=odd&from=oldest");
  assert.deepEqual((await cells("Records", 5)).slice(1, 4), [markup, "hex 00 ff 41", "tombstone"]);
  await look("odd-records");
  await loading(() => role("table", "Records").getByRole("link").first().click());
  assert.equal(await role("region", "Value").locator("pre").textContent(), '{\n  "id": 12345678901234567890,\n  "tags": [\n    "a,\\"b",\n    {}\n  ]\n}');
  assert.deepEqual(await cells("Headers", 2), [markup]);
  await look("record");
  await visit("record?name=odd&partition=0&offset=2");
  await see("00000000 00 ff 41");
  await visit("record?name=odd&partition=0&offset=4");
  await see("Only the beginning is shown.");
  assert.equal((await download("Download")).length, 10 << 20);
  await look("large-record");
}

async function groups() {
  await visit("groups");
  await look("groups");
  await follow(markup);
  await see("The group is 170 records behind and has no members.");
  assert.deepEqual(await cells("Partitions", 6), ["90", "80", "0"]);
  await click("Reset offsets");
  await click("Preview");
  await see("repeats 20 records");
  await look("reset");
  await type(`Type ${markup} to confirm`, markup);
  await submit("Reset");
  assert.deepEqual(await cells("Partitions", 6), ["100", "100", "100"]);
  await visit("group?name=billing");
  assert.deepEqual(await cells("Members", 1), [markup]);
  await look("group");
  await visit("group?name=never-commits");
  await see("The lag of 3 partitions is unknown");
  await look("group-without-commits");

  await follow("Captures");
  await see("tidemark capture create");
  await follow("Transactions");
  assert.deepEqual(await cells("Transactions", 1), [markup]);
  await look("transactions");
  await follow("Access");
  assert.deepEqual([await cells("Users", 1), await cells("ACLs", 5)], [["admin", "guest"], ["orders"]]);
  await look("access");
}

async function tables() {
  await visit("tables");
  await role("cell", "120").waitFor();
  await look("tables");
  await follow("default.numbers");
  await see("Rows 71 to 120 of 120");
  await page.locator("dd").getByText("120").waitFor();
  await submit("Previous");
  assert.equal((await cells("Rows", 2))[0], "20");

  await visit("table?name=users");
  await type("Where", "idd > 1");
  await submit("Filter");
  await see("position 1");
  await type("Where", "id = 1");
  await submit("Filter");
  assert.deepEqual(await cells("Rows", 1), ["1"]);
  assert.doesNotMatch(String(await download("Download CSV")), /9007199254740993/);
  await look("filter");

  await visit("table?name=users");
  assert.deepEqual(await cells("Rows", 2), ["=1+1", markup]);
  await page.locator("summary").click();
  await page.getByLabel("city").uncheck();
  await look("rows");
  await submit("Apply");
  assert.equal(String(await download("Download CSV")), `\ufeffid,${markup}\n1,"'=1+1"\n9007199254740993,${markup}\n`);
  assert.equal(String((await download("Download Parquet")).subarray(-4)), "PAR1");
  await role("searchbox", "id").fill("9007199254740993");
  await submit("Look up");
  assert.deepEqual([await cells("Rows", 1), await cells("Rows", 3)], [["9007199254740993"], []]);

  await follow("Changelog");
  assert.deepEqual(await cells("Rows", 2), ["+I", "+I", "-U", "+U"]);
  await look("changelog");
  await follow("Schema");
  assert.deepEqual(await cells("Columns", 4), ["", "", "new"]);
  await look("schema");
  await follow("Buckets");
  assert.deepEqual(await cells("Buckets", 5), ["4"]);
  await look("buckets");
  await follow("Connect");
  await see('for_path("default", "users")');
  await see(`db.sql('select * from "users" limit 100')`);
  await see(/^jdbc:arrow-flight-sql:\/\/127.0.0.1:\d+\?useEncryption=false$/);
  await look("connect");

  await visit("table?name=totals&tab=changelog");
  await see("sum(n)");
  await see("This bucket has no rows.");
}

async function sql() {
  await visit("table?name=users");
  await follow("Query with SQL");
  assert.equal(await page.getByRole("table").count(), 0, "a link ran a statement");
  await role("textbox", "Statement").waitFor();
  await click("Run");
  await see("2 rows");
  assert.deepEqual(await cells("Result", 2), ["=1+1", markup]);
  assert.equal(String(await download("Download CSV", "button")), `\ufeffid,${markup},city\n1,"'=1+1",Bergen\n9007199254740993,${markup},\n`);
  assert.equal(String((await download("Download Parquet", "button")).subarray(-4)), "PAR1");
  await look("sql");

  // As doubles, the ids are equal and so are the prices.
  await run(`select 9223372036854775806 + n % 2 as id, 12345678901234567890.11 - n * 0.01 as price,
    timestamptz '2026-01-31 09:00:00+01' + to_milliseconds(500 * n) as "at", uuid '123e4567-e89b-12d3-a456-426614174000' as key
    from numbers where n < 2 order by n`);
  assert.deepEqual(await cells("Result", 3), ["2026-01-31T08:00:00Z", "2026-01-31T08:00:00.5Z"]);
  assert.equal((await cells("Result", 4))[0], "123e4567-e89b-12d3-a456-426614174000");
  await click("id");
  assert.deepEqual(await cells("Result", 1), ["9223372036854775807", "9223372036854775806"]);
  await click("price");
  assert.deepEqual(await cells("Result", 2), ["12345678901234567890.11", "12345678901234567890.10"]);
  await click("at");
  assert.deepEqual(await cells("Result", 3), ["2026-01-31T08:00:00Z", "2026-01-31T08:00:00.5Z"]);

  await run(`select concat('${markup}', n // 20) as part, sum(n - 40) as total\nfrom numbers\ngroup by 1 order by 1`);
  await role("img", "total by part").hover({ position: { x: 5, y: 5 } });
  assert.equal(await page.locator(".reading").textContent(), `${markup}0 -610`);
  await look("sql-bars");
  await run("select date '2026-01-01' + n::int as day, round(50 + n / 3 + 10 * sin(n / 5), 1) as level from numbers");
  assert.equal(await role("combobox", "As").inputValue(), "line");
  await look("sql-line");
  await run("select n, n * n as square from numbers order by n limit 7");
  await see("The statement's LIMIT ends the chart after 7 rows");
  await run(`select date '2026-01-01' + (n // 2)::int as day, if(n % 2, '${markup}', 'even') as side, n as up, -n as down from numbers order by n`);
  await click("Chart");
  await role("checkbox", "down").check();
  assert.deepEqual(await page.locator(".legend span").allTextContents(), ["● even up", "● even down", `● ${markup} up`, `● ${markup} down`]);
  await role("img", "up, down by day").hover({ position: { x: 1, y: 5 } });
  assert.deepEqual(await page.locator(".reading b").allTextContents(), ["0", "0", "1", "-1"]);
  await look("sql-series");
  await page.setViewportSize({ width: 390, height: 844 });
  await look("phone-sql");
  await page.setViewportSize({ width: 1280, height: 800 });

  await type("Statement", "from us");
  await page.keyboard.press("Tab");
  await page.keyboard.type(" u where 'ci");
  assert.equal(await role("listbox", "Names").getByRole("option").count(), 0, "a name was offered within a constant");
  await page.keyboard.type("' = u.");
  await role("option", "city").waitFor();
  await look("sql-names");
  for (const key of ["ArrowDown", "Tab"]) await page.keyboard.press(key);
  assert.equal(await role("textbox", "Statement").inputValue(), `from users u where 'ci' = u."${markup}"`);

  await run("insert into totals values (1, 2), (2, 3)");
  await see("Inserted 2 rows");
  assert.equal(await role("button", "Download CSV").count(), 0);

  await run("select a.n from numbers a, numbers b");
  await see("The result is cut after 10,000 rows.");
  await look("sql-cut");
  await run("select n,\n  nn + 1 from numbers");
  await page.getByRole("alert").getByText('"nn"').first().waitFor();
  await look("sql-error");

  // The server has one worker, which the last statement gets only if these two have ended.
  for (const end of [() => click("Cancel").then(() => see("Cancelled.")), () => follow("Topics")]) {
    await type("Statement", "select sum(sin(range)) from range(1000000000000000)");
    await Promise.all([page.waitForRequest("**/sql"), click("Run")]);
    await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().endsWith("/sql")), end()]);
  }
  await follow("SQL");
  assert.match(await role("textbox", "Statement").inputValue(), /sin\(range\)/);
  await run("select 6 * 7");
  assert.deepEqual(await cells("Result", 1), ["42"]);
}

async function appearance() {
  const red = () => page.evaluate(() => Number(getComputedStyle(document.body).backgroundColor.match(/\d+/)));
  await visit("");
  await see("Groups furthest behind");
  assert.equal(await page.getByRole("img", { name: "over time" }).count(), 4);
  await page.setViewportSize({ width: 1100, height: 800 });
  const tops = await page.locator(".columns > *").evaluateAll((charts) => charts.map((chart) => chart.getBoundingClientRect().top));
  assert.equal(tops[2], tops[3], "a chart is alone in its row");
  await page.emulateMedia({ colorScheme: "dark" });
  assert.ok((await red()) < 50);
  await look("overview-dark");
  await page.getByLabel("Theme").selectOption("Light");
  assert.ok((await red()) > 200);
  await page.setViewportSize({ width: 400, height: 800 });
  await look("narrow");
}

async function schemas() {
  const closed = (properties) => JSON.stringify({ type: "object", title: markup, additionalProperties: false, properties });
  await visit("schemas");
  await see("No schemas.");
  await click("Register a schema");
  await type("Subject", markup);
  await role("combobox", "Type").selectOption("JSON");
  await role("textbox", "Schema").fill(closed({ id: { type: "integer" } }));
  await submit("Register");
  await click("New version");
  await role("textbox", "Schema").fill(closed({ id: { type: "string" } }));
  await click("Register");
  await see("#/properties/id");
  await look("schema-refused");
  await click("Cancel");
  await click("Compatibility");
  await role("combobox", "Level").selectOption("NONE");
  await submit("Save");
  await click("New version");
  await role("textbox", "Schema").fill(closed({ id: { type: "string" } }));
  await submit("Register");
  await loading(() => role("combobox", "Version").selectOption("1"));
  await see('"integer"');
  await look("subject");
  await follow("Schemas");
  assert.deepEqual([await cells("Subjects", 1), await cells("Subjects", 3)], [[markup], ["2"]]);
  await look("schemas");
  await follow(markup);
  await deleteNamed("Delete subject", markup);
  await see("No schemas.");
}

async function administration() {
  await visit("topic?name=odd&tab=partitions");
  await click("Add partitions");
  await type("Partitions in all", "3");
  await submit("Add");
  assert.deepEqual(await cells("Partitions", 1), ["0", "1", "2"]);

  await visit(`group?name=${encodeURIComponent(markup)}`);
  await deleteNamed("Delete group", markup);
  assert.deepEqual(await cells("Groups", 1), ["billing", "never-commits"]);

  await visit("access");
  await click("Create user");
  await type("Name", "carol");
  await type("Password", password);
  await type("Password again", "another");
  await click("Create");
  await see("The passwords differ.");
  await type("Password again", password);
  await submit("Create");
  await click("Add ACL");
  await type("User", "carol");
  await role("combobox", "Resource").selectOption("cluster");
  await look("acl");
  await submit("Add");
  assert.deepEqual(await cells("ACLs", 5), ["kafka-cluster", "orders"]);
  await look("access-editable");
  await signIn("carol");
  await visit("access");
  assert.deepEqual(await cells("Users", 1), ["admin", "carol", "guest"]);
  assert.equal(await page.getByRole("button", { name: /Create|Add|Delete/ }).count(), 0);
  await signIn("admin");
  await visit("access");
  await click("Delete: allow User:carol to describe cluster kafka-cluster");
  await submit("Delete");
  await deleteNamed("Delete carol", "carol");
  assert.deepEqual([await cells("Users", 1), await cells("ACLs", 5)], [["admin", "guest"], ["orders"]]);
}

async function views() {
  await visit("views");
  await see("tidemark view create");
  await click("Create view");
  await type("Name", "sizes");
  await type("Query", "select n, random() as r from numbers");
  await click("Show the plan");
  await see("a view cannot use random");
  await type("Query", `select n // 50 as part, count(*) as "${markup}" from numbers group by all`);
  await click("Show the plan");
  await see("The plan is add");
  await look("create-view");
  await submit("Create");
  await see(/^running$/);
  await click("Verify");
  await see("All 3 rows equal the query.");
  await look("view");
  await submit("Pause");
  await submit("Resume");
  await follow("Views");
  assert.deepEqual(await role("group", "What feeds what").locator("title").allTextContents(), ["default.sizes", "default.numbers"]);
  await look("views");
  await loading(() => role("group", "What feeds what").getByRole("link").first().click());
  await click("Delete view");
  await type("Type default.sizes to confirm", "default.sizes");
  await submit("Delete");
  await see("There are none yet.");
  await stuckPipeline();
}

async function stuckPipeline() {
  const send = (method, path, data) => page.evaluate(async ([method, path, data]) => {
    const { call } = await import(new URL("lib/api.js", document.querySelector("script[src]").src));
    await call(`${method} ${path[0]}`, path[1], data);
  }, [method, path, data]);
  await send("POST", ["ingestion", { name: "feed" }], { topic: "orders", table: "fed" });
  await visit("ingestion?name=feed");
  await page.locator(".facts div", { hasText: /^Records\s*300$/ }).waitFor(); // the lag is 300 before the table exists
  await send("POST", ["view", { name: "metres" }], { query: "select item, sum(metres) as metres from fed group by all" });
  await send("POST", ["ingestion/pause", { name: "feed" }], {});
  await send("POST", ["sql", {}], { statement: "create view longest as select max(metres) from fed" });
  await visit("views");
  assert.deepEqual(await cells("Plain views", 1), ["default.longest"]);
  await page.getByText("Show the query").click();
  await see("select max(metres) from fed");
  await see("The ingestion feed is paused");
  assert.deepEqual(await role("group", "What feeds what").locator("title").allTextContents(), ["default.metres", "default.longest", "orders", "feed", "default.fed"]);
  await look("views-stuck");
  await send("POST", ["sql", {}], { statement: "drop view longest" });
  await send("DELETE", ["view", { name: "metres", confirm: "metres" }]);
  await send("DELETE", ["ingestion", { name: "feed", confirm: "feed" }]);
}

async function withoutRights() {
  await signIn("guest");
  await visit("");
  assert.deepEqual(await cells("Topics", 1), ["orders"]);
  await follow("orders");
  await see("You may not read the records");
  assert.equal(await page.getByRole("button", { name: /Produce|Delete|Search/ }).count(), 0);
  await look("guest");
  await follow("SQL");
  await run("select id from users");
  await see("User:guest is not authorized");
  await run("select max(id) from users"); // in a worker, which is not told of the table
  await see("does not exist");
  for (const hash of ["topic?name=odd", "table?name=users", "group?name=billing", "access"]) {
    await visit(hash);
    await see("Not allowed");
  }
}

const scenarios = {
  /** For capture/commands.py, whose database has the table orders, and the table unusable, which cannot be published. */
  async capture() {
    const { CAPTURE_NAME: name, CAPTURE_SOURCE: source } = process.env;
    await signIn();
    await visit("captures");
    await click("Create capture");
    await type("Name", name);
    await type("Source", source);
    await type("Tables to capture", "public.*, unusable");
    await click("Create");
    await see("REPLICA IDENTITY DEFAULT;");
    await see("max_slot_wal_keep_size");
    await look("create-capture");
    await type("Tables to exclude", "unusable");
    await submit("Create");
    await see("following");
    await submit("Pause");
    await click("Settings");
    await type("Columns to exclude", "orders.tags");
    await submit("Save");
    await submit("Resume");
    await click("Verify");
    await submit("Start");
    await see(/^equal$/);
    assert.deepEqual(await cells("Captured tables", 6), ["tags"]);
    await look("capture");
    await follow("Captures");
    await follow(name);
    await click("Delete capture");
    await type(`Type ${name} to confirm`, name);
    await submit("Delete");
  },

  /** Has 100 models: ten tables, each with a chain of ten views. In the first chain, the fifth is materialized. */
  async project() {
    await signIn("admin");
    await page.setViewportSize({ width: 1366, height: 768 });
    const model = (chain, step) => (step < 0 ? `raw.source_${chain}` : `analytics.chain_${chain}_model_${step}`);
    const models = (chain, last) => Array.from({ length: last + 2 }, (_, at) => model(chain, at - 1)).sort();
    for (let chain = 0; chain < 10; chain++) {
      for (let step = -1; step < 10; step++) {
        const kind = chain === 0 && step === 4 ? "materialized view" : "view", name = model(chain, step);
        const statement = step < 0 ? `create table ${name} (n int)` : `create ${kind} ${name} as select n from ${model(chain, step - 1)}`;
        await api("POST sql", { statement });
      }
    }
    await visit("");
    for (const hasText of [/^Tables\s*10$/, /^Views\s*100$/]) await page.locator(".facts div", { hasText }).waitFor();
    await look("project-overview");
    const menu = role("navigation", "Sections");
    assert.ok(await menu.evaluate((nav) => nav.scrollWidth <= nav.clientWidth), "a section is hidden");
    assert.ok(await menu.evaluate((nav) => nav.parentElement.clientHeight < 1.2 * nav.clientHeight), "the header wraps");

    const boxes = async () => (await page.locator(".flow title").allTextContents()).sort();
    await follow("Views");
    assert.equal((await boxes()).length, 110);
    await look("project");
    await type("Filter views", "absent");
    assert.deepEqual(await boxes(), []);
    await type("Filter views", "chain_0_model_4");
    assert.deepEqual(await boxes(), models(0, 5), "the next model matches by its source");
    await look("project-filtered");
    await follow("Sources and readers");
    assert.deepEqual(await boxes(), models(0, 9));
    assert.equal(await page.locator(".flow path").count(), 10);
    await page.waitForFunction(() => document.querySelector(".flow [aria-current=true]").getBoundingClientRect().right < innerWidth);
    await look("project-lineage");
  },

  /** For an empty server. */
  async firstSteps() {
    await signIn("admin");
    for (const flow of [firstSteps, valuesWithoutAColumn, rebuilds]) await flow();
  },

  async flows() {
    await signIn("admin");
    for (const flow of [records, groups, tables, sql, views, appearance, schemas, administration, withoutRights]) await flow();
  },

  /** For a server without a login, whose disk is full and that finds no Python. */
  async problems() {
    await signIn();
    await visit("");
    await see("Needs attention");
    await page.locator("main .notice").getByText(/disk/).first().waitFor();
    await look("problem");
    await visit("sql");
    await run("select 1 + 1");
    await page.getByRole("alert").getByText("pip install").first().waitFor();
    await look("sql-without-python");
  },

  /** Prints the median time from a change of the URL to the first frame with the complete view. */
  async timing() {
    await signIn();
    await visit("tables");
    const figures = {};
    for (const hash of ["", "topics", "topic?name=t0", "groups", "group?name=g0"]) {
      const times = [];
      while (times.length < 7) {
        times.push(await page.evaluate(async (hash) => {
          const began = performance.now();
          document.querySelector("main").ariaBusy = "true";
          location.hash = `#/${hash}`;
          while (!document.querySelector("main[aria-busy=false]:not(:has(progress))")) await new Promise(requestAnimationFrame);
          return performance.now() - began;
        }, hash));
        assert.equal(await page.locator("main > .notice.error").count(), 0);
        await visit("tables");
      }
      figures[`${hash.split("?")[0] || "overview"}-ms`] = times.sort((a, b) => a - b)[3];
    }
    console.log(JSON.stringify(figures));
  },
};

main(scenarios);
