package tablefile

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/arrow-go/v18/parquet/schema"
	"github.com/stretchr/testify/require"
)

// readByLibrary returns the first column as arrow-go reads it from the footer as it is stored.
func readByLibrary(t *testing.T, data string) (column arrow.Array, err error) {
	defer recoverAs(&err)
	table, err := pqarrow.ReadTable(t.Context(), strings.NewReader(data), nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	return table.Column(0).Data().Chunk(0), nil
}

// Each case fails once arrow-go reads its file correctly. The footer then need not restate that.
func TestArrowMisreadsWhatTheFooterRestates(t *testing.T) {
	durations := base64.StdEncoding.EncodeToString(flight.SerializeSchema(schemaOf(t, "a duration(ms)"), memory.DefaultAllocator))
	uuid := parquetOf(t, leaf("a", required, parquet.Types.FixedLenByteArray, schema.UUIDLogicalType{}, 16), []parquet.FixedLenByteArray{[]byte("0123456789abcdef")}, nil, nil)
	hasType := func(id arrow.Type) func(arrow.Array) bool {
		return func(a arrow.Array) bool { return a.DataType().ID() == id }
	}
	for name, c := range map[string]struct {
		data    string
		correct func(arrow.Array) bool
	}{
		"INT96 beyond nanoseconds": {
			int96File(t, time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)),
			func(a arrow.Array) bool { return strings.HasPrefix(a.ValueStr(0), "9999") },
		},
		"JSON": {
			parquetOf(t, leaf("a", required, parquet.Types.ByteArray, schema.JSONLogicalType{}, -1), []parquet.ByteArray{[]byte("1")}, nil, nil),
			func(a arrow.Array) bool { return a.ValueStr(0) == "1" },
		},
		"unknown logical type": {strings.Replace(uuid, "a\x6c\xec\x00", "a\x6c\x9c\x00", 1), hasType(arrow.FIXED_SIZE_BINARY)},
		"two-level lists": {
			parquetOf(t, list("a", required, list("array", repeated, leaf("array", repeated, parquet.Types.Int32, nil, -1))), []int32{1, 2, 3}, []int16{2, 2, 2}, []int16{0, 2, 1}),
			func(a arrow.Array) bool { return a.ValueStr(0) == "[[1,2],[3]]" },
		},
		"durations": {
			parquetOf(t, leaf("a", required, parquet.Types.Int64, nil, -1), []int64{90}, nil, nil, arrowSchemaKey, durations), hasType(arrow.DURATION),
		},
	} {
		t.Run(name, func(t *testing.T) {
			column, err := readByLibrary(t, c.data)
			require.False(t, err == nil && c.correct(column), "arrow-go reads it now")
		})
	}
}
