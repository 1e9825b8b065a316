package arrowbatch_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// requireUsable reads every value of accepted rows, and checks that they can be stored and read again.
func requireUsable(t *testing.T, rows arrow.RecordBatch) {
	rows = rows.NewSlice(0, min(rows.NumRows(), 1000))
	for _, column := range rows.Columns() {
		value := rowcodec.Values(column)
		for i := range column.Len() {
			value(i)
		}
	}
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	require.NoError(t, err, rows.Schema().String())
	_, err = m.Decode(rows.Schema())
	require.NoError(t, err)
}

func FuzzBatch(f *testing.F) {
	var schemas []*arrow.Schema
	r := rand.New(rand.NewPCG(3, 3))
	for i := range 30 {
		rows := arrowtest.Random(r)
		b, err := arrowbatch.Encode(arrowbatch.Header{SchemaID: int16(i)}, rows, nil, arrowbatch.Codec(max(i%8-3, 0)))
		require.NoError(f, err)
		schemas = append(schemas, rows.Schema())
		f.Add([]byte(b))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		b := arrowbatch.Batch(bytes.Clone(input))
		if len(b) >= arrowbatch.HeaderSize {
			binary.LittleEndian.PutUint32(b[25:], crc32.Checksum(b[29:], crc32.MakeTable(crc32.Castagnoli)))
		}
		if b.Verify() != nil {
			return
		}
		schema := schemas[int(b.Header().SchemaID)%len(schemas)]
		_, projectErr := b.Project(schema, []int{0})
		if rows, err := b.Decode(schema); err == nil {
			require.NoError(t, projectErr)
			requireUsable(t, rows)
		}
	})
}

// messageParts collects the metadata and the body of each message of a stream.
type messageParts [][]byte

func (*messageParts) Start() error { return nil }
func (*messageParts) Close() error { return nil }

func (p *messageParts) WritePayload(payload ipc.Payload) error {
	var body bytes.Buffer
	err := payload.SerializeBody(&body)
	*p = append(*p, bytes.Clone(payload.Meta().Bytes()), body.Bytes())
	return err
}

// seedStreams returns streams of a schema and two more messages.
func seedStreams(f testing.TB) (streams []messageParts) {
	text, fields := arrow.BinaryTypes.String, arrowtest.Schema("a bool, b string").Fields()
	for typ, values := range map[arrow.DataType]string{
		&arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: text}: `["a"] [null] ["b"] ["a"]`,
		arrow.RunEndEncodedOf(arrow.PrimitiveTypes.Int16, text):                      `["a"] ["a"] [null]`,
		arrow.ListOf(arrow.BinaryTypes.StringView):                                   `[["more than twelve bytes","a"]] [null] [[null]]`,
		arrow.MapOf(text, arrow.FixedWidthTypes.Boolean):                             `[[{"key":"a","value":true}]] [null]`,
		arrow.ListViewOf(arrow.PrimitiveTypes.Int8):                                  `[[1,2]] [null] [[3]]`,
		arrow.FixedSizeListOf(1, arrow.StructOf(fields...)):                          `[[{"a":true,"b":"x"}]] [null]`,
		arrow.DenseUnionOf(fields, []arrow.UnionTypeCode{3, 1}):                      `[[3,true]] [[1,"x"]]`,
		arrow.LargeListOf(arrow.BinaryTypes.Binary):                                  `[[]] [null]`,
		text: `["é"] [null] [""]`,
	} {
		rows := arrowtest.Rows(f, arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ, Nullable: true}}, nil), values)
		var p messageParts
		w := ipc.NewWriterWithPayloadWriter(&p, ipc.WithSchema(rows.Schema()))
		require.NoError(f, w.Write(rows))
		require.NoError(f, w.Write(rows))
		streams = append(streams, p)
	}
	return append(streams, ownCodecStream(f, arrowbatch.Planes), ownCodecStream(f, arrowbatch.Packed))
}

// ownCodecStream has enough rows for both methods of byte planes, in values and in offsets, and for packing.
func ownCodecStream(f testing.TB, codec arrowbatch.Codec) messageParts {
	var values strings.Builder
	for i := range 40 {
		fmt.Fprintf(&values, `[%d,%d,"%s"] `, 1000*i, i*37%11, "é"[:i%2*2])
	}
	rows := arrowtest.Rows(f, arrowtest.Schema("a int64, b int32, c string"), values.String())
	m, err := arrowbatch.NewMessage(rows, codec)
	require.NoError(f, err)
	require.Less(f, int64(m.Size()), m.DecodedSize()/2)
	return messageParts{arrowbatch.SchemaMetadata(rows.Schema()), nil, m.Metadata(), bytes.Join(m.Body(), nil), nil, nil}
}

func FuzzStream(f *testing.F) {
	for _, p := range seedStreams(f) {
		f.Add(p[0], p[2], p[3], p[4], p[5])
	}
	f.Fuzz(checkStream)
}

func TestAStreamWithAnyByteChangedIsRefusedOrUsable(t *testing.T) {
	for _, p := range seedStreams(t) {
		sample := sweep.NewSample(t, 4) // one of the changes to each byte
		for _, part := range p {
			for at, b := range part {
				for _, changed := range []byte{0, b + 1, b - 1, b ^ 0x80} {
					if sample.Omits() {
						continue
					}
					part[at] = changed
					checkStream(t, p[0], p[2], p[3], p[4], p[5])
				}
				part[at] = b
			}
		}
	}
}

func checkStream(t *testing.T, schema, metadata1, body1, metadata2, body2 []byte) {
	d, err := arrowbatch.NewStreamDecoder(schema)
	if err != nil {
		return
	}
	for _, message := range [][2][]byte{{metadata1, body1}, {metadata2, body2}} {
		m, err := arrowbatch.ParseMessageOrPlanes(message[0], message[1])
		if err != nil {
			return
		}
		m, received, err := m.Decompress(bytes.Repeat([]byte{0xAA}, m.DecompressSpace()))
		if err != nil {
			return
		}
		rows, err := d.Decode(m)
		if err != nil {
			return
		}
		converter, err := arrowcast.ByName(d.Schema(), arrowcast.PlainSchema(d.Schema()))
		if rows == nil || err != nil {
			continue
		}
		if rows, err = converter.Convert(rows); err == nil {
			requireUsable(t, rows)
			requireStoredAsValidated(t, rows, received)
		}
	}
}

// requireStoredAsValidated checks that the compressed bytes of a client, which are stored as they came, give the rows that were validated.
func requireStoredAsValidated(t *testing.T, rows arrow.RecordBatch, received arrowbatch.Received) {
	plain, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	if received.Codec == arrowbatch.None || err != nil {
		return
	}
	stored, err := received.Compress(plain, rows.Schema(), received.Codec)
	require.NoError(t, err)
	decoded, err := stored.Decode(rows.Schema())
	require.NoError(t, err)
	require.True(t, array.RecordApproxEqual(rows, decoded, array.WithNaNsEqual(true), array.WithAbsTolerance(0)))
}
