package integration

import (
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

// loseRecords restarts the node with an empty partition 0, and without the checkpoint from which it would notice that.
func (r *ingestRig) loseRecords() {
	r.Stop()
	require.NoError(r.t, r.FS.Remove(path.Join(nodetest.DataDir, "replication-offset-checkpoint")))
	r.startWithEmptyPartition()
}

func (r *ingestRig) startWithEmptyPartition() {
	directory := path.Join(nodetest.DataDir, "t-0")
	files, err := r.FS.List(directory)
	require.NoError(r.t, err)
	for _, file := range files {
		if file.Name() != "partition.metadata" {
			require.NoError(r.t, r.FS.Remove(path.Join(directory, file.Name())))
		}
	}
	r.start()
}

// commit writes a transaction of one record to partition 0, so that the offset after it is a marker's.
func (r *ingestRig) commit(value string) {
	producer := r.begin(value)
	defer producer.Close()
	require.NoError(r.t, producer.EndTransaction(r.ctx, kgo.TryCommit))
}

func TestIngest_ALostPositionStaysLostUntilAPersonGivesAnother(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.loseRecords()
		r.await(func(i *protocol.Ingestion) bool {
			return i.State == protocol.IngestionFailing && i.Partitions[0].End < 0
		})

		// Once the new records have expired too, nothing in the topic shows that they were others.
		r.commit(`{"n":3}`)
		r.deleteRecords(2)
		r.commit(`{"n":4}`)
		r.Stop()
		r.start()
		r.resume(protocol.ResumeIngestion{})
		r.produce(1, `{"n":5}`)
		i := r.await(func(i *protocol.Ingestion) bool { return i.Partitions[1].Offset == 1 })
		require.Contains(t, i.Reason, "partition 0 ended at offset 0, but was read up to 2, so it has lost records")
		require.Equal(t, []string{`{"n":1}`, `{"n":2}`, `{"n":5}`}, r.read("rows"))
		require.Contains(t, caller{t: t, node: r.Node()}.expect(503, "POST /v0/events?name=t&wait=true", `{"n":6}`), "lost records")

		r.resume(protocol.ResumeIngestion{From: &protocol.Place{Offsets: &protocol.PartitionOffsets{0: 2}}})
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`, `{"n":2}`, `{"n":5}`, `{"n":4}`}, r.read("rows"))
	})
}

func TestIngest_ItGoesOnWithTheNewRecordsAfterARewind(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.produce(1, `{"n":3}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.Stop()
		r.Wrap = func(disk vfs.FS) vfs.FS { // so that the new definition stops its worker before the catalog has it
			return faultfs.New(disk, func(op faultfs.Op) (fault faultfs.Fault) {
				if faultfs.Writes(op) && strings.Contains(op.Name+op.NewName, storecatalog.Prefix) {
					fault.Hook = func() { <-time.After(20 * time.Millisecond) }
				}
				return fault
			})
		}
		r.startWithEmptyPartition()
		r.commit(`{"n":4}`)
		r.commit(`{"n":5}`)
		r.produce(1, `{"n":6}`)
		r.resume(protocol.ResumeIngestion{})
		r.caughtUp()
		all := []string{`{"n":1}`, `{"n":2}`, `{"n":3}`, `{"n":4}`, `{"n":5}`, `{"n":6}`}
		require.ElementsMatch(t, all, r.read("rows"))

		r.editMetadata(func(log *meta.Log) {
			require.Len(t, maps.Collect(log.View().List(tablecatalog.SourcePrefix)), 1, "the old source is removed")
		})
		r.caughtUp()
		require.ElementsMatch(t, all, r.read("rows"), "a rewind applies once")
		require.Contains(t, r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildStopped).Reason, "has lost records")
	})
}

// copyLogs returns a function that puts the files of some partitions back as they are now. Both restart the node.
func (r *ingestRig) copyLogs(prefixes ...string) (restore func()) {
	r.Stop()
	directories, err := r.FS.List(nodetest.DataDir)
	require.NoError(r.t, err)
	copies := map[string]map[string][]byte{}
	for _, entry := range directories {
		if !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(entry.Name(), prefix) }) {
			continue
		}
		directory := path.Join(nodetest.DataDir, entry.Name())
		files, err := r.FS.List(directory)
		require.NoError(r.t, err)
		copies[directory] = map[string][]byte{}
		for _, file := range files {
			copies[directory][file.Name()], err = vfs.ReadFile(r.FS, path.Join(directory, file.Name()))
			require.NoError(r.t, err)
		}
	}
	r.start()
	return func() {
		r.Stop()
		for directory, files := range copies {
			require.NoError(r.t, vfs.RemoveAll(r.FS, directory))
			require.NoError(r.t, vfs.EnsureDir(r.FS, directory))
			for name, content := range files {
				require.NoError(r.t, vfs.WriteFileAtomic(r.FS, path.Join(directory, name), content))
			}
		}
		require.NoError(r.t, r.FS.Remove(path.Join(nodetest.DataDir, ".kafka_cleanshutdown")))
		r.start()
	}
}

// begin leaves a transaction open with one record in partition 0. The next [ingestRig.commit] aborts it.
func (r *ingestRig) begin(value string) *kgo.Client {
	producer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID("till"),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.TransactionTimeout(15*time.Minute))
	require.NoError(r.t, err)
	r.t.Cleanup(producer.Close)
	require.NoError(r.t, producer.BeginTransaction())
	require.NoError(r.t, producer.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
	return producer
}

func TestIngest_ItGoesOnAfterARewindIntoATransaction(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		producer := r.begin(`{"n":1}`)
		r.produce(0, `{"n":2}`)
		restore := r.copyLogs("t-0", "__transaction_state-")
		require.NoError(t, producer.EndTransaction(r.ctx, kgo.TryCommit))
		r.produce(0, `{"n":3}`)
		r.caughtUp()

		restore()
		r.stopped(protocol.IngestionFailing, "an open transaction holds up partition 0 before offset 2")
		r.commit(`{"n":4}`)
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`, `{"n":2}`, `{"n":3}`, `{"n":4}`}, r.read("rows"))
	})
}

func TestIngest_AStartAtAGroupsOffsetWaitsForAnEarlierTransaction(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		producer := r.begin(`{"n":1}`)
		r.produce(0, `{"n":2}`, `{"n":3}`)
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, 2, -1)
		require.NoError(t, r.admin.CommitAllOffsets(r.ctx, "uncommitted", offsets))
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{Group: "uncommitted"}})
		r.stopped(protocol.IngestionFailing, "an open transaction holds up partition 0 before offset 2")
		require.NoError(t, producer.EndTransaction(r.ctx, kgo.TryCommit))
		r.caughtUp()
		require.Equal(t, []string{`{"n":3}`}, r.read("rows"))
	})
}

// editMetadata restarts the node, and changes its metadata meanwhile.
func (r *ingestRig) editMetadata(edit func(*meta.Log)) {
	r.Stop()
	backend, err := r.Meta.Open()
	require.NoError(r.t, err)
	log, err := meta.Open(r.ctx, backend, meta.Options{Node: 1})
	require.NoError(r.t, err)
	edit(log)
	require.NoError(r.t, log.Close())
	require.NoError(r.t, backend.Close())
	<-time.After(time.Second) // a rewind of the moment at which the ingestion began would not apply
	r.start()
}

// The saved progress of partition 0 is at the open transaction, and its bucket is further.
func TestIngest_ARewindOfAnotherPartitionStoresNoRecordBehindATransactionTwice(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(protocol.IngestionSpec{})
		r.produce(1, `{"n":1}`)
		r.caughtUp()
		producer := r.begin(`{"n":2}`)
		r.produce(0, `{"n":3}`)
		restore := r.copyLogs("t-", "__transaction_state-")
		r.produce(1, `{"n":4}`)
		r.await(func(i *protocol.Ingestion) bool { return i.Partitions[1].Offset == 2 })
		var older []meta.Command
		r.editMetadata(func(log *meta.Log) {
			for key, saved := range log.View().List(tablecatalog.SourcePrefix) {
				older = append(older, meta.PutKv{Key: key, Value: saved.Value})
			}
		})
		require.NoError(t, producer.EndTransaction(r.ctx, kgo.TryCommit))
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.editMetadata(func(log *meta.Log) { require.NoError(t, log.DoAll(r.ctx, older...)) })

		restore()
		r.resume(protocol.ResumeIngestion{})
		r.produce(1, `{"n":5}`)
		<-time.After(5 * time.Second) // in which it must not start again
		r.commit(`{"n":6}`)
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"n":1}`, `{"n":2}`, `{"n":3}`, `{"n":4}`, `{"n":5}`, `{"n":6}`}, r.read("rows"))
	})
}

func TestIngest_ALateMarkOfARewindStoresNoRecordTwice(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.CutPower(nodetest.Cut{Keep: 1}) // so that the records are in an epoch of their own
		r.start()
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.caughtUp()
		r.editMetadata(func(log *meta.Log) {
			topic, _ := log.View().Topic("t")
			require.Positive(t, topic.LeaderEpoch(0))
			require.NoError(t, log.DoAll(r.ctx, rewindstate.Mark{Topic: topic.ID, Epoch: topic.LeaderEpoch(0)}.Put()))
		})
		r.produce(0, `{"n":3}`)
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"n":1}`, `{"n":2}`, `{"n":3}`}, r.read("rows"))
	})
}

func TestIngest_ARewindThatLostNothingIsPassedWhilePartitionsAreMerged(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"n":1`)
		c.stored()
		tick()
		topics, err := r.admin.ListTopics(r.ctx, "t")
		require.NoError(t, err)
		mark := rewindstate.Mark{Topic: meta.TopicID(topics["t"].ID), Epoch: 1}
		r.appendMetadata(mark.Record(time.Now().UnixMilli(), 0, 1))
		c.event("c", `"id":2`, `"n":1`)
		c.stored()
		r.deleteRecords(2) // so that no record shows any more that the position is right

		r.Stop()
		r.start()
		c.event("c", `"id":3`, `"n":1`)
		require.Zero(t, c.stored().Missed)
		require.Len(t, r.read("rows"), 3)
	})
}

// appendMetadata does what another node would.
func (r *ingestRig) appendMetadata(commands []meta.Command) {
	entry, err := meta.Entry{Node: 2, NowMs: time.Now().UnixMilli(), Commands: commands}.Encode()
	require.NoError(r.t, err)
	backend := r.Meta.Join()
	require.Eventually(r.t, func() bool {
		head, err := backend.Head(r.ctx)
		return err == nil && backend.Append(r.ctx, head+1, entry) == nil
	}, patience, poll)
	require.NoError(r.t, backend.Close())
	tick()
}

// The request races with the worker's first look at the topic, and must fail in either order.
func TestIngest_AnEventAtTheOffsetOfALostRecordIsNotCalledStored(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.loseRecords()
		status, text := caller{t: t, node: r.Node()}.send("POST /v0/events?name=t&wait=true", `{"n":3}`)
		require.GreaterOrEqual(t, status, 500, text)
	})
}

func TestIngest_AMarkerInPlaceOfTheLastStoredRecordShowsALoss(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.loseRecords()
		r.commit(`{"n":3}`)
		r.commit(`{"n":4}`)
		r.resume(protocol.ResumeIngestion{})
		r.stopped(protocol.IngestionFailing, "no longer has the record at offset 1")
	})
}

// A recovery that found the rows without their definition would store the records once more.
func TestIngest_NoRowIsStoredBeforeTheStoreHasItsDefinition(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		var catalogFails atomic.Bool
		r.Stop()
		r.Wrap = func(disk vfs.FS) vfs.FS {
			return faultfs.New(disk, func(op faultfs.Op) (fault faultfs.Fault) {
				if catalogFails.Load() && faultfs.Writes(op) && strings.Contains(op.Name+op.NewName, storecatalog.Prefix) {
					fault.Err = syscall.EACCES
				}
				return fault
			})
		}
		r.start()
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "n int64").Schema, protocol.Options{}))
		r.produce(0, `{"n":1}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()

		catalogFails.Store(true)
		_, err := r.tables.ResumeIngestion(r.ctx, protocol.ResumeIngestion{Name: "i", From: &protocol.Place{}})
		require.Error(t, err)
		r.await(func(i *protocol.Ingestion) bool {
			return i.State == protocol.IngestionFailing || len(r.read("rows")) > 1
		})
		require.Len(t, r.read("rows"), 1)

		catalogFails.Store(false)
		r.caughtUp()
		require.Len(t, r.read("rows"), 2)
	})
}
