package rebuild

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var update = flag.Bool("update", false, "rewrite the golden file")

func TestKeysAndValuesMatchTheGoldenFile(t *testing.T) {
	r := record{
		Table: 7, Name: "shop.orders",
		Shape: protocol.Reshape{
			Drop: []string{"note"}, Rename: map[string]string{"cust": "customer"}, Types: columns("id int64"), Add: columns("city string"),
			Buckets: 4, BucketKey: []string{"id"}, PartitionBy: []string{}, PrimaryKey: []string{"region", "id"},
		},
		Refill:    &Refill{By: Ingestion, Job: "orders", Settings: json.RawMessage(`{}`), AllowLoss: true, Filters: true, ChoosesFields: true},
		KeepOldMs: 300_000, StartedMs: 1000, Notes: []string{"a note"}, Source: 1<<63 + 1, Followed: 2, Restarts: 1,
		State: protocol.RebuildDone, Reason: "a reason", Findings: []string{"a row"}, Rows: 3, PausedMs: 20, ExpiresMs: 302_000,
	}
	lifecycle := tablecatalog.Lifecycle{
		Phase: tablecatalog.Retired, Owner: r.Name, Renames: 1,
		Predecessors: []protocol.Predecessor{{ID: 5, SwappedMs: 500, Renamed: map[string]string{"a": "b"}, Source: 9}},
	}
	var change tablecatalog.Change
	table := &tablecatalog.Table{Table: &meta.Table{ID: r.Table}, Options: protocol.Options{Buckets: 1}, Versions: []arrowcast.Version{{}}}
	change.Set(table, r.oldName(), lifecycle)

	got := fmt.Appendf(nil, "%s %s\n", recordKey(r.Table), jobrecord.Encode(r))
	got = fmt.Appendf(got, "%s %s\n", r.statusKey(), jobrecord.Encode(status{Attempt: 2, Done: 3, Total: 4, Waiting: "a reason"}))
	got = fmt.Appendf(got, "%s %s\n", positionKey(r.Table, 8, 11), jobrecord.Encode(position{Next: 5, Rows: 3, Copied: true}))
	got = fmt.Appendf(got, "%s %s\n", change.Command.Put[0].Key, change.Command.Put[0].Value)
	got = fmt.Appendf(got, "names %s %s\n", r.stagedName(), r.oldName())
	got = fmt.Appendf(got, "states %s %s %s\n", protocol.RebuildRunning, protocol.RebuildDone, protocol.RebuildStopped)
	got = fmt.Appendf(got, "phases %s %s %s %s %s\n",
		tablecatalog.Copying, tablecatalog.Draining, tablecatalog.Sealed, tablecatalog.Retired, tablecatalog.Staged)
	if *update {
		require.NoError(t, os.WriteFile("testdata/v1.golden", got, 0o644))
	}
	want, err := os.ReadFile("testdata/v1.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}

func TestEachKindOfRefillKeepsItsStoredForm(t *testing.T) {
	for text, refill := range map[string]Refill{
		`{"capture":"shop","ingestion":"","settings":null}`:              {By: Capture, Job: "shop", Settings: json.RawMessage(`null`)},
		`{"view":true,"ingestion":"","settings":{"v":1},"filters":true}`: {By: View, Settings: json.RawMessage(`{"v":1}`), Filters: true},
		`{"ingestion":"orders","settings":{},"allow_loss":true}`:         {By: Ingestion, Job: "orders", Settings: json.RawMessage(`{}`), AllowLoss: true},
	} {
		require.Equal(t, text, string(jobrecord.Encode(refill)))
		var read Refill
		require.NoError(t, json.Unmarshal([]byte(text), &read))
		require.Equal(t, refill, read)
	}
}

func TestARecordOfANewerVersionIsRefusedByName(t *testing.T) {
	run(t, "id int32", protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.node.Meta.Do(r.ctx, meta.PutKv{Key: recordKey(1), Value: []byte(`{"v":2}`)})
		require.NoError(t, err)
		_, err = r.service.Describe(r.ctx, flightrpc.OnRebuild{Named: tableT})
		require.ErrorContains(t, err, "tables/rebuilds/1 has version 2")
	})
}

func TestTheTimesOfCopiesKeepTheirStoredForm(t *testing.T) {
	require.JSONEq(t, `{"staged_ms":7}`, string(jobrecord.Encode(tablecatalog.Lifecycle{StagedMs: 7})))
	require.Equal(t, arrowbatch.SourceRange{Partition: -4, Last: -1}, kvtablet.OnlyMissing())
	require.Equal(t, arrowbatch.SourceRange{Partition: -5, First: 7, Last: -1}, kvtablet.DeleteTime(7))
}
