package holds

import (
	"log/slog"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/kafkalog"
)

const gib = 1 << 30

func TestSeveralJobsHoldWhateverAnyOfThemNeeds(t *testing.T) {
	require.Zero(t, byJob{}.union())
	both := byJob{{"ingestion", "i"}: {From: 3, Bytes: 10}, {"view", "v"}: {From: 5, Bytes: math.MaxInt64}}
	require.Equal(t, kafkalog.Hold{From: 3, Bytes: math.MaxInt64}, both.union())
}

func TestOnlyTheLargestBacklogsAreRefusedAndOnlyWithinTheMargin(t *testing.T) {
	stopped, running, elsewhere := source{topic: [16]byte{1}}, source{topic: [16]byte{2}}, source{table: 3}
	disk := backend.DiskSpace{Total: 100 * gib, Reserve: gib}
	g := NewGuard(nil, Logs{}, func() backend.DiskSpace { return disk }, slog.New(slog.DiscardHandler))
	g.backlogs = func() map[source]*backlog {
		return map[source]*backlog{
			stopped:   {source: stopped, kind: "topic", name: "a", diskBytes: 60 * gib, jobBytes: map[job]int64{{"ingestion", "i"}: 60 * gib}},
			running:   {source: running, kind: "topic", name: "b", diskBytes: gib, jobBytes: map[job]int64{{"ingestion", "j"}: gib}},
			elsewhere: {source: elsewhere, kind: "table", name: "c", jobBytes: map[job]int64{{"view", "v"}: 500 * gib}},
		}
	}
	for _, c := range []struct {
		free           int64
		leads, follows bool
	}{{20 * gib, true, true}, {14 * gib, false, true}, {5 * gib, false, false}, {17 * gib, true, true}, {14 * gib, false, true}} {
		disk.Free = c.free
		require.Equal(t, c.leads, g.AdmitRecords(stopped.topic, gib, false) == nil, c)
		require.Equal(t, c.follows, g.AdmitRecords(stopped.topic, gib, true) == nil, c)
		require.NoError(t, g.AdmitRecords(running.topic, gib, false), c)
		require.NoError(t, g.AdmitRows(elsewhere.table, gib), c)
	}
	require.Equal(t, []string{`writes are refused: ingestion "i" has yet to read 61440 MiB of topic "a", and the disk is filling up`}, g.Warnings())
	require.ElementsMatch(t, []observe.HoldState{
		{Kind: "ingestion", Name: "i", Bytes: 60 * gib, StopsWrites: true}, {Kind: "ingestion", Name: "j", Bytes: gib}, {Kind: "view", Name: "v", Bytes: 500 * gib},
	}, g.States())

	disk = backend.DiskSpace{}
	require.NoError(t, g.AdmitRecords(stopped.topic, gib, false), "the free space is unknown")
}
