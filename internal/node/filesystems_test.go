package node_test

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// moveBehindLinks moves the partitions of a machine that is off to the directory "other", and leaves links.
func moveBehindLinks(t *testing.T, m *nodetest.Machine) {
	t.Helper()
	require.NoError(t, vfs.EnsureDir(m.FS, "other"))
	entries, err := m.FS.List(nodetest.DataDir)
	require.NoError(t, err)
	for _, e := range entries {
		if _, err := logdir.ParseDirName(e.Name()); err == nil && e.IsDir() {
			place := path.Join(nodetest.DataDir, e.Name())
			require.NoError(t, m.FS.Rename(place, "other/"+e.Name()))
			require.NoError(t, m.FS.Symlink("../other/"+e.Name(), place))
		}
	}
	require.NoError(t, m.FS.SyncDir(nodetest.DataDir))
}

func TestNothingAcknowledgedIsLostInKillsAndPowerCutsOnOtherFileSystems(t *testing.T) {
	for _, kind := range []string{"ignoring case", "with links"} {
		t.Run(kind, func(t *testing.T) {
			m, seed := machine(t), sweep.Seed(t)
			if kind == "ignoring case" {
				m.FS = memfs.New(memfs.IgnoreCase())
			}
			g := newGuillotine(m)
			l := beginWith(t, m, seed, "group", 12) // enough for the journal
			l.works(50)
			m.CutPower(nodetest.Cut{Keep: 1})
			if kind == "with links" {
				moveBehindLinks(t, m)
			}
			m.Start()
			for i := range min(fromEnv(t, "NODE_POWER_CUTS", 2), cutsOfALife) {
				l.cutSomewhere(g, seed+uint64(i))
				l.verify(fmt.Sprint("after cut ", i))
			}
			l.end()
		})
	}
}

func TestASecondSpellingOfATopicIsRefusedWhereNamesIgnoreCase(t *testing.T) {
	m := machine(t)
	m.FS = memfs.New(memfs.IgnoreCase())
	m.Start()
	c := client(t, m)
	admin := kadm.NewClient(c)
	created, err := admin.CreateTopics(within(t), 2, 1, nil, "orders", "Orders")
	require.NoError(t, err)
	first, second := "orders", "Orders"
	if created[first].Err != nil {
		first, second = second, first
	}
	require.NoError(t, created[first].Err)
	require.ErrorIs(t, created[second].Err, kerr.InvalidTopicException)
	require.Contains(t, created[second].ErrMessage, "only in case")
	produce(t, c, first, 0, "kept")
	m.CutPower(nodetest.Cut{})
	m.Start()
	require.Len(t, consume(t, m, first), 1)

	_, err = admin.DeleteTopic(within(t), first)
	require.NoError(t, err)
	createTopic(t, c, 2, nil, second)
	require.Empty(t, consume(t, m, second))
}

func TestPartitionsBehindLinksAreRecoveredAlsoAfterAStartWithoutTheirDisk(t *testing.T) {
	const partitions, rounds = 8, 5
	m := machine(t)
	m.Start()
	c := client(t, m)
	createTopic(t, c, partitions, map[string]string{"file.delete.delay.ms": "0"}, "orders")
	produceEverywhere(t, c, "orders", partitions)
	m.Stop()
	moveBehindLinks(t, m)
	m.Start()
	for range rounds {
		produceEverywhere(t, c, "orders", partitions)
	}
	m.CutPower(nodetest.Cut{})

	require.NoError(t, m.FS.Rename("other", "unmounted"))
	m.Start()
	m.Stop()
	require.NoError(t, m.FS.Rename("unmounted", "other"))
	m.Start()
	require.Len(t, consume(t, m, "orders"), partitions*(rounds+1))

	_, err := kadm.NewClient(c).DeleteTopic(within(t), "orders")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		return !strings.Contains(fmt.Sprint(tree(t, m.FS, "other"), tree(t, m.FS, nodetest.DataDir)), "orders")
	}, patience, time.Millisecond, "a deletion removes the records behind the links")
}

// produceEverywhere writes a record to each partition in one request, which the journal then syncs.
func produceEverywhere(t *testing.T, c *kgo.Client, topic string, partitions int32) {
	t.Helper()
	var records []*kgo.Record
	for p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("value")})
	}
	require.NoError(t, c.ProduceSync(within(t), records...).FirstErr())
}
