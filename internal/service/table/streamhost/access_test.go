package streamhost

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

var outages = map[string]faultstore.Fault{
	"it refuses":      {Err: objstore.ErrDenied},
	"it is away":      {Err: objstore.ErrTransient},
	"it says nothing": {Hook: func(ctx context.Context) { <-ctx.Done() }, Err: objstore.ErrTransient},
}

// clusterNode has a stream of three records open, and its own way to the store.
type clusterNode struct {
	*streamNode
	way     *faultstore.Store
	written streamcatalog.StreamID
	left    chan LeaseLeftEvent
}

// inCluster runs a test of three nodes with the real intervals, in a bubble. Node 0 holds the lease.
func inCluster(t *testing.T, level meta.Level, test func(*testing.T, []clusterNode)) {
	synctest.Test(t, func(t *testing.T) {
		storage := metatest.NewMemory("c")
		bucket := mem.NewBucket(time.Now)
		var nodes []clusterNode
		for id := range int32(3) {
			l, err := meta.Open(t.Context(), storage.Join(), meta.Options{Node: id})
			require.NoError(t, err)
			m, err := meta.Join(t.Context(), l, meta.MemberOptions{Node: id, Announce: true})
			require.NoError(t, err)
			require.NoError(t, m.RaiseLevel(t.Context(), meta.LevelCluster))
			require.NoError(t, m.RaiseLevel(t.Context(), level))
			n := clusterNode{way: faultstore.New(bucket.Open(), nil)}
			n.streamNode = &streamNode{log: l, Host: newStreams(l, m, streamOptions{
				open: func(context.Context) (objstore.Store, error) { return n.way, nil }, config: stream.DefaultConfig(),
			})}
			n.left = hearLease(n.streamNode)
			e, err := n.Engine(t.Context())
			require.NoError(t, err)
			n.written = write(t, e)
			nodes = append(nodes, n)
			defer func() {
				n.way.SetInjector(nil)
				if !n.killed {
					pass(time.Minute)
					n.stop(t)
				}
			}()
		}
		synctest.Wait() // for the first probes, which a fault would otherwise meet or miss by chance
		test(t, nodes)
	})
}

func pass(d time.Duration) {
	<-time.After(d) // in a bubble that takes no time
	synctest.Wait()
}

func (n clusterNode) report() placement.StoreReport {
	return placement.StoreReportOf(n.log.View(), n.member.Node())
}

func TestAnOutageOfEveryNodeIsReportedAndMovesNothing(t *testing.T) {
	for name, fault := range outages {
		t.Run(name, func(t *testing.T) {
			inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
				for _, n := range nodes { // not all at the same moment
					n.way.SetInjector(faultstore.Always(fault))
					pass(time.Second)
				}
				pass(10 * time.Second)
				for range 60 {
					for _, n := range nodes {
						require.True(t, n.report().Failing())
						require.False(t, n.report().Withdrawn)
						require.NoError(t, n.Health())
						require.Contains(t, n.Warnings()[0], "cannot reach the object store")
					}
					require.True(t, nodes[0].log.Leads())
					pass(10 * time.Second)
				}
				for _, n := range nodes {
					n.way.SetInjector(nil)
					pass(time.Second)
				}
				pass(time.Minute)
				for _, n := range nodes {
					require.False(t, n.report().Failing())
					require.Empty(t, n.accessProblem.get())
					require.Empty(t, n.left)
				}
			})
		})
	}
}

func TestANodeThatAloneCannotReachTheStoreIsTakenOverWithoutBeingFenced(t *testing.T) {
	for name, fault := range outages {
		for cut := range 2 { // the holder of the lease, and another node
			t.Run(name, func(t *testing.T) {
				inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
					n := nodes[cut]
					old := n.engine
					n.way.SetInjector(faultstore.Always(fault))
					pass(probeInterval + minOutage)
					require.True(t, n.report().Withdrawn)
					pass(40 * time.Second)
					require.True(t, n.report().Withdrawn)
					require.Error(t, n.Health())
					require.Error(t, old.Err(), "its waiting appends must fail")
					_, err := n.Engine(t.Context())
					require.ErrorIs(t, err, ErrWithdrawn)
					require.False(t, n.log.Leads())
					require.Len(t, n.left, 1-cut)
					row, _ := n.log.View().Stream(n.written)
					require.Equal(t, []any{int64(3), false}, []any{row.End, row.Opened}, "what was acknowledged is committed")
					require.NoError(t, n.member.Err())
					_, err = n.log.Do(t.Context(), meta.AllocateProducerIDs{Node: n.member.Node(), NodeEpoch: n.member.Epoch(), Count: 1})
					require.NoError(t, err, "disk topics need the node's epoch")

					n.way.SetInjector(nil)
					pass(10 * time.Second)
					require.False(t, n.report().Failing() || n.report().Withdrawn)
					require.NoError(t, n.Health())
					e, err := n.Engine(t.Context())
					require.NoError(t, err)
					write(t, e)
					pass(time.Minute)
					require.NoError(t, errors.Join(e.Err(), n.member.Err()))
				})
			})
		}
	}
}

func TestShortOutagesAndSlowAnswersMoveNothing(t *testing.T) {
	slow := faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, probeTimeout-retryInterval) }}
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		for _, fault := range outages {
			for shift := range time.Duration(8) {
				nodes[0].way.SetInjector(faultstore.Always(fault))
				pass(minOutage - retryInterval - time.Millisecond)
				nodes[0].way.SetInjector(nil)
				pass(probeInterval + shift*probeInterval/8)
			}
		}
		for _, n := range nodes {
			n.way.SetInjector(faultstore.Always(slow))
		}
		pass(5 * time.Minute)
		for _, n := range nodes {
			n.way.SetInjector(nil)
			require.Empty(t, n.left)
			row, _ := n.log.View().Stream(n.written)
			require.True(t, row.Opened)
		}
	})
}

func TestProbesDoNotPileUpAtAnOverloadedStore(t *testing.T) {
	for _, latency := range []time.Duration{probeTimeout - retryInterval, 2 * probeTimeout} {
		inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
			var waiting atomic.Int32
			for _, n := range nodes {
				n.way.SetInjector(faultstore.Always(faultstore.Fault{Hook: func(ctx context.Context) {
					waiting.Add(1)
					defer waiting.Add(-1)
					_ = backoff.Sleep(ctx, latency)
				}}))
			}
			for range 120 {
				pass(retryInterval)
				require.LessOrEqual(t, int(waiting.Load()), 10*len(nodes))
			}
		})
	}
}

func TestANodeThatHasJustReturnedIsSlowToWithdrawAgain(t *testing.T) {
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		n := nodes[1]
		withdrawsIn := func(length time.Duration) bool {
			n.way.SetInjector(faultstore.Always(outages["it says nothing"]))
			pass(length)
			hasWithdrawn := n.report().Withdrawn
			n.way.SetInjector(nil)
			pass(retryInterval)
			require.False(t, n.report().Failing())
			return hasWithdrawn
		}
		require.True(t, withdrawsIn(probeInterval+minOutage))
		require.False(t, withdrawsIn(maxConfirmation))
		require.True(t, withdrawsIn(probeInterval+minOutage+maxConfirmation))
		pass(flappingWindow)
		require.True(t, withdrawsIn(probeInterval+minOutage))
	})
}

func TestAWithdrawnNodeTakesTheLeaseAgainWhenNoOtherCanDoBetter(t *testing.T) {
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		nodes[0].way.SetInjector(faultstore.Always(outages["it is away"]))
		pass(time.Minute)
		require.False(t, nodes[0].log.Leads())
		nodes[1].stop(t)
		nodes[2].stop(t)
		pass(10 * time.Second)
		require.True(t, nodes[0].log.Leads())
	})
}
