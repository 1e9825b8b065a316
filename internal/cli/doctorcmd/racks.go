package doctorcmd

import (
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// examineRacks counts the partitions that would lose more replicas with one rack than they must.
func examineRacks(view *meta.State) []Finding {
	count := placement.SharingRacks(view)
	if count == 0 {
		return nil
	}
	return []Finding{warn("racks", "%s not spread over the racks, so the loss of one rack can stop writes: run 'tidemark cluster rebalance'",
		render.Plural(count, "partition"))}
}
