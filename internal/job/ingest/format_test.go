package ingest

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var update = flag.Bool("update", false, "rewrite the golden file")

func TestKeysAndValuesMatchTheGoldenFile(t *testing.T) {
	spec := protocol.IngestionSpec{
		Name: "orders", Topic: "orders", Topics: "o.*", Table: "shop.orders", Format: "json", Subject: "s", Include: []string{"topic", "type"},
		Exclude: []string{"a.b"}, Columns: []protocol.IngestionColumn{{Name: "c", Path: "a.c"}}, Where: "c = 1", SoftDeletes: true,
		SharedKeys: true, KeyColumns: []string{"id"}, OnError: protocol.OnErrorPause, IgnoreExtra: true, Strict: true, Epoch: "ms",
	}
	positions := []position{{Next: 5, Last: 4, Sum: 99}}
	cut := &truncation{
		Truncation: debezium.Truncation{Partition: 1, Offset: 2, Order: convert.Order{TimeMs: 3, File: 4, Position: 5}},
		Run:        6, Filter: "_topic = 'orders'", TimeMs: 7,
		Pending: &restart{Replaces: 8, Progress: progress{Positions: positions}},
	}
	d := definition{
		IngestionSpec: spec, Creator: security.Identity{Principal: "User:a", Restricted: true, Stored: true},
		CreatedMs: 1000, Source: 1<<63 + 1, TopicID: meta.TopicID{1}, TableID: 7, Buckets: 2, Flexible: true, Truncation: cut,
		YieldsKeys: true, Paused: true, Obstacle: &obstacle{Partition: 1, Offset: 2, Reason: "a reason", Skip: true},
		Lost: map[int32]string{1: "a reason"}, AbsentSchemas: []string{"3"},
		Replay:        &replay.State{From: 1, Run: 2, Rows: new(int64(10)), Tallied: true, Done: true, Moved: 1, Kept: 5, Superseded: 3, Skipped: 4},
		FormerSources: []uint64{3}, FormerRuns: []replay.FormerRun{{Run: 3, Below: []int64{4}}}, FormerCreatedMs: 500,
		Pattern: &patternState{Existing: []meta.TopicID{{2}}}, Parent: &parent{Name: "all", Source: 4},
		ErrorsBase: "shop.before_errors", Refills: "orders", ReplacedRuns: []uint64{5},
	}
	p := progress{
		Positions: positions, Starts: []int64{1},
		IngestionCounts: protocol.IngestionCounts{
			Records: 1, Errors: 2, Rest: 3, Cut: 4, Filtered: 5, Tombstones: 6, Skipped: 7, Unmatched: 8, Missed: 9, LastError: "an error",
		},
		RestPaths: []protocol.RestPath{{Path: "a.*", Values: 2}}, SourceColumns: []convert.SourceColumn{{Name: "id", Type: 3}},
		Migrations: []protocol.IngestionMigration{{Partition: 1, Offset: 2, Added: []string{"a"}, Dropped: []string{"b"}, Retyped: []string{"c"}}},
		Failure:    "a reason", Failed: 12, Rebuilding: true, Blocked: &blocker{Schema: "3"},
	}
	short := protocol.IngestionSpec{Name: spec.Name, Topic: spec.Topic, Table: spec.Table}
	refill := refillSettings{
		Before: short, After: short, CreatedMs: 1000, Renamed: map[string]string{"a": "b"}, Start: positions, Truncation: &truncation{Run: 6},
	}

	got := fmt.Appendf(nil, "%s %s\n", d.key(), jobrecord.Encode(d))
	got = fmt.Appendf(got, "%s %s\n", d.progressKey(), jobrecord.Encode(p))
	got = fmt.Appendf(got, "retired %s\n", d.retiredKey())
	got = fmt.Appendf(got, "refill %s %s\n", refillPrefix+d.Name, jobrecord.Encode(refill))
	if *update {
		require.NoError(t, os.WriteFile("testdata/v1.golden", got, 0o644))
	}
	want, err := os.ReadFile("testdata/v1.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}
