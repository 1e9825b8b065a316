const grouped = new Intl.NumberFormat("en-US");
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** A negative or absent number is unknown. @param {number | undefined} n */
export const count = (n) => (n === undefined || n < 0 ? "–" : grouped.format(n));

/** Offsets and ids have no separators, because people paste them into commands. @param {number | undefined} n */
export const offset = (n) => (n === undefined || n < 0 ? "–" : String(n));

/** @param {number} n */
export const compact = (n) => short.format(n);

/** @param {number} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {number} n @param {[number, string][]} units in ascending order */
function scaled(n, units) {
  const [factor, unit] = units.findLast(([factor]) => n >= factor) ?? units[0];
  return `${+(n / factor).toFixed(n / factor < 100 ? 1 : 0)} ${unit}`;
}

/** @param {number} bytes */
export const size = (bytes) => scaled(bytes, ["B", "KiB", "MiB", "GiB", "TiB"].map((unit, i) => [1024 ** i, unit]));

/** @param {number} ms */
export const duration = (ms) => (ms === 0 ? "0" : scaled(ms, [[1e-3, "µs"], [1, "ms"], [1e3, "s"], [6e4, "min"], [36e5, "h"], [864e5, "d"]]));

/** Local time, as in 2026-01-31 08:00:00.000. @param {number} ms */
export function time(ms) {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 6e4);
  return ms < 0 || Number.isNaN(+local) ? offset(ms) : local.toISOString().replace("T", " ").slice(0, -1);
}

/** Shows the characters that would hide or reorder text. @param {string} text */
export const visible = (text) =>
  text.replace(/(?![\t\n\r])[\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2060\ufeff]/gu, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @param {unknown} error */
export const message = (error) => (error instanceof Error ? error.message : String(error));
