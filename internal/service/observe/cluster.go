package observe

import (
	"github.com/prometheus/client_golang/prometheus"
)

// ClusterState is the health of a cluster as one node sees it.
type ClusterState struct {
	Controller bool // this node is
	Leaders    int  // partitions that this node leads

	Nodes, ActiveNodes                                                    int
	Offline, UnderReplicated, UnderMinInSync, Reassigning, OfflineBuckets int
}

// Replication counts what a node's replicas do.
type Replication struct {
	FetchedBytes, FetchErrors, Truncations, Shrinks, Expands prometheus.Counter
}

// NewCluster observes a node of a cluster. state is called at each scrape.
func NewCluster(registry prometheus.Registerer, state func() ClusterState) Replication {
	f := factory{registry, "cluster"}
	gauge := func(name, help string, of func(ClusterState) int) {
		f.gaugeFunc(name, help, func() float64 { return float64(of(state())) })
	}
	gauge("controller", "1 on the node that is the controller, 0 on the others.", func(s ClusterState) int {
		if s.Controller {
			return 1
		}
		return 0
	})
	gauge("nodes", "Registered nodes.", func(s ClusterState) int { return s.Nodes })
	gauge("nodes_active", "Registered nodes that are running.", func(s ClusterState) int { return s.ActiveNodes })
	gauge("partitions_led", "Disk partitions that this node leads.", func(s ClusterState) int { return s.Leaders })
	gauge("partitions_offline", "Disk partitions of the cluster without a leader.", func(s ClusterState) int { return s.Offline })
	gauge("partitions_under_replicated", "Partitions of the cluster with a replica out of sync.", func(s ClusterState) int { return s.UnderReplicated })
	gauge("partitions_under_min_isr", "Partitions of the cluster below min.insync.replicas.", func(s ClusterState) int { return s.UnderMinInSync })
	gauge("partitions_reassigning", "Partitions of the cluster that are being moved.", func(s ClusterState) int { return s.Reassigning })
	gauge("buckets_offline", "Buckets of tables and object topics that no node serves.", func(s ClusterState) int { return s.OfflineBuckets })
	return Replication{
		FetchedBytes: f.counter("replicated_bytes_total", "Bytes of records that this node fetched from leaders."),
		FetchErrors:  f.counter("replication_errors_total", "Failed fetches from leaders."),
		Truncations:  f.counter("truncations_total", "Times that a replica removed records which its leader does not have."),
		Shrinks:      f.counter("isr_shrinks_total", "Followers that this node proposed to remove from an in-sync set."),
		Expands:      f.counter("isr_expands_total", "Followers that this node proposed to add to an in-sync set."),
	}
}
