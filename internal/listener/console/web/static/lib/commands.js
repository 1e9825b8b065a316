// The server's messages name commands. Where a page does the same, the console links to that instead.

import { queryString } from "./api.js";
import { h } from "./dom.js";
import { visible } from "./format.js";

/**
 * The button for a command without its name. It is empty where the page shows what the command prints.
 * @type {Record<string, string | undefined>}
 */
const buttons = {
  "ingest describe": "", "ingest pause": "Pause", "ingest resume --skip": "Skip the record", "ingest replay": "Replay errors", "ingest accept": "Accept",
  "ingest alter": "Settings", "ingest rebuild": "Rebuild", "ingest rebuild --cancel": "Cancel rebuild",
  "view describe": "", "view describe --wait": "", "view pause": "Pause", "view alter": "Change query", "view alter QUERY": "Change query",
  "capture describe": "", "capture pause": "Pause", "capture resume": "Retry stopped tables", "capture verify --repair": "Verify",
  "table rebuild": "Rebuild", "table rebuild --status": "", "table rebuild --cancel": "Cancel rebuild",
};

/** Returns what stands for a command, if a page does the same. @param {string} command without the program's name */
function inPage(command) {
  const [kind, verb, ...rest] = command.split(" ");
  const name = rest[0]?.startsWith("--") ? undefined : rest.shift(), page = kind === "ingest" ? "ingestion" : kind;
  const label = buttons[[kind, verb, ...rest].join(" ")];
  if (label === undefined) return undefined;
  const text = `${label && `“${label}” on `}${name ? `the page of ${page} ${name}` : `the ${page}'s page`}`;
  return name ? h("a", { href: `#/${page}${queryString({ name })}` }, text) : text;
}

/** A capture's button for resuming appears only while a table has stopped, so it cannot clear a warning. */
const commands = /((?:\brun:? )?'tidemark [^'\n]+'|(?<!clear this warning, )\brun: tidemark [^'\n]+$)/;

/** A message for display. @param {string} text */
export function withButtons(text) {
  return visible(text).split(commands).flatMap((part, i) => {
    const replacement = i % 2 ? inPage(part.replace(/^.*?tidemark |'$/g, "")) : undefined;
    if (!replacement) return [part];
    return part.startsWith("run") ? ["use ", replacement] : [replacement];
  });
}
