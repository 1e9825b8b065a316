package laketable_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
)

func TestIncrementalReadsGetEveryRowOnceOrAnError(t *testing.T) {
	const rounds, maxChain = 170, 40
	f := newFixture(t, pairs)
	f.def.History = 7 * 24 * time.Hour
	f.policy.MaxChain = maxChain
	f.policy.SnapshotRetention = 10 * time.Second // within which the newest are kept anyway
	f.policy.Grace = 5 * time.Second
	var sweeper laketable.Sweeper
	var rows []string
	var marks []int64 // the snapshot that a reader has seen after each row
	for n := range rounds {
		f.now = f.now.Add(time.Second)
		rows = append(rows, fmt.Sprintf("[%d,0]", n))
		f.append(first, f.rows(rows[n]))
		marks = append(marks, f.table.Stats().SnapshotID)
		f.maintain(0)
		_, err := sweeper.Sweep(f.ctx, f.table, f.policy)
		require.NoError(t, err)
		if n%17 == 0 || n == rounds-1 {
			all, _ := f.engine().Appended(0)
			require.ElementsMatch(t, rows, all, "from the beginning, after row %d", n)
		}
	}
	engine := f.engine()
	require.Less(t, len(engine.Snapshots), maxChain+20)
	require.ElementsMatch(t, rows, f.engineLines())
	for n := rounds - 1; n >= 0; n -= 7 {
		since, ok := engine.Appended(marks[n])
		require.True(t, ok || n < rounds-maxChain/2, "row %d is within the chain", n)
		if ok {
			require.ElementsMatch(t, rows[n+1:], since, "since row %d", n)
		}
	}
	_, ok := engine.Appended(marks[0])
	require.False(t, ok)
}

func TestAHistoryKeepsTheSnapshotsOfFrequentRoundsForIncrementalReads(t *testing.T) {
	f := newFixture(t, pairs)
	f.def.History = 24 * time.Hour
	f.append(first, f.rows("[0,0]"))
	f.append(first, f.rows("[1,0]"))
	mark := f.table.Stats().SnapshotID
	for range 130 {
		f.now = f.now.Add(100 * time.Millisecond)
		f.append(first, f.rows("[2,0]"))
	}
	f.now = f.now.Add(23 * time.Hour)
	f.append(first, f.rows("[3,0]"))
	f.sweep()
	since, ok := f.engine().Appended(mark)
	require.True(t, ok)
	require.Len(t, since, 131)
	require.Less(t, len(f.table.Metadata()), 133*400, "their summaries are abridged")
}
