package storecatalog

import "github.com/tidemark-io/tidemark/meta"

const (
	// manyStreams is the number from which a snapshot is much larger than the changes between two renewals.
	manyStreams = 500
	// maxSkippedRenewals bounds the changes that a damaged object can cost, and how long replaced progress stays.
	maxSkippedRenewals = 5
)

// progressPrefixes begin the metadata keys that every write or round replaces.
var progressPrefixes = []string{markerKey, "mink/writers/", "lake/tables/", "sources/", "ingestion-times/", "cluster/position/"}

// RenewalSchedule decides which periodic calls of [Keeper.Renew] are worth a snapshot. The zero value is ready, for one goroutine.
type RenewalSchedule struct {
	seen    *meta.State
	owed    int // renewals until the catalog has forgotten the last removal
	skipped int
}

// RunIfDue is called once in each period. Large metadata skips some periods in which nothing was removed from it.
func (s *RenewalSchedule) RunIfDue(state *meta.State, renew func() error) {
	if s.seen == nil || state.StreamCount() < manyStreams || hasRemovals(s.seen, state) {
		s.owed = 2
	}
	s.seen = state
	if s.owed == 0 && s.skipped < maxSkippedRenewals {
		s.skipped++
		return
	}
	if err := renew(); err != nil {
		return // it stays due
	}
	s.owed = max(s.owed-1, 0)
	s.skipped = 0
}

// hasRemovals reports whether a state may lack something of an earlier one that must be erased, such as a partition's key.
func hasRemovals(earlier, state *meta.State) bool {
	for key := range state.ChangedKeys(earlier, "") {
		if !hasPrefix(key, progressPrefixes) && !hasPrefix(key, viewProgressPrefixes) {
			return true
		}
	}
	for id := range state.ChangedBuckets(earlier) {
		if _, exists := state.Bucket(id); !exists {
			return true
		}
	}
	return false
}
