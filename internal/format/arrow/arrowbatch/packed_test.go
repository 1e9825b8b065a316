package arrowbatch

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func noColumn(int) bool { return false }

// columnOf returns rows with one column. text is empty for a null.
func columnOf(t testing.TB, typ arrow.DataType, rows int, text func(row int) string) arrow.RecordBatch {
	b := array.NewBuilder(memory.DefaultAllocator, typ)
	for row := range rows {
		if value := text(row); value == "" {
			b.AppendNull()
		} else {
			require.NoError(t, b.AppendValueFromString(value))
		}
	}
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ, Nullable: true}}, nil), []arrow.Array{b.NewArray()}, int64(rows))
}

// packableColumns returns a column for each way of packing, by its name.
func packableColumns(t testing.TB, rows int) map[string]arrow.RecordBatch {
	r := rand.New(rand.NewPCG(8, 8))
	types, text := arrow.PrimitiveTypes, arrow.BinaryTypes.String
	column := func(typ arrow.DataType, value func(row int) any) arrow.RecordBatch {
		return columnOf(t, typ, rows, func(row int) string { return fmt.Sprint(value(row)) })
	}
	orNull := func(value any) any {
		if r.IntN(5) == 0 {
			return ""
		}
		return value
	}
	return map[string]arrow.RecordBatch{
		"bytes":        column(types.Int8, func(int) any { return r.IntN(9) - 4 }),
		"unsigned":     column(types.Uint16, func(int) any { return orNull(r.IntN(300)) }),
		"serial":       column(types.Int32, func(row int) any { return row - 7 }),
		"steps":        column(types.Int64, func(row int) any { return orNull(1e15 - 1000*row + r.IntN(4)) }),
		"factor":       column(types.Int64, func(int) any { return 6000 * (r.IntN(50) - 9) }),
		"hashes":       column(types.Uint64, func(int) any { return orNull(r.Uint64N(5) * goldenHash) }),
		"decimals":     column(&arrow.Decimal128Type{Precision: 15, Scale: 2}, func(int) any { return fmt.Sprintf("%d.5", r.IntN(99)-50) }),
		"prices":       column(types.Float64, func(int) any { return orNull(float64(r.IntN(999)-99) / 100) }),
		"small floats": column(types.Float32, func(int) any { return float32(r.IntN(99)) / 10 }),
		"odd floats":   column(types.Float64, func(int) any { return []float64{math.Pi, math.NaN(), math.Inf(-1), -1. / 3}[r.IntN(4)] }),
		"codes":        column(text, func(int) any { return []string{"EWR", "JFK", "LGA"}[r.IntN(3)] }),
		"texts":        column(text, func(int) any { return orNull(strings.Repeat("é", 7*r.IntN(6)) + "x") }),
		"sorted texts": column(arrow.BinaryTypes.LargeString, func(row int) any { return fmt.Sprintf("day %05d", row/9) }),
	}
}

func TestPackedColumnsComeBackAndAreCheckedWithoutUnpacking(t *testing.T) {
	for _, count := range []int{100, 1024, 5001} {
		for name, rows := range packableColumns(t, count) {
			for _, rows := range []arrow.RecordBatch{rows, rows.NewSlice(3, int64(count)-5)} {
				requireRoundTrip(t, rows)
				m, err := NewMessage(rows, Packed)
				require.NoError(t, err)
				checked, err := m.CheckPacked(rows.Schema(), noColumn, nil)
				require.NoError(t, err)
				require.NotNil(t, checked.Outlines[0], "%d %s", count, name)
				require.Zero(t, checked.Unpacked.NumCols())
				requireCheckAgreesWithDecoder(t, m, rows.Schema())

				checked, err = m.CheckPacked(rows.Schema(), func(int) bool { return true }, nil)
				require.NoError(t, err)
				require.True(t, array.RecordApproxEqual(rows, checked.Unpacked, array.WithNaNsEqual(true), array.WithAbsTolerance(0)), name)
			}
		}
	}
}

func TestPackedColumnsTakeTheBitsThatTheirValuesNeed(t *testing.T) {
	const rows = 5000
	columns := packableColumns(t, rows)
	for name, bits := range map[string]float64{"serial": 0.2, "factor": 6.3, "hashes": 3.7, "decimals": 10.3, "codes": 2.3, "small floats": 7.3} {
		m, err := NewMessage(columns[name], Packed)
		require.NoError(t, err)
		require.Less(t, float64(8*m.Size())/rows, bits, name)
	}
}

func TestColumnsThatPackBadlyKeepZstd(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 9))
	for name, rows := range map[string]arrow.RecordBatch{
		"spikes": columnOf(t, int64Type, 5000, func(row int) string { return fmt.Sprint(r.Int64() * int64(row%50/49)) }),
		"noise":  columnOf(t, arrow.PrimitiveTypes.Float64, 5000, func(int) string { return fmt.Sprint(r.NormFloat64()) }),
	} {
		packed, err := NewMessage(rows, Packed)
		require.NoError(t, err)
		planes, err := NewMessage(rows, Planes)
		require.NoError(t, err)
		require.LessOrEqual(t, packed.Size(), planes.Size(), name)
	}
}

func TestHexadecimalTextsTakeFourBitsForADigit(t *testing.T) {
	r := rand.New(rand.NewPCG(11, 11))
	for name, c := range map[string]struct {
		text  func(row int) string
		bytes float64 // 0 if it is left to zstd
	}{
		"uuid": {func(int) string {
			return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x", r.Uint32(), r.IntN(1<<16), r.IntN(1<<12), r.IntN(1<<16), r.Int64N(1<<48))
		}, 15.6},
		"upper case and nulls": {func(row int) string { return []string{"", fmt.Sprintf("é %013X.", r.Int64N(1<<52))}[row%2] }, 3.7},
		"a rare digit":         {func(row int) string { return fmt.Sprintf("%d:%016x", row/1999, r.Uint64()) }, 8.6},
		"a rare letter":        {func(row int) string { return fmt.Sprintf("%c:%016x", 'f'+row/1998%2*(1999-row), r.Uint64()) }, 0},
		"several lengths":      {func(int) string { return fmt.Sprintf("%x", r.Uint64()) }, 8.3},
		"a counter":            {func(row int) string { return fmt.Sprintf("%016x", row) }, 0},
	} {
		rows := columnOf(t, arrow.BinaryTypes.String, 2000, c.text)
		requireRoundTrip(t, rows)
		m, err := NewMessage(rows, Packed)
		require.NoError(t, err)
		require.Equal(t, c.bytes > 0, methodOf(m.buffers[2]) == hexRecords, name)
		if c.bytes > 0 {
			require.Less(t, float64(m.Size())/2000, c.bytes+0.1, name)
		}
	}
}

// The packed arrays of a wide message may begin or end with equal buffers, which the search for those must leave in place.
func TestManyEqualPackedColumnsComeBack(t *testing.T) {
	var fields []arrow.Field
	var columns []arrow.Array
	for i := range 60 {
		typ := []arrow.DataType{int64Type, arrow.BinaryTypes.String}[i%2]
		column := columnOf(t, typ, 200, func(row int) string { return []string{"", "0", fmt.Sprint(row % (1 + i%5))}[(i/2+row/199)%3] }).Column(0)
		fields, columns = append(fields, arrow.Field{Name: fmt.Sprint(i), Type: typ, Nullable: true}), append(columns, column)
	}
	requireRoundTrip(t, array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, 200))
}

// compareValues orders two values that are not null. NaN is the least.
func compareValues(a arrow.Array, i int, b arrow.Array, j int) int {
	switch a := a.(type) {
	case *array.Decimal128:
		return a.Value(i).Cmp(b.(*array.Decimal128).Value(j))
	case array.StringLike:
		return cmp.Compare(a.Value(i), b.(array.StringLike).Value(j))
	case *array.Float32:
		return cmp.Compare(a.Value(i), b.(*array.Float32).Value(j))
	case *array.Float64:
		return cmp.Compare(a.Value(i), b.(*array.Float64).Value(j))
	}
	x, y := a.ValueStr(i), b.ValueStr(j)
	order := cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y))
	switch {
	case x[0] == '-' && y[0] == '-':
		return -order
	case x[0] == '-' || y[0] == '-':
		return cmp.Compare(x[0], y[0])
	}
	return order
}

// requireCheckAgreesWithDecoder requires that the check accepts just what decodes, and that its outlines bound the decoded values.
func requireCheckAgreesWithDecoder(t *testing.T, m Message, schema *arrow.Schema) {
	checked, checkErr := m.CheckPacked(schema, noColumn, nil)
	rows, err := m.Decode(schema)
	require.Equal(t, err == nil, checkErr == nil, "the decoder says %v, and the check %v", err, checkErr)
	if err != nil {
		return
	}
	dirty, _, err := m.Decompress(bytes.Repeat([]byte{0xAA}, m.DecompressSpace()))
	require.NoError(t, err)
	clean, err := m.Recompress(None)
	require.NoError(t, err)
	require.True(t, slices.EqualFunc(clean.buffers, dirty.buffers, bytes.Equal), "nothing of a reused buffer may be left")
	for i, o := range checked.Outlines {
		one, err := m.Project(schema, []int{i})
		require.NoError(t, err)
		_, err = one.Decode(arrow.NewSchema(schema.Fields()[i:i+1], nil))
		require.NoError(t, err, "a column on its own")
		if o != nil {
			requireOutlineBounds(t, o, rows.Column(i))
		}
	}
}

func requireOutlineBounds(t *testing.T, o *Outline, column arrow.Array) {
	const zoneRows = 45
	require.Equal(t, column.NullN(), o.Nulls)
	witnesses := o.Witnesses.Column(0)
	for from := 0; from < min(column.Len(), 10_000); from += zoneRows {
		to := min(from+zoneRows, column.Len())
		first, end, hasNulls := o.Range(from, to)
		least, greatest, nulls := first, first, 0
		for w := first; w < end; w++ {
			if compareValues(witnesses, w, witnesses, least) < 0 {
				least = w
			}
			if compareValues(witnesses, w, witnesses, greatest) > 0 {
				greatest = w
			}
		}
		for row := from; row < to; row++ {
			switch {
			case column.IsNull(row):
				nulls++
			case first == end || compareValues(column, row, witnesses, least) < 0 || compareValues(column, row, witnesses, greatest) > 0:
				t.Fatalf("row %d has %s, which is outside its outline", row, column.ValueStr(row))
			}
		}
		require.Equal(t, nulls > 0, hasNulls)
	}
}

// checkAsSent takes a message that may be malformed.
func checkAsSent(t *testing.T, schema *arrow.Schema, metadata, body []byte) {
	m, err := ParseMessageOrPlanes(metadata, body)
	if err == nil && m.Codec == Packed && m.plain() && m.DecodedSize() < 1<<20 {
		requireCheckAgreesWithDecoder(t, m, schema)
	}
}

// packedSeed has two columns, so that one can be made to depend on the other.
type packedSeed struct {
	schema         *arrow.Schema
	metadata, body []byte
}

func packedSeeds(t testing.TB) (seeds []packedSeed) {
	const rows = 70
	columns := packableColumns(t, rows)
	columns["hexadecimal"] = columnOf(t, arrow.BinaryTypes.String, rows, func(row int) string { return fmt.Sprintf("é-%016x", uint64(row)*goldenHash) })
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		pair := []arrow.Array{columns[name].Column(0), columns["codes"].Column(0)}
		schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: pair[0].DataType()}, {Name: "b", Type: pair[1].DataType()}}, nil)
		m, err := NewMessage(array.NewRecordBatch(schema, pair, rows), Packed)
		require.NoError(t, err)
		seeds = append(seeds, packedSeed{schema, m.Metadata(), bytes.Join(m.Body(), nil)})
	}
	return seeds
}

// FuzzPackedCheck also gives messages the schemas of others.
func FuzzPackedCheck(f *testing.F) {
	seeds := packedSeeds(f)
	for i, seed := range seeds {
		f.Add(uint8(i), seed.metadata, seed.body)
		f.Add(uint8(i+1), seed.metadata, seed.body)
	}
	f.Fuzz(func(t *testing.T, choice uint8, metadata, body []byte) {
		checkAsSent(t, seeds[int(choice)%len(seeds)].schema, metadata, body)
	})
}

func TestTheCheckAgreesWithTheDecoderWhicheverByteIsChanged(t *testing.T) {
	seeds := packedSeeds(t)
	for _, seed := range seeds {
		for _, other := range seeds {
			checkAsSent(t, other.schema, seed.metadata, seed.body)
		}
		sample := sweep.NewSample(t, 5) // one of the changes to each byte
		for _, part := range [][]byte{seed.metadata, seed.body} {
			for at, b := range part {
				for _, changed := range []byte{0, 0xFF, b + 1, b - 1, b ^ 0x80} {
					if !sample.Omits() {
						part[at] = changed
						checkAsSent(t, seed.schema, seed.metadata, seed.body)
					}
				}
				part[at] = b
			}
		}
	}
}

// FuzzPacking takes its input as the values of a column, and its first bytes also as the validity bitmap.
func FuzzPacking(f *testing.F) {
	types := []arrow.FixedWidthDataType{
		&arrow.Int8Type{}, &arrow.Uint16Type{}, &arrow.Int32Type{}, int64Type, &arrow.Float32Type{}, &arrow.Float64Type{}, &arrow.Decimal128Type{Precision: 38},
	}
	r := rand.New(rand.NewPCG(10, 10))
	for pattern := range patterns {
		for i, typ := range types {
			f.Add(patterned(r, pattern, typ, 70, nil).Column(0).Data().Buffers()[1].Bytes(), uint8(i), i%2 == 0)
		}
	}
	f.Fuzz(func(t *testing.T, input []byte, choice uint8, hasNulls bool) {
		typ := types[int(choice)%len(types)]
		rows := len(input) / typ.Bytes()
		plain := Message{Rows: int64(rows), version: metadataV5, nodes: []node{{length: int64(rows)}}, buffers: [][]byte{nil, input}}
		if hasNulls {
			plain.nodes[0].nulls, plain.buffers[0] = 1, input[:(rows+7)/8]
		}
		packed, err := plain.Compress(arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ}}, nil), Packed)
		require.NoError(t, err)
		back, err := packed.Recompress(None)
		require.NoError(t, err)
		require.True(t, slices.EqualFunc(plain.buffers, back.buffers, bytes.Equal))
	})
}

func hexBuffers(t *testing.T, texts ...string) (buffers [][]byte) {
	for _, text := range texts {
		b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
		require.NoError(t, err)
		buffers = append(buffers, b)
	}
	return buffers
}

const hexPadding, hexRaw = " 00000000000000 ", "ffffffffffffffff "

// The first has the 16-bit integers 70, null, 90 and 90. Its codes are 0, 2 and 3, of which the last exceeds the span.
func TestGoldenPackedArraysDecode(t *testing.T) {
	for name, c := range map[string]struct{ stored, want []string }{
		"a factor, a null, and a code beyond the span": {
			[]string{hexRaw + "0d", "0800000000000000 03 01 02 04 0a  03 02 00 0e 02 38" + hexPadding},
			[]string{"0d", "4600 0000 5a00 5a00"},
		},
		"text": {
			[]string{"", "1000000000000000 04 02 04 03 01  02 02 00 02 02 08" + hexPadding + "03 01 00 00 01 05" + hexPadding, "0500000000000000 05" + hexRaw + "616263"},
			[]string{"", "00000000 02000000 03000000 05000000", "6263616263"},
		},
		"steps, and a rest": {
			[]string{"", "0400000000000000 03 00 01 03 01  03 81 00 01 07 05 06 04" + hexPadding + "ee"},
			[]string{"", "ff0206 ee"},
		},
		"a dictionary of floats": {
			[]string{"", "0c00000000000000 03 06 04 03 01  02 04 00 0a 0a a0" + hexPadding + "03 01 00 00 01 06" + hexPadding},
			[]string{"", "0000003f 0000c03f 0000c03f"},
		},
		"hexadecimal records": {
			[]string{"1000000000000000 06 61 04 02 002d0000 1ab2fc 0102030405060708"},
			[]string{"612d3132 622d6366 0102030405060708"},
		},
		"wide integers": {
			[]string{"", "1000000000000000 03 00 10 01 01  01 00 00 03 00" + hexPadding},
			[]string{"", "feffffffffffffff ffffffffffffffff"},
		},
	} {
		plain, err := Message{Codec: Packed, buffers: hexBuffers(t, c.stored...)}.Recompress(None)
		require.NoError(t, err, name)
		require.Equal(t, fmt.Sprintf("%x", hexBuffers(t, c.want...)), fmt.Sprintf("%x", plain.buffers), name)
	}
}

func TestMalformedPackedArraysAreRefusedBeforeAllocating(t *testing.T) {
	for want, stored := range map[string]string{
		"overflow their type":    "0100000000000000 03 00 01 01 01  01 00 00 fe01 01" + hexPadding,
		"overflow their":         "0800000000000000 03 00 08 01 ffffffffffffffff7f  01 00 00 04 00" + hexPadding,
		"malformed packed array": "0100000000000000 03 00 01 ffffffff7f 01  01 00 00 00 00" + hexPadding,
		"packed integers":        "0100000000000000 03 00 01 01 01  ffffffff7f 00 00 00 00" + hexPadding,
		"outside the dictionary": "0100000000000000 03 02 01 01 01  01 00 00 00 00" + hexPadding + "01 00 00 00 01" + hexPadding,
		"bitmap is too short":    "0100000000000000 03 01 01 01 01  01 00 00 00 00" + hexPadding,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Message{Codec: Packed, buffers: hexBuffers(t, "", stored)}.Recompress(None)
		runtime.ReadMemStats(&after)
		require.ErrorIs(t, err, ErrCorrupt)
		require.ErrorContains(t, err, want)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20))
	}
}

func TestAPackedBufferCannotDependOnAnotherColumn(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: &arrow.Int8Type{}}, {Name: "b", Type: &arrow.Int8Type{}}}, nil)
	packedBitmap := "0100000000000000 03 01 01 01 01  01 00 00 02 00" + hexPadding
	m := Message{Rows: 1, Codec: Packed, version: metadataV5, nodes: []node{{length: 1}, {length: 1}}}
	m.buffers = hexBuffers(t, "", hexRaw+"01", packedBitmap, hexRaw+"07")
	_, err := m.CheckPacked(schema, noColumn, nil)
	require.ErrorContains(t, err, "not in its place")
}
