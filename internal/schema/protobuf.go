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
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protobufRoot is the file name of every parsed schema. Clients send different names for one schema, and text has none.
const protobufRoot = "default"

func (s *Schema) parseProtobuf(dependencies []dependency) error {
	files, err := newProtoFiles(dependencies)
	if err != nil {
		return err
	}
	var file *descriptorpb.FileDescriptorProto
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
	if err := files.RegisterFile(s.Protobuf); err != nil {
		return err
	}
	s.normal, err = normalizeProtobuf(s.Protobuf, &files.Files)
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
	for _, imported := range file.Dependency {
		if _, err := f.find(imported); err != nil {
			return nil, err
		}
	}
	file.Name = &name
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
