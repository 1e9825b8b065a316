package hosting_test

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting/hostingtest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var (
	orders = meta.TopicID{1, 1}
	other  = meta.TopicID{2, 2}
)

type rig struct {
	*testing.T
	*hostingtest.Node
}

func run(t *testing.T, test func(rig), brokers ...int32) {
	synctest.Test(t, func(t *testing.T) { test(rig{t, hostingtest.Start(t, brokers...)}) })
}

func (r rig) tryCreate(id meta.TopicID, name string, partitions int32, configs map[string]string) error {
	config, err := r.Catalog.Resolve(name, configs)
	require.NoError(r, err)
	defer r.Set.Lock(name)()
	return r.Set.Create(id, name, 0, partitions, config, func() error {
		_, err := r.Meta.Do(r.Context(), meta.CreateTopic{ID: id, Name: name, Partitions: partitions, Configs: configs})
		return err
	})
}

func (r rig) create(partitions int32) {
	require.NoError(r, r.tryCreate(orders, "orders", partitions, nil))
}

func (r rig) log(id meta.TopicID, index int32) *partition.Log {
	l, err := r.Set.Replica(id, index)
	require.NoError(r, err)
	return l
}

func (r rig) findError(index int32) error {
	_, err := r.Set.Find(orders, index)
	return err
}

func (r rig) produce(id meta.TopicID) error {
	a, err := r.log(id, 0).Append(r.Context(), hostingtest.Batch(r.T, 0), partition.AppendOptions{Acks: 1, ProduceVersion: -1})
	if err != nil {
		return err
	}
	return a.Wait(r.Context())
}

// replicate gives a follower one record, which is committed if highWatermark is 1.
func (r rig) replicate(highWatermark int64) partition.Position {
	replica := r.log(orders, 0).Replica()
	at, err := replica.Position(r.Context())
	require.NoError(r, err)
	require.NoError(r, replica.Append(nil, at, hostingtest.Batch(r.T, 0), highWatermark, 0))
	at, err = replica.Position(r.Context())
	require.NoError(r, err)
	return at
}

func (r rig) directories() (roles []logdir.Role) {
	entries, err := r.Data.Root.Scan()
	require.NoError(r, err)
	for _, e := range entries {
		if e.Kind == logdir.PartitionEntry {
			roles = append(roles, e.Dir.Role)
		}
	}
	return roles
}

func (r rig) removeDirectory(files *memfs.FS) {
	require.NoError(r, vfs.RemoveAll(files, "/data/orders-0"))
}

func TestATruncationLowersTheCheckpointsAtOnce(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		r.replicate(1)
		r.Restart(nil, nil)
		requireCheckpoints := func(offset int64) {
			written, err := logdir.ReadCheckpoints(r.Disk, hostingtest.DataDir)
			require.NoError(r, err)
			require.Equal(r, offset, written.RecoveryPoints[logdir.Partition{Topic: "orders"}])
			require.Equal(r, offset, written.HighWatermarks[logdir.Partition{Topic: "orders"}])
		}
		requireCheckpoints(1)
		replica := r.log(orders, 0).Replica()
		at, err := replica.Position(r.Context())
		require.NoError(r, err)
		_, err = replica.Truncate(at, 0, 0)
		require.NoError(r, err)
		requireCheckpoints(0)
	}, 1, 2)
}

func TestOnlyACrashBeginsANewLeaderEpoch(t *testing.T) {
	run(t, func(r rig) {
		r.create(1)
		require.NoError(r, r.produce(orders))
		r.Restart(nil, nil)
		require.Equal(r, partition.Offsets{LastStable: 1, HighWatermark: 1, LogEnd: 1}, r.log(orders, 0).Offsets())
		require.NoError(r, r.produce(orders))
		r.Crash()
		require.Equal(r, partition.Offsets{LastStable: 2, HighWatermark: 2, LogEnd: 2, LeaderEpoch: 1}, r.log(orders, 0).Offsets())
	})
}

func TestAPartitionWhoseDirectoryIsGoneAssignsNoOffsetTwice(t *testing.T) {
	run(t, func(r rig) {
		r.create(2)
		require.NoError(r, r.produce(orders))
		r.Restart(r.removeDirectory, nil)
		require.Equal(r, partition.Offsets{LogStart: 1, LastStable: 1, HighWatermark: 1, LogEnd: 1, LeaderEpoch: 1}, r.log(orders, 0).Offsets())
		require.Zero(r, r.log(orders, 1).Offsets())
	})
}

func TestAFailedCreationLeavesNothing(t *testing.T) {
	run(t, func(r rig) {
		r.Disk.SetInjector(faultfs.FailMatching(faultfs.OpMkdirAll, "orders-2", syscall.ENOSPC))
		require.ErrorIs(r, r.tryCreate(orders, "orders", 3, nil), syscall.ENOSPC)
		require.Zero(r, r.Meta.View().TopicCount())
		require.Empty(r, r.directories())

		r.Disk.SetInjector(nil)
		refused := errors.New("refused")
		config, _ := r.Catalog.Resolve("orders", nil)
		require.ErrorIs(r, r.Set.Create(orders, "orders", 0, 3, config, func() error { return refused }), refused)
		require.Empty(r, r.directories())
		require.ErrorIs(r, r.findError(0), backend.ErrUnknownTopicID)
	})
}

func TestADeletedTopicIsRemovedAfterTheDelayOrByTheNextStart(t *testing.T) {
	for _, crash := range []bool{false, true} {
		run(t, func(r rig) {
			r.create(1)
			require.NoError(r, r.produce(orders))
			r.Apply(meta.PutKv{Key: datadir.DeletingKey(orders), Value: []byte("orders")}, meta.DeleteTopic{ID: orders})
			require.ErrorIs(r, r.findError(0), backend.ErrUnknownTopicID)
			r.Pass(time.Second)
			require.Equal(r, []logdir.Role{logdir.Delete}, r.directories())
			if crash {
				r.Crash()
			}
			r.Pass(time.Minute)
			require.Empty(r, r.directories())
			_, remembered := r.Meta.View().Get(datadir.DeletingKey(orders))
			require.False(r, remembered)
		})
	}
}

func TestANewTopicDoesNotInheritTheOffsetsOfItsNamesake(t *testing.T) {
	run(t, func(r rig) {
		r.create(1)
		require.NoError(r, r.produce(orders))
		r.Pass(hosting.WatermarkInterval)
		watermarks, err := r.Data.Root.HighWatermarks().Load()
		require.NoError(r, err)
		require.Equal(r, map[logdir.Partition]int64{{Topic: "orders"}: 1}, watermarks)

		r.Apply(meta.DeleteTopic{ID: orders})
		require.NoError(r, r.tryCreate(other, "orders", 1, nil))
		r.Crash()
		_, watermark, _ := r.Data.Checkpointed("orders", 0)
		require.EqualValues(r, -1, watermark)
	})
}

func TestADamagedPartitionIsNamedAndKeepsItsCheckpoint(t *testing.T) {
	run(t, func(r rig) {
		r.create(2)
		require.NoError(r, r.produce(orders))
		r.Crash()
		r.Restart(func(files *memfs.FS) {
			require.NoError(r, vfs.WriteFileAtomic(files, "/data/orders-0/copy.log", []byte("records")))
			require.NoError(r, files.Remove("/data/.kafka_cleanshutdown"))
		}, nil)
		require.ErrorAs(r, r.findError(0), new(*hosting.DamagedError))
		require.NoError(r, r.findError(1))
		require.Equal(r, []string{"orders-0"}, r.Set.Failed())
		require.Contains(r, strings.Join(r.Set.Warnings(), "\n"), "orders-0; stop the server and run 'tidemark log repair'")

		r.Restart(nil, nil)
		require.False(r, r.Data.Clean, "a log that was never checked must not be trusted")
		_, watermark, _ := r.Data.Checkpointed("orders", 0)
		require.EqualValues(r, 1, watermark)
	})
}

func TestAPartitionThatLackedDescriptorsIsServedWithoutARestart(t *testing.T) {
	run(t, func(r rig) {
		r.create(1)
		r.Restart(nil, faultfs.FailMatching(faultfs.OpOpen, "/data/orders-0/*", syscall.EMFILE))
		r.Pass(5 * time.Second)
		require.EqualError(r, r.findError(0), "the server has no file descriptor left")
		r.Disk.SetInjector(nil)
		r.Pass(time.Second)
		require.NoError(r, r.produce(orders))
		require.Empty(r, r.Set.Failed())
	})
}

func TestTheReserveIsForInternalTopicsUntilThereIsSpaceToSpare(t *testing.T) {
	run(t, func(r rig) {
		r.create(1)
		require.NoError(r, r.tryCreate(other, "__consumer_offsets", 1, nil))
		for _, free := range []int64{hostingtest.Reserve - 1, hostingtest.Reserve + 1} {
			r.Free.Store(free)
			r.Pass(3 * time.Second)
			require.ErrorIs(r, r.produce(orders), partition.ErrLowDisk)
			require.NoError(r, r.produce(other))
			require.Len(r, r.Set.Warnings(), 1)
		}
		r.Free.Store(2 * hostingtest.Reserve)
		r.Pass(time.Second)
		require.NoError(r, r.produce(orders))
		require.Empty(r, r.Set.Warnings())
	})
}

func TestVisibleRecordsAreSyncedBeforeATopicStopsFollowingThePageCache(t *testing.T) {
	run(t, func(r rig) {
		require.NoError(r, r.tryCreate(orders, "orders", 1, map[string]string{"tidemark.flush": "os"}))
		require.NoError(r, r.produce(orders))
		topic, _ := r.Meta.View().TopicByID(orders)
		config, _ := r.Catalog.Resolve("orders", nil)
		syncs := r.Disk.Count(faultfs.OpSync)
		require.NoError(r, r.Set.Reconfigure(topic, config, func() error {
			require.Greater(r, r.Disk.Count(faultfs.OpSync), syncs)
			r.Do(meta.SetTopicConfigs{ID: orders, ExpectedVersion: topic.ConfigVersion})
			return nil
		}))
		require.Equal(r, config.Flush, r.log(orders, 0).Config().Flush)
	})
}

func TestClientsLearnNoPathOfTheServer(t *testing.T) {
	run(t, func(r rig) {
		err := r.Set.ClientError(&fs.PathError{Op: "open", Path: "/data/orders-0", Err: syscall.EIO})
		require.ErrorIs(r, err, partition.ErrStorage)
		require.NotContains(r, err.Error(), "/data")
		require.Equal(r, backend.ErrUnknownPartition, r.Set.ClientError(backend.ErrUnknownPartition))
	})
}

func TestAReplicaServesClientsOnlyWhileItLeads(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		require.ErrorIs(r, r.findError(0), backend.ErrNotLeader)
		r.Reassign(orders, func(a *meta.Assignment) { a.Leader = 1 })
		require.NoError(r, r.findError(0))
		r.Do(meta.PlacePartitions{ID: other, Name: "new", Assignments: []meta.Assignment{r.Assignment(orders)}})
		_, err := r.Set.Find(other, 0)
		require.ErrorIs(r, err, backend.ErrNotLeader, "a client must retry, not conclude that the topic is gone")
	}, 1, 2)
}

func TestAReplicaThatMovedIsDeletedUnlessTheMetadataRegressed(t *testing.T) {
	for regressed, want := range map[bool][]logdir.Role{false: nil, true: {logdir.Stray}} {
		run(t, func(r rig) {
			r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
			r.replicate(1)
			require.NoError(r, r.Data.StorePosition(datadir.Position{Regressed: regressed}))
			r.Reassign(orders, func(a *meta.Assignment) {
				*a = meta.Assignment{Version: a.Version, Verified: a.Verified, Leader: -1, Replicas: []int32{2}, InSync: []int32{2}, Wanted: 1}
			})
			require.Equal(r, []logdir.Role{logdir.Current}, r.directories(), "no other node leads yet")
			r.Reassign(orders, func(a *meta.Assignment) { a.Leader = 2 })
			r.Pass(2 * time.Minute)
			require.Equal(r, want, r.directories())
		}, 1, 2)
	}
}

func TestAReplicaThatLostRecordsLeavesTheInSyncSetBeforeItIsServed(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		r.replicate(1)
		r.Restart(nil, nil)
		require.Equal(r, []int32{2, 1}, r.Assignment(orders).InSync)
		require.Empty(r, r.Assignment(orders).Suspect)
		r.Restart(r.removeDirectory, nil)
		require.Equal(r, []int32{2}, r.Assignment(orders).InSync)
	}, 1, 2)
}

func TestAnUnsyncedReplicaIsSuspectAfterACrash(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, map[string]string{"tidemark.flush": "os"})
		r.replicate(1)
		r.Crash()
		require.Equal(r, []int32{1}, r.Assignment(orders).Suspect)
	}, 1, 2)
}

func TestTruncatedRecordsAreSetAsideIfTheyWereCommitted(t *testing.T) {
	for highWatermark, want := range [][]logdir.Role{{logdir.Current}, {logdir.Current, logdir.Stray}} {
		run(t, func(r rig) {
			r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
			at := r.replicate(int64(highWatermark))
			end, err := r.log(orders, 0).Replica().Truncate(at, 0, 0)
			require.NoError(r, err)
			require.Zero(r, end)
			r.Crash()
			require.ElementsMatch(r, want, r.directories())
		}, 1, 2)
	}
}
