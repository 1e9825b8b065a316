package decode

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/schema"
	"github.com/tidemark-io/tidemark/internal/schema/protomessage"
)

// newProtobufPlan reads the message at the encoded indexes. With exact, times are strings with all their digits.
func newProtobufPlan(s *schema.Schema, indexes []byte, name string, exact bool) (*plan, error) {
	message, err := messageAt(s.Protobuf, indexes)
	if err != nil {
		return nil, err
	}
	compiler := protoCompiler{texts: map[protoreflect.FullName]*textReaders[*protoNode]{}, exact: exact}
	node := compiler.message(name, message, 0)
	p := newPlan(s, node.column, func(payload []byte, a *allowance) error { return node.add(protoValue{bytes: payload}, a) })
	p.message = string(message.Name())
	return p, nil
}

func messageAt(file protoreflect.FileDescriptor, indexes []byte) (protoreflect.MessageDescriptor, error) {
	if len(indexes) == 0 {
		return protomessage.Main(file)
	}
	var message protoreflect.MessageDescriptor
	for messages := file.Messages(); len(indexes) > 0; messages = message.Messages() {
		index, n := binary.Varint(indexes)
		indexes = indexes[n:]
		if index < 0 || index >= int64(messages.Len()) {
			return nil, errors.New("the record names a message that the schema does not have")
		}
		message = messages.Get(int(index))
	}
	return message, nil
}

type protoCompiler struct {
	texts  map[protoreflect.FullName]*textReaders[*protoNode]
	open   []protoreflect.FullName // the messages around the current field
	fields int
	flat   bool // every nested message becomes text
	exact  bool
}

var protoScalars = map[protoreflect.Kind]struct {
	dataType arrow.DataType
	wire     protowire.Type
}{
	protoreflect.BoolKind:     {arrow.FixedWidthTypes.Boolean, protowire.VarintType},
	protoreflect.EnumKind:     {arrow.BinaryTypes.String, protowire.VarintType},
	protoreflect.Int32Kind:    {arrow.PrimitiveTypes.Int32, protowire.VarintType},
	protoreflect.Sint32Kind:   {arrow.PrimitiveTypes.Int32, protowire.VarintType},
	protoreflect.Uint32Kind:   {arrow.PrimitiveTypes.Uint32, protowire.VarintType},
	protoreflect.Int64Kind:    {arrow.PrimitiveTypes.Int64, protowire.VarintType},
	protoreflect.Sint64Kind:   {arrow.PrimitiveTypes.Int64, protowire.VarintType},
	protoreflect.Uint64Kind:   {arrow.PrimitiveTypes.Uint64, protowire.VarintType},
	protoreflect.Sfixed32Kind: {arrow.PrimitiveTypes.Int32, protowire.Fixed32Type},
	protoreflect.Fixed32Kind:  {arrow.PrimitiveTypes.Uint32, protowire.Fixed32Type},
	protoreflect.FloatKind:    {arrow.PrimitiveTypes.Float32, protowire.Fixed32Type},
	protoreflect.Sfixed64Kind: {arrow.PrimitiveTypes.Int64, protowire.Fixed64Type},
	protoreflect.Fixed64Kind:  {arrow.PrimitiveTypes.Uint64, protowire.Fixed64Type},
	protoreflect.DoubleKind:   {arrow.PrimitiveTypes.Float64, protowire.Fixed64Type},
	protoreflect.StringKind:   {arrow.BinaryTypes.String, protowire.BytesType},
	protoreflect.BytesKind:    {arrow.BinaryTypes.Binary, protowire.BytesType},
}

// value returns the node for one value of a field.
func (c *protoCompiler) value(name string, field protoreflect.FieldDescriptor, depth int) *protoNode {
	c.fields++
	if field.Message() != nil {
		return c.message(name, field.Message(), depth)
	}
	n := &protoNode{kind: field.Kind(), column: newColumn(nullable(name, protoScalars[field.Kind()].dataType, arrow.Metadata{}))}
	if enum := field.Enum(); enum != nil {
		n.symbols = enum.Values()
	}
	return n
}

func (c *protoCompiler) message(name string, message protoreflect.MessageDescriptor, depth int) *protoNode {
	if n := c.wellKnown(name, message); n != nil {
		return n
	}
	tooLarge := depth > maxTypeDepth || c.fields > maxFields
	if depth > 0 && (c.flat || tooLarge || message.Fields().Len() == 0 || slices.Contains(c.open, message.FullName())) {
		n := &protoNode{kind: protoreflect.MessageKind, column: newColumn(jsonTextField(name, arrow.Metadata{}))}
		text := c.text(message)
		n.convert = func(data []byte, a *allowance) error {
			return text.add(n.column, a, func(reader *protoNode) error { return reader.add(protoValue{bytes: data}, a) })
		}
		return n
	}
	c.open = append(c.open, message.FullName())
	n := c.fieldsOf(message, depth)
	c.open = c.open[:len(c.open)-1]
	n.column = structColumn(name, arrow.Metadata{}, n.columns())
	return n
}

// fieldsOf returns the node of a message, still without its own column.
func (c *protoCompiler) fieldsOf(message protoreflect.MessageDescriptor, depth int) *protoNode {
	n := &protoNode{kind: protoreflect.MessageKind, numbers: map[protowire.Number]int{}, chosen: make([]*protoField, message.Oneofs().Len())}
	for i := range message.Fields().Len() {
		descriptor := message.Fields().Get(i)
		n.numbers[descriptor.Number()] = i
		n.fields = append(n.fields, c.field(descriptor, depth+1))
	}
	return n
}

func (n *protoNode) columns() (columns []*column) {
	for _, f := range n.fields {
		columns = append(columns, f.column)
	}
	return columns
}

func (c *protoCompiler) field(descriptor protoreflect.FieldDescriptor, depth int) *protoField {
	name := string(descriptor.Name())
	f := &protoField{
		number: descriptor.Number(), wire: protoScalars[descriptor.Kind()].wire, oneof: -1,
		optional: descriptor.HasPresence(), required: descriptor.Cardinality() == protoreflect.Required,
		repeated: descriptor.IsList(), isMap: descriptor.IsMap(),
	}
	switch descriptor.Kind() {
	case protoreflect.MessageKind:
		f.wire = protowire.BytesType
	case protoreflect.GroupKind:
		f.wire = protowire.StartGroupType
	}
	if oneof := descriptor.ContainingOneof(); oneof != nil {
		f.oneof = oneof.Index()
	}
	switch {
	case f.isMap:
		f.node = c.fieldsOf(descriptor.Message(), depth+1)
		key, value := f.node.fields[0], f.node.fields[1]
		key.optional, value.optional = false, false
		f.column = mapColumn(name, arrow.Metadata{}, key.column, value.column)
		f.node.column = f.column.children[0]
	case f.repeated:
		f.node = c.value("item", descriptor, depth+1)
		f.column = listColumn(name, arrow.Metadata{}, f.node.column)
	default:
		f.node = c.value(name, descriptor, depth)
		f.column = f.node.column
	}
	return f
}

func (c *protoCompiler) text(message protoreflect.MessageDescriptor) *textReaders[*protoNode] {
	texts := c.texts
	if texts[message.FullName()] == nil {
		texts[message.FullName()] = &textReaders[*protoNode]{compile: func() (*protoNode, *column) {
			flat := protoCompiler{texts: texts, flat: true, exact: true}
			n := flat.message("", message, 0)
			return n, n.column
		}}
	}
	return texts[message.FullName()]
}
