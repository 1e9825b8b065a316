package decode

import (
	"cmp"
	"fmt"
	"math/big"
	"strconv"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// defaultDecimalScale is for a field that declares none. Each value has its own.
const defaultDecimalScale = 18

// decimal returns the node for Confluent's or Google's Decimal, or nil in a table that has it as a struct.
func (c *protoCompiler) decimal(name string, field protoreflect.FieldDescriptor, at place) *protoNode {
	if at.is(arrow.STRUCT) {
		return nil
	}
	t := c.guide.forms[at.path]
	switch {
	case t != nil:
	case at.is(arrow.STRING):
		t = arrow.BinaryTypes.String
	default:
		t = decimalType(fieldParameters(field), at)
	}
	n := &protoNode{kind: protoreflect.MessageKind, column: newColumn(nullable(name, t, arrow.Metadata{})), path: at.path}
	if c.guide.use == forPrinting {
		n.column = newColumn(jsonTextField(name, arrow.Metadata{}))
	}
	n.convert = n.addConfluentDecimal
	if field.Message().FullName() == protomessage.GoogleDecimal {
		n.convert = n.addGoogleDecimal
	}
	return n
}

func decimalType(parameters map[string]string, at place) arrow.DataType {
	scale, err := strconv.ParseInt(parameters["scale"], 10, 32)
	switch {
	case err != nil && at.is(arrow.DECIMAL128):
		return at.column
	case err != nil:
		scale = defaultDecimalScale
	}
	precision := int64(maxDecimal128Digits)
	for _, key := range []string{"connect.decimal.precision", "precision"} {
		if declared, err := strconv.ParseInt(parameters[key], 10, 32); err == nil && declared > 0 && parameters["scale"] != "" {
			precision = declared
		}
	}
	if scale < 0 || scale > precision || precision > maxDecimal128Digits {
		return arrow.BinaryTypes.String
	}
	return &arrow.Decimal128Type{Precision: int32(precision), Scale: int32(scale)}
}

// fieldParameters returns the params of the option confluent.field_meta. It reads them from the wire, because the option's type is
// not linked into this program.
func fieldParameters(field protoreflect.FieldDescriptor) map[string]string {
	const fieldMeta, params, key, value = 1088, 2, 1, 2
	options, _ := proto.Marshal(field.Options()) // they were decoded before
	parameters := map[string]string{}
	for _, meta := range fieldValues(options, fieldMeta) {
		for _, entry := range fieldValues(meta, params) {
			keys, values := fieldValues(entry, key), fieldValues(entry, value)
			if len(keys) == 1 && len(values) == 1 {
				parameters[string(keys[0])] = string(values[0])
			}
		}
	}
	return parameters
}

// fieldValues returns the contents of each occurrence of a field, as far as a message is well formed.
func fieldValues(data []byte, wanted protowire.Number) (values [][]byte) {
	for len(data) > 0 {
		number, _, v, rest, err := cutField(data)
		if err != nil {
			break
		}
		if number == wanted {
			values = append(values, v.bytes)
		}
		data = rest
	}
	return values
}

func (n *protoNode) addConfluentDecimal(data []byte, a *allowance) error {
	const valueField, scaleField = 1, 3
	var unscaled []byte
	var scale int32
	for len(data) > 0 {
		number, wire, v, rest, err := cutField(data)
		switch {
		case err != nil:
			return err
		case number == valueField && wire == protowire.BytesType:
			unscaled = v.bytes
		case number == scaleField && wire == protowire.VarintType:
			scale = int32(v.bits)
		case number == valueField, number == scaleField:
			return fmt.Errorf("a decimal has the wire type %d", wire)
		}
		data = rest
	}
	if len(unscaled) > maxDecimalDigits || scale > maxDecimalDigits || scale < -maxDecimalDigits {
		return fmt.Errorf("a decimal of %d bytes with the scale %d is too large", len(unscaled), scale)
	}
	return n.addDecimal(twosComplement(unscaled), scale, a)
}

// addGoogleDecimal keeps a value that is no number as text.
func (n *protoNode) addGoogleDecimal(data []byte, a *allowance) error {
	const valueField = 1
	var text string
	for len(data) > 0 {
		number, wire, v, rest, err := cutField(data)
		switch {
		case err != nil:
			return err
		case number == valueField && wire != protowire.BytesType:
			return fmt.Errorf("a decimal has the wire type %d", wire)
		case number == valueField:
			text = asString(v.bytes)
		}
		data = rest
	}
	number, scale, isNumber := protomessage.ParseDecimal(cmp.Or(text, "0")) // as the message's definition says
	switch {
	case isNumber:
		return n.addDecimal(number, scale, a)
	case !utf8.ValidString(text):
		return errNotUTF8
	case hasMark(n.column.field, MetaJSON):
		addBytes(n.column, arrowtext.AppendJSONString(nil, text))
	case n.column.layout == layoutBytes:
		addBytes(n.column, text)
	default:
		return &inexactError{path: n.path, needs: arrow.BinaryTypes.String, reason: arrowtext.Quote(text) + " is not a decimal number"}
	}
	return nil
}

func (n *protoNode) addDecimal(number *big.Int, scale int32, a *allowance) error {
	t, fixed := n.column.field.Type.(*arrow.Decimal128Type)
	if !fixed {
		text := decimalText(number, int(scale))
		addBytes(n.column, text)
		return a.spend(len(text))
	}
	scaled, exact := rescaled(number, t.Scale-scale)
	if !exact || scaled.BitLen() > 127 || !decimal128.FromBigInt(scaled).FitsInPrecision(t.Precision) {
		reason := fmt.Sprintf("%.100s does not fit %s", decimalText(number, int(scale)), t)
		return &inexactError{path: n.path, needs: arrow.BinaryTypes.String, reason: reason}
	}
	n.column.addDecimal(decimal128.FromBigInt(scaled))
	return nil
}
