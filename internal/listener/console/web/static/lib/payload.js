import { h } from "./dom.js";
import { visible } from "./format.js";
import { spaced } from "./widgets.js";

/**
 * Replaces the \uXXXX escapes of JSON with their characters, except those that would be invisible or change its syntax.
 * @param {string} text
 * @returns {string}
 */
const unescaped = (text) => text.replace(/\\\\|\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u[\da-f]{4}/gi, (escape) => {
  const character = String.fromCharCode(...escape.split(/\\u/i).slice(1).map((unit) => parseInt(unit, 16)));
  return !character || /["\\\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/u.test(character) ? escape : character;
});

/** Text for display. Its end may be cut off, so JSON is recognised by its beginning. @param {string} text */
const readable = (text) => visible(/^\s*[{["]/.test(text) ? unescaped(text) : text);

/** Indents JSON token by token. Printing a parsed value would round large integers and reorder keys. @param {string} text */
function formatJSON(text) {
  const code = h("code");
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 40))}`;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  tokens.forEach((token, i) => {
    if (token === "{" || token === "[") {
      depth++;
      code.append(token + line());
    } else if (token === "}" || token === "]") {
      depth--;
      code.append(line() + token);
    } else if (token === "," || token === ":") {
      code.append(token === "," ? `,${line()}` : ": ");
    } else {
      const tone = token[0] === '"' ? "good" : "warning";
      code.append(h("span", tokens[i + 1] === ":" ? "accent" : tone, readable(token)));
    }
  });
  return code;
}

/** @param {string} hex */
function hexDump(hex) {
  return (hex.match(/.{1,32}/g) ?? []).map((line, i) => {
    const pairs = line.match(/../g) ?? [];
    const text = pairs.map((pair) => String.fromCharCode(parseInt(pair, 16))).join("").replace(/[^ -~]/g, ".");
    return `${(i * 16).toString(16).padStart(8, "0")}  ${pairs.join(" ").padEnd(47)}  ${text}`;
  }).join("\n");
}

/** A key or value in full: as formatted JSON, text or a hex dump. @param {NonNullable<API.Bytes>} bytes */
export function payload({ data, hex }) {
  if (hex) return hexDump(data);
  try {
    JSON.parse(data);
  } catch {
    return readable(data);
  }
  return formatJSON(data);
}

/** A key or value on one line, with a search text marked. @param {API.Bytes} bytes @param {string} [sought] */
export function preview(bytes, sought = "") {
  if (!bytes?.size) return h("i", "soft", bytes ? "empty" : "null");
  if (bytes.hex) return h("code", {}, h("span", "soft", "hex "), bytes.data.replace(/../g, "$& "));
  const text = readable(bytes.data) + (bytes.truncated ? "…" : "");
  const at = sought ? text.toLowerCase().indexOf(sought.toLowerCase()) : -1, end = at + sought.length;
  if (at < 0) return h("code", {}, spaced(text));
  const before = at > 70 ? `…${text.slice(at - 40, at)}` : text.slice(0, at);
  return h("code", {}, spaced(before, true), h("mark", {}, spaced(text.slice(at, end), true)), spaced(text.slice(end), true));
}
