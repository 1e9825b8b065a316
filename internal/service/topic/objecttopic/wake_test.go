package objecttopic

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
)

func TestEachOfTwoPendingPUTsWakesAWaitingReader(t *testing.T) {
	type step struct {
		put           int
		highWatermark int64
	}
	orders := map[string][]step{
		"in order": {{put: 0, highWatermark: 2}, {put: 1, highWatermark: 3}},
		"reversed": {{put: 1, highWatermark: 1}, {put: 0, highWatermark: 3}},
	}
	for name, steps := range orders {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				_, err := f.append(batch.BuilderOptions{}, batch.Record{})
				require.NoError(t, err)
				gate := faultstore.NewGate(faultstore.Writes)
				f.storage.Objects.SetInjector(gate.Inject)
				defer gate.Open()
				var puts []faultstore.Op
				for n := 1; n <= 2; n++ {
					_, err := f.log.Append(t.Context(), buildBatch(t, batch.BuilderOptions{}, batch.Record{}), partition.AppendOptions{ProduceVersion: -1})
					require.NoError(t, err)
					puts, err = gate.Held(t.Context(), n)
					require.NoError(t, err)
				}
				waker := partition.NewWaker()
				f.log.Watch(waker)
				defer f.log.Unwatch(waker)

				seen := f.log.Offsets().HighWatermark
				for _, s := range steps {
					gate.Release(puts[s.put])
					synctest.Wait()
					select {
					case <-waker.C():
						seen = f.log.Offsets().HighWatermark
					default:
					}
					require.Equal(t, s.highWatermark, seen)
				}
				require.Len(t, f.records(1<<20), 3)
			})
		})
	}
}
