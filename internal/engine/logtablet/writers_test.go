package logtablet_test

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

func TestTheLastFiveBatchesAreDuplicatesAcrossTheWrap(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		sequences := []int32{math.MaxInt32 - 2, math.MaxInt32 - 1, math.MaxInt32, 0, 1, 2}
		for _, sequence := range sequences {
			require.False(t, r.write(7, sequence).Duplicate)
		}
		then := r.Clock.Add(1) - 1
		for i, sequence := range sequences[1:] {
			require.Equal(t, logtablet.Appended{First: int64(2*i + 2), Last: int64(2*i + 3), Timestamp: then, Duplicate: true}, r.write(7, sequence))
		}
		for _, sequence := range []int32{sequences[0], 4} {
			_, err := r.Append(r.ctx, r.batch(7, sequence))
			require.ErrorIs(t, err, logtablet.ErrOutOfOrderSequence)
		}
		require.EqualValues(t, 12, r.LogEnd())
	})
}

func TestAWriterIdleForOverSevenDaysStartsAnew(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.write(7, 40)
		r.write(7, 41)
		r.Clock.Add(7 * 24 * 3600 * 1000)
		require.True(t, r.write(7, 41).Duplicate)
		r.Clock.Add(1)
		require.False(t, r.write(7, 41).Duplicate)
		r.crash()
		_, err := r.Append(r.ctx, r.batch(7, 40))
		require.ErrorIs(t, err, logtablet.ErrOutOfOrderSequence)
	})
}

func TestKafkaProducersCountRowsAndAreFencedByEpoch(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for _, step := range []struct {
			epoch    int16
			sequence int32
			rows     int
			want     error
		}{
			{1, 0, 3, nil}, {1, 3, 2, nil}, {1, 0, 3, nil}, {1, 0, 2, logtablet.ErrOutOfOrderSequence},
			{2, 5, 1, logtablet.ErrOutOfOrderSequence}, {2, 0, 1, nil}, {1, 5, 1, logtablet.ErrWriterFenced},
		} {
			_, err := r.Append(r.ctx, r.encode(arrowbatch.Header{WriterID: logtablet.WriterID(7, step.epoch), Sequence: step.sequence, RowSequenced: true}, step.rows))
			require.ErrorIs(t, err, step.want, step)
			r.reopen()
		}
		require.EqualValues(t, 6, r.LogEnd())
	})
}

func TestADuplicateSharesTheFateOfItsOriginal(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		gate := r.holdWrites()
		original, duplicate := r.submit(r.batch(7, 0)), r.submit(r.batch(7, 0))
		_, err := gate.Held(r.ctx, 1)
		require.NoError(t, err)
		require.False(t, isDone(duplicate))
		r.Objects.SetInjector(nil)
		r.crash()
		gate.Open()
		require.ErrorIs(t, original.Wait(r.ctx), logtablet.ErrFailed)
		require.ErrorIs(t, duplicate.Wait(r.ctx), logtablet.ErrFailed)
		require.False(t, r.write(7, 0).Duplicate)
	})
}

func TestWindowMatchesAModelThroughCrashesTrimsAndSnapshots(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		random, model := rand.New(rand.NewPCG(1, 2)), map[int64][]logtablet.Appended{}
		for range 1500 {
			r.Clock.Add(1)
			switch random.IntN(40) {
			case 0:
				r.crash()
			case 1:
				r.reopen()
			case 2:
				require.NoError(t, r.Snapshot(r.ctx))
			case 3:
				require.NoError(t, r.Trim(r.ctx, r.HighWatermark()-random.Int64N(8)))
			}
			writer, end := random.Int64N(4), r.LogEnd()
			next := len(model[writer])
			sequence := max(0, min(next, next+4-random.IntN(12)))
			switch got, err := r.Append(r.ctx, r.batch(writer, int32(sequence))); {
			case sequence == next:
				require.Equal(t, []logtablet.Appended{{First: end, Last: end + 1, Timestamp: r.Clock.Load()}}, got, err)
				got[0].Duplicate = true
				model[writer] = append(model[writer], got[0])
			case sequence >= next-5:
				require.Equal(t, model[writer][sequence:sequence+1], got, err)
			default:
				require.ErrorIs(t, err, logtablet.ErrOutOfOrderSequence)
			}
		}
	})
}

func TestSnapshotFormat(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.write(4660, 5)
		require.NoError(t, r.Close(r.ctx))
		text, version := r.Options.Store.Get("mink/writers/1/-/0")
		require.JSONEq(t, `{"v":1,"offset":2,"max_timestamp":1760000000000,"min_timestamp":1760000000000,"leader_epoch":1,
			"writers":[{"writer_id":4660,"batches":[[5,0,1,1760000000000]]}],"sizes":[{"o":0,"b":0},{"o":2,"b":300}],"unsourced":{"from":0,"to":2}}`, string(text))

		for _, bad := range []string{`{"v":3}`, `{"v":1,"offset":3}`, `{"v":1,"pieces":1}`, `{"v"`, "x", ""} {
			var err error
			version, err = r.Options.Store.Swap(r.ctx, r.Options.SnapshotKey, version, []byte(bad))
			require.NoError(t, err)
			r.Options.LeaderEpoch++
			_, err = logtablet.Open(r.ctx, r.Options)
			require.ErrorIs(t, err, logtablet.ErrDataLoss, bad)
		}
	})
}

func TestAFencedLeaderCannotReplaceTheSnapshot(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.write(7, 0)
		stale := r.Tablet
		r.crash()
		r.write(7, 1)
		require.NoError(t, r.Snapshot(r.ctx))
		require.ErrorIs(t, stale.Snapshot(r.ctx), logtablet.ErrFailed)
	})
}

func TestALargeSnapshotIsStoredInPieces(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		random := rand.New(rand.NewPCG(1, 1))
		for range 60_000 {
			r.Skip(random.Int64(), random.Int32())
		}
		for sequence := range int32(2) {
			r.write(7, sequence)
			require.NoError(t, r.Snapshot(r.ctx))
			require.Len(t, r.Options.Store.Keys(r.Options.SnapshotKey+"/"), 2)
		}
		before := r.Writers()
		r.crash()
		require.Equal(t, before, r.Writers())
	})
}

func TestDiscardingASnapshotOfLostRowsKeepsTheOtherKeysOfTheBucket(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		store, key := r.Options.Store, r.Options.SnapshotKey
		r.write(7, 0)
		require.NoError(t, r.Snapshot(r.ctx))
		others := []string{key + "/damaged", key + "/kv", key + "/lake", key + "1"}
		for _, other := range append(others, key+"/0000000001-0000000000000000001/0") {
			_, err := store.Swap(r.ctx, other, 0, []byte("1"))
			require.NoError(t, err)
		}
		require.NoError(t, logtablet.DeleteSnapshotAfter(r.ctx, store, key, r.LogEnd()))
		require.Len(t, store.Keys(key), len(others)+2)
		require.NoError(t, logtablet.DeleteSnapshotAfter(r.ctx, store, key, r.LogEnd()-1))
		require.ElementsMatch(t, others, store.Keys(key))
	})
}
