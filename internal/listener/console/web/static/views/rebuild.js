import { call, hasStatus } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { count, message, plural, size, time, visible } from "../lib/format.js";
import { offer } from "../lib/manage.js";
import { go, link } from "../lib/view.js";
import { actionButton, check, checkButton, dialog, field, items, notice, optionalNumber } from "../lib/widgets.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { View } from "../lib/view.js" */

/**
 * An ingestion whose topic is to be decoded again, with the inputs for its new settings.
 * @typedef {{name: string, fields: Child[], changed: () => object}} Refill
 */

/** @param {string[] | null | undefined} texts @param {string} [className] */
const lines = (texts, className = "") => (texts ?? []).map((text) => h("p", className, visible(text)));

/** @param {HTMLInputElement} input */
function renames(input) {
  return Object.fromEntries(items(input).map((item) => {
    const names = item.split("=").map((name) => name.trim());
    if (names.length !== 2) throw new Error(`Write a rename as OLD=NEW, not ${item}`);
    return names;
  }));
}

/** @param {API.RebuildCheck} result @param {boolean} readsRows */
function checkResult(result, readsRows) {
  const verdict = readsRows ? "Nothing was found that would stop the rebuild." : "The settings and the topic's offsets allow the rebuild. No record was decoded.";
  return [
    result.reason ? notice("error", `The rebuild would stop: ${result.reason}`) : notice("good", verdict), ...lines(result.findings),
    h("p", {}, `The table has ${plural(result.rows, "row")}. The new one needs about ${size(result.bytes)} beside it.`),
    result.left_out > 0 && !result.reason && notice("warning", `It would leave out ${plural(result.left_out, "row")}.`),
    h("p", "soft", "New columns: ", h("code", {}, visible(result.columns.map((c) => `${c.name} ${c.type}`).join(", ")))), ...lines(result.notes, "soft"),
  ];
}

/** @param {string} table @param {Refill} [refill] */
async function rebuildDialog(table, refill) {
  const { options } = await call("GET table", { name: table }), name = refill?.name ?? table;
  /** @param {string} placeholder @param {string[]} [value] */
  const input = (placeholder, value = []) => h("input", { spellcheck: false, placeholder, defaultValue: value.join(", ") });
  const buckets = h("input", { type: "number", min: "1", placeholder: "as now" });
  const primaryKey = input("none", options.primary_key), bucketKey = input("none", options.bucket_key), partitionBy = input("none, or such as day(at)", options.partition_by);
  const rename = input("such as cust=customer"), types = input("such as id int64"), add = input("such as city string"), drop = input("none");
  const where = input("all, or such as person != 7");
  const keep = h("select", {}, h("option", { value: "" }, "stop the rebuild"), h("option", { value: "first" }, "keep the first"), h("option", { value: "last" }, "keep the last"));
  const allowLoss = h("input"), typed = h("input", { autocomplete: "off", spellcheck: false });
  const confirmation = field(`This can lose data. Type ${visible(name)} to confirm`, typed);
  const loses = () => items(drop).length > 0 || where.value.trim() !== "" || keep.value !== "" || allowLoss.checked;
  const confirming = h("div", "stack");
  drop.oninput = where.oninput = keep.oninput = allowLoss.oninput = () => fill(confirming, loses() && confirmation);
  /** A list that was not edited is left out, so that it follows the renames. @param {HTMLInputElement} list */
  const edited = (list) => (list.value === list.defaultValue ? undefined : items(list));
  const body = () => ({
    buckets: optionalNumber(buckets), primary_key: edited(primaryKey), bucket_key: edited(bucketKey), partition_by: edited(partitionBy),
    rename: renames(rename), types: types.value.trim(), add: add.value.trim(), drop: items(drop), where: where.value.trim(), keep: keep.value,
    ...(refill && { set: refill.changed(), allow_loss: allowLoss.checked }),
  });

  const runCheck = async (/** @type {AbortSignal} */ signal) =>
    checkResult(await call(refill ? "POST ingestion/rebuild/check" : "POST table/rebuild/check", { name }, body(), signal), !refill);
  const submit = async () => {
    await call(refill ? "POST ingestion/rebuild" : "POST table/rebuild", { name, confirm: typed.value }, body());
    go();
  };
  const source = refill ? "by decoding the topic again" : "from the rows of this one";
  dialog({ title: `Rebuild ${name}`, action: "Start", submit },
    h("p", "soft", `A new table is built ${source}, and then takes its place. Readers and writers go on meanwhile.`),
    h("div", "row", field("Primary key", primaryKey, "grow"), field("Buckets", buckets, "grow")),
    h("div", "row", field("Bucket key", bucketKey, "grow"), field("Partitioned by", partitionBy, "grow")),
    h("div", "row", field("Rename columns", rename, "grow"), field("New types", types, "grow")),
    h("div", "row", field("Add columns", add, "grow"), field("Drop columns", drop, "grow")),
    h("div", "row", !refill && field("Keep only rows where", where, "grow"), field("Duplicates", keep, "grow")),
    ...(refill?.fields ?? []), refill && check("Swap even if the new table lacks rows of the old one", allowLoss), confirming,
    ...checkButton("Check", runCheck));
}

/** @param {API.Rebuild} r */
function progress(r) {
  const done = r.total > 0 ? `: ${count(r.done)} of ${plural(r.total, r.ingestion ? "record" : "row")}` : "";
  return [
    h("p", {}, `Rebuilding since ${time(r.started_ms)}${done}`),
    h("meter", { max: Math.max(r.total, 1), value: r.done, ariaLabel: "Progress of the rebuild" }), r.reason && notice("warning", `Waiting: ${r.reason}`),
  ];
}

/** @param {API.Rebuild} r */
function outcome(r) {
  if (r.state === "stopped") return [notice("warning", `The rebuild has stopped, and the table is as it was: ${r.reason}`), ...lines(r.findings)];
  return [
    h("p", {}, `Rebuilt from ${plural(r.done, r.ingestion ? "record" : "row")}${r.left_out ? `, leaving out ${count(r.left_out)}` : ""}. The old table can be read as `, link("table", r.old_table ?? ""), ` until ${time(r.expires_ms ?? 0)}.`),
    ...lines(r.notes, "soft"),
  ];
}

/**
 * Keeps the buttons and the state of a table's rebuild current. Both are empty while the table does not exist.
 * @param {View} view
 * @param {string} table
 * @param {() => Promise<Refill>} [refill] makes the button rebuild an ingestion
 */
export async function watchRebuild(view, table, refill) {
  const actions = h("div", "row"), status = h("div", "stack");
  const open = async () => rebuildDialog(table, await refill?.());
  let tableID = 0, wasRunning = false;
  const cancel = () => call("DELETE table/rebuild", { name: table, table_id: tableID }).then(refresh);
  const refresh = async () => {
    const answer = await view.load("GET table/rebuild", { name: table }).catch((error) => {
      if (!hasStatus(error, 404)) throw error;
    });
    if (!answer) return;
    const { rebuild: r, may, owner } = answer, isRunning = r?.state === "running";
    if (wasRunning && r?.state === "done") return view.reload(); // the rest of the page shows the old table
    wasRunning = isRunning;
    tableID = r?.table_id ?? 0;
    offer(actions, isRunning ? may.cancel && actionButton("Cancel rebuild", cancel) : may.start && actionButton("Rebuild", open));
    fill(status,
      owner && h("p", "notice warning", "This table belongs to a rebuild of ", link("table", owner), ", and cannot be written to."),
      r && h("section", "card stack", isRunning ? progress(r) : outcome(r)));
  };
  await refresh().catch((error) => view.warn(refresh, [`The state of a rebuild is unknown. ${message(error)}`]));
  view.every(3000, refresh);
  return { actions, status };
}
