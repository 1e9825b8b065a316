package rowcodec

import (
	"bytes"
	"cmp"
	"math"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// IsText reports whether a plain type holds strings.
func IsText(t arrow.DataType) bool { return t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING }

// AppendText appends the text that a value has once its column is widened to text. That is the text of [arrowtext.AppendText], except
// that a number has no zeros at the end of its fraction: a whole number stays one, whatever types its column has had.
func AppendText(dst []byte, a arrow.Array, i int) []byte {
	const maxWhole = 1e21 // from which on JavaScript, too, writes an exponent
	if floats, ok := a.(*array.Float64); ok && math.Abs(floats.Value(i)) < maxWhole && floats.Value(i) == math.Trunc(floats.Value(i)) {
		return strconv.AppendFloat(dst, floats.Value(i), 'f', 0, 64)
	}
	start := len(dst)
	dst = arrowtext.AppendText(dst, a, i)
	if text := dst[start:]; arrowtext.IsNumber(a.DataType()) && bytes.ContainsRune(text, '.') && !bytes.ContainsRune(text, 'e') {
		dst = bytes.TrimSuffix(bytes.TrimRight(dst, "0"), []byte("."))
	}
	return dst
}

// textConverter converts the values of a field that was widened to text.
func textConverter(from arrow.DataType, m Mapping) Converter {
	via := cmp.Or(m.Via, from)
	m.Via = nil
	convert := cellConverter(from, arrow.Field{Type: via}, m)
	var cell []byte
	return func(dst, value []byte) (_ []byte, err error) {
		cell, err = convert(cell[:0], value)
		if err != nil {
			return nil, err
		}
		b := newBuilder(via, 1)
		b.appendCell(cell)
		return AppendText(dst, array.MakeFromData(b.finish()), 0), nil
	}
}
