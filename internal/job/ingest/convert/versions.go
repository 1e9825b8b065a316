package convert

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (c *Converter) valueSubject() string { return cmp.Or(c.spec.Subject, c.spec.Topic+"-value") }

// SetTableOptions gives the options of a table that exists, which may have more than the definition names.
func (c *Converter) SetTableOptions(options protocol.Options) {
	c.tableOptions = options
	c.hasFixedColumns = !options.AddColumns
}

// destination returns what the decoder of records with a schema needs to know of some columns of the table.
func (c *Converter) destination(subject string, columns []arrow.Field) decode.Destination {
	if c.debezium() { // the columns are not those of the event
		return decode.Destination{}
	}
	return decode.Destination{Columns: columns, Subject: subject}
}

// valueDestination adds the columns that cannot get a finer unit. They would refuse nearly all records of a producer that counts
// nanoseconds, so its times are cut and counted. A key still refuses them, because cutting it could merge rows.
func (c *Converter) valueDestination(columns []arrow.Field) decode.Destination {
	to := c.destination(c.valueSubject(), columns)
	if c.debezium() {
		to.MarksAllDefaults = true
		return to
	}
	to.HasFixedColumns = c.hasFixedColumns && !c.spec.IgnoreExtra // extra fields are left out after the filter has read them
	coarse := routing.PartitionColumns(c.tableOptions.PartitionBy, arrow.NewSchema(columns, nil))
	if declared := c.Declared(); declared != nil {
		coarse = append(coarse, arrowcast.Names(declared)...)
	}
	to.Coarse = slices.DeleteFunc(coarse, func(name string) bool { return slices.Contains(c.tableOptions.PrimaryKey, name) })
	return to
}

// Widening is a column's next type.
type Widening struct {
	// Column has the narrowest type that holds the values of a part.
	Column arrow.Field
	// Text has text wherever Column differs from the table. It is for when a stored value does not fit Column.
	Text arrow.Field
	// Rebuilds means that the column is part of a key or of the partitioning, whose types only a rebuild of the table changes.
	Rebuilds bool
	// Optional means that the records which need it are errors if the table cannot be rebuilt. Otherwise they wait.
	Optional bool
}

// mayWiden reports whether a column may follow its source as far as text. That leaves alone what a person has chosen: declared
// columns, tables that do not add columns, and the strict rules.
func (c *Converter) mayWiden(options protocol.Options, name string) bool {
	isDeclared := c.Declared() != nil && c.Declared().HasField(name)
	return !isDeclared && !c.spec.Strict && c.spec.OnError != protocol.OnErrorPause && options.AddColumns
}

// addWidening appends the change of a column to a type, unless that is none or would give rows other keys. The source has the same
// text for a key as the table only if it was an integer.
func (c *Converter) addWidening(all []Widening, table *arrow.Schema, options protocol.Options, f arrow.Field, wider, text arrow.DataType) []Widening {
	w := Widening{Column: f, Text: f, Rebuilds: slices.Contains(layoutColumns(options, table), f.Name)}
	w.Column.Type = wider
	w.Text.Type = text
	keepsKeys := !rowcodec.IsText(wider) || (c.debezium() && arrow.IsInteger(f.Type.ID()))
	if arrow.TypeEqual(wider, f.Type) || (w.Rebuilds && !keepsKeys) {
		return all
	}
	return append(all, w)
}

// Widenings returns the changes without which a table would refuse values of a part, if that has Debezium's rows with a schema, or
// a compatible version of the subject. Unlike [Converter.Grow] it looks at the values, and goes as far as text. For JSON
// without a schema it returns only those that need a rebuild.
func (c *Converter) Widenings(ctx context.Context, table *arrow.Schema, options protocol.Options, part Part) ([]Widening, error) {
	if part.flexible {
		return finerPartitions(table, options, part), nil
	}
	if part.Inferred || (part.SchemaID == 0 && !c.debezium()) {
		return nil, nil
	}
	var widenings []Widening
	for _, f := range table.Fields() {
		if values := column(part.Rows, f.Name); values != nil && values.NullN() < values.Len() && c.mayWiden(options, f.Name) {
			wider, text := holding(f.Type, values.Data())
			widenings = c.addWidening(widenings, table, options, f, wider, text)
		}
	}
	if len(widenings) == 0 || c.debezium() { // a database's migration need not be compatible
		return widenings, nil
	}
	compatible, err := c.isCompatible(ctx, part.SchemaID)
	if !compatible {
		return nil, err
	}
	return widenings, nil
}

// WideningsForFailures is [Converter.Widenings] for Debezium's rows without a schema. Those are read in the table's types, so they
// fail where a column has changed, and must be decoded again afterwards.
func (c *Converter) WideningsForFailures(ctx context.Context, table *arrow.Schema, options protocol.Options, changes *Changes) ([]Widening, error) {
	if !c.debezium() || len(changes.Failures) == 0 {
		return nil, nil
	}
	var widenings []Widening
	for _, f := range c.valueColumns(table) {
		if rowcodec.IsText(f.Type) || !c.mayWiden(options, f.Name) {
			continue
		}
		wider, err := c.schemalessWidening(ctx, f, changes)
		if err != nil {
			return nil, err
		}
		if wider != nil {
			widenings = c.addWidening(widenings, table, options, f, wider, arrow.BinaryTypes.String)
		}
	}
	return widenings, nil
}

// isCompatible reports whether a schema is the subject's only version, or reads or is read by the one before or after it. A stray
// record of another schema must not turn columns into text.
func (c *Converter) isCompatible(ctx context.Context, id int32) (bool, error) {
	if c.compatible[id] {
		return true, nil
	}
	versions, err := c.schemas.History(ctx, c.valueSubject())
	at := slices.IndexFunc(versions, func(v *schema.Schema) bool { return v.ID == id })
	if at < 0 {
		return false, err
	}
	compatible := len(versions) == 1
	for _, other := range versions[max(at-1, 0):min(at+2, len(versions))] {
		for _, level := range []compat.Level{compat.Backward, compat.Forward} {
			compatible = compatible || (other.ID != id && len(level.Check(ctx, versions[at], other)) == 0)
		}
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}
	c.compatible[id] = compatible
	return compatible, nil
}

// holding returns the narrowest widening of a type that holds some values, and the type with text in the same places.
func holding(have arrow.DataType, values arrow.ArrayData) (wider, text arrow.DataType) {
	input := values.DataType()
	switch {
	case arrow.TypeEqual(have, input), rowcodec.IsText(have), have.ID() == arrow.NULL, input.ID() == arrow.NULL:
		return have, have
	case have.ID() == input.ID() && arrow.IsNested(have.ID()):
		return holdingChildren(have, values)
	}
	candidates := []arrow.DataType{widest(have, input)}
	if arrow.IsInteger(have.ID()) && arrow.IsFloating(input.ID()) {
		candidates = append(candidates, arrow.PrimitiveTypes.Float64)
	}
	if arrow.IsInteger(have.ID()) && arrow.IsInteger(input.ID()) {
		if have.ID() != arrow.UINT64 {
			candidates = append(candidates, arrow.PrimitiveTypes.Int64)
		}
		candidates = append(candidates, &arrow.Decimal128Type{Precision: decimal128.MaxPrecision})
	}
	at := slices.IndexFunc(candidates, func(t arrow.DataType) bool { return converts(values, t) })
	switch {
	case at < 0:
		return arrow.BinaryTypes.String, arrow.BinaryTypes.String
	case arrow.TypeEqual(candidates[at], have):
		return have, have
	}
	return candidates[at], arrow.BinaryTypes.String
}

func holdingChildren(have arrow.DataType, values arrow.ArrayData) (wider, text arrow.DataType) {
	widerFields, textFields := arrowcast.Children(have), arrowcast.Children(have)
	children := values.Children()
	if have.ID() == arrow.MAP {
		children = children[0].Children()
	}
	for i, f := range arrowcast.Children(values.DataType()) {
		at := i
		if have.ID() == arrow.STRUCT {
			at = slices.IndexFunc(widerFields, func(other arrow.Field) bool { return other.Name == f.Name })
		}
		if at >= 0 {
			widerFields[at].Type, textFields[at].Type = holding(widerFields[at].Type, children[i])
		}
	}
	return arrowcast.WithChildren(have, widerFields), arrowcast.WithChildren(have, textFields)
}

// converts reports whether all values have the same in another type.
func converts(values arrow.ArrayData, to arrow.DataType) bool {
	rows := asColumn(array.MakeFromData(values))
	converter, err := arrowcast.ByName(rows.Schema(), columnSchema(to))
	if err == nil {
		_, err = converter.Convert(rows)
	}
	return err == nil
}

// WithTexts returns a part with a schema in which the values whose column is text are written as widening writes them. It leaves the
// primary key as it is.
func (c *Converter) WithTexts(table *arrow.Schema, options protocol.Options, part Part) Part {
	if !part.Inferred {
		fields := slices.DeleteFunc(table.Fields(), func(f arrow.Field) bool { return slices.Contains(options.PrimaryKey, f.Name) })
		part.Rows = asRows(asTexts(asStruct(part.Rows), arrow.StructOf(fields...)))
	}
	return part
}

func asTexts(data arrow.ArrayData, to arrow.DataType) arrow.ArrayData {
	from := data.DataType()
	if rowcodec.IsText(to) && !rowcodec.IsText(from) && from.ID() != arrow.NULL {
		return formatted(array.MakeFromData(data))
	}
	if from.ID() != to.ID() || !arrow.IsNested(to.ID()) {
		return data
	}
	fields, children, targets := slices.Clone(storedChildren(from)), slices.Clone(data.Children()), storedChildren(to)
	for i, f := range fields {
		at, known := i, true
		if row, ok := to.(*arrow.StructType); ok {
			at, known = row.FieldIdx(f.Name)
		}
		if known {
			children[i] = asTexts(children[i], targets[at].Type)
			fields[i].Type = children[i].DataType()
		}
	}
	return withChildren(data, fields, children)
}

func formatted(values arrow.Array) arrow.ArrayData {
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	var text []byte
	for i := range values.Len() {
		if values.IsNull(i) {
			texts.AppendNull()
			continue
		}
		text = rowcodec.AppendText(text[:0], values, i)
		texts.BinaryBuilder.Append(text)
	}
	return texts.NewArray().Data()
}
