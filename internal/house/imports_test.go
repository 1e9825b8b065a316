package house

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// allowedImports lists which packages of ours a library's code (not its tests) may import, besides the leaves. A name
// stands for the package and those below it; the longest key that matches applies.
var allowedImports = map[string][]string{
	"vfs":         nil,
	"batch":       {"internal/zstdblock"},
	"topicconfig": nil,
	"config":      {"topicconfig"},
	"logdir":      {"vfs"},
	"kafkalog":    {"batch", "vfs"},

	"objstore":     nil,
	"objstore/dir": {"objstore", "vfs"},
	"stream":       {"objstore"},

	"meta":          {"stream/catalog"},
	"meta/embedded": {"meta", "vfs"},

	"internal/arrowbatch":           {"internal/rowcodec", "meta/tableschema"},
	"internal/arrowbatch/arrowtest": {"internal/arrowtext"},
	"internal/tablet":               {"internal/arrowbatch", "objstore", "stream"},
	"internal/kvtablet": {
		"internal/arrowbatch", "internal/arrowcast", "internal/rowcodec", "internal/tablet", "objstore", "tableclient/protocol",
	},
	"tableclient": {"internal/arrowbatch", "internal/arrowcast", "internal/flightrpc", "internal/routing"},

	"coordinator":            {"internal/assignor", "internal/consumergroup", "internal/share/sharegroup", "internal/share/sharestate"},
	"internal/assignor":      nil,
	"internal/consumergroup": {"internal/assignor"},
	"internal/txn":           {"coordinator"},
	"internal/isr":           nil,
	"internal/placement":     {"internal/isr", "meta"},

	"internal/quota":       nil,
	"internal/auth":        {"internal/quota"},
	"internal/auth/policy": {"internal/auth", "internal/quota", "meta"},

	"partition":         {"batch", "internal/isr", "kafkalog", "topicconfig", "vfs"},
	"partition/journal": {"batch", "vfs"},
	"internal/tier":     {"batch", "internal/readcache", "kafkalog", "meta", "objstore", "partition", "topicconfig", "vfs"},
	"admin":             {"internal/auth"},
	"broker": {
		"batch", "coordinator", "internal/assignor", "internal/auth", "internal/consumergroup", "internal/groupconfig",
		"internal/isr", "internal/quota", "internal/share", "internal/txn", "partition", "topicconfig",
	},
}

// allowedImporters lists who may import the top layers and the drivers. It binds every package.
var allowedImporters = map[string][]string{
	"cmd":            nil,
	"internal/cli":   {"cmd", "internal/demo"},
	"config":         {"cmd", "internal/cli"},
	"node":           {"cmd", "internal/cli"},
	"meta/embedded":  {"node", "internal/metastore", "internal/offline"},
	"meta/etcd":      {"node", "internal/metastore", "internal/offline"},
	"objstore/cloud": {"internal/streamhost"},
}

// leaves are small utilities that any package may use.
var leaves = []string{
	"internal/budget", "internal/checkpoint", "internal/fullmatch", "internal/lazymem", "internal/nearest", "internal/parallel",
	"internal/poison", "internal/quarantine", "internal/timerheap", "internal/units",
}

// allowedModules says, for each package promised to library users, which third-party modules it may reach, by any
// number of steps. What is not a row may reach any module of go.mod.
var allowedModules = map[string][]string{
	"batch":    {"github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "golang.org/x/sys"},
	"kafkalog": {"github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "golang.org/x/sys"},
	"vfs":      {"golang.org/x/sys"},
}

// under reports whether a package is one of the roots or below one.
func under(pkg string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(pkg+"/", root+"/") })
}

// permits reports whether the rule for pkg, if there is one, names other.
func permits(rules map[string][]string, pkg, other string) bool {
	for ; pkg != "."; pkg = path.Dir(pkg) {
		if allowed, ok := rules[pkg]; ok {
			return under(other, pkg) || under(other, allowed...)
		}
	}
	return true
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range listPackages(t) {
		for _, imported := range p.ours() {
			allowed := permits(allowedImports, p.room(), imported) && permits(allowedImporters, imported, p.room())
			if under(p.room(), leaves...) {
				allowed = imported == "vfs"
			}
			if !allowed && !under(imported, leaves...) {
				t.Errorf("%s may not import %s", p.room(), imported)
			}
		}
	}
}

func TestEveryRowOfTheTableIsAPackage(t *testing.T) {
	names := packageNames(t)
	for room := range allowedImports {
		require.Contains(t, names, room)
	}
}

func packageNames(t *testing.T) (names []string) {
	for _, p := range listPackages(t) {
		names = append(names, p.room())
	}
	return names
}

func TestPublicPackagesReachOnlyTheirModules(t *testing.T) {
	for _, p := range listPackages(t) {
		modules, promised := allowedModules[p.room()]
		if !promised {
			continue
		}
		for _, dep := range p.Deps {
			if isStandard(dep) || strings.HasPrefix(dep, module+"/") {
				continue
			}
			within := func(m string) bool { return dep == m || strings.HasPrefix(dep, m+"/") }
			require.True(t, slices.ContainsFunc(modules, within), "%s reaches %s", p.room(), dep)
		}
	}
}

// isStandard reports whether an import path is the standard library's: its first element has no dot.
func isStandard(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return !strings.Contains(first, ".")
}
