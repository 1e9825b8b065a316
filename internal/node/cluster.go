package node

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func storeKind(c Config) meta.StoreKind {
	switch {
	case c.Store == "":
		return meta.StoreNone
	case streamhost.IsLocalStore(c.Store) && !c.Cluster.SharedStore:
		return meta.StoreLocal
	}
	return meta.StoreShared
}

// awaitEtcd returns once the embedded etcd, if there is one, has a quorum.
func (n *baseStage) awaitEtcd(ctx context.Context) error {
	voters := n.config.Cluster.Voters
	if voters == nil {
		return nil
	}
	step := n.status.Readiness().Phase
	defer n.status.Enter(step, 0)
	stop := cluster.ObserveVoters(n.env.Reg, voters)
	n.undo("the metrics of etcd", func(context.Context) error {
		stop()
		return nil
	})
	n.status.Enter("waiting for etcd", 0)
	return voters.Await(ctx, func(reason string) { n.status.Enter("waiting for etcd: "+reason, 0) })
}

// prepareCluster comes before the partitions are opened.
func (n *metaStage) prepareCluster(ctx context.Context) (err error) {
	if !n.clustered {
		return n.checkAlone(ctx)
	}
	c := n.config
	n.cluster, err = cluster.Prepare(ctx, cluster.Options{
		Config: c.Cluster, Env: n.env, Meta: n.meta, Member: n.member, Data: n.data, Catalog: n.catalog, Peers: n.peers,
		Store: storeKind(c), Rack: c.Rack,
	})
	if old, ok := errors.AsType[*meta.LevelError](err); ok && len(old.Behind) > 0 {
		return &NotAloneError{Node: c.NodeID, Other: old.Behind[0].Node}
	}
	if err == nil {
		n.clock.CompareWith(n.cluster.Clocks)
		n.undo("the membership of the cluster", n.cluster.Close)
	}
	return err
}

// newClusterBroker returns nil outside a cluster.
func (n *jobStage) newClusterBroker() *cluster.Broker {
	if n.cluster == nil {
		return nil
	}
	return cluster.NewBroker(n.cluster, cluster.Parts{
		Partitions: n.partitions, Reconciled: n.partitionLoop, RefreshPolicy: n.refreshPolicy,
		OfflineBuckets: n.tablets.Unserved, Abilities: n.abilities, SavedMetadata: n.streams.SavedMetadata,
	})
}

// joinCluster is the last step of a start, so the handover is the first of a stop.
func (n *listenerStage) joinCluster(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	var kafka []string
	for _, l := range n.kafka {
		kafka = append(kafka, peerAddress(l.Advertised, l.Addr))
	}
	n.streams.Warm(ctx)
	if err := n.clusterBroker.Join(ctx, kafka, peerAddress(n.flightAdvertised, n.flightAddr)); err != nil {
		return err
	}
	n.status.readiness.Add(func(r *admin.Readiness) {
		r.ReplicasBehind, r.CatchingUp = n.cluster.Behind()
		if !r.Ready {
			return
		}
		if reason := n.cluster.FenceReason(); reason != "" {
			r.Ready, r.Phase = false, reason
		} else if err := n.streams.Health(); err != nil {
			r.Ready, r.Phase = false, err.Error()
		}
	})
	n.status.warn(n.cluster.Warnings)
	n.status.faults.Add(n.streams.Health)
	n.undo("the handover of leadership", n.cluster.Leave)
	return nil
}

// peerAddress is the address that other nodes use and pass on. Like Kafka, a listener on every interface that advertises
// nothing is known by the host's name.
func peerAddress(advertised string, bound net.Addr) string {
	if advertised != "" || bound == nil {
		return advertised
	}
	host, port, _ := net.SplitHostPort(bound.String())
	if name, err := os.Hostname(); err == nil && isUnspecified(host) {
		host = name
	}
	return net.JoinHostPort(host, port)
}

// brokerCluster avoids an interface that holds a nil pointer.
func (n *listenerStage) brokerCluster() backend.Cluster {
	if n.cluster == nil {
		return nil
	}
	return n.clusterBroker
}
