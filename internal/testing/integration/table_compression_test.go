package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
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

// tripCodecs checks the rows of a bucket, and returns the codec of each batch.
func (f *tableFixture) tripCodecs(bucket protocol.Bucket) []arrowbatch.Codec {
	return f.tripCodecsWith(metadata.AppendToOutgoingContext(f.ctx, protocol.AcceptCompressionHeader, "zstd"), bucket)
}

func (f *tableFixture) tripCodecsWith(ctx context.Context, bucket protocol.Bucket) (codecs []arrowbatch.Codec) {
	ticket := fmt.Sprintf(`{"op":"scan","bucket":{"table":%d,"bucket":0}}`, bucket.Table)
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
		m, err := arrowbatch.ParseMessage(data.DataHeader, data.DataBody)
		require.NoError(f.t, err)
		rows, err := m.Decode(sampledata.TripSchema)
		require.NoError(f.t, err)
		require.True(f.t, array.RecordEqual(sampledata.Trips(next, m.Rows), rows))
		codecs, next = append(codecs, m.Codec), next+m.Rows
	}
}

func TestTable_WritersCompressLargeBatchesUnlessTheyOrTheTableSayOtherwise(t *testing.T) {
	const none, lz4, zstd = arrowbatch.None, arrowbatch.LZ4, arrowbatch.Zstd
	f := startTables(t)
	// Such a reader gets uncompressed what the server has compressed, which tells it from what the writer has.
	onLoopback := metadata.AppendToOutgoingContext(f.ctx, protocol.AcceptCompressionHeader, "zstd", protocol.LoopbackHeader, "true")
	for i, c := range []struct {
		table, writer string
		want          []arrowbatch.Codec
	}{
		{"", "", []arrowbatch.Codec{none, zstd}},
		{"", "zstd", []arrowbatch.Codec{zstd, zstd}},
		{"none", "", []arrowbatch.Codec{none, none}},
		{"none", "zstd", []arrowbatch.Codec{none, none}},
		{"lz4", "zstd", []arrowbatch.Codec{lz4, lz4}},
		{"", "none", []arrowbatch.Codec{none, none}},
	} {
		require.Equal(t, c.want, f.tripCodecsWith(onLoopback, f.writeTrips(fmt.Sprint("t", i), c.table, c.writer)), c)
	}
}

// scannedBytes returns the stored size of a bucket's batches.
func (f *tableFixture) scannedBytes(bucket protocol.Bucket) (bytes int64) {
	ticket := fmt.Sprintf(`{"op":"scan","explain":true,"bucket":{"table":%d,"bucket":0}}`, bucket.Table)
	stream, err := f.plain.DoGet(f.ctx, &flight.Ticket{Ticket: []byte(ticket)})
	require.NoError(f.t, err)
	for {
		data, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return bytes
		}
		require.NoError(f.t, err)
		var info protocol.Batch
		if len(data.AppMetadata) > 0 {
			require.NoError(f.t, json.Unmarshal(data.AppMetadata, &info))
			bytes += info.Counted.BytesRead
		}
	}
}

func TestTable_RawBatchesAreStoredCompressedUnlessTheTableSaysNone(t *testing.T) {
	f := startTables(t)
	unset, none, zstd := f.writeTrips("unset", "", "none"), f.writeTrips("none", "none", "none"), f.writeTrips("zstd", "zstd", "none")
	f.restart()
	require.Less(t, f.scannedBytes(unset), f.scannedBytes(zstd), "byte planes")
	require.Less(t, f.scannedBytes(zstd), f.scannedBytes(none)/2)
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.Zstd}, f.tripCodecs(unset), "readers get standard Arrow")
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.None}, f.tripCodecs(none))
}

func TestTable_AReaderThatDoesNotAskForZstdGetsItOnlyFromATableThatDoes(t *testing.T) {
	f := startTables(t)
	unset, zstd := f.writeTrips("unset", "", "zstd"), f.writeTrips("zstd", "zstd", "none")
	require.Equal(t, []arrowbatch.Codec{arrowbatch.None, arrowbatch.None}, f.tripCodecsWith(f.ctx, unset))
	require.Equal(t, []arrowbatch.Codec{arrowbatch.Zstd, arrowbatch.Zstd}, f.tripCodecsWith(f.ctx, zstd))
}

func TestTable_BytePlanesAreSentUncompressedOnLoopbackUnlessTheTableHasACodec(t *testing.T) {
	f := startTables(t)
	bucket := f.writeTrips("trips", "", "none")
	f.restart()
	onLoopback := metadata.AppendToOutgoingContext(f.ctx, protocol.AcceptCompressionHeader, "zstd", protocol.LoopbackHeader, "true")
	for name, want := range map[string]arrowbatch.Codec{"": arrowbatch.None, "zstd": arrowbatch.Zstd, "lz4": arrowbatch.LZ4} {
		_, err := f.AlterTable(f.ctx, "trips", protocol.Alteration{Compression: &name})
		require.NoError(t, err)
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecsWith(onLoopback, bucket), name)
		require.Equal(t, []arrowbatch.Codec{arrowbatch.None, want}, f.tripCodecsWith(f.ctx, bucket), name)
	}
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
