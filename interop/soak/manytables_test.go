package soak

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestMemoryLevelsOffWhileMoreTablesAreWrittenInTurnThanCanBeOpen(t *testing.T) {
	t.Parallel()
	s := start(t, []string{
		"--memory-limit=256MiB", "--log-level=warn", "--lake.snapshot_retention=1s", "--gc.grace=2s", "--writer.ttl=2s",
	})
	s.run([]workload{tablesInTurn}, []gauge{
		{"heap bytes", 32 << 20, metric("go_memstats_heap_alloc_bytes")},
		{"resident bytes", 32 << 20, metric("process_resident_memory_bytes")},
		{"goroutines", 200, metric("go_goroutines")},
		{"descriptors", 50, metric("process_open_fds")},
	})
	require.NotContains(t, s.server.Output(), "too much for its memory limit")
	require.NotContains(t, s.server.Output(), "ERROR")
}

// tablesInTurn overwrites the rows of one of many primary-key tables in each round, and at the end reads all of them.
func tablesInTurn(s *soak) writer {
	const tables = 150
	name := func(n int) string { return fmt.Sprint("t", n%tables) }
	for n := range tables {
		_, err := s.tables.CreateTable(s.ctx, name(n), schema, protocol.Options{PrimaryKey: []string{"id"}, Lake: true, LakeFreshnessMs: 5000})
		require.NoError(s, err)
	}
	write := func(round int) error {
		w, err := s.tables.NewWriter(s.ctx, name(round), tableclient.WriterOptions{Compression: "none"})
		if err != nil {
			return err
		}
		return errors.Join(writeRound(w, 0), w.Close())
	}
	finish := func(int) error {
		for n := range tables {
			r, err := s.tables.Read(s.ctx, name(n), tableclient.ReadOptions{})
			require.NoError(s, err)
			var rows int64
			for r.Next() {
				rows += r.RecordBatch().NumRows()
			}
			require.NoError(s, r.Err())
			r.Release()
			require.EqualValues(s, rowsPerRound, rows, name(n))
		}
		return nil
	}
	return writer{write: write, finish: finish}
}
