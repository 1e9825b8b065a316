package pgvalue

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"strconv"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow/decimal128"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

var (
	le = binary.LittleEndian

	errMalformed = errors.New("malformed")

	zeros = bytes.Repeat([]byte("0"), maxPrecision)
)

// AppendCell appends the cell for a text, which is nil for null. The error says which value does not fit which type.
func (t Type) AppendCell(row, text []byte) ([]byte, error) {
	if text == nil {
		return append(row, 0), nil
	}
	appendCell := t.appendScalar
	if t.Delimiter != 0 {
		appendCell = t.appendArray
	}
	longer, err := appendCell(row, text)
	if err != nil {
		return row, fmt.Errorf("the value %.60q does not fit the type %s", string(text), t.Arrow())
	}
	return longer, nil
}

// appendScalar writes the first byte of a cell with a fixed width itself: the width plus one.
func (t Type) appendScalar(row, text []byte) ([]byte, error) {
	switch t.Kind {
	case Bool:
		if string(text) == "t" {
			return append(row, 2, 1), nil
		}
		if string(text) == "f" {
			return append(row, 2, 0), nil
		}
		return nil, errMalformed
	case Int16:
		n, err := strconv.ParseInt(string(text), 10, 16)
		return le.AppendUint16(append(row, 3), uint16(n)), err
	case Int32:
		n, err := strconv.ParseInt(string(text), 10, 32)
		return le.AppendUint32(append(row, 5), uint32(n)), err
	case Int64:
		n, err := strconv.ParseInt(string(text), 10, 64)
		return le.AppendUint64(append(row, 9), uint64(n)), err
	case Float32:
		f, err := strconv.ParseFloat(string(text), 32)
		return le.AppendUint32(append(row, 5), math.Float32bits(float32(f))), err
	case Float64:
		f, err := strconv.ParseFloat(string(text), 64)
		return le.AppendUint64(append(row, 9), math.Float64bits(f)), err
	case Decimal:
		n, err := t.parseDecimal(text)
		row = le.AppendUint64(append(row, 17), n.LowBits())
		return le.AppendUint64(row, uint64(n.HighBits())), err
	case Binary:
		digits, isHex := bytes.CutPrefix(text, []byte(`\x`))
		if !isHex {
			return nil, errMalformed
		}
		return hex.AppendDecode(binary.AppendUvarint(row, uint64(len(digits)/2+1)), digits)
	case Date:
		days, err := parseDate(text)
		return le.AppendUint32(append(row, 5), uint32(days)), err
	case Time:
		micros, err := parseTime(text)
		return le.AppendUint64(append(row, 9), uint64(micros)), err
	case Timestamp, TimestampTZ:
		micros, err := parseTimestamp(text, t.Kind == TimestampTZ)
		return le.AppendUint64(append(row, 9), uint64(micros)), err
	}
	if !utf8.Valid(text) {
		return nil, errMalformed
	}
	return rowcodec.AppendCell(row, text), nil
}

// parseDecimal refuses a number that it would have to round.
func (t Type) parseDecimal(text []byte) (decimal128.Num, error) {
	unsigned, isNegative := bytes.CutPrefix(text, []byte("-"))
	whole, fraction, _ := bytes.Cut(unsigned, []byte("."))
	significant := bytes.TrimLeft(whole, "0")
	fraction = bytes.TrimRight(fraction, "0")
	if len(whole) == 0 || len(fraction) > int(t.Scale) || len(significant) > int(t.Precision-t.Scale) {
		return decimal128.Num{}, errMalformed
	}
	var high, low uint64
	for _, digits := range [][]byte{significant, fraction, zeros[:int(t.Scale)-len(fraction)]} {
		for _, digit := range digits {
			if digit < '0' || digit > '9' {
				return decimal128.Num{}, errMalformed
			}
			overflow, product := bits.Mul64(low, 10)
			sum, carry := bits.Add64(product, uint64(digit-'0'), 0)
			low = sum
			high = high*10 + overflow + carry
		}
	}
	n := decimal128.New(int64(high), low)
	if isNegative {
		n = n.Negate()
	}
	return n, nil
}

// appendArray refuses an array that has several dimensions or does not begin at 1, since a list would lose that.
func (t Type) appendArray(row, text []byte) ([]byte, error) {
	if len(text) < 2 || text[0] != '{' || text[len(text)-1] != '}' {
		return nil, errMalformed
	}
	cells := make([]byte, 0, len(text))
	for rest := text[1 : len(text)-1]; len(rest) > 0; {
		var element []byte
		var err error
		element, rest, err = t.nextElement(rest)
		if err != nil {
			return nil, err
		}
		if element == nil {
			cells = append(cells, 0)
			continue
		}
		cells, err = t.appendScalar(cells, element)
		if err != nil {
			return nil, err
		}
	}
	return rowcodec.AppendCell(row, cells), nil
}

// Elements yields the texts of those elements that are not null, in an array of any dimensions whose delimiter is a comma.
func Elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		_, rest, _ := bytes.Cut(array, []byte("{"))
		for rest = bytes.TrimLeft(rest, "{},"); len(rest) > 0; rest = bytes.TrimLeft(rest, "{},") {
			var element []byte
			if rest[0] == '"' {
				element, rest, _ = Type{Delimiter: ','}.nextElement(rest) // nothing is left after an error
			} else {
				end := bytes.IndexAny(rest, ",}")
				if end < 0 {
					return
				}
				element = rest[:end]
				rest = rest[end:]
				if string(element) == "NULL" {
					continue
				}
			}
			if !yield(element) {
				return
			}
		}
	}
}

// nextElement returns the first element, nil for null, and what follows its delimiter.
func (t Type) nextElement(text []byte) (element, rest []byte, err error) {
	if text[0] != '"' {
		element, rest, _ = bytes.Cut(text, []byte{t.Delimiter})
		switch {
		case len(element) == 0 || element[0] == '{':
			return nil, nil, errMalformed
		case string(element) == "NULL":
			return nil, rest, nil
		}
		return element, rest, nil
	}
	element = []byte{}
	for at := 1; at < len(text); at++ {
		if text[at] == '"' {
			return element, bytes.TrimPrefix(text[at+1:], []byte{t.Delimiter}), nil
		}
		if text[at] == '\\' && at+1 < len(text) {
			at++
		}
		element = append(element, text[at])
	}
	return nil, nil, errMalformed
}
