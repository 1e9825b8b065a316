package objecttopic

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/partition"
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
