// The dialogs that change captures.

import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { trackChanges } from "../lib/manage.js";
import { go, href } from "../lib/view.js";
import { check, dialog, field, items, notice, snippet, toast } from "../lib/widgets.js";

/** Problems, and the SQL that removes them. @param {API.CaptureProblem[]} problems */
function remedies(problems) {
  const sql = problems.flatMap((p) => p.sql ?? []).join("\n");
  return [...problems.map((p) => notice("error", p.text)), sql && h("p", {}, "An administrator of the source must run:"), sql && snippet(sql)];
}

/** The inputs of the settings that can change. `read` and `changed` return members of a request. @param {Partial<API.Capture>} c */
function settings(c) {
  /** @param {string} placeholder @param {string[]} [values] */
  const input = (placeholder, values = []) => h("input", { spellcheck: false, placeholder, value: values.join(", ") });
  const from = h("input", { required: true, spellcheck: false, placeholder: "postgres://reader@db/shop", value: c.from ?? "" });
  const password = h("input", { type: "password", autocomplete: "new-password", placeholder: c.name ? "unchanged" : "none" });
  const ca = h("textarea", { rows: 2, spellcheck: false, placeholder: "PEM; turns on sslmode=verify-full", value: c.ca ?? "" });
  const tables = input("such as public.*", c.tables ?? ["public.*"]);
  const excludeTables = input("none", c.exclude_tables);
  const exclude = input("none, or such as users.email", c.exclude);
  const text = input("none, or such as orders.total", c.text);
  const rate = h("input", { type: "number", min: "0", placeholder: "no limit", value: String(c.copy_rate ?? "") });
  const read = () => ({
    from: from.value.trim(), password: password.value, ca: ca.value, tables: items(tables), exclude_tables: items(excludeTables),
    exclude: items(exclude), text: items(text), copy_rate: Number(rate.value),
  });
  return {
    fields: [
      field("Source", from), field("Password", password), field("Certificate authorities", ca),
      h("div", "row", field("Tables to capture", tables, "grow"), field("Tables to exclude", excludeTables, "grow")),
      h("div", "row", field("Columns to exclude", exclude, "grow"), field("Columns as text", text, "grow")), field("Rows to copy a second", rate),
    ],
    read,
    changed: trackChanges(read),
  };
}

export function createCapture() {
  const name = h("input", { required: true, spellcheck: false });
  const database = h("input", { spellcheck: false, placeholder: "same as the name" });
  const publication = h("input", { spellcheck: false, placeholder: "tidemark_NAME" });
  const lake = h("input"), softDeletes = h("input");
  const chosen = settings({}), findings = h("div", "stack");
  let shownWarnings = "";
  const submit = async () => {
    const query = { name: name.value.trim() };
    const body = { ...chosen.read(), database: database.value.trim(), publication: publication.value.trim(), lake: lake.checked, soft_deletes: softDeletes.checked };
    const { problems = [], warnings = [] } = await call("POST capture/check", query, body);
    const hasNewWarnings = warnings.length > 0 && String(warnings) !== shownWarnings;
    shownWarnings = String(warnings);
    fill(findings, warnings.map((warning) => notice("warning", warning)), remedies(problems));
    findings.scrollIntoView();
    if (problems.length > 0) throw new Error("Nothing was changed.");
    if (hasNewWarnings) throw new Error("Read the warnings, and press Create again to go on.");
    await call("POST capture", query, body);
    go(href("capture", query));
  };
  dialog({ title: "Create a capture", action: "Create", submit }, field("Name", name), ...chosen.fields,
    h("div", "row", field("Database of the new tables", database, "grow"), field("Publication", publication, "grow")),
    check("Keep deleted rows, with the time in _deleted_at", softDeletes), check("Also keep them as Iceberg tables", lake), findings);
}

/** @param {string} name */
export async function alterCapture(name) {
  const chosen = settings(await call("GET capture", { name }));
  const submit = async () => {
    await call("PATCH capture", { name }, chosen.changed());
    go();
  };
  dialog({ title: `Settings of ${name}`, action: "Save", submit }, ...chosen.fields);
}

/** @param {string} name */
export function verifyCapture(name) {
  const repair = h("input");
  const submit = async () => {
    await call("POST capture/verify", { name }, { repair: repair.checked });
    toast(`Verifying ${name}`);
    go();
  };
  dialog({ title: `Verify ${name}`, action: "Start", submit }, h("p", {}, "This reads every row of the source, while writes go on."),
    check("Mend the rows that differ", repair));
}

/** @param {string} name */
export function deleteCapture(name) {
  const leave = async () => go(href("captures"));
  const submit = async () => {
    const { left } = await call("DELETE capture", { name, confirm: name });
    toast(`Deleted ${name}`);
    if (left) dialog({ title: "The slot was not dropped", action: "Done", submit: leave }, ...remedies(left));
    else await leave();
  };
  dialog({ title: `Delete ${name}`, action: "Delete", confirm: name, submit }, notice("error", "Its slot and its own publication are dropped. The tables stay."));
}
