package node

import (
	"iter"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/holds"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// newBacklogGuard comes before the partitions, which ask it at each append.
func (n *partitionStage) newBacklogGuard() *holds.Guard {
	logs := holds.Logs{
		Topics: n.catalog, Tables: n.tables, Partitions: func() iter.Seq[*partition.Log] { return n.partitions.All() },
		TierBytes: n.tier.Size, BucketBytes: n.tablets.BytesFrom, IsStoreOnDisk: n.isStoreOnDisk,
	}
	return holds.NewGuard(n.holds().jobs, logs, func() backend.DiskSpace { return n.partitions.Disk() }, n.log)
}
