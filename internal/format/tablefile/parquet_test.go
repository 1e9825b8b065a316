package tablefile

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/schema"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

var required, optional, repeated = parquet.Repetitions.Required, parquet.Repetitions.Optional, parquet.Repetitions.Repeated

func leaf(name string, repetition parquet.Repetition, physical parquet.Type, logical schema.LogicalType, length int) schema.Node {
	return schema.Must(schema.NewPrimitiveNodeLogical(name, repetition, logical, physical, length, -1))
}

func list(name string, repetition parquet.Repetition, child schema.Node) schema.Node {
	return schema.Must(schema.NewGroupNodeLogical(name, repetition, schema.FieldList{child}, schema.NewListLogicalType(), -1))
}

// parquetOf returns a file of one leaf column, with pairs of metadata keys and values.
func parquetOf[T any](t *testing.T, column schema.Node, values []T, definitions, repetitions []int16, metadata ...string) string {
	var out bytes.Buffer
	w := file.NewParquetWriter(&out, schema.MustGroup(schema.NewGroupNode("schema", required, schema.FieldList{column}, -1)))
	group, err := w.AppendRowGroupChecked()
	require.NoError(t, err)
	chunk, err := group.NextColumn()
	require.NoError(t, err)
	_, err = chunk.(interface {
		WriteBatch([]T, []int16, []int16) (int64, error)
	}).WriteBatch(values, definitions, repetitions)
	require.NoError(t, err)
	for pair := range slices.Chunk(metadata, 2) {
		require.NoError(t, w.AppendKeyValueMetadata(pair[0], pair[1]))
	}
	require.NoError(t, w.Close())
	return out.String()
}

func int96File(t *testing.T, times ...time.Time) string {
	values := make([]parquet.Int96, len(times))
	for i, at := range times {
		midnight := time.Date(at.Year(), at.Month(), at.Day(), 0, 0, 0, 0, time.UTC)
		binary.LittleEndian.PutUint64(values[i][:], uint64(at.Sub(midnight)))
		binary.LittleEndian.PutUint32(values[i][8:], uint32(midnight.Unix()/86400+2_440_588))
	}
	return parquetOf(t, leaf("a", optional, parquet.Types.Int96, nil, -1), values, append(slices.Repeat([]int16{1}, len(times)), 0), nil)
}

func TestParquetTypesKeepTheirMeaning(t *testing.T) {
	first, last, fine := time.Time{}, time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), time.Date(2026, 1, 1, 0, 0, 0, 1, time.UTC)
	durations := base64.StdEncoding.EncodeToString(flight.SerializeSchema(schemaOf(t, "a list<duration(ms)>"), memory.DefaultAllocator))
	json := parquetOf(t, leaf("a", required, parquet.Types.ByteArray, schema.JSONLogicalType{}, -1), []parquet.ByteArray{[]byte(`["é\n"]`)}, nil, nil)
	uuid := parquetOf(t, leaf("a", required, parquet.Types.FixedLenByteArray, schema.UUIDLogicalType{}, 16), []parquet.FixedLenByteArray{[]byte("0123456789abcdef")}, nil, nil)
	// The union of logical types is field 10 of the column, and UUID is its field 14. There is no field 9.
	unknown := string(bytes.Replace([]byte(uuid), []byte("a\x6c\xec\x00"), []byte("a\x6c\x9c\x00"), 1))
	require.NotEqual(t, uuid, unknown)
	numbers := func(name string, metadata ...string) string {
		return parquetOf(t, leaf(name, required, parquet.Types.Int64, nil, -1), []int64{7, 8}, nil, nil, metadata...)
	}
	const index = `{"index_columns":[{"kind":"range","name":"id","start":10,"stop":14,"step":2}]}`
	for name, c := range map[string]struct {
		data, table, schema, want string
		opts                      Options
	}{
		"INT96 at both ends":   {data: int96File(t, first, last), schema: "a timestamp(us)", want: "a\n0001-01-01T00:00:00\n9999-12-31T23:59:59\n\"\"\n"},
		"INT96 in nanoseconds": {data: int96File(t, fine), schema: "a timestamp(ns)", want: "a\n2026-01-01T00:00:00.000000001\n\"\"\n"},
		"INT96 into a zone":    {data: int96File(t, last), table: "a timestamp(s, +02:00)", want: "a\n9999-12-31T23:59:59Z\n\"\"\n"},
		"INT96 of no unit":     {data: int96File(t, last, fine), table: "a string", want: "a\n9999-12-31T23:59:59\n2026-01-01T00:00:00.000000001\n\n"},
		"JSON":                 {data: json, schema: "a string not null", want: "a\n" + `"[""é\n""]"` + "\n"},
		"UUID as bytes":        {data: uuid, table: "a binary(16)", want: "a\n0123456789abcdef\n"},
		"UUID as text":         {data: uuid, table: "a string", want: "a\n30313233-3435-3637-3839-616263646566\n"},
		"unknown logical type": {data: unknown, schema: "a binary(16) not null", want: "a\n0123456789abcdef\n"},
		"two-level lists": {
			data:   parquetOf(t, list("a", required, list("array", repeated, leaf("array", repeated, parquet.Types.Int32, nil, -1))), []int32{1, 2, 3}, []int16{2, 2, 2}, []int16{0, 2, 1}),
			schema: "a list<list<int32>> not null", want: "a\n\"[[1,2],[3]]\"\n",
		},
		"durations": {
			data:   parquetOf(t, list("a", required, leaf("array", repeated, parquet.Types.Int64, nil, -1)), []int64{90}, []int16{1}, []int16{0}, arrowSchemaKey, durations),
			schema: "a list<duration(ms)> not null", want: "a\n" + `"[""90ms""]"` + "\n",
		},
		"a named range index":  {data: numbers("a", "pandas", index), want: "a,id\n7,10\n8,12\n"},
		"an unwanted index":    {data: numbers("a", "pandas", index), table: "a int8", want: "a\n7\n8\n"},
		"a bad stored schema":  {data: numbers("a", arrowSchemaKey, "?"), want: "a\n7\n8\n"},
		"numbers as Unix time": {data: numbers("a"), table: "a timestamp", opts: Options{Style: arrowtext.Style{Epoch: time.Millisecond}}, want: "a\n1970-01-01T00:00:00.007\n1970-01-01T00:00:00.008\n"},
	} {
		t.Run(name, func(t *testing.T) {
			out, inferred, err := convert(t, c.data, c.table, "csv", c.opts)
			require.NoError(t, err)
			require.Equal(t, c.want, out)
			if c.schema != "" {
				require.Equal(t, c.schema, inferred)
			}
		})
	}
	_, _, err := convert(t, int96File(t, last, fine), "", "csv", Options{})
	require.ErrorContains(t, err, `row 2, column "a": "2026-01-01T00:00:00.000000001" would lose digits as timestamp(us)`)
	_, _, err = convert(t, "PARE\x00\x00\x00\x00PARE", "", "csv", Options{})
	require.ErrorContains(t, err, "arrow-go cannot read: the file is encrypted")
}

func TestAnIndexWithoutANameIsLeftOutIfTheTableLacksIt(t *testing.T) {
	data, _, err := convert(t, "a,__index_level_0__\nx,4\n", "", "parquet", Options{})
	require.NoError(t, err)
	var notes string
	out, _, err := convert(t, data, "a string", "csv", Options{Note: func(s string) { notes += s }})
	require.NoError(t, err)
	require.Equal(t, "a\nx\n", out)
	require.Contains(t, notes, "__index_level_0__")
}

func TestINT96ThatOverflowedInSparkIsRestored(t *testing.T) {
	const microsPerDay = 86400 * 1_000_000
	micros := int64(9_089_380_393_200_000_000)
	julian := micros + 2_440_588*microsPerDay
	value := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, uint64(julian%microsPerDay*1000)), uint32(julian/microsPerDay))
	require.Equal(t, micros, int96Time(value).UnixMicro())
	require.True(t, fitsUnit(int96Time(value), arrow.Microsecond))
}

func TestEveryFormOfLegacyLZ4AndEmptyPagesAreDecoded(t *testing.T) {
	decode := func(id compress.Compression, size int, src []byte) ([]byte, error) {
		codec, err := compress.GetCodec(id)
		require.NoError(t, err)
		return compress.Decode(codec, make([]byte, size), src)
	}
	raw, err := compress.GetCodec(compress.Codecs.Lz4Raw)
	require.NoError(t, err)
	page := bytes.Repeat([]byte("abcd"), 100)
	size := func(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
	half := raw.Encode(nil, page[:200])
	chunk := append(size(len(half)), half...)
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	_, _ = w.Write(page)
	require.NoError(t, w.Close())
	for _, src := range [][]byte{raw.Encode(nil, page), frame.Bytes(), slices.Concat(size(200), chunk, size(200), chunk), slices.Concat(size(400), chunk, chunk)} {
		got, err := decode(compress.Codecs.Lz4, len(page), src)
		require.NoError(t, err)
		require.Equal(t, page, got)
	}
	_, err = decode(compress.Codecs.Lz4, len(page), slices.Concat(size(400), chunk))
	require.Error(t, err)
	c := compress.Codecs
	for _, id := range []compress.Compression{c.Snappy, c.Gzip, c.Brotli, c.Zstd, c.Lz4, c.Lz4Raw} {
		got, err := decode(id, 0, nil)
		require.NoError(t, err, id)
		require.Empty(t, got)
	}
}
