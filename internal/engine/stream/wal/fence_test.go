package wal

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestATakeoverReadsEachHeaderOnce(t *testing.T) {
	const objects, roundTrip = 3 * HeaderReaders, 40 * time.Millisecond
	runWAL(t, func(t *testing.T, w *walTest) {
		for range objects {
			require.NoError(t, w.append(1000))
			require.NoError(t, w.Flush(t.Context()))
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

// staleListing is a store whose first listing is empty, as if it had been made before anything was written.
type staleListing struct {
	objstore.Store
	listed bool
}

func (s *staleListing) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	if !s.listed {
		s.listed = true
		return objstore.Page{}, nil
	}
	return s.Store.List(ctx, request)
}

func TestATakeoverRecoversWhatWasWrittenAfterItsListing(t *testing.T) {
	for name, windows := range map[string]struct{ written, trim int64 }{
		"the first window is taken":               {written: 0, trim: -1},
		"the first window is trimmed and deleted": {written: format.Window, trim: 0},
	} {
		t.Run(name, func(t *testing.T) {
			runWAL(t, func(t *testing.T, w *walTest) {
				key := testPrefix.Key(format.WALKey{Epoch: 12, Start: windows.written})
				header := format.WALHeader{Start: windows.written, Node: testPrefix.Node, Epoch: 12, Trim: windows.trim}
				require.NoError(t, w.base.PutIfAbsent(t.Context(), key, format.EncodeWALObject(header, []format.Record{format.Sentinel()})))

				takeover := Takeover{Store: &staleListing{Store: w.base}, Prefix: testPrefix, Ended: 12, By: 13}
				run, err := takeover.End(t.Context())
				require.NoError(t, err)
				require.Len(t, run.Objects, 1)
				require.Equal(t, key, run.Objects[0].Key)
				require.Equal(t, windows.written+format.Window, run.To)
			})
		})
	}
}
