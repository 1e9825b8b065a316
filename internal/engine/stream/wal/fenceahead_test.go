package wal

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

const testRoundTrip = 40 * time.Millisecond

func distantStore(base objstore.Store) objstore.Store {
	return faultstore.New(base, faultstore.Always(faultstore.Fault{
		Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, testRoundTrip) },
	}))
}

// writeUntilFenced stores a WAL object at each interval, and returns the highest acknowledged offset. With barriers, the objects have
// no records, and are deleted at once.
func writeUntilFenced(ctx context.Context, store objstore.Store, interval time.Duration, barriers bool) (int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	var trimming sync.WaitGroup
	defer trimming.Wait()
	defer cancel()
	trimmer := NewTrimmer(TrimEvents{}, time.Second, func(error) {})
	limits := Limits{BatchBytes: 1 << 20, BatchInterval: time.Second, MaxUnflushed: 1 << 30, Inflight: MaxInflight, MaxPutAge: time.Hour}
	writer := NewWriter(store, testPrefix, 12, 0, limits, Hooks{Proof: time.Now, Stored: trimmer.Stored})
	trimmer.Writer = writer
	trimming.Go(func() { trimmer.Run(ctx) })

	var highest atomic.Int64
	acked := func(offset int64, err error) {
		if err == nil {
			highest.Store(offset)
		}
	}
	var err error
	for base := int64(0); err == nil && backoff.Sleep(ctx, interval) == nil; base++ {
		if barriers {
			err = trimmer.Barrier(acked)
		} else {
			err = writer.Submit(format.Record{Stream: 9, Epoch: 4, Base: base, Count: 1, Payload: make([]byte, 100)}, acked)
		}
		writer.Seal()
	}
	err = writer.Close(ctx)
	return highest.Load(), err
}

func TestATakeoverEndsHoweverFastTheWriterIs(t *testing.T) {
	for _, barriers := range []bool{false, true} {
		for _, perRoundTrip := range []float64{0.1, 0.3, 0.5, 1, 3, 7, 20, MaxInflight} {
			t.Run(fmt.Sprintf("%v objects a round trip, barriers %v", perRoundTrip, barriers), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), 100*testRoundTrip)
					defer cancel()
					base := mem.New()
					var writing sync.WaitGroup
					defer writing.Wait()
					var acked int64
					var stopped error
					writing.Go(func() {
						acked, stopped = writeUntilFenced(ctx, distantStore(base), time.Duration(float64(testRoundTrip)/perRoundTrip), barriers)
					})
					<-time.After(12*testRoundTrip + time.Microsecond)

					began := time.Now()
					link := faultstore.New(distantStore(base), nil)
					deletes := link.Trace(func(op faultstore.Op) bool { return op.Kind == objstore.OpDelete })
					takeover := Takeover{Store: link, Prefix: testPrefix, Ended: 12, By: 13}
					run, err := takeover.End(ctx)
					require.NoError(t, err)
					require.Empty(t, deletes.String(), "another takeover may rely on any of its fences")
					t.Logf("%d round trips", time.Since(began)/testRoundTrip)

					writing.Wait()
					require.ErrorAs(t, stopped, new(*WALFencedError))
					require.Less(t, acked, run.To, "nothing is acknowledged beyond the end")
					second := Takeover{Store: base, Prefix: testPrefix, Ended: 12, By: 14}
					again, err := second.End(ctx)
					require.NoError(t, err)
					require.Equal(t, run.To, again.To)
					if !barriers {
						require.Len(t, run.Objects, int(run.To/format.Window))
					}
				})
			})
		}
	}
}
