package house

import (
	"go/ast"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// go doc does not follow an alias, so the comment of one ends with the definition of the internal type.
func TestAliasesInKafkalogShowTheirDefinition(t *testing.T) {
	checked := 0
	for _, file := range parseRoom(t, "kafkalog", false) {
		for spec, comment := range typesOf(file) {
			target, isImported := spec.Type.(*ast.SelectorExpr)
			if !spec.Assign.IsValid() || !spec.Name.IsExported() || !isImported {
				continue
			}
			definition := definitionOf(t, importedAs(t, file, target.X.(*ast.Ident).Name), target.Sel.Name)
			want := "\n\n\t" + strings.ReplaceAll(definition, "\n", "\n\t") + "\n"
			require.True(t, strings.HasSuffix(comment, want), "the comment of kafkalog.%s must end with:%s", spec.Name, want)
			checked++
		}
	}
	require.NotZero(t, checked)
}

// go doc does not print Example functions, so the package's comment repeats one.
func TestTheExampleInKafkalogsCommentIsOneThatRuns(t *testing.T) {
	source, err := os.ReadFile("../../../kafkalog/example_test.go")
	require.NoError(t, err)
	_, example, found := strings.Cut(string(source), "func ExampleOpen() {\n")
	require.True(t, found)
	example, _, _ = strings.Cut(example, "\t// Output:")
	require.Contains(t, parseRoom(t, "kafkalog", false)["kafkalog/doc.go"].Doc.Text(), "\n\n"+example+"\n")
}

func TestTheGoInTheREADMEIsFromExamplesThatRun(t *testing.T) {
	examples := readFile(t, "kafkalog/example_test.go") + readFile(t, "tablet/example_test.go")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)\n```").FindAllStringSubmatch(readFile(t, "README.md"), -1)
	require.Len(t, blocks, 2)
	for _, block := range blocks {
		require.Contains(t, examples, "\t"+strings.ReplaceAll(block[1], "\n", "\n\t"))
	}
}

// typesOf returns the types that a file declares, with their comments.
func typesOf(file *ast.File) map[*ast.TypeSpec]string {
	types := map[*ast.TypeSpec]string{}
	for _, decl := range file.Decls {
		if general, ok := decl.(*ast.GenDecl); ok && general.Tok == token.TYPE {
			for _, spec := range general.Specs {
				spec := spec.(*ast.TypeSpec)
				types[spec] = general.Doc.Text() + spec.Doc.Text()
			}
		}
	}
	return types
}

// importedAs returns the directory, within this module, of the package that a file knows by a name.
func importedAs(t *testing.T, file *ast.File, name string) string {
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		require.NoError(t, err)
		if path.Base(imported) == name {
			return strings.TrimPrefix(imported, "github.com/tidemark-io/tidemark/")
		}
	}
	t.Fatalf("no import is named %s", name)
	return ""
}

// definitionOf returns the source of a type, without its name.
func definitionOf(t *testing.T, dir, name string) string {
	for filename, file := range parseRoom(t, dir, false) {
		for spec := range typesOf(file) {
			if spec.Name.Name == name {
				source, err := os.ReadFile(filepath.Join("..", "..", "..", filename))
				require.NoError(t, err)
				return string(source[spec.Type.Pos()-file.FileStart : spec.Type.End()-file.FileStart])
			}
		}
	}
	t.Fatalf("%s declares no type %s", dir, name)
	return ""
}
