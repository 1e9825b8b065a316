package pgserver

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

var copyFormats = []sqlrows.Format{{Delimiter: '\t', Null: `\N`}, {IsCSV: true, Delimiter: ',', Quote: '"', Escape: '"'}}

// COPY FROM reads what COPY TO writes, and other data makes it neither panic nor return invalid text.
func FuzzCopyData(f *testing.F) {
	for _, seed := range []string{"", `\N`, "a,\"b\r\n\t\\", "\\.\n", `\xff`, "\\\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, format := range copyFormats {
			reader := sqlrows.NewReader(bytes.NewReader(data), format, 3)
			for row, err := reader.Next(); err == nil; row, err = reader.Next() {
				require.True(t, utf8.Valid(bytes.Join(row, []byte(" "))))
			}
			if !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
				continue
			}
			writer := copyWriter{CopyFormat: sqlsession.CopyFormat{Format: format}}
			line := writer.appendValue(append([]byte(format.Null), format.Delimiter), data, false)
			row, err := sqlrows.NewReader(iotest.OneByteReader(bytes.NewReader(line)), format, 2).Next()
			require.NoError(t, err)
			require.Equal(t, [][]byte{nil, append([]byte{}, data...)}, row)
		}
	})
}

// A text is refused, or gives a value that is read back from the text which a client gets for it.
func FuzzCopyValues(f *testing.F) {
	columns := arrowtest.Schema("a uint8, b float32, c decimal(9, 2), d decimal(50, 1), e date, f time(ms), g timestamp(ns), h timestamptz, " +
		"i duration(ms), j binary, k list<string>, l list<int32, 2>, m list<list<int8>>, n struct<x int8>, o map<string, bool>").Fields()
	columns = append(columns, arrow.Field{Name: "p", Type: arrow.FixedWidthTypes.MonthDayNanoInterval})
	for _, seed := range []string{"1", "-1.5e1", "2026-01-02", "10:00:00.5", "-1 days +02:00:00", `{1,NULL}`, `{"[1]"}`, `{"x":1}`, `{"\}`, `\x00`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, column := range columns {
			builder := sqlrows.NewBuilder([]arrow.Field{column}, time.UTC)
			printed := func() ([]byte, error) {
				encoder := pgtypes.NewEncoder(column, builder.Take().Column(0), pgtypes.Format{Zone: time.UTC})
				return encoder.Append([]byte{}, 0)
			}
			if builder.Append([][]byte{[]byte(strings.ToValidUTF8(text, ""))}) != nil {
				continue
			}
			first, err := printed()
			if err != nil { // PostgreSQL has no such value
				continue
			}
			require.NoError(t, builder.Append([][]byte{first}))
			second, err := printed()
			require.NoError(t, err)
			require.Equal(t, string(first), string(second))
		}
	})
}

func TestCopyTakesNoRowFromDataThatWasCutOffOrHasNoEnd(t *testing.T) {
	cut := io.MultiReader(strings.NewReader("1,2"), iotest.ErrReader(io.ErrUnexpectedEOF))
	_, err := sqlrows.NewReader(cut, copyFormats[1], 2).Next()
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	_, err = sqlrows.NewReader(strings.NewReader("\"\n"+strings.Repeat("x", sqlrows.MaxBytes)), copyFormats[1], 2).Next()
	require.ErrorContains(t, err, "the row has more than")
}

func TestABatchOfShortTextsIsFullOnceTheirPaddingWouldFillIt(t *testing.T) {
	text := arrow.Field{Name: "s", Type: arrow.BinaryTypes.String}
	for declared, isFull := range map[string]bool{"char(100000)": true, "varchar(100000)": false} {
		builder := sqlrows.NewBuilder([]arrow.Field{arrowcast.WithDeclared(text, arrowcast.Declared{Type: declared})}, time.UTC)
		for range 50 {
			require.NoError(t, builder.Append([][]byte{[]byte("a")}))
		}
		require.Equal(t, isFull, builder.IsFull(), declared)
	}
}
