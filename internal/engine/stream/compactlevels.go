package stream

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// This file decides when data is worth another copy. After the WAL and its upload, a byte is normally copied at most three times.
//
// A stream-set object has a level, which follows from how old its data was when it was written. So levels need no state of their
// own. A merge takes only objects below the level of its result. Stream objects have no time of writing, and go by size instead.

// setLevel is the level of a stream-set object. That of an upload is 0.
type setLevel int

const (
	firstLevel setLevel = iota + 1
	middleLevel
	lastLevel
)

const (
	// These are the ages at which data reaches a level, in intervals of compaction: by default two hours and two days.
	middleLevelRounds, lastLevelRounds = 6, 144

	// mergeGrowth is how many times larger than each of its sources a merged stream object must be, unless it is finished.
	mergeGrowth = 8
	// negligibleBytes is the size up to which a stream object is merged whatever the growth, since the request costs more than the bytes.
	negligibleBytes = 16 << 10
	// finishedBytes is the size from which a stream object is not merged. Reads fetch about that much at once, and the erasure of
	// trimmed records copies the rest of their object, so a larger one would gain little and cost more.
	finishedBytes = groupBytes
)

// levelAt returns the level of an object that is written when its oldest data has an age.
func (c compactConfig) levelAt(ageMs int64) setLevel {
	rounds := ageMs / max(c.interval.Milliseconds(), 1)
	switch {
	case ageMs <= 0:
		return 0
	case rounds < middleLevelRounds:
		return firstLevel
	case rounds < lastLevelRounds:
		return middleLevel
	}
	return lastLevel
}

// setsBelow returns the objects that a merge to a level may take: those of lower levels, and those without live records.
func (c compactConfig) setsBelow(level setLevel, sets []catalog.StreamSetState, live liveFrom) []catalog.StreamSetState {
	return slices.DeleteFunc(slices.Clone(sets), func(s catalog.StreamSetState) bool {
		return c.levelAt(s.CommittedMs-s.DataMs) >= level && hasLiveRange(s, live)
	})
}

// isDue reports whether some objects have live data that is old enough for a level.
func (c compactConfig) isDue(level setLevel, sets []catalog.StreamSetState, v catalog.View) bool {
	return level == firstLevel || slices.ContainsFunc(sets, func(s catalog.StreamSetState) bool {
		return c.levelAt(v.ClockMs()-s.DataMs) >= level && hasLiveRange(s, liveIn(v))
	})
}

func hasLiveRange(s catalog.StreamSetState, live liveFrom) bool {
	return slices.ContainsFunc(s.Ranges, func(r catalog.Range) bool { return live.isLive(r.Stream, r.End) })
}

// splitRule returns the stream objects that a run becomes, or none to leave it as planned.
type splitRule func(run planOutput) []planOutput

// splitRuleOf returns the rule of a merge to a level. The last level keeps only the small runs of streams that have been trimmed.
// Their retention then costs one PUT for all of them, and does not copy finished data.
func (c compactConfig) splitRuleOf(level setLevel, live liveFrom) splitRule {
	return func(run planOutput) []planOutput {
		start, _ := live(run.blocks[0].Stream)
		isLarge := run.bytes() >= c.forceSplitRunBytes
		switch {
		case level == middleLevel && isLarge:
			return []planOutput{run}
		case level == lastLevel && (isLarge || start == 0):
			return cutRun(run, finishedBytes)
		}
		return nil
	}
}

// cutRun cuts a run between its blocks into as many outputs of at least a size as it can, or leaves it whole.
func cutRun(run planOutput, size int64) (pieces []planOutput) {
	left := run.bytes()
	var from int
	var taken int64
	for i, b := range run.blocks {
		taken += int64(b.Size)
		left -= int64(b.Size)
		if taken >= size && left >= size {
			pieces = append(pieces, planOutput{split: true, blocks: run.blocks[from : i+1]})
			from, taken = i+1, 0
		}
	}
	return append(pieces, planOutput{split: true, blocks: run.blocks[from:]})
}

// apply returns outputs with their runs split by the rule, as long as that makes at most limit stream objects. The rule may be nil.
func (rule splitRule) apply(outputs []planOutput, limit int) (result []planOutput) {
	if rule == nil {
		return outputs
	}
	for _, o := range outputs {
		if o.split {
			limit--
		}
	}
	for _, o := range outputs {
		for _, run := range splitRuns(o.blocks) {
			pieces := rule(run)
			if len(pieces) == 0 || len(pieces) > limit {
				result = append(result, planOutput{split: o.split, blocks: run.blocks})
				continue
			}
			limit -= len(pieces)
			result = append(result, pieces...)
		}
	}
	return result
}

// worthMerging returns the parts of a group of neighbouring stream objects that are to become one object each.
func worthMerging(group []catalog.StreamObjectState) (parts [][]catalog.StreamObjectState) {
	for len(group) > 1 {
		count := leadingToMerge(group)
		if count > 1 {
			parts = append(parts, group[:count])
		}
		group = group[max(count, 1):]
	}
	return parts
}

// leadingToMerge returns how many of the first objects are worth merging.
func leadingToMerge(objects []catalog.StreamObjectState) (count int) {
	var total, largest int64
	for i, o := range objects {
		if o.Size >= finishedBytes {
			break
		}
		total += o.Size
		largest = max(largest, o.Size)
		if total >= finishedBytes || total >= mergeGrowth*largest || largest <= negligibleBytes {
			count = i + 1
		}
	}
	return count
}

// worthLinking returns a group without the small objects at its end, which could not be merged with later ones once they are linked.
func (c compactConfig) worthLinking(group []catalog.StreamObjectState) []catalog.StreamObjectState {
	for i, o := range slices.Backward(group) {
		if o.Attributes.IsComposite() || o.Size >= min(finishedBytes, c.minorBytes/2) {
			return group[:i+1]
		}
	}
	return nil
}
