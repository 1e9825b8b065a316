package house

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// maxUntestedLines is the size above which a package needs tests of its own.
const maxUntestedLines = 300

func TestEveryLargePackageHasTestsOfItsOwn(t *testing.T) {
	layers := readLayers(t)
	for _, p := range listPackages(t) {
		if layerOf(layers, p.room()) == layerOf(layers, "internal/testing") { // test support is exempt
			continue
		}
		lines := 0
		for _, file := range p.GoFiles {
			lines += strings.Count(readFile(t, p.room()+"/"+file), "\n")
		}
		tests, err := filepath.Glob(filepath.Join(p.Dir, "*_test.go"))
		require.NoError(t, err)
		if lines > maxUntestedLines && len(tests) == 0 {
			t.Errorf("%s has %d lines and no tests of its own", p.room(), lines)
		}
	}
}
