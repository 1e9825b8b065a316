package laketable_test

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal256"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func leafTypes() []arrow.DataType {
	types := []arrow.DataType{
		arrow.FixedWidthTypes.MonthInterval, arrow.FixedWidthTypes.DayTimeInterval, arrow.FixedWidthTypes.MonthDayNanoInterval,
		&arrow.Decimal32Type{Precision: 7, Scale: 2}, &arrow.Decimal64Type{Precision: 15, Scale: 3}, &arrow.Decimal128Type{Precision: 5, Scale: -2},
		&arrow.Decimal128Type{Precision: 3, Scale: 5}, &arrow.Decimal256Type{Precision: 20, Scale: 2}, &arrow.Decimal256Type{Precision: 76, Scale: 10},
		extensions.NewUUIDType(),
	}
	for i, name := range strings.Split("null bool int8 int16 int32 int64 uint8 uint16 uint32 uint64 float16 float32 float64 string large_string "+
		"binary large_binary binary(3) date date64 time(s) time(ms) time(us) time(ns) timestamp(s) timestamp(ms,UTC) timestamp(us,Europe/Paris) "+
		"timestamp(ns) timestamp(ns,UTC) duration(s) duration(ns) decimal(9,2) decimal(18,0) decimal(38,10)", " ") {
		types = append(types, arrowtest.Schema(fmt.Sprint("c", i, " ", name)).Field(0).Type)
	}
	return types
}

func nullable(name string, t arrow.DataType) arrow.Field {
	return arrow.Field{Name: name, Type: t, Nullable: true}
}

// randomRows returns rows with extreme values, and with elements below null lists.
func randomRows(r *rand.Rand, schema *arrow.Schema, n int) arrow.RecordBatch {
	var columns []arrow.Array
	for _, f := range schema.Fields() {
		columns = append(columns, array.MakeFromData(randomData(r, f, n)))
	}
	return array.NewRecordBatch(schema, columns, int64(n))
}

func randomData(r *rand.Rand, f arrow.Field, n int) arrow.ArrayData {
	if f.Type.ID() == arrow.NULL {
		return array.NewNull(n).Data()
	}
	buffers := [][]byte{nil}
	if f.Nullable && f.Type.ID() != arrow.SPARSE_UNION {
		buffers[0] = randomBytes(r, n/8+1)
	}
	childRows := n
	switch t := f.Type.(type) {
	case *arrow.BooleanType:
		buffers = append(buffers, randomBytes(r, n/8+1))
	case *arrow.StructType:
	case *arrow.FixedSizeListType:
		childRows *= int(t.Len())
	case *arrow.SparseUnionType:
		buffers = append(buffers, make([]byte, n))
		for i := range n {
			buffers[1][i] = byte(t.TypeCodes()[r.IntN(t.NumFields())])
		}
	case arrow.FixedWidthDataType:
		var values []byte
		for range n {
			values = append(values, randomValue(r, t)...)
		}
		buffers = append(buffers, values)
	default:
		width, text := t.Layout().Buffers[1].ByteWidth, []byte{}
		offsets := make([]byte, width)
		childRows = 0
		for range n {
			if arrow.IsNested(t.ID()) {
				childRows += r.IntN(3)
			} else {
				text = append(text, strings.Repeat([]string{"a", "é", "\U0010FFFF", "\x00"}[r.IntN(4)], r.IntN(3)*r.IntN(30))...)
				childRows = len(text)
			}
			offsets = append(offsets, arrow.GetBytes([]int64{int64(childRows)})[:width]...)
		}
		buffers = append(buffers, offsets, text)[:len(t.Layout().Buffers)]
	}
	var children []arrow.ArrayData
	if nested, ok := f.Type.(arrow.NestedType); ok {
		for _, child := range nested.Fields() {
			children = append(children, randomData(r, child, childRows))
		}
	}
	wrapped, nulls := make([]*memory.Buffer, len(buffers)), 0
	for i, b := range buffers {
		if b != nil {
			wrapped[i] = memory.NewBufferBytes(b)
		}
	}
	for i := 0; i < n && buffers[0] != nil; i++ {
		nulls += int(^buffers[0][i/8] >> (i % 8) & 1)
	}
	return array.NewData(f.Type, n, wrapped, children, nulls, 0)
}

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func randomValue(r *rand.Rand, t arrow.FixedWidthDataType) []byte {
	size := t.BitWidth() / 8
	within := func(low, high int64) []byte { return arrow.GetBytes([]int64{low + r.Int64N(high-low)})[:size] }
	switch t := t.(type) {
	case arrow.DecimalType:
		digits := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(t.GetPrecision())), nil)
		value := new(big.Int).Mod(new(big.Int).SetBytes(randomBytes(r, r.IntN(40))), digits)
		return arrow.GetBytes([]decimal256.Num{decimal256.FromBigInt(value.Mul(value, big.NewInt(1-2*r.Int64N(2))))})[:size]
	case *arrow.TimestampType:
		limit := 4e18 / int64(t.Unit.Multiplier())
		return within(-limit, limit)
	case *arrow.Time32Type, *arrow.Time64Type:
		return within(0, 86400e9/int64(t.(arrow.TemporalWithUnit).TimeUnit().Multiplier()))
	case *arrow.Date32Type:
		return within(-100_000, 100_000)
	case *arrow.Date64Type:
		return within(-1e12, 1e12)
	case *arrow.Float64Type:
		return arrow.GetBytes([]float64{[]float64{0, math.Copysign(0, -1), math.NaN(), math.Inf(-1), r.NormFloat64()}[r.IntN(5)]})
	case *arrow.Float32Type:
		return arrow.GetBytes([]float32{[]float32{0, float32(math.Copysign(0, -1)), float32(r.NormFloat64())}[r.IntN(3)]})
	case *arrow.Float16Type:
		return arrow.GetBytes([]uint16{uint16(0x400 + r.IntN(0x7801) + r.IntN(2)<<15)})
	}
	if r.IntN(4) == 0 && size <= 8 {
		return within(-1, 1)
	}
	return randomBytes(r, size)
}

func requireRoundTrip(t *testing.T, f *fixture, rows arrow.RecordBatch) {
	require.NoError(t, laketable.Check(f.def))
	require.NoError(t, laketable.CheckRows(rows))
	f.append(first, rows)
	f.use(f.storage, f.table.Pointer())
	all, _ := f.read(first, laketable.ReadOptions{To: rows.NumRows(), Columns: f.newest()})
	require.Len(t, all, 1)
	message, err := arrowbatch.NewMessage(all[0].Batch, arrowbatch.None)
	require.NoError(t, err)
	read, err := message.Decode(rows.Schema()) // which validates
	require.NoError(t, err)
	for c, field := range rows.Schema().Fields() {
		require.True(t, arrow.TypeEqual(field.Type, all[0].Batch.Column(c).DataType()), field.Type)
		want, got := rowcodec.Values(rows.Column(c)), rowcodec.Values(read.Column(c))
		for row := range int(rows.NumRows()) {
			require.Equal(t, want(row), got(row), "%s, row %d", field.Type, row)
		}
	}
}

func containersOf(t arrow.DataType) []arrow.Field {
	return []arrow.Field{
		nullable("plain", t), {Name: "required", Type: t}, nullable("list", arrow.ListOf(t)), nullable("large", arrow.LargeListOfNonNullable(t)),
		nullable("fixed", arrow.FixedSizeListOf(2, t)), nullable("map", arrow.MapOf(arrow.PrimitiveTypes.Uint8, t)),
		nullable("struct", arrow.StructOf(nullable("a", t), arrow.Field{Name: "b", Type: t}, arrow.Field{Name: "c", Type: arrow.StructOf(arrow.Field{Name: "d", Type: t})})),
		nullable("union", arrow.SparseUnionOf([]arrow.Field{nullable("a", t), nullable("b", arrow.ListOf(t))}, []arrow.UnionTypeCode{7, 2})),
	}
}

func TestEveryTypeReadsBackUnchanged(t *testing.T) {
	for i, leaf := range leafTypes() {
		t.Run(leaf.String(), func(t *testing.T) {
			f := newFixture(t, arrow.NewSchema(containersOf(leaf), nil))
			requireRoundTrip(t, f, randomRows(rand.New(rand.NewPCG(1, uint64(i))), f.newest().Schema, 60).NewSlice(3, 57))
		})
	}
}

func TestNestedTypesReadBackUnchanged(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(15, 60)) {
		r := rand.New(rand.NewPCG(2, seed))
		schema := arrowcast.PlainSchema(arrowtest.Random(r).Schema())
		t.Run(fmt.Sprint(seed), func(t *testing.T) { requireRoundTrip(t, newFixture(t, schema), randomRows(r, schema, 1+r.IntN(30))) })
	}
}

func TestEnginesSeeTheStatedValues(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("u uint64, at timestamp(ns), d duration(ms), wide decimal(40, 2), nothing null, s struct<n null>"))
	f.append(first, f.rows(`["18446744073709551615", "1969-12-31T23:59:59.999999999", "1500ms", "-0.05", null, {"n":null}]`))
	require.Equal(t, []string{`["18446744073709551615","1969-12-31T23:59:59.999999",1500,"-0.05",{"_empty":null}]`}, f.engineLines())
	require.Equal(t, []string{
		`column "at": nanoseconds are rounded down to microseconds`, `column "d": a duration is a count of ms`,
		`column "wide": a decimal of more than 38 digits is text`,
	}, f.table.Notes(f.def))
}

func TestWhatIcebergCannotHoldIsRefused(t *testing.T) {
	twice := arrow.StructOf(nullable("a", arrow.BinaryTypes.String), nullable("a", arrow.BinaryTypes.String))
	for _, field := range []arrow.Field{
		nullable("_tidemark_commit_time", arrow.PrimitiveTypes.Int64), nullable("s", twice),
		nullable("b", &arrow.FixedSizeBinaryType{}), nullable("d", arrow.ListOf(&arrow.Decimal128Type{Precision: 38, Scale: -1})),
	} {
		require.ErrorIs(t, laketable.Check(newFixture(t, arrow.NewSchema([]arrow.Field{field}, nil)).def), laketable.ErrUnsupported, field)
	}
	for _, dataType := range []arrow.DataType{arrow.FixedWidthTypes.Timestamp_ms, arrow.FixedWidthTypes.Date64, &arrow.Decimal64Type{Precision: 3}} {
		f := newFixture(t, arrow.NewSchema([]arrow.Field{nullable("far", dataType)}, nil))
		values := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes([]int64{math.MaxInt64}))}
		rows := array.NewRecordBatch(f.newest().Schema, []arrow.Array{array.MakeFromData(array.NewData(dataType, 1, values, nil, 0, 0))}, 1)
		require.ErrorIs(t, laketable.CheckRows(rows), laketable.ErrUnsupported)
		_, err := f.table.Append(f.ctx, f.def, first, sourceOf(f.batch(first, rows)), laketable.AppendOptions{})
		require.ErrorContains(t, err, `column "far"`)
	}
}

func TestOnlySchemaChangesThatEnginesFollowAreAccepted(t *testing.T) {
	for change, accepted := range map[string]bool{
		"int8 to int64": true, "uint32 to int64": true, "float16 to float64": true, "decimal(5,2) to decimal(30,2)": true, "uint64 to decimal(25,0)": true,
		"timestamp(s) to timestamp(ns)": true, "time(s) to time(ns)": true, "date to date64": true, "string to large_string": true, "null to list<int8>": true,
		"struct<a null> to struct<a int8, b string>": true, "list<null> to list<string>": true, "list<int8, 2> to list<int64>": true,
		"int32 to float64": false, "uint32 to uint64": false, "int32 to decimal(12,0)": false, "decimal(5,2) to decimal(6,3)": false, "binary(2) to binary": false,
		"decimal(38,0) to decimal(40,0)": false, "duration(s) to duration(ms)": false, "list<null> to list<int8>": false,
	} {
		from, to, _ := strings.Cut(change, " to ")
		f := newFixture(t, arrowtest.Schema("c "+from))
		rows := randomRows(rand.New(rand.NewPCG(3, 3)), f.newest().Schema, 20)
		f.append(first, rows)
		f.alter(arrowtest.Schema("c " + to))
		err := laketable.CheckChange(f.def.Versions[0], f.newest())
		if !accepted {
			require.ErrorIs(t, err, laketable.ErrUnsupported, change)
			_, err = f.table.Commit(f.ctx, f.def, nil, f.policy)
			require.ErrorIs(t, err, laketable.ErrUnsupported, change)
			continue
		}
		require.NoError(t, err, change)
		f.commit()
		want, err := arrowcast.ByID(f.def.Versions[0], f.newest()).Convert(rows)
		require.NoError(t, err)
		require.Equal(t, arrowtest.Lines(want), f.lines(first), change)
		require.Equal(t, 1, f.engine().Current().SchemaID)
	}
}
