package view

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// partitions returns a position with one bucket in each partition.
func partitions(spans ...span) position {
	p := position{Table: 1, Buckets: map[bucket]span{}}
	for i, s := range spans {
		p.Buckets[bucket{partition: meta.PartitionID(i)}] = s
	}
	return p
}

// between returns a view whose one source has gone from one position to another.
func between(kind string, tableKind meta.TableKind, was, now position) situation {
	table := &tablecatalog.Table{Table: &meta.Table{Kind: tableKind}}
	if tableKind == meta.PrimaryKeyTable {
		table.Options.PrimaryKey = []string{"id"}
	}
	return situation{
		def:       &definition{Planned: planned{ViewPlan: protocol.ViewPlan{Kind: kind}}},
		last:      checkpoint{IsFilled: true, Sources: map[string]position{"t": was}},
		sources:   map[string]observed{"t": {table: table, position: now}},
		sliceRows: sliceRows,
	}
}

func TestAStepFollowsWhatHasHappenedToASource(t *testing.T) {
	var log meta.TableKind
	const keyed = meta.PrimaryKeyTable
	was := partitions(span{End: 10})
	type result struct{ isDue, hasChanges, restarts, outlives, hasLost bool }
	for name, c := range map[string]struct {
		situation situation
		want      result
	}{
		"nothing":             {between(protocol.PlanAdd, log, was, was), result{}},
		"new rows":            {between(protocol.PlanAdd, log, was, partitions(span{End: 12})), result{isDue: true, hasChanges: true}},
		"read rows expire":    {between(protocol.PlanAdd, log, was, partitions(span{Start: 10, End: 10})), result{isDue: true, outlives: true}},
		"unread rows expire":  {between(protocol.PlanAppend, log, was, partitions(span{Start: 11, End: 11})), result{isDue: true, outlives: true, hasLost: true}},
		"a new bucket is cut": {between(protocol.PlanAdd, log, was, partitions(span{End: 10}, span{Start: 1, End: 1})), result{isDue: true, hasLost: true}},
		"recomputed rows expire": {
			between(protocol.PlanRecompute, log, was, partitions(span{Start: 1, End: 10})), result{isDue: true, hasChanges: true, restarts: true},
		},
		"read changes expire":          {between(protocol.PlanAdd, keyed, was, partitions(span{Start: 10, End: 10})), result{}},
		"a keyed partition is emptied": {between(protocol.PlanAdd, keyed, was, partitions(span{End: 10, EmptyAt: 10})), result{isDue: true}},
		"an emptied keyed partition goes": {
			between(protocol.PlanAdd, keyed, partitions(span{End: 10, EmptyAt: 10}), partitions()), result{isDue: true},
		},
		"a refilled keyed partition goes": {
			between(protocol.PlanAdd, keyed, partitions(span{Start: 12, End: 12, EmptyAt: 10}), partitions()), result{isDue: true, hasChanges: true, restarts: true},
		},
		"unread changes expire": {
			between(protocol.PlanAdd, keyed, was, partitions(span{Start: 11, End: 11})), result{isDue: true, hasChanges: true, restarts: true},
		},
		"a restore":           {between(protocol.PlanAdd, log, was, partitions(span{End: 9})), result{isDue: true, hasChanges: true, restarts: true}},
		"a dropped partition": {between(protocol.PlanAdd, log, was, partitions()), result{isDue: true, hasChanges: true, restarts: true}},
		"a rebuild":           {between(protocol.PlanAdd, keyed, was, position{Table: 2}), result{isDue: true, hasChanges: true, restarts: true}},
	} {
		p := c.situation.step()
		require.Equal(t, c.want, result{p.isDue, p.hasChanges, p.restart != "", p.next.Outlives, p.lost != ""}, name)
	}
}

func TestAViewThatKeepsNothingExpiredIsComputedAgainAndNeverStops(t *testing.T) {
	var log meta.TableKind
	was := partitions(span{End: 10})
	for name, c := range map[string]struct {
		now      position
		restarts bool
	}{
		"new rows":            {partitions(span{End: 12}), false},
		"read rows expire":    {partitions(span{Start: 1, End: 10}), true},
		"unread rows expire":  {partitions(span{Start: 11, End: 11}), true},
		"a new bucket is cut": {partitions(span{End: 10}, span{Start: 1, End: 1}), false},
		"a partition expires": {partitions(), true},
	} {
		s := between(protocol.PlanAdd, log, was, c.now)
		s.def.DropsExpired = true
		s.sources["t"].table.Options.RetentionMs = time.Hour.Milliseconds()
		p := s.step()
		require.Equal(t, c.restarts, p.restart != "", name)
		require.True(t, p.isDue, name)
		require.False(t, p.next.Outlives, name)
		require.Empty(t, p.lost, name)
	}
	s := between(protocol.PlanAdd, log, was, was)
	s.hasExpired = true
	require.NotEmpty(t, s.step().restart, "after a node of the last release has run it")
}

func TestAnExpiredPartitionMayHaveHadUnreadRowsOnlyAfterALongAbsence(t *testing.T) {
	var log meta.TableKind
	s := between(protocol.PlanAdd, log, partitions(span{End: 10}), partitions())
	s.sources["t"].table.Options.RetentionMs = time.Hour.Milliseconds()
	require.True(t, s.step().next.Outlives)
	require.Empty(t, s.step().lost+s.step().restart)
	s.unseen = time.Hour
	require.Equal(t, "t", s.step().lost)
	held := s
	held.last.IsHeld = true
	require.Empty(t, held.step().lost, "retention has waited for the view")
	s.def.Skips++
	require.Empty(t, s.step().lost)
}

func TestAPartitionThatAUserHasDroppedHasNotExpired(t *testing.T) {
	var log meta.TableKind
	s := between(protocol.PlanAdd, log, partitions(span{End: 10}), partitions())
	s.sources["t"].table.Options.RetentionMs = time.Hour.Milliseconds()
	s.def.DroppedPartitions = []partitionID{{Table: 1}}
	require.NotEmpty(t, s.step().restart)
}

func TestAnHeirCopiesEachRowOfALogOnce(t *testing.T) {
	only := bucket{partition: meta.NoPartition}
	former := &tablecatalog.Table{Table: &meta.Table{}, Versions: []arrowcast.Version{{}}}
	s := situation{sliceRows: 10}
	var ranges []int64
	for !s.last.IsFilled {
		p := s.inheritance(former, position{Buckets: map[bucket]span{only: {Start: 3, End: 25}}})
		ranges = append(ranges, *p.former.Changes[0].Offset, *p.former.Changes[0].To)
		s.last = p.next
	}
	require.Equal(t, []int64{3, 13, 13, 23, 23, 25}, ranges)
	require.True(t, s.last.Outlives)
}

func TestSlicesOfALogCoverEachRowOnce(t *testing.T) {
	var log meta.TableKind
	now := partitions(span{Start: 5, End: 30}, span{}, span{End: 17})
	s := between(protocol.PlanAppend, log, position{}, now)
	s.last = checkpoint{}
	s.sliceRows = 10
	var taken []int64
	for !s.last.IsFilled {
		p := s.step()
		require.Empty(t, p.restart+p.lost)
		taken = append(taken, p.next.Sources["t"].since(p.from["t"]))
		s.last = checkpoint{}
		require.NoError(t, json.Unmarshal(jobrecord.Encode(p.next), &s.last))
	}
	require.Equal(t, []int64{10, 10, 10, 10, 2}, taken)
	require.Equal(t, now, s.last.Sources["t"])
	require.False(t, s.last.Outlives)
	require.False(t, s.step().isDue)
}

func TestRowsOfARoundThatWasCutOffMakeTheNextOneDue(t *testing.T) {
	was := partitions(span{End: 10})
	s := between(protocol.PlanAdd, meta.PrimaryKeyTable, was, was)
	s.last.View = partitions(span{End: 3})
	s.view.position = partitions(span{End: 5})
	require.True(t, s.step().hasChanges)
	require.Empty(t, s.step().restart)
	s.view.position = partitions(span{Start: 4, End: 5})
	require.NotEmpty(t, s.step().restart)
}

func TestTotalsTakeAStatementInOneRoundIfThatFits(t *testing.T) {
	for rows, isPartial := range map[int64]bool{maxChanges: false, maxChanges + 1: true} {
		now := partitions(span{End: rows})
		now.LastCommit = 1
		s := between(protocol.PlanAdd, meta.LogTable, partitions(span{}), now)
		s.program.Totals = &struct{}{}
		require.Equal(t, isPartial, s.step().isPartial)
		s.sliceRows /= 4
		require.True(t, s.step().isPartial, "after a round has run out of memory")
	}
}
