package objecttopic

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
)

func TestABlockedProducerDoesNotWaitForTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		wait := func(blocked bool) time.Duration {
			began := time.Now()
			records := buildBatch(t, batch.BuilderOptions{}, batch.Record{Value: []byte("v")})
			a, err := f.log.Append(t.Context(), records, partition.AppendOptions{ProduceVersion: -1})
			require.NoError(t, err)
			if blocked {
				a.Expedite()
			}
			require.NoError(t, a.Wait(t.Context()))
			return time.Since(began)
		}
		wait(false) // an idle log does not wait
		require.Positive(t, wait(false))
		require.Zero(t, wait(true))
	})
}

func TestARetryWaitsForItsOriginalAndForNoOtherWriteToTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		send := func() *partition.Append {
			records := buildBatch(t, batch.BuilderOptions{HasProducer: true, ProducerID: 7}, batch.Record{Value: []byte("v")})
			a, err := f.log.Append(t.Context(), records, partition.AppendOptions{ProduceVersion: -1})
			require.NoError(t, err)
			return a
		}
		holdWrites := func() *faultstore.Gate {
			gate := faultstore.NewGate(faultstore.Writes)
			f.storage.Objects.SetInjector(gate.Inject)
			t.Cleanup(gate.Open)
			return gate
		}
		wait := func(a *partition.Append) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return a.Wait(ctx)
		}

		gate := holdWrites()
		original := send()
		early := send()
		require.ErrorIs(t, wait(early), context.DeadlineExceeded)
		gate.Open()
		require.NoError(t, wait(original))
		require.NoError(t, wait(early))

		holdWrites()
		late := send()
		require.NoError(t, wait(late))
		require.True(t, late.Duplicate)
		require.Equal(t, original.BaseOffset, late.BaseOffset)
	})
}
