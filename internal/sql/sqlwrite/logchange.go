package sqlwrite

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// logChange is what a statement does to the stored rows of a log. The rows that it inserts go to its [atomicWrite].
type logChange struct {
	// removed has removedRows rows. changed also has the updated ones.
	removed, changed rebuild.OffsetSet
	removedRows      int64
	// updates is nil until the statement updates a row. It stages the new rows, each with the position of its old one.
	updates                   *load
	updatedRows, updatedBytes int64
}

func newLogChange() logChange {
	return logChange{removed: rebuild.OffsetSet{}, changed: rebuild.OffsetSet{}}
}

func (lc *logChange) close() {
	if lc.updates != nil {
		lc.updates.close()
	}
}

// applyToLog takes the positions of the rows to remove, and the rows to add. With both, each row takes the place of one. Either may be nil.
func (c *change) applyToLog(removed, added arrow.RecordBatch) error {
	// A node of release 0.11.0 could run the rebuild. It can only remove the old row, and add the new one at the end.
	if removed != nil && added != nil && c.write.service.o.Meta.View().Level() >= meta.LevelRelease0120 {
		return c.updateInLog(removed, added)
	}
	if removed != nil {
		err := c.eachChanged(removed, func(id meta.BucketID, offset int64) error {
			c.log.removedRows++
			_, err := c.log.removed.Add(id, offset)
			return err
		})
		if err != nil {
			return err
		}
	}
	if added == nil {
		return nil
	}
	return c.write.add(added)
}

// eachChanged visits the positions of some rows, and fails if the statement has changed one before.
func (c *change) eachChanged(positions arrow.RecordBatch, visit func(id meta.BucketID, offset int64) error) error {
	column := func(i int) []int64 { return positions.Column(i).(*array.Int64).Values() }
	partitions, buckets := column(0), column(1)
	for row, offset := range column(2) {
		id := meta.BucketID{Table: c.write.table.ID, Partition: meta.NoPartition, Bucket: int32(buckets[row])}
		if partitions[row] >= 0 {
			id.Partition = meta.PartitionID(partitions[row])
		}
		isNew, err := c.log.changed.Add(id, offset)
		if err != nil {
			return err
		}
		if !isNew {
			return errChangedTwice("a row")
		}
		if err := visit(id, offset); err != nil {
			return err
		}
	}
	return nil
}

func (c *change) updateInLog(old, rows arrow.RecordBatch) error {
	w, lc := c.write, &c.log
	size := sizeOf(rows)
	lc.updatedBytes += size
	if err := w.memory.cover(w.ctx, max(size, min(lc.updatedBytes, routing.BatchBytes))); err != nil {
		return err
	}
	positions := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	var position []byte
	err := c.eachChanged(old, func(id meta.BucketID, offset int64) error {
		position = rebuild.Position(position[:0], id, offset)
		positions.Append(position)
		return nil
	})
	if err != nil {
		return err
	}
	schema := withColumn(w.schema, "_statement_position", arrow.BinaryTypes.Binary)
	if lc.updates == nil {
		lc.updates = w.service.newLoad(w.ctx, w.table)
		if err := lc.updates.stage(w.table, schema, false); err != nil {
			return err
		}
	}
	if err := lc.updates.precheck.Check(w.ctx, rows); err != nil {
		return err
	}
	lc.updatedRows += rows.NumRows()
	placed := array.NewRecordBatch(schema, append(slices.Clone(rows.Columns()), positions.NewArray()), rows.NumRows())
	return lc.updates.explain(lc.updates.writer.Write(lc.updates.writing, tableservice.Input{Rows: placed}))
}

// rebuildLog makes the change under the table's lock, so that statements wait for each other. A row of a log keeps its offset for as
// long as the table keeps its id.
func (c *change) rebuildLog() error {
	w, lc := c.write, &c.log
	changes := &rebuild.RowChanges{
		Removed: lc.removed, RemovedRows: lc.removedRows, AddedRows: w.rows, UpdatedRows: lc.updatedRows, Schema: w.table.Newest().ID,
	}
	if lc.updates != nil {
		if err := lc.updates.endStaging(lc.updatedRows); err != nil {
			return err
		}
		changes.Updated = lc.updates.staged.ID
	}
	if w.rows > 0 {
		if err := w.stageAll(); err != nil {
			return err
		}
		changes.Added = w.load.staged.ID
	}
	w.memory.releaseKept() // a rebuild has memory of its own, and may take long
	w.beginLoad()
	if err := w.load.lock(); err != nil {
		return err
	}
	return w.load.rebuild("the statement", rebuild.Statement{Table: w.table, Changes: changes})
}
