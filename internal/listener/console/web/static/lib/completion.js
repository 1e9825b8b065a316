import { fill, h } from "./dom.js";
import { visible } from "./format.js";

/** The words that DuckDB takes for a name only in quotes. */
const reserved = new Set(`all analyse analyze and anti any array as asc asof asymmetric at authorization binary both by case cast check collate collation column
  columns concurrently constraint create cross default deferrable desc describe distinct do else end except false fetch for foreign freeze
  from full generated glob group having ilike in initially inner intersect into is isnull join lambda lateral leading left like limit map
  natural not notnull null offset on only or order outer overlaps pivot pivot_longer pivot_wider placing positional primary qualify references
  returning right select semi show similar some struct summarize symmetric table tablesample then to trailing true try_cast tuple union unique
  unpack unpivot using variadic verbose when where window with`.split(/\s+/));

const maxOffers = 8, maxTables = 20;

const lastWord = /[\p{L}\p{N}_]*$/u, lastQualifier = /("[^"]*"|[\p{L}_][\p{L}\p{N}_]*)\.$/u;
const textOrComment = /'[^']*(?:'|$)|--.*|\/\*[^]*?(?:\*\/|$)|"[^"]*(?:"|$)/g;

/** @param {string} name */
const spelt = (name) => (/^[a-z_]\w*$/i.test(name) && !reserved.has(name.toLowerCase()) ? name : `"${name.replaceAll('"', '""')}"`);

/** @param {string} name */
const folded = (name) => name.replaceAll('"', "").toLowerCase();

/** @param {string} name database.table */
function parts(name) {
  const dot = name.indexOf(".");
  return { name, database: name.slice(0, dot), table: name.slice(dot + 1) };
}

/** The name at the end of some text and that before its dot, or nothing within a constant or comment. @param {string} text */
function nameAtEnd(text) {
  const last = [...text.matchAll(textOrComment)].at(-1), isLast = last !== undefined && last.index + last[0].length === text.length;
  const isOpenName = isLast && last[0].startsWith('"') && (last[0].length === 1 || !last[0].endsWith('"'));
  if (isLast && !isOpenName) return undefined;
  const near = text.slice(-500), typed = isOpenName ? last[0] : (lastWord.exec(near)?.[0] ?? "");
  return { typed, qualifier: folded(lastQualifier.exec(near.slice(0, near.length - typed.length))?.[1] ?? "") };
}

/**
 * Returns a row of offers for the name that is being typed: the tables, and the columns of those that the statement names.
 * setTables gives it the tables, and makes it ask for their columns again.
 * Tab takes the marked one, the arrow keys mark another, and Escape closes the row.
 * @param {HTMLTextAreaElement} editor
 * @param {(table: string) => Promise<string[]>} columnsOf
 */
export function completion(editor, columnsOf) {
  /** @type {ReturnType<typeof parts>[]} */
  let tables = [];
  const row = h("div", { className: "row offers", role: "listbox", ariaLabel: "Names" });
  /** @type {Map<string, string[]>} */
  const columns = new Map();
  const asked = new Set();
  /** @type {{label: string, text: string}[]} */
  let offers = [];
  let marked = 0, start = 0, isOpen = false;

  const show = () => fill(row, offers.map(({ label }, i) => h("code", {
    role: "option", ariaSelected: String(i === marked),
    onmousedown: (event) => {
      event.preventDefault(); // the editor keeps the focus
      take(i);
    },
  }, visible(label))));
  const close = () => {
    isOpen = false;
    offers = [];
    show();
  };
  const take = (/** @type {number} */ i) => {
    editor.setRangeText(offers[i].text, start, editor.selectionEnd, "end");
    editor.dispatchEvent(new Event("input"));
    close();
  };

  function namedColumns() {
    const words = new Set(editor.value.toLowerCase().split(/[^\w-]+/));
    return tables.filter(({ table }) => words.has(table.toLowerCase())).slice(0, maxTables).flatMap(({ name }) => {
      if (!asked.has(name)) loadColumns(name).catch(() => asked.delete(name));
      return columns.get(name) ?? [];
    });
  }

  /** @param {string} table */
  async function loadColumns(table) {
    asked.add(table);
    const found = await columnsOf(table), hasChanged = String(found) !== String(columns.get(table));
    columns.set(table, found);
    if (hasChanged && isOpen) offer();
  }

  function offer() {
    const { qualifier = "", typed = "" } = nameAtEnd(editor.value.slice(0, editor.selectionEnd)) ?? {};
    const prefix = folded(typed), fits = (/** @type {string} */ name) => name.toLowerCase().startsWith(prefix);
    const plain = (/** @type {string} */ name) => ({ label: name, text: spelt(name) });
    const inDatabase = tables.filter(({ database }) => database.toLowerCase() === qualifier).map(({ table }) => table);
    const all = (inDatabase.length ? inDatabase : [...new Set(namedColumns())]).filter(fits).map(plain);
    for (const { name, database, table } of qualifier ? [] : tables) {
      if (database === "default" && fits(table)) all.push(plain(table));
      if (database !== "default" && (fits(table) || fits(database))) all.push({ label: name, text: `${spelt(database)}.${spelt(table)}` });
    }
    offers = typed || qualifier ? all.filter(({ text }) => text !== typed).slice(0, maxOffers) : [];
    start = editor.selectionEnd - typed.length;
    marked = 0;
    isOpen = true;
    show();
  }

  editor.addEventListener("input", offer);
  editor.addEventListener("blur", close);
  editor.addEventListener("pointerdown", close);
  editor.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: offers.length - 1 }[event.key];
    if (!offers.length || event.isComposing || event.shiftKey || (event.key !== "Tab" && step === undefined)) return close();
    event.preventDefault();
    if (step === undefined) return take(marked);
    marked = (marked + step) % offers.length;
    show();
  });
  const setTables = (/** @type {string[]} */ names) => {
    tables = names.map(parts);
    asked.clear();
  };
  return { row, setTables };
}
