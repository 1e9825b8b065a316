package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sweepRows bounds the rows of the errors table whose keys a replay holds in memory. It reads the topic once for each such sweep.
const sweepRows = 50_000

// replayState is the latest replay of a definition.
//
// A replay is an ingestion whose topic is one run of the errors table, and it is exactly once by the same rules. It has a source of
// its own, writes the records that still do not fit to the errors table first, under a new run, and then the others to their buckets.
// Deleting the rows of the old run is its progress. The ingestion reads no records meanwhile, and then goes on under the new run.
type replayState struct {
	// From is the old run. Run is the new one, and the id of the source.
	From uint64 `json:"from"`
	Run  uint64 `json:"run"`
	// Rows is the size of the old run, which is counted before the first row is deleted.
	Rows *int64 `json:"rows,omitempty"`
	Done bool   `json:"done,omitempty"`
	// Moved and Kept are those of protocol.IngestionReplay.
	Moved int64 `json:"moved,omitempty"`
	Kept  int64 `json:"kept,omitempty"`
}

func (d *definition) isReplaying() bool { return d.Replay != nil && !d.Replay.Done }

func (s *replayState) describe() *protocol.IngestionReplay {
	return &protocol.IngestionReplay{Running: !s.Done, Moved: s.Moved, Kept: s.Kept}
}

// Replay begins to move the records that now fit from the errors table into the table, unless that is under way.
func (s *Service) Replay(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	return s.changeAndDescribe(ctx, body.Name, "replay ingestion", func(d *definition) error {
		if d.Topics != "" || d.isReplaying() {
			return nil
		}
		if err := s.requireWidening("a replay"); err != nil {
			return err
		}
		if t, err := s.o.Catalog.Table(d.errorsTable()); err == nil && t.Buckets > 1 {
			return invalid("table %q has several buckets, so its records cannot be read in their order", t.Name)
		}
		// Only records below the saved progress are replayed, and a crash must not make those fewer than the caller has seen.
		if w, found := s.workers.Get(d.Name); found {
			w.save(ctx)
		}
		previous := d.Replay
		d.FormerSources = lastOf(d.ownSources(), maxFormerSources)
		d.Replay = &replayState{From: d.runID(), Run: rand.Uint64()}
		if previous != nil {
			d.Replay.Moved = previous.Moved
		}
		err := s.storeWithKey(ctx, d, tablecatalog.SourceKey(d.Replay.Run), encode(progress{Version: formatVersion}))
		if err != nil || previous == nil {
			return err
		}
		return s.removeFromMetadata(ctx, []string{tablecatalog.SourceKey(previous.Run)})
	})
}

// replay empties the old run, and then marks the replay as done.
func (r *run) replay(ctx context.Context) error {
	if err := r.checkRights(ctx); err != nil {
		return err
	}
	state := *r.def.Replay
	reserved := int64(2 * readReservation) // a batch of the errors table, and one of the topic
	if err := r.budget.acquire(ctx, reserved); err != nil {
		return err
	}
	defer r.budget.release(&reserved)
	if state.Rows == nil {
		for _, former := range r.def.FormerRuns {
			if err := r.adoptErrors(ctx, former); err != nil {
				return err
			}
		}
		rows, err := r.countErrors(ctx, state.From)
		if err != nil {
			return err
		}
		state.Rows = &rows
		return r.redefine(ctx, func(d *definition) {
			d.Replay = &state
			d.FormerRuns = nil
		})
	}
	for {
		rows, err := r.sweep(ctx)
		if err != nil || r.redefined {
			return err
		}
		if rows == 0 {
			break
		}
	}
	kept, err := r.countErrors(ctx, state.Run)
	if err != nil {
		return err
	}
	state.Done = true
	state.Kept = kept
	state.Moved += max(*state.Rows-kept, 0)
	return r.redefine(ctx, func(d *definition) { d.Replay = &state })
}

func (r *run) countErrors(ctx context.Context, run uint64) (count int64, err error) {
	err = r.worker.scanErrors(ctx, run, protocol.Selection{Columns: []string{"offset"}}, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		count += rows.NumRows()
		return true, nil
	})
	return count, err
}

// scanSweep reads the first rows that the old run still has.
func (r *run) scanSweep(ctx context.Context, visit func(arrow.RecordBatch) (more bool, err error)) error {
	selection := protocol.Selection{Limit: new(int64(sweepRows))}
	return r.worker.scanErrors(ctx, r.def.Replay.From, selection, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		if rows.NumRows() == 0 {
			return true, nil
		}
		return visit(rows)
	})
}

// sweep replays the first rows of the old run, and returns their number.
func (r *run) sweep(ctx context.Context) (count int64, err error) {
	newer := &newerRows{run: r}
	if err := newer.find(ctx); err != nil {
		return 0, err
	}
	err = r.scanSweep(ctx, func(rows arrow.RecordBatch) (bool, error) {
		count += rows.NumRows()
		err := r.replayRows(ctx, rows, newer)
		return !r.redefined, err
	})
	return count, err
}

// replayRows stores rows of the old run in the table or in the new run, and then deletes them.
func (r *run) replayRows(ctx context.Context, rows arrow.RecordBatch, newer *newerRows) error {
	if err := r.checkRights(ctx); err != nil {
		return err
	}
	all := appendRecords(nil, rows)
	reasons := rows.Column(rows.Schema().FieldIndices("reason")[0]).(*array.String)
	// What an earlier attempt has put into the new run stays there: the buckets may be past it.
	rejected := map[int32]map[int64]bool{}
	var records []convert.Record
	var unchanged []convert.Failure
	for i, record := range all {
		if rejected[record.Partition] == nil {
			offsets, err := r.worker.rejectedFrom(ctx, record.Partition, record.Offset)
			if err != nil {
				return err
			}
			rejected[record.Partition] = offsets
		}
		last := reason.Stored("", reasons.Value(i))
		isFinal := last.Code.IsFinal() || !hasContent(&record)
		switch {
		case isFinal || rejected[record.Partition][record.Offset]:
			unchanged = append(unchanged, convert.Failure{Index: int32(i), Err: last})
		case record.Offset >= r.worker.tracker.position(record.Partition).Next:
			unchanged = append(unchanged, convert.Failure{Index: int32(i), Err: reason.ForStillReading(last)})
		default:
			records = append(records, record)
		}
	}
	if err := r.worker.reject(ctx, all, unchanged); err != nil {
		return err
	}
	if err := r.replayRecords(ctx, records, newer); err != nil || r.redefined {
		return err
	}
	return r.deleteErrors(ctx, rows)
}

func (r *run) replayRecords(ctx context.Context, records []convert.Record, newer *newerRows) error {
	if len(records) == 0 || r.redefined {
		return nil
	}
	p, err := r.plan(ctx, group{records: records})
	switch {
	case err != nil:
		return err
	case p.change != nil:
		return r.redefine(ctx, p.change)
	case p.splitAt > 0:
		if err := r.replayRecords(ctx, records[:p.splitAt], newer); err != nil {
			return err
		}
		return r.replayRecords(ctx, records[p.splitAt:], newer)
	}
	if err := newer.follow(ctx, p.table); err != nil {
		return err
	}
	if err := r.keepVetoed(ctx, records, p.batch, newer.veto); err != nil {
		return err
	}
	outcomes, err := r.write(ctx, p.table, records, p.batch, newer.unreadFrom)
	if err != nil {
		return err
	}
	written := map[routing.Target]bool{}
	for _, result := range outcomes {
		if result.err != nil {
			return atBucket(p.table, result.sent.to, result.err)
		}
		written[result.sent.to] = true
	}
	// The buckets have ignored the rows whose keys others changed meanwhile. After a crash, the next attempt finds those changes too.
	if err := newer.readOn(ctx, written); err != nil {
		return err
	}
	p.batch.Failures = nil
	return r.keepVetoed(ctx, records, p.batch, newer.vetoOfWritten)
}

// keepVetoed takes the vetoed rows out of a batch, and writes their records and its other failures to the new run.
func (r *run) keepVetoed(ctx context.Context, records []convert.Record, b *convert.Batch, veto func(*convert.Record) error) error {
	if err := withhold(b, func(index int32) error { return veto(&records[index]) }); err != nil {
		return err
	}
	return r.worker.reject(ctx, records, b.Failures)
}

func (r *run) deleteErrors(ctx context.Context, rows arrow.RecordBatch) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	command := protocol.Put{Op: protocol.OpAppendTable, Path: []string{r.def.errorsTable()}, Delete: true}
	if err := r.worker.put(ctx, command, selectColumns(rows, errorsKey)); err != nil {
		return fmt.Errorf("deleting from table %q: %w", r.def.errorsTable(), err)
	}
	return nil
}
