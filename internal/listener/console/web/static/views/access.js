import { h } from "../lib/dom.js";
import { List } from "../lib/list.js";
import { badge, button, heading } from "../lib/widgets.js";
import { createACL, deleteACL, deleteUser, describeACL, setPassword } from "./accessedit.js";

/** A button in a row. @param {string} text @param {string} ariaLabel @param {() => void} action */
const rowButton = (text, ariaLabel, action) => Object.assign(button(text, action, "plain accent"), { ariaLabel });

/** @param {import("../lib/view.js").View} view */
export async function access(view) {
  const answer = await view.load("GET access");
  /** @type {List<API.User>} */
  const users = new List("Users", "No users. The command 'tidemark user' manages them.", [
    { title: "Name", value: (u) => u.name },
    { title: "Mechanisms", value: (u) => u.mechanisms.join(", ") },
    { title: "Rights", value: (u) => (u.super ? "super user" : "by ACLs") },
    {
      title: "",
      className: "number",
      cell: ({ name }) => answer.may.users && [
        rowButton("Password", `Change the password of ${name}`, () => setPassword(name)), " ",
        name !== view.session.user && rowButton("Delete", `Delete ${name}`, () => deleteUser(name)),
      ],
    },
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
    { title: "", className: "number", cell: (a) => answer.may.acls && rowButton("Delete", `Delete: ${describeACL(a)}`, () => deleteACL(a)) },
  ]);
  const filter = view.filter("Filter users and ACLs", (text) => [users, acls].forEach((list) => list.filter(text)));
  const actions = [answer.may.users && button("Create user", () => setPassword()), answer.may.acls && button("Add ACL", createACL)];
  return [heading("Access", filter, ...actions), h("h2", {}, "Users"), users.show(answer.users), h("h2", {}, "ACLs"), acls.show(answer.acls)];
}
