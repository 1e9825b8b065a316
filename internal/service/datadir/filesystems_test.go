package datadir

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func scanned(t *testing.T, fsys vfs.FS) *Dir {
	d := lock(t, fsys, "/data")
	require.NoError(t, d.Scan(t.Context(), 1))
	return d
}

func TestNoPathLeadsToTheRemovalOfAnotherTopicsDirectory(t *testing.T) {
	for _, ignoresCase := range []bool{true, false} {
		for _, records := range []string{"", "r"} {
			d, other := empty(t), orders0
			if ignoresCase {
				d, other = lock(t, memfs.New(memfs.IgnoreCase()), "/data"), logdir.Partition{Topic: "Orders"}
			}
			makePartition(t, d, orders0, ordersID, records)
			for _, role := range []logdir.Role{logdir.Delete, logdir.Stray} {
				_, err := d.Retire(other, otherID, role)
				require.True(t, IsForeign(err), "%v", err)
			}
			if ignoresCase {
				_, err := d.MakePartition(other.Topic, 0, otherID)
				require.ErrorContains(t, err, "Orders-0 differs from orders-0 only in case")
				_, err = d.SetOccupantAside(other)
				require.True(t, IsForeign(err))
				require.NoError(t, d.Unmake(other, otherID))
			}
			missing, err := d.CheckPartition("orders", 0, ordersID)
			require.NoError(t, err)
			require.False(t, missing)
		}
	}
}

func TestADirectoryWithoutAnIDIsRemovedOnlyUnderItsExactName(t *testing.T) {
	d := lock(t, memfs.New(memfs.IgnoreCase()), "/data")
	makePartition(t, d, orders0, ordersID, "r")
	write(t, d, "orders-0/"+logdir.MetadataFile, "damaged")
	_, err := d.Retire(logdir.Partition{Topic: "Orders"}, otherID, logdir.Delete)
	require.True(t, IsForeign(err))
	_, err = d.Retire(orders0, ordersID, logdir.Delete)
	require.NoError(t, err)
}

// linked returns a data directory whose orders-0 is a link to /other/orders-0.
func linked(t *testing.T) *memfs.FS {
	d := empty(t)
	makePartition(t, d, orders0, ordersID, "r")
	files := d.FS.(*memfs.FS)
	require.NoError(t, files.MkdirAll("/other"))
	require.NoError(t, files.Rename("/data/orders-0", "/other/orders-0"))
	require.NoError(t, files.Symlink("../other/orders-0", "/data/orders-0"))
	return files.Crash(memfs.CrashOptions{KeepUnsynced: 1})
}

// unmovable makes orders-0 a directory of an image's layer.
func unmovable(op faultfs.Op) faultfs.Fault {
	if op.Kind == faultfs.OpRename && op.Name == "/data/orders-0" {
		return faultfs.Fault{Err: syscall.EXDEV}
	}
	return faultfs.Fault{}
}

func TestADeletionEndsAfterAPowerCutAtAnyStepBehindALinkAndInALayer(t *testing.T) {
	deleting := state(t, meta.PutKv{Key: DeletingKey(ordersID), Value: []byte("orders")})
	finish := func(d *Dir) {
		_ = d.Settle(deleting, func(string, string) { t.Error("nothing is set aside") })
		for _, name := range d.Found.Deleted {
			_ = d.Root.RemoveRetired(name)
		}
	}
	for _, target := range []string{"/other/orders-0", "/data/orders-0"} {
		for step, isCut := 0, true; isCut; step++ {
			files, faults := linked(t), faultfs.Injector(nil)
			if target == "/data/orders-0" {
				d := empty(t)
				makePartition(t, d, orders0, ordersID, "r")
				files, faults = d.FS.(*memfs.FS).CrashClean(), unmovable
			}
			disk := faultfs.New(files, nil)
			d := scanned(t, disk)
			last := disk.Calls() + step
			disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
				if op.Index == last {
					files.Kill()
				}
				if faults == nil {
					return faultfs.Fault{}
				}
				return faults(op)
			})
			finish(d)
			isCut = disk.Calls() > last

			after := files.Crash(memfs.CrashOptions{Seed: uint64(step), KeepUnsynced: 0.5})
			d = lock(t, faultfs.New(after, faults), "/data")
			require.NoError(t, d.Scan(t.Context(), 1))
			finish(d)
			require.Empty(t, roles(t, d), "%s, step %d", target, step)
			_, err := after.Stat(target + "/" + firstSegment)
			require.ErrorIs(t, err, fs.ErrNotExist, "%s, step %d", target, step)
		}
	}
}

func TestADeletionBehindALinkLeavesOtherFilesAndALaterPartition(t *testing.T) {
	for _, isReused := range []bool{false, true} {
		files := linked(t)
		d := scanned(t, files)
		write(t, d, "orders-0/backup.tar", "not ours")
		retired, err := d.Retire(orders0, ordersID, logdir.Delete)
		require.NoError(t, err)
		if isReused {
			require.NoError(t, files.Symlink("/other/orders-0", "/data/orders-0"))
		}
		require.NoError(t, d.Root.RemoveRetired(retired))

		_, err = files.Stat("/other/orders-0/backup.tar")
		require.NoError(t, err)
		_, err = files.Stat("/other/orders-0/" + firstSegment)
		require.Equal(t, isReused, err == nil)
		_, err = files.Stat("/data/" + retired.String())
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
}

func TestABrokenLinkIsNeitherReplacedNorRemoved(t *testing.T) {
	files := linked(t)
	require.NoError(t, files.Rename("/other", "/unmounted"))
	d := scanned(t, files)
	for _, view := range []*meta.State{state(t), state(t, orders)} {
		require.NoError(t, d.Settle(view, nil))
		require.Equal(t, []logdir.Role{logdir.Current}, roles(t, d))
	}
	_, isJournaled := d.JournaledDirs(state(t, orders))(ordersID, 0)
	require.True(t, isJournaled)
	_, err := d.CheckPartition("orders", 0, ordersID)
	require.ErrorIs(t, err, vfs.ErrBrokenLink)
	to, err := d.Retire(orders0, ordersID, logdir.Delete)
	require.NoError(t, err)
	require.Equal(t, logdir.Stray, to.Role)
}

func TestADirectoryThatCannotBeMovedAffectsOnlyItself(t *testing.T) {
	d := empty(t)
	makePartition(t, d, orders0, otherID, "r")
	makePartition(t, d, orders1, otherID, "r")
	d = scanned(t, faultfs.New(d.FS.(*memfs.FS).CrashClean(), unmovable))
	require.NoError(t, d.Settle(state(t), func(string, string) {}))
	require.Equal(t, []logdir.Role{logdir.Current, logdir.Stray}, roles(t, d))
}

func TestAStrayThatCannotComeBackGetsNoNewLogInItsPlace(t *testing.T) {
	d := empty(t)
	makePartition(t, d, orders0, ordersID, "r")
	_, err := d.Retire(orders0, ordersID, logdir.Stray)
	require.NoError(t, err)
	d = scanned(t, faultfs.New(d.FS.(*memfs.FS).CrashClean(), func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpRename && strings.HasSuffix(op.Name, "-stray") {
			return faultfs.Fault{Err: syscall.EXDEV}
		}
		return faultfs.Fault{}
	}))
	require.NoError(t, d.Settle(state(t, orders), nil))
	_, err = d.MakePartition("orders", 0, ordersID)
	require.ErrorIs(t, err, syscall.EXDEV)
}

func TestWhatADesktopLeavesIsNoPartition(t *testing.T) {
	files := memfs.New()
	for _, dir := range []string{".Trash-1000/files", ".Trash-0", "backup-2026/photos", "lost+found"} {
		require.NoError(t, files.MkdirAll(fmt.Sprint("/data/", dir)))
	}
	d := scanned(t, files)
	require.False(t, d.Used())

	require.NoError(t, files.MkdirAll("/data/orders-0"))
	write(t, d, "orders-0/.DS_Store", "x")
	missing, err := d.CheckPartition("orders", 0, ordersID)
	require.NoError(t, err)
	require.True(t, missing)
}
