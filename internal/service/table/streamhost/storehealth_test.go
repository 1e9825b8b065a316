package streamhost

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

var (
	writeCalls = []objstore.Op{objstore.OpPut, objstore.OpPutIfAbsent}
	callsOf    = map[string][]objstore.Op{
		"writes": writeCalls, "reads": {objstore.OpGet, objstore.OpReadRange}, "listings": {objstore.OpList},
	}
)

func (n clusterNode) fail(calls []objstore.Op, fault faultstore.Fault) {
	n.way.SetInjector(faultstore.When(func(op faultstore.Op) bool { return slices.Contains(calls, op.Kind) }, faultstore.Always(fault)))
}

// work makes one call of each kind, as the node's jobs would.
func (n clusterNode) work(t *testing.T) {
	store := *n.reached.Load()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	t.Cleanup(cancel)
	go func() { _ = store.Put(ctx, "work", nil) }()
	go func() { _, _ = store.Get(ctx, "work") }()
	go func() { _, _ = store.List(ctx, objstore.ListRequest{}) }()
}

func delayed(d time.Duration) faultstore.Fault {
	return faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, d) }}
}

// requireFor checks a condition twice a second.
func requireFor(t *testing.T, d time.Duration, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); pass(retryInterval) {
		require.True(t, holds(), "%v before the end", time.Until(end))
	}
}

func TestANodeThatAloneFailsOneKindOfCallWithdrawsUntilThatWorks(t *testing.T) {
	for kind, calls := range callsOf {
		for name, fault := range outages {
			t.Run(kind+"/"+name, func(t *testing.T) {
				inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
					n := nodes[1]
					n.fail(calls, fault)
					n.work(t)
					pass(10 * time.Second)
					requireFor(t, 30*time.Second, func() bool { return n.report().Withdrawn })
					require.Contains(t, n.Warnings()[0], "its "+kind+" fail")
					row, _ := n.log.View().Stream(n.written)
					require.False(t, row.Opened)

					n.way.SetInjector(nil)
					pass(5 * time.Second)
					require.False(t, n.report().Failing() || n.report().Withdrawn)
					left, err := objstore.ListAll(t.Context(), n.way.List, objstore.ProbePrefix)
					require.NoError(t, err)
					require.Empty(t, left)
				})
			})
		}
	}
}

func TestIfOneKindOfCallFailsEverywhereAllNodesSaySoAndNoneWithdraws(t *testing.T) {
	for kind, calls := range callsOf {
		t.Run(kind, func(t *testing.T) {
			inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
				for _, n := range nodes {
					n.fail(calls, outages["it is away"])
				}
				nodes[1].work(t) // the others are idle
				pass(10 * time.Second)
				requireFor(t, 30*time.Second, func() bool {
					return !slices.ContainsFunc(nodes, func(n clusterNode) bool { return !n.report().Failing() || n.report().Withdrawn })
				})
				for _, n := range nodes {
					n.way.SetInjector(nil)
				}
				pass(5 * time.Second)
				require.False(t, slices.ContainsFunc(nodes, func(n clusterNode) bool { return n.report().Failing() }))
			})
		})
	}
}

func TestANodeThatIsManyTimesSlowerWithdrawsUntilTheOthersAreSlowToo(t *testing.T) {
	for _, delay := range []time.Duration{1200 * time.Millisecond, 3500 * time.Millisecond} {
		inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
			n := nodes[1]
			n.fail(writeCalls, delayed(delay))
			n.work(t)
			pass(30 * time.Second)
			requireFor(t, time.Minute, func() bool { return n.report().Withdrawn })
			require.Contains(t, n.Warnings()[0], "a small request takes "+delay.String())

			for _, other := range nodes {
				other.fail(writeCalls, delayed(delay))
				other.work(t)
			}
			pass(40 * time.Second)
			requireFor(t, time.Minute, func() bool {
				return !slices.ContainsFunc(nodes, func(n clusterNode) bool {
					return n.report().Withdrawn || !n.report().Slow() || len(n.Warnings()) == 0
				})
			})
			for _, other := range nodes {
				other.way.SetInjector(nil)
			}
			pass(10 * time.Second)
			require.False(t, slices.ContainsFunc(nodes, func(n clusterNode) bool { return n.report().Slow() || len(n.Warnings()) > 0 }))
		})
	}
}

func TestCallsThatFailForTheirKeyMoveNothingAndAreReportedIfAppendsWait(t *testing.T) {
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		n := nodes[1]
		n.way.SetInjector(faultstore.When(func(op faultstore.Op) bool {
			return op.Key == "work" || (op.Kind == objstore.OpPutIfAbsent && strings.Contains(op.Key, "/wal/"))
		}, faultstore.Always(outages["it is away"])))
		n.work(t)
		requireFor(t, 10*time.Second, func() bool { return !n.report().Failing() })

		written := make(chan struct{})
		go func() {
			defer close(written)
			write(t, n.engine)
		}()
		pass(10 * time.Second)
		requireFor(t, 30*time.Second, func() bool { return n.report().Failing() && !n.report().Withdrawn })
		require.Contains(t, n.Warnings()[0], errWALStalled.Error())
		n.way.SetInjector(nil)
		<-written
		pass(time.Second)
		require.False(t, n.report().Failing())
	})
}

func TestAHealthyClustersProbesWriteNothing(t *testing.T) {
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		nodes[1].fail(writeCalls, outages["it is away"])
		nodes[1].work(t)
		pass(time.Minute)
		for _, n := range nodes {
			n.way.SetInjector(nil)
		}
		pass(time.Minute)
		for _, n := range nodes {
			trace := n.way.Trace(func(op faultstore.Op) bool { return strings.HasPrefix(op.Key, objstore.ProbePrefix) })
			pass(time.Minute)
			require.Empty(t, trace.String())
		}
	})
}

func TestOneAnswerOfNoClassDoesNotEndTheEngine(t *testing.T) {
	inCluster(t, meta.NewestLevel, func(t *testing.T, nodes []clusterNode) {
		n := nodes[1]
		isWALPut := func(op faultstore.Op) bool { return op.Kind == objstore.OpPutIfAbsent }
		n.way.SetInjector(faultstore.When(isWALPut, faultstore.FailNth(0, errors.New("400 Unheard"))))
		write(t, n.engine)
		require.NoError(t, n.engine.Err())
	})
}

func TestTheWALStoreHasAHealthOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{})
		require.NoError(t, err)
		m, err := meta.Join(t.Context(), l, meta.MemberOptions{Announce: true})
		require.NoError(t, err)
		n := clusterNode{way: faultstore.New(mem.New(), nil)}
		n.streamNode = &streamNode{log: l, Host: newStreams(l, m, streamOptions{
			open:    func(context.Context) (objstore.Store, error) { return mem.New(), nil },
			openWAL: func(context.Context) (objstore.Store, error) { return n.way, nil },
			config:  stream.DefaultConfig(), monitorAlone: true,
		})}
		defer n.stop(t)
		engine, err := n.Engine(t.Context())
		require.NoError(t, err)
		n.fail(writeCalls, outages["it is away"])
		go write(t, engine)
		pass(10 * time.Second)
		require.Contains(t, n.Warnings()[0], "its writes fail")
		require.False(t, n.dataHealth.isInDoubt())
		n.way.SetInjector(nil)
		pass(5 * time.Second)
		require.Empty(t, n.Warnings())
	})
}
