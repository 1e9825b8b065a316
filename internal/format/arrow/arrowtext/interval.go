package arrowtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// appendInterval writes an interval as DuckDB does, such as "1 year 2 days 01:30:00.5".
func appendInterval(dst []byte, v arrow.MonthDayNanoInterval) []byte {
	start := len(dst)
	for i, amount := range []int32{v.Months / 12, v.Months % 12, v.Days} {
		if amount == 0 {
			continue
		}
		dst = strconv.AppendInt(dst, int64(amount), 10)
		dst = append(dst, []string{" year", " month", " day"}[i]...)
		if amount != 1 && amount != -1 {
			dst = append(dst, 's')
		}
		dst = append(dst, ' ')
	}
	if v.Nanoseconds == 0 && len(dst) > start {
		return dst[:len(dst)-1]
	}
	length := uint64(v.Nanoseconds)
	if v.Nanoseconds < 0 {
		dst = append(dst, '-')
		length = -length
	}
	seconds, fraction := length/1e9, length%1e9
	dst = fmt.Appendf(dst, "%02d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
	if fraction == 0 {
		return dst
	}
	return bytes.TrimRight(fmt.Appendf(dst, ".%09d", fraction), "0")
}

var intervalForm = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:(-?\d{1,10}) years? ?)?(?:(-?\d{1,10}) months? ?)?(?:(-?\d{1,10}) days? ?)?(-?\d+:\d\d:[\d.]+)?$`)
})

// toInterval reads what appendInterval writes, and a JSON object with months, days and nanoseconds.
func toInterval(_ Style, s string) (v arrow.MonthDayNanoInterval, err error) {
	parts := intervalForm().FindStringSubmatch(s)
	if parts == nil || s == "" {
		if json.Unmarshal([]byte(s), &v) != nil {
			return v, errSyntax
		}
		return v, nil
	}
	var amounts [3]int64
	for i := range amounts {
		amounts[i], _ = strconv.ParseInt(parts[i+1], 10, 64) // an absent part is 0
	}
	months, days := 12*amounts[0]+amounts[1], amounts[2]
	if months != int64(int32(months)) || days != int64(int32(days)) {
		return v, errRange
	}
	length, err := time.ParseDuration(goDuration(cmp.Or(parts[4], "00:00:00")))
	if err != nil {
		return v, errSyntax
	}
	return arrow.MonthDayNanoInterval{Months: int32(months), Days: int32(days), Nanoseconds: int64(length)}, nil
}

// WithIntervalText returns rows whose intervals and durations are text as DuckDB writes it, for showing the result of a query.
// [AppendText] cannot do that, because programs parse what it writes. The result shares buffers with rows.
func WithIntervalText(rows arrow.RecordBatch) arrow.RecordBatch {
	fields, columns := rows.Schema().Fields(), slices.Clone(rows.Columns())
	for i, column := range columns {
		kind := MapType(column.DataType(), intervalTextType)
		if arrow.TypeEqual(kind, column.DataType()) {
			continue
		}
		if data, ok := withIntervalText(column.Data(), kind); ok {
			fields[i].Type = kind
			columns[i] = array.MakeFromData(data)
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}

func isInterval(t arrow.DataType) bool {
	return t.ID() == arrow.DURATION || t.ID() == arrow.INTERVAL_MONTH_DAY_NANO
}

func intervalTextType(t arrow.DataType) arrow.DataType {
	if isInterval(t) {
		return arrow.BinaryTypes.String
	}
	return t
}

func withIntervalText(data arrow.ArrayData, kind arrow.DataType) (_ arrow.ArrayData, ok bool) {
	if arrow.TypeEqual(kind, data.DataType()) {
		return data, true
	}
	if isInterval(data.DataType()) {
		return intervalTexts(array.MakeFromData(data)), true
	}
	nested, ok := kind.(arrow.NestedType)
	ok = ok && kind.ID() == data.DataType().ID() // MapType also drops encodings
	children := slices.Clone(data.Children())
	for i := 0; ok && i < len(children); i++ {
		children[i], ok = withIntervalText(children[i], nested.Fields()[i].Type)
	}
	if !ok {
		return nil, false
	}
	return array.NewData(kind, data.Len(), data.Buffers(), children, data.NullN(), data.Offset()), true
}

func intervalTexts(values arrow.Array) arrow.ArrayData {
	b := array.NewStringBuilder(memory.DefaultAllocator)
	var text []byte
	for i := range values.Len() {
		if values.IsNull(i) {
			b.AppendNull()
			continue
		}
		if interval, ok := intervalAt(values, i); ok {
			text = appendInterval(text[:0], interval)
		} else {
			text = AppendText(text[:0], values, i)
		}
		b.BinaryBuilder.Append(text)
	}
	return b.NewArray().Data()
}

// intervalAt returns false for a duration that is too long for an interval.
func intervalAt(values arrow.Array, i int) (_ arrow.MonthDayNanoInterval, ok bool) {
	if intervals, ok := values.(*array.MonthDayNanoInterval); ok {
		return intervals.Value(i), true
	}
	unit := int64(values.DataType().(*arrow.DurationType).Unit.Multiplier())
	count := int64(values.(*array.Duration).Value(i))
	return arrow.MonthDayNanoInterval{Nanoseconds: count * unit}, count <= math.MaxInt64/unit && count >= math.MinInt64/unit
}
