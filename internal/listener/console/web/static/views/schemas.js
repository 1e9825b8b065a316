import { APIError, registry } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { offset } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { payload } from "../lib/payload.js";
import { go, href, link } from "../lib/view.js";
import { button, dialog, facts, field, heading, notice, select, toast } from "../lib/widgets.js";

/** @import { View } from "../lib/view.js" */

const levels = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
const types = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** Adds a version to the subject of latest, or starts a subject. @param {API.Schema} [latest] */
function register(latest) {
  const subject = h("input", { required: true, spellcheck: false, placeholder: "orders-value", value: latest?.subject ?? "", disabled: Boolean(latest) });
  const type = select(Object.entries(types), latest?.schemaType);
  const text = h("textarea", { required: true, rows: 14, spellcheck: false, value: latest ? payloadText(latest.schema) : "" });
  const submit = async () => {
    const name = latest?.subject ?? subject.value.trim();
    const references = type.value === latest?.schemaType ? latest.references : [];
    /** @type {API.Schema} */
    const { version } = await registry("POST", ["subjects", name, "versions"], {}, { schemaType: type.value, schema: text.value, references });
    toast(`The schema is version ${version}`);
    go(href("subject", { name, version }));
  };
  dialog({ title: "Register a schema", action: "Register", submit }, h("div", "row", field("Subject", subject, "grow"), field("Type", type)), field("Schema", text));
}

/** Indented JSON, or other text as it is. @param {string} schema */
const shown = (schema) => payload({ data: schema, size: schema.length });

/** @param {string} schema */
const payloadText = (schema) => h("pre", {}, shown(schema)).textContent ?? "";

/** @param {string} name @param {string} current */
function setCompatibility(name, current) {
  const level = select(levels.map((l) => [l, l]), current);
  const submit = async () => {
    await registry("PUT", ["config", name], {}, { compatibility: level.value });
    go();
  };
  dialog({ title: `Compatibility of ${name}`, action: "Save", submit }, field("Level", level));
}

/** @param {string} name */
function deleteSubject(name) {
  const submit = async () => {
    await registry("DELETE", ["subjects", name]);
    toast(`Deleted ${name}`);
    go(href("schemas"));
  };
  dialog({ title: `Delete ${name}`, action: "Delete", confirm: name, submit },
    notice("warning", "Its records stay readable. Producers that do not register their schema will fail."));
}

/** @param {View} view */
export async function schemas(view) {
  /** @type {List<API.Schema>} */
  const list = new List("Subjects", `No schemas. Give a serialiser the registry ${location.origin}${location.pathname}registry.`, [
    { title: "Subject", value: (s) => s.subject, cell: (s) => link("subject", s.subject) },
    { title: "Type", value: (s) => types[s.schemaType] },
    numeric("Latest version", (s) => s.version, offset),
    numeric("Id", (s) => s.id, offset),
  ]);
  list.show(await registry("GET", ["schemas"], { latestOnly: "true" }, undefined, view.signal));
  const create = view.session.may.write && button("Register a schema", () => register(), "primary");
  return [heading("Schemas", view.filter("Filter subjects", list.filter), create), list.element];
}

/** @param {View} view */
export async function subject(view) {
  const { name } = view;
  if (!name) throw new APIError(400, "The parameter name is missing.");
  /** @param {string[]} path @param {import("../lib/api.js").Query} [query] */
  const load = (path, query) => registry("GET", path, query, undefined, view.signal);
  /** @type {[API.Schema, number[], {compatibilityLevel: string}, API.Answers["GET subject/rights"]]} */
  const [schema, versions, { compatibilityLevel }, { may }] = await Promise.all([
    load(["subjects", name, "versions", view.param("version") || "latest"]), load(["subjects", name, "versions"]),
    load(["config", name], { defaultToGlobal: "true" }), view.load("GET subject/rights"),
  ]);
  const version = select(versions.map((v) => [v, `Version ${v}`]), String(schema.version));
  version.ariaLabel = "Version";
  version.onchange = () => go(view.with({ version: version.value }));
  /** @type {List<API.Reference>} */
  const references = new List("References", "", [
    { title: "Name", value: (r) => r.name },
    { title: "Subject", value: (r) => r.subject, cell: (r) => Object.assign(link("subject", r.subject), { href: href("subject", { name: r.subject, version: r.version }) }) },
    numeric("Version", (r) => r.version, offset),
  ]);
  return [
    heading(name, version, may.write && button("New version", () => register(schema)),
      may.configure && button("Compatibility", () => setCompatibility(name, compatibilityLevel)),
      may.delete && button("Delete subject", () => deleteSubject(name), "danger")),
    facts({ Type: types[schema.schemaType], Id: schema.id, Compatibility: compatibilityLevel, GUID: schema.guid }),
    h("pre", {}, shown(schema.schema)),
    ...(schema.references ? [h("h2", {}, "References"), references.show(schema.references)] : []),
  ];
}
