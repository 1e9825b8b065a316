package rebuild

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// maxFindings is how many rows a stopped rebuild names.
const maxFindings = 10

// transform converts rows of the old table to some columns of the new one. It is not safe for concurrent use.
type transform struct {
	to       *arrow.Schema
	nullable *arrow.Schema // to, for rows that still lack the values from _rest
	columns  [][]input     // for each column of to
	rest     *restMover    // nil without such a column
}

// input is an old column and its conversion.
type input struct {
	name      string
	schema    *arrow.Schema
	converter *arrowcast.Converter
}

func (p *plan) newTransform(from, to *arrow.Schema) (*transform, error) {
	t := &transform{to: to, columns: make([][]input, to.NumFields())}
	fields := to.Fields()
	for i := range fields {
		fields[i].Nullable = true
		for _, name := range p.inputs[fields[i].Name] {
			old := from.Field(from.FieldIndices(name)[0])
			old.Name = fields[i].Name
			in := input{name: name, schema: arrow.NewSchema([]arrow.Field{old}, nil)}
			var err error
			in.converter, err = arrowcast.Retype(in.schema, arrow.NewSchema(fields[i:i+1], nil))
			if err != nil {
				return nil, invalid("column %q cannot go from %s to %s; %s",
					name, arrowtext.FormatType(old.Type), arrowtext.FormatType(fields[i].Type), conversionRule(old.Type, fields[i].Type))
			}
			t.columns[i] = append(t.columns[i], in)
		}
	}
	t.nullable = arrow.NewSchema(fields, nil)
	t.rest = newRestMover(t.nullable, p.restChanges)
	return t, nil
}

// conversionRule explains why one type does not convert to another.
func conversionRule(from, to arrow.DataType) string {
	const rule = "a rebuild converts to and from text, between numbers, and between dates and times as long as no zone is lost"
	if len(arrowcast.Children(from)) > 0 && len(arrowcast.Children(to)) > 0 {
		return rule + "; a struct keeps its fields and gains only those that take nulls"
	}
	return rule
}

// newKeyTransform returns a transform to the primary key and the version column, which is all that a delete needs, and to
// any further columns.
func (p *plan) newKeyTransform(from, to *arrow.Schema, further ...string) (*transform, error) {
	names := slices.Concat(p.options.PrimaryKey, further)
	if p.options.VersionedDeletes {
		names = append(names, p.options.VersionColumn)
	}
	if !p.keepsKey() || len(further) > 0 {
		names = append(names, decode.RestColumn)
	}
	return p.newTransform(from, arrowcast.Subset(to, arrow.NewSchema(nil, nil), names...))
}

// inputNames returns the old columns that the transform reads.
func (t *transform) inputNames() (names []string) {
	for _, in := range slices.Concat(t.columns...) {
		names = append(names, in.name)
	}
	return names
}

// apply converts rows, in parts if they expand too much. If values do not convert exactly, the error is a [*StopError] that names
// their rows.
func (t *transform) apply(rows arrow.RecordBatch, name func(row int64) string) ([]arrow.RecordBatch, error) {
	var parts []arrow.RecordBatch
	var findings []string
	var visit func(from, to int64)
	visit = func(from, to int64) {
		if from == to || len(findings) == maxFindings {
			return
		}
		part, err := t.convert(rows.NewSlice(from, to))
		switch {
		case err == nil:
			parts = append(parts, part)
		case to-from == 1:
			findings = append(findings, shorten(name(from)+": "+strings.ReplaceAll(err.Error(), arrowcast.ErrMismatch.Error()+": ", "")))
		default:
			visit(from, (from+to)/2)
			visit((from+to)/2, to)
		}
	}
	visit(0, rows.NumRows())
	if findings != nil {
		return nil, &StopError{Reason: "values would change or do not fit", Findings: findings}
	}
	return parts, nil
}

func (t *transform) convert(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	columns := make([]arrow.Array, len(t.columns))
	for i := range columns {
		var err error
		if columns[i], err = t.column(rows, i); err != nil {
			return nil, err
		}
	}
	converted, err := t.rest.move(array.NewRecordBatch(t.nullable, columns, rows.NumRows()))
	if err != nil {
		return nil, err
	}
	for i, f := range t.to.Fields() {
		if !f.Nullable && converted.Column(i).NullN() > 0 {
			return nil, fmt.Errorf("column %q is null, which it cannot be in the new table", f.Name)
		}
	}
	return array.NewRecordBatch(t.to, converted.Columns(), rows.NumRows()), nil
}

func (t *transform) column(rows arrow.RecordBatch, i int) (arrow.Array, error) {
	var result arrow.Array
	for _, in := range t.columns[i] {
		old := rows.Column(rows.Schema().FieldIndices(in.name)[0])
		converted, err := in.converter.Convert(array.NewRecordBatch(in.schema, []arrow.Array{old}, rows.NumRows()))
		if errors.Is(err, arrowcast.ErrMismatch) && old.Len() == 1 && len(arrowcast.Children(old.DataType())) == 0 {
			return nil, misfit(old, t.to.Field(i))
		}
		if err != nil {
			return nil, err
		}
		if result == nil {
			result = converted.Column(0)
			continue
		}
		o := newOverlay(int(rows.NumRows()), false)
		if result, err = o.columns(result, converted.Column(0)); err != nil {
			return nil, err
		}
		if slices.Contains(o.conflicts, true) {
			return nil, fmt.Errorf("columns %q and %q have different values", t.columns[i][0].name, in.name)
		}
	}
	if result == nil {
		added := t.to.Field(i)
		return arrowcast.Repeat(added.Type, arrowcast.ConstantOf(added), int(rows.NumRows())), nil
	}
	return result, nil
}

// misfit names the only value of a column, which does not convert exactly.
func misfit(column arrow.Array, to arrow.Field) error {
	kind := "value"
	if rowcodec.IsText(column.DataType()) {
		kind = "text"
	}
	return fmt.Errorf("column %q: the %s %.100s does not fit %s", to.Name, kind, arrowtext.AppendJSON(nil, column, 0), arrowtext.FormatType(to.Type))
}

// describeKey returns the values of some columns of a row, as in "region=EU, id=7".
func describeKey(rows arrow.RecordBatch, names []string, row int64) string {
	parts := make([]string, len(names))
	for i, name := range names {
		column := rows.Column(rows.Schema().FieldIndices(name)[0])
		parts[i] = fmt.Sprintf("%s=%.100s", name, arrowtext.AppendJSON(nil, column, int(row)))
	}
	return strings.Join(parts, ", ")
}

func shorten(text string) string { return strings.ToValidUTF8(fmt.Sprintf("%.500s", text), "\uFFFD") }
