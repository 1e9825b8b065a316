package mirrorfetch

import (
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Connections counts those that a client has made to each broker. A client reconnects without an error if a broker has restarted
// between two fetches, and a broker that was restored from a copy may have other records in the same leader epoch.
// The zero value is ready, and it is safe for concurrent use.
type Connections struct {
	mu     sync.Mutex
	counts map[int32]uint64
}

// OnBrokerConnect implements [kgo.HookBrokerConnect].
func (c *Connections) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[int32]uint64{}
	}
	c.counts[broker.NodeID]++
}

func (c *Connections) to(broker int32) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[broker]
}
