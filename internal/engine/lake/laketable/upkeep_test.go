package laketable_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestADeletedValueLeavesAnIdleLakeWithinTheDocumentedTime(t *testing.T) {
	const secret = "0qX7vZp1LkW9"
	for _, history := range []time.Duration{0, 48 * time.Hour} {
		f := newFixture(t, arrowtest.Schema("k int64 not null, v string"), "k")
		f.def.History = history
		f.append(first, f.rows(fmt.Sprintf(`[1,%q] [2,"b"] [3,"c"] [4,"d"] [5,"e"]`, secret)))
		f.append(first, f.rows(`[1,null]`), arrowbatch.Delete)
		require.Len(t, laketest.Search(t, f.storage.Store, secret), 2, "a data file, and its bounds in a manifest")
		var sweeper laketable.Sweeper
		for left := 7*24*time.Hour + time.Hour + max(history, time.Hour); left > 0; left -= 5 * time.Minute {
			f.now = f.now.Add(5 * time.Minute)
			f.maintain(0)
			_, err := sweeper.Sweep(f.ctx, f.table, f.policy)
			require.NoError(t, err)
		}
		require.Empty(t, laketest.Search(t, f.storage.Store, secret))
		require.Len(t, f.engineLines(), 4)
	}
}

func TestASalvageLosesOnlyTheDamagedRowGroupOfAFile(t *testing.T) {
	const rows, firstGroup = 270_000, 256 << 10
	f := newFixture(t, pairs)
	change := f.write(first, f.batch(first, pairRows(rows, keysFrom(0))))
	f.commit(change)
	key := f.storage.Prefix + "/" + change.Added[0].Name
	data, err := f.storage.Store.Get(f.ctx, key)
	require.NoError(t, err)
	data[change.Added[0].Splits[1]/2] ^= 1
	require.NoError(t, f.storage.Store.Put(f.ctx, key, data))

	survey, err := laketable.Examine(f.ctx, f.storage, f.table.Pointer(), f.def, laketable.ExamineOptions{Depth: laketable.Contents})
	require.NoError(t, err)
	require.Len(t, survey.Findings, 1)
	salvage, err := survey.Salvage(f.ctx, first, laketable.Range{To: rows})
	require.NoError(t, err)
	require.Equal(t, []laketable.Range{{To: firstGroup}}, salvage.Gaps)
	change, err = salvage.Write(f.ctx, rows)
	require.NoError(t, err)
	f.table, err = survey.Emptied(f.ctx)
	require.NoError(t, err)
	f.commit(change)
	lines := f.lines(first)
	require.Len(t, lines, rows-firstGroup)
	require.Contains(t, lines[0], fmt.Sprintf("[%d,", firstGroup))
}

func TestAnOpenTableHoldsTheStatisticsOfOneManifestBeyondItsCache(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, f.rows("[1,1]"))
	one := f.storage.Metrics.Bytes()
	require.Positive(t, one)
	for range 8 { // which merges manifests whose statistics have left the cache
		f.append(first, f.rows("[1,1]"))
	}
	require.Equal(t, one, f.storage.Metrics.Bytes())
	engine := f.engine()
	for _, e := range engine.Files(engine.Current()) {
		require.Len(t, e.DataFile().LowerBoundValues(), 2)
	}
}
