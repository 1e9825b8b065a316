// The values of a column arrive as text, which keeps every digit.

/** @param {string} type */
export const isNumber = (type) => /^(u?int\d|float|decimal)/.test(type);

/** @param {string} type */
export const isInstant = (type) => /^(date|timestamp)/.test(type);

const collator = new Intl.Collator("en", { numeric: true });

/** @template T @param {T} a @param {T} b */
const compare = (a, b) => Number(a > b) - Number(a < b);

/** @param {string} type @returns {(a: string, b: string) => number} */
function comparator(type) {
  if (type.startsWith("float")) return (a, b) => compare(a === "NaN", b === "NaN") || compare(Number(a), Number(b));
  // The decimals of a column have the same number of places.
  if (isNumber(type)) return (a, b) => compare(Number(a), Number(b)) || compare(BigInt(a.replace(/\.|e.*/g, "")), BigInt(b.replace(/\.|e.*/g, "")));
  // Without the zone's letter, a whole second comes before its fractions.
  if (isInstant(type) || type.startsWith("time(")) return (a, b) => compare(a.replace("Z", ""), b.replace("Z", ""));
  return type === "uuid" ? compare : collator.compare;
}

/**
 * Each value's place in the column's order. A null comes last in the direction that a list sorts in first: descending for numbers.
 * @param {string} type
 * @param {(string | null)[]} values
 */
export function ranks(type, values) {
  const sorted = [...new Set(values)].filter((value) => value !== null).sort(comparator(type));
  const places = new Map(sorted.map((value, i) => [value, i]));
  return values.map((value) => (value === null ? (isNumber(type) ? -1 : sorted.length) : Number(places.get(value))));
}

/** A number or instant as a position on an axis, or NaN. A time without a zone counts as UTC. @param {string} type @param {string | null} value */
export function position(type, value) {
  if (value === null) return NaN;
  return isInstant(type) ? Date.parse(value.replace(/(T[\d:.]+)$/, "$1Z")) : Number(value);
}
