package compat

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/tidemark-io/tidemark"

// promised matches the declarations of what the manual shows. The programs of a frozen manual cover the functions that open stores.
var promised = regexp.MustCompile(`^(kafkalog|batch|vfs|vfs/memfs|vfs/faultfs|tablet|tableclient)\.|` +
	`^objstore\.(Store|Upload|Info|ListRequest|Page|MaxPage|Err\w+|CheckKey|CheckRange)\b|^objstore/mem\.New `)

var word = regexp.MustCompile(`\w+`)

// promisedOf returns the promised declarations, and those of the types in tableclient/protocol that the client's signatures lead to.
func promisedOf(all []string) []string {
	kept := slices.DeleteFunc(slices.Clone(all), func(line string) bool { return !promised.MatchString(line) })
	ofProtocol := map[string][]string{}
	for _, line := range all {
		if name, found := strings.CutPrefix(line, "tableclient/protocol."); found {
			ofProtocol[word.FindString(name)] = append(ofProtocol[word.FindString(name)], line)
		}
	}
	delete(ofProtocol, "Writer") // the listing has no packages in signatures, and those mean the client's own Writer
	for i := 0; i < len(kept); i++ {
		name, signature, _ := strings.Cut(kept[i], " ")
		if !strings.HasPrefix(name, "tableclient") {
			continue
		}
		for _, used := range word.FindAllString(signature, -1) {
			kept = append(kept, ofProtocol[used]...)
			delete(ofProtocol, used)
		}
	}
	return kept
}

func TestTheLibrariesKeepTheirNamesAndTypes(t *testing.T) {
	requireKeptOf(t, "api", 1000, promisedOf, func(v version) (lines []string) {
		for _, p := range v.publicPackages(t) {
			for _, name := range p.Scope().Names() {
				if token.IsExported(name) {
					lines = append(lines, declarations(strings.TrimPrefix(p.Path(), module+"/")+"."+name, p.Scope().Lookup(name))...)
				}
			}
		}
		return lines
	})
}

// publicPackages compiles and loads the packages that other modules can import.
func (v version) publicPackages(t *testing.T) (packages []*types.Package) {
	listed := v.run(t, "go", "list", "-f", `{{if and (ne .Name "main") .GoFiles}}{{.ImportPath}}{{end}}`, "./...")
	var public []string
	for path := range strings.FieldsSeq(listed) {
		if !strings.Contains(path+"/", "/internal/") {
			public = append(public, path)
		}
	}
	files := map[string]string{}
	for line := range strings.Lines(v.run(t, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, public...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range public {
		p, err := loader.Import(path)
		require.NoError(t, err)
		packages = append(packages, p)
	}
	return packages
}

// declarations returns a line for an object, and for each exported field and method. An interface has one line, since a new
// method breaks its implementations.
func declarations(name string, object types.Object) []string {
	if _, isType := object.(*types.TypeName); !isType {
		return []string{name + " " + typeText(object.Type())}
	}
	lines := []string{name + " type"}
	switch underlying := object.Type().Underlying().(type) {
	case *types.Struct:
		for field := range underlying.Fields() {
			if field.Exported() {
				lines = append(lines, name+"."+field.Name()+" "+typeText(field.Type()))
			}
		}
	default:
		lines[0] += " " + typeText(underlying)
	}
	for method := range types.NewMethodSet(types.NewPointer(types.Unalias(object.Type()))).Methods() {
		if method.Obj().Exported() {
			lines = append(lines, name+"."+method.Obj().Name()+" "+typeText(method.Type()))
		}
	}
	return lines
}

// typeText leaves out what a program cannot depend on: the names of parameters, and the package behind an alias.
func typeText(t types.Type) string {
	list := func(tuple *types.Tuple) (texts []string) {
		for v := range tuple.Variables() {
			texts = append(texts, typeText(v.Type()))
		}
		return texts
	}
	switch t := types.Unalias(t).(type) {
	case *types.Signature:
		return fmt.Sprintf("func%v%v variadic=%t", list(t.Params()), list(t.Results()), t.Variadic())
	case *types.Pointer:
		return "*" + typeText(t.Elem())
	case *types.Slice:
		return "[]" + typeText(t.Elem())
	case *types.Interface:
		var methods []string
		for method := range t.Methods() {
			if method.Exported() {
				methods = append(methods, method.Name()+" "+typeText(method.Type()))
			}
		}
		return "interface{" + strings.Join(methods, "; ") + "}"
	default:
		return types.TypeString(t, func(*types.Package) string { return "" })
	}
}
