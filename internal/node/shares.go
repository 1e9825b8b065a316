package node

import (
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/service/group/deadletter"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// openShares starts serving share groups on the partitions that this node leads.
func (n *listenerStage) openShares() *broker.Shares {
	deadLetters := &deadletter.Writer{Config: n.config.Groups.DeadLetters, Topics: n.coordinatorCluster().Topics, Dial: n.mirrors.local.Dial, Now: n.config.Now}
	sessions := sharefetch.New(sharefetch.Options{
		Coordinator: n.groups, Now: n.config.Now, Machine: n.clock.Machine, Log: n.log, Exhausted: observe.Shares(n.env.Reg),
		StoreDeadLetters: deadLetters.Store,
	})
	n.undo("share sessions", sessions.Close)
	return &broker.Shares{Sessions: sessions, Lags: n.groups.Lags}
}
