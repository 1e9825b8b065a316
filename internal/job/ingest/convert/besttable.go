package convert

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// BestTable returns the table that a definition would create from the records that suit its options best. If no table can be like
// that, no records can create one. The definition has passed [CheckSpec].
func BestTable(spec protocol.IngestionSpec) (*arrow.Schema, protocol.Options, error) {
	c := New(spec, nil, 1)
	o := spec.Options
	schema := c.Declared()
	if schema == nil {
		schema = arrow.NewSchema(nil, nil)
	}
	isClosed := spec.IgnoreExtra && schema.NumFields() > 0
	schema = extended(schema, arrow.NewSchema(c.includedFields(schema), nil))
	fields := schema.Fields()
	expect := func(name string, t arrow.DataType) {
		if isClosed || name == "" || slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == name }) {
			return
		}
		_, isExcluded := c.reshaping.excluded.field(name)
		inValue := !isExcluded && (spec.Format != protocol.FormatRaw || name == rawColumn)
		if inValue || c.reshaping.copyNamed(name) != nil || slices.Contains(spec.KeyColumns, name) {
			fields = append(fields, arrow.Field{Name: name, Type: t, Nullable: true})
		}
	}
	for _, text := range o.PartitionBy {
		field := routing.ParsePartitionField(text, schema)
		if field.Period != "" {
			expect(field.Column, arrow.FixedWidthTypes.Timestamp_us)
		} else if !schema.HasField(text) && strings.HasSuffix(text, ")") && !strings.Contains(text, " (") {
			return nil, o, fmt.Errorf("cannot partition by %.100q: use a column, hour(COLUMN), day(COLUMN) or month(COLUMN)", text)
		}
	}
	if o.RowTTLColumn != "" {
		expect(o.RowTTLColumn, arrow.FixedWidthTypes.Timestamp_us)
	}
	uses := usesOf(o, schema)
	for _, name := range slices.Concat(uses.Keys, uses.Ordered, o.SortBy, o.BloomFilter) {
		expect(name, arrow.PrimitiveTypes.Int64)
	}
	// Debezium's events bring their own key.
	mayBeDetected := spec.Format == "" && len(spec.KeyColumns) == 0 && (o.Merge != "" || o.VersionColumn != "" || o.RowTTLMs != 0)
	if len(o.PrimaryKey) == 0 && (c.debezium() || mayBeDetected) {
		const key = "\x00key"
		fields = append(fields, arrow.Field{Name: key, Type: arrow.PrimitiveTypes.Int64})
		o.PrimaryKey = slices.Compact(slices.Sorted(slices.Values(append(uses.Keys, key))))
	}
	return arrow.NewSchema(fields, nil), o, nil
}
