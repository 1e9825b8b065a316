package rowcodec

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// Concatenate copies plain arrays of one type into a new one. Unlike arrow-go's, it takes unions.
func Concatenate(parts ...arrow.Array) arrow.Array {
	length, textBytes := 0, 0
	for _, part := range parts {
		length += part.Len()
		if text, is := part.(shortText); is && part.Len() > 0 {
			textBytes += len(text.ValueBytes())
		}
	}
	b := newBuilder(parts[0].DataType(), length)
	b.values = slices.Grow(b.values, textBytes)
	var cell []byte
	for _, part := range parts {
		if part.Len() == 0 || b.appendFlat(part) {
			continue
		}
		value := Values(part)
		for i := range part.Len() {
			cell = AppendCell(cell[:0], value(i))
			b.appendCell(cell)
		}
	}
	return array.MakeFromData(b.finish())
}

// shortText is a string or binary array with offsets of 32 bits.
type shortText interface {
	ValueOffsets() []int32
	ValueBytes() []byte
}

// appendFlat copies the buffers of an array without children, and reports whether it could. What lies under a null is left out.
func (b *builder) appendFlat(part arrow.Array) bool {
	text, isText := part.(shortText)
	if (!isText && b.width <= 0) || part.NullN() == part.Len() {
		return false
	}
	nulls := nullsOf(part)
	if isText {
		offsets := text.ValueOffsets()
		if slices.ContainsFunc(nulls, func(i int) bool { return offsets[i] != offsets[i+1] }) {
			return false
		}
		shift := len(b.values) - int(offsets[0])
		for _, end := range offsets[1:] {
			b.appendOffset(int(end) + shift)
		}
		b.values = append(b.values, text.ValueBytes()...)
	} else {
		data := part.Data()
		b.values = append(b.values, data.Buffers()[1].Bytes()[data.Offset()*b.width:][:part.Len()*b.width]...)
		for _, i := range nulls {
			clear(b.values[(b.length+i)*b.width:][:b.width])
		}
	}
	for _, i := range nulls {
		b.nulls = append(b.nulls, b.length+i)
	}
	b.length += part.Len()
	return true
}

func nullsOf(a arrow.Array) []int {
	nulls := make([]int, 0, a.NullN())
	validity, offset := a.NullBitmapBytes(), a.Data().Offset()
	for i, length := 0, a.Len(); i < length && len(nulls) < cap(nulls); i++ {
		if bitutil.BitIsNotSet(validity, offset+i) {
			nulls = append(nulls, i)
		}
	}
	return nulls
}
