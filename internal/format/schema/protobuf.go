package schema

import (
	"encoding/base64"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protobufRoot is the file name of every parsed schema. Clients send different names for one schema, and text has none.
const protobufRoot = "default"

func (s *Schema) parseProtobuf(dependencies []dependency) error {
	err := s.compileProtobuf(dependencies, false)
	if err == nil || isBase64(s.Text) {
		return err
	}
	if s.compileProtobuf(dependencies, true) != nil {
		return err
	}
	s.noteFlaw(err)
	return nil
}

func (s *Schema) compileProtobuf(dependencies []dependency, lenient bool) error {
	files, err := newProtoFiles(dependencies)
	if err != nil {
		return err
	}
	var file *descriptorpb.FileDescriptorProto
	if isBase64(s.Text) {
		file, err = decodeDescriptor(s.Text)
	} else {
		file, err = files.compile(protobufRoot, s.Text, lenient)
	}
	if err != nil {
		return err
	}
	linked, err := files.link(protobufRoot, file)
	if err != nil {
		return err
	}
	if err := files.RegisterFile(linked); err != nil {
		return err
	}
	normal, err := normalizeProtobuf(linked, &files.Files)
	if err != nil {
		return err
	}
	s.Protobuf = linked
	s.normal = normal
	return nil
}

// isBase64 tells a descriptor from source, which has a semicolon or a brace if it declares anything.
func isBase64(text string) bool { return !strings.ContainsAny(text, ";{") }

func decodeDescriptor(text string) (*descriptorpb.FileDescriptorProto, error) {
	data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	file := &descriptorpb.FileDescriptorProto{}
	if err == nil {
		err = proto.UnmarshalOptions{RecursionLimit: maxDepth, Resolver: &protoregistry.Types{}}.Unmarshal(data, file)
	}
	if err != nil {
		return nil, fmt.Errorf("it is neither Protobuf source nor a descriptor in base64: %w", err)
	}
	file.SourceCodeInfo = nil
	return file, nil
}

// protoFiles are the files that a schema can import.
type protoFiles struct{ protoregistry.Files }

func newProtoFiles(dependencies []dependency) (*protoFiles, error) {
	files := &protoFiles{}
	for _, d := range dependencies {
		if _, err := files.FindFileByPath(d.name); err == nil {
			continue // a built-in import of an earlier one
		}
		if err := files.add(d.name, protodesc.ToFileDescriptorProto(d.Protobuf)); err != nil {
			return nil, fmt.Errorf("reference %q: %w", d.name, err)
		}
	}
	return files, nil
}

// find returns a file that was added, or a built-in one.
func (f *protoFiles) find(name string) (protoreflect.FileDescriptor, error) {
	if file, err := f.FindFileByPath(name); err == nil {
		return file, nil
	}
	file, err := builtinProtobuf(name)
	if err != nil {
		return nil, err
	}
	// It is linked again, so that each name stands for one descriptor.
	if err := f.add(name, protodesc.ToFileDescriptorProto(file)); err != nil {
		return nil, err
	}
	return f.FindFileByPath(name)
}

func (f *protoFiles) add(name string, file *descriptorpb.FileDescriptorProto) error {
	linked, err := f.link(name, file)
	if err != nil {
		return err
	}
	return f.RegisterFile(linked)
}

func (f *protoFiles) link(name string, file *descriptorpb.FileDescriptorProto) (protoreflect.FileDescriptor, error) {
	if nameBytes(file.ProtoReflect(), len(file.GetPackage())) > maxNameBytes {
		return nil, errLongNames
	}
	for _, imported := range file.Dependency {
		if _, err := f.find(imported); err != nil {
			return nil, err
		}
	}
	file.Name = &name
	return protodesc.NewFile(file, f)
}

// nameBytes returns about how long the full names within a part of a descriptor are. scope is the length of the enclosing name.
func nameBytes(part protoreflect.Message, scope int) int {
	if named, ok := part.Interface().(interface{ GetName() string }); ok {
		scope += len(named.GetName())
	}
	total := scope
	for member, value := range part.Range {
		if member.Message() == nil || !member.IsList() {
			continue
		}
		for i := range value.List().Len() {
			total += nameBytes(value.List().Get(i).Message(), scope)
		}
	}
	return total
}
