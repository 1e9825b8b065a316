package compat

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// protobufCheck compares messages by name and fields by number.
type protobufCheck struct {
	compared map[protoreflect.FullName]bool
	problems []string
}

func readsProtobuf(reader, writer protoreflect.FileDescriptor) []string {
	if reader.Package() != writer.Package() {
		return []string{fmt.Sprintf("the reader's package is %q, the writer's %q", reader.Package(), writer.Package())}
	}
	c := protobufCheck{compared: map[protoreflect.FullName]bool{}}
	c.messages(reader.Messages(), writer.Messages())
	return c.problems
}

func (c *protobufCheck) report(at protoreflect.Descriptor, format string, args ...any) {
	if len(c.problems) < maxProblems {
		c.problems = append(c.problems, string(at.FullName())+": "+fmt.Sprintf(format, args...))
	}
}

func (c *protobufCheck) messages(readers, writers protoreflect.MessageDescriptors) {
	for i := range writers.Len() {
		writer := writers.Get(i)
		reader := readers.ByName(writer.Name())
		switch {
		case writer.IsMapEntry(): // compared with its field
		case reader == nil:
			c.report(writer, "the reader lacks this message")
		default:
			c.message(reader, writer)
			c.messages(reader.Messages(), writer.Messages())
		}
	}
}

func (c *protobufCheck) message(reader, writer protoreflect.MessageDescriptor) {
	if c.compared[writer.FullName()] {
		return
	}
	c.compared[writer.FullName()] = true
	for i := range writer.Fields().Len() {
		written := writer.Fields().Get(i)
		read := reader.Fields().ByNumber(written.Number())
		oneof := realOneof(written)
		switch {
		case read != nil:
			c.field(read, written)
		case written.Cardinality() == protoreflect.Required:
			c.report(written, "the reader lacks this required field")
		case oneof != nil && reader.Oneofs().ByName(oneof.Name()) != nil:
			c.report(written, "the reader lacks this field of oneof %s", oneof.Name())
		}
	}
	for i := range reader.Fields().Len() {
		read := reader.Fields().Get(i)
		written := writer.Fields().ByNumber(read.Number())
		if read.Cardinality() == protoreflect.Required && (written == nil || written.Cardinality() != protoreflect.Required) {
			c.report(read, "the reader requires this field, and the writer does not")
		}
	}
	for i := range reader.Oneofs().Len() {
		c.oneof(reader.Oneofs().Get(i), writer)
	}
}

// realOneof returns a field's oneof, unless that only stands for "optional".
func realOneof(field protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		return oneof
	}
	return nil
}

// oneof reports a oneof of which the writer can set several fields, since the reader would keep only one.
func (c *protobufCheck) oneof(reader protoreflect.OneofDescriptor, writer protoreflect.MessageDescriptor) {
	var first protoreflect.FieldDescriptor
	for i := range reader.Fields().Len() {
		written := writer.Fields().ByNumber(reader.Fields().Get(i).Number())
		switch {
		case written == nil:
		case first == nil:
			first = written
		case realOneof(written) == nil || realOneof(written) != realOneof(first):
			c.report(reader, "the writer can set both %s and %s of this oneof", first.Name(), written.Name())
			return
		}
	}
}

func (c *protobufCheck) field(reader, writer protoreflect.FieldDescriptor) {
	switch same := protomessage.SameEncoding(reader, writer); {
	case reader.IsMap() && writer.IsMap():
		c.field(reader.MapKey(), writer.MapKey())
		c.field(reader.MapValue(), writer.MapValue())
	case !same:
		c.report(reader, "field %d is %s for the reader and %s for the writer", reader.Number(), typeName(reader), typeName(writer))
	case reader.Message() != nil:
		c.message(reader.Message(), writer.Message())
	}
}

func typeName(field protoreflect.FieldDescriptor) string {
	name := field.Kind().String()
	if field.Message() != nil {
		name = string(field.Message().FullName())
	}
	if field.IsList() {
		return "repeated " + name
	}
	return name
}
