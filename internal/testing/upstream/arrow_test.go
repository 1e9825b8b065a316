package upstream

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/compute"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"github.com/apache/arrow-go/v18/arrow/float16"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/stretchr/testify/require"
)

var fields = []arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "s", Type: arrow.BinaryTypes.String, Nullable: true}}

func fromJSON(t *testing.T, kind arrow.DataType, text string) arrow.Array {
	a, _, err := array.FromJSON(memory.DefaultAllocator, kind, strings.NewReader(text))
	require.NoError(t, err)
	return a
}

func sparseUnion(t *testing.T) arrow.Array {
	return fromJSON(t, arrow.SparseUnionOf(fields, []arrow.UnionTypeCode{0, 1}), `[[0, 1], [1, "a"], [0, 3], [1, "b"]]`)
}

// try returns a panic as an error.
func try(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f()
}

// throughIPC writes a column and reads it again.
func throughIPC(column arrow.Array) (read arrow.Array, err error) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "c", Type: column.DataType(), Nullable: true}}, nil)
	err = try(func() error {
		var stream bytes.Buffer
		w := ipc.NewWriter(&stream, ipc.WithSchema(schema))
		if err := w.Write(array.NewRecordBatch(schema, []arrow.Array{column}, int64(column.Len()))); err != nil {
			return err
		}
		r, err := ipc.NewReader(&stream)
		if err != nil {
			return err
		}
		if !r.Next() {
			return fmt.Errorf("%w: %w", io.EOF, r.Err())
		}
		read = r.RecordBatch().Column(0)
		return nil
	})
	return read, err
}

func TestArrowCannotWriteASlicedUnion(t *testing.T) {
	built := sparseUnion(t).Data()
	codes := memory.NewBufferBytes([]byte{0, 1, 0, 1}) // without the spare capacity of a builder's buffer
	whole := array.MakeFromData(array.NewData(built.DataType(), 4, []*memory.Buffer{nil, codes}, built.Children(), 0, 0))
	_, err := throughIPC(whole)
	require.NoError(t, err)
	_, err = throughIPC(array.NewSlice(whole, 2, 4))
	require.Error(t, err, "remove arrowbatch.copyUnions")
}

func TestArrowCannotConcatenateUnions(t *testing.T) {
	_, err := array.Concatenate([]arrow.Array{sparseUnion(t), sparseUnion(t)}, memory.DefaultAllocator)
	require.Error(t, err, "rowcodec.Concatenate can give way to the library's")
}

func TestArrowCannotTakeRowsOfAUnion(t *testing.T) {
	_, err := compute.TakeArray(t.Context(), sparseUnion(t), fromJSON(t, arrow.PrimitiveTypes.Int32, "[1]"))
	require.Error(t, err, "see whether the library's take can replace arrowcast's gatherer")
}

func TestArrowRefusesColumnsThatItsOwnReaderReturns(t *testing.T) {
	read, err := throughIPC(array.NewNull(3))
	require.NoError(t, err)
	require.Error(t, try(func() error { return array.ValidateFull(read) }), "remove the case of null arrays from arrowbatch.normalize")
}

func TestArrowsSafeCastOverflowsWithoutAnError(t *testing.T) {
	_, err := compute.CastArray(t.Context(), fromJSON(t, arrow.PrimitiveTypes.Float64, "[1e300]"), compute.SafeCastOptions(arrow.PrimitiveTypes.Float32))
	require.NoError(t, err, "see whether the library's kernels can replace the casts of rowcodec")
}

func TestArrowMisreadsHalfFloats(t *testing.T) {
	const smallest = float32(1.0 / (1 << 24))
	const message = "use the library's float16 in arrowtext, filter and rowcodec"
	require.NotEqual(t, smallest, float16.FromBits(1).Float32(), message)
	require.Zero(t, float16.New(smallest).Uint16(), message)
	require.Equal(t, float32(1), float16.New(1.0009).Float32(), "it truncates: "+message)
}

func TestFlightSQLFailsACallForInfoThatTheServerLacks(t *testing.T) {
	var server flightsql.BaseServer
	require.NoError(t, server.RegisterSqlInfo(flightsql.SqlInfoFlightSqlServerName, "name"))
	_, _, err := server.DoGetSqlInfo(t.Context(), &flightpb.CommandGetSqlInfo{Info: []uint32{uint32(flightsql.SqlInfoFlightSqlServerVersion)}})
	require.Error(t, err, "remove DoGetSqlInfo from sqlhandler")
}

func TestParquetLacksTheLegacyCodecLZ4(t *testing.T) {
	_, err := compress.GetCodec(compress.Codecs.Lz4)
	require.Error(t, err, "see whether tablefile still needs legacyLZ4")
}

func TestParquetRefusesAPageOfNoBytes(t *testing.T) {
	for _, id := range []compress.Compression{compress.Codecs.Snappy, compress.Codecs.Gzip} {
		codec, err := compress.GetCodec(id)
		require.NoError(t, err)
		require.Error(t, try(func() error {
			_, err := compress.Decode(codec, []byte{}, []byte{})
			return err
		}), "remove tablefile.emptyPages for %s", id)
	}
}
