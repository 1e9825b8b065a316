package house

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// allowedModules says, for each package promised to library users, which third-party modules it may reach, by any
// number of steps. What is not a row may reach any module of go.mod.
var allowedModules = map[string][]string{
	"batch":    {"github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "golang.org/x/sys"},
	"kafkalog": {"github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "golang.org/x/sys"},
	"vfs":      {"golang.org/x/sys"},
	// arrow-go, what that needs, and what the table catalog does. No cloud SDK, etcd or gRPC.
	"tablet": {
		"github.com/apache/arrow-go/v18", "github.com/goccy/go-json", "github.com/google/flatbuffers", "github.com/google/uuid",
		"github.com/klauspost", "github.com/pierrec/lz4/v4", "github.com/tidwall", "github.com/x448/float16", "github.com/zeebo/xxh3",
		"github.com/alecthomas/participle/v2", "github.com/cespare/xxhash/v2", "golang.org/x",
	},
}

// under reports whether a package is one of the roots or below one.
func under(pkg string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(pkg+"/", root+"/") })
}

func TestOnlyItsCommandImportsEtcdsServer(t *testing.T) {
	for _, p := range listPackages(t) {
		if slices.Contains(p.ours(), "internal/service/cluster/etcdmember") {
			require.Equal(t, "internal/cli/etcdcmd", p.room())
		}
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

func TestAProgramForS3LinksNoOtherCloudsClient(t *testing.T) {
	packages := listPackages(t)
	i := slices.Index(packageNames(t), "tablet/s3")
	for _, dep := range packages[i].Deps {
		require.False(t, under(dep, "github.com/Azure", "github.com/AzureAD", "cloud.google.com/go/storage"), dep)
	}
}
