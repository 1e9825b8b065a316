// The dialogs that change users and ACLs.

import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { go } from "../lib/view.js";
import { dialog, field, notice, select, toast } from "../lib/widgets.js";

/** Creates a user, or changes the password of one. @param {string} [existing] */
export function setPassword(existing) {
  const name = h("input", { required: true, spellcheck: false, autocomplete: "off" });
  const [password, again] = [0, 1].map(() => h("input", { type: "password", required: true, autocomplete: "new-password" }));
  const submit = async () => {
    if (password.value !== again.value) throw new Error("The passwords differ.");
    const user = await call(existing ? "PATCH user" : "POST user", { name: existing ?? name.value.trim() }, { password: password.value });
    toast(existing ? `Changed the password of ${user.name}` : `Created ${user.name}`);
    go();
  };
  dialog({ title: existing ? `Password of ${existing}` : "Create a user", action: existing ? "Save" : "Create", submit },
    !existing && field("Name", name), field("Password", password), field("Password again", again));
}

/** @param {string} name */
export function deleteUser(name) {
  const submit = async () => {
    await call("DELETE user", { name, confirm: name });
    toast(`Deleted ${name}`);
    go();
  };
  dialog({ title: `Delete ${name}`, action: "Delete", confirm: name, submit },
    notice("warning", "The user's sessions end. The ACLs stay, and apply to a later user of this name."));
}

/** @type {Record<string, string[]>} */
const operations = {
  topic: ["read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "all"],
  group: ["read", "delete", "describe", "describe-configs", "alter-configs", "all"],
  "transactional-id": ["write", "describe", "all"],
  cluster: ["describe", "create", "alter", "describe-configs", "alter-configs", "idempotent-write", "cluster-action", "all"],
};

/** @param {string[]} words */
const choice = (words) => select(words.map((word) => [word, word]));

export function createACL() {
  const user = h("input", { required: true, spellcheck: false, placeholder: "alice, or * for all" }), host = h("input", { required: true, value: "*" });
  const name = h("input", { required: true, spellcheck: false, placeholder: "orders, or * for all" });
  const permission = choice(["allow", "deny"]), resource = choice(Object.keys(operations)), pattern = choice(["literal", "prefixed"]);
  const operation = choice(operations.topic);
  resource.onchange = () => {
    fill(operation, operations[resource.value].map((word) => h("option", { value: word }, word)));
    name.disabled = pattern.disabled = resource.value === "cluster";
  };
  const submit = async () => {
    const principal = user.value.trim();
    await call("POST acl", {}, {
      principal: principal.includes(":") ? principal : `User:${principal}`, host: host.value.trim(),
      permission: permission.value, operation: operation.value, resource: resource.value,
      ...(name.disabled ? { name: "kafka-cluster" } : { name: name.value.trim(), pattern: pattern.value }),
    });
    toast("Added the ACL");
    go();
  };
  dialog({ title: "Add an ACL", action: "Add", submit }, h("div", "row", field("User", user, "grow"), field("From host", host)),
    h("div", "row", field("Resource", resource), field("Name", name, "grow"), field("Pattern", pattern)),
    h("div", "row", field("Permission", permission), field("Operation", operation, "grow")));
}

/** @param {API.ACL} a */
export const describeACL = (a) => `${a.permission} ${a.principal} to ${a.operation} ${a.resource} ${a.name}${a.pattern === "prefixed" ? "…" : ""}`;

/** @param {API.ACL} acl */
export function deleteACL(acl) {
  const submit = async () => {
    await call("DELETE acl", {}, acl);
    toast("Deleted the ACL");
    go();
  };
  dialog({ title: "Delete an ACL", action: "Delete", submit }, notice("warning", `This ACL ends at once: ${describeACL(acl)}`));
}
