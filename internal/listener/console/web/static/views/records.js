import { apiURL, call, hasStatus, search } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { count, message, plural, size, time } from "../lib/format.js";
import { List } from "../lib/list.js";
import { payload, preview } from "../lib/payload.js";
import { go, href, link } from "../lib/view.js";
import { badge, button, check, downloadLink, facts, field, form, heading, notice, optionalNumber, partitionSelect, select } from "../lib/widgets.js";

/** @import { View } from "../lib/view.js" */

const liveRows = 200;

/** The search form, and the query that the URL holds. @param {View} view @param {number} partitions */
function searchForm(view, partitions) {
  const text = h("input", { type: "search", value: view.param("text"), placeholder: "Text in keys, values or headers" });
  const partition = partitionSelect(partitions, "All", view.param("partition"));
  const from = select([["", "Newest"], ["oldest", "Oldest"], ["offset", "Offset"], ["time", "Time"]], view.param("from"));
  const uncommitted = h("input", { checked: view.params.has("uncommitted"), title: "Include records of open and aborted transactions" });
  const at = Number(view.param("at"));
  const offset = h("input", { type: "number", min: "0", required: true, value: String(from.value === "offset" ? at : 0) });
  const moment = h("input", { type: "datetime-local", step: "1", required: true, value: time(from.value === "time" ? at : Date.now() - 36e5).slice(0, 19) });
  const place = h("div");
  const showPlace = () => {
    fill(place, { offset: field("First offset", offset), time: field("Local time", moment) }[from.value]);
    place.hidden = !place.firstChild;
  };
  const live = view.params.has("live") && !from.value;
  const submit = (follow = live && !from.value) => go(view.with({
    text: text.value, partition: partition.value, uncommitted: uncommitted.checked ? 1 : null, live: follow ? 1 : null,
    from: follow ? null : from.value, at: follow ? null : { offset: offset.value, time: +new Date(moment.value) }[from.value],
  }));
  partition.onchange = uncommitted.onchange = () => submit();
  from.onchange = () => {
    showPlace();
    if (place.hidden) submit();
  };
  showPlace();
  const element = form("row fields", submit, field("Search", text, "grow"), field("Partition", partition), field("Start at", from), place,
    check("Uncommitted", uncommitted), h("button", "primary", "Search"), Object.assign(button("Live tail", () => submit(!live)), { ariaPressed: String(live) }));
  const query = {
    text: text.value, partition: optionalNumber(partition), uncommitted: uncommitted.checked, oldest: from.value === "oldest",
    offset: from.value === "offset" ? at : null, time: from.value === "time" ? at : null,
  };
  return { element, query, live };
}

const outcomes = {
  aborted: "Its transaction was aborted, so consumers of committed records never get it.",
  pending: "Its transaction is open, or waits behind an open one, so consumers of committed records do not get it yet.",
};

/** @param {API.KafkaRecord} r */
const outcomeBadge = ({ transaction }) =>
  transaction && [Object.assign(badge(transaction === "aborted" ? "error" : "warning", transaction), { title: outcomes[transaction] }), " "];

/** Says which records a search cannot see yet, or nothing. @param {API.SearchResult} done */
const hidden = ({ held, not_due: notDue }) => [
  held > 0 && `An open transaction holds back up to ${plural(held, "newer record")}, which “Uncommitted” shows.`,
  notDue > 0 && `Up to ${plural(notDue, "newer record")} cannot be shown before the time of delivery.`,
].filter(Boolean).join(" ");

/** @param {string} name @param {string} sought @returns {List<API.KafkaRecord>} */
const recordList = (name, sought) => new List("Records", "Searching…", [
  { title: "Time", cell: (r) => h("a", { href: href("record", { name, partition: r.partition, offset: r.offset }) }, time(r.timestamp)) },
  { title: "Partition", cell: (r) => r.partition, className: "number partition" },
  { title: "Offset", cell: (r) => r.offset, className: "number offset" },
  { title: "Key", cell: (r) => preview(r.key, sought), className: "key" },
  { title: "Value", cell: (r) => [...outcomeBadge(r) || [], r.value ? preview(r.value, sought) : badge("warning", "tombstone")], className: "wide" },
  { title: "Headers", cell: (r) => r.header_count || "", className: "number minor" },
  { title: "Size", cell: (r) => r.value && size(r.value.size), className: "number minor" },
], Infinity);

/** @param {API.SearchEvent[]} events */
const recordsOf = (events) => events.flatMap((event) => event.record ?? []);

/** The record browser of a topic. @param {View} view @param {number} partitions */
export function browser(view, partitions) {
  const { element, query, live } = searchForm(view, partitions);
  const list = recordList(view.name, query.text), status = h("div", "row soft"), footer = h("div", "row");

  /** Appends a page. @param {API.SearchResult["rest"]} [rest] */
  async function load(rest) {
    const cancel = new AbortController(), bar = h("progress", { ariaLabel: "Search progress" }), scanned = h("span");
    fill(status, bar, scanned, button("Cancel", () => cancel.abort(), "plain accent"));
    footer.onclick = null;
    try {
      const done = await search(view.name, { ...query, rest }, AbortSignal.any([view.signal, cancel.signal]), (events) => {
        list.show([...list.rows, ...recordsOf(events)]);
        const progress = events.findLast((event) => event.progress)?.progress;
        if (!progress) return;
        bar.value = progress.records / progress.total;
        fill(scanned, `Searched ${count(progress.records)} of up to ${plural(progress.total, "record")} (${size(progress.bytes)})`);
      });
      const left = Object.values(done.rest).reduce((sum, range) => sum + range.to - range.from, 0);
      const caveat = hidden(done), isAll = !left && !caveat && !done.warnings;
      view.warn(rest, done.warnings);
      list.empty = query.text ? `No match${left || caveat ? " so far" : ""}.` : `There are no records ${caveat ? "to show yet" : "here"}.`;
      fill(status, plural(list.rows.length, query.text ? "matching record" : "record"),
        left > 0 && ` · up to ${count(left)} more to ${query.text ? "search" : "read"}`, isAll && " · that is all", caveat && ` · ${caveat}`);
      fill(footer, left > 0 && !live && h("button", {}, query.text ? "Search further" : "Load more"));
      footer.onclick = (event) => event.target !== footer && load(done.rest);
      if (view.isStill(done.topic_id) && live) tail(done);
    } catch (error) {
      list.empty = "The search did not finish.";
      fill(status, cancel.signal.aborted ? "Cancelled." : notice("error", message(error)));
      fill(footer);
      if (live && !cancel.signal.aborted && !hasStatus(error, 400, 401, 403)) view.every(3000, async () => view.reload());
    }
    list.show(list.rows);
  }

  /** @param {API.SearchResult} latest */
  function tail(latest) {
    let shown = "", denied = false, hasGap = false;
    /** @param {import("../lib/widgets.js").Tone} tone @param {string} state @param {string} text */
    const show = (tone, state, text) => {
      if (shown !== text) fill(status, badge(tone, state), text);
      shown = text;
    };
    const showLive = () => {
      const caveats = `${hasGap ? "Records arrived faster than they can be shown; some were passed over." : ""} ${hidden(latest)}`.trim();
      show(caveats ? "warning" : "good", "live", caveats || "New records appear at the top.");
    };
    // New rows would move the link away from under the pointer.
    const isAimedAt = () => list.element.querySelector("td:first-child:hover > a, a:focus") !== null;
    const showPaused = () => show("warning", "paused", "It goes on when the pointer and the focus leave the records' links.");
    /** @param {unknown} error @returns {never} */
    const fail = (error) => {
      denied = hasStatus(error, 401, 403);
      if (denied) show("error", "stopped", message(error));
      else show("error", "interrupted", "Trying again.");
      throw error;
    };
    const refresh = async () => {
      if (denied) return;
      if (isAimedAt()) return showPaused();
      /** @type {API.KafkaRecord[]} */
      const fresh = [];
      const done = await search(view.name, { ...query, since: latest.ends, limit: liveRows }, view.signal, (events) => fresh.push(...recordsOf(events))).catch(fail);
      if (!view.isStill(done.topic_id)) return show("error", "stopped", "The topic was deleted and created again.");
      if (isAimedAt()) return showPaused(); // these records are fetched again
      latest = done;
      view.warn(tail, done.warnings);
      // After a failed fetch a partition is read again from its old end, which can repeat records.
      const unseen = fresh.filter((r) => !list.rows.some((old) => old.partition === r.partition && old.offset === r.offset));
      hasGap ||= Object.entries(done.rest).some(([partition, range]) => range.from < done.ends[Number(partition)]);
      if (unseen.length) list.show([...unseen, ...list.rows].slice(0, liveRows));
      showLive();
    };
    showLive();
    view.every(700, refresh, () => denied || show("warning", "paused", "It goes on when no text is selected."));
  }

  load();
  return [element, status, list.show([]), footer];
}

/** @param {View} view */
export async function record(view) {
  const where = { name: view.name, partition: view.param("partition"), offset: view.param("offset") };
  const r = await view.load("GET topic/record", where);
  /** @param {string} title @param {API.Bytes} bytes @param {Node} absent */
  const part = (title, bytes, absent) => h("section", { className: "card stack", ariaLabel: title },
    h("div", "row", h("h2", "grow", title), bytes ? [
      h("span", "soft", (bytes.schema_id ? `${bytes.format}, schema ${bytes.schema_id}, ` : "") + size(bytes.size)),
      downloadLink("Download", apiURL("topic/record", { ...where, download: title.toLowerCase() }), () => call("GET topic/record", where)),
    ] : absent),
    bytes?.error ? notice("warning", `Not decoded: ${bytes.error}`) : null,
    bytes?.truncated && notice("warning", "Only the beginning is shown. The download has all of it."),
    bytes && h("pre", {}, payload(bytes)));
  /** @type {List<API.KafkaRecord["headers"][0]>} */
  const headers = new List("Headers", "This record has no headers.", [
    { title: "Name", cell: (header) => preview(header.key) },
    { title: "Value", cell: (header) => preview(header.value), className: "wide wrap" },
  ]);
  const context = href("topic", { name: view.name, partition: r.partition, from: "offset", at: Math.max(0, r.offset - 10) });
  return [
    heading("Record", h("a", { className: "button", href: context }, "Surrounding records")),
    r.transaction && notice("warning", outcomes[r.transaction]),
    facts({ Topic: link("topic", view.name), Partition: r.partition, Offset: r.offset, Time: time(r.timestamp) }),
    part("Key", r.key, preview(null)),
    part("Value", r.value, badge("warning", "tombstone")),
    h("h2", {}, r.headers.length < r.header_count ? `First ${r.headers.length} of ${count(r.header_count)} headers` : "Headers"),
    headers.show(r.headers),
  ];
}
