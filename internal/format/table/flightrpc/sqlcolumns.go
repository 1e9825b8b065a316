package flightrpc

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// SQLColumns is what SQL must know of a table's columns beyond their stored types.
type SQLColumns struct {
	// Hidden are the columns that a view has beside those of its query, or a captured table for its key.
	// SQL shows them only where they are named.
	Hidden []string `json:"hidden_columns,omitempty"`
	// Quotients are the columns of a view that are floats only because its query divides. PostgreSQL would have decimals.
	Quotients []string `json:"quotient_columns,omitempty"`
	// Retyped are the columns of a view from before release 0.9.0 that would now get PostgreSQL's kind of number, which is another.
	Retyped []string `json:"retyped_columns,omitempty"`
	// Unscaled says of the decimals of a captured table whether their source is a numeric without a scale. For other tables, SQL
	// assumes that of decimal(38, 9).
	Unscaled map[string]bool `json:"unscaled_columns,omitempty"`
	// TextTypes has the text columns that have another type or a collation in the source of a capture, or in CREATE TABLE.
	TextTypes texttype.Columns `json:"text_types,omitempty"`
}

// Shown returns a schema without the hidden columns.
func (c SQLColumns) Shown(schema *arrow.Schema) *arrow.Schema {
	if len(c.Hidden) == 0 {
		return schema
	}
	fields := slices.DeleteFunc(schema.Fields(), func(f arrow.Field) bool { return slices.Contains(c.Hidden, f.Name) })
	return arrow.NewSchema(fields, new(schema.Metadata()))
}

// ShownKey returns a primary key, or nil if it has a hidden column.
func (c SQLColumns) ShownKey(key []string) []string {
	if slices.ContainsFunc(key, func(name string) bool { return slices.Contains(c.Hidden, name) }) {
		return nil
	}
	return key
}
