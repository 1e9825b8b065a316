package objecttopic

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestCompactionKeepsTheLatestRecordOfEachKey(t *testing.T) {
	for codec := batch.None; codec <= batch.Zstd; codec++ {
		onBothKinds(t, func(l *keyedLog) {
			defer runtime.GC() // twice empties the pools of codecs, whose channels belong to this bubble
			defer runtime.GC()
			l.with(map[string]string{"cleanup.policy": "delete"}) // which takes a record without a key
			l.write(l.build(batch.BuilderOptions{Codec: codec}, "a=stale", "b=1", "a=2", "=stale", "c=", "d=stale"), partition.AppendOptions{})
			l.seal()
			l.put("d=2")
			require.Zero(l, l.compact())
			require.Len(l, l.committed(), 7)
			size := l.log.Size()
			require.True(l, l.with(compactedSettings).compact().Installed)
			require.Less(l, l.log.Size(), size)
			l.put("b=2")
			for range 2 {
				require.Equal(l, []string{"1:b=1", "2:a=2", "4:c=", "6:d=2", "7:b=2"}, l.committed())
				require.False(l, l.due())
				l.crash()
			}
			first := new(consumer).drain(l)[0]
			require.Equal(l, codec, first.Attributes().Codec())
			require.EqualValues(l, 5, first.LastOffset())
			require.NotContains(l, string(l.stored()), "stale")
		})
	}
}

func TestATombstoneStaysUntilItsHorizonAndThenGoesWithoutNewRecords(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		l.put("erased=1", "erased", "b=1")
		l.advance(time.Hour)
		l.compact()
		l.advance(time.Minute - time.Millisecond)
		l.put("c=1")
		l.compact()
		require.Equal(l, []string{"1:erased", "2:b=1", "3:c=1"}, l.committed())
		l.crash()
		require.False(l, l.due())
		l.advance(time.Millisecond)
		require.True(l, l.due())
		l.compact()
		require.Equal(l, []string{"2:b=1", "3:c=1"}, l.committed())
		require.False(l, l.due())
		require.NotContains(l, string(l.stored()), "erased")
	})
}

func TestMarkersOutliveTheirData(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		l.put("a=1")
		l.putInTxn(1, "a=aborted")
		l.putInTxn(2, "b=committed")
		l.compact()
		l.endTxn(1, false)
		l.endTxn(2, true)
		l.putInTxn(1, "c=committed")
		l.endTxn(1, true)
		for _, want := range [][]int64{{3, 4, 6}, {3, 4, 6}, {4, 6}} {
			l.put("\x00\x00\x00\x01=the key of a commit marker")
			l.crash() // a new leader cleans at once
			l.compact()
			require.Equal(l, want, l.markers())
			require.Equal(l, []string{"0:a=1", "2:b=committed", "5:c=committed"}, l.committed()[:3])
			l.advance(time.Minute)
		}
		require.NotContains(l, string(l.stored()), "aborted")
	})
}

func TestAProducersSequenceSurvivesCompaction(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		start := l.clock.Load()
		l.advance(9 * time.Millisecond)
		sent := l.build(batch.BuilderOptions{HasProducer: true, ProducerID: 7}, "a=1", "b=1")
		l.clock.Store(start)
		l.write(sent, partition.AppendOptions{})
		l.put("a=2", "b=2")
		l.compact()
		l.crash()
		require.True(l, l.write(sent, partition.AppendOptions{}).Duplicate)
		emptied := new(consumer).drain(l)[0]
		require.Equal(l, []int64{7, 0}, []int64{emptied.ProducerID(), int64(emptied.Count())})

		// The emptied batch keeps its timestamp, which hides no record from lookups.
		l.advance(5 * time.Millisecond)
		l.put("c=1")
		for _, ts := range []int64{start + 1, partition.MaxTimestamp} {
			found, err := l.log.ListOffset(context.Background(), ts, partition.ReadCommitted)
			require.NoError(l, err)
			require.EqualValues(l, 4, found.Offset)
		}
	})
}

func TestCompactionIsDueBySegmentsRatioAndLags(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		l.with(map[string]string{"min.compaction.lag.ms": "1000", "max.compaction.lag.ms": "5000", "segment.ms": "2000"})
		l.put("a=1", "b=1", "c=1")
		l.advance(900 * time.Millisecond)
		require.Zero(l, l.compact())
		l.advance(1100 * time.Millisecond)
		require.True(l, l.due())
		require.True(l, l.compact().Installed)

		l.put("a=2")
		l.seal()
		l.advance(5 * time.Second)
		require.False(l, l.due(), "less than half is dirty")
		l.advance(time.Millisecond)
		l.put("a=3")
		require.True(l, l.due())
		l.compact()
		require.Equal(l, []string{"1:b=1", "2:c=1", "3:a=2", "4:a=3"}, l.committed(), "the last record is too young")

		l.with(map[string]string{"min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0"}).compact()
		l.put("a=4")
		require.False(l, l.due(), "the active segment is left alone")
	})
}

func TestManyKeysTakeSeveralPasses(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		for round := range 3 {
			for i := 0; i < 30; i += 3 {
				l.put(fmt.Sprint(i, "=", round), fmt.Sprint(i+1, "=", round), fmt.Sprint(i+2, "=", round))
			}
		}
		want := latest(l.committed())
		l.seal()
		passes := 0
		for done := (kafkalog.CompactionResult{}); done.CleanBelow < 90; passes++ {
			var err error
			done, err = l.log.Compact(l.Context(), kafkalog.CompactionOptions{MapBytes: 128})
			require.NoError(l, err)
			require.True(l, done.Installed)
		}
		require.Greater(l, passes, 10)
		require.ElementsMatch(l, want, l.committed())
	})
}

// churn writes values, tombstones and interleaved transactions on a few keys.
func (l *keyedLog) churn(random *rand.Rand, steps int) {
	for range steps {
		records := make([]string, 1+random.IntN(3))
		for i := range records {
			records[i] = fmt.Sprint("k", random.IntN(12))
			if random.IntN(4) > 0 {
				records[i] += fmt.Sprint("=", random.Uint32())
			}
		}
		switch id := 1 + random.Int64N(3); random.IntN(3) {
		case 0:
			l.put(records...)
		case 1:
			l.putInTxn(id, records...)
		default:
			l.endTxn(id, random.IntN(2) == 0)
		}
	}
}

// failingStore fails the n-th change of a writer snapshot and all after it, before or after the change is made.
type failingStore struct {
	logtablet.Store
	left  int
	after bool
}

var errInjected = errors.New("injected failure")

func (s *failingStore) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	s.left--
	if s.left >= 0 {
		return s.Store.Swap(ctx, key, expected, value)
	}
	if s.after {
		_, _ = s.Store.Swap(ctx, key, expected, value)
	}
	return 0, errInjected
}

// compactWithFaults runs a pass that may fail at a random step.
func (l *keyedLog) compactWithFaults(random *rand.Rand) {
	o := kafkalog.CompactionOptions{MapBytes: 32 << random.IntN(6)}
	f := l.objects
	if f == nil || random.IntN(3) > 0 {
		_, err := l.log.Compact(l.Context(), o)
		require.NoError(l, err)
		return
	}
	store := f.storage.Options.Store
	failing := &failingStore{Store: store, left: random.IntN(3), after: random.IntN(2) == 0}
	f.storage.Options.Store = failing
	l.crash()
	f.storage.Options.Store = store
	f.storage.Objects.SetInjector(faultstore.FailFrom(1+random.IntN(8), objstore.ErrDenied))
	_, err := l.log.Compact(l.Context(), o)
	require.True(l, err == nil || errors.Is(err, partition.ErrStorage), err)
	f.storage.Objects.SetInjector(nil)
	failing.left = 1000
	if random.IntN(2) == 0 || f.tablet.Err() != nil {
		l.crash()
	}
}

func TestACompactedLogAgreesWithItsUncompactedTwin(t *testing.T) {
	runs, err := strconv.Atoi(os.Getenv("LOG_COMPACTION_RUNS"))
	if err != nil {
		runs = sweep.Count(2, 6)
	}
	for seed := range sweep.Seeds(t, runs) {
		onBothKinds(t, func(l *keyedLog) {
			random, twin, slow := rand.New(rand.NewPCG(seed, 0)), diskLog(l.T), &consumer{}
			// The slow reader starts again before a tombstone that it has not seen can expire.
			slowSince, trims := l.now(), seed%2 == 1
			for step := range uint64(25) {
				start := l.log.Offsets().LogStart + random.Int64N(2)
				for _, l := range []*keyedLog{l, twin} {
					l.churn(rand.New(rand.NewPCG(seed, step)), 6)
					if trims {
						_, err := l.log.Trim(start)
						require.NoError(l, err)
					}
				}
				l.advance(time.Duration(random.IntN(30)) * time.Second)
				if random.IntN(2) == 0 {
					l.seal()
				}
				l.compactWithFaults(random)
				if random.IntN(4) == 0 && (l.objects != nil || !trims) { // a log on disk is told its start by the node
					l.crash()
				}
				all := twin.committed()
				require.Subset(l, all, l.committed(), "seed %d, step %d", seed, step)
				require.Equal(l, latest(all), latest(l.committed()), "seed %d, step %d", seed, step)

				slow.poll(l, random.IntN(500))
				if l.now().Sub(slowSince) >= 30*time.Second && !trims {
					slow.drain(l)
					require.Subset(l, all, slow.seen, "seed %d, step %d", seed, step)
					require.Equal(l, latest(all), latest(slow.seen), "seed %d, step %d", seed, step)
					slow, slowSince = &consumer{}, l.now()
				}
			}
			for id := range int64(3) {
				l.endTxn(id+1, true)
				twin.endTxn(id+1, true)
			}
			l.compact()
			l.advance(time.Hour)
			l.compact()
			require.ElementsMatch(l, latest(twin.committed()), l.committed(), "seed %d", seed)
		})
	}
}

func TestAMarkerStaysWhileItsAbortIsListed(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		l.putInTxn(1, "a=aborted")
		l.endTxn(1, false)
		l.putInTxn(1, "b=committed")
		l.endTxn(1, true)
		_, err := l.objects.tablet.PrepareReplace(l.Context(), 4)
		require.NoError(l, err)
		l.objects.storage.Options.Store = &failingStore{Store: l.objects.storage.Options.Store}
		for range 4 { // each pass replaces the objects, and the node fails before it is recorded
			l.crash()
			for range 2 {
				_, err := l.log.Compact(l.Context(), kafkalog.CompactionOptions{})
				require.True(l, err == nil || errors.Is(err, errInjected), err)
				l.advance(time.Hour)
			}
			l.crash()
			require.Equal(l, []string{"2:b=committed"}, l.committed())
		}
		require.NotContains(l, string(l.stored()), "aborted")
	})
}

func TestATransactionalLogOfOffsetsLevelsOff(t *testing.T) {
	onBothKinds(t, func(l *keyedLog) {
		var sizes []int64
		for range 12 {
			for i := range 20 {
				l.putInTxn(int64(i%2), fmt.Sprint("group", i%5, "=offset"))
				l.endTxn(int64(i%2), i%4 > 0)
			}
			l.compact()
			l.advance(time.Minute)
			sizes = append(sizes, l.log.Size())
		}
		require.LessOrEqual(l, sizes[11], sizes[3])
		if l.objects != nil {
			require.Empty(l, l.objects.tablet.Aborted())
			require.Len(l, l.objects.storage.Catalog.View().StreamObjects(l.objects.storage.Options.Stream), 1)
		}
	})
}

func TestBothFormsAreCompactedAndReadColdFromEveryOffset(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		l.objects.writesArrow = true
		sent := l.build(batch.BuilderOptions{HasProducer: true, ProducerID: 7, Codec: batch.LZ4}, "a=stale", "b=stale")
		l.put("first=1")
		l.write(sent, partition.AppendOptions{})
		l.put("c=1", "d=stale")
		l.put("a=2")
		l.objects.writesArrow = false
		require.True(l, l.compact().Installed)
		l.put("b=2", "e=stale")
		l.put("d=2", "e=2")
		l.put("f=1", "f")
		l.compact()
		l.advance(time.Hour)
		l.compact()
		require.NotContains(l, string(l.stored()), "stale")

		want := map[int64]string{0: "0:first=1", 3: "3:c=1", 5: "5:a=2", 6: "6:b=2", 8: "8:d=2", 9: "9:e=2"}
		for offset := range int64(12) {
			l.crash()
			c := consumer{next: offset}
			c.drain(l)
			require.EqualValues(l, 12, c.next)
			var from []string
			for at := offset; at < 12; at++ {
				if want[at] != "" {
					from = append(from, want[at])
				}
			}
			require.Equal(l, from, c.seen)
		}
		require.True(l, l.write(sent, partition.AppendOptions{}).Duplicate)
	})
}

func TestReadingALogOfMostlyGapsTakesFewRequests(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		for i := range 2000 {
			key := "same"
			if i%100 == 0 {
				key = fmt.Sprint(i)
			}
			l.put(key + "=" + strings.Repeat("x", 60<<10*(1-min(i%100, 1))+1))
		}
		l.compact()
		l.crash()
		synctest.Wait() // for the reads of the start
		trace := l.objects.storage.Objects.Trace(nil)
		gets := func() int { return l.objects.storage.Objects.Count(objstore.OpGet, objstore.OpReadRange) }
		before, c := gets(), consumer{}
		for c.poll(l, 1) != nil {
		}
		require.Len(l, c.seen, 21)
		require.LessOrEqual(l, gets()-before, 3, "an index and two blocks:\n%s", trace)
	})
}

func TestCompactionSpansHugeOffsetGaps(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		for i, offset := range []int64{0, 1<<31 - 2, 1 << 31, 1 << 32, 1<<32 + 5, 1 << 35} {
			b := l.build(batch.BuilderOptions{}, "same=1", fmt.Sprint(i, "=1"))
			b.SetBaseOffset(offset)
			copied, err := l.objects.tablet.CopyKafka(l.Context(), b.MaxTimestamp(), b)
			require.NoError(l, err)
			require.NoError(l, copied.Wait(l.Context()))
		}
		want := latest(l.committed())
		for range 4 { // the offset map spans 2^32 offsets
			l.compact()
		}
		require.ElementsMatch(l, want, l.committed())
		require.Len(l, want, 7)
	})
}

func TestRetentionOfACompactedLogCountsWhatIsLeft(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		l.with(map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "10000", "retention.bytes": "1000"})
		l.put("old=1")
		l.advance(5 * time.Second)
		for i := range 50 {
			l.put(fmt.Sprint("a=", i))
		}
		l.compact()
		l.crash()
		require.NoError(l, l.objects.retain(l.Context()))
		require.Equal(l, []string{"0:old=1", "50:a=49"}, l.committed())
		l.advance(6 * time.Second)
		require.NoError(l, l.objects.retain(l.Context()))
		require.Equal(l, []string{"50:a=49"}, l.committed())
	})
}

func TestPassesOverObjectsArePaced(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		l.with(map[string]string{"segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
		l.objects.cleaning.pause = time.Second
		l.put("a=1")
		l.compact()
		l.put("a=2")
		l.advance(999 * time.Millisecond)
		require.False(l, l.due())
		l.advance(time.Millisecond)
		synctest.Wait() // for the uploads and deletions that the pass began
		requests := l.objects.storage.Objects.Calls()
		require.True(l, l.due())
		require.Equal(l, requests, l.objects.storage.Objects.Calls(), "looking at a log costs no request")
	})
}

func TestACorruptBatchFailsThePassAndStays(t *testing.T) {
	onObjects(t, func(l *keyedLog) {
		l.put("a=damaged")
		l.put("a=2")
		require.NoError(l, l.objects.tablet.Snapshot(l.Context()))
		l.seal()
		store := l.objects.storage.Objects
		for object, err := range objstore.Objects(l.Context(), store.List, "") {
			require.NoError(l, err)
			data, err := store.Get(l.Context(), object.Key)
			require.NoError(l, err)
			if strings.Contains(object.Key, "DEFAULT") {
				require.NoError(l, store.Put(l.Context(), object.Key, []byte(strings.Replace(string(data), "damaged", "DAMAGED", 1))))
			}
		}
		l.crash()
		_, err := l.log.Compact(l.Context(), kafkalog.CompactionOptions{})
		require.ErrorIs(l, err, partition.ErrStorage)
		require.ErrorContains(l, err, "CRC")
		require.Contains(l, string(l.stored()), "DAMAGED")
	})
}
