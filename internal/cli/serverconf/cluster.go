package serverconf

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func clusterSettings(s config.Server) node.ClusterConfig {
	c := node.ClusterConfig{SharedStore: s.StoreShared, SessionTimeout: s.BrokerSessionTimeout, ReplicaLagMax: s.ReplicaLagMax, LeaderBalance: -1}
	if s.AutoLeaderRebalance {
		c.LeaderBalance = time.Duration(s.LeaderImbalanceCheckSeconds) * time.Second
	}
	return c
}
