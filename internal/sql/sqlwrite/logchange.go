package sqlwrite

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// applyToLog takes the positions of the rows to remove, and the rows to add. Either may be nil.
func (c *change) applyToLog(removed, added arrow.RecordBatch) error {
	if removed != nil {
		if err := c.removeFromLog(removed); err != nil {
			return err
		}
	}
	if added == nil {
		return nil
	}
	return c.write.add(added)
}

func (c *change) removeFromLog(positions arrow.RecordBatch) error {
	column := func(i int) []int64 { return positions.Column(i).(*array.Int64).Values() }
	partitions, buckets := column(0), column(1)
	for row, offset := range column(2) {
		id := meta.BucketID{Table: c.write.table.ID, Partition: meta.NoPartition, Bucket: int32(buckets[row])}
		if partitions[row] >= 0 {
			id.Partition = meta.PartitionID(partitions[row])
		}
		isNew, err := c.removed.Add(id, offset)
		if err != nil {
			return err
		}
		if !isNew {
			return errChangedTwice("a row")
		}
		c.removedRows++
	}
	return nil
}

// rebuildLog makes the change under the table's lock, so that statements wait for each other. A row of a log keeps its offset for as
// long as the table keeps its id.
func (c *change) rebuildLog() error {
	w := c.write
	s := w.service
	changes := rebuild.RowChanges{Removed: c.removed, RemovedRows: c.removedRows, AddedRows: w.rows, Schema: w.table.Newest().ID}
	if w.rows > 0 {
		if err := w.stageAll(); err != nil {
			return err
		}
		changes.Added = w.load.staged.ID
	}
	w.beginLoad()
	if err := w.load.lock(); err != nil {
		return err
	}
	changes.Load = w.load.name
	start := func(ctx context.Context) (*protocol.Rebuild, error) {
		return s.o.Rebuilds.StartChanges(ctx, w.table, changes)
	}
	_, err := tableRebuild{service: s, table: w.table, command: "the statement"}.runFrom(w.ctx, start)
	if !errors.Is(err, meta.ConfigConflict) {
		return err
	}
	w.load.close()
	return cmp.Or(s.awaitNoRebuild(w.ctx, w.table), conflict(w.table))
}

// awaitNoRebuild returns once a table is not being rebuilt, or has been replaced.
func (s *Service) awaitNoRebuild(ctx context.Context, t *tablecatalog.Table) error {
	ctx, cancel := context.WithTimeoutCause(ctx, conflictWait, errTooManyConflicts)
	defer cancel()
	ctx, stop := s.o.Tables.Nodes.UntilStopped(ctx)
	defer stop()
	for {
		changed := s.o.Meta.Changes()
		now, err := s.o.Catalog.ByID(t.ID)
		if err != nil || !now.Lifecycle.Phase.IsRebuilding() {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
