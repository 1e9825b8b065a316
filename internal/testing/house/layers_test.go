package house

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layer is a section of LAYERS.md.
type layer struct {
	name     string
	packages []string
}

var quotedName = regexp.MustCompile("`([^`]+)`")

// readLayers returns the layers from the top. In an item of a list, a first name that ends in a slash is the folder of the others.
func readLayers(t *testing.T) []layer {
	var layers []layer
	for _, section := range strings.Split(readFile(t, "LAYERS.md"), "\n## ")[1:] {
		name, body, _ := strings.Cut(section, "\n")
		l := layer{name: name}
		for _, item := range strings.Split(body, "\n- ")[1:] {
			folder := ""
			for _, match := range quotedName.FindAllStringSubmatch(item, -1) {
				if strings.HasSuffix(match[1], "/") {
					folder = match[1]
				} else {
					l.packages = append(l.packages, folder+match[1])
				}
			}
		}
		layers = append(layers, l)
	}
	require.Greater(t, len(layers), 1)
	return layers
}

// layerOf returns the position of a package's layer from the top, or -1. The longest name that matches decides.
func layerOf(layers []layer, pkg string) int {
	found, longest := -1, 0
	for i, layer := range layers {
		for _, name := range layer.packages {
			root, below := strings.CutSuffix(name, "/...")
			if (pkg == root || (below && under(pkg, root))) && len(root) > longest {
				found, longest = i, len(root)
			}
		}
	}
	return found
}

func TestEveryPackageHasALayerAndImportsNoneAbove(t *testing.T) {
	layers := readLayers(t)
	for _, p := range listPackages(t) {
		layer := layerOf(layers, p.room())
		if layer < 0 {
			t.Errorf("%s has no layer: add it to LAYERS.md", p.room())
			continue
		}
		for _, imported := range p.ours() {
			if above := layerOf(layers, imported); 0 <= above && above < layer {
				t.Errorf("%s (%s) imports %s (%s)", p.room(), layers[layer].name, imported, layers[above].name)
			}
		}
	}
}

func TestEveryNameInALayerIsAPackage(t *testing.T) {
	names := packageNames(t)
	for _, layer := range readLayers(t) {
		for _, name := range layer.packages {
			root, below := strings.CutSuffix(name, "/...")
			exists := slices.ContainsFunc(names, func(pkg string) bool { return pkg == root || (below && under(pkg, root)) })
			require.True(t, exists, name)
		}
	}
}

// folderOf returns the folder of internal/ that holds a package, or "".
func folderOf(pkg string) string {
	rest, internal := strings.CutPrefix(pkg, "internal/")
	if !internal {
		return ""
	}
	folder, _, _ := strings.Cut(rest, "/")
	return folder
}

func TestFoldersOfInternalImportNoCycle(t *testing.T) {
	imports := map[string][]string{}
	for _, p := range listPackages(t) {
		if p.room() == nodeScenes {
			continue
		}
		for _, imported := range p.ours() {
			from, to := folderOf(p.room()), folderOf(imported)
			if from != "" && to != "" && from != to && !slices.Contains(imports[from], to) {
				imports[from] = append(imports[from], to)
			}
		}
	}
	require.NotEmpty(t, imports)
	var follow func(path []string)
	follow = func(path []string) {
		for _, next := range imports[path[len(path)-1]] {
			require.NotContains(t, path, next, "folders import each other")
			follow(append(slices.Clip(path), next))
		}
	}
	for folder := range imports {
		follow([]string{folder})
	}
}

func TestEveryFolderOfInternalIsDescribed(t *testing.T) {
	page := readFile(t, "LAYERS.md")
	for _, pkg := range packageNames(t) {
		if folder := folderOf(pkg); folder != "" {
			require.Contains(t, page, "\n| `"+folder+"/` |")
		}
	}
}
