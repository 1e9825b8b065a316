package integration

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func (c caller) awaitRows(table string, count int) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		_, text := c.send(sqlRoute("select count(*) as n from "+table), "")
		return gjson.Get(text, "data.0.n").Int() == int64(count)
	}, patience, 20*time.Millisecond)
}

func TestHTTP_EachLogRecordAndDataPointIsARow(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const resource = `"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "web"}}]}`
	logs := `{"resourceLogs": [{` + resource + `, "scopeLogs": [{"logRecords": [
		{"timeUnixNano": "1769846401000000001", "traceId": "5B8EFFF798038103D269B633813FC60C", "body": {"stringValue": "first"}, "future": 1,
		 "attributes": [{"key": "n", "value": {"intValue": 9007199254740993}}]},
		{"observedTimeUnixNano": 1769932800000000000, "body": {"kvlistValue": {"values": [{"key": "ok", "value": {"boolValue": true}}]}}},
		{"timeUnixNano": "18446744073709551615"}]}]}]}`
	c.has("POST /v1/logs", logs, "partialSuccess.rejectedLogRecords", `"1"`)
	require.JSONEq(t, `{}`, c.expect(200, "POST /v1/logs", `{}`))
	require.Contains(t, c.expect(400, "POST /v1/traces", logs), "/v1/logs")
	c.awaitRows("otel_logs", 2)
	const columns = "data.#.[Timestamp,ServiceName,TraceId,Body,LogAttributes]"
	c.has(sqlRoute("select * from otel_logs where Body = 'first'"), "", columns,
		`[["2026-01-31T08:00:01.000000001Z","web","5b8efff798038103d269b633813fc60c","first",{"n":"9007199254740993"}]]`)
	c.has(sqlRoute("select * from otel_logs where TraceId = ''"), "", columns, `[["2026-02-01T08:00:00Z","web","","{\"ok\":true}",{}]]`)
	c.has("GET table?name=otel_logs", "", "options.[partition_by,retention_ms,lake]", `[["day(Timestamp)"],2592000000,true]`)

	c.expect(200, "POST /v1/metrics", `{"resourceMetrics": [{`+resource+`, "scopeMetrics": [{"metrics": [
		{"name": "a", "gauge": {"dataPoints": [{"asDouble": "NaN"}]}},
		{"name": "b", "sum": {"isMonotonic": true, "aggregationTemporality": 2, "dataPoints": [{"asInt": "9007199254740993", "exemplars": [{"asInt": 3, "spanId": "00ff"}]}]}},
		{"name": "c", "histogram": {"dataPoints": [{"count": "3", "bucketCounts": ["1", 2], "explicitBounds": [0.5]}]}},
		{"name": "d", "exponentialHistogram": {"dataPoints": [{"scale": -2, "negative": {"offset": -1, "bucketCounts": [4]}}]}},
		{"name": "e", "summary": {"dataPoints": [{"quantileValues": [{"quantile": 0.5, "value": 7}]}]}}]}]}]}`)
	c.awaitRows("otel_metrics", 5)
	c.has(sqlRoute("select * from otel_metrics"), "",
		"data.[0.Value,1.IntValue,1.AggregationTemporality,2.BucketCounts,2.Sum,3.Scale,3.NegativeOffset,3.NegativeBucketCounts,4.ValueAtQuantiles.0.Quantile]",
		`["NaN",9007199254740993,"Cumulative",[1,2],null,-2,-1,[4],0.5]`)

	c.has(sqlRoute("select * from otel_metrics"), "", "data.1.Exemplars.0.[Value,IntValue,SpanId]", `[3.0,3,"00ff"]`)

	c.expect(200, "POST ingestion?name=gauges", `{"topic": "otel_metrics", "table": "gauges", "format": "otlp", "where": "MetricType = 'Gauge'", "exclude": ["Sum"]}`)
	c.awaitRows("gauges", 1)
	c.has(sqlRoute("select * from gauges"), "", "data.0.[MetricName,Sum]", `["a"]`)
}

func TestHTTP_SpansBeyondTheSizeOfARecordAreSplitOrReported(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=spans", `{"settings": {"max.message.bytes": "2000"}}`)
	c.expect(200, "POST ingestion?name=spans", `{"topic": "spans", "table": "spans", "format": "otlp"}`)
	spans := []*tracepb.Span{{Name: strings.Repeat("x", 2000), StartTimeUnixNano: 1}}
	for n := range 200 {
		spans = append(spans, &tracepb.Span{
			TraceId: fmt.Appendf(nil, "%016d", n), Name: "GET /", Kind: tracepb.Span_SPAN_KIND_SERVER, StartTimeUnixNano: 1e18, EndTimeUnixNano: 1e18 + uint64(n),
			Events: []*tracepb.Span_Event{{Name: "exception"}}, Status: &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR},
		})
	}
	request, err := proto.Marshal(&collectorpb.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: spans}}}}})
	require.NoError(t, err)
	headers := []string{"Content-Type", "application/x-protobuf"}
	var response collectorpb.ExportTraceServiceResponse
	require.NoError(t, proto.Unmarshal([]byte(c.expect(200, "POST /v1/traces?name=spans", string(request), headers...)), &response))
	require.EqualValues(t, 1, response.PartialSuccess.GetRejectedSpans())
	c.awaitRows("spans", 200)
	c.has("GET /v0/sql?param=199&q="+url.QueryEscape("select * from spans where Duration = ?"), "", "data.#.[SpanKind,StatusCode,Events.0.Name]",
		`[["Server","Error","exception"]]`)

	refusal := status.New(codes.OK, "").Proto()
	require.NoError(t, proto.Unmarshal([]byte(c.expect(400, "POST /v1/traces?name=spans", string(request[:100]), headers...)), refusal))
	require.EqualValues(t, codes.InvalidArgument, refusal.Code)
	require.Empty(t, c.expect(200, "POST /v1/traces", "", headers...))
}
