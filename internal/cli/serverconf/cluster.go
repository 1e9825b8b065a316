package serverconf

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
)

func clusterSettings(s config.Server) cluster.Config {
	c := cluster.Config{SharedStore: s.StoreShared, SessionTimeout: s.BrokerSessionTimeout, ReplicaLagMax: s.ReplicaLagMax, LeaderBalance: -1}
	if s.AutoLeaderRebalance {
		c.LeaderBalance = time.Duration(s.LeaderImbalanceCheckSeconds) * time.Second
	}
	return c
}
