package sqlserver

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Values passes on the parameters of a prepared statement, with a row for each execution. take does not keep them.
type Values func(take func(arrow.RecordBatch) error) error

// PartialBatchError says that the first executions of a batch have made their changes, and that the next has failed.
type PartialBatchError struct {
	Done  int
	Cause error
}

func (e *PartialBatchError) Error() string { return e.Cause.Error() }

// ExecutePrepared is [Server.Execute] for each row of values, or once if that is nil. An INSERT stores the rows of all executions or
// none. Another statement may fail with a [*PartialBatchError].
func (s *Server) ExecutePrepared(ctx context.Context, prepared []byte, values Values) (rows int64, _ error) {
	h, err := parseHandle(prepared)
	switch {
	case err != nil:
		return 0, err
	case values == nil:
		return s.Execute(ctx, sqlpool.Statement{Query: h.Query, Parameters: h.Parameters})
	case sqlwrite.IsInsert(h.Query) && s.writes != nil:
		return s.insertTogether(ctx, h, values)
	}
	done := 0
	err = values(func(sets arrow.RecordBatch) error {
		return s.executeEach(ctx, h, sets, nil, func(count int64) {
			rows += count
			done++
		})
	})
	if err != nil && done > 0 {
		return 0, &PartialBatchError{Done: done, Cause: err}
	}
	return rows, err
}

func (s *Server) executeEach(ctx context.Context, h handle, sets arrow.RecordBatch, batch *Batch, done func(rows int64)) error {
	for row := range sets.NumRows() {
		bound := Binder{handle: h}
		if err := bound.keep(sets.NewSlice(row, row+1)); err != nil {
			return err
		}
		result, err := s.execute(ctx, sqlpool.Statement{Query: h.Query, Parameters: bound.handle.Parameters}, batch, maxReturnedBytes)
		if err != nil {
			return err
		}
		done(result.Rows)
	}
	return nil
}

// insertTogether keeps the values, since it needs them again after a conflict.
func (s *Server) insertTogether(ctx context.Context, h handle, values Values) (rows int64, _ error) {
	var all []arrow.RecordBatch
	var size, executions int64
	err := values(func(sets arrow.RecordBatch) error {
		kept, bytes, err := arrowbatch.Clone(sets)
		if err != nil {
			return err
		}
		all = append(all, kept)
		executions += kept.NumRows()
		size += bytes
		if size > sqlrows.MaxBytes {
			return invalid("the parameters of a batch take more than %d bytes; send fewer rows at once, or ingest them", sqlrows.MaxBytes)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	runAll := func(ctx context.Context, batch *Batch) error {
		rows = 0
		for _, sets := range all {
			if err := s.executeEach(ctx, h, sets, batch, func(count int64) { rows += count }); err != nil {
				return err
			}
		}
		return nil
	}
	inWorkers := func() error {
		if executions == 1 {
			return runAll(ctx, nil)
		}
		return s.Together(ctx, runAll)
	}
	d := sqlwrite.Parse(h.Query, false)
	var sets [][]pgtypes.Value
	if d.ChangesRows() {
		sets = asTexts(all, d.Parameters)
	}
	if len(sets) == 0 {
		err = inWorkers()
		return rows, err
	}
	counts, err := s.writes.RunBatch(ctx, d, s.NewSession(clientID(ctx)), sets)
	for _, count := range counts {
		rows += count
	}
	err = OrInWorker(err, inWorkers)
	return rows, err
}

// asTexts returns the values of each execution, or nil unless their types mean the same to DuckDB and to a statement that needs no worker.
func asTexts(all []arrow.RecordBatch, parameters int) (sets [][]pgtypes.Value) {
	const maxValues = 1 << 20
	for _, batch := range all {
		first := len(sets)
		if int(batch.NumCols()) != parameters || (first+int(batch.NumRows()))*parameters > maxValues {
			return nil
		}
		for range batch.NumRows() {
			sets = append(sets, make([]pgtypes.Value, parameters))
		}
		for column, field := range batch.Schema().Fields() {
			if !isPlainParameter(field) {
				return nil
			}
			oid := pgtypes.Of(field).OID
			encoder := pgtypes.NewEncoder(field, batch.Column(column), pgtypes.Format{Zone: time.UTC})
			for row, set := range sets[first:] {
				set[column] = pgtypes.Value{OID: oid, IsNull: encoder.IsNull(row)}
				if set[column].IsNull {
					continue
				}
				text, err := encoder.Append(nil, row)
				if err != nil {
					return nil
				}
				set[column].Text = string(text)
			}
		}
	}
	return sets
}

func isPlainParameter(field arrow.Field) bool {
	switch t := field.Type.(type) {
	case *arrow.TimestampType:
		return t.Unit != arrow.Nanosecond
	case *arrow.NullType, *arrow.BooleanType, *arrow.Float64Type, *arrow.Decimal128Type, *arrow.StringType, *arrow.Date32Type:
		return true
	}
	return arrow.IsSignedInteger(field.Type.ID())
}

// Batch is one attempt at storing the rows of several executions together.
type Batch struct {
	attempt *sqlwrite.Attempt
	lease   *sqlpool.Lease
}

// Together is [sqlwrite.Service.Together] for executions that run in workers.
func (s *Server) Together(ctx context.Context, run func(context.Context, *Batch) error) error {
	lease := s.workers.NewLease()
	return s.writes.Together(ctx, lease, func(ctx context.Context, attempt *sqlwrite.Attempt) error {
		return run(ctx, &Batch{attempt: attempt, lease: lease})
	})
}

// forWorker returns what the earlier executions have written.
func (b *Batch) forWorker() (*sqlpool.Batch, error) {
	pending := b.attempt.PendingRows()
	if pending == nil {
		return &sqlpool.Batch{}, nil
	}
	rows, err := encodeParameters(pending)
	return &sqlpool.Batch{Rows: rows}, err
}
