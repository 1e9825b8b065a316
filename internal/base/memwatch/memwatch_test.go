package memwatch

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestALastingShortageIsReportedOnceAndABriefOneIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			w         Watcher
			logged    bytes.Buffer
			neededMiB atomic.Uint64
			running   sync.WaitGroup
		)
		ctx, cancel := context.WithCancel(t.Context())
		sample := func() Usage { return Usage{Needed: neededMiB.Load() << 20, Limit: 100 << 20} }
		running.Go(func() { w.Run(ctx, sample, slog.New(slog.NewTextHandler(&logged, nil))) })
		need := func(mib uint64, samples int) []string {
			neededMiB.Store(mib)
			for range samples {
				require.NoError(t, backoff.Sleep(ctx, interval))
				synctest.Wait()
			}
			return w.Warnings()
		}
		require.Empty(t, need(120, 2))
		require.Empty(t, need(89, 10))
		require.Contains(t, strings.Join(need(120, 10), ""), "needs 120 MiB, too much for its memory limit of 100 MiB")
		require.NotEmpty(t, need(85, 10))
		require.Empty(t, need(70, 1))
		cancel()
		running.Wait()
		require.Equal(t, 1, strings.Count(logged.String(), "level=WARN"))
		require.Equal(t, 1, strings.Count(logged.String(), "within its memory limit again"))
	})
}

func TestLiveMemoryIsNeededAndGarbageIsNot(t *testing.T) {
	const size = 64 << 20
	held := make([]byte, size)
	runtime.GC()
	require.Greater(t, Sample().Needed, uint64(size))
	runtime.KeepAlive(held)
	runtime.GC()
	require.Less(t, Sample().Needed, uint64(size))
}
