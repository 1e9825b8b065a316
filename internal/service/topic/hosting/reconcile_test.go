package hosting_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
)

func TestLoopFollowsChangesAndRetriesFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{})
		require.NoError(t, err)
		env := service.NewEnv(1, slog.New(slog.DiscardHandler), "")
		r := reconcile.New(env, log)
		r.Add("stuck", func(ctx context.Context, _ *meta.State) error {
			<-ctx.Done()
			return nil
		})
		failures, applied := 3, make(chan string)
		loop := r.Add("flaky", func(_ context.Context, view *meta.State) error {
			if kv, ok := view.Get("k"); ok {
				failures--
				if failures >= 0 {
					return io.ErrNoProgress
				}
				applied <- string(kv.Value)
			}
			return nil
		})
		require.NoError(t, loop.Sync(t.Context()))
		_, err = log.Do(t.Context(), meta.PutKv{Key: "k", Value: []byte("v")})
		require.NoError(t, err)
		require.ErrorIs(t, loop.Sync(t.Context()), io.ErrNoProgress)
		require.Equal(t, "v", <-applied)
		require.NoError(t, errors.Join(env.Stop(t.Context()), log.Close()))
	})
}
