// Package uuidtypes shows the UUIDs of tables and results as such, for callers that turn rows into text.
package uuidtypes

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/extensions"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// A table stores a UUID as 16 bytes with a mark in the column's metadata. Flight clients get the type back when they decode the schema.
var uuidType = extensions.NewUUIDType()

func isUUID(f arrow.Field) bool { return arrow.TypeEqual(f.Type, uuidType) }

// Schema gives the marked columns their type.
func Schema(schema *arrow.Schema) *arrow.Schema {
	fields := schema.Fields()
	for i, f := range arrowcast.WithExtensions(schema).Fields() {
		name, _ := f.Metadata.GetValue("ARROW:extension:name")
		if name == uuidType.ExtensionName() && arrow.TypeEqual(f.Type, uuidType.StorageType()) {
			fields[i] = arrow.Field{Name: f.Name, Type: uuidType, Nullable: f.Nullable}
		}
	}
	return arrow.NewSchema(fields, new(schema.Metadata()))
}

// Rows returns rows in a schema that [Schema] made of theirs. The result is valid as long as they are.
func Rows(schema *arrow.Schema, rows arrow.RecordBatch) arrow.RecordBatch {
	if !slices.ContainsFunc(schema.Fields(), isUUID) {
		return rows
	}
	columns := slices.Clone(rows.Columns())
	for i, column := range columns {
		if isUUID(schema.Field(i)) && column.DataType().ID() == arrow.FIXED_SIZE_BINARY {
			columns[i] = array.NewExtensionArrayWithStorage(uuidType, column)
		}
	}
	return array.NewRecordBatch(schema, columns, rows.NumRows())
}

// Columns describes the columns of a table or result.
func Columns(schema *arrow.Schema) []arrowtext.Column {
	columns := arrowtext.Columns(schema)
	for i, f := range Schema(schema).Fields() {
		if isUUID(f) {
			columns[i].Type = "uuid"
		}
	}
	return columns
}
