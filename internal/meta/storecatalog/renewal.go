package storecatalog

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A snapshot erases removed values, and bounds the changes that a damaged object can cost. Large metadata gets fewer snapshots, and
// saves every change twice instead: a segment repeats the entries of the one before, and a snapshot follows a segment that ends at
// the same index.

const (
	// manyStreams is the number from which a snapshot is much larger than the changes between two renewals.
	manyStreams = 500
	// maxSkippedRenewals bounds how long replaced progress stays.
	maxSkippedRenewals = 5
)

// progressPrefixes begin the metadata keys that every write or round replaces.
var progressPrefixes = []string{markerKey, "mink/writers/", "lake/tables/", "sources/", "ingestion-times/", "cluster/position/"}

func isLarge(state *meta.State) bool { return state.StreamCount() >= manyStreams }

// IsRedundant reports whether the catalog is seen to lose no change with any one object but its newest. That is not so after a save
// by an earlier release, or one whose entries had left the log. It costs a listing.
func (k *Keeper) IsRedundant(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	store, err := k.o.Store(ctx)
	if err != nil {
		return false
	}
	l, err := k.o.Lister.list(ctx, store, k.o.Log.ClusterID())
	if err != nil {
		return false
	}
	newest := l.newest()
	chain := l.chain(newest.Generation)
	for _, lost := range chain {
		rest := slices.DeleteFunc(slices.Clone(l), func(s segment) bool { return s.position == lost.position })
		isExempt := lost.position == newest.position && !lost.isSnapshot()
		if !isExempt && rest.chain(newest.Generation).newest().to < newest.to {
			return false
		}
	}
	return len(chain) > 0
}

// RenewalSchedule decides which periodic calls of [Keeper.Renew] are worth a snapshot. The zero value is ready, for one goroutine.
type RenewalSchedule struct {
	seen    *meta.State
	owed    int // renewals until the catalog has forgotten the last removal
	skipped int
}

// RunIfDue is called once in each period. Large metadata skips some periods in which nothing was removed from it, if the
// catalog is redundant.
func (s *RenewalSchedule) RunIfDue(state *meta.State, isRedundant func() bool, renew func() error) {
	if s.seen == nil || !isLarge(state) || hasRemovals(s.seen, state) {
		s.owed = 2
	}
	s.seen = state
	if s.owed == 0 && s.skipped < maxSkippedRenewals && isRedundant() {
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
