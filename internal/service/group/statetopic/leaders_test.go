package statetopic

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// lateMetadata is node 1's view of one partition. Each read of the metadata waits for the leader that it is to find.
type lateMetadata struct {
	backend.Topics
	view   *meta.State
	leader atomic.Int32
	found  chan int32
}

func (m *lateMetadata) View() *meta.State { return m.view }

func (m *lateMetadata) CatchUp(ctx context.Context) error {
	select {
	case leader := <-m.found:
		m.leader.Store(leader)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *lateMetadata) ByName(string) (*backend.Topic, bool) {
	return &backend.Topic{Partitions: []backend.Partition{{Leader: m.leader.Load()}}}, true
}

// openLeader returns a log that node 1 leads, with node 2 in sync.
func openLeader(t *testing.T) (Log, *lateMetadata) {
	l := openReplicatedLog(t, &partition.ReplicaOptions{Node: 1, CaughtUp: func() {}})
	require.NoError(t, l.log.Replica().SetRole(partition.Role{Leader: 1, Version: 1, Replicas: []int32{1, 2}, InSync: []int32{1, 2}}))
	m := &lateMetadata{found: make(chan int32)}
	m.view, _ = meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{
		meta.RegisterNode{Node: 1, ExpectedEpoch: -1},
		meta.AnnounceLevel{Node: 1, Level: meta.LevelCluster},
		meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{1}},
	}})
	require.True(t, m.view.Clustered())
	m.leader.Store(1)
	cluster := Cluster{
		Env:       service.NewEnv(1, slog.New(slog.DiscardHandler), ""),
		Topics:    func() backend.Topics { return m },
		Partition: func(backend.TopicID, int32) (*partition.Log, error) { return l.log, nil },
	}
	t.Cleanup(func() { require.NoError(t, cluster.Env.Stop(context.Background())) })
	l.topic = &Topic{Cluster: cluster, Leaders: &Leaders{Cluster: cluster, Meta: m}, UnusedKey: []byte("unused")}
	return l, m
}

func (l Log) check(t *testing.T) <-chan error {
	defer synctest.Wait()
	wait, result := l.CheckLeader(), make(chan error, 1)
	go func() { result <- wait(t.Context()) }()
	return result
}

func TestACheckOfLeadershipNeedsAReadOfTheMetadataThatBeganAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, m := openLeader(t)
		first, second, third := l.check(t), l.check(t), l.check(t)
		m.found <- 1
		require.NoError(t, <-first)
		synctest.Wait()
		require.Empty(t, second)
		m.found <- 2
		require.ErrorIs(t, <-second, partition.ErrNotLeader)
		require.ErrorIs(t, <-third, partition.ErrNotLeader)
		require.True(t, l.Empty(), "nothing is written while the metadata answers")
	})
}

func TestWithoutTheMetadataACheckOfLeadershipNeedsTheFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := openLeader(t)
		followed := l.check(t)
		<-time.After(time.Second)
		require.Empty(t, followed)
		require.NoError(t, l.log.Replica().Fetched(0, isr.Fetch{Node: 2, Offset: 1}))
		require.NoError(t, <-followed)
		require.ErrorIs(t, <-l.check(t), partition.ErrNotLeader)
	})
}
