// The dialogs that change topics.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { go, href } from "../lib/view.js";
import { alarm, check, dialog, field, notice, optionalNumber, partitionSelect, toast } from "../lib/widgets.js";

/** Reads lines of NAME=VALUE. @param {HTMLTextAreaElement} area */
function pairs(area) {
  return area.value.split("\n").filter((line) => line.trim()).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`"${line}" is not of the form name=value.`);
    return { key: line.slice(0, at).trim(), value: line.slice(at + 1) };
  });
}

export function createTopic() {
  const input = h("input", { required: true, spellcheck: false });
  const [partitions, replicas] = [0, 1].map(() => h("input", { type: "number", min: "1", placeholder: "server default" }));
  const settings = h("textarea", { rows: 3, placeholder: "retention.ms=7d", spellcheck: false });
  const submit = async () => {
    const { name, warnings = [] } = await call("POST topic", { name: input.value.trim() }, {
      partitions: optionalNumber(partitions),
      replicas: optionalNumber(replicas),
      settings: Object.fromEntries(pairs(settings).map(({ key, value }) => [key, value.trim()])),
    });
    for (const warning of warnings) alarm("warning", warning);
    go(href("topic", { name }));
  };
  dialog({ title: "Create a topic", action: "Create", submit }, field("Name", input),
    h("div", "row", field("Partitions", partitions, "grow"), field("Replicas", replicas, "grow")), field("Settings, one per line", settings));
}

/** @param {string} name @param {API.Setting} setting */
export function editSetting(name, setting) {
  const value = h("input", { value: setting.value, spellcheck: false }), unset = h("input");
  unset.onchange = () => (value.disabled = unset.checked);
  const confirm = setting.destructive ? name : undefined;
  const submit = async () => {
    await call("PATCH topic/settings", { name, confirm }, { [setting.name]: unset.checked ? null : value.value.trim() });
    toast(`Changed ${setting.name}`);
    go();
  };
  dialog({ title: setting.name, action: "Save", confirm, submit }, field("Value", value), setting.source === "topic" && check("Use the default", unset),
    setting.destructive && notice("warning", "A change of this setting can delete records."));
}

/** @param {string} name @param {number} partitions */
export function produce(name, partitions) {
  const key = h("input", { placeholder: "null", spellcheck: false }), partition = partitionSelect(partitions, "By key");
  const value = h("textarea", { rows: 7, spellcheck: false }), tombstone = h("input");
  const headers = h("textarea", { rows: 2, placeholder: "source=console", spellcheck: false });
  tombstone.onchange = () => (value.disabled = tombstone.checked);
  const submit = async () => {
    const stored = await call("POST topic/record", { name }, {
      key: key.value || null,
      value: tombstone.checked ? null : value.value,
      tombstone: tombstone.checked,
      partition: optionalNumber(partition),
      headers: pairs(headers),
    });
    toast(`Stored in partition ${stored.partition} at offset ${stored.offset}`);
    go();
  };
  dialog({ title: `Produce to ${name}`, action: "Produce", submit }, h("div", "row", field("Key", key, "grow"), field("Partition", partition)),
    field("Value", value), check("Tombstone", tombstone), field("Headers, one per line", headers));
}

/** @param {string} name @param {number} present */
export function addPartitions(name, present) {
  const total = h("input", { type: "number", required: true, min: String(present + 1), value: String(present + 1) });
  const submit = async () => {
    const { partitions } = await call("POST topic/partitions", { name }, { partitions: Number(total.value) });
    toast(`${name} has ${partitions} partitions`);
    go();
  };
  dialog({ title: `Add partitions to ${name}`, action: "Add", submit }, field("Partitions in all", total),
    notice("warning", "Keys move to other partitions, so their order across the change is not kept. Partitions cannot be removed."));
}
