package view

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAViewHoldsItsSourceFromItsCheckpointOn(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	create := func(name string) meta.BucketID {
		table, err := tables.Create(t.Context(), name, arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), protocol.Options{})
		require.NoError(t, err)
		return meta.BucketID{Table: table.ID, Partition: meta.NoPartition}
	}
	source, other, view := create("default.source"), create("default.other"), create("default.view").Table
	positions := NewPositions(log)
	require.Empty(t, positions.In(source))

	d := &definition{Paused: true}
	d.Planned.Sources = []string{"default.source"}
	require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(view), d, nil))
	require.Equal(t, map[string]int64{"default.view": 0}, positions.In(source), "before its first round")
	require.Empty(t, positions.In(other))

	for _, end := range []int64{3, 8} {
		last, err := loadCheckpoint(log.View(), view)
		require.NoError(t, err)
		last.Sources = moment{"default.source": {Table: source.Table, Buckets: map[bucket]span{{partition: meta.NoPartition}: {End: end}}}}
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(view), last.stored, last))
		require.Equal(t, map[string]int64{"default.view": end}, positions.In(source))
	}

	_, err := log.Do(t.Context(), meta.DeleteKv{Key: tablecatalog.ViewKey(view)})
	require.NoError(t, err)
	require.Empty(t, positions.In(source))
}

func TestAViewWithTotalsOfExpiredRowsHoldsEachReplacedLogThatItHasYetToPass(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	create := func(name string) *tablecatalog.Table {
		table, err := tables.Create(t.Context(), name, arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), protocol.Options{})
		require.NoError(t, err)
		return table
	}
	retire := func(table *tablecatalog.Table) meta.TableID {
		var change tablecatalog.Change
		change.Set(table, table.Name, tablecatalog.Lifecycle{Phase: tablecatalog.Retired, Owner: "default.source"})
		require.NoError(t, tables.Commit(t.Context(), &change))
		return table.ID
	}
	first, second := retire(create("default.first")), retire(create("default.second"))
	present, view := create("default.source").ID, create("default.view").ID
	d := &definition{Paused: true}
	d.Planned.Sources = []string{"default.source"}
	require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(view), d, nil))

	positions := NewPositions(log)
	heldAt := func(read meta.TableID, outlives bool) []bool {
		last, err := loadCheckpoint(log.View(), view)
		require.NoError(t, err)
		last.Sources = moment{"default.source": {Table: read}}
		last.Outlives = outlives
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(view), last.stored, last))
		return []bool{positions.CarriesTotalsThrough(first), positions.CarriesTotalsThrough(second)}
	}
	require.Equal(t, []bool{false, false}, heldAt(first, false), "it is computed again from the present table")
	require.Equal(t, []bool{true, true}, heldAt(first, true))
	require.Equal(t, map[string]int64{"default.view": 0}, positions.In(meta.BucketID{Table: second, Partition: meta.NoPartition}))
	require.Equal(t, []bool{false, true}, heldAt(second, true))
	require.Equal(t, []bool{false, false}, heldAt(present, true))
	require.Empty(t, positions.In(meta.BucketID{Table: second, Partition: meta.NoPartition}))
}
