package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// produceKeyed takes keys and values in turn. An empty one is null.
func (r *ingestRig) produceKeyed(pairs ...string) {
	orNull := func(text string) []byte { return append([]byte(nil), text...) }
	var records []*kgo.Record
	for i := 0; i < len(pairs); i += 2 {
		records = append(records, &kgo.Record{Topic: "t", Key: orNull(pairs[i]), Value: orNull(pairs[i+1])})
	}
	require.NoError(r.t, r.kafka.ProduceSync(r.ctx, records...).FirstErr())
}

func TestIngest_KeyColumnsComeFromTheFieldsOfAKeyInAnyEncoding(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		avro := r.register("t-key", `{"name":"id","type":"long"},{"name":"region","type":"string"}`)
		r.produceKeyed(
			`{"id":1,"region":"eu"}`, `{"n":1}`,
			avro+"\x04\x04us", `{"n":2,"id":2}`,
			`{"id":3,"region":"eu"}`, `{"n":3,"id":4}`,
			`{"id":5}`, `{"n":5}`,
			"", `{"n":6}`,
			`{"id":1,"region":"eu"}`, `{"n":7}`,
			`{"id":8,"region":"eu"}`, `{"n":8}`,
			`{"id":8,"region":"eu"}`, "",
		)
		r.create(protocol.IngestionSpec{KeyColumns: []string{"id", "region"}, Options: protocol.Options{PrimaryKey: []string{"id", "region"}}})
		r.caughtUp()
		require.Equal(t, []string{`{"id":1,"n":7,"region":"eu"}`, `{"id":2,"n":2,"region":"us"}`}, r.read("rows", "id", "region", "n"))
		require.Equal(t, []string{`{"offset":2}`, `{"offset":3}`, `{"offset":4}`}, r.read("rows_errors", "offset"))
		require.Contains(t, r.reasons(), "but the value has")
	})
}

func TestIngest_RawValuesAndPlainKeysAreStoredAsTheyAre(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produceKeyed("42", "\x00\xff", "007", `{"n":1}`, "A7", "x", "A7", "")
		r.create(protocol.IngestionSpec{Format: protocol.FormatRaw, KeyColumns: []string{"k"}, Options: protocol.Options{PrimaryKey: []string{"k"}}})
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, []string{`{"k":"007","value":"eyJuIjoxfQ=="}`, `{"k":"42","value":"AP8="}`}, r.read("rows"))
	})
}

func TestIngest_RawValuesInADeclaredStringMustBeText(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produceKeyed("1", "GET/index", "2", "\xff", "x", "y")
		r.create(protocol.IngestionSpec{Format: protocol.FormatRaw, KeyColumns: []string{"k"}, Schema: columns(t, "k int32, value string")})
		require.EqualValues(t, 2, r.caughtUp().Errors)
		require.Equal(t, []string{`{"k":1,"value":"GET/index"}`}, r.read("rows"))
	})
}

func TestIngest_RefusedKeysFailOnlyTheirRecordsAndSplitNoRound(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		first := `{"id":0,"s":{"a":1},"l":[{"b":1}]}`
		r.produce(0, first)
		r.create(protocol.IngestionSpec{Strict: true, Options: protocol.Options{Lake: true}})
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		require.Eventually(t, func() bool { return strings.Contains(r.metrics(), `tidemark_ingest_paused{ingestion="i"} 1`) }, patience, 10*time.Millisecond)
		r.produce(0, `{"id":1}`, `{"ID":2}`, `{"id":3,"s":{"a":1,"new":1}}`, `{"s":{"A":4}}`, `{"id":5,"l":[{"b":1},{"B":1}]}`, `{"id":6,"l":[{"c":1}],"ID":null}`,
			`{"id":7,"t":{"x":1}}`, `{"id":8,"t":{"X":1}}`, `{"id":9}`)
		r.resume(protocol.ResumeIngestion{})
		r.caughtUp()
		require.Equal(t, []string{`{"offset":2}`, `{"offset":4}`, `{"offset":5}`, `{"offset":8}`}, r.read("rows_errors", "offset"))
		require.Equal(t, []string{
			`{"id":1,"l":null,"s":null,"t":null}`, `{"id":3,"l":null,"s":{"a":1,"new":1},"t":null}`, `{"id":6,"l":[{"b":null,"c":1}],"s":null,"t":null}`,
			`{"id":7,"l":null,"s":null,"t":{"x":1}}`, `{"id":9,"l":null,"s":null,"t":null}`,
		}, r.read("rows")[1:])

		reader, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{})
		require.NoError(t, err)
		defer func() { _ = reader.Close() }()
		batches := 0
		for reader.Next() {
			batches++
		}
		require.Equal(t, 2, batches)
	})
}

func TestIngest_AnAlterationIsRefusedIfTheIngestionCouldNotGoOn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"k":1,"n":2}`)
		r.create(protocol.IngestionSpec{SoftDeletes: true, Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.caughtUp()
		for _, alteration := range []protocol.Alteration{{Drop: []string{"_deleted_at"}}, {Rename: map[string]string{"_deleted_at": "gone"}}} {
			_, err := r.tables.AlterTable(r.ctx, "rows", alteration)
			require.ErrorContains(t, err, "could not go on")
		}
		require.Contains(t, r.columnTypes(), "_deleted_at")
	})
}

func TestIngest_ADroppedColumnStaysAwayAfterACrash(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1,"note":"a","obsolete":1}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"obsolete"}, Rename: map[string]string{"note": "memo"}}))

		r.CutPower(nodetest.Cut{Keep: 1})
		r.start()
		r.caughtUp()
		require.Equal(t, []string{`{"memo":"a","n":1}`}, r.read("rows"))
		require.NotContains(t, r.columnTypes(), "obsolete")
		require.NotContains(t, r.columnTypes(), "note")
	})
}
