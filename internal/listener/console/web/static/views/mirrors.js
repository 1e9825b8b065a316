import { fill, h } from "../lib/dom.js";
import { duration, visible } from "../lib/format.js";
import { List, numeric } from "../lib/list.js";
import { stateBadge } from "../lib/manage.js";
import { heading, notice, snippet } from "../lib/widgets.js";

/** @param {API.MirroredTopic} t */
const timeLeft = (t) => (t.lag > 0 && t.catch_up_rate > 0 ? (1000 * t.lag) / t.catch_up_rate : -1);

/** The problems of a mirror, and one line for each different reason among a topic's partitions. @param {API.Mirror} m */
function problems(m) {
  const reasons = m.mirrored_topics.flatMap((t) => t.partitions.flatMap((p) => (p.reason ? [`${t.name}: ${p.reason}`] : [])));
  return [...new Set([...reasons, ...(m.problems ?? [])])].slice(0, 20).map((text) => notice("warning", `Mirror ${m.name}: ${text}`));
}

/** @param {import("../lib/view.js").View} view */
export async function mirrors(view) {
  /** @type {List<API.MirroredTopic & {mirror: string}>} */
  const list = new List("Mirrored topics", "No topic is mirrored.", [
    { title: "Topic", value: (t) => t.name },
    { title: "Mirror", value: (t) => t.mirror },
    { title: "State", value: (t) => t.state, cell: (t) => stateBadge(t.state) },
    numeric("Partitions", (t) => t.partitions.length),
    numeric("Copied", (t) => (t.state === "promoted" ? -1 : t.copied)),
    numeric("Lag", (t) => (t.partitions.some((p) => p.source_end >= 0) && (t.lag > 0 || t.state === "mirroring") ? t.lag : -1)),
    numeric("Time left", timeLeft, (ms) => (ms < 0 ? "–" : duration(ms))),
  ]);
  const summary = h("div", "stack");
  await view.watch("GET mirrors", ({ mirrors }) => {
    fill(summary,
      mirrors.length === 0 && snippet("tidemark mirror create prod --from kafka1:9092 --topics 'orders.*'"),
      mirrors.map((m) => h("p", {}, stateBadge(m.state), visible(` ${m.name} copies ${m.topics} from ${m.servers.join(", ")}`))),
      mirrors.flatMap(problems));
    list.show(mirrors.flatMap((m) => m.mirrored_topics.map((t) => ({ ...t, mirror: m.name }))));
  });
  return [
    heading("Mirrors", view.filter("Filter topics", list.filter)),
    h("p", "soft", "A mirror copies topics from another cluster at the same offsets. They are read-only until they are promoted."),
    summary,
    list.element,
  ];
}
