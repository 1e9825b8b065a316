package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// maxInsertedBytes bounds the rows of an INSERT. They can be far larger than its text, which may repeat a parameter.
const maxInsertedBytes = 8 * sqlrows.MaxBytes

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

// insertion is a statement whose values are constants: an INSERT, or an UPDATE or DELETE by key.
type insertion struct {
	into destination
	// rows has a value for each column of into. Each is valid until the next.
	rows       iter.Seq[[]constant]
	isPostgres bool
	isLong     bool // too long for a worker
	// byKey is nil for a plain INSERT.
	byKey *byKey
}

var errDefaultValue = unsupported("tables apply no defaults; give a value or NULL in place of DEFAULT")

// parseInsertion returns nil for any other INSERT.
func parseInsertion(p *parser) *Direct {
	i := &insertion{into: p.destination(), isPostgres: p.isPostgres}
	p.take("overriding", "system", "value") // which is all that a table does with an identity
	if p.is("default") {
		p.fail(errDefaultValue)
	}
	p.expect("values")
	values := *p
	i.isLong = len(values.rest) > filter.MaxBytes
	i.rows = func(yield func([]constant) bool) {
		from := values
		from.rows()(yield)
	}
	d := &Direct{Command: Insert, insertion: i}
	for row := range p.rows() {
		for _, c := range row {
			d.Parameters = max(d.Parameters, c.parameter)
		}
	}
	if p.take("on", "conflict") {
		i.byKey = parseConflict(p)
	}
	p.end()
	if errors.Is(p.err, errDefaultValue) { // which a worker would refuse too, without the reason
		return &Direct{Command: Insert, err: p.err}
	}
	if p.err != nil {
		return nil
	}
	return d
}

// rows reads the rows of VALUES. Each is valid until the next.
func (p *parser) rows() iter.Seq[[]constant] {
	return func(yield func([]constant) bool) {
		var row []constant
		for hasMore := true; hasMore; {
			p.expect("(")
			row = append(row[:0], p.constant())
			for len(row) < maxItems && p.take(",") {
				row = append(row, p.constant())
			}
			p.expect(")")
			hasMore = yield(row) && p.take(",")
		}
	}
}

// decline leaves a statement to a worker, unless that cannot help.
func (i *insertion) decline(err error) error {
	if coded, ok := errors.AsType[codedError](err); ok && coded.code == sqlrows.NotNullViolation && !i.byKey.selectsRows() {
		return err
	}
	if !i.isLong && (isMissing(err) || tableservice.KindOf(err) == tableservice.Invalid) {
		return &DeclinedError{Reason: err}
	}
	return err
}

// run returns the number of rows for each set of parameters.
func (i *insertion) run(ctx context.Context, s *Service, session Session, sets [][]pgtypes.Value) (counts []int64, err error) {
	err = s.Retry(ctx, noWorker{}, func(ctx context.Context, a *Attempt) (err error) {
		if i.byKey != nil {
			counts, err = i.changeByKey(ctx, a, session, sets)
			return err
		}
		rows, err := i.insert(ctx, a, session, sets)
		counts = slices.Repeat([]int64{rows / int64(len(sets))}, len(sets))
		return err
	})
	return counts, err
}

// insert checks all rows first, since a worker may have to take the statement. It holds one batch at a time, so it converts the rows twice if they fill several.
func (i *insertion) insert(ctx context.Context, a *Attempt, session Session, sets [][]pgtypes.Value) (int64, error) {
	s := a.service
	t, columns, err := i.into.find(ctx, s, session)
	if err != nil {
		return 0, i.decline(err)
	}
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return 0, err
	}
	if err := s.checkWritable(t); err != nil {
		return 0, err
	}
	hasSeveral := false
	last, err := i.convert(columns, session, sets, func(arrow.RecordBatch) error {
		hasSeveral = true
		return context.Cause(ctx)
	})
	if err != nil {
		return 0, i.decline(failure(err, noRowStored, false))
	}
	write, err := a.openInsert(ctx, t, last.Schema(), false)
	if err != nil {
		return 0, err
	}
	add := func(rows arrow.RecordBatch) error { return session.add(ctx, write, rows) }
	if hasSeveral {
		last, err = i.convert(columns, session, sets, add)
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

// convert passes each full batch to take, and returns the remaining rows, which may be none.
func (i *insertion) convert(columns []arrow.Field, session Session, sets [][]pgtypes.Value, take func(arrow.RecordBatch) error) (arrow.RecordBatch, error) {
	builder := sqlrows.NewBuilder(columns, session.Zone)
	binder := binder{columns: columns, isPostgres: i.isPostgres, zone: session.Zone, assignments: map[typedColumn]assignment{}}
	var number int64
	size := 0
	for parameters, row := range i.rowsOfSets(sets) {
		binder.parameters = parameters
		number++
		texts, err := binder.bind(row)
		if err == nil {
			err = builder.Append(texts)
		}
		if err != nil {
			return nil, located(err, "row", number)
		}
		if size+builder.Size() > maxInsertedBytes {
			return nil, invalidAs("54000", "the rows take more than %d bytes; insert fewer at once", maxInsertedBytes)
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
func (i *insertion) rowsOfSets(sets [][]pgtypes.Value) iter.Seq2[[]pgtypes.Value, []constant] {
	return func(yield func([]pgtypes.Value, []constant) bool) {
		for _, parameters := range sets {
			for row := range i.rows {
				if !yield(parameters, row) {
					return
				}
			}
		}
	}
}

// binder turns rows of constants into the texts for their columns.
type binder struct {
	columns     []arrow.Field
	parameters  []pgtypes.Value
	isPostgres  bool
	zone        *time.Location
	assignments map[typedColumn]assignment
	texts       [][]byte
}

type typedColumn struct {
	column int
	from   sqlType
}

// bind returns texts that are valid until the next call.
func (b *binder) bind(row []constant) ([][]byte, error) {
	if len(row) != len(b.columns) {
		return nil, invalidAs("42601", "expected %d values, but found %d", len(b.columns), len(row))
	}
	b.texts = b.texts[:0]
	size := 0
	for column, c := range row {
		if c.parameter > 0 {
			value := b.parameters[c.parameter-1]
			c = constant{text: value.Text, isNull: value.IsNull, own: typeOfOID(value.OID), cast: c.cast}
		}
		size += len(c.text)
		if size > sqlrows.MaxBytes {
			return nil, invalidAs("54000", "it has more than %d bytes", sqlrows.MaxBytes)
		}
		text := b.textOf(c, column)
		if text == nil && !c.isNull {
			return nil, invalidAs("42804", "the %.50s %s does not fit column %q, which has the type %s",
				cmp.Or(c.cast.name, c.own.name, "value"), arrowtext.Quote(c.text), b.columns[column].Name, arrowtext.FormatType(b.columns[column].Type))
		}
		b.texts = append(b.texts, text)
	}
	return b.texts, nil
}

// textOf returns nil for a null, and for a value that only DuckDB can convert.
func (b *binder) textOf(c constant, column int) []byte {
	hasEscapesOfDuckDB := !b.isPostgres && !rowcodec.IsText(b.columns[column].Type) && strings.Contains(c.text, `\`)
	if c.isNull || hasEscapesOfDuckDB {
		return nil
	}
	if kind := b.columns[column].Type; c.own == (sqlType{name: "timestamptz"}) && kind.ID() == arrow.TIMESTAMP && !isZoned(kind) {
		c = c.inZone(b.zone)
	}
	text := []byte(c.text)
	for _, from := range []sqlType{c.own, c.cast} {
		if from.name == "" || text == nil {
			continue
		}
		key := typedColumn{column: column, from: from}
		assign := b.assignments[key]
		if assign == nil {
			assign = newAssignment(from, b.columns[column], b.isPostgres)
			b.assignments[key] = assign
		}
		text = assign(text)
	}
	return text
}

// TypeParameters gives each parameter whose OID is 0 the type of its cast or column. Its error may be a [*DeclinedError].
func (s *Service) TypeParameters(ctx context.Context, d *Direct, session Session, oids []uint32) error {
	i := d.insertion
	if i == nil {
		return d.err
	}
	_, columns, err := i.into.find(ctx, s, session)
	if err != nil {
		return i.decline(err)
	}
	for row := range i.rows {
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
