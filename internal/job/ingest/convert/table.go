package convert

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/decimal128"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Declared returns the columns that the definition gives for a new table, or nil.
func (c *Converter) Declared() *arrow.Schema { return c.spec.Schema.Schema }

// NewTable returns the schema and options of a table for decoded records. The schema is nil if they have no columns.
func (c *Converter) NewTable(ctx context.Context, records []Record, changes *Changes) (_ *arrow.Schema, options protocol.Options, err error) {
	options = c.spec.Options
	options.AddColumns = options.AddColumns || !c.spec.IgnoreExtra
	if len(changes.Rows) == 0 {
		return nil, options, nil
	}
	if c.debezium() && len(options.PrimaryKey) == 0 {
		if options.PrimaryKey, err = c.keyNames(ctx, records, changes); err != nil {
			return nil, options, err
		}
		options.PrimaryKey = c.keyWithTopic(options.PrimaryKey)
	}
	schema := c.Declared()
	if schema == nil {
		schema = arrow.NewSchema(nil, nil)
	}
	if !c.spec.IgnoreExtra || schema.NumFields() == 0 {
		for _, part := range changes.Rows {
			schema = extended(schema, c.newColumns(part, changes, options))
		}
	}
	schema = extended(schema, arrow.NewSchema(c.includedFields(schema), nil))
	if schema.NumFields() == 0 {
		return nil, options, nil
	}
	if c.spec.Format == protocol.FormatOTLP {
		options = withOTLPDefaults(options, schema)
	}
	return withFixedColumns(schema, options), options, nil
}

// MixesOrdered reports whether the first of some records has a number or time in a column that is added up or compared, and later ones
// have made that column text in the schema of a new table. That happens only under the strict rules. It returns the errors of
// [Converter.Decode].
func (c *Converter) MixesOrdered(ctx context.Context, records []Record, table *arrow.Schema) (bool, error) {
	texts := slices.DeleteFunc(usesOf(c.spec.Options, table).Ordered, func(name string) bool { return !hasTextColumn(table, name) })
	if len(texts) == 0 || len(records) == 1 || c.flexible != nil {
		return false, nil
	}
	first, err := c.Decode(ctx, records[:1], c.Declared())
	if err != nil || len(first.Rows) == 0 || !first.Rows[0].Inferred {
		return false, err
	}
	rows := first.Rows[0].Rows.Schema()
	return slices.ContainsFunc(texts, func(name string) bool { return rows.HasField(name) && !hasTextColumn(rows, name) }), nil
}

// CheckCompared returns an error if a new table would compare versions, minimums or maximums as text, although the definition has not
// declared that type. They may be numbers, and "9" would then beat "10".
func CheckCompared(spec protocol.IngestionSpec, table *arrow.Schema, options protocol.Options) error {
	if name := textnumbers.UndeclaredInMergeRule(options, table, spec.Schema.Schema); name != "" {
		return fmt.Errorf("column %q would be compared as text, in which 9 is greater than 10", name)
	}
	return nil
}

// newColumns returns the columns that a part gives a new table. If it has Debezium's rows without a schema, they get the source's
// order, and the key's strings stay text: as timestamps, two different ones could be equal. A column that partitions the table needs
// its type.
func (c *Converter) newColumns(part Part, changes *Changes, options protocol.Options) *arrow.Schema {
	schema := part.Rows.Schema()
	if !c.debezium() || !part.Inferred || changes.hasDocuments {
		return schema
	}
	partitionedBy := routing.PartitionColumns(options.PartitionBy, schema)
	fields := schema.Fields()
	for i, f := range fields {
		if isTemporal(f.Type) && slices.Contains(options.PrimaryKey, f.Name) && !slices.Contains(partitionedBy, f.Name) {
			fields[i].Type = arrow.BinaryTypes.String
		}
	}
	source := changes.Events[part.Index[0]].Columns
	position := func(f arrow.Field) int {
		if at := slices.IndexFunc(source, func(c SourceColumn) bool { return c.Name == f.Name }); at >= 0 {
			return at
		}
		return len(source)
	}
	slices.SortStableFunc(fields, func(a, b arrow.Field) int { return position(a) - position(b) })
	return arrow.NewSchema(fields, nil)
}

// extended adds the columns and struct fields of input that a schema lacks.
func extended(schema, input *arrow.Schema) *arrow.Schema {
	changed, added := arrowcast.Additions(schema, input)
	return arrow.NewSchema(append(replaced(schema, changed), added...), nil)
}

func replaced(schema *arrow.Schema, columns []arrow.Field) []arrow.Field {
	fields := schema.Fields()
	for _, f := range columns {
		fields[schema.FieldIndices(f.Name)[0]] = f
	}
	return fields
}

// Growth is how a table changes for a part.
type Growth struct {
	// Input is the schema of the part, with the included columns.
	Input *arrow.Schema
	protocol.Alteration
	// Widens means that a type changes, so that adding is not enough.
	Widens bool
	// Inferred means that only inferred types change, which needs no more rights than adding.
	Inferred bool
}

// Grow returns the change that lets a table take a part, or nil if none is needed. Key columns keep their types.
func (c *Converter) Grow(table *arrow.Schema, options protocol.Options, part Part) *Growth {
	fields := c.includedFields(table)
	if !c.spec.IgnoreExtra || c.isFlexible(part) { // such a part has left out the extra fields already
		fields = append(part.Rows.Schema().Fields(), fields...)
	}
	g := &Growth{Input: arrow.NewSchema(fields, nil), Inferred: c.isFlexible(part)}
	changed, added := arrowcast.Additions(table, g.Input)
	fixed := layoutColumns(options, table)
	var widen []arrow.Field
	for i, f := range replaced(table, changed) {
		if input, ok := g.Input.FieldsByName(f.Name); ok && !slices.Contains(fixed, f.Name) {
			var wider arrow.DataType
			if g.Inferred {
				wider = followInferred(f, input[0].Type, false)
			} else {
				wider = widest(f.Type, input[0].Type)
			}
			g.Widens = g.Widens || !arrow.TypeEqual(wider, f.Type)
			f.Type = wider
		}
		if !arrow.TypeEqual(f.Type, table.Field(i).Type) {
			widen = append(widen, f)
		}
	}
	if len(widen)+len(added) == 0 {
		return nil
	}
	if len(widen) > 0 {
		g.Widen.Schema = arrow.NewSchema(widen, nil)
	}
	if len(added) > 0 {
		g.Add.Schema = arrow.NewSchema(added, nil)
	}
	return g
}

// widest returns a table's type with the parts replaced that the input has in a wider form of the same kind.
func widest(have, input arrow.DataType) arrow.DataType {
	switch a, b := have.ID(), input.ID(); {
	case arrow.IsSignedInteger(a) && arrow.IsSignedInteger(b), arrow.IsUnsignedInteger(a) && arrow.IsInteger(b), arrow.IsFloating(a) && arrow.IsFloating(b),
		arrow.IsInteger(a) && arrow.IsFloating(b):
		if input.(arrow.FixedWidthDataType).BitWidth() > have.(arrow.FixedWidthDataType).BitWidth() {
			return input
		}
	case a == arrow.TIME32 && b == arrow.TIME64:
		return input
	case a != b:
	case a == arrow.DECIMAL128:
		h, i := have.(*arrow.Decimal128Type), input.(*arrow.Decimal128Type)
		scale := max(h.Scale, i.Scale)
		if precision := max(h.Precision-h.Scale, i.Precision-i.Scale) + scale; precision <= decimal128.MaxPrecision {
			return &arrow.Decimal128Type{Precision: precision, Scale: scale}
		}
	case a == arrow.TIMESTAMP:
		h, i := have.(*arrow.TimestampType), input.(*arrow.TimestampType)
		return &arrow.TimestampType{Unit: max(h.Unit, i.Unit), TimeZone: h.TimeZone}
	case a == arrow.STRUCT, a == arrow.LIST, a == arrow.MAP:
		children := arrowcast.Children(have)
		for i, f := range arrowcast.Children(input) {
			at := i
			if a == arrow.STRUCT {
				at = slices.IndexFunc(children, func(c arrow.Field) bool { return c.Name == f.Name })
			}
			if at >= 0 {
				children[at].Type = widest(children[at].Type, f.Type)
			}
		}
		return arrowcast.WithChildren(have, children)
	}
	return have
}
