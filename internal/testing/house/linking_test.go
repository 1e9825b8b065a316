package house

import (
	"slices"
	"testing"
)

// The test binaries that other packages' tests share, since linking the server takes seconds and 100 MB each time.
const (
	subsystemTests = "internal/testing/integration"
	commandTests   = "cmd/tidemark/command"
)

// linkingServer lists the packages whose tests may link the server.
var linkingServer = []string{subsystemTests, commandTests, "internal/node", "internal/node/importer"}

func (p goPackage) linksServer() bool {
	return p.room() == "internal/node" || slices.Contains(p.Deps, module+"/internal/node")
}

func (p goPackage) hasTests() bool { return len(p.TestGoFiles)+len(p.XTestGoFiles) > 0 }

func TestTestsThatLinkTheServerShareABinary(t *testing.T) {
	packages := listPackages(t)
	links := map[string]bool{}
	for _, p := range packages {
		links[p.ImportPath] = p.linksServer()
	}
	for _, p := range packages {
		if !p.hasTests() || slices.Contains(linkingServer, p.room()) {
			continue
		}
		for _, imported := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			if links[imported] {
				t.Errorf("the tests of %s link the server through %s: move them to %s or %s", p.room(), imported, subsystemTests, commandTests)
			}
		}
	}
}
