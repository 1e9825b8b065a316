package flights

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A view needs a SQL worker, which cannot run on virtual time. So here a day is a new partition and a round.
func TestADayOfAViewOverThreeYearsOfPartitionsStoresWhatAnEarlyOneDid(t *testing.T) {
	const measuredDays = 32 // in which the checkpoint fills and stores one page
	w := newWorkspace(t)
	w.tidemark("", "table", "create", "events", "--schema=day int64, n int64", "--partition-by=day")
	w.tidemark("", "view", "create", "total", "select sum(n) as n from events", "--interval=10ms")
	day := 0
	entryBytes := func() float64 {
		bytes, err := strconv.ParseFloat(w.metric("tidemark_meta_entry_bytes_total"), 64)
		require.NoError(t, err)
		return bytes
	}
	measure := func() float64 {
		require.NoError(t, w.Stop(t.Context())) // which closes the buckets of earlier days
		require.NoError(t, w.Start(t.Context()))
		before := entryBytes()
		for range measuredDays {
			day++
			w.tidemark(fmt.Sprintf("day,n\n%d,1\n", day), "write", "events")
			w.awaitView("total")
		}
		require.Equal(t, "total equals its query: 1 row\n", w.tidemark("", "view", "verify", "total"))
		return (entryBytes() - before) / measuredDays
	}

	early := measure()
	rows := []string{"day,n"}
	for day < 1095 {
		day++
		rows = append(rows, fmt.Sprint(day, ",1"))
	}
	w.tidemark(strings.Join(rows, "\n"), "write", "events")
	w.awaitView("total")
	late := measure()
	t.Logf("a day adds %.0f bytes to the metadata log at first, and %.0f after three years", early, late)
	require.LessOrEqual(t, late, 1.5*early)

	w.withMetadata(func(backend meta.Backend) {
		log, err := meta.Open(t.Context(), backend, meta.Options{})
		require.NoError(t, err)
		for key, pair := range log.View().List("view") {
			require.Less(t, len(pair.Value), 2048, key)
		}
		require.NoError(t, log.Close())
	})
}
