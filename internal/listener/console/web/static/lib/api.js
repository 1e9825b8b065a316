/** @typedef {Record<string, string | number | string[] | null | undefined>} Query */

/** Empty values are left out. @param {Query} query @param {URLSearchParams} [base] */
export function queryString(query, base) {
  const params = new URLSearchParams(base);
  for (const [name, value] of Object.entries(query)) {
    params.delete(name);
    if (value != null && value !== "") for (const item of [value].flat()) params.append(name, String(item));
  }
  return params.size ? `?${params}` : "";
}

/** Relative to the page, for a proxy's prefix, and without credentials of its URL. @param {string} path @param {Query} query */
export const apiURL = (path, query) => new URL(`api/v1/${path}${queryString(query)}`, location.origin + location.pathname).href;

export class APIError extends Error {
  /** @param {number} status 0 if there was no answer @param {string} text */
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

/** @param {string} route @param {Query} query @param {object} [body] @param {AbortSignal} [signal] */
function send(route, query, body, signal) {
  const [method, path] = route.split(" ");
  return request(method, apiURL(path, query), body, signal);
}

/** Reports whether an error is an answer with one of some statuses. @param {unknown} error @param {...number} statuses */
export const hasStatus = (error, ...statuses) => error instanceof APIError && statuses.includes(error.status);

/** A refused login is not sent again, since each attempt counts as a wrong password. @type {APIError | undefined} */
let refusedLogin;

let pendingChanges = 0;
addEventListener("beforeunload", (event) => pendingChanges > 0 && event.preventDefault());

/** Makes the browser ask before it closes the page, until a change is settled. @template T @param {Promise<T>} change */
export function awaited(change) {
  pendingChanges++;
  return change.finally(() => pendingChanges--);
}

/** @param {string} method @param {string} url @param {object} [body] @param {AbortSignal} [signal] only for a request that changes nothing */
async function request(method, url, body, signal) {
  if (refusedLogin) throw refusedLogin;
  const isChange = method !== "GET" && !signal && !new URL(url).pathname.endsWith("/check");
  const silence = `The server does not answer.${isChange ? " The change may have been made all the same, so check before you repeat it." : ""}`;
  const headers = { "Content-Type": "application/json" };
  const sent = fetch(url, { method, headers, body: JSON.stringify(body), signal }).catch(() => undefined);
  const response = await (isChange ? awaited(sent) : sent);
  if (response?.ok) return response;
  if (!response || [502, 504].includes(response.status)) throw new APIError(0, silence); // those two come from a proxy
  const refusal = response.headers.get("Content-Type")?.endsWith("json") ? await response.json() : { error: await response.text() };
  const error = new APIError(response.status, refusal.error ?? refusal.message);
  if (error.status === 401) refusedLogin = error;
  throw error;
}

/**
 * @template {keyof API.Answers} R
 * @param {R} route
 * @param {Query} [query]
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<API.Answers[R] & {warnings?: string[]}>}
 */
export const call = async (route, query = {}, body, signal) => (await send(route, query, body, signal)).json();

/** Runs a statement and returns its whole result as a file. @param {string} statement @param {string} format @param {AbortSignal} signal */
export async function resultFile(statement, format, signal) {
  try {
    return await (await send("POST sql/download", { format }, { statement }, signal)).blob();
  } catch (error) {
    if (error instanceof APIError && error.status !== 0) throw error;
    throw new Error("The download broke off, and nothing was saved. The server's log has the reason.");
  }
}

/**
 * Searches a topic and reports events as they arrive.
 * @param {string} name
 * @param {object} query
 * @param {AbortSignal} signal
 * @param {(events: API.SearchEvent[]) => void} report
 * @returns {Promise<API.SearchResult>}
 */
export async function search(name, query, signal, report) {
  const response = await send("POST topic/search", { name }, query, signal);
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", chunk; (chunk = await reader?.read())?.value; ) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    /** @type {API.SearchEvent[]} */
    const events = lines.map((line) => JSON.parse(line));
    report(events);
    const { done, error } = events.at(-1) ?? {};
    if (error) throw new Error(error);
    if (done) return done;
  }
  throw new Error("The connection ended during the search.");
}

/**
 * Calls the schema registry, which has Confluent's API.
 * @param {string} method
 * @param {string[]} path its segments
 * @param {Query} [query]
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 */
export async function registry(method, path, query = {}, body, signal) {
  const url = new URL(`registry/${path.map(encodeURIComponent).join("/")}${queryString(query)}`, location.origin + location.pathname);
  return (await request(method, url.href, body, signal)).json();
}
