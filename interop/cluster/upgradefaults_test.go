package cluster

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// faultyUpgrade is a cluster of 0.9.0 under load, in which one node gets that release's faults. The node leads the topics
// "plain" and "tiered", and a partition of the compacted topic "keyed".
type faultyUpgrade struct {
	*restarts
	faulty   *Node
	producer *kgo.Client
}

// A node of this release refuses to run beside those of 0.9.0, so the cluster is stopped as a whole.
func TestAnUpgradeMendsOrNamesTheFaultsOfRelease090(t *testing.T) {
	releases, err := server.Releases(install)
	require.NoError(t, err)
	old := releases[slices.IndexFunc(releases, func(r server.Release) bool { return r.Version == "0.9.0" })]
	require.NoError(t, old.Build(install))
	walStore := t.TempDir()
	w := startWorkloadWith(t, Options{Binary: old.Binary, Args: slices.Concat(quickTimeouts, []string{
		"--wal-store=file://" + walStore, "--store.shared=true", "--sql=false",
		"--log.cleaner.backoff.ms=300", "--remote.log.manager.task.interval.ms=300",
	})})
	require.NotEmpty(t, glob(t, walStore, "*"), "the WAL store is in use")
	u := &faultyUpgrade{
		restarts: &restarts{fixture: w.fixture, txns: w.txns}, faulty: w.Nodes[1],
		producer: w.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression())),
	}
	u.cli("", "topic", "create", "keyed", fmt.Sprint("--partitions=", restartPartitions),
		"--config", "cleanup.policy=compact", "--config", "segment.ms=300", "--config", "min.cleanable.dirty.ratio=0.01")
	u.create("plain", nil)
	u.create("tiered", map[string]string{"remote.storage.enable": "true", "local.retention.ms": "300"})
	u.write("plain", u.faulty)
	u.write("tiered", u.faulty)

	u.stopCompaction()
	lastPlain := u.writeTwiceInOneEpoch("plain")
	lastTiered := u.writeTwiceInOneEpoch("tiered")

	first := w.Nodes[0]
	u.must(first.Stop(u.ctx))
	first.UseBinary(program)
	require.Error(t, first.Start(u.ctx), "the other nodes still run 0.9.0")
	require.Contains(t, first.Output(), "upgrade every node to 0.11.0 first, or stop all nodes")

	u.must(u.faulty.Stop(u.ctx))
	u.must(w.Nodes[2].Kill())
	require.True(t, u.hasOutdatedValue(), "the fault has lasted until the upgrade")
	plainEpochs := u.delayEpochStart("plain", lastPlain)
	tieredEpochs := u.delayEpochStart("tiered", lastTiered)
	for _, n := range w.Nodes {
		n.UseBinary(program)
	}
	u.must(u.Start(u.ctx, w.Nodes...))
	w.recovered("start of all nodes")
	require.Equal(t, meta.NewestLevel, w.metadataLevel())

	u.requireEqualReplicas()
	require.Equal(t, plainEpochs, u.epochsUpTo("plain", lastPlain), "the local batches show where the epoch began")
	require.Regexp(t, `kept aside and rebuilt.*plain-0/leader-epoch-checkpoint`, u.faulty.Output())
	u.eventually("the node names the replica that it cannot mend", func() bool {
		return hasLine(u.faulty.Output(), "To repair the replica", "tiered-0")
	})
	require.EqualValues(t, lastTiered+1, strings.Count(u.cli("", "consume", "tiered", "--until-end"), "\n"))

	// The warning's remedy also works once the node has uploaded its wrong epochs in an object's index.
	u.write("tiered", u.faulty)
	u.must(u.faulty.Stop(u.ctx))
	u.write("tiered", w.Nodes[0])
	u.must(os.RemoveAll(u.dir(u.faulty, "tiered-0")))
	u.must(u.Start(u.ctx, u.faulty))
	w.recovered("start without the replica")
	require.Equal(t, tieredEpochs, u.epochsUpTo("tiered", lastTiered))
	w.verify()
}

func glob(t require.TestingT, dir, pattern string) []string {
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	return names
}

func (u *faultyUpgrade) dir(n *Node, partition string) string {
	return filepath.Join(n.DataDir(), partition)
}

// create makes a topic of one partition that prefers the faulty node as its leader.
func (u *faultyUpgrade) create(name string, config map[string]string) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{u.faulty.ID, 1, 3}}}
	for name, value := range config {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(u.ctx, u.producer)
	u.must(err)
	u.must(kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

// write appends a record, and returns its offset. In the tiered topic it waits until a node has only the object.
func (u *faultyUpgrade) write(topic string, n *Node) int64 {
	record := &kgo.Record{Topic: topic, Value: bytes.Repeat([]byte("v"), 40<<10)} // a smaller log may have no epoch file
	u.must(u.producer.ProduceSync(u.ctx, record).FirstErr())
	if topic == "tiered" {
		require.EventuallyWithT(u.t, func(c *assert.CollectT) {
			segments := glob(c, u.dir(n, "tiered-0"), "*.log")
			require.Len(c, segments, 1)
			require.Equal(c, fmt.Sprintf("%020d.log", record.Offset+1), filepath.Base(segments[0]))
		}, time.Minute, 100*time.Millisecond)
	}
	return record.Offset
}

// writeTwiceInOneEpoch returns the offset of the second record.
func (u *faultyUpgrade) writeTwiceInOneEpoch(topic string) int64 {
	for {
		epoch := u.partition(topic).LeaderEpoch
		u.write(topic, u.faulty)
		last := u.write(topic, u.faulty)
		if u.partition(topic).LeaderEpoch == epoch {
			return last
		}
	}
}

// stopCompaction makes the faulty node truncate a log, and waits until it has failed to compact. Other nodes may get the fault too.
func (u *faultyUpgrade) stopCompaction() {
	for !hasLine(u.faulty.Output(), "truncated records", "keyed-") {
		u.eventually("the faulty node leads a compacted partition", func() bool {
			metadata, _ := u.admin.Metadata(u.ctx, "keyed")
			for _, p := range metadata.Topics["keyed"].Partitions {
				if p.Leader == u.faulty.ID {
					return true
				}
			}
			return false
		})
		u.killAhead(u.faulty)
	}
	for _, value := range []string{"outdated", "current"} {
		for p := range int32(restartPartitions) {
			u.must(u.producer.ProduceSync(u.ctx, &kgo.Record{Topic: "keyed", Partition: p, Key: []byte("k"), Value: []byte(value)}).FirstErr())
		}
	}
	u.eventually("a pass fails", func() bool {
		u.tick(u.producer)
		return hasLine(u.faulty.Output(), "compaction failed", "the partition is closed")
	})
}

func (u *faultyUpgrade) hasOutdatedValue() bool {
	var stored []storedRecord
	for _, dir := range glob(u.t, u.faulty.DataDir(), "keyed-?") {
		stored = append(stored, readReplica(u.t, dir, math.MaxInt64)...)
	}
	return slices.ContainsFunc(stored, func(r storedRecord) bool { return r.value == "outdated" })
}

func (u *faultyUpgrade) epochFile(topic string) string {
	return filepath.Join(u.dir(u.faulty, topic+"-0"), "leader-epoch-checkpoint")
}

// epochsUpTo returns the entries of the faulty node's epoch file that begin at or before an offset.
func (u *faultyUpgrade) epochsUpTo(topic string, offset int64) []kafkalog.EpochEntry {
	entries, err := kafkalog.ReadEpochFile(vfs.OS(), u.epochFile(topic))
	u.must(err)
	return slices.DeleteFunc(entries, func(e kafkalog.EpochEntry) bool { return e.Start > offset })
}

// delayEpochStart makes the last record of the stopped node count as the first of its epoch, and returns the former entries.
// Release 0.9.0 does that when a node copies the record after it has led without writing, which takes a minute to arrange.
func (u *faultyUpgrade) delayEpochStart(topic string, last int64) []kafkalog.EpochEntry {
	right := u.epochsUpTo(topic, last)
	wrong := slices.Clone(right)
	require.Greater(u.t, len(wrong), 1)
	require.Less(u.t, wrong[len(wrong)-1].Start, last)
	wrong[len(wrong)-1].Start = last
	text := fmt.Appendf(nil, "0\n%d\n", len(wrong))
	for _, e := range wrong {
		text = fmt.Appendf(text, "%d %d\n", e.Epoch, e.Start)
	}
	u.must(os.WriteFile(u.epochFile(topic), text, 0o644))
	return right
}

func hasLine(output, message, detail string) bool {
	return slices.ContainsFunc(strings.Split(output, "\n"), func(line string) bool {
		return strings.Contains(line, message) && strings.Contains(line, detail)
	})
}
