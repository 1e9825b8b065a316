package house

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/python"
)

func TestThePythonClientImportsNothingOfTheServer(t *testing.T) {
	var modules []string
	for _, folder := range []string{"", "_client/", "_engine/", "_engine/*/"} {
		found, err := fs.Glob(python.Files, "src/tidemark/"+folder+"*.py")
		require.NoError(t, err)
		require.NotEmpty(t, found)
		modules = append(modules, found...)
	}
	for _, module := range modules {
		source, err := python.Files.ReadFile(module)
		require.NoError(t, err)
		require.NotRegexp(t, `(?m)^\s*(from|import) .*\b_server\b`, string(source), module)
	}
}

// A wheel can only have files that lie below its project.
func TestEachPythonProjectHasTheLicence(t *testing.T) {
	for _, project := range []string{"python", "dbt-tidemark"} {
		require.Equal(t, readFile(t, "LICENSE"), readFile(t, project+"/LICENSE"))
		require.Contains(t, readFile(t, project+"/pyproject.toml"), `license-files = ["LICENSE"]`)
	}
}
