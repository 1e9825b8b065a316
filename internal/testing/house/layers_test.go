package house

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// readLayers returns the position of each folder in the full order of LAYERS.md, the lowest first.
func readLayers(t *testing.T) map[string]int {
	page := readFile(t, "LAYERS.md")
	order := regexp.MustCompile(`(?m)^    (vfs < .*)$`).FindStringSubmatch(page)
	require.NotNil(t, order)
	layers := map[string]int{}
	for i, layer := range strings.Split(order[1], " < ") {
		for folder := range strings.SplitSeq(layer, ", ") {
			if strings.Contains(page, "\n| `"+folder+"` |") {
				folder = "internal/" + folder
			}
			layers[folder] = i
		}
	}
	return layers
}

// layerOf returns the position of the innermost folder of the order that holds a package.
func layerOf(t *testing.T, layers map[string]int, pkg string) int {
	if strings.HasSuffix(pkg, "test") {
		return layers["internal/testing"]
	}
	innermost := ""
	for folder := range layers {
		if under(pkg, folder) && len(folder) > len(innermost) {
			innermost = folder
		}
	}
	require.NotEmpty(t, innermost, "%s is in no folder of LAYERS.md", pkg)
	return layers[innermost]
}

func TestNoPackageImportsAHigherLayer(t *testing.T) {
	layers := readLayers(t)
	for _, p := range listPackages(t) {
		own := layerOf(t, layers, p.room())
		for _, imported := range p.ours() {
			if layerOf(t, layers, imported) > own {
				t.Errorf("%s imports %s, which is in a higher layer", p.room(), imported)
			}
		}
	}
}
