// Package protomessage chooses the message of a Protobuf file that records hold, where they do not say so themselves, and
// knows which fields read each other.
package protomessage

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Main returns the first message of a file that no other one uses as a field, or else the first message.
func Main(file protoreflect.FileDescriptor) (protoreflect.MessageDescriptor, error) {
	messages := file.Messages()
	if messages.Len() == 0 {
		return nil, errors.New("the schema has no message")
	}
	if roots := unused(messages); len(roots) > 0 {
		return roots[0], nil
	}
	return messages.Get(0), nil
}

// DescribeGuess returns a warning if [Main] has several messages to choose from, and otherwise "". file may be nil.
func DescribeGuess(file protoreflect.FileDescriptor) string {
	if file == nil || file.Messages().Len() < 2 || len(unused(file.Messages())) == 1 {
		return ""
	}
	chosen, _ := Main(file) // it has messages
	return fmt.Sprintf("the schema has several messages, and records without Confluent's prefix are read as %s; "+
		"for another, use a subject whose schema begins with it", chosen.FullName())
}

// unused returns the messages that no other one uses as a field.
func unused(messages protoreflect.MessageDescriptors) (roots []protoreflect.MessageDescriptor) {
	used := map[protoreflect.FullName]bool{}
	for i := range messages.Len() {
		markUsed(used, messages.Get(i), messages.Get(i))
	}
	for i := range messages.Len() {
		if !used[messages.Get(i).FullName()] {
			roots = append(roots, messages.Get(i))
		}
	}
	return roots
}

func markUsed(used map[protoreflect.FullName]bool, top, message protoreflect.MessageDescriptor) {
	for i := range message.Fields().Len() {
		if other := message.Fields().Get(i).Message(); other != nil && other.FullName() != top.FullName() {
			used[other.FullName()] = true
		}
	}
	for i := range message.Messages().Len() {
		markUsed(used, top, message.Messages().Get(i))
	}
}

// Named returns a message by its name, such as Order or shop.Order.Line, or [Main] if the name is empty.
func Named(file protoreflect.FileDescriptor, name string) (message protoreflect.MessageDescriptor, err error) {
	if name == "" {
		return Main(file)
	}
	messages := file.Messages()
	for part := range strings.SplitSeq(strings.TrimPrefix(name, string(file.Package())+"."), ".") {
		message = messages.ByName(protoreflect.Name(part))
		if message == nil {
			return nil, fmt.Errorf("the schema has no message %q", name)
		}
		messages = message.Messages()
	}
	return message, nil
}

// SameEncoding reports whether two fields read each other's values. Messages must have one name, and are not compared further.
func SameEncoding(a, b protoreflect.FieldDescriptor) bool {
	encoding := encodingOf(a.Kind())
	switch {
	case a.IsMap() && b.IsMap():
		return SameEncoding(a.MapKey(), b.MapKey()) && SameEncoding(a.MapValue(), b.MapValue())
	case encoding != encodingOf(b.Kind()):
		return false
	case a.Message() != nil:
		return a.Message().FullName() == b.Message().FullName()
	}
	// Repeated numbers are packed.
	return encoding == protoreflect.BytesKind || a.IsList() == b.IsList()
}

// encodingOf returns one kind for all that can read each other.
func encodingOf(kind protoreflect.Kind) protoreflect.Kind {
	switch kind {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	}
	return kind
}
