package schema

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"text/scanner"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protobufRoot is the file name of every parsed schema. Clients send different names for one schema, and text has none.
const protobufRoot = "default"

func (s *Schema) parseProtobuf(dependencies []dependency) error {
	var files protoFiles
	for _, d := range dependencies {
		if _, err := files.FindFileByPath(d.name); err == nil {
			continue // a built-in import of an earlier one
		}
		if err := files.add(d.name, protodesc.ToFileDescriptorProto(d.Protobuf)); err != nil {
			return fmt.Errorf("reference %q: %w", d.name, err)
		}
	}
	var file *descriptorpb.FileDescriptorProto
	var err error
	if isBase64(s.Text) {
		file, err = decodeDescriptor(s.Text)
	} else {
		file, err = files.compile(protobufRoot, s.Text)
	}
	if err != nil {
		return err
	}
	s.Protobuf, err = files.link(protobufRoot, file)
	if err != nil {
		return err
	}
	s.normal, err = normalizeProtobuf(s.Protobuf)
	return err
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
	return file, nil
}

// protoFiles are the files that a schema can import.
type protoFiles struct{ protoregistry.Files }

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
	for _, imported := range file.Dependency {
		if _, err := f.find(imported); err != nil {
			return nil, err
		}
	}
	file.Name = &name
	file.SourceCodeInfo = nil
	return protodesc.NewFile(file, f)
}

func (f *protoFiles) compile(name, text string) (*descriptorpb.FileDescriptorProto, error) {
	source, imports, err := parseProtobufSource(name, text)
	if err != nil {
		return nil, err
	}
	// The compiler resolves on several goroutines, so all files are added first.
	for _, imported := range imports {
		if _, err := f.find(imported); err != nil {
			return nil, err
		}
	}
	compiler := protocompile.Compiler{Resolver: protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		if path == name {
			return source, nil
		}
		file, err := f.FindFileByPath(path)
		return protocompile.SearchResult{Desc: file}, err
	})}
	compiled, err := compiler.Compile(context.Background(), name)
	if err != nil {
		return nil, err
	}
	return protodesc.ToFileDescriptorProto(compiled[0]), nil
}

func parseProtobufSource(name, text string) (source protocompile.SearchResult, imports []string, err error) {
	if protobufDepth(text) > maxDepth {
		return source, nil, fmt.Errorf("it nests deeper than %d levels", maxDepth)
	}
	tree, err := parser.Parse(name, strings.NewReader(text), reporter.NewHandler(nil))
	if err != nil {
		return source, nil, err
	}
	unchecked, err := parser.ResultFromAST(tree, false, reporter.NewHandler(nil))
	if err != nil {
		return source, nil, err
	}
	file := unchecked.FileDescriptorProto()
	if acceptMapEntries(file.MessageType) {
		return protocompile.SearchResult{Proto: file}, file.Dependency, nil
	}
	return protocompile.SearchResult{AST: tree}, file.Dependency, nil
}

// protobufDepth returns how deep the brackets of source nest outside comments and strings.
func protobufDepth(text string) int {
	var s scanner.Scanner
	s.Init(strings.NewReader(text))
	s.Mode = scanner.ScanIdents | scanner.ScanChars | scanner.ScanStrings | scanner.ScanComments | scanner.SkipComments
	s.Error = func(*scanner.Scanner, string) {} // the parser reports what is wrong
	depth, deepest := 0, 0
	for token := s.Scan(); token != scanner.EOF; token = s.Scan() {
		switch token {
		case '{', '[', '<':
			depth++
		case '}', ']', '>':
			depth = max(depth-1, 0)
		}
		deepest = max(deepest, depth)
	}
	return deepest
}

// acceptMapEntries interprets "option map_entry = true", and reports whether there was one. Compilers refuse it in source, but
// Confluent's Java serialiser writes maps so.
func acceptMapEntries(messages []*descriptorpb.DescriptorProto) (found bool) {
	for _, m := range messages {
		i := slices.IndexFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
			return len(o.Name) == 1 && o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
		})
		if i >= 0 {
			m.Options.UninterpretedOption = slices.Delete(m.Options.UninterpretedOption, i, i+1)
			m.Options.MapEntry = proto.Bool(true)
			found = true
		}
		if acceptMapEntries(m.NestedType) {
			found = true
		}
	}
	return found
}

// normalizeProtobuf returns a descriptor in base64, without what depends on the compiler. Messages keep their order, because
// records name their type by its position.
func normalizeProtobuf(descriptor protoreflect.FileDescriptor) (string, error) {
	file := protodesc.ToFileDescriptorProto(descriptor)
	dropDefaultJSONNames(file.Extension)
	normalizeMessages(file.MessageType)
	// Custom options are extensions after compiling, and unknown fields after decoding. A round trip makes them all unknown.
	deterministic := proto.MarshalOptions{Deterministic: true}
	data, err := deterministic.Marshal(file)
	if err != nil {
		return "", err
	}
	if err := (proto.UnmarshalOptions{Resolver: &protoregistry.Types{}}).Unmarshal(data, file); err != nil {
		return "", err
	}
	data, err = deterministic.Marshal(file)
	return base64.StdEncoding.EncodeToString(data), err
}

func normalizeMessages(messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		dropDefaultJSONNames(m.Field)
		dropDefaultJSONNames(m.Extension)
		normalizeMessages(m.NestedType)
	}
}

func dropDefaultJSONNames(fields []*descriptorpb.FieldDescriptorProto) {
	for _, field := range fields {
		words := strings.Split(field.GetName(), "_")
		for i, word := range words {
			if i > 0 && word != "" {
				words[i] = strings.ToUpper(word[:1]) + word[1:]
			}
		}
		if field.GetJsonName() == strings.Join(words, "") {
			field.JsonName = nil
		}
	}
}

func printProtobuf(file protoreflect.FileDescriptor) (string, error) {
	printer := protoprint.Printer{Compact: true}
	return printer.PrintProtoToString(file)
}
