package stream

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// A lateWrite makes a process append to a stream, and holds one of its PUTs to a key that exists already.
type lateWrite func(c *cluster, p *process, s *Stream) *faultstore.Gate

func holdEmptyingOfFirstObject(c *cluster, p *process, s *Stream) *faultstore.Gate {
	gate := faultstore.NewGate(func(op faultstore.Op) bool { return op.Kind == objstore.OpPut })
	p.wal.SetInjector(gate.Inject)
	c.appendMany(s, 2)
	require.NoError(c, p.Upload(c.Context()))
	c.appendMany(s, 3)
	return gate
}

func holdRetryAfterLostReply(c *cluster, p *process, s *Stream) *faultstore.Gate {
	c.appendMany(s, 2)
	isAppend := func(op faultstore.Op) bool { return op.Kind == objstore.OpPutIfAbsent }
	p.wal.SetInjector(faultstore.When(isAppend, faultstore.LoseReply(0, objstore.ErrTransient)))
	c.submitApart(s, 2)
	gate := faultstore.NewGate(isAppend)
	p.wal.SetInjector(gate.Inject)
	return gate
}

func TestAnObjectThatAFencedWriterStoresLateIsRemoved(t *testing.T) {
	writes := map[string]lateWrite{"emptied first object": holdEmptyingOfFirstObject, "retried append": holdRetryAfterLostReply}
	takeovers := map[string]func(c *cluster) *process{
		"restart": func(c *cluster) *process { return c.start(5) },
		"failover": func(c *cluster) *process {
			successor := c.start(6)
			require.NoError(c, successor.Failover(c.Context(), 5))
			return successor
		},
	}
	for write, hold := range writes {
		for takeover, takeOver := range takeovers {
			for _, delay := range []time.Duration{time.Millisecond, time.Minute, time.Hour} {
				t.Run(fmt.Sprintf("%s %v after a %s", write, delay, takeover), func(t *testing.T) {
					runCluster(t, func(c *cluster) {
						old := c.start(5)
						s := old.stream()
						gate := hold(c, old, s)
						_, err := gate.Held(c.Context(), 1)
						require.NoError(c, err)
						end := s.Next()

						successor := takeOver(c)
						c.pass(delay)
						fence := c.walKeys(5)
						require.Len(c, fence, 1)
						gate.Open()
						c.pass(0)
						require.Len(c, c.walKeys(5), 2, "the PUT has created the object again")

						rebuilt, err := Rebuild(c.Context(), RebuildOptions{WAL: c.wal.Open(), Data: c.data.Open(), Cluster: "tm-1"})
						require.NoError(c, err, "the object does not look like the rest of a damaged log")
						require.Equal(c, end, rebuilt.Streams[0].End)

						c.pass(delay + time.Second)
						require.Equal(c, fence, c.walKeys(5))
						require.Equal(c, named(s, 0, end), c.rows(successor.reopen(s.ID())))
					})
				})
			}
		}
	}
}
