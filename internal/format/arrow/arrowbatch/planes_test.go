package arrowbatch

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// requireRoundTrip checks that a batch comes back from our own codecs bit for bit, whole and projected.
func requireRoundTrip(t *testing.T, rows arrow.RecordBatch) {
	t.Helper()
	requireRoundTripWith(t, rows, Planes, planesMagic)
	requireRoundTripWith(t, rows, Packed, packedMagic)
}

func requireRoundTripWith(t *testing.T, rows arrow.RecordBatch, codec Codec, magic byte) {
	t.Helper()
	schema := rows.Schema()
	raw, err := Encode(noWriter, rows, make([]byte, rows.NumRows()), None) // the change vector misaligns the buffers
	require.NoError(t, err)
	stored, err := raw.Compress(schema, codec)
	require.NoError(t, err, schema)
	require.NoError(t, stored.Verify())
	require.Equal(t, magic, stored[magicAt])
	back, err := stored.Recompress(None)
	require.NoError(t, err, schema)
	require.True(t, bytes.Equal(raw, back), schema)

	direct, err := Encode(noWriter, rows, make([]byte, rows.NumRows()), codec)
	require.NoError(t, err)
	require.True(t, bytes.Equal(stored, direct), schema)

	last := schema.NumFields() - 1
	projected, err := stored.Project(schema, []int{last})
	require.NoError(t, err)
	lastSchema := arrow.NewSchema(schema.Fields()[last:], nil)
	got, err := projected.Decode(lastSchema)
	require.NoError(t, err)
	joiner := NewJoiner(schema, []int{last})
	_, err = joiner.Add(stored, math.MaxInt64)
	require.NoError(t, err)
	joined, err := joiner.Rows(lastSchema)
	require.NoError(t, err)
	want := rowcodec.Values(rows.Column(last))
	for _, column := range []arrow.Array{got.Column(0), joined.Column(0)} {
		value := rowcodec.Values(column)
		for i := 0; i < column.Len(); i += 7 {
			require.Equal(t, fmt.Sprintf("%v", want(i)), fmt.Sprintf("%v", value(i)), schema) // as text, for NaN
		}
	}
}

func TestPlanesKeepNestedColumnsNullsAndSlices(t *testing.T) {
	r := rand.New(rand.NewPCG(4, 4))
	for range 200 {
		rows := arrowtest.Random(r)
		times := 1 + r.IntN(20)
		var columns []arrow.Array
		for _, column := range rows.Columns() {
			columns = append(columns, rowcodec.Concatenate(slices.Repeat([]arrow.Array{column}, times)...))
		}
		n := rows.NumRows() * int64(times)
		first := r.Int64N(1 + n/4)
		requireRoundTrip(t, array.NewRecordBatch(rows.Schema(), columns, n).NewSlice(first, n-r.Int64N(1+n/4)))
	}
}

// patterns return the value of a row, of which an integer of some bits takes the low ones.
var patterns = map[string]func(r *rand.Rand, row, bits uint64) uint64{
	"constant":   func(*rand.Rand, uint64, uint64) uint64 { return math.MaxUint64 },
	"random":     func(r *rand.Rand, _, _ uint64) uint64 { return r.Uint64() },
	"near zero":  func(r *rand.Rand, _, _ uint64) uint64 { return r.Uint64N(100) - 50 },
	"three":      func(r *rand.Rand, _, _ uint64) uint64 { return r.Uint64N(1 << 20) },
	"descending": func(_ *rand.Rand, row, _ uint64) uint64 { return 40 - 3*row },
	"overflow":   func(_ *rand.Rand, row, bits uint64) uint64 { return 1<<(bits-1) - 20 + row },
	"hashes":     func(r *rand.Rand, _, _ uint64) uint64 { return r.Uint64N(50) * 0x9E3779B97F4A7C15 },
	"jumps":      func(_ *rand.Rand, row, bits uint64) uint64 { return row/20<<(bits-1) + row/20 },
	"extremes": func(r *rand.Rand, _, bits uint64) uint64 {
		return []uint64{0, 1, math.MaxUint64, 1 << (bits - 1), 1<<(bits-1) - 1}[r.IntN(5)]
	},
}

func patterned(r *rand.Rand, pattern string, typ arrow.FixedWidthDataType, rows int, validity []byte) arrow.RecordBatch {
	var values []byte
	width := min(typ.Bytes(), 8)
	for row := range rows * typ.Bytes() / width {
		values = le.AppendUint64(values, patterns[pattern](r, uint64(row), uint64(8*width)))[:len(values)+width]
	}
	buffers, nulls := []*memory.Buffer{nil, memory.NewBufferBytes(values)}, 0
	if validity != nil {
		buffers[0], nulls = memory.NewBufferBytes(validity), array.UnknownNullCount
	}
	column := array.MakeFromData(array.NewData(typ, rows, buffers, nil, nulls, 0))
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ, Nullable: true}}, nil), []arrow.Array{column}, int64(rows))
}

var int64Type = &arrow.Int64Type{}

func TestPlanesKeepEveryValueOfEveryFixedType(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	for _, typ := range []arrow.FixedWidthDataType{
		&arrow.Int8Type{}, &arrow.Int16Type{}, &arrow.Int32Type{}, int64Type, &arrow.Uint8Type{}, &arrow.Uint16Type{}, &arrow.Uint32Type{},
		&arrow.Uint64Type{}, &arrow.Date32Type{}, &arrow.Date64Type{}, &arrow.Time32Type{}, &arrow.Time64Type{Unit: arrow.Nanosecond},
		&arrow.TimestampType{Unit: arrow.Nanosecond}, &arrow.DurationType{}, &arrow.Float16Type{}, &arrow.Float32Type{}, &arrow.Float64Type{},
		&arrow.Decimal32Type{Precision: 9}, &arrow.Decimal64Type{Precision: 18}, &arrow.Decimal128Type{Precision: 38},
		&arrow.Decimal256Type{Precision: 76}, &arrow.MonthDayNanoIntervalType{}, &arrow.FixedSizeBinaryType{ByteWidth: 3},
	} {
		for pattern := range patterns {
			for _, count := range []int{minIntegers - 1, minIntegers, 301} {
				for _, rows := range []arrow.RecordBatch{
					patterned(r, pattern, typ, count, nil),
					patterned(r, pattern, typ, count+9, bytes.Repeat([]byte{0b1011_0111}, count)).NewSlice(3, int64(count)+3),
				} {
					raw, err := NewMessage(rows, None)
					require.NoError(t, err)
					for _, codec := range []Codec{Planes, Packed} {
						stored, err := raw.Compress(rows.Schema(), codec)
						require.NoError(t, err)
						back, _, err := stored.Decompress(bytes.Repeat([]byte{0xAA}, stored.DecompressSpace()))
						require.NoError(t, err)
						require.Equal(t, raw.Body(), back.Body(), "%s %s", pattern, typ)
					}
				}
			}
		}
	}
	for pattern := range patterns {
		requireRoundTrip(t, patterned(r, pattern, int64Type, 70_000, nil)) // a plane of several zstd blocks
	}
}

func TestPlanesAreSmallerThanZstdOrAboutAsSmall(t *testing.T) {
	for pattern, ratio := range map[string]float64{"near zero": 0.6, "three": 0.9, "descending": 0.01, "hashes": 1.01, "random": 1} {
		rows := patterned(rand.New(rand.NewPCG(6, 6)), pattern, int64Type, 10_000, nil)
		planes, err := NewMessage(rows, Planes)
		require.NoError(t, err)
		plain, err := NewMessage(rows, Zstd)
		require.NoError(t, err)
		require.LessOrEqual(t, float64(planes.Size()), ratio*float64(plain.Size()), pattern)
	}
}

// rawFrame is a zstd frame that has up to 255 bytes uncompressed.
func rawFrame(content string) string {
	n := len(content) / 2
	return fmt.Sprintf("28b52ffd20%02x%02x%02x00%s", n, (n<<3|1)&0xFF, n>>5, content)
}

func TestGoldenPlanesDecode(t *testing.T) {
	for stored, want := range map[string]string{
		"0700000000000000" + "01020103" + "feff03" + rawFrame("000305") + rawFrame("ee"): "feff" + "0100" + "0300" + "ee",
		"0c00000000000000" + "02040203" + "0a" + rawFrame("000300") + rawFrame("000002"): "0a000000" + "08000000" + "08010000",
		"1000000000000000" + "01080002" + "07":                                           "0700000000000000" + "0700000000000000",
		"0200000000000000" + "00" + rawFrame("6162"):                                     "6162",
		"ffffffffffffffff" + "6162":                                                      "6162",
	} {
		b, err := hex.DecodeString(stored)
		require.NoError(t, err)
		raw, err := Planes.decompress(b, nil)
		require.NoError(t, err, stored)
		require.Equal(t, want, hex.EncodeToString(raw))
	}
}

func TestPlanesAreRefusedOutsideABatchOfTheirVersion(t *testing.T) {
	rows := patterned(nil, "descending", int64Type, 100, nil)
	m, err := NewMessage(rows, Planes)
	require.NoError(t, err)
	_, err = ParseMessage(m.Metadata(), bytes.Join(m.Body(), nil))
	require.ErrorContains(t, err, "unknown compression")
	b, err := Assemble(noWriter, m, nil)
	require.NoError(t, err)
	b[magicAt] = Magic
	_, err = b.Message()
	require.ErrorIs(t, err, ErrCorrupt)
}

func TestTheSizesOfPlanesAreCheckedBeforeAllocating(t *testing.T) {
	rows := patterned(nil, "descending", int64Type, 100, nil)
	for _, c := range []struct {
		size, count  uint64
		width, plane byte
		want         error
	}{
		{1 << 40, 1 << 37, 8, 8, ErrTooLarge}, {800, 1 << 30, 8, 1, ErrCorrupt}, {800, 1 << 61, 8, 8, ErrCorrupt},
		{800, 100, 8, 255, ErrCorrupt}, {800, 100, 0, 0, ErrCorrupt}, {800, 100, 3, 1, ErrCorrupt}, {800, 100, 8, 1, ErrCorrupt},
	} {
		m, err := NewMessage(rows, Planes)
		require.NoError(t, err)
		header := append(le.AppendUint64(nil, c.size), fromMinimum, c.width, c.plane)
		m.buffers[1] = append(binary.AppendUvarint(header, c.count), 0)
		b, err := Assemble(noWriter, m, nil)
		require.NoError(t, err)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err = b.Decode(rows.Schema())
		runtime.ReadMemStats(&after)
		require.ErrorIs(t, err, c.want, c)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20))
	}
}

// FuzzPlanes takes its input both as a stored buffer and as integers to store.
func FuzzPlanes(f *testing.F) {
	r := rand.New(rand.NewPCG(7, 7))
	for pattern := range patterns {
		for shift, typ := range []arrow.FixedWidthDataType{&arrow.Int8Type{}, &arrow.Int16Type{}, &arrow.Int32Type{}, int64Type} {
			m, err := NewMessage(patterned(r, pattern, typ, 70, nil), Planes)
			require.NoError(f, err)
			f.Add(m.buffers[1], uint8(shift))
		}
	}
	f.Fuzz(func(t *testing.T, input []byte, choice uint8) {
		if size := Planes.decodedSize(input); size >= 0 && size <= 1<<20 {
			zeroed, err := Planes.decompress(input, nil)
			dirty, dirtyErr := Planes.decompress(input, bytes.Repeat([]byte{0xAA}, Planes.spaceFor(input)))
			require.Equal(t, err == nil, dirtyErr == nil)
			if err == nil {
				require.Len(t, zeroed, int(size))
				require.True(t, bytes.Equal(zeroed, dirty), "nothing of a reused buffer may be left")
			}
		}
		width := 1 << (choice % 4)
		stored, err := Planes.compress(input, integers{width: width, count: max(len(input)/width-int(choice/64), 0)})
		require.NoError(t, err)
		back, err := Planes.decompress(stored, nil)
		require.NoError(t, err)
		require.True(t, bytes.Equal(input, back))
	})
}
