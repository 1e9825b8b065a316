package command

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/vfs"
)

// onEachStorage runs a test with a target whose topics are on disk, and with one whose topics are on object storage.
func onEachStorage(t *testing.T, test func(t *testing.T, source, target mirrorSide)) {
	t.Parallel()
	for _, storage := range []string{"disk", "object"} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			machine := nodetest.New(t)
			machine.Config.TopicDefaults = map[string]string{"tidemark.storage": storage}
			test(t, newMirrorSource(t), newMirrorSide(t, machine))
		})
	}
}

// whileAway makes a change in the source while the target has no fetch under way.
func (s mirrorSide) whileAway(change func()) {
	s.Stop()
	change()
	s.Start()
}

func (s mirrorSide) awaitPause(reason string) {
	s.t.Helper()
	s.await(func(c *assert.CollectT, m mirrorapi.Mirror) {
		require.Equal(c, mirrorapi.Paused, m.Mirrored[0].Partitions[0].State)
		require.Contains(c, m.Mirrored[0].Partitions[0].Reason, reason)
	})
}

func TestAFirstCopyGoesOnAfterTheSourceHasDeletedWhatComesNext(t *testing.T) {
	onEachStorage(t, func(t *testing.T, source, target mirrorSide) {
		source.run("topic", "create", "orders")
		inTxn := source.client(kgo.TransactionalID("app"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		transact(t, inTxn, "orders", kgo.TryCommit, strings.Repeat("x", 10_000))
		write(t, source.client(), "orders", 0, "deleted", "a")
		target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders", "--rate", "10")
		require.Equal(t, 1, target.awaitEnd(mirrorapi.Mirroring, 1).OpenTransactions)
		var start kadm.Offsets
		start.AddOffset("orders", 0, 3, -1)
		_, err := source.admin().DeleteRecords(within(t), start)
		require.NoError(t, err)
		target.run("mirror", "resume", "m", "--rate", "0")
		target.awaitEnd(mirrorapi.Mirroring, 4)
		require.Equal(t, []string{"3=a"}, target.readUntil("orders", kgo.NewOffset().AtStart(), "a"))
		target.run("mirror", "promote", "m")
	})
}

func TestMirrorPausesOnlyIfItHasMissedATombstone(t *testing.T) {
	onEachStorage(t, func(t *testing.T, source, target mirrorSide) {
		source.Stop()
		source.Config.Cleaner.Backoff = 10 * time.Millisecond
		source.Start()
		source.run("topic", "create", "state", "--config", "cleanup.policy=compact", "--config", "segment.ms=1",
			"--config", "min.cleanable.dirty.ratio=0", "--config", "delete.retention.ms=0")
		producer, at := source.client(), time.Now().Add(-time.Hour)
		put := func(key string, value []byte) int64 {
			at = at.Add(time.Second) // a segment for each record
			r := &kgo.Record{Topic: "state", Key: []byte(key), Value: value, Timestamp: at}
			require.NoError(t, producer.ProduceSync(within(t), r).FirstErr())
			return r.Offset
		}
		compactUntil := func(want ...string) (end int64) {
			last := fmt.Sprint("end", at.Unix())
			put("end", []byte("replaced"))
			put("end", []byte("previous"))
			end = put("end", []byte(last)) + 1
			source.eventually(func(c *assert.CollectT) {
				read := source.readUntil("state", kgo.NewOffset().AtStart(), last)
				require.Equal(c, want, read[:len(read)-2])
			})
			return end
		}
		put("a", []byte("a"))
		put("b", []byte("b"))
		target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "state")
		target.awaitEnd(mirrorapi.Mirroring, 2)

		var end int64
		target.whileAway(func() {
			put("b", []byte("new"))
			end = compactUntil("0=a", "2=new")
		})
		target.awaitEnd(mirrorapi.Mirroring, end)
		target.run("mirror", "verify", "m")

		target.whileAway(func() {
			put("a", nil)
			compactUntil("2=new")
		})
		target.awaitPause("deleted the key of the record at offset 0")
		target.run("mirror", "resume", "m")
		target.awaitPause("deleted the key of the record at offset 0")
		target.fails("is paused", "mirror", "promote", "m")
	})
}

func TestMirrorCopiesNoOffsetOfALogThatHasBegunAgain(t *testing.T) {
	t.Parallel()
	for reason, change := range map[string]func(mirrorSide){
		"re-created in the source": func(source mirrorSide) {
			_, err := source.admin().DeleteTopic(within(source.t), "orders")
			require.NoError(source.t, err)
			source.run("topic", "create", "orders")
		},
		"other records at offset 2": func(source mirrorSide) {
			source.CutPower(nodetest.Cut{Seed: 1})
			source.Start()
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			source, target := newMirrorPair(t)
			source.run("topic", "create", "orders", "--config", "tidemark.flush=os")
			source.run("topic", "create", "other")
			write(t, source.client(), "orders", 0, "a", "b", "c")
			write(t, source.client(), "other", 0, "a")
			source.commit("g", "orders", 1)
			target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "o.*")
			target.awaitEnd(mirrorapi.Mirroring, 3)
			target.eventually(func(c *assert.CollectT) { require.EqualValues(c, 1, target.committed("g", "orders").At) })
			target.whileAway(func() {
				change(source)
				write(t, source.client(), "orders", 0, "x", "y", "z")
				source.commit("g", "orders", 3)
				source.commit("g", "other", 1)
			})
			target.awaitPause(reason)
			target.eventually(func(c *assert.CollectT) { require.EqualValues(c, 1, target.committed("g", "other").At) })
			require.EqualValues(t, 1, target.committed("g", "orders").At)
		})
	}
}

func TestAForcedPromotionWarnsOfDeletedKeysWhereAnEarlierReleaseHasCopied(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	put := func(topic string, index int32) {
		r := &kgo.Record{Topic: topic, Partition: index, Key: []byte("k"), Value: []byte("v")}
		require.NoError(t, source.client().ProduceSync(within(t), r).FirstErr())
	}
	awaitCopied := func(records int64) {
		target.await(func(c *assert.CollectT, m mirrorapi.Mirror) { require.Equal(c, records, m.Copied) })
	}
	for topic, policy := range map[string]string{"old": "compact", "grown": "compact", "plain": "delete"} {
		source.run("topic", "create", topic, "--partitions", "2", "--config", "cleanup.policy="+policy)
		put(topic, 0)
	}
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "old|grown|plain")
	awaitCopied(3)
	source.run("topic", "alter", "grown", "--partitions", "3")
	put("grown", 2)
	awaitCopied(4)
	target.run("mirror", "pause", "m")
	target.whileAway(func() {
		metadata := target.Meta.Join()
		defer metadata.Close()
		log, err := meta.Open(t.Context(), metadata, meta.Options{})
		require.NoError(t, err)
		defer log.Close()
		for _, name := range []string{"old", "plain"} {
			record, err := mirrorstate.GetTopic(log.View(), name)
			require.NoError(t, err)
			record.Tracked = nil // as release 0.10.0 stores it
			require.NoError(t, record.Save(t.Context(), log))
		}
	})
	warnings := target.run("mirror", "promote", "m", "--force").Err
	require.Contains(t, warnings, "old-0 may have keys that the source has deleted")
	require.Equal(t, 1, strings.Count(warnings, "may have keys"), warnings)
}

func TestMirrorCopiesAgainAPartitionWhoseDirectoryIsLost(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	target.awaitEnd(mirrorapi.Mirroring, 2)
	target.whileAway(func() {
		require.NoError(t, vfs.RemoveAll(target.FS, filepath.Join(nodetest.DataDir, "orders-0")))
		write(t, source.client(), "orders", 0, "c")
	})
	target.awaitEnd(mirrorapi.Mirroring, 3)
	require.Equal(t, []string{"0=a", "1=b", "2=c"}, target.readUntil("orders", kgo.NewOffset().AtStart(), "c"))
}

// takeJobs returns the next records of a share group that starts at the beginning, one in a line.
func (s mirrorSide) takeJobs(topic string, n int) string {
	s.run("group", "config", "workers", "--config", "share.auto.offset.reset=earliest")
	return s.run("consume", topic, "--group", "workers", "--group-protocol", "share", "--max", fmt.Sprint(n)).Out
}

func TestAForcedPromotionOfAWholeLogRepeatsNothingForAShareGroup(t *testing.T) {
	onEachStorage(t, func(t *testing.T, source, target mirrorSide) {
		source.run("topic", "create", "orders")
		write(t, source.client(), "orders", 0, "a")
		target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
		target.awaitEnd(mirrorapi.Mirroring, 1)
		require.Equal(t, "a\n", target.takeJobs("orders", 1))
		target.run("mirror", "promote", "m", "--force")
		for _, job := range []string{"x", "y"} {
			write(t, target.client(), "orders", 0, job)
			require.Equal(t, job+"\n", target.takeJobs("orders", 1))
		}
	})
}

func TestAForcedPromotionTakesGroupsBackToTheEndOfALogThatWasNotCopiedAgain(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b")
	source.commit("g", "orders", 2)
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	target.eventually(func(c *assert.CollectT) { require.EqualValues(c, 2, target.committed("g", "orders").At) })
	require.Equal(t, "a\nb\n", target.takeJobs("orders", 2))
	target.run("mirror", "pause", "m")
	target.whileAway(func() { require.NoError(t, vfs.RemoveAll(target.FS, filepath.Join(nodetest.DataDir, "orders-0"))) })
	target.run("mirror", "promote", "m", "--force")
	write(t, target.client(), "orders", 0, "x", "y", "z")
	require.Equal(t, "x\n", target.takeJobs("orders", 1))
	committed := target.committed("g", "orders")
	require.Equal(t, "orders", committed.Topic)
	require.Zero(t, committed.At)
}
