package replay

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Releases before 0.12.0 changed an ingestion's settings without a trace, so a record of their time may have had another key than any
// known settings give it. The changelog shows that: a batch then changes a key more often than its records seem to.

// lastBatch is the latest batch of that time in which the ingestion has changed a key.
type lastBatch struct {
	ranges   []protocol.SourceRange
	storedMs int64
	// unexplained counts its changes of the key, less its records that give the key.
	unexplained int
	// deletes means that one of the changes is a delete.
	deletes bool
}

// lastBatches is by the keys of candidates.
type lastBatches map[string]*lastBatch

// lastBatches reads the changelog, and before it those of the tables that this one was copied from. One that is gone or trimmed is
// a gap, which [changelog.readAll] notes.
func (c *changelog) lastBatches(ctx context.Context) (lastBatches, error) {
	found := lastBatches{}
	if c.job.UnrecordedUntilMs <= c.sinceMs() {
		return found, nil
	}
	for _, p := range c.copiedTables() {
		table, err := c.job.Errors.Catalog.ByID(meta.TableID(p.ID))
		if err == nil {
			err = c.findLastBatches(ctx, table, found)
		}
		if err != nil && tableservice.KindOf(err) != tableservice.NotFound {
			return nil, err
		}
	}
	return found, c.findLastBatches(ctx, c.table, found)
}

func (c *changelog) findLastBatches(ctx context.Context, table *tablecatalog.Table, found lastBatches) error {
	return c.eachBucket(ctx, table, func(ctx context.Context, _ routing.Target, bucket protocol.Bucket) error {
		return c.scan(ctx, table, bucket, flightrpc.Selection{Timestamp: new(c.sinceMs())}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			isOwn := b.Info.Source != c.job.State.Run && slices.Contains(c.job.OwnSources, b.Info.Source)
			if rows.NumRows() == 0 || !isOwn {
				return true, nil
			}
			if b.Info.CommitTimestamp >= c.job.UnrecordedUntilMs {
				return false, nil
			}
			keys := rowcodec.NewKeys(rows, table.Options.PrimaryKey)
			var key []byte
			for row := range int(rows.NumRows()) {
				key = keys.Append(key[:0], row)
				if kind := changeAt(b, row); kind != arrowbatch.UpdateBefore && c.history.byKey[string(key)] != nil {
					found.sawChange(string(key), b, kind == arrowbatch.Delete)
				}
			}
			return true, nil
		})
	})
}

func (all lastBatches) sawChange(key string, b tableservice.Batch, deletes bool) {
	last := all[key]
	if last == nil || !slices.Equal(last.ranges, b.Info.SourceRanges) {
		last = &lastBatch{ranges: slices.Clone(b.Info.SourceRanges), storedMs: b.Info.CommitTimestamp}
		all[key] = last
	}
	last.unexplained++
	last.deletes = last.deletes || deletes
}

// firstOffsets lowers the offsets from which partitions are read, so that all records of the batches are shown.
func (all lastBatches) firstOffsets(first map[int32]int64) map[int32]int64 {
	for _, last := range all {
		for _, r := range last.ranges {
			if offset, known := first[r.Partition]; !known || r.First < offset {
				first[r.Partition] = r.First
			}
		}
	}
	return first
}

// sawRecord takes a record of the topic that is no error.
func (all lastBatches) sawRecord(record *convert.Record, keys storedKeys) {
	hasRecord := func(r protocol.SourceRange) bool {
		return r.Partition == record.Partition && r.First <= record.Offset && record.Offset <= r.Last
	}
	for _, changes := range [][]change{keys.certain, keys.doubtful} {
		for _, c := range changes {
			if last := all[c.key]; last != nil && slices.ContainsFunc(last.ranges, hasRecord) {
				last.unexplained--
			}
		}
	}
}

// noteDoubts follows the topic. Any record of its batch may have made a change that none explains.
func (all lastBatches) noteDoubts(h *history) {
	for key, last := range all {
		if last.unexplained <= 0 {
			continue
		}
		for _, r := range last.ranges {
			at := Position{Partition: r.Partition, Offset: r.Last}
			h.noteDoubt(change{key: key, deletes: last.deletes}, recordChange{Position: at, timeMs: last.storedMs})
		}
	}
}
