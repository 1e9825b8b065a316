package node

import "github.com/tidemark-io/tidemark/internal/job/holds"

// newBacklogGuard comes before the partitions, which ask it at each append.
func (n *partitionStage) newBacklogGuard() *holds.Guard {
	logs := holds.Logs{
		Topics: n.catalog, Tables: n.tables, Partitions: n.inventory.All,
		TierBytes: n.tier.Size, BucketBytes: n.tablets.BytesFrom, IsStoreOnDisk: n.isStoreOnDisk,
	}
	return holds.NewGuard(n.holds().jobs, logs, n.inventory.Disk, n.log)
}
