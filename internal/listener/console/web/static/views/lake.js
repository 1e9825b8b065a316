import { fill, h } from "../lib/dom.js";
import { count, duration, plural, size, time, visible } from "../lib/format.js";
import { facts, notice, snippet } from "../lib/widgets.js";

/** @import { View } from "../lib/view.js" */

/** @param {API.Lake} lake */
function lag({ lag_rows: rows, lag_ms: ms }) {
  if (rows === 0) return "none";
  return [rows > 0 && plural(rows, "row"), `at most ${duration(ms)}`].filter(Boolean).join(", ");
}

/** Table names have only letters, digits, _ and -, so they need no escaping. @param {View} view @param {string} name */
function snippets(view, name) {
  const uri = new URL("iceberg", location.origin + location.pathname).href, { user } = view.session;
  const [database, table] = name.split(".");
  const python = [
    user && "from getpass import getpass",
    "from pyiceberg.catalog import load_catalog\n",
    `catalog = load_catalog(type="rest", uri=${JSON.stringify(uri)}${user ? `, credential=${JSON.stringify(`${user}:`)} + getpass()` : ""})`,
    `table = catalog.load_table("${name}").scan().to_arrow()`,
  ].filter(Boolean).join("\n");
  /** @param {string} text */
  const quote = (text) => `'${text.replaceAll("'", "''")}'`;
  const login = user ? `CLIENT_ID ${quote(user)}, CLIENT_SECRET 'PASSWORD'` : "AUTHORIZATION_TYPE 'none'";
  const sql = `ATTACH '' AS tidemark (TYPE iceberg, ENDPOINT ${quote(uri)}, ${login});\nSELECT * FROM tidemark."${database}"."${table}" LIMIT 10;`;
  return h("section", "card stack", h("h2", {}, "PyIceberg"), snippet(python), h("h2", {}, "DuckDB"), snippet(sql),
    h("p", "soft", "Engines read the files from the object store with their own credentials."));
}

/** @param {View} view @param {API.Table} t */
export async function lakeTab(view, { name, options }) {
  if (!options.lake) {
    return [h("section", "card stack", h("p", {}, "Keep this table as an Iceberg table too:"), snippet(`tidemark table alter ${name} --lake`))];
  }
  const status = h("div", "stack");
  await view.watch("GET table/lake", ({ lake }) => fill(status,
    lake.error && notice("error", `The last round failed: ${lake.error}`),
    lake.catalog_error && notice("warning", `The external catalog is behind: ${lake.catalog_error}`),
    facts({
      "Lag": lag(lake), "Files": count(lake.files), "Size": size(lake.bytes), "Last commit": lake.committed_ms ? time(lake.committed_ms) : "none",
      "Freshness": duration(options.lake_freshness_ms ?? 0), "Log retention": options.log_retention_ms ? duration(options.log_retention_ms) : undefined,
      "Owner": String(lake.owner),
    }),
    (lake.notes ?? []).map((note) => h("p", "soft", visible(note)))));
  return [status, snippets(view, name)];
}
