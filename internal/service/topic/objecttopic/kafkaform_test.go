package objecttopic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
)

// fetch returns the batches of one read, and the aborted transactions among them.
func (f *fixture) fetch(from int64, iso partition.Isolation, maxBytes int) (batches []batch.Batch, _ []partition.AbortedTxn) {
	read, err := f.log.Read(context.Background(), from, iso, maxBytes, true)
	require.NoError(f.t, err)
	data, err := read.Records.AppendTo(nil)
	require.NoError(f.t, err)
	for len(data) > 0 {
		var b batch.Batch
		b, data, err = batch.Next(data)
		require.NoError(f.t, err)
		require.NoError(f.t, b.VerifyCRC())
		batches = append(batches, b)
	}
	return batches, read.Aborted
}

// committed returns the offsets of the batches that a read_committed consumer takes from an offset on.
func (f *fixture) committed(from int64, maxBytes int) []int64 {
	taken := []int64{}
	for from < f.log.Offsets().LastStable {
		batches, aborted := f.fetch(from, partition.ReadCommitted, maxBytes)
		require.NotEmpty(f.t, batches)
		skipped := map[int64]bool{}
		for _, b := range batches {
			aborted = slices.DeleteFunc(aborted, func(txn partition.AbortedTxn) bool {
				begun := txn.FirstOffset <= b.LastOffset()
				skipped[txn.ProducerID] = skipped[txn.ProducerID] || begun
				return begun
			})
			switch {
			case b.Attributes().Control():
				delete(skipped, b.ProducerID())
			case b.Count() > 0 && !skipped[b.ProducerID()]:
				taken = append(taken, b.BaseOffset())
			}
			from = b.NextOffset()
		}
	}
	return taken
}

func (f *fixture) endTransaction(id int64, commit bool) {
	a, err := f.log.AppendMarker(f.t.Context(), partition.Marker{ProducerID: id, Commit: commit}, f.tablet.LeaderEpoch())
	require.NoError(f.t, err)
	require.NoError(f.t, a.Wait(f.t.Context()))
}

func transactional(id int64, sequence int32) batch.BuilderOptions {
	return batch.BuilderOptions{HasProducer: true, ProducerID: id, BaseSequence: sequence, Transactional: true}
}

func TestBatchesComeBackAsTheyCameAfterArrowOnesFromEveryOffset(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.writesArrow = true
	options := func(i int) batch.BuilderOptions {
		return batch.BuilderOptions{HasProducer: true, ProducerID: 7, ProducerEpoch: 2, BaseSequence: int32(2 * i), Codec: batch.Codec(i % 5)}
	}
	two := []batch.Record{{Timestamp: 5, Value: []byte("a")}, {Timestamp: 6, Value: []byte("b")}}
	for i := range 8 {
		if i == 5 {
			require.NoError(t, f.tablet.Snapshot(t.Context()))
			f.writesArrow = false
		}
		_, err := f.append(options(i), two...)
		require.NoError(t, err)
	}
	for range 2 { // from the replay, then from the snapshot
		f.crash()
		for i := 3; i < 8; i++ {
			a, err := f.append(options(i), two...)
			require.NoError(t, err)
			require.True(t, a.Duplicate)
			require.EqualValues(t, 2*i, a.BaseOffset)
		}
		require.NoError(t, f.tablet.Snapshot(t.Context()))
	}
	for offset := range int64(16) {
		f.crash()
		batches, _ := f.fetch(offset, partition.ReadCommitted, 1<<20)
		require.Len(t, batches, 8-int(offset/2))
		for _, b := range batches {
			if sent := buildBatch(t, options(int(b.BaseOffset()/2)), two...); b.BaseOffset() >= 10 {
				require.Equal(t, sent[16:], b[16:])
			}
		}
	}
	require.True(t, f.log.Dense(0))
}

func TestTransactionsMatchAModelThroughCrashesSnapshotsAndTrims(t *testing.T) {
	t.Parallel()
	for seed := range sweep.Seeds(t, 3) {
		f, random := newFixture(t), rand.New(rand.NewPCG(seed, 1))
		open, sequences, visible := map[int64][]int64{}, map[int64]int32{}, []int64{}
		for range 150 {
			id := random.Int64N(3)
			switch n := random.IntN(20); {
			case n < 10:
				a, err := f.append(transactional(id, sequences[id]), batch.Record{})
				require.NoError(t, err)
				require.False(t, a.Duplicate)
				sequences[id]++
				open[id] = append(open[id], a.BaseOffset)
			case n < 16:
				f.endTransaction(id, n < 13)
				if n < 13 {
					visible = append(visible, open[id]...)
				}
				delete(open, id)
			case n == 16:
				require.NoError(t, f.tablet.Snapshot(t.Context()))
			case n == 17:
				at := f.log.Offsets()
				_, err := f.log.DeleteRecords(at.LogStart + random.Int64N(at.HighWatermark-at.LogStart+1)/2)
				require.NoError(t, err)
			default:
				f.crash()
			}
			at := f.log.Offsets()
			stable := at.HighWatermark
			for _, offsets := range open {
				stable = min(stable, max(offsets[0], at.LogStart))
			}
			require.Equal(t, stable, at.LastStable, "seed %d", seed)
			from := at.LogStart + random.Int64N(stable-at.LogStart+1)
			want := slices.DeleteFunc(slices.Clone(visible), func(offset int64) bool { return offset < from || offset >= stable })
			slices.Sort(want)
			require.Equal(t, want, f.committed(from, random.IntN(1000)), "seed %d", seed)
		}
	}
}

func TestATransactionBeginsOnlyWithAValidGuardAndEndsOnlyByItsCoordinator(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first := func(guard partition.Guard) error {
		o := partition.AppendOptions{ProduceVersion: -1, Verify: true, Guard: guard}
		_, err := f.log.Append(t.Context(), buildBatch(t, transactional(1, 0), batch.Record{}), o)
		return err
	}
	require.ErrorIs(t, first(0), partition.ErrInvalidTxnState)
	guard, err := f.log.StartVerification(batch.Header{ProducerID: 1}, false)
	require.NoError(t, err)
	_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1, CoordinatorEpoch: 5}, f.tablet.LeaderEpoch())
	require.NoError(t, err)
	require.ErrorIs(t, first(guard), partition.ErrInvalidTxnState, "the marker came between the check and the batch")
	guard, err = f.log.StartVerification(batch.Header{ProducerID: 1}, false)
	require.NoError(t, err)
	require.NoError(t, first(guard))

	require.NoError(t, f.tablet.Snapshot(t.Context()))
	f.crash()
	_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1, CoordinatorEpoch: 4}, f.tablet.LeaderEpoch())
	require.ErrorIs(t, err, partition.ErrCoordinatorFenced)
	_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1, CoordinatorEpoch: 5}, f.tablet.LeaderEpoch()-1)
	require.ErrorIs(t, err, partition.ErrNotLeader)
	_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1, CoordinatorEpoch: 5, OpenedBelow: 1}, f.tablet.LeaderEpoch())
	require.ErrorIs(t, err, partition.ErrInvalidTxnState, "the transaction began at offset 1")
	require.EqualValues(t, 1, f.log.Offsets().LastStable)
	require.False(t, f.log.Dense(0))
}

func TestLongListsOfAbortsStayOutOfTheMetadata(t *testing.T) {
	t.Parallel()
	f, sequence := newFixture(t), int32(0)
	abort := func(count int) {
		for range count {
			_, err := f.log.Append(t.Context(), buildBatch(t, transactional(1, sequence), batch.Record{}), partition.AppendOptions{ProduceVersion: -1})
			require.NoError(t, err)
			_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1}, f.tablet.LeaderEpoch())
			require.NoError(t, err)
			sequence++
		}
		require.NoError(t, f.tablet.Snapshot(t.Context()))
	}
	spills := func() []objstore.Info {
		listed, err := objstore.ListAll(t.Context(), f.storage.Objects.List, f.storage.Options.ObjectPrefix)
		require.NoError(t, err)
		return listed
	}
	for _, count := range []int{1000, 10, 1000} {
		abort(count)
		abort(3)
		saved, _ := f.storage.Options.Store.Get(f.storage.Options.SnapshotKey)
		require.Less(t, len(saved), 1500)
		require.Len(t, spills(), 1)
		f.crash()
		require.Len(t, f.tablet.Aborted(), int(sequence))
	}
	require.Empty(t, f.committed(0, 10_000))

	abort(1)
	require.NoError(t, f.tablet.FinishCompaction(t.Context(), logtablet.Compaction{CleanBelow: 1000}))
	f.crash()
	require.Len(t, f.tablet.Aborted(), int(sequence)-500)

	key := spills()[0].Key
	data, err := f.storage.Objects.Get(t.Context(), key)
	require.NoError(t, err)
	require.NoError(t, f.storage.Objects.Put(t.Context(), key, data[34:]))
	f.storage.Start(1)
	f.storage.Options.LeaderEpoch++
	_, err = logtablet.Open(t.Context(), f.storage.Options)
	require.ErrorIs(t, err, logtablet.ErrDataLoss)
	require.NoError(t, f.storage.Objects.Put(t.Context(), key, data))

	f.crash()
	require.NoError(t, f.tablet.FinishCompaction(t.Context(), logtablet.Compaction{CleanBelow: f.tablet.LogEnd() - 2}))
	require.Empty(t, spills())
}

func TestASnapshotRarelyWritesOldAbortedTransactionsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps, abortsOfStep, entryBytes = 54, 70, 34
		f, sequence := newFixture(t), int32(0)
		stored := func() []objstore.Info {
			listed, err := objstore.ListAll(t.Context(), f.storage.Objects.List, f.storage.Options.ObjectPrefix)
			require.NoError(t, err)
			return listed
		}
		var written int64
		for range steps {
			for range abortsOfStep {
				_, err := f.log.Append(t.Context(), buildBatch(t, transactional(1, sequence), batch.Record{}), partition.AppendOptions{ProduceVersion: -1})
				require.NoError(t, err)
				_, err = f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 1}, f.tablet.LeaderEpoch())
				require.NoError(t, err)
				sequence++
			}
			require.NoError(t, f.tablet.Snapshot(t.Context()))
			objects := stored()
			require.LessOrEqual(t, len(objects), 5)
			written += objects[len(objects)-1].Size
		}
		require.Less(t, written, int64(6*steps*abortsOfStep*entryBytes))

		before := stored()
		require.Greater(t, len(before), 2)
		forgotten := before[0].Size/entryBytes + 3
		want := f.tablet.Aborted()[forgotten:]
		require.NoError(t, f.tablet.FinishCompaction(t.Context(), logtablet.Compaction{CleanBelow: want[0].FirstOffset}))
		require.Equal(t, before[1:], stored())
		f.crash()
		require.Equal(t, want, f.tablet.Aborted())
	})
}

func TestCopiedBatchesKeepOffsetsGapsAndTransactions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const start, far = 1 << 33, 1 << 35
	at := func(offset int64, o batch.BuilderOptions) batch.Batch {
		o.BaseOffset, o.LeaderEpoch = offset, 9
		return buildBatch(t, o, batch.Record{Timestamp: offset, Value: fmt.Append(nil, offset)})
	}
	skipped, err := f.tablet.SkipTo(t.Context(), start)
	require.NoError(t, err)
	require.NoError(t, skipped.Wait(t.Context()))
	require.NoError(t, f.tablet.Trim(t.Context(), start))
	source := []batch.Batch{
		at(start+5, transactional(1, 40)), batch.EndMarker(batch.EndMarkerOptions{BaseOffset: start + 9, ProducerID: 1}),
		at(far, batch.BuilderOptions{}), at(far+10, transactional(1, 77)),
	}
	copied, err := f.tablet.CopyKafka(t.Context(), f.storage.Clock.Load(), source...)
	require.NoError(t, err)
	require.NoError(t, copied.Wait(t.Context()))
	_, err = f.tablet.CopyKafka(t.Context(), f.storage.Clock.Load(), source[3])
	require.ErrorIs(t, err, logtablet.ErrInvalid)

	f.crash()
	batches, _ := f.fetch(start, partition.ReadUncommitted, 1<<20)
	require.Equal(t, source, batches)
	require.EqualValues(t, far+10, f.log.Offsets().LastStable)
	for _, maxBytes := range []int{1, 1 << 20} {
		require.Equal(t, []int64{far}, f.committed(start, maxBytes))
	}
	found, err := f.log.ListOffset(context.Background(), start+6, partition.ReadUncommitted)
	require.NoError(t, err)
	require.Equal(t, partition.ListedOffset{Offset: far, Timestamp: far, LeaderEpoch: 9}, found)

	gone := producer.RecoveredProducer{ProducerSnapshotEntry: producer.ProducerSnapshotEntry{
		ProducerID: 2, LastSequence: 8, LastOffset: 3, Timestamp: f.storage.Clock.Load(), CoordinatorEpoch: -1, TxnFirstOffset: -1,
	}}
	require.NoError(t, f.tablet.SetProducers(t.Context(), []producer.RecoveredProducer{gone}))
	f.crash()
	a, err := f.append(batch.BuilderOptions{HasProducer: true, ProducerID: 2, BaseSequence: 8}, batch.Record{})
	require.NoError(t, err)
	require.Equal(t, []any{true, int64(3)}, []any{a.Duplicate, a.BaseOffset})
}

func TestScheduledRecordsMatchAModelAndOutliveRetention(t *testing.T) {
	t.Parallel()
	f, random := newFixture(t), rand.New(rand.NewPCG(1, 2))
	schedule := func() {
		c := f.log.Config()
		c.DeliveryMode, c.DeliveryClockUncertaintyMs, c.RetentionMs = "scheduled", 0, 100
		f.log.SetConfig(c)
	}
	schedule()
	var due []int64
	for step := range 200 {
		now := f.storage.Clock.Add(random.Int64N(30))
		switch random.IntN(20) {
		case 0:
			c := f.log.Config()
			f.storage.Start(1)
			f.attachWith(f.format, c)
		case 1:
			require.NoError(t, f.retain(t.Context()))
			for offset := range f.log.Offsets().LogStart {
				require.Less(t, due[offset], now-100)
			}
		default:
			due = append(due, now+random.Int64N(600))
			_, err := f.append(batch.BuilderOptions{}, batch.Record{Timestamp: due[len(due)-1]})
			require.NoError(t, err)
		}
		if step%3 == 0 {
			latest, err := f.log.ListOffset(context.Background(), partition.Latest, partition.ReadUncommitted)
			require.NoError(t, err)
			require.EqualValues(t, slices.IndexFunc(append(due, now+1), func(ts int64) bool { return ts > now }), latest.Offset)
		}
	}
	require.Positive(t, f.log.Offsets().LogStart)
	f.storage.Clock.Add(time.Second.Milliseconds())
	require.NoError(t, f.retain(t.Context()))
	require.EqualValues(t, len(due), f.log.Offsets().LogStart)
}

func TestOnlyDurableMarkersEndTransactions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	_, err := f.append(transactional(1, 0), batch.Record{})
	require.NoError(t, err)
	waker := partition.NewWaker()
	f.log.Watch(waker)
	defer f.log.Unwatch(waker)
	for id := range int64(50) { // each append is likely to find the PUT of the one before it pending
		_, err := f.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 50 - id, Commit: true}, f.tablet.LeaderEpoch())
		require.NoError(t, err)
	}
	for at := f.log.Offsets(); at.LastStable < 51; at = f.log.Offsets() {
		require.Zero(t, at.LastStable)
		<-waker.C()
	}
}
