package arrowbatch

import (
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// validate checks every offset, index and string, so that no reader of the rows can leave their buffers.
func validate(rows arrow.RecordBatch) (err error) {
	defer recoverCorrupt(&err)
	for i, column := range rows.Columns() {
		if int64(column.Len()) != rows.NumRows() {
			return corrupt("column %q has %d of %d rows", rows.ColumnName(i), column.Len(), rows.NumRows())
		}
		if isValidText(column) {
			continue
		}
		if err := array.ValidateFull(column); err != nil {
			return corrupt("column %q: %.200q", rows.ColumnName(i), err)
		}
	}
	return nil
}

// isValidText accepts a well-formed string column in one pass over its bytes, where arrow-go makes a call per value.
func isValidText(column arrow.Array) bool {
	id, n := column.DataType().ID(), column.Len()
	if (id != arrow.STRING && id != arrow.LARGE_STRING) || n == 0 || array.Validate(column) != nil {
		return false
	}
	if nulls := column.NullN(); nulls > 0 && nulls != n-bitutil.CountSetBits(column.NullBitmapBytes(), 0, n) {
		return false
	}
	buffers := column.Data().Buffers()
	if buffers[2] == nil {
		return false
	}
	if id == arrow.STRING {
		return splitsText(arrow.GetData[int32](buffers[1].Bytes())[:n+1], buffers[2].Bytes())
	}
	return splitsText(arrow.GetData[int64](buffers[1].Bytes())[:n+1], buffers[2].Bytes())
}

// splitsText reports whether offsets cut valid UTF-8 between characters.
func splitsText[T int32 | int64](offsets []T, text []byte) bool {
	first, last := offsets[0], offsets[len(offsets)-1]
	if first < 0 || first > last || !utf8.Valid(text[first:last]) {
		return false
	}
	previous := first
	for _, at := range offsets {
		if at < previous || (at < last && !utf8.RuneStart(text[at])) {
			return false
		}
		previous = at
	}
	return true
}
