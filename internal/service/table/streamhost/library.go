package streamhost

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// What processes of the public package tablet announce as their build, where a server announces its version. These are stored.
const (
	Library         = "tablet library"
	LibraryWithEtcd = "tablet library with etcd"
)

// IsUsedOnlyBy reports whether the last process of each node has announced one of the builds, and at least one has.
func IsUsedOnlyBy(view *meta.State, builds ...string) (isUsed bool) {
	for node := range view.NodeLevels() {
		if !slices.Contains(builds, node.Build) {
			return false
		}
		isUsed = true
	}
	return isUsed
}
