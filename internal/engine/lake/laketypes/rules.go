package laketypes

import (
	"fmt"
	"math"
	"math/big"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/decimal256"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// rule rewrites the values of a type that Iceberg lacks. Where a function is nil, the buffers stay as they are.
type rule struct {
	encode, decode func(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error)
	rounds         bool   // there is no way back: the column needs an exact copy
	note           string // for users
}

// withNulls returns an array with the nulls of a, and the given values or children, which start at a's first row.
func withNulls(a arrow.Array, to arrow.DataType, values []byte, children ...arrow.ArrayData) arrow.ArrayData {
	buffers := []*memory.Buffer{nil}
	if a.NullN() > 0 {
		bits := make([]byte, bitutil.BytesForBits(int64(a.Len())))
		bitutil.CopyBitmap(a.NullBitmapBytes(), a.Data().Offset(), a.Len(), bits, 0)
		buffers[0] = memory.NewBufferBytes(bits)
	}
	if len(children) == 0 {
		buffers = append(buffers, memory.NewBufferBytes(values))
	}
	return array.NewData(to, a.Len(), buffers, children, a.NullN(), 0)
}

func width(t arrow.DataType) int { return t.(arrow.FixedWidthDataType).BitWidth() / 8 }

// valueBytes returns the values of an array of a fixed width.
func valueBytes(a arrow.Array) []byte {
	if a.Len() == 0 {
		return nil
	}
	size := width(a.DataType())
	return a.Data().Buffers()[1].Bytes()[a.Data().Offset()*size:][:a.Len()*size]
}

// FloorDiv divides and rounds towards minus infinity, so that a time before 1970 stays within its period.
func FloorDiv(value, divisor int64) int64 {
	quotient := value / divisor
	if value%divisor < 0 {
		quotient--
	}
	return quotient
}

func floorRule(divisor int64, note string) rule {
	return rule{rounds: true, note: note, encode: func(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
		values := make([]int64, a.Len())
		for i, value := range arrow.GetData[int64](valueBytes(a)) {
			values[i] = FloorDiv(value, divisor)
		}
		if to.ID() != arrow.DATE32 {
			return withNulls(a, to, arrow.GetBytes(values)), nil
		}
		days := make([]int32, len(values))
		for i, value := range values {
			if (value < math.MinInt32 || value > math.MaxInt32) && a.IsValid(i) {
				return nil, fmt.Errorf("a date is %d days from 1970", value)
			}
			days[i] = int32(value)
		}
		return withNulls(a, to, arrow.GetBytes(days)), nil
	}}
}

// checkPrecision refuses a decimal with more digits than its type has, which Parquet would cut short.
func checkPrecision(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	precision := to.(*arrow.Decimal128Type).Precision
	for i, value := range a.(*array.Decimal128).Values() {
		if a.IsValid(i) && !value.FitsInPrecision(precision) {
			return nil, fmt.Errorf("a decimal has more than %d digits", precision)
		}
	}
	return a.Data(), nil
}

var decimalTextRule = rule{note: "a decimal of more than 38 digits is text", encode: decimalsToText, decode: decimalsFromText}

func decimalsToText(a arrow.Array, _ arrow.DataType) (arrow.ArrayData, error) {
	scale := int(a.DataType().(*arrow.Decimal256Type).Scale)
	denominator := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	for i, value := range a.(*array.Decimal256).Values() {
		if a.IsNull(i) {
			texts.AppendNull()
			continue
		}
		if value.BigInt().BitLen() > 255 {
			return nil, fmt.Errorf("a decimal has more than %d digits", 2*maxPrecision)
		}
		texts.Append(new(big.Rat).SetFrac(value.BigInt(), denominator).FloatString(scale))
	}
	return texts.NewArray().Data(), nil
}

func decimalsFromText(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	values := make([]decimal256.Num, a.Len())
	for i := range values {
		text := a.(*array.String).Value(i)
		if a.IsNull(i) || text == "" { // empty below a null parent
			continue
		}
		unscaled, ok := new(big.Int).SetString(strings.Replace(text, ".", "", 1), 10)
		if !ok || unscaled.BitLen() > 255 {
			return nil, fmt.Errorf("%.100q is not a decimal", text)
		}
		values[i] = decimal256.FromBigInt(unscaled)
	}
	return withNulls(a, to, arrow.GetBytes(values)), nil
}

var intervalRule = rule{note: "an interval is a struct of its parts", encode: splitInterval, decode: joinInterval}

func splitInterval(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	whole, size, at := valueBytes(a), width(a.DataType()), 0
	var parts []arrow.ArrayData
	for _, f := range to.(*arrow.StructType).Fields() {
		partSize := width(f.Type)
		values := make([]byte, a.Len()*partSize)
		for i := range a.Len() {
			copy(values[i*partSize:][:partSize], whole[i*size+at:])
		}
		parts = append(parts, array.NewData(f.Type, a.Len(), []*memory.Buffer{nil, memory.NewBufferBytes(values)}, nil, 0, 0))
		at += partSize
	}
	return withNulls(a, to, nil, parts...), nil
}

func joinInterval(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	parts, size, at := a.(*array.Struct), width(to), 0
	whole := make([]byte, a.Len()*size)
	for p := range parts.NumField() {
		values, partSize := valueBytes(parts.Field(p)), width(parts.Field(p).DataType())
		for i := range a.Len() {
			copy(whole[i*size+at:][:partSize], values[i*partSize:])
		}
		at += partSize
	}
	return withNulls(a, to, whole), nil
}

// unionTag names the field that has the position of a union's member. The other members are null.
const unionTag = "_tag"

func unionRule(n *node) rule {
	return rule{note: "a union is a struct of its members, and " + unionTag + " has the position of the one in use", encode: n.encodeUnion, decode: n.decodeUnion}
}

// encodeUnion takes a compacted array, whose members start at offset 0.
func (n *node) encodeUnion(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	union, tags := a.(*array.SparseUnion), make([]int32, a.Len())
	for i := range tags {
		tags[i] = int32(union.ChildID(i))
	}
	tagBuffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes(tags))}
	fields := []arrow.ArrayData{array.NewData(arrow.PrimitiveTypes.Int32, len(tags), tagBuffers, nil, 0, 0)}
	for position, child := range n.children {
		member, err := child.encode(union.Field(position))
		if err != nil {
			return nil, err
		}
		fields = append(fields, nullUnless(member, func(row int) bool { return int(tags[row]) == position }))
	}
	return array.NewData(to, len(tags), []*memory.Buffer{nil}, fields, 0, 0), nil
}

func (n *node) decodeUnion(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
	fields, typeCodes := a.(*array.Struct), to.(arrow.UnionType).TypeCodes()
	codes := make([]byte, a.Len())
	for i, tag := range arrow.GetData[int32](valueBytes(fields.Field(0))) {
		if tag < 0 || int(tag) >= len(typeCodes) { // undefined below a null parent
			tag = 0
		}
		codes[i] = byte(typeCodes[tag])
	}
	var members []arrow.ArrayData
	for position, child := range n.children {
		member, err := child.decode(fields.Field(position + 1))
		if err != nil {
			return nil, err
		}
		members = append(members, member)
	}
	return array.NewData(to, a.Len(), []*memory.Buffer{nil, memory.NewBufferBytes(codes)}, members, 0, 0), nil
}
