package wal

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/objstore/faultstore"
)

func TestATakeoverReadsEachHeaderOnce(t *testing.T) {
	const objects, roundTrip = 3 * HeaderReaders, 40 * time.Millisecond
	runWAL(t, func(t *testing.T, w *walTest) {
		for range objects {
			require.NoError(t, w.append(1000))
			require.NoError(t, w.flush(t.Context()))
		}
		distant := faultstore.New(w.base, faultstore.Always(faultstore.Fault{
			Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, roundTrip) },
		}))
		began := time.Now()
		takeover := Takeover{Store: distant, Prefix: testPrefix, Ended: 12, By: 13}
		run, err := takeover.End(t.Context())
		require.NoError(t, err)
		require.Len(t, run.Objects, objects)
		require.Equal(t, objects+4, distant.Calls(), "beside two listings, and the PUT and GET of the fence")
		require.Equal(t, (3+4)*roundTrip, time.Since(began))
	})
}
