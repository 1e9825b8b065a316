import { h } from "../lib/dom.js";
import { List } from "../lib/list.js";
import { badge, heading } from "../lib/widgets.js";

/** @param {import("../lib/view.js").View} view */
export async function access(view) {
  const answer = await view.load("GET access");
  /** @type {List<API.User>} */
  const users = new List("Users", "No users. The command 'tidemark user' manages them.", [
    { title: "Name", value: (u) => u.name },
    { title: "Mechanisms", value: (u) => u.mechanisms.join(", ") },
    { title: "Rights", value: (u) => (u.super ? "super user" : "by ACLs") },
  ]);
  /** @type {List<API.ACL>} */
  const acls = new List("ACLs", "No ACLs. The command 'tidemark acl' manages them.", [
    { title: "Principal", value: (a) => a.principal },
    { title: "Permission", value: (a) => a.permission, cell: (a) => badge(a.permission === "allow" ? "good" : "error", a.permission) },
    { title: "Operation", value: (a) => a.operation },
    { title: "Resource", value: (a) => a.resource },
    { title: "Name", value: (a) => a.name },
    { title: "Pattern", value: (a) => a.pattern },
    { title: "Host", value: (a) => a.host },
  ]);
  const filter = view.filter("Filter users and ACLs", (text) => [users, acls].forEach((list) => list.filter(text)));
  return [heading("Access", filter), h("h2", {}, "Users"), users.show(answer.users), h("h2", {}, "ACLs"), acls.show(answer.acls)];
}
