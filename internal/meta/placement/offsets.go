package placement

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A leader leaves two offsets in the assignment for its successors. Each is an entry of LogEnds under a number that no node has, so
// the format is the same as in earlier releases. Those ignore the entries, and drop them at an election.
const (
	// watermarkEntry has the high watermark in Offset. BrokerEpoch is the assignment's Verified, so the entry is void once an earlier
	// release has changed the in-sync set.
	watermarkEntry int32 = -1
	// deletionEntry has the log start in Offset, and the epoch of the leader that deleted the records in LeaderEpoch.
	deletionEntry int32 = -2
)

func isReport(e meta.LogEnd) bool { return e.Node >= 0 }

func entryOf(a meta.Assignment, node int32) (meta.LogEnd, bool) {
	i := slices.IndexFunc(a.LogEnds, func(e meta.LogEnd) bool { return e.Node == node })
	if i < 0 {
		return meta.LogEnd{}, false
	}
	return a.LogEnds[i], true
}

func withoutEntries(a meta.Assignment, drop func(meta.LogEnd) bool) meta.Assignment {
	var kept []meta.LogEnd
	for _, e := range a.LogEnds {
		if !drop(e) {
			kept = append(kept, e)
		}
	}
	a.LogEnds = kept
	return a
}

// withEntry adds an entry to LogEnds, in place of an earlier one of its node.
func withEntry(a meta.Assignment, entry meta.LogEnd) meta.Assignment {
	a = withoutEntries(a, func(e meta.LogEnd) bool { return e.Node == entry.Node })
	a.LogEnds = append(a.LogEnds, entry)
	return a
}

// Watermark returns the high watermark at which commits stopped because replicas are eligible, or nil if no leader has stored it.
func Watermark(a meta.Assignment) *int64 {
	e, found := entryOf(a, watermarkEntry)
	if !found || len(a.Eligible) == 0 || e.BrokerEpoch != a.Verified {
		return nil
	}
	return &e.Offset
}

// WithWatermark returns the assignment with a [Watermark]. Without eligible replicas, or given nil, it has none.
func WithWatermark(a meta.Assignment, watermark *int64) meta.Assignment {
	if watermark == nil || len(a.Eligible) == 0 {
		return withoutEntries(a, func(e meta.LogEnd) bool { return e.Node == watermarkEntry })
	}
	return withEntry(a, meta.LogEnd{Node: watermarkEntry, BrokerEpoch: a.Verified, Offset: *watermark})
}

// Deletion returns the last deletion of records that a replica has missed: the new log start, and the leader epoch in which it was
// made. Both are 0 if there is none.
func Deletion(a meta.Assignment) (below int64, leaderEpoch int32) {
	e, _ := entryOf(a, deletionEntry)
	return e.Offset, e.LeaderEpoch
}

// WithDeletion returns the assignment with a [Deletion].
func WithDeletion(a meta.Assignment, below int64, leaderEpoch int32) meta.Assignment {
	return withEntry(a, meta.LogEnd{Node: deletionEntry, LeaderEpoch: leaderEpoch, Offset: below})
}
