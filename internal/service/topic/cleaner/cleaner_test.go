package cleaner

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/kafkalog"
)

type fakeLog struct {
	dirty  int64
	stale  bool
	err    error
	passes []time.Time // when each ended
}

func (l *fakeLog) String() string { return "t-0" }

func (l *fakeLog) Cleanable() (kafkalog.Cleanable, error) {
	return kafkalog.Cleanable{CleanBytes: 1 << 20, DirtyBytes: l.dirty, Due: l.dirty > 0}, nil
}

func (l *fakeLog) Compact(ctx context.Context, o kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	err := errors.Join(l.err, o.Throttle(ctx, int(l.dirty)))
	l.passes = append(l.passes, time.Now())
	if err != nil || l.stale {
		return kafkalog.CompactionResult{Stale: l.stale}, err
	}
	l.dirty = 0
	return kafkalog.CompactionResult{Installed: true}, nil
}

// runForAnHour runs on the fake clock of a synctest bubble.
func runForAnHour(t *testing.T, config Config, logs ...*fakeLog) *Cleaner[*fakeLog] {
	c := New(config.WithDefaults(0), func() iter.Seq[*fakeLog] { return slices.Values(logs) },
		Env{Log: slog.New(slog.DiscardHandler), Metrics: observe.Cleaner(prometheus.NewRegistry()), Contended: func() bool { return false }})
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	c.Run(ctx)
	return c
}

func TestTheDirtiestLogGoesFirstAtTheConfiguredRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clean, small, large := &fakeLog{}, &fakeLog{dirty: 4 << 20}, &fakeLog{dirty: 9 << 20}
		runForAnHour(t, Config{Disabled: true}, small)
		require.Empty(t, small.passes)
		runForAnHour(t, Config{MaxBytesPerSecond: 1 << 20}, clean, small, large)
		require.Empty(t, clean.passes)
		require.Equal(t, []time.Time{large.passes[0].Add(4 * time.Second)}, small.passes)
	})
}

func TestAFailingLogIsReportedAndRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bad, stale, good := &fakeLog{dirty: 3, err: errors.New("corrupt")}, &fakeLog{dirty: 2, stale: true}, &fakeLog{dirty: 1}
		c := runForAnHour(t, Config{}, bad, stale, good)
		require.Len(t, good.passes, 1)
		require.Len(t, bad.passes, 11)
		require.Less(t, len(stale.passes), 250)
		require.Equal(t, []string{"partition t-0 cannot be compacted: corrupt"}, c.Warnings())
		bad.dirty = 0
		c.survey()
		require.Empty(t, c.Warnings())
	})
}

func TestAPassYieldsToAppendsUnlessItsRateIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pause := func(config Config, contended bool) time.Duration {
			c := runForAnHour(t, config)
			c.env.Contended = func() bool { return contended }
			began := time.Now()
			require.True(t, c.clean(t.Context(), &fakeLog{dirty: 1}))
			return time.Since(began)
		}
		require.Equal(t, backoff.YieldPause, pause(Config{}, true))
		require.Zero(t, pause(Config{}, false))
		require.Zero(t, pause(Config{MaxBytesPerSecond: 1 << 30}, true))
	})
}
