package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func endingAt(table meta.TableID, end int64) position {
	p := partitions(span{End: end})
	p.Table = table
	return p
}

// roundOf returns the checkpoint of a view of the table t. The view's own offset is ten times that of t.
func roundOf(view meta.TableID, end int64) checkpoint {
	return checkpoint{IsFilled: true, View: endingAt(view, 10*end), Sources: moment{"t": endingAt(1, end)}}
}

func sourceAt(c checkpoint) observed {
	return observed{position: c.published().View, inputs: c.published().Inputs, snapshots: c.snapshots()}
}

func requestAt(end int64) *request {
	return &request{Tables: moment{"t": endingAt(1, end)}, Readers: map[string][]string{"a": {"t"}, "b": {"t"}}}
}

func TestAViewGoesOnWhileItKeepsTheRoundThatARequestNeeds(t *testing.T) {
	r := requestAt(5)
	a := roundOf(2, 3)
	require.True(t, r.isAheadOf(a.published().Inputs))
	for _, end := range []int64{5, 7, 9} {
		next := roundOf(2, end)
		next.Kept = keptFor([]*request{r, requestAt(5)}, "a", a, next)
		a = next
	}
	require.Len(t, a.Kept, 1)
	require.False(t, r.isAheadOf(a.published().Inputs))

	sources := map[string]observed{"a": sourceAt(a), "t": {position: endingAt(1, 11)}}
	for end, want := range map[int64]readiness{4: pending, 5: ready, 6: missed} {
		sources["b"] = sourceAt(roundOf(3, end))
		applied, got := r.apply(sources)
		require.Equal(t, want, got, end)
		if want == ready {
			require.Equal(t, []position{endingAt(2, 50), endingAt(3, 50), endingAt(1, 5)}, []position{applied["a"].position, applied["b"].position, applied["t"].position})
		}
	}
	require.Empty(t, keptFor([]*request{requestAt(12)}, "a", a, roundOf(2, 10)), "the request was replaced")
}

func TestARequestIsMissedIfItsOffsetsCannotBeReadOrAreUnknown(t *testing.T) {
	ofRelease060 := checkpoint{IsFilled: true, View: endingAt(3, 1), Sources: moment{"a": endingAt(2, 50)}}
	ofAnotherRound := roundOf(3, 5)
	ofAnotherRound.Upstream = moment{"a": endingAt(2, 49)}
	for name, other := range map[string]map[string]observed{
		"trimmed":           {"t": {position: partitions(span{Start: 6, End: 9})}},
		"restored":          {"t": {position: endingAt(1, 4)}},
		"rebuilt":           {"t": {position: endingAt(7, 9)}},
		"not recorded":      {"b": sourceAt(ofRelease060)},
		"a view was redone": {"b": sourceAt(ofAnotherRound)},
	} {
		other["a"] = sourceAt(roundOf(2, 5))
		_, got := requestAt(5).apply(other)
		require.Equal(t, missed, got, name)
	}
}

func TestSlicesOfAViewsRoundAreNotPublished(t *testing.T) {
	var log meta.TableKind
	s := between(protocol.PlanAdd, log, partitions(span{End: 10}), partitions(span{End: 35}))
	s.sliceRows = 10
	s.last.Upstream = moment{"base": endingAt(9, 1)}
	source := s.sources["t"]
	source.inputs = moment{"base": endingAt(9, 2)}
	s.sources["t"] = source
	var published []int64
	for p := s.step(); p.isDue; p = s.step() {
		s.last = p.next
		inputs := s.last.published().Inputs
		published = append(published, inputs["t"].since(position{}), inputs["base"].since(position{}))
	}
	require.Equal(t, []int64{10, 1, 10, 1, 35, 2}, published)
}

func TestSlicesOfAStatementAreNotPublished(t *testing.T) {
	for lastCommit, want := range map[uint64][]int64{0: {20, 30, 35}, 7: {10, 10, 35}} {
		var log meta.TableKind
		now := partitions(span{End: 35})
		now.LastCommit = lastCommit
		s := between(protocol.PlanAdd, log, partitions(span{End: 10}), now)
		s.sliceRows = 10
		var published []int64
		for p := s.step(); p.isDue; p = s.step() {
			s.last = p.next
			published = append(published, s.last.published().Inputs["t"].since(position{}))
		}
		require.Equal(t, want, published)
	}
}
