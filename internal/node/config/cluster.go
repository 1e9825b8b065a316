package config

import (
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/cluster"
)

func clusterKeys() []key {
	return []key{
		textKey("broker.rack", Text, func(s *Server) *string { return &s.Rack }, "",
			"The rack or zone of this node. A cluster spreads replicas over racks, and consumers with client.rack read in their own."),
		durationKey("broker.session.timeout.ms", func(s *Server) *time.Duration { return &s.Cluster.SessionTimeout }, cluster.DefaultSessionTimeout, time.Second,
			"How long a node may be out of touch with etcd before the others take over from it."),
		durationKey("replica.lag.time.max.ms", func(s *Server) *time.Duration { return &s.Cluster.ReplicaLagMax }, cluster.DefaultReplicaLagMax, 100*time.Millisecond,
			"How long a follower may be behind before it leaves the in-sync set."),
		disablingKey("auto.leader.rebalance.enable", func(s *Server) *bool { return &s.Cluster.DisableLeaderBalance },
			"Whether leadership returns to the preferred replica of each partition."),
		numberKey("leader.imbalance.check.interval.seconds", func(s *Server) *time.Duration { return &s.Cluster.LeaderBalance }, int64(cluster.DefaultLeaderBalance/time.Second), 1,
			"How often leadership returns to the preferred replicas.",
			countsOf(time.Second)),
		boolKey("store.shared", func(s *Server) *bool { return &s.Cluster.SharedStore },
			"Allows a directory as the store of a cluster, because it is the same directory for every node."),
		boolKey("diskless", func(s *Server) *bool { return &s.Diskless },
			"Whether the node may lose its data directory at any time: every topic is then an object topic, and others are refused."),
	}
}

// clusterDefaults gives the topics of a cluster three replicas, unless a source says otherwise.
func (l *Loaded) clusterDefaults() {
	for i, v := range l.Values {
		if v.Key == "default.replication.factor" && v.Source == DefaultSource && l.Server.MetaStore.URL != "" {
			l.Server.DefaultReplicationFactor = cluster.DefaultReplicationFactor
			l.Values[i].Value = strconv.Itoa(cluster.DefaultReplicationFactor)
		}
	}
}
