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
	"batch":       nil,
	"topicconfig": nil,
	"config":      {"topicconfig"},
	"logdir":      {"vfs"},
	"kafkalog":    {"batch", "internal/kafka", "vfs"},

	"objstore":       nil,
	"objstore/cloud": {"objstore", "internal/cloudstore"},
	"objstore/dir":   {"objstore", "vfs"},
	"stream":         {"objstore", "internal/storeretry"},

	"meta":          {"stream/catalog"},
	"meta/embedded": {"meta", "vfs"},

	"internal/arrow/arrowbatch":           {"internal/arrow/rowcodec", "meta/tableschema"},
	"internal/arrow/arrowbatch/arrowtest": {"internal/arrow/arrowtext"},
	"internal/table/tablet":               {"internal/arrow/arrowbatch", "batch", "internal/kafka", "objstore", "stream"},
	"internal/table/kvtablet": {
		"internal/arrow/arrowbatch", "internal/arrow/arrowcast", "internal/arrow/filter", "internal/arrow/rowcodec", "internal/table/tablet",
		"internal/storeretry", "objstore", "tableclient/protocol",
	},
	"internal/table/flightlimit": {"internal/table/flightrpc", "tableclient/protocol"},
	"tableclient":                {"internal/arrow/arrowbatch", "internal/arrow/arrowcast", "internal/arrow/filter", "internal/table/flightrpc", "internal/table/routing", "internal/table/textnumbers"},

	"coordinator":                  {"internal/group/assignor", "internal/group/consumergroup", "internal/group/share/sharegroup", "internal/group/share/sharestate"},
	"internal/group/assignor":      nil,
	"internal/group/consumergroup": {"internal/group/assignor"},
	"internal/group/lag":           {"batch"},
	"internal/group/txn":           {"coordinator"},
	"internal/placement/isr":       nil,
	"internal/placement":           {"internal/placement/isr", "meta", "topicconfig"},

	"internal/placement/jobapi":    {"internal/kafka/tagcall"},
	"internal/placement/jobrecord": {"meta"},
	"internal/placement/jobs":      {"internal/placement", "internal/placement/jobapi", "internal/placement/supervisor", "internal/security/auth", "meta"},

	"internal/security/userlist":    {"internal/security/auth"},
	"internal/security/pending":     nil,
	"internal/security/quota":       nil,
	"internal/security/auth":        {"internal/security/quota"},
	"internal/security/auth/policy": {"internal/security/auth", "internal/security/quota", "meta"},

	"partition":           {"batch", "internal/placement/isr", "kafkalog", "topicconfig", "vfs"},
	"partition/journal":   {"batch", "vfs"},
	"internal/topic/tier": {"batch", "internal/base/readcache", "kafkalog", "meta", "objstore", "partition", "topicconfig", "vfs"},
	"admin":               {"internal/security/auth", "internal/security/pending"},
	"broker": {
		"internal/mirror/mirrorapi", "internal/placement/jobapi", "internal/topic/moveapi", "internal/topic/producerapi", "internal/topic/trafficapi",
		"batch", "coordinator", "internal/group/assignor", "internal/security/auth", "internal/group/consumergroup",
		"internal/placement/isr", "internal/security/pending", "internal/security/quota", "internal/group/share", "internal/group/txn", "partition", "topicconfig",
	},
}

// nodeScenes runs whole nodes for tests, so it lies above every folder, as those do.
const nodeScenes = "internal/testing/orders/nodes"

// allowedImporters lists who may import the top layers and the drivers. It binds every package.
var allowedImporters = map[string][]string{
	"cmd":            nil,
	"internal/cli":   {"cmd"},
	"config":         {"cmd", "internal/cli"},
	"node":           {"cmd", "internal/cli", nodeScenes},
	"meta/embedded":  {"node", "internal/datadir/metastore", "internal/offline"},
	"meta/etcd":      {"node", "tablet/etcd", "internal/datadir/metastore", "internal/offline"},
	"objstore/cloud": {"internal/table/serverstore", "tablet/cloud", "internal/cli/doctorcmd"},

	"internal/cloudstore": {"objstore/cloud", "tablet/s3"},

	"internal/cluster/etcdmember": {"internal/cli/etcdcmd"}, // it links etcd's server
}

// leaves are small utilities that any package may use.
var leaves = []string{"internal/base", "internal/datadir/quarantine"}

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

// permits reports whether the rule for pkg, if there is one, names other.
func permits(rules map[string][]string, pkg, other string) bool {
	for ; pkg != "."; pkg = path.Dir(pkg) {
		if allowed, ok := rules[pkg]; ok {
			return under(other, pkg) || under(other, allowed...)
		}
	}
	return true
}

func TestLibrariesImportOnlyWhatTheyMay(t *testing.T) {
	for _, p := range listPackages(t) {
		for _, imported := range p.ours() {
			allowed := permits(allowedImports, p.room(), imported) && permits(allowedImporters, imported, p.room())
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

func TestAProgramForS3LinksNoOtherCloudsClient(t *testing.T) {
	packages := listPackages(t)
	i := slices.Index(packageNames(t), "tablet/s3")
	for _, dep := range packages[i].Deps {
		require.False(t, under(dep, "github.com/Azure", "github.com/AzureAD", "cloud.google.com/go/storage"), dep)
	}
}
