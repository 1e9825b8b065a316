// The values of a column arrive as text, which keeps every digit.

/** @param {string} type */
export const isNumber = (type) => /^(u?int\d|float|decimal)/.test(type);

/** @param {string} type */
export const isInstant = (type) => /^(date|timestamp)/.test(type);

const collator = new Intl.Collator("en", { numeric: true });

/** @template T @param {T} a @param {T} b */
const compare = (a, b) => Number(a > b) - Number(a < b);

/** The length of an interval such as "1 year 2 days -01:30:00.5" in ns. As in SQL, a month has 30 days. @param {string} text */
function nanoseconds(text) {
  const amount = (/** @type {string} */ unit) => BigInt(text.match(`(-?\\d+)${unit}`)?.[1] ?? 0);
  const [, sign, hours = 0, minutes = 0, seconds = 0, fraction = ""] = /(-?)(\d+):(\d+):(\d+)\.?(\d*)/.exec(text) ?? [];
  const clock = BigInt(`${3600 * Number(hours) + 60 * Number(minutes) + Number(seconds)}${fraction.padEnd(9, "0")}`);
  const days = 360n * amount(" year") + 30n * amount(" month") + amount(" day");
  const longDuration = 1_000_000_000n * amount("s$") + 1_000_000n * amount("ms$") + 1000n * amount("us$");
  return 86_400_000_000_000n * days + (sign ? -clock : clock) + longDuration;
}

/** @param {string} type @returns {(a: string, b: string) => number} */
function comparator(type) {
  if (type.startsWith("float")) return (a, b) => compare(a === "NaN", b === "NaN") || compare(Number(a), Number(b));
  // The decimals of a column have the same number of places.
  if (isNumber(type)) return (a, b) => compare(Number(a), Number(b)) || compare(BigInt(a.replace(/\.|e.*/g, "")), BigInt(b.replace(/\.|e.*/g, "")));
  // Without the zone's letter, a whole second comes before its fractions.
  if (isInstant(type) || type.startsWith("time(")) return (a, b) => compare(a.replace("Z", ""), b.replace("Z", ""));
  if (/^(duration|month_day_nano_interval)/.test(type)) return (a, b) => compare(nanoseconds(a), nanoseconds(b));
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
