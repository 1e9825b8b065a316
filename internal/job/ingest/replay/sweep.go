package replay

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sweep replays rows of the old run whose history it has examined together.
type sweep struct {
	job     *Job
	history *history
	// changelog is nil unless the table has a primary key.
	changelog *changelog
}

// orderOf takes nil too.
func orderOf(table *tablecatalog.Table) order {
	switch {
	case table == nil || !table.Keyed():
		return anyOrder
	case table.UpsertsCommute():
		return deletesInOrder
	case len(table.Options.Aggregates) > 0 || table.Options.Merge == protocol.MergeFirst:
		return mergedInOrder
	}
	return lastWins
}

// examine collects the history of the next rows, and forgets any earlier one.
func (s *sweep) examine(ctx context.Context) error {
	j := s.job
	table, err := j.Ingestion.Table()
	if err != nil {
		return err
	}
	h := newHistory(orderOf(table), j.Truncation, j.Ingestion.NextOffset, j.NowMs())
	h.forgottenUntilMs = j.ForgottenUntilMs
	s.history = h
	s.changelog = nil
	if table == nil || !table.Keyed() {
		return nil
	}
	s.changelog = &changelog{job: j, table: table, history: h, read: map[routing.Target]readPosition{}}
	keys := keyReader{converters: j.Ingestion.KeyConverters(table), table: table}
	err = j.nextRows(ctx, func(rows []Row) error { return keys.eachCandidate(ctx, recordsOf(rows), h.addCandidate) })
	if err != nil || len(h.byKey) == 0 {
		return err
	}
	if h.order != anyOrder {
		if err := j.Errors.rejections(ctx, h.sawRejection); err != nil {
			return err
		}
		h.correctTimes()
		if err := s.readTopic(ctx, keys); err != nil {
			return err
		}
	}
	return s.changelog.readAll(ctx)
}

func (s *sweep) readTopic(ctx context.Context, keys keyReader) error {
	j := s.job
	h := s.history
	for _, run := range []uint64{j.State.From, j.State.Run} {
		if err := j.Errors.Positions(ctx, run, h.sawError); err != nil {
			return err
		}
	}
	batches, err := s.changelog.lastBatches(ctx)
	if err != nil {
		return err
	}
	err = j.Ingestion.ReadTopic(ctx, h.oldestMs, batches.firstOffsets(h.firstOffsets()), func(records []convert.Record) error {
		return keys.eachStored(ctx, records, func(record *convert.Record, stored storedKeys) {
			h.sawRecord(record, stored)
			batches.sawRecord(record)
		})
	})
	batches.noteDoubts(h)
	return err
}

// replay stores rows of one partition in the table or in the new run, counts them, and deletes them from the old run.
func (s *sweep) replay(ctx context.Context, rows []Row) error {
	j := s.job
	// What an earlier attempt has put into the new run stays there: the buckets may be past it.
	decided, err := j.Errors.OffsetsFrom(ctx, j.State.Run, positionOf(&rows[0].Record))
	if err != nil {
		return err
	}
	var staying []convert.Failure
	var open []Row
	for i := range rows {
		if decided[rows[i].Record.Offset] {
			continue
		}
		// A record of unknown order is converted all the same: if it still does not fit, that is the more useful reason.
		why, stays := s.history.decide(&rows[i])
		if stays && why.Code != reason.OrderUnknown {
			staying = append(staying, convert.Failure{Index: int32(i), Err: why})
		} else {
			open = append(open, rows[i])
		}
	}
	if err := j.Ingestion.Reject(ctx, recordsOf(rows), staying); err != nil {
		return err
	}
	outcomes := map[Position]outcome{}
	records := recordsOf(open)
	limit := len(open)
	for done := 0; done < len(open); {
		c, err := j.Ingestion.Convert(ctx, records[done:min(done+limit, len(open))])
		if err != nil {
			return err
		}
		if err := s.store(ctx, open[done:done+len(c.Records)], c, outcomes); err != nil {
			return err
		}
		done += len(c.Records)
		limit = 2 * len(c.Records) // records that only convert in small groups are not all decoded for each group
	}
	if err := j.count(ctx, rows, outcomes); err != nil {
		return err
	}
	return j.Errors.delete(ctx, j.State.From, rows)
}

// store writes the converted records of some rows, and adds to outcomes those that leave the errors table.
func (s *sweep) store(ctx context.Context, rows []Row, c Converted, outcomes map[Position]outcome) error {
	// With other columns, more records may give a key.
	if s.changelog != nil && c.Table != nil && c.Table.Newest().ID != s.changelog.table.Newest().ID {
		if err := s.examine(ctx); err != nil {
			return err
		}
	}
	veto := func(index int32) error {
		if why, stays := s.history.decide(&rows[index]); stays {
			return why
		}
		return nil
	}
	s.job.hasWritten = true
	written, err := s.job.Ingestion.Store(ctx, c, veto, s.unread)
	if err != nil {
		return err
	}
	// After a crash before this, the next attempt finds the same changes of other writers.
	if s.changelog != nil {
		if err := s.changelog.readOn(ctx, written); err != nil {
			return err
		}
	}
	isSent := make([]bool, len(rows))
	for _, index := range c.Batch.Index {
		isSent[index] = true
	}
	isRejected := make([]bool, len(rows))
	for _, f := range c.Batch.Failures {
		isRejected[f.Index] = true
	}
	var ignored []convert.Failure
	for i := range rows {
		if isRejected[i] {
			continue
		}
		result := skipped
		var why reason.Reason
		if isSent[i] {
			result, why = s.history.settle(&rows[i])
		}
		if result == kept {
			ignored = append(ignored, convert.Failure{Index: int32(i), Err: why})
		} else {
			outcomes[positionOf(&rows[i].Record)] = result
		}
	}
	return s.job.Ingestion.Reject(ctx, c.Records, ignored)
}

// unread returns the offset from which a bucket must check the keys of replayed rows itself, or nil if their order makes no
// difference. Several goroutines may call it, while none reads the changelog.
func (s *sweep) unread(to routing.Target) *int64 {
	if s.history.order == anyOrder {
		return nil
	}
	return new(s.changelog.read[to].next)
}
