package ingest

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// errBlockedByDelete is for an upsert that the rules of package debezium for versioned deletes could not save.
var errBlockedByDelete = reason.Newf(reason.BlockedByDelete,
	"the table remembers a delete of its key with the same or a higher version; if the source has this row, give it a higher version there")

// orderDeletes tells the bucket what is known of the order of a batch's rows. index has their records, and firstRow is their
// position among those that are sent together.
func (w *write) orderDeletes(batch *tableservice.SourcedBatch, index []int32, firstRow int) {
	batch.Source.Ranges = append(batch.Source.Ranges, kvtablet.ReportBlocked(firstRow))
	if w.times != nil {
		ms := min(w.run.o.Now().UnixMilli(), w.times[index[0]])
		batch.Source.Ranges = append(batch.Source.Ranges, kvtablet.DeleteTime(ms))
	}
	width := flightrpc.OmittedBytes(int(batch.Rows.NumCols()))
	versionAt := batch.Rows.Schema().FieldIndices(w.table.Options.VersionColumn)[0]
	events := w.batch.Events
	for row, at := range index {
		switch {
		case batch.Changes[row] == arrowbatch.Delete:
			if events != nil && events[at].HasVersion {
				bitutil.ClearBit(batch.Omitted[row*width:], versionAt)
			}
		case events == nil:
			batch.Changes[row] = kvtablet.ReportIfTied
		case events[at].FollowsDelete:
			batch.Changes[row] = kvtablet.FollowsDelete
		default: // a database can use a key again, from the first version
			batch.Changes[row] = kvtablet.ReportAlways
		}
	}
}

// rejectBlocked writes the records of some rows to the errors table, and returns the other rows. It pauses no ingestion, because
// such a record fits, and may be a mere duplicate.
func (w *write) rejectBlocked(ctx context.Context, b bucketRows, blocked []int, result *outcome) (bucketRows, error) {
	var failures []convert.Failure
	var others []int32
	for row, index := range b.index {
		if _, isBlocked := slices.BinarySearch(blocked, row); isBlocked {
			failures = append(failures, convert.Failure{Index: index, Err: errBlockedByDelete})
		} else {
			others = append(others, int32(row))
		}
	}
	if err := w.run.worker.reject(ctx, w.records, failures); err != nil {
		return b, err
	}
	result.refused = append(result.refused, failures...)
	return b.take(others)
}
