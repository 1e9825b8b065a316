// Package protomessage chooses the message of a Protobuf file that records hold, where they do not say so themselves.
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
	used := map[protoreflect.FullName]bool{}
	for i := range messages.Len() {
		markUsed(used, messages.Get(i), messages.Get(i))
	}
	for i := range messages.Len() {
		if !used[messages.Get(i).FullName()] {
			return messages.Get(i), nil
		}
	}
	return messages.Get(0), nil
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
		if message = messages.ByName(protoreflect.Name(part)); message == nil {
			return nil, fmt.Errorf("the schema has no message %q", name)
		}
		messages = message.Messages()
	}
	return message, nil
}
