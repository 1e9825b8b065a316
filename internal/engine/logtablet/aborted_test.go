package logtablet_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// runAborting begins in leader epoch 0, as a bucket does.
func runAborting(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		f := tablettest.New(t, schema)
		f.Options.LeaderEpoch = -1
		test(t, &rig{f, f.Open(), t, t.Context()})
	})
}

// abort appends aborted transactions, each of a new producer.
func (r *rig) abort(count int) {
	var last *logtablet.Pending
	for range count {
		id := r.LogEnd()
		record := r.kafkaBatch(batch.BuilderOptions{HasProducer: true, ProducerID: id, Transactional: true}, 1)
		_, err := r.SubmitKafka(r.ctx, record, logtablet.KafkaOptions{})
		require.NoError(r.t, err)
		last, err = r.SubmitKafka(r.ctx, batch.EndMarker(batch.EndMarkerOptions{ProducerID: id}), logtablet.KafkaOptions{Origin: producer.Coordinator})
		require.NoError(r.t, err)
	}
	require.NoError(r.t, last.Wait(r.ctx))
}

// abortAndSnapshot returns the keys of the objects that have the aborted transactions afterwards.
func (r *rig) abortAndSnapshot(count int) (keys []string) {
	r.abort(count)
	require.NoError(r.t, r.Snapshot(r.ctx))
	objects, err := objstore.ListAll(r.ctx, r.Objects.List, r.Options.ObjectPrefix)
	require.NoError(r.t, err)
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}

func TestAbortedTransactionsAreInSeveralObjectsOnceOneIsLarge(t *testing.T) {
	runAborting(t, func(t *testing.T, r *rig) {
		require.Empty(t, r.abortAndSnapshot(64))
		require.Len(t, r.abortAndSnapshot(1), 1)
		first := r.abortAndSnapshot(75)
		require.Len(t, first, 1, "a small object is replaced")
		require.Equal(t, first, r.abortAndSnapshot(64), "the snapshot lists a few itself")
		require.Len(t, r.abortAndSnapshot(1), 2)
		want := r.Aborted()
		require.Len(t, want, 205)
		r.crash()
		require.Equal(t, want, r.Aborted())
	})
}

// The former leader may still delete its own.
func TestANewLeaderWritesTheAbortedTransactionsToAnObjectOfItsOwn(t *testing.T) {
	runAborting(t, func(t *testing.T, r *rig) {
		former := r.abortAndSnapshot(65)
		r.crash()
		own := r.abortAndSnapshot(1)
		require.Len(t, own, 1)
		require.NotEqual(t, former, own)
	})
}

func TestAFailureToDeleteReplacedAbortedTransactionsIsReported(t *testing.T) {
	runAborting(t, func(t *testing.T, r *rig) {
		replaced := r.abortAndSnapshot(65)
		r.abort(65)
		r.Objects.SetInjector(faultstore.When(faultstore.Matching(objstore.OpDelete, replaced[0]), faultstore.FailNth(0, objstore.ErrDenied)))
		require.ErrorIs(t, r.Snapshot(r.ctx), objstore.ErrDenied)
	})
}

func TestATabletWhoseAbortedTransactionsAreDamagedDoesNotOpen(t *testing.T) {
	runAborting(t, func(t *testing.T, r *rig) {
		key := r.abortAndSnapshot(65)[0]
		require.NoError(t, r.Close(r.ctx))
		data, err := r.Objects.Get(r.ctx, key)
		require.NoError(t, err)
		data[len(data)/2]++
		require.NoError(t, r.Objects.Put(r.ctx, key, data))
		r.Options.LeaderEpoch++
		_, err = logtablet.Open(r.ctx, r.Options)
		require.ErrorIs(t, err, logtablet.ErrDataLoss)
	})
}
