package view

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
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

func TestOnlyARunningViewThatTakesRemovedRowsOutHoldsThem(t *testing.T) {
	for name, c := range map[string]struct {
		level meta.Level
		edit  func(*definition, *checkpoint)
		wait  time.Duration
	}{
		"running":            {meta.NewestLevel, func(*definition, *checkpoint) {}, minRemovedWait + defaultInterval},
		"beside 0.11.0":      {meta.LevelRelease0120 - 1, func(*definition, *checkpoint) {}, 0},
		"paused":             {meta.NewestLevel, func(d *definition, _ *checkpoint) { d.Paused = true }, 0},
		"stopped":            {meta.NewestLevel, func(_ *definition, c *checkpoint) { c.IsStopped = true }, 0},
		"keeps expired rows": {meta.NewestLevel, func(d *definition, _ *checkpoint) { d.DropsExpired = false }, 0},
		"once a day":         {meta.NewestLevel, func(d *definition, _ *checkpoint) { d.IntervalMs = 24 * time.Hour.Milliseconds() }, 0},
		"once a day, while it is being filled": {meta.NewestLevel, func(d *definition, c *checkpoint) {
			d.IntervalMs = 24 * time.Hour.Milliseconds()
			c.IsFilled = false
		}, minRemovedWait},
	} {
		log := logAtLevel(t, c.level)
		tables := tablecatalog.New(log, tablecatalog.Options{})
		var ids []meta.TableID
		for _, table := range []string{"default.source", "default.view"} {
			created, err := tables.Create(t.Context(), table, arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), protocol.Options{})
			require.NoError(t, err)
			ids = append(ids, created.ID)
		}
		d := &definition{DropsExpired: true, Planned: planned{ViewPlan: protocol.ViewPlan{Kind: protocol.PlanAdd, Sources: []string{"default.source"}}}}
		last := checkpoint{Sources: moment{"default.source": {Table: ids[0], Buckets: map[bucket]span{{partition: meta.NoPartition}: {Start: 3, End: 8}}}}}
		last.IsFilled = true
		c.edit(d, &last)
		require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(ids[1]), d, nil))
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(ids[1]), 0, last))
		var want tablethost.ViewHold
		if c.wait > 0 {
			want = tablethost.ViewHold{From: 3, Wait: c.wait}
		}
		require.Equal(t, want, NewPositions(log).OfRemovedRows(meta.BucketID{Table: ids[0], Partition: meta.NoPartition}), name)
	}
}

func TestAVerificationSuspendsRetentionUntilItEndsOrItsLeaseRunsOut(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	var ids []meta.TableID
	for _, name := range []string{"default.view", "default.inner", "default.source", "default.other"} {
		created, err := tables.Create(t.Context(), name, arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), protocol.Options{})
		require.NoError(t, err)
		ids = append(ids, created.ID)
	}
	for i, source := range []string{"default.inner", "default.source"} {
		d := &definition{}
		d.Planned.Sources = []string{source}
		require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(ids[i]), d, nil))
	}
	now := time.Now()
	o := &Options{Meta: log, Catalog: tables, Now: func() time.Time { return now }}
	heldAt := func(at time.Time) (held []meta.TableID) {
		for _, id := range ids {
			if IsHeldForVerification(log.View(), id, at) {
				held = append(held, id)
			}
		}
		return held
	}
	v := &Verifier{o: o, definitions: &definitions{o: o}}
	require.NoError(t, v.whileHeld(t.Context(), ids[0], "default.view", func() {
		require.Equal(t, ids[:3], heldAt(now))
		require.Empty(t, heldAt(now.Add(verifyLease)))
	}))
	require.Empty(t, heldAt(now))
}

func TestAViewHoldsTheChangesThatItsReadersUndo(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
	view, err := tablecatalog.New(log, tablecatalog.Options{}).Create(t.Context(), "default.view", schema, protocol.Options{PrimaryKey: []string{"n"}})
	require.NoError(t, err)
	id := meta.BucketID{Table: view.ID, Partition: meta.NoPartition}
	positions := NewPositions(log)
	_, isView := positions.PublishedIn(id)
	require.False(t, isView)

	require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(view.ID), &definition{Paused: true}, nil))
	endingAt := func(end int64) position {
		return position{Table: view.ID, Buckets: map[bucket]span{{partition: meta.NoPartition}: {End: end}}}
	}
	heldAfter := func(c checkpoint) int64 {
		last, err := loadCheckpoint(log.View(), view.ID)
		require.NoError(t, err)
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(view.ID), last.stored, c))
		offset, isView := positions.PublishedIn(id)
		require.True(t, isView)
		return offset
	}
	require.EqualValues(t, 3, heldAfter(checkpoint{View: endingAt(3)}))
	require.EqualValues(t, 3, heldAfter(checkpoint{View: endingAt(8), LastWhole: &snapshot{View: endingAt(3)}}), "between two slices")
	require.EqualValues(t, 9, heldAfter(checkpoint{View: endingAt(9)}))
}

func TestARunningViewHoldsAKeyedPartitionUntilItHasNotedThatItIsEmpty(t *testing.T) {
	for _, c := range []struct {
		read             span
		isPaused, isHeld bool
	}{{read: span{End: 8}, isHeld: true}, {read: span{End: 8, EmptyAt: 8}}, {read: span{End: 8}, isPaused: true}} {
		log := logAtLevel(t, meta.NewestLevel)
		tables := tablecatalog.New(log, tablecatalog.Options{})
		var ids []meta.TableID
		for _, name := range []string{"default.source", "default.view"} {
			schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
			created, err := tables.Create(t.Context(), name, schema, protocol.Options{PrimaryKey: []string{"n"}})
			require.NoError(t, err)
			ids = append(ids, created.ID)
		}
		d := &definition{Paused: c.isPaused, Planned: planned{ViewPlan: protocol.ViewPlan{Kind: protocol.PlanAdd, Sources: []string{"default.source"}}}}
		last := checkpoint{Sources: moment{"default.source": {Table: ids[0], Buckets: map[bucket]span{{}: c.read}}}}
		require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(ids[1]), d, nil))
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(ids[1]), 0, last))
		require.Equal(t, tablethost.ViewHold{NeedsPartition: c.isHeld}, NewPositions(log).OfRemovedRows(meta.BucketID{Table: ids[0]}), c)
	}
}
