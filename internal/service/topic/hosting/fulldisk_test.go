package hosting_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting/hostingtest"
	"github.com/tidemark-io/tidemark/internal/testing/fulldisk"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

func (r rig) position() partition.Position {
	at, err := r.log(orders, 0).Replica().Position(r.Context())
	require.NoError(r, err)
	return at
}

func (r rig) freeTheDisk() {
	r.Disk.SetInjector(nil)
	r.Free.Store(1 << 30)
	r.Pass(3 * time.Second)
}

func TestAFollowerRecoversFromADiskThatFillsAtAnyStepOfACut(t *testing.T) {
	for name, c := range map[string]struct {
		cut func(*partition.Replica, partition.Position) error
		end int64
	}{
		"truncation": {end: 0, cut: func(replica *partition.Replica, at partition.Position) error {
			_, err := replica.Truncate(at, 0, 0)
			return err
		}},
		"reset": {end: 7, cut: func(replica *partition.Replica, at partition.Position) error { return replica.Reset(at, 7) }},
	} {
		t.Run(name, func(t *testing.T) {
			reopened := 0
			for step, isPastTheEnd := 0, false; !isPastTheEnd; step++ {
				run(t, func(r rig) {
					r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
					r.replicate(0)
					r.Restart(nil, nil) // which checkpoints the record
					failed := r.log(orders, 0)
					r.Disk.SetInjector(faultfs.When(fulldisk.NeedsSpace, faultfs.FailFrom(step, syscall.ENOSPC)))
					isPastTheEnd = c.cut(failed.Replica(), r.position()) == nil
					r.Reassign(orders, func(a *meta.Assignment) { a.InSync = []int32{2} })
					r.Pass(3 * time.Second) // the disk reports free space, so reopening fails too
					r.freeTheDisk()
					require.Empty(r, r.Set.Failed(), "step %d", step)
					if r.log(orders, 0) != failed {
						reopened++
					}
					written, err := logdir.ReadCheckpoints(r.Disk, hostingtest.DataDir)
					require.NoError(r, err)
					require.LessOrEqual(r, written.RecoveryPoints[logdir.Partition{Topic: "orders"}], r.position().LogEnd, "step %d", step)

					replica := r.log(orders, 0).Replica()
					require.NoError(r, c.cut(replica, r.position()))
					require.NoError(r, replica.Append(nil, r.position(), hostingtest.Batch(r.T, c.end), c.end+1, -1))
					require.Equal(r, c.end+1, r.position().LogEnd)
					r.Crash()
					require.Equal(r, c.end+1, r.position().LogEnd)
				}, 1, 2)
			}
			require.Positive(t, reopened)
		})
	}
}

func TestAFailedReplicaIsReopenedOnlyAfterItHasLeftTheInSyncSet(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		at := r.replicate(0)
		r.Disk.SetInjector(faultfs.FailMatching(faultfs.OpCreate, "*checkpoint*", syscall.ENOSPC))
		r.Pass(time.Millisecond)
		require.Error(r, r.log(orders, 0).Replica().Reset(at, 7))
		r.freeTheDisk()
		require.Equal(r, []string{"orders-0"}, r.Set.Failed())
		r.Reassign(orders, func(a *meta.Assignment) { a.InSync = []int32{2} })
		r.Pass(2 * time.Second)
		require.Empty(r, r.Set.Failed())
	}, 1, 2)
}

// failAnAppend ends the log with an append that can be neither written nor taken back, as on a file system that copies on write.
func (r rig) failAnAppend() {
	r.Disk.SetInjector(faultfs.First(
		faultfs.When(fulldisk.NeedsSpace, faultfs.Always(faultfs.Fault{Err: syscall.ENOSPC, Short: 10})),
		faultfs.FailMatching(faultfs.OpTruncate, "*.log", syscall.ENOSPC),
	))
	require.ErrorIs(r, r.produce(orders), partition.ErrStorage)
	r.Free.Store(0)
	r.Pass(time.Minute)
	require.Equal(r, []string{"orders-0"}, r.Set.Failed())
}

func TestALeaderThatFailedOnAFullDiskGoesOnInANewEpoch(t *testing.T) {
	for name, brokers := range map[string][]int32{"alone": nil, "in a cluster": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r rig) {
				if brokers == nil {
					r.create(1)
				} else {
					r.Place(orders, 1, []int32{1, 2}, []int32{1}, map[string]string{"min.insync.replicas": "1"})
				}
				require.NoError(r, r.produce(orders))
				before := r.log(orders, 0).Offsets()
				r.failAnAppend()
				require.Equal(r, before, r.log(orders, 0).Offsets(), "it is readable while the disk is full")
				r.freeTheDisk()
				require.NoError(r, r.produce(orders))
				require.Equal(r, before.LeaderEpoch+1, r.log(orders, 0).Offsets().LeaderEpoch)
				r.Crash()
				require.EqualValues(r, 2, r.log(orders, 0).Offsets().LogEnd)
			}, brokers...)
		})
	}
}

func TestALogWhoseSyncFailedOnAFullDiskWaitsForARestart(t *testing.T) {
	run(t, func(r rig) {
		r.create(1)
		r.Disk.SetInjector(faultfs.FailMatching(faultfs.OpSync, "*.log", syscall.ENOSPC))
		require.ErrorIs(r, r.produce(orders), partition.ErrStorage)
		r.freeTheDisk()
		require.Equal(r, []string{"orders-0"}, r.Set.Failed())
	})
}

func TestAFollowerWithoutSpaceFollowsItsLeadersDeletions(t *testing.T) {
	run(t, func(r rig) {
		r.Place(orders, 1, []int32{2, 1}, []int32{2, 1}, nil)
		at := r.replicate(1)
		r.Free.Store(0)
		r.Pass(3 * time.Second)
		require.ErrorIs(r, r.log(orders, 0).Replica().Append(nil, at, hostingtest.Batch(r.T, 1), 2, 1), partition.ErrLowDisk)
		require.EqualValues(r, 1, r.position().LogStart)
	}, 1, 2)
}
