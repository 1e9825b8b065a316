package convert

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// metaUntyped marks a field whose values came without a schema, and are JSON text until they get the type of their column.
const metaUntyped = "tidemark.untyped"

// logicalTypes gives decoded values the types that Connect's and Debezium's names stand for.
type logicalTypes struct {
	// table may be nil. Where a value has several exact forms, the type of its column chooses.
	table    *arrow.Schema
	debezium bool
	// decimalForms outlives the call, and has the form of the latest unambiguous decimal at each path.
	decimalForms map[string]decimalForm
	leftOut      exclusions // see [Converter.WithholdDefaults]
	doubts       *defaultDoubts
}

func (c *Converter) logicalTypes(table *arrow.Schema) logicalTypes {
	return logicalTypes{table: table, debezium: c.debezium(), decimalForms: c.decimalForms, leftOut: c.leftOut, doubts: &defaultDoubts{}}
}

// withoutNullable leaves out the columns that cannot be part of the primary key, so that their values cannot fail a delete.
func (l logicalTypes) withoutNullable(rows arrow.RecordBatch, except string) arrow.RecordBatch {
	if l.table == nil {
		return rows
	}
	return withoutFields(rows, func(f arrow.Field) bool { return f.Name != except && l.isNullable(f.Name) })
}

// isNullable reports whether the table is known, and has no column of a name that takes no null.
func (l logicalTypes) isNullable(name string) bool {
	if l.table == nil {
		return false
	}
	at := l.table.FieldIndices(name)
	return len(at) == 0 || l.table.Field(at[0]).Nullable
}

// destination is the table's column or nested field that values go to. Its type is null if the table has none.
type destination struct {
	field arrow.Field
	path  string
	// leftOut has the paths within it that get no default, and isLeftOut says that it is at one itself.
	leftOut   exclusions
	isLeftOut bool
	isEntry   bool // of a map
}

// child returns the destination of the i-th child array of a value.
func (d destination) child(parent arrow.DataType, i int) destination {
	name := storedChildren(parent)[i].Name
	child := destination{field: arrow.Field{Type: arrow.Null, Nullable: true}, path: d.path + "." + name, isEntry: parent.ID() == arrow.MAP}
	child.leftOut, child.isLeftOut = d.leftOutWithin(parent, name)
	if parent.ID() != d.field.Type.ID() {
		return child
	}
	row, isStruct := d.field.Type.(*arrow.StructType)
	if !isStruct {
		child.field = storedChildren(d.field.Type)[i]
	} else if f, ok := row.FieldByName(name); ok {
		child.field = f
	}
	return child
}

// rows converts all columns, and drops the metadata of their fields, apart from the defaults of those that the table lacks.
func (l logicalTypes) rows(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	table := destination{field: arrow.Field{Type: arrow.Null}, leftOut: l.leftOut}
	if l.table != nil {
		table.field.Type = arrow.StructOf(l.table.Fields()...)
	}
	data, err := l.children(asStruct(rows), table)
	if err != nil {
		return nil, err
	}
	if l.doubts != nil && l.doubts.differs && l.table != nil {
		l.doubts.changed = MergeDefaults(l.doubts.changed, findChangedDefaults(rows.Schema().Fields(), l.table.Fields(), nil))
	}
	return asRows(data), nil
}

func (l logicalTypes) children(data arrow.ArrayData, to destination) (arrow.ArrayData, error) {
	fields := slices.Clone(storedChildren(data.DataType()))
	children := slices.Clone(data.Children())
	for i, f := range fields {
		column := to.child(data.DataType(), i)
		converted, err := l.values(children[i], f.Metadata, column)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", f.Name, err)
		}
		children[i] = converted
		l.doubts.note(f, column)
		fields[i] = l.withDefault(arrow.Field{Name: f.Name, Type: converted.DataType(), Nullable: f.Nullable}, f, column)
	}
	return withChildren(data, fields, children), nil
}

func (l logicalTypes) values(data arrow.ArrayData, metadata arrow.Metadata, to destination) (arrow.ArrayData, error) {
	name, _ := metadata.GetValue(decode.MetaConnectName)
	written := data.DataType().ID()
	column := to.field.Type.ID()
	switch {
	case metadata.FindKey(metaUntyped) >= 0 && written == arrow.STRING:
		return l.untyped(array.NewStringData(data), to)
	case counted[name] != nil && isCount(data.DataType(), counted[name]):
		return temporalCounts(data, counted[name], to.field)
	case name == zonedTimestamp && written == arrow.STRING && column != arrow.STRING:
		return zonedTimestamps(array.NewStringData(data), to.field)
	case strings.HasPrefix(name, isoTemporalPrefix) && written == arrow.STRING && isTemporal(to.field.Type):
		return temporalTexts(array.NewStringData(data), to.field)
	case name == connectDecimal && (written == arrow.BINARY || metadata.FindKey(decode.MetaVerbatim) >= 0):
		return fixedDecimals(array.MakeFromData(data), metadata)
	case l.debezium && name == "" && written == arrow.STRING && column == arrow.DECIMAL128: // decimal.handling.mode=string
		texts := array.NewStringData(data)
		return decimals(texts, func(row int) (number, error) { return numberOfText(texts.Value(row)) }, to.field.Type.(*arrow.Decimal128Type))
	case name == variableDecimal && written == arrow.STRUCT:
		return variableDecimals(array.NewStructData(data))
	case written == arrow.INT64 && (isUnsignedBigint(metadata) || (l.debezium && column == arrow.UINT64)):
		return l.asColumnText(relabel(data, arrow.PrimitiveTypes.Uint64), column), nil
	case arrow.IsInteger(written):
		return l.asColumnText(data, column), nil
	}
	return l.children(data, to)
}

// asColumnText gives Debezium's integers their digits if their column is text. That includes the keys of deletes, which find their
// rows like this after the source's key has changed between the two types.
func (l logicalTypes) asColumnText(integers arrow.ArrayData, column arrow.Type) arrow.ArrayData {
	if l.debezium && column == arrow.STRING {
		return formatted(array.MakeFromData(integers))
	}
	return integers
}

// isUnsignedBigint recognises the MySQL type whose upper half Debezium sends as negative numbers. The name of the type is there only
// with column.propagate.source.type.
func isUnsignedBigint(metadata arrow.Metadata) bool {
	return strings.HasPrefix(sourceTypeOf(metadata), "BIGINT UNSIGNED")
}

func sourceTypeOf(metadata arrow.Metadata) string {
	parameters, _ := metadata.GetValue(decode.MetaConnectParameters)
	return gjson.Get(parameters, `__debezium\.source\.column\.type`).Str
}

func relabel(data arrow.ArrayData, to arrow.DataType) arrow.ArrayData {
	return array.NewData(to, data.Len(), data.Buffers(), nil, data.NullN(), data.Offset())
}

// untypedField returns the field in which a column's values are read from Debezium's JSON without a schema. There the form of a
// date, time, decimal or unsigned number depends on the connector's settings.
func untypedField(f arrow.Field) arrow.Field {
	switch id := f.Type.ID(); {
	case isTemporal(f.Type), id == arrow.DECIMAL128, id == arrow.UINT64:
		marks := arrow.NewMetadata([]string{metaUntyped, decode.MetaVerbatim}, []string{"true", "true"})
		return withDefaultAsText(arrow.Field{Name: f.Name, Type: arrow.BinaryTypes.String, Nullable: f.Nullable, Metadata: marks}, f)
	case id == arrow.STRUCT, id == arrow.LIST:
		children := arrowcast.Children(f.Type)
		for i, child := range children {
			children[i] = untypedField(child)
		}
		f.Type = arrowcast.WithChildren(f.Type, children)
	}
	return f
}

// untyped reads the JSON texts of an [untypedField].
func (l logicalTypes) untyped(texts *array.String, to destination) (arrow.ArrayData, error) {
	if t, ok := to.field.Type.(*arrow.Decimal128Type); ok {
		return l.untypedDecimals(texts, t, to.path)
	}
	if to.field.Type.ID() == arrow.UINT64 {
		return untypedUnsigned(texts)
	}
	return untypedTemporals(texts, to.field)
}

// untypedUnsigned takes a negative number for the one with the same bits.
func untypedUnsigned(texts *array.String) (arrow.ArrayData, error) {
	b := array.NewUint64Builder(memory.DefaultAllocator)
	for i := range texts.Len() {
		if texts.IsNull(i) {
			b.AppendNull()
			continue
		}
		if n, err := strconv.ParseInt(texts.Value(i), 10, 64); err == nil {
			b.Append(uint64(n))
			continue
		}
		n, err := strconv.ParseUint(texts.Value(i), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid uint64", arrowtext.Quote(texts.Value(i)))
		}
		b.Append(n)
	}
	return b.NewArray().Data(), nil
}

// unquote returns the text of a JSON string, and whether the value is one.
func unquote(value string) (string, bool) {
	if !strings.HasPrefix(value, `"`) {
		return value, false
	}
	if len(value) > 1 && !strings.Contains(value, `\`) {
		return value[1 : len(value)-1], true
	}
	return gjson.Parse(value).Str, true
}
