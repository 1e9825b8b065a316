import { h } from "../lib/dom.js";
import { snippet } from "../lib/widgets.js";

/** @import { View } from "../lib/view.js" */

/** @param {View} view */
export const firstRecord = (view) => h("section", "card stack",
  h("h2", {}, "Send your first record"),
  h("p", "soft", `Point any Kafka client at ${view.address("kafka")}, or run these commands. This page updates by itself.`),
  snippet(`tidemark topic create hello --server ${view.address("kafka")}\n` +
    `echo '{"greeting": "hello"}' | tidemark produce hello --server ${view.address("kafka")}`));

/** @param {View} view */
export const firstTable = (view) => h("section", "card stack",
  h("h2", {}, "Write your first table"),
  h("p", "soft", "Any CSV, JSON lines or Parquet file will do. The columns' types are inferred."),
  snippet(`tidemark write trips trips.csv --create --flight ${view.address("flight")}`));
