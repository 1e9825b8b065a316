import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { time } from "../lib/format.js";
import { List } from "../lib/list.js";
import { alarm, badge, button, dialog, field, heading, items, notice, select, snippet, toast } from "../lib/widgets.js";

const dayMs = 864e5;

/** @param {(token: API.Token) => void} created */
function createToken(created) {
  const name = h("input", { required: true, spellcheck: false, autocomplete: "off" });
  const names = h("input", { required: true, spellcheck: false, placeholder: "clicks, orders" });
  const purpose = select([
    ["write", "Send events to topics"], ["read", "Read tables"],
    ["github", "Take a webhook of GitHub"], ["stripe", "Take a webhook of Stripe"], ["standard", "Take a Standard Webhook"],
  ]);
  const days = h("input", { type: "number", min: "1", placeholder: "never" });
  const secret = h("input", { type: "password", required: true, disabled: true, autocomplete: "off" });
  purpose.onchange = () => (secret.disabled = ["write", "read"].includes(purpose.value));
  const submit = async () => created(await call("POST token", { name: name.value.trim() }, {
    [purpose.value === "read" ? "read" : "write"]: items(names),
    lifetime_ms: Number(days.value) * dayMs,
    ...(!secret.disabled && { webhook: purpose.value, signing_secrets: [secret.value] }),
  }));
  dialog({ title: "Create a token", action: "Create", submit }, field("Name", name), field("Purpose", purpose), field("Topics or tables", names),
    field("The webhook's signing secret", secret), field("Expires in days", days));
}

/** @param {string} name @param {() => void} revoked */
function revokeToken(name, revoked) {
  const submit = async () => {
    await call("DELETE token", { name, confirm: name });
    toast(`Revoked ${name}`);
    revoked();
  };
  dialog({ title: `Revoke ${name}`, action: "Revoke", confirm: name, submit }, notice("warning", "Whatever uses the token stops working at once."));
}

/** @param {API.Token} token */
function stateOf({ invalid, warning }) {
  if (invalid) return badge("error", invalid);
  return warning ? notice("warning", warning) : badge("good", "valid");
}

/** @param {API.Token} token */
function refusalsOf({ refusals }) {
  if (!refusals) return "none";
  return h("details", {}, h("summary", {}, time(refusals[0].time_ms)), refusals.map((r) => h("p", {}, `${time(r.time_ms)}: ${r.reason}`)));
}

/** @param {import("../lib/view.js").View} view */
export async function tokens(view) {
  const latest = h("div", "stack");
  /** The change is made whether or not the list can be loaded, so its next refresh reports a failure. @param {API.Token} [created] */
  const changed = (created) => {
    const advice = `Copy the token ${created?.name} now. It cannot be shown again.`, secret = created?.secret && snippet(created.secret);
    if (secret && view.signal.aborted) alarm("good", advice, secret);
    else if (secret) latest.append(notice("good", advice), secret);
    view.refresh("GET tokens", show).catch(() => {});
  };
  const show = (/** @type {API.Answers["GET tokens"]} */ { tokens }) => list.show(tokens);
  /** @type {List<API.Token>} */
  const list = new List("Tokens", "A token lets an application send events or read tables. There are none yet.", [
    { title: "Name", value: (t) => t.name },
    { title: "State", value: (t) => t.invalid ?? t.warning ?? "", cell: stateOf },
    { title: "Writes", value: (t) => t.write?.join(", ") ?? "" },
    { title: "Reads", value: (t) => t.read?.join(", ") ?? "" },
    { title: "Webhook", value: (t) => t.webhook ?? "" },
    { title: "Creator", value: (t) => t.creator },
    { title: "Expires", value: (t) => t.expires_ms ?? 0, cell: (t) => (t.expires_ms ? time(t.expires_ms) : "never") },
    { title: "Last used", value: (t) => t.last_used_ms ?? 0, cell: (t) => (t.last_used_ms ? time(t.last_used_ms) : "never") },
    { title: "Refusals", value: (t) => t.refusals?.[0]?.time_ms ?? 0, cell: refusalsOf },
    {
      title: "",
      className: "number",
      cell: ({ name }) => Object.assign(button("Revoke", () => revokeToken(name, () => changed()), "plain accent"), { ariaLabel: `Revoke ${name}` }),
    },
  ]);
  await view.watch("GET tokens", show);
  const { may } = view.session, create = (may.read || may.write) && button("Create token", () => createToken(changed), "primary");
  return [heading("Tokens", view.filter("Filter tokens", list.filter), create), latest, list.element];
}
