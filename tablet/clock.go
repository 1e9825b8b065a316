package tablet

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

func newClock(url string, objects objstore.Store) *clock.Clock {
	sources := streamhost.StoreClocks(url, func() objstore.Store { return objects })
	c := clock.New(time.Now)
	c.CompareWith(func() []clock.Source { return sources })
	return c
}

// checkInBackground overlaps the first comparison with the other requests of [Open]. The start of the engine waits for it.
func checkInBackground(ctx context.Context, c *clock.Clock) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var checking sync.WaitGroup
	checking.Go(func() { c.Check(ctx) })
	return func() {
		cancel()
		checking.Wait()
	}
}

// watchClock compares the machine's clock with the store's until the store stops.
func (s *Store) watchClock(isDirectory bool) {
	// Processes that share a directory compare nothing. If their clocks differ, one would set back what the other sets ahead, each second.
	rewinds := s.metadata.generation != 0 || !isDirectory
	s.clock.Watch(s.life, s.options.Logger, func(ctx context.Context) {
		if rewinds {
			s.warn("setting the metadata's clock back", s.rewindClock(ctx))
		}
	})
}

func (s *Store) rewindClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	step, err := s.metadata.log.RewindClock(ctx)
	if step > 0 {
		s.options.Logger.Warn("the metadata's clock was ahead, and was set back", "by", step.Round(time.Second))
	}
	return err
}
