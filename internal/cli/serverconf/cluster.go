package serverconf

import (
	"time"

	"github.com/tidemark-io/tidemark/config"
	"github.com/tidemark-io/tidemark/node"
)

func clusterSettings(s config.Server) node.ClusterConfig {
	c := node.ClusterConfig{SharedStore: s.StoreShared, SessionTimeout: s.BrokerSessionTimeout, ReplicaLagMax: s.ReplicaLagMax, LeaderBalance: -1}
	if s.AutoLeaderRebalance {
		c.LeaderBalance = time.Duration(s.LeaderImbalanceCheckSeconds) * time.Second
	}
	return c
}
