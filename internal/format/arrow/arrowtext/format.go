package arrowtext

import (
	"bytes"
	"encoding/json"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	half "github.com/x448/float16"
)

// resolve looks through encodings to the array and index that hold row i.
func resolve(a arrow.Array, i int) (_ arrow.Array, _ int, null bool) {
	for {
		if a.IsNull(i) {
			return a, i, true
		}
		switch e := a.(type) {
		case *array.Null:
			return a, i, true
		case *array.Dictionary:
			a, i = e.Dictionary(), e.GetValueIndex(i)
		case *array.RunEndEncoded:
			a, i = e.Values(), e.GetPhysicalIndex(i)
		case *array.SparseUnion:
			a = e.Field(e.ChildID(i))
		case *array.DenseUnion:
			a, i = e.Field(e.ChildID(i)), int(e.ValueOffset(i))
		case array.ExtensionArray:
			if isUUID(e.DataType()) {
				return a, i, false
			}
			a = e.Storage()
		default:
			return a, i, false
		}
	}
}

func isUUID(t arrow.DataType) bool {
	e, ok := t.(arrow.ExtensionType)
	return ok && e.ExtensionName() == "arrow.uuid"
}

// IsNull reports whether row i is null, also for the types that have no validity bitmap of their own.
func IsNull(a arrow.Array, i int) bool {
	_, _, null := resolve(a, i)
	return null
}

// IsText reports whether t holds strings or bytes, so that any text is a value of it.
func IsText(t arrow.DataType) bool {
	_, ok := t.(arrow.BinaryDataType)
	return ok || t.ID() == arrow.FIXED_SIZE_BINARY
}

// IsNumber reports whether t is an integer, floating-point or decimal type.
func IsNumber(t arrow.DataType) bool {
	_, decimal := t.(arrow.DecimalType)
	return decimal || arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID()) || t.ID() == arrow.FLOAT16
}

// infinityText names the infinite dates and timestamps, which are the largest count and its negation as in DuckDB. It is empty for others.
func infinityText(count, largest int64) string {
	switch count {
	case largest:
		return "infinity"
	case -largest:
		return "-infinity"
	}
	return ""
}

// AppendText appends row i as plain text, and nothing for a null. Times are ISO 8601, in UTC if they have a zone; nested
// values are JSON; in binary values, backslashes and what is not printable UTF-8 are written as \xNN.
func AppendText(dst []byte, a arrow.Array, i int) []byte {
	a, i, null := resolve(a, i)
	if null {
		return dst
	}
	switch a := a.(type) {
	case *array.Int64:
		return strconv.AppendInt(dst, a.Value(i), 10)
	case *array.Float64:
		return appendFloat(dst, a.Value(i), 64)
	case *array.Float32:
		return appendFloat(dst, float64(a.Value(i)), 32)
	case *array.Float16:
		return appendFloat(dst, float64(half.Frombits(a.Value(i).Uint16()).Float32()), 32) // arrow-go misreads subnormals
	case *array.Decimal32:
		return appendDecimal(dst, big.NewInt(int64(a.Value(i))), a.DataType())
	case *array.Decimal64:
		return appendDecimal(dst, big.NewInt(int64(a.Value(i))), a.DataType())
	case *array.Decimal128:
		return appendDecimal(dst, a.Value(i).BigInt(), a.DataType())
	case *array.Decimal256:
		return appendDecimal(dst, a.Value(i).BigInt(), a.DataType())
	case *array.Date32:
		if text := infinityText(int64(a.Value(i)), math.MaxInt32); text != "" {
			return append(dst, text...)
		}
		return time.Unix(int64(a.Value(i))*secondsPerDay, 0).UTC().AppendFormat(dst, time.DateOnly)
	case *array.Date64:
		return time.UnixMilli(int64(a.Value(i))).UTC().AppendFormat(dst, time.DateOnly)
	case *array.Timestamp:
		t := a.DataType().(*arrow.TimestampType)
		// In nanoseconds the largest count is an ordinary time, in the year 2262.
		if text := infinityText(int64(a.Value(i)), math.MaxInt64); text != "" && t.Unit != arrow.Nanosecond {
			return append(dst, text...)
		}
		dst = a.Value(i).ToTime(t.Unit).AppendFormat(dst, time.RFC3339Nano)
		if t.TimeZone == "" {
			return dst[:len(dst)-len("Z")]
		}
		return dst
	case *array.Time64:
		unit := a.DataType().(*arrow.Time64Type).Unit
		if int64(a.Value(i)) == secondsPerDay*int64(time.Second/unit.Multiplier()) { // SQL has it; arrow-go writes 00:00:00
			return append(dst, "24:00:00"...)
		}
	case interface{ Value(int) []byte }:
		return appendBytes(dst, a.Value(i))
	case array.ListLike, *array.Struct:
		return AppendJSON(dst, a, i)
	}
	return append(dst, a.ValueStr(i)...)
}

// appendFloat always writes a point or an exponent, so that the column is inferred as floating-point again.
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsInf(f, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(f, -1):
		return append(dst, "-Infinity"...)
	case size >= 1e15 || (size != 0 && size < 1e-6):
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	case f == math.Trunc(f):
		return strconv.AppendFloat(dst, f, 'f', 1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

func appendDecimal(dst []byte, unscaled *big.Int, t arrow.DataType) []byte {
	scale := int(t.(arrow.DecimalType).GetScale())
	if scale == 0 {
		return unscaled.Append(dst, 10)
	}
	if scale < 0 || scale > maxDigits {
		return strconv.AppendInt(append(unscaled.Append(dst, 10), 'e'), int64(-scale), 10)
	}
	digits, negative := strings.CutPrefix(unscaled.String(), "-")
	if negative {
		dst = append(dst, '-')
	}
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	point := len(digits) - scale
	return append(append(append(dst, digits[:point]...), '.'), digits[point:]...)
}

const hexDigits = "0123456789ABCDEF"

func appendBytes(dst, value []byte) []byte {
	for len(value) > 0 {
		r, size := utf8.DecodeRune(value)
		if r == utf8.RuneError || r == '\\' || !unicode.IsPrint(r) {
			dst, size = append(dst, '\\', 'x', hexDigits[value[0]>>4], hexDigits[value[0]&15]), 1
		} else {
			dst = append(dst, value[:size]...)
		}
		value = value[size:]
	}
	return dst
}

// AppendJSON appends row i as JSON. Integers and decimals are numbers with all their digits, maps are objects, and NaN, the
// infinities and other scalars are strings as AppendText writes them.
func AppendJSON(dst []byte, a arrow.Array, i int) []byte {
	a, i, null := resolve(a, i)
	if null {
		return append(dst, "null"...)
	}
	switch a := a.(type) {
	case *array.String:
		return AppendJSONString(dst, a.Value(i))
	case *array.Boolean:
		return strconv.AppendBool(dst, a.Value(i))
	case *array.Struct:
		t := a.DataType().(*arrow.StructType)
		dst = append(dst, '{')
		for f := range a.NumField() {
			dst = append(AppendJSONString(dst, t.Field(f).Name), ':')
			dst = append(AppendJSON(dst, a.Field(f), i), ',')
		}
		return closeWith(dst, '}')
	case *array.Map:
		dst = append(dst, '{')
		for at, end := a.ValueOffsets(i); at < end; at++ {
			dst = append(AppendJSONString(dst, string(AppendText(nil, a.Keys(), int(at)))), ':')
			dst = append(AppendJSON(dst, a.Items(), int(at)), ',')
		}
		return closeWith(dst, '}')
	case array.ListLike:
		dst = append(dst, '[')
		for at, end := a.ValueOffsets(i); at < end; at++ {
			dst = append(AppendJSON(dst, a.ListValues(), int(at)), ',')
		}
		return closeWith(dst, ']')
	}
	start := len(dst)
	dst = AppendText(dst, a, i)
	if IsNumber(a.DataType()) && isDigit(dst[len(dst)-1]) {
		return dst
	}
	return AppendJSONString(dst[:start], string(dst[start:]))
}

// AppendJSONRow appends row i of a batch as a JSON object.
func AppendJSONRow(dst []byte, rows arrow.RecordBatch, i int) []byte {
	dst = append(dst, '{')
	for c, column := range rows.Columns() {
		dst = append(AppendJSONString(dst, rows.ColumnName(c)), ':')
		dst = append(AppendJSON(dst, column, i), ',')
	}
	return closeWith(dst, '}')
}

func closeWith(dst []byte, bracket byte) []byte {
	return append(bytes.TrimSuffix(dst, []byte{','}), bracket)
}

// AppendJSONString appends s as a JSON string.
func AppendJSONString(dst []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == '"' || r == '\\' || r == utf8.RuneError }) {
		return append(append(append(dst, '"'), s...), '"')
	}
	out := bytes.NewBuffer(dst)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // a string into a buffer cannot fail
	return out.Bytes()[:out.Len()-len("\n")]
}
