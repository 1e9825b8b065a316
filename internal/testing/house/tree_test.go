package house

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/tidemark-io/tidemark"

// goPackage is what these tests ask of `go list`.
type goPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Deps       []string

	TestGoFiles, XTestGoFiles []string
	TestImports, XTestImports []string
}

// room is the package's path below the module: "kafkalog", "internal/meta/embedded", "" for the root.
func (p goPackage) room() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

// ours lists the rooms that the package imports itself, tests left out.
func (p goPackage) ours() []string {
	var rooms []string
	for _, path := range p.Imports {
		if strings.HasPrefix(path, module+"/") {
			rooms = append(rooms, strings.TrimPrefix(path, module+"/"))
		}
	}
	return rooms
}

// goList runs once, since it takes a second.
var goList = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports,Deps,TestGoFiles,XTestGoFiles,TestImports,XTestImports", module+"/...")
	cmd.Env = append(cmd.Environ(), "GOOS=linux", "CGO_ENABLED=0")
	return cmd.Output()
})

// listPackages asks the go command for every package of the module, as built for Linux.
func listPackages(t *testing.T) []goPackage {
	t.Helper()
	out, err := goList()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		t.Fatalf("go list: %v\n%s", err, exit.Stderr)
	}
	require.NoError(t, err)

	var packages []goPackage
	decoder := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p goPackage
		err := decoder.Decode(&p)
		if errors.Is(err, io.EOF) {
			return packages
		}
		require.NoError(t, err)
		packages = append(packages, p)
	}
}
