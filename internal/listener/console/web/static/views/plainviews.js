import { h } from "../lib/dom.js";
import { visible } from "../lib/format.js";
import { List } from "../lib/list.js";
import { href } from "../lib/view.js";
import { snippet } from "../lib/widgets.js";
import { lineageLink } from "./pipelines.js";
import { firstRows } from "./sql.js";

/** Lists the plain views, each with a link to its rows. @returns {List<API.PlainView>} */
export function plainViewList() {
  return new List("Plain views", "A plain view stores a query under a name. CREATE VIEW makes one.", [
    { title: "Name", value: (v) => v.name, cell: (v) => h("a", { href: href("sql", { statement: firstRows(v.name) }) }, visible(v.name)) },
    { title: "Sources", value: (v) => (v.sources ?? []).join(", ") },
    { title: "Query", cell: (v) => h("details", {}, h("summary", {}, "Show the query"), snippet(v.written)) },
    { title: "Graph", cell: (v) => lineageLink(v) },
  ]);
}
