package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ingestRig is a node with the topic "t", which the ingestion "i" copies into the table "rows".
type ingestRig struct {
	*nodetest.Machine
	t      *testing.T
	ctx    context.Context
	kafka  *kgo.Client
	admin  *kadm.Client
	tables *tableclient.Client
}

func newIngestRig(t *testing.T, partitions int32, configure ...func(*node.Config)) *ingestRig {
	parallel(t)
	r := &ingestRig{Machine: nodetest.New(t), t: t, ctx: t.Context()}
	r.Config.Tables.Flight.Listen = nodetest.FreePort()
	for _, f := range configure {
		f(&r.Config)
	}
	r.start()
	var err error
	r.kafka, err = newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(r.kafka.Close)
	r.admin = kadm.NewClient(r.kafka)
	r.must(r.admin.CreateTopic(r.ctx, partitions, 1, nil, "t"))
	return r
}

func (r *ingestRig) start() {
	tables, err := tableclient.Dial(r.Start().Addrs().Flight.String(), flightDialer)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = tables.Close() })
	r.tables = tables
}

func (r *ingestRig) must(_ any, err error) {
	r.t.Helper()
	require.NoError(r.t, err)
}

// tick separates the timestamps of two steps. On virtual time they could otherwise be equal.
func tick() { <-time.After(time.Millisecond) }

// produce takes values, or KEY= for a tombstone.
func (r *ingestRig) produce(partition int32, values ...string) {
	tick()
	var records []*kgo.Record
	for _, value := range values {
		record := &kgo.Record{Topic: "t", Partition: partition, Value: []byte(value)}
		if key, tombstone := strings.CutSuffix(value, "="); tombstone {
			record.Key, record.Value = []byte(key), nil
		}
		records = append(records, record)
	}
	require.NoError(r.t, r.kafka.ProduceSync(r.ctx, records...).FirstErr())
}

func (r *ingestRig) create(spec protocol.IngestionSpec) {
	spec.Name, spec.Topic, spec.Table = "i", "t", "rows"
	r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec}))
}

func (r *ingestRig) resume(body protocol.ResumeIngestion) {
	body.Name = "i"
	r.must(r.tables.ResumeIngestion(r.ctx, body))
}

func (r *ingestRig) await(holds func(*protocol.Ingestion) bool) (i *protocol.Ingestion) {
	r.t.Helper()
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		var err error
		i, err = r.tables.DescribeIngestion(r.ctx, "i")
		require.NoError(t, err)
		require.True(t, holds(i), "%+v", i)
	}, patience, 10*time.Millisecond)
	tick()
	return i
}

func (r *ingestRig) caughtUp() *protocol.Ingestion {
	r.t.Helper()
	return r.await(func(i *protocol.Ingestion) bool {
		return i.Lag == 0 && !slices.ContainsFunc(i.Partitions, func(p protocol.IngestionPartition) bool { return p.End < 0 })
	})
}

func (r *ingestRig) stopped(state, reason string) {
	r.t.Helper()
	r.await(func(i *protocol.Ingestion) bool { return i.State == state && strings.Contains(i.Reason, reason) })
}

func (r *ingestRig) read(table string, columns ...string) []string {
	reader, err := r.tables.Read(tableclient.WithStaleReads(r.ctx), table, tableclient.ReadOptions{Columns: columns})
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	var text bytes.Buffer
	for reader.Next() {
		require.NoError(r.t, array.RecordToJSON(reader.RecordBatch(), &text))
	}
	require.NoError(r.t, reader.Err())
	return strings.Fields(text.String())
}

func (r *ingestRig) metrics() string {
	response, err := (&http.Client{Timeout: patience}).Get("http://" + r.HTTPAddr() + "/metrics")
	require.NoError(r.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(r.t, err)
	return string(text)
}

func columns(t *testing.T, text string) protocol.Schema {
	schema, err := arrowtext.ParseSchema(text)
	require.NoError(t, err)
	return protocol.Schema{Schema: schema}
}

func TestIngest_PowerCutsRepeatNoRowOfAnyPartitionOrBucket(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 3)
		r.create(protocol.IngestionSpec{Options: protocol.Options{Buckets: 2, PartitionBy: []string{"p"}}})
		var want []string
		for round := range 4 {
			for partition := range int32(3) {
				values := []string{"garbage"}
				for range 20 {
					want = append(want, fmt.Sprintf(`{"n":%d,"p":%d}`, len(want), len(want)%3))
					values = append(values, want[len(want)-1])
				}
				r.produce(partition, values...)
			}
			if round%2 == 0 { // the rows are stored, and the progress is behind
				r.caughtUp()
				r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Buckets: int32(3 + round)}))
			}
			r.CutPower(nodetest.Cut{Seed: uint64(round), Keep: 0.5})
			r.start()
		}
		i := r.caughtUp()
		require.ElementsMatch(t, want, r.read("rows"))
		require.Len(t, r.read("rows_errors", "offset"), 12)
		require.Equal(t, [2]int64{240, 12}, [2]int64{i.Records, i.Errors})
	})
}

func TestIngest_ABacklogOfManyPartitionsPassesThroughLittleMemory(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 40, func(c *node.Config) { c.MemoryLimit = 256 << 20 })
		padding := strings.Repeat("x", 2000)
		for partition := range int32(40) {
			r.produce(partition, slices.Repeat([]string{`{"k":1,"n":1,"padding":"` + padding + `"}`}, 200)...)
		}
		r.create(protocol.IngestionSpec{
			Schema: columns(t, "k int64, n int64"), IgnoreExtra: true, Options: protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}},
		})
		r.caughtUp()
		require.Equal(t, []string{`{"k":1,"n":8000}`}, r.read("rows"))
	})
}

func TestIngest_ABacklogKeepsItsOrderWhileItsColumnsChange(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) { c.MemoryLimit = 256 << 20 })
		padding := strings.Repeat("x", 1000)
		var values, want []string
		for n := range 10_000 {
			values = append(values, fmt.Sprintf(`{"n":%d,"c%d":"%s"}`, n, n/2500, padding))
			want = append(want, fmt.Sprintf(`{"n":%d}`, n))
		}
		r.produce(0, values...)
		r.create(protocol.IngestionSpec{})
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, want, r.read("rows", "n"))
		require.Equal(t, slices.Repeat([]string{`{"c3":"` + padding + `"}`}, 2500), r.read("rows", "c3")[7500:])
	})
}

func TestIngest_UpsertsKeepTheirOrderAndARowThatTheBucketRefusesIsAnError(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"k":"a","n":100}`, `{"k":"b","n":1}`, `{"k":"a","n":100}`, "b=", `{"k":"a","n":1,"new":true}`, `{"k":"b","n":2}`, "a2=")
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int8"), Options: protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}})
		require.Contains(t, r.caughtUp().LastError, "overflows")
		require.Equal(t, []string{`{"k":"a","n":101,"new":true}`, `{"k":"b","n":2,"new":null}`}, r.read("rows"))
		require.Equal(t, []string{`{"offset":2}`}, r.read("rows_errors", "offset"))
	})
}

func TestIngest_ARecordThatDoesNotFitPausesUntilItIsSkipped(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, `{"n":"x"}`, `{"n":3}`)
		r.create(protocol.IngestionSpec{OnError: protocol.OnErrorPause, Schema: columns(t, "n int64")})
		r.stopped(protocol.IngestionPaused, "offset 1")
		r.resume(protocol.ResumeIngestion{})
		r.stopped(protocol.IngestionPaused, "offset 1")
		require.Equal(t, []string{`{"n":1}`}, r.read("rows"))
		require.Eventually(t, func() bool { return strings.Contains(r.metrics(), `tidemark_ingest_stalled{ingestion="i"} 1`) }, patience, 10*time.Millisecond)
		r.resume(protocol.ResumeIngestion{Skip: true})
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`, `{"n":3}`}, r.read("rows"))
		require.Equal(t, []string{`{"offset":1}`}, r.read("rows_errors", "offset"))
	})
}

func TestIngest_RecordsThatRetentionOvertookAreReported(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		require.Eventually(t, func() bool { return strings.Contains(r.metrics(), `tidemark_ingest_paused{ingestion="i"} 1`) }, patience, 10*time.Millisecond)
		r.produce(0, `{"n":1}`, `{"n":2}`, `{"n":3}`)
		r.deleteRecords(2)
		r.resume(protocol.ResumeIngestion{})
		require.EqualValues(t, 2, r.caughtUp().Missed)
		require.Equal(t, []string{`{"n":3}`}, r.read("rows"))
		require.Contains(t, strings.Join(r.read("rows_errors", "reason"), " "), "offsets 0 to 1 were deleted")
	})
}

func TestIngest_AComputedDefaultStopsItUntilThatIsDropped(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		declareDefault := func(hasDefault bool) {
			column := arrowcast.WithDefault(arrow.Field{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, arrowcast.Default{IsUnsupported: hasDefault})
			widen := protocol.Schema{Schema: arrow.NewSchema([]arrow.Field{column}, nil)}
			r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: widen}))
		}
		r.produce(0, `{"n":1,"m":1}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()

		declareDefault(true)
		r.produce(0, `{"m":2}`)
		r.stopped(protocol.IngestionFailing, "DROP DEFAULT")
		require.Len(t, r.read("rows"), 1)

		declareDefault(false)
		r.await(func(i *protocol.Ingestion) bool { return i.State != protocol.IngestionFailing })
		r.caughtUp()
		require.Len(t, r.read("rows"), 2)
	})
}

func TestIngest_ADroppedTableOrAnotherTopicOfTheNameNeedsANewStart(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		require.NoError(t, r.tables.DropTable(r.ctx, "rows"))
		r.stopped(protocol.IngestionFailing, "was dropped")
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{}})
		r.caughtUp()

		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "t"))
		r.kafka.PurgeTopicsFromClient("t")
		r.produce(0, `{"n":2}`, `{"n":3}`, `{"n":4}`)
		r.stopped(protocol.IngestionFailing, "was deleted")
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{BeforeEnd: new(int64(2))}})
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`, `{"n":3}`, `{"n":4}`}, r.read("rows"))

		r.must(r.admin.UpdatePartitions(r.ctx, 2, "t"))
		r.kafka.PurgeTopicsFromClient("t")
		r.produce(1, `{"n":5}`)
		r.caughtUp()
		require.Len(t, r.read("rows"), 4)
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		_, err := r.tables.DescribeIngestion(r.ctx, "i")
		require.Equal(t, codes.NotFound, status.Code(err))
	})
}

func TestIngest_ARepeatedTruncationKeepsLaterRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		event := func(op string, id int) string {
			return fmt.Sprintf(`{"op":%q,"source":{"connector":"postgresql","ts_ms":1},"before":null,"after":{"id":%d}}`, op, id)
		}
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2}})
		r.produce(0, event("r", 1), event("c", 2), event("c", 3), event("t", 0), event("c", 4))
		require.Equal(t, protocol.FormatDebezium, r.caughtUp().Format)
		r.CutPower(nodetest.Cut{})
		r.start()
		r.caughtUp()
		require.Equal(t, []string{`{"id":4}`}, r.read("rows"))
	})
}

func enforceACLs(c *node.Config) {
	c.Security = security.Config{EnforceACLs: "all", AllowUnprotected: true}
}

// deny takes one right on a topic or table from everybody, until the result is deleted.
func (r *ingestRig) deny(name string, op kadm.ACLOperation) *kadm.ACLBuilder {
	all := kadm.NewACLs().Topics(name).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:ANONYMOUS").Operations(kadm.OpAll)
	r.must(r.admin.CreateACLs(r.ctx, all))
	acl := kadm.NewACLs().Topics(name).ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:ANONYMOUS").DenyHosts("*").Operations(op)
	r.must(r.admin.CreateACLs(r.ctx, acl))
	return acl
}

func TestIngest_AnIngestionHasTheCurrentRightsOfItsCreator(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, enforceACLs)
		r.create(protocol.IngestionSpec{})
		acl := r.deny("default.rows", kadm.OpWrite)
		r.stopped(protocol.IngestionFailing, "not authorized")
		r.produce(0, `{"n":1}`)
		require.Equal(t, codes.PermissionDenied, status.Code(r.tables.DeleteIngestion(r.ctx, "i")))
		r.must(r.admin.DeleteACLs(r.ctx, acl))
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`}, r.read("rows"))

		r.deny("t", kadm.OpRead)
		r.stopped(protocol.IngestionFailing, "")
		_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "other", Topic: "t", Table: "other"})
		require.Equal(t, codes.PermissionDenied, status.Code(err))
	})
}

// register adds an Avro record with some fields to a subject, and returns what precedes its data in a record.
func (r *ingestRig) register(subject, fields string) string {
	return r.registerSchema(subject, "AVRO", `{"type":"record","name":"R","fields":[`+fields+`]}`)
}

func (r *ingestRig) registerSchema(subject, format, text string) string {
	body := fmt.Sprintf(`{"schemaType":%q,"schema":%q}`, format, text)
	url := "http://" + r.HTTPAddr() + "/registry/subjects/" + subject + "/versions"
	response, err := (&http.Client{Timeout: patience}).Post(url, "application/json", strings.NewReader(body))
	require.NoError(r.t, err)
	defer func() { _ = response.Body.Close() }()
	require.Equal(r.t, http.StatusOK, response.StatusCode)
	var answer struct{ ID uint32 }
	require.NoError(r.t, json.NewDecoder(response.Body).Decode(&answer))
	return string(binary.BigEndian.AppendUint32([]byte{0}, answer.ID))
}

func TestIngest_AnIngestionDecodesOnlyBySchemasThatItsCreatorMayRead(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		own, secret := r.register("t-value", `{"name":"n","type":"long"}`), r.register("secret-value", `{"name":"salary","type":"long"}`)
		r.Stop()
		r.Config.Security = security.Config{EnforceACLs: "all", AllowUnprotected: true}
		r.start()
		r.must(r.admin.CreateACLs(r.ctx, kadm.NewACLs().Topics("secret").ResourcePatternType(kadm.ACLPatternLiteral).
			Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpAll)))
		r.produce(0, own+"\x02", secret+"\x04")
		r.create(protocol.IngestionSpec{})
		require.Contains(t, r.caughtUp().LastError, "needs Describe on the topic of one of its subjects")
		require.Equal(t, []string{`{"n":1}`}, r.read("rows"))
		typed := strings.Join(r.read("kafka.t@typed"), "")
		require.Contains(t, typed, "needsDescribe", "and so does a typed read")
	})
}

func TestIngest_TimesThatADeclaredColumnCutsAreCounted(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		id := r.registerSchema("t-value", "JSON", `{"properties":{"us":{"type":"string","format":"date-time"},"ns":{"type":"string","format":"date-time"}}}`)
		r.produce(0, id+`{"us":"2026-01-31T08:00:00.000001001Z"}`, id+`{"us":"2026-01-31T08:00:00Z","ns":"2026-01-31T08:00:00.000000001Z"}`)
		r.create(protocol.IngestionSpec{Schema: columns(t, "us timestamp(us, UTC), ns timestamp(ns, UTC)")})
		require.Equal(t, protocol.IngestionCounts{Records: 2, Cut: 1}, r.caughtUp().IngestionCounts)
		require.Contains(t, strings.Join(r.read("rows", "ns"), ""), "00.000000001Z")
	})
}

func TestIngest_OnlyACompatibleVersionTurnsAColumnIntoText(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		first := r.register("t-value", `{"name":"n","type":"long"},{"name":"u","type":"int"}`)
		stray := r.register("other", `{"name":"n","type":"string"}`)
		r.produce(0, first+"\x02\x04", stray+"\x02x")
		r.create(protocol.IngestionSpec{})
		require.EqualValues(t, 1, r.caughtUp().Errors)

		second := r.register("t-value", `{"name":"m","aliases":["n"],"type":"double"},{"name":"u","type":["int","string"]}`)
		r.produce(0, second+string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(1.5)))+"\x02\x02a", first+"\x06\x08")
		require.EqualValues(t, 1, r.caughtUp().Errors)
		require.Equal(t, []string{`{"n":1,"u":"2"}`, `{"n":1.5,"u":"a"}`, `{"n":3,"u":"4"}`}, r.read("rows"))
	})
}

func TestIngest_ALakeFollowsWiderTypesThatIcebergCannotPromoteTo(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		const decimal = `{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}}`
		id := r.register("s", `{"name":"n","type":"long"},`+decimal+`,{"name":"q","type":"double"}`)
		record := func(q float64) string { // n is 2^31, and d 1.2
			return id + "\x80\x80\x80\x80\x10" + "\x02\x78" + string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(q)))
		}
		r.produce(0, record(2), record(2.5))
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int32, d decimal(3, 1), q int32"), Options: protocol.Options{Lake: true}})
		r.caughtUp()
		require.Equal(t, []string{`{"d":"1.2","n":2147483648,"q":2}`, `{"d":"1.2","n":2147483648,"q":2.5}`}, r.read("rows"))
	})
}

func TestIngest_ALakeGainsNoNameThatDiffersOnlyInCase(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"id":1,"s":{"a":1}}`, `{"ID":2}`, `{"s":{"A":3}}`, `{"id":4}`)
		r.create(protocol.IngestionSpec{Strict: true, Options: protocol.Options{Lake: true}})
		require.Contains(t, r.caughtUp().LastError, "differ only in case")
		require.Equal(t, []string{`{"id":1,"s":{"a":1}}`, `{"id":4,"s":null}`}, r.read("rows"))
	})
}

func TestIngest_UntidyFirstRecordsDoNotStopTheCreationOfATable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"x":1}`, `{"id":1,"_change":"-D"}`, `{"id":2}`)
		r.create(protocol.IngestionSpec{Strict: true, Options: protocol.Options{PrimaryKey: []string{"id"}}})
		require.EqualValues(t, 2, r.caughtUp().Errors)
		require.Equal(t, []string{`{"id":2}`}, r.read("rows", "id"))
	})
}

func TestIngest_ADefinitionThatCannotWorkIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.must(r.tables.CreateTable(r.ctx, "log", columns(t, "n int64").Schema, protocol.Options{}))
		r.register("avro", `{"name":"n","type":"long"}`)
		for want, spec := range map[string]protocol.IngestionSpec{
			"does not exist":         {Topic: "absent", Table: "rows"},
			"holds topics":           {Topic: "t", Table: "kafka.t"},
			"unknown format":         {Topic: "t", Table: "rows", Format: "xml"},
			"cannot include":         {Topic: "t", Table: "rows", Include: []string{"value"}},
			`subject "s"`:            {Topic: "t", Table: "rows", Subject: "s"},
			"avro, not protobuf":     {Topic: "t", Table: "rows", Subject: "avro", Format: "protobuf"},
			"has no primary key":     {Topic: "t", Table: "log", Format: protocol.FormatDebezium},
			"its option primary_key": {Topic: "t", Table: "log", Options: protocol.Options{PrimaryKey: []string{"n"}}},
		} {
			spec.Name = "i"
			_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
			require.ErrorContains(t, err, want)
		}
	})
}

func TestIngest_APartitionThatCannotBeStoredHoldsUpNoOther(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2, enforceACLs)
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "n int64").Schema, protocol.Options{}))
		acl := r.deny("default.rows", kadm.OpAlter)
		r.produce(0, `{"n":1,"new":true}`, `{"n":2}`)
		r.produce(1, `{"n":3}`)
		r.create(protocol.IngestionSpec{})
		r.stopped(protocol.IngestionFailing, "storing partition 0: changing the columns")
		r.produce(1, `{"n":4}`)
		r.await(func(i *protocol.Ingestion) bool { return i.Partitions[1].Offset == 2 })
		require.Equal(t, []string{`{"n":3}`, `{"n":4}`}, r.read("rows"))

		r.must(r.admin.DeleteACLs(r.ctx, acl))
		require.EqualValues(t, 4, r.caughtUp().Records)
		r.stopped(protocol.IngestionRunning, "")
		require.Equal(t, []string{`{"n":3}`, `{"n":4}`, `{"n":1}`, `{"n":2}`}, r.read("rows", "n"))
	})
}

// deleteRecords deletes those of partition 0 below an offset, once that is committed.
func (r *ingestRig) deleteRecords(offset int64) {
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		deleted, err := r.admin.DeleteRecords(r.ctx, kadm.OffsetsList{{Topic: "t", At: offset}}.Offsets())
		require.NoError(t, err)
		require.NoError(t, deleted.Error())
	}, patience, 10*time.Millisecond)
}
