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

// Releases before 0.12.0 changed an ingestion's settings without a trace, so a record of their time may have had any key. The changelog
// tells only which batch has changed a key last. So a candidate stays if that batch has any newer record.

// lastBatches has the latest batches of that time in which the ingestion has changed the keys of a sweep's candidates.
type lastBatches struct {
	// ranges keeps upserts and deletes apart, since a later upsert does not make up for a delete if upserts commute.
	ranges map[change][]protocol.SourceRange
	// untilMs has for the last record of each range a time that no record of the range is newer than.
	untilMs map[Position]int64
	// newestMs has the greatest timestamp that was shown of each partition.
	newestMs map[int32]int64
}

// lastBatches reads the changelog, and before it those of the tables that this one was copied from. One that is gone or trimmed is
// a gap, which [changelog.readAll] notes.
func (c *changelog) lastBatches(ctx context.Context) (*lastBatches, error) {
	found := &lastBatches{ranges: map[change][]protocol.SourceRange{}, untilMs: map[Position]int64{}, newestMs: map[int32]int64{}}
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

func (c *changelog) findLastBatches(ctx context.Context, table *tablecatalog.Table, found *lastBatches) error {
	isComparable := haveSameKey(table, c.table)
	firstOffsets := c.history.firstOffsets()
	followsCandidate := func(r protocol.SourceRange) bool {
		first, known := firstOffsets[r.Partition]
		return known && r.Last > first
	}
	return c.eachBucket(ctx, table, func(ctx context.Context, _ routing.Target, bucket protocol.Bucket) error {
		// A producer's clock may have run ahead, so a batch from before a candidate's timestamp can have later records.
		return c.scan(ctx, table, bucket, flightrpc.Selection{Timestamp: new(c.job.SinceMs)}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			isOwn := b.Info.Source != c.job.State.Run && slices.Contains(c.job.OwnSources, b.Info.Source)
			switch {
			case rows.NumRows() == 0 || !isOwn:
				return true, nil
			case b.Info.CommitTimestamp >= c.job.UnrecordedUntilMs:
				return false, nil
			case b.Info.CommitTimestamp < c.sinceMs() && !slices.ContainsFunc(b.Info.SourceRanges, followsCandidate):
				return true, nil
			case !isComparable:
				c.sawGap(b.Info.CommitTimestamp)
				return true, nil
			}
			keys := rowcodec.NewKeys(rows, table.Options.PrimaryKey)
			var key []byte
			for row := range int(rows.NumRows()) {
				key = keys.Append(key[:0], row)
				if kind := changeAt(b, row); kind != arrowbatch.UpdateBefore && c.history.byKey[string(key)] != nil {
					found.sawChange(change{key: string(key), deletes: kind == arrowbatch.Delete}, b)
				}
			}
			return true, nil
		})
	})
}

// haveSameKey reports whether the primary keys of two tables have the same columns and types.
func haveSameKey(a, b *tablecatalog.Table) bool {
	typeIn := func(t *tablecatalog.Table, name string) arrow.DataType {
		fields, _ := t.Newest().Schema.FieldsByName(name)
		return fields[0].Type
	}
	return slices.EqualFunc(a.Options.PrimaryKey, b.Options.PrimaryKey, func(inA, inB string) bool {
		return inA == inB && arrow.TypeEqual(typeIn(a, inA), typeIn(b, inB))
	})
}

func (all *lastBatches) sawChange(c change, b tableservice.Batch) {
	if slices.Equal(all.ranges[c], b.Info.SourceRanges) {
		return
	}
	all.ranges[c] = slices.Clone(b.Info.SourceRanges)
	for _, r := range b.Info.SourceRanges {
		all.untilMs[lastOf(r)] = b.Info.CommitTimestamp // unless the topic still has the record
	}
}

func lastOf(r protocol.SourceRange) Position { return Position{Partition: r.Partition, Offset: r.Last} }

// firstOffsets lowers the offsets from which partitions are read, so that the last record of each range is shown.
func (all *lastBatches) firstOffsets(first map[int32]int64) map[int32]int64 {
	for _, ranges := range all.ranges {
		for _, r := range ranges {
			if offset, known := first[r.Partition]; !known || r.Last < offset {
				first[r.Partition] = r.Last
			}
		}
	}
	return first
}

// sawRecord takes the records of each partition in their order. Those before the first are older than every candidate.
func (all *lastBatches) sawRecord(record *convert.Record) {
	if len(all.ranges) == 0 {
		return
	}
	newestMs := max(all.newestMs[record.Partition], record.Timestamp)
	all.newestMs[record.Partition] = newestMs
	if _, endsRange := all.untilMs[positionOf(record)]; endsRange {
		all.untilMs[positionOf(record)] = newestMs
	}
}

// noteDoubts follows the topic.
func (all *lastBatches) noteDoubts(h *history) {
	for c, ranges := range all.ranges {
		for _, r := range ranges {
			h.noteDoubt(c, recordChange{Position: lastOf(r), timeMs: all.untilMs[lastOf(r)]})
		}
	}
}
