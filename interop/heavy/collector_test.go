//go:build peers

package heavy

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/server"
)

// collectorSettings takes the addresses of the Collector, of Tidemark's HTTP listener and of its Kafka listener, and a token.
const collectorSettings = `
receivers:
  otlp: {protocols: {http: {endpoint: "%[1]s"}}}
exporters:
  otlp_http: {endpoint: "http://%[2]s", headers: {Authorization: "Bearer %[4]s"}}
  kafka/proto:
    brokers: ["%[3]s"]
    logs: {topic: proto_logs}
    traces: {topic: proto_traces}
    metrics: {topic: proto_metrics}
  kafka/json:
    brokers: ["%[3]s"]
    producer: {max_message_bytes: 4000000}
    logs: {topic: json_logs, encoding: otlp_json}
    traces: {topic: json_traces, encoding: otlp_json}
    metrics: {topic: json_metrics, encoding: otlp_json}
service:
  telemetry: {metrics: {level: none}}
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp_http, kafka/proto, kafka/json]}
    traces: {receivers: [otlp], exporters: [otlp_http, kafka/proto, kafka/json]}
    metrics: {receivers: [otlp], exporters: [otlp_http, kafka/proto, kafka/json]}
`

// signalSample is an export request in JSON. Its items are repeated, each time with another number for #.
type signalSample struct {
	name, request, items string
	rowsOfItems          int
}

const (
	sampleRepeats    = 2000
	sampleAttributes = `[{"key": "n", "value": {"intValue": "#"}}, {"key": "tags", "value": {"arrayValue": {"values": [{"stringValue": "ü"}]}}}]`
	sampleResource   = `"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]}, "schemaUrl": "https://example.com/1"`
	sampleIDs        = `"traceId": "5b8efff798038103d269b633813fc60c", "spanId": "eee19b7ec3c1b174"`
	samplePoint      = `"timeUnixNano": "1769846400000000001", "attributes": [{"key": "n", "value": {"intValue": "#"}}]`
)

var signalSamples = []signalSample{
	{
		name: "logs", request: `{"resourceLogs": [{` + sampleResource + `, "scopeLogs": [{"scope": {"name": "s"}, "logRecords": [%s]}]}]}`, rowsOfItems: 1,
		items: `{"timeUnixNano": "1769846400000000001", "severityNumber": 17, "body": {"stringValue": "line #"}, ` + sampleIDs + `, "attributes": ` + sampleAttributes + `}`,
	},
	{
		name: "traces", request: `{"resourceSpans": [{` + sampleResource + `, "scopeSpans": [{"spans": [%s]}]}]}`, rowsOfItems: 1,
		items: `{"name": "GET #", "kind": 2, ` + sampleIDs + `, "startTimeUnixNano": "1769846400000000001", "endTimeUnixNano": "1769846400005000000",
			"status": {"code": 2}, "events": [{"name": "exception", "attributes": ` + sampleAttributes + `}], "links": [{` + sampleIDs + `}]}`,
	},
	{
		name: "metrics", request: `{"resourceMetrics": [{` + sampleResource + `, "scopeMetrics": [{"metrics": [%s]}]}]}`, rowsOfItems: 5,
		items: `{"name": "a", "gauge": {"dataPoints": [{` + samplePoint + `, "asDouble": 0.1}]}},
			{"name": "b", "sum": {"aggregationTemporality": 2, "dataPoints": [{` + samplePoint + `, "asInt": "9007199254740993", "exemplars": [{"asInt": "1", ` + sampleIDs + `}]}]}},
			{"name": "c", "histogram": {"dataPoints": [{` + samplePoint + `, "count": "3", "sum": 0, "bucketCounts": ["1", "2"], "explicitBounds": [0.5]}]}},
			{"name": "d", "exponentialHistogram": {"dataPoints": [{` + samplePoint + `, "scale": -2, "negative": {"offset": -1, "bucketCounts": ["4"]}}]}},
			{"name": "e", "summary": {"dataPoints": [{` + samplePoint + `, "quantileValues": [{"quantile": 0.5, "value": 7}]}]}}`,
	},
}

func (s signalSample) body() string {
	items := make([]string, sampleRepeats/s.rowsOfItems)
	for n := range items {
		items[n] = strings.ReplaceAll(s.items, "#", fmt.Sprint(n))
	}
	return fmt.Sprintf(s.request, strings.Join(items, ","))
}

func postJSON(t require.TestingT, url, body string) string {
	response, err := http.Post(url, "application/json", strings.NewReader(body))
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode, "%s", answer)
	return string(answer)
}

// startCollector returns the URL of a Collector that passes everything on to a server.
func startCollector(t *testing.T, to *server.Server, token string) string {
	addr, err := server.FreeAddr()
	require.NoError(t, err)
	settings := filepath.Join(t.TempDir(), "collector.yaml")
	require.NoError(t, os.WriteFile(settings, fmt.Appendf(nil, collectorSettings, addr, to.HTTPAddr(), to.Addr(), token), 0o600))
	collector := server.NewCommand(install.Path("collector", "collector"), "--config", settings)
	require.NoError(t, collector.Launch())
	t.Cleanup(func() {
		require.NoError(t, collector.Kill())
		if t.Failed() {
			t.Log(collector.Output())
		}
	})
	require.EventuallyWithT(t, func(t *assert.CollectT) { postJSON(t, "http://"+addr+"/v1/logs", "{}") }, time.Minute, 100*time.Millisecond)
	return "http://" + addr
}

func TestTheCollectorGivesTheSameRowsOverHTTPAndThroughTopics(t *testing.T) {
	s := startTidemark(t, "--sql=false")
	url := "http://" + s.HTTPAddr()
	run := func(args ...string) string {
		out, err := exec.Command(binary, append(args, "--flight", s.FlightAddr())...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return strings.TrimSpace(string(out))
	}
	topics := kadm.NewClient(mirrorClient(t, s))
	for _, signal := range signalSamples {
		for _, topic := range []string{"proto_" + signal.name, "json_" + signal.name} {
			_, err := topics.CreateTopic(t.Context(), 1, 1, map[string]*string{"max.message.bytes": new("4000000")}, topic)
			require.NoError(t, err)
			run("ingest", "create", topic, "--format", "otlp")
		}
	}
	collector := startCollector(t, s, run("token", "create", "collector", "--write", "otel_logs,otel_traces,otel_metrics"))
	awaitRows := func(table string) (rows []string) {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			rows = slices.Sorted(strings.Lines(postJSON(t, url+"/v0/sql?format=jsonl", "select * from "+table)))
			assert.Equal(t, sampleRepeats, len(rows))
		}, 2*time.Minute, 500*time.Millisecond, table)
		return rows
	}

	for _, signal := range signalSamples {
		postJSON(t, collector+"/v1/"+signal.name, signal.body())
		postJSON(t, url+"/v1/"+signal.name+"?name=direct_"+signal.name, signal.body())
		want := awaitRows("direct_" + signal.name)
		require.Contains(t, want[0], `"ServiceName":"shop"`)
		for _, path := range []string{"otel_", "proto_", "json_"} {
			for i, row := range awaitRows(path + signal.name) {
				require.Equal(t, want[i], row, path+signal.name)
			}
		}
	}
}
