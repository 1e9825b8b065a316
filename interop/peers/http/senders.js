// Sends events with the real libraries, for interop/page/http_test.go, which checks the tables.

const assert = require("node:assert/strict");
const { pathToFileURL } = require("node:url");
const { SpanKind } = require("@opentelemetry/api");
const { OTLPLogExporter } = require("@opentelemetry/exporter-logs-otlp-http");
const { OTLPTraceExporter } = require("@opentelemetry/exporter-trace-otlp-http");
const { resourceFromAttributes } = require("@opentelemetry/resources");
const { BatchLogRecordProcessor, LoggerProvider } = require("@opentelemetry/sdk-logs");
const { TracerProvider, BatchSpanProcessor } = require("@opentelemetry/sdk-trace");
const { Webhook } = require("standardwebhooks");
const Stripe = require("stripe");

const [url, secret, tokensText] = process.argv.slice(2);
const tokens = JSON.parse(tokensText);

/** NODE_PATH does not apply to packages that can only be imported. */
const load = (file) => import(pathToFileURL(`${process.env.NODE_PATH}/${file}`));

async function tinybird() {
  const { createTinybirdApi } = await load("@tinybirdco/sdk/dist/api/api.js");
  const api = (token) => createTinybirdApi({ baseUrl: url, token, timeout: 120_000 });
  const events = [{ page: "/", at: "2026-01-31 08:00:00" }, { page: "/ü" }];
  assert.deepEqual(await api(tokens.writer).ingestBatch("visits", events), { successful_rows: 2, quarantined_rows: 0 });
  const { data, meta, rows } = await api(tokens.reader).sql("select page from visits");
  assert.deepEqual([data, meta[0].name, rows], [[{ page: "/" }, { page: "/ü" }], "page", 2]);
  await assert.rejects(api(tokens.reader).ingestBatch("visits", events), { statusCode: 403 });
}

async function telemetry() {
  const resource = resourceFromAttributes({ "service.name": "js" });
  const to = (path) => ({ url: url + path, headers: { Authorization: `Bearer ${tokens.writer}` }, timeoutMillis: 120_000 });
  const traces = new TracerProvider({ resource, spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter(to("/v1/traces")) })] });
  traces.getTracer("shop").startSpan("GET", { kind: SpanKind.SERVER, attributes: { "http.route": "/js" }, startTime: [1769846400, 0] }).end([1769846400, 2e6]);
  const logs = new LoggerProvider({ resource, processors: [new BatchLogRecordProcessor({ exporter: new OTLPLogExporter(to("/v1/logs")) })] });
  logs.getLogger("shop").emit({ body: "failed", severityNumber: 17, timestamp: [1769846400, 0], attributes: { tries: 3, tags: ["a", "b"] } });
  await Promise.all([traces.shutdown(), logs.shutdown()]);
}

async function webhooks() {
  const { sign } = await load("@octokit/webhooks-methods/dist-node/index.js");
  const body = JSON.stringify({ id: "evt_1", text: "ü" }, null, 2), now = new Date();
  const headersOf = {
    github: async (key) => ({ "X-Hub-Signature-256": await sign(key, body), "X-GitHub-Delivery": "evt_1", "X-GitHub-Event": "push" }),
    stripe: async (key) => ({ "Stripe-Signature": Stripe.webhooks.generateTestHeaderString({ payload: body, secret: key }) }),
    standard: async (key) => ({
      "webhook-id": "evt_1", "webhook-timestamp": Math.floor(now / 1000), "webhook-signature": `v1,AAAA ${new Webhook(key).sign("evt_1", now, body)}`,
    }),
  };
  for (const [sender, headers] of Object.entries(headersOf)) {
    for (const [key, status] of [["whsec_b3RoZXJz", 403], [secret, 200], [secret, 200]]) {
      const response = await fetch(`${url}/v0/webhooks?wait=true&token=${tokens[sender]}`, { method: "POST", headers: await headers(key), body });
      assert.equal(response.status, status, `${sender}: ${await response.text()}`);
    }
  }
}

Promise.all([tinybird(), telemetry(), webhooks()]).catch((error) => {
  console.error(error);
  process.exit(1);
});
