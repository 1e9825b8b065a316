package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/vfs"
)

func cleaningCluster(t *testing.T, size int) *testCluster {
	c := newCluster(t, size)
	for _, m := range c.machines {
		m.Config.Cleaner.Backoff, m.Config.Groups.OffsetsPartitions = 10*time.Millisecond, 1
		m.Config.TopicDefaults = map[string]string{"segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
	}
	return c
}

// awaitCleaned waits until no segment of a topic's first partition on the node holds the text.
func (c *testCluster) awaitCleaned(id int32, topic, text string) {
	require.Eventually(c, func() bool {
		dir := path.Dir(segment(topic))
		entries, err := c.node(id).FS.List(dir)
		return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			data, err := vfs.ReadFile(c.node(id).FS, path.Join(dir, e.Name()))
			return path.Ext(e.Name()) == ".log" && (err != nil || bytes.Contains(data, []byte(text)))
		})
	}, clusterTimeout, 10*time.Millisecond)
}

func TestCluster_CommittedOffsetsAreCompactedAndSurviveAPowerCut(t *testing.T) {
	c := cleaningCluster(t, 1).start(1)
	c.create("t", nil, []int32{1})
	admin := c.admin()
	for i, text := range []string{"stale", "stale", "kept", "of another group"} {
		offsets := kadm.Offsets{"t": {0: {Topic: "t", At: int64(i), LeaderEpoch: -1, Metadata: text}}}
		require.NoError(t, admin.CommitAllOffsets(c.ctx, fmt.Sprint("g", i/3), offsets))
		<-time.After(3 * time.Millisecond) // longer than segment.ms
	}
	c.awaitCleaned(1, "__consumer_offsets", "stale")
	c.kill(1)
	got, err := c.start(1).admin().FetchOffsets(c.ctx, "g0")
	require.NoError(t, err)
	require.Equal(t, "kept", got["t"][0].Metadata)
}

func TestCluster_ScheduledRecordsAreReplicatedBeforeTheyAreDue(t *testing.T) {
	c := newCluster(t, 2)
	var ahead atomic.Int64
	c.node(2).Config.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	c.start(1, 2).create("t", map[string]string{"delivery.mode": "scheduled"}, []int32{1, 2})
	r := &kgo.Record{Topic: "t", Value: []byte("later"), Timestamp: time.Now().Add(2 * time.Hour)}
	require.NoError(t, c.client().ProduceSync(c.ctx, r).FirstErr())
	c.kill(1)
	c.awaitPartition("t", 2, 2)
	ends, err := c.admin().ListEndOffsets(c.ctx, "t")
	require.NoError(t, errors.Join(err, ends.Error()))
	require.Zero(t, ends["t"][0].Offset)
	ahead.Store(int64(2 * time.Hour))
	c.expect("t", []string{"later"})
}
