package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// expiring returns a view that follows a log, all of whose removed rows are still stored.
func expiring(kind string, was, now position) situation {
	s := between(kind, meta.LogTable, was, now)
	s.def.DropsExpired = true
	source := s.sources["t"]
	source.keptFrom = map[bucket]int64{}
	for b := range now.Buckets {
		source.keptFrom[b] = 0
	}
	s.sources["t"] = source
	return s
}

func TestRemovedRowsAreTakenOutUnlessThatCannotBeExact(t *testing.T) {
	was, now := partitions(span{Start: 2, End: 10}), partitions(span{Start: 5, End: 12})
	for _, kind := range []string{protocol.PlanAdd, protocol.PlanRecompute} {
		p := expiring(kind, was, now).step()
		require.Empty(t, p.restart)
		require.Equal(t, partitions(span{Start: 2, End: 5}), p.removed["t"])
		require.Equal(t, now, p.next.Sources["t"])
	}
	for name, spoil := range map[string]func(*situation){
		"the plan full":             func(s *situation) { s.def.Planned.Kind = protocol.PlanFull },
		"a view that is a log":      func(s *situation) { s.def.Planned.Kind = protocol.PlanAppend },
		"some of them are deleted":  func(s *situation) { s.sources["t"].keptFrom[bucket{}] = 3 },
		"a round did not find them": func(s *situation) { s.lacksRemoved = true },
		"a scan has missed them":    func(s *situation) { s.last.MayLackRows = true },
	} {
		s := expiring(protocol.PlanAdd, was, now)
		spoil(&s)
		p := s.step()
		require.NotEmpty(t, p.restart, name)
		require.False(t, p.next.MayLackRows, name)
	}
	require.Empty(t, expiring(protocol.PlanRecompute, partitions(span{Start: 10, End: 10}), partitions()).step().restart, "an emptied partition goes")
}

func TestSlicesTakeOutEachRemovedRowOnceAndNoneThatWasNeverRead(t *testing.T) {
	now := partitions(span{Start: 25, End: 90}, span{Start: 20, End: 31})
	s := expiring(protocol.PlanAdd, partitions(span{End: 80}, span{End: 12}), now)
	s.sliceRows = 10
	held := map[bucket]map[int64]bool{}
	apply := func(b bucket, offsets span, isHeld bool) {
		for offset := offsets.Start; offset < offsets.End; offset++ {
			require.NotEqual(t, isHeld, held[b][offset], "offset %d of %v", offset, b)
			held[b][offset] = isHeld
		}
	}
	for b, offsets := range s.last.Sources["t"].Buckets {
		held[b] = map[int64]bool{}
		apply(b, offsets, true)
	}
	for p := s.step(); p.isDue; p = s.step() {
		require.Empty(t, p.restart)
		for b, to := range p.next.Sources["t"].Buckets {
			apply(b, p.removed["t"].Buckets[b], false)
			apply(b, span{Start: p.from["t"].Buckets[b].End, End: to.End}, true)
			for offset := range int64(100) {
				require.Equal(t, to.Start <= offset && offset < to.End, held[b][offset])
			}
		}
		s.last = p.next
	}
	require.Equal(t, now, s.last.Sources["t"])
}

func TestALargeSelectionIsFilledAndComputedAgainInSlices(t *testing.T) {
	large := partitions(span{End: wholeRows + 1})
	s := expiring(protocol.PlanRecompute, position{}, large)
	s.last = checkpoint{}
	require.False(t, s.needsSlices())
	s.program.OnlyAdds = true
	require.True(t, s.step().isPartial)
	require.True(t, s.needsSlices())
	s.program.Totals = &struct{}{}
	require.False(t, s.needsSlices())
	s.sliceRows /= 4
	require.True(t, s.needsSlices(), "after one round has failed")
}

func TestAStatementIsPublishedWholeAndAFailingRowThatItLeavesStopsTheView(t *testing.T) {
	was, start := partitions(span{End: 10}), position{Table: 2, Buckets: partitions(span{End: 8}).Buckets}
	s := between(protocol.PlanAdd, meta.LogTable, was, was)
	s.statement = &statement{old: 1, start: start, parts: 2}
	first := s.step()
	require.Equal(t, &differenceRead{old: 1, end: 1}, first.difference)
	require.Equal(t, was, first.next.Sources["t"])
	require.NotNil(t, first.next.LastWhole)
	s.last = first.next
	last := s.step()
	require.Equal(t, &differenceRead{old: 1, first: 1, end: 2}, last.difference)
	require.Equal(t, checkpoint{IsFilled: true, Sources: moment{"t": start}, Upstream: moment{}}, last.next)

	s = between(protocol.PlanAdd, meta.LogTable, was, was)
	s.last.note(outcome{Failing: 1})
	require.True(t, s.step().hasFailingRows)
	s.def.Skips++
	require.False(t, s.step().hasFailingRows)
}
