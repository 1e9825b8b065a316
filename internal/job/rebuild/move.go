package rebuild

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A statement copies only the partitions that it changes. Its swap moves the others to the new table, with the rows that were
// appended to them meanwhile.

// findCopied returns the keys of the partitions to copy, or nil if those are all.
func (a *attempt) findCopied(ctx context.Context) (map[string]bool, error) {
	changes := a.record.Changes
	if changes == nil || !a.old.MayMovePartitions() || !a.old.CanMoveTo(a.staged.Table) {
		return nil, nil
	}
	copied := map[string]bool{}
	copyPartition := func(id meta.PartitionID) {
		if p, exists := a.old.Partition(id); exists {
			copied[p.Key] = true
		}
	}
	for page := range changes.Removed {
		copyPartition(page.bucket.Partition)
	}
	for p := range a.staged.Partitions() { // an earlier attempt may have had to copy all
		copied[p.Key] = true
	}
	for p := range a.old.Partitions() {
		if a.needsLake(p) {
			copied[p.Key] = true
		}
	}
	// The partitions of new rows must be known before those are written, since the older rows have to come first.
	router := routing.New(protocol.Options{Buckets: 1, PartitionBy: a.old.Options.PartitionBy})
	copyTargets := func(rows arrow.RecordBatch) error {
		groups, err := router.Route(rows)
		for _, g := range groups {
			copied[g.Partition] = true
		}
		return refused(err)
	}
	if err := a.eachAdded(ctx, func(rows arrow.RecordBatch, _ *bucket) error { return copyTargets(rows) }); err != nil {
		return nil, err
	}
	err := a.eachUpdated(ctx, func(rows arrow.RecordBatch, position func(int) []byte) error {
		for row := range int(rows.NumRows()) {
			copyPartition(partitionOf(position(row)))
		}
		return copyTargets(rows)
	})
	return copied, err
}

func (a *attempt) isMoved(partition string) bool { return a.copied != nil && !a.copied[partition] }

// needsLake reports whether a partition of the old table may have rows that its streams lack. A lake that was switched off is kept for those.
func (a *attempt) needsLake(p *meta.Partition) bool {
	for n := range p.Buckets() {
		extent, err := tablethost.ExtentOf(a.o.Meta.View(), meta.BucketID{Table: a.old.ID, Partition: p.ID, Bucket: n})
		if err != nil || extent.NeedsLake() {
			return true
		}
	}
	return false
}

// addMove adds to a swap the partitions of the sealed table that were not copied. One that is created later has no rows.
func (a *attempt) addMove(swap *tablecatalog.Change, old *tablecatalog.Table) error {
	move := &meta.MovePartitions{From: old.ID, To: a.staged.ID}
	for p := range old.Partitions() {
		if !a.isMoved(p.Key) {
			move.Except = append(move.Except, p.ID)
		} else if a.needsLake(p) { // since the attempt began
			return meta.ConfigConflict
		}
	}
	if len(move.Except) < old.PartitionCount() {
		swap.Command.Move = move
	}
	return nil
}

// hasRowsOfEarlier reports whether a table has a stream that an earlier one still reads. That one may be kept for longer.
func (s *Service) hasRowsOfEarlier(t *tablecatalog.Table) bool {
	view := s.o.Meta.View()
	for other := range view.Tables() {
		earlier, err := s.o.Catalog.ByID(other.ID)
		if err != nil || earlier.Lifecycle.Phase != tablecatalog.Retired || earlier.Lifecycle.Owner != t.Lifecycle.Owner {
			continue
		}
		for b := range bucketsOf(earlier) {
			moved, isMoved := view.Moved(b.id)
			if owner, exists := view.BucketOf(moved.Stream); isMoved && exists && owner.Table == t.ID {
				return true
			}
		}
	}
	return false
}
