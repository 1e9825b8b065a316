package sqlwrite

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// binder turns constants into the texts that package sqlrows reads for their columns, for statements with and without a worker.
//
// A text in quotes, or a parameter whose type the client has left open, has only the meaning that its column gives it. If sqlrows
// refuses it, so does the statement. A number or a cast has a value of its own, which DuckDB computes unless the binder is sure of it.
type binder struct {
	columns     []arrow.Field
	parameters  []pgtypes.Value
	isPostgres  bool
	zone        *time.Location
	now         time.Time // for DEFAULT
	assignments map[typedColumn]assignment
	parsers     map[int]sqlrows.Parser // by column
	texts       [][]byte
}

type typedColumn struct {
	column int
	from   sqlType
}

func newBinder(columns []arrow.Field, zone *time.Location, isPostgres bool) *binder {
	return &binder{columns: columns, isPostgres: isPostgres, zone: zone, assignments: map[typedColumn]assignment{}, parsers: map[int]sqlrows.Parser{}}
}

// bind returns texts that are valid until the next call.
func (b *binder) bind(row []constant) ([][]byte, error) {
	if row == nil {
		row = slices.Repeat([]constant{{isDefault: true}}, len(b.columns))
	}
	if len(row) != len(b.columns) {
		return nil, invalidAs("42601", "expected %d values, but found %d", len(b.columns), len(row))
	}
	b.texts = b.texts[:0]
	size := 0
	for column, c := range row {
		if c.isDefault {
			text, err := sqlrows.DefaultText(b.columns[column], b.now)
			if err != nil {
				return nil, err
			}
			b.texts = append(b.texts, text)
			continue
		}
		c = b.withValue(c, column)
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

// withValue replaces a parameter.
func (b *binder) withValue(c constant, column int) constant {
	if c.parameter == 0 {
		return c
	}
	value := b.parameters[c.parameter-1]
	if b.isUntyped(c) && hasNoZone(b.columns[column].Type) { // JDBC sends an offset with every date and time, and PostgreSQL ignores it
		value.Text = withoutOffset(value)
	}
	return constant{text: value.Text, isNull: value.IsNull, own: typeOfOID(value.OID), cast: c.cast}
}

var offsetAtEnd = regexp.MustCompile(` ?(?:Z|[+-]\d\d[\d:]*)( BC)?$`)

func withoutOffset(value pgtypes.Value) string {
	if !value.HasOffset() {
		return value.Text
	}
	return offsetAtEnd.ReplaceAllString(value.Text, "$1")
}

func hasNoZone(t arrow.DataType) bool {
	return (isDayOrInstant(t) && !isZoned(t)) || t.ID() == arrow.TIME32 || t.ID() == arrow.TIME64
}

// isUntyped reports whether a constant has no type but its column's.
func (b *binder) isUntyped(c constant) bool {
	if c.parameter > 0 {
		value := b.parameters[c.parameter-1]
		return c.cast.name == "" && (value.OID == 0 || value.IsInferred)
	}
	return c.cast.name == "" && c.own.name == ""
}

// check returns a text that fits a column, or nil for a null and for a value that DuckDB is to compute.
func (b *binder) check(c constant, column int) ([]byte, error) {
	text := b.textOf(b.withValue(c, column), column)
	if text == nil {
		return nil, nil
	}
	if b.parsers[column] == nil {
		b.parsers[column] = sqlrows.NewParser(b.columns[column], b.zone)
	}
	_, err := b.parsers[column](nil, text)
	switch {
	case err == nil:
		return text, nil
	case b.isUntyped(c):
		return nil, sqlrows.Misfit(b.columns[column], text)
	}
	return nil, nil
}

// refusal returns the first error of [binder.check] for a row, without its first few constants.
func (b *binder) refusal(row []constant, skipped int) error {
	if len(row) != len(b.columns) {
		return nil
	}
	for column := skipped; column < len(row); column++ {
		if _, err := b.check(row[column], column); err != nil {
			return err
		}
	}
	return nil
}

// isSpeltForDuckDB reports whether a text has the escapes or the brackets that only DuckDB's dialect gives a meaning.
func (b *binder) isSpeltForDuckDB(text string, column arrow.DataType) bool {
	if b.isPostgres || rowcodec.IsText(column) {
		return false
	}
	_, isList := column.(arrow.ListLikeType)
	return strings.Contains(text, `\`) || (isList && strings.HasPrefix(strings.TrimSpace(text), "["))
}

// textOf returns nil for a null, and for a value that only DuckDB can convert.
func (b *binder) textOf(c constant, column int) []byte {
	if c.isNull || c.isDefault || b.isSpeltForDuckDB(c.text, b.columns[column].Type) {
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
