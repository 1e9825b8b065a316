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
	"objstore/cloud": {"objstore", "objstore/internal/cloudstore"},
	"objstore/dir":   {"objstore", "vfs"},
	"stream":         {"objstore", "internal/engine/storeretry"},

	"meta":                   {"internal/engine/stream/catalog"},
	"internal/meta/embedded": {"meta", "vfs"},

	"internal/format/arrow/arrowbatch":           {"internal/format/arrow/rowcodec", "internal/format/tableschema"},
	"internal/format/arrow/arrowbatch/arrowtest": {"internal/format/arrow/arrowtext"},
	"internal/engine/logtablet":                  {"internal/format/arrow/arrowbatch", "batch", "internal/kafka", "objstore", "stream"},
	"internal/engine/kvtablet": {
		"internal/format/arrow/arrowbatch", "internal/format/arrow/arrowcast", "internal/format/arrow/filter", "internal/format/arrow/rowcodec", "internal/engine/logtablet",
		"internal/engine/storeretry", "objstore", "tableclient/protocol",
	},
	"internal/listener/flightserver/flightlimit": {"internal/format/table/flightrpc", "tableclient/protocol"},
	"tableclient": {"internal/format/arrow/arrowbatch", "internal/format/arrow/arrowcast", "internal/format/arrow/filter", "internal/format/table/flightrpc", "internal/format/table/routing", "internal/format/table/textnumbers"},

	"coordinator":                         {"internal/engine/group/assignor", "internal/engine/group/consumergroup", "internal/engine/group/sharegroup", "internal/engine/group/sharestate"},
	"internal/engine/group/assignor":      nil,
	"internal/engine/group/consumergroup": {"internal/engine/group/assignor"},
	"internal/engine/group/lag":           {"batch"},
	"internal/engine/group/txn":           {"coordinator"},
	"internal/engine/partition/isr":       nil,
	"internal/meta/placement":             {"internal/engine/partition/isr", "meta", "topicconfig"},

	"internal/format/kafkaext/jobapi": {"internal/format/kafkaext/tagcall"},
	"internal/meta/jobrecord":         {"meta"},
	"internal/job/jobs":               {"internal/meta/placement", "internal/format/kafkaext/jobapi", "internal/meta/supervisor", "internal/service/security/auth", "meta"},

	"internal/service/security/userlist": {"internal/service/security/auth"},
	"internal/service/security/pending":  nil,
	"internal/service/security/quota":    nil,
	"internal/service/security/auth":     {"internal/service/security/quota"},
	"internal/service/security/policy":   {"internal/service/security/auth", "internal/service/security/quota", "meta"},

	"partition":                         {"batch", "internal/engine/partition/isr", "kafkalog", "topicconfig", "vfs"},
	"internal/engine/partition/journal": {"batch", "vfs"},
	"internal/service/topic/tier":       {"batch", "internal/base/readcache", "kafkalog", "meta", "objstore", "partition", "topicconfig", "vfs"},
	"admin":                             {"internal/service/security/auth", "internal/service/security/pending"},
	"broker": {
		"internal/format/kafkaext/mirrorapi", "internal/format/kafkaext/jobapi", "internal/format/kafkaext/moveapi", "internal/format/kafkaext/producerapi", "internal/format/kafkaext/trafficapi",
		"batch", "coordinator", "internal/engine/group/assignor", "internal/service/security/auth", "internal/engine/group/consumergroup",
		"internal/engine/partition/isr", "internal/service/security/pending", "internal/service/security/quota", "internal/group/share", "internal/engine/group/txn", "partition", "topicconfig",
	},
}

// nodeScenes runs whole nodes for tests, so it lies above every folder, as those do.
const nodeScenes = "internal/testing/orders/nodes"

// allowedImporters lists who may import the top layers and the drivers. It binds every package.
var allowedImporters = map[string][]string{
	"cmd":                    nil,
	"internal/cli":           {"cmd"},
	"config":                 {"cmd", "internal/cli"},
	"node":                   {"cmd", "internal/cli", nodeScenes},
	"internal/meta/embedded": {"node", "internal/meta/metastore", "internal/node/offline"},
	"internal/meta/etcd":     {"node", "tablet/etcd", "internal/meta/metastore", "internal/node/offline"},
	"objstore/cloud":         {"internal/service/table/serverstore", "tablet/cloud", "internal/cli/doctorcmd"},

	"objstore/internal/cloudstore": {"objstore/cloud", "tablet/s3"},

	"internal/service/cluster/etcdmember": {"internal/cli/etcdcmd"}, // it links etcd's server
}

// leaves are small utilities that any package may use.
var leaves = []string{"internal/base", "internal/base/quarantine"}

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
