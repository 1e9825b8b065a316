package storecatalog

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	// trimInterval is the least time between the saves of two trims, so that those of many partitions share one.
	trimInterval = 20 * time.Millisecond
	// trimLinger is how long a trim waits for others if none has preceded it.
	trimLinger = time.Millisecond
)

// trimSchedule says when trims are saved. The zero value is ready to use.
type trimSchedule struct {
	mu  sync.Mutex
	due time.Time // of the latest save
}

// join returns the time until the next save.
func (s *trimSchedule) join(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.due.After(now) {
		s.due = now.Add(max(trimInterval-now.Sub(s.due), trimLinger))
	}
	return s.due.Sub(now)
}

type saveLaterKey struct{}

// SaveTrimsLater returns a context whose trims do not wait for a save of their own. It is for trims that no client is told of and
// that are repeated after a recovery, such as those of retention. They share the next periodic save, and nothing is deleted before it.
func SaveTrimsLater(ctx context.Context) context.Context {
	return context.WithValue(ctx, saveLaterKey{}, true)
}

// SaveTrim is [Keeper.Save] after a trim. It does nothing if ctx comes from [SaveTrimsLater].
func (k *Keeper) SaveTrim(ctx context.Context) error {
	if ctx.Value(saveLaterKey{}) != nil {
		return nil
	}
	want := k.o.Log.View()
	if err := backoff.Sleep(ctx, k.trims.join(time.Now())); err != nil {
		return err
	}
	return k.saveUpTo(ctx, want)
}
