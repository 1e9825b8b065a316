package decode

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// newProtobufPlan reads the message at the encoded indexes.
func newProtobufPlan(s *schema.Schema, indexes []byte, name string, g guide) (*plan, error) {
	message, err := messageAt(s.Protobuf, indexes)
	if err != nil {
		return nil, err
	}
	compiler := protoCompiler{guide: g, texts: map[protoreflect.FullName]*textReaders[*protoNode]{}, extensions: extensionsOf(s.Protobuf)}
	messages := follow(g.versions, message, func(_ protoreflect.MessageDescriptor, _, to int) protoreflect.MessageDescriptor {
		other, _ := protomessage.Named(g.versions.versions[to].Protobuf, string(message.FullName())) // nil if that version lacks it
		return other
	})
	node := compiler.message(name, messages, g.root(name, false), 0)
	p := newPlan(s, node.column, func(payload []byte, a *allowance) error { return node.add(protoValue{bytes: payload}, a) })
	p.message = message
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
	guide      guide
	texts      map[protoreflect.FullName]*textReaders[*protoNode]
	extensions map[protoreflect.FullName][]protoreflect.FieldDescriptor
	open       []protoreflect.FullName // the messages around the current field
	fields     int
	flat       bool // every nested message becomes text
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
func (c *protoCompiler) value(name string, fields fieldLineage, at place, depth int) *protoNode {
	c.fields++
	field := fields.own()
	if message := field.Message(); message != nil {
		if full := message.FullName(); full == protomessage.ConfluentDecimal || full == protomessage.GoogleDecimal {
			if n := c.decimal(name, field, at); n != nil {
				return n
			}
		}
		return c.message(name, each(fields, protoreflect.FieldDescriptor.Message), at, depth)
	}
	read := field
	if c.guide.forms[at.path] == nil {
		read = readsAs(fields, at)
	}
	n := &protoNode{kind: read.Kind(), column: newColumn(nullable(name, protoScalars[read.Kind()].dataType, arrow.Metadata{}))}
	if enum := read.Enum(); enum != nil {
		n.symbols = enum.Values()
	}
	if field.Kind() == protoreflect.BytesKind {
		n.path = at.path
	}
	return n
}

func (c *protoCompiler) message(name string, messages messageLineage, at place, depth int) *protoNode {
	message := messages.own()
	if n := c.wellKnown(name, message, at); n != nil {
		return n
	}
	tooLarge := depth > maxTypeDepth || c.fields > maxFields
	fields := message.Fields().Len() + len(c.extensions[message.FullName()]) + messages.versions[messages.latest()].Fields().Len()
	empty := fields == 0 && !at.is(arrow.STRUCT)
	if depth > 0 && (c.flat || tooLarge || empty || at.is(arrow.STRING) || slices.Contains(c.open, message.FullName())) {
		n := &protoNode{kind: protoreflect.MessageKind, column: newColumn(jsonTextField(name, arrow.Metadata{}))}
		text := c.text(message)
		n.convert = func(data []byte, a *allowance) error {
			return text.add(n.column, a, func(reader *protoNode) error { return reader.add(protoValue{bytes: data}, a) })
		}
		return n
	}
	c.open = append(c.open, message.FullName())
	members := c.membersOf(messages, at)
	n := c.fieldsOf(members, func(name string) place { return c.guide.field(at, name) }, depth)
	markDefaults(messages, members, n)
	c.open = c.open[:len(c.open)-1]
	n.column = structColumn(name, arrow.Metadata{}, n.columns())
	return n
}

// fieldsOf returns the node of a message, still without its own column.
func (c *protoCompiler) fieldsOf(members []protoMember, placeOf func(name string) place, depth int) *protoNode {
	n := &protoNode{kind: protoreflect.MessageKind, numbers: map[protowire.Number]int{}}
	for i, member := range members {
		f := c.field(member, placeOf(member.name), depth+1)
		n.numbers[f.number] = i
		n.fields = append(n.fields, f)
		for len(n.chosen) <= f.oneof {
			n.chosen = append(n.chosen, nil)
		}
	}
	return n
}

func (n *protoNode) columns() (columns []*column) {
	for _, f := range n.fields {
		columns = append(columns, f.column)
	}
	return columns
}

func (c *protoCompiler) field(member protoMember, at place, depth int) *protoField {
	name, descriptor := member.name, member.fields.own()
	f := &protoField{
		number: descriptor.Number(), wire: protoScalars[descriptor.Kind()].wire, oneof: -1,
		optional: descriptor.HasPresence(), required: descriptor.Cardinality() == protoreflect.Required,
		repeated: descriptor.IsList() || becomesList(member.fields, at), isMap: descriptor.IsMap(),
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
		entry := []protoMember{{"key", alone(descriptor.MapKey())}, {"value", each(member.fields, protoreflect.FieldDescriptor.MapValue)}}
		f.node = c.fieldsOf(entry, func(name string) place {
			if name == "key" {
				return place{}
			}
			return at.element()
		}, depth+1)
		key, value := f.node.fields[0], f.node.fields[1]
		key.optional = false
		value.optional = false
		f.column = mapColumn(name, arrow.Metadata{}, key.column, value.column)
		f.node.column = f.column.children[0]
	case f.repeated:
		f.node = c.value("item", member.fields, at.element(), depth+1)
		f.column = listColumn(name, arrow.Metadata{}, f.node.column)
	default:
		f.node = c.value(name, member.fields, at, depth)
		f.column = f.node.column
	}
	return f
}

func (c *protoCompiler) text(message protoreflect.MessageDescriptor) *textReaders[*protoNode] {
	texts := c.texts
	if texts[message.FullName()] == nil {
		texts[message.FullName()] = &textReaders[*protoNode]{compile: func() (*protoNode, *column) {
			flat := protoCompiler{guide: guide{use: forPrinting}, texts: texts, extensions: c.extensions, flat: true}
			n := flat.message("", alone(message), place{}, 0)
			return n, n.column
		}}
	}
	return texts[message.FullName()]
}
