package house

import (
	"strings"
	"testing"
)

// maxUntestedLines is the size above which a package needs tests of its own.
const maxUntestedLines = 300

func TestEveryLargePackageHasTestsOfItsOwn(t *testing.T) {
	layers := readLayers(t)
	for _, p := range listPackages(t) {
		if layerOf(layers, p.room()) == layerOf(layers, "internal/testing") { // test support is exempt
			continue
		}
		if p.linksServer() { // its tests are in a shared binary
			continue
		}
		lines := 0
		for _, file := range p.GoFiles {
			lines += strings.Count(readFile(t, p.room()+"/"+file), "\n")
		}
		if lines > maxUntestedLines && !p.hasTests() {
			t.Errorf("%s has %d lines and no tests of its own", p.room(), lines)
		}
	}
}
