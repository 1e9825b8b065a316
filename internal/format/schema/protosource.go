package schema

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"text/scanner"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// compile compiles source. With lenient, it leaves out custom options and the imports that it lacks, which other registries do not
// check. The compiler knows editions up to 2023. Edition 2024 encodes values alike, so it is compiled as that.
func (f *protoFiles) compile(name, text string, lenient bool) (*descriptorpb.FileDescriptorProto, error) {
	if err := checkProtobufLimits(text); err != nil {
		return nil, err
	}
	tree, err := parser.Parse(name, strings.NewReader(text), reporter.NewHandler(nil))
	newer := lowerEdition(tree)
	var file *descriptorpb.FileDescriptorProto
	if err == nil {
		file, err = f.compileTree(name, tree, lenient)
	}
	switch {
	case newer && err != nil:
		return nil, fmt.Errorf("%w (source of edition 2024 cannot use export, local, import option or the features that are new in it; "+
			"its descriptor can be registered)", err)
	case newer:
		file.Edition = descriptorpb.Edition_EDITION_2024.Enum()
	}
	return file, err
}

// lowerEdition changes edition 2024 to 2023, and reports whether it did. tree may be nil.
func lowerEdition(tree *ast.FileNode) bool {
	if tree == nil || tree.Edition == nil {
		return false
	}
	literal, ok := tree.Edition.Edition.(*ast.StringLiteralNode)
	if !ok || literal.Val != "2024" {
		return false
	}
	literal.Val = "2023"
	return true
}

func (f *protoFiles) compileTree(name string, tree *ast.FileNode, lenient bool) (*descriptorpb.FileDescriptorProto, error) {
	unchecked, err := parser.ResultFromAST(tree, false, reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}
	file := unchecked.FileDescriptorProto()
	if nameBytes(file.ProtoReflect(), len(file.GetPackage())) > maxNameBytes {
		return nil, errLongNames
	}
	if lenient {
		dropCustomOptions(file.ProtoReflect())
		f.dropMissingImports(file)
	}
	source := protocompile.SearchResult{AST: tree} // which gives errors their positions
	hasMapEntries := acceptMapEntries(file.MessageType)
	if hasMapEntries || lenient {
		source = protocompile.SearchResult{Proto: file}
	}
	// The compiler resolves on several goroutines, so all files are added first.
	for _, imported := range file.Dependency {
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

func (f *protoFiles) dropMissingImports(file *descriptorpb.FileDescriptorProto) {
	var kept []string
	var public []int32
	for i, imported := range file.Dependency {
		if _, err := f.find(imported); err != nil {
			continue
		}
		if slices.Contains(file.PublicDependency, int32(i)) {
			public = append(public, int32(len(kept)))
		}
		kept = append(kept, imported)
	}
	file.Dependency = kept
	file.PublicDependency = public
	file.WeakDependency = nil
}

// dropCustomOptions removes the options in brackets from a part of a descriptor that is not linked yet, and from all below it.
func dropCustomOptions(part protoreflect.Message) {
	for member, value := range part.Range {
		switch {
		case member.Message() == nil:
		case !member.IsList():
			dropCustomOptions(value.Message())
		case member.Name() == "uninterpreted_option":
			dropCustom(value.List())
		default:
			for i := range value.List().Len() {
				dropCustomOptions(value.List().Get(i).Message())
			}
		}
	}
}

func dropCustom(options protoreflect.List) {
	kept := 0
	for i := range options.Len() {
		name := options.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption).Name
		if !slices.ContainsFunc(name, (*descriptorpb.UninterpretedOption_NamePart).GetIsExtension) {
			options.Set(kept, options.Get(i))
			kept++
		}
	}
	options.Truncate(kept)
}

// checkProtobufLimits counts the tokens of source, each of which takes the parser some hundred bytes, and how deep its brackets nest.
func checkProtobufLimits(text string) error {
	const maxTokens = 300_000
	var s scanner.Scanner
	s.Init(strings.NewReader(text))
	s.Mode = scanner.ScanIdents | scanner.ScanInts | scanner.ScanChars | scanner.ScanStrings | scanner.ScanComments | scanner.SkipComments
	s.Error = func(*scanner.Scanner, string) {} // the parser reports what is wrong
	var depth, tokens int
	for token := s.Scan(); token != scanner.EOF; token = s.Scan() {
		switch token {
		case '{', '[', '<':
			depth++
		case '}', ']', '>':
			depth = max(depth-1, 0)
		}
		tokens++
		switch {
		case depth > maxDepth:
			return fmt.Errorf("it nests deeper than %d levels", maxDepth)
		case tokens > maxTokens:
			return fmt.Errorf("it has more than %d tokens", maxTokens)
		}
	}
	return nil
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
			m.Options.MapEntry = new(true)
			found = true
		}
		if acceptMapEntries(m.NestedType) {
			found = true
		}
	}
	return found
}
