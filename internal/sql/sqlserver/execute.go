package sqlserver

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
)

// PartialBatchError says that the first executions of a batch have made their changes, and that the next has failed.
type PartialBatchError struct {
	Done  int
	Cause error
}

func (e *PartialBatchError) Error() string { return e.Cause.Error() }

// Execute runs a write for each row of values, or once if that is nil, and returns the number of its rows. It refuses a query.
// An INSERT stores the rows of all executions or none. Another statement may fail with a [*PartialBatchError].
func (s *Server) Execute(ctx context.Context, q Query, values Values) (rows int64, _ error) {
	st, err := sqlstatement.Parse(q.Text, sqlstatement.DuckDB)
	if err != nil {
		return 0, err
	}
	binding := queryBinding{server: s, query: q}
	if values != nil && st.Change == "insert" && s.writes != nil {
		return s.insertTogether(ctx, st, binding, values)
	}
	done := 0
	execute := func(b Binding) error {
		result, err := s.Run(ctx, st, b, WriteOnly)
		if err == nil {
			rows += result.Written.Rows
			done++
		}
		return err
	}
	if values == nil {
		err := execute(binding)
		return rows, err
	}
	err = values(func(sets arrow.RecordBatch) error {
		for row := range sets.NumRows() {
			if err := execute(execution{queryBinding: binding, sets: sets, row: row}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && done > 0 {
		return 0, &PartialBatchError{Done: done, Cause: err}
	}
	return rows, err
}

// execution is the [Binding] of a query with one row of parameters.
type execution struct {
	queryBinding
	sets arrow.RecordBatch
	row  int64
	// texts has the same values for a write without a worker, or is nil.
	texts []pgtypes.Value
}

func (e execution) Constants() ([]pgtypes.Value, bool) { return e.texts, e.texts != nil }

func (e execution) ForWorker(ctx context.Context) (sqlpool.Statement, error) {
	bound := binder{query: e.query}
	if err := bound.keep(e.sets.NewSlice(e.row, e.row+1)); err != nil {
		return sqlpool.Statement{}, err
	}
	return queryBinding{server: e.server, query: bound.query}.ForWorker(ctx)
}

// insertTogether keeps the values, since it needs them again after a conflict.
func (s *Server) insertTogether(ctx context.Context, st *sqlstatement.Statement, binding queryBinding, values Values) (rows int64, _ error) {
	var all []arrow.RecordBatch
	var size int64
	err := values(func(sets arrow.RecordBatch) error {
		kept, bytes, err := arrowbatch.Clone(sets)
		if err != nil {
			return err
		}
		all = append(all, kept)
		size += bytes
		if size > sqlrows.MaxBytes {
			return invalid("the parameters of a batch take more than %d bytes; send fewer rows at once, or ingest them", sqlrows.MaxBytes)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	var texts [][]pgtypes.Value
	if st.Direct.ChangesRows() {
		texts = asTexts(all, st.Direct.Parameters)
	}
	written, err := s.RunBatch(ctx, st, func(yield func(Binding) bool) {
		left := texts
		for _, sets := range all {
			for row := range sets.NumRows() {
				e := execution{queryBinding: binding, sets: sets, row: row}
				if len(left) > 0 {
					e.texts = left[0]
					left = left[1:]
				}
				if !yield(e) {
					return
				}
			}
		}
	})
	if err != nil {
		return 0, err
	}
	for _, outcome := range written {
		rows += outcome.Rows
	}
	return rows, nil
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
