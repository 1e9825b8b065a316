package arrowtext

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// FixedParser is a [Parser] for callers that keep their own buffers. It appends a value as Arrow stores it, and a boolean as one
// byte. For a null or an error it appends nothing.
type FixedParser func(dst []byte, v Value) (_ []byte, null bool, _ error)

// NewFixedParser returns the parser for a fixed-width type.
func NewFixedParser(t arrow.FixedWidthDataType, style Style) FixedParser {
	builder := array.NewBuilder(memory.NewGoAllocator(), t)
	parse, direct := NewParser(builder, true, style), directConverter(t)
	return func(dst []byte, v Value) ([]byte, bool, error) {
		if direct != nil && v.Text == strings.TrimSpace(v.Text) {
			if bits, err := direct(style, v.Text); err == nil {
				return binary.LittleEndian.AppendUint64(dst, bits)[:len(dst)+t.Bytes()], false, nil
			}
		}
		err := parse(v)
		one := builder.NewArray()
		switch {
		case err != nil:
			return dst, false, err
		case one.Len() != 1:
			return dst, false, fmt.Errorf("%s %w %s", Quote(v.Text), errSyntax, FormatType(t))
		case one.IsNull(0):
			return dst, true, nil
		}
		return append(dst, one.Data().Buffers()[1].Bytes()[:max(t.Bytes(), 1)]...), false, nil
	}
}

// directConverter returns a conversion that allocates no array, for the types that are common in streams, or nil.
func directConverter(t arrow.DataType) func(Style, string) (uint64, error) {
	switch t := t.(type) {
	case *arrow.Int16Type:
		return bitsOf(toInteger[int16])
	case *arrow.Int32Type:
		return bitsOf(toInteger[int32])
	case *arrow.Int64Type:
		return bitsOf(toInteger[int64])
	case *arrow.Date32Type:
		return bitsOf(toDate[arrow.Date32](1))
	case *arrow.Time64Type:
		return bitsOf(toTime[arrow.Time64](t))
	case *arrow.TimestampType:
		return bitsOf(toTimestamp(t))
	case *arrow.Float32Type:
		convert := toFloat[float32](32)
		return func(style Style, s string) (uint64, error) {
			f, err := convert(style, s)
			return uint64(math.Float32bits(f)), err
		}
	}
	return nil
}

func bitsOf[T ~int16 | ~int32 | ~int64](convert func(Style, string) (T, error)) func(Style, string) (uint64, error) {
	return func(style Style, s string) (uint64, error) {
		n, err := convert(style, s)
		return uint64(n), err
	}
}
