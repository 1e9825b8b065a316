package logtablet_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// kafkaBatch has one record with a timestamp.
func (r *rig) kafkaBatch(o batch.BuilderOptions, ms int64) batch.Batch {
	builder := batch.NewBuilder(o)
	builder.Add(ms, nil, []byte("value"))
	b, err := builder.Build()
	require.NoError(r.t, err)
	return b
}

func (r *rig) appendKafka(b batch.Batch, o logtablet.KafkaOptions) error {
	pending, err := r.SubmitKafka(r.ctx, b, o)
	if err != nil {
		return err
	}
	return pending.Wait(r.ctx)
}

func TestOnlyAMonotonicLogRefusesAndOnlyOlderRecords(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		appendAt := func(ms int64, isMonotonic bool) error {
			return r.appendKafka(r.kafkaBatch(batch.BuilderOptions{}, ms), logtablet.KafkaOptions{Monotonic: isMonotonic})
		}
		require.NoError(t, appendAt(100, true))
		require.NoError(t, appendAt(100, true))
		require.ErrorIs(t, appendAt(99, true), logtablet.ErrBeforeCeiling)
		require.NoError(t, appendAt(99, false))
	})
}

func TestProducersAndTheEndOfACompactionSurviveACrash(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		require.Empty(t, r.Producers())
		require.NoError(t, r.appendKafka(r.kafkaBatch(batch.BuilderOptions{HasProducer: true, ProducerID: 7}, 1), logtablet.KafkaOptions{}))
		producers := r.Producers()
		require.Len(t, producers, 1)
		require.NoError(t, r.FinishCompaction(r.ctx, logtablet.Compaction{CleanBelow: 1}))
		r.crash()
		require.Equal(t, producers, r.Producers())
		require.Equal(t, logtablet.Compaction{CleanBelow: 1}, r.Compaction())
	})
}
