package schema

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// normalizeProtobuf returns a descriptor in base64, without what depends on the compiler. Messages keep their order, because
// records name their type by its position. files holds the descriptor and its imports.
func normalizeProtobuf(descriptor protoreflect.FileDescriptor, files *protoregistry.Files) (string, error) {
	file := protodesc.ToFileDescriptorProto(descriptor)
	data, err := proto.Marshal(file)
	if err != nil {
		return "", err
	}
	// Decoding custom options puts them in order.
	if err := (proto.UnmarshalOptions{Resolver: dynamicpb.NewTypes(files), RecursionLimit: 2 * maxDepth}).Unmarshal(data, file); err != nil {
		return "", err
	}
	dropDefaults(file.ProtoReflect())
	data, err = proto.MarshalOptions{Deterministic: true}.Marshal(file)
	return base64.StdEncoding.EncodeToString(data), err
}

// dropDefaults removes empty options and implied JSON names from a part of a descriptor and all below it.
func dropDefaults(part protoreflect.Message) {
	if field, ok := part.Interface().(*descriptorpb.FieldDescriptorProto); ok && field.GetJsonName() == impliedJSONName(field.GetName()) {
		field.JsonName = nil
	}
	for member, value := range part.Range {
		switch {
		case member.Message() == nil:
		case member.IsList():
			for i := range value.List().Len() {
				dropDefaults(value.List().Get(i).Message())
			}
		case member.Name() == "options" && proto.Size(value.Message().Interface()) == 0:
			part.Clear(member)
		}
	}
}

func impliedJSONName(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}

// printProtobuf returns source that compiles to the descriptor.
func (s *Schema) printProtobuf() (string, error) {
	files, err := newProtoFiles(s.dependencies())
	if err != nil {
		return "", err
	}
	file := protodesc.ToFileDescriptorProto(s.Protobuf)
	file.SourceCodeInfo = &descriptorpb.SourceCodeInfo{}
	for i := range s.Protobuf.Messages().Len() {
		orderMembers(file.SourceCodeInfo, []int32{messagesTag, int32(i)}, s.Protobuf.Messages().Get(i))
	}
	ordered, err := files.link(protobufRoot, file)
	if err != nil {
		return "", err
	}
	printer := protoprint.Printer{Compact: true}
	return printer.PrintProtoToString(ordered)
}

// Field numbers in descriptor.proto, which paths of source locations consist of.
const (
	messagesTag = 4 // of a file
	fieldsTag   = 2 // of a message
	nestedTag   = 3 // of a message
)

// orderMembers adds source locations that put a message's fields and nested messages in an order that keeps the positions of
// the latter. A map field takes a position too, and the printer alone would put all fields first.
func orderMembers(info *descriptorpb.SourceCodeInfo, path []int32, message protoreflect.MessageDescriptor) {
	place := func(tag int32, index int) []int32 {
		member := append(slices.Clone(path), tag, int32(index))
		info.Location = append(info.Location, &descriptorpb.SourceCodeInfo_Location{Path: member, Span: []int32{int32(len(info.Location)), 0, 1}})
		return member
	}
	nested := 0
	placeNestedBefore := func(end int) {
		for ; nested < end; nested++ {
			orderMembers(info, place(nestedTag, nested), message.Messages().Get(nested))
		}
	}
	for i := range message.Fields().Len() {
		if field := message.Fields().Get(i); field.IsMap() {
			placeNestedBefore(field.Message().Index())
		}
		place(fieldsTag, i)
	}
	placeNestedBefore(message.Messages().Len())
}
