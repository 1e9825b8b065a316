package decode

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// protoNode adds the values of one Protobuf type to a column.
type protoNode struct {
	kind    protoreflect.Kind
	column  *column
	symbols protoreflect.EnumValueDescriptors
	// convert, if set, adds a message that does not become a struct.
	convert func(data []byte, a *allowance) error
	path    string // of the place, if a value may need another form
	cuts    bool   // times lose the digits that their unit lacks

	fields  []*protoField
	numbers map[protowire.Number]int // positions in fields
	chosen  []*protoField            // for each oneof, its last field in the current message
}

type protoField struct {
	number                              protowire.Number
	wire                                protowire.Type
	oneof                               int // or -1
	optional, required, repeated, isMap bool
	node                                *protoNode // of one value, element or entry
	column                              *column

	// What the current message has. Fields come in any order and may repeat, so these are added at its end.
	present bool
	merged  bool // value.bytes is a copy
	value   protoValue
	entries [][]byte
}

// protoValue is a value on the wire. The zero protoValue is the default of every type.
type protoValue struct {
	bits  uint64
	bytes []byte
}

func cutValue(data []byte, number protowire.Number, wire protowire.Type) (v protoValue, rest []byte, err error) {
	var n int
	switch wire {
	case protowire.VarintType:
		v.bits, n = protowire.ConsumeVarint(data)
	case protowire.Fixed64Type:
		v.bits, n = protowire.ConsumeFixed64(data)
	case protowire.Fixed32Type:
		var bits uint32
		bits, n = protowire.ConsumeFixed32(data)
		v.bits = uint64(bits)
	case protowire.BytesType:
		v.bytes, n = protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		v.bytes, n = protowire.ConsumeGroup(number, data)
	default:
		return v, nil, fmt.Errorf("field number %d has the invalid wire type %d", number, wire)
	}
	if n < 0 {
		return v, nil, fmt.Errorf("field number %d is truncated or malformed", number)
	}
	return v, data[n:], nil
}

func cutField(data []byte) (number protowire.Number, wire protowire.Type, v protoValue, rest []byte, err error) {
	// Most fields have one byte for their tag, and one for their value or length.
	if len(data) >= 2 && data[0] >= 1<<3 && data[0]|data[1] < 0x80 {
		number, wire = protowire.DecodeTag(uint64(data[0]))
		end := 2 + int(data[1])
		switch {
		case wire == protowire.VarintType:
			return number, wire, protoValue{bits: uint64(data[1])}, data[2:], nil
		case wire == protowire.BytesType && end <= len(data):
			return number, wire, protoValue{bytes: data[2:end]}, data[end:], nil
		}
	}
	number, wire, n := protowire.ConsumeTag(data)
	if n < 0 || number > protowire.MaxValidNumber {
		return 0, 0, v, nil, errors.New("a field has an invalid tag")
	}
	v, rest, err = cutValue(data[n:], number, wire)
	return number, wire, v, rest, err
}

func (n *protoNode) add(v protoValue, a *allowance) error {
	c := n.column
	switch n.kind {
	case protoreflect.MessageKind:
		if n.convert != nil {
			return n.convert(v.bytes, a)
		}
		if err := n.addFields(v.bytes, a); err != nil {
			return err
		}
		c.length++
	case protoreflect.StringKind:
		return c.addString(v.bytes, n.path)
	case protoreflect.BytesKind:
		addBytes(c, v.bytes)
	case protoreflect.Sint64Kind:
		c.add64(uint64(protowire.DecodeZigZag(v.bits)))
	case protoreflect.Int64Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		c.add64(v.bits)
	default:
		return n.addShort(v.bits, a)
	}
	return nil
}

// addShort adds a value of at most 32 bits. Protobuf's parsers would cut a longer one, which a writer with a wider type leaves.
func (n *protoNode) addShort(bits uint64, a *allowance) error {
	signed := n.kind == protoreflect.Int32Kind || n.kind == protoreflect.EnumKind
	fits := bits <= math.MaxUint32 || (signed && int64(bits) == int64(int32(bits))) // some writers send only 32 bits of a negative number
	switch {
	case !fits, n.kind == protoreflect.BoolKind && bits > 1:
		return fmt.Errorf("%d is out of range for %s", int64(bits), n.kind)
	case n.kind == protoreflect.BoolKind:
		n.column.addBool(bits == 1)
	case n.kind == protoreflect.Sint32Kind:
		n.column.add32(uint32(protowire.DecodeZigZag(bits)))
	case n.kind != protoreflect.EnumKind:
		n.column.add32(uint32(bits))
	default:
		symbol := n.symbols.ByNumber(protoreflect.EnumNumber(bits))
		if symbol == nil {
			addBytes(n.column, strconv.Itoa(int(int32(bits))))
			return nil
		}
		addBytes(n.column, string(symbol.Name()))
		return a.spend(len(symbol.Name()))
	}
	return nil
}

// addFields adds a row to the column of each field. Fields that the schema lacks are skipped, as Protobuf prescribes.
func (n *protoNode) addFields(data []byte, a *allowance) error {
	err := n.scan(data, a)
	for _, f := range n.fields {
		if err == nil {
			if err = f.end(a); err != nil {
				err = inField(f.column.field.Name, err)
			}
		}
		f.present, f.merged, f.value, f.entries = false, false, protoValue{}, nil
	}
	clear(n.chosen)
	return err
}

func (n *protoNode) scan(data []byte, a *allowance) error {
	for len(data) > 0 {
		number, wire, v, rest, err := cutField(data)
		if err != nil {
			return err
		}
		data = rest
		at := int(number) - 1
		if known := at < len(n.fields) && n.fields[at].number == number; !known {
			at, known = n.numbers[number]
			if !known {
				continue
			}
		}
		f := n.fields[at]
		if f.oneof >= 0 {
			if before := n.chosen[f.oneof]; before != nil && before != f {
				before.present, before.merged = false, false
			}
			n.chosen[f.oneof] = f
		}
		if err := f.take(wire, v, a); err != nil {
			return inField(f.column.field.Name, err)
		}
	}
	return nil
}

func (f *protoField) take(wire protowire.Type, v protoValue, a *allowance) error {
	switch {
	case wire != f.wire && wire == protowire.BytesType && f.repeated && f.wire != protowire.StartGroupType:
		return f.addPacked(v.bytes, a)
	case wire != f.wire:
		return fmt.Errorf("the wire type is %d, and the schema's is %d", wire, f.wire)
	case f.repeated:
		return f.addElement(v, a)
	case f.isMap:
		f.entries = append(f.entries, v.bytes)
		return a.spend(f.node.column.weight)
	case f.present && f.node.kind == protoreflect.MessageKind: // the parts of a message are merged
		if !f.merged {
			f.value.bytes, f.merged = slices.Clone(f.value.bytes), true
			if err := a.spend(len(f.value.bytes)); err != nil {
				return err
			}
		}
		f.value.bytes = append(f.value.bytes, v.bytes...)
		return a.spend(len(v.bytes))
	}
	f.present, f.value = true, v
	return nil
}

func (f *protoField) addElement(v protoValue, a *allowance) error {
	if err := a.spend(f.node.column.weight); err != nil {
		return err
	}
	return f.node.add(v, a)
}

func (f *protoField) addPacked(data []byte, a *allowance) error {
	for len(data) > 0 {
		v, rest, err := cutValue(data, f.number, f.wire)
		if err == nil {
			err = f.addElement(v, a)
		}
		if err != nil {
			return err
		}
		data = rest
	}
	return nil
}

func (f *protoField) end(a *allowance) error {
	switch {
	case f.isMap:
		return f.endMap(a)
	case f.repeated:
		f.column.endList()
	case f.present:
		return f.node.add(f.value, a)
	case f.required:
		return errors.New("a value is required")
	case f.optional:
		f.column.addNull()
	default:
		return f.node.add(protoValue{}, a)
	}
	return nil
}

// endMap keeps the last entry of each key.
func (f *protoField) endMap(a *allowance) error {
	first := f.node.column.length
	if err := f.addEntries(f.entries, a); err != nil {
		return err
	}
	if f.column.uniqueKeys() != nil {
		keys, last := f.node.fields[0].column, map[string]int{}
		for i := range f.entries {
			last[string(keys.value(first+i))] = i
		}
		var kept [][]byte
		for i, entry := range f.entries {
			if last[string(keys.value(first+i))] == i {
				kept = append(kept, entry)
			}
			// Nested maps could double the work at each level.
			if err := a.spend(len(entry)); err != nil {
				return err
			}
		}
		f.node.column.truncate(first)
		if err := f.addEntries(kept, a); err != nil {
			return err
		}
	}
	f.column.endList()
	return nil
}

func (f *protoField) addEntries(entries [][]byte, a *allowance) error {
	for _, entry := range entries {
		if err := f.node.add(protoValue{bytes: entry}, a); err != nil {
			return err
		}
	}
	return nil
}
