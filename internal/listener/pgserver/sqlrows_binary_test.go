package pgserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

const binaryHeader = sqlrows.BinarySignature + "\x00\x00\x00\x00\x00\x00\x00\x00"

func binaryRow(values ...string) string {
	row := binary.BigEndian.AppendUint16(nil, uint16(len(values)))
	for _, value := range values {
		row = append(binary.BigEndian.AppendUint32(row, uint32(len(value))), value...)
	}
	return string(row)
}

// readBinary returns the rows before the end or an error, encoded again.
func readBinary(data io.Reader, columns int) (rows []byte, _ error) {
	reader := sqlrows.NewBinaryReader(data, columns)
	for {
		values, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return rows, nil
		}
		if err != nil {
			return rows, err
		}
		rows = binary.BigEndian.AppendUint16(rows, uint16(len(values)))
		for _, value := range values {
			size := len(value)
			if value == nil {
				size = -1
			}
			rows = append(binary.BigEndian.AppendUint32(rows, uint32(size)), value...)
		}
	}
}

func TestBinaryDataThatIsMalformedIsRefused(t *testing.T) {
	for data, want := range map[string]string{
		"":                                                           "cut off",
		"1\tsome text that is long enough\n":                         "signature",
		binaryHeader + "\x00":                                        "cut off",
		binaryHeader + binaryRow("abc")[:7]:                          "cut off",
		binaryHeader + binaryRow("a", "b"):                           "expected 1 values, but found 2",
		binaryHeader + "\xff\xff" + binaryHeader:                     "more data follows",
		binaryHeader + "\x00\x01\xff\xff\xff\xfe":                    "the length -2",
		binaryHeader + "\x00\x01\x7f\xff\xff\xff":                    "the row has more than",
		sqlrows.BinarySignature + "\x00\x01\x00\x00\x00\x00\x00\x00": "unknown flags",
	} {
		_, err := readBinary(strings.NewReader(data), 1)
		require.ErrorContains(t, err, want, "%q", data)
	}
	_, err := readBinary(io.MultiReader(strings.NewReader(binaryHeader+binaryRow("a")), iotest.ErrReader(io.ErrClosedPipe)), 1)
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

// The rows that are read are the data's own bytes, however it arrives.
func FuzzCopyBinaryData(f *testing.F) {
	f.Add([]byte(binaryHeader + binaryRow("a", "") + "\x00\x02\xff\xff\xff\xff\x00\x00\x00\x00\xff\xff"))
	f.Add([]byte(sqlrows.BinarySignature + "\x00\x00\x00\x01\x00\x00\x00\x02ab" + binaryRow("a", "b")))
	f.Fuzz(func(t *testing.T, data []byte) {
		rows, err := readBinary(bytes.NewReader(data), 2)
		again, errAgain := readBinary(iotest.OneByteReader(bytes.NewReader(data)), 2)
		require.Equal(t, rows, again)
		require.Equal(t, err, errAgain)
		require.True(t, bytes.Contains(data, rows))
		if err == nil {
			require.True(t, bytes.HasSuffix(data, rows) || bytes.HasSuffix(data, append(rows, 0xff, 0xff)))
		}
	})
}

// A value is refused, or is read back from the bytes that a client gets for it. For a type of a fixed size, those are the same.
func FuzzCopyBinaryValues(f *testing.F) {
	columns := arrowtest.Schema("a uint8, b int16, c int32, d int64, e uint64, f float32, g float64, h decimal(9, 2), i date, j time(us), " +
		"k timestamp(ms), l timestamptz, m timestamp(ns), n duration(ms), o binary, p string, q list<string>, r list<int32>, s struct<x int8>").Fields()
	columns = append(columns, arrow.Field{Name: "t", Type: arrow.FixedWidthTypes.MonthDayNanoInterval})
	for _, seed := range []string{
		"", "\xff\xfe", "\x80\x00\x00\x00", "\x7f\xff\xff\xfe", "\x00\x00\x00\x00\x00\x00\x03\xe8", "\x7f\xff\xff\xff\xff\xff\xff\xff", `{"x":1}`,
		"\x00\x02\x00\x00\x40\x00\x00\x02\x00\x13\x23\x28", "\x00\x01\x7f\xff\x00\x00\x7f\xff\x00\x01", strings.Repeat("\xff", 16),
		"\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x17\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x00\x07",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, column := range columns {
			builder := sqlrows.NewBinaryBuilder([]arrow.Field{column}, time.UTC)
			if err := builder.Append([][]byte{append([]byte{}, data...)}); err != nil {
				require.IsType(t, &pgtypes.Error{}, err)
				continue
			}
			stored := builder.Take().Column(0)
			encoder := pgtypes.NewEncoder(column, stored, pgtypes.Format{Binary: true, Zone: time.UTC})
			sent, err := encoder.Append([]byte{}, 0)
			if err != nil { // PostgreSQL has no such value
				continue
			}
			if pgtypes.Of(column).Size > 0 && column.Type.ID() != arrow.DURATION { // which has no days
				require.Equal(t, data, sent, column.Name)
				continue
			}
			require.NoError(t, builder.Append([][]byte{sent}), column.Name)
			require.True(t, array.Equal(stored, builder.Take().Column(0)), column.Name)
		}
	})
}
