package flightserver

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/poison"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Every test of this package notices a server that uses a buffer after returning it.
func init() { bufpool.Poison = true }

func TestRowsOutliveTheBuffersThatTheyCameIn(t *testing.T) {
	const batches, batchRows = 4, 600
	var text strings.Builder
	for id := range batches * batchRows {
		fmt.Fprintf(&text, `[%d,"name %d"]`, id, id%10)
	}
	plain := arrowtest.Rows(t, columns, text.String())
	// The dictionary is sent once, before the first batch.
	fields := columns.Fields()
	fields[1].Type = &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int64, ValueType: fields[1].Type}
	names := array.NewDictionaryArray(fields[1].Type, plain.Column(0), plain.Column(1))
	encoded := array.NewRecordBatch(arrow.NewSchema(fields, nil), []arrow.Array{plain.Column(0), names}, plain.NumRows())

	for _, table := range []protocol.Options{{}, {PartitionBy: []string{"name"}}} {
		for _, client := range []struct {
			rows arrow.RecordBatch
			ipc  []ipc.Option
			call []grpc.CallOption
		}{
			{rows: plain},
			{rows: plain, ipc: []ipc.Option{ipc.WithLZ4()}},
			{rows: encoded, call: []grpc.CallOption{grpc.UseCompressor(gzip.Name)}},
		} {
			run(t, func(r *rig) {
				r.create(table)
				stream, err := r.client.DoPut(r.Context(), client.call...)
				require.NoError(r, err)
				w := flight.NewRecordWriter(stream, append(client.ipc, ipc.WithSchema(client.rows.Schema()))...)
				w.SetFlightDescriptor(people())
				for i := range int64(batches) {
					require.NoError(r, w.Write(client.rows.NewSlice(i*batchRows, (i+1)*batchRows)))
				}
				require.NoError(r, stream.CloseSend())
				for range batches {
					_, err := stream.Recv()
					require.NoError(r, err)
				}
				require.Equal(r, slices.Sorted(slices.Values(arrowtest.Lines(plain))), r.sortedRows())
			})
		}
	}
}

func (r *rig) sortedRows() (lines []string) {
	info, err := r.client.GetFlightInfo(r.Context(), people())
	require.NoError(r, err)
	for _, endpoint := range info.Endpoint {
		stream, err := r.client.DoGet(r.Context(), endpoint.Ticket)
		require.NoError(r, err)
		lines = append(lines, r.rows(stream)...)
	}
	slices.Sort(lines)
	return lines
}

func TestAForwardedBatchSharesNoBuffer(t *testing.T) {
	rows := arrowtest.Rows(t, columns, ann+bob)
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	require.NoError(t, err)
	want, frame := bytes.Join(m.Body(), nil), copiedFrame(m, nil)
	poison.Overwrite(m.Body()[0])
	require.Equal(t, want, bytes.Join(frame.Body, nil))
}
