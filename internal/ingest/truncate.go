package ingest

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// truncation is the latest Debezium truncation of a definition's table.
//
// Its event is in one partition, so newer changes of the others may be stored already, and older ones may still come. Therefore
// it starts the ingestion again under a new source: that deletes all rows, reads each partition from its first newer change, and
// passes over older ones. One change of the definition decides all this, and everything after it can be repeated.
type truncation struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	// Order is zero if the topic had one partition, whose offsets are the order.
	Order convert.Order `json:"order"`
	// Run is the source before the first truncation, so that a record which is read again keeps its row in the errors table.
	Run uint64 `json:"run"`
	// Pending is set until the rows are deleted.
	Pending *restart `json:"pending,omitempty"`
}

// restart is what a new source begins with.
type restart struct {
	Replaces uint64   `json:"replaces"`
	Progress progress `json:"progress"`
}

// pendingRestart returns nil unless a truncation has rows to delete.
func (d *definition) pendingRestart() *restart {
	if d.Truncation == nil {
		return nil
	}
	return d.Truncation.Pending
}

// runID names the definition in the errors table.
func (d *definition) runID() uint64 {
	if d.Truncation == nil {
		return d.Source
	}
	return d.Truncation.Run
}

// sourceKeys returns the metadata keys of the sources that may exist.
func (d *definition) sourceKeys() []string {
	if pending := d.pendingRestart(); pending != nil {
		return []string{tablecatalog.SourceKey(pending.Replaces), d.progressKey()}
	}
	return []string{d.progressKey()}
}

// covers reports whether an event is this truncation, a copy of it, or an earlier one. t may be nil.
func (t *truncation) covers(record *convert.Record, order convert.Order) bool {
	switch {
	case t == nil:
		return false
	case t.Partition == record.Partition && t.Offset >= record.Offset:
		return true
	}
	return order != convert.Order{} && (order == t.Order || order.Before(t.Order))
}

// truncate begins the first new truncation among decoded records, which is stored alone. It returns nil and no error if there is
// none, and otherwise a batch only if the event does not fit.
func (r *run) truncate(ctx context.Context, records []convert.Record, changes *convert.Changes) (*convert.Batch, error) {
	for _, event := range changes.Truncates {
		record := &records[event.Index]
		if r.Truncation.covers(record, event.Order) {
			continue
		}
		if len(records) > 1 {
			return nil, splitAt(event.Index)
		}
		topic, err := r.topic()
		if err != nil {
			return nil, err
		}
		t := &truncation{Partition: record.Partition, Offset: record.Offset, Run: r.runID()}
		if topic.Partitions() > 1 {
			t.Order = event.Order
			if err := r.checkOrdered(t); err != nil {
				return &convert.Batch{Failures: []convert.Failure{{Err: err}}}, nil
			}
		}
		return nil, r.restartAfter(ctx, t)
	}
	return nil, nil
}

// checkOrdered returns why a truncation cannot be applied among the changes of other partitions.
func (r *run) checkOrdered(t *truncation) error {
	if t.Order == (convert.Order{}) {
		return errors.New(`a truncation was not applied: its "source" has no time or log position to order it among the changes in other partitions`)
	}
	if table, err := r.table(); err == nil && table.Options.VersionedDeletes {
		return errors.New("a truncation was not applied: with versioned deletes, it would also remove newer rows of other partitions")
	}
	return nil
}

// restartAfter stores a truncation in the definition. The next worker reads its event again, so there is lag until it is done.
func (r *run) restartAfter(ctx context.Context, t *truncation) error {
	p, _ := r.snapshot()
	p.Failure, p.Failed = "", 0
	converter := r.newConverter(t)
	for partition := range int32(len(p.Positions)) {
		if partition == t.Partition {
			continue
		}
		next, err := r.firstNewer(ctx, converter, partition, p.start(partition), p.position(partition).Next)
		if err != nil {
			return err
		}
		if next < p.position(partition).Next {
			*p.at(partition) = position{Next: next}
		}
	}
	p.markStarts()
	t.Pending = &restart{Replaces: r.Source, Progress: p}
	r.log.Info("a Debezium event truncates the table", "table", r.Table, "partition", t.Partition, "offset", t.Offset)
	return r.redefine(ctx, func(d *definition) { d.Source, d.Truncation = rand.Uint64(), t })
}

// firstNewer returns the offset of the first change in a range that a converter does not skip, or the end of the range. It reads
// from the beginning, because a connector that restarts sends older changes again after newer ones.
func (r *run) firstNewer(ctx context.Context, converter *convert.Converter, partition int32, from, to int64) (int64, error) {
	bucket := protocol.Bucket{Topic: r.Topic, Bucket: partition}
	state, err := r.o.Tables.BucketState(ctx, bucket)
	if err != nil {
		return 0, err
	}
	from = max(from, state.LogStart)
	if from >= to {
		return to, nil
	}
	first := to
	ticket := protocol.Scan{Op: protocol.OpScan, Bucket: bucket, Selection: protocol.Selection{Offset: &from, To: &to}, MaxBytes: -1}
	err = r.scanTopic(ctx, ticket, func(rows arrow.RecordBatch, _ tableservice.Batch) error {
		records := appendRecords(nil, rows)
		index, err := firstChange(ctx, converter, records)
		if err != nil || index == len(records) {
			return err
		}
		first = records[index].Offset
		return errEnough
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return first, err
}

// firstChange returns the index of the first record that writes or deletes a row, or the number of records.
func firstChange(ctx context.Context, converter *convert.Converter, records []convert.Record) (int, error) {
	for i := range records {
		changes, err := converter.Decode(ctx, records[i:i+1], nil)
		if err != nil || len(changes.Rows)+len(changes.Deletes) > 0 {
			return i, err
		}
	}
	return len(records), nil
}
