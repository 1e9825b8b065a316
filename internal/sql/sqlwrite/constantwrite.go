package sqlwrite

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// maxInsertedBytes bounds the rows of an INSERT. They can be far larger than its text, which may repeat a parameter.
const maxInsertedBytes = 8 * sqlrows.MaxBytes

var errManyRows = invalidAs("54000", "the rows take more than %d bytes; insert fewer at once", maxInsertedBytes)

// destination is the table of an INSERT or COPY, with the columns if the statement names them.
type destination struct {
	table   tableName
	columns []name
}

func (p *parser) destination() destination {
	d := destination{table: p.tableName()}
	if p.is("(") {
		d.columns = p.names()
	}
	return d
}

// find returns the table, and the columns with their extension types marked.
func (d destination) find(ctx context.Context, s *Service, session Session) (*tablecatalog.Table, []arrow.Field, error) {
	t, err := s.find(ctx, session, d.table)
	if err != nil {
		return nil, nil, err
	}
	columns := arrowcast.WithExtensions(t.Newest().Schema).Fields()
	if d.columns != nil {
		columns, err = selectColumns(columns, d.columns)
	}
	return t, columns, err
}

// constantWrite is a statement whose values are constants: an INSERT, or an UPDATE or DELETE by key.
type constantWrite struct {
	into destination
	// rows has a value for each column of into. Each is valid until the next.
	rows       iter.Seq[[]constant]
	isPostgres bool
	isLong     bool // too long for a worker
	// byKey is nil for a plain INSERT.
	byKey *byKey
}

// parseInsert returns nil for any other INSERT.
func parseInsert(p *parser) *Direct {
	cw := &constantWrite{into: p.destination(), isPostgres: p.isPostgres}
	p.take("overriding", "system", "value") // which is all that a table does with an identity
	values := *p
	cw.isLong = len(values.rest) > filter.MaxBytes
	cw.rows = func(yield func([]constant) bool) {
		from := values
		from.rows()(yield)
	}
	d := &Direct{Command: Insert, constants: cw}
	for row := range p.rows() {
		for _, c := range row {
			d.Parameters = max(d.Parameters, c.parameter)
		}
	}
	if p.take("on", "conflict") {
		cw.byKey = parseConflict(p)
	}
	p.end()
	if p.err != nil {
		return nil
	}
	return d
}

// rows reads VALUES and its rows. Each is valid until the next. The row of DEFAULT VALUES is nil.
func (p *parser) rows() iter.Seq[[]constant] {
	return func(yield func([]constant) bool) {
		if p.take("default", "values") {
			yield(nil)
			return
		}
		p.expect("values")
		var row []constant
		for hasMore := true; hasMore; {
			p.expect("(")
			row = append(row[:0], p.assigned())
			for len(row) < maxItems && p.take(",") {
				row = append(row, p.assigned())
			}
			p.expect(")")
			hasMore = yield(row) && p.take(",")
		}
	}
}

// decline leaves a statement to a worker, unless that cannot help.
func (cw *constantWrite) decline(err error) error {
	if coded, ok := errors.AsType[codedError](err); ok && coded.code == sqlrows.NotNullViolation && !cw.byKey.selectsRows() {
		return err
	}
	if !cw.isLong && (isMissing(err) || tableservice.KindOf(err) == tableservice.Invalid) {
		return &DeclinedError{Reason: err}
	}
	return err
}

// refusedConstant is the error of a constant that a worker would refuse too.
type refusedConstant struct{ error }

func (e refusedConstant) Unwrap() error { return e.error }

// refuseOrDecline takes an error of [constantWrite.convert], and says that nothing was changed.
func (cw *constantWrite) refuseOrDecline(err error, outcome string) error {
	if _, isFinal := errors.AsType[refusedConstant](err); isFinal {
		return failure(err, outcome, false)
	}
	return cw.decline(failure(err, outcome, false))
}

// run returns the number of rows for each set of parameters.
func (cw *constantWrite) run(ctx context.Context, s *Service, session Session, sets [][]pgtypes.Value) (counts []int64, err error) {
	run := func(ctx context.Context, a *Attempt) (err error) {
		a.now = a.now.In(session.zone())
		if cw.byKey != nil {
			counts, err = cw.changeByKey(ctx, a, session, sets)
			return err
		}
		rows, err := cw.insert(ctx, a, session, sets)
		counts = slices.Repeat([]int64{rows / int64(len(sets))}, len(sets))
		return err
	}
	if session.Transaction != nil {
		err = session.Transaction.Run(ctx, run)
	} else {
		err = s.Retry(ctx, noWorker{}, run)
	}
	return counts, err
}

// insert checks all rows first, since a worker may have to take the statement. It holds one batch at a time, so it converts the rows twice if they fill several.
func (cw *constantWrite) insert(ctx context.Context, a *Attempt, session Session, sets [][]pgtypes.Value) (int64, error) {
	s := a.service
	t, columns, err := cw.into.find(ctx, s, session)
	if err != nil {
		return 0, cw.decline(err)
	}
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return 0, err
	}
	if err := s.checkWritable(t); err != nil {
		return 0, err
	}
	columns = session.assigned(columns, 0)
	hasSeveral := false
	last, err := cw.convert(columns, a.now, sets, func(arrow.RecordBatch) error {
		hasSeveral = true
		return context.Cause(ctx)
	})
	if err != nil {
		return 0, cw.refuseOrDecline(err, noRowStored)
	}
	write, err := a.openRows(ctx, t, last.Schema())
	if err != nil {
		return 0, err
	}
	add := func(rows arrow.RecordBatch) error { return session.add(ctx, write, rows) }
	if hasSeveral {
		last, err = cw.convert(columns, a.now, sets, add)
		if err != nil {
			return write.Finish(err)
		}
	}
	return write.Finish(add(last))
}

func (s Session) add(ctx context.Context, write Statement, rows arrow.RecordBatch) error {
	if err := s.Admit(ctx, rows); err != nil {
		return err
	}
	return write.Add(rows)
}

// convert passes each full batch to take, and returns the remaining rows, which may be none. now is in the session's zone.
func (cw *constantWrite) convert(columns []arrow.Field, now time.Time, sets [][]pgtypes.Value, take func(arrow.RecordBatch) error) (arrow.RecordBatch, error) {
	builder := sqlrows.NewBuilder(columns, now.Location())
	binder := newBinder(columns, now.Location(), cw.isPostgres)
	binder.now = now
	var number int64
	size := 0
	for parameters, row := range cw.rowsOfSets(sets) {
		binder.parameters = parameters
		number++
		texts, err := binder.bind(row)
		if err == nil {
			err = builder.Append(texts)
		}
		if err != nil {
			if refusal := binder.refusal(row, cw.byKey.conditionColumns()); refusal != nil {
				return nil, refusedConstant{located(refusal, "row", number)}
			}
			return nil, located(err, "row", number)
		}
		if size+builder.Size() > maxInsertedBytes {
			return nil, errManyRows
		}
		if builder.IsFull() {
			size += builder.Size()
			if err := take(builder.Take()); err != nil {
				return nil, err
			}
		}
	}
	return builder.Take(), nil
}

// rowsOfSets has the rows once for each set of parameters.
func (cw *constantWrite) rowsOfSets(sets [][]pgtypes.Value) iter.Seq2[[]pgtypes.Value, []constant] {
	return func(yield func([]pgtypes.Value, []constant) bool) {
		for _, parameters := range sets {
			for row := range cw.rows {
				if !yield(parameters, row) {
					return
				}
			}
		}
	}
}

// TypeParameters gives each parameter whose OID is 0 the type of its cast or column. Its error may be a [*DeclinedError].
func (s *Service) TypeParameters(ctx context.Context, d *Direct, session Session, oids []uint32) error {
	cw := d.constants
	if cw == nil {
		return d.err
	}
	_, columns, err := cw.into.find(ctx, s, session)
	if err != nil {
		return cw.decline(err)
	}
	for row := range cw.rows {
		for column, c := range row[:min(len(row), len(columns))] {
			if c.parameter == 0 || oids[c.parameter-1] != 0 {
				continue
			}
			field, err := c.cast.field("")
			if err != nil {
				field = columns[column]
			}
			oids[c.parameter-1] = pgtypes.Of(field).OID
		}
	}
	return nil
}
