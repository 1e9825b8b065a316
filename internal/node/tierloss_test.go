package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/vfs"
)

const tieredDir = nodetest.DataDir + "/t-0"

// withOneTieredReplica runs a test on a single node and on a cluster of one. Only the tier has the records a, b and c of the topic t.
func withOneTieredReplica(t *testing.T, test func(*testing.T, *nodetest.Machine, *topicUser)) {
	run := func(t *testing.T, m *nodetest.Machine) {
		u := newTopicUser(t, m.Addr())
		settings := map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new("1")}
		_, err := u.admin.CreateTopic(u.ctx, 1, 1, settings, "t")
		require.NoError(t, err)
		u.produce("t", 0, "a", "b", "c")
		u.await(u.admin.ListLocalLogStartOffsets, "t", 3)
		u.keepOnDisk(m)
		test(t, m, newTopicUser(t, m.Addr()))
	}
	t.Run("single node", func(t *testing.T) {
		m := nodetest.New(t)
		m.Config.TierInterval = 10 * time.Millisecond
		m.Start()
		run(t, m)
	})
	t.Run("cluster", func(t *testing.T) {
		machines, _ := startOnOneStore(t, 1)
		run(t, machines[0])
	})
}

// keepOnDisk makes later records stay in the active segment. The restart ends any round that has the earlier settings.
func (u *topicUser) keepOnDisk(m *nodetest.Machine) {
	require.NoError(u.t, u.alter("t", "local.retention.ms=-2"))
	m.Stop()
	m.Start()
}

// moveToTier waits until only the tier has the records of t, which must end at that offset.
func (u *topicUser) moveToTier(end int64) {
	u.t.Helper()
	require.NoError(u.t, u.alter("t", "local.retention.ms=1"))
	u.await(u.admin.ListLocalLogStartOffsets, "t", end)
}

func (u *topicUser) deleteBelow(offset int64) {
	deleted, err := u.admin.DeleteRecords(u.ctx, kadm.Offsets{"t": {0: {Topic: "t", At: offset}}})
	require.NoError(u.t, err)
	require.NoError(u.t, deleted.Error())
}

func TestALostDirectoryKeepsTheTieredRecordsAndReusesNoOffset(t *testing.T) {
	for name, c := range map[string]struct {
		onlyOnDisk  []string
		deleteBelow int64
		start       int64
		want        []string
	}{
		"all were copied":         {want: []string{"a", "b", "c", "new"}},
		"some were not copied":    {onlyOnDisk: []string{"d", "e"}, want: []string{"a", "b", "c", "new"}},
		"all copies were deleted": {onlyOnDisk: []string{"d", "e"}, deleteBelow: 4, start: 5, want: []string{"new"}},
	} {
		t.Run(name, func(t *testing.T) {
			withOneTieredReplica(t, func(t *testing.T, m *nodetest.Machine, u *topicUser) {
				u.produce("t", 0, c.onlyOnDisk...)
				if c.deleteBelow > 0 {
					u.deleteBelow(c.deleteBelow)
				}
				m.Stop()
				require.NoError(t, vfs.RemoveAll(m.FS, tieredDir))
				m.Start()
				m.CutPower(nodetest.Cut{})
				m.Start()

				u = newTopicUser(t, m.Addr())
				u.produce("t", 0, "new")
				u.await(u.admin.ListStartOffsets, "t", c.start)
				require.Equal(t, c.want, u.consumer("t").poll(len(c.want)))
				u.moveToTier(int64(4 + len(c.onlyOnDisk)))
				require.Equal(t, c.want, u.consumer("t").poll(len(c.want)))
			})
		})
	}
}

func TestALostDirectoryKeepsTheLogStartThatTheTierHasRecorded(t *testing.T) {
	withOneTieredReplica(t, func(t *testing.T, m *nodetest.Machine, u *topicUser) {
		u.deleteBelow(1)
		u.produce("t", 0, "d")
		u.moveToTier(4)
		m.Stop()
		require.NoError(t, vfs.RemoveAll(m.FS, tieredDir))
		m.Start()
		require.Equal(t, []string{"b", "c", "d"}, newTopicUser(t, m.Addr()).consumer("t").poll(3))
	})
}

func TestAConsumerThatHadReadTheRecordsOfALostDirectoryGoesOn(t *testing.T) {
	withOneTieredReplica(t, func(t *testing.T, m *nodetest.Machine, u *topicUser) {
		u.produce("t", 0, "d", "e")
		topics, err := u.admin.ListTopics(u.ctx, "t")
		require.NoError(t, err)
		position := kgo.NewOffset().At(4).WithEpoch(topics["t"].Partitions[0].LeaderEpoch)
		m.Stop()
		require.NoError(t, vfs.RemoveAll(m.FS, tieredDir))
		m.Start()

		u = newTopicUser(t, m.Addr(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: position}}))
		u.produce("t", 0, "new")
		require.Equal(t, []string{"new"}, u.poll(1))
	})
}

func TestARestoredDirectoryThatEndsBeforeTheTierIsSetAside(t *testing.T) {
	withOneTieredReplica(t, func(t *testing.T, m *nodetest.Machine, u *topicUser) {
		u.produce("t", 0, "d")
		m.Stop()
		copyDirectory(t, m.FS, tieredDir, "/copy")
		m.Start()
		u = newTopicUser(t, m.Addr())
		u.produce("t", 0, "e", "f")
		u.moveToTier(6)
		u.keepOnDisk(m)
		restoreDirectory(t, m, "/copy")
		m.Stop()
		m.Start()
		entries, err := m.FS.List(nodetest.DataDir)
		require.NoError(t, err)
		strays := 0
		for _, entry := range entries {
			if strings.HasSuffix(entry.Name(), "-stray") {
				strays++
			}
		}
		require.Equal(t, 1, strays)

		u = newTopicUser(t, m.Addr())
		u.produce("t", 0, "g")
		u.moveToTier(7)
		require.Equal(t, []string{"a", "b", "c", "d", "e", "f", "g"}, u.consumer("t").poll(7))
	})
}

func TestARestoredDirectoryWithoutRecordsReusesNoOffset(t *testing.T) {
	withOneTieredReplica(t, func(t *testing.T, m *nodetest.Machine, _ *topicUser) {
		m.Stop()
		copyDirectory(t, m.FS, tieredDir, "/copy")
		m.Start()
		u := newTopicUser(t, m.Addr())
		u.produce("t", 0, "d")
		u.moveToTier(4)
		u.keepOnDisk(m)
		newTopicUser(t, m.Addr()).produce("t", 0, "lost")
		restoreDirectory(t, m, "/copy")

		u = newTopicUser(t, m.Addr())
		record := &kgo.Record{Topic: "t", Value: []byte("new")}
		require.NoError(t, u.client.ProduceSync(u.ctx, record).FirstErr())
		require.EqualValues(t, 5, record.Offset)
		require.Equal(t, []string{"a", "b", "c", "d", "new"}, u.consumer("t").poll(5))
	})
}

// restoreDirectory restarts the node with a copy in place of the partition's directory.
func restoreDirectory(t *testing.T, m *nodetest.Machine, from string) {
	m.Stop()
	require.NoError(t, vfs.RemoveAll(m.FS, tieredDir))
	copyDirectory(t, m.FS, from, tieredDir)
	require.NoError(t, m.FS.Remove(nodetest.DataDir+"/.kafka_cleanshutdown"))
	m.Start()
}

func copyDirectory(t *testing.T, fsys vfs.FS, from, to string) {
	require.NoError(t, fsys.MkdirAll(to))
	entries, err := fsys.List(from)
	require.NoError(t, err)
	for _, entry := range entries {
		content, err := vfs.ReadFile(fsys, from+"/"+entry.Name())
		require.NoError(t, err)
		require.NoError(t, vfs.WriteFileAtomic(fsys, to+"/"+entry.Name(), content))
	}
}
