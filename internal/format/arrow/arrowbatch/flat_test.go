package arrowbatch

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
)

var withoutWriter = Header{WriterID: -1, Sequence: -1}

func TestFlatRowsAndTheirFirstPartsComeBackEqual(t *testing.T) {
	var fields []arrow.Field
	for name, kind := range map[string]arrow.DataType{
		"b": arrow.FixedWidthTypes.Boolean, "i": arrow.PrimitiveTypes.Int16, "t": arrow.FixedWidthTypes.Timestamp_us, "s": arrow.BinaryTypes.String,
		"d": &arrow.Decimal128Type{Precision: 9, Scale: 2}, "f": &arrow.FixedSizeBinaryType{ByteWidth: 3}, "empty": arrow.BinaryTypes.Binary,
	} {
		fields = append(fields, arrow.Field{Name: name, Type: kind, Nullable: true})
	}
	schema := arrow.NewSchema(fields, nil)
	text := "[" + strings.Repeat(`{"b": true, "i": -2, "t": 5, "s": "é", "d": "1.25", "f": "YWJj", "empty": ""}, {}, {"b": false, "s": ""}, `, 6) + "{}]"
	all, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(text))
	require.NoError(t, err)
	for n := range all.NumRows() {
		rows := all.NewSlice(0, n+1)
		require.True(t, IsFlat(rows, schema))
		b, err := EncodeFlat(withoutWriter, rows, nil)
		require.NoError(t, err)
		require.NoError(t, b.Verify())
		decoded, err := b.Decode(schema)
		require.NoError(t, err)
		require.True(t, array.RecordEqual(rows, decoded), decoded)
		requireRoundTrip(t, rows) // on both sides of maxShortRows
	}
	require.False(t, IsFlat(all.NewSlice(1, 3), schema))
	fields[0].Nullable = false
	require.False(t, IsFlat(all, arrow.NewSchema(fields, nil)))
}

func TestTheMessageOfAFewRowsHasOnlyTheirTexts(t *testing.T) {
	for _, offsets := range [][]int32{{0, 4}, {5, 9}} {
		buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes(offsets)), memory.NewBufferBytes([]byte("text-text-more"))}
		column := array.MakeFromData(array.NewData(arrow.BinaryTypes.String, 1, buffers, nil, 0, 0))
		schema := arrow.NewSchema([]arrow.Field{{Name: "s", Type: column.DataType()}}, nil)
		rows := array.NewRecordBatch(schema, []arrow.Array{column}, 1)
		m, err := NewMessage(rows, None)
		require.NoError(t, err)
		require.NotContains(t, string(m.buffers[2]), "text-text")
		decoded, err := m.Decode(schema)
		require.NoError(t, err)
		require.True(t, array.RecordEqual(rows, decoded), decoded)
	}
}

func TestFlatTextMustBeUTF8(t *testing.T) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "s", Type: arrow.BinaryTypes.String}}, nil))
	b.Field(0).(*array.StringBuilder).Append("\xff")
	_, err := EncodeFlat(withoutWriter, b.NewRecordBatch(), nil)
	require.ErrorIs(t, err, ErrCorrupt)
}

func TestBinaryValuesComeBackEqual(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: arrow.BinaryTypes.Binary}}, nil)
	for _, values := range [][][]byte{{{}}, {[]byte("one")}, {[]byte("a"), {}, make([]byte, 2*maxKeptBytes), []byte("z")}} {
		b, err := EncodeBinary(withoutWriter, values, nil)
		require.NoError(t, err)
		rows, err := b.Decode(schema)
		require.NoError(t, err)
		require.EqualValues(t, len(values), rows.NumRows())
		for i, value := range values {
			require.Equal(t, value, rows.Column(0).(*array.Binary).Value(i))
		}
	}
}
