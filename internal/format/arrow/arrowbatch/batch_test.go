package arrowbatch

import (
	"bytes"
	"encoding/hex"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

var (
	goldenSchema = arrowtest.Schema("id int32 not null, v string")
	noWriter     = Header{WriterID: -1, Sequence: -1}
)

func golden(t testing.TB) Batch {
	b, err := hex.DecodeString(strings.Join(strings.Fields(`
		2c01000000000000 20010000 01 00c02cc899010000 05000000 a98e3b94 0200 01 01000000 3412000000000000 06000000 02000000
		ffffffffc8000000 14000000000000000c001600140013000c0004000c000000 2800000000000000140000000000000304000a0018000c00
		080004000a00000014000000680000000200000000000000 000000000500000000000000000000000000000000000000
		000000000000000008000000000000000800000000000000 010000000000000010000000000000000c00000000000000
		200000000000000001000000000000000000000002000000 020000000000000000000000000000000200000000000000 0100000000000000
		0a00000014000000 0100000000000000 00000000010000000100000000000000 6100000000000000`), ""))
	require.NoError(t, err)
	return b
}

func seal(b Batch) Batch {
	le.PutUint32(b[lengthAt:], uint32(len(b)-magicAt))
	le.PutUint32(b[crcAt:], crc32.Checksum(b[schemaAt:], castagnoli))
	return b
}

func TestGoldenBatchDecodesAndEncodes(t *testing.T) {
	b := golden(t)
	require.NoError(t, b.Verify())
	require.Equal(t, Header{BaseOffset: 300, Timestamp: 1760000000000, LeaderEpoch: 5, Rows: 2, SchemaID: 2, WriterID: 4660, Sequence: 6}, b.Header())
	rows, err := b.Decode(goldenSchema)
	require.NoError(t, err)
	require.Equal(t, `[10,"a"] [20,null]`, arrowtest.Text(rows))

	again, err := Encode(b.Header(), rows, nil, None)
	require.NoError(t, err)
	again.Stamp(300, 1760000000000, 5)
	require.Equal(t, b, again)
}

func TestChangeVectorFollowsTheHeader(t *testing.T) {
	changes := []byte{Append, Insert, UpdateBefore, UpdateAfter, Delete}
	b, err := Encode(noWriter, arrowtest.Rows(t, goldenSchema, strings.Repeat(`[1,"a"]`, 5)), changes, None)
	require.NoError(t, err)
	require.Zero(t, b[attributesAt])
	require.Equal(t, Batch{0, 1, 2, 3, 4, 0xFF}, b[52:58])
	require.Equal(t, changes, b.Changes())
	b[53] = 5
	require.ErrorContains(t, seal(b).Verify(), "unknown change type 5 in row 1")
}

func TestOnlyTheAssignedFieldsAreOutsideTheCRC(t *testing.T) {
	for bit := range 8 * len(golden(t)) {
		b, at := golden(t), bit/8
		b[at] ^= 1 << (bit % 8)
		require.Equal(t, at < 8 || (at >= 13 && at < 25), b.Verify() == nil, "byte %d", at)
	}
}

func TestMalformedBatchesAreRefused(t *testing.T) {
	for want, change := range map[string]func(Batch){
		"format version 3":       func(b Batch) { b[magicAt] = 3 },
		"version 2 does not go":  func(b Batch) { b[magicAt] = 2 },
		"unknown attributes":     func(b Batch) { b[attributesAt] = 17 },
		"source trailer":         func(b Batch) { b[attributesAt] |= hasSource },
		"schema id":              func(b Batch) { b[schemaAt+1] = 0x80 },
		"last offset delta":      func(b Batch) { b[deltaAt] = 2 },
		"with sequence -1":       func(b Batch) { le.PutUint32(b[sequenceAt:], 1<<32-1) },
		"the message has 2 rows": func(b Batch) { b[deltaAt], b[rowsAt] = 2, 3 },
		"outside the body":       func(b Batch) { b[0xd4] = 100 },
		"not valid utf8":         func(b Batch) { b[0x124] = 0xFF },
		"monotonically":          func(b Batch) { b[0x11c] = 0 },
		"number of nulls":        func(b Batch) { b[0x10c] = 3 },
	} {
		b := golden(t)
		change(b)
		err := seal(b).Verify()
		if err == nil {
			_, err = b.Decode(goldenSchema)
		}
		require.ErrorIs(t, err, ErrCorrupt, want)
		require.ErrorContains(t, err, want)
	}
}

func TestProjectionEqualsDecodingAndDroppingColumns(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for i := range 300 {
		rows := arrowtest.Random(r)
		b, err := Encode(noWriter, rows, make([]byte, rows.NumRows()), Codec(i%3))
		require.NoError(t, err)
		require.NoError(t, b.Verify())

		positions := r.Perm(int(rows.NumCols()))[:1+r.Int64N(rows.NumCols())]
		var fields []arrow.Field
		var columns []arrow.Array
		for _, at := range positions {
			fields, columns = append(fields, rows.Schema().Field(at)), append(columns, rows.Column(at))
		}
		want := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
		projected, err := b.Project(rows.Schema(), positions)
		require.NoError(t, err)
		require.LessOrEqual(t, len(projected), len(b))
		got, err := projected.Decode(want.Schema())
		require.NoError(t, err, want.Schema())
		require.Equal(t, arrowtest.Text(want), arrowtest.Text(got))

		reference, err := ipc.NewReader(bytes.NewReader(append(EncodeSchema(want.Schema()), projected[HeaderSize+rows.NumRows():]...)))
		require.NoError(t, err)
		require.True(t, reference.Next(), reference.Err())
		for c, column := range reference.RecordBatch().Columns() {
			require.Equal(t, got.Column(c).Len(), column.Len())
			want, read := rowcodec.Values(got.Column(c)), rowcodec.Values(column)
			for row := range column.Len() {
				require.Equal(t, want(row), read(row))
			}
		}
	}
}

func TestDeclaredSizesAreCheckedBeforeAllocating(t *testing.T) {
	schema := arrowtest.Schema("v string")
	rows := arrowtest.Rows(t, schema, `["`+strings.Repeat("a", 1<<20)+`"]`)
	for _, codec := range []Codec{LZ4, Zstd} {
		for size, want := range map[uint64]error{MaxDecodedBytes + 1: ErrTooLarge, 1 << 62: ErrTooLarge, 1 << 63: ErrCorrupt, 10: ErrCorrupt, 2 << 20: ErrCorrupt} {
			m, err := NewMessage(rows, codec)
			require.NoError(t, err)
			le.PutUint64(m.buffers[2], size)
			b, err := Assemble(noWriter, m, nil)
			require.NoError(t, err)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err = b.Decode(schema)
			runtime.ReadMemStats(&after)
			require.ErrorIs(t, err, want)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20))
		}
	}
}

func TestSchemaLimits(t *testing.T) {
	nested := func(depth int) []byte {
		typ := arrow.DataType(arrow.Null)
		for range depth - 1 {
			typ = arrow.ListOf(typ)
		}
		return EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ}}, nil))
	}
	_, err := DecodeSchema(nested(32))
	require.NoError(t, err)
	_, err = DecodeSchema(nested(33))
	require.ErrorContains(t, err, "nested more than 32 deep")
	_, err = DecodeSchema(EncodeSchema(arrow.NewSchema(slices.Repeat(goldenSchema.Fields(), 2049), nil)))
	require.ErrorContains(t, err, "more than 4096 fields")
}

func TestSplitKeepsEveryRowInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	for range 200 {
		rows := arrowtest.Random(r)
		messages, err := Split(rows, 300, 7)
		require.NoError(t, err)
		var got []string
		for _, m := range messages {
			require.True(t, m.Rows == 1 || (m.Rows <= 7 && m.Size() <= 300))
			part, err := m.Decode(rows.Schema())
			require.NoError(t, err)
			got = append(got, arrowtest.Lines(part)...)
		}
		require.Equal(t, arrowtest.Lines(rows), got)
	}
}

func TestAnEmptyDenseUnionIsDecoded(t *testing.T) {
	union := arrow.DenseUnionOf(goldenSchema.Fields(), []arrow.UnionTypeCode{0, 1})
	schema := arrow.NewSchema([]arrow.Field{{Name: "u", Type: union}, {Name: "l", Type: arrow.ListOf(union)}}, nil)
	payload, err := ipc.GetRecordBatchPayload(Empty(schema))
	require.NoError(t, err)
	var body bytes.Buffer
	require.NoError(t, payload.SerializeBody(&body))
	m, err := ParseMessage(payload.Meta().Bytes(), body.Bytes())
	require.NoError(t, err)
	d, err := NewStreamDecoder(SchemaMetadata(schema))
	require.NoError(t, err)
	rows, err := d.Decode(m)
	require.NoError(t, err)
	require.Zero(t, rows.NumRows())
}
