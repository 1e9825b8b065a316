package ingest

import (
	"context"
	"math/rand/v2"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// truncation is the latest Debezium truncation of a definition's table.
//
// Its event is in one partition, so newer changes of the others may be stored already, and older ones may still come. Therefore
// it starts the ingestion again under a new source: that deletes all rows, reads each partition from its first newer change, and
// passes over older ones. One change of the definition decides all this, and everything after it can be repeated.
type truncation struct {
	debezium.Truncation
	// Run is the source before the first truncation, so that a record which is read again keeps its row in the errors table.
	Run uint64 `json:"run"`
	// Filter picks the rows to delete, and is empty for all. TimeMs is the time that soft deletes store.
	Filter string `json:"filter,omitempty"`
	TimeMs int64  `json:"time_ms,omitempty"`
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
	switch {
	case d.Replay != nil:
		return d.Replay.Run
	case d.Truncation != nil:
		return d.Truncation.Run
	}
	return d.Source
}

// sourceKeys returns the metadata keys of the sources that may exist.
func (d *definition) sourceKeys() []string {
	keys := []string{d.progressKey(), timesKey(d.Source)}
	if pending := d.pendingRestart(); pending != nil {
		keys = append(keys, tablecatalog.SourceKey(pending.Replaces), timesKey(pending.Replaces))
	}
	if d.Replay != nil {
		keys = append(keys, tablecatalog.SourceKey(d.Replay.Run))
	}
	return keys
}

// covers reports whether an event is this truncation, a copy of it, or an earlier one. t may be nil.
func (t *truncation) covers(record *convert.Record, order convert.Order) bool {
	return t != nil && t.Covers(record, order)
}

// findTruncation plans a step towards the first truncation among decoded records that has not been applied. That is stored alone,
// because the records before it must be in the progress that the new source begins with.
func (r *run) findTruncation(records []convert.Record, changes *convert.Changes) (_ plan, found bool) {
	for _, event := range changes.Truncates {
		switch {
		case r.def.Truncation.covers(&records[event.Index], event.Order):
		case len(records) > 1:
			return isolating(event.Index), true
		default:
			return plan{truncation: &event}, true
		}
	}
	return plan{}, false
}

// planTruncation plans the change of the definition that applies an event, or the event's failure.
func (f *follower) planTruncation(ctx context.Context, record *convert.Record, event convert.Truncate) (plan, error) {
	topic, err := f.run.input.topic()
	if err != nil {
		return plan{}, err
	}
	t := &truncation{Truncation: debezium.Truncation{Partition: record.Partition, Offset: record.Offset}, Run: f.def.runID()}
	if topic.Partitions() > 1 {
		t.Order = event.Order
		table, err := f.run.table()
		if err := t.CheckOrdered(err == nil && table.Options.VersionedDeletes); err != nil {
			return failing(err), nil
		}
	}
	t.Filter, err = f.worker.definitions.truncatedRows(f.def)
	if err != nil {
		return failing(err), nil
	}
	t.TimeMs, err = f.run.converter.DeletionTime(ctx, record, f.o.Now().UnixMilli())
	if err != nil {
		return plan{}, err
	}
	start, err := f.progressAfter(ctx, t)
	if err != nil {
		return plan{}, err
	}
	t.Pending = &restart{Replaces: f.def.Source, Progress: start}
	f.log.Info("a Debezium event truncates the table", "table", f.def.Table, "partition", t.Partition, "offset", t.Offset)
	return plan{change: func(d *definition) {
		d.FormerSources = lastOf(d.ownSources(), maxFormerSources)
		d.Source = rand.Uint64()
		d.Truncation = t
	}}, nil
}

// progressAfter returns where the source of a truncation begins. It reads the event again, so there is lag until the rows are deleted.
func (f *follower) progressAfter(ctx context.Context, t *truncation) (progress, error) {
	p, _ := f.worker.tracker.snapshot()
	converter := f.run.newConverter(t)
	for partition := range int32(len(p.Positions)) {
		if partition == t.Partition {
			continue
		}
		next, err := f.firstNewer(ctx, converter, partition, p.start(partition), p.position(partition).Next)
		if err != nil {
			return p, err
		}
		if next < p.position(partition).Next {
			*p.at(partition) = position{Next: next}
		}
	}
	p.markStarts(f.o.Now())
	return p, nil
}

// firstNewer returns the offset of the first change in a range that a converter does not skip, or the end of the range. It reads
// from the beginning, because a connector that restarts sends older changes again after newer ones.
func (f *follower) firstNewer(ctx context.Context, converter *convert.Converter, partition int32, from, to int64) (int64, error) {
	state, err := f.run.input.state(ctx, partition)
	if err != nil {
		return 0, err
	}
	from = max(from, state.LogStart)
	if from >= to {
		return to, nil
	}
	first := to
	err = f.run.input.records(ctx, partition, from, to, func(records []convert.Record) (bool, error) {
		index, err := debezium.FirstChange(ctx, converter, records)
		if err != nil || index == len(records) {
			return true, err
		}
		first = records[index].Offset
		return false, nil
	})
	return first, err
}
