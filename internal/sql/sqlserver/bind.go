package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// maxParameterBytes keeps a [Query] below the drivers' limits for messages.
const maxParameterBytes = 1 << 20

// Values passes on the parameters of a statement, with a column for each, and a row for each execution. take does not keep them.
type Values func(take func(arrow.RecordBatch) error) error

// binder gives values to the parameters of a query.
type binder struct {
	query     Query
	statement *statement // nil if only a worker can answer it
	ordered   *ordered   // may be set in the place of statement
	rows      int64
}

// Bind authorizes a query, and returns it with the values of its parameters. All batches of values together may have one row.
func (s *Server) Bind(ctx context.Context, q Query, values Values) (Query, error) {
	st, beyond, err := s.analyze(ctx, q)
	if err != nil {
		return Query{}, err
	}
	if st != nil && st.where == nil {
		return Query{}, invalid("the query has no parameters")
	}
	b := &binder{query: Query{Text: q.Text}, statement: st}
	if beyond != nil {
		b.ordered = beyond.ordered
	}
	err = values(b.add)
	return b.query, err
}

// add takes a batch of values, with a column for each parameter.
func (b *binder) add(values arrow.RecordBatch) error {
	b.rows += values.NumRows()
	switch {
	case values.NumRows() == 0 || values.NumCols() == 0:
		return nil
	case b.rows > 1:
		return invalid("a query takes one row of parameters; for several values, use IN (?, ?)")
	case b.statement == nil:
		b.query.Bound = b.ordered.boundFilter(values)
		return b.keep(values)
	}
	st := b.statement
	bound, err := st.where.Bind(values, 0)
	if err != nil && int(values.NumCols()) == len(st.parameters) { // a value, such as an interval, that only DuckDB takes
		return b.keep(values)
	}
	if err != nil {
		return classified(err)
	}
	b.query.Bound = bound.String()
	if len(b.query.Bound) > filter.MaxBytes {
		return invalid("the filter has %d bytes with its parameters, the limit is %d", len(b.query.Bound), filter.MaxBytes)
	}
	if st.mayDifferInWorker(bound) {
		return b.keep(values)
	}
	return nil
}

// keep puts the values into the query, for the worker.
func (b *binder) keep(values arrow.RecordBatch) (err error) {
	b.query.Parameters, err = encodeParameters(values)
	if size := len(b.query.Parameters); size > maxParameterBytes {
		return invalid("the parameters have %d bytes, the limit is %d", size, maxParameterBytes)
	}
	return err
}
