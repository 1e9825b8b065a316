package house

import (
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const sharedTests = "internal/testing/integration"

// startingNodes lists the packages whose tests may start a node, since each links the whole server again.
var startingNodes = []string{sharedTests, "node", "node/importer", "cmd/tidemark/command"}

var startOfNode = regexp.MustCompile(`\bnode\.Open\(|\bnodetest\.New`)

func TestTestsThatStartANodeShareABinary(t *testing.T) {
	for _, p := range listPackages(t) {
		if slices.Contains(startingNodes, p.room()) {
			continue
		}
		tests, err := filepath.Glob(filepath.Join(p.Dir, "*_test.go"))
		require.NoError(t, err)
		for _, test := range tests {
			name := filepath.Join(p.room(), filepath.Base(test))
			if startOfNode.MatchString(readFile(t, name)) {
				t.Errorf("%s starts a node: move it to %s", name, sharedTests)
			}
		}
	}
}
