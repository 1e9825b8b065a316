package decode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"
	"uuid"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/twmb/avro"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

type avroKind uint8

const (
	avroNull avroKind = iota
	avroBoolean
	avroInt
	avroLong
	avroTimeMillis
	avroTimeMicros
	avroEnum
	avroFixed // floats too
	avroString
	avroBytes
	avroDecimal
	avroLongDecimal
	avroFixedUUID
	avroDuration
	avroRecord
	avroArray
	avroMap
	avroOptional // a union of one type, and usually null
	avroUnion
	avroText
	avroUnionText   // the value of any branch, as text
	avroOtherBranch // a branch that the column does not take
	avroDefault     // a field that the record lacks
)

// avroNode reads the values of one Avro type into a column.
type avroNode struct {
	kind             avroKind
	column           *column
	children         []*avroNode
	symbols          []string
	size             int // of a fixed; -1 if values have their length in front
	precision, scale int
	text             *textReaders[*avroNode]
	untagged         bool   // the value of a union's only branch, without its position in front
	value            []byte // of a default
	path             string // of the place, if a value may need another form
}

type avroInput struct {
	data []byte
	at   int
	*allowance
}

func (in *avroInput) long() (int64, error) {
	if in.at < len(in.data) && in.data[in.at] < 0x80 {
		b := int64(in.data[in.at])
		in.at++
		return b>>1 ^ -(b & 1), nil
	}
	v, n := binary.Varint(in.data[in.at:])
	if n == 0 {
		return 0, errTruncated
	}
	if n < 0 {
		return 0, errors.New("an integer has more than 64 bits")
	}
	in.at += n
	return v, nil
}

// bytes reads size bytes or, if size is negative, a length and as many bytes.
func (in *avroInput) bytes(size int) ([]byte, error) {
	length := int64(size)
	if size < 0 {
		var err error
		if length, err = in.long(); err != nil {
			return nil, err
		}
	}
	if left := len(in.data) - in.at; length < 0 || length > int64(left) {
		return nil, fmt.Errorf("a value declares %d bytes, and %d are left", length, left)
	}
	value := in.data[in.at : in.at+int(length)]
	in.at += len(value)
	return value, nil
}

func (n *avroNode) read(in *avroInput) error {
	switch n.kind {
	case avroNull:
		n.column.addNull()
		return nil
	case avroInt, avroLong, avroTimeMillis, avroTimeMicros, avroEnum:
		return n.readNumber(in)
	case avroBoolean, avroFixed:
		value, err := in.bytes(n.column.width)
		if err != nil {
			return err
		}
		if n.kind == avroBoolean && value[0] > 1 {
			return fmt.Errorf("%d is not a boolean", value[0])
		}
		n.column.addFixed(value)
		return nil
	case avroRecord:
		for _, child := range n.children {
			if err := child.read(in); err != nil {
				return inField(child.column.field.Name, err)
			}
		}
		n.column.length++
		return nil
	case avroArray, avroMap:
		return n.readBlocks(in)
	case avroOptional, avroUnion:
		return n.readUnion(in)
	case avroText:
		return n.text.add(n.column, in.allowance, func(reader *avroNode) error { return reader.read(in) })
	case avroUnionText:
		return n.readUnionText(in)
	case avroOtherBranch:
		return &inexactError{path: n.path, needs: arrow.BinaryTypes.String, reason: "the column does not take this branch of the union"}
	case avroDefault:
		if err := in.spend(len(n.value)); err != nil {
			return err
		}
		return n.children[0].read(&avroInput{data: n.value, allowance: in.allowance})
	}
	return n.readBytes(in)
}

// readUnionText writes a scalar as a column that is widened to text has it, and anything else as JSON.
func (n *avroNode) readUnionText(in *avroInput) error {
	union := n.children[0]
	if err := in.spend(union.column.weight); err != nil {
		return err
	}
	if err := union.read(in); err != nil {
		union.column.truncate(0)
		return err
	}
	branches := array.NewStructData(union.column.finish())
	for i := range branches.NumField() {
		if value := branches.Field(i); value.IsValid(0) {
			before := len(n.column.data)
			n.column.data = rowcodec.AppendText(n.column.data, value, 0)
			n.column.endBytes()
			return in.spend(len(n.column.data) - before)
		}
	}
	n.column.addNull()
	return nil
}

func (n *avroNode) readNumber(in *avroInput) error {
	const day = 24 * time.Hour
	v, err := in.long()
	switch {
	case err != nil:
		return err
	case n.kind == avroLong, n.kind == avroTimeMicros && v >= 0 && v < day.Microseconds():
		n.column.add64(uint64(v))
	case n.kind == avroInt && v == int64(int32(v)), n.kind == avroTimeMillis && v >= 0 && v < day.Milliseconds():
		n.column.add32(uint32(v))
	case n.kind == avroEnum && v >= 0 && v < int64(len(n.symbols)):
		addBytes(n.column, n.symbols[v])
		return in.spend(len(n.symbols[v]))
	case n.kind == avroEnum:
		return fmt.Errorf("the enum has no symbol %d", v)
	default:
		return fmt.Errorf("%d is out of range for %s", v, n.column.field.Type)
	}
	return nil
}

func (n *avroNode) readBytes(in *avroInput) error {
	value, err := in.bytes(n.size)
	if err != nil {
		return err
	}
	switch n.kind {
	case avroString:
		return n.column.addString(value, n.path)
	case avroBytes:
		addBytes(n.column, value)
	case avroFixedUUID:
		addBytes(n.column, uuid.UUID(value).String())
	case avroDuration:
		addBytes(n.column, avro.DurationFromBytes(value).String())
	default:
		return n.addDecimal(value, in.allowance)
	}
	return nil
}

// addDecimal takes a two's-complement integer in big-endian order.
func (n *avroNode) addDecimal(value []byte, a *allowance) error {
	negative := len(value) > 0 && value[0] >= 0x80
	for len(value) > 1 && int8(value[0]) == int8(value[1])>>7 { // the sign, repeated
		value = value[1:]
	}
	switch {
	case n.kind == avroDecimal && len(value) <= 16:
		var high, low uint64
		if negative {
			high, low = ^high, ^low
		}
		for _, b := range value {
			high, low = high<<8|low>>56, low<<8|uint64(b)
		}
		// The absolute value of the smallest number is negative, which FitsInPrecision takes for small.
		if number := decimal128.New(int64(high), low); number.Abs().Sign() >= 0 && number.FitsInPrecision(int32(n.precision)) {
			n.column.addDecimal(number)
			return nil
		}
	case n.kind == avroLongDecimal && len(value) <= n.precision:
		if number := twosComplement(value); len(strings.TrimPrefix(number.String(), "-")) <= n.precision {
			text := decimalText(number, n.scale)
			addBytes(n.column, text)
			return a.spend(len(text))
		}
	}
	return fmt.Errorf("a decimal has more than %d digits", n.precision)
}

func (n *avroNode) readUnion(in *avroInput) error {
	var index int64
	if !n.untagged {
		var err error
		if index, err = in.long(); err != nil {
			return err
		}
	}
	if index < 0 || index >= int64(len(n.children)) {
		return fmt.Errorf("the union has no branch %d", index)
	}
	chosen := n.children[index]
	if chosen == nil {
		n.column.addNull()
		return nil
	}
	if n.kind == avroUnion {
		for _, other := range n.column.children {
			if other != chosen.column {
				other.addNull()
			}
		}
		n.column.length++
	}
	return chosen.read(in)
}

// readBlocks reads an array or map: blocks of a count and as many elements, up to a count of zero. After a negative count comes
// the block's size.
func (n *avroNode) readBlocks(in *avroInput) error {
	elements := n.column.children[0]
	for {
		count, err := in.long()
		if err == nil && count < 0 {
			count = -count
			_, err = in.long()
		}
		if err != nil {
			return err
		}
		if count == 0 {
			break
		}
		if count < 0 || count > maxRecordBytes || in.spend(int(count)*elements.weight) != nil {
			return errExpands
		}
		for range count {
			for _, child := range n.children {
				if err := child.read(in); err != nil {
					return err
				}
			}
		}
		if n.kind == avroMap {
			elements.length += int(count)
		}
	}
	if n.kind == avroMap {
		if err := n.column.uniqueKeys(); err != nil {
			return err
		}
	}
	n.column.endList()
	return nil
}
