// Package replay keeps the records that an ingestion could not store in an errors table, and stores them once they fit.
//
// A replay is an ingestion whose topic is one run of the errors table, and it is exactly once by the same rules. It has a source of
// its own. For each batch of the old run it writes the records that stay to a new run, then the others to their buckets, then its
// counts, and then it deletes the batch. Every step can be repeated. The ingestion reads no records meanwhile, and afterwards goes
// on under the new run.
//
// A replayed record must not overwrite a newer row of its key, or bring back a deleted one, and a row does not say which record
// it came from. So a replay works in sweeps. For each, it notes the keys of the next rows of the old run, and reads the topic for
// later records with those keys and the table's changelog for what others have written. From that history, the function decide
// says whether a record may be stored. The buckets themselves check what is written after the changelog was read.
//
// A write counts as newer than a record if it follows the record's timestamp, or the record's rejection as the errors table's changelog
// has it. Unless that rejection is known and follows the timestamp, the producer's clock may have run ahead, so a write of the hour
// before keeps the record out too.
//
// A later record may have been stored under other settings, which read another key from it. So the topic is decoded with each of
// the settings that the ingestion has had. If none gives a record's key, or an earlier release stored it, the changelog tells which
// keys its batch has changed.
package replay

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// maxSweepRows bounds the rows of the errors table whose keys a replay holds in memory. It reads the topic once for each such sweep.
const maxSweepRows = 50_000

// Ingestion is what a replay needs of the ingestion that it belongs to. Any error ends the attempt.
type Ingestion interface {
	// Table returns nil while there is none.
	Table() (*tablecatalog.Table, error)
	// NextOffset returns the saved progress of a partition.
	NextOffset(partition int32) int64
	// Restore replaces the redacted copies among the first records, at least one, by their originals if the topic still has them.
	// It returns the number of those records.
	Restore(ctx context.Context, records []convert.Record) (int, error)
	// IsRedacted reports whether a record is a copy without its excluded fields.
	IsRedacted(record *convert.Record) bool
	// ReadTopic visits each partition from a time on, or from its offset in first if that is earlier, up to its end.
	ReadTopic(ctx context.Context, sinceMs int64, first map[int32]int64, visit func([]convert.Record) error) error
	// KeyConverters returns converters that can assemble records to the table's primary key alone: first one with the present
	// settings, and then one with each of the others under which the ingestion has stored records.
	KeyConverters(table *tablecatalog.Table) []*convert.Converter
	// Convert returns the rows of the first records, at least one, and changes the table for them.
	Convert(ctx context.Context, records []convert.Record) (Converted, error)
	// Reject writes failures to the new run.
	Reject(ctx context.Context, records []convert.Record, failures []convert.Failure) error
	// Store writes a batch's failures and the records that veto has an error for to the new run, and then the other rows to their
	// buckets, each of which ignores the keys that have changed from the offset that unread returns. It leaves the rows that it
	// sent in the batch, adds the records that buckets refused to its failures, and returns those buckets that it wrote to.
	Store(ctx context.Context, c Converted, veto func(index int32) error, unread func(routing.Target) *int64) ([]routing.Target, error)
}

// Converted is records and their rows.
type Converted struct {
	Records []convert.Record
	Batch   *convert.Batch
	// Table may be nil if the batch has no rows.
	Table *tablecatalog.Table
}

// FormerRun is a run of the errors table that a start at a place has ended.
type FormerRun struct {
	Run uint64 `json:"run"`
	// Below has for each partition the least offset at which a later run began. An error from there on may have been read again and
	// stored, so no replay takes it.
	Below []int64 `json:"below"`
}

// Job is one attempt at a replay.
type Job struct {
	Ingestion Ingestion
	Errors    ErrorsTable
	State     State
	// FormerRuns have errors that the replay takes over before it begins.
	FormerRuns []FormerRun
	// OwnSources are those under which the ingestion has written to the table. The topic tells their changes.
	OwnSources []uint64
	// SinceMs is when the ingestion began to fill the table. It overwrites older rows in any case.
	SinceMs int64
	// ForgottenUntilMs is 0, or a time until which the ingestion had settings that [Ingestion.KeyConverters] lacks.
	ForgottenUntilMs int64
	// UnrecordedUntilMs is 0, or a time before which the settings may have changed without a record of that.
	UnrecordedUntilMs int64
	// Truncation is the place of the latest one, or nil.
	Truncation *Position
	NowMs      func() int64

	// sweepRows replaces maxSweepRows in tests.
	sweepRows int64
	// hasWritten means that this attempt has sent rows to the table.
	hasWritten bool
}

// Step does the next part of the replay, and returns the state to be stored: first with the size of the old run, and then as done.
// After the first, FormerRuns have nothing more to take over.
func (j *Job) Step(ctx context.Context) (State, error) {
	if j.State.Rows == nil {
		return j.prepare(ctx)
	}
	if err := j.deleteCounted(ctx); err != nil {
		return State{}, err
	}
	for {
		rows, err := j.sweep(ctx)
		if err != nil {
			return State{}, err
		}
		if rows == 0 {
			return j.finish(ctx)
		}
	}
}

func (j *Job) prepare(ctx context.Context) (State, error) {
	for _, former := range j.FormerRuns {
		if err := j.adopt(ctx, former); err != nil {
			return State{}, err
		}
	}
	state := j.State
	state.Rows = new(int64)
	err := j.Errors.Positions(ctx, state.From, func(Position, reason.Code) { *state.Rows++ })
	return state, err
}

// adopt moves the errors of a former run that were never read again into the old run.
func (j *Job) adopt(ctx context.Context, former FormerRun) error {
	return j.Errors.rows(ctx, former.Run, flightrpc.Selection{}, func(rows []Row) error {
		rows = slices.DeleteFunc(rows, func(row Row) bool { return !positionOf(&row.Record).IsBelow(former.Below) })
		if err := j.Errors.Write(ctx, j.State.From, rows); err != nil {
			return err
		}
		return j.Errors.delete(ctx, former.Run, rows)
	})
}

func (j *Job) finish(ctx context.Context) (State, error) {
	var kept, superseded int64
	err := j.Errors.Positions(ctx, j.State.Run, func(_ Position, code reason.Code) {
		kept++
		if code.IsSuperseded() {
			superseded++
		}
	})
	if err != nil {
		return State{}, err
	}
	t, _, err := j.loadTally()
	return j.State.finished(t, kept, superseded), err
}

// nextRows visits the first rows that the old run still has. All records to replay come from here.
func (j *Job) nextRows(ctx context.Context, visit func([]Row) error) error {
	return j.Errors.rows(ctx, j.State.From, flightrpc.Selection{Limit: new(cmp.Or(j.sweepRows, maxSweepRows))}, func(rows []Row) error {
		records := recordsOf(rows)
		for len(rows) > 0 {
			count, err := j.Ingestion.Restore(ctx, records)
			if err != nil {
				return err
			}
			restored := make([]Row, count)
			for i := range restored {
				restored[i] = Row{Record: records[i], Reason: rows[i].Reason, isRedacted: j.Ingestion.IsRedacted(&records[i])}
			}
			if err := visit(restored); err != nil {
				return err
			}
			clear(records[:count]) // the originals can be much larger than the batch
			records = records[count:]
			rows = rows[count:]
		}
		return nil
	})
}

// sweep replays the first rows of the old run, and returns their number.
func (j *Job) sweep(ctx context.Context) (count int, err error) {
	s := &sweep{job: j}
	if err := s.examine(ctx); err != nil {
		return 0, err
	}
	err = j.nextRows(ctx, func(rows []Row) error {
		count += len(rows)
		// One partition at a time, so that the next is compared with what was stored of those before it.
		for len(rows) > 0 {
			end := slices.IndexFunc(rows, func(row Row) bool { return row.Record.Partition != rows[0].Record.Partition })
			if end < 0 {
				end = len(rows)
			}
			if err := s.replay(ctx, rows[:end]); err != nil {
				return err
			}
			rows = rows[end:]
		}
		return nil
	})
	return count, err
}
