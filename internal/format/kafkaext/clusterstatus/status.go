// Package clusterstatus is the health report of a cluster, as servers send it and clients read it.
package clusterstatus

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// Status is the state of a cluster as one node knows it. It counts only the partitions of disk topics.
type Status struct {
	Controller      int32  `json:"controller"`
	Nodes           []Node `json:"nodes"`
	Partitions      int    `json:"partitions"`
	Offline         int    `json:"offline_partitions"`
	UnderReplicated int    `json:"under_replicated_partitions"`
	UnderMinInSync  int    `json:"under_min_isr_partitions"`
	Reassigning     int    `json:"reassigning_partitions"`
	Buckets         int    `json:"buckets"`
	OfflineBuckets  int    `json:"offline_buckets"`
	// Stale is set while the answering node has no lease in etcd: the rest is what it knew before.
	Stale bool `json:"stale"`
	// AnsweredBy is nil before release 0.8.0.
	AnsweredBy  *int32 `json:"answered_by,omitempty"`
	BrokenLinks []Link `json:"broken_links,omitempty"`
	// SharingRacks counts the partitions with replicas in one rack that a rebalance would spread. They do not affect [Status.Healthy].
	SharingRacks int `json:"partitions_sharing_racks"`
}

// Link says that one running node gets no answer from another.
type Link struct {
	From int32 `json:"from"`
	To   int32 `json:"to"`
}

// IsFromActiveNode reports whether the answering node has its lease in etcd, and is neither fenced nor stopping.
func (s *Status) IsFromActiveNode() bool {
	for _, n := range s.Nodes {
		if s.AnsweredBy != nil && n.ID == *s.AnsweredBy && !n.Active() {
			return false
		}
	}
	return !s.Stale
}

// Node is a registered node and what it holds.
type Node struct {
	ID       int32  `json:"id"`
	State    string `json:"state"` // active, fenced, stopping or stopped
	Drained  bool   `json:"drained"`
	Rack     string `json:"rack"`
	Kafka    string `json:"kafka"`
	Flight   string `json:"flight"`
	Leaders  int    `json:"leaders"`
	Replicas int    `json:"replicas"`
	Buckets  int    `json:"buckets"`
	// StoreUnreachable is set while a running node cannot reach the object store.
	StoreUnreachable bool `json:"store_unreachable"`
	// StoreSlow is set while a running node reaches the object store, but small requests take a second or more.
	StoreSlow bool `json:"store_slow"`
	// Silent is set by [Check] on an active node that does not answer the node which reports.
	Silent bool `json:"silent"`
	// DiskStalled is set on a node whose disk does not answer: on the one that reports, and by [Check] on the others.
	DiskStalled bool `json:"disk_stalled"`
}

// Active reports whether the node may lead.
func (n Node) Active() bool { return n.State == "active" }

// WithoutStore counts the running nodes that cannot reach the object store.
func (s *Status) WithoutStore() (nodes int) {
	for _, n := range s.Nodes {
		if n.StoreUnreachable {
			nodes++
		}
	}
	return nodes
}

// WithSlowStore counts the running nodes that find the object store slow.
func (s *Status) WithSlowStore() (nodes int) {
	for _, n := range s.Nodes {
		if n.StoreSlow {
			nodes++
		}
	}
	return nodes
}

// SilentNodes counts the active nodes that do not answer.
func (s *Status) SilentNodes() (nodes int) {
	for _, n := range s.Nodes {
		if n.Silent {
			nodes++
		}
	}
	return nodes
}

// StalledDisks counts the nodes whose disks do not answer.
func (s *Status) StalledDisks() (nodes int) {
	for _, n := range s.Nodes {
		if n.DiskStalled {
			nodes++
		}
	}
	return nodes
}

// Healthy reports whether everything is known to have a leader and all its replicas in sync, every node reaches the store and its
// disk, and all reach each other.
func (s *Status) Healthy() bool {
	return !s.Stale && s.Offline+s.UnderReplicated+s.OfflineBuckets+s.WithoutStore()+s.WithSlowStore()+s.SilentNodes()+s.StalledDisks()+len(s.BrokenLinks) == 0
}

// Fetch asks a server. The status is nil if the server is not part of a Tidemark cluster, or the client may not describe it.
func Fetch(ctx context.Context, server kmsg.Requestor) (*Status, error) {
	return fetch(ctx, server, "")
}

// CheckNodes is the value of [kafkaext.StatusTag] in the request of [Check].
const CheckNodes = "check"

// Check is like [Fetch], but the server also calls the other active nodes, which takes up to three seconds. The metadata shows a
// dead node only after the failover, and that can be late while etcd holds elections.
func Check(ctx context.Context, server kmsg.Requestor) (*Status, error) {
	return fetch(ctx, server, CheckNodes)
}

// CatchUp is the value of [kafkaext.StatusTag] in the request of [Current].
const CatchUp = "current"

// Current is like [Fetch], but the status shows every change that was made before the call, through any node, or else is Stale.
// Servers before release 0.9.0 answer as for Fetch.
func Current(ctx context.Context, server kmsg.Requestor) (*Status, error) {
	return fetch(ctx, server, CatchUp)
}

func fetch(ctx context.Context, server kmsg.Requestor, option string) (status *Status, err error) {
	err = tagcall.Call(ctx, server, kafkaext.StatusTag, []byte(option), &status)
	return status, err
}
