package lakehost

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
)

// A round looks for a moment between two SQL statements this long and this often. Then it goes on without one, so that the logs can
// still be trimmed.
const (
	gapWait     = 10 * time.Second
	maxGapTries = 100
)

// roundEnds are the offsets up to which a round copies.
type roundEnds struct {
	targets []target
	failed  bucketErrors
	// isWhole is nil unless the targets lie between two statements. It reports that no other has committed since.
	isWhole func(context.Context) bool
	// isExceeded is set once a bucket was written beyond its target, as one is from its current rows.
	isExceeded bool
}

// chooseEnds returns ends that have all rows which were acknowledged before the call, if possible between two statements.
func (r *round) chooseEnds(ctx context.Context) (e roundEnds) {
	deadline := time.Now().Add(gapWait)
	for tries := 1; ; tries++ {
		isWhole := r.awaitStatements(ctx, deadline)
		if t, err := r.host.o.Catalog.ByID(r.table.ID); err == nil { // which has the partitions of those statements
			r.table = t
		}
		e.targets, e.failed = r.host.targets(ctx, r.table.Table, r.lake, r.owner.copying.isFailing)
		isUnchanged := len(e.targets) == 0 && !r.state.MaySplitLoad
		if isWhole == nil || isUnchanged || len(e.failed) > 0 {
			return e
		}
		if isWhole(ctx) {
			e.isWhole = isWhole
			return e
		}
		if tries == maxGapTries || time.Now().After(deadline) {
			return e
		}
	}
}

// awaitStatements returns the function of [Leaders.BeginWholeRead], or nil if a statement still appends at the deadline.
func (r *round) awaitStatements(ctx context.Context, deadline time.Time) (isWhole func(context.Context) bool) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	isWhole, _ = r.host.leaders.BeginWholeRead(ctx, r.table)
	return isWhole
}

func (e *roundEnds) noteChanges(changes []laketable.Change) {
	ends := map[laketable.Bucket]int64{}
	for _, t := range e.targets {
		ends[bucketOf(t.id)] = t.end
	}
	for _, change := range changes {
		e.isExceeded = e.isExceeded || change.To > max(change.From, ends[change.Bucket])
	}
}

// areWhole reports whether a lake that has reached all targets has all rows of each statement or none.
func (e *roundEnds) areWhole(ctx context.Context) bool {
	return e.isWhole != nil && (!e.isExceeded || e.isWhole(ctx))
}

// hasAdvanced reports whether a later version of a lake has read further in some bucket.
func hasAdvanced(earlier, later *laketable.Table) bool {
	for b, offset := range later.Offsets() {
		if offset > earlier.Offset(b) {
			return true
		}
	}
	return false
}
