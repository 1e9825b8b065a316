package house

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers gives every package a layer, from the top. A package imports only its own layer and those below. A name that ends
// in "/..." also stands for the packages below it, unless they are listed themselves.
var layers = []struct{ name, packages string }{
	{"test support", `
		internal/testing/... node/nodetest meta/metatest objstore/objstoretest vfs/vfstest stream/catalog/catalogtest
		internal/kafka/logtest internal/arrow/arrowbatch/arrowtest internal/table/tablet/tablettest
		internal/ingest/jsontest internal/lake/laketest internal/schema/registry/registrytest internal/topic/hosting/hostingtest
		internal/table/tablethost/hosttest internal/security/securitytest internal/security/auth/authtest`},
	{"command line", `
		cmd/... config examples/... internal/cli/...`},
	{"wiring", `
		node node/importer`},
	{"subsystems", `
		observe
		internal/base/service
		internal/capture/...
		internal/cluster internal/cluster/controller internal/cluster/peer internal/cluster/replication
		internal/cluster/etcdmember internal/cluster/quorum
		internal/console/...
		internal/datadir internal/datadir/metastore
		internal/group/groupconfig internal/group/grouphost internal/group/statetopic internal/group/txnhost
		internal/lake/lakeaws internal/lake/lakecatalog internal/lake/lakepublish
		internal/ingest/...
		internal/lake/lakehost
		internal/mirror/mirrorfetch internal/mirror/mirrorhost internal/mirror/mirrorstate
		internal/offline
		internal/placement/reconcile
		internal/schema/registry internal/schema/registryapi
		internal/table/flightserver internal/table/storecatalog internal/table/streamhost internal/table/tablecatalog internal/table/tablethost
		internal/table/logstats internal/table/rebuild internal/table/tableservice
		internal/table/sqlpool internal/table/sqlserver
		internal/topic/cleaner internal/topic/hosting internal/topic/objecttopic internal/topic/topicadmin
		internal/topic/schemacheck internal/topic/smallbatch internal/topic/topicmove internal/topic/topictable internal/topic/topicview`},
	{"protocols and access", `
		admin broker tableclient
		internal/cluster/clusterstatus
		internal/group/share/sharefetch
		internal/mirror/mirrorapi
		internal/security/...
		internal/table/flightlimit internal/table/flightrpc
		internal/topic/moveapi internal/topic/producerapi`},
	{"logs", `
		kafkalog/... internal/kafka/... partition/... stream/...
		internal/lake/lakefile internal/lake/laketable internal/lake/laketypes
		internal/table/kvtablet internal/table/tablet
		internal/topic/tier`},
	{"state machines", `
		coordinator/... meta/...
		internal/group/assignor internal/group/consumergroup internal/group/lag internal/group/share/sharegroup
		internal/group/share/sharepartition internal/group/share/sharestate internal/group/txn
		internal/lake/lakestate
		internal/placement/...`},
	{"formats and I/O", `
		batch logdir objstore/... topicconfig vfs/... meta/tableschema stream/catalog tableclient/protocol
		internal/arrow/...
		internal/datadir/quarantine
		internal/schema/...
		internal/table/routing
		internal/topic/inflate`},
	{"helpers", `
		internal/base/... python`},
}

// layerOf returns the position of a package's layer from the top, or -1. The longest name that matches decides.
func layerOf(pkg string) int {
	found, longest := -1, 0
	for i, layer := range layers {
		for _, name := range strings.Fields(layer.packages) {
			root, below := strings.CutSuffix(name, "/...")
			if (pkg == root || (below && under(pkg, root))) && len(root) > longest {
				found, longest = i, len(root)
			}
		}
	}
	return found
}

func TestEveryPackageHasALayerAndImportsNoneAbove(t *testing.T) {
	for _, p := range listPackages(t) {
		layer := layerOf(p.room())
		if layer < 0 {
			t.Errorf("%s has no layer: add it to the table in layers_test.go", p.room())
			continue
		}
		for _, imported := range p.ours() {
			if above := layerOf(imported); 0 <= above && above < layer {
				t.Errorf("%s (%s) imports %s (%s)", p.room(), layers[layer].name, imported, layers[above].name)
			}
		}
	}
}

func TestEveryNameInALayerIsAPackage(t *testing.T) {
	names := packageNames(t)
	for _, layer := range layers {
		for _, name := range strings.Fields(layer.packages) {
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

func TestTheDesignNamesEveryFolderOfInternal(t *testing.T) {
	design := readFile(t, "docs/design.md")
	for _, pkg := range packageNames(t) {
		if folder := folderOf(pkg); folder != "" {
			require.Contains(t, design, "`"+folder+"/`")
		}
	}
}
