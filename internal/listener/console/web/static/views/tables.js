import { fill, h } from "../lib/dom.js";
import { count, duration, message, offset, size, time } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { deleteButton } from "../lib/manage.js";
import { go, href, link } from "../lib/view.js";
import { badge, facts, field, heading, notice, select, snippet } from "../lib/widgets.js";
import { lakeTab } from "./lake.js";
import { watchRebuild } from "./rebuild.js";
import { rowsTab } from "./rows.js";
import { firstRows } from "./sql.js";
import { firstTable } from "./welcome.js";

/** @import { View } from "../lib/view.js" */

/** @param {API.TableOptions} options */
const rowTTL = ({ row_ttl_ms: ms = 0, row_ttl_column: column }) => ms > 0 && `${duration(ms)} after ${column ?? "the last write"}`;

/** With a primary key, the retention is that of the changelog, and a row TTL gives it a default. @param {API.TableOptions} options */
function retention({ retention_ms: own = 0, retention_bytes: bytes = 0, row_ttl_ms: ttl = 0, primary_key: key }) {
  const ms = own || (ttl && Math.max(ttl, 3_600_000));
  const bounds = [ms > 0 && duration(ms), bytes > 0 && size(bytes)].filter(Boolean).join(" or ");
  return bounds && key ? `${bounds} (changelog only)` : bounds || "unlimited";
}

/** @param {API.TableOptions} options */
function mergeRule({ merge, version_column: version, aggregates = {} }) {
  if (version) return `highest ${version}`;
  return Object.entries(aggregates).map(([column, rule]) => `${rule}(${column})`).join(", ") || merge;
}

/** Counting can be slow, so the view does not wait for it. @param {View} view @param {(counts: Record<string, number>) => void} show */
function watchCounts(view, show) {
  const refresh = async () => show((await view.load("GET tables/counts")).counts);
  refresh().catch((error) => view.warn(refresh, [`The rows were not counted. ${message(error)}`]));
  view.every(10_000, refresh);
}

/** @param {View} view */
export async function tables(view) {
  /** @type {Record<string, number>} */
  let rows = {};
  /** @type {List<API.TableSummary>} */
  const list = new List("Tables", view.session.user ? "There are no tables that you may see." : "There are no tables yet.", [
    { title: "Name", value: (t) => t.name, cell: (t) => link("table", t.name) },
    { title: "Primary key", value: (t) => t.options.primary_key?.join(", ") ?? "–" },
    { title: "Retention", cell: (t) => retention(t.options) },
    { title: "Created", value: (t) => time(t.created).slice(0, 16) },
    numeric("Rows", (t) => rows[t.name]),
    numeric("Columns", (t) => t.columns),
    numeric("Buckets", (t) => t.buckets),
  ]);
  const welcome = firstTable(view);
  await view.watch("GET tables", ({ tables }) => {
    welcome.hidden = tables.length > 0 || !view.session.describe_cluster;
    list.show(tables);
  });
  watchCounts(view, (counts) => {
    rows = counts;
    list.show(list.rows);
  });
  return [heading("Tables", view.filter("Filter tables", list.filter)), list.element, welcome];
}

/** @param {View} view @param {API.Table} t */
function schemaTab(view, { schemas }) {
  const newest = schemas.length - 1;
  const version = select(schemas.map((_, i) => [i, i === newest ? `${i} (current)` : `${i}`]), view.param("version") || String(newest));
  version.onchange = () => go(view.with({ version: version.value }));
  const columns = schemas[Number(version.value)], before = schemas[Number(version.value) - 1] ?? columns;
  /** @param {API.Column} column */
  const change = ({ name, type }) => {
    const old = before.find((c) => c.name === name);
    return old ? old.type !== type && badge("accent", `was ${old.type}`) : badge("good", "new");
  };
  /** @type {List<API.Column>} */
  const list = new List("Columns", "", [
    { title: "Column", value: (c) => c.name },
    { title: "Type", cell: (c) => h("code", {}, c.type), className: "wrap" },
    { title: "Nullable", value: (c) => (c.nullable ? "yes" : "no") },
    { title: "Change", cell: change },
  ]);
  const gone = before.filter((old) => !columns.some((c) => c.name === old.name)).map((c) => c.name);
  return [h("div", "row", field("Version", version)), list.show(columns), gone.length > 0 && h("p", "soft", `Dropped or renamed: ${gone.join(", ")}`)];
}

/** @param {View} view */
async function bucketsTab(view) {
  /** @type {List<API.Bucket>} */
  const list = new List("Buckets", "The first row creates a partition and its buckets.", [
    { title: "Bucket", value: (b) => b.bucket },
    { title: "Partition", value: (b) => b.partition || "–" },
    { title: "Leader", value: (b) => offset(b.leader) },
    numeric("Start", (b) => b.log_start, offset),
    numeric("End", (b) => b.high_watermark, offset),
    numeric("Live size", (b) => b.live_bytes ?? b.bytes ?? 0, size),
    numeric("Stored size", (b) => b.stored_bytes ?? b.bytes ?? 0, size),
  ]);
  await view.watch("GET table/buckets", ({ buckets }) => list.show(buckets));
  return [list.element];
}

/** @param {View} view @param {API.Table} t */
function connectTab(view, { name }) {
  const { flight_tls: tls, flight_login: login, user } = view.session, quote = JSON.stringify, dot = name.indexOf(".");
  const uri = `${tls ? "grpc+tls" : "grpc"}://${view.address("flight")}`;
  const withPackage = [
    login && "from getpass import getpass",
    "import tidemark\n",
    `db = tidemark.connect("${uri}"${login ? `, user=${quote(user || "USER")}, password=getpass()` : ""})`,
    `db.sql('${firstRows(name).replace(/['\\]/g, "\\$&")}').show()`,
  ].filter(Boolean).join("\n");
  const jdbc = `jdbc:arrow-flight-sql://${view.address("flight")}?useEncryption=${tls}`;
  const options = login ? ", options" : "";
  const python = [
    login && "from getpass import getpass",
    "import pyarrow as pa\nfrom pyarrow import flight\n",
    `client = flight.connect("${uri}")`,
    login && `options = flight.FlightCallOptions(headers=[client.authenticate_basic_token(${quote(user || "USER")}, getpass())])`,
    `info = client.get_flight_info(flight.FlightDescriptor.for_path(${quote(name.slice(0, dot))}, ${quote(name.slice(dot + 1))})${options})`,
    `table = pa.concat_tables(client.do_get(e.ticket${options}).read_all() for e in info.endpoints)`,
  ].filter(Boolean).join("\n");
  const shell = `tidemark read '${name.replaceAll("'", "'\\''")}' --flight ${view.address("flight")} --format parquet > rows.parquet`;
  return [h("section", "card stack",
    h("h2", {}, "Python"), h("p", "soft", "Install the package from Tidemark's source: ", h("code", {}, "pip install './python[duckdb]'")), snippet(withPackage),
    h("h2", {}, "JDBC"),
    h("p", "soft", "Use the driver ", h("code", {}, "org.apache.arrow:flight-sql-jdbc-driver"), login && ", your user name and password,", " and the JVM option ",
      h("code", {}, "--add-opens=java.base/java.nio=ALL-UNNAMED"), ". Dates and times are text, unless the JVM runs in UTC and you add ",
      h("code", {}, "&jvm-time-zone=UTC"), "."),
    snippet(jdbc),
    h("h2", {}, "pyarrow"), snippet(python), h("h2", {}, "Command line"), snippet(shell))];
}

/** @param {View} view */
export async function table(view) {
  const t = await view.watch("GET table", (t) => view.isStill(JSON.stringify([t.id, t.schemas.length, t.options, t.buckets.length])));
  const { options } = t;
  const content = async () => {
    switch (view.param("tab")) {
      case "schema": return schemaTab(view, t);
      case "buckets": return bucketsTab(view);
      case "lake": return lakeTab(view, t);
      case "connect": return connectTab(view, t);
      default: return rowsTab(view, t);
    }
  };
  const isTopic = t.name.startsWith("kafka."), rows = h("span", {}, "–");
  if (!isTopic) watchCounts(view, (counts) => fill(rows, count(counts[t.name])));
  const rebuild = isTopic ? undefined : await watchRebuild(view, t.name);
  return [
    heading(t.name, t.may.read && h("a", { className: "button", href: href("sql", { statement: firstRows(t.name) }) }, "Query with SQL"),
      rebuild?.actions, t.may.delete && deleteButton("table", t.name, "All its rows are deleted. This cannot be undone.")),
    rebuild?.status,
    facts({
      "Rows": !isTopic && rows, "Primary key": options.primary_key?.join(", ") ?? "none", "Merge rule": mergeRule(options),
      "Columns": t.schemas.at(-1)?.length, "Buckets": t.buckets.length,
      "Bucket key": options.bucket_key?.join(", "), "Partitioned by": options.partition_by?.join(", "), "Retention": retention(options),
      "Row TTL": options.primary_key && (rowTTL(options) || "none"),
    }),
    view.tabs("Rows", ...(options.primary_key ? ["Changelog"] : []), "Schema", "Buckets", ...(isTopic ? [] : ["Lake"]), "Connect"),
    ...(await content().catch((error) => [notice("error", message(error))])),
  ];
}
