package decode

import (
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// protoResolution is how one version of a message reads another: by field numbers, from the same bytes. Protobuf would silently cut a
// number that the reader's type lacks, and keep one of several values. This finds such records.
type protoResolution struct {
	fields map[protowire.Number]*protoChange
}

type protoChange struct {
	reader, writer protoreflect.FieldDescriptor
	nested         *protoResolution
}

type protoResolver struct {
	known map[[2]protoreflect.MessageDescriptor]*protoResolution
	// mismatch says that a number stands for another encoding; changed, that a value may not survive.
	mismatch, changed bool
}

// resolveProtobuf reports whether the reader can go by field numbers. The resolution is nil if it gets every value as it was.
func resolveProtobuf(reader, writer protoreflect.MessageDescriptor) (_ *protoResolution, ok bool) {
	r := protoResolver{known: map[[2]protoreflect.MessageDescriptor]*protoResolution{}}
	resolution := r.message(reader, writer)
	if !r.changed {
		resolution = nil
	}
	return resolution, !r.mismatch
}

func (r *protoResolver) message(reader, writer protoreflect.MessageDescriptor) *protoResolution {
	pair := [2]protoreflect.MessageDescriptor{reader, writer}
	if r.known[pair] != nil {
		return r.known[pair]
	}
	resolution := &protoResolution{fields: map[protowire.Number]*protoChange{}}
	r.known[pair] = resolution
	for i := range writer.Fields().Len() {
		written := writer.Fields().Get(i)
		read := reader.Fields().ByNumber(written.Number())
		if read == nil {
			continue
		}
		if !protomessage.SameEncoding(read, written) {
			r.mismatch = true
			continue
		}
		change := &protoChange{reader: read, writer: written}
		if read.Message() != nil {
			change.nested = r.message(read.Message(), written.Message())
		}
		r.changed = r.changed || read.Kind() != written.Kind() || change.losesElements()
		resolution.fields[written.Number()] = change
	}
	return resolution
}

func (c *protoChange) losesElements() bool {
	return c.writer.Cardinality() == protoreflect.Repeated && c.reader.Cardinality() != protoreflect.Repeated
}

// check returns an error if the reader would get another value than was written. It leaves malformed data to the reader.
func (r *protoResolution) check(data []byte, depth int) error {
	if depth > maxTypeDepth+2*maxRecursion {
		return errTooDeep
	}
	var seen map[protowire.Number]bool
	for len(data) > 0 {
		number, wire, v, rest, err := cutField(data)
		if err != nil {
			return err
		}
		data = rest
		change := r.fields[number]
		if change == nil {
			continue
		}
		if seen[number] {
			return inField(string(change.reader.Name()), errors.New("the record has several values, and the column takes one"))
		}
		if change.losesElements() {
			if seen == nil {
				seen = map[protowire.Number]bool{}
			}
			seen[number] = true
		}
		if err := change.check(wire, v, depth); err != nil {
			return inField(string(change.reader.Name()), err)
		}
	}
	return nil
}

func (c *protoChange) check(wire protowire.Type, v protoValue, depth int) error {
	scalarWire := protoScalars[c.writer.Kind()].wire
	switch {
	case c.nested != nil:
		return c.nested.check(v.bytes, depth+1)
	case c.reader.Kind() == c.writer.Kind() || scalarWire == protowire.BytesType:
		return nil
	case wire != protowire.BytesType:
		return c.checkNumber(v.bits)
	}
	for packed := v.bytes; len(packed) > 0; {
		element, rest, err := cutValue(packed, c.writer.Number(), scalarWire)
		if err == nil {
			err = c.checkNumber(element.bits)
		}
		if err != nil {
			return err
		}
		packed = rest
	}
	return nil
}

func (c *protoChange) checkNumber(bits uint64) error {
	written, negative := integerOf(c.writer.Kind(), bits)
	read, readNegative := integerOf(c.reader.Kind(), bits)
	switch {
	case written == read && negative == readNegative:
		return nil
	case negative:
		return fmt.Errorf("%d is out of range for %s", int64(written), c.reader.Kind())
	}
	return fmt.Errorf("%d is out of range for %s", written, c.reader.Kind())
}

// integerOf returns the number that a kind makes of a value on the wire, in two's complement.
func integerOf(kind protoreflect.Kind, bits uint64) (number uint64, negative bool) {
	var signed int64
	switch kind {
	case protoreflect.BoolKind:
		return min(bits, 1), false
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return bits & math.MaxUint32, false
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return bits, false
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind, protoreflect.EnumKind:
		signed = int64(int32(bits))
	case protoreflect.Sint32Kind:
		signed = protowire.DecodeZigZag(bits & math.MaxUint32)
	case protoreflect.Sint64Kind:
		signed = protowire.DecodeZigZag(bits)
	default:
		signed = int64(bits)
	}
	return uint64(signed), signed < 0
}
