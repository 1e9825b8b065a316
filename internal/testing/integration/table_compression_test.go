package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeTrips creates a table with a small batch and a large one.
func (f *tableFixture) writeTrips(name, tableCodec, writerCodec string) protocol.Bucket {
	table, err := f.CreateTable(f.ctx, name, sampledata.TripSchema, protocol.Options{Compression: tableCodec})
	require.NoError(f.t, err)
	w, err := f.NewWriter(f.ctx, name, tableclient.WriterOptions{Compression: writerCodec})
	require.NoError(f.t, err)
	require.NoError(f.t, errors.Join(w.Write(sampledata.Trips(0, 3)), w.Write(sampledata.Trips(3, 2000)), w.Close()))
	return table.Buckets[0].Bucket
}

// accepting returns the context of a reader that accepts some codecs.
func (f *tableFixture) accepting(codecs ...string) context.Context {
	ctx := f.ctx
	for _, codec := range codecs {
		ctx = metadata.AppendToOutgoingContext(ctx, flightrpc.AcceptCompressionHeader, codec)
	}
	return ctx
}

// tripCodecs checks the rows of a bucket, and returns the codec of each batch.
func (f *tableFixture) tripCodecs(bucket protocol.Bucket) []arrowbatch.Codec {
	return f.tripCodecsWith(f.accepting("zstd"), bucket)
}

func (f *tableFixture) tripCodecsWith(ctx context.Context, bucket protocol.Bucket) (codecs []arrowbatch.Codec) {
	ticket := fmt.Sprintf(`{"op":"scan","forward":true,"bucket":{"table":%d,"bucket":0}}`, bucket.Table)
	stream, err := f.plain.DoGet(ctx, &flight.Ticket{Ticket: []byte(ticket)})
	require.NoError(f.t, err)
	_, err = stream.Recv() // the schema
	require.NoError(f.t, err)
	for next := int64(0); ; {
		data, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return codecs
		}
		require.NoError(f.t, err)
		m, err := arrowbatch.ParseMessageOrPlanes(data.DataHeader, data.DataBody)
		require.NoError(f.t, err)
		rows, err := m.Decode(sampledata.TripSchema)
		require.NoError(f.t, err)
		require.True(f.t, array.RecordEqual(sampledata.Trips(next, m.Rows), rows))
		codecs, next = append(codecs, m.Codec), next+m.Rows
	}
}

func TestTable_WritersCompressLargeBatchesUnlessTheyOrTheTableSayOtherwise(t *testing.T) {
	const none, lz4, zstd, packed = arrowbatch.None, arrowbatch.LZ4, arrowbatch.Zstd, arrowbatch.Packed
	f := startTables(t)
	asStored := f.accepting("zstd", "planes", "packed")
	for i, c := range []struct {
		table, writer string
		want          []arrowbatch.Codec
	}{
		{"", "", []arrowbatch.Codec{none, packed}},
		{"", "zstd", []arrowbatch.Codec{zstd, zstd}},
		{"none", "", []arrowbatch.Codec{none, none}},
		{"none", "zstd", []arrowbatch.Codec{none, none}},
		{"lz4", "zstd", []arrowbatch.Codec{lz4, lz4}},
		{"", "none", []arrowbatch.Codec{none, packed}},
	} {
		require.Equal(t, c.want, f.tripCodecsWith(asStored, f.writeTrips(fmt.Sprint("t", i), c.table, c.writer)), c)
	}
}

// scannedBytes returns the stored size of a bucket's batches.
func (f *tableFixture) scannedBytes(bucket protocol.Bucket) (size int64) {
	ticket := fmt.Sprintf(`{"op":"scan","explain":true,"bucket":{"table":%d,"bucket":0}}`, bucket.Table)
	stream, err := f.plain.DoGet(f.ctx, &flight.Ticket{Ticket: []byte(ticket)})
	require.NoError(f.t, err)
	for {
		data, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return size
		}
		require.NoError(f.t, err)
		var info protocol.Batch
		if len(data.AppMetadata) > 0 {
			require.NoError(f.t, json.Unmarshal(data.AppMetadata, &info))
			size += info.Counted.BytesRead
		}
	}
}

func TestTable_RawBatchesAreStoredCompressedUnlessTheTableSaysNone(t *testing.T) {
	f := startTables(t)
	unset, none, zstd := f.writeTrips("unset", "", "none"), f.writeTrips("none", "none", "none"), f.writeTrips("zstd", "zstd", "none")
	f.restart()
	require.Less(t, f.scannedBytes(unset), f.scannedBytes(zstd), "packed columns")
	require.Less(t, f.scannedBytes(zstd), f.scannedBytes(none)/2)
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.None}, f.tripCodecs(unset), "readers get standard Arrow")
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.None}, f.tripCodecs(none))
}

func TestTable_AReaderThatDoesNotAskForZstdGetsItOnlyFromATableThatDoes(t *testing.T) {
	f := startTables(t)
	unset, zstd := f.writeTrips("unset", "", "zstd"), f.writeTrips("zstd", "zstd", "none")
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.None}, f.tripCodecsWith(f.ctx, unset))
	require.Equal(t, []arrowbatch.Codec{arrowbatch.Zstd, arrowbatch.Zstd}, f.tripCodecsWith(f.ctx, zstd))
}

func TestTable_PackedColumnsAreSentUncompressedUnlessTheTableHasACodec(t *testing.T) {
	f := startTables(t)
	bucket := f.writeTrips("trips", "", "none")
	f.restart()
	onLoopback := metadata.AppendToOutgoingContext(f.ctx, flightrpc.AcceptCompressionHeader, "zstd", flightrpc.LoopbackHeader, "true")
	for name, want := range map[string]arrowbatch.Codec{"": arrowbatch.None, "zstd": arrowbatch.Zstd, "lz4": arrowbatch.LZ4} {
		_, err := f.AlterTable(f.ctx, "trips", protocol.Alteration{Compression: &name})
		require.NoError(t, err)
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecsWith(onLoopback, bucket), name)
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecsWith(f.ctx, bucket), name)
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecs(bucket), name)
	}
}

func TestTable_BytePlanesAreSentAsZstdExceptOnLoopback(t *testing.T) {
	f := startTables(t)
	table, err := f.CreateTable(f.ctx, "trips", sampledata.TripSchema, protocol.Options{BytePlanes: true})
	require.NoError(t, err)
	w, err := f.NewWriter(f.ctx, "trips", tableclient.WriterOptions{})
	require.NoError(t, err)
	require.NoError(t, errors.Join(w.Write(sampledata.Trips(0, 2000)), w.Close()))
	bucket := table.Buckets[0].Bucket
	onLoopback := metadata.AppendToOutgoingContext(f.accepting("zstd"), flightrpc.LoopbackHeader, "true")
	require.Equal(t, []arrowbatch.Codec{arrowbatch.Zstd}, f.tripCodecs(bucket))
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None}, f.tripCodecsWith(onLoopback, bucket))
}

func TestTable_LargePlainWritesAreCompressedBeforeTheyAreAcknowledged(t *testing.T) {
	f := startTables(t)
	for kind, key := range map[string][]string{"log": nil, "keyed": {"id"}} {
		appended := func(compression string) int64 {
			name := kind + compression
			table, err := f.CreateTable(f.ctx, name, sampledata.TripSchema, protocol.Options{PrimaryKey: key, Compression: compression})
			require.NoError(t, err)
			w, err := f.NewWriter(f.ctx, name, tableclient.WriterOptions{Compression: "none"})
			require.NoError(t, err)
			require.NoError(t, errors.Join(w.Write(sampledata.Trips(0, 2000)), w.Close()))
			return f.scannedBytes(table.Buckets[0].Bucket) // from the log cache, which has what the WAL has
		}
		require.Less(t, appended(""), appended("none")/2, kind)
	}
}

func TestTable_AnyNodeTakesBytePlanesAndSendsEachReaderWhatItAccepts(t *testing.T) {
	const none, zstd, planes = arrowbatch.None, arrowbatch.Zstd, arrowbatch.Planes
	nodes := startTableCluster(t)
	first := nodes[0]
	var table *protocol.Table
	require.Eventually(t, func() bool { // the level rises after the nodes have started
		var err error
		table, err = first.CreateTable(first.ctx, "trips", sampledata.TripSchema, protocol.Options{BytePlanes: true})
		return err == nil
	}, testTimeout, poll)
	w, err := first.NewWriter(first.ctx, "trips", tableclient.WriterOptions{})
	require.NoError(t, err)
	require.NoError(t, errors.Join(w.Write(sampledata.Trips(0, 500)), w.Close()))
	for i, f := range nodes {
		m, err := arrowbatch.NewMessage(sampledata.Trips(int64(i+1)*500, 500), planes)
		require.NoError(t, err)
		require.NoError(t, f.putMessage("trips", sampledata.TripSchema, m.Metadata(), bytes.Join(m.Body(), nil)))
	}
	for _, f := range nodes {
		ctx := f.ctx
		for _, reader := range []struct {
			alsoAccepts string
			want        arrowbatch.Codec
		}{{"lz4", none}, {"zstd", zstd}, {"planes", planes}} {
			ctx = metadata.AppendToOutgoingContext(ctx, flightrpc.AcceptCompressionHeader, reader.alsoAccepts)
			require.Equal(t, slices.Repeat([]arrowbatch.Codec{reader.want}, 4), f.tripCodecsWith(ctx, table.Buckets[0].Bucket))
		}
	}
	reader, err := first.Read(first.ctx, "trips", tableclient.ReadOptions{})
	require.NoError(t, err)
	next := int64(0)
	for ; reader.Next(); next += reader.RecordBatch().NumRows() {
		require.True(t, array.RecordEqual(sampledata.Trips(next, reader.RecordBatch().NumRows()), reader.RecordBatch()))
	}
	require.NoError(t, errors.Join(reader.Err(), reader.Close()))
	require.EqualValues(t, 2000, next)
}

// putMessage writes one encoded batch, and returns when it is acknowledged.
func (f *tableFixture) putMessage(table string, schema *arrow.Schema, header, body []byte) error {
	return f.putMessageTo(pathDescriptor(table), schema, header, body)
}

func (f *tableFixture) putMessageTo(to *flight.FlightDescriptor, schema *arrow.Schema, header, body []byte) error {
	stream, err := f.plain.DoPut(f.ctx)
	require.NoError(f.t, err)
	_ = stream.Send(&flight.FlightData{FlightDescriptor: to, DataHeader: arrowbatch.SchemaMetadata(schema)})
	_ = stream.Send(&flight.FlightData{DataHeader: header, DataBody: body}) // Recv has the reason
	for err = stream.CloseSend(); err == nil; {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func TestTable_BadBytePlanesAreRefusedAndStoreNothing(t *testing.T) {
	f := startTables(t)
	schema := f.create("s string", protocol.Options{BytePlanes: true}).Schema()
	encode := func(change func(offsets []int32, text []byte)) (header, body []byte) {
		rows := f.rows("s string", strings.Repeat(`["text"] `, 100))
		buffers := rows.Column(0).Data().Buffers()
		change(arrow.GetData[int32](buffers[1].Bytes()), buffers[2].Bytes())
		m, err := arrowbatch.NewMessage(rows, arrowbatch.Planes)
		require.NoError(t, err)
		return m.Metadata(), bytes.Join(m.Body(), nil)
	}
	for _, change := range []func([]int32, []byte){
		func(offsets []int32, _ []byte) { offsets[50] = 40_000 },
		func(_ []int32, text []byte) { text[9] = 0xFF },
	} {
		header, body := encode(change)
		requireStatus(t, f.putMessage("t", schema, header, body), codes.InvalidArgument, "corrupt batch")
	}
	for size, want := range map[uint64]string{1 << 40: "too large", 100: "decompressing buffer 1", 4000: "decompressing buffer 1"} {
		header, body := encode(func([]int32, []byte) {})
		binary.LittleEndian.PutUint64(body, size) // of the offsets
		requireStatus(t, f.putMessage("t", schema, header, body), codes.InvalidArgument, want)
	}
	require.Empty(t, f.all())
}

func TestTable_PackedColumnsGoOnlyToAReaderThatAcceptsThem(t *testing.T) {
	f := startTables(t)
	bucket := f.writeTrips("trips", "", "")
	for accepted, want := range map[string]arrowbatch.Codec{
		"": arrowbatch.None, "zstd": arrowbatch.None, "zstd planes": arrowbatch.None, "zstd planes packed": arrowbatch.Packed,
	} {
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecsWith(f.accepting(strings.Fields(accepted)...), bucket), accepted)
	}
}

func TestTable_PackedColumnsThatDoNotFitTheirTableAreRefusedAndStoreNothing(t *testing.T) {
	f := startTables(t)
	fields := columnsOf("n int64 not null, s string, code string").Fields()
	fields[2] = arrowcast.WithDeclared(fields[2], arrowcast.Declared{Type: "varchar(4)"})
	table, err := f.CreateTable(f.ctx, "t", arrow.NewSchema(fields, nil), protocol.Options{})
	require.NoError(t, err)
	to := commandDescriptor(fmt.Sprintf(`{"op":"append","schema_id":0,"bucket":{"table":%d,"bucket":0}}`, table.ID))
	put := func(lastRow, from, into string) error {
		rows := f.rows("n int64, s string, code string", strings.Repeat(`[1,"text","code"] `, 100)+lastRow)
		m, err := arrowbatch.NewMessage(rows, arrowbatch.Packed)
		require.NoError(t, err)
		return f.putMessageTo(to, rows.Schema(), m.Metadata(), bytes.Replace(bytes.Join(m.Body(), nil), []byte(from), []byte(into), 1))
	}
	requireStatus(t, put(`[null,"",""]`, "", ""), codes.InvalidArgument, "cannot be null")
	requireStatus(t, put(`[1,"","too long"]`, "", ""), codes.InvalidArgument, "varchar(4)")
	requireStatus(t, put("", "text", "te\xFFt"), codes.InvalidArgument, "corrupt batch")
	require.Empty(t, f.all())
	require.NoError(t, put("", "text", "test"))
	require.Equal(t, strings.TrimSpace(strings.Repeat(`[1,"test","code"] `, 100)), f.all())
}
