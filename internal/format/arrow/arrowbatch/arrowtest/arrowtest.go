// Package arrowtest builds and compares Arrow data in tests.
package arrowtest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// Schema parses a schema such as "id int64 not null, tags list<string>", and panics if it cannot.
func Schema(text string) *arrow.Schema {
	schema, err := arrowtext.ParseSchema(text)
	if err != nil {
		panic(err)
	}
	return schema
}

// Rows parses rows that are written as JSON arrays, such as `[1,"a"] [2,null]`.
func Rows(t testing.TB, schema *arrow.Schema, text string) arrow.RecordBatch {
	t.Helper()
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	columns := make([][]string, schema.NumFields())
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var row []json.RawMessage
		require.NoError(t, decoder.Decode(&row))
		for i, value := range row {
			columns[i] = append(columns[i], string(value))
		}
	}
	for i, values := range columns {
		require.NoError(t, b.Field(i).UnmarshalJSON([]byte("["+strings.Join(values, ",")+"]")))
	}
	return b.NewRecordBatch()
}

// Lines returns each row as a JSON array.
func Lines(rows arrow.RecordBatch) []string {
	lines := make([]string, rows.NumRows())
	for i := range lines {
		var values []any
		for _, column := range rows.Columns() {
			values = append(values, column.GetOneForMarshal(i))
		}
		text, err := json.Marshal(values)
		if err != nil {
			panic(err)
		}
		lines[i] = string(text)
	}
	return lines
}

// Text is the inverse of [Rows].
func Text(rows arrow.RecordBatch) string { return strings.Join(Lines(rows), " ") }

// Random returns a slice of at least one row of a random schema of plain types, nested ones included.
func Random(r *rand.Rand) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(randomFields(r, 2), nil))
	n := 1 + r.Int64N(40)
	for range n {
		for _, field := range b.Fields() {
			appendRandom(r, field)
		}
	}
	return b.NewRecordBatch().NewSlice(r.Int64N(n), n)
}

func randomFields(r *rand.Rand, depth int) (fields []arrow.Field) {
	for i := range 1 + r.IntN(4) {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("f", i), Type: randomType(r, depth), Nullable: true})
	}
	return fields
}

func randomType(r *rand.Rand, depth int) arrow.DataType {
	if depth > 0 {
		switch r.IntN(12) {
		case 0:
			return arrow.ListOf(randomType(r, depth-1))
		case 1:
			return arrow.LargeListOf(randomType(r, depth-1))
		case 2:
			return arrow.FixedSizeListOf(2, randomType(r, depth-1))
		case 3:
			return arrow.StructOf(randomFields(r, depth-1)...)
		case 4:
			return arrow.MapOf(arrow.BinaryTypes.String, randomType(r, depth-1))
		case 5:
			fields := randomFields(r, 0)
			return arrow.SparseUnionOf(fields, []arrow.UnionTypeCode{5, 1, 9, 2}[:len(fields)])
		}
	}
	flat := []arrow.DataType{
		arrow.Null, arrow.FixedWidthTypes.Boolean, arrow.PrimitiveTypes.Int8, arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Float32,
		arrow.BinaryTypes.String, arrow.BinaryTypes.LargeString, arrow.BinaryTypes.Binary, &arrow.Decimal128Type{Precision: 9, Scale: 2},
	}
	return flat[r.IntN(len(flat))]
}

func appendRandom(r *rand.Rand, b array.Builder) {
	if b.Type().ID() == arrow.NULL || r.IntN(5) == 0 {
		b.AppendNull()
		return
	}
	switch b := b.(type) {
	case *array.MapBuilder:
		b.Append(true)
		for i := range r.IntN(3) {
			b.KeyBuilder().(*array.StringBuilder).Append(fmt.Sprint(i))
			appendRandom(r, b.ItemBuilder())
		}
	case array.ListLikeBuilder:
		b.Append(true)
		n := r.IntN(4)
		if fixed, ok := b.Type().(*arrow.FixedSizeListType); ok {
			n = int(fixed.Len())
		}
		for range n {
			appendRandom(r, b.ValueBuilder())
		}
	case *array.StructBuilder:
		b.Append(true)
		for i := range b.NumField() {
			appendRandom(r, b.FieldBuilder(i))
		}
	case array.UnionBuilder:
		codes := b.Type().(arrow.UnionType).TypeCodes()
		b.Append(codes[r.IntN(len(codes))])
		for i := range codes {
			appendRandom(r, b.Child(i))
		}
	case *array.BooleanBuilder:
		b.Append(r.IntN(2) == 0)
	case interface{ AppendString(string) }:
		b.AppendString(strings.Repeat("é\x00", r.IntN(3)*r.IntN(40)))
	default:
		if err := b.AppendValueFromString(fmt.Sprint(r.IntN(200) - 100)); err != nil {
			panic(err)
		}
	}
}
