package arrowcast

import (
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// ErrMismatch is returned for columns or values that do not fit the table.
var ErrMismatch = errors.New("schema mismatch")

// Some errors that match [ErrMismatch] also match one of these.
var (
	ErrNull       = errors.New("a null in a column that takes none")
	ErrOutOfRange = errors.New("a number that its type cannot hold")
	ErrLength     = errors.New("a text of a wrong length")
	ErrBadText    = errors.New("a text that is no value of its type")
)

// ErrDropped is returned for a value of a column or field that the table no longer has.
var ErrDropped = errors.New("was dropped after the write began, so its values cannot be stored")

// ColumnError is the failure to convert a value of a column.
type ColumnError struct {
	Column string
	Err    error
}

func (e *ColumnError) Error() string { return fmt.Sprintf("column %q: %v", e.Column, e.Err) }
func (e *ColumnError) Unwrap() error { return e.Err }

func mismatch(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMismatch, fmt.Sprintf(format, args...))
}

// refusal is a mismatch with its reason.
type refusal struct{ err, reason error }

func (r refusal) Error() string   { return r.err.Error() }
func (r refusal) Unwrap() []error { return []error{r.err, r.reason} }

func refused(reason error, format string, args ...any) error {
	return refusal{err: mismatch(format, args...), reason: reason}
}

// maxConvertedBytes bounds what one step of a conversion allocates.
const maxConvertedBytes = 128 << 20

// Converter converts record batches of one schema to another.
type Converter struct {
	to       *arrow.Schema
	row      rowcodec.Mapping // its children are the columns of to
	lossless bool
	retypes  bool
	rules    []*textRule
	mode     ruleMode
}

// ByName matches input columns, and the fields of their structs, to a table's in any order. Missing ones become null, and
// numbers and times are cast where no value changes. Texts must keep to what was [Declared], and a char(N) is padded.
func ByName(from, to *arrow.Schema) (*Converter, error) { return matcher{}.converter(from, to) }

// Retype is [ByName], and also converts any value to text, and a value to another type by way of its text if that loses nothing. So
// the float 19.99 and the text "19.90" become decimals, while "007" does not become a number.
func Retype(from, to *arrow.Schema) (*Converter, error) {
	return matcher{text: true}.converter(from, to)
}

func (r matcher) converter(from, to *arrow.Schema) (*Converter, error) {
	if from.NumFields() == 0 {
		return nil, mismatch("the input has no columns")
	}
	row, err := r.matchNames(plainFields(from.Fields()), to.Fields(), "")
	if err != nil {
		return nil, err
	}
	return &Converter{to: to, row: row, retypes: r.text, rules: textRules(to)}, nil
}

// Exact is [ByName] for input that must have the table's names, order and types, apart from encodings.
func Exact(from, to *arrow.Schema) (*Converter, error) {
	c, err := ByName(from, to)
	if err != nil {
		return nil, err
	}
	for i, column := range c.row.Children {
		if f := to.Field(i); column.Source != i || !sameValues(plainType(from.Field(i).Type), f.Type) {
			return nil, mismatch("column %d must be %q of type %s", i, f.Name, f.Type)
		}
	}
	c.mode = checkOnly
	return c, nil
}

// Schema returns the schema of converted rows.
func (c *Converter) Schema() *arrow.Schema { return c.to }

// KeepsColumns reports whether input of the schema that the converter was made for has the result's columns, in order and with their types.
func (c *Converter) KeepsColumns(input *arrow.Schema) bool {
	for i, m := range c.row.Children {
		if m.Source != i || m.Moves() || !arrow.TypeEqual(input.Field(i).Type, c.to.Field(i).Type) {
			return false
		}
	}
	return input.NumFields() == c.to.NumFields()
}

// ChecksTexts reports whether the texts of a column of the result must keep to what was [Declared].
func (c *Converter) ChecksTexts(column int) bool { return c.rules != nil && c.rules[column] != nil }

// Each converts rows and passes them to emit: at once, or in consecutive parts if they expand too much.
func (c *Converter) Each(rows arrow.RecordBatch, emit func(arrow.RecordBatch) error) error {
	for i, m := range c.row.Children {
		if m.Source >= 0 {
			if err := checkNulls(c.to.Field(i), rows.Column(m.Source), 0); err != nil {
				return err
			}
		}
	}
	return c.each(rows, 0, rows.NumRows(), emit)
}

func (c *Converter) each(rows arrow.RecordBatch, from, to int64, emit func(arrow.RecordBatch) error) error {
	converted, err := c.convert(rows, from, to)
	if errors.Is(err, arrowbatch.ErrTooLarge) && to-from > 1 {
		middle := (from + to) / 2
		if err := c.each(rows, from, middle, emit); err != nil {
			return err
		}
		return c.each(rows, middle, to, emit)
	}
	if err != nil {
		return err
	}
	defer converted.Release()
	return emit(converted)
}

// Convert converts rows at once.
func (c *Converter) Convert(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	return c.convert(rows, 0, rows.NumRows())
}

func (c *Converter) convert(rows arrow.RecordBatch, from, to int64) (_ arrow.RecordBatch, err error) {
	for _, at := range c.row.Dropped {
		if c.lossless && hasValue(rows.Column(at), appendRange(nil, from, to)) {
			return nil, fmt.Errorf("column %q %w", rows.ColumnName(at), ErrDropped)
		}
	}
	g := gatherer{left: maxConvertedBytes, lossless: c.lossless, retypes: c.retypes}
	defer g.recover(&err)
	columns := make([]arrow.Array, len(c.row.Children))
	var indices []int32
	for i, m := range c.row.Children {
		f := c.to.Field(i)
		g.column = f.Name
		var column arrow.Array
		if m.Source >= 0 {
			column = rows.Column(m.Source)
		} else {
			column = array.NewNull(int(to))
		}
		switch {
		case m.Default != nil:
			columns[i] = array.MakeFromData(g.repeat(f.Type, m.Default, g.indices(int(to-from))))
		case !m.Moves() && arrow.TypeEqual(column.DataType(), f.Type):
			columns[i] = array.NewSlice(column, from, to)
		default:
			if indices == nil {
				indices = appendRange(g.indices(int(to - from))[:0], from, to)
			}
			columns[i] = array.MakeFromData(g.gather(column, f.Type, m, indices))
		}
		defer columns[i].Release()
		if c.rules != nil && c.rules[i] != nil {
			columns[i] = g.applyRule(c.rules[i], columns[i], c.mode)
		}
		if err := checkNulls(f, columns[i], from); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(c.to, columns, to-from), nil
}

func checkNulls(f arrow.Field, column arrow.Array, firstRow int64) error {
	if f.Nullable || column.NullN() == 0 {
		return nil
	}
	if firstRow == 0 && column.Len() == 1 {
		return refused(ErrNull, "column %q cannot be null", f.Name)
	}
	row := 0
	for column.DataType().ID() != arrow.NULL && column.IsValid(row) {
		row++
	}
	return refused(ErrNull, "column %q cannot be null, but is in row %d of the batch (counted from 0)", f.Name, firstRow+int64(row))
}

// Subset returns the columns of a table that the input has or that are required, in the table's order.
func Subset(table, input *arrow.Schema, required ...string) *arrow.Schema {
	return arrow.NewSchema(slices.DeleteFunc(table.Fields(), func(f arrow.Field) bool {
		return !input.HasField(f.Name) && !slices.Contains(required, f.Name)
	}), nil)
}
