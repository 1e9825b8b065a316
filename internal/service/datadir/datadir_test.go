package datadir

import (
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var (
	ordersID = meta.TopicID{1, 1}
	otherID  = meta.TopicID{2, 2}
	orders0  = logdir.Partition{Topic: "orders"}
	orders1  = logdir.Partition{Topic: "orders", Index: 1}
	orders   = meta.CreateTopic{ID: ordersID, Name: "orders", Partitions: 1}
)

func lock(t *testing.T, fsys vfs.FS, dir string) *Dir {
	d, err := Lock(Options{FS: fsys, Path: dir, NodeID: 1, Log: slog.New(slog.DiscardHandler), Now: time.Now})
	require.NoError(t, err)
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func empty(t *testing.T) *Dir { return lock(t, memfs.New(), "/data") }

// crashed returns what a start finds after a power cut.
func crashed(t *testing.T, d *Dir) *Dir {
	d = lock(t, d.FS.(*memfs.FS).CrashClean(), d.Path)
	require.NoError(t, d.Scan(t.Context(), 1))
	require.NoError(t, d.LoadCheckpoints())
	return d
}

func write(t *testing.T, d *Dir, name, content string) {
	require.NoError(t, vfs.WriteFileAtomic(d.FS, path.Join(d.Path, name), []byte(content)))
}

func makePartition(t *testing.T, d *Dir, p logdir.Partition, id meta.TopicID, records string) {
	_, err := d.MakePartition(p.Topic, p.Index, id)
	require.NoError(t, err)
	write(t, d, p.String()+"/"+firstSegment, records)
}

func state(t *testing.T, commands ...meta.Command) *meta.State {
	log, err := meta.Open(t.Context(), metatest.NewMemory("test").Join(), meta.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	for _, c := range commands {
		_, err := log.Do(t.Context(), c)
		require.NoError(t, err)
	}
	return log.View()
}

// roles returns the role of each partition directory, in the order of their names.
func roles(t *testing.T, d *Dir) (found []logdir.Role) {
	entries, err := d.Root.Scan()
	require.NoError(t, err)
	for _, e := range entries {
		if e.Kind == logdir.PartitionEntry {
			found = append(found, e.Dir.Role)
		}
	}
	return found
}

func TestOnlyEmptyOrDeletedPartitionsAreRemovedAtStart(t *testing.T) {
	for name, c := range map[string]struct {
		partition logdir.Partition
		records   string
		otherFile string
		metadata  []meta.Command
		want      logdir.Role
	}{
		"known":                     {records: "r", metadata: []meta.Command{orders}, want: logdir.Current},
		"unknown":                   {records: "r", want: logdir.Stray},
		"unknown and empty":         {otherFile: "leader-epoch-checkpoint", want: logdir.Delete},
		"unknown with another file": {otherFile: "notes.txt", want: logdir.Stray},
		"deleted":                   {records: "r", metadata: []meta.Command{meta.PutKv{Key: DeletingKey(ordersID), Value: []byte("x")}}, want: logdir.Delete},
		"beyond the last partition": {partition: orders1, records: "r", metadata: []meta.Command{orders}, want: logdir.Stray},
		"name of a newer topic":     {records: "r", metadata: []meta.Command{meta.CreateTopic{ID: otherID, Name: "orders", Partitions: 1}}, want: logdir.Stray},
		"renamed by hand":           {records: "r", metadata: []meta.Command{meta.CreateTopic{ID: ordersID, Name: "sales", Partitions: 1}}, want: logdir.Current},
	} {
		t.Run(name, func(t *testing.T) {
			d := empty(t)
			c.partition.Topic = "orders"
			makePartition(t, d, c.partition, ordersID, c.records)
			if c.otherFile != "" {
				write(t, d, "orders-0/"+c.otherFile, "x")
			}
			d = crashed(t, d)
			reported := false
			require.NoError(t, d.Settle(state(t, c.metadata...), func(string, string) { reported = true }))
			require.Equal(t, []logdir.Role{c.want}, roles(t, crashed(t, d)))
			require.Equal(t, c.want == logdir.Stray, reported)
		})
	}
}

func TestAStrayReturnsWithItsMetadata(t *testing.T) {
	d := empty(t)
	makePartition(t, d, orders0, ordersID, "records")
	d = crashed(t, d)
	require.NoError(t, d.Settle(state(t), func(string, string) {}))
	dir, found := d.JournaledDirs(state(t))(ordersID, 0)
	require.True(t, found, "the journal is replayed into strays too")
	require.True(t, strings.HasSuffix(dir, "-stray"), dir)

	d = crashed(t, d)
	require.NoError(t, d.Settle(state(t, orders), nil))
	require.True(t, d.Restored[orders0])
	records, err := vfs.ReadFile(crashed(t, d).FS, "/data/orders-0/"+firstSegment)
	require.NoError(t, err)
	require.Equal(t, "records", string(records))
}

func TestACorruptTopicIDIsRebuiltAndReported(t *testing.T) {
	d := empty(t)
	makePartition(t, d, orders0, ordersID, "records")
	write(t, d, "orders-0/"+logdir.MetadataFile, "garbage")
	d = crashed(t, d)
	require.NoError(t, d.Settle(state(t, orders), nil))
	missing, err := d.CheckPartition("orders", 0, ordersID)
	require.NoError(t, err)
	require.False(t, missing)
	require.Len(t, d.Warnings(), 1)
	require.Contains(t, d.Warnings()[0], "orders-0/partition.metadata")
}

func TestAnotherTopicsRecordsAreNeitherServedNorRemoved(t *testing.T) {
	d := empty(t)
	makePartition(t, d, orders0, otherID, "records")
	_, err := d.CheckPartition("orders", 0, ordersID)
	require.ErrorAs(t, err, new(*WrongDirectoryError))
	require.False(t, d.IsStillOf("/data/orders-0", ordersID))
	require.NoError(t, d.Unmake(orders0, ordersID))
	require.Equal(t, []logdir.Role{logdir.Current}, roles(t, d))

	makePartition(t, d, orders0, ordersID, "")
	require.ElementsMatch(t, []logdir.Role{logdir.Current, logdir.Stray}, roles(t, d))
	require.NoError(t, d.Unmake(orders0, ordersID))
	require.Equal(t, []logdir.Role{logdir.Stray}, roles(t, d))
}

func TestADirectoryBelongsToOneNodeOfOneCluster(t *testing.T) {
	d := empty(t)
	require.False(t, d.Used())
	require.NoError(t, d.SettleIdentity("blue"))
	id := d.Identity.DirectoryID

	d = crashed(t, d)
	require.ErrorContains(t, d.ReadIdentity("green", true), "the cluster id is blue, not green")
	require.ErrorContains(t, d.SettleIdentity("green"), "the cluster id is blue, not green")
	require.NoError(t, d.SettleIdentity("blue"))
	require.Equal(t, id, d.Identity.DirectoryID)
	require.True(t, d.Used())
	d.Node = 2
	require.ErrorContains(t, d.ReadIdentity("", true), "the node id is 1, not 2")
}

func TestACorruptIdentityIsRebuiltOnlyFromMetadataInTheSameDirectory(t *testing.T) {
	d := empty(t)
	write(t, d, "meta.properties", "version=1\nnode.id=one\ncluster.id=blue\n")
	require.ErrorAs(t, d.ReadIdentity("", false), new(*logdir.FormatError))
	require.NoError(t, d.ReadIdentity("", true))
	require.Len(t, d.Warnings(), 1)
}

func TestForgottenOffsetsStayForgotten(t *testing.T) {
	d := empty(t)
	for _, file := range []*logdir.Offsets{d.Root.RecoveryPoints(), d.Root.HighWatermarks(), d.Root.LogStarts(), d.Root.PageCached()} {
		require.NoError(t, file.Update(map[logdir.Partition]int64{orders0: 7, orders1: 7}))
	}
	require.NoError(t, d.ForgetFrom("orders", 1, 2))
	d = crashed(t, d)
	for index, want := range []int64{7, -1} {
		recovered, watermark, start := d.Checkpointed("orders", int32(index))
		require.Equal(t, []int64{want, want, want}, []int64{recovered, watermark, start})
		require.Equal(t, want >= 0, d.PageCached("orders", int32(index)))
	}
}

func TestNoWatermarkCountsAsSyncedOnceTheListOfUnsyncedOnesIsCorrupt(t *testing.T) {
	d := empty(t)
	require.NoError(t, d.Root.HighWatermarks().Update(map[logdir.Partition]int64{orders0: 7}))
	write(t, d, path.Base(d.Root.PageCached().File()), "garbage")
	d = crashed(t, d)
	require.True(t, d.PageCached("orders", 0))
	require.True(t, crashed(t, d).PageCached("orders", 0))
}

func TestThePositionSurvivesAPowerCutAndACorruptOneIsNone(t *testing.T) {
	d := empty(t)
	stored := Position{Count: 9, Regressed: true}
	require.NoError(t, d.StorePosition(stored))
	d = crashed(t, d)
	loaded, err := d.LoadPosition()
	require.NoError(t, err)
	require.Equal(t, stored, loaded)
	require.True(t, d.Regressed())

	write(t, d, positionFile, "{")
	loaded, err = d.LoadPosition()
	require.NoError(t, err)
	require.Zero(t, loaded)
	require.Len(t, d.Warnings(), 1)
}

func TestNothingIsWrittenToADirectoryThatReplacedTheOpenOne(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d := lock(t, vfs.OS(), dir)
	require.True(t, OnHost(d.FS, dir))
	require.NoError(t, d.StillThere())
	require.NoError(t, os.Rename(dir, dir+".old"))
	require.ErrorAs(t, d.StillThere(), new(*VanishedError))
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.ErrorAs(t, d.StorePosition(Position{Count: 1}), new(*VanishedError))
	require.NoFileExists(t, filepath.Join(dir, positionFile))
}
