package integration

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const proxyJSON = "application/vnd.kafka.json.v2+json"

var withoutKeepAlive = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func sqlRoute(query string) string { return "GET /v0/sql?q=" + url.QueryEscape(query) }

func gzipped(text string) string {
	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return compressed.String()
}

func zstdCompressed(t testing.TB, text string) string {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	return string(w.EncodeAll([]byte(text), nil))
}

// endOf returns the sum of the end offsets of a topic.
func (c caller) endOf(topic string) (sum int64) {
	ends, err := kadm.NewClient(c.kafka()).ListEndOffsets(c.t.Context(), topic)
	require.NoError(c.t, err)
	require.NoError(c.t, ends.Error())
	ends.Each(func(end kadm.ListedOffset) { sum += end.Offset })
	return sum
}

func (c caller) consume(topic string, count int) (records []*kgo.Record) {
	client := c.kafka(kgo.ConsumeTopics(topic))
	for len(records) < count {
		fetches := client.PollFetches(c.t.Context())
		require.NoError(c.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func TestHTTP_AFirstEventCreatesATableThatTakesEveryFormOfJSON(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const route = "POST /v0/events?name=orders&wait=true&from=sdk"
	for _, sent := range []struct {
		body, encoding    string
		successful, other int
	}{
		{body: `{"n": 1}`, successful: 1},
		{body: "[\n {\"n\": 2},\n {\"n\": 3}, 7\n]", successful: 2, other: 1},
		{body: gzipped("{\"n\": 4}\r\n\n{\"n\": \n{\"n\": 5}"), encoding: "gzip", successful: 2, other: 1},
		{body: zstdCompressed(t, "{\n \"n\": 6\n}\n{\n \"n\": 9007199254740993\n}\n"), encoding: "zstd", successful: 2},
		{body: `[{"n": -1}, {"n": -2}]` + "\n" + `[{"n": -3}]`, successful: 3},
		{body: " \n"},
		{body: `{"n": -4}{"n": -5}`, successful: 2},
	} {
		answer := c.expect(200, route, sent.body, "Content-Encoding", sent.encoding, "Content-Type", "text/plain")
		require.JSONEq(t, fmt.Sprintf(`{"successful_rows": %d, "quarantined_rows": %d}`, sent.successful, sent.other), answer)
	}
	c.has(sqlRoute("select n from orders"), "", "data.#.n", "[1,2,3,4,5,6,9007199254740993,-1,-2,-3,-4,-5]")
	c.has(sqlRoute("select value from orders_errors"), "", "data.#.value", `["7","{\"n\":"]`)
	c.has("GET table?name=orders", "", "options.lake", "true")

	c.expect(202, "POST /v0/events?name=orders", `{"n": 8}`, "Ce-Type", "order%20placed")
	require.Equal(t, []kgo.RecordHeader{{Key: "ce_type", Value: []byte("order placed")}}, c.consume("orders", 15)[14].Headers)
}

func TestHTTP_WaitingTellsWhatTheIngestionDid(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	require.Contains(t, c.expect(409, "POST /v0/events?name=t&wait=true", `{"n": 0}`), "ingest create t")
	require.Contains(t, c.expect(409, "POST /v0/events?name=t", `{"n": 0}`), "allow_no_table")
	c.expect(409, "POST /v1/logs?name=t", `{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}`)
	c.expect(202, "POST /v0/events?name=t&allow_no_table=true", `{"n": 1}`)
	c.has("GET ingestions", "", "ingestions", "[]")

	c.expect(200, "POST ingestion?name=strict", `{"topic": "t", "table": "rows", "strict": true}`)
	c.expect(200, "POST /v0/events?name=t&wait=true", `{"n": 2}`)
	c.has("POST /v0/events?name=t&wait=true", `[{"n": "many"}, {"n": 3}]`, "[successful_rows,quarantined_rows]", "[1,1]")

	c.expect(200, "POST ingestion/pause?name=strict", `{}`)
	require.Contains(t, c.expect(503, "POST /v0/events?name=t&wait=true", `{"n": 4}`), "paused")
	require.EqualValues(t, 4, c.endOf("t"), "a retry of the refused request doubles nothing")

	c.expect(200, "DELETE topic?name=t&confirm=t", "")
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(409, "POST /v0/events?name=t&wait=true", `{"n": 5}`)
}

func TestHTTP_TheAnswerSaysWhatBecameOfEachEvent(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	tables, err := tableclient.Dial(c.node.Addrs().Flight.String())
	require.NoError(t, err)
	defer func() { require.NoError(t, tables.Close()) }()
	schema, err := arrowtext.ParseSchema("id int64 not null, amount decimal(12, 2)")
	require.NoError(t, err)
	_, err = tables.CreateTable(t.Context(), "usage", schema, protocol.Options{AddColumns: true})
	require.NoError(t, err)
	const route = "POST /v0/events?name=usage&wait=true"
	require.JSONEq(t, `{"successful_rows": 2, "quarantined_rows": 2, "rows_with_rest": 1, "rest_paths": ["amount"]}`,
		c.expect(200, route, `[{"id": 1, "amount": 1.25}, {"id": 2, "amount": 900.125}, {"id": "x", "amount": "-"}, null]`))
	require.JSONEq(t, `{"successful_rows": 1, "quarantined_rows": 0}`, c.expect(200, route, `{"id": 3, "amount": 2, "new": true}`))
	c.has(sqlRoute("select * from usage"), "", "data.#.[amount,_rest]", `[[1.25,null],[null,"{\"amount\":900.125}"],[2.00,null]]`)

	c.expect(400, "POST /v0/events?name=usage", "id=4&amount=1")
	c.expect(400, "POST /v0/events?name=absent", "id=4&amount=1")
	const logs = `{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}`
	require.Contains(t, c.expect(409, "POST /v1/logs?name=usage", logs), "--format otlp")
	c.expect(200, "POST /v1/logs", logs)
	c.expect(409, "POST /v0/events?name=otel_logs", `{"id": 4}`)
	c.expect(202, "POST /v0/events?name=otel_logs", logs)
	require.NoError(t, tables.DropTable(t.Context(), "usage"))
	require.Contains(t, c.expect(503, route, `{"id": 4}`), "dropped")
	require.EqualValues(t, 5, c.endOf("usage"))
	c.has("GET topics", "", `topics.#(name=="absent")#`, "[]")

	c.expect(200, "POST topic?name=keyed", `{}`)
	c.expect(200, "POST ingestion?name=keyed", `{"topic": "keyed", "table": "keyed", "options": {"primary_key": ["id"]}}`)
	c.expect(202, "POST /v0/events?name=keyed", `{"n": 1}`)
	c.await("GET ingestion?name=keyed", "state", `"failing"`)
	require.Contains(t, c.expect(503, "POST /v0/events?name=keyed&wait=true", `{"id": 1}`), "nothing was stored")
}

func TestHTTP_ACloudEventKeepsItsAttributes(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const route = "POST /v0/events?name=t&wait=true"
	c.expect(200, route, `{"n": 1}`)
	c.expect(200, route, `{"n": 2}`, "Ce-Type", `"order%20placed"`, "Ce-Time", "2026-01-31T08:00:00Z", "Ce-Id", "7")
	c.expect(200, route, "", "Ce-Type", "ping")
	c.expect(200, route, `{"ce_type": "own"}`, "Ce-Type", "other")
	c.expect(400, route, `{}`, "Ce-Type", "%C0%A0")
	c.has(sqlRoute("select * from t"), "", "data.#.[n,ce_type,ce_id]", `[[1,null,null],[2,"order placed","7"],[null,"ping",null],[null,"own",null]]`)
	c.has(sqlRoute("select ce_time from t"), "", "[meta.0.type,data.1.ce_time]", `["timestamp(us, UTC)","2026-01-31T08:00:00Z"]`)
	require.Equal(t, `{"n": 2}`, string(c.consume("t", 4)[1].Value))
}

func TestHTTP_RowsOfAWideTableAreStoredWithoutTheirNulls(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const route = "POST /v0/events?name=t&wait=true"
	wide := `{"page": "/"`
	for i := range 200 {
		wide += fmt.Sprintf(`, "f%d": 1`, i)
	}
	c.expect(200, route, wide+"}")
	const events = 2000
	c.expect(200, route, strings.Repeat(`{"page": "/"}`+"\n", events))
	c.has(sqlRoute("select count(*) as n from t where f199 is null and page = '/'"), "", "data.0.n", fmt.Sprint(events))
	size := gjson.Get(c.expect(200, "GET table/buckets?name=t", ""), "buckets.0.live_bytes").Int()
	require.Positive(t, size)
	require.Less(t, size, int64(100*events), "the nulls of a row would take 1,600 bytes")
}

func TestHTTP_EachTokenHasItsOwnIdempotencyKeys(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	first, second := c.token("first", `{"write": ["t"]}`), c.token("second", `{"write": ["t"]}`)
	for _, token := range []string{first, second, first} {
		c.expect(202, "POST /v0/events?name=t&allow_no_table=true&token="+token, `{"n": 1}`, "Idempotency-Key", "1")
	}
	require.EqualValues(t, 2, c.endOf("t"))
}

func TestHTTP_NoTopicIsCreatedWithoutItsIngestion(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	for _, name := range []string{"", "a.b.c", "__consumer_offsets", "two%20words"} {
		c.expect(400, "POST /v0/events?name="+name, `{"n": 1}`)
	}
	c.has("GET topics", "", "topics", "[]")

	c.expect(200, "POST /v0/events?name=t&wait=true", `{"n": 1}`)
	c.expect(200, "DELETE topic?name=t&confirm=t", "")
	c.expect(409, "POST /v0/events?name=t", `{"n": 2}`)

	openConsole(t, func(c *node.Config) { c.DisableAutoCreateTopics = true }).expect(404, "POST /v0/events?name=t", `{"n": 1}`)
}

func TestHTTP_ARetryWithAKeyIsStoredOnce(t *testing.T) {
	t.Parallel()
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		m := storage.New(t)
		c := caller{t: t, node: m.Start()}
		c.expect(200, "POST topic?name=t", `{"partitions": 3, "settings": {"max.message.bytes": "1000"}}`)
		lines := strings.Repeat(`{"text": "in several batches"}`+"\n", 40)
		c.expect(202, "POST /v0/events?name=t&allow_no_table=true", lines, "Idempotency-Key", "a")
		c.expect(202, "POST /v0/events?name=t&allow_no_table=true", gzipped(lines), "Idempotency-Key", "a", "Content-Encoding", "gzip")
		m.CutPower(nodetest.Cut{})
		c.node = m.Start()
		c.expect(202, "POST /v0/events?name=t&allow_no_table=true", lines, "Idempotency-Key", "a")
		require.EqualValues(t, 40, c.endOf("t"))

		c.expect(202, "POST /v0/events?name=t&allow_no_table=true", `{"text": "another body"}`, "Idempotency-Key", "a")
		c.expect(202, "POST /v0/events?name=t&allow_no_table=true", `{"text": "another body"}`, "Idempotency-Key", "b")
		require.EqualValues(t, 42, c.endOf("t"))

		c.expect(413, "POST /v0/events?name=t&allow_no_table=true", lines+`{"text": "`+strings.Repeat("x", 1000)+`"}`)
		require.EqualValues(t, 42, c.endOf("t"))
	})
}

func TestHTTP_ConcurrentFirstEventsOnEveryNodeAreEachStoredOnce(t *testing.T) {
	t.Parallel()
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	var callers []caller
	for _, m := range machines {
		m.Config.Cluster.SessionTimeout = patience
		m.Config.Tables.Flight.Listen = nodetest.FreePort()
		callers = append(callers, caller{t: t, node: m.Start()})
	}
	var senders sync.WaitGroup
	var want []string
	for n := range 60 {
		want = append(want, fmt.Sprint(n))
		senders.Go(func() {
			status, answer := callers[n%3].send("POST /v0/events?name=t&wait=true", fmt.Sprintf(`{"n": %d}`, n))
			assert.Equal(t, 200, status, answer)
		})
	}
	senders.Wait()
	var got []string
	for _, n := range gjson.Get(callers[0].expect(200, sqlRoute("select n from t"), ""), "data.#.n").Array() {
		got = append(got, n.Raw)
	}
	require.ElementsMatch(t, want, got)
}

func TestHTTP_OversizedAndDamagedBodiesAreRefused(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const route = "POST /v0/events?name=t"
	spaces := strings.Repeat(" ", 1<<20)
	c.expect(413, route, strings.Repeat(gzipped(spaces), 1000), "Content-Encoding", "gzip")
	c.expect(413, route, strings.Repeat(zstdCompressed(t, spaces), 1000), "Content-Encoding", "zstd")
	c.expect(413, route, gzipped(strings.Repeat("{}\n", 1<<20)), "Content-Encoding", "gzip")
	c.expect(400, route, gzipped(`{"n": 1}`)[:20], "Content-Encoding", "gzip")
	c.expect(415, route, `{}`, "Content-Encoding", "br")
	for length, want := range map[int]string{1 << 30: "413", 100: "408"} { // the body never arrives
		conn, err := net.Dial("tcp", c.node.Addrs().HTTP.String())
		require.NoError(t, err)
		_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n{", route, length)
		require.NoError(t, err)
		status := make([]byte, len("HTTP/1.1 200"))
		_, err = io.ReadFull(conn, status)
		require.NoError(t, err)
		require.Equal(t, "HTTP/1.1 "+want, string(status))
		require.NoError(t, conn.Close())
	}
	c.has("GET topics", "", "topics", "[]")
}

func TestHTTP_ACallerBeyondTheQuotaIsToldWhenToRetry(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	_, err := kadm.NewClient(c.kafka()).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("http")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1}},
	}})
	require.NoError(t, err)
	c.expect(202, "POST /v0/events?name=t&allow_no_table=true", strings.Repeat("{}\n", 100))
	response, err := withoutKeepAlive.Post("http://"+c.node.Addrs().HTTP.String()+"/v0/events?name=t&allow_no_table=true", "", strings.NewReader("{}"))
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, 429, response.StatusCode)
	require.Equal(t, "300", response.Header.Get("Retry-After"))
	require.EqualValues(t, 100, c.endOf("t"))
}

func TestHTTP_TheRESTProxyPlacesRecordsAsKafkaDoes(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"partitions": 7, "settings": {"cleanup.policy": "compact"}}`)
	reference := &kgo.Record{Topic: "t", Key: []byte(`"k"`), Value: []byte("v")}
	partition := kgo.StickyKeyPartitioner(nil).ForTopic("t").Partition(reference, 7)
	other := (partition + 1) % 7
	body := fmt.Sprintf(`{"records": [{"key": "k", "value": {"n": 1}}, {"value": 2, "partition": %d}, {"key": "k", "value": null}]}`, other)
	answer := c.expect(200, "POST /topics/t", body, "Content-Type", proxyJSON)
	require.Equal(t, fmt.Sprintf("[[%d,0,null],[null,null,1],[%[1]d,1,null]]", partition), gjson.Get(answer, "offsets.#.[partition,offset,error_code]").Raw)
	c.expect(200, "POST /topics/t", `{"records": [{"key": "Imsi", "value": "AP8="}]}`, "Content-Type", "application/vnd.kafka.binary.v2+json")
	var values [][]byte
	for _, record := range c.consume("t", 3) {
		require.Equal(t, reference.Key, record.Key)
		values = append(values, record.Value)
	}
	require.Equal(t, [][]byte{[]byte(`{"n":1}`), nil, {0, 255}}, values)

	c.expect(400, "POST /topics/t", `{"records": [{"value": "a compacted topic needs a key"}]}`, "Content-Type", proxyJSON)
	c.expect(404, "POST /topics/t", `{"records": [{"value": 1, "partition": 7}]}`, "Content-Type", proxyJSON)
	const binary = `{"records": [{"key": "Imsi", "value": "AP8="}]}`
	for _, kind := range []string{"application/vnd.kafka.v2+json", "application/json"} {
		answer := c.expect(200, fmt.Sprint("POST /topics/t/partitions/", other), binary, "Content-Type", kind)
		require.EqualValues(t, other, gjson.Get(answer, "offsets.0.partition").Int())
	}
	for _, absent := range []string{"7", "-1", "x"} {
		require.Contains(t, c.expect(404, "POST /topics/t/partitions/"+absent, binary), "40402")
	}
	require.Contains(t, c.expect(422, "POST /topics/t", body), proxyJSON)
	c.expect(422, "POST /topics/t", `{"records": []}`, "Content-Type", proxyJSON)
	c.expect(415, "POST /topics/t", body, "Content-Type", "application/vnd.kafka.avro.v2+json")
}
