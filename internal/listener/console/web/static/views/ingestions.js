import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { count, offset } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { callButton, deleteButton, offer, pauseButton, stateBadge, trackChanges } from "../lib/manage.js";
import { go, href, link } from "../lib/view.js";
import { actionButton, badge, button, check, checkButton, dialog, facts, field, heading, items, notice, select, toast } from "../lib/widgets.js";
import { watchRebuild } from "./rebuild.js";

/** @import { View } from "../lib/view.js" */

/** @param {API.Ingestion} i */
const state = (i) => (i.reason && i.state !== "running" ? badge("error", i.state) : stateBadge(i.state));

/** Those from before a new start count only as unresolved. @param {API.Ingestion} i */
const remainingErrors = (i) => Math.max(i.errors, (i.unresolved ?? 0) - i.missed);

function formatSelect() {
  return select([["", "Detect"], ["json", "JSON"], ["avro", "Avro"], ["protobuf", "Protobuf"], ["json-schema", "JSON Schema"], ["debezium", "Debezium"], ["otlp", "OpenTelemetry"], ["raw", "Raw bytes"]]);
}

function onErrorSelect() {
  return select([["table", "Goes to the errors table"], ["pause", "Pauses the ingestion"]]);
}

/** The inputs that choose what is stored. `read` and `changed` return members of a definition. @param {Partial<API.Ingestion>} i */
function choices(i) {
  /** @param {string} placeholder @param {string | undefined} value */
  const input = (placeholder, value) => h("input", { spellcheck: false, placeholder, value: value ?? "" });
  const where = input("all, or such as type = 'push'", i.where);
  const exclude = input("none, or such as user.email", i.exclude?.join(", "));
  const columns = input("none, or such as repo_id=repository.id", i.columns?.map((c) => `${c.name}=${c.path}`).join(", "));
  const softDeletes = h("input", { checked: Boolean(i.soft_deletes) }), sharedKeys = h("input", { checked: Boolean(i.shared_keys) });
  const skipUnmatched = h("input", { checked: Boolean(i.skip_unmatched) });
  /** A comma within double quotes is part of a name. @param {HTMLInputElement} list */
  const paths = (list) => (list.value.match(/(?:"[^"]*"?|[^,"])+/g) ?? []).map((item) => item.trim()).filter(Boolean);
  /** @param {string} item */
  const column = (item) => {
    const [name = "", ...path] = item.split("=");
    return { name: name.trim(), path: path.join("=").trim() };
  };
  const read = () => ({
    where: where.value.trim(), exclude: paths(exclude), columns: paths(columns).map(column), soft_deletes: softDeletes.checked, shared_keys: sharedKeys.checked,
    skip_unmatched: skipUnmatched.checked,
  });
  return {
    fields: [field("Rows to store", where), field("Fields to exclude", exclude), field("Columns from nested fields", columns),
      check("Keep deleted rows, with the time in _deleted_at", softDeletes), check("Rows may replace those of other topics", sharedKeys),
      check("Skip unmatched records, and keep the earlier row of their key", skipUnmatched)],
    read,
    changed: trackChanges(read),
  };
}

/** A pattern and its table are no names to link to. @param {API.Ingestion} i @param {"topic" | "table"} kind */
function end(i, kind) {
  if (!i.topics) return link(kind, i[kind]);
  return h("code", {}, kind === "topic" ? i.topics : i.table);
}

/** @param {API.Answers["POST ingestion/check"]} checked */
function tablePreview({ columns, options, topics, warning }) {
  /** @type {List<API.Column>} */
  const list = new List("New table", "", [
    { title: "Column", cell: (c) => c.name },
    { title: "Type", cell: (c) => c.type },
    { title: "", cell: (c) => options?.primary_key?.includes(c.name) && badge("accent", "key") },
  ]);
  const otherwise = topics ? `These topics match: ${topics.join(", ")}.` : warning === "" &&
    "No fault was found. The table exists, or the topic has no records yet that tell its columns.";
  return [warning !== "" && notice("warning", warning), columns ? list.show(columns) : otherwise && notice("soft", otherwise)];
}

/** @param {string} [ofTopic] */
function createIngestion(ofTopic = "") {
  const [name, topic] = [0, 1].map(() => h("input", { required: true, spellcheck: false, value: ofTopic }));
  const table = h("input", { spellcheck: false, placeholder: "same as the name" });
  const key = h("input", { spellcheck: false, placeholder: "none: every record is a row" });
  const format = formatSelect();
  const isPattern = h("input");
  const from = select([["", "The oldest record"], ["end", "New records only"]]);
  const onError = onErrorSelect();
  const parts = ["key", "headers", "timestamp", "partition", "offset", "topic", "type"].map((part) => ({ part, box: h("input") }));
  const lake = h("input");
  const chosen = choices({});
  const definition = () => ({
    [isPattern.checked ? "topics" : "topic"]: topic.value.trim(),
    table: table.value.trim() || name.value.trim(),
    format: format.value,
    on_error: onError.value,
    from: from.value ? { before_end: 0 } : {},
    include: parts.filter(({ box }) => box.checked).map(({ part }) => part),
    ...chosen.read(),
    options: { primary_key: items(key), lake: lake.checked },
  });
  const preview = async (/** @type {AbortSignal} */ signal) =>
    tablePreview(await call("POST ingestion/check", { name: name.value.trim() }, definition(), signal));
  const submit = async () => {
    const created = await call("POST ingestion", { name: name.value.trim() }, definition());
    go(href("ingestion", { name: created.name }));
  };
  dialog({ title: "Create an ingestion", action: "Create", submit }, field("Name", name),
    h("div", "row", field("Topic", topic, "grow"), field("Table", table, "grow")),
    check("A regular expression: each match fills its own table, such as shop.$1", isPattern),
    h("div", "row", field("Format", format, "grow"), field("Start at", from, "grow")),
    field("Primary key", key), field("A record that does not fit", onError), ...chosen.fields,
    h("div", "row", parts.map(({ part, box }) => check(`_${part}`, box))), check("Also keep it as an Iceberg table", lake),
    ...checkButton("Preview the table", preview));
}

/** @param {string} name */
async function alterIngestion(name) {
  const i = await call("GET ingestion", { name });
  const format = formatSelect(), onError = onErrorSelect();
  const keyColumns = h("input", { spellcheck: false, placeholder: "none", value: (i.key_columns ?? []).join(", ") });
  const chosen = choices(i);
  format.value = i.format ?? "";
  onError.value = i.on_error;
  const submit = async () => {
    // Only what was changed: the members of a pattern have detected formats of their own.
    const set = {
      ...(format.value !== (i.format ?? "") && { format: format.value }),
      ...(onError.value !== i.on_error && { on_error: onError.value }),
      ...(items(keyColumns).join() !== (i.key_columns ?? []).join() && { key_columns: items(keyColumns) }),
      ...chosen.changed(),
    };
    await call("PATCH ingestion", { name }, { set });
    go();
  };
  dialog({ title: `Settings of ${name}`, action: "Save", submit }, field("Format", format), field("A record that does not fit", onError),
    field("Columns from the record's key", keyColumns), ...chosen.fields);
}

/** @param {API.Ingestion} i */
const hasAcceptableWarning = (i) => Boolean(i.unresolved || i.warning?.includes("'tidemark ingest accept "));

/** @param {string} name */
function acceptDifferences(name) {
  const submit = async () => {
    await call("POST ingestion/accept", { name }, {});
    toast(`Reads no longer warn of what ${name} has left out so far`);
    go();
  };
  dialog({ title: `Accept the table of ${name} as it is`, action: "Accept", submit },
    h("p", {}, "Reads stop warning that the table lacks records, or may differ from its source. A later error begins a new warning."),
    h("p", {}, "Rejected records stay in the errors table, and a replay can still store them."));
}

/** @returns {List<API.Ingestion>} */
function ingestionList() {
  return new List("Ingestions", "An ingestion fills a table from a topic. There are none yet.", [
    { title: "Name", value: (i) => i.name, cell: (i) => link("ingestion", i.name) },
    { title: "State", value: (i) => i.state, cell: state },
    { title: "Topic", value: (i) => i.topics ?? i.topic, cell: (i) => end(i, "topic") },
    { title: "Table", value: (i) => i.table, cell: (i) => end(i, "table") },
    numeric("Lag", (i) => i.lag),
    numeric("Records", (i) => i.records),
    numeric("Errors", remainingErrors),
  ]);
}

/** @param {View} view @param {string} [topic] */
const createButton = ({ session: { may } }, topic) => may.read && may.write && button("Create ingestion", () => createIngestion(topic), "primary");

/** The ingestions of one topic. @param {View} view @param {boolean} mayRead */
export async function ingestionsTab(view, mayRead) {
  const list = ingestionList();
  await view.watch("GET ingestions", ({ ingestions }) => list.show(ingestions.filter((i) => i.topic === view.name)));
  return [h("div", "row", h("span", "grow"), mayRead && createButton(view, view.name)), list.element];
}

/** @param {View} view */
export async function ingestions(view) {
  const list = ingestionList();
  await view.watch("GET ingestions", ({ ingestions }) => list.show(ingestions));
  return [heading("Ingestions", view.filter("Filter ingestions", list.filter), createButton(view)), list.element];
}

/** @param {View} view */
export async function ingestion(view) {
  const { name } = view, summary = h("div", "stack"), actions = h("div", "row");
  /** @type {List<API.IngestionPartition>} */
  const list = new List("Partitions", "", [
    { title: "Partition", value: (p) => p.partition },
    numeric("Offset", (p) => p.offset, offset),
    numeric("End", (p) => p.end, offset),
    numeric("Lag", (p) => (p.end < 0 ? -1 : Math.max(p.end - p.offset, 0))),
  ]);
  const details = h("div", "stack", list.element);
  const first = await view.watch("GET ingestion", (i) => {
    const errors = remainingErrors(i);
    const changes = [
      pauseButton("ingestion", name, i.state), Boolean(i.skippable) && callButton("Skip the record", "POST ingestion/resume", name, { skip: true }),
      actionButton("Settings", () => alterIngestion(name)), errors > 0 && callButton("Replay errors", "POST ingestion/replay", name),
      hasAcceptableWarning(i) && button("Accept", () => acceptDifferences(name)),
    ];
    offer(actions, ...(i.may.change ? changes : []),
      i.may.delete && deleteButton("ingestion", name, "Its position in the topic is lost. The topic and the table stay."));
    const lastError = i.last_error && notice("warning", `Last error: ${i.last_error}`);
    fill(summary, i.reason && notice(i.state === "running" ? "warning" : "error", i.reason), i.warning && notice("warning", i.warning), lastError, facts({
      State: state(i), Topic: end(i, "topic"), Table: end(i, "table"), Format: i.format || "detected", Node: offset(i.node),
      "Rows to store": i.where ?? false, "Excluded fields": i.exclude?.join(", ") ?? false, "Soft deletes": Boolean(i.soft_deletes) && "yes",
      "Columns from nested fields": i.columns?.map((c) => `${c.name}=${c.path}`).join(", ") ?? false, "Shared keys": Boolean(i.shared_keys) && "yes",
      Lag: count(i.lag), Records: count(i.records), Filtered: Boolean(i.where || i.filtered) && count(i.filtered ?? 0),
      Errors: errors > 0 && !i.topics ? h("a", { href: href("table", { name: i.errors_table }) }, count(errors)) : count(errors),
      Replay: i.replay ? (i.replay.running ? "running" : `${count(i.replay.moved)} moved, ${count(i.replay.kept)} kept`) : false,
      "With values in _rest": Boolean(i.rest) && count(i.rest ?? 0),
      "With a time cut to microseconds": Boolean(i.cut) && count(i.cut ?? 0),
      "Commonest paths in _rest": i.rest_paths?.map((p) => `${p.path} (${count(p.values)})`).join(", ") ?? false,
      "Values of another type": i.misfits?.map((m) => `${m.path} (${count(m.values)}): ${m.command}`).join("; ") ?? false,
      "Changed no row": Boolean(i.skipped) && count(i.skipped ?? 0), "Deletes that found no row": Boolean(i.unmatched) && count(i.unmatched ?? 0),
      "Errors superseded": Boolean(i.replay?.superseded) && count(i.replay?.superseded ?? 0),
      "Missed by retention": i.missed > 0 && count(i.missed), "Tombstones skipped": i.tombstones > 0 && count(i.tombstones),
    }));
    if (i.topics) fill(details, (i.members ?? []).map((member) => link("ingestion", member)));
    else list.show(i.partitions);
  });
  const refill = async () => ({ name, ...choices(await call("GET ingestion", { name })) });
  const rebuild = first.topics || name.startsWith("rebuild@") ? undefined : await watchRebuild(view, first.table, refill);
  return [heading(name, first.may.change && rebuild?.actions, actions), rebuild?.status, summary, details];
}
