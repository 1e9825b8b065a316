package pgtypes

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

func numeric(column arrow.Array, f Format) appender {
	scale := 0
	if t, ok := column.DataType().(arrow.DecimalType); ok {
		scale = int(t.GetScale())
	}
	unscaled := unscaledText(column)
	var buffer []byte
	return func(dst []byte, row int) ([]byte, error) {
		if scale < -maxScale || scale > maxScale {
			return dst, errorf("22003", "PostgreSQL has no numeric with the scale %d", scale)
		}
		buffer = unscaled(buffer[:0], row)
		for n := scale; n < 0 && buffer[0] != '0'; n++ {
			buffer = append(buffer, '0')
		}
		digits, isNegative := bytes.CutPrefix(buffer, []byte("-"))
		if f.Binary {
			return appendBinaryNumeric(dst, digits, max(scale, 0), isNegative), nil
		}
		return appendTextNumeric(dst, digits, max(scale, 0), isNegative), nil
	}
}

const maxScale = 1000

func unscaledText(column arrow.Array) func(dst []byte, row int) []byte {
	switch a := column.(type) {
	case *array.Decimal32:
		return func(dst []byte, row int) []byte { return strconv.AppendInt(dst, int64(a.Value(row)), 10) }
	case *array.Decimal64:
		return func(dst []byte, row int) []byte { return strconv.AppendInt(dst, int64(a.Value(row)), 10) }
	case *array.Decimal128:
		return func(dst []byte, row int) []byte {
			n := a.Value(row)
			if low := int64(n.LowBits()); n.HighBits() == low>>63 {
				return strconv.AppendInt(dst, low, 10)
			}
			return n.BigInt().Append(dst, 10)
		}
	case *array.Decimal256:
		return func(dst []byte, row int) []byte { return a.Value(row).BigInt().Append(dst, 10) }
	}
	a := column.(*array.Uint64)
	return func(dst []byte, row int) []byte { return strconv.AppendUint(dst, a.Value(row), 10) }
}

func appendTextNumeric(dst, digits []byte, scale int, isNegative bool) []byte {
	if isNegative {
		dst = append(dst, '-')
	}
	whole := len(digits) - scale
	if whole > 0 {
		dst = append(dst, digits[:whole]...)
	} else {
		dst = append(dst, '0')
	}
	if scale == 0 {
		return dst
	}
	dst = append(dst, '.')
	for range -whole {
		dst = append(dst, '0')
	}
	return append(dst, digits[max(whole, 0):]...)
}

// appendBinaryNumeric writes groups of four digits, counted from the point, without those of zeros at either end. The weight is the
// power of 10,000 of the first group.
func appendBinaryNumeric(dst, digits []byte, scale int, isNegative bool) []byte {
	var sign uint16
	if isNegative {
		sign = 0x4000
	}
	highest := len(digits) - 1 - scale // the power of ten of the first digit
	digits = bytes.TrimRight(digits, "0")
	weight, groups := 0, 0
	if len(digits) > 0 {
		weight = highest >> 2
		groups = weight - (highest-len(digits)+1)>>2 + 1
	}
	for _, field := range [...]uint16{uint16(groups), uint16(weight), sign, uint16(scale)} {
		dst = binary.BigEndian.AppendUint16(dst, field)
	}
	at := highest - (4*weight + 3)
	for range groups {
		var group uint16
		for range 4 {
			group *= 10
			if at >= 0 && at < len(digits) {
				group += uint16(digits[at] - '0')
			}
			at++
		}
		dst = binary.BigEndian.AppendUint16(dst, group)
	}
	return dst
}
