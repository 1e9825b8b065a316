package tableschema

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

func parsedType(t *testing.T, text string) arrow.DataType {
	parsed, err := arrowtext.ParseSchema("c " + text)
	require.NoError(t, err)
	return parsed.Field(0).Type
}

func TestOnlyLosslessChangesMayFollow(t *testing.T) {
	follows := func(from, to string) error {
		before := schemaOf(t, column(1, "c", parsedType(t, from), true))
		return schemaOf(t, column(1, "c", parsedType(t, to), true)).FollowsLosslessly(before, func(int32) bool { return false })
	}
	for _, pair := range [][2]string{
		{"null", "struct<a int8 not null>"}, {"int8", "int16"}, {"uint8", "float16"}, {"int16", "float32"}, {"uint32", "float64"},
		{"int64", "decimal(19,0)"}, {"uint64", "decimal(22,2)"}, {"decimal(9,2)", "decimal(12,4)"}, {"decimal(18,0)", "int64"},
		{"timestamp(s)", "timestamp(ns)"}, {"timestamp(s, UTC)", "timestamp(ms, Asia/Tokyo)"}, {"time(s)", "time(us)"},
		{"duration(ms)", "duration(us)"}, {"date", "date64"}, {"binary(4)", "binary"}, {"list<int8, 2>", "list<int16>"},
		{"map<int8, null>", "map<int16, string>"}, {"struct<a int8 not null>", "struct<a int8>"},
		{"list<struct<a int8>>", "list<struct<a float32, b string>>"},
	} {
		require.NoError(t, follows(pair[0], pair[1]), pair)
		require.Error(t, follows(pair[1], pair[0]), "%v back", pair)
	}
	for _, pair := range [][2]string{
		{"int16", "float16"}, {"int32", "float32"}, {"int64", "float64"}, {"uint64", "decimal(19,0)"}, {"int32", "decimal(11,2)"},
		{"decimal(9,2)", "decimal(10,4)"}, {"decimal(19,0)", "int64"}, {"decimal(2,0)", "uint64"}, {"decimal(2,1)", "float64"},
		{"timestamp(s)", "timestamp(ms, UTC)"}, {"date", "timestamp(s)"}, {"int64", "string"}, {"binary(4)", "binary(8)"},
		{"list<int8, 2>", "list<int8, 3>"}, {"struct<a int8>", "struct<a int8, b int8 not null>"}, {"list<int8>", "struct<a int8>"},
	} {
		require.Error(t, follows(pair[0], pair[1]), pair)
	}
}

func moved(name string, t arrow.DataType, previous string) arrow.Field {
	return arrow.Field{Name: name, Type: t, Nullable: true, Metadata: arrow.NewMetadata([]string{PreviousPositionKey}, []string{previous})}
}

func TestAFieldHasOneSuccessor(t *testing.T) {
	i8 := arrow.PrimitiveTypes.Int8
	before := schemaOf(t, column(1, "c", parsedType(t, "struct<a int8>"), true))
	next := schemaOf(t, column(1, "c", arrow.StructOf(moved("a", i8, "0"), moved("b", i8, "0")), true))
	require.ErrorContains(t, next.FollowsLosslessly(before, func(int32) bool { return false }), "same previous position")
}

// Files outside the metadata log carry these ids, so the expected values must never change.
func TestFieldIDsFollowFromTheVersions(t *testing.T) {
	i8, pairs := arrow.PrimitiveTypes.Int8, column(1, "m", parsedType(t, "map<string, list<int8>>"), true)
	first := FieldIDs{}.Next(schemaOf(t, column(0, "u", parsedType(t, "struct<a int8, b int8>"), true), pairs, column(2, "z", arrow.Null, true)))
	require.Equal(t, []int32{1, 2, 3}, first.Columns)
	require.Equal(t, map[int32][]int32{1: {4, 5}, 2: {6, 7}, 7: {8}}, first.Nested)

	second := first.Next(schemaOf(t,
		column(0, "renamed", arrow.StructOf(moved("a", i8, "new"), moved("c", i8, "1")), true),
		column(2, "z", parsedType(t, "list<int8>"), true), column(3, "m", i8, true)))
	require.Equal(t, []int32{1, 3, 9}, second.Columns)
	require.Equal(t, map[int32][]int32{1: {10, 5}, 3: {11}}, second.Nested)
	require.EqualValues(t, 11, second.Last)
}

func TestTextAndNumbersWithCheckedValuesFollowOnlyAtTheLevelOfWidening(t *testing.T) {
	unused := func(int32) bool { return false }
	schema := func(text string) Schema { return schemaOf(t, column(1, "c", parsedType(t, text), true)) }
	for _, pair := range [][2]string{
		{"int64", "float64"}, {"uint64", "float64"}, {"int64", "decimal(12,2)"}, {"decimal(38,0)", "decimal(38,4)"}, {"bool", "string"},
		{"binary", "string"}, {"struct<a int8 not null>", "string"}, {"list<struct<a date>>", "list<struct<a string>>"},
	} {
		require.Error(t, schema(pair[1]).FollowsLosslessly(schema(pair[0]), unused), pair)
		require.NoError(t, schema(pair[1]).FollowsWidening(schema(pair[0]), unused), pair)
	}
	for _, pair := range [][2]string{
		{"int64", "float32"}, {"float64", "decimal(38,9)"}, {"string", "int64"}, {"decimal(38,4)", "decimal(38,2)"}, {"int64", "list<int64>"},
	} {
		require.Error(t, schema(pair[1]).FollowsWidening(schema(pair[0]), unused), pair)
	}
}
