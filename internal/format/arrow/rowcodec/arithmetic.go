package rowcodec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/x448/float16"
)

var le = binary.LittleEndian

// IsOrdered reports whether [Compare] takes a type.
func IsOrdered(t arrow.DataType) bool { return IsKeyType(t) || arrow.IsFloating(t.ID()) }

// IsSummable reports whether [Sum] takes a type.
func IsSummable(t arrow.DataType) bool {
	id := t.ID()
	return arrow.IsInteger(id) || id == arrow.FLOAT32 || id == arrow.FLOAT64 || id == arrow.DECIMAL128 || id == arrow.DURATION
}

func toFloat(value []byte) float64 {
	switch len(value) {
	case 2:
		return float64(float16.Frombits(le.Uint16(value)).Float32()) // arrow-go misreads subnormals
	case 4:
		return float64(math.Float32frombits(le.Uint32(value)))
	}
	return math.Float64frombits(le.Uint64(value))
}

func putFloat(dst []byte, f float64) []byte {
	switch len(dst) {
	case 2:
		le.PutUint16(dst, float16.Fromfloat32(float32(f)).Bits())
	case 4:
		le.PutUint32(dst, math.Float32bits(float32(f)))
	default:
		le.PutUint64(dst, math.Float64bits(f))
	}
	return dst
}

func fromFloat(f float64, width int) []byte { return putFloat(make([]byte, width), f) }

func negative(value []byte) bool { return value[len(value)-1] >= 0x80 }

// Compare orders two values that are not null. NaN is below every number.
func Compare(t arrow.DataType, a, b []byte) int {
	last := len(a) - 1
	switch id := t.ID(); {
	case isBytes(id):
		return bytes.Compare(a, b)
	case arrow.IsFloating(id):
		return cmp.Compare(toFloat(a), toFloat(b))
	case isSigned(id) && negative(a) != negative(b):
		return cmp.Compare(b[last], a[last])
	}
	for last > 0 && a[last] == b[last] {
		last--
	}
	return cmp.Compare(a[last], b[last])
}

// Sum adds two values that are not null, and reports whether the result fits the type.
func Sum(t arrow.DataType, a, b []byte) (sum []byte, fits bool) {
	if arrow.IsFloating(t.ID()) {
		return fromFloat(toFloat(a)+toFloat(b), len(a)), true
	}
	sum, carry := make([]byte, len(a)), 0
	for i := range sum {
		carry += int(a[i]) + int(b[i])
		sum[i], carry = byte(carry), carry>>8
	}
	if !isSigned(t.ID()) {
		return sum, carry == 0
	}
	fits = negative(a) != negative(b) || negative(a) == negative(sum)
	if d, ok := t.(*arrow.Decimal128Type); ok && fits {
		fits = decimal128.New(int64(le.Uint64(sum[8:])), le.Uint64(sum)).FitsInPrecision(d.Precision)
	}
	return sum, fits
}
